//! Reads `xm list --long` and `xm create -n`, which print S-expressions (`PrettyPrint.py`,
//! `sxp.py`).
//!
//! `read` turns the text into JSON values, which serve only as a tree: `(domain (name web))`
//! becomes `["domain", ["name", "web"]]`. The *head* of a list is its first word, and its
//! *children* are the lists in it. A device looks like `(device (vbd (uname drbd:web) …))`.

use crate::core::domu_config::DomuConfig;
use crate::core::host_facts::needs::Needs;
use crate::core::report::xen::DomainDisk;
use crate::xen::parse::needs::disk_files;
use crate::xen::parse::{
    StoredDomainConfig, UnparsedOutput, add_bridge, quote_unparsed, script_name,
};
use serde_json::Value;

/// How deep lists may be nested. Those of xend are 6 deep.
const MAX_LIST_DEPTH: usize = 60;

/// Reads `xm list --long`.
pub fn domains(text: &str) -> Result<Vec<StoredDomainConfig>, UnparsedOutput> {
    let mut domains = Vec::new();
    for sexp in read(text).ok_or_else(|| quote_unparsed(text))? {
        domains.push(domain(&sexp).ok_or_else(|| quote_unparsed(&sexp.to_string()))?);
    }
    Ok(domains)
}

/// Reads `xm create -n` (`create.py`, `make_config`).
pub fn config(text: &str) -> Result<DomuConfig, UnparsedOutput> {
    config_of_only_vm(text).ok_or_else(|| quote_unparsed(text))
}

/// Reads the `(vm …)` in the text. `None` unless there is exactly one, and it is understood.
fn config_of_only_vm(text: &str) -> Option<DomuConfig> {
    let all = read(text)?;
    // The config file is a program, which may print other text.
    let mut vms = all.iter().filter(|sexp| head(sexp) == Some("vm"));
    let (Some(vm), None) = (vms.next(), vms.next()) else {
        return None;
    };
    Some(DomuConfig {
        name: value(vm, "name")?.to_string(),
        disks: all_disks(vm)?,
        // The settings are read from the file's text instead, which does not have to be run for
        // that. The rest is known only with `xl`.
        ..DomuConfig::default()
    })
}

/// Reads the S-expression of one domain.
fn domain(sexp: &Value) -> Option<StoredDomainConfig> {
    // `devices` would skip an empty `(device)`. Such output must count as not understood.
    let has_empty_device = devices(sexp).count() != children(sexp, "device").count();
    if head(sexp) != Some("domain") || has_empty_device {
        return None;
    }
    let id = match value(sexp, "domid") {
        None => None,
        Some(id) => Some(id.parse().ok()?),
    };
    let mut bridges = Vec::new();
    for card in devices(sexp).filter(|device| head(device) == Some("vif")) {
        let [bridge, script, backend] =
            ["bridge", "script", "backend"].map(|key| value(card, key).unwrap_or_default());
        add_bridge(&mut bridges, bridge, script, backend);
    }
    // The kind is the head of what is in `(image …)`. xend calls a PV domain `linux`.
    let image = children(sexp, "image").next();
    let kind = match image.and_then(|image| head(image.get(1)?)) {
        Some("linux") => Some("pv"),
        kind => kind,
    };
    let disks = all_disks(sexp)?;
    Some(StoredDomainConfig {
        name: value(sexp, "name")?.to_string(),
        id,
        uuid: value(sexp, "uuid").map(str::to_ascii_lowercase),
        kind: kind.map(String::from),
        is_driver_domain: false,
        needs: needs(sexp, &disks),
        disks,
        bridges,
    })
}

/// What a domain of xend needs on another host.
fn needs(domain: &Value, disks: &[DomainDisk]) -> Needs {
    let bootloader = value(domain, "bootloader").filter(|path| !path.is_empty());
    let linux = children(domain, "image")
        .filter_map(|image| image.get(1))
        .find(|image| head(image) == Some("linux"));
    // With a boot loader, kernel and ramdisk are files that it has extracted for one boot.
    let boot_files = match (bootloader, linux) {
        (None, Some(linux)) => vec![value(linux, "kernel"), value(linux, "ramdisk")],
        _ => vec![bootloader],
    };
    let pci = devices(domain)
        .filter(|device| head(device) == Some("pci"))
        .flat_map(|device| children(device, "dev"))
        .map(pci_address);
    Needs {
        files: disk_files(disks),
        boot_files: boot_files
            .into_iter()
            .flatten()
            .filter(|path| path.starts_with('/'))
            .map(String::from)
            .collect(),
        pci: pci.collect(),
        ..Needs::default()
    }
}

/// Reads the address in `(dev (bus 0x03) (slot 0x00) (func 0x0) …)`.
fn pci_address(device: &Value) -> String {
    let [bus, slot, function] = ["bus", "slot", "func"]
        .map(|key| value(device, key).unwrap_or("0").trim_start_matches("0x"));
    format!("{bus}:{slot}.{function}")
}

/// Reads the disks among the devices. `None` if one of them is not understood.
fn all_disks(sexp: &Value) -> Option<Vec<DomainDisk>> {
    devices(sexp)
        .filter(|device| matches!(head(device), Some("vbd" | "tap" | "tap2")))
        .map(disk)
        .collect()
}

