//! The keys by which ssh recognises a host. Each is given as `TYPE BASE64`.

use std::path::Path;

use crate::core::report::names::join;
use crate::system::{Call, System};

/// The keys of this host's sshd.
pub(crate) fn own(system: &dyn System) -> Vec<String> {
    let mut keys = Vec::new();
    for name in system.list(Path::new("/etc/ssh")).unwrap_or_default() {
        if name.starts_with("ssh_host_") && name.ends_with("_key.pub") {
            let text = system.read_text_or_empty(&format!("/etc/ssh/{name}"));
            keys.push(join(text.split_whitespace().take(2), " "));
        }
    }
    keys
}

/// The keys that a file of known hosts has for this name. `file` is as ssh must be told it.
pub(crate) fn known(system: &dyn System, file: &str, name: &str) -> Vec<String> {
    let lines = lines_for(system, file, name);
    lines.iter().map(|line| key_of(line)).collect()
}

pub(crate) fn lines_for(system: &dyn System, file: &str, name: &str) -> Vec<String> {
    // The names in the file may be hashed.
    let Ok(found) = system.run(&Call::new("ssh-keygen", ["-F", name, "-f", file])) else {
        return Vec::new();
    };
    // A line with `@` revokes a key, or has that of an authority.
    let lines = found
        .stdout
        .lines()
        .filter(|line| !line.starts_with(['#', '@']));
    lines.map(String::from).collect()
}

pub(crate) fn key_of(line: &str) -> String {
    join(line.split_whitespace().skip(1).take(2), " ")
}

/// The file in which the `stale` lines no longer hold for `name`. They go on holding for any other
/// host, which `ssh-keygen -R` would forget too.
pub(crate) fn without_trust(file: &[u8], stale: &[String], name: &str) -> Vec<u8> {
    let mut after = Vec::new();
    for line in file.split_inclusive(|byte| *byte == b'\n') {
        let text = String::from_utf8_lossy(line);
        let hosts = text.split_whitespace().next().unwrap_or_default();
        if !stale.iter().any(|it| it.trim() == text.trim()) {
            after.extend(line);
        } else if hosts.contains([',', '*', '?']) {
            after.extend(format!("!{name},{}", text.trim_start()).bytes());
        }
    }
    after
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replaced_key_stays_trusted_for_other_hosts() {
        let file = "beta ssh-rsa OLD\n|1|c2FsdA==|aGFzaA== ssh-rsa OLD\n*ta ssh-rsa OLD\nbeta ssh-ed25519 KEPT\n";
        let stale: Vec<String> = file.lines().take(3).map(String::from).collect();
        assert_eq!(
            without_trust(file.as_bytes(), &stale, "beta"),
            b"!beta,*ta ssh-rsa OLD\nbeta ssh-ed25519 KEPT\n"
        );
    }
}
