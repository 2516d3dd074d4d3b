//! Collects what this host knows about a domU, and has it decided.

use crate::cli::xen_drbd_auto::StartOptions;
use crate::core::autostart::diary::Diary;
use crate::core::names::DomuName;
use crate::core::snapshot::copy_name;
use crate::core::start::{Decision, DomuFacts, decide};
use crate::core::xen::Domain;
use crate::host::observe::inspect::HostState;
use crate::host::store::autostart_files::PlannedStart;
use crate::host::store::domu_lock;
use crate::system::{Holder, System};

/// The process that migrates, receives or starts the domU.
pub(crate) fn worker(system: &dyn System, domu: &DomuName) -> Option<Holder> {
    system
        .lock_holder(&domu_lock::lock_name(domu))
        .or_else(|| system.lock_holder(&domu_lock::receive_lock_name(domu)))
}

/// The options of the last `start` for all domUs, as far as decisions depend on them.
pub(crate) fn saved_options(diary: &Diary) -> StartOptions {
    StartOptions {
        trust_quorum: diary.trust_quorum,
        ..StartOptions::default()
    }
}

/// Decides about one domU. `busy` is another process that works on it.
pub(crate) fn decision(
    host_state: &HostState,
    planned: &PlannedStart,
    diary: &Diary,
    busy: Option<Holder>,
) -> Decision {
    decision_with(host_state, planned, diary, saved_options(diary), busy)
}

/// The same with the options of a single start.
pub(crate) fn decision_with(
    host_state: &HostState,
    planned: &PlannedStart,
    diary: &Diary,
    options: StartOptions,
    busy: Option<Holder>,
) -> Decision {
    decide(&DomuFacts {
        domu: &planned.domu,
        disks: &planned.disks,
        copies: copies(host_state, &planned.domu),
        row: host_state.status_file.row(&planned.domu),
        replicas: &host_state.drbd.replicas,
        ours: &diary.guarded_for(&planned.domu),
        configured: &host_state.drbd.files.resources,
        trust_quorum: options.trust_quorum,
        peers_are_outdated: options.peers_are_outdated,
        busy,
        unseen: &host_state.drbd.unseen,
    })
}

pub(crate) fn copies<'a>(host_state: &'a HostState, domu: &DomuName) -> Vec<&'a Domain> {
    host_state
        .domains
        .iter()
        .filter(|d| copy_name(domu, &d.name).is_some())
        .collect()
}
