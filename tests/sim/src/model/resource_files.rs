//! The files `/etc/drbd.d/*.res`, which a fleet with [`Fleet::has_storage`] reads. Without that,
//! all hosts of a resource have the same drbd.conf, which is only in the model.
//!
//! The files decide on the hosts, their addresses and their disks. Of the options, `fencing`,
//! `quorum`, the [`TERMS`] and those of the resync's rate are read, when the files change them.
//! `/etc/drbd.conf` may have resources too, and `common`, or else include `global_common.conf`.

use crate::model::lvm::{EXTENT_BYTES, Group, LogicalVolume};
use crate::model::{Conf, Files, Fleet, PeerLink, Replica, Resource, VolumeConf};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use xen_drbd::core::drbd::{Connection, DrbdVersion, Fencing};

const FOLDER: &str = "/etc/drbd.d";
const DRBD_CONF: &str = "/etc/drbd.conf";
const COMMON_FILE: &str = "/etc/drbd.d/global_common.conf";

/// The net options in which the two ends of a connection must agree.
pub const TERMS: [&str; 3] = ["verify-alg", "cram-hmac-alg", "shared-secret"];
const DISK_BYTES: u64 = 10 << 30;

/// A resource as one host's file has it.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ResourceFile {
    pub path: String,
    pub hosts: BTreeMap<String, FileSection>,
    /// What the hosts inherit.
    inherited: FileSection,
    /// With those of `common`.
    pub options: BTreeMap<String, String>,
    /// Whether a disk or device is named within a section `volume`, or outside of one.
    #[serde(default)]
    in_volume_section: BTreeSet<bool>,
    /// The hosts that are named outside of `on`.
    #[serde(default)]
    named_hosts: BTreeSet<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct FileSection {
    pub address: String,
    pub port: u16,
    node_id: u32,
    /// These two are by volume.
    disks: BTreeMap<u32, String>,
    minors: BTreeMap<u32, u32>,
}

impl ResourceFile {
    pub fn has_our_handler(&self) -> bool {
        let command = self.options.get("fence-peer");
        command.is_some_and(|it| it.ends_with("xen-drbd fence-peer"))
    }

    /// What the real `drbdadm` refuses.
    fn fault(&self) -> Option<String> {
        if self.in_volume_section.len() > 1 {
            return Some("volume 0 must not be implicit on one but not the other".to_string());
        }
        let mut named = self.named_hosts.iter();
        let stranger = named.find(|it| *it != "both" && !self.hosts.contains_key(*it))?;
        Some(format!(
            "hostname '{stranger}' not found in any 'on' section"
        ))
    }

    pub fn disk(&self, host: &str, volume: u32) -> Option<&String> {
        self.hosts
            .get(host)?
            .disks
            .get(&volume)
            .or(self.inherited.disks.get(&volume))
    }
}

impl Resource {
    /// The hosts that the drbd.conf of `host` names.
    pub fn hosts_in_file_of(&self, host: &str) -> Vec<&String> {
        match self.file_of(host) {
            Some(file) => file.hosts.keys().collect(),
            None => self.on.keys().collect(),
        }
    }

    pub fn file_of(&self, host: &str) -> Option<&ResourceFile> {
        self.on.get(host)?.file.as_ref()
    }

    pub fn is_in_file_of(&self, host: &str) -> bool {
        self.on.get(host).is_some_and(|it| !it.is_undefined)
    }

    /// The volumes with the minors that the file of `reader` gives them on `host`.
    pub fn volumes_in_file(&self, reader: &str, host: &str) -> Vec<VolumeConf> {
        let mut volumes = self.volumes.clone();
        for volume in &mut volumes {
            let own = self.file_of(reader).and_then(|file| {
                let own = file.hosts.get(host)?.minors.get(&volume.number);
                own.or(file.inherited.minors.get(&volume.number))
            });
            if let Some(minor) = own.filter(|minor| **minor != volume.minor) {
                (volume.minor, volume.device) = (*minor, format!("/dev/drbd{minor}"));
            }
        }
        volumes
    }

    pub fn volumes_on(&self, host: &str) -> Vec<VolumeConf> {
        self.volumes_in_file(host, host)
    }

