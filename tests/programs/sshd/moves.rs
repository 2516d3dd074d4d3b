//! Migrations in both directions with the dedicated key, also with connections that are cut.
//!
//! `xl`, `drbdadm` and `drbdsetup` are the lab's, and send real data through the real ssh.

use super::dom0::{Dom0, Fleet, Ran, find, finish, run, wait_for};
use sim::processes::{Folder, Programs};
use sim::{DiskForm, Lab, Stage};
use std::fs;
use std::io::{Read, Write};
use std::process::{Child, Stdio};
use std::thread;
use xen_drbd::core::drbd::{DrbdVersion, Role};
use xen_drbd::core::report::xen::Toolstack;
use xen_drbd::system::Look;
use xen_drbd::system::real::RealSystem;

/// The size of the guest's memory, in bytes.
const MEMORY: usize = 6 << 20;

/// Half of the memory is sent.
const HALF: Stage = Stage::Memory(50);

/// The domU runs on the target, which has not reported that yet.
const STARTED: Stage = Stage::Unpaused;

/// Two hosts that have authorized each other's keys, with the domU `web` on the first.
pub struct Pair {
    fleet: Fleet,
    pub folder: Folder,
}

/// The lab's hosts without its keys, because ssh is real here.
fn lab() -> Lab {
    let hosts = ["dom0-alpha", "dom0-beta"];
    let lab = Lab::new(1);
    for host in hosts {
        lab.host(host, DrbdVersion::V9, Toolstack::Xl);
    }
    lab.resource("r0", 0, &hosts);
    lab.domu(
        "web",
        128,
        &[&DiskForm::Script.line("r0", 0, "xvda")],
        &hosts,
    );
    lab.put(
        hosts[0],
        "/etc/xen/migrate-tab.txt",
        "web  dom0-beta  --live\n",
    );
    lab.start(hosts[0], "web");
    lab
}

impl Pair {
    pub fn new() -> Pair {
        let fleet = Fleet::pair();
        fleet.exchange_keys();
        let programs = Programs {
            lab: Programs::lab_beside_test().unwrap(),
            tool: env!("CARGO_BIN_EXE_xen-drbd").into(),
        };
        let folder = Folder::make(fleet.dir(), lab(), &programs).unwrap();
        folder.set_memory(&bytes(MEMORY)).unwrap();
        for dom0 in &fleet.dom0s {
            for name in ["xl", "drbdadm", "drbdsetup"] {
                let program = folder.bin(&dom0.name).join(name);
                dom0.write_program(name, &format!("exec {} \"$@\"", program.display()));
            }
            dom0.write_program("xm", "echo 'xm: no xend' >&2; exit 1");
        }
        Pair { fleet, folder }
    }

    pub fn alpha(&self) -> &Dom0 {
        self.fleet.alpha()
    }

    pub fn beta(&self) -> &Dom0 {
        self.fleet.beta()
    }

    /// `NAME STATE` of each domain on a host.
    pub fn domains(&self, dom0: &str) -> Vec<String> {
        let domains = self.folder.with(|lab| lab.domains(dom0)).unwrap();
        domains
            .iter()
            .map(|(name, state)| format!("{name} {state}"))
            .collect()
    }

    fn received(&self, dom0: &str) -> Vec<u8> {
        self.folder.received_memory(dom0).unwrap()
    }

    /// Checks that web runs on this host only, that the other replica is Secondary, and that DRBD
    /// has the options of its config file.
    #[track_caller]
    fn runs_on(&self, here: &str) {
        let there = if here == "dom0-alpha" {
            "dom0-beta"
        } else {
            "dom0-alpha"
        };
        assert_eq!(self.domains(here), ["web -b----"]);
        assert_eq!(self.domains(there), [] as [&str; 0]);
        for (dom0, role) in [(here, Role::Primary), (there, Role::Secondary)] {
            let found = self
                .folder
                .with(|lab| (lab.role(dom0, "r0"), lab.options(dom0, "r0")));
            let options = (false, "dont-care".to_string());
            assert_eq!(found.unwrap(), (role, options), "{dom0}");
        }
    }

