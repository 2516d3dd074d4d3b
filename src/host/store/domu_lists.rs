//! The lists of domUs on this host: its own, and those that other hosts have sent.
//!
//! A *sync* derives this host's own list and sends it to its standbys. A timer runs one regularly;
//! when it last ran, and why it failed, is kept here too.
//!
//! A file that cannot be read counts as missing. The next sync writes it again, and until then a
//! failover has to guess which domUs to start.

use crate::core::drbd::Replica;
use crate::core::inventory::HostProblem;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::standby::delivery::{OwnList, timer_problem};
use crate::core::stored::domu_list::{ConfigTexts, DomuList, ReceivedLists};
use crate::core::stored::state_file::Moment;
use crate::host::store::audit::FileAudit;
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::json_file::{JsonFile, owners};
use crate::msg;
use crate::system::{LockError, LockGuard, Look, System};
use std::time::Duration;

const OWN_LIST: JsonFile<OwnList> = JsonFile::new("/var/lib/xen-migrate/own-list.json");

/// The folder with `HOST.list` and `HOST.configs` for each host. The texts of the configs have a
/// file of their own, because few commands need them.
const RECEIVED_FOLDER: &str = "/var/lib/xen-migrate/lists";

/// The file that says when `check --sync-only` ran last.
const LAST_TIMER_RUN: JsonFile<Moment> = JsonFile::new("/run/xen-migrate/sync-timer");

/// The file that says why the timer's last sync has failed. It is in `/run`, because a full or
/// read-only `/var` may be the reason.
const FAILURE: JsonFile<String> = JsonFile::new("/run/xen-migrate/sync-failure");

/// Within so many seconds of its last run, the timer counts as running.
pub(crate) const TIMER_RUNS_WITHIN_SECONDS: u64 = 10 * 60;

/// The lock for the own list. It is held while the list is sent.
pub(crate) fn lock_own(system: &dyn System) -> Result<Box<dyn LockGuard + '_>, LockError> {
    let limit = Duration::from_secs(10);
    brief_lock(system, "own-list", "sending the list of domUs", limit)
}

pub(crate) fn read_own(system: &dyn Look) -> OwnList {
    OWN_LIST.known(system).unwrap_or_default()
}

/// Whether no host has ever taken a list of this one. A damaged file does not show that.
pub(crate) fn has_never_sent(system: &dyn System) -> bool {
    match OWN_LIST.known(system) {
        Some(own) => own.past_recipients.is_empty(),
        None => !system.exists(&OWN_LIST.path),
    }
}

pub(crate) fn save_own(system: &dyn System, own: &OwnList) -> Result<(), Message> {
    OWN_LIST.save_if_changed(system, own)
}

pub(crate) fn update_own(
    system: &dyn System,
    change: impl FnOnce(&mut OwnList),
) -> Result<(), Message> {
    let _lock = lock_own(system)?;
    let mut list = read_own(system);
    change(&mut list);
    save_own(system, &list)
}

/// Saves that the timer has just run.
pub(crate) fn record_timer_run(system: &dyn System) -> Result<(), Message> {
    LAST_TIMER_RUN.save_if_changed(system, &Moment::from(system.now()))
}

/// Saves why the timer has failed; `None`: a sync has succeeded.
pub(crate) fn record_sync_failure(system: &dyn System, why: Option<&str>) -> Result<(), Message> {
    match why {
        Some(why) => FAILURE.save_if_changed(system, &why.to_string()),
        None if system.exists(&FAILURE.path) => FAILURE.remove(system),
        None => Ok(()),
    }
}

/// The reasons why a standby may lack this host's current list, for `status`.
pub(crate) fn problems(system: &dyn System) -> Vec<HostProblem> {
    let mut problems = read_own(system).problems();
    problems.extend(FAILURE.known(system).map(|why| timer_problem(&why)));
    problems
}

/// Whether the timer has run since the boot.
pub(crate) fn has_timer_run(system: &dyn Look) -> bool {
    system.exists(&LAST_TIMER_RUN.path)
}

pub(crate) fn is_timer_running(system: &dyn Look) -> bool {
    let now = Moment::from(system.now());
    let last_run = LAST_TIMER_RUN.known(system);
    last_run.is_some_and(|last| now.0.abs_diff(last.0) <= TIMER_RUNS_WITHIN_SECONDS)
}

/// The lock for the received lists. No peer is asked while it is held.
pub(crate) fn lock_received(system: &dyn System) -> Result<Box<dyn LockGuard + '_>, LockError> {
    let limit = Duration::from_secs(20);
    brief_lock(system, "received-lists", "saving a list of domUs", limit)
}

fn list_file(host: &HostName) -> JsonFile<DomuList> {
    JsonFile::at(format!("{RECEIVED_FOLDER}/{host}.list"))
}

fn configs_file(host: &HostName) -> JsonFile<ConfigTexts> {
    JsonFile::at(format!("{RECEIVED_FOLDER}/{host}.configs"))
}