    pub fn disks_on(&self, host: &str) -> Vec<String> {
        let disk = |volume: &VolumeConf| {
            let named = self
                .file_of(host)
                .and_then(|it| it.disk(host, volume.number));
            named.unwrap_or(&volume.disk).clone()
        };
        self.volumes.iter().map(disk).collect()
    }
}

impl Fleet {
    /// Gives each host a volume group, and each replica that lacks them its volumes and its file.
    pub fn add_storage(&mut self) {
        self.has_storage = true;
        for host in self.hosts.values_mut().filter(|it| it.groups.is_empty()) {
            host.groups.push(Group {
                name: "vg0".to_string(),
                bytes: 500 << 30,
                sector_bytes: 512,
                ..Group::default()
            });
            let common = b"global { usage-count no; }\n";
            let _ = host
                .files
                .write(&format!("{FOLDER}/global_common.conf"), common, 0o644);
        }
        for resource in self.resources.clone() {
            if resource.on.values().any(|it| it.file.is_some()) {
                continue;
            }
            self.resource_mut(&resource.name).expect("listed").bytes = DISK_BYTES;
            for (name, replica) in &resource.on {
                let text = self.resource_text(&resource, name);
                let host = self.host_mut(name);
                let _ = host.files.write(
                    &format!("{FOLDER}/{}.res", resource.name),
                    text.as_bytes(),
                    0o644,
                );
                for volume in resource.volumes.iter().filter(|_| !replica.client) {
                    host.volumes.push(LogicalVolume {
                        group: "vg0".to_string(),
                        name: volume.disk.trim_start_matches("/dev/vg0/").to_string(),
                        bytes: DISK_BYTES + EXTENT_BYTES,
                        metadata_end: Some(DISK_BYTES + EXTENT_BYTES),
                        noted_end: DISK_BYTES + EXTENT_BYTES,
                        has_held_data: true,
                        own_parts: vec![(0, DISK_BYTES + EXTENT_BYTES)],
                        uuid: BuildHasherDefault::<DefaultHasher>::new()
                            .hash_one((name, &volume.disk)),
                        ..LogicalVolume::default()
                    });
                }
            }
        }
        for host in Vec::from_iter(self.hosts.keys().cloned()) {
            self.read_resource_files(&host)
                .expect("they were just written");
        }
    }

    /// Writes `fencing dont-care` into each file that has no fencing, as an admin who wants none.
    pub fn refuse_fencing(&mut self) {
        for host in self.hosts.values_mut() {
            let section = fencing_section(host.drbd);
            for name in host.files.list(FOLDER).unwrap_or_default() {
                let path = format!("{FOLDER}/{name}");
                let text = host.files.text(&path).unwrap_or_default();
                if !name.ends_with(".res") || text.contains("fencing") {
                    continue;
                }
                let head = format!("    {section} {{ ");
                let text = match text.contains(&head) {
                    true => text.replacen(&head, &format!("{head}fencing dont-care; "), 1),
                    false => text.replacen(
                        "    on ",
                        &format!("{head}fencing dont-care; }}\n    on "),
                        1,
                    ),
                };
                let _ = host.files.write(&path, text.as_bytes(), 0o644);
            }
        }
    }

    fn resource_text(&self, resource: &Resource, host: &str) -> String {
        let (conf, is_v9) = (
            &resource.on[host].configured,
            self.host(host).drbd == DrbdVersion::V9,
        );
        let mut text = format!("resource {} {{\n", resource.name);
        for VolumeConf {
            number,
            device,
            disk,
            ..
        } in &resource.volumes
        {
            let settings = format!("device {device}; disk {disk}; meta-disk internal;");
            text += &match resource.implicit {
                true => format!("    {settings}\n"),
                false => format!("    volume {number} {{ {settings} }}\n"),
            };
        }
        let mut net = String::new();
        if conf.fencing != Fencing::DontCare {
            let fencing = format!("fencing {}; ", conf.fencing);
            match is_v9 {
                true => net += &fencing,
                false => text += &format!("    disk {{ {fencing}}}\n"),
            }
        }
        for (option, value) in &conf.other_net_options {
            net += &format!("{option} \"{value}\"; ");
        }
        if !net.is_empty() {
            text += &format!("    net {{ {net}}}\n");
        }
        if conf.quorum {
            text += "    options { quorum majority; }\n";
        }
        for (name, replica) in &resource.on {
            text += &format!(
                "    on {name} {{ address {}:{};",
                self.host(name).drbd_address(),
                resource.port
            );
            if is_v9 {
                text += &format!(" node-id {};", replica.node_id);
            }
            text += if replica.client {
                " disk none; }\n"
            } else {
                " }\n"
            };
        }
        if is_v9 {
            let hosts = Vec::from_iter(resource.on.keys().cloned()).join(" ");
            text += &format!("    connection-mesh {{ hosts {hosts}; }}\n");
        }
        text + "}\n"
    }

