//! Reads the standard error of `xl migrate`, which has the messages of both hosts. The known
//! reasons for a failure also cover `xm migrate` and ssh.
//!
//! These texts are for messages to a person. They do not tell whether the domU runs: "Migration
//! successful." was seen with a split brain and with a dead disk, and the target's part comes from
//! the peer.
//!
//! xl's own texts are the same from 4.1 to 4.22 (`xl_migrate.c`). Lines of the two hosts are in any
//! order, and a text of one host may be in the middle of a line of the other, because libxl writes
//! its messages in several parts.

#[cfg(test)]
pub(crate) mod tests;

use crate::core::protocol::{REFUSAL_PREFIX, without_source_location};
use crate::system::shortened;

/// The line with which xl says that the domU runs on the target. Next, it destroys the old domain.
pub(crate) const TARGET_RUNS_LINE: &str = "migration sender: Target reports successful startup.";

/// The beginning of that line, and of the one that says that the target could not start the domU.
pub(crate) const TARGET_REPORTS_LINE: &str = "migration sender: Target reports ";

/// What xl says if it does not know on which host the domU is.
const STATE_UNDEFINED: &str = "Domain state is now undefined";

/// Whether xl reports a success.
pub(crate) fn is_success(stderr: &str) -> bool {
    stderr.contains("Migration successful.")
}

/// Whether this line means that the target may start the domU from now on: it has all of the
/// memory, and the source knows it.
pub(crate) fn is_handover_line(line: &str) -> bool {
    line.contains("migration sender: Target has acknowledged transfer.")
        || line.contains("migration sender: Giving target permission to start.")
}

/// Whether this line means that the target does not take the domU, and destroys its domain next:
/// `migrate2` has refused it, or libxl could not create it. Only the target creates a domain, and
/// each error of a function `domcreate_…` ends that (`libxl_create.c`).
pub(crate) fn is_target_giving_up_line(line: &str) -> bool {
    let has_creation_failed =
        line.contains("libxl: error: libxl_create.c:") && line.contains(":domcreate_");
    has_creation_failed || line.contains(REFUSAL_PREFIX)
}

/// Whether this line means that the target has unpaused the domU. The target's own line comes
/// first, unless ssh holds it up.
pub(crate) fn is_target_running_line(line: &str) -> bool {
    line.contains("migration target: Domain started success") || line.contains(TARGET_RUNS_LINE)
}

/// Whether the target's sshd closed the connection before the login, so that no xl was started
/// there.
pub(crate) fn was_rejected_by_sshd(stderr: &str) -> bool {
    let hung_up = ["Connection closed by", "Connection reset by"];
    // The banner is the first thing that the receiver sends. xl mentions it if it does not come.
    stderr.contains("banner") && hung_up.iter().any(|text| stderr.contains(text))
}

/// One reason for a failure, and the messages of xl, xm or ssh that show it.
struct KnownFailure {
    /// What the messages mean. Empty where they say it themselves.
    meaning: &'static str,
    /// A part of each message.
    parts: &'static [&'static str],
}

