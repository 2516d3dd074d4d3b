//! The toolstack's calls of `block-drbd`, on hosts that have xen-drbd's. What the script of
//! drbd-utils does is in `model/xen.rs`.
//!
//! A call is one step: its programs are no events, and take no time.

mod system;
mod xenstore;

pub(crate) use system::file_of_a_reboot;

use crate::faults::CurrentEvent;
use crate::hotplug::system::ScriptSystem;
use crate::model::xen::AttachError;
use crate::model::{DomDisk, Domain, Fleet, Host, Life, Quirk};
use crate::{Lab, Phase};
use clap::Parser;
use serde::{Deserialize, Serialize};
use xen_drbd::cli::block_drbd::{BlockDrbdCli, BlockDrbdVerb};
use xen_drbd::host::context::{Context, Environment};
use xen_drbd::host::write_hold;
use xen_drbd::hotplug::background;
use xen_drbd::system::Flow;

pub const SCRIPT_PATH: &str = "/etc/xen/scripts/block-drbd";
pub const OUR_SCRIPT: &str =
    "#!/bin/sh\n# block-drbd of xen-drbd.\nexec xen-drbd block-drbd \"$@\"\n";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct HotplugState {
    /// Destroyed domains for which `remove` is still to be called.
    pub removed: Vec<Domain>,
    /// The command lines of `block-drbd` in the background.
    pub tasks: Vec<Vec<String>>,
    /// The uuids of the guests that an `xl` is creating or rebooting.
    pub booting: Vec<String>,
    /// Those of them that reboot, as they were before.
    #[serde(default)]
    pub rebooting: Vec<Domain>,
}

impl Host {
    pub fn has_our_script(&self) -> bool {
        self.files.text(SCRIPT_PATH).as_deref() == Some(OUR_SCRIPT)
    }
}

impl DomDisk {
    fn has_block_drbd(&self) -> bool {
        self.script.as_deref() == Some("block-drbd")
    }
}

impl Fleet {
    pub(crate) fn has_domain_to_reap(&self) -> bool {
        let mut domains = self.hosts.values().flat_map(|host| &host.domains);
        domains.any(|domain| domain.life == Life::Shutdown('-') || domain.freed_at.is_some())
    }

    /// The domain keeps its disks, under another name and uuid.
    fn preserve_domain(&mut self, host: &str, id: u32) {
        let uuid = self.fresh_uuid();
        if let Some(domain) = self.host_mut(host).domain_by_id(id) {
            domain.name = format!("{}-20260101T{id:04}Z", domain.name);
            domain.uuid = uuid;
        }
    }

    pub(crate) fn next_removed(&mut self) -> Option<(String, Domain)> {
        self.hosts.values_mut().find_map(|host| {
            let domain = host.hotplug.removed.pop()?;
            Some((host.name.clone(), domain))
        })
    }
}

impl Lab {
    fn domain(&self, host: &str, id: u32) -> Option<Domain> {
        self.with(|f| f.host_mut(host).domain_by_id(id).cloned())
    }

    /// Runs the boot loader of a new domain, if it has one, and attaches its disks.
    pub(crate) fn boot_domain(&self, host: &str, id: u32) -> Result<(), AttachError> {
        let Some(domain) = self.domain(host, id) else {
            return Ok(());
        };
        self.while_booting(host, &domain, || {
            self.run_bootloader(host, &domain)?;
            self.attach_disks(host, id)
        })
    }

    fn while_booting<T>(&self, host: &str, domain: &Domain, work: impl FnOnce() -> T) -> T {
        self.with(|f| f.host_mut(host).hotplug.booting.push(domain.uuid.clone()));
        let result = work();
        self.with(|f| f.host_mut(host).hotplug.booting.pop());
        result
    }

    /// pygrub reads the first disk, which is attached to Dom0 for that.
    fn run_bootloader(&self, host: &str, guest: &Domain) -> Result<(), AttachError> {
        let first = guest.disks.first().filter(|disk| disk.has_block_drbd());
        let (Some(disk), Some(_)) = (first, &guest.config.bootloader) else {
            return Ok(());
        };
        let mut dom0 = Domain {
            id: 0,
            name: "Domain-0".to_string(),
            disks: vec![disk.clone()],
            ..guest.clone()
        };
        self.add(host, &dom0, disk)?;
        (dom0.disks[0].state, dom0.disks[0].open) = self.with(|f| f.attach(host, 0, disk))?;
        self.with(|f| f.release_disks(host, &dom0));
        self.gap(host, &guest.name);
        Ok(())
    }

    /// The guest has no disks now, and is about to get them again.
    fn gap(&self, host: &str, name: &str) {
        self.run_hotplug_tasks();
        let event = CurrentEvent {
            number: 0,
            host,
            what: &format!("reattaching {name}"),
            stage: None,
            phase: Phase::Before,
        };
        self.run_planned(&event, 0);
    }

