//! Domains, their disks, and migrations.

use crate::model::domu_config::{DomuConfig, resource_behind};
use crate::model::hosts::Cpu;
use crate::model::stacked::Form;
use crate::model::{Fleet, Millis, Pid, Quirk};
use serde::{Deserialize, Serialize};
use xen_drbd::core::drbd::Role;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Domain {
    /// `(null)` for a zombie, and while its memory is freed.
    pub name: String,
    pub id: u32,
    /// The toolstack's uuid, which stays the same when the domain migrates.
    pub uuid: String,
    /// The name in its config. The domain's own name changes during a migration.
    pub guest: String,
    /// The memory in MiB that it has at the moment.
    pub memory: u64,
    pub life: Life,
    /// Paused by the toolstack.
    pub paused: bool,
    /// Whether all its memory has arrived and its devices exist.
    pub complete: bool,
    pub disks: Vec<DomDisk>,
    /// Its config as stored by the toolstack.
    pub config: DomuConfig,
    /// The last heartbeat that it wrote, according to its own memory.
    pub beat: u64,
    /// How long it has run, for `Time(s)` of `xl list`.
    pub ran: Millis,
    /// When it was created.
    pub since: Millis,
    /// The CPU that its guest booted on.
    #[serde(default)]
    pub cpu: Cpu,
    /// When its memory will be free, once it has been destroyed.
    #[serde(default)]
    pub freed_at: Option<Millis>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Life {
    /// It may run.
    Running,
    /// It has shut down. The letter is the reason in `xl list`: `-` power off, `r` reboot, `s`
    /// suspend, `c` crash.
    Shutdown(char),
    /// It is being destroyed.
    Dying,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomDisk {
    /// The virtual device, `xvda`.
    pub vdev: String,
    /// A path, or the resource name for a script.
    pub target: String,
    /// The base name of the hotplug script, if it is not `block`.
    pub script: Option<String>,
    /// `None`: raw.
    #[serde(default)]
    pub format: Option<String>,
    /// `backendtype`, if the config has one.
    #[serde(default)]
    pub backend: Option<String>,
    #[serde(default)]
    pub direct_io_safe: bool,
    pub cdrom: bool,
    pub writable: bool,
    /// The xenbus state of its backend: 4 connected, 6 closed; 0 before it exists.
    pub state: u32,
    /// Whether the backend has the DRBD device open.
    pub open: bool,
}

/// One run of `xl migrate` or `xm migrate`.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Migration {
    pub guest: String,
    pub name: String,
    /// The domain's id on the source.
    pub domid: u32,
    pub from: String,
    /// The target host, as soon as its receiver has answered.
    pub to: Option<String>,
    /// The id of the copy on the target.
    pub incoming: Option<u32>,
    pub stage: Stage,
    /// The process of `xl migrate`.
    pub sender: Pid,
    /// The process that called `xl migrate`.
    pub watcher: Pid,
    /// The process of `xl migrate-receive`.
    pub receiver: Option<Pid>,
    /// `xl migrate -p`.
    pub stay_paused: bool,
    /// `xl migrate` no longer exists: it was killed, or its host is off.
    pub sender_gone: bool,
    /// The source host is off.
    pub sender_off: bool,
    /// `xl migrate-receive` no longer exists.
    pub target_gone: bool,
    /// The target host is off.
    pub target_off: bool,
    /// The transport was killed.
    pub transport_ended: bool,
    /// The copy on the source is called `NAME--migratedaway`.
    pub renamed: bool,
    /// What `xl migrate` does with the copy on the source at the end.
    pub verdict: Option<Verdict>,
    /// When the guest was suspended on the source.
    #[serde(default)]
    pub suspended: Option<Millis>,
    /// When it ended.
    pub ended: Option<Millis>,
    /// How long the transport waits for a silent target (ssh's `ServerAliveInterval`).
    pub silence_limit: Option<Millis>,
    /// How `xl migrate-receive` ended.
    pub target_end: Option<TargetEnd>,
    /// Whether migrate2 relays the stream on the target.
    pub relayed: bool,
    /// Whether the receiver has read the whole stream.
    pub complete: bool,
    /// Whether the receiver may report that it is ready.
    pub ready: bool,
}

/// How `xl migrate-receive` ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum TargetEnd {
    Exit(i32),
    Killed,
    /// It waits forever for an unreachable source.
    Hangs,
}

