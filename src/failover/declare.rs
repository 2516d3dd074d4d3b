//! Saves the operator's declaration that hosts are dead, so that later starts do not wait for them.
//!
//! The declaration counts only for disks that are *ahead* of the dead host: they have begun a new
//! DRBD data generation without it. Their bitmap UUIDs prove that, and are saved with it.
//!
//! So the disks are sorted into two sets. A *covered* disk is saved with its UUIDs.
//! An *uncovered* one is only named to the operator, and its domU goes on waiting for the host.

use super::cluster_checks::{self, ClusterVerdict};
use super::job::Job;
use super::{FailoverRun, record_end_of_cleanup, tell_cluster};
use crate::core::domu_config::BOOT_FOLDER;
use crate::core::drbd::{DrbdVersion, Replica, Role};
use crate::core::failover::Declaration;
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join, unique};
use crate::core::start::StartCause;
use crate::core::stored::dead_host::{BitmapUuids, DeadHost};
use crate::core::stored::stale_generations::OldGeneration;
use crate::core::stored::state_file::Moment;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, DrbdState};
use crate::host::observe::{cluster_drbd, cluster_status, hostname};
use crate::host::placement;
use crate::host::remember::inspect_host;
use crate::host::stale_generations::own_entries;
use crate::host::start_facts::WantedStart;
use crate::host::store::{dead_hosts, history, remembered_fleet, state_file};
use crate::migration::session::Session;
use crate::migration::{recover, replicas};
use crate::msg;
use crate::start::inquiry::PeerQuery;
use crate::start::procedure::{self, Starter};
use crate::start::promotion::begin_generation_if_primary;
use crate::start::single;
use crate::system::{System, To};
use std::collections::BTreeMap;

impl FailoverRun<'_> {
    /// What a typed `failover ALL` does as soon as it is accepted, before any start. `dead` are the
    /// hosts that show no sign of life. After a fence, each host ends its stalls by itself.
    pub(super) fn prepare(&mut self, dead: &[HostName]) {
        let (context, job) = (self.context, self.job);
        if job.is_dry_run || job.is_unattended() {
            return;
        }
        if self.fleet.here.has_stall_by(dead) {
            // What stays stalled is tried again with the declaration, which then counts it.
            let earlier_count = self.result.problems.len();
            self.end_stalls(dead);
            self.result.problems.truncate(earlier_count);
        }
        // The other domUs must start all the same. This is tried again with the declaration.
        if let Err(failure) = tell_cluster::keep_excepted_off(context.system, job, self.fleet) {
            context.err(failure.text());
        }
    }

    /// Ends the stalls, saves the declaration, and tells the cluster.
    pub(super) fn declare_and_repair(&mut self, declaration: &Declaration) {
        let (context, job) = (self.context, self.job);
        let (us, dead) = (self.us(), &declaration.hosts[..]);
        if job.is_dry_run {
            return;
        }
        self.result.has_changed |= !dead.is_empty();
        // After a signal or the deadline nothing more is changed, so the declaration is left
        // undone.
        if context.should_stop() {
            return record_end_of_cleanup(self.result, us, Exit::PartlyFailed);
        }
        // A stalled disk has not got ahead of the dead host, so the declaration would leave it out.
        if self.fleet.here.has_stall_by(dead) {
            self.end_stalls(dead);
        }
        let exit = self.save_and_repair(declaration);
        record_end_of_cleanup(self.result, us, exit);
        // After the failover of one domU, the cluster must not start all others.
        if job.is_unattended() || job.domu().is_some() {
            return;
        }
        match tell_cluster::keep_excepted_off(context.system, job, self.fleet) {
            Ok(()) => self.confirm_deaths(dead),
            Err(failure) => {
                context.err(failure.text());
                self.result.problems.push(failure);
            }
        }
    }

    /// Saves the declaration with the text of `--reason`, and repairs what the death of the hosts
    /// has left in disorder: their migrations, and the replicas of the survivors.
    fn save_and_repair(&self, declaration: &Declaration) -> Exit {
        let (context, us) = (self.context, self.us());
        let mut exit =
            save_declaration(context.with_reason(Some(&self.job.reason)), us, declaration);
        // These migrations could not be ended, because they were waiting for a dead host.
        for (domu, host) in &declaration.interrupted_migrations {
            let recovered = context.exit_of(recover::on_host(context, us, domu, host));
            if recovered != Exit::Done {
                exit = Exit::Failed;
            }
        }
        // Survivors whose replicas are in different data generations are resynced.
        let disks = [&declaration.disks[..], &declaration.possibly_stale_disks].concat();
        exit.combined_with(replicas::repair_generations(context, us, &disks))
    }
}

