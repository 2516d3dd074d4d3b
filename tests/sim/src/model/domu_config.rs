//! The parts of a domU's config file that the simulated toolstacks need.
//!
//! It reads `key = value` with strings, numbers and lists of strings. It does not use xen-drbd's
//! parser, because that is under test.

use crate::model::{DomDisk, Resource};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomuConfig {
    pub name: String,
    pub memory: u64,
    /// `maxmem`, if the file has it.
    #[serde(default)]
    pub max_memory: Option<u64>,
    pub vcpus: u32,
    /// `uuid`, if the file has one.
    pub uuid: Option<String>,
    /// Without it a crashed domain is preserved, so that it can be looked at. `xl` would destroy it.
    pub on_crash: Option<String>,
    /// Only `rename-restart` differs from the default.
    #[serde(default)]
    pub on_reboot: Option<String>,
    /// `type`; `pvh` by default.
    pub kind: String,
    /// The bridges of `vif`; empty for a card without one.
    pub bridges: Vec<String>,
    /// The `mac=` of each card.
    #[serde(default)]
    pub macs: Vec<Option<String>>,
    /// The `script=` of each card.
    #[serde(default)]
    pub vif_scripts: Vec<Option<String>>,
    /// The `vlan=` of each card.
    #[serde(default)]
    pub vlans: Vec<Option<String>>,
    pub disks: Vec<DomDisk>,
    #[serde(default)]
    pub bootloader: Option<String>,
    #[serde(default)]
    pub bootloader_args: Vec<String>,
    /// The settings of VNC and SPICE, at the top or in the first `vfb`.
    #[serde(default)]
    pub console: Vec<(String, String)>,
    #[serde(default)]
    pub kernel: Option<String>,
    #[serde(default)]
    pub pool: Option<String>,
    /// `cpus`, if that is one number.
    #[serde(default)]
    pub pinned_to: Option<u32>,
    /// The cap of the scheduler. xl takes it along in a migration and a reboot.
    #[serde(default)]
    pub cap: u32,
    /// The last cap that a person has set. Xen does not know that; tests compare with it.
    #[serde(default)]
    pub own_cap: u32,
    /// `03:00.0`.
    #[serde(default)]
    pub pci: Vec<String>,
    #[serde(default)]
    pub bios: Option<String>,
    #[serde(default)]
    pub is_driver_domain: bool,
    /// Its qemu runs in a domain `NAME-dm`.
    #[serde(default)]
    pub has_stub_domain: bool,
}

/// An address in Xen's range that is the same for the same text.
pub fn mac_from(text: &str) -> String {
    let add = |sum: u16, byte: u8| sum.wrapping_mul(31).wrapping_add(byte.into());
    let [high, low] = text.bytes().fold(0, add).to_be_bytes();
    format!("00:16:3e:00:{high:02x}:{low:02x}")
}

pub fn parse(text: &str) -> Result<DomuConfig, String> {
    let values = statements(text)?;
    let one = |key: &str| values.get(key).and_then(|v| v.first()).cloned();
    let mut file = DomuConfig {
        name: one("name").unwrap_or_default(),
        memory: one("memory").and_then(|m| m.parse().ok()).unwrap_or(128),
        max_memory: one("maxmem").and_then(|m| m.parse().ok()),
        vcpus: one("vcpus").and_then(|m| m.parse().ok()).unwrap_or(1),
        uuid: one("uuid"),
        on_crash: one("on_crash"),
        on_reboot: one("on_reboot"),
        bootloader: one("bootloader"),
        bootloader_args: values.get("bootloader_args").cloned().unwrap_or_default(),
        kernel: one("kernel"),
        pool: one("pool"),
        bios: one("bios"),
        is_driver_domain: one("driver_domain").is_some_and(|it| it == "1"),
        has_stub_domain: one("device_model_stubdomain_override").is_some_and(|it| it == "1"),
        pinned_to: one("cpus").and_then(|cpu| cpu.parse().ok()),
        pci: values.get("pci").cloned().unwrap_or_default(),
        kind: one("type")
            .or_else(|| one("builder"))
            .unwrap_or_else(|| "pvh".to_string()),
        ..DomuConfig::default()
    };
    for key in values.keys() {
        if key.starts_with("vnc") || key.starts_with("spice") {
            file.console
                .extend(one(key).map(|value| (key.to_string(), value)));
        }
    }
    for option in one("vfb").unwrap_or_default().split(',') {
        let setting = option.trim().split_once('=');
        file.console
            .extend(setting.map(|(key, value)| (key.to_string(), value.to_string())));
    }
    for vif in values.get("vif").into_iter().flatten() {
        let value = |key| vif.split(',').find_map(|it| it.trim().strip_prefix(key));
        let bridge = value("bridge=").unwrap_or_default();
        file.bridges.push(bridge.to_string());
        file.macs.push(value("mac=").map(str::to_string));
        file.vif_scripts.push(value("script=").map(str::to_string));
        file.vlans.push(value("vlan=").map(str::to_string));
    }
    for disk in values.get("disk").into_iter().flatten() {
        file.disks.push(parse_disk(disk)?);
    }
    Ok(file)
}

