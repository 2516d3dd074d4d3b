//! Finds the domUs on other hosts that depend on this one: if it went down, they would lose their
//! only good disk, or their quorum.
//!
//! Each DRBD resource here is judged by itself. Its *user* is the other host on which it is in use.
//! Its remaining hosts are the *third hosts*, which may *stand in* for this one with their disk or
//! their vote. For example, web runs on beta, whose own disk has failed. Then web depends on this
//! host, unless gamma has an UpToDate disk, is connected to beta, and stays up.
//!
//! The question can be answered from DRBD here alone, or after asking the other hosts. A third host
//! can stand in only once they were asked, so their answers usually shorten the list. They lengthen
//! it only by the domUs on hosts that DRBD is not connected to.
//!
//! A host that has sent no inventory is one of these:
//!
//! * *silent*: it has not reacted, or no request to it was planned. It may be down.
//! * *unasked*: it was to be asked, but there is no migration key. Nothing shows whether it is
//!   about to go down too.
//! * It has reacted, but with an error or by refusing the login. So it is up, at least for now.

use super::hosts::{AnswerStatus, Fleet, NoAnswer, NoAnswerKind};
use super::links::{DrbdLink, links};
use super::quorum::QuorumVotes;
use super::resync::is_in_resync;
use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::drbd::{Disk, Replica, ResourceConfig, Role};
use crate::core::inventory::Inventory;
use crate::core::message::Message;
use crate::core::names::{HostName, ResourceName, add_host};
use crate::msg;

/// A domU on another host that needs this one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Dependent {
    /// The domU; or the resource, if no config names it.
    pub name: String,
    /// Where it runs.
    pub host: String,
    pub need: Dependency,
    pub certainty: Certainty,
    /// The third hosts that cannot stand in for this one.
    unavailable_thirds: Vec<(String, Absence)>,
}

/// What a domU on another host needs this one for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dependency {
    OnlyDisk,
    /// The domU needs the disk here until the one on its own host has been filled.
    Resync,
    Quorum,
    /// The domU's host cannot be seen, over DRBD or ssh.
    Unknown,
}

/// How certain a dependency is, the most certain first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Certainty {
    Certain,
    /// The dependency exists if an unasked host with a disk goes down. A possible user that is up
    /// but could not be inspected has this certainty too, so that this host stays up for it.
    IfUnaskedHostGoes,
    /// The dependency exists if an unasked tiebreaker goes down. A tiebreaker need not be a Dom0,
    /// so this is no reason for this host to stay up.
    IfUnaskedTiebreakerGoes,
    /// The dependency exists only if a possible user that has given no sign of life is up. That
    /// host may be dead, so this is no reason for this host to stay up.
    IfSilentHostIsUp,
}

/// Why a third host cannot stand in for this one.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Absence {
    NotConnected,
    NotUpToDate,
    NoAnswer,
    NoKey,
    /// The host was emptied, or shuts down.
    MayGoDown(HostName),
}

/// DRBD on this host, and what other hosts have answered.
pub(crate) struct DependencyFacts<'a> {
    pub replicas: &'a [Replica],
    /// The resources as drbd.conf here defines them.
    pub files: &'a [ResourceConfig],
    /// For a dry run: the resources that will be in use on these hosts.
    pub planned_uses: &'a [(ResourceName, HostName)],
    /// The answers of the other hosts. `None`: no host was asked.
    pub fleet: Option<&'a Fleet>,
}

/// A resource here, and the link to the host that uses it.
struct RemoteUse<'a> {
    replica: &'a Replica,
    file: Option<&'a ResourceConfig>,
    /// The link to the host on which the resource is in use.
    user_link: &'a DrbdLink<'a>,
    user_evidence: UserEvidence<'a>,
    /// The links to all other hosts of the resource.
    third_links: Vec<&'a DrbdLink<'a>>,
}

