//! Which writes a disk really has. DRBD does not know this, and its generations may say otherwise.

use crate::invariants::Kind;
use crate::model::Fleet;
use crate::model::sync::Comparison;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ops::Range;
use xen_drbd::core::drbd::Disk;

/// A set of writes to one resource. Each host numbers those that it issues.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Writes(BTreeMap<String, Vec<Range<u64>>>);

impl Writes {
    pub(crate) fn add(&mut self, writer: &str, number: u64) {
        let runs = self.0.entry(writer.to_string()).or_default();
        match runs.last_mut() {
            Some(run) if run.end == number => run.end += 1,
            _ => runs.push(number..number + 1),
        }
    }

    /// Whether this set has every write of the other.
    pub fn includes(&self, other: &Writes) -> bool {
        let mut writers = other.0.iter();
        writers.all(|(writer, runs)| runs.iter().all(|run| self.has_run(writer, run)))
    }

    pub fn has(&self, writer: &str, number: u64) -> bool {
        self.has_run(writer, &(number..number + 1))
    }

    fn has_run(&self, writer: &str, run: &Range<u64>) -> bool {
        let mut ours = self.0.get(writer).into_iter().flatten();
        ours.any(|it| it.start <= run.start && run.end <= it.end)
    }
}

impl Fleet {
    /// Compares two disks by the writes that they have, whatever their generations are.
    pub fn compare_data(&self, resource: &str, a: &str, b: &str) -> Comparison {
        let (Some(first), Some(second)) = (self.replica(a, resource), self.replica(b, resource))
        else {
            return Comparison::Same;
        };
        let (first, second) = (&first.writes, &second.writes);
        match (first.includes(second), second.includes(first)) {
            (true, true) => Comparison::Same,
            (true, false) => Comparison::FirstNewer,
            (false, true) => Comparison::SecondNewer,
            (false, false) => Comparison::SplitBrain,
        }
    }

    /// A connected peer that has writes which this host lacks, although both are UpToDate.
    pub fn peer_with_more_writes(&self, host: &str, resource: &str) -> Option<String> {
        let replica = self.replica(host, resource)?;
        // On a shared resource they may be those of another guest, to another volume.
        if self.resource(resource)?.is_shared() {
            return None;
        }
        for (peer, link) in replica.connected() {
            let other = self.replica(peer, resource)?;
            if link.is_heard()
                && replica.is_up_to_date()
                && other.is_up_to_date()
                && replica.writes != other.writes
                && !replica.writes.includes(&other.writes)
            {
                return Some(peer.clone());
            }
        }
        None
    }

    /// Records it as a violation if this resync, which nobody has asked for, destroys writes.
    pub(crate) fn check_overwrite(&mut self, resource: &str, source: &str, target: &str) {
        let from = self.replica(source, resource).expect("a replica");
        // A source that gets a resync itself waits for that, and then has the data of its own source.
        let first = from.sources().find_map(|it| self.replica(it, resource));
        let from = first.unwrap_or(from);
        let to = self.replica(target, resource).expect("a replica");
        if !to.disks.contains(&Disk::Inconsistent) && !from.writes.includes(&to.writes) {
            let text = format!("{resource}: {source} overwrites newer data on {target}");
            self.add_finding(Kind::Overwritten, &format!("{resource}/{target}"), &text);
        }
    }
}
