//! The guard that stands before every order to switch a host off.
//!
//! A host is switched off on some [`Ground`], which can cease to hold while the operator thinks, a
//! silent switch is tried, or one of a pair waits for its turn. So the guard looks again just before
//! each order. It also refuses if the table seems to have the lines of two hosts swapped.

use crate::core::cluster::lead::OwnData;
use crate::core::cluster::status::{ClusterStatus, NodeState};
use crate::core::fleet::model::{Fleet, NoAnswer};
use crate::core::power::{FencingLevel, LevelReading, POWER_TAB, Power, PowerTable, has_power};
use crate::core::report::advice::Note;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::HostName;
use crate::fleet::{self, FleetRequest, WithoutKey, own_inventory};
use crate::host::act::cluster_attributes::run_tool;
use crate::host::context::Context;
use crate::host::observe::{cluster_drbd, cluster_status, hostname};
use crate::host::peers;
use crate::host::store::switch_checks::SwitchChecks;
use crate::msg;
use crate::peer::PeerFault;
use crate::system::System;
use crate::system::poll::Poll;
use std::time::Duration;
use std::{ptr, slice};

/// How old the last look at a dead host may be. Another one would take as long.
const MAX_AGE_OF_LOOK: Duration = Duration::from_secs(10);

/// How long Pacemaker may take to show a host that is back in Corosync.
const TIME_TO_REJOIN: Duration = Duration::from_secs(30);

/// Why a host may be switched off.
#[derive(Clone, Copy)]
enum Ground<'a> {
    /// `power off`: it answers, and nothing needs it.
    Emptied,
    /// `failover --power-off`: none of these hosts answers.
    Dead(&'a [HostName]),
    /// The fence agent: the cluster has lost it, or a person has asked for its fence.
    Lost,
}

pub(crate) struct Guard<'a> {
    context: Context<'a>,
    table: &'a PowerTable,
    ground: Ground<'a>,
    /// The hosts of the table that were up at the first look.
    living: Vec<HostName>,
    last_look: Duration,
    /// What each way has said when it was first asked.
    readings: Vec<LevelReading<'a>>,
    has_allowed_an_order: bool,
}

impl<'a> Guard<'a> {
    /// Also returns the answers that it has judged.
    pub(super) fn for_emptied(
        context: Context<'a>,
        table: &'a PowerTable,
        host: &HostName,
    ) -> CommandResult<(Guard<'a>, Fleet)> {
        let fleet = ask_and_refuse_needed(context, host)?;
        let guard = Guard::new(context, table, Ground::Emptied, |it| fleet.has_answered(it));
        Ok((guard, fleet))
    }

    /// Also returns the answers that it has judged.
    pub(crate) fn for_dead(
        context: Context<'a>,
        table: &'a PowerTable,
        all_dead: &'a [HostName],
    ) -> CommandResult<(Guard<'a>, Fleet)> {
        let fleet = ask_and_refuse_living(context, all_dead)?;
        let ground = Ground::Dead(all_dead);
        let guard = Guard::new(context, table, ground, |it| fleet.has_answered(it));
        Ok((guard, fleet))
    }

