//! Parses this program's settings files in `/etc/default`, such as:
//!
//! ```text
//! # Leave half of the link to DRBD.
//! BWLIMIT=500Mbit
//! COMPRESS=auto
//! ```
//!
//! [`shell_value`] reads one value from such a file of another program, such as `xendomains`.

use crate::core::config::file_error::{Fault, quoted};
use crate::core::config::plain_text;
use crate::core::memory_stream::options::WireOptions;
use crate::core::pause::MaxPause;
use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::msg;
use std::time::Duration;

/// The longest pause between two starts at boot. It is limited because other commands wait for
/// those starts only for a limited time.
const LONGEST_PAUSE_BETWEEN_STARTS: Duration = Duration::from_mins(5);

/// The longest time in a setting, 10,000 years. A longer one is cut to this, because it would
/// overflow the clock.
pub(crate) const LONGEST_TIME: Duration = Duration::from_hours(87600000);

/// Further faults of one file are not reported. Its valid lines still count.
const MAX_FAULTS: usize = 100;

// The settings by which the operator accepts a risk.
pub(crate) const ACCEPT_LOW_MEMORY: &str = "ACCEPT_LOW_MEMORY";
pub(crate) const ACCEPT_BMC_ONLY: &str = "ACCEPT_BMC_ONLY";
pub(crate) const ACCEPT_ONE_NETWORK: &str = "ACCEPT_ONE_NETWORK";

/// The quotation marks around a value, including those that word processors and web pages make of
/// them.
const QUOTES: [char; 6] = ['"', '\'', '“', '”', '‘', '’'];

/// One of the files in `/etc/default`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SettingsFile {
    Migrate,
    Autostart,
    Evacuation,
}

/// The settings of this host, from any of these files.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct HostSettings {
    /// The bandwidth limit and compression of the migrations that this host sends.
    pub wire: WireOptions,
    /// The limit for the guest's pause at the handover of a migration, as with `--max-pause`.
    pub max_pause: Option<MaxPause>,
    /// The timer does not compare the replicas.
    pub skips_verifies: bool,
    /// The operator accepts that, if a host dies, the others lack the memory for all its domUs.
    pub accepts_low_memory: bool,
    /// Likewise, that no switch confirms a power failure.
    pub accepts_bmc_only: bool,
    /// Likewise, that the watchdogs reset all hosts when their only network fails.
    pub accepts_one_network: bool,
    /// The pause between the starts of two domUs.
    pub pause_between_starts: Duration,
    /// The deadline of the evacuation at shutdown.
    pub evacuation_deadline: Option<Duration>,
    /// For how long after the boot this host tries to bring the evacuated domUs back.
    pub return_timeout: Option<Duration>,
}

/// A line with a setting. The columns are counted from 1.
struct Assignment<'a> {
    name: &'a str,
    name_column: u32,
    /// The value as it is written, with its quotes.
    value: &'a str,
    value_column: u32,
}

impl SettingsFile {
    pub(crate) const ALL: [SettingsFile; 3] = [
        SettingsFile::Migrate,
        SettingsFile::Autostart,
        SettingsFile::Evacuation,
    ];

