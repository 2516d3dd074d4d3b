//! Makes a [`BatchPlan`] from the views of domUs and of the hosts that they may migrate to.
//! Every command that chooses a target, or foresees a choice, does it here.
//!
//! For each domU, the caller gets one [`TargetOption`] for each possible host, from
//! [`Planner::check_target`] or [`Planner::ruled_out_target`]. It adds the domU with those options,
//! and in the end calls [`Planner::plan`]. An option may have *objections*, which forbid the
//! migration, and *drawbacks*, which only make the host a worse choice.

use super::deadline::MigrationSpeeds;
use super::{BatchPlan, BlockedDomu, Drawbacks, PlacementRequest, Target, TargetOption};
use crate::core::migration::precheck::{self, Objection};
use crate::core::migration::{Migration, Transfer, plan};
use crate::core::report::check::Check;
use crate::core::report::names::{DomuName, HostName};
use crate::core::view::{DomuView, ignored_checks};
use std::collections::BTreeSet;
use std::time::Duration;

/// What a command asks of all its migrations.
#[derive(Debug, Clone, Default)]
pub(crate) struct PlanRules {
    /// The checks of `--ignore`.
    pub ignored_checks: Vec<Check>,
    /// The source is shutting down, so a domU that does not migrate will be stopped.
    pub is_shutdown: bool,
    /// The time until the deadline, if there is one.
    pub time_left: Option<Duration>,
    pub speeds: MigrationSpeeds,
}

/// Collects the domUs that are to migrate, each with its [`TargetOption`]s.
#[derive(Debug, Default)]
pub(crate) struct Planner {
    rules: PlanRules,
    pub requests: Vec<PlacementRequest>,
    /// Each host that an option names, with its free memory. Options refer to it by its index.
    targets: Vec<Target>,
}

impl Planner {
    pub(crate) fn new(rules: PlanRules) -> Planner {
        Planner {
            rules,
            ..Planner::default()
        }
    }

    /// Checks one migration, and records the free memory of its target.
    pub(crate) fn check_target(
        &mut self,
        source: &DomuView,
        target: &DomuView,
        migration: &Migration,
    ) -> TargetOption {
        let ignored = &self.rules.ignored_checks;
        let mut objections = precheck::objections(source, Some(target), migration, ignored);
        // Memory is checked by `BatchPlan::make`, for all domUs together.
        objections.retain(|objection| objection.check != Check::Memory);
        precheck::mark_if_cold_works(&mut objections, source, target, migration, ignored);
        let mut drawbacks = Drawbacks {
            is_too_slow: self.is_too_slow(source, &migration.to),
            may_go_down: target.may_go_down,
            ..Drawbacks::default()
        };
        // At a shutdown, a missing uplink or another config on the target is only a drawback. Going
        // there is better than being stopped: a running domU takes its config along, and an uplink
        // may come back.
        if self.rules.is_shutdown {
            drawbacks.lacks_uplink = objections.iter().any(|objection| objection.is_lost_uplink);
            drawbacks.has_config_problem = objections
                .iter()
                .any(|objection| objection.check == Check::Config);
            objections
                .retain(|objection| !objection.is_lost_uplink && objection.check != Check::Config);
        }
        // The steps are only shown to a person, and only for a live migration that may begin.
        let mut steps = Vec::new();
        if objections.is_empty() && migration.transfer == Transfer::Live {
            steps = plan::plan(source, Some(target), migration);
        }
        // `--ignore memory` in the table is for this domU alone, which then needs none. On the
        // command line it is for all domUs: see `record_free_memory`.
        let from_command_line: &[Check] = &[];
        let ignored_by_table = ignored_checks(source, Some(target), from_command_line);
        let needed_mib = if ignored_by_table.contains(&Check::Memory) {
            0
        } else {
            precheck::memory_needed(source, target, migration)
        };
        TargetOption {
            host: migration.to.clone(),
            target_index: self.record_free_memory(target),
            needed_mib,
            objections,
            drawbacks,
            steps,
        }
    }

