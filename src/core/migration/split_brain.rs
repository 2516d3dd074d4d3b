//! Describes resources that are StandAlone, which may be split brains, and advises what to type.
//! The input is the snapshots of the two hosts of a migration, or of this host alone. The result is
//! a [`ResourceProblem`] for each resource.
//!
//! The two hosts are the **ends** of the connection. A split brain is resolved by discarding the
//! changes of one end, the **loser**, which then gets the data of the other, the **keeper**.
//!
//! * [`standalone_problems`] goes through the resources of a domU.
//! * [`split_between_two`] advises on one resource that is StandAlone between the two ends.
//! * [`discard_on`] spells out the commands that discard the loser's changes.
//! * [`third_hosts`] advises on a resource that is StandAlone towards a third host (DRBD 9).

mod third_hosts;

pub(crate) use self::third_hosts::{disconnected_third_problem, standalone_replica_problem};

use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::drbd::connect::{
    self, ConnectIntent, ConnectRefusal, LinkEnd, guard_connect_advice, may_connect,
};
use crate::core::drbd::{Connection, DrbdVersion, Peer, ResourceConfig};
use crate::core::fleet::{DiskOnHost, DomuOnHost, DrbdLink, is_useless_migration_domain};
use crate::core::message::Message;
use crate::core::migration::by_hand::recover_afterwards;
use crate::core::migration::{Migration, is_promoted_early};
use crate::core::names::{DomuName, HostName, ResourceName, unique};
use crate::core::snapshot::{DomainNameKind, DomuSnapshot, ResourceSnapshot};
use crate::core::storage::shared::SharedSplitBrain;
use crate::msg;

/// A resource that is StandAlone or may have a split brain, with the advice for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ResourceProblem {
    pub resource: ResourceName,
    pub what: Message,
    pub advice: Vec<Advice>,
}

/// Returns the advice to be typed on `host`, which is a name as DRBD has it.
fn advice_on(host: &str, advice: Advice) -> Advice {
    match host.parse() {
        Ok(host) => advice.on(&host),
        Err(_) => Advice::Do(msg!("On {}: {}", host, advice)),
    }
}

/// The replica's connections to that host, or all of them if none is known to lead there.
fn peers_towards<'a>(resource: &'a ResourceSnapshot, host: &HostName) -> Vec<&'a Peer> {
    let links = resource.links_towards(host);
    links.iter().filter_map(|link| link.peer).collect()
}

/// Whether the resource is StandAlone towards that host.
pub(crate) fn is_standalone(resource: &ResourceSnapshot, host: &HostName) -> bool {
    peers_towards(resource, host)
        .iter()
        .any(|p| p.connection == Connection::StandAlone)
}

/// Whether the resource is StandAlone on one of the two hosts towards the other.
pub(crate) fn is_either_standalone(
    name: &ResourceName,
    here: &DomuSnapshot,
    there: &DomuSnapshot,
) -> bool {
    let mut ends = [(here, there), (there, here)].into_iter();
    ends.any(|(end, other)| {
        let resource = end.replica(name);
        resource.is_some_and(|resource| is_standalone(resource, &other.host))
    })
}

/// Whether the resource is connected to that host.
pub(crate) fn is_connected(resource: &ResourceSnapshot, host: &HostName) -> bool {
    let peers = peers_towards(resource, host);
    !peers.is_empty() && peers.iter().all(|p| p.connection == Connection::Connected)
}

/// The domU's resources that are StandAlone without an unfinished migration. They were disconnected
/// by hand, or an earlier migration has left a split brain. Only connecting them tells which.
pub(crate) fn standalone_problems(
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
) -> Vec<ResourceProblem> {
    let mut found = Vec::new();
    // The hosts on which the advice for an earlier resource destroys the domU's domains.
    let mut destroyed = Vec::new();
    let no_migration = None;
    let ends: Vec<&DomuSnapshot> = [here].into_iter().chain(there).collect();
    for resource in &here.replicas {
        let name = &resource.replica.resource;
        if let Some(split) = as_shared_split(name, &ends) {
            found.push(split);
            continue;
        }
        let mut split = || split_between_two(resource, here, there, no_migration, &mut destroyed);
        match (there, &resource.replica.peers[..]) {
            (Some(there), _) => {
                if is_either_standalone(name, here, there) {
                    found.push(split());
                }
                found.extend(disconnected_third_problem(name, here, there));
            }
            // Without a second snapshot, the only peer is the other end.
            (None, [only]) if only.connection == Connection::StandAlone => found.push(split()),
            (None, [] | [_]) => {}
            // Nothing tells which of several peers is the other end.
            (None, _) => found.extend(standalone_replica_problem(resource, &here.host)),
        }
    }
    // Add the shared resources, but none twice: a resource can be the domU's own on a host whose
    // volumes are not active, and shared on the other.
    for split in shared_resource_problems(here, there) {
        if found.iter().all(|other| other.resource != split.resource) {
            found.push(split);
        }
    }
    found
}

