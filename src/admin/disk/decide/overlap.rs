//! The time in which a disk has both the old and the new replica of a move. The new one joins with a
//! node id of its own, so each other replica needs a spare slot in its bitmap.
//!
//! No host connects to the new one before all have it in drbd.conf. So by the time it could run a
//! domU, each start asks it.

use super::checks::check_hosts;
use super::new_replica::{
    await_resync, change_to_copy, check_source, conf_has_changed, connect_tasks, has_final_conf,
};
use super::permit::has_given_up;
use super::relocate::{check_old_host, permit};
use super::removal::Removal;
use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::job::{
    DiskJob, DiskStep, DiskTask, DiskWork, NextStep, Relocation,
};
use crate::admin::engine::decide::survey::{HostDisks, Survey};
use crate::core::config::plain_text::FileText;
use crate::core::drbd::Replica;
use crate::core::drbd::layout::Site;
use crate::core::drbd::links::DrbdLink;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::HostName;
use crate::msg;

pub(crate) struct Overlap<'a> {
    job: &'a DiskJob,
    pub old: &'a Site,
    pub new: &'a Site,
    /// The rebuild of the new replica, on a disk that has all hosts.
    pub joining: DiskJob,
    /// The move that gives the new replica up again.
    way_back: DiskJob,
}

impl<'a> Overlap<'a> {
    /// `None` unless the job is a move that fills first.
    pub(crate) fn of(job: &'a DiskJob) -> Option<Overlap<'a>> {
        let joining = job.joining()?;
        let old = job.leaving_site()?;
        let new = job.new_sites().next()?;
        let way_back = DiskJob {
            sites: joining.staying_sites().cloned().collect(),
            work: DiskWork::Move(Relocation::new(new.clone(), &new.host)),
            ..job.clone()
        };
        Some(Overlap {
            job,
            old,
            new,
            joining,
            way_back,
        })
    }

    /// Any replica may become the source, so all must be equal. With a quorum, the hosts would count
    /// different voters until the last one has the new drbd.conf.
    pub(super) fn is_possible(&self, survey: &Survey) -> bool {
        let resource = &self.job.resource;
        let is_sound = |replica: &Replica| {
            replica
                .peers
                .iter()
                .all(|it| (it.is_client() || it.is_in_sync()) && it.differing_kib() == 0)
        };
        let is_fit = |site: &Site| {
            let Some(host) = survey.find(&site.host) else {
                return false;
            };
            let layout = host.own_layout(resource);
            let is_source = layout.is_some_and(|it| it.quorum.is_none())
                && host.replica(resource).is_some_and(is_sound);
            host.bitmap_slots.is_some() && (is_source || site == self.new)
        };
        self.joining.sites.iter().all(is_fit)
            && !survey.owes_verify(&self.joining)
            && check_hosts(&self.joining, survey).is_ok()
            && self.join_tasks(survey).is_ok()
    }

    /// False once the old host has left or died. The move then goes on without it.
    pub(crate) fn has_old_host(&self, survey: &Survey) -> bool {
        let (job, old) = (self.job, &self.old.host);
        survey.layout_on(old, &job.resource).is_some() && !has_given_up(job, old, survey)
    }

    /// Whether the host's drbd.conf has both replicas.
    pub(super) fn is_joined_on(&self, host: &HostDisks) -> bool {
        has_final_conf(&self.joining, host)
    }

    /// Done when the old host may leave.
    pub(super) fn next_step(&self, survey: &Survey) -> Result<NextStep, Note> {
        let (job, new) = (self.job, survey.host(&self.new.host)?);
        if self.is_filled(new, survey) || !self.has_old_host(survey) {
            return Ok(NextStep::Done);
        }
        let mut tasks = self.join_tasks(survey)?;
        if tasks.is_empty() {
            tasks = connect_tasks(&self.joining, survey)?;
        }
        if !tasks.is_empty() {
            survey.check_domus_are_at_rest(job)?;
            return Ok(NextStep::Do(tasks));
        }
        match await_resync(&self.joining, &job.sites, survey)? {
            NextStep::Done => Err(Note::new(
                msg!("The replicas of {} differ.", job.resource),
                [OwnCommand::StatusOfFleet.as_see()],
            )),
            resync => Ok(resync),
        }
    }

    /// A replica with two sources may call itself UpToDate while one of them still has writes for it.
    fn is_filled(&self, new: &HostDisks, survey: &Survey) -> bool {
        let resource = &self.job.resource;
        let has_all = |link: &DrbdLink<'_>| {
            link.leads_to(&new.host)
                && link.is_up_to_date()
                && link.peer.is_some_and(|it| it.out_of_sync_kib() == 0)
        };
        let mut staying = survey.answering(self.job.staying_sites());
        new.is_up_to_date(resource) && staying.all(|host| host.links(resource).iter().any(has_all))
    }

