//! The verbs that prepare hosts to work together: `setup`, `init` and `ping`.
//!
//! * `setup HOST` is in this file, and `setup NEW --renamed-from OLD` in [`rename`].
//! * `setup ALL` is in [`all_hosts`], and its `--cluster` in [`cluster`].
//! * [`init`] proposes the entries of migrate-tab.txt.
//! * [`ping`] tests the connection to a peer.
//!
//! `xen-migrate setup HOST` creates the migration key, shows or installs the line for the peer's
//! authorized_keys, and tests the connection.
//!
//! The **line** is the entry of authorized_keys that admits this host's key, only from its
//! addresses and only to run `migrate2`. Without `--install` it is printed for the operator to add.
//! With `--install` it is added over root's own ssh login ([`on_peer`]), and the peer's key is
//! installed here as well ([`way_back`]).

mod admit;
pub(crate) mod all_hosts;
pub(crate) mod cluster;
mod defaults;
mod harden;
pub(crate) mod init;
mod key;
mod on_peer;
pub(crate) mod ping;
mod rename;
mod resources;
mod retired;
mod steps;
pub(crate) mod way_back;

use crate::cli::xen_migrate::{HostArgument, SetupArgs};
use crate::core::login::key_lines::{KeyRights, key_line};
use crate::core::login::{self, LoginObstacle};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::ToMessage;
use crate::core::report::names::{HostName, join};
use crate::core::stored::rename::HostRename;
use crate::host::context::Context;
use crate::host::store::state_file;
use crate::msg;
use crate::peer::root_login::RootLogin;
use crate::peer::root_program::program_here;
use crate::peer::{PeerError, PeerFault, RemoteHost, addresses, failed_login, ssh};
use crate::system::To;

/// `setup` for one peer.
struct PeerSetup<'a> {
    context: Context<'a>,
    args: &'a SetupArgs,
    us: HostName,
    peer: &'a HostName,
    /// The public half of this host's migration key.
    public_key: String,
    /// Those that the peer's key has here. This host's key gets no more there.
    rights: KeyRights,
}

pub(crate) fn run(context: Context<'_>, args: &SetupArgs) -> CommandResult {
    let wrong_usage = match (&args.which, &args.renamed_from) {
        (HostArgument::Host(_), _) if args.cluster || args.no_cluster => {
            msg!("--cluster and --no-cluster go with ALL")
        }
        (HostArgument::Host(_), _) if args.print => msg!("--print goes with ALL"),
        (HostArgument::Host(_), _) if !args.add.is_empty() || !args.except.is_empty() => {
            msg!("--add and --except go with ALL")
        }
        (HostArgument::Host(new), Some(old)) => {
            return rename::run(context, HostRename { old, new });
        }
        (HostArgument::Host(peer), None) => return set_up_peer(context, args, peer),
        (HostArgument::All, None) if args.step => return steps::serve(context),
        (HostArgument::All, None) if args.from.is_none() => return all_hosts::run(context, args),
        (HostArgument::All, _) => msg!("--from and --renamed-from go with one host, not with ALL"),
    };
    Err(Failure::new(Exit::Usage, wrong_usage))
}

/// Makes sure that there is a key and tries it on the peer. What follows depends on the answer.
fn set_up_peer(context: Context<'_>, args: &SetupArgs, peer: &HostName) -> CommandResult {
    let system = context.system;
    let us = ping::own_name_distinct_from(system, peer)?;
    // The duplicate of the state file names this host. With it, a state file that is later copied
    // here from another host is recognised.
    state_file::ensure_duplicate(system).map_err(failed)?;
    let setup = PeerSetup {
        context,
        args,
        peer,
        public_key: key::ensure_public_key(context, &us, &args.key_type)?,
        rights: ssh::rights_of_peer(system, peer).unwrap_or(KeyRights::Migrations),
        us,
    };
    // With --from or --program the operator wants a specific line, so the one on the peer is
    // compared with it even if the key works already.
    let wants_specific_line = args.install && (args.from.is_some() || args.program.is_some());
    match setup.remote().ping() {
        Ok(_) if !wants_specific_line => {
            context.out(msg!("Key already installed on {}.", peer));
            ping::run(context, peer)?;
            // The peer's key may still be missing here.
            if args.install {
                way_back::install(&setup, &RootLogin::find_route(system, peer));
            }
            Ok(Exit::Done)
        }
        Err(error) if error.fault == PeerFault::Unreachable(ssh::SshFailure::NoSuchHost) => {
            Err(ping::failure_with_name_suggestion(system, peer, error))
        }
        Err(error) if !args.install => {
            // Without root's login, nothing shows whether the admin has narrowed the earlier key.
            if setup.rights == KeyRights::Fleet {
                context.err(msg!(
                    "This line has --fleet. Take that out if you had narrowed the earlier key."
                ));
            }
            Err(setup.print_manual_steps(&setup.line(setup.rights)?, &error))
        }
        // With --install: the key does not work yet, or a specific line is wanted.
        _ => setup.install(),
    }
}

