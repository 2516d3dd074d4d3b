//! Keeps the processes of a domU out of the login session or the service that has started it.
//!
//! qemu and the `xl` that monitors a domU stay in the control group in which they were started.
//! With libpam-systemd that is the scope of the ssh login by which the domU arrived. systemd ends
//! such scopes at the beginning of a shutdown, before the evacuation, and with `KillUserProcesses`
//! at the end of the login. An HVM guest dies with its qemu. A service takes them along when it
//! ends, and without its `xl` a guest does not come back from a reboot.
//!
//! So these processes are moved to a scope of their own, which systemd stops after the evacuation.

use crate::core::report::names::{DomuName, join};
use crate::core::report::xen::Domain;
use crate::host::observe::login_sessions::{OWN_SCOPE_PREFIX, ends_with_its_unit};
use crate::host::programs;
use crate::system::poll::Poll;
use crate::system::{Call, System};
use crate::xen;
use std::time::Duration;

/// The units that move or stop domUs at a shutdown. systemd stops the new scope after them.
const STOPPED_FIRST: [&str; 5] = [
    "xen-drbd-evacuate.service",
    "xen-drbd-auto.service",
    "xen-drbd-shutdown.service",
    "xendomains.service",
    "pacemaker.service",
];

/// How long to wait for the processes to move. systemd does that in a job, after it has answered.
const MOVING_TIME: Duration = Duration::from_secs(5);

/// Moves this process out of its caller's unit, before it starts an `xl` that creates a domain.
pub(crate) fn leave_callers_unit(system: &dyn System) {
    if ends_with_its_unit(system, "self") {
        move_to_new_scope(system, &[std::process::id()], "domUs started by xen-drbd");
    }
}

/// Moves the processes of a domU that has arrived without `migrate2`, or that `xl create` has
/// started.
pub(crate) fn move_domu_out_of_login_session(
    system: &dyn System,
    domu: &DomuName,
    domain: &Domain,
) {
    let mut pids = xen::monitor_pids(system, domain);
    pids.retain(|pid| ends_with_its_unit(system, &pid.to_string()));
    if !pids.is_empty() {
        pids.extend(xen::qemu_pid(system, domain.id));
        move_to_new_scope(system, &pids, &format!("domU {domu}"));
    }
}

/// Moves processes to a scope of their own. A failure is only logged: the domU runs all the same.
fn move_to_new_scope(system: &dyn System, pids: &[u32], description: &str) {
    if let Err(why) = programs::run(system, &new_scope_call(pids, description)) {
        let (pids, why) = (join(pids, ", "), why.english());
        return system.log(&format!(
            "process {pids} stays in the unit of its caller: {why}"
        ));
    }
    // One job moves all of the processes, so it is enough to watch the first.
    Poll::new(system, MOVING_TIME, Duration::from_millis(10))
        .wait_while(|| ends_with_its_unit(system, &pids[0].to_string()));
}

/// The call that makes systemd create the scope. `systemd-run --scope` cannot take a process that
/// is running already, and if it failed, `xl` would not run at all. So `busctl` calls
/// `StartTransientUnit(name, mode, properties, further units)`.
fn new_scope_call(pids: &[u32], description: &str) -> Call {
    let mut words: Vec<String> = [
        "call",
        "org.freedesktop.systemd1",
        "/org/freedesktop/systemd1",
        "org.freedesktop.systemd1.Manager",
        "StartTransientUnit",
        // The D-Bus types of the four arguments.
        "ssa(sv)a(sa(sv))",
        &format!("{OWN_SCOPE_PREFIX}{}.scope", pids[0]),
        // The mode: fail if it conflicts with a queued job.
        "fail",
        // The number of properties. Each has its name, its type and its value.
        "3",
        "Description",
        "s",
        description,
    ]
    .map(String::from)
    .to_vec();
    words.extend(array("PIDs", "au", pids));
    words.extend(array("Before", "as", &STOPPED_FIRST));
    // No further units.
    words.push("0".to_string());
    Call::new("busctl", words).with_time_limit(Duration::from_secs(10))
}

/// A property whose value is an array, as `busctl` wants it: name, type, length and elements.
fn array<T: ToString>(name: &str, dbus_type: &str, values: &[T]) -> Vec<String> {
    let head = [name, dbus_type, &values.len().to_string()].map(String::from);
    Vec::from_iter(head.into_iter().chain(values.iter().map(T::to_string)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::observe::login_sessions::is_in_login_session;
    use crate::system::fake::FakeSystem;

    #[test]
    fn a_login_session_is_recognised() {
        for (groups, is_login) in [
            ("0::/user.slice/user-0.slice/session-1.scope\n", true),
            (
                "1:name=systemd:/user.slice/user-0.slice/session-7.scope\n",
                true,
            ),
            ("0::/system.slice/ssh.service\n", false),
        ] {
            let system = FakeSystem::new().file("/proc/self/cgroup", groups);
            assert_eq!(is_in_login_session(&system, "self"), is_login, "{groups}");
        }
        assert!(!is_in_login_session(&FakeSystem::new(), "self"));
    }

    #[test]
    fn a_process_is_moved_out_of_any_unit_that_would_kill_it() {
        for (groups, is_moved) in [
            ("0::/user.slice/user-0.slice/session-1.scope\n", true),
            (
                "0::/user.slice/user-0.slice/user@0.service/init.scope\n",
                true,
            ),
            ("0::/system.slice/cron.service\n", true),
            ("0::/system.slice/system-ssh.slice/ssh@3.service\n", true),
            (
                "4:cpu:/\n1:name=systemd:/system.slice/night.service\n",
                true,
            ),
            ("0::/system.slice/ssh.service\n", false),
            ("0::/system.slice/xen-drbd-auto.service\n", false),
            ("0::/system.slice/xen-drbd-domu-71.scope\n", false),
            ("0::/openrc.sshd\n", false),
        ] {
            let system = FakeSystem::new().file("/proc/self/cgroup", groups);
            assert_eq!(ends_with_its_unit(&system, "self"), is_moved, "{groups}");
        }
        assert!(!ends_with_its_unit(&FakeSystem::new(), "self"));
    }

    #[test]
    fn the_scope_is_stopped_after_the_evacuation() {
        let call = new_scope_call(&[71, 72], "domU web").to_string();
        assert!(call.ends_with(
            "xen-drbd-domu-71.scope fail 3 Description s 'domU web' PIDs au 2 71 72 \
             Before as 5 xen-drbd-evacuate.service xen-drbd-auto.service \
             xen-drbd-shutdown.service xendomains.service pacemaker.service 0"
        ));
    }
}
