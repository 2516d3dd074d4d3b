//! Prints the plan of a command, and what has come of it.

use crate::admin::disk::decide::alike::remarks;
use crate::admin::disk::decide::domus::{disks_left_to_move, preview, without_config_on};
use crate::admin::disk::decide::left_volumes::{LeftVolume, LeftVolumes};
use crate::admin::disk::decide::overlap::Overlap;
use crate::admin::disk::decide::plan::{DiskPlan, PlannedJob};
use crate::admin::disk::decide::relocate::Move;
use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::job::{DiskImage, DiskJob, DiskStep, DiskWork, Relocation};
use crate::admin::engine::decide::snapshots::{effect_of_leaving, with_resource};
use crate::admin::engine::decide::survey::Survey;
use crate::admin::engine::serve::steps::COPIES_FOLDER;
use crate::core::drbd::Replica;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::core::report::size::{MIB, Size};
use crate::host::context::Context;
use crate::msg;
use crate::system::To;

pub(super) fn print_plan(context: Context<'_>, plan: &DiskPlan, survey: &Survey) {
    let moved = Vec::from_iter(plan.jobs.iter().map(|it| &it.job.resource));
    let mut said_of_domus = Vec::new();
    for planned in &plan.jobs {
        let job = &planned.job;
        context.out(headline(job, survey));
        if planned.is_resumed {
            context.out(msg!("  This goes on where it was interrupted."));
        }
        for replaced in &planned.replaced {
            context.out(msg!(
                "  This gives up what is left of: {}",
                replaced.command
            ));
        }
        print_volumes(context, planned, survey);
        for line in effect_on_snapshots(job, survey) {
            context.out(msg!("  {}", line));
        }
        print_files(context, &planned.file_changes);
        if let DiskWork::Move(relocation) = &job.work {
            for domu in &job.domus {
                for line in preview(domu, Move::new(job, relocation, survey), &moved) {
                    if !said_of_domus.contains(&line) {
                        context.out(msg!("  {}", line));
                        said_of_domus.push(line);
                    }
                }
            }
        }
        if let Some(old) = job.leaving_site().filter(|_| job.accepts_old_data()) {
            context.out(msg!(
                "  What only {} has of {} is lost.",
                old.host,
                job.resource
            ));
        }
        if let DiskWork::Grow(size) = job.work {
            print_risks_of_growing(context, job, size, survey);
        }
        if matches!(&job.work, DiskWork::Move(it) if it.is_reduction()) && job.sites.len() == 2 {
            context.out(msg!("  {}", effect_on_quorum(job, survey)));
        }
        if let Some(overlap) = Overlap::of(job).filter(|it| it.has_old_host(survey)) {
            context.out(msg!(
                "  {} keeps its replica until {} has all of the data.",
                overlap.old.host,
                overlap.new.host
            ));
        } else if matches!(&job.work, DiskWork::Move(it) if it.new_host().is_some())
            && survey
                .needed_staying_sites(job)
                .iter()
                .filter(|it| it.has_disks())
                .count()
                == 1
        {
            context.out(msg!(
                "  Until the resync has ended, {} has only one good copy.",
                job.resource
            ));
        }
    }
    let mut changes = plan.jobs.iter().flat_map(|it| &it.file_changes);
    if changes.any(|(_, change)| !change.before.is_empty()) {
        context.out(msg!(
            "A copy of each changed file stays in {}/.",
            COPIES_FOLDER
        ));
    }
    warn_of_unseen_hosts(context, plan);
    for (resource, why) in &plan.skipped {
        let what = msg!("{} is left out: {}", resource, why.what);
        context.print_with_advice(To::Err, &what, &why.advice);
    }
}

/// The volumes of a guest's new disks. Their files in drbd.conf are the same as ever.
pub(crate) fn print_new_disks(context: Context<'_>, plan: &DiskPlan, survey: &Survey) {
    if plan.jobs.iter().any(|it| it.is_resumed) {
        context.out(msg!("  This goes on where it was interrupted."));
    }
    for planned in &plan.jobs {
        print_volumes(context, planned, survey);
    }
    warn_of_unseen_hosts(context, plan);
}

fn warn_of_unseen_hosts(context: Context<'_>, plan: &DiskPlan) {
    for host in &plan.unseen_hosts {
        context.warn(msg!(
            "Warning: {} does not answer, so it may have the same name, minor or port.",
            host
        ));
    }
}

