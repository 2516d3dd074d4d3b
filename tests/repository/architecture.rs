//! Checks imports, file lengths, type names and the names of the executable.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use xen_drbd::applets::NAMES;

/// The longest file in `src`. `LONGER` lists exceptions with a reason.
const MOST_LINES: usize = 800;
const LONGER: [(&str, &str); 0] = [];

/// The folders of `src`, from the command line down to the decisions. Each may import only folders
/// below it. Those on one line may import each other in one direction.
const LAYERS: [&[&str]; 13] = [
    &["applets"],
    &["pacemaker", "helper"],
    &[
        "batch",
        "disk",
        "failover",
        "hotplug",
        "lifecycle",
        "status",
    ],
    &["migration", "autostart", "power"],
    &["standby", "start"],
    &["fleet"],
    &["host"],
    &["xen", "drbd", "peer"],
    &["system"],
    &["messages"],
    &["cli"],
    &["core"],
    &["lz4"],
];

/// `core` gets everything as values, so it must not use these.
const NOT_IN_CORE: [&str; 13] = [
    "std::fs",
    "std::env",
    "std::process",
    "std::thread",
    "std::os",
    "TcpStream",
    "UdpSocket",
    "UnixStream",
    "Instant::now",
    "SystemTime::now",
    "rand::",
    "println!",
    "rustix",
];

