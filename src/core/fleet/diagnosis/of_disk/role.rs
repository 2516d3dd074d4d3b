//! Finds a DRBD role that does not fit where the domU is. A disk should be Primary on the host that
//! runs the domU, and nowhere else.
//!
//! A domU is *in a migration* here if one is in flight, or if one has left a domain such as
//! `web--incoming`. A wrong Primary is then left to `recover`.

use crate::core::fleet::diagnosis::of_domu::other_domu_using_disks;
use crate::core::fleet::diagnosis::problem::{PeerName, PrimaryFix, Problem};
use crate::core::fleet::model::Domu;
use crate::core::fleet::model::on_host::{DiskOnHost, DiskSharing, DomuOnHost};

impl<'a> Domu<'a> {
    /// The problem of a wrong role: the disk is Secondary below the running domU, Primary without
    /// the domU, or Primary on two hosts.
    pub(super) fn role_problem(
        &self,
        on: &DomuOnHost<'a>,
        disk: &DiskOnHost<'a>,
    ) -> Option<Problem> {
        if on.runs_on_secondary(disk) {
            return Some(Problem::RunningOnSecondary(disk.name().clone()));
        }
        // A shared resource is always Primary on two hosts.
        if !disk.is_primary() || disk.is_shared() {
            return None;
        }
        // Several domUs may read the same disk, so any of them explains why it is Primary.
        let is_read_only = !disk.is_exclusive();
        if is_read_only && (disk.used_by.is_some() || !on.domains.is_empty()) {
            return None;
        }
        // A host that has only that disk of the domU cannot tell that it is only read.
        let is_read =
            |it: &DiskOnHost<'_>| it.name() == disk.name() && it.sharing == DiskSharing::ReadOnly;
        if on.domains.is_empty() && !on.has_config && self.disks().any(is_read) {
            return None;
        }
        if on.domains.is_empty() {
            self.primary_without_domain_problem(on, disk)
        } else {
            self.second_primary_problem(on, disk)
        }
    }

    /// The problem of a disk that is rightly Primary here, and Primary on a peer too.
    fn second_primary_problem(
        &self,
        on: &DomuOnHost<'a>,
        disk: &DiskOnHost<'a>,
    ) -> Option<Problem> {
        let name = disk.name().clone();
        if disk.replica.peer_is_primary() && on.is_in_migration() {
            let problem = Problem::DualPrimary(name, PrimaryFix::Recover);
            return (!self.may_source_be_finishing(on, disk)).then_some(problem);
        }
        // The other Primary is reported here only if it is an unseen host. One that has answered
        // gets a problem of its own: a second domain, or a Primary without a domU.
        let link = self.link_to_unseen_primary_of(disk)?;
        let fix = PrimaryFix::Inspect(PeerName::of(link));
        Some(Problem::DualPrimary(name, fix))
    }

    /// Whether the domU has arrived, and the other Primary is its source, which was not asked. Each
    /// migration with `phy:` disks ends so. If it lasts, the source raises the alarm.
    fn may_source_be_finishing(&self, on: &DomuOnHost<'a>, disk: &DiskOnHost<'a>) -> bool {
        let Some(entry) = on.state_entry.filter(|it| it.state.is_incoming()) else {
            return false;
        };
        let mut primaries = disk.links.iter().filter(|link| link.is_primary());
        on.running_domain().is_some()
            && !self.was_asked(&entry.host)
            && primaries.all(|link| link.may_lead_to(&entry.host))
    }

    /// The problem of a disk that is Primary on a host where the domU has no domain.
    fn primary_without_domain_problem(
        &self,
        on: &DomuOnHost<'a>,
        disk: &DiskOnHost<'a>,
    ) -> Option<Problem> {
        // Another domU runs here on the disk, and no host is the home of this one. That is no
        // problem: it is the leftover config of a domU that runs under a new name.
        if disk.used_by.is_some() && self.hosts.iter().all(|on| on.home().is_none()) {
            return None;
        }
        let name = disk.name().clone();
        // Another domU may explain the role. `other_domu_using_disks` finds one that runs on any of
        // this domU's disks, but needs a view. `used_by` is from the inventory, and only about
        // this disk.
        if let Some(user) = other_domu_using_disks(on).or(disk.used_by) {
            // If this domU is on another host all the same, it is the config here that is wrong.
            return Some(if self.current_host().is_some() {
                Problem::ConfigHasDiskOf(name, user.clone())
            } else {
                Problem::DiskUsedBy(name, user.clone())
            });
        }
        let fix = if self.is_in_migration() {
            PrimaryFix::Recover
        } else if on.view.is_some_and(|it| it.nameless_domain_count > 0) {
            PrimaryFix::AwaitNamelessDomain
        } else {
            PrimaryFix::DemoteHere
        };
        Some(if disk.replica.peer_is_primary() {
            Problem::DualPrimary(name, fix)
        } else {
            Problem::PrimaryWithoutDomu(name, fix)
        })
    }
}
