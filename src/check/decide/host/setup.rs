//! The checks of one host by itself, which are the same for this host and for each peer.

use crate::check::decide::{CheckedHost, Findings, hotplug};
use crate::core::inventory::{Health, HostProblem, ProblemKind};
use crate::core::login;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::msg;

/// Reports what is wrong with a host.
pub(super) fn check(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let (host, health, us) = (dom0.host, dom0.health, dom0.us);
    // No domU is migrated to a host that is in maintenance.
    if let Some(description) = &dom0.inventory.maintenance {
        let end_it = dom0.advice(OwnCommand::EndMaintenance.as_fix_if(msg!("it is over")));
        findings.warn(host, "maintenance", Message::plain(description), [end_it]);
    }
    check_services(dom0, findings);
    check_etc_is_writable(dom0, findings);
    check_name_in_drbd_conf(host, health, findings);
    for problem in &dom0.inventory.problems {
        if problem.kind == ProblemKind::RecordLost {
            findings.warn_of(problem, "failover", host, us);
        }
    }
    for damaged in &health.damaged_files {
        findings.warn_of(&damaged.problem, "damaged", host, us);
    }
    for problem in &health.carrier_problems {
        findings.warn(host, "carrier", problem.clone(), []);
    }
    for problem in &health.config_problems {
        findings.warn_of(problem, "config", host, us);
    }
    // The qemu of such a domU belongs to a login session, so a shutdown of the host kills it before
    // the domU can migrate.
    for domu in &health.in_login_session {
        findings.warn_of(&HostProblem::of_login_session(domu), "login", host, us);
    }
    check_one_key_for_each_peer(host, health, findings);
    check_nested_groups(host, health, findings);
    hotplug::check_xendomains(dom0, findings);
    hotplug::check_block_drbd(dom0, findings);
    // "seen" is the word in `--json` for what the host could not read.
    for error in &dom0.inventory.read_errors {
        findings.fault(host, "seen", Message::plain(error), []);
    }
}

/// Checks how DRBD is started and its module is set up, and that `xen-drbd-auto` has not crashed.
fn check_services(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let (host, health) = (dom0.host, dom0.health);
    if health.waits_at_boot {
        let what = msg!("at boot, DRBD waits without limit for its peer");
        let advice = Advice::Do(msg!(
            "Add wfc-timeout 60; to the startup section of drbd.conf."
        ));
        findings.warn(host, "boot", what, [advice]);
    }
    if health.drbd_disabled {
        let what = msg!("DRBD is not started at boot, so no domU on it is");
        findings.warn(host, "boot", what, [dom0.fix("systemctl enable drbd")]);
    }
    if health.disable_sendpage == Some(false) {
        let what = msg!("a lost link can block disks (disable_sendpage)");
        let now = "echo 1 > /sys/module/drbd/parameters/disable_sendpage";
        let boot = "echo 'options drbd disable_sendpage=1' >> /etc/modprobe.d/drbd.conf";
        findings.warn(host, "sendpage", what, [dom0.fix(format!("{boot}; {now}"))]);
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
        findings.warn(host, "helper", what, [advice]);
    }
    if health.daemon_died {
        let what = msg!("xen-drbd-auto has crashed, a domU is still waiting");
        let advice = dom0.fix(OwnCommand::Autostart("start"));
        findings.warn(host, "daemon", what, [advice]);
    }
}

/// Checks that the state file, which is in `/etc/xen`, can be written.
fn check_etc_is_writable(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let (host, health) = (dom0.host, dom0.health);
    if health.is_etc_xen_read_only {
        let what = msg!("/etc is read-only, so no migration can be recorded");
        let advice = dom0.fix("mount -o remount,rw /");
        findings.fault(host, "read-only", what, [advice]);
    }
    if health.is_etc_xen_full {
        let what = msg!("/etc has no space left, so no migration can be recorded");
        let advice = dom0.advice(Advice::See("df -h /etc/xen".to_string()));
        findings.fault(host, "full", what, [advice]);
    }
}

/// Reports a drbd.conf that names only other hosts, as it does after the host was renamed.
fn check_name_in_drbd_conf(host: &HostName, health: &Health, findings: &mut Findings) {
    // The list is empty if drbd.conf has any resource for the host.
    let names = health.hosts_named_instead.join(", ");
    if !names.is_empty() {
        let what = msg!("drbd.conf does not have this host, only {}", names);
        let advice = Advice::Do(msg!(
            "Replace its old name by {} everywhere in drbd.conf, on all hosts.",
            host
        ));
        findings.fault(host, "renamed", what, [advice]);
    }
}

/// Warns of the peers that have several migration keys in the host's `authorized_keys`.
fn check_one_key_for_each_peer(host: &HostName, health: &Health, findings: &mut Findings) {
    for peer in &health.peers_with_several_keys {
        let what = msg!("accepts more than one migration key of {}", peer);
        let advice = Advice::Do(msg!(
            "Delete the line of the old {} from {} on {}.",
            peer,
            login::AUTHORIZED_KEYS,
            host
        ));
        findings.warn(host, "key", what, [advice]);
    }
}

fn check_nested_groups(host: &HostName, health: &Health, findings: &mut Findings) {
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
        findings.warn(host, "lvm", what, [advice]);
    }
}
