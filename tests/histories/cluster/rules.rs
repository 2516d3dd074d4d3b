//! What must hold in a cluster.

use super::fleet::{Cluster, Guest, State};
use crate::failure::{Rule, Verdict, fail};
use crate::truth;
use sim::judge::alarms;
use sim::{Fleet, Ran};

pub fn has_succeeded(ran: &Ran) -> Verdict {
    if ran.code == 0 {
        return Ok(());
    }
    let words: Vec<&str> = ran.command.split(' ').take(2).collect();
    let what = format!("`{}` exits with {}", words.join(" "), ran.code);
    fail(Rule::Result, what, &[ran])
}

/// A failover that leaves a guest frozen exits with 6 and says why. Any other one succeeds.
pub fn succeeds_unless_frozen(cluster: &Cluster, ran: &Ran) -> Verdict {
    let Some(guest) = cluster.guests.iter().find(|it| is_frozen(cluster, it)) else {
        return has_succeeded(ran);
    };
    let warning = format!("{}: cannot write", guest.name);
    if ran.code == 6 && ran.err.contains(&warning) && ran.err.contains("lost its quorum") {
        return Ok(());
    }
    let what = format!("a failover does not report that {} is frozen", guest.name);
    fail(Rule::Result, what, &[ran])
}

/// Whether the guest runs on the last of its hosts, and DRBD has lost its quorum there.
fn is_frozen(cluster: &Cluster, guest: &Guest) -> bool {
    let Some(host) = guest.place() else {
        return false;
    };
    cluster.alive(&guest.members()) == [host]
        && cluster.lab.with(|fleet| {
            let mut resources = guest.resources.iter();
            resources.any(|resource| truth::lacks_quorum(fleet, resource, host))
        })
}

/// After every line: no guest has started or ended unless it may. Updates their states.
pub fn follow_guests(cluster: &mut Cluster, evidence: &[&Ran]) -> Verdict {
    if let Some(finding) = cluster.lab.findings().first() {
        return fail(Rule::Safety, format!("{:?}", finding.kind), evidence);
    }
    let is_on = |host| cluster.lab.with(|fleet| fleet.host(host).powered);
    if let Some(host) = cluster.survivors().into_iter().find(|host| !is_on(host)) {
        return fail(Rule::Safety, format!("{host} was switched off"), evidence);
    }
    for guest in &mut cluster.guests {
        let running = cluster.lab.with(|fleet| running_domain(fleet, guest));
        let wrong = |what: &str| fail(Rule::Safety, format!("{} {what}", guest.name), evidence);
        guest.state = match guest.state {
            State::Running(host, _) if !is_on(host) => State::Orphaned(host),
            State::ShutDown(host) if !is_on(host) => State::Free,
            state => state,
        };
        match (guest.state, running) {
            (State::Running(..), _) if running != Some(guest.state) => {
                return wrong("was ended on a living host");
            }
            (State::Running(..), _) | (_, None) => {}
            (State::Orphaned(host), _) if cluster.unconfirmed == Some(host) => {
                return wrong("starts without a fence");
            }
            (_, Some(State::Running(host, _)))
                if guest.local_disk.is_some() && host != guest.hosts[0] =>
            {
                return wrong("starts without its local disk");
            }
            (State::Orphaned(_) | State::Free, Some(running)) => guest.state = running,
            (State::ShutDown(_), _) => return wrong("starts twice for one death"),
            (State::Excepted, _) => return wrong("starts in spite of --except"),
            (State::Idle | State::Stopped, _) => return wrong("starts, although it was off"),
        }
    }
    Ok(())
}

fn running_domain(fleet: &Fleet, guest: &Guest) -> Option<State> {
    guest.members().into_iter().find_map(|host| {
        let mut domains = fleet.host(host).domains.iter();
        let domain = domains.find(|it| it.guest == guest.name && it.executes())?;
        Some(State::Running(host, domain.id))
    })
}

/// Whether a survivor has all that the guest needs.
pub fn can_run(cluster: &Cluster, guest: &Guest) -> bool {
    if guest.local_disk.is_some() && cluster.dead.contains(&guest.hosts[0]) {
        return false;
    }
    let members = cluster.alive(&guest.members());
    // A broken replica cannot say that it does not run the guest.
    if cluster.defect.is_some_and(|it| members.contains(&it.host)) {
        return false;
    }
    if cluster
        .reinstalled
        .is_some_and(|host| guest.members().contains(&host))
    {
        return false;
    }
    // Without a majority of its hosts, DRBD's quorum does not outlast a stop.
    let needed = if guest.tiebreaker.is_some() { 2 } else { 1 };
    members.len() >= needed
}

fn startable_orphan(cluster: &Cluster) -> Option<&Guest> {
    let mut guests = cluster.guests.iter();
    guests.find(|guest| guest.is_orphaned() && can_run(cluster, guest))
}

