//! DRBD's helper on a pair with 100 disks: a lost link, and a resync that it allows.
//!
//! The programs are shell scripts that print the output of Xen 4.17 and DRBD 9. `ssh` takes 100 ms
//! for a login, and then runs the standby's real `migrate2`.

use crate::daemon::texts::XL_INFO;
use crate::table::{Limit, ROUNDS, Row, alternating, seconds};
use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

const DISKS: usize = 100;
const HOME: &str = "dom0-a";
const STANDBY: &str = "dom0-b";
const EXECUTABLE: &str = env!("CARGO_BIN_EXE_xen-drbd");

pub fn rows() -> Vec<Row> {
    let mut most_logins = 0;
    let [(ours, by_shell)] = alternating(
        ROUNDS,
        || {
            let pair = Pair::new();
            let time = seconds(|| pair.lose_link());
            most_logins = most_logins.max(pair.logins_at_the_end());
            [time]
        },
        || {
            let pair = Pair::new();
            [seconds(|| pair.outdate_by_shell())]
        },
    );
    let pair = Pair::new();
    let [(allowing, alone)] = alternating(
        100,
        || {
            [seconds(|| {
                run(pair.helper(STANDBY, "before-resync-target", "domu-0"))
            })]
        },
        || {
            [seconds(|| {
                run(pair.tool(STANDBY, "drbdadm", &["before-resync-target", "domu-0"]))
            })]
        },
    );
    vec![
        Row {
            what: "a lost link, until 100 standbys are outdated".to_string(),
            ours,
            other: by_shell,
            unit: "s",
            beside: "one ssh with a loop of drbdsetup",
            limit: Limit::Seconds(3.0),
        },
        Row {
            what: "the logins for that".to_string(),
            ours: most_logins as f64,
            other: 1.0,
            unit: "",
            beside: "one for each peer",
            limit: Limit::AtMost(1.0),
        },
        Row {
            what: "allowing a resync".to_string(),
            ours: allowing,
            other: alone,
            unit: "s",
            beside: "drbdadm alone",
            limit: Limit::Longer(0.02),
        },
    ]
}

fn run(mut command: Command) {
    assert!(command.status().is_ok_and(|it| it.success()), "{command:?}");
}

fn put(path: PathBuf, text: &str) {
    fs::create_dir_all(path.parent().expect("a folder")).expect("made");
    fs::write(path, text).expect("written");
}

fn count_lines(path: &Path) -> usize {
    fs::read_to_string(path).map_or(0, |text| text.lines().count())
}

/// Two hosts that have just lost their link. The home runs a guest on each disk.
struct Pair {
    folder: tempfile::TempDir,
}

impl Pair {
    fn new() -> Pair {
        let pair = Pair {
            folder: tempfile::tempdir_in("/dev/shm").expect("a folder"),
        };
        pair.make_host(HOME, STANDBY);
        pair.make_host(STANDBY, HOME);
        pair
    }

    fn path(&self, host: &str, path: &str) -> PathBuf {
        self.folder.path().join(host).join(path)
    }

