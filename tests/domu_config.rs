//! What `xl create -n` and `xm create -n` have answered for the files of `recorded/domu-cfg/configs.json`, and what the disks in it mean for DRBD.

use serde_json::Value;
use std::path::{Path, PathBuf};
use xen_drbd::core::config::{migrate_tab, plain_text};
use xen_drbd::core::domu_config::{DomuConfig, DrbdUse};
use xen_drbd::core::stored::state_file;
use xen_drbd::xen::parse::{json, sxp, xm_config};

/// What the disks of each file come to, `xl` and `xm`; `fault` where starting it fails or DRBD would not be found, `refused` where the
/// toolstack refuses the file, `unread` where it prints what it would refuse later.
const MEANING: [(&str, &str, &str); 48] = [
    ("01", "web", "web"),
    ("02", "minor 1", "minor 1"),
    ("03", "fault", "minor 1"),
    ("04", "by-res web/0", "by-res web/0"),
    ("05", "by-res web", "by-res web"),
    ("06", "by-disk /dev/vg0/web", "by-disk /dev/vg0/web"),
    ("07", "web", "unread"),
    ("08", "refused", "unread"),
    ("09", "minor 1", "unread"),
    ("10", "minor 1", "unread"),
    ("11", "db-root, db-data", "db-root, db-data"),
    (
        "12",
        "minor 1, plain /dev/vg0/swap",
        "minor 1, plain /dev/vg0/swap",
    ),
    ("13", "web", "web"),
    ("14", "web", "web"),
    ("15", "web, web-data", "web, web-data"),
    ("16", "web, none", "web, none"),
    ("17", "web, none", "web, none"),
    (
        "18",
        "web, plain /dev/vg0/scratch, plain /srv/x.img",
        "web, plain /dev/vg0/scratch, plain /srv/x.img",
    ),
    ("19", "by-res db/0, by-res db/1", "by-res db/0, by-res db/1"),
    ("20", "db/0", "db/0"),
    ("21", "refused", "web"),
    ("22", "refused", "web3"),
    ("23", "refused", "minor 7"),
    ("24", "refused", "web"),
    ("25", "web", "web"),
    ("26", "fault", "unread"),
    ("27", "", "refused"),
    ("28", "refused", "minor 1"),
    ("29", "win, none", "win, none"),
    // `web#1` can be no resource.
    ("30", "fault", "fault"),
    ("31", "web", "web"),
    ("32", "web", "unread"),
    // The DRBD device of another domain.
    ("33", "refused", "fault"),
    ("34", "refused", "web"),
    ("35", "", "refused"),
    ("36", "refused", "web"),
    ("37", "refused", "web"),
    ("38", "web", "web"),
    ("39", "refused", "web"),
    ("40", "refused", ""),
    ("41", "refused", "web"),
    ("42", "", ""),
    ("43", "refused", "unread"),
    ("44", "web", "web"),
    ("45", "web", "refused"),
    ("46", "refused", "web"),
    ("47", "refused", "web"),
    ("48", "device /dev/drbd_db1", "device /dev/drbd_db1"),
];

/// Files of which the plain text says something else than `xm` makes of them, or nothing: they compute, or write it in unusual ways.
const NOT_PLAIN: [&str; 18] = [
    "07", "08", "09", "10", "14", "21", "22", "23", "24", "26", "32", "34", "36", "39", "40", "41",
    "43", "44",
];

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded/domu-cfg")
}

fn recorded(file: &str) -> Value {
    serde_json::from_slice(&std::fs::read(folder().join(file)).unwrap()).unwrap()
}

/// The answers of one toolstack, in the order of the files.
fn answers(file: &str) -> Vec<(String, Value)> {
    let recorded = recorded(file);
    let answers = recorded["answers"].as_object().unwrap();
    assert_eq!(answers.len(), MEANING.len());
    answers.clone().into_iter().collect()
}

/// What `xl` has printed, read; none for a file that it refuses.
fn xl(answer: &Value) -> Option<DomuConfig> {
    (answer["exit"] == 0).then(|| json::config(&answer["stdout"].to_string()).unwrap())
}

