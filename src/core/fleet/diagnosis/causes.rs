//! Joins the problems that have one cause, so that `status` reports each cause once, with one fix.

use super::of_disk::ChoiceOfSide;
use super::problem::LinkFix;
use super::{Problem, Trait, how_to_bring_up};
use crate::core::fleet::failover::risk::FailoverRisk;
use crate::core::fleet::model::{Domu, DomuOnHost};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::{Finding, Subject};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::msg;
use std::collections::{BTreeSet, HashMap};

/// What several domUs can suffer from, although their problems read differently.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(crate) enum Cause {
    /// Disks of this host have failed, and good ones are connected.
    FailedDisks(HostName),
    DrbdDown(HostName),
    /// Both hosts are up, and DRBD does not get through.
    LostLink([HostName; 2]),
    /// This host is up, and has lost its replicas.
    Blank(HostName),
    /// Two sides have written, and a person has to choose.
    SplitBrain(ChoiceOfSide),
    /// The domUs were started away from their homes.
    AwayFromHome,
    /// Their records cannot be completed while this host is absent.
    WaitsFor(HostName),
    /// They would not survive the death of their hosts, for this reason, with its advice.
    FailoverObstacle(Message, Vec<Advice>),
}

/// A problem, with its cause if that is one of [`Cause`], and the resource that it concerns.
#[derive(Debug, Clone)]
pub(crate) struct CausedProblem {
    pub finding: Finding,
    pub cause: Option<(Cause, Option<ResourceName>)>,
}

impl From<Finding> for CausedProblem {
    fn from(finding: Finding) -> CausedProblem {
        let cause = None;
        CausedProblem { finding, cause }
    }
}

impl Domu<'_> {
    /// The cause of a problem that is seen on `on`, and the resource that it concerns.
    pub(super) fn cause_of(
        &self,
        on: &DomuOnHost<'_>,
        problem: &Problem,
    ) -> Option<(Cause, Option<ResourceName>)> {
        let here = on.host.clone();
        let (cause, resource) = match problem {
            Problem::LocalDiskFailed(name, _) => (Cause::FailedDisks(here), Some(name)),
            Problem::PeerDiskFailed { resource, peer, .. } => {
                (Cause::FailedDisks(peer.host.clone()?), Some(resource))
            }
            Problem::DrbdDown(name) => (Cause::DrbdDown(here), Some(name)),
            // An outage has no common cause, because the joined text would not tell of it.
            Problem::NotConnected { peer, fix, .. } if !problem.has(Trait::Outage) => match fix {
                LinkFix::RepairLink => {
                    let mut ends = [here, peer.host.clone()?];
                    ends.sort();
                    (Cause::LostLink(ends), None)
                }
                LinkFix::Rebuild(name, host) => (Cause::Blank(host.clone()), Some(name)),
                LinkFix::Failover | LinkFix::Nothing => return None,
            },
            Problem::StandAlone => (Cause::SplitBrain(self.choice_of_side()?), None),
            Problem::StartedElsewhere => (Cause::AwayFromHome, None),
            Problem::CleanupPending { waits_for, .. } => {
                (Cause::WaitsFor(waits_for.clone()?), None)
            }
            Problem::PeerNotNotified(host) => (Cause::WaitsFor(host.clone()), None),
            _ => return None,
        };
        Some((cause, resource.cloned()))
    }
}

/// One problem for each cause, in the order in which the causes first appear. The problems of
/// domUs that read the same count as one cause, too. `reader` is the host that prints them.
pub(crate) fn join_by_cause<'a>(
    problems: impl Iterator<Item = &'a CausedProblem>,
    reader: Option<&HostName>,
) -> Vec<Finding> {
    /// What the problems of a group have in common.
    #[derive(PartialEq, Eq, Hash)]
    enum Bond<'a> {
        Cause(&'a Cause),
        Text(Message),
        Nothing(usize),
    }
    let mut groups: Vec<Vec<&CausedProblem>> = Vec::new();
    let mut positions = HashMap::new();
    for (index, problem) in problems.enumerate() {
        let bond = match (&problem.cause, problem.finding.subject.domu()) {
            (Some((cause, _)), _) => Bond::Cause(cause),
            (None, Some(_)) => Bond::Text(problem.finding.note.to_message()),
            (None, None) => Bond::Nothing(index),
        };
        let position = *positions.entry(bond).or_insert(groups.len());
        match groups.get_mut(position) {
            Some(group) => group.push(problem),
            None => groups.push(vec![problem]),
        }
    }
    groups.iter().map(|group| joined(group, reader)).collect()
}

