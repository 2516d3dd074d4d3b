//! Checks each domU as if it were to migrate now: to every host of its entry, or back from where it
//! is.
//!
//! It reports what the migration itself would refuse ([`crate::core::migration::precheck`]). A peer
//! needs no table entry to send a domU back: its state file says where the domU came from.
//!
//! The results are added to `findings`. Each has a subject and a word for its kind, such as
//! `"drbd"`. A *partner* is a host of the domU's entry, or its home if it is visiting.
//!
//! This file checks the domU itself, and chooses the migration to check: [`partners`] has the way
//! out, and [`way_back`] the return. What both need is in [`both_ways`].

mod both_ways;
mod exposures;
mod partners;
mod way_back;

use crate::check::decide::{CheckedDomu, Findings, HostFacts};
use crate::core::config::migrate_tab;
use crate::core::fleet::diagnosis::{DomuProblem, InCheck, running_twice_warning};
use crate::core::fleet::model::{Domu, Location};
use crate::core::lifecycle::configs;
use crate::core::placement::{Home, HostRecords, Placement};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::{Finding, Subject};
use crate::core::report::names::HostName;
use crate::core::report::similar::did_you_mean;
use crate::core::storage::own_resource_advice;
use crate::core::view::{DomuView, network};
use crate::msg;
use std::ops::ControlFlow;

/// Checks each domU that `check` was asked about.
pub(crate) fn check_domus(facts: &HostFacts<'_>, findings: &mut Findings) {
    for checked in &facts.domus {
        if let Some(here) = facts.view_here(checked) {
            let there = facts.views_of_peers(checked);
            let check = DomuCheck {
                facts,
                checked,
                here,
                on_all_hosts: Domu::from_views(here, there).without_namesakes(),
            };
            check.run(findings);
        }
    }
}

/// The check of one domU.
struct DomuCheck<'a> {
    facts: &'a HostFacts<'a>,
    checked: &'a CheckedDomu,
    here: &'a DomuView,
    on_all_hosts: Domu<'a>,
}

