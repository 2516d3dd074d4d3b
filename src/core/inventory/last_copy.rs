//! The copy that a move has left behind, when no other is whole, and how a domU starts from it.

use super::{Inventory, UnfinishedDisk};
use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::storage::lvm::VolumeName;
use crate::core::stored::state_file::Moment;
use crate::msg;
use std::time::Duration;

/// The commands for each host, in their order.
type Steps<'a> = Vec<(&'a HostName, Vec<String>)>;

impl Inventory {
    /// Names such copies on this host. `hosts` are all that have answered.
    pub(crate) fn last_copy_notes(&self, hosts: &[&Inventory]) -> Vec<Note> {
        let jobs = self.unfinished_disks.iter();
        let of_jobs = jobs.filter_map(|it| self.left_volumes_note(it, hosts));
        let configured = self.configured.iter();
        let by_hand = configured.filter_map(|it| self.left_replica_note(it, hosts));
        of_jobs.chain(by_hand).collect()
    }

    /// After `disk move`, the disk is added anew under its name. Its old replica must not return to
    /// DRBD: the bitmap of the source has counted for the new one since.
    fn left_volumes_note(&self, job: &UnfinishedDisk, hosts: &[&Inventory]) -> Option<Note> {
        let name = &job.resource;
        let mut replicas = hosts.iter().filter_map(|it| it.replica(name));
        if job.old_volumes.is_empty() || !replicas.all(Replica::reaches_no_usable_disk) {
            return None;
        }
        let records = self.former_replicas.iter();
        let since = records
            .filter(|it| it.resource == *name)
            .find_map(|it| it.left_at)?;
        let what = self.describe_last_copy(name, join(&job.old_volumes, ", "), since);
        // `disk add` makes disks of one volume.
        let [volume] = &job.leaving_site()?.volumes[..] else {
            return Some(what.into());
        };
        let image = VolumeName::of_path(&volume.disk)?
            .left_behind(job.id)
            .path();

        let (mut failed, mut sound) = (None, None);
        let (mut first, mut condition) = (Steps::new(), msg!("the newer data cannot be rescued"));
        for site in &job.sites {
            let mut dead = hosts.iter().flat_map(|it| &it.dead_hosts);
            match hosts.iter().find(|it| it.host == site.host) {
                Some(there) if there.has_lost_data_of(name) => failed = Some(*there),
                Some(there) => sound = Some(*there),
                None if dead.any(|it| it.host == site.host) => {}
                None => {
                    let failover = OwnCommand::failover_fleet(&site.host);
                    first.push((&self.host, vec![failover.to_string()]));
                    condition = msg!("{}, and {}", msg!("{} is dead", site.host), condition);
                }
            }
        }
        let mut cancel = failed.map_or(Vec::new(), |it| it.commands_to_destroy(&job.domus));
        cancel.push(OwnCommand::CancelDiskJob(name).to_string());
        first.push((&failed.unwrap_or(self).host, cancel));

        let if_replaced = msg!("{}, and {}", condition, msg!("the disk has been replaced"));
        let mut advice = Vec::new();
        for (condition, partner) in [(condition, sound), (if_replaced, failed)] {
            let Some(partner) = partner else {
                continue;
            };
            let add = OwnCommand::AddDiskFromImage(name, &image, [&self.host, &partner.host]);
            let mut steps = first.clone();
            steps.push((&self.host, vec![add.to_string()]));
            for domu in &job.domus {
                // The cancel takes back the config that the new host has got.
                let is_for_partner = partner.has_lost_data_of(name) || self.config(domu).is_none();
                let starter = if is_for_partner {
                    &partner.host
                } else {
                    &self.host
                };
                steps.push((starter, vec![OwnCommand::Start(domu).to_string()]));
            }
            advice.extend(in_turn(condition, steps));
        }
        Some(Note::new(what, advice))
    }

    /// After a move by hand, this host still has the resource, and the source has turned away.
    fn left_replica_note(&self, configured: &ResourceConfig, hosts: &[&Inventory]) -> Option<Note> {
        let name = &configured.resource;
        let since = *self.last_replicated.get(name)?;
        let is_no_spare = |it: &Replica| it.role == Role::Primary || it.reaches_no_usable_disk();
        if self.replica(name).is_some_and(is_no_spare) {
            return None;
        }
        let source = hosts.iter().find(|it| {
            let theirs = it.resource_config(name);
            configured.has_host(&it.host)
                && it.host != self.host
                && it.has_lost_data_of(name)
                && theirs.is_some_and(|theirs| !theirs.may_have_host(&self.host))
        })?;
        let configs = self.configs.iter();
        let domus = configs.filter(|it| it.resources.contains(name));
        let domus = Vec::from_iter(domus.map(|it| it.domu.clone()));
        let mut start = vec![format!("drbdadm adjust {name}")];
        for domu in &domus {
            start.push(format!("{} --accept-old-data", OwnCommand::failover(domu)));
        }
        let steps = vec![
            (&source.host, source.commands_to_destroy(&domus)),
            (&self.host, start),
        ];
        let paths = join(configured.volumes.iter().map(|it| &it.disk), ", ");
        Some(Note::new(
            self.describe_last_copy(name, paths, since),
            in_turn(msg!("the newer data cannot be rescued"), steps),
        ))
    }

    fn has_lost_data_of(&self, name: &ResourceName) -> bool {
        self.replica(name).is_some_and(Replica::has_lost_its_data)
    }

    fn commands_to_destroy(&self, domus: &[DomuName]) -> Vec<String> {
        let frozen = domus.iter().filter(|it| self.has_domain_of(it));
        Vec::from_iter(frozen.map(|domu| format!("{} destroy {domu}", self.toolstack)))
    }

    fn describe_last_copy(&self, name: &ResourceName, paths: String, since: Moment) -> Message {
        let minutes = self.now.0.saturating_sub(since.0).div_ceil(60);
        msg!(
            "the last whole copy of DRBD {} is {}, from before its move ({}, {} ago)",
            name,
            paths,
            since,
            humantime::format_duration(Duration::from_secs(minutes * 60)).to_string()
        )
    }
}

/// An `If` for the first host that has commands, and a `Then` for each further one.
fn in_turn(condition: Message, steps: Steps<'_>) -> Vec<Advice> {
    let mut advice = Vec::new();
    for (host, commands) in steps.into_iter().filter(|(_, it)| !it.is_empty()) {
        let line = join(commands, " && ");
        let step = if advice.is_empty() {
            Advice::If(condition.clone(), line)
        } else {
            Advice::Then(line)
        };
        advice.push(step.on(host));
    }
    advice
}
