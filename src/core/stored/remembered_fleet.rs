//! What a host remembers of all hosts: which there are, and which guests each was running.
//!
//! A dead host cannot name its peers, so without this it would hide the hosts behind it. The
//! records travel with the lists and the inventories. They tell whom to ask, what to miss, and which
//! names another host has taken. They never permit a start that DRBD does not.
//!
//! Whoever sees a host differ from its record raises the record's *serial*, and the higher serial
//! wins. So no clock matters, and a host that has lost its files overtakes its old record.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::core::config::file_error::printable;
use crate::core::report::advice::Advice;
use crate::core::report::names::{DomuName, HostName, ResourceName, unique};
use crate::core::stored::dead_host::{BitmapUuids, DeadHost};
use crate::core::stored::domu_record::StopMark;
use crate::msg;

/// The most hosts that are followed. The records of a faulty peer could name any number.
const MAX_HOSTS: usize = 100;

/// The records, by the name that each host gives itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RememberedFleet(BTreeMap<HostName, RememberedHost>);

/// The fields are in the order in which they decide between two records.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
struct RememberedHost {
    serial: u32,
    /// The hosts that its table, its state file and its drbd.conf name.
    peers: Vec<HostName>,
    /// The domUs on DRBD that it was running, was waiting to start, or had sent away.
    domus: Vec<DomuName>,
    /// Its maintenance, with the end and the reason.
    #[serde(skip_serializing_if = "Option::is_none")]
    maintenance: Option<String>,
    /// For the domUs whose last mark there is a `start`, that serial. They drop this too.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    starts: BTreeMap<DomuName, u64>,
    /// The domUs that it has run while a host without their disks had a guest of the same name. Only
    /// the host itself records them.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    beside_namesakes: BTreeMap<DomuName, NameClaim>,
    /// The domUs that it wanted running, and did not have.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    down: Vec<DomuName>,
    /// The hosts that count as dead there, with the generations at which their disks parted. They
    /// drop this too.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    dead: BTreeMap<HostName, BTreeMap<ResourceName, BitmapUuids>>,
    /// The hosts that `setup ALL` has joined to it, and to which no chain of `peers` leads. Only the
    /// host itself records them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    distant_members: Vec<HostName>,
}

/// Which guest a host means by a name that another guest has too.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(default)]
struct NameClaim {
    resources: Vec<ResourceName>,
    /// The resources of the other claims that were known while the guest ran.
    beside: Vec<ResourceName>,
}

impl NameClaim {
    fn has_run_beside(&self, other: &NameClaim) -> bool {
        let mut known = self.beside.iter().chain(&self.resources);
        known.any(|it| other.resources.contains(it))
    }
}

/// A guest of this host, for telling it from others of its name.
pub(crate) struct OwnGuest<'a> {
    pub name: &'a DomuName,
    pub resources: Vec<ResourceName>,
    /// The other hosts that have one of its disks, or had it before a move.
    pub disk_hosts: Vec<HostName>,
}

impl RememberedHost {
    fn wants(&self, domu: &DomuName) -> bool {
        self.domus.contains(domu) || self.down.contains(domu)
    }

    /// Whether the guest of that name on this record's `host` is another one.
    fn has_namesake_of(&self, host: &HostName, guest: &OwnGuest<'_>) -> bool {
        let has_its_disks = guest.disk_hosts.contains(host);
        match self.beside_namesakes.get(guest.name) {
            Some(NameClaim { resources, .. }) => {
                !has_its_disks || !resources.iter().any(|it| guest.resources.contains(it))
            }
            None => !has_its_disks && self.domus.contains(guest.name),
        }
    }
}

impl RememberedFleet {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Changes the record of a host, and raises its serial if that makes a difference.
    fn update(&mut self, host: &HostName, change: impl FnOnce(&mut RememberedHost)) {
        let record = self.0.entry(host.clone()).or_default();
        let before = record.clone();
        change(record);
        if *record != before {
            record.serial = record.serial.saturating_add(1);
        }
    }

    /// Records what a host shows now.
    pub(crate) fn record(
        &mut self,
        host: &HostName,
        mut peers: Vec<HostName>,
        mut domus: Vec<DomuName>,
    ) {
        peers.sort();
        domus.sort();
        self.update(host, |record| {
            record.peers = peers;
            record.domus = domus;
        });
    }

    pub(crate) fn record_down(&mut self, host: &HostName, mut down: Vec<DomuName>) {
        down.sort();
        self.update(host, |record| {
            down.retain(|domu| !record.domus.contains(domu));
            record.down = down;
        });
    }

    pub(crate) fn record_dead(&mut self, host: &HostName, declarations: &[DeadHost]) {
        let disks_by_host = |it: &DeadHost| (it.host.clone(), it.disks.clone());
        let dead = declarations.iter().map(disks_by_host).collect();
        self.update(host, |record| record.dead = dead);
    }

