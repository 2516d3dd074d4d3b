//! Decides what `setup ALL --cluster` installs, or why it must not, and whether it can be undone.

use crate::core::cluster::config::{COROSYNC_CONF, ClusterConfig, Member, is_placeholder};
use crate::core::cluster::qdevice::Qdevice;
use crate::core::cluster::watchdog::WatchdogDevice;
use crate::core::config::settings::{ACCEPT_ONE_NETWORK, advice_to_accept};
use crate::core::power::POWER_TAB;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName, join, unique};
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// What one host shows before the cluster is set up or removed.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct MemberFacts {
    pub has_pacemaker: bool,
    pub has_sbd: bool,
    /// sbd is set up with a disk, which is somebody else's work.
    pub has_sbd_device: bool,
    /// sbd is enabled or runs, without a disk.
    pub uses_sbd: bool,
    pub has_softdog: bool,
    /// `None` in the answer to a step that only asks for the membership. So is `watchdog_seconds`.
    pub watchdog_device: Option<WatchdogDevice>,
    /// In sbd's settings, or 0.
    pub watchdog_seconds: Option<u32>,
    pub has_qdevice_program: bool,
    /// For a qdevice.
    pub has_certificate: bool,
    pub is_qdevice_connected: bool,
    pub corosync_conf: Option<String>,
    /// The SHA-256 of Corosync's key.
    pub key_digest: Option<String>,
    /// The resources in Pacemaker that are not ours.
    pub other_resources: Vec<String>,
    pub is_in_maintenance: bool,
    pub online_nodes: Vec<HostName>,
    /// The hosts for which power-tab.txt has a switch.
    pub switched_hosts: Vec<HostName>,
    /// The addresses from which it connects to each of the others.
    pub sources: BTreeMap<HostName, Vec<IpAddr>>,
    /// The addresses of the others in drbd.conf.
    pub drbd_addresses: Vec<(HostName, IpAddr)>,
    /// Those of its own that would go with their carrier.
    pub carrier_problems: Vec<Message>,
    pub has_drbd9: bool,
    pub unprotected: Vec<ResourceName>,
    /// The resources whose writes wait for our handler when they lose a peer.
    pub waiting_for_cluster: Vec<ResourceName>,
}

/// All hosts of the fleet, each with its facts.
pub(crate) struct ClusterFacts(pub Vec<(HostName, MemberFacts)>);

/// What the command line asks for.
#[derive(Default)]
pub(crate) struct ClusterWish {
    pub watchdog: bool,
    pub qdevice: Option<Qdevice>,
    pub no_qdevice: bool,
    /// From the settings of this host.
    pub accepts_one_network: bool,
}

impl ClusterWish {
    /// Each has a space before it.
    pub(crate) fn options(&self) -> String {
        match &self.qdevice {
            Some(qdevice) => format!(" --qdevice {}", qdevice.host),
            None if self.watchdog => " --watchdog".to_string(),
            None if self.no_qdevice => " --no-qdevice".to_string(),
            None => String::new(),
        }
    }

    fn qdevice_after(&self, installed: &[ClusterConfig]) -> Option<Qdevice> {
        let before = installed.iter().find_map(|config| config.qdevice.clone());
        match (self.qdevice.clone(), before) {
            _ if self.no_qdevice => None,
            (Some(named), Some(before)) => Some(Qdevice {
                pair_id: before.pair_id,
                ..named
            }),
            (named, before) => named.or(before),
        }
    }
}

impl MemberFacts {
    pub(crate) fn our_config(&self) -> Option<ClusterConfig> {
        ClusterConfig::parse(self.corosync_conf.as_deref()?)
    }

    fn has_foreign_cluster(&self) -> bool {
        let conf = self.corosync_conf.as_deref();
        let has_foreign_conf = conf.is_some_and(|text| !is_placeholder(text));
        self.our_config().is_none() && (has_foreign_conf || !self.other_resources.is_empty())
    }
}

