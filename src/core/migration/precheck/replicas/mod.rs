//! Checks the domU's disks before a migration: each is a DRBD resource, connected, and UpToDate on
//! the target, and DRBD can allow two Primaries. The source may have no disk: its guest then uses
//! that of the target.
//!
//! [`Checks::check_replicas`] goes through the resources, and this file decides which checks are
//! made on which host. The checks themselves are functions named `…_problem`. Those that return an
//! `Option` return `None` if all is well.
//!
//! * `overlook`: hides from the checks what does not prevent a migration, such as a dead third
//!   host.
//! * `one_end`: the state of the replica on one host: its role, connections and disks.
//! * `drbd_conf`: what drbd.conf must have on both hosts.
//! * `target_data`: whether the target has a disk, with the same data as the source.
//!
//! `here` is the view of the source, and `there` that of the target, if there is one. An *end*
//! is either of the two. `on_source` and `on_target` are one resource as each of them shows it.

mod drbd_conf;
mod one_end;
mod overlook;
mod target_data;

pub(super) use one_end::replica_problem;
pub(super) use target_data::{differing_blocks_problem, failed_disk_problem};
pub(crate) use target_data::{objections_of_thirds, thirds_to_ask};

use crate::core::drbd::{Replica, Role};
use crate::core::fleet::model::is_resyncing;
use crate::core::migration::precheck::Checks;
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::message::Message;
use crate::core::view::ResourceView;
use crate::msg;

/// What is wrong, and what to do.
pub(super) type DiskProblem = (Message, Advice);

