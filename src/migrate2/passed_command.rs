//! Runs a command that was typed on a peer whose key has `--fleet`, and cancels it on request.
//!
//! The words are parsed like a command line, and only what [`is_passable`] accepts is run. The
//! command makes all its usual checks.

use crate::forward::{RunVerb, typed};
use clap::Parser;

use crate::cli::common::GlobalOptions;
use crate::cli::xen_migrate::{XenMigrateCli, XenMigrateVerb};
use crate::core::inventory::Inventory;
use crate::core::protocol::PassedCommand;
use crate::core::report::exit::Exit;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, join};
use crate::core::stored::state_file::Moment;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::messages::Language;
use crate::msg;
use crate::peer::passed_command::OutputLine;
use crate::peer::{make_printable, version};
use crate::system::{Console, LockSignal, System, To, quoted, shortened};

/// How many commands can be cancelled at a time. Each holds one of so many locks, because the file
/// of a lock is never deleted.
const LOCK_COUNT: usize = 64;

const MAX_SURVEY_BYTES: usize = 32 * 1024 * 1024;

/// Runs the command, and returns its exit code. Its output goes to `own_console`, for the peer.
pub(super) fn run(
    context: Context<'_>,
    own_console: &dyn Console,
    peer: &HostName,
    command: &PassedCommand,
    run_verb: RunVerb,
) -> Result<i32, Message> {
    let system = context.system;
    let line = join(command.words.iter().map(|word| quoted(word)), " ");
    system.log(&format!("migrate2: {peer} asks: xen-migrate {line}"));

    let argv = [&["xen-migrate".to_string()], &command.words[..]].concat();
    let cli = XenMigrateCli::try_parse_from(&argv)
        .map_err(|_| msg!("this xen-migrate does not understand: {}", line))?;
    if !is_passable(&cli) {
        return Err(msg!("this has to be typed on the host itself: {}", line));
    }
    let verb = cli.verb;
    // Only `check` may go by what the peer says of other hosts, because it changes no domU.
    let survey = match &verb {
        XenMigrateVerb::Check(args) if command.has_survey && args.domus.is_empty() => {
            read_survey(system)?
        }
        _ => Vec::new(),
    };
    let typed = typed::of_xen_migrate(&verb, &argv);

    let purpose = lock_purpose(peer, command.id);
    let _lock = lock_names().find_map(|name| {
        // Taking a lock that is held costs a wait.
        let is_free = system.lock_holder(&name).is_none();
        is_free.then(|| system.lock(&name, &purpose).ok())?
    });

    let language = Language::english_or_french(command.is_french);
    let console = PeerConsole {
        own_console,
        language: language.read_elsewhere(Some(&hostname::host(system)?)),
    };
    let requester = match &command.user {
        Some(user) => format!("{} on {peer}", shortened(user, 100)),
        None => peer.to_string(),
    };
    let context = Context {
        console: &console,
        asked_by: None,
        requester: Some(&requester),
        typed_command: typed.as_ref(),
        survey: &survey,
        ..context
    };
    Ok(run_verb(context, &verb).unwrap_or_else(|failure| {
        context.err(msg!("{}: {}", "xen-migrate", failure.text()));
        failure.exit.code()
    }))
}

/// The inventories on standard input. Without them, as when they are too large, this host asks the
/// others itself.
fn read_survey(system: &dyn System) -> Result<Vec<Inventory>, Message> {
    let us = hostname::host(system)?;
    let input = system.read_input(MAX_SURVEY_BYTES).unwrap_or_default();
    let mut json = serde_json::from_slice(&input).unwrap_or_default();
    make_printable(&mut json);
    let mut survey: Vec<Inventory> = serde_json::from_value(json).unwrap_or_default();
    survey.retain(|inventory| version::is_supported(&inventory.version));
    for inventory in &mut survey {
        // The answer was about the peer's key. In a cluster, each host also reports on all keys.
        let readiness = inventory.cluster.iter().map(|it| &it.readiness);
        let mut narrow_keys = readiness.flat_map(|it| &it.narrow_keys);
        inventory.accepts_commands = !narrow_keys.any(|host| *host == us);
    }
    Ok(survey)
}

