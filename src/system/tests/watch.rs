//! Long programs: which events they cause, and how they are ended.

use crate::system::tests::{RealSystem, alive, kill, mode_of, sh, stop_if, system, until_true};
use crate::system::{Call, ExitStatus, Flow, Output, ProgramEvent, System};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// Watches a program to its end. Also returns the lines that were reported.
fn watch_to_end(real: &RealSystem, call: &Call) -> (Output, Vec<String>) {
    let mut lines = Vec::new();
    let output = real.watch(call, &mut |event| {
        if let ProgramEvent::Line(line) = event {
            lines.push(line.to_string());
        }
        Flow::Continue
    });
    (output.unwrap(), lines)
}

fn status_of(real: &RealSystem, call: &Call) -> ExitStatus {
    watch_to_end(real, call).0.status
}

/// Watches a program, and stops it at this event.
fn stop_at(real: &RealSystem, call: &Call, last: ProgramEvent<'_>) -> Output {
    let output = real.watch(call, &mut |event| stop_if(event == last));
    output.unwrap()
}

/// Makes `ssh` a link to this program, and returns its folder. The process gets the name of the
/// link (`/proc/PID/comm`), as with a real ssh.
fn install_as_ssh(root: &Path, real: &mut RealSystem, program: &str) -> PathBuf {
    let bin = root.join("bin");
    fs::create_dir(&bin).unwrap();
    symlink(program, bin.join("ssh")).unwrap();
    real.path = format!("{}:/usr/bin:/bin", bin.display()).into();
    bin
}

#[test]
fn lines_come_while_the_program_runs() {
    let (root, real) = system();
    for log in [None, Some("/run/xen-migrate/web.log".to_string())] {
        let go = root.path().join("go");
        // It goes on only when its first line was reported.
        let mut call = sh(
            "echo first >&2; until [ -e \"$0\" ]; do sleep 0.01; done; echo out; printf 'a\\rlast' >&2; exit 3",
        );
        call.args.push(go.display().to_string());
        call.log_file = log.clone();
        let mut lines = Vec::new();
        let output = real.watch(&call, &mut |sign| {
            if let ProgramEvent::Line(line) = sign {
                lines.push(line.to_string());
            }
            if sign == ProgramEvent::Line("first") {
                fs::write(&go, "").unwrap();
            }
            Flow::Continue
        });
        let output = output.unwrap();
        assert_eq!(output.status, ExitStatus::Exit(3));
        if log.is_some() {
            assert_eq!(lines, ["first", "out", "a", "last"]);
            assert_eq!(
                (output.stdout.as_str(), output.stderr.as_str()),
                ("", "first\nout\na\rlast")
            );
        } else {
            lines.sort();
            assert_eq!(
                lines,
                ["a", "first", "last", "out"],
                "between the two outputs there is no order"
            );
            assert_eq!(
                (output.stdout.as_str(), output.stderr.as_str()),
                ("out\n", "first\na\rlast")
            );
        }
        fs::remove_file(&go).unwrap();
    }
}

#[test]
fn of_too_much_text_the_end_is_kept_and_the_program_goes_on() {
    let (_root, real) = system();
    for to in ["", ">&2"] {
        let call = sh(&format!(
            "{{ head -c 18000000 /dev/zero; echo; echo the end; }} {to}"
        ));
        let (output, lines) = watch_to_end(&real, &call);
        assert!(output.is_success());
        assert_eq!(lines.last().unwrap(), "the end");
        let text = output.stdout + &output.stderr;
        assert!(
            text.ends_with("\nthe end\n") && text.len() < 17_000_000,
            "{} bytes",
            text.len()
        );
    }
}

#[test]
fn the_log_is_made_anew_for_us_alone() {
    let (root, real) = system();
    let log = root.path().join("run/xen-migrate/web.log");
    fs::create_dir_all(log.parent().unwrap()).unwrap();
    fs::write(&log, "old").unwrap();
    let mut call = sh("echo new >&2");
    call.log_file = Some("/run/xen-migrate/web.log".to_string());
    real.watch(&call, &mut |_| Flow::Continue).unwrap();
    assert_eq!(fs::read_to_string(&log).unwrap(), "new\n");
    assert_eq!(mode_of(&log), 0o600);
    // If the log is a symbolic link, the program is not started.
    let victim = root.path().join("victim");
    fs::write(&victim, "precious").unwrap();
    fs::remove_file(&log).unwrap();
    symlink(&victim, &log).unwrap();
    let why = real
        .watch(&call, &mut |_| Flow::Continue)
        .unwrap_err()
        .to_string();
    assert!(
        why.contains("symbolic link") && why.contains("web.log"),
        "{why}"
    );
    assert_eq!(fs::read_to_string(&victim).unwrap(), "precious");
}

