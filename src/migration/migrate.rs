//! `xen-migrate migrate DOMU`: to the host that the table lists.

use crate::cli::xen_migrate::MigrateFlags;
use crate::core::advice::Advice;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::file_error::Fault;
use crate::core::fleet::twice_warning;
use crate::core::migrate_options;
use crate::core::migrate_tab::{self, Table};
use crate::core::names::DomuName;
use crate::core::status_file::MigrationState;
use crate::fleet;
use crate::host::context::Context;
use crate::host::observe::inspect;
use crate::host::observe::inspect::Purpose;
use crate::host::store::{domu_lock, status_file};
use crate::migration::{self, session};
use crate::msg;
use crate::system::{System, To};

pub(crate) fn run(context: Context<'_>, domu: &DomuName, how: &MigrateFlags) -> CommandResult {
    let system = context.system;
    let table = crate::host::store::migrate_tab::read(system)?;
    tell_faults(context, &table, domu);
    let Some(entry) = table.entry(domu) else {
        return Err(not_in_table(context, &session::host_state(context)?, domu));
    };
    let us = crate::host::observe::hostname::host(system)?;
    let status_file = status_file::read(system, &us)?;
    // If the domU was migrated before, that host is asked about it, even if it is not the first in
    // the table.
    let row = status_file.row(domu);
    let row = row.filter(|row| row.state == MigrationState::Away);
    let away = row.and_then(|row| entry.hosts.iter().find(|host| host.same_host(&row.host)));
    let to = away.unwrap_or(&entry.hosts[0]).clone();
    let send = || {
        let mut session = migration::session_to(context, &us, domu, &to)?;
        let seen = session.look_at_both()?;
        let options = migrate_options::check(seen.0.toolstack, &entry.options).map_err(|bad| {
            let column = entry.columns.get(bad.place).copied().unwrap_or(1);
            let fault = Fault::new(entry.line, column, bad.to_string(), "");
            Failure::new(Exit::Usage, fault.render(migrate_tab::PATH, &table.text))
        })?;
        migration::send_seen(session, seen, &to, &options, how)
    };
    send().map_err(|failure| {
        let refused = matches!(failure.exit, Exit::Refused | Exit::Unreachable);
        match entry.hosts.iter().find(|next| **next != to) {
            Some(next) if refused => failure.advise(Advice::Do(msg!(
                "Another host in its entry: xen-migrate migrate {} {}",
                domu,
                next
            ))),
            _ => failure,
        }
    })
}

/// Prints the errors in the domU's own entry, and the number of other entries with errors.
pub(crate) fn tell_faults(context: Context<'_>, table: &Table, domu: &DomuName) {
    for fault in table.faults_of(domu) {
        let text = fault.render(migrate_tab::PATH, &table.text);
        context.console.say(To::Err, &text);
    }
    tell_others(context, table.faults_of_others(domu));
}

/// Prints the number of other entries with errors.
pub(crate) fn tell_others(context: Context<'_>, count: usize) {
    if count > 0 {
        let text = msg!(
            "Warning: {} has errors in other entries ({}); see xen-migrate check",
            migrate_tab::PATH,
            count
        );
        context.warn(text.clone());
    }
}

fn not_in_table(context: Context<'_>, host_state: &inspect::HostState, domu: &DomuName) -> Failure {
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
    let row = host_state.status_file.row(domu);
    if let Some(row) = row.filter(|r| r.state == MigrationState::Visiting) {
        let home = row.home.as_ref().unwrap_or(&row.host);
        let advice = Advice::Fix(format!("xen-migrate reverse {domu}")).on(home);
        return usage(msg!("{} is visiting; its home is {}.", domu, home)).advise(advice);
    }
    // While the domU is on its way home, no second one may be started from a new entry.
    if let Some(row) = row.filter(|r| r.state.in_flight()) {
        return match context.system.lock_holder(&domu_lock::lock_name(domu)) {
            Some(holder) => session::locked(domu, &holder),
            None => session::interrupted(row),
        };
    }
    if !host_state.domains.iter().any(|d| d.name == domu.as_str()) {
        return fleet::not_found(context, host_state, domu);
    }
    let snapshot = host_state.snapshot(context.system, domu, &[], Purpose::Sending);
    if let Some(note) = snapshot.ok().and_then(|snapshot| twice_warning(&snapshot)) {
        return session::note_as_failure(Exit::Usage, domu, note);
    }
    no_entry(context.system, host_state, domu)
}

/// The failure of a command for a domU without an entry in the table.
pub(crate) fn no_entry(
    system: &dyn System,
    host_state: &inspect::HostState,
    domu: &DomuName,
) -> Failure {
    let what = if host_state.table.missing {
        msg!("There is no {}.", migrate_tab::PATH)
    } else {
        msg!("{} has no entry in {}.", domu, migrate_tab::PATH)
    };
    Failure::new(Exit::Usage, what)
        .advise(add_entry(system, host_state, domu))
        .advise(Advice::If(
            msg!("its home is another host"),
            "xen-migrate rebalance".to_string(),
        ))
}

/// How to get an entry for the domU. `init` writes one only for a domU that runs here.
pub(crate) fn add_entry(
    system: &dyn System,
    host_state: &inspect::HostState,
    domu: &DomuName,
) -> Advice {
    if host_state.has_domain(domu) {
        let init = "xen-migrate init --write".to_string();
        return Advice::If(msg!("its home is here"), init);
    }
    Advice::Do(match fleet::elsewhere(system, host_state, domu) {
        Some(host) => msg!(
            "It is running on {}. If its home is here, add a line: {}",
            host,
            format!("{domu} {host} --live")
        ),
        None => msg!("If its home is here, add a line: {} PEER --live", domu),
    })
}
