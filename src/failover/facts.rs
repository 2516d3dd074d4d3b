//! Gathers the facts for the failover of one domU, from this host and the others, and has
//! [`crate::core::failover`] decide on them. The result is a [`CheckedFailover`].

use super::{cluster_checks, silence};
use crate::core::failover::{
    self, FailoverDecision, FailoverFacts, FailoverPlan, LocalFacts, refusal,
};
use crate::core::fleet::model::{DiskOnHost, Domu, Fleet};
use crate::core::inventory::InventoryScope;
use crate::core::login::key_lines::KeyRights;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::start::{DiskDoubt, StartCause};
use crate::core::storage::all_resources_of;
use crate::core::view::{DomuView, ResourceView};
use crate::failover::job::{FencedBy, Job};
use crate::fleet::{self, FleetRequest, WithoutKey, own_inventory};
use crate::host::context::Context;
use crate::host::disk_doubts;
use crate::host::observe::inspect::HostState;
use crate::host::start_facts::WantedStart;
use crate::host::store::autostart_files::{self, PlannedStart};
use crate::msg;
use crate::peer::ssh;
use crate::start::inquiry::PeerQuery;
use crate::start::procedure::{self, StartCheck};
use crate::system::System;

/// A failover that has passed its checks, with what they have seen.
pub(super) struct CheckedFailover<'a> {
    /// What the gate has said, and the state of this host that it has judged.
    pub gate: StartCheck<'a>,
    /// The domU on this host, with the disks of the config that will boot.
    pub view: DomuView,
    /// The answers of the other hosts.
    pub fleet: Fleet,
    /// What was decided from all that.
    pub plan: FailoverPlan,
    /// That the cluster has recorded the data as old, or could not be asked.
    pub cluster_warning: Option<Message>,
    /// The reasons for consent of which neither the plan nor the gate warns.
    pub further_doubts: Vec<Message>,
}

impl CheckedFailover<'_> {
    /// The config that will boot, with its disks.
    pub(super) fn planned_start(&self) -> &PlannedStart {
        self.gate.wanted.planned
    }

    /// The domU as all hosts have shown it.
    pub(super) fn domu_in_fleet(&self) -> Domu<'_> {
        self.fleet.domu(&self.view.domu)
    }

    /// Whether a resource may be used only because its absent hosts are said to be dead. That is
    /// not so if DRBD itself shows that no other host uses the disks.
    pub(super) fn relies_on_dead_hosts(&self) -> bool {
        !self.plan.dead_peer_resources.is_empty()
    }

    /// The dead hosts, if the start relies on their death.
    pub(super) fn hosts_relied_on(&self) -> &[HostName] {
        if self.relies_on_dead_hosts() {
            &self.plan.dead_hosts
        } else {
            &[]
        }
    }

    fn find_further_doubts(&self, system: &dyn System) -> Vec<Message> {
        let (planned, domu) = (self.planned_start(), self.domu_in_fleet());
        let cause = self.plan.permit.cause();
        let mut doubts = self.lost_record();
        // A peer that has used the data since it was filled from here has had none that is newer. The
        // failover of a host starts only a domU that has run.
        let is_used_elsewhere = domu.here().disks.iter().any(DiskOnHost::was_lost_in_use);
        if cause == StartCause::Failover && !is_used_elsewhere {
            let resources = all_resources_of(&planned.disks);
            doubts.extend(disk_doubts::by_record(system, |record| {
                disk_doubts::filled_peers(record, &resources, &[])
            }));
            doubts.retain(
                |it| !matches!(it, DiskDoubt::FilledPeer(_, peer) if self.fleet.has_answered(peer)),
            );
        }
        let mut found = Vec::from_iter(doubts.iter().map(DiskDoubt::describe));
        // `None` stands for the config on this host.
        if let Some(reason) = domu.skip_reason_for_other_disks(None) {
            found.push(msg!("{}: {}", domu.name, reason.describe()));
        }
        let host_state = &self.gate.host_state;
        let placement = host_state.placement(system, &domu.name, Some(&planned.path));
        // For Pacemaker, the gate has judged those disks.
        if !cause.is_for_cluster() && !placement.may_fail_over_onto_local_disks() {
            for disk in planned.disks.iter().filter(|it| it.is_local()) {
                found.push(disk.why_unusable_elsewhere());
            }
        }
        found
    }

    /// The doubts because other hosts have lost what would tell of old data.
    pub(super) fn lost_record(&self) -> Vec<DiskDoubt> {
        let in_fleet = self.domu_in_fleet();
        let others = in_fleet.on_other_answering_hosts().iter();
        Vec::from_iter(DiskDoubt::by_lost_record(others.filter_map(|it| it.view)))
    }
}

