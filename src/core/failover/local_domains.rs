//! What a failover does about the domains that the domU already has on this host.

use crate::core::fleet::model::{DomuOnHost, is_useless_migration_domain};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::core::view::DomuView;

/// Whether the domU's only domain on this host runs. Refuses any other that is in the way of a
/// failover. One that a migration has left is not: it is removed when all checks have passed.
pub(crate) fn is_already_running(here: &DomuView) -> Result<bool, Note> {
    match (&here.domains[..], &here.state_entry) {
        ([], _) => Ok(false),
        ([_], _) if here.running_domain().is_some() => Ok(true),
        ([only], Some(entry)) if is_useless_migration_domain(&only.domain, entry) => Ok(false),
        _ => {
            let recover = OwnCommand::Recover(&here.domu).as_fix();
            Err(Note::new(here.describe_domains(), [recover]))
        }
    }
}

/// The advice that starts the domU here from its disks if `host` is dead. `failover` itself removes
/// only a useless domain of a migration. If there is any other, the advice first destroys them all.
pub(crate) fn advice_if_dead(here: &DomuView, host: &HostName) -> Advice {
    let mut commands = Vec::new();
    if is_already_running(here) != Ok(false) {
        for local in &here.domains {
            commands.push(format!("{} destroy {}", here.toolstack, local.domain.id));
        }
    }
    DomuOnHost::of(here)
        .how_to_fail_over(&here.domu, host)
        .preceded_by(commands)
}
