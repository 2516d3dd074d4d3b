//! Inspects the domUs that are to leave this host, and the hosts that they may migrate to.
//!
//! The result is the input of the planner: for each domU a [`TargetOption`] for each of its hosts,
//! with the objections to that host. No domU is migrated here.

use crate::core::batch::TargetOption;
use crate::core::batch::planner::Planner;
use crate::core::config::migrate_options::CheckedOptions;
use crate::core::config::migrate_tab;
use crate::core::migration::precheck::{self, Objection};
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::event::{SkippedDomu, StayingDomain};
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::MigrationState;
use crate::core::view::DomuView;
use crate::host::observe::inspect::{InspectError, ViewPurpose};
use crate::host::peers::Peers;
use crate::host::peers::inquiries::{Inquiries, InquiryAnswers};
use crate::host::store::dead_hosts;
use crate::migration::batch::candidates::{Candidates, DelayedMigration};
use crate::migration::batch::run::BatchRun;
use crate::migration::batch::targets;
use crate::migration::{route, send};
use crate::msg;

/// A domU that is to leave this host.
struct LeavingDomu {
    /// Its view on this host.
    source: DomuView,
    /// The hosts that it may migrate to.
    hosts: Vec<HostName>,
    /// The options of `xl migrate`.
    xl_options: CheckedOptions,
}

