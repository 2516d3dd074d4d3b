//! Reads the command line into a [`DiskRequest`].

use crate::admin::disk::decide::add::copied_image;
use crate::admin::disk::decide::alike::USUAL_SECTOR_SIZE;
use crate::admin::disk::decide::choose::Choices;
use crate::admin::disk::decide::request::{DiskRequest, DiskWish};
use crate::admin::engine::decide::job::{AddedDisk, DiskImage};
use crate::admin::engine::decide::refusal::unreachable;
use crate::admin::engine::decide::survey::{HostDisks, Survey};
use crate::admin::engine::failure::refused;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::{AdminAnswer, AdminOrder};
use crate::cli::disk::{
    DiskAddArgs, DiskArgument, DiskConsent, DiskVerb, ImageContent, NewSize, ReplicaPlace,
};
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{HostName, join};
use crate::core::report::similar::did_you_mean;
use crate::core::report::size::{MIB, Size};
use crate::msg;
use crate::system::quoted;

pub(super) fn consent(verb: &DiskVerb) -> DiskConsent {
    match verb {
        DiskVerb::Add(DiskAddArgs { consent, .. })
        | DiskVerb::Grow { consent, .. }
        | DiskVerb::Move { consent, .. }
        | DiskVerb::Cancel { consent, .. }
        | DiskVerb::Remove { consent, .. }
        | DiskVerb::Rebuild { consent, .. } => *consent,
    }
}

pub(super) fn named_hosts(verb: &DiskVerb) -> CommandResult<Vec<HostName>> {
    let hosts = match verb {
        DiskVerb::Add(add) => return replica_hosts(&add.on),
        DiskVerb::Grow { .. } | DiskVerb::Cancel { .. } | DiskVerb::Remove { .. } => Vec::new(),
        DiskVerb::Move { from, to, .. } => [from].into_iter().chain(to).cloned().collect(),
        DiskVerb::Rebuild { on, .. } => vec![on.clone()],
    };
    distinct_names(hosts)
}

/// The hosts of `--on`. It is empty if they are left to the command.
pub(crate) fn replica_hosts(on: &[HostName]) -> CommandResult<Vec<HostName>> {
    if !matches!(on.len(), 0 | 2 | 3) {
        let why = msg!("--on needs two or three hosts, with commas between them.");
        return Err(Failure::new(Exit::Usage, why));
    }
    distinct_names(on.to_vec())
}

fn distinct_names(hosts: Vec<HostName>) -> CommandResult<Vec<HostName>> {
    let wrong = |why| Err(Failure::new(Exit::Usage, why));
    for (position, host) in hosts.iter().enumerate() {
        if hosts[..position].contains(host) {
            return wrong(msg!("host {} is listed twice", host));
        }
        if host.is_address() {
            return wrong(msg!(
                "{} is an address, and drbd.conf needs the host's name.",
                host
            ));
        }
    }
    Ok(hosts)
}

/// The command as it can be typed again on any host.
pub(super) fn command_line(verb: &DiskVerb, us: &HostName) -> String {
    let word_of = |which: &DiskArgument| match &which.0 {
        Some(name) => name.to_string(),
        None => "ALL".to_string(),
    };
    let words = match verb {
        DiskVerb::Add(add) => {
            let mut words = format!("add {}", add.name);
            words.extend(add.size.map(|size| format!(" --size {}", size.exactly())));
            words += &match &add.domu {
                Some(domu) => format!(" --for {domu}"),
                None => format!(" --on {}", join(with_image_first(add, us), ",")),
            };
            if let Some(path) = &add.image {
                words += &format!(" --image {}{}", quoted(path), add.content.options());
            }
            words
        }
        DiskVerb::Grow { name, size, .. } => match size {
            NewSize::Whole(size) => format!("grow {name} --size {}", size.exactly()),
            NewSize::More(size) => format!("grow {name} --size +{}", size.exactly()),
        },
        DiskVerb::Move {
            which,
            from,
            to,
            only_disk,
            ..
        } => {
            let only = if *only_disk { " --only-disk" } else { "" };
            let to = to
                .as_ref()
                .map_or(String::new(), |to| format!(" --to {to}"));
            format!("move {} --from {from}{to}{only}", word_of(which))
        }
        DiskVerb::Cancel { which, .. } => format!("cancel {}", word_of(which)),
        DiskVerb::Remove { name, .. } => format!("remove {name}"),
        DiskVerb::Rebuild { which, on, .. } => format!("rebuild {} --on {on}", word_of(which)),
    };
    format!("xen-migrate disk {words}{}", choices(verb).options())
}

