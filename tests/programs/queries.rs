//! Commands that look at many hosts run few programs, and ask all peers at the same time.

use sim::{Action, Lab};
use xen_drbd::core::drbd::DrbdVersion;
use xen_drbd::core::report::xen::Toolstack;

const A: &str = "dom0-alpha";
const B: &str = "dom0-beta";
const C: &str = "dom0-gamma";

/// Looking at many domUs takes as many programs as looking at a few: one `xl list`, one `drbdsetup
/// show`, and one ssh per peer. Only `xl create -n` runs once for each config file, on each host.
#[test]
fn the_look_costs_the_same_for_few_and_for_many() {
    let events = |count: u32| {
        let lab = Lab::new(3);
        for host in [A, B, C] {
            lab.host(host, DrbdVersion::V84, Toolstack::Xl);
        }
        let mut table = String::new();
        for minor in 1..=count {
            let (domu, peer) = (
                format!("domu-with-a-name-{minor}"),
                if minor % 2 == 0 { B } else { C },
            );
            lab.resource(&domu, minor, &[A, peer]);
            lab.domu(&domu, 64, &[&format!("drbd:{domu},xvda,w")], &[A, peer]);
            table += &format!("{domu}  {peer}  --live\n");
        }
        lab.put(A, "/etc/xen/migrate-tab.txt", &table);
        lab.exchange_keys();
        (1..=count).for_each(|minor| lab.start(A, &format!("domu-with-a-name-{minor}")));
        let ran = lab.run(A, &["xen-migrate", "migrate", "ALL", "--dry-run"]);
        assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
        ran.events.end - ran.events.start - configs_read(&lab)
    };
    assert_eq!(events(4), events(40));
}

/// All guests are down meanwhile, so each further one must cost no more than the one before.
#[test]
fn the_failover_of_a_host_grows_linearly() {
    let events = |count: u32| {
        let lab = Lab::new(3);
        for host in [A, B] {
            lab.host(host, DrbdVersion::V84, Toolstack::Xl);
        }
        for minor in 1..=count {
            let domu = format!("guest-{minor}");
            lab.resource(&domu, minor, &[A, B]);
            lab.domu(&domu, 64, &[&format!("drbd:{domu},xvda,w")], &[A, B]);
            lab.start(A, &domu);
        }
        lab.exchange_keys();
        lab.perform(&Action::PowerOff(A.into()), None);
        lab.pass(60_000);
        let command = format!("xen-migrate failover ALL --host {A} --reason burnt --yes");
        let ran = lab.run(B, &command.split(' ').collect::<Vec<_>>());
        let all_started = format!("{count} of {count} domUs");
        assert!(ran.out.contains(&all_started), "{}{}", ran.out, ran.err);
        ran.events.end - ran.events.start
    };
    let [few, more, most] = [4, 8, 12].map(events);
    assert_eq!(more - few, most - more);
}

/// How many configs the toolstacks have parsed so far.
fn configs_read(lab: &Lab) -> u64 {
    let journal = lab.journal();
    // Each is parsed, and then saved in the cache.
    let saved = journal.matches("/run/xen-migrate/configs/").count();
    (journal.matches("xl create -n").count() + saved) as u64
}

/// All peers are asked at the same time. The journal says how many programs run in parallel.
#[test]
fn all_peers_are_asked_at_the_same_time() {
    let at_once = |lab: &Lab, argv: &[&str]| -> Vec<String> {
        let before = lab.journal().lines().count();
        let ran = lab.run(A, argv);
        assert!(!ran.killed, "{}{}", ran.out, ran.err);
        let journal = lab.journal();
        let new = journal.lines().skip(before);
        let what = new
            .filter_map(|line| line.split_once(" at once: "))
            .map(|(_, what)| what.to_string());
        // The tools on this host run in parallel as well.
        what.filter(|what| what.contains("ssh")).collect()
    };
    let lab = Lab::home_of(3, 512, &[("web", B), ("db", C)]);
    assert_eq!(
        at_once(&lab, &["xen-migrate", "migrate", "ALL", "--dry-run"]),
        ["ssh, ssh"]
    );
    assert_eq!(
        at_once(&lab, &["xen-migrate", "status", "ALL", "--fleet"]),
        ["ssh, ssh"]
    );
    // Once about the domUs here, and once about all of them, to rehearse the death of each host.
    assert_eq!(
        at_once(&lab, &["xen-migrate", "check"]),
        ["ssh, ssh", "ssh, ssh"]
    );
    lab.run(A, &["xen-migrate", "migrate", "ALL"]);
    assert_eq!(
        at_once(&lab, &["xen-migrate", "reverse", "ALL", "--dry-run"]),
        ["ssh, ssh"]
    );
    // An unreachable peer does not delay the others. Peers of domUs that cannot return now are
    // asked twice.
    lab.perform(&Action::PowerOff(C.into()), None);
    assert_eq!(
        at_once(&lab, &["xen-migrate", "reverse", "ALL", "--dry-run"]),
        ["ssh, ssh", "ssh, ssh"]
    );
}

/// `check` has several questions, and each call of a dead host costs a time limit.
#[test]
fn check_calls_a_dead_host_once() {
    let lab = Lab::home_of(3, 512, &[("web", B), ("db", C)]);
    lab.perform(&Action::PowerOff(C.into()), None);
    lab.pass(60_000);
    let before = lab.journal().lines().count();
    let ran = lab.run(A, &["xen-migrate", "check"]);
    assert!(ran.out.contains(C), "{}{}", ran.out, ran.err);
    let journal = lab.journal();
    let new = journal.lines().skip(before);
    let calls = new.filter(|line| line.contains(" ssh ") && line.contains(C));
    let calls = Vec::from_iter(calls.filter(|line| !line.contains("ssh -G")));
    assert_eq!(calls.len(), 1, "{calls:#?}");
}

/// `status` reads DRBD's options of all domUs with one program on each host.
#[test]
fn status_runs_as_many_programs_for_few_as_for_many() {
    let events = |count: u32, argv: &[&str]| {
        let lab = Lab::new(2);
        for host in [A, B] {
            lab.host(host, DrbdVersion::V84, Toolstack::Xl);
        }
        let mut table = String::new();
        for minor in 1..=count {
            let domu = format!("domu-{minor}");
            lab.resource(&domu, minor, &[A, B]);
            lab.domu(&domu, 64, &[&format!("drbd:{domu},xvda,w")], &[A, B]);
            table += &format!("{domu}  {B}  --live\n");
        }
        lab.put(A, "/etc/xen/migrate-tab.txt", &table);
        lab.exchange_keys();
        (1..=count).for_each(|minor| lab.start(A, &format!("domu-{minor}")));
        let ran = lab.run(A, argv);
        assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
        ran.events.end - ran.events.start - configs_read(&lab)
    };
    for argv in [
        &["xen-migrate", "status"][..],
        &["xen-migrate", "status", "--fleet"],
    ] {
        assert_eq!(events(3, argv), events(20, argv), "{argv:?}");
    }
}