    fn join_tasks(&self, survey: &Survey) -> Result<Vec<DiskTask>, Note> {
        check_source(&self.joining, survey, Replica::may_be_newest)?;
        let (mut tasks, mut adjusts) = (Vec::new(), Vec::new());
        let mut text = FileText::default();
        for site in &self.way_back.sites {
            let host = survey.host(&site.host)?;
            let change = self.change_to_join(host)?;
            text = change.after.clone();
            if self.is_joined_on(host) {
                continue;
            }
            // With too few slots for its drbd.conf, DRBD would not attach the disk after a boot.
            if !host.has_spare_slots(site) {
                return Err(host.state_as_obstacle(&self.job.resource));
            }
            tasks.push((site.host.clone(), DiskStep::Join(change)));
            adjusts.push((site.host.clone(), DiskStep::Adjust));
        }
        let new = survey.host(&self.new.host)?;
        if !self.is_joined_on(new) {
            let join = DiskStep::Join(change_to_copy(self.job, &text, new)?);
            let steps = [join, DiskStep::Adjust];
            tasks.splice(0..0, steps.map(|step| (new.host.clone(), step)));
        }
        Ok([tasks, adjusts].concat())
    }

    /// It changes nothing on a host that has both replicas already.
    fn change_to_join(&self, host: &HostDisks) -> Result<FileChange, Note> {
        let unexpected = || conf_has_changed(self.job, host);
        let layout = host.own_layout(&self.job.resource).ok_or_else(unexpected)?;
        let mut text = host.file(&layout.file);
        if !self.is_joined_on(host) {
            let joined = text.with_further_site(&self.job.resource, self.old, self.new);
            let joined = joined.filter(|_| self.way_back.has_sites_of(layout));
            text = joined.ok_or_else(unexpected)?;
        }
        host.change(&layout.file, text)
    }

    /// The change after which the host has all sites but that of `gone`.
    pub(super) fn change_without(
        &self,
        gone: &HostName,
        host: &HostDisks,
    ) -> Result<FileChange, Note> {
        let change = self.change_to_join(host)?;
        let after = change.after.without_host(&self.job.resource, gone);
        let after = after.ok_or_else(|| conf_has_changed(self.job, host))?;
        Ok(FileChange { after, ..change })
    }

    /// Checks that `disk cancel` may give up the new replica, which may be filled or even in use.
    pub(super) fn check_way_back(&self, survey: &Survey) -> Result<(), Note> {
        let (resource, new) = (&self.job.resource, &self.new.host);
        check_old_host(&self.way_back, new, survey)?;
        if survey.find(new).is_some_and(|it| it.is_primary(resource)) {
            return Err(msg!("{} is in use on {}.", resource, new).into());
        }
        survey.check_domus_are_at_rest(self.job)?;
        match permit(&self.way_back, new, survey) {
            Ok(_) => Ok(()),
            Err(why) => Err(Note::new(why.what, [OwnCommand::Disks.as_see()])),
        }
    }

    /// Has these hosts forget the new one, after it has taken its own replica down.
    pub(super) fn part(&self, hosts: &[&HostDisks], removal: &mut Removal) -> Result<(), Note> {
        let new = &self.new.host;
        for host in hosts.iter().filter(|it| it.host != *new) {
            let step = DiskStep::DropHost(new.clone(), self.change_without(new, host)?);
            removal.steps.push((host.host.clone(), vec![step]));
        }
        Ok(())
    }
}
