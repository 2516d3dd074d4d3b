//! Compares the connected replicas of a domU that has three or more, and resyncs those that
//! disagree. [`crate::core::replication::mismatch`] decides which replica may be resynced from which.
//!
//! With three or more disks, DRBD 9 can show two connected replicas as being in order although they
//! disagree. Such a *mismatch* is of two kinds: the replicas have different data generations (the
//! UUIDs of `drbdadm get-gi`), or blocks stay *marked* as out of sync. A resync ends both.

use crate::core::action::{Action, Step};
use crate::core::drbd::{Disk, DrbdVersion, Replica};
use crate::core::fleet::model::{Domu, Fleet, is_resyncing};
use crate::core::inventory::{Inventory, InventoryScope};
use crate::core::migration::by_hand::recover_afterwards;
use crate::core::replication::mismatch::ReplicaMismatch;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::storage::all_resources_of;
use crate::core::view::DomuView;
use crate::drbd::loaded_version;
use crate::fleet::{self, FleetRequest, WithoutKey, survivors};
use crate::host::act::connections::stuck;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{self, HostState, ViewPurpose};
use crate::host::peers::Peers;
use crate::host::store::domu_lists;
use crate::migration::session::{self, Session};
use crate::msg;
use crate::system::{System, To};
use std::time::Duration;

/// How long a command waits for resyncs.
pub(crate) const LONGEST_RESYNC: Duration = Duration::from_mins(10);

/// How long the timer and the daemon wait for them. They look again later.
const LONGEST_UNATTENDED_RESYNC: Duration = Duration::from_secs(60);

/// How often the same resync is tried. After a forced promotion, the first resync passes on the new
/// data generation, but leaves blocks marked as out of sync. A second one clears them.
const ATTEMPTS: usize = 2;

/// What is repaired.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RepairScope {
    /// Only different data generations, which mostly takes no time.
    Generations,
    /// The same as `Everything`, but nobody is there, so the wait is short.
    Unattended,
    /// Marked blocks too, which may be most of a disk.
    Everything,
}

/// A resync that this command has begun.
#[derive(PartialEq, Eq)]
struct Resync {
    resource: ResourceName,
    source: HostName,
    target: HostName,
}

/// Resyncs one pair of disks after the other, and waits for each. If any still disagree, it prints
/// them, and as a rule returns [`Exit::Failed`].
pub(crate) fn repair(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    scope: RepairScope,
) -> Exit {
    try_repair(context, us, domu, scope).unwrap_or_else(|failure| print_failure(context, &failure))
}

fn print_failure(context: Context<'_>, failure: &Failure) -> Exit {
    context.err(failure.text());
    Exit::Failed
}

/// Whether a disk of the domU here has blocks marked towards a connected one, which DRBD will not
/// copy by itself.
pub(crate) fn has_marked_disk(system: &dyn System, here: &HostState, domu: &DomuName) -> bool {
    let marked = Vec::from_iter(here.drbd.replicas.iter().filter(|it| is_marked(it)));
    if marked.is_empty() {
        return false;
    }
    let (_, disks) = here.find_config(system, domu);
    let names = all_resources_of(&disks);
    marked.iter().any(|it| names.contains(&&it.resource))
}

fn is_marked(replica: &Replica) -> bool {
    replica.peers.len() > 1 && replica.differs_from_a_peer()
}

/// For the timer: copies the writes that a disk here has and a connected one lacks. At the next
/// connect DRBD would forget them, and could overwrite this disk with the other. The blocks that a
/// cancelled resync has left are copied too. In these two cases the direction is known, so no
/// operator has to choose it.
pub(crate) fn resync_missed_writes(context: Context<'_>) {
    let system = context.system;
    if loaded_version(system) != Some(DrbdVersion::V9) {
        return;
    }
    let Ok(us) = hostname::host(system) else {
        return;
    };
    let drbd = inspect::drbd_state(system, &us);
    let marked = drbd.replicas.iter().filter(|it| is_marked(it));
    for (domu, names) in domu_lists::domus_on(system, marked) {
        // This look takes no lock, so lasting marks of another kind hold up no command.
        let Ok(view) = inspect::host_state(system, context.toolstack)
            .and_then(|here| here.view(system, &domu, &names, ViewPurpose::General))
        else {
            continue;
        };
        let others = inspect_on_hosts(system, &view, &view.hosts_to_compare_with());
        let mismatches = Domu::from_views(&view, &others).mismatches();
        if mismatches
            .iter()
            .any(|it| it.is_marked_only_on_source() || it.is_cancelled_towards_target())
        {
            repair(context, &us, &domu, RepairScope::Unattended);
        }
    }
}

