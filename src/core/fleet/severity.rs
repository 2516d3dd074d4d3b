//! Turns the problems of a domU into [`Diagnostic`]s for monitoring, and decides how urgent each
//! one is: a warning, critical, or unknown.

use super::drbd_column::DrbdHealth;
use super::hosts::Fleet;
use super::location::Domu;
use super::problem::{DomuProblem, LinkFix, Problem};
use super::state_column::DomuState;
use crate::core::advice::Note;
use crate::core::diagnostic::{Diagnostic, Severity, Subject};
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName};

const HOST_UNREACHABLE: &str = "host unreachable";

impl DomuState {
    /// Whether the domU does not run, or nothing shows that it does. A domU that `stop` has
    /// stopped is `Off`, and does not count. `Halted` is a domain that exists but does not run.
    fn may_be_down(&self) -> bool {
        matches!(
            self,
            DomuState::Halted(_)
                | DomuState::Interrupted
                | DomuState::Stopped
                | DomuState::Unreachable
                | DomuState::Unknown
                | DomuState::NotFound
        )
    }
}

impl Problem {
    /// How urgent the problem is, given the `state` of its domU. The problems that are named
    /// below have a fixed severity. Any other is a warning, or critical if the domU may be down.
    pub(crate) fn severity(&self, state: &DomuState) -> Severity {
        match self {
            Problem::ReadError(_) => Severity::Unknown,
            // The hosts answer at different moments, so a migration that ends in between shows the
            // domU on both. The next check tells whether it really runs twice.
            Problem::SeenTwiceWhileMigrating(_) => Severity::Warning,
            Problem::RunningTwice(_)
            | Problem::ProbablyRunningTwice(_)
            | Problem::MayRunTwice(_)
            | Problem::DualPrimary(..)
            | Problem::StandAlone
            | Problem::GenerationsDiffer(_)
            | Problem::SharedSplit(_)
            | Problem::SecondWriter(..)
            | Problem::RunningOnSecondary(_)
            | Problem::NoDiskLeft(_)
            | Problem::NoDiskReached(..)
            | Problem::ResyncSourceLost(_)
            | Problem::OnlyDiskDisconnected(..)
            | Problem::OnlyOlderDisk(..)
            | Problem::NoQuorum { .. }
            | Problem::IoSuspended(..)
            | Problem::NoUplink {
                is_cut_off: true, ..
            }
            | Problem::NotConnected {
                fix: LinkFix::Failover,
                ..
            } => Severity::Critical,
            _ if state.may_be_down() => Severity::Critical,
            _ => Severity::Warning,
        }
    }
}

fn outage(domu: &DomuName, what: &str) -> Diagnostic {
    Diagnostic::new(domu, Severity::Critical, Note::from(Message::plain(what)))
}

impl Fleet {
    /// The outages of the domUs that only hosts without a sign of life have, so that no table shows
    /// them. `counts` selects those hosts.
    pub(crate) fn unseen_outages(&self, counts: impl Fn(&HostName) -> bool) -> Vec<Diagnostic> {
        let mut silent = Vec::new();
        for (host, no_answer) in self.missing_hosts() {
            if no_answer.is_silence() && self.sign_of_life(host).is_none() && counts(host) {
                silent.push(host.clone());
            }
        }
        let domus = self.wanted_domus_without_config(&silent);
        domus
            .iter()
            .map(|domu| outage(domu, HOST_UNREACHABLE))
            .collect()
    }
}

impl DomuProblem {
    /// The problem as a [`Diagnostic`]. `state` is that of its domU, and `reader` is the host on
    /// which it is printed.
    pub(crate) fn diagnostic(&self, state: &DomuState, reader: &HostName) -> Diagnostic {
        // The split brain of a shared resource affects every domU on it, so its subject is DRBD
        // and not this domU.
        let subject = match self.problem {
            Problem::SharedSplit(_) => Subject::Drbd,
            _ => Subject::Domu(self.domu.clone()),
        };
        Diagnostic::new(subject, self.problem.severity(state), self.note(reader))
    }
}

impl Domu<'_> {
    /// All that monitoring is told about the domU.
    pub(crate) fn diagnostics(&self) -> Vec<Diagnostic> {
        let mut diagnostics = Vec::from_iter(self.unreported_outage());
        let state = self.state();
        for found in self.problems() {
            diagnostics.push(found.diagnostic(&state, self.here().host));
        }
        diagnostics
    }

    /// The diagnostic for a domU that is or may be down, if none of its problems says so.
    /// Monitoring must name such a domU all the same.
    ///
    /// Only two states get one. The others in which a domU may be down, such as `Halted` and
    /// `Interrupted`, are left to the rules of `problems`.
    pub(crate) fn unreported_outage(&self) -> Option<Diagnostic> {
        match self.state() {
            // If beta does not answer, that is reported once, for beta, and names none of its
            // domUs. This arm adds a diagnostic for each domU that is or may be there.
            DomuState::Unreachable => Some(outage(&self.name, HOST_UNREACHABLE)),
            DomuState::Stopped if self.is_stop_hidden() => Some(outage(&self.name, "stopped")),
            _ => None,
        }
    }

    /// For a stopped domU: whether other trouble keeps the stop from being reported as a problem.
    ///
    /// `problems` reports a plain stop on a host that can simply start the domU, or else only if it
    /// has found nothing else on the hosts. So if web is down and alpha cannot start it because
    /// DRBD has lost beta, it may report only the lost connection.
    fn is_stop_hidden(&self) -> bool {
        let mut problems = self.problems();
        // This problem is reported for DRBD, so it does not name the domU.
        problems.retain(|found| !matches!(found.problem, Problem::SharedSplit(_)));
        if problems.iter().any(|found| found.problem.is_only_a_stop()) {
            return false;
        }
        let has_other_problem = !problems.is_empty();
        // Without any such trouble, `problems` has passed over the stop on purpose. It does so for
        // a domU that has no disk on DRBD, for example.
        has_other_problem || self.misses_host_or_replica()
    }

    /// Whether the domU's home or a host with its disk has not answered, or DRBD lacks a replica.
    fn misses_host_or_replica(&self) -> bool {
        let mut missing = self.fleet.into_iter().flat_map(Fleet::missing_hosts);
        missing.any(|(host, _)| self.home().is_some_and(|home| home.same_host(host)))
            || self.has_unanswered_disk_host()
            || matches!(
                self.drbd_health(),
                DrbdHealth::NotConnected | DrbdHealth::Degraded
            )
    }
}
