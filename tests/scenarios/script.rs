//! Runs a scenario. README.md describes its language.

use super::troubled::Trouble;
use sim::model::{Conf, Fleet};
use sim::{Action, DiskForm, Lab, Millis, Phase, Quirk, Ran, Stage, Version, When};
use std::collections::BTreeSet;
use xen_drbd::core::drbd::{DrbdVersion, Fencing};
use xen_drbd::core::xen::Toolstack;

/// The result of a scenario.
pub struct Played {
    /// Each line of the script, with the output of its commands.
    pub printed: String,
    /// The state of all hosts at the end.
    pub end: String,
    /// The expectations that did not hold.
    pub broken: Vec<String>,
    /// The commands that printed a `Fix:`.
    pub advised: Vec<Advised>,
    /// The journal of the hosts, for the message of a failed test.
    pub story: String,
}

/// A command that printed a `Fix:`, and the state of the hosts after it.
pub struct Advised {
    pub words: Vec<String>,
    pub ran: Ran,
    pub fleet: Fleet,
}

/// Runs a scenario. An error is a mistake in the scenario itself.
pub fn play(start: &str, script: &str) -> Result<Played, String> {
    let lab = begin(start)?;
    let trouble = Trouble::on(&lab);
    let mut player = Player {
        lab,
        trouble,
        printed: String::new(),
        broken: Vec::new(),
        advised: Vec::new(),
        last: None,
        results_printed: 0,
        expected: BTreeSet::new(),
    };
    for (n, line) in script.lines().enumerate() {
        let line = line.trim();
        if !line.is_empty() {
            player
                .line(line)
                .map_err(|why| format!("script:{}: {why}: {line}", n + 1))?;
        }
    }
    let end = player.look();
    player.check_findings();
    Ok(Played {
        printed: player.printed,
        end,
        broken: player.broken,
        advised: player.advised,
        story: player.lab.journal(),
    })
}

struct Player {
    lab: Lab,
    trouble: Trouble,
    printed: String,
    broken: Vec<String>,
    advised: Vec<Advised>,
    last: Option<Ran>,
    /// How many results of planned commands have been printed.
    results_printed: usize,
    expected: BTreeSet<String>,
}

impl Player {
    fn line(&mut self, line: &str) -> Result<(), String> {
        if let Some(kind) = line.strip_prefix("expect ") {
            return self.expect(kind);
        }
        self.printed += &format!(
            "{}{line}\n",
            if self.printed.is_empty() || line.starts_with('#') {
                ""
            } else {
                "\n"
            }
        );
        if line.starts_with('#') {
            return Ok(());
        }
        if let Some((host, time, argv)) = command(line)? {
            let argv: Vec<&str> = argv.iter().map(String::as_str).collect();
            self.trouble.begin();
            let ran = match time {
                Some(time) => self.lab.run_for(&host, &argv, time),
                None => self.lab.run(&host, &argv),
            };
            if self.lab.take_answer().is_some() {
                self.broken.push(format!("{line}: it asked nothing"));
            }
            self.print_planned();
            self.print_result(&ran);
            if time.is_none() && (ran.err.contains("Fix: ") || ran.out.contains("Fix: ")) {
                self.advised.push(Advised {
                    words: argv.iter().map(|word| word.to_string()).collect(),
                    ran: ran.clone(),
                    fleet: self.lab.fleet(),
                });
            }
            self.last = Some(ran);
            return Ok(());
        }
        let words: Vec<&str> = line.split_whitespace().collect();
        if line == "look" {
            self.printed += &self.look();
        } else if let ["answer", answer] = words.as_slice() {
            self.lab.answer(*answer == "y");
        } else if words
            .first()
            .is_some_and(|w| ["table", "file", "clock", "split-brain", "unadjusted"].contains(w))
        {
            start_line(&self.lab, &words, line)?;
        } else if let ["hide" | "unhide", host, path] = words.as_slice() {
            let hidden = format!("{path}.hidden");
            let (from, to) = if words[0] == "hide" {
                (*path, hidden.as_str())
            } else {
                (hidden.as_str(), *path)
            };
            let text = self.lab.file(host, from).ok_or("no such file")?;
            self.lab.put(host, to, &text);
            self.lab.with(|f| f.host_mut(host).files.remove(from));
        } else if let Some(time) = line.strip_prefix("pass ") {
            self.lab.pass(millis(time)?);
        } else if let Some((trigger, what)) = trigger(line)? {
            match trigger {
                Trigger::In(time) => self.lab.inject_in(time, what),
                Trigger::When(when) => self.lab.inject(when, what),
            }
        } else {
            self.lab.perform(&action(line)?, None);
        }
        self.print_planned();
        Ok(())
    }

