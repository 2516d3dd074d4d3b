//! The tools of corosync-qdevice and corosync-qnetd. A certificate is a line that names its signer.

use crate::Lab;
use crate::programs::corosync::QDEVICE_STOPPED;
use crate::programs::pacemaker::COROSYNC_CONF;
use crate::programs::{Ctx, Printed};

const AUTHORITY: &str = "/etc/corosync/qnetd/nssdb/qnetd-cacert.crt";
const REQUEST: &str = "/etc/corosync/qdevice/net/nssdb/qdevice-net-node.crq";
const CERTIFICATE: &str = "/etc/corosync/qdevice/net/nssdb/cert9.db";

pub fn install_qnetd(lab: &Lab, host: &str) {
    lab.put(host, AUTHORITY, host);
}

pub fn run(ctx: &Ctx<'_>, name: &str, args: &[&str]) -> Option<Printed> {
    let (lab, host) = (ctx.lab, ctx.host);
    match (name, args) {
        ("corosync-qdevice-net-certutil", ["-i", "-c", _]) => {}
        ("corosync-qdevice-net-certutil", ["-r", "-n", cluster]) => lab.put(host, REQUEST, cluster),
        ("certutil", ["-A", .., "-i", file]) => lab.put(host, CERTIFICATE, &lab.file(host, file)?),
        ("corosync-qdevice-tool", _) if lab.file(host, QDEVICE_STOPPED).is_some() => {
            let why = "Can't connect to QDevice socket (is QDevice running?)\n";
            return Some(Printed::fail(3, why));
        }
        ("corosync-qdevice-tool", ["-s"]) => {
            let state = match is_connected(lab, host) {
                Some(true) => "Connected",
                _ => "Connect failed",
            };
            return Some(Printed::ok(format!("State:\t\t\t{state}\n")));
        }
        ("corosync-qnetd-tool", ["-s"]) if lab.file(host, AUTHORITY).is_some() => {}
        ("corosync-qnetd-certutil", ["-s", "-c", file, "-n", cluster]) => {
            let signed = format!("{} {}", lab.file(host, file)?, lab.file(host, AUTHORITY)?);
            lab.put(
                host,
                &format!("/etc/corosync/qnetd/nssdb/cluster-{cluster}.crt"),
                &signed,
            );
        }
        ("bash", ["-c", script, address]) if script.contains("/dev/tcp/") => {
            let server = lab.with(|fleet| fleet.resolve(address))?;
            if !lab.with(|fleet| fleet.ssh_path(host, &server)) {
                return Some(Printed::fail(1, "connect: No route to host\n"));
            }
        }
        ("tee", [file]) => lab.put(host, file, &String::from_utf8_lossy(ctx.input)),
        ("od", ["-An", "-v", "-tu1", _, file]) => {
            let numbers: Vec<String> = lab
                .file(host, file)?
                .bytes()
                .map(|it| it.to_string())
                .collect();
            return Some(Printed::ok(numbers.join(" ") + "\n"));
        }
        _ => return None,
    }
    Some(Printed::ok(""))
}

pub(super) fn is_connected(lab: &Lab, host: &str) -> Option<bool> {
    if lab.file(host, QDEVICE_STOPPED).is_some() {
        return None;
    }
    let conf = lab.file(host, COROSYNC_CONF)?;
    let value_of = |key: &str| conf.lines().find_map(|line| line.trim().strip_prefix(key));
    let address = value_of("host: ")?;
    let server = lab.with(|fleet| fleet.resolve(address))?;
    let accepted = format!(
        "{} {}",
        value_of("cluster_name: ")?,
        lab.file(&server, AUTHORITY)?
    );
    Some(
        lab.file(host, CERTIFICATE)? == accepted && lab.with(|fleet| fleet.ssh_path(host, &server)),
    )
}
