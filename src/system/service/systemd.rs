//! The messages of a service to systemd: sd_notify(3), and the sign of life for its watchdog.

use std::env;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

/// How long `READY=1` waits for a service manager that is behind with its reading.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// Tells systemd's watchdog that this service is alive while it runs programs
/// (sd_watchdog_enabled(3)): starting many domUs, or one slow `xl create`, takes longer than the
/// watchdog waits. A program that hangs is ended at its own limit.
pub(crate) fn notify_watchdog() {
    let [usec, pid] = ["WATCHDOG_USEC", "WATCHDOG_PID"].map(|name| env::var(name).ok());
    if usec.is_some() && is_watchdog_for(pid.as_deref(), std::process::id()) {
        notify("WATCHDOG=1");
    }
}

/// Whether the watchdog is meant for this process. `pid` is `$WATCHDOG_PID`, which is optional.
fn is_watchdog_for(pid: Option<&str>, own_pid: u32) -> bool {
    pid.is_none_or(|pid| pid.parse() == Ok(own_pid))
}

/// sd_notify(3): a datagram to `$NOTIFY_SOCKET`, where a leading `@` marks an abstract name. It is
/// no error if there is no service manager.
///
/// The crate sd-notify blocks while the service manager does not read, and domUs would start late.
/// Here only `READY=1` waits, because no other message follows that could replace it.
pub(crate) fn notify(state: &str) {
    let Some(name) = env::var_os("NOTIFY_SOCKET") else {
        return;
    };
    let name = name.to_string_lossy();
    let address = match name.strip_prefix('@') {
        Some(abstract_name) => SocketAddr::from_abstract_name(abstract_name),
        None => SocketAddr::from_pathname(name.as_ref()),
    };
    if let (Ok(address), Ok(socket)) = (address, UnixDatagram::unbound()) {
        let _ = socket.set_nonblocking(!state.starts_with("READY=1"));
        let _ = socket.set_write_timeout(Some(READY_TIMEOUT));
        let _ = socket.send_to_addr(state.as_bytes(), &address);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_watched_process_notifies_the_watchdog() {
        for (pid, watched) in [
            (None, true),
            (Some("7"), true),
            (Some("8"), false),
            (Some(""), false),
        ] {
            assert_eq!(is_watchdog_for(pid, 7), watched, "{pid:?}");
        }
    }
}
