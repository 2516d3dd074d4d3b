//! Checks that the kernel's mapping of a logical volume (`dmsetup table`) agrees with LVM's
//! metadata on the disk (`pvs`). On a shared resource, another host may have changed the volume
//! since it was activated here. This is checked before a start or a migration.
//!
//! Both outputs are read into sets of [`VolumeArea`]s, which say where on which device each part of
//! the volume lies. A volume is identified by the uuid of its mapping: `LVM-`, then the uuid of its
//! group, then its own, both without dashes.

use crate::core::storage::{Layer, LayerKind, LogicalVolume, MappingFault, VolumeArea};
use crate::host::programs;
use crate::system::{Look, Query};
use std::collections::{BTreeMap, BTreeSet};

/// The options of `pvs`. With `--readonly` it reads the disks themselves, and waits for no lock
/// that a dead host may hold.
const OPTIONS: &str = "--readonly --segments --noheadings --nosuffix --units s --separator ,";

const COLUMNS: &str = "vg_uuid,lv_uuid,vg_name,lv_name,lv_attr,seg_start,seg_size,\
                       pv_major,pv_minor,pe_start,vg_extent_size,pvseg_start";

/// The length of the part of a mapping's uuid that names the group: `LVM-` and 32 characters.
const GROUP_PART_LENGTH: usize = "LVM-".len() + 32;

/// The volumes by the uuids of their mappings.
type VolumesByUuid = BTreeMap<String, LogicalVolume>;

/// Compares mappings with the metadata, which it reads once.
pub(crate) struct MappingCheck<'a> {
    system: &'a dyn Look,
    /// LVM's metadata, by the device filter with which it was read. `None`: all devices.
    metadata: BTreeMap<Option<String>, Result<VolumesByUuid, String>>,
}

impl<'a> MappingCheck<'a> {
    pub(crate) fn new(system: &'a dyn Look) -> Self {
        MappingCheck {
            system,
            metadata: BTreeMap::new(),
        }
    }

    /// The first fault among the logical volumes of a shared disk, from the bottom up.
    pub(crate) fn first_fault(&mut self, layer: &Layer) -> Option<MappingFault> {
        if let Some(fault) = layer.lower.iter().find_map(|lower| self.first_fault(lower)) {
            return Some(fault);
        }
        let LayerKind::Mapped { name, .. } = &layer.kind else {
            return None;
        };
        let uuid = layer.lvm_uuid()?;
        match self.compare(name, uuid, &layer.lower) {
            Ok(fault) => fault,
            Err(why) => Some(MappingFault::Unreadable { why }),
        }
    }

    /// Compares the mapping `name`, which lies on the devices `lower`, with the metadata. An error
    /// says why one of the two could not be read.
    fn compare(
        &mut self,
        name: &str,
        uuid: &str,
        lower: &[Layer],
    ) -> Result<Option<MappingFault>, String> {
        let text = output(self.system, &Query::new("dmsetup", ["table", name]))?;
        let table = parse_dmsetup_table(&text).ok_or("dmsetup: its output is not understood")?;
        let mut filter = drbd_device_filter(lower);
        // Not every physical volume has a copy of the metadata. If these have none, it can only be
        // found by the scan of all devices that the filter is meant to avoid.
        if !has_group_of(self.volumes(filter.clone())?, uuid) {
            filter = None;
        }
        let volumes = self.volumes(filter)?;
        if !has_group_of(volumes, uuid) {
            return Err("pvs does not show its volume group".to_string());
        }
        Ok(MappingFault::of(name, &table, volumes.get(uuid)))
    }

    /// The volumes that `pvs` shows with this device filter. It is run once for each filter.
    fn volumes(&mut self, filter: Option<String>) -> Result<&VolumesByUuid, String> {
        let read = self.metadata.entry(filter).or_insert_with_key(|filter| {
            let mut args: Vec<&str> = OPTIONS.split(' ').chain(["-o", COLUMNS]).collect();
            if let Some(filter) = filter {
                args.extend(["--config", filter]);
            }
            // With lvmlockd, `--readonly` still asks for locks. LVM 2.02 lacks the further option.
            let without_locks = Query::new("pvs", [&["--nolocking"], &args[..]].concat());
            let text = match output(self.system, &without_locks) {
                Err(why)
                    if why.contains("unrecognized option")
                        || why.contains("parsing of command line") =>
                {
                    output(self.system, &Query::new("pvs", args))?
                }
                text => text?,
            };
            parse_pvs_output(&text).ok_or_else(|| "pvs: its output is not understood".to_string())
        });
        read.as_ref().map_err(String::clone)
    }
}

