//! The pause between the starts of two domUs: `PAUSE=10s` in a file like those of `/etc/default`.

use crate::core::message::Message;
use crate::msg;
use std::time::Duration;

pub(crate) const PATH: &str = "/etc/default/xen-drbd-auto";

/// Other commands wait for the starts at boot, and not for ever.
const LONGEST: Duration = Duration::from_secs(300);

/// The last assignment counts, as in a shell. A number without a unit is seconds.
pub(crate) fn parse(text: &str) -> Result<Duration, Message> {
    let mut pause = Ok(Duration::ZERO);
    for (index, line) in text.lines().enumerate() {
        let line = line.split('#').next().unwrap_or_default().trim();
        let line = line.strip_prefix("export ").unwrap_or(line);
        if let Some((name, value)) = line.split_once('=')
            && name.trim().eq_ignore_ascii_case("PAUSE")
        {
            pause = time(value.trim().trim_matches(['"', '\''])).ok_or_else(|| {
                msg!(
                    "{}:{}: PAUSE must be a time of at most 5m, for example 10s",
                    PATH,
                    index + 1
                )
            });
        }
    }
    pause
}

fn time(word: &str) -> Option<Duration> {
    if word.is_empty() {
        return Some(Duration::ZERO);
    }
    let seconds = word.parse().map(Duration::from_secs);
    let time = seconds.or_else(|_| humantime::parse_duration(word)).ok()?;
    (time <= LONGEST).then_some(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_is_read_as_people_write_it() {
        for (text, seconds) in [
            ("", 0),
            ("# PAUSE=10s\nOTHER=1\n", 0),
            ("PAUSE=\n", 0),
            ("PAUSE=10\r\n", 10),
            ("export PAUSE=\"1m 30s\" # the database is slow", 90),
            ("PAUSE=1s\n pause = '5m'", 300),
        ] {
            assert_eq!(parse(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
    }

    #[test]
    fn an_error_has_its_line() {
        for value in ["soon", "-1", "301", "1h"] {
            let error = parse(&format!("\nPAUSE={value}")).unwrap_err().english();
            assert!(
                error.starts_with("/etc/default/xen-drbd-auto:2: "),
                "{error}"
            );
        }
    }
}
