//! Reads the command line: the applet and its arguments.
//!
//! An applet is one of the programs that this executable can be, such as `xen-migrate`. It is
//! chosen by `argv[0]`, or else by the first argument. [`Applet::read`] returns it with its parsed
//! arguments, or returns the help or the error to print instead. The second half of this file
//! adapts clap's help and errors. The verbs of the installer, such as `install`, never get here:
//! `applets::main` handles them first.

use crate::applets::install;
use crate::cli::block_drbd::BlockDrbdCli;
use crate::cli::common::GlobalOptions;
use crate::cli::drbd_handler::DrbdHandlerCli;
use crate::cli::drbd_helper::{self, DrbdHelperCli};
use crate::cli::resource_agent::{FenceAgentCli, HostsAgentCli, ResourceAgentCli};
use crate::cli::send_stream::{self, SendStreamCli};
use crate::cli::verb_groups;
use crate::cli::xen_drbd_auto::{XenDrbdAutoCli, XenDrbdAutoVerb};
use crate::cli::xen_migrate::{Migrate2Cli, XenMigrateCli, XenMigrateVerb};
use crate::core::cluster::config::FENCE_AGENT;
use crate::core::config::file_error::printable;
use crate::core::report::names::join;
use crate::messages::{Language, help, overview, usage};
use crate::msg;
use crate::status::nagios::{self, PluginOutput};
use crate::system::{To, shortened};
use clap::Parser;
use clap::error::{ContextKind, ContextValue, ErrorKind};
use std::path::Path;

/// The exit code for a wrong command line, the same as clap's.
const USAGE_ERROR: i32 = 2;

/// How much of a wrong argument an error quotes.
const MAX_QUOTED_INPUT: usize = 80;

/// An applet with its arguments.
pub(crate) enum Applet {
    XenMigrate(XenMigrateCli),
    XenDrbdAuto(XenDrbdAutoCli),
    ResourceAgent(ResourceAgentCli),
    HostsAgent(HostsAgentCli),
    FenceAgent(FenceAgentCli),
    DrbdHandler(DrbdHandlerCli),
    DrbdHelper(DrbdHelperCli),
    BlockDrbd(BlockDrbdCli),
    SendStream(SendStreamCli),
}

/// What to print instead of running an applet: where to print it, the text, and the exit code. The
/// text is an error in the command line, or what `--help`, `--version` or `unit` prints.
pub(super) type HelpOrError = (To, String, i32);

/// A name under which the executable can be called.
pub(crate) struct AppletEntry {
    pub name: &'static str,
    about: &'static str,
    /// Parses a command line, given the applet's name and the arguments after it.
    read: fn(&str, &[String], &Language) -> Result<Applet, HelpOrError>,
}

/// All applets. The first three are commands, which `symlinks.sh` links in `bin`. The others are
/// run by Xen, DRBD and Pacemaker.
pub(super) const APPLETS: [AppletEntry; 8] = [
    AppletEntry {
        name: "xen-migrate",
        about: "migrate a domU to its peer, and bring it back",
        read: read_xen_migrate,
    },
    AppletEntry {
        name: "xen-drbd-auto",
        about: "start domUs at boot",
        read: |name, args, language| parse(name, args, language).map(Applet::XenDrbdAuto),
    },
    AppletEntry {
        name: "migrate2",
        about: "answer another host (what the migration key may run)",
        // `migrate2 ARGS` is read as `xen-migrate migrate2 ARGS`.
        read: |verb, args, language| {
            let args = [&[verb.to_string()], args].concat();
            parse_xen_migrate("xen-migrate", &args, language).map(Applet::XenMigrate)
        },
    },
    AppletEntry {
        name: "block-drbd",
        about: "attach drbd: disks (Xen's hotplug script)",
        read: |name, args, language| parse(name, args, language).map(Applet::BlockDrbd),
    },
    AppletEntry {
        name: drbd_helper::NAME,
        about: "guard the disks of domUs (DRBD's usermode_helper)",
        read: |name, args, language| parse(name, args, language).map(Applet::DrbdHelper),
    },
    AppletEntry {
        name: "domu",
        about: "run domUs under Pacemaker (resource agent)",
        read: |name, args, language| parse(name, args, language).map(Applet::ResourceAgent),
    },
    AppletEntry {
        name: "hosts",
        about: "fail over fenced hosts (resource agent)",
        read: |name, args, language| parse(name, args, language).map(Applet::HostsAgent),
    },
    AppletEntry {
        name: FENCE_AGENT,
        about: "switch hosts off for Pacemaker (fence agent)",
        read: |name, args, language| parse(name, args, language).map(Applet::FenceAgent),
    },
];

