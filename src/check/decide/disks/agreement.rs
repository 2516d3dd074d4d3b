//! Compares drbd.conf here with that of each peer, in what the two ends of a connection must have
//! alike.

use super::safe_advice::change_drbd_conf;
use crate::check::decide::{CheckedHost, Findings};
use crate::core::drbd::terms::ConnectionTerms;
use crate::core::report::message::Message;
use crate::msg;

/// Warns of each resource that would not connect again. A migration does not need that, so it is
/// no fault.
pub(super) fn compare(here: &CheckedHost<'_>, peer: &CheckedHost<'_>, findings: &mut Findings) {
    let on_peer = &peer.health.connection_terms;
    let own_terms = here.health.connection_terms.iter();
    for own in own_terms.filter(|terms| terms.may_lead_to(peer.host)) {
        let is_other_end =
            |it: &&ConnectionTerms| it.resource == own.resource && it.may_lead_to(peer.us);
        let Some(there) = on_peer.iter().find(is_other_end) else {
            continue;
        };
        let differences = own.differences(there);
        if !differences.is_empty() {
            let what = msg!(
                "drbd.conf differs from that on {}, so {} may not reconnect: {}",
                peer.us,
                own.resource,
                Message::join(differences, ", ")
            );
            let advice = change_drbd_conf(peer, msg!("Define {} the same way", own.resource));
            findings.warn(peer.host, "drbd-conf", what, [advice]);
        }
    }
}
