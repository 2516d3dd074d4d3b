//! Chooses the advice on how to start a domU that is down: which command, on which host, and under
//! which condition.
//!
//! [`how_to_start`] makes the choice. The methods of the same name gather the facts for it from
//! what a host has shown.

use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::{DiskOnHost, DomuOnHost};
use crate::core::host_facts::contact::Ability;
use crate::core::snapshot::DomuSnapshot;
use crate::core::words::advice::Advice;
use crate::core::words::command::OwnCommand;
use crate::core::words::names::{DomuName, HostName};
use crate::msg;

/// A domU that is down, on the host that would start it.
#[derive(Debug, Clone, Copy)]
pub(crate) struct DownDomu<'a> {
    pub name: &'a DomuName,
    pub why: WhyDown<'a>,
    pub is_in_maintenance: bool,
    /// The host's release has `xen-migrate start`.
    pub has_start_verb: bool,
}

/// What is known of why a domU is down.
#[derive(Debug, Clone, Copy)]
pub(crate) enum WhyDown<'a> {
    /// Nothing shows that it is meant to be down.
    Unexpected,
    /// Somebody may have stopped it on purpose.
    MaybeOnPurpose,
    /// The domU has ended on the host that it was visiting, and that host cannot confirm it.
    UnconfirmedEndOn(&'a HostName),
}

/// How a domU gets started.
pub(crate) fn how_to_start(domu: DownDomu<'_>) -> Advice {
    let should_run = msg!("{} should run", domu.name);
    if let WhyDown::UnconfirmedEndOn(host) = domu.why {
        // The operator has to vouch that it no longer runs there, which `failover` lets them do.
        let reason = format!("'stopped on {host}'");
        let failover = OwnCommand::Failover {
            domu: domu.name,
            // No host is to be declared dead, so the command has no `--dead`.
            dead: &[],
            reason: Some(&reason),
        };
        return failover.as_fix_if(should_run);
    }
    let start = if domu.has_start_verb {
        OwnCommand::Start(domu.name)
    } else {
        OwnCommand::StartAsAtBoot(domu.name)
    };
    let advice = if matches!(domu.why, WhyDown::Unexpected) {
        start.as_fix()
    } else {
        start.as_fix_if(should_run)
    };
    // The host would refuse the start.
    if domu.is_in_maintenance {
        return advice.after_maintenance();
    }
    advice
}

impl<'a> DownDomu<'a> {
    /// A domU on this host, for advice that takes no account of a maintenance.
    pub(crate) fn on_this_host(name: &'a DomuName, why: WhyDown<'a>) -> DownDomu<'a> {
        DownDomu {
            name,
            why,
            is_in_maintenance: false,
            has_start_verb: true,
        }
    }
}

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
        let config = self.snapshot.and_then(|snapshot| snapshot.config.found());
        if let Some(config) = config.filter(|it| it.read_error.is_some() || it.has_foreign_disk) {
            return Advice::Do(msg!(
                "Correct {} on {}, then run there: {}",
                config.path,
                self.host,
                OwnCommand::Start(name)
            ));
        }
        // DRBD compares only attached disks, so a start needs the operator's word.
        if let Some(host) = self.host_in_place_of_failed_disk() {
            let failover = OwnCommand::failover(name);
            return failover
                .as_fix_if(msg!("the failed disk has no newer data"))
                .on(host);
        }
        if self.exclusive_disks().any(DiskOnHost::has_failed) {
            return Advice::Do(msg!(
                "Repair the failed disk on {}, then run there: {}",
                self.host,
                OwnCommand::Start(name)
            ));
        }
        if let Some(writer) = self.snapshot.and_then(|it| it.differing_writer.as_ref()) {
            return how_to_start(DownDomu::on_this_host(name, WhyDown::MaybeOnPurpose)).on(writer);
        }
        let why = match self.sent_to() {
            Some(host) if !self.drbd_shows_unused_on(host) => WhyDown::UnconfirmedEndOn(host),
            // It has ended on the other host, and this one cannot tell why.
            Some(_) => WhyDown::MaybeOnPurpose,
            // Only maybe, because this host may not have heard of a later `start`.
            None if self.is_kept_off() => WhyDown::MaybeOnPurpose,
            None => WhyDown::Unexpected,
        };
        how_to_start(DownDomu {
            name,
            why,
            is_in_maintenance: self.is_in_maintenance,
            has_start_verb: self.release.supports(Ability::Lifecycle),
        })
    }

    /// If a failed disk keeps the domU from starting here: a host on which all its disks may be the
    /// newest.
    fn host_in_place_of_failed_disk(&self) -> Option<&HostName> {
        let Some(failed) = self.exclusive_disks().find(|disk| disk.has_failed()) else {
            return self.may_failed_peer_disk_be_newer().then_some(self.host);
        };
        let has_whole_disk = |link: &DrbdLink<'_>| {
            let mut volumes = link.peer.into_iter().flat_map(|peer| &peer.volumes);
            link.is_connected() && volumes.all(|volume| volume.disk.may_be_newest())
        };
        let mut hosts = failed.links.iter().filter_map(DrbdLink::host);
        hosts.find(|host| {
            let mut disks = self.exclusive_disks();
            disks.all(|disk| disk.link_to(host).is_some_and(has_whole_disk))
        })
    }

    fn may_failed_peer_disk_be_newer(&self) -> bool {
        let uncompared = self.snapshot.map(|it| &it.uncompared_disks);
        uncompared.is_some_and(|names| !names.is_empty())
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

impl DomuSnapshot {
    /// How the domU gets started on the host of this snapshot, for a reader on any host.
    pub(crate) fn how_to_start(&self) -> Advice {
        DomuOnHost::of(self).how_to_start(&self.domu).on(&self.host)
    }
}
