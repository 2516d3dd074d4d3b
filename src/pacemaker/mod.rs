//! The resource agent `ocf:xen-drbd:domu`: Pacemaker chooses the host of a domU, and starts,
//! migrates and stops it through this program.
//!
//! A start still needs proof that the domU runs nowhere else: from DRBD, or because the other host
//! was fenced.
//!
//! Pacemaker passes the action as an argument and its parameters in `OCF_…` variables. This file
//! reads them, calls the module for the action, and turns the result into an OCF exit code.
//! It also has the two functions with which those modules use the state file.
//!
//! [`handler`] is not part of the agent: DRBD runs it. [`hosts`] and [`fence_agent`] are the agents
//! of the cluster that `setup ALL --cluster` makes.

pub(crate) mod after_fence;
pub(crate) mod fence_agent;
mod fence_watch;
mod fencer;
pub(crate) mod handler;
pub(crate) mod hosts;
pub(crate) mod maintenance;
mod migrate;
mod monitor;
mod old_data;
mod quorum;
mod stalled_writes;
mod start;
mod stop;
pub(crate) mod units;

use crate::cli::common::Verbosity;
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::StateEntry;
use crate::host::context::{Context, Environment};
use crate::host::observe::hostname;
use crate::host::store::state_file;
use crate::migration::verbosity::VerbosityFilter;
use crate::msg;
use crate::system::To;
use std::time::Duration;

const META_DATA: &str = include_str!("meta-data.xml");

/// The time for an action, if Pacemaker does not give one.
const DEFAULT_ACTION_TIMEOUT: Duration = Duration::from_secs(60);

/// From this `OCF_CHECK_LEVEL` on, `validate-all` checks the host, too.
const HOST_CHECK_LEVEL: u64 = 10;

/// The exit codes of a resource agent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(i32)]
pub(crate) enum OcfExit {
    Success = 0,
    /// `OCF_ERR_GENERIC`.
    Failed = 1,
    /// `OCF_ERR_ARGS`: this host cannot run the domU.
    Unusable = 2,
    /// `OCF_ERR_UNIMPLEMENTED`.
    NoSuchAction = 3,
    /// `OCF_ERR_CONFIGURED`: no host can run the domU.
    Misconfigured = 6,
    NotRunning = 7,
}

/// The parameters of an action, from the environment.
struct AgentParameters {
    domu: DomuName,
    /// The time after which Pacemaker kills the agent and its child processes.
    timeout: Duration,
    /// How long the guest gets to shut down. By default, two thirds of `timeout`.
    shutdown_timeout: Duration,
    /// The action is the regular `monitor` of a running domU, not a probe.
    is_recurring: bool,
    /// `validate-all` is to check this host, too, and not only the parameters.
    checks_host: bool,
    /// The target host of `migrate_to`.
    target: Option<HostName>,
}

impl AgentParameters {
    /// Reads the parameters. An error means that no host can run the domU.
    fn of(environment: &Environment) -> Result<AgentParameters, Message> {
        let variable = |name: &str| environment.ocf.get(name).filter(|value| !value.is_empty());
        let name = variable("OCF_RESKEY_domu").or_else(|| variable("OCF_RESOURCE_INSTANCE"));
        let name = name.ok_or_else(|| msg!("the parameter domu is missing"))?;
        if environment.ocf.contains_key("OCF_RESKEY_CRM_meta_clone") {
            return Err(msg!("a domU cannot be a clone"));
        }
        let domu = name.parse();
        let domu = domu.map_err(|_| msg!("{} is not the name of a domU", name))?;
        let number = |name: &str| variable(name).and_then(|value| value.parse::<u64>().ok());
        let timeout = number("OCF_RESKEY_CRM_meta_timeout").map(Duration::from_millis);
        let timeout = timeout.unwrap_or(DEFAULT_ACTION_TIMEOUT);
        let shutdown_timeout = number("OCF_RESKEY_shutdown_timeout").map(Duration::from_secs);
        let interval = number("OCF_RESKEY_CRM_meta_interval").unwrap_or(0);
        let target = variable("OCF_RESKEY_CRM_meta_migrate_target");
        Ok(AgentParameters {
            domu,
            timeout,
            shutdown_timeout: shutdown_timeout.unwrap_or(timeout * 2 / 3),
            is_recurring: interval > 0,
            checks_host: number("OCF_CHECK_LEVEL").is_some_and(|level| level >= HOST_CHECK_LEVEL),
            target: target.and_then(|target| target.parse().ok()),
        })
    }
}

/// Runs an action of the agent, and returns the exit code.
pub(crate) fn run(context: Context<'_>, action: &str) -> i32 {
    if action == "meta-data" {
        context.console.say(To::Machine, META_DATA.trim_end());
        return OcfExit::Success as i32;
    }
    // The steps and the progress are left out, as for a command without `-v`.
    let console = VerbosityFilter {
        console: context.console,
        verbosity: Verbosity::default(),
    };
    let context = context.with_console(&console);
    let fail = |exit: OcfExit, why: &Message| {
        // `crm_mon` shows the text after `ocf-exit-reason:`.
        let why = why.english().replace('\n', "; ");
        let text = format!("ocf-exit-reason:{why}");
        context.console.say(To::Err, &text);
        exit as i32
    };
    let parameters = match AgentParameters::of(context.environment) {
        Ok(parameters) => parameters,
        Err(why) => return fail(OcfExit::Misconfigured, &why),
    };
    let ended = match action {
        "start" => start::start(context, &parameters),
        "stop" => stop::stop(context, &parameters),
        "monitor" | "status" => {
            let runs = monitor::monitor(context, &parameters);
            // The cluster keeps an attribute while a host's replica lacks writes. DRBD's handler
            // `after-resync-target` removes it, but cannot while the cluster is down. So obsolete
            // attributes are removed here, too.
            let _ = old_data::remove_obsolete_attributes(context.system);
            if matches!(runs, Ok(true)) && parameters.is_recurring {
                migrate::recover_in_background(context, &parameters.domu);
            }
            match runs {
                // This is an answer, not an error. Pacemaker knows whether the domU should run.
                Ok(false) => return OcfExit::NotRunning as i32,
                Ok(true) => Ok(()),
                Err(failure) => Err(failure),
            }
        }
        "migrate_to" => migrate::migrate_to(context, &parameters),
        "migrate_from" => migrate::migrate_from(context, &parameters),
        "validate-all" if parameters.checks_host => start::validate(context, &parameters),
        "validate-all" => Ok(()),
        _ => return fail(OcfExit::NoSuchAction, &msg!("no such action: {}", action)),
    };
    match ended {
        Ok(()) => OcfExit::Success as i32,
        // `Usage` is mostly a fault in this host's files or setup, which another may not have.
        Err(why) if why.exit == Exit::Usage => fail(OcfExit::Unusable, &why.text()),
        Err(why) => fail(OcfExit::Failed, &why.text()),
    }
}

/// The entry of the domU in the state file. Under Pacemaker it is needed only during a migration,
/// because the cluster knows where the domU runs.
fn read_state_entry(context: Context<'_>, domu: &DomuName) -> CommandResult<Option<StateEntry>> {
    let us = hostname::host(context.system)?;
    let file = state_file::read(context.system, &us)?;
    Ok(file.state_entry(domu).cloned())
}