    /// The fleet as it would be if this text were the whole drbd.conf of the host.
    pub fn with_drbd_conf(&self, host: &str, text: &[u8]) -> Result<Fleet, String> {
        let mut fleet = self.clone();
        let files = &mut fleet.host_mut(host).files;
        // The copy must not touch the real files of the lab.
        if matches!(files, Files::Folder(_)) {
            *files = Files::Memory(BTreeMap::new());
        }
        for name in files.list(FOLDER).unwrap_or_default() {
            files.remove(&format!("{FOLDER}/{name}"));
        }
        files.remove(DRBD_CONF);
        let path = format!("{FOLDER}/STDIN.res");
        let _ = files.write(&path, text, 0o600);
        let read = fleet.read_resource_files(host);
        read.map_err(|why| why.replace(&path, "STDIN"))?;
        Ok(fleet)
    }

    /// What `drbdadm` warns of in a script: each `resync-after` that names no resource of the host.
    pub fn drbd_conf_warnings(&self, host: &str) -> String {
        let files = self.parse_resource_files(host).unwrap_or_default();
        let mut warnings = String::new();
        for (name, file) in &files {
            let Some(after) = file.options.get("resync-after") else {
                continue;
            };
            let place = match files.get(after.split('/').next().unwrap_or_default()) {
                Some(other) if other.hosts.contains_key(host) => continue,
                Some(_) => " on this host",
                None => "",
            };
            warnings += &format!(
                "{}:1: in resource {name}:\n\tresource '{after}' mentioned in 'resync-after' option is not known{place}.\n",
                file.path
            );
        }
        warnings
    }

    pub(crate) fn has_readable_files(&self, host: &str) -> bool {
        !self.has_storage || self.parse_resource_files(host).is_ok()
    }

    fn parse_resource_files(&self, host: &str) -> Result<BTreeMap<String, ResourceFile>, String> {
        let Parsed {
            mut resources,
            common,
            ..
        } = self.parse_drbd_conf(host)?;
        for file in resources.values_mut() {
            for (option, value) in &common {
                file.options.entry(option.clone()).or_insert(value.clone());
            }
        }
        Ok(resources)
    }

    /// The options of `common`.
    pub fn common_options(&self, host: &str) -> BTreeMap<String, String> {
        self.parse_drbd_conf(host).unwrap_or_default().common
    }

    fn parse_drbd_conf(&self, host: &str) -> Result<Parsed, String> {
        let host = self.host(host);
        let mut paths = vec![DRBD_CONF.to_string()];
        let main = host.files.text(DRBD_CONF).unwrap_or_default();
        if main.contains("global_common.conf") {
            paths.push(COMMON_FILE.to_string());
        }
        let names = host.files.list(FOLDER).unwrap_or_default().into_iter();
        let names = names.filter(|name| name.ends_with(".res"));
        paths.extend(names.map(|name| format!("{FOLDER}/{name}")));
        let mut found = Parsed::default();
        for path in paths {
            let text = host.files.text(&path).unwrap_or_default();
            let parsed = parse(&path, &text).ok_or(format!("{path}: Parse error\n"))?;
            if let Some(fault) = parsed.fault(&path, host.drbd) {
                return Err(fault);
            }
            found.resources.extend(parsed.resources);
            found.common.extend(parsed.common);
        }
        Ok(found)
    }