    pub(crate) fn path(self) -> &'static str {
        match self {
            SettingsFile::Migrate => "/etc/default/xen-migrate",
            SettingsFile::Autostart => "/etc/default/xen-drbd-auto",
            SettingsFile::Evacuation => "/etc/default/xen-drbd-evacuate",
        }
    }

    fn setting_names(self) -> &'static [&'static str] {
        match self {
            SettingsFile::Migrate => &[
                "BWLIMIT",
                "COMPRESS",
                "MAX_PAUSE",
                "VERIFY",
                ACCEPT_LOW_MEMORY,
                ACCEPT_BMC_ONLY,
                ACCEPT_ONE_NETWORK,
            ],
            SettingsFile::Autostart => &["PAUSE"],
            SettingsFile::Evacuation => &["DEADLINE", "WAIT"],
        }
    }

    /// Parses the text of this file. Lines with an error are left out. Of two lines with the same
    /// name, the later one counts.
    pub(crate) fn parse(self, text: &str) -> (HostSettings, Vec<Fault>) {
        let mut settings = HostSettings::default();
        let mut faults = Vec::new();
        for (line, number) in text.lines().zip(1..) {
            if let Err(fault) = self.read_line(line, number, &mut settings)
                && faults.len() < MAX_FAULTS
            {
                faults.push(fault);
            }
        }
        (settings, faults)
    }

    /// Reads one line of the file into the settings.
    fn read_line(self, line: &str, number: u32, settings: &mut HostSettings) -> Result<(), Fault> {
        let Some(assignment) = Assignment::parse(line) else {
            return Ok(());
        };
        plain_text::check_has_no_nul(line, number)?;
        // A name may also be written like an option: `--max-pause` is `MAX_PAUSE`.
        let name = assignment.name.trim_start_matches('-').replace('-', "_");
        let name = name.to_ascii_uppercase();
        if !self.setting_names().contains(&name.as_str()) {
            return Err(self.unknown_setting_fault(&assignment, &name, number));
        }
        let value = assignment.value.trim_matches(QUOTES).trim();
        if let Err(expected) = settings.set(&name, value) {
            let what = msg!("{} is {}", name, quoted(assignment.value));
            return Err(Fault::new(number, assignment.value_column, what, expected));
        }
        Ok(())
    }

    fn unknown_setting_fault(self, assignment: &Assignment<'_>, name: &str, number: u32) -> Fault {
        let column = assignment.name_column;
        for other in SettingsFile::ALL {
            if other.setting_names().contains(&name) {
                let what = msg!("{} belongs in {}", name, other.path());
                return Fault::new(number, column, what, "");
            }
        }
        let what = msg!("unknown setting {}", quoted(assignment.name));
        let names = self
            .setting_names()
            .iter()
            .map(|name| Message::plain(*name));
        let expected = names.reduce(|some, next| msg!("{} or {}", some, next));
        Fault::new(number, column, what, expected.unwrap_or_default())
    }
}

impl HostSettings {
    /// Sets one value. The error says what is expected. An empty value is the default.
    /// `name` must be one of [`SettingsFile::setting_names`].
    fn set(&mut self, name: &str, value: &str) -> Result<(), Message> {
        match name {
            "BWLIMIT" if value.is_empty() => self.wire.bwlimit = None,
            "BWLIMIT" => self.wire.bwlimit = Some(value.parse()?),
            "COMPRESS" if value.is_empty() => self.wire.compress = None,
            "COMPRESS" => self.wire.compress = Some(value.parse()?),
            "MAX_PAUSE" if value.is_empty() => self.max_pause = None,
            "MAX_PAUSE" => self.max_pause = Some(value.parse()?),
            "VERIFY" => self.skips_verifies = !value.is_empty() && !yes_or_no(value)?,
            ACCEPT_LOW_MEMORY => self.accepts_low_memory = yes_or_no(value)?,
            ACCEPT_BMC_ONLY => self.accepts_bmc_only = yes_or_no(value)?,
            ACCEPT_ONE_NETWORK => self.accepts_one_network = yes_or_no(value)?,
            "PAUSE" => {
                self.pause_between_starts =
                    parse_pause(value).ok_or_else(|| msg!("a time of at most 5m, e.g. 10s"))?
            }
            "DEADLINE" => self.evacuation_deadline = parse_time(value)?,
            // `WAIT`, the last of `setting_names`. A new setting needs its own arm above.
            _ => self.return_timeout = parse_time(value)?,
        }
        Ok(())
    }
}

impl Assignment<'_> {
    /// Parses a line. `None` if it is empty, or a comment. Beside `NAME=value`, it accepts
    /// `NAME: value`, `NAME value`, a leading `export` and a final `;`.
    fn parse(line: &str) -> Option<Assignment<'_>> {
        let line = line.split('#').next()?;
        let line = line.trim_end_matches(|c: char| c.is_whitespace() || c == ';');
        let setting = match line.trim_start().split_once(char::is_whitespace) {
            Some(("export", rest)) => rest.trim_start(),
            _ => line.trim_start(),
        };
        if setting.is_empty() {
            return None;
        }
        let (name, rest) = setting.split_once(is_separator).unwrap_or((setting, ""));
        let value = rest.trim_start_matches(is_separator);
        Some(Assignment {
            name,
            name_column: column(line, setting),
            value,
            value_column: column(line, value),
        })
    }
}