    /// Prints the results of planned commands since the last call.
    fn print_planned(&mut self) {
        let ran = self.lab.ran();
        for ran in ran.iter().skip(self.results_printed) {
            self.printed += &format!("  [meanwhile {}$ {}]\n", ran.host, ran.command);
            self.print_result(ran);
        }
        self.results_printed = ran.len();
    }

    fn print_result(&mut self, ran: &Ran) {
        for line in ran.err.lines() {
            self.printed += format!("  ~ {}", without_times(line)).trim_end();
            self.printed += "\n";
        }
        for line in ran.out.lines() {
            self.printed += format!("  | {}", without_times(line)).trim_end();
            self.printed += "\n";
        }
        self.printed += &if ran.killed {
            "  killed\n".to_string()
        } else {
            format!("  exit {}\n", ran.code)
        };
    }

    /// The state of all hosts: domUs, domains, DRBD, state files and locks.
    fn look(&self) -> String {
        let fleet = self.lab.fleet();
        let mut text = String::new();
        let guests: BTreeSet<String> = fleet.acknowledged.keys().cloned().collect();
        for guest in guests {
            let on = self.lab.runs_on(&guest);
            let place = if on.is_empty() {
                "runs nowhere".to_string()
            } else {
                format!("runs on {}", on.join(" AND "))
            };
            text += &format!("  {guest} {place}\n");
        }
        for host in fleet.hosts.values() {
            if !host.powered {
                text += &format!("  {}: off\n", host.name);
                continue;
            }
            let domains: Vec<String> = self
                .lab
                .domains(&host.name)
                .iter()
                .map(|(n, s)| format!("{n} {s}"))
                .collect();
            text += &format!(
                "  {}: {}\n",
                host.name,
                if domains.is_empty() {
                    "no domU".into()
                } else {
                    domains.join(", ")
                }
            );
            for resource in fleet.resources_of(&host.name) {
                let (two, fencing) = self.lab.options(&host.name, &resource);
                let two = if two {
                    "two Primaries allowed"
                } else {
                    "one Primary"
                };
                let role = self.lab.role(&host.name, &resource);
                let connection = self.lab.connection(&host.name, &resource);
                text += &format!("    {resource}: {role} {connection}, {two}, fencing {fencing}\n");
            }
            for row in self
                .lab
                .file(&host.name, STATE_FILE)
                .unwrap_or_default()
                .lines()
                .filter(|l| !l.starts_with('#'))
            {
                let words: Vec<&str> = row.split_whitespace().collect();
                text += &format!("    record: {}\n", without_times(&words.join(" ")));
            }
            let locks = self.lab.locks(&host.name);
            if !locks.is_empty() {
                text += &format!("    locked: {}\n", locks.join(", "));
            }
        }
        for found in &fleet.findings {
            // The number of heartbeats depends on how long everything took.
            let words = found.text.split(' ').map(|w| {
                if w.bytes().all(|b| b.is_ascii_digit() || b == b';') {
                    "N"
                } else {
                    w
                }
            });
            text += &format!(
                "  FOUND {:?}: {}\n",
                found.kind,
                words.collect::<Vec<_>>().join(" ")
            );
        }
        if self.lab.planned() > 0 {
            text += &format!(
                "  {} planned deeds never had their moment\n",
                self.lab.planned()
            );
        }
        text
    }

