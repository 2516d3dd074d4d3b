//! The declaration that hosts are dead, which `failover ALL` makes beside starting their domUs.

use crate::core::domu_config::{BOOT_FOLDER, COPIES};
use crate::core::fleet::{DiskOnHost, Domu, DrbdLink, Fleet, Orphans};
use crate::core::inventory::{Config, Inventory};
use crate::core::names::{DomuName, HostName, ResourceName, add_host, has_host};
use crate::core::placement::events::{PlacementChange, PlacementEvent, changes};
use crate::core::status_file::StateEntry;

/// What a failover records and reports when it declares hosts dead.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Declaration {
    pub hosts: Vec<HostName>,
    /// The disks to check. The declaration covers those of them that are ahead of one of the hosts.
    pub disks: Vec<ResourceName>,
    /// The domUs that have these disks.
    pub domus: Vec<DomuName>,
    /// Each of these disks with its domU.
    pub owners: Vec<(ResourceName, DomuName)>,
    /// The running domUs that may be those of a dead host, and that no host would start at boot.
    pub not_at_boot: Vec<DomuName>,
    /// The disks of the domUs that are down, and whose data here may be old. Only a failover of
    /// such a domU may speak for them: the daemon would start it on the declaration alone.
    pub doubtful: Vec<ResourceName>,
    /// The takeovers of the domUs that run or are stopped on purpose, and whose homes are dead.
    pub takeovers: Vec<PlacementChange>,
    /// Each running domU whose migration waits for a dead host, with the host that has it.
    pub interrupted: Vec<(DomuName, HostName)>,
    /// Stopped domUs. Their disks must begin a data generation before the declaration can count for
    /// them.
    pub stopped: Vec<DomuName>,
    /// The stopped domUs for which the declaration is new. They may have run on the dead host while
    /// DRBD was disconnected.
    pub maybe_behind: Vec<DomuName>,
    /// Further hosts for which the domUs would wait: they may be dead, and no host has declared
    /// that.
    pub also_absent: Vec<HostName>,
    /// The other survivors that do not have the declaration, and need it for a disk that this host
    /// lacks.
    pub also_to_notify: Vec<HostName>,
    /// Each host without a disk, with a shared resource. No metadata shows whether it has been back
    /// and runs a domU there, so the declaration cannot count.
    pub without_metadata: Vec<(HostName, ResourceName)>,
    /// This run has already declared the hosts dead for another domU, and has said so.
    pub is_addition: bool,
}

