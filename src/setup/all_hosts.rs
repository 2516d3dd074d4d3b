//! `xen-migrate setup ALL`: finds all hosts, and with `--install` connects each to every other.
//!
//! This host logs in to the others with root's own ssh, and has each do the same [`steps`]. A host
//! that fails is named and left out, and the others are connected all the same.

use std::collections::{BTreeMap, BTreeSet};

use super::admit::{AdmittedHost, add_spellings};
use super::cluster::steps::ClusterStep;
use super::retired::Retirement;
use super::steps::{self, SetupStep, StepReport};
use super::{cluster, harden, resources};
use crate::cli::xen_migrate::SetupArgs;
use crate::core::config::migrate_tab;
use crate::core::drbd::completion::Goal;
use crate::core::login::AUTHORIZED_KEYS;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{HostName, join, unique};
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::store::remembered_fleet;
use crate::migration;
use crate::msg;
use crate::peer::root_login::RootLogin;
use crate::peer::root_program::{first_steps, is_silence, program_here, read_report, step_call};
use crate::system::To;
use std::ops::Range;

/// The most hosts that are followed.
const MAX_HOSTS: usize = 100;

/// How many hosts do a step at the same time. In the test each logs in to all others, and sshd
/// turns away more than ten logins at once.
const MAX_PARALLEL_HOSTS: usize = 6;

/// A host that has described itself.
pub(crate) struct FoundHost<'a> {
    /// The name that it gives itself.
    host: HostName,
    /// All names by which some host calls it.
    names: Vec<HostName>,
    /// `None` for this host.
    login: Option<RootLogin<'a>>,
    /// The path of `xen-migrate` there.
    program: String,
    /// Its answer to the first step.
    pub description: StepReport,
}

pub(crate) struct FleetSetup<'a> {
    pub context: Context<'a>,
    pub hosts: Vec<FoundHost<'a>>,
    /// The hosts that have given up replicas, and that no host names any more.
    pub former_hosts: Vec<HostName>,
    /// The other members that no host names, that do not answer, and whose domUs nobody misses.
    pub lost_members: Vec<HostName>,
    /// The hosts from which root's ssh has had no reply at all.
    pub silent_hosts: Vec<HostName>,
    pub has_problems: bool,
}

/// Finds the hosts. Then it prints their key lines, hands over to [`cluster`], shows what it would
/// install, or installs that.
pub(super) fn run(context: Context<'_>, args: &SetupArgs) -> CommandResult {
    let lock = context.system.lock("setup", "xen-migrate setup ALL");
    let _lock = lock.map_err(failed)?;
    let mut setup = FleetSetup::without_hosts(context);
    setup.find_hosts(args.program.as_ref(), &args.add, &args.except)?;
    if setup.hosts.len() == 1 {
        return Err(failure_without_other_hosts(&setup));
    }

    if args.print {
        setup.has_problems |= !setup.lost_members.is_empty();
        return Ok(setup.print_lines(&args.key_type));
    }
    let names = join(setup.hosts.iter().map(|found| &found.host), ", ");
    context.out(msg!("{} hosts: {}", setup.hosts.len(), names));
    if args.no_cluster {
        return cluster::remove(&mut setup, args);
    }
    context.out(msg!(
        "With these keys (migrate2 --fleet), root on each host may start, stop, migrate and fail over the domUs of all others."
    ));
    let mut retirement = Retirement::agree(&mut setup, args);
    let mut lost = setup.lost_members.iter();
    setup.has_problems |= lost.any(|it| !retirement.hosts.contains(it));
    if !args.install {
        harden::print_plan(&setup);
    }
    if args.cluster {
        return cluster::set_up(&mut setup, args, &mut retirement);
    }
    let install = format!(
        "{}{}",
        OwnCommand::SetupAllExcept(&args.except),
        added_hosts(args)
    );
    if !args.install {
        resources::print_plan(&setup, &resources::plan(&setup, Goal::Safety));
        context.out(msg!(
            "No changes made. To install them: {}",
            Message::command(install)
        ));
        return Ok(if setup.has_problems {
            Exit::Unreachable
        } else {
            Exit::Done
        });
    }

    let exit = install_keys_and_options(&mut setup, args, &mut retirement, install);
    Ok(exit)
}