    /// The option for a host that is ruled out without a view of it, for the reason `why`.
    pub(crate) fn ruled_out_target(
        &mut self,
        source: &DomuView,
        host: &HostName,
        why: Objection,
    ) -> TargetOption {
        TargetOption {
            host: host.clone(),
            target_index: self.index_of(host),
            needed_mib: 0,
            objections: vec![why],
            drawbacks: Drawbacks {
                is_too_slow: self.is_too_slow(source, host),
                ..Drawbacks::default()
            },
            steps: Vec::new(),
        }
    }

    /// Adds a domU. Its `target_options` are in the order of the hosts in its table entry.
    pub(crate) fn add(&mut self, source: &DomuView, target_options: Vec<TargetOption>) {
        self.requests.push(request(source, target_options));
    }

    /// Adds a domU that gets only the memory that the others leave, unless it cannot migrate then.
    pub(crate) fn add_if_it_fits(
        &mut self,
        source: &DomuView,
        target_options: Vec<TargetOption>,
    ) -> Result<(), BlockedDomu> {
        self.requests.push(PlacementRequest {
            has_low_priority: true,
            ..request(source, target_options)
        });
        let mut blocked = self.plan().blocked_domus.into_iter();
        if let Some(blocked) = blocked.find(|blocked| blocked.domu == source.domu) {
            self.requests.pop();
            return Err(blocked);
        }
        Ok(())
    }

    /// Counts the memory of a domU as free on its host, which it will leave. Call this after all
    /// targets were checked: it only adds to free memory that is recorded already.
    pub(crate) fn count_memory_as_freed(&mut self, source: &DomuView) {
        let index = self.index_of(&source.host);
        if let Some(free) = &mut self.targets[index].free_mib {
            *free = free.saturating_add(source.memory_needed());
        }
    }

    /// The plan in which one domU has these options, and no other migrates.
    pub(crate) fn plan_for_one(
        &self,
        source: &DomuView,
        target_options: &[TargetOption],
    ) -> BatchPlan {
        BatchPlan::make(&[request(source, target_options.to_vec())], &self.targets)
    }

    pub(crate) fn plan(&self) -> BatchPlan {
        BatchPlan::make(&self.requests, &self.targets)
    }

    /// The plan in which no domU goes to a host that `excluded` pairs it with.
    pub(crate) fn plan_without(&self, excluded: &BTreeSet<(DomuName, HostName)>) -> BatchPlan {
        let mut requests = self.requests.clone();
        for request in &mut requests {
            let is_excluded =
                |host: &HostName| excluded.contains(&(request.domu.clone(), host.clone()));
            request.target_options.retain(|to| !is_excluded(&to.host));
        }
        BatchPlan::make(&requests, &self.targets)
    }

    /// Whether the migration is expected to last beyond the deadline.
    fn is_too_slow(&self, source: &DomuView, to: &HostName) -> bool {
        let time = self.rules.speeds.estimated_duration(to, source.memory());
        self.rules
            .time_left
            .is_some_and(|time_left| time > time_left)
    }

    /// Records the free memory of a target, and returns its index in `targets`. Of several views
    /// of one host, the one with the least free memory counts. With `--ignore memory` on the
    /// command line it stays `None`, which sets no limit.
    fn record_free_memory(&mut self, target: &DomuView) -> usize {
        let index = self.index_of(&target.host);
        if !self.rules.ignored_checks.contains(&Check::Memory) {
            let available = target.memory_available();
            let free = self.targets[index].free_mib.get_or_insert(available);
            *free = available.min(*free);
        }
        index
    }

    /// The index of a host among the targets, to which it is added if it is new.
    fn index_of(&mut self, host: &HostName) -> usize {
        if let Some(index) = self.targets.iter().position(|known| known.host == *host) {
            return index;
        }
        self.targets.push(Target {
            host: host.clone(),
            free_mib: None,
        });
        self.targets.len() - 1
    }
}

/// The request to place the domU of `source` on one of these hosts, with normal priority.
fn request(source: &DomuView, target_options: Vec<TargetOption>) -> PlacementRequest {
    PlacementRequest {
        domu: source.domu.clone(),
        from: source.host.clone(),
        copied_mib: source.memory(),
        has_low_priority: false,
        target_options,
    }
}
