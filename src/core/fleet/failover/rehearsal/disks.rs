//! Finds the disks that would stop working on a host when another host dies.

use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::failover::FailoverObstacle;
use crate::core::fleet::model::DiskOnHost;
use crate::core::report::advice::Advice;
use crate::core::report::names::{HostName, join};
use crate::msg;

/// The first of these disks of `host` that needs `dead` for its quorum.
pub(super) fn lost_quorum<'d, 'a: 'd>(
    host: &HostName,
    mut disks: impl Iterator<Item = &'d DiskOnHost<'a>>,
    dead: &HostName,
) -> Option<FailoverObstacle> {
    let disk = disks.find(|disk| disk.needs_for_quorum(dead))?;
    let is_absent = |link: &&DrbdLink<'_>| !link.is_connected() && !link.leads_to(dead);
    let absent = disk.links.iter().filter(is_absent);
    let absent_hosts = Vec::from_iter(absent.filter_map(DrbdLink::host).cloned());
    let why = msg!("DRBD {} would lose its quorum on {}", disk.name(), host);
    if absent_hosts.is_empty() {
        let advice = msg!("Add a tiebreaker in drbd.conf, or turn the quorum off.");
        return Some(FailoverObstacle::new(why, Advice::Do(advice)));
    }
    let restore = msg!("Restore the connection to {}.", join(&absent_hosts, ", "));
    Some(FailoverObstacle {
        absent_hosts,
        ..FailoverObstacle::consequence(why, Some(Advice::Do(restore)))
    })
}

/// The first of these disks of `host` that is diskless there, and has its data only on `dead`.
pub(super) fn lost_disk<'d, 'a: 'd>(
    host: &HostName,
    mut disks: impl Iterator<Item = &'d DiskOnHost<'a>>,
    dead: &HostName,
) -> Option<FailoverObstacle> {
    let disk = disks.find(|disk| {
        let mut good = disk.links.iter().filter(|it| it.is_up_to_date()).peekable();
        disk.is_diskless() && good.peek().is_some() && good.all(|link| link.leads_to(dead))
    })?;
    let why = msg!("DRBD {} has no disk on {}", disk.name(), host);
    let advice = Advice::Do(msg!("Give it a second disk in drbd.conf."));
    Some(FailoverObstacle::new(why, advice))
}
