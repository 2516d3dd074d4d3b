//! `xen-migrate create`: makes a guest from an image, or as a clone of another guest.
//!
//! 1. [`template`] works out the config and the disks, and [`choose_hosts`] finds the hosts.
//! 2. The plan is printed, and the operator is asked.
//! 3. The temporary sources of data are made: a snapshot of a clone's original, and the *seed*,
//!    which is the image from which cloud-init reads `--user-data`.
//! 4. One job for each disk is saved on the hosts. The disks are made and filled, and the temporary
//!    sources are deleted.
//! 5. The home gets the config and the entry in its table, and the guest is started or marked as
//!    stopped.
//! 6. The jobs end.
//!
//! The saved jobs hold all that the command has decided, including the hosts and the config. So
//! after an interruption, the same command finishes the work from any host. It does not choose the
//! hosts again, so it does not matter how much memory they have free by then.
//!
//! Two lists of hosts appear here. `GuestDisk::hosts` begins with the home. A job's `sites` begin
//! with the host that reads the data and writes it to the new disk, which may be a standby.

use super::config::try_config;
use super::tasks::{do_tasks, print_tasks};
use super::template::{self, DiskSource, Template};
use super::{choose_hosts, new_disks};
use crate::admin::disk::decide::checks;
use crate::admin::disk::decide::plan::DiskPlan;
use crate::admin::disk::request::{choices_of, examine_image, replica_hosts};
use crate::admin::disk::{dry_run, output, work};
use crate::admin::engine::command::{HostSearch, is_agreed};
use crate::admin::engine::decide::guest::SurveyedGuest;
use crate::admin::engine::decide::job::{
    DiskImage, DiskJob, DiskStep, DiskTask, GuestDisk, ImageFormat,
};
use crate::admin::engine::decide::refusal::refusal;
use crate::admin::engine::failure::{refused, unchanged};
use crate::admin::engine::guest_orders::unfinished;
use crate::admin::engine::hosts::{AdminHosts, Shown};
use crate::admin::engine::order::{AdminOrder, GuestOrder};
use crate::admin::engine::serve::guest::seed_path;
use crate::admin::guest::decide::new_guest::{
    check_name_is_free, home_tasks, jobs_for, label_for, may_meet_original,
};
use crate::admin::snapshot;
use crate::admin::snapshot::decide::usable;
use crate::cli::disk::ImageContent;
use crate::cli::guests::CreateArgs;
use crate::core::config::plain_text::FileText;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::stored::domu_record::{self, StopMark};
use crate::core::stored::history::Operation;
use crate::core::stored::state_file::Moment;
use crate::host::context::Context;
use crate::host::store::history::{self, HistoryRecorder};
use crate::msg;
use crate::peer::printable;
use crate::system::{To, quoted};

pub(crate) fn run(context: Context<'_>, args: &CreateArgs) -> CommandResult {
    let search = HostSearch {
        named: &replica_hosts(&args.on)?,
        ..HostSearch::for_domus(args.how.program.as_ref())
    };
    search.run(context, &command_line(args, &args.on), |hosts| {
        create(hosts, args)
    })
}

/// The command as it can be typed again on any host. A job saves it, and a later run goes on with
/// that job only if its own command is the same.
pub(super) fn command_line(args: &CreateArgs, on: &[HostName]) -> String {
    let options = [
        ("image", args.image.clone()),
        ("from", args.from.as_ref().map(ToString::to_string)),
        ("snapshot", args.snapshot.as_ref().map(ToString::to_string)),
        ("size", args.size.map(|it| it.exactly())),
        ("memory", args.resources.memory.map(|it| it.exactly())),
        ("vcpus", args.resources.vcpus.map(|it| it.to_string())),
        ("bridge", args.bridge.clone()),
        ("type", args.guest_type.clone()),
        ("user-data", args.user_data.clone()),
        ("on", (!on.is_empty()).then(|| join(on, ","))),
    ];
    let mut command = format!("xen-migrate create {}", args.domu);
    for (option, value) in options {
        command.extend(value.map(|it| format!(" --{option} {}", quoted(&it))));
    }
    command += &args.content.options();
    if args.no_start {
        command += " --no-start";
    }
    command + &choices_of(&args.place).options()
}

