//! Inspects the domUs that are to leave this host, and the hosts that they may migrate to.

use crate::batch::candidates::{Candidates, DelayedMigration, blocked_by};
use crate::batch::remaining;
use crate::batch::run::BatchRun;
use crate::batch::targets;
use crate::cli::migrate::MigrateArgs;
use crate::core::advice::Advice;
use crate::core::batch::TargetOption;
use crate::core::batch::planner::Planner;
use crate::core::migrate_options::CheckedOptions;
use crate::core::migration::precheck::{self, Check, Objection};
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::MigrationState;
use crate::host::observe::details::Inquiries;
use crate::host::observe::inspect::{InspectError, SnapshotPurpose};
use crate::host::peers::{Peers, signs_of_life};
use crate::migration::{route, send};
use crate::msg;

/// The hosts that a domU may migrate to, and the options of `xl migrate`.
type DomuRoute = (Vec<HostName>, CheckedOptions);

impl BatchRun<'_> {
    /// The objection to a host on which a domU has crashed. No more domUs are sent there. The
    /// likely cause is a CPU that differs.
    fn objection_after_crash(&self, host: &HostName) -> Option<Objection> {
        let (_, domu) = self.crashes.iter().find(|(target, _)| target == host)?;
        let what = msg!("{} crashed when it arrived on {}", domu, host);
        let see = Advice::See(format!("{} dmesg", self.here.toolstack)).on(host);
        Some(Objection::new(Check::Cpu, what, see))
    }

    /// Inspects these domUs here, and on all hosts that they may migrate to. Also ends the
    /// declarations of dead hosts that DRBD has met since.
    pub(crate) fn inspect_leaving(
        &self,
        domus: &[DomuName],
        args: &MigrateArgs,
    ) -> Result<Candidates, InspectError> {
        let (context, here, us) = (self.context, &self.here, &self.here.host);
        let mut candidates = Candidates::default();
        let mut leaving: Vec<(DomuSnapshot, DomuRoute)> = Vec::new();
        for domu in domus {
            let source = here.snapshot(context.system, domu, &[], SnapshotPurpose::General)?;
            if let Some(why) = nothing_to_do(&source, args.which.is_all()) {
                candidates.nothing_to_do.push((domu.clone(), why));
                continue;
            }
            match route::targets_and_options(context, here, domu, args) {
                Ok(route) => leaving.push((source, route)),
                Err(objection) => candidates.no_route.push(blocked_by(domu, us, objection)),
            }
        }
        if args.which.is_all() {
            candidates.unselected_domains =
                remaining::unselected_domains(context.system, here, &args.which.except);
            let excepted = args.which.except.iter();
            let excepted = excepted.filter(|domu| here.has_domain(domu));
            let notes = excepted.map(|domu| format!("{domu} stays (--except)."));
            candidates.notes.extend(notes);
        }

        let wanted = leaving.iter().flat_map(|(source, (hosts, _))| {
            let resources = self.request.resources_of(source);
            let domu_and_resources = (source.domu.clone(), resources);
            hosts
                .iter()
                .map(move |host| (host.clone(), domu_and_resources.clone()))
        });
        let mut peers = Peers::new(context.system, us);
        peers.ask_each(context.system, wanted);
        let declared = signs_of_life::end_declarations_by_drbd(context.system, &here.drbd);
        let dead = targets::hosts_declared_dead(&peers, &declared);
        // Some checks need details that only the snapshots show to matter, such as CPUID.
        let mut inquiries = Inquiries::default();
        for (source, (hosts, _)) in &leaving {
            for host in hosts {
                if let Some(there) = peers.snapshot(host, &source.domu) {
                    inquiries.add(source, there, host);
                }
            }
        }
        let answers = inquiries.ask(context.system, us, None);
        let mut planner = Planner::new(self.plan_rules());
        for (source, (hosts, options)) in leaving {
            let mut choices = Vec::new();
            for host in &hosts {
                choices.push(
                    match targets::snapshot_or_objection(&peers, host, &source.domu) {
                        _ if host.same_host(us) => planner.ruled_out_target(
                            &source,
                            host,
                            precheck::target_is_this_host(host),
                        ),
                        Ok(mut there) => {
                            let mut source = source.clone();
                            answers.add_to_snapshots(&mut source, &mut there);
                            let mut migration =
                                send::planned_migration(context, &source, None, host, &args.how)
                                    .with_options(&options);
                            migration.empties_source |= args.which.is_all() && !args.shutdown;
                            let mut choice = planner.check_target(&source, &there, &migration);
                            choice
                                .objections
                                .extend(self.objection_after_crash(&there.host));
                            choice
                        }
                        Err(why) => planner.ruled_out_target(&source, host, why),
                    },
                );
            }
            if args.shutdown {
                let delays = delays(&source, &choices, &peers, &dead);
                candidates.delays.extend(delays);
            }
            planner.add(&source, choices);
        }
        candidates.planner = planner;
        Ok(candidates)
    }
}

/// The migrations of a domU whose objections may all go away by themselves.
fn delays(
    source: &DomuSnapshot,
    choices: &[TargetOption],
    peers: &Peers,
    dead: &[HostName],
) -> Vec<DelayedMigration> {
    let mut delays = Vec::new();
    for choice in choices {
        if let Some(objection) = choice.objections.first()
            && targets::is_worth_waiting(peers, dead, source, choice)
        {
            delays.push(DelayedMigration {
                domu: source.domu.clone(),
                host: choice.host.clone(),
                why: objection.what.clone(),
                is_too_slow: choice.drawbacks.is_too_slow,
            });
        }
    }
    delays
}

/// Why a domU needs no migration. One that is away never does. One that does not run here needs
/// none with `ALL` (`is_all`); if it was named, its objections are printed instead.
fn nothing_to_do(source: &DomuSnapshot, is_all: bool) -> Option<String> {
    match &source.state_entry {
        _ if !source.domains.is_empty() => None,
        Some(entry) if entry.state == MigrationState::Away => {
            Some(format!("is already on {}", entry.host))
        }
        Some(entry) if entry.state.is_in_flight() => None,
        _ => is_all.then(|| "is not running here".to_string()),
    }
}
