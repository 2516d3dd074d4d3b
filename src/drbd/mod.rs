//! Runs `drbdadm` and `drbdsetup` of DRBD 8.3, 8.4 and 9, and reads `/proc/drbd`.
//!
//! * [`argv`]: the commands with their time limits.
//! * [`events2`], [`mod@proc_drbd`], [`dump_xml`], [`show`] and [`command_error`]: parsers of what
//!   the programs print, each from text to the types of `core/drbd`.
//! * [`kernel_options`]: reads and sets single options of a resource that is up.
//! * [`get_gi`]: reads the UUIDs of the data generations.
//! * [`messages`]: removes the secret from what the programs print about a failure.
//!
//! This file has the queries first, and then the commands that change roles, options and
//! connections.
//!
//! The syntax depends on the version of the kernel module, not of the tools, so callers ask for
//! [`major_version`] first. A query that takes longer than 10 s is an error, and so is incomplete
//! output: a resource that was not seen is never taken for one that is not up.

pub mod argv;
pub(crate) mod command_error;
pub(crate) mod dump_xml;
pub(crate) mod events2;
#[cfg(test)]
pub(crate) mod fuzz;
pub(crate) mod get_gi;
pub(crate) mod kernel_log;
pub(crate) mod kernel_options;
pub(crate) mod messages;
pub(crate) mod proc_drbd;
pub(crate) mod show;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
pub(crate) mod tests;

pub(crate) use crate::drbd::command_error::DrbdCommandError;
pub use crate::drbd::command_error::DrbdFailureKind;
pub(crate) use crate::drbd::dump_xml::ParsedDrbdConf;
pub(crate) use crate::drbd::events2::Events2State;
pub use crate::drbd::show::ShowOutput;

use crate::core::drbd::completion::FileOptions;
use crate::core::drbd::policies::SplitBrainPolicies;
use crate::core::drbd::{
    ConfiguredVolume, Disk, DrbdVersion, Options, Peer, Replica, ResourceConfig,
};
use crate::core::replication::connect::ConnectPermit;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::ResourceName;
use crate::core::view::OptionChange;
use crate::drbd::argv::{CHANGE_TIMEOUT, QUERY_TIMEOUT, ROLE_CHANGE_TIMEOUT};
use crate::system::{Call, CallError, CallResult, Look, Output, Query, System};
use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::ops::Range;
use thiserror::Error;

/// Why a query failed, for a person.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct DrbdError(String);

impl From<CallError> for DrbdError {
    fn from(error: CallError) -> DrbdError {
        DrbdError(error.to_string())
    }
}

const PROC_DRBD: &str = "/proc/drbd";

