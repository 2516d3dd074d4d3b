//! Errors of the toolstacks, with messages for a person.
//!
//! [`classify_failure`] turns the output of a failed `xl` or `xm` into a [`XenError`], whose
//! variant tells what is known afterwards. A [`ConfigError`] is for reading a domU's config.

use crate::core::config::file_error::printable;
use crate::core::config::plain_text;
use crate::core::report::xen::Toolstack;
use crate::system::{Call, CallError, ExitStatus, Output, shortened};
use crate::xen::migrate_log;
use thiserror::Error;

/// The most lines of messages about one file.
const MOST_LINES: usize = 20;

/// The length to which each line of a message is shortened.
const LONGEST_LINE: usize = 300;

/// Why a query or a command of the toolstack failed, with the command and the end of its messages.
#[derive(Debug, Clone, Error)]
#[error("{0}")]
pub enum XenError {
    /// The domain does not exist. After any other error it may.
    UnknownDomain(String),
    /// The hypervisor or xend cannot be reached.
    NoToolstack(String),
    /// There was no answer in time, or none that was understood. A command may be half done.
    Unclear(String),
    /// The toolstack failed by itself, or it was not run.
    Failed(String),
}

/// Why it is not known what a config file defines.
#[derive(Debug, Clone, Error)]
pub enum ConfigError {
    /// The toolstack refuses the file, with these messages; each has the file's name.
    #[error("{}", .0.join("\n"))]
    Refused(Vec<String>),
    /// The toolstack failed, or its output was not understood. The file may be right.
    #[error(transparent)]
    ReadError(#[from] XenError),
}

impl ConfigError {
    /// The error for a config that the toolstack has refused. Where `xl` names the file and the
    /// line, its other messages add nothing and are left out.
    pub fn refused(path: &str, stderr: &str) -> ConfigError {
        let lines = || stderr.lines().map(str::trim).filter(|l| !l.is_empty());
        let mut text: Vec<String> = lines()
            .filter(|line| line.starts_with(path))
            .map(String::from)
            .collect();
        if text.is_empty() {
            text = lines().map(|line| format!("{path}: {line}")).collect();
        }
        if text.is_empty() {
            text = vec![format!("{path}: refused without a word")];
        }
        text.truncate(MOST_LINES);
        text.iter_mut()
            .for_each(|line| *line = printable(&shortened(line, LONGEST_LINE)));
        ConfigError::Refused(text)
    }

    /// This error about the file at `path`, for an equal file at `other_path`.
    pub(crate) fn for_same_text_at(&self, path: &str, other_path: &str) -> ConfigError {
        let ConfigError::Refused(lines) = self else {
            return self.clone();
        };
        let lines = lines.iter().map(|line| line.replace(path, other_path));
        ConfigError::Refused(lines.collect())
    }

