//! Locks held by this process, by others, by children of a killed process, or not at all.
#![expect(
    clippy::disallowed_methods,
    reason = "some processes must not be among our programs"
)]

use crate::system::lock::DAEMON_LOCK;
use crate::system::tests::{
    RealSystem, alive, another, kill, mode_of, run_sh, sh, system, until, until_true,
    with_short_timeouts,
};
use crate::system::{CallError, LockError, LockGuard, LockHolderState, LockSignal, Look, System};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Child, Stdio};
use std::time::Duration;

/// Leaves a program behind, and prints its pid.
const LEAVE_BEHIND: &str = "sleep 1000 </dev/null >/dev/null 2>&1 & echo $!";

/// Waits until the lock is free. When another test starts a program, the new process has all files
/// of this one open until it calls exec.
fn until_free(real: &RealSystem) {
    until_true(real, "the lock is free", || {
        real.lock_holder("web").is_none()
    });
}

fn lock_file(root: &Path, name: &str) -> PathBuf {
    root.join(format!("run/xen-migrate/{name}.lock"))
}

fn until_it_waits(real: &RealSystem) {
    until(real, "it waits", || {
        real.lock_holder("waiting")
            .filter(|who| who.purpose == "waiting")
    });
}

/// Starts a process that holds the lock `waiting`.
fn start_waiting(root: &Path, real: &RealSystem) -> Child {
    let mut command = another("wait", root, &[]);
    let holder = command.stdout(Stdio::null()).spawn().unwrap();
    until_it_waits(real);
    holder
}

/// Starts a process that holds the lock `web`, and hands it to a program. Also returns the pid of
/// that program.
fn start_migrating(root: &Path, real: &RealSystem) -> (Child, String) {
    let holder = another("migrate", root, &[]).spawn().unwrap();
    let log = root.join("run/xen-migrate/web.log");
    let pid = until(real, "the program runs", || {
        let text = fs::read_to_string(&log).ok()?;
        text.ends_with('\n').then_some(text)
    });
    (holder, pid)
}

fn stop_waiting(real: &RealSystem, holder: &mut Child) {
    let was_signalled = real.signal_lock_holder("waiting", LockSignal::Stop);
    assert!(was_signalled.unwrap());
    assert!(holder.wait().unwrap().success());
}

#[test]
fn a_lock_is_held_once_and_names_its_holder() {
    let (root, real) = system();
    assert_eq!(real.lock_holder("web"), None);
    assert!(
        !root.path().join("run").exists(),
        "lock_holder has created a folder"
    );
    let held = real.lock("web", "xen-migrate migrate\nweb").unwrap();
    let other = with_short_timeouts(root.path());
    let holder = other.lock_holder("web").unwrap().to_string();
    assert!(
        holder.starts_with(&format!(
            "xen-migrate migrate web (pid {}, since 2",
            std::process::id()
        )),
        "{holder}"
    );
    assert!(
        matches!(other.lock("web", "x"), Err(LockError::Held(who)) if who.to_string() == holder)
    );
    assert!(
        matches!(real.lock("web", "x"), Err(LockError::Held(_))),
        "not even by ourselves a second time"
    );
    assert_eq!(
        other.lock_holder("mail"),
        None,
        "another name, another lock"
    );
    drop(held);
    // The file stays, and nobody holds it.
    assert!(lock_file(root.path(), "web").exists());
    until_free(&other);
    drop(other.lock("web", "a short one").unwrap());
    let text = fs::read_to_string(lock_file(root.path(), "web")).unwrap();
    assert!(
        text.contains(" a short one since ") && text.lines().count() == 1,
        "{text}"
    );
    assert_eq!(mode_of(&root.path().join("run/xen-migrate")), 0o700);
    assert_eq!(mode_of(&lock_file(root.path(), "web")), 0o600);
}

#[test]
fn lock_holder_does_not_prevent_others_from_locking() {
    let (root, mut real) = system();
    real.timeouts.lock = Duration::from_secs(60);
    drop(real.lock("web", "makes the file").unwrap());
    let asking = fs::File::open(lock_file(root.path(), "web")).unwrap();
    rustix::fs::flock(&asking, rustix::fs::FlockOperation::LockShared).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| drop(real.lock("web", "taken").unwrap()));
        with_short_timeouts(root.path())
            .signals
            .wait(Duration::from_millis(50));
        drop(asking);
    });
}