/// Reads a disk like `(vbd (uname drbd:web) (dev xvda:disk) (mode w) …)`.
fn disk(device: &Value) -> Option<DomainDisk> {
    // A drive without a medium has no `uname`, or Python's `None`.
    let uname = value(device, "uname").filter(|uname| *uname != "None");
    let dev = value(device, "dev")?;
    let mode = value(device, "mode").unwrap_or("r");
    disk_of(
        uname.unwrap_or_default(),
        dev,
        mode,
        value(device, "backend"),
    )
}

/// Reads a disk as it is written in a config of xend: `uname` is the storage, such as `drbd:web`,
/// and `dev` the device in the guest, such as `xvda` or `hdc:cdrom`.
///
/// `phy:drbd5` means `/dev/drbd5`, a file name follows `tap:aio:` and `tap2:tapdisk:aio:`
/// (`blkif.py`, `parse_uname`), and with any other `WORD:` the script `block-WORD` gets the rest.
///
/// `None`: `uname` lacks such a prefix, or the mode is unknown.
pub(crate) fn disk_of(
    uname: &str,
    dev: &str,
    mode: &str,
    backend: Option<&str>,
) -> Option<DomainDisk> {
    let dev = dev.strip_prefix("ioemu:").unwrap_or(dev);
    let (vdev, device_type) = dev.split_once(':').unwrap_or((dev, "disk"));
    let (target, script) = match uname.split_once(':') {
        None if uname.is_empty() => (String::new(), None),
        // xend refuses a disk without a prefix such as `phy:`.
        None => return None,
        Some(("phy", path)) if !path.starts_with('/') && !path.is_empty() => {
            (format!("/dev/{path}"), None)
        }
        Some(("phy" | "file", path)) => (path.to_string(), None),
        Some(("tap" | "tap2", rest)) => {
            // The file name begins at the first slash, or else after the last colon.
            let at = rest
                .find('/')
                .or_else(|| rest.rfind(':').map(|at| at + 1))
                .unwrap_or(0);
            (rest[at..].to_string(), None)
        }
        Some((word, rest)) => (rest.to_string(), script_name(&format!("block-{word}"))),
    };
    matches!(mode, "r" | "w" | "w!").then(|| DomainDisk {
        vdev: vdev.to_string(),
        target,
        script,
        cdrom: device_type == "cdrom",
        writable: mode.starts_with('w'),
        backend_domain: backend.map(String::from),
    })
}

fn head(sexp: &Value) -> Option<&str> {
    sexp.get(0)?.as_str()
}

fn children<'a>(sexp: &'a Value, name: &str) -> impl Iterator<Item = &'a Value> {
    let items = sexp.as_array().into_iter().flatten();
    items.filter(move |item| head(item) == Some(name))
}

/// What is in each `(device …)` that is not empty.
fn devices(sexp: &Value) -> impl Iterator<Item = &Value> {
    children(sexp, "device").filter_map(|device| device.get(1))
}

/// The word of `(name word)`.
fn value<'a>(sexp: &'a Value, name: &str) -> Option<&'a str> {
    children(sexp, name).next()?.get(1)?.as_str()
}

/// Reads all S-expressions of a text: a list becomes an array, and a word a string. `None` if the
/// text is malformed, or nested too deeply.
fn read(text: &str) -> Option<Vec<Value>> {
    // The lists that have not been closed yet. The first collects the top-level expressions.
    let mut open_lists: Vec<Vec<Value>> = vec![Vec::new()];
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        let sexp = match c {
            c if c.is_whitespace() => continue,
            '(' if open_lists.len() > MAX_LIST_DEPTH => return None,
            '(' => {
                open_lists.push(Vec::new());
                continue;
            }
            ')' => Value::Array(open_lists.pop()?),
            '\'' | '"' => Value::String(quoted(&mut chars, c)?),
            c => {
                let mut word = c.to_string();
                while let Some(c) = chars.next_if(|c| !c.is_whitespace() && *c != '(' && *c != ')')
                {
                    word.push(c);
                }
                Value::String(word)
            }
        };
        open_lists.last_mut()?.push(sexp);
    }
    let top_level = open_lists.pop()?;
    let is_balanced = open_lists.is_empty();
    is_balanced.then_some(top_level)
}

/// Reads a string as Python's `repr` prints it, from after the opening quote. Bytes beyond ASCII
/// are written as `\xNN`.
fn quoted(chars: &mut std::iter::Peekable<std::str::Chars<'_>>, quote: char) -> Option<String> {
    let mut bytes: Vec<u8> = Vec::new();
    let mut buffer = [0u8; 4];
    loop {
        match chars.next()? {
            c if c == quote => return Some(String::from_utf8_lossy(&bytes).into_owned()),
            '\\' => match chars.next()? {
                'n' => bytes.push(b'\n'),
                't' => bytes.push(b'\t'),
                'r' => bytes.push(b'\r'),
                'x' => {
                    let (high, low) = (chars.next()?.to_digit(16)?, chars.next()?.to_digit(16)?);
                    bytes.push(u8::try_from(high * 16 + low).ok()?);
                }
                c => bytes.extend_from_slice(c.encode_utf8(&mut buffer).as_bytes()),
            },
            c => bytes.extend_from_slice(c.encode_utf8(&mut buffer).as_bytes()),
        }
    }
}
