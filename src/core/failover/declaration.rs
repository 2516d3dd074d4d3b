//! The declaration that hosts are dead, which `failover ALL` makes beside starting their domUs.
//!
//! Once a host is declared dead, starts no longer wait for it. The declaration is saved for each
//! disk, and *counts* for a disk only while that disk is *ahead* of the dead host: it has begun a
//! DRBD data generation that the host has not seen (see [`crate::core::stored::dead_host`]).
//!
//! This module only plans. It goes through all domUs, and collects in a [`Declaration`] which disks
//! may be covered, what else has to be done, and what the operator must be told.
//! `failover/declare.rs` then looks which of those disks are ahead, and saves the result.
//!
//! A domU is *left down* if the failover does not start it because it was, or may have been,
//! stopped on purpose. The *runner* of a domU is the host on which it runs.

use crate::core::domu_config::BOOT_FOLDER;
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::failover::Orphans;
use crate::core::fleet::model::{DiskOnHost, Domu, DomuOnHost, Fleet};
use crate::core::lifecycle::events::{PlacementChange, PlacementEvent, changes};
use crate::core::placement::is_home_dead;
use crate::core::report::names::{DomuName, HostName, ResourceName, add_missing};

/// What a failover records and reports when it declares hosts dead.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Declaration {
    /// The hosts that are declared dead.
    pub hosts: Vec<HostName>,

    // What the declaration covers.
    /// The disks for which the declaration may count. It does for those of them that are ahead of
    /// one of the dead hosts.
    pub disks: Vec<ResourceName>,
    /// The domUs that have these disks.
    pub domus: Vec<DomuName>,
    /// Each of these disks with its domU.
    pub disk_owners: Vec<(ResourceName, DomuName)>,

    // What it must not cover.
    /// The disks of the domUs that are down, and whose data here may be old. If the declaration
    /// covered them, the daemon would start such a domU. Only a failover of that domU may add them.
    pub possibly_stale_disks: Vec<ResourceName>,
    /// Each tiebreaker of a shared resource, with that resource. The declaration cannot count for
    /// such a host: it has no disk, so no metadata would show that it has been back and runs a
    /// domU.
    pub shared_tiebreakers: Vec<(HostName, ResourceName)>,

    // What else the failover does.
    /// The domUs that are left down, and whose data here is certainly current. Their disks are made
    /// Primary for a moment: only a new generation can show later that the dead host has not come
    /// back and started one.
    pub domus_left_down: Vec<DomuName>,
    /// The takeovers to save for the domUs that run or are left down. A change is empty if its domU
    /// turns out to need none.
    pub takeovers: Vec<PlacementChange>,
    /// The migrations to recover, because they wait for a dead host: each domU with its runner.
    pub interrupted_migrations: Vec<(DomuName, HostName)>,

    // What the operator is told.
    /// The running domUs that may be those of a dead host, and that no host would start at boot.
    pub domus_without_autostart: Vec<DomuName>,
    /// Further hosts for which the domUs would wait: they may be dead, and no host has declared
    /// that.
    pub other_absent_hosts: Vec<HostName>,
    /// The other hosts on which the operator has to repeat the declaration, because they have a
    /// disk that this host lacks.
    pub survivors_to_notify: Vec<HostName>,
    /// This run has already declared the hosts dead for another domU, and has said so. Only
    /// `failover/by_name.rs` sets this, to avoid a repeated message.
    pub is_addition: bool,
    /// The cluster makes it, and no person.
    pub is_unattended: bool,
}

impl Declaration {
    /// A declaration that covers nothing yet.
    pub(crate) fn of_hosts(hosts: &[HostName]) -> Declaration {
        Declaration {
            hosts: hosts.to_vec(),
            ..Declaration::default()
        }
    }