    /// Whether the host counts as dead on any other.
    pub(crate) fn is_called_dead(&self, host: &HostName) -> bool {
        self.0.values().any(|record| record.dead.contains_key(host))
    }

    /// The serial of the dead host's record, if by that record it has called `us` dead too. Both
    /// must have parted at the same generation: otherwise they have been connected in between.
    pub(crate) fn serial_if_mutual(&self, dead: &DeadHost, us: &HostName) -> Option<u32> {
        let record = self.0.get(&dead.host)?;
        let mut disks = record.dead.get(us)?.iter();
        let is_mutual = disks.any(|(name, uuids)| dead.disks.get(name) == Some(uuids));
        is_mutual.then_some(record.serial)
    }

    pub(crate) fn record_maintenance(&mut self, host: &HostName, maintenance: Option<String>) {
        self.update(host, |record| record.maintenance = maintenance);
    }

    /// Records which domUs were started by a command, by the host's `marks`. A standby may be the only
    /// one to know that, even after the domU has ended there.
    pub(crate) fn record_starts(&mut self, host: &HostName, marks: &BTreeMap<DomuName, StopMark>) {
        let started = marks.iter().filter(|(_, mark)| !mark.off);
        let starts = started
            .map(|(domu, mark)| (domu.clone(), mark.serial))
            .collect();
        self.update(host, |record| record.starts = starts);
    }

