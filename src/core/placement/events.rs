//! What an event changes in the files behind a domU's placement, on each host.
//!
//! The placement says where a domU belongs and whether it should run. Events change these of its
//! records: the mark of the last `stop` or `start`, a takeover with its note on local disks, and
//! the state entry of a **visit**, which is the domU's stay on a host other than its home.
//!
//! [`changes`] turns a [`PlacementEvent`] into a list of writes, which `host/placement` carries
//! out. For example, a `stop` saves its mark here and on each other host that needs it.

use super::{DesiredState, takeover};
use crate::core::contact::Ability;
use crate::core::fleet::{Domu, DomuOnHost, Location};
use crate::core::lifecycle::notes::{self, StopMark, Takeover};
use crate::core::names::{DomuName, HostName};
use crate::core::status_file::{MigrationState, Moment, StateEntry};

/// Something that has happened to a domU.
#[derive(Debug, Clone, Copy)]
pub(crate) enum PlacementEvent<'a> {
    /// An operator stops the domU. It still runs.
    Stopping(&'a OperatorCommand),
    /// The domain of a domU that is off has ended.
    Ended,
    /// An operator is about to start the domU here.
    Starting,
    /// An operator has started the domU by its name, with `start` or `failover`.
    Started(&'a OperatorCommand),
    /// Another host has told this one of a `stop` or `start`.
    MarkReceived(&'a StopMark),
    /// The hosts were asked, and some may have missed a `stop` or `start`.
    MarksCompared,
    /// The domU has come to run on a host that has answered. `lost_hosts`: the hosts that cannot
    /// run it. If its home is among them, a takeover begins.
    RunsOn {
        host: &'a HostName,
        lost_hosts: &'a [HostName],
    },
    /// The domU runs on a host that was not asked. `has_entry`: that host's list has an entry for
    /// it.
    RunsOnUnasked { host: &'a HostName, has_entry: bool },
    /// A failover has started the domU on the disks that this host has outside DRBD.
    RunsOnLocalDisks,
}

/// Who has typed a command, when and why.
#[derive(Debug, Clone)]
pub(crate) struct OperatorCommand {
    pub operator: String,
    pub now: Moment,
    pub reason: Option<String>,
}

/// One change to the files of a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PlacementWrite {
    /// Save this mark, unless a later one is known.
    Mark(StopMark),
    /// Note that the host keeps the domU in place of its home.
    TakeOver(Takeover),
    EndTakeover,
    /// Note that the domU has run on the disks that the host has outside DRBD.
    AcceptLocalDisks,
    /// Take this entry out of the state file. The domU is at home then.
    EndVisit(StateEntry),
}

/// A change to the files of one host, and that host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostWrite {
    pub host: HostName,
    /// The name under which the host was reached.
    pub address: HostName,
    pub write: PlacementWrite,
    /// If this write fails, the later ones must not be made.
    pub is_required: bool,
}

/// What an event changes, in the order in which it is to be written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PlacementChange {
    pub domu: DomuName,
    pub us: HostName,
    pub writes: Vec<HostWrite>,
}

/// Says what an event changes. `domu` is from before the event.
pub(crate) fn changes(domu: &Domu<'_>, event: PlacementEvent<'_>) -> PlacementChange {
    let here = domu.here();
    let writes = match event {
        PlacementEvent::Stopping(command) => writes_for_stop(domu, command),
        PlacementEvent::Ended => writes_after_end(domu),
        PlacementEvent::Starting => writes_before_start(domu),
        PlacementEvent::Started(command) => writes_after_start(domu, command),
        PlacementEvent::MarkReceived(mark) => writes_for_received_mark(domu, mark),
        PlacementEvent::MarksCompared => writes_for_missed_mark(domu),
        PlacementEvent::RunsOn { host, lost_hosts } => writes_for_new_host(domu, host, lost_hosts),
        PlacementEvent::RunsOnUnasked { host, has_entry } => {
            writes_for_unasked_host(domu, host, has_entry)
        }
        PlacementEvent::RunsOnLocalDisks => {
            vec![optional_write(domu, here, PlacementWrite::AcceptLocalDisks)]
        }
    };
    PlacementChange {
        domu: domu.name.clone(),
        us: here.host.clone(),
        writes,
    }
}

/// The writes for a `stop`. The host that runs the domU is told first, so that nothing has been
/// changed if it refuses.
fn writes_for_stop(domu: &Domu<'_>, command: &OperatorCommand) -> Vec<HostWrite> {
    // A second `stop` keeps the mark of the first, unless it gives a reason.
    let mark = match &domu.placement.desired_state {
        DesiredState::Off(mark) if command.reason.is_none() => mark.clone(),
        _ => new_stop_mark(domu, command),
    };
    let mut writes = mark_everywhere(domu, &mark);
    if let Some(runner) = domu
        .current_host()
        .filter(|on_host| on_host.host != domu.here().host)
    {
        writes.retain(|write| write.host != *runner.host);
        writes.insert(0, required_write(domu, runner, PlacementWrite::Mark(mark)));
    }
    writes
}

