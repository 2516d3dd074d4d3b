//! Single cases, and every combination of domains.

use super::*;
use crate::core::action::Side;
use crate::core::drbd::{Connection, Options, Role};
use crate::core::host_facts::lock_holder::LockHolder;
use crate::core::migration::testing::*;
use crate::core::report::message::ToMessage;
use crate::core::report::xen::Toolstack;
use crate::core::stored::state_file::MigrationState;

/// The name of a domain, and its state in `xl list`.
type WebCopy = (DomainNameKind, &'static str);
const RUNNING: WebCopy = (DomainNameKind::Plain, "-b----");
const INCOMING: WebCopy = (DomainNameKind::Incoming, "--p---");
const MIGRATED_AWAY: WebCopy = (DomainNameKind::MigratedAway, "---ss-");

/// During a migration: both state files have it, two Primaries are allowed, and both hosts are
/// Primary.
fn migrating(ours: &[WebCopy], theirs: &[WebCopy]) -> (DomuView, DomuView) {
    let (mut here, mut there) = pair();
    here.state_entry = Some(entry_with_r0(MigrationState::Leaving));
    there.state_entry = Some(entry_with_r0(MigrationState::Arriving));
    for (end, copies) in [(&mut here, ours), (&mut there, theirs)] {
        end.domains = Vec::from_iter(copies.iter().map(|&(name, letters)| copy(name, letters)));
        end.replicas = vec![replica(Role::Primary, Role::Primary)];
        end.replicas[0].options = Some(dual_primary());
    }
    (here, there)
}

/// Both hosts are seen, and xl has reported no success.
fn settle_both(here: &DomuView, there: &DomuView) -> Settlement {
    settle(here, PeerView::Inspected(there), &migration())
}

/// Like [`settle_both`], but the target does not answer.
fn settle_alone(here: &DomuView) -> Settlement {
    settle_alone_after(here, &migration())
}

fn settle_alone_after(here: &DomuView, migration: &Migration) -> Settlement {
    let no_answer = Message::plain("no answer");
    settle(here, PeerView::Unavailable(&no_answer), migration)
}

/// The migration after xl has reported a success.
fn reported() -> Migration {
    Migration {
        success_reported: true,
        ..migration()
    }
}

/// On how many hosts the settlement does this action.
fn count(s: &Settlement, action: Action) -> usize {
    s.steps.iter().filter(|step| step.action == action).count()
}

fn restore() -> Action {
    Action::RestoreOptions(r0())
}

fn assert_only_options(s: &Settlement, case: &str) {
    assert!(only_options(s), "{case}: {:?}", words(&s.steps));
}

fn text(advice: &Advice) -> String {
    advice.to_message().english()
}

#[test]
fn after_a_success_everything_is_cleaned_up() {
    let (here, there) = migrating(&[], &[RUNNING]);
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
    let (here, there) = migrating(&[RUNNING], &[INCOMING]);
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
    let (here, mut there) = migrating(&[MIGRATED_AWAY], &[INCOMING]);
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
    assert_only_options(&s, "no copy is destroyed or resumed");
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
        let (mut here, mut there) = migrating(&[], &[INCOMING]);
        for end in [&mut here, &mut there] {
            end.replicas[0].replica.role = Role::Secondary;
            end.replicas[0].replica.peers[0].role = Role::Secondary;
        }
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
    there.state_entry = Some(entry_naming("dom0-c", MigrationState::Passed));
    assert_eq!(settle_both(&here, &there).steps, [], "another migration");

    let (mut here, mut there) = both_secondary();
    here.domains.push(copy(DomainNameKind::Plain, "---ss-"));
    there.state_entry = None;
    for end in [&mut here, &mut there] {
        end.replicas[0].replica.role = Role::Primary;
        end.replicas[0].replica.peers[0].role = Role::Primary;
    }
    assert_eq!(settle_both(&here, &there).steps, [], "both are Primary");
}

#[test]
fn a_suspended_copy_goes_on_only_where_permission_was_never_given() {
    // xl was killed before it renamed the source's domain: the target's domain has never run.
    let (mut here, mut there) = migrating(&[(DomainNameKind::Plain, "---ss-")], &[]);
    let s = settle_both(&here, &there);
    assert_eq!(words(&s.steps), ["Here: resume=7"]);
    let mut tried = migration();
    tried.has_tried_resume = true;
    let s = settle(&here, PeerView::Inspected(&there), &tried);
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
            there.domains = Vec::from_iter(theirs.map(|name| copy(name, "--p---")));
            let s = settle_both(&here, &there);
            assert_only_options(&s, &format!("{state:?} {ours:?} {theirs:?}"));
        }
    }
    // The domU is on a third host, whose replica is Primary.
    let (_, mut there) = migrating(&[], &[]);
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
        let (here, there) = migrating(&[(ours, "---ss-")], &[(theirs, "-b----")]);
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
    let (mut here, _) = migrating(&[MIGRATED_AWAY], &[]);
    assert!(matches!(settle_alone(&here).outcome, Outcome::Undecided(_)));
    let s = settle_alone_after(&here, &reported());
    assert!(matches!(s.outcome, Outcome::Undecided(_)));
    here.domains.clear();
    assert!(matches!(settle_alone(&here).outcome, Outcome::Undecided(_)));
    let s = settle_alone_after(&here, &reported());
    assert_eq!(s.outcome, Outcome::Arrived(None));
    assert_eq!(s.pending.len(), 1, "the options wait for the peer");
    here.domains.push(copy(DomainNameKind::Plain, "-b----"));
    assert_eq!(settle_alone(&here).outcome, Outcome::Stayed(None));
}

