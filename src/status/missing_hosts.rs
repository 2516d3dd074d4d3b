//! What `status --fleet` and `where` say about a host that does not answer.
//!
//! If the host shows a sign of life, the note says so. Otherwise it may be dead, and the note tells
//! what to do in that case: where its domUs, the *orphans*, can start, which `failover` command
//! starts them, and on which host to type it. Nothing is changed here.

use crate::core::advice::{self, Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::drbd::DrbdVersion;
use crate::core::fleet::{Domu, DomuOnHost, Fleet, Location, NoAnswer, Orphan, Orphans};
use crate::core::names::{DomuName, HostName, has_host, join, unique};
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::msg;
use crate::system::System;

/// What it takes to advise on the hosts that do not answer.
pub(super) struct MissingHosts<'a> {
    fleet: &'a Fleet,
    domus: &'a [Domu<'a>],
    /// The domUs that Pacemaker starts when their host was fenced. They need no failover.
    cluster_domus: ExternallyManagedDomus,
}

impl<'a> MissingHosts<'a> {
    pub(super) fn new(
        system: &dyn System,
        fleet: &'a Fleet,
        domus: &'a [Domu<'a>],
    ) -> MissingHosts<'a> {
        let cluster_domus = if fleet.have_all_answered() {
            ExternallyManagedDomus::default()
        } else {
            ExternallyManagedDomus::started_after_fencing(system)
        };
        MissingHosts {
            fleet,
            domus,
            cluster_domus,
        }
    }

    /// Why the host has not answered, and what to do.
    pub(super) fn note(&self, host: &HostName, no_answer: &NoAnswer) -> Note {
        if !no_answer.is_silence() {
            return Note::new(no_answer.describe(), no_answer.advice_unless_silent());
        }
        let text = no_answer.in_one_line();
        // DRBD stays connected to a dead host until a ping times out, so the signs of life below
        // can be out of date.
        let just_died = advice::retry_if_just_died(host.as_str());
        if let Some((witness, _)) = self.fleet.witness_that_reaches(host) {
            let what = msg!("no answer ({}), but {} can reach it", text, witness);
            let check = Advice::Do(msg!("Check the link from {}.", self.fleet.here.host));
            Note::new(what, [just_died, check])
        } else if self.fleet.here.resource_connected_to(host).is_some() {
            let what = msg!("no answer by ssh ({}), but DRBD is connected to it", text);
            Note::new(
                what,
                [just_died].into_iter().chain(no_answer.advice.clone()),
            )
        } else {
            Note::new(no_answer.describe(), self.advice_if_dead(host))
        }
    }

    /// The domUs that `failover ALL` would start. Nothing, if the host shows any sign of life.
    pub(super) fn orphans(&self, host: &HostName) -> Vec<Orphan> {
        if !self.fleet.may_be_dead(host) {
            return Vec::new();
        }
        self.all_orphans(host).to_start
    }

    fn all_orphans(&self, dead: &HostName) -> Orphans {
        let domus = self
            .domus
            .iter()
            .filter(|domu| !self.cluster_domus.contains(&domu.name));
        Orphans::of(domus, std::slice::from_ref(dead))
    }

    /// The advice for the case that the host is dead: first sentences on what becomes of its domUs,
    /// then the commands to type.
    fn advice_if_dead(&self, dead: &HostName) -> Vec<Advice> {
        let mut advice = Vec::new();
        advice.extend(self.what_pacemaker_starts(dead));
        let orphans = self.all_orphans(dead);
        advice.extend(self.where_they_can_start(&orphans.to_start));
        for (orphan, reason) in &orphans.skipped {
            if reason.may_have_been_running() {
                let text = msg!(
                    "{} would not be started: {}",
                    orphan.domu,
                    reason.describe()
                );
                advice.push(Advice::Do(text));
            }
        }
        let this_host = &self.fleet.here.host;
        let without_config = self
            .fleet
            .wanted_domus_without_config(std::slice::from_ref(dead));
        let mut commands = if without_config.is_empty() {
            self.failover_commands(dead, &orphans)
        } else {
            let text = msg!(
                "These were running there, and have no usable config here: {}",
                join(without_config, ", ")
            );
            advice.push(Advice::Do(text));
            // `failover ALL` here starts the domUs that are missing, or says what is wrong.
            let command = failover_all(dead).as_fix_if(msg!("{} is dead", dead));
            vec![command.on(this_host)]
        };
        commands.extend(self.advice_for_next_starts(dead, &commands));
        advice.extend(
            commands
                .iter()
                .map(|command| command.as_seen_from(this_host)),
        );
        advice
    }

    /// Names the domUs that may be on the dead host and are left to Pacemaker, if there are any.
    fn what_pacemaker_starts(&self, dead: &HostName) -> Option<Advice> {
        let domus = self
            .domus
            .iter()
            .filter(|domu| self.cluster_domus.contains(&domu.name) && may_be_on(domu, dead));
        let names = join(domus.map(|domu| &domu.name), ", ");
        if names.is_empty() {
            return None;
        }
        Some(Advice::Do(msg!(
            "Pacemaker starts these when {} is fenced: {}",
            dead,
            names
        )))
    }

    /// The advice for domUs that run on a survivor, and would wait for the dead host at their next
    /// start. `failover ALL` on that survivor prevents this, by declaring the host dead. It is not
    /// advised for a domU if one of the `failovers` is typed on a host with its disks anyway.
    fn advice_for_next_starts(&self, dead: &HostName, failovers: &[Advice]) -> Vec<Advice> {
        let gets_a_failover = |on: &DomuOnHost<'_>| {
            let is_typed_there =
                |advice: &Advice| matches!(advice, Advice::On(host, _) if host == on.host);
            on.disks.iter().any(|disk| !disk.is_diskless()) && failovers.iter().any(is_typed_there)
        };
        let (mut domus, mut commands) = (Vec::new(), Vec::new());
        for domu in self
            .domus
            .iter()
            .filter(|domu| !self.cluster_domus.contains(&domu.name))
        {
            if let Some(runner) = domu.current_host()
                && would_wait_for(runner, dead)
                && !domu.hosts.iter().any(gets_a_failover)
            {
                domus.push(&domu.name);
                let command = failover_all(dead).as_fix_if(msg!("{} is dead", dead));
                commands.push(command.on(runner.host));
            }
        }
        if domus.is_empty() {
            return Vec::new();
        }
        let text = msg!(
            "These would wait for it at their next start: {}",
            join(domus, ", ")
        );
        [vec![Advice::Do(text)], unique(commands)].concat()
    }

    /// One sentence for each host and the orphans that can start there, and one for those that can
    /// start nowhere.
    fn where_they_can_start(&self, orphans: &[Orphan]) -> Vec<Advice> {
        let mut lines = Vec::new();
        for inventory in self.fleet.inventories() {
            let host = &inventory.host;
            if let Some(domus) = orphan_names(orphans, |orphan| orphan.is_ready_on(host)) {
                lines.push(msg!("Can start on {}: {}", host, domus));
            }
            if let Some(domus) = orphan_names(orphans, |orphan| orphan.may_be_old_on(host)) {
                lines.push(msg!(
                    "Can start on {} with data that may be old: {}",
                    host,
                    domus
                ));
            }
        }
        if let Some(domus) = orphan_names(orphans, |orphan| orphan.start_on.is_none()) {
            lines.push(msg!(
                "No host that answers has the config and usable disks of: {}",
                domus
            ));
        }
        lines.into_iter().map(Advice::Do).collect()
    }

    /// The failover commands that start the dead host's domUs, each with the host to type it on.
    fn failover_commands(&self, dead: &HostName, orphans: &Orphans) -> Vec<Advice> {
        let skips_running_domu = orphans
            .skipped
            .iter()
            .any(|(_, why)| why.may_have_been_running());
        if skips_running_domu {
            // Some domUs would be skipped, and `failover ALL` says what each of them needs.
            let command = failover_all(dead).as_fix_if(msg!("{} is dead", dead));
            return vec![command.on(&self.fleet.here.host)];
        }
        // A domU that is down at a home that answers may have been stopped on purpose. That is not
        // certain, so it counts here too.
        let startable: Vec<(&Orphan, &HostName)> = orphans
            .to_start
            .iter()
            .chain(&orphans.stopped_at_home)
            .filter_map(|orphan| Some((orphan, orphan.start_on.as_ref()?)))
            .collect();
        if startable.is_empty() {
            return Vec::new();
        }
        // An orphan has the state of a disk only if its last writes may be missing.
        let may_all_have_old_data = startable
            .iter()
            .all(|(orphan, _)| orphan.stale_disk_state.is_some());
        if may_all_have_old_data {
            return commands_for_old_data(dead, orphans, &startable);
        }
        let command = match startable[..] {
            [(only, _)] => OwnCommand::failover(&only.domu),
            _ => failover_all(dead),
        };
        // The first host on which one of them can start. This host comes first.
        let first = self.fleet.inventories().into_iter().find(|inventory| {
            let host = &inventory.host;
            startable.iter().any(|(orphan, _)| orphan.is_ready_on(host))
        });
        let host = &first.unwrap_or(&self.fleet.here).host;
        vec![command.as_fix_if(msg!("{} is dead", dead)).on(host)]
    }
}

