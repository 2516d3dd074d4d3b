//! `symlinks.sh` installs one copy of the executable and its links, and touches no other files.

#![expect(
    clippy::disallowed_methods,
    reason = "the script is run as an operator runs it"
)]

use std::fs;
use std::io::Write;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use tempfile::TempDir;
use xen_drbd::applets::NAMES;

const EXE: &str = env!("CARGO_BIN_EXE_xen-drbd");

const UNITS: [&str; 9] = [
    "xen-drbd-auto.service",
    "xen-drbd-evacuate.service",
    "xen-drbd-return.service",
    "xen-drbd-metrics.service",
    "xen-drbd-metrics.timer",
    "xen-drbd-sync.service",
    "xen-drbd-sync.timer",
    "xen-drbd-shutdown.service",
    "xen-drbd-no-restore.service",
];

/// An empty file system for a host, with a space in its path.
struct DestDir {
    _temp: TempDir,
    dir: PathBuf,
}

impl DestDir {
    fn new() -> DestDir {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join("a dom0");
        fs::create_dir_all(dir.join("etc/xen")).unwrap();
        DestDir { _temp: temp, dir }
    }

    fn bin(&self, name: &str) -> PathBuf {
        self.dir.join("usr/local/bin").join(name)
    }

    fn init(&self) -> PathBuf {
        self.dir.join("etc/init.d/xen-drbd-auto")
    }

    fn unit(&self) -> PathBuf {
        self.dir
            .join("usr/local/lib/systemd/system/xen-drbd-auto.service")
    }

    fn script(&self, args: &[&str]) -> Output {
        self.command(args).output().unwrap()
    }

    fn command(&self, args: &[&str]) -> Command {
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("symlinks.sh");
        let mut command = Command::new("sh");
        // Ignore manual pages that were built in this clone. Tests that need pages create their
        // own.
        command
            .arg(script)
            .args(["--share", "/no/pages/here"])
            .args(args)
            .env("DESTDIR", &self.dir)
            .env_remove("PREFIX")
            .current_dir("/");
        command
    }

    /// Runs the script with the executable built for this test, and checks the exit code.
    fn run(&self, verb: &str, code: i32) -> String {
        let output = self.script(&[verb, "--from", EXE]);
        let text =
            String::from_utf8(output.stdout).unwrap() + &String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(code), "{verb}: {text}");
        text
    }

    /// All files and directories with their identity, to check that nothing was changed.
    fn all(&self) -> Vec<String> {
        let mut all = Vec::new();
        let mut folders = vec![self.dir.clone()];
        while let Some(folder) = folders.pop() {
            for entry in fs::read_dir(folder).unwrap() {
                let path = entry.unwrap().path();
                let meta = path.symlink_metadata().unwrap();
                let what = if meta.is_symlink() {
                    fs::read_link(&path).unwrap().display().to_string()
                } else {
                    format!("{} {} {}", meta.ino(), meta.size(), meta.mtime_nsec())
                };
                if meta.is_dir() {
                    folders.push(path.clone());
                    all.push(path.display().to_string());
                } else {
                    all.push(format!("{} {what}", path.display()));
                }
            }
        }
        all.sort();
        all
    }
}

#[test]
fn installed_it_runs_under_each_name() {
    let dest = DestDir::new();
    let said = dest.run("install", 0);
    assert!(said.contains("copied") && said.contains("linked"), "{said}");
    assert_eq!(
        dest.bin("xen-drbd").metadata().unwrap().mode() & 0o7777,
        0o755
    );
    assert_eq!(
        fs::read(dest.bin("xen-drbd")).unwrap(),
        fs::read(EXE).unwrap()
    );
    for name in NAMES {
        assert_eq!(
            fs::read_link(dest.bin(name)).unwrap(),
            Path::new("xen-drbd"),
            "{name}"
        );
        let ran = Command::new(dest.bin(name))
            .arg("--help")
            .env_remove("SSH_ORIGINAL_COMMAND")
            .output()
            .unwrap();
        assert!(ran.status.code().is_some(), "{name}: {ran:?}");
    }
    // The link points into the installed system, not into DESTDIR.
    assert_eq!(
        fs::read_link(dest.init()).unwrap(),
        Path::new("/usr/local/bin/xen-drbd-auto")
    );
    assert!(dest.dir.join("etc/xen/drbd-auto").is_dir());
    assert!(
        fs::read_to_string(dest.unit())
            .unwrap()
            .contains("\nExecStart=/usr/local/bin/xen-drbd-auto daemon --start\n")
    );
    // The copy, the list of created files, and the links.
    let only: Vec<_> = fs::read_dir(dest.bin(""))
        .unwrap()
        .map(|e| e.unwrap().file_name())
        .collect();
    assert_eq!(
        only.len(),
        2 + NAMES.len(),
        "something is left over: {only:?}"
    );
    dest.run("status", 0);
}

