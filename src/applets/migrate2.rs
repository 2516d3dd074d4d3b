//! `migrate2`: answers a request of a peer. It is the only command that the migration key may run.
//!
//! The request is in `SSH_ORIGINAL_COMMAND` ([`crate::core::protocol`]). The answer is a line of
//! JSON on standard output; messages for a person go to standard error, which ssh forwards. The
//! peer is identified by `--peer` in the `command=` line of its key, as `setup` writes it, or else
//! by its address.
//!
//! [`serve`] parses the request, identifies the peer and prints the answer. [`answer`] has one arm
//! for each kind of request, and the functions after it carry out the longer ones. An `Err` from
//! them is sent to the peer as a refusal.

use crate::cli::xen_migrate::Migrate2Args;
use crate::core::action::Action;
use crate::core::command::OwnCommand;
use crate::core::exit::CommandResult;
use crate::core::exit::Exit;
use crate::core::history::Operation;
use crate::core::message::Message;
use crate::core::migration::{arrival, authorize::permit};
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::protocol::{self, BadRequest, REFUSAL_PREFIX, RequestKind};
use crate::core::snapshot::{DomuSnapshot, may_fetch_by_files};
use crate::core::status_file::StateEntry;
use crate::core::wire::options::WireOptions;
use crate::fleet;
use crate::host::act::actions::{self, ActionContext};
use crate::host::act::outdate;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, HostState, SnapshotPurpose};
use crate::host::observe::{details, generations, hostname};
use crate::host::peers;
use crate::host::peers::signs_of_life;
use crate::host::store::domu_lock::{lock_name, receive_lock_name};
use crate::host::store::history::HistoryRecorder;
use crate::host::store::parsed_configs::{self, ConfigCache};
use crate::host::store::{dead_hosts, maintenance, migrate_tab, status_file};
use crate::lifecycle;
use crate::migration::reverse;
use crate::migration::send;
use crate::migration::{receive, recover};
use crate::msg;
use crate::peer::{Answer, Pong, lines, reason};
use crate::standby;
use crate::system::console::RedirectedConsole;
use crate::system::{Call, Console, To};
use std::time::Duration;

/// Answers one request. Returns the exit code.
pub(crate) fn serve(context: Context<'_>, args: &Migrate2Args) -> i32 {
    let system = context.system;
    let asked = context.environment.ssh_original_command.as_deref();
    let request = match protocol::parse(asked) {
        Ok(request) => request,
        Err(bad) => return refuse_bad_request(context, &bad),
    };
    // All messages go to standard error, because standard output has only the answer. A peer
    // can ask for a tag on each line, which tells it where the line was meant to go.
    let answer_to = context.console;
    let wants_tags = request.wants_tags;
    let say = |to, line: &str| {
        if wants_tags {
            answer_to.say(To::Err, &lines::add_tags(to, line));
        } else {
            answer_to.say(To::Err, line);
        }
    };
    let context = Context {
        console: &RedirectedConsole::new(answer_to, &say),
        ..context
    };
    // A refusal normally has an extra line with the parts of its reason, for the peer to parse. The
    // request that streams a domU's memory gets none: its standard error ends up in the log of
    // `xl migrate`.
    let is_stream = matches!(request.kind, RequestKind::Receive { .. });
    let refuse_because = |why: &Message| {
        if !is_stream {
            answer_to.say(To::Err, &reason::line(why));
        }
        refuse(answer_to, &why.english())
    };
    let peer = match identify_peer(context, args, request.from.as_ref()) {
        Ok(peer) => peer,
        Err(why) => {
            system.log(&format!("migrate2: refused: {}", why.english()));
            return refuse_because(&why);
        }
    };
    if let Some(peer) = &peer {
        signs_of_life::record(system, peer, "it has sent a request");
    }
    let who = peer.as_ref().map_or("?", HostName::as_str);
    log_request(context, who, &request);
    let context = Context {
        asked_by: peer.as_ref(),
        ..context
    };
    match answer(context, request.kind) {
        // Print no answer after a stream: its standard output belongs to xl.
        Ok(Answer::Ended(code)) if is_stream => code,
        Ok(answer) => {
            answer_to.say(To::Machine, &answer.line());
            match answer {
                Answer::Ended(code) => code,
                _ => 0,
            }
        }
        Err(why) => {
            system.log(&format!("migrate2: refused {who}: {}", why.english()));
            refuse_because(&why)
        }
    }
}

