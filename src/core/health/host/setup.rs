//! The checks of one host by itself, which are the same for this host and for each peer.

use crate::core::health::{HostFacts, hotplug};
use crate::core::inventory::{Health, HostProblem, Inventory};
use crate::core::login;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::finding::Finding;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::msg;

/// Reports what is wrong with the host of `inventory`. `health` is the part of its inventory with
/// the further facts that `check` needs.
pub(super) fn check(
    facts: &HostFacts<'_>,
    inventory: &Inventory,
    health: &Health,
    findings: &mut Vec<Finding>,
) {
    let host = &inventory.host;
    check_maintenance(facts, inventory, findings);
    check_services(facts, host, health, findings);
    check_etc_is_writable(facts, host, health, findings);
    check_name_in_drbd_conf(host, health, findings);
    for damaged in &health.damaged_files {
        findings.push(warning_of(facts, host, "damaged", &damaged.problem));
    }
    for problem in &health.carrier_problems {
        findings.push(Finding::warning(host, "carrier", problem.clone()));
    }
    for problem in &health.config_problems {
        let advice = problem
            .advice()
            .map(|it| it.on(host).as_seen_from(&facts.here.host));
        findings.push(Finding::warning(
            host,
            "config",
            Note::new(problem.what.clone(), advice),
        ));
    }
    // The qemu of such a domU belongs to a login session, so a shutdown of the host kills it before
    // the domU can migrate.
    for domu in &health.in_login_session {
        let problem = HostProblem::of_login_session(domu);
        findings.push(warning_of(facts, host, "login", &problem));
    }
    check_one_key_for_each_peer(host, health, findings);
    check_nested_groups(host, health, findings);
    hotplug::check_xendomains(facts, inventory, health, findings);
    hotplug::check_block_drbd(facts, inventory, health, findings);
    // "seen" is the word in `--json` for what the host could not read.
    for error in &inventory.read_errors {
        findings.push(Finding::fault(host, "seen", Message::plain(error)));
    }
}

/// Warns of a host that is in maintenance, because no domU is migrated to it.
fn check_maintenance(facts: &HostFacts<'_>, inventory: &Inventory, findings: &mut Vec<Finding>) {
    let host = &inventory.host;
    if let Some(description) = &inventory.maintenance {
        let command = OwnCommand::EndMaintenance.to_string();
        let end_it = Advice::If(msg!("it is over"), command).on(host);
        let advice = end_it.as_seen_from(&facts.here.host);
        let note = Note::new(Message::plain(description), [advice]);
        findings.push(Finding::warning(host, "maintenance", note));
    }
}

/// Checks how DRBD is started and its module is set up, and that `xen-drbd-auto` has not crashed.
fn check_services(
    facts: &HostFacts<'_>,
    host: &HostName,
    health: &Health,
    findings: &mut Vec<Finding>,
) {
    let fix = |command: &str| facts.fix_on(host, command.to_string());
    let mut warn = |check: &'static str, what: Message, advice: Advice| {
        findings.push(Finding::warning(host, check, Note::new(what, [advice])));
    };
    if health.waits_at_boot {
        let what = msg!("at boot, DRBD waits without limit for its peer");
        let advice = Advice::Do(msg!(
            "Add wfc-timeout 60; to the startup section of drbd.conf."
        ));
        warn("boot", what, advice);
    }
    if health.drbd_disabled {
        let what = msg!("DRBD is not started at boot, so no domU on it is");
        warn("boot", what, fix("systemctl enable drbd"));
    }
    if health.disable_sendpage == Some(false) {
        let what = msg!("a lost link can block disks (disable_sendpage)");
        let now = "echo 1 > /sys/module/drbd/parameters/disable_sendpage";
        let boot = "echo 'options drbd disable_sendpage=1' >> /etc/modprobe.d/drbd.conf";
        warn("sendpage", what, fix(&format!("{boot}; {now}")));
    }
    if let Some(helper) = &health.foreign_helper {
        let what = msg!(
            "DRBD does not ask xen-drbd before it overwrites a disk (usermode_helper={})",
            helper
        );
        let mut command = "xen-drbd add-drbd-helper".to_string();
        // The installer replaces no helper that the operator has chosen.
        if !helper.ends_with("/drbdadm") && !helper.ends_with("/drbd-helper") {
            command.insert_str(
                0,
                "printf /sbin/drbdadm >/sys/module/drbd/parameters/usermode_helper; ",
            );
        }
        let advice = Advice::Do(msg!(
            "Remove any other usermode_helper from /etc/modprobe.d on {}, then run there: {}",
            host,
            command
        ));
        warn("helper", what, advice);
    }
    if health.daemon_died {
        let what = msg!("xen-drbd-auto has crashed, a domU is still waiting");
        let advice = fix(&OwnCommand::Autostart("start").to_string());
        warn("daemon", what, advice);
    }
}