impl ClusterFacts {
    /// The cluster for these hosts, or all that speaks against it. A watchdog and a qdevice that
    /// are set up stay, but a third host takes the place of the qdevice.
    pub(crate) fn plan(&self, wish: &ClusterWish) -> Result<ClusterConfig, Vec<Note>> {
        let installed = Vec::from_iter(self.facts().filter_map(MemberFacts::our_config));
        let is_pair = self.0.len() == 2;
        if wish.qdevice.is_some() && !is_pair {
            let text = msg!("A qdevice is for two hosts. More need only --watchdog.");
            return Err(vec![text.into()]);
        }
        let qdevice = wish.qdevice_after(&installed).filter(|_| is_pair);
        let had_watchdog = installed.iter().any(|config| config.has_watchdog);
        let keeps_watchdog = had_watchdog && !(is_pair && wish.no_qdevice);
        let has_watchdog = wish.watchdog || keeps_watchdog || qdevice.is_some();
        if has_watchdog && is_pair && qdevice.is_none() {
            let text = msg!(
                "A watchdog needs three hosts, or --qdevice: of two alone, the survivor would reset itself too."
            );
            let give_up = Advice::If(
                msg!("the two hosts with disks are to go on alone, without watchdogs"),
                format!("{} --no-qdevice", OwnCommand::SetupCluster),
            );
            return Err(vec![Note::new(text, had_watchdog.then_some(give_up))]);
        }

        let mut obstacles = self.obstacles_of_software(has_watchdog);
        obstacles.extend(self.obstacles_of_fencing(has_watchdog));
        obstacles.extend(self.retired_but_online());
        obstacles.extend(self.note_for(
            |facts| facts.is_in_maintenance,
            msg!("the cluster is in maintenance"),
            Some(OwnCommand::EndClusterMaintenance.as_fix_if(msg!("the work is done"))),
        ));
        let Some(first_link) = self.first_link() else {
            let text = msg!(
                "The hosts have no common network: each must reach all others from one address."
            );
            obstacles.push(text.into());
            return Err(obstacles);
        };
        let config = ClusterConfig {
            members: self.members(&installed, &first_link),
            has_watchdog,
            has_short_times: qdevice.is_some(),
            qdevice,
        };
        if config.qdevice.is_some() {
            obstacles.extend(self.obstacles_to_qdevice(&config));
        }
        if !wish.accepts_one_network {
            obstacles.extend(self.lost_link(&installed, &config));
        }
        if self.needs_restart(&config) || self.qdevice_to_enrol_with(wish, &config).is_some() {
            obstacles.extend(self.other_resources_would_stop());
        }
        if obstacles.is_empty() {
            Ok(config)
        } else {
            Err(obstacles)
        }
    }

    /// Whether Corosync must get new files. It is then restarted on all hosts.
    pub(crate) fn needs_restart(&self, config: &ClusterConfig) -> bool {
        let (text, digest) = (Some(config.corosync_conf()), &self.0[0].1.key_digest);
        let differs =
            |facts: &MemberFacts| facts.corosync_conf != text || facts.key_digest != *digest;
        // sbd starts and stops only with Corosync, and reads its settings only then.
        let has_wrong_sbd = |facts: &MemberFacts| {
            facts.uses_sbd != config.has_watchdog
                || (config.has_watchdog
                    && facts.watchdog_seconds != Some(config.watchdog_seconds()))
        };
        digest.is_none() || self.facts().any(|it| differs(it) || has_wrong_sbd(it))
    }

    /// Debian enables sbd when it is installed.
    pub(crate) fn hosts_with_stray_sbd(&self, config: &ClusterConfig) -> Vec<HostName> {
        self.hosts_where(|facts| facts.uses_sbd && !config.has_watchdog)
    }

    /// Whether the watchdog goes, and no host has got its new files yet.
    pub(crate) fn loses_watchdog(&self, config: &ClusterConfig) -> bool {
        let mut installed = self.facts().map(MemberFacts::our_config);
        !config.has_watchdog && installed.all(|it| it.is_some_and(|it| it.has_watchdog))
    }

