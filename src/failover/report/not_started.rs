//! The end of the report: names the domUs that are still down, and says who can start them.

use super::print_note;
use crate::core::failover::Plan;
use crate::core::fleet::diagnosis::Problem;
use crate::core::fleet::failover::Orphans;
use crate::core::fleet::model::Domu;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::failover::FailoverRun;
use crate::failover::driver::Starts;
use crate::failover::job::{FencedBy, Work};
use crate::msg;
use crate::system::To;

impl FailoverRun<'_> {
    /// `is_declared`: no survivor has failed to save the deaths.
    pub(in crate::failover) fn report_outcome(
        &mut self,
        plan: &Plan<'_>,
        starts: Starts,
        is_declared: bool,
    ) {
        let (context, job) = (self.context, self.job);
        let again = || Advice::If(msg!("that is resolved"), job.failover_all_command());
        self.report_parts_left_to_operator(plan, &starts);
        self.report_pacemaker_domus(&plan.pacemaker_orphans);
        self.report_without_consent(&plan.without_consent);
        self.report_without_host(&plan.without_host);
        self.report_doubtful_orphans(&plan.orphans);
        let without_room = starts.last_plan.without_room.iter().map(|it| &it.domu);
        if without_room.len() > 0 {
            let names = join(without_room.clone(), ", ");
            let text = msg!("Not started, for lack of memory: {}", names);
            let advice = Advice::If(msg!("you have made room"), job.failover_all_command());
            self.report_not_tried(To::Err, without_room, Note::new(text, [advice]));
        }
        let open = starts.result.domus.iter().filter(|(_, it)| it.is_open());
        let failed = join(open.map(|(domu, _)| domu), ", ");
        if !failed.is_empty() && !job.is_dry_run {
            context.print_with_advice(To::Err, &msg!("Not seen running: {}", failed), &[again()]);
        }
        for host in &plan.declaration.other_absent_hosts {
            let text = msg!(
                "Warning: {} is absent too, and does not count as dead here. Starts will wait for it.",
                host
            );
            context.print_with_advice(To::Warning, &text, &[job.failover_if_also_dead(host)]);
        }
        // What a host has found in trying says more than the plan.
        self.result.merge(starts.result);
        if job.is_for_fleet() && job.fenced_by != FencedBy::Nobody {
            self.report_cut_off_survivors();
        }
        if !is_declared {
            let text = msg!(
                "Not every host has finished its part, so a start may still wait for {}.",
                job.host()
            );
            self.report_problem(Note::new(text, [again()]));
        }
        self.print_summary();
    }

    /// Prints how many of the domUs that were down have been started, and how to bring them home
    /// later.
    fn print_summary(&self) {
        let (context, job) = (self.context, self.job);
        let dead = join(job.failed_hosts(), ", ");
        let started = self.result.started_domus().len();
        let down_count = started + self.result.open_count();
        if job.is_dry_run {
            context.out(msg!("No changes made (dry run)."));
        } else if down_count > 0 {
            context.out(msg!(
                "{} of {} domUs of {} were started.",
                started,
                down_count,
                dead
            ));
            if started > 0 && job.fenced_by != FencedBy::Nobody {
                context.err(msg!("When {} is back: {}", dead, OwnCommand::Rebalance));
            }
        }
    }

    /// Prints the command for each survivor that has a part, and was not told to do it.
    fn report_parts_left_to_operator(&mut self, plan: &Plan<'_>, starts: &Starts) {
        let job = self.job;
        let shares = starts.last_plan.shares();
        // A failover that is only for this host names another one only if its own starts would
        // wait.
        let to_tell = if job.is_for_fleet() {
            plan.to_tell.clone()
        } else {
            Vec::from_iter(&plan.declaration.survivors_to_notify)
        };
        for host in unique(shares.keys().copied().chain(to_tell)) {
            if self.can_command(host) {
                continue;
            }
            let advice = self.advice_for_part(plan, starts, host);
            let (share, there) = (shares.get(host), self.fleet.inventory_of(host));
            let text = match (share.map(|it| join(it, ", ")), job.is_for_fleet()) {
                (Some(domus), false) => msg!("Can be started on {}: {}", host, domus),
                (Some(domus), true) => msg!(
                    "{} accepts no commands from here, and has to start: {}",
                    host,
                    domus
                ),
                (None, false) => msg!(
                    "Warning: {} has other disks with {}. Starts there will wait for it.",
                    host,
                    job.host()
                ),
                (None, true) => msg!(
                    "{} accepts no commands from here. Starts there will wait for {}.",
                    host,
                    job.host()
                ),
            };
            let is_stalled = there.is_some_and(|it| it.has_stall_by(&job.dead));
            // That host does its part by itself only while the cluster's failover is incomplete.
            let is_awaited =
                job.is_unattended() && !there.is_some_and(|it| it.has_declared_dead(job.host()));
            if let Some(share) = share {
                let to = if job.is_for_fleet() { To::Err } else { To::Out };
                self.report_not_tried(to, share, Note::new(text, advice));
            } else if job.is_for_fleet() && (is_stalled || is_awaited) {
                self.report_problem(Note::new(text, advice));
            } else {
                self.context.print_with_advice(To::Err, &text, &advice);
            }
        }
    }

    fn advice_for_part(&self, plan: &Plan<'_>, starts: &Starts, host: &HostName) -> Vec<Advice> {
        let (fleet, room) = (self.fleet, &starts.last_plan);
        let share = room.shares().remove(host).unwrap_or_default();
        if self.job.fenced_by == FencedBy::Nobody {
            let by_name = |domu| {
                let mut command = self.job.failover_command(domu);
                if plan.needing_consent().contains(domu) {
                    command += " --accept-old-data";
                }
                Advice::Fix(command).on(host)
            };
            return share.iter().map(by_name).collect();
        }
        if !self.job.is_for_fleet() {
            return vec![self.job.failover_all_for(fleet, host)];
        }
        let mut job = self.job.clone();
        job.work = Work::AllHere;
        // A plain `failover ALL` there starts all that it can, and fails for what stays down. So
        // both are excepted. The cluster tries again whatever is not excepted.
        let started = starts.result.started_domus();
        let mut left_down = plan.orphans.left_down_by(room);
        left_down.retain(|domu| !started.contains(domu) && !job.is_unattended());
        for domu in &plan.domus {
            let could_start =
                domu.hosts_that_would_start(&job.dead, job.consent.covers(&domu.name));
            let is_for_another = could_start.contains(host) && !share.contains(&domu.name);
            let is_known_there = domu.on(host).is_some_and(|there| there.has_config);
            if is_for_another || (is_known_there && left_down.contains(&domu.name)) {
                job.except.push(domu.name.clone());
            }
        }
        let mut command = job.failover_all_command();
        if share.iter().any(|domu| plan.on_old_data.contains(domu)) {
            command += " --accept-old-data";
        }
        vec![Advice::Fix(command).on(host)]
    }

    /// Names the domUs that are left to Pacemaker, if there are any.
    fn report_pacemaker_domus(&mut self, clustered: &Orphans) {
        if clustered.has_no_wanted_domu() {
            return;
        }
        let dead = self.job.host();
        let domus = join(clustered.names_except_off(), ", ");
        let text = msg!("Pacemaker starts these when {} is fenced: {}", dead, domus);
        let advice = Advice::If(
            msg!("{} is off and cannot be fenced", dead),
            format!("stonith_admin --confirm {dead}"),
        );
        let why = Note::new(text, [advice]);
        // Only the failover of the fleet answers for every domU.
        if self.job.is_for_fleet() {
            return self.report_not_tried(To::Out, clustered.names_except_off(), why);
        }
        print_note(self.context, To::Out, &why);
        for domu in clustered.names_except_off() {
            self.result.left_off(domu, &why);
        }
        self.result.may_have_missed_its_aim = true;
    }

    /// Names the domUs whose data may be old, with one command that starts them all. After a power
    /// failure of all hosts that is every domU, so a command for each would be too much.
    fn report_without_consent(&mut self, domus: &[DomuName]) {
        if domus.is_empty() {
            return;
        }
        let (old, uncertain) = self.fleet.old_and_uncertain(domus);
        let mut lines = Vec::new();
        if !old.is_empty() {
            let names = join(old, ", ");
            lines.push(msg!("Not started, because their data is old: {}", names));
        }
        if !uncertain.is_empty() {
            let names = join(uncertain, ", ");
            lines.push(msg!(
                "Not started, because their data may be old: {}",
                names
            ));
        }
        // Only the failover of the fleet reaches a domU that belongs on another host.
        let mut job = self.job.clone();
        let can_start_here = |name| {
            let domu = self.fleet.domu(name);
            let hosts = domu.hosts_that_would_start(&job.dead, true);
            hosts.contains(self.us())
        };
        if !domus.iter().all(can_start_here) {
            job.work = Work::AllInFleet;
        }
        let advice = Advice::If(
            msg!("the last writes may be lost"),
            job.failover_all_command(),
        );
        let why = Note::new(Message::join(lines, "\n"), [advice.accepting_old_data()]);
        self.report_not_tried(To::Err, domus, why);
    }

    /// Names the domUs that no host can start, and any split brain of a shared resource under them.
    fn report_without_host(&mut self, domus: &[DomuName]) {
        if domus.is_empty() {
            return;
        }
        let names = join(domus, ", ");
        let why = if self.job.fenced_by == FencedBy::Nobody {
            let text = msg!(
                "No host has room, the config and current disks for: {}",
                names
            );
            Note::new(text, [OwnCommand::StatusOfFleet.as_see()])
        } else {
            msg!(
                "No host that answers has the config and usable disks of: {}",
                names
            )
            .into()
        };
        self.report_not_tried(To::Err, domus, why);
        let mut splits = Vec::new();
        let domus = self.fleet.domus_named(domus);
        for found in domus.iter().flat_map(Domu::problems) {
            if let Problem::SharedSplit(split) = found.problem {
                splits.push(split.note());
            }
        }
        splits.dedup();
        for note in splits {
            self.context
                .print_with_advice(To::Err, &note.what, &note.advice);
        }
    }

    /// Names the domUs that are not started because they may be stopped on purpose, or may be
    /// running elsewhere.
    fn report_doubtful_orphans(&mut self, orphans: &Orphans) {
        for orphan in &orphans.stopped_at_home {
            self.result.may_have_missed_its_aim = true;
            let home = orphan.start_on.as_ref().unwrap_or(self.us());
            let text = msg!("{} is stopped at its home, {}.", orphan.domu, home);
            let why = self.with_start_by_name(text, orphan);
            self.report_left_off(&orphan.domu, why);
        }
        for (orphan, why) in &orphans.maybe_kept_off {
            let text = msg!(
                "{} is not started: cannot read whether it was stopped on purpose ({})",
                orphan.domu,
                why
            );
            let why = self.with_start_by_name(text, orphan);
            self.report_not_tried(To::Out, [&orphan.domu], why);
        }
        for (domu, hosts) in &orphans.maybe_running_elsewhere {
            let hosts = join(hosts, ", ");
            let text = msg!("{} is not started: it may be running on {}.", domu, hosts);
            let why = Note::new(text, [OwnCommand::Where(domu).as_see()]);
            self.report_not_tried(To::Out, [domu], why);
        }
    }
}
