//! Ordinary mistakes in the set-up of a host. `check` and `status` both report them.

use super::boot_services::resources_without_unit;
use crate::core::config::settings::shell_value;
use crate::core::drbd::{NO_DISK, Replica};
use crate::core::inventory::{HostProblem, ProblemKind};
use crate::core::paths::file_name;
use crate::core::report::advice::Advice;
use crate::core::report::names::{ResourceName, join};
use crate::core::storage::DiskKind;
use crate::core::stored::state_file::Moment;
use crate::host::observe::drbd_state::uptime;
use crate::host::observe::inspect::HostState;
use crate::host::observe::xendomains::{self, resolved};
use crate::host::store::{domu_lists, record};
use crate::msg;
use crate::system::{Look, Query, quoted};
use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::path::Path;

impl HostState {
    pub(crate) fn setup_mistakes(&self, system: &dyn Look) -> Vec<HostProblem> {
        let mut problems = self.guests_below_drbd(system);
        problems.extend(self.renamed_volumes(system));
        problems.extend(stopped_timer(system));
        if let Some(file) = xendomains::migration_set_in(system) {
            let what = msg!(
                "with XENDOMAINS_MIGRATE, a shutdown migrates the domUs without checking DRBD"
            );
            let fix = Advice::Fix(format!("echo XENDOMAINS_MIGRATE= >> {file}"));
            problems.push(HostProblem::new(ProblemKind::Xendomains, what, Some(fix)));
        }
        let now = Moment::from(system.now()).0;
        for name in record::known(system).verifies.overdue(now) {
            let what = msg!(
                "DRBD has refused for a month to verify {}; the timer's log says why",
                name
            );
            problems.push(HostProblem::new(ProblemKind::VerifyRefused, what, None));
        }
        let left_down = resources_without_unit(system, &self.drbd.conf.resources);
        if !left_down.is_empty() {
            let names = join(left_down.iter().map(|(name, _)| name), ", ");
            let units = join(left_down.iter().map(|(_, unit)| quoted(unit)), " ");
            let what = msg!("no unit brings up DRBD {} at boot", names);
            let fix = Some(Advice::Fix(format!("systemctl enable {units}")));
            problems.push(HostProblem::new(ProblemKind::DrbdNotAtBoot, what, fix));
        }
        for dangling in &self.drbd.conf.dangling_resync_afters {
            let what = msg!(
                "DRBD {} has resync-after {}, which is missing, so drbdadm refuses every typed command; remove that option from drbd.conf",
                dangling.resource,
                dangling.missing
            );
            problems.push(HostProblem::new(ProblemKind::DrbdConf, what, None));
        }
        problems
    }

    /// The volumes that DRBD has attached, and that the path in drbd.conf no longer leads to.
    fn renamed_volumes(&self, system: &dyn Look) -> Vec<HostProblem> {
        let mut problems = Vec::new();
        for configured in &self.drbd.conf.resources {
            for volume in configured.volumes.iter().filter(|it| it.disk != NO_DISK) {
                let slaves = format!("/sys/class/block/drbd{}/slaves", volume.minor);
                let attached = system.list(Path::new(&slaves)).unwrap_or_default();
                let is_named =
                    |device: &String| device == file_name(&resolved(system, &volume.disk));
                if !attached.is_empty() && !attached.iter().any(is_named) {
                    let what = msg!(
                        "{} is not the volume that DRBD {} has attached, which the next boot would not find; give the volume its name back, or correct drbd.conf",
                        volume.disk,
                        configured.resource
                    );
                    problems.push(HostProblem::new(ProblemKind::VolumeRenamed, what, None));
                }
            }
        }
        problems
    }

    /// The running domains count, because a config may be corrected already, or be anywhere.
    fn guests_below_drbd(&self, system: &dyn Look) -> Vec<HostProblem> {
        if self.domains.iter().all(|domain| domain.id == 0) {
            return Vec::new();
        }
        let backing_devices = LazyCell::new(|| self.backing_devices(system));
        let mut problems = Vec::new();
        for (domain, disks) in self.domains_with_disks(system) {
            for disk in disks {
                if disk.is_writable_disk()
                    && disk.kind() == DiskKind::NotOnDrbd
                    && let Some(name) = backing_devices.get(&resolved(system, &disk.target))
                {
                    let what = msg!(
                        "{} writes to {}, below DRBD {}, so the other replicas only seem UpToDate; they need a full resync, and its config needs the DRBD device",
                        domain.name,
                        disk.target,
                        name
                    );
                    let advice = self.full_resync(name);
                    problems.push(HostProblem::new(ProblemKind::WriteBelowDrbd, what, advice));
                }
            }
        }
        problems
    }

    /// The resource on each device, by its path without symbolic links.
    fn backing_devices(&self, system: &dyn Look) -> BTreeMap<String, &ResourceName> {
        let mut devices = BTreeMap::new();
        for configured in &self.drbd.conf.resources {
            for volume in &configured.volumes {
                devices.insert(resolved(system, &volume.disk), &configured.resource);
            }
        }
        devices
    }

    /// `None`: it would overwrite a disk that another host is using.
    fn full_resync(&self, name: &ResourceName) -> Option<Advice> {
        let replica = self.drbd.kernel_replica(name);
        let condition = msg!("it is shut down, and {} has its newest data", self.host);
        let resync = Advice::If(condition, format!("drbdadm invalidate-remote {name}"));
        (!replica.is_some_and(Replica::peer_is_primary)).then_some(resync)
    }
}

/// Without the timer, no standby hears of a new domU, and no link or resync is mended.
fn stopped_timer(system: &dyn Look) -> Option<HostProblem> {
    const TIMER: &str = "xen-drbd-sync.timer";
    if domu_lists::is_timer_running(system) {
        return None;
    }
    let is_first_run_to_come = |since: u64| {
        !domu_lists::has_timer_run(system)
            && uptime(system)
                .is_none_or(|it| it.as_secs() < since + domu_lists::TIMER_RUNS_WITHIN_SECONDS)
    };
    if system.list(Path::new("/run/systemd/system")).is_ok() {
        if active_since(system, TIMER).is_some_and(is_first_run_to_come) {
            return None;
        }
        let what = msg!(
            "{} does not run, so the standbys are not kept ready for a failover",
            TIMER
        );
        let fix = Advice::Fix(format!(
            "systemctl enable {TIMER} && systemctl restart {TIMER}"
        ));
        return Some(HostProblem::new(ProblemKind::Timer, what, Some(fix)));
    }
    if system.access(Path::new("/etc/crontab")).is_err() || is_first_run_to_come(0) {
        return None;
    }
    let what = msg!(
        "cron does not run the sync every minute, so the standbys are not kept ready for a failover; see \"Without systemd\" in docs/install.md"
    );
    Some(HostProblem::new(ProblemKind::Timer, what, None))
}

/// How many seconds after the boot the unit was started. `None`: it is not active.
fn active_since(system: &dyn Look, unit: &str) -> Option<u64> {
    let keys = "ActiveState,ActiveEnterTimestampMonotonic";
    let shown = Query::new("systemctl", ["show", "-p", keys, unit]).stdout_on(system)?;
    let since = shell_value(&shown, "ActiveEnterTimestampMonotonic")?;
    let microseconds: u64 = since.parse().ok()?;
    (shell_value(&shown, "ActiveState")? == "active").then_some(microseconds / 1_000_000)
}