impl DomuCheck<'_> {
    /// Checks its problems, its config, and then its next migration.
    fn run(&self, findings: &mut Findings) {
        let (domu, here) = (&self.checked.domu, self.here);
        self.check_exposures(findings);
        let problems = self.on_all_hosts.problems();
        if self.report_problems(&problems, findings).is_break() {
            return;
        }
        let running = self.on_all_hosts.current_host().and_then(|it| it.view);
        if let Some(running) = running.filter(|it| it.host != here.host)
            && let Some(blank) = both_ways::blank_target(running, here)
        {
            let about = Subject::Return(domu.clone(), running.host.clone());
            findings.0.push(both_ways::finding(&about, &blank));
            return;
        }
        findings.0.extend(self.warning_of_loss_at_restart());
        if let Some(running) = running {
            // A card without `mac=` gets a new address at each start.
            for note in network::cards_without_mac(running, here) {
                findings.warn(domu, "config", note.what, note.advice);
            }
        }
        let before = findings.0.len();
        self.check_next_migration(findings);
        if findings.0[before..].iter().any(Finding::is_fault) {
            return;
        }
        for found in &problems {
            if let Some(InCheck::WarnUnlessFault(code)) = found.problem.in_check() {
                let note = found.note(&here.host);
                findings.warn(domu, code, note.what, note.advice);
            }
        }
    }

    /// Reports those of the domU's problems that `check` shows as well as `status`. `Break`: one of
    /// them makes all further checks of the domU pointless.
    fn report_problems(
        &self,
        problems: &[DomuProblem],
        findings: &mut Findings,
    ) -> ControlFlow<()> {
        let (domu, us) = (&self.checked.domu, &self.here.host);
        for problem in problems {
            let note = problem.note(us);
            match problem.problem.in_check() {
                Some(InCheck::Warn(code)) => findings.warn(domu, code, note.what, note.advice),
                Some(InCheck::Fault(code)) => findings.fault(domu, code, note.what, note.advice),
                Some(InCheck::OwnFault(code)) if problem.host == *us => {
                    findings.fault(domu, code, note.what, note.advice);
                }
                Some(InCheck::LastFault(code)) => {
                    findings.fault(domu, code, note.what, note.advice);
                    return ControlFlow::Break(());
                }
                Some(InCheck::OwnFault(_) | InCheck::WarnUnlessFault(_)) | None => {}
            }
        }
        ControlFlow::Continue(())
    }

    /// Checks the migration that fits where the domU is: the return if it runs on another host, and
    /// otherwise the migration to each partner. If there is none to check, it reports why.
    fn check_next_migration(&self, findings: &mut Findings) {
        let (checked, domu) = (self.checked, &self.checked.domu);
        // The domU runs on another host, so its next migration is the return.
        if self.here.domains.is_empty()
            && let Some(there) = self.running_view()
        {
            return self.check_return(there, findings);
        }
        // This host only has the disks of another host's domU, so there is no migration to check.
        if let Some(host) = self.on_all_hosts.primary_host_if_standby() {
            findings.ok(domu, "domu", msg!("running on {}", host));
            return;
        }
        if checked.partners.is_empty() {
            return self.check_without_valid_entry(findings);
        }
        // An entry for a domU of which no host knows anything may have a mistyped name.
        if let Some(line) = checked.table_line
            && self.on_all_hosts.location == Location::NotFound
            && !self.on_all_hosts.is_kept_off()
        {
            let path = migrate_tab::PATH;
            let what = msg!("{}:{}: no domU or config named \"{}\"", path, line, domu);
            let advice = did_you_mean(domu.as_str(), &self.facts.known_domu_names);
            findings.fault(Subject::File("table"), "table", what, advice);
            return;
        }
        self.check_migrations(findings);
    }

    /// Checks a domU that has no valid entry in the table, and so no migration to check.
    fn check_without_valid_entry(&self, findings: &mut Findings) {
        let (domu, here) = (&self.checked.domu, self.here);
        // The domU may run here on a StandAlone disk. The peer cannot see that, and may have
        // started it too. With a valid entry, the checks of the migration report such a disk.
        if let Some(warning) = running_twice_warning(here) {
            findings.fault(domu, "drbd", warning.what, [Advice::compare_sides()]);
        }
        // The table has an entry, but with an error. That is reported with the faults of the table.
        if self.checked.table_line.is_some() {
            return;
        }
        if let Some(takeover) = self.facts.here.taken_over.get(domu) {
            let what = match &takeover.home {
                Some(home) => msg!("taken over from {}", home),
                None => msg!("taken over; its home is unknown"),
            };
            findings.ok(domu, "domu", what);
            return;
        }
        // It was started here, and `migrate ALL` sends it home.
        if let Home::On(home) = Placement::resolve(&[HostRecords::of(here)]).home {
            findings.ok(domu, "domu", msg!("its home is {}", home));
            return;
        }
        if let Some(why) = here.why_tied_to_this_host() {
            findings.warn(domu, "disks", why, [own_resource_advice()]);
            return;
        }
        let path = migrate_tab::PATH;
        let what = msg!("no entry in {}, so migrate ALL leaves it here", path);
        let advice = OwnCommand::InitWrite.as_fix_if(msg!("no other host lists it"));
        findings.warn(domu, "table", what, [advice]);
    }

    /// The warning for a running domU that has disks, network cards or memory that its config here
    /// lacks.
    fn warning_of_loss_at_restart(&self) -> Option<Finding> {
        let (here, running) = (self.here, self.running_view()?);
        // The view has the path of the config, and the inventory has its DRBD resources.
        let config = here.config.found()?;
        let resources = &self.facts.here.config(&here.domu)?.resources;
        let lost = configs::lost_at_next_start(running, here, resources)?;
        let what = msg!(
            "a restart or a failover would lose what it has now: {}",
            lost
        );
        let advice = Advice::Do(msg!("Correct {} on {}.", config.path, here.host));
        let note = Note::new(what, [advice]);
        Some(Finding::warning(&here.domu, "config", note))
    }

    /// The view of the first host that runs the domU.
    fn running_view(&self) -> Option<&DomuView> {
        let mut hosts = self.on_all_hosts.hosts.iter();
        hosts.find(|on| on.running_domain().is_some())?.view
    }
}

impl HostFacts<'_> {
    pub(super) fn view_here(&self, checked: &CheckedDomu) -> Option<&DomuView> {
        self.here.health.as_deref()?.view_of(&checked.domu)
    }

    /// The view of a domU on a host. `None`: the host did not answer.
    pub(super) fn view_on(&self, host: &HostName, checked: &CheckedDomu) -> Option<&DomuView> {
        self.answer(host)?.health.view_of(&checked.domu)
    }

    /// Whether no domU can return from that host. That is a finding about the host.
    fn has_reverse_ssh_error(&self, host: &HostName) -> bool {
        let peer = self.answer(host);
        peer.is_some_and(|it| it.health.reverse_ssh_error.is_some())
    }

    fn views_of_peers(&self, checked: &CheckedDomu) -> impl Iterator<Item = &DomuView> {
        let hosts = self.peer_answers.iter().map(|asked| &asked.host);
        hosts.filter_map(|host| self.view_on(host, checked))
    }
}
