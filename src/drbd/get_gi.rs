//! Runs `drbdadm get-gi`, which prints the UUIDs of the data generations, a line for each volume.
//!
//! Two UUIDs of a line are used. The *current* one names the data that the replica has now. The
//! *bitmap* one names the generation at which a peer was left behind, and is zero if none was.
//!
//! * [`uuids`] asks about one peer, and returns the UUIDs of each volume.
//! * [`ReadAhead::generations`] asks about all peers, and sums up each resource.
//! * [`begin_generation`] does not read UUIDs: it makes DRBD create a new current one.

use super::argv::QUERY_TIMEOUT;
use super::{DrbdError, not_understood, run_query, stdout_if_ok};
use crate::core::drbd::generation::{DataGeneration, VolumeUuids};
use crate::core::drbd::{Peer, Replica, ResourceConfig};
use crate::core::report::names::ResourceName;
use crate::core::stored::dead_host::BitmapUuids;
use crate::system::{Look, Query, System};
use std::cell::OnceCell;
use std::collections::BTreeMap;

/// DRBD 8.4 prints seven flags after the UUIDs, and DRBD 9 more.
const FEWEST_FLAGS: usize = 7;

/// The field in which DRBD 9 prints the flag `MDF_PEER_CONNECTED`, counted from 0 at the first
/// UUID.
const PEER_CONNECTED: usize = 11;

/// How many resources are read at the same time.
const AT_ONCE: usize = 8;

/// Answers that are read for all resources together, when the first one is needed. A report on the
/// whole host would otherwise run `drbdadm` for each disk. The default has none.
#[derive(Debug, Default)]
pub(crate) struct ReadAhead {
    resources: Vec<(ResourceConfig, Vec<Peer>)>,
    /// By the operand that would print them.
    answers: OnceCell<BTreeMap<String, String>>,
}

impl ReadAhead {
    pub(crate) fn of(configs: &[ResourceConfig], replicas: &[Replica]) -> ReadAhead {
        let mut ahead = ReadAhead::default();
        for config in configs {
            // One resource that cannot be read would spoil the call for all.
            if let Some(replica) = replicas.iter().find(|it| it.resource == config.resource)
                && replica.is_up()
                && replica.peers.len() == config.peers.len()
                && !replica.volumes.iter().any(|it| it.disk.is_lost())
            {
                ahead
                    .resources
                    .push((config.clone(), replica.peers.clone()));
            }
        }
        ahead
    }

    /// drbdadm refuses a resource that is named twice, so each call asks about one peer of each.
    /// Only their number tells whose the lines are. `None` if that is wrong, or a call fails.
    fn read(&self, system: &dyn Look) -> Option<BTreeMap<String, String>> {
        let mut answers = BTreeMap::<String, String>::new();
        for position in 0..self.resources.iter().map(|(_, peers)| peers.len()).max()? {
            let mut wanted = Vec::new();
            for (config, peers) in &self.resources {
                wanted.extend(peers.get(position).map(|it| (config, operand(config, it))));
            }
            let call = get_gi_call(wanted.iter().map(|(_, operand)| operand.as_str()));
            let text = run_query(system, &call).ok()?;
            let mut lines = text.split_inclusive('\n');
            for (config, operand) in wanted {
                let answer: String = config
                    .volumes
                    .iter()
                    .map(|_| lines.next())
                    .collect::<Option<_>>()?;
                if config.peers.len() > 1 {
                    *answers.entry(config.resource.to_string()).or_default() += &answer;
                }
                answers.insert(operand, answer);
            }
            if lines.next().is_some() {
                return None;
            }
        }
        Some(answers)
    }

    /// What `get-gi` prints for each operand. What was not read ahead is asked for side by side.
    fn ask(&self, system: &dyn Look, operands: &[String]) -> Vec<Result<String, DrbdError>> {
        if operands.is_empty() {
            return Vec::new();
        }
        let known = self
            .answers
            .get_or_init(|| self.read(system).unwrap_or_default());
        let unknown = operands.iter().filter(|it| !known.contains_key(*it));
        let calls: Vec<Query> = unknown.map(|it| get_gi_call([it.as_str()])).collect();
        let mut outputs = calls.iter().zip(system.query_all(&calls, AT_ONCE));
        let mut answers = Vec::new();
        for operand in operands {
            if let Some(answer) = known.get(operand) {
                answers.push(Ok(answer.clone()));
            } else if let Some((call, output)) = outputs.next() {
                let output = output.map_err(DrbdError::from);
                answers.push(output.and_then(|it| stdout_if_ok(call, it)));
            }
        }
        answers
    }

