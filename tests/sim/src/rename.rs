//! `rename OLD NEW`: a host gets another name, in drbd.conf and in the resolver as well. No other
//! file changes.

use crate::Lab;
use crate::model::{Files, Fleet};
use std::{fs, io};

pub fn rename_host(lab: &Lab, old: &str, new: &str) -> Result<(), String> {
    lab.with(|fleet| {
        if !fleet.hosts.contains_key(old)
            || fleet
                .hosts
                .keys()
                .any(|name| name != old && name.contains(old))
        {
            return Err("a host is expected whose name is no part of another".to_string());
        }
        // Links are kept under both names in order.
        if !fleet.links.is_empty() {
            return Err("mend all links first".to_string());
        }
        let saved = serde_json::to_string(fleet).map_err(|why| why.to_string())?;
        let mut renamed: Fleet =
            serde_json::from_str(&saved.replace(old, new)).map_err(|why| why.to_string())?;
        for host in fleet.hosts.values() {
            let name = if host.name == old { new } else { &host.name };
            renamed.host_mut(name).files =
                moved(&host.files, name).map_err(|why| why.to_string())?;
        }
        for host in renamed.hosts.values_mut() {
            rename_in_drbd_conf(&mut host.files, old, new).map_err(|why| why.to_string())?;
        }
        renamed.journal = std::mem::take(&mut fleet.journal);
        *fleet = renamed;
        Ok(())
    })
}

/// In a directory, the root of a host is `hosts/NAME/root`.
fn moved(files: &Files, name: &str) -> io::Result<Files> {
    let Files::Folder(root) = files else {
        return Ok(files.clone());
    };
    let old = root.parent().ok_or(io::ErrorKind::NotFound)?;
    let new = old.with_file_name(name);
    fs::rename(old, &new)?;
    Ok(Files::Folder(new.join("root")))
}

fn rename_in_drbd_conf(files: &mut Files, old: &str, new: &str) -> io::Result<()> {
    for name in files.list("/etc/drbd.d").unwrap_or_default() {
        let path = format!("/etc/drbd.d/{name}");
        if let Some(text) = files.text(&path) {
            files.write(&path, text.replace(old, new).as_bytes(), 0o644)?;
        }
    }
    Ok(())
}
