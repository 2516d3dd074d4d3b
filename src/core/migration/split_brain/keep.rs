//! Plans `recover --keep HOST` for one domU: the commands that give every replica the data of the
//! keeper. `ends` are the views of all hosts that have answered, including the keeper's.
//!
//! The plan follows from what DRBD shows now, so an interrupted one is simply made again.

use super::between_two::{advice_to_keep_other_data, has_failed_disk};
use crate::core::drbd::{Connection, Disk, DrbdVersion, Peer, Role};
use crate::core::fleet::model::is_resyncing;
use crate::core::replication::connect::{ConnectIntent, ConnectPermit, LinkEnd, may_connect};
use crate::core::replication::unreplicated_writes::{consent_path, may_choose_a_loser};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::stale_generations::{OldGeneration, StaleGenerations};
use crate::core::view::{DomuView, ResourceView};
use crate::msg;
use std::collections::BTreeSet;

/// A replica that gives up its changes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Discard {
    pub resource: ResourceName,
    pub loser: HostName,
    /// `None`: unknown, as between unrelated data.
    pub written_kib: Option<u64>,
    /// The current UUIDs of the data that is given up, if they are known not to be the keeper's.
    generation: Option<BTreeSet<u64>>,
}

/// One run of `drbdadm`, or of a program that gives or ends a consent.
#[derive(Debug, Clone)]
pub(crate) struct DrbdStep {
    pub host: HostName,
    pub program: &'static str,
    pub words: Vec<String>,
    /// It may be done already, which DRBD 8 takes for an error. The next step tells.
    pub may_fail: bool,
    /// By the view it is done already, but a handshake may undo that at any moment.
    pub is_precaution: bool,
}

#[derive(Debug, Default)]
pub(crate) struct KeepPlan {
    pub discards: Vec<Discard>,
    pub steps: Vec<DrbdStep>,
    /// If nothing is left to discard: the connects that have to wait for the end of the resync.
    pub last_steps: Vec<DrbdStep>,
    pub warnings: Vec<Message>,
    /// One of several disks has lost the wanted data already.
    pub loss: Option<Message>,
    /// What failovers have left behind on the keeper, and a success takes back.
    pub left_by_failovers: Vec<OldGeneration>,
}

/// The steps that follow those of the keeper, for all disks. All losers leave first. Together they
/// could have a quorum, which beats a discard.
#[derive(Default)]
struct Reconnection {
    leaves: Vec<DrbdStep>,
    connects: Vec<DrbdStep>,
}

impl DrbdStep {
    fn new(host: &HostName, words: &[&str]) -> DrbdStep {
        DrbdStep {
            host: host.clone(),
            program: "drbdadm",
            words: words.iter().map(|word| word.to_string()).collect(),
            may_fail: false,
            is_precaution: false,
        }
    }

    /// Lets DRBD overwrite the writes of the host. It refuses that where it could also do it unasked.
    fn give_consent(host: &HostName, name: &ResourceName) -> DrbdStep {
        DrbdStep {
            program: "touch",
            ..DrbdStep::new(host, &[&consent_path(name)])
        }
    }

    /// The keeper may have been the loser of an attempt that has failed.
    fn end_consent(host: &HostName, name: &ResourceName) -> DrbdStep {
        DrbdStep {
            program: "rm",
            is_precaution: true,
            ..DrbdStep::new(host, &["-f", &consent_path(name)])
        }
    }

    /// Ends all connections, and with them an order to discard that DRBD has not yet carried out.
    pub(crate) fn disconnect(host: &HostName, name: &ResourceName) -> DrbdStep {
        DrbdStep {
            may_fail: true,
            ..DrbdStep::new(host, &["disconnect", name.as_str()])
        }
    }

    fn connect(
        host: &HostName,
        resource: &ResourceView,
        peer: &Peer,
        _: &ConnectPermit,
    ) -> DrbdStep {
        DrbdStep {
            may_fail: true,
            is_precaution: peer.connection != Connection::StandAlone,
            ..DrbdStep::new(
                host,
                &["connect", &resource.configured.connect_operand(peer)],
            )
        }
    }
}

