//! What the guests' verbs share in their work on a config.
//!
//! A config is edited as a text, so that its comments stay. Only the toolstack knows what such a
//! text means, so a verb has a host read its edit with [`try_config`] before it saves it.

use super::decide::hardening::hardened;
use crate::admin::engine::decide::guest::SurveyedGuest;
use crate::admin::engine::failure::refused;
use crate::admin::engine::hosts::AdminHosts;
use crate::admin::engine::order::{AdminAnswer, AdminOrder, GuestOrder, TriedConfig};
use crate::cli::guests::GuestResources;
use crate::core::config::plain_text::FileText;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::CommandResult;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::size::MIB;
use crate::msg;
use crate::system::To;

/// Has a host read a config without starting the guest. The answer has the settings, and what a
/// start would lack on that host.
pub(super) fn try_config(
    hosts: &AdminHosts<'_>,
    host: &HostName,
    domu: &DomuName,
    text: &FileText,
) -> CommandResult<TriedConfig> {
    let order = AdminOrder::Guest(GuestOrder::TryConfig(domu.clone(), text.clone()));
    match hosts.order(host, &order).map_err(refused)? {
        AdminAnswer::Config(tried) => Ok(*tried),
        _ => Err(refused(AdminAnswer::unexpected())),
    }
}

/// The config without an open VNC console, and without a pygrub that has root's rights.
pub(super) fn harden(
    hosts: &AdminHosts<'_>,
    keeper: &HostName,
    domu: &DomuName,
    config: &FileText,
) -> CommandResult<FileText> {
    // The keeper may have a version that tells of no exposures, and this host may have no Xen.
    let has_xl = hosts.survey.hosts[0].takes_lists;
    let reader = if has_xl { hosts.us() } else { keeper };
    let exposures = try_config(hosts, reader, domu, config)?
        .config
        .needs
        .exposures;
    Ok(hardened(config, &exposures))
}

/// The config with the values of `--memory` and `--vcpus`.
pub(super) fn with_resources(mut config: FileText, resources: GuestResources) -> FileText {
    if let Some(memory) = resources.memory {
        let mib = memory.0 / MIB;
        config = config.with_setting("memory", mib.to_string());
        config = with_room_for(config, "maxmem", mib);
    }
    if let Some(vcpus) = resources.vcpus {
        config = config.with_setting("vcpus", vcpus.to_string());
        config = with_room_for(config, "maxvcpus", vcpus.into());
    }
    config
}

/// Raises a ceiling that the config has, since Xen starts no guest above it.
fn with_room_for(config: FileText, ceiling: &str, value: u64) -> FileText {
    match config
        .setting(ceiling)
        .and_then(|it| str::from_utf8(it).ok()?.parse::<u64>().ok())
    {
        Some(present) if present < value => config.with_setting(ceiling, value.to_string()),
        _ => config,
    }
}

/// Tells what a saved config has not changed: the files of other hosts that have a text of their
/// own, and the running guest.
pub(super) fn print_what_is_left(hosts: &AdminHosts<'_>, domu: &DomuName) {
    let context = hosts.context;
    let guest = SurveyedGuest::of(domu, &hosts.survey);
    for note in guest.differing_configs() {
        context.print_with_advice(To::Warning, &msg!("Warning: {}", note.what), &note.advice);
    }
    if guest.runner().is_some() {
        context.out(msg!(
            "That takes effect with: {}",
            OwnCommand::Restart(domu)
        ));
    }
}