/// The shared resources that are StandAlone on one of the two hosts.
pub(crate) fn shared_resource_problems(
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
) -> Vec<ResourceProblem> {
    let ends: Vec<&DomuSnapshot> = [here].into_iter().chain(there).collect();
    let replicas = ends.iter().flat_map(|end| &end.shared_replicas);
    unique(replicas.map(|resource| &resource.replica.resource))
        .into_iter()
        .filter_map(|name| SharedSplitBrain::of(name, &ends))
        .map(ResourceProblem::from)
        .collect()
}

impl From<SharedSplitBrain> for ResourceProblem {
    fn from(split: SharedSplitBrain) -> ResourceProblem {
        let note = split.note();
        ResourceProblem {
            resource: split.resource,
            what: note.what,
            advice: note.advice,
        }
    }
}

/// A resource that is Primary here although its domU is not here. No other host can start the domU
/// until it is demoted.
pub(crate) fn unused_primary_problem(
    name: &ResourceName,
    domu: &DomuName,
    file: Option<&ResourceConfig>,
) -> ResourceProblem {
    let devices = file.map(ResourceConfig::devices).unwrap_or_default();
    ResourceProblem {
        resource: name.clone(),
        what: msg!(
            "DRBD {} is Primary here, but domU {} is not here",
            name,
            domu
        ),
        advice: vec![
            Advice::See(format!("fuser -v {devices}")),
            Advice::If(msg!("nothing uses it"), format!("drbdadm secondary {name}")),
        ],
    }
}

/// The problem and the advice for a resource that is StandAlone on one of the two hosts.
/// `migration`: from `here` to `there`, if it is being recovered. `destroyed`: the hosts for which
/// earlier advice already destroys the domU's domains. This call adds to them.
pub(crate) fn split_between_two(
    resource: &ResourceSnapshot,
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    migration: Option<&Migration>,
    destroyed: &mut Vec<HostName>,
) -> ResourceProblem {
    let ends: Vec<&DomuSnapshot> = [here].into_iter().chain(there).collect();
    if let Some(split) = as_shared_split(&resource.replica.resource, &ends) {
        return split;
    }
    let name = &resource.replica.resource;
    let [local_end, peer_end] = link_ends(resource, here, there);
    let (with_domain, without_domain): (Vec<&DomuSnapshot>, Vec<&DomuSnapshot>) =
        ends.iter().copied().partition(|end| has_live_domain(end));
    let split = SplitOfTwo {
        resource,
        here,
        there,
        migration,
        ends,
        with_domain,
        without_domain,
        is_certain: migration
            .is_some_and(|migration| migration.reconnected_resources.contains(name)),
        refusal: may_connect(&local_end, &peer_end, ConnectIntent::KeepBothSides).err(),
    };
    let what = split.describe();
    let mut advice = split.advice_to_resolve(destroyed);
    advice.extend(split.advice_to_recover());
    ResourceProblem {
        resource: name.clone(),
        what,
        advice,
    }
}

/// What is known of a resource that is StandAlone between two hosts.
struct SplitOfTwo<'a> {
    resource: &'a ResourceSnapshot,
    here: &'a DomuSnapshot,
    /// `None`: the other host could not be inspected.
    there: Option<&'a DomuSnapshot>,
    /// The migration from `here` to `there`, if one is being recovered.
    migration: Option<&'a Migration>,
    /// `here`, and `there` if it was inspected.
    ends: Vec<&'a DomuSnapshot>,
    /// The ends where the domU is running or paused.
    with_domain: Vec<&'a DomuSnapshot>,
    without_domain: Vec<&'a DomuSnapshot>,
    /// It is certainly a split brain: the cleanup has connected it, and it is StandAlone again.
    is_certain: bool,
    /// Why a plain connect could overwrite one side, if it could.
    refusal: Option<ConnectRefusal>,
}