    /// The next migration stops at this place, until `go_on`.
    fn hold(&self, place: Stage) {
        self.folder.hold(place).unwrap();
    }

    fn go_on(&self, place: Stage) {
        self.folder.go_on(place).unwrap();
    }

    fn wait_at(&self, place: Stage) {
        wait_for(&format!("a migration at {place:?}"), || {
            self.folder.has_held(place).then_some(())
        });
    }

    /// Until the source's xl has lost the other end. Otherwise it might be done before it notices.
    fn wait_for_the_loss(&self) {
        wait_for("the end of the transport", || {
            let fleet = self.folder.with(Lab::fleet).unwrap();
            let migration = fleet.migrations.last()?;
            (migration.transport_ended || migration.target_gone).then_some(())
        });
    }

    fn start(&self, words: &[&str]) -> Child {
        self.alpha()
            .command(words)
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    }
}

impl Drop for Pair {
    fn drop(&mut self) {
        // After a failed test, an xl that still waits must end.
        for place in [HALF, STARTED] {
            let _ = self.folder.go_on(place);
        }
    }
}

fn one_line(ran: &Ran, begins: &str) {
    assert!(
        ran.out.starts_with(begins) && ran.out.lines().count() == 1,
        "{ran:?}"
    );
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn there_and_back_again() {
    let pair = Pair::new();
    let (alpha, beta) = (pair.alpha(), pair.beta());

    let ran = alpha.xen_migrate(&["migrate", "web", "--dry-run"]).code(0);
    assert!(
        ran.out.contains("16 checks passed. No changes made"),
        "{}",
        ran.out
    );
    pair.runs_on("dom0-alpha");

    let ran = alpha.xen_migrate(&["migrate", "web"]).code(0);
    one_line(&ran, "web is now running on dom0-beta (");
    pair.runs_on("dom0-beta");
    let memory = bytes(MEMORY);
    assert!(
        pair.received("dom0-beta") == memory,
        "the memory is not the same"
    );
    assert!(
        alpha.read("/etc/xen/migrate-status.txt").contains("away"),
        "{}",
        alpha.read("/etc/xen/migrate-status.txt")
    );
    assert!(
        beta.read("/etc/xen/migrate-status.txt")
            .contains("visiting"),
        "{}",
        beta.read("/etc/xen/migrate-status.txt")
    );

    for dom0 in [alpha, beta] {
        let ran = dom0.xen_migrate(&["status", "web"]).code(0);
        assert!(ran.out.contains("dom0-"), "{}", ran.out);
    }
    let ran = alpha.xen_migrate(&["migrate", "web"]).code(0);
    assert_eq!(ran.out, "web is already running on dom0-beta.\n");

    let ran = alpha.xen_migrate(&["reverse", "web", "-v"]).code(0);
    one_line(&ran, "web is now running on dom0-alpha (");
    // The steps on the other host are shown with its name.
    assert!(
        ran.err.contains("\n  dom0-beta: copying memory\n"),
        "{}",
        ran.err
    );
    assert!(
        !ran.err.contains("xen-migrate/1"),
        "the answer is no story: {}",
        ran.err
    );
    pair.runs_on("dom0-alpha");
    assert!(
        pair.received("dom0-alpha") == memory,
        "the memory is not the same"
    );
    for dom0 in [alpha, beta] {
        let record = dom0.read("/etc/xen/migrate-status.txt");
        assert!(!record.contains("web  "), "{record}");
    }
    let ran = alpha.xen_migrate(&["reverse", "web"]).code(0);
    assert_eq!(ran.out, "web is already running on dom0-alpha.\n");
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn memory_is_compressed_in_both_directions_and_goes_by_the_cipher_that_is_chosen() {
    let pair = Pair::new();
    let mut memory = bytes(2 << 20);
    memory.resize(16 << 20, 0);
    pair.folder.set_memory(&memory).unwrap();
    let log = pair.fleet.dir().join("ssh.log");
    for dom0 in [pair.alpha(), pair.beta()] {
        wrap_the_transport(dom0, &format!("set -- -v -E {} \"$@\"", log.display()));
    }
    let config = pair.beta().read("/root/.ssh/xen-migrate.config");
    let config = format!("Ciphers aes256-ctr\n{config}");
    pair.beta().write("/root/.ssh/xen-migrate.config", &config);
    let ours = if RealSystem::new(None).has_aes() {
        "aes128-gcm"
    } else {
        "chacha20"
    };

    for (verb, target, cipher) in [
        ("migrate", "dom0-beta", ours),
        ("reverse", "dom0-alpha", "aes256-ctr"),
    ] {
        let words = [verb, "web", "--json", "--bwlimit", "20M"];
        let ran = pair.alpha().xen_migrate(&words).code(0);
        let copied = r#"{"event":"copied","domu":"web","sent_mib":17,"wire_mib":3}"#;
        assert!(ran.out.contains(copied), "{ran:?}");
        pair.runs_on(target);
        assert!(pair.received(target) == memory);
        let said = fs::read_to_string(&log).unwrap();
        assert!(said.contains(&format!("server cipher: {cipher}")), "{said}");
        fs::remove_file(&log).unwrap();
    }
    for source in [pair.alpha(), pair.beta()] {
        assert!(source.at("/run/xen-migrate/bandwidth-20M").exists());
    }
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn a_damaged_frame_leaves_the_domu_on_the_source() {
    let pair = Pair::new();
    let fifo = pair.fleet.dir().join("fifo");
    let one_byte_more = format!(
        "mkfifo {0}; exec 3<&0; {{ stdbuf -o0 head -c 1000000; echo; cat; }} <&3 >{0} & exec <{0} 3<&-",
        fifo.display()
    );
    wrap_the_transport(pair.alpha(), &one_byte_more);
    let ran = pair.alpha().xen_migrate(&["migrate", "web"]).code(1);
    ran.reports(&[
        "a frame of the memory stream is damaged",
        "web is still running on dom0-alpha.",
    ]);
    pair.runs_on("dom0-alpha");
    fs::remove_file(pair.alpha().bin.join("ssh")).unwrap();
    alone_and_well(&pair);
}

/// Runs these commands of a shell before the ssh that carries the memory.
fn wrap_the_transport(dom0: &Dom0, commands: &str) {
    let ssh = find("ssh").unwrap();
    let script = format!(
        "case \"$*\" in *migrate-receive) {commands} ;; esac\nexec {} \"$@\"",
        ssh.display()
    );
    dom0.write_program("ssh", &script);
}

/// A migration logs in once for all questions and steps, and once for the memory. No connection is
/// left at the end.
#[test]
#[ignore = "needs root and OpenSSH"]
fn a_migration_logs_in_twice() {
    let pair = Pair::new();
    let logins = |dom0: &Dom0| dom0.sshd_log().matches("Accepted publickey").count();
    pair.alpha().xen_migrate(&["migrate", "web"]).code(0);
    assert_eq!((logins(pair.alpha()), logins(pair.beta())), (0, 2));
    wait_for("the connections to end", || {
        pair.fleet.shared_connections().is_empty().then_some(())
    });
}

/// The connection for the questions is killed while the memory is copied.
#[test]
#[ignore = "needs root and OpenSSH"]
fn a_lost_connection_is_made_anew() {
    for place in [HALF, STARTED] {
        let pair = Pair::new();
        pair.hold(place);
        let child = pair.start(&["migrate", "web"]);
        pair.wait_at(place);
        let connections = pair.fleet.shared_connections();
        assert_eq!(connections.len(), 1);
        rustix::process::kill_process(connections[0], rustix::process::Signal::KILL).unwrap();
        pair.go_on(place);
        let ran = finish(child, "a migration without its connection").code(0);
        one_line(&ran, "web is now running on dom0-beta (");
        pair.runs_on("dom0-beta");
    }
}

#[test]
#[ignore = "slow, needs root and OpenSSH"]
fn the_line_is_cut_while_the_memory_goes_over() {
    for whom in ["the client", "the server's child"] {
        let pair = Pair::new();
        pair.hold(HALF);
        let child = pair.start(&["migrate", "web"]);
        pair.wait_at(HALF);
        wait_for("the copy over there", || {
            (pair.domains("dom0-beta") == ["web--incoming --p---"]).then_some(())
        });
        cut(&pair, child.id(), whom);
        pair.wait_for_the_loss();
        pair.go_on(HALF);
        let ran = finish(child, "a migration with a cut line").code(1);
        assert!(
            ran.err.contains("web is still running on dom0-alpha."),
            "{ran:?}"
        );
        pair.runs_on("dom0-alpha");
        alone_and_well(&pair);
    }
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn the_line_is_cut_after_the_permission() {
    for whom in ["the client", "the server's child"] {
        let pair = Pair::new();
        pair.hold(STARTED);
        let child = pair.start(&["migrate", "web"]);
        pair.wait_at(STARTED);
        cut(&pair, child.id(), whom);
        pair.wait_for_the_loss();
        pair.go_on(STARTED);
        // xl alone reports an undefined state. xen-migrate checks both hosts, and finds the domU on
        // the peer.
        let ran = finish(child, "a migration that nobody knows the end of");
        let ran = match ran.code {
            Some(0) => ran,
            _ => alpha_recovers(&pair, ran),
        };
        assert!(ran.out.contains("running on dom0-beta"), "{ran:?}");
        wait_for("the receiving end's end", || {
            pair.beta()
                .xen_migrate(&["status", "web"])
                .code
                .filter(|code| *code == 0)
        });
        pair.runs_on("dom0-beta");
        pair.alpha().xen_migrate(&["reverse", "web"]).code(0);
        pair.runs_on("dom0-alpha");
    }
}

/// The connection that requested the domU is cut, while the one that carries its memory is not. The
/// domU arrives, and `recover` finds that.
#[test]
#[ignore = "slow, needs root and OpenSSH"]
fn reverse_loses_sight_of_the_other_end() {
    // The remote program has already sent output, so ssh itself prints no error when it dies.
    for whom in ["the client", "the server's child", "the program there"] {
        let pair = Pair::new();
        pair.alpha().xen_migrate(&["migrate", "web"]).code(0);
        pair.hold(HALF);
        let child = pair.start(&["reverse", "web"]);
        pair.wait_at(HALF);
        cut(&pair, child.id(), whom);
        let ran = finish(child, "a reverse with a cut line").code(5);
        let ran = ran.reports(&[
            "dom0-beta stopped answering",
            "may still be migrating",
            "xen-migrate recover web",
        ]);
        assert_eq!(ran.out, "");
        // The domU still arrives, so a second `reverse` is refused.
        let again = pair.alpha().xen_migrate(&["reverse", "web"]).code(3);
        again.reports(&[
            "web is being migrated to dom0-alpha.",
            "If it does not arrive: xen-migrate recover web",
        ]);
        pair.go_on(HALF);
        // After that, the migration is either settled, or the message names `recover`.
        let again = wait_for("the reception's end", || {
            let ran = pair.alpha().xen_migrate(&["reverse", "web"]);
            (!ran.err.contains("is being migrated")).then_some(ran)
        });
        if again.code != Some(0) {
            again
                .code(3)
                .reports(&["interrupted migration", "xen-migrate recover web"]);
        }
        let ran = wait_for("the arrival to be settled", || {
            let ran = pair.alpha().xen_migrate(&["recover", "web"]);
            (ran.code == Some(0)).then_some(ran)
        });
        assert!(!ran.out.contains("dom0-beta."), "{ran:?}");
        wait_for("the sender's end", || {
            pair.beta()
                .read("/etc/xen/migrate-status.txt")
                .contains("rows=0")
                .then_some(())
        });
        pair.runs_on("dom0-alpha");
        assert!(
            pair.alpha()
                .read("/etc/xen/migrate-status.txt")
                .contains("rows=0")
        );
    }
}

/// xen-migrate is killed while the memory is copied, and `recover` completes the migration.
#[test]
#[ignore = "needs root and OpenSSH"]
fn killed_in_the_middle_and_recovered() {
    let pair = Pair::new();
    pair.hold(HALF);
    let mut child = pair.start(&["migrate", "web"]);
    pair.wait_at(HALF);
    child.kill().unwrap();
    child.wait().unwrap();
    // xl continues, and the domU stays locked until it ends.
    let ran = pair.alpha().xen_migrate(&["migrate", "web"]).code(3);
    ran.reports(&["web is still migrating, its xen-migrate was killed."]);
    pair.go_on(HALF);
    let ran = wait_for("xl to end", || {
        let ran = pair.alpha().xen_migrate(&["recover", "web"]);
        (ran.code != Some(3)).then_some(ran)
    });
    assert_eq!(ran.code, Some(0), "{ran:?}");
    pair.runs_on("dom0-beta");
    pair.alpha().xen_migrate(&["reverse", "web"]).code(0);
    pair.runs_on("dom0-alpha");
}

/// After Ctrl-C the domU runs on its old host, and both hosts are as before.
#[test]
#[ignore = "needs root and OpenSSH"]
fn stopped_by_a_person() {
    let pair = Pair::new();
    pair.hold(HALF);
    let child = pair.start(&["migrate", "web"]);
    pair.wait_at(HALF);
    let pid = rustix::process::Pid::from_child(&child);
    rustix::process::kill_process(pid, rustix::process::Signal::INT).unwrap();
    // xen-migrate ends the transport, which xl notices.
    wait_for("the end of ssh", || {
        ssh_below(child.id()).is_none().then_some(())
    });
    pair.wait_for_the_loss();
    pair.go_on(HALF);
    let ran = finish(child, "a migration that is stopped")
        .code(1)
        .reports(&["stopped on request", "web is still running on dom0-alpha."]);
    assert_eq!(ran.out, "");
    pair.runs_on("dom0-alpha");
    alone_and_well(&pair);
}

/// Sends several MiB in both directions at once through the forced command. They must arrive
/// unchanged.
#[test]
#[ignore = "needs root and OpenSSH"]
fn the_binary_stream_is_carried_as_it_is() {
    let pair = Pair::new();
    let (alpha, beta) = (pair.alpha(), pair.beta());
    // An echo in place of xl, which also writes to standard error as xl does.
    beta.write_program(
        "xl",
        "[ \"$*\" = 'migrate-receive -e' ] || exit 9; echo 'migration target: Ready to receive domain.' >&2; exec cat",
    );
    let data = bytes(8 << 20);
    // With the sender's name in the forced command, and without it, as older instructions have it.
    for line in [
        beta.line_for(alpha),
        beta.line_for(alpha).replace(" --peer dom0-alpha", ""),
    ] {
        beta.authorise_only(&line);
        let mut command = alpha.ssh(&["-T"], beta, &["xl", "migrate-receive", "-e"]);
        let mut child = command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        let (mut to, mut from) = (child.stdin.take().unwrap(), child.stdout.take().unwrap());
        let sent = data.clone();
        let writer = thread::spawn(move || to.write_all(&sent));
        let mut back = Vec::new();
        from.read_to_end(&mut back).unwrap();
        writer.join().unwrap().unwrap();
        finish(child, "an echo").code(0);
        assert!(
            back == data,
            "{} bytes went, {} came, and they are not the same",
            data.len(),
            back.len()
        );
    }
    // The exit code of xl is returned, and a signal is not reported as success.
    beta.write_program("xl", "exit 7");
    run(&mut alpha.ssh(&["-T"], beta, &["xl", "migrate-receive"])).code(7);
    beta.write_program("xl", "kill -9 $$");
    run(&mut alpha.ssh(&["-T"], beta, &["xl", "migrate-receive"])).code(137);
    fs::remove_file(beta.bin.join("xl")).unwrap();
    let ran = run(&mut alpha.ssh(&["-T"], beta, &["xl", "migrate-receive"])).code(3);
    assert_eq!(
        ran.out, "",
        "xl at the other end would take it for a banner"
    );
}

/// Checks that a failed migration has left nothing behind, and that the next one works.
#[track_caller]
fn alone_and_well(pair: &Pair) {
    for dom0 in [pair.alpha(), pair.beta()] {
        let record = dom0.read("/etc/xen/migrate-status.txt");
        assert!(
            !record.lines().any(|l| l.starts_with("web ")),
            "{}: {record}",
            dom0.name
        );
    }
    let ran = pair.alpha().xen_migrate(&["migrate", "web"]).code(0);
    one_line(&ran, "web is now running on dom0-beta (");
    pair.runs_on("dom0-beta");
}

fn alpha_recovers(pair: &Pair, before: Ran) -> Ran {
    assert_eq!(before.code, Some(5), "{before:?}");
    let ran = pair.alpha().xen_migrate(&["recover", "web"]);
    assert_eq!(ran.code, Some(0), "before: {before:?}\nnow: {ran:?}");
    ran
}

/// Kills one side of the ssh connection that carries the memory. A cut link has the same effect in
/// the end.
fn cut(pair: &Pair, tool: u32, whom: &str) {
    let victims = match whom {
        "the client" => vec![wait_for("the ssh client", || ssh_below(tool))],
        "the program there" => {
            let all = below(pair.beta().sshd_pid());
            all.into_iter()
                .filter(|p| p.1 == "xen-migrate")
                .map(|p| p.0)
                .collect()
        }
        // sshd has several processes for each connection (privilege separation). Kill all except
        // the listener.
        _ => below(pair.beta().sshd_pid())
            .into_iter()
            .filter(|p| p.1.starts_with("sshd"))
            .map(|p| p.0)
            .collect(),
    };
    assert!(!victims.is_empty(), "there is no {whom}");
    for pid in victims {
        let pid = rustix::process::Pid::from_raw(pid.try_into().unwrap()).unwrap();
        rustix::process::kill_process(pid, rustix::process::Signal::KILL).unwrap();
    }
}

fn ssh_below(tool: u32) -> Option<u32> {
    below(tool)
        .into_iter()
        .find(|process| process.1 == "ssh")
        .map(|process| process.0)
}

/// The descendants of a process: pid and name.
fn below(of: u32) -> Vec<(u32, String)> {
    let mut all = Vec::new();
    for entry in fs::read_dir("/proc").unwrap().flatten() {
        let stat = fs::read_to_string(entry.path().join("stat")).unwrap_or_default();
        let Some((head, tail)) = stat.rsplit_once(") ") else {
            continue;
        };
        let Some((pid, name)) = head.split_once(" (") else {
            continue;
        };
        let parent = tail
            .split(' ')
            .nth(1)
            .and_then(|word| word.parse::<u32>().ok());
        if let (Ok(pid), Some(parent)) = (pid.parse::<u32>(), parent) {
            all.push((pid, name.to_string(), parent));
        }
    }
    let mut found = vec![of];
    let mut named = Vec::new();
    while let Some(parent) = found.pop() {
        for (pid, name, _) in all.iter().filter(|process| process.2 == parent) {
            found.push(*pid);
            named.push((*pid, name.clone()));
        }
    }
    named
}

/// Pseudorandom bytes, with every value among them.
fn bytes(count: usize) -> Vec<u8> {
    use proptest::prelude::Rng;
    use proptest::test_runner::{RngAlgorithm, TestRng};

    let mut bytes = vec![0; count];
    TestRng::deterministic_rng(RngAlgorithm::XorShift).fill_bytes(&mut bytes);
    bytes
}
