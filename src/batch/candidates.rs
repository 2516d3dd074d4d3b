//! What one look has found for a run of `migrate` or `reverse`: the domUs that may migrate, the
//! hosts that each may migrate to, and why the others do not migrate.

use crate::core::batch::{Choice, Left, PlacementRequest, Plan, Target};
use crate::core::message::Message;
use crate::core::migration::Transfer;
use crate::core::migration::precheck::{self, Check, Objection};
use crate::core::migration::{Migration, plan};
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::DomuSnapshot;
use std::collections::BTreeSet;

#[derive(Default)]
pub(super) struct Candidates {
    pub requests: Vec<PlacementRequest>,
    pub targets: Vec<Target>,
    /// The domUs that need no migration, and why.
    pub nothing_to_do: Vec<(DomuName, String)>,
    /// The domUs that do not migrate, and do not keep the others from migrating: they were moved by
    /// hand, or Pacemaker runs them.
    pub skipped: Vec<Left>,
    /// The domUs that have no host to migrate to.
    pub no_route: Vec<Left>,
    /// Domains that run here and were not selected, and why they stay.
    pub staying: Vec<(String, String)>,
    /// Further lines for `--verbose` and `--dry-run`.
    pub notes: Vec<String>,
    pub delays: Vec<Delay>,
    /// The possible targets that `migrate ALL` has emptied, so that they may go down.
    pub emptied: Vec<HostName>,
}

/// A migration that is not possible now, and may become so without a person.
pub(super) struct Delay {
    pub domu: DomuName,
    pub host: HostName,
    pub why: Message,
}

impl Candidates {
    /// Plans the migrations, without the destinations that were `tried` before.
    pub(super) fn plan(&self, tried: &BTreeSet<(DomuName, HostName)>) -> Plan {
        let mut requests = self.requests.clone();
        for PlacementRequest { domu, hosts, .. } in &mut requests {
            hosts.retain(|to| !tried.contains(&(domu.clone(), to.host.clone())));
        }
        let mut plan = Plan::make(&requests, &self.targets);
        plan.left.extend(self.no_route.iter().cloned());
        plan
    }

    /// Adds a domU behind the others. If it cannot migrate beside them, it is set apart.
    pub(super) fn add_if_it_fits(&mut self, mut request: PlacementRequest) {
        let domu = request.domu.clone();
        // The placement leaves these out first.
        request.is_late = true;
        self.requests.push(request);
        let mut left = Plan::make(&self.requests, &self.targets).left.into_iter();
        if let Some(left) = left.find(|left| left.domu == domu) {
            self.requests.pop();
            self.skipped.push(left);
        }
    }

    /// Takes the migrations out of the plan that cannot end before the deadline, as long as a domU
    /// that can is to be migrated or waited for. `given_up`: what is not tried again.
    pub(super) fn put_off_late(&self, plan: &mut Plan, given_up: &BTreeSet<(DomuName, HostName)>) {
        let late: BTreeSet<&DomuName> = self
            .requests
            .iter()
            .filter_map(|request| request.is_late.then_some(&request.domu))
            .collect();
        if late.is_empty() {
            return;
        }
        let possible = self.plan(given_up).moves;
        let possible = possible.iter().map(|planned| &planned.domu);
        let mut waiting = possible.chain(self.delays.iter().map(|delay| &delay.domu));
        if waiting.any(|domu| !late.contains(domu)) {
            plan.moves.retain(|planned| !late.contains(&planned.domu));
        }
    }
}

/// `ignored`: the checks that the domU's entry ignores.
pub(super) fn request(
    source: &DomuSnapshot,
    memory: u64,
    hosts: Vec<Choice>,
    ignored: &[Check],
) -> PlacementRequest {
    let is_exempt = ignored.contains(&Check::Memory);
    PlacementRequest {
        domu: source.domu.clone(),
        from: source.host.clone(),
        memory: if is_exempt { 0 } else { memory },
        size: source.memory(),
        is_late: false,
        hosts,
    }
}

pub(super) fn left(domu: &DomuName, host: &HostName, objection: Objection) -> Left {
    Left {
        domu: domu.clone(),
        objections: vec![(host.clone(), vec![objection])],
    }
}

/// A host that a domU may migrate to, with all objections but those about memory, which
/// [`Plan::make`] adds up over all domUs.
pub(super) fn choice(
    source: &DomuSnapshot,
    there: &DomuSnapshot,
    migration: &Migration,
    target: usize,
    ignored: &[Check],
) -> Choice {
    let mut objections = precheck::objections(source, Some(there), migration, ignored);
    objections.retain(|objection| objection.check != Check::Memory);
    precheck::note_if_cold_works(&mut objections, source, there, migration, ignored);
    Choice {
        host: migration.to.clone(),
        target,
        steps: if objections.is_empty() && migration.transfer == Transfer::Live {
            plan::plan(source, Some(there), migration)
        } else {
            vec![]
        },
        objections,
    }
}
