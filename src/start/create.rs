//! Creates a domU from the config that was checked, and finds out which domain is the new one.
//!
//! The caller has promoted the disks, and goes through these steps:
//!
//! 1. [`prepare`] builds the `xl create` or `xm create`, which the caller runs.
//! 2. [`Creation::result`] compares the domains before and after it. The toolstack's answer is not
//!    enough: it may have been killed, or another process may have started the same domU.
//! 3. [`check`] watches the new domain until its disks are connected.

use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::report::xen::{Domain, Toolstack};
use crate::core::start::claim::{NewDomuState, new_domu_state};
use crate::host::act::login_scope;
use crate::host::store::autostart_files::{self, PlannedStart};
use crate::host::store::{caps, domu_lock};
use crate::msg;
use crate::system::poll::with_retries;
use crate::system::{Call, CallError, Output, System};
use crate::xen::{self, XenError};
use std::time::Duration;

/// How long to wait for the disks of a new domU. A guest connects them when its kernel has booted,
/// which may take longer. A backend that cannot open its device closes within a second.
const DISK_CONNECT_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the disks of a running domU may be closed. pvgrub2 closes them, and they stay so until
/// the kernel has loaded its driver.
const CLOSED_DISK_TIMEOUT: Duration = Duration::from_secs(30);

/// A domU that is ready to be created.
pub(crate) struct Creation<'a> {
    pub call: Call,
    toolstack: Toolstack,
    domu: &'a DomuName,
    /// The domains on this host before the creation.
    domains_before: Vec<Domain>,
}

/// Why a domU was not created, and what the attempt has left.
#[derive(Debug)]
pub(crate) struct CreateFailure {
    pub why: Message,
    /// Another process has created a domU with this name, which now uses the disks.
    pub name_taken: bool,
    /// The toolstack was interrupted. This domain has never run, and must be destroyed.
    pub unfinished_domain: Option<Domain>,
}

impl<M: Into<Message>> From<M> for CreateFailure {
    fn from(why: M) -> CreateFailure {
        CreateFailure {
            why: why.into(),
            name_taken: false,
            unfinished_domain: None,
        }
    }
}

fn name_taken_failure(why: Message) -> CreateFailure {
    CreateFailure {
        name_taken: true,
        ..why.into()
    }
}

/// Checks that no domain has the domU's name, and writes the config to create it from. The caller
/// holds the domU's lock.
pub(crate) fn prepare<'a>(
    system: &dyn System,
    toolstack: Toolstack,
    planned: &'a PlannedStart,
) -> Result<Creation<'a>, CreateFailure> {
    let domu = &planned.domu;
    let domains_before = list_domains_with_retries(system, toolstack)?;
    if let Some(other) = domains_before.iter().find(|d| d.name == domu.as_str()) {
        return Err(name_taken_failure(msg!(
            "already started by another process (id {})",
            other.id
        )));
    }
    // Forget the cap that a migration has saved while it slowed the domU's last domain. The new
    // domain has the cap of its config.
    let _ = caps::record(domu).remove(system);
    // The domU's qemu and its `xl` must not be ended together with the login or service that asks.
    login_scope::leave_callers_unit(system);
    let path = autostart_files::copy_config(system, toolstack, planned)?;
    // The memory only adds to the time limit of the call.
    let memory = planned.config.settings.memory().unwrap_or(0);
    // The toolstack inherits the domU's lock. So the domU cannot be started a second time while it
    // is being created, even if this process is killed.
    let lock = domu_lock::lock_name(domu);
    Ok(Creation {
        call: xen::create_call(toolstack, &path, memory, &lock)?,
        toolstack,
        domu,
        domains_before,
    })
}

