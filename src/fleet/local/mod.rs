//! Gathers what this host shows of its domUs, for `status` here and for the requests of other
//! hosts.
//!
//! [`LocalStatus`] is this host's inventory with a view of each *listed* domU: those that the
//! command has named, or else all that `status` shows by itself.
//!
//! * [`domus`] decides which domUs those are, and which domains xen-drbd does not manage.
//! * [`host_problems`] and [`stray_replicas`] find the problems that belong to no listed domU.
//! * [`answer`] puts it all into one inventory, for the commands that ask several hosts.

pub(crate) mod answer;
mod domus;
mod host_problems;
mod stray_replicas;

pub(super) use answer::full_inventory_after;
pub(crate) use answer::{full_inventory, inventory_for_failover, inventory_for_peer};
pub(crate) use domus::{known_domus, unmanaged_domains};

use crate::core::domu_config::BOOT_FOLDER;
use crate::core::fleet::model::{Domu, Fleet};
use crate::core::inventory::{InventoryScope, UnmanagedDomain};
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, join};
use crate::core::stored::former_replica::FormerReplica;
use crate::core::stored::state_file::MigrationState;
use crate::core::view::DomuView;
use crate::drbd::get_gi::ReadAhead;
use crate::fleet::own_inventory;
use crate::host::context::Context;
use crate::host::observe::inspect::{HostState, InspectError, ViewPurpose};
use crate::host::old_copies;
use crate::host::remember::inspect_host;
use crate::msg;
use crate::system::System;
use domus::default_listed_domus;
use std::rc::Rc;
use std::time::Duration;

/// This host as a fleet whose other hosts were not asked.
pub(crate) struct LocalStatus {
    pub host_state: HostState,
    pub fleet: Fleet,
    /// The domUs that were inspected.
    listed: Vec<DomuName>,
    /// The replicas that have moved away while this host was dead. They are not in the inventory.
    old_copies: Vec<FormerReplica>,
}

impl LocalStatus {
    /// Inspects this host and the `named` domUs, or all that `status` lists if there are no names.
    /// It waits a moment for a migration that is about to begin or to end.
    pub(crate) fn inspect(
        context: Context<'_>,
        named: &[DomuName],
    ) -> Result<LocalStatus, InspectError> {
        inspect_when_settled(context, |host_state| {
            let has_guests = host_state.domains.iter().any(|domain| domain.id != 0);
            if named.is_empty() && has_guests {
                host_state.start_programs_early(context.system);
            }
            let status = LocalStatus::from_host_state(context, host_state, named);
            context.system.start_early(&[]);
            status
        })
    }

    /// Like `inspect`, from a [`HostState`] that was read before, and so without waiting.
    pub(crate) fn from_host_state(
        context: Context<'_>,
        host_state: HostState,
        named: &[DomuName],
    ) -> Result<LocalStatus, InspectError> {
        let host_state = host_state.prefetch_for_many_domus(context.system);
        let listed = if named.is_empty() {
            default_listed_domus(context, &host_state)
        } else {
            named.to_vec()
        };
        let scope = InventoryScope::default();
        let mut status = LocalStatus::without_views(context, host_state, listed, &scope)?;
        let views_taken = status.add_views(context.system);
        if named.is_empty() {
            status.add_unmanaged_domains(context.system);
        }
        views_taken.map(|()| status)
    }

    /// Takes the inventory of what is in `scope`.
    fn without_views(
        context: Context<'_>,
        mut host_state: HostState,
        mut listed: Vec<DomuName>,
        scope: &InventoryScope,
    ) -> Result<LocalStatus, InspectError> {
        let drbd = &mut host_state.drbd;
        if scope.domus.is_empty() && drbd.replicas.len() > 1 {
            drbd.metadata = Rc::new(ReadAhead::of(&drbd.conf.resources, &drbd.replicas));
        }
        let mut inventory = own_inventory::from_host_state(context, host_state.clone(), scope)?;
        let old_copies = old_copies::all(context.system, &host_state.host, &host_state.drbd);
        let gone = inventory.drop_old_copies(&old_copies);
        listed.retain(|domu| !gone.contains(domu));
        // On a shared resource DRBD's roles do not show who uses a disk, so the users are listed.
        if host_state.has_shared_guests(context.system) {
            inventory.disk_users = host_state.disk_users(context.system).to_vec();
        }
        Ok(LocalStatus {
            host_state,
            fleet: Fleet::local(inventory),
            listed,
            old_copies,
        })
    }