    /// Records which of the `running` guests of `us` have a namesake. An entry stays for as long as its
    /// guest `has_config`, because so may the namesake that was kept from starting.
    pub(crate) fn record_namesakes(
        &mut self,
        us: &HostName,
        running: &[OwnGuest<'_>],
        has_config: impl Fn(&DomuName) -> bool,
    ) {
        let before = self.0.get(us).map(|own| own.beside_namesakes.clone());
        let mut recorded = before.unwrap_or_default();
        recorded.retain(|domu, _| has_config(domu));
        for guest in running {
            let namesakes = self.namesakes(us, guest);
            if namesakes.is_empty() && !recorded.contains_key(guest.name) {
                continue;
            }
            let claims = namesakes.iter().filter_map(|(_, claim)| *claim);
            let claim = NameClaim {
                resources: guest.resources.clone(),
                beside: claims.flat_map(|it| it.resources.clone()).collect(),
            };
            recorded.insert(guest.name.clone(), claim);
        }
        self.update(us, |record| record.beside_namesakes = recorded);
    }

    /// The host that has started a guest of this name on other disks, unless this guest has run
    /// beside it. That may be the same guest, restored from a backup. A host that has made no claim
    /// counts only if it `has_answered`: its record may be ours, from before a change of name.
    pub(crate) fn host_with_new_namesake(
        &self,
        us: &HostName,
        guest: &OwnGuest<'_>,
        has_answered: impl Fn(&HostName) -> bool,
    ) -> Option<&HostName> {
        let mut own_claims = Vec::new();
        for (host, record) in &self.0 {
            if host == us || !record.has_namesake_of(host, guest) {
                own_claims.extend(record.beside_namesakes.get(guest.name));
            }
        }
        let mut namesakes = self.namesakes(us, guest).into_iter();
        let (host, _) = namesakes.find(|(host, claim)| match claim {
            Some(claim) => !own_claims.iter().any(|own| own.has_run_beside(claim)),
            None => own_claims.is_empty() && has_answered(host),
        })?;
        Some(host)
    }

    fn namesakes(
        &self,
        us: &HostName,
        guest: &OwnGuest<'_>,
    ) -> Vec<(&HostName, Option<&NameClaim>)> {
        let mut namesakes = Vec::new();
        for (host, record) in &self.0 {
            if host != us && record.has_namesake_of(host, guest) {
                namesakes.push((host, record.beside_namesakes.get(guest.name)));
            }
        }
        namesakes
    }

    /// Whether the host was last seen with a `start` of the domU that is newer than this `stop`.
    pub(crate) fn has_started_since(
        &self,
        host: &HostName,
        domu: &DomuName,
        stop: &StopMark,
    ) -> bool {
        let start = self.0.get(host).and_then(|record| record.starts.get(domu));
        start.is_some_and(|serial| *serial > stop.serial)
    }

    /// Tells of the maintenance in which a host was last seen, which may be why it is silent.
    pub(crate) fn maintenance_remark(&self, host: &HostName) -> Option<Advice> {
        let state = self.0.get(host)?.maintenance.as_ref()?;
        Some(Advice::Do(msg!("It was last seen {}.", printable(state))))
    }

    /// Takes the newer records of another host.
    pub(crate) fn merge(&mut self, other: &RememberedFleet) {
        for (host, record) in &other.0 {
            if self.0.get(host).is_none_or(|known| known < record) {
                self.0.insert(host.clone(), record.clone());
            }
        }
    }

    /// Drops the other domUs from the records, which must not be saved afterwards.
    pub(crate) fn keep_only(&mut self, is_wanted: impl Fn(&DomuName) -> bool) {
        for record in self.0.values_mut() {
            record.domus.retain(&is_wanted);
            record.down.retain(&is_wanted);
        }
    }

    /// Records the hosts that `setup ALL` has joined to `us`.
    pub(crate) fn record_members(&mut self, us: &HostName, mut members: Vec<HostName>) {
        let near = self.with_peers(vec![us.clone()]);
        members.retain(|host| !near.contains(host));
        if members != self.distant_members(us) {
            self.update(us, |record| record.distant_members = members);
        }
    }

    /// The hosts that are in the fleet of `us` only because `setup ALL` has joined them.
    pub(crate) fn distant_members(&self, us: &HostName) -> &[HostName] {
        self.0.get(us).map_or(&[], |own| &own.distant_members)
    }

    /// The fleet of `us`: its peers, the hosts that were joined to it, their peers, and so on.
    pub(crate) fn other_hosts(&self, us: &HostName) -> Vec<HostName> {
        let first = [std::slice::from_ref(us), self.distant_members(us)].concat();
        self.with_peers(first).split_off(1)
    }

    /// These hosts, their peers, and so on.
    fn with_peers(&self, mut hosts: Vec<HostName>) -> Vec<HostName> {
        let mut next = 0;
        while let Some(host) = hosts.get(next) {
            for peer in self.peers_of(host) {
                if hosts.len() <= MAX_HOSTS && !hosts.contains(peer) {
                    hosts.push(peer.clone());
                }
            }
            next += 1;
        }
        hosts
    }

    /// The peers of these hosts, without those that are `known`.
    pub(crate) fn hosts_behind(&self, hosts: &[HostName], known: &[HostName]) -> Vec<HostName> {
        let peers = hosts.iter().flat_map(|host| self.peers_of(host));
        let mut behind = unique(peers.filter(|peer| !known.contains(peer)).cloned());
        behind.truncate(MAX_HOSTS.saturating_sub(known.len()));
        behind
    }

    /// Drops the records of the hosts that no host of the fleet names any more.
    pub(crate) fn forget_retired_hosts(&mut self, us: &HostName) {
        let others = self.other_hosts(us);
        self.0.retain(|host, _| host == us || others.contains(host));
    }

    pub(crate) fn forget_domu(&mut self, domu: &DomuName) {
        for host in Vec::from_iter(self.0.keys().cloned()) {
            self.forget_domu_on(&host, domu);
        }
    }

    pub(crate) fn forget_domu_on(&mut self, host: &HostName, domu: &DomuName) {
        if self.0.contains_key(host) {
            self.update(host, |record| {
                record.domus.retain(|other| other != domu);
                record.down.retain(|other| other != domu);
                record.starts.remove(domu);
            });
        }
    }

    /// The hosts that were last seen with the domU.
    pub(crate) fn hosts_with(&self, domu: &DomuName) -> Vec<HostName> {
        let records = self.0.iter().filter(|(_, it)| it.wants(domu));
        records.map(|(host, _)| host.clone()).collect()
    }

    /// A host that was last seen with a domU of this name.
    pub(crate) fn host_with(&self, name: &str) -> Option<&HostName> {
        let domu = name.parse().ok()?;
        let runner = self.0.iter().find(|(_, it)| it.domus.contains(&domu));
        let (host, _) = runner.or_else(|| self.0.iter().find(|(_, it)| it.wants(&domu)))?;
        Some(host)
    }

    /// The domUs of the host when it was last seen.
    pub(crate) fn domus_on(&self, host: &HostName) -> Vec<DomuName> {
        self.0.get(host).map_or(Vec::new(), |it| it.domus.clone())
    }

    /// The same, and those that no host was running. Their alarm must outlast the host.
    pub(crate) fn domus_wanted_on(&self, host: &HostName) -> Vec<DomuName> {
        let mut domus = self.domus_on(host);
        for domu in self.0.get(host).iter().flat_map(|record| &record.down) {
            if !self.0.values().any(|other| other.domus.contains(domu)) {
                domus.push(domu.clone());
            }
        }
        domus
    }

    /// The domUs that any host has or wants.
    pub(crate) fn all_domus(&self) -> BTreeSet<&DomuName> {
        let records = self.0.values();
        records
            .flat_map(|it| it.domus.iter().chain(&it.down))
            .collect()
    }

    fn peers_of(&self, host: &HostName) -> &[HostName] {
        self.0.get(host).map_or(&[], |record| &record.peers)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::report::names::host;
    use crate::core::stored::state_file::Moment;

    fn names<T: std::str::FromStr<Err: std::fmt::Debug>>(words: &str) -> Vec<T> {
        words
            .split_whitespace()
            .map(|word| word.parse().unwrap())
            .collect()
    }

    fn chain() -> RememberedFleet {
        let mut fleet = RememberedFleet::default();
        fleet.record(&host("a"), names("b"), names(""));
        fleet.record(&host("b"), names("a c"), names("web"));
        fleet.record(&host("c"), names("b d"), names("db"));
        fleet
    }

    #[test]
    fn hosts_behind_others_are_known_until_nobody_names_them() {
        let mut fleet = chain();
        assert_eq!(fleet.other_hosts(&host("a")), names::<HostName>("b c d"));

        fleet.record(&host("b"), names("a"), names("web"));
        fleet.forget_retired_hosts(&host("a"));
        assert_eq!(fleet.other_hosts(&host("a")), [host("b")]);
        assert!(fleet.domus_on(&host("c")).is_empty());
    }

    #[test]
    fn only_the_next_unknown_hosts_are_behind_a_host() {
        let behind = |hosts, known| chain().hosts_behind(&names(hosts), &names(known));
        assert_eq!(behind("b", "a b"), [host("c")]);
        assert_eq!(behind("c", "a b c"), [host("d")]);
        assert!(behind("d", "a b c d").is_empty());
        assert!(behind("b", "a b c").is_empty());
    }

    #[test]
    fn only_a_later_start_of_a_remembered_domu_outdates_a_stop() {
        let web: DomuName = "web".parse().unwrap();
        let mark = |off, at| StopMark::superseding(None, off, Moment(at), "admin", None);
        let mut fleet = chain();
        fleet.record_starts(&host("b"), &[(web.clone(), mark(false, 20))].into());
        assert!(fleet.has_started_since(&host("b"), &web, &mark(true, 19)));
        assert!(!fleet.has_started_since(&host("b"), &web, &mark(true, 20)));
        assert!(!fleet.has_started_since(&host("c"), &web, &mark(true, 19)));

        fleet.forget_domu(&web);
        assert!(!fleet.has_started_since(&host("b"), &web, &mark(true, 19)));
    }

    #[test]
    fn a_name_is_taken_unless_the_guest_has_run_beside_its_namesake() {
        let web: DomuName = "web".parse().unwrap();
        let guest = |resource, standby| OwnGuest {
            name: &web,
            resources: names(resource),
            disk_hosts: names(standby),
        };
        let (old, restored) = (guest("old", "a b"), guest("new", "c d"));
        let mut fleet = chain();
        let taken_by = |fleet: &RememberedFleet, us, guest| {
            let taker = fleet.host_with_new_namesake(&host(us), guest, |_| false);
            taker.cloned()
        };
        assert_eq!(taken_by(&fleet, "a", &old), None);

        fleet.record(&host("c"), names("b d"), names("web"));
        fleet.record_namesakes(&host("c"), &[guest("new", "d")], |_| true);
        // It stays taken while the restored guest is down, and its own standby may start that.
        fleet.record(&host("c"), names("b d"), names(""));
        fleet.record_namesakes(&host("c"), &[], |_| true);
        assert_eq!(taken_by(&fleet, "a", &old), Some(host("c")));
        assert_eq!(taken_by(&fleet, "c", &restored), None);
        assert_eq!(taken_by(&fleet, "d", &restored), None);

        // The operator starts the old one instead.
        fleet.record_namesakes(&host("b"), &[guest("old", "a")], |_| true);
        assert_eq!(taken_by(&fleet, "a", &old), None);
        assert_eq!(taken_by(&fleet, "c", &restored), Some(host("b")));

        fleet.record_namesakes(&host("c"), &[guest("new", "d")], |_| true);
        assert_eq!(taken_by(&fleet, "a", &old), None);
        assert_eq!(taken_by(&fleet, "c", &restored), None);
    }

    #[test]
    fn an_old_record_does_not_bring_a_forgotten_domu_back() {
        let mut fleet = chain();
        fleet.forget_domu(&"web".parse().unwrap());
        fleet.merge(&chain());
        assert!(fleet.domus_on(&host("b")).is_empty());
    }

    #[test]
    fn a_host_that_has_lost_its_files_overtakes_its_old_record() {
        let mut elsewhere = chain();
        elsewhere.record(&host("b"), names("a c"), names("mail web"));

        let mut replaced = RememberedFleet::default();
        replaced.merge(&elsewhere);
        replaced.record(&host("b"), names("a c"), names("dns"));
        elsewhere.merge(&replaced);
        assert_eq!(elsewhere.domus_on(&host("b")), names::<DomuName>("dns"));
    }
}
