//! Chooses the hosts that `check` asks, and asks them in parallel about the checked domUs.

use super::domus::host_of_state_entry;
use super::views::views_in;
use crate::check::decide::CheckedDomu;
use crate::cli::status::CheckArgs;
use crate::core::fleet::model::HostAnswer;
use crate::core::inventory::{Inventory, InventoryScope};
use crate::core::protocol::scope_word;
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::stored::state_file::MigrationState;
use crate::fleet::{self, FleetRequest, WithoutKey};
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;

/// The length of all names in one request. A request has at most 4096 characters, and other words
/// before the names.
const MAX_NAMES_LENGTH: usize = 3500;

/// Asks `--peer` alone, or else the hosts of [`hosts_to_ask`]. If one of those has passed a domU on
/// to a third host, that host is asked too.
pub(super) fn ask(
    context: Context<'_>,
    host_state: &HostState,
    here: &Inventory,
    domus: &[CheckedDomu],
    args: &CheckArgs,
    checks_all: bool,
) -> Vec<HostAnswer> {
    let request = FleetRequest::new(request_scopes(here), WithoutKey::AskNobody);
    if let Some(peer) = &args.peer {
        let hosts = vec![peer.clone()];
        return fleet::ask_transitively(context.system, here, hosts, &request, |_| vec![]);
    }
    let needed = hosts_to_ask(host_state, here, domus, checks_all);
    // A third replica need not be in the table, nor accept the key. But its drbd.conf must agree.
    let mut optional = Vec::new();
    if checks_all {
        for replica in views_in(here).iter().flat_map(|it| &it.replicas) {
            for link in replica.links() {
                optional.extend(link.connected_host_with_disk().cloned());
            }
        }
    }
    optional.retain(|host| !needed.contains(host));
    let hosts = unique([needed, optional.clone()].concat());
    let mut answers = fleet::ask_transitively(context.system, here, hosts, &request, |there| {
        there
            .state_entries
            .iter()
            .filter(|entry| entry.state == MigrationState::Passed)
            // The peer may also have passed on domUs that this host has not migrated.
            .filter(|entry| host_of_state_entry(host_state, &entry.domu).is_some())
            .map(|entry| entry.host.clone())
            .collect()
    });
    answers.retain(|asked| asked.answer.is_ok() || !optional.contains(&asked.host));
    answers
}

/// The partners of these domUs, and the hosts that they went to or came from. With `checks_all`
/// also every other host that a domU may go to.
fn hosts_to_ask(
    host_state: &HostState,
    here: &Inventory,
    domus: &[CheckedDomu],
    checks_all: bool,
) -> Vec<HostName> {
    let mut hosts = Vec::from_iter(domus.iter().flat_map(|domu| &domu.partners));
    for checked in domus {
        hosts.extend(host_of_state_entry(host_state, &checked.domu));
    }
    if checks_all {
        hosts.extend(host_state.table.entries.iter().flat_map(|it| &it.hosts));
        // A domU that was taken over has no entry, and can go to the hosts that DRBD reaches.
        let routes = domus.iter().flat_map(|domu| &domu.route);
        hosts.extend(routes.filter(|host| here.resource_connected_to(host).is_some()));
    }
    unique(hosts.into_iter().cloned())
}

/// The domUs to ask about, with their resources as this host knows them, in as many requests as
/// their names need.
fn request_scopes(here: &Inventory) -> Vec<InventoryScope> {
    let mut parts: Vec<Vec<(DomuName, Vec<ResourceName>)>> = vec![vec![]];
    let mut length = 0;
    for view in views_in(here) {
        let resources: Vec<ResourceName> = view.resources().cloned().collect();
        let word_length = scope_word(&view.domu, &resources).len() + 1;
        length += word_length;
        let domu = (view.domu.clone(), resources);
        match parts.last_mut() {
            Some(part) if length <= MAX_NAMES_LENGTH => part.push(domu),
            _ => {
                parts.push(vec![domu]);
                length = word_length;
            }
        }
    }
    let scope = |domus| InventoryScope {
        domus,
        includes_health: true,
    };
    parts.into_iter().map(scope).collect()
}
