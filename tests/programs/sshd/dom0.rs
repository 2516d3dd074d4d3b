//! A host with a real sshd: a root directory, a directory of scripts in place of its programs, a
//! host key, and `authorized_keys`.
//!
//! Everything is in a temporary directory, except `/run/sshd`, which sshd needs and Debian's init
//! script creates.

use std::fs::{self, File, OpenOptions};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::OnceLock;
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const EXE: &str = env!("CARGO_BIN_EXE_xen-drbd");

/// The options that replace `restrict` for an sshd before 7.2.
pub const SINGLE_OPTIONS: &str = "no-port-forwarding,no-X11-forwarding,no-agent-forwarding,no-pty";

/// The longest wait for anything, enough for a busy machine.
pub const LIMIT: Duration = Duration::from_secs(120);
const _: () = assert!(
    LIMIT.as_secs() > 60,
    "two waits of the tool itself fit into a test's"
);

/// The real programs that scripts and tests use.
pub const SYSTEM_PATH: &str = "/usr/local/bin:/usr/bin:/bin:/usr/sbin:/sbin";

/// Whether sshd can be run here. If not, prints what is missing.
pub fn can_run_sshd(purpose: &str) -> bool {
    for why in missing() {
        eprintln!("cannot run {purpose}: {why}");
    }
    missing().is_empty()
}

fn missing() -> &'static [String] {
    static MISSING: OnceLock<Vec<String>> = OnceLock::new();
    MISSING.get_or_init(|| {
        let mut missing = Vec::new();
        for (program, package) in [
            ("sshd", "openssh-server"),
            ("ssh", "openssh-client"),
            ("ssh-keygen", "openssh-client"),
        ] {
            if find(program).is_none() {
                missing.push(format!(
                    "{program} is not there (apt-get install {package})"
                ));
            }
        }
        if fs::metadata("/proc/self").map(|m| m.uid()).ok() != Some(0) {
            missing.push("only root can log in as root".to_string());
        }
        missing
    })
}

pub fn find(program: &str) -> Option<PathBuf> {
    SYSTEM_PATH
        .split(':')
        .map(|folder| Path::new(folder).join(program))
        .find(|file| file.is_file())
}

/// Several hosts that know each other's host keys. They have no dedicated keys yet.
pub struct Fleet {
    pub dom0s: Vec<Dom0>,
    temp: TempDir,
}

impl Drop for Fleet {
    /// Ends programs that outlive the test, such as a receiver whose connection was cut. They would
    /// write into a directory that is being removed.
    fn drop(&mut self) {
        for dom0 in &mut self.dom0s {
            dom0.sshd = None;
        }
        let folder = self.temp.path().display().to_string();
        // A killed xen-migrate leaves its shared connection behind.
        for pid in self.shared_connections() {
            let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
        }
        let until = Instant::now() + Duration::from_secs(10);
        loop {
            let pids = programs_of(&folder);
            if pids.is_empty() {
                return;
            }
            for pid in pids.iter().filter(|_| Instant::now() > until) {
                let _ = rustix::process::kill_process(*pid, rustix::process::Signal::KILL);
            }
            thread::sleep(Duration::from_millis(10));
        }
    }
}

/// The processes that have this test's directory in their command line.
fn programs_of(folder: &str) -> Vec<rustix::process::Pid> {
    programs_with(&[folder])
}

/// The processes that have all these words in their command line.
fn programs_with(words: &[&str]) -> Vec<rustix::process::Pid> {
    let of_it = |pid: &i32| {
        let line = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line);
        words.iter().all(|word| line.contains(word))
    };
    let pids = fs::read_dir("/proc")
        .unwrap()
        .flatten()
        .filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(of_it)
        .filter_map(rustix::process::Pid::from_raw)
        .collect()
}

/// Settings that differ from the default.
#[derive(Default)]
pub struct Settings<'a> {
    /// More lines for each `sshd_config`. `ROOT` is replaced by the host's root directory.
    pub sshd: &'a str,
}

