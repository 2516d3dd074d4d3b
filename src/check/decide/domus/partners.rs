//! Checks the migration of a domU from this host to each of its partners, as `migrate` would make
//! it.

use super::DomuCheck;
use super::both_ways::{
    blank_target, finding, objections, warn_of_bridge_settings, warn_of_missed_changes,
};
use crate::check::decide::{Findings, KeyState, READY};
use crate::core::fleet::model::Location;
use crate::core::lifecycle::configs;
use crate::core::migration::Migration;
use crate::core::migration::precheck::{self, Objection};
use crate::core::report::check::Check;
use crate::core::report::finding::Subject;
use crate::core::report::names::HostName;
use crate::core::stored::state_file::MigrationState;
use crate::core::view::{DomuView, has_other_disks_in_copy};
use crate::msg;

impl DomuCheck<'_> {
    /// Reports first what concerns the domU whatever the partner, and then each partner.
    pub(super) fn check_migrations(&self, findings: &mut Findings) {
        let (checked, domu, here) = (self.checked, &self.checked.domu, self.here);
        let partners = checked.partners.iter();
        let partners: Vec<PartnerCheck<'_>> =
            partners.map(|host| PartnerCheck::new(self, host)).collect();

        let common = common_objections(&partners);
        for objection in &common {
            findings.0.push(finding(domu, objection));
        }
        let on_this_host = self.on_all_hosts.here();
        let is_down =
            self.on_all_hosts.location == Location::Stopped && !self.on_all_hosts.is_kept_off();
        let is_stopped_away = is_down && on_this_host.has_state(MigrationState::Away);
        if let Some(entry) = &here.state_entry
            && is_stopped_away
        {
            let what = msg!("stopped on {}", entry.host);
            let advice = on_this_host.how_to_start(domu);
            findings.fault(domu, "domu", what, [advice]);
        }

        // `migrate` refuses an entry that has a fault, and a domU that is stopped away is not here
        // to be sent. The objections show neither, so the lack of one does not make it ready.
        let mut faults = self.facts.table_faults.iter();
        let has_faulty_entry = faults.any(|fault| Some(fault.line) == checked.table_line);
        let may_be_ready = !has_faulty_entry && !is_stopped_away;
        let start_refusal = on_this_host
            .start_refusal()
            .filter(|_| is_down && on_this_host.is_home());
        for partner in &partners {
            let about = Subject::Migration(domu.clone(), partner.host.clone());
            for objection in &partner.objections {
                if !common.iter().any(|it| it.what == objection.what) {
                    findings.0.push(finding(&about, objection));
                }
            }
            let Some(there) = partner.there else {
                continue;
            };
            self.warn_about_partner(partner.host, there, findings);
            if may_be_ready && partner.would_take_domu() && start_refusal.is_none() {
                let what = match here.running_domain() {
                    Some(_) => msg!("ready"),
                    None => msg!("ready, but stopped"),
                };
                findings.ok(&about, READY, what);
            }
        }
        // This takes the place of "ready". Any other finding has most likely told the reason.
        if let Some(why) = start_refusal
            && may_be_ready
            && partners.iter().any(PartnerCheck::would_take_domu)
        {
            let what = msg!("stopped, and cannot start: {}", why.what);
            findings.warn(domu, "restart", what, why.advice);
        }

        // If no partner could be checked, the report might not mention the domU at all. That is no
        // fault of the domU, because each unreachable peer has a finding of its own.
        let is_unchecked =
            |partner: &PartnerCheck<'_>| partner.there.is_none() && partner.objections.is_empty();
        if here.running_domain().is_some() && partners.iter().all(is_unchecked) {
            let what = msg!("not checked, its peers are unreachable");
            findings.ok(domu, "domu", what);
        }
    }

    /// Warns of what does not prevent the migration to `partner`, but may cause trouble afterwards.
    fn warn_about_partner(&self, partner: &HostName, there: &DomuView, findings: &mut Findings) {
        let (domu, here) = (&self.checked.domu, self.here);
        let about = Subject::Migration(domu.clone(), partner.clone());
        warn_of_missed_changes(&about, here, there, findings);
        if has_other_disks_in_copy(here, there) {
            let what = msg!(
                "{} has taken it over, with other disks in its config",
                there.host
            );
            let advice = configs::advice_to_compare_configs();
            findings.warn(&about, "config", what, [advice]);
        }
        warn_of_bridge_settings(here, there, findings);
        for what in precheck::cautions(here, there) {
            findings.warn(&about, "guest", what, []);
        }
        // A partner that cannot reach this host at all has one finding for all domUs.
        if precheck::has_no_way_back(here, there) && !self.facts.has_reverse_ssh_error(partner) {
            let what = msg!(
                "{} has no migration key, so {} cannot come back",
                partner,
                domu
            );
            let setup = there.key_advice(&here.host).on(partner);
            findings.warn(&about, "way-back", what, [setup]);
        }
    }
}

