//! Finds the *orphans* in the answers of the fleet: the domUs that the dead hosts leave down.
//! Nothing is changed here.

use crate::core::failover::Declaration;
use crate::core::fleet::{Domu, Fleet, Orphans};
use crate::core::standby::selection::SkipReason;
use crate::core::words::advice::{Advice, Note};
use crate::core::words::exit::CommandResult;
use crate::core::words::names::{DomuName, HostName};
use crate::failover::job::Job;
use crate::failover::report::failover_all_command;
use crate::fleet::{self, KnownNames};
use crate::host::context::Context;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::msg;
use std::slice;

/// The domUs that are down because of the dead hosts, according to the answers of all other hosts.
pub(crate) struct OrphanSelection<'a> {
    pub fleet: &'a Fleet,
    /// The host of `--host`, and those of `--dead`.
    pub all_dead: &'a [HostName],
    /// All domUs of the fleet, without those of `--except`.
    pub domus: Vec<Domu<'a>>,
    /// Those of `domus` that the dead hosts leave down, without Pacemaker's.
    pub orphans: Orphans,
    /// The orphans that Pacemaker starts.
    pub pacemaker_orphans: Orphans,
    /// At least one domU is not Pacemaker's. Only such a domU needs the declaration.
    pub has_non_pacemaker_domus: bool,
    /// The domUs of `--except` that are orphans, or may be.
    pub excepted: Vec<DomuName>,
    /// The domUs that are down again, and that the cluster does not start a second time.
    pub down_again: Vec<DomuName>,
    /// The orphans that are skipped because a further host is silent.
    pub beside_silent_hosts: Vec<DomuName>,
    /// The domUs that were running on the dead hosts, and of which no survivor has a config.
    pub without_config: Vec<DomuName>,
    /// What is saved if the operator confirms that the hosts are dead.
    pub declaration: Declaration,
}

/// Finds the orphans of the dead hosts. Refuses an `--except` that names no domU, and warns of a
/// dead host that no host knows.
pub(crate) fn select_orphans<'a>(
    context: Context<'_>,
    job: &'a Job,
    fleet: &'a Fleet,
) -> CommandResult<OrphanSelection<'a>> {
    if !job.is_unattended() {
        let is_affected = |domu: &DomuName| may_be_orphan(&fleet.domu(domu), &job.dead);
        fleet::check_except_option(
            context,
            &job.except,
            KnownNames::InFleet(fleet),
            is_affected,
        )?;
    }
    Ok(find_orphans(context, job, fleet))
}

/// Like `select_orphans`, for an `--except` that has been checked before.
pub(crate) fn find_orphans<'a>(
    context: Context<'_>,
    job: &'a Job,
    fleet: &'a Fleet,
) -> OrphanSelection<'a> {
    let (all_dead, failed) = (&job.dead, job.failed_hosts());
    let managed_by_pacemaker = ExternallyManagedDomus::of_running_pacemaker(context.system);

    let mut domus = fleet.domus();
    let has_non_pacemaker_domus = domus
        .iter()
        .any(|domu| !managed_by_pacemaker.contains(&domu.name));
    domus.retain(|domu| !job.except.contains(&domu.name));
    let (pacemaker_domus, other_domus): (Vec<_>, Vec<_>) = domus
        .iter()
        .partition(|domu| managed_by_pacemaker.contains(&domu.name));
    let pacemaker_orphans = Orphans::of(pacemaker_domus, all_dead);
    let mut orphans = Orphans::of(other_domus.iter().copied(), all_dead);

    let hosts = hosts_to_declare(context, fleet, all_dead);
    let declaration = Declaration {
        is_unattended: job.is_unattended(),
        ..Declaration::for_failover_all(fleet, hosts, &other_domus, &orphans)
    };

    // The declaration must know all orphans. But each death has its own failover, and starts a
    // domU only once.
    let mut down_again = Vec::new();
    let mut beside_silent_hosts = Vec::new();
    if job.is_unattended() {
        let mut open = Vec::new();
        for domu in other_domus.into_iter().filter(|it| it.is_orphan(failed)) {
            if !orphans.counts_as_stopped_on_purpose(&domu.name) && is_down_again(job, domu) {
                down_again.push(domu.name.clone());
            } else {
                open.push(domu);
            }
        }
        orphans = Orphans::of(open, all_dead);
    } else {
        beside_silent_hosts = skip_beside_silent_hosts(job, fleet, &mut orphans);
    }

    let mut excepted = job.except.clone();
    excepted.retain(|domu| may_be_orphan(&fleet.domu(domu), failed));
    let mut without_config = fleet.wanted_domus_without_config(failed);
    without_config.retain(|domu| !job.except.contains(domu));
    OrphanSelection {
        without_config,
        fleet,
        all_dead,
        domus,
        orphans,
        pacemaker_orphans,
        has_non_pacemaker_domus,
        excepted,
        down_again,
        beside_silent_hosts,
        declaration,
    }
}