#[test]
fn nothing_is_settled_while_the_source_may_still_send() {
    let is_waiting =
        |s: Settlement| matches!(s.outcome, Outcome::InProgress(_)) && s.steps.is_empty();
    let (mut here, there) = migrating(&[RUNNING], &[]);
    here.domu_lock_holder = Some(LockHolder::running("pid 1"));
    assert!(is_waiting(settle_both(&here, &there)));
    assert!(is_waiting(settle_alone(&here)));
    (here.toolstack, here.domu_lock_holder) = (Toolstack::Xm, None);
    here.domains = vec![copy(DomainNameKind::Migrating, "-b----")];
    assert!(is_waiting(settle_alone(&here)));
}

#[test]
fn options_are_restored_on_both_hosts_or_on_neither() {
    let (mut here, mut there) = migrating(&[RUNNING], &[]);
    there.replicas[0].replica.role = Role::Secondary;
    for end in [&mut here, &mut there] {
        end.replicas[0].replica.peers[0].connection = Connection::Connecting;
    }
    let s = settle_both(&here, &there);
    assert_eq!(
        count(&s, restore()),
        2,
        "both can be reached, although DRBD is not connected"
    );
    assert!(
        s.pending.len() == 1 && count(&s, Action::RemoveStateEntry) == 0,
        "there may be a split brain"
    );
    let without_key = |here: &DomuView| settle(here, PeerView::NoMigrationKey, &migration());
    for s in [settle_alone(&here), without_key(&here)] {
        assert_eq!((count(&s, restore()), s.pending.len()), (0, 1));
        assert_eq!(count(&s, Action::RemoveStateEntry), 0, "{s:?}");
    }
    here.replicas[0].replica.peers[0].connection = Connection::Connected;
    assert_eq!(
        count(&without_key(&here), restore()),
        1,
        "DRBD passes the option on to a connected peer"
    );
}

#[test]
fn a_standalone_resource_is_connected_once_and_then_called_a_split_brain() {
    let (mut here, mut there) = migrating(&[RUNNING], &[]);
    there.replicas[0].replica.role = Role::Secondary;
    here.replicas[0].replica.peers[0].connection = Connection::StandAlone;
    let s = settle_both(&here, &there);
    assert_eq!(count(&s, Action::Connect(r0())), 2);
    let again = Migration {
        resources_tried_to_connect: vec![r0()],
        ..migration()
    };
    let s = settle(&here, PeerView::Inspected(&there), &again);
    assert_eq!(count(&s, Action::Connect(r0())), 0);
    assert!(s.pending[0].english().contains("split brain"));
    let advice = Vec::from_iter(s.advice.iter().map(text));
    assert!(
        advice.iter().any(|it| it.ends_with("--keep dom0-a")),
        "{advice:?}"
    );
}

#[test]
fn a_receiver_without_a_source_is_ended_after_a_while() {
    let (here, mut there) = migrating(&[RUNNING], &[INCOMING]);
    there.receive_lock_holder = Some(LockHolder::running("pid 7"));
    let s = settle_both(&here, &there);
    assert!(matches!(s.outcome, Outcome::InProgress(_)) && s.steps.is_empty());
    let mut waited = migration();
    waited.has_waited_for_receiver = true;
    let s = settle(&here, PeerView::Inspected(&there), &waited);
    assert_eq!(words(&s.steps), ["There: end-receiving"]);
}