    /// Adds the cause if it is a character that an editor has left in the file (CRLF, a byte order
    /// mark), which the toolstack does not name. Takes out passwords that the toolstack has quoted.
    pub fn with_cause_and_no_secrets(self, path: &str, bytes: &[u8]) -> ConfigError {
        let ConfigError::Refused(mut printed) = self else {
            return self;
        };
        for secret in secrets(&plain_text::normalized_text(bytes)) {
            for line in &mut printed {
                // The path at the beginning of a line is kept, even if it contains the secret.
                *line = match line.strip_prefix(path) {
                    Some(text) => format!("{path}{}", text.replace(&secret, "***")),
                    None => line.replace(&secret, "***"),
                };
            }
        }
        if let Some(fault) = plain_text::first_fault_for_xl(bytes) {
            printed.insert(0, format!("{path}:{fault}"));
        }
        ConfigError::Refused(printed)
    }
}

/// The values of `vncpasswd`, `spicepasswd` and their like in a config. The config may have syntax
/// errors, so it is not parsed: a value is the first word after a key that contains `passw`.
fn secrets(config: &str) -> Vec<String> {
    let mut found = Vec::new();
    for rest in config.split("passw").skip(1) {
        let line = rest.lines().next().unwrap_or_default();
        let after_key = line.trim_start_matches(|c: char| c.is_ascii_alphanumeric());
        let mut words = after_key.split(['=', ' ', '\t', '"', '\'', ',']);
        // A shorter word is not hidden, because the same characters could be a line number in a
        // message.
        found.extend(words.find(|word| word.len() > 2).map(String::from));
    }
    found
}

impl From<CallError> for XenError {
    fn from(error: CallError) -> XenError {
        let text = error.to_string();
        match error {
            CallError::NotFound(_) | CallError::NotStarted { .. } => XenError::Failed(text),
            CallError::TimedOut { detail, .. } if !detail.trim().is_empty() => {
                XenError::Unclear(format!("{text}; it had said: {}", tail(&detail)))
            }
            _ => XenError::Unclear(text),
        }
    }
}

/// Finds out from its output why a command of the toolstack has failed.
///
/// The messages count before the exit codes, because those differ between versions. For an unknown
/// domain the code is 2 or 6 with `xl` up to 4.6, 1 since 4.7, 3 with `xm` since 3.4, 1 before
/// that, 255 with xend's XenAPI server, and `xl block-list` exits 0.
///
/// Exit codes from 126 on are not the toolstack's. They come from a shell, or from the helper that
/// holds a lock while the toolstack runs (`system/service/helpers.rs`). They mean a signal (128 and
/// its number), or a program that could not be started.
pub(crate) fn classify_failure(toolstack: Toolstack, call: &Call, output: &Output) -> XenError {
    let stderr = &output.stderr;
    let why = migrate_log::migration_failure_reason(stderr).unwrap_or_else(|| tail(stderr));
    let text = format!("{call}: {}: {why}", output.status);
    // With the XenAPI server `xm list` prints that there is no such domain on standard output.
    let xm_says_no_such_domain = toolstack == Toolstack::Xm
        && (output.stdout.starts_with("Error: no domain") || output.code() == Some(3));
    if is_query_failure(stderr) {
        XenError::NoToolstack(text)
    } else if says_no_such_domain(stderr) || xm_says_no_such_domain {
        XenError::UnknownDomain(text)
    } else if matches!(output.status, ExitStatus::Exit(..126)) {
        XenError::Failed(text)
    } else {
        XenError::Unclear(text)
    }
}

/// Whether a message of any version says that the domain does not exist.
pub(crate) fn says_no_such_domain(stderr: &str) -> bool {
    stderr.lines().any(|line| {
        // `xl list 99` and `xm` say "Domain 'X' does not exist", but `xm` of Xen 3.0.2 says "the
        // domain 'X' does not exist". So the first letter of that word is not compared.
        let is_error_with_name = line.starts_with("Error: ")
            && line.contains("omain '")
            && line.trim_end().ends_with("does not exist.");
        line.contains(" is an invalid domain identifier")
            || line.contains("maybe this domain does not exist")
            || is_error_with_name
    })
}

/// Whether the toolstack could not ask Xen at all: there is no Xen kernel, no permission, or `xm`
/// without xend. `xl` then also says that there is no such domain.
fn is_query_failure(stderr: &str) -> bool {
    [
        "cannot init xl context",
        "Could not obtain handle on privileged command interface",
        "libxl_list_domain failed",
        "libxl_list_vm failed",
        "libxl_domain_infolist failed",
        "libxl_get_version_info failed",
        "Can't find hypervisor information",
        "xc_interface_open",
        "Unable to connect to xend",
        "Error connecting to xend",
        "Is xend running",
        "Xend has probably crashed",
        "Most commands need root access",
    ]
    .iter()
    .any(|text| stderr.contains(text))
}

/// The last four lines, joined and shortened.
pub(crate) fn tail(text: &str) -> String {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let lines: Vec<String> = lines.map(|line| shortened(line, LONGEST_LINE)).collect();
    if lines.is_empty() {
        "it said nothing".to_string()
    } else {
        lines[lines.len().saturating_sub(4)..].join("; ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::fake::exited;
    use crate::xen::testing::recorded;
    use std::time::Duration;

    fn judged(ts: Toolstack, code: i32, stdout: &str, stderr: &str) -> XenError {
        let output = exited(code, stdout, stderr);
        classify_failure(ts, &Call::new(ts.program(), ["list", "nosuch"]), &output)
    }

    #[test]
    fn a_password_in_a_broken_line_is_not_repeated() {
        let path = "/etc/xen/web.cfg";
        let text = "/etc/xen/web.cfg:2: config parsing error near `\"dummy123\"': syntax error\n";
        let error = ConfigError::refused(path, text)
            .with_cause_and_no_secrets(path, b"name='web'\nvncpasswd \"dummy123\"\n");
        assert_eq!(
            error.to_string(),
            "/etc/xen/web.cfg:2: config parsing error near `\"***\"': syntax error"
        );
    }

    #[test]
    fn an_unknown_domain_in_the_words_and_codes_of_every_version() {
        use Toolstack::{Xl, Xm};
        let invalid = recorded("xl-4.17-list-unknown-name.stderr.txt");
        let digits = recorded("xl-4.17-list-unknown-digits.stderr.txt");
        let domid = recorded("xl-4.17-domid-unknown.stderr.txt");
        let null = recorded("xl-4.17-list-null-name-asked.stderr.txt");
        let gone = recorded("xl-4.17-destroy-unknown.stderr.txt");
        let xm = recorded("xm-4.1-unknown-domain.stderr.txt");
        for (ts, code, out, err) in [
            (Xl, 1, "", invalid),
            (Xl, 2, "", invalid),
            (Xl, 1, "", digits),
            (Xl, 6, "", digits),
            (Xl, 1, "", domid),
            (Xl, 1, "", null),
            (Xl, 1, "", gone),
            (Xm, 3, "", xm),
            (Xm, 1, "Usage: xm list …", xm),
            (Xm, 3, "", ""),
            (Xm, 1, "", "Error: the domain 'nosuch' does not exist.\n"),
            (Xm, 255, "Error: no domain named nosuch\n", ""),
        ] {
            let error = judged(ts, code, out, err);
            assert!(
                matches!(error, XenError::UnknownDomain(_)),
                "{ts} {code} {err}: {error:?}"
            );
        }
        // Exit 3 of xl is a failure like any other.
        assert!(matches!(
            judged(Xl, 3, "", "libxl: error: x\n"),
            XenError::Failed(_)
        ));
    }

    #[test]
    fn something_else_that_does_not_exist_is_not_a_domain() {
        for text in [
            "Error: Device 51712 does not exist.\n",
            "Failed to read config file: /x: No such file or directory\n",
        ] {
            assert!(!says_no_such_domain(text), "{text}");
        }
    }

    #[test]
    fn not_being_root_is_no_proof_that_nothing_runs() {
        let stderr = recorded("xl-4.17-list-not-root.stderr.txt");
        let error = judged(Toolstack::Xl, 1, "", stderr);
        assert!(matches!(error, XenError::NoToolstack(_)), "{error:?}");
        assert!(error.to_string().contains("Permission denied"), "{error}");
        let stderr = recorded("xm-4.1-info-xend-down.stderr.txt");
        let error = judged(Toolstack::Xm, 1, "", stderr);
        assert!(matches!(error, XenError::NoToolstack(_)), "{error:?}");
    }

    #[test]
    fn the_message_quotes_the_command_and_the_end_of_what_it_said() {
        let error = judged(Toolstack::Xl, 1, "", "a\n\nb\nc\nd\nlast words\n");
        assert_eq!(
            error.to_string(),
            "xl list nosuch: exit 1: b; c; d; last words"
        );
        assert_eq!(
            judged(Toolstack::Xl, 1, "", "").to_string(),
            "xl list nosuch: exit 1: it said nothing"
        );
        let late = XenError::from(CallError::TimedOut {
            call: "xl list".into(),
            limit: Duration::from_secs(30),
            detail: "x\n".into(),
        });
        assert_eq!(
            late.to_string(),
            "xl list: no answer within 30 s, ended; it had said: x"
        );
    }
}
