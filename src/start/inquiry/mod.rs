//! Asks the other hosts before a start whether they have the domU, and whether it is kept off. DRBD
//! only knows about the disks that the config here names, and that config may be out of date.
//!
//! A start uses a [`PeerQuery`] in two steps, both of which build on [`PeerQuery::ask`]:
//!
//! 1. [`first_decision`] comes before the domU's lock is taken, and asks only if that may matter.
//! 2. [`under_lock`] gets the answers on which the gate decides.
//!
//! Asking also brings this host up to date. It saves the other hosts' [`marks`], which record the
//! last `stop` or `start`, and checks the [`declarations`] that hosts are dead.

mod declarations;
mod first_decision;
mod marks;
mod under_lock;

use crate::core::fleet::model::{Domu, Fleet};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, add_missing};
use crate::core::start::PeerAnswers;
use crate::core::storage::{all_resources_of, own_resources_of, shared_resources_of};
use crate::core::stored::remembered_fleet::RememberedFleet;
use crate::core::view::{DomuView, ResourceView};
use crate::host::observe::inspect::HostState;
use crate::host::observe::inventory;
use crate::host::old_copies;
use crate::host::peers::{PeerState, Peers};
use crate::host::store::autostart_files::PlannedStart;
use crate::peer::PeerFault;
use crate::peer::ssh::SshFailure;
use crate::system::System;

/// Asks the other hosts before each start of one command, or of one round of the daemon. A host
/// that has not answered is not asked again, so that only the first domU waits for a dead one.
pub(crate) struct PeerQuery<'a> {
    pub(super) system: &'a dyn System,
    /// This host, as the caller has inspected it before it asks.
    pub host_state: &'a HostState,
    peers: Peers,
    /// Hosts that are asked even if they are no peers of this one.
    further_hosts: Vec<HostName>,
    /// In a cold move: the resources whose absent hosts were disconnected before the shutdown.
    disconnected_for_move: Vec<ResourceName>,
    /// What the whole fleet runs. It is asked once, before the first automatic start.
    fleet: Option<RememberedFleet>,
    /// At a boot, an absent host has answered that it has lost replicas.
    has_blank_peer: bool,
    /// In a restart: the answers of the hosts that are not asked again.
    kept_views: Vec<DomuView>,
    /// The answers about the domU that was asked about last.
    pub last_views: Vec<DomuView>,
}

impl<'a> PeerQuery<'a> {
    pub(crate) fn new(system: &'a dyn System, host_state: &'a HostState) -> Self {
        PeerQuery {
            system,
            host_state,
            peers: Peers::new(system, &host_state.host),
            further_hosts: Vec::new(),
            disconnected_for_move: Vec::new(),
            fleet: None,
            has_blank_peer: false,
            kept_views: Vec::new(),
            last_views: Vec::new(),
        }
    }

    /// Records the hosts that have answered the same command before, about this domU.
    pub(crate) fn with_answered_hosts(mut self, domu: &Domu<'_>) -> Self {
        for on_host in domu.on_other_answering_hosts() {
            self.peers.set_state(on_host.host, PeerState::Answered);
        }
        for (host, _) in domu.unsupported_hosts() {
            self.peers.set_state(host, PeerState::Answered);
            self.further_hosts.push(host.clone());
        }
        self
    }

    /// Leaves out the hosts that a cold move has disconnected. The guest is down during the move,
    /// so no time is spent waiting for them.
    pub(crate) fn skipping_disconnected_thirds(mut self, resources: &[ResourceName]) -> Self {
        for name in resources {
            let absent = self.host_state.drbd.absent_links(name).into_iter();
            for link in absent.filter(|link| link.is_standalone()) {
                for host in &link.hosts {
                    self.peers.set_state(host, PeerState::Skipped);
                }
            }
        }
        self.disconnected_for_move = resources.to_vec();
        self
    }