/// Saves the declaration and its takeovers. The disks of stopped domUs first begin a new data
/// generation, because the declaration counts only for disks that are ahead of the dead host.
///
/// Returns [`Exit::Failed`] after a warning if it cannot be saved: later starts then wait.
pub(super) fn save_declaration(
    context: Context<'_>,
    us: &HostName,
    declaration: &Declaration,
) -> Exit {
    let system = context.system;
    for domu in &declaration.domus_left_down {
        if let Err(failure) = begin_data_generations(context, us, domu, declaration) {
            context.warn(msg!("Warning: {}: {}", domu, failure.text()));
        }
    }
    for change in &declaration.takeovers {
        placement::save_or_warn(context, change);
    }
    warn_of_domus_without_autostart(context, declaration);
    let drbd = cluster_drbd::read(system, us);
    let mut exit = Exit::Done;
    for host in &declaration.hosts {
        let (covered, mut uncovered) = bring_disks_ahead(system, &drbd, &declaration.disks, host);
        // The daemon would start the domUs of these disks, although their data here may be old.
        let stale = &declaration.possibly_stale_disks;
        uncovered.extend(not_covered_earlier(system, &drbd, stale, host));
        // The host may be the tiebreaker of a shared resource. It could come back and run a domU on
        // that resource. As it has no disk, no UUID here would show that.
        for (tiebreaker, resource) in &declaration.shared_tiebreakers {
            if tiebreaker == host {
                uncovered.push(resource);
            }
        }
        // Two domUs may read the same disk, so it can be in both sets. Then its proof counts.
        uncovered.retain(|name| !covered.contains_key(name));
        let mut dead = DeadHost {
            host: host.clone(),
            since: Moment::from(system.now()),
            declared_by: history::requester(context).unwrap_or_else(|| us.to_string()),
            reason: context.reason.unwrap_or_default().to_string(),
            disks: covered,
            domus: declaration.domus.clone(),
            overruled_record: None,
        };
        dead.overruled_record = remembered_fleet::read(system).serial_if_mutual(&dead, us);
        record_left_behind(context, &dead, declaration);
        let is_in_cluster =
            declaration.is_unattended || cluster_status::our_config(system).is_some();
        if let Err(why) = dead_hosts::add(system, dead, is_in_cluster) {
            context.warn(msg!("Warning: {}", why));
            exit = Exit::Failed;
            continue;
        }
        system.log(&format!("{host} was called dead"));
        context.warn(describe_declaration(declaration, host, uncovered));
    }
    exit
}

/// Records which generation of each covered disk stays behind on the dead host.
fn record_left_behind(context: Context<'_>, dead: &DeadHost, declaration: &Declaration) {
    for (resource, domu) in &declaration.disk_owners {
        let Some(uuids) = dead.disks.get(resource) else {
            continue;
        };
        let left = OldGeneration {
            resource: resource.clone(),
            host: dead.host.clone(),
            uuids: uuids.clone(),
        };
        if let Err(why) = own_entries::record_failover(context.system, domu, left) {
            context.warn(msg!("Warning: {}", why));
        }
    }
}

/// For a host whose toolstack does not answer. A disk that is Primary here, and cannot have been so
/// on the fenced host, has the newest data whichever domU it belongs to.
pub(super) fn save_for_primaries(context: Context<'_>, job: &Job) -> CommandResult<()> {
    let system = context.system;
    let us = hostname::host(system)?;
    let drbd = cluster_drbd::read(system, &us);
    let entries = state_file::read(system, &us).map_err(failed)?.state_entries;
    let mut in_flight = entries.iter().filter(|it| it.state.is_in_flight());
    if in_flight.any(|it| it.host == *job.host()) {
        return Ok(());
    }
    let mut primaries = Vec::new();
    for configured in &drbd.conf.resources {
        let is_written = drbd.kernel_replica(&configured.resource).is_some_and(|it| {
            it.role == Role::Primary && it.is_up_to_date() && it.suspended.is_empty()
        });
        if is_written && !configured.options.two_primaries {
            primaries.push(configured.resource.clone());
        }
    }
    let disks = not_covered_earlier(system, &drbd, &primaries, job.host());
    if !disks.is_empty() {
        let declaration = Declaration {
            disks: disks.into_iter().cloned().collect(),
            is_unattended: true,
            ..Declaration::of_hosts(&job.dead)
        };
        save_declaration(context.with_reason(Some(&job.reason)), &us, &declaration);
    }
    Ok(())
}

/// Warns of the running domUs that no host would start at boot.
fn warn_of_domus_without_autostart(context: Context<'_>, declaration: &Declaration) {
    if !declaration.domus_without_autostart.is_empty() {
        let domus = join(&declaration.domus_without_autostart, ", ");
        let text = msg!(
            "Warning: these domUs run, but no host would start them at boot: {}",
            domus
        );
        let advice = msg!(
            "For that, put their configs into {} where they run.",
            BOOT_FOLDER
        );
        context.print_with_advice(To::Warning, &text, &[Advice::Do(advice)]);
    }
}

