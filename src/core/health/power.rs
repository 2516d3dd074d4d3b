//! Whether `failover --power-off` would work now.

use crate::core::cluster::switch_check::LevelCheck;
use crate::core::config::settings::{ACCEPT_BMC_ONLY, advice_to_accept};
use crate::core::fleet::Fleet;
use crate::core::power::{
    FencingLevel, LevelReading, POWER_TAB, Power, PowerTable, has_separate_outlets,
};
use crate::core::report::advice::Note;
use crate::core::report::finding::{Finding, Subject};
use crate::core::report::names::{HostName, has_host, unique};
use crate::core::report::similar::did_you_mean;
use crate::msg;
use std::collections::BTreeMap;

const CHECK: &str = "power";

pub(crate) struct PowerFacts<'a> {
    pub table: &'a PowerTable,
    /// One for each way of the table, if they were asked.
    pub readings: Vec<LevelReading<'a>>,
    /// Otherwise each way with its last answer.
    pub stored_checks: Vec<(&'a FencingLevel, Option<LevelCheck>)>,
    /// The options of each agent that has listed them.
    pub known_options: BTreeMap<&'a str, Vec<String>>,
    pub accepts_bmc_only: bool,
    pub fleet: &'a Fleet,
}

/// The finding for a fault in the table.
pub(crate) fn table_finding(note: Note) -> Finding {
    Finding::warning(Subject::File(POWER_TAB), CHECK, note)
}

impl PowerFacts<'_> {
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let mut found = self.unknown_options();
        let inventories = self.fleet.inventories();
        let here = &self.fleet.here;
        let named = inventories.iter().flat_map(|it| it.known_hosts());
        let known = unique(named.chain(here.remembered.other_hosts(&here.host)));
        for host in self.table.hosts() {
            if has_host(&known, &host) || self.fleet.has_answered(&host) {
                found.extend(self.switches_of(&host));
            } else {
                let what = msg!("{} has a switch for it, but no host knows it", POWER_TAB);
                let note = Note::new(what, did_you_mean(host.as_str(), &known));
                found.push(Finding::warning(&host, CHECK, note));
            }
        }
        // The first inventory is that of this host, which never switches itself off.
        for other in inventories.iter().skip(1) {
            if self.table.ways_of(&other.host).is_empty() && !self.has_watchdog() {
                let what = msg!("{} has no switch for it", POWER_TAB);
                found.push(Finding::warning(&other.host, CHECK, what));
            }
        }
        found
    }

    /// The cluster's watchdog fences a host that no switch does.
    fn has_watchdog(&self) -> bool {
        self.fleet
            .here
            .cluster
            .as_ref()
            .is_some_and(|cluster| cluster.has_watchdog)
    }

    /// An agent ignores an option that it does not know, such as a misspelt `plug`.
    fn unknown_options(&self) -> Vec<Finding> {
        let mut found = Vec::new();
        for switch in self.table.ways.iter().flat_map(|way| &way.switches) {
            let Some(known) = self.known_options.get(switch.agent.as_str()) else {
                continue;
            };
            for option in switch.options.iter().filter(|it| !known.contains(&it.key)) {
                let place = format!("{POWER_TAB}:{}:{}", switch.line, option.column);
                if !option.is_for_pacemaker() {
                    let what = msg!("{}: {} does not know this option", place, switch.agent);
                    found.push(table_finding(Note::new(
                        what,
                        did_you_mean(&option.key, known),
                    )));
                } else if !option.is_about_hosts() {
                    let what = msg!("{}: this option of Pacemaker has no effect here", place);
                    found.push(table_finding(what.into()));
                }
            }
        }
        found
    }

    fn switches_of(&self, host: &HostName) -> Vec<Finding> {
        let mut found = Vec::new();
        let is_up = self.fleet.has_answered(host);
        for reading in self
            .readings
            .iter()
            .filter(|it| it.way.host.same_host(host))
        {
            if is_up && let Some(what) = reading.fault_if_host_is_up() {
                found.push(Finding::fault(host, CHECK, what));
                continue;
            }
            for (switch, power) in reading.switches() {
                if let Some(why) = switch.why_read_only() {
                    let what = msg!("{}: {}", switch.to_string(), why);
                    found.push(Finding::warning(host, CHECK, what));
                }
                let switch = switch.to_string();
                found.push(match power {
                    Power::On => Finding::ok(host, CHECK, msg!("{}: on", switch)),
                    Power::Off => Finding::warning(host, CHECK, msg!("{}: off", switch)),
                    Power::Unknown(why) => {
                        Finding::warning(host, CHECK, msg!("{}: {}", switch, why))
                    }
                });
            }
        }
        for (way, check) in &self.stored_checks {
            if way.host.same_host(host) {
                found.push(stored_finding(host, way, check.as_ref()));
            }
        }
        // In a cluster, this is a limit of its layout.
        if self.table.has_only_bmc(host) && !self.accepts_bmc_only && !self.fleet.has_cluster() {
            let what = msg!(
                "its only switch is a BMC, which dies with the host's power; the failover then needs --reason"
            );
            let note = Note::new(what, [advice_to_accept(ACCEPT_BMC_ONLY)]);
            found.push(Finding::warning(host, CHECK, note));
        }
        if has_separate_outlets(&self.table.ways_of(host)) {
            let what = msg!(
                "each of its outlets counts as enough; if it has two power supplies, begin the second line with `+`"
            );
            found.push(Finding::warning(host, CHECK, what));
        }
        found
    }
}

fn stored_finding(host: &HostName, way: &FencingLevel, check: Option<&LevelCheck>) -> Finding {
    let Some(check) = check else {
        let what = msg!(
            "{}: not asked yet; a check that is typed on this host asks it",
            way.to_string()
        );
        return Finding::ok(host, CHECK, what);
    };
    let answer = match &check.fault {
        Some(fault) => fault.why.to_message(),
        None => msg!("{}: it works", way.to_string()),
    };
    let what = msg!("as of {}: {}", check.asked_at.to_string(), answer);
    match &check.fault {
        Some(fault) if fault.is_of_other_machine => Finding::fault(host, CHECK, what),
        Some(_) => Finding::warning(host, CHECK, what),
        None => Finding::ok(host, CHECK, what),
    }
}