#[test]
fn a_second_time_nothing_is_left_to_do() {
    let dest = DestDir::new();
    dest.run("install", 0);
    let before = dest.all();
    let said = dest.run("install", 0);
    assert!(
        !said.contains("copied") && !said.contains("linked"),
        "{said}"
    );
    assert_eq!(
        said.matches("already so").count(),
        6 + UNITS.len() + NAMES.len(),
        "{said}"
    );
    assert_eq!(dest.all(), before);
}

#[test]
fn drbd_calls_our_helper_from_the_installation_to_the_removal() {
    let helper = "/usr/local/lib/xen-drbd/drbd-helper";
    for (before, installed) in [("/sbin/drbdadm", helper), ("/root/own", "/root/own")] {
        let dest = DestDir::new();
        let parameter = dest.dir.join("sys/module/drbd/parameters/usermode_helper");
        fs::create_dir_all(parameter.parent().unwrap()).unwrap();
        fs::write(&parameter, before).unwrap();
        let options = dest.dir.join("etc/modprobe.d/00-xen-drbd.conf");

        dest.run("install", 0);
        assert_eq!(fs::read_to_string(&parameter).unwrap(), installed);
        let line = format!("\noptions drbd usermode_helper={helper}\n");
        assert!(fs::read_to_string(&options).unwrap().ends_with(&line));

        dest.run("uninstall", 0);
        assert_eq!(fs::read_to_string(&parameter).unwrap(), before);
        assert!(!options.exists());
    }
}

#[test]
fn the_helper_passes_each_event_on_and_returns_its_answer() {
    let dest = DestDir::new();
    dest.run("install", 0);
    let drbdadm = dest.bin("drbdadm");
    fs::write(&drbdadm, "#!/bin/sh\necho \"$* $DRBD_VOLUME\"\nexit 7\n").unwrap();
    fs::set_permissions(&drbdadm, fs::Permissions::from_mode(0o755)).unwrap();
    for event in ["before-resync-target", "an-event-of-a-later-drbd"] {
        let output = Command::new(dest.dir.join("usr/local/lib/xen-drbd/drbd-helper"))
            .args([event, "minor-3"])
            .env("XEN_DRBD_ROOT", &dest.dir)
            .env("PATH", drbdadm.parent().unwrap())
            .env("DRBD_VOLUME", "1")
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(7));
        assert_eq!(output.stdout, format!("{event} minor-3 1\n").as_bytes());
    }
}

#[test]
fn a_newer_executable_replaces_ours_by_rename() {
    let dest = DestDir::new();
    dest.run("install", 0);
    let newer = dest.dir.join("newer");
    fs::copy(EXE, &newer).unwrap();
    let mut file = fs::OpenOptions::new().append(true).open(&newer).unwrap();
    file.write_all(b"newer").unwrap();
    drop(file);
    let inode = dest.bin("xen-drbd").metadata().unwrap().ino();
    let output = dest.script(&["--from", newer.to_str().unwrap()]);
    assert!(output.status.success(), "{output:?}");
    assert_eq!(
        fs::read(dest.bin("xen-drbd")).unwrap(),
        fs::read(&newer).unwrap()
    );
    assert_ne!(
        dest.bin("xen-drbd").metadata().unwrap().ino(),
        inode,
        "written in place, under a running program"
    );
}

#[test]
fn uninstalled_nothing_of_ours_is_left_and_all_of_theirs() {
    let dest = DestDir::new();
    let (tab, config) = (
        dest.dir.join("etc/xen/migrate-tab.txt"),
        dest.dir.join("etc/xen/drbd-auto/web.cfg"),
    );
    fs::write(&tab, "web dom0-b\n").unwrap();
    dest.run("install", 0);
    fs::write(&config, "name = 'web'\n").unwrap();
    fs::write(dest.bin("other"), "").unwrap();
    dest.run("uninstall", 0);
    assert!(tab.exists() && config.exists() && dest.bin("other").exists());
    for name in NAMES.iter().chain(&["xen-drbd"]) {
        assert!(dest.bin(name).symlink_metadata().is_err(), "{name} is left");
    }
    assert!(dest.init().symlink_metadata().is_err());
    dest.run("uninstall", 0);
    dest.run("status", 1);

    // The operator has used this directory, so it stays even if it is empty again.
    dest.run("install", 0);
    fs::remove_file(&config).unwrap();
    let said = dest.run("uninstall", 0);
    assert!(
        dest.dir.join("etc/xen/drbd-auto").is_dir() && said.contains("left as is"),
        "{said}"
    );
    // A directory that was created by the script and never used is removed.
    let dest = DestDir::new();
    dest.run("install", 0);
    dest.run("uninstall", 0);
    assert!(!dest.dir.join("etc/xen/drbd-auto").exists());
}

#[test]
fn folders_go_with_what_they_were_made_for() {
    let dest = DestDir::new();
    let before = dest.all();
    dest.run("install", 0);
    dest.run("install", 0);
    let said = dest.run("uninstall", 0);
    assert_eq!(dest.all(), before, "{said}");
    // Directories that existed before stay, and so do those that other files are in now.
    fs::create_dir_all(dest.bin("")).unwrap();
    dest.run("install", 0);
    assert!(
        !dest.bin(".xen-drbd.made").exists()
            || !fs::read_to_string(dest.bin(".xen-drbd.made"))
                .unwrap()
                .contains("/bin")
    );
    fs::write(dest.init().parent().unwrap().join("other"), "").unwrap();
    dest.run("uninstall", 0);
    assert!(dest.bin("").is_dir() && dest.init().parent().unwrap().is_dir());
}

