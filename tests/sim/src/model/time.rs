//! What happens while simulated time passes.

use crate::invariants::Kind;
use crate::model::domu_config::resource_behind;
use crate::model::{Fleet, Millis};

/// The longest step of the model, except during long waits.
const STEP: Millis = 100;

impl Fleet {
    /// Lets time pass: DRBD notices lost peers, links are restored, resyncs end, and running guests
    /// write their heartbeats.
    pub fn pass(&mut self, time: Millis) {
        let until = self.clock + time;
        while self.clock < until {
            // Longer steps during long waits, because a daemon waits for minutes.
            let step = if until - self.clock > 20 * STEP {
                5 * STEP
            } else {
                STEP
            };
            let step = step.min(until - self.clock);
            self.clock += step;
            self.mend_due();
            self.notice_losses();
            self.make_due_helper_calls();
            self.give_up_without_address();
            self.finish_resizes();
            self.finish_syncs();
            self.settle_links();
            self.demote_unused();
            self.beat(step);
            self.reap();
        }
    }

    /// Every running guest writes a heartbeat to each of its DRBD disks.
    fn beat(&mut self, step: Millis) {
        let mut running = Vec::new();
        for host in self.hosts.values_mut() {
            for domain in &mut host.domains {
                if domain.executes() {
                    domain.ran += step / 10;
                    running.push((host.name.clone(), domain.id));
                }
            }
        }
        for (host, id) in running {
            self.beat_of(&host, id);
        }
    }

    fn beat_of(&mut self, host: &str, id: u32) {
        let Some(domain) = self.host(host).domains.iter().find(|it| it.id == id) else {
            return;
        };
        let (guest, last_beat) = (domain.guest.clone(), domain.beat);
        let acknowledged = self.acknowledged.get(&guest).copied().unwrap_or(0);
        let disks: Vec<(String, usize)> = domain
            .disks
            .iter()
            .filter(|d| d.open && d.state == 4 && d.writable)
            .filter_map(|d| resource_behind(d, &self.resources))
            .collect();
        if disks.is_empty() {
            return;
        }
        // A further disk of `disk add` has none of the guest's writes. Other disks in place of all its own are old data.
        let earlier = self
            .guests
            .get(&guest)
            .map_or(Vec::new(), |it| it.resources.clone());
        let keeps_its_disks = !earlier.is_empty()
            && earlier
                .iter()
                .all(|name| disks.iter().any(|(it, _)| it == name));
        if last_beat == 0 {
            self.note_start(
                &guest,
                host,
                disks.iter().map(|(it, _)| it.clone()).collect(),
            );
        }
        for (resource, volume) in &disks {
            // Without a disk here or on a peer, the guest gets errors instead of old data.
            let replica = self.replica(host, resource);
            if replica.is_some_and(|it| it.is_diskless() && !it.has_good_peer()) {
                continue;
            }
            let found = self.read_beat(host, resource, *volume, &guest);
            let is_further = keeps_its_disks
                && found == 0
                && !earlier.contains(resource)
                && self.unused_disks.contains(resource);
            if found < acknowledged && !is_further {
                self.add_finding(
                    Kind::StaleData,
                    &format!("{guest}/{host}/{resource}"),
                    &format!(
                        "{guest} executes on {host}, whose {resource} ends at beat {found}; {acknowledged} was acknowledged"
                    ),
                );
            } else if let Some(peer) = self.peer_with_more_writes(host, resource) {
                let text =
                    format!("{guest} executes on {host}, whose {resource} lacks writes of {peer}");
                self.add_finding(
                    Kind::StaleData,
                    &format!("{guest}/{host}/{resource}"),
                    &text,
                );
            }
        }
        let beat = last_beat.max(acknowledged) + 1;
        let written = disks.iter().fold(true, |all, (resource, volume)| {
            self.write_beat(host, resource, *volume, &guest, beat) && all
        });
        if written {
            self.acknowledged.insert(guest, beat);
            if let Some(domain) = self.host_mut(host).domain_by_id(id) {
                domain.beat = beat;
            }
        }
    }
}
