//! Slows a domU with a CPU cap during a live migration, and restores its own cap afterwards.
//!
//! A slower guest dirties less memory, which shortens its pause at the handover. Its *own cap* is
//! the one that the operator has given it, and *our cap* the one that the migration sets. Both are
//! in a [`CapRecord`], which is saved in the domU's *cap file*.
//!
//! A [`Throttle`] sets and lifts our cap. It runs in the transport of `xl migrate`. Our cap can
//! still be left behind: the transport may be killed, or the guest may reboot and take the cap
//! along to its new domain. [`lift_leftover_cap`] then cleans up by the cap file.

use crate::core::pause::cap::{CapRecord, Slowdown};
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::report::xen::{Domain, Toolstack};
use crate::host::store::caps;
use crate::msg;
use crate::system::System;
use crate::xen::{self, scheduler};
use std::time::Duration;

/// The cap of a domain while it migrates.
pub(crate) struct Throttle<'a> {
    system: &'a dyn System,
    domu: DomuName,
    domain_id: u32,
    vcpus: u32,
    /// How long a cap may stall a vCPU.
    longest_stall: Duration,
    /// What is in the cap file, while our cap may be in force. `None`: the domain has its own cap.
    record: Option<CapRecord>,
    /// The cap that was set last. `None` if none was set, or the last attempt has failed.
    last_set: Option<u32>,
}

impl<'a> Throttle<'a> {
    pub(crate) fn new(
        system: &'a dyn System,
        domu: &DomuName,
        domain_id: u32,
        vcpus: u32,
        longest_stall: Duration,
    ) -> Throttle<'a> {
        Throttle {
            system,
            domu: domu.clone(),
            domain_id,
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
            None => self.first_record()?,
        };
        let lowest_cap = record.scheduler.lowest_cap(self.vcpus, self.longest_stall);
        let slowdown = record.slowdown(percent, lowest_cap);
        let cap = slowdown.cap;
        // The record is saved before the cap is set, so that the cap can be lifted after a crash.
        record.record_next_cap(cap);
        caps::record(&self.domu).save(self.system, &record)?;
        let scheduler = record.scheduler;
        self.record = Some(record);
        // If `set_cap` fails, it is not known which cap is in force.
        self.last_set = None;
        scheduler::set_cap(self.system, scheduler, self.domain_id, cap)?;
        self.last_set = Some(cap);
        Ok(slowdown)
    }

    /// The record for a domain that still has its own cap.
    fn first_record(&self) -> Result<CapRecord, Message> {
        let found = scheduler::scheduler_and_cap(self.system, self.domain_id)?;
        let (scheduler, original_cap) =
            found.ok_or_else(|| msg!("its scheduler is neither credit nor credit2"))?;
        Ok(CapRecord {
            scheduler,
            original_cap,
            migration_caps: Vec::new(),
            id: self.domain_id,
            is_lifted: false,
        })
    }

    /// Gives the domain its own cap back. The cap file stays, because a guest that has rebooted may
    /// have our cap in its new domain.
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
        let own_cap = record.original_cap;
        scheduler::set_cap(self.system, record.scheduler, self.domain_id, own_cap)?;
        // From now on, `lift_leftover_cap` takes any cap of this domain for the operator's.
        record.is_lifted = true;
        caps::record(&self.domu).save_or_log(self.system, record);
        self.record = None;
        Ok(())
    }

    /// Removes the cap file, so that a later cap of the operator is not taken for ours. If that
    /// fails, or our cap has not been lifted, the file stays. The `xen-migrate` that has started
    /// the migration then tries again, and reports a failure.
    pub(crate) fn finish(self) {
        if self.record.is_none() {
            // This also checks the new domain of a guest that has rebooted.
            let _ = lift_leftover_cap(self.system, &self.domu);
        }
    }

    /// Takes a cap that somebody else has set meanwhile as the domain's own from now on.
    fn adopt_operators_cap(&mut self) -> Result<(), Message> {
        let (Some(record), Some(last_set)) = (&mut self.record, self.last_set) else {
            return Ok(());
        };
        let read = || scheduler::cap(self.system, record.scheduler, self.domain_id);
        // A failed read is tried once more.
        let cap = read().or_else(|_| read())?;
        if cap != last_set {
            record.original_cap = cap;
            caps::record(&self.domu).save_or_log(self.system, record);
        }
        Ok(())
    }
}

/// Removes our cap where a migration has left it, and then the cap file. Returns whether a domain
/// had our cap. The caller has the domU's lock.
///
/// The domain is found by its name, because it keeps the cap when it reboots under a new id. During
/// a reboot there is no complete domain to check, so the cap file then stays for a later call.
pub(crate) fn lift_leftover_cap(system: &dyn System, domu: &DomuName) -> Result<bool, Message> {
    let Some(record) = caps::record(domu).read(system)? else {
        return Ok(false);
    };
    let mut was_left = false;
    let mut has_seen_built_domain = false;
    for domain in xen::domains(system, Toolstack::Xl)? {
        let is_of_domu = domain.name == domu.as_str() || domain.name == domu.migrated_away_name();
        if !is_of_domu || domain.state.dying {
            continue;
        }
        let had_our_cap = lift_cap_if_ours(system, &record, domain.id)?;
        was_left |= had_our_cap;
        has_seen_built_domain |= is_built(&domain, &record, had_our_cap);
    }
    if has_seen_built_domain {
        caps::record(domu).remove(system)?;
    }
    Ok(was_left)
}

/// Gives the domain its own cap back if it has ours. Returns whether it had.
fn lift_cap_if_ours(
    system: &dyn System,
    record: &CapRecord,
    domain_id: u32,
) -> Result<bool, Message> {
    // The scheduler is read again, because the domain may have been moved to another CPU pool.
    let found = scheduler::scheduler_and_cap(system, domain_id)?;
    let Some((scheduler, cap)) = found else {
        return Ok(false);
    };
    if !record.is_leftover_cap(domain_id, cap) {
        return Ok(false);
    }
    scheduler::set_cap(system, scheduler, domain_id, record.original_cap)?;
    Ok(true)
}

/// Whether this is the guest's domain, and `xl` has built it. After a reboot, `xl` builds the new
/// domain paused, and sets its cap last (`libxl__build_post`). Until then it may still get our cap.
fn is_built(domain: &Domain, record: &CapRecord, had_our_cap: bool) -> bool {
    if domain.state.is_executing() || domain.state.is_suspended() {
        return true;
    }
    // A paused domain is known to be built if it is the one that was slowed, or has got our cap.
    let is_paused = domain.state.paused && domain.state.shutdown.is_none();
    is_paused && (record.id == domain.id || had_our_cap)
}