impl Declaration {
    /// The declaration for `failover ALL`. `domus` has all domUs but those of `--except` and of a
    /// cluster, including the `orphans`.
    pub(crate) fn of_whole_hosts(
        fleet: &Fleet,
        hosts: Vec<HostName>,
        domus: &[&Domu<'_>],
        orphans: &Orphans,
    ) -> Declaration {
        let mut declaration = Declaration::default();
        for domu in domus {
            let here = domu.here();
            let is_stopped = orphans.has_as_stopped(&domu.name);
            let is_sound = is_stopped && is_newest_here(domu, &hosts);
            let is_down = is_stopped || orphans.names().any(|name| *name == domu.name);
            let disks = here.disks.iter().map(DiskOnHost::name).cloned();
            if is_down && !is_sound {
                declaration.doubtful.extend(disks);
            } else {
                let owned = disks.clone().map(|name| (name, domu.name.clone()));
                declaration.owners.extend(owned);
                declaration.disks.extend(disks);
                declaration.domus.push(domu.name.clone());
            }
            if let Some(runner) = domu.runner() {
                let config = config_on(fleet, runner.host, &domu.name);
                let is_in =
                    |folder: &str| config.is_some_and(|config| config.path.starts_with(folder));
                // Without a known home it is its host's own, unless a home has sent its config.
                let is_theirs = match domu.home() {
                    Some(home) => has_host(&hosts, home),
                    None => is_in(COPIES),
                };
                let is_linked = runner
                    .links()
                    .any(|link| hosts.iter().any(|host| link.leads_to(host)));
                // The entry of a visitor names the host that it came from, also after a failed
                // migration.
                let waits = |entry: &StateEntry| {
                    has_host(&hosts, &entry.host) || is_linked && !entry.state.in_flight()
                };
                // The declaration does not cover a disk that is StandAlone, so nothing could be
                // ended.
                let is_cut = runner.links().any(|link| {
                    link.is_standalone() && hosts.iter().any(|host| link.leads_to(host))
                });
                if !is_cut
                    && runner
                        .state_entry
                        .is_some_and(|entry| entry.is_unfinished() && waits(entry))
                {
                    let host = runner.host.clone();
                    declaration.interrupted.push((domu.name.clone(), host));
                }
                if is_theirs {
                    declaration
                        .takeovers
                        .push(takeover(domu, runner.host, &hosts));
                } else if is_linked
                    && domu.home().is_none()
                    && !domu.is_taken_over()
                    && !is_in(BOOT_FOLDER)
                {
                    declaration.not_at_boot.push(domu.name.clone());
                }
            } else if is_sound && !domu.is_taken_over() {
                let change = takeover(domu, here.host, &hosts);
                declaration.takeovers.push(change);
            }
            let has_other_home = domu
                .home()
                .is_some_and(|home| !here.is_home() && fleet.has_answered(home));
            let absent = here.absent_and_not_dead();
            if is_sound && !has_other_home {
                declaration.stopped.push(domu.name.clone());
                if absent.iter().any(|host| has_host(&hosts, host)) {
                    declaration.maybe_behind.push(domu.name.clone());
                }
            }
            for host in &absent {
                if !has_host(&hosts, host) && fleet.may_be_dead(host) && !is_called_dead(domu, host)
                {
                    add_host(&mut declaration.also_absent, host);
                }
            }
            for survivor in survivors_to_notify(fleet, domu, &hosts) {
                add_host(&mut declaration.also_to_notify, survivor);
            }
            for disk in here.disks.iter().filter(|disk| disk.is_shared) {
                let tiebreakers = disk.links.iter().filter(|link| link.is_diskless);
                for host in tiebreakers.filter_map(DrbdLink::host) {
                    let resource = disk.name().clone();
                    declaration.without_metadata.push((host.clone(), resource));
                }
            }
        }
        Declaration {
            hosts,
            ..declaration
        }
    }
}

fn takeover(domu: &Domu<'_>, host: &HostName, lost: &[HostName]) -> PlacementChange {
    changes(domu, PlacementEvent::RunsOn { host, lost })
}

/// The other hosts that need the declaration too: they have a disk of the domU that this host
/// lacks, and would wait for a dead host.
fn survivors_to_notify<'a>(fleet: &Fleet, domu: &Domu<'a>, dead: &[HostName]) -> Vec<&'a HostName> {
    let mut survivors = Vec::new();
    for on in &domu.hosts[1..] {
        let has_other_disk = on
            .disks
            .iter()
            .any(|disk| domu.here().disk(disk.name()).is_none());
        let inventory = inventory_of(fleet, on.host);
        // Asking again does not help a domU that is down, for which the declaration may be unable
        // to count.
        let is_news = |host: &HostName| {
            let mut declarations = inventory.iter().flat_map(|inventory| &inventory.dead_hosts);
            let declaration = declarations.find(|declaration| declaration.host.same_host(host));
            has_host(dead, host)
                && declaration
                    .is_none_or(|it| on.running().is_some() && !it.domus.contains(&domu.name))
        };
        if has_other_disk && on.absent_and_not_dead().iter().any(is_news) {
            survivors.push(on.host);
        }
    }
    survivors
}

/// Whether any host that has answered has declared `host` dead for a disk of the domU. A start asks
/// the others for their declarations.
fn is_called_dead(domu: &Domu<'_>, host: &HostName) -> bool {
    let mut dead = domu.disks().flat_map(|disk| &disk.dead);
    dead.any(|dead| dead.same_host(host))
}

fn config_on<'a>(fleet: &'a Fleet, host: &HostName, domu: &DomuName) -> Option<&'a Config> {
    inventory_of(fleet, host)?.config(domu)
}

fn inventory_of<'a>(fleet: &'a Fleet, host: &HostName) -> Option<&'a Inventory> {
    fleet
        .inventories()
        .into_iter()
        .find(|inventory| inventory.host == *host)
}

/// Whether nothing here hints at newer data elsewhere, which a new generation would compete with.
fn is_newest_here(domu: &Domu<'_>, dead: &[HostName]) -> bool {
    let here = domu.here();
    let is_current = |disk: &DiskOnHost<'_>| {
        disk.replica.is_up_to_date()
            && !disk.replica.is_standalone()
            && disk
                .file
                .is_some_and(|file| !file.lacks_quorum(disk.replica))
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
