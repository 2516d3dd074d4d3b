//! Corosync's tools, and the daemons that systemd starts with it.

use crate::programs::pacemaker::{self, COROSYNC_CONF, SBD_LINK};
use crate::programs::{Ctx, Printed, qdevice};
use crate::{Lab, Quirk};

const SBD_PID: &str = "/run/sbd.pid";
const SBD_WATCHDOG: &str = "/proc/700/fd/3";
const QDEVICE_DROP_IN: &str = "/etc/systemd/system/pacemaker.service.d/xen-drbd-qdevice.conf";
pub(super) const QDEVICE_STOPPED: &str = "/run/corosync-qdevice.stopped";

pub(super) fn run(ctx: &Ctx<'_>, name: &str) -> Option<Printed> {
    let (lab, host) = (ctx.lab, ctx.host);
    let conf = lab.file(host, COROSYNC_CONF)?;
    if !is_running(lab, host) {
        return Some(Printed::fail(1, "Cannot initialize CMAP service\n"));
    }
    let values = |key: &'static str| {
        conf.lines()
            .filter_map(move |it| it.trim().strip_prefix(key))
    };
    let members = Vec::from_iter(values("nodeid: ").zip(values("name: ")));
    let link_count = if conf.contains("ring1_addr") { 2 } else { 1 };
    let links_to = |other: &str| working_links(lab, host, other, link_count);

    let mut out = String::new();
    if name == "corosync-quorumtool" {
        out += "    Nodeid      Votes Name\n";
        for (id, member) in members.iter().filter(|(_, it)| !links_to(it).is_empty()) {
            out += &format!("{id:>10}          1 {member}\n");
        }
        if qdevice::is_connected(lab, host) == Some(true) {
            out += "         0          1 Qdevice\n";
        }
        return Some(Printed::ok(out));
    }
    for link in 0..link_count {
        out += &format!("LINK ID {link} udp\n\tstatus:\n");
        for (id, member) in &members {
            let state = match links_to(member).contains(&link) {
                _ if *member == host => "localhost",
                true => "connected",
                false => "disconnected",
            };
            out += &format!("\t\tnodeid: {id:>10}:\t{state}\n");
        }
    }
    Some(Printed::ok(out))
}

/// A host that has `left` has stopped only Pacemaker.
fn is_running(lab: &Lab, host: &str) -> bool {
    let is_on = lab.with(|fleet| fleet.hosts.get(host).is_some_and(|it| it.powered));
    let has_conf = || {
        lab.file(host, COROSYNC_CONF)
            .is_some_and(|it| it.contains(host))
    };
    is_on
        && has_conf()
        && pacemaker::state_of(lab, host).is_some_and(|it| it != "fenced" && it != "unseen")
}

fn working_links(lab: &Lab, host: &str, other: &str, link_count: u16) -> Vec<u16> {
    let mut links = Vec::from_iter(0..link_count);
    if other == host {
        return links;
    }
    let state = pacemaker::state_of(lab, other).unwrap_or_default();
    if !is_running(lab, other) || matches!(state.as_str(), "lost" | "unfenceable") {
        return Vec::new();
    }
    links.retain(|link| {
        lab.with(|fleet| {
            let is_closed = |end: &str| Quirk::ClosedPort(end.to_string(), 5405 + link);
            let has_path = match link {
                0 => fleet.ssh_path(host, other),
                _ => fleet.drbd_path(host, other),
            };
            has_path
                && ![host, other]
                    .iter()
                    .any(|it| fleet.quirks.contains(&is_closed(it)))
        })
    });
    // The script says that the cluster hears it, so what it has cut is not all of the network.
    if links.is_empty() && state != "left" {
        return Vec::from_iter(0..link_count);
    }
    links
}

/// What a start of Pacemaker brings with it.
pub(super) fn start_daemons(lab: &Lab, host: &str) {
    remove(lab, host, QDEVICE_STOPPED);
    if lab.file(host, SBD_LINK).is_some() && lab.file(host, "/dev/watchdog").is_some() {
        lab.put(host, SBD_PID, "       700\n");
        lab.put(host, SBD_WATCHDOG, "/dev/watchdog");
    }
}

pub(super) fn systemctl(lab: &Lab, host: &str, args: &[&str]) {
    match args {
        ["start", .., "corosync-qdevice"] => remove(lab, host, QDEVICE_STOPPED),
        ["stop", "corosync-qdevice"] => {
            let drop_in = lab.file(host, QDEVICE_DROP_IN).unwrap_or_default();
            let is_upheld = drop_in.contains("Upholds=corosync-qdevice.service")
                && pacemaker::state_of(lab, host).is_some_and(|it| it == "online");
            if !is_upheld {
                lab.put(host, QDEVICE_STOPPED, "");
            }
        }
        ["stop", "corosync"] | ["kill", .., "sbd"] => {
            remove(lab, host, SBD_PID);
            remove(lab, host, SBD_WATCHDOG);
        }
        _ => {}
    }
}

fn remove(lab: &Lab, host: &str, path: &str) {
    lab.with(|fleet| fleet.host_mut(host).files.remove(path));
}
