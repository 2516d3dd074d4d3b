//! Holds the writes to DRBD resources while a snapshot is made.
//!
//! A file in `/run` lists the resources. A process of its own watches it, and resumes the writes when
//! their time is over, whatever has become of the command and of the other hosts.

use crate::core::drbd::{Replica, Suspension};
use crate::core::report::message::Message;
use crate::core::stored::guest_snapshot::HeldReplica;
use crate::core::stored::state_file::Moment;
use crate::drbd::Events2State;
use crate::host::programs::{output_of, query};
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::json_file::JsonFile;
use crate::msg;
use crate::system::poll::Poll;
use crate::system::{Call, Flow, System};
use serde::{Deserialize, Serialize};
use std::time::Duration;

const HOLD: JsonFile<WriteHold> = JsonFile::new("/run/xen-migrate/write-hold.json");
const LOCK: &str = "write-hold";

/// For the lock, for each command of DRBD, and for the writes that are under way.
const WAIT: Duration = Duration::from_secs(5);

const WATCHER: [&str; 3] = ["xen-migrate", "snapshot", "--watch-hold"];

#[derive(Serialize, Deserialize)]
struct WriteHold {
    snapshot_id: u32,
    replicas: Vec<HeldReplica>,
    began: Moment,
    seconds: u64,
}

/// Returns when every write that the guest has made is on the disks of all peers in sync.
pub(crate) fn begin(
    system: &dyn System,
    snapshot_id: u32,
    replicas: &[HeldReplica],
    seconds: u64,
) -> Result<(), Message> {
    let _lock = brief_lock(system, LOCK, "xen-migrate snapshot", WAIT)?;
    if let Some(earlier) = HOLD.known(system) {
        resume(system, &earlier)?;
    }
    // The end of the hold would also end a suspension that somebody else has ordered.
    let before = KernelState::read(system)?;
    if let Some(replica) = before.of(replicas).find(|it| !it.suspended.is_empty()) {
        return Err(msg!("DRBD takes no writes: {}", replica.describe()));
    }
    let hold = WriteHold {
        snapshot_id,
        replicas: replicas.to_vec(),
        began: Moment::from(system.now()),
        seconds,
    };
    HOLD.save(system, &hold)?;
    system.spawn_daemon(&WATCHER.map(String::from))?;
    on_each_minor(system, "suspend-io", replicas.iter())?;

    let state = Poll::new(system, WAIT, Duration::from_millis(10)).wait_until(
        || KernelState::read(system),
        |state| !state.as_ref().is_ok_and(|it| it.has_requests(replicas)),
    )?;
    if state.has_requests(replicas) {
        return Err(msg!("the writes that were under way have not ended"));
    }
    state.check_is_held(replicas)
}

/// Resumes the writes. It is an error if they were not held all the time.
pub(crate) fn end(system: &dyn System, snapshot_id: u32) -> Result<(), Message> {
    let _lock = brief_lock(system, LOCK, "xen-migrate snapshot", WAIT)?;
    match HOLD.known(system) {
        Some(hold) if hold.snapshot_id == snapshot_id => {
            resume(system, &hold)?.check_is_held(&hold.replicas)
        }
        _ => Err(msg!("it has taken too long, so the writes have gone on")),
    }
}

/// The process that watches a hold. A signal ends the hold at once.
pub(crate) fn watch(system: &dyn System) {
    while end_if_overdue(system) == Flow::Continue {
        system.sleep_uninterrupted(Duration::from_millis(500));
    }
}

/// One look at the hold. [`Flow::Stop`]: there is none any more.
pub fn end_if_overdue(system: &dyn System) -> Flow {
    let is_overdue = |hold: &WriteHold| {
        let now = Moment::from(system.now()).0;
        system.is_stop_requested() || now.abs_diff(hold.began.0) >= hold.seconds
    };
    match HOLD.known(system) {
        None => return Flow::Stop,
        Some(hold) if !is_overdue(&hold) => return Flow::Continue,
        Some(_) => {}
    }
    let Ok(_lock) = system.lock(LOCK, "xen-migrate snapshot") else {
        return Flow::Continue;
    };
    if let Some(hold) = HOLD.known(system).filter(is_overdue)
        && resume(system, &hold).is_ok()
    {
        system.log("a snapshot was not finished in time, and the writes go on");
        return Flow::Stop;
    }
    Flow::Continue
}

