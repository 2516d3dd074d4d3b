//! Compares drbd.conf here with that of each peer, in what the two ends of a connection must have
//! alike.

use super::DrbdOnHost;
use super::safe_advice::change_drbd_conf;
use crate::core::drbd::terms::ConnectionTerms;
use crate::core::health::HostFacts;
use crate::core::report::finding::Finding;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::msg;

/// Warns of each resource that would not connect again. A migration does not need that, so it is
/// no fault.
pub(super) fn check_connection_terms(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    let here = facts.here.health.as_deref();
    let Some(own) = here.map(|health| &health.connection_terms) else {
        return;
    };
    // The first host that has answered is this one.
    for (inventory, health) in facts.answered_hosts().into_iter().skip(1) {
        compare_with(
            &facts.here.host,
            own,
            &DrbdOnHost::new(inventory, health),
            findings,
        );
    }
}

fn compare_with(
    us: &HostName,
    own: &[ConnectionTerms],
    peer: &DrbdOnHost<'_>,
    findings: &mut Vec<Finding>,
) {
    let on_peer = &peer.health.connection_terms;
    for here in own.iter().filter(|terms| terms.may_lead_to(peer.host)) {
        let is_other_end =
            |it: &&ConnectionTerms| it.resource == here.resource && it.may_lead_to(us);
        let Some(there) = on_peer.iter().find(is_other_end) else {
            continue;
        };
        let differences = here.differences(there);
        if !differences.is_empty() {
            let what = msg!(
                "drbd.conf differs from that on {}, so {} may not reconnect: {}",
                us,
                here.resource,
                Message::join(differences, ", ")
            );
            let advice = change_drbd_conf(peer, msg!("Define {} the same way", here.resource));
            findings.push(peer.warning("drbd-conf", what, advice));
        }
    }
}
