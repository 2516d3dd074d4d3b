//! Looks at the domUs of a plan on all other hosts, with one request to each host.

use crate::core::advice::Advice;
use crate::core::batch::{Choice, Target, obstacle};
use crate::core::dead_host::DeadHost;
use crate::core::migration::precheck;
use crate::core::migration::precheck::Objection;
use crate::core::names::{DomuName, HostName, has_host};
use crate::core::snapshot::DomuSnapshot;
use crate::host::context::Context;
use crate::host::observe::inventory;
use crate::msg;
use crate::peer::{Meant, PeerError, PeerFault, ssh};

pub(super) struct PeerSnapshots {
    peers: Vec<AskedPeer>,
    /// The hosts that have answered or should have. One host can have two names in `peers`.
    pub targets: Vec<Target>,
}

struct AskedPeer {
    host: HostName,
    answer: Result<Vec<DomuSnapshot>, Objection>,
    /// The peer did not answer, but may do so later: it is not a matter of keys or versions.
    may_answer_later: bool,
    /// It did not react at all.
    is_silent: bool,
    /// The index in [`PeerSnapshots::targets`].
    target: usize,
}

impl PeerSnapshots {
    /// Asks all hosts at the same time, each about the domUs that are `wanted` of it.
    pub(super) fn look(
        context: Context<'_>,
        us: &HostName,
        wanted: impl IntoIterator<Item = (HostName, Meant)>,
    ) -> PeerSnapshots {
        let system = context.system;
        let mut domus: Vec<(HostName, Vec<Meant>)> = Vec::new();
        for (host, meant) in wanted {
            match domus.iter_mut().find(|(known, _)| known.same_host(&host)) {
                Some((_, list)) => list.push(meant),
                None if host.same_host(us) => {}
                None => domus.push((host, vec![meant])),
            }
        }
        let asked = domus.iter().map(|(host, domus)| (host, &domus[..]));
        let asked: Vec<(&HostName, &[Meant])> = asked.collect();
        let mut answers = inventory::looks(system, us, &asked).into_iter();
        let mut all = PeerSnapshots {
            peers: vec![],
            targets: vec![],
        };
        for (host, _) in domus {
            let answer = answers.next();
            let may_answer_later = matches!(&answer, Some(Err(error)) if is_temporary(error));
            let is_silent = matches!(&answer, Some(Err(error)) if error.is_silence());
            let answer = match answer {
                Some(answer) => answer.map_err(|error| error.objection()),
                None => Err(precheck::no_key(&host)),
            };
            let snapshots = answer.as_deref().unwrap_or_default();
            let name = snapshots.first().map_or(&host, |first| &first.host);
            let known = all.targets.iter().position(|t| t.host.same_host(name));
            let target = known.unwrap_or(all.targets.len());
            if known.is_none() {
                let free = snapshots.iter().map(DomuSnapshot::memory_available).min();
                all.targets.push(Target {
                    host: name.clone(),
                    free: Some(free.unwrap_or(0)),
                });
            }
            all.peers.push(AskedPeer {
                host,
                answer,
                may_answer_later,
                is_silent,
                target,
            });
        }
        all
    }

    /// What this host has answered about this domU.
    pub(super) fn snapshot(
        &self,
        host: &HostName,
        domu: &DomuName,
    ) -> Result<DomuSnapshot, Objection> {
        let snapshots = match self.peer(host).map(|peer| &peer.answer) {
            Some(Ok(snapshots)) => snapshots.as_slice(),
            Some(Err(objection)) => return Err(objection.clone()),
            None => &[],
        };
        let found = snapshots.iter().find(|snapshot| &snapshot.domu == domu);
        let unreachable = || Objection::unreachable(msg!("{} is unreachable", host), ping(host));
        found.cloned().ok_or_else(unreachable)
    }

    /// No answer is expected from the silent hosts that count as dead, here or on a host that has answered.
    pub(super) fn give_up_on_dead(&mut self, said_here: Vec<DeadHost>) {
        let answers = self.peers.iter().flat_map(|peer| &peer.answer).flatten();
        let said_there = answers.flat_map(|there| &there.dead_hosts);
        let said = said_here.iter().chain(said_there);
        let dead: Vec<HostName> = said.map(|word| word.host.clone()).collect();
        for peer in &mut self.peers {
            if peer.is_silent && has_host(&dead, &peer.host) {
                peer.may_answer_later = false;
            }
        }
    }

    /// Whether the objections to a migration to this host may all go away by themselves.
    pub(crate) fn is_worth_waiting(&self, source: &DomuSnapshot, choice: &Choice) -> bool {
        match self.snapshot(&choice.host, &source.domu) {
            Ok(target) => choice
                .objections
                .iter()
                .all(|o| obstacle::is_temporary(o, source, &target)),
            Err(_) => self
                .peer(&choice.host)
                .is_some_and(|peer| peer.may_answer_later),
        }
    }

    pub(super) fn may_go_down(&self, host: &HostName) -> bool {
        let mut snapshots = self
            .peer(host)
            .into_iter()
            .flat_map(|it| &it.answer)
            .flatten();
        snapshots.any(|there| there.may_go_down)
    }

    pub(super) fn emptied(&self) -> Vec<HostName> {
        let hosts = self.peers.iter().map(|peer| &peer.host);
        hosts
            .filter(|host| self.may_go_down(host))
            .cloned()
            .collect()
    }

    /// The index of this host in [`PeerSnapshots::targets`].
    pub(super) fn target(&self, host: &HostName) -> usize {
        self.peer(host).map_or(0, |peer| peer.target)
    }

    fn peer(&self, host: &HostName) -> Option<&AskedPeer> {
        self.peers.iter().find(|peer| peer.host.same_host(host))
    }
}

fn is_temporary(error: &PeerError) -> bool {
    error.may_pass() || error.fault == PeerFault::Unreachable(ssh::Trouble::Slow)
}

fn ping(host: &HostName) -> Advice {
    Advice::See(format!("xen-migrate ping {host}"))
}
