//! What `disk move` means for the inventory of a host: old copies that do not count any more, and
//! moves that are only half done.

use super::{ConfigSummary, HostProblem, Inventory, ProblemKind, UnfinishedDisk, domu_of};
use crate::core::drbd::links::links;
use crate::core::drbd::{Disk, Replica, ResourceConfig, Role};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::stored::former_replica::{FormerReplica, MoveNews, was_replaced};
use crate::core::view::hosts_with_disk;
use crate::msg;

impl Inventory {
    pub(crate) fn resource_config(&self, name: &ResourceName) -> Option<&ResourceConfig> {
        self.configured.iter().find(|it| it.resource == *name)
    }

    /// Whether drbd.conf here has that host for the resource.
    pub(super) fn shares_with(&self, other: &HostName, name: &ResourceName) -> bool {
        let configured = self.resource_config(name);
        configured.is_some_and(|it| it.has_host(other))
    }

    pub(super) fn has_domain_of(&self, domu: &DomuName) -> bool {
        let mut domains = self.domains.iter();
        domains.any(|domain| domu_of(&domain.name).as_ref() == Some(domu))
    }

    /// Whether a move has taken the disk from `former`, and this host has its data. Old data is
    /// better than a new replica that was never filled.
    pub(crate) fn has_replaced(&self, former: &Inventory, name: &ResourceName) -> bool {
        let (replica, configured) = (self.replica(name), self.resource_config(name));
        let has_turned_away = match replica {
            Some(replica) => {
                let links = links(replica, configured);
                !links.is_empty() && !links.iter().any(|link| link.may_lead_to(&former.host))
            }
            None => configured.is_some_and(|it| !it.may_have_host(&former.host)),
        };
        let mut volumes = replica.into_iter().flat_map(|it| &it.volumes);
        let (its_records, own_records) = (&former.former_replicas, &self.former_replicas);
        has_turned_away
            && volumes.all(|volume| volume.disk != Disk::Inconsistent)
            && was_replaced(name, &former.host, its_records, own_records)
    }

    /// Whether a move has taken this disk from the host, or has yet to bring it there.
    pub(crate) fn lacks_moved_disk(&self, name: &ResourceName) -> bool {
        let has_moved = self.former_replicas.iter().any(|it| it.resource == *name);
        (has_moved || self.has_unfinished_job(name)) && self.replica(name).is_none()
    }

    /// Whether a move has just taken the replica from this host, and left the disk to `other`. It
    /// had nothing newer then, and cannot be promoted any more.
    pub(crate) fn has_left_disk_to(&self, other: &HostName, name: &ResourceName) -> bool {
        let is_its_move = |job: &UnfinishedDisk| {
            job.resource == *name
                && job.leaving_site().is_some_and(|it| it.host == self.host)
                && job.sites.iter().any(|it| it.host == *other)
        };
        self.read_errors.is_empty()
            && self.replica(name).is_none()
            && self.resource_config(name).is_none()
            && self.unfinished_disks.iter().any(is_its_move)
    }

    /// Whether this host has a whole replica of a disk of that one.
    pub(crate) fn is_standby_for(&self, other: &HostName, name: &ResourceName) -> bool {
        self.replica(name).is_some_and(Replica::may_be_newest) && self.shares_with(other, name)
    }

    /// The host that an unfinished move has left with an old copy of the disk.
    pub(crate) fn holder_of_old_copy(&self, name: &ResourceName) -> Option<&HostName> {
        let jobs = self.unfinished_disks.iter();
        let sites = jobs.filter_map(|it| it.leaving_site().filter(|_| it.resource == *name));
        let records = self.former_replicas.iter();
        let mut holders = sites.map(|site| &site.host);
        holders.find(|host| records.clone().any(|it| it.is_old_copy(name, host)))
    }

    fn news_of(&self, record: &FormerReplica) -> Option<MoveNews> {
        let name = &record.resource;
        let (configured, replica) = (self.resource_config(name)?, self.replica(name));
        record.news(
            &self.host,
            configured,
            replica,
            self.has_unfinished_job(name),
        )
    }

    /// The moves away from another host that this one can tell of.
    pub(crate) fn news_for(&self, other: &HostName) -> Vec<MoveNews> {
        let records = self.former_replicas.iter();
        let about_it = records.filter(|it| it.host == *other);
        about_it.filter_map(|it| self.news_of(it)).collect()
    }

    /// The records that this host will save about itself when it hears from these others.
    pub(crate) fn unknown_old_copies(&self, others: &[&Inventory]) -> Vec<FormerReplica> {
        let mut records: Vec<FormerReplica> = Vec::new();
        for news in others.iter().flat_map(|it| it.news_for(&self.host)) {
            if self.resource_config(&news.resource).is_some()
                && records.iter().all(|it| it.resource != news.resource)
            {
                records.extend(news.record_for(&self.host, &self.former_replicas));
            }
        }
        records
    }

