//! Hosts with nothing but the resource `r0`, as in the measurements with bare DRBD.

use crate::*;
use sim::Lab;
use sim::model::Conf;
use xen_drbd::core::drbd::Fencing;

pub const A: &str = "dom0-a";
pub const B: &str = "dom0-b";
pub const C: &str = "dom0-c";

pub struct Bare(pub Lab);

pub fn conf(fencing: bool, quorum: bool) -> Conf {
    Conf {
        fencing: if fencing {
            Fencing::ResourceOnly
        } else {
            Fencing::DontCare
        },
        quorum,
        ..Conf::default()
    }
}

impl Bare {
    pub fn new(version: DrbdVersion, hosts: &[&str], conf: Conf) -> Bare {
        let lab = Lab::new(1);
        for host in hosts {
            lab.host(host, version, Toolstack::Xl);
        }
        lab.resource_of("r0", &[0], hosts, conf);
        Bare(lab)
    }

    /// Runs `drbdadm WORDS r0`, which must succeed.
    pub fn adm(&self, host: &str, words: &str) -> String {
        out(&self.0, host, &format!("drbdadm {words} r0"))
    }

    pub fn attempt(&self, host: &str, words: &str) -> i32 {
        self.code_of(host, &format!("drbdadm {words} r0"))
    }

    /// The kernel's error number, or else the exit code.
    pub fn code_of(&self, host: &str, command: &str) -> i32 {
        let ran = sh(&self.0, host, command);
        let mut parts = ran.err.split(['(', ')']);
        parts.find_map(|it| it.parse().ok()).unwrap_or(ran.code)
    }

    pub fn promote(&self, host: &str) -> i32 {
        self.attempt(host, "primary")
    }

    /// Whether a write ends.
    pub fn writes(&self, host: &str) -> bool {
        let beat = self.0.clock();
        self.0.with(|f| f.write_beat(host, "r0", 0, host, beat))
    }

    pub fn lead(&self, host: &str) {
        self.adm(host, "primary");
        assert!(self.writes(host));
    }

    /// The host's own disk, then those of its peers by name.
    pub fn disks(&self, host: &str) -> String {
        self.adm(host, "dstate").trim().to_string()
    }

    pub fn connections(&self, host: &str) -> String {
        self.adm(host, "cstate").trim().replace('\n', " ")
    }

    pub fn shows(&self, host: &str, words: &str) -> bool {
        out(&self.0, host, "drbdsetup events2 --now --statistics").contains(words)
    }

    /// Long enough for DRBD to notice a loss, and for a resync.
    pub fn settle(&self) {
        self.0.pass(15_000);
    }

    pub fn cut(&self, host: &str, peers: &[&str]) {
        for peer in peers {
            self.0.with(|f| f.cut(host, peer, true, true, None));
        }
        self.settle();
    }

    pub fn mend(&self, host: &str, peers: &[&str]) {
        for peer in peers {
            self.0.with(|f| f.mend(host, peer));
        }
        self.settle();
    }

    pub fn power_off(&self, host: &str) {
        self.0.with(|f| f.power_off(host));
        self.settle();
    }

    pub fn boot(&self, host: &str) {
        self.0.with(|f| f.boot(host));
        self.settle();
    }
}
