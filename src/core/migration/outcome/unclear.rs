//! The outcome for a combination of domains that only a person can judge, and the advice for it.

use super::{BothHosts, Liveness, Outcome, Settlement, advice_to_destroy};
use crate::core::migration::arrival;
use crate::core::migration::by_hand::{
    advice_to_choose_domain, advice_to_resume_or_restart, advice_to_unpause_if_kept,
    recover_afterwards,
};
use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::core::view::DomuView;
use crate::msg;

impl BothHosts<'_> {
    /// Says that it is unclear which domain is right, and shows them all.
    pub(super) fn unclear_outcome(&self) -> Settlement {
        let advice = self.advice_for_unclear_domains();
        let domains = self.describe_both_hosts();
        let what = msg!("it is unclear which {} is right{}", self.here.domu, domains);
        Settlement::new(Outcome::Undecided(what), advice)
    }

    /// One line for each host, with its domains.
    pub(super) fn describe_both_hosts(&self) -> Message {
        let line = |end: &DomuView| msg!("\n  {}: {}", end.host, end.describe_domains());
        Message::join([self.here, self.there].map(line), "")
    }

    /// Three situations have advice of their own, and all others get a general one.
    fn advice_for_unclear_domains(&self) -> Vec<Advice> {
        let (here, there) = (self.here, self.there);
        let (on_source, on_target) = (&self.on_source, &self.on_target);
        // Each host has a domain under the plain name.
        if on_source.plain.is_some() && on_target.plain.is_some() {
            return advice_to_choose_domain(here, there);
        }
        // The domU was started again here while a migrated domain was waiting on the target.
        if on_source.plain.is_some()
            && let Some((domain, Liveness::Paused)) = on_target.incoming
        {
            return vec![
                advice_to_destroy(there, domain),
                recover_afterwards(&here.domu),
            ];
        }
        // The other host was sending the domU itself, and its suspended domain is all that is left.
        if here.domains.is_empty()
            && on_target.plain.is_none()
            && on_target.incoming.is_none()
            && matches!(on_target.sent, Some((_, Liveness::Suspended)))
        {
            let domains = there.domains.iter();
            return domains
                .flat_map(|domain| advice_to_resume_or_restart(there, domain))
                .collect();
        }
        self.advice_to_destroy_wrong_domain()
    }

    /// The general advice: look at both hosts, destroy whichever domain is wrong, and `recover`.
    fn advice_to_destroy_wrong_domain(&self) -> Vec<Advice> {
        let (here, there) = (self.here, self.there);
        let list = |end: &DomuView| Advice::See(format!("{} list", end.toolstack)).on(&end.host);
        let mut advice = vec![list(here), list(there)];
        for end in [here, there] {
            for domain in &end.domains {
                let name = &domain.domain.name;
                let wrong = msg!("{} on {} is the wrong domain", name, end.host);
                let destroy = format!("{} destroy {name}", end.toolstack);
                advice.push(Advice::If(wrong, destroy).on(&end.host));
            }
        }
        advice.extend(self.advice_to_unpause_last_domain());
        advice.push(recover_afterwards(&here.domu));
        advice
    }

    /// The advice to unpause the target's domain, if it is the only one that is left.
    ///
    /// This comes about when the domU has run twice. The operator has paused both domains, and has
    /// destroyed that on this host.
    fn advice_to_unpause_last_domain(&self) -> Option<Advice> {
        let there = self.there;
        let is_last = self.here.domains.is_empty() && there.domains.len() == 1;
        let is_paused = matches!(self.on_target.plain, Some((_, Liveness::Paused)));
        // The domain's memory is known to fit its disks only if they are all still Primary.
        let are_disks_primary = there
            .replicas
            .iter()
            .filter(|resource| arrival::may_have_disk_on(there, resource.name()))
            .all(|resource| resource.is_primary());
        (is_last && is_paused && are_disks_primary).then(|| advice_to_unpause_if_kept(there))
    }
}