/// The same of `xm`, from the values that were recorded.
fn xm(answer: &Value) -> Option<Result<DomuConfig, String>> {
    if answer["exit"] != 0 {
        return None;
    }
    let mut text = format!("(vm (name {}) (memory 256)", answer["name"]);
    for disk in answer["disks"].as_array().unwrap() {
        text += &format!(" (device ({}", disk["class"].as_str().unwrap());
        for key in ["uname", "dev", "mode", "backend"] {
            if let Some(word) = disk[key].as_str() {
                text += &format!(" ({key} '{word}')");
            }
        }
        text += "))";
    }
    Some(sxp::config(&(text + ")")))
}

#[test]
fn every_disk_means_what_it_should() {
    for ((name, answer), (number, meant, _)) in answers("xl-create-n.json").iter().zip(MEANING) {
        assert!(name.starts_with(number), "{name} {number}");
        let said = xl(answer).map_or("refused".to_string(), |config| meaning(&config));
        assert_eq!(said, meant, "{name} for xl");
    }
    for ((name, answer), (number, _, meant)) in answers("xm-create-n.json").iter().zip(MEANING) {
        assert!(name.starts_with(number), "{name} {number}");
        let said = match xm(answer) {
            None => "refused".to_string(),
            Some(Err(_)) => "unread".to_string(),
            Some(Ok(config)) => meaning(&config),
        };
        assert_eq!(said, meant, "{name} for xm");
    }
}

#[test]
fn the_plain_text_of_most_files_says_what_xm_reads() {
    let configs = recorded("configs.json");
    for (name, answer) in answers("xm-create-n.json") {
        let Some(read) = xm(&answer) else { continue };
        let plain = xm_config::config(configs["files"][&name].as_str().unwrap());
        // `xm create -n` has no settings to compare: they are only read from the text.
        let same = plain
            .as_ref()
            .zip(read.ok())
            .is_some_and(|(plain, read)| plain.name == read.name && plain.disks == read.disks);
        let listed = NOT_PLAIN.iter().any(|number| name.starts_with(number));
        assert_eq!(same, !listed, "{name}: {plain:?}");
    }
}

/// A text as different editors save it, and what `xl` stumbles over in a config file that is saved so.
fn as_saved(clean: &str) -> Vec<(&'static str, Vec<u8>, &'static str)> {
    let utf16 = |bytes: fn(u16) -> [u8; 2]| {
        let text = format!("\u{feff}{clean}");
        text.encode_utf16().flat_map(bytes).collect()
    };
    let with = |from: &str, to: &str| clean.replace(from, to).into_bytes();
    vec![
        ("clean", with("", ""), ""),
        (
            "byte-order mark",
            format!("\u{feff}{clean}").into(),
            "1:1: U+FEFF",
        ),
        ("Windows", with("\n", "\r\n"), "1:9: U+000D"),
        ("old Mac", with("\n", "\r"), "1:9: U+000D"),
        (
            "UTF-16, little end first",
            utf16(u16::to_le_bytes),
            "1:4: U+0000",
        ),
        (
            "UTF-16, big end first",
            utf16(u16::to_be_bytes),
            "1:3: U+0000",
        ),
        (
            "copied from a web page",
            with("web", "\u{200b}web"),
            "2:10: U+200B",
        ),
        ("Latin-1", clean.chars().map(|c| c as u8).collect(), ""),
        ("no-break spaces", with("  ", " \u{a0}"), "2:6: U+00A0"),
        ("tabs", with("  ", "\t"), ""),
        (
            "no last line end",
            clean.trim_end().into(),
            "4:1: a comment without a line end",
        ),
        ("upper-case hosts", with("dom0-beta", "DOM0-BETA"), ""),
    ]
}

