//! Finds out about a domU's *monitor*: the `xl` process that stays in the background, and starts
//! the domU again when it reboots.
//!
//! Up to Xen 4.19 the monitor ends when the domU is suspended, so a domU that was resumed after a
//! failed migration has none (`xl_vmcontrol.c`, `handle_domain_death`).
//!
//! The monitor's pid and state are read from its log, `/var/log/xen/xl-NAME.log`:
//!
//! ```text
//! Waiting for domain web (domid 7) to die [pid 12]
//! Domain 7 has shut down, reason code 1 0x1
//! Action for shutdown reason code 1 is restart
//! ```

use crate::core::report::xen::Domain;
use crate::core::view::Crash;
use crate::system::{Look, System};

/// Whether the monitor of a domU has ended. False if there is no log, and so no pid.
pub(crate) fn has_lost_monitor(system: &dyn Look, domain: &Domain) -> bool {
    let pids = logged_pids(system, domain);
    !pids.is_empty() && !pids.into_iter().any(|pid| is_xl(system, pid))
}

/// The pids of a domain's monitors that are still running.
pub(crate) fn monitor_pids(system: &dyn Look, domain: &Domain) -> Vec<u32> {
    let mut pids = logged_pids(system, domain);
    pids.retain(|pid| is_xl(system, *pid));
    pids
}

/// The pids of all monitors that have waited for this domain, by the logs.
fn logged_pids(system: &dyn Look, domain: &Domain) -> Vec<u32> {
    let before_pid = format!("(domid {}) to die [pid ", domain.id);
    let pid_in = |line: &str| {
        let (_, rest) = line.split_once(&before_pid)?;
        rest.strip_suffix(']')?.parse().ok()
    };
    logs(system, &domain.name)
        .iter()
        .flat_map(|log| log.lines())
        .filter_map(pid_in)
        .collect()
}

/// The crash of the domain that last arrived by a migration under this name, if it has crashed or
/// was ended by its watchdog. Each arrival begins a new log.
pub(crate) fn crash_after_arrival(system: &dyn Look, name: &str) -> Option<Crash> {
    let log = system.read_text_or_empty(&format!("/var/log/xen/xl-{name}--incoming.log"));
    let (_, rest) = log.split_once("(domid ")?;
    let (domid, rest) = rest.split_once(") to die [pid ")?;
    let (pid, rest) = rest.split_once(']')?;
    let (_, reason) = rest.split_once(&format!("Domain {domid} has shut down, reason code "))?;
    // Xen's reason code 3 is a crash, and 4 the watchdog.
    if !reason.starts_with("3 ") && !reason.starts_with("4 ") {
        return None;
    }
    Some(Crash {
        domid: domid.parse().ok()?,
        pid: pid.parse().ok()?,
    })
}

/// What a monitor is doing, by the end of its log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MonitorState {
    /// The monitor's domain has been created, and has not shut down.
    Waiting,
    /// The monitor has decided on a restart, and does not wait for the new domain yet. Only the log
    /// shows a restart by `on_poweroff="restart"` or by `rename-restart`.
    Restarting,
    /// The monitor's domain has shut down, and is not to be restarted.
    Finishing,
}

/// Whether the monitor of a domU is about to create its next domain. For at least two seconds of a
/// reboot the domU has no domain, and for longer while another `xl create` has xl's lock.
pub(crate) fn is_restarting(system: &dyn Look, name: &str) -> bool {
    logs(system, name)
        .iter()
        .filter_map(|log| last_state(log))
        .any(|(pid, state)| state == MonitorState::Restarting && is_xl(system, pid))
}

/// Whether a monitor waits for a domain of this domU. After a boot, the pid in the log may be that
/// of another `xl`, so the log must also be that process's standard error.
pub(crate) fn has_waiting_monitor(system: &dyn Look, name: &str) -> bool {
    logs(system, name).iter().any(|log| {
        let Some((pid, MonitorState::Waiting)) = last_state(log) else {
            return false;
        };
        // The log may have grown since it was read, so only the beginning is compared.
        let stderr = format!("/proc/{pid}/fd/2");
        is_xl(system, pid) && system.read_text_or_empty(&stderr).starts_with(log)
    })
}