/// How to end a warning with one of the `ACCEPT_` settings.
pub(crate) fn advice_to_accept(setting: &str) -> Advice {
    let path = SettingsFile::Migrate.path();
    // Begin with a newline, in case the file does not end with one.
    let command = format!("printf '\\n{setting}=yes\\n' >> {path}");
    Advice::If(msg!("that is acceptable"), command)
}

/// The value of the last `NAME=value` in the settings of a shell script. Variables in it are not
/// expanded.
pub(crate) fn shell_value<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    // Unlike our own files, a shell allows no blank before the `=`.
    let start = format!("{name}=");
    let lines = text.lines().filter(|line| line.contains(&start));
    let last = lines
        .filter_map(Assignment::parse)
        .rfind(|assignment| assignment.name == name)?;
    Some(last.value.trim_matches(['"', '\'']))
}

fn is_separator(c: char) -> bool {
    c.is_whitespace() || c == '=' || c == ':'
}

/// The column at which `suffix`, an end of the line, begins.
fn column(line: &str, suffix: &str) -> u32 {
    (line.chars().count() - suffix.chars().count()) as u32 + 1
}

/// Parses a time. It needs a unit, because `DEADLINE=4` is hardly meant as four seconds. Zero is
/// refused too, because it is hardly meant as no time at all.
fn parse_time(value: &str) -> Result<Option<Duration>, Message> {
    if value.is_empty() {
        return Ok(None);
    }
    match humantime::parse_duration(value) {
        Ok(time) if !time.is_zero() => Ok(Some(time.min(LONGEST_TIME))),
        _ => Err(msg!("a time, e.g. 90s, 4m or 2h")),
    }
}

fn yes_or_no(value: &str) -> Result<bool, Message> {
    match value.to_ascii_lowercase().as_str() {
        "yes" | "true" | "on" | "1" => Ok(true),
        "no" | "false" | "off" | "0" | "" => Ok(false),
        _ => Err(msg!("{} or {}", "yes", "no")),
    }
}

