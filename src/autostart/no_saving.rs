//! Keeps xendomains from saving and restoring the domUs on DRBD. A guest's old memory would ruin a
//! disk that another host has written to meanwhile, and DRBD's roles do not show that.
//!
//! `xen-drbd-shutdown.service` runs [`shut_down_domus`] before xendomains stops, and
//! `xen-drbd-no-restore.service` runs [`set_images_aside`] before it starts. With sysvinit,
//! `xen-drbd-auto stop` does the former.

use crate::core::paths::{file_name, folder_of};
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::message::Message;
use crate::core::report::xen::{Domain, ShutdownReason, Toolstack};
use crate::host::act::{cap, services};
use crate::host::context::Context;
use crate::host::demotion;
use crate::host::observe::inspect::{HostState, host_state};
use crate::host::observe::xendomains;
use crate::host::start_facts::domu_lock_holder;
use crate::host::store::shutdown_mark;
use crate::system::System;
use crate::system::poll::Poll;
use crate::{msg, xen};
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// How long the guests get unless xendomains has a setting for that. It is its default.
const USUAL_WAIT_SECONDS: u64 = 300;

/// Below the limit of the unit.
const LONGEST_WAIT_SECONDS: u64 = 20 * 60;

/// A request can fail, and Windows may take the first press of the button only to wake up.
const ASK_AGAIN_AFTER: Duration = Duration::from_secs(30);

/// Whether sysvinit runs this command on its way to a runlevel without Xen and DRBD.
pub(crate) fn is_init_going_down(context: Context<'_>) -> bool {
    matches!(runlevel(context), Some("0" | "1" | "6"))
}

/// After runlevel 1 the host accepts domUs again, although `/run` has not been emptied.
pub(crate) fn end_single_user_mode(context: Context<'_>) {
    if matches!(runlevel(context), Some("2" | "3" | "4" | "5")) {
        shutdown_mark::clear_shutdown_mark(context.system, context.console);
    }
}

/// `None` under systemd, whose units see to a shutdown.
fn runlevel(context: Context<'_>) -> Option<&str> {
    let runlevel = context.environment.runlevel.as_deref();
    runlevel.filter(|_| !context.system.exists("/run/systemd/system"))
}

/// Shuts all domUs on DRBD down at once, and destroys those that have not ended in time.
pub(crate) fn shut_down_domus(context: Context<'_>) -> CommandResult<i32> {
    let system = context.system;
    shutdown_mark::mark_shutting_down(system, context.console);
    demotion::before_end_of_host(system);
    let here = with_patience(system, || host_state(system, None)).map_err(failed)?;
    let names = names_on_drbd(system, &here);
    let wait = xendomains::shutdown_wait(system).filter(|it| *it > 0);
    let wait = wait.unwrap_or(USUAL_WAIT_SECONDS).min(LONGEST_WAIT_SECONDS);
    let poll = Poll::new(system, Duration::from_secs(wait), Duration::from_secs(1));

    let mut asked_at = BTreeMap::new();
    loop {
        // A guest that reboots has no domain for a moment, and then one that has not been asked.
        let is_any_rebooting = names.iter().any(|name| xen::is_restarting(system, name));
        // Nor may a migration lose one of its ends in the middle of the handover.
        let is_any_migrating = names.iter().any(|name| is_migrating(system, name));
        let mut left =
            with_patience(system, || xen::domains(system, here.toolstack)).map_err(failed)?;
        left.retain(|domain| names.contains(&domain.name));
        for domain in &left {
            let is_due = asked_at
                .get(&domain.id)
                .is_none_or(|it| system.clock() >= *it + ASK_AGAIN_AFTER);
            if domain.state.is_executing() && is_due {
                asked_at.insert(domain.id, system.clock());
                context.out(msg!("Shutting down {} ...", domain.name));
                if let Err(why) = ask_to_shut_down(system, here.toolstack, domain) {
                    context.err(why);
                }
            }
        }
        // A paused domain may be one half of a migration, so it is never unpaused to be asked.
        // One that has powered off stays in the list if it has lost its `xl`.
        let is_any_ending = left.iter().any(|domain| domain.state.is_executing());
        if !(is_any_ending || is_any_rebooting || is_any_migrating) || !poll.pause() {
            return Ok(destroy(context, here.toolstack, &left));
        }
    }
}

fn is_migrating(system: &dyn System, name: &str) -> bool {
    name.parse()
        .is_ok_and(|domu| domu_lock_holder(system, &domu).is_some())
}

