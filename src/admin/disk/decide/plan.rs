//! Turns a request into jobs, or says why it is refused.

use super::alike::check_groups;
use super::checks::{check_hosts, check_layout, unfinished};
use super::new_replica::volume_tasks;
use super::overlap::Overlap;
use super::relocate::Move;
use super::request::{DiskRequest, DiskWish};
use super::space::check_space;
use super::{add, cancel, conf_changes, domus, grow, rebuild, relocate, target};
use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::job::{DiskJob, DiskTask, DiskWork, Relocation};
use crate::admin::engine::decide::refusal::{refusal, unreachable, unseen_hosts};
use crate::admin::engine::decide::survey::{Survey, prefer};
use crate::core::drbd::DrbdVersion;
use crate::core::drbd::layout::{ResourceLayout, Site};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{HostName, ResourceName, join};
use crate::core::report::similar::did_you_mean;
use crate::core::report::size::Size;
use crate::msg;

#[derive(Debug, Default)]
pub(crate) struct DiskPlan {
    /// The disks of one domU follow each other.
    pub jobs: Vec<PlannedJob>,
    /// The disks that `ALL` leaves as they are.
    pub skipped: Vec<(ResourceName, Note)>,
    /// The hosts that a new disk does not need, and that have not answered.
    pub unseen_hosts: Vec<HostName>,
}

#[derive(Debug)]
pub(crate) struct PlannedJob {
    pub job: DiskJob,
    pub is_resumed: bool,
    pub volume_tasks: Vec<DiskTask>,
    pub file_changes: Vec<(HostName, FileChange)>,
    /// The unfinished jobs whose place it takes.
    pub replaced: Vec<DiskJob>,
}

struct DiskPlanner<'a> {
    request: &'a DiskRequest,
    survey: &'a Survey,
    /// The random number of this run.
    run: u32,
    plan: DiskPlan,
}

/// A new guest has one request for each of its disks.
pub(crate) fn plan(requests: &[DiskRequest], survey: &Survey, run: u32) -> CommandResult<DiskPlan> {
    let mut named = requests.iter().flat_map(|it| it.choices.hosts());
    if let Some(host) = named.find(|host| survey.find(host).is_none()) {
        return Err(Failure::new(
            Exit::Usage,
            msg!(
                "--vg or --address names {}, which is none of the hosts.",
                host
            ),
        ));
    }
    let mut plan = DiskPlan::default();
    for request in requests {
        let earlier_jobs = plan.jobs.len();
        let mut planner = DiskPlanner {
            request,
            survey,
            run,
            plan,
        };
        planner.resume_jobs()?;
        if planner.plan.jobs.len() == earlier_jobs || request.resource.is_none() {
            planner.add_new_jobs()?;
        }
        plan = planner.plan;
    }
    add_table_changes(&mut plan, survey).map_err(refusal)?;
    let tasks = Vec::from_iter(plan.jobs.iter().flat_map(|it| it.volume_tasks.clone()));
    check_space(&tasks, survey).map_err(refusal)?;
    Ok(plan)
}

/// Checks that the hosts answer without which the job cannot go on.
pub(crate) fn check_hosts_answer(job: &DiskJob, survey: &Survey) -> CommandResult<()> {
    // A tiebreaker follows a new size by itself.
    let is_needed = |site: &&Site| site.has_disks() || !matches!(job.work, DiskWork::Grow(_));
    for site in survey.needed_sites(job).into_iter().filter(is_needed) {
        if let Err(why) = survey.host(&site.host) {
            return Err(unreachable(relocate::with_ways_past(
                why, site, job, survey,
            )));
        }
    }
    match job.leaving_site() {
        Some(site) => relocate::check_old_host(job, &site.host, survey).map_err(unreachable),
        None => Ok(()),
    }
}

