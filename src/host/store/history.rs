//! Writes and reads the history of this host: one line of JSON for each operation on a domU, such
//! as a migration or a start. It is only shown to people and used to estimate how long migrations
//! take, so an error in writing it is only logged.

use crate::core::batch::deadline::MigrationSpeeds;
use crate::core::config::settings::SettingsFile;
use crate::core::memory_stream::options::WireOptions;
use crate::core::pause::millis;
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::history::{self, HistoryRecord, MemoryCopy, Operation};
use crate::core::stored::state_file::Moment;
use crate::host::context::Context;
use crate::host::store::audit::FileAudit;
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::settings;
use crate::msg;
use crate::system::System;
use std::io;
use std::path::Path;
use std::time::Duration;

pub(crate) const PATH: &str = "/var/lib/xen-migrate/history.jsonl";

pub(crate) const NO_REQUESTER: &str = "system";

/// An operation that has begun. `end` writes it to the history; if it is dropped, nothing is
/// written.
#[must_use]
pub(crate) struct HistoryRecorder<'a> {
    system: &'a dyn System,
    record: HistoryRecord,
    /// When `begin` was called, by [`Look::clock`].
    began: Duration,
    is_cancelled: bool,
}

impl<'a> HistoryRecorder<'a> {
    pub(crate) fn begin(
        context: Context<'a>,
        operation: Operation,
        domu: &DomuName,
    ) -> HistoryRecorder<'a> {
        let record = HistoryRecord {
            time: Moment::from(context.system.now()),
            domu: domu.clone(),
            action: operation.word().to_string(),
            from: None,
            to: None,
            who: requester(context).unwrap_or_else(|| NO_REQUESTER.to_string()),
            seconds: 0,
            pause_ms: None,
            memory_copy: None,
            outcome: String::new(),
            exit: 0,
            reason: context.reason.map(String::from),
        };
        HistoryRecorder {
            system: context.system,
            record,
            began: context.system.clock(),
            is_cancelled: false,
        }
    }

    /// Sets the host on which the domU ran before.
    pub(crate) fn with_source(mut self, host: &HostName) -> Self {
        self.record.from = Some(host.clone());
        self
    }

    /// Sets the host on which the domU is to run.
    pub(crate) fn with_target(mut self, host: &HostName) -> Self {
        self.record.to = Some(host.clone());
        self
    }

    /// Moves the beginning back to `time`, for an operation that another process has begun.
    pub(crate) fn backdated_to(mut self, time: Moment) -> Self {
        // The time that has passed before `begin`. `end` adds the rest.
        self.record.seconds = self.record.time.0.saturating_sub(time.0);
        self.record.time = self.record.time.min(time);
        self
    }

    /// Marks the operation as a start by the service `xen-drbd-auto`.
    pub(crate) fn at_boot(mut self, context: Context<'_>) -> Self {
        self.record.who = requester(context).unwrap_or_else(|| "boot".to_string());
        self
    }

    pub(crate) fn record_pause(&mut self, pause: Option<Duration>) {
        self.record.pause_ms = pause.map(millis);
    }

    pub(crate) fn record_memory_copy(&mut self, copy: MemoryCopy) {
        self.record.memory_copy = Some(copy);
    }

    /// Has a failure recorded as a cancellation, as when a limit has ended a migration. After
    /// SIGINT or SIGTERM, `end` does that by itself.
    pub(crate) fn record_cancelled(&mut self) {
        self.is_cancelled = true;
    }

    /// Completes the record with the duration and the outcome, logs it, and adds it to the history.
    pub(crate) fn end(mut self, exit: Exit) {
        let system = self.system;
        self.record.seconds += system.clock().saturating_sub(self.began).as_secs();
        let is_cancelled = self.is_cancelled || system.is_stop_requested();
        self.record.outcome = history::outcome(exit, is_cancelled).to_string();
        self.record.exit = exit.code();
        system.log(&self.record.to_string());
        if let Err(why) = append(system, &self.record) {
            system.log(&format!("{PATH}: could not be written: {why}"));
        }
    }

    /// Ends it with the result of a command, and returns that.
    pub(crate) fn end_with(self, result: CommandResult) -> CommandResult {
        self.end(match &result {
            Ok(exit) => *exit,
            Err(failure) => failure.exit,
        });
        result
    }
}

/// The peer, the cluster or the user that has asked for the command.
pub(crate) fn requester(context: Context<'_>) -> Option<String> {
    if let Some(peer) = context.asked_by {
        Some(peer.to_string())
    } else if let Some(requester) = context.requester {
        Some(requester.to_string())
    } else if !context.environment.ocf.is_empty() {
        // Pacemaker sets the variables `OCF_*` for a resource agent.
        Some("Pacemaker".to_string())
    } else {
        context.environment.user.clone()
    }
}

/// The options that make a worker act for the same [`requester`], and write for the same reader.
pub(crate) fn worker_options(context: Context<'_>) -> Vec<String> {
    let who = requester(context).unwrap_or_else(|| NO_REQUESTER.to_string());
    let mut options = vec![format!("--requester={who}")];
    let language = context.console.language();
    if language.remote_host().is_some() {
        let code = if language.is_english() { "en" } else { "fr" };
        options.push(format!("--remote-reader={code}"));
    }
    options.extend(context.common_options());
    options
}

/// The file of the history. It is empty if there is none yet.
pub(crate) fn read(system: &dyn System) -> io::Result<Vec<u8>> {
    match system.read(Path::new(PATH)) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        read => read,
    }
}

/// How fast this host will send domUs, judged by its history and the bandwidth limit. The limit is
/// that of the `command_line`, or else that of the settings.
pub(crate) fn speeds(system: &dyn System, command_line: WireOptions) -> MigrationSpeeds {
    let (records, _) = history::parse(&read(system).unwrap_or_default());
    let wire = command_line.or(settings::read_without_warnings(system, SettingsFile::Migrate).wire);
    MigrationSpeeds::new(&records, wire.limit())
}

fn append(system: &dyn System, record: &HistoryRecord) -> io::Result<()> {
    let longest_wait = Duration::from_secs(5);
    let _lock = brief_lock(system, "history", "writing the history", longest_wait)
        .map_err(io::Error::other)?;
    let file = history::with_record_appended(&read(system)?, record);
    system.replace(Path::new(PATH), &file)
}

/// Finds the lines that cannot be parsed, so that `status` reports the damage.
pub(super) fn audit(audit: &mut FileAudit<'_>) {
    audit.check_lines(msg!("the history is incomplete"), PATH, |line| {
        serde_json::from_slice::<HistoryRecord>(line).is_ok()
    });
}