/// Sends SIGTERM to a command of this peer. Fails if there is no such command.
pub(super) fn cancel(system: &dyn System, peer: &HostName, id: u64) -> Exit {
    let purpose = lock_purpose(peer, id);
    for name in lock_names() {
        let is_wanted = system
            .lock_holder(&name)
            .is_some_and(|holder| holder.purpose == purpose);
        if is_wanted && matches!(system.signal_lock_holder(&name, LockSignal::Stop), Ok(true)) {
            return Exit::Done;
        }
    }
    Exit::Failed
}

fn lock_names() -> impl Iterator<Item = String> {
    (0..LOCK_COUNT).map(|number| format!("passed-command-{number}"))
}

fn lock_purpose(peer: &HostName, id: u64) -> String {
    format!("command {id} of {peer}")
}

/// Whether a peer may have this run: a command for named domUs, or this host's part of a command
/// with `--fleet`.
fn is_passable(cli: &XenMigrateCli) -> bool {
    // With `--root` or `--path`, the peer could choose the programs that run here.
    let GlobalOptions {
        root: None,
        path: None,
        toolstack: None,
        requester: None,
        remote_reader: None,
    } = cli.everywhere
    else {
        return false;
    };
    match &cli.verb {
        XenMigrateVerb::Failover(args) => args.part.is_part() && args.part.on.is_none(),
        XenMigrateVerb::History(args) => !args.fleet,
        XenMigrateVerb::Check(args) if args.domus.is_empty() => {
            !args.fleet && !args.sync && !args.sync_only
        }
        verb => verb.guest_verb().is_some(),
    }
}

/// Sends the output to the peer.
struct PeerConsole<'a> {
    own_console: &'a dyn Console,
    language: Language,
}

impl PeerConsole<'_> {
    fn send(&self, line: &OutputLine) {
        let json = serde_json::to_string(line).unwrap_or_default();
        self.own_console.say(To::Err, &json);
    }
}

impl Console for PeerConsole<'_> {
    fn say(&self, to: To, text: &str) {
        for line in text.split('\n').map(String::from) {
            self.send(&match to {
                To::Out => OutputLine::Out(line),
                To::Machine => OutputLine::Machine(line),
                _ => OutputLine::Err(line),
            });
        }
    }

    fn language(&self) -> &Language {
        &self.language
    }

    fn format_time(&self, at: Moment) -> String {
        self.own_console.format_time(at)
    }

    fn report_progress(&self, domu: &DomuName, sent_bytes: u64, memory_bytes: u64) {
        let domu = domu.clone();
        self.send(&OutputLine::Progress {
            domu,
            sent_bytes,
            memory_bytes,
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn passes(line: &str) -> bool {
        let words = ["xen-migrate"].into_iter().chain(line.split(' '));
        is_passable(&XenMigrateCli::try_parse_from(words).unwrap())
    }

    #[test]
    fn a_peer_may_only_act_on_named_domus() {
        for line in [
            "start web db",
            "stop web --timeout 1m",
            "migrate web beta --json",
            "reverse web",
            "check web --sync",
            "history web",
            "history",
            "check --json",
            "status web",
            "recover web",
            "failover ALL --host alpha --reason off --yes --share web",
        ] {
            assert!(passes(line), "{line}");
        }
        for line in [
            "start web --path /tmp",
            "--root /tmp start web",
            "start web --requester nobody",
            "restart web --force --yes",
            "console web",
            "migrate ALL",
            "migrate web --shutdown",
            "reverse web --evacuated",
            "check web --replace-config",
            "check --sync",
            "check --fleet",
            "history web --fleet",
            "recover",
            "recover web --keep alpha --yes",
            "status web --watch",
            "status web --notify /bin/sh",
            "status --notify /bin/sh",
            "setup ALL --install",
            "forget web",
            "power alpha off --yes",
            "failover ALL --host alpha --power-off --yes",
            "migrate2 --fleet",
            "failover web --reason off",
            "failover ALL --host alpha --reason off --share web --on beta",
        ] {
            assert!(!passes(line), "{line}");
        }
    }
}