/// The init script of the Debian package has replaced the link.
#[test]
fn what_the_package_needs_stays() {
    let dest = DestDir::new();
    dest.run("install", 0);
    fs::remove_file(dest.init()).unwrap();
    fs::write(dest.init(), "#!/bin/sh\n").unwrap();
    dest.run("uninstall", 0);
    assert!(dest.init().exists() && dest.dir.join("etc/xen/drbd-auto").is_dir());
}

/// systemd ignores an init script if there is a unit with the same name.
#[test]
fn what_was_started_at_boot_by_its_init_script_is_started_by_its_unit() {
    let dest = DestDir::new();
    fs::create_dir_all(dest.dir.join("etc/rc2.d")).unwrap();
    fs::create_dir_all(dest.dir.join("etc/systemd/system")).unwrap();
    let enabled = dest
        .dir
        .join("etc/systemd/system/multi-user.target.wants/xen-drbd-auto.service");
    dest.run("install", 0);
    assert!(enabled.symlink_metadata().is_err());
    symlink(
        "../init.d/xen-drbd-auto",
        dest.dir.join("etc/rc2.d/S01xen-drbd-auto"),
    )
    .unwrap();
    dest.run("install", 0);
    assert_eq!(
        fs::read_link(&enabled).unwrap(),
        Path::new("/usr/local/lib/systemd/system/xen-drbd-auto.service")
    );
    dest.run("uninstall", 0);
    assert!(enabled.symlink_metadata().is_err());
}

/// Runs the commands of "Switch over" in docs/article.md, with their paths below DESTDIR.
#[test]
fn the_articles_scripts_give_way_as_the_manual_prints_it() {
    let page = include_str!("../../docs/article.md");
    let commands = page.split("```").find_map(|it| it.strip_prefix("sh\n"));
    let commands = commands.unwrap().replace(" /", " ./");
    // The old script creates its state file only when it is used.
    for has_state_file in [true, false] {
        let dest = DestDir::new();
        fs::create_dir(dest.dir.join("root")).unwrap();
        for script in [dest.bin("xen-migrate"), dest.init()] {
            fs::create_dir_all(script.parent().unwrap()).unwrap();
            // Written by another process, or a parallel test could keep it open for writing.
            let write =
                "printf '#!/bin/sh\\n# Provides: xen-drbd-auto\\n' >\"$0\"; chmod a+x \"$0\"";
            let written = Command::new("sh").args(["-c", write]).arg(script).status();
            assert!(written.unwrap().success());
        }
        let table = dest.dir.join("etc/xen/migrate-tab.txt");
        fs::write(&table, "web dom0-beta --live\n").unwrap();
        let state_file = dest.dir.join("etc/xen/migrate-status.txt");
        if has_state_file {
            fs::write(&state_file, "").unwrap();
        }
        dest.run("install", 1);

        let mut shell = Command::new("sh");
        shell.args(["-ec", &commands]).current_dir(&dest.dir);
        let typed = shell.output().unwrap();
        assert!(typed.status.success(), "{typed:?}");
        dest.run("install", 0);
        assert!(dest.dir.join("root/old-scripts/xen-migrate").is_file());
        assert!(table.exists() && !state_file.exists());
    }
}

#[test]
fn all_units_are_installed_and_none_is_enabled() {
    let dest = DestDir::new();
    let wants = dest.dir.join("etc/systemd/system/timers.target.wants");
    fs::create_dir_all(&wants).unwrap();
    let before = dest.all();
    dest.run("install", 0);
    for name in UNITS {
        let source = Path::new(env!("CARGO_MANIFEST_DIR"))
            .join("debian")
            .join(name);
        let packaged = fs::read_to_string(source).unwrap();
        assert_eq!(
            fs::read_to_string(dest.unit().with_file_name(name)).unwrap(),
            packaged.replace("/usr/bin/", "/usr/local/bin/")
        );
    }
    let script = dest.dir.join("usr/local/share/xen-drbd/xen-drbd-evacuate");
    let text = fs::read_to_string(&script).unwrap();
    assert!(text.contains("\nMIGRATE=/usr/local/bin/xen-migrate\n"));
    assert_eq!(script.metadata().unwrap().mode() & 0o7777, 0o755);
    assert_eq!(
        fs::read_link(dest.init().with_file_name("xen-drbd-evacuate")).unwrap(),
        Path::new("/usr/local/share/xen-drbd/xen-drbd-evacuate")
    );
    assert!(!dest.all().iter().any(|path| path.contains(".wants/")));

    // As `systemctl enable` does it.
    symlink(
        "/usr/local/lib/systemd/system/xen-drbd-metrics.timer",
        wants.join("xen-drbd-metrics.timer"),
    )
    .unwrap();
    dest.run("uninstall", 0);
    assert_eq!(dest.all(), before);
}

