//! `setup ALL` on a chain of three hosts, and what its keys allow.

use super::dom0::{Dom0, Fleet, Settings, keygen};
use super::hostile::xen_that_only_answers;
use super::setup::OwnSsh;

const KEYS: &str = "/root/.ssh/authorized_keys";
const KNOWN_HOSTS: &str = "/root/.ssh/known_hosts";

/// Only dom0-alpha has root's ssh, and knows any host key. Its table names only dom0-beta. Returns
/// the path by which each host runs its own xen-migrate.
fn chain() -> (Fleet, OwnSsh, String) {
    let settings = Settings {
        sshd: "SetEnv HOME=ROOT",
    };
    let fleet = Fleet::with(&["dom0-alpha", "dom0-beta", "dom0-gamma"], &settings);
    let own_ssh = OwnSsh::new(&fleet);
    let mut script = "case $HOME in\n".to_string();
    for (dom0, entry) in fleet
        .dom0s
        .iter()
        .zip(["web dom0-beta", "db dom0-gamma", ""])
    {
        xen_that_only_answers(dom0);
        dom0.write_program("drbdadm", "echo '<config></config>'");
        dom0.write("/etc/xen/migrate-tab.txt", entry);
        if dom0.name != "dom0-alpha" {
            dom0.write(KNOWN_HOSTS, "");
        }
        script += &format!("*/{}/*) exec {} \"$@\";;\n", dom0.name, dom0.command_line());
    }
    fleet
        .alpha()
        .write_program("everywhere", &(script + "esac"));
    let program = fleet.alpha().bin.join("everywhere").display().to_string();
    (fleet, own_ssh, program)
}

fn set_up(alpha: &Dom0, program: &str) -> super::dom0::Ran {
    alpha.xen_migrate(&["setup", "ALL", "--install", "--program", program])
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn every_host_reaches_every_other_and_a_second_run_changes_nothing() {
    let (fleet, _own_ssh, program) = chain();
    let (alpha, gamma) = (fleet.alpha(), &fleet.dom0s[2]);
    // gamma claims a key that root on alpha has never accepted.
    keygen(&gamma.at("/etc/ssh/ssh_host_other_key"), "unaccepted");
    let unaccepted = gamma.read("/etc/ssh/ssh_host_other_key.pub");

    set_up(alpha, &program).code(0);
    for from in &fleet.dom0s {
        for to in fleet.dom0s.iter().filter(|to| to.name != from.name) {
            from.xen_migrate(&["ping", &to.name]).code(0);
        }
        assert!(
            !from
                .read(KNOWN_HOSTS)
                .contains(unaccepted.split(' ').nth(1).unwrap())
        );
    }

    let files = || {
        Vec::from_iter(
            fleet
                .dom0s
                .iter()
                .map(|it| it.read(KEYS) + &it.read(KNOWN_HOSTS)),
        )
    };
    let before = files();
    set_up(alpha, &program).code(0);
    assert_eq!(files(), before);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn only_a_line_with_the_option_takes_commands() {
    let (fleet, _own_ssh, program) = chain();
    let (alpha, gamma) = (fleet.alpha(), &fleet.dom0s[2]);
    set_up(alpha, &program).code(0);
    let ask = |words: &str| {
        let command = format!(r#"{{"id":1,"words":[{words}],"user":"eve","is_french":false}}"#);
        let digits: String = command.bytes().map(|byte| format!("{byte:02x}")).collect();
        let request = format!("xen-migrate/1 from=dom0-gamma run {digits}");
        super::dom0::run(&mut gamma.ssh(&[], alpha, &[&request]))
    };

    ask(r#""history","web""#)
        .code(0)
        .reports(&["No history of web on dom0-alpha"]);
    ask(r#""history","web","--path=/tmp""#)
        .code(3)
        .reports(&["on the host itself"]);

    alpha.write(KEYS, &alpha.read(KEYS).replace(" --fleet", ""));
    ask(r#""history","web""#)
        .code(3)
        .reports(&["may not run commands"]);
    gamma.xen_migrate(&["ping", "dom0-alpha"]).code(0);
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn the_printed_lines_are_those_that_are_installed() {
    let (fleet, _own_ssh, program) = chain();
    let (alpha, gamma) = (fleet.alpha(), &fleet.dom0s[2]);
    let before = gamma.read(KEYS);
    let printed = alpha.xen_migrate(&["setup", "ALL", "--print", "--program", &program]);
    assert_eq!(gamma.read(KEYS), before);

    set_up(alpha, &program).code(0);
    let (_, lines) = printed
        .out
        .split_once(&format!("# dom0-gamma:{KEYS}\n"))
        .unwrap();
    assert_eq!(lines.matches(" --fleet").count(), 2);
    assert!(gamma.read(KEYS).ends_with(lines));
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn a_replaced_host_key_is_no_longer_trusted() {
    let (fleet, _own_ssh, program) = chain();
    let (alpha, gamma) = (fleet.alpha(), &fleet.dom0s[2]);
    set_up(alpha, &program).code(0);
    keygen(&gamma.at("/root/old"), "old");
    let (old, known) = (gamma.read("/root/old.pub"), gamma.read(KNOWN_HOSTS));
    let name = known.split(' ').next().unwrap();
    gamma.write(KNOWN_HOSTS, &format!("{known}{name} {old}"));

    set_up(alpha, &program).code(0);
    assert!(
        !gamma
            .read(KNOWN_HOSTS)
            .contains(old.split(' ').nth(1).unwrap())
    );
}

#[test]
#[ignore = "needs root and OpenSSH"]
fn an_old_address_is_mended_and_a_pattern_of_the_operator_is_explained() {
    let (fleet, _own_ssh, program) = chain();
    let (alpha, gamma) = (fleet.alpha(), &fleet.dom0s[2]);
    set_up(alpha, &program).code(0);
    let keys = gamma.read(KEYS);
    let (from, _) = keys
        .lines()
        .last()
        .unwrap()
        .split_once(",restrict")
        .unwrap();

    gamma.write(KEYS, &keys.replace(from, "from=\"192.0.2.99\""));
    set_up(alpha, &program).code(0);

    gamma.write(KEYS, &keys.replace(from, "from=\"192.0.2.*\""));
    set_up(alpha, &program)
        .code(6)
        .reports(&["its from= must have"]);
}