/// The sentence that the host counts as dead, except for the `uncovered` disks.
fn describe_declaration(
    declaration: &Declaration,
    host: &HostName,
    uncovered: Vec<&ResourceName>,
) -> Message {
    if uncovered.is_empty() && declaration.is_addition {
        let domus = join(&declaration.domus, ", ");
        msg!("{} counts as dead for these domUs, too: {}", host, domus)
    } else if uncovered.is_empty() {
        msg!("{} counts as dead until it answers.", host)
    } else {
        msg!(
            "{} counts as dead until it answers, but not for DRBD {}.",
            host,
            join(unique(uncovered), ", ")
        )
    }
}

/// The disks among these of which the absent host has a replica, except those for which an earlier
/// declaration of its death still counts.
fn not_covered_earlier<'a>(
    system: &dyn System,
    drbd: &DrbdState,
    names: &'a [ResourceName],
    host: &HostName,
) -> Vec<&'a ResourceName> {
    let mut names: Vec<&ResourceName> = names.iter().collect();
    names.retain(|name| has_absent_replica(drbd, name, host));
    for dead in drbd.dead_peers(system, &dead_hosts::read(system), &names) {
        if dead.host == *host && dead.check_still_counts().is_ok() {
            names.retain(|name| **name != dead.resource);
        }
    }
    names
}

/// Whether `host` has a replica of the resource, and is not connected.
fn has_absent_replica(drbd: &DrbdState, name: &ResourceName, host: &HostName) -> bool {
    drbd.absent_links(name)
        .iter()
        .any(|link| link.leads_to(host))
}

/// Returns the disks that are ahead of the absent host, each with the bitmap UUIDs that prove it,
/// and those that are not. On DRBD 9, a Primary that is not ahead yet is made to begin a new
/// generation.
fn bring_disks_ahead<'a>(
    system: &dyn System,
    drbd: &DrbdState,
    names: &'a [ResourceName],
    host: &HostName,
) -> (BTreeMap<ResourceName, BitmapUuids>, Vec<&'a ResourceName>) {
    let mut ahead = drbd.bitmap_uuids_of_each(system, &Vec::from_iter(names), host);
    let mut not_ahead = Vec::new();
    for name in names {
        if !has_absent_replica(drbd, name, host) || ahead.contains_key(name) {
            continue;
        }
        if begin_generation_if_primary(system, drbd, name)
            && let Some(uuids) = drbd.bitmap_uuids(system, name, host)
        {
            ahead.insert(name.clone(), uuids);
        } else {
            not_ahead.push(name);
        }
    }
    (ahead, not_ahead)
}

/// Makes the disks of a stopped domU Primary for a moment, so that they begin a new data
/// generation. They are claimed as for a start, so the gate is asked. But no domU is created.
fn begin_data_generations(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    declaration: &Declaration,
) -> CommandResult<()> {
    let (system, hosts) = (context.system, &declaration.hosts);
    let purpose = format!("xen-migrate failover {domu}");
    let _session = Session::start(context, us, domu, &purpose)?;
    let mut starter = Starter::begin(context, &purpose)?;
    let host_state = inspect_host(context)?;
    let planned = single::find_config(context, &host_state, domu)?;
    let wanted = WantedStart::new(&planned, StartCause::FailoverAll);
    let inquiry = &mut PeerQuery::new(system, &host_state).skipping_absent_hosts(&planned, &[]);
    let check = procedure::check(wanted, &starter.boot_state, inquiry)?;
    let (drbd, disks) = (&check.host_state.drbd, &wanted.own_resources());
    // The bitmap UUIDs are not read on DRBD 8.3, so a declaration never counts for its disks.
    if drbd.major_version == Some(DrbdVersion::V83) {
        return Ok(());
    }
    // No promotion is needed if the disks are ahead already, or are Primary and get ahead now.
    let gets_ahead_of = |host| {
        let (_, not_ahead) = bring_disks_ahead(system, drbd, disks, host);
        not_ahead.is_empty()
    };
    if hosts.iter().all(gets_ahead_of) {
        return Ok(());
    }
    // The declaration was planned before the domU was locked. The disks must still be good, and no
    // other host may be missing, or they would go on without that one too.
    for name in disks {
        let mut absent = drbd.absent_links(name).into_iter();
        let is_as_planned = drbd
            .kernel_replica(name)
            .is_some_and(Replica::is_up_to_date)
            && absent.all(|link| hosts.iter().any(|host| link.leads_only_to(host)));
        if !is_as_planned {
            return Err(failed(msg!("DRBD has changed meanwhile")));
        }
    }
    // A later start would take the disks for the newest, without a word.
    let without_peers = cluster_checks::disks_without(drbd, disks, hosts);
    if let ClusterVerdict::OldData(why) | ClusterVerdict::NeedsPerson(why) =
        cluster_checks::ask(system, us, domu, &without_peers, declaration.is_unattended)
    {
        return Err(failed(why));
    }
    let claim = starter.claim(check);
    if let Ok(claim) = &claim {
        let drbd = inspect::drbd_state(system, us);
        for name in claim.resources() {
            begin_generation_if_primary(system, &drbd, name);
        }
    }
    // This demotes the disks again, or returns why the claim has failed.
    starter.give_up(claim).map_err(failed)
}