/// The version of the kernel module; `None` when it is not loaded.
///
/// Without `/proc/drbd`, `drbdadm --version` reports it, and may also report a module that is
/// installed and not loaded. Neither loads the module.
pub fn major_version(system: &dyn Look) -> Result<Option<DrbdVersion>, DrbdError> {
    if let Some(text) = proc_drbd(system)? {
        let version = proc_drbd::version_of_module(&text);
        let version = version.ok_or_else(|| not_understood(PROC_DRBD, "there is no version line"));
        return version.map(Some);
    }
    let version = Query::new("drbdadm", ["--version"]).with_time_limit(QUERY_TIMEOUT);
    match system.query(&version) {
        Ok(output) => Ok(proc_drbd::version_of_tool(&output.stdout)),
        Err(CallError::NotFound(_)) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Like [`major_version`], but runs no program. `None` also if it cannot be read.
pub(crate) fn loaded_version(system: &dyn System) -> Option<DrbdVersion> {
    proc_drbd::version_of_module(&proc_drbd(system).ok()??)
}

/// Whether a connection of DRBD 8 is StandAlone. This runs no program.
pub(crate) fn has_standalone_minor(system: &dyn System) -> bool {
    matches!(proc_drbd(system), Ok(Some(text)) if text.contains("cs:StandAlone"))
}

/// Reads a percentage such as `14.07` in hundredths of a percent, for the parsers [`events2`] and
/// [`mod@proc_drbd`].
fn parse_percent_in_hundredths(percent: &str) -> Option<u16> {
    let percent: f32 = percent.parse().ok()?;
    (0.0..=100.0)
        .contains(&percent)
        .then(|| (percent * 100.0).round() as u16)
}

/// Every resource that is up.
///
/// On 8.x they come from `/proc/drbd`, so no program has to be run. That file names devices only
/// by their minor numbers, and `configured` tells to which resource each belongs.
pub fn replicas(
    system: &dyn Look,
    version: DrbdVersion,
    configured: &[ResourceConfig],
) -> Result<Vec<Replica>, DrbdError> {
    if version == DrbdVersion::V9 {
        // Without the statistics, `events2` does not show what an online verify has found.
        return replicas_by_events(system, &["events2", "--now", "--statistics"]);
    }
    let text = proc_drbd(system)?;
    let text = text.ok_or_else(|| DrbdError("there is no DRBD module".to_string()))?;
    let minors = proc_drbd::minors(&text).map_err(|line| not_understood(PROC_DRBD, &line))?;
    // It is rare that `/proc/drbd` shows no device at all. So `drbdsetup` is asked too, before all
    // resources count as down.
    if minors.is_empty() && version == DrbdVersion::V84 && !configured.is_empty() {
        return replicas_by_events(system, &["events2", "--now"]);
    }
    Ok(proc_drbd::replicas(&minors, configured))
}

/// The replica that the kernel names for its helper, without drbd.conf: by its resource, or as
/// `minor-N` on DRBD 8. `None` if it cannot be read.
pub(crate) fn replica_of(system: &dyn System, operand: &str) -> Option<Replica> {
    let minor = operand
        .strip_prefix("minor-")
        .and_then(|it| it.parse().ok());
    let scope = if minor.is_some() { "all" } else { operand };
    let replicas = replicas_by_events(system, &["events2", "--now", "--statistics", scope]);
    let has_minor = |it: &Replica| it.volumes.iter().any(|volume| volume.minor == minor);
    let mut replicas = replicas.ok()?.into_iter();
    replicas.find(|it| it.resource.as_str() == operand || (minor.is_some() && has_minor(it)))
}

/// Reads the replicas from `drbdsetup events2 --now` (9, and 8.4.6 and later).
fn replicas_by_events(system: &dyn Look, words: &[&str]) -> Result<Vec<Replica>, DrbdError> {
    let call = query(words);
    let state = Events2State::parse(&run_query(system, &call)?);
    match state.not_understood() {
        Some(line) => Err(not_understood(&call, line)),
        None if state.is_complete() => Ok(state.replicas()),
        None => Err(not_understood(&call, "it has no end")),
    }
}

/// What drbd.conf says for `host`, which is this host's `uname -n`, from the output of
/// [`argv::dump_xml`].
pub fn configuration(dump: CallResult, host: &str) -> Result<ParsedDrbdConf, DrbdError> {
    let call = argv::dump_xml();
    let output = dump?;
    if output.code() == Some(1) && output.stderr.contains("no resources defined!") {
        // 8.3 prints this when drbd.conf has no resource; later versions dump an empty <config>.
        return Ok(ParsedDrbdConf::default());
    }
    if let Some(path) = messages::file_with_misplaced_fencing(&output.stderr) {
        return Err(DrbdError(format!(
            "{path}: DRBD 9 reads fencing in the net section, and 8.4 in the disk section; to move it: {}",
            OwnCommand::SetupAll
        )));
    }
    let dangling_resync_afters = messages::dangling_resync_afters(&output.stderr);
    let dump = stdout_if_ok(&call, output)?;
    let mut conf = dump_xml::parse_dump(&dump, host).map_err(|it| not_understood(&call, &it))?;
    conf.dangling_resync_afters = dangling_resync_afters;
    Ok(conf)
}

/// The file that `drbdadm` refuses because it has `fencing` where another version of DRBD reads it.
pub(crate) fn file_with_misplaced_fencing(system: &dyn System) -> Option<String> {
    messages::file_with_misplaced_fencing(&system.run(&argv::dump_xml()).ok()?.stderr)
}

/// All options that drbd.conf gives a resource.
pub(crate) fn file_options(
    system: &dyn System,
    resource: &ResourceName,
) -> Result<FileOptions, DrbdError> {
    let call = argv::dump_xml();
    let all = dump_xml::options::parse_options(&run_query(system, &call)?);
    let mut all = all.map_err(|why| not_understood(&call, &why))?;
    Ok(all.remove(resource.as_str()).unwrap_or_default())
}

/// The full version of the module, as `/proc/drbd` has it.
pub(crate) fn module_version(system: &dyn Look) -> Option<String> {
    proc_drbd::full_version(&proc_drbd(system).ok()??)
}

/// DRBD 9: the minors of the resources in 8.4 compatibility mode. Whatever drbd.conf says, the
/// kernel has no auto-promote for them (`drbd_nl.c`, `drbd_adm_new_resource`).
pub(crate) fn minors_in_84_mode(system: &dyn Look) -> Vec<u32> {
    // The `/proc/drbd` of DRBD 9 lists only these minors.
    let text = proc_drbd(system).ok().flatten().unwrap_or_default();
    let minors = proc_drbd::minors(&text).unwrap_or_default();
    minors.into_iter().map(|minor| minor.minor).collect()
}

/// The options of all resources that are up, from the output of [`argv::show_all`]; empty after a
/// failure.
pub fn parse_show_all(answer: CallResult) -> ShowOutput {
    let output = answer.ok().filter(Output::is_success);
    output
        .and_then(|output| ShowOutput::parse(&output.stdout))
        .unwrap_or_default()
}

/// The options of a resource as the kernel has them now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RunningOptions {
    /// The options of the resource as a whole.
    pub options: Options,
    /// The options of each connection, if drbd.conf names several other hosts.
    pub connections: BTreeMap<String, Options>,
    /// The `after-sb` policies of each connection that has any.
    pub policies: Vec<SplitBrainPolicies>,
}

/// The options of a resource in the kernel. `None`: it is not up, or the answer was not understood.
/// `shown` has the options of all resources, if they were read before.
///
/// DRBD 8.x drops the net options with the connection, and reads drbd.conf again when it connects.
/// Meanwhile `allow-two-primaries` is therefore taken from `configured`.
pub(crate) fn running_options(
    system: &dyn Look,
    version: DrbdVersion,
    configured: &ResourceConfig,
    shown: Option<&ShowOutput>,
) -> Option<RunningOptions> {
    let name = configured.resource.as_str();
    if let Some(shown) = shown.filter(|shown| shown.has(name)) {
        return options_in(shown, configured);
    }
    if version == DrbdVersion::V83 {
        // 8.3 knows devices by their minors, and a resource has only one.
        let minor = configured.volumes.first()?.minor.to_string();
        let text = run_query(system, &query(&[&minor, "show"])).ok()?;
        return options_in(&ShowOutput::parse_minor(name, &text)?, configured);
    }
    let text = run_query(system, &query(&["show", name])).ok()?;
    options_in(&ShowOutput::parse(&text)?, configured)
}

/// The options of one resource in the output of `drbdsetup show`.
fn options_in(shown: &ShowOutput, configured: &ResourceConfig) -> Option<RunningOptions> {
    let name = configured.resource.as_str();
    let peers = &configured.peers;
    let connections = if peers.len() > 1 && peers.iter().all(|peer| peer.name.is_some()) {
        shown.connection_options(name)
    } else {
        BTreeMap::new()
    };
    Some(RunningOptions {
        options: shown.resource_options(name, configured.options.two_primaries)?,
        connections,
        policies: shown.policies(name),
    })
}

/// A `shared-secret` of 128 bits.
pub(crate) fn new_secret(system: &dyn System) -> String {
    let [high, low] = [(); 2].map(|()| system.random_below(u64::MAX));
    format!("{high:016x}{low:016x}")
}

/// Makes this host Primary. Succeeds also when it is Primary already.
pub fn promote(system: &dyn System, resource: &ResourceName) -> Result<(), DrbdCommandError> {
    slow_drbdadm(system, &["primary", resource.as_str()])
}

/// Promotes a resource without `drbdadm`, which would read all of drbd.conf to make these calls:
/// one on DRBD 9, and one for each volume on DRBD 8.
pub(crate) fn promote_directly(
    system: &dyn System,
    version: DrbdVersion,
    configured: &ResourceConfig,
) -> Result<(), DrbdCommandError> {
    let set_role = |words: [&str; 2]| {
        let call = argv::change_by("drbdsetup", &words, ROLE_CHANGE_TIMEOUT);
        run(system, &call)
    };
    let mut minors = configured.volumes.iter().map(|v| v.minor.to_string());
    match version {
        DrbdVersion::V9 => set_role(["primary", configured.resource.as_str()]),
        DrbdVersion::V84 => minors.try_for_each(|minor| set_role(["primary", &minor])),
        DrbdVersion::V83 => minors.try_for_each(|minor| set_role([&minor, "primary"])),
    }
}

/// Makes this host Primary although fencing, or the state of its disk, forbids it: only when a
/// person demands it.
pub(crate) fn promote_by_force(
    system: &dyn System,
    version: DrbdVersion,
    resource: &ResourceName,
) -> Result<(), DrbdCommandError> {
    let words: &[&str] = match version {
        // 8.3 ignores `--force` silently, and its own option must come first (`drbdadm -d`).
        DrbdVersion::V83 => &["--", "--overwrite-data-of-peer", "primary"],
        DrbdVersion::V84 | DrbdVersion::V9 => &["primary", "--force"],
    };
    slow_drbdadm(system, &[words, &[resource.as_str()]].concat())
}

/// Makes this host Secondary. Succeeds also when it is Secondary already. Without a module it may
/// exit 0 without a message, so look at the role afterwards.
pub fn demote(system: &dyn System, resource: &ResourceName) -> Result<(), DrbdCommandError> {
    slow_drbdadm(system, &["secondary", resource.as_str()])
}

/// Brings up a resource as the boot does: with its own `unit`, or like `drbd.service`.
///
/// drbdadm refuses that without the resource's address. So the loopback has it for that moment, and
/// DRBD then is as if it had just lost it.
pub(crate) fn bring_up(
    system: &dyn System,
    configured: &ResourceConfig,
    unit: Option<&str>,
) -> Result<(), DrbdCommandError> {
    let adjust = || slow_drbdadm(system, &["adjust", configured.resource.as_str()]);
    let change = |program: &str, words: &[&str]| {
        run(system, &argv::change_by(program, words, CHANGE_TIMEOUT))
    };
    match (configured.missing_address, unit) {
        (Some(address), _) => {
            let address = format!("{address}/{}", if address.is_ipv4() { 32 } else { 128 });
            change("ip", &["address", "replace", &address, "dev", "lo"])?;
            let result = adjust();
            result.and(change("ip", &["address", "del", &address, "dev", "lo"]))
        }
        // The caller may be a service that the unit waits for.
        (None, Some(unit)) => change("systemctl", &["start", "--no-block", unit]),
        (None, None) => adjust(),
    }
}

/// Attaches the backing device of one volume. DRBD 8.3 knows only the implicit one.
pub(crate) fn attach(
    system: &dyn System,
    resource: &ResourceName,
    volume: &ConfiguredVolume,
) -> Result<(), DrbdCommandError> {
    let target = volume_operand(resource.to_string(), volume);
    slow_drbdadm(system, &["attach", &target])
}

fn volume_operand(operand: String, volume: &ConfiguredVolume) -> String {
    if volume.implicit {
        return operand;
    }
    format!("{operand}/{}", volume.number)
}

/// Lets the writes of a Primary go on that wait for a `fence-peer` handler.
pub(crate) fn resume_io(
    system: &dyn System,
    version: Option<DrbdVersion>,
    configured: &ResourceConfig,
) -> Result<(), DrbdCommandError> {
    // `drbdadm` would do the same, but only if it can read drbd.conf.
    for volume in &configured.volumes {
        let minor = volume.minor.to_string();
        let words = match version {
            Some(DrbdVersion::V83) => [&minor, "resume-io"],
            _ => ["resume-io", &minor],
        };
        let call = argv::change_by("drbdsetup", &words, CHANGE_TIMEOUT);
        run(system, &call)?;
    }
    Ok(())
}

/// Marks these disks as Outdated: they cannot become Primary before a resync. DRBD refuses this on
/// a Primary and while connected.
pub fn outdate(
    system: &dyn System,
    version: Option<DrbdVersion>,
    resources: &[&ResourceConfig],
) -> Result<(), DrbdCommandError> {
    let mut calls = Vec::new();
    for configured in resources {
        if version == Some(DrbdVersion::V83) {
            let words = ["outdate", configured.resource.as_str()];
            calls.push(argv::change(&words, CHANGE_TIMEOUT));
            continue;
        }
        // drbdadm would read drbd.conf each time, and that of 9 gives drbdsetup one word too many.
        for volume in &configured.volumes {
            let words = ["outdate", &volume.minor.to_string()];
            calls.push(argv::change_by("drbdsetup", &words, CHANGE_TIMEOUT));
        }
    }
    for (call, output) in calls.iter().zip(system.run_all(&calls, 8)) {
        command_error::check_output(call, &output?)?;
    }
    Ok(())
}

/// Changes the options from `present` to `wanted`, if they differ.
///
/// On 8.4 this may take two calls, and when the second fails, the first is in force: check the
/// options again. On 8.3 it fails, and the error has the lines to put in drbd.conf.
///
/// `fencing` must be set on both hosts. DRBD applies `allow-two-primaries` to a connected peer
/// itself.
fn set_options(
    system: &dyn System,
    version: DrbdVersion,
    resource: &ResourceName,
    wanted: &Options,
    present: &Options,
) -> Result<(), DrbdCommandError> {
    let calls = argv::set_options(version, resource, wanted, present)?;
    calls.iter().try_for_each(|call| run(system, call))
}

/// Makes these changes in turn, up to the first that fails.
pub(crate) fn change_options(
    system: &dyn System,
    version: DrbdVersion,
    configured: &ResourceConfig,
    changes: &[OptionChange],
) -> Result<(), DrbdCommandError> {
    let resource = &configured.resource;
    for change in changes {
        let changed = match &change.connection {
            Some(name) => {
                let target = configured.resource_and_host_operand(name);
                run(system, &argv::net_options(&target, &change.wanted))
            }
            None => set_options(system, version, resource, &change.wanted, &change.current),
        };
        match changed {
            Err(why)
                if why.kind == DrbdFailureKind::AddressMissing && version == DrbdVersion::V9 =>
            {
                change_without_address(system, resource, change).unwrap_or(Err(why))?;
            }
            changed => changed?,
        }
    }
    Ok(())
}

/// drbdsetup does not ask for the address, and knows a peer by its node id. `None`: the kernel does
/// not show that.
fn change_without_address(
    system: &dyn System,
    resource: &ResourceName,
    change: &OptionChange,
) -> Option<Result<(), DrbdCommandError>> {
    let shown = ShowOutput::parse(&run_query(system, &query(&["show", resource.as_str()])).ok()?)?;
    let ids = shown.peer_node_ids(resource.as_str(), change.connection.as_deref());
    let call = |id: &&str| argv::net_options_of_node(resource, id, &change.wanted);
    (!ids.is_empty()).then(|| ids.iter().try_for_each(|id| run(system, &call(id))))
}

/// Makes the disk here Inconsistent until a peer has overwritten all of it. DRBD 9 refuses that
/// while it is connected, but to no UpToDate disk.
pub(crate) fn invalidate(
    system: &dyn System,
    resource: &ResourceName,
) -> Result<(), DrbdCommandError> {
    run_invalidate(system, resource, resource.as_str())
}

/// drbdadm gives up after five seconds, while the kernel may still be writing the bitmap. So after a
/// failure the state of the disk tells whether it has worked.
fn run_invalidate(
    system: &dyn System,
    resource: &ResourceName,
    operand: &str,
) -> Result<(), DrbdCommandError> {
    let is_invalid = || {
        replica_of(system, resource.as_str()).is_some_and(|replica| {
            let mut volumes = replica.volumes.iter();
            replica.is_up() && volumes.all(|it| it.disk == Disk::Inconsistent)
        })
    };
    let was_invalid = is_invalid();
    match drbdadm(system, &["invalidate", operand]) {
        Err(_) if !was_invalid && is_invalid() => Ok(()),
        ended => ended,
    }
}

/// One connection of a resource.
pub(crate) struct PeerConnection<'a> {
    /// The resource as drbd.conf has it.
    pub configured: &'a ResourceConfig,
    pub peer: &'a Peer,
}

