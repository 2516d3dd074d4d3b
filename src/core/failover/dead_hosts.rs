//! Which hosts must be dead for a failover, and whether anything shows that one is not.
//!
//! A disk is *forced* if it has to be promoted although DRBD is not connected to all of its hosts.
//! DRBD then cannot prevent a second Primary, so the failover relies on those hosts being dead.
//! There are three sets of hosts:
//!
//! * The *missing* hosts have a forced disk, are not connected for it, and have not answered over
//!   ssh. Any of them may be running the domU.
//! * The *named* hosts are those of `--dead`.
//! * The *declared* hosts are those that the failover takes for dead: the named ones, and at most
//!   one more that is implied ([`DeadHosts::new`]).
//!
//! Each missing host must be declared, and no declared host may show a sign of life.
//! [`DeadHosts::check_no_sign_of_life`] looks for such signs from this host, and [`DeadHosts::check_witnesses`] in
//! what the other hosts can reach.

use super::FailoverFacts;
use super::refusal::{failover_again, not_named_dead};
use crate::core::drbd::ResourceConfig;
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::failover::AskedFor;
use crate::core::fleet::model::{DiskOnHost, Fleet, NoAnswerKind};
use crate::core::inventory::Reachability;
use crate::core::replication::absent_host::{NewerData, RunsGuest};
use crate::core::report::advice::{Advice, Note, retry_if_just_died};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, add_missing, join};
use crate::msg;

/// The hosts that must be dead for the failover of one domU.
pub(super) struct DeadHosts<'a> {
    facts: &'a FailoverFacts<'a>,
    /// The disks that are not connected to all of their hosts, so that the start has to be forced.
    forced_disks: Vec<&'a DiskOnHost<'a>>,
    /// The hosts of those disks that are neither connected nor have answered.
    missing_hosts: Vec<HostName>,
    /// The hosts of `--dead`, and the one that is implied, if any.
    pub declared_hosts: Vec<HostName>,
}