    pub(crate) fn attach_disks(&self, host: &str, id: u32) -> Result<(), AttachError> {
        let mut at = 0;
        while let Some(domain) = self.domain(host, id)
            && let Some(disk) = domain.disks.get(at)
        {
            self.add(host, &domain, disk)?;
            self.with(|f| f.attach_disk(host, id, at))?;
            at += 1;
        }
        Ok(())
    }

    fn add(&self, host: &str, domain: &Domain, disk: &DomDisk) -> Result<(), AttachError> {
        if !disk.has_block_drbd() || !self.with(|f| f.host(host).has_our_script()) {
            return Ok(());
        }
        let system = ScriptSystem::new(self, host, Some(domain));
        let code = system.call("add", disk);
        let mut written = system.written.take();
        let status = written.remove("hotplug-status");
        if code == 0 {
            assert_eq!(status.as_deref(), Some("connected"));
            let device = self.with(|f| xenstore::physical_device(f, host, disk));
            assert_eq!(written.remove("physical-device"), device);
            return Ok(());
        }
        Err(AttachError {
            script: "block-drbd".to_string(),
            missing: None,
            error: written.remove("hotplug-error"),
        })
    }

    pub(crate) fn remove_disks(&self, host: &str, domain: &Domain) {
        for disk in domain.disks.iter().filter(|disk| disk.has_block_drbd()) {
            let fails = Quirk::NoRemove(host.to_string(), disk.target.clone());
            if !self.with(|f| f.has_quirk(&fails)) {
                ScriptSystem::new(self, host, Some(domain)).call("remove", disk);
            }
        }
    }

    /// Reboots a guest wherever it runs: its domain is destroyed, and created again with the next id.
    pub(crate) fn reboot_guest(&self, guest: &str) {
        for host in self.runs_on(guest) {
            let rebooting = self.with(|f| {
                let mut domains = f.host_mut(&host).domains.iter_mut();
                let domain = domains.find(|d| d.guest == guest && d.executes())?;
                domain.life = Life::Shutdown('r');
                Some(domain.clone())
            });
            if let Some(old) = rebooting {
                self.with(|f| f.host_mut(&host).hotplug.rebooting.push(old.clone()));
                self.while_booting(&host, &old, || self.recreate(&host, &old));
                self.with(|f| f.host_mut(&host).hotplug.rebooting.pop());
            }
        }
    }

    fn recreate(&self, host: &str, old: &Domain) {
        if old.config.on_reboot.as_deref() == Some("rename-restart") {
            self.with(|f| f.preserve_domain(host, old.id));
        } else {
            self.with(|f| f.remove_domain(host, old.id));
            self.wait_until_freed(host, old.id, None);
        }
        self.gap(host, &old.name);
        if !self.with(|f| f.host(host).powered) {
            return;
        }
        let uuid = Some(old.uuid.clone());
        let Ok(id) = self.with(|f| f.make_domain(host, &old.config, &old.name, uuid)) else {
            return;
        };
        if self.boot_domain(host, id).is_err() {
            return self.with(|f| f.remove_domain(host, id));
        }
        self.with(|f| {
            if let Some(domain) = f.host_mut(host).domain_by_id(id) {
                (domain.complete, domain.paused, domain.beat) = (true, false, old.beat);
            }
            let (guest, old_id) = (&old.guest, old.id);
            f.log(format!("{host}: {guest} reboots (id {old_id} -> {id})"));
        });
    }

    pub(crate) fn start_hotplug_task(&self, host: &str, argv: &[String]) {
        self.with(|f| f.host_mut(host).hotplug.tasks.push(argv.to_vec()));
    }

    pub(crate) fn hosts_with_hotplug_tasks(&self) -> Vec<String> {
        self.with(|f| {
            let hosts = f.hosts.values().filter(|h| !h.hotplug.tasks.is_empty());
            hosts.map(|host| host.name.clone()).collect()
        })
    }

    /// Lets each process in the background do one step.
    pub(crate) fn run_hotplug_tasks(&self) {
        for host in self.hosts_with_hotplug_tasks() {
            for argv in self.with(|f| std::mem::take(&mut f.host_mut(&host).hotplug.tasks)) {
                if self.step_of_task(&host, &argv) == Flow::Continue {
                    self.start_hotplug_task(&host, &argv);
                }
            }
        }
    }

    fn step_of_task(&self, host: &str, argv: &[String]) -> Flow {
        if watches_a_hold(argv) {
            return write_hold::end_if_overdue(&ScriptSystem::new(self, host, None));
        }
        let cli = BlockDrbdCli::try_parse_from(argv).expect("its command line");
        let BlockDrbdVerb::Background(task) = &cli.verb else {
            panic!("{argv:?} does not run in the background");
        };
        let system = ScriptSystem::new(self, host, None);
        let environment = Environment::default();
        let context = Context {
            toolstack: cli.everywhere.toolstack,
            ..Context::new(&system, &system, &environment)
        };
        background::step(context, task).unwrap_or(Flow::Stop)
    }
}

/// The process that ends the hold of a snapshot gets its turns like those of `block-drbd`.
pub(crate) fn watches_a_hold(argv: &[String]) -> bool {
    argv.last().is_some_and(|it| it == "--watch-hold")
}
