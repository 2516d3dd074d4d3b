//! Finds the domUs on other hosts that depend on this one: if it went down, they would lose their
//! only good disk, or their quorum.
//!
//! Each DRBD resource here is judged by itself. Its *user* is the other host on which it is in use.
//! Its remaining hosts are the *third hosts*, which may *stand in* for this one with their disk or
//! their vote. For example, web runs on beta, whose own disk has failed. Then web depends on this
//! host, unless gamma has an UpToDate disk, is connected to beta, and stays up.
//!
//! There are three steps for each resource:
//!
//! 1. This file finds its user.
//! 2. [`third_hosts`] finds the third hosts that can stand in.
//! 3. [`need`] decides whether the user still needs this host. If so, the result is a
//!    [`Dependent`].
//!
//! The question can be answered from DRBD here alone, or after asking the other hosts. A third host
//! can stand in only once they were asked, so their answers usually shorten the list. They lengthen
//! it only by the domUs on hosts that DRBD is not connected to.

mod answers;
mod dependent;
mod need;
mod third_hosts;

pub(crate) use self::dependent::{Certainty, Dependency, Dependent};

use self::answers::HostReaction;
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::fleet::model::Fleet;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{HostName, ResourceName, unique};
use crate::msg;

/// DRBD on this host, and what other hosts have answered.
pub(crate) struct DependencyFacts<'a> {
    pub replicas: &'a [Replica],
    /// The resources as drbd.conf here defines them.
    pub configured: &'a [ResourceConfig],
    /// For a dry run: the resources that will be in use on these hosts.
    pub planned_uses: &'a [(ResourceName, HostName)],
    /// The answers of the other hosts. `None`: no host was asked.
    pub fleet: Option<&'a Fleet>,
}

/// A resource here that is in use on another host.
struct RemoteUse<'a> {
    replica: &'a Replica,
    /// The resource as drbd.conf here defines it.
    configured: Option<&'a ResourceConfig>,
    /// The link to the host on which the resource is in use.
    user_link: &'a DrbdLink<'a>,
    /// The replica in the user's answer, if it is not connected. Otherwise the link shows its disk.
    unconnected_replica: Option<&'a Replica>,
    /// The links to all other hosts of the resource.
    third_links: Vec<&'a DrbdLink<'a>>,
}

/// Whether the host at the other end of a link uses the resource.
enum UseByHost<'a> {
    ShownByLink,
    /// The host is not connected, and has shown this replica in its answer.
    ShownByAnswer(&'a Replica),
    NotInUse,
    /// DRBD is not connected to the host, and no complete answer of it shows its role.
    Unknown,
}