#[test]
fn while_the_target_is_unreachable_the_migration_stays_in_the_state_file() {
    let (mut here, _) = migrating(&[RUNNING], &[]);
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
    let (here, mut there) = migrating(&[], &[]);
    let mut dead = copy(DomainNameKind::Plain, "-b----");
    dead.block_devices.as_mut().unwrap()[0].state = 6;
    there.domains.push(dead);
    let s = settle(&here, PeerView::Inspected(&there), &reported());
    assert!(matches!(s.outcome, Outcome::ArrivedWithProblems(_)));
    there.domains = vec![copy(DomainNameKind::Plain, "-b----")];
    there.replicas[0].replica.role = Role::Secondary;
    let s = settle(&here, PeerView::Inspected(&there), &reported());
    assert!(matches!(s.outcome, Outcome::ArrivedWithProblems(_)));
    assert_eq!(count(&s, Action::Demote(r0())) + count(&s, restore()), 0);
}

#[test]
fn options_that_are_not_in_the_state_file_are_not_restored() {
    let (mut here, mut there) = migrating(&[RUNNING], &[]);
    here.state_entry = None;
    there.state_entry = None;
    let s = settle_both(&here, &there);
    assert_eq!(count(&s, restore()), 0, "{s:?}");
}

#[test]
fn a_visitor_leaves_a_row_only_if_its_next_host_is_not_its_home() {
    let (here, there) = migrating(&[], &[RUNNING]);
    let home = Migration {
        home: Some("dom0-b".parse().unwrap()),
        ..migration()
    };
    let s = settle(&here, PeerView::Inspected(&there), &home);
    assert_eq!(s.steps.last().unwrap().action, Action::RemoveStateEntry);
    let on = Migration {
        home: Some("dom0-c".parse().unwrap()),
        ..migration()
    };
    let s = settle(&here, PeerView::Inspected(&there), &on);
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
    // Each combination of a domain under the plain name and one that is `renamed`.
    let combinations = |renamed| {
        let mut all = Vec::new();
        for first in plain {
            for second in other {
                let first = first.map(|letters| copy(DomainNameKind::Plain, letters));
                let second = second.map(|letters| copy(renamed, letters));
                all.push(Vec::from_iter(first.into_iter().chain(second)));
            }
        }
        all
    };
    let mut observed = 0;
    for (toolstack, sent) in [
        (Toolstack::Xl, DomainNameKind::MigratedAway),
        (Toolstack::Xm, DomainNameKind::Migrating),
    ] {
        let (mut here, mut there) = migrating(&[], &[]);
        (here.toolstack, there.toolstack) = (toolstack, toolstack);
        for on_source in combinations(sent) {
            for on_target in combinations(DomainNameKind::Incoming) {
                (here.domains, there.domains) = (on_source.clone(), on_target);
                let s = settle(&here, PeerView::Inspected(&there), &reported());
                assert_safe(&here, &there, &s);
                observed += 1;
            }
        }
    }
    assert_eq!(observed, 2 * 7 * 5 * 7 * 5);
}

