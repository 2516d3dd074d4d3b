//! Decides whether the answers of the other hosts allow a start on a shared resource.
//!
//! Each host that could run the domU has to say over ssh that it does not have it, and is not
//! starting it. [`must_connected_host_answer`] and [`must_absent_host_answer`] say which those are.
//!
//! A host that is asked lists its domains first, and reads the domU's lock afterwards. If a start
//! there ends in between, the answer shows neither the domain nor the lock. So each host is asked
//! twice: the second answer has that domain. The first answers are `first_views`, and the
//! second ones `views`.

use super::rivals::may_be_starting_domu;
use super::{current_data, disk_users, disks, is_rollback_from, links_of_shared_resources};
use crate::core::drbd::links::DrbdLink;
use crate::core::replication::shared::unnamed_hosts_problem;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::start::{StartCause, StartFacts, idle_peer};
use crate::core::storage::shared_resources_of;
use crate::core::view::DomuView;
use crate::msg;

/// Refuses if any answer speaks against the start, or if an answer that is needed is missing.
pub(crate) fn check_answers(facts: &StartFacts<'_>) -> Result<(), Note> {
    for there in facts.answers.all_views() {
        check_does_not_have_domu(facts, there)?;
        // In a rollback the data here is current, because the guest has just written it.
        if facts.cause != StartCause::ColdRollback {
            current_data::check_links(facts, there)?;
            current_data::check_no_writes_missed(facts, there)?;
        }
        disk_users::check_users(facts, there)?;
        disks::check_volumes(facts, there)?;
    }
    check_all_have_answered(facts)
}

/// Refuses if the host `there` has the domU, is migrating it, or may be starting it.
fn check_does_not_have_domu(facts: &StartFacts<'_>, there: &DomuView) -> Result<(), Note> {
    if may_be_starting_domu(there, facts.cause, facts.state_entry) {
        return Err(msg!("{} may be starting it", there.host).into());
    }
    // In a cold move, the unfinished migration is that move itself.
    if there.has_migration_in_flight() && !facts.cause.is_cold_move() {
        let what = msg!("{} has an unfinished migration of it", there.host);
        return Err(Note::new(what, [Advice::recover(facts.domu)]));
    }
    // A dying domain runs no guest any more.
    if let Some(found) = there.domains.iter().find(|found| !found.domain.state.dying) {
        let state = found.domain.state.to_message();
        return Err(msg!("it is {} on {}", state, there.host).into());
    }
    if there.is_rebooting {
        return Err(msg!("running on {}", there.host).into());
    }
    Ok(())
}

/// Refuses unless each host that has to answer has done so twice.
fn check_all_have_answered(facts: &StartFacts<'_>) -> Result<(), Note> {
    let answers = facts.answers;
    for link in links_of_shared_resources(facts) {
        let must_answer = if link.is_connected() {
            must_connected_host_answer(facts, &link)
        } else {
            must_absent_host_answer(facts, &link)
        };
        let has_answered = |views: &[DomuView]| {
            let mut views = views.iter();
            views.any(|there| link.leads_only_to(&there.host))
        };
        let has_answered_twice = has_answered(&answers.views) && has_answered(&answers.first_views);
        if must_answer && !has_answered_twice {
            return Err(no_answer_note(facts, &link));
        }
    }
    Ok(())
}

fn must_connected_host_answer(facts: &StartFacts<'_>, link: &DrbdLink<'_>) -> bool {
    // A Primary may run the domU.
    if !link.is_secondary() {
        return true;
    }
    // A Secondary runs no guest on this resource, and has to ask this host before it starts the
    // domU. But only its answer shows whether it has newer data, or has given the domU other disks
    // than the config here names. The start does without that answer if the host has no disk, if
    // the guest has just run (a cold move), or if `idle_peer` rules out both.
    let is_role_enough =
        link.is_diskless || facts.cause.is_cold_move() || idle_peer::is_idle(facts, link);
    !is_role_enough
}

fn must_absent_host_answer(facts: &StartFacts<'_>, link: &DrbdLink<'_>) -> bool {
    // A rollback may go on without the link to the target of the failed move. Only the target's
    // answer then shows that the domU has not started there.
    if is_rollback_from(facts, link) {
        return true;
    }
    // Any other absent host with a disk counts as dead, by this failover or an earlier declaration.
    // Otherwise `current_data::proof` would have refused the start already.
    if !link.is_diskless {
        return false;
    }
    // An absent host without a disk cannot write now. But it may still have the domU, which would
    // write again once the link is back. So it must answer, except in a failover, where somebody
    // vouches that it is dead, and in a cold move, whose guest has just run on the source.
    !facts.cause.is_failover() && !facts.cause.is_cold_move()
}

/// The reason to wait for a host of a shared resource that has not answered.
fn no_answer_note(facts: &StartFacts<'_>, link: &DrbdLink<'_>) -> Note {
    let host = link.display_name();
    let shared = shared_resources_of(facts.disks).into_iter();
    let mut files = shared.filter_map(|name| facts.resource_config(name));
    // A host that drbd.conf does not name could not be asked.
    if link.host().is_none()
        && let Some((what, advice)) = files.find_map(unnamed_hosts_problem)
    {
        return Note::new(what, [advice]);
    }
    // If the hosts were to be asked, and none has answered or stayed silent, there is no key.
    if facts.answers.were_asked
        && facts.answers.unanswered_hosts.is_empty()
        && facts.answers.views.is_empty()
    {
        let what = msg!(
            "it is on a shared resource, and there is no migration key to ask {}",
            host
        );
        let setup = OwnCommand::for_missing_key(&host, facts.answers.has_narrow_keys);
        return Note::new(what, [setup.as_fix()]);
    }
    let what = msg!(
        "it is on a shared resource, and {} does not say whether it runs there",
        host
    );
    // A failover is no advice for a host that DRBD shows to be up, nor in the middle of a move.
    if link.is_connected() || facts.cause.is_cold_move() {
        Note::new(what, [OwnCommand::Ping(host.as_str()).as_see()])
    } else {
        Note::new(what, [Advice::failover_if_dead(host, facts.domu)])
    }
}