impl Creation<'_> {
    /// Finds out what running [`Creation::call`] has done.
    ///
    /// * `Ok((domain, warning))`: the domU was created. `domain` is `None` if the domains cannot be
    ///   listed.
    /// * `Err(_)`: the only domain that this start has left is
    ///   [`CreateFailure::unfinished_domain`].
    pub(crate) fn result(
        &self,
        system: &dyn System,
        answer: Result<Output, CallError>,
    ) -> Result<(Option<Domain>, Option<Message>), CreateFailure> {
        let reported = xen::parse_create_output(self.toolstack, &self.call, answer);
        let domains = match (list_domains_with_retries(system, self.toolstack), &reported) {
            (Ok(domains), _) => domains,
            // The toolstack reported success, so the domU is kept even if the domains cannot be
            // listed.
            (Err(_), Ok(_)) => return Ok((None, None)),
            (Err(why), Err(error)) => {
                return Err(msg!("{}; cannot see what is there now: {}", error, why).into());
            }
        };
        let is_new = |d: &Domain| {
            d.name == self.domu.as_str() && !self.domains_before.iter().any(|b| b.id == d.id)
        };
        match (reported, domains.into_iter().find(is_new)) {
            (Ok(_), Some(domain)) => Ok((Some(domain), None)),
            (Ok(output), None) => Err(msg!("created, but gone at once: {}", output).into()),
            (Err(error), None) => Err(error.into()),
            // `Unclear` means that the toolstack gave no answer in time, or none that was
            // understood. Any other error it has reported by itself, after removing its own domain
            // (`create_domain` in xl_vmcontrol.c: `error_out`). So this domain belongs to another
            // process.
            (Err(error), Some(other)) if !matches!(error, XenError::Unclear(_)) => {
                Err(name_taken_failure(msg!(
                    "{}; already started by another process (id {})",
                    error,
                    other.id
                )))
            }
            // The toolstack was killed after the domU had started, so the domU is complete.
            (Err(error), Some(running)) if running.state.is_executing() => {
                Ok((Some(running), Some(msg!("running, but {}", error))))
            }
            (Err(error), Some(unfinished)) => Err(CreateFailure {
                unfinished_domain: Some(unfinished),
                ..error.into()
            }),
        }
    }
}

/// Checks a new domU until its disks are connected. `created` is the domain from
/// [`Creation::result`].
///
/// * `Ok(None)`: it runs, with its disks.
/// * `Ok(Some(warning))`: it may well be running. That includes a domU that cannot be checked,
///   because a running domU must not be destroyed.
/// * `Err(why)`: it is certainly dead.
pub(crate) fn check(
    system: &dyn System,
    toolstack: Toolstack,
    domu: &DomuName,
    created: Option<&Domain>,
) -> Result<Option<Message>, Message> {
    let start = system.clock();
    loop {
        let domains = match list_domains_with_retries(system, toolstack) {
            Ok(domains) => domains,
            Err(why) => {
                return Ok(Some(msg!("created, but cannot be checked: {}", why)));
            }
        };
        // `Creation::result` could not list the domains, so the new one's id is not known. They
        // were listed above all the same: if that still fails, the warning can say why.
        let Some(id) = created.map(|d| d.id) else {
            return Ok(Some(msg!("created, but cannot be checked")));
        };
        let has_its_name = |d: &&Domain| d.name == domu.as_str();
        // The guest rebooted at once, so the toolstack has given it a new id.
        if let Some(rebooted) = domains.iter().filter(has_its_name).find(|d| d.id > id) {
            return Ok(Some(msg!("rebooted at once (id {})", rebooted.id)));
        }
        let domain = domains.iter().filter(has_its_name).find(|d| d.id == id);
        // This leaves out the closed devices that do not matter: CD drives, and those not on DRBD.
        let disks = match domain {
            Some(domain) => match xen::vital_block_devices(system, toolstack, domain.id) {
                Ok(disks) => disks,
                Err(why) => {
                    return Ok(Some(msg!(
                        "running, but its disks cannot be checked: {}",
                        why
                    )));
                }
            },
            None => vec![],
        };
        let waited = system.clock().saturating_sub(start);
        let is_running = domain.is_some_and(|domain| domain.state.is_executing());
        match new_domu_state(domain, &disks) {
            NewDomuState::Running => return Ok(None),
            // A domain that still runs counts as dead only if its disks stay closed.
            NewDomuState::Dead(why) if !is_running || waited >= CLOSED_DISK_TIMEOUT => {
                return Err(why);
            }
            NewDomuState::Booting(what) if waited >= DISK_CONNECT_TIMEOUT => {
                return Ok(Some(what));
            }
            NewDomuState::Dead(_) | NewDomuState::Booting(_) => {
                system.sleep_uninterrupted(Duration::from_millis(500))
            }
        }
    }
}