impl<'a> DiskPlanner<'a> {
    fn resume_jobs(&mut self) -> CommandResult<()> {
        for job in self.survey.jobs() {
            let mut job = relocate::with_valid_consent(job, self.survey);
            if !self.request.continues(&job) || self.corrects(&job)? {
                continue;
            }
            if self.survey.is_cancelled(&job) {
                return Err(refusal(unfinished(&job, self.survey)));
            }
            if let (DiskWork::Add(begun), DiskWish::Add { disk, .. }) =
                (&mut job.work, &self.request.wish)
            {
                // 0.6.0 saves none.
                begun.secret = disk.secret.clone();
            }
            if let DiskWork::Grow(_) = job.work {
                // A replica may have moved since.
                job.sites = self.named_disks()?[0].sites.clone();
            }
            // A domU may have been given the disk since, or its only host may have been away.
            self.survey.add_present_domus(&mut job);
            let others = self.all_jobs();
            target::avoid_port_of_dead_host(&mut job, &others, self.survey).map_err(refusal)?;
            self.add_consent(&mut job);
            job.run = self.run;
            job.is_watched = true;
            check_hosts_answer(&job, self.survey)?;
            check_groups(&job, self.survey).map_err(refusal)?;
            if let DiskWork::Grow(size) = job.work {
                grow::check_volumes(&job, size, self.survey).map_err(refusal)?;
            }
            if let Some(old) = job.leaving_site()
                && relocate::needs_consent(&job, &old.host, self.survey)
            {
                relocate::permit(&job, &old.host, self.survey).map_err(refusal)?;
            }
            // An interrupted `disk cancel` leaves both a move and the rebuild in its place.
            let mut twins = Vec::from_iter(self.other_jobs_on(&job).cloned());
            twins.retain(|it| it.follows == Some(job.id) || job.follows == Some(it.id));
            // What is in the way now may pass, as after a boot. The run waits for that.
            self.plan.jobs.push(PlannedJob {
                is_resumed: true,
                volume_tasks: self.volume_tasks(&job).unwrap_or_default(),
                file_changes: conf_changes(&job, self.survey).unwrap_or_default(),
                replaced: twins,
                job,
            });
        }
        // The domU with a single copy comes first.
        self.plan
            .jobs
            .sort_by_key(|it| !self.survey.has_begun(&it.job));
        Ok(())
    }

    /// The job records `--accept-old-data` only if it needs that.
    fn add_consent(&self, job: &mut DiskJob) {
        if let DiskWish::Move {
            from,
            accepts_old_data: true,
            ..
        } = &self.request.wish
            && relocate::needs_consent(job, from, self.survey)
            && let DiskWork::Move(relocation) = &mut job.work
        {
            relocation.accepts_old_data = true;
        }
    }

    /// Whether `--vg` or `--address` differs from the job's, so that a new job takes its place. That
    /// is refused once it has made a volume.
    fn corrects(&self, job: &DiskJob) -> CommandResult<bool> {
        let Some(other) = self.request.choices.other_choice_of(job) else {
            return Ok(false);
        };
        if !self.survey.has_begun(job) {
            return Ok(true);
        }
        let what = msg!(
            "The work on the disk {} has begun with {}.",
            job.resource,
            other
        );
        let finish = Advice::If(msg!("that is right"), job.command.clone());
        let advice = [finish].into_iter().chain(cancel::advice(job, self.survey));
        Err(refusal(Note::new(what, advice)))
    }