#[test]
fn no_import_points_upward() {
    let layer = |folder: &str| LAYERS.iter().position(|names| names.contains(&folder));
    let mut imports: BTreeMap<(String, String), String> = BTreeMap::new();
    for (file, text) in sources() {
        let folder = file
            .split(['/', '.'])
            .nth(1)
            .unwrap_or_default()
            .to_string();
        if ["lib", "main"].contains(&folder.as_str()) || file.contains("/tests/") {
            continue;
        }
        assert!(layer(&folder).is_some(), "{file}: {folder} is in no layer");
        // `msg!` is a macro of core, not a folder.
        for other in folders_imported(tests_cut(&text))
            .into_iter()
            .filter(|other| *other != folder && other != "msg")
        {
            imports.insert((folder.clone(), other), file.clone());
        }
    }
    let mut wrong = Vec::new();
    for ((folder, other), file) in &imports {
        let upward = layer(folder) > layer(other);
        let both = imports.contains_key(&(other.clone(), folder.clone()));
        if upward || both && layer(folder) == layer(other) {
            wrong.push(format!("{file}: {folder} imports {other}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn no_module_of_core_imports_a_later_one() {
    let order = order_of_core();
    let place = |module: &str| order.iter().position(|name| name == module);
    let mut modules = BTreeSet::new();
    let mut wrong = Vec::new();
    for (file, text) in sources() {
        let Some(path) = file.strip_prefix("src/core/") else {
            continue;
        };
        // Tests, and the builders of their data, may use anything.
        if path == "mod.rs" || path.ends_with("tests.rs") || path.ends_with("/testing.rs") {
            continue;
        }
        let module = path.split(['/', '.']).next().unwrap_or_default();
        modules.insert(module.to_string());
        for other in core_modules_imported(path, tests_cut(&text)) {
            if place(&other).is_none_or(|at| Some(at) > place(module)) {
                wrong.push(format!("{file}: {module} imports {other}"));
            }
        }
    }
    assert_eq!(modules, order.iter().cloned().collect());
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn core_has_few_loose_files() {
    let mut loose = Vec::new();
    for (file, _) in sources() {
        if file.starts_with("src/core/") && file.split('/').count() == 3 {
            loose.push(file);
        }
    }
    assert!(loose.len() <= 10, "{loose:#?}");
}

#[test]
fn imports_within_core_are_seen_however_they_are_written() {
    let found = |path, text| Vec::from_iter(core_modules_imported(path, text));
    let text = "use crate::core::{drbd::{Role, Disk}, xen};\nuse crate::{core::fleet, msg};";
    assert_eq!(found("start/gate.rs", text), ["drbd", "fleet", "xen"]);
    let text = "use super::names;\nuse super::super::{fleet, xen};";
    assert_eq!(found("start/gate.rs", text), ["fleet", "xen"]);
    assert_eq!(found("start/gate/mod.rs", text), ["fleet", "xen"]);
    assert_eq!(found("start/mod.rs", "use super::names;"), ["names"]);
    assert!(found("start/gate/facts.rs", text).is_empty());
}

/// The modules of `core`, as the table in docs/architecture.md has them.
fn order_of_core() -> Vec<String> {
    let page = read("docs/architecture.md");
    let (_, section) = page
        .split_once("## The order of `core`")
        .expect("a heading");
    let mut order = Vec::new();
    for line in section.lines().take_while(|line| !line.starts_with("## ")) {
        if line.starts_with('|') {
            order.extend(line.split('`').skip(1).step_by(2).map(String::from));
        }
    }
    order
}

/// The modules of `core` that a file names. `path` is that of the file below `src/core`.
fn core_modules_imported(path: &str, text: &str) -> BTreeSet<String> {
    let code: String = code_lines(text).flat_map(|line| [line, "\n"]).collect();
    let depth = path.trim_end_matches("/mod.rs").split('/').count();
    let mut modules = BTreeSet::new();
    for mark in ["core::".to_string(), "super::".repeat(depth)] {
        for (at, _) in code.match_indices(&mark) {
            let rest = &code[at + mark.len()..];
            if !code[..at].ends_with("super::") && !rest.starts_with("super::") {
                modules.extend(names_at_the_front(rest));
            }
        }
    }
    modules
}

#[test]
fn these_folders_have_no_circle_of_imports() {
    let folders = [
        "batch",
        "autostart",
        "core/report",
        "core/host_facts",
        "core/config",
        "core/stored",
    ];
    for folder in folders {
        let mut imports: BTreeMap<String, String> = BTreeMap::new();
        for (file, text) in sources() {
            let module = file.strip_prefix(&format!("src/{folder}/"));
            if let Some(module) = module.and_then(|path| path.split(['/', '.']).next()) {
                let own = format!("use crate::{}::", folder.replace('/', "::"));
                let lines = tests_cut(&text).split(&own).skip(1);
                let paths: Vec<&str> = lines.filter_map(|rest| rest.split(';').next()).collect();
                // A folder counts as one module, with the imports of all its files.
                *imports.entry(module.to_string()).or_default() += &format!(" {}", paths.join(" "));
            }
        }
        assert!(imports.len() > 5);
        // What is left when all files without such imports are taken away, again and again.
        while let Some(leaf) = imports.iter().find_map(|(module, paths)| {
            let mut words = paths.split(|c: char| !c.is_alphanumeric() && c != '_');
            (!words.any(|word| word != module && imports.contains_key(word)))
                .then(|| module.clone())
        }) {
            imports.remove(&leaf);
        }
        assert!(imports.is_empty(), "{folder}: {imports:#?}");
    }
}

#[test]
fn imports_are_seen_however_they_are_written() {
    let text = "use crate::core::drbd;\nuse crate::{system::{System, Call}, host};\nlet x = crate::applets::run();\n\
                // crate::comment\nuse crate::core;\nuse crate::{\n    host2::Mark,\n    core,\n};";
    let found: Vec<_> = folders_imported(text).into_iter().collect();
    assert_eq!(found, ["applets", "core", "host", "host2", "system"]);
    let found: Vec<_> =
        folders_imported("use super::super::{host, other};\nuse super::Call;\nother_crate::host")
            .into_iter()
            .collect();
    assert_eq!(found, ["host"]);
}

#[test]
fn no_type_name_stands_for_two_things() {
    let mut places: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (file, text) in sources() {
        for line in tests_cut(&text).lines() {
            let line = line.strip_prefix("pub(crate) ").unwrap_or(line);
            let line = line.strip_prefix("pub(super) ").unwrap_or(line);
            let line = line.strip_prefix("pub ").unwrap_or(line);
            let Some((kind, rest)) = line.split_once(' ') else {
                continue;
            };
            if ["struct", "enum", "trait", "type"].contains(&kind) && !file.contains("tests") {
                let end = rest
                    .find(|c: char| !c.is_alphanumeric())
                    .unwrap_or(rest.len());
                places
                    .entry(rest[..end].to_string())
                    .or_default()
                    .push(file.clone());
            }
        }
    }
    assert!(places.len() > 100);
    places.retain(|_, files| files.len() > 1);
    assert!(places.is_empty(), "{places:#?}");
}

#[test]
fn core_touches_nothing() {
    let mut wrong = Vec::new();
    for (file, text) in sources()
        .into_iter()
        .filter(|(file, _)| file.starts_with("src/core/"))
    {
        for line in code_lines(tests_cut(&text)) {
            for word in NOT_IN_CORE.iter().filter(|word| line.contains(**word)) {
                wrong.push(format!("{file}: {word}: {}", line.trim()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The calls that change a file, take a lock, or start a daemon.
const CHANGING_CALLS: [&str; 13] = [
    "system.replace(",
    "system.overwrite(",
    "system.remove(",
    "system.lock(",
    "spawn_daemon",
    "write(system",
    "delete(system",
    "delete_or_log(system",
    ".save(system",
    ".save_if_changed(system",
    ".save_or_log(system",
    ".update(system",
    ".remove(system",
];

/// The functions of `host` that change something, themselves or through others, as `module::name`.
fn changing_functions() -> BTreeSet<(String, String)> {
    let mut functions = Vec::new();
    for (file, text) in sources() {
        // The probe of a file system leaves nothing behind, and no result depends on the cache.
        let is_harmless = file.ends_with("write_probe.rs") || file.ends_with("parsed_configs.rs");
        if !file.starts_with("src/host/") || file.ends_with("tests.rs") || is_harmless {
            continue;
        }
        for item in tests_cut(&text).split("\n}\n") {
            let is_head = |line: &&str| !line.starts_with(' ') && line.contains("fn ");
            if let Some(head) = code_lines(item).find(is_head) {
                let name = head.split_once("fn ").unwrap().1.split(['(', '<']).next();
                let body = item.split_once(head).unwrap().1.to_string();
                functions.push((module_of(&file), name.unwrap().to_string(), body));
            }
        }
    }
    let mut changing = BTreeSet::new();
    loop {
        let count = changing.len();
        for (module, name, body) in &functions {
            if code_lines(body).any(|line| changes_something(line, module, &changing)) {
                changing.insert((module.clone(), name.clone()));
            }
        }
        if changing.len() == count {
            return changing;
        }
    }
}

fn module_of(file: &str) -> String {
    let path = file.trim_end_matches(".rs").trim_end_matches("/mod");
    path.rsplit('/').next().unwrap().to_string()
}

/// Whether a line of `module` has one of the `CHANGING_CALLS`, or calls or imports a `changing` function.
fn changes_something(line: &str, module: &str, changing: &BTreeSet<(String, String)>) -> bool {
    let words = Vec::from_iter(line.split(|c: char| !c.is_alphanumeric() && !"_:.".contains(c)));
    let is_used = |(owner, name): &(String, String)| {
        if !line.contains(name.as_str()) {
            return false;
        }
        let path = format!("{owner}::{name}");
        let is_bare = words.contains(&name.as_str());
        let is_own = owner == module
            && [' ', '(']
                .iter()
                .any(|it| line.contains(&format!("{it}{name}(")));
        let is_imported = line.starts_with("use ") && line.contains(&format!("{owner}::{{"));
        words.iter().any(|word| word.ends_with(&path)) || (is_bare && (is_own || is_imported))
    };
    CHANGING_CALLS.iter().any(|call| line.contains(call)) || changing.iter().any(is_used)
}

/// Only the cache of parsed configs is filled on the way, and no result depends on that.
#[test]
fn observing_changes_nothing_and_the_store_asks_no_peer() {
    let changing = changing_functions();
    for call in [
        "owed_resyncs::forget_spent(system, replicas);",
        "let before = remember::inspect_host(context)?;",
        "use crate::host::store::record::{known, note};",
    ] {
        assert!(changes_something(call, "other", &changing), "{call}");
    }
    let mut wrong = Vec::new();
    for (file, text) in sources() {
        for line in code_lines(tests_cut(&text)) {
            let names = |folders: &[&str]| folders.iter().any(|it| line.contains(it));
            let is_wrong = if file.starts_with("src/host/observe/") {
                names(&["host::act", "host::peers", "host::placement"])
                    || changes_something(line, &module_of(&file), &changing)
            } else {
                file.starts_with("src/host/store/") && names(&["crate::peer", "host::peers"])
            };
            if is_wrong {
                wrong.push(format!("{file}: {}", line.trim()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn files_stay_readable() {
    let mut wrong = Vec::new();
    let sources = sources();
    for (file, text) in &sources {
        let lines = text.lines().count();
        let excused = LONGER.iter().any(|(name, _)| name == file);
        if lines > MOST_LINES && !excused {
            wrong.push(format!(
                "{file}: {lines} lines; split it, or excuse it in LONGER with a reason"
            ));
        }
        if lines <= MOST_LINES && excused {
            wrong.push(format!("{file}: {lines} lines need no excuse any more"));
        }
    }
    for (name, _) in LONGER {
        assert!(
            sources.iter().any(|(file, _)| file == name),
            "{name} is excused and is not there"
        );
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn symlinks_makes_the_names_that_the_executable_knows() {
    let script = read("symlinks.sh");
    let line = script
        .lines()
        .find_map(|line| line.strip_prefix("NAMES=\"")?.strip_suffix('"'))
        .expect("a line NAMES=\"…\"");
    assert_eq!(line.split(' ').collect::<Vec<_>>(), NAMES);
    let init = script
        .lines()
        .find_map(|line| line.strip_prefix("INIT="))
        .expect("a line INIT=…");
    assert!(
        NAMES.contains(&init),
        "{init} is started at boot and is no name of ours"
    );
}

#[test]
fn the_executable_contains_no_lab() {
    let bytes = fs::read(env!("CARGO_BIN_EXE_xen-drbd")).expect("the executable");
    let mark = sim::MARK.as_bytes();
    assert!(
        !bytes.windows(mark.len()).any(|window| window == mark),
        "the simulator is part of the executable"
    );
}

#[test]
fn the_changelog_begins_with_this_version() {
    let changelog = read("CHANGELOG.md");
    let first = changelog
        .lines()
        .find_map(|line| line.strip_prefix("## "))
        .expect("a heading ## VERSION");
    assert_eq!(first.split(' ').next(), Some(env!("CARGO_PKG_VERSION")));
}

#[test]
fn only_the_verb_disk_uses_its_decisions() {
    for (name, text) in sources() {
        let is_own = name.starts_with("src/disk/") || name.starts_with("src/core/disk/");
        assert!(is_own || !text.contains("core::disk::"), "{name}");
    }
}

/// Every Rust file below `src` with its text.
pub(crate) fn sources() -> Vec<(String, String)> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut sources = Vec::new();
    let mut folders = vec![root.join("src")];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(&folder).expect("a folder of sources") {
            let path: PathBuf = entry.expect("an entry").path();
            if path.is_dir() {
                folders.push(path);
            } else if path.extension().is_some_and(|ext| ext == "rs") {
                let name = path
                    .strip_prefix(root)
                    .expect("below the root")
                    .display()
                    .to_string();
                sources.push((name, fs::read_to_string(&path).expect("a text")));
            }
        }
    }
    sources.sort();
    assert!(sources.len() > 5, "the sources were not found");
    sources
}

fn read(name: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(name)).expect(name)
}

/// The lines that are not comments.
pub(crate) fn code_lines(text: &str) -> impl Iterator<Item = &str> {
    text.lines()
        .filter(|line| !line.trim_start().starts_with("//"))
}

/// The text before the tests, which are at the end of each file.
pub(crate) fn tests_cut(text: &str) -> &str {
    text.split_once("#[cfg(test)]\nmod tests {")
        .map_or(text, |(before, _)| before)
}

/// The first names after `crate::` and `xen_drbd::`, also in a braced list.
fn folders_imported(text: &str) -> BTreeSet<String> {
    let code: String = code_lines(text).flat_map(|line| [line, "\n"]).collect();
    let mut rooms = BTreeSet::new();
    for mark in ["crate::", "xen_drbd::"] {
        for (at, _) in code.match_indices(mark) {
            // Not `$crate::` or `other_crate::`.
            if code[..at].ends_with(|c: char| c.is_alphanumeric() || c == '_') {
                continue;
            }
            rooms.extend(names_at_the_front(&code[at + mark.len()..]));
        }
    }
    // `super::` can lead to another folder as well. Most names after it are not folders.
    let above = code
        .match_indices("super::")
        .flat_map(|(at, mark)| names_at_the_front(&code[at + mark.len()..]));
    rooms.extend(above.filter(|name| LAYERS.iter().any(|names| names.contains(&name.as_str()))));
    rooms
}

/// The first name, or the first names in a braced list.
fn names_at_the_front(text: &str) -> Vec<String> {
    let name = |text: &str| -> String {
        text.trim_start()
            .chars()
            .take_while(|c| c.is_alphanumeric() || *c == '_')
            .collect()
    };
    let Some(list) = text.strip_prefix('{') else {
        return vec![name(text)];
    };
    let mut names = vec![name(list)];
    let mut depth = 1;
    for (at, c) in list.char_indices() {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 1 => names.push(name(&list[at + 1..])),
            _ => {}
        }
        if depth == 0 {
            break;
        }
    }
    names.retain(|name| !name.is_empty());
    names
}
