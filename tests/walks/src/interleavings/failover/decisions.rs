//! Turns what the hosts of the model show into inventories, and lets the program decide.

use super::super::program::{DISKS, RESOURCE, WEB};
use super::world::{Claim, Findings, HOSTS, Heard, Shown, View};
use serde_json::{Value, json};
use std::collections::HashMap;
use std::sync::Mutex;
use xen_drbd::core::failover::{self, FailoverDecision, FailoverFacts, FailoverPlan, LocalFacts};
use xen_drbd::core::fleet::model::{Fleet, HostAnswer, NoAnswer, NoAnswerKind, ProbeResult};
use xen_drbd::core::inventory::{Inventory, Reachability};
use xen_drbd::core::placement::Placement;
use xen_drbd::core::report::names::HostName;
use xen_drbd::core::start;
use xen_drbd::core::start::StartFacts;
use xen_drbd::core::start::claim::{Proof, check_after_promotion, check_no_peer_lost};
use xen_drbd::core::start::{PeerAnswers, StartCause};

const NAMES: [&str; 3] = ["dom0-alpha", "dom0-beta", "dom0-gamma"];

#[derive(Debug, Clone)]
pub enum Verdict {
    Refused,
    AskWitnesses,
    Start {
        dead: [bool; 3],
        plan: Box<FailoverPlan>,
    },
}

/// The host to which the domU was migrated, the host that decides, and what that one knows.
type Question = (Option<usize>, usize, Findings);

/// Many states ask the same, so the answers are kept.
#[derive(Default)]
pub struct Decisions {
    verdicts: Mutex<HashMap<Question, Verdict>>,
    rechecks: Mutex<HashMap<(Question, View), Option<bool>>>,
    claims: Mutex<HashMap<(usize, Claim, View), bool>>,
}

impl Decisions {
    pub fn decide(&self, away_on: Option<usize>, here: usize, findings: Findings) -> Verdict {
        let mut known = self.verdicts.lock().unwrap();
        let entry = known.entry((away_on, here, findings));
        entry
            .or_insert_with(|| decide(away_on, here, findings))
            .clone()
    }

    /// Whether the promotion is forced; `None`: the start is refused.
    pub fn recheck(
        &self,
        away_on: Option<usize>,
        here: usize,
        findings: Findings,
        now: View,
    ) -> Option<bool> {
        let Verdict::Start { plan, .. } = self.decide(away_on, here, findings) else {
            return None;
        };
        let mut known = self.rechecks.lock().unwrap();
        let entry = known.entry(((away_on, here, findings), now));
        *entry.or_insert_with(|| {
            let before = Fleet::local(inventory(away_on, here, findings.views[here]?));
            let now = Fleet::local(inventory(away_on, here, now));
            let local = local_facts(&now.here);
            let (before, now) = (before.domu(&WEB), now.domu(&WEB));
            failover::check_unchanged(&WEB, &plan, before.here(), now.here(), &local).ok()?;
            Some(!plan.dead_peer_resources.is_empty())
        })
    }

    /// The look after the promotion.
    pub fn holds(&self, here: usize, claim: Claim, view: View) -> bool {
        let mut known = self.claims.lock().unwrap();
        *known.entry((here, claim, view)).or_insert_with(|| {
            let now = inventory(None, here, view);
            let (replica, file) = (&now.replicas[0], &now.configured[0]);
            if !claim.by_force {
                return check_after_promotion(replica, file, Proof::AllPeersSecondary).is_ok();
            }
            let before = inventory(None, here, claim.before);
            check_no_peer_lost(&before.replicas[0], replica).is_ok()
                && check_after_promotion(replica, file, Proof::DeadPeers).is_ok()
        })
    }
}

fn name(host: usize) -> HostName {
    NAMES[host].parse().unwrap()
}

fn decide(away_on: Option<usize>, here: usize, findings: Findings) -> Verdict {
    let fleet = fleet(away_on, here, findings);
    let named_dead: Vec<HostName> = findings.named_dead.into_iter().map(name).collect();
    let decision = failover::decide(&FailoverFacts {
        fleet: &fleet,
        domu: &fleet.domu(&WEB),
        local: &local_facts(&fleet.here),
        named_dead: &named_dead,
    });
    match decision {
        Err(_) | Ok(FailoverDecision::AskForDeadHost) => Verdict::Refused,
        Ok(FailoverDecision::AskWitnesses(_)) => Verdict::AskWitnesses,
        Ok(FailoverDecision::Start(plan)) => Verdict::Start {
            dead: HOSTS.map(|host| plan.dead_hosts.contains(&name(host))),
            plan: Box::new(plan),
        },
    }
}

