//! Finds the processes of domUs that belong to a login session, as after a plain `xl create`.
//!
//! Such a domU has its *monitor*, the `xl` that stays in the background, and its qemu in the cgroup
//! of the user who has logged in. They are killed when systemd ends that session.
//! The same happens when a service ends that has started a domU.
//! [`crate::host::act::login_scope`] moves them out of either.

use crate::core::report::names::DomuName;
use crate::host::observe::inspect::HostState;
use crate::system::Look;
use crate::xen;

/// How the names of the scopes begin that this program makes for the processes of domUs.
pub(crate) const OWN_SCOPE_PREFIX: &str = "xen-drbd-domu-";

/// The units that leave the processes of a domU alone. The services have `KillMode=process`, or
/// shut the domUs down before they end.
const HARMLESS_UNITS: [&str; 5] = [
    "xen-drbd-auto.service",
    "xendomains.service",
    "ssh.service",
    "sshd.service",
    "init.scope",
];

/// Whether systemd may kill a process with the unit in which it was started: a login session, a
/// timer's service, cron. `process` is a pid, or `self`.
pub(crate) fn ends_with_its_unit(system: &dyn Look, process: &str) -> bool {
    let groups = system.read_text_or_empty(&format!("/proc/{process}/cgroup"));
    unit_of(&groups)
        .is_some_and(|unit| !unit.starts_with(OWN_SCOPE_PREFIX) && !HARMLESS_UNITS.contains(&unit))
}

/// The unit of systemd in the text of `/proc/PID/cgroup`. `None`: the host has no systemd.
fn unit_of(groups: &str) -> Option<&str> {
    let is_of_systemd = |line: &&str| line.starts_with("0::") || line.contains(":name=systemd:");
    let lines = groups.lines().filter(is_of_systemd);
    let mut parts = lines.flat_map(|line| line.split('/'));
    parts.find(|part| part.ends_with(".service") || part.ends_with(".scope"))
}

/// Whether a process belongs to a login session. `process` is a pid, or `self`.
pub(crate) fn is_in_login_session(system: &dyn Look, process: &str) -> bool {
    let groups = system.read_text_or_empty(&format!("/proc/{process}/cgroup"));
    groups.contains(":/user.slice/")
}

/// The domUs among the wanted ones whose qemu is in a login session. A domU without a qemu outlives
/// the session.
pub(crate) fn domus_in_login_session(
    system: &dyn Look,
    host_state: &HostState,
    is_wanted: impl Fn(&DomuName) -> bool,
) -> Vec<DomuName> {
    let is_in_session = |pid: &u32| is_in_login_session(system, &pid.to_string());
    let mut found = Vec::new();
    for domain in &host_state.domains {
        // Finding qemu runs a program, so the monitor is checked first.
        if let Ok(domu) = domain.name.parse()
            && is_wanted(&domu)
            && xen::monitor_pids(system, domain).iter().any(is_in_session)
            && let Some(qemu) = xen::qemu_pid(system, domain.id)
            && is_in_session(&qemu)
        {
            found.push(domu);
        }
    }
    found
}

/// Whether the qemu of a domain that is being created will be in a login session. Only a
/// hotplug script can ask this, because it is in the session of the `xl` that has called it.
pub(crate) fn will_have_qemu_in_login(system: &dyn Look, domid: u32) -> bool {
    is_in_login_session(system, "self") && xen::store::is_hvm(system, domid)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::fake::FakeSystem;

    #[test]
    fn only_an_hvm_guest_from_a_login_gets_its_qemu_there() {
        let login = "0::/user.slice/user-0.slice/session-1.scope\n";
        for (groups, kind, expected) in [
            (login, "hvm\n", true),
            (login, "pvh\n", false),
            ("0::/system.slice/xendomains.service\n", "hvm\n", false),
        ] {
            let system = FakeSystem::new().file("/proc/self/cgroup", groups).answers(
                "xenstore-read /libxl/7/type",
                0,
                kind,
                "",
            );
            assert_eq!(
                will_have_qemu_in_login(&system, 7),
                expected,
                "{groups}{kind}"
            );
        }
    }
}
