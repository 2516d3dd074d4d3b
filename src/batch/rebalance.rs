//! `xen-migrate rebalance`: migrates every domU to its home, from whichever host it is run on.

use crate::cli::xen_migrate::RebalanceArgs;
use crate::core::advice::Note;
use crate::core::command::OwnCommand;
use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::fleet::{Domu, Location, Problem, Reach};
use crate::core::migration::{Migration, precheck};
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::Moment;
use crate::fleet::{self, KnownNames};
use crate::host::context::Context;
use crate::host::observe::conflicts::ClusterDomus;
use crate::host::observe::inspect::Purpose;
use crate::lifecycle::marks;
use crate::migration::reverse;
use crate::migration::{recover, session, verbosity};
use crate::msg;
use crate::peer::RemoteHost;
use crate::system::To;
use crate::system::console::Redirected;
use std::cell::RefCell;

/// A domU that runs on another host than its home.
struct Visitor {
    domu: DomuName,
    host: HostName,
    home: HostName,
}

pub(crate) fn run(context: Context<'_>, args: &RebalanceArgs) -> CommandResult {
    verbosity::with(context, args.verbosity, &|context| rebalance(context, args))
}

fn rebalance(context: Context<'_>, args: &RebalanceArgs) -> CommandResult {
    let fleet = fleet::ask_all(context, &[])?;
    let us = &fleet.here.host;
    fleet::check_except(context, &args.except, KnownNames::InFleet(&fleet), |domu| {
        away_from_home(&fleet.domu(domu)).is_some()
    })?;
    if !args.dry_run {
        marks::repeat_in(context, &fleet);
    }
    let mut exits: Vec<Exit> = Vec::new();
    for (host, no_answer) in fleet.missing() {
        let text = msg!("{}: {}", host, no_answer.in_words());
        let advice = no_answer.advice.as_slice();
        context.console.advise(To::Err, &text, advice, 2);
        exits.push(Exit::Unreachable);
    }
    let cluster = ClusterDomus::read(context.system);
    let mut visitors: Vec<Visitor> = Vec::new();
    for domu in fleet.domus() {
        let obstacles = obstacles(context, &domu, us);
        if obstacles.is_empty() && !args.except.contains(&domu.name) {
            visitors.extend(visitor(context, &cluster, &domu));
        }
        exits.extend(obstacles);
    }
    if visitors.is_empty() {
        let is_open = |exit: &Exit| matches!(exit, Exit::Undecided | Exit::Refused);
        if !exits.iter().any(is_open) {
            context.out(msg!("Nothing to migrate."));
        }
        return Ok(recover::of_several(&exits));
    }
    if args.dry_run {
        for visitor in &visitors {
            exits.push(forecast(context, us, visitor).unwrap_or_else(|failure| {
                context.err(msg!("{}: {}", visitor.domu, failure.text));
                failure.exit
            }));
        }
        context.out(msg!("No changes made (dry run)."));
        return Ok(recover::of_several(&exits));
    }
    if !args.yes {
        context.confirm(&msg!("Migrate them? [y/N]"))?;
    }
    for Visitor { domu, home, .. } in &visitors {
        if context.stopping() {
            exits.push(Exit::Failed);
            break;
        }
        exits.push(
            bring_home(context, us, domu, home).unwrap_or_else(|failure| {
                context.err(msg!("{}: {}", domu, failure.text));
                failure.exit
            }),
        );
    }
    Ok(recover::of_several(&exits))
}

/// Prints the problems for which `reverse` would refuse the domU, and returns their exit codes.
fn obstacles(context: Context<'_>, domu: &Domu<'_>, us: &HostName) -> Vec<Exit> {
    let mut exits = Vec::new();
    for found in domu.problems() {
        let problem = &found.problem;
        if problem.is_running_twice() || matches!(problem, Problem::TwoHomes(..)) {
            exits.push(Exit::Undecided);
        } else if problem.is_for_recover() {
            exits.push(Exit::Refused);
        } else {
            continue;
        }
        session::tell_note(context, &domu.name, &found.note(us));
    }
    exits
}

/// Its host and its home, if it runs on another host than its home and both answer.
fn away_from_home<'a>(domu: &Domu<'a>) -> Option<(&'a HostName, &'a HostName)> {
    let Location::On(host, domain) = domu.location else {
        return None;
    };
    let home = domu.home()?;
    let is_away = domain.state.executes() && !home.same_host(host);
    (is_away && domu.reach(home) == Reach::Answered).then_some((host, home))
}

/// Prints where a domU will migrate, if it is away from its home.
fn visitor(context: Context<'_>, cluster: &ClusterDomus, domu: &Domu<'_>) -> Option<Visitor> {
    let (host, home) = away_from_home(domu)?;
    if let Some((why, advice)) = cluster.refusal(&domu.name) {
        context.console.advise(To::Out, &why, &[advice], 2);
        return None;
    }
    context.out(msg!("{}: {} -> {}", domu.name, host, home));
    Some(Visitor {
        domu: domu.name.clone(),
        host: host.clone(),
        home: home.clone(),
    })
}

/// Makes the checks that the migration would make.
fn forecast(context: Context<'_>, us: &HostName, visitor: &Visitor) -> CommandResult {
    let Visitor { domu, host, home } = visitor;
    let system = context.system;
    let look = |host: &HostName, known: &[ResourceName]| -> CommandResult<DomuSnapshot> {
        if host.same_host(us) {
            let host_state = session::host_state(context)?;
            return Ok(host_state.snapshot(system, domu, known, Purpose::General)?);
        }
        Ok(RemoteHost::new(system, us, host).look(domu, known)?)
    };
    let source = look(host, &[])?;
    let target = look(home, &Vec::from_iter(source.resources().cloned()))?;
    let migration = Migration {
        home: Some(home.clone()),
        ..Migration::to(home, Moment::from(system.now()))
    };
    let mut objections = precheck::objections(&source, Some(&target), &migration, &[]);
    objections.extend(precheck::would_not_send(&source, home));
    for objection in &objections {
        let note = Note::new(
            objection.seen.clone(),
            [objection.advice.clone().on(host).read_on(us)],
        );
        session::tell_note(context, domu, &note);
    }
    Ok(if objections.is_empty() {
        Exit::Done
    } else {
        Exit::Refused
    })
}

/// Migrates a domU to its home. If that is another host, that host runs `xen-migrate reverse`.
fn bring_home(
    context: Context<'_>,
    us: &HostName,
    domu: &DomuName,
    home: &HostName,
) -> CommandResult {
    if home.same_host(us) {
        return reverse::without_options(context, domu);
    }
    let said: RefCell<Vec<String>> = RefCell::default();
    let say = |to, line: &str| match to {
        To::Progress { .. } => context.console.say(to, line),
        _ => said.borrow_mut().push(line.to_string()),
    };
    let console = Redirected::new(context.console, &say);
    match RemoteHost::new(context.system, us, home).reverse(&console, domu) {
        Ok(code) => {
            let to = if code == 0 { To::Out } else { To::Err };
            let said = said.borrow();
            for line in said.iter() {
                context.console.say(to, line);
            }
            Ok(Exit::of_code(code))
        }
        // An older version, which does not know this request.
        Err(error) if error.is_unknown_request() => {
            let text = msg!("{} has an older xen-migrate.", home);
            Err(Failure::new(Exit::Refused, text).advise(OwnCommand::Reverse(domu).fix().on(home)))
        }
        Err(error) => Err(error.into()),
    }
}
