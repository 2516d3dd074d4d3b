//! Two hosts start the same domU, and a model checker tries every order of events.
//!
//! The hosts boot, look, claim the domU, step back and restore options. They lose power, their
//! program is killed, the link is cut and restored, and a guest writes. Each of these can happen
//! between any two steps of the others. All decisions are made by the code of `src/core/start`,
//! which `program.rs` calls. DRBD follows the measured rules in `drbd.rs`: what it shows may be
//! outdated, connected replicas decide together which one is promoted, and a Primary without its
//! peer begins a new data generation, DRBD 8.4 at once and DRBD 9 with the first write. There is no
//! time: every wait may be short or long.
//!
//! `cargo test --profile long -p walks interleavings -- --nocapture` prints the number of states, and
//! for each violated property the shortest sequence of events.
//!
//! `failover`, the word that a host is dead, a cold move without a third replica, and a start on a
//! shared resource or without DRBD's link have models of their own.
//!
//! Not modelled: migrations, quorum, more than two hosts, more than one disk, a domU
//! that ends for good, commands of an operator except `xl create` and the one that status names,
//! toolstacks that lie, and the moment in which `xl create` runs while `xl list` does not show the
//! domain yet.

mod cold_move;
mod cut_link;
mod dead_host;
mod drbd;
mod failover;
mod hotplug;
mod program;
mod rows;
mod shared;
mod state;
mod story;
mod violations;

use self::drbd::Rules;
use self::state::{
    COMES_BACK, FLAG_BACK, HEALS, Limits, NEVER_TWO, NO_SPLIT, NOTHING_FAILS, ONE_PRIMARY, STARTED,
    Setup, SystemState, Walk,
};
use stateright::{Checker, Model};
use std::collections::BTreeMap;
use xen_drbd::core::drbd::{DrbdVersion, Fencing, Options};
use xen_drbd::core::start::claim::ClaimStep;

/// Each failure can happen together with each other, and again during the consequences.
const MANY_FAILURES: Limits = Limits {
    power: 2,
    cuts: 2,
    kills: 1,
    orphans: 0,
    failures: 1,
    persons: 0,
    reboots: 0,
    creates: 0,
};
/// If two Primaries are always allowed, there are many times more states, so this has fewer
/// failures.
const FEWER_FAILURES: Limits = Limits {
    power: 1,
    cuts: 1,
    kills: 1,
    orphans: 0,
    failures: 0,
    persons: 1,
    reboots: 0,
    creates: 0,
};
/// Enough to find the violations in programs that lack a safeguard.
const FEW_FAILURES: Limits = Limits {
    power: 1,
    cuts: 1,
    kills: 0,
    orphans: 0,
    failures: 0,
    persons: 1,
    reboots: 0,
    creates: 0,
};
const ORPHANS: Limits = Limits {
    orphans: 1,
    ..FEW_FAILURES
};

const VERSIONS: [DrbdVersion; 2] = [DrbdVersion::V84, DrbdVersion::V9];
const FENCINGS: [Fencing; 2] = [Fencing::DontCare, Fencing::ResourceOnly];

/// The result of a walk: the number of states, and the shortest sequence of events for each
/// property that was reported.
struct Found {
    states: usize,
    stories: BTreeMap<&'static str, String>,
}

impl Found {
    /// The violated properties. [`STARTED`] is not one: it must be found.
    fn broken(&self) -> Vec<&'static str> {
        self.stories
            .keys()
            .copied()
            .filter(|name| *name != STARTED)
            .collect()
    }

    /// Checks that exactly these properties were violated. The least number of states makes the
    /// test fail if the model loses events.
    fn expect(&self, label: &str, least: usize, broken: &[&str]) {
        let mut broken = broken.to_vec();
        broken.sort_unstable();
        let stories: String = self
            .stories
            .iter()
            .filter(|(name, _)| **name != STARTED)
            .map(|(_, story)| story.as_str())
            .collect();
        assert_eq!(self.broken(), broken, "{label}\n{stories}");
        assert!(
            self.stories.contains_key(STARTED),
            "{label}: nobody ever started it"
        );
        assert!(
            self.states >= least,
            "{label}: only {} different states; the walk has lost something",
            self.states
        );
    }
}

