//! The one rule of consent. A failover starts a domU on old or doubtful data, or on a disk outside
//! DRBD, only if the operator has accepted that for this domU. Naming it is no such consent.

use super::disks::{is_connected_to_all, is_newest};
use super::{FailoverFacts, LocalFacts};
use crate::core::fleet::failover::AskedFor;
use crate::core::fleet::model::{DiskOnHost, DomuOnHost};
use crate::core::replication::absent_host::NewerData;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::start::{DiskDoubt, Permit};
use crate::msg;

/// Why the start needs consent. Empty if it needs none.
pub(super) fn reasons(facts: &FailoverFacts<'_>, permit: &Permit) -> Vec<Message> {
    let (domu, local) = (facts.domu, facts.local);
    let mut reasons = Vec::new();
    for name in disks_that_may_be_old(domu.here(), local) {
        reasons.push(msg!("the data of DRBD {} here may be old", name));
    }
    if domu.is_kept_off() && domu.here().may_lack_its_shutdown() {
        reasons.push(msg!(
            "its shutdown may not have been replicated to this host"
        ));
    }
    let could_start_on = |host| domu.on(host).is_some_and(DomuOnHost::can_start);
    for doubt in permit.doubts() {
        let needs_consent = match doubt {
            // Without that host, there is no better replica than this one.
            DiskDoubt::Unverified(_, writer) => could_start_on(writer),
            DiskDoubt::UnknownWriter(..) => domu.here().disks.iter().all(is_connected_to_all),
            // The answer of that host has settled it.
            DiskDoubt::UnlistedDisk(..) => false,
            _ => true,
        };
        if needs_consent {
            reasons.push(doubt.describe());
        }
    }
    if !local.gives_up_failed_disks {
        for (name, host) in failed_disks_that_may_be_newer(facts) {
            reasons.push(msg!(
                "the failed disk of DRBD {} on {} may have newer data",
                name,
                host
            ));
        }
    }
    reasons
}

pub(super) fn disks_that_may_be_old<'a>(
    here: &DomuOnHost<'a>,
    local: &LocalFacts,
) -> Vec<&'a ResourceName> {
    // A shared disk is Primary, so only a doubt of the gate can show its age.
    let own = here
        .disks
        .iter()
        .filter(|it| local.disks.contains(it.name()));
    own.filter(|disk| !is_newest(disk, local))
        .map(DiskOnHost::name)
        .collect()
}

/// The failed disks of living hosts that DRBD could not compare with the ones here.
fn failed_disks_that_may_be_newer<'a>(
    facts: &FailoverFacts<'a>,
) -> Vec<(&'a ResourceName, &'a HostName)> {
    let (domu, here) = (facts.domu, facts.domu.here());
    let mut found = Vec::new();
    for cut_off in domu.cut_off_hosts(here, AskedFor::Start) {
        if cut_off.verdict.newer_data == NewerData::Unknown {
            found.push((cut_off.disk.name(), cut_off.there.host));
        }
    }
    for disk in here.disks.iter().filter(|it| is_connected_to_all(it)) {
        for there in domu.on_other_answering_hosts() {
            if there.disk(disk.name()).is_some_and(DiskOnHost::has_failed)
                && !domu.has_written_past(there.host, here.host)
            {
                found.push((disk.name(), there.host));
            }
        }
    }
    found
}