impl Fleet {
    pub fn new(names: &[&str]) -> Fleet {
        Fleet::with(names, &Settings::default())
    }

    pub fn with(names: &[&str], settings: &Settings<'_>) -> Fleet {
        assert!(can_run_sshd("hosts with a real sshd"));
        // With StrictModes, sshd checks the permissions of all directories above authorized_keys.
        let (base, strict) = safe_base();
        let temp = tempfile::Builder::new()
            .prefix("fleet-")
            .tempdir_in(base)
            .unwrap();
        let mut dom0s: Vec<Dom0> = names
            .iter()
            .map(|name| Dom0::new(temp.path(), name))
            .collect();
        for dom0 in &mut dom0s {
            dom0.start_sshd(settings, strict);
        }
        for dom0 in &dom0s {
            dom0.learn_addresses(&dom0s);
        }
        Fleet { dom0s, temp }
    }

    pub fn pair() -> Fleet {
        Fleet::new(&["dom0-alpha", "dom0-beta"])
    }

    /// The ssh connections that serve several requests. Their process title is `ssh: SOCKET [mux]`.
    pub fn shared_connections(&self) -> Vec<rustix::process::Pid> {
        programs_with(&[&self.temp.path().display().to_string(), "[mux]"])
    }

    pub fn dir(&self) -> &Path {
        self.temp.path()
    }

    pub fn alpha(&self) -> &Dom0 {
        &self.dom0s[0]
    }

    pub fn beta(&self) -> &Dom0 {
        &self.dom0s[1]
    }

    /// Gives each host a key, and authorizes it on all others, as `setup` does.
    pub fn exchange_keys(&self) {
        for dom0 in &self.dom0s {
            dom0.make_key();
        }
        for dom0 in &self.dom0s {
            for peer in self.dom0s.iter().filter(|p| p.name != dom0.name) {
                dom0.authorise(&dom0.line_for(peer));
            }
        }
    }
}

pub struct Dom0 {
    /// `uname -n`.
    pub name: String,
    /// The value of `--root`.
    pub root: PathBuf,
    /// The directory of its scripts.
    pub bin: PathBuf,
    /// The link to the executable.
    pub program: PathBuf,
    sshd: Option<Sshd>,
}

struct Sshd {
    child: Child,
    port: u16,
    log: PathBuf,
}

impl Drop for Sshd {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

impl Dom0 {
    fn new(base: &Path, name: &str) -> Dom0 {
        // Where the lab has a host's root, so that its programs can work on this one.
        let folder = base.join("hosts").join(name);
        let (root, bin) = (folder.join("root"), folder.join("scripts"));
        for path in [
            "root/.ssh",
            "etc/xen/drbd-auto",
            "etc/ssh",
            "run",
            "dev",
            "sys/class/net",
        ] {
            fs::create_dir_all(root.join(path)).unwrap();
        }
        fs::set_permissions(root.join("root/.ssh"), fs::Permissions::from_mode(0o700)).unwrap();
        fs::create_dir_all(&bin).unwrap();
        let program = folder.join("xen-migrate");
        symlink(EXE, &program).unwrap();
        let dom0 = Dom0 {
            name: name.to_string(),
            root,
            bin,
            program,
            sshd: None,
        };
        dom0.write_program(
            "hostname",
            &format!(
                "case \"$1\" in -f) echo {0};; *) echo {name};; esac",
                dom0.fqdn()
            ),
        );
        dom0.write_program(
            "getent",
            "case \"$2\" in dom0-*) echo \"127.0.0.1       STREAM $2\";; *) exit 2;; esac",
        );
        dom0.write_program(
            "ip",
            "echo 'local 127.0.0.1 dev lo src 127.0.0.1 uid 0 \\    cache <local>'",
        );
        dom0
    }

    pub fn fqdn(&self) -> String {
        format!("{}.example.net", self.name)
    }