    /// The qdevice, if the hosts need certificates from it. One that is named again and does not
    /// work may have been reinstalled.
    pub(crate) fn qdevice_to_enrol_with<'a>(
        &self,
        wish: &ClusterWish,
        config: &'a ClusterConfig,
    ) -> Option<&'a Qdevice> {
        let is_enrolled = |facts: &MemberFacts| {
            let installed = facts.our_config();
            facts.has_certificate
                && installed.is_some_and(|it| it.qdevice == config.qdevice)
                && (facts.is_qdevice_connected || wish.qdevice.is_none())
        };
        let are_all_enrolled = self.facts().all(is_enrolled);
        config.qdevice.as_ref().filter(|_| !are_all_enrolled)
    }

    /// What speaks against removing the cluster.
    pub(crate) fn obstacles_to_removal(&self) -> Vec<Note> {
        let mut obstacles = Vec::from_iter(self.other_resources_would_stop());
        obstacles.extend(self.retired_but_online());
        for (host, facts) in &self.0 {
            if facts.our_config().is_some() && !facts.waiting_for_cluster.is_empty() {
                let what = msg!(
                    "{}: without the cluster, the death of a standby would freeze the domUs on: {}",
                    host,
                    join(&facts.waiting_for_cluster, ", ")
                );
                let advice = msg!(
                    "Set fencing resource-only; in drbd.conf again, then run: {}",
                    "drbdadm adjust all"
                );
                obstacles.push(Note::new(what, [Advice::Do(advice)]));
            }
        }
        obstacles
    }

    /// What speaks against a maintenance, if only these members have answered.
    pub(crate) fn obstacles_to_maintenance(&self, silent: &[HostName]) -> Vec<Note> {
        let mut obstacles = Vec::from_iter(self.other_resources_would_stop());
        for host in self.other_online_nodes() {
            let what = msg!("{} is still in the cluster, and could not be told.", host);
            // Of a host that has replied, the error and its remedy have been printed.
            let mut advice = Vec::new();
            if silent.contains(host) {
                advice.push(Advice::Do(msg!(
                    "If it has just died, try again when it is fenced. Otherwise stop Pacemaker on its console."
                )));
                advice.push(Advice::failover_all_if_dead(host));
            }
            obstacles.push(Note::new(what, advice));
        }
        obstacles
    }

    fn facts(&self) -> impl Iterator<Item = &MemberFacts> {
        self.0.iter().map(|(_, facts)| facts)
    }

    /// Those of the hosts that have our cluster already.
    fn facts_of_members(&self) -> impl Iterator<Item = &MemberFacts> {
        self.facts().filter(|facts| facts.our_config().is_some())
    }

    pub(crate) fn hosts_where(&self, is_meant: impl Fn(&MemberFacts) -> bool) -> Vec<HostName> {
        let meant = self.0.iter().filter(|(_, facts)| is_meant(facts));
        meant.map(|(host, _)| host.clone()).collect()
    }

    /// One note for all hosts that have the same obstacle.
    fn note_for(
        &self,
        has_it: impl Fn(&MemberFacts) -> bool,
        what: Message,
        advice: Option<Advice>,
    ) -> Option<Note> {
        let hosts = self.hosts_where(has_it);
        (!hosts.is_empty()).then(|| Note::new(msg!("{}: {}", join(hosts, ", "), what), advice))
    }

    fn obstacles_of_software(&self, has_watchdog: bool) -> Vec<Note> {
        let notes = [
            self.note_for(
                |facts| !facts.has_pacemaker,
                msg!("Pacemaker is not installed"),
                Some(advice_to_run("apt install pacemaker pacemaker-cli-utils")),
            ),
            self.note_for(
                MemberFacts::has_foreign_cluster,
                msg!(
                    "there is a cluster that xen-migrate has not made; see {} and crm_mon",
                    COROSYNC_CONF
                ),
                None,
            ),
            self.note_for(
                |facts| has_watchdog && !facts.has_sbd,
                msg!("sbd is not installed"),
                Some(advice_to_run("apt install sbd")),
            ),
            self.note_for(
                |facts| has_watchdog && facts.has_sbd_device,
                msg!("sbd is set up with a disk, which xen-migrate has not done"),
                None,
            ),
            self.note_for(
                |facts| has_watchdog && facts.has_softdog,
                msg!("softdog is loaded; it hangs with Dom0's kernel, while the domUs go on"),
                Some(advice_to_run("modprobe -r softdog")),
            ),
        ];
        notes.into_iter().flatten().collect()
    }

    fn obstacles_to_qdevice(&self, config: &ClusterConfig) -> Vec<Note> {
        let mut notes = Vec::new();
        notes.extend(self.note_for(
            |facts| !facts.has_qdevice_program,
            msg!("corosync-qdevice is not installed"),
            Some(advice_to_run("apt install corosync-qdevice")),
        ));
        if config.has_one_network() {
            notes.push(Note::new(
                msg!("A qdevice needs two networks between the hosts: with one, a reboot of its switch would reset both."),
                [Advice::Do(msg!("Give DRBD a direct cable, and let ssh use the other network."))],
            ));
        }
        notes
    }

    /// Objects to a plan that would take its second link from the installed cluster.
    fn lost_link(&self, installed: &[ClusterConfig], planned: &ClusterConfig) -> Option<Note> {
        let before = installed.iter().find(|it| !it.has_one_network())?;
        if !planned.has_one_network() {
            return None;
        }
        let (mut lacking, members) = (self.hosts_where(|_| true), &planned.members);
        lacking.retain(|host| match self.drbd_addresses_of(host)[..] {
            [] => !before.has_member(host),
            [only] => members.iter().any(|it| it.addresses.contains(&only)),
            _ => true,
        });
        let what = msg!(
            "The cluster would lose its second link: drbd.conf needs one address on that network for {}.",
            join(lacking, ", ")
        );
        let advice = [
            Advice::Do(msg!(
                "Give each new host a disk first, with --address for that network."
            )),
            advice_to_accept(ACCEPT_ONE_NETWORK),
        ];
        Some(Note::new(what, advice))
    }

    /// The addresses at which the other hosts reach this one's DRBD.
    fn drbd_addresses_of(&self, host: &HostName) -> Vec<IpAddr> {
        let named = self.facts().flat_map(|facts| &facts.drbd_addresses);
        let own = named.filter(|(name, _)| name == host);
        unique(own.map(|(_, address)| *address))
    }

    fn obstacles_of_fencing(&self, has_watchdog: bool) -> Vec<Note> {
        let mut notes = Vec::new();
        for (host, facts) in self.0.iter().filter(|_| !has_watchdog) {
            let mut lacking = self.hosts_where(|_| true);
            lacking.retain(|other| other != host && !facts.switched_hosts.contains(other));
            if !lacking.is_empty() {
                let what = msg!(
                    "{}: {} has no switch for {}",
                    host,
                    POWER_TAB,
                    join(lacking, ", ")
                );
                notes.push(Note::from(what));
            }
        }
        if let Some(last) = notes.last_mut() {
            last.advice
                .push(Advice::See("man power-tab.txt".to_string()));
            let option = if self.0.len() > 2 {
                "--watchdog"
            } else {
                "--qdevice HOST"
            };
            last.advice.push(Advice::Do(msg!(
                "For hosts without a switch, add: {}",
                option
            )));
        }
        notes
    }

    /// The hosts in the cluster that are not among these.
    fn other_online_nodes(&self) -> Vec<&HostName> {
        let fleet = self.hosts_where(|_| true);
        let mut others = unique(self.facts_of_members().flat_map(|it| &it.online_nodes));
        others.retain(|host| !fleet.contains(host));
        others
    }

    /// A member that is left behind would fence the others, or reset itself.
    fn retired_but_online(&self) -> Vec<Note> {
        let note = |host: &HostName| {
            let leave = Advice::If(
                msg!("it is retired"),
                "systemctl disable --now pacemaker corosync".to_string(),
            );
            Note::new(
                msg!("{} is in the cluster, but no longer in the fleet", host),
                [leave.on(host)],
            )
        };
        self.other_online_nodes().into_iter().map(note).collect()
    }

    fn other_resources_would_stop(&self) -> Option<Note> {
        let others = unique(self.facts_of_members().flat_map(|it| &it.other_resources));
        let what = msg!(
            "This stops Pacemaker, and with it these resources: {}",
            join(&others, ", ")
        );
        let advice = Advice::Do(msg!("Remove them from the cluster first."));
        (!others.is_empty()).then(|| Note::new(what, [advice]))
    }

    /// For each host, the address from which it reaches all others. All are IPv4, or all IPv6.
    fn first_link(&self) -> Option<Vec<IpAddr>> {
        let common_address = |facts: &MemberFacts, is_ipv4: bool| {
            let lists = facts.sources.values();
            let is_common = |address: &IpAddr| lists.clone().all(|list| list.contains(address));
            let mut addresses = lists.clone().flatten().copied();
            let has_all_routes = lists.len() + 1 == self.0.len();
            addresses.find(|address| {
                has_all_routes && address.is_ipv4() == is_ipv4 && is_common(address)
            })
        };
        let link = |is_ipv4| self.facts().map(|it| common_address(it, is_ipv4)).collect();
        [true, false].into_iter().find_map(link)
    }

    /// DRBD's addresses, if each host has just one, and they are another network. A `known` member
    /// keeps its address while no drbd.conf has one, as when its only peer was reinstalled.
    fn second_link(&self, first_link: &[IpAddr], known: &[&Member]) -> Option<Vec<IpAddr>> {
        let mut link: Vec<IpAddr> = Vec::new();
        for (host, _) in &self.0 {
            let address = match self.drbd_addresses_of(host)[..] {
                [] => *known.iter().find(|it| it.name == *host)?.addresses.get(1)?,
                [only] => only,
                _ => return None,
            };
            let is_other_family = link.iter().any(|it| it.is_ipv4() != address.is_ipv4());
            if first_link.contains(&address) || is_other_family {
                return None;
            }
            link.push(address);
        }
        Some(link)
    }

    /// A host keeps its id, because Pacemaker stores the attributes of old data under it.
    fn members(&self, installed: &[ClusterConfig], first_link: &[IpAddr]) -> Vec<Member> {
        let known = Vec::from_iter(installed.iter().flat_map(|config| &config.members));
        let second_link = self.second_link(first_link, &known);
        let mut members = Vec::new();
        for (position, (host, _)) in self.0.iter().enumerate() {
            let mut addresses = vec![first_link[position]];
            addresses.extend(second_link.as_ref().map(|link| link[position]));
            let before = known.iter().find(|member| member.name == *host);
            members.push(Member {
                name: host.clone(),
                id: before.map_or(0, |member| member.id),
                addresses,
            });
        }
        members.sort_by_key(|member| member.name.clone());
        let last_id = known.iter().map(|member| member.id).max().unwrap_or(0);
        let newcomers = members.iter_mut().filter(|member| member.id == 0);
        for (member, id) in newcomers.zip(last_id + 1..) {
            member.id = id;
        }
        members.sort_by_key(|member| member.id);
        members
    }
}

