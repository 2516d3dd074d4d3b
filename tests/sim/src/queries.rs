//! The state of the simulated hosts, as tests need it.

use crate::model::{Fleet, Millis};
use crate::{Finding, Lab, Ran};
use xen_drbd::core::drbd::Role;

impl Lab {
    /// The simulated time in milliseconds.
    pub fn clock(&self) -> Millis {
        self.with(|f| f.clock + f.time_in_helper.unwrap_or(0))
    }

    /// The hosts on which a guest runs.
    pub fn runs_on(&self, guest: &str) -> Vec<String> {
        self.with(|f| {
            f.hosts
                .values()
                .filter(|h| h.domains.iter().any(|d| d.guest == guest && d.executes()))
                .map(|h| h.name.clone())
                .collect()
        })
    }

    /// The caps of all copies of a guest; 0 is none.
    pub fn caps(&self, guest: &str) -> Vec<u32> {
        self.with(|f| {
            let domains = f.hosts.values().flat_map(|host| &host.domains);
            let copies = domains.filter(|domain| domain.guest == guest);
            copies.map(|domain| domain.config.cap).collect()
        })
    }

    /// The domains on a host, with their state letters.
    pub fn domains(&self, host: &str) -> Vec<(String, String)> {
        self.with(|f| {
            f.host(host)
                .domains
                .iter()
                .map(|d| (d.name.clone(), d.letters()))
                .collect()
        })
    }

    pub fn disk_states(&self, host: &str, name: &str) -> Vec<u32> {
        self.with(|f| {
            f.host(host)
                .domain(name)
                .map(|d| d.disks.iter().map(|k| k.state).collect())
                .unwrap_or_default()
        })
    }

    /// The number of a guest's last heartbeat that its disks have acknowledged.
    pub fn beats(&self, guest: &str) -> u64 {
        self.with(|f| f.acknowledged.get(guest).copied().unwrap_or(0))
    }

    /// A resource's role on a host; `Unknown` if it is not up.
    pub fn role(&self, host: &str, resource: &str) -> Role {
        self.with(|f| {
            f.replica(host, resource)
                .filter(|r| r.up)
                .map_or(Role::Unknown, |r| r.role.clone())
        })
    }

    /// `allow-two-primaries` and `fencing` as they are in force.
    pub fn options(&self, host: &str, resource: &str) -> (bool, String) {
        self.with(|f| {
            f.replica(host, resource)
                .map(|r| {
                    (
                        r.options.allows_two_anywhere(),
                        r.options.fencing.to_string(),
                    )
                })
                .unwrap_or_default()
        })
    }

    /// The state of the connection to the first peer.
    pub fn connection(&self, host: &str, resource: &str) -> String {
        self.with(|f| {
            f.replica(host, resource)
                .and_then(|r| r.peers.values().next())
                .map(|l| l.state.to_string())
                .unwrap_or_default()
        })
    }

    pub fn file(&self, host: &str, path: &str) -> Option<String> {
        self.with(|f| f.host(host).files.text(path))
    }

    pub fn put(&self, host: &str, path: &str, text: &str) {
        self.with(|f| {
            let _ = f.host_mut(host).files.write(path, text.as_bytes(), 0o644);
        });
    }

    /// The names of the locks that are held on a host.
    pub fn locks(&self, host: &str) -> Vec<String> {
        self.with(|f| f.host(host).locks.keys().cloned().collect())
    }

    /// What xen-drbd wrote to a host's system log.
    pub fn syslog(&self, host: &str) -> Vec<String> {
        self.with(|f| f.host(host).syslog.clone())
    }

    /// The results of [`crate::Action::Run`].
    pub fn ran(&self) -> Vec<Ran> {
        self.ran.borrow().clone()
    }

    /// The violations of invariants so far.
    pub fn findings(&self) -> Vec<Finding> {
        self.with(|f| f.findings.clone())
    }

    pub fn journal(&self) -> String {
        self.with(|f| f.journal.join("\n"))
    }

    /// The domUs that `xl create` has made on a host, in that order, each with the time at which it
    /// ended.
    pub fn created_on(&self, host: &str) -> Vec<(Millis, String)> {
        let mut created = Vec::new();
        for line in self.journal().lines() {
            let words: Vec<&str> = line.split_whitespace().collect();
            if let [seconds, _, on, "domain", name, _, "made"] = words[..]
                && on.strip_suffix(':') == Some(host)
            {
                let time = seconds.replace('.', "").parse().expect("a time");
                created.push((time, name.to_string()));
            }
        }
        created
    }

    pub fn fleet(&self) -> Fleet {
        self.with(|f| f.clone())
    }

    /// Checks that a guest runs exactly once, or that it runs nowhere and one of these commands
    /// named it and exited with 5.
    pub fn not_lost(&self, guest: &str, answers: &[&Ran]) -> Result<(), String> {
        let hosts = self.runs_on(guest);
        let said = answers
            .iter()
            .any(|r| r.code == 5 && (r.out.contains(guest) || r.err.contains(guest)));
        match hosts.len() {
            1 => Ok(()),
            0 if said => Ok(()),
            0 => Err(format!("{guest} runs nowhere, and nobody said so")),
            _ => Err(format!("{guest} runs on {}", hosts.join(" and "))),
        }
    }
}
