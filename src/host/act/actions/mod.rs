//! Carries out one [`Action`] of a migration or a recovery on this host, and checks that it has
//! worked.
//!
//! Every action can be repeated: if it is done already, it succeeds.
//!
//! [`perform_action`] chooses the function for an action, from one of these modules:
//!
//! * [`entries`]: the domU's entry in the state file.
//! * [`resources`]: the options and the role of a DRBD resource.
//! * [`connections`]: its connections to other hosts.
//! * [`domains`]: Xen's domains, and the process that receives one.

mod attempts;
mod domains;
mod entries;
mod resources;

pub(crate) use domains::{destroy, end_receiving};
pub(super) use resources::read_replica;
pub(crate) use resources::{demote, promote, restore_configured_options};

use crate::core::action::Action;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::xen::Toolstack;
use crate::core::snapshot::ResourceSnapshot;
use crate::host::act::connections;
use crate::host::context::Context;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::state_file;
use crate::system::System;
use crate::xen;
use resources::WantedOptions;

/// The migration that an action belongs to, and what the caller has already read of DRBD.
///
/// `drbd` and `replicas` only save time. An action reads by itself what it is not given.
#[derive(Debug, Clone)]
pub(crate) struct ActionContext {
    pub domu: DomuName,
    /// The other end of the migration.
    pub partner: HostName,
    /// The value of `--toolstack`.
    pub toolstack: Option<Toolstack>,
    /// drbd.conf and the resources in the kernel, from the caller's last inspection of this host.
    pub drbd: Option<DrbdState>,
    /// The domU's resources on this host with their options, from the same inspection.
    ///
    /// If the peer has changed `allow-two-primaries` since then, DRBD has passed that on to this
    /// host. The caller has made the same change in these snapshots, without reading them again.
    pub replicas: Vec<ResourceSnapshot>,
}

/// Does an action, except `SendDomu`, which `migration/transfer` does.
pub(crate) fn perform_action(
    system: &dyn System,
    context: &ActionContext,
    action: &Action,
) -> Result<(), Message> {
    let domu = &context.domu;
    match action {
        // The state file.
        Action::WriteStateEntry(entry) => entries::write(system, entry)?,
        Action::RemoveStateEntry => state_file::remove_entry(system, domu)?,
        Action::ExpectIncoming {
            resources_to_restore,
            home,
        } => entries::expect_incoming(system, context, resources_to_restore, home)?,
        Action::RecordArrival => entries::record_arrival(system, context)?,
        Action::EndArrivalOrVisit => entries::end_arrival_or_visit(system, domu)?,

        // DRBD's options and roles.
        Action::AllowTwoPrimaries(resource) => {
            let wanted = WantedOptions::TwoPrimariesWith(&context.partner);
            resources::change_options(system, Some(context), resource, wanted)?;
            // A third host that came back while two are Primary would go StandAlone and stay so.
            // So it is kept away until `RestoreOptions`.
            connections::disconnect_absent_thirds(system, context, resource)?;
        }
        Action::RestoreOptions(resource) => {
            resources::change_options(system, Some(context), resource, WantedOptions::DrbdConf)?;
            connections::reconnect_thirds(system, context, resource)?;
            entries::record_restored_options(system, domu, resource)?;
        }
        Action::Promote(resource) => promote(system, resource)?,
        Action::Demote(resource) => demote(system, resource)?,

        // DRBD's connections.
        Action::DisconnectThirdHosts(resource) => {
            // This is for a cold move, and fails if a third host has come back meanwhile.
            connections::disconnect_thirds_and_verify(system, context, resource)?
        }
        Action::Connect(resource) => connections::connect_all(system, context, resource)?,
        Action::ConnectTo(resource, host) => {
            connections::connect_to(system, context, resource, host)?
        }
        Action::TakeDataOf(resource, host) => {
            connections::take_data_of(system, context, resource, host)?
        }
        Action::Resync(resource, host) => connections::resync(system, resource, host)?,

        // Xen's domains.
        Action::StopReceiver => end_receiving(system, domu)?,
        Action::Destroy { name_kind, id } => {
            let toolstack = xen::detect_toolstack(system, context.toolstack)?;
            destroy(system, toolstack, *id, &name_kind.name_for(domu))?;
        }
        Action::AdoptIncoming { id } => domains::adopt_incoming(system, context, *id)?,
        Action::Resume { name_kind, id } => {
            domains::resume(system, domu, *id, &name_kind.name_for(domu))?
        }
        Action::Unpause { id } => domains::unpause(system, context, *id)?,
        Action::SendDomu(_) => {
            let why = "xl migrate copies the memory, no single step does";
            return Err(Message::plain(why));
        }
    }
    Ok(())
}

/// Does one action on this host, for the move to or from `peer`.
pub(crate) fn act(
    context: Context<'_>,
    domu: &DomuName,
    peer: &HostName,
    action: &Action,
) -> Result<(), Message> {
    // Nothing is known of DRBD here, so the action reads what it needs.
    let action_context = ActionContext {
        domu: domu.clone(),
        partner: peer.clone(),
        toolstack: context.toolstack,
        drbd: None,
        replicas: vec![],
    };
    perform_action(context.system, &action_context, action)
}
