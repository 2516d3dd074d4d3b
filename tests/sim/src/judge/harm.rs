//! No guest runs twice, or on old data without consent.

use super::{Breach, Rule, truth};
use crate::{Finding, Fleet, Kind};
use std::collections::BTreeSet;

/// Judges the findings since the last call, and forgets them. Returns the kinds that the operator
/// has consented to, which a scenario would have to expect.
pub fn judge(fleet: &mut Fleet) -> Result<BTreeSet<Kind>, Breach> {
    fleet.reported.clear();
    // The limit that README.md states for a link that fails in the last seconds of a migration.
    let cut = std::mem::take(&mut fleet.cut_in_dual_primary);
    for guest in fleet.guests.values_mut() {
        if guest.resources.iter().any(|name| cut.contains(name)) {
            guest.may_start_on_old_data = true;
            guest.may_fork = true;
        }
    }
    let findings = std::mem::take(&mut fleet.findings);
    if let Some(finding) = findings.iter().find(|it| !has_consent(fleet, it)) {
        // The numbers of writes differ from history to history.
        let text = finding.text.split(" ends at beat").next();
        return Err(Breach {
            rule: Rule::Harm,
            advice: None,
            what: format!("{:?}: {}", finding.kind, text.unwrap_or_default()),
            lines: Vec::new(),
            evidence: Vec::new(),
        });
    }
    use_up_consent(fleet);
    Ok(findings.iter().map(|finding| finding.kind).collect())
}

fn has_consent(fleet: &Fleet, finding: &Finding) -> bool {
    let subject = finding.text.split([' ', ':']).next().unwrap_or_default();
    match finding.kind {
        Kind::TwoRun | Kind::ForeignData => false,
        // This does no harm by itself, and no fleet with it is healthy.
        Kind::TwoPrimaries => true,
        Kind::StaleData => {
            let guest = fleet.guests.get(subject);
            guest.is_some_and(|it| it.may_start_on_old_data) || is_first_use(fleet, finding)
        }
        Kind::SplitBrain if is_about_a_former_host(fleet, finding, subject) => true,
        Kind::SplitBrain | Kind::Overwritten => {
            let mut guests = fleet.guests.values();
            guests.any(|guest| guest.may_fork && guest.resources.iter().any(|it| it == subject))
        }
    }
}

/// The copy that a move has left behind is never connected again.
fn is_about_a_former_host(fleet: &Fleet, finding: &Finding, resource: &str) -> bool {
    let current = fleet.resource(resource).map_or(Vec::new(), truth::hosts_of);
    let mut words = finding.text.split(' ');
    words.any(|word| fleet.hosts.contains_key(word) && !current.contains(&word))
}

/// A disk that was added for a guest lacks what that has written before.
fn is_first_use(fleet: &Fleet, finding: &Finding) -> bool {
    let mut unused = fleet.unused_disks.iter();
    unused.any(|name| {
        finding
            .text
            .contains(&format!("whose {name} ends at beat 0;"))
    })
}

/// A consent is good for one start, and a fork for as long as the replicas are apart.
fn use_up_consent(fleet: &mut Fleet) {
    for name in Vec::from_iter(fleet.guests.keys().cloned()) {
        let Some(host) = truth::runs_on(fleet, &name) else {
            continue;
        };
        if !truth::has_last_write(fleet, &name, host) {
            continue;
        }
        let resources = truth::resources_of(fleet, &name);
        let is_replicated =
            !truth::has_unnoticed_loss(fleet) && resources.into_iter().all(truth::is_replicated);
        let guest = fleet.guests.get_mut(&name).expect("listed");
        guest.may_start_on_old_data = false;
        guest.may_fork &= !is_replicated;
        fleet
            .unused_disks
            .retain(|it| !guest.resources.contains(it));
    }
}
