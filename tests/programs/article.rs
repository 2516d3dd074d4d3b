//! Follows the article "DRBD et Xen: Quelques scripts" from its first command to its last, on
//! simulated hosts that have only what it assumes: plain migrations work, the peers have no table
//! and no config, and Xen has the `block-drbd` of drbd-utils.

use sim::{Lab, Ran};
use xen_drbd::core::drbd::DrbdVersion;
use xen_drbd::core::report::xen::Toolstack;

const HOME: &str = "my-dom0";
const PEERS: [&str; 2] = ["dom0-alpha", "dom0-beta"];
const DOMUS: [(&str, &str); 3] = [
    ("my-domu-1", "dom0-alpha"),
    ("my-domu-2", "dom0-beta"),
    ("my-domu-3", "dom0-alpha"),
];

fn hosts(drbd: DrbdVersion, toolstack: Toolstack) -> Lab {
    let lab = Lab::new(1);
    for host in [HOME, PEERS[0], PEERS[1]] {
        lab.host(host, drbd, toolstack);
        lab.use_old_script(host);
        lab.with(|f| f.host_mut(host).root_ssh = true);
    }
    for (minor, (domu, peer)) in (1..).zip(DOMUS) {
        lab.resource(domu, minor, &[HOME, peer]);
        lab.configure(domu, |conf| conf.two_primaries = true);
        lab.domu(domu, 512, &[&format!("drbd:{domu},xvda,w")], &[HOME]);
        lab.start(HOME, domu);
    }
    lab
}

/// Types a command at home, which must succeed and must not speak of anything left to do.
fn typed(lab: &Lab, line: &str) -> Ran {
    let ran = lab.run(HOME, &line.split(' ').collect::<Vec<_>>());
    let said = format!("{}{}", ran.out, ran.err);
    assert_eq!(ran.code, 0, "{line}\n{said}");
    for untrue in [
        "recover",
        "interrupted",
        "cannot come back",
        "cannot return",
    ] {
        assert!(!said.contains(untrue), "{line}\n{said}");
    }
    ran
}

fn assert_all_at_home(lab: &Lab) {
    for (domu, peer) in DOMUS {
        assert_eq!(lab.runs_on(domu), [HOME]);
        for host in [HOME, peer] {
            let state = lab
                .file(host, "/etc/xen/migrate-status.txt")
                .unwrap_or_default();
            assert!(!state.contains(domu), "{host}: {state}");
            let fleet = lab.fleet();
            let replica = &fleet.resource(domu).unwrap().on[host];
            assert_eq!(replica.options, replica.configured, "{domu} on {host}");
        }
    }
    typed(lab, "xen-migrate status ALL --exit-code");
}

fn authorize_the_key(lab: &Lab) {
    let key = format!("/root/.ssh/xen-migrate-{HOME}");
    let ran = lab.run(
        HOME,
        &[
            "ssh-keygen",
            "-t",
            "rsa",
            "-b",
            "2048",
            "-N",
            "",
            "-f",
            &key,
        ],
    );
    assert_eq!(ran.code, 0, "{}", ran.err);
    let public = lab.file(HOME, &format!("{key}.pub")).unwrap();
    assert!(public.starts_with("ssh-rsa "));
    let address = lab.with(|f| f.host(HOME).address.clone());
    let line = format!(
        "from=\"{address}\",no-port-forwarding,no-X11-forwarding,no-agent-forwarding,no-pty,\
         command=\"/usr/local/bin/xen-migrate migrate2\" {public}"
    );
    for peer in PEERS {
        lab.put(peer, "/root/.ssh/authorized_keys", &line);
    }
}

fn follow(drbd: DrbdVersion, toolstack: Toolstack) {
    let lab = &hosts(drbd, toolstack);
    let rows = DOMUS.map(|(domu, peer)| format!("{domu}       {peer}      --live\n"));
    let table = format!(
        "# <domu_name>  <host_name>  <options>\n{}# EOF\n",
        rows.concat()
    );
    lab.put(HOME, "/etc/xen/migrate-tab.txt", &table);

    assert!(
        typed(lab, "xen-migrate status ALL")
            .out
            .contains("my-domu-3")
    );
    // The article migrates before it makes the key.
    typed(lab, "xen-migrate migrate my-domu-2");
    assert_eq!(lab.runs_on("my-domu-2"), ["dom0-beta"]);
    authorize_the_key(lab);
    let ping = typed(lab, "xen-migrate ping dom0-beta").out;
    for word in ["PING from my-dom0", "PONG from dom0-beta", "Success."] {
        assert!(ping.contains(word), "{ping}");
    }
    assert_eq!(typed(lab, "xen-migrate reverse my-domu-2").err, "");
    assert_all_at_home(lab);

    typed(lab, "xen-migrate migrate my-domu-2");
    typed(lab, "xen-migrate reverse my-domu-2 --dry-run");
    typed(lab, "xen-migrate reverse my-domu-2");
    typed(lab, "xen-migrate migrate ALL");
    for (domu, peer) in DOMUS {
        assert_eq!(lab.runs_on(domu), [peer]);
    }
    typed(lab, "xen-migrate reverse ALL");
    assert_all_at_home(lab);

    // The maintenance for which all this is: the home reboots while one domU is away.
    typed(lab, "xen-migrate migrate my-domu-2");
    lab.with(|f| f.power_off(HOME));
    lab.pass(60_000);
    lab.with(|f| f.boot(HOME));
    lab.pass(30_000);
    typed(lab, "/etc/init.d/xen-drbd-auto start");
    lab.pass(180_000);
    assert_eq!(lab.runs_on("my-domu-1"), [HOME]);
    assert_eq!(lab.runs_on("my-domu-2"), ["dom0-beta"]);
    let status = typed(lab, "/etc/init.d/xen-drbd-auto status").out;
    assert!(status.contains("daemon gone"), "{status}");
    typed(lab, "/etc/init.d/xen-drbd-auto reload");
    typed(lab, "/etc/init.d/xen-drbd-auto stop");
    typed(lab, "xen-migrate reverse my-domu-2");
    assert_all_at_home(lab);
    assert!(lab.findings().is_empty(), "{:?}", lab.findings());
}

#[test]
fn with_xm_and_drbd_8_3() {
    follow(DrbdVersion::V83, Toolstack::Xm);
}

#[test]
fn with_xm_and_drbd_8_4() {
    follow(DrbdVersion::V84, Toolstack::Xm);
}

#[test]
fn with_xl_and_drbd_8_4() {
    follow(DrbdVersion::V84, Toolstack::Xl);
}

#[test]
fn with_xl_and_drbd_9() {
    follow(DrbdVersion::V9, Toolstack::Xl);
}
