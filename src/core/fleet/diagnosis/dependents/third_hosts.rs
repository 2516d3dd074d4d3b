//! Finds the third hosts of a resource that can stand in for this host, so that the resource's user
//! can rely on them instead.

use super::answers::HostReaction;
use super::{DependencyFacts, RemoteUse};
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::msg;

/// The third hosts of a [`RemoteUse`], by whether its user can rely on them.
#[derive(Default)]
pub(super) struct ThirdHostsOfUse<'a> {
    /// These can stand in for this host.
    pub staying: Vec<&'a DrbdLink<'a>>,
    /// These can stand in if they stay up. There is no migration key to ask them about that.
    pub without_key: Vec<&'a DrbdLink<'a>>,
    /// For each of those that cannot stand in, why not.
    pub unavailable: Vec<Note>,
}

impl DependencyFacts<'_> {
    pub(super) fn third_hosts<'a>(&self, remote_use: &RemoteUse<'a>) -> ThirdHostsOfUse<'a> {
        let mut thirds = ThirdHostsOfUse::default();
        for &third in &remote_use.third_links {
            if let Some(why) = self.why_unavailable(remote_use, third) {
                thirds.unavailable.push(why);
            } else if self.reaction_of(third) == HostReaction::NoKey {
                thirds.without_key.push(third);
            } else {
                thirds.staying.push(third);
            }
        }
        thirds
    }

    /// Why the user of the resource cannot rely on that third host. `None` if nothing shows that.
    fn why_unavailable(&self, remote_use: &RemoteUse<'_>, third: &DrbdLink<'_>) -> Option<Note> {
        let (name, is_tiebreaker) = (third.display_name(), third.is_diskless);
        // What matters is the user's own link to the third host. If no answer of the user shows
        // that, the link from here is taken instead.
        let link_from_user = self.link_from_user(remote_use, third);
        let link = link_from_user.as_ref().unwrap_or(third);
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
        // Without a word from the user, nothing confirms that it reaches the third host as this one
        // does. So no third host stands in before the hosts were asked.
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

    /// The user's own link to that third host, if its answer shows one.
    fn link_from_user(
        &self,
        remote_use: &RemoteUse<'_>,
        third: &DrbdLink<'_>,
    ) -> Option<DrbdLink<'_>> {
        let name = &remote_use.replica.resource;
        let inventory = self.inventory_of(remote_use.user_link)?;
        let configured = inventory.resource_config(name);
        let mut links_of_user = links(inventory.replica(name)?, configured).into_iter();
        links_of_user.find(|link| link.hosts == third.hosts)
    }
}
