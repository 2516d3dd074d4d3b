//! Sends this host's list of domUs to its standbys.
//!
//! While DRBD shows a host as disconnected, only the timer sends to it, and only if it answers. So no
//! command loses time on a dead one.
//!
//! A *sync* builds the list anew, and sends each standby the part that concerns it, with the
//! configs: a *transfer*. A *delivery* is the saved result of the last transfer to a host, with
//! its digest. It tells the next sync whether another transfer is *due*.

use super::{copies, own_list};
use crate::core::drbd::ResourceConfig;
use crate::core::protocol::hex;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, add_missing};
use crate::core::report::xen::Toolstack;
use crate::core::standby::delivery::{Delivery, DeliveryResult, OwnList, SyncCause, is_due};
use crate::core::stored::domu_list::{
    ConfigTexts, DomuList, ListReceipt, ListTransfer, ListedDomu,
};
use crate::core::stored::former_replica::FormerReplica;
use crate::core::stored::remembered_fleet::RememberedFleet;
use crate::core::stored::state_file::Moment;
use crate::drbd::get_gi::ReadAhead;
use crate::fleet::memory;
use crate::host::act::connections::resume::resume_given_up_links;
use crate::host::act::connections::{joined_sides, stuck};
use crate::host::act::routine_verify;
use crate::host::context::Context;
use crate::host::observe::hostname;
use crate::host::observe::inspect::HostState;
use crate::host::placement::end_starts_as_standby;
use crate::host::remember::inspect_host;
use crate::host::stale_generations::{self, Disks, own_entries};
use crate::host::store::{domu_lists, record};
use crate::host::{cut_links, merged_volumes, peers};
use crate::msg;
use crate::peer::{PeerError, RemoteHost, ssh};
use crate::standby::former;
use crate::system::{System, To};
use sha2::{Digest, Sha256};

/// Runs `check --sync-only`. A timer runs that every minute, so without a terminal it reports a
/// problem only once.
pub(crate) fn sync_by_timer(context: Context<'_>) -> CommandResult {
    let system = context.system;
    domu_lists::record_timer_run(system).map_err(failed)?;
    let earlier_problems = domu_lists::problems(system);
    if let Err(why) = sync(context, &SyncCause::Timer) {
        domu_lists::record_sync_failure(system, Some(&why.english())).map_err(failed)?;
    }
    record::mend(system);
    former::tell_former_hosts(system).map_err(failed)?;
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
    if let Some(lost) = domu_lists::read_own(context.system).lost_starts_problem() {
        let (text, advice) = (msg!("Warning: {}", lost.what), lost.advice());
        context.print_with_advice(To::Err, &text, advice.as_slice());
    }
}

/// Warns of each standby that has not got the last list. It would fail over by an earlier one.
pub(crate) fn warn_of_untold_standbys(context: Context<'_>) {
    for (host, delivery) in &domu_lists::read_own(context.system).deliveries {
        if let DeliveryResult::Failed(why) = &delivery.result {
            let text = msg!(
                "Warning: {} was not told, and has an old list for a failover: {}",
                host,
                why
            );
            let retry = OwnCommand::CheckSync.as_fix_if(msg!("{} is reachable again", host));
            context.print_with_advice(To::Warning, &text, &[retry]);
        }
    }
}

/// Brings this host's list up to date and sends it. A success clears the saved failure of a sync.
pub(crate) fn sync(context: Context<'_>, cause: &SyncCause) -> Result<(), Message> {
    derive_and_send(context, cause)?;
    domu_lists::record_sync_failure(context.system, None)
}