fn setup(major_version: DrbdVersion, always_two: bool, fencing: &Fencing, most: Limits) -> Setup {
    let file = Options {
        two_primaries: always_two,
        fencing: fencing.clone(),
    };
    let rules = Rules {
        major_version,
        file,
    };
    Setup {
        rules,
        most,
        without: vec![],
        children_keep_the_lock: true,
        waits_a_minute: true,
        has_our_script: true,
        asks_for_healing: true,
    }
}

/// Tries everything that can happen from the moment when both hosts are off.
fn walk(label: &str, setup: &Setup) -> Found {
    walk_from(label, setup, SystemState::new(setup))
}

fn walk_from(label: &str, setup: &Setup, begin: SystemState) -> Found {
    // With one thread, breadth-first search always finds the same shortest sequence.
    let checker = Walk::new(setup.clone(), begin).checker().spawn_bfs().join();
    let states = checker.unique_state_count();
    let mut text = format!("{label}: {}: {states} different states", describe(setup));
    let mut stories = BTreeMap::new();
    for (name, path) in checker.discoveries() {
        let mut story = format!("\n  not so: {name}\n");
        let mut lines = Vec::new();
        let last = path.last_state().clone();
        for (state, action) in path.into_vec() {
            if let Some(action) = action {
                let mut log = Vec::new();
                state.after(setup, action, &mut story::EventLog::new(&mut log));
                lines.push(log.join("; "));
            }
        }
        lines
            .iter()
            .enumerate()
            .for_each(|(at, line)| story += &format!("    {:2}. {line}\n", at + 1));
        if name == HEALS {
            story += "    and then, though nothing more goes wrong:\n";
            checker
                .model()
                .undisturbed_events(&last)
                .iter()
                .take(40)
                .for_each(|line| story += &format!("        {line}\n"));
        }
        stories.insert(name, story);
    }
    stories
        .iter()
        .filter(|(name, _)| **name != STARTED)
        .for_each(|(_, story)| text += story);
    println!("{text}");
    Found { states, stories }
}

fn describe(setup: &Setup) -> String {
    let file = &setup.rules.file;
    let two = if file.two_primaries {
        "two Primaries for good"
    } else {
        "one Primary"
    };
    let Limits {
        power,
        cuts,
        kills,
        orphans,
        failures,
        persons,
        reboots,
        creates,
    } = setup.most;
    format!(
        "DRBD {:?}, the file says {two} and fencing={}; power cuts {power}, link cuts {cuts}, kills {}, failures {failures}, persons {persons}, reboots {reboots}, creates {creates}",
        setup.rules.major_version,
        file.fencing,
        kills + orphans
    )
}

#[test]
fn two_dom0s_keep_every_promise() {
    // At the time of writing: 658 507, 263 883, 423 341 and 168 685.
    let least = [600_000, 240_000, 390_000, 150_000];
    let settings = VERSIONS.iter().flat_map(|version| {
        FENCINGS
            .iter()
            .map(move |f| setup(*version, false, f, MANY_FAILURES))
    });
    for (setup, least) in settings.zip(least) {
        let label = "the program as it is";
        walk(label, &setup).expect(label, least, &[]);
    }
}

/// If the config file always allows two Primaries, the option is shared by both hosts. A host that
/// ends its claim switches it on again while the other may have just begun one, and both are
/// Primary until the second host looks again. The checker shows the consequences:
///
/// * The domU never runs twice, and no write of a guest is lost.
/// * DRBD 8.4: if the link is lost, *and that is noticed*, at this moment, the result is a split
///   brain with one side unchanged.
/// * DRBD 8.4 sends the option only if it differs. If both hosts set it at the same time, it can
///   stay off on one of them, and they do not connect the next time (row 10 of the measurements)
///   until `drbdadm adjust` is run. DRBD 9 sends it with every change of `fencing`, so it has this
///   problem only if the config file sets `fencing` as well.
#[test]
fn two_primaries_for_good_cost_what_the_readme_says() {
    let costs: [&[&str]; 4] = [
        &[ONE_PRIMARY, NO_SPLIT, FLAG_BACK],
        &[ONE_PRIMARY, NO_SPLIT, FLAG_BACK],
        &[ONE_PRIMARY],
        &[ONE_PRIMARY, FLAG_BACK],
    ];
    // At the time of writing: 559 307, 355 718, 283 759 and 232 587.
    let least = [510_000, 320_000, 260_000, 210_000];
    let settings = VERSIONS.iter().flat_map(|version| {
        FENCINGS
            .iter()
            .map(move |f| setup(*version, true, f, FEWER_FAILURES))
    });
    for ((setup, costs), least) in settings.zip(costs).zip(least) {
        let label = "the program as it is";
        walk(label, &setup).expect(label, least, costs);
    }
}