#[test]
fn stopping_ends_the_transport_and_the_program_ends_by_itself() {
    let (root, mut real) = system();
    let bin = install_as_ssh(root.path(), &mut real, "/bin/sleep");
    // The elder child is not the transport. The program ends after its transport.
    let call = sh(
        "sleep 1000 & other=$!; ssh 1000 & echo $other >&2; wait $!; echo resumed here: $? >&2; exit 1",
    );
    let mut other = None;
    let output = real.watch(&call, &mut |sign| match sign {
        ProgramEvent::Line(line) if other.is_none() => {
            other = Some(line.to_string());
            Flow::Continue
        }
        // Not at the line: the child may not yet have called exec.
        ProgramEvent::Tick if other.is_some() && ssh_runs(&bin) => Flow::Stop,
        _ => Flow::Continue,
    });
    let output = output.unwrap();
    assert_eq!(output.status, ExitStatus::Exit(1), "{}", output.stderr);
    // 128 + SIGTERM
    assert!(
        output.stderr.ends_with("resumed here: 143\n"),
        "{}",
        output.stderr
    );
    let other = other.unwrap();
    assert!(alive(&other), "another child was ended");
    kill(&other);
}

/// Whether the `ssh` of this test runs.
fn ssh_runs(bin: &Path) -> bool {
    let ssh = bin.join("ssh").display().to_string();
    fs::read_dir("/proc").unwrap().flatten().any(|entry| {
        let line = fs::read(entry.path().join("cmdline")).unwrap_or_default();
        let comm = fs::read_to_string(entry.path().join("comm")).unwrap_or_default();
        comm.trim() == "ssh" && (line.starts_with(ssh.as_bytes()) || line.starts_with(b"ssh\0"))
    })
}

#[test]
fn a_transport_that_ignores_sigterm_is_killed() {
    let (_root, mut real) = system();
    real.timeouts.resume = Duration::from_millis(200);
    let call = sh(
        "sh -c 'trap \"\" TERM; echo deaf >&2; while :; do sleep 0.01; done' & wait $!; echo resumed: $? >&2; sleep 0.01",
    );
    let output = stop_at(&real, &call, ProgramEvent::Line("deaf"));
    // The program itself may get SIGTERM, too. The test is only about its transport.
    assert!(output.stderr.contains("resumed: 137\n"), "{output:?}");
}

#[test]
fn a_program_that_does_not_end_without_its_transport_is_ended() {
    let (_root, mut real) = system();
    real.timeouts.resume = Duration::from_millis(100);
    for (stubborn, signal) in [("", 15), ("trap '' TERM; ", 9)] {
        let call = sh(&format!(
            "{stubborn}sleep 1000 & echo up >&2; wait; while :; do :; done"
        ));
        let output = stop_at(&real, &call, ProgramEvent::Tick);
        assert_eq!(output.status, ExitStatus::Signal(signal));
        assert_eq!(output.stderr, "up\n");
    }
}

#[test]
fn a_program_is_spared_after_the_one_beside_it_has_succeeded() {
    let (root, mut real) = system();
    real.timeouts.resume = Duration::ZERO;
    real.timeouts.tick = Duration::from_millis(10);
    let go = root.path().join("go");
    let mut call = sh("until [ -e \"$0\" ]; do sleep 0.01; done; exit 3");
    call.args.push(go.display().to_string());
    let pid_file = root.path().join("pid");
    let mut beside = sh("echo $$ >\"$0\"");
    beside.args.push(pid_file.display().to_string());
    call.companion = Some(Box::new(beside));
    call.grace_after_companion = Duration::from_secs(600);
    let mut stops = 0;
    let output = real.watch(&call, &mut |event| {
        let pid = fs::read_to_string(&pid_file).unwrap_or_default();
        if event != ProgramEvent::Tick || fs::exists(format!("/proc/{}", pid.trim())).unwrap() {
            return Flow::Continue;
        }
        stops += 1;
        if stops == 10 {
            fs::write(&go, "").unwrap();
        }
        Flow::Stop
    });
    assert_eq!(output.unwrap().status, ExitStatus::Exit(3));
}

#[test]
fn a_program_without_a_transport_gets_sigterm() {
    let (_root, real) = system();
    let call = Call::new("sleep", ["1000"]);
    let output = real.watch(&call, &mut |_| Flow::Stop).unwrap();
    assert_eq!(output.status, ExitStatus::Signal(15));
}

#[test]
fn limits_end_as_a_stop_does() {
    let (_root, mut real) = system();
    real.timeouts.resume = Duration::from_millis(20);
    let mut call = Call::new("sleep", ["1000"]);
    call.limit = None;
    call.silence_limit = Some(Duration::from_millis(50));
    assert_eq!(status_of(&real, &call), ExitStatus::Signal(15));
    // Lines are progress, but the other limit applies all the same.
    let mut call =
        sh("while :; do echo on >&2; sleep 0.01; done").with_time_limit(Duration::from_millis(300));
    call.silence_limit = Some(Duration::from_secs(600));
    let (_, lines) = watch_to_end(&real, &call);
    assert!(!lines.is_empty());
}