/// Logs and refuses a request that cannot be parsed. Returns the exit code.
fn refuse_bad_request(context: Context<'_>, bad: &BadRequest) -> i32 {
    let system = context.system;
    let from = peer_address(context).unwrap_or_default();
    system.log(&format!("migrate2: refused: {bad} (from {from})"));
    if *bad == BadRequest::Missing {
        // Without a request, no peer waits for an answer in JSON.
        print_refusal(context.console, &bad.to_string());
        return Exit::Refused.code();
    }
    refuse(context.console, &bad.to_string())
}

fn log_request(context: Context<'_>, who: &str, request: &protocol::Request) {
    let system = context.system;
    let shown = protocol::without_config(&request.to_string());
    let shown: String = shown.chars().take(protocol::MAX_REQUEST_BYTES).collect();
    // A request that brings a list is not logged here, but later, and only if the list has changed.
    if request.kind != RequestKind::TakeList {
        system.log(&format!("migrate2: {who} asks: {shown}"));
    }
}

/// Answers a request of `context.asked_by`. Only `Receive` may come from an unknown peer, because a
/// plain `xl migrate` sends it without a name.
fn answer(context: Context<'_>, request: RequestKind) -> Result<Answer, Message> {
    let system = context.system;
    Ok(match (request, context.asked_by) {
        (
            RequestKind::Receive {
                incoming,
                xl_arguments,
            },
            peer,
        ) => Answer::Ended(receive::receive(
            context,
            peer.cloned(),
            incoming,
            &xl_arguments,
        )),
        (_, None) => return Err(msg!("the request does not say who asks")),
        (RequestKind::Ping, Some(peer)) => pong(context, peer.clone())?,
        (RequestKind::Snapshot { domu, resources }, Some(_)) => {
            Answer::Snapshot(Box::new(full_snapshot(context, &domu, &resources)?))
        }
        (RequestKind::ShortSnapshot { domu }, Some(peer)) => {
            Answer::Snapshot(Box::new(snapshot_before_reverse(context, peer, &domu)?))
        }
        (RequestKind::FinishMigration { domu, resources }, Some(peer)) => {
            Answer::Snapshot(Box::new(finish_arrival(context, peer, &domu, &resources)?))
        }
        (RequestKind::Snapshots { domus }, Some(_)) => {
            Answer::Snapshots(inspect_several(context, &domus)?)
        }
        (RequestKind::Details(inquiry), Some(peer)) => {
            Answer::Details(details::answer_inquiry(system, &inquiry, peer))
        }
        (RequestKind::Inventory(scope), Some(peer)) => Answer::Survey(Box::new(
            fleet::full_inventory(context, &scope, Some(peer))?,
        )),
        (RequestKind::Probe { hosts }, Some(_)) => Answer::Probed(peers::reachability(
            system,
            &hostname::host(system)?,
            &hosts,
        )),
        (RequestKind::NotDead { host }, Some(peer)) => {
            dead_hosts::remove(system, &host, &format!("{peer} says so"))?;
            Answer::Ended(0)
        }
        (RequestKind::Absences(told), Some(peer)) => {
            let drbd = inspect::drbd_state(system, &hostname::host(system)?);
            Answer::Absences(fleet::survivors::answer_absences(
                system, &drbd, peer, &told,
            ))
        }
        (RequestKind::Outdate { resource }, Some(peer)) => {
            Answer::Data(outdate::outdate(system, &resource, peer)?)
        }
        (RequestKind::RunActions { domu, actions }, Some(peer)) => {
            run_actions(context, peer, &domu, &actions)?
        }
        (RequestKind::Send { domu, options }, Some(peer)) => {
            send_to_peer(context, peer, &domu, &options)?
        }
        // Only a migration with this peer. `Recover` below is the whole command, with any host.
        (RequestKind::RecoverMigration { domu }, Some(peer)) => {
            recover_with_peer(context, peer, &domu)?
        }
        (RequestKind::Lifecycle { domu, request }, Some(peer)) => {
            lifecycle::serve::answer(context, peer, &domu, &request)?
        }
        (RequestKind::KeepConfig { domu, text }, Some(peer)) => {
            standby::configs::store_from_older_peer(context, peer, &domu, text)?;
            Answer::Ended(0)
        }
        (RequestKind::TakeConfig { domu, length }, Some(peer)) => {
            standby::configs::store_from_stdin(context, peer, &domu, length)?;
            Answer::Ended(0)
        }
        (RequestKind::TakeList, Some(peer)) => {
            Answer::ListReceipt(standby::receive::receive_list(context, peer)?)
        }
        (RequestKind::ReturnList, Some(peer)) => {
            Answer::List(Box::new(standby::receive::stored_list(system, peer)))
        }
        // With these two the peer has this host run `recover` or `reverse` for the domU.
        (RequestKind::Recover { domu }, Some(_)) => {
            exit_code_answer(context, recover::run_for_peer(context, &domu))
        }
        (RequestKind::Reverse { domu }, Some(_)) => {
            exit_code_answer(context, reverse::without_options(context, &domu))
        }
    })
}

