//! Where the extents of a logical volume lie, and which ones it needs to grow.

/// A run of extents on one disk of a group, as `pvs` lists it.
#[derive(Debug, Clone)]
pub(crate) struct ExtentRun {
    pub disk: String,
    pub group: String,
    /// It is empty for free space, and in brackets for a hidden part of a volume: `[web_rimage_0]`.
    pub volume: String,
    pub start: u64,
    pub count: u64,
}

impl ExtentRun {
    pub(crate) fn belongs_to(&self, volume: &str) -> bool {
        let leg = self.volume.trim_start_matches('[').strip_prefix(volume);
        leg.is_some_and(|it| {
            it.is_empty() || it.starts_with("_rimage") || it.starts_with("_mimage")
        })
    }

    /// The word that limits `lvextend` to these extents.
    pub(crate) fn as_range(&self) -> String {
        let last = self.start + self.count - 1;
        format!("{}:{}-{last}", self.disk, self.start)
    }
}

/// A volume has one leg for each of its stripes or mirrors. All grow alike, each on its own disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Legs {
    pub all: u64,
    /// Without those for copies and parity.
    with_data: u64,
}

impl Legs {
    /// From the columns `segtype` and `stripes` of `lvs`.
    pub(crate) fn of(segment_type: &str, stripes: u64) -> Legs {
        let with_data = match segment_type.split('_').next() {
            Some("raid1" | "mirror") => 1,
            Some("raid10") => stripes / 2,
            Some("raid4" | "raid5") => stripes.saturating_sub(1),
            Some("raid6") => stripes.saturating_sub(2),
            _ => stripes,
        };
        Legs {
            all: stripes.max(1),
            with_data: with_data.max(1),
        }
    }

    /// The extents that all legs need together, for the volume to grow by `more`.
    pub(crate) fn extents_for(self, more: u64) -> u64 {
        more.div_ceil(self.with_data) * self.all
    }
}

/// The disks that the volume is on, if they have room for so many further extents. LVM prefers
/// them too, so a volume stays on the kind of disk that the operator has chosen. `runs` are those
/// of its group.
pub(crate) fn own_disks_with_room<'a>(
    volume: &str,
    legs: Legs,
    extents: u64,
    runs: &'a [ExtentRun],
) -> Option<Vec<&'a str>> {
    let own = runs.iter().filter(|run| run.belongs_to(volume));
    let mut disks = Vec::from_iter(own.map(|run| run.disk.as_str()));
    disks.sort();
    disks.dedup();

    let mut room = 0;
    for disk in &disks {
        let on_disk = runs.iter().filter(|run| run.disk == *disk);
        let free = on_disk.filter(|run| run.volume.is_empty());
        // One disk takes no more than one leg.
        room += free
            .map(|run| run.count)
            .sum::<u64>()
            .min(extents / legs.all);
    }
    (room >= extents).then_some(disks)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(disk: &str, volume: &str, count: u64) -> ExtentRun {
        ExtentRun {
            disk: disk.to_string(),
            group: "vg0".to_string(),
            volume: volume.to_string(),
            start: 10,
            count,
        }
    }

    #[test]
    fn each_leg_gets_its_share() {
        for (segment_type, stripes, extents) in [
            ("linear", 1, 11),
            ("striped", 2, 12),
            ("raid1", 2, 22),
            ("raid10", 4, 24),
            ("raid5_ls", 3, 18),
            ("raid6", 5, 20),
            ("vdo", 0, 11),
        ] {
            let legs = Legs::of(segment_type, stripes);
            assert_eq!(legs.extents_for(11), extents, "{segment_type}");
        }
    }

    #[test]
    fn a_range_ends_with_its_last_extent() {
        assert_eq!(run("/dev/sdb", "web", 5).as_range(), "/dev/sdb:10-14");
    }

    #[test]
    fn a_volume_stays_on_its_disks_while_each_leg_has_room() {
        let runs = [
            run("a", "[web_rimage_0]", 1),
            run("a", "", 100),
            run("b", "[web_rimage_1]", 1),
            run("b", "", 10),
            run("c", "web2", 1),
            run("c", "", 1000),
        ];
        let (linear, mirror) = (Legs::of("linear", 1), Legs::of("raid1", 2));
        let both = Some(vec!["a", "b"]);
        assert_eq!(own_disks_with_room("web", mirror, 20, &runs), both);
        assert_eq!(own_disks_with_room("web", mirror, 22, &runs), None);
        assert_eq!(own_disks_with_room("web", linear, 110, &runs), both);
        assert_eq!(own_disks_with_room("web", linear, 111, &runs), None);
    }
}
