//! What the operator has asked for, taken from the typed commands and not from the program's records.

use super::{is_refused, truth};
use crate::{Fleet, Ran};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// A guest that has run on DRBD.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Guest {
    /// Those that it was last started with.
    pub resources: Vec<String>,
    pub wish: Wish,
    /// The hosts that have had no chance to learn that it is new, or runs again after a `stop`.
    pub unaware: BTreeSet<String>,
    /// The hosts that no list has told of that, although they may have seen its disks in use. To
    /// them its end looks like a `stop`, unless they have seen its host die.
    pub untold: BTreeSet<String>,
    /// The operator has accepted old data, and it has not run on that yet.
    pub may_start_on_old_data: bool,
    /// Its replicas may go separate ways, until they are connected again.
    pub may_fork: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Wish {
    #[default]
    Running,
    Off,
    /// A `stop` or a `start` has not reached its end, or Pacemaker decides.
    Unclear,
}

/// How a failover warns of old data.
const WARNINGS: [&str; 3] = ["older than", "will be lost", "writes are lost"];

impl Fleet {
    pub(crate) fn note_start(&mut self, name: &str, host: &str, resources: Vec<String>) {
        let is_news = match self.guests.get(name) {
            Some(guest) => guest.wish != Wish::Running,
            None => resources.iter().all(|it| self.unused_disks.contains(it)),
        };
        let guest = self.guests.entry(name.to_string()).or_default();
        guest.resources = resources;
        if is_news {
            guest.unaware = self.hosts.keys().cloned().collect();
        }
        guest.unaware.remove(host);
        if is_news {
            guest.untold.clone_from(&guest.unaware);
        }
        guest.untold.remove(host);
        if guest.wish == Wish::Off {
            guest.wish = Wish::Unclear;
        }
    }

    /// The timer and the cluster's monitor see DRBD's roles. The timer and `start` send the lists.
    fn note_news(&mut self, ran: &Ran) {
        let has_synced = ran.command.starts_with("xen-migrate check --sync");
        let has_looked = has_synced || ran.command == "hosts monitor";
        for name in Vec::from_iter(self.guests.keys().cloned()) {
            let mut resources = truth::resources_of(self, &name).into_iter();
            let has_seen = has_looked && resources.all(truth::is_replicated);
            let Some(place) = truth::runs_on(self, &name) else {
                let has_seen_it_idle = has_seen && !truth::has_unnoticed_loss(self);
                let holders = truth::holders(self, &name);
                let has_seen_the_loss = has_looked
                    && holders.contains(ran.host.as_str())
                    && holders.iter().any(|host| !truth::is_on(self, host))
                    && !truth::has_unnoticed_loss(self);
                let guest = self.guests.get_mut(&name).expect("listed");
                if has_seen_the_loss && !guest.unaware.contains(&ran.host) {
                    guest.untold.remove(&ran.host);
                }
                if has_seen_it_idle && guest.untold.contains(&ran.host) {
                    guest.unaware.insert(ran.host.clone());
                }
                continue;
            };
            let has_sent = has_synced && place == ran.host
                || ran.command == format!("xen-migrate start {name}");
            let mut told = Vec::from_iter(self.hosts.keys().cloned());
            told.retain(|host| has_sent && truth::can_ask(self, place, host));
            let guest = self.guests.get_mut(&name).expect("listed");
            if has_seen {
                guest.unaware.remove(&ran.host);
            }
            guest.unaware.retain(|host| !told.contains(host));
            guest.untold.retain(|host| !told.contains(host));
        }
    }

    pub(crate) fn note_command(&mut self, ran: &Ran) {
        // The guest's writes show only its first start on a disk.
        for (name, guest) in self.guests.clone() {
            let is_start = ran.command == format!("xen-migrate start {name}")
                || ran
                    .command
                    .starts_with(&format!("xen-migrate failover {name} "));
            let has_started = is_start && ran.out.contains("is now running");
            if (guest.wish == Wish::Off || has_started)
                && let Some(host) = truth::runs_on(self, &name).map(String::from)
            {
                self.note_start(&name, &host, guest.resources);
            }
        }
        if ran.code == 0
            && self
                .guests
                .values()
                .any(|it| it.unaware.len() + it.untold.len() > 0)
        {
            self.note_news(ran);
        }
        let words = ran.command.split(' ');
        let words: Vec<&str> = words.skip_while(|word| word.contains('=')).collect();
        let [program, verb, ref arguments @ ..] = words[..] else {
            return;
        };
        let is_ours = ["xen-migrate", "xen-drbd-auto", "domu"].contains(&program);
        if !is_ours || is_refused(ran) || arguments.contains(&"--dry-run") {
            return;
        }
        let said = format!("{} {}", ran.err, ran.out);
        let said = Vec::from_iter(said.split_whitespace()).join(" ");
        let is_failover = matches!(verb, "failover" | "force-start");
        let accepts_old_data = arguments.contains(&"--accept-old-data")
            || is_failover && WARNINGS.iter().any(|words| said.contains(words));

        for name in Vec::from_iter(self.guests.keys().cloned()) {
            let is_named = arguments.first() != Some(&"ALL") && arguments.contains(&name.as_str());
            let is_running = truth::runs_on(self, &name).is_some();
            let guest = self.guests.get_mut(&name).expect("listed");
            let is_start = is_failover || matches!(verb, "start" | "restart");
            guest.wish = match verb {
                _ if program == "domu" => Wish::Unclear,
                _ if !is_named => guest.wish,
                "stop" if ran.code == 0 && !is_running => Wish::Off,
                "stop" | "forget" => Wish::Unclear,
                _ if is_start && ran.code == 0 && is_running => Wish::Running,
                _ if is_start && guest.wish == Wish::Off => Wish::Unclear,
                _ => guest.wish,
            };
            let is_meant = is_named
                || said.contains(&name)
                || guest.resources.iter().any(|it| said.contains(it));
            if accepts_old_data && is_meant {
                guest.may_start_on_old_data = true;
                guest.may_fork = true;
            }
        }
        match (verb, arguments) {
            ("disk", ["add", name, ..]) => self.unused_disks.insert(name.to_string()),
            ("disk", ["remove", name, ..]) => self.removed_disks.insert(name.to_string()),
            _ => false,
        };
    }
}
