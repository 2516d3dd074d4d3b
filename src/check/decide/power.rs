//! Whether `failover --power-off` would work now.

use crate::check::decide::Findings;
use crate::core::cluster::switch_check::LevelCheck;
use crate::core::config::settings::{ACCEPT_BMC_ONLY, advice_to_accept};
use crate::core::fleet::model::Fleet;
use crate::core::power::{
    FencingLevel, LevelReading, POWER_TAB, Power, PowerTable, has_separate_outlets,
};
use crate::core::report::finding::Subject;
use crate::core::report::names::{HostName, unique};
use crate::core::report::similar::did_you_mean;
use crate::msg;
use std::collections::BTreeMap;

pub(crate) const CHECK: &str = "power";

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

/// The subject of a fault in the table.
pub(crate) const TABLE: Subject = Subject::File(POWER_TAB);

impl PowerFacts<'_> {
    pub(crate) fn check(&self, findings: &mut Findings) {
        self.check_options(findings);
        let inventories = self.fleet.inventories();
        let here = &self.fleet.here;
        let named = inventories.iter().flat_map(|it| it.known_hosts());
        let known = unique(named.chain(here.remembered.other_hosts(&here.host)));
        for host in self.table.hosts() {
            if known.contains(&host) || self.fleet.has_answered(&host) {
                self.check_switches_of(&host, findings);
            } else {
                let what = msg!("{} has a switch for it, but no host knows it", POWER_TAB);
                findings.warn(&host, CHECK, what, did_you_mean(host.as_str(), &known));
            }
        }
        // The first inventory is that of this host, which never switches itself off.
        for other in inventories.iter().skip(1) {
            if self.table.ways_of(&other.host).is_empty() && !self.has_watchdog() {
                let what = msg!("{} has no switch for it", POWER_TAB);
                findings.warn(&other.host, CHECK, what, []);
            }
        }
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
    fn check_options(&self, findings: &mut Findings) {
        for switch in self.table.ways.iter().flat_map(|way| &way.switches) {
            let Some(known) = self.known_options.get(switch.agent.as_str()) else {
                continue;
            };
            for option in switch.options.iter().filter(|it| !known.contains(&it.key)) {
                let place = format!("{POWER_TAB}:{}:{}", switch.line, option.column);
                if !option.is_for_pacemaker() {
                    let what = msg!("{}: {} does not know this option", place, switch.agent);
                    findings.warn(TABLE, CHECK, what, did_you_mean(&option.key, known));
                } else if !option.is_about_hosts() {
                    let what = msg!("{}: this option of Pacemaker has no effect here", place);
                    findings.warn(TABLE, CHECK, what, []);
                }
            }
        }
    }

    fn check_switches_of(&self, host: &HostName, findings: &mut Findings) {
        let is_up = self.fleet.has_answered(host);
        for reading in self.readings.iter().filter(|it| it.way.host == *host) {
            if is_up && let Some(what) = reading.fault_if_host_is_up() {
                findings.fault(host, CHECK, what, []);
                continue;
            }
            for (switch, power) in reading.switches() {
                if let Some(why) = switch.why_read_only() {
                    let what = msg!("{}: {}", switch.to_string(), why);
                    findings.warn(host, CHECK, what, []);
                }
                let switch = switch.to_string();
                match power {
                    Power::On => findings.ok(host, CHECK, msg!("{}: on", switch)),
                    Power::Off => findings.warn(host, CHECK, msg!("{}: off", switch), []),
                    Power::Unknown(why) => {
                        findings.warn(host, CHECK, msg!("{}: {}", switch, why), [])
                    }
                }
            }
        }
        for (way, check) in &self.stored_checks {
            if way.host == *host {
                report_stored(host, way, check.as_ref(), findings);
            }
        }
        // In a cluster, this is a limit of its layout.
        if self.table.has_only_bmc(host) && !self.accepts_bmc_only && !self.fleet.has_cluster() {
            let what = msg!(
                "its only switch is a BMC, which dies with the host's power; the failover then needs --reason"
            );
            findings.warn(host, CHECK, what, [advice_to_accept(ACCEPT_BMC_ONLY)]);
        }
        if has_separate_outlets(&self.table.ways_of(host)) {
            let what = msg!(
                "each of its outlets counts as enough; if it has two power supplies, begin the second line with `+`"
            );
            findings.warn(host, CHECK, what, []);
        }
    }
}

fn report_stored(
    host: &HostName,
    way: &FencingLevel,
    check: Option<&LevelCheck>,
    findings: &mut Findings,
) {
    let Some(check) = check else {
        let what = msg!(
            "{}: not asked yet; a check that is typed on this host asks it",
            way.to_string()
        );
        return findings.ok(host, CHECK, what);
    };
    let answer = match &check.fault {
        Some(fault) => fault.why.to_message(),
        None => msg!("{}: it works", way.to_string()),
    };
    let what = msg!("as of {}: {}", check.asked_at.to_string(), answer);
    match &check.fault {
        Some(fault) if fault.is_of_other_machine => findings.fault(host, CHECK, what, []),
        Some(_) => findings.warn(host, CHECK, what, []),
        None => findings.ok(host, CHECK, what),
    }
}
