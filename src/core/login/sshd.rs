//! The settings of an sshd that decide whether a migration key can log in.

/// Root's settings, as `sshd -T` prints them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SshdSettings {
    pub ports: Vec<u16>,
    pub forbids_root: bool,
    /// The first file with root's keys, if `~/.ssh/authorized_keys` is not among them.
    pub other_key_file: Option<String>,
}

impl SshdSettings {
    /// Parses the output of `sshd -T`. `home` is root's home directory on that host.
    pub(crate) fn parse(output: &str, home: &str) -> SshdSettings {
        let mut settings = SshdSettings::default();
        for line in output.lines() {
            match line.split_once(' ') {
                Some(("port", port)) => settings.ports.extend(port.parse::<u16>().ok()),
                Some(("permitrootlogin", value)) => settings.forbids_root = value == "no",
                Some(("authorizedkeysfile", files)) => {
                    settings.other_key_file = other_key_file(files, home);
                }
                _ => {}
            }
        }
        settings
    }
}

/// The first file of the setting `AuthorizedKeysFile`, unless the setting includes the usual file.
fn other_key_file(patterns: &str, home: &str) -> Option<String> {
    let files: Vec<String> = patterns
        .split_whitespace()
        .filter(|pattern| *pattern != "none")
        .map(|pattern| path_for_root(pattern, home))
        .collect();
    if files.contains(&format!("{home}/.ssh/authorized_keys")) {
        return None;
    }
    files.into_iter().next()
}

/// The path with its tokens replaced (sshd_config(5), TOKENS).
fn path_for_root(pattern: &str, home: &str) -> String {
    let path = pattern
        .replace("%u", "root")
        .replace("%U", "0")
        .replace("%h", home);
    if path.starts_with('/') {
        path
    } else {
        format!("{home}/{}", path.trim_start_matches("~/"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_file_is_recognised_however_it_is_written() {
        for (files, other) in [
            (".ssh/authorized_keys .ssh/authorized_keys2", None),
            ("/etc/ssh/keys/%u %h/.ssh/authorized_keys", None),
            ("/%u/.ssh/authorized_keys", None),
            ("~/.ssh/authorized_keys", None),
            ("none", None),
            ("/etc/ssh/keys/%u", Some("/etc/ssh/keys/root")),
            (".ssh/keys", Some("/root/.ssh/keys")),
        ] {
            let settings = SshdSettings::parse(&format!("authorizedkeysfile {files}\n"), "/root");
            assert_eq!(settings.other_key_file.as_deref(), other, "{files}");
        }
    }
}
