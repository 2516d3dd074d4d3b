//! Tests with real processes, files and signals. They check that something ends, not how long it
//! takes.

pub(crate) mod files;
pub(crate) mod lock;
pub(crate) mod memory_stream;
pub(crate) mod process;
pub(crate) mod relay;
pub(crate) mod tasks;
mod watch;
pub(crate) mod workers;

use super::Look;
use crate::system::real::{RealSystem, Timeouts};
use crate::system::{Call, Console, Flow, Input, SleepEnd, System, To};
use std::env;
use std::fs::{self, File};
use std::io::Read;
use std::os::fd::OwnedFd;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixDatagram;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;

/// A system with its own root folder and short timeouts.
fn system() -> (TempDir, RealSystem) {
    let root = tempfile::tempdir().unwrap();
    let real = with_short_timeouts(root.path());
    (root, real)
}

fn with_short_timeouts(root: &Path) -> RealSystem {
    let mut real = RealSystem::new(Some(root.to_path_buf()));
    real.timeouts = Timeouts {
        after_sigterm: Duration::from_millis(100),
        late_output: Duration::from_millis(100),
        tick: Duration::from_millis(30),
        resume: Duration::from_secs(20),
        watched_after_sigterm: Duration::from_millis(100),
        after_sigkill: Duration::from_secs(60),
        lock: Duration::from_millis(40),
        ..Timeouts::default()
    };
    real
}

fn sh(script: &str) -> Call {
    Call::new("sh", ["-c", script])
}

/// Writes an executable file. A program that another thread started meanwhile would inherit the
/// open file, and then exec fails with "text file busy".
fn script(path: &Path, text: &str) {
    let _starting = crate::system::process::lock_spawning();
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, text).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Waits until `is_so` returns a value.
fn until<T>(real: &RealSystem, what: &str, mut is_so: impl FnMut() -> Option<T>) -> T {
    let end = real.clock() + Duration::from_secs(60);
    while real.clock() < end {
        if let Some(value) = is_so() {
            return value;
        }
        real.signals.wait(Duration::from_millis(10));
    }
    panic!("never so: {what}");
}

fn until_true(real: &RealSystem, what: &str, mut is_so: impl FnMut() -> bool) {
    until(real, what, || is_so().then_some(()));
}

/// Runs a script, which must succeed, and returns what it has printed.
fn run_sh(real: &RealSystem, script: &str) -> String {
    let output = real.run(&sh(script)).unwrap();
    assert!(output.is_success(), "{output:?}");
    output.stdout
}

fn mode_of(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o7777
}

fn pipe() -> (File, File) {
    let (from, to) = std::io::pipe().unwrap();
    (OwnedFd::from(from).into(), OwnedFd::from(to).into())
}

/// A script in the root folder, with the streams of its caller.
fn script_in(root: &Path, text: &str) -> Call {
    let mut call = sh(&format!("cd '{}' && {{ {text}\n}}", root.display()));
    call.stdin = Input::Inherited;
    call.without_time_limit()
}

fn stop_if(condition: bool) -> Flow {
    if condition {
        Flow::Stop
    } else {
        Flow::Continue
    }
}

fn alive(pid: &str) -> bool {
    // A zombie has ended.
    fs::read_to_string(format!("/proc/{}/stat", pid.trim()))
        .is_ok_and(|stat| !stat.contains(") Z "))
}

fn kill(pid: &str) {
    let pid = rustix::process::Pid::from_raw(pid.trim().parse().unwrap()).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::KILL).unwrap();
}

/// Runs a part of a test in another process, see `another_process`. `front`: a command that runs
/// it.
#[expect(
    clippy::disallowed_methods,
    reason = "tests of the real system use the real clock and files"
)]
fn another(part: &str, root: &Path, front: &[&str]) -> Command {
    let exe = env::current_exe().unwrap();
    let mut command = match front.split_first() {
        Some((first, rest)) => {
            let mut command = Command::new(first);
            command.args(rest).arg(exe);
            command
        }
        None => Command::new(exe),
    };
    command.args([
        "--exact",
        "system::tests::another_process",
        "--ignored",
        "--nocapture",
    ]);
    command
        .env("XEN_DRBD_TEST_PART", part)
        .env("XEN_DRBD_TEST_ROOT", root);
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit());
    command
}

