//! The hosts and domUs that a history begins with.

use proptest::prelude::*;
use proptest::sample::select;

pub const HOSTS: [&str; 4] = ["dom0-alpha", "dom0-beta", "dom0-gamma", "dom0-delta"];
pub const DOMUS: [&str; 3] = ["web", "mail", "shop"];

#[derive(Debug, Clone)]
pub struct Site {
    pub drbd: &'static str,
    pub toolstack: &'static str,
    pub keys: Keys,
    pub domus: Vec<Domu>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Keys {
    BothWays,
    /// Only the first host has a migration key, and it is the home of all domUs. Root may log in
    /// everywhere.
    OneWay,
}

#[derive(Debug, Clone)]
pub struct Domu {
    pub name: &'static str,
    /// The hosts with its disks. The first is its home.
    pub hosts: Vec<&'static str>,
    /// It votes, and has no disk.
    pub tiebreaker: Option<&'static str>,
    pub setup: Setup,
    /// The first of its DRBD minors.
    minor: usize,
}

#[derive(Debug, Clone, Copy)]
pub struct Setup {
    pub is_phy: bool,
    pub disks: Disks,
    pub has_fencing: bool,
    pub has_quorum: bool,
    /// Its config is in `/etc/xen/drbd-auto` on all its hosts, and not only at home.
    pub starts_anywhere: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disks {
    One,
    TwoResources,
    TwoVolumes,
}

/// Where the replicas of a domU are, relative to the hosts that are in use already.
#[derive(Debug, Clone, Copy)]
struct Placement {
    first: usize,
    distance: usize,
    third: Third,
}

/// A third host, which only DRBD 9 can have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Third {
    None,
    Replica,
    Tiebreaker,
}

pub fn any_site() -> impl Strategy<Value = Site> {
    let versions = select(vec![
        ("8.4", "xl"),
        ("8.4", "xl"),
        ("8.4", "xl"),
        ("9", "xl"),
        ("9", "xl"),
        ("9", "xl"),
        ("9", "xl"),
        ("9", "xl"),
        ("8.4", "xm"),
        ("8.3", "xm"),
        ("8.3", "xl"),
        ("9", "xm"),
    ]);
    let keys = prop_oneof![7 => Just(Keys::BothWays), 1 => Just(Keys::OneWay)];
    let domus = prop::collection::vec((any_placement(), any_setup()), 1..=DOMUS.len());
    (versions, keys, domus).prop_map(|((drbd, toolstack), keys, domus)| {
        let mut site = Site {
            drbd,
            toolstack,
            keys,
            domus: vec![],
        };
        for (placement, setup) in domus {
            site.add_domu(placement, setup);
        }
        site
    })
}

fn any_placement() -> impl Strategy<Value = Placement> {
    let third = prop_oneof![
        3 => Just(Third::None),
        5 => Just(Third::Replica),
        2 => Just(Third::Tiebreaker),
    ];
    (0..HOSTS.len(), 1..HOSTS.len(), third).prop_map(|(first, distance, third)| Placement {
        first,
        distance,
        third,
    })
}

fn any_setup() -> impl Strategy<Value = Setup> {
    let disks = prop_oneof![
        4 => Just(Disks::One),
        1 => Just(Disks::TwoResources),
        1 => Just(Disks::TwoVolumes),
    ];
    let weighted = prop::bool::weighted;
    let guards = (weighted(0.3), weighted(0.5));
    (weighted(0.4), disks, guards, weighted(0.25)).prop_map(
        |(is_phy, disks, (lacks_fencing, has_quorum), starts_at_home)| Setup {
            is_phy,
            disks,
            has_fencing: !lacks_fencing,
            has_quorum,
            starts_anywhere: !starts_at_home,
        },
    )
}

impl Site {
    /// The domU's home is in use already, so that all hosts hang together by their disks.
    fn add_domu(&mut self, placement: Placement, mut setup: Setup) {
        let in_use = self.hosts().len().max(1);
        let home = match self.keys {
            Keys::BothWays => {
                let mut homes = Vec::from_iter(0..in_use);
                homes.retain(|index| *index == 0 || self.has_disks(HOSTS[*index]));
                homes[placement.first % homes.len()]
            }
            Keys::OneWay => 0,
        };
        let count = HOSTS.len().min(in_use + 1);
        let standby = (home + 1 + (placement.distance - 1) % (count - 1)) % count;
        let mut hosts = vec![HOSTS[home], HOSTS[standby]];
        let third = HOSTS.into_iter().find(|host| !hosts.contains(host));
        let mut tiebreaker = None;
        match placement.third {
            Third::Replica if self.drbd == "9" => hosts.extend(third),
            Third::Tiebreaker if self.drbd == "9" => (tiebreaker, setup.has_quorum) = (third, true),
            _ => setup.has_quorum = false,
        }
        if self.drbd == "8.3" {
            // It has no volumes, and the manual asks for fencing in its drbd.conf.
            setup.has_fencing = true;
            if setup.disks == Disks::TwoVolumes {
                setup.disks = Disks::TwoResources;
            }
        }
        let name = DOMUS[self.domus.len()];
        let minor = 4 * self.domus.len() + 1;
        self.domus.push(Domu {
            name,
            hosts,
            tiebreaker,
            setup,
            minor,
        });
    }

    pub fn hosts(&self) -> Vec<&'static str> {
        let is_used = |host: &&str| self.domus.iter().any(|domu| domu.members().contains(host));
        HOSTS.into_iter().filter(is_used).collect()
    }

    /// A host without any is only a tiebreaker.
    fn has_disks(&self, host: &str) -> bool {
        self.domus.iter().any(|domu| domu.hosts.contains(&host))
    }

