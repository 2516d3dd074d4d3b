//! The gate's check of writable disks outside DRBD. A standby may have a disk of the same name, but
//! DRBD has not given it the guest's data, so such a domU normally starts only at its home.

use crate::core::advice::Advice;
use crate::core::advice::Note;
use crate::core::command::OwnCommand;
use crate::core::message::Message;
use crate::core::migrate_tab;
use crate::core::migration::precheck::{Check, ignored_checks};
use crate::core::names::HostName;
use crate::core::placement::Home;
use crate::core::snapshot::DiskSnapshot;
use crate::core::start::{StartCause, StartFacts};
use crate::core::storage::all_resources_of;
use crate::msg;

/// Why the domU must not start on what this host has of its disks outside DRBD.
pub(super) fn objection(facts: &StartFacts<'_>) -> Option<Note> {
    let disk = facts.disks.iter().find(|disk| disk.is_local())?;
    if facts.placement.has_local_data() {
        return None;
    }
    let domu = facts.domu;
    let what = disk.why_local();
    match facts.cause {
        // These starts are refused below if the domU's home is, or may be, another host.
        StartCause::Boot | StartCause::DaemonRetry | StartCause::Operator => {}
        StartCause::FailoverOfHost if facts.placement.may_fail_over_onto_local_disks() => {
            return None;
        }
        StartCause::FailoverOfHost => {
            let advice =
                OwnCommand::failover(domu).as_fix_if(msg!("that disk is good enough here"));
            return Some(Note::new(what, [advice]));
        }
        // Somebody has chosen this host for it. A cold move has the check `disks`.
        StartCause::Cluster
        | StartCause::ClusterWithOutdatedPeers
        | StartCause::Hotplug
        | StartCause::Failover
        | StartCause::Fenced
        | StartCause::ColdArrival
        | StartCause::ColdRollback => return None,
    }
    if let Some(home) = facts
        .answers
        .snapshots
        .iter()
        .find(|there| there.is_at_home())
    {
        // The operator has said that both hosts share the disk.
        if ignored_checks(home, None, &[]).contains(&Check::Disks) {
            return None;
        }
        let start = OwnCommand::Start(domu).as_fix().on(&home.host);
        let what = msg!("{}, and its home is {}", what, home.host);
        return Some(Note::new(what, [start]));
    }
    let add_entry = Advice::Do(msg!(
        "If its home is here, give it an entry in {}.",
        migrate_tab::PATH
    ));
    if let Some(host) = facts
        .answers
        .silent_hosts
        .iter()
        .find(|host| has_disks(facts, host))
    {
        let what = msg!("{}, and its home may be {}", what, host);
        return Some(Note::new(what, [add_entry]));
    }
    let is_standby =
        matches!(facts.placement.home, Home::On(_) | Home::Unnamed) && facts.answers.were_asked;
    is_standby.then(|| Note::new(msg!("{}, and this is not its home", what), [add_entry]))
}

/// The warnings for a failover by name, which starts the domU all the same.
pub(crate) fn warnings(disks: &[DiskSnapshot]) -> Vec<Message> {
    let mut warnings = Vec::new();
    for disk in disks.iter().filter(|disk| disk.is_local()) {
        warnings.push(msg!(
            "WARNING: {}. Unless both hosts share it, it lacks what the guest wrote elsewhere.",
            disk.why_local()
        ));
    }
    warnings
}

/// Whether drbd.conf has this host for any of the domU's resources.
fn has_disks(facts: &StartFacts<'_>, host: &HostName) -> bool {
    all_resources_of(facts.disks)
        .into_iter()
        .filter_map(|name| facts.resource_config(name))
        .any(|file| file.has_host(host))
}
