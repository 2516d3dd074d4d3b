//! Runs the toolstacks `xl` and `xm`, with the commands of [`argv`] and the parsers of [`parse`].
//!
//! Two rules hold for all functions: a command never reaches another domain than the one that was
//! meant, and output that was not understood never means that a domain does not exist.
//!
//! A query such as [`info`] has a twin such as `parse_info`, for a caller that runs the command
//! itself, in parallel with others. A function in this file that changes a domain takes its id and
//! its name, and first checks that the two still belong together.

pub(crate) mod argv;
mod balloon;
pub(crate) mod disks;
pub(crate) mod error;
mod freeing;
pub(crate) mod migrate_log;
mod monitor;
pub mod parse;
pub(crate) mod scheduler;
pub(crate) mod store;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use crate::xen::balloon::spare_memory;
pub(crate) use crate::xen::disks::vital_block_devices;
pub(crate) use crate::xen::error::{ConfigError, XenError};
pub(crate) use crate::xen::freeing::{SMALL_DESTROY_LIMIT, freeing_time, wait_until_freed};
pub use crate::xen::migrate_log::migration_failure_reason;
pub(crate) use crate::xen::migrate_log::{
    is_handover_line, is_success, is_target_giving_up_line, is_target_running_line,
    was_rejected_by_sshd,
};
pub(crate) use crate::xen::monitor::{
    MonitorState, crash_after_arrival, has_lost_monitor, has_waiting_monitor, is_restarting,
    monitor_pids, monitor_state,
};
pub use crate::xen::parse::StoredDomainConfig;
pub(crate) use crate::xen::parse::info::XenInfo;

use crate::core::domu_config::DomuConfig;
use crate::core::report::names::DomuName;
use crate::core::report::xen::{BlockDevice, Domain, Toolstack};
use crate::system::{Call, CallResult, Look, Output, Query, System};
use crate::xen::parse::UnparsedOutput;
use crate::xen::parse::list::DomainListing;
use std::path::Path;
use std::time::Duration;

/// The time limit of a creation. Each hotplug script may take 40 s (`LIBXL_HOTPLUG_TIMEOUT`; xend's
/// `device-create-timeout` is 100 s), and with autoballoon `xl` waits on `/var/lock/xl` until
/// another creation has ended.
const CREATE_LIMIT: Duration = Duration::from_mins(5);

/// Added for each GiB of the domU: with autoballoon `xl` waits as long as Dom0 shrinks (`freemem`),
/// and Xen scrubs the memory.
const CREATE_LIMIT_PER_GIB: Duration = Duration::from_secs(4);

/// The toolstack of this host. With `wanted` no other is tried.
pub fn detect_toolstack(
    system: &dyn System,
    wanted: Option<Toolstack>,
) -> Result<Toolstack, XenError> {
    query_first_toolstack(wanted, |toolstack| info(system, toolstack))
        .map(|(toolstack, _)| toolstack)
}

/// The first toolstack whose query succeeds, and the answer.
///
/// `xm` comes first: it needs a running xend, and where xend runs, it owns the domains. An answer
/// of `xl` would not prove that there is no xend: while xend runs, `xl` 4.2 to 4.4 still answers
/// `list` and refuses only the other commands (`xl.c`, `main`), and 4.1 does not even check.
///
/// An xend that runs and does not answer in time is an error: it may have domains, so `xl` must not
/// be used.
pub(crate) fn query_first_toolstack<T>(
    wanted: Option<Toolstack>,
    query: impl Fn(Toolstack) -> Result<T, XenError>,
) -> Result<(Toolstack, T), XenError> {
    if let Some(toolstack) = wanted {
        return query(toolstack).map(|answer| (toolstack, answer));
    }
    let mut errors = Vec::new();
    for toolstack in [Toolstack::Xm, Toolstack::Xl] {
        match query(toolstack) {
            Ok(answer) => return Ok((toolstack, answer)),
            // There was no answer in time, or none that was understood.
            Err(error @ XenError::Unclear(_)) => return Err(error),
            Err(error) => errors.push(error.to_string()),
        }
    }
    Err(XenError::NoToolstack(format!(
        "no Xen toolstack answers on this host: {}",
        errors.join("; ")
    )))
}

pub fn info(system: &dyn Look, toolstack: Toolstack) -> Result<XenInfo, XenError> {
    parse_info(toolstack, system.query(&argv::info(toolstack)))
}