/// The known reasons. The first part that is found counts, so a cause comes before its
/// consequences.
const REASONS: &[KnownFailure] = &[
    KnownFailure {
        meaning: "connection lost after the target was told to start",
        parts: &[STATE_UNDEFINED],
    },
    KnownFailure {
        meaning: "is (xend-relocation-server yes) in its xend-config.sxp?",
        parts: &["can't connect: Connection refused"],
    },
    KnownFailure {
        meaning: "",
        parts: &[
            "can't connect:",
            "Unable to connect to xend",
            "Host key verification failed",
            "Could not resolve hostname",
            "Permission denied (",
            "No route to host",
            "Network is unreachable",
            "Connection refused",
            "Connection timed out",
            "Operation timed out",
            "Unable to negotiate with",
            "Connection closed by",
            "Connection reset by",
        ],
    },
    KnownFailure {
        meaning: "use xm, or stop xend",
        parts: &["xend is running, which may cause"],
    },
    KnownFailure {
        meaning: "a forced command refused on the target, or its shell prints something",
        parts: &["unexpected data instead of"],
    },
    KnownFailure {
        meaning: "the target could not allocate the domU's memory",
        // The last word is "physmap" or "pfns".
        parts: &["Failed to populate p"],
    },
    KnownFailure {
        meaning: "there is not enough free memory",
        parts: &[
            "can't allocate low memory",
            "failed to free memory for the domain",
            "Cannot allocate memory",
            "Not enough ",
            "I need",
        ],
    },
    KnownFailure {
        meaning: "DRBD did not let the disk become Primary (the reason is in /var/log/xen/xen-hotplug.log)",
        parts: &["block-drbd failed", "block-drbd add"],
    },
    KnownFailure {
        // That is, no script `block-drbd`.
        meaning: "drbd-utils since 9.31 has none",
        parts: &["block-drbd: No such file"],
    },
    KnownFailure {
        meaning: "",
        parts: &["already exists ", "Domain with name \""],
    },
    KnownFailure {
        meaning: "the reason is in /var/log/xen",
        parts: &["failed; error detected"],
    },
    KnownFailure {
        meaning: "",
        parts: &["could not be connected", "failed to stat"],
    },
    KnownFailure {
        meaning: "qemu did not start; the reason is in /var/log/xen/qemu-dm-*.log there",
        parts: &["device model: spawn failed"],
    },
    KnownFailure {
        meaning: "the CPU of the target lacks what the domU booted with",
        parts: &["Failed to set CPUID policy"],
    },
    KnownFailure {
        meaning: "Xen cannot migrate a domU with a PCI device, or a PV domU without shadow paging",
        parts: &["Failed to enable logdirty"],
    },
    KnownFailure {
        meaning: "the guest did not suspend",
        parts: &[
            "did not respond to suspend request",
            "failed to suspend at sender",
        ],
    },
    KnownFailure {
        meaning: "",
        parts: &["No config file stored", "is an invalid domain identifier"],
    },
    KnownFailure {
        meaning: "the other host did not start xl",
        parts: &["reading banner from migration receiver stream"],
    },
    KnownFailure {
        meaning: "the target could not start the domU",
        parts: &["Target reports startup failure"],
    },
    KnownFailure {
        meaning: "the connection to the target ended while memory was copied",
        parts: &["truncated reading ipc msg header"],
    },
    KnownFailure {
        meaning: "xl does not know that option",
        parts: &["' not supported."],
    },
];

/// How many characters of a message are quoted.
const MAX_QUOTED: usize = 300;

/// How many characters of a reason from our `block-drbd` are quoted.
const MAX_QUOTED_OF_BLOCK_DRBD: usize = 500;

/// The reason of a failure: its meaning, and the message in brackets. `None` if no message looks
/// like a reason.
pub fn migration_failure_reason(stderr: &str) -> Option<String> {
    // A refusal of `migrate2` on the target comes first: all messages of xl follow from it. Only a
    // domU in an undefined state matters more.
    let is_state_undefined = stderr.contains(STATE_UNDEFINED);
    let all: Vec<&str> = messages(stderr).collect();
    let refused = all.iter().find_map(|it| it.split_once(REFUSAL_PREFIX));
    if let Some((_, reason)) = refused
        && !is_state_undefined
    {
        return Some(format!(
            "the target refused: {}",
            shortened(reason, MAX_QUOTED)
        ));
    }
    // Our block-drbd gives its own reason: `libxl: … script: disk web refused for web: …`.
    if let Some((_, reason)) = all.iter().find_map(|it| it.split_once(" script: disk ")) {
        return Some(format!(
            "disk {}",
            shortened(reason, MAX_QUOTED_OF_BLOCK_DRBD)
        ));
    }
    let find = |text: &str| all.iter().find(|message| message.contains(text));
    for KnownFailure { meaning, parts } in REASONS {
        if let Some(message) = parts.iter().find_map(|part| find(part)) {
            let message = shortened(message, MAX_QUOTED);
            if meaning.is_empty() {
                return Some(message);
            }
            return Some(format!("{meaning} ({message})"));
        }
    }
    // No known reason fits, so quote the first message that looks like an error.
    let error = all.iter().find(|message| message.starts_with("Error: "));
    let error = error.or_else(|| find(": error: "));
    error.map(|message| shortened(message, MAX_QUOTED))
}

/// The messages in the output: its lines, cut in two where a line has texts of both hosts.
fn messages(stderr: &str) -> impl Iterator<Item = &str> {
    stderr
        .split(['\n', '\r'])
        .flat_map(|line| {
            let cut = start_of_second_message(line).unwrap_or(line.len());
            [&line[..cut], &line[cut..]]
        })
        .map(|message| without_source_location(message.trim()))
        .filter(|message| !message.is_empty())
}

/// Where a message of xl begins in the middle of a line, if one does.
fn start_of_second_message(line: &str) -> Option<usize> {
    ["migration sender: ", "migration target: "]
        .into_iter()
        .flat_map(|prefix| line.match_indices(prefix))
        .map(|(start, _)| start)
        .filter(|start| *start > 0)
        .min()
}
