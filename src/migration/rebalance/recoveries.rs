//! Chooses the domUs for which `rebalance` runs `recover`, and the hosts on which it does.
//!
//! `recover` is run for two reasons: before the migrations can be planned, to clean up
//! ([`domus_to_recover`]), and after the resyncs, to make replicas agree ([`domus_to_repair`]).
//! Nothing is printed here. A domU that is left out for a problem is reported by `visitors`.

use crate::cli::xen_migrate::RebalanceArgs;
use crate::core::fleet::diagnosis::{Problem, Trait};
use crate::core::fleet::model::{Domu, Fleet};
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::MigrationState;
use crate::host::context::Context;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::host::store::domu_lock;
use crate::migration::rebalance::visitors::away_from_home;
use crate::system::{LockHolder, System};

/// One run of `recover`.
pub(super) struct RecoveryTask {
    pub domu: DomuName,
    /// The host on which it is run.
    pub host: HostName,
}

/// The runs of `recover` for the domUs for which `status` advises it, in order.
pub(super) fn domus_to_recover(
    context: Context<'_>,
    fleet: &Fleet,
    args: &RebalanceArgs,
) -> Vec<RecoveryTask> {
    let managed_domus = ExternallyManagedDomus::read(context.system);
    let mut to_recover = Vec::new();
    let mut split_resources = Vec::new();
    for domu in fleet.domus() {
        let problems = domu.problems();
        if !may_recover(&domu, args, &managed_domus) {
            continue;
        }
        // The operator must first check that the domU does not run twice. If it were listed here,
        // the question whether to recover would come before that warning.
        if problems
            .iter()
            .any(|it| it.problem.has(Trait::SuspectedTwice))
        {
            continue;
        }
        let Some(found) = problems.iter().find(|found| found.problem.needs_recover()) else {
            continue;
        };
        // All domUs of a shared resource have its split brain. Only the first of them is recovered.
        if let Problem::SharedSplit(split) = &found.problem {
            if split_resources.contains(&split.resource) {
                continue;
            }
            split_resources.push(split.resource.clone());
        }
        for host in hosts_to_recover_on(&domu, &found.host) {
            to_recover.push(RecoveryTask {
                domu: domu.name.clone(),
                host: host.clone(),
            });
        }
    }
    to_recover
}

/// The hosts on which `recover` has to run for a domU whose problem is on `reporter`, in order.
///
/// Usually that is only `reporter`. But `recover` ends only the migrations of its own host. Suppose
/// that beta was sending the domU to gamma when gamma died, and that alpha has then started it in a
/// failover. Beta and gamma must each end their migration, and then alpha can tell them where the
/// domU is.
fn hosts_to_recover_on<'a>(domu: &'a Domu<'_>, reporter: &'a HostName) -> Vec<&'a HostName> {
    let Some(runner) = domu.current_host() else {
        return vec![reporter];
    };
    let mut hosts = Vec::new();
    // First come the other hosts with an unfinished migration in which `reporter` has no part.
    for on in &domu.hosts {
        let has_other_migration = on
            .state_entry
            .is_some_and(|entry| entry.is_unfinished() && entry.host != *reporter);
        if on.host != reporter && has_other_migration {
            hosts.push(on.host);
        }
    }
    hosts.push(reporter);
    // The host that runs the domU comes last, if it still has to tell the others where the domU is.
    // With two hosts there is no third one to tell.
    let has_third_host = domu.hosts.len() > 2;
    let is_cleanup_pending = runner.has_state(MigrationState::Cleanup);
    if has_third_host && is_cleanup_pending && !hosts.contains(&runner.host) {
        hosts.push(runner.host);
    }
    hosts
}

/// The runs of `recover` for the domUs with connected replicas that disagree, where it is known
/// which of them is right.
///
/// That happens with three or more disks. A host that returns begins a resync from each peer. When
/// the first one ends, DRBD cancels the others, and their blocks stay marked as out of sync.
pub(super) fn domus_to_repair(
    fleet: &Fleet,
    args: &RebalanceArgs,
    managed_domus: &ExternallyManagedDomus,
) -> Vec<RecoveryTask> {
    let mut repairs = Vec::new();
    for domu in fleet.domus() {
        if let Some(mismatch) = domu.mismatches().iter().find(|it| it.is_repairable())
            && may_recover(&domu, args, managed_domus)
            // `recover` would do more than repair then.
            && !domu.problems().iter().any(|it| it.problem.needs_recover())
        {
            repairs.push(RecoveryTask {
                domu: domu.name.clone(),
                host: domu.host_to_repair_on(mismatch).clone(),
            });
        }
    }
    repairs
}

/// A `recover` that is at work on a visitor. One on this host may have begun while the others were asked.
pub(super) fn running_recovery(
    system: &dyn System,
    fleet: &Fleet,
    args: &RebalanceArgs,
) -> Option<LockHolder> {
    let mut holders = Vec::new();
    for domu in fleet.domus() {
        if away_from_home(&domu).is_some() && !args.except.contains(&domu.name) {
            let views = domu.hosts.iter().filter_map(|on| on.view);
            holders.extend(views.filter_map(|it| it.domu_lock_holder.clone()));
            holders.extend(system.lock_holder(&domu_lock::lock_name(&domu.name)));
        }
    }
    holders.into_iter().find(LockHolder::is_recovering)
}

/// Whether `recover` may be run without a person. It may not if the domU is named in `--except`,
/// or Pacemaker or libvirt may be managing it.
fn may_recover(
    domu: &Domu<'_>,
    args: &RebalanceArgs,
    managed_domus: &ExternallyManagedDomus,
) -> bool {
    let is_left_alone = args.except.contains(&domu.name) || managed_domus.contains(&domu.name);
    // The operator may have disconnected a standby to keep it as a backup. `recover` would connect
    // it, and so overwrite it.
    let has_backup = domu.disconnected_standby().is_some();
    let problems = domu.problems();
    !is_left_alone && !has_backup && !problems.iter().any(|it| it.problem.has(Trait::NeedsPerson))
}
