//! The daemon's wait between two turns, which ends early if a watched resource changes.
//!
//! `drbdsetup events2` first prints the present state of all resources, and then a line for each
//! change. That state is compared with the one that the turn saw, so a change between the turn and
//! the wait is noticed too.

use crate::core::drbd::Replica;
use crate::core::report::names::ResourceName;
use crate::drbd::{self, Events2State};
use crate::system::{Flow, System};
use std::time::Duration;

/// If `drbdsetup events2` ends within this time, it is not started again before the next turn.
const EVENTS_EARLY_END: Duration = Duration::from_secs(10);

/// The two views of the watched resources at the beginning of a wait.
///
/// They can differ although nothing has changed. On DRBD 8 a turn reads /proc/drbd, which describes
/// some states differently than the events do, such as a missing volume. Every wait would then end
/// at once. So each wait leaves its views to the next, which ignores a difference that it repeats.
#[derive(PartialEq)]
pub(super) struct InitialViews {
    /// `None` if the turn could not read DRBD.
    by_turn: Option<Vec<Replica>>,
    by_events: Vec<Replica>,
}

/// Waits until the given time, a signal, or a change of a watched resource since `seen_by_turn`.
/// The caller keeps `previous_views` from one wait to the next.
pub(super) fn wait(
    system: &dyn System,
    until: Duration,
    watched: &[ResourceName],
    seen_by_turn: Option<Vec<Replica>>,
    previous_views: &mut Option<InitialViews>,
) {
    let call = (!watched.is_empty()).then(drbd::argv::events2);
    let mut filter = ChangeFilter {
        watched,
        baseline: seen_by_turn,
        previous_views,
        state: Events2State::default(),
    };
    let mut on_line = |line: &str| {
        if filter.is_changed_by(line) {
            Flow::Stop
        } else {
            Flow::Continue
        }
    };
    let wait_began = system.clock();
    let waited = system.wait(call.as_ref(), until, &mut on_line);
    // If `drbdsetup events2` has ended, the next turn starts it again, and sees the missed changes.
    // But if it ended at once, for example because this DRBD 8.4 has none, that would be a busy
    // loop. So wait out the pause without events.
    if waited.is_err() && system.clock().saturating_sub(wait_began) <= EVENTS_EARLY_END {
        let _ = system.wait(None, until, &mut |_| Flow::Continue);
    }
}

/// Sleeps if the last turn began less than a second ago. A connection that comes back causes
/// several events within a moment, and one that keeps failing causes them for ever. The next turn
/// sees what they have changed.
pub(super) fn limit_turn_rate(system: &dyn System, turn_began: Duration) {
    let next = turn_began + Duration::from_secs(1);
    system.sleep(next.saturating_sub(system.clock()));
}

/// Tells from the events of one wait whether a watched resource has changed.
struct ChangeFilter<'a> {
    /// The watched resources, sorted by name.
    watched: &'a [ResourceName],
    /// The state to compare with. It is the turn's view, until [`ChangeFilter::choose_baseline`]
    /// has seen that of the events too.
    baseline: Option<Vec<Replica>>,
    previous_views: &'a mut Option<InitialViews>,
    /// All resources, by the events so far.
    state: Events2State,
}

impl ChangeFilter<'_> {
    /// Applies an event, and returns whether a watched resource now differs from the baseline.
    fn is_changed_by(&mut self, line: &str) -> bool {
        let was_complete = self.state.is_complete();
        self.state.apply(line);
        // The present state is still being printed, or an event was not understood.
        if !self.state.is_complete() {
            return false;
        }
        let now = watched_replicas(self.state.replicas(), self.watched);
        if !was_complete {
            self.choose_baseline(&now);
        }
        self.baseline != Some(now)
    }

    /// Chooses between the turn's view and that of the events, and leaves both to the next wait.
    /// The turn's view counts, unless there is none, or the last wait began with the same two.
    fn choose_baseline(&mut self, by_events: &[Replica]) {
        let views = Some(InitialViews {
            by_turn: self.baseline.clone(),
            by_events: by_events.to_vec(),
        });
        if self.baseline.is_none() || views == *self.previous_views {
            self.baseline = Some(by_events.to_vec());
        }
        *self.previous_views = views;
    }
}

