//! The programs of a simulated host: argv in, output and exit code out.
//!
//! Their output is that of the real programs of the host's versions (recordings in
//! `tests/recorded/lab`).

mod corosync;
mod drbd_gi;
pub(crate) mod drbd_size;
pub mod drbd_text;
pub mod drbdadm;
pub mod drbdadm_change;
pub mod drbdadm_conf;
pub mod drbdadm_disk;
pub mod drbdsetup;
pub mod fence_agents;
pub(crate) mod host_keys;
mod images;
mod lvm;
pub mod misc;
pub mod net_files;
pub mod pacemaker;
pub mod qdevice;
mod send_stream;
pub mod ssh;
mod volumes;
pub mod xl;
pub mod xl_create;
pub mod xl_migrate;
pub mod xl_protocol;
pub mod xl_receive;
mod xl_rounds;
mod xl_sched;
pub mod xl_stream;
pub mod xm;
pub mod xm_migrate;

use crate::Lab;
use crate::model::Pid;
use xen_drbd::core::pause::{MemoryCopyEvent, StreamControl};
use xen_drbd::system::{Flow, StreamStage};

/// The output of a program, and how it ended.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Printed {
    pub code: i32,
    /// The signal that ended it.
    pub signal: Option<i32>,
    pub out: String,
    pub err: String,
}

impl Printed {
    pub fn ok(out: impl Into<String>) -> Printed {
        Printed {
            out: out.into(),
            ..Printed::default()
        }
    }

    /// Exits with this code and this text on standard error.
    pub fn fail(code: i32, err: impl Into<String>) -> Printed {
        Printed {
            code,
            err: err.into(),
            ..Printed::default()
        }
    }
}

/// Watches a running program, and can stop it.
pub trait Watching {
    /// The program has written a line to standard error.
    fn line(&self, line: &str);
    /// This many bytes have gone through the program's transport so far.
    fn sent(&self, bytes: u64);
    /// Simulated time has passed without output.
    fn tick(&self);
    /// Whether the program is to end.
    fn is_stopped(&self) -> bool;
    /// xl asks the guest to suspend, through xenstore.
    fn suspending(&self) {}
    /// What the transport of xl sees of the rounds.
    fn copy(&self, _: MemoryCopyEvent) -> StreamControl {
        StreamControl::Continue
    }
}

pub(crate) trait Relaying {
    /// Called at certain stages of the stream, which continues only with [`Flow::Continue`].
    fn at_stage(&self, stage: StreamStage) -> Flow;
}

/// The circumstances in which a program runs.
#[derive(Clone, Copy)]
pub struct Ctx<'a> {
    pub lab: &'a Lab,
    pub host: &'a str,
    pub caller: Pid,
    /// The migration to which its standard input and output belong.
    pub stream: Option<usize>,
    /// Its standard input, if that is no stream.
    pub input: &'a [u8],
    /// The watcher of this program.
    pub watch: Option<&'a dyn Watching>,
    /// The watcher of the `xl migrate` that started it through ssh.
    pub upstream: Option<&'a dyn Watching>,
    /// migrate2, if it relays the program's standard input and output.
    pub(crate) relay: Option<&'a dyn Relaying>,
    /// A lock that it holds until it ends.
    pub keeps_lock: Option<&'a str>,
    /// The file for its messages.
    pub log: Option<&'a str>,
    /// The files that it gets in place of root's rights.
    pub confinement: Option<&'a xen_drbd::system::Confinement>,
}

impl<'a> Ctx<'a> {
    /// The circumstances of a program that is not watched.
    pub fn new(lab: &'a Lab, host: &'a str, caller: Pid, stream: Option<usize>) -> Ctx<'a> {
        Ctx {
            lab,
            host,
            input: &[],
            caller,
            stream,
            watch: None,
            upstream: None,
            relay: None,
            keeps_lock: None,
            log: None,
            confinement: None,
        }
    }
}