#[test]
fn a_file_says_the_same_whatever_editor_has_saved_it() {
    let text = "# Zürich\nweb  dom0-beta  --live\nmail  dom0-beta,dom0-gamma\n# end\n";
    let clean = migrate_tab::parse(text);
    for (editor, bytes, _) in as_saved(text) {
        let read = migrate_tab::parse(&plain_text::normalized_text(&bytes));
        assert_eq!(read.faults, [], "{editor}");
        assert_eq!(read.entries.len(), 2, "{editor}");
        for (entry, clean) in read.entries.iter().zip(&clean.entries) {
            let mut hosts = entry.hosts.iter().zip(&clean.hosts);
            assert!(hosts.all(|(host, clean)| host == clean), "{editor}");
            assert_eq!((&entry.domu, &entry.options), (&clean.domu, &clean.options));
        }
    }
    let text = "# Zürich\n# version 1\nweb  away  dom0-beta  2026-01-01T00:00:00Z  open=web\n# EOF rows=1\n";
    let clean = state_file::parse(text).unwrap();
    for (editor, bytes, _) in as_saved(text) {
        let read = state_file::parse(&plain_text::normalized_text(&bytes)).unwrap();
        assert_eq!(
            read.state_entries[0].host, clean.state_entries[0].host,
            "{editor}"
        );
        assert_eq!(
            read.state_entries[0].resources_to_restore, clean.state_entries[0].resources_to_restore,
            "{editor}"
        );
    }
}

#[test]
fn utf_16_without_a_byte_order_mark_is_named() {
    let text = "web  dom0-beta\r\n";
    let bytes = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
    let table = migrate_tab::parse(&plain_text::normalized_text(&bytes));
    assert_eq!(table.entries.len(), 0);
    let fault = table.faults[0].to_string();
    assert!(
        fault.starts_with("1:2: a NUL byte, as in UTF-16"),
        "{fault}"
    );
    let fault = plain_text::first_fault_for_xl(&bytes).unwrap().to_string();
    assert!(fault.starts_with("1:2: U+0000"), "{fault}");
}

#[test]
fn what_an_editor_has_left_in_a_config_is_named() {
    let text = "# Zürich\nname  = \"web\"\ndisk  = [ 'drbd:web,xvda,w' ]\n# end\n";
    for (editor, bytes, oddity) in as_saved(text) {
        let found =
            plain_text::first_fault_for_xl(&bytes).map_or(String::new(), |fault| fault.to_string());
        assert!(
            found.starts_with(oddity) && found.is_empty() == oddity.is_empty(),
            "{editor}: {found}"
        );
        // The files of xm are read as plain text.
        let config = xm_config::config(&plain_text::normalized_text(&bytes)).unwrap();
        assert_eq!(
            (config.name.as_str(), config.disks.len()),
            ("web", 1),
            "{editor}"
        );
    }
}

#[test]
fn the_header_of_xms_own_example_for_hvm_is_read() {
    let text = "import os, re\narch = os.uname()[4]\nif re.search('64', arch):\n    arch_libdir = 'lib64'\nelse:\n    \
        arch_libdir = 'lib'\nbuilder='hvm'\nextra = { 'a': 1 }\nname = \"win\"\ndisk = [ 'phy:/dev/drbd3,hda,w' ]\n";
    let config = xm_config::config(text).unwrap();
    assert_eq!(
        (config.name.as_str(), meaning(&config).as_str()),
        ("win", "minor 3")
    );
}

fn meaning(config: &DomuConfig) -> String {
    let used: Result<Vec<DrbdUse>, _> = config.disks.iter().map(|d| d.drbd_use()).collect();
    match used {
        Err(_) => "fault".to_string(),
        Ok(used) => used.iter().map(describe).collect::<Vec<_>>().join(", "),
    }
}

fn describe(used: &DrbdUse) -> String {
    match used {
        DrbdUse::Resource(name) => name.to_string(),
        DrbdUse::ResourceVolume(name, volume) => format!("{name}/{volume}"),
        DrbdUse::Minor(minor) => format!("minor {minor}"),
        DrbdUse::Device(path) => format!("device {path}"),
        DrbdUse::ByRes {
            resource,
            volume: None,
        } => format!("by-res {resource}"),
        DrbdUse::ByRes {
            resource,
            volume: Some(volume),
        } => format!("by-res {resource}/{volume}"),
        DrbdUse::ByDisk(path) => format!("by-disk {path}"),
        DrbdUse::Plain(path) => format!("plain {path}"),
        DrbdUse::None => "none".to_string(),
    }
}
