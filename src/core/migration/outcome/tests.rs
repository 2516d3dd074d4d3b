//! Single cases, and every combination of domains.

use super::*;
use crate::core::action::Side;
use crate::core::drbd::{Connection, Options, Role};
use crate::core::host_facts::lock_holder::LockHolder;
use crate::core::migration::testing::*;
use crate::core::report::message::ToMessage;
use crate::core::report::xen::Toolstack;
use crate::core::stored::state_file::{MigrationState, StateEntry};

fn no_answer() -> Message {
    Message::plain("no answer")
}

/// During a migration: both state files have it, two Primaries are allowed, and both hosts are
/// Primary.
fn migrating() -> (DomuSnapshot, DomuSnapshot) {
    let (mut here, mut there) = pair();
    let open = vec!["r0".parse().unwrap()];
    here.state_entry = Some(StateEntry {
        resources_to_restore: open.clone(),
        ..state_entry(MigrationState::Leaving)
    });
    there.state_entry = Some(StateEntry {
        resources_to_restore: open,
        ..state_entry(MigrationState::Arriving)
    });
    for end in [&mut here, &mut there] {
        end.domains.clear();
        end.replicas = vec![replica(Role::Primary, Role::Primary)];
        end.replicas[0].options = Some(dual_primary());
    }
    (here, there)
}

/// Both hosts are seen, and xl has reported no success.
fn settle_both(here: &DomuSnapshot, there: &DomuSnapshot) -> Settlement {
    settle(here, PeerView::Inspected(there), &migration(), false)
}

/// Like [`settle_both`], but the target does not answer.
fn settle_alone(here: &DomuSnapshot) -> Settlement {
    settle(
        here,
        PeerView::Unavailable(&no_answer()),
        &migration(),
        false,
    )
}

fn text(advice: &Advice) -> String {
    advice.to_message().english()
}

#[test]
fn after_a_success_everything_is_cleaned_up() {
    let (here, mut there) = migrating();
    there.domains.push(copy(DomainNameKind::Plain, "-b----"));
    let s = settle_both(&here, &there);
    assert_eq!(s.outcome, Outcome::Arrived(None));
    assert_eq!(
        words(&s.steps),
        [
            "Here: write web away dom0-b open=r0",
            "Here: secondary=r0",
            "There: close=r0",
            "Here: close=r0",
            "There: arrived",
            "Here: write web away dom0-b",
        ]
    );
}

#[test]
fn after_a_failure_everything_is_restored() {
    let (mut here, mut there) = migrating();
    here.domains.push(copy(DomainNameKind::Plain, "-b----"));
    there.domains.push(copy(DomainNameKind::Incoming, "--p---"));
    let s = settle_both(&here, &there);
    assert_eq!(s.outcome, Outcome::Stayed(None));
    assert_eq!(
        words(&s.steps),
        [
            "Here: write web here dom0-b open=r0",
            "There: destroy-incoming=7",
            "There: secondary=r0",
            "There: close=r0",
            "Here: close=r0",
            "There: release",
            "Here: clear",
        ]
    );
}

#[test]
fn xl_lost_its_connection_when_it_gave_permission() {
    let (mut here, mut there) = migrating();
    here.domains
        .push(copy(DomainNameKind::MigratedAway, "---ss-"));
    there.domains.push(copy(DomainNameKind::Incoming, "--p---"));
    let s = settle_both(&here, &there);
    assert_eq!(words(&s.steps), ["There: adopt=7"]);

    there.domains = vec![copy(DomainNameKind::Plain, "--p---")];
    let s = settle_both(&here, &there);
    assert_eq!(words(&s.steps), ["There: unpause=7"]);

    there.domains = vec![copy(DomainNameKind::Plain, "------")];
    let s = settle_both(&here, &there);
    assert_eq!(s.outcome, Outcome::Arrived(None));
    assert!(words(&s.steps).contains(&"Here: destroy=7".to_string()));

    // The domU may have run on the target and ended there: the source's memory may be older than
    // the disk.
    there.domains.clear();
    let s = settle_both(&here, &there);
    assert!(matches!(s.outcome, Outcome::RunsNowhere(_)));
    assert!(
        only_options(&s),
        "no copy is destroyed or resumed: {:?}",
        words(&s.steps)
    );
    let is_open = |c: &Advice| matches!(c, Advice::Do(_)) || text(c).starts_with("If ");
    assert!(s.advice.iter().all(is_open));
}

