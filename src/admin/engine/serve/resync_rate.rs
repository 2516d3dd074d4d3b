//! Gives the resync of a job the rate options of [`crate::core::drbd::rate_options`], and takes them back
//! when the job ends. They are only in the kernel, so a boot or a `drbdadm adjust` does that too.
//! A migration resets `max-buffers`, which only slows the rest of the resync.

use super::inspect::{busy_domus, read_drbd};
use super::steps::change;
use crate::admin::engine::decide::job::DiskJob;
use crate::core::config::plain_text::FileText;
use crate::core::drbd::conf_text::{Statement, statements};
use crate::core::drbd::rate_options::{RateOption, undecided_options};
use crate::core::drbd::{ConfiguredVolume, DrbdVersion};
use crate::core::report::message::Message;
use crate::core::report::names::ResourceName;
use crate::host::act::services::{delete, read, write};
use crate::host::observe::hostname;
use crate::host::programs::query;
use crate::system::System;

/// It has the names of the options that we have set.
fn mark(job: &DiskJob) -> String {
    format!("/run/xen-migrate/resync-rate-{}", job.resource)
}

pub(super) fn raise(system: &dyn System, job: &DiskJob) -> Result<(), Message> {
    let shown = query(system, "drbdsetup", &["show", job.resource.as_str()])?;
    let shown = statements(&shown).unwrap_or_default();
    let mut options = undecided_in_drbd_conf(system, job)?;
    options.retain(|it| {
        it.decided_by
            .iter()
            .all(|name| named(&shown, name).is_empty())
    });
    if options.is_empty() {
        return Ok(());
    }
    // An earlier run may have set others, which are still to be taken back.
    let mut names = read(system, &mark(job))?.unwrap_or_default();
    for option in &options {
        names.extend(format!(" {}", option.name).bytes());
    }
    write(system, &mark(job), &names)?;
    set(system, job, &shown, &options, |it| it.ours)
}

pub(super) fn restore(system: &dyn System, job: &DiskJob) -> Result<(), Message> {
    let Some(names) = read(system, &mark(job))? else {
        return Ok(());
    };
    let names = String::from_utf8_lossy(&names);
    let shown = query(system, "drbdsetup", &["show", job.resource.as_str()])?;
    let shown = statements(&shown).unwrap_or_default();
    // The operator may have taken an option into drbd.conf meanwhile.
    let mut options = undecided_in_drbd_conf(system, job)?;
    options.retain(|it| names.contains(it.name) && !named(&shown, it.name).is_empty());
    set(system, job, &shown, &options, |it| it.default)?;
    delete(system, &mark(job))
}

fn undecided_in_drbd_conf(system: &dyn System, job: &DiskJob) -> Result<Vec<RateOption>, Message> {
    let (drbd, conf) = read_drbd(system, &hostname::host(system)?)?;
    let Some(layout) = conf.resources.iter().find(|it| it.name == job.resource) else {
        return Ok(Vec::new());
    };
    let text = FileText::of_bytes(&read(system, &layout.file)?.unwrap_or_default());
    Ok(undecided_options(drbd.major_version, |name| {
        conf.common.contains_key(name) || text.option_of(&job.resource, name).is_some()
    }))
}

/// The statements of `drbdsetup show` that begin with this word. It leaves out the defaults.
fn named<'s, 'a>(shown: &'s [Statement<'a>], word: &str) -> Vec<&'s Statement<'a>> {
    shown.iter().flat_map(|it| it.all_named(word)).collect()
}

/// `drbdadm` would also reset the options that a migration or the operator has changed.
fn set(
    system: &dyn System,
    job: &DiskJob,
    shown: &[Statement<'_>],
    options: &[RateOption],
    value_of: fn(&RateOption) -> &'static str,
) -> Result<(), Message> {
    let us = hostname::host(system)?;
    let is_drbd9 = crate::drbd::major_version(system)? == Some(DrbdVersion::V9);
    let volumes = job.site(&us).map_or(&[][..], |site| &site.volumes);
    for section in ["disk", "net"] {
        let own = options.iter().filter(|it| it.section == section);
        let flags = Vec::from_iter(own.map(|it| format!("--{}={}", it.name, value_of(it))));
        // `net-options` sends the peer our `allow-two-primaries`, which could undo a migration's.
        let is_net = section == "net";
        if flags.is_empty() || (is_net && !busy_domus(system, &us, &job.domus)?.is_empty()) {
            continue;
        }
        let commands = match (is_drbd9, is_net) {
            (true, _) => commands_for_peers(&job.resource, shown, volumes, is_net),
            (false, true) => Vec::from_iter(command_for_connection(shown)),
            (false, false) => Vec::from_iter(
                volumes
                    .iter()
                    .map(|it| format!("disk-options {}", it.minor)),
            ),
        };
        for command in commands {
            let words = command.split(' ').chain(flags.iter().map(String::as_str));
            change(system, job, "drbdsetup", &Vec::from_iter(words))?;
        }
    }
    Ok(())
}

/// DRBD 9 has the options for each peer, and those of a disk also for each volume.
fn commands_for_peers(
    resource: &ResourceName,
    shown: &[Statement<'_>],
    volumes: &[ConfiguredVolume],
    is_net: bool,
) -> Vec<String> {
    let mut commands = Vec::new();
    for peer in named(shown, "_peer_node_id").iter().map(|it| it.word(1)) {
        if is_net {
            commands.push(format!("net-options {resource} {peer}"));
            continue;
        }
        for volume in volumes {
            commands.push(format!(
                "peer-device-options {resource} {peer} {}",
                volume.number
            ));
        }
    }
    commands
}

/// DRBD 8.4 knows its connection by both addresses. `None`: it is StandAlone.
fn command_for_connection(shown: &[Statement<'_>]) -> Option<String> {
    let address_of = |end| {
        let section = *named(shown, end).first()?;
        let address = *named(&section.inner, "address").first()?;
        Some(format!("{}:{}", address.word(1), address.word(2)))
    };
    let (own, other) = (address_of("_this_host")?, address_of("_remote_host")?);
    Some(format!("net-options {own} {other}"))
}
