//! Sends this host's list of domUs to its standbys.
//!
//! Only hosts that DRBD is connected to are contacted, so no time is lost on a dead one.
//!
//! A *sync* builds the list anew, and sends each standby the part that concerns it, with the
//! configs: a *transfer*. A *delivery* is the saved result of the last transfer to a host, with
//! its digest. It tells the next sync whether another transfer is *due*.

use super::{copies, own_list};
use crate::core::drbd::ResourceConfig;
use crate::core::exit::{CommandResult, Exit, failed};
use crate::core::fleet::links;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, ResourceName, add_host, has_host};
use crate::core::protocol::hex;
use crate::core::standby::delivery::{Delivery, DeliveryResult, OwnList, SyncCause, is_due};
use crate::core::standby::list::{ConfigTexts, DomuList, ListTransfer, ListedDomu};
use crate::core::status_file::Moment;
use crate::core::xen::Toolstack;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::{self, HostState};
use crate::host::peers::{self, signs_of_life};
use crate::host::store::domu_lists;
use crate::host::store::parsed_configs::{self, ConfigCache};
use crate::msg;
use crate::peer::{RemoteHost, ssh};
use crate::system::{System, To};
use sha2::{Digest, Sha256};

/// Runs `check --sync-only`. A timer runs that every minute, so without a terminal it reports a
/// problem only once.
pub(crate) fn sync_by_timer(context: Context<'_>) -> CommandResult {
    let system = context.system;
    domu_lists::note_timer_run(system).map_err(failed)?;
    let earlier_problems = domu_lists::problems(system);
    if let Err(why) = sync(context, &SyncCause::Timer) {
        domu_lists::note_sync_failure(system, Some(&why.english())).map_err(failed)?;
    }
    let problems = domu_lists::problems(system);
    for problem in &problems {
        if context.console.is_interactive() || !earlier_problems.contains(problem) {
            context.console.print_message(To::Err, &problem.what);
        }
    }
    Ok(if problems.is_empty() {
        Exit::Done
    } else {
        Exit::Failed
    })
}

/// Sends the list after a command has done its work. A failure does not change the command's
/// result; `status` reports it.
pub(crate) fn sync_after_command(context: Context<'_>) {
    if context.should_stop() {
        return;
    }
    if let Err(why) = sync(context, &SyncCause::Command) {
        let text = msg!("cannot send the list of domUs: {}", why);
        context.system.log(&text.english());
    }
    // The standbys' receipts may show that this host has lost configs that used to start at boot.
    if let Some(lost) = domu_lists::read_own(context.system).lost_starts_at_boot() {
        let (text, advice) = (msg!("Warning: {}", lost.what), lost.advice());
        context
            .console
            .print_with_advice(To::Err, &text, advice.as_slice(), 2);
    }
}

/// Brings this host's list up to date and sends it. A success clears the saved failure of a sync.
pub(crate) fn sync(context: Context<'_>, cause: &SyncCause) -> Result<(), Message> {
    derive_and_send(context, cause)?;
    domu_lists::note_sync_failure(context.system, None)
}

/// Derives this host's list, sends it where that is due, and saves it.
fn derive_and_send(context: Context<'_>, cause: &SyncCause) -> Result<(), Message> {
    let system = context.system;
    if !ssh::has_key(system, &hostname::host(system)?) {
        return Ok(());
    }
    let _lock = domu_lists::lock_own(system)?;
    let host_state = inspect::host_state(system, context.toolstack)?;
    // A host that DRBD has met stops counting as dead. This sync runs every minute; without the
    // timer, only the next command would notice it.
    signs_of_life::end_declarations_by_drbd(system, &host_state.drbd);
    // `xm` runs a config as a program, so none is sent or taken.
    if host_state.toolstack == Toolstack::Xm {
        return Ok(());
    }
    let mut own = domu_lists::read_own(system);
    let standbys = connected_standbys(&host_state);
    // Forget what was sent to a host that is disconnected, so that it gets the list again when it
    // is back.
    own.deliveries.retain(|host, _| standbys.contains(host));
    if standbys.is_empty() {
        return domu_lists::save_own(system, &own);
    }
    host_state
        .config_reader
        .import_cache(parsed_configs::read(system, ConfigCache::Lists));
    let (list, texts) = own_list::build(system, &host_state, &own.list)?;
    parsed_configs::save(
        system,
        ConfigCache::Lists,
        &host_state.config_reader.export_cache(),
    );
    own.list = list;
    // This host is a standby too. Add the copies that it lacks of other hosts' configs, and hide
    // those of the domUs whose home it has become.
    copies::make_missing(system, &host_state);
    copies::hide_replaced(system, &host_state, &own.list)?;
    // The list is saved before it is sent, so that no standby gets a config that this host could
    // forget in a crash.
    domu_lists::save_own(system, &own)?;
    deliver(system, &host_state, &standbys, &mut own, &texts, cause)?;
    domu_lists::save_own(system, &own)
}

/// The hosts to send the list to: those with a connected disk, and those of the table that
/// drbd.conf does not name. drbd.conf may have such a host under another name, so it is not known
/// which link leads to it. It therefore counts while any link is connected.
fn connected_standbys(host_state: &HostState) -> Vec<HostName> {
    let drbd = &host_state.drbd;
    let mut hosts = Vec::new();
    let mut is_any_connected = false;
    for replica in &drbd.replicas {
        for link in links(replica, drbd.configured_resource(&replica.resource)) {
            is_any_connected |= link.is_connected();
            if let Some(host) = link.connected_host_with_disk() {
                add_host(&mut hosts, host_name_in_table(host_state, host));
            }
        }
    }
    for host in host_state
        .table
        .entries
        .iter()
        .flat_map(|entry| &entry.hosts)
    {
        if is_any_connected && !is_in_drbd_conf(host_state, host) {
            add_host(&mut hosts, host);
        }
    }
    hosts.retain(|host| !host.same_host(&host_state.host));
    hosts
}

