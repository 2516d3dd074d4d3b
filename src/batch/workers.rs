//! Runs a plan: one process for each migration, several at a time.

use crate::batch::progress::BatchProgress;
use crate::batch::request::BatchRequest;
use crate::batch::run::Run;
use crate::core::batch::{Move, Plan};
use crate::core::event::Event;
use crate::core::exit::Exit;
use crate::core::migration::precheck::Check;
use crate::msg;
use crate::system::WorkerEvent;

impl Run<'_> {
    /// Runs the plan until all of it is done or the time of `--deadline` is over. A migration that
    /// fails does not stop the others, but nothing more migrates to a target that is unreachable.
    pub fn run_plan(&mut self, plan: &Plan, progress: &mut BatchProgress<'_>) {
        let (context, request) = (self.context, self.request);
        for planned in &plan.moves {
            progress.result.forget(&planned.domu);
            self.tried
                .insert((planned.domu.clone(), planned.to.clone()));
        }
        let mut queues = plan.queues(request.selection().jobs);
        // The indices in `plan.moves`, in the order of the workers.
        let mut begun: Vec<usize> = Vec::new();
        let mut on_event = |event: WorkerEvent<'_>| match event {
            WorkerEvent::Free => {
                if context.stopping() {
                    queues.give_up_all();
                    return None;
                }
                let next = queues.begin()?;
                let planned = &plan.moves[next];
                progress.begin(planned);
                begun.push(next);
                Some(self.command_line(planned))
            }
            WorkerEvent::Line { who, to, line } => {
                if matches!(Event::of_line(line), Some(Event::Handed { .. })) {
                    queues.ended(begun[who]);
                }
                progress.line(&plan.moves[begun[who]], to, line);
                None
            }
            WorkerEvent::Ended { who, code } => {
                let planned = &plan.moves[begun[who]];
                queues.ended(begun[who]);
                // A killed process leaves its row in the state file, and `recover` decides by that.
                let exit = code.map_or(Exit::Undecided, Exit::of_code);
                progress.ended(planned, exit, code.is_none());
                if exit == Exit::Unreachable && matches!(request, BatchRequest::Migrate(_)) {
                    queues.give_up(planned.target);
                }
                let result = &mut progress.result;
                result.ends.push((planned.domu.clone(), exit));
                if matches!(exit, Exit::Unreachable | Exit::Refused) {
                    result.again.push(planned.domu.clone());
                }
                None
            }
        };
        context.system.run_workers(&mut on_event);
        progress.clear();
        let result = &mut progress.result;
        for planned in &plan.moves {
            let has_ended = result.ends.iter().any(|(domu, _)| *domu == planned.domu);
            if !has_ended {
                result.not_begun.push(planned.domu.clone());
                result.again.push(planned.domu.clone());
            }
        }
    }

    /// Announces and runs a plan for domUs that an earlier one has left here.
    pub fn run_further_plan(&mut self, plan: &Plan, progress: &mut BatchProgress<'_>) {
        for m in &plan.moves {
            self.context.warn(msg!("{}: trying {}", m.domu, m.to));
        }
        progress.expect_more(plan.moves.len());
        self.run_plan(plan, progress);
    }

    /// The command of a worker: the same that a person could type for this domU.
    fn command_line(&self, planned: &Move) -> Vec<String> {
        let (context, request) = (self.context, self.request);
        let domu = planned.domu.as_str();
        let mut words = ["xen-migrate", request.verb(), domu, "--json"]
            .map(String::from)
            .to_vec();
        if context.events.is_none() && !context.console.language().is_english() {
            words.push("--french".to_string());
        }
        let mut option = |name: &str, value: String| words.extend([name.to_string(), value]);
        if let Some(until) = context.until {
            let left = until.saturating_sub(context.system.clock()).as_secs();
            option("--deadline", format!("{}s", left.max(1)));
        }
        if let BatchRequest::Migrate(args) = request {
            option("--to", planned.to.to_string());
            if args.shutdown {
                option("--ignore", Check::Config.to_string());
            }
            for check in &args.how.ignore {
                option("--ignore", check.to_string());
            }
        }
        words.extend(context.common_options());
        words
    }
}