/// Parses the [`XenInfo`] from the output of [`argv::info`].
pub(crate) fn parse_info(toolstack: Toolstack, answer: CallResult) -> Result<XenInfo, XenError> {
    let call = argv::info(toolstack);
    let output = successful_output(toolstack, &call, answer)?;
    parse::info::info(&output.stdout).map_err(|unparsed| {
        // `xl info` exits 0 even if it cannot reach the hypervisor, with a message on standard
        // error.
        match error::classify_failure(toolstack, &call, &output) {
            error @ XenError::NoToolstack(_) => error,
            _ => not_understood(&call, unparsed),
        }
    })
}

/// The version of Xen, read from sysfs so that no program has to be started.
pub fn version(system: &dyn Look) -> Option<String> {
    let part = |name: &str| {
        let text = system.read(&Path::new("/sys/hypervisor/version").join(name));
        Some(String::from_utf8(text.ok()?).ok()?.trim().to_string())
    };
    let numbers = format!("{}.{}", part("major")?, part("minor")?);
    Some(numbers + &part("extra")?)
}

/// Whether this host runs without Xen. `/proc/xen` alone proves nothing: it is empty while xenfs is
/// not mounted.
pub(crate) fn is_absent(system: &dyn System) -> bool {
    let capabilities = system.read(Path::new("/proc/xen/capabilities"));
    capabilities.is_err_and(|why| why.kind() == std::io::ErrorKind::NotFound)
        && version(system).is_none()
}

/// Whether this is Xen on ARM. Xen's capabilities are read from sysfs, so that no program has to be
/// started.
pub(crate) fn is_arm(system: &dyn Look) -> bool {
    let caps = system.read_text_or_empty("/sys/hypervisor/properties/capabilities");
    caps.contains("-aarch64") || caps.contains("-armv7l")
}

/// All domains of this host, with Domain-0, and without managed `xm` domains that are halted.
pub fn domains(system: &dyn Look, toolstack: Toolstack) -> Result<Vec<Domain>, XenError> {
    parse_domains(toolstack, system.query(&argv::list(toolstack)))
}

/// Parses the [`domains`] from the output of [`argv::list`].
pub(crate) fn parse_domains(
    toolstack: Toolstack,
    answer: CallResult,
) -> Result<Vec<Domain>, XenError> {
    Ok(parse_listing(toolstack, answer)?.domains)
}

/// The uuid of a domain, from its stored configuration. `xl` 4.2 to 4.4 may print a random one
/// there, so it comes from `xl vm-list`.
pub fn uuid(
    system: &dyn Look,
    toolstack: Toolstack,
    xen_version: &str,
    stored: &StoredDomainConfig,
) -> Option<String> {
    let is_old = ["4.2.", "4.3.", "4.4."]
        .iter()
        .any(|v| xen_version.starts_with(v));
    if toolstack == Toolstack::Xm || !is_old {
        return stored.uuid.clone();
    }
    let output = query_checked(system, toolstack, &Query::new("xl", ["vm-list"])).ok()?;
    parse::list::uuid(&output.stdout, stored.id?)
}

/// The stored configuration of one domain, from `xl list -l` or `xm list --long`.
pub fn stored_config(
    system: &dyn Look,
    toolstack: Toolstack,
    id: u32,
) -> Result<StoredDomainConfig, XenError> {
    let call = argv::list_long(toolstack, Some(&id.to_string()));
    let mut found = parse_stored_configs(toolstack, &call, system.query(&call))?;
    let is_only_one = found.len() == 1;
    match found.pop() {
        Some(stored) if is_only_one && stored.id == Some(id) => Ok(stored),
        // `xl list -l` prints `[]` and exits 0 if it cannot read the configuration. `xm` first
        // looks for a domain with this name, even if it is a number.
        _ => Err(not_understood(&call, format!("no configuration of {id}"))),
    }
}

/// The stored configurations of all domains, from the output of [`argv::list_long`].
///
/// `xl` leaves out a domain whose configuration it cannot read, and up to 4.4 Domain-0, so compare
/// the ids with [`domains`]. `xm` also prints managed domains that are halted, without an id.
pub(crate) fn parse_all_stored_configs(
    toolstack: Toolstack,
    answer: CallResult,
) -> Result<Vec<StoredDomainConfig>, XenError> {
    let call = argv::list_long(toolstack, None);
    let found = parse_stored_configs(toolstack, &call, answer)?;
    // `xm` always lists Domain-0, so a list without it is incomplete.
    if toolstack == Toolstack::Xl || found.iter().any(|stored| stored.id == Some(0)) {
        Ok(found)
    } else {
        Err(not_understood(&call, "the list is without Domain-0".into()))
    }
}

