//! What a failover does about the domains that the domU already has on this host.

use crate::core::fleet::{DomuOnHost, is_useless_migration_domain};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::core::snapshot::DomuSnapshot;

/// Which domains of the domU this host has before a failover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LocalDomains {
    /// Nothing, or a domain that a migration has left, which is removed when all checks have
    /// passed.
    NoneThatCounts,
    AlreadyRunning,
}

/// Judges the domU's domains on this host. Refuses if one is in the way of a failover.
pub(crate) fn check_local_domains(here: &DomuSnapshot) -> Result<LocalDomains, Note> {
    match (&here.domains[..], &here.state_entry) {
        ([], _) => Ok(LocalDomains::NoneThatCounts),
        ([_], _) if here.running_domain().is_some() => Ok(LocalDomains::AlreadyRunning),
        ([only], Some(entry)) if is_useless_migration_domain(&only.domain, entry) => {
            Ok(LocalDomains::NoneThatCounts)
        }
        _ => {
            let recover = OwnCommand::Recover(&here.domu).as_fix();
            Err(Note::new(here.describe_domains(), [recover]))
        }
    }
}

/// The advice that starts the domU here from its disks if `host` is dead. `failover` itself removes
/// only a useless domain of a migration. If there is any other, the advice first destroys them all.
pub(crate) fn advice_if_dead(here: &DomuSnapshot, host: &HostName) -> Advice {
    let mut commands = Vec::new();
    if check_local_domains(here) != Ok(LocalDomains::NoneThatCounts) {
        for local in &here.domains {
            commands.push(format!("{} destroy {}", here.toolstack, local.domain.id));
        }
    }
    DomuOnHost::of(here)
        .how_to_fail_over(&here.domu, host)
        .preceded_by(commands)
}
