//! Workers: processes of this test program.

use crate::system::WorkerEvent;
use crate::system::tests::*;

/// The events of the workers, as texts.
fn run(real: &RealSystem, mut jobs: Vec<Vec<&str>>) -> Vec<String> {
    let mut heard = Vec::new();
    jobs.reverse();
    real.run_workers(&mut |event| match event {
        WorkerEvent::SlotFree if real.is_stop_requested() => None,
        WorkerEvent::SlotFree => Some(jobs.pop()?.into_iter().map(String::from).collect()),
        WorkerEvent::Line { worker, to, line } => {
            if !line.is_empty() {
                heard.push(format!("{worker} {to:?} {line}"));
            }
            None
        }
        WorkerEvent::Ended { worker, code } => {
            heard.push(format!("{worker} ended {code:?}"));
            None
        }
    });
    heard
}

#[test]
fn several_at_once_are_heard_line_by_line_and_to_their_end() {
    let (_root, real) = system();
    let heard = run(
        &real,
        vec![
            vec!["a", "--exact", "no test has this name"],
            vec!["b", "--no-such-option"],
        ],
    );
    let has = |start: &str, part: &str| {
        let mut events = heard.iter();
        events.any(|it| it.starts_with(start) && it.contains(part))
    };
    assert!(has("0 Out running 0 tests", ""), "{heard:?}");
    assert!(has("0 ended", "Some(0)"), "{heard:?}");
    assert!(has("1 Err ", "no-such-option"), "{heard:?}");
    assert!(
        has("1 ended Some(", "") && !has("1 ended", "Some(0)"),
        "{heard:?}"
    );
}

#[test]
fn without_work_or_after_sigterm_no_worker_starts() {
    let (_root, real) = system();
    assert_eq!(run(&real, vec![]), [] as [String; 0]);
    assert_eq!(
        run(&real, vec![vec![]]),
        [
            "0 Err  could not be started: no name to be started under",
            "0 ended Some(1)"
        ]
    );
    real.signals.request_stop();
    assert_eq!(
        run(&real, vec![vec!["a", "--exact", "no test has this name"]]),
        [] as [String; 0]
    );
}