fn advice_to_run(command: &str) -> Advice {
    Advice::Do(msg!("Run there: {}", Message::command(command)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Hosts with a switch each, at 192.0.2.N, and with DRBD at 198.51.100.N.
    fn fleet(names: &[&str]) -> ClusterFacts {
        let hosts: Vec<HostName> = names.iter().map(|name| name.parse().unwrap()).collect();
        let number = |host: &HostName| host.as_str().as_bytes()[0];
        let facts_of = |host: &HostName| {
            let others = hosts.iter().filter(|other| *other != host).cloned();
            MemberFacts {
                has_pacemaker: true,
                has_sbd: true,
                has_qdevice_program: true,
                watchdog_device: Some(WatchdogDevice {
                    path: "/dev/watchdog".to_string(),
                    exists: false,
                    driver: None,
                }),
                switched_hosts: hosts.clone(),
                sources: others
                    .clone()
                    .map(|it| (it, vec![[192, 0, 2, number(host)].into()]))
                    .collect(),
                drbd_addresses: others
                    .map(|it| (it.clone(), [198, 51, 100, number(&it)].into()))
                    .collect(),
                ..MemberFacts::default()
            }
        };
        let with_facts = |host: &HostName| (host.clone(), facts_of(host));
        ClusterFacts(hosts.iter().map(with_facts).collect())
    }

    fn install(facts: &mut ClusterFacts, config: &ClusterConfig) {
        for (host, facts) in &mut facts.0 {
            if config.has_member(host) {
                facts.corosync_conf = Some(config.corosync_conf());
                facts.key_digest = Some("digest".to_string());
            }
        }
    }

    #[test]
    fn the_plan_is_the_same_on_every_host_and_can_be_repeated() {
        let config = fleet(&["b", "c"]).plan(&ClusterWish::default()).unwrap();
        assert_eq!(config.members[0].addresses.len(), 2);
        let mut again = fleet(&["c", "b"]);
        assert_eq!(again.plan(&ClusterWish::default()).unwrap(), config);
        assert!(again.needs_restart(&config));
        install(&mut again, &config);
        assert!(!again.needs_restart(&again.plan(&ClusterWish::default()).unwrap()));
    }

    #[test]
    fn a_new_host_takes_no_id_and_no_watchdog_away() {
        let wish = ClusterWish {
            watchdog: true,
            ..ClusterWish::default()
        };
        let before = fleet(&["b", "c", "d"]).plan(&wish).unwrap();
        let mut grown = fleet(&["a", "b", "d"]);
        install(&mut grown, &before);
        let after = grown.plan(&ClusterWish::default()).unwrap();
        let ids = Vec::from_iter(after.members.iter().map(|it| (it.name.as_str(), it.id)));
        assert_eq!(ids, [("b", 1), ("d", 3), ("a", 4)]);
        assert!(after.has_watchdog);

        grown.0[1].1.online_nodes = before.names();
        assert!(
            grown.plan(&ClusterWish::default()).is_err(),
            "c would be left behind"
        );
    }

    #[test]
    fn a_third_host_takes_the_place_of_the_qdevice() {
        let mut before = fleet(&["a", "b"]).plan(&ClusterWish::default()).unwrap();
        before.has_watchdog = true;
        before.qdevice = Some(Qdevice {
            host: "q".parse().unwrap(),
            address: [192, 0, 2, 9].into(),
            pair_id: 1,
        });
        let mut grown = fleet(&["a", "b", "c"]);
        install(&mut grown, &before);
        let after = grown.plan(&ClusterWish::default()).unwrap();
        assert!(after.has_watchdog && after.qdevice.is_none());
    }

    #[test]
    fn what_others_have_put_into_our_cluster_is_not_stopped() {
        let mut facts = fleet(&["a", "b"]);
        let config = facts.plan(&ClusterWish::default()).unwrap();
        install(&mut facts, &config);
        facts.0[0].1.other_resources = vec!["address".to_string()];
        assert!(facts.plan(&ClusterWish::default()).is_ok());
        assert_eq!(facts.obstacles_to_removal().len(), 1);
        facts.0[1].1.key_digest = None;
        assert!(facts.plan(&ClusterWish::default()).is_err());
    }

    #[test]
    fn drbd_cables_between_pairs_are_no_second_link() {
        let mut facts = fleet(&["a", "b", "c"]);
        facts.0[0].1.drbd_addresses[0].1 = [203, 0, 113, 2].into();
        let config = facts.plan(&ClusterWish::default()).unwrap();
        assert!(config.members.iter().all(|it| it.addresses.len() == 1));
    }
}
