//! What an event changes in the files behind a domU's placement, on each host.
//!
//! The placement says where a domU belongs and whether it should run. Events change three of its
//! records:
//!
//! * The **mark** of the last `stop` or `start`. Each host has its own, and the newest counts. A
//!   domU is **off** while that is the mark of a `stop`, even if its guest has not shut down yet.
//! * The **takeover**: a host keeps the domU in place of its home.
//! * The state entries of a **visit**, which is the domU's stay on a host other than its home. If
//!   the domU ends there, no migration takes it back, so these entries have to be removed.
//!
//! [`changes`] turns a [`PlacementEvent`] into a list of writes, which `host/placement` carries
//! out. For example, a `stop` saves its mark here and on each other host that needs it. If a
//! *required* write fails, the later ones are not made. After an *optional* one they are.
//!
//! [`replica_move`] has the one event that changes the domU's hosts themselves.

pub(crate) mod replica_move;

use crate::core::fleet::{AnswerStatus, Domu, DomuOnHost, Location};
use crate::core::placement::{DesiredState, needed_takeover};
use crate::core::report::names::{DomuName, HostName, add_host};
use crate::core::stored::domu_record::{self, StopMark, Takeover};
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use serde::{Deserialize, Serialize};

/// Something that has happened to a domU.
#[derive(Debug, Clone, Copy)]
pub(crate) enum PlacementEvent<'a> {
    /// An operator stops the domU. It still runs.
    Stopping(&'a OperatorCommand),
    /// The guest of a domU that is off has shut down, and its domain has gone.
    Ended,
    /// An operator is about to start the domU here.
    Starting,
    /// An operator has started the domU by its name, with `start` or `failover`.
    Started(&'a OperatorCommand),
    /// `start` has created the domU on this host, which may be only its standby.
    CreatedHere,
    /// Another host has told this one of a `stop` or `start`.
    MarkReceived(&'a StopMark),
    /// The hosts were asked, and some may have missed a `stop` or `start`.
    MarksCompared,
    /// The domU has come to run on a host that has answered.
    RunsOn {
        host: &'a HostName,
        /// The hosts that cannot run it, such as the dead ones of a failover. If its home is among
        /// them, a takeover begins.
        lost_hosts: &'a [HostName],
    },
    /// The domU runs on a host that was not asked, so there is no snapshot of it.
    RunsOnUnasked {
        host: &'a HostName,
        /// The list of domUs that the host has sent shows a table entry, which makes it the home.
        is_home_by_its_list: bool,
    },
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
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum PlacementWrite {
    /// Save this mark, unless a later one is known.
    Mark(StopMark),
    /// Note that the host keeps the domU in place of its home.
    TakeOver(Takeover),
    EndTakeover,
    /// Note that the domU was started on the host, which is only its standby.
    StartedAsStandby,
    /// Note that the domU has run on the disks that the host has outside DRBD. They hold its data
    /// now, so later starts may use them although this is not its home.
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

/// Says what an event changes. `domu` has the records as they are before these writes.
pub(crate) fn changes(domu: &Domu<'_>, event: PlacementEvent<'_>) -> PlacementChange {
    let here = domu.here();
    let writes = match event {
        PlacementEvent::Stopping(command) => writes_for_stop(domu, command),
        PlacementEvent::Ended => writes_after_end(domu),
        PlacementEvent::Starting => writes_before_start(domu),
        PlacementEvent::Started(command) => writes_after_start(domu, command),
        PlacementEvent::CreatedHere => writes_after_start_on_standby(domu),
        PlacementEvent::MarkReceived(mark) => writes_for_received_mark(domu, mark),
        PlacementEvent::MarksCompared => writes_for_missed_mark(domu),
        PlacementEvent::RunsOn { host, lost_hosts } => writes_for_new_host(domu, host, lost_hosts),
        PlacementEvent::RunsOnUnasked {
            host,
            is_home_by_its_list: has_entry,
        } => writes_for_unasked_host(domu, host, has_entry),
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
    let off = true;
    // A second `stop` keeps the mark of the first, unless it gives a reason.
    let mark = match &domu.placement.desired_state {
        DesiredState::Off(mark) if command.reason.is_none() => mark.clone(),
        _ => new_mark(domu, command, off),
    };
    let mut writes = mark_everywhere(domu, &mark);
    let remote_runner = domu
        .current_host()
        .filter(|on_host| on_host.host != domu.here().host);
    if let Some(runner) = remote_runner {
        writes.retain(|write| write.host != *runner.host);
        writes.insert(0, required_write(domu, runner, PlacementWrite::Mark(mark)));
    }
    writes
}

/// The writes when a domU that is off has ended. If it was away, it is at home from now on.
fn writes_after_end(domu: &Domu<'_>) -> Vec<HostWrite> {
    let DesiredState::Off(mark) = &domu.placement.desired_state else {
        return Vec::new();
    };
    let mut writes = Vec::from_iter(end_of_visit_here(domu));
    // The other hosts of the visit are sent the mark once more. Each then sees that the domU runs
    // nowhere, and removes its own entry (see `writes_for_received_mark`).
    for on_host in domu.on_other_answering_hosts() {
        if on_host.state_entry.is_some() {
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
/// files. As long as the entry here says that another host has it, it could not start here.
fn writes_before_start(domu: &Domu<'_>) -> Vec<HostWrite> {
    let here = domu.here();
    // Only the home may end the visit, or a host that stands in for it.
    if !here.is_home() && !stands_in_for_home(domu) {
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
        // The tables of two hosts may both have the domU. If that host is a home too, it keeps its
        // entry: without it, the domU would count as at home on both.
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

/// Whether this host stands in for the home of a domU that was taken over. That is so if it has
/// forwarded the domU, and no other host's entry tells of anything but that visit.
fn stands_in_for_home(domu: &Domu<'_>) -> bool {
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
/// latter can be known while a third host is absent. It does not permit a start, which the gate
/// still decides.
fn is_visit_over(domu: &Domu<'_>) -> bool {
    let runs_nowhere = domu.location == Location::Stopped && domu.here().seems_stopped_everywhere();
    runs_nowhere || domu.has_ended_on_visited_host()
}

/// The writes after a start by name. A new mark is written unless it is certain that no host knows
/// of a `stop`. A host that could not be asked, or cannot read its mark, may know of one. Without a
/// newer mark, that `stop` would turn the domU off when the host is back.
fn writes_after_start(domu: &Domu<'_>, command: &OperatorCommand) -> Vec<HostWrite> {
    let mut links = domu.here().links();
    // A peer that is not connected and has no name in drbd.conf cannot have been asked.
    let misses_unnamed_host = links.any(|link| link.hosts.is_empty() && !link.is_connected());
    let is_stop_ruled_out = domu.placement.desired_state == DesiredState::Running
        && domu.relevant_unanswered_hosts().is_empty()
        && !misses_unnamed_host;
    // Without an entry or a start at boot, only the mark says that the domU should run.
    let is_unrecorded =
        domu.stop_mark().is_none() && domu.home().is_none() && !domu.here().has_config_for_boot;
    if !is_stop_ruled_out || is_unrecorded {
        let off = false;
        return mark_everywhere(domu, &new_mark(domu, command, off));
    }
    // The newest mark, if there is one, is that of a `start`. Hosts that have missed it get it now.
    match domu.stop_mark() {
        Some(mark) => mark_everywhere(domu, mark),
        None => Vec::new(),
    }
}

/// The write for a domU of another home, if neither a visit nor a takeover says that it is here.
fn writes_after_start_on_standby(domu: &Domu<'_>) -> Vec<HostWrite> {
    let here = domu.here();
    let has_other_home = domu.home().is_some_and(|home| !home.same_host(here.host));
    if has_other_home && here.state_entry.is_none() && !domu.is_taken_over() {
        vec![optional_write(domu, here, PlacementWrite::StartedAsStandby)]
    } else {
        Vec::new()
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
    let newest = domu_record::newest(here.stop_mark.into_iter().chain([mark]));
    if newest.is_some_and(|mark| mark.off) {
        writes.extend(end_of_visit_here(domu));
    }
    writes
}

/// The writes that bring the newest mark to the hosts that have missed it.
fn writes_for_missed_mark(domu: &Domu<'_>) -> Vec<HostWrite> {
    let Some(newest) = domu.stop_mark() else {
        return Vec::new();
    };
    // Only a host that has this mark itself passes it on.
    if domu.here().stop_mark != Some(newest) {
        return Vec::new();
    }
    // A command that works on the domU may be about to replace the mark: `start` does that last.
    if domu.is_busy() {
        return Vec::new();
    }
    domu.hosts_with_stale_stop_mark()
        .map(|on_host| optional_write(domu, on_host, PlacementWrite::Mark(newest.clone())))
        .collect()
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
    // `None`: that host is the home, or there is no takeover and the home is not lost.
    let needed = needed_takeover(
        &domu.records(),
        &runner.records(),
        lost_hosts,
        domu.home(),
        &silent_hosts_with_all_disks(domu, runner),
    );
    let mut writes = Vec::new();
    if let Some(new) = needed.as_ref().filter(|new| runner.takeover != Some(new)) {
        writes.push(required_write(
            domu,
            runner,
            PlacementWrite::TakeOver(new.clone()),
        ));
    }
    // Every other takeover ends.
    for on_host in &domu.hosts {
        let needs_takeover = needed.is_some() && on_host.host == runner.host;
        if on_host.takeover.is_some() && !needs_takeover {
            writes.push(optional_write(domu, on_host, PlacementWrite::EndTakeover));
        }
    }
    writes
}

/// The writes when the domU runs on a host that was not asked. The takeover here cannot pass to
/// such a host, but it ends if that is the home. Either the list that it has sent shows that,
/// or the takeover names it as the home.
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

/// The writes that save a mark here, and on each other host that needs it.
fn mark_everywhere(domu: &Domu<'_>, mark: &StopMark) -> Vec<HostWrite> {
    let write = PlacementWrite::Mark(mark.clone());
    let mut writes = vec![required_write(domu, domu.here(), write.clone())];
    for on_host in domu.on_other_answering_hosts() {
        let is_concerned = on_host.has_more_than_table_entry() || on_host.stop_mark.is_some();
        if is_concerned && !domu.has_namesake_on(on_host.host) && mark.replaces(on_host.stop_mark) {
            writes.push(optional_write(domu, on_host, write.clone()));
        }
    }
    writes
}

/// The write that removes the state entry here, for a domU that is off. `None` if there is none, if
/// the domU may still run, or if a migration is unfinished, which is left to `recover`.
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

fn silent_hosts_with_all_disks(domu: &Domu<'_>, runner: &DomuOnHost<'_>) -> Vec<HostName> {
    let mut hosts = Vec::new();
    for link in runner.links().filter(|link| !link.is_diskless) {
        for host in &link.hosts {
            let has_all_disks = runner.disks.iter().all(|disk| disk.may_be_on(host));
            if has_all_disks && domu.answer_status(host) != AnswerStatus::Answered {
                add_host(&mut hosts, host);
            }
        }
    }
    hosts
}
