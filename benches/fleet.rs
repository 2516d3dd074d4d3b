//! `xen-migrate status ALL --fleet`, compared with the programs that it runs, and with a shell loop
//! that asks for each domU.
//!
//! The programs are shell scripts that print the output of Xen 4.17 and DRBD 9. `ssh` waits 100 ms
//! and prints the answer of the peer's xen-migrate. "Its tools alone" are the same calls from a
//! shell, with all ssh calls in parallel. The loop runs ssh with `xl list DOMU` for each domU. It
//! is measured for some domUs, and the time is multiplied.

use crate::daemon::texts::XL_INFO;
use crate::status::Run;
use crate::table::{Limit, ROUNDS, Row, alternating, seconds};
use std::fmt::Write as _;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;
use xen_drbd::core::drbd::{
    Connection, Disk, Peer, PeerVolume, Replica, Replication, Role, Volume,
};
use xen_drbd::core::inventory::{ConfigSummary, Inventory};
use xen_drbd::core::report::xen::{Domain, DomainState, Toolstack};
use xen_drbd::core::stored::state_file::Moment;
use xen_drbd::core::view::PROTOCOL;
use xen_drbd::peer::Answer;

const DOMUS: usize = 100;
const PEERS: usize = 10;

/// The number of domUs for which the loop is measured.
const LOOPED: usize = 10;

pub fn rows() -> Vec<Row> {
    let fleet = Fleet::new(DOMUS, PEERS, Duration::from_millis(100));
    let shown = fleet.ours();
    let lines = shown.lines().filter(|l| l.contains(" running ")).count();
    assert_eq!(lines, DOMUS, "every domU is shown where it runs:\n{shown}");

    let limit = Limit::AtMost(1.3);
    let first = row(&fleet, Run::FirstAfterBoot, limit.clone());
    // Our own work is the same as in the first run, but the tools have less to do.
    let later = row(&fleet, Run::Later, Limit::AtMost(1.6).with_goal(limit));
    let looped = Row {
        what: later.what.clone(),
        ours: later.ours,
        other: seconds(|| fleet.looped()) * DOMUS as f64 / LOOPED as f64,
        unit: "s",
        beside: "one ssh for each domU",
        limit: Limit::None,
    };
    vec![first, later, looped]
}

fn row(fleet: &Fleet, run: Run, limit: Limit) -> Row {
    let [(ours, other)] = alternating(
        ROUNDS,
        || {
            run.prepare(&fleet.root);
            [seconds(|| drop(fleet.ours()))]
        },
        || [seconds(|| fleet.tools(run))],
    );
    Row {
        what: format!("status --fleet of 100 on 10 peers, {}", run.name()),
        ours,
        other,
        unit: "s",
        beside: "its tools alone",
        limit,
    }
}

/// A host whose table lists all domUs, and the scripts.
struct Fleet {
    /// Removed with this value.
    _folder: tempfile::TempDir,
    root: PathBuf,
    tools: PathBuf,
    domus: Vec<(String, String)>,
    peers: Vec<String>,
}