/// Prints a refusal for a person, sends it to the peer as the answer, and returns the exit code.
fn refuse(console: &dyn Console, why: &str) -> i32 {
    print_refusal(console, why);
    console.say(To::Machine, &Answer::Refused(why.to_string()).line());
    Exit::Refused.code()
}

fn print_refusal(console: &dyn Console, why: &str) {
    console.say(To::Err, &format!("{REFUSAL_PREFIX}{why}"));
}

/// The address of the peer, as sshd reports it.
fn peer_address(context: Context<'_>) -> Option<String> {
    let connection = context.environment.ssh_connection.as_deref()?;
    let address = connection.split(' ').next()?;
    // An IPv6 link-local address may end in `%` and an interface.
    let address = address.split('%').next()?;
    address
        .parse::<std::net::IpAddr>()
        .ok()
        .map(|a| a.to_string())
}

/// The peer that sent the request. `None` for a plain `xl migrate`, which does not send a name.
fn identify_peer(
    context: Context<'_>,
    args: &Migrate2Args,
    from: Option<&HostName>,
) -> Result<Option<HostName>, Message> {
    let from = match (&args.peer, from) {
        (Some(key_owner), Some(from)) if !key_owner.same_host(from) => {
            return Err(msg!(
                "this key belongs to {} (--peer in authorized_keys), not to {}",
                key_owner,
                from
            ));
        }
        (Some(key_owner), _) => return Ok(Some(key_owner.clone())),
        (None, None) => return Ok(None),
        (None, Some(from)) => from,
    };
    // The key names no peer, so believe the name in the request only if it has this address.
    let address = peer_address(context)
        .ok_or_else(|| msg!("sshd does not say where the request comes from (SSH_CONNECTION)"))?;
    let lookup =
        Call::new("getent", ["ahosts", from.as_str()]).with_time_limit(Duration::from_secs(10));
    let resolved = context.system.run(&lookup)?;
    if !resolved.is_success() {
        return Err(msg!(
            "{} has no address here (getent ahosts {}), so it cannot be identified",
            from,
            from
        ));
    }
    // Each line of `getent ahosts` begins with an address.
    let mut lines = resolved.stdout.lines();
    if lines.any(|line| line.split([' ', '\t', '%']).next() == Some(&address)) {
        return Ok(Some(from.clone()));
    }
    Err(msg!(
        "the request comes from {}, which is not an address of {} (getent ahosts {}); write `migrate2 --peer {}` into the command= of its key",
        address,
        from,
        from,
        from
    ))
}

