//! What an event changes in the files behind a domU's placement, on each host.

use super::{Wanted, takeover};
use crate::core::contact::Ability;
use crate::core::fleet::{Domu, DomuOnHost, Location};
use crate::core::lifecycle::notes::{self, StopMark, Takeover};
use crate::core::names::{DomuName, HostName};
use crate::core::status_file::{MigrationState, Moment, StateEntry};

/// Something that has happened to a domU.
#[derive(Debug, Clone, Copy)]
pub(crate) enum PlacementEvent<'a> {
    /// An operator stops the domU. It still runs.
    Stopped(&'a Order),
    /// A domU that was stopped has ended.
    Ended,
    /// An operator is about to start the domU here.
    Starting,
    /// An operator has started the domU by its name, with `start` or `failover`.
    Started(&'a Order),
    /// Another host has told this one of a `stop` or `start`.
    Notified(&'a StopMark),
    /// The hosts were asked, and some may have missed a `stop` or `start`.
    Compared,
    /// The domU has come to run on a host that has answered. `lost`: the hosts that cannot run it.
    RunsOn {
        host: &'a HostName,
        lost: &'a [HostName],
    },
    /// The domU runs on a host that was not asked. `has_entry`: that host's list has an entry for
    /// it.
    RunsOnUnasked { host: &'a HostName, has_entry: bool },
    /// A failover has started the domU on the disks that this host has outside DRBD.
    RunsOnLocalDisks,
}

/// Who has typed a command, when and why.
#[derive(Debug, Clone)]
pub(crate) struct Order {
    pub by: String,
    pub now: Moment,
    pub reason: Option<String>,
}

/// One change to the files of a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum PlacementWrite {
    /// Save this mark, unless a later one is known.
    Mark(StopMark),
    TakeOver(Takeover),
    EndTakeover,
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
        PlacementEvent::Stopped(order) => stopped(domu, order),
        PlacementEvent::Ended => ended(domu),
        PlacementEvent::Starting => starting(domu),
        PlacementEvent::Started(order) => started(domu, order),
        PlacementEvent::Notified(mark) => notified(domu, mark),
        PlacementEvent::Compared => compared(domu),
        PlacementEvent::RunsOn { host, lost } => runs_on(domu, host, lost),
        PlacementEvent::RunsOnUnasked { host, has_entry } => runs_on_unasked(domu, host, has_entry),
        PlacementEvent::RunsOnLocalDisks => {
            vec![optional(domu, here, PlacementWrite::AcceptLocalDisks)]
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
fn stopped(domu: &Domu<'_>, order: &Order) -> Vec<HostWrite> {
    // A second `stop` keeps the mark of the first, unless it gives a reason.
    let mark = match &domu.placement.wanted {
        Wanted::Stopped(mark) if order.reason.is_none() => mark.clone(),
        _ => new_mark(domu, order, true),
    };
    let mut writes = mark_everywhere(domu, &mark);
    if let Some(runner) = domu.runner().filter(|on| on.host != domu.here().host) {
        writes.retain(|write| write.host != *runner.host);
        writes.insert(0, required(domu, runner, PlacementWrite::Mark(mark)));
    }
    writes
}

/// The writes when a stopped domU has ended. A domU that was away is at home from now on. Another
/// host ends the visit when it gets the mark again, and sees that the domU runs nowhere.
fn ended(domu: &Domu<'_>) -> Vec<HostWrite> {
    let Wanted::Stopped(mark) = &domu.placement.wanted else {
        return Vec::new();
    };
    let mut writes = Vec::from_iter(end_of_visit_here(domu));
    for on in &domu.hosts[1..] {
        if on.state_entry.is_some() && on.release.has(Ability::Lifecycle) {
            writes.push(optional(domu, on, PlacementWrite::Mark(mark.clone())));
        }
    }
    writes
}

/// The writes before a start. A domU that has ended while it was away is taken out of the state
/// files. The start would otherwise leave it to its last host.
fn starting(domu: &Domu<'_>) -> Vec<HostWrite> {
    let here = domu.here();
    let is_down = domu.location == Location::Stopped && here.shows_no_trace();
    // After a takeover, this host stands in for the home if it has forwarded the domU.
    let mut other_entries = domu.hosts[1..].iter().filter_map(|on| on.state_entry);
    let was_forwarded = domu.is_taken_over()
        && here.has_state(MigrationState::Passed)
        && other_entries.all(|entry| entry.visits_from(here.host));
    // Only the home or its stand-in ends a visit, and only if the domU is down and nothing works on
    // it.
    if !(here.is_home() || was_forwarded)
        || !(is_down || domu.has_ended_on_last_host())
        || domu.is_busy()
        || domu.hosts.iter().any(DomuOnHost::in_flight)
    {
        return Vec::new();
    }
    let mut writes = Vec::new();
    for on in domu.hosts[1..].iter().filter(|on| !on.is_home()) {
        if let Some(entry) = on.state_entry {
            writes.push(optional(domu, on, PlacementWrite::EndVisit(entry.clone())));
        }
    }
    if let Some(entry) = here.state_entry.filter(|_| here.sent_to().is_some()) {
        writes.push(required(
            domu,
            here,
            PlacementWrite::EndVisit(entry.clone()),
        ));
    }
    writes
}

/// The writes after a start by name. A new mark is written unless it is certain that no host knows
/// of a `stop`. A host that could not be asked, or cannot read its mark, may know of one, which
/// would turn the domU off when that host is back.
fn started(domu: &Domu<'_>, order: &Order) -> Vec<HostWrite> {
    let mut links = domu.here().links();
    let misses_unnamed_host = links.any(|link| link.hosts.is_empty() && !link.is_connected());
    let is_certain = domu.placement.wanted == Wanted::Running
        && domu.missing_hosts().is_empty()
        && !misses_unnamed_host;
    if !is_certain {
        return mark_everywhere(domu, &new_mark(domu, order, false));
    }
    match domu.mark() {
        Some(mark) => mark_everywhere(domu, mark),
        None => Vec::new(),
    }
}

/// The writes for a mark that another host has sent. If the newest mark is a `stop`, a visit that
/// is over ends, too.
fn notified(domu: &Domu<'_>, mark: &StopMark) -> Vec<HostWrite> {
    let here = domu.here();
    let mut writes = vec![required(domu, here, PlacementWrite::Mark(mark.clone()))];
    let newest = notes::newest(here.mark.into_iter().chain([mark]));
    if newest.is_some_and(|mark| mark.off) {
        writes.extend(end_of_visit_here(domu));
    }
    writes
}

/// The writes that bring the newest mark to the hosts that have missed it. Only a host that has
/// this mark itself passes it on.
fn compared(domu: &Domu<'_>) -> Vec<HostWrite> {
    let mut writes = Vec::new();
    if let Some(mark) = domu.mark()
        && domu.here().mark == Some(mark)
        && !domu.is_busy()
    {
        for on in domu.misinformed() {
            writes.push(optional(domu, on, PlacementWrite::Mark(mark.clone())));
        }
    }
    writes
}

/// The writes when the domU has come to run on `host`. A takeover passes to the host that runs the
/// domU, and ends if that is the home. The new takeover is saved first, and the old one stays
/// if that fails.
fn runs_on(domu: &Domu<'_>, host: &HostName, lost: &[HostName]) -> Vec<HostWrite> {
    let Some(runner) = domu.on(host) else {
        return Vec::new();
    };
    let wanted = takeover::by(domu, runner, lost);
    let mut writes = Vec::new();
    if let Some(new) = wanted.as_ref().filter(|new| runner.takeover != Some(new)) {
        writes.push(required(
            domu,
            runner,
            PlacementWrite::TakeOver(new.clone()),
        ));
    }
    for on in &domu.hosts {
        let is_keeper = wanted.is_some() && on.host == runner.host;
        if on.takeover.is_some() && !is_keeper {
            writes.push(optional(domu, on, PlacementWrite::EndTakeover));
        }
    }
    writes
}

/// The writes when the domU runs on a host that was not asked. A takeover cannot pass to a host
/// that was not asked, but it ends if that is the home. Without its list, the name of the home has
/// to do.
fn runs_on_unasked(domu: &Domu<'_>, host: &HostName, has_entry: bool) -> Vec<HostWrite> {
    let here = domu.here();
    let Some(takeover) = here.takeover else {
        return Vec::new();
    };
    let has_its_name = takeover
        .home
        .as_ref()
        .is_some_and(|home| home.same_host(host));
    if has_entry || has_its_name {
        vec![optional(domu, here, PlacementWrite::EndTakeover)]
    } else {
        Vec::new()
    }
}

/// A mark that replaces those of all hosts.
fn new_mark(domu: &Domu<'_>, order: &Order, off: bool) -> StopMark {
    let reason = order.reason.as_deref();
    StopMark::after(domu.mark(), off, order.now, &order.by, reason)
}

/// The writes that save a mark here, and on every host that knows marks and needs this one.
fn mark_everywhere(domu: &Domu<'_>, mark: &StopMark) -> Vec<HostWrite> {
    let write = PlacementWrite::Mark(mark.clone());
    let mut writes = vec![required(domu, domu.here(), write.clone())];
    for on in &domu.hosts[1..] {
        if on.release.has(Ability::Lifecycle)
            && (on.has_any_part() || on.mark.is_some())
            && mark.replaces(on.mark)
        {
            writes.push(optional(domu, on, write.clone()));
        }
    }
    writes
}

/// The write that ends the visit of a stopped domU, if it runs nowhere.
fn end_of_visit_here(domu: &Domu<'_>) -> Option<HostWrite> {
    let here = domu.here();
    let entry = here.entry_of_ended_visit()?;
    Some(required(
        domu,
        here,
        PlacementWrite::EndVisit(entry.clone()),
    ))
}

fn optional(domu: &Domu<'_>, on: &DomuOnHost<'_>, write: PlacementWrite) -> HostWrite {
    HostWrite {
        host: on.host.clone(),
        address: domu.address_of(on.host).clone(),
        write,
        is_required: false,
    }
}

fn required(domu: &Domu<'_>, on: &DomuOnHost<'_>, write: PlacementWrite) -> HostWrite {
    HostWrite {
        is_required: true,
        ..optional(domu, on, write)
    }
}
