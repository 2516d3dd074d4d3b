//! xen-drbd-auto as a service: the daemon in the background, the files it inherits, and its
//! messages to the service manager.

use super::{A, B, Hosts, TOOL, is_locked, ran};
use fs2::FileExt;
use sim::{Action, DiskForm, Quirk};
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use xen_drbd::core::drbd::DrbdVersion;
use xen_drbd::core::report::xen::Toolstack;

/// Stops `web`, and copies its config to where xen-drbd-auto looks, on both hosts.
fn stop_web(hosts: &Hosts) {
    hosts.ends(A, "xl destroy web", 0);
    for host in [A, B] {
        let root = hosts.folder.root(host);
        std::fs::create_dir_all(root.join("etc/xen/drbd-auto")).unwrap();
        std::fs::copy(
            hosts.folder.root(A).join("etc/xen/web.cfg"),
            root.join("etc/xen/drbd-auto/web.cfg"),
        )
        .unwrap();
    }
}

/// Repeats a command until its output contains these words. Each call lets some simulated time
/// pass.
fn wait_for_output(hosts: &Hosts, host: &str, line: &str, words: &str) -> String {
    let mut said = String::new();
    for _ in 0..400 {
        said = hosts.run(host, line).said;
        if said.contains(words) {
            return said;
        }
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    panic!(
        "{host}# {line}: never {words:?}: {said}\n{}",
        hosts.journal()
    );
}

#[test]
fn a_daemon_waits_in_the_background_and_starts_it_when_the_peer_is_back() {
    let hosts = Hosts::pair_8_4();
    stop_web(&hosts);
    hosts.with(|lab| lab.perform(&Action::PowerOff(B.into()), None));
    wait_for_output(&hosts, A, "drbdadm cstate web", "WFConnection");
    // If the daemon kept the output of `start` open, this call would not return.
    let said = hosts.ends(A, "xen-drbd-auto start", 0);
    assert!(
        said.contains("Still waiting in the background for: web"),
        "{said}"
    );
    wait_for_output(&hosts, A, "xen-drbd-auto status", "(pid ");
    assert!(
        hosts.run(A, "xen-drbd-auto start").code == 0,
        "twice is as good as once"
    );
    hosts.with(|lab| lab.perform(&Action::Boot(B.into()), None));
    wait_for_output(&hosts, A, "xen-drbd-auto status", "daemon: finished");
    hosts.runs_cleanly_on(A);
    hosts.ends(B, "xen-drbd-auto start", 0);
    let said = hosts.ends(B, "xen-drbd-auto explain web", 0);
    assert!(said.contains("running on peer"), "{said}");
    hosts.ends(B, "xen-drbd-auto stop", 0);
}

#[test]
fn the_waiting_is_ended_killed_and_begun_again() {
    let hosts = Hosts::pair_8_4();
    stop_web(&hosts);
    hosts.with(|lab| lab.perform(&Action::PowerOff(B.into()), None));
    wait_for_output(&hosts, A, "drbdadm cstate web", "WFConnection");
    hosts.ends(A, "xen-drbd-auto start", 0);
    wait_for_output(&hosts, A, "xen-drbd-auto status", "daemon: waiting");
    let said = hosts.ends(A, "xen-drbd-auto stop", 0);
    assert!(said.contains("Running domUs are not affected"), "{said}");
    // The daemon was stopped, so the exit code is LSB's "not running", and it is not reported as
    // crashed.
    let said = hosts.ends(A, "xen-drbd-auto status", 3);
    assert!(
        said.contains("daemon: stopped at ") && !said.contains("CRASHED"),
        "{said}"
    );
    hosts.ends(A, "xen-drbd-auto start", 0);
    let said = wait_for_output(&hosts, A, "xen-drbd-auto status", "(pid ");
    assert!(
        Command::new("kill")
            .args(["-9", &pid_in(&said).to_string()])
            .status()
            .unwrap()
            .success()
    );
    let said = wait_for_output(&hosts, A, "xen-drbd-auto status", "CRASHED");
    assert!(said.contains("xen-drbd-auto start"), "{said}");
    hosts.ends(A, "xen-drbd-auto start", 0);
    wait_for_output(&hosts, A, "xen-drbd-auto status", "daemon: waiting");
    hosts.ends(A, "xen-drbd-auto reload", 0);
    hosts.ends(A, "xen-drbd-auto stop", 0);
}

#[test]
fn the_service_manager_is_told() {
    let hosts = Hosts::pair_8_4();
    stop_web(&hosts);
    let socket = hosts.temp.path().join("notify");
    let heard = UnixDatagram::bind(&socket).unwrap();
    let ran = ran(hosts
        .folder
        .command(A, &["xen-drbd-auto", "daemon", "--start"])
        .env("NOTIFY_SOCKET", &socket)
        .output()
        .unwrap());
    assert_eq!(ran.code, 0, "{}", ran.said);
    hosts.runs_cleanly_on(A);
    let mut buffer = [0; 512];
    heard.set_nonblocking(true).unwrap();
    let count = heard.recv(&mut buffer).unwrap();
    let said = String::from_utf8_lossy(&buffer[..count]).into_owned();
    assert!(said.starts_with("READY=1\n"), "{said}");
}

/// The signs of life of one round can fill the queue of a service manager that is busy.
#[test]
fn a_full_queue_delays_no_start_and_loses_no_ready() {
    let hosts = Hosts::pair_8_4();
    stop_web(&hosts);
    let socket = hosts.temp.path().join("notify");
    let heard = UnixDatagram::bind(&socket).unwrap();
    // Each sender has a limit of its own, which may be lower than that of the queue.
    loop {
        let sender = UnixDatagram::unbound().unwrap();
        sender.set_nonblocking(true).unwrap();
        if sender.send_to(b"WATCHDOG=1", &socket).is_err() {
            break;
        }
    }
    let mut daemon = hosts
        .folder
        .command(A, &["xen-drbd-auto", "daemon", "--start"])
        .env("NOTIFY_SOCKET", &socket)
        .env("WATCHDOG_USEC", "4000")
        .stdout(Stdio::null())
        .spawn()
        .unwrap();
    wait_for_output(&hosts, A, "xl list", "web");
    // A daemon that drops the message ends meanwhile.
    std::thread::sleep(Duration::from_secs(2));
    heard
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let mut buffer = [0; 512];
    while !buffer.starts_with(b"READY=1\n") {
        heard.recv(&mut buffer).unwrap();
    }
    assert!(daemon.wait().unwrap().success());
}

#[test]
fn the_journal_has_each_decision_once() {
    for is_journal in [true, false] {
        let hosts = Hosts::pair_8_4();
        stop_web(&hosts);
        let dev = hosts.folder.root(A).join("dev");
        std::fs::create_dir_all(&dev).unwrap();
        let log = UnixDatagram::bind(dev.join("log")).unwrap();
        let path = hosts.temp.path().join("stdout");
        let stdout = File::create(&path).unwrap();
        let (device, inode) = (
            stdout.metadata().unwrap().dev(),
            stdout.metadata().unwrap().ino(),
        );
        // A program whose output is redirected still inherits the variable.
        let stream = format!("{device}:{}", if is_journal { inode } else { inode + 1 });
        let mut daemon = hosts
            .folder
            .command(A, &["xen-drbd-auto", "daemon", "--start"]);
        let status = daemon.env("JOURNAL_STREAM", stream).stdout(stdout).status();
        assert!(status.unwrap().success());

        log.set_nonblocking(true).unwrap();
        let (mut logged, mut buffer) = (String::new(), [0; 1024]);
        while let Ok(count) = log.recv(&mut buffer) {
            logged += &String::from_utf8_lossy(&buffer[..count]);
        }
        assert_eq!(logged.matches("web: started").count(), 1, "{logged}");
        let printed = std::fs::read_to_string(&path).unwrap();
        assert_eq!(printed.contains("web: started"), !is_journal, "{printed}");
    }
}

/// Starts a daemon on A that waits for `web`, while B is off. `left` is appended to the shell
/// command, for redirections.
fn start_waiting_daemon(hosts: &Hosts, left: &str) -> u32 {
    stop_web(hosts);
    hosts.with(|lab| lab.perform(&Action::PowerOff(B.into()), None));
    wait_for_output(hosts, A, "drbdadm cstate web", "WFConnection");
    let line = format!("exec xen-drbd-auto start{left}");
    let ran = ran(hosts
        .folder
        .command(A, &["sh", "-c", &line])
        .stdin(Stdio::null())
        .output()
        .unwrap());
    assert_eq!(ran.code, 0, "{}", ran.said);
    pid_in(&wait_for_output(hosts, A, "xen-drbd-auto status", "(pid "))
}

fn pid_in(said: &str) -> u32 {
    let pid = said
        .split("pid ")
        .nth(1)
        .and_then(|rest| rest.split(|c: char| !c.is_ascii_digit()).next());
    pid.and_then(|pid| pid.parse().ok()).expect("a pid")
}

/// The command lines of all processes that have this file open (proc(5)).
fn who_has_open(file: &Path) -> Vec<String> {
    let processes = std::fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .map(|entry| entry.path());
    let has = |process: &Path| {
        let files = std::fs::read_dir(process.join("fd"))
            .into_iter()
            .flatten()
            .flatten();
        files
            .filter_map(|fd| std::fs::read_link(fd.path()).ok())
            .any(|open| open == file)
    };
    let words = |process: &Path| {
        std::fs::read_to_string(process.join("cmdline"))
            .unwrap_or_default()
            .replace('\0', " ")
    };
    processes
        .filter(|process| has(process))
        .map(|process| words(&process))
        .collect()
}

/// An upgrade waits until debconf's file descriptor 3 is closed everywhere, and an ssh session
/// until its pipes are.
#[test]
fn what_the_caller_has_open_is_not_kept_open_by_the_daemon() {
    let hosts = Hosts::pair_8_4();
    let left = hosts.temp.path().canonicalize().unwrap().join("left open");
    start_waiting_daemon(&hosts, &format!(" 3>'{0}' 9>'{0}'", left.display()));
    assert!(left.exists());
    let who = who_has_open(&left);
    hosts.ends(A, "xen-drbd-auto stop", 0);
    assert_eq!(who, Vec::<String>::new());
}

/// An upgrade replaces the executable of the running daemon. The daemon continues and starts its
/// domU, and the new executable can control it.
#[test]
#[ignore = "slow"]
fn a_daemon_outlives_an_upgrade_of_its_program() {
    let temp = tempfile::tempdir().unwrap();
    let tool = temp.path().join("xen-drbd");
    // Copied by another process: a file that this one has open for writing cannot be executed if
    // another test forks meanwhile.
    let copy = |to: &Path| {
        assert!(
            Command::new("cp")
                .arg(TOOL)
                .arg(to)
                .status()
                .unwrap()
                .success()
        )
    };
    copy(&tool);
    let hosts = Hosts::with_tool(
        temp,
        tool.clone(),
        DrbdVersion::V84,
        Toolstack::Xl,
        DiskForm::Script,
    );
    let pid = start_waiting_daemon(&hosts, "");
    copy(&tool.with_extension("new"));
    std::fs::rename(tool.with_extension("new"), &tool).unwrap();
    let exe = std::fs::read_link(format!("/proc/{pid}/exe")).unwrap();
    assert!(exe.to_string_lossy().ends_with(" (deleted)"), "{exe:?}");
    let said = hosts.ends(A, "xen-drbd-auto reload", 0);
    assert!(said.contains("Rechecking now"), "{said}");
    hosts.with(|lab| lab.perform(&Action::Boot(B.into()), None));
    wait_for_output(&hosts, A, "xen-drbd-auto status", "daemon: finished");
    hosts.runs_cleanly_on(A);
    // The new executable can stop a daemon that still waits.
    let pid = start_waiting_daemon(&hosts, "");
    copy(&tool.with_extension("new"));
    std::fs::rename(tool.with_extension("new"), &tool).unwrap();
    hosts.ends(A, "xen-drbd-auto stop", 0);
    assert!(!Path::new(&format!("/proc/{pid}/fd/0")).exists());
}

/// A daemon still writes its last messages after it has released its lock. This stand-in takes a
/// second for them.
#[test]
fn stop_returns_only_when_the_daemon_has_exited() {
    let hosts = Hosts::pair_8_4();
    let locks = hosts.folder.root(A).join("run/xen-migrate");
    std::fs::create_dir_all(&locks).unwrap();
    let script = "exec 9>xen-drbd-auto-daemon.lock && flock 9 || exit
        echo \"pid $$ xen-drbd-auto waiting since 2026-01-01T00:00:00Z\" >&9
        trap 'exec 9>&-; sleep 1; : >last-message; exit' TERM
        echo ready
        for _ in $(seq 3000); do sleep 0.1 9>&-; done";
    let mut daemon = Command::new("sh")
        .args(["-c", script])
        .current_dir(&locks)
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = BufReader::new(daemon.stdout.take().unwrap()).lines();
    assert_eq!(said.next().unwrap().unwrap(), "ready");

    let said = hosts.ends(A, "xen-drbd-auto stop", 0);
    let has_ended = locks.join("last-message").exists();
    daemon.wait().unwrap();
    assert!(has_ended, "{said}");
}

/// `migrate ALL` starts its own executable for each domU, and continues with the old one after an
/// upgrade.
#[test]
fn several_go_although_the_program_was_upgraded_meanwhile() {
    let temp = tempfile::tempdir().unwrap();
    let tool = temp.path().join("xen-drbd");
    let copy = |to: &Path| {
        assert!(
            Command::new("cp")
                .arg(TOOL)
                .arg(to)
                .status()
                .unwrap()
                .success()
        )
    };
    copy(&tool);
    let hosts = Hosts::with_tool(
        temp,
        tool.clone(),
        DrbdVersion::V84,
        Toolstack::Xl,
        DiskForm::Script,
    );
    // The lock of another `migrate ALL` is held. `--shutdown` waits for it.
    let locks = hosts.folder.root(A).join("run/xen-migrate");
    std::fs::create_dir_all(&locks).unwrap();
    let lock = File::create(locks.join("all.lock")).unwrap();
    lock.try_lock_exclusive().unwrap();
    let words = [
        "xen-migrate",
        "migrate",
        "ALL",
        "--shutdown",
        "--deadline",
        "4m",
    ];
    let mut child = hosts
        .folder
        .command(A, &words)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    let mut said = BufReader::new(child.stderr.take().unwrap())
        .lines()
        .map_while(Result::ok);
    assert!(
        said.any(|line| line.starts_with("Waiting for ")),
        "{}",
        hosts.journal()
    );
    copy(&tool.with_extension("new"));
    std::fs::rename(tool.with_extension("new"), &tool).unwrap();
    drop(lock);
    let said: Vec<String> = said.collect();
    assert_eq!(child.wait().unwrap().code(), Some(0), "{said:?}");
    hosts.runs_cleanly_on(B);
}

/// Lets the next `xl create` on A hang, starts this command, and returns when it has called `xl
/// create`.
fn hang_at_xl_create(hosts: &Hosts, command: &mut Command) -> Child {
    let hangs = Quirk::Hangs {
        host: A.into(),
        begins: "xl create".into(),
        times: 1,
    };
    hosts.with(|lab| lab.with(|f| f.quirks.push(hangs.clone())));
    // Wait until `xl create` hangs. If the command is killed earlier, the next `xl create` would
    // hang instead.
    let is_to_come = || hosts.with(|lab| lab.with(|f| f.has_quirk(&hangs)));
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    while is_to_come() {
        assert!(
            child.try_wait().unwrap().is_none(),
            "it ended: {}",
            hosts.journal()
        );
        std::thread::yield_now();
    }
    child
}

/// Kills the hanging `xl create`, and waits until the lock of `web` is released.
fn end_xl_create(hosts: &Hosts) {
    kill_by_command_line(hosts, "xl create ");
    while is_locked(&hosts.folder.root(A).join("run/xen-migrate/domu-web.lock")) {
        std::thread::yield_now();
    }
}

/// Sends SIGKILL to every process of A whose command line begins with these words. Returns their
/// number.
fn kill_by_command_line(hosts: &Hosts, words: &str) -> usize {
    let bin = hosts.folder.bin(A).display().to_string();
    let mut killed = 0;
    for entry in std::fs::read_dir("/proc").unwrap().flatten() {
        let told = |file: &str| {
            std::fs::read(entry.path().join(file))
                .map(|bytes| String::from_utf8_lossy(&bytes).replace('\0', " "))
        };
        let is_it = told("cmdline").is_ok_and(|line| line.starts_with(words))
            && told("environ").is_ok_and(|all| all.contains(&bin));
        if is_it {
            let pid = entry
                .file_name()
                .to_str()
                .and_then(|pid| pid.parse().ok())
                .and_then(rustix::process::Pid::from_raw)
                .unwrap();
            rustix::process::kill_process(pid, rustix::process::Signal::KILL).unwrap();
            killed += 1;
        }
    }
    killed
}

/// systemd kills a service that stops sending watchdog messages, perhaps in the middle of a claim.
#[test]
fn the_service_manager_hears_from_a_round_that_takes_long() {
    let hosts = Hosts::pair_8_4();
    stop_web(&hosts);
    let socket = hosts.temp.path().join("notify");
    let heard = UnixDatagram::bind(&socket).unwrap();
    let mut command = hosts.folder.command(
        A,
        &[
            "sh",
            "-c",
            "WATCHDOG_PID=$$ exec xen-drbd-auto daemon --start",
        ],
    );
    let mut daemon = hang_at_xl_create(
        &hosts,
        command
            .env("NOTIFY_SOCKET", &socket)
            .env("WATCHDOG_USEC", "4000"),
    );
    // Drop the messages that were sent before.
    let mut buffer = [0; 512];
    heard.set_nonblocking(true).unwrap();
    while heard.recv(&mut buffer).is_ok() {}
    heard.set_nonblocking(false).unwrap();
    heard
        .set_read_timeout(Some(Duration::from_secs(60)))
        .unwrap();
    let said = heard
        .recv(&mut buffer)
        .map(|count| String::from_utf8_lossy(&buffer[..count]).into_owned());
    daemon.kill().unwrap();
    daemon.wait().unwrap();
    end_xl_create(&hosts);
    assert_eq!(said.unwrap().trim_end(), "WATCHDOG=1");
}

/// A start is killed during `xl create`. Until `xl create` has ended, other commands do not touch
/// the domU.
#[test]
fn what_a_killed_start_left_behind_is_waited_for() {
    let hosts = Hosts::pair_8_4();
    stop_web(&hosts);
    let mut start = hang_at_xl_create(
        &hosts,
        &mut hosts.folder.command(A, &["xen-drbd-auto", "start"]),
    );
    start.kill().unwrap();
    start.wait().unwrap();
    let second = hosts.run(A, "xen-drbd-auto start");
    let creations = hosts.journal().matches("run xl create /").count();
    end_xl_create(&hosts);
    assert_eq!(
        (second.code, creations),
        (0, 1),
        "{}\n{}",
        second.said,
        hosts.journal()
    );
    let expected = [
        &format!("pid {}, gone", start.id()),
        "web: waiting: locked by",
        "a program it started still runs",
    ];
    assert!(
        expected.iter().all(|words| second.said.contains(words)),
        "{}",
        second.said
    );
    hosts.ends(A, "xen-drbd-auto reload", 0);
    wait_for_output(&hosts, A, "xen-drbd-auto status", "daemon: finished");
    hosts.runs_cleanly_on(A);
}

/// A stopped daemon (state T) holds its lock but does not work. `status` must not call it waiting.
#[test]
fn a_daemon_that_does_not_look_is_late() {
    let hosts = Hosts::pair_8_4();
    let pid = start_waiting_daemon(&hosts, "");
    let send = |signal| {
        let pid = rustix::process::Pid::from_raw(i32::try_from(pid).unwrap()).unwrap();
        rustix::process::kill_process(pid, signal).unwrap();
    };
    send(rustix::process::Signal::STOP);
    // The daemon may write its history once more before it stops.
    wait_for_output(&hosts, A, "xen-drbd-auto status", "daemon: suspended");
    let history = hosts.folder.root(A).join("run/xen-drbd-auto/diary.json");
    let mut kept: serde_json::Value =
        serde_json::from_slice(&std::fs::read(&history).unwrap()).unwrap();
    kept["next_look"] = 1.into();
    std::fs::write(&history, kept.to_string()).unwrap();
    let said = hosts.ends(A, "xen-drbd-auto status", 1);
    assert!(said.contains("daemon: "), "{said}");
    send(rustix::process::Signal::CONT);
    hosts.ends(A, "xen-drbd-auto reload", 0);
    // After `reload`, the time of the next look is correct again.
    wait_for_output(&hosts, A, "xen-drbd-auto status", "daemon: waiting");
    let said = hosts.ends(A, "xen-drbd-auto status", 0);
    assert!(!said.contains("LATE"), "{said}");
    hosts.ends(A, "xen-drbd-auto stop", 0);
}

/// The service manager restarts a killed daemon. The new one waits for the same domUs, and does not
/// start mail, which an operator has shut down.
#[test]
fn who_follows_a_dead_daemon_waits_for_the_same_and_starts_nothing_else() {
    let hosts = Hosts::pair_8_4();
    stop_web(&hosts);
    hosts.with(|lab| {
        lab.resource("mail", 2, &[A, B]);
        lab.domu("mail", 128, &["drbd:mail,xvda,w"], &[A, B]);
    });
    let xen = hosts.folder.root(A).join("etc/xen");
    std::fs::rename(xen.join("drbd-auto/web.cfg"), xen.join("web.aside")).unwrap();
    std::fs::copy(xen.join("mail.cfg"), xen.join("drbd-auto/mail.cfg")).unwrap();
    let said = hosts.ends(A, "xen-drbd-auto start", 0);
    assert!(said.contains("mail: started"), "{said}");
    hosts.with(|lab| lab.perform(&Action::PowerOff(B.into()), None));
    wait_for_output(&hosts, A, "drbdadm cstate web", "WFConnection");
    std::fs::rename(xen.join("web.aside"), xen.join("drbd-auto/web.cfg")).unwrap();
    let said = hosts.ends(A, "xen-drbd-auto start", 0);
    assert!(
        said.contains("Still waiting in the background for: web"),
        "{said}"
    );
    wait_for_output(&hosts, A, "xen-drbd-auto status", "(pid ");
    // Programs that the daemon starts have its command line for a moment.
    assert_ne!(kill_by_command_line(&hosts, "xen-drbd-auto "), 0);
    hosts.ends(A, "xl destroy mail", 0);
    hosts.with(|lab| lab.perform(&Action::Boot(B.into()), None));
    wait_for_output(&hosts, A, "drbdadm cstate mail", "Connected");
    hosts.ends(A, "xen-drbd-auto daemon --start", 0);
    hosts.runs_cleanly_on(A);
    let said = hosts.run(A, "xl list").said;
    assert!(!said.contains("mail"), "{said}");
    // `start` by an operator starts it.
    let said = hosts.ends(A, "xen-drbd-auto start", 0);
    assert!(said.contains("mail: started"), "{said}");
}

/// A round over all domUs was killed. The next daemon repeats it from the beginning.
#[test]
fn a_look_at_all_that_was_killed_is_made_again() {
    let hosts = Hosts::pair_8_4();
    stop_web(&hosts);
    hosts.ends(A, "xen-drbd-auto start", 0);
    hosts.ends(A, "xl destroy web", 0);
    let mut daemon = hang_at_xl_create(
        &hosts,
        &mut hosts
            .folder
            .command(A, &["xen-drbd-auto", "daemon", "--start"]),
    );
    daemon.kill().unwrap();
    daemon.wait().unwrap();
    end_xl_create(&hosts);
    hosts.ends(A, "xen-drbd-auto daemon --start", 0);
    hosts.runs_cleanly_on(A);
}

/// `xen-drbd-auto keep`, which holds the lock during `xl create`, is killed. `xl create` must end
/// as well, because another host can claim the domU now. (This config allows two Primaries, so it
/// would run twice.)
#[test]
fn a_creation_does_not_outlive_the_one_who_keeps_its_lock() {
    let hosts = Hosts::pair_8_4();
    stop_web(&hosts);
    let mut start = hang_at_xl_create(
        &hosts,
        &mut hosts.folder.command(A, &["xen-drbd-auto", "start"]),
    );
    assert_eq!(kill_by_command_line(&hosts, "xen-drbd-auto keep "), 1);
    // `start` notices that at once, undoes the claim, and leaves the domU to a daemon.
    assert!(start.wait().unwrap().success());
    assert_eq!(kill_by_command_line(&hosts, "xl create "), 0);
    let said = hosts.run(A, "xen-drbd-auto explain web").said;
    assert!(said.contains("signal 9"), "{said}");
    hosts.ends(A, "xen-drbd-auto reload", 0);
    wait_for_output(&hosts, A, "xen-drbd-auto status", "daemon: finished");
    hosts.runs_cleanly_on(A);
}

/// xl leaves a monitor process behind for each domU, which inherits all open files of xl.
#[test]
fn the_monitor_of_a_domu_keeps_neither_its_lock_nor_what_the_caller_had_open() {
    let hosts = Hosts::pair_8_4();
    stop_web(&hosts);
    let (temp, bin) = (
        hosts.temp.path().canonicalize().unwrap(),
        hosts.folder.bin(A),
    );
    // Written by another process, so that no process that this test starts has the program open for
    // writing.
    let script = format!(
        "mkdir '{0}/true' && mv '{1}/xl' '{0}/true/xl' && cat >'{1}/xl' && chmod 755 '{1}/xl'",
        temp.display(),
        bin.display()
    );
    let text = format!(
        "#!/bin/sh\n[ \"$1\" != create ] || {{ sleep 1000 </dev/null >/dev/null 2>&1 & echo $! >'{0}/monitor'; }}\nexec '{0}/true/xl' \"$@\"\n",
        temp.display()
    );
    let mut writer = Command::new("sh")
        .args(["-c", &script])
        .stdin(Stdio::piped())
        .spawn()
        .unwrap();
    std::io::Write::write_all(&mut writer.stdin.take().unwrap(), text.as_bytes()).unwrap();
    assert!(writer.wait().unwrap().success());
    let left = temp.join("left open");
    let line = format!("exec xen-drbd-auto start 3>'{}'", left.display());
    let ran = ran(hosts
        .folder
        .command(A, &["sh", "-c", &line])
        .stdin(Stdio::null())
        .output()
        .unwrap());
    let monitor = std::fs::read_to_string(temp.join("monitor")).unwrap_or_default();
    let lives = Path::new("/proc").join(monitor.trim()).join("fd").exists();
    let (lock, who) = (
        hosts.folder.root(A).join("run/xen-migrate/domu-web.lock"),
        who_has_open(&left),
    );
    let locked = is_locked(&lock);
    let _ = Command::new("kill").arg(monitor.trim()).status();
    assert!(lives && ran.code == 0, "{}", ran.said);
    assert_eq!(who, Vec::<String>::new());
    assert!(!locked, "{:?}", who_has_open(&lock));
    hosts.runs_cleanly_on(A);
}

/// Nothing can be written to /run. The daemon waits all the same, and the error is reported.
#[test]
fn a_start_that_can_keep_nothing_still_leaves_somebody_who_waits() {
    let hosts = Hosts::pair_8_4();
    stop_web(&hosts);
    hosts.with(|lab| lab.perform(&Action::PowerOff(B.into()), None));
    wait_for_output(&hosts, A, "drbdadm cstate web", "WFConnection");
    let in_the_way = hosts.folder.root(A).join("run/xen-drbd-auto");
    std::fs::write(&in_the_way, "").unwrap();
    let said = hosts.ends(A, "xen-drbd-auto start", 1);
    for words in [
        "Still waiting in the background for: web",
        "cannot write to /run/xen-drbd-auto",
        "xen-drbd-auto reload",
    ] {
        assert!(said.contains(words), "{words}: {said}");
    }
    assert!(
        wait_for_output(&hosts, A, "xen-drbd-auto status", "(pid ").contains("daemon: waiting")
    );
    hosts.with(|lab| lab.perform(&Action::Boot(B.into()), None));
    std::fs::remove_file(&in_the_way).unwrap();
    hosts.ends(A, "xen-drbd-auto reload", 0);
    wait_for_output(&hosts, A, "xen-drbd-auto status", "daemon: finished");
    hosts.runs_cleanly_on(A);
}