/// Lists the domains on this host. It tries five times, because without the list a new domU cannot
/// be recognised.
pub(crate) fn list_domains_with_retries(
    system: &dyn System,
    toolstack: Toolstack,
) -> Result<Vec<Domain>, XenError> {
    with_retries(system, 5, || xen::domains(system, toolstack))
}

#[cfg(test)]
mod tests {
    use super::*;

    use crate::system::ExitStatus;
    use crate::system::fake::FakeSystem;

    const HEADER: &str = "Name                                        ID   Mem VCPUs\tState\tTime(s)\n\
                          Domain-0                                     0  1024     1     r-----     100.0\n";

    /// The result of a creation that ended with `answer`, if `xl list` then shows `line` as well.
    fn result(
        answer: Result<Output, CallError>,
        line: &str,
    ) -> Result<(Option<Domain>, Option<Message>), CreateFailure> {
        let system = FakeSystem::new().answers("xl list", 0, &format!("{HEADER}{line}"), "");

        let call =
            xen::create_call(Toolstack::Xl, "/run/xen-drbd-auto/web.cfg", 512, "domu-web").unwrap();
        Creation {
            call,
            toolstack: Toolstack::Xl,
            domu: &"web".parse().unwrap(),
            domains_before: vec![],
        }
        .result(&system, answer)
    }

    fn ended(code: i32) -> Result<Output, CallError> {
        Ok(Output {
            status: ExitStatus::Exit(code),
            stdout: String::new(),
            stderr: "failed to free memory for the domain".into(),
        })
    }

    const RUNS: &str =
        "web                                          7   512     1     -b----       3.0\n";
    const NEVER_RAN: &str =
        "web                                          7   512     1     --p---       0.0\n";

    #[test]
    fn after_an_error_the_domain_belongs_to_another_process() {
        for line in [RUNS, NEVER_RAN] {
            let failure = result(ended(3), line).unwrap_err();
            let why = failure.why.english();
            assert!(failure.name_taken, "{why}");
            assert!(why.contains("already started by another process (id 7)"));
        }
        assert!(!result(ended(3), "").unwrap_err().name_taken);
    }

    #[test]
    fn after_a_kill_a_running_domain_is_kept() {
        let late = || {
            Err(CallError::TimedOut {
                call: "xl".into(),
                limit: Duration::from_secs(300),
                detail: String::new(),
            })
        };
        // 137 is 128 + SIGKILL, as a shell and `xen-drbd-auto keep` report it.
        for answer in [ended(137), late()] {
            let Ok((Some(domain), Some(remark))) = result(answer, RUNS) else {
                panic!()
            };
            assert!(
                domain.id == 7 && remark.english().starts_with("running, but "),
                "{remark:?}"
            );
        }
        for answer in [ended(137), late()] {
            let unfinished = result(answer, NEVER_RAN).unwrap_err().unfinished_domain;
            assert!(unfinished.is_some_and(|domain| domain.id == 7));
        }
    }

    #[test]
    fn after_success_the_domain_must_exist() {
        assert!(matches!(result(ended(0), RUNS), Ok((Some(_), None))));
        let failure = result(ended(0), "").unwrap_err();
        assert!(failure.why.english().contains("created, but gone at once") && !failure.name_taken);
    }
}
