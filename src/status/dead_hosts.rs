//! The hosts that were declared dead, below the table of `status` and in `--json`.

use crate::core::command::OwnCommand;
use crate::core::file_error::printable;
use crate::core::inventory::Inventory;
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::host::context::Context;
use crate::msg;
use crate::system::To;
use serde::Serialize;

/// Prints a line for each host that counts as dead. `reader` is the host on which it is printed.
pub(super) fn print(context: Context<'_>, inventory: &Inventory, reader: &HostName) {
    for dead in &inventory.dead_hosts {
        let text = msg!(
            "{} counts as dead on {} since {}, by {}: {}",
            dead.host,
            inventory.host,
            context.console.format_time(dead.since),
            printable(&dead.declared_by),
            printable(&dead.reason)
        );
        let take_back = OwnCommand::NotDead(&dead.host).as_fix_if(msg!("that is wrong"));
        let advice = take_back.on(&inventory.host);
        context
            .console
            .print_with_advice(To::Err, &text, &[advice.as_seen_from(reader)], 2);
    }
}

/// A host that counts as dead, in `--json`.
#[derive(Serialize)]
pub(super) struct DeadHostJson<'a> {
    host: &'a HostName,
    since: String,
    by: &'a str,
    reason: &'a str,
    /// The resources for which the host counts as dead.
    resources: Vec<&'a ResourceName>,
    /// The domUs that were taken over from this host, or from a home that is not known.
    taken_over: Vec<&'a DomuName>,
}

pub(super) fn json(inventory: &Inventory) -> Vec<DeadHostJson<'_>> {
    let mut hosts = Vec::new();
    for dead in &inventory.dead_hosts {
        let mut taken_over = Vec::new();
        for (domu, takeover) in inventory.taken_over.iter() {
            let home = takeover.home.as_ref();
            if home.is_none_or(|home| home.same_host(&dead.host)) {
                taken_over.push(domu);
            }
        }
        hosts.push(DeadHostJson {
            host: &dead.host,
            since: dead.since.to_string(),
            by: &dead.declared_by,
            reason: &dead.reason,
            resources: dead.disks.keys().collect(),
            taken_over,
        });
    }
    hosts
}