/// Why only this host was found: the others have failed, or none is named anywhere.
fn failure_without_other_hosts(setup: &FleetSetup<'_>) -> Failure {
    if setup.has_problems || !setup.lost_members.is_empty() {
        let text = msg!("No other host could be set up. No changes made.");
        return Failure::new(Exit::Unreachable, text);
    }
    let text = msg!(
        "Neither drbd.conf nor {} names another host. Name them:\n  {}",
        migrate_tab::PATH,
        Message::command(format!("{} --add HOST,HOST", OwnCommand::SetupAll))
    );
    Failure::new(Exit::Usage, text)
}

/// Connects every host to every other, and gives the guests' resources their options. `command`
/// repeats this, and is advised if something is left undone.
fn install_keys_and_options(
    setup: &mut FleetSetup<'_>,
    args: &SetupArgs,
    retirement: &mut Retirement<'_>,
    command: String,
) -> Exit {
    let context = setup.context;
    setup.connect(&args.key_type);
    retirement.drop_keys(setup);
    let are_connected = !setup.has_problems;
    let completion = resources::plan(setup, Goal::Safety);
    resources::install(setup, &completion);
    if setup.has_problems || !completion.obstacles.is_empty() {
        context.err(if are_connected {
            msg!("The set-up is not complete.")
        } else {
            msg!("Not all hosts are connected.")
        });
        context.err(Advice::If(msg!("that is corrected"), command).to_message());
        return Exit::PartlyFailed;
    }
    if args.except.is_empty() {
        context.out(msg!("Every host is connected to every other."));
    } else {
        context.out(msg!(
            "When {} is back: {}",
            join(&args.except, ", "),
            OwnCommand::SetupAll
        ));
    }
    Exit::Done
}

/// The option `--add` as it was given, for a command to repeat.
pub(super) fn added_hosts(args: &SetupArgs) -> String {
    join(args.add.iter().map(|host| format!(" --add {host}")), "")
}

impl<'a> FleetSetup<'a> {
    pub(crate) fn without_hosts(context: Context<'a>) -> Self {
        FleetSetup {
            context,
            hosts: Vec::new(),
            former_hosts: Vec::new(),
            lost_members: Vec::new(),
            silent_hosts: Vec::new(),
            has_problems: false,
        }
    }

    pub(crate) fn host_names(&self) -> Vec<HostName> {
        self.hosts.iter().map(|found| found.host.clone()).collect()
    }

    pub(super) fn descriptions(&self) -> impl Iterator<Item = (&HostName, &StepReport)> {
        self.hosts.iter().map(|it| (&it.host, &it.description))
    }

    /// Leaves all other hosts out of the next steps.
    pub(crate) fn keep_only(&mut self, hosts: &[HostName]) {
        self.hosts.retain(|found| hosts.contains(&found.host));
    }

    pub(super) fn program_here(&self) -> &str {
        &self.hosts[0].program
    }