fn pong(context: Context<'_>, peer: HostName) -> Result<Answer, Message> {
    let host = hostname::host(context.system)?;
    let fqdn = hostname::fqdn(context.system, &host);
    Ok(Answer::Pong(Pong {
        fqdn,
        host,
        version: env!("CARGO_PKG_VERSION").to_string(),
        you: peer,
    }))
}

/// The full snapshot of a domU on this host. It also notes the signs of life that DRBD shows, which
/// end the declaration that a peer is dead.
fn full_snapshot(
    context: Context<'_>,
    domu: &DomuName,
    resources: &[ResourceName],
) -> Result<DomuSnapshot, Message> {
    let host_state = inspect::host_state(context.system, context.toolstack)?;
    signs_of_life::end_declarations_by_drbd(context.system, &host_state.drbd);
    Ok(host_state.snapshot(context.system, domu, resources, SnapshotPurpose::General)?)
}

/// The snapshot for a peer that is about to ask for its domU back. If the domU is visiting from
/// that peer and runs here, its domains are enough: the request `Send` inspects everything.
fn snapshot_before_reverse(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
) -> Result<DomuSnapshot, Message> {
    let system = context.system;
    let host_state = inspect::host_state_without_drbd(system, context.toolstack)?;
    let here = host_state.snapshot_of_domains(system, domu);
    let is_visitor = here
        .state_entry
        .as_ref()
        .is_some_and(|entry| entry.is_visiting_from(peer));
    // Without a migration key this host cannot inspect the peer. The peer then checks the migration
    // itself, for which it needs the full snapshot.
    if is_visitor && here.running_domain().is_some() && !here.capabilities().is_keyless() {
        return Ok(here);
    }
    full_snapshot(context, domu, &[])
}

/// How long [`finish_arrival`] waits for the process that received the memory. It ends at the same
/// time as `xl migrate` on the source.
const RECEIVER_EXIT_TIMEOUT: Duration = Duration::from_secs(2);

/// Cleans up after a successful migration to this host. If an action is not permitted or fails, the
/// rest is left to the source.
fn finish_arrival(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    resources: &[ResourceName],
) -> Result<DomuSnapshot, Message> {
    let system = context.system;
    // Let the receiver end first. After the timeout it is safe to go on: `cleanup_steps` has steps
    // only for a domU that runs here in its only domain.
    let begin = system.clock();
    while system.lock_holder(&receive_lock_name(domu)).is_some()
        && system.clock() - begin < RECEIVER_EXIT_TIMEOUT
    {
        system.sleep_uninterrupted(Duration::from_millis(20));
    }
    let host_state = inspect::host_state(system, context.toolstack)?;
    let mut snapshot = host_state.snapshot(system, domu, resources, SnapshotPurpose::Arrival)?;
    for action in arrival::cleanup_steps(&snapshot, peer) {
        let action_context = ActionContext {
            domu: domu.clone(),
            peer: peer.clone(),
            toolstack: context.toolstack,
            drbd: Some(host_state.drbd.clone()),
            replicas: snapshot.replicas.clone(),
        };
        let done = permit(&action, &snapshot, peer)
            .and_then(|()| actions::perform_action(system, &action_context, &action));
        if log_action(context, domu, peer, &action, done).is_err() {
            return full_snapshot(context, domu, resources);
        }
        if action == Action::RecordArrival {
            record_arrival(context, &snapshot.host, snapshot.state_entry.as_ref());
        }
        // Update the snapshot by hand. The action has checked that the options of drbd.conf are in
        // force, so they need not be read again. Those of each connection are out of date now.
        if let Action::RestoreOptions(name) = &action {
            let mut replicas = snapshot.replicas.iter_mut();
            if let Some(resource) = replicas.find(|r| r.replica.resource == *name) {
                resource.options = Some(resource.configured.options.clone());
                resource.connections.clear();
            }
        }
        snapshot.state_entry = status_file::read(system, &snapshot.host)?
            .state_entry(domu)
            .cloned();
    }
    Ok(snapshot)
}