pub(super) fn find_applet(name: &str) -> Option<&'static AppletEntry> {
    APPLETS.iter().find(|entry| entry.name == name)
}

impl Applet {
    /// Reads a command line, with the name of the executable in `argv[0]`.
    pub(super) fn read(argv: &[String], language: &Language) -> Result<Applet, HelpOrError> {
        let name = argv.first().map(|a| applet_name(a)).unwrap_or_default();
        let args = argv.get(1..).unwrap_or_default();
        // This internal verb is understood under every name of the executable.
        if let [verb, args @ ..] = args
            && verb == send_stream::VERB
        {
            return parse(verb, args, language).map(Applet::SendStream);
        }
        if let Some(entry) = find_applet(&name) {
            return (entry.read)(&name, args, language);
        }
        // The executable was called by a name that is no applet, such as `xen-drbd`. The first
        // argument then says what to do.
        match args.first().map(String::as_str) {
            Some(word) if find_applet(word).is_some() => Applet::read(args, language),
            // The handlers that drbd.conf names.
            Some("fence-peer" | "after-resync-target") => {
                parse(&name, args, language).map(Applet::DrbdHandler)
            }
            None | Some("help" | "-h" | "--help") => Err((To::Out, applet_overview(&name), 0)),
            Some("-V" | "--version") => {
                let text = concat!("xen-drbd ", env!("CARGO_PKG_VERSION"));
                Err((To::Out, text.to_string(), 0))
            }
            // Prints a systemd unit or an init script, for `symlinks.sh`.
            Some("unit") => Err(match install::unit_text(args.get(1).map(String::as_str)) {
                Some(text) => (To::Out, text.trim_end().to_string(), 0),
                None => (To::Err, format!("{name}: no such unit"), USAGE_ERROR),
            }),
            Some(other) => {
                let quoted = format!("{other:?}");
                let list = applet_overview(&name);
                let text = msg!("{}: there is no applet {}\n{}", name, quoted, list);
                Err((To::Err, language.text(&text), USAGE_ERROR))
            }
        }
    }

    pub(super) fn global_options(&self) -> &GlobalOptions {
        match self {
            Applet::XenMigrate(cli) => &cli.everywhere,
            Applet::XenDrbdAuto(cli) => &cli.everywhere,
            Applet::ResourceAgent(cli) => &cli.everywhere,
            Applet::HostsAgent(cli) => &cli.everywhere,
            Applet::FenceAgent(cli) => &cli.everywhere,
            Applet::DrbdHandler(cli) => &cli.everywhere,
            Applet::DrbdHelper(cli) => &cli.everywhere,
            Applet::BlockDrbd(cli) => &cli.everywhere,
            Applet::SendStream(cli) => &cli.everywhere,
        }
    }

    /// Whether this is a request of a peer, with the migration key.
    pub(super) fn is_forced_command(&self) -> bool {
        matches!(self, Applet::XenMigrate(cli) if matches!(cli.verb, XenMigrateVerb::Migrate2(_)))
    }

    /// Whether a person reads the output, which is translated then. Otherwise it goes to the
    /// system's log, or to another process of this program.
    pub(super) fn has_human_reader(&self) -> bool {
        match self {
            Applet::XenMigrate(_) => !self.is_forced_command(),
            Applet::ResourceAgent(_)
            | Applet::HostsAgent(_)
            | Applet::FenceAgent(_)
            | Applet::DrbdHandler(_)
            | Applet::DrbdHelper(_)
            | Applet::SendStream(_) => false,
            // Its error is for the person who has run `xl create`.
            Applet::BlockDrbd(_) => true,
            // The daemon writes to the log. Only programs use `Keep`, `Bound` and `InitInfo`.
            Applet::XenDrbdAuto(cli) => !matches!(
                cli.verb,
                XenDrbdAutoVerb::Daemon { .. }
                    | XenDrbdAutoVerb::Keep { .. }
                    | XenDrbdAutoVerb::Bound { .. }
                    | XenDrbdAutoVerb::InitInfo
            ),
        }
    }
}

