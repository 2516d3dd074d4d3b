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

use crate::core::fleet::model::{AnswerStatus, Domu, DomuOnHost, Location};
use crate::core::placement::{DesiredState, needed_takeover};
use crate::core::report::names::{DomuName, HostName, add_missing};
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
    /// The domU runs on a host that was not asked, so there is no view of it.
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
    /// Record that the host keeps the domU in place of its home.
    TakeOver(Takeover),
    EndTakeover,
    /// Record that the domU was started on the host, which is only its standby.
    StartedAsStandby,
    /// Record that the domU has run on the disks that the host has outside DRBD. They hold its data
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
    let mut writes = Writes {
        domu,
        here: domu.here(),
        list: Vec::new(),
    };
    match event {
        PlacementEvent::Stopping(command) => writes.for_stop(command),
        PlacementEvent::Ended => writes.after_end(),
        PlacementEvent::Starting => writes.before_start(),
        PlacementEvent::Started(command) => writes.after_start(command),
        PlacementEvent::CreatedHere => writes.after_start_on_standby(),
        PlacementEvent::MarkReceived(mark) => writes.for_received_mark(mark),
        PlacementEvent::MarksCompared => writes.for_missed_mark(),
        PlacementEvent::RunsOn { host, lost_hosts } => writes.for_new_host(host, lost_hosts),
        PlacementEvent::RunsOnUnasked {
            host,
            is_home_by_its_list,
        } => writes.for_unasked_host(host, is_home_by_its_list),
        PlacementEvent::RunsOnLocalDisks => {
            writes.optional(domu.here(), PlacementWrite::AcceptLocalDisks);
        }
    }
    PlacementChange {
        domu: domu.name.clone(),
        us: domu.here().host.clone(),
        writes: writes.list,
    }
}

/// Collects the writes for one event.
struct Writes<'a> {
    domu: &'a Domu<'a>,
    here: &'a DomuOnHost<'a>,
    list: Vec<HostWrite>,
}