/// The stages of `xl migrate`. A failure can be planned for each.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Stage {
    /// The transport is started.
    Connect,
    /// The target has sent its banner; the config follows.
    Banner,
    /// `NAME--incoming` exists on the target.
    Incoming,
    /// This percentage of the memory is copied.
    Memory(u8),
    /// The guest is suspended on the source.
    Suspended,
    /// All memory has arrived, and the disks are not attached yet.
    Received,
    /// The target is ready to unpause.
    Ready,
    /// The copy on the source is called `NAME--migratedaway`.
    Renamed,
    /// The source has sent "domain is yours, you are cleared to unpause".
    Go,
    /// The copy on the target is called `NAME`.
    TargetRenamed,
    /// The copy on the target runs.
    Unpaused,
    /// The source has read the target's report.
    Reported,
    /// The copy on the source is destroyed.
    Destroyed,
}

/// What `xl migrate` does with the copy on the source.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    /// The guest did not suspend and keeps running.
    NotSuspended,
    /// The target or the transport failed before GO, so it is resumed. The text is xl's error.
    Resume(String),
    /// The target reported a failure, so it is resumed.
    TargetFailed,
    /// No report arrived, so it stays suspended.
    Undefined,
    /// The target runs the guest, so it is destroyed.
    Success,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum CreateError {
    /// A domain with this name exists.
    NameTaken,
    NoMemory,
    /// It is pinned to a CPU that the host lacks.
    NoSuchCpu,
}

/// A disk could not be attached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttachError {
    /// The hotplug script: `block-drbd` or `block`.
    pub script: String,
    /// The path, if it does not exist.
    pub missing: Option<String>,
    /// What the script has written to `hotplug-error`.
    pub error: Option<String>,
}

impl Domain {
    /// The six state letters of `xl list`.
    pub fn letters(&self) -> String {
        let running = self.life == Life::Running && !self.paused && self.complete;
        let (s, why) = match self.life {
            Life::Shutdown(why) => ('s', why),
            _ => ('-', '-'),
        };
        let blocked = if running { 'b' } else { '-' };
        let paused = if self.paused { 'p' } else { '-' };
        let dying = if self.life == Life::Dying { 'd' } else { '-' };
        format!("-{blocked}{paused}{s}{why}{dying}")
    }

    /// Whether its virtual CPUs can run.
    pub fn executes(&self) -> bool {
        self.life == Life::Running && !self.paused && self.complete
    }
}

impl Migration {
    pub fn new(domain: &Domain, from: &str, sender: Pid, watcher: Pid) -> Migration {
        Migration {
            guest: domain.guest.clone(),
            name: domain.name.clone(),
            domid: domain.id,
            from: from.to_string(),
            to: None,
            incoming: None,
            stage: Stage::Connect,
            sender,
            watcher,
            receiver: None,
            stay_paused: false,
            sender_gone: false,
            sender_off: false,
            target_gone: false,
            target_off: false,
            transport_ended: false,
            renamed: false,
            verdict: None,
            suspended: None,
            ended: None,
            silence_limit: None,
            target_end: None,
            relayed: false,
            complete: false,
            ready: false,
        }
    }

    pub fn is_running(&self) -> bool {
        self.ended.is_none()
    }

    pub(crate) fn host_died(&mut self, host: &str) {
        if !self.is_running() {
            return;
        }
        if self.from == host {
            self.sender_off = true;
            self.sender_gone = true;
        }
        if self.to.as_deref() == Some(host) {
            self.target_off = true;
            self.target_gone = true;
        }
    }
}

impl Fleet {
    pub fn make_domain(
        &mut self,
        host: &str,
        config: &DomuConfig,
        name: &str,
        uuid: Option<String>,
    ) -> Result<u32, CreateError> {
        let clock = self.clock;
        let id = self.host(host).next_domid;
        // The stub domain gets the next id.
        self.host_mut(host).next_domid += if config.has_stub_domain { 2 } else { 1 };
        if self.host(host).domain(name).is_some() {
            return Err(CreateError::NameTaken);
        }
        if config
            .pinned_to
            .is_some_and(|cpu| cpu >= self.host(host).cpus)
        {
            return Err(CreateError::NoSuchCpu);
        }
        let uuid = match uuid.or_else(|| config.uuid.clone()) {
            Some(uuid) => uuid,
            None => self.fresh_uuid(),
        };
        let cpu = self.host(host).cpu;
        self.host_mut(host).make_room(config.memory);
        if self.host(host).free_memory() < config.memory {
            return Err(CreateError::NoMemory);
        }
        // Each host has its own driver domain, whatever the others call theirs.
        let guest = if config.is_driver_domain && config.disks.is_empty() {
            format!("{name} of {host}")
        } else {
            config.name.clone()
        };
        self.host_mut(host).domains.push(Domain {
            name: name.to_string(),
            id,
            uuid,
            guest,
            memory: config.memory,
            life: Life::Running,
            paused: true,
            complete: false,
            disks: config.disks.clone(),
            config: config.clone(),
            beat: 0,
            ran: 0,
            since: clock,
            cpu,
            freed_at: None,
        });
        Ok(id)
    }

