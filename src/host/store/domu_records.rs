//! Reads and changes the [`DomuRecord`] in this host's record.
//!
//! The records hold the domU's stop mark, its takeover, and which peer has sent its config. Marks and
//! takeovers decide where a domU belongs, so commands reach them through
//! [`crate::host::placement`].

use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::stored::domu_record::{DomuRecord, StopMark, Takeover};
use crate::host::store::record;
use crate::system::{Look, System};
use std::collections::BTreeMap;

pub(crate) fn read(system: &dyn Look, domu: &DomuName) -> DomuRecord {
    let recorded = record::known(system).domus.get(domu).cloned();
    recorded.unwrap_or_default()
}

pub(crate) fn update(
    system: &dyn System,
    domu: &DomuName,
    change: impl Fn(&mut DomuRecord),
) -> Result<(), Message> {
    record::update(system, |record| {
        let mut recorded = record.domus.remove(domu).unwrap_or_default();
        change(&mut recorded);
        if recorded != DomuRecord::default() {
            record.domus.insert(domu.clone(), recorded);
        }
    })
}

/// Replaces all records of a domU. `forget` uses this to keep no more than a stop mark.
pub(crate) fn replace_all(
    system: &dyn System,
    domu: &DomuName,
    kept: DomuRecord,
) -> Result<(), Message> {
    update(system, domu, |recorded| recorded.clone_from(&kept))
}

pub(crate) fn remove(system: &dyn System, domu: &DomuName) -> Result<(), Message> {
    replace_all(system, domu, DomuRecord::default())
}

/// The last `stop` or `start` of each domU, as far as this host knows.
pub(crate) fn marks(system: &dyn Look) -> BTreeMap<DomuName, StopMark> {
    let record = record::known(system);
    let all = record.domus.iter();
    all.filter_map(|(domu, recorded)| Some((domu.clone(), recorded.mark.clone()?)))
        .collect()
}

pub(crate) fn takeovers(system: &dyn Look) -> BTreeMap<DomuName, Takeover> {
    let record = record::known(system);
    let all = record.domus.iter();
    all.filter_map(|(domu, recorded)| Some((domu.clone(), recorded.takeover.clone()?)))
        .collect()
}

pub(in crate::host) fn started_as_standby(system: &dyn System) -> Vec<DomuName> {
    let record = record::known(system);
    let started = record.domus.iter().filter(|it| it.1.is_started_as_standby);
    started.map(|(domu, _)| domu.clone()).collect()
}
