//! The lines of migration keys in `authorized_keys`, and how `setup ALL` changes that file.

use std::net::IpAddr;

use crate::core::paths::file_name;
use crate::core::report::names::{HostName, unique};

/// The option of `migrate2` with which a key may pass commands.
pub(crate) const FLEET_OPTION: &str = "--fleet";

/// Put before a line that `setup ALL` has taken out of use.
const REPLACED: &str = "# replaced by setup ALL: ";
const RETIRED: &str = "# retired by setup ALL: ";

/// What a migration key may ask for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyRights {
    Migrations,
    /// It may also pass commands.
    Fleet,
}

/// The line that admits the key of `peer`, only from these addresses and only to run `migrate2`.
pub(crate) fn key_line(
    from: &str,
    program: &str,
    peer: &HostName,
    rights: KeyRights,
    public_key: &str,
) -> String {
    let mut command = format!("{program} migrate2 --peer {peer}");
    if rights == KeyRights::Fleet {
        command = format!("{command} {FLEET_OPTION}");
    }
    format!("from=\"{from}\",restrict,command=\"{command}\" {public_key}")
}

/// The rights of the newest key of `peer` in this text of `authorized_keys`, which is its last.
pub(crate) fn rights_of(file: &str, peer: &HostName) -> Option<KeyRights> {
    let line = file.lines().rfind(|line| is_line_of(line, peer))?;
    if line.split([' ', '"']).any(|word| word == FLEET_OPTION) {
        return Some(KeyRights::Fleet);
    }
    Some(KeyRights::Migrations)
}

/// The hosts that `setup ALL` has joined to this one, and that were not retired.
pub(crate) fn fleet_members(file: &str) -> Vec<HostName> {
    let mut hosts = unique(file.lines().filter_map(peer_of_key));
    hosts.retain(|host| rights_of(file, host) == Some(KeyRights::Fleet));
    hosts
}

/// Whether a peer may only migrate, as after `setup HOST`.
pub(crate) fn has_narrow_key(file: &str) -> bool {
    let mut peers = file.lines().filter_map(peer_of_key);
    peers.any(|peer| rights_of(file, &peer) == Some(KeyRights::Migrations))
}

fn is_line_of(line: &str, peer: &HostName) -> bool {
    peer_of_key(line).is_some_and(|owner| owner == *peer)
}

/// The peer whose migration key is in this line.
fn peer_of_key(line: &str) -> Option<HostName> {
    let (_, name) = peer_in_line(line)?;
    name.parse().ok()
}

/// Finds `NAME` in the line of a migration key, `command="…/migrate2 --peer NAME" ssh-…`. Returns
/// its offset in the line, and the name.
pub(crate) fn peer_in_line(line: &str) -> Option<(usize, &str)> {
    let (program, rest) = line.split_once(" --peer")?;
    let is_migration_key = program.contains("migrate2") && !line.trim_start().starts_with('#');
    let value = rest.strip_prefix([' ', '='])?;
    let (name, _) = value.split_once([' ', '"'])?;
    is_migration_key.then_some((line.len() - value.len(), name))
}

/// The file with `new_line` in place of a line that differs from it only in the addresses. That one
/// becomes a comment. A line with a pattern or with other options is the operator's, and stays.
pub(crate) fn with_new_addresses(file: &[u8], new_line: &str) -> Vec<u8> {
    let mut changed = Vec::new();
    for bytes in file.split_inclusive(|byte| *byte == b'\n') {
        let line = String::from_utf8_lossy(bytes);
        let line = line.trim_end();
        let rest = after_addresses(line);
        if line != new_line && rest.is_some() && rest == after_addresses(new_line) {
            changed.extend(format!("{REPLACED}{line}\n{new_line}\n").bytes());
        } else {
            changed.extend(bytes);
        }
    }
    changed
}

/// The rest of a line that begins with `from=` and plain addresses.
fn after_addresses(line: &str) -> Option<&str> {
    let (from, rest) = line.strip_prefix("from=\"")?.split_once('"')?;
    let is_address = |word: &str| word.parse::<IpAddr>().is_ok();
    from.split(',').all(is_address).then_some(rest)
}

/// Whether a line of the file has this key, which is given in base64.
pub(crate) fn has_key(file: &str, key: &str) -> bool {
    let mut lines = file
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'));
    lines.any(|line| line.split_whitespace().any(|word| word == key))
}