impl PeerConnection<'_> {
    /// Leaves StandAlone. 8.x applies the net options of drbd.conf again, 9 does not.
    pub(crate) fn connect(
        &self,
        system: &dyn System,
        _permit: ConnectPermit,
    ) -> Result<(), DrbdCommandError> {
        let operand = self.configured.connect_operand(self.peer);
        match drbdadm(system, &["connect", &operand]) {
            // 8.4 is connecting already.
            Err(error) if error.kind == DrbdFailureKind::AddressInUse => Ok(()),
            ended => ended,
        }
    }

    /// Disconnects from the peer. On 8.4 that fails if it is StandAlone already.
    pub(crate) fn disconnect(&self, system: &dyn System) -> Result<(), DrbdCommandError> {
        drbdadm(system, &["disconnect", &self.operand()])
    }

    /// Names this connection alone whenever it has a name, even with `floating` sections, where a
    /// connect names only the resource.
    fn operand(&self) -> String {
        if self.peer.is_named() {
            self.configured.resource_and_host_operand(&self.peer.name)
        } else {
            self.configured.resource.to_string()
        }
    }

    /// Like a lost link (DRBD 9). A Primary with fencing does not let a peer without a disk leave.
    pub(crate) fn drop_connection(&self, system: &dyn System) -> Result<(), DrbdCommandError> {
        let target = self.configured.resource_and_host_operand(&self.peer.name);
        drbdadm(system, &["disconnect", "--force", &target])
    }

    /// Copies the marked blocks to the peer, which then takes this host's data generation (DRBD 9).
    pub(crate) fn resync(&self, system: &dyn System) -> Result<(), DrbdCommandError> {
        let target = self.configured.resource_and_host_operand(&self.peer.name);
        drbdadm(system, &["invalidate-remote", "--reset-bitmap=no", &target])
    }

    /// Overwrites the whole disk here with the peer's (DRBD 9).
    pub(crate) fn invalidate(&self, system: &dyn System) -> Result<(), DrbdCommandError> {
        let target = self.configured.resource_and_host_operand(&self.peer.name);
        run_invalidate(system, &self.configured.resource, &target)
    }

    /// Begins to compare these sectors of a volume with the peer's (DRBD 8.4 and 9).
    pub(crate) fn verify(
        &self,
        system: &dyn System,
        volume: &ConfiguredVolume,
        sectors: &Range<u64>,
    ) -> Result<(), DrbdCommandError> {
        let target = volume_operand(self.operand(), volume);
        let start = format!("--setup-option=--start={}", sectors.start);
        let stop = format!("--setup-option=--stop={}", sectors.end);
        drbdadm(system, &["verify", &start, &stop, &target])
    }

    /// Connects with `--discard-my-data`: if DRBD finds a split brain, it overwrites what was
    /// written here. The connection must be StandAlone.
    pub(crate) fn connect_and_discard(
        &self,
        system: &dyn System,
        version: DrbdVersion,
        _permit: ConnectPermit,
    ) -> Result<(), DrbdCommandError> {
        let operand = self.configured.connect_operand(self.peer);
        let words = [version.discard_words(), vec![operand.as_str()]].concat();
        drbdadm(system, &words)
    }
}

