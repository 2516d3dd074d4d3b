//! Makes a [`Plan`] from the snapshots of domUs and of the hosts that they may migrate to. Every
//! command that chooses a target, or foresees a choice, does it here.

use super::deadline::Speeds;
use super::{Choice, Drawbacks, Left, PlacementRequest, Plan, Target};
use crate::core::migration::precheck::{self, Check, Objection};
use crate::core::migration::{Migration, Transfer, plan};
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::DomuSnapshot;
use std::collections::BTreeSet;
use std::time::Duration;

/// What a command asks of all its migrations.
#[derive(Debug, Clone, Default)]
pub(crate) struct PlanRules {
    /// The checks of `--ignore`.
    pub ignored: Vec<Check>,
    /// A domU that stays is stopped with its host.
    pub is_shutdown: bool,
    /// The time until the deadline, if there is one.
    pub time_left: Option<Duration>,
    pub speeds: Speeds,
}

/// Collects the domUs that are to migrate, each with its [`Choice`]s.
#[derive(Debug, Default)]
pub(crate) struct Planner {
    rules: PlanRules,
    pub requests: Vec<PlacementRequest>,
    targets: Vec<Target>,
}

impl Planner {
    pub(crate) fn new(rules: PlanRules) -> Planner {
        Planner {
            rules,
            ..Planner::default()
        }
    }

    /// Checks one migration, and notes the free memory of its target.
    pub(crate) fn choice(
        &mut self,
        source: &DomuSnapshot,
        target: &DomuSnapshot,
        migration: &Migration,
    ) -> Choice {
        let ignored = &self.rules.ignored;
        let mut objections = precheck::objections(source, Some(target), migration, ignored);
        // Memory is checked by `Plan::make`, for all domUs together.
        objections.retain(|objection| objection.check != Check::Memory);
        precheck::note_if_cold_works(&mut objections, source, target, migration, ignored);
        let mut drawbacks = Drawbacks {
            is_too_slow: self.is_too_slow(source, &migration.to),
            may_go_down: target.may_go_down,
            ..Drawbacks::default()
        };
        // At a shutdown, a missing uplink or another config on the target is only a drawback. Going
        // there is better than being stopped: a running domU takes its config along, and an uplink
        // may come back.
        if self.rules.is_shutdown {
            drawbacks.lacks_uplink = objections.iter().any(|objection| objection.is_for_uplink);
            drawbacks.has_other_config = objections
                .iter()
                .any(|objection| objection.check == Check::Config);
            objections
                .retain(|objection| !objection.is_for_uplink && objection.check != Check::Config);
        }
        let mut steps = Vec::new();
        if objections.is_empty() && migration.transfer == Transfer::Live {
            steps = plan::plan(source, Some(target), migration);
        }
        let mut memory = 0;
        if !precheck::ignored_checks(source, Some(target), &[]).contains(&Check::Memory) {
            memory = precheck::memory_needed(source, target, migration);
        }
        Choice {
            host: migration.to.clone(),
            target: self.note_free_memory(target),
            memory,
            objections,
            drawbacks,
            steps,
        }
    }

    /// The choice of a host that is ruled out without a snapshot of it, for the reason `why`.
    pub(crate) fn ruled_out(
        &mut self,
        source: &DomuSnapshot,
        host: &HostName,
        why: Objection,
    ) -> Choice {
        Choice {
            host: host.clone(),
            target: self.index_of(host),
            memory: 0,
            objections: vec![why],
            drawbacks: Drawbacks {
                is_too_slow: self.is_too_slow(source, host),
                ..Drawbacks::default()
            },
            steps: Vec::new(),
        }
    }

    /// Adds a domU. `hosts`: in the order of its entry.
    pub(crate) fn add(&mut self, source: &DomuSnapshot, hosts: Vec<Choice>) {
        self.requests.push(request(source, hosts));
    }

    /// Adds a domU, unless it could not migrate even if it were the only one.
    pub(crate) fn add_if_possible_alone(
        &mut self,
        source: &DomuSnapshot,
        hosts: Vec<Choice>,
    ) -> Result<(), Left> {
        if let Some(left) = self.plan_for_one(source, &hosts).left.pop() {
            return Err(left);
        }
        self.add(source, hosts);
        Ok(())
    }

    /// Adds a domU behind the others, unless it cannot migrate beside them.
    pub(crate) fn add_if_it_fits(
        &mut self,
        source: &DomuSnapshot,
        hosts: Vec<Choice>,
    ) -> Result<(), Left> {
        self.requests.push(PlacementRequest {
            comes_last: true,
            ..request(source, hosts)
        });
        let mut left = self.plan().left.into_iter();
        if let Some(left) = left.find(|left| left.domu == source.domu) {
            self.requests.pop();
            return Err(left);
        }
        Ok(())
    }

    /// Counts the memory of a domU as free on its host, which it will leave.
    pub(crate) fn count_on_departure(&mut self, source: &DomuSnapshot) {
        let index = self.index_of(&source.host);
        if let Some(free) = &mut self.targets[index].free {
            *free = free.saturating_add(source.memory_needed());
        }
    }

    /// The plan in which one domU has these choices, and no other migrates.
    pub(crate) fn plan_for_one(&self, source: &DomuSnapshot, hosts: &[Choice]) -> Plan {
        Plan::make(&[request(source, hosts.to_vec())], &self.targets)
    }

    pub(crate) fn plan(&self) -> Plan {
        Plan::make(&self.requests, &self.targets)
    }

    /// The plan without these migrations.
    pub(crate) fn plan_without(&self, excluded: &BTreeSet<(DomuName, HostName)>) -> Plan {
        let mut requests = self.requests.clone();
        for PlacementRequest { domu, hosts, .. } in &mut requests {
            hosts.retain(|to| !excluded.contains(&(domu.clone(), to.host.clone())));
        }
        Plan::make(&requests, &self.targets)
    }

    fn is_too_slow(&self, source: &DomuSnapshot, to: &HostName) -> bool {
        let time = self.rules.speeds.time_for(to, source.memory());
        self.rules.time_left.is_some_and(|left| time > left)
    }

    /// Returns the index of the host. Of several snapshots of it, the one with the least memory
    /// counts.
    fn note_free_memory(&mut self, target: &DomuSnapshot) -> usize {
        let index = self.index_of(&target.host);
        if !self.rules.ignored.contains(&Check::Memory) {
            let free = self.targets[index].free.get_or_insert(u64::MAX);
            *free = target.memory_available().min(*free);
        }
        index
    }

    /// The index of a host among the targets, to which it is added if it is new.
    fn index_of(&mut self, host: &HostName) -> usize {
        if let Some(index) = self
            .targets
            .iter()
            .position(|known| known.host.same_host(host))
        {
            return index;
        }
        self.targets.push(Target {
            host: host.clone(),
            free: None,
        });
        self.targets.len() - 1
    }
}

fn request(source: &DomuSnapshot, hosts: Vec<Choice>) -> PlacementRequest {
    PlacementRequest {
        domu: source.domu.clone(),
        from: source.host.clone(),
        size: source.memory(),
        comes_last: false,
        hosts,
    }
}
