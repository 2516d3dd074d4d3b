//! Workers: processes of this test program.

use crate::system::WorkerEvent;
use crate::system::tests::*;

/// The events of the workers, as texts.
fn run(real: &RealSystem, mut jobs: Vec<Vec<&str>>) -> Vec<String> {
    let mut heard = Vec::new();
    jobs.reverse();
    real.run_workers(&mut |event| match event {
        WorkerEvent::SlotFree => {
            if real.is_stop_requested() {
                return None;
            }
            jobs.pop()
                .map(|argv| argv.into_iter().map(String::from).collect())
        }
        WorkerEvent::Line {
            worker: who,
            to,
            line,
        } => {
            if !line.is_empty() {
                heard.push(format!("{who} {to:?} {line}"));
            }
            None
        }
        WorkerEvent::Ended { worker: who, code } => {
            heard.push(format!("{who} ended {code:?}"));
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
    assert!(
        heard.iter().any(|h| h.starts_with("0 Out running 0 tests")),
        "{heard:?}"
    );
    assert!(heard.contains(&"0 ended Some(0)".to_string()), "{heard:?}");
    assert!(
        heard
            .iter()
            .any(|h| h.starts_with("1 Err ") && h.contains("no-such-option")),
        "{heard:?}"
    );
    assert!(
        heard
            .iter()
            .any(|h| h.starts_with("1 ended Some(") && h != "1 ended Some(0)"),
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