fn create(hosts: &mut AdminHosts<'_>, args: &CreateArgs) -> CommandResult {
    let context = hosts.context;
    let domu = &args.domu;

    let (mut plan, template) = checked_plan(hosts, args).map_err(unchanged)?;
    // All jobs have the same hosts, config and command, so the first one stands for all.
    let first = plan.jobs.first().map(|it| it.job.clone());
    let guest = first.as_ref().and_then(DiskJob::guest_disk);
    let Some((job, guest)) = first.as_ref().zip(guest) else {
        return Err(refused(msg!("{} has no disk on DRBD.", domu)));
    };
    let config = guest.config.clone().unwrap_or_default();
    let is_kept_off = !args.no_start
        && may_share_network_with_original(hosts, args, guest, &config).map_err(unchanged)?;
    print_plan(hosts, args, &plan, guest, template.as_ref()).map_err(unchanged)?;
    if is_kept_off {
        context.out(msg!(
            "It is not started: it has the same fixed IP addresses and cron jobs as its original, and may share a network with it."
        ));
    }
    if !is_agreed(context, args.how.consent, true)? {
        return Ok(Exit::Done);
    }

    // Even a small guest takes dozens of orders, and an ssh login takes longer than most of them.
    hosts.share_connections(&guest.hosts);
    let begun = template
        .map_or(Ok(()), |it| add_images(hosts, args, &it, &mut plan))
        .and_then(|()| work::begin(hosts, &plan));
    if let Err(failure) = begun {
        if jobs_for(domu, &hosts.survey).is_empty() {
            // No job was saved, so nothing needs the seed or the temporary snapshot. If deleting
            // them fails, `snapshot --list` shows the snapshot, and the next `create` of this guest
            // deletes it.
            let _ = delete_sources(hosts, args, &job.sites[0].host);
        }
        return Err(failure);
    }
    let history =
        HistoryRecorder::begin(context, Operation::Create, domu).with_target(&guest.hosts[0]);
    let started = new_disks::fill(hosts, &mut plan)
        .and_then(|()| delete_sources(hosts, args, &job.sites[0].host))
        .and_then(|()| write_and_start(hosts, guest, &config, args.no_start || is_kept_off))
        .and_then(|started| new_disks::end(hosts, &plan).map(|()| started));
    let remove = OwnCommand::Remove(domu).as_fix_if(msg!("it is no longer wanted"));
    history.end_with(match started {
        Ok(Exit::Done) => Ok(Exit::Done),
        Ok(_) => {
            let start = OwnCommand::Start(domu).as_fix_if(msg!("it can go on"));
            Err(failed(msg!("{} was created, but not started.", domu))
                .with_advice(start)
                .with_advice(remove))
        }
        Err(failure) => Err(unfinished(&failure, domu, &job.command).with_advice(remove)),
    })
}

/// Plans a new guest, or goes on with the saved jobs of an interrupted run. In that case there is
/// no template, because the jobs have all that it had.
fn checked_plan(
    hosts: &AdminHosts<'_>,
    args: &CreateArgs,
) -> CommandResult<(DiskPlan, Option<Template>)> {
    let survey = &hosts.survey;
    let begun = jobs_for(&args.domu, survey);
    if let Some(job) = begun.first() {
        // The saved command has the chosen hosts in `--on`, even if the operator has named none. So
        // they are filled in before the two commands are compared.
        let chosen = job.guest_disk().map_or(&args.on, |it| &it.hosts);
        if !chosen.starts_with(&args.on) || command_line(args, chosen) != job.command {
            return Err(refusal(checks::unfinished(job, survey)));
        }
        return Ok((new_disks::plan_to_resume(hosts, &begun)?, None));
    }

    check_name_is_free(&args.domu, survey).map_err(refusal)?;
    let template = template::read(hosts, args)?;
    let (plan, risks) = choose_hosts::place(hosts, args, &template)?;

    dry_run::rehearse_plan(hosts, &plan)?;
    // The seed is made once as a trial, so that a host without the tool for it is found before
    // anything has changed.
    for (planned, (_, source)) in plan.jobs.iter().zip(&template.disks) {
        if let DiskSource::Seed(user_data) = source {
            make_seed(hosts, &planned.job, &args.domu, user_data)?;
            let delete = AdminOrder::Guest(GuestOrder::DeleteSeed(args.domu.clone()));
            hosts
                .order(&planned.job.sites[0].host, &delete)
                .map_err(refused)?;
        }
    }
    for risk in risks {
        hosts.context.warn(msg!("Warning: {}", risk));
    }
    Ok((plan, Some(template)))
}

