//! `xen-migrate setup HOST`: creates the migration key, shows or installs the line for the peer's
//! authorized_keys, and tests the connection.
//!
//! The **line** is the entry of authorized_keys that admits this host's key, only from its
//! addresses and only to run `migrate2`. Without `--install` it is printed for the operator to add.
//! With `--install` it is added over root's own ssh login ([`on_peer`]), and the peer's key is
//! installed here as well ([`way_back`]).
//!
//! `setup ALL` is in [`all_hosts`], and its `--cluster` in [`cluster`].

mod admit;
mod all_hosts;
pub(super) mod cluster;
mod defaults;
mod drbd_files;
mod harden;
mod key;
mod on_peer;
mod retired;
mod steps;
pub(super) mod way_back;

use crate::applets::{ping, rename};
use crate::cli::xen_migrate::{HostArgument, SetupArgs};
use crate::core::login::key_lines::{KeyRights, key_line};
use crate::core::login::{self, LoginObstacle};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{HostName, join};
use crate::core::stored::rename::HostRename;
use crate::host::context::Context;
use crate::host::store::state_file;
use crate::msg;
use crate::peer::addresses::{self, SourceAddressError};
use crate::peer::root_login::RootLogin;
use crate::peer::root_program::program_here;
use crate::peer::{PeerError, PeerFault, RemoteHost, failed_login, ssh};
use crate::system::To;

/// The program in the forced command on the peer: `--program`, or the path on this host, because
/// both are usually installed alike.
fn program_on_peer(args: &PeerSetup) -> String {
    args.program.clone().unwrap_or_else(program_here)
}

/// This command, for a person to repeat it.
fn command_to_repeat(args: &PeerSetup) -> String {
    let mut command = OwnCommand::Setup(args.host.as_str()).to_string();
    for (option, value) in [("from", &args.from), ("program", &args.program)] {
        if let Some(value) = value {
            command += &format!(" --{option} {value}");
        }
    }
    command
}

/// The arguments of `setup` for one peer.
struct PeerSetup {
    host: HostName,
    install: bool,
    from: Option<String>,
    program: Option<String>,
    key_type: String,
    /// Those that the peer's key has here. This host's key gets no more there.
    rights: KeyRights,
}

pub(crate) fn run(context: Context<'_>, args: &SetupArgs) -> CommandResult {
    match (&args.which, &args.renamed_from) {
        (HostArgument::Host(_), _) if args.cluster || args.no_cluster => Err(Failure::new(
            Exit::Usage,
            msg!("--cluster and --no-cluster go with ALL"),
        )),
        (HostArgument::Host(_), _) if args.print => {
            Err(Failure::new(Exit::Usage, msg!("--print goes with ALL")))
        }
        (HostArgument::Host(_), _) if !args.add.is_empty() || !args.except.is_empty() => Err(
            Failure::new(Exit::Usage, msg!("--add and --except go with ALL")),
        ),
        (HostArgument::Host(new), Some(old)) => rename::run(context, HostRename { old, new }),
        (HostArgument::Host(host), None) => {
            let args = PeerSetup {
                host: host.clone(),
                install: args.install,
                from: args.from.clone(),
                program: args.program.clone(),
                key_type: args.key_type.clone(),
                rights: ssh::rights_of_peer(context.system, host).unwrap_or(KeyRights::Migrations),
            };
            set_up_peer(context, &args)
        }
        (HostArgument::All, None) if args.step => steps::serve(context),
        (HostArgument::All, None) if args.from.is_none() => all_hosts::run(context, args),
        (HostArgument::All, _) => {
            let text = msg!("--from and --renamed-from go with one host, not with ALL");
            Err(Failure::new(Exit::Usage, text))
        }
    }
}

/// Makes sure that there is a key and tries it on the peer. What follows depends on the answer.
fn set_up_peer(context: Context<'_>, args: &PeerSetup) -> CommandResult {
    let (system, peer) = (context.system, &args.host);
    let us = ping::own_name_distinct_from(system, peer)?;
    // The duplicate of the state file names this host. With it, a state file that is later copied
    // here from another host is recognised.
    state_file::ensure_duplicate(system).map_err(failed)?;
    let public_key = key::ensure_public_key(context, &us, &args.key_type)?;
    let answer = RemoteHost::new(system, &us, peer).ping();
    // With --from or --program the operator wants a specific line, so the one on the peer is
    // compared with it even if the key works already.
    let wants_specific_line = args.install && (args.from.is_some() || args.program.is_some());
    match answer {
        Ok(_) if !wants_specific_line => report_working_key(context, args, &us),
        Err(error) if error.fault == PeerFault::Unreachable(ssh::SshFailure::NoSuchHost) => {
            Err(ping::failure_with_name_suggestion(system, peer, error))
        }
        Err(error) if !args.install => {
            // Without root's login, nothing shows whether the admin has narrowed the earlier key.
            if args.rights == KeyRights::Fleet {
                context.err(msg!(
                    "This line has --fleet. Take that out if you had narrowed the earlier key."
                ));
            }
            let line = line_for_peer(context, args, &us, args.rights, &public_key)?;
            Err(print_manual_steps(context, args, &us, &line, &error))
        }
        // With --install: the key does not work yet, or a specific line is wanted.
        _ => install(context, args, &us, &public_key),
    }
}

/// Reports a key that works already. With `--install` it also installs the peer's key here, which
/// may still be missing.
fn report_working_key(context: Context<'_>, args: &PeerSetup, us: &HostName) -> CommandResult {
    let peer = &args.host;
    context.out(msg!("Key already installed on {}.", peer));
    ping::run(context, peer)?;
    if args.install {
        way_back::install(
            context,
            args,
            &RootLogin::find_route(context.system, peer),
            us,
        );
    }
    Ok(Exit::Done)
}

