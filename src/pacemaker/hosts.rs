//! The resource agent `ocf:xen-drbd:hosts`, which runs on every host of our cluster and has no domU.
//!
//! It only starts [`after_fence`] in the background, keeps this host's attributes in the cluster up to
//! date, and watches the [`fencer`] and the [`units`]. None of that can make an action fail:
//! Pacemaker would answer a failure by a restart, and in the end by a fence.

use super::{OcfExit, after_fence, fencer, old_data, quorum, stalled_writes, units};
use crate::core::cluster::attributes::{FAILED_OVER, UNPROTECTED, unprotected_value};
use crate::core::cluster::maintenance::END_IF_DUE;
use crate::core::cluster::qdevice::HEURISTIC;
use crate::core::cluster::status::{ClusterStatus, NodeState};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::stored::state_file::Moment;
use crate::host::act::{cluster_attributes, stalls};
use crate::host::context::Context;
use crate::host::observe::inspect::DrbdState;
use crate::host::observe::{cluster_drbd, cluster_status, hostname};
use crate::host::peers::{before_joining, roles};
use crate::host::store::fences;
use crate::msg;
use crate::pacemaker::maintenance;
use crate::power;
use crate::system::{System, To};

const META_DATA: &str = include_str!("hosts-meta-data.xml");

/// The action under which the switches are asked, in the background. Pacemaker never asks for it.
const ASK_SWITCHES: &str = "ask-switches";

/// Runs an action of the agent, and returns the exit code.
pub(crate) fn run(context: Context<'_>, action: &str) -> i32 {
    let system = context.system;
    let result = match action {
        "meta-data" => {
            context.console.say(To::Machine, META_DATA.trim_end());
            Ok(())
        }
        "validate-all" => Ok(()),
        "start" => {
            if let Err(why) = fences::set_watching(system, true) {
                let text = format!("ocf-exit-reason:{}", why.english());
                context.console.say(To::Err, &text);
                return OcfExit::Failed as i32;
            }
            fencer::allow_restart(system).and(monitor(context))
        }
        "stop" => {
            quorum::wait_while_cut_off(system);
            fences::set_watching(system, false)
        }
        END_IF_DUE => maintenance::end_if_due(context),
        HEURISTIC => return quorum::should_survive(system) as i32,
        "monitor" if !fences::is_watching(system) => return OcfExit::NotRunning as i32,
        "monitor" => monitor(context),
        // A fence stops the resource on its host, so this comes at once.
        "notify" if is_after_stop(context) => spawn(context, after_fence::ACTION),
        "notify" => Ok(()),
        after_fence::ACTION => after_fence::run(context),
        ASK_SWITCHES => power::checks::ask_due(system),
        _ => return OcfExit::NoSuchAction as i32,
    };
    if let Err(why) = result {
        system.log(&format!("hosts {action}: {}", why.english()));
    }
    OcfExit::Success as i32
}

/// Runs an action of this agent in the background.
pub(super) fn spawn(context: Context<'_>, action: &str) -> Result<(), Message> {
    let mut argv = vec!["hosts".to_string(), action.to_string()];
    argv.extend(context.common_options());
    let spawned = context.system.spawn_daemon(&argv);
    spawned.map_err(|why| Message::plain(why.to_string()))
}

fn is_after_stop(context: Context<'_>) -> bool {
    let variable = |name: &str| context.environment.ocf.get(name).map(String::as_str);
    variable("OCF_RESKEY_CRM_meta_notify_type") == Some("post")
        && variable("OCF_RESKEY_CRM_meta_notify_operation") == Some("stop")
}

fn monitor(context: Context<'_>) -> Result<(), Message> {
    let system = context.system;
    let us = hostname::host(system)?;
    let mut kept = units::keep_up(system);
    let status = cluster_status::status(system).ok_or_else(|| msg!("Pacemaker does not answer"))?;
    let others_fenced = status.nodes.iter().any(|it| it.was_fenced && it.name != us);
    let drbd = cluster_drbd::read(system, &us);
    kept = kept.and(stalled_writes::keep_conf(system, &drbd));
    roles::record_without_domains(system, &drbd);
    let stalls = stalls::abandoned(system, &drbd);
    if after_fence::is_running(system) {
        // That process may be busy for minutes with an earlier death.
        if stalls.iter().any(|it| it.waits_only_for_dead(&status, &[])) {
            spawn(context, after_fence::ACTION)?;
        }
    } else if others_fenced || !stalls.is_empty() {
        spawn(context, after_fence::ACTION)?;
    } else {
        fences::save(system, &[])?;
    }

    for node in &status.nodes {
        if node.state != NodeState::Unclean {
            let _ = fences::failed_fence(&node.name).remove(system);
        }
    }
    if power::checks::is_any_due(system, &us, &status)
        && let Err(why) = spawn(context, ASK_SWITCHES)
    {
        system.log(&format!("hosts {ASK_SWITCHES}: {}", why.english()));
    }

    let recorded = update_attributes(system, &us, &drbd, &status);
    // Last, because the end of a fence needs the fencer.
    recorded.and(fencer::restart_if_needed(context)).and(kept)
}

/// Brings what the cluster has recorded of this host up to date.
fn update_attributes(
    system: &dyn System,
    us: &HostName,
    drbd: &DrbdState,
    status: &ClusterStatus,
) -> Result<(), Message> {
    let Some(own_node) = status.node(us) else {
        return Ok(());
    };
    let attributes = cluster_status::attributes(system)?;
    if own_node.was_fenced || attributes.find(us, FAILED_OVER).is_some() {
        cluster_attributes::end_fence(system, &own_node.name)?;
    }
    // They were meant for the death from which this host is back, which may have had no fence.
    if !fences::has_joined_since_boot(system) && !attributes.excepted_domus(us).is_empty() {
        cluster_attributes::set_excepted(system, &own_node.name, &[])?;
    }
    if !own_node.has_pending_fence && !before_joining::may_fence_be_hidden(system, us, status) {
        fences::set_joined(system)?;
    }

    // The end of a fence removes these too, but the host may never have been fenced.
    for node in status.nodes.iter().filter(|node| node.has_vote()) {
        if attributes.has_old_exceptions(&node.name, Moment::from(system.now())) {
            cluster_attributes::set_excepted(system, &node.name, &[])?;
        }
    }

    // A look that has failed says nothing against what was seen before.
    drbd.check_was_read()?;
    let unprotected = cluster_status::unprotected_to_record(system, us, drbd, &attributes);
    let unprotected = unprotected_value(&unprotected);
    let recorded = attributes.find(us, UNPROTECTED);
    if recorded.is_none_or(|recorded| recorded.value != unprotected) {
        cluster_attributes::set_attribute(system, &own_node.name, UNPROTECTED, &unprotected)?;
    }
    old_data::record_peers_left_behind(system, us, drbd, status, &attributes)?;
    if attributes.old_data_attributes().is_empty() {
        return Ok(());
    }
    old_data::remove_obsolete_attributes(system)
}
