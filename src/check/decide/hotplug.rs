//! The part of `check` that examines two things that can start or stop a domU behind our back.
//!
//! * `block-drbd` is the hotplug script that promotes and attaches `drbd:` disks. Ours refuses an
//!   unsafe start. The one of drbd-utils, which the messages call the old one, does not.
//! * xendomains is Xen's service that starts domUs at boot, and saves or stops them at shutdown.

use crate::check::decide::{CheckedHost, Findings};
use crate::core::inventory::xendomains::{NoShutdownReason, SAVE_SETTING, clear_setting};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{ResourceName, join};
use crate::core::storage::Promoter;
use crate::core::view::DomuView;
use crate::msg;

/// Checks `block-drbd` on a host on which a domU has a `drbd:` disk.
pub(super) fn check_block_drbd(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let (host, health) = (dom0.host, dom0.health);
    let users = Vec::from_iter(health.views.iter().filter(|it| has_script_disk(it)));
    if users.is_empty() {
        return;
    }
    let fix = dom0.fix(OwnCommand::ReplaceBlockDrbd);
    if !health.block_drbd {
        let what = msg!(
            "/etc/xen/scripts/block-drbd is missing, {} cannot start",
            join(users.iter().map(|view| &view.domu), ", ")
        );
        findings.fault(host, "block-drbd", what, [fix]);
    } else if health.block_drbd_is_ours == Some(false) {
        for what in risks_of_old_script(&users) {
            findings.warn(host, "block-drbd", what, [fix.clone()]);
        }
    }
}

fn has_script_disk(view: &DomuView) -> bool {
    attached_by_script(view).next().is_some()
}

/// The resources of the domU's `drbd:` disks, which `block-drbd` attaches.
fn attached_by_script(view: &DomuView) -> impl Iterator<Item = &ResourceName> {
    let disks = view
        .disks
        .iter()
        .filter(|disk| disk.promoter == Promoter::HotplugScript);
    disks.filter_map(|disk| disk.resource.as_ref())
}

/// What can go wrong with the `block-drbd` of drbd-utils. It promotes whenever DRBD lets it, and
/// demotes at each reboot, so the risks depend on drbd.conf.
fn risks_of_old_script(users: &[&DomuView]) -> Vec<Message> {
    let (mut stay_down, mut run_twice) = (Vec::new(), Vec::new());
    for view in users {
        let replicas = attached_by_script(view).filter_map(|name| view.replica(name));
        let options: Vec<_> = replicas
            .map(|resource| &resource.configured.options)
            .collect();
        // A reboot promotes again, which fencing refuses while a peer is down.
        if options
            .iter()
            .any(|options| options.fencing.prevents_lone_promotion())
        {
            stay_down.push(&view.domu);
        }
        // A second start succeeds if every disk allows two Primaries, or can be promoted while the
        // link is down.
        if options
            .iter()
            .all(|options| options.two_primaries || !options.fencing.prevents_lone_promotion())
        {
            run_twice.push(&view.domu);
        }
    }
    let mut risks = Vec::new();
    if !stay_down.is_empty() {
        risks.push(msg!(
            "with the old block-drbd, {} cannot reboot while a peer is down",
            join(stay_down, ", ")
        ));
    }
    if !run_twice.is_empty() {
        risks.push(msg!(
            "with the old block-drbd, xl create can start {} a second time",
            join(run_twice, ", ")
        ));
    }
    risks
}

/// Warns if xendomains saves domUs, starts those on DRBD, or does not shut them down.
pub(super) fn check_xendomains(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let xendomains = &dom0.health.xendomains;
    if let Some(file) = &xendomains.saving_set_in {
        let what = msg!("xendomains saves domUs at shutdown; restoring one can ruin its disks");
        let fix = clear_setting(SAVE_SETTING, file);
        findings.warn(dom0.host, "xendomains", what, [fix]);
    }
    // Do not advise to enable xendomains while it would save or start domUs. That has a warning of
    // its own.
    let would_harm = xendomains.saving_set_in.is_some() || !xendomains.starts.is_empty();
    if let Some(why) = &xendomains.no_shutdown
        && !(would_harm && matches!(why, NoShutdownReason::Disabled(_)))
    {
        let (what, advice) = why.describe();
        findings.warn(dom0.host, "xendomains", what, [dom0.advice(advice)]);
    }
    warn_of_starts_at_boot(dom0, findings);
}

/// Warns of each domU on DRBD that xendomains starts at boot.
fn warn_of_starts_at_boot(dom0: &CheckedHost<'_>, findings: &mut Findings) {
    let (host, health) = (dom0.host, dom0.health);
    for config in dom0.inventory.configs.iter().filter(|it| it.is_on_drbd()) {
        // `starts` has each domU that xendomains starts, with the way to prevent that.
        let Some(fix) = health.xendomains.starts.get(&config.domu) else {
            continue;
        };
        let domu = &config.domu;
        let has_script = health.view_of(domu).is_some_and(has_script_disk);
        // Our script refuses an unsafe start, but xendomains does not try again later.
        let what = if has_script && health.block_drbd_is_ours == Some(true) {
            msg!("xendomains does not start {} if a peer boots later", domu)
        } else {
            msg!(
                "xendomains starts {} at boot, even if a peer is running it",
                domu
            )
        };

        // `auto` is the name of this check in `--json`.
        findings.warn(host, "auto", what, [dom0.advice(fix.advice())]);
    }
}
