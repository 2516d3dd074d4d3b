//! Chooses the advice on how to start a domU that is down: which command, on which host, and under
//! which condition.
//!
//! Whether the start would work is for the gate of that host to say.

use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::model::{DiskOnHost, DomuOnHost};
use crate::core::report::advice::{Advice, indented_lines};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName};
use crate::core::view::DomuView;
use crate::msg;

impl DomuOnHost<'_> {
    /// How the domU gets started on this host, if it is down.
    pub(crate) fn how_to_start(&self, name: &DomuName) -> Advice {
        if !self.has_config {
            return Advice::Do(msg!(
                "Put the config of {} into /etc/xen on {}, then run there: {}",
                name,
                self.host,
                OwnCommand::Start(name)
            ));
        }
        let config = self.view.and_then(|view| view.config.found());
        if let Some(config) = config.filter(|it| it.read_error.is_some() || it.has_foreign_disk) {
            return Advice::Do(msg!(
                "Correct {} on {}, then run there: {}",
                config.path,
                self.host,
                OwnCommand::Start(name)
            ));
        }
        if let Some(refusal) = self.start_refusal() {
            let advice = Vec::from_iter(refusal.advice.into_iter().map(|it| it.on(self.host)));
            let why = msg!("It cannot start on {}: {}", self.host, refusal.what);
            return Advice::Do(msg!("{}{}", why, indented_lines(&advice)));
        }
        if let Some(host) = self.sent_to().filter(|it| !self.drbd_shows_unused_on(it)) {
            return Advice::failover_after_end_on(host, name);
        }

        let mut start = OwnCommand::Start(name).as_fix();
        // Somebody may have stopped it on purpose, also on the host that it was visiting.
        if self.sent_to().is_some() || self.is_kept_off() {
            start = start.when(msg!("{} should run", name));
        }
        if self.is_in_maintenance {
            start = start.after_maintenance();
        }
        start
    }

    /// Completes the advice for a command that brings the domU to this host: it is to be typed
    /// here, and after the maintenance if there is one.
    pub(crate) fn advice_to_bring_here(&self, command: Advice) -> Advice {
        if self.is_in_maintenance {
            command.after_maintenance().on(self.host)
        } else {
            command.on(self.host)
        }
    }

    /// Whether DRBD shows that a host does not use the domU's disks: that host is a connected
    /// Secondary for each exclusive disk, or the domU is stopped everywhere.
    ///
    /// The roles of other disks do not tell where a domU is. So for a domU that is only on shared
    /// resources, this is always true.
    fn drbd_shows_unused_on(&self, host: &HostName) -> bool {
        let is_unused_there =
            |disk: &DiskOnHost<'_>| disk.link_to(host).is_some_and(DrbdLink::is_secondary);
        self.is_stopped_everywhere()
            || (!self.disks.is_empty() && self.exclusive_disks().all(is_unused_there))
    }
}

impl DomuView {
    /// How the domU gets started on the host of this view, for a reader on any host.
    pub(crate) fn how_to_start(&self) -> Advice {
        let on = DomuOnHost::of(self);
        let start = on.how_to_start(&self.domu).on(&self.host);
        if on.links().all(DrbdLink::is_connected) {
            return start;
        }
        // Only the start asks the missing hosts, and may then be refused.
        start.when(msg!("{} should run", self.domu))
    }
}