/// No domain is destroyed or started.
fn only_options(s: &Settlement) -> bool {
    s.steps.iter().all(|step| {
        matches!(
            step.action,
            Action::RestoreOptions(_) | Action::Connect(_) | Action::Demote(_)
        )
    })
}

#[test]
fn options_are_restored_beside_a_stopped_copy_unless_both_hosts_are_primary() {
    let both_secondary = || {
        let (mut here, mut there) = migrating();
        for end in [&mut here, &mut there] {
            end.replicas[0].replica.role = Role::Secondary;
            end.replicas[0].replica.peers[0].role = Role::Secondary;
        }
        there.domains.push(copy(DomainNameKind::Incoming, "--p---"));
        (here, there)
    };
    let (here, mut there) = both_secondary();
    let s = settle_both(&here, &there);
    assert_eq!(words(&s.steps), ["There: destroy-incoming=7"]);
    there.domains = vec![copy(DomainNameKind::Incoming, "---sc-")];
    let s = settle_both(&here, &there);
    assert!(matches!(s.outcome, Outcome::RunsNowhere(_)));
    assert_eq!(words(&s.steps), ["There: close=r0", "Here: close=r0"]);
    let mut third = replica(Role::Secondary, Role::Primary).replica.peers;
    third[0].name = "dom0-c".into();
    there.replicas[0].replica.peers.extend(third);
    assert_eq!(settle_both(&here, &there).steps, [], "a third is Primary");

    let (mut here, mut there) = both_secondary();
    here.domains.push(copy(DomainNameKind::Plain, "---ss-"));
    there.state_entry = Some(StateEntry {
        host: "dom0-c".parse().unwrap(),
        ..state_entry(MigrationState::Passed)
    });
    assert!(
        settle_both(&here, &there).steps.is_empty(),
        "another migration"
    );

    let (mut here, mut there) = both_secondary();
    here.domains.push(copy(DomainNameKind::Plain, "---ss-"));
    there.state_entry = None;
    for end in [&mut here, &mut there] {
        end.replicas[0].replica.role = Role::Primary;
        end.replicas[0].replica.peers[0].role = Role::Primary;
    }
    assert!(
        settle_both(&here, &there).steps.is_empty(),
        "both are Primary"
    );
}

#[test]
fn a_suspended_copy_goes_on_only_where_permission_was_never_given() {
    // xl was killed before it renamed the source's domain: the target's domain has never run.
    let (mut here, mut there) = migrating();
    here.domains.push(copy(DomainNameKind::Plain, "---ss-"));
    let s = settle_both(&here, &there);
    assert_eq!(words(&s.steps), ["Here: resume=7"]);
    let s = settle(
        &here,
        PeerView::Inspected(&there),
        &Migration {
            has_tried_resume: true,
            ..migration()
        },
        false,
    );
    assert!(matches!(s.outcome, Outcome::RunsNowhere(_)) && only_options(&s));

    // The migration was settled without the source, or the domU was forwarded: no domain is
    // started.
    for state in [
        None,
        Some(MigrationState::Visiting),
        Some(MigrationState::Passed),
        Some(MigrationState::Leaving),
    ] {
        there.state_entry = state.map(state_entry);
        for (ours, theirs) in [
            (DomainNameKind::Plain, None),
            (DomainNameKind::MigratedAway, Some(DomainNameKind::Incoming)),
            (DomainNameKind::MigratedAway, Some(DomainNameKind::Plain)),
        ] {
            here.domains = vec![copy(ours, "---ss-")];
            there.domains = theirs
                .map(|name| copy(name, "--p---"))
                .into_iter()
                .collect();
            let s = settle_both(&here, &there);
            assert!(
                only_options(&s),
                "{state:?} {ours:?} {theirs:?}: {:?}",
                words(&s.steps)
            );
        }
    }
    // The domU is on a third host, whose replica is Primary.
    let (_, mut there) = migrating();
    let mut third = there.replicas[0].replica.peers[0].clone();
    third.name = "dom0-c".into();
    there.replicas[0].replica.peers.push(third);
    here.domains = vec![copy(DomainNameKind::Plain, "---ss-")];
    assert!(settle_both(&here, &there).steps.is_empty());
}