    /// What `init-xenstore-domain` does at the boot of a host with `XENSTORETYPE=domain`.
    pub(crate) fn start_xenstore_domain(&mut self, host: &str) {
        let config = DomuConfig {
            name: format!("Xenstore of {host}"),
            memory: 32,
            vcpus: 1,
            kind: "pv".to_string(),
            ..DomuConfig::default()
        };
        if let Ok(id) = self.make_domain(host, &config, "Xenstore", None)
            && let Some(domain) = self.host_mut(host).domain_by_id(id)
        {
            (domain.complete, domain.paused) = (true, false);
        }
    }

    /// Attaches a disk as the scripts of Xen and drbd-utils and the block backend do (measured with
    /// DRBD 8.4 and 9). xen-drbd's own script has run before.
    pub fn attach_disk(&mut self, host: &str, id: u32, at: usize) -> Result<(), AttachError> {
        let Some(domain) = self.host_mut(host).domain_by_id(id) else {
            return Ok(());
        };
        let disk = domain.disks[at].clone();
        let (state, open) = self.attach(host, id, &disk)?;
        if let Some(domain) = self.host_mut(host).domain_by_id(id) {
            (domain.disks[at].state, domain.disks[at].open) = (state, open);
        }
        Ok(())
    }

    pub(crate) fn attach(
        &mut self,
        host: &str,
        id: u32,
        disk: &DomDisk,
    ) -> Result<(u32, bool), AttachError> {
        let script = disk.script.clone().unwrap_or_else(|| "block".to_string());
        let fail = |script: &str| AttachError {
            script: script.to_string(),
            missing: None,
            error: None,
        };
        let found =
            resource_behind(disk, &self.resources).filter(|(r, _)| self.replica(host, r).is_some());
        let Some((resource, _)) = found else {
            return if script == "block-drbd" {
                Err(fail(&script))
            } else {
                Ok((4, false))
            };
        };
        let stacked = self
            .resource(&resource)
            .and_then(|it| it.stacked_at(&disk.target));
        if let Some(stacked) = stacked.filter(|it| it.form != Form::Link) {
            if !stacked.active.contains_key(host) {
                return Err(AttachError {
                    missing: Some(disk.target.clone()),
                    ..fail(&script)
                });
            }
            // Xen's script looks only at the domains of this host.
            let others = self.host(host).domains.iter().filter(|it| it.id != id);
            let mut disks = others.flat_map(|domain| &domain.disks);
            if disks.any(|it| it.open && it.target == disk.target) {
                return Err(fail(&script));
            }
            return Ok((4, self.open_device(host, &resource, id)));
        }
        if script == "block-drbd" && self.host(host).has_our_script() {
            let open = self.open_device(host, &resource, id);
            return Ok((if open { 4 } else { 6 }, open));
        }
        if script == "block-drbd" {
            if let Err(refusal) = self.promote(host, &resource, false, true) {
                let line = format!(
                    "{resource}: State change failed: ({}) {}",
                    refusal.number(),
                    refusal.text()
                );
                self.host_mut(host).hotplug_log.push(line);
                return Err(fail(&script));
            }
        } else if !self.replica(host, &resource).is_some_and(|r| r.up) {
            return Err(AttachError {
                script,
                missing: Some(disk.target.clone()),
                error: None,
            });
        }
        // The scripts refuse a device that another domain of this host uses.
        let taken = self
            .replica(host, &resource)
            .is_some_and(|r| r.openers.iter().any(|o| *o != id));
        if taken
            && self
                .resource(&resource)
                .is_some_and(|r| r.volumes.len() == 1)
        {
            return Err(fail(&script));
        }
        let open = self.open_device(host, &resource, id);
        Ok((if open { 4 } else { 6 }, open))
    }

