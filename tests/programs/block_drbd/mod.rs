//! The real `block-drbd` as Xen runs it: one process for each disk of a guest, all at once. On
//! simulated hosts its calls come one after the other, so only this tests its lock.

#![expect(
    clippy::disallowed_methods,
    reason = "programs are run as Xen runs them"
)]

use sim::model::{Life, domu_config};
use sim::processes::{Folder, Programs};
use sim::{Fleet, script};
use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};
use tempfile::TempDir;

const HOST: &str = "dom0-alpha";

/// Two volumes of one resource, and another resource.
const FLEET: &str = "\
host dom0-alpha 8.4 xl
host dom0-beta 8.4 xl
resource web 1,2 dom0-alpha,dom0-beta
resource data 3 dom0-alpha,dom0-beta
domu web 512 dom0-alpha,dom0-beta drbd:web/0,xvda,w drbd:web/1,xvdb,w drbd:data,xvdc,w";

const RESOURCES: [&str; 2] = ["web", "data"];

struct Disk {
    target: &'static str,
    /// Xen's number for `xvda` and so on.
    number: u32,
    /// DRBD's major and minor, as xenstore has them.
    device: &'static str,
}

const DISKS: [Disk; 3] = [
    Disk {
        target: "web/0",
        number: 51712,
        device: "93:1",
    },
    Disk {
        target: "web/1",
        number: 51728,
        device: "93:2",
    },
    Disk {
        target: "data",
        number: 51744,
        device: "93:3",
    },
];

/// A simulated host on which the test plays the part of `xl` and of the kernel.
struct Dom0 {
    temp: TempDir,
    folder: Folder,
    /// A shell named `xl`: `block-drbd` knows a reboot by the process that calls it.
    xl: Child,
    xl_output: BufReader<ChildStdout>,
}

impl Dom0 {
    fn new() -> Dom0 {
        let temp = tempfile::tempdir().unwrap();
        let programs = Programs {
            lab: Programs::lab_beside_test().unwrap(),
            tool: env!("CARGO_BIN_EXE_xen-drbd").into(),
        };
        let lab = script::set_up(FLEET).unwrap();
        let folder = Folder::make(&temp.path().join("fleet"), lab, &programs).unwrap();

        let bin = temp.path().join("bin");
        fs::create_dir(&bin).unwrap();
        let program =
            Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/programs/block_drbd/program");
        for name in [
            "drbdadm",
            "drbdsetup",
            "xenstore-read",
            "xenstore-write",
            "xenstore-ls",
        ] {
            symlink(&program, bin.join(name)).unwrap();
        }
        symlink("/bin/sh", temp.path().join("xl")).unwrap();
        let path = format!("{}:{}", bin.display(), folder.path(HOST).display());
        let mut xl = Command::new(temp.path().join("xl"))
            .env("PATH", path)
            .env("XEN_DRBD_ROOT", folder.root(HOST))
            .env("LC_ALL", "C")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        for process in ["self".to_string(), xl.id().to_string()] {
            let link = folder.root(HOST).join("proc").join(&process);
            symlink(Path::new("/proc").join(&process), link).unwrap();
        }
        let xl_output = BufReader::new(xl.stdout.take().unwrap());
        Dom0 {
            temp,
            folder,
            xl,
            xl_output,
        }
    }

    fn with<T>(&self, change: impl FnOnce(&mut Fleet) -> T) -> T {
        self.folder.with(|lab| lab.with(change)).unwrap()
    }

    fn play(&self, line: &str) {
        let played = self.folder.with(|lab| script::perform(lab, line));
        played.unwrap().unwrap();
    }

    fn key(&self, key: &str) -> PathBuf {
        self.temp.path().join("xenstore").join(key)
    }

