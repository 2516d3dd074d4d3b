//! Programs that end, hang, print too much, or are not installed.

use crate::system::fake::exited;
use crate::system::tests::{alive, kill, run_sh, script, sh, system, until, until_true};
use crate::system::{Call, CallError, ExitStatus, Input, Look, System};
use std::fs;
use std::time::Duration;

#[test]
fn what_a_program_says_and_how_it_ends() {
    let (_root, real) = system();
    let output = real.run(&sh("echo out; echo err >&2; exit 3")).unwrap();
    assert_eq!(output, exited(3, "out\n", "err\n"));
    let output = real.run(&sh("kill -9 $$")).unwrap();
    assert_eq!(output.status, ExitStatus::Signal(9));
    let output = real.run(&sh("printf 'a\\377b'")).unwrap();
    assert_eq!(output.stdout, "a\u{fffd}b");
}

#[test]
fn an_early_program_answers_one_equal_call_unless_it_is_given_up() {
    let (root, real) = system();
    let file = root.path().join("runs");
    let call = sh(&format!("echo run >>{0}; wc -l <{0}", file.display()));
    let start_early = |runs: usize| {
        real.start_early(std::slice::from_ref(&call));
        let count = || {
            fs::read_to_string(&file)
                .unwrap_or_default()
                .lines()
                .count()
        };
        until_true(&real, "it has begun", || count() == runs);
    };
    start_early(1);
    assert_eq!(real.run(&call).unwrap().stdout, "1\n");
    start_early(2);
    real.start_early(&[]);
    assert_eq!(real.run(&call).unwrap().stdout, "3\n");

    let fifo = root.path().join("fifo").display().to_string();
    run_sh(&real, &format!("mkfifo {fifo}"));
    real.start_early(&[sh(&format!("echo $$ >{fifo}; exec sleep 1000"))]);
    let pid = real.run(&sh(&format!("cat {fifo}"))).unwrap().stdout;
    real.start_early(&[]);
    assert!(!alive(&pid));
}

/// The program ends only after its caller has gone on.
#[test]
fn one_in_the_background_answers_later_or_is_killed() {
    let (root, real) = system();
    let fifo = root.path().join("fifo").display().to_string();
    run_sh(&real, &format!("mkfifo {fifo}"));
    let mut reader = real.start_in_background(&sh(&format!("cat {fifo}")));
    assert!(reader.try_result().is_none());
    real.run(&sh(&format!("echo ping >{fifo}"))).unwrap();
    let answer = until(&real, "it has ended", || reader.try_result());
    assert_eq!(answer.unwrap().stdout, "ping\n");

    let mut late =
        real.start_in_background(&sh("exec sleep 1000").with_time_limit(Duration::from_millis(50)));
    let answer = until(&real, "its time is over", || late.try_result());
    assert!(matches!(answer, Err(CallError::TimedOut { .. })));

    let unwanted = real.start_in_background(&sh(&format!("echo $$ >{fifo}; exec sleep 1000")));
    let pid = real.run(&sh(&format!("cat {fifo}"))).unwrap().stdout;
    drop(unwanted);
    until_true(&real, "it is killed", || !alive(&pid));
}

/// The first two programs wait for each other, so they end only if they run at the same time.
#[test]
fn several_run_side_by_side_and_answer_in_their_order() {
    let (root, real) = system();
    let fifo = |n: u32| root.path().join(format!("fifo{n}")).display().to_string();
    let (here, there) = (fifo(1), fifo(2));
    run_sh(&real, &format!("mkfifo {here} {there}"));
    let first = sh(&format!(
        "echo ping >{here}; read word <{there}; echo $word"
    ));
    let second = sh(&format!(
        "read word <{here}; echo pong >{there}; echo $word"
    ));
    let mut answer = None;
    let beside = real.run_beside(&first, &mut || answer = Some(real.run(&second)));
    assert_eq!(beside.unwrap().stdout, "pong\n");
    assert_eq!(answer.unwrap().unwrap().stdout, "ping\n");
    let missing = Call::new("no-such-program", ["x"]);
    let answers = real.run_all(&[first, second, sh("exit 3"), missing], 8);
    let printed = |n: usize| answers[n].as_ref().unwrap().stdout.as_str();
    assert_eq!((printed(0), printed(1)), ("pong\n", "ping\n"));
    assert_eq!(answers[2].as_ref().unwrap().status, ExitStatus::Exit(3));
    assert!(matches!(answers[3], Err(CallError::NotFound(_))));
    // More calls than may run at once. One of them hangs, and the others are run all the same.
    let mut calls: Vec<Call> = (0..20).map(|n| sh(&format!("echo {n}"))).collect();
    calls[7] = sh("exec sleep 1000").with_time_limit(Duration::from_millis(100));
    for (n, answer) in real.run_all(&calls, 3).into_iter().enumerate() {
        match (n, answer) {
            (7, answer) => assert!(
                matches!(answer, Err(CallError::TimedOut { .. })),
                "{answer:?}"
            ),
            (n, answer) => assert_eq!(answer.unwrap().stdout, format!("{n}\n")),
        }
    }
    assert!(real.run_all(&[], 3).is_empty());
}