#[test]
fn a_copy_with_a_name_of_the_other_side_belongs_to_another_migration() {
    for (ours, theirs) in [
        (DomainNameKind::Incoming, DomainNameKind::Plain),
        (DomainNameKind::Plain, DomainNameKind::MigratedAway),
        (DomainNameKind::Plain, DomainNameKind::Migrating),
    ] {
        let (mut here, mut there) = migrating();
        here.domains = vec![copy(ours, "---ss-")];
        there.domains = vec![copy(theirs, "-b----")];
        let s = settle_both(&here, &there);
        assert!(
            matches!(s.outcome, Outcome::Undecided(_)) && s.steps.is_empty(),
            "{ours:?} {theirs:?}: {:?}",
            words(&s.steps)
        );
    }
}

#[test]
fn while_the_peer_is_unreachable_only_a_running_copy_or_a_reported_success_counts() {
    let (mut here, _) = migrating();
    here.domains
        .push(copy(DomainNameKind::MigratedAway, "---ss-"));
    assert!(matches!(settle_alone(&here).outcome, Outcome::Undecided(_)));
    assert!(matches!(
        settle(
            &here,
            PeerView::Unavailable(&no_answer()),
            &migration(),
            true
        )
        .outcome,
        Outcome::Undecided(_)
    ));
    here.domains.clear();
    assert!(matches!(settle_alone(&here).outcome, Outcome::Undecided(_)));
    let reported = settle(
        &here,
        PeerView::Unavailable(&no_answer()),
        &migration(),
        true,
    );
    assert_eq!(reported.outcome, Outcome::Arrived(None));
    assert_eq!(reported.pending.len(), 1, "the options wait for the peer");
    here.domains.push(copy(DomainNameKind::Plain, "-b----"));
    assert_eq!(settle_alone(&here).outcome, Outcome::Stayed(None));
}

#[test]
fn nothing_is_settled_while_the_source_may_still_send() {
    let is_waiting =
        |s: Settlement| matches!(s.outcome, Outcome::InProgress(_)) && s.steps.is_empty();
    let (mut here, there) = migrating();
    here.domains = vec![copy(DomainNameKind::Plain, "-b----")];
    here.domu_lock_holder = Some(LockHolder::running("pid 1"));
    assert!(is_waiting(settle_both(&here, &there)));
    assert!(is_waiting(settle_alone(&here)));
    (here.toolstack, here.domu_lock_holder) = (Toolstack::Xm, None);
    here.domains = vec![copy(DomainNameKind::Migrating, "-b----")];
    assert!(is_waiting(settle_alone(&here)));
}

#[test]
fn options_are_restored_on_both_hosts_or_on_neither() {
    let (mut here, mut there) = migrating();
    here.domains.push(copy(DomainNameKind::Plain, "-b----"));
    there.replicas[0].replica.role = Role::Secondary;
    for end in [&mut here, &mut there] {
        end.replicas[0].replica.peers[0].connection = Connection::Connecting;
    }
    let closes = |s: &Settlement| {
        s.steps
            .iter()
            .filter(|s| matches!(s.action, Action::RestoreOptions(_)))
            .count()
    };
    let s = settle_both(&here, &there);
    assert_eq!(
        closes(&s),
        2,
        "both can be reached, although DRBD is not connected"
    );
    assert!(
        s.pending.len() == 1 && !s.steps.iter().any(|s| s.action == Action::RemoveStateEntry),
        "there may be a split brain"
    );
    for hidden in [
        PeerView::Unavailable(&no_answer()),
        PeerView::NoMigrationKey,
    ] {
        let s = settle(&here, hidden, &migration(), false);
        assert_eq!((closes(&s), s.pending.len()), (0, 1));
        assert!(
            !s.steps.iter().any(|s| s.action == Action::RemoveStateEntry),
            "{:?}",
            words(&s.steps)
        );
    }
    here.replicas[0].replica.peers[0].connection = Connection::Connected;
    assert_eq!(
        closes(&settle(
            &here,
            PeerView::NoMigrationKey,
            &migration(),
            false
        )),
        1,
        "DRBD passes the option on to a connected peer"
    );
}