/// What shows the state of the user's own disk.
#[derive(Clone, Copy)]
enum UserEvidence<'a> {
    /// DRBD's link from this host.
    Link,
    /// The user is not connected, and has shown this replica in its answer.
    OwnAnswer(&'a Replica),
}

/// The third hosts of a [`RemoteUse`], by whether its user can rely on them.
#[derive(Default)]
struct ThirdHostsOfUse<'a> {
    /// These can stand in for this host.
    staying: Vec<&'a DrbdLink<'a>>,
    /// These can stand in if they stay up, which is unknown.
    unasked: Vec<&'a DrbdLink<'a>>,
    /// The names of those that cannot, each with the reason.
    absent: Vec<(String, Absence)>,
}

impl DependencyFacts<'_> {
    /// The domUs that depend on this host, each once.
    pub(crate) fn dependents(&self) -> Vec<Dependent> {
        let mut candidates = Vec::new();
        for replica in self.replicas {
            let links = links(replica, self.file_of(replica));
            for link in &links {
                candidates.extend(self.dependent_behind(replica, link, &links));
            }
        }
        most_certain_of_each(candidates)
    }

    /// The domU that uses the resource at the other end of `link`, if it needs this host or may.
    fn dependent_behind(
        &self,
        replica: &Replica,
        link: &DrbdLink<'_>,
        all_links: &[DrbdLink<'_>],
    ) -> Option<Dependent> {
        let file = self.file_of(replica);
        let user_evidence = if self.is_user(replica, link) {
            UserEvidence::Link
        } else if link.is_connected() || !may_serve_others(replica, file) {
            // The host is connected and not Primary, or the resource here serves no other host.
            return None;
        } else if let Some(inventory) = self.complete_inventory_of(link) {
            // DRBD here does not show the host's role, but its answer does.
            let user_replica = inventory.replica(&replica.resource)?;
            if user_replica.role != Role::Primary {
                return None;
            }
            UserEvidence::OwnAnswer(user_replica)
        } else if replica.peer_is_primary() {
            // Nothing shows the host's role, but the domU is known to run on another one.
            return None;
        } else {
            return self.unconfirmed_user(&replica.resource, link);
        };
        self.dependent(&RemoteUse {
            replica,
            file,
            user_link: link,
            user_evidence,
            third_links: all_links.iter().filter(|other| *other != link).collect(),
        })
    }

    fn file_of(&self, replica: &Replica) -> Option<&ResourceConfig> {
        self.files
            .iter()
            .find(|file| file.resource == replica.resource)
    }

    /// Whether a host that is not connected may run a domU that needs this one. Only that host can
    /// tell.
    pub(crate) fn may_have_unconnected_dependents(&self) -> bool {
        self.replicas.iter().any(|replica| {
            let file = self.file_of(replica);
            !replica.is_connected() && may_serve_others(replica, file)
        })
    }

    /// The possible dependency of a host that is not connected and could not be inspected. `None`
    /// for a tiebreaker, and for a host that counts as dead.
    fn unconfirmed_user(&self, name: &ResourceName, link: &DrbdLink<'_>) -> Option<Dependent> {
        let mut dead = self.fleet?.here.dead_hosts.iter();
        if link.is_diskless || dead.any(|dead| link.leads_to(&dead.host)) {
            return None;
        }
        // Only a reaction shows that the host is up. None can come if no request could be sent,
        // for lack of a key or of one definite host name.
        let may_be_down =
            self.is_silent(link) || self.is_unasked_without_key(link) || link.host().is_none();
        Some(Dependent {
            name: self.name_of(name, link),
            host: link.display_name(),
            need: Dependency::Unknown,
            certainty: if may_be_down {
                Certainty::IfSilentHostIsUp
            } else {
                // The host is up and may run the domU, so this one stays up for it.
                Certainty::IfUnaskedHostGoes
            },
            unavailable_thirds: Vec::new(),
        })
    }

    /// The tiebreakers that DRBD reaches, and that a quorum may rest on.
    pub(crate) fn tiebreakers(&self) -> Vec<HostName> {
        let mut hosts = Vec::new();
        for replica in self.replicas {
            let file = self.file_of(replica);
            for link in links(replica, file) {
                if file.is_some_and(|file| file.quorum)
                    && link.is_diskless
                    && link.is_connected()
                    && let Some(host) = link.host()
                {
                    add_host(&mut hosts, host);
                }
            }
        }
        hosts
    }

    /// Whether the link's host uses the resource, or will after the planned migrations.
    fn is_user(&self, replica: &Replica, link: &DrbdLink<'_>) -> bool {
        let mut planned = self.planned_uses.iter();
        link.is_primary()
            || planned.any(|(name, to)| *name == replica.resource && link.leads_to(to))
    }

    /// The domU that uses this resource on another host, if it cannot do without this host.
    fn dependent(&self, remote_use: &RemoteUse<'_>) -> Option<Dependent> {
        let thirds = self.third_hosts(remote_use);
        let (need, certainty) = remote_use.most_certain_need(&thirds)?;
        let mut unavailable_thirds = thirds.absent;
        // The unasked hosts are named only if their answers could end the dependency.
        if certainty != Certainty::Certain {
            for link in &thirds.unasked {
                unavailable_thirds.push((link.display_name(), Absence::NoKey));
            }
        }
        Some(Dependent {
            name: self.name_of(&remote_use.replica.resource, remote_use.user_link),
            host: remote_use.user_link.display_name(),
            need,
            certainty,
            unavailable_thirds,
        })
    }

    fn third_hosts<'a>(&self, remote_use: &RemoteUse<'a>) -> ThirdHostsOfUse<'a> {
        let mut thirds = ThirdHostsOfUse::default();
        for &third in &remote_use.third_links {
            match self.absence(remote_use, third) {
                Some(absence) => thirds.absent.push((third.display_name(), absence)),
                None if self.is_unasked_without_key(third) => thirds.unasked.push(third),
                None => thirds.staying.push(third),
            }
        }
        thirds
    }

    /// Why the user of the resource cannot rely on that third host. `None` if nothing shows that.
    fn absence(&self, remote_use: &RemoteUse<'_>, third: &DrbdLink<'_>) -> Option<Absence> {
        let name = &remote_use.replica.resource;
        // What matters is the user's own link to the third host. If the user has not answered, the
        // link from here is taken instead.
        let link_from_user = self
            .inventory_of(remote_use.user_link)
            .and_then(|inventory| {
                let file = inventory
                    .configured
                    .iter()
                    .find(|file| file.resource == *name);
                let links = links(inventory.replica(name)?, file);
                links.into_iter().find(|link| link.hosts == third.hosts)
            });
        let link = link_from_user.as_ref().unwrap_or(third);
        if !link.is_connected() {
            return Some(Absence::NotConnected);
        }
        if !third.is_diskless && !link.is_up_to_date() {
            return Some(Absence::NotUpToDate);
        }
        if let Some(inventory) = self
            .inventory_of(third)
            .filter(|inventory| inventory.may_go_down)
        {
            return Some(Absence::MayGoDown(inventory.host.clone()));
        }
        // If the user is silent, nothing confirms that it reaches the third host as this one does.
        if self.is_silent(remote_use.user_link) {
            return Some(Absence::NoAnswer);
        }
        // A tiebreaker need not be a Dom0, nor have an sshd, so no answer is expected of it.
        (!third.is_diskless && self.has_no_usable_answer(third)).then_some(Absence::NoAnswer)
    }

    fn inventory_of(&self, link: &DrbdLink<'_>) -> Option<&Inventory> {
        let mut inventories = self.fleet?.inventories().into_iter();
        inventories.find(|inventory| link.leads_to(&inventory.host))
    }

    /// The inventory of the link's host, if that could read everything.
    fn complete_inventory_of(&self, link: &DrbdLink<'_>) -> Option<&Inventory> {
        self.inventory_of(link)
            .filter(|inventory| inventory.read_errors.is_empty())
    }

    /// Whether the link's host has not reacted, or no request to it was planned. Once the hosts
    /// were asked, a link without one definite host is not silent: it has no answer to look up.
    fn is_silent(&self, link: &DrbdLink<'_>) -> bool {
        // Without a fleet, no request to any host was planned.
        let Some(fleet) = self.fleet else { return true };
        link.host().is_some_and(|host| {
            fleet.answer_status(host) == AnswerStatus::NotAsked
                || fleet.no_answer(host).is_some_and(NoAnswer::is_silence)
        })
    }

    /// Whether the link's host was silent, or has reacted without an inventory.
    fn has_no_usable_answer(&self, link: &DrbdLink<'_>) -> bool {
        match self.no_answer(link) {
            // An unasked host only makes the dependency less certain, see `most_certain_need`.
            Some(no_answer) if no_answer.kind == NoAnswerKind::NoKey => false,
            // Even a host that refuses the login, or gives an error, may be half way through its
            // shutdown.
            Some(_) => true,
            None => self.is_silent(link),
        }
    }

    fn is_unasked_without_key(&self, link: &DrbdLink<'_>) -> bool {
        self.no_answer(link)
            .is_some_and(|no_answer| no_answer.kind == NoAnswerKind::NoKey)
    }

    fn no_answer(&self, link: &DrbdLink<'_>) -> Option<&NoAnswer> {
        self.fleet?.no_answer(link.host()?)
    }

    /// The name to report: the domU that has the resource in its config, or else the resource.
    /// A shared resource belongs to no single domU, and is reported as `DRBD name`.
    fn name_of(&self, name: &ResourceName, user: &DrbdLink<'_>) -> String {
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

/// Whether another host may use this resource. While it is Primary here, that is only possible if
/// it is shared.
fn may_serve_others(replica: &Replica, file: Option<&ResourceConfig>) -> bool {
    let is_shared = file.is_some_and(|file| file.options.two_primaries);
    replica.is_up() && (replica.role != Role::Primary || is_shared)
}

impl RemoteUse<'_> {
    /// What the user needs this host for, if anything. The more of the unasked hosts can stay up
    /// without ending that need, the more certain it is.
    fn most_certain_need(&self, thirds: &ThirdHostsOfUse<'_>) -> Option<(Dependency, Certainty)> {
        let mut staying = thirds.staying.clone();
        // If the third hosts that are known to stay are enough, there is no dependency.
        let despite_known = self.need_despite(&staying)?;
        staying.extend(thirds.unasked.iter().filter(|link| link.is_diskless));
        let despite_tiebreakers = self.need_despite(&staying);
        staying.extend(thirds.unasked.iter().filter(|link| !link.is_diskless));
        let despite_all = self.need_despite(&staying);
        Some(match (despite_all, despite_tiebreakers) {
            (Some(need), _) => (need, Certainty::Certain),
            (None, Some(need)) => (need, Certainty::IfUnaskedHostGoes),
            (None, None) => (despite_known, Certainty::IfUnaskedTiebreakerGoes),
        })
    }

    /// Why the host that uses the resource still needs this one, if these third hosts stay up.
    fn need_despite(&self, staying: &[&DrbdLink<'_>]) -> Option<Dependency> {
        let has_other_disk = staying.iter().any(|link| !link.is_diskless);
        if !has_other_disk && let Some(need) = self.need_of_data() {
            return Some(need);
        }
        if !self.keeps_quorum_with(staying) {
            return Some(Dependency::Quorum);
        }
        None
    }

    /// The dependency of a user whose own disk is not UpToDate, while the one here has data for it.
    fn need_of_data(&self) -> Option<Dependency> {
        if let UserEvidence::OwnAnswer(user_replica) = self.user_evidence {
            // The user is not connected, so the data here may be old. It counts all the same, as
            // long as a domU could start from it.
            let has_data = !self
                .replica
                .volumes
                .iter()
                .any(|volume| volume.disk.is_unusable());
            return (has_data && !user_replica.is_up_to_date()).then_some(Dependency::OnlyDisk);
        }
        let is_good_here = |number: u32| {
            let mut volumes = self.replica.volumes.iter();
            volumes.any(|volume| volume.number == number && volume.disk == Disk::UpToDate)
        };
        let mut user_volumes = self.user_link.peer?.volumes.iter();
        let volume = user_volumes.find(|v| v.disk != Disk::UpToDate && is_good_here(v.number))?;
        Some(if is_in_resync(volume) {
            Dependency::Resync
        } else {
            Dependency::OnlyDisk
        })
    }

    /// Whether the user keeps its quorum if only these third hosts stay. This host counts as lost,
    /// not as shut down cleanly.
    fn keeps_quorum_with(&self, staying: &[&DrbdLink<'_>]) -> bool {
        let Some(file) = self.file.filter(|file| file.quorum) else {
            return true;
        };
        let mut votes = QuorumVotes::default();
        let this_host_stays = false;
        votes.add(file.has_diskless_volume(), this_host_stays);
        for third in &self.third_links {
            votes.add(third.is_diskless, staying.contains(third));
        }
        // The user's own vote is that of its disk, and counts only while that is UpToDate. A user
        // without a disk is no tiebreaker for itself.
        if !self.user_link.is_diskless {
            let is_up_to_date = match self.user_evidence {
                UserEvidence::OwnAnswer(user_replica) => user_replica.is_up_to_date(),
                UserEvidence::Link => self.user_link.is_up_to_date(),
            };
            votes.add(self.user_link.is_diskless, is_up_to_date);
        }
        votes.keeps_quorum()
    }
}

impl Dependent {
    /// Whether the dependency is certain enough that this host must stay up for it.
    pub(crate) fn keeps_host_up(&self) -> bool {
        self.certainty < Certainty::IfUnaskedTiebreakerGoes
    }

    /// What the domU needs this host for, with advice.
    pub(crate) fn note(&self) -> Note {
        let host = &self.host;
        let mut what = match self.need {
            Dependency::Unknown => msg!(
                "may need this host: {} is not connected, and cannot be asked",
                host
            ),
            _ if self.certainty != Certainty::Certain => {
                msg!("runs on {}, and may need this host", host)
            }
            Dependency::OnlyDisk => msg!(
                "runs on {}, and needs this host for its only good disk",
                host
            ),
            Dependency::Resync => msg!(
                "runs on {}, and needs this host until its resync has finished",
                host
            ),
            Dependency::Quorum => msg!("runs on {}, and needs this host for its quorum", host),
        };
        let mut advice = Vec::new();
        for (third, absence) in &self.unavailable_thirds {
            what += msg!("; {}", absence.describe(third));
            if let Absence::MayGoDown(third) = absence {
                let command = OwnCommand::ReverseEvacuated.to_string();
                advice.push(Advice::If(msg!("{} stays up", third), command).on(third));
            }
            if *absence == Absence::NoKey {
                let setup = OwnCommand::Setup(third.as_str()).to_string();
                advice.push(Advice::If(msg!("{} is a Dom0", third), setup));
            }
        }
        if advice.is_empty() {
            advice.push(OwnCommand::StatusOfFleet.as_see());
        }
        Note::new(what, advice)
    }
}

impl Absence {
    fn describe(&self, host: &str) -> Message {
        match self {
            Absence::NotConnected => msg!("{} is not connected", host),
            Absence::NotUpToDate => msg!("the disk on {} is not UpToDate", host),
            Absence::NoAnswer => msg!("cannot check whether {} can stand in", host),
            Absence::NoKey => msg!(
                "without a migration key, {} cannot be asked whether it stays up",
                host
            ),
            Absence::MayGoDown(_) => msg!("{} is about to go down", host),
        }
    }
}