#[test]
fn the_deadline_also_ends_programs_that_run_side_by_side() {
    let (_root, real) = system();
    let slow = sh("exec sleep 20");
    real.set_program_deadline(real.clock() + Duration::from_millis(100));
    let answers = real.run_all(&[slow.clone(), slow], 2);
    assert!(answers.iter().all(Result::is_err), "{answers:?}");
    real.set_program_deadline(Duration::ZERO);
    let late = real.run_beside(&sh("true"), &mut || {});
    assert!(matches!(late, Err(CallError::NotStarted { .. })));
}

#[test]
fn a_program_gets_a_known_environment() {
    let (_root, mut real) = system();
    real.path = "/usr/bin:relative:/bin:/sbin".into();
    assert_eq!(
        run_sh(&real, "echo \"$LC_ALL|${LANGUAGE-none}|$PATH\""),
        "C|none|/usr/bin:/bin:/sbin:/usr/local/sbin:/usr/sbin\n"
    );
}

#[test]
fn a_program_has_a_process_group_of_its_own() {
    let (_root, real) = system();
    // proc(5): the fifth field is the process group; the name of a shell has no blanks.
    let script = "read pid name state ppid pgrp rest </proc/$$/stat; echo $pid $pgrp";
    let printed = run_sh(&real, script);
    let (pid, group) = printed.trim().split_once(' ').unwrap();
    assert_eq!(pid, group);
    // With inherited streams it stays in the group of this process.
    let mut call = sh("read pid name state ppid pgrp rest </proc/$$/stat; [ $pid != $pgrp ]");
    call.stdin = Input::Inherited;
    assert_eq!(real.run(&call).unwrap().status, ExitStatus::Exit(0));
}

#[test]
fn no_shell_sees_the_arguments() {
    let (_root, real) = system();
    let output = real
        .run(&Call::new("printf", ["%s|", "$(id)", "a b", "", ";x"]))
        .unwrap();
    assert_eq!(output.stdout, "$(id)|a b||;x|");
}

#[test]
fn programs_are_found_through_our_path_in_its_order() {
    let (root, mut real) = system();
    let (first, second) = (root.path().join("first dir"), root.path().join("second"));
    script(&second.join("xl"), "#!/bin/sh\necho second \"$@\"; xm\n");
    script(
        &second.join("xm"),
        "#!/bin/sh\necho and its own children find xm\n",
    );
    real.path = format!(
        "relative::{}:{}:/usr/bin:/bin",
        first.display(),
        second.display()
    )
    .into();
    let xl_list = || real.run(&Call::new("xl", ["list"])).unwrap().stdout;
    assert_eq!(xl_list(), "second list\nand its own children find xm\n");
    script(&first.join("xl"), "#!/bin/sh\necho first\n");
    assert_eq!(xl_list(), "first\n");
    // A file that is not executable is skipped, as by a shell.
    fs::remove_file(first.join("xl")).unwrap();
    fs::write(first.join("xl"), "").unwrap();
    assert_eq!(xl_list(), "second list\nand its own children find xm\n");
}

#[test]
fn not_installed_and_cannot_be_started_are_different_errors() {
    let (root, mut real) = system();
    let bin = root.path().join("bin");
    fs::create_dir(&bin).unwrap();
    real.path = bin.clone().into();
    let no_args: [&str; 0] = [];
    let run = |name: &str| real.run(&Call::new(name, no_args)).unwrap_err();
    assert!(
        matches!(run("no-such-program"), CallError::NotFound(name) if name == "no-such-program")
    );
    assert!(matches!(run("/no/such/program"), CallError::NotFound(_)));
    fs::write(bin.join("plain"), "").unwrap();
    assert!(
        matches!(run("plain"), CallError::NotStarted { why, .. } if why.contains("may not be executed"))
    );
    script(&bin.join("lost"), "#!/no/such/interpreter\n");
    assert!(matches!(run("lost"), CallError::NotStarted { .. }));
    fs::create_dir(bin.join("folder")).unwrap();
    assert!(matches!(run("folder"), CallError::NotFound(_)));
}

#[test]
fn a_program_that_takes_too_long_is_ended_even_if_it_ignores_sigterm() {
    let (_root, real) = system();
    for stubborn in ["", "trap '' TERM; "] {
        let mut time = Duration::from_millis(100);
        // On a busy machine it may be ended before it has printed its pid.
        loop {
            let call = sh(&format!("{stubborn}echo $$; while :; do sleep 0.01; done"))
                .with_time_limit(time);
            match real.run(&call).unwrap_err() {
                CallError::TimedOut { detail, limit, .. } => {
                    assert_eq!(limit, time);
                    if !detail.is_empty() {
                        assert!(!alive(&detail), "{detail} still lives");
                        break;
                    }
                }
                other => panic!("{other}"),
            }
            time *= 2;
        }
    }
}

#[test]
fn a_program_that_prints_too_much_is_ended() {
    let (_root, real) = system();
    // It is an error even if the program ends by itself.
    for script in ["exec yes", "exec head -c 17000000 /dev/zero >&2"] {
        let answer = real.run(&sh(script).without_time_limit());
        assert!(matches!(answer, Err(CallError::TooMuchOutput { .. })));
    }
}

#[test]
fn a_child_that_keeps_the_pipe_open_does_not_block() {
    let (_root, real) = system();
    let output = real.run(&sh("sleep 1000 & echo $!")).unwrap();
    assert!(output.is_success());
    assert!(alive(&output.stdout), "the child was ended, too");
    kill(&output.stdout);
    until_true(&real, "it is dead", || !alive(&output.stdout));
}
