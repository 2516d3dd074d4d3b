//! Plans the migrations of one domU or several, before any of them begins.
//!
//! * [`planner`]: what the snapshots of the hosts mean for the plan.
//! * [`placement`]: to which host each domU migrates, by the free memory of the hosts.
//! * [`queue`]: in which order, and how many at a time.
//! * [`deadline`]: which migrations will not end in time.
//! * [`obstacle`]: which objections a shutdown waits out.
//! * this file: the plan, with every objection to each domU that cannot migrate.

pub(crate) mod deadline;
pub(crate) mod obstacle;
pub(crate) mod placement;
pub(crate) mod planner;
pub mod queue;

use crate::core::action::Step;
use crate::core::advice::Advice;
use crate::core::batch::placement::{Allotment, Need};
use crate::core::batch::queue::Queues;
use crate::core::message::Message;
use crate::core::migration::precheck::{Check, Objection};
use crate::core::names::{DomuName, HostName};
use crate::msg;

/// A domU that is to migrate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlacementRequest {
    pub domu: DomuName,
    /// Where it runs.
    pub from: HostName,
    /// The memory that is copied, in MiB.
    pub size: u64,
    /// The domU gets only the memory that the others leave.
    pub comes_last: bool,
    /// The hosts that it may migrate to, in the order of its entry.
    pub hosts: Vec<Choice>,
}

/// A host that a domU may migrate to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Choice {
    /// The name in the table.
    pub host: HostName,
    /// The index of its [`Target`]: two names can mean one host.
    pub target: usize,
    /// The memory that the domU needs there, in MiB. 0 if its entry ignores that check.
    pub memory: u64,
    /// The objections to this host, without those about memory: [`Plan::make`] adds that up over
    /// all domUs.
    pub objections: Vec<Objection>,
    pub drawbacks: Drawbacks,
    /// What a migration to it would do, for a person.
    pub steps: Vec<Step>,
}

/// Why a host is chosen only if there is no better one. The fields are in order, the worst first,
/// and the derived `Ord` ranks hosts by them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Drawbacks {
    /// The migration is not expected to end before the deadline.
    pub is_too_slow: bool,
    pub lacks_uplink: bool,
    pub has_other_config: bool,
    /// `migrate ALL` has emptied the host.
    pub may_go_down: bool,
}

/// A host that domUs may migrate to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    pub host: HostName,
    /// The host's free memory in MiB; `None` with `--ignore memory`, or if it was not seen.
    pub free: Option<u64>,
}

/// Which domU migrates to which host, and which domUs cannot migrate.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    /// The migrations, in the order in which they would run one at a time.
    pub moves: Vec<Move>,
    /// What cannot migrate.
    pub left: Vec<Left>,
    /// All hosts that were inspected, also those that nothing migrates to.
    pub targets: Vec<Target>,
}

/// The planned migration of a domU.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    pub domu: DomuName,
    pub from: HostName,
    pub to: HostName,
    /// The index of its [`Target`].
    pub target: usize,
    /// The memory that it needs there, in MiB.
    pub memory: u64,
    /// The memory that is copied, in MiB.
    pub size: u64,
    pub drawbacks: Drawbacks,
    /// The hosts that would be preferred, and why it does not migrate to them.
    pub passed_over: Vec<(HostName, Message)>,
    pub steps: Vec<Step>,
}

/// A domU that cannot migrate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Left {
    pub domu: DomuName,
    /// For each host that it may migrate to, all objections.
    pub objections: Vec<(HostName, Vec<Objection>)>,
}

impl PlacementRequest {
    /// The indices of the hosts without an objection, the best first.
    fn possible(&self) -> Vec<usize> {
        let mut possible: Vec<usize> = (0..self.hosts.len()).collect();
        possible.retain(|index| self.hosts[*index].objections.is_empty());
        possible.sort_by_key(|index| self.hosts[*index].drawbacks);
        possible
    }

    /// What the domU needs on each possible host. If it cannot arrive anywhere in time it comes
    /// last, so that it does not take the memory of one that can.
    fn need(&self) -> Need {
        let possible = self.possible();
        let choices = possible.iter().map(|index| &self.hosts[*index]);
        let is_late = choices.clone().all(|it| it.drawbacks.is_too_slow);
        let allotment = |choice: &Choice| Allotment {
            host: choice.target,
            size: choice.memory,
        };
        Need {
            comes_last: self.comes_last || is_late,
            allotments: choices.map(allotment).collect(),
        }
    }
}

impl Drawbacks {
    /// The worst of them, for a host that has any.
    fn describe(self, host: &HostName) -> Message {
        if self.is_too_slow {
            msg!("a copy to {} would miss the deadline", host)
        } else if self.lacks_uplink {
            msg!("{} has no uplink for it", host)
        } else if self.has_other_config {
            msg!("{} has another config for it", host)
        } else {
            msg!("{} was emptied, and may reboot", host)
        }
    }
}

