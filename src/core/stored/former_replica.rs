//! The hosts from which `disk move` has taken a replica. One that was dead still has its old copy,
//! and DRBD cannot tell it so, because the others never connect to it again.
//!
//! So it is told, or reads it in the answer of a current host, and saves a record about itself.
//! That waits until the new replica is filled: before, the old copy may be the last whole one.

use crate::core::drbd::links::links;
use crate::core::drbd::{Replica, ResourceConfig};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, join};
use crate::core::stored::state_file::Moment;
use crate::msg;
use serde::{Deserialize, Serialize};

/// Each host of the resource has these, and passes them on to a new one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FormerReplica {
    pub resource: ResourceName,
    pub host: HostName,
    /// Counts the moves of the resource, so that the records of an old copy do not outweigh newer ones.
    pub move_number: u32,
    /// The host may still have the resource in DRBD.
    pub has_old_copy: bool,
    /// This host was its peer, and has yet to mark the copy as Outdated.
    pub needs_outdating: bool,
    /// The host has been up since, and has heard of the move.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_told: bool,
    /// `setup ALL` has dropped the host, so it is not tried any more.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_retired: bool,
    /// It was given up with `--accept-old-data`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_be_newer: bool,
    /// The hosts of the resource. Only the record of a host about itself has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub now_on: Vec<HostName>,
    /// When the replica left DRBD. Only its own host records that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_at: Option<Moment>,
}

/// What a former host hears of a move.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MoveNews {
    pub resource: ResourceName,
    pub move_number: u32,
    /// At least one.
    pub now_on: Vec<HostName>,
}

impl FormerReplica {
    pub(crate) fn new(resource: &ResourceName, host: &HostName, move_number: u32) -> FormerReplica {
        FormerReplica {
            resource: resource.clone(),
            host: host.clone(),
            move_number,
            has_old_copy: true,
            needs_outdating: false,
            is_told: false,
            is_retired: false,
            may_be_newer: false,
            now_on: Vec::new(),
            left_at: None,
        }
    }

    /// Puts this record in the place of that for the same resource and host.
    pub(crate) fn put_into(self, records: &mut Vec<FormerReplica>) {
        records.retain(|it| it.resource != self.resource || it.host != self.host);
        records.push(self);
    }

    /// Whether the host may have failed a domU over onto its old copy. `us` has this record.
    pub(crate) fn may_run_a_domu(&self, us: &HostName) -> bool {
        self.has_old_copy && !self.is_retired && self.host != *us
    }

    pub(crate) fn is_old_copy(&self, resource: &ResourceName, host: &HostName) -> bool {
        self.has_old_copy && self.resource == *resource && self.host == *host
    }

    /// What `holder`, which has this record, can tell the former host. `None`: it has no old copy,
    /// or the new replica may not be filled yet.
    pub(crate) fn news(
        &self,
        holder: &HostName,
        configured: &ResourceConfig,
        replica: Option<&Replica>,
        is_job_unfinished: bool,
    ) -> Option<MoveNews> {
        let is_filled = !is_job_unfinished
            || replica.is_some_and(|it| it.is_up_to_date() && it.peers_are_up_to_date());
        let is_current = self.host != *holder && !configured.may_have_host(&self.host);
        let mut now_on = vec![holder.clone()];
        now_on.extend(configured.hosts().filter_map(|host| host.parse().ok()));
        (self.has_old_copy && is_filled && is_current).then(|| MoveNews {
            resource: self.resource.clone(),
            move_number: self.move_number,
            now_on,
        })
    }

    /// Whether this is the record of `us` about its own copy, which starts nothing. That ends if
    /// the replica was made anew by hand, and is connected to the current ones.
    pub(crate) fn bars(
        &self,
        us: &HostName,
        configured: &ResourceConfig,
        replica: Option<&Replica>,
    ) -> bool {
        let links = replica.map_or(Vec::new(), |it| links(it, Some(configured)));
        let mut connected = links.iter().filter(|link| link.is_connected());
        self.is_old_copy(&configured.resource, us)
            && !self.now_on.is_empty()
            && !connected.any(|link| self.now_on.iter().any(|host| link.leads_to(host)))
    }

    /// Says that the host has an old copy. `now_on` are the hosts of the resource.
    pub(crate) fn describe(&self, now_on: &[HostName]) -> Message {
        let mut hosts = now_on.to_vec();
        hosts.sort();
        msg!(
            "DRBD {} has moved to {}, and {} has only an old copy",
            self.resource,
            join(hosts, ", "),
            self.host
        )
    }

    /// The command that takes the old copy out of DRBD.
    pub(crate) fn cleanup(&self) -> OwnCommand<'_> {
        OwnCommand::MoveDisk {
            name: self.resource.as_str(),
            from: &self.host,
            to: None,
        }
    }

    /// The advice for an old copy that has writes which the others lack.
    pub(crate) fn cleanup_with_loss(&self) -> Advice {
        Advice::accept_old_data(&self.cleanup().to_string(), &self.host)
    }

    /// For the record of a host about itself.
    pub(crate) fn note(&self) -> Note {
        let cleanup = self.cleanup().as_fix_if(msg!("you no longer need it"));
        Note::new(self.describe(&self.now_on), [cleanup])
    }
}

pub(crate) fn last_move_number(records: &[FormerReplica], resource: &ResourceName) -> u32 {
    let own = records.iter().filter(|it| it.resource == *resource);
    own.map(|it| it.move_number).max().unwrap_or(0)
}

/// Whether the `others` tell of a move away from the host that its `own` records lack.
pub(crate) fn was_replaced(
    resource: &ResourceName,
    host: &HostName,
    own: &[FormerReplica],
    others: &[FormerReplica],
) -> bool {
    // What the host has heard of that very move does not count against it.
    let mut as_member = own.to_vec();
    as_member.retain(|it| it.now_on.is_empty());
    others.iter().any(|it| {
        it.is_old_copy(resource, host) && it.move_number > last_move_number(&as_member, resource)
    })
}

impl MoveNews {
    /// The record that `us` saves about itself. `None` if its `own` records are as new.
    pub(crate) fn record_for(&self, us: &HostName, own: &[FormerReplica]) -> Option<FormerReplica> {
        let is_news = self.move_number > last_move_number(own, &self.resource);
        is_news.then(|| FormerReplica {
            is_told: true,
            now_on: self.now_on.clone(),
            ..FormerReplica::new(&self.resource, us, self.move_number)
        })
    }
}