/// The manual of 0.1.0 had admins copy this script by hand.
#[test]
fn an_operators_init_script_for_evacuation_stays() {
    let dest = DestDir::new();
    let script = dest.init().with_file_name("xen-drbd-evacuate");
    fs::create_dir_all(script.parent().unwrap()).unwrap();
    let text = "#!/bin/sh\n# Provides: xen-drbd-evacuate\n";
    fs::write(&script, text).unwrap();
    for verb in ["install", "status", "uninstall"] {
        dest.run(verb, 0);
        assert_eq!(fs::read_to_string(&script).unwrap(), text);
    }
}

/// `cargo install` installs only the executable, which contains the script.
#[test]
fn the_executable_installs_itself() {
    let (dest, other) = (DestDir::new(), DestDir::new());
    other.run("install", 0);
    let run = |program: &Path, verb: &str| {
        let output = Command::new(program)
            .arg(verb)
            .env("DESTDIR", &dest.dir)
            .env_remove("PREFIX")
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    let before = dest.all();
    run(Path::new(EXE), "install");
    let names = |dest: &DestDir| -> Vec<String> {
        let root = dest.dir.display().to_string();
        let all = dest.all().into_iter();
        all.map(|line| line.replace(&root, ""))
            .map(|line| line.split(' ').next().unwrap().to_string())
            .collect()
    };
    assert_eq!(names(&dest), names(&other));
    run(&dest.bin("xen-drbd"), "uninstall");
    assert_eq!(dest.all(), before);
}

#[test]
fn an_empty_folder_of_the_operator_stays() {
    let dest = DestDir::new();
    fs::create_dir(dest.dir.join("etc/xen/drbd-auto")).unwrap();
    let before = dest.all();
    dest.run("install", 0);
    dest.run("uninstall", 0);
    assert_eq!(dest.all(), before);
}

/// The list of created files decides what is deleted, and users other than root may be able to
/// write to `/usr/local/bin`.
#[test]
fn a_note_that_somebody_else_has_put_there_is_not_followed() {
    type Plant = fn(&DestDir, &Path) -> bool;
    let plants: [(&str, Plant); 5] = [
        ("a link to a file of ours", |p, note| {
            symlink(p.dir.join("victim"), note).is_ok()
        }),
        ("a link to nothing", |_, note| {
            symlink("/nowhere/at/all", note).is_ok()
        }),
        ("a folder", |_, note| fs::create_dir(note).is_ok()),
        ("a second name of a file", |p, note| {
            fs::hard_link(p.dir.join("victim"), note).is_ok()
        }),
        ("a file that all may write", |_, note| {
            fs::write(note, "/srv/empty\n").unwrap();
            fs::set_permissions(note, fs::Permissions::from_mode(0o666)).is_ok()
        }),
    ];
    for (what, plant) in plants {
        assert_note_is_refused(what, plant);
    }
}

#[test]
#[ignore = "needs root, to change the owner of a file"]
fn a_note_of_another_user_is_not_followed() {
    assert_note_is_refused("a file of another user", |_, note| {
        fs::write(note, "/srv/empty\n").unwrap();
        std::os::unix::fs::chown(note, Some(65534), None).is_ok()
    });
}

fn assert_note_is_refused(what: &str, plant: fn(&DestDir, &Path) -> bool) {
    let dest = DestDir::new();
    fs::create_dir_all(dest.dir.join("srv/empty")).unwrap();
    fs::write(dest.dir.join("victim"), "/srv/empty\n").unwrap();
    let note = dest.bin(".xen-drbd.made");
    dest.run("install", 0);
    fs::remove_file(&note).unwrap();
    assert!(plant(&dest, &note), "{what} cannot be made here");
    // Make sure that the script has something to add to the list.
    fs::remove_dir(dest.dir.join("etc/xen/drbd-auto")).unwrap();
    let before = dest.all();
    for verb in ["install", "uninstall"] {
        let said = dest.run(verb, 1);
        assert!(
            said.contains(".xen-drbd.made is") && said.contains("nothing was touched"),
            "{what}: {said}"
        );
        assert_eq!(dest.all(), before, "{what}: {said}");
    }
}

#[test]
fn what_the_note_names_elsewhere_stays() {
    let dest = DestDir::new();
    let share = pages(&dest);
    assert!(
        dest.script(&["install", "--from", EXE, "--share", &share])
            .status
            .success()
    );
    let like_ours = ".\\\" generated; made from my command line. Do not edit.\n";
    let (outside, elsewhere) = (
        dest.dir.parent().unwrap().join("outside"),
        dest.dir.join("srv/page.8"),
    );
    fs::create_dir_all(dest.dir.join("srv/empty")).unwrap();
    fs::create_dir_all(dest.dir.join("usr/local/sbin")).unwrap();
    fs::create_dir(&outside).unwrap();
    fs::write(&elsewhere, like_ours).unwrap();
    fs::write(outside.join("page.8"), like_ours).unwrap();
    let note = dest.bin(".xen-drbd.made");
    let foreign = "/srv/empty\n/srv/page.8\n/usr/local/sbin\n/../outside\n/usr/local/share/../../../../outside/page.8\n/usr/local/bin/..\n\n";
    fs::write(&note, fs::read_to_string(&note).unwrap() + foreign).unwrap();
    let said = dest.run("uninstall", 0);
    assert!(
        dest.dir.join("srv/empty").is_dir()
            && elsewhere.exists()
            && dest.dir.join("usr/local/sbin").is_dir(),
        "{said}"
    );
    assert!(outside.join("page.8").exists(), "{said}");
    // Files of the script are removed, and the others are reported.
    assert!(
        !dest.dir.join("usr/local/share").exists()
            && !dest.bin("").exists()
            && !dest.init().exists(),
        "{said}"
    );
    for line in foreign.lines().filter(|line| !line.is_empty()) {
        assert!(
            said.contains(&format!("left as is {}{line} ", dest.dir.display())),
            "{line}: {said}"
        );
    }
}

/// The script finds a directory that cannot be created before it creates anything.
#[test]
fn a_way_that_is_barred_is_refused_before_anything_is_touched() {
    type Plant = fn(&DestDir);
    let plants: [(&str, Plant); 8] = [
        ("etc/init.d", |p| {
            symlink("/nowhere/at/all", p.dir.join("etc/init.d")).unwrap()
        }),
        ("etc/init.d", |p| {
            fs::write(p.dir.join("etc/init.d"), "").unwrap()
        }),
        ("etc/xen/drbd-auto", |p| {
            fs::write(p.dir.join("etc/xen/drbd-auto"), "").unwrap()
        }),
        ("etc/xen/drbd-auto", |p| {
            symlink("nowhere", p.dir.join("etc/xen/drbd-auto")).unwrap()
        }),
        ("usr/local", |p| {
            fs::create_dir(p.dir.join("usr")).unwrap();
            fs::write(p.dir.join("usr/local"), "").unwrap();
        }),
        ("usr/local/bin", |p| {
            fs::create_dir_all(p.dir.join("usr/local")).unwrap();
            symlink("bin", p.dir.join("usr/local/bin")).unwrap();
        }),
        ("usr/local/share/man/man8", |p| {
            fs::create_dir_all(p.dir.join("usr/local/share/man")).unwrap();
            fs::write(p.dir.join("usr/local/share/man/man8"), "").unwrap();
        }),
        ("usr/local/share/zsh", |p| {
            fs::create_dir_all(p.dir.join("usr/local/share")).unwrap();
            symlink("/nowhere/at/all", p.dir.join("usr/local/share/zsh")).unwrap();
        }),
    ];
    for (name, plant) in plants {
        let dest = DestDir::new();
        let share = pages(&dest);
        plant(&dest);
        let before = dest.all();
        let output = dest.script(&["install", "--from", EXE, "--share", &share]);
        let said = String::from_utf8(output.stderr).unwrap();
        assert_eq!(output.status.code(), Some(1), "{name}: {said}");
        let path = dest.dir.join(name);
        assert!(
            said.contains(&format!("{} is ", path.display()))
                && said.contains("nothing was touched"),
            "{name}: {said}"
        );
        assert_eq!(dest.all(), before, "{name}: {said}");
    }
}

#[test]
fn a_folder_that_may_not_be_written_is_found_before_anything_is_touched() {
    let dest = DestDir::new();
    let init = dest.dir.join("etc/init.d");
    fs::create_dir(&init).unwrap();
    fs::set_permissions(&init, fs::Permissions::from_mode(0o555)).unwrap();
    // Root may write everywhere, so the script runs as another user, who may be unable to read this
    // clone.
    let binary = dest.dir.parent().unwrap().join("xen-drbd");
    fs::copy(EXE, &binary).unwrap();
    let script =
        fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("symlinks.sh")).unwrap();
    let mut command = Command::new("sh");
    command.args([
        "-c",
        &script,
        "symlinks.sh",
        "install",
        "--share",
        "/no/pages/here",
        "--from",
    ]);
    command
        .arg(binary)
        .env("DESTDIR", &dest.dir)
        .env_remove("PREFIX")
        .current_dir("/");
    if dest.dir.metadata().unwrap().uid() == 0 {
        fs::set_permissions(
            dest.dir.parent().unwrap(),
            fs::Permissions::from_mode(0o755),
        )
        .unwrap();
        for folder in ["", "etc", "etc/xen", "etc/init.d"] {
            std::os::unix::fs::chown(dest.dir.join(folder), Some(65534), None).unwrap();
        }
        command.uid(65534);
    }
    let before = dest.all();
    let output = command.output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(
        said.contains("etc/init.d is a folder where user") && said.contains("nothing was touched"),
        "{said}"
    );
    assert_eq!(
        (output.status.code(), dest.all()),
        (Some(1), before),
        "{said}"
    );
}

