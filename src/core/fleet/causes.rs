//! Joins the problems that have one cause, so that `status` reports each cause once, with one fix.

use super::disk_diagnosis::ChoiceOfSide;
use super::problem::{DomuProblem, PeerName};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::{Finding, Severity, Subject};
use crate::core::report::names::{DomuName, HostName, ResourceName, join, unique};
use crate::msg;

/// What several domUs can suffer from, although their problems read differently.
#[derive(Debug, Clone, PartialEq, Eq)]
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
    /// They would not survive the death of their hosts, for this reason.
    FailoverObstacle(Note),
}

/// A [`Cause`] as the host with the problem sees it.
#[derive(Debug, Clone, Copy)]
pub(super) enum SeenCause<'a> {
    FailedDisk,
    FailedDiskOf(&'a PeerName),
    DrbdDown,
    LostLink(&'a PeerName),
    Blank(&'a HostName, &'a ResourceName),
    StartedAway,
    WaitsFor(&'a HostName),
}

/// A problem, with its cause if that is one of [`Cause`], and the resource that it concerns.
#[derive(Debug, Clone)]
pub(crate) struct CausedProblem {
    pub finding: Finding,
    pub cause: Option<(Cause, Option<ResourceName>)>,
}

impl DomuProblem {
    pub(crate) fn cause(&self) -> Option<(Cause, Option<ResourceName>)> {
        // The usual fix is not safe for this domU, or not yet due.
        if self.deferred_to.is_some() || self.would_bridge_a_split || self.connect_refusal.is_some()
        {
            return None;
        }
        if let Some(choice) = &self.choice_of_side {
            return Some((Cause::SplitBrain(choice.clone()), None));
        }
        let host = self.host.clone();
        let traits = self.problem.traits();
        let cause = match traits.cause? {
            SeenCause::FailedDisk => Cause::FailedDisks(host),
            SeenCause::FailedDiskOf(peer) => Cause::FailedDisks(peer.host.clone()?),
            SeenCause::DrbdDown => Cause::DrbdDown(host),
            SeenCause::LostLink(peer) => {
                let mut ends = [host, peer.host.clone()?];
                ends.sort();
                Cause::LostLink(ends)
            }
            SeenCause::Blank(blank, name) => {
                return Some((Cause::Blank(blank.clone()), Some(name.clone())));
            }
            SeenCause::StartedAway => Cause::AwayFromHome,
            SeenCause::WaitsFor(absent) => Cause::WaitsFor(absent.clone()),
        };
        let resource = traits.resource_to_attach.or(traits.resource_to_connect);
        Some((cause, resource.cloned()))
    }
}

/// One problem for each cause, in the order in which the causes first appear. The problems of
/// domUs that read the same count as one cause, too. `reader` is the host that prints them.
pub(crate) fn join_by_cause(problems: &[CausedProblem], reader: &HostName) -> Vec<CausedProblem> {
    let mut groups: Vec<Vec<&CausedProblem>> = Vec::new();
    for problem in problems {
        match groups
            .iter_mut()
            .find(|group| have_one_cause(group[0], problem))
        {
            Some(group) => group.push(problem),
            None => groups.push(vec![problem]),
        }
    }
    groups.iter().map(|group| joined(group, reader)).collect()
}

fn have_one_cause(one: &CausedProblem, other: &CausedProblem) -> bool {
    match (&one.cause, &other.cause) {
        (Some((cause, _)), Some((other_cause, _))) => cause == other_cause,
        (None, None) => {
            let (one, other) = (&one.finding, &other.finding);
            one.subject.domu().is_some() && other.subject.domu().is_some() && one.note == other.note
        }
        _ => false,
    }
}

fn joined(group: &[&CausedProblem], reader: &HostName) -> CausedProblem {
    let first = group[0];
    if group.len() == 1 {
        return first.clone();
    }
    let findings = group.iter().map(|problem| &problem.finding);
    let severity = findings
        .clone()
        .map(|it| it.severity)
        .max()
        .unwrap_or(Severity::Warning);
    let mut domus = unique(findings.filter_map(|it| it.subject.domu().cloned()));
    let mut resources = unique(
        group
            .iter()
            .filter_map(|problem| problem.cause.as_ref()?.1.as_ref()),
    );
    // Every host is to print the same.
    domus.sort();
    resources.sort();
    let mut findings = group.iter().map(|problem| &problem.finding);
    let of_host = findings.find(|it| matches!(it.subject, Subject::Host(_)));
    // The problem of the host itself says the most.
    let mut finding = of_host.unwrap_or(&first.finding).clone();
    finding.severity = severity;
    match (of_host, &first.cause) {
        (Some(_), _) => {}
        (None, Some((cause, _))) => {
            (finding.subject, finding.note) = cause.describe(domus, &resources)
        }
        (None, None) => finding.subject = Subject::Domus(domus),
    }
    for advice in &mut finding.note.advice {
        *advice = advice.as_seen_from(reader);
    }
    CausedProblem {
        finding,
        cause: first.cause.clone(),
    }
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
                (
                    host.into(),
                    Note::new(
                        msg!("its disks of these domUs have failed: {}", names),
                        advice,
                    ),
                )
            }
            Cause::DrbdDown(host) => {
                let up = Advice::Fix(format!("drbdadm up {arguments}"));
                let advice = [
                    up.on(host),
                    Advice::bring_up_on_new_disks(resources).on(host),
                    Advice::rebuild_disks(resources, host),
                ];
                (
                    host.into(),
                    Note::new(msg!("DRBD is down for these domUs: {}", names), advice),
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
                (
                    Subject::Domus(domus),
                    Note::new(msg!("started away from home, as by a failover"), [advice]),
                )
            }
            Cause::WaitsFor(host) => {
                let advice = OwnCommand::Rebalance.as_fix().once_host_is_up(host);
                (
                    Subject::Domus(domus),
                    Note::new(msg!("their cleanup waits for {}", host), [advice]),
                )
            }
            Cause::FailoverObstacle(why) => {
                let what = msg!("would not survive the death of their hosts: {}", why.what);
                (Subject::Domus(domus), Note::new(what, why.advice.clone()))
            }
        }
    }
}
