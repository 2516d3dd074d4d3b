//! `xen-migrate ping`: its answer, and its error messages.

use super::dom0::{Fleet, Ran, SINGLE_OPTIONS, Settings, keygen, run};
use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;
use std::thread;
use std::time::Duration;

#[test]
#[ignore = "needs root and OpenSSH"]
fn there_and_back_word_for_word() {
    let fleet = Fleet::pair();
    fleet.exchange_keys();
    let (alpha, beta) = (fleet.alpha(), fleet.beta());
    let told = |from: &str, to: &str| Ran {
        code: Some(0),
        out: format!(
            "PING from {from}.example.net ...\nPONG from {to}.example.net ...\nSuccess.\n"
        ),
        err: String::new(),
    };
    assert_eq!(
        alpha.xen_migrate(&["ping", "dom0-beta"]),
        told("dom0-alpha", "dom0-beta")
    );
    assert_eq!(
        beta.xen_migrate(&["ping", "dom0-alpha"]),
        told("dom0-beta", "dom0-alpha")
    );

    // Older lines in authorized_keys have single options and no `--peer`, so the peer is known by
    // its address. `migrate2` can also be called by its own name.
    let migrate2 = beta.program.with_file_name("migrate2");
    std::os::unix::fs::symlink(&beta.program, &migrate2).unwrap();
    let alone = beta
        .forced_command(None)
        .replace("xen-migrate ", "migrate2 ")
        .replace(" migrate2", "");
    assert!(alone.starts_with(migrate2.to_str().unwrap()), "{alone}");
    for command in [beta.forced_command(None), alone] {
        beta.authorise_only(&format!(
            "from=\"127.0.0.1\",{SINGLE_OPTIONS},command=\"{command}\" {}",
            alpha.public()
        ));
        assert_eq!(
            alpha.xen_migrate(&["ping", "dom0-beta"]),
            told("dom0-alpha", "dom0-beta"),
            "{command}"
        );
    }
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn an_sshd_that_has_no_room_is_asked_again() {
    let settings = Settings {
        sshd: "MaxStartups 1:100:1",
    };
    let fleet = Fleet::with(&["dom0-alpha", "dom0-beta"], &settings);
    fleet.exchange_keys();
    // A connection without a login occupies the only free place.
    let held = TcpStream::connect(("127.0.0.1", fleet.beta().port())).unwrap();
    let freed = thread::spawn(move || {
        thread::sleep(Duration::from_secs(2));
        drop(held);
    });
    let ran = fleet.alpha().xen_migrate(&["ping", "dom0-beta"]).code(0);
    assert_eq!(ran.err, "");
    freed.join().unwrap();
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn an_sshd_without_a_common_algorithm_is_told() {
    let settings = Settings {
        sshd: "KexAlgorithms diffie-hellman-group1-sha1",
    };
    let fleet = Fleet::with(&["dom0-alpha", "dom0-beta"], &settings);
    fleet.exchange_keys();
    let ran = fleet.alpha().xen_migrate(&["ping", "dom0-beta"]).code(4);
    ran.reports(&[
        "cannot connect to dom0-beta: Unable to negotiate with 127.0.0.1",
        "  KexAlgorithms +diffie-hellman-group1-sha1\\n'",
    ]);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn nobody_is_let_in_who_is_not_meant() {
    let fleet = Fleet::pair();
    let (alpha, beta) = (fleet.alpha(), fleet.beta());
    let ping = || alpha.xen_migrate(&["ping", "dom0-beta"]);

    let ran = ping().code(4).reports(&[
        "there is no migration key /root/.ssh/xen-migrate-dom0-alpha",
        "xen-migrate setup ALL --install",
    ]);
    assert_eq!(ran.out, "PING from dom0-alpha.example.net ...\n");

    alpha.make_key();
    beta.make_key();
    let refused = [
        "Permission denied (publickey)",
        "Fix: xen-migrate setup ALL --install",
    ];
    let ran = ping().code(4).reports(&refused);
    assert_eq!(ran.out, "PING from dom0-alpha.example.net ...\n");

    beta.authorise_only(&beta.line_for(alpha).replace("127.0.0.1", "192.0.2.1"));
    ping().code(4).reports(&refused);

    // A directory that others may write to.
    beta.authorise_only(&beta.line_for(alpha));
    let open = |mode| {
        fs::set_permissions(beta.at("/root/.ssh"), fs::Permissions::from_mode(mode)).unwrap()
    };
    open(0o777);
    if beta
        .read("/etc/ssh/sshd_config")
        .contains("StrictModes yes")
    {
        ping().code(4).reports(&refused);
    }
    open(0o700);

    // The same line with correct permissions.
    ping().code(0);

    // The key is bound to another host.
    beta.authorise_only(
        &beta
            .line_for(alpha)
            .replace("--peer dom0-alpha", "--peer dom0-gamma"),
    );
    let ran = ping().code(3).reports(&[
        "dom0-beta refused",
        "belongs to dom0-gamma",
        "this key belongs to dom0-gamma",
        "authorized_keys",
    ]);
    assert!(!ran.out.contains("PONG"), "{}", ran.out);

    // An older line, and an address that does not belong to the name.
    beta.write_program("getent", "echo '192.0.2.7       STREAM dom0-alpha'");
    beta.authorise_only(&beta.line_for(alpha).replace(" --peer dom0-alpha", ""));
    ping().code(3).reports(&[
        "comes from 127.0.0.1",
        "not an address of dom0-alpha",
        "migrate2 --peer dom0-alpha",
    ]);
    beta.write_program("getent", "exit 2");
    ping()
        .code(3)
        .reports(&["dom0-alpha has no address here", "getent ahosts dom0-alpha"]);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn a_key_that_ssh_does_not_use() {
    let fleet = Fleet::pair();
    fleet.exchange_keys();
    let alpha = fleet.alpha();
    let key = alpha.at(&alpha.key());
    let mode = |mode| fs::set_permissions(&key, fs::Permissions::from_mode(mode)).unwrap();

    mode(0o644);
    alpha
        .xen_migrate(&["ping", "dom0-beta"])
        .code(4)
        .reports(&["chmod 600 /root/.ssh/xen-migrate-dom0-alpha"]);
    mode(0o600);
    alpha.xen_migrate(&["ping", "dom0-beta"]).code(0);

    // The key has a passphrase.
    let ran = run(Command::new("ssh-keygen")
        .args(["-q", "-p", "-P", "", "-N", "secret", "-f"])
        .arg(&key));
    assert_eq!(ran.code, Some(0), "{ran:?}");
    alpha.xen_migrate(&["ping", "dom0-beta"]).code(4).reports(&[
        "passphrase",
        "ssh-keygen -p -f /root/.ssh/xen-migrate-dom0-alpha",
    ]);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn a_host_that_is_not_the_one_we_know() {
    let fleet = Fleet::pair();
    fleet.exchange_keys();
    let (alpha, beta) = (fleet.alpha(), fleet.beta());
    let known = alpha.read("/root/.ssh/known_hosts");

    alpha.write("/root/.ssh/known_hosts", "");
    let ran = alpha.xen_migrate(&["ping", "dom0-beta"]).code(4);
    let ran = ran.reports(&[
        "Host key verification failed",
        "fingerprint",
        "root@dom0-beta",
    ]);
    assert!(
        !ran.err.contains("changed") && !ran.err.contains("ssh-keygen -R"),
        "{}",
        ran.err
    );
    assert_eq!(
        alpha.read("/root/.ssh/known_hosts"),
        "",
        "a host key was taken without a person"
    );

    keygen(&alpha.at("/other"), "other");
    alpha.write(
        "/root/.ssh/known_hosts",
        &format!("dom0-beta {}", alpha.read("/other.pub")),
    );
    let ran = alpha.xen_migrate(&["ping", "dom0-beta"]).code(4);
    ran.reports(&[
        "has changed",
        "known_hosts:1",
        "ssh-keygen",
        "-R 'dom0-beta'",
        "installed anew",
    ]);

    alpha.write("/root/.ssh/known_hosts", &known);
    alpha.xen_migrate(&["ping", "dom0-beta"]).code(0);

    // The key was offered to the right server only.
    let log = beta.sshd_log();
    assert_eq!(log.matches("Accepted publickey").count(), 1, "{log}");
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn nobody_answers() {
    let mut fleet = Fleet::pair();
    fleet.exchange_keys();
    fleet.dom0s[1].stop_sshd();
    let ran = fleet
        .alpha()
        .xen_migrate(&["ping", "dom0-beta"])
        .code(4)
        .reports(&["Connection refused", "dom0-beta"]);
    assert!(
        !ran.err.contains("xen-migrate ping"),
        "ping advises to ping: {}",
        ran.err
    );

    let ran = fleet
        .alpha()
        .xen_migrate(&["ping", "nosuchhost.invalid"])
        .code(4);
    ran.reports(&[
        "nosuchhost.invalid is unreachable",
        "Add nosuchhost.invalid to DNS",
    ]);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn the_other_end_answers_something_else() {
    let fleet = Fleet::pair();
    fleet.exchange_keys();
    let (alpha, beta) = (fleet.alpha(), fleet.beta());
    let line = beta.line_for(alpha);
    let ping_with = |forced: &str| {
        beta.authorise_only(&format!("restrict,command=\"{forced}\" {}", alpha.public()));
        alpha.xen_migrate(&["ping", "dom0-beta"])
    };
    let ours = beta.forced_command(Some("dom0-alpha"));

    // A .bashrc that prints a greeting.
    let ran = ping_with(&format!("echo Welcome to beta; {ours}"))
        .code(4)
        .reports(&["Welcome to beta", ".bashrc", "dom0-beta"]);
    assert!(!ran.out.contains("Success"), "{}", ran.out);
    // On standard error it does no harm.
    ping_with(&format!("echo Welcome to beta >&2; {ours}")).code(0);
    // Control characters of a peer do not reach the terminal.
    let ran = ping_with("printf '\\\\033[2Jboo\\\\007\\\\r\\\\n'; exit 1")
        .code(4)
        .reports(&["boo"]);
    assert!(
        !ran.err.chars().any(|c| c.is_control() && c != '\n'),
        "{:?}",
        ran.err
    );

    // Without a forced command, or with a missing program, a shell takes the request for a command.
    for line in [
        format!("restrict {}", alpha.public()),
        line.replace("xen-migrate --root", "not-there --root"),
    ] {
        beta.authorise_only(&line);
        let ran = alpha.xen_migrate(&["ping", "dom0-beta"]).code(4);
        ran.reports(&[
            "No such file or directory",
            "exit 127",
            "Install xen-drbd on dom0-beta",
        ]);
    }
    // Another program in `command=`, and one that dies.
    ping_with("/bin/true")
        .code(4)
        .reports(&["answered", "xen-migrate setup dom0-beta"]);
    ping_with("kill -9 $$")
        .code(4)
        .reports(&["dom0-beta", "stopped answering"]);
    // A valid answer to another request.
    ping_with("echo 'xen-migrate/1 {\\\"ended\\\":0}'")
        .code(4)
        .reports(&["does not understand"]);

    // Newer versions.
    for other in ["2", "17"] {
        let stub = format!(
            "echo 'xen-migrate/{other} {{\\\"refused\\\":\\\"the request speaks xen-migrate/1\\\"}}'; exit 3"
        );
        ping_with(&stub).code(4).reports(&[
            &format!("unsupported version of xen-drbd (protocol {other})"),
            "upgrade dom0-alpha",
        ]);
    }
    // The answer to a client with another version.
    beta.authorise_only(&line);
    let ran = run(&mut alpha.ssh(&["-T"], beta, &["xen-migrate/2 from=dom0-alpha ping"])).code(3);
    assert!(
        ran.out
            .contains("{\"refused\":\"the request speaks xen-migrate/2"),
        "{}",
        ran.out
    );

    // The name resolves to a third host, and to this host.
    beta.write_program("hostname", "echo dom0-gamma");
    let ran = alpha.xen_migrate(&["ping", "dom0-beta"]).code(3).reports(&[
        "dom0-beta",
        "it is dom0-gamma",
        "getent hosts dom0-beta",
    ]);
    assert!(!ran.out.contains("Success"), "{}", ran.out);
    beta.write_program("hostname", "echo dom0-alpha");
    alpha
        .xen_migrate(&["ping", "dom0-beta"])
        .code(3)
        .reports(&["leads to this host"]);
    // The full name or an address of the right host.
    beta.write_program(
        "hostname",
        "case \"$1\" in -f) echo dom0-beta.example.net;; *) echo dom0-beta;; esac",
    );
    let config = alpha
        .read("/root/.ssh/xen-migrate.config")
        .replace("Host dom0-beta\n", "Host dom0-beta* 127.0.0.1\n");
    alpha.write("/root/.ssh/xen-migrate.config", &config);
    alpha
        .xen_migrate(&["ping", "dom0-beta.example.net"])
        .code(0);
    alpha.xen_migrate(&["ping", "127.0.0.1"]).code(0);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn a_person_with_the_key_is_told_what_it_is_for() {
    let fleet = Fleet::pair();
    fleet.exchange_keys();
    let (alpha, beta) = (fleet.alpha(), fleet.beta());
    for line in [
        beta.line_for(alpha),
        beta.line_for(alpha).replace("restrict", SINGLE_OPTIONS),
    ] {
        beta.authorise_only(&line);
        let polite = [
            "there is no request",
            "this key runs `xen-migrate migrate2` only",
        ];
        let ran = run(&mut alpha.ssh(&["-T"], beta, &[]))
            .code(3)
            .reports(&polite);
        assert_eq!(ran.out, "", "an answer without a request");
        // A terminal is refused.
        let ran = run(&mut alpha.ssh(&["-tt"], beta, &[]));
        assert_eq!(ran.code, Some(255), "{ran:?}");
        ran.reports(&["PTY allocation request failed"]);
        // So are sftp and port forwarding.
        run(&mut alpha.ssh(&["-T", "-s"], beta, &["sftp"])).code(3);
        let forward = format!("localhost:{}", beta.port());
        let ran = run(&mut alpha.ssh(
            &["-T", "-o", "ExitOnForwardFailure=yes", "-W", &forward],
            beta,
            &[],
        ));
        assert_ne!(ran.code, Some(0), "a port was forwarded: {ran:?}");
        assert!(!ran.out.contains("SSH-2.0"), "{ran:?}");
    }
}
