//! `xen-migrate status [ALL|DOMU…]`: a line for each domU, as this host sees it, and the problems
//! below.

pub mod check;
pub mod fleet;
mod notify;
pub mod survey;
pub mod where_is;

use crate::cli::status::{StatusArgs, StatusColumns};
use crate::core::advice::Advice;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::message::{Message, ToMessage};
use crate::core::migrate_tab;
use crate::core::names::{BadName, DomuName, HostName, join};
use crate::core::status_line::StatusLine;
use crate::core::status_notes::{Note, NoteKind};
use crate::core::table_cell::{Color, TableCell};
use crate::host::context::Context;
use crate::host::inspect::HostState;
use crate::host::maintenance;
use crate::migration::domu_status::{
    self, DomuStatus, faults, known_domus, look, not_found, stray_replicas, unconnected_hosts,
};
use crate::migration::session;
use crate::msg;
use crate::system::{SleepEnd, To};
use serde::Serialize;
use std::time::Duration;

#[derive(Debug, Serialize)]
struct StatusJson<'a> {
    version: u32,
    host: &'a str,
    toolstack: &'a str,
    domus: &'a [DomuStatus],
    faults: Vec<String>,
    unseen: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    maintenance: Option<&'a str>,
}

pub fn run(context: Context<'_>, args: &StatusArgs) -> CommandResult {
    loop {
        let mut problems = Problems::default();
        let ended = match args.fleet {
            true => fleet::run(context, args, &mut problems),
            false => here(context, args, &mut problems),
        };
        if let Some(program) = &args.notify {
            if let Err(failure) = &ended {
                problems.add("xen-migrate", failure.text.clone(), None);
            }
            notify::notify(context, program, &problems);
        }
        let exit = ended?;
        if !args.watch
            || context.sleep(Duration::from_secs(2)) == SleepEnd::Stopped
            || context.console.is_closed()
        {
            return Ok(exit);
        }
    }
}

/// For `--json`.
fn print_json(context: Context<'_>, report: &impl Serialize) -> Result<(), Failure> {
    let text = serde_json::to_string_pretty(report).map_err(|e| failed(e.to_string()))?;
    context.console.say(To::Machine, &text);
    Ok(())
}

/// Clears the terminal for `--watch`; without a terminal, separates the tables by an empty line.
fn begin_screen(context: Context<'_>, args: &StatusArgs) {
    if args.watch {
        let clear = match context.console.has_colors() {
            true => "\x1b[H\x1b[2J",
            false => "",
        };
        context.console.say(To::Out, clear);
    }
}

fn here(context: Context<'_>, args: &StatusArgs, problems: &mut Problems) -> CommandResult {
    let named = named(&args.domus)?;
    let all = named.is_empty();
    let (host_state, domus) = domu_status::at_rest(context, || -> Result<_, Failure> {
        let host_state = session::host_state(context)?.for_many(context.system);
        let names = match all {
            true => known_domus(context, &host_state),
            false => named.clone(),
        };
        let domus = names.iter().map(|domu| look(context, &host_state, domu));
        let domus = domus.collect::<Result<_, _>>()?;
        Ok((host_state, domus))
    })?;
    let maintenance = maintenance::mark(context.system);
    if args.json {
        let report = StatusJson {
            version: 1,
            host: host_state.host.as_str(),
            toolstack: host_state.toolstack.program(),
            domus: &domus,
            faults: table_errors(context, &host_state, None),
            unseen: &host_state.drbd.unseen,
            maintenance: maintenance.as_deref(),
        };
        print_json(context, &report)?;
    }
    let errors = table_errors(context, &host_state, (!all).then_some(&named));
    let (unknown, known): (Vec<_>, Vec<_>) = domus.iter().partition(|d| d.state == "unknown");
    for what in &host_state.drbd.unseen {
        problems.add(&host_state.host, Message::plain(what), None);
    }
    for domu in &known {
        problems.add_notes(&domu.domu, &domu.notes);
    }
    if all {
        problems.add_drbd(context, &host_state, &domus);
    }
    if !args.json {
        begin_screen(context, args);
        if all && host_state.table.missing {
            let what = msg!("No {}; showing what is running on DRBD.", migrate_tab::PATH);
            context.console.tell(To::Err, &what);
        }
        let lines: Vec<&StatusLine> = known.iter().map(|d| &d.line).collect();
        if !lines.is_empty() || unknown.is_empty() {
            show(context, args, &lines);
        }
        show_maintenance(context, &host_state.host, maintenance.as_deref());
        for error in &errors {
            context.console.say(To::Err, error);
        }
        problems.tell(context);
    }
    // Only for `--notify` and `--exit-code`: they were printed above, with the line in question.
    let first_lines = errors.iter().filter_map(|error| error.lines().next());
    for (place, what) in first_lines.filter_map(|line| line.split_once(": ")) {
        problems.add(place, Message::plain(what), None);
    }
    if let Some(domu) = unknown.first() {
        return Err(not_found(context, &host_state, &domu.domu));
    }
    Ok(match errors.is_empty() {
        true => problems.exit(args),
        false => Exit::Usage,
    })
}

/// The errors in migrate-tab.txt, each with its line; `of`: only those in the entries of these
/// domUs.
fn table_errors(
    context: Context<'_>,
    host_state: &HostState,
    of: Option<&[DomuName]>,
) -> Vec<String> {
    let faults = faults(context, host_state, of).into_iter();
    let text = &host_state.table.text;
    faults
        .map(|fault| fault.render(migrate_tab::PATH, text))
        .collect()
}