#[test]
fn a_standalone_resource_is_connected_once_and_then_called_a_split_brain() {
    let (mut here, mut there) = migrating();
    here.domains.push(copy(DomainNameKind::Plain, "-b----"));
    there.replicas[0].replica.role = Role::Secondary;
    here.replicas[0].replica.peers[0].connection = Connection::StandAlone;
    let s = settle_both(&here, &there);
    assert_eq!(
        s.steps
            .iter()
            .filter(|s| matches!(s.action, Action::Connect(_)))
            .count(),
        2
    );
    let again = Migration {
        resources_tried_to_connect: vec!["r0".parse().unwrap()],
        ..migration()
    };
    let s = settle(&here, PeerView::Inspected(&there), &again, false);
    assert!(
        !s.steps
            .iter()
            .any(|s| matches!(s.action, Action::Connect(_)))
    );
    assert!(s.pending[0].english().contains("split brain"));
    let advice = Vec::from_iter(s.advice.iter().map(text));
    assert!(
        advice.iter().any(|it| it.ends_with("--keep dom0-a")),
        "{advice:?}"
    );
}

#[test]
fn a_receiver_without_a_source_is_ended_after_a_while() {
    let (mut here, mut there) = migrating();
    here.domains.push(copy(DomainNameKind::Plain, "-b----"));
    there.domains.push(copy(DomainNameKind::Incoming, "--p---"));
    there.receive_lock_holder = Some(LockHolder::running("pid 7"));
    let s = settle_both(&here, &there);
    assert!(matches!(s.outcome, Outcome::InProgress(_)) && s.steps.is_empty());
    let s = settle(
        &here,
        PeerView::Inspected(&there),
        &Migration {
            has_waited_for_receiver: true,
            ..migration()
        },
        false,
    );
    assert_eq!(words(&s.steps), ["There: end-receiving"]);
}

#[test]
fn while_the_target_is_unreachable_the_migration_stays_in_the_state_file() {
    let (mut here, _) = migrating();
    here.domains.push(copy(DomainNameKind::Plain, "-b----"));
    here.replicas[0].options = Some(Options::default());
    let s = settle_alone(&here);
    assert_eq!(
        words(&s.steps),
        ["Here: write web here dom0-b open=r0"],
        "the target may still have its options"
    );
}

#[test]
fn a_disk_that_does_not_work_on_the_target_is_not_a_success() {
    let (here, mut there) = migrating();
    let mut dead = copy(DomainNameKind::Plain, "-b----");
    dead.block_devices.as_mut().unwrap()[0].state = 6;
    there.domains.push(dead);
    assert!(matches!(
        settle(&here, PeerView::Inspected(&there), &migration(), true).outcome,
        Outcome::ArrivedWithProblems(_)
    ));
    there.domains = vec![copy(DomainNameKind::Plain, "-b----")];
    there.replicas[0].replica.role = Role::Secondary;
    let s = settle(&here, PeerView::Inspected(&there), &migration(), true);
    assert!(matches!(s.outcome, Outcome::ArrivedWithProblems(_)));
    assert!(
        !s.steps
            .iter()
            .any(|s| matches!(s.action, Action::Demote(_) | Action::RestoreOptions(_)))
    );
}

#[test]
fn options_that_are_not_in_the_state_file_are_not_restored() {
    let (mut here, mut there) = migrating();
    here.domains.push(copy(DomainNameKind::Plain, "-b----"));
    here.state_entry = None;
    there.state_entry = None;
    let s = settle_both(&here, &there);
    assert!(
        !s.steps
            .iter()
            .any(|s| matches!(s.action, Action::RestoreOptions(_))),
        "{:?}",
        words(&s.steps)
    );
}

#[test]
fn a_visitor_leaves_a_row_only_if_its_next_host_is_not_its_home() {
    let (here, mut there) = migrating();
    there.domains.push(copy(DomainNameKind::Plain, "-b----"));
    let home = Migration {
        home: Some("dom0-b".parse().unwrap()),
        ..migration()
    };
    let s = settle(&here, PeerView::Inspected(&there), &home, false);
    assert_eq!(s.steps.last().unwrap().action, Action::RemoveStateEntry);
    let on = Migration {
        home: Some("dom0-c".parse().unwrap()),
        ..migration()
    };
    let s = settle(&here, PeerView::Inspected(&there), &on, false);
    assert!(
        matches!(&s.steps.last().unwrap().action, Action::WriteStateEntry(entry) if entry.state == MigrationState::Passed)
    );
}

