//! Reads and sets the cap of a domain, with `xl sched-credit2` or `xl sched-credit`.

use super::query_checked;
use super::{XenError, run_checked};
use crate::core::pause::cap::Scheduler;
use crate::core::report::xen::Toolstack;
use crate::system::{Call, Look, Query, System};

/// The message of `xl` for a pool with another scheduler (`xl_sched.c`, `sched_domain_get`).
const OTHER_SCHEDULER: &str = "libxl_domain_sched_params_get returned";

/// The command that shows the parameters of the domain `id`. With more arguments, it sets them.
fn sched_call(scheduler: Scheduler, id: u32) -> Query {
    let command = match scheduler {
        Scheduler::Credit2 => "sched-credit2",
        Scheduler::Credit => "sched-credit",
    };
    Query::new("xl", [command, "-d", &id.to_string()])
}

/// The scheduler of the domain's CPU pool, and its cap. `None`: `xl` says that the pool has neither
/// of the two. Both commands are tried, because each fails for any scheduler but its own.
pub(crate) fn scheduler_and_cap(
    system: &dyn Look,
    id: u32,
) -> Result<Option<(Scheduler, u32)>, XenError> {
    for scheduler in [Scheduler::Credit2, Scheduler::Credit] {
        match cap(system, scheduler, id) {
            Ok(cap) => return Ok(Some((scheduler, cap))),
            Err(why) if why.to_string().contains(OTHER_SCHEDULER) => {}
            Err(why) => return Err(why),
        }
    }
    Ok(None)
}

/// The cap of the domain `id`, in percent of one CPU; 0 is none. Fails under another scheduler.
pub(crate) fn cap(system: &dyn Look, scheduler: Scheduler, id: u32) -> Result<u32, XenError> {
    let call = sched_call(scheduler, id);
    let output = query_checked(system, Toolstack::Xl, &call)?;
    parse(&output.stdout).ok_or_else(|| XenError::Unclear(format!("{call}: shows no cap")))
}

/// Parses the cap from a heading and a line for the domain (`xl_sched.c`). It is the last column.
/// `None` if that has another heading: before Xen 4.10, credit2 has no caps.
fn parse(text: &str) -> Option<u32> {
    let mut lines = text.lines();
    let (heading, domain_line) = (lines.next()?, lines.next()?);
    if heading.split_whitespace().last() != Some("Cap") {
        return None;
    }
    domain_line.split_whitespace().last()?.parse().ok()
}

/// Sets the cap, in percent of one CPU. 0 removes it.
pub(crate) fn set_cap(
    system: &dyn System,
    scheduler: Scheduler,
    id: u32,
    cap: u32,
) -> Result<(), XenError> {
    let mut call = Call::from(sched_call(scheduler, id));
    call.args.extend(["-c".to_string(), cap.to_string()]);
    // A command that sets a cap dies with this process. Otherwise it could take effect after
    // another process has cleaned up, and leave the domU slowed. One that removes a cap may go on.
    call.dies_with_parent = cap != 0;
    run_checked(system, Toolstack::Xl, &call).map(drop)
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn a_weight_is_not_taken_for_a_cap() {
        let with_cap = "Name      ID Weight  Cap\nweb        5    256   40\n";
        assert_eq!(parse(with_cap), Some(40));
        assert_eq!(parse("Name      ID Weight\nweb        5    256\n"), None);
        assert_eq!(parse("Name      ID Weight  Cap\n"), None);
    }
}
