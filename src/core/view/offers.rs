//! What a host offers to a domU. The checks before a migration compare it with the domU's
//! [`Needs`](crate::core::host_facts::needs::Needs).
//!
//! Every view has the part that can be read without running another program. The rest costs
//! more, so a host is asked for it only if it matters: the question is an
//! [`Inquiry`](super::Inquiry), and the answer is [`Details`].
//!
//! What is not known never refuses a migration.

use super::{Details, DomainNameKind, DomuView};
use crate::core::host_facts::network::Bridges;
use serde::{Deserialize, Serialize};

/// What a host offers to a domU that comes to it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Offers {
    /// What Domain-0 can give up for a domU (autoballoon), in MiB.
    pub balloon: u64,
    /// A digest that is equal on two hosts with the same CPU and microcode.
    pub cpu_digest: Option<String>,
    pub highest_cpu: Option<u32>,
    /// Xen on ARM cannot save a domU, so its `xl` has no `migrate`.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub is_arm: bool,
    /// qemu is in one of its usual places.
    pub qemu: bool,
    #[serde(skip_serializing_if = "Bridges::is_empty")]
    pub bridges: Bridges,
    /// What an [`Inquiry`](super::Inquiry) has found out.
    pub details: Details,
}

/// Whether a guest may see another CPU on one host than on the other. They have different CPUs, or
/// different versions of Xen, which decides what features a guest gets. False if a CPU is unknown.
pub(crate) fn known_to_differ_in_cpu(one: &DomuView, other: &DomuView) -> bool {
    match (one.cpu_digest(), other.cpu_digest()) {
        (Some(one_digest), Some(other_digest)) => {
            one_digest != other_digest || one.xen_version != other.xen_version
        }
        _ => false,
    }
}

impl DomuView {
    fn cpu_digest(&self) -> Option<&str> {
        self.offers.as_ref()?.cpu_digest.as_deref()
    }

    /// What an inquiry has found out about this host.
    pub fn details(&self) -> Option<&Details> {
        self.offers.as_ref().map(|offers| &offers.details)
    }

    /// The memory that the domU has here, in MiB. It is 0 if no domain has its plain name, without
    /// a suffix such as `--incoming`.
    pub(crate) fn memory(&self) -> u64 {
        let domain = self.domain_named(DomainNameKind::Plain);
        domain.map_or(0, |view| view.domain.memory)
    }

    /// The memory that the domU needs on another host, in MiB.
    pub(crate) fn memory_needed(&self) -> u64 {
        // This host's version of Xen stands in for the other's. That is the same or a newer one,
        // which needs no more memory.
        self.needs
            .memory_with_overhead(self.memory(), &self.xen_version)
    }

    /// The memory that this host can give a domU, in MiB.
    pub(crate) fn memory_available(&self) -> u64 {
        let balloon = self.offers.as_ref().map_or(0, |offers| offers.balloon);
        self.free_memory.saturating_add(balloon)
    }
}