    /// Writes one of its programs, as a shell script.
    pub fn write_program(&self, program: &str, script: &str) {
        let path = self.bin.join(program);
        // A file that is open for writing cannot be executed, and a process that another test forks
        // may have it open. Only `cp` ever has the final file open.
        let draft = self.bin.join(format!(".{program}"));
        fs::write(&draft, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(&draft, fs::Permissions::from_mode(0o755)).unwrap();
        let copied = Command::new("cp")
            .arg("-p")
            .arg(&draft)
            .arg(&path)
            .status()
            .unwrap();
        assert!(copied.success());
        fs::remove_file(&draft).unwrap();
    }

    pub fn at(&self, path: &str) -> PathBuf {
        self.root.join(path.trim_start_matches('/'))
    }

    pub fn read(&self, path: &str) -> String {
        fs::read_to_string(self.at(path)).unwrap_or_default()
    }

    pub fn write(&self, path: &str, text: &str) {
        fs::create_dir_all(self.at(path).parent().unwrap()).unwrap();
        fs::write(self.at(path), text).unwrap();
    }

    /// The path of its dedicated key, below the root.
    pub fn key(&self) -> String {
        format!("/root/.ssh/xen-migrate-{}", self.name)
    }

    /// Creates its key without a passphrase.
    pub fn make_key(&self) {
        keygen(&self.at(&self.key()), &format!("root@{}", self.name));
    }

    pub fn public(&self) -> String {
        self.read(&format!("{}.pub", self.key())).trim().to_string()
    }

    /// The forced command on this host, bound to a peer or not.
    pub fn forced_command(&self, peer: Option<&str>) -> String {
        let peer = peer
            .map(|peer| format!(" --peer {peer}"))
            .unwrap_or_default();
        format!("{} migrate2{peer}", self.command_line())
    }

    /// The command line of the executable in `command=`.
    pub fn command_line(&self) -> String {
        format!(
            "{} --root {} --path {}",
            self.program.display(),
            self.root.display(),
            self.path()
        )
    }

    pub fn path(&self) -> String {
        format!("{}:{SYSTEM_PATH}", self.bin.display())
    }

    /// The line that authorizes a peer. It is what `setup` prints on that peer, with another path
    /// of the executable.
    pub fn line_for(&self, peer: &Dom0) -> String {
        format!(
            "from=\"127.0.0.1\",restrict,command=\"{}\" {}",
            self.forced_command(Some(&peer.name)),
            peer.public()
        )
    }

    pub fn authorise(&self, line: &str) {
        let path = self.at("/root/.ssh/authorized_keys");
        let mut file = OpenOptions::new()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(path)
            .unwrap();
        writeln!(file, "{line}").unwrap();
    }

    /// Replaces authorized_keys with this line.
    pub fn authorise_only(&self, line: &str) {
        let _ = fs::remove_file(self.at("/root/.ssh/authorized_keys"));
        self.authorise(line);
    }

    /// The executable with these arguments, as an operator runs it on this host.
    pub fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(&self.program);
        command.arg("--root").arg(&self.root).args(words);
        command
            .env_clear()
            .env("PATH", self.path())
            .env("HOME", self.at("/root"))
            .stdin(Stdio::null());
        command
    }

    pub fn xen_migrate(&self, words: &[&str]) -> Ran {
        run(&mut self.command(words))
    }

    /// The real `ssh` to a peer with the dedicated key. `words` are its options, `request` is the
    /// remote command.
    pub fn ssh(&self, words: &[&str], peer: &Dom0, request: &[&str]) -> Command {
        let mut command = Command::new("ssh");
        command
            .arg("-F")
            .arg(self.at("/root/.ssh/xen-migrate.config"))
            .arg("-i")
            .arg(self.at(&self.key()));
        command.args([
            "-o",
            "BatchMode=yes",
            "-o",
            "IdentitiesOnly=yes",
            "-o",
            "IdentityAgent=none",
            "-l",
            "root",
        ]);
        command.arg("-o").arg(format!(
            "UserKnownHostsFile={}",
            self.at("/root/.ssh/known_hosts").display()
        ));
        command.args(words).arg("--").arg(&peer.name).args(request);
        command
            .env_clear()
            .env("PATH", SYSTEM_PATH)
            .stdin(Stdio::null());
        command
    }