fn assert_safe(here: &DomuView, there: &DomuView, s: &Settlement) {
    let (ours, theirs) = (here.describe_domains(), there.describe_domains());
    let steps = words(&s.steps);
    let case = format!("{ours:?} | {theirs:?} -> {:?} {steps:?}", s.outcome);
    let executes = |end: &DomuView| end.domains.iter().any(|c| c.domain.state.is_executing());
    let is_empty = |end: &DomuView| end.domains.iter().all(|c| c.domain.state.dying);
    let has_plain = |end: &DomuView| end.domain_named(DomainNameKind::Plain).is_some();
    let keeps_plain = |end: &DomuView| {
        let plain = end.domain_named(DomainNameKind::Plain);
        plain.is_some_and(|c| !c.domain.state.dying)
    };
    let (h, t) = (executes(here), executes(there));
    for step in &s.steps {
        match (&step.side, &step.action) {
            (Side::There, Action::AdoptIncoming { .. } | Action::Unpause { .. }) => {
                assert!(!h && !t, "starts a second copy: {case}");
                assert_eq!(here.toolstack, Toolstack::Xl, "only xend may: {case}");
            }
            (Side::Here, Action::Resume { .. }) => {
                assert!(!h && !t && is_empty(there), "starts a second copy: {case}");
            }
            (Side::There, Action::Destroy { name_kind, .. }) => {
                assert_eq!(*name_kind, DomainNameKind::Incoming);
                // Without a domain on the source nothing shows that this one is complete and
                // recent.
                let is_of_no_use = is_empty(here);
                assert!(
                    is_of_no_use || keeps_plain(here),
                    "destroys the last copy: {case}"
                );
            }
            (Side::Here, Action::Destroy { name_kind, .. }) => {
                assert_ne!(*name_kind, DomainNameKind::Plain, "{case}");
                assert!(keeps_plain(there), "destroys the last copy: {case}");
                let destroyed = here.domain_named(*name_kind).unwrap();
                assert!(!destroyed.domain.state.is_executing(), "{case}");
            }
            (Side::Here, Action::Demote(_)) => assert!(!h, "{case}"),
            (Side::There, Action::Demote(_)) => assert!(!t, "{case}"),
            _ => {}
        }
    }
    match &s.outcome {
        Outcome::Arrived(_) => assert!(!h && has_plain(there), "{case}"),
        Outcome::Stayed(_) => assert!(!t && has_plain(here), "{case}"),
        Outcome::Undecided(_) => assert!(!s.advice.is_empty() && s.steps.is_empty(), "{case}"),
        Outcome::RunsNowhere(_) => {
            assert!(is_empty(here) || is_empty(there), "{case}");
            assert!(!s.advice.is_empty() && only_options(s), "{case}");
        }
        Outcome::InProgress(_) | Outcome::ArrivedWithProblems(_) => {}
    }
    if h && t {
        assert!(matches!(s.outcome, Outcome::Undecided(_)), "{case}");
    }
}

#[test]
fn the_source_resumes_its_copy_if_that_on_the_target_never_ran() {
    let (mut here, mut there) = pair();
    here.domains = vec![copy(DomainNameKind::MigratedAway, "---ss-")];
    there.domains.clear();
    there.state_entry = Some(state_entry(MigrationState::Arriving));
    let resumes = |here: &DomuView, there: &DomuView| {
        let name_kind = DomainNameKind::MigratedAway;
        let resume = Action::Resume { name_kind, id: 7 };
        count(&settle_both(here, there), resume) > 0
    };
    assert!(!resumes(&here, &there), "it may have run there, and ended");
    there.state_entry.as_mut().unwrap().never_ran_here = true;
    assert!(resumes(&here, &there));
    there.state_entry.as_mut().unwrap().host = "dom0-x".parse().unwrap();
    assert!(!resumes(&here, &there), "another migration");
}

#[test]
fn the_state_file_does_not_wait_for_a_third_replica() {
    let (mut here, mut there) = migrating(&[], &[RUNNING]);
    let (a, b) = three_replicas();
    (here.replicas, there.replicas) = (a.replicas, b.replicas);
    here.drbd_version = a.drbd_version;
    let left = |s: &Settlement| (s.pending.len(), s.needs_later_recover);
    let is_final = |s: &Settlement| words(&s.steps).contains(&"Here: write web away dom0-b".into());
    here.replicas[0].replica.role = Role::Secondary;
    there.replicas[0].replica.role = Role::Primary;
    let s = settle_both(&here, &there);
    assert_eq!(left(&s), (0, false), "{s:?}");

    // A replica that is only away joins again by itself, so nothing is left to do.
    here.replicas[0].replica.peers[1].connection = Connection::Connecting;
    let s = settle_both(&here, &there);
    assert_eq!(s.outcome, Outcome::Arrived(None));
    assert_eq!(left(&s), (0, false), "{s:?}");
    assert!(is_final(&s));

    here.replicas[0].replica.peers[1].connection = Connection::StandAlone;
    let s = settle_both(&here, &there);
    assert_eq!(s.outcome, Outcome::Arrived(None));
    assert_eq!(left(&s), (1, false), "{s:?}");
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
    assert!(is_final(&s), "{s:?}");
    // It does wait for the connection between source and target.
    here.replicas[0].replica.peers[0].connection = Connection::Connecting;
    let s = settle_both(&here, &there);
    assert!(s.needs_later_recover && !is_final(&s), "{s:?}");
}
