//! Finds the migration keys that still have the old name of a renamed host.

use crate::core::inventory::{HostProblem, ProblemKind};
use crate::core::login::AUTHORIZED_KEYS;
use crate::core::login::key_lines::rights_of;
use crate::core::report::names::HostName;
use crate::core::stored::rename::HostRename;
use crate::host::observe::inspect::{DrbdState, HostState};
use crate::host::store::{domu_lists, record};
use crate::msg;
use crate::peer::ssh;
use crate::system::Look;
use std::path::Path;

const KEY_FOLDER: &str = "/root/.ssh";

/// The problem that `setup --renamed-from` seems to be missing here, for this host or a peer.
pub(crate) fn problem(system: &dyn Look, state: &HostState) -> Option<HostProblem> {
    let (old, new) = &match own_old_name(system, &state.host) {
        Some(old) => (old, state.host.clone()),
        None => names_of_renamed_peer(system, state)?,
    };
    let what = msg!("a migration key here is for {}, and none for {}", old, new);
    let advice = HostRename { old, new }.advice();
    Some(HostProblem::new(ProblemKind::Rename, what, Some(advice)))
}

/// The name of the migration key, if there is none for this host's present name.
pub(crate) fn own_old_name(system: &dyn Look, us: &HostName) -> Option<HostName> {
    if ssh::has_key(system, us) {
        return None;
    }
    names_of_keys(system).pop()
}

/// A peer with a key that has left drbd.conf without a move, and one without a key that is in it.
fn names_of_renamed_peer(system: &dyn Look, state: &HostState) -> Option<(HostName, HostName)> {
    let new = peers_without_key(system, &state.drbd).pop()?;
    let former = record::known(system).former_replicas.clone();
    let old = domu_lists::all_received(system).into_keys().find(|host| {
        let has_moved = former.iter().any(|it| it.host == *host);
        !state.drbd.is_in_conf(host) && ssh::rights_of_peer(system, host).is_some() && !has_moved
    })?;
    Some((old, new))
}

/// The peers in drbd.conf that have no line in authorized_keys here. Tiebreakers are left out,
/// because they need no key.
pub(crate) fn peers_without_key(system: &dyn Look, drbd: &DrbdState) -> Vec<HostName> {
    let keys = system.read_text_or_empty(AUTHORIZED_KEYS);
    let hosts = drbd.peer_names().filter_map(|name| name.parse().ok());
    hosts
        .filter(|host| rights_of(&keys, host).is_none())
        .collect()
}

/// The hosts after which a migration key here is named.
pub(crate) fn names_of_keys(system: &dyn Look) -> Vec<HostName> {
    let mut names = Vec::new();
    for file in system.list(Path::new(KEY_FOLDER)).unwrap_or_default() {
        if let Some(name) = file.strip_prefix("xen-migrate-")
            && let Some(name) = name.strip_suffix(".pub")
            && let Ok(name) = name.parse::<HostName>()
            && ssh::has_key(system, &name)
        {
            names.push(name);
        }
    }
    names
}