    /// The declaration for `failover ALL`. `domus` are all domUs, including the `orphans`, but
    /// without those of `--except` and those of a cluster.
    pub(crate) fn for_failover_all(
        fleet: &Fleet,
        hosts: &[HostName],
        domus: &[&Domu<'_>],
        orphans: &Orphans,
    ) -> Declaration {
        let mut declaration = Declaration::of_hosts(hosts);
        for domu in domus {
            declaration.add_domu(fleet, domu, orphans);
        }
        declaration
    }

    /// Adds everything that follows for one domU from the death of the hosts.
    fn add_domu(&mut self, fleet: &Fleet, domu: &Domu<'_>, orphans: &Orphans) {
        let is_left_down = orphans.counts_as_stopped_on_purpose(&domu.name);
        let disks = domu.here().disks.iter().map(DiskOnHost::name);
        if is_left_down && is_newest_here(domu, &self.hosts) {
            self.cover(&domu.name, disks);
            self.add_domu_left_down(fleet, domu);
        } else if is_left_down || orphans.names_except_off().any(|name| *name == domu.name) {
            // It is any other orphan. Only its own failover judges whether the data here will do.
            self.possibly_stale_disks.extend(disks.cloned());
        } else {
            // It runs on a host that has answered, or does not depend on a dead host.
            self.cover(&domu.name, disks);
        }
        if let Some(runner) = domu.current_host() {
            if has_interrupted_migration(runner, &self.hosts) {
                self.interrupted_migrations
                    .push((domu.name.clone(), runner.host.clone()));
            }
            // The runner takes that only from a host that has to do with the domU.
            if domu.here().has_more_than_table_entry() {
                self.take_over_running_domu(fleet, domu, runner);
            }
        }
        self.add_other_absent_hosts(fleet, domu);
        self.add_survivors_to_notify(fleet, domu);
        self.add_shared_tiebreakers(domu.here());
    }

    pub(crate) fn cover<'r>(
        &mut self,
        domu: &DomuName,
        disks: impl IntoIterator<Item = &'r ResourceName>,
    ) {
        for disk in disks {
            self.disk_owners.push((disk.clone(), domu.clone()));
            self.disks.push(disk.clone());
        }
        self.domus.push(domu.clone());
    }

    /// Lets the runner take the domU over if its home is dead, so that the runner starts it at
    /// boot. If it is unclear whether the home is dead, the operator is warned instead.
    fn take_over_running_domu(&mut self, fleet: &Fleet, domu: &Domu<'_>, runner: &DomuOnHost<'_>) {
        let there = fleet.inventory_of(runner.host);
        let config = there.and_then(|it| it.config(&domu.name));
        let path = config.map(|config| config.path.as_str());
        if is_home_dead(domu.home(), path, &self.hosts) {
            return self.add_takeover(domu, runner.host);
        }

        // If nothing names the home, any host with a replica could be it, also a dead one.
        let may_home_be_dead =
            domu.home().is_none() && has_replica_on_dead_host(runner, &self.hosts);
        // A host starts at boot what it has taken over, and what is in its boot folder.
        let starts_at_boot =
            domu.is_taken_over() || path.is_some_and(|path| path.starts_with(BOOT_FOLDER));
        if may_home_be_dead && !starts_at_boot {
            self.domus_without_autostart.push(domu.name.clone());
        }
    }

    /// Lets `keeper` keep the domU in place of its home. No takeover begins unless the home is, or
    /// may be, one of the dead hosts.
    fn add_takeover(&mut self, domu: &Domu<'_>, keeper: &HostName) {
        let event = PlacementEvent::RunsOn {
            host: keeper,
            lost_hosts: &self.hosts,
        };
        self.takeovers.push(changes(domu, event));
    }

    /// Lets this host keep a domU that is left down in place of a dead home, and plans that its
    /// disks get ahead of the dead hosts.
    fn add_domu_left_down(&mut self, fleet: &Fleet, domu: &Domu<'_>) {
        let here = domu.here();
        // Only a runner takes over a domU that runs. And a domU that some host has taken over
        // already stays with that host: a new takeover here would end the one there.
        if domu.current_host().is_none() && !domu.is_taken_over() {
            self.add_takeover(domu, here.host);
        }
        // If its home is another host that has answered, the disks are that host's business.
        if here.is_home() || !domu.home().is_some_and(|home| fleet.has_answered(home)) {
            self.domus_left_down.push(domu.name.clone());
        }
    }

    /// Adds the hosts that a start of the domU would still wait for after this declaration.
    fn add_other_absent_hosts(&mut self, fleet: &Fleet, domu: &Domu<'_>) {
        // This list goes only by the declarations of this host. A start also accepts those of the
        // others.
        for host in &domu.here().absent_hosts_not_declared_dead() {
            let is_declared_anywhere = domu.disks().any(|disk| disk.dead_hosts.contains(&host));
            if !self.hosts.contains(host) && fleet.may_be_dead(host) && !is_declared_anywhere {
                add_missing(&mut self.other_absent_hosts, [host.clone()]);
            }
        }
    }