impl<'a> SplitOfTwo<'a> {
    fn describe(&self) -> Message {
        let (name, domu) = (&self.resource.replica.resource, &self.here.domu);
        let what = match self.there {
            Some(_) if self.is_certain => msg!("{} is a split brain", name),
            Some(_) => msg!("{} is disconnected, perhaps by a split brain", name),
            None if self.here.running_domain().is_none() => {
                msg!("{} is StandAlone, and its peer is unreachable", name)
            }
            None => msg!(
                "{} is StandAlone; {} may be RUNNING on its peer as well",
                name,
                domu
            ),
        };
        match &self.refusal {
            Some(refusal) if !self.is_certain => Message::join([what, refusal.message()], "; "),
            _ => what,
        }
    }

    /// The advice that gets the two ends connected: a plain connect unless the split brain is
    /// certain, and then what to do if DRBD disconnects them again.
    fn advice_to_resolve(&self, destroyed: &mut Vec<HostName>) -> Vec<Advice> {
        let name = &self.resource.replica.resource;
        if let Some(end) = self.ends.iter().find(|end| has_failed_disk(end, name)) {
            // The other side must not be discarded: it may be the only one that can be read.
            let rescue = Advice::rescue_failed_disk(name, &end.host);
            let stop = stop_and_connect(&end.host);
            return [vec![rescue], self.plain_connect(), vec![stop]].concat();
        }
        if let Some(end) = self.with_domain.iter().find(|end| has_no_disk(end, name)) {
            // The guest's data is on the other hosts, so none of them is to be discarded for it.
            return [self.plain_connect(), vec![stop_and_connect(&end.host)]].concat();
        }
        match self.loser_without_changes() {
            Some((loser, why)) => self.advice_for_harmless_discard(loser, why, destroyed),
            None => self.advice_to_choose_loser(destroyed),
        }
    }

    /// The advice to connect without a discard, or what has to replace it if that is unsafe. It is
    /// empty for a certain split brain, where it has been tried.
    fn plain_connect(&self) -> Vec<Advice> {
        if self.is_certain {
            return Vec::new();
        }
        let commands = connect_both(&self.resource.replica.resource, &self.ends);
        guard_connect_advice(commands, self.refusal.as_ref())
    }

    /// The end that loses nothing when it gets the data of the other, and a sentence that says why.
    /// An end that has the domU is never proposed, because a discard would destroy its domain.
    fn loser_without_changes(&self) -> Option<(&'a DomuSnapshot, Message)> {
        let (name, here) = (&self.resource.replica.resource, self.here);
        for &end in &self.without_domain {
            let Some(other) = self.ends.iter().find(|other| other.host != end.host) else {
                continue;
            };
            if end.host == here.host && self.is_source_without_changes() {
                let why = msg!(
                    "No data will be lost: {} was suspended on {} all the time.",
                    here.domu,
                    end.host
                );
                return Some((end, why));
            }
            if has_written_nothing(name, end, other) {
                let why = msg!(
                    "No data will be lost: {} has written nothing since the two were last equal.",
                    end.host
                );
                return Some((end, why));
            }
        }
        None
    }

    /// Whether the course of the migration shows that the source of a certain split brain has no
    /// changes of its own: the domU has gone on at the target with all writes, and has stayed
    /// suspended on the source.
    fn is_source_without_changes(&self) -> bool {
        let (Some(migration), Some(there)) = (self.migration, self.there) else {
            return false;
        };
        let stayed_suspended = migration.was_suspended && !migration.has_tried_resume;
        self.is_certain
            && has_live_domain(there)
            && stayed_suspended
            && target_had_all_writes(&self.resource.replica.resource, self.here, there)
    }

    /// The advice to discard on `loser`, which has no changes to lose, as `why` says.
    fn advice_for_harmless_discard(
        &self,
        loser: &DomuSnapshot,
        why: Message,
        destroyed: &mut Vec<HostName>,
    ) -> Vec<Advice> {
        let name = &self.resource.replica.resource;
        // If a plain connect could overwrite the other side, it is left out, and the discard is
        // advised at once. If the danger is an `after-sb` policy, `plain_connect` advises removing
        // that, and so is still needed.
        let could_overwrite_keeper = self
            .refusal
            .as_ref()
            .is_some_and(|refusal| !refusal.is_by_policy());
        let mut commands = if could_overwrite_keeper {
            Vec::new()
        } else {
            self.plain_connect()
        };
        commands.push(Advice::Do(why));
        let discard = |_: &DomuSnapshot, command| {
            if self.is_certain || could_overwrite_keeper {
                Advice::Fix(command)
            } else {
                Advice::If(msg!("it is StandAlone again"), command)
            }
        };
        commands.extend(discard_on(&[loser], &self.ends, name, discard, destroyed));
        commands
    }