fn with_image_first(add: &DiskAddArgs, us: &HostName) -> Vec<HostName> {
    let mut hosts = add.on.clone();
    if add.image.is_some() {
        hosts.sort_by_key(|host| host != us);
    }
    hosts
}

fn choices(verb: &DiskVerb) -> Choices {
    match verb {
        DiskVerb::Add(DiskAddArgs { place, .. }) | DiskVerb::Move { place, .. } => {
            choices_of(place)
        }
        _ => Choices::default(),
    }
}

pub(crate) fn choices_of(place: &ReplicaPlace) -> Choices {
    Choices {
        groups: place.vg.clone(),
        addresses: place.address.clone(),
    }
}

/// For the commands that become jobs.
pub(super) fn read(verb: &DiskVerb, hosts: &AdminHosts<'_>) -> CommandResult<DiskRequest> {
    check_named_hosts(verb, hosts)?;
    let (survey, mut disks) = (&hosts.survey, Vec::new());
    let (mut resource, wish) = match verb.clone() {
        DiskVerb::Add(add) => (Some(add.name.clone()), wish_to_add(&add, hosts)?),
        DiskVerb::Grow { name, size, .. } => match size {
            NewSize::Whole(size) => (Some(name), DiskWish::Grow(size)),
            NewSize::More(size) => (Some(name), DiskWish::GrowBy(size)),
        },
        DiskVerb::Move {
            which,
            only_disk,
            from,
            to,
            accept_old_data: accepts_old_data,
            ..
        } => {
            if let Some(name) = which.0.as_ref().filter(|_| !only_disk) {
                disks = survey.disks_to_move(name, &from);
            }
            let wish = DiskWish::Move {
                from,
                to,
                accepts_old_data,
            };
            (which.0, wish)
        }
        DiskVerb::Rebuild { which, on, .. } => {
            if let Some(name) = &which.0 {
                disks = survey.disks_to_rebuild(name);
            }
            (which.0, DiskWish::Rebuild(on))
        }
        DiskVerb::Cancel { .. } | DiskVerb::Remove { .. } => {
            return Err(refused(AdminAnswer::unexpected()));
        }
    };
    let mut disks_of_domu = None;
    if !disks.is_empty() && disks != resource.as_slice() {
        (resource, disks_of_domu) = (None, Some(disks));
    }
    Ok(DiskRequest {
        resource,
        disks_of_domu,
        wish,
        choices: choices(verb),
        command: command_line(verb, hosts.us()),
    })
}

/// All must answer, but for a known host that a replica is to leave.
fn check_named_hosts(verb: &DiskVerb, hosts: &AdminHosts<'_>) -> CommandResult<()> {
    let survey = &hosts.survey;
    for host in named_hosts(verb)? {
        let is_left = matches!(verb, DiskVerb::Move { from, .. } if *from == host);
        if !is_left || !known_hosts(survey).contains(&host) {
            named_host(&host, survey)?;
        }
    }
    Ok(())
}

fn known_hosts(survey: &Survey) -> Vec<HostName> {
    survey
        .hosts
        .iter()
        .flat_map(|it| it.peers.clone())
        .collect()
}

/// A host of the command line, which has to answer. Its name may be mistyped.
pub(crate) fn named_host<'a>(host: &HostName, survey: &'a Survey) -> CommandResult<&'a HostDisks> {
    survey.host(host).map_err(|mut why| {
        let known = known_hosts(survey);
        if !known.contains(host) {
            why.advice.extend(did_you_mean(host.as_str(), &known));
        }
        unreachable(why)
    })
}

