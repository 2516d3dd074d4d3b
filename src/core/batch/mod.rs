//! Plans the migrations of one domU or several, before any of them begins.
//!
//! [`BatchPlan::make`] takes a [`PlacementRequest`] for each domU, and a [`Target`] for each host
//! that any of them may go to. A request has a [`TargetOption`] for each host in the domU's entry.
//! An *objection* rules such an option out, while a *drawback* only ranks it lower. In the plan,
//! each domU is either a [`PlannedMigration`] or a [`BlockedDomu`].
//!
//! * [`planner`]: what the views of the hosts mean for the plan.
//! * [`queue`]: in which order, and how many at a time.
//! * [`deadline`]: which migrations will not end in time.
//! * [`obstacle`]: which objections may end by themselves, so that a shutdown waits for that.
//! * this file: the plan, with every objection to each domU that cannot migrate.
//!
//! In this folder, *placement* is the choice of a target. It has nothing to do with
//! `core::placement`, which says where a domU belongs.

pub(crate) mod deadline;
pub(crate) mod obstacle;
pub(crate) mod planner;
pub mod queue;

use crate::core::action::Step;
use crate::core::batch::queue::Queues;
use crate::core::migration::precheck::Objection;
use crate::core::packing::{self, MemoryDemand, MemoryOnHost, UNLIMITED_MIB};
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::msg;

/// A domU that is to migrate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementRequest {
    pub domu: DomuName,
    /// Where it runs.
    pub from: HostName,
    /// The memory that is copied, in MiB.
    pub copied_mib: u64,
    /// The domU gets only the memory that the others leave, including the earlier ones of its kind.
    pub has_low_priority: bool,
    /// The hosts that it may migrate to, in the order of its entry.
    pub target_options: Vec<TargetOption>,
}

/// A host that a domU may migrate to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TargetOption {
    /// The name in the table.
    pub host: HostName,
    /// The index of its [`Target`]: two names can mean one host.
    pub target_index: usize,
    /// The memory that the domU needs there, in MiB. 0 if its entry ignores that check.
    pub needed_mib: u64,
    /// The objections to this host, without those about memory: [`BatchPlan::make`] adds that up
    /// over all domUs.
    pub objections: Vec<Objection>,
    pub drawbacks: Drawbacks,
    /// What a migration to it would do. These steps are only shown to the operator.
    pub steps: Vec<Step>,
}

/// Why a host is chosen only if there is no better one. The fields are in order, the worst first,
/// and the derived `Ord` ranks hosts by them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Drawbacks {
    /// The migration is not expected to end before the deadline.
    pub is_too_slow: bool,
    /// The host has no uplink for the network of the domU.
    pub lacks_uplink: bool,
    /// A [`Check::Config`] has failed: for example, the host's config differs or is missing.
    pub has_config_problem: bool,
    /// `migrate ALL` has emptied the host, so somebody may be about to reboot it. It is also set
    /// for a host that is shutting down.
    pub may_go_down: bool,
}

/// A host that domUs may migrate to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    pub host: HostName,
    /// The host's free memory in MiB; `None` with `--ignore memory`, or if it was not seen.
    pub free_mib: Option<u64>,
}

/// Which domU migrates to which host, and which domUs cannot migrate.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BatchPlan {
    /// The migrations, in the order in which they would run one at a time.
    pub moves: Vec<PlannedMigration>,
    /// The domUs that cannot migrate.
    pub blocked_domus: Vec<BlockedDomu>,
    /// All hosts that were inspected, also those that nothing migrates to.
    pub targets: Vec<Target>,
}