/// Repeats a query for up to a minute. There is no later chance for these guests.
fn with_patience<T, E>(system: &dyn System, query: impl Fn() -> Result<T, E>) -> Result<T, E> {
    Poll::new(system, Duration::from_secs(60), Duration::from_secs(2))
        .wait_until(query, Result::is_ok)
}

/// If DRBD or the disks of a guest cannot be read, it may be on DRBD.
fn names_on_drbd(system: &dyn System, here: &HostState) -> BTreeSet<String> {
    let is_drbd_unknown = !here.drbd.read_errors.is_empty();
    let mut names = BTreeSet::new();
    for domain in &here.domains {
        let is_unknown = is_drbd_unknown
            || !here
                .domains_with_disks(system)
                .any(|(it, _)| it.id == domain.id);
        if here.is_guest(system, domain) && (is_unknown || here.is_on_drbd(system, domain)) {
            // A domU that is just arriving is about to get its plain name.
            names.extend(crate::core::inventory::domu_of(&domain.name).map(|it| it.to_string()));
            names.insert(domain.name.clone());
        }
    }
    for config in here.all_configs(system) {
        if config.all_resources().next().is_some() {
            names.insert(config.domu.to_string());
        }
    }
    names
}

fn ask_to_shut_down(
    system: &dyn System,
    toolstack: Toolstack,
    domain: &Domain,
) -> Result<(), Message> {
    // With a cap that a migration has left, the shutdown might take for ever.
    if let Ok(domu) = domain.name.parse() {
        system.log_error(cap::lift_leftover_cap(system, &domu).map(drop));
    }
    Ok(xen::shut_down(system, toolstack, domain.id, &domain.name)?)
}

/// Returns the exit code, which is 1 if a guest has lost its power.
fn destroy(context: Context<'_>, toolstack: Toolstack, domains: &[Domain]) -> i32 {
    let mut code = 0;
    for domain in domains {
        if domain.state.shutdown != Some(ShutdownReason::Poweroff) && !domain.state.dying {
            context.err(msg!("{} has not shut down, and is destroyed.", domain.name));
            code = 1;
        }
        if let Err(why) = xen::destroy(context.system, toolstack, domain.id, &domain.name) {
            context.err(why.into());
        }
    }
    code
}

/// Hides the saved images of the domUs on DRBD from xendomains. They boot afresh instead.
pub(crate) fn set_images_aside(context: Context<'_>) -> CommandResult<i32> {
    let system = context.system;
    let images = xendomains::saved_images(system);
    if images.is_empty() {
        return Ok(0);
    }
    let here = with_patience(system, || host_state(system, None))
        .ok()
        .filter(|it| it.drbd.read_errors.is_empty());
    let mut code = 0;
    for image in images {
        // xendomains names an image after its domU. One that cannot be judged is not restored.
        let name = file_name(&image);
        let is_on_drbd = here
            .as_ref()
            .is_none_or(|it| it.has_config_on_drbd(system, name));
        if !is_on_drbd && !names_drbd_disk(system, &image) {
            continue;
        }
        let hidden = format!("{}/.{name}.not-restored", folder_of(&image));
        match services::run(
            system,
            "mv",
            &[&system.real_path(&image), &system.real_path(&hidden)],
        ) {
            Ok(()) => context.out(msg!(
                "{} is not restored, because its disks may have changed. You can delete {}.",
                name,
                hidden
            )),
            Err(why) => {
                context.err(why);
                code = 1;
            }
        }
    }
    Ok(code)
}

/// Whether the config in an image of `xl save` has a disk on DRBD. Its length is in the header, and
/// the config follows that (`save_file_header` in xl).
fn names_drbd_disk(system: &dyn System, image: &str) -> bool {
    const LENGTH_OFFSET: u64 = 44;
    const LONGEST_CONFIG: u32 = 1 << 20;
    let read = |offset, length| {
        system
            .read_part(Path::new(image), offset, length)
            .unwrap_or_default()
    };
    let Ok(length) = read(LENGTH_OFFSET, 4).try_into().map(u32::from_ne_bytes) else {
        return false;
    };
    let config = read(LENGTH_OFFSET + 4, length.min(LONGEST_CONFIG) as usize);
    let config = String::from_utf8_lossy(&config);
    config.contains("/dev/drbd") || config.contains("block-drbd")
}
