//! Warns of the hosts that have missed a `stop` or a `start`.
//!
//! Both commands leave a mark on each host of the domU, which says whether it is to be kept off. A
//! host without the newest mark may start a stopped domU, or keep a started one off. So the command
//! warns of such hosts, and says how to tell them. `recover` and `rebalance` also send the mark
//! again (`migration/recover/missed_marks.rs`).

use crate::core::fleet::model::Domu;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::host::context::Context;
use crate::host::placement::{FailedPlacementWrite, SaveError};
use crate::msg;
use crate::peer::PeerFault;
use crate::system::To;

/// Warns of each host that has not got the mark of `command`, a `stop` or a `start`: it did not
/// answer, or the write to it is among the `failed_writes`.
pub(super) fn warn_of_unnotified(
    context: Context<'_>,
    domu: &Domu<'_>,
    command: OwnCommand<'_>,
    failed_writes: &[FailedPlacementWrite],
) {
    let warn = |host: &HostName, why: Message, advice: Advice| {
        let what = match command {
            OwnCommand::Stop(_) => {
                msg!("Warning: {} was not told, and may start it: {}", host, why)
            }
            _ => msg!(
                "Warning: {} was not told, and may keep it off: {}",
                host,
                why
            ),
        };
        context.print_with_advice(To::Warning, &what, &[advice]);
    };
    let retry_later = |host: &HostName| command.as_fix_if(msg!("{} is reachable again", host));
    for (host, no_answer) in domu.relevant_unanswered_hosts() {
        warn(host, no_answer.describe_with_host(host), retry_later(host));
    }
    for FailedPlacementWrite { host, error, .. } in failed_writes {
        let lost_record = domu.on(host).and_then(|it| it.view?.lost_record.as_ref());
        let advice = match error {
            // `init --write` there also takes back the mark.
            _ if let Some(fix) = lost_record.and_then(|it| it.to_note().advice.pop()) => {
                fix.on(host)
            }
            // The host is reachable, and has refused the mark from this one. So the advice is to
            // type the command there.
            SaveError::OnPeer(error) if error.fault == PeerFault::Refused => {
                if !could_start_on(domu, host) {
                    continue;
                }
                command.as_fix().on(host)
            }
            _ => retry_later(host),
        };
        warn(host, error.message(), advice);
    }
}

/// False if the host is seen to have no config, or none of the domU's present disks.
fn could_start_on(domu: &Domu<'_>, host: &HostName) -> bool {
    let config = domu.on(host).and_then(|there| there.view?.config.known());
    let disks = &domu.here().disks;
    !config.is_some_and(Option::is_none)
        && (disks.is_empty() || disks.iter().any(|disk| disk.may_be_on(host)))
}
