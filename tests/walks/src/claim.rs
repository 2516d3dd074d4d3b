//! Two hosts start the same domU, with a failure before each step of the claim. It must never run
//! twice, and never be Primary on both hosts. When everything works again, it runs once, and DRBD
//! has the options of its config file.
//!
//! If drbd.conf always allows two Primaries, two exceptions are accepted: both hosts may be Primary
//! for a moment, until they look again (`core/start/claim` explains it), and a host that
//! lost the link during a claim may stay StandAlone until an operator runs the command that
//! `status` names.

use super::accidents::{BadResult, walk};
use sim::{Action, DiskForm, Kind, Lab, Phase, When};
use xen_drbd::core::drbd::DrbdVersion;
use xen_drbd::core::report::xen::Toolstack;

const A: &str = "dom0-alpha";
const B: &str = "dom0-beta";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    /// No failure, but the other host starts the domU at this moment.
    Both,
    /// kill -9 for the command.
    Kill,
    PowerHere,
    PowerThere,
    /// The link is cut for a minute.
    Cut,
    /// The link is cut, and the other host starts the domU at this moment.
    CutAndBoth,
    /// The link is cut, and the other host starts the domU when it is restored.
    Late,
    /// The guest reboots, so its domain gets another id.
    Reboot,
}

const FAULTS: [Fault; 8] = [
    Fault::Both,
    Fault::Kill,
    Fault::PowerHere,
    Fault::PowerThere,
    Fault::Cut,
    Fault::CutAndBoth,
    Fault::Late,
    Fault::Reboot,
];

fn pair(version: DrbdVersion, toolstack: Toolstack, form: DiskForm, always_two: bool) -> Lab {
    let lab = Lab::pair(version, toolstack, form);
    if always_two {
        lab.configure("web", |c| c.two_primaries = true);
        for host in [A, B] {
            assert_eq!(lab.run(host, &["drbdadm", "adjust", "web"]).code, 0);
        }
        assert!([A, B].iter().all(|h| lab.options(h, "web").0));
    }
    for host in [A, B] {
        // The domU is stopped, and both hosts have its config.
        if lab.runs_on("web").contains(&host.to_string()) {
            lab.run(host, &[toolstack.program(), "destroy", "web"]);
        }
        let text = lab.file(A, "/etc/xen/web.cfg").expect("the pair's config");
        lab.put(host, "/etc/xen/drbd-auto/web.cfg", &text);
    }
    lab.pass(5000);
    for host in [A, B] {
        lab.run(host, &["drbdadm", "secondary", "web"]);
    }
    if always_two {
        // If two Primaries are always allowed, a host waits a minute before it starts a domU. Let
        // that pass.
        for host in [A, B] {
            lab.run(host, START);
            lab.run(host, &["xen-drbd-auto", "stop"]);
        }
        lab.pass(61_000);
    }
    lab
}

/// Three hosts with quorum, the third one without power. The other two are a majority only
/// together.
fn two_of_three() -> Lab {
    let lab = Lab::new(3);
    let hosts = [A, B, "dom0-gamma"];
    for host in hosts {
        lab.host(host, DrbdVersion::V9, Toolstack::Xl);
    }
    lab.resource("web", 1, &hosts);
    lab.configure("web", |c| c.quorum = true);
    lab.domu("web", 512, &[&DiskForm::Phy.line("web", 1, "xvda")], &hosts);
    for host in [A, B] {
        let text = lab.file(A, "/etc/xen/web.cfg").expect("the fleet's config");
        lab.put(host, "/etc/xen/drbd-auto/web.cfg", &text);
    }
    lab.perform(&Action::PowerOff("dom0-gamma".into()), None);
    lab.pass(30_000);
    lab
}

/// Two domUs, each with its own disk.
fn two_domus() -> Lab {
    let lab = Lab::new(4);
    for host in [A, B] {
        lab.host(host, DrbdVersion::V84, Toolstack::Xl);
    }
    for (at, name) in DOMUS.into_iter().enumerate() {
        let minor = at as u32 + 1;
        lab.resource(name, minor, &[A, B]);
        lab.domu(
            name,
            256,
            &[&DiskForm::Phy.line(name, minor, "xvda")],
            &[A, B],
        );
        for host in [A, B] {
            let text = lab
                .file(A, &format!("/etc/xen/{name}.cfg"))
                .expect("the fleet's config");
            lab.put(host, &format!("/etc/xen/drbd-auto/{name}.cfg"), &text);
        }
    }
    lab.pass(30_000);
    lab
}

/// The domUs of all these sets of hosts.
const DOMUS: [&str; 2] = ["db", "web"];

/// How the hosts are set up, and the command that is broken at each step.
struct Walk {
    make: fn() -> Lab,
    always_two: bool,
    start: &'static [&'static str],
}

const START: &[&str] = &["xen-drbd-auto", "start"];

fn break_at_every_step(
    Walk {
        make,
        always_two,
        start,
    }: Walk,
) {
    let started = |host: &str| {
        Action::Run(
            host.into(),
            start.iter().map(|word| word.to_string()).collect(),
        )
    };
    let lab = make();
    let whole = lab.run(A, start);
    assert_eq!(whole.code, 0, "{}{}", whole.out, whole.err);
    assert_eq!(lab.runs_on("web"), [A], "{}{}", whole.out, whole.err);
    walk(
        "a start",
        whole.events.clone(),
        &FAULTS,
        100,
        |event, fault| {
            let lab = make();
            let when = When::Event(event, Phase::Before);
            let cut = || Action::Cut(A.into(), B.into(), Some(60_000));
            match fault {
                Fault::Both => lab.inject(when, started(B)),
                Fault::Kill => lab.inject(when, Action::KillCaller),
                Fault::PowerHere => lab.inject(when, Action::PowerOff(A.into())),
                Fault::PowerThere => lab.inject(when, Action::PowerOff(B.into())),
                Fault::Cut => lab.inject(when, cut()),
                Fault::CutAndBoth => {
                    lab.inject(when.clone(), cut());
                    lab.inject(when, started(B));
                }
                Fault::Late => {
                    lab.inject(when, cut());
                    lab.inject_in(70_000, started(B));
                }
                Fault::Reboot => lab.inject(when, Action::GuestReboots("web".into())),
            }
            lab.run(A, start);
            recover_and_check(&lab, always_two, start).map_err(|why| BadResult {
                why,
                journal: lab.journal(),
            })
        },
    );
}

