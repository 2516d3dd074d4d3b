//! What `status` says of the unfinished jobs of `disk`. A host knows only that it has one. The
//! others may show that it was cancelled.

use super::problem::replace_kind;
use super::{HostProblem, Inventory, ProblemKind};
use crate::core::drbd::Replica;
use crate::core::drbd::layout::Site;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::names::{DomuName, HostName, ResourceName, join, unique};
use crate::core::stored::former_replica::FormerReplica;
use crate::msg;
use serde::{Deserialize, Serialize};

/// The part of a job of `disk` that other commands read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnfinishedDisk {
    #[serde(default)]
    pub(crate) id: u32,
    pub(crate) resource: ResourceName,
    pub(crate) command: String,
    pub(crate) domus: Vec<DomuName>,
    pub(crate) sites: Vec<Site>,
    #[serde(default)]
    work: UnfinishedWork,
    /// On the old host of a move: the present paths of its volumes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) old_volumes: Vec<String>,
}

/// Only a move and a removal are read. The work of `disk add` has a secret, which must not be sent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct UnfinishedWork {
    #[serde(rename = "move", skip_serializing_if = "Option::is_none")]
    relocation: Option<UnfinishedMove>,
    #[serde(skip_serializing_if = "Option::is_none")]
    remove: Option<DomuName>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct UnfinishedMove {
    from: Site,
}

/// Of all jobs, only a move disconnects a good replica on purpose.
pub(crate) fn unfinished_move<'a>(
    jobs: &'a [UnfinishedDisk],
    name: &ResourceName,
) -> Option<&'a UnfinishedDisk> {
    jobs.iter()
        .find(|job| job.resource == *name && job.leaving_site().is_some())
}

impl UnfinishedDisk {
    /// For a StandAlone disk that has to be left to this job.
    pub(crate) fn note(&self) -> Note {
        let name = &self.resource;
        let why = msg!("the work on these disks is not finished: {}", name);
        let go_on = Advice::If(msg!("it was interrupted"), self.command.clone());
        Note::new(msg!("DRBD {} is StandAlone; {}", name, why), [go_on])
    }

    pub(crate) fn leaving_site(&self) -> Option<&Site> {
        self.work.relocation.as_ref().map(|it| &it.from)
    }

    fn is_cancelled(&self, hosts: &[&Inventory]) -> bool {
        hosts
            .iter()
            .any(|it| it.cancelled_disk_jobs.contains(&self.id))
    }
}

impl Inventory {
    pub(crate) fn has_unfinished_job(&self, name: &ResourceName) -> bool {
        self.unfinished_disks.iter().any(|it| it.resource == *name)
    }

    pub(crate) fn is_removing(&self, domu: &DomuName) -> bool {
        let mut jobs = self.unfinished_disks.iter();
        jobs.any(|it| it.work.remove.as_ref() == Some(domu))
    }

    /// Whether a move has disconnected the disk, and has yet to bring up its new replica.
    pub(crate) fn awaits_new_replica(&self, name: &ResourceName, hosts: &[&Inventory]) -> bool {
        let is_down = |site: &Site| {
            let there = hosts.iter().find(|it| it.host == site.host);
            there.is_some_and(|it| !it.replica(name).is_some_and(Replica::is_up))
        };
        // While both drbd.confs still connect the two, a StandAlone link may be a split brain.
        let is_still_a_peer = |old: &HostName| {
            let there = hosts.iter().find(|it| it.host == *old);
            there.is_some_and(|it| it.resource_config(name).is_some())
                && self.shares_with(old, name)
        };
        let Some(job) = unfinished_move(&self.unfinished_disks, name) else {
            return false;
        };
        let mut records = self.former_replicas.iter();
        job.leaving_site().is_some_and(|from| {
            records.any(|it| it.is_old_copy(name, &from.host))
                && job.sites.iter().any(is_down)
                && !is_still_a_peer(&from.host)
        })
    }

    /// In the middle of a move, only the job may still name the hosts of a guest.
    pub(crate) fn hosts_of_disk_jobs(&self) -> Vec<HostName> {
        let sites = self.unfinished_disks.iter().flat_map(|job| &job.sites);
        sites.map(|site| site.host.clone()).collect()
    }

    /// Whether an unfinished job puts a replica on that host, keeps one there or takes one away.
    pub(crate) fn has_job_with(&self, host: &HostName) -> bool {
        let jobs = self.unfinished_disks.iter();
        let mut sites = jobs.flat_map(|job| job.sites.iter().chain(job.leaving_site()));
        sites.any(|site| site.host == *host)
    }

    /// One for each command, and one for each cancelled job. `hosts` are all that have answered. A
    /// job gets no command while one of its domUs `comes_first`.
    pub(crate) fn disk_job_problems(
        &self,
        hosts: &[&Inventory],
        comes_first: impl Fn(&DomuName) -> bool,
    ) -> Vec<HostProblem> {
        let mut problems = Vec::new();
        let mut jobs = Vec::new();
        for job in &self.unfinished_disks {
            if job.is_cancelled(hosts) {
                let what = msg!(
                    "the work on the disk {} was given up without this host",
                    job.resource
                );
                let cancel = Advice::repeat_cancel(&job.resource);
                problems.push(HostProblem::new(ProblemKind::DiskJob, what, Some(cancel)));
            } else {
                jobs.push(job);
            }
        }
        for command in unique(jobs.iter().map(|job| &job.command)) {
            let its_jobs = jobs.iter().filter(|job| job.command == *command);
            let names = Vec::from_iter(its_jobs.clone().map(|job| &job.resource));
            let disks = join(&names, ", ");
            let what = msg!("the work on these disks is not finished: {}", disks);
            let mut replicas = hosts.iter().chain([&self]).flat_map(|it| &it.replicas);
            let lacks_disk =
                replicas.any(|it| names.contains(&&it.resource) && it.lacks_a_disk_somewhere());
            let is_due = !its_jobs.flat_map(|job| &job.domus).any(&comes_first);
            let advice = is_due.then(|| Advice::resume_disk_job(command, lacks_disk));
            problems.push(HostProblem::new(ProblemKind::DiskJob, what, advice));
        }
        problems
    }

    /// The problems that the host has sent, with those of its jobs as all `hosts` show them, and
    /// only those old copies on other hosts that `count`.
    pub(crate) fn problems_among(
        &self,
        hosts: &[&Inventory],
        comes_first: impl Fn(&DomuName) -> bool,
        count: impl Fn(&FormerReplica) -> bool,
    ) -> Vec<HostProblem> {
        let mut problems = self.problems.clone();
        let jobs = self.disk_job_problems(hosts, comes_first);
        let old_copies = self.old_copy_problems(count);
        replace_kind(&mut problems, ProblemKind::DiskJob, jobs);
        replace_kind(&mut problems, ProblemKind::OldCopyElsewhere, old_copies);
        problems
    }
}