impl BatchRun<'_> {
    /// Inspects these domUs here, and on all hosts that they may migrate to.
    pub(crate) fn inspect_leaving(&self, domus: &[DomuName]) -> Result<Candidates, InspectError> {
        let mut candidates = Candidates::default();
        let leaving = self.find_leaving(domus, &mut candidates)?;
        if self.request.empties_host() {
            self.add_domains_that_stay(&mut candidates);
        }

        let peers = self.ask_targets_for_views(&leaving);
        let still_declared = dead_hosts::read(self.context.system);
        let dead = targets::hosts_declared_dead(&peers, &still_declared);
        let details = self.ask_for_details(&leaving, &peers);

        let mut planner = Planner::new(self.plan_rules());
        for domu in &leaving {
            let target_options = self.check_targets_of(domu, &peers, &details, &mut planner);
            // An evacuation retries a migration until its deadline, if the objections may pass. It
            // does not wait for a dead host.
            if self.request.is_shutdown {
                let delays = delays(&domu.source, &target_options, &peers, &dead);
                candidates.delays.extend(delays);
            }
            planner.add(&domu.source, target_options);
        }
        candidates.planner = planner;
        Ok(candidates)
    }

    /// Inspects the domUs on this host, and returns those that are to leave. One that needs no
    /// migration, or has no host to go to, is added to `candidates` with the reason instead.
    fn find_leaving(
        &self,
        domus: &[DomuName],
        candidates: &mut Candidates,
    ) -> Result<Vec<LeavingDomu>, InspectError> {
        let (context, here, us) = (self.context, &self.here, &self.here.host);
        let mut leaving: Vec<LeavingDomu> = Vec::new();
        for domu in domus {
            let source = here.view(context.system, domu, &[], ViewPurpose::General)?;
            if let Some(why) = nothing_to_do(&source, self.request.empties_host()) {
                let domu = domu.clone();
                candidates.nothing_to_do.push(SkippedDomu { domu, why });
                continue;
            }
            match route::targets_and_options(context, here, domu, self.request.to.as_ref()) {
                Ok((hosts, xl_options)) => leaving.push(LeavingDomu {
                    source,
                    hosts,
                    xl_options,
                }),
                Err(objection) => candidates.block(domu, us, objection),
            }
        }
        Ok(leaving)
    }

    /// Adds the domains that `ALL` leaves on this host, so that the operator is told of them.
    fn add_domains_that_stay(&self, candidates: &mut Candidates) {
        for domain in self.remaining_domains() {
            if !domain.is_included_in_all {
                let name = domain.name;
                let why = format!("{name} has no entry in {} and stays.", migrate_tab::PATH);
                candidates
                    .unselected_domains
                    .push(StayingDomain { name, why });
            }
        }
        for domu in &self.request.selection.except {
            if self.here.has_domain(domu) {
                candidates.notes.push(format!("{domu} stays (--except)."));
            }
        }
    }

    /// Asks each host for its views of the domUs that may migrate to it.
    fn ask_targets_for_views(&self, leaving: &[LeavingDomu]) -> Peers {
        let mut questions = Vec::new();
        for LeavingDomu { source, hosts, .. } in leaving {
            let resources = self.request.resources_of(source);
            for host in hosts {
                questions.push((host.clone(), (source.domu.clone(), resources.clone())));
            }
        }
        let mut peers = Peers::new(self.context.system, &self.here.host);
        peers.ask_each(self.context.system, questions);
        peers
    }

    /// Asks for the details that some checks need, such as CPUID. This is a second request, because
    /// only the views show which details matter.
    fn ask_for_details(&self, leaving: &[LeavingDomu], peers: &Peers) -> InquiryAnswers {
        let mut inquiries = Inquiries::default();
        for LeavingDomu { source, hosts, .. } in leaving {
            for host in hosts {
                if let Some(there) = peers.view(host, &source.domu) {
                    inquiries.add(source, there, host);
                }
            }
        }
        let open_connection = None;
        inquiries.ask(self.context.system, &self.here.host, open_connection)
    }

    /// Checks the migration of a domU to each of its hosts.
    fn check_targets_of(
        &self,
        domu: &LeavingDomu,
        peers: &Peers,
        details: &InquiryAnswers,
        planner: &mut Planner,
    ) -> Vec<TargetOption> {
        let mut target_options = Vec::new();
        for host in &domu.hosts {
            let answer = if *host == self.here.host {
                Err(precheck::target_is_this_host(host))
            } else {
                targets::view_or_objection(peers, host, &domu.source.domu)
            };
            let mut there = match answer {
                Ok(there) => there,
                Err(why) => {
                    target_options.push(planner.ruled_out_target(&domu.source, host, why));
                    continue;
                }
            };
            let mut source = domu.source.clone();
            details.add_to_views(&mut source, &mut there);
            // Without this view, it counts as a `reverse` only if the target has asked for it.
            let target_view = None;
            let mut migration = send::planned_migration(self.context, &source, target_view, host)
                .with_options(&domu.xl_options);
            // For a typed `migrate ALL`, the checks refuse a target that has just been emptied
            // itself, and may reboot. At a shutdown such a target is still better than none.
            migration.is_typed_migrate_all |= self.request.is_typed_migrate_all();
            let mut option = planner.check_target(&source, &there, &migration);
            let after_crash = self.objection_after_crash(&there.host);
            option.objections.extend(after_crash);
            target_options.push(option);
        }
        target_options
    }

    /// The objection to a host on which a domU has crashed. No more domUs are sent there. The
    /// likely cause is a CPU that differs.
    fn objection_after_crash(&self, host: &HostName) -> Option<Objection> {
        let (_, domu) = self.crashes.iter().find(|(target, _)| target == host)?;
        let what = msg!("{} crashed when it arrived on {}", domu, host);
        let see = Advice::See(format!("{} dmesg", self.here.toolstack)).on(host);
        Some(Objection::new(Check::Cpu, what, see))
    }
}

/// The migrations of a domU whose objections may all go away by themselves.
fn delays(
    source: &DomuView,
    target_options: &[TargetOption],
    peers: &Peers,
    dead: &[HostName],
) -> Vec<DelayedMigration> {
    let mut delays = Vec::new();
    for option in target_options {
        if let Some(objection) = option.objections.first()
            && targets::is_worth_waiting(peers, dead, source, option)
        {
            delays.push(DelayedMigration {
                domu: source.domu.clone(),
                host: option.host.clone(),
                why: objection.what.clone(),
                is_too_slow: option.drawbacks.is_too_slow,
            });
        }
    }
    delays
}

/// Why a domU needs no migration. One that is away never does. One that does not run here needs
/// none with `ALL` (`is_all`); if it was named, its objections are printed instead.
fn nothing_to_do(source: &DomuView, is_all: bool) -> Option<String> {
    if !source.domains.is_empty() {
        return None;
    }
    match &source.state_entry {
        Some(entry) if entry.state == MigrationState::Away => {
            Some(format!("is already on {}", entry.host))
        }
        // Its migration has not ended, so even `ALL` must not count it as done.
        Some(entry) if entry.state.is_in_flight() => None,
        _ => is_all.then(|| "is not running here".to_string()),
    }
}
