//! A host whose migration cable is broken, and that is still up on a second network.
//!
//! Each host has a network namespace of its own. The first network is that of the lab's drbd.conf.

use super::dom0::{Dom0, Ran, SYSTEM_PATH, find, run, wait_for};
use super::moves::Pair;
use std::fs::{self, File};
use std::process::{Child, Command, Stdio};

const ALPHA_ON_CABLE: &str = "192.0.2.1";
const ALPHA_ON_LAN: &str = "198.51.100.1";
const BETA_ON_LAN: &str = "198.51.100.2";

/// A network namespace, which lasts as long as the program in it.
struct Namespace(Child);

impl Namespace {
    fn with_sshd_of(dom0: &Dom0) -> Namespace {
        let config = dom0.read("/etc/ssh/sshd_config");
        let path = "/etc/ssh/sshd_config.two-networks";
        dom0.write(path, &config.replace("127.0.0.1", "0.0.0.0:22"));
        let log = dom0.at("/run/sshd.two-networks.log");
        let sshd = Command::new("unshare")
            .arg("--net")
            .arg(find("sshd").unwrap())
            .args(["-D", "-e", "-f"])
            .arg(dom0.at(path))
            .stdin(Stdio::null())
            .stderr(File::create(&log).unwrap())
            .spawn();
        let mut namespace = Namespace(sshd.unwrap());
        wait_for("sshd in its namespace", || {
            let said = fs::read_to_string(&log).unwrap();
            assert_eq!(namespace.0.try_wait().unwrap(), None, "{said}");
            said.contains("Server listening").then_some(())
        });
        for name in ["ssh", "ip"] {
            let (pid, program) = (namespace.0.id(), find(name).unwrap());
            let script = format!("exec nsenter -t {pid} -n {} \"$@\"", program.display());
            dom0.write_program(name, &script);
        }
        namespace
    }

    fn ip(&self, words: &str) {
        run(Command::new("nsenter")
            .env("PATH", SYSTEM_PATH)
            .args(["-t", &self.0.id().to_string(), "-n", "ip"])
            .args(words.split(' ')))
        .code(0);
    }
}

impl Drop for Namespace {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Two hosts with the links `cable` and `lan`. web runs on alpha, and DRBD is cut.
struct Site {
    alpha: Namespace,
    _beta: Namespace,
    pair: Pair,
}

impl Site {
    /// Beta sends its requests to this address of alpha.
    fn new(address: &str) -> Site {
        let pair = Pair::new();
        let alpha = Namespace::with_sshd_of(pair.alpha());
        let beta = Namespace::with_sshd_of(pair.beta());
        for (link, network) in [("cable", "192.0.2"), ("lan", "198.51.100")] {
            let pid = beta.0.id();
            alpha.ip(&format!(
                "link add name {link} type veth peer name {link} netns {pid}"
            ));
            for (host, number) in [(&alpha, 1), (&beta, 2)] {
                host.ip(&format!("address add {network}.{number}/24 dev {link}"));
                host.ip(&format!("link set dev {link} up"));
                host.ip("link set dev lo up");
            }
        }
        let line = pair.alpha().line_for(pair.beta());
        pair.alpha().authorise_only(&line.replace("127.0.0.1", "*"));
        let config = format!("Host dom0-alpha\n HostName {address}\n HostKeyAlias dom0-alpha\n");
        pair.beta().write("/root/.ssh/xen-migrate.config", &config);
        pair.beta().xen_migrate(&["ping", "dom0-alpha"]).code(0);
        let cut = pair.folder.with(|lab| {
            lab.with(|fleet| fleet.cut("dom0-alpha", "dom0-beta", true, false, None));
            lab.pass(60_000);
        });
        cut.unwrap();
        Site {
            alpha,
            _beta: beta,
            pair,
        }
    }

    fn with_broken_cable() -> Site {
        let site = Site::new(ALPHA_ON_CABLE);
        site.alpha.ip("link set dev cable down");
        site
    }

    /// What the name dom0-alpha resolves to on beta.
    fn name_has(&self, addresses: &[&str]) {
        let script = format!("printf '%s STREAM\\n' {}", addresses.join(" "));
        self.pair.beta().write_program("getent", &script);
    }

    fn on_beta(&self, command: &str) -> Ran {
        let words: Vec<&str> = command.split(' ').collect();
        self.pair.beta().xen_migrate(&words)
    }

    #[track_caller]
    fn failover_finds_alpha_at(&self, address: &str) {
        self.on_beta("failover web --reason test --dead dom0-alpha --yes")
            .code(3)
            .reports(&[&format!("responds at {address}")]);
        assert_eq!(self.pair.domains("dom0-beta"), [] as [&str; 0]);
    }

    fn status(&self) -> String {
        let ran = self.on_beta("status --fleet");
        ran.out + &ran.err
    }
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn a_host_is_dead_only_if_it_is_silent_on_both_networks() {
    let site = Site::with_broken_cable();
    site.name_has(&[ALPHA_ON_LAN]);
    let status = site.status();
    assert!(status.contains(ALPHA_ON_LAN), "{status}");
    assert!(!status.contains("failover"), "{status}");
    site.on_beta("failover ALL --host dom0-alpha --reason test --yes")
        .code(3)
        .reports(&[ALPHA_ON_LAN]);
    site.failover_finds_alpha_at(ALPHA_ON_LAN);

    site.alpha.ip("link set dev lan down");
    let off = site
        .pair
        .folder
        .with(|lab| lab.with(|fleet| fleet.power_off("dom0-alpha")));
    off.unwrap();
    // What responds at an address of the survivor is the survivor.
    site.name_has(&[ALPHA_ON_LAN, BETA_ON_LAN]);
    let status = site.status();
    assert!(status.contains("failover"), "{status}");
    site.on_beta("failover web --reason test --yes").code(0);
    assert_eq!(site.pair.domains("dom0-beta").len(), 1);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn every_address_of_its_name_is_tried() {
    let site = Site::with_broken_cable();
    site.name_has(&[ALPHA_ON_CABLE, ALPHA_ON_LAN, "198.51.100.9"]);
    site.failover_finds_alpha_at(ALPHA_ON_LAN);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn the_address_in_the_ssh_config_of_root_is_tried() {
    let site = Site::with_broken_cable();
    site.name_has(&[ALPHA_ON_CABLE]);
    let config = format!("Host dom0-alpha\n HostName {ALPHA_ON_LAN}\n");
    site.pair.beta().write("/root/.ssh/config", &config);
    site.failover_finds_alpha_at(ALPHA_ON_LAN);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn the_address_in_drbd_conf_is_tried() {
    let site = Site::new(ALPHA_ON_LAN);
    site.name_has(&[ALPHA_ON_LAN]);
    site.alpha.ip("link set dev lan down");
    site.failover_finds_alpha_at(ALPHA_ON_CABLE);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn a_witness_tries_the_other_network_too() {
    let site = Site::with_broken_cable();
    site.name_has(&[ALPHA_ON_LAN]);
    let mut asked = site
        .pair
        .beta()
        .command(&["migrate2", "--peer", "dom0-gamma"]);
    asked.env(
        "SSH_ORIGINAL_COMMAND",
        "xen-migrate/1 from=dom0-gamma hear dom0-alpha",
    );
    let answer = run(&mut asked).code(0).out;
    assert!(answer.contains(r#"{"alive":"#), "{answer}");
}