    fn make_host(&self, host: &str, peer: &str) {
        let role = if host == HOME { "Primary" } else { "Secondary" };
        let (mut events, mut options, mut dump) = (String::new(), String::new(), String::new());
        let mut list =
            "Name ID Mem VCPUs State Time(s)\nDomain-0 0 4096 2 r----- 10.0\n".to_string();
        let mut domains = Vec::new();
        for n in 0..DISKS {
            let name = format!("domu-{n}");
            let link = format!("name:{name} peer-node-id:1 conn-name:{peer}");
            let _ = writeln!(
                events,
                "exists resource name:{name} role:{role} suspended:no"
            );
            let _ = writeln!(
                events,
                "exists connection {link} connection:Connecting role:Unknown"
            );
            let _ = writeln!(
                events,
                "exists device name:{name} volume:0 minor:{n} disk:UpToDate"
            );
            let _ = writeln!(
                events,
                "exists peer-device {link} volume:0 replication:Off peer-disk:DUnknown resync-suspended:no out-of-sync:0"
            );
            let _ = writeln!(
                options,
                "resource \"{name}\" {{\n_this_host {{\nnode-id 0;\n}}\nconnection {{\nnet {{\nfencing resource-only;\n}}\n}}\n}}"
            );
            let volume = format!(
                "<volume vnr=\"0\"><device minor=\"{n}\">/dev/drbd{n}</device><disk>/dev/vg0/{name}</disk></volume>"
            );
            let _ = writeln!(
                dump,
                "<resource name=\"{name}\"><host name=\"{host}\">{volume}</host><host name=\"{peer}\">{volume}</host></resource>"
            );
            if host == HOME {
                let id = n + 1;
                let _ = writeln!(list, "{name} {id} 512 1 -b---- 1.0");
                let disk = format!(
                    r#"{{"pdev_path": "{name}", "vdev": "xvda", "script": "block-drbd", "readwrite": 1}}"#
                );
                domains.push(format!(r#"{{"domid": {id}, "config": {{"c_info": {{"name": "{name}"}}, "disks": [{disk}]}}}}"#));
            }
        }
        for (path, text) in [
            ("tools/events", format!("{events}exists -\n")),
            ("tools/options", options),
            (
                "tools/dump",
                format!("<config file=\"/etc/drbd.conf\">\n<common/>\n{dump}</config>\n"),
            ),
            ("tools/list", list),
            ("tools/domains", format!("[{}]", domains.join(","))),
            ("tools/info", XL_INFO.to_string()),
            ("tools/outdated", String::new()),
            ("root/etc/xen/migrate-tab.txt", String::new()),
            (
                "root/proc/drbd",
                "version: 9.2.16 (api:2/proto:118-122)\n".to_string(),
            ),
            (
                &format!("root/root/.ssh/xen-migrate-{host}"),
                "a key\n".to_string(),
            ),
        ] {
            put(self.path(host, path), &text);
        }
        symlink(EXECUTABLE, self.path(host, "drbd-helper")).expect("linked");
        self.make_tools(host, peer);
    }

    fn make_tools(&self, host: &str, peer: &str) {
        let here = self.path(host, "tools").display().to_string();
        let there = self.path(peer, "").display().to_string();
        let uuids = if host == HOME {
            "00000000000000B1:00000000000000A0"
        } else {
            "00000000000000A0:0000000000000000"
        };
        let generations =
            format!("{uuids}:0000000000000000:0000000000000000:1:1:0:0:0:0:0:0:0:1:0:1");
        let drbdadm = format!(
            "case $1 in
            dump-xml) exec cat {here}/dump ;;
            get-gi) shift; for resource; do echo {generations}; done ;;
            esac"
        );
        let drbdsetup = format!(
            "case $1 in
            show) exec cat {here}/options ;;
            outdate) echo \"s/minor:$2 disk:UpToDate/minor:$2 disk:Outdated/\" >>{here}/outdated ;;
            *) sed -f {here}/outdated {here}/events | grep -e \"name:${{4:+$4 }}\" -e '^exists -' ;;
            esac"
        );
        let ssh = format!(
            "for word; do case $word in ControlPath=*) socket=${{word#*=}} ;; exit) exec rm {here}/open ;; esac; done
            socket=${{socket#\\\"}}
            socket=${{socket%\\\"}}
            if [ ! -e \"$socket\" ]; then
                echo login >>{here}/logins
                sleep 0.1
                [ \"$socket\" = none ] || touch \"$socket\" {here}/open
            fi
            SSH_ORIGINAL_COMMAND=$word exec {EXECUTABLE} xen-migrate --root {there}root --path {there}tools migrate2 --peer {host}"
        );
        for (name, text) in [
            ("hostname", format!("echo {host}")),
            (
                "xl",
                format!("[ $# = 1 ] && exec cat {here}/$1\nexec cat {here}/domains"),
            ),
            ("dd", String::new()),
            ("drbdadm", drbdadm),
            ("drbdsetup", drbdsetup),
            ("ssh", ssh),
        ] {
            let path = self.path(host, &format!("tools/{name}"));
            put(path.clone(), &format!("#!/bin/sh\n{text}\n"));
            fs::set_permissions(path, fs::Permissions::from_mode(0o755)).expect("executable");
        }
    }

    fn tool(&self, host: &str, name: &str, words: &[&str]) -> Command {
        let mut command = Command::new(self.path(host, "tools").join(name));
        command.args(words).stdin(Stdio::null());
        command
    }

    fn helper(&self, host: &str, event: &str, resource: &str) -> Command {
        let mut command = Command::new(self.path(host, "drbd-helper"));
        command.arg("--root").arg(self.path(host, "root"));
        command.arg("--path").arg(self.path(host, "tools"));
        command
            .args([event, resource])
            .env("DRBD_PEER_NODE_ID", "1")
            .stdin(Stdio::null());
        command
    }

    /// DRBD 9 reports two events for each disk, all at the same time.
    fn lose_link(&self) {
        let mut helpers = Vec::new();
        for n in 0..DISKS {
            for event in ["fence-peer", "disconnected"] {
                let helper = self.helper(HOME, event, &format!("domu-{n}")).spawn();
                helpers.push(helper.expect("it runs"));
            }
        }
        wait_until(|| count_lines(&self.path(STANDBY, "tools/outdated")) == DISKS);
        for mut helper in helpers {
            assert!(helper.wait().is_ok_and(|it| it.success()));
        }
    }

    fn logins_at_the_end(&self) -> usize {
        // A late event would start another process.
        sleep(Duration::from_secs(2));
        wait_until(|| !self.path(HOME, "tools/open").exists());
        count_lines(&self.path(HOME, "tools/logins"))
    }

    fn outdate_by_shell(&self) {
        let drbdsetup = self.path(STANDBY, "tools/drbdsetup");
        let script = format!(
            "sleep 0.1; for n in $(seq {DISKS}); do {} outdate $n; done",
            drbdsetup.display()
        );
        let mut shell = Command::new("sh");
        shell.args(["-c", &script]);
        run(shell);
    }
}

fn wait_until(is_done: impl Fn() -> bool) {
    let began = Instant::now();
    while !is_done() {
        assert!(began.elapsed() < Duration::from_secs(60), "it does not end");
        sleep(Duration::from_millis(10));
    }
}
