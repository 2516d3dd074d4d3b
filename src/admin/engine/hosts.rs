//! Finds the hosts, gives them orders, and keeps the [`Survey`] of them.
//!
//! 1. [`AdminHosts::find`] inspects this host, and then in rounds all hosts that an answer has
//!    named. So a command also reaches hosts that this one does not know. A host that fails to
//!    answer is recorded as missing, and each verb decides whether it can do without it.
//! 2. [`AdminHosts::order`] gives an order: directly on this host, and over root's login on
//!    another.
//! 3. The survey does not follow those changes by itself. [`AdminHosts::refresh`] inspects hosts
//!    again.

use super::order::{AdminAnswer, AdminOrder};
use super::serve;
use crate::admin::engine::decide::job::{DiskJob, DiskStep, DiskTask};
use crate::admin::engine::decide::survey::{HostDisks, MissingHost, Survey};
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, add_missing};
use crate::host::context::Context;
use crate::host::store::history::{self, NO_REQUESTER};
use crate::peer::root_login::RootLogin;
use crate::peer::root_program::{
    FirstContact, first_steps, is_silence, own_call, read_report, step_call, step_call_here,
};
use crate::peer::ssh::SshFailure;
use crate::peer::{printable, retry};
use crate::system::{Call, CallError, Output, To};
use crate::{migration, msg};
use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

/// The search asks no more hosts than this.
const MAX_HOSTS: usize = 100;

/// The limit for a `start` or `stop`. A guest has five minutes to shut down, and Xen can take
/// longer yet to free its memory.
const VERB_TIME_LIMIT: Duration = Duration::from_mins(30);

/// What the operator sees of a verb that has succeeded. A failure is always shown.
#[derive(Clone, Copy)]
pub(crate) enum Shown {
    All,
    Warnings,
    Nothing,
}

pub(crate) struct AdminHosts<'a> {
    pub context: Context<'a>,
    pub survey: Survey,
    /// The command needs all that the hosts have of their domUs.
    with_records: bool,
    /// The login to each other host that has answered, and the path of its `xen-migrate`.
    logins: BTreeMap<HostName, (RootLogin<'a>, String)>,
}

impl<'a> AdminHosts<'a> {
    /// Inspects this host, those that are `named`, their peers, and so on.
    pub(crate) fn find(
        context: Context<'a>,
        named: &[HostName],
        program: Option<&String>,
        with_records: bool,
    ) -> CommandResult<Self> {
        let order = AdminOrder::Inspect {
            with_domus: true,
            with_records,
        };
        let here = facts_in(serve::perform(context, &order)).map_err(failed)?;
        let mut names = vec![here.host.clone()];
        add_missing(&mut names, named.iter().chain(&here.peers).cloned());
        let mut hosts = AdminHosts {
            context,
            survey: Survey::default(),
            with_records,
            logins: BTreeMap::new(),
        };
        hosts.survey.hosts.push(here);

        let mut asked = 1;
        while asked < names.len().min(MAX_HOSTS) {
            migration::fail_if_cancelled(context)?;
            let next = names[asked..names.len().min(MAX_HOSTS)].to_vec();
            asked += next.len();
            let contacts = first_steps(
                context.system,
                context.console,
                hosts.us(),
                &next,
                program,
                &order,
            );
            for (name, contact) in next.into_iter().zip(contacts) {
                match hosts.keep_login(&name, contact) {
                    Ok(found) => {
                        add_missing(&mut names, found.peers.clone());
                        hosts.survey.hosts.push(found);
                    }
                    Err(missing) => drop(hosts.survey.missing.insert(name, missing)),
                }
            }
        }
        Ok(hosts)
    }

    /// Reads a host's first answer, and keeps its login for later orders if it is the host that was
    /// meant.
    fn keep_login(
        &mut self,
        name: &HostName,
        contact: Result<FirstContact<'a>, Message>,
    ) -> Result<HostDisks, MissingHost> {
        let is_up = |why| MissingHost {
            why,
            is_silent: false,
        };
        let contact = contact.map_err(is_up)?;
        let found = remote_facts(contact.output)?;
        if found.host != *name {
            return Err(is_up(msg!("it answers that it is {}", found.host)));
        }
        let login = (contact.login, contact.program);
        self.logins.insert(found.host.clone(), login);
        Ok(found)
    }

