//! The lab's sandbox and boot service. Only files in a temporary directory are ever written to.

#![expect(
    clippy::disallowed_methods,
    reason = "the lab is run as a person runs it"
)]

use sim::processes::{Folder, Programs};
use std::fs;
use std::process::{Command, Output, Stdio};
use tempfile::TempDir;

/// Two hosts, with web on dom0-alpha.
struct Pair {
    temp: TempDir,
    folder: Folder,
}

impl Pair {
    fn new() -> Pair {
        let temp = tempfile::tempdir().unwrap();
        let dir = temp.path().join("a fleet");
        let mut new = lab(&temp);
        new.args(["new", "--preset", "pair", "--pace", "0"]);
        succeeds(new.arg(&dir));
        let folder = Folder::open(&dir).unwrap();
        Pair { temp, folder }
    }

    fn lab(&self, words: &[&str]) -> String {
        let output = succeeds(lab(&self.temp).args(words));
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    fn start_web_at_boot(&self) {
        let copy = "cp etc/xen/web.cfg etc/xen/drbd-auto/";
        self.lab(&["run", "alpha", copy]);
    }

    fn hosts_of_web(&self) -> Vec<String> {
        self.folder.with(|lab| lab.runs_on("web")).unwrap()
    }
}

impl Drop for Pair {
    /// Ends the daemons that a test has left.
    fn drop(&mut self) {
        let _ = self.folder.power_off("dom0-alpha");
    }
}

fn lab(temp: &TempDir) -> Command {
    let mut command = Command::new(Programs::lab_beside_test().unwrap());
    command.args(["--tool", env!("CARGO_BIN_EXE_xen-drbd")]);
    command.env("XEN_DRBD_LAB", temp.path()).env("LC_ALL", "C");
    command.stdin(Stdio::null());
    command
}

fn succeeds(command: &mut Command) -> Output {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {output:?}");
    output
}

#[test]
#[ignore = "needs user namespaces"]
fn a_host_has_its_own_etc_xen() {
    let pair = Pair::new();
    // Without a sandbox, the test ends here, before it writes to an absolute path.
    let same = "test /etc/xen -ef etc/xen";
    assert!(!pair.lab(&["run", "alpha", same]).contains("warning"));
    let edit = "echo '# a note' >>/etc/xen/migrate-tab.txt";
    pair.lab(&["run", "alpha", &format!("{same} && {edit}")]);
    let root = pair.folder.root("dom0-alpha");
    let table = fs::read_to_string(root.join("etc/xen/migrate-tab.txt")).unwrap();
    assert!(table.ends_with("# a note\n"), "{table}");

    pair.lab(&["run", "alpha", "xen-migrate", "migrate", "web"]);
    assert_eq!(pair.hosts_of_web(), ["dom0-beta"]);
    pair.lab(&["run", "alpha", "test -e /run/xen-migrate/web.log"]);
}

#[test]
#[ignore = "needs user namespaces"]
fn the_real_system_cannot_be_written_to() {
    let pair = Pair::new();
    let scratch = pair.temp.path().join("scratch");
    fs::write(&scratch, "").unwrap();
    let remove = format!("! rm '{}'", scratch.display());
    pair.lab(&["run", "alpha", &remove]);
    assert!(scratch.exists());

    for path in ["/", "/etc", "/etc/passwd", "/usr", "/proc/sys/kernel/panic"] {
        let read_only = format!("test -e {path} && ! test -w {path}");
        pair.lab(&["run", "alpha", &read_only]);
    }
    pair.lab(&["run", "alpha", "test -z \"$(find /dev -type b)\""]);
    let network = std::fs::read_link("/proc/self/ns/net").unwrap();
    let inside = pair.lab(&["run", "alpha", "readlink /proc/self/ns/net"]);
    assert!(inside.contains("net:") && !inside.contains(network.to_str().unwrap()));
    let status = pair.lab(&["run", "alpha", "cat /proc/self/status"]);
    assert!(status.contains("CapEff:\t0000000000000000"), "{status}");
}

#[test]
fn without_namespaces_the_lab_runs_a_command_only_if_it_is_told_to() {
    let pair = Pair::new();
    let unshare = pair.temp.path().join("unshare");
    std::os::unix::fs::symlink("/bin/false", unshare).unwrap();
    let path = format!("{}:/usr/bin:/bin", pair.temp.path().display());
    for verb in [&["run", "alpha", "hostname"][..], &["shell", "alpha"]] {
        let output = lab(&pair.temp)
            .env("PATH", &path)
            .args(verb)
            .output()
            .unwrap();
        assert!(
            !output.status.success() && output.stdout.is_empty(),
            "{output:?}"
        );
        assert!(String::from_utf8_lossy(&output.stderr).contains("--no-sandbox"));
    }
    let told = ["--no-sandbox", "run", "alpha", "hostname"];
    let output = succeeds(lab(&pair.temp).env("PATH", &path).args(told));
    assert_eq!(output.stdout, b"dom0-alpha\n");
    succeeds(lab(&pair.temp).args(["power", "off", "alpha"]));
    let output = succeeds(
        lab(&pair.temp)
            .env("PATH", &path)
            .args(["power", "on", "alpha"]),
    );
    assert!(!String::from_utf8_lossy(&output.stderr).contains("sandbox"));
}

#[test]
fn a_fence_agent_of_this_machine_is_never_run() {
    let pair = Pair::new();
    let agent = pair.temp.path().join("fence_real");
    std::os::unix::fs::symlink("/bin/true", agent).unwrap();
    let path = format!("{}:/usr/bin:/bin", pair.temp.path().display());
    let words = ["--no-sandbox", "run", "alpha", "fence_real"];
    let output = lab(&pair.temp)
        .env("PATH", path)
        .args(words)
        .output()
        .unwrap();
    assert!(!output.status.success());
    assert!(String::from_utf8_lossy(&output.stderr).contains("no real fence agent"));
}

#[test]
fn a_host_that_is_switched_on_starts_its_domus() {
    let pair = Pair::new();
    pair.start_web_at_boot();
    pair.lab(&["power", "off", "alpha"]);
    pair.lab(&["pass", "60"]);
    pair.lab(&["power", "on", "alpha"]);
    assert_eq!(pair.hosts_of_web(), ["dom0-alpha"]);
    assert!(pair.lab(&["power", "on", "alpha"]).contains("on already"));

    pair.lab(&["power", "off", "alpha"]);
    pair.lab(&["plan", "--in", "60", "power-on", "alpha"]);
    pair.lab(&["pass", "61"]);
    assert_eq!(pair.hosts_of_web(), ["dom0-alpha"]);

    // By its path: by name, a missing link would run the real program.
    let reboot = pair.folder.bin("dom0-alpha").join("reboot");
    let mut command = pair
        .folder
        .command("dom0-alpha", &[reboot.to_str().unwrap()]);
    succeeds(&mut command);
    assert_eq!(pair.hosts_of_web(), ["dom0-alpha"]);
}

/// The daemon and the later command are in two sandboxes.
#[test]
fn the_daemon_of_a_boot_can_be_stopped_from_a_prompt() {
    let pair = Pair::new();
    pair.start_web_at_boot();
    pair.lab(&["power", "off", "alpha"]);
    pair.lab(&["power", "off", "beta"]);
    pair.lab(&["power", "on", "alpha"]);
    let status = pair.lab(&["run", "alpha", "xen-drbd-auto status"]);
    assert!(status.contains("waiting"), "{status}");
    pair.lab(&["run", "alpha", "xen-drbd-auto reload"]);
    pair.lab(&["run", "alpha", "xen-drbd-auto stop"]);
    assert!(pair.hosts_of_web().is_empty());
}
