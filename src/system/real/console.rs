//! The [`Console`] of [`RealSystem`]: the standard streams of this process, and their terminal.

use super::RealSystem;
use crate::core::report::message::Message;
use crate::core::stored::state_file::Moment;
use crate::messages::Language;
use crate::system::signals::can_read_now;
use crate::system::{Console, Look, System, To, progress_bar};
use indicatif::ProgressDrawTarget;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use std::io::{self, IsTerminal, Write};
use std::iter;
use std::os::fd::AsFd;

impl Console for RealSystem {
    fn say(&self, to: To, line: &str) {
        match to {
            To::Out | To::Machine => self.print(line),
            _ => drop(write_line(io::stderr().lock(), line)),
        }
    }

    /// Formats a local time: `03:12` today, `Dec 18 03:12` before.
    fn format_time(&self, at: Moment) -> String {
        let local = |Moment(seconds): Moment| {
            let seconds = i64::try_from(seconds).ok()?;
            let time = jiff::Timestamp::from_second(seconds).ok()?;
            Some(time.to_zoned_datetime(jiff::tz::TimeZone::system()))
        };
        let now = Moment::from(self.now());
        match (local(at), local(now)) {
            (Some(at), Some(now)) if at.date() == now.date() => at.strftime("%H:%M").to_string(),
            (Some(at), _) => at.strftime("%b %e %H:%M").to_string(),
            (None, _) => at.to_string(),
        }
    }

    fn has_colors(&self) -> bool {
        io::stdout().is_terminal() && !progress_bar::wants_plain_text()
    }

    fn is_closed(&self) -> bool {
        // Without any event to wait for, poll(2) reports only errors and hangups. It returns the
        // number of descriptors that have one.
        let stdout = io::stdout();
        let mut fds = [PollFd::new(&stdout, PollFlags::empty())];
        self.signals.is_hung_up() || poll(&mut fds, Some(&Timespec::default())) == Ok(1)
    }

    fn is_interactive(&self) -> bool {
        io::stdin().is_terminal() && io::stderr().is_terminal()
    }

    fn ask(&self, question: &Message) -> Option<String> {
        if !self.is_interactive() {
            return None;
        }
        self.print_message(To::Err, question);
        // Wait for the input before reading it, because Ctrl-C would not interrupt the read.
        let stdin = io::stdin();
        loop {
            if self.is_stop_requested() || self.signals.is_hung_up() {
                return Some(String::new());
            }
            if can_read_now(&stdin) {
                break;
            }
            self.signals
                .wait_for(iter::once(stdin.as_fd()), self.timeouts.tick);
        }
        let mut answer = String::new();
        stdin.read_line(&mut answer).ok()?;
        Some(answer.trim().to_string())
    }

    fn draw_target(&self) -> ProgressDrawTarget {
        progress_bar::draw_target()
    }

    fn language(&self) -> &Language {
        &self.language
    }
}

impl RealSystem {
    /// Writes a line to standard output. An error does not end the program, which may be migrating
    /// a domU.
    fn print(&self, line: &str) {
        if let Err(why) = write_line(io::stdout().lock(), line)
            && why.kind() != io::ErrorKind::BrokenPipe
        {
            self.output_error.get_or_init(|| why.to_string());
        }
    }
}

/// Writes the line at once, so that two processes do not mix their lines.
fn write_line(mut to: impl Write, line: &str) -> io::Result<()> {
    to.write_all(format!("{line}\n").as_bytes())?;
    to.flush()
}
