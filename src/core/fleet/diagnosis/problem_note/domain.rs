//! The notes for a domU's domain, and for the process that works on it.

use super::ProblemWording;
use crate::core::host_facts::lock_holder::LockHolder;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::xen::Domain;
use crate::msg;

impl ProblemWording<'_> {
    pub(super) fn leftover_domain(&self, domain: &Domain) -> Note {
        self.with_recover(msg!(
            "a migration has left a domain here: {}",
            domain.describe()
        ))
    }

    pub(super) fn crashed(&self, id: u32) -> Note {
        let tool = self.on.toolstack;
        let condition = msg!("its memory need not be examined");
        let destroy = Advice::If(condition, format!("{tool} destroy {id}"));
        Note::new(msg!("crashed, its disks are still in use"), [destroy])
    }

    pub(super) fn paused(&self) -> Note {
        let domu = &self.domu.name;
        let tool = self.on.toolstack;
        let condition = msg!("it was not paused on purpose");
        let unpause = Advice::If(condition, format!("{tool} unpause {domu}"));
        Note::new(msg!("paused"), [unpause])
    }

    pub(super) fn paused_and_may_run_elsewhere(&self) -> Note {
        self.with_recover(msg!("paused"))
    }

    /// The domU may run elsewhere, so `unpause` is not advised. No migration is involved, so
    /// `recover` has nothing to do.
    pub(super) fn paused_and_cut_off(&self) -> Note {
        Note::new(msg!("paused"), [self.see_where()])
    }

    pub(super) fn domain_suspended(&self) -> Note {
        let domu = &self.domu.name;
        let tool = self.on.toolstack;
        let condition = msg!("it is not being saved or migrated by hand");
        let destroy = Advice::If(condition, format!("{tool} destroy {domu}"));
        Note::new(msg!("down, frozen (suspended)"), [destroy])
    }

    pub(super) fn leftover_cpu_cap(&self) -> Note {
        self.with_recover(msg!("still slowed by the CPU cap of a migration"))
    }

    pub(super) fn migrate_process_killed(&self) -> Note {
        self.with_recover(msg!(
            "xen-migrate was killed, and xl continues the migration"
        ))
    }
}

pub(super) fn no_xl_monitor() -> Note {
    let what = msg!("its xl process has ended, so it will not restart when it reboots");
    let renew = msg!("Migrate it once, or shut it down and start it again.");
    Note::new(what, [Advice::Do(renew)])
}

pub(super) fn lock_holder_suspended(holder: &LockHolder, pid: u32) -> Note {
    Note::new(
        msg!("{} is suspended", holder),
        [Advice::Fix(format!("kill -CONT {pid}"))],
    )
}