/// The steps with which the keeper leaves its peers, before any loser does. The demotion or the
/// disconnect of one loser would make another overwrite it.
fn steps_of_keeper(keeper: &DomuView, kept: &ResourceView, losers: &[&Peer]) -> Vec<DrbdStep> {
    let (host, name) = (&keeper.host, kept.name());
    // The target of a resync gets the disk state of its source, so all would end up Outdated.
    if needs_forcing(keeper, kept) {
        return vec![
            DrbdStep::disconnect(host, name),
            DrbdStep::new(host, &["primary", "--force", name.as_str()]),
            DrbdStep::new(host, &["secondary", name.as_str()]),
        ];
    }
    let mut steps = Vec::new();
    for peer in losers.iter().filter(|peer| is_exposed_to(kept, peer)) {
        let operand = kept.configured.resource_and_host_operand(&peer.name);
        steps.push(DrbdStep::new(host, &["disconnect", &operand]));
    }
    steps
}

fn needs_forcing(keeper: &DomuView, kept: &ResourceView) -> bool {
    let mut volumes = kept.replica.volumes.iter();
    keeper.drbd_version == Some(DrbdVersion::V9)
        && kept.replica.role == Role::Secondary
        && volumes.any(|volume| volume.disk == Disk::Outdated)
}

/// See [`crate::core::replication::unreplicated_writes`].
fn is_exposed_to(kept: &ResourceView, loser: &Peer) -> bool {
    kept.configured.has_three_disks()
        && kept.replica.role == Role::Secondary
        && loser.connection != Connection::StandAlone
}

/// The steps with which a loser leaves all its peers, and the one with which it then takes the data
/// of the keeper.
fn steps_of_loser(
    loser: &DomuView,
    lost: &ResourceView,
    kept: &ResourceView,
    towards_keeper: &Peer,
    _: &ConnectPermit,
) -> (Vec<DrbdStep>, DrbdStep) {
    let version = loser.drbd_version.unwrap_or(DrbdVersion::V84);
    let step =
        |verb: &[&str], operand: &str| DrbdStep::new(&loser.host, &[verb, &[operand]].concat());
    let resource = lost.name();
    let name = resource.as_str();
    let mut leave = Vec::new();
    // DRBD refuses this while the disk is in use, and nothing has been changed by then.
    if lost.replica.role != Role::Secondary {
        leave.push(step(&["secondary"], name));
    }
    // DRBD heeds no discard between unrelated data, but fills a disk with new metadata.
    if needs_new_metadata(kept, lost, &loser.host) {
        leave.push(step(&["down"], name));
        leave.push(step(&version.with_option("create-md", "--force"), name));
        return (leave, step(&["up"], name));
    }
    leave.push(DrbdStep::disconnect(&loser.host, resource));
    let generations = lost
        .replica
        .data_generation
        .as_ref()
        .zip(kept.replica.data_generation.as_ref());
    let goes_back = generations.is_none_or(|(lost, kept)| lost.is_newer_than(kept));
    if may_choose_a_loser(lost) || (goes_back && lost.configured.has_three_disks()) {
        leave.push(DrbdStep::give_consent(&loser.host, resource));
    }
    let operand = lost.configured.connect_operand(towards_keeper);
    (leave, step(&version.discard_words(), &operand))
}

/// A generation leaves out the bitmap UUIDs of connected peers, but DRBD connects no unrelated data.
fn needs_new_metadata(kept: &ResourceView, lost: &ResourceView, loser: &HostName) -> bool {
    kept.replica.is_unrelated_to(&lost.replica) && !kept.is_connected_to(loser)
}

fn current_uuids(resource: &ResourceView) -> Option<&BTreeSet<u64>> {
    Some(&resource.replica.data_generation.as_ref()?.current)
}

/// `None` unless both generations are known.
fn have_one_generation(one: &ResourceView, other: &ResourceView) -> Option<bool> {
    Some(current_uuids(one)? == current_uuids(other)?)
}

/// Whether the two are connected, and yet DRBD leaves each its own generation.
fn is_split_though_connected(kept: &ResourceView, lost: &ResourceView) -> bool {
    let mut volumes = lost.replica.volumes.iter();
    have_one_generation(kept, lost) == Some(false)
        && !lost.replica.is_resync_target()
        && !volumes.any(|volume| volume.disk.is_unusable())
}

