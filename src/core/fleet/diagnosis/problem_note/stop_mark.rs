//! The notes for the stop mark, which tells each host whether to keep a domU off.

use super::ProblemWording;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName};
use crate::msg;

impl ProblemWording<'_> {
    pub(super) fn running_but_kept_off(&self) -> Note {
        Note::new(
            msg!("running, but marked as stopped: nothing would start it again"),
            start_or_stop(&self.domu.name, self.on.host),
        )
    }

    pub(super) fn missed_stop(&self) -> Note {
        let what = msg!(
            "{} was not told of its stop, and may start it",
            self.on.host
        );
        let stop = OwnCommand::Stop(&self.domu.name).as_fix();
        Note::new(what, [stop.on(self.domu.host_to_tell_others_from())])
    }

    pub(super) fn missed_start(&self) -> Note {
        let domu = &self.domu.name;
        let start = OwnCommand::Start(domu);
        let what = msg!(
            "{} was not told of its start, and would keep it off in a failover",
            self.on.host
        );
        let repeat = if self.domu.current_host().is_some() {
            start.as_fix().on(self.domu.host_to_tell_others_from())
        } else {
            // Only in this case would the repeated command start the domU.
            let start = start.as_fix_if(msg!("it should run"));
            start.on(self.domu.host_to_stop_or_start_on())
        };
        Note::new(what, [repeat])
    }
}

/// Lets the operator say on `host` whether the domU should run or be off.
fn start_or_stop(domu: &DomuName, host: &HostName) -> Vec<Advice> {
    let start = OwnCommand::Start(domu).as_fix_if(msg!("it should run"));
    let stop = OwnCommand::Stop(domu).as_fix_if(msg!("it should be off"));
    vec![start.on(host), stop.on(host)]
}