/// The objections that all partners have, if there are several partners. They come from a problem
/// of this host, and are reported once.
fn common_objections<'a>(partners: &'a [PartnerCheck<'_>]) -> Vec<&'a Objection> {
    match partners {
        [first, others @ ..] if !others.is_empty() => {
            let is_common =
                |objection: &&Objection| others.iter().all(|other| other.has(objection));
            first.objections.iter().filter(is_common).collect()
        }
        _ => vec![],
    }
}

/// The check of a domU's migration to one host of its entry.
struct PartnerCheck<'a> {
    host: &'a HostName,
    /// The domU on that host. `None`: the host did not answer.
    there: Option<&'a DomuView>,
    objections: Vec<Objection>,
}

impl<'a> PartnerCheck<'a> {
    fn new(check: &DomuCheck<'a>, host: &'a HostName) -> PartnerCheck<'a> {
        let (facts, checked, here) = (check.facts, check.checked, check.here);
        let there = facts.view_on(host, checked);
        let migration = Migration {
            has_custom_transport: checked.has_custom_transport,
            ..Migration::to(host, facts.here.now)
        };
        let mut objections = objections(here, there, &migration);
        // A partner that was asked and did not answer has a finding of its own, which covers its
        // DRBD connections too. But without a migration key no partner can answer, and then all
        // objections are kept.
        let is_reported_as_unreachable = there.is_none() && facts.key.state != KeyState::Missing;
        if is_reported_as_unreachable {
            objections.retain(is_about_domu_itself);
        }
        if let Some(blank) = there.and_then(|there| blank_target(here, there)) {
            objections.retain(is_about_domu_itself);
            objections.push(blank);
        }
        // `Check::Domu` objects to a domU that does not run. That is no fault, and is reported as
        // "ready, but stopped". But it also reports what could not be read here, which is one.
        let is_known_to_be_stopped = here.domains.is_empty() && here.read_errors.is_empty();
        if is_known_to_be_stopped {
            objections.retain(|objection| objection.check != Check::Domu);
        }
        PartnerCheck {
            host,
            there,
            objections,
        }
    }

    /// Whether the host has answered, is not in maintenance, and has no objection that lasts. That
    /// the domU is busy ends by itself.
    fn would_take_domu(&self) -> bool {
        let mut objections = self.objections.iter();
        self.there.is_some_and(|there| there.maintenance.is_none())
            && objections.all(|objection| objection.check == Check::Busy)
    }

    fn has(&self, objection: &Objection) -> bool {
        self.objections.iter().any(|own| own.what == objection.what)
    }
}

/// Whether the objection is about the domU itself, and not about the way to a partner.
fn is_about_domu_itself(objection: &Objection) -> bool {
    matches!(
        objection.check,
        Check::Domu | Check::Interrupted | Check::Busy | Check::Disks | Check::Devices
    )
}
