//! Checks of the source: the domU runs there, and no other command works on it.

use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::migration::by_hand::go_on;
use crate::core::migration::precheck::{
    Check, Checks, fix_that, recover_if_it_does_not_arrive, target_is_this_host, try_later,
};
use crate::core::migration::unfinished;
use crate::core::snapshot::{CopyName, DomuSnapshot};
use crate::msg;

impl Checks<'_> {
    /// Checks the source: the domU runs there, and has no unfinished migration.
    pub(super) fn source(&mut self) {
        let (here, domu, to) = (self.here, &self.here.domu, &self.migration.to);
        if to.same_host(&here.host) {
            self.found.push(target_is_this_host(to));
        }
        if let Some(entry) = here
            .state_entry
            .as_ref()
            .filter(|entry| entry.is_unfinished())
        {
            self.object(Check::Interrupted, unfinished(entry), Advice::recover(domu));
        }
        if let Some(holder) = &here.busy {
            let found = msg!("{} is locked by {}", domu, holder);
            self.object(Check::Busy, found, try_later());
        }
        if here.receiving.is_some() {
            let found = msg!("{} is being migrated to {}", domu, here.host);
            self.object(Check::Busy, found, recover_if_it_does_not_arrive(domu));
        }
        let stale = here.copies.iter().find(|c| c.called != CopyName::Plain);
        if let Some(copy) = stale {
            let (name, state) = (&copy.domain.name, copy.domain.state.to_message());
            let found = msg!("stale domain {} ({})", name, state);
            self.object(Check::Domu, found, Advice::recover(domu));
        }
        match here.copy(CopyName::Plain) {
            None if stale.is_some() => {}
            None => {
                let found = msg!("{} is not running on {}", domu, here.host);
                self.object(Check::Domu, found, how_to_start(here));
            }
            Some(copy) if copy.domain.state.executes() => {}
            Some(copy) => {
                let state = &copy.domain.state;
                let paused = state.paused && state.shutdown.is_none() && !state.dying;
                // If there is a domain on the target, unpausing this one could make the domU run
                // twice. Then the check of the target reports it.
                if !(paused && self.there.is_some_and(|there| !there.copies.is_empty())) {
                    let found = msg!("{} is {}", domu, state.to_message());
                    self.object(Check::Domu, found, go_on(here, copy));
                }
            }
        }
        // A snapshot without the disks or the config gives the other checks nothing to object to.
        // That must not count as having passed them.
        for end in [here].into_iter().chain(self.there) {
            if self.found.is_empty() && end.read_errors.is_empty() && !end.is_complete() {
                let found = msg!(
                    "{} has not shown the disks and the config of {}",
                    end.host,
                    domu
                );
                self.object(Check::Domu, found, try_later());
            }
        }
        for what in &here.read_errors {
            self.object(Check::Domu, msg!("{}: {}", here.host, what), fix_that());
        }
    }
}

/// The advice for a domU that is not running here: how to start it if it is down everywhere, else
/// how to find it.
fn how_to_start(here: &DomuSnapshot) -> Advice {
    if here.config.found().is_some() && here.state_entry.is_none() && here.is_stopped_everywhere() {
        here.how_to_start()
    } else {
        OwnCommand::Where(&here.domu).see()
    }
}