/// Parses the arguments of `xen-migrate`. If it runs as a Nagios plugin, its errors are in English,
/// and in the format of a plugin.
fn read_xen_migrate(
    name: &str,
    args: &[String],
    language: &Language,
) -> Result<Applet, HelpOrError> {
    let cli = if nagios::is_nagios_output_requested(args) {
        parse(name, args, &Language::english()).map_err(as_nagios_unknown)
    } else {
        parse_xen_migrate(name, args, language)
    };
    cli.map(Applet::XenMigrate)
}

fn parse_xen_migrate(
    name: &str,
    args: &[String],
    language: &Language,
) -> Result<XenMigrateCli, HelpOrError> {
    // Its help and its errors are those of the verb.
    if args.first().is_some_and(|verb| verb == "migrate2")
        && let Ok(forced_command) = Migrate2Cli::try_parse_from(args)
    {
        return Ok(forced_command.into());
    }
    parse(name, args, language)
}

/// Turns an error in the command line into the plugin's UNKNOWN. A monitoring system would take
/// clap's exit code for CRITICAL, and reads only standard output.
fn as_nagios_unknown((to, text, exit_code): HelpOrError) -> HelpOrError {
    if exit_code == 0 {
        return (to, text, exit_code);
    }
    let (text, exit_code) = PluginOutput::of_usage_error(&text).text_and_exit_code();
    // `Machine` is standard output, for a program.
    (To::Machine, text, exit_code)
}

/// clap's definition of an applet, with the help that suits these arguments and this language.
fn command_with_help<C: Parser>(args: &[String], language: &Language) -> clap::Command {
    let mut command = C::command();
    if !language.is_english() {
        command = help::translated(command, &|text| {
            language.translation(text).map(str::to_string)
        });
    }
    if let Some(groups) = verb_groups::for_applet(command.get_name()) {
        command = if args.is_empty() || args.iter().any(|word| word == "-h") {
            overview::with_short_help(command, groups, language)
        } else {
            overview::with_full_help(command, groups, language)
        };
    }
    // Global options are in the help of the applet, and not again in the help of each verb.
    if args.first().is_some_and(|word| !word.starts_with('-')) {
        command = command.mut_args(|arg| {
            if arg.is_global_set() {
                arg.hide(true)
            } else {
                arg
            }
        });
    }
    command
}

/// Parses the arguments of one applet, with its help and its errors in the given language.
fn parse<C: Parser>(name: &str, args: &[String], language: &Language) -> Result<C, HelpOrError> {
    let argv = std::iter::once(name.to_string()).chain(args.iter().cloned());
    // Laying out and translating the help takes longer than parsing, and is rarely needed.
    if let Ok(arguments) = C::try_parse_from(argv.clone()) {
        return Ok(arguments);
    }
    let command = command_with_help::<C>(args, language);
    let mut typed = &command;
    for word in args {
        typed = typed.find_subcommand(word).unwrap_or(typed);
    }
    let typed = typed.clone();
    // The errors of the internal verbs stay in English, because they go to a peer or a log.
    let verb = args.first().and_then(|word| command.find_subcommand(word));
    let is_internal = verb.is_some_and(|verb| verb.is_hide_set() || verb.get_name() == "migrate2");
    let is_translated = !language.is_english() && !is_internal;
    command
        .try_get_matches_from(argv)
        .and_then(|matches| C::from_arg_matches(&matches))
        .map_err(|error| {
            let error = without_migrate2(with_printable_input(error));
            let error = with_tips(error, &typed, language);
            let to = if error.use_stderr() { To::Err } else { To::Out };
            let text = match usage::describe(&error, name) {
                Some(message) if is_translated => language.text(&message),
                _ => error.render().to_string(),
            };
            (to, text.trim_end().to_string(), error.exit_code())
        })
}

/// Shortens and escapes the user's input in an error of clap. clap quotes a wrong argument as it
/// is, however long, and with its control characters.
fn with_printable_input(mut error: clap::Error) -> clap::Error {
    for kind in [
        ContextKind::InvalidValue,
        ContextKind::InvalidArg,
        ContextKind::InvalidSubcommand,
    ] {
        if let Some(ContextValue::String(input)) = error.get(kind) {
            let input = shortened(&printable(input), MAX_QUOTED_INPUT);
            error.insert(kind, ContextValue::String(input));
        }
    }
    error
}

