//! Inspects the domUs that are to come back to this host.

use crate::batch::candidates::{Candidates, left};
use crate::batch::run::Run;
use crate::batch::targets;
use crate::core::advice::Advice;
use crate::core::batch::Choice;
use crate::core::batch::planner::Planner;
use crate::core::command::OwnCommand;
use crate::core::fleet::{DomuOnHost, Leads, Trail};
use crate::core::migration::Migration;
use crate::core::migration::precheck::{self, Check, Objection};
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::{DomuSnapshot, copy_name};
use crate::core::status_file::{MigrationState, Moment};
use crate::fleet;
use crate::host::observe::details::Inquiries;
use crate::host::observe::inspect::{InspectError, Purpose};
use crate::host::peers::Peers;
use crate::msg;

/// The search for one domU.
struct DomuSearch {
    domu: DomuName,
    trail: Trail,
    /// The last host that does not have it.
    last_host: HostName,
    /// The first host that could not be asked.
    silent: Option<(HostName, Objection)>,
}

impl DomuSearch {
    fn give_up(self, us: &HostName, candidates: &mut Candidates) {
        let domu = &self.domu;
        if let Some((host, objection)) = self.silent {
            candidates.no_route.push(left(domu, &host, objection));
        } else {
            let what = msg!("no longer on {}", self.last_host);
            let objection = Objection::new(Check::Host, what, reverse(domu));
            candidates.skipped.push(left(domu, us, objection));
        }
    }
}

