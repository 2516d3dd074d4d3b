//! The [`Verdict`] on a guest: whether it is down. Only this file decides that.
//!
//! A guest is down unless there is a reason why it is not, so a state that nobody has thought of
//! raises an alarm. The problems of a guest only explain its verdict.

use super::DomuState;
use super::disk_in_use::blocked_io_problem;
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::model::{Domu, Fleet, Location, NoAnswerKind};
use crate::core::host_facts::lock_holder::LockHolderState;
use crate::core::report::names::{DomuName, HostName};
use crate::core::view::DomuView;
use std::collections::BTreeSet;

/// Whether a guest does its work, and if not, whether that is in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// A host or DRBD shows that it runs.
    Running,
    /// A command works on it, or it reboots.
    Busy,
    /// `stop` has stopped it.
    Off,
    /// It has left for a host that was not asked, and nothing here speaks against its running there.
    NotAsked,
    /// It runs nowhere, and no host that could have a record of it wants it to.
    Unwanted,
    /// It should run, and nothing shows that it does. This is critical.
    Down,
}

impl Domu<'_> {
    /// The first verdict that fits.
    pub(crate) fn verdict(&self) -> Verdict {
        if self.cannot_write() {
            Verdict::Down
        } else if self.is_worked_on() || self.is_rebooting() {
            Verdict::Busy
        } else if self.is_shown_running() {
            Verdict::Running
        } else if self.is_kept_off() {
            Verdict::Off
        } else if self.is_left_to_unasked_host() {
            Verdict::NotAsked
        } else if self.is_unwanted() {
            Verdict::Unwanted
        } else {
            Verdict::Down
        }
    }

    /// Whether it does its work on this host.
    pub(crate) fn runs_here(&self) -> bool {
        self.here().running_domain().is_some() && !self.cannot_write()
    }

    /// Whether its domain runs, and its writes wait or fail.
    pub(super) fn cannot_write(&self) -> bool {
        let mut disks = self.runners().flat_map(|(on, _)| &on.disks);
        disks.any(|disk| {
            blocked_io_problem(self, disk).is_some()
                || (disk.is_primary() && disk.replica.reaches_no_usable_disk())
        })
    }

    /// A process that was suspended, as by Ctrl-Z, keeps its lock and does nothing.
    fn is_worked_on(&self) -> bool {
        let mut holders = self.views().filter_map(DomuView::active_lock_holder);
        self.is_busy() && holders.all(|holder| holder.state != LockHolderState::Suspended)
    }

    fn is_shown_running(&self) -> bool {
        match &self.location {
            Location::RunningTwice(_) => true,
            Location::On(_, domain) => domain.state.is_executing(),
            // The source of an interrupted migration is Primary too, and may have a frozen domain.
            Location::PrimaryOn(_) if self.state() == DomuState::Interrupted => false,
            _ => self.is_shown_running_by_drbd() || self.is_shown_running_by_witness(),
        }
    }

    fn is_shown_running_by_witness(&self) -> bool {
        let mut seen = self.fleet.into_iter().flat_map(|it| &it.behind_witnesses);
        seen.any(|(_, guests)| guests.running.contains(&self.name))
    }

    /// Whether only hosts that were not asked can tell, as on a shared resource. A lost connection
    /// may mean that such a host is dead.
    fn is_left_to_unasked_host(&self) -> bool {
        let is_unasked = |host: &HostName| !self.was_asked(host);
        let has_left = match &self.location {
            Location::ByStateFile(host) => is_unasked(host),
            Location::Unknown(hosts) => !self.here().is_home() && hosts.iter().all(is_unasked),
            _ => false,
        };
        let mut links = self.links_to_possible_hosts().into_iter();
        has_left && !self.is_in_migration() && links.all(DrbdLink::is_connected)
    }

    fn is_unwanted(&self) -> bool {
        let home = self.fleet.zip(self.home());
        let is_home_missing = home.is_some_and(|(fleet, home)| fleet.is_missing(home));
        let are_all_records_seen = !is_home_missing && !self.has_unanswered_disk_host();
        self.location == Location::Stopped && are_all_records_seen && !self.is_wanted_by_a_record()
    }

    fn is_wanted_by_a_record(&self) -> bool {
        self.first_host_that_wants_it().is_some()
            || self.state_entries().next().is_some()
            || self.is_taken_over()
            || self.should_run_by_list_of_unseen_host()
            || self.last_primaries_on_unseen_hosts().next().is_some()
            || self.is_forgotten_by_blank_host()
    }
}

impl Fleet {
    /// The guests that are down, and are not among `listed` because only the records of missing
    /// hosts have them. `counts` selects those hosts.
    pub(crate) fn unlisted_down_guests(
        &self,
        listed: &[Domu<'_>],
        counts: impl Fn(&HostName) -> bool,
    ) -> Vec<DomuName> {
        let mut wanted = BTreeSet::new();
        for (host, no_answer) in self.missing_hosts() {
            // A fleet may have keys only between neighbours, whose own `status` then reports.
            let may_ask = !matches!(
                no_answer.kind,
                NoAnswerKind::KeyDenied | NoAnswerKind::NoKey
            );
            if may_ask && counts(host) {
                wanted.extend(self.guests_wanted_on(host));
            }
        }
        for domu in listed {
            wanted.remove(&domu.name);
        }
        let mut down = Vec::new();
        for domu in self.domus_named(&wanted) {
            if !domu.is_shown_running() && !domu.is_kept_off() && !self.is_disk_in_use(&domu.name) {
                down.push(domu.name);
            }
        }
        down
    }

    /// What the host was last seen with, and what its lists want running.
    fn guests_wanted_on(&self, host: &HostName) -> Vec<DomuName> {
        let mut guests = self.here.remembered.domus_wanted_on(host);
        for inventory in self.inventories() {
            // In the middle of a move, the job may be the only record of a guest.
            for job in &inventory.unfinished_disks {
                if job.sites.iter().any(|site| site.host == *host) {
                    guests.extend_from_slice(&job.domus);
                }
            }
            if let Some(list) = inventory.received_lists.get(host) {
                for (domu, listed) in list.current_records() {
                    if listed.should_run && !listed.mark.as_ref().is_some_and(|mark| mark.off) {
                        guests.push(domu.clone());
                    }
                }
            }
        }
        guests
    }

    /// Whether a standby without the guest's config sees its disk in use on another host.
    fn is_disk_in_use(&self, domu: &DomuName) -> bool {
        self.inventories().into_iter().any(|inventory| {
            let lists = inventory.received_lists.values();
            let records = lists.filter_map(|list| list.current_record(domu));
            // A shared resource is Primary without the guest too.
            let own_disks = records.filter(|record| record.volumes_in_use.is_empty());
            let mut replicas = own_disks
                .flat_map(|record| &record.resources_in_use)
                .filter_map(|name| inventory.replica(name));
            replicas.any(|replica| replica.peer_is_primary())
        })
    }
}
