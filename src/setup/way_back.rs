//! The second half of `setup --install`: creates the peer's key and installs it here, so that the
//! peer can log in too. This needs a login as root on the peer without a password.
//!
//! The first half has given this host a login on the peer. For the way back, root has the peer do
//! the step [`SetupStep::Prepare`] of `setup ALL`. The key that it reports is added to the file
//! here, and tested with `xen-migrate ping` on the peer.

use super::steps::{SetupStep, StepReport};
use super::{PeerSetup, program_here};
use crate::core::login::key_lines::key_line;
use crate::core::login::{self, AUTHORIZED_KEYS};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, is_made_of, join};
use crate::host::act::add_lines::add_lines;
use crate::host::act::services::{read, write};
use crate::msg;
use crate::peer::failed_login;
use crate::peer::root_login::RootLogin;
use crate::peer::root_program::{read_report, step_call};
use crate::system::{System, To};
use std::path::Path;

/// Installs the peer's key, or prints what is left to do.
pub(super) fn install(setup: &PeerSetup<'_>, root_login: &RootLogin<'_>) {
    if let Err(note) = install_key_of_peer(setup, root_login) {
        setup
            .context
            .print_with_advice(To::Err, &note.what, &note.advice);
    }
}

/// Installs the peer's key here, unless it works already.
fn install_key_of_peer(setup: &PeerSetup<'_>, root_login: &RootLogin<'_>) -> Result<(), Note> {
    let (system, us, peer) = (setup.context.system, &setup.us, setup.peer);
    let unknown = || {
        let what = msg!("Whether {} can log in here is not known.", peer);
        Note::new(what, [OwnCommand::Ping(us.as_str()).as_see().on(peer)])
    };
    let ping = format!("{} ping {us}", setup.program_on_peer());
    let ping_from_peer = || root_login.run_without_prompt(&ping).ok_or_else(unknown);
    if ping_from_peer()?.is_success() {
        return Ok(());
    }
    send_host_key(system, root_login, us);
    let line = line_of_peer(setup, root_login).ok_or_else(unknown)?;

    // On the peer, this command shows the line that is missing here.
    let show_line = OwnCommand::Setup(us.as_str()).as_fix().on(peer);
    let mut failure = Note::new(msg!("{} cannot log in here yet.", peer), [show_line]);
    let file = authorized_keys_path(system);
    let head_of_new_file = "";
    if let Err(why) = add_lines(system, &file, head_of_new_file, std::slice::from_ref(&line)) {
        failure.what += msg!("\n  {}: {}", AUTHORIZED_KEYS, why);
        return Err(failure);
    }
    if !ping_from_peer()?.is_success() {
        // The line is printed as it is, like a command, so that it can be pasted.
        if let Some(obstacle) = obstacle_of_own_sshd(system, us, Advice::Do(Message::command(line)))
        {
            failure.what += msg!("\n  {}", obstacle.what);
            failure.advice = obstacle.advice;
        }
        return Err(failure);
    }
    setup.context.out(msg!("Key of {} installed here.", peer));
    Ok(())
}

/// Why this host's sshd does not read the lines in `authorized_keys`, or refuses root anyway.
pub(super) fn obstacle_of_own_sshd(
    system: &dyn System,
    us: &HostName,
    show_line: Advice,
) -> Option<Note> {
    let obstacle = login::obstacle_in_settings(&failed_login::sshd_here(system)?, us)?;
    Some(obstacle.record_with(show_line))
}

/// Adds the host key of this host's sshd to the peer's known_hosts. Without it, ssh there would ask
/// a question. A failure is ignored, since the `ping` at the end tests the login.
fn send_host_key(system: &dyn System, root_login: &RootLogin<'_>, us: &HostName) {
    let host_key = system.read_text_or_empty("/etc/ssh/ssh_host_ed25519_key.pub");
    if let Some((kind, key)) = plain_key(&host_key) {
        let line = format!("{us} {kind} {key}");
        root_login.run_without_prompt(&format!(
            "ssh-keygen -F {us} >&2 || echo '{line}' >>\"$HOME/.ssh/known_hosts\""
        ));
    }
}

/// Splits a public key, such as `ssh-ed25519 AAAA… comment`, into its type and the key itself.
/// `None` if they have a character that may be special to a shell or to sshd.
pub(super) fn plain_key(public: &str) -> Option<(&str, &str)> {
    let mut words = public.split_whitespace();
    let (kind, key) = (words.next()?, words.next()?);
    (is_made_of(kind, "+/=-") && is_made_of(key, "+/=-")).then_some((kind, key))
}

/// Has the peer create its key. Its line is made from plain parts, so the peer cannot choose what
/// the key may run here.
fn line_of_peer(setup: &PeerSetup<'_>, root_login: &RootLogin<'_>) -> Option<String> {
    let step = SetupStep::Prepare {
        key_type: setup.args.key_type.clone(),
        hosts: vec![setup.us.clone()],
    };
    let call = step_call(root_login, &setup.program_on_peer(), &step);
    let report: StepReport = read_report(setup.context.system.run(&call)).ok()?;
    let name = report.host.filter(|name| name == setup.peer)?;
    let from = join(report.sources.get(setup.us.as_str())?, ",");
    let (kind, key) = plain_key(&report.public_key)?;
    let key = format!("{kind} {key} xen-migrate@{name}");
    Some(key_line(&from, &program_here(), &name, setup.rights, &key))
}

/// The file may be a symbolic link, which sshd follows. Its target is written, to keep the link.
pub(crate) fn authorized_keys_path(system: &dyn System) -> String {
    let target = system.resolve(Path::new(AUTHORIZED_KEYS));
    target.unwrap_or_else(|_| AUTHORIZED_KEYS.to_string())
}

/// Returns whether `edit` has changed the file.
pub(crate) fn edit_authorized_keys(
    system: &dyn System,
    edit: impl FnOnce(&[u8]) -> Vec<u8>,
) -> Result<bool, Message> {
    let path = authorized_keys_path(system);
    let before = read(system, &path)?.unwrap_or_default();
    let after = edit(&before);
    if after != before {
        write(system, &path, &after)?;
    }
    Ok(after != before)
}