/// Returns the state before. `resume-io` also lets the writes go on that wait for a fence or a
/// quorum, so a resource with such a reason is left for a later try.
fn resume(system: &dyn System, hold: &WriteHold) -> Result<KernelState, Message> {
    let state = KernelState::read(system)?;
    let held = hold.replicas.iter();
    let only_by_us = held.filter(|it| state.find(it).is_some_and(is_held_only_by_us));
    on_each_minor(system, "resume-io", only_by_us)?;
    let has_other_reason = |it: &&Replica| !it.suspended.is_empty() && !is_held_only_by_us(it);
    if let Some(replica) = state.of(&hold.replicas).find(has_other_reason) {
        return Err(msg!("DRBD takes no writes: {}", replica.describe()));
    }
    HOLD.remove(system)?;
    Ok(state)
}

fn is_held_only_by_us(replica: &Replica) -> bool {
    matches!(
        replica.suspended[..],
        [Suspension::User | Suspension::Unexplained]
    )
}

/// These commands take one volume, and act on its whole resource.
fn on_each_minor<'a>(
    system: &dyn System,
    command: &str,
    replicas: impl Iterator<Item = &'a HeldReplica>,
) -> Result<(), Message> {
    let mut calls = Vec::new();
    for replica in replicas {
        let call = Call::new("drbdsetup", [command, &replica.minor.to_string()]);
        calls.push(call.with_time_limit(WAIT).marked_as_change());
    }
    for (call, output) in calls.iter().zip(system.run_all(&calls, calls.len())) {
        output_of(call, output?)?;
    }
    Ok(())
}

/// `/proc/drbd` of DRBD 8 would not tell why a resource is suspended.
struct KernelState {
    text: String,
    replicas: Vec<Replica>,
}

impl KernelState {
    fn read(system: &dyn System) -> Result<KernelState, Message> {
        let text = query(system, "drbdsetup", &["events2", "--now", "--statistics"])?;
        let events = Events2State::parse(&text);
        if !events.is_complete() {
            return Err(msg!("the output of drbdsetup events2 is not understood"));
        }
        let replicas = events.replicas();
        Ok(KernelState { text, replicas })
    }

    fn find(&self, held: &HeldReplica) -> Option<&Replica> {
        self.replicas.iter().find(|it| it.resource == held.resource)
    }

    fn of(&self, held: &[HeldReplica]) -> impl Iterator<Item = &Replica> {
        held.iter().filter_map(|it| self.find(it))
    }

    /// Whether a request waits for the disk here, or for a peer in sync. DRBD 8.4 suspends without
    /// waiting for those.
    fn has_requests(&self, held: &[HeldReplica]) -> bool {
        let is_about_held = |line: &&str| {
            let name = line.split(' ').find_map(|it| it.strip_prefix("name:"));
            held.iter().any(|it| Some(it.resource.as_str()) == name)
        };
        let lines = self.text.lines().filter(is_about_held);
        let lines = lines.filter(|line| !line.contains(" replication:Sync"));
        let mut fields = lines.flat_map(|it| it.split(' ').filter_map(|it| it.split_once(':')));
        fields.any(|(key, count)| matches!(key, "lower-pending" | "pending") && count != "0")
    }

    fn check_is_held(&self, held: &[HeldReplica]) -> Result<(), Message> {
        for planned in held {
            let down = Replica::unknown(&planned.resource);
            let replica = self.find(planned).unwrap_or(&down);
            if !is_held_only_by_us(replica)
                || replica.role != planned.role
                || replica.is_up_to_date() != planned.is_up_to_date
                || replica.peer_is_primary()
                || replica.peers_in_sync().count() < planned.peers_in_sync
            {
                return Err(msg!("DRBD has changed meanwhile: {}", replica.describe()));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::Role;

    #[test]
    fn only_the_requests_of_a_held_resource_are_awaited() {
        let held = [HeldReplica {
            resource: "web".parse().unwrap(),
            minor: 1,
            role: Role::Primary,
            is_up_to_date: true,
            peers_in_sync: 1,
        }];
        for (fields, has_requests) in [
            ("device name:web upper-pending:3 lower-pending:0", false),
            ("device name:web upper-pending:3 lower-pending:2", true),
            ("device name:web2 lower-pending:2", false),
            (
                "peer-device name:web replication:Established pending:1",
                true,
            ),
            (
                "peer-device name:web replication:SyncSource pending:1",
                false,
            ),
        ] {
            let state = KernelState {
                text: format!("exists {fields}\n"),
                replicas: Vec::new(),
            };
            assert_eq!(state.has_requests(&held), has_requests, "{fields}");
        }
    }
}