/// Parses one entry of `disk` (`xl-disk-configuration(5)`).
pub fn parse_disk(text: &str) -> Result<DomDisk, String> {
    let mut disk = DomDisk {
        writable: true,
        ..DomDisk::default()
    };
    let mut positional = Vec::new();
    let mut rest = text.trim();
    while !rest.is_empty() {
        // `target=` takes the rest of the string, commas included.
        if let Some(target) = rest.strip_prefix("target=") {
            disk.target = target.to_string();
            break;
        }
        let (part, after) = rest.split_once(',').unwrap_or((rest, ""));
        rest = after.trim_start();
        match part.split_once('=') {
            Some(("script", script)) => disk.script = Some(base_name(script)),
            Some(("vdev", vdev)) => disk.vdev = vdev.to_string(),
            Some(("access", access)) => disk.writable = !matches!(access, "r" | "ro"),
            Some(("devtype", kind)) => disk.cdrom = kind == "cdrom",
            Some(("format", format)) => disk.format = Some(format.to_string()),
            Some(("backendtype", backend)) => disk.backend = Some(backend.to_string()),
            Some(("backend", _)) => {}
            Some(_) => return Err(format!("unknown parameter in {text:?}")),
            None if part == "direct-io-safe" => disk.direct_io_safe = true,
            None if part == "cdrom" => disk.cdrom = true,
            None => positional.push(part),
        }
    }
    let mut positional = positional.into_iter().peekable();
    if let Some(target) = positional.next() {
        let mut target = target;
        while let Some(rest) = ["phy:", "file:", "tap:", "tap2:", "aio:", "raw:"]
            .iter()
            .find_map(|p| target.strip_prefix(p))
        {
            target = rest;
        }
        if let Some((format @ ("qcow2" | "qcow" | "vhd"), rest)) = target.split_once(':') {
            disk.format = Some(format.to_string());
            target = rest;
        }
        match target.strip_prefix("drbd:") {
            Some(resource) => {
                disk.script = Some("block-drbd".to_string());
                disk.target = resource.to_string();
            }
            None => disk.target = target.to_string(),
        }
    }
    if positional
        .peek()
        .is_some_and(|f| matches!(*f, "raw" | "qcow2" | "vhd" | "qcow" | ""))
    {
        disk.format = positional
            .next()
            .filter(|it| !it.is_empty())
            .map(String::from);
    }
    if let Some(vdev) = positional.next() {
        disk.cdrom |= vdev.ends_with(":cdrom");
        disk.vdev = vdev
            .trim_end_matches(":cdrom")
            .trim_end_matches(":disk")
            .trim_start_matches("ioemu:")
            .to_string();
    }
    if let Some(mode) = positional.next() {
        disk.writable = mode.starts_with('w') || mode == "rw";
    }
    if disk.vdev.is_empty() {
        return Err(format!("no vdev specified in {text:?}"));
    }
    Ok(disk)
}

/// The DRBD resource of a disk, and the index of the volume in it.
pub fn resource_behind(disk: &DomDisk, resources: &[Resource]) -> Option<(String, usize)> {
    if disk.script.as_deref() == Some("block-drbd") {
        let word = disk.target.strip_prefix("drbd:").unwrap_or(&disk.target);
        let (name, volume) = word
            .split_once('/')
            .map_or((word, None), |(n, v)| (n, v.parse::<u32>().ok()));
        let resource = resources.iter().find(|r| r.name == name)?;
        let at = volume
            .and_then(|v| resource.volumes.iter().position(|c| c.number == v))
            .unwrap_or(0);
        return Some((name.to_string(), at));
    }
    let path = &disk.target;
    for resource in resources {
        if resource.stacked_at(path).is_some() {
            return Some((resource.name.clone(), 0));
        }
        for (at, volume) in resource.volumes.iter().enumerate() {
            let names = [
                volume.device.clone(),
                format!("/dev/drbd{}", volume.minor),
                format!("/dev/drbd/by-res/{}/{}", resource.name, volume.number),
                format!(
                    "/dev/drbd/by-disk/{}",
                    volume.disk.trim_start_matches("/dev/")
                ),
            ];
            let implicit =
                resource.implicit && *path == format!("/dev/drbd/by-res/{}", resource.name);
            if names.contains(path) || implicit {
                return Some((resource.name.clone(), at));
            }
        }
    }
    None
}

