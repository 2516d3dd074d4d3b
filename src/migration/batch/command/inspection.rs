//! The step before the plan: recovers interrupted migrations, and sorts the selected domUs into
//! [`Candidates`] by whether they can migrate.
//!
//! A domU that cannot migrate is either *blocked* or *skipped*. A blocked one makes the run refuse
//! its plan, unless `--partial` is given. A skipped one holds up no other domU.

use crate::core::migration::precheck::Objection;
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::CommandResult;
use crate::core::report::names::DomuName;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::migration::batch::candidates::{Candidates, domu_blocked_by};
use crate::migration::batch::recover_first::Recovery;
use crate::migration::batch::run::BatchRun;
use crate::msg;

impl BatchRun<'_> {
    /// Recovers interrupted migrations, then inspects all domUs.
    ///
    /// While another process migrates a domU, its two hosts are not inspected at the same moment
    /// and can contradict each other. So objections count only if a second inspection confirms
    /// them.
    pub(super) fn recover_and_inspect(&mut self) -> CommandResult<(Recovery, Candidates)> {
        let (mut recovery, mut candidates) = self.recover_and_inspect_once()?;
        let all_can_migrate = candidates.skipped.is_empty()
            && candidates
                .plan_without(&self.tried_migrations)
                .can_migrate_all();
        // The second inspection recovers again, so it would repeat a recovery that has just failed.
        let has_recovery_failed = !recovery.blocked_domus.is_empty();
        if !all_can_migrate && !has_recovery_failed {
            // A refusal must not say "no changes made" if either pass has tried a recovery.
            let was_tried = recovery.was_tried;
            self.inspect_here()?;
            (recovery, candidates) = self.recover_and_inspect_once()?;
            recovery.was_tried |= was_tried;
        }
        // A domU whose recovery has failed is blocked, like one that has no host to go to.
        candidates.blocked_domus.append(&mut recovery.blocked_domus);
        // The notes of the recovery come first.
        candidates.notes.splice(0..0, recovery.notes.drain(..));
        Ok((recovery, candidates))
    }

    fn recover_and_inspect_once(&mut self) -> CommandResult<(Recovery, Candidates)> {
        let recovery = self.recover_interrupted(self.context);
        if recovery.found_interrupted && !self.request.is_dry_run() {
            self.inspect_here()?;
        }
        let mut domus = self.domus_to_migrate();
        domus.retain(|domu| !recovery.unrecovered_domus.contains(domu));
        // `reverse --evacuated` takes only the domUs that the shutdown has sent away.
        if self.request.is_reverse_evacuated {
            let is_evacuated = |entry| self.evacuated.is_away_by_shutdown(entry);
            let state_file = &self.here.state_file;
            domus.retain(|domu| state_file.state_entry(domu).is_some_and(is_evacuated));
        }
        let externally_managed = ExternallyManagedDomus::read(self.context.system);
        let (selected_but_managed, to_inspect): (Vec<DomuName>, Vec<DomuName>) = domus
            .into_iter()
            .partition(|domu| externally_managed.contains(domu));
        let mut candidates = self.inspect(&to_inspect)?;
        self.skip_given_up(&mut candidates);
        // A selected domU that Pacemaker or libvirt manages is skipped if it runs here. That
        // replaces any other reason for which it was skipped.
        candidates
            .skipped
            .retain(|it| !externally_managed.contains(&it.domu));
        for domu in &selected_but_managed {
            if self.here.has_domain(domu)
                && let Some((why, advice)) = externally_managed.short_refusal(domu)
            {
                let why = Objection::new(Check::Domu, why, advice);
                candidates.skip(domu, &self.here.host, why);
            }
        }
        Ok((recovery, candidates))
    }

    /// Skips the domUs that `--wait` has given up after their failures.
    fn skip_given_up(&self, candidates: &mut Candidates) {
        let skipped = &mut candidates.skipped;
        let requests = &mut candidates.planner.requests;
        for wanted in requests.extract_if(.., |wanted| self.given_up_domus.contains(&wanted.domu)) {
            let see = OwnCommand::History(&wanted.domu).as_see();
            let why = Objection::new(Check::Domu, msg!("failed, and not tried again"), see);
            skipped.push(domu_blocked_by(&wanted.domu, &self.here.host, why));
        }
    }
}
