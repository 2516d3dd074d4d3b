//! For `reverse` with several domUs: finds the host that has each domU, and checks whether it can
//! migrate back to this host.
//!
//! A domU that has left may have been passed on since, so the search follows its [`Trail`]: each
//! host's state file names the next host to ask. The result is [`Candidates`], in which each domU
//! is planned, needs nothing done, or is listed with the objection that keeps it from returning.
//! Such a domU is in one of two lists:
//!
//! * `blocked_domus`, if the command has been asked for a migration that it cannot do.
//! * `skipped`, if the domU is not where the state file says, or may have been moved in another
//!   way. These do not keep the other domUs from migrating.
//!
//! `reverse ALL` also looks for domUs that have left without a migration: see
//! [`not_in_state_file`].

mod not_in_state_file;

use crate::core::batch::TargetOption;
use crate::core::batch::planner::Planner;
use crate::core::fleet::model::{Trail, TrailSources};
use crate::core::migration::Migration;
use crate::core::migration::precheck::{self, Objection};
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::event::SkippedDomu;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::{MigrationState, Moment, StateEntry};
use crate::core::view::DomuView;
use crate::host::observe::inspect::{InspectError, ViewPurpose};
use crate::host::peers::inquiries::Inquiries;
use crate::migration::batch::candidates::Candidates;
use crate::migration::batch::run::BatchRun;
use crate::migration::batch::targets;
use crate::msg;

/// The search for one domU.
struct DomuSearch {
    domu: DomuName,
    trail: Trail,
    /// The last host that has answered without having the domU. At first, the one it was sent to.
    last_host: HostName,
    /// The first host that could not be asked.
    first_failed_host: Option<(HostName, Objection)>,
    /// What to do if no host of the trail has it.
    advice_if_gone: Advice,
}

impl DomuSearch {
    /// Records why the domU was not found, when there is no host left to ask.
    fn give_up(self, us: &HostName, candidates: &mut Candidates) {
        let domu = &self.domu;
        if let Some((host, objection)) = self.first_failed_host {
            // It may still be on that host.
            candidates.block(domu, &host, objection);
        } else {
            // All hosts of the trail have answered, and none has it: there is nothing to migrate.
            let what = msg!("no longer on {}", self.last_host);
            let objection = Objection::new(Check::Host, what, self.advice_if_gone);
            candidates.skip(domu, us, objection);
        }
    }
}

