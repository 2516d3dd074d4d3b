//! The options of a resource that a guest has to itself. `disk add` writes them, and `setup` adds
//! them to a resource that lacks them.

use super::rate_options::undecided_options;
use crate::core::drbd::terms::{HMAC_ALGORITHM, HMAC_OPTION, SECRET_OPTION, VERIFY_OPTION};
use crate::core::drbd::{DrbdVersion, Fencing};
use std::collections::BTreeMap;

pub(crate) const FENCING_OPTION: &str = "fencing";
pub(crate) const HANDLERS: [&str; 2] = ["fence-peer", "after-resync-target"];

#[derive(Clone)]
pub(crate) struct OwnOption {
    pub section: &'static str,
    pub name: &'static str,
    /// Without quotes.
    pub value: String,
}

impl OwnOption {
    pub(crate) fn new(section: &'static str, name: &'static str, value: &str) -> OwnOption {
        OwnOption {
            section,
            name,
            value: value.to_string(),
        }
    }

    /// The statement in drbd.conf, without its `;`.
    pub(crate) fn statement(&self) -> String {
        format!("{} {}", self.name, value_in_file(self.name, &self.value))
    }
}

/// A value as drbd.conf needs it.
pub(crate) fn value_in_file(name: &str, value: &str) -> String {
    if HANDLERS.contains(&name) || [HMAC_OPTION, SECRET_OPTION].contains(&name) {
        return format!("\"{}\"", value.replace('\\', "\\\\").replace('"', "\\\""));
    }
    value.to_string()
}

/// The parser of each version refuses all of drbd.conf if `fencing` is in the other's section.
pub(crate) fn fencing_section(version: Option<DrbdVersion>) -> &'static str {
    match version {
        Some(DrbdVersion::V9) => "net",
        _ => "disk",
    }
}

/// The options by which the peers authenticate each other.
pub(crate) fn authentication(secret: &str) -> [OwnOption; 2] {
    [
        OwnOption::new("net", HMAC_OPTION, HMAC_ALGORITHM),
        OwnOption::new("net", SECRET_OPTION, secret),
    ]
}

pub(crate) fn verification() -> OwnOption {
    OwnOption::new("net", VERIFY_OPTION, "crc32c")
}

pub(crate) fn fencing(version: Option<DrbdVersion>, policy: &Fencing) -> OwnOption {
    let section = fencing_section(version);
    OwnOption::new(section, FENCING_OPTION, &policy.to_string())
}

/// The options that `check`, the cluster or a resync would miss, apart from the [`authentication`].
/// What is `given` already is left out, so that the operator can still change it in one place,
/// unless its value endangers a guest. `handler_program` is the path of xen-drbd in a cluster.
pub(crate) fn options(
    version: Option<DrbdVersion>,
    handler_program: Option<&str>,
    given: &BTreeMap<String, String>,
) -> Vec<OwnOption> {
    let value_of = |name: &str| given.get(name).map(String::as_str);
    let mut options = vec![OwnOption::new("net", "protocol", "C")];
    if value_of("wfc-timeout").is_none() {
        options.push(OwnOption::new("startup", "wfc-timeout", "60"));
    }
    if value_of(VERIFY_OPTION).is_none() {
        options.push(verification());
    }
    for option in undecided_options(version, |name| given.contains_key(name)) {
        options.push(OwnOption::new(option.section, option.name, option.ours));
    }
    if value_of("allow-two-primaries").is_some() {
        options.push(OwnOption::new("net", "allow-two-primaries", "no"));
    }
    // With any other value, DRBD would discard the data of one side by itself.
    for policy in [
        "after-sb-0pri",
        "after-sb-1pri",
        "after-sb-2pri",
        "rr-conflict",
    ] {
        if value_of(policy).is_some() {
            options.push(OwnOption::new("net", policy, "disconnect"));
        }
    }
    let has_fencing = |it: &str| Fencing::from(it).prevents_lone_promotion();
    if let Some(program) = handler_program {
        options.extend(for_cluster(version, program));
    } else if !value_of(FENCING_OPTION).is_some_and(has_fencing) {
        options.push(fencing(version, &Fencing::ResourceOnly));
    }
    options.retain(|it| value_of(it.name) != Some(&it.value));
    options
}

/// With these, DRBD holds back a guest's writes until the cluster has dealt with a lost standby.
pub(crate) fn for_cluster(version: Option<DrbdVersion>, program: &str) -> [OwnOption; 3] {
    let [fence_peer, after_resync] =
        HANDLERS.map(|name| OwnOption::new("handlers", name, &format!("{program} {name}")));
    [
        fencing(version, &Fencing::Stonith),
        fence_peer,
        after_resync,
    ]
}

/// Whether this is the command of one of our [`HANDLERS`], wherever xen-drbd is installed.
pub(crate) fn is_our_handler(handler: &str, command: &str) -> bool {
    command.trim_end().ends_with(&format!("xen-drbd {handler}"))
}
