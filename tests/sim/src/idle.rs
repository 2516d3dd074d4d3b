//! Long waits that cost no time.

use crate::programs::Watching;
use crate::{Fleet, Lab, Millis, When};

const SECOND: Millis = 1000;

impl Lab {
    /// Like [`Lab::pass`], but leaps over the time in which nothing happens. Guests write nothing
    /// in that time.
    pub fn wait(&self, time: Millis) {
        let until = self.clock() + time;
        while self.clock() < until {
            self.pass((until - self.clock()).min(SECOND));
            if self.is_steady() {
                let next = self.next_moment().map_or(until, |next| next.min(until));
                self.with(|f| f.clock = f.clock.max(next.saturating_sub(SECOND)));
            }
        }
    }

    /// `xl` waits until the memory of a domain that it has destroyed is free. False if its watcher
    /// ends it meanwhile.
    pub(crate) fn wait_until_freed(
        &self,
        host: &str,
        id: u32,
        watch: Option<&dyn Watching>,
    ) -> bool {
        while self.with(|f| f.is_being_freed(host, id)) {
            self.pass(SECOND);
            if let Some(watch) = watch {
                watch.tick();
                if watch.is_stopped() {
                    return false;
                }
            }
        }
        true
    }

    /// Whether everything stays as it is until a daemon, a receiver or a planned action is due.
    pub fn is_steady(&self) -> bool {
        self.hosts_with_hotplug_tasks().is_empty()
            && self.with(|f| !f.has_domain_to_reap() && f.is_drbd_steady())
    }

    fn next_moment(&self) -> Option<Millis> {
        let planned = self
            .plan()
            .into_iter()
            .filter_map(|planned| match planned.when {
                When::At(time) => Some(time),
                _ => None,
            });
        let mended = self.with(|f| f.links.values().filter_map(|link| link.mend_at).min());
        planned
            .chain(mended)
            .chain(self.next_turn_of_a_daemon())
            .chain(self.next_end_of_a_receiver())
            .min()
    }
}

impl Fleet {
    fn is_drbd_steady(&self) -> bool {
        let mut replicas = self
            .resources
            .iter()
            .flat_map(|resource| resource.on.values());
        self.handler_calls.is_empty()
            && self.helper_calls.is_empty()
            && replicas.all(|replica| {
                let mut links = replica.connected().map(|(_, link)| link);
                replica.held_until <= self.clock
                    && links.all(|link| link.silent_since.is_none() && link.sync_until.is_none())
            })
    }
}
