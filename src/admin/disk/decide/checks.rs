//! What every job must pass before it begins or goes on, whatever its work.

use super::cancel;
use super::new_replica::check_source;
use super::next_step;
use super::plan::check_hosts_answer;
use super::relocate::{needs_consent, with_valid_consent};
use crate::admin::engine::decide::job::{DiskJob, DiskWork, clashing_job};
use crate::admin::engine::decide::survey::{HostDisks, Survey};
use crate::core::drbd::Replica;
use crate::core::drbd::layout::{ResourceLayout, Site};
use crate::core::drbd::policies::AFTER_SB;
use crate::core::drbd::terms::ALGORITHMS;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::msg;

/// Checks that an existing disk is of the kind that this verb knows.
pub(super) fn check_layout(layout: &ResourceLayout, survey: &Survey) -> Result<(), Note> {
    let name = &layout.name;
    if !layout.is_plain || layout.sites.len() < 2 {
        return Err(msg!("{} must be changed by hand: it needs internal metadata, and for each host a section with its name and address.", name).into());
    }
    if layout.file.starts_with("/var/lib/linstor.d/") {
        return Err(msg!("{} belongs to LINSTOR.", name).into());
    }
    if survey
        .configs_on(layout)
        .iter()
        .any(|config| config.shared_resources.contains(name))
    {
        return Err(msg!(
            "{} is a shared resource, which must be changed by hand.",
            name
        )
        .into());
    }
    for host in survey.answering(&layout.sites) {
        if host
            .own_layout(name)
            .is_some_and(|own| own.sites != layout.sites)
        {
            let what = msg!(
                "The hosts of {} do not agree on its hosts, addresses or volumes.",
                name
            );
            return Err(Note::new(
                what,
                [Advice::See(format!("drbdadm dump {name}")).on(&host.host)],
            ));
        }
    }
    Ok(())
}

/// Checks that the hosts could connect in the end.
pub(super) fn check_hosts(job: &DiskJob, survey: &Survey) -> Result<(), Note> {
    for host in survey.answering(&job.sites) {
        if host.version.is_none() {
            return Err(msg!(
                "{} needs DRBD 8.4, or DRBD 9 without the mode for 8.4.",
                host.host
            )
            .into());
        }
    }
    for new in job.new_sites() {
        let host = survey.host(&new.host)?;
        let own = host.own_layout(&job.resource);
        if own.is_some_and(|own| own.sites == job.sites) {
            continue;
        }
        check_is_free(job, new, host)?;
        if let Some(other) = clashing_job(job, &host.host, &host.jobs) {
            return Err(unfinished(other, survey));
        }
        let others = survey.needed_sites(job).into_iter();
        for other in others.filter(|site| site.host != new.host) {
            check_are_alike(host, survey.host(&other.host)?)?;
            let (own, theirs) = (new.address.ip(), other.address.ip());
            if own == theirs || own.is_ipv4() != theirs.is_ipv4() {
                return Err(msg!(
                    "DRBD cannot connect {} to {}. Choose others with --address.",
                    own,
                    theirs
                )
                .into());
            }
        }
    }
    Ok(())
}

fn check_is_free(job: &DiskJob, site: &Site, host: &HostDisks) -> Result<(), Note> {
    let used = host.used();
    let is_namesake =
        |layout: &ResourceLayout| !job.staying_sites().all(|it| layout.has_host(&it.host));
    if used.names.contains(job.resource.as_str())
        || host.any_layout(&job.resource).is_some_and(is_namesake)
    {
        return Err(msg!("{} has another DRBD resource {}.", host.host, job.resource).into());
    }
    // With another minor there, a config with `phy:` would give the domU somebody else's disk.
    if let Some(volume) = site
        .volumes
        .iter()
        .find(|it| used.minors.contains(&it.minor))
    {
        return Err(msg!(
            "{} needs the minor {}, which is in use on {}.",
            job.resource,
            volume.minor,
            host.host
        )
        .into());
    }
    if used.ports.contains(&site.address.port()) {
        return Err(msg!(
            "{} needs the port {}, which is in use on {}.",
            job.resource,
            site.address.port(),
            host.host
        )
        .into());
    }
    Ok(())
}

/// Checks that a saved job has a next step, and that nothing is known to stop it after that one.
pub(crate) fn check_can_go_on(job: &DiskJob, survey: &Survey) -> Result<(), Note> {
    next_step(job, survey)?;
    match job.work {
        DiskWork::Move(_) => check_source(job, survey, Replica::may_be_newest),
        // A comparison that is under way is seen to its end.
        _ if survey.is_verifying(job) => Ok(()),
        _ => check_nothing_differs(job, survey),
    }
}

pub(crate) fn check_nothing_differs(job: &DiskJob, survey: &Survey) -> Result<(), Note> {
    let resource = &job.resource;
    let replicas = survey.replicas(&job.sites, resource);
    let mut peers = replicas.flat_map(|it| &it.peers);
    if matches!(job.work, DiskWork::Grow(_)) && peers.any(|peer| peer.differing_kib() > 0) {
        let text = msg!("The replicas of {} differ.", resource);
        let hint = msg!("That may be the new space, if DRBD has added it at a reconnect.");
        let see = OwnCommand::StatusOfFleet.as_see();
        return Err(Note::new(msg!("{}\n{}", text, hint), [see]));
    }
    Ok(())
}

pub(super) fn how_to_finish(job: &DiskJob, survey: &Survey) -> Advice {
    let finish = Advice::Fix(job.command.clone());
    if check_hosts_answer(job, survey).is_err() {
        return finish.when(msg!("it can go on"));
    }
    let job = with_valid_consent(job, survey);
    match job.leaving_site() {
        Some(old) if needs_consent(&job, &old.host, survey) => {
            Advice::accept_old_data(&job.command, &old.host)
        }
        _ if check_can_go_on(&job, survey).is_err() => finish.when(msg!("it can go on")),
        _ => finish,
    }
}

pub(crate) fn unfinished(job: &DiskJob, survey: &Survey) -> Note {
    if survey.is_cancelled(job) {
        let what = msg!(
            "The work on the disk {} was given up while a host was away.",
            job.resource
        );
        return Note::new(what, [Advice::repeat_cancel(&job.resource)]);
    }
    let finish = how_to_finish(job, survey);
    Note::new(
        msg!("The work on the disk {} is not finished.", job.resource),
        [finish].into_iter().chain(cancel::advice(job, survey)),
    )
}

fn check_are_alike(new: &HostDisks, other: &HostDisks) -> Result<(), Note> {
    if new.version != other.version {
        return Err(msg!(
            "{} and {} have different versions of DRBD.",
            new.host,
            other.host
        )
        .into());
    }
    let others = [
        "shared-secret",
        "protocol",
        "allow-two-primaries",
        "fencing",
        "quorum",
    ];
    // Their paths may differ.
    let handlers = ["fence-peer", "after-resync-target"];
    for option in ALGORITHMS
        .into_iter()
        .chain(AFTER_SB)
        .chain(others)
        .chain(handlers)
    {
        let (own, theirs) = (new.conf.common.get(option), other.conf.common.get(option));
        if own.is_some() != theirs.is_some() || (own != theirs && !handlers.contains(&option)) {
            return Err(msg!(
                "{} and {} differ in {}. Give them the same section common in drbd.conf.",
                new.host,
                other.host,
                option
            )
            .into());
        }
    }
    Ok(())
}
