//! What the operator has asked for, taken from the typed commands and not from the program's records.

use super::{is_refused, truth};
use crate::model::sync::Comparison;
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

/// Guests, each with a host on which nothing shows that its data is old.
pub(crate) type SeeminglyNewest = Vec<(String, String)>;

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

    /// Before a command. Only a failover needs the result.
    pub(crate) fn seemingly_newest(&self, command: &str) -> SeeminglyNewest {
        let mut places = Vec::new();
        if !command.split(' ').any(|word| word == "failover") {
            return places;
        }
        for guest in self.guests.keys() {
            let mut hosts = truth::holders(self, guest);
            hosts.retain(|host| self.seems_newest(guest, host));
            places.extend(hosts.iter().map(|it| (guest.clone(), it.to_string())));
        }
        places
    }

    /// DRBD calls the disks UpToDate, and no host that can be asked has more.
    fn seems_newest(&self, guest: &str, host: &str) -> bool {
        truth::resources_of(self, guest).iter().all(|resource| {
            let mut asked = truth::hosts_of(resource);
            asked.retain(|other| truth::can_ask(self, host, other));
            let is_ahead = |other: &&str| truth::lacks_writes(self, &resource.name, host, other);
            resource.on.get(host).is_some_and(|it| it.is_up_to_date())
                && !asked.iter().any(is_ahead)
        })
    }

    /// The stated limit of a failover: a dead host had gone on alone, and `host` could not know.
    fn has_dead_host_gone_on(&self, guest: &str, host: &str) -> bool {
        let is_taken_here = truth::runs_on(self, guest).is_none_or(|it| it == host);
        let mut resources = truth::resources_of(self, guest).into_iter();
        let has_gone_on = resources.any(|resource| {
            let mut dead = resource.on.keys().filter(|it| !truth::is_on(self, it));
            dead.any(|other| {
                let generations = self.compare(&resource.name, host, other);
                matches!(
                    generations,
                    Comparison::SecondNewer | Comparison::SplitBrain
                ) || truth::lacks_writes(self, &resource.name, host, other)
            })
        });
        truth::is_on(self, host) && is_taken_here && has_gone_on
    }

    /// `has_agreed`: the command has asked a question, and the answer was yes.
    pub(crate) fn note_command(&mut self, ran: &Ran, before: &SeeminglyNewest, has_agreed: bool) {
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
        // Who makes a replica UpToDate by force has chosen its data.
        if let ("drbdadm", "primary", ["--force", resource]) = (program, verb, arguments) {
            for guest in self.guests.values_mut() {
                guest.may_start_on_old_data |= guest.resources.iter().any(|it| it == resource);
            }
        }
        let is_ours = ["xen-migrate", "xen-drbd-auto", "domu"].contains(&program);
        if !is_ours || is_refused(ran) || arguments.contains(&"--dry-run") {
            return;
        }
        let said = format!("{} {}", ran.err, ran.out);
        let said = Vec::from_iter(said.split_whitespace()).join(" ");
        let is_failover = verb == "failover";
        let called_old = guests_called_old(&said);

        let is_for_all = arguments.first().is_some_and(|first| {
            let is_host = self.resolve(first).is_some() && !self.guests.contains_key(*first);
            *first == "ALL" || is_failover && is_host
        });

        for name in Vec::from_iter(self.guests.keys().cloned()) {
            let is_named = !is_for_all && arguments.contains(&name.as_str());
            let is_running = truth::runs_on(self, &name).is_some();
            let mut places = before.iter().filter(|(guest, _)| *guest == name);
            let could_not_know = places.any(|(_, host)| self.has_dead_host_gone_on(&name, host));
            let guest = self.guests.get_mut(&name).expect("listed");
            let is_start = is_failover || matches!(verb, "start" | "restart");
            guest.wish = match verb {
                _ if program == "domu" => Wish::Unclear,
                _ if !is_named => guest.wish,
                "stop" if ran.code == 0 && !is_running => Wish::Off,
                "rollback" if ran.code == 0 && !is_running => Wish::Off,
                "rollback" if !is_running => Wish::Unclear,
                "stop" | "forget" | "remove" => Wish::Unclear,
                _ if is_start && ran.code == 0 && is_running => Wish::Running,
                _ if is_start && guest.wish == Wish::Off => Wish::Unclear,
                _ => guest.wish,
            };
            let is_mentioned = is_named
                || mentions(&said, &name)
                || guest.resources.iter().any(|it| mentions(&said, it));
            let was_asked = said.contains(&format!("hall {name} be started on old or doubtful"));
            let is_accepted = has_agreed && (was_asked || called_old.contains(&name.as_str()))
                || is_mentioned && arguments.contains(&"--accept-old-data");
            if is_accepted || is_mentioned && could_not_know {
                guest.may_start_on_old_data = true;
                guest.may_fork = true;
            }
        }
        if let ("remove", [name, ..]) = (verb, arguments) {
            let resources = self.guests.get(*name).map(|it| it.resources.clone());
            self.removed_disks.extend(resources.unwrap_or_default());
            // A later guest of this name is another one.
            if ran.code == 0 {
                self.acknowledged.remove(*name);
            }
        }
        match (verb, arguments) {
            ("disk", ["add", name, ..]) => self.unused_disks.insert(name.to_string()),
            ("disk", ["remove", name, ..]) => self.removed_disks.insert(name.to_string()),
            _ => false,
        };
    }
}

/// As a whole word: `web2` is no mention of `web`.
fn mentions(said: &str, name: &str) -> bool {
    let mut words = said.split(|c: char| !c.is_alphanumeric() && !"-_.".contains(c));
    words.any(|word| word.trim_end_matches('.') == name)
}

/// The guests in each `WARNING: the data may be older than on HOSTS: GUEST, GUEST`, or `is older`,
/// which comes before the question of a host's failover.
fn guests_called_old(said: &str) -> Vec<&str> {
    let mut guests = Vec::new();
    for warning in said.split("WARNING: the data ").skip(1) {
        if !warning.starts_with("is older than on ")
            && !warning.starts_with("may be older than on ")
        {
            continue;
        }
        let (_hosts, rest) = warning.split_once(": ").unwrap_or_default();
        for word in rest.split(' ') {
            guests.push(word.trim_end_matches(','));
            if !word.ends_with(',') {
                break;
            }
        }
    }
    guests
}
