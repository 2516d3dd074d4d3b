//! The keys by which ssh recognises a host. Each is given as `TYPE BASE64`.

use std::path::Path;

use crate::core::message::Message;
use crate::core::names::join;
use crate::msg;
use crate::system::{Call, System};

/// The keys of this host's sshd.
pub(crate) fn own(system: &dyn System) -> Vec<String> {
    let mut keys = Vec::new();
    for name in system.list(Path::new("/etc/ssh")).unwrap_or_default() {
        if name.starts_with("ssh_host_") && name.ends_with("_key.pub") {
            let bytes = system
                .read(&Path::new("/etc/ssh").join(name))
                .unwrap_or_default();
            keys.push(join(
                String::from_utf8_lossy(&bytes).split_whitespace().take(2),
                " ",
            ));
        }
    }
    keys
}

/// The keys that a file of known hosts has for this name. `file` is as ssh must be told it.
pub(crate) fn known(system: &dyn System, file: &str, name: &str) -> Vec<String> {
    // The names in the file may be hashed.
    let Ok(found) = system.run(&Call::new("ssh-keygen", ["-F", name, "-f", file])) else {
        return Vec::new();
    };
    // A line with `@` revokes a key, or has that of an authority.
    let lines = found
        .stdout
        .lines()
        .filter(|line| !line.starts_with(['#', '@']));
    lines
        .map(|line| join(line.split_whitespace().skip(1).take(2), " "))
        .collect()
}

/// Removes all keys for this name from the file. ssh-keygen keeps the earlier one as `FILE.old`.
pub(crate) fn forget(system: &dyn System, file: &str, name: &str) -> Result<(), Message> {
    let output = system.run(&Call::new("ssh-keygen", ["-R", name, "-f", file]))?;
    if output.is_success() {
        return Ok(());
    }
    Err(msg!("ssh-keygen: {}", output.stderr.trim()))
}