/// Installs and tests the keys for both directions.
fn install(
    context: Context<'_>,
    args: &PeerSetup,
    us: &HostName,
    public_key: &str,
) -> CommandResult {
    let peer = &args.host;
    let root = RootLogin::find_route(context.system, peer);
    let rights = on_peer::rights_for_new_line(context, args, &root, us);
    let line = line_for_peer(context, args, us, rights, public_key)?;
    on_peer::install(context, args, &root, &line, public_key)?;
    ping::print_ping_line(context, us);
    let answer = RemoteHost::new(context.system, us, peer).ping();
    if let Err(error) = &answer
        && error.is_key_denied()
    {
        return Err(still_denied(context, &root, us, peer, &line, error));
    }
    ping::report_answer(context, us, peer, answer)?;
    way_back::install(context, args, &root, us);
    Ok(Exit::Done)
}

/// This host's line for authorized_keys on the peer.
fn line_for_peer(
    context: Context<'_>,
    args: &PeerSetup,
    us: &HostName,
    rights: KeyRights,
    public_key: &str,
) -> CommandResult<String> {
    let from = match &args.from {
        Some(addresses) => addresses.clone(),
        None => our_addresses(context, &args.host)?,
    };
    Ok(key_line(
        &from,
        &program_on_peer(args),
        us,
        rights,
        public_key,
    ))
}

/// The addresses from which this host connects to the peer, separated by commas for `from=`.
fn our_addresses(context: Context<'_>, peer: &HostName) -> CommandResult<String> {
    match addresses::source_addresses(context.system, peer) {
        Ok(sources) => Ok(join(sources, ",")),
        Err(SourceAddressError::UnresolvedName(name)) => {
            let failure = Failure::new(Exit::Unreachable, msg!("{} has no address", name));
            Err(failure.with_advice(ssh::no_such_host_advice(peer)))
        }
        Err(SourceAddressError::Other(why)) => Err(failed(msg!(
            "unknown from which address this host connects to {}: {}\n  Name it: {} --from ADDRESS",
            peer,
            why,
            OwnCommand::Setup(peer.as_str())
        ))),
    }
}

/// Shows what the operator has to do for a key that does not work, without `--install`. Returns the
/// failure with which the command ends.
fn print_manual_steps(
    context: Context<'_>,
    args: &PeerSetup,
    us: &HostName,
    line: &str,
    error: &PeerError,
) -> Failure {
    let (system, peer) = (context.system, &args.host);
    let mut cause = failed_login::wrong_port(system, peer, error);
    if error.is_key_denied() {
        let facts = failed_login::facts(&RemoteHost::new(system, us, peer));
        if let Some(obstacle) = login::obstacle(&facts) {
            return obstacle_failure(context, peer, line, error, &obstacle);
        }
        cause = Some(login::note_for_unexplained_denial(
            peer,
            facts.source_address,
        ));
    }
    let heading = msg!("Add this line to /root/.ssh/authorized_keys on {}:\n", peer);
    show_line(context, &heading, line);
    context.out(msg!(
        "\nOr let xen-migrate add it, with root's own ssh:\n  {} --install\n\
         {} needs {}, and its own key here:\n  on {}: {}\n",
        command_to_repeat(args),
        peer,
        program_on_peer(args),
        peer,
        OwnCommand::Setup(us.as_str())
    ));
    // A new or replaced host cannot know which keys the others have.
    if ssh::rights_of_peer(system, peer).is_none() {
        let setup_all =
            OwnCommand::SetupAll.as_fix_if(msg!("the other hosts were set up with ALL"));
        context.out(setup_all.to_message());
    }
    let failure = not_accepted(peer, error);
    match cause {
        Some(cause) => failure.with_cause(cause),
        None => failure,
    }
}

fn not_accepted(peer: &HostName, error: &PeerError) -> Failure {
    // For an unreachable host, print only the detail. The full message would advise `setup`, which
    // is running right now.
    let printed = match error.fault {
        PeerFault::Unreachable(_) => error.detail.clone(),
        _ => error.to_message(),
    };
    let text = msg!(
        "{} does not accept the key yet.\n  {}\n  When the line is there: {}",
        peer,
        printed,
        OwnCommand::Ping(peer.as_str())
    );
    Failure::new(Exit::Unreachable, text)
}

/// The failure for a key that is denied although its line has been installed.
fn still_denied(
    context: Context<'_>,
    root: &RootLogin<'_>,
    us: &HostName,
    peer: &HostName,
    line: &str,
    error: &PeerError,
) -> Failure {
    let mut facts = failed_login::facts(&RemoteHost::new(context.system, us, peer));
    facts.sshd_there = root.sshd_settings();
    match login::obstacle(&facts) {
        Some(obstacle) => obstacle_failure(context, peer, line, error, &obstacle),
        None => Failure::new(Exit::Unreachable, error.message()).with_cause(
            login::note_for_unexplained_denial(peer, facts.source_address),
        ),
    }
}

/// The failure for a known obstacle. It also prints the key's line if the operator needs it to
/// remove the obstacle.
fn obstacle_failure(
    context: Context<'_>,
    peer: &HostName,
    line: &str,
    error: &PeerError,
    obstacle: &LoginObstacle,
) -> Failure {
    if obstacle.needs_authorized_keys_line() {
        let heading = msg!("The key's line for {}:\n", peer);
        show_line(context, &heading, line);
    }
    Failure::new(Exit::Unreachable, error.message()).with_cause(obstacle.note(peer))
}

fn show_line(context: Context<'_>, heading: &Message, line: &str) {
    context.console.print_message(To::Out, heading);
    context.console.say(To::Machine, line);
}
