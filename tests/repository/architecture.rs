//! Checks imports, file lengths, type names and the names of the executable.

use clap::CommandFactory;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use xen_drbd::applets::NAMES;
use xen_drbd::cli::xen_migrate::XenMigrateCli;

/// The longest file in `src`. `LONGER` lists exceptions with a reason.
const MOST_LINES: usize = 800;
const LONGER: [(&str, &str); 0] = [];

/// The folders of `src`, from the command line down to the decisions. Each may import only folders
/// below it. Those on one line may import each other in one direction.
const LAYERS: [&[&str]; 15] = [
    &["applets"],
    &["check", "history", "maintenance", "migrate2", "setup"],
    &["pacemaker", "helper"],
    &["admin", "failover", "hotplug", "lifecycle", "status"],
    &["forward"],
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

/// A decision gets everything as values, so it must not use these.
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
    modules_imported("core", path, text)
}

/// The modules of a folder of `src` that a file names. `path` is that of the file below the folder.
fn modules_imported(folder: &str, path: &str, text: &str) -> BTreeSet<String> {
    let code: String = code_lines(text).flat_map(|line| [line, "\n"]).collect();
    let depth = path.trim_end_matches("/mod.rs").split('/').count();
    let mut modules = BTreeSet::new();
    for mark in [
        format!("{}::", folder.replace('/', "::")),
        "super::".repeat(depth),
    ] {
        for (at, _) in code.match_indices(&mark) {
            let rest = &code[at + mark.len()..];
            if !code[..at].ends_with("super::") && !rest.starts_with("super::") {
                modules.extend(names_at_the_front(rest));
            }
        }
    }
    modules
}

/// For each module of a folder, the other modules of that folder which it names. A subfolder counts as
/// one module, with the imports of all its files.
fn imports_within(folder: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut imports: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (file, text) in sources() {
        if let Some(path) = file.strip_prefix(&format!("src/{folder}/"))
            && path != "mod.rs"
            && !is_of_tests(path)
        {
            let module = path.split(['/', '.']).next().unwrap_or_default();
            let mut named = modules_imported(folder, path, tests_cut(&text));
            named.remove(module);
            imports.entry(module.to_string()).or_default().extend(named);
        }
    }
    let modules = BTreeSet::from_iter(imports.keys().cloned());
    for named in imports.values_mut() {
        named.retain(|name| modules.contains(name));
    }
    imports
}

fn is_of_tests(file: &str) -> bool {
    file.ends_with("tests.rs") || file.ends_with("testing.rs")
}

#[test]
fn these_folders_have_no_circle_of_imports() {
    let folders = [
        "admin/engine",
        "applets",
        "autostart",
        "cli",
        "core/report",
        "core/host_facts",
        "core/config",
        "core/stored",
        "migration/batch",
    ];
    for folder in folders {
        let mut imports = imports_within(folder);
        assert!(imports.len() >= 5, "{folder}");
        // What is left when all modules without such imports are taken away, again and again.
        while let Some(leaf) = imports.iter().find_map(|(module, named)| {
            (!named.iter().any(|it| imports.contains_key(it))).then(|| module.clone())
        }) {
            imports.remove(&leaf);
        }
        assert!(imports.is_empty(), "{folder}: {imports:#?}");
    }
}

#[test]
fn each_part_imports_only_those_before_it() {
    let orders: [(&str, &[&str]); 2] = [
        ("admin", &["engine", "disk", "snapshot", "guest"]),
        ("core/fleet", &["model", "failover", "diagnosis"]),
    ];
    for (folder, order) in orders {
        let imports = imports_within(folder);
        assert_eq!(imports.len(), order.len(), "{imports:?}");
        for (position, part) in order.iter().enumerate() {
            let named = &imports[*part];
            assert_eq!(named.is_empty(), position == 0, "{folder}/{part}");
            for later in &order[position..] {
                assert!(!named.contains(*later), "{folder}/{part} imports {later}");
            }
        }
    }
}

#[test]
fn each_verb_leads_to_a_file_or_a_folder_of_its_name() {
    let page = read("docs/architecture.md");
    let sources = sources();
    for verb in XenMigrateCli::command().get_subcommands() {
        let name = verb.get_name();
        let mut rows = page.lines().filter_map(|line| line.strip_prefix("| `"));
        let row = rows.find(|row| {
            let (_, verbs) = row.split_once('|').unwrap_or_default();
            verbs.contains(&format!("**{name}**"))
        });
        let (folder, _) = row.expect(name).split_once('`').unwrap();
        // `where` is a keyword.
        let module = name.replace("where", "where_is");
        let has_its_name = |file: &str| {
            file.ends_with(&format!("/{module}.rs")) || file.ends_with(&format!("/{module}/mod.rs"))
        };
        let mut files = sources.iter().map(|(file, _)| file);
        let in_folder = format!("src/{folder}/");
        assert!(
            files.any(|file| file.starts_with(&in_folder) && has_its_name(file)),
            "{name}"
        );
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
fn decisions_touch_nothing() {
    let mut wrong = Vec::new();
    for (file, text) in sources() {
        if file.starts_with("src/core/") || file.contains("/decide/") {
            for line in code_lines(tests_cut(&text)) {
                for word in NOT_IN_CORE.iter().filter(|word| line.contains(**word)) {
                    wrong.push(format!("{file}: {word}: {}", line.trim()));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn decisions_beside_their_user_import_only_other_decisions() {
    let mut files = sources();
    files.retain(|(file, _)| file.contains("/decide/") && !is_of_tests(file));
    assert!(files.len() > 50);
    let mut wrong = Vec::new();
    for (file, text) in files {
        let (_, path) = file.split_once("/decide/").unwrap();
        // So many lead out of the folder.
        let depth = path
            .trim_end_matches("mod.rs")
            .split('/')
            .filter(|it| !it.is_empty());
        let way_out = "super::".repeat(depth.count() + 1);
        for line in code_lines(tests_cut(&text)) {
            let is_pure = |path: &str| {
                ["core::", "msg"].iter().any(|it| path.starts_with(it)) || path.contains("::decide")
            };
            if line.contains(&way_out) || !line.split("crate::").skip(1).all(is_pure) {
                wrong.push(format!("{file}: {}", line.trim()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The compiler sees to the rest: with a `Look`, nothing can be changed.
#[test]
fn observing_code_has_no_system_and_the_store_asks_no_peer() {
    let mut wrong = Vec::new();
    for (file, text) in sources() {
        let forbidden: &[&str] = if file.starts_with("src/host/observe/") {
            &["dyn System", "RealSystem", "Context"]
        } else if file.starts_with("src/host/store/") {
            &["crate::peer", "host::peers"]
        } else {
            continue;
        };
        for line in code_lines(tests_cut(&text)) {
            if forbidden.iter().any(|word| line.contains(word)) {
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
