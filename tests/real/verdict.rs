//! What `tests/real/run` makes of stories that held, did not hold, did not end or were never begun. Never a success without having run.
//!
//! The scripts are those of the checkout. What would boot two Dom0s is replaced by a few lines of shell, and the stories by smaller ones.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// A run of `tests/real/run` in a folder of its own.
struct Run {
    folder: PathBuf,
    limits: Vec<(&'static str, &'static str)>,
}

/// What a script ended with and said.
pub struct Ended {
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

const HOLDS: &str = "true\n";
const FAILS: &str = "fail 'it is not as it says'\n";
const NEVER_ENDS: &str = "while :; do sleep 1; done\n";

#[test]
fn success_is_that_every_chosen_story_was_played_and_held() {
    let run = Run::new("held", &[HOLDS, HOLDS]);
    let ended = run.play(&[]);
    assert_eq!(ended.code, Some(0), "{ended}");
    assert!(ended.out.contains("All 2 stories held"), "{ended}");
    let ended = run.play(&["2"]);
    assert_eq!(ended.code, Some(0), "{ended}");
    assert!(
        ended.out.contains("All 1 stories held") && !ended.out.contains("01-story"),
        "{ended}"
    );
    assert_eq!(run.play(&["3"]).code, Some(2), "there is no third one");
}

#[test]
fn a_story_that_does_not_hold_is_named_and_the_others_go_on() {
    let ended = Run::new("failed", &[FAILS, HOLDS]).play(&[]);
    assert_eq!(ended.code, Some(1), "{ended}");
    assert!(ended.err.contains("did not hold: 01-story"), "{ended}");
    assert!(
        ended.row("01-story").contains("FAILED") && ended.row("02-story").contains("held"),
        "{ended}"
    );
}

#[test]
fn a_story_that_does_not_end_has_failed() {
    let mut run = Run::new("endless", &[NEVER_ENDS, HOLDS]);
    run.limits.push(("REAL_STORY", "1"));
    let ended = run.play(&["1"]);
    assert_eq!(ended.code, Some(1), "{ended}");
    assert!(ended.row("01-story").contains("TIME UP"), "{ended}");
    assert!(ended.err.contains("did not hold: 01-story"), "{ended}");
}

#[test]
fn a_story_for_three_hosts_is_played_only_with_the_modules_of_drbd_9() {
    let three = "# Needs: three Dom0s, DRBD 9\nhas_three\n";
    let mut run = Run::new("three", &[three, "! has_three\n"]);
    let named = "not played, for want of REAL_DRBD_MODULES: 01-story";
    let ended = run.play(&[]);
    assert_eq!(ended.code, Some(78), "{ended}");
    assert!(ended.err.contains(named), "{ended}");
    assert!(ended.row("01-story").contains("NO DRBD9"), "{ended}");
    assert!(ended.row("02-story").contains("held"), "{ended}");
    let ended = run.play(&["1"]);
    assert_eq!(ended.code, Some(78), "{ended}");
    assert!(ended.err.contains(named), "{ended}");

    run.limits.push(("REAL_DRBD_MODULES", "modules"));
    assert_eq!(run.play(&[]).code, Some(77), "the folder is missing");
    for module in ["handshake", "drbd", "drbd_transport_tcp"] {
        put(&run.folder, &format!("modules/{module}.ko"), "");
    }
    let ended = run.play(&[]);
    assert_eq!(ended.code, Some(0), "{ended}");
}

#[test]
fn the_ledger_finds_lost_writes_and_a_domu_that_ran_twice() {
    const BEGINNING: &str = "a web up 0 7\na web beat 1 7\na web beat 2 7\n";
    let folder = new_folder("ledger");
    put(&folder, "ledger", &read("small/ledger"));
    let blocks = ["beat 2 7\n", "beat 1 7\n", "beat 2 7\n"];
    let disk = blocks.map(|block| format!("{block:\0<512}")).concat();
    put(&folder, "disk", &disk);
    for (rest, question, finding) in [
        ("b web beat 3 7\nc web up 3 8\n", "once", None),
        ("b web beat 2 7\n", "once", Some("RAN TWICE")),
        ("b web up 2 8\na web beat 3 7\n", "once", Some("RAN TWICE")),
        ("b web up 1 8\n", "once", Some("LOST")),
        ("b web up 1 8\na web given-up 2 7\n", "once", None),
        ("", "holds disk", None),
        ("a web beat 3 7\n", "holds disk", Some("[3]")),
        ("b web up 1 8\nb web beat 2 8\n", "holds disk", Some("[2]")),
    ] {
        put(&folder, "journal", &format!("{BEGINNING}{rest}"));
        let mut command = Command::new("python3");
        command.current_dir(&folder);
        command.args(["ledger", "journal", "web"]);
        command.args(question.split(' '));
        let ended = end(command, &folder);
        assert_eq!(ended.code == Some(0), finding.is_none(), "{rest}{ended}");
        assert!(ended.err.contains(finding.unwrap_or("")), "{rest}{ended}");
    }
}

/// Only some stories are played on simulated hosts as well; without one of them there is nothing that could differ.
#[test]
fn what_was_said_is_compared_where_there_is_something_to_compare() {
    let run = Run::new("told", &["echo 'dom0-a$ xen-migrate status' >\"$told\"\n"]);
    put(&run.folder, "bin/cargo", "#!/bin/sh\nexit 101\n");
    let ended = run.play(&[]);
    assert_eq!(ended.code, Some(0), "{ended}");
    assert!(
        ended.row("as on the lab").contains("skipped") && ended.out.contains("was not compared"),
        "{ended}"
    );
    run.write("told/01-story/script", "");
    let ended = run.play(&[]);
    assert_eq!(ended.code, Some(1), "{ended}");
    assert!(ended.err.contains("did not hold: as on the lab"), "{ended}");
}

/// A pair that does not come to rest is made anew, with everything that the program says then.
#[test]
fn what_was_said_before_the_story_is_no_part_of_it() {
    let run = Run::new(
        "before",
        &["tell a 'xen-migrate status'\ncp \"$told\" \"$RUN/told\"\n"],
    );
    run.write(
        "pair.sh",
        &format!("{PAIR}at_rest() {{ tell a 'xen-migrate setup dom0-b'; }}\n"),
    );
    let ended = run.play(&[]);
    assert_eq!(ended.code, Some(0), "{ended}");
    let told = fs::read_to_string(run.folder.with_extension("cache").join("pair/told"))
        .expect("what the story said");
    assert_eq!(told, "dom0-a$ xen-migrate status\n  exit 0\n");
}

#[test]
fn without_a_pair_no_story_has_held() {
    let run = Run::new("pair", &[HOLDS]);
    run.write("pair.sh", "start_pair() { :; }\nat_rest() { return 1; }\n");
    let ended = run.play(&[]);
    assert_eq!(ended.code, Some(1), "{ended}");
    assert!(ended.row("01-story").contains("NO PAIR"), "{ended}");
    run.write(
        "pair.sh",
        "start_pair() { complain \"cannot run: not here\"; return 77; }\n",
    );
    assert_eq!(run.play(&[]).code, Some(77));
    run.write("pair.sh", "start_pair() { return 9; }\n");
    assert_eq!(run.play(&[]).code, Some(1));
}

/// Somebody ends it: that is said where they look, and the story that was played does not go on. (`$$` is the run, also in a story.)
#[test]
fn a_run_that_is_ended_says_so() {
    let run = Run::new("ended", &["kill -TERM $$; sleep 600\n"]);
    let ended = run.play(&[]);
    assert_eq!(ended.code, Some(1), "{ended}");
    assert!(
        ended.err.contains("the run did not come to its end"),
        "{ended}"
    );
}

/// A machine with a qemu-utils from backports has no qemu-system-x86 of that version, and apt keeps the newer one unless it is told not to.
#[test]
fn a_newer_qemu_utils_gives_way_to_the_version_that_can_be_had() {
    let folder = new_folder("packages");
    put(&folder, "tests/real/images", &read("images"));
    put(&folder, "tests/real/lib.sh", &read("lib.sh"));
    for (tool, says) in [
        ("id", "echo 0"),
        ("dpkg", "echo amd64"),
        (
            "dpkg-query",
            "case \"$*\" in *' qemu-utils') echo 'installed 1:10.0~bpo12+1' ;; *) exit 1 ;; esac",
        ),
        (
            "apt-cache",
            "printf 'qemu-system-x86:\n  Installed: (none)\n  Candidate: 1:7.2+deb12u1\n'",
        ),
        ("apt-get", "echo \"$*\"; [ \"$1\" = update ]"),
    ] {
        put(
            &folder,
            &format!("bin/{tool}"),
            &format!("#!/bin/sh\n{says}\n"),
        );
    }
    let mut command = Command::new("bash");
    command
        .arg(folder.join("tests/real/images"))
        .env("XEN_DRBD_REAL_CACHE", folder.with_extension("cache"));
    let ended = end(command, &folder);
    assert_eq!(ended.code, Some(77), "{ended}");
    assert!(
        ended
            .out
            .contains("qemu-utils 1:10.0~bpo12+1 becomes 1:7.2+deb12u1"),
        "{ended}"
    );
    let asked = fs::read_to_string(folder.with_extension("cache").join("apt.log"))
        .expect("what apt-get was asked for");
    assert!(
        asked.contains("--allow-downgrades") && asked.contains(" qemu-system-x86 "),
        "{asked}"
    );
    assert!(
        asked.trim_end().ends_with(" qemu-utils=1:7.2+deb12u1"),
        "{asked}"
    );
}

/// Instead of two Dom0s.
const PAIR: &str = "start_pair() { mkdir -p \"$RUN\"; }\nat_rest() { :; }\nnobody_at_work() { :; }\njudge() { :; }\nlook() { :; }\n";

impl Run {
    fn new(name: &str, stories: &[&str]) -> Run {
        let run = Run {
            folder: new_folder(name),
            limits: Vec::new(),
        };
        for file in [
            "run",
            "lib.sh",
            "story.sh",
            "boot.sh",
            "guests.sh",
            "hotplug.sh",
            "speed.sh",
        ] {
            run.write(file, &read(file));
        }
        run.write("pair.sh", PAIR);
        run.write("images", "#!/bin/sh\nmkdir -p \"$XEN_DRBD_REAL_CACHE/images\"; : >\"$XEN_DRBD_REAL_CACHE/images/versions\"\n");
        run.write("down", "#!/bin/sh\n");
        for (n, story) in stories.iter().enumerate() {
            run.write(&format!("stories/{:02}-story.sh", n + 1), story);
        }
        // However small this machine is.
        put(
            &run.folder,
            "bin/df",
            "#!/bin/sh\necho; echo x x x 9999 x\n",
        );
        run
    }