fn fleet(away_on: Option<usize>, here: usize, findings: Findings) -> Fleet {
    let mut answers: Vec<HostAnswer> = HOSTS
        .into_iter()
        .map(|host| HostAnswer {
            host: name(host),
            answer: match findings.views[host] {
                Some(view) => Ok(inventory(away_on, host, view)),
                None => Err(NoAnswer {
                    kind: NoAnswerKind::NoReaction,
                    detail: "No route to host".to_string(),
                    advice: None,
                }),
            },
        })
        .collect();
    let own = answers.remove(here).answer.unwrap();
    let mut fleet = Fleet::new(own, answers);
    let Some(heard) = findings.probe_results else {
        return fleet;
    };
    let (answered, silent): (Vec<usize>, Vec<usize>) = HOSTS
        .into_iter()
        .filter(|host| *host != here)
        .partition(|host| findings.views[*host].is_some());
    for witness in answered {
        for &host in &silent {
            fleet.probe_results.push(ProbeResult {
                witness: name(witness),
                host: name(host),
                reachability: match heard[witness][host] {
                    Heard::Alive => Reachability::Alive("it answers".to_string()),
                    Heard::Silent => Reachability::Silent,
                    Heard::NoAnswer => Reachability::Unknown("no answer".to_string()),
                },
            });
        }
    }
    fleet
}

fn local_facts(here: &Inventory) -> LocalFacts {
    LocalFacts {
        consistent_but_newest_disks: vec![],
        gives_up_failed_disks: false,
        disks: vec![RESOURCE.clone()],
        permit: start::may_start(&StartFacts {
            domu: &WEB,
            disks: &*DISKS,
            domains: here.domains.iter().collect(),
            state_entry: None,
            replicas: &here.replicas,
            interrupted_claims: &[],
            configured: &here.configured,
            trust_quorum: false,
            dead_peers: &[],
            cause: StartCause::Failover,
            placement: Placement::AT_HOME,
            why_host_takes_no_domus: None,
            answers: &PeerAnswers::default(),
            doubts: &[],
            outlived_peer_disks: &[],
            disk_jobs: &[],
            local_disk_users: &[],
            lock_holder: None,
            read_errors: &[],
        }),
    }
}

/// As the host would send it.
fn inventory(away_on: Option<usize>, host: usize, view: View) -> Inventory {
    let others = || HOSTS.into_iter().filter(move |other| *other != host);
    let peers: Vec<Value> = others().map(|it| peer(it, view.peers[it])).collect();
    let sections: Vec<Value> = others()
        .map(|it| json!({"name": NAMES[it], "hosts": [NAMES[it]], "connected": true}))
        .collect();
    let state_entry = away_on.and_then(|away_on| match host {
        0 => Some(json!({"domu": "web", "state": "away", "host": NAMES[away_on], "since": 0})),
        _ if host == away_on => {
            Some(json!({"domu": "web", "state": "visiting", "host": NAMES[0], "since": 0}))
        }
        _ => None,
    });
    let state = json!({"running": true, "blocked": false, "paused": false, "dying": false});
    let domain = json!({"name": "web", "id": 1, "memory": 512, "state": state});
    let entry = json!({"domu": "web", "hosts": &NAMES[1..]});
    serde_json::from_value(json!({
        "protocol": 1, "version": "0", "host": NAMES[host], "toolstack": "xl", "now": 0,
        "unseen": [],
        "domains": Vec::from_iter(view.runs.then_some(domain)),
        "working": Vec::from_iter(view.is_locked.then_some("web")),
        "listed": Vec::from_iter((host == 0).then_some(entry)),
        "listed_domus": Vec::from_iter((host == 0 || view.runs).then_some("web")),
        "rows": Vec::from_iter(state_entry),
        "configs": [{"domu": "web", "path": "/etc/xen/web.cfg", "resources": ["web"]}],
        "replicas": [{
            "resource": "web", "peers": peers,
            "role": if view.is_primary { "Primary" } else { "Secondary" },
            "volumes": [{"number": 0, "minor": 1, "disk": "UpToDate"}],
        }],
        "configured": [{
            "resource": "web", "peers": sections, "auto_promote": false,
            "options": {"two_primaries": false, "fencing": "resource-only"},
            "volumes": [{
                "number": 0, "minor": 1, "device": "/dev/drbd1", "disk": "/dev/vg0/web",
                "implicit": true,
            }],
        }],
    }))
    .unwrap()
}

fn peer(host: usize, shown: Shown) -> Value {
    let (connection, role, disk, replication) = match shown {
        Shown::Connecting => ("Connecting", "Unknown", "DUnknown", "Off"),
        Shown::Secondary => ("Connected", "Secondary", "UpToDate", "Established"),
        Shown::Primary => ("Connected", "Primary", "UpToDate", "Established"),
    };
    let volume = json!({"number": 0, "disk": disk, "replication": replication});
    json!({"name": NAMES[host], "connection": connection, "role": role, "volumes": [volume]})
}
