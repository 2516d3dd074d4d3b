//! `xen-migrate setup`, from no key to a successful ping.

use super::dom0::{Fleet, SYSTEM_PATH, Settings, find, keygen, run, wait_for};
use std::fs;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

/// The command in the line that `setup` prints. Tests replace it with the path of a host's own
/// executable.
const PROGRAM: &str = "\"/usr/local/bin/xen-migrate ";

#[test]
#[ignore = "needs root and OpenSSH"]
fn the_key_is_made_and_the_line_that_is_shown_works() {
    let fleet = Fleet::pair();
    let (alpha, beta) = (fleet.alpha(), fleet.beta());
    let ran = alpha
        .xen_migrate(&["setup", "dom0-beta"])
        .code(4)
        .reports(&["Permission denied (publickey)"]);
    let key = alpha.at(&alpha.key());
    assert_eq!(
        fs::metadata(&key).unwrap().permissions().mode() & 0o7777,
        0o600
    );
    assert!(
        alpha.public().starts_with("ssh-ed25519 ")
            && alpha.public().ends_with(" xen-migrate@dom0-alpha"),
        "{}",
        alpha.public()
    );
    assert!(
        ran.out
            .contains("Created key /root/.ssh/xen-migrate-dom0-alpha."),
        "{}",
        ran.out
    );
    let wanted = format!(
        "from=\"127.0.0.1\",restrict,command=\"/usr/local/bin/xen-migrate migrate2 --peer dom0-alpha\" {}",
        alpha.public()
    );
    let line = ran
        .out
        .lines()
        .find(|line| line.contains(",restrict,"))
        .expect("a line for authorized_keys");
    assert_eq!(line, wanted);

    // Paste the line, with the path of the executable on this host.
    beta.authorise(&line.replace(PROGRAM, &format!("\"{} ", beta.command_line())));
    let before = fs::read(&key).unwrap();
    let ran = alpha.xen_migrate(&["setup", "dom0-beta"]).code(0);
    assert_eq!(
        ran.out,
        "Key already installed on dom0-beta.\nPING from dom0-alpha.example.net ...\n\
         PONG from dom0-beta.example.net ...\nSuccess.\n"
    );
    assert_eq!(ran.err, "");
    assert_eq!(fs::read(&key).unwrap(), before, "the key was made anew");

    // An old peer that needs RSA, and an address that cannot be found automatically.
    let ran = beta
        .xen_migrate(&[
            "setup",
            "dom0-alpha",
            "--key-type",
            "rsa",
            "--from",
            "192.0.2.9",
        ])
        .code(4);
    assert!(
        ran.out.contains("from=\"192.0.2.9\",restrict") && ran.out.contains(" ssh-rsa "),
        "{}",
        ran.out
    );
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn a_key_that_cannot_work_is_told_before_anything_is_shown() {
    let fleet = Fleet::pair();
    fleet.exchange_keys();
    let alpha = fleet.alpha();
    let key = alpha.at(&alpha.key());
    let public = alpha.at(&format!("{}.pub", alpha.key()));
    let setup = |code: i32, words: &[&str]| {
        let ran = alpha
            .xen_migrate(&["setup", "dom0-beta"])
            .code(code)
            .reports(words);
        assert!(
            !ran.out.contains("restrict"),
            "a line that cannot work was shown: {}",
            ran.out
        );
    };

    let ran = run(Command::new("ssh-keygen")
        .args(["-q", "-p", "-P", "", "-N", "secret", "-f"])
        .arg(&key));
    assert_eq!(ran.code, Some(0), "{ran:?}");
    setup(
        1,
        &[
            "passphrase",
            "ssh-keygen -p -f /root/.ssh/xen-migrate-dom0-alpha",
        ],
    );
    let ran = run(Command::new("ssh-keygen")
        .args(["-q", "-p", "-P", "secret", "-N", "", "-f"])
        .arg(&key));
    assert_eq!(ran.code, Some(0), "{ran:?}");

    let right = fs::read_to_string(&public).unwrap();
    fs::write(&public, "not a key\n").unwrap();
    setup(
        1,
        &[
            "xen-migrate-dom0-alpha.pub is not one public key",
            "ssh-keygen -y",
        ],
    );
    fs::remove_file(&public).unwrap();
    setup(1, &["xen-migrate-dom0-alpha.pub", "ssh-keygen -y"]);
    // The public half of another key.
    fs::write(&public, fleet.beta().public()).unwrap();
    setup(
        1,
        &["xen-migrate-dom0-alpha.pub", "another key", "ssh-keygen -y"],
    );
    fs::write(&public, right).unwrap();
    fs::rename(&key, key.with_extension("away")).unwrap();
    setup(3, &["has no private half"]);
    fs::rename(key.with_extension("away"), &key).unwrap();
    alpha.xen_migrate(&["setup", "dom0-beta"]).code(0);

    // The directory for the key is missing.
    let gone = alpha.at("/root/.ssh");
    fs::rename(&gone, gone.with_extension("away")).unwrap();
    setup(1, &["ssh-keygen", "/root/.ssh exists (mode 0700)"]);
    // A host that does not exist, and this host itself.
    fs::rename(gone.with_extension("away"), &gone).unwrap();
    let ran = alpha.xen_migrate(&["setup", "nosuchhost.invalid"]).code(4);
    ran.reports(&[
        "nosuchhost.invalid is unreachable",
        "Add nosuchhost.invalid to DNS",
    ]);
    alpha
        .xen_migrate(&["setup", "dom0-alpha"])
        .code(2)
        .reports(&["this host"]);
}

/// Root's ordinary ssh on the first host, with its own key and config. A script named `ssh` adds
/// them.
pub struct OwnSsh {
    key: std::path::PathBuf,
}

impl OwnSsh {
    pub fn new(fleet: &Fleet) -> OwnSsh {
        let alpha = fleet.alpha();
        let key = alpha.at("/root/.ssh/id_ed25519");
        keygen(&key, "root@dom0-alpha");
        let config = format!(
            "{}IdentityFile {}\nIdentitiesOnly yes\nUserKnownHostsFile {}\n",
            alpha
                .read("/root/.ssh/xen-migrate.config")
                .replace("HostKeyAlias", "  HostKeyAlias"),
            key.display(),
            alpha.at("/root/.ssh/known_hosts").display()
        );
        // Lines below `Host` concern only that host, so these settings need a `Host *`.
        let config = config.replace("IdentityFile", "Host *\nIdentityFile");
        alpha.write("/root/.ssh/config", &config);
        let ssh = find("ssh").unwrap();
        let config = alpha.at("/root/.ssh/config");
        // The last -F counts, which is that of xen-migrate if it passes one.
        alpha.write_program(
            "ssh",
            &format!("exec {} -F {} \"$@\"", ssh.display(), config.display()),
        );
        // An ordinary login, which refuses commands that would change files of this machine's root.
        let guard = "case \\\"$SSH_ORIGINAL_COMMAND\\\" in */root/*|/usr/local/bin/*) echo our own root >&2; exit 99;; esac; exec sh -c \\\"$SSH_ORIGINAL_COMMAND\\\"";
        for peer in &fleet.dom0s[1..] {
            peer.authorise(&format!(
                "command=\"{guard}\" {}",
                alpha.read("/root/.ssh/id_ed25519.pub").trim()
            ));
        }
        OwnSsh { key }
    }
}

/// Two hosts whose sshd sets this home directory for root.
fn pair_with_home(home: &str) -> Fleet {
    let sshd = format!("SetEnv HOME={home}");
    Fleet::with(&["dom0-alpha", "dom0-beta"], &Settings { sshd: &sshd })
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn the_peers_key_is_let_in_here_as_well() {
    let fleet = pair_with_home("ROOT/root");
    let (alpha, beta) = (fleet.alpha(), fleet.beta());
    let _own = OwnSsh::new(&fleet);
    beta.write_program("there", &format!("exec {} \"$@\"", beta.command_line()));
    let there = beta.bin.join("there").display().to_string();
    let setup = ["setup", "dom0-beta", "--install", "--program", &there];
    let ran = alpha.xen_migrate(&setup).code(0);
    let line = format!(
        "from=\"127.0.0.1\",restrict,command=\"/usr/local/bin/xen-migrate migrate2 --peer dom0-beta\" {}\n",
        beta.public()
    );
    let keys = || alpha.read("/root/.ssh/authorized_keys");
    assert!(keys().ends_with(&line), "{}\n{ran:?}", keys());
    // Only the path of the executable differs.
    ran.reports(&["Fix (on dom0-beta): xen-migrate setup dom0-alpha"]);
    let works = keys().replace(PROGRAM, &format!("\"{} ", alpha.command_line()));
    alpha.write("/root/.ssh/authorized_keys", &works);
    let ran = alpha.xen_migrate(&setup).code(0);
    assert_eq!((&*ran.err, keys()), ("", works), "{ran:?}");
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn authorized_keys_here_may_be_a_link() {
    let fleet = pair_with_home("ROOT/root");
    let (alpha, beta) = (fleet.alpha(), fleet.beta());
    let _own = OwnSsh::new(&fleet);
    alpha.write("/root/.ssh/managed", "");
    let link = alpha.at("/root/.ssh/authorized_keys");
    std::os::unix::fs::symlink("managed", &link).unwrap();
    beta.write_program("there", &format!("exec {} \"$@\"", beta.command_line()));
    let there = beta.bin.join("there").display().to_string();
    let setup = ["setup", "dom0-beta", "--install", "--program", &there];
    let ran = alpha.xen_migrate(&setup).code(0);
    let keys = alpha.read("/root/.ssh/managed");
    assert!(keys.contains(&beta.public()), "{ran:?}");
    assert!(link.is_symlink());
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn installed_over_roots_own_ssh() {
    // On the peer, ~ is below its root directory.
    let fleet = pair_with_home("ROOT/root");
    let (alpha, beta) = (fleet.alpha(), fleet.beta());
    let _own = OwnSsh::new(&fleet);
    let keys = || beta.read("/root/.ssh/authorized_keys");
    // Some editors leave no newline at the end of the last line.
    let before = keys().trim_end().to_string();
    fs::write(beta.at("/root/.ssh/authorized_keys"), &before).unwrap();

    let ran = alpha.xen_migrate(&["setup", "dom0-beta", "--install"]);
    assert!(ran.out.contains("Key installed on dom0-beta."), "{ran:?}");
    // The executable is missing on the peer, and the message says so.
    let ran = ran.code(4).reports(&[
        "/usr/local/bin/xen-migrate: No such file",
        "Install xen-drbd on dom0-beta",
    ]);
    assert!(
        ran.out.contains("PING from dom0-alpha.example.net ..."),
        "{}",
        ran.out
    );
    let line = format!(
        "from=\"127.0.0.1\",restrict,command=\"/usr/local/bin/xen-migrate migrate2 --peer dom0-alpha\" {}",
        alpha.public()
    );
    assert_eq!(keys(), format!("{before}\n{line}\n"));

    let ran = alpha.xen_migrate(&["setup", "dom0-beta", "--install"]);
    assert!(
        ran.out.contains("Key already installed on dom0-beta."),
        "{ran:?}"
    );
    assert_eq!(keys(), format!("{before}\n{line}\n"), "it was added twice");

    fs::write(
        beta.at("/root/.ssh/authorized_keys"),
        keys().replace(PROGRAM, &format!("\"{} ", beta.command_line())),
    )
    .unwrap();
    // The key is authorized with other options. A second line for the same key would have no
    // effect.
    let there = keys();
    // The key works, so nothing is installed. Only with explicit options is the difference
    // reported.
    let ran = alpha
        .xen_migrate(&["setup", "dom0-beta", "--install"])
        .code(0);
    assert!(
        ran.out.contains("Key already installed on dom0-beta."),
        "{ran:?}"
    );
    let program = "/usr/local/bin/xen-migrate";
    let ran = alpha
        .xen_migrate(&["setup", "dom0-beta", "--install", "--program", program])
        .code(0);
    let ran = ran.reports(&["with other options", &line, &beta.command_line()]);
    assert!(ran.out.ends_with("Success.\n"), "{ran:?}");
    assert_eq!(keys(), there, "a second line for the same key");
    // A key in a comment is not authorized.
    fs::write(
        beta.at("/root/.ssh/authorized_keys"),
        format!(
            "{}# {}\n",
            before_of(&there, &alpha.public()),
            alpha.public()
        ),
    )
    .unwrap();
    let ran = alpha.xen_migrate(&["setup", "dom0-beta", "--install"]);
    assert!(ran.out.contains("Key installed on dom0-beta."), "{ran:?}");
}

/// The lines of a text that do not contain these words.
fn before_of(text: &str, words: &str) -> String {
    text.lines()
        .filter(|line| !line.contains(words))
        .map(|line| format!("{line}\n"))
        .collect()
}

/// The operator's ssh config determines the address of a peer, and the address from which this host
/// connects.
#[test]
#[ignore = "slow, needs root and OpenSSH"]
fn the_address_in_the_line_is_that_of_the_operators_way_there() {
    let fleet = Fleet::pair();
    let alpha = fleet.alpha();
    let own = alpha.read("/root/.ssh/xen-migrate.config");
    let shown = |config: &str, peer: &str| {
        alpha.write("/root/.ssh/xen-migrate.config", config);
        alpha.xen_migrate(&["setup", peer])
    };
    let ran = shown(
        &format!("{own}Host dom0-other\n  HostName 127.0.0.1\n"),
        "dom0-other",
    )
    .code(4);
    assert!(ran.out.contains("from=\"127.0.0.1\",restrict"), "{ran:?}");
    let ran = shown(
        &format!("{own}Host *\n  BindAddress 127.0.0.9\n"),
        "dom0-beta",
    )
    .code(4);
    assert!(ran.out.contains("from=\"127.0.0.9\",restrict"), "{ran:?}");
    let ran = shown(&format!("{own}Host *\n  ProxyJump gate\n"), "dom0-beta").code(1);
    ran.reports(&["through another host", "--from ADDRESS"]);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn installed_where_there_was_nothing() {
    let fleet = pair_with_home("ROOT/home");
    let (alpha, beta) = (fleet.alpha(), fleet.beta());
    let _own = OwnSsh::new(&fleet);
    fs::create_dir(beta.at("/home")).unwrap();
    let ran = alpha.xen_migrate(&["setup", "dom0-beta", "--install"]);
    assert!(ran.out.contains("Key installed on dom0-beta."), "{ran:?}");
    let mode = |path: &str| fs::metadata(beta.at(path)).unwrap().permissions().mode() & 0o7777;
    assert_eq!(
        (mode("/home/.ssh"), mode("/home/.ssh/authorized_keys")),
        (0o700, 0o600)
    );
    assert_eq!(beta.read("/home/.ssh/authorized_keys").lines().count(), 1);

    // The login works, but the file cannot be written.
    fs::remove_dir_all(beta.at("/home")).unwrap();
    fs::write(beta.at("/home"), "a file\n").unwrap();
    let ran = alpha
        .xen_migrate(&["setup", "dom0-beta", "--install"])
        .code(1);
    let ran = ran.reports(&[
        "could not be written to /root/.ssh/authorized_keys",
        "exit 1",
        "Add the line by hand",
    ]);
    assert!(!ran.out.contains("installed"), "{}", ran.out);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn root_cannot_get_there_either() {
    let fleet = pair_with_home("ROOT/root");
    let (alpha, beta) = (fleet.alpha(), fleet.beta());
    let _own = OwnSsh::new(&fleet);
    fs::remove_file(beta.at("/root/.ssh/authorized_keys")).unwrap();
    let ran = alpha
        .xen_migrate(&["setup", "dom0-beta", "--install"])
        .code(4);
    let ran = ran.reports(&[
        "Permission denied",
        "root's own ssh to dom0-beta did not work",
        "xen-migrate setup dom0-beta",
    ]);
    assert!(
        !ran.out.contains("installed") && !ran.out.contains("PING"),
        "{}",
        ran.out
    );
}

/// Root's own key has a passphrase. ssh asks for it on the terminal, although xen-migrate has
/// started it.
#[test]
#[ignore = "needs root and OpenSSH"]
fn a_passphrase_can_be_typed() {
    let fleet = pair_with_home("ROOT/root");
    let (alpha, beta) = (fleet.alpha(), fleet.beta());
    let own = OwnSsh::new(&fleet);
    let ran = run(Command::new("ssh-keygen")
        .args(["-q", "-p", "-P", "", "-N", "open sesame", "-f"])
        .arg(&own.key));
    assert_eq!(ran.code, Some(0), "{ran:?}");

    // script(1) provides the terminal, and `sh` keeps its process group in the foreground as a
    // login shell does.
    let typed = alpha.at("/typed");
    let words = format!(
        "{} --root {} setup dom0-beta --install",
        alpha.program.display(),
        alpha.root.display()
    );
    let mut terminal = Command::new("script")
        .args(["-qefc", &words])
        .arg(&typed)
        .env_clear()
        .env("PATH", format!("{}:{SYSTEM_PATH}", alpha.bin.display()))
        .env("SHELL", "/bin/sh")
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .unwrap();
    let shown = || String::from_utf8_lossy(&fs::read(&typed).unwrap_or_default()).into_owned();
    wait_for("the question for the passphrase", || {
        shown().contains("Enter passphrase").then_some(())
    });
    let mut keyboard = terminal.stdin.take().unwrap();
    keyboard.write_all(b"open sesame\n").unwrap();
    wait_for("the end of setup", || terminal.try_wait().unwrap());
    assert!(
        shown().contains("Key installed on dom0-beta."),
        "{}",
        shown()
    );
    assert_eq!(
        beta.read("/root/.ssh/authorized_keys")
            .matches("--peer dom0-alpha")
            .count(),
        1
    );
}