fn effect_on_snapshots(job: &DiskJob, survey: &Survey) -> Vec<Message> {
    let resource = &job.resource;
    match &job.work {
        DiskWork::Add(_) | DiskWork::Remove(_) => Vec::new(),
        DiskWork::Grow(_) if with_resource(survey, resource).is_empty() => Vec::new(),
        DiskWork::Grow(_) => vec![msg!(
            "Its snapshots stay. A rollback to one of them leaves the added space as it is."
        )],
        DiskWork::Move(relocation) => effect_of_leaving(survey, resource, &relocation.from.host),
        DiskWork::Rebuild(host) => effect_of_leaving(survey, resource, host),
    }
}

fn effect_on_quorum(job: &DiskJob, survey: &Survey) -> Message {
    let hosts = survey.answering(&job.sites);
    let mut layouts = hosts.filter_map(|it| it.own_layout(&job.resource));
    if layouts.any(|it| it.quorum.is_some()) {
        return msg!(
            "With two replicas, {} loses its quorum when either host fails. Its domU then freezes, and cannot be failed over. Add a tiebreaker, or turn the quorum off.",
            job.resource
        );
    }
    msg!("Two replicas remain, which is too few for a quorum.")
}

fn print_risks_of_growing(context: Context<'_>, job: &DiskJob, size: Size, survey: &Survey) {
    let resource = &job.resource;
    if !survey.is_in_use(job) {
        context.out(msg!("  No domU uses {}.", resource));
        let mut others = survey.disks_of_namesake(resource);
        others.retain(|name| *name != resource);
        if !others.is_empty() {
            let others = msg!("The domU of that name has these: {}", join(others, ", "));
            context.out(msg!("  {}", others));
        }
    }
    let is_needed = size_of_first_volume(job, survey) < Some(size);
    let mut replicas = survey.replicas(&job.sites, resource);
    if replicas.any(Replica::is_resync_target) {
        let what = msg!(
            "A resync of {} is running. Until it has ended, the standby cannot take over.",
            resource
        );
        context.out(msg!("  {}", what));
    } else if is_needed {
        context.out(msg!(
            "  The added space is zeroed first, so the standby can take over meanwhile."
        ));
    }
    if survey.owes_verify(job) || survey.has_unwatched_growing(job) {
        context.out(msg!(
            "  A host may have attached {} while it grew, so the replicas are compared too.",
            resource
        ));
    }
}

fn size_of_first_volume(job: &DiskJob, survey: &Survey) -> Option<Size> {
    survey.device_size(&job.sites, job.sites.first()?.volumes.first()?.number)
}

fn headline(job: &DiskJob, survey: &Survey) -> Message {
    let resource = &job.resource;
    match &job.work {
        DiskWork::Add(disk) => match &disk.image {
            Some(image) => msg!(
                "Add {} with {}, from {} on {}:",
                resource,
                disk.size,
                image.path,
                job.sites[0].host
            ),
            None => msg!("Add {} with {}, filled with zeros:", resource, disk.size),
        },
        DiskWork::Grow(size) => match size_of_first_volume(job, survey).filter(|it| it < size) {
            Some(now) => {
                // As `--size +MORE` counts it.
                let more = Size(size.0 - now.0 / MIB * MIB);
                msg!("Grow {} by {} to {}:", resource, more, size)
            }
            None => msg!("Grow {} to {}:", resource, size),
        },
        DiskWork::Move(it) if it.is_cleanup => msg!(
            "Take the old copy of {} on {} out of DRBD:",
            resource,
            it.from.host
        ),
        DiskWork::Move(it) if it.is_reduction() => msg!(
            "Give up the replica of {} on {}, since no other host can take it:",
            resource,
            it.from.host
        ),
        DiskWork::Move(it) if survey.find(&it.from.host).is_none() => msg!(
            "Replace the replica of {} on {}, which does not answer, by one on {}:",
            resource,
            it.from.host,
            it.to
        ),
        DiskWork::Move(Relocation { from, to, .. }) => msg!(
            "Move the replica of {} from {} to {}:",
            resource,
            from.host,
            to
        ),
        DiskWork::Rebuild(host) => msg!("Rebuild the replica of {} on {}:", resource, host),
        DiskWork::Remove(domu) => msg!("Remove {}:", domu),
    }
}

