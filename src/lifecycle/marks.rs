//! Handles the hosts that have missed a `stop` or a `start`.
//!
//! Both commands leave a mark on each host of the domU, which says whether it is to be kept off. A
//! host without the newest mark may start a stopped domU, or keep a started one off. So the command
//! warns of such hosts, and the mark is sent again later.

use crate::cli::common::Verbosity;
use crate::core::fleet::model::{Domu, Fleet};
use crate::core::lifecycle::events::{PlacementEvent, changes};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::host::context::Context;
use crate::host::placement::{self, FailedPlacementWrite, SaveError};
use crate::migration::verbosity::VerbosityFilter;
use crate::peer::PeerFault;
use crate::system::To;
use crate::{fleet, msg};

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
        let lost_notes = domu
            .on(host)
            .and_then(|it| it.snapshot?.lost_notes.as_ref());
        let advice = match error {
            // `init --write` there also takes back the mark.
            _ if let Some(fix) = lost_notes.and_then(|it| it.to_note().advice.pop()) => {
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
    let config = domu
        .on(host)
        .and_then(|there| there.snapshot?.config.known());
    let disks = &domu.here().disks;
    !config.is_some_and(Option::is_none)
        && (disks.is_empty() || disks.iter().any(|disk| disk.may_be_on(host)))
}

/// Sends the marks of this host to the hosts that have missed a `stop` or a `start`, because they
/// were down. With `only`, it does so for that domU alone.
pub(crate) fn resend_missed(context: Context<'_>, only: Option<&DomuName>, verbosity: Verbosity) {
    let mut marked_domus = placement::marks(context.system).into_keys();
    let has_mark_to_send = marked_domus.any(|domu| only.is_none_or(|only| *only == domu));
    if !has_mark_to_send || context.should_stop() {
        return;
    }
    // Without a name, the hosts are asked about all domUs.
    let names = Vec::from_iter(only.cloned());
    let Ok(fleet) = fleet::ask_all(context, &names) else {
        return;
    };
    let console = VerbosityFilter {
        console: context.console,
        verbosity,
    };
    resend_missed_in_fleet(context.with_console(&console), &fleet);
}

/// Like [`resend_missed`], with hosts that were asked already. It prints the result for each host
/// that is sent a mark, and returns whether any has taken one.
pub(crate) fn resend_missed_in_fleet(context: Context<'_>, fleet: &Fleet) -> bool {
    let mut has_told_any = false;
    for domu in fleet.domus_named(fleet.here.marks.keys()) {
        // If this host has the newest mark, the change has a write for each host that missed it.
        let change = changes(&domu, PlacementEvent::MarksCompared);
        // Any write that fails gives only a warning here.
        let failed_writes = match placement::save(context.system, &change) {
            Ok(failed_optional_writes) => failed_optional_writes,
            Err(failed_required_write) => vec![*failed_required_write],
        };
        for host in change.writes.iter().map(|write| &write.host) {
            if let Some(failed) = failed_writes.iter().find(|failed| failed.host == *host) {
                context.warn(msg!("Warning: {}", failed.error.message()));
                continue;
            }
            has_told_any = true;
            if domu.is_kept_off() {
                context.out(msg!("{} now keeps {} off.", host, domu.name));
            } else {
                context.out(msg!("{} no longer keeps {} off.", host, domu.name));
            }
        }
    }
    has_told_any
}