    /// Adds the other hosts that need a declaration of their own. The one here covers only the
    /// disks of this host, so a start that needs another disk would still wait for the dead host.
    fn add_survivors_to_notify(&mut self, fleet: &Fleet, domu: &Domu<'_>) {
        // The first of the hosts is this one.
        for other in &domu.hosts[1..] {
            let is_lacking_here = |disk: &DiskOnHost<'_>| domu.here().disk(disk.name()).is_none();
            let has_other_disk = other.disks.iter().any(is_lacking_here);
            if has_other_disk && needs_declaration(fleet, other, &domu.name, &self.hosts) {
                add_missing(&mut self.survivors_to_notify, [other.host.clone()]);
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
    on_host.links().any(|link| leads_to_any(link, dead))
}

fn leads_to_any(link: &DrbdLink<'_>, hosts: &[HostName]) -> bool {
    hosts.iter().any(|host| link.leads_to(host))
}

/// Whether the runner has an unfinished migration of the domU that waits for a dead host, and that
/// `recover` can end once the declaration is saved.
fn has_interrupted_migration(runner: &DomuOnHost<'_>, dead: &[HostName]) -> bool {
    let Some(entry) = runner.state_entry.filter(|entry| entry.is_unfinished()) else {
        return false;
    };
    // A declaration never counts for a disk that is StandAlone towards the dead host, so it would
    // not help `recover`.
    let mut standalone = runner.links().filter(|link| link.is_standalone());
    if standalone.any(|link| leads_to_any(link, dead)) {
        return false;
    }
    if dead.contains(&entry.host) {
        return true;
    }
    // An entry in flight names the other end of its migration, and that host is not dead.
    if entry.state.is_in_flight() {
        return false;
    }
    // Only the cleanup is left, and the entry need not name the host that it waits for. Say a
    // visitor from alpha has failed to migrate on to gamma: its entry names alpha again. So any
    // dead host with a replica may be the one.
    has_replica_on_dead_host(runner, dead)
}

/// Whether a start of the domU on the `other` host would wait for one of the `dead` hosts, and a
/// declaration there would change that.
fn needs_declaration(
    fleet: &Fleet,
    other: &DomuOnHost<'_>,
    domu: &DomuName,
    dead: &[HostName],
) -> bool {
    let mut waited_for = other.absent_hosts_not_declared_dead();
    waited_for.retain(|host| dead.contains(host));
    let there = fleet.inventory_of(other.host);
    let saved = there.map_or(&[][..], |it| &it.dead_hosts);
    waited_for.iter().any(|dead_host| {
        match saved.iter().find(|it| it.host == *dead_host) {
            None => true,
            // Repeating it would add a domU that runs there. One that is down may be left out
            // again, because its data may be old.
            Some(saved) => other.running_domain().is_some() && !saved.domus.contains(domu),
        }
    })
}

/// Whether this host could start the domU, and nothing hints at newer data elsewhere. Only then may
/// its disks begin a new data generation, which would otherwise compete with that data.
fn is_newest_here(domu: &Domu<'_>, dead: &[HostName]) -> bool {
    let here = domu.here();
    // UpToDate is not enough: other hosts may have gone on without a disk that is StandAlone, or
    // that lacks its quorum.
    let has_good_data = |disk: &DiskOnHost<'_>| {
        disk.replica.is_up_to_date()
            && !disk.is_suspect()
            && !disk.has_outdated_data
            && !disk.replica.is_standalone()
            && disk
                .configured
                .is_some_and(|config| !config.lacks_quorum(disk.replica))
    };
    // A domU that has left this host, or is migrating, may have written its last data elsewhere.
    let may_have_moved = here.sent_to().is_some() || domu.is_in_migration();
    // An absent host that is not declared dead may have newer data.
    let are_only_dead_hosts_absent = here
        .links()
        .filter(|link| !link.is_connected() && !link.is_diskless)
        .all(|link| link.host().is_some_and(|host| dead.contains(host)));
    here.can_start()
        && !here.may_lack_its_shutdown()
        && !may_have_moved
        && here.disks.iter().all(has_good_data)
        && are_only_dead_hosts_absent
}
