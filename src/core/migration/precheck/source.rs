//! The checks before a migration that concern its source, `here`: the domU runs there, and no other
//! command works on it. Each check that fails adds an objection: what is wrong, and what to do.

use crate::core::fleet::model::DomuOnHost;
use crate::core::migration::by_hand::advice_to_unpause_or_destroy;
use crate::core::migration::describe_unfinished;
use crate::core::migration::precheck::{
    Checks, fix_that_and_retry, recover_if_it_does_not_arrive, target_is_this_host, try_later,
};
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::view::{DomainNameKind, DomuView};
use crate::msg;

impl Checks<'_> {
    /// Checks the source: the domU runs there, and has no unfinished migration.
    pub(super) fn check_source(&mut self) {
        let (here, to) = (self.here, &self.migration.to);
        if *to == here.host {
            self.objections.push(target_is_this_host(to));
        }
        self.check_source_is_idle();
        self.check_source_domain();
        self.check_views_are_complete();
        for what in &here.read_errors {
            let what = msg!("{}: {}", here.host, what);
            self.add_objection(Check::Domu, what, fix_that_and_retry());
        }
    }

    /// Checks that the domU is in no other migration, and that no other command has its lock.
    fn check_source_is_idle(&mut self) {
        let (here, domu) = (self.here, &self.here.domu);
        if let Some(entry) = here.entry_to_recover() {
            let advice = match self.there {
                Some(there) if there.host == entry.host => Advice::recover(domu),
                _ => DomuOnHost::of(here).how_to_end_migration(domu),
            };
            self.add_objection(Check::Interrupted, describe_unfinished(entry), advice);
        }
        if let Some(holder) = &here.domu_lock_holder {
            let what = msg!("{} is locked by {}", domu, holder);
            self.add_objection(Check::Busy, what, try_later());
        }
        if here.receive_lock_holder.is_some() {
            let what = msg!("{} is being migrated to {}", domu, here.host);
            self.add_objection(Check::Busy, what, recover_if_it_does_not_arrive(domu));
        }
    }

    /// Checks that the domU runs under its plain name. A domain with a name such as `web--incoming`
    /// is stale: an earlier migration has left it behind.
    fn check_source_domain(&mut self) {
        let (here, domu) = (self.here, &self.here.domu);
        let stale = here
            .domains
            .iter()
            .find(|domain| domain.name_kind != DomainNameKind::Plain);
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
                let is_on_target = self.there.is_some_and(|there| !there.domains.is_empty());
                if !(paused && is_on_target) {
                    let what = msg!("{} is {}", domu, state.to_message());
                    let advice = advice_to_unpause_or_destroy(here, domain);
                    self.add_objection(Check::Domu, what, advice);
                }
            }
        }
    }

    /// Objects if the view of the source, or that of the target, lacks the disks or the config.
    /// The other checks would find nothing wrong with such a view, and that must not count as
    /// having passed them. If there is another objection or a read error, that is enough.
    fn check_views_are_complete(&mut self) {
        let (here, domu) = (self.here, &self.here.domu);
        for view in [here].into_iter().chain(self.there) {
            if self.objections.is_empty() && view.read_errors.is_empty() && !view.is_complete() {
                let what = msg!(
                    "{} has not shown the disks and the config of {}",
                    view.host,
                    domu
                );
                self.add_objection(Check::Domu, what, try_later());
            }
        }
    }
}

/// The advice for a domU that is not running here: how to start it if it is down everywhere, else
/// how to find it.
fn how_to_start(here: &DomuView) -> Advice {
    if here.config.found().is_some() && here.state_entry.is_none() && here.is_stopped_everywhere() {
        here.how_to_start()
    } else {
        OwnCommand::Where(&here.domu).as_see()
    }
}