fn print_volumes(context: Context<'_>, planned: &PlannedJob, survey: &Survey) {
    for (host, step) in &planned.volume_tasks {
        print_volume_step(context, host, step, survey);
    }
    print_conversion(context, planned.job.image());
    for remark in remarks(&planned.job, survey) {
        context.out(msg!("  {}", remark));
    }
}

/// Says so if the image's header decides what the disk gets.
pub(crate) fn print_conversion(context: Context<'_>, image: Option<&DiskImage>) {
    if let Some(image) = image.filter(|it| it.format.driver().is_some()) {
        context.out(msg!("  {} is converted from {}.", image.path, image.format));
    }
}

pub(super) fn print_volume_step(
    context: Context<'_>,
    host: &HostName,
    step: &DiskStep,
    survey: &Survey,
) {
    context.out(match step {
        DiskStep::CreateVolume(name, size) => {
            msg!("  {}: create the volume {} with {}", host, name, size)
        }
        DiskStep::ExtendOntoZeros(name, size) => {
            let volume = survey.find(host).and_then(|it| it.volume(name));
            let more = Size(size.0.saturating_sub(volume.map_or(0, |it| it.size.0)));
            msg!(
                "  {}: extend the volume {} by {} to {}",
                host,
                name,
                more,
                size
            )
        }
        DiskStep::LeaveBehind(name) => msg!("  {}: keep the old {} under another name", host, name),
        DiskStep::DeleteVolume(name) => msg!("  {}: delete the volume {}", host, name),
        _ => return,
    });
}

/// A change that is the same on several hosts is shown once.
pub(crate) fn print_files(context: Context<'_>, changes: &[(HostName, FileChange)]) {
    let changes = changes.iter();
    let shown = Vec::from_iter(changes.map(|(host, it)| (host, (&it.path, it.difference()))));
    for change @ (path, lines) in unique(shown.iter().map(|(_, change)| change)) {
        let hosts = shown
            .iter()
            .filter(|(_, other)| other == change)
            .map(|(host, _)| host);
        context.out(msg!("  {}: {}", join(hosts, ", "), path));
        for line in lines {
            context.console.say(To::Out, &format!("    {line}"));
        }
    }
}

pub(super) fn history_details(job: &DiskJob) -> String {
    match &job.work {
        DiskWork::Add(disk) => format!("DRBD {}, {}", job.resource, disk.size),
        DiskWork::Grow(size) => format!("DRBD {}, {size}", job.resource),
        DiskWork::Move(_) | DiskWork::Rebuild(_) | DiskWork::Remove(_) => {
            format!("DRBD {}", job.resource)
        }
    }
}

pub(super) fn print_result(context: Context<'_>, job: &DiskJob, survey: &Survey) {
    let resource = &job.resource;
    if let DiskWork::Grow(size) = job.work {
        let size = size_of_first_volume(job, survey).unwrap_or(size);
        if !survey.is_in_use(job) {
            return context.out(msg!("{} now has {}.", resource, size));
        }
        return context.out(msg!(
            "{} now has {}. In the guest, grow the partition and the file system.",
            resource,
            size
        ));
    }
    let mut good = Vec::from_iter(survey.answering(&job.sites));
    good.retain(|host| host.is_up_to_date(resource));
    context.out(msg!(
        "{} is UpToDate on {}.",
        resource,
        join(good.iter().map(|it| &it.host), ", ")
    ));
    if let DiskWork::Add(_) = job.work {
        print_how_to_use(context, job);
    }
}

/// The first host of a new disk is taken for the home of its domU.
fn print_how_to_use(context: Context<'_>, job: &DiskJob) {
    let (resource, home) = (&job.resource, &job.sites[0].host);
    let say = |line: String| context.console.say(To::Out, &line);
    context.out(msg!(
        "For a new domU, put this into its config, in /etc/xen/drbd-auto/ on {}:",
        home
    ));
    say(format!("  disk = [ \"drbd:{resource},xvda,w\" ]"));
    let start = format!("xen-migrate start DOMU && {}", OwnCommand::InitWrite);
    context.out(msg!("  {}", Advice::Then(start).on(home).to_message()));
    context.out(msg!(
        "For a further disk, add this to the list in the config at the domU's home, with a device name that is free:"
    ));
    say(format!("  \"drbd:{resource},xvdb,w\""));
    let restart = "xen-migrate restart DOMU".to_string();
    context.out(msg!("  {}", Advice::Then(restart).to_message()));
}