fn base_name(path: &str) -> String {
    path.rsplit('/').next().unwrap_or(path).to_string()
}

/// Parses `key = value` statements. A later one replaces an earlier one, `+=` appends.
fn statements(text: &str) -> Result<BTreeMap<String, Vec<String>>, String> {
    let mut values: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut chars = text.chars().peekable();
    let mut line = 1;
    loop {
        skip(&mut chars, &mut line, true);
        let mut key = String::new();
        while let Some(c) = chars.next_if(|c| c.is_ascii_alphanumeric() || "_.".contains(*c)) {
            key.push(c);
        }
        if key.is_empty() {
            return match chars.peek() {
                None => Ok(values),
                Some(c) => Err(format!(
                    "{line}: config parsing error near `{c}': lexical error"
                )),
            };
        }
        skip(&mut chars, &mut line, false);
        let add = chars.next_if_eq(&'+').is_some();
        if chars.next_if_eq(&'=').is_none() {
            return Err(format!(
                "{line}: config parsing error near `{key}': syntax error"
            ));
        }
        skip(&mut chars, &mut line, false);
        let mut found = Vec::new();
        if chars.next_if_eq(&'[').is_some() {
            loop {
                skip(&mut chars, &mut line, true);
                if chars.next_if_eq(&']').is_some() {
                    break;
                }
                found.push(value(&mut chars, line)?);
                skip(&mut chars, &mut line, true);
                let _ = chars.next_if_eq(&',');
            }
        } else {
            found.push(value(&mut chars, line)?);
        }
        if add {
            values.entry(key).or_default().extend(found);
        } else {
            values.insert(key, found);
        }
    }
}

type Chars<'a> = std::iter::Peekable<std::str::Chars<'a>>;

fn skip(chars: &mut Chars<'_>, line: &mut u32, newlines: bool) {
    while let Some(&c) = chars.peek() {
        match c {
            '\n' | ';' if !newlines => return,
            '\n' => *line += 1,
            '#' => {
                while chars.next_if(|c| *c != '\n').is_some() {}
                continue;
            }
            c if c.is_whitespace() || c == ';' => {}
            _ => return,
        }
        chars.next();
    }
}

fn value(chars: &mut Chars<'_>, line: u32) -> Result<String, String> {
    match chars.peek().copied() {
        Some(quote @ ('"' | '\'')) => {
            chars.next();
            let mut text = String::new();
            for c in chars.by_ref() {
                match c {
                    '\n' => break,
                    c if c == quote => return Ok(text),
                    c => text.push(c),
                }
            }
            Err(format!(
                "{line}: config parsing error near `{quote}': lexical error"
            ))
        }
        Some(c) if c.is_ascii_alphanumeric() => {
            let mut text = String::new();
            while let Some(c) = chars.next_if(|c| c.is_ascii_alphanumeric()) {
                text.push(c);
            }
            Ok(text)
        }
        other => Err(format!(
            "{line}: config parsing error near `{}': syntax error",
            other.unwrap_or(' ')
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_forms_that_are_in_use_are_read() {
        let drbd = parse_disk("drbd:web,xvda,w").unwrap();
        assert_eq!(
            (
                drbd.target.as_str(),
                drbd.script.as_deref(),
                drbd.vdev.as_str()
            ),
            ("web", Some("block-drbd"), "xvda")
        );
        let phy = parse_disk("phy:/dev/drbd1,xvda,w").unwrap();
        assert_eq!(
            (phy.target.as_str(), phy.script, phy.writable),
            ("/dev/drbd1", None, true)
        );
        let script = parse_disk("vdev=xvda,access=rw,script=block-drbd,target=web").unwrap();
        assert_eq!(
            (script.target.as_str(), script.script.as_deref()),
            ("web", Some("block-drbd"))
        );
        assert!(parse_disk("target=web,script=block-drbd,vdev=xvda").is_err());
    }

    #[test]
    fn a_file_with_comments_and_lists() {
        let text = "name = \"web\" # the shop\nmemory = 512\ndisk = [\n  'drbd:web,xvda,w', # root\n  'phy:/dev/vg0/swap,xvdb,w',\n]\nvif = ['mac=00:16:3e:00:00:01,bridge=xenbr0']\n";
        let file = parse(text).unwrap();
        assert_eq!(
            (file.name.as_str(), file.memory, file.disks.len()),
            ("web", 512, 2)
        );
        assert_eq!(file.bridges, ["xenbr0"]);
        assert!(parse("name = \"web\nmemory").is_err());
    }
}
