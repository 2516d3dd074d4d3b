//! Simulated hosts in a directory, with programs as real processes, so that the unmodified
//! executable runs on them.
//!
//! ```text
//! DIR/fleet.json        the model, the planned actions, and the real processes of the simulation
//! DIR/fleet.lock        flock(2), held by each program while it uses the model
//! DIR/journal.txt       everything that happened, one line each
//! DIR/hosts/HOST/root/  the host's files: etc/xen/…, root/.ssh/…, proc/drbd, sys/class/net/…, run/…
//! DIR/hosts/HOST/bin/   links to the simulator (xl, drbdadm, ssh…, and reboot, systemctl, pkill…,
//!                       which would act on the real machine) and to xen-drbd
//! ```
//!
//! A program finds its host by the directory that it was called from (its own path, else PATH), so
//! `PATH=DIR/hosts/HOST/bin:$PATH XEN_DRBD_ROOT=DIR/hosts/HOST/root` is all it needs. A forced
//! command ignores its environment, and needs `--root DIR/hosts/HOST/root --path
//! DIR/hosts/HOST/bin` instead. Locks, logs and the state file are real files below that root.
//! Simulated time passes with each program, and most of all while a migration copies memory;
//! [`Folder::set_pace`] sets how much real time that takes.
//!
//! In tests (`cargo test` builds the example `lab` as well):
//!
//! ```no_run
//! # use sim::processes::{Folder, Programs};
//! # use sim::{DiskForm, Lab};
//! # use xen_drbd::core::{drbd::DrbdVersion, report::xen::Toolstack};
//! # let temp = std::env::temp_dir();
//! let tool = "target/debug/xen-drbd".into(); // in a test: env!("CARGO_BIN_EXE_xen-drbd")
//! let programs = Programs { lab: Programs::lab_beside_test().unwrap(), tool };
//! let lab = Lab::pair(DrbdVersion::V84, Toolstack::Xl, DiskForm::Script);
//! let folder = Folder::make(&temp.join("fleet"), lab, &programs).unwrap();
//! let output = folder.command("dom0-alpha", &["xen-migrate", "migrate", "web"]).output().unwrap();
//! assert_eq!(folder.with(|lab| lab.runs_on("web")).unwrap(), ["dom0-beta"]);
//! # let _ = output;
//! ```

pub mod handlers;
mod holds;
pub mod host_commands;
pub mod kernel_files;
mod memory;
pub mod program;
pub mod real_process;
pub mod receiver;
pub mod session;
pub mod ssh;
pub mod transport;

pub use crate::processes::program::main as run_as_program;

use crate::Lab;
use crate::model::{Files, Fleet};
use crate::processes::session::Session;
use std::ffi::{OsStr, OsString};
use std::fs;
use std::io;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

/// The fence agents of this machine. A host's own folder hides them, because with a copied
/// power-tab.txt they would switch off real servers.
fn real_fence_agents() -> Vec<String> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let for_root = ["/usr/local/sbin", "/usr/sbin", "/sbin"].map(PathBuf::from);
    let mut names = Vec::new();
    for folder in std::env::split_paths(&path).chain(for_root) {
        for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
            names.extend(
                entry
                    .file_name()
                    .into_string()
                    .ok()
                    .filter(|it| it.starts_with("fence_")),
            );
        }
    }
    names
}

/// The programs that are simulated on every host.
pub const SIMULATED: [&str; 30] = [
    "blkdiscard",
    "cloud-localds",
    "drbdmeta",
    "lvcreate",
    "lvm",
    "lvremove",
    "lvrename",
    "lvs",
    "vgs",
    "fence_apc_snmp",
    "fence_ipmilan",
    "dmsetup",
    "pvs",
    "pvmove",
    "lvchange",
    "lvextend",
    "vgchange",
    "drbdadm",
    "drbdsetup",
    "ssh",
    "ssh-keygen",
    "hostname",
    "uname",
    "getent",
    "dmesg",
    "dd",
    "xen-cpuid",
    "ip",
    "logger",
    "brctl",
];

/// Where the real machine may have `xl` and `xm`, which simulated hosts without them must not find.
const SYSTEM: [&str; 6] = [
    "/usr/local/sbin",
    "/usr/local/bin",
    "/usr/sbin",
    "/usr/bin",
    "/sbin",
    "/bin",
];

/// Paths of the two executables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Programs {
    /// The simulator.
    pub lab: PathBuf,
    /// xen-drbd, under any of its names.
    pub tool: PathBuf,
}