/// Runs a program of the host. `None` if it is not installed.
pub fn run(ctx: &Ctx<'_>, argv: &[String]) -> Option<Printed> {
    let (name, args) = argv.split_first()?;
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    let name = name.rsplit('/').next().unwrap_or(name);
    if let Some(printed) = lvm::run(ctx, name, &args) {
        return Some(printed);
    }
    match name {
        "xl" => ctx
            .lab
            .with(|f| f.host(ctx.host).xl)
            .map(|version| xl::run(ctx, version, &args)),
        "xm" => ctx
            .lab
            .with(|f| f.host(ctx.host).xm)
            .map(|version| xm::run(ctx, version, &args)),
        "drbdadm" => Some(drbdadm::run(ctx, &args)),
        "dd" => Some(drbdadm_disk::dd(ctx, &args)),
        "drbdsetup" => Some(drbdsetup::run(ctx, &args)),
        agent @ ("fence_ipmilan" | "fence_apc_snmp") => Some(fence_agents::run(ctx, agent, &args)),
        "corosync-quorumtool" | "corosync-cfgtool" => corosync::run(ctx, name),
        "ssh" => Some(ssh::run(ctx, &args)),
        "xen-migrate" | "xen-drbd-auto" | "migrate2" | "xen-drbd" => {
            Some(ssh::as_process(ctx, ctx.host, argv, None))
        }
        other => images::run(ctx, other, &args)
            .or_else(|| volumes::run(ctx, other, &args))
            .or_else(|| qdevice::run(ctx, other, &args))
            .or_else(|| misc::run(ctx, other, &args)),
    }
}

pub fn virtual_file(lab: &Lab, host: &str, path: &str) -> Option<String> {
    let is_written = || lab.with(|f| f.host(host).files.access(path).is_ok());
    if path.starts_with("/sys/class/block/") || (path == "/proc/self/mountinfo" && !is_written()) {
        let device = entry_of("/sys/class/block", path);
        return lab.with(|f| f.block_files(host, device).remove(path));
    }
    if path.starts_with(net_files::FOLDER) && !is_written() {
        return lab.with(|f| net_files::near(f, host, path).remove(path));
    }
    if let Some(note) = lab.with(|f| f.size_note(host, path)) {
        return Some(note);
    }
    let of_a_reboot = lab.with(|f| crate::hotplug::file_of_a_reboot(f.host(host), path));
    of_a_reboot.or_else(|| misc::virtual_file(lab, host, path))
}

/// The entry of the folder through which the path leads.
fn entry_of<'a>(folder: &str, path: &'a str) -> Option<&'a str> {
    let below = path.strip_prefix(folder)?;
    below.split('/').find(|name| !name.is_empty())
}

pub fn virtual_folder(lab: &Lab, host: &str, path: &str) -> Option<Vec<String>> {
    if path.starts_with("/sys/class/block/") {
        let device = entry_of("/sys/class/block", path);
        let files = lab.with(|f| f.block_files(host, device)).into_keys();
        let names = files.filter_map(|it| Some(it.strip_prefix(path)?.strip_prefix('/')?.into()));
        return Some(names.collect());
    }
    if path.starts_with(net_files::FOLDER) {
        return lab.with(|f| net_files::list(f, host, path));
    }
    None
}

/// Splits a command into words as `sh` does: spaces, both quotes, backslash. Nothing is expanded.
pub fn sh_split(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut chars = text.chars();
    while let Some(c) = chars.next() {
        match c {
            c if c.is_whitespace() => words.extend(word.take()),
            '\'' => {
                let word = word.get_or_insert_default();
                word.extend(chars.by_ref().take_while(|c| *c != '\''));
            }
            '"' => {
                let word = word.get_or_insert_default();
                while let Some(c) = chars.next() {
                    match c {
                        '"' => break,
                        '\\' => word.extend(chars.next()),
                        c => word.push(c),
                    }
                }
            }
            '\\' => word.get_or_insert_default().extend(chars.next()),
            c => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_split_as_a_shell_does() {
        assert_eq!(
            sh_split("exec ssh -i /k 'a b' \"c \\\"d\" e\\ f"),
            ["exec", "ssh", "-i", "/k", "a b", "c \"d", "e f"]
        );
        assert_eq!(sh_split("  "), Vec::<String>::new());
        assert_eq!(sh_split("a ''"), ["a", ""]);
    }
}
