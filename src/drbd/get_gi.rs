//! `drbdadm get-gi`: the UUIDs of the data generations, a line for each volume.

use super::argv::QUERY;
use super::{DrbdError, answer, not_understood};
use crate::core::dead_host::VolumeUuids;
use crate::core::drbd::{Configured, Peer};
use crate::system::{Call, System};

/// DRBD 8.4 prints seven flags after the UUIDs, and DRBD 9 more.
const FEWEST_FLAGS: usize = 7;

/// What the metadata here has about this peer (8.4 and 9).
pub(crate) fn uuids(
    system: &dyn System,
    file: &Configured,
    peer: &Peer,
) -> Result<Vec<VolumeUuids>, DrbdError> {
    let target = if file.peers.len() > 1 {
        file.operand_for(&peer.name)
    } else {
        file.resource.to_string()
    };
    let call = Call::new("drbdadm", ["get-gi", &target]).within(QUERY);
    let text = answer(system, &call)?;
    let volumes: Option<Vec<VolumeUuids>> = text.lines().map(volume).collect();
    volumes
        .filter(|volumes| volumes.len() == file.volumes.len())
        .ok_or_else(|| not_understood(&call.to_string(), text.trim()))
}

/// Reads `CURRENT:BITMAP:HISTORY:HISTORY:FLAG:FLAG…`.
fn volume(line: &str) -> Option<VolumeUuids> {
    let fields: Vec<&str> = line.trim().split(':').collect();
    let [current, bitmap, younger, older, flags @ ..] = &fields[..] else {
        return None;
    };
    uuid(younger)?;
    uuid(older)?;
    if flags.len() < FEWEST_FLAGS || !flags.iter().all(|flag| matches!(*flag, "0" | "1")) {
        return None;
    }
    Some(VolumeUuids {
        current: uuid(current)?,
        bitmap: uuid(bitmap)?,
    })
}

fn uuid(field: &str) -> Option<u64> {
    if field.len() != 16 || !field.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    u64::from_str_radix(field, 16).ok()
}

/// Reads a block of each volume of a Primary. DRBD 9 begins a data generation without an absent peer
/// only at the first request.
pub(crate) fn begin_generation(system: &dyn System, file: &Configured) -> Result<(), DrbdError> {
    for volume in &file.volumes {
        let input = format!("if=/dev/drbd{}", volume.minor);
        let words = [&input, "of=/dev/null", "bs=4096", "count=1", "iflag=direct"];
        answer(system, &Call::new("dd", words).within(QUERY).changing())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::testing::configured;

    const OF_84: &str =
        "3B19B502320B655B:E6EF99E1006FBCC6:0000000000000000:0000000000000000:1:1:1:0:0:1:0";
    const OF_9: &str = "C54E9BF00C4DD730:11FA3CA5E7B57DC4:0000000000000000:0000000000000000:1:1:0:1:0:0:0:0:1:1:0:1";

    #[test]
    fn a_peer_is_named_by_its_host_and_not_by_its_connection() {
        let mut file = configured("r0", &["beta", "gamma"]);
        file.peers[1].name = Some("gamma_delta".into());
        file.peers[1].hosts.push("delta".into());
        assert_eq!(file.operand_for("beta"), "r0:beta");
        assert_eq!(file.operand_for("gamma_delta"), "r0:gamma");
    }

    #[test]
    fn recorded_lines_are_read() {
        assert_eq!(volume(OF_84).unwrap().current, 0x3B19_B502_320B_655B);
        assert_eq!(volume(OF_84).unwrap().bitmap, 0xE6EF_99E1_006F_BCC6);
        assert_eq!(volume(OF_9).unwrap().bitmap, 0x11FA_3CA5_E7B5_7DC4);
    }

    #[test]
    fn a_line_that_is_cut_off_or_has_other_fields_is_not_read() {
        for end in 0..OF_84.len() {
            assert_eq!(volume(&OF_84[..end]), None);
        }
        assert_eq!(volume(&format!("0000000000000001:{OF_84}")), None);
        assert_eq!(volume(&OF_84.replace("E6EF", "+6EF")), None);
        assert_eq!(volume("Device has no disk"), None);
    }
}