impl Programs {
    /// The simulator for a test below `target/PROFILE`: `target/PROFILE/examples/lab`.
    ///
    /// `cargo test` builds it, `cargo test --test NAME` does not. An executable that is older than
    /// its source is an error.
    pub fn lab_beside_test() -> io::Result<PathBuf> {
        let test = std::env::current_exe()?;
        let profile = test.ancestors().find(|it| it.join("examples").is_dir());
        let profile = profile.unwrap_or(Path::new("."));
        let lab = profile.join("examples/lab");
        let built = fs::metadata(&lab).and_then(|m| m.modified());
        let source = newest(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
        match built {
            Ok(built) if source.is_none_or(|source| source <= built) => Ok(lab),
            Ok(_) => Err(io::Error::other(format!(
                "{} is older than its source; cargo build --example lab",
                lab.display()
            ))),
            Err(why) => Err(io::Error::new(
                why.kind(),
                format!("{}: {why}; cargo build --example lab", lab.display()),
            )),
        }
    }
}

/// The latest modification time of the files below a directory.
fn newest(folder: &Path) -> Option<SystemTime> {
    let entries = fs::read_dir(folder).ok()?.flatten();
    let times = entries.filter_map(|entry| match entry.file_type().ok()?.is_dir() {
        true => newest(&entry.path()),
        false => entry.metadata().ok()?.modified().ok(),
    });
    times.max()
}

/// A directory with simulated hosts.
#[derive(Debug, Clone)]
pub struct Folder {
    dir: PathBuf,
}

impl Folder {
    /// Creates the directory. Fails if there are simulated hosts in it.
    pub fn make(dir: &Path, lab: Lab, programs: &Programs) -> io::Result<Folder> {
        fs::create_dir_all(dir)?;
        let dir = dir.canonicalize()?;
        if dir.join(session::STATE).exists() {
            return Err(io::Error::new(
                io::ErrorKind::AlreadyExists,
                format!("{} holds a fleet already", dir.display()),
            ));
        }
        let folder = Folder { dir };
        let mut fleet = lab.fleet();
        for host in fleet.hosts.values_mut() {
            let root = folder.root(&host.name);
            for made in [
                "etc/xen/auto",
                "etc/xen/drbd-auto",
                "root/.ssh",
                "run",
                "var/log/xen",
                "tmp",
            ] {
                fs::create_dir_all(root.join(made))?;
            }
            fs::set_permissions(root.join("root/.ssh"), fs::Permissions::from_mode(0o700))?;
            let before = std::mem::replace(&mut host.files, Files::Folder(root));
            if let Files::Memory(files) = before {
                for (path, (bytes, mode)) in files
                    .into_iter()
                    .filter(|(path, _)| !path.ends_with("/.keep"))
                {
                    host.files.write(&path, &bytes, mode)?;
                }
            }
        }
        folder.link(&fleet, programs)?;
        Session::create(&folder.dir, fleet, lab.plan())?;
        Ok(folder)
    }

    /// Opens a directory with simulated hosts.
    pub fn open(dir: &Path) -> io::Result<Folder> {
        let dir = dir.canonicalize()?;
        if dir.join(session::STATE).is_file() {
            return Ok(Folder { dir });
        }
        Err(io::Error::new(
            io::ErrorKind::NotFound,
            format!("{} holds no simulated hosts", dir.display()),
        ))
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The value of `XEN_DRBD_ROOT` or `--root` on a host.
    pub fn root(&self, host: &str) -> PathBuf {
        self.dir.join("hosts").join(host).join("root")
    }

    /// The directory of a host's programs: first in PATH, or the value of `--path`.
    pub fn bin(&self, host: &str) -> PathBuf {
        self.dir.join("hosts").join(host).join("bin")
    }

    /// The names of the hosts.
    pub fn hosts(&self) -> io::Result<Vec<String>> {
        self.with(|lab| lab.with(|f| f.hosts.keys().cloned().collect()))
    }

    /// Reads or changes the model while no program does. Real processes that are killed in it get
    /// SIGKILL.
    pub fn with<T>(&self, f: impl FnOnce(&Lab) -> T) -> io::Result<T> {
        let session = Session::open(&self.dir)?;
        let value = f(&session.lab);
        session.close()?;
        Ok(value)
    }

    /// A real process that has used a simulated program runs on this host.
    pub fn has_programs(&self, host: &str) -> io::Result<bool> {
        Ok(Session::open(&self.dir)?.has_process_on(host))
    }

    /// Sets the real seconds for each simulated second of copying; 0 by default.
    pub fn set_pace(&self, pace: f64) -> io::Result<()> {
        let session = Session::open(&self.dir)?;
        session.set_pace(pace);
        session.close()
    }

    /// A command on a host, as typed there: the host's own programs come first in PATH. The locale
    /// is C, so that tests can compare the output.
    #[expect(
        clippy::disallowed_methods,
        reason = "the lab starts programs as an operator does, not as the tool does"
    )]
    pub fn command(&self, host: &str, argv: &[&str]) -> Command {
        let (name, args) = argv.split_first().unwrap_or((&"true", &[]));
        let path = self.path(host);
        let found = std::env::split_paths(&path)
            .map(|folder| folder.join(name))
            .find(|file| file.is_file());
        let mut command = Command::new(found.unwrap_or_else(|| PathBuf::from(name)));
        command
            .args(args)
            .env("PATH", path)
            .env("XEN_DRBD_ROOT", self.root(host))
            .current_dir(self.root(host));
        command
            .env_remove("SSH_ORIGINAL_COMMAND")
            .env_remove("SSH_CONNECTION")
            .env("LC_ALL", "C");
        command
    }

