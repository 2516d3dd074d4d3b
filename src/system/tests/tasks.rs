//! Tasks: threads with a system of their own.

use crate::system::tests::*;
use crate::system::{Task, To};
use std::cell::RefCell;
use std::sync::Barrier;

fn run(real: &RealSystem, count: usize, at_once: usize, task: &Task<'_>) -> Vec<String> {
    let heard = RefCell::new(Vec::new());
    real.run_tasks(count, at_once, task, &|_, line| {
        heard.borrow_mut().push(line.to_string());
    });
    heard.into_inner()
}

#[test]
fn one_thread_takes_the_tasks_in_their_order() {
    let (_root, real) = system();
    let heard = run(&real, 3, 1, &|number, _, say| {
        say(To::Out, &number.to_string())
    });
    assert_eq!(heard, ["0", "1", "2"]);
}

#[test]
fn tasks_run_side_by_side_and_share_no_lock() {
    let (_root, real) = system();
    let both_have_tried = Barrier::new(2);
    let mut heard = run(&real, 2, 2, &|_, own, say| {
        let lock = own.lock("domu-web", "a test");
        both_have_tried.wait();
        say(To::Out, if lock.is_ok() { "locked" } else { "busy" });
    });
    heard.sort();
    assert_eq!(heard, ["busy", "locked"]);
}

#[test]
fn a_task_learns_of_an_earlier_sigterm() {
    let (_root, real) = system();
    real.signals.request_stop();
    let heard = run(&real, 1, 1, &|_, own, say| {
        say(To::Out, &own.is_stop_requested().to_string());
    });
    assert_eq!(heard, ["true"]);
}