    /// Takes these old copies out, with all that the host's files say of their domUs, which would
    /// give those a second home. What is in use stays in sight. Returns the domUs that are gone.
    pub(crate) fn drop_old_copies(&mut self, records: &[FormerReplica]) -> Vec<DomuName> {
        let mut old = Vec::from_iter(records.iter().map(|it| &it.resource));
        old.retain(|name| self.replica(name).is_none_or(|it| it.role != Role::Primary));
        let mut gone = Vec::new();
        for config in &self.configs {
            if config.resources.iter().any(|name| old.contains(&name))
                && !self.has_domain_of(&config.domu)
            {
                gone.push(config.domu.clone());
            }
        }
        self.configs.retain(|it| !gone.contains(&it.domu));
        self.table_entries.retain(|it| !gone.contains(&it.domu));
        self.state_entries.retain(|it| !gone.contains(&it.domu));
        self.views.retain(|it| !gone.contains(&it.domu));
        self.awaiting_autostart.retain(|it| !gone.contains(it));
        self.last_seen_elsewhere.retain(|it| !gone.contains(it));
        self.taken_over.retain(|it, _| !gone.contains(it));
        self.failover_refusals.retain(|it, _| !gone.contains(it));
        self.replicas.retain(|it| !old.contains(&&it.resource));
        self.configured.retain(|it| !old.contains(&&it.resource));
        self.unfinished_disks
            .retain(|it| !old.contains(&&it.resource));
        self.peers_not_shown_by_kernel
            .retain(|(name, _)| !old.contains(&name));
        gone
    }

    /// The old copies on other hosts that have been up since the move, if they `count`.
    pub(crate) fn old_copy_problems(
        &self,
        count: impl Fn(&FormerReplica) -> bool,
    ) -> Vec<HostProblem> {
        let mut problems = Vec::new();
        for record in &self.former_replicas {
            if record.is_told
                && count(record)
                && !record.is_retired
                && !self.has_unfinished_job(&record.resource)
                && let Some(news) = self.news_of(record)
            {
                let what = record.describe(&news.now_on);
                let cleanup = Some(record.cleanup().as_fix_if(msg!("{} is up", record.host)));
                problems.push(HostProblem::new(
                    ProblemKind::OldCopyElsewhere,
                    what,
                    cleanup,
                ));
            }
        }
        problems
    }

    /// The domUs of this host of which no other host has all disks.
    pub(crate) fn split_disk_problems(&self) -> Vec<HostProblem> {
        let mut problems = Vec::new();
        for config in &self.configs {
            let targets = self.table_hosts(&config.domu).unwrap_or_default();
            let is_home = !targets.is_empty() && !targets.contains(&self.host);
            let is_ours = is_home || self.has_domain_of(&config.domu);
            // The job's own problem names the command.
            let is_moving = |name| self.has_unfinished_job(name);
            if is_ours && !config.resources.iter().any(is_moving) {
                problems.extend(self.split_disk_problem(config));
            }
        }
        problems
    }

    fn split_disk_problem(&self, config: &ConfigSummary) -> Option<HostProblem> {
        let mut disks: Vec<(&ResourceName, Vec<HostName>)> = Vec::new();
        for name in &config.resources {
            let hosts = hosts_with_disk(self.resource_config(name)?);
            if hosts.is_empty() {
                return None;
            }
            disks.push((name, hosts));
        }
        let standbys = disks.iter().flat_map(|(_, hosts)| hosts);
        let has_all = |host: &HostName| disks.iter().all(|(_, hosts)| hosts.contains(host));
        if standbys.clone().any(has_all) {
            return None;
        }

        // A move that has begun is finished. Otherwise the table says where the disks belong.
        // Of two hosts that were left, one with an old copy could not take that disk back.
        let was_left = |host: &HostName| {
            let records = self.former_replicas.iter();
            let its =
                records.filter(|it| config.resources.contains(&it.resource) && it.host == *host);
            its.map(|it| it.has_old_copy).max()
        };
        let in_table = self.table_hosts(&config.domu).unwrap_or_default();
        let target = standbys.min_by_key(|host| (was_left(host), !in_table.contains(host)))?;
        let (mut places, mut commands) = (Vec::new(), Vec::new());
        for (name, hosts) in &disks {
            places.push(msg!("{} on {}", name, join(hosts, ", ")));
            if !hosts.contains(target) {
                commands.push(OwnCommand::MoveDisk {
                    name: name.as_str(),
                    from: hosts.iter().max_by_key(|host| was_left(host))?,
                    to: Some(target),
                });
            }
        }
        let what = describe_split_disks(&config.domu, places);
        let condition = msg!("{} is to be its standby", target);
        let advice = Advice::If(condition, join(commands, " && "));
        // A move copies from the disks here, whose own problem comes first.
        let is_source = |name| self.replica(name).is_some_and(|it| it.is_up_to_date());
        let advice = config.resources.iter().all(is_source).then_some(advice);
        Some(HostProblem::new(ProblemKind::SplitDisks, what, advice))
    }
}

pub(crate) fn describe_split_disks(domu: &DomuName, places: Vec<Message>) -> Message {
    msg!(
        "the disks of {} are on different standbys, so none can run it: {}",
        domu,
        Message::join(places, "; ")
    )
}
