//! `xen-migrate migrate DOMU HOST --make-home`: makes one of a guest's standbys its home.
//!
//! 1. The changes to the files are planned by [`home`] and printed, and the operator is asked.
//! 2. If the guest runs on another host, an ordinary migration brings it to the new home. If that
//!    fails, the home stays as it is.
//! 3. The hosts are surveyed again, because the migration has changed their records. Then the files
//!    are changed.

use super::tasks::{do_tasks, print_tasks};
use crate::admin::disk::request::named_host;
use crate::admin::engine::command::{HostSearch, is_agreed};
use crate::admin::engine::decide::guest::SurveyedGuest;
use crate::admin::engine::decide::refusal::refusal;
use crate::admin::engine::failure::unchanged;
use crate::admin::engine::guest_orders::unfinished;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::AdminOrder;
use crate::admin::guest::decide::home;
use crate::cli::disk::DiskConsent;
use crate::cli::migrate::{DomuArgument, MigrateArgs};
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::history::Operation;
use crate::forward::{RunVerb, pass_on};
use crate::host::context::Context;
use crate::host::store::history::HistoryRecorder;
use crate::msg;

/// Reads the domU and the host from the arguments, and passes the other options on to the
/// migration.
pub(crate) fn run(context: Context<'_>, args: &MigrateArgs, run_verb: RunVerb) -> CommandResult {
    let named = match (&args.which.words[..], &args.to) {
        ([DomuArgument::Domu(domu)], Some(to)) => Some((domu, to.clone())),
        ([DomuArgument::Domu(domu), DomuArgument::Domu(to)], None) => {
            Some(domu).zip(to.as_str().parse().ok())
        }
        _ => None,
    };
    let Some((domu, to)) = named else {
        return Err(Failure::new(
            Exit::Usage,
            msg!("--make-home needs one domU and one host."),
        ));
    };
    let mut how = args.how.clone();
    how.wire = args.which.wire.into();
    let mut words = vec![
        "migrate".to_string(),
        domu.to_string(),
        format!("--to={to}"),
    ];
    words.extend(how.arguments());
    let deadline = args.which.deadline.map(humantime::format_duration);
    words.extend(deadline.map(|time| format!("--deadline={time}")));
    let consent = DiskConsent {
        dry_run: how.dry_run,
        yes: args.yes,
    };
    change_home(context, domu, &to, consent, &|| {
        pass_on::run_anywhere(context, &words, run_verb)
    })
}

/// `migrate` brings the running domU to the new home.
fn change_home(
    context: Context<'_>,
    domu: &DomuName,
    to: &HostName,
    consent: DiskConsent,
    migrate: &dyn Fn() -> CommandResult,
) -> CommandResult {
    let command = format!("xen-migrate migrate {domu} {to} --make-home");
    let search = HostSearch {
        named: std::slice::from_ref(to),
        ..HostSearch::for_domus(None)
    };
    search.run(context, &command, |hosts| {
        let survey = &hosts.survey;
        let to = &named_host(to, survey).map_err(unchanged)?.host.clone();
        let guest = SurveyedGuest::to_change(domu, survey).map_err(unchanged)?;
        let tasks = home::tasks(&guest, to, survey)
            .map_err(refusal)
            .map_err(unchanged)?;
        let source = guest.runner().filter(|it| *it != to).cloned();
        context.out(msg!("Make {} the home of {}:", to, domu));
        if let Some(source) = &source {
            context.out(msg!("  migrate it from {}", source));
        }
        print_tasks(hosts, &tasks);
        if !is_agreed(context, consent, source.is_some() || !tasks.is_empty())? {
            return Ok(Exit::Done);
        }
        if source.is_some() {
            match migrate()? {
                Exit::Done => {}
                exit => return Ok(exit),
            }
        }
        let history = HistoryRecorder::begin(context, Operation::MakeHome, domu).with_target(to);
        history.end_with(
            change_files(hosts, domu, to).map_err(|failure| unfinished(&failure, domu, &command)),
        )
    })
}

fn change_files(hosts: &mut AdminHosts<'_>, domu: &DomuName, to: &HostName) -> CommandResult {
    let its_hosts = SurveyedGuest::of(domu, &hosts.survey).replica_hosts();
    hosts.refresh(&its_hosts, true)?;
    let guest = SurveyedGuest::to_change(domu, &hosts.survey)?;
    if let Some(runner) = guest.runner().filter(|it| *it != to) {
        return Err(failed(msg!("{} is already running on {}.", domu, runner)));
    }
    do_tasks(
        hosts,
        domu,
        &home::tasks(&guest, to, &hosts.survey).map_err(refusal)?,
    )?;
    // The former home has given up its config, and needs a copy as a standby.
    hosts.tell(to, &AdminOrder::SendLists)?;
    hosts
        .context
        .out(msg!("The home of {} is now {}.", domu, to));
    Ok(Exit::Done)
}