/// Improves clap's tips. An option of a similar tool gets a tip about ours, and an unknown verb
/// that resembles none gets the list of verbs. For any other unknown option, clap's tip to pass it
/// as a name after `--` is removed. `typed` is the innermost verb of the command line.
fn with_tips(mut error: clap::Error, typed: &clap::Command, language: &Language) -> clap::Error {
    let has = |option| {
        typed
            .get_arguments()
            .any(|it| it.get_long() == Some(option))
    };
    let tip = match (error.kind(), error.get(ContextKind::InvalidArg)) {
        (ErrorKind::UnknownArgument, Some(ContextValue::String(option))) => match option.as_str() {
            "--all" | "-a" => msg!("ALL stands for every domU"),
            "--live" | "-l" => msg!("options of xl migrate belong in migrate-tab.txt"),
            "-n" if has("dry-run") => msg!("to change nothing: --dry-run"),
            "-f" | "--force" if has("ignore") => msg!("to ignore a failed check: --ignore CHECK"),
            _ => {
                error.remove(ContextKind::Suggested);
                return error;
            }
        },
        (ErrorKind::InvalidSubcommand, _)
            if error.get(ContextKind::SuggestedSubcommand).is_none() =>
        {
            let verbs = typed.get_subcommands().filter(|verb| !verb.is_hide_set());
            msg!(
                "commands: {}",
                join(verbs.map(clap::Command::get_name), ", ")
            )
        }
        _ => return error,
    };
    error.insert(
        ContextKind::Suggested,
        ContextValue::StyledStrs(vec![language.text(&tip).into()]),
    );
    error
}

/// Removes `migrate2` from the suggestions for a mistyped `migrate`: only sshd runs it. If it is
/// the only suggestion, it stays, so that the list is never empty.
fn without_migrate2(mut error: clap::Error) -> clap::Error {
    let suggested = ContextKind::SuggestedSubcommand;
    if let Some(ContextValue::Strings(names)) = error.get(suggested)
        && names.len() > 1
    {
        let others = names.iter().filter(|name| *name != "migrate2");
        let others = others.cloned().collect();
        error.insert(suggested, ContextValue::Strings(others));
    }
    error
}

/// The help of the executable itself, which lists the applets.
fn applet_overview(name: &str) -> String {
    let applets = APPLETS.map(|entry| format!("  {:<16}{}", entry.name, entry.about));
    let applets = applets.join("\n");
    format!(
        "xen-drbd {}: live-migrates Xen domUs on DRBD between hosts,\n\
         and starts them at boot unless another host may be running them.\n\n\
         {applets}\n\n\
         Usage: {name} COMMAND [ARGUMENTS]...\n\
         To install these commands: {name} install; to remove them: {name} uninstall",
        env!("CARGO_PKG_VERSION")
    )
}

/// The file name, without the `S20` or `K80` of a link in /etc/rc?.d.
pub(super) fn applet_name(argv0: &str) -> String {
    let name = Path::new(argv0).file_name().unwrap_or_default();
    let name = name.to_string_lossy();
    if let Some(numbered) = name.strip_prefix(['S', 'K']) {
        let applet = numbered.trim_start_matches(|c: char| c.is_ascii_digit());
        if find_applet(applet).is_some() {
            return applet.to_string();
        }
    }
    name.into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_verb_tells_whether_a_person_reads_the_output() {
        let applet = |line: &str| {
            let argv: Vec<String> = line.split(' ').map(String::from).collect();
            Applet::read(&argv, &Language::english()).expect(line)
        };
        for (line, person) in [
            ("/usr/bin/xen-drbd-auto --root /x daemon --start", false),
            (
                "xen-drbd xen-drbd-auto --root=/x keep 0 xl --path /y",
                false,
            ),
            ("xen-migrate migrate daemon", true),
            ("xen-migrate migrate migrate2", true),
            ("/usr/bin/migrate2 --peer dom0-beta", false),
            ("xen-migrate --root /x migrate2", false),
        ] {
            assert_eq!(applet(line).has_human_reader(), person, "{line}");
        }
        let keep = applet("xen-drbd-auto keep 0 xl --path /y");
        assert_eq!(keep.global_options().path, None);
    }

    #[test]
    fn the_name_is_the_file_name_whatever_the_path_or_the_init_level() {
        for (argv0, name) in [
            ("xen-migrate", "xen-migrate"),
            ("/usr/local/bin/migrate2", "migrate2"),
            ("/etc/rc2.d/S20xen-drbd-auto", "xen-drbd-auto"),
            ("../rc0.d/K80xen-drbd-auto", "xen-drbd-auto"),
            ("./xen-drbd", "xen-drbd"),
            ("S20other", "S20other"),
            ("", ""),
        ] {
            assert_eq!(applet_name(argv0), name);
        }
    }
}
