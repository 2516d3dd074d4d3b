//! Runs a command again and again, with a failure before each of its events in turn, and reports
//! all bad results together.

use std::fmt::Debug;

/// A bad result: what is wrong, and the journal of the run.
pub struct BadResult {
    pub why: String,
    pub journal: String,
}

/// Runs `accident` for each event and each kind of failure. It plans that failure before that
/// event, runs the command and checks the result. Fails if not more than `least` cases were run,
/// because then the command has lost events.
///
/// To run one case alone: `ONLY="57 Cut" cargo test --profile long -p walks NAME -- --nocapture`.
pub fn walk<W: Copy + Debug>(
    what: &str,
    events: impl IntoIterator<Item = u64>,
    faults: &[W],
    least: u32,
    accident: impl Fn(u64, W) -> Result<(), BadResult>,
) {
    let mut failures = Vec::new();
    let mut cases = 0;
    let only = std::env::var("ONLY").ok();
    for event in events {
        for &fault in faults {
            if only
                .as_ref()
                .is_some_and(|only| *only != format!("{event} {fault:?}"))
            {
                continue;
            }
            cases += 1;
            if let Err(bad) = accident(event, fault) {
                failures.push((event, fault, bad));
            }
        }
    }
    assert!(cases > least || only.is_some());
    if let Some((event, fault, BadResult { why, journal })) = failures.first() {
        let list: Vec<String> = failures
            .iter()
            .map(|(event, fault, bad)| format!("  #{event} {fault:?}: {}", bad.why))
            .collect();
        panic!(
            "{} of {cases} ways to break {what} end badly:\n{}\n\nthe first, {fault:?} before #{event}: {why}\n{journal}",
            failures.len(),
            list.join("\n")
        );
    }
}
