//! What a fence agent is told, and what its answers mean.
//!
//! The options go to its standard input, because everybody can read a command line. An agent
//! repeats what it does not understand, so its words are shown only if they have no secret.

use super::{AgentOption, Power, Switch};
use crate::core::config::file_error::printable;
use crate::core::report::message::Message;
use crate::msg;

/// The options whose values may be shown. All others count as secret, since a misspelt `password`
/// cannot be told from them.
const PUBLIC_OPTIONS: [&str; 28] = [
    "auth",
    "cipher",
    "ip",
    "ipaddr",
    "ipmitool_path",
    "ipport",
    "lanplus",
    "login",
    "login_timeout",
    "method",
    "plug",
    "port",
    "power_timeout",
    "power_wait",
    "privlvl",
    "redfish_uri",
    "shell_timeout",
    "snmp_auth_prot",
    "snmp_priv_prot",
    "snmp_sec_level",
    "snmp_version",
    "ssl",
    "ssl_insecure",
    "ssl_secure",
    "switch",
    "systems_uri",
    "target",
    "username",
];

/// A shorter value, such as the `1` of a flag, is in many messages by chance.
const MIN_SECRET_LENGTH: usize = 3;

const MAX_SHOWN_CHARS: usize = 200;

/// There is no `reboot`: an agent reports it as done even if the host has stayed on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Order {
    Status,
    On,
    Off,
}

impl Switch {
    fn options_for_agent(&self) -> impl Iterator<Item = &AgentOption> {
        self.options.iter().filter(|it| !it.is_for_pacemaker())
    }

    /// The standard input of the agent. Without an `action` it would reboot the host.
    pub(crate) fn input(&self, order: Order) -> String {
        let mut input = String::new();
        for AgentOption { key, value, .. } in self.options_for_agent() {
            // An agent trims each line, and then takes one pair of quotes off the value.
            if value.trim() != value || value.starts_with('"') {
                input += &format!("{key}=\"{value}\"\n");
            } else {
                input += &format!("{key}={value}\n");
            }
        }
        input += match order {
            Order::Status => "action=status\n",
            Order::On => "action=on\n",
            Order::Off => "action=off\n",
        };
        input
    }

    /// Reads the answer to [`Order::Status`]. The exit code 2 alone is no proof: Python also ends
    /// with it, when it cannot open the agent.
    pub(crate) fn power(&self, code: Option<i32>, stdout: &str, stderr: &str) -> Power {
        let says = |status: &str| stdout.lines().any(|line| line.trim() == status);
        match code {
            Some(0) if says("Status: ON") => Power::On,
            Some(2) if says("Status: OFF") => Power::Off,
            _ => Power::Unknown(self.complaint(stdout, stderr)),
        }
    }

    /// Why the agent has failed, in its own words.
    pub(crate) fn complaint(&self, stdout: &str, stderr: &str) -> Message {
        // Python's warnings come first, and a line about the option `help` last.
        let is_telling = |line: &&str| {
            !line.trim().is_empty()
                && !line.starts_with(' ')
                && !line.contains("DeprecationWarning")
                && !line.contains("Ignoring")
                && !line.contains("Please use '-h'")
        };
        let Some(line) = stdout.lines().chain(stderr.lines()).rfind(is_telling) else {
            return msg!("the agent gives no reason");
        };
        // The agent's log puts the time and a level in front.
        let line = line.split_once(" ERROR: ").map_or(line, |(_, text)| text);
        // A gap in a well-known sentence would tell what was taken out, so none of it is shown.
        if self.may_quote_secret(line) {
            return msg!("the agent's message is not shown, because it may quote a password");
        }
        let line = printable(line);
        Message::plain(line.chars().take(MAX_SHOWN_CHARS).collect::<String>())
    }

    fn may_quote_secret(&self, text: &str) -> bool {
        let mut secrets = self
            .options_for_agent()
            // A value with `=` may have swallowed the next option.
            .filter(|it| !PUBLIC_OPTIONS.contains(&it.key.as_str()) || it.value.contains('='));
        secrets.any(|AgentOption { value, .. }| {
            // Other characters may come back escaped, for a shell or a URL.
            let pieces = value.split(|c: char| !c.is_ascii_alphanumeric());
            let may_be_escaped = pieces.clone().count() > 1 && text.contains(['%', '\\']);
            let mut long_pieces = pieces.filter(|piece| piece.len() > MIN_SECRET_LENGTH);
            may_be_escaped
                || (value.len() >= MIN_SECRET_LENGTH && text.contains(value))
                || long_pieces.any(|piece| text.contains(piece))
        })
    }
}

/// The options that an agent's metadata lists. `None` if that is no metadata.
pub(crate) fn known_options(metadata: &str) -> Option<Vec<String>> {
    let document = roxmltree::Document::parse(metadata).ok()?;
    let mut names = Vec::new();
    for node in document.descendants() {
        if node.has_tag_name("parameter") {
            names.push(node.attribute("name")?.replace('-', "_"));
        }
    }
    (!names.is_empty()).then_some(names)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::power::table;

    fn switch(options: &str) -> Switch {
        let mut table = table::parse(&format!("alpha fence_ipmilan {options}")).unwrap();
        table.ways.remove(0).switches.remove(0)
    }

    #[test]
    fn the_action_comes_last() {
        assert_eq!(
            switch("ip=a password='b ' power-wait=1").input(Order::Off),
            "ip=a\npassword=\"b \"\npower_wait=1\naction=off\n"
        );
    }

    #[test]
    fn off_needs_the_word_and_the_exit_code() {
        let power = |code, stdout| switch("ip=a").power(code, stdout, "");
        assert_eq!(power(Some(2), "Status: OFF\n"), Power::Off);
        assert_eq!(power(Some(0), "Status: ON\n"), Power::On);
        for (code, stdout) in [
            (Some(2), ""),
            (Some(0), ""),
            (Some(0), "Status: OFF\n"),
            (Some(2), "Status: ON\n"),
            (None, "Status: OFF\n"),
        ] {
            assert!(matches!(power(code, stdout), Power::Unknown(_)));
        }
    }

    #[test]
    fn a_complaint_has_no_secret() {
        let switch = switch("ip=192.0.2.1 pasword='top s3cret'");
        let complaint = |stderr| switch.complaint("", stderr).english();
        assert_eq!(
            complaint("12:00 ERROR: 192.0.2.1 is silent\n\n"),
            "192.0.2.1 is silent"
        );
        for stderr in [
            "denied: top s3cret",
            "no /top%20s3cret",
            "no t%6fp%20s%33cret",
        ] {
            assert!(complaint(stderr).contains("not shown"));
        }
    }
}
