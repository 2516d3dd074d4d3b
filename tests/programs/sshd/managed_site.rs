//! `setup` and `ping` against an sshd with the rules of a managed site.
//!
//! Beta's sshd has namespaces of its own for the network and for /etc/hosts, in which its name has an
//! address of each family. Alpha's `ssh`, `ip` and `getent` run there too.

use super::dom0::{Dom0, Fleet, Ran, SYSTEM_PATH, find, keygen, wait_for};
use std::fs::{self, File};
use std::process::{Child, Command, Stdio};

const KEYS: &str = "/root/.ssh/authorized_keys";
const CONFIG: &str = "/root/.ssh/xen-migrate.config";
const OTHER_KEYS: &str = "AuthorizedKeysFile ROOT/etc/ssh/keys/%u";

/// Two hosts. Root on alpha may log in to beta, and there is no [`CONFIG`].
struct Site {
    sshd: Child,
    fleet: Fleet,
}

impl Drop for Site {
    fn drop(&mut self) {
        let _ = self.sshd.kill();
        let _ = self.sshd.wait();
    }
}

impl Site {
    /// `rules` come first in beta's sshd_config.
    fn new(rules: &str) -> Site {
        let fleet = Fleet::pair();
        let (alpha, beta) = (fleet.alpha(), fleet.beta());
        configure_sshd(alpha, "");
        configure_sshd(beta, rules);
        let sshd = start_sshd(beta);
        fs::remove_file(alpha.at(CONFIG)).unwrap();
        let enter = format!("exec nsenter -t {} -n -m", sshd.id());
        for name in ["ip", "getent"] {
            let program = find(name).unwrap();
            alpha.write_program(name, &format!("{enter} {} \"$@\"", program.display()));
        }
        // The last -F counts, which is that of xen-migrate if it passes one.
        let (ssh, config) = (find("ssh").unwrap(), alpha.at("/root/.ssh/config"));
        let script = format!("{enter} {} -F {} \"$@\"", ssh.display(), config.display());
        alpha.write_program("ssh", &script);
        let (sshd_program, config) = (find("sshd").unwrap(), beta.at("/etc/ssh/sshd_config"));
        let script = format!(
            "exec {} -f {} \"$@\"",
            sshd_program.display(),
            config.display()
        );
        beta.write_program("sshd", &script);
        beta.write_program("there", &format!("exec {} \"$@\"", beta.command_line()));
        keygen(&alpha.at("/root/.ssh/id_ed25519"), "root");
        beta.authorise(alpha.read("/root/.ssh/id_ed25519.pub").trim());
        let site = Site { sshd, fleet };
        site.configure_roots_ssh("");
        site
    }

    fn configure_roots_ssh(&self, more: &str) {
        let alpha = self.fleet.alpha();
        let config = format!(
            "IdentityFile {}\nIdentitiesOnly yes\nUserKnownHostsFile {}\n{more}\n",
            alpha.at("/root/.ssh/id_ed25519").display(),
            alpha.at("/root/.ssh/known_hosts").display()
        );
        alpha.write("/root/.ssh/config", &config);
    }

    fn setup(&self, options: &[&str]) -> Ran {
        let there = self.fleet.beta().bin.join("there");
        let mut words = vec!["setup", "dom0-beta", "--program", there.to_str().unwrap()];
        words.extend(options);
        self.fleet.alpha().xen_migrate(&words)
    }

    fn ping(&self) -> Ran {
        self.fleet.alpha().xen_migrate(&["ping", "dom0-beta"])
    }
}

/// Puts `rules` before the usual settings, and leaves the addresses and the port to them.
fn configure_sshd(dom0: &Dom0, rules: &str) {
    let root = dom0.root.display().to_string();
    let mut config = format!(
        "{}\nSetEnv HOME={root}/root PATH={}\n",
        rules.replace("ROOT", &root),
        dom0.path()
    );
    for line in dom0.read("/etc/ssh/sshd_config").lines() {
        if !line.starts_with("ListenAddress") && !line.starts_with("Port") {
            config += &format!("{line}\n");
        }
    }
    dom0.write("/etc/ssh/sshd_config", &config);
}