#[test]
#[ignore = "run by other tests, in another process"]
fn another_process() {
    let (Ok(part), Some(root)) = (
        env::var("XEN_DRBD_TEST_PART"),
        env::var_os("XEN_DRBD_TEST_ROOT"),
    ) else {
        return;
    };
    let real = with_short_timeouts(Path::new(&root));
    match part.as_str() {
        // Holds a lock, hands it to a program with a log, and waits to be killed.
        "migrate" => {
            let _held = real.lock("web", "xen-migrate migrate web").unwrap();
            let mut call = sh(
                "echo $$; while ! [ -e \"$1\" ]; do sleep 0.05; done; echo out; echo err >&2; echo ok >\"$1\"",
            );
            call.args.extend([
                "sh".to_string(),
                format!("{}/go", Path::new(&root).display()),
            ]);
            call.limit = None;
            call.log_file = Some("/run/xen-migrate/web.log".to_string());
            call.inherited_lock = Some("web".to_string());
            real.watch(&call, &mut |_| Flow::Continue).unwrap();
        }
        "wait" => {
            let _held = real.lock("waiting", "waiting").unwrap();
            assert_eq!(real.sleep(Duration::from_secs(600)), SleepEnd::Interrupted);
        }
        "sleep" => {
            real.say(To::Out, "asleep");
            assert_eq!(real.sleep(Duration::from_secs(600)), SleepEnd::Interrupted);
            assert!(real.is_stop_requested());
            real.say(To::Out, "stopped");
        }
        "unheard" => {
            let root = Path::new(&root);
            fs::write(root.join("up"), "").unwrap();
            until_true(&real, "the reader is gone", || root.join("gone").exists());
            real.say(To::Out, "nobody hears this");
            fs::write(root.join("survived"), "").unwrap();
        }
        "full" => files::on_a_full_disk(&real),
        "read-only" => files::on_a_read_only_disk(&real),
        other => panic!("no such part: {other}"),
    }
}

#[test]
fn a_signal_ends_a_sleep() {
    for signal in ["TERM", "INT"] {
        let (root, real) = system();
        let mut sleeper = another("sleep", root.path(), &[]).spawn().unwrap();
        let mut stdout = sleeper.stdout.take().unwrap();
        let mut heard = String::new();
        while !heard.contains("asleep") {
            let mut byte = [0];
            assert_eq!(
                stdout.read(&mut byte).unwrap(),
                1,
                "ended too early: {heard}"
            );
            heard.push(char::from(byte[0]));
        }
        run_sh(&real, &format!("kill -{signal} {}", sleeper.id()));
        stdout.read_to_string(&mut heard).unwrap();
        assert!(heard.contains("stopped"), "{heard}");
        assert!(sleeper.wait().unwrap().success());
    }
}

#[test]
fn a_sleep_ends_by_itself_and_does_not_begin_after_sigterm() {
    let (_root, real) = system();
    let before = real.clock();
    assert_eq!(real.sleep(Duration::from_millis(20)), SleepEnd::Elapsed);
    assert!(
        real.clock() - before >= Duration::from_millis(20),
        "woke early"
    );
    real.signals.request_stop();
    assert_eq!(real.sleep(Duration::MAX), SleepEnd::Interrupted);
}

#[test]
fn nobody_listening_is_no_failure() {
    let (root, real) = system();
    let mut command = another("unheard", root.path(), &[]);
    let mut speaker = command.stderr(Stdio::null()).spawn().unwrap();
    until_true(&real, "it runs", || root.path().join("up").exists());
    drop(speaker.stdout.take());
    fs::write(root.path().join("gone"), "").unwrap();
    // The test harness of that process writes to the same closed pipe and fails. So its exit code
    // says nothing, and the file does.
    speaker.wait().unwrap();
    assert!(root.path().join("survived").exists());
}

#[test]
fn the_log_gets_one_line_each_and_may_be_missing() {
    let (root, mut real) = system();
    real.log("nobody is there");
    fs::create_dir(root.path().join("dev")).unwrap();
    let log = UnixDatagram::bind(root.path().join("dev/log")).unwrap();
    real.syslog_tag = "xen-drbd-auto".to_string();
    real.log("web: ignored\n<0>kernel: forged");
    let mut bytes = [0; 1000];
    let count = log.recv(&mut bytes).unwrap();
    let pid = std::process::id();
    assert_eq!(
        String::from_utf8_lossy(&bytes[..count]),
        format!("<30>xen-drbd-auto[{pid}]: web: ignored <0>kernel: forged")
    );
}

#[test]
fn random_numbers_stay_below_their_limit() {
    let (_root, real) = system();
    assert_eq!(real.random_below(0), 0);
    let numbers: Vec<u64> = (0..200).map(|_| real.random_below(3)).collect();
    assert!(numbers.iter().all(|&number| number < 3));
    assert!(
        (0..3).all(|number| numbers.contains(&number)),
        "not random: {numbers:?}"
    );
}

#[test]
fn the_clocks_go_on() {
    let (_root, real) = system();
    assert!(real.clock() <= real.clock());
    assert!(real.now() > std::time::SystemTime::UNIX_EPOCH);
}