    /// Asks this host for its peers and the members of its fleet, then those for theirs, and so on.
    /// `program`: where `xen-migrate` is on all hosts, if that was said. `also`: hosts that no
    /// other need name. `except`: hosts that are not asked.
    pub(crate) fn find_hosts(
        &mut self,
        program: Option<&String>,
        also: &[HostName],
        except: &[HostName],
    ) -> CommandResult<()> {
        let us = hostname::host(self.context.system)?;
        let report = steps::perform(self.context, &SetupStep::Describe);
        self.print_problems(&us, &report);
        self.hosts.push(FoundHost {
            host: us.clone(),
            names: vec![us],
            login: None,
            program: program.cloned().unwrap_or_else(program_here),
            description: report.clone(),
        });

        let (mut names, mut former) = (report.peers, report.former_hosts);
        names.extend_from_slice(also);
        let mut members = report.members;
        let (mut seen, mut failures) = (BTreeSet::new(), Vec::new());
        let mut tried = except.to_vec();
        // The members come last: the name in a key may be one that only its own host uses.
        while let Some(name) = names
            .iter()
            .chain(&members)
            .find(|it| !seen.contains(it.as_str()))
            .cloned()
        {
            seen.insert(name.to_string());
            migration::fail_if_cancelled(self.context)?;
            if self.add_name(&name, &name) || tried.contains(&name) || tried.len() >= MAX_HOSTS {
                continue;
            }
            tried.push(name.clone());
            match self.describe(&name, program) {
                Ok(found) if !self.add_name(&found.host, &name) => {
                    let report = found.description.clone();
                    self.print_problems(&name, &report);
                    self.hosts.push(found);
                    names.extend(report.peers);
                    members.extend(report.members);
                    former.extend(report.former_hosts);
                }
                Ok(_) => {}
                Err(why) => failures.push((name, why)),
            }
        }
        let mut in_use = names.clone();
        for found in &self.hosts {
            if found.login.is_none() || found.names.iter().any(|it| names.contains(it)) {
                in_use.push(found.host.clone());
            }
        }
        former.retain(|host| !in_use.contains(host));
        self.hosts.retain(|found| !former.contains(&found.host));
        for (host, why) in failures {
            if names.contains(&host) {
                self.has_problems = true;
                self.context.err(msg!("{}: {}", host, why));
            } else if !former.contains(&host) && !self.host_names().contains(&host) {
                self.record_lost_member(host, why);
            }
        }
        self.former_hosts = unique(former);
        Ok(())
    }

    /// A member that no host names may be retired, unless that would end the alarm for its domUs.
    fn record_lost_member(&mut self, host: HostName, why: Message) {
        let remembered = remembered_fleet::read(self.context.system);
        let found = self.host_names();
        let is_elsewhere = |domu| {
            let hosts = remembered.hosts_with(domu);
            hosts.iter().any(|it| found.contains(it))
        };
        self.context.err(msg!("{}: {}", host, why));
        if remembered.domus_wanted_on(&host).iter().all(is_elsewhere) {
            self.lost_members.push(host);
        } else {
            self.has_problems = true;
        }
    }

    /// Records a further name of a host. Returns false if that host has not been found yet.
    fn add_name(&mut self, host: &HostName, name: &HostName) -> bool {
        let Some(found) = self.hosts.iter_mut().find(|it| it.names.contains(host)) else {
            return false;
        };
        add_spellings(&mut found.names, [name.clone()]);
        true
    }

