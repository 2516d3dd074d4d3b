//! The declaration that hosts are dead, which `failover ALL` makes beside starting their domUs.
//!
//! Once a host is declared dead, starts no longer wait for it. The declaration is saved for each
//! disk, and *counts* for a disk only while that disk is *ahead* of the dead host: it has begun a
//! DRBD data generation that the host has not seen (see [`crate::core::dead_host`]).
//!
//! This module goes through all domUs, and collects in a [`Declaration`] which disks may be
//! covered, what else has to be recorded, and what the operator must be told. A *survivor* is a
//! host that has answered. A domU is *left down* if the failover does not start it because it was,
//! or may have been, stopped on purpose.

use crate::core::domu_config::{BOOT_FOLDER, CONFIG_COPIES_FOLDER};
use crate::core::fleet::{DiskOnHost, Domu, DomuOnHost, DrbdLink, Fleet, Orphans};
use crate::core::inventory::ConfigSummary;
use crate::core::names::{DomuName, HostName, ResourceName, add_host, has_host};
use crate::core::placement::events::{PlacementChange, PlacementEvent, changes};

/// What a failover records and reports when it declares hosts dead.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Declaration {
    /// The hosts that are declared dead.
    pub hosts: Vec<HostName>,
    /// The disks for which the declaration may count. It does for those of them that are ahead of
    /// one of the dead hosts.
    pub disks: Vec<ResourceName>,
    /// The domUs that have these disks.
    pub domus: Vec<DomuName>,
    /// Each of these disks with its domU.
    pub disk_owners: Vec<(ResourceName, DomuName)>,
    /// The running domUs that may be those of a dead host, and that no host would start at boot.
    pub domus_without_autostart: Vec<DomuName>,
    /// The disks of the domUs that are down, and whose data here may be old. The declaration must
    /// not cover them, because the daemon would then start such a domU. Only a failover of that
    /// domU may add them.
    pub possibly_stale_disks: Vec<ResourceName>,
    /// The takeovers of the domUs that run or are left down, and whose homes are or may be dead.
    pub takeovers: Vec<PlacementChange>,
    /// Each running domU whose migration waits for a dead host, with the host that has it.
    pub interrupted_migrations: Vec<(DomuName, HostName)>,
    /// The domUs that are left down, with their newest data here. Their disks must begin a data
    /// generation before the declaration can count for them.
    pub domus_left_down: Vec<DomuName>,
    /// A part of the previous list: the domUs for which one of `hosts` did not count as dead
    /// before. They may have run on that host while DRBD was disconnected.
    pub possibly_stale_domus: Vec<DomuName>,
    /// Further hosts for which the domUs would wait: they may be dead, and no host has declared
    /// that.
    pub other_absent_hosts: Vec<HostName>,
    /// The other survivors that do not have the declaration, and need it for a disk that this host
    /// lacks.
    pub survivors_to_notify: Vec<HostName>,
    /// Each tiebreaker of a shared resource, with that resource. The declaration cannot count for
    /// such a host: it has no disk, so no metadata would show that it has been back and runs a
    /// domU.
    pub shared_tiebreakers: Vec<(HostName, ResourceName)>,
    /// This run has already declared the hosts dead for another domU, and has said so. Only
    /// `failover/running.rs` sets this, to avoid a repeated message.
    pub is_addition: bool,
}

/// Whether a domU is down after the death of the hosts, and what is known of its data here.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DomuAfterDeath {
    /// It runs on a survivor, or does not depend on a dead host.
    NoOrphan,
    /// It is left down, and its newest data is here.
    LeftDownWithNewestData,
    /// It is any other orphan. Only its own failover judges whether the data here will do.
    DownWithUnprovedData,
}

impl DomuAfterDeath {
    fn of(domu: &Domu<'_>, orphans: &Orphans, dead: &[HostName]) -> DomuAfterDeath {
        let is_left_down = orphans.counts_as_stopped_on_purpose(&domu.name);
        if is_left_down && is_newest_here(domu, dead) {
            DomuAfterDeath::LeftDownWithNewestData
        } else if is_left_down || orphans.names().any(|name| *name == domu.name) {
            DomuAfterDeath::DownWithUnprovedData
        } else {
            DomuAfterDeath::NoOrphan
        }
    }
}