impl PeerSetup<'_> {
    fn remote(&self) -> RemoteHost<'_> {
        RemoteHost::new(self.context.system, &self.us, self.peer)
    }

    /// The program in the forced command on the peer: `--program`, or the path on this host,
    /// because both are usually installed alike.
    fn program_on_peer(&self) -> String {
        self.args.program.clone().unwrap_or_else(program_here)
    }

    /// This command, for a person to repeat it.
    fn command_to_repeat(&self) -> String {
        let mut command = OwnCommand::Setup(self.peer.as_str()).to_string();
        for (option, value) in [("from", &self.args.from), ("program", &self.args.program)] {
            if let Some(value) = value {
                command += &format!(" --{option} {value}");
            }
        }
        command
    }

    /// Installs and tests the keys for both directions.
    fn install(&self) -> CommandResult {
        let root = RootLogin::find_route(self.context.system, self.peer);
        let line = self.line(on_peer::rights_for_new_line(self, &root))?;
        on_peer::install(self, &root, &line)?;
        ping::print_ping_line(self.context, &self.us);
        let answer = self.remote().ping();
        if let Err(error) = &answer
            && error.is_key_denied()
        {
            let mut facts = failed_login::facts(&self.remote());
            facts.sshd_there = root.sshd_settings();
            let cause = match login::obstacle(&facts, self.peer) {
                Some(obstacle) => self.explain(obstacle, &line),
                None => login::note_for_unexplained_denial(self.peer, facts.source_address),
            };
            return Err(Failure::new(Exit::Unreachable, error.message()).with_cause(cause));
        }
        ping::report_answer(self.context, &self.us, self.peer, answer)?;
        way_back::install(self, &root);
        Ok(Exit::Done)
    }

    /// This host's line for authorized_keys on the peer.
    fn line(&self, rights: KeyRights) -> CommandResult<String> {
        let from = match &self.args.from {
            Some(addresses) => addresses.clone(),
            None => join(
                addresses::source_addresses(self.context.system, self.peer)?,
                ",",
            ),
        };
        let program = self.program_on_peer();
        Ok(key_line(
            &from,
            &program,
            &self.us,
            rights,
            &self.public_key,
        ))
    }

    /// Shows what the operator has to do for a key that does not work, without `--install`. Returns
    /// the failure with which the command ends.
    fn print_manual_steps(&self, line: &str, error: &PeerError) -> Failure {
        let (context, peer) = (self.context, self.peer);
        let mut cause = failed_login::wrong_port(context.system, peer, error);
        if error.is_key_denied() {
            let facts = failed_login::facts(&self.remote());
            if let Some(obstacle) = login::obstacle(&facts, peer) {
                let cause = self.explain(obstacle, line);
                return Failure::new(Exit::Unreachable, error.message()).with_cause(cause);
            }
            cause = Some(login::note_for_unexplained_denial(
                peer,
                facts.source_address,
            ));
        }
        let heading = msg!("Add this line to /root/.ssh/authorized_keys on {}:\n", peer);
        context.out(heading);
        context.console.say(To::Machine, line);
        context.out(msg!(
            "\nOr let xen-migrate add it, with root's own ssh:\n  {} --install\n\
             {} needs {}, and its own key here:\n  on {}: {}\n",
            self.command_to_repeat(),
            peer,
            self.program_on_peer(),
            peer,
            OwnCommand::Setup(self.us.as_str())
        ));
        // A new or replaced host cannot know which keys the others have.
        if ssh::rights_of_peer(context.system, peer).is_none() {
            let condition = msg!("the other hosts were set up with ALL");
            context.out(OwnCommand::SetupAll.as_fix_if(condition).to_message());
        }
        let failure = not_accepted(peer, error);
        match cause {
            Some(cause) => failure.with_cause(cause),
            None => failure,
        }
    }

    /// The note for an obstacle. This also prints the key's line if the operator needs it to remove
    /// the obstacle.
    fn explain(&self, obstacle: LoginObstacle, line: &str) -> Note {
        if obstacle.needs_key_line {
            self.context
                .out(msg!("The key's line for {}:\n", self.peer));
            self.context.console.say(To::Machine, line);
        }
        obstacle.note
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
