//! `rebalance --dry-run`: makes the checks of each migration, and plans them together as `migrate ALL`
//! does, which adds up their memory.

use crate::batch::candidates::request;
use crate::core::advice::Note;
use crate::core::batch::{Choice, PlacementRequest, Plan, Target};
use crate::core::exit::{CommandResult, Exit};
use crate::core::migration::precheck::Objection;
use crate::core::migration::{Migration, precheck};
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::Moment;
use crate::host::context::Context;
use crate::host::observe::inspect::Purpose;
use crate::migration::session;
use crate::msg;
use crate::peer::RemoteHost;

/// A domU that runs on another host than its home.
pub(super) struct Visitor {
    pub domu: DomuName,
    pub host: HostName,
    pub home: HostName,
}

/// A domU on its host and on its home.
struct WayHome {
    source: DomuSnapshot,
    target: DomuSnapshot,
}

/// Prints what speaks against these migrations, and returns the exit codes for that.
pub(super) fn of_all(context: Context<'_>, us: &HostName, visitors: &[Visitor]) -> Vec<Exit> {
    let (mut exits, mut possible) = (Vec::new(), Vec::new());
    for visitor in visitors {
        let way = match inspect(context, us, visitor) {
            Ok(way) => way,
            Err(failure) => {
                context.err(msg!("{}: {}", visitor.domu, failure.text));
                exits.push(failure.exit);
                continue;
            }
        };
        let objections = objections(context, visitor, &way);
        if objections.is_empty() {
            exits.push(Exit::Done);
            possible.push(way);
        } else {
            print(context, us, visitor, &objections);
            exits.push(Exit::Refused);
        }
    }
    let plan = plan(&possible);
    for visitor in visitors {
        let left = plan.left.iter().filter(|left| left.domu == visitor.domu);
        for (_, objections) in left.flat_map(|left| &left.objections) {
            print(context, us, visitor, objections);
            exits.push(Exit::Refused);
        }
    }
    exits
}

fn inspect(context: Context<'_>, us: &HostName, visitor: &Visitor) -> CommandResult<WayHome> {
    let (system, domu) = (context.system, &visitor.domu);
    let inspect = |host: &HostName, known: &[ResourceName]| -> CommandResult<DomuSnapshot> {
        if host.same_host(us) {
            let host_state = session::host_state(context)?;
            return Ok(host_state.snapshot(system, domu, known, Purpose::General)?);
        }
        Ok(RemoteHost::new(system, us, host).inspect(domu, known)?)
    };
    let source = inspect(&visitor.host, &[])?;
    let target = inspect(&visitor.home, &Vec::from_iter(source.resources().cloned()))?;
    Ok(WayHome { source, target })
}

/// The objections to this migration, if it were the only one.
fn objections(context: Context<'_>, visitor: &Visitor, way: &WayHome) -> Vec<Objection> {
    let home = &visitor.home;
    let migration = Migration {
        home: Some(home.clone()),
        ..Migration::to(home, Moment::from(context.system.now()))
    };
    let mut objections = precheck::objections(&way.source, Some(&way.target), &migration, &[]);
    objections.extend(precheck::would_not_send(&way.source, home));
    objections
}

/// Plans migrations that are each possible alone.
fn plan(ways: &[WayHome]) -> Plan {
    let mut targets: Vec<Target> = Vec::new();
    let mut requests: Vec<PlacementRequest> = Vec::new();
    for WayHome { source, target } in ways {
        let known = targets.iter().position(|it| it.host == target.host);
        let index = known.unwrap_or(targets.len());
        if known.is_none() {
            // The visitors of that host may leave first.
            let leaving = ways.iter().filter(|way| way.source.host == target.host);
            let freed: u64 = leaving.map(|way| way.source.memory_needed()).sum();
            targets.push(Target {
                host: target.host.clone(),
                free: Some(target.memory_available() + freed),
            });
        }
        let home = Choice {
            host: target.host.clone(),
            target: index,
            objections: Vec::new(),
            steps: Vec::new(),
        };
        let ignored = precheck::ignored_checks(target, Some(source), &[]);
        requests.push(request(
            source,
            source.memory_needed(),
            vec![home],
            &ignored,
        ));
    }
    Plan::make(&requests, &targets)
}

fn print(context: Context<'_>, us: &HostName, visitor: &Visitor, objections: &[Objection]) {
    for objection in objections {
        let advice = objection.advice.clone().on(&visitor.host).read_on(us);
        let note = Note::new(objection.what.clone(), [advice]);
        session::print_note(context, &visitor.domu, &note);
    }
}
