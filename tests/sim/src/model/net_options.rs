//! The options that DRBD 9 has for each connection, and DRBD 8 for its only one.

use crate::model::resource_files::TERMS;
use crate::model::{Conf, Fleet};
use serde::{Deserialize, Serialize};
use xen_drbd::core::drbd::{Connection, Fencing, Protocol, Role};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Net {
    pub two_primaries: bool,
    pub fencing: Fencing,
    pub protocol: Protocol,
}

/// Why the kernel refuses net options (`drbd_nl.c`, `_check_net_options`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NetRefusal {
    /// Error 164.
    BothPrimary,
    /// Error 139.
    NotProtocolC,
}

impl Conf {
    /// The options of the connection to this host.
    pub fn net(&self, peer: &str) -> Net {
        self.towards.get(peer).cloned().unwrap_or_else(|| Net {
            two_primaries: self.two_primaries,
            fencing: self.fencing.clone(),
            protocol: self.protocol.clone().unwrap_or(Protocol::C),
        })
    }

    /// Changes one of the connections to `peers`. The first one gives the common options, so equal
    /// options are always stored alike.
    pub fn change_net(&mut self, peers: &[String], peer: &str, change: impl Fn(&mut Net)) {
        let mut nets: Vec<(String, Net)> = peers.iter().map(|p| (p.clone(), self.net(p))).collect();
        if let Some((_, net)) = nets.iter_mut().find(|(name, _)| name == peer) {
            change(net);
        }
        let Some((_, common)) = nets.first().cloned() else {
            return;
        };
        self.towards = nets.into_iter().filter(|(_, net)| *net != common).collect();
        self.two_primaries = common.two_primaries;
        self.fencing = common.fencing;
        self.protocol = Some(common.protocol).filter(|protocol| *protocol != Protocol::C);
    }

    /// One of the [`TERMS`].
    pub fn term(&self, name: &str) -> Option<&str> {
        let value = self.other_net_options.get(name).map(String::as_str);
        value.or((name == "verify-alg" && self.verifies).then_some("crc32c"))
    }

    /// The empty word is DRBD's default.
    pub fn set_term(&mut self, name: &str, value: &str) {
        match value {
            // `verifies` stands for this algorithm.
            "crc32c" if name == "verify-alg" => self.other_net_options.remove(name),
            "" => self.other_net_options.remove(name),
            _ => self.other_net_options.insert(name.into(), value.into()),
        };
        if name == "verify-alg" {
            self.verifies = !value.is_empty();
        }
    }

    pub fn take_terms_of(&mut self, file: &Conf) {
        for name in TERMS {
            self.set_term(name, file.term(name).unwrap_or_default());
        }
    }

    pub fn allows_two_anywhere(&self) -> bool {
        self.two_primaries || self.towards.values().any(|net| net.two_primaries)
    }

    pub fn guards_anywhere(&self) -> bool {
        self.fencing.prevents_lone_promotion()
            || self
                .towards
                .values()
                .any(|net| net.fencing.prevents_lone_promotion())
    }
}

impl Fleet {
    /// The other hosts of a resource in the config file.
    pub fn other_hosts(&self, host: &str, resource: &str) -> Vec<String> {
        self.resource(resource)
            .into_iter()
            .flat_map(|resource| resource.hosts_in_file_of(host))
            .filter(|other| *other != host)
            .cloned()
            .collect()
    }

    /// Changes a connection in the config files of its two hosts, and in their kernels.
    pub fn configure_net(&mut self, resource: &str, [a, b]: [&str; 2], change: impl Fn(&mut Net)) {
        for (host, peer) in [(a, b), (b, a)] {
            let peers = self.other_hosts(host, resource);
            if let Some(replica) = self.replica_mut(host, resource) {
                replica.configured.change_net(&peers, peer, &change);
                replica.options.change_net(&peers, peer, &change);
            }
        }
    }

    fn change_net(&mut self, host: &str, resource: &str, peer: &str, change: impl Fn(&mut Net)) {
        let peers = self.other_hosts(host, resource);
        if let Some(replica) = self.replica_mut(host, resource) {
            replica.options.change_net(&peers, peer, change);
        }
    }

    /// Changes `allow-two-primaries` of one connection at run time, here and on a connected peer.
    pub fn set_two_primaries_with(
        &mut self,
        host: &str,
        resource: &str,
        peer: &str,
        value: bool,
    ) -> Result<(), NetRefusal> {
        let Some(replica) = self.replica(host, resource) else {
            return Ok(());
        };
        let net = replica.options.net(peer);
        let link = replica.peers.get(peer);
        let link = link.filter(|link| link.state == Connection::Connected);
        let are_primary =
            replica.role == Role::Primary && link.is_some_and(|l| l.seen_role == Role::Primary);
        if net.two_primaries && !value && are_primary {
            return Err(NetRefusal::BothPrimary);
        }
        if value && net.protocol != Protocol::C {
            return Err(NetRefusal::NotProtocolC);
        }
        if link.is_some_and(|link| link.silent_since.is_none()) {
            self.change_net(peer, resource, host, |net| net.two_primaries = value);
        }
        self.change_net(host, resource, peer, |net| net.two_primaries = value);
        if net.two_primaries != value {
            let word = if value { "yes" } else { "no" };
            self.log(format!("{host}: {resource} allow-two-primaries={word}"));
        }
        Ok(())
    }

    /// Changes one of the [`TERMS`] at run time. A connected peer takes a new `verify-alg` too, but
    /// keeps it when it is removed here (`receive_SyncParam`, and story 108).
    pub fn set_term(&mut self, host: &str, resource: &str, name: &str, value: &str) {
        let mut hosts = vec![host.to_string()];
        if let Some(replica) = self.replica(host, resource)
            && name == "verify-alg"
            && !value.is_empty()
        {
            hosts.extend(replica.connected().map(|(peer, _)| peer.to_string()));
        }
        for host in hosts {
            if let Some(replica) = self.replica_mut(&host, resource) {
                replica.options.set_term(name, value);
            }
        }
    }

    /// Changes `fencing` of one connection at run time, on this host only.
    pub fn set_fencing_of(&mut self, host: &str, resource: &str, peer: &str, value: &Fencing) {
        let replica = self.replica(host, resource);
        if replica.is_some_and(|replica| replica.options.net(peer).fencing != *value) {
            self.change_net(host, resource, peer, |net| net.fencing = value.clone());
            self.log(format!("{host}: {resource} fencing={value}"));
        }
    }

    /// Changes `fencing` of all connections.
    pub fn set_fencing(&mut self, host: &str, resource: &str, value: Fencing) {
        for peer in self.other_hosts(host, resource) {
            self.set_fencing_of(host, resource, &peer, &value);
        }
    }
}
