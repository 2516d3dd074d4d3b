//! `migrate2`: answers a request of a peer. It is the only command that the migration key may run.
//!
//! The request is in `SSH_ORIGINAL_COMMAND` ([`crate::core::protocol`]). The answer is a line of
//! JSON on standard output; messages for a person go to standard error, which ssh forwards. The
//! peer is identified by `--peer` in the `command=` line of its key, as `setup` writes it, or else
//! by its address.

use crate::cli::xen_migrate::Migrate2;
use crate::core::action::Action;
use crate::core::command::OwnCommand;
use crate::core::exit::CommandResult;
use crate::core::exit::Exit;
use crate::core::history::Operation;
use crate::core::message::Message;
use crate::core::migration::{arrival, authorize::permit};
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::protocol::{self, BadRequest, REFUSAL, RequestKind};
use crate::core::snapshot::{DomuSnapshot, may_fetch_by_files};
use crate::core::status_file::StateEntry;
use crate::core::wire::options::WireOptions;
use crate::fleet;
use crate::host::act::actions::{self, Cause};
use crate::host::act::outdate;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, HostState, Purpose};
use crate::host::observe::{details, generations, hostname};
use crate::host::peers;
use crate::host::peers::signs_of_life;
use crate::host::store::domu_lock::{lock_name, receive_lock_name};
use crate::host::store::history::Recording;
use crate::host::store::parsed_configs::{self, ConfigCache};
use crate::host::store::{dead_hosts, maintenance, migrate_tab, status_file};
use crate::lifecycle;
use crate::migration::reverse;
use crate::migration::send;
use crate::migration::{receive, recover};
use crate::msg;
use crate::peer::{Answer, Pong, lines, reason};
use crate::standby;
use crate::system::console::Redirected;
use crate::system::{Call, Console, To};
use std::time::Duration;

/// Answers one request. Returns the exit code.
pub(crate) fn serve(context: Context<'_>, args: &Migrate2) -> i32 {
    let system = context.system;
    let asked = context.environment.ssh_original_command.as_deref();
    let request = match protocol::parse(asked) {
        Ok(request) => request,
        Err(bad) => {
            let from = address(context).unwrap_or_default();
            system.log(&format!("migrate2: refused: {bad} (from {from})"));
            let is_peer = bad != BadRequest::Missing;
            return refuse(context.console, &bad.to_string(), is_peer);
        }
    };
    // All messages go to standard error, because standard output has only the answer.
    let answer_to = context.console;
    let wants_tags = request.wants_tags;
    let say = |to, line: &str| {
        if wants_tags {
            answer_to.say(To::Err, &lines::tagged(to, line));
        } else {
            answer_to.say(To::Err, line);
        }
    };
    let context = Context {
        console: &Redirected::new(answer_to, &say),
        ..context
    };
    // The standard error of a stream ends up in the log of `xl migrate`, so a refusal there has no
    // extra line with the parts of its reason.
    let is_stream = matches!(request.kind, RequestKind::Receive { .. });
    let refuse_because = |why: &Message| {
        if !is_stream {
            answer_to.say(To::Err, &reason::line(why));
        }
        refuse(answer_to, &why.english(), true)
    };
    let peer = match identify(context, args, request.from.as_ref()) {
        Ok(peer) => peer,
        Err(why) => {
            system.log(&format!("migrate2: refused: {}", why.english()));
            return refuse_because(&why);
        }
    };
    if let Some(peer) = &peer {
        signs_of_life::note(system, peer, "it has sent a request");
    }
    let who = peer.as_ref().map_or("?", HostName::as_str);
    let shown = protocol::without_config(&request.to_string());
    let shown: String = shown.chars().take(protocol::LONGEST).collect();
    // A request that brings a list is not logged here, but later, and only if the list has changed.
    if request.kind != RequestKind::TakeList {
        system.log(&format!("migrate2: {who} asks: {shown}"));
    }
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

/// Answers a request of `context.asked_by`.
fn answer(context: Context<'_>, request: RequestKind) -> Result<Answer, Message> {
    let system = context.system;
    Ok(match (request, context.asked_by) {
        (RequestKind::Receive { what, words }, peer) => {
            Answer::Ended(receive::receive(context, peer.cloned(), what, &words))
        }
        (_, None) => return Err(msg!("the request does not say who asks")),
        (RequestKind::Ping, Some(peer)) => pong(context, peer.clone())?,
        (RequestKind::Snapshot { domu, resources }, Some(_)) => {
            Answer::Snapshot(Box::new(inspect_at(context, &domu, &resources)?))
        }
        (RequestKind::Glance { domu }, Some(peer)) => {
            Answer::Snapshot(Box::new(glance_at(context, peer, &domu)?))
        }
        (RequestKind::Finish { domu, resources }, Some(peer)) => {
            Answer::Snapshot(Box::new(finish(context, peer, &domu, &resources)?))
        }
        (RequestKind::Snapshots { domus }, Some(_)) => {
            Answer::Snapshots(inspect_several(context, &domus)?)
        }
        (RequestKind::Details(inquiry), Some(peer)) => {
            Answer::Details(details::answer(system, &inquiry, peer))
        }
        (RequestKind::Survey(scope), Some(peer)) => {
            Answer::Survey(Box::new(fleet::survey(context, &scope, Some(peer))?))
        }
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
            Answer::Absences(fleet::survivors::answer(system, &drbd, peer, &told))
        }
        (RequestKind::Outdate { resource }, Some(peer)) => {
            Answer::Data(outdate::outdate(system, &resource, peer)?)
        }
        (RequestKind::Do { domu, actions }, Some(peer)) => act(context, peer, &domu, &actions)?,
        (RequestKind::Send { domu, options }, Some(peer)) => send(context, peer, &domu, &options)?,
        (RequestKind::Settle { domu }, Some(peer)) => settle(context, peer, &domu)?,
        (RequestKind::Lifecycle { domu, request }, Some(peer)) => {
            lifecycle::serve::answer(context, peer, &domu, &request)?
        }
        (RequestKind::Keep { domu, text }, Some(peer)) => {
            standby::configs::keep_from_older_peer(context, peer, &domu, text)?;
            Answer::Ended(0)
        }
        (RequestKind::TakeConfig { domu, length }, Some(peer)) => {
            standby::configs::keep_from_input(context, peer, &domu, length)?;
            Answer::Ended(0)
        }
        (RequestKind::TakeList, Some(peer)) => {
            Answer::ListReceipt(standby::receive::answer(context, peer)?)
        }
        (RequestKind::ReturnList, Some(peer)) => {
            Answer::List(Box::new(standby::receive::stored_list(system, peer)))
        }
        (RequestKind::Recover { domu }, Some(_)) => {
            ended_as(context, recover::known(context, &domu))
        }
        (RequestKind::Reverse { domu }, Some(_)) => {
            ended_as(context, reverse::without_options(context, &domu))
        }
    })
}