/// The failover commands if no orphan is sure to have the newest data. They warn of lost writes.
/// `startable` has each orphan with the host on which it can start.
fn commands_for_old_data(
    dead: &HostName,
    orphans: &Orphans,
    startable: &[(&Orphan, &HostName)],
) -> Vec<Advice> {
    let failover_all = failover_all(dead);
    let condition = msg!("{} is dead and its last writes may be lost", dead);
    let mut commands = Vec::new();
    for &(orphan, host) in startable {
        // Data is *uncertain* if DRBD cannot tell whether it is old, unlike that of an Outdated
        // disk. After a power failure that is so for every domU, so several of them on one host get
        // one command together.
        let uncertain_on_host: Vec<&Orphan> = orphans
            .to_start
            .iter()
            .filter(|other| other.is_uncertain_on(host))
            .collect();
        let is_one_of_several = uncertain_on_host.len() > 1 && uncertain_on_host.contains(&orphan);
        let command = if is_one_of_several {
            format!("{failover_all} --accept-old-data")
        } else {
            OwnCommand::failover(&orphan.domu).to_string()
        };
        commands.push(Advice::If(condition.clone(), command).on(host));
    }
    unique(commands)
}

/// Whether the domU that runs on `runner` would wait for `dead` at its next start, unless that host
/// is declared dead. False with DRBD 8.3, where a declaration does not help. Only the disks in use
/// count, not one that is only in the config so far.
fn would_wait_for(runner: &DomuOnHost<'_>, dead: &HostName) -> bool {
    let version = runner.snapshot.and_then(|snapshot| snapshot.major_version);
    let mut in_use = runner.clone();
    in_use
        .disks
        .retain(|disk| disk.is_primary() && !disk.is_diskless());
    version != Some(DrbdVersion::V83) && has_host(&in_use.absent_hosts_not_declared_dead(), dead)
}

fn failover_all(dead: &HostName) -> OwnCommand<'_> {
    OwnCommand::FailoverAll {
        host: dead,
        dead: &[],
        except: &[],
        reason: None,
    }
}

fn may_be_on(domu: &Domu<'_>, host: &HostName) -> bool {
    match &domu.location {
        Location::Unknown(hosts) => hosts.iter().any(|other| other.same_host(host)),
        location => location.host().is_some_and(|other| other.same_host(host)),
    }
}

/// The names of the wanted orphans. `None` if there are none.
fn orphan_names(orphans: &[Orphan], is_wanted: impl Fn(&Orphan) -> bool) -> Option<String> {
    let domus: Vec<&DomuName> = orphans
        .iter()
        .filter(|orphan| is_wanted(orphan))
        .map(|orphan| &orphan.domu)
        .collect();
    (!domus.is_empty()).then(|| join(domus, ", "))
}
