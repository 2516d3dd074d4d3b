//! The domains of a domU on one host, and the names that a migration gives them.

use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::report::xen::{BlockDevice, Domain};
use crate::core::view::{DomuView, ResourceView};
use crate::msg;
use serde::{Deserialize, Serialize};

/// One domain of the domU.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomainView {
    #[serde(rename = "called")]
    pub name_kind: DomainNameKind,
    pub domain: Domain,
    /// The domain's block devices. `None`: they were not asked for.
    #[serde(rename = "blocks")]
    pub block_devices: Option<Vec<BlockDevice>>,
    /// `pv`, `pvh` or `hvm`, if it is known.
    #[serde(rename = "kind")]
    pub guest_type: Option<String>,
    /// The `xl` process that restarts the domU when it reboots has ended.
    #[serde(default)]
    #[serde(rename = "unwatched")]
    pub has_lost_xl_monitor: bool,
    /// The domain has a cap that a migration has set.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[serde(rename = "slowed")]
    pub has_migration_cap: bool,
}

/// The names that a domain of a domU can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DomainNameKind {
    /// `NAME`.
    Plain,
    /// `NAME--incoming`: `xl` is receiving it, and it has never run.
    Incoming,
    /// `NAME--migratedaway`: the sender's domain under `xl` when the target has received
    /// everything.
    MigratedAway,
    /// `migrating-NAME`: the sender's domain under `xm`.
    Migrating,
}

impl DomainNameKind {
    /// This name for a domU.
    pub fn name_for(self, domu: &DomuName) -> String {
        match self {
            DomainNameKind::Plain => domu.to_string(),
            DomainNameKind::Incoming => domu.incoming_name(),
            DomainNameKind::MigratedAway => domu.migrated_away_name(),
            DomainNameKind::Migrating => domu.xm_migrating_name(),
        }
    }
}

/// Under which of the domU's names a domain exists; `None`: it is another domU.
pub(crate) fn domain_name_kind(domu: &DomuName, name: &str) -> Option<DomainNameKind> {
    // Most domains are other domUs. This avoids building the names below for them.
    if !name.contains(domu.as_str()) {
        return None;
    }
    let mut kinds = [
        DomainNameKind::Plain,
        DomainNameKind::Incoming,
        DomainNameKind::MigratedAway,
        DomainNameKind::Migrating,
    ]
    .into_iter();
    kinds.find(|kind| kind.name_for(domu) == name)
}

/// A crash of a domain, with enough to tell it from another one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Crash {
    pub domid: u32,
    /// The process id of the `xl` that monitored the domain.
    pub pid: u32,
}

impl DomuView {
    pub fn domain_named(&self, kind: DomainNameKind) -> Option<&DomainView> {
        self.domains.iter().find(|domain| domain.name_kind == kind)
    }

    /// The domain under the domU's own name, if it is running.
    pub fn running_domain(&self) -> Option<&DomainView> {
        self.domain_named(DomainNameKind::Plain)
            .filter(|view| view.domain.state.is_executing())
    }

    /// Whether a domain has a cap that a migration has set.
    pub(crate) fn has_migration_cap(&self) -> bool {
        self.domains.iter().any(|domain| domain.has_migration_cap)
    }

    /// Whether both hosts have a domain of this name, and the one on `there` uses the domU's disks.
    /// So it is not just another domU with the same name.
    pub(crate) fn exists_twice_with(&self, there: &DomuView) -> bool {
        if self.domain_named(DomainNameKind::Plain).is_none()
            || there.domain_named(DomainNameKind::Plain).is_none()
        {
            return false;
        }
        // A host is Primary for one of the domU's own resources only to use it. For a shared
        // resource the role proves nothing, because both hosts are always Primary. In that case it
        // is enough that the disks on both hosts lie on the same one.
        let mut shared = self.shared_resources().into_iter();
        there.replicas.iter().any(ResourceView::is_primary)
            || shared.any(|name| there.shared_resources().contains(&name))
    }

    /// Lists the domains: `web is running (id 3), web--incoming is paused (id 4)`, or `no domain of
    /// web`.
    pub(crate) fn describe_domains(&self) -> Message {
        if self.domains.is_empty() {
            return msg!("no domain of {}", self.domu);
        }
        let domains = self.domains.iter().map(|view| &view.domain);
        Message::join(domains.map(Domain::describe), ", ")
    }
}