/// Runs a `drbdadm` that changes options or connections.
fn drbdadm(system: &dyn System, words: &[&str]) -> Result<(), DrbdCommandError> {
    run(system, &argv::change(words, CHANGE_TIMEOUT))
}

/// Runs a `drbdadm` that may take as long as a change of role.
fn slow_drbdadm(system: &dyn System, words: &[&str]) -> Result<(), DrbdCommandError> {
    run(system, &argv::change(words, ROLE_CHANGE_TIMEOUT))
}

/// Runs a command that changes something, and turns its failure into a [`DrbdCommandError`].
fn run(system: &dyn System, call: &Call) -> Result<(), DrbdCommandError> {
    command_error::check_output(call, &system.run(call)?)
}

/// The text of `/proc/drbd`. `None` if the file does not exist.
fn proc_drbd(system: &dyn Look) -> Result<Option<String>, DrbdError> {
    match system.read_text(PROC_DRBD) {
        Ok(text) => Ok(Some(text)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(DrbdError(format!("{PROC_DRBD}: {error}"))),
    }
}

/// The call of `drbdsetup` with these arguments.
fn query(words: &[&str]) -> Query {
    Query::new("drbdsetup", words.iter().copied()).with_time_limit(QUERY_TIMEOUT)
}

/// The standard output of a query.
fn run_query(system: &dyn Look, call: &Query) -> Result<String, DrbdError> {
    stdout_if_ok(call, system.query(call)?)
}

/// The standard output of a query that has succeeded. The error has the first lines of its stderr.
fn stdout_if_ok(call: &Call, output: Output) -> Result<String, DrbdError> {
    if output.is_success() {
        return Ok(output.stdout);
    }
    let mut text = messages::lines(&output.stderr);
    text.truncate(5);
    let (ended, text) = (output.status, text.join("; "));
    Err(DrbdError(format!("{call}: {ended}: {text}")))
}

fn not_understood(call: impl fmt::Display, what: &str) -> DrbdError {
    DrbdError(format!("{call}: the answer was not understood: {what}"))
}
