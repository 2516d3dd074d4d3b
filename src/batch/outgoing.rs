//! Looks at the domUs that are to leave this host, and at the hosts that they may migrate to.

use crate::batch::candidates::{Candidates, Delay, choice, left, request};
use crate::batch::peer_snapshots::PeerSnapshots;
use crate::batch::request::BatchRequest;
use crate::batch::run::Run;
use crate::batch::{remaining, report};
use crate::cli::migrate::Migrate;
use crate::core::advice::Advice;
use crate::core::batch::Choice;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::migrate_options::{self, Checked};
use crate::core::migrate_tab;
use crate::core::migration::precheck::{self, Check, Objection};
use crate::core::names::{DomuName, HostName, join};
use crate::core::snapshot::{DomuSnapshot, resources_of};
use crate::core::status_file::MigrationState;
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::details::Inquiries;
use crate::host::observe::inspect::{LookError, Purpose};
use crate::host::observe::{conflicts, hostname};
use crate::migration::{self, migrate, session};
use crate::msg;
use crate::peer::ssh;

/// Migrates one domU to the first host of its entry that accepts it, or to the host of `--to`.
pub(super) fn one(context: Context<'_>, domu: &DomuName, args: &Migrate) -> CommandResult {
    conflicts::refuse_where_clustered(context.system, domu)?;
    let table = crate::host::store::migrate_tab::read(context.system)?;
    let hosts = table.entry(domu).map_or(0, |entry| entry.hosts.len());
    let us = hostname::host(context.system)?;
    // With one host there is no choice, and `migrate::run` prints all objections itself.
    if args.to.is_none() && (hosts < 2 || !ssh::has_key(context.system, &us)) {
        return migrate::run(context, domu, &args.how);
    }
    let here = session::host_state(context)?;
    let row = here.status_file.row(domu);
    let is_interrupted = row.is_some_and(|row| row.is_unfinished());
    if args.to.is_none() && (is_interrupted || !here.has_domain(domu)) {
        return migrate::run(context, domu, &args.how);
    }
    migrate::tell_faults(context, &here.table, domu);
    let request = BatchRequest::Migrate(args);
    let run = Run::new(context, &request, here);
    let (hosts, options) = run.route(domu, args.to.as_ref()).map_err(|o| {
        if !run.here.knows(context.system, domu) {
            fleet::not_found(context, &run.here, domu)
        } else {
            Failure::new(Exit::Usage, msg!("{}.", o.seen)).advise(o.advice)
        }
    })?;
    let to = match &args.to {
        Some(_) => hosts[0].clone(),
        None => run.choose(domu, args)?,
    };
    migration::send(
        context,
        run.here.known_with_drbd(),
        domu,
        &to,
        &options,
        &args.how,
    )
}

/// The hosts that a domU may migrate to, and the options of `xl migrate`.
type DomuRoute = (Vec<HostName>, Checked);