    /// Lets all further orders to each of these hosts use one ssh connection. Each such connection
    /// has to be closed in the end, so this is only for the hosts with work to do.
    pub(crate) fn share_connections<'h>(&mut self, hosts: impl IntoIterator<Item = &'h HostName>) {
        for host in hosts {
            if let Some((login, _)) = self.logins.get_mut(host) {
                login.share_connection();
            }
        }
    }

    /// The host on which the command was typed.
    pub(crate) fn us(&self) -> &HostName {
        &self.survey.hosts[0].host
    }

    /// The ssh call that gives a host an order. `None` for this host, and for one that is missing.
    fn call(&self, host: &HostName, order: &AdminOrder) -> Option<Call> {
        let (login, program) = self.logins.get(host)?;
        Some(step_call(login, program, order))
    }

    /// Gives one host an order, and returns its answer. The error names the host.
    pub(crate) fn order(
        &self,
        host: &HostName,
        order: &AdminOrder,
    ) -> Result<AdminAnswer, Message> {
        self.survey.host(host).map_err(|why| why.what)?;
        let answer = match self.call(host, order) {
            Some(call) => read_answer(self.run_all(&[call], order.can_be_repeated()).remove(0)),
            None => serve::perform(self.context, order),
        };
        answer.map_err(|why| msg!("{}: {}", host, why))
    }

    /// Gives an order that has no result, and whose failure ends the command.
    pub(crate) fn tell(&self, host: &HostName, order: &AdminOrder) -> CommandResult<()> {
        self.order(host, order).map(drop).map_err(failed)
    }

    /// The id of a new job, run or snapshot.
    pub(crate) fn random_id(&self) -> u32 {
        self.context.system.random_below(1 << 32) as u32
    }

    /// Gives each host its order at the same time. The error is that of the first that has failed.
    pub(crate) fn order_all(&self, orders: &[(HostName, AdminOrder)]) -> Result<(), Message> {
        if let [(host, order)] = orders {
            return self.order(host, order).map(drop);
        }
        let mut calls = Vec::new();
        for (host, order) in orders {
            self.survey.host(host).map_err(|why| why.what)?;
            calls.push(match self.call(host, order) {
                Some(call) => call,
                None => step_call_here(self.context.system, order, self.context.common_options()),
            });
        }
        let can_be_repeated = orders.iter().all(|(_, order)| order.can_be_repeated());
        for ((host, _), output) in orders.iter().zip(self.run_all(&calls, can_be_repeated)) {
            read_answer(output).map_err(|why| msg!("{}: {}", host, why))?;
        }
        Ok(())
    }

    /// Runs `start` or `stop` on a host as if the operator had typed it there, and returns its exit
    /// code.
    pub(crate) fn run_verb(
        &self,
        host: &HostName,
        verb: &str,
        domu: &DomuName,
        shown: Shown,
    ) -> CommandResult {
        let context = self.context;
        self.survey.host(host).map_err(|why| failed(why.what))?;
        let requester = history::requester(context).unwrap_or(NO_REQUESTER.to_string());
        let language = if context.console.language().is_english() {
            "en"
        } else {
            "fr"
        };
        let options = [
            format!("--requester={requester}"),
            format!("--remote-reader={language}"),
        ];
        let words = [verb, domu.as_str(), &options[0], &options[1]];
        let call = match self.logins.get(host) {
            Some((login, program)) => {
                login.call_with_input(&Call::new(program, words).to_string(), Vec::new())
            }
            None => own_call(context.system, &words, context.common_options()),
        };
        let output = context
            .system
            .run(&call.with_time_limit(VERB_TIME_LIMIT))
            .map_err(failed)?;
        let both = [(To::Err, &output.stderr), (To::Out, &output.stdout)];
        let printed = match shown {
            Shown::Nothing if output.is_success() => &[],
            Shown::Warnings if output.is_success() => &both[..1],
            _ => &both[..],
        };
        for &(to, text) in printed {
            for line in text.lines() {
                context.console.say(to, &printable(line));
            }
        }
        match output.code() {
            // 255 is the exit code of ssh itself, so it says nothing about the verb.
            Some(255) | None => Err(failed(msg!("{}: {}", host, output.status))),
            Some(code) => Ok(Exit::from_code(code)),
        }
    }

    /// Runs the calls side by side. Hours of work take hundreds of logins, so one that fails is
    /// tried again, unless the setup is at fault. After any other failure of ssh the order may have
    /// been carried out, so it is given again only if it `can_be_repeated`.
    fn run_all(&self, calls: &[Call], can_be_repeated: bool) -> Vec<Result<Output, CallError>> {
        let is_worth_repeating = |output: &Output| match SshFailure::of(&output.stderr) {
            _ if output.code() != Some(255) => false,
            Some(failure) => !failure.is_fault_of_setup(),
            None => can_be_repeated,
        };
        let system = self.context.system;
        retry::run_all_while(system, calls, &|answer| {
            answer.as_ref().is_ok_and(is_worth_repeating)
        })
    }

    /// This step for each host with a disk of the job.
    pub(crate) fn tasks_for_all_hosts(&self, job: &DiskJob, step: &DiskStep) -> Vec<DiskTask> {
        let hosts = self.survey.answering(job.sites_with_disks());
        hosts
            .map(|host| (host.host.clone(), step.clone()))
            .collect()
    }

    /// Inspects these hosts again. One that no longer answers is missing from then on.
    pub(crate) fn refresh(&mut self, hosts: &[HostName], with_domus: bool) -> CommandResult<()> {
        let order = AdminOrder::Inspect {
            with_domus,
            with_records: with_domus && self.with_records,
        };
        let mut others = Vec::new();
        let mut calls = Vec::new();
        for host in hosts {
            if host == self.us() {
                let here = facts_in(serve::perform(self.context, &order));
                self.replace(
                    here.map_err(|why| failed(msg!("{}: {}", host, why)))?,
                    with_domus,
                );
            } else if let Some(call) = self.call(host, &order) {
                others.push(host);
                calls.push(call);
            }
        }
        for (host, output) in others.into_iter().zip(self.run_all(&calls, true)) {
            match remote_facts(output) {
                Ok(facts) => self.replace(facts, with_domus),
                Err(missing) => {
                    self.survey.hosts.retain(|it| it.host != *host);
                    self.logins.remove(host);
                    self.survey.missing.insert(host.clone(), missing);
                }
            }
        }
        Ok(())
    }

    /// Puts the new facts of a host into the survey. If its domUs were not read again, the earlier
    /// facts about them stay.
    fn replace(&mut self, facts: HostDisks, has_domus: bool) {
        let mut hosts = self.survey.hosts.iter_mut();
        let Some(known) = hosts.find(|it| it.host == facts.host) else {
            return;
        };
        let earlier = mem::replace(known, facts);
        if !has_domus {
            known.configs = earlier.configs;
            known.kept_domus = earlier.kept_domus;
            known.domus = earlier.domus;
            known.takes_lists = earlier.takes_lists;
            known.data_of_disks = earlier.data_of_disks;
        }
    }
}