impl BatchRun<'_> {
    /// Finds these domUs, which should have migrated from here, and plans their way back.
    pub(crate) fn inspect_returning(&self, domus: &[DomuName]) -> Result<Candidates, InspectError> {
        let (system, here, us) = (self.context.system, &self.here, &self.here.host);
        let mut candidates = Candidates {
            planner: Planner::new(self.plan_rules()),
            ..Candidates::default()
        };
        let mut searches = Vec::new();
        for domu in domus {
            let view = here.view(system, domu, &[], ViewPurpose::General)?;
            let entry = view.state_entry.as_ref();
            match entry.filter(|entry| entry.state == MigrationState::Away) {
                // The usual case: it is away, and its trail begins at the host that it was sent to.
                Some(entry) if view.domains.is_empty() => {
                    let sent_to = std::slice::from_ref(&entry.host);
                    searches.push(DomuSearch {
                        domu: domu.clone(),
                        trail: Trail::new(&view, sent_to, TrailSources::StateFiles),
                        last_host: entry.host.clone(),
                        first_failed_host: None,
                        advice_if_gone: advice_if_gone(&view, entry),
                    });
                }
                // The state file says that it is away, and yet it has a domain here.
                Some(entry) => {
                    let domains = view.describe_domains();
                    let what = msg!("{}, but saved as away on {}", domains, entry.host);
                    let objection = Objection::new(Check::Domu, what, Advice::recover(domu));
                    candidates.skip(domu, us, objection);
                }
                // In the remaining cases the state file does not have it as away.
                None if view.running_domain().is_some() => {
                    // The report prints this after the domU's name, untranslated.
                    let why = format!("is already running on {us}");
                    let domu = domu.clone();
                    candidates.nothing_to_do.push(SkippedDomu { domu, why });
                }
                None => {
                    let what = msg!("not migrated from here");
                    let see = OwnCommand::Where(domu).as_see();
                    candidates.block(domu, us, Objection::new(Check::Domu, what, see));
                }
            }
        }
        let sources = self.find_sources(searches, &mut candidates);
        for (source, choice) in self.check_migrations_back(sources, &mut candidates.planner)? {
            candidates.planner.add(&source, vec![choice]);
        }
        Ok(candidates)
    }

    /// Follows the trails, and returns the host that has each domU, with its view. All searches
    /// advance together, so that one request asks a host about all domUs whose trail is at it.
    fn find_sources(
        &self,
        mut searches: Vec<DomuSearch>,
        candidates: &mut Candidates,
    ) -> Vec<(HostName, DomuView)> {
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
            let wanted = round.iter().map(|(host, search)| (host, &search.domu));
            let peers = self.ask_about(wanted);
            for (host, mut search) in round {
                match targets::view_or_objection(&peers, &host, &search.domu) {
                    Ok(there) if !there.domains.is_empty() => {
                        sources.push((host, there));
                        continue;
                    }
                    Ok(there) => {
                        search.trail.follow(&there);
                        search.last_host = host;
                    }
                    Err(objection) => {
                        search.first_failed_host.get_or_insert((host, objection));
                    }
                }
                searches.push(search);
            }
        }
        sources
    }

    /// Checks the migration of each domU to this host. `sources` has the host that runs each domU,
    /// with its view. Returns each view with the domU's only choice of a target: this host,
    /// and the objections to it.
    fn check_migrations_back(
        &self,
        sources: Vec<(HostName, DomuView)>,
        planner: &mut Planner,
    ) -> Result<Vec<(DomuView, TargetOption)>, InspectError> {
        let (system, us) = (self.context.system, &self.here.host);
        // What the checks need beyond the views, such as the CPUID, is collected first, so that
        // each host is asked only once.
        let mut inquiries = Inquiries::default();
        let mut migrations = Vec::new();
        for (peer, source) in sources {
            let resources = self.request.resources_of(&source);
            let here = self
                .here
                .view(system, &source.domu, &resources, ViewPurpose::General)?;
            inquiries.add(&source, &here, &peer);
            migrations.push((source, here));
        }
        let connected_peer = None;
        let answers = inquiries.ask(system, us, connected_peer);
        let (transfer, now) = (self.request.flags.transfer(), Moment::from(system.now()));
        let mut checked = Vec::new();
        for (mut source, mut here) in migrations {
            answers.add_to_views(&mut source, &mut here);
            let is_reverse = true;
            let migration = Migration::planned(&source, us, is_reverse, transfer, now);
            let mut choice = planner.check_target(&source, &here, &migration);
            // The planner avoids a target that was emptied for a reboot. That does not apply to
            // this host: the command is typed here, so the domUs are wanted here.
            choice.drawbacks.may_go_down = false;
            // The source may refuse to send the domU at the request of this host.
            choice
                .objections
                .extend(precheck::refusal_to_send(&source, us));
            checked.push((source, choice));
        }
        Ok(checked)
    }
}

/// The advice for a domU that has left by `entry`, and is not where the state files say. If DRBD
/// shows that it runs nowhere, there is nothing to fetch, and its home starts it.
fn advice_if_gone(here: &DomuView, entry: &StateEntry) -> Advice {
    if here.seems_stopped_everywhere() && *entry.home_for(&here.host) == here.host {
        OwnCommand::Start(&here.domu).as_fix_if(msg!("it should run"))
    } else {
        reverse_advice(&here.domu)
    }
}

/// The advice to fetch a domU. A person decides, because the table of another host may have the
/// domU as its own too.
fn reverse_advice(domu: &DomuName) -> Advice {
    OwnCommand::Reverse(domu).as_fix_if(msg!("it should run here"))
}