    /// The advice for two ends that may both have changes, so that a person has to choose.
    fn advice_to_choose_loser(&self, destroyed: &mut Vec<HostName>) -> Vec<Advice> {
        let (name, domu) = (&self.resource.replica.resource, &self.here.domu);
        let mut commands = Vec::new();
        // Other domUs may lie on a resource with two Primaries or several volumes unnoticed,
        // because nothing shows what is on a volume group that is not active.
        let configured = &self.resource.configured;
        if configured.options.two_primaries || configured.volumes.len() > 1 {
            commands.push(warning_about_other_domus(name));
        }
        let back_up = msg!("In doubt, first copy the volume below DRBD on both hosts.");
        commands.push(Advice::Do(back_up));
        commands.extend(self.plain_connect());
        if !self.is_certain {
            commands.push(Advice::Do(msg!(
                "If it is StandAlone again, decide whose changes to discard for good."
            )));
        }
        if let Some(there) = self.there {
            commands.extend(diverged_writes(name, self.here, there));
        }
        let discard = |end: &DomuSnapshot, command| {
            Advice::If(
                msg!("the changes of {} can be discarded", end.host),
                command,
            )
        };
        // If just one of two ends has the domU, it is proposed as the keeper. Otherwise a discard
        // is offered for each end.
        let ([keeper], [loser]) = (&self.with_domain[..], &self.without_domain[..]) else {
            commands.extend(discard_on(&self.ends, &self.ends, name, discard, destroyed));
            return commands;
        };
        // A paused guest on the keeper can go on at once. It need not wait for the resync.
        let domain = keeper.domain_named(DomainNameKind::Plain);
        if domain.is_some_and(|domain| domain.domain.state.paused) {
            let unpause = format!("{} unpause {domu}", keeper.toolstack);
            let keep = msg!("{} has the data to keep", keeper.host);
            commands.push(Advice::If(keep, unpause).on(&keeper.host));
        }
        commands.extend(discard_on(&[*loser], &self.ends, name, discard, destroyed));
        // The opposite choice is offered too, unless the loser's domain has written nothing.
        if !has_unused_migration_domain(loser) {
            commands.push(advice_to_keep_other_data(loser, keeper));
        }
        commands
    }

    /// The advice to run `recover` afterwards, in the cases that leave it something to do.
    fn advice_to_recover(&self) -> Vec<Advice> {
        let (resource, domu) = (self.resource, &self.here.domu);
        let mut commands = Vec::new();
        // A discard connects only the keeper, which leaves the third host disconnected.
        if has_third_disk(resource) {
            let is_over = msg!("the resync is over");
            commands.push(Advice::recover(domu).when(is_over));
        }
        // The other host could not be inspected from here, but `recover` can be run on it.
        if self.there.is_none()
            && let Some(peer) = resource.replica.peers.first()
            && let Some(other_host) = DrbdLink::of(peer, Some(&resource.configured)).host()
        {
            let keep = msg!("{} has the data to keep", self.here.host);
            commands.push(Advice::recover(domu).when(keep).on(other_host));
        }
        // If the domU ran twice, both domains were paused and one was destroyed. `recover` says how
        // the other can go on.
        let mut domains = self.ends.iter().flat_map(|end| &end.domains);
        if domains.any(|domain| domain.domain.state.paused) {
            commands.push(recover_afterwards(domu));
        }
        commands
    }
}

/// Whether the domU is running or paused on that host, under its own name.
fn has_live_domain(end: &DomuSnapshot) -> bool {
    let state = end
        .domain_named(DomainNameKind::Plain)
        .map(|domain| &domain.domain.state);
    state.is_some_and(|state| state.shutdown.is_none() && !state.dying)
}

