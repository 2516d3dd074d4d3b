//! Runs `drbdadm get-gi`, which prints the UUIDs of the data generations, a line for each volume.
//!
//! Two UUIDs of a line are used. The *current* one names the data that the replica has now. The
//! *bitmap* one names the generation at which a peer was left behind, and is zero if none was.
//!
//! * [`uuids`] and [`uuids_of_each`] ask about one peer, and return the UUIDs of each volume.
//! * [`generations`] asks about all peers, and sums up each resource in a [`DataGeneration`].
//! * [`begin_generation`] does not read UUIDs: it makes DRBD create a new current one.

use super::argv::QUERY_TIMEOUT;
use super::{DrbdError, not_understood, run_query, stdout_if_ok};
use crate::core::drbd::generation::{DataGeneration, VolumeUuids};
use crate::core::drbd::{Peer, ResourceConfig};
use crate::core::words::names::ResourceName;
use crate::system::{Call, CallError, Output, System};
use std::collections::BTreeMap;

/// DRBD 8.4 prints seven flags after the UUIDs, and DRBD 9 more.
const FEWEST_FLAGS: usize = 7;

/// The field in which DRBD 9 prints the flag `MDF_PEER_CONNECTED`, counted from 0 at the first
/// UUID.
const PEER_CONNECTED: usize = 11;

/// How many resources are read at the same time.
const AT_ONCE: usize = 8;

/// The UUIDs of each volume that the metadata here has for this peer (8.4 and 9).
pub(crate) fn uuids(
    system: &dyn System,
    config: &ResourceConfig,
    peer: &Peer,
) -> Result<Vec<VolumeUuids>, DrbdError> {
    let call = get_gi_call(config, peer);
    parse_volumes(config, &call, &run_query(system, &call)?)
}

/// Like [`uuids`], for several resources side by side.
pub(crate) fn uuids_of_each(
    system: &dyn System,
    wanted: &[(&ResourceConfig, &Peer)],
) -> Vec<Result<Vec<VolumeUuids>, DrbdError>> {
    let calls: Vec<Call> = wanted
        .iter()
        .map(|(config, peer)| get_gi_call(config, peer))
        .collect();
    let outputs = system.run_all(&calls, AT_ONCE);
    let mut found = Vec::new();
    for (((config, _), call), output) in wanted.iter().zip(&calls).zip(outputs) {
        let text = output
            .map_err(DrbdError::from)
            .and_then(|output| stdout_if_ok(call, output));
        found.push(text.and_then(|text| parse_volumes(config, call, &text)));
    }
    found
}

/// The call for one peer. The peer is named only if the resource has several.
fn get_gi_call(config: &ResourceConfig, peer: &Peer) -> Call {
    let target = if config.peers.len() > 1 {
        config.resource_and_host_operand(&peer.name)
    } else {
        config.resource.to_string()
    };
    Call::new("drbdadm", ["get-gi", &target]).with_time_limit(QUERY_TIMEOUT)
}

/// Parses the output for one peer, which must have a line for each volume of the resource.
fn parse_volumes(
    config: &ResourceConfig,
    call: &Call,
    text: &str,
) -> Result<Vec<VolumeUuids>, DrbdError> {
    let volumes: Option<Vec<VolumeUuids>> = text.lines().map(parse_line).collect();
    volumes
        .filter(|volumes| volumes.len() == config.volumes.len())
        .ok_or_else(|| not_understood(&call.to_string(), text.trim()))
}

/// The data generations of these resources. One that cannot be read is logged, and left out.
pub(crate) fn generations(
    system: &dyn System,
    names: &[ResourceName],
) -> BTreeMap<ResourceName, DataGeneration> {
    let mut found = BTreeMap::new();
    if names.is_empty() {
        return found;
    }
    let calls: Vec<Call> = names
        .iter()
        .map(|name| Call::new("drbdadm", ["get-gi", name.as_str()]).with_time_limit(QUERY_TIMEOUT))
        .collect();
    let outputs = system.run_all(&calls, AT_ONCE);
    for ((name, call), output) in names.iter().zip(&calls).zip(outputs) {
        match parse_generation(call, output) {
            Ok(generation) => {
                found.insert(name.clone(), generation);
            }
            Err(why) => system.log(&why.to_string()),
        }
    }
    found
}

