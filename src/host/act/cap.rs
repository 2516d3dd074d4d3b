//! Slows a domU with a CPU cap during a live migration, and restores its own cap afterwards.
//!
//! A slower guest dirties less memory, which shortens its pause at the handover. Its *own cap* is
//! the one that the operator has given it, and *our cap* the one that the migration sets. Both are
//! in a [`CapRecord`] on file, so that [`lift_leftover_cap`] can clean up after a crash.

use crate::core::message::Message;
use crate::core::names::DomuName;
use crate::core::pause::cap::{CapRecord, Slowdown};
use crate::core::xen::Toolstack;
use crate::host::store::caps;
use crate::msg;
use crate::system::System;
use crate::xen::{self, scheduler};
use std::io;
use std::time::Duration;

/// The cap of a domain while it migrates.
pub(crate) struct Throttle<'a> {
    system: &'a dyn System,
    domu: DomuName,
    id: u32,
    vcpus: u32,
    /// How long a cap may stall a vCPU.
    longest_stall: Duration,
    /// What was done to the cap. `None`: the domain has its own cap.
    record: Option<CapRecord>,
    /// The cap that was set last. `None` if none was set, or the last attempt has failed.
    last_set: Option<u32>,
}

impl<'a> Throttle<'a> {
    pub(crate) fn new(
        system: &'a dyn System,
        domu: &DomuName,
        id: u32,
        vcpus: u32,
        longest_stall: Duration,
    ) -> Throttle<'a> {
        Throttle {
            system,
            domu: domu.clone(),
            id,
            vcpus,
            longest_stall,
            record: None,
            last_set: None,
        }
    }

    /// Leaves the guest this percent of its speed, or more if that would stall it for too long.
    pub(crate) fn slow_to(&mut self, percent: u32) -> Result<Slowdown, Message> {
        self.adopt_operators_cap()?;
        let mut record = match self.record.clone() {
            Some(record) => record,
            None => {
                let found =
                    scheduler::scheduler_and_cap(self.system, self.id).map_err(xen_error)?;
                let (scheduler, original_cap) =
                    found.ok_or_else(|| msg!("its scheduler is neither credit nor credit2"))?;
                CapRecord {
                    scheduler,
                    original_cap,
                    migration_caps: Vec::new(),
                    id: self.id,
                    is_lifted: false,
                }
            }
        };
        let lowest_cap = record.scheduler.lowest_cap(self.vcpus, self.longest_stall);
        let slowdown = record.slowdown(percent, lowest_cap);
        let cap = slowdown.cap;
        // The record is saved before the cap is set, so that the cap can be lifted after a crash.
        record.note_next_cap(cap);
        caps::write(self.system, &self.domu, &record)
            .map_err(|why| file_error(&self.domu, &why))?;
        let scheduler = record.scheduler;
        self.record = Some(record);
        // If `set_cap` fails, it is not known which cap is in force.
        self.last_set = None;
        scheduler::set_cap(self.system, scheduler, self.id, cap).map_err(xen_error)?;
        self.last_set = Some(cap);
        Ok(slowdown)
    }

    /// Gives the domain its own cap back. The record stays for [`lift_leftover_cap`]: a guest that
    /// reboots may have taken the cap along.
    pub(crate) fn lift(&mut self) -> Result<(), Message> {
        // Our cap must be removed in any case, so an error here is only logged.
        if let Err(why) = self.adopt_operators_cap() {
            let (domu, why) = (&self.domu, why.english());
            let text = format!("{domu}: cannot see whether somebody else has set a cap: {why}");
            self.system.log(&text);
        }
        let Some(record) = &mut self.record else {
            return Ok(());
        };
        scheduler::set_cap(self.system, record.scheduler, self.id, record.original_cap)
            .map_err(xen_error)?;
        record.is_lifted = true;
        if let Err(why) = caps::write(self.system, &self.domu, record) {
            self.system.log(&file_error(&self.domu, &why).english());
        }
        self.record = None;
        Ok(())
    }

    /// Has [`lift_leftover_cap`] remove the record on file, so that a later cap of the operator is
    /// not taken for ours. If that fails, or our cap has not been lifted, the record is left to
    /// `xen-migrate`, which tries again and reports a failure.
    pub(crate) fn finish(self) {
        if self.record.is_none() {
            let _ = lift_leftover_cap(self.system, &self.domu);
        }
    }

    /// Takes a cap that somebody else has set meanwhile as the domain's own from now on.
    fn adopt_operators_cap(&mut self) -> Result<(), Message> {
        let (Some(record), Some(last_set)) = (&mut self.record, self.last_set) else {
            return Ok(());
        };
        let read = || scheduler::cap(self.system, record.scheduler, self.id);
        // A failed read is tried once more.
        let cap = read().or_else(|_| read()).map_err(xen_error)?;
        if cap != last_set {
            record.original_cap = cap;
            if let Err(why) = caps::write(self.system, &self.domu, record) {
                self.system.log(&file_error(&self.domu, &why).english());
            }
        }
        Ok(())
    }
}

/// Removes a cap that a migration has left. True if there was one. The caller has the domU's lock.
///
/// The domain is found by its name: it keeps the cap when it reboots, under a new id. In between
/// there is none, so the record stays until the guest is seen again.
pub(crate) fn lift_leftover_cap(system: &dyn System, domu: &DomuName) -> Result<bool, Message> {
    let Some(record) = caps::read(system, domu).map_err(|why| file_error(domu, &why))? else {
        return Ok(false);
    };
    let mut was_left = false;
    // The record is needed until a domain is found that will not get our cap later.
    let mut is_any_cap_final = false;
    for domain in xen::domains(system, Toolstack::Xl).map_err(xen_error)? {
        let is_of_domu = domain.name == domu.as_str() || domain.name == domu.migrated_away_name();
        if !is_of_domu || domain.state.dying {
            continue;
        }
        let mut had_our_cap = false;
        // The scheduler is read again, because the domain may have been moved to another CPU pool.
        if let Some((scheduler, cap)) =
            scheduler::scheduler_and_cap(system, domain.id).map_err(xen_error)?
            && record.is_leftover_cap(domain.id, cap)
        {
            scheduler::set_cap(system, scheduler, domain.id, record.original_cap)
                .map_err(xen_error)?;
            had_our_cap = true;
        }
        was_left |= had_our_cap;
        // A paused domain may still be under construction after a reboot, and gets its cap last
        // (`libxl__build_post`). It is past that if it is the one that was slowed, or had our cap.
        let is_paused = domain.state.paused && domain.state.shutdown.is_none();
        let is_paused_and_built = is_paused && (record.id == domain.id || had_our_cap);
        is_any_cap_final |=
            domain.state.is_executing() || domain.state.is_suspended() || is_paused_and_built;
    }
    if is_any_cap_final {
        caps::remove(system, domu).map_err(|why| file_error(domu, &why))?;
    }
    Ok(was_left)
}

fn xen_error(why: xen::XenError) -> Message {
    Message::plain(why.to_string())
}

fn file_error(domu: &DomuName, why: &io::Error) -> Message {
    msg!(
        "{}: {}",
        caps::path(domu).display().to_string(),
        why.to_string()
    )
}
