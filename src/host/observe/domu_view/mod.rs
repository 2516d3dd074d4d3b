//! Takes the [`DomuView`] of one domU on this host: its domains, config, disks and replicas.
//! Migrations and starts decide by these views, and peers ask for them.
//!
//! [`HostState::view`] begins with a minimal view, and fills in the rest step by step:
//!
//! * `minimal.rs`: what is known without running Xen's or DRBD's tools.
//! * `domains.rs`: what the toolstack tells of each domain, such as its disks.
//! * `replicas.rs`: what DRBD shows of those disks, and who else uses them.
//! * this file: the order of the steps, the config, and the facts about the host.
//!
//! What the tools print is cached in the [`HostState`], so the views of several domUs share it.
//!
//! Two things decide what is left out. One is the [`ViewPurpose`]. The other is
//! `HostState::is_for_many_domus`, which a report on many domUs sets. Its views have no block
//! devices and no data generations.

mod domains;
mod minimal;
mod replicas;

use crate::core::host_facts::asked::IfRequested;
use crate::core::placement::HostRecords;
use crate::core::report::names::{DomuName, ResourceName};
use crate::core::report::stored_note::StoredNote;
use crate::core::report::xen::Toolstack;
use crate::core::view::{Crash, DomuView, ResourceView};
use crate::drbd;
use crate::host::observe::inspect::{HostState, InspectError};
use crate::host::observe::{details, hostname};
use crate::host::start_facts::foreseen_refusal;
use crate::host::store::autostart_files;
use crate::system::{Look, Query};
use crate::xen;

/// What a view is for. Programs that the purpose does not need are not run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ViewPurpose {
    /// Everything is read.
    General,
    /// This process holds the lock of the domU, and migrates it to another host. Then the free
    /// memory of this host does not matter, nor do the block devices, which only a peer needs.
    Sending,
    /// The domU has just arrived, and only its domains and replicas are to be checked. What a start
    /// or a further migration would need is left out: the version of Xen, `xl info`, the config,
    /// the other users of its disks, absent hosts and data generations.
    Arrival,
}

impl HostState {
    /// The view of one domU, with all that `purpose` needs. `known_resources` are the resources
    /// that another host says the domU has.
    pub(crate) fn view(
        &self,
        system: &dyn Look,
        domu: &DomuName,
        known_resources: &[ResourceName],
        purpose: ViewPurpose,
    ) -> Result<DomuView, InspectError> {
        let is_arrival = purpose == ViewPurpose::Arrival;
        let is_sending = purpose == ViewPurpose::Sending;

        let mut view = self.minimal_view(system, domu, known_resources);
        let has_domain = !view.domains.is_empty();
        if is_sending {
            // The holder of the lock is this process itself.
            view.domu_lock_holder = None;
        }
        self.prefetch_in_parallel(system, self.missing_calls(system, has_domain, purpose))?;

        // The domains. Where their UUIDs are read from depends on the version of Xen.
        if !is_arrival {
            view.xen_version = self.xen_version(system);
        }
        self.add_domain_facts(system, purpose, &mut view);
        if is_sending && has_pv_domain(&view) {
            // Only `xl info` says whether a PV guest can be migrated live. This caches its answer
            // for `add_host_facts`.
            self.info(system)?;
        }

        // The config. Its disks count only without a domain, whose own disks may differ from them.
        if !is_arrival {
            let (mut config, disks_of_config) = self.find_config(system, domu);
            if let Some(config) = &mut config
                && config.is_in_boot_folder()
                && !has_domain
            {
                let why = self.why_disks_are_foreign(system, domu, &config.path, &disks_of_config);
                config.has_foreign_disk = why.is_some();
            }
            view.config = IfRequested::Known(config);
            if !has_domain {
                view.disks = IfRequested::Known(disks_of_config);
            }
        }

        // The disks lead to the replicas, which the next two steps need.
        self.add_drbd_facts(system, known_resources, purpose, &mut view);
        self.add_why_not_running(system, domu, &mut view);
        // A migration takes the domU's resources away from any other domU that uses them here. A
        // report on many domUs needs those users even without a domain, to say who has the disks of
        // a stopped domU.
        let may_migrate = has_domain && !is_arrival;
        if may_migrate || self.is_for_many_domus {
            view.resources_used_by_others =
                IfRequested::Known(self.other_users_of_resources(system, domu, &view.replicas));
        }

        self.add_host_facts(system, &mut view);
        view.crash = self.crash_after_last_arrival(system, domu);
        let refusal = foreseen_refusal(system, self, &view);
        view.start_refusal = refusal.as_ref().map(StoredNote::of);
        Ok(view)
    }

    /// A minimal view that also tells whether the domU has crashed after its last arrival here.
    /// Neither Xen's nor DRBD's tools are run for it.
    pub(crate) fn view_of_domains(&self, system: &dyn Look, domu: &DomuName) -> DomuView {
        DomuView {
            crash: self.crash_after_last_arrival(system, domu),
            ..self.minimal_view(system, domu, &[])
        }
    }

    /// Starts the programs that the views of all domUs need, so that they work while the configs
    /// are read. The caller must give up those that are left over: see [`System::start_early`].
    pub(crate) fn start_programs_early(&self, system: &dyn Look) {
        let missing = self.missing_calls(system, true, ViewPurpose::General);
        let fqdn = hostname::call_for_fqdn(system, &self.host);
        let calls = Vec::from_iter([fqdn].into_iter().chain(missing).flatten());
        system.query_early(&calls);
    }