/// No step starts a second domain, destroys one that executes, or destroys the last one.
#[test]
fn every_combination_of_copies_is_safe() {
    let plain = [
        None,
        Some("-b----"),
        Some("--p---"),
        Some("---ss-"),
        Some("---s--"),
        Some("---sc-"),
        Some("-----d"),
    ];
    let other = [
        None,
        Some("--p---"),
        Some("---ss-"),
        Some("-b----"),
        Some("-----d"),
    ];
    let mut observed = 0;
    for toolstack in [Toolstack::Xl, Toolstack::Xm] {
        for hp in plain {
            for hs in other {
                for tp in plain {
                    for ti in other {
                        let (mut here, mut there) = migrating();
                        here.toolstack = toolstack;
                        there.toolstack = toolstack;
                        let sent = if toolstack == Toolstack::Xl {
                            DomainNameKind::MigratedAway
                        } else {
                            DomainNameKind::Migrating
                        };
                        here.domains
                            .extend(hp.map(|l| copy(DomainNameKind::Plain, l)));
                        here.domains.extend(hs.map(|l| copy(sent, l)));
                        there
                            .domains
                            .extend(tp.map(|l| copy(DomainNameKind::Plain, l)));
                        there
                            .domains
                            .extend(ti.map(|l| copy(DomainNameKind::Incoming, l)));
                        let s = settle(&here, PeerView::Inspected(&there), &migration(), true);
                        assert_safe(&here, &there, &s);
                        observed += 1;
                    }
                }
            }
        }
    }
    assert_eq!(observed, 2 * 7 * 5 * 7 * 5);
}

fn assert_safe(here: &DomuSnapshot, there: &DomuSnapshot, s: &Settlement) {
    let case = || {
        format!(
            "{:?} | {:?} -> {:?} {:?}",
            here.describe_domains(),
            there.describe_domains(),
            s.outcome,
            words(&s.steps)
        )
    };
    let executes = |end: &DomuSnapshot| end.domains.iter().any(|c| c.domain.state.is_executing());
    let (h, t) = (executes(here), executes(there));
    for step in &s.steps {
        match (&step.side, &step.action) {
            (Side::There, Action::AdoptIncoming { .. } | Action::Unpause { .. }) => {
                assert!(!h && !t, "starts a second copy: {}", case());
                assert_eq!(here.toolstack, Toolstack::Xl, "only xend may: {}", case());
            }
            (Side::Here, Action::Resume { .. }) => {
                assert!(
                    !h && !t && there.domains.iter().all(|c| c.domain.state.dying),
                    "starts a second copy: {}",
                    case()
                );
            }
            (
                Side::There,
                Action::Destroy {
                    name_kind: called, ..
                },
            ) => {
                assert_eq!(*called, DomainNameKind::Incoming);
                // Without a domain on the source nothing shows that this one is complete and
                // recent.
                let is_of_no_use = here.domains.iter().all(|c| c.domain.state.dying);
                let source = here.domain_named(DomainNameKind::Plain);
                assert!(
                    is_of_no_use || source.is_some_and(|c| !c.domain.state.dying),
                    "destroys the last copy: {}",
                    case()
                );
            }
            (
                Side::Here,
                Action::Destroy {
                    name_kind: called, ..
                },
            ) => {
                assert_ne!(*called, DomainNameKind::Plain, "{}", case());
                assert!(
                    there
                        .domain_named(DomainNameKind::Plain)
                        .is_some_and(|c| !c.domain.state.dying),
                    "destroys the last copy: {}",
                    case()
                );
                assert!(
                    !here
                        .domain_named(*called)
                        .unwrap()
                        .domain
                        .state
                        .is_executing(),
                    "{}",
                    case()
                );
            }
            (Side::Here, Action::Demote(_)) => assert!(!h, "{}", case()),
            (Side::There, Action::Demote(_)) => assert!(!t, "{}", case()),
            _ => {}
        }
    }
    match &s.outcome {
        Outcome::Arrived(_) => assert!(
            !h && there.domain_named(DomainNameKind::Plain).is_some(),
            "{}",
            case()
        ),
        Outcome::Stayed(_) => assert!(
            !t && here.domain_named(DomainNameKind::Plain).is_some(),
            "{}",
            case()
        ),
        Outcome::Undecided(_) => {
            assert!(!s.advice.is_empty() && s.steps.is_empty(), "{}", case())
        }
        Outcome::RunsNowhere(_) => {
            let is_empty = |end: &DomuSnapshot| end.domains.iter().all(|c| c.domain.state.dying);
            assert!(is_empty(here) || is_empty(there), "{}", case());
            let harmless = |s: &Step| {
                matches!(
                    s.action,
                    Action::Demote(_) | Action::RestoreOptions(_) | Action::Connect(_)
                )
            };
            assert!(
                !s.advice.is_empty() && s.steps.iter().all(harmless),
                "{}",
                case()
            );
        }
        Outcome::InProgress(_) | Outcome::ArrivedWithProblems(_) => {}
    }
    if h && t {
        assert!(matches!(s.outcome, Outcome::Undecided(_)), "{}", case());
    }
}