/// Parses a pause. A number without a unit is seconds.
fn parse_pause(value: &str) -> Option<Duration> {
    if value.is_empty() {
        return Some(Duration::ZERO);
    }
    let seconds = value.parse().map(Duration::from_secs);
    let time = seconds.or_else(|_| humantime::parse_duration(value)).ok()?;
    (time <= LONGEST_PAUSE_BETWEEN_STARTS).then_some(time)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(file: SettingsFile, text: &str) -> (HostSettings, Vec<String>) {
        let (settings, faults) = file.parse(&plain_text::normalized_text(text.as_bytes()));
        (settings, faults.iter().map(Fault::to_string).collect())
    }

    #[test]
    fn the_last_assignment_of_a_shell_script_counts() {
        for (text, value) in [
            ("# SAVE=/no", None),
            ("SAVE_TOO=/no\nNO_SAVE=/no", None),
            (" SAVE='/srv' ", Some("/srv")),
            ("SAVE=\"/srv\" # for now", Some("/srv")),
            ("export SAVE=/srv;", Some("/srv")),
            ("SAVE=/srv\nSAVE=", Some("")),
            ("SAVE=/srv\nSAVE=\"\"  # off", Some("")),
            ("SAVE=/srv\nSAVE = \"\"\nexport SAVE", Some("/srv")),
        ] {
            assert_eq!(shell_value(text, "SAVE"), value, "{text}");
        }
    }

    #[test]
    fn settings_are_read_in_the_usual_forms() {
        for text in [
            "BWLIMIT=50M\nexport COMPRESS=never\n",
            "bwlimit = 50M\ncompress = never\n",
            "# ours\n\n  BWLIMIT=\"50M\"  # half\nCompress: off",
            "bwlimit 9M\n--bwlimit\t50 MiB/s\n--compress=no",
            "\u{feff}export\tBWLIMIT=“50M”;\r\nCOMPRESS\u{a0}= ' never '\r\n",
        ] {
            let (settings, faults) = read(SettingsFile::Migrate, text);
            let words: Vec<String> = settings.wire.arguments().collect();
            assert_eq!(words, ["--compress=never", "--bwlimit=50M"], "{text}");
            assert!(faults.is_empty(), "{faults:?}");
        }
    }

    #[test]
    fn a_file_of_faults_is_reported_in_part_and_read_to_its_end() {
        let text = "nonsense\n".repeat(10 * MAX_FAULTS) + "VERIFY=no";
        let (settings, faults) = read(SettingsFile::Migrate, &text);
        assert_eq!(faults.len(), MAX_FAULTS);
        assert!(settings.skips_verifies);
    }

    #[test]
    fn an_empty_value_is_the_default() {
        let text = "BWLIMIT=5M\nBWLIMIT=\nCOMPRESS=\"\"\n";
        let nothing = (HostSettings::default(), vec![]);
        assert_eq!(read(SettingsFile::Migrate, text), nothing);
        assert_eq!(read(SettingsFile::Autostart, "PAUSE=9\nPAUSE="), nothing);
    }

    #[test]
    fn an_error_has_its_place_and_spares_the_other_lines() {
        let text = "bwlimit = 50\n  bwlimt = 5M\ncompress always\nPAUSE=1s";
        let (settings, faults) = read(SettingsFile::Migrate, text);
        let words: Vec<String> = settings.wire.arguments().collect();
        assert_eq!(words, ["--compress=always"]);
        assert_eq!(settings.pause_between_starts, Duration::ZERO);
        assert_eq!(
            faults,
            [
                "1:11: BWLIMIT is `50`, expected e.g. 50M or 400Mbit",
                "2:3: unknown setting `bwlimt`, expected BWLIMIT or COMPRESS or MAX_PAUSE or VERIFY or \
                 ACCEPT_LOW_MEMORY or ACCEPT_BMC_ONLY or ACCEPT_ONE_NETWORK",
                "4:1: PAUSE belongs in /etc/default/xen-drbd-auto",
            ]
        );
    }

    #[test]
    fn the_pause_is_read_as_people_write_it() {
        for (text, seconds) in [
            ("", 0),
            ("# PAUSE=10s\n", 0),
            ("PAUSE=10\r\n", 10),
            ("export PAUSE=\"1m 30s\" # the database is slow", 90),
            ("PAUSE=1s\n pause = '5m'", 300),
        ] {
            let (settings, faults) = read(SettingsFile::Autostart, text);
            assert_eq!(
                settings.pause_between_starts,
                Duration::from_secs(seconds),
                "{text}"
            );
            assert!(faults.is_empty(), "{faults:?}");
        }
        for value in ["soon", "-1", "301", "1h"] {
            let (settings, faults) = read(SettingsFile::Autostart, &format!("\nPAUSE={value}"));
            assert_eq!(settings.pause_between_starts, Duration::ZERO);
            assert!(faults[0].starts_with("2:7: PAUSE is "), "{faults:?}");
        }
    }

    #[test]
    fn the_times_of_an_evacuation_are_read_like_the_others() {
        for text in [
            "# ours\n\nDEADLINE=4m\r\n  WAIT=\"1h 30m\" \n",
            "\u{feff}deadline = 4m # the UPS lasts 10\nexport WAIT=“90m”",
        ] {
            let (settings, faults) = read(SettingsFile::Evacuation, text);
            let times = [settings.evacuation_deadline, settings.return_timeout];
            assert_eq!(
                times,
                [240, 5400].map(Duration::from_secs).map(Some),
                "{text}"
            );
            assert!(faults.is_empty(), "{faults:?}");
        }
        for text in ["DEADLINE=240", "DEADLIN=4m", "DEADLINE=soon", "DEADLINE=0"] {
            let (settings, faults) = read(SettingsFile::Evacuation, text);
            assert_eq!(
                (settings.evacuation_deadline, faults.len()),
                (None, 1),
                "{text}"
            );
        }
    }
}