/// Reads the lines of a whole resource: one for each volume and peer.
fn parse_generation(
    call: &Call,
    output: Result<Output, CallError>,
) -> Result<DataGeneration, DrbdError> {
    let text = stdout_if_ok(call, output?)?;
    let volumes: Option<Vec<VolumeUuids>> = text
        .lines()
        .map(parse_line_ignoring_connected_bitmap)
        .collect();
    match volumes {
        Some(volumes) if !volumes.is_empty() => Ok(DataGeneration::of(&volumes)),
        _ => Err(not_understood(&call.to_string(), text.trim())),
    }
}

/// Reads a line, and clears the bitmap UUID if the peer is connected. It can be set even then:
/// after a cut between two Primaries, a third host has the newer generation in that field.
fn parse_line_ignoring_connected_bitmap(line: &str) -> Option<VolumeUuids> {
    let mut volume = parse_line(line)?;
    if line.split(':').nth(PEER_CONNECTED) == Some("1") {
        volume.bitmap = 0;
    }
    Some(volume)
}

/// Reads `CURRENT:BITMAP:HISTORY:HISTORY:FLAG:FLAG…`.
fn parse_line(line: &str) -> Option<VolumeUuids> {
    let fields: Vec<&str> = line.trim().split(':').collect();
    let [current, bitmap, younger, older, flags @ ..] = &fields[..] else {
        return None;
    };
    // The history is not used, but must be well-formed.
    parse_uuid(younger)?;
    parse_uuid(older)?;
    if flags.len() < FEWEST_FLAGS || !flags.iter().all(|flag| matches!(*flag, "0" | "1")) {
        return None;
    }
    Some(VolumeUuids {
        current: parse_uuid(current)?,
        bitmap: parse_uuid(bitmap)?,
    })
}

fn parse_uuid(field: &str) -> Option<u64> {
    if field.len() != 16 || !field.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return None;
    }
    u64::from_str_radix(field, 16).ok()
}

/// Makes a Primary begin a new data generation, by reading a block of each volume. While a peer is
/// absent, DRBD 9 does not begin one before the first I/O request.
pub(crate) fn begin_generation(
    system: &dyn System,
    config: &ResourceConfig,
) -> Result<(), DrbdError> {
    for volume in &config.volumes {
        let input = format!("if=/dev/drbd{}", volume.minor);
        let words = [&input, "of=/dev/null", "bs=4096", "count=1", "iflag=direct"];
        run_query(
            system,
            &Call::new("dd", words)
                .with_time_limit(QUERY_TIMEOUT)
                .marked_as_change(),
        )?;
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
        let mut config = configured("r0", &["beta", "gamma"]);
        config.peers[1].name = Some("gamma_delta".into());
        config.peers[1].hosts.push("delta".into());
        assert_eq!(config.resource_and_host_operand("beta"), "r0:beta");
        assert_eq!(config.resource_and_host_operand("gamma_delta"), "r0:gamma");
    }

    #[test]
    fn recorded_lines_are_read() {
        assert_eq!(parse_line(OF_84).unwrap().current, 0x3B19_B502_320B_655B);
        assert_eq!(parse_line(OF_84).unwrap().bitmap, 0xE6EF_99E1_006F_BCC6);
        assert_eq!(parse_line(OF_9).unwrap().bitmap, 0x11FA_3CA5_E7B5_7DC4);
    }

    #[test]
    fn only_an_absent_peer_shows_an_earlier_generation() {
        assert_eq!(parse_line_ignoring_connected_bitmap(OF_9), parse_line(OF_9));
        let connected = OF_9.replace(":0:1:1:0:1", ":1:0:1:0:1");
        assert_eq!(
            parse_line_ignoring_connected_bitmap(&connected)
                .unwrap()
                .bitmap,
            0
        );
    }

    #[test]
    fn a_line_that_is_cut_off_or_has_other_fields_is_not_read() {
        for end in 0..OF_84.len() {
            assert_eq!(parse_line(&OF_84[..end]), None);
        }
        assert_eq!(parse_line(&format!("0000000000000001:{OF_84}")), None);
        assert_eq!(parse_line(&OF_84.replace("E6EF", "+6EF")), None);
        assert_eq!(parse_line("Device has no disk"), None);
    }
}