/// The writes when a domU that is off has ended. If it was away, it is at home from now on. Another
/// host ends the visit when it gets the mark again, and sees that the domU runs nowhere.
fn writes_after_end(domu: &Domu<'_>) -> Vec<HostWrite> {
    let DesiredState::Off(mark) = &domu.placement.desired_state else {
        return Vec::new();
    };
    let mut writes = Vec::from_iter(end_of_visit_here(domu));
    for on_host in domu.on_other_answering_hosts() {
        if on_host.state_entry.is_some() && on_host.release.supports(Ability::Lifecycle) {
            writes.push(optional_write(
                domu,
                on_host,
                PlacementWrite::Mark(mark.clone()),
            ));
        }
    }
    writes
}

/// The writes before a start. A domU that has ended while it was away is taken out of the state
/// files. The start would otherwise leave it to its last host.
fn writes_before_start(domu: &Domu<'_>) -> Vec<HostWrite> {
    let here = domu.here();
    // Only the home may end the visit, or a host that stands in for it.
    if !here.is_home() && !has_passed_on_after_takeover(domu) {
        return Vec::new();
    }
    if !is_visit_over(domu) {
        return Vec::new();
    }
    // The entries are still needed by the process that works on the domU, or to settle a migration.
    if domu.is_busy() || domu.hosts.iter().any(DomuOnHost::has_migration_in_flight) {
        return Vec::new();
    }
    let mut writes = Vec::new();
    for on_host in domu.on_other_answering_hosts() {
        // Another home keeps its entry: without it, the domU would count as at home there, too.
        if !on_host.is_home()
            && let Some(entry) = on_host.state_entry
        {
            writes.push(optional_write(
                domu,
                on_host,
                PlacementWrite::EndVisit(entry.clone()),
            ));
        }
    }
    // An entry here that says `away` or `passed` would prevent the start, so it must go.
    if let Some(entry) = here.state_entry
        && here.sent_to().is_some()
    {
        writes.push(required_write(
            domu,
            here,
            PlacementWrite::EndVisit(entry.clone()),
        ));
    }
    writes
}

/// Whether the domU was taken over, this host has passed it on, and all other entries are those of
/// a visit from here. This host then stands in for the home.
fn has_passed_on_after_takeover(domu: &Domu<'_>) -> bool {
    let here = domu.here();
    let mut other_entries = domu
        .on_other_answering_hosts()
        .iter()
        .filter_map(|on_host| on_host.state_entry);
    domu.is_taken_over()
        && here.has_state(MigrationState::Passed)
        && other_entries.all(|entry| entry.is_visiting_from(here.host))
}

/// Whether the domU runs nowhere, or at least no longer on the host that it was visiting. The
/// latter can be known while a third host is absent. The gate still decides on the start.
fn is_visit_over(domu: &Domu<'_>) -> bool {
    let runs_nowhere = domu.location == Location::Stopped && domu.here().seems_stopped_everywhere();
    runs_nowhere || domu.has_ended_on_last_host()
}

/// The writes after a start by name. A new mark is written unless it is certain that no host knows
/// of a `stop`. A host that could not be asked, or cannot read its mark, may know of one, which
/// would turn the domU off when that host is back.
fn writes_after_start(domu: &Domu<'_>, command: &OperatorCommand) -> Vec<HostWrite> {
    let mut links = domu.here().links();
    // A peer that is not connected and has no name in drbd.conf cannot have been asked.
    let misses_unnamed_host = links.any(|link| link.hosts.is_empty() && !link.is_connected());
    let is_certain = domu.placement.desired_state == DesiredState::Running
        && domu.relevant_unanswered_hosts().is_empty()
        && !misses_unnamed_host;
    if !is_certain {
        return mark_everywhere(domu, &new_start_mark(domu, command));
    }
    // The newest mark, if there is one, is that of a `start`. Hosts that have missed it get it now.
    match domu.stop_mark() {
        Some(mark) => mark_everywhere(domu, mark),
        None => Vec::new(),
    }
}

/// The writes for a mark that another host has sent. If the newest mark is a `stop`, a visit that
/// is over ends, too.
fn writes_for_received_mark(domu: &Domu<'_>, mark: &StopMark) -> Vec<HostWrite> {
    let here = domu.here();
    let mut writes = vec![required_write(
        domu,
        here,
        PlacementWrite::Mark(mark.clone()),
    )];
    let newest = notes::newest(here.stop_mark.into_iter().chain([mark]));
    if newest.is_some_and(|mark| mark.off) {
        writes.extend(end_of_visit_here(domu));
    }
    writes
}

