//! One host: names, installed versions, files, locks, processes, power.

mod cpu;

pub use cpu::Cpu;

use crate::hotplug::HotplugState;
use crate::model::cable::DirectCable;
use crate::model::lvm::{Group, LogicalVolume};

use crate::model::{Domain, Fleet, Millis, Pid};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use xen_drbd::core::drbd::DrbdVersion;
use xen_drbd::system::FileAccess;

/// A version such as `4.17`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    pub major: u32,
    pub minor: u32,
}

impl Version {
    pub const fn new(major: u32, minor: u32) -> Version {
        Version { major, minor }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Host {
    /// `hostname` and `uname -n`.
    pub name: String,
    /// `hostname -f`.
    pub fqdn: String,
    /// Its address in the network between the hosts.
    pub address: String,
    /// Its address in a network that only DRBD uses.
    #[serde(default)]
    pub second_address: Option<String>,
    /// That network is a direct cable to the other hosts that have one.
    #[serde(default)]
    pub direct_cable: Option<DirectCable>,
    /// Other names that resolve to it.
    pub aliases: Vec<String>,
    pub powered: bool,
    /// The PDUs whose outlet for this host is switched off.
    #[serde(default)]
    pub outlets_off: BTreeSet<String>,
    /// How often it has booted.
    pub boots: u32,
    /// When it booted last.
    pub booted_at: Millis,
    /// Xen's version, if `xl` is installed.
    pub xl: Option<Version>,
    /// Xen's version, if `xm` and xend are installed.
    pub xm: Option<Version>,
    /// Whether xend answers.
    pub xend_up: bool,
    /// The version of the kernel module.
    pub drbd: DrbdVersion,
    /// DRBD 9 built with 8.4 compatibility, and its resources are in that mode.
    #[serde(default)]
    pub compat_84: bool,
    /// How many seconds its clock is ahead of the other hosts.
    #[serde(default)]
    pub clock_ahead: u64,
    /// The version of drbd-utils.
    pub utils: Version,
    /// Whether `drbdadm up all` runs at boot.
    pub drbd_at_boot: bool,
    /// The machine's memory in MiB.
    pub memory: u64,
    /// Dom0's part of it.
    pub dom0_memory: u64,
    /// Xen was booted without `dom0_mem`, so `xl` takes memory from Dom0.
    #[serde(default)]
    pub autoballoon: bool,
    #[serde(default)]
    pub cpu: Cpu,
    /// How many CPUs it has.
    pub cpus: u32,
    pub bridges: Vec<String>,
    /// The domains except Dom0, ordered by id.
    pub domains: Vec<Domain>,
    pub next_domid: u32,
    pub files: Files,
    #[serde(default)]
    pub groups: Vec<Group>,
    #[serde(default)]
    pub volumes: Vec<LogicalVolume>,
    pub locks: BTreeMap<String, Lock>,
    /// Only processes of xen-drbd, and `xl migrate` on both hosts.
    pub processes: Vec<Process>,
    /// Whether sshd answers.
    pub sshd: bool,
    /// Whether root of the other hosts may log in with its ordinary key.
    pub root_ssh: bool,
    /// What xen-drbd wrote to the system log.
    pub syslog: Vec<String>,
    /// `/var/log/xen/xen-hotplug.log`, with the reason if a block script failed.
    pub hotplug_log: Vec<String>,
    #[serde(default)]
    pub hotplug: HotplugState,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Files {
    /// In the model itself: contents and mode by path.
    Memory(BTreeMap<String, (Vec<u8>, u32)>),
    /// Below a real directory.
    Folder(PathBuf),
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Lock {
    /// The process that took the lock. It may have ended.
    pub taker: Pid,
    /// The process that took the lock, and children that inherited it.
    pub holders: Vec<Pid>,
    /// Shown to other processes that want the lock.
    pub purpose: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Process {
    pub pid: Pid,
    pub command: String,
    /// Whether it still exists.
    pub alive: bool,
    /// It hangs, and keeps its locks.
    pub hung: bool,
    /// It got SIGTERM or SIGINT.
    pub stopping: bool,
    /// The signal was SIGINT.
    pub interrupted: bool,
    /// It got SIGHUP.
    #[serde(default)]
    pub reload: bool,
    /// When it gets SIGTERM.
    pub stop_at: Option<Millis>,
    /// Its standard input.
    pub stdin: Stdin,
    /// The host at the other end of its ssh connection.
    pub client: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stdin {
    Closed,
    /// The stream of the migration with this index in [`Fleet::migrations`].
    Migration(usize),
}

impl Host {
    pub fn drbd_address(&self) -> &str {
        self.second_address.as_ref().unwrap_or(&self.address)
    }

    pub fn add_drbd_network(&mut self) {
        let address = self.address.replace("192.0.2.", "198.51.100.");
        self.aliases.push(address.clone());
        self.second_address = Some(address);
    }

    /// A typical host: on, xl 4.17, DRBD 8.4 with drbd-utils 9.22, 16 GiB, one bridge.
    pub fn new(name: &str, number: usize) -> Host {
        Host {
            name: name.to_string(),
            fqdn: format!("{name}.example.org"),
            address: format!("192.0.2.{number}"),
            second_address: None,
            direct_cable: None,
            aliases: Vec::new(),
            powered: true,
            outlets_off: BTreeSet::new(),
            boots: 1,
            booted_at: 0,
            xl: Some(Version::new(4, 17)),
            xm: None,
            xend_up: true,
            drbd: DrbdVersion::V84,
            compat_84: false,
            clock_ahead: 0,
            utils: Version::new(9, 22),
            drbd_at_boot: true,
            memory: 16384,
            dom0_memory: 2048,
            autoballoon: false,
            cpu: Cpu::default(),
            cpus: 4,
            bridges: vec!["xenbr0".to_string()],
            domains: Vec::new(),
            next_domid: 1,
            files: Files::Memory(BTreeMap::new()),
            groups: Vec::new(),
            volumes: Vec::new(),
            locks: BTreeMap::new(),
            processes: Vec::new(),
            sshd: true,
            root_ssh: false,
            syslog: Vec::new(),
            hotplug_log: Vec::new(),
            hotplug: HotplugState::default(),
        }
    }

    /// Whether DRBD promotes a resource when its device is opened.
    pub fn promotes_on_open(&self) -> bool {
        self.drbd == DrbdVersion::V9 && !self.compat_84
    }

    /// Unused memory in MiB.
    pub fn free_memory(&self) -> u64 {
        let used: u64 = self.domains.iter().map(|d| d.memory).sum();
        self.memory.saturating_sub(self.dom0_memory + used)
    }

    /// With autoballoon, shrinks Dom0 until so many MiB are free.
    pub fn make_room(&mut self, needed: u64) {
        let missing = needed.saturating_sub(self.free_memory());
        if self.autoballoon && self.dom0_memory >= missing + 128 {
            self.dom0_memory -= missing;
        }
    }

    pub fn domain(&self, name: &str) -> Option<&Domain> {
        self.domains.iter().find(|d| d.name == name)
    }

    pub fn domain_by_id(&mut self, id: u32) -> Option<&mut Domain> {
        self.domains.iter_mut().find(|d| d.id == id)
    }

    pub fn process(&self, pid: Pid) -> Option<&Process> {
        self.processes.iter().find(|p| p.pid == pid)
    }

    pub fn process_mut(&mut self, pid: Pid) -> Option<&mut Process> {
        self.processes.iter_mut().find(|p| p.pid == pid)
    }
}

impl Fleet {
    /// Whether the hosts have real files and programs are real processes.
    pub fn is_in_folder(&self) -> bool {
        let mut hosts = self.hosts.values();
        hosts.any(|host| matches!(host.files, Files::Folder(_)))
    }

    pub fn start_process(
        &mut self,
        host: &str,
        command: &str,
        stdin: Stdin,
        client: Option<String>,
    ) -> Pid {
        self.next_pid += 1;
        let pid = self.next_pid;
        self.host_mut(host).processes.push(Process {
            pid,
            command: command.to_string(),
            alive: true,
            hung: false,
            stopping: false,
            interrupted: false,
            reload: false,
            stop_at: None,
            stdin,
            client,
        });
        pid
    }

    /// Starts a process that does nothing but hold a lock.
    pub fn hold_lock(&mut self, host: &str, name: &str, purpose: &str) {
        let pid = self.start_process(host, "flock", Stdin::Closed, None);
        let lock = Lock {
            taker: pid,
            holders: vec![pid],
            purpose: purpose.to_string(),
        };
        let held = self.host_mut(host).locks.insert(name.to_string(), lock);
        assert!(held.is_none(), "the lock {name} is not free on {host}");
    }

    /// Whether a process still exists and its host is on.
    pub fn is_alive(&self, host: &str, pid: Pid) -> bool {
        let host = self.host(host);
        host.powered && host.process(pid).is_some_and(|p| p.alive)
    }

    /// Ends a process. Its locks are released unless a child holds them too.
    pub fn end_process(&mut self, host: &str, pid: Pid) {
        let host = self.host_mut(host);
        if let Some(process) = host.process_mut(pid) {
            process.alive = false;
            process.hung = false;
        }
        for lock in host.locks.values_mut() {
            lock.holders.retain(|p| *p != pid);
        }
        host.locks.retain(|_, lock| !lock.holders.is_empty());
        host.processes.retain(|p| p.alive);
    }

    /// Cuts the power: domains, locks, processes and run-time options are lost, disks and files
    /// stay.
    pub fn power_off(&mut self, name: &str) {
        if !self.host(name).powered {
            return;
        }
        self.log(format!("{name}: power off"));
        let clock = self.clock;
        let host = self.host_mut(name);
        host.powered = false;
        host.domains.clear();
        host.hotplug = HotplugState::default();
        host.locks.clear();
        host.processes.clear();
        for resource in &mut self.resources {
            if let Some(replica) = resource.on.get_mut(name) {
                replica.lose_power();
            }
            resource.deactivate_all(name);
        }
        // For the other hosts it is as if every link to this host were cut.
        for other in self.hosts.keys().cloned().collect::<Vec<_>>() {
            if other != name {
                self.begin_silence(name, &other, clock);
            }
        }
        for migration in &mut self.migrations {
            migration.host_died(name);
        }
    }

    /// Switches a host on: `/run` is empty, and DRBD's init script has run.
    pub fn boot(&mut self, name: &str) {
        if self.host(name).powered {
            return;
        }
        let clock = self.clock;
        let host = self.host_mut(name);
        host.powered = true;
        host.boots += 1;
        host.booted_at = clock;
        host.next_domid = 1;
        host.files.forget_below("/run/");
        let up = host.drbd_at_boot;
        self.log(format!("{name}: booted"));
        self.start_networkd(name);
        if up && self.read_resource_files(name).is_ok() {
            for resource in self.resources_of(name) {
                if self.has_drbd_address(name) {
                    self.drbd_up(name, &resource);
                } else if let Some(replica) = self.replica_mut(name, &resource) {
                    replica.has_missed_the_boot = true;
                }
            }
        }
        self.settle_links();
    }

    pub fn resources_of(&self, host: &str) -> Vec<String> {
        self.resources
            .iter()
            .filter(|r| r.is_in_file_of(host))
            .map(|r| r.name.clone())
            .collect()
    }
}

impl Files {
    pub fn read(&self, path: &str) -> std::io::Result<Vec<u8>> {
        match self {
            Files::Memory(map) => map
                .get(path)
                .map(|(bytes, _)| bytes.clone())
                .ok_or_else(not_there),
            Files::Folder(root) => std::fs::read(below(root, path)),
        }
    }

    pub fn access(&self, path: &str) -> std::io::Result<FileAccess> {
        let mode = match self {
            Files::Memory(map) => map.get(path).map(|(_, mode)| *mode).ok_or_else(not_there)?,
            Files::Folder(root) => {
                std::fs::metadata(below(root, path))?.permissions().mode() & 0o7777
            }
        };
        Ok(FileAccess {
            mode,
            has_foreign_owner: false,
        })
    }

    pub fn allow(&mut self, path: &str, mode: u32) -> std::io::Result<()> {
        match self {
            Files::Memory(map) => map
                .get_mut(path)
                .map(|(_, old)| *old = mode)
                .ok_or_else(not_there),
            Files::Folder(root) => {
                std::fs::set_permissions(below(root, path), std::fs::Permissions::from_mode(mode))
            }
        }
    }

    pub fn text(&self, path: &str) -> Option<String> {
        self.read(path)
            .ok()
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
    }

    /// The sorted names in a directory.
    pub fn list(&self, folder: &str) -> std::io::Result<Vec<String>> {
        let mut names: Vec<String> = match self {
            Files::Memory(map) if map.contains_key(folder) => {
                return Err(std::io::ErrorKind::NotADirectory.into());
            }
            Files::Memory(map) => {
                let prefix = format!("{}/", folder.trim_end_matches('/'));
                map.keys()
                    .filter_map(|path| path.strip_prefix(&prefix))
                    .map(|rest| rest.split('/').next().unwrap_or(rest).to_string())
                    .collect()
            }
            Files::Folder(root) => std::fs::read_dir(below(root, folder))?
                .filter_map(|entry| entry.ok().and_then(|e| e.file_name().into_string().ok()))
                .collect(),
        };
        names.sort();
        names.dedup();
        if names.is_empty() && matches!(self, Files::Memory(_)) {
            return Err(not_there());
        }
        // `.keep` only marks an empty directory.
        names.retain(|n| n != ".keep");
        Ok(names)
    }

    /// Replaces or creates a file. An existing file keeps its mode.
    pub fn write(&mut self, path: &str, text: &[u8], mode: u32) -> std::io::Result<()> {
        match self {
            Files::Memory(map) => {
                let mode = map.get(path).map_or(mode, |(_, old)| *old);
                map.insert(path.to_string(), (text.to_vec(), mode));
                Ok(())
            }
            Files::Folder(root) => {
                let path = below(root, path);
                if let Some(folder) = path.parent() {
                    std::fs::create_dir_all(folder)?;
                }
                let new = !path.exists();
                std::fs::write(&path, text)?;
                if new {
                    std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))
                } else {
                    Ok(())
                }
            }
        }
    }

    /// Replaces a file as `System::replace` does: the directory must exist, except below `/run` and
    /// `/var`.
    pub fn replace(&mut self, path: &str, text: &[u8]) -> std::io::Result<()> {
        let folder = path.rsplit_once('/').map_or("/", |(folder, _)| folder);
        let made = folder.starts_with("/run") || folder.starts_with("/var");
        let there = match self {
            Files::Memory(map) => map.keys().any(|p| p.starts_with(&format!("{folder}/"))),
            Files::Folder(root) => below(root, folder).is_dir(),
        };
        if made || there {
            self.write(path, text, 0o600)
        } else {
            Err(not_there())
        }
    }

    /// Removes a file, if it exists.
    pub fn remove(&mut self, path: &str) {
        match self {
            Files::Memory(map) => {
                map.remove(path);
            }
            Files::Folder(root) => {
                let _ = std::fs::remove_file(below(root, path));
            }
        }
    }

    /// Removes all files. Directories stay, because a prompt may be open in one.
    pub(crate) fn erase(&mut self) {
        match self {
            Files::Memory(map) => map.clear(),
            Files::Folder(root) => remove_files(root),
        }
        // Its files are written again only where their directory is missing.
        self.forget_below("/sys/");
    }

    /// Empties `/run` for a reboot.
    fn forget_below(&mut self, prefix: &str) {
        match self {
            Files::Memory(map) => map.retain(|path, _| !path.starts_with(prefix)),
            Files::Folder(root) => {
                let _ = std::fs::remove_dir_all(below(root, prefix.trim_end_matches('/')));
            }
        }
    }
}

/// Removes the files below a directory, and follows no link.
fn remove_files(folder: &std::path::Path) {
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            remove_files(&entry.path());
        } else {
            let _ = std::fs::remove_file(entry.path());
        }
    }
}

fn not_there() -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::NotFound, "No such file or directory")
}

fn below(root: &std::path::Path, path: &str) -> PathBuf {
    root.join(path.trim_start_matches('/'))
}
