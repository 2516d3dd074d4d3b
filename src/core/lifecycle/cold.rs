//! Whether a domU can move cold: be shut down on one host and started on the other.

use crate::core::advice::Advice;
use crate::core::drbd::Disk;
use crate::core::fleet::DrbdLink;
use crate::core::lifecycle::configs;
use crate::core::migration::Migration;
use crate::core::migration::precheck::{self, Check, Objection};
use crate::core::names::{HostName, join};
use crate::core::snapshot::DomuSnapshot;
use crate::core::start::claim::with_data_of_peers;
use crate::core::status_file::MigrationState;
use crate::msg;

/// These are about copying the memory of a running domU.
const ONLY_LIVE: [Check; 4] = [
    Check::Versions,
    Check::Cpu,
    Check::Toolstack,
    Check::DualPrimary,
];

/// The checks that fail for a cold move.
pub(crate) fn objections(
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    migration: &Migration,
) -> Vec<Objection> {
    let (domu, host) = (&source.domu, &target.host);
    let migration = Migration {
        own_transport: false,
        ..migration.clone()
    };
    let (mut source, target) = without_failed_source_disks(source, target);
    // Neither matters without a memory stream.
    (source.has_no_key, source.needs.vnuma) = (false, false);
    if let Some(offers) = &mut source.offers {
        offers.details.root_ssh = None;
    }
    let mut found = precheck::all_objections(&source, Some(&target), &migration);
    found.retain(|objection| !ONLY_LIVE.contains(&objection.check));

    for older in [&source, &target] {
        if older.is_older_version() {
            let seen = msg!("xen-migrate on {} is too old for --cold", older.host);
            let advice = Advice::Do(msg!("Install the same version on both hosts."));
            found.push(Objection::new(Check::Protocol, seen, advice));
        }
    }
    if source.is_kept_off() || target.is_kept_off() {
        let seen = msg!("{} is marked as stopped", domu);
        let start = Advice::Fix(format!("xen-migrate start {domu}")).on(&source.host);
        found.push(Objection::new(Check::Domu, seen, start));
    }
    // A live migration takes the running configuration along. Here the file is all there is.
    let mut missing = configs::missing_disks(&source, &target);
    if source.copies_config_to(&target) {
        missing.clear();
    }
    if source.config.is_none() {
        let seen = msg!("{} has no config file for {}", source.host, domu);
        let advice = Advice::Do(msg!(
            "It is needed to start the domU again after a failure."
        ));
        found.push(Objection::new(Check::Domu, seen, advice));
    } else if !missing.is_empty() && found.iter().all(|o| o.check != Check::Config) {
        let seen = msg!("the config on {} lacks {}", host, join(missing, ", "));
        let advice = configs::advice_for_difference(&source, &target);
        found.push(Objection::new(Check::Config, seen, advice));
    }
    found
}

/// Notes in the failed checks of a live migration whether a cold move would work.
pub(crate) fn note_if_possible(
    live: &mut [Objection],
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    migration: &Migration,
    ignored: &[Check],
) {
    // A drbd.conf that rules out dual-primary mode is better corrected than worked around.
    if live.iter().all(|it| it.check == Check::DualPrimary) {
        return;
    }
    let ignored = precheck::ignored_checks(source, Some(target), ignored);
    let is_possible = objections(source, target, migration)
        .iter()
        .all(|objection| objection.is_ignored(&ignored));
    for objection in live {
        objection.can_move_cold = is_possible;
    }
}

/// Both hosts as they would be if the disks of the source had not failed. The target has the data,
/// and the checks of its own disks prove that.
fn without_failed_source_disks(
    source: &DomuSnapshot,
    target: &DomuSnapshot,
) -> (DomuSnapshot, DomuSnapshot) {
    let (mut source, mut target) = (source.clone(), target.clone());
    for seen in &mut source.replicas {
        seen.replica = with_data_of_peers(&seen.replica);
    }
    for seen in &mut target.replicas {
        for peer in &mut seen.replica.peers {
            if DrbdLink::of(peer, Some(&seen.configured)).is_to_partner(&source.host) {
                for volume in peer.volumes.iter_mut().filter(|v| v.disk.is_lost()) {
                    volume.disk = Disk::UpToDate;
                }
            }
        }
    }
    (source, target)
}

/// Where a domU may move from here: a visitor to its home or to where it came from, any other to
/// the hosts of its entry.
pub(crate) fn targets(here: &DomuSnapshot) -> Vec<HostName> {
    let row = here.row.as_ref();
    let mut hosts = Vec::new();
    if let Some(row) = row.filter(|row| row.state == MigrationState::Visiting) {
        hosts.extend([row.home_seen_from(&here.host).clone(), row.host.clone()]);
    } else {
        hosts.extend(here.listed.iter().flatten().cloned());
    }
    hosts.dedup();
    hosts.retain(|host| !host.same_host(&here.host));
    hosts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::Connection;
    use crate::core::migration::testing::{disk, migration, pair};

    fn hosts() -> (DomuSnapshot, DomuSnapshot) {
        let (here, mut there) = pair();
        there.disks = here.disks.clone();
        (here, there)
    }

    fn failed_checks((here, there): &(DomuSnapshot, DomuSnapshot)) -> Vec<Check> {
        let found = objections(here, there, &migration());
        found.iter().map(|objection| objection.check).collect()
    }

    type Spoil = fn(&mut DomuSnapshot, &mut DomuSnapshot);

    #[test]
    fn what_only_a_live_migration_needs_is_not_checked() {
        let cases: [Spoil; 3] = [
            |here, _| here.copies[0].kind = Some("pv".to_string()),
            |_, there| there.xen = "4.14.0".to_string(),
            |here, there| {
                here.replicas[0].replica.volumes[0].disk = Disk::Diskless;
                there.replicas[0].replica.peers[0].volumes[0].disk = Disk::Diskless;
            },
        ];
        for spoil in cases {
            let mut both = hosts();
            spoil(&mut both.0, &mut both.1);
            assert_ne!(
                precheck::objections(&both.0, Some(&both.1), &migration(), &[]),
                []
            );
            assert_eq!(failed_checks(&both), []);
        }
    }

    #[test]
    fn the_target_needs_the_data_the_disks_and_this_version() {
        let cases: [(Spoil, Check); 5] = [
            (
                |here, there| {
                    there.replicas[0].replica.volumes[0].disk = Disk::Diskless;
                    here.replicas[0].replica.peers[0].volumes[0].disk = Disk::Diskless;
                },
                Check::Drbd,
            ),
            (
                |here, _| here.replicas[0].replica.peers[0].connection = Connection::Connecting,
                Check::Drbd,
            ),
            (
                |_, there| there.disks = vec![disk(Some("r1"))],
                Check::Config,
            ),
            (|_, there| there.notes = None, Check::Protocol),
            (|here, _| here.config = None, Check::Domu),
        ];
        for (spoil, check) in cases {
            let mut both = hosts();
            spoil(&mut both.0, &mut both.1);
            assert!(failed_checks(&both).contains(&check), "{check}");
        }
    }
}
