//! Asks the other hosts, and keeps what each has shown during one command, or one round of the
//! daemon.
//!
//! The hosts of one question are asked in parallel, so those that are down cost one time limit
//! together. A host that shows any sign of life no longer counts as dead.
//!
//! There are three kinds of question: for views of certain domUs ([`Peers::ask_all`],
//! [`Peers::ask_each`]), for [`Peers::inventories`], and a [`Peers::probe`], which only finds out
//! whether a host is up.

pub(crate) mod before_joining;
pub(crate) mod inquiries;
mod probe;
pub(crate) mod roles;
pub(crate) mod signs_of_life;

pub(crate) use probe::{ask_witnesses, ping, reachability};

use crate::core::fleet::model::ProbeResult;
use crate::core::inventory::{Inventory, InventoryScope, Reachability};
use crate::core::report::names::{DomuName, HostName};
use crate::core::view::DomuView;
use crate::peer::ssh::{self, SshFailure};
use crate::peer::{DomuAndResources, PeerError, PeerFault, RemoteHost, retry};
use crate::system::System;

/// How many hosts are asked at the same time.
pub(crate) const MAX_PARALLEL_HOSTS: usize = 64;

/// What is known of another host.
#[derive(Debug, Clone)]
pub(crate) enum PeerState {
    NotAsked,
    /// The host was not asked, because this one has no migration key.
    NoKey,
    /// The caller does not want to wait for the host.
    Skipped,
    Answered,
    /// Something has responded, but not with an answer.
    Failed(PeerError),
    /// The host did not react.
    Silent(PeerError),
    /// A probe has reached the host, from here or from a witness.
    ReachedByProbe,
    /// No probe has reached the host.
    NotReachedByProbe,
}

/// The other hosts, by the names under which they were asked.
#[derive(Debug)]
pub(crate) struct Peers {
    us: HostName,
    has_key: bool,
    /// Only without a key: a peer's key here may only migrate.
    pub has_narrow_keys: bool,
    hosts: Vec<KnownPeer>,
    /// What the hosts have said that were asked for a probe together with their inventories.
    pub probe_results: Vec<ProbeResult>,
}

/// Another host, and what it has shown so far.
#[derive(Debug)]
struct KnownPeer {
    /// The name under which the host is contacted. It may differ from the host's own name.
    address: HostName,
    /// The host's own name, once it has answered.
    name: Option<HostName>,
    state: PeerState,
    /// The host has shown a sign of life, even if it is silent now.
    has_responded: bool,
    /// The answer to the last question about domUs.
    views: Vec<DomuView>,
}

impl Peers {
    pub(crate) fn new(system: &dyn System, us: &HostName) -> Peers {
        let has_key = ssh::has_key(system, us);
        Peers {
            us: us.clone(),
            has_key,
            has_narrow_keys: !has_key && ssh::has_narrow_keys(system),
            hosts: Vec::new(),
            probe_results: Vec::new(),
        }
    }

    pub(crate) fn has_key(&self) -> bool {
        self.has_key
    }

    pub(crate) fn state(&self, host: &HostName) -> &PeerState {
        self.find(host)
            .map_or(&PeerState::NotAsked, |peer| &peer.state)
    }

    /// Whether the host has shown a sign of life, under any of its names.
    pub(crate) fn has_responded(&self, host: &HostName) -> bool {
        let mut responders = self.hosts.iter().filter(|peer| peer.has_responded);
        responders.any(|peer| peer.address == *host || peer.name.as_ref() == Some(host))
    }