impl<'a> DeadHosts<'a> {
    /// Finds the missing and the declared hosts. Besides those of `--dead`, the host that last ran
    /// the domU is implied. If that gives no host at all and only one is missing, that one is.
    ///
    /// A host is only implied if it was contacted and did not react. One for which this host has no
    /// address or no network was not really asked, so `--dead` must name it.
    pub(super) fn new(facts: &'a FailoverFacts<'a>, forced: &[ResourceName]) -> DeadHosts<'a> {
        let (fleet, here) = (facts.fleet, facts.domu.here());
        let forced_disks: Vec<_> = forced.iter().filter_map(|name| here.disk(name)).collect();
        let mut missing_hosts = Vec::new();
        for link in forced_disks.iter().flat_map(|disk| &disk.links) {
            for host in &link.hosts {
                if !link.is_connected() && !fleet.has_answered(host) {
                    add_missing(&mut missing_hosts, [host.clone()]);
                }
            }
        }
        let mut declared_hosts = facts.named_dead.to_vec();
        match (facts.last_host(), &missing_hosts[..]) {
            (Some(last), _) if was_contacted_in_vain(fleet, last) => {
                add_missing(&mut declared_hosts, [last.clone()])
            }
            // With `--dead` the operator has said who is dead, so silence alone implies no host.
            (_, [only]) if declared_hosts.is_empty() && was_contacted_in_vain(fleet, only) => {
                declared_hosts.push(only.clone())
            }
            // Nothing is implied. `check_no_sign_of_life` refuses if a missing host is left undeclared.
            _ => {}
        }
        DeadHosts {
            facts,
            forced_disks,
            missing_hosts,
            declared_hosts,
        }
    }

    /// Refuses if a host that must be dead may be up, by what this host sees. Returns the replicas on
    /// living hosts that have to be outdated first.
    pub(super) fn check_no_sign_of_life(&self) -> Result<Vec<(ResourceName, HostName)>, Note> {
        let (fleet, named_dead) = (self.facts.fleet, self.facts.named_dead);
        // A `--dead` that names a live host is refused, even if no disk has to be forced.
        for host in named_dead {
            check_no_answer_or_connection(fleet, host)?;
        }
        // If all peers are connected, DRBD itself shows that none of them is Primary.
        if self.forced_disks.is_empty() {
            return Ok(Vec::new());
        }
        let to_outdate = self.check_cut_off_hosts()?;
        self.check_none_responds()?;
        // A forced start also relies on the death of a host that was only implied.
        for host in &self.declared_hosts {
            check_no_answer_or_connection(fleet, host)?;
        }
        // Every missing host may be running the domU, so each must be declared dead.
        let mut missing = self.missing_hosts.iter();
        if let Some(host) = missing.find(|host| !self.declared_hosts.contains(host)) {
            let domu = &self.facts.domu.name;
            return Err(not_named_dead(domu, named_dead, host, &self.missing_hosts));
        }
        for disk in &self.forced_disks {
            check_lost_peers_have_names(disk)?;
            self.check_floating_peer_was_asked(disk)?;
        }
        Ok(to_outdate)
    }

    /// Judges the hosts that answer although DRBD is not connected to them. Returns the replicas that
    /// have to be outdated first.
    fn check_cut_off_hosts(&self) -> Result<Vec<(ResourceName, HostName)>, Note> {
        let (domu, permit) = (self.facts.domu, self.facts.local.permit.as_ref());
        let mut to_outdate = Vec::new();
        for cut_off in domu.cut_off_hosts(domu.here(), AskedFor::Start) {
            let (name, host) = (cut_off.disk.name(), cut_off.there.host);
            let mut verdict = cut_off.verdict;
            // What only a lost disk may have is a matter of consent.
            if verdict.newer_data == NewerData::Unknown {
                verdict.newer_data = NewerData::No;
            }
            let needs_bid = verdict.runs_guest == RunsGuest::NotAfterBid;
            // Pacemaker has its own rules for absent hosts.
            let may_bid = permit.is_ok_and(|it| !it.cause().is_for_cluster());
            if !self.forced_disks.iter().any(|it| it.name() == name) {
                continue;
            } else if !verdict.allows_start() || (needs_bid && !may_bid) {
                let disk_there = cut_off.there.disk(name);
                let mut why = domu.objection_to(&cut_off);
                if !disk_there.is_some_and(|it| it.replica.is_up()) {
                    why.advice.push(self.facts.again_if_off(host));
                }
                return Err(why);
            } else if needs_bid {
                to_outdate.push((name.clone(), host.clone()));
            }
        }
        Ok(to_outdate)
    }

    /// Refuses if a host that must be dead reacts. One that refuses the connection or the login, or
    /// gives an invalid answer, is up.
    fn check_none_responds(&self) -> Result<(), Note> {
        for (host, no_answer) in self.facts.fleet.unanswered_hosts() {
            // A host that is connected for all forced disks need not be dead: DRBD shows its role.
            let mut disks = self.forced_disks.iter();
            let is_connected =
                disks.all(|disk| disk.link_to(host).is_some_and(DrbdLink::is_connected));
            // Nor need a host that has nothing to do with the domU: it has none of its disks, and
            // is not in its table entry, its state entry or `--dead`.
            let must_be_dead = !is_connected && self.facts.may_have_domu(host);
            if no_answer.may_have_responded() && must_be_dead {
                let what = msg!(
                    "{} responds, {} may be running there:\n    {}",
                    host,
                    self.facts.domu.name,
                    no_answer.in_one_line()
                );
                let ping = OwnCommand::Ping(host.as_str()).as_see();
                let look = no_answer.advice.clone().unwrap_or(ping);
                return Err(Note::new(what, [look, self.facts.again_if_off(host)]));
            }
        }
        Ok(())
    }

    /// Refuses if the peer of a `floating` resource may never have been asked. drbd.conf has only
    /// addresses for such a resource, so the declared names cannot be compared with it. At least
    /// one of them must be a host that exists, or a mistyped name would pass for a dead host.
    fn check_floating_peer_was_asked(&self, disk: &DiskOnHost<'_>) -> Result<(), Note> {
        let is_floating = disk.configured.is_some_and(ResourceConfig::is_floating);
        let exists = |host: &HostName| is_existing_host(self.facts.fleet, host);
        if is_floating && !self.declared_hosts.iter().any(exists) {
            let what = msg!(
                "drbd.conf does not name the other host of {}, so it was not asked",
                disk.name()
            );
            let advice = msg!("Name it with --dead HOST, by a name that ssh can resolve.");
            return Err(Note::new(what, [Advice::Do(advice)]));
        }
        Ok(())
    }

    /// Whether the witnesses still have to be asked to probe one of the declared hosts. Only a
    /// forced start needs them, and there are none if no other host has answered.
    pub(crate) fn must_ask_witnesses(&self) -> bool {
        let fleet = self.facts.fleet;
        let mut hosts = self.declared_hosts.iter();
        !self.forced_disks.is_empty() && hosts.any(|host| is_unprobed(fleet, host))
    }

    /// Refuses if a witness can reach one of the declared hosts.
    ///
    /// A witness that is up but cannot tell is a reason to refuse, too, unless `--dead` has named
    /// all declared hosts. In that case its doubt is returned as a warning.
    pub(crate) fn check_witnesses(&self) -> Result<Vec<Message>, Note> {
        if self.forced_disks.is_empty() {
            return Ok(Vec::new());
        }
        for host in &self.declared_hosts {
            check_no_witness_reaches(self.facts.fleet, host)?;
        }
        let (named, dead) = (self.facts.named_dead, &self.declared_hosts);
        let are_all_named = dead.iter().all(|host| named.contains(host));
        let mut warnings = Vec::new();
        for (witness, doubt) in witness_doubts(self.facts.fleet, dead) {
            if !are_all_named {
                let ping = OwnCommand::Ping(witness.as_str()).as_see();
                let condition = msg!("{} is switched off", join(dead, ", "));
                let again = failover_again(&self.facts.domu.name, named, dead, condition);
                return Err(Note::new(doubt, [ping, again]));
            }
            add_missing(&mut warnings, [doubt]);
        }
        Ok(warnings)
    }
}

