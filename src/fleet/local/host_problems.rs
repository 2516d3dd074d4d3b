//! Collects the problems of this host that belong to no listed domU.

use super::LocalStatus;
use crate::core::config::migrate_tab;
use crate::core::inventory::{HostProblem, ProblemKind};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName, join};
use crate::core::stored::state_file::MigrationState;
use crate::fleet::boot_domus;
use crate::fleet::table_faults::table_faults;
use crate::host::observe::{conflicts, health, login_sessions, renames};
use crate::host::store::{audit, domu_lists, growing_disks, record, refused_resyncs, settings};
use crate::host::{merged_volumes, old_copies, snapshots};
use crate::msg;
use crate::system::System;

impl LocalStatus {
    /// All of them: those of the setup, of `/run`, of the stray replicas and of the table.
    pub(super) fn host_problems(&self, system: &dyn System) -> Vec<HostProblem> {
        let mut problems = self.setup_problems(system);
        if let Some(why) = system.why_unwritable("/run") {
            let what = msg!("/run cannot be written ({}), so no domU can start", why);
            problems.push(HostProblem::new(ProblemKind::Unwritable, what, None));
        }
        for stray in self.stray_replica_problems(system) {
            let recover = OwnCommand::RecoverAll.as_fix();
            problems.push(HostProblem {
                resource: Some(stray.resource),
                ..HostProblem::new(ProblemKind::StrayReplica, stray.note.what, Some(recover))
            });
        }
        let only_domus = None;
        for fault in table_faults(system, &self.host_state, only_domus) {
            let what = msg!("{} line {}: {}", migrate_tab::PATH, fault.line, fault.what);
            problems.push(HostProblem::new(ProblemKind::TableFault, what, None));
        }
        problems
    }

    fn config_problems(&self, system: &dyn System) -> Vec<HostProblem> {
        let (host_state, views) = (&self.host_state, &self.fleet.here.views);
        let failed = boot_domus::failed_configs(system, host_state, &self.listed);
        let mut problems = Vec::from_iter(
            failed
                .iter()
                .map(|it| boot_domus::failed_config_problem(it)),
        );
        problems.extend(host_state.faulty_config_problems(system, views, &failed));
        problems.extend(host_state.rival_config_problems(system, |_| true));
        if conflicts::is_drbd_left_down(system) && !host_state.drbd.conf.resources.is_empty() {
            let what = msg!("DRBD is not started at boot, so no domU on it is");
            let fix = Some(Advice::Fix("systemctl enable drbd".to_string()));
            problems.push(HostProblem::new(ProblemKind::DrbdNotAtBoot, what, fix));
        }
        problems
    }

    /// A home records the return of its domU before it starts it, also in a failover.
    fn unwritable_state_problem(&self, system: &dyn System) -> Option<HostProblem> {
        let entries = self.fleet.here.state_entries.iter();
        let away = entries.filter(|it| it.state == MigrationState::Away);
        let domus = Vec::from_iter(away.map(|it| &it.domu));
        if domus.is_empty() || !health::is_etc_xen_unwritable(system) {
            return None;
        }
        let what = msg!(
            "/etc is full or read-only, so not even a failover can bring these domUs home: {}",
            join(domus, ", ")
        );
        Some(HostProblem::new(ProblemKind::Unwritable, what, None))
    }

    /// Without a list of the dead host, a volume on a shared resource is all that tells of a guest
    /// which its failover has left down.
    fn unstarted_guest_problem(&self, system: &dyn System) -> Option<HostProblem> {
        let (here, host_state) = (&self.fleet.here, &self.host_state);
        let has_list = |host: &HostName| here.received_lists.contains_key(host);
        let dead = here.dead_hosts.iter().find(|it| !has_list(&it.host))?;
        let mut left = Vec::new();
        for replica in &here.replicas {
            let name = &replica.resource;
            let is_alone = !replica.is_connected() && !replica.peer_is_primary();
            if is_alone && host_state.allows_two_primaries(name) {
                left.extend(host_state.unreferenced_logical_volumes(system, name));
            }
        }
        for config in here.configs.iter().filter(|it| it.one_host_disk.is_some()) {
            let is_off = here.marks.get(&config.domu).is_some_and(|mark| mark.off);
            if !is_off && !host_state.has_domain(&config.domu) {
                left.push(config.domu.to_string());
            }
        }
        let what = msg!(
            "{} has never sent its list, so the domUs of these may still be down: {}. Fail each over from a usable config, or deactivate its volume.",
            dead.host,
            join(&left, ", ")
        );
        (!left.is_empty()).then(|| HostProblem {
            is_critical: true,
            ..HostProblem::new(ProblemKind::UnknownGuests, what, None)
        })
    }

    /// The problems of the host's own disks and files, apart from the lines of the table:
    ///
    /// * failed disks of domUs that are not listed,
    /// * unlisted guests that a failover has left down,
    /// * configs from which nothing can start,
    /// * an unfinished rename of a host,
    /// * a list of domUs that a standby may lack,
    /// * a state file in which a failover could not be recorded,
    /// * unfinished work of `disk`, old copies, and domUs with their disks on different standbys,
    /// * table entries that this host has lost,
    /// * damaged files, a record that cannot be read or saved, and errors in the settings,
    /// * domUs in login sessions.
    pub(crate) fn setup_problems(&self, system: &dyn System) -> Vec<HostProblem> {
        let mut problems = self.failed_disk_problems();
        problems.extend(self.unstarted_guest_problem(system));
        problems.extend(self.config_problems(system));
        problems.extend(renames::problem(system, &self.host_state));
        problems.extend(domu_lists::problems(system));
        problems.extend(growing_disks::problems(system, &self.old_copies));
        problems.extend(snapshots::problems(system, &self.host_state.drbd));
        problems.extend(merged_volumes::problems(system, &self.host_state.drbd));
        problems.extend(self.unwritable_state_problem(system));
        let here = &self.fleet.here;
        let comes_first = |domu: &DomuName| self.fleet.domu(domu).holds_up_disk_jobs();
        problems.extend(here.disk_job_problems(&[], comes_first));
        if !self.old_copies.is_empty() {
            let abandoned = old_copies::abandoned_by_failovers(system, &self.host_state.drbd);
            for record in &self.old_copies {
                problems.push(HostProblem::of_old_copy(record, &abandoned));
            }
        }
        problems.extend(here.old_copy_problems(|_| true));
        problems.extend(here.split_disk_problems());
        problems.extend(refused_resyncs::problems(system, &here.replicas));
        // `init` gets lost entries back. If another problem advises that already, one is enough.
        if !problems.iter().any(HostProblem::is_fixed_by_init) {
            problems.extend(self.fleet.lost_entries_problem(here));
        }
        for damaged in audit::damaged_files(system) {
            problems.push(damaged.problem);
        }
        problems.extend(record::problem(system));
        for error in settings::errors(system) {
            problems.push(HostProblem::new(ProblemKind::SettingFault, error, None));
        }
        let is_listed = |domu: &DomuName| self.listed.contains(domu);
        for domu in login_sessions::domus_in_login_session(system, &self.host_state, is_listed) {
            problems.push(HostProblem::of_login_session(&domu));
        }
        problems
    }
}