    /// The UUIDs of each volume that the metadata here has for this peer (8.4 and 9).
    pub(crate) fn uuids(
        &self,
        system: &dyn Look,
        config: &ResourceConfig,
        peer: &Peer,
    ) -> Result<Vec<VolumeUuids>, DrbdError> {
        self.uuids_of_each(system, &[(config, peer)]).remove(0)
    }

    /// Like [`ReadAhead::uuids`], for several resources.
    pub(crate) fn uuids_of_each(
        &self,
        system: &dyn Look,
        wanted: &[(&ResourceConfig, &Peer)],
    ) -> Vec<Result<Vec<VolumeUuids>, DrbdError>> {
        let operands = Vec::from_iter(wanted.iter().map(|(config, peer)| operand(config, peer)));
        let answers = operands.iter().zip(self.ask(system, &operands));
        let mut found = Vec::new();
        for ((config, _), (operand, text)) in wanted.iter().zip(answers) {
            found.push(text.and_then(|text| {
                let volumes: Option<Vec<VolumeUuids>> = text.lines().map(parse_line).collect();
                // There must be a line for each volume of the resource.
                volumes
                    .filter(|volumes| volumes.len() == config.volumes.len())
                    .ok_or_else(|| not_understood(get_gi_call([operand.as_str()]), text.trim()))
            }));
        }
        found
    }

    /// The data generations of these resources. One that cannot be read is logged, and left out.
    pub(crate) fn generations(
        &self,
        system: &dyn Look,
        names: &[ResourceName],
    ) -> BTreeMap<ResourceName, DataGeneration> {
        let operands = Vec::from_iter(names.iter().map(ResourceName::to_string));
        let mut found = BTreeMap::new();
        for (name, text) in names.iter().zip(self.ask(system, &operands)) {
            match text.and_then(|text| parse_generation(name.as_str(), &text)) {
                Ok(generation) => {
                    found.insert(name.clone(), generation);
                }
                Err(why) => system.log(&why.to_string()),
            }
        }
        found
    }
}

/// Like [`ReadAhead::uuids`], as they are now.
pub(crate) fn uuids(
    system: &dyn Look,
    config: &ResourceConfig,
    peer: &Peer,
) -> Result<Vec<VolumeUuids>, DrbdError> {
    ReadAhead::default().uuids(system, config, peer)
}

/// Whether a volume has begun a generation without the peer. `None` if that cannot be read.
pub(crate) fn is_ahead_of(
    system: &dyn System,
    config: &ResourceConfig,
    peer: &Peer,
) -> Option<bool> {
    let volumes = uuids(system, config, peer).ok()?;
    let is_ahead = |volume| BitmapUuids::if_ahead_of_peer(volume).is_some();
    Some(volumes.chunks(1).any(is_ahead))
}

/// The peer is named only if the resource has several.
fn operand(config: &ResourceConfig, peer: &Peer) -> String {
    if config.peers.len() > 1 {
        config.resource_and_host_operand(&peer.name)
    } else {
        config.resource.to_string()
    }
}

fn get_gi_call<'a>(operands: impl IntoIterator<Item = &'a str>) -> Query {
    Query::new("drbdadm", ["get-gi"].into_iter().chain(operands)).with_time_limit(QUERY_TIMEOUT)
}

/// Reads the lines of a whole resource: one for each volume and peer.
fn parse_generation(operand: &str, text: &str) -> Result<DataGeneration, DrbdError> {
    let volumes = text.lines().map(parse_line_ignoring_connected_bitmap);
    match volumes.collect::<Option<Vec<_>>>() {
        Some(volumes) if !volumes.is_empty() => Ok(DataGeneration::of(&volumes)),
        _ => Err(not_understood(get_gi_call([operand]), text.trim())),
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
        // It gets none of our locks. If DRBD holds the read back, it would keep them for ever.
        let call = Query::new("dd", words).with_time_limit(QUERY_TIMEOUT);
        run_query(system, &call)?;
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