    /// With DRBD 8.3 a host never counts as dead, so each start without it needs a `failover`.
    pub fn keeps_the_word(&self) -> bool {
        self.drbd != "8.3"
    }

    pub fn has_key(&self, host: &str) -> bool {
        self.keys == Keys::BothWays || host == HOSTS[0]
    }

    /// The part `--- fleet` of a scenario.
    pub fn fleet_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for host in self.hosts() {
            lines.push(format!("host {host} {} {}", self.drbd, self.toolstack));
        }
        lines.push("introduce".to_string());
        for host in self.hosts() {
            if self.keys == Keys::OneWay {
                lines.push(format!("root-ssh {host}"));
            }
            if !self.has_key(host) {
                lines.push(format!("no-key {host}"));
            }
        }
        for domu in &self.domus {
            lines.extend(self.domu_lines(domu));
        }
        lines
    }

    fn domu_lines(&self, domu: &Domu) -> Vec<String> {
        let (name, hosts, setup) = (domu.name, domu.hosts.join(","), domu.setup);
        let mut lines = Vec::new();
        for (resource, minors) in domu.minors() {
            let members = domu.members().join(",");
            lines.push(format!("resource {resource} {minors} {members}"));
            if let Some(host) = domu.tiebreaker {
                lines.push(format!("diskless {resource} {host}"));
            }
            if setup.has_quorum {
                lines.push(format!("quorum {resource}"));
            }
            if setup.has_fencing {
                lines.push(format!("guarded {resource}"));
            }
            if self.drbd == "8.3" {
                lines.push(format!("for-good {resource}"));
            }
        }
        lines.push(format!(
            "domu {name} 128 {hosts} {}",
            domu.disks().join(" ")
        ));
        let standbys = &domu.hosts[1..];
        for host in standbys.iter().filter(|_| setup.starts_anywhere) {
            lines.push(format!("auto {host} {name}"));
        }
        let (home, standbys) = (domu.home(), standbys.join(","));
        lines.push(format!("table {home}: {name} {standbys} --live"));
        if !setup.is_phy {
            lines.push(format!("starts {home} {name}"));
        }
        lines
    }

    /// The lines of a script that start the domUs with `phy:` disks, which nothing promotes.
    pub fn first_lines(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for domu in self.domus.iter().filter(|domu| domu.setup.is_phy) {
            let (home, name) = (domu.home(), domu.name);
            for resource in domu.resources() {
                lines.push(format!("{home}$ drbdadm primary {resource}"));
            }
            lines.push(format!(
                "{home}$ {} create /etc/xen/{name}.cfg",
                self.toolstack
            ));
        }
        lines
    }
}

impl Domu {
    pub fn home(&self) -> &'static str {
        self.hosts[0]
    }

    /// The hosts of its drbd.conf.
    pub fn members(&self) -> Vec<&'static str> {
        self.hosts.iter().copied().chain(self.tiebreaker).collect()
    }

    pub fn kind(&self) -> &'static str {
        let Setup {
            has_quorum,
            has_fencing,
            ..
        } = self.setup;
        match (self.hosts.len(), has_quorum, has_fencing) {
            (2, false, _) => "two replicas",
            (2, true, _) => "tiebreaker",
            (_, false, _) => "three replicas",
            (_, true, false) => "quorum",
            (_, true, true) => "quorum and fencing",
        }
    }

    pub fn resources(&self) -> Vec<String> {
        let mut names = vec![self.name.to_string()];
        if self.setup.disks == Disks::TwoResources {
            names.push(format!("{}-data", self.name));
        }
        names
    }

    /// No config names it at first.
    pub fn added_resource(&self) -> String {
        format!("{}-new", self.name)
    }

    /// It has data of the domU from before the history.
    pub fn former_resource(&self) -> String {
        format!("{}-old", self.name)
    }

    /// Each resource that drbd.conf has for the domU, with its minors.
    fn minors(&self) -> Vec<(String, String)> {
        let first = self.minor;
        let mut minors = Vec::new();
        for (index, resource) in self.resources().into_iter().enumerate() {
            let numbers = match self.setup.disks {
                Disks::TwoVolumes => format!("{first},{}", first + 1),
                Disks::One | Disks::TwoResources => (first + index).to_string(),
            };
            minors.push((resource, numbers));
        }
        minors.push((self.added_resource(), (first + 2).to_string()));
        minors.push((self.former_resource(), (first + 3).to_string()));
        minors
    }

    /// The entries of `disk` in its config at first.
    pub fn disks(&self) -> Vec<String> {
        let name = self.name;
        let devices = match self.setup.disks {
            Disks::One => vec![name.to_string()],
            Disks::TwoResources => self.resources(),
            Disks::TwoVolumes => vec![format!("{name}/0"), format!("{name}/1")],
        };
        let mut disks = Vec::new();
        for (index, (device, vdev)) in devices.iter().zip(["xvda", "xvdb"]).enumerate() {
            disks.push(self.disk(device, index, vdev));
        }
        disks
    }

    pub fn disks_with_added(&self) -> Vec<String> {
        let mut disks = self.disks();
        disks.push(self.added_disk());
        disks
    }

    pub fn added_disk(&self) -> String {
        self.disk(&self.added_resource(), 2, "xvdc")
    }

    pub fn former_disk(&self) -> String {
        self.disk(&self.former_resource(), 3, "xvda")
    }

    fn disk(&self, device: &str, index: usize, vdev: &str) -> String {
        if self.setup.is_phy {
            format!("phy:/dev/drbd{},{vdev},w", self.minor + index)
        } else {
            format!("drbd:{device},{vdev},w")
        }
    }
}