pub(super) fn read_answer(output: Result<Output, CallError>) -> Result<AdminAnswer, Message> {
    // These are serde's words for an order or a step that the host's version lacks.
    if output
        .as_ref()
        .is_ok_and(|it| it.stderr.contains("unknown variant"))
    {
        return Err(msg!("its xen-drbd is too old for this; upgrade it"));
    }
    match read_report(output)? {
        AdminAnswer::Failed(why) => Err(why.to_message()),
        answer => Ok(answer),
    }
}

fn remote_facts(output: Result<Output, CallError>) -> Result<HostDisks, MissingHost> {
    let is_silent = output.as_ref().is_ok_and(is_silence);
    facts_in(read_answer(output)).map_err(|why| MissingHost { why, is_silent })
}

pub(super) fn facts_in(answer: Result<AdminAnswer, Message>) -> Result<HostDisks, Message> {
    match answer? {
        AdminAnswer::Host(facts) => Ok(*facts),
        _ => Err(AdminAnswer::unexpected()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::context::Environment;
    use crate::system::real::RealSystem;

    /// Without a login, the order would be carried out on this host.
    #[test]
    fn an_order_for_a_host_that_has_not_answered_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let system = RealSystem::new(Some(root.path().to_path_buf()));
        let environment = Environment::default();
        let hosts = AdminHosts {
            context: Context::new(&system, &system, &environment),
            survey: Survey::default(),
            with_records: false,
            logins: BTreeMap::new(),
        };
        let inspect = |host: &str| {
            let order = AdminOrder::Inspect {
                with_domus: false,
                with_records: false,
            };
            (host.parse().unwrap(), order)
        };
        for orders in [
            vec![inspect("beta")],
            vec![inspect("beta"), inspect("gamma")],
        ] {
            let why = hosts.order_all(&orders).unwrap_err();
            assert_eq!(why.english(), "beta: it was not asked");
        }
    }
}
