//! Builds the command lines of `drbdadm` and `drbdsetup`, each as a [`Call`] with a time limit.
//! Nothing is run here.
//!
//! drbdadm has time limits of its own, but they depend on its version, and can be long: it waits
//! 121 s for a promotion on 8.3, and up to 600 s in later versions. So they are not relied on.

use crate::core::drbd::{DrbdVersion, Options};
use crate::core::report::names::ResourceName;
use crate::drbd::command_error::{DrbdCommandError, DrbdFailureKind};
use crate::drbd::show::strength;
use crate::system::{Call, Query};
use std::time::Duration;

/// The time limit of queries; drbdadm itself ends the short ones after 5 s.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// The time limit of changes to options and connections: the kernel may have to ask the peer.
pub(super) const CHANGE_TIMEOUT: Duration = Duration::from_secs(30);
/// The time limit of role changes: the kernel tries again after its ping timeout, and fencing
/// handlers run meanwhile.
pub(super) const ROLE_CHANGE_TIMEOUT: Duration = Duration::from_secs(150);

/// The call that prints the present state, and then every change until it is killed.
pub fn events2() -> Call {
    Call::new("drbdsetup", ["events2"]).without_time_limit()
}

/// The call that prints all of drbd.conf. With `--dry-run`, each resource has the options that it
/// inherits from `common`, and the replication addresses need not be up.
pub fn dump_xml() -> Query {
    Query::new("drbdadm", ["dump-xml", "--dry-run"]).with_time_limit(QUERY_TIMEOUT)
}

/// The call that prints the options in force for every resource that is up (8.4 and 9;
/// drbdsetup(8), `show`).
pub(crate) fn show_all() -> Query {
    Query::new("drbdsetup", ["show"]).with_time_limit(QUERY_TIMEOUT)
}

/// A call of `drbdadm` that changes something.
pub(super) fn change(args: &[&str], limit: Duration) -> Call {
    change_by("drbdadm", args, limit)
}

/// A call of any program that changes something.
pub(super) fn change_by(program: &str, args: &[&str], limit: Duration) -> Call {
    let call = Call::new(program, args.iter().copied());
    call.with_time_limit(limit).marked_as_change()
}

/// The calls that change the options from `present` to `wanted`; none when they are the same.
///
/// On 8.4 `fencing` is strengthened before two Primaries are allowed, and weakened after they are
/// forbidden. On 8.3 neither option can be changed at run time, so the error says what to put into
/// drbd.conf.
pub fn set_options(
    version: DrbdVersion,
    resource: &ResourceName,
    wanted: &Options,
    present: &Options,
) -> Result<Vec<Call>, DrbdCommandError> {
    if wanted == present {
        return Ok(vec![]);
    }
    let (fencing, two_primaries) = flags(wanted);
    let name = resource.as_str();
    match version {
        DrbdVersion::V9 => Ok(vec![net_options(name, wanted)]),
        DrbdVersion::V83 => {
            // 8.3 has no `allow-two-primaries no;`: to switch it off, the option must be removed.
            let net = if wanted.two_primaries {
                "net { allow-two-primaries; }"
            } else {
                "net { } without allow-two-primaries"
            };
            let fencing = &wanted.fencing;
            Err(DrbdCommandError {
                kind: DrbdFailureKind::Other,
                text: format!(
                    "DRBD 8.3 takes these options from drbd.conf only: resource {resource} {{ \
                     disk {{ fencing {fencing}; }} {net} }}, then drbdadm adjust {resource}"
                ),
            })
        }
        DrbdVersion::V84 => {
            let mut calls = vec![];
            if wanted.fencing != present.fencing {
                // This sets it for all volumes, on this host only.
                calls.push(change(&["disk-options", &fencing, name], CHANGE_TIMEOUT));
            }
            if wanted.two_primaries != present.two_primaries {
                // A connected peer gets the same setting.
                let words = ["net-options", two_primaries, name];
                calls.push(change(&words, CHANGE_TIMEOUT));
            }
            let weakens_fencing = strength(&wanted.fencing) < strength(&present.fencing);
            if weakens_fencing && !wanted.two_primaries {
                // Forbid two Primaries first.
                calls.reverse();
            }
            Ok(calls)
        }
    }
}

