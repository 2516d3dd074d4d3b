//! The actions on Xen's domains, and on the process that receives one.

use super::ActionContext;
use super::attempts::{retry, retryable_error};
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::report::xen::{DomainState, Toolstack};
use crate::host::store::domu_lock::receive_lock_name;
use crate::system::{LockSignal, System};
use crate::xen::{self, XenError};
use std::time::Duration;

impl ActionContext<'_> {
    /// Gives the domain that has arrived the domU's own name, and lets it run.
    pub(super) fn adopt_incoming(&self, id: u32) -> Result<(), Message> {
        let (system, domu) = (self.system, self.domu);
        let toolstack = xen::detect_toolstack(system, self.toolstack)?;
        let domains = xen::domains(system, toolstack)?;
        let incoming = domu.incoming_name();
        if domains.iter().any(|it| it.id == id && it.name == incoming) {
            xen::rename(system, toolstack, id, &incoming, domu)?;
        }
        self.unpause(id)
    }

    /// Resumes a domain that a migration has suspended, and gives it the domU's own name back.
    /// `name` is what it is called now. This action is only planned with `xl`.
    pub(super) fn resume(&self, id: u32, name: &str) -> Result<(), Message> {
        let system = self.system;
        let is_suspended = || is_in_state(system, Toolstack::Xl, id, DomainState::is_suspended);
        if is_suspended()? {
            xen::resume_suspended(system, id, name)?;
            if is_suspended()? {
                return failed(format!("{name} (id {id}) did not resume"));
            }
        }
        if name != self.domu.as_str() {
            xen::rename(system, Toolstack::Xl, id, name, self.domu)?;
        }
        Ok(())
    }

    /// Lets a paused domain run, and fails if it is still paused afterwards.
    pub(super) fn unpause(&self, id: u32) -> Result<(), Message> {
        let system = self.system;
        let toolstack = xen::detect_toolstack(system, self.toolstack)?;
        let is_paused = || is_in_state(system, toolstack, id, |state| state.paused);
        if is_paused()? {
            xen::unpause(system, toolstack, id, self.domu.as_str())?;
            if is_paused()? {
                return failed(format!("{} is still paused", self.domu));
            }
        }
        Ok(())
    }
}

/// Destroys a domain, and fails if it is still listed afterwards.
pub(crate) fn destroy(
    system: &dyn System,
    toolstack: Toolstack,
    id: u32,
    name: &str,
) -> Result<(), Message> {
    match xen::destroy(system, toolstack, id, name)? {
        Some(domain) => failed(format!(
            "{name} (id {id}) was destroyed, but is still listed ({})",
            domain.state.in_english()
        )),
        None => Ok(()),
    }
}

/// Ends the process that receives the domU, if there is one, and waits until it is gone.
pub(crate) fn end_receiving(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    // That process holds this lock while it receives.
    let lock = receive_lock_name(domu);
    retry(system, Duration::from_secs(20), || {
        let Some(holder) = system.lock_holder(&lock) else {
            return Ok(());
        };
        // Even after a signal this attempt fails: only the next one sees if the process has ended.
        match system.signal_lock_holder(&lock, LockSignal::StopPrograms) {
            Ok(_) => retryable_error(format!("{holder} does not end")),
            Err(why) => retryable_error(format!("{holder} could not be ended: {why}")),
        }
    })
}

/// Whether a domain is in this state.
fn is_in_state(
    system: &dyn System,
    toolstack: Toolstack,
    id: u32,
    state: fn(&DomainState) -> bool,
) -> Result<bool, XenError> {
    let mut domains = xen::domains(system, toolstack)?.into_iter();
    Ok(domains.any(|domain| domain.id == id && state(&domain.state)))
}

fn failed(why: impl Into<String>) -> Result<(), Message> {
    Err(Message::plain(why))
}