/// The two ends of the connection from `end` to the other host.
fn link_ends(
    resource: &ResourceSnapshot,
    end: &DomuSnapshot,
    other: Option<&DomuSnapshot>,
) -> [LinkEnd; 2] {
    let name = &resource.replica.resource;
    match other {
        Some(other) => [
            LinkEnd::of(end, name, &other.host),
            LinkEnd::of(other, name, &end.host),
        ],
        None => [
            LinkEnd::from_snapshot(&end.host, resource, resource.replica.peers.first()),
            LinkEnd::unknown(name, name_of_other(resource, None)),
        ],
    }
}

/// The name of the other host. If that could not be inspected, it is the resource's only peer.
fn name_of_other(resource: &ResourceSnapshot, other: Option<&DomuSnapshot>) -> String {
    match other {
        Some(other) => other.host.to_string(),
        None => resource
            .links()
            .first()
            .map(DrbdLink::display_name)
            .unwrap_or_default(),
    }
}

/// The commands that connect the two hosts, as far as they could be inspected.
fn connect_both(name: &ResourceName, ends: &[&DomuSnapshot]) -> Vec<Advice> {
    let (mut adjusts, mut connects) = (Vec::new(), Vec::new());
    for end in ends {
        let Some(resource) = end.replica(name) else {
            continue;
        };
        let other = ends.iter().copied().find(|other| other.host != end.host);
        if resource.is_temporarily_dual_primary() {
            // DRBD does not connect if only one of the hosts still has the options of a migration.
            let mut adjust = Advice::Fix(format!("drbdadm adjust {name}"));
            // `adjust` also connects, so this end needs no `connect`. The caller guards only the
            // connection between the two ends, so one to a StandAlone third is guarded here.
            if other.is_some_and(|other| !resource.standalone_thirds(&other.host).is_empty()) {
                adjust = connect::guard_adjust_advice(
                    adjust,
                    Some(&resource.configured),
                    Some(&resource.replica),
                );
            }
            adjusts.push(adjust.on(&end.host));
        } else if other.is_none_or(|other| is_standalone(resource, &other.host)) {
            // `drbdadm connect` fails on a host that is already Connecting.
            let connect = connect_command(resource, &name_of_other(resource, other));
            connects.push(Advice::Fix(connect).on(&end.host));
        }
    }
    // The options must agree before the other end connects.
    [adjusts, connects].concat()
}

fn has_failed_disk(end: &DomuSnapshot, name: &ResourceName) -> bool {
    let on = DomuOnHost::of(end);
    on.disk(name).is_some_and(DiskOnHost::has_failed)
}

fn has_no_disk(end: &DomuSnapshot, name: &ResourceName) -> bool {
    let on = DomuOnHost::of(end);
    on.disk(name).is_some_and(DiskOnHost::is_diskless)
}

fn stop_and_connect(host: &HostName) -> Advice {
    Advice::Do(msg!(
        "If it is StandAlone again, stop the domU on {}, then connect DRBD on both hosts.",
        host
    ))
}

fn warning_about_other_domus(name: &ResourceName) -> Advice {
    Advice::Do(msg!(
        "If another domU has a disk on {}, discard neither side. See docs/shared-storage.md.",
        name
    ))
}

/// The split brain of a resource as a shared one, if one of these hosts knows of domUs with volumes
/// on it. It needs other advice: a discard would also lose the data of those domUs.
fn as_shared_split(name: &ResourceName, ends: &[&DomuSnapshot]) -> Option<ResourceProblem> {
    let knows_guests = |end: &&DomuSnapshot| end.guests_while_disconnected.contains_key(name);
    if !ends.iter().any(knows_guests) {
        return None;
    }
    SharedSplitBrain::of(name, ends).map(ResourceProblem::from)
}

/// The commands that discard the same changes on third replicas, which may have them too.
/// `resource` is the loser's replica, and `kept` is the keeper's end of the connection.
fn discard_on_thirds(
    resource: &ResourceSnapshot,
    keeper: &HostName,
    kept: &LinkEnd,
) -> Vec<Advice> {
    let to_keeper = resource.links_towards(keeper);
    let mut commands = Vec::new();
    for link in resource.links() {
        // Only DRBD 9, which names its connections, can have a third host.
        if link.has_connection_name() && !link.is_diskless && !to_keeper.contains(&link) {
            let loser =
                LinkEnd::far_end_of(&resource.replica.resource, &link).with_policies_of(resource);
            if let Err(refusal) = may_connect(&loser, kept, ConnectIntent::GiveUpChanges) {
                return vec![refusal.advice_to_remove_policies()];
            }
            let third = link.display_name();
            let condition = msg!("{} has the discarded changes, too", third);
            let discard = discard_command_on_secondary(resource, keeper.as_str());
            commands.push(advice_on(&third, Advice::If(condition, discard)));
            // The keeper has gone StandAlone when it met the third, so it has to connect again.
            let connect = Advice::Then(connect_command(resource, &third));
            commands.push(connect.on(keeper));
        }
    }
    commands
}