    /// The hosts, by the names under which they were asked.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = &HostName> {
        self.hosts.iter().map(|peer| &peer.address)
    }

    /// What the host has answered to the last question about domUs.
    pub(crate) fn views(&self, host: &HostName) -> &[DomuView] {
        self.find(host).map_or(&[], |peer| &peer.views)
    }

    pub(crate) fn view(&self, host: &HostName, domu: &DomuName) -> Option<&DomuView> {
        self.views(host).iter().find(|view| view.domu == *domu)
    }

    /// Records what the caller knows of a host without asking it. Unlike `record_observed_state`,
    /// this changes no stored declaration.
    pub(crate) fn set_state(&mut self, host: &HostName, state: PeerState) {
        let peer = self.entry(host);
        peer.has_responded |= state.sign_of_life().is_some();
        peer.state = state;
    }

    /// Asks these hosts about the same domUs, and returns the views of those that answer.
    pub(crate) fn ask_all(
        &mut self,
        system: &dyn System,
        hosts: &[HostName],
        domus: &[DomuAndResources],
    ) -> Vec<DomuView> {
        let questions = Vec::from_iter(hosts.iter().map(|host| (host.clone(), domus.to_vec())));
        self.ask(system, &questions);
        let views = hosts.iter().flat_map(|host| self.views(host));
        // The table may have this very host under another name, so that it has asked itself. That
        // answer is left out. It has exactly the name `us`.
        views
            .filter(|view| view.host.as_str() != self.us.as_str())
            .cloned()
            .collect()
    }

    /// Asks each host about the domUs that are listed with it. [`Peers::view`] then has the
    /// answers.
    pub(crate) fn ask_each(
        &mut self,
        system: &dyn System,
        wanted: impl IntoIterator<Item = (HostName, DomuAndResources)>,
    ) {
        let mut questions: Vec<(HostName, Vec<DomuAndResources>)> = Vec::new();
        for (host, domu) in wanted {
            match questions.iter_mut().find(|(asked, _)| *asked == host) {
                Some((_, domus)) => domus.push(domu),
                None if host == self.us => {}
                None => questions.push((host, vec![domu])),
            }
        }
        self.ask(system, &questions);
    }

    /// Asks each host about its domUs, all at the same time, and keeps the answers.
    fn ask(&mut self, system: &dyn System, questions: &[(HostName, Vec<DomuAndResources>)]) {
        if !self.has_key {
            for (host, _) in questions {
                self.set_state(host, PeerState::NoKey);
            }
            return;
        }
        let remotes = remotes(system, &self.us, questions.iter().map(|(host, _)| host));
        // A host gets several calls if its domUs do not fit into one request. For each call,
        // `parts` has the index of its host, and the domUs that it asks about.
        let (mut calls, mut parts) = (Vec::new(), Vec::new());
        for (index, (remote, (_, domus))) in remotes.iter().zip(questions).enumerate() {
            for (call, part) in remote.view_calls(domus) {
                calls.push(call);
                parts.push((index, part));
            }
        }
        let mut answers: Vec<Result<Vec<DomuView>, PeerError>> = vec![Ok(vec![]); remotes.len()];
        let outputs = retry::run_all(system, &calls, MAX_PARALLEL_HOSTS);
        for ((index, part), output) in parts.into_iter().zip(outputs) {
            // If one request to a host has failed, its other answers do not count.
            let Ok(views) = &mut answers[index] else {
                continue;
            };
            match remotes[index].parse_views(part, output) {
                Ok(more) => views.extend(more),
                Err(error) => answers[index] = Err(error),
            }
        }
        for (remote, answer) in remotes.iter().zip(answers) {
            self.record_observed_state(system, &remote.host, PeerState::of(&answer));
            let peer = self.entry(&remote.host);
            peer.views = answer.unwrap_or_default();
            if let Some(first) = peer.views.first() {
                peer.name = Some(first.host.clone());
            }
        }
    }

    /// Asks these hosts for their inventories, with one request for each scope. Without a migration
    /// key they are contacted too: a host that is up refuses the login, and a dead one does not
    /// react.
    ///
    /// At the same time the hosts probe those of `to_probe`, which fills [`Peers::probe_results`].
    pub(crate) fn inventories(
        &mut self,
        system: &dyn System,
        hosts: &[HostName],
        scopes: &[InventoryScope],
        to_probe: &[HostName],
    ) -> Vec<(HostName, Result<Inventory, PeerError>)> {
        let remotes = remotes(system, &self.us, hosts);
        let is_witness =
            |remote: &&RemoteHost<'_>| !to_probe.is_empty() && !to_probe.contains(&remote.host);
        let witnesses: Vec<_> = remotes.iter().filter(is_witness).collect();
        // The probes take longest, so they begin first.
        let mut calls = Vec::from_iter(witnesses.iter().map(|it| it.probe_call(to_probe)));
        for remote in &remotes {
            calls.extend(scopes.iter().map(|scope| remote.survey_call(scope)));
        }
        let mut outputs = retry::run_all(system, &calls, MAX_PARALLEL_HOSTS).into_iter();
        for (witness, output) in witnesses.into_iter().zip(&mut outputs) {
            self.probe_results
                .extend(probe::read_witness(witness, output, to_probe));
        }
        let mut answers = Vec::new();
        for remote in &remotes {
            // The outputs are in the order of the calls. Those of one host are merged into one
            // inventory, or into its first error. Without scopes there is nothing to merge.
            let outputs_of_host = outputs.by_ref().take(scopes.len());
            let parts = outputs_of_host.map(|output| remote.parse_inventory(output));
            let Some(answer) = parts.reduce(|all, more| Ok(all?.merged_with(more?))) else {
                continue;
            };
            self.record_observed_state(system, &remote.host, PeerState::of(&answer));
            if let Ok(inventory) = &answer {
                self.entry(&remote.host).name = Some(inventory.host.clone());
            }
            answers.push((remote.host.clone(), answer));
        }
        answers
    }

    /// Tries to reach hosts that count as dead, from here and from the witnesses.
    pub(crate) fn probe(
        &mut self,
        system: &dyn System,
        hosts: &[HostName],
        witnesses: &[HostName],
    ) {
        let mut results = reachability(system, &self.us, hosts);
        let witnesses = Vec::from_iter(witnesses);
        for result in ask_witnesses(system, &self.us, &witnesses, hosts) {
            results.push((result.host, result.reachability));
        }
        for host in hosts {
            let mut about_it = results.iter().filter(|(about, _)| about == host);
            let state = if about_it.any(|(_, result)| matches!(result, Reachability::Alive(_))) {
                PeerState::ReachedByProbe
            } else {
                PeerState::NotReachedByProbe
            };
            self.record_observed_state(system, host, state);
        }
    }

    /// Keeps the state of a host. A sign of life also ends the stored declaration that it is dead.
    fn record_observed_state(&mut self, system: &dyn System, host: &HostName, state: PeerState) {
        if let Some(sign) = state.sign_of_life() {
            signs_of_life::record(system, host, sign);
        }
        self.set_state(host, state);
    }

    /// A host by the name under which it was asked, or else by its own.
    fn find(&self, host: &HostName) -> Option<&KnownPeer> {
        let asked = self.hosts.iter().find(|peer| peer.address == *host);
        asked.or_else(|| self.hosts.iter().find(|it| it.name.as_ref() == Some(host)))
    }

    /// The record of the host that is asked under this name. It is added if there is none.
    fn entry(&mut self, host: &HostName) -> &mut KnownPeer {
        let known = self.hosts.iter().position(|other| other.address == *host);
        match known {
            Some(index) => &mut self.hosts[index],
            None => self.hosts.push_mut(KnownPeer {
                address: host.clone(),
                name: None,
                state: PeerState::NotAsked,
                has_responded: false,
                views: Vec::new(),
            }),
        }
    }
}

