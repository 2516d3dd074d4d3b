//! The resyncs that DRBD's helper has refused since the boot, for `status`. Each is an empty file.

use crate::core::drbd::Replica;
use crate::core::inventory::{HostProblem, ProblemKind};
use crate::msg;
use crate::system::System;
use std::path::Path;

fn path(resource: &str) -> String {
    format!("/run/xen-migrate/refused-{}", resource.replace('/', "_"))
}

pub(crate) fn note(system: &dyn System, resource: &str) {
    let _ = system.replace(Path::new(&path(resource)), b"");
    system.log(&format!(
        "{resource}: split brain, refused to let DRBD overwrite the writes here"
    ));
}

fn is_noted(system: &dyn System, replica: &Replica) -> bool {
    let path = path(replica.resource.as_str());
    system.access(Path::new(&path)).is_ok()
}

/// For the timer.
pub(crate) fn forget_settled(system: &dyn System, replicas: &[Replica]) {
    for replica in replicas {
        if !replica.is_standalone() && is_noted(system, replica) {
            let _ = system.remove(Path::new(&path(replica.resource.as_str())));
        }
    }
}

pub(crate) fn problems(system: &dyn System, replicas: &[Replica]) -> Vec<HostProblem> {
    let mut problems = Vec::new();
    for replica in replicas {
        if replica.is_standalone() && is_noted(system, replica) {
            let what = msg!(
                "DRBD {} has refused to be overwritten by the other side of a split brain; recover --keep chooses a side",
                replica.resource
            );
            problems.push(HostProblem::new(ProblemKind::ResyncRefused, what, None));
        }
    }
    problems
}
