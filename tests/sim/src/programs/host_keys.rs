//! The host keys of ssh. Only those that a host no longer has are simulated: any other is accepted.

use crate::Lab;
use crate::programs::{Ctx, Printed};

const KNOWN_HOSTS: &str = "/root/.ssh/known_hosts";

fn old_line(host: &str) -> String {
    format!("{host} ssh-ed25519 AAAAOLD\n")
}

/// Leaves the other hosts with a key that `host` no longer has.
pub(crate) fn renew(lab: &Lab, host: &str) {
    let hosts = lab.with(|fleet| Vec::from_iter(fleet.hosts.keys().cloned()));
    for other in hosts.iter().filter(|other| *other != host) {
        let before = lab.file(other, KNOWN_HOSTS).unwrap_or_default();
        lab.put(other, KNOWN_HOSTS, &(before + &old_line(host)));
    }
}

/// `ssh-keygen -R`.
pub(crate) fn forget(ctx: &Ctx<'_>, host: &str) -> Printed {
    if let Some(before) = ctx.lab.file(ctx.host, KNOWN_HOSTS) {
        let after = before.replace(&old_line(host), "");
        ctx.lab.put(ctx.host, KNOWN_HOSTS, &after);
    }
    Printed::ok("")
}

/// Fails like OpenSSH if the client knows an old key of `host`, which it has reached as `name`.
pub(crate) fn check(ctx: &Ctx<'_>, host: &str, name: &str) -> Result<(), Printed> {
    let known = ctx.lab.file(ctx.host, KNOWN_HOSTS).unwrap_or_default();
    if !known.contains(&old_line(host)) {
        return Ok(());
    }
    let text = format!(
        "@    WARNING: REMOTE HOST IDENTIFICATION HAS CHANGED!     @\n\
         Offending ED25519 key in {KNOWN_HOSTS}:1\n\
         Host key for {name} has changed and you have requested strict checking.\n\
         Host key verification failed.\n"
    );
    Err(Printed::fail(255, text))
}