/// The call that sets the net options on DRBD 9. `target` is `RESOURCE` or `RESOURCE:HOST`. Both
/// options are in one call, because each call of drbdadm also resets the other options to those of
/// drbd.conf.
pub(super) fn net_options(target: &str, wanted: &Options) -> Call {
    let (fencing, two_primaries) = flags(wanted);
    let words = ["net-options", &fencing, two_primaries, target];
    change(&words, CHANGE_TIMEOUT)
}

/// The same for one peer, without drbdadm.
pub(super) fn net_options_of_node(
    resource: &ResourceName,
    node_id: &str,
    wanted: &Options,
) -> Call {
    let (fencing, two_primaries) = flags(wanted);
    let name = resource.as_str();
    let words = ["net-options", name, node_id, &fencing, two_primaries];
    change_by("drbdsetup", &words, CHANGE_TIMEOUT)
}

/// The command-line flags for `fencing` and for `allow-two-primaries`, in that order.
fn flags(options: &Options) -> (String, &'static str) {
    let two_primaries = if options.two_primaries {
        "--allow-two-primaries=yes"
    } else {
        "--allow-two-primaries=no"
    };
    (format!("--fencing={}", options.fencing), two_primaries)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drbd::testing::{FENCED_PAIR, OPEN, PROTECTED, r0};

    fn set(version: DrbdVersion, wanted: &Options, present: &Options) -> Vec<String> {
        set_options(version, &r0(), wanted, present)
            .unwrap()
            .iter()
            .map(Call::to_string)
            .collect()
    }

    #[test]
    fn in_9_both_options_are_in_every_call() {
        let both = ["drbdadm net-options --fencing=resource-only --allow-two-primaries=no r0"];
        assert_eq!(set(DrbdVersion::V9, &PROTECTED, &OPEN), both);
        assert_eq!(
            set(DrbdVersion::V9, &PROTECTED, &FENCED_PAIR),
            both,
            "also when one is right already"
        );
        assert!(set(DrbdVersion::V9, &PROTECTED, &PROTECTED).is_empty());
    }

    #[test]
    fn in_84_only_what_differs_is_set_and_what_protects_comes_first() {
        assert_eq!(
            set(DrbdVersion::V84, &PROTECTED, &OPEN),
            [
                "drbdadm disk-options --fencing=resource-only r0",
                "drbdadm net-options --allow-two-primaries=no r0"
            ]
        );
        assert_eq!(
            set(DrbdVersion::V84, &FENCED_PAIR, &PROTECTED),
            ["drbdadm net-options --allow-two-primaries=yes r0"]
        );
        assert_eq!(
            set(DrbdVersion::V84, &Options::default(), &FENCED_PAIR),
            [
                "drbdadm net-options --allow-two-primaries=no r0",
                "drbdadm disk-options --fencing=dont-care r0"
            ]
        );
        assert!(set(DrbdVersion::V84, &OPEN, &OPEN).is_empty());
    }

    #[test]
    fn in_83_the_lines_of_the_file_are_named_unless_they_are_there() {
        assert!(set(DrbdVersion::V83, &PROTECTED, &PROTECTED).is_empty());
        let refusal =
            set_options(DrbdVersion::V83, &r0(), &PROTECTED, &Options::default()).unwrap_err();
        let text = refusal.to_string();
        assert!(
            text.contains("fencing resource-only;") && text.contains("without allow-two-primaries"),
            "{text}"
        );
        assert!(text.ends_with("then drbdadm adjust r0"), "{text}");
    }
}
