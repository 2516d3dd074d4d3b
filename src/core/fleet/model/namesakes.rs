//! Tells two guests of one name apart. They are *namesakes* if they have different homes, and no
//! disk in common. Either sign alone fits one guest: its entry may be in two tables, or a config
//! may be out of date.
//!
//! A [`Domu`] is the guest of this host, or else that of the first host that has one.

use super::{DiskOnHost, Domu, DomuOnHost, Fleet};
use crate::core::placement::{Placement, runner_passes_for_home};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, join};
use crate::core::storage::all_resources_of;
use crate::core::storage::volumes::{first_not_in, written_shared_volumes};
use crate::core::stored::domu_list::ListedDomu;
use crate::core::stored::remembered_fleet::OwnGuest;
use crate::core::view::DomuView;
use crate::msg;

/// Another guest with a domU's name, on one host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Namesake {
    pub host: HostName,
    pub resources: Vec<ResourceName>,
    /// It has a domain on that host.
    pub has_domain: bool,
}

impl Namesake {
    /// The guest of `other`, if it is not the one that `one` has under that name.
    pub(crate) fn on_other_host(one: &DomuView, other: &DomuView) -> Option<Namesake> {
        separate(&mut [DomuOnHost::of(one), DomuOnHost::of(other)], None).pop()
    }

    pub(crate) fn describe(&self) -> Message {
        let resources = join(&self.resources, ", ");
        if self.has_domain {
            msg!(
                "{} runs another domU of this name, on DRBD {}",
                self.host,
                resources
            )
        } else {
            msg!(
                "{} has another domU of this name, on DRBD {}",
                self.host,
                resources
            )
        }
    }

    pub(crate) fn advice() -> Advice {
        Advice::Do(msg!("Rename or remove one of them."))
    }
}

/// Takes the namesakes out of `hosts`, and returns them.
pub(in crate::core::fleet) fn separate(
    hosts: &mut [DomuOnHost<'_>],
    fleet: Option<&Fleet>,
) -> Vec<Namesake> {
    let first = hosts.iter().find(|on| !resources_of(on).is_empty());
    let Some(first) = first.cloned() else {
        return Vec::new();
    };
    let is_other = |on: &DomuOnHost<'_>| {
        has_only_other_disks(&first, on)
            && !runs_on_old_copy(on, &first, fleet)
            && !runs_on_old_copy(&first, on, fleet)
    };
    let (with_other_disks, rest): (Vec<usize>, Vec<usize>) =
        (0..hosts.len()).partition(|&at| is_other(&hosts[at]));
    if with_other_disks.is_empty() {
        return Vec::new();
    }
    let own: Vec<_> = rest.iter().map(|&at| hosts[at].clone()).collect();
    let mut namesakes = Vec::new();
    for at in with_other_disks {
        let on = &hosts[at];
        if has_other_home(on, &own) {
            namesakes.push(Namesake {
                host: on.host.clone(),
                resources: resources_of(on).into_iter().cloned().collect(),
                has_domain: !on.domains.is_empty(),
            });
            hosts[at] = on.without_domu();
        }
    }
    // The one that runs matters most.
    namesakes.sort_by_key(|namesake| !namesake.has_domain);
    namesakes
}

/// Whether `one` runs the guest of `other` on a replica that `disk move` has given up. It has a home
/// of its own there, and DRBD no longer joins the two disks.
fn runs_on_old_copy(one: &DomuOnHost<'_>, other: &DomuOnHost<'_>, fleet: Option<&Fleet>) -> bool {
    let mut common = resources_of(one);
    common.retain(|name| resources_of(other).contains(name));
    let inventories = fleet.into_iter().flat_map(Fleet::inventories);
    let mut records = inventories.flat_map(|it| &it.former_replicas);
    !one.domains.is_empty()
        && records.any(|it| common.iter().any(|name| it.is_old_copy(name, one.host)))
}

/// Whether the guest on `other` has another home than the one that the hosts `own` have.
fn has_other_home(other: &DomuOnHost<'_>, own: &[DomuOnHost<'_>]) -> bool {
    // A guessed home must not hide that a domU runs twice.
    let both_exist = !other.domains.is_empty() && own.iter().any(|on| !on.domains.is_empty());
    let home_of = if both_exist { home_by_files } else { home_by };
    match (home_of(own), home_of(std::slice::from_ref(other))) {
        (Some(home), Some(other_home)) => home != other_home,
        _ => false,
    }
}

/// The home of the guest that these hosts have, or a guess if no file names one.
fn home_by(hosts: &[DomuOnHost<'_>]) -> Option<HostName> {
    let is_own = |on: &&DomuOnHost<'_>| {
        on.domain().is_some() && runner_passes_for_home(&on.records(), on.has_config_for_boot)
    };
    home_by_files(hosts).or_else(|| hosts.iter().find(is_own).map(|on| on.host.clone()))
}

