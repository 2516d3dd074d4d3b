//! Chooses the `failover` commands to advise for the orphans of a dead host.
//!
//! `failover HOST` starts them all, and asks about old data. It is advised only if it would start
//! a domU, end a stall, or with no domU down spare later starts a wait. Otherwise the obstacle comes
//! first. The command excepts the domUs that it is known to leave down.

use super::MissingHosts;
use crate::core::fleet::failover::{Orphan, Orphans};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::msg;
use std::slice;

impl MissingHosts<'_> {
    /// `without_config` were running there, and no survivor has a config of them.
    pub(super) fn failover_commands(
        &self,
        dead: &HostName,
        orphans: &Orphans,
        without_config: &[DomuName],
    ) -> Vec<Advice> {
        let (mut to_start, without_host): (Vec<&Orphan>, Vec<&Orphan>) = orphans
            .to_start
            .iter()
            .partition(|it| it.start_on.is_some());
        let left_down = self.left_down(slice::from_ref(dead));
        to_start.retain(|orphan| !left_down.contains(&orphan.domu));
        if !to_start.is_empty() {
            return self.commands_that_start(dead, &to_start);
        }
        // For a domU that may have been stopped on purpose, the failover prints the command.
        let may_get_config = without_config
            .iter()
            .any(|it| self.fleet.may_get_config(it));
        if (may_get_config && self.is_undeclared(dead)) || !orphans.maybe_kept_off.is_empty() {
            return vec![self.failover_all(dead)];
        }
        let mut advice = commands_for_stopped_at_home(dead, orphans);
        let down_count = orphans.down_domu_count() + without_config.len();
        let mut up = self.fleet.up_without_answer();
        let is_clear = down_count == 0 && !up.any(|(_, no_answer)| no_answer.has_responded());
        let for_next_starts = self.advice_for_next_starts(dead);
        let is_needed = down_count > without_host.len() || !for_next_starts.is_empty();
        if is_clear || !self.fleet.domus_stalled_by(dead).is_empty() {
            advice.extend(for_next_starts);
        }
        let takes_old_data = false;
        if advice.is_empty()
            && is_needed
            && let Advice::If(is_dead, command) =
                self.failover_except(dead, &[], &[], takes_old_data)
        {
            let condition = msg!("{}, and {}", is_dead, msg!("that is resolved"));
            advice.push(Advice::If(condition, command));
        }
        advice
    }

    /// The domUs that a failover for these hosts does not start, which includes Pacemaker's.
    fn left_down(&self, dead: &[HostName]) -> Vec<DomuName> {
        let (orphans, plan) = self.foresee(dead);
        let mut left = self.fleet.left_down_by(orphans, &plan);
        let domus = self.domus.iter();
        let clustered = domus.filter(|domu| self.cluster_domus.contains(&domu.name));
        left.extend(Orphans::of(clustered, dead).down_domus().cloned());
        left
    }

    /// One command, unless only some of the orphans need the death of a further host.
    fn commands_that_start(&self, dead: &HostName, orphans: &[&Orphan]) -> Vec<Advice> {
        let are_all_old = orphans.iter().all(|it| it.maybe_old_disk_state.is_some());
        let needed = Vec::from_iter(orphans.iter().map(|it| self.other_silent_hosts(dead, it)));
        let silent = unique(needed.iter().flatten().cloned());
        let mut advice = vec![self.failover_with(dead, &silent, are_all_old)];
        if !silent.is_empty()
            && needed.iter().any(Vec::is_empty)
            && let Advice::If(_, command) = self.failover_all(dead)
        {
            advice.push(Advice::If(msg!("only {} is dead", dead), command));
        }
        advice
    }

    /// The further hosts that may be running the orphan, and so have to be dead too.
    fn other_silent_hosts(&self, dead: &HostName, orphan: &Orphan) -> Vec<HostName> {
        let domu = self.domus.iter().find(|domu| domu.name == orphan.domu);
        let there = domu.and_then(|domu| domu.on(orphan.start_on.as_ref()?));
        let mut hosts = there.map_or(Vec::new(), |it| it.absent_hosts_not_declared_dead());
        hosts.retain(|host| host != dead && self.fleet.may_be_dead(host));
        hosts
    }

    /// Whether a survivor has a disk with the host, and has not seen its failover.
    fn is_undeclared(&self, dead: &HostName) -> bool {
        self.fleet.inventories().iter().any(|it| {
            it.configured.iter().any(|file| file.has_host(dead)) && !it.has_declared_dead(dead)
        })
    }

    pub(super) fn failover_all(&self, dead: &HostName) -> Advice {
        let takes_old_data = false;
        self.failover_with(dead, &[], takes_old_data)
    }

    /// The failover that calls the `silent` hosts dead as well, and starts what it can.
    fn failover_with(&self, dead: &HostName, silent: &[HostName], takes_old_data: bool) -> Advice {
        let newly_dead = [slice::from_ref(dead), silent].concat();
        let all_dead = [self.dead_already(&newly_dead), newly_dead].concat();
        self.failover_except(dead, silent, &self.left_down(&all_dead), takes_old_data)
    }

    /// An earlier death is named again, because that host may have come back where no survivor
    /// could see it.
    fn dead_already(&self, newly_dead: &[HostName]) -> Vec<HostName> {
        let inventories = self.fleet.inventories();
        let declared = inventories.iter().flat_map(|it| &it.dead_hosts);
        let mut hosts = unique(declared.map(|declared| declared.host.clone()));
        hosts.retain(|host| !newly_dead.contains(host) && self.fleet.may_be_dead(host));
        hosts
    }

    /// Like `failover_with`, for all domUs but these.
    fn failover_except(
        &self,
        dead: &HostName,
        silent: &[HostName],
        except: &[DomuName],
        takes_old_data: bool,
    ) -> Advice {
        let newly_dead = [slice::from_ref(dead), silent].concat();
        let dead_already = self.dead_already(&newly_dead);
        let others = [silent, &dead_already[..]].concat();
        let command = OwnCommand::FailoverAll {
            host: dead,
            dead: &others,
            except,
            fleet: true,
            reason: None,
        };
        if others.is_empty() && !takes_old_data && self.switched_hosts.contains(dead) {
            return Advice::If(msg!("{} is dead", dead), format!("{command} --power-off"));
        }

        let names = join(&newly_dead, ", ");
        let mut condition = match (silent.is_empty(), takes_old_data) {
            (true, false) => msg!("{} is dead", names),
            (true, true) => msg!("{} is dead and its last writes may be lost", names),
            (false, false) => msg!("{} are all dead", names),
            (false, true) => msg!("{} are all dead and their last writes may be lost", names),
        };
        if !dead_already.is_empty() {
            condition = msg!(
                "{}, and {} has stayed off",
                condition,
                join(&dead_already, ", ")
            );
        }

        let failover = command.as_fix_if(condition);
        if takes_old_data {
            failover.accepting_old_data()
        } else {
            failover
        }
    }
}

/// These are down although their home answers. They may have been stopped on purpose, so only a
/// failover by name starts them.
fn commands_for_stopped_at_home(dead: &HostName, orphans: &Orphans) -> Vec<Advice> {
    let mut commands = Vec::new();
    for orphan in &orphans.stopped_at_home {
        let failover = if orphan.maybe_old_disk_state.is_some() {
            let condition = msg!("{} is dead and its last writes may be lost", dead);
            Advice::failover_with_consent(&orphan.domu, condition)
        } else {
            Advice::failover_if_dead(dead, &orphan.domu)
        };
        commands.extend(orphan.start_on.as_ref().map(|host| failover.on(host)));
    }
    commands
}