impl Fleet {
    fn new(domus: usize, peers: usize, ssh: Duration) -> Fleet {
        // A Dom0 keeps /run in memory. On a disk, each file of the cache would wait for fsync.
        let folder = tempfile::tempdir_in("/dev/shm").expect("a folder");
        let (root, tools) = (folder.path().join("root"), folder.path().join("tools"));
        let peers: Vec<String> = (1..=peers).map(|n| format!("dom0-{n:02}")).collect();
        let domus: Vec<(String, String)> = (0..domus)
            .map(|n| (format!("domu-{n:04}"), peers[n % peers.len()].clone()))
            .collect();
        let put = |path: PathBuf, text: &str| {
            fs::create_dir_all(path.parent().expect("a folder")).expect("made");
            fs::write(path, text).expect("written");
        };
        let (mut table, mut events, mut options, mut dump) = (
            String::new(),
            String::new(),
            String::new(),
            String::from("<config file=\"/etc/drbd.conf\">\n<common/>\n"),
        );
        for (n, (domu, peer)) in domus.iter().enumerate() {
            let _ = writeln!(table, "{domu}  {peer}  --live");
            let text =
                format!("name = \"{domu}\"\nmemory = 512\ndisk = [ 'drbd:{domu},xvda,w' ]\n");
            put(root.join(format!("etc/xen/{domu}.cfg")), &text);
            let read = format!(
                "{{\"c_info\": {{\"name\": \"{domu}\"}}, \"disks\": [{{\"pdev_path\": \"{domu}\", \"vdev\": \"xvda\", \"script\": \"block-drbd\", \"readwrite\": 1}}]}}"
            );
            put(root.join(format!("etc/xen/{domu}.cfg.json")), &read);
            let key = format!("name:{domu} peer-node-id:1 conn-name:{peer}");
            let _ = writeln!(
                events,
                "exists resource name:{domu} role:Secondary suspended:no"
            );
            let _ = writeln!(
                events,
                "exists connection {key} connection:Connected role:Primary"
            );
            let _ = writeln!(
                events,
                "exists device name:{domu} volume:0 minor:{n} disk:UpToDate"
            );
            let _ = writeln!(
                events,
                "exists peer-device {key} volume:0 replication:Established peer-disk:UpToDate resync-suspended:no"
            );
            let _ = writeln!(
                options,
                "resource \"{domu}\" {{\n_this_host {{\nnode-id 0;\n}}\nconnection {{\nnet {{\nfencing resource-only;\n}}\n}}\n}}"
            );
            let volume = format!(
                "<volume vnr=\"0\"><device minor=\"{n}\">/dev/drbd{n}</device><disk>/dev/vg0/{domu}</disk></volume>"
            );
            let _ = writeln!(
                dump,
                "<resource name=\"{domu}\">\n<host name=\"dom0-00\">{volume}</host>\n<host name=\"{peer}\">{volume}</host>\n</resource>"
            );
        }
        events += "exists -\n";
        dump += "</config>\n";
        put(root.join("etc/xen/migrate-tab.txt"), &table);
        put(root.join("root/.ssh/xen-migrate-dom0-00"), "a key\n");
        put(
            root.join("proc/drbd"),
            "version: 9.2.16 (api:2/proto:118-122)\nTransports (api:21): tcp (9.2.16)\n",
        );
        put(tools.join("events"), &events);
        put(tools.join("options"), &options);
        put(tools.join("dump"), &dump);
        put(
            tools.join("list"),
            "Name                                        ID   Mem VCPUs\tState\tTime(s)\nDomain-0                                     0  4096     2     r-----     10.0\n",
        );
        put(tools.join("info"), XL_INFO);
        for peer in &peers {
            let here: Vec<&str> = domus
                .iter()
                .filter(|(_, p)| p == peer)
                .map(|(d, _)| d.as_str())
                .collect();
            put(
                tools.join(format!("{peer}.answer")),
                &(Answer::Survey(Box::new(survey(peer, &here))).line() + "\n"),
            );
        }
        let place = tools.display();
        for (name, text) in [
            ("hostname", "echo dom0-00".to_string()),
            // `xl create -n -q FILE` prints the config as JSON.
            (
                "xl",
                format!("[ $# -lt 4 ] && exec cat {place}/$1\nexec cat \"$4.json\""),
            ),
            ("drbdadm", format!("exec cat {place}/dump")),
            (
                "drbdsetup",
                format!("[ $1 = show ] && exec cat {place}/options\nexec cat {place}/events"),
            ),
            // The host is the last argument but one.
            (
                "ssh",
                format!(
                    "while [ $# -gt 2 ]; do shift; done; sleep {}; exec cat {place}/$1.answer",
                    ssh.as_secs_f64()
                ),
            ),
        ] {
            put(tools.join(name), &format!("#!/bin/sh\n{text}\n"));
            fs::set_permissions(tools.join(name), fs::Permissions::from_mode(0o755))
                .expect("executable");
        }
        Fleet {
            _folder: folder,
            root,
            tools,
            domus,
            peers,
        }
    }

    fn ours(&self) -> String {
        let output = Command::new(env!("CARGO_BIN_EXE_xen-drbd"))
            .args(["xen-migrate", "--root"])
            .arg(&self.root)
            .arg("--path")
            .arg(&self.tools)
            .args(["status", "ALL", "--fleet"])
            .stdin(Stdio::null())
            .output()
            .expect("it runs");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        assert!(
            output.status.success(),
            "{}{text}",
            String::from_utf8_lossy(&output.stderr)
        );
        text
    }

    /// The same calls without xen-migrate. In a first run, `xl` reads eight configs in parallel.
    fn tools(&self, run: Run) {
        let mut script = String::from(
            "hostname; hostname -f; xl list; drbdadm dump-xml --dry-run; drbdsetup events2 --now; drbdsetup show; xl info\n",
        );
        if run == Run::FirstAfterBoot {
            let _ = writeln!(
                script,
                "printf '%s\\n' {}/etc/xen/*.cfg | xargs -P 8 -n 1 xl create -n -q",
                self.root.display()
            );
        }
        for peer in &self.peers {
            let _ = writeln!(script, "ssh {peer} survey & ");
        }
        self.shell(&(script + "wait"));
    }