/// The work of a sync. Its inspection also ends declarations of dead hosts.
fn derive_and_send(context: Context<'_>, cause: &SyncCause) -> Result<(), Message> {
    let system = context.system;
    if *cause == SyncCause::Timer {
        system.log_error(resume_given_up_links(system));
    }
    // Without a migration key, no standby can be reached.
    if !ssh::has_key(system, &hostname::host(system)?) {
        // The operator can end only the alarm of a merge that has been recorded.
        if *cause == SyncCause::Timer && merged_volumes::has_news(system) {
            merged_volumes::remember(system, &inspect_host(context)?.drbd);
        }
        return Ok(());
    }
    let lock = domu_lists::lock_own(system)?;
    let host_state = inspect_host(context)?;
    peers::roles::remember(system, &host_state);
    own_entries::record_forks_of_running_domus(system, &host_state);
    if *cause == SyncCause::Timer {
        joined_sides::leave_all(system, &host_state.drbd);
        cut_links::record_connections(system, &host_state.drbd);
        let drbd = &host_state.drbd;
        let disks = Disks {
            metadata: &ReadAhead::of(&drbd.conf.resources, &drbd.replicas),
            ..drbd.disks(system, &host_state.host)
        };
        disks.bring_record_up_to_date(system, drbd.read_errors.is_empty());
    }
    let mut sent = Ok(());
    if sends_lists(&host_state) {
        end_starts_as_standby(system, |domu| host_state.has_moved_elsewhere(system, domu));
        sent = send_own_list(system, &host_state, &[], cause);
    }
    // What follows may wait for silent hosts, which must hold up no command.
    drop(lock);
    if *cause == SyncCause::Timer {
        let told = sync_with_lost_peers(system, &host_state);
        stuck::end_where_writes_are_missed(context, &host_state);
        merged_volumes::remember(system, &host_state.drbd);
        system.log_error(routine_verify::go_on(system, &host_state));
        told?;
    }
    sent
}

/// `xm` runs a config as a program, so none is sent or taken.
fn sends_lists(host_state: &HostState) -> bool {
    host_state.toolstack != Toolstack::Xm
}

/// Makes up for a broken link of DRBD: a host that answers all the same has the replicas outdated
/// that miss writes, and gets the list.
fn sync_with_lost_peers(system: &dyn System, before: &HostState) -> Result<(), Message> {
    let list = domu_lists::read_own(system).list;
    let mut answers = memory::ask_past_absent_peers(system, before);
    // A host that has left this one with an old copy would refuse the list.
    answers.retain(|there| there.news_for(&before.host).is_empty());
    if answers.is_empty() {
        return Ok(());
    }
    let drbd = before.drbd.clone().with_current_replicas(system);
    let told = answers.iter().map(|it| (&it.host, it.left_behind.clone()));
    drbd.disks(system, &before.host).learn(system, told);
    for there in &answers {
        let peer = RemoteHost::new(system, &before.host, &there.host);
        cut_links::outdate_older_replicas(system, &peer, &drbd, there);
        let outdated = cut_links::outdate_own_replicas(system, &before.host, &drbd, there);
        system.log_error(outdated);
    }
    let _lock = domu_lists::lock_own(system)?;
    // A command has seen more meanwhile. Its list goes there with the next run.
    if domu_lists::read_own(system).list != list || !sends_lists(before) {
        return Ok(());
    }
    let answered = Vec::from_iter(answers.into_iter().map(|there| there.host));
    send_own_list(system, before, &answered, &SyncCause::Timer)
}

/// Builds the list and sends it. On the way it looks after the copies of configs here. The
/// `answered` hosts get it even if DRBD is not connected to them.
fn send_own_list(
    system: &dyn System,
    host_state: &HostState,
    answered: &[HostName],
    cause: &SyncCause,
) -> Result<(), Message> {
    let mut own = domu_lists::read_own(system);
    let mut standbys = connected_standbys(system, host_state);
    for host in answered {
        add_missing(
            &mut standbys,
            [host_name_in_table(host_state, host).clone()],
        );
    }
    // Forget what was sent to a host that is disconnected, so that it gets the list again when it
    // is back.
    own.deliveries.retain(|host, _| standbys.contains(host));
    if standbys.is_empty() {
        return domu_lists::save_own(system, &own);
    }
    let (list, texts) = own_list::build(system, host_state, &own.list)?;
    own.list = list;
    // This host is a standby too. Add the copies that it lacks of other hosts' configs, and hide
    // those of the domUs whose home it has become.
    copies::make_missing(system, host_state);
    copies::hide_replaced(system, host_state, &own.list)?;
    // The list is saved before it is sent, so that no standby gets a config that this host could
    // forget in a crash.
    domu_lists::save_own(system, &own)?;
    deliver(system, host_state, &standbys, &mut own, &texts, cause)?;
    // Now `own` also has the results of the deliveries.
    domu_lists::save_own(system, &own)
}