impl Writes<'_> {
    /// The host that runs the domU is told first, so that nothing has been changed if it refuses.
    fn for_stop(&mut self, command: &OperatorCommand) {
        let off = true;
        // A second `stop` keeps the mark of the first, unless it gives a reason.
        let mark = match &self.domu.placement.desired_state {
            DesiredState::Off(mark) if command.reason.is_none() => mark.clone(),
            _ => new_mark(self.domu, command, off),
        };
        if let Some(runner) = self.domu.current_host()
            && runner.host != self.here.host
        {
            self.required(runner, PlacementWrite::Mark(mark.clone()));
        }
        self.mark_everywhere(&mark);
    }

    /// A domU that is off has ended. If it was away, it is at home from now on.
    fn after_end(&mut self) {
        let DesiredState::Off(mark) = &self.domu.placement.desired_state else {
            return;
        };
        self.end_visit_here();
        // The other hosts of the visit are sent the mark once more. Each then sees that the domU runs
        // nowhere, and removes its own entry (see `for_received_mark`).
        for on_host in self.domu.on_other_answering_hosts() {
            if on_host.state_entry.is_some() {
                self.optional(on_host, PlacementWrite::Mark(mark.clone()));
            }
        }
    }

    /// A domU that has ended while it was away is taken out of the state files. As long as the entry
    /// here says that another host has it, it could not start here.
    fn before_start(&mut self) {
        let (domu, here) = (self.domu, self.here);
        // Only the home may end the visit, or a host that stands in for it.
        let may_end_visit = here.is_home() || stands_in_for_home(domu);
        if !may_end_visit || !is_visit_over(domu) {
            return;
        }
        // The entries are still needed by the process that works on the domU, or to settle a migration.
        if domu.is_busy() || domu.hosts.iter().any(DomuOnHost::has_migration_in_flight) {
            return;
        }
        for on_host in domu.on_other_answering_hosts() {
            // The tables of two hosts may both have the domU. If that host is a home too, it keeps its
            // entry: without it, the domU would count as at home on both.
            if let Some(entry) = on_host.state_entry.filter(|_| !on_host.is_home()) {
                self.optional(on_host, PlacementWrite::EndVisit(entry.clone()));
            }
        }
        // An entry here that says `away` or `passed` would prevent the start, so it must go.
        if let Some(entry) = here.state_entry.filter(|_| here.sent_to().is_some()) {
            self.required(here, PlacementWrite::EndVisit(entry.clone()));
        }
    }

    /// After a start by name, a new mark is written unless it is certain that no host knows of a
    /// `stop`. A host that could not be asked, or cannot read its mark, may know of one. Without a
    /// newer mark, that `stop` would turn the domU off when the host is back.
    fn after_start(&mut self, command: &OperatorCommand) {
        let domu = self.domu;
        let mut links = self.here.links();
        // A peer that is not connected and has no name in drbd.conf cannot have been asked.
        let misses_unnamed_host = links.any(|link| link.hosts.is_empty() && !link.is_connected());
        let is_stop_ruled_out = domu.placement.desired_state == DesiredState::Running
            && domu.relevant_unanswered_hosts().is_empty()
            && !misses_unnamed_host;
        // Without an entry or a start at boot, only the mark says that the domU should run.
        let is_unrecorded =
            domu.stop_mark().is_none() && domu.home().is_none() && !self.here.has_config_for_boot;
        if !is_stop_ruled_out || is_unrecorded {
            let off = false;
            self.mark_everywhere(&new_mark(domu, command, off));
        } else if let Some(mark) = domu.stop_mark() {
            // The newest mark is that of a `start`. Hosts that have missed it get it now.
            self.mark_everywhere(mark);
        }
    }

    /// For a domU of another home, if neither a visit nor a takeover says that it is here.
    fn after_start_on_standby(&mut self) {
        let has_other_home = self.domu.home().is_some_and(|home| home != self.here.host);
        if has_other_home && self.here.state_entry.is_none() && !self.domu.is_taken_over() {
            self.optional(self.here, PlacementWrite::StartedAsStandby);
        }
    }

    /// If the newest mark is a `stop`, a visit that is over ends, too.
    fn for_received_mark(&mut self, mark: &StopMark) {
        self.required(self.here, PlacementWrite::Mark(mark.clone()));
        let newest = domu_record::newest(self.here.stop_mark.into_iter().chain([mark]));
        if newest.is_some_and(|mark| mark.off) {
            self.end_visit_here();
        }
    }

    /// Brings the newest mark to the hosts that have missed it.
    fn for_missed_mark(&mut self) {
        let Some(newest) = self.domu.stop_mark() else {
            return;
        };
        // Only a host that has this mark itself passes it on. And a command that works on the domU may
        // be about to replace the mark: `start` does that last.
        if self.here.stop_mark != Some(newest) || self.domu.is_busy() {
            return;
        }
        for on_host in self.domu.hosts_with_stale_stop_mark() {
            self.optional(on_host, PlacementWrite::Mark(newest.clone()));
        }
    }

    /// The domU has come to run on `host`. A takeover passes to the host that runs the domU, and ends
    /// if that is the home. The new takeover is saved first, and the old one stays if that fails.
    fn for_new_host(&mut self, host: &HostName, lost_hosts: &[HostName]) {
        let domu = self.domu;
        let Some(runner) = domu.on(host) else {
            return;
        };
        // `None`: that host is the home, or there is no takeover and the home is not lost.
        let needed = needed_takeover(
            &domu.records(),
            &runner.records(),
            lost_hosts,
            domu.home(),
            &silent_hosts_with_all_disks(domu, runner),
        );
        if let Some(new) = needed.as_ref().filter(|new| runner.takeover != Some(new)) {
            self.required(runner, PlacementWrite::TakeOver(new.clone()));
        }
        // Every other takeover ends.
        for on_host in &domu.hosts {
            let needs_takeover = needed.is_some() && on_host.host == runner.host;
            if on_host.takeover.is_some() && !needs_takeover {
                self.optional(on_host, PlacementWrite::EndTakeover);
            }
        }
    }

    /// The takeover here cannot pass to a host that was not asked, but it ends if that is the home.
    /// Either the list that it has sent shows that, or the takeover names it as the home.
    fn for_unasked_host(&mut self, host: &HostName, is_home_by_its_list: bool) {
        if let Some(takeover) = self.here.takeover
            && (is_home_by_its_list || takeover.home.as_ref() == Some(host))
        {
            self.optional(self.here, PlacementWrite::EndTakeover);
        }
    }

    /// Saves a mark here, and on each other host that needs it and is not getting it already.
    fn mark_everywhere(&mut self, mark: &StopMark) {
        self.required(self.here, PlacementWrite::Mark(mark.clone()));
        for on_host in self.domu.on_other_answering_hosts() {
            let is_concerned = on_host.has_more_than_table_entry() || on_host.stop_mark.is_some();
            if is_concerned
                && !self.domu.has_namesake_on(on_host.host)
                && mark.replaces(on_host.stop_mark)
                && !self.list.iter().any(|write| write.host == *on_host.host)
            {
                self.optional(on_host, PlacementWrite::Mark(mark.clone()));
            }
        }
    }

    /// Removes the state entry here, for a domU that is off. It stays if the domU may still run, or if
    /// a migration is unfinished, which is left to `recover`.
    fn end_visit_here(&mut self) {
        if let Some(entry) = self.here.entry_of_ended_visit() {
            self.required(self.here, PlacementWrite::EndVisit(entry.clone()));
        }
    }

    fn optional(&mut self, on_host: &DomuOnHost<'_>, write: PlacementWrite) -> &mut HostWrite {
        self.list.push_mut(HostWrite {
            host: on_host.host.clone(),
            address: self.domu.address_of(on_host.host).clone(),
            write,
            is_required: false,
        })
    }

    fn required(&mut self, on_host: &DomuOnHost<'_>, write: PlacementWrite) {
        self.optional(on_host, write).is_required = true;
    }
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

fn silent_hosts_with_all_disks(domu: &Domu<'_>, runner: &DomuOnHost<'_>) -> Vec<HostName> {
    let mut hosts = Vec::new();
    for link in runner.links().filter(|link| !link.is_diskless) {
        for host in &link.hosts {
            let has_all_disks = runner.disks.iter().all(|disk| disk.may_be_on(host));
            if has_all_disks && domu.answer_status(host) != AnswerStatus::Answered {
                add_missing(&mut hosts, [host.clone()]);
            }
        }
    }
    hosts
}
