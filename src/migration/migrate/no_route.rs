//! Tells the operator why `migrate` has no host to send a domU to, and how to get it an entry in
//! the table if that is what it lacks.

use crate::core::config::migrate_tab;
use crate::core::fleet::diagnosis::running_twice_warning;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::names::DomuName;
use crate::core::storage::own_resource_advice;
use crate::core::stored::state_file::MigrationState;
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, ViewPurpose};
use crate::host::store::domu_lock;
use crate::migration::session;
use crate::msg;
use crate::system::System;

/// The failure for a domU that has no route, with the most specific reason that can be found.
pub(crate) fn no_route_failure(
    context: Context<'_>,
    host_state: &HostState,
    domu: &DomuName,
) -> Failure {
    let usage = |text| Failure::new(Exit::Usage, text);
    if let Some(line) = host_state.table.faulty_line(domu) {
        let path = migrate_tab::PATH;
        return usage(msg!(
            "The entry of {} has an error ({}:{}).",
            domu,
            path,
            line
        ));
    }
    let entry = host_state.state_file.state_entry(domu);
    if let Some(entry) = entry.filter(|entry| entry.state == MigrationState::Visiting) {
        let home = entry.home.as_ref().unwrap_or(&entry.host);
        let advice = OwnCommand::Migrate { domu, to: home }.as_fix_if(msg!("it should go home"));
        return usage(msg!("{} is visiting; its home is {}.", domu, home)).with_advice(advice);
    }
    // The domU is migrating, perhaps to its home. It must not get the advice below to add a table
    // entry, because with that entry it could be started here a second time.
    if let Some(entry) = entry.filter(|entry| entry.state.is_in_flight()) {
        return match context.system.lock_holder(&domu_lock::lock_name(domu)) {
            Some(holder) => session::locked_failure(domu, &holder),
            None => {
                let here = host_state.view(context.system, domu, &[], ViewPurpose::General);
                session::unfinished_migration_failure(entry, here.as_ref().ok())
            }
        };
    }
    if !host_state.domains.iter().any(|d| d.name == domu.as_str()) {
        return fleet::domu_not_found(context, host_state, domu);
    }
    // The domU is here. An entry would not help if it may be running twice, or if a disk ties it to
    // this host.
    let view = host_state.view(context.system, domu, &[], ViewPurpose::Sending);
    if let Ok(view) = view {
        let only_here = view.why_tied_to_this_host();
        let only_here = only_here.map(|why| Note::new(why, [own_resource_advice()]));
        if let Some(note) = running_twice_warning(&view).or(only_here) {
            return Failure::with_subject(Exit::Usage, domu, note);
        }
    }
    no_entry_failure(context.system, host_state, domu)
}

/// The failure of a command for a domU without an entry in the table.
pub(crate) fn no_entry_failure(
    system: &dyn System,
    host_state: &HostState,
    domu: &DomuName,
) -> Failure {
    let what = if host_state.table.is_missing {
        msg!("There is no {}.", migrate_tab::PATH)
    } else {
        msg!("{} has no entry in {}.", domu, migrate_tab::PATH)
    };
    Failure::new(Exit::Usage, what)
        .with_advice(advice_to_add_entry(system, host_state, domu))
        .with_advice(OwnCommand::Rebalance.as_fix_if(msg!("its home is another host")))
}

/// How to get an entry for the domU. `init` writes one only for a domU that runs here.
fn advice_to_add_entry(system: &dyn System, host_state: &HostState, domu: &DomuName) -> Advice {
    if host_state.has_domain(domu) {
        return OwnCommand::InitWrite.as_fix_if(msg!("its home is here"));
    }
    Advice::Do(match fleet::other_host_of_domu(system, host_state, domu) {
        Some(host) => msg!(
            "It is running on {}. If its home is here, add a line: {}",
            host,
            format!("{domu} {host} --live")
        ),
        None => msg!("If its home is here, add a line: {} PEER --live", domu),
    })
}