    fn expect(&mut self, kind: &str) -> Result<(), String> {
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
            ["programs", most] => {
                let (ran, story) = (last()?, self.lab.journal());
                let most: usize = most.parse().map_err(|_| "not a number")?;
                let begin = format!(" {}# {}\n", ran.host, ran.command);
                let story = story.rsplit_once(&begin).map_or("", |(_, of_it)| of_it);
                // xen-migrate tries `xm` if there is no `xl`, and the other way round.
                let is_one = |line: &&str| line.contains("] run ") && !line.contains("] run xm ");
                let started: Vec<&str> = story.lines().filter(is_one).collect();
                let count = started.len();
                (count > most).then(|| format!("it started {count}:\n{}", started.join("\n")))
            }
            ["runs", guest, "nowhere"] => {
                let on = self.lab.runs_on(guest);
                (!on.is_empty()).then(|| format!("it runs on {}", on.join(" and ")))
            }
            ["runs", guest, "on", host] => {
                let on = self.lab.runs_on(guest);
                (on != [*host]).then(|| format!("it runs on {on:?}"))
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
                if (role == "Primary") != (other.name == host) {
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
    fn check_findings(&mut self) {
        for found in self.lab.findings() {
            if !self.expected.contains(&format!("{:?}", found.kind)) {
                self.broken
                    .push(format!("{:?}: {}", found.kind, found.text));
            }
        }
        if self.lab.planned() > 0 {
            self.broken.push(format!(
                "{} planned deeds never had their moment",
                self.lab.planned()
            ));
        }
    }
}

const STATE_FILE: &str = "/etc/xen/migrate-status.txt";
const TABLE: &str = "/etc/xen/migrate-tab.txt";

/// Replaces times and speeds, which change whenever a command runs one program more or less.
fn without_times(line: &str) -> String {
    let mut words: Vec<String> = Vec::new();
    for word in line.split(' ') {
        // `2026-01-01T00:01:12Z`, perhaps followed by a period or bracket.
        let time = word
            .find("2026-")
            .filter(|at| word[*at..].len() >= 20 && word.as_bytes()[at + 10] == b'T');
        words.push(match time {
            Some(at) => format!("{}MOMENT{}", &word[..at], &word[at + 20..]),
            // The same in seconds, in the output of `status --metrics`.
            None if word.len() == 10
                && word.starts_with("17672")
                && word.parse::<u64>().is_ok() =>
            {
                "MOMENT".to_string()
            }
            None => word.to_string(),
        });
    }
    let mut line = words.join(" ");
    if line.starts_with("Domain-0 ") {
        // The CPU time of Dom0.
        line.truncate(line.trim_end().rfind(' ').unwrap_or_default());
    }
    // `web is now running on dom0-beta (14 s, 61 MiB/s).`, `… in 1 min 8 s.`
    for (before, after) in [(" (", ")."), (" in ", ".")] {
        if let Some((said, time)) = line.rsplit_once(before)
            && let Some(time) = time.strip_suffix(after)
            && time.starts_with(|c: char| c.is_ascii_digit())
            && (time.ends_with(" s") || time.ends_with(" MiB/s"))
        {
            return format!("{said}{before}TIME{after}");
        }
    }
    match line.split_once(" MiB, ") {
        Some((progress, speed)) if speed.ends_with(" MiB/s") => format!("{progress} MiB"),
        _ => line,
    }
}

/// Sets up the hosts as described in `--- fleet`.
fn begin(start: &str) -> Result<Lab, String> {
    let mut lab = Lab::new(1);
    for (n, line) in start.lines().enumerate() {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            [] => {}
            [comment, ..] if comment.starts_with('#') => {}
            ["pair", g, t, f] => lab = Lab::pair(generation(g)?, toolstack(t)?, form(f)?),
            ["article"] => lab = Lab::article(),
            _ => start_line(&lab, &words, line)
                .map_err(|why| format!("start:{}: {why}: {line}", n + 1))?,
        }
    }
    Ok(lab)
}

fn start_line(lab: &Lab, words: &[&str], line: &str) -> Result<(), String> {
    match words {
        ["host", name, g, t] => {
            lab.host(name, generation(g)?, toolstack(t)?);
            lab.put(name, TABLE, "# <domu_name>  <host_name>  <options>\n");
        }
        ["resource", name, minors, hosts] => {
            let minors = minors
                .split(',')
                .map(|m| m.parse::<u32>().map_err(|e| e.to_string()))
                .collect::<Result<Vec<_>, _>>()?;
            lab.resource_of(
                name,
                &minors,
                &hosts.split(',').collect::<Vec<_>>(),
                Conf::default(),
            );
        }
        ["domu", name, memory, hosts, disks @ ..] => {
            let memory = memory.parse::<u64>().map_err(|e| e.to_string())?;
            lab.domu(name, memory, disks, &hosts.split(',').collect::<Vec<_>>());
        }
        ["introduce"] => lab.exchange_keys(),
        ["starts", host, name] => lab.start(host, name),
        ["table", host, ..] => {
            let host = host.trim_end_matches(':');
            let row = line
                .split_once(": ")
                .ok_or("a row is expected after `HOST: `")?
                .1;
            let before = lab.file(host, TABLE).unwrap_or_default();
            lab.put(host, TABLE, &format!("{before}{row}\n"));
        }
        ["auto", host, name] => {
            let text = lab
                .file(host, &format!("/etc/xen/{name}.cfg"))
                .ok_or("that domU has no config there")?;
            lab.put(host, &format!("/etc/xen/drbd-auto/{name}.cfg"), &text);
        }
        ["file", host, path] => lab.put(host, path.trim_end_matches(':'), ""),
        ["file", host, path, ..] => {
            let text = line
                .split_once(": ")
                .ok_or("a text is expected after `PATH: `")?
                .1;
            lab.put(host, path.trim_end_matches(':'), &text.replace("\\n", "\n"));
        }
        ["for-good", resource] => lab.configure(resource, |c| c.two_primaries = true),
        ["quorum", resource] => lab.configure(resource, |c| c.quorum = true),
        ["resync", resource, time] => {
            let takes = millis(time)?;
            lab.with(|f| f.resource_mut(resource).map(|r| r.sync_takes = takes))
                .ok_or("no such resource")?;
        }
        ["handlers", resource] => {
            lab.with(|f| f.has_handlers = true);
            lab.configure(resource, |c| c.fencing = Fencing::Stonith)
        }
        ["guarded", resource] => lab.configure(resource, |c| c.fencing = Fencing::ResourceOnly),
        ["split-brain", resource, host, policies @ ..] => lab.with(|f| {
            let replica = f
                .resource_mut(resource)
                .and_then(|r| r.on.get_mut(*host))
                .ok_or("no such resource there")?;
            for (place, policy) in replica.configured.after_sb.iter_mut().zip(policies) {
                *place = (*policy != "-").then(|| policy.to_string());
            }
            replica.options.after_sb = replica.configured.after_sb.clone();
            Ok::<(), &str>(())
        })?,
        ["unadjusted", host, resource, peer] => lab.with(|f| {
            f.disconnect(host, resource, peer);
            let replica = f
                .resource_mut(resource)
                .and_then(|r| r.on.get_mut(*host))
                .ok_or("no such resource there")?;
            replica
                .peers
                .remove(*peer)
                .map(|_| ())
                .ok_or("no such peer")
        })?,
        ["clock", host, ahead] => {
            let ahead = ahead.parse().map_err(|_| "seconds are expected")?;
            lab.with(|f| f.host_mut(host).clock_ahead = ahead);
        }
        ["compat-84", host] => lab.with(|f| f.host_mut(host).compat_84 = true),
        ["root-ssh", host] => lab.with(|f| f.host_mut(host).root_ssh = true),
        ["no-key", host] => lab.with(|f| {
            let files = &mut f.host_mut(host).files;
            files.remove(&format!("/root/.ssh/xen-migrate-{host}"));
            files.remove(&format!("/root/.ssh/xen-migrate-{host}.pub"));
        }),
        ["memory", host, mib] => {
            let mib = mib.parse::<u64>().map_err(|e| e.to_string())?;
            lab.with(|f| f.host_mut(host).memory = mib);
        }
        ["version", host, version] => {
            let (major, minor) = version.split_once('.').ok_or("4.17 is expected")?;
            let version = Version::new(
                major.parse().map_err(|_| "a number")?,
                minor.parse().map_err(|_| "a number")?,
            );
            lab.with(|f| f.host_mut(host).xl = Some(version));
        }
        _ => return Err("not a line of a start".to_string()),
    }
    Ok(())
}

fn generation(word: &str) -> Result<DrbdVersion, String> {
    match word {
        "8.3" => Ok(DrbdVersion::V83),
        "8.4" => Ok(DrbdVersion::V84),
        "9" => Ok(DrbdVersion::V9),
        _ => Err(format!("{word}: 8.3, 8.4 or 9 is expected")),
    }
}

fn toolstack(word: &str) -> Result<Toolstack, String> {
    match word {
        "xl" => Ok(Toolstack::Xl),
        "xm" => Ok(Toolstack::Xm),
        _ => Err(format!("{word}: xl or xm is expected")),
    }
}

fn form(word: &str) -> Result<DiskForm, String> {
    match word {
        "script" => Ok(DiskForm::Script),
        "phy" => Ok(DiskForm::Phy),
        _ => Err(format!("{word}: script or phy is expected")),
    }
}

/// A command in a script, `HOST$ COMMAND` or `HOST for TIME$ COMMAND`: host, time, words.
type Command = (String, Option<Millis>, Vec<String>);

fn command(line: &str) -> Result<Option<Command>, String> {
    let Some((place, text)) = line.split_once("$ ") else {
        return Ok(None);
    };
    let words: Vec<&str> = place.split_whitespace().collect();
    let (host, time) = match words.as_slice() {
        [host] => (host, None),
        [host, "for", time] => (host, Some(millis(time)?)),
        // `MOMENT: HOST$ COMMAND` is an action.
        _ => return Ok(None),
    };
    Ok(Some(((*host).to_string(), time, argv(text)?)))
}

/// The text without line breaks.
fn unbroken(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Splits a command at spaces. Text in single quotes is one word.
pub fn argv(text: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    for (n, part) in text.split('\'').enumerate() {
        if n % 2 == 1 {
            words.push(part.to_string());
        } else {
            words.extend(part.split_whitespace().map(str::to_string));
        }
    }
    if text.matches('\'').count() % 2 == 1 || words.is_empty() {
        return Err("a command is expected".to_string());
    }
    Ok(words)
}

enum Trigger {
    In(Millis),
    When(When),
}

/// Parses `MOMENT: ACTION`.
fn trigger(line: &str) -> Result<Option<(Trigger, Action)>, String> {
    let Some((when, what)) = line.split_once(": ") else {
        return Ok(None);
    };
    let words: Vec<&str> = when.split_whitespace().collect();
    let trigger = match words.as_slice() {
        ["in", time] => Trigger::In(millis(time)?),
        ["at", "stage", guest, stage] => {
            Trigger::When(When::Stage((*guest).to_string(), stage_of(stage)?))
        }
        [side @ ("before" | "after"), host, rest @ ..] if !rest.is_empty() => {
            let phase = if *side == "before" {
                Phase::Before
            } else {
                Phase::After
            };
            let nth = rest[0]
                .strip_prefix('#')
                .map(|n| n.parse::<u32>().map_err(|e| e.to_string()))
                .transpose()?;
            let words = rest[usize::from(nth.is_some())..].join(" ");
            Trigger::When(When::Call {
                host: (*host).to_string(),
                words,
                nth: nth.unwrap_or(1),
                phase,
            })
        }
        _ => return Ok(None),
    };
    Ok(Some((trigger, action(what)?)))
}

/// A stage by its name in the simulator, with `Memory50` for half the memory.
pub fn stage_of(word: &str) -> Result<Stage, String> {
    Ok(match word {
        "Connect" => Stage::Connect,
        "Banner" => Stage::Banner,
        "Incoming" => Stage::Incoming,
        "Suspended" => Stage::Suspended,
        "Received" => Stage::Received,
        "Ready" => Stage::Ready,
        "Renamed" => Stage::Renamed,
        "Go" => Stage::Go,
        "TargetRenamed" => Stage::TargetRenamed,
        "Unpaused" => Stage::Unpaused,
        "Reported" => Stage::Reported,
        "Destroyed" => Stage::Destroyed,
        _ => match word
            .strip_prefix("Memory")
            .and_then(|p| p.parse::<u8>().ok())
        {
            Some(percent) => Stage::Memory(percent),
            None => return Err(format!("{word} is no stage")),
        },
    })
}

fn action(text: &str) -> Result<Action, String> {
    if let Some((host, None, argv)) = command(text)? {
        return Ok(Action::Run(host, argv));
    }
    let words: Vec<&str> = text.split_whitespace().collect();
    let s = |word: &str| word.to_string();
    let cut =
        |a: &str, b: &str, time: &[&str]| -> Result<(String, String, Option<Millis>), String> {
            Ok((s(a), s(b), time.first().map(|t| millis(t)).transpose()?))
        };
    Ok(match words.as_slice() {
        ["kill", "caller"] => Action::KillCaller,
        ["kill", "tools", host] => Action::KillTools(s(host)),
        ["terminate", host] => Action::Terminate(s(host)),
        ["kill", "sender", guest] => Action::KillSender(s(guest)),
        ["kill", "receiver", guest] => Action::KillReceiver(s(guest)),
        ["end", "transport", guest] => Action::EndTransport(s(guest)),
        ["power", "off", host] => Action::PowerOff(s(host)),
        ["boot", host] => Action::Boot(s(host)),
        ["write", host, path, ..] => {
            let written = text
                .split_once(": ")
                .ok_or("a text is expected after `PATH: `")?
                .1;
            Action::Write(
                s(host),
                s(path.trim_end_matches(':')),
                written.replace("\\n", "\n"),
            )
        }
        ["cut", "drbd", a, b, time @ ..] => {
            cut(a, b, time).map(|(a, b, t)| Action::CutDrbd(a, b, t))?
        }
        ["cut", "ssh", a, b, time @ ..] => {
            cut(a, b, time).map(|(a, b, t)| Action::CutSsh(a, b, t))?
        }
        ["cut", a, b, time @ ..] => cut(a, b, time).map(|(a, b, t)| Action::Cut(a, b, t))?,
        ["mend", a, b] => Action::Mend(s(a), s(b)),
        ["guest", guest, "reboots"] => Action::GuestReboots(s(guest)),
        ["guest", guest, "ends", letter] => {
            Action::GuestEnds(s(guest), letter.chars().next().unwrap_or('-'))
        }
        ["arm", ..] => Action::Arm(quirk(text.trim_start_matches("arm "))?),
        ["disarm", ..] => Action::Disarm(quirk(text.trim_start_matches("disarm "))?),
        _ => return Err("not a line of a script".to_string()),
    })
}

fn quirk(text: &str) -> Result<Quirk, String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let s = |word: &str| word.to_string();
    let times = |word: &str| {
        if word == "ever" {
            Ok(u32::MAX)
        } else {
            word.parse::<u32>().map_err(|e| e.to_string())
        }
    };
    Ok(match words.as_slice() {
        ["no-suspend", guest] => Quirk::NoSuspend(s(guest)),
        ["no-unpause", guest] => Quirk::NoUnpause(s(guest)),
        ["busy", guest] => Quirk::Busy(s(guest)),
        ["no-resume", guest] => Quirk::NoResume(s(guest)),
        ["no-remove", host, resource] => Quirk::NoRemove(s(host), s(resource)),
        ["held-open", host, resource, "ever"] => Quirk::HeldOpen(s(host), s(resource), 86_400_000),
        ["held-open", host, resource, time] => Quirk::HeldOpen(s(host), s(resource), millis(time)?),
        ["zombie", guest] => Quirk::Zombie(s(guest)),
        ["disk-full", host, folder] => Quirk::DiskFull(s(host), s(folder)),
        ["no-events", host] => Quirk::NoEvents(s(host)),
        ["drops", percent] => Quirk::Drops(percent.parse().map_err(|_| "not a number")?),
        ["hangs", host, count, rest @ ..] => Quirk::Hangs {
            host: s(host),
            begins: rest.join(" "),
            times: times(count)?,
        },
        [kind @ ("fails" | "answers"), host, count, ..] => {
            let (head, message) = text
                .split_once(": ")
                .ok_or("a message is expected after `COMMAND: `")?;
            let (text, answers) = (
                format!("{}\n", message.replace("\\n", "\n")),
                *kind == "answers",
            );
            let begins = head
                .split_whitespace()
                .skip(3)
                .collect::<Vec<_>>()
                .join(" ");
            Quirk::Instead {
                host: s(host),
                times: times(count)?,
                code: match *kind {
                    "answers" => 0,
                    // 255 is an error of ssh itself. 1 would be the exit code of the remote
                    // command.
                    _ if begins == "ssh" => 255,
                    _ => 1,
                },
                out: if answers { text.clone() } else { String::new() },
                err: if answers { String::new() } else { text },
                begins,
            }
        }
        _ => return Err("no such quirk".to_string()),
    })
}

/// A time such as `90s`, `500ms` or `5m`.
fn millis(word: &str) -> Result<Millis, String> {
    let word = word.trim();
    let (number, unit) = word.split_at(
        word.find(|c: char| !c.is_ascii_digit())
            .unwrap_or(word.len()),
    );
    let number = number
        .parse::<Millis>()
        .map_err(|_| format!("{word} is no time: 500ms, 90s or 5m is expected"))?;
    match unit {
        "ms" => Ok(number),
        "s" => Ok(number * 1000),
        "m" => Ok(number * 60_000),
        _ => Err(format!("{word} is no time: 500ms, 90s or 5m is expected")),
    }
}