/// Whether the new guest is a clone that may share a network with its original. Such a clone is not
/// started, because both have the same fixed IP addresses and cron jobs.
fn may_share_network_with_original(
    hosts: &AdminHosts<'_>,
    args: &CreateArgs,
    guest: &GuestDisk,
    config: &FileText,
) -> CommandResult<bool> {
    let Some(original) = &args.from else {
        return Ok(false);
    };
    let clone = try_config(hosts, &guest.hosts[0], &args.domu, config)?.config;
    let original = SurveyedGuest::of(original, &hosts.survey);
    Ok(may_meet_original(&clone, args.bridge.as_deref(), &original))
}

fn print_plan(
    hosts: &AdminHosts<'_>,
    args: &CreateArgs,
    plan: &DiskPlan,
    guest: &GuestDisk,
    template: Option<&Template>,
) -> CommandResult<()> {
    let context = hosts.context;
    let config = &guest.config.clone().unwrap_or_default();
    let tasks =
        home_tasks(&args.domu, config, None, &guest.hosts, &hosts.survey).map_err(refusal)?;
    let reader = plan.jobs.first().map(|it| &it.job.sites[0].host);
    let source = match (&args.image, reader.filter(|it| *it != hosts.us())) {
        (Some(path), Some(reader)) => Some(format!("{reader}:{path}")),
        (Some(path), None) => Some(path.clone()),
        (None, _) => args.from.as_ref().map(ToString::to_string),
    };
    context.out(msg!(
        "Create {} from {}, with the home {} and the standby {}:",
        args.domu,
        source.unwrap_or_default(),
        guest.hosts[0],
        join(&guest.hosts[1..], ", ")
    ));
    output::print_new_disks(context, plan, &hosts.survey);
    for (_, source) in template.iter().flat_map(|it| &it.disks) {
        if let DiskSource::Image(image) = source {
            output::print_conversion(context, Some(image));
        }
    }
    let is_config = |(_, step): &DiskTask| matches!(step, DiskStep::WriteRecord(..));
    let (configs, tables) = tasks.split_at(tasks.partition_point(is_config));
    print_tasks(hosts, configs);
    // Only these settings are printed, because the rest of a clone's config may have passwords.
    for key in ["type", "memory", "vcpus", "vif", "disk"] {
        if let Some(value) = config.setting(key) {
            let value = printable(&String::from_utf8_lossy(value));
            context
                .console
                .say(To::Out, &format!("    {key} = {value}"));
        }
    }
    print_tasks(hosts, tables);
    Ok(())
}

/// Makes the temporary sources of data, and gives each job the image that its disk is filled from.
/// The original of a clone gets a temporary snapshot, unless `--snapshot` names an existing one.
fn add_images(
    hosts: &mut AdminHosts<'_>,
    args: &CreateArgs,
    template: &Template,
    plan: &mut DiskPlan,
) -> CommandResult<()> {
    if let (Some(original), None) = (&args.from, &args.snapshot) {
        // An interrupted run may have left a snapshot with this label.
        snapshot::delete::without_asking(hosts, original, Some(&label_for(&args.domu)))?;
        snapshot::take::without_asking(hosts, original, &label_for(&args.domu))?;
    }
    for (planned, (_, source)) in plan.jobs.iter_mut().zip(&template.disks) {
        let job = &mut planned.job;
        job.set_guest_image(Some(match source {
            DiskSource::Image(image) => image.clone(),
            DiskSource::Snapshot(resource, _) => {
                snapshot_image(hosts, args, resource, &job.sites[0].host)?
            }
            DiskSource::Seed(user_data) => make_seed(hosts, job, &args.domu, user_data)?,
        }));
    }
    Ok(())
}

/// The LVM volume on `host` that holds `resource` in the original's snapshot, described as an image
/// to copy from.
fn snapshot_image(
    hosts: &AdminHosts<'_>,
    args: &CreateArgs,
    resource: &ResourceName,
    host: &HostName,
) -> CommandResult<DiskImage> {
    let label = args.snapshot.clone().unwrap_or(label_for(&args.domu));
    let original = args.from.as_ref().unwrap_or(&args.domu);
    let found = usable(&hosts.survey, original, Some(&label)).map_err(refusal)?;
    let mut copies = found.copies_on(host);
    let Some(copy) = copies.find(|it| it.disk.resource == *resource) else {
        return Err(refused(msg!("{} has no snapshot of {}.", host, resource)));
    };
    Ok(DiskImage {
        path: copy.volume.name.path(),
        size: copy.disk.size,
        version: None,
        format: ImageFormat::Snapshot,
        sector_size: None,
    })
}