impl Discard {
    /// The replicas of the keeper and of the loser.
    fn replicas<'a>(
        &self,
        keeper: &HostName,
        ends: &'a [DomuView],
    ) -> Option<(&'a ResourceView, &'a ResourceView)> {
        let on = |host: &HostName| {
            let end = ends.iter().find(|end| end.host == *host)?;
            end.replica(&self.resource)
        };
        on(keeper).zip(on(&self.loser))
    }

    /// Whether the loser is connected to the keeper again, and has or gets the same data.
    pub(crate) fn has_worked(&self, keeper: &HostName, ends: &[DomuView]) -> bool {
        self.replicas(keeper, ends).is_some_and(|(kept, lost)| {
            lost.is_connected_to(keeper) && !is_split_though_connected(kept, lost)
        })
    }

    /// Whether the keeper has or gets the data that was to be given up.
    pub(crate) fn is_reversed(&self, keeper: &HostName, ends: &[DomuView]) -> bool {
        self.replicas(keeper, ends).is_some_and(|(kept, lost)| {
            (kept.replica.is_resync_target() && !lost.replica.is_resync_target())
                || current_uuids(kept).is_some_and(|it| Some(it) == self.generation.as_ref())
        })
    }
}

/// Every replica is a loser, unless it is connected to the keeper and has its generation.
/// `record` is that of all `ends`.
pub(crate) fn plan(
    keeper: &DomuView,
    ends: &[DomuView],
    record: &StaleGenerations,
) -> Result<KeepPlan, Note> {
    check_is_not_shared(ends)?;
    let mut plan = KeepPlan::default();
    let on_keeper = record.of_failovers().filter(|it| it.host == keeper.host);
    plan.left_by_failovers = on_keeper.cloned().collect();
    let mut reconnection = Reconnection::default();
    let mut without_own_data = Vec::new();
    for kept in &keeper.replicas {
        let name = kept.name();
        check_all_have_answered(keeper, name, ends)?;
        if kept.replica.is_resync_target() && keeper.domains.is_empty() {
            return Err(see_status(describe_loss(&keeper.host, name)));
        }
        if has_no_data_of_its_own(keeper, kept, ends) {
            without_own_data.push(name);
        }
        let mut losers = Vec::new();
        for loser in ends.iter().filter(|end| is_loser(keeper, kept, end)) {
            losers.push(plan.add_loser(keeper, kept, loser, &mut reconnection)?);
        }
        if !losers.is_empty() {
            if may_choose_a_loser(kept) || kept.configured.has_three_disks() {
                plan.steps.push(DrbdStep::end_consent(&keeper.host, name));
            }
            plan.steps.extend(steps_of_keeper(keeper, kept, &losers));
        }
    }
    plan.check_for_lost_data(keeper, &without_own_data)?;
    if plan.discards.is_empty() {
        plan.last_steps = last_steps(ends)?;
    } else {
        check_only_keeper_has_domu(keeper, ends)?;
        let mixed = warnings_of_connected_disks(keeper, &plan.discards);
        plan.warnings.extend(mixed);
    }
    plan.steps.extend(reconnection.leaves);
    plan.steps.extend(reconnection.connects);
    Ok(plan)
}