impl Plan {
    /// Assigns each domU to a target that has enough memory, and orders the migrations.
    pub fn make(requests: &[PlacementRequest], targets: &[Target]) -> Plan {
        let needs: Vec<Need> = requests.iter().map(PlacementRequest::need).collect();
        let free: Vec<u64> = targets
            .iter()
            .map(|target| target.free.unwrap_or(u64::MAX / 2))
            .collect();
        let ranks = placement::assign(&needs, &free).into_iter().zip(requests);
        let places: Vec<Option<usize>> = ranks
            .map(|(rank, request)| Some(request.possible()[rank?]))
            .collect();

        let mut memory = Memory {
            targets,
            taken: vec![0; targets.len()],
        };
        for (request, place) in requests.iter().zip(&places) {
            if let Some(place) = place {
                let choice = &request.hosts[*place];
                memory.taken[choice.target] += choice.memory;
            }
        }
        let mut plan = Plan {
            targets: targets.to_vec(),
            ..Plan::default()
        };
        for (request, place) in requests.iter().zip(places) {
            match place {
                Some(place) => plan.moves.push(planned(request, place, &memory)),
                None => plan.left.push(refused(request, &memory)),
            }
        }
        let order = plan.queues(Some(1)).one_after_the_other();
        plan.moves = order.into_iter().map(|n| plan.moves[n].clone()).collect();
        plan
    }

    /// The queues from which the migrations are begun. At most `jobs` run at the same time.
    pub fn queues(&self, jobs: Option<u16>) -> Queues {
        let sizes: Vec<(usize, u64)> = self.moves.iter().map(|m| (m.target, m.size)).collect();
        Queues::new(self.targets.len(), &sizes, jobs.map(usize::from))
    }

    /// Whether every domU can migrate.
    pub fn is_whole(&self) -> bool {
        self.left.is_empty()
    }

    /// Each target that is used, how many domUs migrate there, and the memory that they need.
    pub(crate) fn loads(&self) -> Vec<(&Target, usize, u64)> {
        let targets = self.targets.iter().enumerate();
        let loads = targets.map(|(index, target)| {
            let moves = self.moves.iter().filter(|m| m.target == index);
            (target, moves.clone().count(), moves.map(|m| m.memory).sum())
        });
        loads.filter(|(_, count, _)| *count > 0).collect()
    }
}

/// The memory of the targets, and how much of it the plan takes.
struct Memory<'a> {
    targets: &'a [Target],
    taken: Vec<u64>,
}

impl Memory<'_> {
    fn describe(&self, target: usize) -> Message {
        let Target { host, free } = &self.targets[target];
        let others = match self.taken[target] {
            0 => Message::default(),
            taken => msg!(", {} of them for others", taken),
        };
        msg!(
            "{} MiB are free on {}{}",
            free.unwrap_or_default(),
            host,
            others
        )
    }
}

/// The migration of a domU to the host with the index `place` in its request.
fn planned(request: &PlacementRequest, place: usize, memory: &Memory<'_>) -> Move {
    let choice = &request.hosts[place];
    let mut passed_over = Vec::new();
    for (index, other) in request.hosts.iter().enumerate() {
        // Explain only the hosts that come earlier in the entry, or have lesser drawbacks.
        if index >= place && other.drawbacks >= choice.drawbacks {
            continue;
        }
        let why = match other.objections.first() {
            Some(objection) => msg!("{}: {}", objection.check, objection.what),
            None if other.drawbacks > choice.drawbacks => other.drawbacks.describe(&other.host),
            None => memory.describe(other.target),
        };
        passed_over.push((other.host.clone(), why));
    }
    Move {
        domu: request.domu.clone(),
        from: request.from.clone(),
        to: choice.host.clone(),
        target: choice.target,
        memory: choice.memory,
        size: request.size,
        drawbacks: choice.drawbacks,
        passed_over,
        steps: choice.steps.clone(),
    }
}

