//! `xen-migrate forget DOMU`: removes what the hosts keep of a domU that no longer exists.

use crate::cli::lifecycle::ForgetArgs;
use crate::core::advice::Advice;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::history::Operation;
use crate::core::lifecycle::notes::DomuNotes;
use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::message::{Message, ToMessage};
use crate::core::migrate_tab;
use crate::core::similar::did_you_mean;
use crate::core::snapshot::{ConfigSeen, DomuSnapshot};
use crate::host::context::Context;
use crate::host::store::history::Recording;
use crate::host::store::{config_copies, domu_notes, status_file};
use crate::lifecycle::LockedDomu;
use crate::lifecycle::other_hosts::{OtherHosts, hosts_of};
use crate::migration::{self, session, verbosity};
use crate::peer::RemoteHost;
use crate::system::System;
use crate::{fleet, msg};

pub(crate) fn run(context: Context<'_>, args: &ForgetArgs) -> CommandResult {
    let context = Context {
        reason: args.reason.as_deref(),
        ..context
    };
    verbosity::with(context, args.verbosity, &|context| forget(context, args))
}

fn forget(context: Context<'_>, args: &ForgetArgs) -> CommandResult {
    let (system, domu) = (context.system, &args.domu);
    let locked = LockedDomu::take(context, domu, "forget")?;
    let here = &locked.here;
    let mut hosts = hosts_of(here);
    if here.replicas.is_empty() {
        // Its entry and its resources may be gone already, and with them the names of its hosts.
        hosts.extend(crate::start::peers::other_hosts(&locked.host_state));
    }
    let others = OtherHosts::look(context, here, hosts);
    check(here, &others, args)?;
    migration::not_cancelled(context)?;

    let everywhere = || [here].into_iter().chain(others.snapshots());
    if !everywhere().any(has_something_to_forget) {
        context.out(msg!("Nothing to forget of {}.", domu));
        let known = fleet::known_domus(context, &locked.host_state);
        if !known.contains(domu)
            && let Some(advice) = did_you_mean(domu.as_str(), &known)
        {
            context.out(advice.to_message());
        }
        for host in everywhere() {
            tell_own_files(context, host);
        }
        return Ok(Exit::Done);
    }
    let recording = Recording::begin(context, Operation::Forget, domu);
    let mut exit = Exit::Done;
    for (host, there) in &others.seen {
        if !has_something_to_forget(there) {
            continue;
        }
        let advice = if there.is_older_version() {
            context.err(msg!(
                "{} has an older xen-migrate, and still knows {}.",
                host,
                domu
            ));
            Advice::If(msg!("it is upgraded"), format!("xen-migrate forget {domu}"))
        } else {
            let peer = RemoteHost::new(system, &here.host, host);
            let Err(error) = peer.lifecycle(domu, &LifecycleRequest::Forget) else {
                continue;
            };
            context.err(error.message());
            Advice::Fix(format!("xen-migrate forget {domu}"))
        };
        context.err(msg!("  {}", advice.on(host)));
        exit = Exit::Partly;
    }
    if let Err(why) = forget_here(system, here) {
        return recording.end_with(Err(failed(why)));
    }
    recording.end(exit);
    if exit == Exit::Done {
        context.out(msg!("{} is forgotten.", domu));
    }
    for host in everywhere() {
        tell_own_files(context, host);
    }
    Ok(exit)
}

/// Refuses unless every host shows that the domU is not running.
fn check(here: &DomuSnapshot, others: &OtherHosts, args: &ForgetArgs) -> Result<(), Failure> {
    let domu = &here.domu;
    let refusal = |exit: Exit, why: Message| {
        let text = msg!("{} was not forgotten (no changes made):\n  {}", domu, why);
        Failure::new(exit, text)
    };
    for host in [here].into_iter().chain(others.snapshots()) {
        if !host.copies.is_empty() {
            let why = msg!("{}: {}", host.host, host.copies_in_words());
            let stop = format!("xen-migrate stop {domu}");
            let stop = Advice::If(msg!("it is no longer needed"), stop).on(&host.host);
            return Err(refusal(Exit::Refused, why).advise(stop.read_on(&here.host)));
        }
        if let Some(holder) = host.holder() {
            return Err(session::locked(domu, holder));
        }
        if let Some(row) = host.row.as_ref().filter(|_| needs_recovery(host)) {
            return Err(session::interrupted(row));
        }
        if !host.unseen.is_empty() {
            let why = msg!("{}: {}", host.host, host.unseen.join("; "));
            return Err(refusal(Exit::Refused, why));
        }
    }
    for (host, why) in &others.unseen {
        if !args.dead.iter().any(|dead| dead.same_host(host)) {
            let command = format!("xen-migrate forget {domu} --dead {host}");
            let advice = Advice::If(msg!("{} is gone", host), command);
            return Err(refusal(Exit::Unreachable, why.clone()).advise(advice));
        }
    }
    if here.replicas.iter().any(|r| r.replica.peer_is_primary()) {
        let why = msg!("its disks are in use on another host");
        let find = Advice::See(format!("xen-migrate where {domu}"));
        return Err(refusal(Exit::Refused, why).advise(find));
    }
    Ok(())
}

/// The state file is all that remembers DRBD options that a migration has changed.
fn needs_recovery(host: &DomuSnapshot) -> bool {
    let mut replicas = host.replicas.iter();
    host.row.as_ref().is_some_and(|row| row.is_unfinished())
        && replicas.any(|seen| seen.replica.is_up() && seen.is_changed())
}

fn own_config(host: &DomuSnapshot) -> Option<&ConfigSeen> {
    host.config.as_ref().filter(|config| !config.is_copy())
}

/// A config of the operator would start the domU again at the next boot, so with it a `stop` stays.
fn notes_to_keep(host: &DomuSnapshot) -> DomuNotes {
    let is_needed = host.is_kept_off() && own_config(host).is_some();
    DomuNotes {
        mark: host.mark().filter(|_| is_needed).cloned(),
        config: None,
    }
}

fn has_something_to_forget(host: &DomuSnapshot) -> bool {
    host.row.is_some()
        || host.config.as_ref().is_some_and(ConfigSeen::is_copy)
        || host
            .notes
            .as_ref()
            .is_some_and(|notes| *notes != notes_to_keep(host))
}

/// The caller holds the domU's lock, and has seen that it is not on this host.
pub(super) fn forget_here(system: &dyn System, here: &DomuSnapshot) -> Result<(), Message> {
    let domu = &here.domu;
    if needs_recovery(here) {
        return Err(msg!("its last migration is not recovered"));
    }
    config_copies::remove_all(system, domu)?;
    status_file::update(system, |file| file.forget(domu))?;
    domu_notes::update(system, domu, |notes| *notes = notes_to_keep(here))
}

fn tell_own_files(context: Context<'_>, host: &DomuSnapshot) {
    if host.listed.is_some() {
        let path = migrate_tab::PATH;
        context.warn(msg!(
            "Left for you to remove on {}: its entry in {}",
            host.host,
            path
        ));
    }
    if let Some(config) = own_config(host) {
        context.warn(msg!(
            "Left for you to remove on {}: {}",
            host.host,
            config.path
        ));
    }
}
