//! Gives the resync of a job the rate options of [`crate::core::disk::resync`], and takes them back
//! when the job ends. They are only in the kernel, so a boot or a `drbdadm adjust` does that too.

use super::inspect::read_drbd;
use super::steps::{change, query};
use crate::core::disk::conf_text::{Statement, statements};
use crate::core::disk::edit::FileText;
use crate::core::disk::job::DiskJob;
use crate::core::disk::resync::{RateOption, undecided_options};
use crate::core::drbd::DrbdVersion;
use crate::core::words::message::Message;
use crate::host::act::services::{delete, read, write};
use crate::host::observe::hostname;
use crate::system::System;

/// It has the names of the options that we have set.
fn mark(job: &DiskJob) -> String {
    format!("/run/xen-migrate/resync-rate-{}", job.resource)
}

pub(super) fn raise(system: &dyn System, job: &DiskJob) -> Result<(), Message> {
    let shown = query(system, "drbdsetup", &["show", job.resource.as_str()])?;
    let shown = statements(&shown).unwrap_or_default();
    let in_kernel = Vec::from_iter(shown.iter().flat_map(Statement::with_descendants));
    let mut options = undecided_in_drbd_conf(system, job)?;
    options.retain(|it| {
        !in_kernel
            .iter()
            .any(|set| it.decided_by.contains(&set.word(0)))
    });
    if options.is_empty() {
        return Ok(());
    }
    let names = Vec::from_iter(options.iter().map(|it| it.name));
    write(system, &mark(job), names.join(" ").as_bytes())?;
    let words = options
        .iter()
        .map(|it| format!("--{}={}", it.name, it.ours));
    set(system, job, &Vec::from_iter(words))
}

pub(super) fn restore(system: &dyn System, job: &DiskJob) -> Result<(), Message> {
    let Some(names) = read(system, &mark(job))? else {
        return Ok(());
    };
    let names = String::from_utf8_lossy(&names);
    // The operator may have taken an option into drbd.conf meanwhile.
    let mut options = undecided_in_drbd_conf(system, job)?;
    options.retain(|it| names.contains(it.name));
    if !options.is_empty() {
        let words = options
            .iter()
            .map(|it| format!("--{}={}", it.name, it.default));
        set(system, job, &Vec::from_iter(words))?;
    }
    delete(system, &mark(job))
}

fn undecided_in_drbd_conf(
    system: &dyn System,
    job: &DiskJob,
) -> Result<Vec<&'static RateOption>, Message> {
    let (_, conf) = read_drbd(system, &hostname::host(system)?)?;
    let Some(layout) = conf.resources.iter().find(|it| it.name == job.resource) else {
        return Ok(Vec::new());
    };
    let text = FileText::of_bytes(&read(system, &layout.file)?.unwrap_or_default());
    Ok(undecided_options(|name| {
        conf.common.contains_key(name) || text.option_of(&job.resource, name).is_some()
    }))
}

/// `drbdadm` would also reset the options that a migration or the operator has changed.
fn set(system: &dyn System, job: &DiskJob, options: &[String]) -> Result<(), Message> {
    let resource = job.resource.as_str();
    let run = |words: &[&str]| {
        let options = options.iter().map(String::as_str);
        let words = Vec::from_iter(words.iter().copied().chain(options));
        change(system, job, "drbdsetup", &words)
    };
    let site = job.site(&hostname::host(system)?);
    let volumes = site.iter().flat_map(|site| &site.volumes);
    if crate::drbd::major_version(system)? != Some(DrbdVersion::V9) {
        for volume in volumes {
            run(&["disk-options", &volume.minor.to_string()])?;
        }
        return Ok(());
    }
    let shown = query(system, "drbdsetup", &["show", resource])?;
    let shown = statements(&shown).unwrap_or_default();
    let mut peers = Vec::from_iter(shown.iter().flat_map(Statement::with_descendants));
    peers.retain(|it| it.word(0) == "_peer_node_id");
    for volume in volumes {
        for peer in &peers {
            let number = volume.number.to_string();
            run(&["peer-device-options", resource, peer.word(1), &number])?;
        }
    }
    Ok(())
}
