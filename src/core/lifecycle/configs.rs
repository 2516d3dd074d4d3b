//! Compares the configs of a domU on two hosts, and decides what brings a peer up to date.
//!
//! A peer has either a *copy*, which the home has sent and may replace, or a file that the operator
//! has put there, which only `check --replace-config` replaces. [`needed_update`] decides what
//! `check --sync` does about either. The functions before it find what a config lacks or how two
//! differ, and those after it word the advice. Each [`DomuView`] stands for one host.

use crate::core::domu_config::settings::describe_differences;
use crate::core::fleet::model::Namesake;
use crate::core::placement::HostRecords;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{ResourceName, join};
use crate::core::report::xen::Toolstack;
use crate::core::storage::{DiskKind, DiskView, writable_disks_only_in};
use crate::core::view::{ConfigView, DomuView, config_disks, has_other_disks_in_copy};
use crate::msg;

/// By how many MiB a domain may differ from its config. `xl list` shows a few MiB more than the
/// config has, for the video memory and the like.
const MEMORY_TOLERANCE_MIB: u64 = 32;

/// How the configs on two hosts differ in meaning. `None`: they do not, or one host has none that
/// can be read.
pub(crate) fn difference(one: &DomuView, other: &DomuView) -> Option<Message> {
    let (first, second) = (readable_config(one)?, readable_config(other)?);
    if first.digest == second.digest {
        return None;
    }
    // The settings are what a config means to the toolstack, so they are compared only between
    // hosts with the same one.
    if one.toolstack == other.toolstack
        && let (Some(first), Some(second)) = (&first.settings, &second.settings)
    {
        let (ours, theirs) = ((&one.host, first), (&other.host, second));
        return (first != second).then(|| describe_differences(ours, theirs));
    }
    // It is only known that the bytes differ.
    Some(msg!(
        "compare {} on {} with {} on {}",
        first.path,
        one.host,
        second.path,
        other.host
    ))
}

fn readable_config(view: &DomuView) -> Option<&ConfigView> {
    view.config
        .found()
        .filter(|config| config.read_error.is_none())
}

/// The DRBD disks of the domU on `source` that the config on `target` does not have. Started from
/// that config it would run without them, or on the older disks that they have replaced.
///
/// An own resource is given by its name, and a disk on a shared resource by its path.
pub(crate) fn missing_disks(source: &DomuView, target: &DomuView) -> Vec<String> {
    // A target has no domain yet, so its `disks` are those of its config.
    let is_on_target = |name: &ResourceName| {
        let mut disks = target.disks.iter();
        disks.any(|disk| disk.resource.as_ref() == Some(name))
    };
    let used = source.disks.iter().filter_map(|d| d.resource.as_ref());
    let mut missing: Vec<String> = used
        .filter(|name| !is_on_target(name))
        .map(ToString::to_string)
        .collect();
    for disk in missing_shared_disks(source, target) {
        missing.push(disk.target.clone());
    }
    missing
}

/// The disks on shared resources that the domU writes to on `source`, and that the config on
/// `target` lacks.
fn missing_shared_disks<'a>(source: &'a DomuView, target: &DomuView) -> Vec<&'a DiskView> {
    let Some(configured) = config_disks(target) else {
        return Vec::new();
    };
    let missing = writable_disks_only_in(source.disks.iter().as_slice(), configured);
    missing
        .filter(|disk| matches!(disk.kind(), DiskKind::Shared(_)))
        .collect()
}

/// What to say of the config in `view`, which does not have these disks.
pub(crate) fn describe_missing_disks(
    view: &DomuView,
    config: &ConfigView,
    missing: &[String],
) -> (Message, Advice) {
    let what = msg!("the config on {} lacks {}", view.host, join(missing, ", "));
    let add = msg!(
        "Give {} on {} the disks that {} is using.",
        config.path,
        view.host,
        view.domu
    );
    (what, Advice::Do(add))
}

/// What the running domU has and its config lacks, so that it is lost at the next start.
///
/// `running` is the host where the domU runs. `with_config` is the host whose config is checked,
/// which may be the same one. `resources` are the DRBD resources in that config.
pub(crate) fn lost_at_next_start(
    running: &DomuView,
    with_config: &DomuView,
    resources: &[ResourceName],
) -> Option<Message> {
    let running_domain = running.running_domain()?;
    let settings = with_config.config.found()?.settings.as_ref()?;
    let missing_shared = missing_shared_disks(running, with_config);
    // A disk outside DRBD may have another path on each host.
    let is_left_out = |disk: &DiskView| {
        config_disks(with_config).is_some_and(|all| all.iter().all(|it| it.vdev != disk.vdev))
    };
    let mut lost = Vec::new();
    for disk in &running.disks {
        if let Some(name) = disk.resource.as_ref().filter(|r| !resources.contains(r)) {
            lost.push(msg!("disk {} ({})", disk.vdev, name));
        } else if missing_shared.contains(&disk) || (disk.is_local() && is_left_out(disk)) {
            lost.push(msg!("disk {} ({})", disk.vdev, disk.target));
        }
    }
    let mut bridges: Vec<&String> = running.bridges_used.iter().collect();
    bridges.retain(|bridge| !settings.may_use_bridge(bridge));
    if !bridges.is_empty() {
        lost.push(msg!("a network card on {}", join(bridges, ", ")));
    }
    let memory = running_domain.domain.memory;
    if let Some(configured) = settings.memory()
        && configured + MEMORY_TOLERANCE_MIB < memory
    {
        lost.push(msg!("{} MiB instead of {}", memory, configured));
    }
    (!lost.is_empty()).then(|| Message::join(lost, ", "))
}

