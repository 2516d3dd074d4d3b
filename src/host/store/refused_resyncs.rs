//! The resyncs that DRBD's helper has refused since the boot, for `status`.

use crate::core::drbd::Replica;
use crate::core::inventory::{HostProblem, ProblemKind};
use crate::host::store::boot_record;
use crate::msg;
use crate::system::System;

pub(crate) fn remember(system: &dyn System, resource: &str) {
    let _ = boot_record::update(system, |record| {
        record.refused_resyncs.insert(resource.to_string());
    });
    system.log(&format!(
        "{resource}: split brain, refused to let DRBD overwrite the writes here"
    ));
}

/// For the timer.
pub(crate) fn forget_settled(system: &dyn System, replicas: &[Replica]) {
    let _ = boot_record::update(system, |record| {
        for replica in replicas.iter().filter(|it| !it.is_standalone()) {
            record.refused_resyncs.remove(replica.resource.as_str());
        }
    });
}

pub(crate) fn problems(system: &dyn System, replicas: &[Replica]) -> Vec<HostProblem> {
    let refused = &boot_record::read(system).refused_resyncs;
    let mut problems = Vec::new();
    for replica in replicas {
        if replica.is_standalone() && refused.contains(replica.resource.as_str()) {
            let what = msg!(
                "DRBD {} has refused to be overwritten by the other side of a split brain; recover --keep chooses a side",
                replica.resource
            );
            problems.push(HostProblem::new(ProblemKind::ResyncRefused, what, None));
        }
    }
    problems
}
