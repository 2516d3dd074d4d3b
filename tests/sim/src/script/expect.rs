//! The lines that begin with `expect`.

use super::judged::Excuse;
use super::{Player, STATE_FILE};

impl Player {
    pub(super) fn expect(&mut self, kind: &str) -> Result<(), String> {
        let words: Vec<&str> = kind.split_whitespace().collect();
        let last = || {
            self.last
                .as_ref()
                .ok_or_else(|| "there was no command yet".to_string())
        };
        let wrong = match words.as_slice() {
            ["exit", code] => {
                let ran = last()?;
                (ran.killed || ran.code.to_string() != *code)
                    .then(|| format!("{} ended with {}", ran.command, ran.code))
            }
            ["lines", most] => {
                let most: usize = most.parse().map_err(|_| "not a number")?;
                let count = last()?.out.lines().count() + last()?.err.lines().count();
                (count > most).then(|| format!("it printed {count}"))
            }
            ["ran", count, program] => {
                let mark = format!("] run {program} ");
                let journal = self.lab.journal();
                // A program without arguments ends its line.
                let has_mark = |line: &&str| format!("{line} ").contains(&mark);
                let seen = journal.lines().filter(has_mark).count();
                (seen.to_string() != *count).then(|| format!("it ran {seen} times"))
            }
            ["snapshots", count] => self.lab.with(|f| {
                let volumes = f.hosts.values().flat_map(|host| &host.volumes);
                let seen = volumes.filter(|it| it.device_bytes > 0).count();
                let unequal = f.unequal_snapshot().map(|it| format!("{it} differs"));
                unequal.or((seen.to_string() != *count).then(|| format!("there are {seen}")))
            }),
            [kind @ ("held" | "unheld"), host, resource] => {
                let is_held = self
                    .lab
                    .with(|f| f.replica(host, resource).map(|it| it.suspended_by_user));
                (is_held != Some(*kind == "held")).then(|| "it is not".to_string())
            }
            ["rolled-back", resource, host] => self.lab.with(|f| {
                let data = f.replica(host, resource).map(|it| &it.data[0]);
                let volumes = f.hosts.values().flat_map(|host| &host.volumes);
                let mut snapshots =
                    volumes.filter(|it| it.name.starts_with(&format!("snap-{resource}-0-")));
                (!snapshots.any(|it| Some(&it.beats) == data)).then(|| format!("it has {data:?}"))
            }),
            ["killed"] => (!last()?.killed).then(|| "it was not killed".to_string()),
            ["says", ..] | ["silent", ..] => {
                let (kind, text) = kind.split_once(' ').unwrap_or((kind, ""));
                let ran = last()?;
                let said =
                    [&ran.out, &ran.err].map(|said| unbroken(said).contains(&unbroken(text)));
                let said = said.contains(&true);
                (said != (kind == "says"))
                    .then(|| format!("{} says: {}{}", ran.command, ran.err, ran.out))
            }
            [kind @ ("logged" | "unlogged"), host, text @ ..] => {
                let log = self.lab.with(|f| f.host(host).syslog.join("\n"));
                (log.contains(&text.join(" ")) != (*kind == "logged"))
                    .then(|| format!("its log is:\n{log}"))
            }
            [kind @ ("stored" | "unstored"), host, part, text] => {
                let record = self.lab.with(|f| f.host(host).record());
                let found = record.pointer(part).ok_or("the record has no such part")?;
                (found.to_string().contains(text) != (*kind == "stored"))
                    .then(|| format!("it has {found}"))
            }
            ["programs", most] | ["programs", most, "in", "block-drbd", _] => {
                let (ran, journal) = (last()?, self.lab.journal());
                let most: usize = most.parse().map_err(|_| "not a number")?;
                let begin = format!(" {}# {}\n", ran.host, ran.command);
                let journal = journal.rsplit_once(&begin).map_or("", |(_, of_it)| of_it);
                let mark = match words.get(4) {
                    Some(verb) => format!(" block-drbd: {verb} started "),
                    None => "] run ".to_string(),
                };
                // xen-migrate tries `xm` if there is no `xl`, and the other way round.
                let is_one = |line: &&str| line.contains(&mark) && !line.contains("] run xm ");
                let started: Vec<&str> = journal.lines().filter(is_one).collect();
                let count = started.len();
                (count > most || (count == 0 && most > 0))
                    .then(|| format!("it started {count}:\n{}", started.join("\n")))
            }
            ["runs", guest, "nowhere"] => {
                let on = self.lab.runs_on(guest);
                (!on.is_empty()).then(|| format!("it runs on {}", on.join(" and ")))
            }
            ["runs", guest, "on", host] => {
                let on = self.lab.runs_on(guest);
                (on != [*host]).then(|| format!("it runs on {on:?}"))
            }
            ["created", "on", host, guests @ ..] => {
                let created = self.lab.created_on(host);
                let names: Vec<&str> = created.iter().map(|(_, name)| name.as_str()).collect();
                (names != guests).then(|| format!("it has created {names:?}"))
            }
            ["suspended", guest, "at", "most", time] => {
                let pause = self.lab.with(|f| {
                    let last = f.migrations.iter().rfind(|it| it.guest == *guest)?;
                    Some(last.ended? - last.suspended?)
                });
                let pause = pause.ok_or("no migration has suspended it")?;
                (pause > super::words::millis(time)?).then(|| format!("it was for {pause} ms"))
            }
            ["cap", guest, cap] => {
                let caps = self.lab.caps(guest);
                (format!("{caps:?}") != format!("[{cap}]")).then(|| format!("it has {caps:?}"))
            }
            ["role", host, resource, role] => {
                let is = self.lab.role(host, resource).to_string();
                (is != *role).then(|| format!("it is {is}"))
            }
            ["in", "order", guest, host] => self.disorder(guest, host),
            ["shut", resource] => self.open(resource),
            ["finding", kind] => {
                self.expected.insert((*kind).to_string());
                let found = self
                    .lab
                    .findings()
                    .iter()
                    .any(|f| format!("{:?}", f.kind) == *kind);
                (!found).then(|| "it was not found".to_string())
            }
            ["breach", rest @ ..] => {
                self.excuses.push(Excuse::parse(&rest.join(" "))?);
                None
            }
            _ => return Err("not an expectation".to_string()),
        };
        if let Some(wrong) = wrong {
            self.broken.push(format!("expect {kind}: {wrong}"));
        }
        Ok(())
    }