/// What `check --sync` does about the config on a peer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConfigUpdate {
    /// The peer has no config, or a copy that differs from the file here. The config is sent.
    Copy,
    /// The peer has a file of the operator that differs. The config is sent, and waits there for
    /// `check --replace-config`.
    Offer,
    /// The home has no config any more, so the copy must not start the domU either.
    Hide,
}

/// What `check --sync` has to do about the config on `there`. `None`: nothing.
pub(crate) fn needed_update(here: &DomuView, there: &DomuView) -> Option<ConfigUpdate> {
    if Namesake::on_other_host(here, there).is_some() {
        return None;
    }
    // The usual case: `there` has the disks, and either no config or a copy that differs.
    if here.should_send_config_to(there) {
        return Some(ConfigUpdate::Copy);
    }
    // The copy there may be all that shows where the newest data is, so it stays as it is.
    if has_other_disks_in_copy(here, there) {
        return None;
    }
    // Only the home offers or hides a config.
    if !HostRecords::of(here).is_home() {
        return None;
    }
    let config_there = there.config.found()?;
    if here.config.is_known_absent() {
        return may_hide(here, there, config_there).then_some(ConfigUpdate::Hide);
    }
    should_offer(here, there, config_there).then_some(ConfigUpdate::Offer)
}

/// Whether a home that has no config any more may hide the one on `there`. A file of the operator
/// is never hidden. A copy may still be needed while the domU is on that peer, is away, or
/// migrates.
fn may_hide(home: &DomuView, there: &DomuView, config_there: &ConfigView) -> bool {
    config_there.is_copy() && there.domains.is_empty() && home.state_entry.is_none()
}

/// Whether the home offers its config to `there`, whose own differs or cannot be read.
fn should_offer(home: &DomuView, there: &DomuView, config_there: &ConfigView) -> bool {
    // Only a file of the operator is offered, because a copy may be old.
    let Some(original) = readable_config(home).filter(|config| !config.is_copy()) else {
        return false;
    };
    // A config is offered only between `xl` hosts, because `xm` would run the file as a program.
    let both_use_xl = [home.toolstack, there.toolstack] == [Toolstack::Xl; 2];
    let is_wrong_there = config_there.read_error.is_some() || difference(home, there).is_some();
    both_use_xl && is_wrong_there && !has_received(there, original)
}

/// Whether this very config was the last one that was sent to `there`.
fn has_received(there: &DomuView, config: &ConfigView) -> bool {
    let received = there.record.config.as_ref();
    received.is_some_and(|received| received.digest == config.digest)
}

/// The advice to compare the configs, when only the operator knows which disks are the right ones.
pub(crate) fn advice_to_compare_configs() -> Advice {
    Advice::Do(msg!(
        "Compare the two configs, and copy the right one to the other host."
    ))
}

/// The next step to make the configs on two hosts the same, when neither is a copy.
pub(crate) fn advice_for_difference(one: &DomuView, other: &DomuView) -> Advice {
    let (home, peer) = if HostRecords::of(one).is_home() {
        (one, other)
    } else {
        (other, one)
    };
    let is_right = msg!("the config on {} is right", home.host);
    let domu = &home.domu;
    if needed_update(home, peer) == Some(ConfigUpdate::Offer) {
        OwnCommand::CheckSyncDomu(domu)
            .as_fix_if(is_right)
            .on(&home.host)
    } else if readable_config(home).is_some_and(|config| has_received(peer, config)) {
        // The home's config was offered already, and waits on the peer.
        let command = OwnCommand::ReplaceConfig(domu).to_string();
        Advice::If(is_right, command).on(&peer.host)
    } else {
        Advice::Do(msg!("Make its config the same on both hosts."))
    }
}

/// What `there` has missed of the changes here, all of which `check --sync` makes up for.
pub(crate) fn missed_changes(here: &DomuView, there: &DomuView) -> Vec<Message> {
    let mut missed = Vec::new();
    missed.extend(missed_config_change(here, there));
    missed.extend(missed_stop_or_start(here, there));
    missed
}