    /// Adds a view of each listed domU. If one fails, the others are still taken, and the first
    /// error is returned.
    fn add_views(&mut self, system: &dyn System) -> Result<(), InspectError> {
        let mut first_error = None;
        for domu in &self.listed {
            match full_view(system, &self.host_state, domu) {
                Ok(view) => self.fleet.here.views.push(view),
                Err(why) => first_error = first_error.or(Some(why)),
            }
        }
        first_error.map_or(Ok(()), Err)
    }

    /// Adds to the inventory the domains that xen-drbd does not manage, and why.
    fn add_unmanaged_domains(&mut self, system: &dyn System) {
        let here = &mut self.fleet.here;
        here.unmanaged_domains = unmanaged_domains(system, &self.host_state, &self.listed);
        // A listed domU can be unmanaged too, whatever the table says: its disks may lie on DRBD in
        // such a way that only one host at a time can use them.
        for view in &here.views {
            if let Some(why) = view.why_tied_to_this_host() {
                let name = view.domu.to_string();
                here.unmanaged_domains.push(UnmanagedDomain { name, why });
            }
        }
    }

    /// Adds what the rehearsal of another host's death needs to know of this one.
    pub(crate) fn add_capacity(&mut self, system: &dyn System) {
        let here = &mut self.fleet.here;
        here.capacity = Some(self.host_state.capacity(system, here));
    }

    pub(crate) fn domus(&self) -> Vec<Domu<'_>> {
        self.fleet.domus_named(&self.listed)
    }

    /// If there is no domU to list, as on the first day, this note names the configs in the boot
    /// folder whose domUs have no domain here and have not moved elsewhere.
    pub(crate) fn note_of_idle_boot_configs(&self, system: &dyn System) -> Option<Note> {
        if !self.listed.is_empty() {
            return None;
        }
        let configs = self.fleet.here.configs.iter().filter(|it| it.is_for_boot());
        let mut domus: Vec<&DomuName> = configs.map(|config| &config.domu).collect();
        domus.retain(|domu| {
            !self.host_state.has_domain(domu) && !self.host_state.has_moved_elsewhere(system, domu)
        });
        if domus.is_empty() {
            return None;
        }
        let what = msg!(
            "In {}, but not running here and without an entry: {}",
            BOOT_FOLDER,
            join(domus, ", ")
        );
        Some(Note::new(what, [OwnCommand::ProposeEntries.as_see()]))
    }

    /// Whether this host has anything under the domU's name, so that it is no typing error.
    pub(crate) fn knows(&self, domu: &Domu<'_>) -> bool {
        let here = domu.here();
        // More than an entry is a domain, a state entry, a config or a disk.
        here.table_hosts.is_some()
            || here.has_more_than_table_entry()
            || self.host_state.table.faulty_line(&domu.name).is_some()
    }
}

/// Takes a full view of a domU, with no other resources than those that this host finds for it.
fn full_view(
    system: &dyn System,
    host_state: &HostState,
    domu: &DomuName,
) -> Result<DomuView, InspectError> {
    host_state.view(system, domu, &[], ViewPurpose::General)
}

/// Inspects this host, and repeats that for up to three seconds while a domU is `arriving` and no
/// process works on it. That would look like an interrupted migration, but is normal for a moment:
/// between the announcement of a migration and its memory, and between its end and the source's
/// last request.
fn inspect_when_settled(
    context: Context<'_>,
    status_of: impl Fn(HostState) -> Result<LocalStatus, InspectError>,
) -> Result<LocalStatus, InspectError> {
    let looks_interrupted = |view: &DomuView| {
        let state = view.state_entry.as_ref().map(|entry| entry.state);
        state == Some(MigrationState::Arriving) && view.active_lock_holder().is_none()
    };
    let is_unsettled = |it: &LocalStatus| it.fleet.here.views.iter().any(looks_interrupted);
    let poll = context.poll(Duration::from_secs(3), Duration::from_secs(1));
    poll.wait_until(
        || status_of(inspect_host(context)?),
        |status| !status.as_ref().is_ok_and(is_unsettled),
    )
}
