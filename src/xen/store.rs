//! Reads and writes the block backends in xenstore, through Xen's `xenstore-*` programs. Where a
//! paused guest waits for the result, xenstored's socket is tried first, which is faster.

use crate::core::report::message::Message;
use crate::core::start::hotplug::{DRBD_MAJOR, DiskAccessMode};
use crate::system::{Call, Look, Output, Query, System};
use std::collections::BTreeMap;

/// How often a listing is attempted. `xenstore-ls` of older Xen fails if any domain goes away
/// meanwhile.
const LIST_ATTEMPTS: u32 = 3;

/// Dom0's side of one disk of a domain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Backend {
    /// The backend's folder in xenstore: `backend/vbd/DOMID/DEVID`.
    pub path: String,
    pub domid: u32,
    /// The disk as the config has it, from the key `params`: `web`, `web/1`, `/dev/drbd1`.
    pub target: String,
    pub mode: DiskAccessMode,
    /// xend has made it for a `drbd:` disk.
    pub is_xend_drbd_disk: bool,
}

/// A backend with its state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct BackendWithState {
    pub backend: Backend,
    /// The minor number of the DRBD device that is attached to it.
    pub minor: Option<u32>,
    /// False as soon as the toolstack has begun to remove it, by setting the key `online` to 0.
    pub is_online: bool,
    /// Its hotplug script is `block-drbd`.
    pub has_block_drbd: bool,
}

/// The domain of a backend; `None` if this is not the path of one.
pub(crate) fn domid(path: &str) -> Option<u32> {
    let (domid, device) = path.strip_prefix("backend/vbd/")?.split_once('/')?;
    device.parse::<u32>().ok()?;
    domid.parse().ok()
}

/// A backend from the values of its keys `params`, `mode` and `type`. `None` if `path` is not that
/// of a backend.
fn backend(path: &str, params: &str, mode: &str, backend_type: &str) -> Option<Backend> {
    let mode = match mode {
        "r" => DiskAccessMode::Read,
        "w!" => DiskAccessMode::SharedWrite,
        _ => DiskAccessMode::Write,
    };
    Some(Backend {
        path: path.to_string(),
        domid: domid(path)?,
        target: params.to_string(),
        mode,
        is_xend_drbd_disk: backend_type == "drbd",
    })
}

/// One backend and the name of its domain.
pub(crate) fn read(system: &dyn System, path: &str) -> Result<(Backend, String), Message> {
    let keys = [
        format!("{path}/params"),
        format!("{path}/mode"),
        format!("{path}/type"),
        // If `path` is not that of a backend, `backend` refuses it below.
        name_key(domid(path).unwrap_or_default()),
    ];
    let from_socket = system.read_xenstore(&keys);
    let call = Call::new("xenstore-read", keys);
    let text = match from_socket {
        Some(values) => values.join("\n"),
        None => run(system, &call)?,
    };
    if let [params, mode, backend_type, name] = text.lines().collect::<Vec<_>>()[..]
        && let Some(backend) = backend(path, params, mode, backend_type)
    {
        return Ok((backend, name.to_string()));
    }
    let why = format!("{call}: the answer was not understood");
    Err(Message::plain(why))
}

fn name_key(domid: u32) -> String {
    format!("/local/domain/{domid}/name")
}

/// The name of a domain. `None` if it is gone.
pub(crate) fn domain_name(system: &dyn System, domid: u32) -> Result<Option<String>, Message> {
    let call = Call::new("xenstore-read", [name_key(domid)]);
    let output = system.run(&call)?;
    if output.stderr.contains("couldn't read path") {
        return Ok(None);
    }
    Ok(Some(
        stdout_if_success(&call, output)?.trim_end().to_string(),
    ))
}

/// Whether the domain is an HVM guest. A hotplug script can ask that, because libxl writes the type
/// of a domain before it adds the disks.
pub(crate) fn is_hvm(system: &dyn Look, domid: u32) -> bool {
    let query = Query::new("xenstore-read", [format!("/libxl/{domid}/type")]);
    query
        .stdout_on(system)
        .is_some_and(|kind| kind.trim() == "hvm")
}

