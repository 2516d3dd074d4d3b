//! The options with which the peer is asked to migrate the domU to this host.
//!
//! They come from the command line and from the domU's table entry on this host. The options of
//! that entry were written for migrating the domU away, and serve for its way back too.

use crate::core::config::migrate_options;
use crate::core::host_facts::contact::Ability;
use crate::core::pause::MaxPause;
use crate::core::snapshot::DomuSnapshot;
use crate::core::words::advice::Advice;
use crate::core::words::check::Check;
use crate::core::words::command::OwnCommand;
use crate::core::words::names::DomuName;
use crate::host::context::Context;
use crate::host::observe::inspect::HostState;
use crate::migration::wire;
use crate::msg;

/// The words that are sent to the peer, as far as its version knows them: the toolstack's options,
/// `--max-pause`, and the checks to ignore. A typed `--max-pause` overrides the table's.
pub(super) fn for_live_migration(
    context: Context<'_>,
    host_state: &HostState,
    there: &DomuSnapshot,
    ignored: &[Check],
    typed_max_pause: Option<MaxPause>,
) -> Vec<String> {
    let domu = &there.domu;
    let (mut words, max_pause_of_entry) = options_of_table_entry(context, host_state, domu);
    let max_pause = typed_max_pause.or(max_pause_of_entry);
    if there.capabilities().supports(Ability::MaxPause) {
        words.extend(max_pause.map(MaxPause::argument));
    } else if max_pause.and_then(MaxPause::limit).is_some() {
        wire::warn_of_older_version(context, &there.host, "max-pause");
    }
    if there.capabilities().supports(Ability::IgnoreOnReverse) {
        words.extend(ignored.iter().copied().map(migrate_options::ignore_option));
        return words;
    }
    // An older version cannot be told to ignore a check. For the CPU check that needs no warning,
    // because it does not compare CPUs.
    if let Some(check) = ignored.iter().find(|check| **check != Check::Cpu) {
        let to = &host_state.host;
        let command = format!("{} --ignore {check}", OwnCommand::Migrate { domu, to });
        context.warn(msg!(
            "Warning: the xen-migrate of {} is too old for reverse --ignore.\n  {}",
            there.host,
            Advice::If(msg!("it refuses"), command).on(&there.host)
        ));
    }
    words
}

/// The options for the toolstack, and the `--max-pause`, from the domU's table entry.
///
/// A peer accepts only some of the toolstack's options from another host. If the entry has any
/// other, the toolstack's default options take the place of them all.
fn options_of_table_entry(
    context: Context<'_>,
    host_state: &HostState,
    domu: &DomuName,
) -> (Vec<String>, Option<MaxPause>) {
    let toolstack = host_state.toolstack;
    let Some(entry) = host_state.table.entry(domu) else {
        return (migrate_options::default_options(toolstack), None);
    };
    // This is the check that the peer will make when it gets the options.
    let bad = match migrate_options::check_from_peer(toolstack, &entry.options) {
        Ok(checked) => return (checked.words, checked.max_pause),
        Err(bad) => bad,
    };
    // An option that is valid for a migration from here is no mistake, and gets no warning.
    let is_valid_here = migrate_options::check(toolstack, &entry.options).is_ok();
    if is_valid_here {
        context.step(msg!("options of the entry are ignored: {}", bad));
    } else {
        context.warn(msg!("Warning: options of the entry are ignored: {}", bad));
    }
    // `--max-pause` still applies. The failed check has not returned it, so it is looked up alone.
    let written = migrate_options::written_max_pause(&entry.options);
    let max_pause = written.and_then(|time| time.parse().ok());
    (migrate_options::default_options(toolstack), max_pause)
}