#[test]
fn a_child_keeps_the_lock_it_was_given_and_no_other_child_does() {
    let (_root, real) = system();
    let held = real.lock("web", "test").unwrap();
    let stranger = run_sh(&real, LEAVE_BEHIND);
    drop(held);
    until_free(&real);

    let held = real.lock("web", "test").unwrap();
    let mut call = sh(LEAVE_BEHIND);
    call.inherited_lock = Some("web".to_string());
    let keeper = real.run(&call).unwrap().stdout;
    drop(held);
    assert!(real.lock_holder("web").is_some());
    assert!(matches!(real.lock("web", "x"), Err(LockError::Held(_))));
    kill(&keeper);
    until_free(&real);
    kill(&stranger);
}

#[test]
fn a_change_keeps_all_locks_but_the_daemons() {
    let (_root, real) = system();
    let held = [
        real.lock("web", "test").unwrap(),
        real.lock("mail", "test").unwrap(),
        real.lock(DAEMON_LOCK, "test").unwrap(),
    ];
    let change = sh(LEAVE_BEHIND).marked_as_change();
    let action = real.run(&change).unwrap().stdout;
    drop(held);
    assert!(real.lock_holder("web").is_some() && real.lock_holder("mail").is_some());
    assert!(real.lock_holder(DAEMON_LOCK).is_none());
    kill(&action);
    until_free(&real);
}

#[test]
fn a_lock_that_we_do_not_hold_cannot_be_handed_on() {
    let (root, real) = system();
    let started = root.path().join("started");
    let mut call = sh(&format!("touch '{}'", started.display()));
    call.inherited_lock = Some("web".to_string());
    assert!(matches!(real.run(&call), Err(CallError::NotStarted { .. })));
    drop::<Box<dyn LockGuard>>(real.lock("web", "and gone again").unwrap());
    assert!(matches!(real.run(&call), Err(CallError::NotStarted { .. })));
    assert!(!started.exists());
}

#[test]
fn what_the_killed_leave_behind_still_holds_the_lock_and_its_log_does_not_break() {
    let (root, real) = system();
    let (mut killed, pid) = start_migrating(root.path(), &real);
    let log = root.path().join("run/xen-migrate/web.log");
    killed.kill().unwrap();
    // The process has not been waited for: a zombie counts as gone, too.
    let gone = format!(
        "xen-migrate migrate web (pid {}, gone); a program it started still runs",
        killed.id()
    );
    until_true(&real, "it is gone", || {
        real.lock_holder("web").unwrap().to_string() == gone
    });
    killed.wait().unwrap();
    assert_eq!(real.lock_holder("web").unwrap().to_string(), gone);
    let go = root.path().join("go");
    fs::write(&go, "").unwrap();
    until_free(&real);
    assert!(!alive(&pid));
    assert_eq!(
        fs::read_to_string(&go).unwrap(),
        "ok\n",
        "its log has broken"
    );
    assert!(fs::read_to_string(&log).unwrap().ends_with("out\nerr\n"));
}

/// After Ctrl-Z or kill -STOP, others that wait for the lock are told why it takes so long.
#[test]
fn a_holder_that_is_stopped_is_called_so() {
    let (root, real) = system();
    let mut holder = start_waiting(root.path(), &real);
    let pid = rustix::process::Pid::from_child(&holder);
    rustix::process::kill_process(pid, rustix::process::Signal::STOP).unwrap();
    let who = until(&real, "it is stopped", || {
        real.lock_holder("waiting")
            .filter(|who| who.state == LockHolderState::Suspended)
    });
    assert!(
        who.to_string().starts_with(&format!(
            "waiting (pid {}, stopped, state T, since ",
            holder.id()
        )),
        "{who}"
    );
    // It may have been stopped after it took the lock and before it wrote its text. The file is
    // then empty, or has the text of an earlier holder.
    let file = lock_file(root.path(), "waiting");
    let text = fs::read_to_string(&file).unwrap();
    for found in [
        "",
        "pid 999999999 xen-migrate migrate since 2026-01-01T00:00:00Z\n",
    ] {
        fs::write(&file, found).unwrap();
        let who = real.lock_holder("waiting").unwrap();
        assert_eq!(who.state, LockHolderState::Suspended, "{found:?}: {who}");
    }
    fs::write(&file, text).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::CONT).unwrap();
    until_true(&real, "it goes on", || {
        real.lock_holder("waiting").unwrap().state == LockHolderState::Running
    });
    stop_waiting(&real, &mut holder);
}

