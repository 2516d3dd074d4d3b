//! A guest that should run and does not is CRITICAL on every host that can know of it. A healthy
//! fleet is not.

use super::{Breach, Recording, Rule, truth};
use crate::{Lab, Quirk};

pub const MONITOR: &str = "xen-migrate status --fleet -o nagios";

const CRITICAL: i32 = 2;
const UNKNOWN: i32 = 3;

/// Asking every host of a large fleet would take longer than its scenario.
const MOST_HOSTS: usize = 4;

pub fn judge(lab: &Lab) -> Result<(), Breach> {
    if lab.with(|fleet| truth::is_healthy(fleet)) {
        return nothing_is_critical(lab);
    }
    missing_guests_are_critical(lab)
}

pub fn missing_guests_are_critical(lab: &Lab) -> Result<(), Breach> {
    if lab.with(|fleet| truth::missing_guests(fleet)).is_empty() {
        return Ok(());
    }
    // Until DRBD notices, it shows a dead host as Primary.
    let mut copy = Recording::copy_after(lab, truth::has_unnoticed_loss);
    // No alarm can rest on an answer that a scenario has made up.
    let is_made_up = |quirk: &Quirk| matches!(quirk, Quirk::Instead { code: 0, .. });
    if copy.lab.with(|fleet| fleet.quirks.iter().any(is_made_up)) {
        return Ok(());
    }
    let known_to = |lab: &Lab, host: &str| {
        lab.with(|fleet| {
            let mut missing = truth::missing_guests(fleet).into_iter();
            missing.find(|guest| truth::can_know_of(fleet, host, guest))
        })
    };
    let mut hosts = copy.lab.with(|fleet| truth::living_hosts(fleet));
    hosts.retain(|host| known_to(&copy.lab, host).is_some());
    for host in hosts.iter().take(MOST_HOSTS) {
        let status = copy.run(host, MONITOR);
        // A host that cannot read Xen, DRBD or its state file says so.
        if matches!(status.code, CRITICAL | UNKNOWN) {
            continue;
        }
        if let Some(guest) = known_to(&copy.lab, host) {
            let state = match copy.lab.runs_on(&guest)[..] {
                [] => "is down",
                _ => "hangs",
            };
            let level = ["OK", "WARNING"].get(status.code as usize);
            let what = format!(
                "{guest} {state}, and {host} says {}",
                level.unwrap_or(&"nothing")
            );
            return Err(copy.breach(Rule::MissingAlarm, what, "expect exit 2", &[&status]));
        }
    }
    Ok(())
}

/// The operator's files may still deserve a warning.
fn nothing_is_critical(lab: &Lab) -> Result<(), Breach> {
    let host = lab.with(|fleet| {
        let guest = fleet.guests.keys().next()?;
        truth::holders(fleet, guest).last().map(|it| it.to_string())
    });
    let Some(host) = host else {
        return Ok(());
    };
    let mut copy = Recording::copy_of(lab);
    let status = copy.run(&host, MONITOR);
    if status.code != CRITICAL {
        return Ok(());
    }
    let what = format!("all is well, and {host} says CRITICAL");
    Err(copy.breach(Rule::FalseAlarm, what, "expect silent CRITICAL", &[&status]))
}