/// The hosts as their files spell them. One that has gained or lost its domain may have two lists.
fn senders(system: &dyn Look) -> Vec<HostName> {
    owners(system, RECEIVED_FOLDER, ".list")
}

pub(crate) fn all_received(system: &dyn Look) -> ReceivedLists {
    let mut lists = ReceivedLists::new();
    for host in senders(system) {
        if let Some(list) = read_received(system, &host) {
            lists.insert(host, list);
        }
    }
    lists
}

/// The domUs that use these replicas, by the list of this host and those that it has received. Each
/// resource is given with one domU only.
pub(crate) fn domus_on<'a>(
    system: &dyn System,
    replicas: impl Iterator<Item = &'a Replica>,
) -> Vec<(DomuName, Vec<ResourceName>)> {
    let mut left = Vec::from_iter(replicas.map(|it| it.resource.clone()));
    let mut found = Vec::new();
    if left.is_empty() {
        return found;
    }
    let own = read_own(system).list;
    let received = all_received(system);
    for (domu, listed) in received.values().chain([&own]).flat_map(|it| &it.domus) {
        let names = Vec::from_iter(left.extract_if(.., |it| listed.resources.contains(it)));
        if !names.is_empty() {
            found.push((domu.clone(), names));
        }
    }
    found
}

pub(crate) fn read_received(system: &dyn Look, host: &HostName) -> Option<DomuList> {
    list_file(host).known(system)
}

pub(crate) fn received_configs(system: &dyn System, host: &HostName) -> ConfigTexts {
    configs_file(host).known(system).unwrap_or_default()
}

/// Saves the list that a host has sent. The caller holds [`lock_received`].
pub(crate) fn save_received(
    system: &dyn System,
    host: &HostName,
    list: &DomuList,
    configs: &ConfigTexts,
) -> Result<(), Message> {
    // The list refers to the texts by their digests, so it is saved only once they are.
    configs_file(host).save_if_changed(system, configs)?;
    list_file(host).save_if_changed(system, list)
}

pub(crate) fn update_received(
    system: &dyn System,
    host: &HostName,
    change: impl FnOnce(&mut DomuList),
) -> Result<(), Message> {
    let _lock = lock_received(system)?;
    let mut list = read_received(system, host).unwrap_or_default();
    change(&mut list);
    save_received(system, host, &list, &received_configs(system, host))
}

/// Removes the list of a host.
pub(crate) fn discard_received(system: &dyn System, host: &HostName) -> Result<(), Message> {
    for known in senders(system).iter().filter(|name| *name == host) {
        let _lock = lock_received(system)?;
        list_file(known).remove(system)?;
        configs_file(known).remove(system)?;
    }
    Ok(())
}

/// Takes a domU out of the list of a host, because one of the two no longer has its disks.
pub(crate) fn drop_record(
    system: &dyn System,
    sender: &HostName,
    domu: &DomuName,
) -> Result<(), Message> {
    let _lock = lock_received(system)?;
    for host in senders(system) {
        if host == *sender
            && let Some(mut list) = read_received(system, &host)
            && let Some(record) = list.domus.remove(domu)
        {
            let mut configs = received_configs(system, &host);
            configs.retain(|digest, _| record.config.iter().all(|it| it.digest != *digest));
            save_received(system, &host, &list, &configs)?;
        }
    }
    Ok(())
}

/// Marks a domU as removed in the received lists, and removes the texts of its config. Its records
/// stay, as they do when the sender removes a domU, so that a failover can tell a removed domU from
/// one that was never listed.
pub(crate) fn forget(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    // `xen-migrate forget` runs this on the standbys too, which changes their copy of this host's
    // list. The record of what was delivered to them is then wrong, and is dropped.
    if read_own(system).list.current_record(domu).is_some() {
        update_own(system, |own| own.deliveries.clear())?;
    }
    let has_domu = |list: DomuList| list.current_record(domu).is_some();
    for host in &senders(system) {
        if !read_received(system, host).is_some_and(has_domu) {
            continue;
        }
        // The list is read again under the lock, because the host may have sent a new one.
        let _lock = lock_received(system)?;
        let mut list = read_received(system, host).unwrap_or_default();
        let mut configs = received_configs(system, host);
        if let Some(record) = list.domus.get_mut(domu) {
            record.is_removed = true;
            record.starts_at_boot = false;
            if let Some(config) = record.config.take() {
                configs.remove(&config.digest);
            }
        }
        save_received(system, host, &list, &configs)?;
    }
    Ok(())
}

/// Checks that the lists can be read, so that `status` reports a damaged one.
pub(super) fn audit(audit: &mut FileAudit<'_>) {
    audit.check_json(msg!("it is not known what the standbys have"), OWN_LIST);
    let loss = |host: &HostName| msg!("a failover guesses until {} sends its list again", host);
    for host in senders(audit.system) {
        audit.check_json(loss(&host), list_file(&host));
    }
    for host in owners(audit.system, RECEIVED_FOLDER, ".configs") {
        audit.check_json(loss(&host), configs_file(&host));
    }
}