    /// Destroys a domain: the backends close its disks, then the hotplug scripts run. If
    /// `block-drbd remove` fails, the resource stays Primary.
    ///
    /// libxl removes the name next, and frees the memory last (`libxl_domain.c`,
    /// `devices_destroy_cb`). Whoever runs `xl` waits for that, see [`crate::Lab::wait_until_freed`].
    pub fn remove_domain(&mut self, host: &str, id: u32) {
        let Some(at) = self.host(host).domains.iter().position(|d| d.id == id) else {
            return;
        };
        if self.is_being_freed(host, id) {
            return;
        }
        let guest = self.host(host).domains[at].guest.clone();
        if self.has_quirk(&Quirk::Zombie(guest)) {
            let domain = &mut self.host_mut(host).domains[at];
            domain.name = "(null)".to_string();
            domain.memory = 0;
            domain.paused = true;
            domain.life = Life::Dying;
            self.log(format!("{host}: domain {id} does not go away"));
            return;
        }
        let domain = self.host_mut(host).domains.remove(at);
        self.release_disks(host, &domain);
        self.log(format!("{host}: domain {} ({id}) is gone", domain.name));
        let time = self.freeing_time(&domain);
        if time > 0 && self.host(host).xl.is_some() {
            let nameless = Domain {
                name: "(null)".to_string(),
                guest: String::new(),
                life: Life::Dying,
                paused: true,
                disks: Vec::new(),
                freed_at: Some(self.clock + time),
                ..domain
            };
            self.host_mut(host).domains.insert(at, nameless);
        }
    }

    /// Half a second for each GiB, which is a guess. Below 64 GiB it takes no time here.
    fn freeing_time(&self, domain: &Domain) -> Millis {
        let planned = self.quirks.iter().find_map(|quirk| match quirk {
            Quirk::SlowFreeing(guest, time) if *guest == domain.guest => Some(*time),
            _ => None,
        });
        let gib = domain.memory / 1024;
        planned.unwrap_or(if gib >= 64 { gib * 500 } else { 0 })
    }

    pub(crate) fn is_being_freed(&self, host: &str, id: u32) -> bool {
        let mut domains = self.host(host).domains.iter();
        domains.any(|domain| domain.id == id && domain.freed_at.is_some())
    }

    /// Closes a domain's disks, and runs `block-drbd remove` for those that use it.
    pub fn release_disks(&mut self, host: &str, domain: &Domain) {
        for disk in &domain.disks {
            let Some((resource, _)) = resource_behind(disk, &self.resources) else {
                continue;
            };
            if disk.open {
                self.close_device(host, &resource, domain.id);
            }
        }
        if self.host(host).has_our_script() {
            self.host_mut(host).hotplug.removed.push(domain.clone());
            return;
        }
        for disk in &domain.disks {
            let Some((resource, _)) = resource_behind(disk, &self.resources) else {
                continue;
            };
            if disk.script.as_deref() != Some("block-drbd") || disk.state == 0 {
                continue;
            }
            if self.has_quirk(&Quirk::NoRemove(host.to_string(), resource.clone())) {
                self.log(format!("{host}: block-drbd remove of {resource} failed"));
                continue;
            }
            if self
                .replica(host, &resource)
                .is_some_and(|r| r.role == Role::Primary)
                && let Err(refusal) = self.demote(host, &resource)
            {
                let line = format!(
                    "{resource}: State change failed: ({}) {}",
                    refusal.number(),
                    refusal.text()
                );
                self.host_mut(host).hotplug_log.push(line);
            }
        }
    }

    /// False if the name is taken.
    pub fn rename_domain(&mut self, host: &str, id: u32, name: &str) -> bool {
        if self.host(host).domain(name).is_some_and(|d| d.id != id) {
            return false;
        }
        if let Some(domain) = self.host_mut(host).domain_by_id(id) {
            domain.name = name.to_string();
        }
        true
    }

    pub fn resources_of_domain(&self, domain: &Domain) -> Vec<String> {
        let mut names: Vec<String> = domain
            .disks
            .iter()
            .filter_map(|d| resource_behind(d, &self.resources))
            .map(|(r, _)| r)
            .collect();
        names.dedup();
        names
    }

    /// Destroys the domains whose guests have shut down (`on_poweroff=destroy`), and drops those
    /// whose memory is free.
    pub(crate) fn reap(&mut self) {
        let clock = self.clock;
        for host in self.hosts.values_mut() {
            host.domains
                .retain(|domain| domain.freed_at.is_none_or(|time| clock < time));
        }
        let mut gone = Vec::new();
        for host in self.hosts.values() {
            for domain in &host.domains {
                if matches!(domain.life, Life::Shutdown('-'))
                    && !self.migrating(&host.name, domain.id)
                {
                    gone.push((host.name.clone(), domain.id));
                }
            }
        }
        for (host, id) in gone {
            self.remove_domain(&host, id);
        }
    }

    fn migrating(&self, host: &str, id: u32) -> bool {
        self.migrations
            .iter()
            .any(|m| m.is_running() && m.from == host && m.domid == id)
    }
}