/// The planned migration of a domU.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedMigration {
    pub domu: DomuName,
    pub from: HostName,
    pub to: HostName,
    /// The index of its [`Target`].
    pub target_index: usize,
    /// The memory that it needs there, in MiB.
    pub needed_mib: u64,
    /// The memory that is copied, in MiB.
    pub copied_mib: u64,
    pub drawbacks: Drawbacks,
    /// The hosts that come earlier in its entry or have lesser drawbacks, and why it does not
    /// migrate to them.
    pub rejected_hosts: Vec<(HostName, Message)>,
    pub steps: Vec<Step>,
}

/// A domU that cannot migrate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockedDomu {
    pub domu: DomuName,
    /// For each host that it may migrate to, all objections.
    pub objections: Vec<(HostName, Vec<Objection>)>,
}

impl PlacementRequest {
    /// The indices in `target_options` of those without an objection, the best first.
    fn usable_options(&self) -> Vec<usize> {
        let mut possible: Vec<usize> = (0..self.target_options.len()).collect();
        possible.retain(|index| self.target_options[*index].objections.is_empty());
        possible.sort_by_key(|index| self.target_options[*index].drawbacks);
        possible
    }

    /// What the domU needs on each possible host.
    fn memory_demand(&self) -> MemoryDemand {
        let on_host = |index: usize| MemoryOnHost {
            host_index: self.target_options[index].target_index,
            size: self.target_options[index].needed_mib,
        };
        self.usable_options().into_iter().map(on_host).collect()
    }

    /// One that cannot arrive anywhere in time must not take the memory of one that can.
    fn is_late_everywhere(&self) -> bool {
        let is_late = |index: usize| self.target_options[index].drawbacks.is_too_slow;
        self.usable_options().into_iter().all(is_late)
    }
}

impl Drawbacks {
    /// The worst of them, for a host that has any.
    fn describe(self, host: &HostName) -> Message {
        if self.is_too_slow {
            msg!("a copy to {} would miss the deadline", host)
        } else if self.lacks_uplink {
            msg!("{} has no uplink for it", host)
        } else if self.has_config_problem {
            msg!("{} has another config for it", host)
        } else {
            msg!("{} was emptied, and may reboot", host)
        }
    }
}

impl BatchPlan {
    /// Assigns each domU to a target that has enough memory, and orders the migrations.
    pub fn make(requests: &[PlacementRequest], targets: &[Target]) -> BatchPlan {
        let chosen_options = choose_options(requests, targets);

        let mut memory = TargetMemory {
            targets,
            taken: vec![0; targets.len()],
        };
        for (request, chosen) in requests.iter().zip(&chosen_options) {
            if let Some(index) = chosen {
                let option = &request.target_options[*index];
                memory.taken[option.target_index] += option.needed_mib;
            }
        }
        let mut plan = BatchPlan {
            targets: targets.to_vec(),
            ..BatchPlan::default()
        };
        for (request, chosen) in requests.iter().zip(chosen_options) {
            match chosen {
                Some(index) => plan.moves.push(planned_migration(request, index, &memory)),
                None => plan
                    .blocked_domus
                    .push(blocked_by_all_targets(request, &memory)),
            }
        }
        let one_at_a_time = Some(1);
        let order = plan.queues(one_at_a_time).sequential_order();
        plan.moves = order.into_iter().map(|n| plan.moves[n].clone()).collect();
        plan
    }

    /// The queues from which the migrations are begun. At most `jobs` run at the same time.
    pub fn queues(&self, jobs: Option<u16>) -> Queues {
        let sizes: Vec<(usize, u64)> = self
            .moves
            .iter()
            .map(|m| (m.target_index, m.copied_mib))
            .collect();
        Queues::new(&sizes, jobs.map(usize::from))
    }

    /// The domUs that migrate.
    pub(crate) fn domus(&self) -> impl Iterator<Item = DomuName> {
        self.moves.iter().map(|planned| planned.domu.clone())
    }

    /// Whether every domU can migrate.
    pub fn can_migrate_all(&self) -> bool {
        self.blocked_domus.is_empty()
    }