    fn write(&self, file: &str, text: &str) {
        put(&self.folder, &format!("tests/real/{file}"), text);
    }

    fn play(&self, words: &[&str]) -> Ended {
        let mut command = Command::new("bash");
        command.arg(self.folder.join("tests/real/run")).args(words);
        command.current_dir(&self.folder);
        // The cache must not lie in what it takes for the checkout, so it is told another one.
        command
            .env("XEN_DRBD_REAL_CACHE", self.folder.with_extension("cache"))
            .env("XEN_DRBD_BINARY", "/bin/true");
        for limit in [
            "REAL_STORY",
            "REAL_ROUNDS",
            "REAL_CLAIMS",
            "REAL_TOLD",
            "REAL_DRBD_MODULES",
        ] {
            command.env_remove(limit);
        }
        command
            .env("REAL_VM_MEMORY", "-250")
            .envs(self.limits.iter().copied());
        end(command, &self.folder)
    }
}

pub fn end(mut command: Command, folder: &Path) -> Ended {
    let path = std::env::var("PATH").unwrap_or_default();
    command
        .env("PATH", format!("{}:{path}", folder.join("bin").display()))
        .stdin(Stdio::null());
    let output = command.output().expect("a shell");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ended {
        code: output.status.code(),
        out: text(&output.stdout),
        err: text(&output.stderr),
    }
}

impl Ended {
    /// The row of a story, as it was printed when that one had ended.
    pub fn row(&self, story: &str) -> &str {
        self.out
            .lines()
            .find(|l| l.starts_with(story))
            .unwrap_or_default()
    }
}

impl std::fmt::Display for Ended {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:?}\n{}\n--- stderr\n{}", self.code, self.out, self.err)
    }
}

pub fn read(file: &str) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/real")
        .join(file);
    fs::read_to_string(&path).unwrap_or_else(|why| panic!("{}: {why}", path.display()))
}

pub fn put(folder: &Path, path: &str, text: &str) {
    let path = folder.join(path);
    fs::create_dir_all(path.parent().expect("a file in a folder")).expect("a folder");
    fs::write(&path, text).expect("a file");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("an executable");
}

pub fn new_folder(name: &str) -> PathBuf {
    let folder = Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("real-{name}"));
    for old in [&folder, &folder.with_extension("cache")] {
        if old.exists() {
            fs::remove_dir_all(old).expect("the last one's");
        }
    }
    fs::create_dir_all(&folder).expect("a folder");
    folder
}
