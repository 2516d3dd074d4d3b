//! Checks the address of a new replica before it is written to drbd.conf: first that this host has
//! it, and then that the other hosts can be reached from it.

use crate::core::report::message::Message;
use crate::msg;
use crate::peer::root_program::is_silence;
use crate::system::{Call, System};
use std::net::{IpAddr, SocketAddr};

/// Nothing listens at the other end yet, so a refused connection is the good answer.
pub(super) fn probe(
    system: &dyn System,
    own: IpAddr,
    others: &[SocketAddr],
) -> Result<(), Message> {
    let own = own.to_string();
    let route = system.run(&Call::new("ip", ["-o", "route", "get", &own]))?;
    if !route.stdout.starts_with("local ") {
        return Err(msg!("it does not have the address {}", own));
    }
    for other in others {
        let address = other.ip().to_string();
        let port = other.port().to_string();
        let options = [
            "-n",
            "-F",
            "/dev/null",
            "-o",
            "BatchMode=yes",
            "-o",
            "ConnectTimeout=10",
        ];
        let route = ["-b", &own, "-p", &port, "--", &address, "true"];
        if is_silence(&system.run(&Call::new("ssh", options.into_iter().chain(route)))?) {
            return Err(msg!(
                "it cannot reach {} from {}. Check the link and the firewall, or use --address.",
                other,
                own
            ));
        }
    }
    Ok(())
}