/// Like [`HostState::prefetch_for_many_domus`], with the parsed configs cached between requests. A
/// peer that boots asks about one domU after the other, and must not make the toolstack read all
/// configs each time.
fn with_cached_configs(context: Context<'_>, host_state: HostState) -> HostState {
    let system = context.system;
    let cached = parsed_configs::read(system, ConfigCache::Peers);
    host_state.config_reader.import_cache(cached);
    let host_state = host_state.prefetch_for_many_domus(system);
    parsed_configs::save(
        system,
        ConfigCache::Peers,
        &host_state.config_reader.export_cache(),
    );
    host_state
}

/// The snapshots of several domUs. The state of this host is read only once for all of them.
/// Each domU comes with the resources that the peer says it has.
fn inspect_several(
    context: Context<'_>,
    domus: &[(DomuName, Vec<ResourceName>)],
) -> Result<Vec<DomuSnapshot>, Message> {
    let host_state = inspect::host_state(context.system, context.toolstack)?;
    signs_of_life::end_declarations_by_drbd(context.system, &host_state.drbd);
    let host_state = match domus {
        // A peer that boots sends one such request for each of its domUs.
        [_] => with_cached_configs(context, host_state),
        _ => host_state.prefetch_for_many_domus(context.system),
    };
    let mut snapshots = Vec::new();
    for (domu, known) in domus {
        snapshots.push(host_state.snapshot(
            context.system,
            domu,
            known,
            SnapshotPurpose::General,
        )?);
    }
    let replicas = snapshots.iter_mut().flat_map(generations::replicas_of);
    host_state.drbd.add_generations(context.system, replicas);
    // A request about a single domU may come from a start, which needs some more facts.
    if let [only] = &mut snapshots[..] {
        host_state.add_facts_for_start(context.system, only);
    }
    Ok(snapshots)
}

/// Carries out the actions of a migration that the peer controls. Each is checked against the state
/// of this host first.
fn run_actions(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    actions: &[Action],
) -> Result<Answer, Message> {
    let system = context.system;
    let announces_domu = |action: &Action| matches!(action, Action::ExpectIncoming { .. });
    if actions.iter().any(announces_domu)
        && let Some(why) = maintenance::why_host_refuses_domus(system)
    {
        return Err(why);
    }
    let mut done = Vec::new();
    // Reading the state of this host is slow, so it is kept from one action to the next as long as
    // they change no domain and no role.
    let mut reusable_state: Option<HostState> = None;
    // An arrival that is only to be recorded needs nothing from DRBD.
    if actions == [Action::RecordArrival] && has_no_options_to_restore(context, domu)? {
        reusable_state = Some(inspect::host_state_without_drbd(system, context.toolstack)?);
    }
    for action in actions {
        let permitted = host_state_if_permitted(context, peer, domu, action, reusable_state.take());
        // A refusal tells the peer that nothing has changed, so only the first action can be
        // refused. For a later one the same error is reported as a failure.
        let is_first = done.is_empty();
        if is_first && let Err(why) = &permitted {
            return Err(why.clone());
        }
        let ended = permitted.and_then(|host_state| {
            perform_for_peer(context, peer, domu, action, &host_state)?;
            reusable_state = keeps_domains_and_roles(action).then_some(host_state);
            Ok(())
        });
        if let Err(why) = log_action(context, domu, peer, action, ended) {
            let failure = msg!("{}: {}", action.message(), why);
            return Ok(Answer::done(done, Some(failure)));
        }
        done.extend(action.to_request_word());
    }
    Ok(Answer::done(done, None))
}