    /// The log of sshd.
    pub fn sshd_log(&self) -> String {
        self.sshd
            .as_ref()
            .map(|s| fs::read_to_string(&s.log).unwrap_or_default())
            .unwrap_or_default()
    }

    pub fn sshd_pid(&self) -> u32 {
        self.sshd.as_ref().expect("a running sshd").child.id()
    }

    pub fn port(&self) -> u16 {
        self.sshd.as_ref().expect("a running sshd").port
    }

    /// Ends sshd and closes its port. Open connections continue.
    pub fn stop_sshd(&mut self) {
        self.sshd = None;
    }

    fn start_sshd(&mut self, settings: &Settings<'_>, strict: bool) {
        if !Path::new("/run/sshd").exists() {
            let _ = fs::create_dir("/run/sshd");
        }
        let host_key = self.at("/etc/ssh/ssh_host_ed25519_key");
        keygen(&host_key, &self.name);
        let root = self.root.display().to_string();
        // As in Debian, with other paths, and without PAM unless root's account is locked and only
        // PAM accepts keys. HOME is set so that the login shell reads no startup file of this
        // machine. The first value of each setting counts.
        let text = |port: u16| {
            format!(
                "ListenAddress 127.0.0.1\nPort {port}\nHostKey {}\nPidFile {root}/run/sshd.pid\n\
                 AuthorizedKeysFile {root}/root/.ssh/authorized_keys\nStrictModes {}\nUsePAM {}\n\
                 KbdInteractiveAuthentication no\nPasswordAuthentication no\nX11Forwarding yes\nPrintMotd no\n\
                 AcceptEnv LANG LC_*\nSubsystem sftp internal-sftp\nLogLevel VERBOSE\n{}\nSetEnv HOME={root}\n",
                host_key.display(),
                if strict { "yes" } else { "no" },
                if root_is_locked() { "yes" } else { "no" },
                settings.sshd.replace("ROOT", &root),
            )
        };
        for _ in 0..10 {
            // The port was free a moment ago, and another process may take it before sshd does.
            let port = TcpListener::bind("127.0.0.1:0")
                .unwrap()
                .local_addr()
                .unwrap()
                .port();
            self.write("/etc/ssh/sshd_config", &text(port));
            let log = self.at("/run/sshd.log");
            let out = File::create(&log).unwrap();
            let child = Command::new(find("sshd").unwrap())
                .args(["-D", "-e", "-f"])
                .arg(self.at("/etc/ssh/sshd_config"))
                .env_clear()
                .env("PATH", SYSTEM_PATH)
                .stdin(Stdio::null())
                .stdout(out.try_clone().unwrap())
                .stderr(out)
                .spawn()
                .unwrap();
            let mut sshd = Sshd { child, port, log };
            let listening = wait_for("sshd", || {
                if fs::read_to_string(&sshd.log)
                    .unwrap_or_default()
                    .contains("Server listening on 127.0.0.1")
                {
                    return Some(true);
                }
                sshd.child.try_wait().unwrap().map(|_| false)
            });
            if listening {
                self.sshd = Some(sshd);
                return;
            }
            let said = fs::read_to_string(&sshd.log).unwrap_or_default();
            assert!(
                said.contains("Cannot bind any address"),
                "sshd does not start: {said}"
            );
        }
        panic!("no free port");
    }

    /// Writes the ssh config and known_hosts with the addresses and host keys of all hosts.
    fn learn_addresses(&self, all: &[Dom0]) {
        let (mut config, mut known) = (String::new(), String::new());
        for peer in all {
            let (name, port) = (&peer.name, peer.port());
            config += &format!(
                "Host {name}\n  HostName 127.0.0.1\n  Port {port}\n  HostKeyAlias {name}\n"
            );
            known += &format!("{name} {}", peer.read("/etc/ssh/ssh_host_ed25519_key.pub"));
        }
        self.write("/root/.ssh/xen-migrate.config", &config);
        self.write("/root/.ssh/known_hosts", &known);
    }
}

/// The result of a program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ran {
    /// `None` if it was ended by a signal.
    pub code: Option<i32>,
    pub out: String,
    pub err: String,
}

