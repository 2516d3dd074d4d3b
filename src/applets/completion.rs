//! Completion in the shell. On TAB, the shell runs this program with the words typed so far, after
//! a `--`, and `clap_complete` prints the candidates for the last one. This module adds the names
//! of domUs and hosts to those candidates.
//!
//! The names come from files of this host, so that TAB runs no other program and asks no peer.

use crate::cli::xen_drbd_auto::XenDrbdAutoCli;
use crate::cli::xen_migrate::XenMigrateCli;
use crate::core::config::{migrate_tab, plain_text};
use crate::core::domu_config::CONFIG_COPIES_FOLDER;
use crate::core::report::check::Check;
use crate::core::report::names::HostName;
use crate::core::stored::state_file;
use crate::host::store::autostart_files;
use crate::system::System;
use clap::{Arg, Command, CommandFactory, ValueHint};
use clap_complete::{ArgValueCandidates, CompleteEnv, CompletionCandidate};
use std::path::Path;

/// When the shell asks for completions, it sets this variable to its own name
/// (docs/man/completion).
pub(crate) const COMPLETION_ENV_VAR: &str = "XEN_DRBD_COMPLETE";

/// The names that can be completed.
#[derive(Default)]
struct CompletionNames {
    domus: Vec<String>,
    hosts: Vec<String>,
}

/// Prints the candidates. Errors are not printed: they would appear in the line that is being
/// typed.
pub(crate) fn complete(system: &dyn System, applet: &str, argv: &[String]) {
    let (command, names) = match applet {
        "xen-migrate" => (XenMigrateCli::command(), names_for_migrate(system)),
        "xen-drbd-auto" => (XenDrbdAutoCli::command(), names_for_autostart(system)),
        _ => return,
    };
    let wants_options = argv.last().is_some_and(|word| word.starts_with('-'));
    let command = with_names(command, &names, wants_options);
    let _ = CompleteEnv::with_factory(|| command.clone())
        .var(COMPLETION_ENV_VAR)
        .try_complete(argv, std::env::current_dir().ok().as_deref());
}

/// The value of `--root DIR` or `--root=DIR` in the words after `--`. They are a command line that
/// is still being typed, so clap cannot parse them. The caller needs it to make the `System` from
/// which the names are read.
pub(crate) fn root_option_in(argv: &[String]) -> Option<String> {
    let mut typed = argv.iter().skip_while(|word| *word != "--");
    while let Some(word) = typed.next() {
        match word.strip_prefix("--root") {
            Some("") => return typed.next().cloned(),
            Some(value) if value.starts_with('=') => return Some(value[1..].to_string()),
            _ => {}
        }
    }
    None
}

/// The domUs in migrate-tab.txt and in the state file, and the peers' domUs whose configs were
/// copied here.
fn names_for_migrate(system: &dyn System) -> CompletionNames {
    let read = |path: &str| system.read(Path::new(path)).unwrap_or_default();
    let table = migrate_tab::parse(&plain_text::normalized_text(&read(migrate_tab::PATH)));
    let state_file = state_file::parse(&plain_text::normalized_text(&read(state_file::PATH)));
    let mut names = CompletionNames::default();
    for entry in table.entries {
        names.domus.push(entry.domu.to_string());
        let hosts = entry.hosts.iter().map(HostName::to_string);
        names.hosts.extend(hosts);
    }
    for state_entry in state_file.unwrap_or_default().state_entries {
        names.domus.push(state_entry.domu.to_string());
        names.hosts.push(state_entry.host.to_string());
    }
    let copies = system.list(Path::new(CONFIG_COPIES_FOLDER));
    for file in copies.unwrap_or_default() {
        let domu = file.strip_suffix(".cfg");
        names.domus.extend(domu.map(String::from));
    }
    names
}

/// The domUs by the names of the config files in /etc/xen/drbd-auto, and the same hosts as for
/// `xen-migrate`.
fn names_for_autostart(system: &dyn System) -> CompletionNames {
    let files = autostart_files::config_file_names(system).unwrap_or_default();
    let stem = |file: &String| Some(Path::new(file).file_stem()?.to_string_lossy().into_owned());
    CompletionNames {
        domus: files.iter().filter_map(stem).collect(),
        ..names_for_migrate(system)
    }
}

/// Adds the names as candidates to a command and its verbs. Options are hidden unless one is being
/// typed (`wants_options`), so that only names and verbs are offered.
fn with_names(command: Command, names: &CompletionNames, wants_options: bool) -> Command {
    // `migrate2` is what a peer runs over ssh, so it is not offered.
    let hidden = command.get_name() == "migrate2" || command.is_hide_set();
    command
        .hide(hidden)
        .disable_help_subcommand(true)
        .disable_help_flag(!wants_options)
        .disable_version_flag(!wants_options)
        .mut_args(|arg| {
            let hidden = arg.is_hide_set() || !(arg.is_positional() || wants_options);
            with_values(arg, names).hide(hidden)
        })
        .mut_subcommands(|verb| with_names(verb, names, wants_options))
}

/// Adds the candidates for an argument, which depend on the name of its value in `--help`. So the
/// words below must match the `value_name`s in `cli`.
fn with_values(arg: Arg, names: &CompletionNames) -> Arg {
    let name = match arg.get_value_names() {
        Some([name, ..]) => name.to_string(),
        _ => arg.get_id().as_str().to_uppercase(),
    };
    let mut words: Vec<String> = match name.as_str() {
        "DIR" | "DIRS" => return arg.value_hint(ValueHint::DirPath),
        "FILE" => return arg.value_hint(ValueHint::FilePath),
        "DOMU" => names.domus.clone(),
        "ALL|DOMU" => [&["ALL".to_string()], &names.domus[..]].concat(),
        "ALL|HOST" => [&["ALL".to_string()], &names.hosts[..]].concat(),
        "HOST|DOMU" => [&names.hosts[..], &names.domus[..]].concat(),
        "HOST" => names.hosts.clone(),
        "CHECK" => Check::IGNORABLE.iter().map(Check::to_string).collect(),
        "xl|xm" => vec!["xl".to_string(), "xm".to_string()],
        _ => return arg,
    };
    words.sort();
    words.dedup();
    arg.add(ArgValueCandidates::new(move || {
        words.iter().map(CompletionCandidate::new).collect()
    }))
}