/// Leaves out and returns the domUs whose start would be refused, because a further host is silent.
fn skip_beside_silent_hosts(job: &Job, fleet: &Fleet, orphans: &mut Orphans) -> Vec<DomuName> {
    let mut skipped = Vec::new();
    for orphan in std::mem::take(&mut orphans.to_start) {
        let domu = fleet.domu(&orphan.domu);
        let start_on = orphan.start_on.as_ref();
        let Some(silent) = start_on.and_then(|it| domu.unnamed_silent_host(it, &job.dead)) else {
            orphans.to_start.push(orphan);
            continue;
        };
        let what = msg!(
            "{} may be running on {}, which has its disks and is unreachable",
            orphan.domu,
            silent
        );
        let with_it = Job {
            dead: [&job.dead[..], slice::from_ref(&silent)].concat(),
            ..job.clone()
        };
        let advice = Advice::If(msg!("{} is dead", silent), failover_all_command(&with_it));
        let reason = SkipReason::Refused(Note::new(what, [advice]));
        skipped.push(orphan.domu.clone());
        orphans.skipped.push((orphan, reason));
    }
    skipped
}

/// Whether the domU has run since this death, or was failed over after an earlier one and has only
/// lost a further replica now.
fn is_down_again(job: &Job, domu: &Domu<'_>) -> bool {
    let has_outlived_earlier = job
        .also_dead()
        .iter()
        .any(|host| domu.has_gone_on_without(host));
    domu.has_gone_on_without(job.host())
        || (has_outlived_earlier && domu.is_down_where_taken_over(job.host()))
}

/// drbd.conf does not name the peer of a `floating` resource. If that is lost, it may be a dead host.
fn may_be_orphan(domu: &Domu<'_>, dead: &[HostName]) -> bool {
    domu.is_orphan(dead) || domu.may_be_orphan_of_floating_peer(dead)
}

/// Those of the named hosts that are known, and may be dead. A host that is clearly up has made the
/// command fail before. One that has responded without answering is only left out.
fn hosts_to_declare(context: Context<'_>, fleet: &Fleet, all_dead: &[HostName]) -> Vec<HostName> {
    let mut hosts = Vec::new();
    for host in all_dead {
        // One of `--dead` may be mistyped, or only known to the other dead hosts. It is not
        // declared dead, but the failover goes on.
        if let Err(unknown) = fleet::check_host_name(fleet, host) {
            context.warn(msg!("Warning: {}", unknown.text()));
        } else if fleet.may_be_dead(host) {
            hosts.push(host.clone());
        }
    }
    hosts
}

/// The orphans that can start on this host without the risk of old data.
pub(crate) fn orphans_ready_on(orphans: &Orphans, host: &HostName) -> Vec<DomuName> {
    orphans
        .to_start
        .iter()
        .filter(|orphan| orphan.is_ready_on(host))
        .map(|orphan| orphan.domu.clone())
        .collect()
}

/// The orphans that can start on this host, but whose data there may be old.
pub(super) fn orphans_uncertain_on(orphans: &Orphans, host: &HostName) -> Vec<DomuName> {
    orphans
        .to_start
        .iter()
        .filter(|orphan| orphan.may_be_old_on(host))
        .map(|orphan| orphan.domu.clone())
        .collect()
}