/// Whether `other` has all data that `end` has.
fn has_written_nothing(name: &ResourceName, end: &DomuSnapshot, other: &DomuSnapshot) -> bool {
    let is_whole = |resource: &ResourceSnapshot| resource.replica.is_up_to_date();
    other.replica(name).is_some_and(is_whole)
        && kib_written_alone(end, name, &other.host) == Some(0)
}

/// How much each of the two hosts has written without the other, if DRBD on both tells it.
fn diverged_writes(
    name: &ResourceName,
    here: &DomuSnapshot,
    there: &DomuSnapshot,
) -> Option<Advice> {
    let written = |end: &DomuSnapshot, other: &DomuSnapshot| {
        let host = &end.host;
        Some(match kib_written_alone(end, name, &other.host)? {
            kib @ 0..1024 => format!("{host} {kib} KiB"),
            kib => format!("{host} {} MiB", kib / 1024),
        })
    };
    let written = [written(here, there)?, written(there, here)?].join(", ");
    let text = msg!(
        "Written since the two were last equal, at most: {}",
        written
    );
    Some(Advice::Do(text))
}

/// How many KiB a host has written without `peer`.
fn kib_written_alone(end: &DomuSnapshot, name: &ResourceName, peer: &HostName) -> Option<u64> {
    end.replica(name)?.kib_written_without(peer)
}

/// Whether the target of a migration had all writes of the source when it took the domU over. DRBD
/// ensures that by refusing a promotion without a connection. That does not help if the target
/// was promoted while the domU still ran on the source, nor with DRBD 8.3, where a migration cannot
/// set the fencing for it.
fn target_had_all_writes(name: &ResourceName, here: &DomuSnapshot, there: &DomuSnapshot) -> bool {
    !is_promoted_early(here, there, name) && here.major_version != Some(DrbdVersion::V83)
}

/// Whether `end` has a domain that a migration has left behind, and that has written nothing.
fn has_unused_migration_domain(end: &DomuSnapshot) -> bool {
    let entry = end.state_entry.as_ref();
    let mut domains = end.domains.iter();
    domains
        .any(|domain| entry.is_some_and(|entry| is_useless_migration_domain(&domain.domain, entry)))
}

/// The advice for keeping the data of `end`, although `keeper` has the domU. `end` may have the
/// newer data: a failover may have started the domU on a disk that had been disconnected for long.
fn advice_to_keep_other_data(end: &DomuSnapshot, keeper: &DomuSnapshot) -> Advice {
    let (domu, other, host) = (&end.domu, &end.host, &keeper.host);
    let recover = OwnCommand::Recover(domu).to_string();
    // A paused guest cannot shut down.
    Advice::Do(match keeper.running_domain() {
        Some(_) => msg!(
            "To keep {}'s data instead, shut {} down on {} first, then: {}",
            other,
            domu,
            host,
            recover
        ),
        None => msg!(
            "To keep {}'s data instead, destroy {} on {} first, then: {}",
            other,
            domu,
            host,
            recover
        ),
    })
}

