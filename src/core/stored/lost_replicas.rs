//! The replicas that a host lacked when it was found blank.

use crate::core::report::names::ResourceName;
use crate::core::stored::dead_host::BitmapUuids;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostReplicas {
    pub names: Vec<ResourceName>,
    /// If volumes may have outlasted the installation: the generations that could be read on them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept_generations: Option<Vec<u64>>,
}

impl LostReplicas {
    pub(crate) fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    pub(crate) fn contains(&self, name: &ResourceName) -> bool {
        self.names.contains(name)
    }

    pub(crate) fn may_have_volumes(&self) -> bool {
        self.kept_generations.is_some()
    }

    /// Whether the host is known to have no writes since a peer's disk went on without it.
    pub(crate) fn has_nothing_after(&self, parted_at: &BitmapUuids) -> bool {
        let kept = self.kept_generations.as_ref();
        kept.is_none_or(|kept| parted_at.0.iter().all(|uuid| kept.contains(uuid)))
    }
}