/// The file with the key of `peer` admitted for the fleet. `new_line` is its [`key_line`], and
/// `key` the key itself in base64.
///
/// A line that has the key keeps the operator's options, and only gains [`FLEET_OPTION`]. A line
/// with an earlier key of the peer becomes a comment. `None`: the key is there for another purpose,
/// and sshd would never get to a second line with it.
pub(crate) fn with_fleet_key(
    file: &[u8],
    peer: &HostName,
    key: &str,
    new_line: &str,
) -> Option<Vec<u8>> {
    let mut changed = Vec::new();
    let mut is_found = false;
    for bytes in file.split_inclusive(|byte| *byte == b'\n') {
        let line = String::from_utf8_lossy(bytes);
        if has_key(&line, key) {
            is_found = true;
            changed.extend(with_fleet_option(bytes)?);
            continue;
        }
        if is_line_of(&line, peer) {
            changed.extend(REPLACED.bytes());
        }
        changed.extend(bytes);
    }
    if !is_found {
        if !changed.is_empty() && !changed.ends_with(b"\n") {
            changed.push(b'\n');
        }
        changed.extend(format!("{new_line}\n").bytes());
    }
    Some(changed)
}

/// The file in which the lines of `peer` have become comments.
pub(crate) fn without_keys_of(file: &[u8], peer: &HostName) -> Vec<u8> {
    let mut changed = Vec::new();
    for bytes in file.split_inclusive(|byte| *byte == b'\n') {
        if is_line_of(&String::from_utf8_lossy(bytes), peer) {
            changed.extend(RETIRED.bytes());
        }
        changed.extend(bytes);
    }
    changed
}

/// Puts the option at the end of the forced command. `None` if that is not plainly `migrate2`.
fn with_fleet_option(line: &[u8]) -> Option<Vec<u8>> {
    // The comment at the end of the line may have any encoding.
    let text = line.utf8_chunks().next()?.valid();
    let (before, rest) = text.split_once("command=\"")?;
    let (command, _) = rest.split_once('"')?;
    let mut words = command.split_whitespace();
    let is_migrate2 = words.any(|word| file_name(word) == "migrate2");
    if !is_migrate2 || command.contains([';', '&', '|', '\\', '\'', '#']) {
        return None;
    }
    if words.any(|word| word == FLEET_OPTION) {
        return Some(line.to_vec());
    }
    let (start, end) = line.split_at(before.len() + "command=\"".len() + command.len());
    Some([start, b" ", FLEET_OPTION.as_bytes(), end].concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(file: &[u8]) -> Option<Vec<u8>> {
        let peer = "beta".parse().unwrap();
        let line = key_line(
            "10.0.0.2",
            "/bin/xen-migrate",
            &peer,
            KeyRights::Fleet,
            "ssh-ed25519 NEW c",
        );
        with_fleet_key(file, &peer, "NEW", &line)
    }

    const LINE: &str = "from=\"10.0.0.2\",restrict,command=\"/bin/xen-migrate migrate2 --peer beta --fleet\" ssh-ed25519 NEW c\n";

    #[test]
    fn a_new_key_is_appended_once_and_other_lines_keep_their_bytes() {
        let once = changed(b"ssh-rsa ROOT Ren\xe9").unwrap();
        assert_eq!(once, [b"ssh-rsa ROOT Ren\xe9\n", LINE.as_bytes()].concat());
        assert_eq!(changed(&once).unwrap(), once);
    }

    #[test]
    fn a_line_with_the_key_keeps_its_options() {
        let file =
            changed(b"from=\"nat\",no-pty,command=\"/opt/migrate2\" ssh-ed25519 NEW \xe9\r\n");
        let expected =
            b"from=\"nat\",no-pty,command=\"/opt/migrate2 --fleet\" ssh-ed25519 NEW \xe9\r\n";
        assert_eq!(file.unwrap(), expected);
    }

    #[test]
    fn the_key_of_a_replaced_host_becomes_a_comment() {
        let old = LINE.replace("NEW", "OLD");
        let file = String::from_utf8(changed(old.as_bytes()).unwrap()).unwrap();
        assert_eq!(file, format!("{REPLACED}{old}{LINE}"));
    }

    #[test]
    fn a_peer_may_follow_an_equals_sign() {
        let (line, peer) = (LINE.replace("--peer ", "--peer="), "beta".parse().unwrap());
        assert_eq!(rights_of(&line, &peer), Some(KeyRights::Fleet));
        assert!(without_keys_of(line.as_bytes(), &peer).starts_with(b"#"));
    }

    #[test]
    fn only_our_own_line_gets_new_addresses() {
        let mended = |file: &str| {
            String::from_utf8(with_new_addresses(file.as_bytes(), LINE.trim())).unwrap()
        };
        let old = LINE.replace("10.0.0.2", "10.0.0.9");
        assert_eq!(mended(&old), format!("{REPLACED}{old}{LINE}"));
        for kept in [
            LINE,
            &old.replace(".9", ".*"),
            &old.replace("restrict", "no-pty"),
        ] {
            assert_eq!(mended(kept), kept);
        }
    }

    #[test]
    fn a_key_with_another_purpose_is_left_alone() {
        assert_eq!(changed(b"ssh-ed25519 NEW\n"), None);
        assert_eq!(
            changed(b"command=\"migrate2; rsync\" ssh-ed25519 NEW\n"),
            None
        );
    }
}
