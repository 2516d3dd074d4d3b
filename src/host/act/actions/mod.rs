//! Carries out one [`Action`] of a migration or a recovery on this host, and checks that it has
//! worked.
//!
//! Every action can be repeated: if it is done already, it succeeds.
//!
//! [`ActionContext::perform`] chooses the method for an action, from one of these modules:
//!
//! * [`entries`]: the domU's entry in the state file.
//! * [`resources`]: the options and the role of a DRBD resource.
//! * [`super::connections`]: its connections to other hosts.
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
use crate::core::view::ResourceView;
use crate::host::context::Context;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::state_file;
use crate::system::System;
use crate::xen;
use resources::WantedOptions;

/// The migration that an action belongs to, and what the caller has already read of DRBD.
///
/// `drbd` and `replicas` only save time. An action reads by itself what it is not given.
pub(crate) struct ActionContext<'a> {
    pub system: &'a dyn System,
    pub domu: &'a DomuName,
    /// The other end of the migration.
    pub partner: &'a HostName,
    /// The value of `--toolstack`.
    pub toolstack: Option<Toolstack>,
    /// drbd.conf and the resources in the kernel, from the caller's last inspection of this host.
    pub drbd: Option<DrbdState>,
    /// The domU's resources on this host with their options, from the same inspection.
    ///
    /// If the peer has changed `allow-two-primaries` since then, DRBD has passed that on to this
    /// host. The caller has made the same change in these views, without reading them again.
    pub replicas: Vec<ResourceView>,
}

impl<'a> ActionContext<'a> {
    /// For a caller that knows nothing of DRBD.
    pub(crate) fn new(context: Context<'a>, domu: &'a DomuName, partner: &'a HostName) -> Self {
        ActionContext {
            system: context.system,
            domu,
            partner,
            toolstack: context.toolstack,
            drbd: None,
            replicas: Vec::new(),
        }
    }

    /// Does an action, except `SendDomu`, which `migration/transfer` does.
    pub(crate) fn perform(&self, action: &Action) -> Result<(), Message> {
        let (system, domu) = (self.system, self.domu);
        match action {
            // The state file.
            Action::WriteStateEntry(entry) => {
                state_file::update(system, |file| entries::set_keeping_time(file, entry))?
            }
            Action::RemoveStateEntry => state_file::remove_entry(system, domu)?,
            Action::ExpectIncoming {
                resources_to_restore,
                home,
            } => self.expect_incoming(resources_to_restore, home)?,
            Action::RecordArrival => self.record_arrival()?,
            Action::EndArrivalOrVisit => self.end_arrival_or_visit()?,

            // DRBD's options and roles.
            Action::AllowTwoPrimaries(resource) => {
                let wanted = WantedOptions::TwoPrimariesWith(self.partner);
                resources::change_options(system, Some(self), resource, wanted)?;
                // A third host that came back while two are Primary would go StandAlone and stay
                // so. So it is kept away until `RestoreOptions`.
                self.disconnect_absent_thirds(resource)?;
            }
            Action::RestoreOptions(resource) => {
                resources::change_options(system, Some(self), resource, WantedOptions::DrbdConf)?;
                self.reconnect_thirds(resource)?;
                self.record_restored_options(resource)?;
            }
            Action::Promote(resource) => promote(system, resource)?,
            Action::Demote(resource) => demote(system, resource)?,

            // DRBD's connections.
            Action::DisconnectThirdHosts(resource) => {
                self.disconnect_thirds_and_verify(resource)?
            }
            Action::Connect(resource) => self.connect_all(resource)?,
            Action::ConnectTo(resource, host) => self.connect_to(resource, host)?,
            Action::TakeDataOf(resource, host) => self.take_data_of(resource, host)?,
            Action::Resync(resource, host) => self.resync(resource, host)?,

            // Xen's domains.
            Action::StopReceiver => end_receiving(system, domu)?,
            Action::Destroy { name_kind, id } => {
                let toolstack = xen::detect_toolstack(system, self.toolstack)?;
                destroy(system, toolstack, *id, &name_kind.name_for(domu))?;
            }
            Action::AdoptIncoming { id } => self.adopt_incoming(*id)?,
            Action::Resume { name_kind, id } => self.resume(*id, &name_kind.name_for(domu))?,
            Action::Unpause { id } => self.unpause(*id)?,
            Action::SendDomu(_) => {
                let why = "xl migrate copies the memory, no single step does";
                return Err(Message::plain(why));
            }
        }
        Ok(())
    }
}

/// Does one action on this host, for the move to or from `peer`.
pub(crate) fn act(
    context: Context<'_>,
    domu: &DomuName,
    peer: &HostName,
    action: &Action,
) -> Result<(), Message> {
    ActionContext::new(context, domu, peer).perform(action)
}