    /// Does not ask the hosts again that have no disk of the domU. `fleet` has their views,
    /// taken under the lock that the caller still holds. They stay good: a host that wants to start
    /// a domU of this name from other disks asks this one, and gives way to that lock.
    pub(crate) fn keeping_answers_of_bystanders(
        mut self,
        planned: &PlannedStart,
        fleet: &Fleet,
    ) -> Self {
        // On a shared resource the answers are all the proof there is.
        if !shared_resources_of(&planned.disks).is_empty() {
            return self;
        }
        let (drbd, resources) = (&self.host_state.drbd, all_resources_of(&planned.disks));
        let may_have_disk = |host: &HostName| {
            resources.iter().any(|name| {
                let configured = drbd.configured_resource(name);
                configured.is_none_or(|configured| configured.may_have_host(host))
            })
        };
        let domu = fleet.domu(&planned.domu);
        for asked in &fleet.others {
            match &asked.answer {
                Err(no_answer) if no_answer.is_silence() && !may_have_disk(&asked.host) => {}
                Ok(there) if !may_have_disk(&there.host) => {
                    let on_host = domu.on(&there.host);
                    let view = on_host.and_then(|on_host| on_host.view);
                    let Some(view) = view.filter(|it| it.lock_holder().is_none()) else {
                        continue;
                    };
                    self.kept_views.push(view.clone());
                }
                _ => continue,
            }
            self.peers.set_state(&asked.host, PeerState::Skipped);
        }
        self
    }

    /// Neither asks nor probes the absent hosts, nor those that the same command has just found
    /// `silent`. This is for a failover, which probes them itself.
    pub(crate) fn skipping_absent_hosts(
        mut self,
        planned: &PlannedStart,
        silent: &[HostName],
    ) -> Self {
        let resources = all_resources_of(&planned.disks).into_iter();
        let absent = resources.flat_map(|name| self.host_state.drbd.absent_links(name));
        for host in silent.iter().cloned().chain(absent.flat_map(|it| it.hosts)) {
            // `PeerState::Skipped` would not do: such a host is still probed if it counts as dead.
            self.peers.set_state(&host, PeerState::NotReachedByProbe);
        }
        self
    }

    /// Asks the other hosts about the domU. On the way it saves their marks, and brings the
    /// declarations of dead hosts up to date.
    pub(crate) fn ask(&mut self, planned: &PlannedStart) -> PeerAnswers {
        let drbd = &self.host_state.drbd;
        let resources = all_resources_of(&planned.disks);
        let hosts = self.hosts_to_ask(planned);
        self.check_own_declarations(&resources);
        // An absent host may have no config that names these.
        let mut cut_off = Vec::from_iter(own_resources_of(&planned.disks).into_iter().cloned());
        cut_off.retain(|name| !drbd.absent_links(name).is_empty());
        let domus = [(&planned.domu, resources.clone())];
        let mut views = self.ask_hosts(hosts.clone(), &domus, &cut_off);
        cut_off.retain(|name| {
            let mut answered = views.iter().map(|there| &there.host);
            answered.any(|host| drbd.is_cut_off_from(name, host))
        });
        views.extend_from_slice(&self.kept_views);
        let declared_dead = self.check_peer_declarations(&views, &resources);
        let mut unanswered_hosts = hosts;
        // Without a migration key no host could be asked, so none has failed to answer.
        let has_answered = |host: &HostName| views.iter().any(|there| there.host == *host);
        unanswered_hosts.retain(|host| self.peers.has_key() && !has_answered(host));
        self.last_views.clone_from(&views);
        PeerAnswers {
            were_asked: true,
            has_narrow_keys: self.peers.has_narrow_keys,
            views,
            not_sent_to: self.not_sent_to(&unanswered_hosts),
            unsupported_hosts: self.unsupported_hosts(),
            unanswered_hosts,
            declared_dead,
            own_generations: drbd.generations(self.system, &cut_off),
            disconnected_for_move: self.disconnected_for_move.clone(),
            // `ask_under_lock` adds the rest.
            ..PeerAnswers::default()
        }
    }