    pub fn path(&self, host: &str) -> OsString {
        let rest = std::env::var_os("PATH").unwrap_or_else(|| OsString::from("/usr/bin:/bin"));
        let folders = std::iter::once(self.bin(host)).chain(std::env::split_paths(&rest));
        std::env::join_paths(folders).unwrap_or(rest)
    }

    /// Updates the links to both executables, which may have moved.
    pub fn renew_links(&self, programs: &Programs) -> io::Result<()> {
        let fleet = self.with(Lab::fleet)?;
        self.link(&fleet, programs)
    }

    fn link(&self, fleet: &Fleet, programs: &Programs) -> io::Result<()> {
        let absolute = |path: &Path| path.canonicalize();
        let (lab, tool) = (absolute(&programs.lab)?, absolute(&programs.tool)?);
        let real_agents = real_fence_agents();
        for host in fleet.hosts.values() {
            let bin = self.bin(&host.name);
            fs::create_dir_all(&bin)?;
            let mut simulated: Vec<&str> = SIMULATED.to_vec();
            for (name, installed) in [("xl", host.xl.is_some()), ("xm", host.xm.is_some())] {
                // If this machine is a Dom0 itself, its own toolstack must not be found.
                if installed
                    || SYSTEM
                        .iter()
                        .any(|folder| Path::new(folder).join(name).exists())
                {
                    simulated.push(name);
                }
            }
            simulated.extend(host_commands::names());
            for agent in &real_agents {
                replace_link(&lab, &bin.join(agent))?;
            }
            let ours = xen_drbd::applets::NAMES
                .iter()
                .chain(&["xen-drbd"])
                .map(|name| (*name, &tool));
            for (name, to) in simulated.into_iter().map(|name| (name, &lab)).chain(ours) {
                replace_link(to, &bin.join(name))?;
            }
        }
        Ok(())
    }
}

fn replace_link(to: &Path, link: &Path) -> io::Result<()> {
    if fs::read_link(link).is_ok_and(|now| now == to) {
        return Ok(());
    }
    match fs::remove_file(link) {
        Err(why) if why.kind() != io::ErrorKind::NotFound => return Err(why),
        _ => {}
    }
    symlink(to, link)
}

/// The directory and the host of a program, by its path or PATH.
fn host_of_program(argv0: &str, path: Option<&OsStr>) -> Option<(Folder, String)> {
    let own = Path::new(argv0)
        .parent()
        .filter(|_| argv0.contains('/'))
        .map(Path::to_path_buf);
    let candidates = own
        .into_iter()
        .chain(path.into_iter().flat_map(std::env::split_paths));
    for bin in candidates {
        let Some(host) = bin.parent().filter(|_| bin.ends_with("bin")) else {
            continue;
        };
        let (Some(name), Some(hosts)) = (host.file_name().and_then(OsStr::to_str), host.parent())
        else {
            continue;
        };
        let Some(dir) = hosts.parent().filter(|_| hosts.ends_with("hosts")) else {
            continue;
        };
        if let Ok(folder) = Folder::open(dir) {
            return Some((folder, name.to_string()));
        }
    }
    None
}