/// Runs [`repair`] for each domU on these disks whose replicas have different data generations. To
/// find these domUs, each host is asked once about all of them.
pub(crate) fn repair_generations(
    context: Context<'_>,
    us: &HostName,
    disks: &[ResourceName],
) -> Exit {
    let fleet = match survey_connected_hosts(context, us) {
        Ok(Some(fleet)) => fleet,
        Ok(None) => return Exit::Done,
        Err(failure) => return print_failure(context, &failure),
    };
    let mut exit = Exit::Done;
    for domu in fleet.domus() {
        if !disks.iter().any(|name| domu.here().disk(name).is_some()) {
            continue;
        }
        let mismatches = domu.mismatches();
        if mismatches.iter().any(ReplicaMismatch::generations_differ) {
            exit = exit.combined_with(repair(context, us, &domu.name, RepairScope::Generations));
        } else {
            exit = exit.combined_with(report_uncompared(context, &domu));
        }
    }
    exit
}

/// Asks the hosts with which this one can compare disks, and returns them with this one as a fleet.
/// `None` if there are none.
pub(super) fn survey_connected_hosts(
    context: Context<'_>,
    us: &HostName,
) -> CommandResult<Option<Fleet>> {
    let drbd = inspect::drbd_state(context.system, us);
    let mut hosts = Vec::new();
    for replica in &drbd.replicas {
        // This adds the resource's part of drbd.conf, which tells how many disks it has.
        if let Some(resource) = drbd.resource_without_options(&replica.resource) {
            hosts.extend(resource.hosts_to_compare_with());
        }
    }
    if hosts.is_empty() {
        return Ok(None);
    }
    let here = fleet::full_inventory(context, &InventoryScope::default())
        .map_err(|error| failed(error.message_after_changes()))?;
    // A request that names no domU is about all. Without a migration key, no host is asked.
    let request = FleetRequest::about(&here, &[], WithoutKey::AskNobody);
    let no_further_hosts = |_: &Inventory| Vec::new();
    let (system, hosts) = (context.system, unique(hosts));
    let answers = fleet::ask_transitively(system, &here, hosts, &request, no_further_hosts);
    Ok(Some(Fleet::new(here, answers)))
}

/// Begins one resync after the other until the replicas agree, or none can be begun.
fn try_repair(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    scope: RepairScope,
) -> CommandResult {
    let longest = match scope {
        RepairScope::Unattended => LONGEST_UNATTENDED_RESYNC,
        _ => LONGEST_RESYNC,
    };
    let deadline = context.system.clock() + longest;
    let mut begun: Vec<Resync> = Vec::new();
    loop {
        // The session holds the domU's lock. It is dropped while a resync runs, because the domU
        // may have to be started meanwhile.
        let mut session = Session::start(context, us, domu, &format!("xen-migrate recover {domu}"))
            .map_err(|_| {
                let what = msg!(
                    "{} cannot be locked, so its replicas were not compared.",
                    domu
                );
                failed(what).with_advice(recover_afterwards(domu))
            })?;
        // This follows a start or a recovery.
        session.may_have_changed.set(true);
        let here = session.inspect_here()?;
        let others = inspect_on_hosts(context.system, &here, &here.hosts_to_compare_with());
        let on_all_hosts = Domu::from_views(&here, &others);
        let mut mismatches = on_all_hosts.mismatches();
        // Marked blocks that a resync of this command has left behind are repaired in its direction.
        for resync in &begun {
            for mismatch in mismatches.iter_mut() {
                if *mismatch.resource() == resync.resource {
                    mismatch.settle_tie(&resync.source, &resync.target);
                }
            }
        }
        if scope == RepairScope::Generations {
            mismatches.retain(|it| it.generations_differ() || begun.contains(&Resync::of(it)));
        }
        let may_be_tried = |mismatch: &&ReplicaMismatch<'_>| {
            let attempts = begun.iter().filter(|it| **it == Resync::of(mismatch));
            mismatch.is_repairable() && attempts.count() < ATTEMPTS
        };
        let Some(mismatch) = mismatches.iter().find(may_be_tried) else {
            // A resync may have rewritten what shows that a dead host has not been back.
            renew_absence_proofs(context.system, &here);
            let exit = report_uncompared(context, &on_all_hosts);
            return Ok(exit.combined_with(report_mismatches(context, &here, &mismatches)));
        };
        let resync = begin_repair(&mut session, mismatch)?;
        drop(session);
        wait_for_resync(context, &here, &resync.resource, deadline)?;
        begun.push(resync);
    }
}