/// Asks the gate and the other hosts whether the domU of `planned` may be failed over to this host.
/// The caller holds the domU's lock, and has inspected `host_state` under it.
pub(super) fn check_failover<'a>(
    context: Context<'_>,
    host_state: &HostState,
    planned: &'a PlannedStart,
    job: &Job,
) -> CommandResult<CheckedFailover<'a>> {
    let system = context.system;
    // `--trust-quorum` is an option of `xen-drbd-auto start` only.
    let wanted = WantedStart::new(planned, job.start_cause());
    // Before a start, the absent hosts are normally asked over ssh, and a dead one costs a timeout.
    // That is skipped here, because `ask_hosts` tries them anyway.
    let inquiry =
        &mut PeerQuery::new(system, host_state).skipping_absent_hosts(planned, &job.silent);
    let boot_state = autostart_files::boot_state(system, context.console);
    let mut gate = procedure::check(wanted, &boot_state, inquiry)?;
    let view = gate.view(system);
    let mut fleet = ask_hosts(context, &gate, &view, job)?;
    // The answers may have told of old data, which the gate has to judge.
    let known = gate.host_state.left_behind(system);
    let differs =
        |name| known.old_generations(name) != fleet.here.left_behind.old_generations(name);
    if all_resources_of(&planned.disks).into_iter().any(differs) {
        let host_state = host_state.inspect_again(system)?;
        inquiry.host_state = &host_state;
        gate = procedure::check(wanted, &boot_state, inquiry)?;
    }
    let mut plan = make_plan(system, &gate, &mut fleet, job)?;
    let drbd = &gate.host_state.drbd;
    let cluster_warning = cluster_checks::check_start(system, job, drbd, &view, &mut plan)
        .map_err(|why| refusal(&planned.domu, why))?;
    let mut checked = CheckedFailover {
        gate,
        view,
        fleet,
        plan,
        cluster_warning,
        further_doubts: Vec::new(),
    };
    checked.further_doubts = checked.find_further_doubts(system);
    let reasons = &mut checked.plan.needs_consent_for;
    reasons.extend_from_slice(&checked.further_doubts);
    Ok(checked)
}

/// The facts for a failover that this host knows without asking another one.
pub(super) fn local_facts(system: &dyn System, gate: &StartCheck<'_>, job: &Job) -> LocalFacts {
    let disks = gate.wanted.own_resources();
    // Pacemaker has its own rules for absent hosts, and goes by DRBD's word.
    let mut consistent_but_newest_disks = Vec::new();
    if !gate.wanted.cause.is_for_cluster() && !job.is_unattended() {
        for name in &disks {
            if gate.host_state.is_newest_despite_drbd(system, name) {
                consistent_but_newest_disks.push(name.clone());
            }
        }
    }
    LocalFacts {
        disks,
        consistent_but_newest_disks,
        gives_up_failed_disks: job.fenced_by == FencedBy::Nobody,
        permit: gate.permit.clone(),
    }
}

/// Decides on the failover. The answers of the witnesses are added to `fleet`.
fn make_plan(
    system: &dyn System,
    gate: &StartCheck<'_>,
    fleet: &mut Fleet,
    job: &Job,
) -> CommandResult<FailoverPlan> {
    let (domu, local) = (&gate.wanted.planned.domu, local_facts(system, gate, job));
    let refused = |why| refusal(domu, why);
    fleet.take_for_probed(&job.silent);
    add_blank_hosts_left_behind(system, gate, fleet);
    // The decision may first ask for witnesses, and is then made again with their answers. The loop
    // ends then, because even a witness that fails to answer counts as asked.
    loop {
        // The other threads of a share must learn if a host that is named as dead has
        // responded, to this host or to a witness. This comes first, because a refusal returns.
        silence::share_responses(system, fleet, &job.dead);
        let decision = failover::decide(&FailoverFacts {
            fleet,
            domu: &fleet.domu(domu),
            local: &local,
            named_dead: &job.dead,
        });
        match decision.map_err(refused)? {
            FailoverDecision::Start(plan) => {
                if !plan.dead_peer_resources.is_empty() && !job.is_unattended() {
                    check_is_not_retired(system, fleet).map_err(refused)?;
                }
                return Ok(plan);
            }
            FailoverDecision::AskWitnesses(dead) => fleet::ask_witnesses(system, fleet, &dead),
            FailoverDecision::AskForDeadHost => {
                let what = msg!("which host is dead? Add: --dead HOST");
                return Err(Failure::new(
                    Exit::Usage,
                    msg!("{}\nNo changes made.", what),
                ));
            }
        }
    }
}