/// Prints a refusal, and returns its exit code. With `as_json_too` it is also sent as the answer,
/// for a peer to read.
fn refuse(console: &dyn Console, why: &str, as_json_too: bool) -> i32 {
    console.say(To::Err, &format!("{REFUSAL}{why}"));
    if as_json_too {
        console.say(To::Machine, &Answer::Refused(why.to_string()).line());
    }
    3
}

/// The address of the peer, as sshd reports it.
fn address(context: Context<'_>) -> Option<String> {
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
fn identify(
    context: Context<'_>,
    args: &Migrate2,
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
    let address = address(context)
        .ok_or_else(|| msg!("sshd does not say where the request comes from (SSH_CONNECTION)"))?;
    let known = Call::new("getent", ["ahosts", from.as_str()]).within(Duration::from_secs(10));
    let known = context.system.run(&known)?;
    if !known.ok() {
        return Err(msg!(
            "{} has no address here (getent ahosts {}), so it cannot be identified",
            from,
            from
        ));
    }
    let mut known = known.stdout.lines();
    if known.any(|line| line.split([' ', '\t', '%']).next() == Some(&address)) {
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
fn inspect_at(
    context: Context<'_>,
    domu: &DomuName,
    resources: &[ResourceName],
) -> Result<DomuSnapshot, Message> {
    let host_state = inspect::host_state(context.system, context.toolstack)?;
    signs_of_life::end_declarations_by_drbd(context.system, &host_state.drbd);
    Ok(host_state.snapshot(context.system, domu, resources, Purpose::General)?)
}

/// The snapshot for a peer that is about to ask for its domU back. If the domU is visiting from
/// that peer and runs here, its domains are enough: the request `Send` inspects everything.
fn glance_at(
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
        .is_some_and(|entry| entry.visits_from(peer));
    // If this host has no key, the peer has to make the checks, and needs the full snapshot.
    if is_visitor && here.running().is_some() && !here.contact().is_keyless() {
        return Ok(here);
    }
    inspect_at(context, domu, &[])
}

/// How long [`finish`] waits for the process that received the memory. It ends at the same time as
/// `xl migrate` on the source.
const END_OF_RECEIVER: Duration = Duration::from_secs(2);

/// Cleans up after a successful migration to this host. If an action is not permitted or fails, the
/// rest is left to the source.
fn finish(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    resources: &[ResourceName],
) -> Result<DomuSnapshot, Message> {
    let system = context.system;
    let begin = system.clock();
    while system.lock_holder(&receive_lock_name(domu)).is_some()
        && system.clock() - begin < END_OF_RECEIVER
    {
        system.sleep_uninterrupted(Duration::from_millis(20));
    }
    let host_state = inspect::host_state(system, context.toolstack)?;
    let mut snapshot = host_state.snapshot(system, domu, resources, Purpose::Arrival)?;
    for action in arrival::steps(&snapshot, peer) {
        let cause = Cause {
            domu: domu.clone(),
            peer: peer.clone(),
            toolstack: context.toolstack,
            drbd: Some(host_state.drbd.clone()),
            replicas: snapshot.replicas.clone(),
        };
        let done =
            permit(&action, &snapshot, peer).and_then(|()| actions::act(system, &cause, &action));
        if logged(context, domu, peer, &action, done).is_err() {
            return inspect_at(context, domu, resources);
        }
        if action == Action::Arrived {
            record_arrival(context, &snapshot.host, snapshot.state_entry.as_ref());
        }
        // Update the snapshot by hand. The action has checked that the options of drbd.conf are in
        // force, so they need not be read again.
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

/// Like [`HostState::for_many`]. A host that boots asks about one domU after the other, and must
/// not make the toolstack read all configs each time.
fn with_cached_configs(context: Context<'_>, host_state: HostState) -> HostState {
    let system = context.system;
    let cached = parsed_configs::read(system, ConfigCache::Peers);
    host_state.configs.adopt(cached);
    let host_state = host_state.for_many(system);
    parsed_configs::save(system, ConfigCache::Peers, &host_state.configs.parsed());
    host_state
}

/// The snapshots of several domUs. The state of this host is read only once for all of them.
fn inspect_several(
    context: Context<'_>,
    domus: &[(DomuName, Vec<ResourceName>)],
) -> Result<Vec<DomuSnapshot>, Message> {
    let host_state = inspect::host_state(context.system, context.toolstack)?;
    signs_of_life::end_declarations_by_drbd(context.system, &host_state.drbd);
    let host_state = match domus {
        [_] => with_cached_configs(context, host_state),
        _ => host_state.for_many(context.system),
    };
    let mut snapshots = Vec::new();
    for (domu, known) in domus {
        snapshots.push(host_state.snapshot(context.system, domu, known, Purpose::General)?);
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
fn act(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    actions: &[Action],
) -> Result<Answer, Message> {
    let system = context.system;
    let is_arrival = |action: &Action| matches!(action, Action::ExpectIncoming { .. });
    if actions.iter().any(is_arrival)
        && let Some(why) = maintenance::closed(system)
    {
        return Err(why);
    }
    let mut done = Vec::new();
    // The state of this host that the next action may reuse, if that is a light one.
    let mut reusable_state: Option<HostState> = None;
    if actions == [Action::Arrived] && has_nothing_open(context, domu)? {
        reusable_state = Some(inspect::host_state_without_drbd(system, context.toolstack)?);
    }
    for action in actions {
        let host_state = match permitted(context, peer, domu, action, reusable_state.take()) {
            // A refusal tells the peer that nothing has changed, so only the first action can be
            // refused. For a later one the same error is reported as a failure.
            Err(why) if done.is_empty() => return Err(why),
            host_state => host_state,
        };
        let ended = host_state.and_then(|host_state| {
            let cause = Cause {
                domu: domu.clone(),
                peer: peer.clone(),
                toolstack: context.toolstack,
                drbd: is_light(action).then(|| host_state.drbd.clone()),
                replicas: vec![],
            };
            actions::act(system, &cause, action)?;
            if *action == Action::Arrived {
                record_arrival(
                    context,
                    &host_state.host,
                    host_state.status_file.state_entry(domu),
                );
            }
            reusable_state = is_light(action).then_some(host_state);
            Ok(())
        });
        if let Err(why) = logged(context, domu, peer, action, ended) {
            let failure = msg!("{}: {}", action.message(), why);
            return Ok(Answer::done(done, Some(failure)));
        }
        done.extend(action.word());
    }
    Ok(Answer::done(done, None))
}

/// Whether the state file has no resource of the domU whose options are still to be restored.
fn has_nothing_open(context: Context<'_>, domu: &DomuName) -> Result<bool, Message> {
    let us = hostname::host(context.system)?;
    let status_file = status_file::read(context.system, &us)?;
    Ok(status_file
        .state_entry(domu)
        .is_none_or(|entry| entry.open.is_empty()))
}

/// Logs an action, and returns why it failed.
fn logged(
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
    let Some(entry) = expected.filter(|entry| entry.state.in_flight()) else {
        return;
    };
    // A `reverse` on this host holds the lock, and writes an entry of its own.
    if context
        .system
        .lock_holder(&lock_name(&entry.domu))
        .is_none()
    {
        let recording =
            Recording::begin(context, Operation::Receive, &entry.domu).since(entry.since);
        recording.source(&entry.host).target(us).end(Exit::Done);
    }
}

/// Whether an action changes only the state file or options of DRBD, and no domain and no role.
/// Then the next action can be checked against the same [`HostState`].
fn is_light(action: &Action) -> bool {
    matches!(
        action,
        Action::ExpectIncoming { .. }
            | Action::AllowTwoPrimaries(_)
            | Action::RestoreOptions(_)
            | Action::Arrived
    )
}

/// Returns the state of this host, or why that state does not permit the action. `reusable_state`
/// is the state that a light action has just used.
fn permitted(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    action: &Action,
    reusable_state: Option<HostState>,
) -> Result<HostState, Message> {
    let system = context.system;
    let host_state = match reusable_state.filter(|_| is_light(action)) {
        Some(reusable_state) => reusable_state.after_light_action(system)?,
        None => inspect::host_state(system, context.toolstack)?,
    };
    // The short snapshot has no disks and no DRBD options. It is enough if the action is
    // `ExpectIncoming`, if the domU has no state entry, or if that entry lists the action's
    // resources as open. A promotion always needs the options in force.
    let known = resources(action);
    let entry = host_state.status_file.state_entry(domu);
    let has_all = matches!(action, Action::ExpectIncoming { .. })
        || entry.is_none_or(|entry| known.iter().all(|name| entry.open.contains(name)));
    let snapshot = if has_all && !matches!(action, Action::Promote(_)) {
        host_state.snapshot_to_permit(system, domu, &known)
    } else {
        host_state.snapshot(system, domu, &known, Purpose::General)?
    };
    permit(action, &snapshot, peer)?;
    Ok(host_state)
}

fn resources(action: &Action) -> Vec<ResourceName> {
    match action {
        Action::ExpectIncoming { open, .. } => open.clone(),
        Action::AllowTwoPrimaries(r)
        | Action::DisconnectThirds(r)
        | Action::RestoreOptions(r)
        | Action::Connect(r)
        | Action::ConnectTo(r, _)
        | Action::TakeDataOf(r, _)
        | Action::Resync(r, _)
        | Action::Promote(r)
        | Action::Demote(r) => vec![r.clone()],
        _ => vec![],
    }
}

/// Migrates a domU to the peer that asks for it: one that came from there, or that has an entry
/// with the peer in migrate-tab.txt.
fn send(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
    words: &[String],
) -> Result<Answer, Message> {
    let us = hostname::host(context.system)?;
    let table = migrate_tab::read(context.system)?;
    let status_file = status_file::read(context.system, &us)?;
    let state_entry = status_file.state_entry(domu);
    if let Some(state_entry) = state_entry.filter(|r| r.state.in_flight() && r.host.same_host(peer))
    {
        return Err(msg!(
            "its migration was interrupted ({}); run: {}",
            state_entry.describe(),
            OwnCommand::Recover(domu)
        ));
    }
    let listed = table.entry(domu).map(|entry| &entry.hosts[..]);
    let may_fetch = match may_fetch_by_files(listed, state_entry, peer) {
        Some(may_fetch) => may_fetch,
        None => inspect_at(context, domu, &[])?.may_be_fetched_by(peer),
    };
    if !may_fetch {
        return Err(msg!(
            "its migrate-tab.txt has no entry for {} with {}",
            domu,
            peer
        ));
    }
    let (wire, words) = WireOptions::among(words);
    let context = Context { wire, ..context };
    let ended = send::send_on_request(context, &us, domu, peer, &words)?;
    Ok(ended_as(context, ended))
}

/// Recovers a migration between this host and the peer that was interrupted.
fn settle(context: Context<'_>, peer: &HostName, domu: &DomuName) -> Result<Answer, Message> {
    let us = hostname::host(context.system)?;
    let status_file = status_file::read(context.system, &us)?;
    match status_file.state_entry(domu) {
        Some(entry) if entry.host.same_host(peer) => {
            Ok(ended_as(context, recover::one(context, domu)))
        }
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
fn ended_as(context: Context<'_>, ended: CommandResult) -> Answer {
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