#[test]
fn the_source_resumes_its_copy_if_that_on_the_target_never_ran() {
    let (mut here, mut there) = pair();
    here.domains = vec![copy(DomainNameKind::MigratedAway, "---ss-")];
    there.domains.clear();
    there.state_entry = Some(state_entry(MigrationState::Arriving));
    let resumes = |here: &DomuSnapshot, there: &DomuSnapshot| {
        let verdict = settle(here, PeerView::Inspected(there), &migration(), false);
        verdict.steps.iter().any(|s| {
            matches!(
                s.action,
                Action::Resume {
                    name_kind: DomainNameKind::MigratedAway,
                    ..
                }
            )
        })
    };
    assert!(!resumes(&here, &there), "it may have run there, and ended");
    there.state_entry.as_mut().unwrap().never_ran_here = true;
    assert!(resumes(&here, &there));
    there.state_entry.as_mut().unwrap().host = "dom0-x".parse().unwrap();
    assert!(!resumes(&here, &there), "another migration");
}

#[test]
fn the_state_file_does_not_wait_for_a_third_replica() {
    let (here, mut there) = migrating();
    let (a, b) = three_replicas();
    let (mut here, b) = (
        DomuSnapshot {
            replicas: a.replicas,
            drbd_version: a.drbd_version,
            ..here
        },
        b.replicas,
    );
    there.replicas = b;
    there.domains.push(copy(DomainNameKind::Plain, "-b----"));
    here.replicas[0].replica.role = Role::Secondary;
    there.replicas[0].replica.role = Role::Primary;
    let s = settle_both(&here, &there);
    assert_eq!(
        (s.pending.len(), s.needs_later_recover),
        (0, false),
        "{s:?}"
    );

    // A replica that is only away joins again by itself, so nothing is left to do.
    here.replicas[0].replica.peers[1].connection = Connection::Connecting;
    let s = settle_both(&here, &there);
    assert_eq!(s.outcome, Outcome::Arrived(None));
    assert_eq!(
        (s.pending.len(), s.needs_later_recover),
        (0, false),
        "{s:?}"
    );
    assert!(words(&s.steps).contains(&"Here: write web away dom0-b".to_string()));

    here.replicas[0].replica.peers[1].connection = Connection::StandAlone;
    let s = settle_both(&here, &there);
    assert_eq!(s.outcome, Outcome::Arrived(None));
    assert_eq!(
        (s.pending.len(), s.needs_later_recover),
        (1, false),
        "{s:?}"
    );
    assert_eq!(
        s.advice[0],
        Advice::Fix("drbdadm adjust r0".to_string()).on(&"dom0-c".parse().unwrap())
    );
    let (fixes, last) = s.advice.split_at(s.advice.len() - 1);
    assert!(
        fixes.iter().all(|c| text(c).starts_with("Fix (on ")),
        "{s:?}"
    );
    let last = text(&last[0]);
    assert!(last.contains("it is StandAlone again"), "{last}");
    assert!(last.contains("xen-migrate recover"), "{last}");
    assert!(
        words(&s.steps).contains(&"Here: write web away dom0-b".to_string()),
        "{:?}",
        words(&s.steps)
    );
    // It does wait for the connection between source and target.
    here.replicas[0].replica.peers[0].connection = Connection::Connecting;
    let s = settle_both(&here, &there);
    assert!(
        s.needs_later_recover
            && !words(&s.steps).contains(&"Here: write web away dom0-b".to_string()),
        "{s:?}"
    );
}
