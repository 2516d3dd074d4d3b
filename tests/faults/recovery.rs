//! The way back to OK: the operator looks at `status`, and types what it advises.

use crate::steps;
use crate::world::World;
use sim::Ran;
use sim::driver::{Driver, Ended, Host, operator};

pub const STATUS: &str = "xen-migrate status --fleet --exit-code";

/// How often the operator looks at `status --fleet` before giving up.
const ROUNDS: usize = 6;

/// Types `status --fleet`, and what it advises.
pub fn follow_status(world: &mut World, host: Host) -> Result<Ran, Ended> {
    let status = world.run(host, STATUS)?;
    operator::follow(world, &status)?;
    Ok(status)
}

/// Follows the advice on one host after the other, until all is OK or nothing changes. Returns
/// whether it has seen OK.
pub fn put_in_order(world: &mut World) -> Result<bool, Ended> {
    let mut seen = Vec::new();
    for round in 0..ROUNDS {
        steps::let_things_settle(world)?;
        let hosts = world.in_service();
        if hosts.is_empty() {
            break;
        }
        let status = follow_status(world, hosts[round % hosts.len()])?;
        let report = status.err.replace(|it: char| it.is_ascii_digit(), "");
        if status.code == 0 || seen.contains(&report) {
            return Ok(status.code == 0);
        }
        seen.push(report);
    }
    Ok(false)
}

pub fn first_problem(status: &Ran) -> String {
    let problem = status
        .err
        .lines()
        .find(|it| !it.starts_with(' ') && it.contains(": "));
    problem.unwrap_or_default().to_string()
}