fn start_sshd(dom0: &Dom0) -> Child {
    const PREPARE: &str = "ip link set lo up && mount --bind \"$0\" /etc/hosts && exec \"$@\"";
    dom0.write("/etc/hosts", "127.0.0.1 dom0-beta\n::1 dom0-beta\n");
    let log = dom0.at("/run/sshd.site.log");
    let mut sshd = Command::new("unshare")
        .args(["--net", "--mount", "sh", "-c", PREPARE])
        .arg(dom0.at("/etc/hosts"))
        .arg(find("sshd").unwrap())
        .args(["-D", "-e", "-f"])
        .arg(dom0.at("/etc/ssh/sshd_config"))
        .env("PATH", SYSTEM_PATH)
        .stdin(Stdio::null())
        .stderr(File::create(&log).unwrap())
        .spawn()
        .unwrap();
    wait_for("sshd in its namespaces", || {
        let said = fs::read_to_string(&log).unwrap();
        assert_eq!(sshd.try_wait().unwrap(), None, "{said}");
        said.contains("Server listening").then_some(())
    });
    sshd
}

#[track_caller]
fn shown_line(ran: &Ran) -> String {
    let line = ran.out.lines().find(|line| line.starts_with("from="));
    line.unwrap_or_else(|| panic!("no line: {ran:?}"))
        .to_string()
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn sshd_reads_another_file() {
    let site = Site::new(OTHER_KEYS);
    let (alpha, beta) = (site.fleet.alpha(), site.fleet.beta());
    let (file, roots_key) = ("/etc/ssh/keys/root", beta.read(KEYS));
    beta.write(file, &roots_key);
    let ran = site.setup(&["--install"]).code(4).reports(&[
        "sshd on dom0-beta reads root's keys from",
        beta.at(file).to_str().unwrap(),
    ]);
    assert!(!ran.err.contains("xen-migrate setup"), "{ran:?}");

    // Without root's login, this host's own sshd is the only clue.
    configure_sshd(alpha, OTHER_KEYS);
    let clue = ["sshd on this host reads", "keys/root (AuthorizedKeysFile)"];
    site.ping().code(4).reports(&clue);
    site.setup(&[]).code(4).reports(&clue);

    beta.write(file, &format!("{roots_key}{}\n", shown_line(&ran)));
    site.ping().code(0);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn sshd_lets_no_root_in_with_a_key_alone() {
    for (rule, advice) in [
        ("PermitRootLogin no", "PermitRootLogin forced-commands-only"),
        (
            "AuthenticationMethods publickey,publickey",
            "AuthenticationMethods publickey in",
        ),
    ] {
        let site = Site::new(rule);
        let line = shown_line(&site.setup(&[]).code(4));
        site.fleet.beta().authorise(&line);
        for ran in [site.ping(), site.setup(&[])] {
            let ran = ran.code(4).reports(&[advice]);
            assert!(!ran.err.contains("xen-migrate setup"), "{ran:?}");
            assert!(!ran.out.contains("from="), "{ran:?}");
        }
    }
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn the_line_has_an_address_of_each_family() {
    // ssh prefers IPv6, and falls back to IPv4.
    let site = Site::new("AddressFamily inet\nPermitRootLogin forced-commands-only");
    let line = shown_line(&site.setup(&[]).code(4));
    assert!(line.starts_with("from=\"::1,127.0.0.1\","), "{line}");
    site.fleet.beta().authorise(&line);
    site.ping().code(0);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn the_line_is_from_before_ipv6() {
    let site = Site::new("");
    let beta = site.fleet.beta();
    beta.authorise_only(&shown_line(&site.setup(&["--from", "127.0.0.1"])));
    let cause = ["dom0-beta knows the key, but not from ::1.", "from="];
    site.ping().code(4).reports(&cause);
    let ran = site.setup(&["--from", "127.0.0.1,::1"]);
    beta.authorise_only(&shown_line(&ran.code(4).reports(&cause)));
    site.ping().code(0);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn sshd_has_another_port() {
    let site = Site::new("Port 2222");
    let alpha = site.fleet.alpha();
    let ran = site.setup(&[]).code(4);
    ran.reports(&["Port 22 was tried", CONFIG]);

    let advice = format!("Set Port 2222 for dom0-beta in {CONFIG}.");
    site.configure_roots_ssh("Port 2222");
    let ran = site.ping().code(4);
    ran.reports(&["root's own ssh uses port 2222", &advice]);

    site.configure_roots_ssh("");
    configure_sshd(alpha, "Port 2222");
    let ran = site.ping().code(4);
    ran.reports(&["sshd on this host uses port 2222", &advice]);

    // That one file is enough, also for root's own login.
    alpha.write(CONFIG, "Host dom0-beta\n  Port 2222\n");
    site.setup(&["--install"]).code(0);
    site.ping().code(0);
}
