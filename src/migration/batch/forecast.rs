//! `rebalance --dry-run`: foresees whether the domUs that are away could migrate home.
//!
//! The migrations are checked in their order, each with the memory that the earlier ones leave.

use crate::core::batch::planner::Planner;
use crate::core::batch::{BlockedDomu, TargetOption};
use crate::core::migration::{Migration, precheck};
use crate::core::report::advice::Note;
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::state_file::Moment;
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::host::observe::inspect::ViewPurpose;
use crate::host::remember::inspect_host;
use crate::migration::session;
use crate::msg;
use crate::peer::RemoteHost;

/// A domU that runs on another host than its home.
pub(crate) struct Visitor {
    pub domu: DomuName,
    pub host: HostName,
    pub home: HostName,
}

/// Prints what speaks against migrating these domUs home, and returns an exit code for each.
pub(crate) fn check_migrations_home(
    context: Context<'_>,
    us: &HostName,
    visitors: &[Visitor],
) -> Vec<Exit> {
    let mut planner = Planner::default();
    let mut exits = Vec::new();

    let mut inspected = Vec::new();
    for visitor in visitors {
        match inspect_both_hosts(context, us, visitor) {
            Ok((source, target)) => {
                let home = check_home(context, &mut planner, &visitor.home, &source, &target);
                inspected.push((visitor, source, home));
            }
            Err(failure) => {
                context.err(msg!("{}: {}", visitor.domu, failure.text()));
                exits.push(failure.exit);
            }
        }
    }

    // A host can have visitors while its own domUs are away. The visitors leave first, so their
    // memory is free for the domUs that come home.
    for (visitor, source, home) in inspected {
        match planner.add_if_it_fits(&source, vec![home]) {
            Ok(()) => {
                exits.push(Exit::Done);
                planner.count_memory_as_freed(&source);
            }
            Err(blocked) => {
                print_objections(context, us, visitor, &blocked);
                exits.push(Exit::Refused);
            }
        }
    }
    exits
}

/// Inspects the domU's current host and its home. Either of them may be this host, or neither.
fn inspect_both_hosts(
    context: Context<'_>,
    us: &HostName,
    visitor: &Visitor,
) -> CommandResult<(DomuView, DomuView)> {
    let (system, domu) = (context.system, &visitor.domu);
    // The view also shows the resources in `known`, even if that host's config lacks them.
    let inspect = |host: &HostName, known: &[ResourceName]| -> CommandResult<DomuView> {
        if host == us {
            let host_state = inspect_host(context)?;
            return Ok(host_state.view(system, domu, known, ViewPurpose::General)?);
        }
        Ok(RemoteHost::new(system, us, host).inspect(domu, known)?)
    };
    let source = inspect(&visitor.host, &[])?;
    let resources: Vec<ResourceName> = source.resources().cloned().collect();
    let target = inspect(&visitor.home, &resources)?;
    Ok((source, target))
}

/// Checks the home as the target of the migration.
fn check_home(
    context: Context<'_>,
    planner: &mut Planner,
    home: &HostName,
    source: &DomuView,
    target: &DomuView,
) -> TargetOption {
    let migration = Migration {
        home: Some(home.clone()),
        ..Migration::to(home, Moment::from(context.system.now()))
    };
    let mut home_as_target = planner.check_target(source, target, &migration);
    // `rebalance` has the home run `reverse`. So the source must also be willing to send the domU
    // when the home asks for it, which the checks of a migration do not cover.
    let refusal_of_source = precheck::refusal_to_send(source, home);
    home_as_target.objections.extend(refusal_of_source);
    home_as_target
}

fn print_objections(context: Context<'_>, us: &HostName, visitor: &Visitor, blocked: &BlockedDomu) {
    let by_target = blocked.objections.iter();
    for objection in by_target.flat_map(|(_target, objections)| objections) {
        // The advice of a check is meant for the source. Name that host, unless it is this one.
        let advice = objection.advice.clone().on(&visitor.host).as_seen_from(us);
        let note = Note::new(objection.what.clone(), [advice]);
        session::print_note(context, &visitor.domu, &note);
    }
}
