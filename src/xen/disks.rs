//! Lists the block devices of a domain, for the check that its disks work.
//!
//! A device that is closed usually means that the guest has lost that disk. But the state is that
//! of the guest's side, and a healthy guest may leave a CD drive closed.

use crate::core::report::message::Message;
use crate::core::report::xen::{BlockDevice, DomainDisk, Toolstack};
use crate::msg;
use crate::system::System;
use crate::xen::{XenError, block_devices, stored_config};

/// The block devices of a domain, without the closed ones that are CD drives or not on DRBD.
pub(crate) fn vital_block_devices(
    system: &dyn System,
    toolstack: Toolstack,
    id: u32,
) -> Result<Vec<BlockDevice>, XenError> {
    let mut devices = block_devices(system, toolstack, id)?;
    if !devices.iter().any(BlockDevice::is_closed) {
        return Ok(devices);
    }
    for disk in stored_config(system, toolstack, id)?.disks {
        // A disk of which it is not clear whether it is on DRBD stays in the list.
        let is_outside_drbd = || disk.drbd_use().is_ok_and(|usage| !usage.is_drbd());
        let may_be_closed = disk.cdrom || is_outside_drbd();
        if may_be_closed && let Some(number) = device_number(&disk.vdev) {
            devices.retain(|device| !device.is_closed() || device.vdev != number.to_string());
        }
    }
    Ok(devices)
}

/// Says so if two disks have the same name in the guest. The toolstack reads such a config, and
/// fails only when it attaches them.
pub(crate) fn device_clash(disks: &[DomainDisk]) -> Option<Message> {
    let device = |disk: &DomainDisk| device_number(&disk.vdev).ok_or(disk.vdev.clone());
    for (position, disk) in disks.iter().enumerate() {
        if let Some(earlier) = disks[..position]
            .iter()
            .find(|it| device(it) == device(disk))
        {
            return Some(msg!(
                "two disks are called {}: {} and {}",
                earlier.vdev,
                earlier.target,
                disk.target
            ));
        }
    }
    None
}

/// The number by which `block-list` shows `xvda1`, `hdc` or `sdb`: xen-vbd-interface(7).
///
/// Such a name has a bus, a `d`, the letters of the disk and perhaps a partition: `xvda1` is
/// partition 1 of disk 0 on the bus `xv`. A decimal number stays that number. Any other form,
/// such as a hexadecimal number, gives `None`.
fn device_number(vdev: &str) -> Option<u32> {
    let Some((bus, rest)) = vdev.split_once('d') else {
        return vdev.parse().ok();
    };
    let letters = rest.trim_end_matches(|c: char| c.is_ascii_digit());
    let partition = match &rest[letters.len()..] {
        "" => 0,
        digits => u32::from(digits.parse::<u8>().ok()?),
    };
    let disk = match *letters.as_bytes() {
        [only @ b'a'..=b'z'] => u32::from(only - b'a'),
        [first @ b'a'..=b'z', second @ b'a'..=b'z'] => {
            u32::from(first - b'a' + 1) * 26 + u32::from(second - b'a')
        }
        _ => return None,
    };
    // The upper bits are Linux's major number: 202 for Xen, 8 for SCSI, 3 and 22 for IDE. A Xen
    // disk that does not fit into that scheme has bit 28 set instead.
    let whole_disk = match (bus, disk, partition) {
        ("xv", 0..16, 0..16) => (202 << 8) | (disk << 4),
        ("xv", _, _) => (1 << 28) | (disk << 8),
        ("s", 0..16, 0..16) => (8 << 8) | (disk << 4),
        ("h", 0..2, 0..64) => (3 << 8) | (disk << 6),
        ("h", 2..4, 0..64) => (22 << 8) | ((disk - 2) << 6),
        _ => return None,
    };
    Some(whole_disk | partition)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::fake::FakeSystem;

    #[test]
    fn names_of_disks_become_numbers() {
        for (vdev, number) in [
            ("xvda", Some(51712)),
            ("xvdd2", Some(51762)),
            ("xvdaa", Some(268442112)),
            ("hdb", Some(832)),
            ("hdc", Some(5632)),
            ("sda1", Some(2049)),
            ("768", Some(768)),
            ("hde", None),
            ("xvd", None),
        ] {
            assert_eq!(device_number(vdev), number, "{vdev}");
        }
    }

    #[test]
    fn a_closed_cd_drive_is_left_out_and_a_closed_drbd_disk_is_not() {
        let listed = "Vdev BE handle state evt-ch ring-ref BE-path\n\
                      51712 0 7 6 1 1 /a\n5632 0 7 6 1 1 /b\n";
        let config = r#"[{"domid": 7, "config": {"c_info": {"type": "hvm", "name": "web"}, "disks": [
            {"pdev_path": "/dev/drbd1", "vdev": "xvda", "format": "raw", "readwrite": 1},
            {"pdev_path": "/srv/a.iso", "vdev": "hdc", "format": "raw", "is_cdrom": 1}]}}]"#;
        let system = FakeSystem::new()
            .answers("xl block-list 7", 0, listed, "")
            .answers("xl list -l 7", 0, config, "");
        let devices = vital_block_devices(&system, Toolstack::Xl, 7).unwrap();
        let numbers: Vec<&str> = devices.iter().map(|device| device.vdev.as_str()).collect();
        assert_eq!(numbers, ["51712"]);
    }
}