#[test]
fn what_is_no_page_of_ours_is_not_installed() {
    for name in ["man/man8/my page.8", "man/man8/*", "readme"] {
        let dest = DestDir::new();
        let share = pages(&dest);
        fs::write(Path::new(&share).join(name), "mine\n").unwrap();
        let before = dest.all();
        let output = dest.script(&["install", "--from", EXE, "--share", &share]);
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(
            output.status.code() == Some(1) && said.contains("nothing was touched"),
            "{name}: {said}"
        );
        assert_eq!(dest.all(), before, "{name}");
    }
}

/// Files that were created before a failure are in the list, so `uninstall` removes them.
#[test]
fn what_was_made_before_a_failure_is_taken_back() {
    let dest = DestDir::new();
    let share = pages(&dest);
    let before = dest.all();
    // This `cat` fails at the second page, as on a full file system.
    let tools = dest.dir.parent().unwrap().join("tools");
    fs::create_dir(&tools).unwrap();
    fs::write(
        tools.join("cat"),
        "#!/bin/sh\ncase $* in *_xen-migrate*) exit 1 ;; esac\nPATH=${PATH#*:}\nexec cat \"$@\"\n",
    )
    .unwrap();
    fs::set_permissions(tools.join("cat"), fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", tools.display(), std::env::var("PATH").unwrap());
    let output = dest
        .command(&["install", "--from", EXE, "--share", &share])
        .env("PATH", path)
        .output()
        .unwrap();
    assert!(!output.status.success(), "{output:?}");
    assert!(
        dest.dir
            .join("usr/local/share/man/man8/xen-migrate.8")
            .exists(),
        "{output:?}"
    );
    let said = dest.run("uninstall", 0);
    assert_eq!(dest.all(), before, "{said}");
}

#[test]
fn paths_that_cannot_be_noted_are_refused() {
    let dest = DestDir::new();
    let before = dest.all();
    let stage = dest.dir.display().to_string();
    for (dir, prefix, word) in [
        (stage.clone(), "/opt/../opt/x", ".."),
        (stage.clone(), "/..", ".."),
        (stage.clone(), "/opt/x\ny", "line"),
        (stage.clone(), "/opt/x\n", "line"),
        (format!("{stage}\nx"), "/opt", "line"),
        (format!("{stage}/x/../y"), "/opt", ".."),
        ("../stage".to_string(), "/opt", ".."),
    ] {
        for verb in ["install", "uninstall", "status"] {
            let mut command = dest.command(&[verb, "--from", EXE]);
            let output = command
                .env("DESTDIR", &dir)
                .env("PREFIX", prefix)
                .output()
                .unwrap();
            let said = String::from_utf8(output.stderr).unwrap();
            assert_eq!(
                output.status.code(),
                Some(2),
                "{verb} {dir:?} {prefix:?}: {said}"
            );
            let first = said.lines().next().unwrap();
            assert!(first.contains(word), "{said}");
        }
    }
    assert_eq!(dest.all(), before);
    // Different spellings of a path are the same in links and in the list.
    for prefix in ["/opt//x/./", "/opt/x"] {
        assert!(
            dest.command(&["install", "--from", EXE])
                .env("PREFIX", prefix)
                .output()
                .unwrap()
                .status
                .success()
        );
    }
    assert_eq!(
        fs::read_link(dest.init()).unwrap(),
        Path::new("/opt/x/bin/xen-drbd-auto")
    );
    assert!(
        dest.command(&["uninstall"])
            .env("PREFIX", "/./opt/x")
            .output()
            .unwrap()
            .status
            .success()
    );
    assert_eq!(dest.all(), before);
}

/// A small copy of the directory that `cargo run -p xen-drbd-man -- target` creates.
fn pages(dest: &DestDir) -> String {
    let share = dest.dir.parent().unwrap().join("made share");
    for (name, text) in [
        (
            "man/man8/xen-migrate.8",
            ".\\\" Made from the command line of the program. Do not edit.\n.TH\n",
        ),
        (
            "man/man1/xen-drbd-lab.1",
            ".\\\" Made from the command line of the program. Do not edit.\n.TH\n",
        ),
        (
            "zsh/vendor-completions/_xen-migrate",
            "#compdef xen-migrate\n# made from its command line. Do not edit.\n",
        ),
    ] {
        fs::create_dir_all(share.join(name).parent().unwrap()).unwrap();
        fs::write(share.join(name), text).unwrap();
    }
    share.display().to_string()
}

#[test]
fn pages_are_put_beside_it_and_taken_back() {
    let dest = DestDir::new();
    let share = pages(&dest);
    let before = dest.all();
    let install = || dest.script(&["install", "--from", EXE, "--share", &share]);
    assert!(install().status.success());
    let page = dest.dir.join("usr/local/share/man/man8/xen-migrate.8");
    assert_eq!(page.metadata().unwrap().mode() & 0o7777, 0o644);
    // zsh has its own directory for completions outside of packages. The lab is not installed, so
    // its page is not either.
    assert!(
        dest.dir
            .join("usr/local/share/zsh/site-functions/_xen-migrate")
            .exists()
    );
    assert!(!dest.dir.join("usr/local/share/man/man1").exists());
    let installed = dest.all();
    assert!(install().status.success());
    assert_eq!(dest.all(), installed);
    // A newer page replaces an older one of ours, but not one that was edited.
    fs::write(
        Path::new(&share).join("man/man8/xen-migrate.8"),
        ".\\\" Made from the command line: newer. Do not edit.\n",
    )
    .unwrap();
    assert!(install().status.success());
    assert!(fs::read_to_string(&page).unwrap().contains("newer"));
    dest.run("uninstall", 0);
    assert_eq!(dest.all(), before);
    assert!(install().status.success());
    fs::write(&page, "mine\n").unwrap();
    let output = install();
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    assert!(String::from_utf8_lossy(&output.stderr).contains("nothing was touched"));
    dest.run("uninstall", 0);
    assert_eq!(fs::read_to_string(&page).unwrap(), "mine\n");
}

#[test]
fn what_is_not_ours_is_refused_before_anything_is_touched() {
    type Plant = fn(&DestDir);
    let plants: [(&str, Plant); 6] = [
        ("xen-migrate", |p| {
            fs::write(p.bin("xen-migrate"), "#!/bin/bash\n").unwrap()
        }),
        ("xen-drbd-auto", |p| {
            symlink("/opt/other", p.bin("xen-drbd-auto")).unwrap()
        }),
        ("migrate2", |p| fs::create_dir(p.bin("migrate2")).unwrap()),
        ("xen-drbd", |p| {
            fs::write(p.bin("xen-drbd"), "another program").unwrap()
        }),
        ("xen-drbd", |p| {
            symlink("/bin/true", p.bin("xen-drbd")).unwrap()
        }),
        ("init.d/xen-drbd-auto", |p| {
            fs::write(p.init(), "#!/bin/sh\n").unwrap()
        }),
    ];
    for (name, plant) in plants {
        let dest = DestDir::new();
        fs::create_dir_all(dest.bin("")).unwrap();
        fs::create_dir_all(dest.init().parent().unwrap()).unwrap();
        plant(&dest);
        let before = dest.all();
        let said = dest.run("install", 1);
        assert!(
            said.contains(name) && said.contains("nothing was touched"),
            "{said}"
        );
        assert_eq!(dest.all(), before, "{name}");
        assert!(dest.run("status", 1).contains("not ours"), "{name}");
        // `uninstall` does not remove it either.
        let said = dest.run("uninstall", 0);
        assert!(said.contains("left as is"), "{said}");
        assert_eq!(dest.all(), before, "{name}");
    }
}

#[test]
fn a_foreign_link_to_the_same_name_elsewhere_is_foreign() {
    let dest = DestDir::new();
    fs::create_dir_all(dest.bin("")).unwrap();
    symlink("/opt/bin/xen-drbd", dest.bin("xen-migrate")).unwrap();
    dest.run("install", 1);
}

#[test]
fn it_works_below_another_prefix_and_invents_no_xen() {
    let dest = DestDir::new();
    fs::remove_dir(dest.dir.join("etc/xen")).unwrap();
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("symlinks.sh");
    // A relative DESTDIR starts at the working directory.
    let output = Command::new("sh")
        .arg(script)
        .args([&format!("--from={EXE}"), "--share=/no/pages/here"])
        .env("DESTDIR", "a dom0/")
        .env("PREFIX", "/usr/")
        .current_dir(dest.dir.parent().unwrap())
        .output()
        .unwrap();
    assert!(output.status.success(), "{output:?}");
    assert!(dest.dir.join("usr/bin/migrate2").exists());
    assert_eq!(
        fs::read_link(dest.init()).unwrap(),
        Path::new("/usr/bin/xen-drbd-auto")
    );
    assert!(!dest.dir.join("etc/xen").exists());
}

#[test]
fn wrong_words_are_told_from_failures() {
    let dest = DestDir::new();
    let before = dest.all();
    for args in [
        &["remove"][..],
        &["install", "uninstall"],
        &["--from"],
        &["--from", ""],
        &["--force"],
    ] {
        let output = dest.script(args);
        assert_eq!(output.status.code(), Some(2), "{args:?}");
        assert!(
            String::from_utf8_lossy(&output.stderr).contains("Usage:"),
            "{args:?}"
        );
    }
    for other in ["/no/such/file", "/etc", "/bin/true"] {
        let output = dest.script(&["install", "--from", other]);
        assert_eq!(output.status.code(), Some(1));
        let said = String::from_utf8(output.stderr).unwrap();
        assert!(
            said.contains(&format!("{other} is not the executable xen-drbd")),
            "{said}"
        );
    }
    assert_eq!(dest.all(), before);
    let output = dest.script(&["--help"]);
    assert!(
        output.status.success() && String::from_utf8_lossy(&output.stdout).starts_with("Usage:")
    );
}

/// `update-rc.d` reads the header of the file in `/etc/init.d` line by line, and that file is the
/// executable.
#[test]
fn the_executable_has_the_header_of_an_init_script() {
    let bytes = std::fs::read(env!("CARGO_BIN_EXE_xen-drbd")).unwrap();
    let lines: Vec<&[u8]> = bytes.split(|b| *b == b'\n').collect();
    let marks = bytes.windows(15).filter(|it| *it == b"BEGIN INIT INFO");
    assert_eq!(marks.count(), 1, "insserv takes the first header");
    let begin = lines
        .iter()
        .position(|line| *line == b"### BEGIN INIT INFO")
        .expect("the beginning, alone on its line");
    let end = lines[begin..]
        .iter()
        .position(|line| *line == b"### END INIT INFO")
        .expect("the end, alone on its line");
    let header: Vec<String> = lines[begin..begin + end]
        .iter()
        .map(|l| String::from_utf8(l.to_vec()).expect("text"))
        .collect();
    for needed in [
        "Provides",
        "Required-Start",
        "Required-Stop",
        "Default-Start",
        "Default-Stop",
        "Short-Description",
    ] {
        assert!(
            header
                .iter()
                .any(|l| l.starts_with(&format!("# {needed}:"))),
            "{needed}: {header:#?}"
        );
    }
    assert!(
        header
            .iter()
            .any(|l| l.trim_end() == "# Provides:          xen-drbd-auto")
    );
}

fn hotplug_script(dest: &DestDir) -> PathBuf {
    fs::create_dir(dest.dir.join("etc/xen/scripts")).unwrap();
    dest.dir.join("etc/xen/scripts/block-drbd")
}

#[test]
fn block_drbd_is_added_where_there_is_none_and_outlives_the_executable() {
    let dest = DestDir::new();
    let script = hotplug_script(&dest);
    let spare = dest.dir.join("usr/local/lib/xen-drbd/xen-drbd");
    dest.run("install", 0);
    let ours = fs::read_to_string(&script).unwrap();
    assert!(ours.ends_with("exec '/usr/local/bin/xen-drbd' block-drbd \"$@\"\n"));
    assert_eq!(script.metadata().unwrap().mode() & 0o777, 0o755);
    dest.run("restore-block-drbd", 1);

    assert!(dest.run("uninstall", 0).contains("to reboot"));
    let left = fs::read_to_string(&script).unwrap();
    assert!(left.contains("'/usr/local/lib/xen-drbd/xen-drbd'"));
    let output = Command::new(&spare).args(["block-drbd", "-V"]).output();
    assert!(output.unwrap().status.success());

    dest.run("install", 0);
    assert_eq!(fs::read_to_string(&script).unwrap(), ours);
    assert!(!spare.exists());
}

#[test]
fn another_block_drbd_is_replaced_only_on_request_and_comes_back() {
    let dest = DestDir::new();
    let script = hotplug_script(&dest);
    fs::write(&script, "theirs").unwrap();
    assert!(dest.run("install", 0).contains("replace-block-drbd"));
    assert_eq!(fs::read_to_string(&script).unwrap(), "theirs");
    for (verb, is_theirs) in [
        ("replace-block-drbd", false),
        ("replace-block-drbd", false),
        ("restore-block-drbd", true),
        ("restore-block-drbd", true),
        ("replace-block-drbd", false),
        ("uninstall", true),
    ] {
        let mut command = Command::new(dest.bin("xen-drbd"));
        command.arg(verb).env("DESTDIR", &dest.dir);
        let output = command.env_remove("PREFIX").output().unwrap();
        assert!(output.status.success(), "{verb}: {output:?}");
        let text = fs::read_to_string(&script).unwrap();
        assert_eq!(text == "theirs", is_theirs, "{verb}");
    }
}

#[test]
#[ignore = "needs busybox"]
fn busybox_has_all_that_the_script_needs() {
    let dest = DestDir::new();
    let tools = tempfile::tempdir().unwrap();
    let mut install = Command::new("busybox");
    install.args(["--install", "-s"]).arg(tools.path());
    assert!(install.status().unwrap().success());
    let run = |verb: &str, from: &Path| {
        let mut command = dest.command(&[verb, "--from", from.to_str().unwrap()]);
        // `sh` is found there as well.
        let output = command.env("PATH", tools.path()).output().unwrap();
        let is_clean = output.status.success() && output.stderr.is_empty();
        assert!(is_clean, "{verb}: {output:?}");
    };
    let script = hotplug_script(&dest);
    let installed = dest.bin("xen-drbd");
    for verb in ["install", "install", "status"] {
        run(verb, Path::new(EXE));
    }
    // Each upgrade of drbd-utils may bring a script of its own.
    for theirs in ["first", "second", "third"] {
        fs::write(&script, theirs).unwrap();
        run("replace-block-drbd", &installed);
    }
    run("restore-block-drbd", &installed);
    run("uninstall", Path::new(EXE));
    let text = |ending: &str| fs::read_to_string(script.with_extension(ending)).unwrap();
    assert_eq!(
        ["before-xen-drbd.~1~", "before-xen-drbd.~2~", ""].map(text),
        ["first", "second", "third"]
    );
    assert!(!installed.exists());
}
