//! Replaces a host's old name in the state file and in `authorized_keys` after the host was
//! renamed, and checks first that the two names can be the same host.

use crate::core::config::plain_text::searchable;
use crate::core::login::key_lines::peer_in_line;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::core::stored::state_file::StateFile;
use crate::msg;

/// The old and the new name of a host.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HostRename<'a> {
    pub old: &'a HostName,
    pub new: &'a HostName,
}

impl HostRename<'_> {
    /// For a host whose files still have the old name.
    pub(crate) fn advice(self) -> Advice {
        let condition = msg!("{} is called {} now", self.old, self.new);
        OwnCommand::Rename(self.old, self.new).as_fix_if(condition)
    }

    /// Why this cannot be a rename: the names are equal, or something shows that they are two
    /// hosts. `configured`: the hosts of drbd.conf, which has no names if its sections are
    /// `floating`. `without_key`: those of them that have a disk, and no migration key here.
    pub(crate) fn objection(
        self,
        this_host: &HostName,
        configured: &[HostName],
        without_key: &[HostName],
    ) -> Option<Note> {
        let (old, new) = (self.old, self.new);
        if old.as_str() == new.as_str() {
            return Some(msg!("The old and the new name are the same.").into());
        }
        // A name that only gains or loses its domain is the same host.
        if old == new {
            return None;
        }
        if old == this_host {
            let what = msg!("This host is still called {}.", this_host);
            let advice = Advice::Do(msg!("Change its host name first."));
            return Some(Note::new(what, [advice]));
        }
        // drbd.conf must have the new name if this host was renamed, or a peer with a disk. Once
        // drbd.conf has a peer's new name, that peer seems to have no key, as its key still has the
        // old name. So any peer without a key may be the renamed one.
        let needs_new_name = new == this_host || !without_key.is_empty();
        let lacks_new_name = !configured.is_empty() && !configured.contains(new);
        let what = if configured.contains(old) {
            msg!("drbd.conf still has a host {}.", old)
        } else if needs_new_name && lacks_new_name {
            msg!("drbd.conf has no host {}.", new)
        } else {
            return None;
        };
        let advice = msg!("If {} is called {} now, change drbd.conf first.", old, new);
        Some(Note::new(what, [Advice::Do(advice)]))
    }

    /// Replaces the old name in the state file of a peer of the renamed host.
    pub(crate) fn rename_in_entries(self, file: &mut StateFile) {
        for entry in &mut file.state_entries {
            let hosts = [
                Some(&mut entry.host),
                entry.home.as_mut(),
                entry.previous_host.as_mut(),
            ];
            for host in hosts.into_iter().flatten() {
                if host == self.old {
                    *host = self.new.clone();
                }
            }
        }
    }

    /// Whether the renamed host wrote this state file under its old name. A file that has the new
    /// name as the other host of a migration belongs to a peer.
    pub(crate) fn is_state_file_of_renamed_host(self, file: &StateFile) -> bool {
        file.written_by.as_ref() == Some(self.old)
            && file.state_entries.iter().all(|it| it.host != *self.new)
    }

    /// Binds the migration key of the renamed host to its new name. Nothing else changes.
    pub(crate) fn rename_in_authorized_keys(self, file: &[u8]) -> Vec<u8> {
        let mut renamed = Vec::new();
        for line in file.split_inclusive(|byte| *byte == b'\n') {
            renamed.extend(self.rename_in_key_line(line).as_deref().unwrap_or(line));
        }
        renamed
    }

    /// The line with the new name. `None` unless it is the migration key of the renamed host.
    fn rename_in_key_line(self, line: &[u8]) -> Option<Vec<u8>> {
        let text = searchable(line);
        let (start, name) = peer_in_line(&text)?;
        if name.parse::<HostName>().ok()? != *self.old {
            return None;
        }
        let (before, after) = (&line[..start], &line[start + name.len()..]);
        Some([before, self.new.to_string().as_bytes(), after].concat())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::report::names::host;
    use crate::core::stored::state_file;

    #[test]
    fn only_the_peer_of_a_migration_key_changes() {
        let (old, new) = (host("xen1"), host("xen9"));
        let rename = HostRename {
            old: &old,
            new: &new,
        };
        let lines = |name: &str| {
            format!(
                "ssh-ed25519 AAAA root@xen1\r\n\
                 from=\"xen1\",command=\"/usr/bin/xen-migrate migrate2 --peer {name}\" ssh-ed25519 BBBB xen1\n\
                 command=\"migrate2 --peer={name} --root /xen1\" ssh-rsa CCCC\n\
                 command=\"migrate2 --peer xen10\" ssh-rsa DDDD\n\
                 # command=\"migrate2 --peer xen1\" ssh-rsa EEEE\n\
                 command=\"backup --peer xen1\" ssh-rsa FFFF"
            )
        };
        assert_eq!(
            rename.rename_in_authorized_keys(lines("xen1").as_bytes()),
            lines("xen9").as_bytes()
        );
        assert_eq!(
            rename.rename_in_authorized_keys(b"command=\"/\xe9/migrate2 --peer xen1\" \xc3\xa9"),
            b"command=\"/\xe9/migrate2 --peer xen9\" \xc3\xa9"
        );
    }

    #[test]
    fn every_host_of_an_entry_is_renamed() {
        let (old, new) = (host("a"), host("z"));
        let rename = HostRename {
            old: &old,
            new: &new,
        };
        let file = |name: &str| {
            let text = format!(
                "web visiting {name} 2026-01-01T00:00:00Z home={name}\n\
                 db leaving c 2026-01-01T00:00:00Z home=b from={name}\n"
            );
            state_file::parse(&text).unwrap()
        };
        let mut renamed = file("a.example.org");
        rename.rename_in_entries(&mut renamed);
        assert_eq!(renamed, file("z"));
    }
}