    /// The peers of this host, the hosts that may run the domU on an old copy, those without a disk
    /// that may run it on a shared resource, and the `further_hosts`.
    fn hosts_to_ask(&self, planned: &PlannedStart) -> Vec<HostName> {
        let mut hosts = inventory::peers(self.host_state);
        for former in old_copies::possible_runners(self.system, &self.host_state.host) {
            if all_resources_of(&planned.disks).contains(&&former.resource) {
                add_missing(&mut hosts, [former.host]);
            }
        }
        for name in shared_resources_of(&planned.disks) {
            let resource = self.host_state.drbd.resource_without_options(name);
            for link in resource.iter().flat_map(ResourceView::links) {
                // A host that DRBD shows as Secondary cannot run the domU.
                if link.is_diskless && !link.is_secondary() {
                    add_missing(&mut hosts, link.hosts);
                }
            }
        }
        add_missing(&mut hosts, self.further_hosts.iter().cloned());
        hosts
    }

    /// Those of `hosts` to which no request could be sent, each with the reason.
    fn not_sent_to(&self, hosts: &[HostName]) -> Vec<(HostName, Message)> {
        let mut found = Vec::new();
        for host in hosts {
            if let PeerState::Silent(error) = self.peers.state(host)
                && error.was_not_sent()
            {
                found.push((host.clone(), error.detail.clone()));
            }
        }
        found
    }

    /// A message for each host that has shown an unsupported version, to whichever question.
    fn unsupported_hosts(&self) -> Vec<Message> {
        let mut found = Vec::new();
        for host in self.peers.addresses() {
            if let PeerState::Failed(error) = self.peers.state(host)
                && error.fault == PeerFault::UnsupportedVersion
            {
                found.push(error.message());
            }
        }
        found
    }

    /// Asks `hosts` about these domUs, saves their marks here, and returns their views. The
    /// resources beside each domU are not sent: they only decide whose marks are trusted. The
    /// views have the `named` ones in any case.
    fn ask_hosts(
        &mut self,
        mut hosts: Vec<HostName>,
        domus: &[(&DomuName, Vec<&ResourceName>)],
        named: &[ResourceName],
    ) -> Vec<DomuView> {
        let Some((first, _)) = domus.first() else {
            return Vec::new();
        };
        let system = self.system;
        hosts.retain(|host| self.is_worth_asking(host));
        let wanted: Vec<_> = domus
            .iter()
            .map(|(domu, _)| ((*domu).clone(), named.to_vec()))
            .collect();
        let views = self.peers.ask_all(system, &hosts, &wanted);
        // One line of the log for each host that has failed, under the name of the first domU.
        for host in &hosts {
            if let PeerState::Failed(error) | PeerState::Silent(error) = self.peers.state(host) {
                let why = error.reason();
                system.log(&format!("{first}: cannot ask whether it runs there: {why}"));
            }
        }
        for there in &views {
            self.save_trusted_mark(there, domus);
        }
        views
    }

    /// Whether to ask the host, given what has come of earlier attempts.
    fn is_worth_asking(&self, host: &HostName) -> bool {
        match self.peers.state(host) {
            PeerState::NotAsked
            | PeerState::NoKey
            | PeerState::Answered
            | PeerState::ReachedByProbe => true,
            // Asking again costs little, because these errors come at once. And a host that is
            // booting may have its sshd and Xen a moment later.
            PeerState::Failed(error) => matches!(
                error.fault,
                PeerFault::Refused
                    | PeerFault::UnsupportedVersion
                    | PeerFault::Unreachable(SshFailure::NoSession)
            ),
            PeerState::Skipped | PeerState::Silent(_) | PeerState::NotReachedByProbe => false,
        }
    }
}

fn log_error(system: &dyn System, domu: &DomuName, result: Result<(), Message>) {
    if let Err(why) = result {
        system.log(&format!("{domu}: {}", why.english()));
    }
}