/// Why a domU cannot migrate: the objections to each host, and a lack of memory there.
fn refused(request: &PlacementRequest, memory: &Memory<'_>) -> Left {
    let objections = request.hosts.iter().map(|choice| {
        let mut objections = choice.objections.clone();
        // The free memory of an unreachable host is unknown.
        let is_seen = !objections.iter().any(|o| o.check == Check::Host);
        let target = memory.targets.get(choice.target).filter(|_| is_seen);
        if let Some(free) = target.and_then(|target| target.free)
            && free < memory.taken[choice.target] + choice.memory
        {
            let advice = msg!("Free memory there ({} MiB needed).", choice.memory);
            let what = memory.describe(choice.target);
            objections.push(Objection::new(Check::Memory, what, Advice::Do(advice)));
        }
        (choice.host.clone(), objections)
    });
    Left {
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
            Choice {
                host: host.parse().unwrap(),
                target,
                memory,
                objections: vec![],
                drawbacks: Drawbacks::default(),
                steps: vec![],
            }
        };
        PlacementRequest {
            domu: domu.parse().unwrap(),
            from: "alpha".parse().unwrap(),
            size: memory,
            comes_last: false,
            hosts: hosts.iter().map(choice).collect(),
        }
    }

    fn target(host: &str, free: u64) -> Target {
        Target {
            host: host.parse().unwrap(),
            free: Some(free),
        }
    }

    fn object(request: &mut PlacementRequest, n: usize) {
        request.hosts[n].objections.push(Objection::new(
            Check::Drbd,
            msg!("r0 is not connected"),
            Advice::Do(msg!("x")),
        ));
    }

    fn moves(plan: &Plan) -> Vec<String> {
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
        let plan = Plan::make(&requests, &[target("beta", 1000), target("gamma", 2000)]);
        assert_eq!(moves(&plan), ["a gamma", "b gamma", "c beta"]);
        assert!(plan.is_whole());
        let a = plan.moves.iter().find(|m| m.domu.as_str() == "a").unwrap();
        assert_eq!(
            a.passed_over[0].1.english(),
            "1000 MiB are free on beta, 600 of them for others"
        );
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
        let plan = Plan::make(&requests, &[target("beta", 1000), target("gamma", 100)]);
        assert_eq!(moves(&plan).len(), 1);
        let b = plan.left.iter().find(|l| l.domu.as_str() == "b").unwrap();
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
        assert_eq!(plan.left.len(), 2);
    }

    #[test]
    fn a_host_that_is_objected_to_is_passed_over_with_its_reason() {
        let mut request_a = request("a", 1, &["beta", "gamma"]);
        object(&mut request_a, 0);
        let plan = Plan::make(&[request_a], &[target("beta", 10), target("gamma", 10)]);
        assert_eq!(moves(&plan), ["a gamma"]);
        assert_eq!(
            plan.moves[0].passed_over[0].1.english(),
            "drbd: r0 is not connected"
        );
    }

    #[test]
    fn a_host_with_a_drawback_is_taken_only_if_no_other_has_room() {
        let mut emptied_first = request("a", 600, &["beta", "gamma"]);
        emptied_first.hosts[0].drawbacks.may_go_down = true;
        let plan_with = |free| {
            let targets = [target("beta", 1000), target("gamma", free)];
            Plan::make(std::slice::from_ref(&emptied_first), &targets)
        };
        for (free, to, why) in [
            (600, "a gamma", "beta was emptied, and may reboot"),
            (599, "a beta", "599 MiB are free on gamma"),
        ] {
            let plan = plan_with(free);
            assert_eq!(moves(&plan), [to]);
            assert_eq!(plan.moves[0].passed_over[0].1.english(), why);
        }
    }

    #[test]
    fn each_host_needs_only_the_memory_of_its_own_config() {
        let mut cold = request("a", 600, &["beta", "gamma"]);
        cold.hosts[0].memory = 9000;
        let plan = Plan::make(&[cold], &[target("beta", 1000), target("gamma", 1000)]);
        assert_eq!(moves(&plan), ["a gamma"]);
    }

    #[test]
    fn one_host_under_two_names_has_its_memory_once() {
        let requests = [
            request("a", 600, &["beta"]),
            request("b", 600, &["beta.example.org"]),
        ];
        assert_eq!(Plan::make(&requests, &[target("beta", 1000)]).left.len(), 1);
    }

    #[test]
    fn the_largest_goes_first_and_the_targets_take_turns_by_what_is_left() {
        let requests = [
            request("a", 100, &["beta"]),
            request("b", 300, &["beta"]),
            request("c", 250, &["gamma"]),
            request("d", 200, &["gamma"]),
        ];
        let plan = Plan::make(&requests, &[target("beta", 1000), target("gamma", 1000)]);
        let order: Vec<&str> = plan.moves.iter().map(|m| m.domu.as_str()).collect();
        assert_eq!(order, ["c", "b", "d", "a"]);
        let loads = plan.loads().into_iter();
        let loads = loads.map(|(target, count, memory)| (target.host.as_str(), count, memory));
        assert!(loads.eq([("beta", 2, 400), ("gamma", 2, 450)]));
    }

    #[test]
    fn memory_that_does_not_matter_is_without_end() {
        let requests = [request("a", 600, &["beta"]), request("b", 600, &["beta"])];
        let beta = Target {
            host: "beta".parse().unwrap(),
            free: None,
        };
        assert!(Plan::make(&requests, &[beta]).is_whole());
    }
}
