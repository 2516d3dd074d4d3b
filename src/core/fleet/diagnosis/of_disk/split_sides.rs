//! How much each side of a split brain has written, for the person who has to choose one.

use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost};
use crate::core::inventory::unfinished_move;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::report::size::describe_kib;
use crate::msg;

/// What a person may decide about a split brain.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) struct ChoiceOfSide {
    keepers: Vec<HostName>,
    /// DomUs that have gone on on different sides must not get one command.
    busiest_keeper: Option<HostName>,
    other_side: Option<Advice>,
}

impl ChoiceOfSide {
    /// `domus` are names with spaces between them.
    pub(in crate::core::fleet) fn advice(&self, domus: &str) -> Vec<Advice> {
        let keepers = self.keepers.iter();
        let keep = keepers.map(|host| Advice::keep_data_of(host, domus));
        keep.chain(self.other_side.clone()).collect()
    }
}

impl<'a> Domu<'a> {
    /// Whether a disk that only this domU uses is StandAlone on some host.
    pub(crate) fn has_standalone_disk(&self) -> bool {
        let mut disks = self.disks();
        disks.any(|disk| disk.is_exclusive() && disk.replica.is_standalone())
    }

    pub(crate) fn is_standalone_towards_unseen_host(&self) -> bool {
        self.disks().any(|disk| {
            let mut links = disk.links.iter();
            links.any(|link| link.is_standalone() && self.leads_to_unseen_host(disk, link))
        })
    }

    /// The advice if `recover` could connect nothing, and would only explain why.
    pub(in crate::core::fleet) fn how_to_end_split_brain(&self) -> Option<Vec<Advice>> {
        if self.has_writers_apart() && self.is_split_below_other_guests() {
            return Some(vec![Advice::discard_neither_side()]);
        }
        if !self.needs_choice_of_side() {
            let explain = OwnCommand::Recover(&self.name).as_see();
            return self.has_incomparable_pair().then_some(vec![explain]);
        }
        let choice = self.choice_of_side();
        Some(choice.map_or(Vec::new(), |it| it.advice(self.name.as_str())))
    }

    pub(in crate::core::fleet) fn choice_of_side(&self) -> Option<ChoiceOfSide> {
        // A move has the command, and asks before it gives up a side.
        if !self.needs_choice_of_side() || self.has_unfinished_move() {
            return None;
        }
        let keepers = Vec::from_iter(self.possible_keepers().into_iter().cloned());
        let written = |host: &&HostName| self.on(host).and_then(DomuOnHost::kib_written_alone);
        Some(ChoiceOfSide {
            busiest_keeper: keepers.iter().max_by_key(written).cloned(),
            keepers,
            other_side: self.advice_for_other_side(),
        })
    }

    /// Whether two hosts have both written without the other, and nothing else is in the way of
    /// `recover --keep`.
    pub(crate) fn needs_choice_of_side(&self) -> bool {
        let is_its_own = |disk: &DiskOnHost<'_>| {
            !disk.is_shared() && disk.used_by.is_none_or(|user| *user == self.name)
        };
        let keepers = self.possible_keepers().into_iter();
        let mut kept_disks = keepers.flat_map(|it| self.on(it)).flat_map(|on| &on.disks);
        self.has_standalone_disk()
            && self.has_writers_apart()
            && self.disks().all(is_its_own)
            && !self.is_split_below_other_guests()
            && !kept_disks.any(DiskOnHost::has_failed)
            && self.hosts_with_domain().count() < 2
            && !self.is_in_migration()
    }

    /// Whether a StandAlone disk has two replicas, and their bitmaps prove nothing: one has failed, or
    /// they have no generation in common.
    fn has_incomparable_pair(&self) -> bool {
        let mut standalone = self
            .disks()
            .filter(|it| it.replica.is_standalone() && it.links.len() == 1);
        standalone.any(|one| {
            let mut ends = self.replicas_of(one.name());
            ends.any(|end| end.has_failed() || end.replica.is_unrelated_to(one.replica))
        })
    }

    /// Whether a disconnected resource has the volumes or images of guests on top of it.
    fn is_split_below_other_guests(&self) -> bool {
        let mut views = self.views();
        self.disks()
            .any(|it| it.guests_while_disconnected.is_some())
            || views.any(|it| !it.guests_while_disconnected.is_empty())
    }

    fn has_unfinished_move(&self) -> bool {
        let hosts = self.inventories();
        self.disks().any(|disk| {
            let mut jobs = hosts.iter().map(|it| &it.unfinished_disks);
            jobs.any(|jobs| unfinished_move(jobs, disk.name()).is_some())
        })
    }

    /// Two connected hosts both count what a third has missed, and are one side.
    pub(in crate::core::fleet) fn has_writers_apart(&self) -> bool {
        let writers = self.writers();
        writers.iter().filter_map(|host| self.on(host)).any(|on| {
            let mut others = writers.iter().filter(|host| **host != on.host);
            others.any(|host| {
                let mut links = on.exclusive_disk_links();
                links.any(|link| !link.is_connected() && link.may_lead_to(host))
            })
        })
    }

    /// The side on which the domU runs, or else each that has written.
    pub(crate) fn possible_keepers(&self) -> Vec<&'a HostName> {
        match self.current_host() {
            Some(there) => vec![there.host],
            None => self.writers(),
        }
    }

    /// Why only one side is offered, if that is so.
    pub(crate) fn advice_for_other_side(&self) -> Option<Advice> {
        self.current_host()?;
        Some(Advice::Do(msg!(
            "To keep another side, shut the domU down first."
        )))
    }

    /// The hosts that have written without a peer.
    fn writers(&self) -> Vec<&'a HostName> {
        let hosts = self.hosts.iter().filter(|on| !self.is_only_older(on));
        let writers = hosts.filter(|on| on.kib_written_alone().is_some_and(|kib| kib > 0));
        writers.map(|on| on.host).collect()
    }

    /// Whether another host has gone on from each of its disks. Its marks are those of a crash then.
    fn is_only_older(&self, on: &DomuOnHost<'a>) -> bool {
        on.exclusive_disks().all(|disk| {
            let mut others = self.replicas_of(disk.name());
            others.any(|other| disk.replica.is_idle_and_older_than(other.replica))
        })
    }

    /// One line: `web: dom0-alpha 4 MiB, dom0-beta 1 MiB (runs it)`.
    pub(crate) fn describe_sides(&self) -> Message {
        let mut hosts = Vec::from_iter(self.hosts.iter().filter(|on| !on.disks.is_empty()));
        hosts.sort_by_key(|on| on.host);
        let mut sides = Vec::new();
        for on in hosts {
            let written = on.kib_written_alone().map_or("?".to_string(), describe_kib);
            sides.push(match on.running_domain() {
                Some(_) => msg!("{} {} (runs it)", on.host, written),
                None => msg!("{} {}", on.host, written),
            });
        }
        msg!("{}: {}", self.name, Message::join(sides, ", "))
    }
}

impl DomuOnHost<'_> {
    /// The most that a disconnected peer lacks, over all disks. `None`: DRBD does not tell.
    fn kib_written_alone(&self) -> Option<u64> {
        let mut sum = 0;
        for disk in self.exclusive_disks() {
            let is_apart = |link: &&DrbdLink<'_>| !link.is_connected() && !link.is_diskless;
            let mut most = 0;
            for link in disk.links.iter().filter(is_apart) {
                most = most.max(disk.replica.kib_written_without(link.peer?)?);
            }
            sum += most;
        }
        Some(sum)
    }
}
