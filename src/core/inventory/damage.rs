//! The files that xen-drbd keeps beside the record, and what it means if one cannot be read.
//!
//! `status` reports such a file as a [`DamagedFile`]: what is wrong, what is lost meanwhile, and
//! how to mend it.

use crate::core::inventory::{HostProblem, ProblemKind};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::msg;
use serde::{Deserialize, Serialize};

/// A file that exists, and cannot be read or understood.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedFile {
    pub path: String,
    #[serde(flatten)]
    pub problem: HostProblem,
}

impl DamagedFile {
    /// `loss` says what is lost while the file is damaged. Unless it has advice, the file is only
    /// to be moved away.
    pub(crate) fn new(path: &str, why: &Message, mut loss: Note) -> DamagedFile {
        let what = msg!("{} is damaged ({}): {}", path, why, loss.what);
        let move_away = Advice::Fix(format!("mv {path} {path}.damaged"));
        let advice = loss.advice.pop().unwrap_or(move_away);
        DamagedFile {
            path: path.to_string(),
            problem: HostProblem::new(ProblemKind::DamagedFile, what, Some(advice)),
        }
    }
}
