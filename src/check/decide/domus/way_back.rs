//! Checks the return of a domU that runs on another host, as `reverse` would make it.

use super::DomuCheck;
use super::both_ways::{finding, objections, warn_of_bridge_settings, warn_of_missed_changes};
use crate::check::decide::{Findings, READY};
use crate::core::migration::{Migration, precheck};
use crate::core::report::finding::Subject;
use crate::core::view::DomuView;
use crate::msg;

impl DomuCheck<'_> {
    /// Checks the migration back home from the host of `there`.
    pub(super) fn check_return(&self, there: &DomuView, findings: &mut Findings) {
        let (here, host) = (self.here, &there.host);
        let about = Subject::Return(self.checked.domu.clone(), host.clone());
        let this_host = &here.host;
        let migration = Migration {
            home: Some(this_host.clone()),
            ..Migration::to(this_host, self.facts.here.now)
        };
        warn_of_missed_changes(&about, here, there, findings);
        warn_of_bridge_settings(there, here, findings);
        let objections = objections(there, Some(here), &migration);
        for objection in &objections {
            // The messages say "here" and "there" as seen from the sending host.
            let mut reported = finding(&about, objection);
            reported.note.what = msg!("{} (reported by {})", reported.note.what, host);
            findings.0.push(reported);
        }
        // Apart from those checks, that host has to be willing to send the domU to this one.
        if let Some(objection) = precheck::refusal_to_send(there, this_host) {
            findings.fault(&about, "way-back", objection.what, [objection.advice]);
        } else if objections.is_empty() && here.maintenance.is_none() {
            findings.ok(&about, READY, msg!("ready to return"));
        }
    }
}
