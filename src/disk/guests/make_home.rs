//! `xen-migrate migrate DOMU HOST --make-home`.

use super::{do_tasks, print_tasks, unfinished};
use crate::cli::disk::DiskConsent;
use crate::core::disk::guests::{SurveyedGuest, home};
use crate::core::disk::plan::refusal;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::history::Operation;
use crate::disk::hosts::DiskHosts;
use crate::disk::request::named_host;
use crate::disk::serve::DiskOrder;
use crate::disk::{HostSearch, is_agreed, unchanged};
use crate::host::context::Context;
use crate::host::store::history::HistoryRecorder;
use crate::msg;

/// `migrate` brings the running domU to the host.
pub(crate) fn run(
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

fn change_files(hosts: &mut DiskHosts<'_>, domu: &DomuName, to: &HostName) -> CommandResult {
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
    hosts.tell(to, &DiskOrder::SendLists)?;
    hosts
        .context
        .out(msg!("The home of {} is now {}.", domu, to));
    Ok(Exit::Done)
}