/// The commands that discard the changes of one of the `losers`, as alternatives if there are two.
/// `make_advice` turns the first command into advice. `ends`: the two hosts of the resource, as far
/// as they could be inspected.
///
/// `destroyed` has the hosts on which the advice for an earlier resource destroys the domU's
/// domains, and gets the losers.
fn discard_on(
    losers: &[&DomuSnapshot],
    ends: &[&DomuSnapshot],
    name: &ResourceName,
    make_advice: impl Fn(&DomuSnapshot, String) -> Advice,
    destroyed: &mut Vec<HostName>,
) -> Vec<Advice> {
    let mut commands = Vec::new();
    let harmless = msg!("An error of \"disconnect\" does not matter.");
    commands.push(Advice::Do(harmless));
    for (n, end) in losers.iter().enumerate() {
        let Some(resource) = end.replica(name) else {
            continue;
        };
        if n > 0 {
            commands.push(Advice::Do(msg!("Or the other way round:")));
        }
        let other = ends.iter().copied().find(|other| other.host != end.host);
        let [loser, kept] = link_ends(resource, end, other);
        // If one choice is unsafe, none is offered. `recover` offers them when that is resolved.
        if let Err(refusal) = may_connect(&loser, &kept, ConnectIntent::GiveUpChanges) {
            return vec![
                refusal.advice_to_remove_policies(),
                recover_afterwards(&end.domu),
            ];
        }
        // Only a Secondary can discard, so the domains that have the disk open must go first.
        let mut steps = Vec::new();
        if !destroyed.contains(&end.host) {
            for domain in &end.domains {
                steps.push(format!("{} destroy {}", end.toolstack, domain.domain.name));
            }
        }
        let keeper = name_of_other(resource, other);
        steps.extend(discard_commands(end.major_version, resource, &keeper));
        for (index, step) in steps.into_iter().enumerate() {
            let advice = if index == 0 {
                make_advice(end, step)
            } else {
                Advice::Then(step)
            };
            commands.push(advice.on(&end.host));
        }
        destroyed.push(end.host.clone());
        // The keeper has to connect as well.
        let connect = connect_command(resource, end.host.as_str());
        commands.push(match other {
            Some(DomuSnapshot { host, .. }) => {
                Advice::If(msg!("{} is StandAlone", host), connect).on(host)
            }
            None => Advice::Do(msg!("On the other host, if it is StandAlone: {}", connect)),
        });
        if let Some(keeper) = other {
            commands.extend(discard_on_thirds(resource, &keeper.host, &kept));
        }
    }
    commands
}

/// The commands that discard the changes of the host where they are typed, for those of `keeper`.
/// The first disconnects, because DRBD accepts `--discard-my-data` only on a host that is
/// StandAlone, and this one may be Connecting.
///
/// With a third disk, only the keeper is connected. The third may have the discarded changes, and
/// write them back if it connects first, or when it returns.
pub(super) fn discard_commands(
    version: Option<DrbdVersion>,
    resource: &ResourceSnapshot,
    keeper: &str,
) -> Vec<String> {
    let name = &resource.replica.resource;
    let discard = match version {
        Some(DrbdVersion::V83) => format!("drbdadm -- --discard-my-data connect {name}"),
        _ => format!(
            "drbdadm connect --discard-my-data {}",
            drbdadm_operand(resource, keeper)
        ),
    };
    let mut commands = vec![
        format!("drbdadm disconnect {name}"),
        format!("drbdadm secondary {name}"),
        discard,
    ];
    // `disconnect` has cut off the tiebreakers too. They have no data, so they can connect at once.
    for tiebreaker in resource.links().iter().filter(|link| link.is_diskless) {
        commands.push(connect_command(resource, &tiebreaker.display_name()));
    }
    commands
}

/// The command that connects any host of this resource to `host`.
pub(super) fn connect_command(resource: &ResourceSnapshot, host: &str) -> String {
    format!("drbdadm connect {}", drbdadm_operand(resource, host))
}

/// What drbdadm calls the connection to `host`, on any other host of this resource. Only DRBD 9
/// names connections, and only if drbd.conf has host names, which a `floating` resource lacks.
fn drbdadm_operand(resource: &ResourceSnapshot, host: &str) -> String {
    let name = &resource.replica.resource;
    if resource.replica.peers.iter().any(Peer::is_named) && !resource.configured.is_floating() {
        format!("{name}:{host}")
    } else {
        name.to_string()
    }
}

fn has_third_disk(resource: &ResourceSnapshot) -> bool {
    let links = resource.links();
    links.iter().filter(|link| !link.is_diskless).count() > 1
}

/// The command that discards the changes of one of three replicas. It is for a host that is
/// Secondary already, so unlike [`discard_commands`] it does not demote.
fn discard_command_on_secondary(resource: &ResourceSnapshot, keeper: &str) -> String {
    let (name, keeper) = (
        &resource.replica.resource,
        drbdadm_operand(resource, keeper),
    );
    format!("drbdadm disconnect {name}; drbdadm connect --discard-my-data {keeper}")
}

#[cfg(test)]
#[path = "split_brain_tests.rs"]
mod tests;