/// Lets these hosts begin their inventories of all domUs, which [`Peers::inventories`] then takes.
pub(crate) fn begin_inventories(system: &dyn System, us: &HostName, hosts: &[HostName]) {
    let remotes = remotes(system, us, hosts.iter().take(MAX_PARALLEL_HOSTS));
    let calls = remotes
        .iter()
        .map(|it| it.survey_call(&InventoryScope::default()));
    if ssh::has_key(system, us) {
        system.start_early(&Vec::from_iter(calls));
    }
}

fn remotes<'s, 'h>(
    system: &'s dyn System,
    us: &HostName,
    hosts: impl IntoIterator<Item = &'h HostName>,
) -> Vec<RemoteHost<'s>> {
    let remote = |host| RemoteHost::new(system, us, host);
    hosts.into_iter().map(remote).collect()
}

impl PeerState {
    fn of<T>(answer: &Result<T, PeerError>) -> PeerState {
        match answer {
            Ok(_) => PeerState::Answered,
            Err(error) if error.is_silence() => PeerState::Silent(error.clone()),
            Err(error) => PeerState::Failed(error.clone()),
        }
    }

    /// How it is known that the host is up, for the log.
    fn sign_of_life(&self) -> Option<&'static str> {
        match self {
            PeerState::Answered => Some("it answers"),
            // ssh does not work here, or another machine has responded. That says nothing of the host.
            PeerState::Failed(PeerError {
                fault:
                    PeerFault::Unreachable(
                        SshFailure::NoClient | SshFailure::BadConfig | SshFailure::HostKeyChanged,
                    ),
                ..
            }) => None,
            PeerState::Failed(_) | PeerState::ReachedByProbe => Some("it responds"),
            PeerState::NotAsked
            | PeerState::NoKey
            | PeerState::Skipped
            | PeerState::Silent(_)
            | PeerState::NotReachedByProbe => None,
        }
    }
}
