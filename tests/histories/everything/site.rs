//! The hosts and guests with which a history begins.

use crate::dice::Dice;
use crate::site::{DOMUS, HOSTS};

/// What fences a lost host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cluster {
    Switches,
    Watchdog,
    Qdevice,
}

#[derive(Clone)]
pub struct Site {
    pub hosts: Vec<&'static str>,
    pub cluster: Option<Cluster>,
    pub has_switches: bool,
    /// As in `--- fleet`.
    pub lines: Vec<String>,
}

impl Site {
    pub fn any(dice: &mut Dice) -> Site {
        let hosts = HOSTS[..dice.pick(&[2, 2, 2, 3, 3, 3, 3, 3, 3, 4])].to_vec();
        let cluster = match (dice.below(5), hosts.len()) {
            (0 | 1, _) => None,
            (2, _) => Some(Cluster::Switches),
            (_, 2) => Some(Cluster::Qdevice),
            _ => Some(Cluster::Watchdog),
        };
        let drbd = dice.pick(&["8.4", "9"]);
        let mut lines = Vec::new();
        for host in &hosts {
            lines.push(format!("host {host} {drbd} xl"));
            lines.push(format!(
                "file {host} /etc/default/xen-migrate: ACCEPT_BMC_ONLY=yes\\n"
            ));
        }
        // A chain, so that every host belongs to the fleet.
        for (index, guest) in DOMUS.iter().take(hosts.len() - 1).enumerate() {
            let mut pair = [hosts[index], hosts[index + 1]];
            dice.shuffle(&mut pair);
            let [home, standby] = pair;
            let mut resources = vec![guest.to_string()];
            if dice.one_in(4) {
                resources.push(format!("{guest}-data"));
            }
            let mut disks = String::new();
            for (number, (resource, device)) in resources.iter().zip(["xvda", "xvdb"]).enumerate() {
                let minor = 2 * index + number + 1;
                let fencing = cluster.map_or("guarded", |_| "handlers");
                lines.push(format!("resource {resource} {minor} {home},{standby}"));
                lines.push(format!("{fencing} {resource}"));
                lines.push(format!("verify-alg {resource}"));
                if dice.one_in(3) {
                    lines.push(format!("resync {resource} 90s"));
                }
                disks += &format!(" drbd:{resource},{device},w");
            }
            lines.push(format!("domu {guest} 64 {home}{disks}"));
            lines.push(format!("table {home}: {guest} {standby}"));
            lines.push(format!("starts {home} {guest}"));
        }
        lines.extend(["drbd-network", "storage"].map(String::from));
        if cluster == Some(Cluster::Qdevice) {
            lines.extend(
                ["host backup 8.4 xl", "root-ssh backup", "qnetd backup"].map(String::from),
            );
        }
        Site {
            has_switches: cluster.is_some() || dice.one_in(2),
            hosts,
            cluster,
            lines,
        }
    }

    pub fn setup_command(&self) -> String {
        let options = match self.cluster {
            None => "",
            Some(Cluster::Switches) => " --cluster",
            Some(Cluster::Watchdog) => " --cluster --watchdog",
            Some(Cluster::Qdevice) => " --cluster --qdevice backup",
        };
        format!("xen-migrate setup ALL{options} --install")
    }
}
