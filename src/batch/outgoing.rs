//! Looks at the domUs that are to leave this host, and at the hosts that they may migrate to.

use crate::batch::candidates::{Candidates, Delay, choice, left, request};
use crate::batch::remaining;
use crate::batch::run::Run;
use crate::batch::targets;
use crate::cli::migrate::Migrate;
use crate::core::advice::Advice;
use crate::core::batch::Choice;
use crate::core::migrate_options::Checked;
use crate::core::migration::precheck::{self, Check, Objection};
use crate::core::names::{DomuName, HostName, has_host};
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::MigrationState;
use crate::host::observe::details::Inquiries;
use crate::host::observe::inspect::{InspectError, Purpose};
use crate::host::peers::{Peers, signs_of_life};
use crate::migration::{route, send};
use crate::msg;

/// The hosts that a domU may migrate to, and the options of `xl migrate`.
type DomuRoute = (Vec<HostName>, Checked);

impl Run<'_> {
    /// No more domUs are sent to a host on which one has crashed.
    fn crash_on(&self, host: &HostName) -> Option<Objection> {
        let (_, domu) = self.crashes.iter().find(|(target, _)| target == host)?;
        let what = msg!("{} crashed when it arrived on {}", domu, host);
        let see = Advice::See(format!("{} dmesg", self.here.toolstack)).on(host);
        Some(Objection::new(Check::Cpu, what, see))
    }

    /// Looks at these domUs here, and at all hosts that they may migrate to.
    pub(crate) fn inspect_leaving(
        &self,
        domus: &[DomuName],
        args: &Migrate,
    ) -> Result<Candidates, InspectError> {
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
            match route::of(context, here, domu, args) {
                Ok(route) => leaving.push((source, route)),
                Err(o) => candidates.no_route.push(left(domu, us, o)),
            }
        }
        if args.which.all() {
            candidates.staying = remaining::not_selected(context.system, here, &args.which.except);
            let excepted = args.which.except.iter();
            let excepted = excepted.filter(|domu| here.has_domain(domu));
            let notes = excepted.map(|domu| format!("{domu} stays (--except)."));
            candidates.notes.extend(notes);
        }

        let wanted = leaving.iter().flat_map(|(source, (hosts, _))| {
            let resources = self.request.resources_of(source);
            let meant = (source.domu.clone(), resources);
            hosts.iter().map(move |host| (host.clone(), meant.clone()))
        });
        let mut peers = Peers::new(context.system, us);
        peers.ask_each(context.system, wanted);
        let declared = signs_of_life::note_from_drbd(context.system, &here.drbd);
        let dead = targets::called_dead(&peers, &declared);
        candidates.emptied = targets::emptied(&peers);
        candidates.targets = targets::all(&peers);
        if ignored.contains(&Check::Memory) {
            candidates.targets.iter_mut().for_each(|t| t.free = None);
        }
        let mut inquiries = Inquiries::default();
        for (source, (hosts, _)) in &leaving {
            for host in hosts {
                if let Some(there) = peers.snapshot(host, &source.domu) {
                    inquiries.add(source, there, host);
                }
            }
        }
        let answers = inquiries.ask(context.system, us, None);
        for (source, (hosts, options)) in leaving {
            // A cold move may boot another config on each host.
            let mut needed = None;
            let to = |host: &HostName| {
                let target = targets::index(&candidates.targets, &peers, host);
                let o = match targets::snapshot(&peers, host, &source.domu) {
                    _ if host.same_host(us) => precheck::this_very_host(host),
                    Ok(mut there) => {
                        let mut source = source.clone();
                        answers.fill(&mut source, &mut there);
                        let mut migration = send::planned(context, &source, None, host, &args.how)
                            .with_options(&options);
                        migration.empties_source |= args.which.all() && !args.shutdown;
                        needed =
                            needed.max(Some(precheck::memory_needed(&source, &there, &migration)));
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
            choices.sort_by_key(|choice| has_host(&candidates.emptied, &choice.host));
            if args.shutdown {
                make_do(&mut choices);
                candidates
                    .delays
                    .extend(delays(&source, &choices, &peers, &dead));
            }
            let memory = needed.unwrap_or_else(|| source.memory_needed());
            candidates
                .requests
                .push(request(&source, memory, choices, &options.ignored));
        }
        self.mark_late(&mut candidates.requests);
        Ok(candidates)
    }
}

/// At a shutdown, a host with another config or without an uplink is better than being stopped: a
/// running domU takes its config along, and an uplink may come back. Such hosts are tried last.
fn make_do(choices: &mut [Choice]) {
    let is_for_config = |objection: &Objection| objection.check == Check::Config;
    choices.sort_by_key(|choice| {
        let lacks_uplink = choice.objections.iter().any(|it| it.is_for_uplink);
        (lacks_uplink, choice.objections.iter().any(is_for_config))
    });
    for choice in choices {
        choice
            .objections
            .retain(|it| !it.is_for_uplink && !is_for_config(it));
    }
}

fn delays(
    source: &DomuSnapshot,
    choices: &[Choice],
    peers: &Peers,
    dead: &[HostName],
) -> Vec<Delay> {
    let mut delays = Vec::new();
    for choice in choices {
        if let Some(objection) = choice.objections.first()
            && targets::is_worth_waiting(peers, dead, source, choice)
        {
            delays.push(Delay {
                domu: source.domu.clone(),
                host: choice.host.clone(),
                why: objection.what.clone(),
            });
        }
    }
    delays
}

/// Why a domU needs no migration. `all`: it was not named. If it was, its objections are printed
/// instead, unless it is away already.
fn nothing_to_do(source: &DomuSnapshot, all: bool) -> Option<String> {
    match &source.state_entry {
        _ if !source.copies.is_empty() => None,
        Some(entry) if entry.state == MigrationState::Away => {
            Some(format!("is already on {}", entry.host))
        }
        Some(entry) if entry.state.in_flight() => None,
        _ => all.then(|| "is not running here".to_string()),
    }
}