/// What is wrong with the config on `there`, if `check --sync` mends it.
fn missed_config_change(here: &DomuView, there: &DomuView) -> Option<Message> {
    let host = &there.host;
    match needed_update(here, there)? {
        ConfigUpdate::Copy if there.config.is_known_absent() => {
            Some(msg!("without its config {} cannot start it", host))
        }
        ConfigUpdate::Copy => {
            let how = match readable_config(there) {
                // A copy that differs only in its bytes, and not in meaning, is not reported.
                Some(_) => difference(here, there)?,
                None => msg!("not readable"),
            };
            Some(msg!("the copy of its config is outdated ({})", how))
        }
        ConfigUpdate::Hide => Some(msg!(
            "it has no config here, but {} could start it from a copy",
            host
        )),
        // An offer mends nothing by itself. The file there stays until `check --replace-config`.
        ConfigUpdate::Offer => None,
    }
}

/// Says so if the stop mark of only one of the two hosts keeps the domU off. That matters only if
/// `there` has a config to start it from.
fn missed_stop_or_start(here: &DomuView, there: &DomuView) -> Option<Message> {
    if there.config.found().is_none() || here.is_kept_off() == there.is_kept_off() {
        return None;
    }
    let off_on = if here.is_kept_off() { here } else { there };
    Some(msg!("only {} keeps it off", off_on.host))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::domu_config::CONFIG_COPIES_FOLDER;
    use crate::core::domu_config::settings::settings_of;
    use crate::core::host_facts::asked::IfRequested;
    use crate::core::migration::testing::{disk, pair};
    use crate::core::stored::domu_record::ReceivedConfig;
    use crate::core::stored::state_file::Moment;

    fn config(folder: &str, digest: &str, memory: &str) -> Option<ConfigView> {
        Some(ConfigView {
            path: format!("{folder}/web.cfg"),
            digest: digest.to_string(),
            read_error: None,
            settings: Some(settings_of(&[("memory", memory)])),
            requirements: None,
            rivals: None,
            has_foreign_disk: false,
        })
    }

    /// The home with 1024 MiB in its config, and its peer with this config.
    fn hosts(theirs: Option<ConfigView>) -> (DomuView, DomuView) {
        let (mut here, mut there) = pair();
        here.table_hosts = Some(vec![there.host.clone()]);
        here.config = IfRequested::Known(config("/etc/xen", "a", "1024"));
        (there.table_hosts, there.config) = (None, IfRequested::Known(theirs));
        (here, there)
    }

    #[test]
    fn other_bytes_with_the_same_meaning_are_no_difference() {
        let (here, mut there) = hosts(config("/etc/xen", "b", "1024"));
        assert_eq!(
            (difference(&here, &there), needed_update(&here, &there)),
            (None, None)
        );
        there.config.to_mut().as_mut().unwrap().settings = None;
        assert!(difference(&here, &there).is_some(), "without settings");
    }

    #[test]
    fn an_outdated_copy_is_found_and_replaced() {
        let (here, there) = hosts(config(CONFIG_COPIES_FOLDER, "b", "512"));
        assert_eq!(needed_update(&here, &there), Some(ConfigUpdate::Copy));
        assert_eq!(
            missed_changes(&here, &there)[0].english(),
            "the copy of its config is outdated (memory: 1024 on dom0-a, 512 on dom0-b)"
        );
        let (here, there) = hosts(config(CONFIG_COPIES_FOLDER, "b", "1024"));
        assert_eq!(missed_changes(&here, &there), []);
    }

    #[test]
    fn a_file_of_the_operator_is_offered_the_config_of_the_home_once() {
        let (here, mut there) = hosts(config("/etc/xen", "b", "512"));
        assert_eq!(needed_update(&here, &there), Some(ConfigUpdate::Offer));
        assert_eq!(needed_update(&there, &here), None, "only the home offers");
        there.record.config = Some(ReceivedConfig {
            from: here.host.clone(),
            since: Moment(1),
            digest: "a".to_string(),
        });
        assert_eq!(needed_update(&here, &there), None);
        assert_eq!(
            advice_for_difference(&there, &here).command(),
            Some("xen-migrate check web --replace-config")
        );
    }

    #[test]
    fn only_a_copy_is_hidden_with_the_config_of_the_home() {
        for (folder, hidden) in [
            (CONFIG_COPIES_FOLDER, Some(ConfigUpdate::Hide)),
            ("/etc/xen", None),
        ] {
            let (mut here, there) = hosts(config(folder, "a", "1024"));
            here.config = IfRequested::Known(None);
            assert_eq!(needed_update(&here, &there), hidden);
            here.table_hosts = None;
            assert_eq!(needed_update(&here, &there), None, "not its home");
        }
    }

    #[test]
    fn what_was_added_to_a_running_domu_is_lost_at_its_next_start() {
        let (mut here, _) = hosts(None);
        let resources = ["r0".parse().unwrap()];
        here.bridges_used.to_mut().clear();
        here.domains[0].domain.memory = 1024 + 16;
        assert_eq!(lost_at_next_start(&here, &here, &resources), None);
        here.disks.to_mut().push(disk(Some("r1")));
        here.bridges_used.to_mut().push("br1".to_string());
        here.domains[0].domain.memory = 2048;
        assert_eq!(
            lost_at_next_start(&here, &here, &resources)
                .unwrap()
                .english(),
            "disk xvda (r1), a network card on br1, 2048 MiB instead of 1024"
        );
    }
}