/// Checks that the state file, which is in `/etc/xen`, can be written.
fn check_etc_is_writable(
    facts: &HostFacts<'_>,
    host: &HostName,
    health: &Health,
    findings: &mut Vec<Finding>,
) {
    if health.is_etc_xen_read_only {
        let what = msg!("/etc is read-only, so no migration can be recorded");
        let advice = facts.fix_on(host, "mount -o remount,rw /".to_string());
        findings.push(Finding::fault(host, "read-only", Note::new(what, [advice])));
    }
    if health.is_etc_xen_full {
        let what = msg!("/etc has no space left, so no migration can be recorded");
        let advice = facts.see_on(host, "df -h /etc/xen".to_string());
        findings.push(Finding::fault(host, "full", Note::new(what, [advice])));
    }
}

/// Reports a drbd.conf that names only other hosts, as it does after the host was renamed.
fn check_name_in_drbd_conf(host: &HostName, health: &Health, findings: &mut Vec<Finding>) {
    // The list is empty if drbd.conf has any resource for the host.
    let names = health.hosts_named_instead.join(", ");
    if !names.is_empty() {
        let what = msg!("drbd.conf does not have this host, only {}", names);
        let advice = Advice::Do(msg!(
            "Replace its old name by {} everywhere in drbd.conf, on all hosts.",
            host
        ));
        findings.push(Finding::fault(host, "renamed", Note::new(what, [advice])));
    }
}

/// Warns of the peers that have several migration keys in the host's `authorized_keys`.
fn check_one_key_for_each_peer(host: &HostName, health: &Health, findings: &mut Vec<Finding>) {
    for peer in &health.peers_with_several_keys {
        let what = msg!("accepts more than one migration key of {}", peer);
        let advice = Advice::Do(msg!(
            "Delete the line of the old {} from {} on {}.",
            peer,
            login::AUTHORIZED_KEYS,
            host
        ));
        findings.push(Finding::warning(host, "key", Note::new(what, [advice])));
    }
}

fn check_nested_groups(host: &HostName, health: &Health, findings: &mut Vec<Finding>) {
    for nested in &health.nested_groups {
        let what = msg!(
            "its LVM sees the guest's volume group {} in DRBD {}, and blocks that disk if it activates the group",
            nested.group,
            nested.resource
        );
        let pattern = format!("\"r|^{}$|\"", nested.device);
        let advice = Advice::Do(msg!(
            "Add {} to global_filter in /etc/lvm/lvm.conf, on all hosts of that disk.",
            pattern
        ));
        findings.push(Finding::warning(host, "lvm", Note::new(what, [advice])));
    }
}

/// A problem of `status` as a warning of `check`.
fn warning_of(
    facts: &HostFacts<'_>,
    host: &HostName,
    check: &'static str,
    problem: &HostProblem,
) -> Finding {
    let advice = match problem.advice() {
        Some(advice) => advice.on(host).as_seen_from(&facts.here.host),
        None => OwnCommand::StatusOfFleet.as_see(),
    };
    Finding::warning(host, check, Note::new(problem.what.clone(), [advice]))
}
