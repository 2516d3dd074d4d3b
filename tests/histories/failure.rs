//! What the judge has found.

use crate::site::{DOMUS, HOSTS};
use sim::Ran;
use sim::judge::{self, Breach};

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// No domU runs twice. None runs on old data or gets a split brain without a warning.
    Safety,
    /// A command ends, and has done what its exit code says.
    Result,
    /// `--dry-run` and `check` agree with what the command then does.
    Forecast,
    /// What is down is reported, nothing healthy is, and no report is false.
    Truth,
    /// No two commands or hosts contradict each other.
    Agreement,
    /// Receivers end, and a boot finishes what a power failure has interrupted.
    Unattended,
    /// The advice brings every domU home, and leaves nothing behind.
    Advice,
    /// The domUs stay in service without a host that was called dead, or was emptied.
    Service,
    /// While no host reports a problem, any one may die, and a move pages nobody.
    Green,
}

#[derive(Debug, Clone)]
pub struct Failure {
    pub rule: Rule,
    /// One line.
    pub what: String,
    /// The lines of a scenario that show it, after those of the history.
    pub lines: Vec<String>,
    /// The commands that show it.
    pub evidence: Vec<Ran>,
}

pub type Verdict<T = ()> = Result<T, Failure>;

pub fn fail<T>(rule: Rule, what: impl Into<String>, evidence: &[&Ran]) -> Verdict<T> {
    Err(Failure {
        rule,
        what: what.into(),
        lines: Vec::new(),
        evidence: evidence.iter().copied().cloned().collect(),
    })
}

impl From<Breach> for Failure {
    fn from(breach: Breach) -> Failure {
        let rule = match breach.rule {
            judge::Rule::Harm => Rule::Safety,
            judge::Rule::MissingAlarm | judge::Rule::FalseAlarm => Rule::Truth,
            judge::Rule::RefusedAdvice
            | judge::Rule::FailedAdvice
            | judge::Rule::Circle
            | judge::Rule::UnknownCondition
            | judge::Rule::LostCopy => Rule::Advice,
        };
        Failure {
            rule,
            what: breach.what,
            lines: breach.lines,
            evidence: breach.evidence,
        }
    }
}

impl Failure {
    /// The same for failures that differ only in their hosts and domUs.
    pub fn kind(&self) -> String {
        let mut what = self.what.replace("-data", "");
        for host in HOSTS {
            what = what.replace(host, "HOST");
        }
        for domu in DOMUS {
            what = what.replace(domu, "DOMU");
        }
        format!("{:?}: {what}", self.rule)
    }
}
