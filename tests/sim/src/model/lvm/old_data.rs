//! Which bytes of a volume an earlier guest has left, and whether a guest gets any of them.

use super::{LogicalVolume, VolumeKind, metadata_bytes};
use crate::invariants::Kind;
use crate::model::Fleet;

impl LogicalVolume {
    pub fn is_all_overwritten(&self) -> bool {
        self.is_overwritten(0, self.bytes)
    }

    pub fn is_overwritten(&self, from: u64, to: u64) -> bool {
        covers(self.overwritten.clone(), from, to)
    }

    fn has_foreign_data(&self, from: u64, to: u64) -> bool {
        !covers([&self.overwritten[..], &self.own_parts].concat(), from, to)
    }

    /// The metadata, which is for so many peers, stays where it is until DRBD moves it.
    pub fn extend(&mut self, more: u64, has_zeros: bool, peers: usize) {
        if let Some(end) = self.metadata_end {
            let start = end - metadata_bytes(end, self.slots.unwrap_or(peers));
            self.own_parts.push((start, end));
            let around = |&(from, to): &(u64, u64)| [(from, to.min(start)), (from.max(end), to)];
            let parts = self.overwritten.iter().flat_map(around);
            self.overwritten = parts.filter(|(from, to)| from < to).collect();
        }
        let added = (self.bytes, self.bytes + more);
        if has_zeros {
            self.overwritten.push(added);
        } else if matches!(self.kind, VolumeKind::Thin(_)) {
            self.own_parts.push(added);
        }
        self.bytes += more;
    }
}

fn covers(mut parts: Vec<(u64, u64)>, from: u64, to: u64) -> bool {
    parts.sort();
    let mut reached = from;
    for (start, end) in parts {
        if start <= reached {
            reached = reached.max(end);
        }
    }
    reached >= to
}

impl Fleet {
    /// Every change of a device's size goes through here. The guest can read the added space from
    /// the volumes of the `sources`.
    pub(crate) fn grow_device(&mut self, name: &str, bytes: u64, sources: &[&str]) {
        let resource = self.resource_mut(name).expect("a resource");
        let before = std::mem::replace(&mut resource.bytes, bytes);
        for host in sources {
            for disk in self.resource(name).expect("a resource").disks_on(host) {
                let volume = self.logical_volume(host, &disk);
                if volume.is_some_and(|it| it.has_foreign_data(before, bytes)) {
                    let text = format!("{name} grows over an earlier guest's data on {host}");
                    self.add_finding(Kind::ForeignData, name, &text);
                }
            }
        }
    }
}
