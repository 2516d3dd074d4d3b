//! What Pacemaker does by itself.

use super::fleet::{Cluster, Host};
use crate::failure::Verdict;

const NOTIFY: &str =
    "OCF_RESKEY_CRM_meta_notify_type=post OCF_RESKEY_CRM_meta_notify_operation=stop hosts notify";

/// Half a minute passes, and every member runs the monitor.
pub fn monitor(cluster: &mut Cluster) -> Verdict {
    cluster.play("wait 30s")?;
    cluster.run_everywhere("hosts monitor")
}

/// Runs up to so many rounds of monitors, until the condition holds.
pub fn monitor_until(cluster: &mut Cluster, rounds: usize, holds: fn(&Cluster) -> bool) -> Verdict {
    for _ in 0..rounds {
        if holds(cluster) {
            break;
        }
        monitor(cluster)?;
    }
    Ok(())
}

/// Tells the members that a fence is complete.
pub fn notify(cluster: &mut Cluster) -> Verdict {
    if cluster.has_quorum() {
        cluster.run_everywhere(NOTIFY)?;
    }
    Ok(())
}

/// A host boots, and joins the cluster before or after it has tried to start its guests.
pub fn boot(cluster: &mut Cluster, host: Host) -> Verdict {
    cluster.play(format!("boot {host}"))?;
    cluster.dead.retain(|other| *other != host);
    let joins_first = cluster.dice.one_in(2);
    if joins_first {
        join(cluster, host)?;
    }
    cluster.run(host, "xen-drbd-auto start")?;
    if !joins_first {
        join(cluster, host)?;
    }
    Ok(())
}

fn join(cluster: &mut Cluster, host: Host) -> Verdict {
    if cluster.survivors() == [host] {
        // Nobody is left to remember a fence.
        for other in cluster.dead.clone() {
            cluster.play(format!("node {other} unseen"))?;
        }
    }
    cluster.run(host, "systemctl start pacemaker")?;
    if 2 * cluster.dead.len() < cluster.hosts.len() {
        // On a host where it runs already, this is one more monitor.
        cluster.run_everywhere("hosts start")?;
    }
    Ok(())
}
