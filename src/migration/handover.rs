//! The source's last check of the shared resources of a domU, in the transport of `xl migrate`. The
//! guest is suspended by then, and the end of its memory waits for the result.
//!
//! A shared resource is Primary on both hosts all the time, so no promotion fails if the link is
//! cut. Without this check the guest could go on at a target that lacks its last writes. If the
//! check fails, the stream is ended and the guest stays here. The reason goes into the log of
//! `xl migrate`, from which [`parse_refusal`] reads it back.

use crate::core::drbd::Replica;
use crate::core::replication::shared::check_handover;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::host::observe::hostname;
use crate::host::observe::inspect::{self, DrbdState};
use crate::msg;
use crate::system::System;

/// The beginning of the line in the log of `xl migrate` that says why the stream was ended.
const REFUSAL_PREFIX: &str = "xen-migrate: no handover: ";

/// Checks the shared resources of a domU just before the handover.
pub(super) struct HandoverGuard<'a> {
    system: &'a dyn System,
    resources: Vec<ResourceName>,
    target: HostName,
    /// drbd.conf, which is read before the guest stands still. It has nothing of DRBD's current
    /// state, which `check` reads.
    drbd_conf: Result<DrbdState, Message>,
}

impl<'a> HandoverGuard<'a> {
    pub(super) fn new(
        system: &'a dyn System,
        resources: &[ResourceName],
        target: &HostName,
    ) -> HandoverGuard<'a> {
        let us = hostname::host(system).map_err(Message::from);
        HandoverGuard {
            system,
            resources: resources.to_vec(),
            target: target.clone(),
            drbd_conf: us.map(|us| inspect::read_drbd_conf(system, &us)),
        }
    }

    /// The line for the log, if the domU must stay here.
    pub(super) fn refusal(&self) -> Option<String> {
        let why = self.check().err()?;
        Some(format!("{REFUSAL_PREFIX}{}", why.english()))
    }

    /// Reads DRBD's current state. Each resource must be Primary and UpToDate on both hosts.
    fn check(&self) -> Result<(), Message> {
        let drbd_conf = self.drbd_conf.as_ref().map_err(Message::clone)?;
        let replicas = drbd_conf.query_replicas(self.system)?;
        for name in &self.resources {
            // Combine the resource of drbd.conf with the state that the kernel shows now.
            let resource = drbd_conf.resource_without_options(name);
            let mut resource = resource.ok_or_else(|| msg!("DRBD {} is not in drbd.conf", name))?;
            let now = replicas.iter().find(|replica| replica.resource == *name);
            resource.replica = now.cloned().unwrap_or_else(|| Replica::unknown(name));
            check_handover(&resource, &self.target)?;
        }
        Ok(())
    }
}

/// The reason in a line of [`HandoverGuard::refusal`].
pub(super) fn parse_refusal(line: &str) -> Option<Message> {
    let (_, reason) = line.split_once(REFUSAL_PREFIX)?;
    Some(Message::plain(reason))
}
