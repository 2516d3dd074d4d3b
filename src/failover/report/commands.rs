//! Spells the failover commands that the report advises. They keep the options that the operator
//! has typed, so that they can be pasted.

use crate::cli::xen_migrate::FailoverArgs;
use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::fleet::Fleet;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName};
use crate::failover::whole_host::named_dead_hosts;
use crate::system::quoted;

/// The advice to fail one domU over by name, under this condition.
pub(super) fn failover_advice_if(
    args: &FailoverArgs,
    domu: &DomuName,
    condition: Message,
) -> Advice {
    Advice::If(condition, failover_command(args, domu))
}

/// The failover of one domU, with the options that were typed.
pub(super) fn failover_command(args: &FailoverArgs, domu: &DomuName) -> String {
    // If the operator has typed no `--dead`, the failover of one domU finds the dead host by
    // itself. A failover that has `--dead` adds no host to it but the one that last ran the domU.
    // That need not be the one of `--host`, so this is named too.
    let dead = match &args.host {
        Some(host) if !args.dead.is_empty() => named_dead_hosts(args, host),
        _ => Vec::new(),
    };
    let reason = typed_reason(args);
    let command = OwnCommand::Failover {
        domu,
        dead: &dead,
        reason: reason.as_deref(),
    };
    command.to_string()
}

/// `failover ALL --host DEAD`, with `also_dead` as the hosts of `--dead`, and with the `--except`
/// and the reason that were typed.
pub(crate) fn failover_all_command(
    args: &FailoverArgs,
    dead: &HostName,
    also_dead: &[HostName],
) -> String {
    let reason = typed_reason(args);
    let command = OwnCommand::FailoverAll {
        host: dead,
        dead: also_dead,
        except: &args.except,
        fleet: args.fleet,
        reason: reason.as_deref(),
    };
    command.to_string()
}

/// The advice that has another host do its part of this failover.
pub(super) fn failover_all_for(
    args: &FailoverArgs,
    dead: &HostName,
    fleet: &Fleet,
    host: &HostName,
) -> Advice {
    let args = FailoverArgs {
        fleet: fleet.accepts_commands(host),
        ..args.clone()
    };
    let command = Advice::Fix(failover_all_command(&args, dead, &args.dead));
    if args.fleet {
        command
    } else {
        command.on(host)
    }
}

/// The reason to repeat. That of `--power-off` is no word of the operator's, and would not be true
/// after a dry run, or of another host.
fn typed_reason(args: &FailoverArgs) -> Option<String> {
    (!args.power_off).then(|| quoted(args.reason.trim()))
}