/// The filter that limits LVM to these devices, if all are DRBD's: it accepts (`a`) each of them,
/// and rejects (`r`) the rest. A scan of other DRBD devices may hang, or keep them from changing
/// their roles.
fn drbd_device_filter(devices: &[Layer]) -> Option<String> {
    let mut accepted = String::new();
    for device in devices {
        let LayerKind::Drbd { minor } = device.kind else {
            return None;
        };
        accepted += &format!(r#""a|^/dev/drbd{minor}$|","#);
    }
    Some(format!(r#"devices{{filter=[{accepted}"r|.*|"]}}"#))
}

/// Whether one of the volumes is in the same volume group as the mapping `uuid`.
fn has_group_of(volumes: &VolumesByUuid, uuid: &str) -> bool {
    let group = uuid.get(..GROUP_PART_LENGTH);
    volumes
        .keys()
        .any(|other| other.get(..GROUP_PART_LENGTH) == group)
}

fn output(system: &dyn Look, call: &Query) -> Result<String, String> {
    programs::report(system, call).map_err(|why| why.english())
}

/// Reads `dmsetup table NAME`. A plain volume has only linear and striped segments, so any other is
/// left out, and shows as a difference. The two kinds of line are:
///
/// ```text
/// START LENGTH linear DEVICE OFFSET
/// START LENGTH striped STRIPES CHUNK_SIZE DEVICE OFFSET DEVICE OFFSET …
/// ```
fn parse_dmsetup_table(text: &str) -> Option<BTreeSet<VolumeArea>> {
    let mut areas = BTreeSet::new();
    for line in text.lines() {
        let words: Vec<&str> = line.split_whitespace().collect();
        let ([start, length, "linear", places @ ..]
        | [start, length, "striped", _, _, places @ ..]) = &words[..]
        else {
            continue;
        };
        for place in places.chunks(2) {
            let [device, offset] = place else { return None };
            areas.insert(VolumeArea {
                start: start.parse().ok()?,
                length: length.parse().ok()?,
                device: device.to_string(),
                offset: offset.parse().ok()?,
            });
        }
    }
    Some(areas)
}

/// Reads the [`COLUMNS`] of `pvs`. The free space of a group shows as a volume without a name.
fn parse_pvs_output(text: &str) -> Option<VolumesByUuid> {
    let mut volumes = VolumesByUuid::new();
    for line in text.lines().filter(|line| line.contains(',')) {
        let row: BTreeMap<&str, &str> = COLUMNS.split(',').zip(line.trim().split(',')).collect();
        let word = |column: &str| row.get(column).copied();
        let number = |column: &str| word(column)?.parse::<u64>().ok();
        let uuids = [word("vg_uuid")?, word("lv_uuid")?].concat();
        let volume = LogicalVolume {
            group: word("vg_name")?.to_string(),
            name: word("lv_name")?.to_string(),
            // A volume with a snapshot is a fault of its own, `MappingFault::Snapshot`. `o` is for
            // origin, and `O` for an origin into which a snapshot is being merged.
            has_snapshot: word("lv_attr")?.starts_with(['o', 'O']),
            areas: BTreeSet::new(),
        };
        let uuid = format!("LVM-{}", uuids.replace('-', ""));
        let volume = volumes.entry(uuid).or_insert(volume);
        // Free space has no areas to compare. Its entry still shows that the group exists.
        if volume.name.is_empty() {
            continue;
        }
        // `pvseg_start` counts extents from the first one, which begins at the sector `pe_start`.
        let sectors_before = number("pvseg_start")?.checked_mul(number("vg_extent_size")?)?;
        volume.areas.insert(VolumeArea {
            start: number("seg_start")?,
            length: number("seg_size")?,
            device: format!("{}:{}", word("pv_major")?, word("pv_minor")?),
            offset: number("pe_start")?.checked_add(sectors_before)?,
        });
    }
    Some(volumes)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lines of LVM 2.03.16.
    const PVS: &str = "
  eBwyjc-fT1z-S3fg-2gyt-j8cK-FS1X-phbR54,voL02v-Oqdh-fPmx-Zwwn-pCFm-jTGc-7LnocN,guests,web,-wi-XX----,0,8192,7,0,2048,8192,0
  eBwyjc-fT1z-S3fg-2gyt-j8cK-FS1X-phbR54,9XzvvJ-0MSA-84mn-bOB1-k3p8-8Rmi-zaRBJI,guests,x-y,-wi-XX----,0,8192,7,0,2048,8192,1
  eBwyjc-fT1z-S3fg-2gyt-j8cK-FS1X-phbR54,voL02v-Oqdh-fPmx-Zwwn-pCFm-jTGc-7LnocN,guests,web,-wi-XX----,8192,8192,7,0,2048,8192,3
  eBwyjc-fT1z-S3fg-2gyt-j8cK-FS1X-phbR54,Bj4dG9-c6hz-nfED-x3GF-7GC4-hY2S-hP3VS2,guests,str,-wi-XX----,0,16384,7,0,2048,8192,4
  eBwyjc-fT1z-S3fg-2gyt-j8cK-FS1X-phbR54,,guests,,,0,81920,7,0,2048,8192,5
  eBwyjc-fT1z-S3fg-2gyt-j8cK-FS1X-phbR54,Bj4dG9-c6hz-nfED-x3GF-7GC4-hY2S-hP3VS2,guests,str,-wi-XX----,0,16384,7,1,2048,8192,1
";
    const WEB: &str = "voL02vOqdhfPmxZwwnpCFmjTGc7LnocN";
    const WEB_TABLE: &str = "0 8192 linear 7:0 2048\n8192 8192 linear 7:0 26624\n";

    fn fault(pvs: &str, name: &str, id: &str, mapped: &str) -> Option<MappingFault> {
        let volumes = parse_pvs_output(pvs).unwrap();
        let uuid = format!("LVM-eBwyjcfT1zS3fg2gytj8cKFS1XphbR54{id}");
        assert!(has_group_of(&volumes, &uuid));
        MappingFault::of(
            name,
            &parse_dmsetup_table(mapped).unwrap(),
            volumes.get(&uuid),
        )
    }

    #[test]
    fn current_mappings_have_no_fault() {
        for (name, id, mapped) in [
            ("guests-web", WEB, WEB_TABLE),
            (
                "guests-x--y",
                "9XzvvJ0MSA84mnbOB1k3p88RmizaRBJI",
                "0 8192 linear 7:0 10240",
            ),
            (
                "guests-str",
                "Bj4dG9c6hznfEDx3GF7GC4hY2ShP3VS2",
                "0 16384 striped 2 128 7:0 34816 7:1 10240",
            ),
        ] {
            assert_eq!(fault(PVS, name, id, mapped), None, "{name}");
        }
    }

    #[test]
    fn another_size_place_or_device_is_a_change() {
        for mapped in [
            "0 8192 linear 7:0 2048",
            "0 16384 linear 7:0 2048",
            "0 16384 error",
            &WEB_TABLE.replace("7:0", "7:1"),
        ] {
            let advice = fault(PVS, "guests-web", WEB, mapped).unwrap().advice();
            assert_eq!(advice.command(), Some("lvchange --refresh /dev/guests/web"));
        }
    }

    #[test]
    fn a_volume_that_was_renamed_or_made_anew_is_gone() {
        for pvs in [PVS.replace(",web,", ",old,"), PVS.replace("voL", "new")] {
            let advice = fault(&pvs, "guests-web", WEB, WEB_TABLE).unwrap().advice();
            assert_eq!(advice.command(), Some("dmsetup remove guests-web"));
        }
    }

    #[test]
    fn a_snapshot_is_not_bypassed() {
        let pvs = PVS.replace(",web,-", ",web,o");
        let found = fault(&pvs, "guests-web", WEB, WEB_TABLE);
        assert_eq!(found, Some(MappingFault::Snapshot));
    }
}
