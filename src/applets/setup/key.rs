//! Creates and checks the migration key of this host, for `setup`. An existing one is never
//! replaced.

use crate::applets::rename;
use crate::core::advice::Advice;
use crate::core::exit::{Failure, failed};
use crate::core::names::HostName;
use crate::host::context::Context;
use crate::msg;
use crate::peer::ssh;
use crate::system::{Call, To};
use std::path::Path;
use std::time::Duration;

/// The public half of the migration key, which is created if it is missing.
pub(super) fn ensure_public_key(
    context: Context<'_>,
    us: &HostName,
    kind: &str,
) -> Result<String, Failure> {
    let system = context.system;
    let path = ssh::key_path(us);
    let public_path = format!("{path}.pub");
    if !ssh::has_key(system, us) {
        rename::warn_of_old_key(context, us);
        create_key(context, us, kind, &public_path)?;
    }
    let renew = Advice::Fix(format!("ssh-keygen -y -f {path} > {public_path}"));
    let wrong = |text| failed(text).with_advice(renew.clone());
    let bytes = system.read(Path::new(&public_path));
    let bytes = bytes.map_err(|why| wrong(msg!("{}: {}", public_path, why)))?;
    let text = String::from_utf8_lossy(&bytes).trim().to_string();
    let words: Vec<&str> = text.split(' ').collect();
    let is_plain = text.chars().all(|c| c == ' ' || c.is_ascii_graphic());
    let is_kind = text.starts_with("ssh-") || text.starts_with("ecdsa-");
    if words.len() < 2 || !is_plain || !is_kind {
        return Err(wrong(msg!("{} is not one public key", public_path)));
    }
    if ssh::has_passphrase(system, us) {
        return Err(failed(msg!(
            "{} has a passphrase, which nobody could type\n  Remove it: ssh-keygen -p -f {}",
            path,
            path
        )));
    }
    // If ssh-keygen cannot read the private half, the two are not compared: ssh will report the
    // reason.
    let file = system.real_path(&path);
    let derived = system.run(&Call::new("ssh-keygen", ["-y", "-P", "", "-f", &file]));
    let derived = derived.ok().filter(|output| output.is_success());
    let derived = derived.map_or(String::new(), |output| output.stdout);
    let mut derived = derived.split_whitespace();
    if let (Some(kind), Some(blob)) = (derived.next(), derived.next())
        && (kind, blob) != (words[0], words[1])
    {
        let text = msg!(
            "{} is the public half of another key than {}",
            public_path,
            path
        );
        return Err(wrong(text));
    }
    Ok(text)
}

/// Creates the migration key. It refuses if only the public half of an older one is left.
fn create_key(
    context: Context<'_>,
    us: &HostName,
    kind: &str,
    public_path: &str,
) -> Result<(), Failure> {
    let system = context.system;
    let path = ssh::key_path(us);
    if system.read(Path::new(public_path)).is_ok() {
        let text = msg!("{} has no private half ({})", public_path, path);
        let move_away = format!("mv {public_path} {public_path}.old");
        return Err(failed(text)
            .with_advice(Advice::If(msg!("that is lost"), move_away))
            .with_advice(Advice::Do(msg!("Then try again."))));
    }
    let file = system.real_path(&path);
    let comment = format!("xen-migrate@{us}");
    let mut words = vec!["-q", "-t", kind, "-N", "", "-C", &comment, "-f", &file];
    if kind == "rsa" {
        words.extend(["-b", "3072"]);
    }
    let call = Call::new("ssh-keygen", words).with_time_limit(Duration::from_secs(120));
    let output = system.run(&call).map_err(|e| failed(e.to_string()))?;
    if !output.is_success() {
        let printed = [output.stdout.trim(), output.stderr.trim()].join(" ");
        return Err(failed(msg!(
            "ssh-keygen: {}\n  Check that the directory /root/.ssh exists (mode 0700).",
            printed.trim()
        )));
    }
    let text = msg!("Created key {}.", path);
    context.console.print_message(To::Out, &text);
    Ok(())
}