    fn write(&self, key: &str, value: &str) {
        let path = self.key(key);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, format!("{value}\n")).unwrap();
    }

    /// Empty if there is no such key.
    fn read(&self, key: &str) -> String {
        let text = fs::read_to_string(self.key(key)).unwrap_or_default();
        text.trim_end().to_string()
    }

    /// Creates a domain of web, and returns its id.
    fn create(&mut self) -> u32 {
        let text = fs::read_to_string(self.folder.root(HOST).join("etc/xen/web.cfg")).unwrap();
        let config = domu_config::parse(&text).unwrap();
        let id = self.with(|fleet| fleet.make_domain(HOST, &config, "web", None).unwrap());
        self.write(&format!("local/domain/{id}/name"), "web");
        for disk in &DISKS {
            for (key, value) in [
                ("params", disk.target),
                ("mode", "w"),
                ("type", "phy"),
                ("script", "/etc/xen/scripts/block-drbd"),
                ("online", "1"),
            ] {
                self.write(&format!("{}/{key}", backend(id, disk)), value);
            }
        }
        self.call_for_all_disks("add", id);
        for (index, disk) in DISKS.iter().enumerate() {
            let path = backend(id, disk);
            assert_eq!(self.read(&format!("{path}/hotplug-status")), "connected");
            assert_eq!(self.read(&format!("{path}/physical-device")), disk.device);
            self.with(|fleet| fleet.attach_disk(HOST, id, index).unwrap());
        }
        id
    }

    fn destroy(&mut self, id: u32, life: Life) {
        self.with(|fleet| {
            fleet.host_mut(HOST).domain_by_id(id).unwrap().life = life;
            for disk in &DISKS {
                let resource = disk.target.split('/').next().unwrap();
                fleet.close_device(HOST, resource, id);
            }
        });
        for disk in &DISKS {
            self.write(&format!("{}/online", backend(id, disk)), "0");
        }
        self.call_for_all_disks("remove", id);
        fs::remove_dir_all(self.key(&format!("backend/vbd/{id}"))).unwrap();
        fs::remove_dir_all(self.key(&format!("local/domain/{id}"))).unwrap();
        self.with(|fleet| fleet.host_mut(HOST).domains.clear());
    }

    /// Each call must succeed, and those for the two volumes must not use DRBD at the same time.
    fn call_for_all_disks(&mut self, verb: &str, id: u32) {
        let mut pids = Vec::new();
        for disk in &DISKS {
            let call = format!(
                "XENBUS_PATH={} xen-drbd block-drbd {verb}",
                backend(id, disk)
            );
            pids.push(self.ask_xl(&format!("{call} >&2 & echo $!")));
        }
        for (disk, pid) in DISKS.iter().zip(&pids) {
            let code = self.ask_xl(&format!("wait {pid}; echo $?"));
            let error = self.read(&format!("{}/hotplug-error", backend(id, disk)));
            assert_eq!(code, "0", "{verb} {}: {error}", disk.target);
        }
        let calls = self.calls();
        let mut turns: Vec<&str> = calls
            .lines()
            .filter_map(|line| line.split(' ').next())
            .collect();
        turns.retain(|pid| *pid == pids[0] || *pid == pids[1]);
        turns.dedup();
        assert_eq!(turns.len(), 2, "{verb} for two volumes at once:\n{calls}");
    }

    fn ask_xl(&mut self, command: &str) -> String {
        writeln!(self.xl.stdin.as_mut().unwrap(), "{command}").unwrap();
        let mut answer = String::new();
        self.xl_output.read_line(&mut answer).unwrap();
        answer.trim_end().to_string()
    }

    /// A line for each call of DRBD so far, with the pid of its caller first.
    fn calls(&self) -> String {
        fs::read_to_string(self.temp.path().join("calls")).unwrap()
    }

    /// Checks the role and the options of each resource, and how often it was promoted and demoted.
    fn expect(&self, role: &str, promotions: usize, demotions: usize) {
        let calls = self.calls();
        for resource in RESOURCES {
            let replica = self.with(|fleet| fleet.replica(HOST, resource).cloned().unwrap());
            assert_eq!(replica.role.to_string(), role, "{resource}\n{calls}");
            assert_eq!(replica.options, replica.configured, "{resource}\n{calls}");
            for (verb, times) in [("primary", promotions), ("secondary", demotions)] {
                let count = calls.matches(&format!(" {verb} {resource}\n")).count();
                assert_eq!(count, times, "{verb} {resource}\n{calls}");
            }
        }
    }
}

impl Drop for Dom0 {
    fn drop(&mut self) {
        // This closes the input of the shell, which ends it.
        let _ = self.xl.wait();
    }
}

fn backend(id: u32, disk: &Disk) -> String {
    format!("backend/vbd/{id}/{}", disk.number)
}

#[test]
fn all_disks_of_a_guest_at_once_through_a_start_a_reboot_and_its_end() {
    let mut dom0 = Dom0::new();
    let first = dom0.create();
    dom0.expect("Primary", 1, 0);

    // Without its peer, a disk whose reservation was lost would be refused as a new start.
    dom0.play("cut dom0-alpha dom0-beta");
    dom0.play("pass 60s");
    dom0.destroy(first, Life::Shutdown('r'));
    dom0.expect("Primary", 1, 0);
    let second = dom0.create();
    dom0.expect("Primary", 1, 0);

    dom0.destroy(second, Life::Dying);
    dom0.expect("Secondary", 1, 1);
}
