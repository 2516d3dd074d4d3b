//! Creates and checks the migration key of this host, for `setup`. An existing one is never
//! replaced.

use crate::core::report::advice::Advice;
use crate::core::report::exit::{Exit, Failure, failed};
use crate::core::report::names::HostName;
use crate::host::context::Context;
use crate::msg;
use crate::peer::ssh;
use crate::setup::rename;
use crate::system::Call;
use std::path::Path;
use std::time::Duration;

/// Returns the public half of the migration key, as one line. A missing key is created first, with
/// `key_type` for `ssh-keygen -t`. It fails if the key has a passphrase, or if its public half is
/// unreadable, malformed or that of another key.
pub(super) fn ensure_public_key(
    context: Context<'_>,
    us: &HostName,
    key_type: &str,
) -> Result<String, Failure> {
    let system = context.system;
    let path = ssh::key_path(us);
    let public_path = format!("{path}.pub");
    if !ssh::has_key(system, us) {
        // The key is named after the host, so after a rename there may be one under the old name.
        rename::warn_of_old_key(context, us);
        create_key(context, us, key_type, &public_path)?;
    }
    let rewrite_public_half = Advice::Fix(format!("ssh-keygen -y -f {path} > {public_path}"));
    let bad_public_half = |text| failed(text).with_advice(rewrite_public_half.clone());
    let public_half = system
        .read_text(&public_path)
        .map_err(|why| bad_public_half(msg!("{}: {}", public_path, why)))?;
    let public_key = public_half.trim().to_string();
    let Some(stored) = type_and_data(&public_key) else {
        return Err(bad_public_half(msg!(
            "{} is not one public key",
            public_path
        )));
    };
    if ssh::has_passphrase(system, us) {
        return Err(failed(msg!(
            "{} has a passphrase, which nobody could type\n  Remove it: ssh-keygen -p -f {}",
            path,
            path
        )));
    }
    // If ssh-keygen cannot read the private half, the two are not compared: ssh will report the
    // reason.
    let derive = Call::new(
        "ssh-keygen",
        ["-y", "-P", "", "-f", &system.real_path(&path)],
    );
    let derived = derive.stdout_on(system).unwrap_or_default();
    let mut words = derived.split_whitespace();
    if words
        .next()
        .zip(words.next())
        .is_some_and(|it| it != stored)
    {
        let text = msg!(
            "{} is the public half of another key than {}",
            public_path,
            path
        );
        return Err(bad_public_half(text));
    }
    Ok(public_key)
}

/// The first two words of a public key, `TYPE DATA [COMMENT]`. `None` if the text is not one line
/// of printable ASCII in that form.
fn type_and_data(public_key: &str) -> Option<(&str, &str)> {
    let is_printable = public_key.chars().all(|c| c == ' ' || c.is_ascii_graphic());
    let has_known_type = public_key.starts_with("ssh-") || public_key.starts_with("ecdsa-");
    if !is_printable || !has_known_type {
        return None;
    }
    let mut words = public_key.split(' ');
    Some((words.next()?, words.next()?))
}

/// Creates the migration key. It refuses if only the public half of an older one is left.
fn create_key(
    context: Context<'_>,
    us: &HostName,
    key_type: &str,
    public_path: &str,
) -> Result<(), Failure> {
    let system = context.system;
    let path = ssh::key_path(us);
    if system.read(Path::new(public_path)).is_ok() {
        let text = msg!("{} has no private half ({})", public_path, path);
        let move_away = format!("mv {public_path} {public_path}.old");
        return Err(Failure::new(Exit::Refused, text)
            .with_advice(Advice::If(msg!("that is lost"), move_away))
            .with_advice(Advice::Do(msg!("Then try again."))));
    }
    let file = system.real_path(&path);
    let comment = format!("xen-migrate@{us}");
    let mut words = vec!["-q", "-t", key_type, "-N", "", "-C", &comment, "-f", &file];
    if key_type == "rsa" {
        // Older versions of ssh-keygen would use only 2048 bits.
        words.extend(["-b", "3072"]);
    }
    let call = Call::new("ssh-keygen", words).with_time_limit(Duration::from_mins(2));
    let output = system.run(&call).map_err(|e| failed(e.to_string()))?;
    if !output.is_success() {
        let printed = [output.stdout.trim(), output.stderr.trim()].join(" ");
        return Err(failed(msg!(
            "ssh-keygen: {}\n  Check that the directory /root/.ssh exists (mode 0700).",
            printed.trim()
        )));
    }
    context.out(msg!("Created key {}.", path));
    Ok(())
}