    pub(crate) fn for_lost(
        context: Context<'a>,
        table: &'a PowerTable,
        host: &HostName,
    ) -> CommandResult<Guard<'a>> {
        let status = check_is_lost(context.system, host)?;
        let state_of = |host: &HostName| status.node(host).map(|it| it.state);
        let is_online = |host: &HostName| state_of(host) == Some(NodeState::Online);
        Ok(Guard::new(context, table, Ground::Lost, is_online))
    }

    fn new(
        context: Context<'a>,
        table: &'a PowerTable,
        ground: Ground<'a>,
        is_up: impl Fn(&HostName) -> bool,
    ) -> Guard<'a> {
        Guard {
            context,
            table,
            ground,
            living: table.hosts().into_iter().filter(is_up).collect(),
            last_look: context.system.clock(),
            readings: Vec::new(),
            has_allowed_an_order: false,
        }
    }

    /// What these ways say before any is switched. Each is asked only once.
    pub(crate) fn read(&mut self, ways: &[&'a FencingLevel]) -> Vec<LevelReading<'a>> {
        let mut unread = ways.to_vec();
        unread.retain(|way| self.reading_of(way).is_none());
        self.readings
            .extend(super::read(self.context.system, &unread));
        let readings = ways.iter().filter_map(|way| self.reading_of(way));
        readings.cloned().collect()
    }

    pub(crate) fn has_seen_up(&self, host: &HostName) -> bool {
        self.living.contains(host)
    }

    /// Leaves the switches of this host out of the search for a swap.
    pub(crate) fn skip_switches_of(&mut self, host: &HostName) {
        self.living.retain(|it| it != host);
    }

    fn reading_of(&self, way: &FencingLevel) -> Option<&LevelReading<'a>> {
        self.readings.iter().find(|it| ptr::eq(it.way, way))
    }

    /// If the switch of a living host is off, it may be that of `host`. The one that is about to be
    /// used would then be that of the living host.
    pub(crate) fn check_no_switch_is_swapped(&mut self, host: &HostName) -> CommandResult<()> {
        let table = self.table;
        // An order to a switch that is off can hit nobody.
        let own = self.read(&table.ways_of(host));
        if has_power(&own) == Some(false) {
            return Ok(());
        }
        // After a power failure, the BMC of the lost host is not off but silent.
        let is_bmc_on = own
            .iter()
            .any(|it| it.way.needs_power_of_host() && it.answers.contains(&Power::On));
        let heeds_silence = is_bmc_on && matches!(self.ground, Ground::Lost);
        let checks = SwitchChecks::read(self.context.system);
        let mut of_living = Vec::from_iter(&table.ways);
        of_living.retain(|way| self.living.contains(&way.host) && way.host != *host);
        for reading in self.read(&of_living) {
            let mut fault = reading.fault_if_host_is_up();
            let used_to_answer = checks.of(reading.way).is_some_and(|it| it.has_answered);
            if heeds_silence && used_to_answer && reading.way.needs_power_of_host() {
                fault = fault.or(reading.complaints().pop());
            }
            if let Some(what) = fault {
                let text = msg!(
                    "{}: {}\nThe hosts may be swapped in {}. Nothing is switched off.",
                    reading.way.host,
                    what,
                    POWER_TAB
                );
                return Err(Failure::new(Exit::Refused, text));
            }
        }
        Ok(())
    }

    /// The last step before each order.
    pub(super) fn allow_order(&mut self, host: &HostName) -> CommandResult<()> {
        let (context, system) = (self.context, self.context.system);
        self.check_no_switch_is_swapped(host)?;
        match self.ground {
            Ground::Emptied => match ask_and_refuse_needed(context, host) {
                Ok(_) => {}
                // The earlier order may have worked, although no switch has confirmed it.
                Err(refusal) if refusal.exit == Exit::Unreachable && self.has_allowed_an_order => {}
                Err(refusal) => return Err(refusal),
            },
            Ground::Dead(all_dead) => {
                if system.clock() > self.last_look + MAX_AGE_OF_LOOK {
                    ask_and_refuse_living(context, all_dead)?;
                    self.last_look = system.clock();
                }
            }
            Ground::Lost => {
                let config = cluster_status::our_config(system);
                if config.is_some_and(|it| it.preferred_survivor().is_some()) {
                    own_data(system)?.check_may_win_against(host)?;
                }
                check_is_lost(system, host)?;
            }
        }
        self.has_allowed_an_order = true;
        Ok(())
    }
}