/// The name by which the table calls a host, for which ssh is set up.
fn host_name_in_table<'a>(host_state: &'a HostState, host: &'a HostName) -> &'a HostName {
    let mut table_hosts = host_state
        .table
        .entries
        .iter()
        .flat_map(|entry| &entry.hosts);
    table_hosts
        .find(|other| other.same_host(host))
        .unwrap_or(host)
}

fn is_in_drbd_conf(host_state: &HostState, host: &HostName) -> bool {
    let files = &host_state.drbd.conf.resources;
    files.iter().any(|file| file.has_host(host))
}

/// A transfer that is due.
struct DueTransfer<'a> {
    peer: RemoteHost<'a>,
    transfer: ListTransfer,
    digest: String,
}

/// Sends the list to each standby for which that is due, and notes the result.
fn deliver(
    system: &dyn System,
    host_state: &HostState,
    standbys: &[HostName],
    own: &mut OwnList,
    texts: &ConfigTexts,
    cause: &SyncCause,
) -> Result<(), Message> {
    let now = Moment::from(system.now());
    let mut due = Vec::new();
    for host in standbys {
        let mut transfer = transfer_for(host_state, host, &own.list, texts);
        // The digest includes this host's name. A standby keeps the list under that name, so the
        // list must be sent again when it changes.
        let sent = serde_json::to_vec(&(&host_state.host, &transfer))?;
        let digest = hex(&Sha256::digest(sent));
        // The operator may limit the sync to one peer, and may name domUs to confirm.
        if let SyncCause::Operator { domus, peer } = cause {
            if peer.as_ref().is_some_and(|peer| !peer.same_host(host)) {
                continue;
            }
            transfer.confirmed_domus.clone_from(domus);
        }
        if is_due(own.deliveries.get(host), &digest, cause, now) {
            let peer = RemoteHost::new(system, &host_state.host, host);
            due.push(DueTransfer {
                peer,
                transfer,
                digest,
            });
        }
    }
    let calls: Vec<_> = due
        .iter()
        .map(|one| one.peer.list_call(&one.transfer))
        .collect();
    let outputs = system.run_all(&calls, peers::MAX_PARALLEL_HOSTS);
    for (sent, output) in due.into_iter().zip(outputs) {
        let host = &sent.peer.host;
        let result = match sent.peer.read_list_receipt(output) {
            Ok(Some(mut receipt)) => {
                // The receipt names domUs that the transfer has not mentioned. A host that has two
                // names here gets a part of the list under each, and names the other part. So only
                // domUs that are not in the whole list count.
                let is_unknown = |domu: &DomuName| !own.list.domus.contains_key(domu);
                receipt.unmentioned_domus.retain(is_unknown);
                own.past_recipients.insert(host.clone());
                DeliveryResult::Received(receipt)
            }
            // The host takes no lists, so the list that it once sent here is discarded too.
            Ok(None) => {
                domu_lists::discard_received(system, host)?;
                DeliveryResult::TakesNoList
            }
            Err(error) if own.is_standby(host) => DeliveryResult::Failed(error.reason()),
            // Only drbd.conf names the host, and it has never taken a list. That is no problem: it
            // need not have a migration key or this program.
            Err(_) => DeliveryResult::NoStandby,
        };
        let delivery = Delivery {
            digest: sent.digest,
            at: now,
            result,
        };
        own.deliveries.insert(host.clone(), delivery);
    }
    Ok(())
}

/// The part of the list that concerns one host. Configs can have passwords, so the host gets only
/// those of the domUs that it shares.
fn transfer_for(
    host_state: &HostState,
    host: &HostName,
    list: &DomuList,
    texts: &ConfigTexts,
) -> ListTransfer {
    let is_named_in_drbd_conf = is_in_drbd_conf(host_state, host);
    let mut transfer = ListTransfer::default();
    // A host that drbd.conf does not name gets only the domUs whose entries name it. It has to
    // guess the others, so it must not rely on the list.
    transfer.list.is_kept_current = list.is_kept_current && is_named_in_drbd_conf;
    for (domu, record) in &list.domus {
        let is_shared = if is_named_in_drbd_conf {
            has_all_disks(host_state, host, record)
        } else {
            record
                .entry
                .iter()
                .any(|entry| has_host(&entry.hosts, host))
        };
        if is_shared && !record.is_removed {
            transfer.list.domus.insert(domu.clone(), record.clone());
            if let Some(config) = &record.config
                && let Some(text) = texts.get(&config.digest)
            {
                transfer.configs.insert(config.digest.clone(), text.clone());
            }
        } else if is_named_in_drbd_conf || record.is_removed {
            // The domU is gone, or drbd.conf shows that the host lacks one of its disks. Of a host
            // that drbd.conf does not name the latter is not known, so the domU is not mentioned.
            transfer.removed_domus.push(domu.clone());
        }
    }
    transfer
}

/// Whether drbd.conf gives the host a disk of each resource of the domU. With `floating` peers, any
/// host may have one.
fn has_all_disks(host_state: &HostState, host: &HostName, listed: &ListedDomu) -> bool {
    let has_disk = |file: &ResourceConfig| {
        file.is_floating() || file.peer_on(host).is_some_and(|peer| !peer.diskless)
    };
    let has_replica = |name: &ResourceName| {
        host_state
            .drbd
            .configured_resource(name)
            .is_some_and(has_disk)
    };
    listed.resources.iter().all(has_replica)
}
