//! Checks of the source: the domU runs there, and no other command works on it.

use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::migration::by_hand::advice_to_unpause_or_destroy;
use crate::core::migration::describe_unfinished;
use crate::core::migration::precheck::{
    Check, Checks, fix_that, recover_if_it_does_not_arrive, target_is_this_host, try_later,
};
use crate::core::snapshot::{DomainNameKind, DomuSnapshot};
use crate::msg;

impl Checks<'_> {
    /// Checks the source: the domU runs there, and has no unfinished migration.
    pub(super) fn check_source(&mut self) {
        let (here, domu, to) = (self.here, &self.here.domu, &self.migration.to);
        if to.same_host(&here.host) {
            self.objections.push(target_is_this_host(to));
        }
        if let Some(entry) = here
            .state_entry
            .as_ref()
            .filter(|entry| entry.is_unfinished())
        {
            self.add_objection(
                Check::Interrupted,
                describe_unfinished(entry),
                Advice::recover(domu),
            );
        }
        if let Some(holder) = &here.locked_by {
            let what = msg!("{} is locked by {}", domu, holder);
            self.add_objection(Check::Busy, what, try_later());
        }
        if here.receive_lock_holder.is_some() {
            let what = msg!("{} is being migrated to {}", domu, here.host);
            self.add_objection(Check::Busy, what, recover_if_it_does_not_arrive(domu));
        }
        let stale = here
            .domains
            .iter()
            .find(|c| c.name_kind != DomainNameKind::Plain);
        if let Some(domain) = stale {
            let (name, state) = (&domain.domain.name, domain.domain.state.to_message());
            let what = msg!("stale domain {} ({})", name, state);
            self.add_objection(Check::Domu, what, Advice::recover(domu));
        }
        match here.domain_named(DomainNameKind::Plain) {
            None if stale.is_some() => {}
            None => {
                let what = msg!("{} is not running on {}", domu, here.host);
                self.add_objection(Check::Domu, what, how_to_start(here));
            }
            Some(domain) if domain.domain.state.is_executing() => {}
            Some(domain) => {
                let state = &domain.domain.state;
                let paused = state.paused && state.shutdown.is_none() && !state.dying;
                // If there is a domain on the target, unpausing this one could make the domU run
                // twice. Then the check of the target reports it.
                if !(paused && self.there.is_some_and(|there| !there.domains.is_empty())) {
                    let what = msg!("{} is {}", domu, state.to_message());
                    self.add_objection(
                        Check::Domu,
                        what,
                        advice_to_unpause_or_destroy(here, domain),
                    );
                }
            }
        }
        // A snapshot without the disks or the config gives the other checks nothing to object to.
        // That must not count as having passed them.
        for end in [here].into_iter().chain(self.there) {
            if self.objections.is_empty() && end.read_errors.is_empty() && !end.is_complete() {
                let what = msg!(
                    "{} has not shown the disks and the config of {}",
                    end.host,
                    domu
                );
                self.add_objection(Check::Domu, what, try_later());
            }
        }
        for what in &here.read_errors {
            self.add_objection(Check::Domu, msg!("{}: {}", here.host, what), fix_that());
        }
    }
}

/// The advice for a domU that is not running here: how to start it if it is down everywhere, else
/// how to find it.
fn how_to_start(here: &DomuSnapshot) -> Advice {
    if here.config.found().is_some() && here.state_entry.is_none() && here.is_stopped_everywhere() {
        here.how_to_start()
    } else {
        OwnCommand::Where(&here.domu).as_see()
    }
}