    fn add_new_jobs(&mut self) -> CommandResult<()> {
        let (request, survey) = (self.request, self.survey);
        if let (DiskWish::Add { hosts, disk }, Some(resource)) = (&request.wish, &request.resource)
        {
            self.plan.unseen_hosts = unseen_hosts(survey);
            let sites =
                add::choose_sites(resource, hosts, &request.choices, &self.all_jobs(), survey)
                    .map_err(refusal)?;
            return self.push(self.new_job(resource, sites, DiskWork::Add(disk.clone())));
        }

        let mut disks = self.named_disks()?;
        disks.retain(|disk| self.plan.jobs.iter().all(|it| it.job.resource != disk.name));
        disks.sort_by_cached_key(|disk| survey.domus_on(disk));
        let mut staying_domus = Vec::new();
        for disk in disks {
            match self.add_job_for(disk) {
                Err(failure) if request.resource.is_none() && failure.exit == Exit::Refused => {
                    self.plan
                        .skipped
                        .push((disk.name.clone(), failure.to_note()));
                    staying_domus.extend(survey.domus_on(disk));
                }
                result => result?,
            }
        }

        // A domU with its disks on different standbys could run on neither.
        let DiskPlan { jobs, skipped, .. } = &mut self.plan;
        jobs.retain(|planned| {
            let job = &planned.job;
            match job.domus.iter().find(|domu| staying_domus.contains(domu)) {
                Some(domu) if !planned.is_resumed && job.leaving_site().is_some() => {
                    let why = msg!("Another disk of {} cannot move.", domu);
                    skipped.push((job.resource.clone(), why.into()));
                    false
                }
                _ => true,
            }
        });
        Ok(())
    }