fn parse_stored_configs(
    toolstack: Toolstack,
    call: &Call,
    answer: CallResult,
) -> Result<Vec<StoredDomainConfig>, XenError> {
    let output = successful_output(toolstack, call, answer)?;
    let parsed = match toolstack {
        Toolstack::Xl => parse::json::domains(&output.stdout),
        Toolstack::Xm => parse::sxp::domains(&output.stdout),
    };
    parsed.map_err(|unparsed| not_understood(call, unparsed))
}

/// The block devices of a domain with their state: 4 is connected, 6 a dead disk; an HVM guest
/// without PV drivers stays at 2.
///
/// `xl block-list` always exits 0: for an unknown id it prints only its header, and it leaves out a
/// disk whose state it cannot read (`xl_block.c`, `main_blocklist`). So an empty list proves
/// nothing; compare it with the disks of [`stored_config`].
pub(crate) fn block_devices(
    system: &dyn Look,
    toolstack: Toolstack,
    id: u32,
) -> Result<Vec<BlockDevice>, XenError> {
    let call = Query::new(toolstack.program(), ["block-list", &id.to_string()]);
    let output = query_checked(system, toolstack, &call)?;
    if error::says_no_such_domain(&output.stderr) {
        return Err(error::classify_failure(toolstack, &call, &output));
    }
    parse::block::block_list(toolstack, &output.stdout)
        .map_err(|unparsed| not_understood(&call, unparsed))
}

/// The qemu of a domain, if it has one in Dom0.
pub(crate) fn qemu_pid(system: &dyn Look, id: u32) -> Option<u32> {
    let key = format!("/local/domain/{id}/image/device-model-pid");
    let output = system.query(&Query::new("xenstore-read", [key])).ok()?;
    output.stdout.trim().parse().ok()
}

/// The domU that a config file defines.
///
/// `xm` runs the file as a program, so call this only for a domU that is to be started.
pub fn config(
    system: &dyn System,
    toolstack: Toolstack,
    path: &str,
) -> Result<DomuConfig, ConfigError> {
    let answer = system.run(&argv::create_dry_run(toolstack, path));
    parse_config_output(toolstack, path, answer)
}

/// Parses the [`config`] from the output of [`argv::create_dry_run`].
pub(crate) fn parse_config_output(
    toolstack: Toolstack,
    path: &str,
    answer: CallResult,
) -> Result<DomuConfig, ConfigError> {
    let call = argv::create_dry_run(toolstack, path);
    let output = answer.map_err(XenError::from)?;
    if !output.is_success() {
        let error = error::classify_failure(toolstack, &call, &output);
        return Err(match error {
            XenError::Failed(_) => ConfigError::refused(path, &output.stderr),
            error => error.into(),
        });
    }
    // xl only warns of `disk = "…"` and `memory = "1G"`. It would start the domU without disks, or
    // with its default of 32 MiB.
    let is_fatal = |line: &&str| {
        line.contains("warning: parameter `disk' is a single")
            || line.contains("warning: parameter `memory'")
    };
    if let Some(line) = output.stderr.lines().find(is_fatal) {
        return Err(ConfigError::refused(path, line));
    }
    let parsed = match toolstack {
        Toolstack::Xl => parse::json::config(&output.stdout),
        Toolstack::Xm => parse::sxp::config(&output.stdout),
    };
    Ok(parsed.map_err(|unparsed| not_understood(&call, unparsed))?)
}

/// The command that starts a domain from a config file, which must be a full path (`xl` does not
/// look in `/etc/xen`, and `xm` looks there first) without `=` (both programs take such a word for
/// an assignment). Read its output with [`parse_create_output`].
///
/// Exit 0 does not prove that the domU works: with `phy:` on a Secondary resource `xl` reports
/// nothing, and the disk is dead (measured). After a failure the toolstack destroys the domain, but
/// block-drbd may leave a resource Primary. After [`XenError::Unclear`] the domain may exist or
/// not.
///
/// The caller must hold the lock `lock_name`. It stays locked until the toolstack has ended, even
/// if this process is killed, so the domU cannot be started a second time meanwhile.
pub fn create_call(
    toolstack: Toolstack,
    config: &str,
    memory_mib: u64,
    lock_name: &str,
) -> Result<Call, XenError> {
    if !config.starts_with('/') || config.contains('=') || config.chars().any(char::is_control) {
        return Err(XenError::Failed(format!(
            "{config:?}: a config file is given by its full path, without = in it"
        )));
    }
    let gib = u32::try_from(memory_mib / 1024).unwrap_or(u32::MAX);
    let limit = CREATE_LIMIT + CREATE_LIMIT_PER_GIB * gib;
    let mut call = Call::new(toolstack.program(), ["create", config]).with_time_limit(limit);
    call.inherited_lock = Some(lock_name.to_string());
    // `xl create` leaves a monitor behind, which would keep the lock as long as the domU runs.
    call.hides_lock_from_children = true;
    Ok(call)
}