    /// Logs in to a host, and finds its `xen-migrate`.
    pub(super) fn describe(
        &mut self,
        name: &HostName,
        program: Option<&String>,
    ) -> Result<FoundHost<'a>, Message> {
        let (system, console) = (self.context.system, self.context.console);
        let (us, names) = (hostname::host(system)?, std::slice::from_ref(name));
        let contact =
            first_steps(system, console, &us, names, program, &SetupStep::Describe).remove(0)?;
        if contact.output.as_ref().map_or(true, is_silence) {
            self.silent_hosts.push(name.clone());
        }
        let report: StepReport = read_report(contact.output)?;
        let Some(host) = report.host.clone() else {
            return Err(Message::join(report.problems, "; "));
        };
        if !name.is_address() && host != *name {
            return Err(msg!("it answers that it is {}", host));
        }
        let mut names = vec![host.clone()];
        add_spellings(&mut names, [name.clone()]);
        Ok(FoundHost {
            names,
            host,
            login: Some(contact.login),
            program: contact.program,
            description: report,
        })
    }

    /// Makes the settings safe, creates the keys, installs each on all other hosts, and tests them.
    /// Where a login is denied, the line gets the present addresses, and is tested again.
    pub(super) fn connect(&mut self, key_type: &str) {
        harden::install(self);
        let admitted = self.prepare(key_type);
        self.on_each_host(|target| SetupStep::Admit {
            program: target.program.clone(),
            hosts: admitted[&target.host].clone(),
        });
        let others = |tester: &FoundHost<'_>| {
            Vec::from_iter(admitted[&tester.host].iter().map(|it| it.host.clone()))
        };
        let tests = self.collect_reports(0..self.hosts.len(), |tester| {
            SetupStep::Test(others(tester))
        });
        if tests.iter().all(|report| report.denied_by.is_empty()) {
            return self.print_reports(&tests);
        }

        let tests: BTreeMap<HostName, StepReport> =
            self.host_names().into_iter().zip(tests).collect();
        self.on_each_host(|target| {
            let mut hosts = admitted[&target.host].clone();
            for other in &mut hosts {
                other.was_denied = tests[&other.host].denied_by.contains(&target.host);
            }
            hosts.retain(|other| other.was_denied);
            SetupStep::Admit {
                program: target.program.clone(),
                hosts,
            }
        });
        self.on_each_host(|tester| {
            if tests[&tester.host].denied_by.is_empty() {
                SetupStep::Test(others(tester))
            } else {
                SetupStep::TestAgain(others(tester))
            }
        });
    }

    /// Creates the keys, and prints the lines that `--install` would add on each host.
    fn print_lines(&mut self, key_type: &str) -> Exit {
        let admitted = self.prepare(key_type);
        let mut lines = Vec::new();
        let mut problems = Vec::new();
        for FoundHost { host, program, .. } in &self.hosts {
            lines.push(format!("# {host}:{AUTHORIZED_KEYS}"));
            for other in &admitted[host] {
                match other.line(host, program) {
                    Ok(line) => lines.push(line),
                    Err(why) => problems.push((host.clone(), why)),
                }
            }
        }
        for (host, why) in problems {
            self.print_problem(&host, why);
        }
        // Installed as a whole, a part of the lines would take the other keys away.
        if self.has_problems {
            self.context
                .err(msg!("No lines are printed, because some would be missing."));
            return Exit::PartlyFailed;
        }
        for line in lines {
            self.context.console.say(To::Machine, &line);
        }
        Exit::Done
    }

    /// Creates the keys, and returns for each host the others that it has to admit. A host without
    /// a key is left out from here on.
    fn prepare(&mut self, key_type: &str) -> BTreeMap<HostName, Vec<AdmittedHost>> {
        let all_names = Vec::from_iter(self.hosts.iter().flat_map(|it| it.names.clone()));
        let reports = self.on_each_host(|_| SetupStep::Prepare {
            key_type: key_type.to_string(),
            hosts: all_names.clone(),
        });
        let mut ready: Vec<_> = self.hosts.iter().zip(reports).collect();
        ready.retain(|(_, report)| !report.public_key.is_empty());

        let mut admitted: BTreeMap<HostName, Vec<AdmittedHost>> = BTreeMap::new();
        for (found, report) in &ready {
            let mut host_keys = report.host_keys.clone();
            // A host's word about its own keys is not enough: root here must have accepted them.
            if let Some(login) = &found.login {
                let accepted = login.accepted_host_keys();
                host_keys.retain(|key| accepted.contains(key));
            }
            for (target, _) in &ready {
                let others = admitted.entry(target.host.clone()).or_default();
                if target.host == found.host {
                    continue;
                }
                let sources = target
                    .names
                    .iter()
                    .filter_map(|name| report.sources.get(name.as_str()));
                others.push(AdmittedHost {
                    host: found.host.clone(),
                    names: found.names.clone(),
                    public_key: report.public_key.clone(),
                    from: unique(sources.flatten().copied()),
                    host_keys: host_keys.clone(),
                    present_host_keys: report.host_keys.clone(),
                    was_denied: false,
                });
            }
        }
        self.hosts
            .retain(|found| admitted.contains_key(&found.host));
        admitted
    }

    /// Has each host do its step, and prints the problems. The reports are in the order of `hosts`.
    pub(super) fn on_each_host(
        &mut self,
        step_for: impl Fn(&FoundHost<'_>) -> SetupStep,
    ) -> Vec<StepReport> {
        let reports = self.collect_reports(0..self.hosts.len(), step_for);
        self.print_reports(&reports);
        reports
    }

    /// Has the hosts at these positions do their steps, and prints the notes.
    fn collect_reports(
        &mut self,
        positions: Range<usize>,
        step_for: impl Fn(&FoundHost<'_>) -> SetupStep,
    ) -> Vec<StepReport> {
        if self.context.should_stop() {
            self.has_problems = true;
            return vec![StepReport::default(); positions.len()];
        }
        self.run_steps(positions, step_for)
    }

    fn run_steps(
        &self,
        positions: Range<usize>,
        step_for: impl Fn(&FoundHost<'_>) -> SetupStep,
    ) -> Vec<StepReport> {
        let (context, hosts) = (self.context, &self.hosts[positions]);
        let mut calls = Vec::new();
        for found in hosts {
            let login = found.login.iter();
            calls.extend(login.map(|login| step_call(login, &found.program, &step_for(found))));
        }
        let outputs = context.system.run_all(&calls, MAX_PARALLEL_HOSTS);
        let mut outputs = outputs.into_iter();

        let mut reports = Vec::new();
        for found in hosts {
            reports.push(match found.login.as_ref().and_then(|_| outputs.next()) {
                Some(output) => read_report(output).unwrap_or_else(|why| StepReport {
                    problems: vec![why],
                    ..StepReport::default()
                }),
                None => steps::perform(context, &step_for(found)),
            });
        }
        for (found, report) in hosts.iter().zip(&reports) {
            for note in &report.notes {
                context.out(msg!("{}: {}", found.host, note));
            }
        }
        reports
    }

    /// Like [`Self::on_each_host`], for one host alone.
    pub(super) fn on_host(&mut self, position: usize, step: impl Fn() -> SetupStep) -> StepReport {
        let mut reports = self.collect_reports(position..position + 1, |_| step());
        self.print_problems(&self.host_names()[position], &reports[0]);
        reports.remove(0)
    }

    /// For a step that must not be left out once another host has done its part.
    pub(super) fn on_host_even_if_cancelled(
        &mut self,
        host: &HostName,
        step: impl Fn() -> SetupStep,
    ) -> StepReport {
        let position = self.hosts.iter().position(|it| it.host == *host);
        let position = position.expect("only hosts that take part are planned for");
        let report = self.run_steps(position..position + 1, |_| step()).remove(0);
        self.print_problems(host, &report);
        report
    }

    pub(crate) fn cluster_step(&mut self, step: ClusterStep) -> Vec<StepReport> {
        self.on_each_host(|_| SetupStep::Cluster(step.clone()))
    }

    fn print_reports(&mut self, reports: &[StepReport]) {
        for (host, report) in self.host_names().iter().zip(reports) {
            self.print_problems(host, report);
        }
    }

    fn print_problems(&mut self, host: &HostName, report: &StepReport) {
        for problem in &report.problems {
            self.print_problem(host, problem.clone());
        }
        for advice in report.cause.iter().flat_map(|it| it.to_note().advice) {
            self.context.err(msg!("  {}", advice.on(host).to_message()));
        }
    }

    fn print_problem(&mut self, host: &HostName, why: Message) {
        self.has_problems = true;
        let text = msg!("{}: {}", host, why);
        self.context.print_with_advice(To::Err, &text, &[]);
    }
}