fn wish_to_add(add: &DiskAddArgs, hosts: &AdminHosts<'_>) -> CommandResult<DiskWish> {
    // An unfinished job has chosen the host of the image already.
    let begun = hosts.survey.jobs_on(&add.name).next();
    let first = begun.and_then(|job| job.sites.first());
    let on = with_image_first(add, first.map_or(hosts.us(), |site| &site.host));
    let mut disk = AddedDisk {
        size: add.size.unwrap_or(Size(MIB)),
        image: None,
        secret: Some(crate::drbd::new_secret(hosts.context.system)),
        guest: None,
    };
    if let Some(path) = &add.image {
        let copied = begun.and_then(|job| copied_image(job, &hosts.survey));
        let image = match copied.filter(|image| image.path == *path) {
            Some(copied) => {
                check_copy_is_current(copied, add.content, &on[0], hosts)?;
                copied.clone()
            }
            None if begun.is_some() => examine_image(path, add.content, &on[0], hosts)?,
            None => examine_named_image(path, add.content, &on, hosts)?,
        };
        disk.size = size_to_hold(path, image.size, add.size)?;
        disk.image = Some(image);
    }
    Ok(DiskWish::Add { hosts: on, disk })
}

/// The size of a disk that gets data of this size.
pub(crate) fn size_to_hold(source: &str, data: Size, wanted: Option<Size>) -> CommandResult<Size> {
    if wanted.is_some_and(|wanted| wanted < data) {
        return Err(refused(msg!(
            "{} needs a --size of at least {}.",
            source,
            data.exactly()
        )));
    }
    Ok(wanted.unwrap_or(Size(MIB)).max(data))
}

/// An image that is gone is no longer needed. Another one in its place is what the operator means.
fn check_copy_is_current(
    copied: &DiskImage,
    content: ImageContent,
    host: &HostName,
    hosts: &AdminHosts<'_>,
) -> CommandResult<()> {
    let is_current = match examine_image(&copied.path, content, host, hosts) {
        Ok(image) => image.is_same_as(copied),
        // These are the words of `stat`, which are all that a host sends.
        Err(failure) => {
            let why = failure.text().english();
            why.contains("cannot stat") && why.contains("No such file")
        }
    };
    if !is_current {
        return Err(refused(msg!(
            "{} may have changed since it was copied. Choose another name for the new data, or rename the image to finish with the old.",
            copied.path
        )));
    }
    Ok(())
}

/// The host that reads the image for a new disk on the hosts `on`. That is this one, if it can be.
pub(crate) fn image_reader<'a>(on: &'a [HostName], hosts: &'a AdminHosts<'_>) -> &'a HostName {
    let other = on.first().filter(|_| !on.contains(hosts.us()));
    other.unwrap_or(hosts.us())
}

/// The image as its [`image_reader`] has it. If this host has another there, the operator may mean that.
pub(crate) fn examine_named_image(
    path: &str,
    content: ImageContent,
    on: &[HostName],
    hosts: &AdminHosts<'_>,
) -> CommandResult<DiskImage> {
    let reader = image_reader(on, hosts);
    let image = examine_image(path, content, reader, hosts)?;
    if reader != hosts.us()
        && let Ok(own) = examine_image(path, content, hosts.us(), hosts)
        && (own.size, own.format) != (image.size, image.format)
    {
        return Err(refused(msg!(
            "{} is another image on {}, which would read it. Copy this one there, or type the command there.",
            path,
            reader
        )));
    }
    Ok(image)
}

pub(crate) fn examine_image(
    path: &str,
    content: ImageContent,
    host: &HostName,
    hosts: &AdminHosts<'_>,
) -> CommandResult<DiskImage> {
    let order = match content.format {
        Some(format) => AdminOrder::ExamineImageAs(path.to_string(), format),
        None => AdminOrder::ExamineImage(path.to_string()),
    };
    let answer = hosts.order(host, &order);
    let AdminAnswer::Image {
        size,
        resolved_path,
        version,
        format,
        sector_size,
    } = answer.map_err(refused)?
    else {
        return Err(refused(AdminAnswer::unexpected()));
    };
    // On a shared resource, another host can use it too.
    for user in &hosts.survey.hosts {
        let is_the_image =
            |used: &String| used == path || (user.host == *host && *used == resolved_path);
        if user.paths_in_use.iter().any(is_the_image) {
            return Err(refused(msg!("A domU on {} is using {}.", user.host, path)));
        }
    }
    Ok(DiskImage {
        path: path.to_string(),
        size,
        version,
        format,
        sector_size: content
            .sector_size
            .or(sector_size)
            .or(Some(USUAL_SECTOR_SIZE)),
    })
}