/// What the command of [`create_call`] has printed. `xl` prints to standard error, `xm` to standard
/// output.
pub fn parse_create_output(
    toolstack: Toolstack,
    call: &Call,
    answer: CallResult,
) -> Result<String, XenError> {
    let output = successful_output(toolstack, call, answer)?;
    let text = [output.stdout.trim(), output.stderr.trim()].join("\n");
    Ok(text.trim().to_string())
}

/// Destroys the domain with this id, if it still has this name, which may be `(null)` or
/// `web--incoming`.
///
/// Returns a domain that is still listed although the toolstack reports success, because its memory
/// or a device is in use. Seen as `(null)` in state `--p--d`, with its DRBD resource open until the
/// next boot.
pub fn destroy(
    system: &dyn System,
    toolstack: Toolstack,
    id: u32,
    name: &str,
) -> Result<Option<Domain>, XenError> {
    let limit = |domain: &Domain| SMALL_DESTROY_LIMIT + freeing_time(domain.memory);
    destroy_within(system, toolstack, id, name, limit)
}

/// Like [`destroy`], for a caller that cannot wait until the memory of a large guest is free.
pub(crate) fn destroy_within(
    system: &dyn System,
    toolstack: Toolstack,
    id: u32,
    name: &str,
    limit: impl Fn(&Domain) -> Duration,
) -> Result<Option<Domain>, XenError> {
    let Some(domain) = find_unchanged_domain(system, toolstack, id, name)? else {
        return Ok(None);
    };
    let call = domain_call(toolstack, "destroy", id).with_time_limit(limit(&domain));
    let destroy_result = run_checked(system, toolstack, &call.marked_as_change());
    let mut after = domains(system, toolstack)?.into_iter();
    match after.find(|domain| domain.id == id) {
        // The domain is gone, so an error of the command does not matter.
        None => Ok(None),
        Some(lingering) => destroy_result.map(|_| Some(lingering)),
    }
}

/// Asks a guest to shut down, if the domain still has this name. With `-F`, `xl` presses the ACPI
/// power button of a guest without PV drivers.
pub(crate) fn shut_down(
    system: &dyn System,
    toolstack: Toolstack,
    id: u32,
    name: &str,
) -> Result<(), XenError> {
    let call = match toolstack {
        Toolstack::Xl => Call::new("xl", ["shutdown", "-F", &id.to_string()]),
        Toolstack::Xm => domain_call(toolstack, "shutdown", id),
    };
    change_domain(system, toolstack, id, name, call)
}

/// Unpauses a domain, if it still has this name. `xl unpause` does not report whether it worked.
pub fn unpause(
    system: &dyn System,
    toolstack: Toolstack,
    id: u32,
    name: &str,
) -> Result<(), XenError> {
    let call = domain_call(toolstack, "unpause", id);
    change_domain(system, toolstack, id, name, call)
}

/// Resumes a suspended domain, if it still has this name. `xm` has no command for this.
///
/// `xl resume` exists since 4.20, and always exits 0. Where it is missing, writing a checkpoint
/// does it: afterwards `xl` lets the domain go on. With Xen 4.17 this takes 60 s, because `xl`
/// first waits for a guest to suspend that is suspended already.
///
/// Afterwards the domain may have no monitor (see [`has_lost_monitor`]), which the caller should
/// report.
pub(crate) fn resume_suspended(system: &dyn System, id: u32, name: &str) -> Result<(), XenError> {
    let toolstack = Toolstack::Xl;
    check_name(system, toolstack, id, name)?;
    system.run(&domain_call(toolstack, "resume", id).marked_as_change())?;
    let mut domains = domains(system, toolstack)?.into_iter();
    if domains.any(|domain| domain.id == id && domain.state.is_suspended()) {
        let save = Call::new("xl", ["save", "-c", &id.to_string(), "/dev/null"]);
        let save = save
            .with_time_limit(Duration::from_mins(10))
            .marked_as_change();
        run_checked(system, toolstack, &save)?;
    }
    Ok(())
}

