//! The gate's check of writable disks outside DRBD. A standby may have a disk of the same name, but
//! DRBD has not given it the guest's data, so such a domU normally starts only at its home.

use crate::core::config::migrate_tab;
use crate::core::placement::{Home, HostRecords, Placement};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::start::{StartCause, StartFacts};
use crate::core::storage::{DiskView, all_resources_of};
use crate::core::view::{DomuView, ignored_checks};
use crate::msg;

/// Why the domU must not start on this host's disks outside DRBD. `None`: it has no such disk, they
/// hold its data, or this kind of start may use them.
pub(super) fn objection(facts: &StartFacts<'_>) -> Option<Note> {
    let disk = facts.disks.iter().find(|disk| disk.is_local())?;
    // The disks here hold its data if this is its home, if it has migrated here, or if a failover
    // has started it on them before.
    if facts.placement.has_local_data() {
        return None;
    }
    let domu = facts.domu;
    let why_local = disk.why_unusable_elsewhere();
    match facts.cause {
        // These starts are refused if the domU's home is, or may be, another host.
        StartCause::Boot | StartCause::DaemonRetry | StartCause::Operator => {
            objection_away_from_home(facts, why_local)
        }
        // With `--ignore disks` in its entry, the operator has said that the hosts share the disk.
        StartCause::FailoverAll if facts.placement.may_fail_over_onto_local_disks() => None,
        // Otherwise `failover ALL` leaves it to the operator, who can fail the domU over by name.
        StartCause::FailoverAll => {
            let advice = Advice::failover_with_consent(domu, msg!("that disk is good enough here"));
            Some(Note::new(why_local, [advice]))
        }
        // Pacemaker has chosen this host, but knows nothing of that disk.
        StartCause::Cluster | StartCause::ClusterWithOutdatedPeers | StartCause::Fenced => {
            objection_to_cluster(facts, why_local)
        }
        // The domU has just run here.
        StartCause::Restart | StartCause::Reboot => None,
        // `block-drbd` shows the gate only one disk, and asks `objection_to_xl_create`.
        StartCause::Hotplug => None,
        // `core::failover` asks for the consent.
        StartCause::Failover => None,
        // A cold move has already examined the disks, in the check `disks` before the migration.
        StartCause::ColdArrival | StartCause::ColdRollback => None,
    }
}

/// The objection if another host is the domU's home, or may be. `why_local` says which disk is
/// outside DRBD.
fn objection_away_from_home(facts: &StartFacts<'_>, why_local: Message) -> Option<Note> {
    let domu = facts.domu;
    if let Some(home) = answer_of_home(facts) {
        if shares_disks(home) {
            return None;
        }
        let start = OwnCommand::Start(domu).as_fix().on(&home.host);
        let what = msg!("{}, and its home is {}", why_local, home.host);
        return Some(Note::new(what, [start]));
    }
    let add_entry = advice_to_add_entry();
    // A host that has not answered may be the home, if it shares a resource of the domU.
    if let Some(host) = facts
        .answers
        .unanswered_hosts
        .iter()
        .find(|host| is_host_of_any_resource(facts, host))
    {
        let what = msg!("{}, and its home may be {}", why_local, host);
        return Some(Note::new(what, [add_entry]));
    }
    // The gate decides once before the other hosts are asked, and again with their answers. The
    // objection waits for those, because the home may answer with `--ignore disks`.
    if !facts.answers.were_asked {
        return None;
    }
    match facts.placement.home {
        // The files show that the home is another host, with or without its name.
        Home::On(_) | Home::Unnamed => {
            let what = msg!("{}, and this is not its home", why_local);
            Some(Note::new(what, [add_entry]))
        }
        Home::Here | Home::Unknown => None,
    }
}

/// Nobody is there to consent, so the disks must be known to hold the data, or to be shared.
fn objection_to_cluster(facts: &StartFacts<'_>, why_local: Message) -> Option<Note> {
    let is_shared =
        facts.placement.ignores_disks || answer_of_home(facts).is_some_and(shares_disks);
    // The gate decides again with the answers, of which that of the home may have `--ignore disks`.
    if is_shared || (!facts.answers.were_asked && facts.cause != StartCause::Fenced) {
        return None;
    }
    let what = msg!("{}, and this is not known to be its home", why_local);
    Some(Note::new(what, [advice_to_share(), advice_to_add_entry()]))
}

/// Why `xl create` must not start the domU here. `block-drbd` asks no other host, and needs no
/// table, so only a file that shows another home speaks against the start.
pub(crate) fn objection_to_xl_create(
    domu: &DomuName,
    disks: &[DiskView],
    placement: &Placement,
) -> Option<Note> {
    let why_local = disks
        .iter()
        .find(|it| it.is_local())?
        .why_unusable_elsewhere();
    let what = match &placement.home {
        _ if placement.may_fail_over_onto_local_disks() => return None,
        Home::Here | Home::Unknown => return None,
        Home::On(home) => msg!("{}, and its home is {}", why_local, home),
        Home::Unnamed => msg!("{}, and this is not its home", why_local),
    };
    let failover = Advice::failover_with_consent(domu, msg!("that disk is good enough here"));
    Some(Note::new(what, [failover, advice_to_share()]))
}

fn answer_of_home<'a>(facts: &StartFacts<'a>) -> Option<&'a DomuView> {
    let mut answers = facts.answers.views.iter();
    answers.find(|there| HostRecords::of(there).is_home())
}

/// With `--ignore disks` in the home's table entry, the operator has said that the hosts share them.
fn shares_disks(home: &DomuView) -> bool {
    ignored_checks(home, None, &[]).contains(&Check::Disks)
}

fn advice_to_share() -> Advice {
    Advice::Do(msg!(
        "Give it a DRBD resource. If both hosts share the disk, add --ignore disks to the domU's entry."
    ))
}

fn advice_to_add_entry() -> Advice {
    Advice::Do(msg!(
        "If its home is here, give it an entry in {}.",
        migrate_tab::PATH
    ))
}

/// Whether drbd.conf has this host for any of the domU's resources.
fn is_host_of_any_resource(facts: &StartFacts<'_>, host: &HostName) -> bool {
    all_resources_of(facts.disks)
        .into_iter()
        .filter_map(|name| facts.resource_config(name))
        .any(|file| file.has_host(host))
}
