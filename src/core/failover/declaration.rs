//! What `failover ALL` says about a dead host, beside starting its domUs.

use crate::core::fleet::{DiskOnHost, Domu, Fleet, Orphans};
use crate::core::names::{DomuName, HostName, ResourceName, has_host};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Declaration {
    pub hosts: Vec<HostName>,
    /// The word is for those of them that are ahead of one of the hosts.
    pub disks: Vec<ResourceName>,
    /// The domUs that run here in place of those hosts.
    pub taken_over: Vec<DomuName>,
    /// Stopped domUs. Their disks must begin a data generation before the word can count for them.
    pub stopped: Vec<DomuName>,
}

impl Declaration {
    /// `domus`: all but those of `--except` and of a cluster. `orphans` are those among them.
    pub(crate) fn of_whole_hosts(
        fleet: &Fleet,
        hosts: Vec<HostName>,
        domus: &[&Domu<'_>],
        orphans: &Orphans,
    ) -> Declaration {
        let mut declaration = Declaration::default();
        for domu in domus {
            let here = domu.here();
            let disks = here.disks.iter().map(DiskOnHost::name);
            declaration.disks.extend(disks.cloned());
            let has_dead_home = domu.home().is_some_and(|home| has_host(&hosts, home));
            if has_dead_home && here.running().is_some() {
                declaration.taken_over.push(domu.name.clone());
            }
            let has_other_home = domu
                .home()
                .is_some_and(|home| !here.is_home() && fleet.has_answered(home));
            if orphans.has_as_stopped(&domu.name) && !has_other_home && is_newest_here(domu, &hosts)
            {
                declaration.stopped.push(domu.name.clone());
            }
        }
        Declaration {
            hosts,
            ..declaration
        }
    }
}

/// Nothing here hints at newer data elsewhere, which a new generation would compete with.
fn is_newest_here(domu: &Domu<'_>, dead: &[HostName]) -> bool {
    let here = domu.here();
    let is_current = |disk: &DiskOnHost<'_>| {
        disk.replica.is_up_to_date()
            && !disk.replica.is_standalone()
            && disk.file.is_some_and(|it| !it.lacks_quorum(disk.replica))
    };
    let mut absent = here
        .links()
        .filter(|link| !link.is_connected() && !link.is_diskless);
    here.can_start()
        && here.sent_to().is_none()
        && !domu.is_in_migration()
        && here.disks.iter().all(is_current)
        && absent.all(|link| link.host().is_some_and(|host| has_host(dead, host)))
}