/// Refuses if the disk has lost several connections, and drbd.conf names no host for one of them.
/// That host could be neither asked nor matched with a declared one. A single lost connection needs
/// no name: there is only one peer that the failover can be about.
fn check_lost_peers_have_names(disk: &DiskOnHost<'_>) -> Result<(), Note> {
    // A link without `peer` is only in drbd.conf, and not a connection of the kernel.
    let mut lost = Vec::from_iter(&disk.links);
    lost.retain(|link| link.peer.is_some() && !link.is_connected());
    if let Some(link) = lost.iter().find(|link| link.hosts.is_empty())
        && lost.len() > 1
    {
        let what = msg!(
            "{} is not connected to {}, which is no host's name, so it cannot be asked",
            disk.name(),
            link.display_name()
        );
        return Err(what.into());
    }
    Ok(())
}

/// Whether there are witnesses, and they have yet to probe the host.
pub(super) fn is_unprobed(fleet: &Fleet, host: &HostName) -> bool {
    !fleet.witnesses().is_empty() && fleet.probe_results_for(host).next().is_none()
}

/// Whether there is a host of this name: ssh has found an address for it, or this host knows it.
fn is_existing_host(fleet: &Fleet, host: &HostName) -> bool {
    let kind = fleet.no_answer(host).map(|no_answer| no_answer.kind);
    // ssh fails in these two ways only after it has found an address for the name.
    let has_address = matches!(
        kind,
        Some(NoAnswerKind::NoReaction | NoAnswerKind::NoNetwork)
    );
    has_address || fleet.here.known_hosts().contains(host)
}

/// Whether `host` did not react, although there is an address for it and a network to it.
fn was_contacted_in_vain(fleet: &Fleet, host: &HostName) -> bool {
    let kind = fleet.no_answer(host).map(|no_answer| no_answer.kind);
    kind == Some(NoAnswerKind::NoReaction)
}

/// The hosts that are up and cannot tell whether those in `dead` are dead, each with a warning.
pub(crate) fn witness_doubts<'a>(
    fleet: &'a Fleet,
    dead: &[HostName],
) -> Vec<(&'a HostName, Message)> {
    let doubt = |why: String| msg!("{} may be up: {}", join(dead, ", "), why);
    let mut doubts = Vec::new();
    for (host, no_answer) in fleet.up_without_answer() {
        if !dead.contains(host) && !no_answer.is_unsupported_version() {
            doubts.push((host, doubt(format!("{host}: {}", no_answer.in_one_line()))));
        }
    }
    for probe_results in dead.iter().flat_map(|host| fleet.probe_results_for(host)) {
        if let Reachability::Unknown(why) = &probe_results.reachability {
            let why = join(why.lines().map(str::trim), "; ");
            doubts.push((&probe_results.witness, doubt(why)));
        }
    }
    doubts
}

/// Refuses `failover ALL` if the host is up. That command names the host, so [`witness_doubts`] are
/// only warnings.
pub(crate) fn check_host_is_down(fleet: &Fleet, dead: &HostName) -> Result<(), Note> {
    if let Err(why) = fleet.check_is_supported(dead) {
        return Err(Note::new(msg!("{} is up", dead), [Advice::Do(why)]));
    }
    if fleet.has_answered(dead) {
        return Err(msg!("{} is up", dead).into());
    }
    check_no_witness_reaches(fleet, dead)?;
    // A host may have answered just before its DRBD noticed the death, and have probed just after.
    // The domUs in that answer would not seem to be down.
    let mut inventories = fleet.inventories().into_iter();
    if let Some(name) = inventories.find_map(|it| it.resource_connected_to(dead)) {
        let what = msg!("DRBD is still connected to {} ({})", dead, name);
        return Err(Note::new(what, [retry_if_just_died(dead.as_str())]));
    }
    Ok(())
}

/// Refuses if the host has answered, or DRBD is connected to it. Any DRBD connection counts, also
/// that of another domU: the replication network may be up while that of ssh is down.
fn check_no_answer_or_connection(fleet: &Fleet, host: &HostName) -> Result<(), Note> {
    fleet.check_is_supported(host)?;
    if fleet.has_answered(host) {
        return Err(msg!("{} is up: it answers", host).into());
    }
    if let Some(name) = fleet.here.resource_connected_to(host) {
        let what = msg!("{} is up: DRBD is connected to it ({})", host, name);
        return Err(Note::new(what, [retry_if_just_died(host.as_str())]));
    }
    Ok(())
}

pub(super) fn check_no_witness_reaches(fleet: &Fleet, host: &HostName) -> Result<(), Note> {
    let Some((witness, how)) = fleet.witness_that_reaches(host) else {
        return Ok(());
    };
    let how = join(how.lines().map(str::trim), "; ");
    let what = msg!("{} is up: {} can reach it ({})", host, witness, how);
    let look = msg!("Log in by way of {}, and run: xl list", witness);
    let retry = msg!(
        "If {} has just been switched off, try again in half a minute.",
        host
    );
    Err(Note::new(what, [Advice::Do(look), Advice::Do(retry)]))
}
