//! The operator's consent to old data, which decides the hosts that an orphan may go to.

use crate::core::report::names::{DomuName, add_missing};

/// The domUs that may start on old or doubtful data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Consent {
    /// `--accept-old-data`.
    All,
    /// Those that a question has named, and to which a person has said yes.
    Named(Vec<DomuName>),
}

impl Consent {
    pub(crate) const NONE: Consent = Consent::Named(Vec::new());

    pub(crate) fn covers(&self, domu: &DomuName) -> bool {
        match self {
            Consent::All => true,
            Consent::Named(domus) => domus.contains(domu),
        }
    }

    pub(crate) fn add(&mut self, more: &[DomuName]) {
        if let Consent::Named(domus) = self {
            add_missing(domus, more.iter().cloned());
        }
    }
}