impl DependencyFacts<'_> {
    /// The domUs that depend on this host, each once.
    pub(crate) fn dependents(&self) -> Vec<Dependent> {
        let mut found = Vec::new();
        for replica in self.replicas {
            let all_links = links(replica, self.configured_of(replica));
            for link in &all_links {
                found.extend(self.dependent_behind(replica, link, &all_links));
            }
        }
        most_certain_of_each(found)
    }

    /// Whether a host that is not connected may run a domU that needs this one. Only that host can
    /// tell.
    pub(crate) fn may_have_unconnected_dependents(&self) -> bool {
        self.replicas.iter().any(|replica| {
            !replica.is_connected() && may_serve_others(replica, self.configured_of(replica))
        })
    }

    /// The tiebreakers that DRBD reaches, and that a quorum may rest on.
    pub(crate) fn tiebreakers(&self) -> Vec<HostName> {
        let mut hosts = Vec::new();
        for replica in self.replicas {
            let configured = self.configured_of(replica);
            for link in links(replica, configured) {
                if configured.is_some_and(|configured| configured.quorum)
                    && link.is_diskless
                    && link.is_connected()
                    && let Some(host) = link.host()
                {
                    hosts.push(host.clone());
                }
            }
        }
        unique(hosts)
    }

    /// The domU on the link's host that needs this replica, or may.
    fn dependent_behind(
        &self,
        replica: &Replica,
        link: &DrbdLink<'_>,
        all_links: &[DrbdLink<'_>],
    ) -> Option<Dependent> {
        let unconnected_replica = match self.use_by_host(replica, link) {
            UseByHost::ShownByLink => None,
            UseByHost::ShownByAnswer(there) => Some(there),
            UseByHost::NotInUse => return None,
            UseByHost::Unknown => return self.dependent_on_unseen_host(&replica.resource, link),
        };
        self.dependent_on_user(&RemoteUse {
            replica,
            configured: self.configured_of(replica),
            user_link: link,
            unconnected_replica,
            third_links: all_links.iter().filter(|other| *other != link).collect(),
        })
    }

    /// Whether the link's host uses the resource, or will after the planned migrations.
    fn use_by_host(&self, replica: &Replica, link: &DrbdLink<'_>) -> UseByHost<'_> {
        if link.is_primary() || self.is_use_planned(&replica.resource, link) {
            return UseByHost::ShownByLink;
        }
        // DRBD here would show a connected host as Primary.
        if link.is_connected() || !may_serve_others(replica, self.configured_of(replica)) {
            return UseByHost::NotInUse;
        }
        // DRBD here does not show the host's role, but its answer does.
        if let Some(inventory) = self.complete_inventory_of(link) {
            return match inventory.replica(&replica.resource) {
                Some(there) if there.role == Role::Primary => UseByHost::ShownByAnswer(there),
                _ => UseByHost::NotInUse,
            };
        }
        // Nothing shows the host's role, but the domU is known to run on another one.
        if replica.peer_is_primary() {
            return UseByHost::NotInUse;
        }
        UseByHost::Unknown
    }

    fn is_use_planned(&self, resource: &ResourceName, link: &DrbdLink<'_>) -> bool {
        let mut planned = self.planned_uses.iter();
        planned.any(|(name, to)| name == resource && link.leads_to(to))
    }

    /// The domU that has the resource on its user, if it cannot do without this host.
    fn dependent_on_user(&self, remote_use: &RemoteUse<'_>) -> Option<Dependent> {
        let thirds = self.third_hosts(remote_use);
        let (need, certainty) = remote_use.need_and_certainty(&thirds)?;
        let mut unavailable_thirds = thirds.unavailable;
        // The hosts without a key are named only if their answers could end the dependency.
        if certainty != Certainty::Certain {
            let has_narrow_keys = self.fleet.is_some_and(|it| it.here.has_narrow_keys);
            for link in &thirds.without_key {
                let third = link.display_name();
                let what = msg!(
                    "without a migration key, {} cannot be asked whether it stays up",
                    third
                );
                let setup = OwnCommand::for_missing_key(&third, has_narrow_keys);
                let setup = setup.as_fix_if(msg!("{} is a Dom0", third));
                unavailable_thirds.push(Note::new(what, [setup]));
            }
        }
        Some(Dependent {
            name: self.name_to_report(&remote_use.replica.resource, remote_use.user_link),
            host: remote_use.user_link.display_name(),
            need,
            certainty,
            unavailable_thirds,
        })
    }

    /// The domU that may run on a host whose role neither DRBD nor an answer shows. Such a host is
    /// only reported after the other hosts were asked.
    fn dependent_on_unseen_host(
        &self,
        resource: &ResourceName,
        link: &DrbdLink<'_>,
    ) -> Option<Dependent> {
        let mut dead_hosts = self.fleet?.here.dead_hosts.iter();
        // A tiebreaker, or a host that counts as dead, is taken to run no domU.
        if link.is_diskless || dead_hosts.any(|dead| link.leads_to(&dead.host)) {
            return None;
        }
        let certainty = match self.reaction_of(link) {
            // The host is up, and may run the domU.
            HostReaction::Answered | HostReaction::Failed => Certainty::HostNotInspected,
            // Nothing shows that the host is up.
            HostReaction::NotHeard | HostReaction::NoKey | HostReaction::NoDefiniteHost => {
                Certainty::HostMayBeDown
            }
        };
        Some(Dependent {
            name: self.name_to_report(resource, link),
            host: link.display_name(),
            need: Dependency::Unknown,
            certainty,
            unavailable_thirds: Vec::new(),
        })
    }

    /// The replica's resource as drbd.conf here defines it.
    fn configured_of(&self, replica: &Replica) -> Option<&ResourceConfig> {
        let mut resources = self.configured.iter();
        resources.find(|configured| configured.resource == replica.resource)
    }

    /// The domU that has the resource in its config, on the user or here, or else the resource.
    /// A shared resource belongs to no single domU, and is reported as `DRBD name`.
    fn name_to_report(&self, name: &ResourceName, user: &DrbdLink<'_>) -> String {
        let here = self.fleet.map(|fleet| &fleet.here);
        let inventories = self.inventory_of(user).into_iter().chain(here);
        let mut configs = inventories.flat_map(|inventory| &inventory.configs);
        let is_shared = configs
            .clone()
            .any(|config| config.shared_resources.contains(name));
        match configs.find(|config| config.resources.contains(name)) {
            Some(config) => config.domu.to_string(),
            None if is_shared => format!("DRBD {name}"),
            None => name.to_string(),
        }
    }
}

/// Keeps each domU once, with its most certain dependency. A host that could not be inspected is
/// kept once, not for each of its domUs.
fn most_certain_of_each(mut candidates: Vec<Dependent>) -> Vec<Dependent> {
    candidates.sort_by_key(|dependent| dependent.certainty);
    let mut found: Vec<Dependent> = Vec::new();
    for dependent in candidates {
        let is_same = |other: &Dependent| {
            let are_both_unknown =
                other.need == Dependency::Unknown && dependent.need == Dependency::Unknown;
            other.name == dependent.name || (are_both_unknown && other.host == dependent.host)
        };
        if !found.iter().any(is_same) {
            found.push(dependent);
        }
    }
    found
}

/// Whether another host may use this replica. While it is Primary here, that is only possible if it
/// is shared.
fn may_serve_others(replica: &Replica, configured: Option<&ResourceConfig>) -> bool {
    let is_shared = configured.is_some_and(|configured| configured.options.two_primaries);
    replica.is_up() && (replica.role != Role::Primary || is_shared)
}