    /// A host on which the options in force are not those of the config file.
    fn open(&self, resource: &str) -> Option<String> {
        let fleet = self.lab.fleet();
        let found = fleet
            .resource(resource)?
            .on
            .iter()
            .find(|(_, r)| r.up && r.options != r.configured);
        found.map(|(host, r)| {
            format!(
                "on {host}: {:?}, and the file says {:?}",
                r.options, r.configured
            )
        })
    }

    /// What is wrong if a domU should run on this host and nothing else should be left to do.
    fn disorder(&self, guest: &str, host: &str) -> Option<String> {
        let fleet = self.lab.fleet();
        let on = self.lab.runs_on(guest);
        if on != [host] {
            return Some(format!("it runs on {on:?}"));
        }
        if self.lab.disk_states(host, guest).iter().any(|s| *s != 4) {
            return Some("a disk of it is dead".to_string());
        }
        for other in fleet.hosts.values().filter(|h| h.powered) {
            let copies: Vec<&str> = other
                .domains
                .iter()
                .filter(|d| d.guest == guest)
                .map(|d| d.name.as_str())
                .collect();
            let wanted: &[&str] = if other.name == host { &[guest] } else { &[] };
            if copies != wanted {
                return Some(format!("copies on {}: {copies:?}", other.name));
            }
            for resource in fleet
                .resources_of(&other.name)
                .into_iter()
                .filter(|r| fleet.guest_uses(guest, r))
            {
                let role = self.lab.role(&other.name, &resource).to_string();
                let is_shared = fleet.resource(&resource).is_some_and(|it| it.is_shared());
                if (role == "Primary") != (other.name == host) && !is_shared {
                    return Some(format!("{resource} is {role} on {}", other.name));
                }
                let Some(replica) = fleet
                    .resource(&resource)
                    .and_then(|r| r.on.get(&other.name))
                else {
                    continue;
                };
                if replica.options != replica.configured {
                    return Some(format!(
                        "the options of {resource} on {} are not the file's: {:?}",
                        other.name, replica.options
                    ));
                }
                if self.lab.connection(&other.name, &resource) != "Connected" {
                    return Some(format!("{resource} is not connected on {}", other.name));
                }
            }
            let record = self.lab.file(&other.name, STATE_FILE).unwrap_or_default();
            let flight = |row: &&str| {
                row.split_whitespace().next() == Some(guest)
                    && ["leaving", "arriving", "returning", "open="]
                        .iter()
                        .any(|w| row.contains(w))
            };
            if let Some(row) = record.lines().find(flight) {
                return Some(format!("the record of {}: {row}", other.name));
            }
            if let Some(lock) = self
                .lab
                .locks(&other.name)
                .into_iter()
                .find(|l| l.ends_with(&format!("-{guest}")))
            {
                return Some(format!("{} still holds the lock {lock}", other.name));
            }
        }
        None
    }

    /// Reports violated invariants that the scenario does not expect, and actions that never
    /// happened.
    pub(super) fn check_findings(&mut self) {
        for found in self.lab.findings() {
            if !self.expected.contains(&format!("{:?}", found.kind)) {
                self.broken
                    .push(format!("{:?}: {}", found.kind, found.text));
            }
        }
        if self.lab.planned() > 0 {
            self.broken.push(format!(
                "{} planned actions never had their moment",
                self.lab.planned()
            ));
        }
    }
}

/// The text without line breaks.
fn unbroken(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}
