//! Why a command of drbdadm failed, from its exit code and the kernel's error number.
//!
//! drbdsetup prints that number as `RES: State change failed: (-N) TEXT` or
//! `RES: Failure: (N) TEXT`. drbdadm returns the exit code of drbdsetup and adds a line of its own.

use super::messages::lines;
use crate::system::{Call, CallError, Output};
use thiserror::Error;

/// A command that failed, perhaps after a part of it was done: 8.4 promotes and demotes volume by
/// volume, and 9 sets options peer by peer. So check the state after an error.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{text}")]
pub struct DrbdCommandError {
    pub kind: DrbdFailureKind,
    /// The command and what it has printed.
    pub(super) text: String,
}

/// The reasons that decide what is done next. The numbers are the kernel's error numbers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DrbdFailureKind {
    /// Another change of state is under way (-18, -19, -23), or the news of the last one has not
    /// reached both hosts yet. Right after a demotion, DRBD may still refuse to promote because the
    /// peer is Primary (-1), or to end dual-primary mode because both are (164).
    Transient,
    /// A program has the device open (-12). DRBD 9 names it.
    HeldOpen,
    /// The data may be old: no UpToDate disk (-2, exit 17), no quorum (-25), or with `fencing` a
    /// peer that cannot be asked (-7).
    DataMayBeOld,
    /// The network address is in use (102). 8.4 also says so if the resource is connected or
    /// connecting already.
    AddressInUse,
    /// drbdadm refuses to touch a connection while this host lacks its address.
    AddressMissing,
    Other,
}

impl From<CallError> for DrbdCommandError {
    /// The error of a command that could not be started, or did not end in time.
    fn from(error: CallError) -> DrbdCommandError {
        let detail = match &error {
            CallError::TimedOut { detail, .. } => lines(detail),
            _ => vec![],
        };
        DrbdCommandError {
            kind: DrbdFailureKind::Other,
            text: [&[error.to_string()], &detail[..]].concat().join("; "),
        }
    }
}

/// Whether a command has succeeded, and if not, why.
pub(crate) fn check_output(call: &Call, output: &Output) -> Result<(), DrbdCommandError> {
    // `secondary`, `disconnect`, `detach` and `down` exit 0 when there is no module (drbdsetup.c,
    // `drbdsetup_main`).
    if output.is_success() && !lacks_module(&output.stderr) {
        return Ok(());
    }
    let text = [lines(&output.stderr), lines(&output.stdout)].concat();
    let ended = output.status;
    Err(DrbdCommandError {
        kind: match (kernel_error_number(&output.stderr), output.code()) {
            (Some(-1 | -18 | -19 | -23 | 164), _) => DrbdFailureKind::Transient,
            (Some(-12), _) => DrbdFailureKind::HeldOpen,
            (Some(-2 | -7 | -25), _) | (None, Some(17)) => DrbdFailureKind::DataMayBeOld,
            (Some(102), _) => DrbdFailureKind::AddressInUse,
            (None, _) if output.stderr.contains(" not found on this host") => {
                DrbdFailureKind::AddressMissing
            }
            _ => DrbdFailureKind::Other,
        },
        text: format!("{call}: {ended}: {}", text.join("; ")),
    })
}

/// Whether a message of 9, 8.4 or 8.3 says that there is no module.
fn lacks_module(stderr: &str) -> bool {
    [
        "Failed to modprobe drbd",
        "Could not stat /proc/drbd",
        "Could not stat(\"/proc/drbd\")",
    ]
    .iter()
    .any(|words| stderr.contains(words))
}

