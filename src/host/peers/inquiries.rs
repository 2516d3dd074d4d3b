//! Asks both ends of a migration for the details that their views leave out.
//!
//! [`Inquiries`] collects the questions for one or several migrations, and asks them. The
//! [`InquiryAnswers`] are then added to the views. One end of each migration is this host,
//! which answers its inquiry itself.

use crate::core::report::names::HostName;
use crate::core::view::{Details, DomuView, Inquiry};
use crate::host::observe::details::answer_inquiry;
use crate::peer::RemoteHost;
use crate::system::System;
use std::collections::BTreeMap;

/// The inquiries for some migrations, collected so that each host is asked only once.
/// The key is the name that the host has for itself. Beside each inquiry stands the end of the
/// migration that is not this host, by the name under which it is reached.
#[derive(Default)]
pub(crate) struct Inquiries(BTreeMap<HostName, (HostName, Inquiry)>);

/// The answers of each host, by the name that it has for itself.
pub(crate) struct InquiryAnswers(BTreeMap<HostName, Details>);

impl Inquiries {
    /// Adds a migration between this host and `peer`, in either direction.
    pub(crate) fn add(&mut self, source: &DomuView, target: &DomuView, peer: &HostName) {
        let empty = || (peer.clone(), Inquiry::default());
        let (_, of_source) = self.0.entry(source.host.clone()).or_insert_with(empty);
        of_source.add_for_source(source, target);
        let (_, of_target) = self.0.entry(target.host.clone()).or_insert_with(empty);
        of_target.add_for_target(source, target);
    }

    /// Asks each host its inquiry. `connected` is a peer to which there is a connection already.
    pub(crate) fn ask(
        self,
        system: &dyn System,
        us: &HostName,
        connected: Option<&RemoteHost<'_>>,
    ) -> InquiryAnswers {
        let mut answers = BTreeMap::new();
        for (host, (peer, inquiry)) in self.0 {
            if inquiry.is_empty() {
                continue;
            }
            let details = if host == *us {
                // This host answers as if the peer had asked.
                answer_inquiry(system, &inquiry, &peer)
            } else if let Some(connected) = connected.filter(|remote| remote.host == peer) {
                connected.details(&inquiry)
            } else {
                RemoteHost::new(system, us, &peer).details(&inquiry)
            };
            answers.insert(host, details);
        }
        InquiryAnswers(answers)
    }
}

impl InquiryAnswers {
    /// Adds the answers to the two views of a migration. The source was asked only about the
    /// guest's CPUID, its local disks and root's ssh, and the target about all that the domU needs.
    pub(crate) fn add_to_views(&self, source: &mut DomuView, target: &mut DomuView) {
        if let Some(details) = self.0.get(&source.host) {
            source.needs.cpuid = details.guest_cpuids.get(&source.domu).cloned();
            let disks = details.disks_of(source);
            if let Some(offers) = &mut source.offers {
                offers.details.disks = disks;
                offers.details.root_ssh = details.root_ssh;
            }
        }
        if let (Some(details), Some(offers)) = (self.0.get(&target.host), &mut target.offers) {
            offers.details = details.for_migration_from(source);
        }
    }
}

/// Asks both ends of a single migration, which is between this host and `peer`, and adds their
/// answers to the views.
pub(crate) fn inquire_for_migration(
    system: &dyn System,
    us: &HostName,
    peer: &RemoteHost<'_>,
    source: &mut DomuView,
    target: &mut DomuView,
) {
    let mut inquiries = Inquiries::default();
    inquiries.add(source, target, &peer.host);
    inquiries
        .ask(system, us, Some(peer))
        .add_to_views(source, target);
}
