//! The second half of `setup --install`: creates the peer's key and installs it here, so that the
//! peer can log in too. This needs a login as root on the peer without a password.
//!
//! The first half has given this host a login on the peer. For the way back, root runs
//! `xen-migrate setup` on the peer, which prints a line for `authorized_keys`. That line is rebuilt
//! from its harmless parts, added to the file here, and tested with `xen-migrate ping` on the peer.

use super::{PeerSetup, program_here};
use crate::applets::ping::note_of_obstacle;
use crate::cli::xen_migrate::addresses;
use crate::core::login::key_lines::{FLEET_OPTION, KeyRights, key_line};
use crate::core::login::{self, AUTHORIZED_KEYS};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, is_made_of};
use crate::host::act::add_lines::add_lines;
use crate::host::act::services::{read, write};
use crate::msg;
use crate::peer::failed_login;
use crate::peer::root_login::RootLogin;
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

/// Has the peer print its line for authorized_keys, and installs that here, unless its key works
/// already.
fn install_key_of_peer(setup: &PeerSetup<'_>, root_login: &RootLogin<'_>) -> Result<(), Note> {
    let (system, us, peer) = (setup.context.system, &setup.us, setup.peer);
    let unknown = || {
        let what = msg!("Whether {} can log in here is not known.", peer);
        Note::new(what, [OwnCommand::Ping(us.as_str()).as_see().on(peer)])
    };
    // Runs `xen-migrate VERB THIS_HOST` on the peer.
    let run_on_peer = |verb: &str| {
        let command = format!("{} {verb} {us}", setup.program_on_peer());
        root_login.run_without_prompt(&command).ok_or_else(unknown)
    };
    if run_on_peer("ping")?.is_success() {
        return Ok(());
    }
    send_host_key(system, root_login, us);
    let printed = run_on_peer("setup")?.stdout;
    let mut lines = printed.lines();
    let line = lines.find_map(|line| rebuild_authorized_line(line, peer, setup.rights));
    let line = line.ok_or_else(unknown)?;

    // On the peer, this command shows the line that is missing here.
    let show_line = OwnCommand::Setup(us.as_str()).as_fix().on(peer);
    let mut failure = Note::new(msg!("{} cannot log in here yet.", peer), [show_line]);
    let file = authorized_keys_path(system);
    let head_of_new_file = "";
    if let Err(why) = add_lines(system, &file, head_of_new_file, std::slice::from_ref(&line)) {
        failure.what += msg!("\n  {}: {}", AUTHORIZED_KEYS, why);
        return Err(failure);
    }
    if !run_on_peer("ping")?.is_success() {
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
    let obstacle = login::obstacle_in_settings(&failed_login::sshd_here(system)?)?;
    Some(note_of_obstacle(&obstacle, us, show_line))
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

/// Rebuilds the line that `setup` prints on the peer from its addresses, name and key, so that the
/// peer cannot choose what its key may run here. `None`: this is not such a line for `peer`.
///
/// The line is `from="ADDRESSES",restrict,command="PROGRAM migrate2 --peer NAME" TYPE KEY COMMENT`.
fn rebuild_authorized_line(line: &str, peer: &HostName, rights: KeyRights) -> Option<String> {
    let (from, rest) = line.strip_prefix("from=\"")?.split_once('"')?;
    let from = addresses(from).ok()?;
    let (command, public) = rest.rsplit_once("\" ")?;
    let (_, name) = command.rsplit_once(" --peer ")?;
    let name: HostName = name
        .trim_end_matches(FLEET_OPTION)
        .trim_end()
        .parse()
        .ok()?;
    let (kind, key) = plain_key(public)?;
    let public_key = format!("{kind} {key} xen-migrate@{name}");
    (name == *peer).then(|| key_line(&from, &program_here(), &name, rights, &public_key))
}

/// The file may be a symbolic link, which sshd follows. Its target is written, to keep the link.
pub(in crate::applets) fn authorized_keys_path(system: &dyn System) -> String {
    let target = system.resolve(Path::new(AUTHORIZED_KEYS));
    target.unwrap_or_else(|_| AUTHORIZED_KEYS.to_string())
}

/// Returns whether `edit` has changed the file.
pub(in crate::applets) fn edit_authorized_keys(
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_peer_may_name_several_addresses_but_no_pattern() {
        let rebuilt = |from: &str| {
            let line = format!("from=\"{from}\",restrict,command=\"x --peer b\" ssh-ed25519 AAAA");
            rebuild_authorized_line(&line, &"b".parse().unwrap(), KeyRights::Migrations)
        };
        let line = rebuilt("2001:db8::2,192.0.2.2").unwrap();
        assert!(line.starts_with("from=\"2001:db8::2,192.0.2.2\",restrict,"));
        assert_eq!(rebuilt("192.0.2.2,*"), None);
    }
}
