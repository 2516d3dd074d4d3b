//! Runs a command that only reads on every host, for `check --fleet` and `history --fleet`.

use std::cell::RefCell;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::pass_on::{exit_of, run_here};
use crate::cli::status::CheckArgs;
use crate::core::command::OwnCommand;
use crate::core::contact::{Ability, Release};
use crate::core::exit::{CommandResult, Exit, failed};
use crate::core::names::HostName;
use crate::host::context::Context;
use crate::system::To;
use crate::system::console::RedirectedConsole;
use crate::{fleet, msg};

/// The hosts that run the command, and how it has ended on each so far.
pub(super) struct EveryHost<'a> {
    context: Context<'a>,
    us: HostName,
    /// In the order of their names, so that the output is the same wherever it is asked for.
    hosts: Vec<HostName>,
    exits: Vec<Exit>,
}

impl<'a> EveryHost<'a> {
    /// Finds all hosts. One that cannot run the command is named, and counts as unreachable.
    pub(super) fn find(context: Context<'a>) -> CommandResult<EveryHost<'a>> {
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
            if !Release::from_version(&there.version).supports(Ability::MorePassedCommands) {
                left_out.push((
                    &there.host,
                    msg!("it has an older xen-migrate; upgrade it first"),
                ));
            } else if there.accepts_commands {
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
            context,
            us,
            hosts,
            exits,
        })
    }

    /// Shows the output of each host below its name.
    fn show(&mut self, words: &[String]) {
        for host in &self.hosts {
            self.context.out(msg!("On {}:", host));
            self.exits.push(self.run_on(self.context, host, words));
        }
    }

    /// What each host prints for these words with `--json`.
    pub(super) fn reports<T: DeserializeOwned>(&mut self, words: &[String]) -> Vec<T> {
        let context = self.context;
        let words = [words, &["--json".to_string()]].concat();
        let mut reports = Vec::new();
        for host in &self.hosts {
            let printed = RefCell::new(String::new());
            let collect = |to: To, text: &str| match to {
                To::Machine => printed.borrow_mut().push_str(text),
                _ => context.console.say(To::Err, &format!("{host}: {text}")),
            };
            let console = &RedirectedConsole::new(context.console, &collect);
            self.exits
                .push(self.run_on(Context { console, ..context }, host, &words));
            match serde_json::from_str(&printed.take()) {
                Ok(report) => reports.push(report),
                Err(_) => {
                    context.err(msg!(
                        "{} is not included: {}",
                        host,
                        msg!("it has sent no report")
                    ));
                    self.exits.push(Exit::Unreachable);
                }
            }
        }
        reports
    }

    /// The exit code of the whole command. As in `check` on one host, an error outranks a host that
    /// is missing, and that outranks a warning.
    pub(super) fn exit(&self) -> Exit {
        let rank = |exit: &Exit| match exit {
            Exit::Done => 0,
            Exit::Failed => 1,
            Exit::Unreachable => 2,
            _ => 3,
        };
        self.exits
            .iter()
            .copied()
            .max_by_key(rank)
            .unwrap_or(Exit::Done)
    }

    fn run_on(&self, context: Context<'_>, host: &HostName, words: &[String]) -> Exit {
        let result = if context.should_stop() {
            Err(failed(msg!("cancelled")))
        } else if *host == self.us {
            run_here(context, words)
        } else {
            fleet::pass_command(context, &self.us, host, words.to_vec())
        };
        exit_of(context, result)
    }
}

/// Runs `check --fleet`.
pub(super) fn check(context: Context<'_>, args: &CheckArgs) -> CommandResult {
    let mut words = vec!["check".to_string()];
    if args.exit_code {
        words.push("--exit-code".to_string());
    }
    if args.verbose {
        words.push("--verbose".to_string());
    }
    let mut every_host = EveryHost::find(context)?;
    if args.json {
        let reports: Vec<Value> = every_host.reports(&words);
        let all = json!({"version": 1, "host": every_host.us, "hosts": reports});
        context.console.say(To::Machine, &format!("{all:#}"));
    } else {
        every_host.show(&words);
    }
    Ok(every_host.exit())
}