impl KeepPlan {
    /// Plans that `loser` gives up its changes of one disk, and takes the data of `kept`. Returns
    /// the keeper's connection to it.
    fn add_loser<'a>(
        &mut self,
        keeper: &DomuView,
        kept: &'a ResourceView,
        loser: &'a DomuView,
        reconnection: &mut Reconnection,
    ) -> Result<&'a Peer, Note> {
        let name = kept.name();
        let (lost, towards_keeper, towards_loser) = check_replicas(keeper, kept, loser)?;
        let loser_end = LinkEnd::of(loser, name, &keeper.host).with_policies_of(kept);
        let keeper_end = LinkEnd::of(keeper, name, &loser.host);
        let permit = may_connect(&loser_end, &keeper_end, ConnectIntent::GiveUpChanges).map_err(
            |refusal| Note::new(refusal.message(), [refusal.advice_to_remove_policies()]),
        )?;

        let (leave, join) = steps_of_loser(loser, lost, kept, towards_keeper, &permit);
        reconnection.leaves.extend(leave);
        reconnection.connects.push(join);
        let mut connect = DrbdStep::connect(&keeper.host, kept, towards_loser, &permit);
        connect.is_precaution &=
            !needs_forcing(keeper, kept) && !is_exposed_to(kept, towards_loser);
        reconnection.connects.push(connect);
        self.warnings.extend(warning(kept, lost, &loser.host));
        let written = lost.kib_written_without(&keeper.host);
        self.discards.push(Discard {
            resource: name.clone(),
            loser: loser.host.clone(),
            written_kib: written.filter(|_| !needs_new_metadata(kept, lost, &loser.host)),
            generation: current_uuids(lost)
                .filter(|_| have_one_generation(kept, lost) == Some(false))
                .cloned(),
        });
        Ok(towards_loser)
    }

    /// Refuses or warns if the keeper has, on the disks `without_own_data`, only what all others
    /// have too. The wanted data may have been overwritten there already.
    fn check_for_lost_data(
        &mut self,
        keeper: &DomuView,
        without_own_data: &[&ResourceName],
    ) -> Result<(), Note> {
        let Some(name) = without_own_data.first() else {
            return Ok(());
        };
        let loss = describe_loss(&keeper.host, name);
        let mut discards = self.discards.iter();
        let are_all_equal = discards.all(|it| without_own_data.contains(&&it.resource));
        // Equal disks do not show who has overwritten whom. A failover has recorded whom it has
        // left.
        if !self.left_by_failovers.is_empty() {
            if are_all_equal {
                let is_apart = !self.discards.is_empty();
                let connect = is_apart.then(|| Advice::recover(&keeper.domu));
                return Err(Note::new(loss, connect));
            }
            self.warnings.push(msg!("WARNING: {}", loss.clone()));
            self.loss = Some(loss);
        } else if are_all_equal && !self.discards.is_empty() {
            self.warnings.push(describe_no_choice(&keeper.domu));
        }
        Ok(())
    }
}

/// Whether all others have the keeper's generation, as after a third replica has overwritten it.
fn has_no_data_of_its_own(keeper: &DomuView, kept: &ResourceView, ends: &[DomuView]) -> bool {
    let is_equal = |loser: &DomuView| {
        let lost = loser.replica(kept.name());
        lost.is_some_and(|lost| have_one_generation(kept, lost) == Some(true))
            && kept.kib_written_without(&loser.host) == Some(0)
    };
    let losers = Vec::from_iter(ends.iter().filter(|end| is_loser(keeper, kept, end)));
    kept.configured.has_three_disks()
        && keeper.domains.is_empty()
        && !is_resyncing(&kept.replica)
        && losers.into_iter().all(is_equal)
}

pub(crate) fn describe_loss(keeper: &HostName, name: &ResourceName) -> Message {
    msg!(
        "{} has no data of its own in DRBD {}. Any writes that only it had are gone.",
        keeper,
        name
    )
}

pub(crate) fn describe_no_choice(domu: &DomuName) -> Message {
    msg!(
        "{} has no split brain. If it had one, nothing shows whose data was kept.",
        domu
    )
}

/// Refuses if all that is still StandAlone leads to hosts that have not answered.
fn last_steps(ends: &[DomuView]) -> Result<Vec<DrbdStep>, Note> {
    let steps = remaining_connects(ends).map_err(see_status)?;
    let replicas = ends.iter().flat_map(|end| &end.replicas);
    let mut links = replicas.flat_map(|resource| resource.links());
    match links.find(|link| link.is_standalone()) {
        Some(link) if steps.is_empty() => {
            Err(see_status(msg!("{} has not answered", link.display_name())))
        }
        _ => Ok(steps),
    }
}

fn see_status(what: Message) -> Note {
    Note::new(what, [OwnCommand::StatusOfFleet.as_see()])
}