/// Renames a domain, if it still has the old name.
pub fn rename(
    system: &dyn System,
    toolstack: Toolstack,
    id: u32,
    from: &str,
    to: &DomuName,
) -> Result<(), XenError> {
    let mut call = domain_call(toolstack, "rename", id);
    call.args.push(to.to_string());
    change_domain(system, toolstack, id, from, call)
}

/// Runs a command that changes a domain, if the domain still has this name.
fn change_domain(
    system: &dyn System,
    toolstack: Toolstack,
    id: u32,
    name: &str,
    call: Call,
) -> Result<(), XenError> {
    check_name(system, toolstack, id, name)?;
    run_checked(system, toolstack, &call.marked_as_change()).map(drop)
}

fn domain_call(toolstack: Toolstack, command: &str, id: u32) -> Call {
    Call::new(toolstack.program(), [command, &id.to_string()])
}

fn check_name(
    system: &dyn System,
    toolstack: Toolstack,
    id: u32,
    name: &str,
) -> Result<(), XenError> {
    let gone = || XenError::Failed(format!("{name} (id {id}) is gone; nothing was done"));
    find_unchanged_domain(system, toolstack, id, name)?.ok_or_else(gone)?;
    Ok(())
}

/// Checks a domain before a command addresses it by its id:
///
/// * `Ok(Some(_))`: the domain with this id still has this name.
/// * `Ok(None)`: neither the id nor the name exists.
/// * An error: the id would reach another domain, or the name has another id now.
fn find_unchanged_domain(
    system: &dyn System,
    toolstack: Toolstack,
    id: u32,
    name: &str,
) -> Result<Option<Domain>, XenError> {
    let DomainListing { domains, halted } =
        parse_listing(toolstack, system.run(&argv::list(toolstack)))?;
    let domain_named = |name: &str| domains.iter().find(|domain| domain.name == name);
    let word = id.to_string();
    // What has the id instead, for the error. The two cases that are no error return at once.
    let found = match domains.iter().find(|domain| domain.id == id) {
        _ if id == 0 => "it is Domain-0, this host itself".to_string(),
        // `xm` takes a number for a name if a domain has that name, running or not
        // (`XendDomain.py`, `domain_lookup_nr`).
        _ if toolstack == Toolstack::Xm
            && (domain_named(&word).is_some() || halted.contains(&word)) =>
        {
            format!("another domain has the name {word}, and xm would take that one")
        }
        Some(domain) if domain.name == name => return Ok(Some(domain.clone())),
        Some(domain) => format!("it is {:?}", domain.name),
        // A guest gets a new id when it reboots.
        None => match domain_named(name) {
            Some(domain) => format!("that one has the id {} now", domain.id),
            None => return Ok(None),
        },
    };
    Err(XenError::Failed(format!(
        "domain {id} is not {name:?} any more: {found}; nothing was done"
    )))
}

fn parse_listing(toolstack: Toolstack, answer: CallResult) -> Result<DomainListing, XenError> {
    let call = argv::list(toolstack);
    let output = successful_output(toolstack, &call, answer)?;
    parse::list::list(toolstack, &output.stdout).map_err(|unparsed| not_understood(&call, unparsed))
}

/// Runs a command of the toolstack. Any exit code but 0 is an error.
fn run_checked(system: &dyn System, toolstack: Toolstack, call: &Call) -> Result<Output, XenError> {
    successful_output(toolstack, call, system.run(call))
}

/// The same for a command that only reports.
fn query_checked(
    system: &dyn Look,
    toolstack: Toolstack,
    query: &Query,
) -> Result<Output, XenError> {
    successful_output(toolstack, query, system.query(query))
}

fn successful_output(
    toolstack: Toolstack,
    call: &Call,
    answer: CallResult,
) -> Result<Output, XenError> {
    let output = answer?;
    if output.is_success() {
        Ok(output)
    } else {
        Err(error::classify_failure(toolstack, call, &output))
    }
}

/// The error for output that was not understood. A domain may exist that was not seen.
fn not_understood(call: &Call, what: UnparsedOutput) -> XenError {
    XenError::Unclear(format!("{call}: not understood: {what}"))
}