    /// `xl info`, `xl list -l` and `drbdsetup show`, each if a view needs its answer and that is
    /// not cached.
    fn missing_calls(
        &self,
        system: &dyn Look,
        has_domain: bool,
        purpose: ViewPurpose,
    ) -> [Option<Query>; 3] {
        let wants_info = match purpose {
            ViewPurpose::General => self.info.get().is_none(),
            // A sender does not need the free memory. It runs `xl info` here only for the version
            // of Xen, if sysfs does not have that.
            ViewPurpose::Sending => self.info.get().is_none() && xen::version(system).is_none(),
            ViewPurpose::Arrival => false,
        };
        let wants_stored_configs = has_domain
            && purpose != ViewPurpose::Arrival
            && self.lazy.stored_configs.get().is_none();
        // DRBD 8.3 cannot show the options of all resources in one call.
        let wants_options = self.drbd_options.get().is_none() && self.drbd.is_84_or_9();
        [
            wants_info.then(|| xen::argv::info(self.toolstack)),
            wants_stored_configs.then(|| xen::argv::list_long(self.toolstack, None)),
            wants_options.then(drbd::argv::show_all),
        ]
    }

    /// Runs the `wanted` calls of `missing_calls` in parallel, and caches their answers.
    fn prefetch_in_parallel(
        &self,
        system: &dyn Look,
        wanted: [Option<Query>; 3],
    ) -> Result<(), InspectError> {
        let toolstack = self.toolstack;
        let calls = Vec::from_iter(wanted.iter().flatten().cloned());
        let mut answers = system.query_all(&calls, calls.len()).into_iter();
        let [info, configs, options] = wanted.map(|call| call.and_then(|_| answers.next()));
        if let Some(info) = info {
            let _ = self.info.set(xen::parse_info(toolstack, info)?);
        }
        if let Some(configs) = configs {
            let configs = xen::parse_all_stored_configs(toolstack, configs);
            let _ = self.lazy.stored_configs.set(configs.unwrap_or_default());
        }
        if let Some(options) = options {
            let _ = self.drbd_options.set(drbd::parse_show_all(options));
        }
        Ok(())
    }

    /// The version of Xen: from `xl info` if that has run, or else from sysfs. Empty if unknown.
    fn xen_version(&self, system: &dyn Look) -> String {
        match self.info.get() {
            Some(info) => info.xen_version.clone(),
            None => xen::version(system).unwrap_or_default(),
        }
    }

    /// Adds what is known about a domU that does not run here: whether its disks have old data,
    /// whether it is rebooting, and whether it was shut down at home.
    fn add_why_not_running(&self, system: &dyn Look, domu: &DomuName, view: &mut DomuView) {
        let known = self.left_behind(system);
        view.left_behind = known.about(|name| view.any_replica(name).is_some());
        // A command that holds the domU's lock may be changing its disks.
        if view.seems_stopped_everywhere() && view.domu_lock_holder.is_none() {
            // What cannot be read is left for a start to report.
            let disks = self.drbd.disks(system, &self.host);
            let shared = view.shared_replicas.iter();
            let shared = Vec::from_iter(shared.map(|it| &it.replica.resource));
            let known = &view.left_behind.clone().for_domu(domu, &shared);
            let old_data = |it: &ResourceView| disks.old_data(known, &it.replica.resource).ok()?;
            view.old_data = view.all_replicas().filter_map(old_data).collect();
        }
        // A guest that reboots has no running domain for a moment, and must not count as stopped.
        view.is_rebooting = self.toolstack == Toolstack::Xl
            && view.running_domain().is_none()
            && (xen::is_restarting(system, domu.as_str()) || self.has_just_rebooted(system, view));
        // The boot state tells a domU that was shut down from one that has not run since the boot.
        // With a state entry, its domain here may have ended by a migration instead.
        if view.state_entry.is_none()
            && HostRecords::of(view).is_home()
            && view.seems_stopped_everywhere()
        {
            let boot_state = autostart_files::try_boot_state(system);
            view.was_shut_down = boot_state.is_ok_and(|boot_state| boot_state.has_run_here(domu));
        }
    }

    /// Adds what this host offers to a domU, such as bridges, memory and CPUs.
    ///
    /// This does not run `xl info`, and adds its facts only if the answer is cached. For a
    /// `General` view it always is, and for `Sending` at least if the guest is PV. Without it,
    /// `free_memory` stays 0.
    fn add_host_facts(&self, system: &dyn Look, view: &mut DomuView) {
        let mut offers = self
            .lazy
            .offers
            .get_or_init(|| details::offers(system))
            .clone();
        offers.bridges.clone_from(self.bridges(system));
        if let Some(info) = self.info.get() {
            // Xen needs shadow paging to migrate a PV guest live.
            let caps = info.virt_caps.as_ref();
            view.can_live_migrate_pv = caps.map(|caps| caps.iter().any(|c| c == "shadow"));
            view.free_memory = info.free_memory_mib.unwrap_or(0);
            offers.balloon = self.balloon(system, info);
            offers.highest_cpu = info.highest_cpu;
        }
        view.offers = Some(offers);
    }

    /// The crash of the domain that last arrived here by a migration, if the log of its `xl` shows
    /// one.
    fn crash_after_last_arrival(&self, system: &dyn Look, domu: &DomuName) -> Option<Crash> {
        match self.toolstack {
            Toolstack::Xl => xen::crash_after_arrival(system, domu.as_str()),
            Toolstack::Xm => None,
        }
    }
}

/// Whether a domain of the domU is paravirtualized. `add_domain_facts` must have read the types.
fn has_pv_domain(view: &DomuView) -> bool {
    let mut domains = view.domains.iter();
    domains.any(|domain| domain.guest_type.as_deref() == Some("pv"))
}