/// Does an action that `host_state` permits. An arrival also goes into the history.
fn perform_for_peer(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    action: &Action,
    host_state: &HostState,
) -> Result<(), Message> {
    // `drbd` and `replicas` only save time: the action reads what it is not given. Only the actions
    // that may be checked against an earlier `HostState` may also work with its state of DRBD.
    let action_context = ActionContext {
        domu: domu.clone(),
        peer: peer.clone(),
        toolstack: context.toolstack,
        drbd: keeps_domains_and_roles(action).then(|| host_state.drbd.clone()),
        replicas: vec![],
    };
    actions::perform_action(context.system, &action_context, action)?;
    if *action == Action::RecordArrival {
        let entry_before = host_state.status_file.state_entry(domu);
        record_arrival(context, &host_state.host, entry_before);
    }
    Ok(())
}

/// Whether the state file has no resource of the domU whose options are still to be restored.
fn has_no_options_to_restore(context: Context<'_>, domu: &DomuName) -> Result<bool, Message> {
    let us = hostname::host(context.system)?;
    let status_file = status_file::read(context.system, &us)?;
    Ok(status_file
        .state_entry(domu)
        .is_none_or(|entry| entry.resources_to_restore.is_empty()))
}

/// Logs an action with its result, and passes that result on.
fn log_action(
    context: Context<'_>,
    domu: &DomuName,
    peer: &HostName,
    action: &Action,
    done: Result<(), Message>,
) -> Result<(), Message> {
    let why = done
        .as_ref()
        .err()
        .map(|why| format!(": {}", why.english()));
    let why = why.unwrap_or_default();
    let system = context.system;
    system.log(&format!("migrate2: {domu}, for {peer}: {action}{why}"));
    done
}

/// Adds the domU's arrival to the history. `expected` is its state entry from before the arrival.
fn record_arrival(context: Context<'_>, us: &HostName, expected: Option<&StateEntry>) {
    // With any other entry no migration was under way, and the action has only cleaned up.
    let Some(entry) = expected.filter(|entry| entry.state.is_in_flight()) else {
        return;
    };
    // A `reverse` on this host holds the lock, and writes an entry of its own.
    if context
        .system
        .lock_holder(&lock_name(&entry.domu))
        .is_none()
    {
        let recording = HistoryRecorder::begin(context, Operation::Receive, &entry.domu)
            .backdated_to(entry.since);
        recording
            .with_source(&entry.host)
            .with_target(us)
            .end(Exit::Done);
    }
}

/// Whether an action changes only the state file or options of DRBD, and no domain and no role.
/// Then the next action can be checked against the same [`HostState`].
fn keeps_domains_and_roles(action: &Action) -> bool {
    matches!(
        action,
        Action::ExpectIncoming { .. }
            | Action::AllowTwoPrimaries(_)
            | Action::RestoreOptions(_)
            | Action::RecordArrival
    )
}

/// Returns the state of this host, or why that state does not permit the action. `reusable_state`
/// is an earlier state of this host, since which no action has changed a domain or a role.
fn host_state_if_permitted(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    action: &Action,
    reusable_state: Option<HostState>,
) -> Result<HostState, Message> {
    let system = context.system;
    let host_state = match reusable_state.filter(|_| keeps_domains_and_roles(action)) {
        Some(reusable_state) => reusable_state.with_state_file_reloaded(system)?,
        None => inspect::host_state(system, context.toolstack)?,
    };
    let known = resources_of_action(action);
    let entry = host_state.status_file.state_entry(domu);
    let snapshot = if minimal_snapshot_suffices(action, &known, entry) {
        host_state.minimal_snapshot(system, domu, &known)
    } else {
        host_state.snapshot(system, domu, &known, SnapshotPurpose::General)?
    };
    permit(action, &snapshot, peer)?;
    Ok(host_state)
}

/// Whether an action on these resources can be judged without the domU's disks and DRBD's options,
/// which a minimal snapshot lacks. `entry` is the domU's entry in the state file.
fn minimal_snapshot_suffices(
    action: &Action,
    resources: &[ResourceName],
    entry: Option<&StateEntry>,
) -> bool {
    match (action, entry) {
        // A promotion always needs the options in force.
        (Action::Promote(_), _) => false,
        // `permit` looks at the disks only to tell whether a resource belongs to the migration of
        // an entry. It does not ask that for the action that begins one, nor without an entry.
        (Action::ExpectIncoming { .. }, _) | (_, None) => true,
        // A resource that the entry lists is known to be the domU's without a look at its disks.
        (_, Some(entry)) => resources
            .iter()
            .all(|name| entry.resources_to_restore.contains(name)),
    }
}

