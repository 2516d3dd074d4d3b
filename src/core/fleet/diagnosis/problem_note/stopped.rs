//! The notes for a domU that is not running, or is not known at all.

use super::ProblemWording;
use crate::core::fleet::model::DomuOnHost;
use crate::core::replication::connect;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::stored::stale_generations::OldGeneration;
use crate::msg;

impl ProblemWording<'_> {
    pub(super) fn stopped(&self) -> Note {
        Note::new(msg!("stopped"), [self.how_to_start()])
    }

    pub(super) fn stopped_with_older_disk(
        &self,
        name: &ResourceName,
        outdated: &[HostName],
    ) -> Note {
        Note::new(
            msg!(
                "stopped, and the disks of {} may lack its last writes",
                name
            ),
            self.choose_older_disk(name, outdated),
        )
    }

    pub(super) fn stopped_on_old_data(&self, old: &OldGeneration) -> Note {
        Note::new(
            msg!("stopped, and {}", old.describe()),
            [Advice::failover_on_old_data(&self.domu.name)],
        )
    }

    pub(super) fn stopped_away(&self, host: &HostName) -> Note {
        Note::new(msg!("stopped on {}", host), [self.how_to_start()])
    }

    pub(super) fn stopped_or_rebooting_away(&self, host: &HostName) -> Note {
        Note::new(
            msg!("stopped on {}, or rebooting there", host),
            [self.see_where(), self.how_to_start()],
        )
    }

    pub(super) fn not_running_here(&self) -> Note {
        Note::new(
            msg!("not running here; a shared resource does not show whether it runs elsewhere"),
            [self.see_where()],
        )
    }

    fn how_to_start(&self) -> Advice {
        match self.domu.silent_host_with_its_name(self.on) {
            Some(host) => Advice::failover_despite_namesake(host, &self.domu.name),
            None => self.on.how_to_start(&self.domu.name),
        }
    }

    /// The advice for a stopped domU that has only older data left. A failed disk, which may have
    /// the last writes, is tried again. Otherwise the operator picks one of the `outdated` hosts,
    /// whose data a forced promotion makes UpToDate. Beside a failed disk, a failover does that.
    fn choose_older_disk(&self, name: &ResourceName, outdated: &[HostName]) -> Vec<Advice> {
        let mut advice = Vec::new();
        let mut hosts = self.domu.hosts.iter();
        if let Some(attach) = hosts.find_map(|there| attach_and_compare(there, name)) {
            advice.push(attach);
            for host in outdated {
                let is_best = msg!("{} has the best data that is left", host);
                advice.push(Advice::failover_with_consent(&self.domu.name, is_best).on(host));
            }
            return advice;
        }
        advice.extend(outdated.iter().map(|it| Advice::accept_data_of(name, it)));
        // Connected peers become UpToDate too, but do not get the generation of a forced promotion.
        if outdated.len() > 2 {
            let recover = OwnCommand::Recover(&self.domu.name);
            advice.push(Advice::Then(recover.to_string()));
        }
        advice
    }
}

pub(super) fn not_found() -> Note {
    Note::new(
        msg!("no domU, config or DRBD resource here has this name"),
        [OwnCommand::Check.as_see()],
    )
}

/// The advice to attach a host's failed disk again while the domU is stopped, for
/// `Problem::StoppedWithOlderDisk`. `None` if the disk on that host has not failed. The command
/// disconnects first, because DRBD compares the data of two disks only when they connect.
fn attach_and_compare(on_host: &DomuOnHost<'_>, name: &ResourceName) -> Option<Advice> {
    let disk = on_host.disk(name).filter(|disk| disk.has_failed())?;
    let connect_all = connect::commands_for_links(name, disk.configured, &disk.links);
    let command = format!("drbdadm disconnect {name}; drbdadm attach {name}; {connect_all}");
    let attach = Advice::If(msg!("the disk is in order"), command);
    // The command connects to all peers, and nothing is known of the data on that disk. The same is
    // true when a resource that is down is brought up, so the advice is checked like that command.
    // That is what passing no replica means.
    Some(connect::guard_adjust_advice(attach, disk.configured, None).on(on_host.host))
}
