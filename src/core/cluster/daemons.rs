//! What the running daemons of one host show: Corosync's votes and links, and sbd's watchdog.

use super::config::ClusterConfig;
use crate::core::report::names::HostName;
use serde::{Deserialize, Serialize};

/// Corosync saves its ring id there at each change of the members, and exits if it cannot.
pub(crate) const STATE_FOLDER: &str = "/var/lib/corosync";

/// The UDP port of link 0. Each further link has the next one.
pub(crate) const FIRST_PORT: usize = 5405;

/// The id under which `corosync-quorumtool` lists the qdevice.
const QDEVICE_ID: u32 = 0;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Daemons {
    /// `None`: Corosync does not answer, or its answer is not understood.
    pub corosync: Option<CorosyncView>,
    /// sbd runs, and has the watchdog device open.
    pub has_armed_watchdog: bool,
    /// Why no file can be written in [`STATE_FOLDER`].
    pub state_folder_fault: Option<String>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct CorosyncView {
    /// The members whose votes count on this host, which is one of them.
    pub voters: Vec<HostName>,
    pub has_qdevice_vote: bool,
    /// Each link of corosync.conf that does not lead to a voter, with that host.
    pub broken_links: Vec<(usize, HostName)>,
}

impl CorosyncView {
    /// `quorum` is the output of `corosync-quorumtool -s`, and `links` of `corosync-cfgtool -s`.
    pub(crate) fn parse(config: &ClusterConfig, quorum: &str, links: &str) -> Option<CorosyncView> {
        let (voting_ids, working) = (voting_ids(quorum), working_links(links));
        let mut view = CorosyncView {
            has_qdevice_vote: voting_ids.contains(&QDEVICE_ID),
            ..CorosyncView::default()
        };
        for member in &config.members {
            if !voting_ids.contains(&member.id) {
                continue;
            }
            view.voters.push(member.name.clone());
            for link in 0..member.addresses.len() {
                if !working.contains(&(link, member.id)) {
                    view.broken_links.push((link, member.name.clone()));
                }
            }
        }
        (!view.voters.is_empty() && !working.is_empty()).then_some(view)
    }
}

/// Only the rows of the members begin with two numbers: an id, and its votes.
pub(crate) fn voting_ids(text: &str) -> Vec<u32> {
    let mut ids = Vec::new();
    for line in text.lines() {
        let mut numbers = line.split_whitespace().map(str::parse::<u32>);
        if let (Some(Ok(id)), Some(Ok(1..))) = (numbers.next(), numbers.next()) {
            ids.push(id);
        }
    }
    ids
}

/// Each link with the id of a member that it reaches.
fn working_links(text: &str) -> Vec<(usize, u32)> {
    let (mut working, mut link) = (Vec::new(), None);
    for line in text.lines() {
        let words = Vec::from_iter(line.split([' ', '\t', ':']).filter(|it| !it.is_empty()));
        match words[..] {
            ["LINK", "ID", number, ..] => link = number.parse().ok(),
            ["nodeid", id, "connected" | "localhost"] => working.extend(link.zip(id.parse().ok())),
            _ => {}
        }
    }
    working
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::cluster::config::Member;

    /// Corosync 3.1.7, with DRBD's cable out.
    const LINKS: &str = "\
Local node ID 1, transport knet
LINK ID 0 udp
\taddr\t= 192.0.2.1
\tstatus:
\t\tnodeid:          1:\tlocalhost
\t\tnodeid:          2:\tconnected
LINK ID 1 udp
\taddr\t= 198.51.100.1
\tstatus:
\t\tnodeid:          1:\tlocalhost
\t\tnodeid:          2:\tdisconnected
";

    /// The same, with corosync-qdevice stopped.
    const QUORUM: &str = "\
Expected votes:   3
Total votes:      2
Flags:            Quorate

Membership information
----------------------
    Nodeid      Votes    Qdevice Name
         1          1         NR alpha (local)
         2          1    A,V,NMW beta
         0          0            Qdevice (votes 1)
";

    fn parse(quorum: &str, links: &str) -> Option<CorosyncView> {
        let member = |name: &str, id| Member {
            name: name.parse().unwrap(),
            id,
            addresses: vec![[192, 0, 2, 1].into(); 2],
        };
        let config = ClusterConfig {
            members: vec![member("alpha", 1), member("beta", 2), member("gamma", 3)],
            has_watchdog: true,
            qdevice: None,
            has_short_times: false,
        };
        CorosyncView::parse(&config, quorum, links)
    }

    #[test]
    fn a_host_without_a_vote_has_no_broken_link() {
        let view = parse(QUORUM, LINKS).unwrap();
        assert_eq!(view.voters.len(), 2);
        assert_eq!(view.broken_links, [(1, "beta".parse().unwrap())]);
        assert!(!view.has_qdevice_vote);
        let voting = QUORUM.replace("0            Qdevice (votes 1)", "1            Qdevice");
        assert!(parse(&voting, LINKS).unwrap().has_qdevice_vote);
    }

    #[test]
    fn what_is_not_shown_does_not_work() {
        let (first_link, _) = LINKS.split_once("LINK ID 1").unwrap();
        assert_eq!(parse(QUORUM, first_link).unwrap().broken_links.len(), 2);
        assert_eq!(parse(QUORUM, ""), None);
        assert_eq!(parse("", LINKS), None);
    }
}