/// The resources that a peer names in its request for this action.
fn resources_of_action(action: &Action) -> Vec<ResourceName> {
    match action {
        Action::ExpectIncoming {
            resources_to_restore: dual_primary_resources,
            ..
        } => dual_primary_resources.clone(),
        Action::AllowTwoPrimaries(r)
        | Action::DisconnectThirdHosts(r)
        | Action::RestoreOptions(r)
        | Action::Connect(r)
        | Action::ConnectTo(r, _)
        | Action::TakeDataOf(r, _)
        | Action::Resync(r, _)
        | Action::Promote(r)
        | Action::Demote(r) => vec![r.clone()],
        Action::WriteStateEntry(_)
        | Action::RemoveStateEntry
        | Action::SendDomu(_)
        | Action::Destroy { .. }
        | Action::AdoptIncoming { .. }
        | Action::Unpause { .. }
        | Action::Resume { .. }
        | Action::StopReceiver
        | Action::RecordArrival
        | Action::CancelIncoming => vec![],
    }
}

/// Migrates a domU to the peer that asks for it: one that came from there, or that has an entry
/// with the peer in migrate-tab.txt.
fn send_to_peer(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    options: &[String],
) -> Result<Answer, Message> {
    let us = hostname::host(context.system)?;
    let table = migrate_tab::read(context.system)?;
    let status_file = status_file::read(context.system, &us)?;
    let state_entry = status_file.state_entry(domu);
    if let Some(state_entry) =
        state_entry.filter(|r| r.state.is_in_flight() && r.host.same_host(peer))
    {
        return Err(msg!(
            "its migration was interrupted ({}); run: {}",
            state_entry.describe(),
            OwnCommand::Recover(domu)
        ));
    }
    let table_hosts = table.entry(domu).map(|entry| &entry.hosts[..]);
    let may_fetch = match may_fetch_by_files(table_hosts, state_entry, peer) {
        Some(may_fetch) => may_fetch,
        // Neither file has an entry for the domU, so its snapshot has to tell.
        None => full_snapshot(context, domu, &[])?.may_be_fetched_by(peer),
    };
    if !may_fetch {
        return Err(msg!(
            "its migrate-tab.txt has no entry for {} with {}",
            domu,
            peer
        ));
    }
    let (wire, other_options) = WireOptions::split_from_arguments(options);
    let context = Context { wire, ..context };
    let ended = send::send_on_request(context, &us, domu, peer, &other_options)?;
    Ok(exit_code_answer(context, ended))
}

/// Recovers a migration between this host and the peer that was interrupted.
fn recover_with_peer(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
) -> Result<Answer, Message> {
    let us = hostname::host(context.system)?;
    let status_file = status_file::read(context.system, &us)?;
    match status_file.state_entry(domu) {
        Some(entry) if entry.host.same_host(peer) => Ok(exit_code_answer(
            context,
            recover::recover_domu(context, domu),
        )),
        Some(entry) => Err(msg!(
            "{} is {} {} here, {} is not involved",
            domu,
            entry.state,
            entry.host,
            peer
        )),
        None => Err(msg!("{} is not in the state file here", domu)),
    }
}

/// Turns the result of a command into the answer with its exit code, and prints a failure.
fn exit_code_answer(context: Context<'_>, ended: CommandResult) -> Answer {
    Answer::Ended(match ended {
        Ok(exit) => exit.code(),
        Err(failure) => {
            let text = failure.text();
            context.console.say(To::Err, &reason::line(&text));
            context.console.print_message(To::Err, &text);
            failure.exit.code()
        }
    })
}
