//! Tests that the parsers of DRBD's output do not panic on damaged text, and do not take truncated
//! text for complete. A last test checks that no recording is unused or undocumented.
//!
//! The inputs are made from *recordings*: the outputs of DRBD's tools in `tests/recorded/drbd`. The
//! file name of a recording tells which tool it is from. `check(n, inputs, test)` runs a test on
//! `n` random inputs.

use crate::core::property::{check, damage, damaged};
use crate::drbd::testing::all_recorded;
use crate::drbd::{Events2State, command_error, dump_xml, proc_drbd, show};
use crate::system::Call;
use crate::system::fake::exited;
use proptest::prelude::*;
use proptest::sample::select;
use std::path::Path;

/// What the parsers of `drbdsetup show` are told: drbd.conf does not allow two Primaries.
const TWO_PRIMARIES_IN_FILE: bool = false;

/// Gives the text to every parser. The results are ignored: only a panic fails the test.
fn read_by_all(text: &str) {
    Events2State::parse(text).replicas();
    let _ = proc_drbd::version_of_module(text);
    let _ = proc_drbd::version_of_tool(text);
    let _ = dump_xml::parse_dump(text, "alpha");
    if let Ok(minors) = proc_drbd::minors(text) {
        proc_drbd::replicas(&minors, &[]);
    }
    let _ = show::ShowOutput::parse(text)
        .map(|shown| shown.resource_options("r0", TWO_PRIMARIES_IN_FILE));
    let _ = show::ShowOutput::parse_minor("r0", text);
    read_as_a_command(text);
}

/// Reads the text as the output of a `drbdadm` that has succeeded, and of ones that have failed.
fn read_as_a_command(text: &str) {
    for exit in [0, 10, 20] {
        let call = Call::new("drbdadm", ["primary"]);
        if let Err(error) = command_error::check_output(&call, &exited(exit, text, text)) {
            let _ = error.to_string();
        }
    }
}

/// Cuts each recording off at every byte, or a long one at every 23rd, and gives it to its own
/// parser, which must not take it for complete. To save time, only every 13th cut is given to all
/// parsers.
#[test]
fn every_recording_cut_off_at_every_byte() {
    for (name, text) in all_recorded() {
        // Long dumps repeat themselves; larger steps keep the test within a second.
        let step = if text.len() > 3000 { 23 } else { 1 };
        for end in (0..text.len()).step_by(step) {
            let cut = String::from_utf8_lossy(&text.as_bytes()[..end]);
            let is_whole = cut.trim_end() == text.trim_end();
            if end % 13 == 0 {
                read_by_all(&cut);
            }
            if name.contains(".stderr.") {
                read_as_a_command(&cut);
            } else if name.contains("dump-xml") {
                let answer = dump_xml::parse_dump(&cut, "alpha");
                assert!(is_whole || answer.is_err(), "{name} cut off at {end}");
            } else if name.contains("events2") {
                let has_end_mark = cut.lines().any(|line| line.ends_with("exists -"));
                assert!(
                    has_end_mark || !Events2State::parse(&cut).is_complete(),
                    "{name} cut off at {end}"
                );
            } else if name.contains("-show-") {
                let answer = show::ShowOutput::parse(&cut)
                    .and_then(|shown| shown.resource_options("r0", TWO_PRIMARIES_IN_FILE));
                assert!(
                    is_whole || answer.is_none(),
                    "{name} cut off at {end}: {answer:?}"
                );
            } else if let Ok(minors) = proc_drbd::minors(&cut) {
                // `/proc/drbd` has no end mark. So this only checks that no minor is invented.
                assert!(
                    minors.len() <= text.matches("cs:").count(),
                    "{name} cut off at {end}"
                );
            }
        }
    }
}

fn shuffled(text: &str) -> impl Strategy<Value = String> {
    let lines: Vec<String> = text.lines().map(str::to_string).collect();
    Just(lines)
        .prop_shuffle()
        .prop_map(|lines| lines.join("\n"))
}

#[test]
fn the_lines_of_every_recording_in_random_order() {
    for (_, text) in all_recorded() {
        check(20, shuffled(&text), |text| read_by_all(&text));
    }
}

#[test]
fn the_order_of_the_exists_lines_does_not_matter() {
    for (name, text) in all_recorded() {
        let is_one_dump =
            text.ends_with("exists -\n") && text.lines().all(|line| line.starts_with("exists "));
        if is_one_dump {
            let expected = Events2State::parse(&text);
            check(50, shuffled(&text), |text| {
                assert_eq!(Events2State::parse(&text), expected, "{name}");
            });
        }
    }
}

#[test]
fn random_bytes_and_recordings_with_random_bytes_in_them() {
    // Bytes that mean something to the parsers. Two of three random bytes are taken from these.
    const SYNTAX_BYTES: &[u8] =
        b"{}\";:#()<>/-\n\t =&\0\xff\xc3 exists change 0: cs: ro: ds: Failure: (";
    let byte = || prop_oneof![2 => select(SYNTAX_BYTES), 1 => any::<u8>()];
    check(3000, prop::collection::vec(byte(), 0..120), |bytes| {
        read_by_all(&String::from_utf8_lossy(&bytes));
    });
    for (_, text) in all_recorded() {
        check(60, damage(byte()), |damage| {
            read_by_all(&String::from_utf8_lossy(&damaged(text.as_bytes(), &damage)));
        });
    }
}

/// The text of a file, or of all files below a folder.
fn text_below(path: &Path) -> String {
    if !path.is_dir() {
        return std::fs::read_to_string(path).unwrap();
    }
    let entries = std::fs::read_dir(path).unwrap();
    entries
        .map(|entry| text_below(&entry.unwrap().path()))
        .collect()
}

#[test]
fn every_recording_has_a_test_that_names_it() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/drbd");
    let sources = text_below(&folder);
    let readme = std::fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded/drbd/README.md"),
    )
    .unwrap();
    for (name, _) in all_recorded() {
        assert!(sources.contains(&name), "no test names {name}");
        assert!(
            readme.contains(&name),
            "tests/recorded/drbd/README.md does not say where {name} comes from"
        );
    }
}
