//! Plays a scenario. `tests/scenarios/README.md` describes its language.

mod actions;
mod drbd;
mod expect;
mod fleet;
mod judged;
mod look;
mod perform;
mod quirks;
mod times;
mod words;

pub use fleet::set_up;
pub use perform::perform;
pub use words::argv;

use crate::io_errors::IoErrors;
use crate::judge::Breach;
use crate::{Fleet, Lab, Ran};
use judged::LastAdvice;
use look::look;
use std::collections::{BTreeMap, BTreeSet};
use times::{without_durations, without_times};
use words::command;

const STATE_FILE: &str = "/etc/xen/migrate-status.txt";
const TABLE: &str = "/etc/xen/migrate-tab.txt";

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
    pub journal: String,
}

/// A command that printed a `Fix:`, and the state of the hosts after it.
pub struct Advised {
    pub words: Vec<String>,
    pub ran: Ran,
    pub fleet: Fleet,
}

/// Runs a scenario. An error is a mistake in the scenario itself.
pub fn play(start: &str, script: &str) -> Result<Played, String> {
    let mut player = Player::new(start)?;
    for (n, line) in script.lines().enumerate() {
        let line = line.trim();
        if !line.is_empty() {
            player
                .line(line)
                .map_err(|why| format!("script:{}: {why}: {line}", n + 1))?;
        }
    }
    let end = look(&player.lab);
    player.check_findings();
    player.judge_the_end();
    Ok(Played {
        printed: player.printed,
        end,
        broken: player.broken,
        advised: player.advised,
        journal: player.lab.journal(),
    })
}

/// A scenario that is being played.
pub struct Player {
    lab: Lab,
    errors: IoErrors,
    printed: String,
    broken: Vec<String>,
    advised: Vec<Advised>,
    last: Option<Ran>,
    /// How many results of planned commands have been printed.
    results_printed: usize,
    /// How many lines of each host's system log have been printed or skipped.
    log_lines_seen: BTreeMap<String, usize>,
    expected: BTreeSet<String>,
    last_advice: Option<LastAdvice>,
    fixes: Vec<LastAdvice>,
    breaches: Vec<Breach>,
    excuses: Vec<judged::Excuse>,
}

impl Player {
    /// Sets up the hosts as described in `--- fleet`.
    pub fn new(fleet: &str) -> Result<Player, String> {
        let lab = set_up(fleet)?;
        Ok(Player {
            errors: IoErrors::on(&lab),
            lab,
            printed: String::new(),
            broken: Vec::new(),
            advised: Vec::new(),
            last: None,
            results_printed: 0,
            log_lines_seen: BTreeMap::new(),
            expected: BTreeSet::new(),
            last_advice: None,
            fixes: Vec::new(),
            breaches: Vec::new(),
            excuses: Vec::new(),
        })
    }

    /// Plays one line of a script. An error is a mistake in the line itself.
    pub fn line(&mut self, line: &str) -> Result<(), String> {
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
        if line == "look" {
            self.printed += &look(&self.lab);
            return Ok(());
        }
        if let Some(host) = line.strip_prefix("log ") {
            for line in self.new_log_lines(host)? {
                let line = without_durations(&without_times(&line));
                self.printed += format!("  | {line}").trim_end();
                self.printed += "\n";
            }
            return Ok(());
        }
        if let Some(host) = line.strip_prefix("skip log ") {
            return self.new_log_lines(host).map(drop);
        }
        self.errors.begin();
        let ran = perform(&self.lab, line)?;
        self.print_planned();
        let (Some(ran), Some((_, time, words))) = (ran, command(line)?) else {
            return Ok(());
        };
        if self.lab.take_answer().is_some() {
            self.broken.push(format!("{line}: it asked nothing"));
        }
        self.print_result(&ran);
        if time.is_none() && (ran.err.contains("Fix: ") || ran.out.contains("Fix: ")) {
            self.advised.push(Advised {
                words,
                ran: ran.clone(),
                fleet: self.lab.fleet(),
            });
        }
        self.note_typed(&ran);
        self.note_advice(&ran);
        self.last = Some(ran);
        Ok(())
    }

    /// What a host has logged since the last call. Repeated lines count once, because their number
    /// depends on time.
    fn new_log_lines(&mut self, host: &str) -> Result<Vec<String>, String> {
        if !self.lab.with(|fleet| fleet.hosts.contains_key(host)) {
            return Err("no such host".to_string());
        }
        let log = self.lab.syslog(host);
        let seen = self.log_lines_seen.insert(host.to_string(), log.len());
        let entries = log.iter().skip(seen.unwrap_or(0));
        let mut lines: Vec<String> = entries
            .flat_map(|it| it.lines())
            .map(String::from)
            .collect();
        lines.dedup();
        Ok(lines)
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
}
