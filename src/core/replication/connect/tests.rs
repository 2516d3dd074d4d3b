//! Which connects could make DRBD overwrite changes.

use super::*;
use crate::core::drbd::Role::{Primary, Secondary, Unknown};

fn end(role: Role, written: Option<u64>) -> LinkEnd {
    LinkEnd {
        role,
        written_kib: written,
        ..LinkEnd::unknown(&"r0".parse().unwrap(), msg!("this host"))
    }
}

/// `words`: the policies for no Primary, one and two.
fn with(mut end: LinkEnd, words: &str) -> LinkEnd {
    end.policies.push(SplitBrainPolicies::read(|option| {
        words
            .split(' ')
            .nth(AFTER_SB.iter().position(|name| *name == option)?)
    }));
    end
}

#[test]
fn a_policy_forbids_a_connect_if_it_can_choose_a_side_with_changes() {
    let (idle, changed) = (end(Secondary, Some(0)), end(Secondary, Some(4)));
    let (primary, read_errors) = (end(Primary, Some(0)), end(Unknown, None));
    let guide = "discard-zero-changes discard-secondary";
    for (policies, one, other, is_permitted) in [
        ("disconnect", &read_errors, &read_errors, true),
        (
            "discard-zero-changes consensus",
            &read_errors,
            &read_errors,
            true,
        ),
        (guide, &primary, &changed, false),
        (guide, &primary, &read_errors, false),
        (guide, &changed, &read_errors, false),
        (guide, &primary, &idle, true),
        (guide, &idle, &read_errors, true),
        (guide, &changed, &changed, true),
        (guide, &primary, &primary, true),
        ("discard-younger-primary", &idle, &changed, false),
        ("discard-younger-primary", &idle, &idle, true),
        ("discard-least-changes", &idle, &changed, true),
        ("discard-least-changes", &changed, &changed, false),
        ("discard-local consensus", &primary, &idle, true),
        ("discard-local violently-as0p", &primary, &idle, false),
        ("disconnect disconnect by-dice", &primary, &primary, false),
    ] {
        let one = with(one.clone(), policies);
        for (ours, theirs) in [(&one, other), (other, &one)] {
            let decision = may_connect(ours, theirs, ConnectIntent::KeepBothSides);
            assert_eq!(decision.is_ok(), is_permitted, "{ours:?} {theirs:?}");
        }
    }
}

#[test]
fn only_a_person_gives_up_changes_and_a_policy_outranks_that() {
    let changed = end(Secondary, Some(4));
    assert!(may_connect(&changed, &changed, ConnectIntent::DiscardUnchanged).is_err());
    assert!(may_connect(&changed, &changed, ConnectIntent::GiveUpChanges).is_ok());
    let keeper = with(changed.clone(), "discard-older-primary");
    assert!(may_connect(&changed, &keeper, ConnectIntent::GiveUpChanges).is_err());
}

#[test]
fn changes_without_a_quorum_do_not_meet_a_side_that_has_one() {
    let (mut lone, mut other) = (end(Secondary, Some(4)), end(Primary, Some(0)));
    (lone.quorum, other.quorum) = (Some(QuorumState::Lost), Some(QuorumState::Held));
    assert!(may_connect(&other, &lone, ConnectIntent::KeepBothSides).is_err());
    assert!(may_connect(&other, &end(Unknown, None), ConnectIntent::KeepBothSides).is_err());
    lone.written_kib = Some(0);
    assert!(may_connect(&other, &lone, ConnectIntent::KeepBothSides).is_ok());
}

#[test]
fn a_third_that_was_held_off_is_called_again_unless_it_shows_changes() {
    let ours = with(end(Primary, Some(4)), "disconnect discard-secondary");
    assert!(may_connect(&ours, &end(Unknown, None), ConnectIntent::ResumeConnecting).is_ok());
    assert!(
        may_connect(
            &ours,
            &end(Secondary, Some(4)),
            ConnectIntent::ResumeConnecting
        )
        .is_err()
    );
}
