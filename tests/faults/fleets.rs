//! The fleets, which take turns.

use sim::driver::Host;

pub const ALPHA: Host = "dom0-alpha";
pub const BETA: Host = "dom0-beta";
pub const GAMMA: Host = "dom0-gamma";
pub const DELTA: Host = "dom0-delta";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    Pair,
    /// Three hosts with two replicas: beta is the standby of the others.
    Chain,
    /// Three replicas.
    Triple,
    /// Three replicas, of which DRBD needs a majority.
    Quorum,
}

/// What fences a lost host.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Cluster {
    Switches,
    /// In a pair, with a qdevice.
    Watchdog,
}

/// The host dom0-delta, for the tasks that need one more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Extra {
    /// It belongs to the fleet, and has a guest.
    Member,
    /// It is installed, and nothing names it.
    Stranger,
}

#[derive(Clone, Copy)]
pub struct Layout {
    pub shape: Shape,
    drbd: &'static str,
    pub cluster: Option<Cluster>,
}

/// Neighbours differ, because related columns are neighbours too.
pub const LAYOUTS: [Layout; 12] = [
    Layout::new(Shape::Pair, "8.4", None),
    Layout::new(Shape::Chain, "9", Some(Cluster::Switches)),
    Layout::new(Shape::Triple, "9", None),
    Layout::new(Shape::Pair, "8.4", Some(Cluster::Watchdog)),
    Layout::new(Shape::Chain, "9", None),
    Layout::new(Shape::Quorum, "9", Some(Cluster::Watchdog)),
    Layout::new(Shape::Pair, "9", None),
    Layout::new(Shape::Chain, "8.4", Some(Cluster::Watchdog)),
    Layout::new(Shape::Quorum, "9", None),
    Layout::new(Shape::Pair, "9", Some(Cluster::Switches)),
    Layout::new(Shape::Chain, "8.4", None),
    Layout::new(Shape::Triple, "9", Some(Cluster::Switches)),
];

impl Layout {
    pub const fn new(shape: Shape, drbd: &'static str, cluster: Option<Cluster>) -> Layout {
        Layout {
            shape,
            drbd,
            cluster,
        }
    }

    pub fn name(&self) -> String {
        let shape = match self.shape {
            Shape::Pair => "pair",
            Shape::Chain => "chain",
            Shape::Triple => "triple",
            Shape::Quorum => "quorum",
        };
        let cluster = self.cluster.map_or("", |_| "-cluster");
        format!("{shape}-{}{cluster}", self.drbd)
    }

    pub fn has_three_replicas(&self) -> bool {
        matches!(self.shape, Shape::Triple | Shape::Quorum)
    }

    /// Its address goes with the carrier, and DRBD 8.4 gives up. The chains have that version on a switch.
    pub fn has_direct_cable(&self) -> bool {
        self.shape == Shape::Pair && self.drbd == "8.4"
    }

    pub fn hosts(&self, extra: Option<Extra>) -> Vec<Host> {
        let mut hosts = vec![ALPHA, BETA];
        hosts.extend((self.shape != Shape::Pair).then_some(GAMMA));
        hosts.extend(extra.map(|_| DELTA));
        hosts
    }

    /// Each guest with the hosts of its disk. The first is its home.
    fn guests(&self, extra: Option<Extra>) -> Vec<(&'static str, Vec<Host>)> {
        let (web, mail) = match self.shape {
            Shape::Pair => (vec![ALPHA, BETA], vec![BETA, ALPHA]),
            Shape::Chain => (vec![ALPHA, BETA], vec![GAMMA, BETA]),
            Shape::Triple | Shape::Quorum => (vec![ALPHA, BETA, GAMMA], vec![GAMMA, BETA, ALPHA]),
        };
        let mut guests = vec![("web", web), ("mail", mail)];
        if extra == Some(Extra::Member) {
            guests.push(("wiki", vec![DELTA, BETA]));
        }
        guests
    }

    /// As in `--- fleet`.
    pub fn lines(&self, extra: Option<Extra>) -> Vec<String> {
        let mut lines = Vec::new();
        for host in self.hosts(extra) {
            lines.push(format!("host {host} {} xl", self.drbd));
        }
        for (index, (guest, hosts)) in self.guests(extra).into_iter().enumerate() {
            let (home, standbys) = (hosts[0], hosts[1..].join(","));
            let fencing = self.cluster.map_or("guarded", |_| "handlers");
            lines.push(format!("resource {guest} {} {home},{standbys}", index + 1));
            lines.push(format!("{fencing} {guest}"));
            if self.shape == Shape::Quorum && hosts.len() == 3 {
                lines.push(format!("quorum {guest}"));
            }
            lines.push(format!("verify-alg {guest}"));
            lines.push(format!("domu {guest} 64 {home} drbd:{guest},xvda,w"));
            lines.push(format!("table {home}: {guest} {standbys}"));
            lines.push(format!("starts {home} {guest}"));
        }
        lines.extend(["resync web 25s", "drbd-network", "storage"].map(String::from));
        if self.has_direct_cable() && extra.is_none() {
            lines.push(format!("direct-cable {ALPHA} {BETA}"));
        }
        if self.shape == Shape::Pair && self.cluster == Some(Cluster::Watchdog) {
            lines.extend(
                ["host backup 8.4 xl", "root-ssh backup", "qnetd backup"].map(String::from),
            );
        }
        lines
    }

    /// Leaves each guest one config, in the boot folder of its home.
    pub fn first_script_lines(&self, extra: Option<Extra>) -> Vec<String> {
        let mut lines = Vec::new();
        for (guest, hosts) in self.guests(extra) {
            lines.push(format!("hide {} /etc/xen/{guest}.cfg", hosts[0]));
        }
        lines
    }

    pub fn setup_command(&self, members: usize) -> String {
        let options = match (self.cluster, members) {
            (None, _) => "",
            (Some(Cluster::Switches), _) => " --cluster",
            (Some(Cluster::Watchdog), 2) if self.shape == Shape::Pair => {
                " --cluster --qdevice backup"
            }
            (Some(Cluster::Watchdog), _) => " --cluster --watchdog",
        };
        format!("xen-migrate setup ALL{options} --install")
    }
}
