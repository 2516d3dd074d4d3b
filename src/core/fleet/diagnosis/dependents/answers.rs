//! Looks up what the host at the other end of a DRBD link has answered over ssh.

use super::DependencyFacts;
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::model::NoAnswerKind;
use crate::core::inventory::Inventory;

/// What has come of asking a link's host for its inventory.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum HostReaction {
    /// It has sent one, which may be incomplete.
    Answered,
    /// The request has failed, but not by silence: the host has refused the login, for example.
    Failed,
    /// Nothing came back, or no request to it was planned.
    NotHeard,
    /// It was to be asked, but there is no migration key.
    NoKey,
    /// The hosts were asked, but drbd.conf names no host or several for this link. So it is not
    /// known whose answer to look up.
    NoDefiniteHost,
}

impl DependencyFacts<'_> {
    pub(super) fn reaction_of(&self, link: &DrbdLink<'_>) -> HostReaction {
        let Some(fleet) = self.fleet else {
            return HostReaction::NotHeard;
        };
        let Some(host) = link.host() else {
            return HostReaction::NoDefiniteHost;
        };
        match fleet.no_answer(host) {
            Some(no_answer) if no_answer.is_silence() => HostReaction::NotHeard,
            Some(no_answer) if no_answer.kind == NoAnswerKind::NoKey => HostReaction::NoKey,
            Some(_) => HostReaction::Failed,
            None if fleet.has_answered(host) => HostReaction::Answered,
            None => HostReaction::NotHeard,
        }
    }

    pub(super) fn inventory_of(&self, link: &DrbdLink<'_>) -> Option<&Inventory> {
        let mut inventories = self.fleet?.inventories().into_iter();
        inventories.find(|inventory| link.leads_to(&inventory.host))
    }

    /// The inventory of the link's host, if that could read everything.
    pub(super) fn complete_inventory_of(&self, link: &DrbdLink<'_>) -> Option<&Inventory> {
        self.inventory_of(link)
            .filter(|inventory| inventory.read_errors.is_empty())
    }
}