    /// Brings the model in line with a host's files. The error is that of `drbdadm`.
    pub fn read_resource_files(&mut self, host: &str) -> Result<(), String> {
        if !self.has_storage {
            return Ok(());
        }
        let mut found = self.parse_resource_files(host)?;
        found.retain(|_, file| file.hosts.contains_key(host));
        for (name, file) in &found {
            if let Some(stranger) = file.hosts.keys().find(|it| !self.hosts.contains_key(*it)) {
                return Err(format!("{}: the lab has no host {stranger}\n", file.path));
            }
            if let Some(fault) = file.fault() {
                return Err(format!("{}: in resource {name}: {fault}\n", file.path));
            }
            if self.resource(name).and_then(|it| it.file_of(host)) != Some(file) {
                self.define(host, name, file);
            }
        }
        for resource in &mut self.resources {
            if let Some(replica) = resource.on.get_mut(host) {
                replica.is_undefined = !found.contains_key(&resource.name);
            }
        }
        self.look_at_volumes(host);
        Ok(())
    }

    fn define(&mut self, host: &str, name: &str, file: &ResourceFile) {
        if self.resource(name).is_none() {
            self.resources.push(new_resource(host, name, file));
        }
        let resource = self.resource_mut(name).expect("just added");
        let defined = resource.on.values().find(|it| !it.is_undefined);
        let conf = defined.map_or(Conf::default(), |it| it.configured.clone());
        for (other, section) in &file.hosts {
            resource.on.entry(other.clone()).or_insert_with(|| {
                let mut replica =
                    Replica::new(section.node_id, conf.clone(), resource.volumes.len(), 0);
                replica.replace_disks();
                replica.is_undefined = true;
                replica
            });
        }
        let replica = resource.on.get_mut(host).expect("it is named");
        // An earlier resource of this name may have given the host another id.
        if let Some((_, section)) = file.hosts.iter().find(|(name, _)| *name == host) {
            replica.node_id = section.node_id;
        }
        // What a scenario has set in the model alone stays, until the file says something else.
        let old = replica.file.take();
        let has_changed = |name: &str| {
            let old = old.as_ref();
            old.is_none_or(|old| old.options.get(name) != file.options.get(name))
        };
        let conf = &mut replica.configured;
        if has_changed("fencing") {
            let fencing = file.options.get("fencing");
            conf.fencing = fencing.map_or(Fencing::DontCare, |it| it.as_str().into());
        }
        if has_changed("quorum") {
            conf.quorum = file.options.get("quorum").is_some_and(|it| it != "off");
        }
        conf.rates = file.options.clone();
        conf.rates
            .retain(|name, _| name.starts_with("c-") || name == "max-buffers");
        for name in TERMS.into_iter().filter(|name| has_changed(name)) {
            if name != "verify-alg" || old.is_some() || file.options.contains_key(name) {
                conf.set_term(name, file.options.get(name).map_or("", String::as_str));
            }
        }
        replica.file = Some(file.clone());
    }

    /// Ends the connections that the file no longer has. What the metadata knows of such a peer
    /// passes to the one that takes its place.
    pub(crate) fn forget_former_peers(&mut self, host: &str, resource: &str) {
        let wanted = self.other_hosts(host, resource);
        let present = self
            .replica(host, resource)
            .map_or(Vec::new(), |it| Vec::from_iter(it.peers.keys().cloned()));
        let mut new = wanted.iter().filter(|peer| !present.contains(peer));
        for former in present.iter().filter(|peer| !wanted.contains(peer)) {
            self.disconnect(host, resource, former);
            let peers = &mut self.replica_mut(host, resource).expect("just seen").peers;
            if let (Some(link), Some(new)) = (peers.remove(former), new.next()) {
                peers.insert(
                    new.clone(),
                    PeerLink {
                        state: Connection::StandAlone,
                        ..link
                    },
                );
            }
        }
    }
}

fn new_resource(host: &str, name: &str, file: &ResourceFile) -> Resource {
    let mut minors = file.inherited.minors.clone();
    minors.extend(&file.hosts[host].minors);
    let volume = |(number, minor)| VolumeConf {
        number,
        minor,
        device: format!("/dev/drbd{minor}"),
        disk: file.disk(host, number).cloned().unwrap_or_default(),
    };
    Resource {
        name: name.to_string(),
        implicit: minors.len() == 1,
        volumes: minors.into_iter().map(volume).collect(),
        port: file.hosts[host].port,
        sync_takes: 3000,
        bytes: 0,
        on: BTreeMap::new(),
        stacked: Vec::new(),
    }
}

