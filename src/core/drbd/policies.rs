//! How DRBD resolves a split brain by itself (`drbd_receiver.c`, `drbd_asb_recover_0p` to `_2p`).

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The options that hold the policy for a split brain with no Primary, with one, and with two.
pub(crate) const AFTER_SB: [&str; 3] = ["after-sb-0pri", "after-sb-1pri", "after-sb-2pri"];

const DEFAULT: &str = "disconnect";

/// The `after-sb` options of a connection that differ from DRBD's default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitBrainPolicies(BTreeMap<String, String>);

impl SplitBrainPolicies {
    /// Reads the policies with a function that looks up an option by its name.
    pub(crate) fn read<'a>(value_of: impl Fn(&'static str) -> Option<&'a str>) -> Self {
        let mut policies = BTreeMap::new();
        for option in AFTER_SB {
            if let Some(policy) = value_of(option).filter(|policy| *policy != DEFAULT) {
                policies.insert(option.to_string(), policy.to_string());
            }
        }
        SplitBrainPolicies(policies)
    }

    pub(crate) fn is_default(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn get(&self, option: &str) -> &str {
        self.0.get(option).map_or(DEFAULT, String::as_str)
    }

    /// Whether the policy of this option can discard the changes of a host that has written. A
    /// policy that we do not know counts as one that can.
    pub(crate) fn can_discard_changes(&self, option: &str) -> bool {
        let policy = match self.get(option) {
            // These two follow the policy for no Primary.
            "consensus" | "violently-as0p" => self.get(AFTER_SB[0]),
            policy => policy,
        };
        !matches!(policy, DEFAULT | "discard-zero-changes")
    }
}