/// The hosts to send the list to.
fn connected_standbys(system: &dyn System, host_state: &HostState) -> Vec<HostName> {
    let drbd = &host_state.drbd;
    let mut hosts = Vec::new();
    let mut is_any_connected = false;
    // The hosts with a disk to which DRBD is connected. A tiebreaker gets no domU, but if it sends
    // lists itself, it is a member of the fleet and needs to hear of the others.
    let sends_lists = |host: &&HostName| host_state.received_lists(system).contains_key(*host);
    for replica in &drbd.replicas {
        for link in drbd.links_of(&replica.resource) {
            is_any_connected |= link.is_connected();
            let connected = link.host().filter(|_| link.is_connected());
            let member = connected.filter(sends_lists);
            if let Some(host) = link.connected_host_with_disk().or(member) {
                add_missing(&mut hosts, [host_name_in_table(host_state, host).clone()]);
            }
        }
    }
    // The table may have a host that drbd.conf knows only under another name. Any link may then
    // lead to that host, so it counts as connected while any link is.
    for host in hosts_in_table(host_state) {
        if is_any_connected && !host_state.drbd.is_in_conf(host) {
            add_missing(&mut hosts, [host.clone()]);
        }
    }
    hosts.retain(|host| *host != host_state.host);
    hosts
}

/// The hosts that the entries of the table name.
fn hosts_in_table(host_state: &HostState) -> impl Iterator<Item = &HostName> {
    let entries = host_state.table.entries.iter();
    entries.flat_map(|entry| &entry.hosts)
}

/// The name by which the table calls a host, for which ssh is set up.
fn host_name_in_table<'a>(host_state: &'a HostState, host: &'a HostName) -> &'a HostName {
    hosts_in_table(host_state)
        .find(|other| *other == host)
        .unwrap_or(host)
}

fn is_only_tiebreaker(host_state: &HostState, host: &HostName) -> bool {
    let resources = host_state.drbd.conf.resources.iter();
    let mut as_peer = resources.filter_map(|resource| resource.peer_on(host));
    host_state.drbd.is_in_conf(host) && as_peer.all(|peer| peer.diskless)
}

/// Sends the list to each standby for which that is due, and records the result.
fn deliver(
    system: &dyn System,
    host_state: &HostState,
    standbys: &[HostName],
    own: &mut OwnList,
    texts: &ConfigTexts,
    cause: &SyncCause,
) -> Result<(), Message> {
    let at = Moment::from(system.now());
    let fleet = memory::remember_this_host(system, host_state, &RememberedFleet::default());
    let moves = record::known(system).former_replicas.clone();
    let record = stale_generations::read(system);
    let (mut calls, mut due) = (Vec::new(), Vec::new());
    for host in standbys {
        let mut transfer = transfer_for(host_state, host, &own.list, texts);
        transfer.removed_domus.retain(|domu| {
            let listed = &own.list.domus[domu];
            !is_half_moved(host_state, &moves, host, listed) && !has_one_copy(host_state, listed)
        });
        transfer.fleet = fleet.clone();
        transfer.left_behind = record.about(|name| {
            let configured = host_state.drbd.configured_resource(name);
            configured.is_some_and(|it| it.may_have_host(host))
        });
        // The digest includes this host's name. A standby keeps the list under that name, so the
        // list must be sent again when it changes.
        let sent = serde_json::to_vec(&(&host_state.host, &transfer))?;
        let digest = hex(&Sha256::digest(sent));
        // The operator may limit the sync to one peer, and may name domUs whose config here is the
        // right one. These are added after the digest: they belong to this one sync, not to the
        // list.
        if let SyncCause::Operator { domus, peer } = cause {
            if peer.as_ref().is_some_and(|peer| peer != host) {
                continue;
            }
            transfer.confirmed_domus.clone_from(domus);
        }
        if is_due(own.deliveries.get(host), &digest, cause, at) {
            let peer = RemoteHost::new(system, &host_state.host, host);
            calls.push(peer.list_call(&transfer));
            due.push((peer, digest));
        }
    }
    let outputs = system.run_all(&calls, peers::MAX_PARALLEL_HOSTS);
    for ((peer, digest), output) in due.into_iter().zip(outputs) {
        let (host, answer) = (&peer.host, peer.read_list_receipt(output));
        // A tiebreaker is owed no list, so it is no problem if it stops taking them.
        if matches!(answer, Ok(Some(_))) && !is_only_tiebreaker(host_state, host) {
            own.past_recipients.insert(host.clone());
        }
        let result = handle_answer(system, own, host, answer)?;
        let delivery = Delivery { digest, at, result };
        own.deliveries.insert(host.clone(), delivery);
    }
    Ok(())
}