/// The error number of the first message that has one.
fn kernel_error_number(stderr: &str) -> Option<i32> {
    stderr.lines().find_map(|line| {
        let (_, rest) = line
            .split_once("State change failed: (")
            .or_else(|| line.split_once("Failure: ("))?;
        rest.split_once(')')?.0.parse().ok()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::drbd::argv;
    use crate::drbd::testing::recorded;
    use crate::system::fake::exited;

    fn ended(exit: i32, stderr: &str) -> Result<(), DrbdCommandError> {
        let call = argv::change(&["primary", "r0"], argv::ROLE_CHANGE_TIMEOUT);
        check_output(&call, &exited(exit, "", stderr))
    }

    #[test]
    fn every_recorded_failure_has_its_reason() {
        let kind = |exit, name| ended(exit, &recorded(name)).unwrap_err().kind;
        for (exit, name) in [
            (11, "drbdadm-8.4-primary-peer-is-primary.stderr.txt"),
            (11, "drbdadm-9.2-primary-peer-is-primary.stderr.txt"),
            (10, "drbdadm-9.2-net-options-both-primary.stderr.txt"),
        ] {
            assert_eq!(kind(exit, name), DrbdFailureKind::Transient, "{name}");
        }
        for (exit, name) in [
            (17, "drbdadm-8.4-primary-inconsistent.stderr.txt"),
            (17, "drbdadm-9.2-primary-inconsistent.stderr.txt"),
            (11, "drbdadm-9.2-primary-peer-not-outdated.stderr.txt"),
        ] {
            assert_eq!(kind(exit, name), DrbdFailureKind::DataMayBeOld, "{name}");
        }
        let name = "drbdadm-8.4-secondary-held-open.stderr.txt";
        assert_eq!(kind(11, name), DrbdFailureKind::HeldOpen);
        let name = "drbdadm-8.4-connect-connecting-already.stderr.txt";
        assert_eq!(kind(10, name), DrbdFailureKind::AddressInUse);
        for (exit, name) in [
            (10, "drbdadm-8.4-primary-not-up.stderr.txt"),
            (10, "drbdadm-8.4-connect-not-up.stderr.txt"),
            (10, "drbdadm-9.2-secondary-not-up.stderr.txt"),
            (10, "drbdadm-9.2-role-not-up.stderr.txt"),
            (10, "drbdadm-8.4-disconnect-not-connected.stderr.txt"),
            (1, "drbdadm-8.4-primary-not-in-the-file.stderr.txt"),
            (20, "drbdadm-8.3-primary-no-module.stderr.txt"),
            (20, "drbdadm-8.4-primary-no-module.stderr.txt"),
            (20, "drbdadm-9.22-primary-no-module.stderr.txt"),
            // No success.
            (0, "drbdadm-9.22-secondary-no-module-exit-0.stderr.txt"),
        ] {
            assert_eq!(kind(exit, name), DrbdFailureKind::Other, "{name}");
        }
        assert_eq!(
            ended(17, "").unwrap_err().kind,
            DrbdFailureKind::DataMayBeOld
        );
    }

    #[test]
    fn in_9_the_kernel_names_the_openers() {
        let error = ended(11, &recorded("drbdadm-9.2-secondary-held-open.stderr.txt")).unwrap_err();
        assert_eq!(error.kind, DrbdFailureKind::HeldOpen);
        assert_eq!(
            error.to_string(),
            "drbdadm primary r0: exit 11: r0: State change failed: (-12) Device is held open by \
             someone; additional info from kernel:; drbd0 opened by xenwatch (pid 24) at \
             2026-11-23 00:20:31.657; Command 'drbdsetup secondary r0' terminated with exit code 11"
        );
    }

    #[test]
    fn the_other_numbers_of_the_table() {
        for (number, expected) in [
            (-18, DrbdFailureKind::Transient),
            (-19, DrbdFailureKind::Transient),
            (-23, DrbdFailureKind::Transient),
            (-25, DrbdFailureKind::DataMayBeOld),
            (-99, DrbdFailureKind::Other),
        ] {
            let text = format!("r0: State change failed: ({number}) Some text\n");
            assert_eq!(ended(11, &text).unwrap_err().kind, expected, "{number}");
        }
    }

    #[test]
    fn an_unknown_failure_is_quoted_in_full() {
        let error = ended(20, "one\n\n two \n").unwrap_err();
        assert_eq!(error.kind, DrbdFailureKind::Other);
        assert_eq!(error.to_string(), "drbdadm primary r0: exit 20: one; two");
    }

    #[test]
    fn a_warning_with_exit_0_is_a_success() {
        let warning =
            "/etc/drbd.conf:4: in resource web, on alpha:\n\tIP 10.0.0.1 not found on this host.\n";
        assert_eq!(ended(0, warning), Ok(()));
    }
}
