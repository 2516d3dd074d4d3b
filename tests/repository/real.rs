//! The words for the real stories are sourced into one shell, and most stories are seldom played.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

/// The variable or function that a line defines at the top level.
fn defined_by(line: &str) -> Option<&str> {
    let end = line.find(|it: char| !it.is_ascii_alphanumeric() && it != '_')?;
    let rest = &line[end..];
    (end > 0 && (rest.starts_with('=') || rest.starts_with("()"))).then(|| &line[..=end])
}

#[test]
fn no_two_files_define_one_name() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/real");
    let mut files = BTreeMap::new();
    for entry in fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.extension().is_none_or(|it| it != "sh") {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        for name in text.lines().filter_map(defined_by) {
            let first = files.entry(name.to_string()).or_insert(path.clone());
            assert_eq!(*first, path, "both define {name}");
        }
    }
    assert!(files.len() > 100, "only {} were found", files.len());
}