/// The connects that are left when all losers have the keeper's data: among them, and with hosts
/// that have no disk. Any earlier, a loser could write the discarded changes back.
pub(crate) fn remaining_connects(ends: &[DomuView]) -> Result<Vec<DrbdStep>, Message> {
    let mut steps = Vec::new();
    for end in ends {
        for resource in &end.replicas {
            let name = resource.name();
            for link in resource.links().iter().filter(|link| link.is_standalone()) {
                let other = ends
                    .iter()
                    .find(|it| it.host != end.host && link.may_lead_to(&it.host));
                let (Some(peer), true) = (link.peer, other.is_some() || link.is_diskless) else {
                    continue;
                };
                let far_end = match other {
                    Some(other) => LinkEnd::of(other, name, &end.host),
                    None => LinkEnd::far_end_of(name, link),
                };
                let this_end = LinkEnd::from_view(&end.host, resource, Some(peer));
                let permit = may_connect(&this_end, &far_end, ConnectIntent::KeepBothSides)
                    .map_err(|refusal| refusal.message())?;
                steps.push(DrbdStep::connect(&end.host, resource, peer, &permit));
            }
        }
    }
    Ok(steps)
}

/// A host without a working disk has nothing to discard.
fn is_loser(keeper: &DomuView, kept: &ResourceView, end: &DomuView) -> bool {
    let links = kept.links();
    let mut to_end = links.iter().filter(|link| link.may_lead_to(&end.host));
    let name = kept.name();
    let lost = end.replica(name);
    let is_split = lost.is_some_and(|lost| is_split_though_connected(kept, lost));
    end.host != keeper.host
        && to_end.any(|link| (is_split || !link.is_connected()) && !link.is_diskless)
        && !has_failed_disk(end, name)
}

/// Each side of a shared resource has the only current data of its own guests.
fn check_is_not_shared(ends: &[DomuView]) -> Result<(), Note> {
    for end in ends {
        let mut shared = end.shared_replicas.iter().map(|it| &it.replica);
        let standalone = shared.find(|it| it.is_standalone()).map(|it| &it.resource);
        if let Some(name) = standalone.or(end.guests_while_disconnected.keys().next()) {
            let see = msg!("See \"After a split brain\" in docs/shared-storage.md.");
            return Err(Note::new(
                msg!("other domUs share DRBD {}", name),
                [Advice::Do(see)],
            ));
        }
    }
    Ok(())
}

/// A host that was not seen may have the data that is wanted. If it is Primary, it may be running the
/// domU on a loser's disk, even if it has none itself or the keeper takes it for dead.
fn check_all_have_answered(
    keeper: &DomuView,
    name: &ResourceName,
    ends: &[DomuView],
) -> Result<(), Note> {
    for end in ends {
        for link in end.replica(name).map_or(Vec::new(), |it| it.links()) {
            let has_answered = ends
                .iter()
                .any(|it| it.host != end.host && link.may_lead_to(&it.host));
            let is_dead = keeper.dead_hosts.iter().any(|it| link.leads_to(&it.host));
            let may_have_data = end.host == keeper.host && !link.is_diskless && !is_dead;
            if !has_answered && (may_have_data || link.is_primary()) {
                return Err(see_status(msg!("{} has not answered", link.display_name())));
            }
        }
    }
    Ok(())
}

fn check_only_keeper_has_domu(keeper: &DomuView, ends: &[DomuView]) -> Result<(), Note> {
    for end in ends {
        if let Some(why) = end.read_errors.first() {
            let what = msg!("{}: {}", end.host, why);
            return Err(Note::new(what, [Advice::Do(msg!("Fix that first."))]));
        }
        if let Some(holder) = end.lock_holder() {
            let what = msg!("locked by {}", holder);
            return Err(Note::new(what, [Advice::Do(msg!("Try again later."))]));
        }
        if end.host != keeper.host && !end.domains.is_empty() {
            let what = msg!("{}: {}", end.host, end.describe_domains());
            return Err(Note::new(what, [advice_to_keep_other_data(keeper, end)]));
        }
    }
    Ok(())
}

