//! `migrate2`: answers a request of a peer. It is the only command that the migration key may run.
//!
//! The request is in `SSH_ORIGINAL_COMMAND` ([`crate::core::protocol`]). The answer is a line of
//! JSON on standard output; messages for a person go to standard error, which ssh forwards.
//!
//! [`serve`] parses the request, finds out who asks ([`identify`]) and prints the answer.
//! [`answer_known_peer`] has one arm for each kind of request. The longer ones are carried out at
//! the end of this file, and in these modules:
//!
//! * [`views`] shows domUs to the peer.
//! * [`steps`] does the steps of a migration that the peer controls.
//! * [`finish`] cleans up after a migration to this host.
//! * [`passed_command`] runs a command that was typed on the peer.
//!
//! An `Err` from any of them is sent to the peer as a refusal. `docs/security.md` lists what a peer
//! may ask for.

mod finish;
mod identify;
mod passed_command;
mod steps;
mod views;

use self::finish::finish_arrival;
use self::identify::{identify_peer, peer_address};
use self::steps::run_actions;
use crate::cli::xen_migrate::Migrate2Args;
use crate::core::fencing::DataState;
use crate::core::inventory::Inventory;
use crate::core::protocol::{self, BadRequest, REFUSAL_PREFIX, RequestKind};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::absence::SurvivorView;
use crate::core::view::may_fetch_by_files;
use crate::fleet;
use crate::forward::RunVerb;
use crate::host::act::connections::joined_sides;
use crate::host::act::outdate;
use crate::host::context::Context;
use crate::host::observe::{details, hostname, inspect};
use crate::host::peers::{self, signs_of_life};
use crate::host::store::{dead_hosts, migrate_tab, state_file};
use crate::host::{cut_links, old_copies};
use crate::lifecycle;
use crate::migration::{receive, recover, reverse, send};
use crate::msg;
use crate::pacemaker::after_fence;
use crate::peer::{Answer, Pong, lines, reason};
use crate::standby;
use crate::system::console::RedirectedConsole;
use crate::system::{Console, System, To};
use views::{full_view, inspect_several, view_before_reverse};