/// The domUs that were named, each once; none for `ALL`.
fn named(words: &[String]) -> Result<Vec<DomuName>, Failure> {
    let mut domus: Vec<DomuName> = Vec::new();
    for word in words.iter().filter(|word| *word != "ALL") {
        let bad = |bad: BadName| Failure::new(Exit::Usage, bad);
        let domu = word.parse().map_err(bad)?;
        if !domus.contains(&domu) {
            domus.push(domu);
        }
    }
    Ok(domus)
}

/// Prints the table. `--help` promises that its columns do not change.
fn show(context: Context<'_>, args: &StatusArgs, lines: &[&StatusLine]) {
    if args.output == Some(StatusColumns::Name) {
        let say = |line: &&StatusLine| context.console.say(To::Out, line.domu.as_str());
        return lines.iter().for_each(say);
    }
    if lines.is_empty() {
        return context.console.tell(To::Err, &msg!("No domUs here."));
    }
    let wide = args.output == Some(StatusColumns::Wide);
    let head = [
        msg!("DOMU"),
        msg!("STATE"),
        msg!("HOST"),
        msg!("HOME"),
        msg!("DRBD"),
    ];
    let more = [msg!("SINCE"), msg!("DISKS")].into_iter().filter(|_| wide);
    let head = head
        .into_iter()
        .chain(more)
        .map(|word| Color::Plain.cell(word));
    let mut rows: Vec<Vec<TableCell>> = vec![head.collect()];
    rows.retain(|_| !args.no_header);
    for line in lines {
        let mut row = vec![
            TableCell::plain(&line.domu),
            line.state.clone(),
            TableCell::or_dash(line.host.as_ref()),
            TableCell::or_dash(line.home.as_ref()),
            line.drbd.clone(),
        ];
        if wide {
            let disks = Some(line.disks.join(", ")).filter(|disks| !disks.is_empty());
            row.extend([
                TableCell::or_dash(line.since.as_ref()),
                TableCell::or_dash(disks),
            ]);
        }
        rows.push(row);
    }
    let colors = context.console.wants_colors(args.color.when);
    context.console.columns(&rows, colors, false);
}

fn show_maintenance(context: Context<'_>, host: &HostName, mark: Option<&str>) {
    if let Some(mark) = mark {
        context
            .console
            .tell(To::Err, &msg!("{} is {}.", host, mark));
    }
}

#[derive(Default)]
struct Problems(Vec<Problem>);

struct Problem {
    /// A host, a domU, or `DRBD`.
    about: String,
    what: Message,
    advice: Vec<Advice>,
}

impl Problems {
    fn add(
        &mut self,
        about: impl ToString,
        what: Message,
        advice: impl IntoIterator<Item = Advice>,
    ) {
        self.0.push(Problem {
            about: about.to_string(),
            what,
            advice: advice.into_iter().collect(),
        });
    }

    fn add_notes(&mut self, domu: &DomuName, notes: &[Note]) {
        for note in notes.iter().filter(|note| note.kind != NoteKind::Fact) {
            self.add(domu, note.what.clone(), note.advice.clone());
        }
    }

    /// Problems of resources that no domU has, and of hosts that several domUs have lost.
    fn add_drbd(&mut self, context: Context<'_>, host_state: &HostState, domus: &[DomuStatus]) {
        for split in stray_replicas(context, host_state, domus) {
            let recover = Advice::Fix("xen-migrate recover".to_string());
            self.add("DRBD", split.what, Some(recover));
        }
        for (host, disks) in unconnected_hosts(host_state, domus) {
            let what = msg!("not connected to {}: {}", host, join(disks, ", "));
            let see = msg!("All hosts: {}", "xen-migrate status --fleet");
            self.add("DRBD", what, Some(Advice::Do(see)));
        }
    }

    fn tell(&self, context: Context<'_>) {
        let console = context.console;
        if self.0.is_empty() {
            return;
        }
        console.say(To::Err, "");
        let is_away = |problem: &&Problem| {
            let reverse = format!("xen-migrate reverse {}", problem.about);
            problem
                .advice
                .iter()
                .any(|it| it.command() == Some(reverse.as_str()))
        };
        let many_are_away = self.0.iter().filter(is_away).count() > 1;
        for (n, problem) in self.0.iter().enumerate() {
            let about = &problem.about;
            // The same advice for several problems is printed below the last of them.
            let next = self.0.get(n + 1);
            let advice: &[Advice] = match next {
                _ if many_are_away && is_away(&problem) => &[],
                Some(next) if (&next.about, &next.advice) == (about, &problem.advice) => &[],
                _ => &problem.advice,
            };
            let indent = about.chars().count() + 2;
            let text = msg!("{}: {}", about, problem.what);
            console.advise(To::Err, &text, advice, indent);
        }
        if many_are_away {
            let home = msg!("they should run at home");
            let rebalance = Advice::If(home, "xen-migrate rebalance".to_string());
            console.tell(To::Err, &rebalance.to_message());
        }
        console.tell(
            To::Err,
            &match self.0.len() {
                1 => msg!("1 problem"),
                n => msg!("{} problems", n),
            },
        );
    }

    fn exit(&self, args: &StatusArgs) -> Exit {
        match args.exit_code && !self.0.is_empty() {
            true => Exit::Failed,
            false => Exit::Done,
        }
    }
}