/// Resyncs the blocks that are marked towards the target of a migration, because they may be writes
/// that it has missed. Returns whether there were any, and fails if any are left.
pub(super) fn resync_marked_blocks(
    session: &mut Session<'_>,
    here: &DomuView,
    target: &DomuView,
) -> CommandResult<bool> {
    if here.hosts_to_compare_with().is_empty() {
        return Ok(false);
    }
    let context = session.context;
    let deadline = context.system.clock() + LONGEST_RESYNC;
    let mut mismatches = Domu::from_views(here, std::slice::from_ref(target)).mismatches();
    // On a shared resource, the disk there is in use already.
    mismatches.retain(|it| it.is_left_to_migration() && !it.target.is_primary());
    for mismatch in &mismatches {
        context.warn_asker(mismatch.message());
        let resync = begin_repair(session, mismatch)?;
        wait_for_resync(context, here, &resync.resource, deadline).map_err(|_| {
            let wait = msg!("Wait until the resync has finished. Reboot neither host before.");
            let what = msg!("The resync of {} is still running.", resync.resource);
            failed(what).with_advice(Advice::Do(wait))
        })?;
        let (now, target_now) = session.inspect_both()?;
        let others = Vec::from_iter(target_now.and_then(Result::ok));
        let left = Domu::from_views(&now, &others).mismatches();
        if left.iter().any(|it| Resync::of(it) == resync) {
            return Err(Failure::of_note(Exit::Failed, mismatch.note(&here.domu)));
        }
    }
    Ok(!mismatches.is_empty())
}

/// Has the source of the mismatch begin the resync, whether that is this host or a peer.
fn begin_repair(
    session: &mut Session<'_>,
    mismatch: &ReplicaMismatch<'_>,
) -> CommandResult<Resync> {
    let (source, target) = (mismatch.source.host, mismatch.target.host);
    let name = mismatch.resource();
    let text = msg!("DRBD {}: resyncing {} from {} ...", name, target, source);
    session.context.out(text);
    let action = Action::Resync(name.clone(), target.clone());
    let step = if *source == session.us {
        Step::here(action)
    } else {
        session.connect_peer(source);
        Step::there(action)
    };
    session.execute(source, &[step]).map_err(|why| {
        let what = msg!("{}: {}\n  {}", session.domu, mismatch.message(), why);
        failed(what).with_advice(recover_afterwards(&session.domu))
    })?;
    Ok(Resync::of(mismatch))
}

/// Whether [`repair`] would find something.
pub(super) fn disagree(system: &dyn System, here: &DomuView) -> bool {
    let others = inspect_on_hosts(system, here, &here.hosts_to_compare_with());
    !Domu::from_views(here, &others).mismatches().is_empty()
}

