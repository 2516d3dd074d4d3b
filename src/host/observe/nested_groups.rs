//! Finds the volume groups inside guests' disks that the LVM of Dom0 sees. Once it has activated
//! one, the disk can no longer be demoted, or attached after a boot.

use crate::core::inventory::{ConfigSummary, NestedGroup};
use crate::host::observe::inspect::DrbdState;
use crate::host::observe::xendomains::resolved;
use crate::system::{Look, Query};
use std::path::Path;
use std::time::Duration;

pub(super) fn find(
    system: &dyn Look,
    drbd: &DrbdState,
    configs: &[ConfigSummary],
) -> Vec<NestedGroup> {
    // A scan would hang on a suspended disk.
    let is_any_suspended = drbd.replicas.iter().any(|it| !it.suspended.is_empty());
    if is_any_suspended || system.access(Path::new("/etc/lvm/lvm.conf")).is_err() {
        return Vec::new();
    }
    let options = ["--readonly", "--noheadings", "-o", "pv_name,vg_name"];
    let call = Query::new("pvs", options).with_time_limit(Duration::from_secs(10));
    let Ok(output) = system.query(&call) else {
        return Vec::new();
    };

    let mut devices = Vec::new();
    for name in configs.iter().flat_map(|config| &config.resources) {
        for volume in drbd.configured_volumes(name) {
            devices.push((resolved(system, &volume.device), name));
            devices.push((resolved(system, &volume.disk), name));
        }
    }
    let mut found = Vec::new();
    for line in output.stdout.lines() {
        let [device, group] = Vec::from_iter(line.split_whitespace())[..] else {
            continue;
        };
        let target = resolved(system, device);
        if let Some((_, resource)) = devices.iter().find(|(path, _)| *path == target) {
            found.push(NestedGroup {
                resource: (*resource).clone(),
                device: device.to_string(),
                group: group.to_string(),
            });
        }
    }
    found
}
