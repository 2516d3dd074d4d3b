//! Checks that the hosts have what it takes to pass on a domU that is on a shared resource.
//!
//! Such a resource is Primary on both hosts all the time, so there is no promotion that DRBD could
//! refuse. The hosts have to make sure themselves that the target may go on with the domU.

use crate::core::migration::Transfer;
use crate::core::migration::precheck::Checks;
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::message::Message;
use crate::core::report::xen::{Toolstack, is_older_xen};
use crate::core::storage::start_needs_all_sharing_hosts;
use crate::core::view::DomuView;
use crate::msg;

impl Checks<'_> {
    pub(super) fn check_handover_requirements(&mut self) {
        // If the target was not inspected, the shared disks have an objection already.
        let Some(there) = self.there else {
            return;
        };
        // A domU that is not running has no handover.
        if self.here.running_domain().is_none() {
            return;
        }
        match self.migration.transfer {
            Transfer::Live => self.check_live_handover(there),
            Transfer::Cold => self.check_cold_handover(there),
        }
    }

    /// Both ends of the memory stream must check after the guest's suspend that the resource is
    /// still connected. That needs a migration key on the source, `xl` of Xen 4.6 or later, and the
    /// transport of xen-drbd. With `--ignore disks` the operator takes the risk of doing without.
    fn check_live_handover(&mut self, there: &DomuView) {
        let here = self.here;
        if let Some((what, setup)) = missing_key_problem(here, there) {
            self.add_objection(Check::Disks, what, setup);
        } else if here.toolstack == Toolstack::Xm
            || self.migration.has_custom_transport
            || is_older_xen(&here.xen_version, "4.6")
        {
            let what = msg!(
                "with xm, option -s or Xen before 4.6, a split brain of a shared resource during the move is not noticed, and loses the guest's last writes"
            );
            self.add_objection(Check::Disks, what, Advice::Do(msg!("Move it with --cold.")));
        }
    }

    /// In a cold move, either host may have to start the domU: the target, or the source after a
    /// failure. A domU that writes to a shared resource, or to no resource of its own, starts only
    /// if the other hosts say that they do not have it. To ask them, both need a migration key.
    /// That cannot be ignored, because the start would be refused.
    fn check_cold_handover(&mut self, there: &DomuView) {
        let here = self.here;
        let disks = here.disks.iter().as_slice();
        let problem = missing_key_problem(here, there).or_else(|| missing_key_problem(there, here));
        if let Some((what, setup)) = problem
            && start_needs_all_sharing_hosts(disks)
        {
            self.add_objection(Check::Host, what, setup);
        }
    }
}

/// The problem and its fix, if `end` has no migration key with which to reach `other`.
fn missing_key_problem(end: &DomuView, other: &DomuView) -> Option<(Message, Advice)> {
    if !end.has_no_key {
        return None;
    }
    let what = msg!("{} has no migration key", end.host);
    let setup = end.key_advice(&other.host);
    Some((what, setup.on(&end.host)))
}