impl Declaration {
    /// The declaration for `failover ALL`. `domus` are all domUs, including the `orphans`, but
    /// without those of `--except` and those of a cluster.
    pub(crate) fn for_failover_all(
        fleet: &Fleet,
        hosts: Vec<HostName>,
        domus: &[&Domu<'_>],
        orphans: &Orphans,
    ) -> Declaration {
        let mut declaration = Declaration {
            hosts,
            ..Declaration::default()
        };
        for domu in domus {
            declaration.add_domu(fleet, domu, orphans);
        }
        declaration
    }

    /// Adds everything that follows for one domU from the death of the hosts.
    fn add_domu(&mut self, fleet: &Fleet, domu: &Domu<'_>, orphans: &Orphans) {
        let here = domu.here();
        let case = DomuAfterDeath::of(domu, orphans, &self.hosts);
        if case == DomuAfterDeath::DownWithUnprovedData {
            let disks = here.disks.iter().map(DiskOnHost::name).cloned();
            self.possibly_stale_disks.extend(disks);
        } else {
            self.cover_disks_of(domu);
        }

        if let Some(runner) = domu.current_host() {
            self.add_running_domu(fleet, domu, runner);
        } else if case == DomuAfterDeath::LeftDownWithNewestData && !domu.is_taken_over() {
            // This host keeps the domU, if its home is or may be one of the dead hosts. A domU that
            // is taken over already is left out, because its takeover would pass to this host.
            self.takeovers.push(takeover(domu, here.host, &self.hosts));
        }
        if case == DomuAfterDeath::LeftDownWithNewestData {
            self.add_domu_left_down(fleet, domu);
        }

        self.add_other_absent_hosts(fleet, domu);
        for survivor in survivors_to_notify(fleet, domu, &self.hosts) {
            add_host(&mut self.survivors_to_notify, survivor);
        }
        self.add_shared_tiebreakers(here);
    }

    /// Lets the declaration cover the disks that the domU has on this host.
    fn cover_disks_of(&mut self, domu: &Domu<'_>) {
        for disk in &domu.here().disks {
            self.disk_owners
                .push((disk.name().clone(), domu.name.clone()));
            self.disks.push(disk.name().clone());
        }
        self.domus.push(domu.name.clone());
    }

    /// Adds a domU that runs on the survivor `runner`, which takes it over if its home is dead.
    fn add_running_domu(&mut self, fleet: &Fleet, domu: &Domu<'_>, runner: &DomuOnHost<'_>) {
        if has_interrupted_migration(runner, &self.hosts) {
            self.interrupted_migrations
                .push((domu.name.clone(), runner.host.clone()));
        }

        let config = config_on(fleet, runner.host, &domu.name);
        let has_config_in =
            |folder: &str| config.is_some_and(|config| config.path.starts_with(folder));
        // If its home is not known, a domU belongs to the host that runs it, unless its config
        // there is a copy that a home has sent.
        let is_of_dead_home = match domu.home() {
            Some(home) => has_host(&self.hosts, home),
            None => has_config_in(CONFIG_COPIES_FOLDER),
        };
        let may_be_of_dead_home =
            has_replica_on_dead_host(runner, &self.hosts) && domu.home().is_none();
        let starts_at_boot = domu.is_taken_over() || has_config_in(BOOT_FOLDER);
        if is_of_dead_home {
            self.takeovers
                .push(takeover(domu, runner.host, &self.hosts));
        } else if may_be_of_dead_home && !starts_at_boot {
            self.domus_without_autostart.push(domu.name.clone());
        }
    }

    /// Adds a domU that is left down, and whose newest data is here. If its home is another host
    /// that has answered, the domU is that host's business instead.
    fn add_domu_left_down(&mut self, fleet: &Fleet, domu: &Domu<'_>) {
        let here = domu.here();
        let has_other_home = domu
            .home()
            .is_some_and(|home| !here.is_home() && fleet.has_answered(home));
        if has_other_home {
            return;
        }
        self.domus_left_down.push(domu.name.clone());
        let absent = here.absent_hosts_not_declared_dead();
        if absent.iter().any(|host| has_host(&self.hosts, host)) {
            self.possibly_stale_domus.push(domu.name.clone());
        }
    }

    /// Adds the hosts that a start of the domU would still wait for after this declaration.
    fn add_other_absent_hosts(&mut self, fleet: &Fleet, domu: &Domu<'_>) {
        for host in &domu.here().absent_hosts_not_declared_dead() {
            if !has_host(&self.hosts, host)
                && fleet.may_be_dead(host)
                && !is_declared_dead(domu, host)
            {
                add_host(&mut self.other_absent_hosts, host);
            }
        }
    }

    fn add_shared_tiebreakers(&mut self, here: &DomuOnHost<'_>) {
        for disk in here.disks.iter().filter(|disk| disk.is_shared()) {
            let tiebreakers = disk.links.iter().filter(|link| link.is_diskless);
            for host in tiebreakers.filter_map(DrbdLink::host) {
                self.shared_tiebreakers
                    .push((host.clone(), disk.name().clone()));
            }
        }
    }
}

fn has_replica_on_dead_host(on_host: &DomuOnHost<'_>, dead: &[HostName]) -> bool {
    on_host
        .links()
        .any(|link| dead.iter().any(|host| link.leads_to(host)))
}

/// Whether the host that runs a domU has an unfinished migration of it that waits for a dead host,
/// and that the declaration helps to end. A migration is *in flight* until its end is recorded. It
/// is *unfinished* until DRBD's options are restored as well.
fn has_interrupted_migration(runner: &DomuOnHost<'_>, dead: &[HostName]) -> bool {
    let Some(entry) = runner.state_entry else {
        return false;
    };
    // An entry in flight names the other end of its migration. Any other may not: that of a visitor
    // names the host that it came from, also after a failed migration to another one. So it may
    // wait for any dead host with a replica.
    let waits_for_dead_host = has_host(dead, &entry.host)
        || (has_replica_on_dead_host(runner, dead) && !entry.state.is_in_flight());
    // The declaration does not cover a disk that is StandAlone, so it would not help to end the
    // migration.
    let is_standalone_to_dead_host = runner
        .links()
        .any(|link| link.is_standalone() && dead.iter().any(|host| link.leads_to(host)));
    entry.is_unfinished() && waits_for_dead_host && !is_standalone_to_dead_host
}

/// The records that let `host` keep the domU in place of the `lost` hosts. No takeover begins
/// unless the home is, or may be, one of them.
fn takeover(domu: &Domu<'_>, host: &HostName, lost: &[HostName]) -> PlacementChange {
    changes(
        domu,
        PlacementEvent::RunsOn {
            host,
            lost_hosts: lost,
        },
    )
}

/// The other hosts that need the declaration too: they have a disk of the domU that this host
/// lacks, and would wait for a dead host.
fn survivors_to_notify<'a>(fleet: &Fleet, domu: &Domu<'a>, dead: &[HostName]) -> Vec<&'a HostName> {
    let mut survivors = Vec::new();
    // The first of the hosts is this one.
    for on_host in &domu.hosts[1..] {
        let has_other_disk = on_host
            .disks
            .iter()
            .any(|disk| domu.here().disk(disk.name()).is_none());
        let waits_for = |host: &HostName| {
            has_host(dead, host) && lacks_declaration(fleet, on_host, &domu.name, host)
        };
        if has_other_disk
            && on_host
                .absent_hosts_not_declared_dead()
                .iter()
                .any(waits_for)
        {
            survivors.push(on_host.host);
        }
    }
    survivors
}