#[test]
fn both_wait_and_when_the_link_is_back_exactly_one_starts_it() {
    for (version, always_two) in VERSIONS.iter().flat_map(|g| [(*g, false), (*g, true)]) {
        for fencing in &FENCINGS {
            let setup = setup(version, always_two, fencing, NOTHING_FAILS);
            let label = "the link comes back";
            let found = walk_from(label, &setup, SystemState::apart(&setup));
            let granted = |name: &&str| always_two && [ONE_PRIMARY, FLAG_BACK].contains(name);
            assert!(
                found.broken().iter().all(granted),
                "{label}: {:?}",
                found.broken()
            );
            assert!(found.stories.contains_key(STARTED));
        }
    }
}

/// The script of drbd-utils demotes the disk during a reboot.
///
/// If a host looks for the first time while the guest reboots on the other host, it finds the disks
/// free. If the config file always allows two Primaries, DRBD then lets the guest start again
/// beside the copy that the first host has started, unless a host waits until the disks have been
/// free for a minute.
#[test]
fn a_reboot_on_the_other_host_is_waited_for() {
    let reboots = Limits {
        reboots: 1,
        persons: 1,
        ..NOTHING_FAILS
    };
    for (version, always_two) in VERSIONS.iter().flat_map(|g| [(*g, false), (*g, true)]) {
        let whole = Setup {
            asks_for_healing: false,
            has_our_script: false,
            ..setup(version, always_two, &Fencing::DontCare, reboots)
        };
        let found = walk("the guest reboots", &whole);
        assert!(!found.broken().contains(&NEVER_TWO), "{:?}", found.stories);
        let hasty = Setup {
            waits_a_minute: false,
            ..whole
        };
        let found = walk("the guest reboots, and nobody waits", &hasty);
        assert_eq!(found.broken().contains(&NEVER_TWO), always_two);
    }
}

/// Without `fencing`, DRBD 8.4 ends in a split brain whatever the second look finds, because the
/// promotion itself begins a new data generation (rows 3 and 4). DRBD 9 allows two Primaries
/// without a connection, and the second look is in time. With `fencing` in the config file, nothing
/// is violated.
#[test]
fn without_the_guard_the_checker_finds_the_split_brain() {
    let label = "without the guard";
    let found = |version, always_two, fencing: &Fencing| {
        let whole = setup(version, always_two, fencing, FEW_FAILURES);
        walk(
            label,
            &Setup {
                without: vec![ClaimStep::SetFencing],
                asks_for_healing: false,
                ..whole
            },
        )
    };
    for always_two in [false, true] {
        found(DrbdVersion::V84, always_two, &Fencing::DontCare).expect(
            label,
            5_500,
            &[ONE_PRIMARY, NO_SPLIT],
        );
        found(DrbdVersion::V9, always_two, &Fencing::DontCare).expect(label, 3_500, &[ONE_PRIMARY]);
    }
    for version in VERSIONS {
        found(version, false, &Fencing::ResourceOnly).expect(label, 3_000, &[]);
    }
    // Two Primaries are prevented by switching off allow-two-primaries, which this program does not
    // do either.
    found(DrbdVersion::V84, true, &Fencing::ResourceOnly).expect(
        label,
        6_500,
        &[ONE_PRIMARY, NO_SPLIT],
    );
    found(DrbdVersion::V9, true, &Fencing::ResourceOnly).expect(label, 4_500, &[ONE_PRIMARY]);
}

/// Without the second look, the domU runs twice if the config file always allows two Primaries,
/// with DRBD 8.4 and 9. Otherwise `fencing` is enough, because DRBD has decided on both hosts.
#[test]
fn without_the_second_look_the_checker_finds_two_that_run() {
    let label = "without the second look";
    for (version, fencing) in VERSIONS
        .iter()
        .flat_map(|g| FENCINGS.iter().map(move |f| (*g, f)))
    {
        let without = |always_two| {
            let whole = setup(version, always_two, fencing, FEW_FAILURES);
            walk(
                label,
                &Setup {
                    without: vec![ClaimStep::CheckDrbd],
                    asks_for_healing: false,
                    ..whole
                },
            )
        };
        let disaster = without(true);
        assert!(
            disaster.broken().contains(&NEVER_TWO),
            "{label}: {:?}",
            disaster.broken()
        );
        without(false).expect(label, 3_000, &[]);
    }
}