    /// The shell loop that does the same without this command, for some of the domUs.
    fn looped(&self) {
        let mut script = String::new();
        for (domu, peer) in self.domus.iter().take(LOOPED) {
            let _ = writeln!(script, "ssh {peer} 'xl list {domu}'");
        }
        self.shell(&script);
    }

    fn shell(&self, script: &str) {
        let path = format!(
            "{}:{}",
            self.tools.display(),
            std::env::var("PATH").unwrap_or_default()
        );
        let status = Command::new("sh")
            .args(["-c", script])
            .env("PATH", path)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .status();
        assert!(status.expect("a shell").success());
    }
}

/// The answer of a peer that runs these domUs.
fn survey(host: &str, domus: &[&str]) -> Inventory {
    let state = DomainState {
        running: false,
        blocked: true,
        paused: false,
        shutdown: None,
        dying: false,
    };
    let replica = |domu: &str| Replica {
        last_writer: None,
        resync_sources: vec![],
        resource: domu.parse().expect("a name"),
        role: Role::Primary,
        volumes: vec![Volume {
            number: 0,
            minor: Some(1),
            disk: Disk::UpToDate,
            quorum: Some(true),
        }],
        peers: vec![Peer {
            name: "dom0-00".into(),
            connection: Connection::Connected,
            role: Role::Secondary,
            volumes: vec![PeerVolume {
                number: 0,
                disk: Disk::UpToDate,
                replication: Replication::Established,
                client: false,
                out_of_sync_kib: None,
                sync_progress: None,
            }],
        }],
        may_promote: Some(false),
        suspended: vec![],
        unrecognized_line: None,
        data_generation: None,
        has_late_disk: false,
        has_given_up: false,
        owes_full_resync: false,
    };
    let config = |domu: &str| ConfigSummary {
        domu: domu.parse().expect("a name"),
        path: format!("/etc/xen/{domu}.cfg"),
        resources: vec![domu.parse().expect("a name")],
        read_only: vec![],
        shared_resources: vec![],
        missing_disk: None,
        one_host_disk: None,
        other_paths: vec![],
    };
    Inventory {
        left_behind: Default::default(),
        listed_domus: Default::default(),
        unwatched: Vec::new(),
        lost_replicas: Default::default(),
        last_primaries: Default::default(),
        accepts_commands: false,
        has_narrow_keys: false,
        notifier: None,
        cluster: None,
        remembered: Default::default(),
        marks: Default::default(),
        received_lists: Default::default(),
        may_go_down: false,
        taken_over: Default::default(),
        stalled_resyncs: Default::default(),
        still_resyncs: Default::default(),
        last_replicated: Default::default(),
        protocol: PROTOCOL,
        version: env!("CARGO_PKG_VERSION").into(),
        host: host.parse().expect("a name"),
        toolstack: Toolstack::Xl,
        now: Moment(0),
        domains: domus
            .iter()
            .enumerate()
            .map(|(n, domu)| Domain {
                name: domu.to_string(),
                id: n as u32 + 1,
                memory: 512,
                state: state.clone(),
                uuid: None,
                vcpus: None,
            })
            .collect(),
        replicas: domus.iter().map(|d| replica(d)).collect(),
        configs: domus.iter().map(|d| config(d)).collect(),
        state_entries: vec![],
        table_entries: vec![],
        read_errors: vec![],
        peers_not_shown_by_kernel: vec![],
        busy_domus: vec![],
        receiving: vec![],
        awaiting_autostart: vec![],
        last_seen_elsewhere: Default::default(),
        views: vec![],
        problems: vec![],
        configured: vec![],
        peers: vec![],
        drbd_addresses: vec![],
        maintenance: None,
        dead_hosts: vec![],
        former_replicas: Vec::new(),
        unfinished_disks: Vec::new(),
        cancelled_disk_jobs: Vec::new(),
        guests_while_disconnected: Default::default(),
        failover_refusals: Default::default(),
        unmanaged_domains: vec![],
        disk_users: vec![],
        bridges: Default::default(),
        consistent_but_newest: vec![],
        with_outdated_data: vec![],
        capacity: Some(Default::default()),
        health: None,
    }
}