/// Refuses a host that is back in the cluster. Pacemaker never takes back the order to fence it.
/// A drill with `stonith_admin` is meant for a healthy host.
pub(crate) fn check_is_lost(system: &dyn System, host: &HostName) -> CommandResult<ClusterStatus> {
    let poll = Poll::new(system, TIME_TO_REJOIN, Duration::from_secs(1));
    let mut was_back = false;
    loop {
        let status = cluster_status::status(system)
            .ok_or_else(|| failed(msg!("Pacemaker does not answer")))?;
        if status.node(host).is_some_and(|node| node.has_typed_fence) {
            return Ok(status);
        }
        if status.node(host).is_some_and(|node| node.has_vote()) {
            let text = msg!("{} is in the cluster, so it is not switched off.", host);
            return Err(Failure::new(Exit::Refused, text));
        }
        let is_back = is_in_corosync(system, host);
        // Both of a pair would go on at the same moment. The next attempt has new turns.
        if was_back && !is_back {
            return Err(failed(msg!("{} was back for a moment.", host)));
        }
        was_back = is_back;
        // One that stays unclean all the same has lost its Pacemaker.
        if !is_back || !poll.pause() {
            return Ok(status);
        }
    }
}

fn is_in_corosync(system: &dyn System, host: &HostName) -> bool {
    let members = run_tool(system, "crm_node", &["--partition"]).unwrap_or_default();
    let mut names = members.split_whitespace();
    names.any(|name| name.parse().as_ref() == Ok(host))
}

pub(crate) fn own_data(system: &dyn System) -> CommandResult<OwnData> {
    let us = hostname::host(system)?;
    let drbd = cluster_drbd::read(system, &us);
    Ok(match cluster_status::attributes(system) {
        Ok(notes) if drbd.read_errors.is_empty() => {
            OwnData::judge(&us, &drbd.conf.resources, &drbd.replicas, &notes)
        }
        _ => OwnData::Doubtful,
    })
}

pub(super) fn ask_about_emptied(context: Context<'_>, host: &HostName) -> CommandResult<Fleet> {
    let here = own_inventory::inspect(context)?;
    let request = FleetRequest::about(&here, &[], WithoutKey::AskNobody);
    let hosts = slice::from_ref(host);
    Ok(fleet::ask(context.system, here, &request, hosts))
}

fn ask_and_refuse_needed(context: Context<'_>, host: &HostName) -> CommandResult<Fleet> {
    let fleet = ask_about_emptied(context, host)?;
    fleet.check_may_lose_power(host)?;
    Ok(fleet)
}

/// Asks all hosts, and has each probe the dead ones. A refused login is a sign of life too.
pub(crate) fn ask_about_dead(context: Context<'_>, all_dead: &[HostName]) -> CommandResult<Fleet> {
    let here = own_inventory::inspect(context)?;
    Ok(fleet::ask_about_dead(context.system, here, all_dead))
}

/// Asks all hosts, and refuses if one of the dead ones answers, or might if it could be asked.
fn ask_and_refuse_living(context: Context<'_>, all_dead: &[HostName]) -> CommandResult<Fleet> {
    let mut fleet = ask_about_dead(context, all_dead)?;
    // A host to which DRBD is connected here has had no witness yet.
    let mut unprobed = all_dead.to_vec();
    unprobed.retain(|host| !fleet.has_answered(host) && !fleet.may_be_dead(host));
    fleet::ask_witnesses(context.system, &mut fleet, &unprobed);
    for host in all_dead {
        fleet::check_host_name(&fleet, host)?;
        fleet.check_does_not_answer(host)?;
        if let Some(no_answer) = fleet.no_answer(host).filter(|it| it.may_have_responded()) {
            check_ping_fails(context, &fleet.here.host, host, no_answer)?;
        }
    }
    fleet.check_is_not_isolated(all_dead)?;
    Ok(fleet)
}

/// For a host that has responded with an error. That is a hang only if it fails a ping too, and not
/// because of the keys.
fn check_ping_fails(
    context: Context<'_>,
    us: &HostName,
    host: &HostName,
    no_answer: &NoAnswer,
) -> CommandResult<()> {
    let text = match peers::ping(context.system, us, host).map_err(|error| error.fault) {
        Ok(_) => msg!("{} answers, so it is not switched off.", host),
        Err(PeerFault::Unreachable(why)) if why.is_fault_of_setup() => {
            msg!(
                "{} cannot be asked, and may be well. It is not switched off.",
                host
            )
        }
        Err(_) => return Ok(()),
    };
    let cause = Note::new(no_answer.describe(), no_answer.advice.clone());
    Err(Failure::new(Exit::Refused, text).with_cause(cause))
}