/// What this `xl` is doing. `None`: it is no monitor, or its log cannot be read. The log is its
/// standard error, so it is found without the domU's name, and after it has been rotated.
pub(crate) fn monitor_state(system: &dyn System, pid: u32) -> Option<MonitorState> {
    let (writer, state) = last_state(&system.read_text_or_empty(&format!("/proc/{pid}/fd/2")))?;
    (writer == pid).then_some(state)
}

/// The pid of the monitor that has written a log, and what it is doing.
fn last_state(log: &str) -> Option<(u32, MonitorState)> {
    let (_, last_wait) = log.rsplit_once(" to die [pid ")?;
    let (pid, after_wait) = last_wait.split_once(']')?;
    let action = after_wait
        .lines()
        .find(|line| line.starts_with("Action for shutdown reason"));
    let state = match action {
        None => MonitorState::Waiting,
        // This also matches `rename-restart`.
        Some(line) if line.ends_with("restart") => MonitorState::Restarting,
        Some(_) => MonitorState::Finishing,
    };
    Some((pid.parse().ok()?, state))
}

/// The two logs that a monitor may have. When a domU arrived by a migration, `xl` opened the log
/// while it was called `web--incoming`.
fn logs(system: &dyn Look, name: &str) -> [String; 2] {
    ["", "--incoming"]
        .map(|suffix| system.read_text_or_empty(&format!("/var/log/xen/xl-{name}{suffix}.log")))
}

fn is_xl(system: &dyn Look, pid: u32) -> bool {
    let name = system.read_text_or_empty(&format!("/proc/{pid}/comm"));
    name.trim_end() == "xl"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::migration::testing::copy;
    use crate::core::view::DomainNameKind;
    use crate::system::fake::FakeSystem;

    #[test]
    fn only_the_last_action_of_this_process_counts() {
        let waits = "Waiting for domain web (domid 7) to die [pid 12]\n";
        let restarts = format!("{waits}Action for shutdown reason code 0 is restart\n");
        let waits_again = format!("{restarts}{waits}");
        let ends = format!("{waits_again}Action for shutdown reason code 3 is destroy\n");
        for (log, pid, state) in [
            (waits, 12, Some(MonitorState::Waiting)),
            (&restarts, 12, Some(MonitorState::Restarting)),
            (&restarts, 1, None),
            (&waits_again, 12, Some(MonitorState::Waiting)),
            (&ends, 12, Some(MonitorState::Finishing)),
            ("", 12, None),
        ] {
            let system = FakeSystem::new().file(&format!("/proc/{pid}/fd/2"), log);
            assert_eq!(monitor_state(&system, pid), state, "{log}");
        }
    }

    #[test]
    fn a_monitor_is_known_by_its_log_and_not_by_its_pid() {
        let ours = "Waiting for domain web (domid 7) to die [pid 12]\n";
        let other = "Waiting for domain mail (domid 1) to die [pid 12]\n";
        for (written, expected) in [(ours, true), (other, false)] {
            let system = FakeSystem::new()
                .file("/var/log/xen/xl-web.log", ours)
                .file("/proc/12/comm", "xl\n")
                .file("/proc/12/fd/2", written);
            assert_eq!(has_waiting_monitor(&system, "web"), expected);
        }
    }

    #[test]
    fn a_domu_is_unwatched_if_its_monitor_in_the_log_has_ended() {
        let printed = "Waiting for domain web (domid 7) to die [pid 4711]\n\
                    Domain 7 has shut down, reason code 2 0x2\nDomain has suspended.\nDone. Exiting now\n";
        let log = ("/var/log/xen/xl-web.log", printed);
        let arrived = (
            "/var/log/xen/xl-web--incoming.log",
            "Waiting for domain web--incoming (domid 7) to die [pid 12]\n",
        );
        let of_earlier_start = (log.0, "Waiting for domain web (domid 6) to die [pid 9]\n");
        let cases: [(&[(&str, &str)], bool); 6] = [
            (&[], false),
            (&[log], true),
            (&[log, ("/proc/4711/comm", "bash\n")], true),
            (&[log, ("/proc/4711/comm", "xl\n")], false),
            (&[log, arrived, ("/proc/12/comm", "xl\n")], false),
            (&[of_earlier_start], false),
        ];
        let domain = copy(DomainNameKind::Plain, "r-----").domain;
        for (files, unwatched) in cases {
            let mut system = FakeSystem::new();
            for (path, text) in files {
                system = system.file(path, text);
            }
            assert_eq!(has_lost_monitor(&system, &domain), unwatched, "{files:?}");
        }
    }
}
