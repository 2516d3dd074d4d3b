//! The first half of `setup --install`: adds this host's key to authorized_keys on the peer. The
//! second half, `way_back`, adds the peer's key here.

use super::PeerSetup;

use crate::core::login::key_lines::{KeyRights, rights_of};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure, failed};
use crate::core::report::message::Message;
use crate::msg;
use crate::peer::root_login::RootLogin;
use crate::peer::ssh::SSH_ERROR;
use crate::system::{Input, To};
use std::time::Duration;

/// Exit code of the script of [`install`]: the line exists. Neither a shell nor ssh uses this
/// number.
const ALREADY_THERE: i32 = 42;

/// Exit code of the script of [`install`]: the key exists with other options, in a line that the
/// script has printed.
const OTHER_OPTIONS: i32 = 43;

/// How long the login may take. A person may have to answer ssh's questions in this time.
const LOGIN_TIME_LIMIT: Duration = Duration::from_mins(5);

/// The rights for this host's key on the peer. Two hosts of a fleet keep theirs, unless the
/// operator has taken `--fleet` from this host's earlier key there, or may have.
pub(super) fn rights_for_new_line(setup: &PeerSetup<'_>, root: &RootLogin<'_>) -> KeyRights {
    if setup.rights == KeyRights::Migrations {
        return KeyRights::Migrations;
    }
    let (context, peer) = (setup.context, setup.peer);
    let why_narrow = match read_authorized_keys(root) {
        None => msg!("Its present keys could not be read."),
        Some(file) if rights_of(&file, &setup.us) == Some(KeyRights::Migrations) => {
            msg!("This host's line there does not have it.")
        }
        Some(_) => {
            context.err(msg!(
                "The key of {} has --fleet here, so this host's key gets it there too.",
                peer
            ));
            return KeyRights::Fleet;
        }
    };
    let text = msg!("The key gets no --fleet on {}. {}", peer, why_narrow);
    let widen = OwnCommand::SetupAll.as_fix_if(msg!("all hosts may trust each other"));
    context.print_with_advice(To::Err, &text, &[widen]);
    KeyRights::Migrations
}

/// The peer's authorized_keys, which is empty if there is none. `None`: it could not be read.
fn read_authorized_keys(root: &RootLogin<'_>) -> Option<String> {
    let output = root.run_without_prompt("cat .ssh/authorized_keys")?;
    // Root may read every file, so cat fails only for one that is missing.
    matches!(output.code(), Some(0 | 1)).then_some(output.stdout)
}

/// Adds `line` to root's authorized_keys on the peer, unless it is there already. The line holds
/// this host's public key with its options. Other lines are not changed. The login is root's own
/// ssh, since the migration key does not work yet.
///
/// ssh may have to ask for a password, a passphrase, or about a host key. So it stays in our
/// process group: in one of its own it would be stopped by SIGTTOU (termios(3)). It also inherits
/// our standard streams, which leaves only its exit code to tell the result.
pub(super) fn install(
    setup: &PeerSetup<'_>,
    root: &RootLogin<'_>,
    line: &str,
) -> Result<(), Failure> {
    let (context, peer) = (setup.context, setup.peer);
    // This command without `--install` prints the line, so that a person can add it.
    let again = setup.command_to_repeat();
    // The script below has the line in single quotes.
    if line.contains('\'') {
        return Err(failed(msg!(
            "the key's comment has a quote in it\n  Add the line by hand: {}",
            again
        )));
    }
    // A public key reads `TYPE BASE64 COMMENT`, and the comment does not identify it.
    let type_and_base64: Vec<&str> = setup.public_key.split(' ').take(2).collect();
    let key = type_and_base64.join(" ");
    // The four lines of the script:
    // 1. Create authorized_keys if it is missing.
    // 2. Stop if it has exactly this line.
    // 3. Stop if it has the key in another line. sshd uses the first line with a key, so a second
    //    one with other options would have no effect.
    // 4. Append the line, after a newline if the file lacks its last one.
    let script = format!(
        "umask 077; line='{line}'; mkdir -p \"$HOME/.ssh\" && cd \"$HOME/.ssh\" && touch authorized_keys || exit 1; \
         if grep -qxF -e \"$line\" authorized_keys; then exit {ALREADY_THERE}; fi; \
         if grep -v '^[[:space:]]*#' authorized_keys | grep -F -e '{key}' >&2; then exit {OTHER_OPTIONS}; fi; \
         {{ [ ! -s authorized_keys ] || [ -z \"$(tail -c1 authorized_keys)\" ] || echo; printf '%s\\n' \"$line\"; }} >> authorized_keys"
    );
    let mut call = root.call(&script).with_time_limit(LOGIN_TIME_LIMIT);
    call.stdin = Input::Inherited;
    let output = context.system.run(&call);
    let output = output.map_err(|e| Failure::new(Exit::Unreachable, e.to_string()))?;
    match output.code() {
        Some(0) => context.out(msg!("Key installed on {}.", peer)),
        Some(ALREADY_THERE) => context.out(msg!("Key already installed on {}.", peer)),
        Some(OTHER_OPTIONS) => {
            context.err(msg!(
                "Warning: {} has this key already, with other options (the line above). No changes made.\n  \
                 If the test below fails, change that line to: {}",
                peer,
                Message::command(line)
            ));
        }
        code => {
            let (exit, what) = match code {
                Some(SSH_ERROR) | None => (
                    Exit::Unreachable,
                    msg!("root's own ssh to {} did not work", peer),
                ),
                Some(_) => (
                    Exit::Failed,
                    msg!(
                        "on {} the line could not be written to /root/.ssh/authorized_keys",
                        peer
                    ),
                ),
            };
            let text = msg!(
                "{} ({}, see above)\n  Add the line by hand: {}",
                what,
                output.status.to_string(),
                again
            );
            return Err(Failure::new(exit, text));
        }
    }
    Ok(())
}