    /// The disk with the name, or those that `ALL` stands for.
    fn named_disks(&self) -> CommandResult<Vec<&'a ResourceLayout>> {
        let survey = self.survey;
        let mut disks = survey.disks();
        disks.retain(|disk| self.request.covers(&disk.name));
        let host = match &self.request.wish {
            DiskWish::Move { from: host, .. } | DiskWish::Rebuild(host) => host,
            _ => &survey.hosts[0].host,
        };
        let is_on_host = |disk: &&ResourceLayout| {
            disk.has_host(host)
                || survey.layout_on(host, &disk.name) == Some(disk)
                || self.old_copy(disk, host).is_some()
        };
        let Some(name) = &self.request.resource else {
            if self.request.disks_of_domu.is_some() {
                prefer(&mut disks, is_on_host);
            } else {
                disks.retain(is_on_host);
            }
            return Ok(disks);
        };
        prefer(&mut disks, is_on_host);
        if let DiskWish::Move { to: Some(to), .. } = &self.request.wish {
            prefer(&mut disks, |disk| disk.has_host(to));
        }
        Ok(vec![only_one(name, disks, survey)?])
    }

    /// What a host that was dead at the end of a move still has of the disk.
    fn old_copy(&self, disk: &ResourceLayout, host: &HostName) -> Option<Site> {
        let survey = self.survey;
        let former = survey.find(host).filter(|_| !disk.has_host(host))?;
        if let Some(own) = former.own_layout(&disk.name) {
            let successor = survey.successor_of(host, own)?;
            return own
                .site(host)
                .filter(|_| successor.sites == disk.sites)
                .cloned();
        }
        // It has left DRBD, by that move or by hand, and may still have the files of the domUs.
        let mut keepers = survey.answering(&disk.sites);
        let record = keepers.find_map(|it| it.former_replica(&disk.name, host))?;
        let mut jobs = former.jobs_on(&disk.name);
        let stale = jobs.find(|job| survey.is_stale(job, former));
        let site = stale.and_then(DiskJob::leaving_site);
        let without_volumes = Site {
            host: former.host.clone(),
            address: disk.sites.first()?.address,
            volumes: Vec::new(),
        };
        let site = site.filter(|it| it.host == former.host).cloned();
        (record.has_old_copy || stale.is_some()).then(|| site.unwrap_or(without_volumes))
    }

    fn add_job_for(&mut self, disk: &ResourceLayout) -> CommandResult<()> {
        let job = match &self.request.wish {
            DiskWish::Add { .. } => None,
            DiskWish::Grow(size) => self.job_to_grow(disk, *size)?,
            DiskWish::GrowBy(more) => self.job_to_grow_by(disk, *more)?,
            DiskWish::Move { from, to, .. } => {
                self.job_to_move(disk, from, to.as_ref()).map_err(refusal)?
            }
            DiskWish::Rebuild(host) => self.job_to_rebuild(disk, host).map_err(refusal)?,
        };
        let Some(mut job) = job else {
            return Ok(());
        };
        job.domus = self.survey.domus_on(disk);
        self.survey.add_present_domus(&mut job);
        job.former_replicas = self.survey.former_replicas(&job);
        self.add_consent(&mut job);
        self.push(job)
    }

    fn job_to_grow(&self, disk: &ResourceLayout, size: Size) -> CommandResult<Option<DiskJob>> {
        let job = self.new_job(&disk.name, disk.sites.clone(), DiskWork::Grow(size));
        // Its new volumes would be too small.
        if let Some(other) = self
            .other_jobs_on(&job)
            .find(|it| self.survey.has_begun(it))
        {
            return Err(refusal(unfinished(other, self.survey)));
        }
        check_layout(disk, self.survey).map_err(refusal)?;
        check_hosts_answer(&job, self.survey)?;
        let is_needed = grow::is_needed(disk, size, self.survey).map_err(refusal)?;
        let is_owed = self.survey.owes_verify(&job) || self.survey.has_unwatched_growing(&job);
        Ok((is_needed || is_owed).then_some(job))
    }

    fn job_to_grow_by(&self, disk: &ResourceLayout, more: Size) -> CommandResult<Option<DiskJob>> {
        let job = self.new_job(&disk.name, disk.sites.clone(), DiskWork::Grow(more));
        // It would be unclear to which size this adds.
        if let Some(other) = self.other_jobs_on(&job).find(|it| it.name() == job.name()) {
            return Err(refusal(unfinished(other, self.survey)));
        }
        check_layout(disk, self.survey).map_err(refusal)?;
        check_hosts_answer(&job, self.survey)?;
        let size = grow::size_with(disk, more, self.survey).map_err(refusal)?;
        Ok(self.job_to_grow(disk, size)?.map(|job| DiskJob {
            command: OwnCommand::GrowDisk(&disk.name, size).to_string(),
            grows_by: Some(more),
            ..job
        }))
    }

    fn job_to_move(
        &self,
        disk: &ResourceLayout,
        from: &HostName,
        to: Option<&HostName>,
    ) -> Result<Option<DiskJob>, Note> {
        let survey = self.survey;
        check_layout(disk, survey)?;
        let Some(from) = disk.site(from).filter(|site| site.has_disks()) else {
            return self.job_to_clean_up(disk, from, to);
        };
        let jobs = self.all_jobs();
        let to = match to {
            _ if self.keeps_joined_replica(disk, &from.host, to)? => None,
            Some(to) => Some(survey.host(to)?),
            None => target::choose_host(disk, &from.host, &jobs, survey)?,
        };
        let sites = target::choose_sites(disk, from, to, &self.request.choices, &jobs, survey)?;
        let relocation = Relocation::new(from.clone(), to.map_or(&from.host, |it| &it.host));
        let overlapping = DiskWork::Move(Relocation {
            fills_first: true,
            ..relocation.clone()
        });
        let mut job = self.new_job(&disk.name, sites, overlapping);
        if !Overlap::of(&job).is_some_and(|it| it.is_possible(survey)) {
            job.work = DiskWork::Move(relocation);
        }
        target::avoid_port_of_dead_host(&mut job, &jobs, survey)?;
        Ok(Some(job))
    }

    /// While an unfinished move has given the disk one replica more, that one makes up for a lost
    /// host. Any other move would leave it over, and is refused.
    fn keeps_joined_replica(
        &self,
        disk: &ResourceLayout,
        from: &HostName,
        to: Option<&HostName>,
    ) -> Result<bool, Note> {
        let survey = self.survey;
        for job in survey.jobs_on(&disk.name) {
            let Some(overlap) = Overlap::of(job).filter(|it| it.joining.has_sites_of(disk)) else {
                continue;
            };
            if survey.find(from).is_some() || to.is_some_and(|it| *it != overlap.new.host) {
                return Err(unfinished(job, survey));
            }
            return Ok(true);
        }
        Ok(false)
    }

    /// For a disk that is no longer on `from`. It may have moved on from `to` since.
    fn job_to_clean_up(
        &self,
        disk: &ResourceLayout,
        from: &HostName,
        to: Option<&HostName>,
    ) -> Result<Option<DiskJob>, Note> {
        let survey = self.survey;
        let typed = to.and_then(|to| disk.site(to));
        let Some(old) = self.old_copy(disk, from) else {
            let mut keepers = survey.answering(&disk.sites);
            let has_moved = keepers.any(|it| it.former_replica(&disk.name, from).is_some());
            match typed {
                Some(to) if !disk.has_host(from) => {
                    relocate::check_has_moved(&disk.name, from, survey.host(&to.host)?, survey)?
                }
                None if to.is_none() && has_moved => survey.host(from).map(drop)?,
                _ => return Err(no_replica(disk, from)),
            }
            return Ok(None);
        };
        let earlier = survey.layout_on(from, &disk.name);
        let mut sites = Vec::from_iter(disk.sites_with_disks());
        prefer(&mut sites, |site| Some(*site) == typed);
        prefer(&mut sites, |site| {
            earlier.is_none_or(|it| !it.has_host(&site.host))
        });
        let to = sites.last().ok_or_else(|| no_replica(disk, from))?;
        let relocation = Relocation {
            is_cleanup: true,
            ..Relocation::new(old, &to.host)
        };
        let work = DiskWork::Move(relocation);
        Ok(Some(self.new_job(&disk.name, disk.sites.clone(), work)))
    }

    fn job_to_rebuild(
        &self,
        disk: &ResourceLayout,
        host: &HostName,
    ) -> Result<Option<DiskJob>, Note> {
        let (target, site) = (self.survey.host(host)?, disk.site(host));
        let site = site.ok_or_else(|| no_replica(disk, host))?;
        let may_be_left = self.request.resource.is_none() || !site.has_disks();
        if may_be_left && target.has_brought_up(&disk.name, site) {
            return Ok(None);
        }
        check_layout(disk, self.survey)?;
        let work = DiskWork::Rebuild(site.host.clone());
        Ok(Some(self.new_job(&disk.name, disk.sites.clone(), work)))
    }

    fn new_job(&self, resource: &ResourceName, sites: Vec<Site>, work: DiskWork) -> DiskJob {
        let is_drbd9 = self
            .survey
            .answering(&sites)
            .any(|it| it.version == Some(DrbdVersion::V9));
        let id = self.run.wrapping_add(self.plan.jobs.len() as u32);
        DiskJob {
            has_spare_slot: is_drbd9 && !matches!(work, DiskWork::Grow(_)),
            run: self.run,
            sites,
            work,
            ..DiskJob::unsaved(resource, id, self.request.command.clone())
        }
    }

    /// The unfinished ones, and those of this plan.
    fn all_jobs(&self) -> Vec<&DiskJob> {
        let mut jobs = self.survey.jobs();
        jobs.extend(self.plan.jobs.iter().map(|it| &it.job));
        jobs
    }

    /// The unfinished jobs on the same disk.
    fn other_jobs_on(&self, job: &DiskJob) -> impl Iterator<Item = &'a DiskJob> {
        let shares_a_host =
            |other: &DiskJob| other.hosts().iter().any(|it| job.hosts().contains(it));
        let jobs = self.survey.jobs_on(&job.resource);
        jobs.filter(move |other| shares_a_host(other))
    }

    fn push(&mut self, job: DiskJob) -> CommandResult<()> {
        check_hosts_answer(&job, self.survey)?;
        let planned = self.checked(job).map_err(refusal)?;
        self.plan.jobs.push(planned);
        Ok(())
    }

    fn checked(&self, job: DiskJob) -> Result<PlannedJob, Note> {
        let survey = self.survey;
        if let Some(other) = self.other_jobs_on(&job).find(|it| it.is_exclusive()) {
            return Err(unfinished(other, survey));
        }
        check_hosts(&job, survey)?;
        check_groups(&job, survey)?;
        grow::check_keeps_owed_verify(&job, survey)?;
        match &job.work {
            DiskWork::Add(_) | DiskWork::Remove(_) => {}
            DiskWork::Grow(size) => grow::check_new_job(&job, *size, survey)?,
            DiskWork::Move(relocation) => {
                relocate::check_can_leave(Move::new(&job, relocation, survey))?;
            }
            DiskWork::Rebuild(host) => rebuild::check_can_begin(&job, host, survey)?,
        }
        let superseded = self.other_jobs_on(&job).filter(|it| job.supersedes(it));
        let mut replaced = Vec::from_iter(superseded.cloned());
        for host in survey.hosts_of(&job) {
            let own = host.jobs_on(&job.resource);
            replaced.extend(own.filter(|it| survey.is_stale(it, host)).cloned());
        }
        Ok(PlannedJob {
            is_resumed: false,
            volume_tasks: self.volume_tasks(&job)?,
            file_changes: conf_changes(&job, survey)?,
            replaced,
            job,
        })
    }

    fn volume_tasks(&self, job: &DiskJob) -> Result<Vec<DiskTask>, Note> {
        match job.work {
            DiskWork::Grow(size) => grow::extend_tasks(job, size, self.survey),
            _ => volume_tasks(job, self.survey),
        }
    }
}