fn joined(group: &[&CausedProblem], reader: Option<&HostName>) -> Finding {
    let first = group[0];
    let mut joined = first.finding.clone();
    if group.len() == 1 {
        return joined;
    }
    // They are sorted, because every host is to print the same.
    let (mut domus, mut resources) = (BTreeSet::new(), BTreeSet::new());
    let mut severity = joined.severity;
    for CausedProblem { finding, cause } in group {
        domus.extend(finding.subject.domu().cloned());
        resources.extend(cause.as_ref().and_then(|(_, name)| name.as_ref()));
        severity = severity.max(finding.severity);
    }
    let (domus, resources) = (Vec::from_iter(domus), Vec::from_iter(resources));
    let is_of_host = |it: &&&CausedProblem| matches!(it.finding.subject, Subject::Host(_));
    match (group.iter().find(is_of_host), &first.cause) {
        // The problem of the host itself says the most.
        (Some(of_host), _) => joined = of_host.finding.clone(),
        (None, Some((cause, _))) => {
            (joined.subject, joined.note) = cause.describe(domus, &resources)
        }
        (None, None) => joined.subject = Subject::Domus(domus),
    }
    joined.severity = severity;
    if let Some(reader) = reader {
        joined.note = joined.note.for_reader(reader);
    }
    joined
}

impl Cause {
    fn describe(&self, domus: Vec<DomuName>, resources: &[&ResourceName]) -> (Subject, Note) {
        let (names, arguments) = (join(&domus, ", "), join(resources, " "));
        match self {
            Cause::FailedDisks(host) => {
                let attach = format!("drbdadm attach {arguments}");
                let replace = format!("drbdadm create-md {arguments} && {attach}");
                let advice = [
                    Advice::If(msg!("the disk is in order"), attach).on(host),
                    Advice::If(msg!("all these disks have been replaced"), replace).on(host),
                    Advice::rebuild_disks(resources, host),
                ];
                let what = msg!("its disks of these domUs have failed: {}", names);
                (host.into(), Note::new(what, advice))
            }
            Cause::DrbdDown(host) => {
                let what = msg!("DRBD is down for these domUs: {}", names);
                (
                    host.into(),
                    Note::new(what, how_to_bring_up(resources, host)),
                )
            }
            Cause::LostLink([one, other]) => {
                let what = msg!(
                    "DRBD is not connected to {} for these domUs: {}",
                    other,
                    names
                );
                let advice = Advice::Do(msg!("Both hosts are up: repair the link, start nothing."));
                (one.into(), Note::new(what, [advice]))
            }
            Cause::Blank(host) => {
                let what = msg!("blank, without its replicas of: {}", join(resources, ", "));
                let advice = Advice::rebuild_disks(resources, host);
                (host.into(), Note::new(what, [advice]))
            }
            Cause::SplitBrain(choice) => {
                let what = msg!("DRBD is StandAlone, probably a split brain");
                let advice = choice.advice(&join(&domus, " "));
                (Subject::Domus(domus), Note::new(what, advice))
            }
            Cause::AwayFromHome => {
                let advice = OwnCommand::Rebalance.as_fix_if(msg!("they should run at home"));
                let what = msg!("started away from home, as by a failover");
                (Subject::Domus(domus), Note::new(what, [advice]))
            }
            Cause::WaitsFor(host) => {
                let advice = OwnCommand::Rebalance.as_fix().once_host_is_up(host);
                let what = msg!("their cleanup waits for {}", host);
                (Subject::Domus(domus), Note::new(what, [advice]))
            }
            Cause::FailoverObstacle(why, advice) => {
                let what = msg!("would not survive the death of their hosts: {}", why);
                (Subject::Domus(domus), Note::new(what, advice.clone()))
            }
        }
    }
}

impl FailoverRisk {
    /// The cause, which other domUs can have too. `note` is that of this risk.
    pub(crate) fn cause(&self, note: &Note) -> Cause {
        Cause::FailoverObstacle(self.obstacle.why.clone(), note.advice.clone())
    }
}
