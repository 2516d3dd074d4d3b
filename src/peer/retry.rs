//! Repeats requests to peers whose sshd refuses connections for the moment.

use crate::peer::ssh::SshFailure;
use crate::system::{Call, CallResult, Flow, ProgramEvent, SleepEnd, System};
use std::slice;
use std::time::Duration;

/// The seconds before each new attempt, after sshd has closed the connection at once or was too
/// slow. Together they are longer than the shortest penalty of sshd (15 s, sshd_config(5)).
pub(crate) const RETRY_DELAY_SECONDS: [u64; 4] = [1, 2, 4, 9];

/// Whether the peer's sshd has dropped the connection before the login, or was too slow.
/// ssh exits with 255 for its own errors.
fn is_turned_away(answer: &CallResult) -> bool {
    let Ok(output) = answer else {
        return false;
    };
    let failure = SshFailure::of(&output.stderr);
    output.code() == Some(255)
        && output.stdout.is_empty()
        && matches!(
            failure,
            Some(SshFailure::DroppedBySshd | SshFailure::SlowSshd)
        )
}

/// Asks one peer, and repeats the request if it is turned away.
pub(super) fn run(system: &dyn System, call: &Call) -> CallResult {
    run_all(system, slice::from_ref(call), 1).remove(0)
}

/// Like [`run`], and does `work` while the first attempt is under way.
pub(super) fn run_beside(system: &dyn System, call: &Call, work: &mut dyn FnMut()) -> CallResult {
    let answers = vec![system.run_beside(call, work)];
    repeat(system, slice::from_ref(call), answers, 1, &is_turned_away).remove(0)
}

/// Asks several peers, at most `at_once` at a time. Repeating a request is safe, because one that
/// was turned away has never reached the peer's program.
pub(crate) fn run_all(system: &dyn System, calls: &[Call], at_once: usize) -> Vec<CallResult> {
    let answers = match calls {
        [call] => vec![system.run(call)],
        _ => system.run_all(calls, at_once),
    };
    repeat(system, calls, answers, at_once, &is_turned_away)
}

/// Runs all calls at once, and repeats those whose answers `has_failed` chooses.
pub(crate) fn run_all_while(
    system: &dyn System,
    calls: &[Call],
    has_failed: &dyn Fn(&CallResult) -> bool,
) -> Vec<CallResult> {
    let at_once = calls.len().max(1);
    let answers = system.run_all(calls, at_once);
    repeat(system, calls, answers, at_once, has_failed)
}

/// Repeats the requests that were turned away, and replaces their answers. `answers[n]` belongs to
/// `calls[n]`. A signal during a pause ends the attempts.
fn repeat(
    system: &dyn System,
    calls: &[Call],
    mut answers: Vec<CallResult>,
    at_once: usize,
    is_turned_away: &dyn Fn(&CallResult) -> bool,
) -> Vec<CallResult> {
    for pause in RETRY_DELAY_SECONDS {
        let turned_away: Vec<usize> = (0..answers.len())
            .filter(|n| is_turned_away(&answers[*n]))
            .collect();
        if turned_away.is_empty() || system.sleep(Duration::from_secs(pause)) != SleepEnd::Elapsed {
            break;
        }
        let again: Vec<Call> = turned_away.iter().map(|n| calls[*n].clone()).collect();
        for (n, answer) in turned_away.into_iter().zip(system.run_all(&again, at_once)) {
            answers[n] = answer;
        }
    }
    answers
}

/// Watches a long call, and makes it again as long as the peer's sshd turns the connection away.
pub(super) fn watch(
    system: &dyn System,
    call: &Call,
    on_event: &mut dyn FnMut(ProgramEvent<'_>) -> Flow,
) -> CallResult {
    let mut output = system.watch(call, on_event);
    for seconds in RETRY_DELAY_SECONDS {
        if !is_turned_away(&output) {
            break;
        }
        let _ = system.sleep(Duration::from_secs(seconds));
        output = system.watch(call, on_event);
    }
    output
}
