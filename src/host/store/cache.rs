//! Reads and writes a JSON file whose loss does no harm. A damaged one counts as empty.

use crate::system::System;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;

pub(super) fn read<T: DeserializeOwned + Default>(system: &dyn System, path: &str) -> T {
    let bytes = system.read(Path::new(path)).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// Where [`update`] saves the records while their own file system is full.
fn spare_path(path: &str) -> String {
    format!(
        "/run/xen-migrate/{}",
        path.rsplit('/').next().unwrap_or(path)
    )
}

/// Reads what [`update`] has saved.
pub(super) fn read_latest<T: DeserializeOwned + Default>(system: &dyn System, path: &str) -> T {
    read::<Option<T>>(system, &spare_path(path)).unwrap_or_else(|| read(system, path))
}

/// Changes the records. If they cannot be saved at `path`, they last only until the next boot.
///
/// There is no lock: of two simultaneous changes one may be lost, and the next look makes it again.
pub(super) fn update<T>(system: &dyn System, path: &str, change: impl FnOnce(&mut T))
where
    T: Serialize + DeserializeOwned + Default + Clone + PartialEq,
{
    let spare = spare_path(path);
    let unsaved: Option<T> = read(system, &spare);
    let before = unsaved.clone().unwrap_or_else(|| read(system, path));
    let mut records = before.clone();
    change(&mut records);
    if records == before && unsaved.is_none() {
        return;
    }
    let Ok(text) = serde_json::to_vec(&records) else {
        return;
    };
    if system.replace(Path::new(path), &text).is_err() {
        let _ = system.replace(Path::new(&spare), &text);
    } else if unsaved.is_some() {
        let _ = system.remove(Path::new(&spare));
    }
}