/// Records in the view of this host which of its disks are ahead of the blank hosts.
fn add_blank_hosts_left_behind(system: &dyn System, gate: &StartCheck<'_>, fleet: &mut Fleet) {
    let drbd = &gate.host_state.drbd;
    for there in fleet.others.iter().flat_map(|other| &other.answer) {
        for here in &mut fleet.here.views {
            let lost = &there.lost_replicas;
            let resources = Vec::from_iter(here.all_replicas().map(|it| &it.replica.resource));
            let blank = drbd.blank_peers(system, &there.host, lost, &resources);
            let ahead = &mut here.ahead_of_absent_hosts;
            ahead.retain(|(name, host)| *host != there.host || !lost.contains(name));
            ahead.extend(blank.into_iter().map(|it| (it.resource, it.host)));
        }
    }
}

/// A host that was retired while it was dead is never told. All it can see is that the hosts whose
/// keys it takes no longer take its own.
fn check_is_not_retired(system: &dyn System, fleet: &Fleet) -> Result<(), Note> {
    if !fleet.witnesses().is_empty() {
        return Ok(());
    }
    for host in fleet.hosts_that_deny_the_key() {
        if ssh::rights_of_peer(system, &host) == Some(KeyRights::Fleet) {
            let what = msg!(
                "{} denies the key of this host, as after a retirement, and may have the disks by now",
                host
            );
            let setup = OwnCommand::Setup(host.as_str());
            let advice = setup.as_fix_if(msg!("this host is still in the fleet"));
            return Err(Note::new(what, [advice]));
        }
    }
    Ok(())
}

/// Gathers what this host shows of the domU, and asks the same of its peers. Those that are named
/// as dead, and those that have the domU's resources, are asked in any case.
fn ask_hosts(
    context: Context<'_>,
    gate: &StartCheck<'_>,
    view: &DomuView,
    job: &Job,
) -> CommandResult<Fleet> {
    let mut resources = gate.wanted.own_resources();
    for resource in &view.shared_replicas {
        resources.push(resource.replica.resource.clone());
    }
    let mut here = own_inventory::for_start(context, gate.host_state.clone(), &resources)?;
    here.views = vec![view.clone()];
    let request = FleetRequest {
        scopes: vec![InventoryScope {
            domus: vec![(view.domu.clone(), resources)],
            includes_health: false,
        }],
        // Even a login that is refused shows that a host is not dead.
        without_key: WithoutKey::ConnectAnyway,
        known_answers: job.earlier_failures(),
        said_to_be_dead: job.hosts_to_probe(),
    };
    let mut to_ask = job.dead.clone();
    for link in view.all_replicas().flat_map(ResourceView::links) {
        // A tiebreaker is a host without a disk, which only counts for the quorum. It need not
        // answer: it may have no xen-drbd, and DRBD shows that it does not run the domU.
        let is_tiebreaker = link.is_diskless && link.is_secondary();
        if !is_tiebreaker {
            to_ask.extend(link.hosts);
        }
    }
    // Say beta is named as dead, but is only cut off from this host, and a tiebreaker still sees
    // it. For an own resource, DRBD then refuses to promote here. A shared resource needs no
    // promotion and so lacks that protection. So all of its hosts, including the tiebreakers, are
    // asked too, and can then be witnesses of whether beta is up. Being in this list does not
    // oblige a host to answer, as being in `to_ask` does.
    let shared = view.shared_replicas.iter();
    let links = shared.flat_map(ResourceView::links);
    let possible_witnesses: Vec<_> = links.flat_map(|link| link.hosts).collect();
    Ok(fleet::ask_with_optional_hosts(
        context.system,
        here,
        &request,
        &to_ask,
        &possible_witnesses,
    ))
}