    /// Each target that is used, how many domUs migrate there, and the memory that they need.
    pub(crate) fn load_per_target(&self) -> Vec<(&Target, usize, u64)> {
        let mut loads = Vec::new();
        for (index, target) in self.targets.iter().enumerate() {
            let moves = self.moves.iter().filter(|m| m.target_index == index);
            let sizes: Vec<u64> = moves.map(|m| m.needed_mib).collect();
            if !sizes.is_empty() {
                loads.push((target, sizes.len(), sizes.iter().sum()));
            }
        }
        loads
    }
}

/// For each request, the index in its `target_options` of the host that the domU migrates to.
/// `None`: no host without an objection has enough memory for it.
fn choose_options(requests: &[PlacementRequest], targets: &[Target]) -> Vec<Option<usize>> {
    let mut ordered = Vec::from_iter(requests.iter().enumerate());
    ordered.sort_by_cached_key(|(_, request)| {
        let difficulty = packing::hardest_first(&request.memory_demand());
        let rank = (!request.has_low_priority).then(|| (request.is_late_everywhere(), difficulty));
        (request.has_low_priority, rank)
    });
    let demands = Vec::from_iter(ordered.iter().map(|(_, request)| request.memory_demand()));
    let free: Vec<u64> = targets
        .iter()
        .map(|target| target.free_mib.unwrap_or(UNLIMITED_MIB))
        .collect();
    // `assign` sees only the usable options of each domU, and returns a position among those.
    let positions = packing::assign(&demands, &free);
    let mut chosen = vec![None; requests.len()];
    for ((index, request), position) in ordered.into_iter().zip(positions) {
        chosen[index] = position.map(|position| request.usable_options()[position]);
    }
    chosen
}

/// The memory of the targets, and how much of it the plan takes.
struct TargetMemory<'a> {
    targets: &'a [Target],
    /// In MiB, for each of the `targets`.
    taken: Vec<u64>,
}

impl TargetMemory<'_> {
    /// Whether the option's host is known to have too little memory left for the domU.
    fn is_too_little_for(&self, option: &TargetOption) -> bool {
        let target = self.targets.get(option.target_index);
        let free = target.and_then(|target| target.free_mib);
        free.is_some_and(|free| free < self.taken[option.target_index] + option.needed_mib)
    }

    /// Says how many MiB are free on a target, and how many of those the plan gives to other domUs.
    fn describe(&self, target: usize) -> Message {
        let Target { host, free_mib } = &self.targets[target];
        let others = match self.taken[target] {
            0 => Message::default(),
            taken => msg!(", {} of them for others", taken),
        };
        msg!(
            "{} MiB are free on {}{}",
            free_mib.unwrap_or_default(),
            host,
            others
        )
    }
}

/// The migration of a domU to the host at `chosen_index` in its `target_options`.
fn planned_migration(
    request: &PlacementRequest,
    chosen_index: usize,
    memory: &TargetMemory<'_>,
) -> PlannedMigration {
    let choice = &request.target_options[chosen_index];
    let mut rejected_hosts = Vec::new();
    for (index, other) in request.target_options.iter().enumerate() {
        // Explain only the hosts that come earlier in the entry, or have lesser drawbacks.
        let needs_explanation = index < chosen_index || other.drawbacks < choice.drawbacks;
        if !needs_explanation {
            continue;
        }
        let why = match other.objections.first() {
            Some(objection) => msg!("{}: {}", objection.check, objection.what),
            None if other.drawbacks > choice.drawbacks => other.drawbacks.describe(&other.host),
            None => memory.describe(other.target_index),
        };
        rejected_hosts.push((other.host.clone(), why));
    }
    PlannedMigration {
        domu: request.domu.clone(),
        from: request.from.clone(),
        to: choice.host.clone(),
        target_index: choice.target_index,
        needed_mib: choice.needed_mib,
        copied_mib: request.copied_mib,
        drawbacks: choice.drawbacks,
        rejected_hosts,
        steps: choice.steps.clone(),
    }
}