/// The backends of all domains.
pub(crate) fn list(system: &dyn System) -> Result<Vec<BackendWithState>, Message> {
    for _ in 1..LIST_ATTEMPTS {
        if let Ok(backends) = list_once(system) {
            return Ok(backends);
        }
    }
    // This is the last of the attempts, and the only one whose error is reported.
    list_once(system)
}

fn list_once(system: &dyn System) -> Result<Vec<BackendWithState>, Message> {
    let call = Call::new("xenstore-ls", ["-f", "backend/vbd"]);
    let output = system.run(&call)?;
    // The directory goes with the last backend.
    if output.stderr.contains("(backend/vbd): No such file") {
        return Ok(vec![]);
    }
    Ok(parse_list(&stdout_if_success(&call, output)?))
}

/// Parses the output of `xenstore-ls`, whose lines are `PATH/KEY = "VALUE"`.
fn parse_list(text: &str) -> Vec<BackendWithState> {
    let mut folders: BTreeMap<&str, BTreeMap<&str, &str>> = BTreeMap::new();
    for line in text.lines() {
        if let Some((path, value)) = line.split_once(" = ")
            && let Some((folder, key)) = path.rsplit_once('/')
        {
            let keys = folders.entry(folder).or_default();
            keys.insert(key, value.trim_matches('"'));
        }
    }
    let folders = folders.iter();
    folders
        .filter_map(|(path, keys)| backend_with_state(path, keys))
        .collect()
}

fn backend_with_state(path: &str, keys: &BTreeMap<&str, &str>) -> Option<BackendWithState> {
    let value = |key: &str| keys.get(key).copied().unwrap_or_default();
    let backend = backend(path, value("params"), value("mode"), value("type"))?;
    // `physical-device` is `MAJOR:MINOR`, in hex.
    let minor = value("physical-device").strip_prefix(&format!("{DRBD_MAJOR:x}:"));
    Some(BackendWithState {
        minor: minor.and_then(|minor| u32::from_str_radix(minor, 16).ok()),
        is_online: value("online") != "0",
        has_block_drbd: backend.is_xend_drbd_disk || value("script").ends_with("block-drbd"),
        backend,
    })
}

/// Hands a DRBD device to the kernel, which opens it at once, and to qemu.
pub(crate) fn connect(system: &dyn System, path: &str, minor: u32) -> Result<(), Message> {
    let pairs = [
        ("physical-device", format!("{DRBD_MAJOR:x}:{minor:x}")),
        ("physical-device-path", format!("/dev/drbd{minor}")),
        ("hotplug-status", "connected".to_string()),
    ];
    let pairs = pairs.map(|(key, value)| [format!("{path}/{key}"), value]);
    if system.write_xenstore(&pairs) {
        return Ok(());
    }
    run(system, &Call::new("xenstore-write", pairs.concat())).map(drop)
}

/// Tells the toolstack that attaching the disk has failed, and gives it the `line` to print. xend
/// learns of a failure in no other way.
pub(crate) fn report_error(system: &dyn System, path: &str, line: &str) -> Result<(), Message> {
    let words = [
        format!("{path}/hotplug-error"),
        line.to_string(),
        format!("{path}/hotplug-status"),
        "error".to_string(),
    ];
    run(system, &Call::new("xenstore-write", words)).map(drop)
}

fn run(system: &dyn System, call: &Call) -> Result<String, Message> {
    stdout_if_success(call, system.run(call)?)
}

fn stdout_if_success(call: &Call, output: Output) -> Result<String, Message> {
    if output.is_success() {
        return Ok(output.stdout);
    }
    let (program, error) = (&call.program, output.stderr.trim());
    Err(Message::plain(format!(
        "{program}: {}: {error}",
        output.status
    )))
}