/// Without both, DRBD 9 is no better than 8.4, and only `fencing` in the config file helps.
#[test]
fn without_guard_and_second_look_two_run_everywhere() {
    let label = "without both";
    for (version, always_two) in VERSIONS.iter().flat_map(|g| [(*g, false), (*g, true)]) {
        for fencing in &FENCINGS {
            let whole = setup(version, always_two, fencing, FEW_FAILURES);
            let without = vec![ClaimStep::SetFencing, ClaimStep::CheckDrbd];
            let found = walk(
                label,
                &Setup {
                    without,
                    asks_for_healing: false,
                    ..whole
                },
            );
            let guarded_by_the_file = !always_two && fencing.prevents_lone_promotion();
            assert_eq!(
                found.broken().contains(&NEVER_TWO),
                !guarded_by_the_file,
                "{label}: {:?}",
                found.broken()
            );
        }
    }
}

/// DRBD 8.3 cannot set `fencing` at run time. With the two lines in drbd.conf from
/// docs/older-hosts.md it is not necessary.
#[test]
fn drbd_8_3_needs_the_guard_in_its_file() {
    let label = "DRBD 8.3";
    walk(
        label,
        &setup(
            DrbdVersion::V83,
            false,
            &Fencing::ResourceOnly,
            FEW_FAILURES,
        ),
    )
    .expect(label, 4_000, &[]);
    let bare = walk(
        label,
        &Setup {
            asks_for_healing: false,
            ..setup(DrbdVersion::V83, false, &Fencing::DontCare, FEW_FAILURES)
        },
    );
    assert!(bare.broken().contains(&NO_SPLIT), "{:?}", bare.broken());
}

/// A killed program may leave a `drbdadm` behind that has not reached the kernel yet. If that keeps
/// the domU's lock, the next start waits for it. Otherwise it may change the options after the next
/// start has set them and looked again.
#[test]
fn a_command_that_outlives_its_program_must_keep_the_lock() {
    let label = "a command outlives its program";
    for version in VERSIONS {
        let keeps = setup(version, false, &Fencing::DontCare, ORPHANS);
        walk(label, &keeps).expect(label, 50_000, &[]);
        let found = walk(
            "and does not keep the lock",
            &Setup {
                children_keep_the_lock: false,
                asks_for_healing: false,
                ..keeps
            },
        );
        assert!(found.broken().contains(&NEVER_TWO), "{:?}", found.broken());
    }
}

const REBOOT_AND_CREATE: Limits = Limits {
    reboots: 1,
    creates: 1,
    ..FEW_FAILURES
};

/// Two Primaries in the config file cost no more than without reboots and `xl create`, even if no
/// host waits a minute.
#[test]
fn with_our_block_drbd_a_reboot_comes_back_and_xl_create_starts_no_second_copy() {
    let label = "our block-drbd";
    for (version, always_two) in VERSIONS.iter().flat_map(|g| [(*g, false), (*g, true)]) {
        for fencing in &FENCINGS {
            let setup = Setup {
                waits_a_minute: false,
                asks_for_healing: false,
                ..setup(version, always_two, fencing, REBOOT_AND_CREATE)
            };
            let costs: &[&str] = match (always_two, version, fencing) {
                (false, ..) => &[],
                (true, DrbdVersion::V84, _) => &[ONE_PRIMARY, NO_SPLIT, FLAG_BACK],
                (true, _, Fencing::DontCare) => &[ONE_PRIMARY],
                (true, ..) => &[ONE_PRIMARY, FLAG_BACK],
            };
            walk(label, &setup).expect(label, 10_000, costs);
        }
    }
}

#[test]
fn with_the_old_block_drbd_a_reboot_stays_down_or_xl_create_starts_a_second_copy() {
    let most = Limits {
        power: 0,
        ..REBOOT_AND_CREATE
    };
    for (always_two, broken) in [(false, COMES_BACK), (true, NEVER_TWO)] {
        let setup = Setup {
            has_our_script: false,
            asks_for_healing: false,
            ..setup(DrbdVersion::V84, always_two, &Fencing::ResourceOnly, most)
        };
        let found = walk("the old block-drbd", &setup);
        assert!(found.broken().contains(&broken), "{:?}", found.broken());
    }
}
