//! The [`Context`] that every command is given: the system, the console, and the common options.

use crate::cli::migrate::MigrateFlags;
use crate::core::command_forwarding::TypedCommand;
use crate::core::inventory::Inventory;
use crate::core::report::advice::Advice;
use crate::core::report::event::Event;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::HostName;
use crate::core::report::xen::Toolstack;
use crate::core::stored::history;
use crate::msg;
use crate::system::console::ADVICE_INDENT;
use crate::system::poll::Poll;
use crate::system::{Console, SleepEnd, System, To};
use indicatif::ProgressDrawTarget;
use std::collections::BTreeMap;
use std::sync::LazyLock;
use std::time::Duration;

/// The environment variables that commands use.
#[derive(Debug, Clone, Default)]
pub struct Environment {
    /// `SSH_ORIGINAL_COMMAND`: the request of a peer.
    pub ssh_original_command: Option<String>,
    /// `SSH_CONNECTION`: the address of the peer.
    pub ssh_connection: Option<String>,
    /// `OCF_*`, which Pacemaker sets for a resource agent.
    pub ocf: BTreeMap<String, String>,
    /// `PCMK_fail_fast`: Pacemaker resets this host when one of its daemons exits.
    pub fails_fast: bool,
    /// `DRBD_*`, which DRBD sets for a handler.
    pub drbd: BTreeMap<String, String>,
    /// `XENBUS_PATH`: the disk for which Xen runs a hotplug script.
    pub xenbus_path: Option<String>,
    /// `RUNLEVEL`: the runlevel that sysvinit is entering.
    pub runlevel: Option<String>,
    /// Who has typed the command, see [`history::invoking_user`].
    pub user: Option<String>,
}

impl Environment {
    pub(crate) fn of_this_process() -> Environment {
        let var = |name: &str| std::env::var_os(name).map(|v| v.to_string_lossy().into_owned());
        let text = |word: std::ffi::OsString| word.to_string_lossy().into_owned();
        let with_prefix = |prefix: &str| {
            let all = std::env::vars_os().map(|(name, value)| (text(name), text(value)));
            all.filter(|(name, _)| name.starts_with(prefix)).collect()
        };
        let is_off = |value: &str| ["", "0", "n", "no", "off", "false"].contains(&value);
        let fail_fast = var("PCMK_fail_fast").or_else(|| var("HA_fail_fast"));
        Environment {
            ssh_original_command: var("SSH_ORIGINAL_COMMAND"),
            ssh_connection: var("SSH_CONNECTION"),
            ocf: with_prefix("OCF_"),
            fails_fast: fail_fast.is_some_and(|value| !is_off(&value.to_lowercase())),
            drbd: with_prefix("DRBD_"),
            xenbus_path: var("XENBUS_PATH"),
            runlevel: var("RUNLEVEL"),
            user: history::invoking_user(var),
        }
    }
}

/// What every command is given.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    pub system: &'a dyn System,
    pub console: &'a dyn Console,
    /// `--toolstack`.
    pub toolstack: Option<Toolstack>,
    /// `--root`: a directory that is prepended to every path.
    pub root: Option<&'a str>,
    /// `--path`: the first directory in which programs are searched for.
    pub path: Option<&'a str>,
    pub environment: &'a Environment,
    /// The peer that has sent the command, and prints its output.
    pub asked_by: Option<&'a HostName>,
    /// Who wants the command, if another host has passed it here or it is a part of a larger one.
    /// Such a command is not passed on.
    pub requester: Option<&'a str>,
    /// With `--json`: prints an event.
    pub events: Option<&'a dyn Fn(&Event)>,
    /// When the time of `--deadline` is over, by [`Look::clock`]. The command then stops as with
    /// SIGTERM.
    pub deadline: Option<Duration>,
    /// The options of the migrations that this command makes.
    pub migrate_flags: &'a MigrateFlags,
    /// `--reason`, for the history.
    pub reason: Option<&'a str>,
    /// The command, if a person has typed it and it names domUs.
    pub typed_command: Option<&'a TypedCommand>,
    /// In a part of `check --fleet`: what all hosts have answered to the one where it was typed.
    pub survey: &'a [Inventory],
}

