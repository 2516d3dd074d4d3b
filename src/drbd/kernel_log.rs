//! Reads from the kernel's log why a connection of DRBD 8.4 is StandAlone. Nothing else tells.
//!
//! DRBD 8.4 gives up if it cannot bind its address (`drbd_receiver.c`, `prepare_listen_socket` and
//! `drbd_try_connect`):
//!
//! ```text
//! drbd web: bind before listen failed, err = -99
//! drbd web: conn( WFConnection -> Disconnecting )
//! drbd web: conn( Disconnecting -> StandAlone )
//! ```

use super::argv::QUERY_TIMEOUT;
use crate::core::report::names::ResourceName;
use crate::system::{Look, Query};
use std::collections::BTreeMap;

/// For each resource whose last disconnect is still in the log: whether it lacked its address then.
pub(crate) fn lacked_address(system: &dyn Look) -> BTreeMap<ResourceName, bool> {
    let call = Query::new("dmesg", ["--notime"]).with_time_limit(QUERY_TIMEOUT);
    parse(&call.stdout_on(system).unwrap_or_default())
}

fn parse(log: &str) -> BTreeMap<ResourceName, bool> {
    let mut found = BTreeMap::new();
    for line in log.lines() {
        if let Some(rest) = line.strip_prefix("drbd ")
            && let Some((name, text)) = rest.split_once(": ")
            && let Ok(name) = name.parse()
        {
            // 99 is EADDRNOTAVAIL.
            if text.starts_with("bind before ") && text.trim_end().ends_with("err = -99") {
                found.insert(name, true);
            } else if is_new_beginning(text) {
                found.insert(name, false);
            }
        }
    }
    found
}

/// Whether the connection has changed in another way than by giving up, or the resource was set up anew.
fn is_new_beginning(text: &str) -> bool {
    let is_part_of_giving_up = text.contains("conn( WFConnection -> Disconnecting )")
        || text.contains("conn( Disconnecting -> StandAlone )");
    (text.contains("conn( ") && !is_part_of_giving_up) || text.starts_with("Starting worker thread")
}

#[cfg(test)]
mod tests {
    use super::*;

    const RECORDED: &str = include_str!("../../tests/recorded/lab/dark-cable-8.4.txt");

    #[test]
    fn only_the_last_reason_for_standalone_counts() {
        let (_, log) = RECORDED.split_once("--- dmesg --notime\n").unwrap();
        let reason_up_to = |end: usize| parse(&log[..end]).get(&"r0".parse().unwrap()).copied();
        let gave_up = log.find("Disconnecting -> StandAlone").unwrap();
        let line_end = gave_up + log[gave_up..].find('\n').unwrap();
        assert_eq!(reason_up_to(line_end), Some(true));

        let by_hand = "drbd r0: conn( StandAlone -> Unconnected )
drbd r0: conn( Unconnected -> WFConnection )
drbd r0: conn( WFConnection -> Disconnecting )
drbd r0: conn( Disconnecting -> StandAlone )";
        let later = parse(&format!("{}\n{by_hand}", &log[..line_end]));
        assert_eq!(Vec::from_iter(later.into_values()), [false]);
        assert_eq!(reason_up_to(0), None);
        // After `drbdadm down`, a person may attach the disk without any connection.
        assert_eq!(
            reason_up_to(log.rfind("Method to ensure").unwrap()),
            Some(false)
        );
    }
}
