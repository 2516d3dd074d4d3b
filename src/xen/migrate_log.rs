//! Reads the standard error of `xl migrate`, which has the messages of both hosts.
//!
//! These texts are for messages to a person. They do not tell whether the domU runs: "Migration
//! successful." was seen with a split brain and with a dead disk, and the target's part comes from
//! the peer.
//!
//! xl's own texts are the same from 4.1 to 4.22 (`xl_migrate.c`). Lines of the two hosts are in any
//! order, and a text of one host may be in the middle of a line of the other, because libxl writes
//! its messages in several parts.

#[cfg(test)]
pub mod tests;

use crate::core::protocol::{REFUSAL, without_place};
use crate::system::shortened;

/// Whether xl reports a success.
pub fn is_success(stderr: &str) -> bool {
    stderr.contains("Migration successful.")
}

/// From this line on the target may start its copy of the domU: it has all of the memory, and the
/// source knows it.
pub fn hands_over(line: &str) -> bool {
    line.contains("migration sender: Target has acknowledged transfer.")
        || line.contains("migration sender: Giving target permission to start.")
}

/// Whether the target's sshd closed the connection before the login, so that no xl was started
/// there.
pub fn was_turned_away(stderr: &str) -> bool {
    let hung_up = ["Connection closed by", "Connection reset by"];
    stderr.contains("banner") && hung_up.iter().any(|text| stderr.contains(text))
}

/// What the messages of xl, xm and ssh mean where they do not say it themselves, and after each `|` a
/// part of such a message. The first part that is found counts, so a cause comes before its
/// consequences.
const REASONS: &str = "\
connection lost after the target was told to start|Domain state is now undefined
is (xend-relocation-server yes) in its xend-config.sxp?|can't connect: Connection refused
|can't connect:|Unable to connect to xend|Host key verification failed|Could not resolve hostname
|Permission denied (|No route to host|Network is unreachable|Connection refused
|Connection timed out|Operation timed out|Unable to negotiate with
|Connection closed by|Connection reset by
use xm, or stop xend|xend is running, which may cause
a forced command refused on the target, or its shell prints something|unexpected data instead of
not enough free memory on the target|Failed to populate p
there is not enough free memory|can't allocate low memory|failed to free memory for the domain\
|Cannot allocate memory|Not enough |I need
DRBD did not let the disk become Primary (the reason is in /var/log/xen/xen-hotplug.log)\
|block-drbd failed|block-drbd add
drbd-utils since 9.31 has none|block-drbd: No such file
|already exists |Domain with name \"
the reason is in /var/log/xen|failed; error detected
|could not be connected|failed to stat
a PV guest needs shadow paging for a live migration|Failed to enable logdirty
the guest did not suspend|did not respond to suspend request|failed to suspend at sender
|No config file stored|is an invalid domain identifier
the other host did not start xl|reading banner from migration receiver stream
the target could not start its copy|Target reports startup failure
the connection to the target ended while memory was copied|truncated reading ipc msg header
xl does not know that option|' not supported.";

/// The reason of a failure: its meaning, and the message in brackets. `None` if no message looks
/// like a reason.
pub fn why(stderr: &str) -> Option<String> {
    // A refusal of `migrate2` on the target comes first: all messages of xl follow from it.
    let refused = messages(stderr).find_map(|message| message.split_once(REFUSAL));
    if let Some((_, reason)) = refused.filter(|_| !stderr.contains("Domain state is now undefined"))
    {
        return Some(format!("the target refused: {}", shortened(reason, 300)));
    }
    // Our block-drbd gives its own reason.
    if let Some((_, reason)) = messages(stderr).find_map(|m| m.split_once(" script: disk ")) {
        return Some(format!("disk {}", shortened(reason, 500)));
    }
    let find = |text: &str| messages(stderr).find(|message| message.contains(text));
    for line in REASONS.lines() {
        let (meaning, parts) = line.split_once('|').unwrap_or_default();
        if let Some(message) = parts.split('|').find_map(find) {
            let message = shortened(message, 300);
            return Some(match meaning.is_empty() {
                true => message,
                false => format!("{meaning} ({message})"),
            });
        }
    }
    let error = messages(stderr).find(|message| message.starts_with("Error: "));
    let error = error.or_else(|| find(": error: "));
    error.map(|message| shortened(message, 300))
}

/// The lines, and where a line has texts of both hosts, its parts.
fn messages(stderr: &str) -> impl Iterator<Item = &str> {
    stderr
        .split(['\n', '\r'])
        .flat_map(|line| {
            let cut = ["migration sender: ", "migration target: "]
                .iter()
                .filter_map(|text| {
                    line.match_indices(text)
                        .map(|(at, _)| at)
                        .find(|at| *at > 0)
                })
                .min()
                .unwrap_or(line.len());
            [&line[..cut], &line[cut..]]
        })
        .map(|message| without_place(message.trim()))
        .filter(|message| !message.is_empty())
}