/// Acts on the answer of `host` to a transfer, and returns the result to save for that delivery.
fn handle_answer(
    system: &dyn System,
    own: &OwnList,
    host: &HostName,
    answer: Result<Option<ListReceipt>, PeerError>,
) -> Result<DeliveryResult, Message> {
    match answer {
        Ok(Some(mut receipt)) => {
            // A standby reports the domUs that it knows from earlier lists and misses in this one.
            // If it has two names here, it gets one part of the list under each, and misses the
            // other part each time. So only the domUs that the whole list lacks are kept.
            let is_unknown = |domu: &DomuName| !own.list.domus.contains_key(domu);
            receipt.unmentioned_domus.retain(is_unknown);
            Ok(DeliveryResult::Received(receipt))
        }
        // The host takes no lists, because it has `xm`. Then it sends none
        // either, and a list that it once sent here would never be updated.
        Ok(None) => {
            domu_lists::discard_received(system, host)?;
            Ok(DeliveryResult::TakesNoList)
        }
        Err(error) if own.is_standby(host) => Ok(DeliveryResult::Failed(error.reason())),
        // Only drbd.conf names the host, and it has never taken a list. That is no problem: it need
        // not have a migration key or this program.
        Err(_) => Ok(DeliveryResult::NoStandby),
    }
}

/// The part of the list that concerns one host. Configs can have passwords, so the host gets only
/// the domUs for which it is a standby.
fn transfer_for(
    host_state: &HostState,
    host: &HostName,
    list: &DomuList,
    texts: &ConfigTexts,
) -> ListTransfer {
    // If drbd.conf names the host, it tells for which domUs the host has the disks. Otherwise only
    // the table entries tell, and the host may have the disks of further domUs.
    let are_its_disks_known = host_state.drbd.is_in_conf(host);
    let mut transfer = ListTransfer::default();
    // A standby relies on a list that is kept current, so a list that may lack domUs is not marked
    // as one.
    transfer.list.is_kept_current = list.is_kept_current && are_its_disks_known;
    for (domu, record) in &list.domus {
        let is_standby = if are_its_disks_known {
            has_all_disks(host_state, host, record)
        } else {
            let entry = record.entry.as_ref();
            entry.is_some_and(|entry| entry.hosts.contains(host))
        };
        if is_standby && !record.is_removed {
            transfer.list.domus.insert(domu.clone(), record.clone());
            if let Some(config) = &record.config
                && let Some(text) = texts.get(&config.digest)
            {
                transfer.configs.insert(config.digest.clone(), text.clone());
            }
        } else if record.is_removed || are_its_disks_known {
            // The domU is gone, or the host is known to lack one of its disks.
            transfer.removed_domus.push(domu.clone());
        }
        // Any other domU is not mentioned, because the host may have its disks.
    }
    transfer
}

/// Whether `disk move` has taken some disks of the domU from the host, and has left it others. It
/// keeps the config then, which no other standby can have yet, and cannot start from it.
fn is_half_moved(
    host_state: &HostState,
    moves: &[FormerReplica],
    host: &HostName,
    listed: &ListedDomu,
) -> bool {
    let is_there = |name: &ResourceName| {
        let configured = host_state.drbd.configured_resource(name);
        configured.is_some_and(|it| it.has_host(host))
    };
    let has_left = |name: &ResourceName| {
        let mut all = moves.iter();
        all.any(|it| it.resource == *name && it.host == *host)
    };
    let mut resources = listed.resources.iter();
    !listed.is_removed
        && resources.clone().any(is_there)
        && resources.clone().any(|name| !is_there(name))
        && resources.all(|name| is_there(name) || has_left(name))
}

/// Until a new replica is filled, the one that it replaces may become the last, and need the config.
fn has_one_copy(host_state: &HostState, listed: &ListedDomu) -> bool {
    let is_replicated = |name: &ResourceName| {
        let replica = host_state.drbd.kernel_replica(name);
        replica.is_some_and(|it| it.peers_in_sync().next().is_some())
    };
    !listed.is_removed && !listed.resources.iter().all(is_replicated)
}

/// Whether drbd.conf gives the host a disk of each resource of the domU. With `floating` peers, any
/// host may have one.
fn has_all_disks(host_state: &HostState, host: &HostName, listed: &ListedDomu) -> bool {
    let has_disk = |resource: &ResourceConfig| {
        resource.is_floating() || resource.peer_on(host).is_some_and(|peer| !peer.diskless)
    };
    let has_replica = |name: &ResourceName| {
        let configured = host_state.drbd.configured_resource(name);
        configured.is_some_and(has_disk)
    };
    listed.resources.iter().all(has_replica)
}