fn home_by_files(hosts: &[DomuOnHost<'_>]) -> Option<HostName> {
    let records: Vec<_> = hosts.iter().map(|on| on.records()).collect();
    let placement = Placement::resolve(&records);
    placement.home_name(hosts.first()?.host).cloned()
}

/// The resources that the host itself knows as the domU's. A view also has the replicas that
/// were named in the request for it, so there only the disks count.
fn resources_of<'a>(on: &DomuOnHost<'a>) -> Vec<&'a ResourceName> {
    match on.view {
        Some(view) => all_resources_of(view.disks.iter().as_slice()),
        None => on.disks.iter().map(|disk| disk.name()).collect(),
    }
}

/// Whether `other` has disks on DRBD under the domU's name, and none is a disk of `one`.
fn has_only_other_disks(one: &DomuOnHost<'_>, other: &DomuOnHost<'_>) -> bool {
    let (own, others) = (resources_of(one), resources_of(other));
    if others.is_empty() || one.host == other.host {
        return false;
    }
    let is_common = |name: &&ResourceName| match one.disk(name) {
        // Two pairs of hosts can each have a resource of this name.
        Some(disk) if !disk.may_be_on(other.host) => false,
        Some(disk) if disk.is_shared() => own.contains(name) && may_have_same_volume(one, other),
        _ => own.contains(name),
    };
    !others.iter().any(is_common)
}

/// Whether the two may use the same volume of a shared resource. Only views can rule that out.
fn may_have_same_volume(one: &DomuOnHost<'_>, other: &DomuOnHost<'_>) -> bool {
    let [own, others] = [one, other].map(|on| match on.view {
        Some(view) => written_shared_volumes(view.disks.iter().as_slice()),
        None => Vec::new(),
    });
    let is_common = |volume| first_not_in(std::slice::from_ref(volume), &others).is_none();
    own.is_empty() || others.is_empty() || own.iter().any(is_common)
}

impl Domu<'_> {
    /// Tells the namesakes apart in a domU that was made from views. A recovery does not do
    /// that, because Xen would confuse the two domains all the same.
    pub(crate) fn without_namesakes(mut self) -> Self {
        let namesakes = separate(&mut self.hosts, self.fleet);
        Domu {
            namesakes,
            ..Domu::new(self.name, self.hosts, self.fleet)
        }
    }

    /// Whether it runs on none of the disks of its config here. Without a home of its own, that
    /// config may be out of date, or be that of a new guest.
    pub(crate) fn runs_on_other_disks(&self) -> bool {
        let runner = self.current_host();
        runner.is_some_and(|runner| has_only_other_disks(runner, self.here()))
    }

    pub(crate) fn has_namesake_on(&self, host: &HostName) -> bool {
        self.namesakes.iter().any(|namesake| namesake.host == *host)
    }

    /// Why a domU that is down is neither started nor stopped while a namesake runs. That may be
    /// the same system, moved to other disks, which only the operator can tell.
    pub(crate) fn running_namesake_note(&self) -> Option<Note> {
        if self.current_host().is_some() {
            return None;
        }
        let running = self.namesakes.iter().find(|namesake| namesake.has_domain)?;
        Some(Note::new(running.describe(), [Namesake::advice()]))
    }

    /// A host without an answer that has started a guest of this name on other disks than `on` has.
    pub(crate) fn silent_host_with_its_name(&self, on: &DomuOnHost<'_>) -> Option<&HostName> {
        let fleet = self
            .fleet
            .filter(|it| it.missing_hosts().next().is_some())?;
        let guest = OwnGuest {
            name: &self.name,
            resources: resources_of(on).into_iter().cloned().collect(),
            disk_hosts: on.links().flat_map(|link| link.hosts.clone()).collect(),
        };
        let remembered = &fleet.here.remembered;
        let host = remembered.host_with_new_namesake(on.host, &guest, |_| false)?;
        fleet.is_missing(host).then_some(host)
    }

    /// Whether the record in the list of `sender` is that of a namesake.
    pub(in crate::core::fleet) fn is_namesake_in_list(
        &self,
        sender: &HostName,
        listed: &ListedDomu,
    ) -> bool {
        let resources: Vec<_> = self.disks().map(DiskOnHost::name).collect();
        // A guest that runs on other disks does not stand in for the listed one, whoever its home is.
        let runner = self.current_host();
        let is_other = runner.is_some_and(|it| it.host != sender && !it.disks.is_empty())
            || home_by(&self.hosts).is_some_and(|home| home != *sender);
        listed.is_from_home() && !listed.has_any_of(&resources) && is_other
    }
}