pub fn is_failed_over(cluster: &Cluster) -> bool {
    startable_orphan(cluster).is_none()
}

/// Every guest that has gone down with a host runs again, if it can.
pub fn orphans_run(cluster: &mut Cluster, after: &str) -> Verdict {
    let Some(guest) = startable_orphan(cluster) else {
        return Ok(());
    };
    let what = format!("{} stays down after {after}", guest.name);
    fail(Rule::Service, what, &[&status(cluster)?])
}

/// Every guest that runs can write, unless DRBD lacks its quorum.
pub fn nothing_stalls(cluster: &mut Cluster, after: &str) -> Verdict {
    let mut running = cluster.guests.clone();
    running.retain(|guest| guest.place().is_some());
    running.retain(|guest| guest.tiebreaker.is_none() || cluster.alive(&guest.members()).len() > 1);
    let before: Vec<u64> = running
        .iter()
        .map(|it| cluster.lab.beats(it.name))
        .collect();
    cluster.play("pass 200ms")?;
    for (guest, beats) in running.iter().zip(before) {
        if cluster.lab.beats(guest.name) == beats {
            let what = format!("{} stalls after {after}", guest.name);
            return fail(Rule::Service, what, &[&status(cluster)?]);
        }
    }
    Ok(())
}

/// No host has created a guest before it let its stalled ones go on.
pub fn stalled_went_first(cluster: &mut Cluster) -> Verdict {
    let journal = cluster.recent_journal();
    for host in cluster.survivors() {
        let mark = format!(" {host}: ");
        let says = |line: &String, end: &str| line.contains(&mark) && line.ends_with(end);
        let created = journal.iter().position(|line| says(line, " made"));
        let resumed = journal.iter().rposition(|line| says(line, " writes again"));
        if let (Some(created), Some(resumed)) = (created, resumed) {
            cluster.count("judged: stalled guests go on before a start");
            if created < resumed {
                return fail(Rule::Service, "a stalled guest waits for a start", &[]);
            }
        }
    }
    Ok(())
}

/// A guest that stays down is CRITICAL. The problems of `status` name it, and its cause if that has
/// a name.
pub fn status_says_why(cluster: &mut Cluster) -> Verdict {
    if !cluster.guests.iter().any(Guest::is_orphaned) {
        return Ok(());
    }
    cluster.count("judged: a guest that stays down is reported");
    let status = status(cluster)?;
    alarms::missing_guests_are_critical(&cluster.lab)?;
    says_why(cluster, "status", &status.err, &[&status])
}

/// The same for what the survivors have logged since the death.
pub fn log_says_why(cluster: &Cluster) -> Verdict {
    let journal = cluster.recent_journal();
    let entries = journal.iter().filter_map(|line| line.split_once("] log: "));
    let log: Vec<&str> = entries.map(|(_, entry)| entry).collect();
    says_why(cluster, "the log", &log.join("\n"), &[])
}

/// Judges a text by the guests of the last host that has died.
pub fn says_why(cluster: &Cluster, source: &str, text: &str, evidence: &[&Ran]) -> Verdict {
    let victim = cluster.dead.last().expect("a dead host");
    // Without its toolstack, the only survivor sees no guest. It must still give that reason.
    let is_blind =
        cluster.survivors().len() == 1 && cluster.defect.is_some_and(|it| it.program == "xl list");
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    for guest in cluster
        .guests
        .iter()
        .filter(|it| it.state == State::Orphaned(victim))
    {
        let name = guest.name;
        if !is_blind
            && !text
                .split(|c: char| !c.is_alphanumeric())
                .any(|word| word == name)
        {
            let what = format!("{source} does not name {name}, which stays down");
            return fail(Rule::Truth, what, evidence);
        }
        if cause(cluster, guest).is_some_and(|cause| !text.contains(cause)) {
            let what = format!("{source} does not say why {name} stays down");
            return fail(Rule::Truth, what, evidence);
        }
    }
    Ok(())
}

/// Words that are not the program's own, if the guest stays down for a single reason.
fn cause<'a>(cluster: &Cluster, guest: &'a Guest) -> Option<&'a str> {
    if cluster.alive(&guest.members()).len() + 1 < guest.members().len() {
        return None;
    }
    match (&guest.local_disk, cluster.defect) {
        (Some(path), None) => Some(path),
        (None, Some(defect)) if defect.program.starts_with("xl") => Some(defect.message),
        _ => None,
    }
}

/// Asks a survivor, a healthy one if there is any.
fn status(cluster: &mut Cluster) -> Verdict<Ran> {
    let mut hosts = cluster.survivors();
    cluster.dice.shuffle(&mut hosts);
    hosts.sort_by_key(|host| cluster.defect.is_some_and(|it| it.host == *host));
    cluster.run(hosts[0], "xen-migrate status --fleet --exit-code")
}
