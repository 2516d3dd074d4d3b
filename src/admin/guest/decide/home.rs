//! Plans `migrate --make-home`. [`tasks`] checks that the new home has all disks, finds the former
//! home, and then works out the changes to the files.
//!
//! Those are the changes of a `disk move` that takes the home's replica away, so [`ReplicaMove`]
//! decides them. The only difference is that the former home stays a standby.

use crate::admin::disk::decide::domus::tasks_before;
use crate::admin::engine::decide::guest::SurveyedGuest;
use crate::admin::engine::decide::job::DiskTask;
use crate::admin::engine::decide::survey::Survey;
use crate::core::lifecycle::events::replica_move::{DomuHost, DomuRecords, ReplicaMove};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{HostName, join};
use crate::msg;

/// The home that `new` is to replace. An interrupted run may have taken that host's entry already.
/// It is then recognised by a config of its own that starts at boot, or by the record of a
/// migration or a takeover that names it.
fn former_home<'a>(guest: &SurveyedGuest<'a>, new: &HostName) -> Option<&'a HostName> {
    let mut others = Vec::from_iter(guest.hosts.iter().filter(|it| it.name != new));
    others.sort_by_key(|it| !it.is_home());
    let is_home = |host: &&&DomuHost<'_>| {
        let is_booted = host.records.starts_at_boot && host.records.takeover.is_none();
        host.is_home()
            || (is_booted && host.records.config.as_ref().is_some_and(|it| !it.is_copy()))
    };
    if let Some(home) = others.iter().find(is_home) {
        return Some(home.name);
    }
    for host in &guest.hosts {
        let entry = &host.records.state_entry;
        let takeover = &host.records.takeover;
        let of_visit = entry.as_ref().map(|it| it.home_for(host.name));
        let of_takeover = takeover.as_ref().and_then(|it| it.home.as_ref());
        if let Some(home) = of_visit.or(of_takeover).filter(|it| *it != new) {
            return Some(home);
        }
    }
    None
}

/// The steps that make `new` the home. A running domU is taken to be on `new` already, because the
/// plan is shown before the migration.
pub(crate) fn tasks(
    guest: &SurveyedGuest<'_>,
    new: &HostName,
    survey: &Survey,
) -> Result<Vec<DiskTask>, Note> {
    let domu = guest.name;
    let names = guest.replica_hosts();
    if !names.contains(new) {
        let what = msg!(
            "{} lacks a disk of {}; these have all: {}",
            new,
            domu,
            join(&names, ", ")
        );
        let advice = names.get(1).map(|from| {
            let name = domu.as_str();
            let to = Some(new);
            OwnCommand::MoveDisk { name, from, to }.as_fix_if(msg!("{} is to be its standby", new))
        });
        return Err(Note::new(what, advice));
    }
    let Some(from) = former_home(guest, new) else {
        if guest.hosts.iter().any(|it| it.name == new && it.is_home()) {
            return Ok(Vec::new());
        }
        let what = msg!("{} has no home.", domu);
        return Err(Note::new(
            what,
            [OwnCommand::InitWrite
                .as_fix()
                .on(guest.runner().unwrap_or(new))],
        ));
    };

    // Every host with a replica has to answer. One that missed the change would come back as a
    // second home, or would name the wrong one.
    let mut records: Vec<(&HostName, DomuRecords)> = Vec::new();
    for name in &names {
        let host = survey.host(name)?;
        let mut own = host
            .domu(domu)
            .map(|it| it.records.clone())
            .unwrap_or_default();
        own.has_domain = host.host == *new && guest.runner().is_some();
        records.push((&host.host, own));
    }
    let mut staying = Vec::from_iter(
        records
            .iter()
            .map(|(name, records)| DomuHost { name, records }),
    );
    let former = staying.iter().copied().find(|it| it.name == from);
    staying.retain(|it| it.name != from);
    staying.sort_by_key(|it| it.name != new);
    let event = ReplicaMove {
        domu,
        from,
        former,
        staying,
        new: None,
        is_cleanup: false,
        is_given_up: false,
    };
    if former.is_none() || event.new_home().is_none_or(|it| it.name != new) {
        let what = msg!("The hosts do not agree on the home of {}.", domu);
        return Err(Note::new(what, [OwnCommand::Where(domu).as_see()]));
    }
    tasks_before(&event, survey)
}