/// Boots the hosts, runs `start` on both as at boot, waits half an hour, and checks the result.
fn recover_and_check(lab: &Lab, always_two: bool, start: &[&str]) -> Result<(), String> {
    lab.pass(90_000);
    for host in [A, B] {
        if !lab.fleet().host(host).powered {
            lab.perform(&Action::Boot(host.into()), None);
        }
    }
    lab.pass(30_000);
    for host in [A, B] {
        let ran = lab.run(host, start);
        if ran.code != 0 {
            return Err(format!(
                "start on {host} ends with {}: {}{}",
                ran.code, ran.out, ran.err
            ));
        }
    }
    // The host that does not start the domU needs some time to be sure that the other runs it.
    lab.pass(1_500_000);
    let domus: Vec<&str> = DOMUS
        .into_iter()
        .filter(|name| lab.file(A, &format!("/etc/xen/{name}.cfg")).is_some())
        .collect();
    let printed = || {
        [A, B]
            .map(|h| lab.run(h, &["xen-drbd-auto", "status"]))
            .map(|ran| ran.out + &ran.err)
            .join("")
    };
    if always_two
        && [A, B]
            .iter()
            .any(|h| lab.connection(h, "web") == "StandAlone")
    {
        if lab.runs_on("web").is_empty() && !printed().contains("drbdadm adjust web") {
            return Err(format!(
                "it stands alone, and status does not say what to type: {}",
                printed()
            ));
        }
        for host in [A, B] {
            lab.run(host, &["drbdadm", "adjust", "web"]);
        }
        lab.pass(1_500_000);
    }
    let granted = |kind: Kind| always_two && kind == Kind::TwoPrimaries;
    let bad: Vec<String> = lab
        .findings()
        .iter()
        .filter(|f| !granted(f.kind))
        .map(|f| format!("{:?}: {}", f.kind, f.text))
        .collect();
    if !bad.is_empty() {
        return Err(bad.join("; "));
    }
    for name in &domus {
        let runs_on = lab.runs_on(name);
        if runs_on.len() != 1 {
            return Err(format!("{name} runs on {runs_on:?}: {}", printed()));
        }
    }
    for host in [A, B] {
        for name in &domus {
            let (two, fencing) = lab.options(host, name);
            if two != always_two || fencing != "dont-care" {
                return Err(format!(
                    "the options of {name} on {host}: two_primaries={two} fencing={fencing}: {}",
                    printed()
                ));
            }
        }
        let status = lab.run(host, &["xen-drbd-auto", "status", "--json"]);
        if status.code != 0 || !status.out.replace(' ', "").contains("\"daemon\":null") {
            return Err(format!("status on {host} is not content: {}", status.out));
        }
    }
    Ok(())
}

#[test]
fn drbd_8_4_script_disk() {
    break_at_every_step(Walk {
        make: || pair(DrbdVersion::V84, Toolstack::Xl, DiskForm::Script, false),
        always_two: false,
        start: START,
    });
}

#[test]
fn drbd_8_4_script_disk_two_primaries_for_good() {
    break_at_every_step(Walk {
        make: || pair(DrbdVersion::V84, Toolstack::Xl, DiskForm::Script, true),
        always_two: true,
        start: START,
    });
}

#[test]
fn drbd_8_4_phy_disk() {
    break_at_every_step(Walk {
        make: || pair(DrbdVersion::V84, Toolstack::Xl, DiskForm::Phy, false),
        always_two: false,
        start: START,
    });
}

#[test]
fn drbd_9_phy_disk() {
    break_at_every_step(Walk {
        make: || pair(DrbdVersion::V9, Toolstack::Xl, DiskForm::Phy, false),
        always_two: false,
        start: START,
    });
}

#[test]
fn drbd_9_script_disk_two_primaries_for_good() {
    break_at_every_step(Walk {
        make: || pair(DrbdVersion::V9, Toolstack::Xl, DiskForm::Script, true),
        always_two: true,
        start: START,
    });
}

#[test]
fn drbd_9_by_quorum() {
    break_at_every_step(Walk {
        make: two_of_three,
        always_two: false,
        start: &["xen-drbd-auto", "start", "--trust-quorum"],
    });
}

#[test]
fn the_judge_sees_two_that_run() {
    let lab = pair(DrbdVersion::V84, Toolstack::Xl, DiskForm::Script, true);
    // Our own block-drbd would refuse the second copy.
    lab.use_old_script(B);
    lab.run(A, &["xl", "create", "/etc/xen/web.cfg"]);
    lab.run(B, &["xl", "create", "/etc/xen/web.cfg"]);
    assert!(lab.findings().iter().any(|f| f.kind == Kind::TwoRun));
}

#[test]
fn two_at_a_time() {
    break_at_every_step(Walk {
        make: two_domus,
        always_two: false,
        start: &["xen-drbd-auto", "start", "--jobs", "2"],
    });
}
