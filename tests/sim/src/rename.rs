//! `rename OLD NEW`: a host gets another name, in drbd.conf and in the resolver as well. No file of
//! any host changes.

use crate::Lab;
use crate::model::Files;

pub(super) fn rename_host(lab: &Lab, old: &str, new: &str) -> Result<(), String> {
    lab.with(|fleet| {
        if !fleet.hosts.contains_key(old)
            || fleet
                .hosts
                .keys()
                .any(|name| name != old && name.contains(old))
        {
            return Err("a host is expected whose name is no part of another".to_string());
        }
        // Links are kept under both names in order, and directories under the name of their host.
        let is_in_memory = matches!(fleet.host(old).files, Files::Memory(_));
        if !fleet.links.is_empty() || !is_in_memory {
            return Err("only in a scenario, and before any link is cut".to_string());
        }
        // The contents of files are saved as numbers, so they keep the old name.
        let saved = serde_json::to_string(fleet).map_err(|why| why.to_string())?;
        let journal = std::mem::take(&mut fleet.journal);
        *fleet = serde_json::from_str(&saved.replace(old, new)).map_err(|why| why.to_string())?;
        fleet.journal = journal;
        // The name of a key is the only path with that of a host.
        for ending in ["", ".pub"] {
            let files = &mut fleet.host_mut(new).files;
            let path = format!("/root/.ssh/xen-migrate-{new}{ending}");
            if let Files::Memory(files) = files
                && let Some(file) = files.remove(&path)
            {
                files.insert(path.replace(new, old), file);
            }
        }
        Ok(())
    })
}
