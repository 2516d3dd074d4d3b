//! The hosts that were declared dead, below the table of `status` and in `--json`.

use crate::core::config::file_error::printable;
use crate::core::inventory::Inventory;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::stored::dead_host::DeadHost;
use crate::host::context::Context;
use crate::msg;
use crate::system::To;
use serde::Serialize;
use std::collections::BTreeSet;

/// The most hosts that are named as having made a declaration.
const MAX_NAMED_HOSTS: usize = 3;

/// Prints a line for each host that counts as dead on some of these, with the first declaration.
pub(super) fn print(context: Context<'_>, inventories: &[&Inventory]) {
    let mut declarations: Vec<&DeadHost> =
        inventories.iter().flat_map(|it| &it.dead_hosts).collect();
    declarations.sort_by_key(|dead| dead.since);
    let mut printed = BTreeSet::new();
    for dead in declarations
        .into_iter()
        .filter(|it| printed.insert(&it.host))
    {
        let mut declarers = inventories.to_vec();
        declarers.retain(|inventory| inventory.has_declared_dead(&dead.host));
        let declarers = match declarers.len() {
            ..=MAX_NAMED_HOSTS => Message::plain(join(declarers.iter().map(|it| &it.host), ", ")),
            count => msg!("{} hosts", count),
        };
        let text = msg!(
            "{} counts as dead on {} since {}, by {}: {}",
            dead.host,
            declarers,
            context.console.format_time(dead.since),
            printable(&dead.declared_by),
            printable(&dead.reason)
        );
        // This takes it back on all hosts.
        let take_back = OwnCommand::NotDead(&dead.host).as_fix_if(msg!("that is wrong"));
        context.print_with_advice(To::Err, &text, &[take_back]);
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
            if home.is_none_or(|home| *home == dead.host) {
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