impl Checks<'_> {
    /// Checks all disks of the domU.
    pub(super) fn check_replicas(&mut self) {
        let here = self.here;
        // With an incomplete view the disks may be unknown. The check of the source reports
        // that.
        if !here.read_errors.is_empty() {
            return;
        }
        // The disks that lie on top of DRBD, such as logical volumes, have checks of their own.
        self.check_stacked_disks();
        for (name, domu) in &here.resources_used_by_others {
            let what = msg!("DRBD resource {} is also used by {}", name, domu);
            let advice = Advice::Do(msg!("Give each domU its own DRBD resources."));
            self.add_objection(Check::Drbd, what, advice);
        }
        for resource in &here.replicas {
            let (on_source, on_target) = self.replicas_to_check(resource);
            self.check_replica(&on_source, on_target.as_ref());
        }
    }

    /// Checks one resource on the source, and on the target if that has shown it.
    fn check_replica(&mut self, on_source: &ResourceView, on_target: Option<&ResourceView>) {
        let to = &self.migration.to;
        // A target without a disk, on purpose or by a failure, is reported alone. The other checks
        // would find the same cause again.
        let no_disk = drbd_conf::diskless_target_problem(on_source, on_target, to)
            .or_else(|| failed_disk_problem(on_source, to));
        if no_disk.is_some() {
            return self.add_problem(Check::Drbd, no_disk);
        }
        self.check_replica_on_source(on_source, on_target);
        self.check_replica_on_target(on_source, on_target);
    }

    /// Checks the source's replica, that it agrees with the target's, and that the source can allow
    /// two Primaries.
    fn check_replica_on_source(
        &mut self,
        on_source: &ResourceView,
        on_target: Option<&ResourceView>,
    ) {
        let (here, to) = (self.here, &self.migration.to);
        // A domU without a domain here needs no Primary. The check of the source objects to it.
        let required_role = (!here.domains.is_empty()).then_some(Role::Primary);
        let link_advice = self.link_advice_on_source(on_source, on_target);
        let state_problem = replica_problem(here, on_source, required_role, link_advice.as_ref());
        self.add_problem(Check::Drbd, state_problem);

        let data_problem = target_data::mismatch_problem(here, self.there, on_source, to)
            .or_else(|| target_data::owed_verify_problem(here, on_source, on_target))
            .or_else(|| target_data::sector_problem(here, on_source, on_target, to));
        self.add_problem(Check::Drbd, data_problem);

        let dual_primary_problem = drbd_conf::protocol_problem(on_source, to)
            .or_else(|| drbd_conf::dual_primary_problem(here, on_source));
        self.add_problem(Check::DualPrimary, dual_primary_problem);
    }

    /// What to advise if the source turns out to have lost a connection.
    ///
    /// `None` if its connections need no check, because the resource is down or absent on the target.
    /// That explains the loss, and the check of the target reports it.
    fn link_advice_on_source(
        &self,
        on_source: &ResourceView,
        on_target: Option<&ResourceView>,
    ) -> Option<Advice> {
        let mut ends = [Some(on_source), on_target].into_iter().flatten();
        // A StandAlone end does not try to connect, so restoring the network would not help.
        if ends.any(|end| end.replica.is_standalone()) {
            let written_there = on_target.and_then(|it| it.kib_written_without(&self.here.host));
            let is_between_the_two = on_source.standalone_thirds(&self.migration.to).is_empty();
            if written_there == Some(0) && is_between_the_two && on_source.replica.is_up_to_date() {
                return Some(Advice::recover(&self.here.domu));
            }
            return Some(Advice::compare_sides());
        }
        let is_down_there = on_target.is_none_or(|target| !target.replica.is_up())
            && self.there.is_some_and(|there| there.read_errors.is_empty());
        (!is_down_there).then(advice_to_restore_link)
    }

    /// Checks the target's replica, and that its drbd.conf fits that of the source. Does nothing
    /// without a complete view of the target.
    fn check_replica_on_target(
        &mut self,
        on_source: &ResourceView,
        on_target: Option<&ResourceView>,
    ) {
        let (here, to) = (self.here, &self.migration.to);
        let Some(there) = self.there.filter(|there| there.read_errors.is_empty()) else {
            return;
        };
        let Some(on_target) = on_target else {
            let problem = drbd_conf::missing_resource_problem(on_source, there);
            return self.add_problem(Check::Drbd, Some(problem));
        };
        let required_role = Some(Role::Secondary);
        // What was reported for the source, the target's connections would only show again.
        let is_reported = has_replication_problem(&on_source.replica);
        let link_advice = (!is_reported).then(advice_to_restore_link);
        let state_problem = replica_problem(there, on_target, required_role, link_advice.as_ref());
        self.add_problem(Check::Drbd, state_problem);

        let device_problem = drbd_conf::device_problem(here, &there.host, on_target);
        self.add_problem(Check::Drbd, device_problem);

        // The target has to change its options too, and to restore them afterwards.
        let option_problem = if on_target.replica.is_up() && on_target.options.is_none() {
            drbd_conf::dual_primary_problem(there, on_target)
        } else {
            drbd_conf::differing_option_problem(on_source, &here.host, on_target, to)
        };
        self.add_problem(Check::DualPrimary, option_problem);

        // The target's protocol counts too, or the domU could leave and not return.
        if drbd_conf::protocol_problem(on_source, to).is_none() {
            let protocol_problem = drbd_conf::protocol_problem(on_target, &here.host);
            self.add_problem(Check::DualPrimary, protocol_problem);
        }
    }

    /// A further check, for a source without a migration key, which it takes to call `migrate2`.
    pub(super) fn check_disks_without_key(&mut self) {
        if let Some(phy) = self.here.disk_needing_migrate2() {
            let what = msg!("disk {} is phy:, which needs the migration key", phy.vdev);
            let setup = self.here.key_advice(&self.migration.to);
            self.add_objection(Check::Drbd, what, setup.on(&self.here.host));
        }
    }

    /// Adds an objection if there is a problem.
    pub(super) fn add_problem(&mut self, check: Check, problem: Option<DiskProblem>) {
        if let Some((what, advice)) = problem {
            self.add_objection(check, what, advice);
        }
    }
}

/// Whether the replica is up, but lacks a connection, is not UpToDate, or is in a resync.
fn has_replication_problem(replica: &Replica) -> bool {
    let is_well = replica.is_connected() && replica.is_up_to_date() && !is_resyncing(replica);
    replica.is_up() && !is_well
}

pub(super) fn advice_to_restore_link() -> Advice {
    Advice::Do(msg!("Restore the network link between the hosts."))
}

pub(super) fn advice_to_use_hosts_with_disks() -> Advice {
    Advice::Do(msg!("Run the domU only on hosts that have its disks."))
}
