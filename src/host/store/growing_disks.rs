//! Stores whether the replicas of a disk have to be compared after `disk grow`.
//!
//! If DRBD attaches a volume that was extended, drbd-utils move its metadata. That shifts the
//! bitmap, so the next resync may miss blocks. Nobody tells us of an attach, so the file has what
//! one would change: the id of the boot, and drbd-utils' record of the volume's size.

use crate::core::inventory::{HostProblem, ProblemKind, UnfinishedDisk};
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::core::stored::former_replica::FormerReplica;
use crate::core::view::verify_is_owed;
use crate::host::store::disk_jobs;
use crate::host::store::json_file::{JsonFile, owners};
use crate::system::{Look, System};
use serde::{Deserialize, Serialize};

pub(crate) const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// These files are not in the record, because backup scripts look for them.
const FOLDER: &str = "/var/lib/xen-migrate/growing";

#[derive(Serialize, Deserialize)]
struct GrowingDisk {
    /// The command that ends the growing.
    command: String,
    minor: u32,
    /// `None`: the verify is owed, whatever is seen now.
    seen: Option<SignsOfAttach>,
}

#[derive(PartialEq, Serialize, Deserialize)]
struct SignsOfAttach {
    boot: String,
    #[serde(rename = "size_note")]
    last_known_size: String,
}

impl SignsOfAttach {
    fn read(system: &dyn Look, minor: u32) -> SignsOfAttach {
        let text = |path: &str| system.read_text_or_empty(path);
        SignsOfAttach {
            boot: text(BOOT_ID),
            last_known_size: text(&format!("/var/lib/drbd/drbd-minor-{minor}.lkbd")),
        }
    }
}

/// [`problems`] reports a damaged one, as an owed verify.
fn record(resource: &ResourceName) -> JsonFile<GrowingDisk> {
    JsonFile::at(format!("{FOLDER}/{resource}.json"))
}

pub(crate) fn is_growing(system: &dyn Look, resource: &ResourceName) -> bool {
    !matches!(record(resource).read(system), Ok(None))
}

/// The command that makes the verify, if one is owed. With a damaged file it is.
pub(crate) fn owed_verify(system: &dyn Look, resource: &ResourceName) -> Option<String> {
    let Ok(disk) = record(resource).read(system) else {
        return Some(OwnCommand::Disks.to_string());
    };
    let disk = disk?;
    (disk.seen != Some(SignsOfAttach::read(system, disk.minor))).then_some(disk.command)
}

/// Saves that a verify is owed, or else that the next attach will make it so.
pub(crate) fn save(
    system: &dyn System,
    resource: &ResourceName,
    minor: u32,
    command: String,
    is_owed: bool,
) -> Result<(), Message> {
    let disk = GrowingDisk {
        command,
        minor,
        seen: (!is_owed).then(|| SignsOfAttach::read(system, minor)),
    };
    record(resource).save(system, &disk)
}

/// For a replica that is made anew, which wipes out the signs of an attach.
pub(crate) fn keep_debt(
    system: &dyn System,
    resource: &ResourceName,
    minor: u32,
) -> Result<(), Message> {
    match owed_verify(system, resource) {
        Some(command) => save(system, resource, minor, command, true),
        None => remove(system, resource),
    }
}

pub(crate) fn remove(system: &dyn System, resource: &ResourceName) -> Result<(), Message> {
    if !is_growing(system, resource) {
        return Ok(());
    }
    record(resource).remove(system)
}

/// The owed verifies that have outlived their job. Nothing is compared with an old copy.
pub(crate) fn problems(system: &dyn System, old_copies: &[FormerReplica]) -> Vec<HostProblem> {
    let mut problems = Vec::new();
    for resource in owners(system, FOLDER, ".json") {
        if old_copies.iter().any(|it| it.resource == resource) {
            continue;
        }
        let job = disk_jobs::read::<UnfinishedDisk>(system, &format!("grow-{resource}"));
        if let Some(command) = owed_verify(system, &resource).filter(|_| job.is_none()) {
            let (what, fix) = (verify_is_owed(&resource), Advice::Fix(command));
            problems.push(HostProblem::new(ProblemKind::VerifyOwed, what, Some(fix)));
        }
    }
    problems
}