/// The replicas of the watched resources, sorted by name. `watched` must be sorted.
///
/// The unsent data and the progress of a resync are left out: they change without an event.
pub(super) fn watched_replicas(
    mut replicas: Vec<Replica>,
    watched: &[ResourceName],
) -> Vec<Replica> {
    replicas.retain(|r| watched.binary_search(&r.resource).is_ok());
    replicas.sort_unstable_by(|a, b| a.resource.cmp(&b.resource));
    for peer in replicas.iter_mut().flat_map(|replica| &mut replica.peers) {
        for volume in &mut peer.volumes {
            volume.out_of_sync_kib = None;
            volume.sync_progress = None;
        }
    }
    replicas
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::drbd::testing::resources;
    use crate::system::Look;
    use crate::system::fake::FakeSystem;

    const DUMP: [&str; 9] = [
        "exists resource name:r0 role:Secondary suspended:no",
        "exists connection name:r0 peer-node-id:1 conn-name:b connection:Connecting role:Unknown",
        "exists device name:r0 volume:0 minor:0 disk:UpToDate",
        "exists peer-device name:r0 peer-node-id:1 conn-name:b volume:0 replication:Off peer-disk:DUnknown",
        "exists resource name:r1 role:Secondary suspended:no",
        "exists connection name:r1 peer-node-id:1 conn-name:b connection:Connected role:Primary",
        "exists device name:r1 volume:0 minor:1 disk:UpToDate",
        "exists peer-device name:r1 peer-node-id:1 conn-name:b volume:0 replication:Established peer-disk:UpToDate",
        "exists -",
    ];

    #[test]
    fn the_first_event_counts_at_once_and_then_there_is_a_turn_a_second() {
        let ms = Duration::from_millis;
        let changes = [
            (60_000, "connection:Connected role:Unknown"),
            (60_100, "connection:Connected role:Secondary"),
            (60_300, "connection:Connecting role:Unknown"),
            (61_500, "connection:Connected role:Secondary"),
            (90_000, "connection:Connected role:Primary"),
        ];
        let change = |(at, what): &(u64, &str)| {
            let line = format!("change connection name:r0 peer-node-id:1 conn-name:b {what}");
            (ms(*at), line)
        };
        let dump = DUMP[..4].iter().map(|line| (ms(0), line.to_string()));
        let events: Vec<(Duration, String)> = dump.chain(changes.iter().map(change)).collect();
        let system = FakeSystem::new().events(events.clone());
        let mut turns = Vec::new();
        while system.clock() < ms(100_000) {
            let began = system.clock();
            turns.push(began.as_millis());
            let mut state = Events2State::default();
            let past = events.iter().filter(|(at, _)| *at <= began);
            past.for_each(|(_, line)| state.apply(line));
            system.sleep(ms(30));
            let seen = Some(state.replicas());
            wait(&system, ms(100_000), &resources(&["r0"]), seen, &mut None);
            limit_turn_rate(&system, began);
        }
        assert_eq!(turns, [0, 60_000, 61_000, 62_000, 90_000]);
    }

    /// How many turns a standby with DRBD 8.4 has in 100 quiet seconds. The kernel has one volume.
    fn turns_on_84(volumes_in_drbd_conf: u32) -> usize {
        let proc_drbd =
            " 0: cs:Connected ro:Secondary/Primary ds:UpToDate/UpToDate C r-----\n    ns:0 oos:0\n";
        let events = [
            "exists resource name:r0 role:Secondary suspended:no",
            "exists connection name:r0 peer-node-id:0 conn-name:peer connection:Connected role:Primary",
            "exists device name:r0 volume:0 minor:0 disk:UpToDate",
            "exists peer-device name:r0 peer-node-id:0 conn-name:peer volume:0 replication:Established peer-disk:UpToDate",
        ];
        let mut xml = String::from("<resource name='r0'><host name='a'>");
        for n in 0..volumes_in_drbd_conf {
            xml += &format!("<volume vnr='{n}'><device minor='{n}'/></volume>");
        }
        xml += "</host></resource>";
        let files = drbd::dump_xml::parse_dump(&xml, "a").unwrap();
        let minors = drbd::proc_drbd::minors(proc_drbd).unwrap();
        let watched = resources(&["r0"]);
        let observed = watched_replicas(
            drbd::proc_drbd::replicas(&minors, &files.resources),
            &watched,
        );

        let events = events.map(|line| (Duration::ZERO, line.to_string()));
        let system = FakeSystem::new().events(events.to_vec());
        let until = Duration::from_secs(100);
        let mut previous_views = None;
        let mut turns = 0;
        while system.clock() < until {
            let began = system.clock();
            turns += 1;
            let seen = Some(observed.clone());
            wait(&system, until, &watched, seen, &mut previous_views);
            limit_turn_rate(&system, began);
        }
        turns
    }

    #[test]
    fn the_daemon_sleeps_on_drbd_84() {
        assert_eq!(turns_on_84(1), 1);
    }

    #[test]
    fn the_daemon_sleeps_while_a_volume_is_missing() {
        assert_eq!(turns_on_84(2), 2);
    }

    /// Whether an event of the dump or of these lines is a change since `seen`.
    fn is_change(watched: &[&str], observed: &str, lines: &[&str]) -> bool {
        let watched = resources(watched);
        let before = watched_replicas(Events2State::parse(observed).replicas(), &watched);
        let mut filter = ChangeFilter {
            watched: &watched,
            baseline: Some(before),
            previous_views: &mut None,
            state: Events2State::default(),
        };
        DUMP.iter()
            .chain(lines)
            .any(|line| filter.is_changed_by(line))
    }

    #[test]
    fn an_unchanged_state_is_no_change() {
        let observed = DUMP.join("\n");
        assert!(!is_change(&["r0", "r1"], &observed, &[]));
        // Progress of a resync, repeated events, and events of other resources.
        let same = [
            "change peer-device name:r0 peer-node-id:1 conn-name:b volume:0 done:12.00",
            "change connection name:r1 peer-node-id:1 conn-name:b connection:Connected role:Primary",
            "change path name:r0 peer-node-id:1 conn-name:b established:yes",
            "change connection name:r2 peer-node-id:1 conn-name:b connection:Connected role:Secondary",
            "change resource name:r0 write-ordering:flush",
        ];
        assert!(!is_change(&["r0", "r1"], &observed, &same));
        assert!(!is_change(
            &["r0"],
            &observed,
            &["change connection name:r1 peer-node-id:1 connection:StandAlone"]
        ));
    }

    #[test]
    fn changes_are_noticed() {
        let observed = DUMP.join("\n");
        for line in [
            "change connection name:r0 peer-node-id:1 conn-name:b connection:Connected role:Secondary",
            "change resource name:r0 role:Primary",
            "change device name:r0 volume:0 disk:Diskless",
            "change peer-device name:r0 peer-node-id:1 volume:0 replication:SyncTarget",
            "destroy resource name:r0",
            "create device name:r0 volume:1 minor:7",
            "rename resource name:r0 new_name:r7",
        ] {
            assert!(is_change(&["r0", "r1"], &observed, &[line]), "{line}");
        }
        let renamed_to_watched = [
            "exists resource name:r2 role:Secondary",
            "rename resource name:r2 new_name:r1",
        ];
        assert!(is_change(&["r0", "r1"], &observed, &renamed_to_watched));
    }

    #[test]
    fn changes_before_the_first_event_are_noticed() {
        let observed = DUMP.join("\n").replace("role:Primary", "role:Secondary");
        assert!(is_change(&["r0", "r1"], &observed, &[]));
        assert!(!is_change(&["r0"], &observed, &[]));
    }

    #[test]
    fn after_an_unknown_event_there_are_no_changes() {
        let lines = [
            "change device name:r0 disk:UpToDate",
            "change resource name:r0 role:Primary",
        ];
        assert!(!is_change(&["r0"], &DUMP.join("\n"), &lines));
    }
}
