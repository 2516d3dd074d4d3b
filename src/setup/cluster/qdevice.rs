//! Sets up corosync-qdevice on this host, or takes it away.
//!
//! Each host has a certificate of its own, so no private key leaves it.

use crate::core::cluster::qdevice::CERTIFICATE;
use crate::core::report::message::Message;
use crate::host::act::services::{delete, file_error, make_folder, run, write, write_unit_file};
use crate::msg;
use crate::pacemaker::units::{QDEVICE_DROP_IN, QDEVICE_TEXT};
use crate::system::{Call, System};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

const CERTUTIL: &str = "corosync-qdevice-net-certutil";
const FOLDER: &str = "/etc/corosync/qdevice/net";
const DATABASE: &str = "/etc/corosync/qdevice/net/nssdb";
const REQUEST: &str = "/etc/corosync/qdevice/net/nssdb/qdevice-net-node.crq";
const INCOMING: &str = "/etc/corosync/qdevice/net/incoming.crt";

pub(super) fn has_certificate(system: &dyn System) -> bool {
    system.exists(CERTIFICATE)
}

/// Finds a firewall before the watchdog is armed. Corosync's own tools need bash too.
pub(super) fn probe(system: &dyn System, address: IpAddr) -> Result<(), Message> {
    let address = address.to_string();
    let call = Call::new(
        "bash",
        ["-c", r#": <>"/dev/tcp/$0/5403""#, address.as_str()],
    );
    let answer = system.run(&call.with_time_limit(Duration::from_secs(15)));
    if answer.is_ok_and(|output| output.is_success()) {
        return Ok(());
    }
    Err(msg!("it cannot reach TCP port 5403 of {}", address))
}

/// Begins a new database that trusts this authority, and returns what that has to sign.
pub(super) fn request_certificate(
    system: &dyn System,
    authority: &str,
    cluster_name: &str,
) -> Result<Vec<u8>, Message> {
    remove_database(system)?;
    make_folder(system, FOLDER)?;
    write(system, INCOMING, authority.as_bytes())?;
    run(system, CERTUTIL, &["-i", "-c", &system.real_path(INCOMING)])?;
    run(system, CERTUTIL, &["-r", "-n", cluster_name])?;
    system.read(Path::new(REQUEST)).map_err(file_error(REQUEST))
}

/// Corosync's tool would also export the private key, which is slow, and would hide any error.
pub(super) fn import_certificate(system: &dyn System, certificate: &[u8]) -> Result<(), Message> {
    write(system, INCOMING, certificate)?;
    let (database, file) = (system.real_path(DATABASE), system.real_path(INCOMING));
    let words = [
        "-A",
        "-d",
        &database,
        "-t",
        "u,u,u",
        "-n",
        "Cluster Cert",
        "-i",
        &file,
    ];
    run(system, "certutil", &words)?;
    delete(system, INCOMING)?;
    write(system, CERTIFICATE, certificate)
}

pub(super) fn enable(system: &dyn System) -> Result<(), Message> {
    write_unit_file(system, QDEVICE_DROP_IN, QDEVICE_TEXT)?;
    run(system, "systemctl", &["enable", "corosync-qdevice"])
}

pub(super) fn disable(system: &dyn System) -> Result<(), Message> {
    if !system.exists(QDEVICE_DROP_IN) {
        return Ok(());
    }
    run(system, "systemctl", &["disable", "corosync-qdevice"])?;
    remove_database(system)?;
    delete(system, QDEVICE_DROP_IN)
}

fn remove_database(system: &dyn System) -> Result<(), Message> {
    delete(system, CERTIFICATE)?;
    for name in system.list(Path::new(DATABASE)).unwrap_or_default() {
        delete(system, &format!("{DATABASE}/{name}"))?;
    }
    Ok(())
}
