//! Reports the domUs that may be down although `failover ALL` has not selected them, for example
//! because a host has not answered, a DRBD resource is down, or a config cannot be read.
//!
//! Nothing is started here. A `report_` function adds to the result, and a `warn_` function only
//! prints.

use crate::core::drbd::{Replica, ResourceConfig, Role};
use crate::core::failover::Plan;
use crate::core::fleet::model::{Domu, DomuOnHost};
use crate::core::inventory::Reachability;
use crate::core::placement::DesiredState;
use crate::core::replication::connect;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::stored::domu_record::StopMark;
use crate::failover::FailoverRun;
use crate::failover::job::Job;
use crate::host::context::Context;
use crate::host::observe::cluster_status::own_cluster;
use crate::host::observe::inspect::HostState;
use crate::host::remember::inspect_host;
use crate::host::store::autostart_files;
use crate::host::{peers, placement};
use crate::msg;
use crate::peer::ssh;
use crate::system::To;
use std::cell::LazyCell;

impl FailoverRun<'_> {
    /// Prints all reports of this module but those that follow after the starts.
    pub(super) fn report_overlooked_domus(&mut self, plan: &Plan<'_>) {
        // The domUs that the failover has chosen from.
        let known = &plan.domus;
        self.report_incomplete_answers();
        self.report_down_resources(known);
        let unfinished = self.report_unfinished_disks(known);
        self.report_floating_peers(known);
        self.warn_of_unused_resources();
        self.warn_of_unused_volumes();
        self.report_hangs(known);
        for domu in &plan.without_config {
            if !unfinished.contains(domu) {
                let why = msg!("no host that answers has its config and disks");
                self.report_cannot_start(domu, why, self.failovers_on_unasked_hosts());
            }
        }
    }

    fn report_cannot_start(&mut self, domu: &DomuName, why: Message, advice: Vec<Advice>) {
        let text = msg!("{} may be down, and cannot be started: {}", domu, why);
        self.report_not_tried(To::Err, [domu], Note::new(text, advice));
    }

    /// A host that denies this one's key, or that was not asked, may be the standby of a domU.
    fn failovers_on_unasked_hosts(&self) -> Vec<Advice> {
        let (fleet, failed) = (self.fleet, self.job.failed_hosts());
        let mut hosts = fleet.here.remembered.other_hosts(self.us());
        hosts
            .retain(|it| !fleet.has_answered(it) && !failed.contains(it) && !fleet.may_be_dead(it));
        let if_standby = |host| self.failover_if_standby(host);
        hosts.iter().map(if_standby).collect()
    }

    fn failover_if_standby(&self, host: &HostName) -> Advice {
        let condition = msg!("{} has disks of {}", host, self.job.host());
        self.job.failover_all_for(self.fleet, host).when(condition)
    }

    /// Reports and returns the domUs whose old standby has left, and whose new one does not know
    /// them yet.
    fn report_unfinished_disks(&mut self, known: &[Domu<'_>]) -> Vec<DomuName> {
        let inventories = self.fleet.inventories();
        let handled = domus_without_need_of_report(self.job, known);
        let mut reported = Vec::new();
        for disk in inventories.iter().flat_map(|it| &it.unfinished_disks) {
            let mut sites = disk.sites.iter();
            let needs_dead_host = sites.any(|site| self.job.failed_hosts().contains(&site.host));
            for domu in &disk.domus {
                if needs_dead_host && !handled.contains(&domu) && !reported.contains(domu) {
                    reported.push(domu.clone());
                    let why = msg!("the work on these disks is not finished: {}", disk.resource);
                    self.report_cannot_start(domu, why, vec![OwnCommand::Disks.as_see()]);
                }
            }
        }
        reported
    }

    /// Reports each domU that has a resource with a dead host, if that resource is down on a host
    /// that has answered.
    fn report_down_resources(&mut self, known: &[Domu<'_>]) {
        let mut handled = domus_without_need_of_report(self.job, known);
        for inventory in self.fleet.inventories() {
            // A resource may only seem to be down there. `report_incomplete_answers` has the
            // errors.
            if !inventory.read_errors.is_empty() {
                continue;
            }
            let resources = inventory.resources_mirrored_with(self.job.failed_hosts());
            // A domU whose disks are all down, and that no table has, is not in `known`. Only its
            // config shows it.
            for config in &inventory.configs {
                let domu = &config.domu;
                let is_down_with_dead_host = |name: &&ResourceName| {
                    resources.contains(name) && !inventory.replica(name).is_some_and(Replica::is_up)
                };
                if let Some(name) = config.all_resources().find(is_down_with_dead_host)
                    && !handled.contains(&domu)
                {
                    handled.push(domu);
                    self.report_resource_down(domu, name, &inventory.host);
                }
            }
        }
    }

    /// Reports the domUs that have lost the peer of a `floating` resource, which drbd.conf knows
    /// only by its address. That peer may be the dead host, or one that still runs the domU.
    fn report_floating_peers(&mut self, domus: &[Domu<'_>]) {
        let dead = self.job.failed_hosts();
        for domu in domus {
            if !domu.may_be_orphan_of_floating_peer(dead) {
                continue;
            }
            let text = msg!(
                "{} may be down, and is not started: drbd.conf does not name the other host of its disk",
                domu.name
            );
            let failover = OwnCommand::Failover {
                domu: &domu.name,
                dead,
                reason: None,
            };
            let advice = failover.as_fix_if(msg!("that is {}", join(dead, ", ")));
            self.report_not_tried(To::Err, [&domu.name], Note::new(text, [advice]));
        }
    }

    /// Names the hosts that should have reported their domUs and have not, or not completely.
    fn report_incomplete_answers(&mut self) {
        let fleet = self.fleet;
        let dead = self.job.failed_hosts();
        for host in fleet.inventories() {
            // The read errors of another host matter only if it may have a resource with the dead
            // hosts. Without its drbd.conf, that cannot be ruled out.
            let may_be_affected =
                host.configured.is_empty() || !host.resources_mirrored_with(dead).is_empty();
            if host.host == fleet.here.host || may_be_affected {
                for what in &host.read_errors {
                    self.report_problem(cannot_check(msg!("{}: {}", host.host, what)));
                }
            }
        }
        for (host, no_answer) in fleet.up_without_answer() {
            if !dead.contains(host) {
                let text = cannot_check(no_answer.describe_with_host(host));
                // Without a migration key this host never hears from the others. Then a missing
                // answer is normal, and does not make the result incomplete.
                if ssh::has_key(self.context.system, &fleet.here.host) {
                    let advice = no_answer.advice_unless_silent();
                    self.report_problem(Note::new(text, advice));
                } else {
                    self.context.err(text);
                }
            }
        }
    }

    /// Names the hosts that are silent only to this one: the cluster hears them, or a witness does.
    /// Asking the witnesses takes time, so this comes after the starts.
    pub(super) fn report_cut_off_survivors(&mut self) {
        let (job, fleet) = (self.job, self.fleet);
        let (mut hosts, mut errors) = (Vec::new(), Vec::new());
        for (host, no_answer) in fleet.missing_hosts() {
            let is_dealt_with = job.dead.contains(host)
                || job.silent.contains(host)
                || fleet.here.resource_connected_to(host).is_some();
            if no_answer.is_silence() && !is_dealt_with {
                hosts.push(host.clone());
                errors.push(no_answer.describe_with_host(host));
            }
        }
        if hosts.is_empty() {
            return;
        }
        let system = self.context.system;
        let cluster = own_cluster(system).unwrap_or_default();
        let mut reached = peers::ask_witnesses(system, self.us(), &fleet.witnesses(), &hosts);
        reached.retain(|probe| matches!(probe.reachability, Reachability::Alive(_)));
        for (host, error) in hosts.iter().zip(errors) {
            if reached.iter().any(|probe| probe.host == *host)
                || cluster.node(host).is_some_and(|node| node.has_vote())
            {
                let known = fleet.here.remembered.other_hosts(self.us());
                let there = if known.contains(host) {
                    job.failover_all_for(fleet, host)
                } else {
                    // Only the cluster names it.
                    self.failover_if_standby(host)
                };
                self.report_problem(Note::new(cannot_check(error), [there]));
            }
        }
    }

    /// Reports a domU whose resource `name` is down on `host`.
    ///
    /// A resource that is down has not been mirrored, so it may lack the last writes of the dead
    /// host. Without fencing, DRBD will call it UpToDate once it is up, so this is the only
    /// warning.
    fn report_resource_down(&mut self, domu: &DomuName, name: &ResourceName, host: &HostName) {
        let fleet = self.fleet;
        let why = msg!(
            "DRBD {} is down on {}, and may lack the last writes",
            name,
            host
        );
        if let DesiredState::Off(mark) = &fleet.domu(domu).placement.desired_state {
            let text = stopped_on_purpose_message(self.context, domu, mark);
            self.report_left_off(domu, text.into());
            self.context.warn(msg!("Warning: {}", why));
            return;
        }
        // The operator can bring the resource up, if they accept the loss of those writes.
        let up = Advice::If(
            msg!("the last writes may be lost"),
            connect::command_to_bring_up(name, fleet.here.resource_config(name)),
        );
        let mut inventories = fleet.inventories().into_iter();
        let file = inventories.find_map(|inventory| inventory.resource_config(name));
        // `drbdadm up` also connects. Where that is not safe, other advice takes its place.
        let up = connect::guard_adjust_advice(up, file, None).on(host);
        self.report_cannot_start(domu, why, vec![up.as_seen_from(self.us())]);
    }

    /// Reports the guests that hang. A domU whose disk has lost its quorum through the host's death
    /// still counts as running, so the failover does not start it. A stall is about to be ended.
    fn report_hangs(&mut self, domus: &[Domu<'_>]) {
        let dead = &self.job.dead;
        let stalled = Vec::from_iter(dead.iter().flat_map(|it| self.fleet.domus_stalled_by(it)));
        for domu in domus.iter().filter(|domu| !stalled.contains(&&domu.name)) {
            let mut links = domu.hosts.iter().flat_map(DomuOnHost::links);
            let has_dead_host = links.any(|link| dead.iter().any(|host| link.may_lead_to(host)));
            for found in domu.problems().iter().filter(|it| it.problem.is_hang()) {
                let note = found.note(self.us());
                let text = msg!("Warning: {}: {}", found.domu, note.what);
                if has_dead_host && domu.current_host().is_some() {
                    self.report_problem(Note::new(text, note.advice));
                } else {
                    self.context.print_with_advice(To::Err, &text, &note.advice);
                }
            }
        }
    }

    /// Warns of the dead hosts' resources that no config names. They may be those of retired domUs.
    fn warn_of_unused_resources(&self) {
        let dead = self.job.failed_hosts();
        let (here, inventories) = (&self.fleet.here, self.fleet.inventories());
        let has_config = |name: &ResourceName| {
            let mut configs = inventories.iter().flat_map(|inventory| &inventory.configs);
            configs.any(|config| config.all_resources().any(|resource| resource == name))
        };
        let is_in_use =
            |replica: &Replica| replica.role == Role::Primary || replica.peer_is_primary();
        let mut unused = here.resources_mirrored_with(dead);
        // A host without the disk, such as a tiebreaker, is not expected to have the config.
        let is_diskless = ResourceConfig::has_diskless_volume;
        unused.retain(|name| !here.resource_config(name).is_some_and(is_diskless));
        // A resource that is Primary on a surviving host is in use, with or without a config.
        unused.retain(|name| !has_config(name) && !here.replica(name).is_some_and(is_in_use));
        // Read errors make the list unreliable, and `report_incomplete_answers` has printed them.
        if here.read_errors.is_empty() && !unused.is_empty() {
            self.context.warn(msg!(
            "Warning: no domU can be started on these DRBD resources of {}, because no readable config names them: {}",
            join(dead, ", "),
            join(unused, ", ")
        ));
        }
    }

    /// Warns of the logical volumes on a shared resource that no config names. There is no such
    /// warning for disk images, because they cannot be told from other files.
    fn warn_of_unused_volumes(&self) {
        let context = self.context;
        let here = &self.fleet.here;
        // This host is inspected again only if it has such a resource. If that fails, the warning
        // is left out.
        let host_state = LazyCell::new(|| inspect_host(context));
        for name in here.resources_mirrored_with(self.job.failed_hosts()) {
            // A shared resource is Primary on two hosts, so drbd.conf must allow that.
            let file = here.resource_config(name);
            if !file.is_some_and(|file| file.options.two_primaries) {
                continue;
            }
            let Ok(host_state) = &*host_state else { return };
            let volumes = host_state.unreferenced_logical_volumes(context.system, name);
            if !volumes.is_empty() {
                context.warn(msg!(
                "Warning: no domU can be started here on these volumes of {}, because no readable config names them: {}",
                name,
                join(volumes, ", ")
            ));
            }
        }
    }

    /// Names the configs that cannot be read, or whose volume cannot be used. Their domUs may be
    /// those of the dead host.
    pub(super) fn report_broken_configs(&mut self, here: &HostState) {
        let context = self.context;
        let boot_configs = match autostart_files::configs(context.system, here) {
            Ok(configs) => configs,
            Err(why) => {
                let text = msg!(
                    "Other domUs may be down: the configs here cannot be checked.\n  {}",
                    why
                );
                return self.report_problem(text);
            }
        };
        let mut unusable = Vec::new();
        for (file, parsed) in boot_configs {
            unusable.extend(parsed.err().map(|why| (file, why.to_string())));
        }
        for (path, why) in here.unusable_configs_outside_boot(context.system) {
            if unusable.iter().all(|(known, _)| *known != path) {
                unusable.push((path, why));
            }
        }
        for (file, why) in &unusable {
            let text = msg!(
                "The domU of {} may be down, and cannot be started:\n  {}",
                file,
                why
            );
            self.report_problem(text);
        }
        // These configs are valid, but a disk is not there, or only one host at a time can use it.
        let marks = placement::marks(context.system);
        for (domu, why) in here.domus_with_unusable_disk(context.system) {
            if self.job.except.contains(domu) {
                continue;
            }
            let text = msg!("{} may be down, and cannot be started: {}", domu, why);
            let see = Advice::Do(msg!(
                "See \"When a host is dead\" in docs/shared-storage.md."
            ));
            let mut advice = here.advice_for_missing_disk(context.system, domu);
            advice.push(see);

            // A domU that was stopped on purpose is named, but does not count.
            if marks.get(domu).is_some_and(|mark| mark.off) {
                context.print_with_advice(To::Err, &text, &advice);
            } else {
                self.report_problem(Note::new(text, advice));
            }
        }
    }
}

/// The failover could judge them by a disk that is up, or the operator has excepted them.
fn domus_without_need_of_report<'a>(job: &'a Job, known: &'a [Domu<'_>]) -> Vec<&'a DomuName> {
    let judged = known
        .iter()
        .filter(|domu| domu.disks().any(|disk| disk.replica.is_up()));
    judged.map(|domu| &domu.name).chain(&job.except).collect()
}

fn cannot_check(why: Message) -> Message {
    msg!("Cannot check whether a domU is down: {}", why)
}

/// The message for a domU that was stopped on purpose. It says by whom and when, because the dead
/// host may have started it since, and told nobody.
pub(super) fn stopped_on_purpose_message(
    context: Context<'_>,
    domu: &DomuName,
    mark: &StopMark,
) -> Message {
    let since = context.console.format_time(mark.since);
    msg!("{} is not started: {} ({})", domu, mark.describe(), since)
}