impl Run<'_> {
    /// Chooses the first host of the entry that nothing speaks against.
    fn choose(&self, domu: &DomuName, args: &Migrate) -> CommandResult<HostName> {
        let candidates = self.look_at_leaving(std::slice::from_ref(domu), args)?;
        let plan = candidates.plan(&self.tried);
        let Some(planned) = plan.moves.first() else {
            if let Some(events) = self.context.events {
                events(&report::as_event(&candidates, &plan, 1));
            }
            return Err(self.refusal(&plan, false));
        };
        for (host, why) in &planned.passed_over {
            self.context.warn(msg!("Warning: not to {}: {}", host, why));
        }
        Ok(planned.to.clone())
    }

    /// Where a domU of this host may migrate to: by its entry; a visiting domU to its home, or to
    /// the host that it came from. `to` must be one of these hosts.
    fn route(&self, domu: &DomuName, to: Option<&HostName>) -> Result<DomuRoute, Objection> {
        let here = &self.here;
        let row = here.status_file.row(domu);
        let visit = row.filter(|row| row.state == MigrationState::Visiting);
        // A visiting domU can have an entry that was copied from its home, and that names this host.
        let names_us = |host: &HostName| host.same_host(&here.host);
        let entry = here.table.entry(domu);
        let entry = entry.filter(|entry| visit.is_none() || !entry.hosts.iter().any(names_us));
        let (mut hosts, words) = match (entry, visit) {
            (Some(entry), _) => (entry.hosts.clone(), entry.options.clone()),
            (None, Some(visit)) => {
                let home = visit.home.as_ref().unwrap_or(&visit.host);
                let from = Some(&visit.host).filter(|from| !from.same_host(home));
                let hosts = [home].into_iter().chain(from).cloned().collect();
                (hosts, migrate_options::live(here.toolstack))
            }
            (None, None) => return Err(self.no_entry(domu)),
        };
        let options = migrate_options::check(here.toolstack, &words).map_err(|bad| {
            let advice = Advice::Do(msg!("Correct its entry in {}.", migrate_tab::PATH));
            Objection::new(Check::Domu, bad.to_string(), advice)
        })?;
        if let Some(to) = to {
            match hosts.iter().find(|host| host.same_host(to)).cloned() {
                Some(host) => hosts = vec![host],
                None => return Err(self.not_in_entry(domu, &hosts, to)),
            }
        }
        Ok((hosts, options))
    }

    fn no_entry(&self, domu: &DomuName) -> Objection {
        let path = migrate_tab::PATH;
        let (seen, advice) = match self.here.table.faulty_line(domu) {
            Some(line) => (
                msg!("the entry of {} has an error ({}:{})", domu, path, line),
                Advice::See("xen-migrate check".to_string()),
            ),
            None => (
                msg!("{} has no entry in {}", domu, path),
                migrate::add_entry(self.context.system, &self.here, domu),
            ),
        };
        Objection::new(Check::Domu, seen, advice)
    }

    fn not_in_entry(&self, domu: &DomuName, hosts: &[HostName], to: &HostName) -> Objection {
        let here = &self.here;
        let advice = here.table.meant_host(to).unwrap_or_else(|| {
            if to.same_host(&here.host) {
                return Advice::Do(msg!("{} is this host.", to));
            }
            let (_, disks) = here.config(self.context.system, domu);
            let resources = resources_of(&disks).into_iter();
            let files = resources.filter_map(|name| here.drbd.file(name));
            let mut files = files
                .filter(|file| file.hosts().next().is_some())
                .peekable();
            let has_no_disk = files.peek().is_some() && !files.any(|file| file.has_host(to));
            Advice::Do(if has_no_disk {
                msg!("By drbd.conf, {} has no disk of {}.", to, domu)
            } else {
                msg!("Add {} to its entry in {}.", to, migrate_tab::PATH)
            })
        });
        let hosts = join(hosts, ", ");
        let seen = msg!("{} can migrate to {}, not to {}", domu, hosts, to);
        Objection::new(Check::Host, seen, advice)
    }

    /// No more domUs are sent to a host on which one has crashed.
    fn crash_on(&self, host: &HostName) -> Option<Objection> {
        let (_, domu) = self.crashes.iter().find(|(target, _)| target == host)?;
        let seen = msg!("{} crashed when it arrived on {}", domu, host);
        let see = Advice::See(format!("{} dmesg", self.here.toolstack)).on(host);
        Some(Objection::new(Check::Cpu, seen, see))
    }

    /// Looks at these domUs here, and at all hosts that they may migrate to.
    pub(crate) fn look_at_leaving(
        &self,
        domus: &[DomuName],
        args: &Migrate,
    ) -> Result<Candidates, LookError> {
        let (context, here, us) = (self.context, &self.here, &self.here.host);
        let ignored = &args.how.ignore;
        let mut candidates = Candidates::default();
        let mut leaving: Vec<(DomuSnapshot, DomuRoute)> = Vec::new();
        for domu in domus {
            let source = here.snapshot(context.system, domu, &[], Purpose::General)?;
            if let Some(why) = nothing_to_do(&source, args.which.all()) {
                candidates.nothing_to_do.push((domu.clone(), why));
                continue;
            }
            match self.route(domu, args.to.as_ref()) {
                Ok(route) => leaving.push((source, route)),
                Err(o) => candidates.no_route.push(left(domu, us, o)),
            }
        }
        if args.which.all() {
            candidates.staying = remaining::not_selected(here, &args.which.except);
            let excepted = args.which.except.iter();
            let excepted = excepted.filter(|domu| here.has_domain(domu));
            let notes = excepted.map(|domu| format!("{domu} stays (--except)."));
            candidates.notes.extend(notes);
        }

        let wanted = leaving.iter().flat_map(|(source, (hosts, _))| {
            let resources: Vec<_> = source.resources().cloned().collect();
            let meant = (source.domu.clone(), resources);
            hosts.iter().map(move |host| (host.clone(), meant.clone()))
        });
        let mut peers = PeerSnapshots::look(context, us, wanted);
        if ignored.contains(&Check::Memory) {
            peers.targets.iter_mut().for_each(|t| t.free = None);
        }
        let mut inquiries = Inquiries::default();
        for (source, (hosts, _)) in &leaving {
            for host in hosts {
                if let Ok(there) = peers.snapshot(host, &source.domu) {
                    inquiries.add(source, &there, host);
                }
            }
        }
        let answers = inquiries.ask(context.system, us, None);
        for (source, (hosts, options)) in leaving {
            let to = |host: &HostName| {
                let target = peers.target(host);
                let o = match peers.snapshot(host, &source.domu) {
                    _ if host.same_host(us) => precheck::this_very_host(host),
                    Ok(mut there) => {
                        let mut source = source.clone();
                        answers.fill(&mut source, &mut there);
                        let migration = migration::planned(context, &source, None, host, &options);
                        let mut choice = choice(&source, &there, &migration, target, ignored);
                        choice.objections.extend(self.crash_on(&there.host));
                        return choice;
                    }
                    Err(o) => o,
                };
                Choice {
                    host: host.clone(),
                    target,
                    objections: vec![o],
                    steps: vec![],
                }
            };
            let mut choices: Vec<Choice> = hosts.iter().map(to).collect();
            if args.shutdown {
                overlook_configs(&mut choices);
                candidates.delays.extend(delays(&source, &choices, &peers));
            }
            candidates
                .requests
                .push(request(&source, choices, &options.ignored));
        }
        candidates.targets = peers.targets;
        Ok(candidates)
    }
}