/// Why a domU cannot migrate: the objections to each host, and a lack of memory there.
fn blocked_by_all_targets(request: &PlacementRequest, memory: &TargetMemory<'_>) -> BlockedDomu {
    let objections = request.target_options.iter().map(|choice| {
        let mut objections = choice.objections.clone();
        // The free memory of an unreachable host is unknown.
        let is_reachable = !objections.iter().any(|o| o.check == Check::Host);
        if is_reachable && memory.is_too_little_for(choice) {
            let advice = msg!("Free memory there ({} MiB needed).", choice.needed_mib);
            let what = memory.describe(choice.target_index);
            objections.push(Objection::new(Check::Memory, what, Advice::Do(advice)));
        }
        (choice.host.clone(), objections)
    });
    BlockedDomu {
        domu: request.domu.clone(),
        objections: objections.collect(),
    }
}

/// The warning for a host that gets domUs although `migrate ALL` has emptied it.
pub(crate) fn emptied_target_warning(host: &HostName) -> Message {
    msg!(
        "WARNING: {} was emptied, and gets domUs now. Make sure that nobody reboots it.",
        host
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(domu: &str, memory: u64, hosts: &[&str]) -> PlacementRequest {
        let choice = |host: &&str| {
            let target = usize::from(host.starts_with("gamma"));
            TargetOption {
                host: host.parse().unwrap(),
                target_index: target,
                needed_mib: memory,
                objections: vec![],
                drawbacks: Drawbacks::default(),
                steps: vec![],
            }
        };
        PlacementRequest {
            domu: domu.parse().unwrap(),
            from: "alpha".parse().unwrap(),
            copied_mib: memory,
            has_low_priority: false,
            target_options: hosts.iter().map(choice).collect(),
        }
    }

    fn target(host: &str, free: u64) -> Target {
        Target {
            host: host.parse().unwrap(),
            free_mib: Some(free),
        }
    }

    fn object(request: &mut PlacementRequest, n: usize) {
        request.target_options[n].objections.push(Objection::new(
            Check::Drbd,
            msg!("r0 is not connected"),
            Advice::Do(msg!("x")),
        ));
    }

    fn moves(plan: &BatchPlan) -> Vec<String> {
        let mut list: Vec<String> = plan
            .moves
            .iter()
            .map(|m| format!("{} {}", m.domu, m.to))
            .collect();
        list.sort();
        list
    }

    #[test]
    fn memory_is_summed_over_all_that_go_to_a_target() {
        let requests = [
            request("a", 600, &["beta", "gamma"]),
            request("b", 600, &["beta", "gamma"]),
            request("c", 600, &["beta"]),
        ];
        let plan = BatchPlan::make(&requests, &[target("beta", 1000), target("gamma", 2000)]);
        assert_eq!(moves(&plan), ["a gamma", "b gamma", "c beta"]);
        assert!(plan.can_migrate_all());
        let a = plan.moves.iter().find(|m| m.domu.as_str() == "a").unwrap();
        assert_eq!(
            a.rejected_hosts[0].1.english(),
            "1000 MiB are free on beta, 600 of them for others"
        );
    }

    #[test]
    fn a_larger_domu_of_low_priority_does_not_displace_an_earlier_one() {
        let mut requests = [request("a", 300, &["beta"]), request("b", 900, &["beta"])];
        for request in &mut requests {
            request.has_low_priority = true;
        }
        let plan = BatchPlan::make(&requests, &[target("beta", 1000)]);
        assert_eq!(moves(&plan), ["a beta"]);
    }

    #[test]
    fn every_objection_of_every_domu_is_told_at_once() {
        let mut two = request("b", 600, &["beta", "gamma"]);
        object(&mut two, 0);
        let requests = [
            request("a", 900, &["beta"]),
            two,
            request("c", 600, &["beta"]),
        ];
        let plan = BatchPlan::make(&requests, &[target("beta", 1000), target("gamma", 100)]);
        assert_eq!(moves(&plan).len(), 1);
        let b = plan
            .blocked_domus
            .iter()
            .find(|l| l.domu.as_str() == "b")
            .unwrap();
        let words: Vec<String> = b
            .objections
            .iter()
            .map(|(h, o)| {
                format!(
                    "{h}: {}",
                    o.iter().map(|o| o.check.to_string()).collect::<String>()
                )
            })
            .collect();
        assert_eq!(words, ["beta: drbdmemory", "gamma: memory"]);
        assert_eq!(plan.blocked_domus.len(), 2);
    }

    #[test]
    fn a_host_that_is_objected_to_is_passed_over_with_its_reason() {
        let mut request_a = request("a", 1, &["beta", "gamma"]);
        object(&mut request_a, 0);
        let plan = BatchPlan::make(&[request_a], &[target("beta", 10), target("gamma", 10)]);
        assert_eq!(moves(&plan), ["a gamma"]);
        assert_eq!(
            plan.moves[0].rejected_hosts[0].1.english(),
            "drbd: r0 is not connected"
        );
    }

    #[test]
    fn a_host_with_a_drawback_is_taken_only_if_no_other_has_room() {
        let mut emptied_first = request("a", 600, &["beta", "gamma"]);
        emptied_first.target_options[0].drawbacks.may_go_down = true;
        let plan_with = |free| {
            let targets = [target("beta", 1000), target("gamma", free)];
            BatchPlan::make(std::slice::from_ref(&emptied_first), &targets)
        };
        for (free, to, why) in [
            (600, "a gamma", "beta was emptied, and may reboot"),
            (599, "a beta", "599 MiB are free on gamma"),
        ] {
            let plan = plan_with(free);
            assert_eq!(moves(&plan), [to]);
            assert_eq!(plan.moves[0].rejected_hosts[0].1.english(), why);
        }
    }

    #[test]
    fn each_host_needs_only_the_memory_of_its_own_config() {
        let mut cold = request("a", 600, &["beta", "gamma"]);
        cold.target_options[0].needed_mib = 9000;
        let plan = BatchPlan::make(&[cold], &[target("beta", 1000), target("gamma", 1000)]);
        assert_eq!(moves(&plan), ["a gamma"]);
    }

    #[test]
    fn one_host_under_two_names_has_its_memory_once() {
        let requests = [
            request("a", 600, &["beta"]),
            request("b", 600, &["beta.example.org"]),
        ];
        assert_eq!(
            BatchPlan::make(&requests, &[target("beta", 1000)])
                .blocked_domus
                .len(),
            1
        );
    }

    #[test]
    fn the_largest_goes_first_and_the_targets_take_turns_by_what_is_left() {
        let requests = [
            request("a", 100, &["beta"]),
            request("b", 300, &["beta"]),
            request("c", 250, &["gamma"]),
            request("d", 200, &["gamma"]),
        ];
        let plan = BatchPlan::make(&requests, &[target("beta", 1000), target("gamma", 1000)]);
        let order: Vec<&str> = plan.moves.iter().map(|m| m.domu.as_str()).collect();
        assert_eq!(order, ["c", "b", "d", "a"]);
        let loads = plan.load_per_target().into_iter();
        let loads = loads.map(|(target, count, memory)| (target.host.as_str(), count, memory));
        assert!(loads.eq([("beta", 2, 400), ("gamma", 2, 450)]));
    }

    #[test]
    fn memory_that_does_not_matter_is_without_end() {
        let requests = [request("a", 600, &["beta"]), request("b", 600, &["beta"])];
        let beta = Target {
            host: "beta".parse().unwrap(),
            free_mib: None,
        };
        assert!(BatchPlan::make(&requests, &[beta]).can_migrate_all());
    }
}
