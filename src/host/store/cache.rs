//! Reads and writes a JSON file whose loss does no harm. A damaged one counts as empty.

use crate::system::System;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;

pub(super) fn read<T: DeserializeOwned + Default>(system: &dyn System, path: &str) -> T {
    let bytes = system.read(Path::new(path)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// Changes the records. A failure to save them is ignored.
///
/// There is no lock: of two simultaneous changes one may be lost, and the next look makes it again.
pub(super) fn update<T>(system: &dyn System, path: &str, change: impl FnOnce(&mut T))
where
    T: Serialize + DeserializeOwned + Default + Clone + PartialEq,
{
    let before: T = read(system, path);
    let mut records = before.clone();
    change(&mut records);
    if records != before
        && let Ok(text) = serde_json::to_vec(&records)
    {
        let _ = system.replace(Path::new(path), &text);
    }
}