impl Run<'_> {
    /// Finds these domUs, which have migrated from here.
    pub(crate) fn inspect_returning(&self, domus: &[DomuName]) -> Result<Candidates, InspectError> {
        let (system, here, us) = (self.context.system, &self.here, &self.here.host);
        let mut candidates = Candidates {
            planner: Planner::new(self.plan_rules()),
            ..Candidates::default()
        };
        let mut searches = Vec::new();
        for domu in domus {
            let snapshot = here.snapshot(system, domu, &[], Purpose::General)?;
            let entry = snapshot.state_entry.as_ref();
            match entry.filter(|entry| entry.state == MigrationState::Away) {
                Some(entry) if snapshot.copies.is_empty() => {
                    searches.push(DomuSearch {
                        domu: domu.clone(),
                        trail: Trail::new(
                            &snapshot,
                            std::slice::from_ref(&entry.host),
                            Leads::StateFiles,
                        ),
                        last_host: entry.host.clone(),
                        silent: None,
                    });
                }
                Some(entry) => {
                    let copies = snapshot.describe_domains();
                    let what = msg!("{}, but saved as away on {}", copies, entry.host);
                    let o = Objection::new(Check::Domu, what, Advice::recover(domu));
                    candidates.skipped.push(left(domu, us, o));
                }
                None if snapshot.running().is_some() => {
                    let why = format!("is already running on {us}");
                    candidates.nothing_to_do.push((domu.clone(), why));
                }
                None => {
                    let o =
                        Objection::new(Check::Domu, msg!("not migrated from here"), where_is(domu));
                    candidates.no_route.push(left(domu, us, o));
                }
            }
        }
        let sources = self.find_sources(searches, &mut candidates);
        for (source, choice) in self.ways_back(sources, &mut candidates.planner)? {
            candidates.planner.add(&source, vec![choice]);
        }
        Ok(candidates)
    }

    /// The host that has each domU, and what it shows. Each round asks each host once, for all
    /// domUs.
    fn find_sources(
        &self,
        mut searches: Vec<DomuSearch>,
        candidates: &mut Candidates,
    ) -> Vec<(HostName, DomuSnapshot)> {
        let us = &self.here.host;
        let mut sources = Vec::new();
        while !searches.is_empty() {
            let mut round = Vec::new();
            for mut search in searches.drain(..) {
                match search.trail.next_host() {
                    Some(host) => round.push((host, search)),
                    None => search.give_up(us, candidates),
                }
            }
            let wanted = round
                .iter()
                .map(|(host, search)| (host.clone(), (search.domu.clone(), vec![])));
            let mut peers = Peers::new(self.context.system, us);
            peers.ask_each(self.context.system, wanted);
            for (host, mut search) in round {
                match targets::snapshot(&peers, &host, &search.domu) {
                    Ok(there) if !there.copies.is_empty() => {
                        sources.push((host, there));
                        continue;
                    }
                    Ok(there) => {
                        search.trail.follow(&there);
                        search.last_host = host;
                    }
                    Err(objection) => {
                        search.silent.get_or_insert((host, objection));
                    }
                }
                searches.push(search);
            }
        }
        sources
    }

    /// Checks the migration of each domU to this host. Returns the snapshot of its source, and this
    /// host as its only choice.
    fn ways_back(
        &self,
        sources: Vec<(HostName, DomuSnapshot)>,
        planner: &mut Planner,
    ) -> Result<Vec<(DomuSnapshot, Choice)>, InspectError> {
        let (system, us) = (self.context.system, &self.here.host);
        let mut inquiries = Inquiries::default();
        let mut migrations = Vec::new();
        for (peer, source) in sources {
            let resources = self.request.resources_of(&source);
            let here = self
                .here
                .snapshot(system, &source.domu, &resources, Purpose::General)?;
            inquiries.add(&source, &here, &peer);
            migrations.push((source, here));
        }
        let answers = inquiries.ask(system, us, None);
        let (transfer, now) = (self.request.flags().transfer(), Moment::from(system.now()));
        let mut ways = Vec::new();
        for (mut source, mut here) in migrations {
            answers.fill(&mut source, &mut here);
            let migration = Migration::planned(&source, us, true, transfer, now);
            let mut choice = planner.choice(&source, &here, &migration);
            // It is no drawback if this host was emptied: the command is typed here, so the domUs
            // are wanted here.
            choice.drawbacks.may_go_down = false;
            choice
                .objections
                .extend(precheck::would_not_send(&source, us));
            ways.push((source, choice));
        }
        Ok(ways)
    }

    /// Adds the domUs of the table that are neither here nor in the state file, and that run on
    /// another host by what DRBD shows, or may run there: a failover or a person has started them
    /// there, or the state file was lost.
    pub(crate) fn add_not_in_state_file(
        &self,
        candidates: &mut Candidates,
    ) -> Result<(), InspectError> {
        let (here, us) = (&self.here, &self.here.host);
        let except = &self.request.selection().except;
        let mut elsewhere: Vec<&DomuName> = Vec::new();
        for entry in &here.table.entries {
            let domu = &entry.domu;
            let mut domains = here.domains.iter();
            let is_here = domains.any(|domain| copy_name(domu, &domain.name).is_some());
            // An entry that names this host as a target was copied from the domU's real home, so
            // the domU does not belong here.
            let is_copied = entry.hosts.iter().any(|host| host.same_host(us));
            let has_entry = here.status_file.state_entry(domu).is_some();
            if is_here || is_copied || has_entry || except.contains(domu) {
                continue;
            }
            let snapshot = here.snapshot(self.context.system, domu, &[], Purpose::General)?;
            let is_connected = snapshot.all_replicas().all(|r| r.replica.is_connected());
            if snapshot
                .replicas
                .iter()
                .any(|r| r.replica.peer_is_primary())
            {
                elsewhere.push(domu);
            } else if snapshot.is_shared_only() && is_connected {
                // The roles of a shared resource do not show where a domU runs, so ask the hosts.
                let fleet = fleet::ask_for_snapshots(self.context, here, &snapshot);
                let hosts = snapshot.hosts_with_all_disks();
                match fleet {
                    Ok(fleet) if fleet.domu(domu).runner().is_some() => elsewhere.push(domu),
                    Ok(fleet) if hosts.iter().all(|host| fleet.has_answered(host)) => {}
                    _ => candidates.skipped.push(left(domu, us, not_seen(domu))),
                }
            } else if !is_connected {
                candidates.skipped.push(left(domu, us, not_seen(domu)));
            }
        }
        let taken_over = self.add_taken_over(&elsewhere, candidates)?;
        elsewhere.retain(|domu| !taken_over.contains(domu));
        let condition = msg!("they should run at home");
        let advice = match &elsewhere[..] {
            [only] => reverse(only),
            _ => Advice::If(condition, OwnCommand::Rebalance.to_string()),
        };
        for domu in elsewhere {
            let what = msg!("running elsewhere, but not migrated from here");
            let o = Objection::new(Check::Domu, what, advice.clone());
            candidates.skipped.push(left(domu, us, o));
        }
        Ok(())
    }

    /// Adds those of these domUs that another host keeps in place of this one, and returns them.
    /// One that cannot come back yet does not hold up those that have migrated from here.
    fn add_taken_over(
        &self,
        domus: &[&DomuName],
        candidates: &mut Candidates,
    ) -> Result<Vec<DomuName>, InspectError> {
        let us = &self.here.host;
        let entries = domus.iter().filter_map(|domu| self.here.table.entry(domu));
        let wanted: Vec<(&HostName, &DomuName)> = entries
            .flat_map(|entry| entry.hosts.iter().map(|host| (host, &entry.domu)))
            .collect();
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let meant = wanted
            .iter()
            .map(|&(host, domu)| (host.clone(), (domu.clone(), vec![])));
        let mut peers = Peers::new(self.context.system, us);
        peers.ask_each(self.context.system, meant);
        let (mut found, mut sources) = (Vec::new(), Vec::new());
        for (host, domu) in wanted {
            if let Some(there) = peers.snapshot(host, domu)
                && DomuOnHost::of(there).runs_in_place_of(us)
                && !found.contains(domu)
            {
                found.push(domu.clone());
                sources.push((host.clone(), there.clone()));
            }
        }
        for (source, choice) in self.ways_back(sources, &mut candidates.planner)? {
            let added = candidates.planner.add_if_it_fits(&source, vec![choice]);
            candidates.skipped.extend(added.err());
        }
        Ok(found)
    }
}

fn not_seen(domu: &DomuName) -> Objection {
    let what = msg!("not here, and its peer is unreachable");
    Objection::new(Check::Domu, what, where_is(domu))
}

fn where_is(domu: &DomuName) -> Advice {
    OwnCommand::Where(domu).see()
}

/// The advice to fetch a domU. A person decides, because this host need not be its only home.
fn reverse(domu: &DomuName) -> Advice {
    let command = OwnCommand::Reverse(domu).to_string();
    Advice::If(msg!("it should run here"), command)
}