/// If `/run` is full, the lock file exists, and its text is missing.
#[test]
fn a_holder_without_a_text_is_found_in_proc_locks() {
    let (root, real) = system();
    let mut holder = start_waiting(root.path(), &real);
    fs::write(lock_file(root.path(), "waiting"), "").unwrap();
    assert!(real.lock_holder("waiting").is_some());
    stop_waiting(&real, &mut holder);
    let was_signalled = real.signal_lock_holder("waiting", LockSignal::Stop);
    assert!(!was_signalled.unwrap());
}

#[test]
fn an_upgrade_hides_no_holder() {
    let (root, real) = system();
    let ours = std::env::current_exe().unwrap();
    let older = root.path().join(ours.file_name().unwrap());
    let newer = root.path().join("newer");
    fs::copy(&ours, &older).unwrap();
    fs::copy(&ours, &newer).unwrap();
    let told = another("wait", root.path(), &[]);
    let mut command = std::process::Command::new(&older);
    command.args(told.get_args()).envs(
        told.get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    let mut holder = command.stdout(Stdio::null()).spawn().unwrap();
    until_it_waits(&real);
    // This is how dpkg and symlinks.sh replace the file. The test itself runs a third file of the
    // same name.
    fs::rename(&newer, &older).unwrap();
    stop_waiting(&real, &mut holder);
    until_true(&real, "the lock is free", || {
        real.lock_holder("waiting").is_none()
    });
}

#[test]
fn a_pid_that_is_not_the_holder_s_gets_no_signal() {
    let (root, real) = system();
    let ours = std::env::current_exe().unwrap();
    // The first has the name of this program, but not the lock; the second has neither.
    let alike = root.path().join(ours.file_name().unwrap());
    fs::copy("/bin/sleep", &alike).unwrap();
    for program in [alike.as_path(), Path::new("/bin/sleep")] {
        let mut stranger = std::process::Command::new(program)
            .arg("1000")
            .spawn()
            .unwrap();
        let held = real.lock("web", "test").unwrap();
        let file = lock_file(root.path(), "web");
        fs::write(
            &file,
            format!("pid {} test since 2026-01-01T00:00:00Z\n", stranger.id()),
        )
        .unwrap();
        let answer = real.signal_lock_holder("web", LockSignal::Stop);
        assert!(answer.is_err_and(|why| why.to_string().contains("another program")));
        assert!(stranger.try_wait().unwrap().is_none(), "it was ended");
        stranger.kill().unwrap();
        stranger.wait().unwrap();
        drop(held);
        until_free(&real);
    }
}

#[test]
fn planted_links_are_not_followed() {
    let (root, real) = system();
    let victim = root.path().join("victim");
    fs::write(&victim, "precious").unwrap();
    drop(real.lock("mail", "makes the folder").unwrap());
    let folder = root.path().join("run/xen-migrate");
    symlink(&victim, folder.join("web.lock")).unwrap();
    assert!(matches!(real.lock("web", "x"), Err(LockError::Io(_))));
    assert!(real.lock_holder("web").is_some_and(
        |who| who.state == LockHolderState::Unknown && who.purpose.starts_with("unknown, ")
    ));
    // Opening a link to a missing file would create that file.
    symlink(root.path().join("made"), folder.join("nowhere.lock")).unwrap();
    assert!(real.lock("nowhere", "x").is_err());
    assert!(!root.path().join("made").exists());
    // The folder itself.
    fs::rename(&folder, root.path().join("elsewhere")).unwrap();
    symlink(root.path().join("elsewhere"), &folder).unwrap();
    assert!(real.lock("mail", "x").is_err());
    assert_eq!(fs::read_to_string(&victim).unwrap(), "precious");
}

#[test]
fn a_name_does_not_lead_away() {
    let (_root, real) = system();
    for name in ["", ".", "..", "../web", "a/b", "/etc/passwd", "a\0b"] {
        assert!(real.lock(name, "x").is_err(), "{name:?}");
        assert!(real.lock_holder(name).is_some(), "{name:?}");
    }
}

#[test]
fn the_programs_of_a_killed_holder_are_ended_and_a_reader_of_the_lock_is_not() {
    let (root, real) = system();
    let (mut killed, _) = start_migrating(root.path(), &real);
    killed.kill().unwrap();
    killed.wait().unwrap();
    let lock = fs::File::open(lock_file(root.path(), "web")).unwrap();
    let mut reader = std::process::Command::new("sleep")
        .arg("1000")
        .stdin(lock)
        .spawn()
        .unwrap();
    let was_signalled = real.signal_lock_holder("web", LockSignal::StopPrograms);
    assert!(was_signalled.unwrap());
    until_free(&real);
    assert!(reader.try_wait().unwrap().is_none(), "it was ended");
    reader.kill().unwrap();
    reader.wait().unwrap();
}