#[test]
fn a_line_can_change_the_limit_of_silence() {
    let (_root, mut real) = system();
    real.timeouts.resume = Duration::from_millis(20);
    let mut call = sh("echo now; exec sleep 1000");
    call.limit = None;
    call.silence_limit_after = Some(crate::system::SilenceLimitAfterLine {
        line: "now",
        limit: Duration::from_millis(50),
    });
    let ended = status_of(&real, &call);
    assert_eq!(ended, ExitStatus::Signal(15));
}

#[test]
fn it_may_wait_longer_until_the_target_reads() {
    let (_root, mut real) = system();
    real.timeouts.resume = Duration::from_millis(20);
    let waits = |seconds: &str| {
        let mut call = sh(&format!("sleep {seconds} && exit 3; exit 4"));
        call.silence_limit = Some(Duration::from_millis(50));
        call
    };
    let mut call = waits("0.3");
    call.queue_limit = Some(Duration::from_secs(600));
    assert_eq!(status_of(&real, &call), ExitStatus::Exit(3));
    assert_eq!(status_of(&real, &waits("1000")), ExitStatus::Exit(4));
}

#[test]
fn what_goes_through_the_transport_is_counted_and_is_progress() {
    let (root, mut real) = system();
    install_as_ssh(root.path(), &mut real, "/bin/cat");
    real.timeouts.resume = Duration::from_millis(100);
    let mut call =
        sh("{ head -c 3000000 /dev/zero; sleep 1000 & echo $! >&2; wait; } | ssh >/dev/null");
    call.limit = None;
    let mut feeder = None;
    let mut most = 0;
    real.watch(&call, &mut |sign| match sign {
        ProgramEvent::Line(line) => {
            feeder.get_or_insert(line.to_string());
            Flow::Continue
        }
        ProgramEvent::BytesSent(bytes) => {
            assert!(bytes >= most, "it decreased");
            most = bytes;
            stop_if(bytes >= 3_000_000)
        }
        ProgramEvent::CompanionLines(_) | ProgramEvent::Tick => Flow::Continue,
    })
    .unwrap();
    assert!(most >= 3_000_000);
    kill(&feeder.unwrap());
}

#[test]
fn a_signal_causes_a_tick_at_once() {
    let (_root, mut real) = system();
    real.timeouts.tick = Duration::from_secs(600);
    let call = sh("echo up >&2; exec sleep 1000");
    let mut told = false;
    let output = real.watch(&call, &mut |sign| {
        if sign == ProgramEvent::Line("up") {
            real.signals.request_stop();
        }
        told |= sign == ProgramEvent::Tick && real.is_stop_requested();
        stop_if(told)
    });
    assert_eq!(output.unwrap().status, ExitStatus::Signal(15));
    assert!(told, "only its limit ended it");
}

#[test]
fn a_child_that_keeps_the_pipe_open_does_not_block() {
    let (_root, real) = system();
    let (output, lines) = watch_to_end(&real, &sh("sleep 1000 & echo $! >&2"));
    assert!(output.is_success());
    let pid = lines.concat();
    assert!(alive(&pid));
    kill(&pid);
    until_true(&real, "it is dead", || !alive(&pid));
}

/// How often this thread has waited (proc(5)).
fn waits_so_far() -> u64 {
    let status = fs::read_to_string("/proc/thread-self/status").unwrap();
    let count = status
        .lines()
        .find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
    count.unwrap().trim().parse().unwrap()
}

#[test]
fn it_waits_for_events_without_polling() {
    let (_root, mut real) = system();
    real.timeouts.tick = Duration::from_secs(600);
    for log in [None, Some("/run/xen-migrate/web.log".to_string())] {
        let mut call = sh("sleep 1; echo one >&2; sleep 1");
        call.log_file = log;
        let before = waits_so_far();
        let mut heard = 0;
        real.watch(&call, &mut |_| {
            heard += 1;
            Flow::Continue
        })
        .unwrap();
        assert_eq!(heard, 1);
        let waits = waits_so_far() - before;
        assert!(waits < 20, "{waits} waits");
    }
}

#[test]
fn the_lines_of_a_program_beside_are_counted_and_it_ends_with_the_watch() {
    let (root, real) = system();
    let (observed, pid) = (root.path().join("seen"), root.path().join("pid"));
    let mut call = sh(&format!(
        "until [ -e '{}' ]; do sleep 0.01; done",
        observed.display()
    ));
    let beside = format!(
        "echo $$ >'{}'; echo a; echo b; exec sleep 600",
        pid.display()
    );
    call.companion = Some(Box::new(sh(&beside)));
    let output = real.watch(&call, &mut |event| {
        if event == ProgramEvent::CompanionLines(2) {
            fs::write(&observed, "").unwrap();
        }
        Flow::Continue
    });
    assert!(output.unwrap().is_success());
    let pid = fs::read_to_string(pid).unwrap();
    assert!(!fs::exists(format!("/proc/{}", pid.trim())).unwrap());
}
