//! Turns a parsed command line into a [`TypedCommand`]: its text, the domUs that it names, and what
//! it wants to do with them. If the operator has typed it on the wrong host, the advice can then
//! repeat it for the right one.

use crate::cli::lifecycle::RestartArgs;
use crate::cli::xen_drbd_auto::XenDrbdAutoVerb;
use crate::cli::xen_migrate::XenMigrateVerb;
use crate::core::command_forwarding::{CommandIntent, TypedCommand};
use crate::core::report::names::{DomuName, join};
use crate::system::quoted;

/// A command of `xen-migrate` as it was typed, with the program's plain name first.
///
/// `None` for a verb that takes no domU, and for the
/// forms that programs use, such as `--json`: finding the right host would make them wait for other
/// hosts.
pub(crate) fn of_xen_migrate(verb: &XenMigrateVerb, argv: &[String]) -> Option<TypedCommand> {
    let (intent, domus) = intent_of_xen_migrate(verb)?;
    command(intent, domus, argv)
}

/// The same for `xen-drbd-auto`.
pub(crate) fn of_xen_drbd_auto(verb: &XenDrbdAutoVerb, argv: &[String]) -> Option<TypedCommand> {
    let (intent, domus) = intent_of_xen_drbd_auto(verb)?;
    command(intent, domus, argv)
}

fn command(intent: CommandIntent, domus: Vec<DomuName>, argv: &[String]) -> Option<TypedCommand> {
    let (program, args) = argv.split_first()?;
    let quoted_args = join(args.iter().map(|word| quoted(word)), " ");
    Some(TypedCommand {
        line: format!("{program} {quoted_args}"),
        intent,
        domus,
    })
}

/// What a verb of `xen-migrate` wants, and the domUs that it names. The intent only decides which
/// host is advised. For `NeedsRunningDomain` that is preferably the one that runs the domU, and for
/// `NeedsTableEntry` its home.
fn intent_of_xen_migrate(verb: &XenMigrateVerb) -> Option<(CommandIntent, Vec<DomuName>)> {
    // The argument of `selected_domus` is what `ALL` stands for. Only named domUs are wanted here.
    Some(match verb {
        XenMigrateVerb::Migrate(args) if !args.which.json => {
            (CommandIntent::Migrate, args.which.selected_domus([]))
        }
        XenMigrateVerb::Reverse(args) if !args.which.json => {
            (CommandIntent::Reverse, args.which.selected_domus([]))
        }
        XenMigrateVerb::Stop(args) | XenMigrateVerb::Restart(RestartArgs { stop: args, .. }) => {
            (CommandIntent::NeedsRunningDomain, args.domus.clone())
        }
        XenMigrateVerb::Start(args) => (CommandIntent::Start, args.domus.clone()),
        XenMigrateVerb::Recover(args) => (
            CommandIntent::NeedsTableEntry,
            vec![args.named_domu()?.clone()],
        ),
        XenMigrateVerb::History(args) if !args.json => {
            (CommandIntent::NeedsTableEntry, vec![args.domu.clone()?])
        }
        XenMigrateVerb::Status(args) if !args.json && args.output.is_none() => (
            CommandIntent::NeedsRunningDomain,
            valid_domu_names(&args.domus),
        ),
        XenMigrateVerb::Check(args) if !args.json && args.output.is_none() => (
            CommandIntent::NeedsTableEntry,
            valid_domu_names(&args.domus),
        ),
        XenMigrateVerb::Failover(args) => {
            (CommandIntent::Failover, vec![args.which.name()?.clone()])
        }
        _ => return None,
    })
}

fn intent_of_xen_drbd_auto(verb: &XenDrbdAutoVerb) -> Option<(CommandIntent, Vec<DomuName>)> {
    match verb {
        XenDrbdAutoVerb::Start {
            domu: Some(domu), ..
        } => Some((CommandIntent::Start, vec![domu.clone()])),
        XenDrbdAutoVerb::Explain { domu } => {
            Some((CommandIntent::NeedsTableEntry, vec![domu.clone()]))
        }
        _ => None,
    }
}

/// The words that are names of domUs. The command itself deals with `ALL`, and reports a bad name.
fn valid_domu_names(words: &[String]) -> Vec<DomuName> {
    words.iter().filter_map(|word| word.parse().ok()).collect()
}