impl<'a> Context<'a> {
    /// A context without any options.
    pub fn new(
        system: &'a dyn System,
        console: &'a dyn Console,
        environment: &'a Environment,
    ) -> Context<'a> {
        static NO_FLAGS: LazyLock<MigrateFlags> = LazyLock::new(MigrateFlags::default);
        Context {
            system,
            console,
            toolstack: None,
            root: None,
            path: None,
            environment,
            asked_by: None,
            requester: None,
            events: None,
            deadline: None,
            migrate_flags: &NO_FLAGS,
            reason: None,
            typed_command: None,
            survey: &[],
        }
    }

    /// Whether SIGINT or SIGTERM was received, or the time of `--deadline` is over.
    pub fn should_stop(&self) -> bool {
        let is_over = |until| self.system.clock() >= until;
        self.system.is_stop_requested() || self.deadline.is_some_and(is_over)
    }

    /// Prints a warning that the operator sees even if a peer has sent the command. That peer shows
    /// a notice at once, but would show an ordinary warning only after a failure.
    pub(crate) fn warn_asker(&self, text: Message) {
        let to = match self.asked_by {
            Some(_) => To::Notice,
            None => To::Warning,
        };
        self.console.print_message(to, &text);
    }

    /// Asks a person before anything is changed, and refuses unless the answer is yes.
    pub fn confirm(&self, question: &Message) -> Result<(), Failure> {
        let text = match self.console.confirm(question) {
            Some(true) => return Ok(()),
            Some(false) => msg!("No changes made."),
            None => msg!("No changes made. Without a terminal, add: --yes"),
        };
        Err(Failure::new(Exit::Refused, text))
    }

    /// Phrases advice for the host on which it is read: the peer that has asked, or else this one.
    /// A command for another host names that host.
    pub fn advice(&self, advice: &Advice, this_host: &HostName) -> Message {
        advice
            .as_seen_from(self.asked_by.unwrap_or(this_host))
            .to_message()
    }

    /// Sleeps until `time` has passed, or [`Context::should_stop`] is true.
    pub fn sleep(&self, time: Duration) -> SleepEnd {
        let time_left = self
            .deadline
            .map_or(time, |until| until.saturating_sub(self.system.clock()));
        let end = self.system.sleep(time.min(time_left));
        if self.should_stop() {
            SleepEnd::Interrupted
        } else {
            end
        }
    }

    /// A wait that also ends when [`Context::should_stop`] is true.
    pub(crate) fn poll(&self, limit: Duration, interval: Duration) -> Poll<'a> {
        Poll::new(self.system, limit, interval).interruptible(self.deadline)
    }

    /// Where progress bars are drawn; with `--json` there are none.
    pub(crate) fn draw_target(&self) -> ProgressDrawTarget {
        match self.events {
            Some(_) => ProgressDrawTarget::hidden(),
            None => self.console.draw_target(),
        }
    }

    /// The options to pass on when this program starts another process of itself.
    pub(crate) fn common_options(&self) -> Vec<String> {
        let toolstack = self.toolstack.map(|toolstack| toolstack.to_string());
        let options = [
            ("--root", self.root),
            ("--path", self.path),
            ("--toolstack", toolstack.as_deref()),
        ];
        let mut words = Vec::new();
        for (option, value) in options {
            if let Some(value) = value {
                words.extend([option.to_string(), value.to_string()]);
            }
        }
        words
    }

    /// For a command with `--reason`, which goes into the history.
    pub(crate) fn with_reason(self, reason: Option<&'a str>) -> Context<'a> {
        Context { reason, ..self }
    }

    /// The same command, printing to another console.
    pub(crate) fn with_console(self, console: &'a dyn Console) -> Context<'a> {
        Context { console, ..self }
    }

    /// Prints a result.
    pub(crate) fn out(&self, message: Message) {
        self.console.print_message(To::Out, &message);
    }

    /// Prints an error.
    pub(crate) fn err(&self, message: Message) {
        self.console.print_message(To::Err, &message);
    }

    /// The exit code of one part of a command. A failure is printed.
    pub(crate) fn exit_of(&self, result: CommandResult) -> Exit {
        result.unwrap_or_else(|failure| {
            self.err(failure.text());
            failure.exit
        })
    }

    /// Prints a warning, which `-q` leaves out.
    pub(crate) fn warn(&self, message: Message) {
        self.console.print_message(To::Warning, &message);
    }

    /// Prints a step, only with `-v`.
    pub(crate) fn step(&self, message: Message) {
        self.console.print_message(To::Step, &message);
    }

    /// Reports an event, only with `--json`.
    pub(crate) fn emit(&self, event: Event) {
        if let Some(events) = self.events {
            events(&event);
        }
    }

    /// Prints a message, and its advice below it.
    pub(crate) fn print_with_advice(&self, to: To, what: &Message, advice: &[Advice]) {
        self.console
            .print_with_advice(to, what, advice, ADVICE_INDENT);
    }
}