pub(crate) fn only_disk_called<'a>(
    name: &ResourceName,
    survey: &'a Survey,
) -> CommandResult<&'a ResourceLayout> {
    let mut disks = survey.disks();
    disks.retain(|disk| disk.name == *name);
    prefer(&mut disks, |disk| disk.has_host(&survey.hosts[0].host));
    only_one(name, disks, survey)
}

fn only_one<'a>(
    name: &ResourceName,
    disks: Vec<&'a ResourceLayout>,
    survey: &Survey,
) -> CommandResult<&'a ResourceLayout> {
    match disks[..] {
        [] => Err(unknown_disk(name, survey)),
        [only] => Ok(only),
        _ => Err(refusal(
            msg!(
                "Several disks are called {}. Type this on a host of the one that you mean.",
                name
            )
            .into(),
        )),
    }
}

pub(crate) fn unknown_disk(name: &ResourceName, survey: &Survey) -> Failure {
    if let Some(Err(why)) = unseen_hosts(survey).first().map(|host| survey.host(host)) {
        return unreachable(why);
    }
    let its_disks = survey.disks_of_namesake(name);
    let names = Vec::from_iter(survey.disks().iter().map(|disk| &disk.name));
    let advice = if its_disks.is_empty() {
        did_you_mean(name.as_str(), &names).unwrap_or(OwnCommand::Disks.as_see())
    } else {
        Advice::Do(msg!(
            "The domU of that name has these: {}",
            join(its_disks, ", ")
        ))
    };
    Failure::of_note(
        Exit::Usage,
        Note::new(msg!("No host has a DRBD resource {}.", name), [advice]),
    )
}

fn no_replica(disk: &ResourceLayout, host: &HostName) -> Note {
    let hosts = disk.sites_with_disks().map(|site| &site.host);
    msg!(
        "{} has no replica of {}; these have: {}",
        host,
        disk.name,
        join(hosts, ", ")
    )
    .into()
}

fn add_table_changes(plan: &mut DiskPlan, survey: &Survey) -> Result<(), Note> {
    let mut moved = Vec::new();
    for planned in &mut plan.jobs {
        let job = &planned.job;
        if let DiskWork::Move(relocation) = &job.work {
            let changes = domus::table_changes(Move::new(job, relocation, survey), &moved)?;
            planned.file_changes.extend(changes);
            moved.push(&job.resource);
        }
    }
    Ok(())
}
