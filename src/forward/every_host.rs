//! Runs a command that only reads on every host, for `check --fleet` and `history --fleet`.
//!
//! The hosts run it side by side, and their output is shown in the order of their names. For
//! `check`, each gets the survey with which the hosts were found, and need not ask them all again.

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{RunVerb, run_here};
use crate::cli::status::CheckArgs;
use crate::core::inventory::Inventory;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::names::HostName;
use crate::host::context::Context;
use crate::host::store::history;
use crate::peer::{PeerError, RemoteHost, retry};
use crate::system::console::RedirectedConsole;
use crate::system::{CallError, Output, To};
use crate::{fleet, msg};

/// Each host logs in to its standbys, and sshd turns logins away when ten are under way.
const MAX_PARALLEL_HOSTS: usize = 8;

/// The hosts that run the command, and how it has ended on each so far.
pub(crate) struct EveryHost<'a> {
    context: Context<'a>,
    us: HostName,
    /// In the order of their names, so that the output is the same wherever it is asked for.
    hosts: Vec<HostName>,
    exits: Vec<Exit>,
    /// The inventories of all hosts that have answered.
    survey: Vec<Inventory>,
    run_verb: RunVerb,
}

/// The result of the command on each other host, until it is shown.
type Outputs = BTreeMap<HostName, Result<Output, CallError>>;

impl<'a> EveryHost<'a> {
    /// Finds all hosts. One that cannot run the command is named, and counts as unreachable.
    pub(crate) fn find(context: Context<'a>, run_verb: RunVerb) -> CommandResult<EveryHost<'a>> {
        let fleet = fleet::ask_all(context, &[])?;
        let us = fleet.here.host.clone();
        let mut hosts = vec![us.clone()];
        let mut left_out = Vec::new();
        for asked in fleet.others.iter().chain(&fleet.unrelated_hosts) {
            if let Err(no_answer) = &asked.answer
                && !fleet.has_answered(&asked.host)
            {
                left_out.push((&asked.host, no_answer.describe()));
            }
        }
        for there in fleet.inventories().into_iter().skip(1) {
            if there.accepts_commands {
                hosts.push(fleet.contact_name_of(&there.host).clone());
            } else {
                let setup = OwnCommand::SetupAll.as_fix_if(msg!("all hosts may trust each other"));
                let why = msg!("it accepts no commands from here\n  {}", setup);
                left_out.push((&there.host, why));
            }
        }
        for (host, why) in &left_out {
            context.err(msg!("{} is not included: {}", host, why));
        }
        hosts.sort();
        let exits = vec![Exit::Unreachable; left_out.len()];
        Ok(EveryHost {
            run_verb,
            context,
            us,
            hosts,
            exits,
            survey: fleet.inventories().into_iter().cloned().collect(),
        })
    }

    /// Shows the output of each host below its name.
    fn show(&mut self, words: &[String]) {
        let mut outputs = self.run_on_others(words);
        for host in &self.hosts {
            self.context.out(msg!("On {}:", host));
            let exit = self.finish(self.context, host, words, &mut outputs);
            self.exits.push(exit);
        }
    }

    /// What each host prints for these words with `--json`.
    pub(crate) fn reports<T: DeserializeOwned>(&mut self, words: &[String]) -> Vec<T> {
        let context = self.context;
        let words = [words, &["--json".to_string()]].concat();
        let mut outputs = self.run_on_others(&words);
        let mut reports = Vec::new();
        for host in &self.hosts {
            let printed = RefCell::new(String::new());
            let collect = |to: To, text: &str| match to {
                To::Machine => printed.borrow_mut().push_str(text),
                _ => context.console.say(To::Err, &format!("{host}: {text}")),
            };
            let console = &RedirectedConsole::new(context.console, &collect);
            let exit = self.finish(Context { console, ..context }, host, &words, &mut outputs);
            self.exits.push(exit);
            match serde_json::from_str(&printed.take()) {
                Ok(report) => reports.push(report),
                Err(_) => {
                    let why = msg!("it has sent no report");
                    context.err(msg!("{} is not included: {}", host, why));
                    self.exits.push(Exit::Unreachable);
                }
            }
        }
        reports
    }

    /// The exit code of the whole command. As in `check` on one host, an error outranks a host that
    /// is missing, and that outranks a warning.
    pub(crate) fn exit(&self) -> Exit {
        let rank = |exit: &Exit| match exit {
            Exit::Done => 0,
            Exit::Failed => 1,
            Exit::Unreachable => 2,
            _ => 3,
        };
        let worst = self.exits.iter().copied().max_by_key(rank);
        worst.unwrap_or(Exit::Done)
    }

    fn run_on_others(&self, words: &[String]) -> Outputs {
        let context = self.context;
        if context.should_stop() {
            return Outputs::new();
        }
        let needs_survey = words.first().is_some_and(|verb| verb == "check");
        let survey = needs_survey.then(|| serde_json::to_vec(&self.survey).unwrap_or_default());
        let mut others = self.hosts.clone();
        others.retain(|host| *host != self.us);
        let mut calls = Vec::new();
        for host in &others {
            let peer = RemoteHost::new(context.system, &self.us, host);
            let user = history::requester(context);
            calls.push(peer.reading_command_call(
                context.console,
                words.to_vec(),
                user,
                survey.as_deref(),
            ));
        }
        let outputs = retry::run_all(context.system, &calls, MAX_PARALLEL_HOSTS);
        others.into_iter().zip(outputs).collect()
    }

    /// Shows what the command has printed on another host, or runs it on this one.
    fn finish(
        &self,
        context: Context<'_>,
        host: &HostName,
        words: &[String],
        outputs: &mut Outputs,
    ) -> Exit {
        let result = if context.should_stop() {
            Err(failed(msg!("cancelled")))
        } else if let Some(output) = outputs.remove(host) {
            RemoteHost::new(context.system, &self.us, host)
                .show_finished_command(context.console, output)
                .map(Exit::from_code)
                .map_err(PeerError::into_failure_of_change)
        } else {
            let survey = &self.survey;
            run_here(Context { survey, ..context }, words, self.run_verb)
        };
        context.exit_of(result)
    }
}

/// Runs `check --fleet`.
pub(crate) fn check(context: Context<'_>, args: &CheckArgs, run_verb: RunVerb) -> CommandResult {
    let mut words = vec!["check".to_string()];
    if args.exit_code {
        words.push("--exit-code".to_string());
    }
    if args.verbose {
        words.push("--verbose".to_string());
    }
    let mut every_host = EveryHost::find(context, run_verb)?;
    if args.json {
        let reports: Vec<Value> = every_host.reports(&words);
        let all = json!({"version": 1, "host": every_host.us, "hosts": reports});
        context.console.say(To::Machine, &format!("{all:#}"));
    } else {
        every_host.show(&words);
    }
    Ok(every_host.exit())
}