/// Renews the proofs that dead hosts have been absent from the domU's disks. Such a proof is the
/// bitmap UUID that DRBD keeps for the dead host. A resync or a promotion can rewrite it, and the
/// host would then stop counting as dead.
pub(super) fn renew_absence_proofs(system: &dyn System, here: &DomuView) {
    let mut degraded = Vec::new();
    for resource in here.all_replicas() {
        let replica = &resource.replica;
        if resource.configured.has_three_disks() && !replica.is_connected() {
            degraded.push(&replica.resource);
        }
    }
    if !degraded.is_empty() {
        let drbd = inspect::drbd_state(system, &here.host);
        survivors::renew_absence_proofs(system, &here.host, &drbd, &degraded);
    }
}

/// The views of the domU on those of these hosts that answer.
pub(super) fn inspect_on_hosts(
    system: &dyn System,
    here: &DomuView,
    hosts: &[HostName],
) -> Vec<DomuView> {
    if hosts.is_empty() {
        return Vec::new();
    }
    let domus = [(here.domu.clone(), here.resources().cloned().collect())];
    Peers::new(system, &here.host).ask_all(system, hosts, &domus)
}

impl Resync {
    fn of(mismatch: &ReplicaMismatch<'_>) -> Resync {
        Resync {
            resource: mismatch.resource().clone(),
            source: mismatch.source.host.clone(),
            target: mismatch.target.host.clone(),
        }
    }
}

/// Waits until no connected disk of the resource is being resynced. It fails if the wait is cut
/// short, or the clock reaches `deadline`.
fn wait_for_resync(
    context: Context<'_>,
    here: &DomuView,
    resource: &ResourceName,
    deadline: Duration,
) -> CommandResult<()> {
    let system = context.system;
    let limit = deadline.saturating_sub(system.clock());
    let poll = context.poll(limit, Duration::from_secs(2));
    while poll.pause() {
        let drbd = inspect::drbd_state(system, &here.host);
        let replica = drbd.kernel_replica(resource);
        let Some(replica) = replica.filter(|it| shows_a_resync(it)) else {
            return Ok(());
        };
        if stuck::end(context, &here.host, &here.domu, [replica]).is_any_left {
            break;
        }
    }
    let text = msg!("The resync of {} is still running.", resource);
    let again = Advice::recover(&here.domu).when(msg!("the resync is over"));
    Err(failed(text).with_advice(again))
}

/// Whether any disk of the resource is being resynced. A resync between two other hosts shows only
/// as an Inconsistent disk.
fn shows_a_resync(replica: &Replica) -> bool {
    let mut volumes = replica.peers.iter().flat_map(|peer| &peer.volumes);
    is_resyncing(replica)
        || volumes
            .any(|volume| volume.replication.is_established() && volume.disk == Disk::Inconsistent)
}

/// Warns of each connected disk whose data generation is unknown. That is a failure, unless the
/// reason is that the disk's host does not answer.
fn report_uncompared(context: Context<'_>, domu: &Domu<'_>) -> Exit {
    let uncompared = domu.uncompared_disks();
    if uncompared.is_empty() {
        return Exit::Done;
    }
    for (resource, host) in uncompared {
        let text = msg!(
            "Warning: the data generation of DRBD {} could not be compared with {}.",
            resource,
            host
        );
        let advice = match domu.on(&host) {
            Some(_) => Advice::See(format!("drbdadm get-gi {resource}")),
            // A host that cannot be asked from here may be able to ask the others.
            None => Advice::recover(&domu.name),
        };
        context.print_with_advice(To::Warning, &text, &[advice.on(&host)]);
    }
    // This counts only the hosts that have answered, and whose release reports generations.
    if domu.has_unread_generation() {
        Exit::Failed
    } else {
        Exit::Done
    }
}

/// Prints each mismatch with its advice. Any is a failure, unless it is left to the operator.
fn report_mismatches(
    context: Context<'_>,
    here: &DomuView,
    mismatches: &[ReplicaMismatch<'_>],
) -> Exit {
    for mismatch in mismatches {
        let Note { what, advice } = mismatch.note(&here.domu);
        let advice = advice.iter().map(|advice| advice.as_seen_from(&here.host));
        session::print_note(context, &here.domu, &Note::new(what, advice));
    }
    if mismatches.iter().all(ReplicaMismatch::is_left_to_operator) {
        Exit::Done
    } else {
        Exit::Failed
    }
}