/// Answers one request. Returns the exit code.
pub(crate) fn serve(context: Context<'_>, args: &Migrate2Args, run_verb: RunVerb) -> i32 {
    let system = context.system;
    let asked = context.environment.ssh_original_command.as_deref();
    let request = match protocol::parse(asked) {
        Ok(request) => request,
        Err(bad) => return refuse_bad_request(context, &bad),
    };
    // Standard output has only the answer, which is printed on `console`. The new context sends
    // all other output to standard error. A peer can ask for a tag on each line, which tells it
    // what kind of line that was, such as a result or a warning.
    let console = context.console;
    let wants_tags = request.wants_tags;
    let say = |to, line: &str| {
        if wants_tags {
            console.say(To::Err, &lines::add_tags(to, line));
        } else {
            console.say(To::Err, line);
        }
    };
    let context = Context {
        console: &RedirectedConsole::new(console, &say),
        ..context
    };
    // A refusal normally has an extra line with the parts of its reason, for the peer to parse. The
    // request that streams a domU's memory gets none: its standard error ends up in the log of
    // `xl migrate`.
    let is_stream = matches!(request.kind, RequestKind::Receive { .. });
    let refuse_because = |why: &Note| {
        if !is_stream {
            console.say(To::Err, &reason::line(why));
        }
        refuse(console, &why.what.english())
    };
    let peer = match identify_peer(context, args, request.from.as_ref()) {
        Ok(peer) => peer,
        Err(why) => {
            system.log(&format!("migrate2: refused: {}", why.what.english()));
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
    match answer(context, console, args, request.kind, run_verb) {
        // Print no answer after a stream: its standard output belongs to xl.
        Ok(Answer::Ended(code)) if is_stream => code,
        Ok(answer) => {
            console.say(To::Machine, &answer.line());
            match answer {
                Answer::Ended(code) => code,
                _ => 0,
            }
        }
        Err(why) => {
            system.log(&format!("migrate2: refused {who}: {}", why.english()));
            refuse_because(&why.into())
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

/// Prints a refusal for a person, sends it to the peer as the answer, and returns the exit code.
fn refuse(console: &dyn Console, why: &str) -> i32 {
    print_refusal(console, why);
    console.say(To::Machine, &Answer::Refused(why.to_string()).line());
    Exit::Refused.code()
}

fn print_refusal(console: &dyn Console, why: &str) {
    console.say(To::Err, &format!("{REFUSAL_PREFIX}{why}"));
}

fn log_request(context: Context<'_>, who: &str, request: &protocol::Request) {
    match request.kind {
        // These only read, and a host that waits for something repeats them.
        RequestKind::Ping
        | RequestKind::View(..)
        | RequestKind::ShortView(..)
        | RequestKind::Views(..)
        | RequestKind::Details(_)
        | RequestKind::RunningOn(..)
        | RequestKind::Inventory(_) => {}
        // These are logged later: a list only if it has changed, and a command in its own words.
        RequestKind::TakeList | RequestKind::Run(_) => {}
        _ => {
            let shown = request.to_string();
            let shown: String = shown.chars().take(protocol::MAX_REQUEST_BYTES).collect();
            context
                .system
                .log(&format!("migrate2: {who} asks: {shown}"));
        }
    }
}

/// Answers a request of `context.asked_by`. Only `Receive` may come from an unknown peer, because a
/// plain `xl migrate` sends it without a name.
fn answer(
    context: Context<'_>,
    own_console: &dyn Console,
    key: &Migrate2Args,
    request: RequestKind,
    run_verb: RunVerb,
) -> Result<Answer, Message> {
    match (context.asked_by, request) {
        (Some(peer), request) => {
            answer_known_peer(context, own_console, key, peer, request, run_verb)
        }
        (
            None,
            RequestKind::Receive {
                incoming,
                xl_arguments,
            },
        ) => {
            let code = receive::receive(context, None, incoming, &xl_arguments);
            Ok(Answer::Ended(code))
        }
        (None, _) => Err(msg!("the request does not say who asks")),
    }
}

/// The table of all requests, with what this host does for each.
fn answer_known_peer(
    context: Context<'_>,
    own_console: &dyn Console,
    key: &Migrate2Args,
    peer: &HostName,
    request: RequestKind,
    run_verb: RunVerb,
) -> Result<Answer, Message> {
    let system = context.system;
    Ok(match request {
        RequestKind::Receive {
            incoming,
            xl_arguments,
        } => {
            let code = receive::receive(context, Some(peer.clone()), incoming, &xl_arguments);
            Answer::Ended(code)
        }
        RequestKind::Ping => pong(context, peer.clone())?,
        RequestKind::View(domu, resources) => {
            Answer::View(Box::new(full_view(context, &domu, &resources)?))
        }
        RequestKind::ShortView(domu) => {
            Answer::View(Box::new(view_before_reverse(context, peer, &domu)?))
        }
        RequestKind::FinishMigration(domu, resources) => {
            Answer::View(Box::new(finish_arrival(context, peer, &domu, &resources)?))
        }
        RequestKind::Views(domus) => Answer::Views(inspect_several(context, &domus)?),
        RequestKind::Details(inquiry) => {
            Answer::Details(details::answer_inquiry(system, &inquiry, peer))
        }
        RequestKind::Inventory(scope) => Answer::Survey(Box::new(Inventory {
            accepts_commands: key.fleet,
            ..fleet::inventory_for_peer(context, &scope, peer)?
        })),
        RequestKind::Run(_) | RequestKind::Cancel(..) if !key.fleet => {
            return Err(msg!("the key of {} may not run commands here", peer));
        }
        RequestKind::Run(command) => {
            let code = passed_command::run(context, own_console, peer, &command, run_verb)?;
            Answer::Ended(code)
        }
        RequestKind::Cancel(id) => Answer::Ended(passed_command::cancel(system, peer, id).code()),
        RequestKind::Probe(hosts) => probe(system, &hosts)?,
        RequestKind::RunningOn(host) => {
            Answer::Running(fleet::witness::guests_running_on(system, &host)?)
        }
        // Any known peer may say this. Starts then wait for that host again.
        RequestKind::NotDead(host) => {
            dead_hosts::remove(system, &host, &format!("{peer} says so"))?;
            Answer::Ended(0)
        }
        RequestKind::Absences(told) => compare_absences(system, peer, &told)?,
        RequestKind::Outdate(resource) => {
            let state_afterwards = outdate::outdate(system, &resource, peer)?;
            Answer::Data(state_afterwards)
        }
        RequestKind::OutdateByGeneration(request) => {
            cut_links::answer(system, &hostname::host(system)?, peer, &request)?;
            Answer::Data(DataState::Outdated)
        }
        RequestKind::ProtectLoneWrites(names) => protect_lone_writes(system, peer, &names)?,
        RequestKind::Moved(news) => {
            Answer::OldCopy(old_copies::take_news(system, peer, key.fleet, &news)?)
        }
        RequestKind::RunActions(domu, actions) => run_actions(context, peer, &domu, &actions)?,
        RequestKind::Send(domu, options) => send_to_peer(context, peer, &domu, &options)?,
        RequestKind::Lifecycle(domu, request) => {
            lifecycle::serve::answer(context, peer, &domu, &request)?
        }
        RequestKind::TakeConfig(domu, length) => {
            standby::configs::store_from_stdin(context, peer, &domu, length)?;
            Answer::Ended(0)
        }
        RequestKind::TakeList => {
            Answer::ListReceipt(standby::receive::receive_list(context, peer)?)
        }
        RequestKind::ReturnList => {
            Answer::List(Box::new(standby::receive::stored_list(system, peer)))
        }
        // Both of these run `recover`. The first is refused unless the domU's state entry names
        // this peer. The second, which `rebalance` sends, is accepted for any domU known here.
        RequestKind::RecoverMigration(domu) => recover_with_peer(context, peer, &domu)?,
        RequestKind::Recover(domu) => {
            exit_code_answer(context, recover::recover_if_known(context, &domu))
        }
        // Any known peer may have this host run `reverse`, which makes its usual checks.
        RequestKind::Reverse(domu) => {
            exit_code_answer(context, reverse::without_options(context, &domu))
        }
    })
}

fn pong(context: Context<'_>, peer: HostName) -> Result<Answer, Message> {
    let host = hostname::host(context.system)?;
    let fqdn = hostname::fqdn(context.system, &host);
    Ok(Answer::Pong(Pong {
        fqdn,
        host,
        version: env!("CARGO_PKG_VERSION").to_string(),
        fence: after_fence::end_fence_of_caller(context.system, &peer),
        you: peer,
    }))
}

/// Tells the peer whether this host reaches these hosts.
fn probe(system: &dyn System, hosts: &[HostName]) -> Result<Answer, Message> {
    let us = hostname::host(system)?;
    Ok(Answer::Probed(peers::reachability(system, &us, hosts)))
}

/// Learns from what the peer has `told` of absent hosts, and answers with what this host knows.
fn compare_absences(
    system: &dyn System,
    peer: &HostName,
    told: &[SurvivorView],
) -> Result<Answer, Message> {
    let drbd = inspect::drbd_state(system, &hostname::host(system)?);
    let ours = fleet::survivors::answer_absences(system, &drbd, peer, told);
    Ok(Answer::Absences(ours))
}

/// Runs [`joined_sides::leave_all`] for the named resources, but only for those that the peer has
/// too.
fn protect_lone_writes(
    system: &dyn System,
    peer: &HostName,
    names: &[ResourceName],
) -> Result<Answer, Message> {
    let mut drbd = inspect::drbd_state(system, &hostname::host(system)?);
    drbd.check_was_read()?;
    drbd.conf
        .resources
        .retain(|it| names.contains(&it.resource) && it.has_host(peer));
    joined_sides::leave_all(system, &drbd);
    Ok(Answer::Ended(0))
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
    let state_file = state_file::read(context.system, &us)?;
    let state_entry = state_file.state_entry(domu);
    if let Some(state_entry) = state_entry.filter(|it| it.state.is_in_flight() && it.host == *peer)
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
        // Neither file has an entry for the domU, as after a failover. Then a peer that has all
        // its disks may be its home, and may fetch it. Only the view shows that.
        None => full_view(context, domu, &[])?.may_be_fetched_by(peer),
    };
    if !may_fetch {
        // The peer reads this, so "its" is this host's.
        return Err(msg!(
            "its migrate-tab.txt has no entry for {} with {}",
            domu,
            peer
        ));
    }
    let ended = send::send_on_request(context, &us, domu, peer, options)?;
    Ok(exit_code_answer(context, ended))
}

/// Recovers a migration between this host and the peer that was interrupted.
fn recover_with_peer(
    context: Context<'_>,
    peer: &HostName,
    domu: &DomuName,
) -> Result<Answer, Message> {
    let us = hostname::host(context.system)?;
    let state_file = state_file::read(context.system, &us)?;
    match state_file.state_entry(domu) {
        Some(entry) if entry.host == *peer => {
            let ended = recover::recover_domu(context, domu);
            Ok(exit_code_answer(context, ended))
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
fn exit_code_answer(context: Context<'_>, ended: CommandResult) -> Answer {
    Answer::Ended(match ended {
        Ok(exit) => exit.code(),
        Err(failure) => {
            let text = failure.text();
            context
                .console
                .say(To::Err, &reason::line(&text.clone().into()));
            context.console.print_message(To::Err, &text);
            failure.exit.code()
        }
    })
}