fn fencing_section(version: DrbdVersion) -> &'static str {
    match version {
        DrbdVersion::V9 => "net",
        _ => "disk",
    }
}

#[derive(Default)]
struct Parsed {
    resources: BTreeMap<String, ResourceFile>,
    common: BTreeMap<String, String>,
    sections_with_fencing: BTreeSet<String>,
}

impl Parsed {
    /// As drbd-utils 9.22 say it, with a shorter list of what they expect.
    fn fault(&self, path: &str, version: DrbdVersion) -> Option<String> {
        let mut sections = self.sections_with_fencing.iter();
        sections.find(|it| *it != fencing_section(version))?;
        let file = path.replace("/etc/drbd.d/", "drbd.d/");
        Some(format!(
            "{file}:1: Parse error: 'an option keyword' expected,\n\tbut got 'fencing'\n"
        ))
    }
}

/// It does not share the program's reader, and knows no signs within quotes.
fn parse(path: &str, text: &str) -> Option<Parsed> {
    let lines = text
        .lines()
        .map(|line| line.split('#').next().unwrap_or_default());
    let text = Vec::from_iter(lines).join(" ").replace('"', "");
    let mut parsed = Parsed::default();
    let resources = &mut parsed.resources;
    let mut sections_seen = BTreeSet::new();
    let mut open: Vec<Vec<&str>> = Vec::new();
    for piece in text.split_inclusive(['{', '}', ';']) {
        let words = Vec::from_iter(piece.trim_end_matches(['{', '}', ';']).split_whitespace());
        let within = |keyword| {
            open.iter()
                .find(|it| it.first() == Some(&keyword))?
                .get(1)
                .copied()
        };
        if words.first() == Some(&"fencing") {
            let section = open.last()?.first()?;
            parsed.sections_with_fencing.insert(section.to_string());
        }
        match (piece.chars().last()?, within("resource")) {
            ('{', _) => {
                let is_for_options = open.len() == 1
                    && matches!(words[..], ["net" | "disk" | "startup" | "handlers"]);
                open.push(words);
                // drbdadm: "conflicting use of disk section".
                if is_for_options && !sections_seen.insert(open.clone()) {
                    return None;
                }
            }
            (';', Some(name)) => {
                let file = resources.entry(name.to_string()).or_default();
                file.path = path.to_string();
                match words[..] {
                    ["disk", "none"] => {}
                    ["disk" | "device", ..] => {
                        file.in_volume_section.insert(within("volume").is_some());
                    }
                    ["host" | "become-primary-on", host, ..] => {
                        file.named_hosts.insert(host.to_string());
                    }
                    _ => {}
                }
                read_setting(
                    file,
                    within("on"),
                    within("volume").unwrap_or("0").parse().ok()?,
                    &words,
                )?;
            }
            (';', None) if open.first().is_some_and(|it| *it == ["common"]) => {
                let (option, value) = words.split_first()?;
                parsed.common.insert(option.to_string(), value.join(" "));
            }
            (';', None) => {}
            _ if !words.is_empty() => return None,
            ('}', _) => drop(open.pop()?),
            _ => {}
        }
    }
    let has_device = |file: &ResourceFile| {
        !file.inherited.minors.is_empty() || file.hosts.values().all(|it| !it.minors.is_empty())
    };
    (open.is_empty() && resources.values().all(has_device)).then_some(parsed)
}

fn read_setting(
    file: &mut ResourceFile,
    host: Option<&str>,
    volume: u32,
    words: &[&str],
) -> Option<()> {
    let section = match host {
        Some(host) => file.hosts.entry(host.to_string()).or_default(),
        None => &mut file.inherited,
    };
    match *words {
        ["device", .., device] => {
            section
                .minors
                .insert(volume, device.trim_start_matches("/dev/drbd").parse().ok()?);
        }
        ["disk", disk] => drop(section.disks.insert(volume, disk.to_string())),
        ["address", .., end] => {
            let (address, port) = end.rsplit_once(':')?;
            (section.address, section.port) = (address.to_string(), port.parse().ok()?);
        }
        ["node-id", id] => section.node_id = id.parse().ok()?,
        ["host" | "hosts", ..] => {}
        [option, ..] => drop(
            file.options
                .insert(option.to_string(), words[1..].join(" ")),
        ),
        [] => return None,
    }
    Some(())
}
