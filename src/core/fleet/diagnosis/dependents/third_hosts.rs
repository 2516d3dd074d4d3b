//! Finds the hosts on which a domU elsewhere could rely if this host went down.
//!
//! Say that this host is alpha, and that web runs on beta, with a resource that gamma has too. Beta
//! is *the domU's host*, which [`RemoteUse`] calls the resource's user, and gamma is a *third
//! host*. Gamma can take over alpha's part, with its disk or its vote for the quorum, if:
//!
//! 1. DRBD on beta is connected to it,
//! 2. its disk is UpToDate, unless it is a tiebreaker, which has none,
//! 3. it has not said that it is about to go down,
//! 4. something was heard from beta over ssh, and gamma has answered too, unless it is a
//!    tiebreaker.

use super::answers::HostReaction;
use super::{DependencyFacts, RemoteUse};
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::msg;

/// The third hosts of one resource, by whether the domU's host can rely on them.
#[derive(Default)]
pub(super) struct ThirdHostsOfUse<'a> {
    /// These can take over this host's part, and nothing says that they will go down.
    pub staying: Vec<&'a DrbdLink<'a>>,
    /// These can take it over if they stay up. There is no migration key to ask them about that.
    pub without_key: Vec<&'a DrbdLink<'a>>,
    /// For each of those that cannot take it over, why not.
    pub unavailable: Vec<Note>,
}

impl DependencyFacts<'_> {
    /// Sorts the third hosts of a resource by whether the domU's host can rely on them.
    pub(super) fn third_hosts<'a>(&self, remote_use: &RemoteUse<'a>) -> ThirdHostsOfUse<'a> {
        let mut sorted = ThirdHostsOfUse::default();
        for &third in &remote_use.third_links {
            if let Some(why) = self.why_unavailable(remote_use, third) {
                sorted.unavailable.push(why);
            } else if self.reaction_of(third) == HostReaction::NoKey {
                sorted.without_key.push(third);
            } else {
                sorted.staying.push(third);
            }
        }
        sorted
    }

    /// Why the domU's host cannot rely on that third host. `None` if nothing shows that.
    fn why_unavailable(&self, remote_use: &RemoteUse<'_>, third: &DrbdLink<'_>) -> Option<Note> {
        let name = third.display_name();
        let is_tiebreaker = third.is_diskless;
        // What matters is the link between the domU's host and the third host. If no answer of the
        // domU's host shows that, the link from here is taken instead.
        let link_from_domu_host = self.link_from_domu_host(remote_use, third);
        let link = link_from_domu_host.as_ref().unwrap_or(third);
        if !link.is_connected() {
            return Some(msg!("{} is not connected", name).into());
        }
        if !is_tiebreaker && !link.is_up_to_date() {
            return Some(msg!("the disk on {} is not UpToDate", name).into());
        }
        if let Some(inventory) = self.inventory_of(third)
            && inventory.may_go_down
        {
            let reverse =
                OwnCommand::ReverseEvacuated.as_fix_if(msg!("{} stays up", inventory.host));
            let what = msg!("{} is about to go down", name);
            return Some(Note::new(what, [reverse.on(&inventory.host)]));
        }
        let not_confirmed = Note::from(msg!("cannot check whether {} can stand in", name));
        // Without a word from the domU's host, nothing confirms that it reaches the third host as
        // this one does. So no third host counts before the hosts were asked.
        if self.reaction_of(remote_use.user_link) == HostReaction::NotHeard {
            return Some(not_confirmed);
        }
        // A tiebreaker need not be a Dom0, nor have an sshd, so no answer is expected of it.
        if is_tiebreaker {
            return None;
        }
        match self.reaction_of(third) {
            // Even a host that refuses the login, or gives an error, may be half way through its
            // shutdown.
            HostReaction::NotHeard | HostReaction::Failed => Some(not_confirmed),
            // This only makes the dependency less certain: see `ThirdHostsOfUse::without_key`.
            HostReaction::NoKey => None,
            // No answer says that it may go down.
            HostReaction::Answered | HostReaction::NoDefiniteHost => None,
        }
    }

    /// The link to that third host as the domU's host has it, if its answer shows one.
    fn link_from_domu_host(
        &self,
        remote_use: &RemoteUse<'_>,
        third: &DrbdLink<'_>,
    ) -> Option<DrbdLink<'_>> {
        let name = &remote_use.replica.resource;
        let inventory = self.inventory_of(remote_use.user_link)?;
        let configured = inventory.resource_config(name);
        let mut links_there = links(inventory.replica(name)?, configured).into_iter();
        links_there.find(|link| link.hosts == third.hosts)
    }
}