/// Has the first host of the job make the seed, since that host reads the image.
fn make_seed(
    hosts: &AdminHosts<'_>,
    job: &DiskJob,
    domu: &DomuName,
    user_data: &FileText,
) -> CommandResult<DiskImage> {
    let host = &job.sites[0].host;
    let order = AdminOrder::Guest(GuestOrder::MakeSeed(
        domu.clone(),
        user_data.clone(),
        job.id,
    ));
    hosts.order(host, &order).map_err(refused)?;
    examine_image(&seed_path(domu), ImageContent::default(), host, hosts)
}

/// Deletes what [`add_images`] has made: the seed on `host`, and the temporary snapshot. A snapshot
/// that the operator has named has another label, and stays.
fn delete_sources(
    hosts: &mut AdminHosts<'_>,
    args: &CreateArgs,
    host: &HostName,
) -> CommandResult<()> {
    if args.user_data.is_some() {
        let order = AdminOrder::Guest(GuestOrder::DeleteSeed(args.domu.clone()));
        hosts.tell(host, &order)?;
    }
    match &args.from {
        Some(original) => {
            snapshot::delete::without_asking(hosts, original, Some(&label_for(&args.domu)))
        }
        None => Ok(()),
    }
}

/// Gives the home the config and the entry, and then starts the guest or keeps it off. Returns the
/// exit code of that `start` or `stop`.
fn write_and_start(
    hosts: &mut AdminHosts<'_>,
    guest: &GuestDisk,
    config: &FileText,
    stays_off: bool,
) -> CommandResult {
    let domu = &guest.domu;
    let home = &guest.hosts[0];
    hosts.refresh(&guest.hosts, true)?;
    check_has_its_disks(hosts, domu, config, home)?;
    let stop = stays_off.then(|| stop_mark(hosts, domu));
    let tasks = home_tasks(domu, config, stop, &guest.hosts, &hosts.survey).map_err(refusal)?;
    do_tasks(hosts, domu, &tasks)?;
    // Since an earlier run, the operator may have started the guest, or given it another home.
    let present = SurveyedGuest::of(domu, &hosts.survey);
    let home = present.keeper().map_or(home, |(keeper, _)| keeper.name);
    if stays_off && present.runner().is_some() {
        return Ok(Exit::Done);
    }
    if !stays_off {
        return hosts.run_verb(home, "start", domu, Shown::All);
    }
    // The guest does not run, but `stop` also sends the stop mark to the standbys. Only its
    // warnings are shown, because it would say that the domU was stopped already.
    let exit = hosts.run_verb(home, "stop", domu, Shown::Warnings)?;
    if exit == Exit::Done {
        let start = OwnCommand::Start(domu);
        let stopped = msg!("{} is stopped, and stays off until: {}", domu, start);
        hosts.context.out(stopped);
    }
    Ok(exit)
}

/// The *stop mark*: the record that the guest is off on purpose, so that no boot starts it. The
/// newest mark counts, so this one has to supersede any that the hosts have for this name.
fn stop_mark(hosts: &AdminHosts<'_>, domu: &DomuName) -> StopMark {
    let marks = hosts
        .survey
        .views_of(domu)
        .filter_map(|it| it.records.mark.as_ref());
    let by = history::requester(hosts.context).unwrap_or(hosts.us().to_string());
    let is_off = true;
    let now = Moment::from(hosts.context.system.now());
    StopMark::superseding(domu_record::newest(marks), is_off, now, &by, None)
}

/// Refuses to write a config that names a disk whose job is gone. `disk cancel` may have taken that
/// disk away between two runs, and another disk may have got its name since. If the home has the
/// config already, it is not written again, so there is nothing to check.
fn check_has_its_disks(
    hosts: &AdminHosts<'_>,
    domu: &DomuName,
    config: &FileText,
    home: &HostName,
) -> CommandResult<()> {
    let survey = &hosts.survey;
    let present = survey.find(home).and_then(|it| it.recorded_config(domu));
    if present.is_some() {
        return Ok(());
    }
    let jobs = jobs_for(domu, survey);
    for item in config.items("disk") {
        let item = String::from_utf8_lossy(item);
        let Some(disk) = item.strip_prefix("drbd:") else {
            continue;
        };
        let name = disk.split(',').next().unwrap_or_default();
        if jobs.iter().all(|job| job.resource != *name) {
            let again = Advice::Do(msg!("Remove {}, and create it anew.", domu));
            return Err(failed(msg!("Its disk {} was given up.", name)).with_advice(again));
        }
    }
    Ok(())
}
