//! Makes the messages of DRBD's tools fit to be shown, logged and sent to other hosts. Whatever
//! quotes them takes them from [`lines`], because they can have the `shared-secret`.

use crate::core::report::names::unique;
use std::path::Path;

/// The words behind which drbdadm may print a secret. A secret can have spaces and quotes, so its
/// end cannot be told, and the whole rest of the line is hidden.
const BEFORE_SECRET: [&str; 5] = [
    // The command line of a drbdsetup that has failed.
    "--shared-secret=",
    // Errors in drbd.conf quote the faulty word or string, mostly without the name of its option.
    "but got ",
    ">>>",
    "while parsing value ",
    // The two values of an option that is set twice.
    "should be \"",
];

/// The lines of a message, trimmed and without secrets. Empty ones are left out, and so are those
/// of modinfo, which drbdadm runs.
pub(crate) fn lines(text: &str) -> Vec<String> {
    text.lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with("modinfo: ERROR: "))
        .map(without_secret)
        .collect()
}

/// A `resync-after` that names a resource which this host lacks. In a script drbdadm only warns of
/// it. At a terminal it refuses every command, for any resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DanglingResyncAfter {
    pub resource: String,
    pub missing: String,
}

/// Reads them from drbdadm's warnings, each of which has two lines.
pub(crate) fn dangling_resync_afters(stderr: &str) -> Vec<DanglingResyncAfter> {
    let read = |[first, second]: &[String; 2]| {
        let (_, resource) = first.strip_suffix(':')?.rsplit_once("in resource ")?;
        let (missing, _) = second.split_once("' mentioned in 'resync-after'")?;
        Some(DanglingResyncAfter {
            resource: resource.to_string(),
            missing: missing.strip_prefix("resource '")?.to_string(),
        })
    };
    unique(lines(stderr).array_windows().filter_map(read))
}

/// The file in which drbdadm has met `fencing` in a section that does not have this option. It
/// names an included file as drbd.conf does.
pub(crate) fn file_with_misplaced_fencing(stderr: &str) -> Option<String> {
    let (before, _) = stderr.split_once("but got 'fencing'")?;
    let (place, error) = before
        .trim_end()
        .lines()
        .last()?
        .split_once(": Parse error: ")?;
    // Then the statement before it lacks its end.
    if error.starts_with("';'") {
        return None;
    }
    let (file, _line) = place.rsplit_once(':')?;
    Some(Path::new("/etc").join(file).to_str()?.to_string())
}

fn without_secret(line: &str) -> String {
    let starts = BEFORE_SECRET
        .iter()
        .filter_map(|words| Some(line.find(words)? + words.len()));
    match starts.min() {
        Some(start) => format!("{}***", &line[..start]),
        None => line.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As drbd-utils 9.22 print it, for DRBD 9 and for 8.4.
    #[test]
    fn the_file_with_the_fencing_of_another_version_is_found() {
        for printed in [
            "drbd.d/web.res:5: Parse error: 'resync-rate | c-plan-ahead | c-delay-target | c-fill-target | c-max-rate | c-min-rate | bitmap' expected,\n\tbut got 'fencing'\n",
            "/etc/drbd.d/web.res:1: Parse error: 'an option keyword' expected,\n\tbut got 'fencing'\n",
        ] {
            let file = file_with_misplaced_fencing(printed);
            assert_eq!(file.unwrap(), "/etc/drbd.d/web.res");
        }
    }

    /// The errors in drbd.conf are as drbd-utils 9.22 prints them, for DRBD 8.4 and 9.
    #[test]
    fn the_place_of_an_error_is_shown_and_the_secret_is_not() {
        for (printed, shown) in [
            (
                "Command 'drbdsetup net-options web 0 --shared-secret=a' S3CRET --protocol=C' terminated with exit code 10\n",
                "Command 'drbdsetup net-options web 0 --shared-secret=***",
            ),
            (
                "web.res:2: Parse error: ';' expected,\n\tbut got 'S3CRET' (TK 281)\n",
                "web.res:2: Parse error: ';' expected, but got ***",
            ),
            (
                "web.res:2: Unterminated double quoted string\n  we don't allow embedded newlines\n  >>>\"S3CRET;\n...<<<\n",
                "web.res:2: Unterminated double quoted string we don't allow embedded newlines >>>*** ...<<<",
            ),
            (
                "web.res:2: Parse error: while parsing value ('S3CRETaaaaaaaaaaaaaa...')\nfor shared-secret. Value is too long.\n",
                "web.res:2: Parse error: while parsing value *** for shared-secret. Value is too long.",
            ),
            (
                "web.res:2: in resource web, ambiguous inheritance for option \"shared-secret\".\nshould be \"a\" and \"S3CRET\" at the same time\n",
                "web.res:2: in resource web, ambiguous inheritance for option \"shared-secret\". should be \"***",
            ),
        ] {
            assert_eq!(lines(printed).join(" "), shown);
        }
    }
}