/// The writes that bring the newest mark to the hosts that have missed it. Only a host that has
/// this mark itself passes it on. That waits while a process works on the domU: a `start`, for one,
/// replaces the mark only at its end.
fn writes_for_missed_mark(domu: &Domu<'_>) -> Vec<HostWrite> {
    let mut writes = Vec::new();
    if let Some(mark) = domu.stop_mark()
        && domu.here().stop_mark == Some(mark)
        && !domu.is_busy()
    {
        for on_host in domu.hosts_with_stale_stop_mark() {
            writes.push(optional_write(
                domu,
                on_host,
                PlacementWrite::Mark(mark.clone()),
            ));
        }
    }
    writes
}

/// The writes when the domU has come to run on `host`. A takeover passes to the host that runs the
/// domU, and ends if that is the home. The new takeover is saved first, and the old one stays
/// if that fails.
fn writes_for_new_host(
    domu: &Domu<'_>,
    host: &HostName,
    lost_hosts: &[HostName],
) -> Vec<HostWrite> {
    let Some(runner) = domu.on(host) else {
        return Vec::new();
    };
    let wanted = takeover::needed_takeover(domu, runner, lost_hosts);
    let mut writes = Vec::new();
    if let Some(new) = wanted.as_ref().filter(|new| runner.takeover != Some(new)) {
        writes.push(required_write(
            domu,
            runner,
            PlacementWrite::TakeOver(new.clone()),
        ));
    }
    for on_host in &domu.hosts {
        let is_keeper = wanted.is_some() && on_host.host == runner.host;
        if on_host.takeover.is_some() && !is_keeper {
            writes.push(optional_write(domu, on_host, PlacementWrite::EndTakeover));
        }
    }
    writes
}

/// The writes when the domU runs on a host that was not asked. A takeover cannot pass to a host
/// that was not asked, but it ends if that is the home. It is the home if its list has an entry for
/// the domU (`has_entry`), or if the takeover names it as the home.
fn writes_for_unasked_host(domu: &Domu<'_>, host: &HostName, has_entry: bool) -> Vec<HostWrite> {
    let here = domu.here();
    let Some(takeover) = here.takeover else {
        return Vec::new();
    };
    let is_named_as_home = takeover
        .home
        .as_ref()
        .is_some_and(|home| home.same_host(host));
    if has_entry || is_named_as_home {
        vec![optional_write(domu, here, PlacementWrite::EndTakeover)]
    } else {
        Vec::new()
    }
}

fn new_stop_mark(domu: &Domu<'_>, command: &OperatorCommand) -> StopMark {
    let off = true;
    new_mark(domu, command, off)
}

fn new_start_mark(domu: &Domu<'_>, command: &OperatorCommand) -> StopMark {
    let off = false;
    new_mark(domu, command, off)
}

/// A mark that replaces those of all hosts.
fn new_mark(domu: &Domu<'_>, command: &OperatorCommand, off: bool) -> StopMark {
    let reason = command.reason.as_deref();
    StopMark::superseding(
        domu.stop_mark(),
        off,
        command.now,
        &command.operator,
        reason,
    )
}

/// The writes that save a mark here, and on each other host that needs it: one whose release
/// supports marks, that has something of the domU, and that has no mark or an older one.
fn mark_everywhere(domu: &Domu<'_>, mark: &StopMark) -> Vec<HostWrite> {
    let write = PlacementWrite::Mark(mark.clone());
    let mut writes = vec![required_write(domu, domu.here(), write.clone())];
    for on_host in domu.on_other_answering_hosts() {
        if on_host.release.supports(Ability::Lifecycle)
            && (on_host.has_more_than_table_entry() || on_host.stop_mark.is_some())
            && mark.replaces(on_host.stop_mark)
        {
            writes.push(optional_write(domu, on_host, write.clone()));
        }
    }
    writes
}

/// The write that ends the visit of a domU that is off, if it runs nowhere.
fn end_of_visit_here(domu: &Domu<'_>) -> Option<HostWrite> {
    let here = domu.here();
    let entry = here.entry_of_ended_visit()?;
    Some(required_write(
        domu,
        here,
        PlacementWrite::EndVisit(entry.clone()),
    ))
}

fn optional_write(domu: &Domu<'_>, on_host: &DomuOnHost<'_>, write: PlacementWrite) -> HostWrite {
    HostWrite {
        host: on_host.host.clone(),
        address: domu.address_of(on_host.host).clone(),
        write,
        is_required: false,
    }
}

fn required_write(domu: &Domu<'_>, on_host: &DomuOnHost<'_>, write: PlacementWrite) -> HostWrite {
    HostWrite {
        is_required: true,
        ..optional_write(domu, on_host, write)
    }
}
