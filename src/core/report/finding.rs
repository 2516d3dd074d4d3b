//! What `status`, `where`, `check` and `explain` find, and why a command is refused. Their tables,
//! Nagios, the metrics, `--notify` and the JSON of `check` are views of it.

use crate::core::report::advice::Note;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, join};
use crate::core::report::table_cell::Color;
use crate::msg;
use serde::Serialize;
use std::fmt;

/// One thing that was found: what it is about, how urgent it is, and what to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Finding {
    /// Its kind, as a word that no release changes. Code and scripts go by this, never by the note.
    pub code: &'static str,
    pub subject: Subject,
    pub severity: Severity,
    pub note: Note,
}

/// What a finding is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Subject {
    Host(HostName),
    Domu(DomuName),
    Domus(Vec<DomuName>),
    AllDomus,
    /// The migration of a domU to a host.
    Migration(DomuName, HostName),
    /// The way back of a domU from a host.
    Return(DomuName, HostName),
    /// A Xen domain or a DRBD resource, by its own name: there may be no domU for it.
    DomainOrResource(String),
    /// Resources that belong to no single domU.
    Drbd,
    /// The cluster of `setup ALL --cluster`.
    Cluster,
    /// The evacuation at this host's shutdown.
    Shutdown,
    /// A file, by the word that `check --json` has for it, such as `settings`. The finding's
    /// note begins with the file's path, so the headline does not name the subject.
    File(&'static str),
    /// A place in a file, as `PATH:LINE:COLUMN`.
    PlaceInFile(String),
    /// This program could not do its work.
    Program,
}

/// How urgent something is, in the terms of monitoring systems. The least urgent comes first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Severity {
    Ok,
    /// Every domU does its work, and something needs attention.
    Warning,
    /// Something could not be inspected.
    Unknown,
    /// A domU is down, its data is in danger, or `check` finds that it could not migrate.
    Critical,
}

impl Severity {
    pub(crate) fn color(self) -> Color {
        match self {
            Severity::Ok => Color::Green,
            Severity::Warning | Severity::Unknown => Color::Yellow,
            Severity::Critical => Color::Red,
        }
    }
}

impl Finding {
    pub(crate) fn new(
        subject: impl Into<Subject>,
        code: &'static str,
        severity: Severity,
        note: impl Into<Note>,
    ) -> Finding {
        Finding {
            code,
            subject: subject.into(),
            severity,
            note: note.into(),
        }
    }

    pub(crate) fn warning(
        subject: impl Into<Subject>,
        code: &'static str,
        note: impl Into<Note>,
    ) -> Finding {
        Finding::new(subject, code, Severity::Warning, note)
    }

    pub(crate) fn critical(subject: impl Into<Subject>, code: &'static str, note: Note) -> Finding {
        Finding::new(subject, code, Severity::Critical, note)
    }

    /// The subject and what is wrong with it, without the advice.
    pub(crate) fn headline(&self) -> Message {
        match self.subject {
            Subject::File(_) | Subject::Program => self.note.what.clone(),
            _ => msg!("{}: {}", self.subject, self.note.what),
        }
    }
}

impl Subject {
    /// The domU, if the subject is a single one or its migration.
    pub(crate) fn domu(&self) -> Option<&DomuName> {
        match self {
            Subject::Domu(domu) | Subject::Migration(domu, _) | Subject::Return(domu, _) => {
                Some(domu)
            }
            _ => None,
        }
    }
}

/// This spelling is also used in `check --json`, and for the keys in the file of `--notify`.
impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Subject::Host(host) => write!(f, "{host}"),
            Subject::Domu(domu) => write!(f, "{domu}"),
            Subject::Domus(domus) => f.write_str(&join(domus, ", ")),
            Subject::AllDomus => f.write_str("ALL"),
            Subject::Migration(domu, to) => write!(f, "{domu} -> {to}"),
            Subject::Return(domu, from) => write!(f, "{domu} <- {from}"),
            Subject::DomainOrResource(name) | Subject::PlaceInFile(name) => f.write_str(name),
            Subject::Drbd => f.write_str("DRBD"),
            Subject::Cluster => f.write_str("cluster"),
            Subject::Shutdown => f.write_str("shutdown"),
            Subject::File(word) => f.write_str(word),
            Subject::Program => f.write_str("xen-migrate"),
        }
    }
}

impl From<&HostName> for Subject {
    fn from(host: &HostName) -> Subject {
        Subject::Host(host.clone())
    }
}

impl From<&DomuName> for Subject {
    fn from(domu: &DomuName) -> Subject {
        Subject::Domu(domu.clone())
    }
}

/// Lets [`Finding::new`] take a borrowed subject, like a borrowed name.
impl From<&Subject> for Subject {
    fn from(subject: &Subject) -> Subject {
        subject.clone()
    }
}