/// Prints what the operator still has to do.
pub(super) fn print_what_is_left(context: Context<'_>, plan: &DiskPlan, survey: &Survey) {
    let mut notes = Vec::new();
    for PlannedJob { job, .. } in &plan.jobs {
        if let DiskWork::Move(relocation) = &job.work {
            notes.extend(notes_after_move(job, relocation, survey));
        }
        notes
            .extend(missing_setup(job, survey).map(|it| Advice::Then(it.to_string()).to_message()));
    }
    let mut left = LeftVolumes::of(survey).left_behind;
    left.retain(|volume| plan.jobs.iter().any(|it| volume.job_id == Some(it.job.id)));
    print_left_volumes(context, &left);
    for note in unique(notes) {
        context.out(note);
    }
    // The new standby may lack a kernel, a bridge or memory.
    if plan.jobs.iter().any(|it| it.job.leaving_site().is_some()) {
        context.out(Advice::Then(OwnCommand::StatusOfFleet.to_string()).to_message());
    }
    if !plan.skipped.is_empty() {
        let names = join(plan.skipped.iter().map(|(name, _)| name), ", ");
        context.err(msg!(
            "These were left out, for the reasons above: {}",
            names
        ));
    }
}

fn notes_after_move(job: &DiskJob, relocation: &Relocation, survey: &Survey) -> Vec<Message> {
    let from = &relocation.from.host;
    let to = &job.site(&relocation.to).unwrap_or(&job.sites[0]).host;
    let (old, mut notes) = (survey.find(from), Vec::new());
    let is_set_up = missing_setup(job, survey).is_none() && !relocation.is_cleanup;
    let disks_left = |domu: &DomuName| {
        let staying = survey.answering(job.staying_sites());
        unique(staying.flat_map(|host| disks_left_to_move(domu, to, host)))
    };
    for domu in without_config_on(to, job, survey) {
        if is_set_up && disks_left(domu).is_empty() {
            notes.push(msg!(
                "Warning: {} has not got the config of {}, so it cannot take over yet.",
                to,
                domu
            ));
        }
    }
    for domu in &job.domus {
        let left = disks_left(domu);
        if !left.is_empty() && !relocation.is_cleanup {
            notes.push(msg!(
                "{} can run on neither {} nor {} until these have moved too: {}",
                domu,
                from,
                to,
                join(left, ", ")
            ));
        } else if old.is_some_and(|host| host.kept_domus.contains(domu)) {
            notes.push(msg!("{} belongs on {}. Give it another home.", domu, from));
        } else if let Some(host) = old {
            let files = host.configs_of(domu).flat_map(|it| it.files());
            for path in files.filter(|path| path.starts_with("/etc/")) {
                notes.push(msg!("{} can no longer run on {}. Move {} to {}, or remove it if that host has the config.", domu, from, path, to));
            }
        }
    }
    for host in survey.absent_hosts(job) {
        notes.push(Advice::If(msg!("{} is up again", host), job.command.clone()).to_message());
    }
    notes
}

fn missing_setup(job: &DiskJob, survey: &Survey) -> Option<OwnCommand<'static>> {
    let new = Vec::from_iter(survey.answering(job.new_sites()));
    if survey.hosts.iter().any(|it| it.is_in_cluster) && new.iter().any(|it| !it.is_in_cluster) {
        return Some(OwnCommand::SetupCluster);
    }
    new.iter()
        .any(|it| !it.has_migration_key)
        .then_some(OwnCommand::SetupAll)
}

pub(super) fn print_left_volumes(context: Context<'_>, volumes: &[LeftVolume]) {
    for left in volumes {
        let size = left.bytes.map_or("?".to_string(), |size| size.to_string());
        let what = msg!("Left behind on {}: {} ({})", left.host, left.volume, size);
        let condition = if left.may_be_newer {
            msg!("you do not need its data, which may be the newest")
        } else {
            msg!("you no longer need it")
        };
        let advice = Advice::If(condition, left.command.clone()).on(&left.host);
        context.print_with_advice(To::Out, &what, &[advice]);
    }
}
