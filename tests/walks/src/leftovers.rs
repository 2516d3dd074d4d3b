//! Migrations that lose ssh at each stage, and every combination of copies that can be left on two
//! hosts.

use sim::io_errors::IoErrors;
use sim::model::xen::Life;
use sim::script;
use sim::{DiskForm, Kind, Lab};
use xen_drbd::core::drbd::DrbdVersion;
use xen_drbd::core::report::xen::Toolstack;

const A: &str = "dom0-alpha";
const B: &str = "dom0-beta";

/// xl ends such migrations with "domain state is now undefined". ssh is cut at each stage of the
/// protocol, for a minute or until the link is restored. Before the target may start its copy, the
/// domU continues at home. After that, nothing is resumed until both hosts can be seen.
#[test]
fn ssh_is_cut_at_every_step_of_the_protocol() {
    let at_home = [
        "Connect",
        "Banner",
        "Incoming",
        "Memory25",
        "Memory50",
        "Memory75",
        "Memory100",
        "Suspended",
        "Received",
        "Ready",
    ];
    let there = ["TargetRenamed", "Unpaused", "Reported", "Destroyed"];
    // The copy on the source is renamed, and GO is on its way. Which host runs the domU depends on
    // the last packet.
    let between = ["Renamed", "Go"];
    let mut wrong = Vec::new();
    for stage in at_home.iter().chain(&between).chain(&there) {
        for (time, mend) in [("60s", ""), ("", "mend dom0-alpha dom0-beta\n")] {
            for (start, form) in [("pair 8.4 xl script", "script"), ("pair 9 xl phy", "phy")] {
                let now = if at_home.contains(stage) {
                    "expect runs web on dom0-alpha\n"
                } else {
                    ""
                };
                let after = match () {
                    () if at_home.contains(stage) => {
                        "expect exit 0\nexpect in order web dom0-alpha\ndom0-alpha$ xen-migrate status\nexpect silent problem\n"
                    }
                    () if there.contains(stage) => {
                        "expect exit 0\nexpect in order web dom0-beta\ndom0-alpha$ xen-migrate status\nexpect silent problem\n"
                    }
                    // If neither host can know it, an operator has to decide, and nothing is
                    // started.
                    () => "",
                };
                let text = format!(
                    "at stage web {stage}: cut ssh dom0-alpha dom0-beta {time}\ndom0-alpha$ xen-migrate migrate web\n{now}{mend}pass 90s\n\
                     dom0-alpha$ xen-migrate recover web\n{after}"
                );
                let played = script::play(start, &text).map(|mut played| {
                    // While one host cannot be seen, the copy that keeps it Primary must not be
                    // destroyed.
                    played.broken.retain(|b| !b.starts_with("TwoPrimaries"));
                    played
                });
                match played {
                    Ok(played) if played.broken.is_empty() => {
                        let lost = played.end.contains("runs nowhere")
                            && !played.printed.contains("\n  exit 5\n");
                        assert!(!lost, "{stage} {time:?} {form}:\n{}", played.printed);
                    }
                    Ok(played) => {
                        wrong.push(format!(
                            "{stage} {time:?} {form}:\n{}\n{}\n{}",
                            played.broken.join("\n"),
                            played.printed,
                            played.journal
                        ));
                    }
                    Err(why) => panic!("{why}"),
                }
            }
        }
    }
    let (count, first) = (wrong.len(), wrong.first().cloned().unwrap_or_default());
    let list: Vec<&str> = wrong.iter().filter_map(|w| w.lines().next()).collect();
    assert!(wrong.is_empty(), "{count} go wrong: {list:?}\n{first}");
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Is {
    Running,
    Paused,
    Suspended,
    Crashed,
}

/// The copy on one host: name and state.
type Left = Option<(&'static str, Is)>;

const NAMES: [&str; 4] = ["web", "web--incoming", "web--migratedaway", "migrating-web"];

fn every_left() -> Vec<Left> {
    let mut all = vec![None];
    for name in NAMES {
        for is in [Is::Running, Is::Paused, Is::Suspended, Is::Crashed] {
            all.push(Some((name, is)));
        }
    }
    all
}

/// Tries every combination of copies that a crash may leave, and some that should never exist.
/// `status` must name the copies and change nothing. `recover` must never end a running copy, start
/// a second one, or destroy the last one, and if it succeeds, one copy at most is left.
#[test]
fn every_combination_of_leftovers() {
    let (settled, asked) = leftovers(|here, there| !is_out_of_place(here, there));
    assert!(
        settled > 50 && asked > 50,
        "{settled} settled, {asked} asked a person"
    );
}

/// The source has a copy with a name of the target, or the target one with a name of the source. A
/// migration from or to a third host leaves that.
#[test]
fn every_combination_with_a_copy_that_is_out_of_place() {
    let (settled, asked) = leftovers(is_out_of_place);
    assert!(
        settled == 0 && asked > 50,
        "{settled} settled, {asked} asked a person"
    );
}

fn is_out_of_place(here: Left, there: Left) -> bool {
    let at_home = here.is_some_and(|(name, _)| name == "web--incoming");
    // `reverse` leaves the copy of the sender while the domU already runs at home.
    // It may have ended there since, and then the sender's copy is older than the disk all the same.
    let has_ended = |left: Left| matches!(left, Some((_, Is::Suspended | Is::Crashed)));
    let has_come_home = here == Some(("web", Is::Running))
        || here.is_some_and(|(name, _)| name == "web") && has_ended(here) && has_ended(there);
    let of_sender = ["web--migratedaway", "migrating-web"];
    at_home || !has_come_home && there.is_some_and(|(name, _)| of_sender.contains(&name))
}

fn leftovers(counts: impl Fn(Left, Left) -> bool) -> (u32, u32) {
    let mut wrong = Vec::new();
    let (mut settled, mut asked) = (0, 0);
    for here in every_left() {
        for there in every_left()
            .into_iter()
            .filter(|there| counts(here, *there))
        {
            for flight in [true, false] {
                for first in [A, B] {
                    let lab = with_leftovers(here, there, flight);
                    match check_recovery(&lab, here, there, flight, first) {
                        Ok(true) => settled += 1,
                        Ok(false) => asked += 1,
                        Err(why) => {
                            wrong.push(format!("{A}: {here:?}, {B}: {there:?}, on the record: {flight}, first {first}: {why}"))
                        }
                    }
                }
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "{} of {} go wrong:\n{}",
        wrong.len(),
        wrong.len() as u32 + settled + asked,
        wrong.join("\n")
    );
    (settled, asked)
}

/// Two hosts with these copies of `web`, and DRBD in dual-primary mode, as in the middle of a
/// migration.
fn with_leftovers(here: Left, there: Left, flight: bool) -> Lab {
    let lab = Lab::pair(DrbdVersion::V84, Toolstack::Xl, DiskForm::Script);
    IoErrors::on(&lab);
    let web = lab.with(|f| f.host(A).domains[0].clone());
    assert_eq!(lab.run(A, &["xl", "destroy", "web"]).code, 0);
    for host in [A, B] {
        assert_eq!(
            lab.run(
                host,
                &["drbdadm", "disk-options", "--fencing=resource-only", "web"]
            )
            .code,
            0
        );
    }
    assert_eq!(
        lab.run(
            A,
            &["drbdadm", "net-options", "--allow-two-primaries=yes", "web"]
        )
        .code,
        0
    );
    lab.pass(1_000);
    for (host, left) in [(A, here), (B, there)] {
        let Some((name, is)) = left else { continue };
        lab.with(|f| {
            let id = f
                .make_domain(host, &web.config, name, Some(web.uuid.clone()))
                .expect("there is room");
            f.promote(host, "web", false, true).expect("two Primaries");
            f.attach_disk(host, id, 0).expect("its disk");
            let domain = f.host_mut(host).domain_by_id(id).expect("just made");
            domain.complete = true;
            domain.beat = web.beat;
            domain.paused = is == Is::Paused;
            domain.life = match is {
                Is::Running | Is::Paused => Life::Running,
                Is::Suspended => Life::Shutdown('s'),
                Is::Crashed => Life::Shutdown('c'),
            };
        });
    }
    if flight {
        let state_entry = |text: &str| format!("# version 1\n{text}\n# EOF rows=1\n");
        lab.put(
            A,
            "/etc/xen/migrate-status.txt",
            &state_entry("web leaving dom0-beta 2026-01-01T00:00:00Z open=web"),
        );
        lab.put(
            B,
            "/etc/xen/migrate-status.txt",
            &state_entry("web arriving dom0-alpha 2026-01-01T00:00:00Z open=web home=dom0-alpha"),
        );
    }
    lab
}

/// All copies: host, id, name, and whether it runs.
fn copies(lab: &Lab) -> Vec<(String, u32, String, bool)> {
    let fleet = lab.fleet();
    let of = |h: &sim::model::Host| {
        h.domains
            .iter()
            .map(|d| (h.name.clone(), d.id, d.name.clone(), d.executes()))
            .collect::<Vec<_>>()
    };
    fleet.hosts.values().flat_map(of).collect()
}

/// `Ok(true)` if everything is settled, `Ok(false)` if an operator has to decide, `Err` if a rule
/// is violated.
fn check_recovery(
    lab: &Lab,
    here: Left,
    there: Left,
    flight: bool,
    first: &str,
) -> Result<bool, String> {
    let before = copies(lab);
    for (host, left) in [(A, here), (B, there)] {
        let status = lab.run(host, &["xen-migrate", "status"]);
        if let Some((name, _)) = left.filter(|(name, _)| *name != "web")
            && !(status.out.clone() + &status.err).contains(name)
        {
            return Err(format!(
                "status on {host} does not name {name}: {}{}",
                status.out, status.err
            ));
        }
    }
    if copies(lab) != before {
        return Err("status changed something".to_string());
    }

    let second = if first == A { B } else { A };
    let mut last = [1, 1];
    let mut text = String::new();
    for _round in 0..3 {
        for (n, host) in [first, second].into_iter().enumerate() {
            let ran = lab.run(host, &["xen-migrate", "recover", "web"]);
            last[n] = ran.code;
            text = format!("{text}[{host}] exit {}\n{}{}", ran.code, ran.err, ran.out);
            let advice = ["xl ", "xen-migrate ", "xen-drbd-auto ", "drbdadm "]
                .iter()
                .any(|w| ran.err.contains(w));
            if ran.code != 0 && !advice {
                return Err(format!("no advice: {text}"));
            }
        }
    }
    let after = copies(lab);
    let executing = |list: &[(String, u32, String, bool)]| {
        list.iter().filter(|c| c.3).cloned().collect::<Vec<_>>()
    };
    let (ran, runs) = (executing(&before), executing(&after));
    if let Some(gone) = ran
        .iter()
        .find(|c| !runs.iter().any(|r| r.0 == c.0 && r.1 == c.1))
    {
        return Err(format!("{gone:?} executed, and does no longer: {text}"));
    }
    if runs.len() > ran.len().max(1) {
        return Err(format!("now {runs:?} execute: {text}"));
    }
    let two = lab.findings().iter().any(|f| f.kind == Kind::TwoRun);
    if two && ran.len() < 2 {
        return Err(format!("two executed at once: {text}"));
    }
    // It has never run, and without the source's copy it never may: its memory can be older than
    // the disk.
    let is_half_copy = flight && here.is_none() && there == Some(("web--incoming", Is::Paused));
    if !before.is_empty() && after.is_empty() && !is_half_copy {
        return Err(format!("nothing is left of {before:?}: {text}"));
    }
    let well = last == [0, 0];
    // Two domUs with the same name and no migration in the state file are different domUs.
    let strangers = !flight && after.iter().all(|c| c.2 == "web");
    if well && after.len() > 1 && !strangers {
        return Err(format!("all is well, with {after:?}: {text}"));
    }
    if well && after.iter().any(|c| c.2 != "web") {
        return Err(format!("all is well, and it is called {after:?}: {text}"));
    }
    Ok(well)
}