impl Ran {
    /// Checks the exit code.
    #[track_caller]
    pub fn code(self, code: i32) -> Ran {
        assert_eq!(
            self.code,
            Some(code),
            "\n--- stdout\n{}--- stderr\n{}",
            self.out,
            self.err
        );
        self
    }

    /// Checks that standard error contains these texts.
    #[track_caller]
    pub fn reports(self, words: &[&str]) -> Ran {
        let said = without_line_breaks(&self.err);
        for word in words {
            let is_said = said.contains(&without_line_breaks(word));
            assert!(is_said, "{word:?} is not in\n{}", self.err);
        }
        self
    }
}

/// The text without line breaks.
fn without_line_breaks(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Runs a program to its end.
pub fn run(command: &mut Command) -> Ran {
    let child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    finish(
        child.unwrap_or_else(|why| panic!("{command:?}: {why}")),
        &format!("{command:?}"),
    )
}

/// Collects the output of a started program until it ends.
pub fn finish(mut child: Child, what: &str) -> Ran {
    fn reader<T: Read + Send + 'static>(from: Option<T>) -> thread::JoinHandle<String> {
        thread::spawn(move || {
            let mut bytes = Vec::new();
            if let Some(mut from) = from {
                let _ = from.read_to_end(&mut bytes);
            }
            String::from_utf8_lossy(&bytes).into_owned()
        })
    }
    let (out, err) = (reader(child.stdout.take()), reader(child.stderr.take()));
    let until = Instant::now() + LIMIT;
    let status = loop {
        if let Some(status) = child.try_wait().unwrap() {
            break status;
        }
        if Instant::now() > until {
            let _ = child.kill();
            panic!("no end of {what}: {}", err.join().unwrap());
        }
        thread::sleep(Duration::from_millis(5));
    };
    Ran {
        code: status.code(),
        out: out.join().unwrap(),
        err: err.join().unwrap(),
    }
}

/// Repeats `ask` until it returns a value.
#[track_caller]
pub fn wait_for<T>(what: &str, mut ask: impl FnMut() -> Option<T>) -> T {
    let until = Instant::now() + LIMIT;
    loop {
        if let Some(answer) = ask() {
            return answer;
        }
        assert!(Instant::now() < until, "waited in vain for {what}");
        thread::sleep(Duration::from_millis(10));
    }
}

pub fn keygen(path: &Path, comment: &str) {
    let ran = run(Command::new("ssh-keygen")
        .args(["-q", "-t", "ed25519", "-N", "", "-C", comment, "-f"])
        .arg(path));
    assert_eq!(ran.code, Some(0), "{ran:?}");
}

/// A directory for the hosts, and whether sshd accepts it with `StrictModes`: only root may write
/// to it and to the directories above.
fn safe_base() -> (PathBuf, bool) {
    let safe = |folder: &&PathBuf| {
        // The path of a Unix socket has 107 bytes at most.
        folder.as_os_str().len() <= 18
            && folder.ancestors().all(|f| {
                f.metadata()
                    .is_ok_and(|m| m.is_dir() && m.uid() == 0 && m.mode() & 0o022 == 0)
            })
    };
    // Programs must be executable there, which Debian's /run does not allow.
    let folders = [
        PathBuf::from(env!("CARGO_TARGET_TMPDIR")),
        PathBuf::from("/var/lib"),
    ];
    match folders.iter().find(safe) {
        Some(folder) => (folder.clone(), true),
        None => (std::env::temp_dir(), false),
    }
}

/// Without PAM, sshd refuses every login if root's password begins with `!`.
fn root_is_locked() -> bool {
    let shadow = fs::read_to_string("/etc/shadow").unwrap_or_default();
    shadow.lines().any(|line| line.starts_with("root:!"))
}
