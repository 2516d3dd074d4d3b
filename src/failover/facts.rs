//! Gathers what [`crate::core::failover`] decides by.

use super::unfinished;
use crate::cli::xen_migrate::FailoverArgs;
use crate::core::exit::CommandResult;
use crate::core::failover::{self, FailoverDecision, FailoverFacts, FailoverPlan, LocalFacts};
use crate::core::fleet::Fleet;
use crate::core::inventory::Scope;
use crate::core::snapshot::{DomuSnapshot, ReplicaSeen, resources_of};
use crate::core::start::{PeerAnswers, StartCause};
use crate::core::storage::needs_answers;
use crate::fleet::{self, FleetRequest, WithoutKey};
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::host::observe::inventory;
use crate::host::store::autostart_files::{self, PlannedStart};
use crate::start::facts::WantedStart;
use crate::start::peers::Peers;

/// This host, at one moment.
pub(super) struct LocalLook {
    pub host_state: HostState,
    pub snapshot: DomuSnapshot,
    pub facts: LocalFacts,
}

impl LocalLook {
    pub(super) fn new(
        context: Context<'_>,
        host_state: HostState,
        planned: &PlannedStart,
        cause: StartCause,
    ) -> LocalLook {
        let domu = &planned.domu;
        let diary = autostart_files::diary(context.system, context.console);
        let wanted = WantedStart {
            planned,
            cause,
            trust_quorum: false,
        };
        // The copy that a migration has left is removed before the start. The other hosts are asked
        // as a fleet; on a shared resource, the start itself needs their answers, too.
        let without = unfinished::as_if_removed(&host_state, domu);
        let answers = if needs_answers(&planned.disks) {
            let mut peers = Peers::only_connected(&host_state, planned);
            peers.ask_under_lock(context.system, &host_state, planned, cause)
        } else {
            PeerAnswers::default()
        };
        let disks: Vec<_> = resources_of(&planned.disks).into_iter().cloned().collect();
        let mut ahead = disks.clone();
        ahead.retain(|it| !cause.is_for_cluster() && host_state.drbd.is_newest(context.system, it));
        let facts = LocalFacts {
            disks,
            ahead,
            accepts_old_data: false,
            permit: wanted.permit(context.system, &without, &diary, None, &answers),
        };
        LocalLook {
            snapshot: host_state.snapshot_with_disks(context.system, domu, &planned.disks),
            host_state,
            facts,
        }
    }

    pub(super) fn with_options(mut self, args: &FailoverArgs) -> LocalLook {
        self.facts.accepts_old_data = args.accept_old_data;
        self
    }
}

/// Asks every host that this one knows, and decides.
pub(super) fn plan(
    context: Context<'_>,
    local: &LocalLook,
    args: &FailoverArgs,
) -> CommandResult<(FailoverPlan, Fleet)> {
    let name = &local.snapshot.domu;
    let shared = local.snapshot.shared_replicas.iter();
    let mut resources = local.facts.disks.clone();
    resources.extend(shared.clone().map(|seen| seen.replica.resource.clone()));
    let mut here = inventory::survey_for_start(context, local.host_state.clone(), &resources)?;
    here.ends = vec![local.snapshot.clone()];
    let request = FleetRequest {
        scopes: vec![Scope {
            domus: vec![(name.clone(), resources)],
            health: false,
        }],
        without_key: WithoutKey::CallAnyway,
    };
    let mut hosts = args.dead.clone();
    for link in local.snapshot.all_replicas().flat_map(ReplicaSeen::links) {
        // A tiebreaker may have no xen-drbd, and DRBD shows that it does not run the domU.
        if !(link.is_diskless && link.is_secondary()) {
            hosts.extend(link.hosts);
        }
    }
    // A tiebreaker that sees the dead host prevents a promotion, but a shared resource needs none.
    let links = shared.flat_map(ReplicaSeen::links);
    let witnesses: Vec<_> = links.flat_map(|link| link.hosts).collect();
    let mut fleet = fleet::ask_with_strangers(context.system, here, &request, &hosts, &witnesses);
    loop {
        let decision = failover::decide(&FailoverFacts {
            fleet: &fleet,
            domu: &fleet.domu(name),
            local: &local.facts,
            named_dead: &args.dead,
        });
        match decision.map_err(|refusal| refusal.failure(name, &args.dead))? {
            FailoverDecision::Start(plan) => return Ok((plan, fleet)),
            FailoverDecision::AskWitnesses(dead) => {
                fleet::ask_witnesses(context.system, &mut fleet, &dead);
            }
        }
    }
}