/// Whether the survivor has no declaration that `dead` is dead, or one that leaves out the domU
/// although it runs there. For a domU that is down, the declaration may be unable to count, so
/// repeating it would not help.
fn lacks_declaration(
    fleet: &Fleet,
    survivor: &DomuOnHost<'_>,
    domu: &DomuName,
    dead: &HostName,
) -> bool {
    let inventory = fleet.inventory_of(survivor.host);
    let mut declarations = inventory.iter().flat_map(|inventory| &inventory.dead_hosts);
    let declaration = declarations.find(|declaration| declaration.host.same_host(dead));
    declaration
        .is_none_or(|known| survivor.running_domain().is_some() && !known.domus.contains(domu))
}

/// Whether any host that has answered has declared `host` dead for a disk of the domU. A start asks
/// the others for their declarations.
fn is_declared_dead(domu: &Domu<'_>, host: &HostName) -> bool {
    let mut dead = domu.disks().flat_map(|disk| &disk.dead_hosts);
    dead.any(|dead| dead.same_host(host))
}

fn config_on<'a>(fleet: &'a Fleet, host: &HostName, domu: &DomuName) -> Option<&'a ConfigSummary> {
    fleet.inventory_of(host)?.config(domu)
}

/// Whether this host could start the domU, and nothing hints at newer data elsewhere. Only then may
/// its disks begin a new data generation, which would otherwise compete with that data.
fn is_newest_here(domu: &Domu<'_>, dead: &[HostName]) -> bool {
    let here = domu.here();
    // UpToDate is not enough: other hosts may have gone on without a disk that is StandAlone, or
    // that lacks its quorum.
    let has_good_data = |disk: &DiskOnHost<'_>| {
        disk.replica.is_up_to_date()
            && !disk.replica.is_standalone()
            && disk
                .configured
                .is_some_and(|file| !file.lacks_quorum(disk.replica))
    };
    let mut absent_replicas = here
        .links()
        .filter(|link| !link.is_connected() && !link.is_diskless);
    // A domU that has left this host, or is migrating, may have written its last data elsewhere.
    let may_have_moved = here.sent_to().is_some() || domu.is_in_migration();
    here.can_start()
        && !may_have_moved
        && here.disks.iter().all(has_good_data)
        // An absent host that is not declared dead may have newer data.
        && absent_replicas.all(|link| link.host().is_some_and(|host| has_host(dead, host)))
}
