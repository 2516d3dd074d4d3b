//! The host keys of ssh. Only those that a host no longer has are simulated: any other is accepted.

use crate::programs::{Ctx, Printed};
use crate::{Fleet, Lab};

const KNOWN_HOSTS: &str = "/root/.ssh/known_hosts";

const NEW_KEY: &str = "ssh-ed25519 AAAANEW";

fn old_line(host: &str) -> String {
    format!("{host} ssh-ed25519 AAAAOLD\n")
}

/// Leaves the other hosts with a key that `host` no longer has.
pub(crate) fn renew(lab: &Lab, host: &str) {
    lab.put(host, "/etc/ssh/ssh_host_ed25519_key.pub", NEW_KEY);
    let hosts = lab.with(|fleet| Vec::from_iter(fleet.hosts.keys().cloned()));
    for other in hosts.iter().filter(|other| *other != host) {
        let before = lab.file(other, KNOWN_HOSTS).unwrap_or_default();
        lab.put(other, KNOWN_HOSTS, &(before + &old_line(host)));
    }
}

/// `ssh-keygen -R`, with the acceptance of the new key at the next login.
pub(crate) fn forget(ctx: &Ctx<'_>, host: &str) -> Printed {
    if let Some(before) = ctx.lab.file(ctx.host, KNOWN_HOSTS) {
        let after = before.replace(&old_line(host), &format!("{host} {NEW_KEY}\n"));
        ctx.lab.put(ctx.host, KNOWN_HOSTS, &after);
    }
    Printed::ok("")
}

/// `ssh-keygen -F`.
pub(crate) fn find(ctx: &Ctx<'_>, host: &str, path: &str) -> Printed {
    let known = ctx.lab.file(ctx.host, path).unwrap_or_default();
    let lines = known.split_inclusive('\n');
    Printed::ok(String::from_iter(
        lines.filter(|it| it.split(' ').next() == Some(host)),
    ))
}

/// What `ssh -G` says of the known hosts, if there are any.
pub(crate) fn setting(ctx: &Ctx<'_>) -> Option<Printed> {
    ctx.lab.file(ctx.host, KNOWN_HOSTS)?;
    Some(Printed::ok(format!("userknownhostsfile {KNOWN_HOSTS}\n")))
}

/// Whether the client knows an old key of `host`.
pub(crate) fn is_refused(fleet: &Fleet, client: &str, host: &str) -> bool {
    let known = fleet
        .hosts
        .get(client)
        .and_then(|it| it.files.text(KNOWN_HOSTS));
    known.is_some_and(|it| it.contains(&old_line(host)))
}

/// Fails like OpenSSH if the client knows an old key of `host`, which it has reached as `name`.
pub(crate) fn check(ctx: &Ctx<'_>, host: &str, name: &str) -> Result<(), Printed> {
    if !ctx.lab.with(|fleet| is_refused(fleet, ctx.host, host)) {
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
