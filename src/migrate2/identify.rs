//! Finds out which peer has sent a request.
//!
//! `setup` writes `--peer NAME` into the `command=` line of a peer's key, and then the key decides.
//! Without that option, the name in the request counts if the request comes from its address.

use crate::cli::xen_migrate::Migrate2Args;
use crate::core::report::advice::Note;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::stored::rename::HostRename;
use crate::host::context::Context;
use crate::msg;
use crate::system::Call;
use std::time::Duration;

/// The peer that sent the request. `from` is the name that the request gives. `None` if neither it
/// nor the key names a peer: a plain `xl migrate` does not send a name.
pub(super) fn identify_peer(
    context: Context<'_>,
    args: &Migrate2Args,
    from: Option<&HostName>,
) -> Result<Option<HostName>, Note> {
    match (&args.peer, from) {
        (Some(old), Some(new)) if old != new => {
            let what = msg!(
                "this key belongs to {} (--peer in authorized_keys), not to {}",
                old,
                new
            );
            Err(Note::new(what, [HostRename { old, new }.advice()]))
        }
        (Some(key_owner), _) => Ok(Some(key_owner.clone())),
        (None, Some(from)) => {
            check_address(context, from)?;
            Ok(Some(from.clone()))
        }
        (None, None) => Ok(None),
    }
}

/// Refuses unless the request comes from an address of the host `from`.
fn check_address(context: Context<'_>, from: &HostName) -> Result<(), Message> {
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
        return Ok(());
    }
    Err(msg!(
        "the request comes from {}, which is not an address of {} (getent ahosts {}); write `migrate2 --peer {}` into the command= of its key",
        address,
        from,
        from,
        from
    ))
}

/// The address of the peer, as sshd reports it.
pub(super) fn peer_address(context: Context<'_>) -> Option<String> {
    let connection = context.environment.ssh_connection.as_deref()?;
    let address = connection.split(' ').next()?;
    // An IPv6 link-local address may end in `%` and an interface.
    let address = address.split('%').next()?;
    address
        .parse::<std::net::IpAddr>()
        .ok()
        .map(|a| a.to_string())
}