/// A running domU takes its config along. If no host is in order, one with another config file is
/// better than being stopped.
fn overlook_configs(choices: &mut [Choice]) {
    if choices.iter().any(|choice| choice.objections.is_empty()) {
        return;
    }
    for choice in choices {
        choice.objections.retain(|o| o.check != Check::Config);
    }
}

fn delays(source: &DomuSnapshot, choices: &[Choice], peers: &PeerSnapshots) -> Vec<Delay> {
    let mut delays = Vec::new();
    for choice in choices {
        if let Some(objection) = choice.objections.first()
            && peers.is_worth_waiting(source, choice)
        {
            delays.push(Delay {
                domu: source.domu.clone(),
                host: choice.host.clone(),
                why: objection.seen.clone(),
            });
        }
    }
    delays
}

/// Why a domU needs no migration. `all`: it was not named. If it was, its objections are printed
/// instead, unless it is away already.
fn nothing_to_do(source: &DomuSnapshot, all: bool) -> Option<String> {
    match &source.row {
        _ if !source.copies.is_empty() => None,
        Some(row) if row.state == MigrationState::Away => {
            Some(format!("is already on {}", row.host))
        }
        Some(row) if row.state.in_flight() => None,
        _ => all.then(|| "is not running here".to_string()),
    }
}