/// Refuses unless DRBD would copy from the keeper to the loser. Returns the loser's replica, its
/// connection to the keeper, and the keeper's to it.
fn check_replicas<'a>(
    keeper: &DomuView,
    kept: &'a ResourceView,
    loser: &'a DomuView,
) -> Result<(&'a ResourceView, &'a Peer, &'a Peer), Note> {
    let name = kept.name();
    let volumes = &kept.replica.volumes;
    if volumes.is_empty() || volumes.iter().any(|volume| volume.disk.is_unusable()) {
        return Err(see_status(msg!(
            "{} has no usable disk of DRBD {}",
            keeper.host,
            name
        )));
    }
    let Some(lost) = loser.replica(name).filter(|it| it.replica.is_up()) else {
        return Err(see_status(msg!("DRBD {} is down on {}", name, loser.host)));
    };
    // A host that a move has left behind is no peer any more.
    let names_keeper = lost
        .links()
        .iter()
        .any(|link| link.may_lead_to(&keeper.host));
    let peers = lost
        .peer_towards(&keeper.host)
        .zip(kept.peer_towards(&loser.host));
    let Some((towards_keeper, towards_loser)) = peers.filter(|_| names_keeper) else {
        return Err(see_status(msg!(
            "drbd.conf does not connect {} to {}",
            name,
            keeper.host
        )));
    };
    if lost.is_temporarily_dual_primary() != kept.is_temporarily_dual_primary() {
        let what = msg!("DRBD {} still has the options of a migration", name);
        return Err(Note::new(what, [Advice::recover(&keeper.domu)]));
    }
    // Without a split brain, DRBD 8 ignores the discard and copies the newer data.
    let is_only_older = match (&kept.replica.data_generation, &lost.replica.data_generation) {
        (Some(kept), Some(lost)) => lost.is_newer_than(kept),
        _ => {
            !LinkEnd::of(keeper, name, &loser.host).may_have_changes()
                && lost
                    .kib_written_without(&keeper.host)
                    .is_some_and(|kib| kib > 0)
        }
    };
    if is_only_older {
        let what = msg!(
            "DRBD {} has no split brain: {} only has older data",
            name,
            keeper.host
        );
        let newer = Advice::keep_data_of(&loser.host, keeper.domu.as_str());
        return Err(Note::new(what, [newer]));
    }
    // The marks of a crash look like changes, and a generation may be unreadable. DRBD
    // overwrites no Primary.
    if (kept.replica.data_generation.is_none() || lost.replica.data_generation.is_none())
        && keeper.drbd_version != Some(DrbdVersion::V9)
        && !kept.is_primary()
        && lost.kib_written_without(&keeper.host) != Some(0)
    {
        let what = msg!(
            "cannot tell whether {} only has older data of DRBD {}, which DRBD would overwrite",
            keeper.host,
            name
        );
        let advice = msg!("Both hosts need the role Secondary.");
        return Err(Note::new(what, [Advice::Do(advice)]));
    }
    Ok((lost, towards_keeper, towards_loser))
}

/// A disk that only a loser has changed had no split brain, and has been copied from there.
fn warnings_of_connected_disks(keeper: &DomuView, discards: &[Discard]) -> Vec<Message> {
    let mut warnings = Vec::new();
    for kept in keeper.replicas.iter().filter(|_| keeper.domains.is_empty()) {
        let is_spared = |loser: &HostName| {
            let mut of_disk = discards
                .iter()
                .filter(|it| it.resource == kept.replica.resource);
            kept.is_connected_to(loser) && of_disk.all(|it| it.loser != *loser)
        };
        if let Some(discard) = discards.iter().find(|it| is_spared(&it.loser)) {
            warnings.push(msg!(
                "WARNING: DRBD {} is connected, and keeps what {} has written. The disks of {} may not fit together.",
                kept.name(),
                discard.loser,
                keeper.domu
            ));
        }
    }
    warnings
}

/// What the figures do not show.
fn warning(kept: &ResourceView, lost: &ResourceView, loser: &HostName) -> Option<Message> {
    let (name, file) = (kept.name(), &kept.configured);
    if needs_new_metadata(kept, lost, loser) {
        return Some(msg!(
            "WARNING: the disks of DRBD {} have no recent data in common. All on {} is lost.",
            name,
            loser
        ));
    }
    // Nothing shows what is on an inactive volume group.
    (file.options.two_primaries || file.volumes.len() > 1).then(|| {
        msg!(
            "If another domU has a disk on {}, discard neither side. See docs/shared-storage.md.",
            name
        )
    })
}
