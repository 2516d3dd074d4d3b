//! `migrate ALL` with the real executable and simulated programs. The workers are real processes,
//! which run in parallel and are stopped or killed, and the output goes to a real terminal.
//! (`cargo build --example lab` builds the simulated programs; more such tests are in `processes`.)

#![expect(
    clippy::disallowed_methods,
    reason = "the lab is run as a person runs it"
)]

use rustix::process::{Pid, Signal, kill_process};
use sim::processes::{Folder, Programs};
use sim::{Action, Lab, Stage, When};
use std::io::{BufRead, BufReader, Read, Write};
use std::path::PathBuf;
use std::process::{Child, Stdio};
use tempfile::TempDir;

const A: &str = "dom0-alpha";
const B: &str = "dom0-beta";
const C: &str = "dom0-gamma";
const DOMUS: [(&str, &str); 3] = [("web", B), ("mail", B), ("db", C)];
const TOOL: &str = env!("CARGO_BIN_EXE_xen-drbd");

struct Hosts {
    _temp: TempDir,
    folder: Folder,
}

impl Hosts {
    fn new() -> Hosts {
        let lab = Lab::home_of(5, 256, &DOMUS);
        let temp = tempfile::tempdir().unwrap();
        let programs = Programs {
            lab: Programs::lab_beside_test().unwrap(),
            tool: PathBuf::from(TOOL),
        };
        let folder = Folder::make(&temp.path().join("a fleet"), lab, &programs).unwrap();
        Hosts {
            _temp: temp,
            folder,
        }
    }

    fn run(&self, line: &str) -> (i32, String, String) {
        self.run_on(A, line)
    }

    fn run_on(&self, host: &str, line: &str) -> (i32, String, String) {
        let argv: Vec<&str> = line.split(' ').collect();
        let output = self
            .folder
            .command(host, &argv)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (
            output.status.code().unwrap_or(137),
            text(output.stdout),
            text(output.stderr),
        )
    }

    fn plan(&self, guest: &str, stage: Stage, action: Action) {
        self.folder
            .with(|lab| lab.inject(When::Stage(guest.into(), stage), action))
            .unwrap();
    }

    fn runs_on(&self, domu: &str) -> Vec<String> {
        self.folder.with(|lab| lab.runs_on(domu)).unwrap()
    }

    fn journal(&self) -> String {
        std::fs::read_to_string(self.folder.dir().join("journal.txt")).unwrap_or_default()
    }

    fn all_are_out(&self) {
        let journal = self.journal();
        for (domu, peer) in DOMUS {
            assert_eq!(self.runs_on(domu), [peer], "{domu}\n{journal}");
        }
        let findings = self.folder.with(|lab| lab.findings()).unwrap();
        assert!(findings.is_empty(), "{findings:?}\n{journal}");
    }

    fn all_are_home(&self) {
        for (domu, _) in DOMUS {
            assert_eq!(self.runs_on(domu), [A], "{domu}\n{}", self.journal());
        }
    }
}

#[test]
fn all_of_them_go_and_come_back() {
    let hosts = Hosts::new();
    let (code, out, err) = hosts.run("xen-migrate migrate ALL");
    assert_eq!(code, 0, "{out}{err}\n{}", hosts.journal());
    assert!(
        out.contains("Migrating 3 domUs from dom0-alpha, 2 in parallel")
            && out.contains("3 domUs migrated from dom0-alpha in "),
        "{out}{err}"
    );
    assert_eq!(out.matches(" is now running on ").count(), 3, "{out}");
    hosts.all_are_out();
    let (code, out, err) = hosts.run("xen-migrate reverse ALL --jobs 2");
    assert_eq!(code, 0, "{out}{err}\n{}", hosts.journal());
    hosts.all_are_home();
}

#[test]
fn those_of_a_dead_host_start_in_one_process() {
    let hosts = Hosts::new();
    let dies = |lab: &Lab| {
        lab.perform(&Action::PowerOff(A.into()), None);
        lab.pass(60_000);
    };
    hosts.folder.with(dies).unwrap();
    let command = "xen-migrate failover ALL --host dom0-alpha --reason unplugged --yes";
    let (code, out, err) = hosts.run_on(B, command);
    assert_eq!(code, 0, "{out}{err}\n{}", hosts.journal());
    assert!(out.contains("2 of 2 domUs"), "{out}{err}");
    for domu in ["web", "mail"] {
        assert_eq!(hosts.runs_on(domu), [B], "{}", hosts.journal());
    }
    let journal = hosts.journal();
    let promotions = journal.split("dom0-beta[").skip(1);
    let promotions = promotions.filter_map(|it| it.split_once("] run drbdadm primary "));
    let processes = Vec::from_iter(promotions.map(|(pid, _)| pid));
    assert_eq!(processes, [processes[0]; 2], "{journal}");
}

#[test]
fn a_machine_reads_every_line() {
    let hosts = Hosts::new();
    let (code, out, err) = hosts.run("xen-migrate migrate ALL --json");
    assert_eq!(code, 0, "{out}{err}\n{}", hosts.journal());
    let events: Vec<serde_json::Value> = out
        .lines()
        .map(|l| serde_json::from_str(l).unwrap())
        .collect();
    let of = |kind: &str| events.iter().filter(|e| e["event"] == kind).count();
    assert_eq!(
        (of("plan"), of("begin"), of("end"), of("done")),
        (1, 3, 3, 1),
        "{out}"
    );
    // The number of progress lines depends on the speed of the machine.
    assert!(of("said") > 0 && err.is_empty(), "{out}{err}");
    assert_eq!(events.last().unwrap()["moved"].as_array().unwrap().len(), 3);
    hosts.all_are_out();
}

#[test]
fn asked_to_stop_it_ends_what_is_in_flight_and_begins_nothing() {
    let hosts = Hosts::new();
    hosts.plan("web", Stage::Memory(50), Action::Interrupt(A.into()));
    let (code, out, err) = hosts.run("xen-migrate migrate ALL --jobs 1");
    assert_eq!(code, 1, "{out}{err}\n{}", hosts.journal());
    assert!(
        err.contains("Not started: ") && err.contains("mail"),
        "{out}{err}"
    );
    hosts.all_are_home();
    assert_eq!(hosts.run("xen-migrate migrate ALL").0, 0);
    hosts.all_are_out();
}

#[test]
fn killed_and_run_again_it_completes_the_job() {
    for action in [Action::KillTools(A.into()), Action::KillCaller] {
        let hosts = Hosts::new();
        hosts.plan("web", Stage::Memory(50), action.clone());
        let first = hosts.run("xen-migrate migrate ALL --jobs 1");
        assert_ne!(first.0, 0, "{first:?}");
        let again = hosts.run("xen-migrate migrate ALL");
        assert_eq!(
            again.0,
            0,
            "{action:?}: {first:?}\n{again:?}\n{}",
            hosts.journal()
        );
        hosts.all_are_out();
    }
}

/// A host begins to shut down at any stage of an incoming migration. The domU is either refused, or
/// received and sent on. It never stays.
#[test]
#[ignore = "slow"]
fn what_comes_in_while_a_dom0_goes_down_does_not_stay() {
    for stage in [Stage::Memory(50), Stage::Ready, Stage::Go, Stage::Unpaused] {
        let hosts = Hosts::new();
        // The stage is only a lower limit, because the migration continues while the other command
        // starts.
        let candidate = std::thread::scope(|scope| {
            let candidate = scope.spawn(|| hosts.run("xen-migrate migrate web"));
            let reached = || {
                hosts
                    .journal()
                    .contains(&format!("migration of web: {stage:?}"))
            };
            while !reached() && !candidate.is_finished() {
                std::thread::yield_now();
            }
            let (code, out, err) =
                hosts.run_on(B, "xen-migrate migrate ALL --shutdown --deadline 4m");
            let candidate = candidate.join().unwrap();
            assert_eq!(
                code,
                0,
                "{stage:?}: {out}{err}\n{candidate:?}\n{}",
                hosts.journal()
            );
            assert!(!out.contains("still run"), "{stage:?}: {out}{err}");
            candidate
        });
        assert_eq!(
            hosts.runs_on("web"),
            [A],
            "{stage:?}: {candidate:?}\n{}",
            hosts.journal()
        );
        let refused = hosts.run("xen-migrate migrate web");
        assert!(
            refused.0 == 3 && refused.2.contains("dom0-beta is shutting down"),
            "{stage:?}: {refused:?}"
        );
    }
}

/// If the output cannot be written, the exit code must not be 0, but the command must complete its
/// work. A reader that closes the pipe early is no error.
#[test]
fn an_answer_that_is_lost_is_no_success() {
    let hosts = Hosts::new();
    let into = |to: Stdio, line: &str| {
        let argv: Vec<&str> = line.split(' ').collect();
        let output = hosts
            .folder
            .command(A, &argv)
            .stdin(Stdio::null())
            .stdout(to)
            .output()
            .unwrap();
        (
            output.status.code(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };
    let full = || {
        Stdio::from(
            std::fs::OpenOptions::new()
                .write(true)
                .open("/dev/full")
                .unwrap(),
        )
    };
    for line in [
        "status ALL",
        "status --json",
        "migrate ALL --dry-run",
        "--help",
        "migrate web",
    ] {
        let (code, err) = into(full(), &format!("xen-migrate {line}"));
        // Error messages are wrapped, so compare them without line breaks.
        let said = err.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(
            code == Some(1)
                && said.contains("could not be written to standard output: No space left"),
            "{line}: {code:?} {err}"
        );
    }
    assert_eq!(hosts.runs_on("web"), [B], "it goes all the same");
    let (code, err) = into(full(), "xen-migrate status nosuch");
    assert!(
        code == Some(2) && !err.contains("No space"),
        "it has failed already: {code:?} {err}"
    );
    let (reads, writes) = std::io::pipe().unwrap();
    drop(reads);
    let (code, err) = into(Stdio::from(writes), "xen-migrate status ALL");
    assert!(
        code == Some(0) && err.is_empty(),
        "as with `| head`: {code:?} {err}"
    );
}

/// Far longer than any of these commands needs to notice that it should end.
fn exit_code_soon(child: &mut Child) -> Option<i32> {
    for _ in 0..1200 {
        if let Some(status) = child.try_wait().unwrap() {
            return status.code();
        }
        std::thread::sleep(std::time::Duration::from_millis(100));
    }
    child.kill().unwrap();
    child.wait().unwrap();
    panic!("it does not end");
}

#[test]
fn watching_ends_with_its_reader_or_its_terminal() {
    let hosts = Hosts::new();
    for hangs_up in [false, true] {
        let argv = [
            "env",
            "--default-signal=HUP",
            "xen-migrate",
            "status",
            "--watch",
        ];
        let mut child = hosts
            .folder
            .command(A, &argv)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        if hangs_up {
            kill_process(Pid::from_child(&child), Signal::HUP).unwrap();
        } else {
            drop(child.stdout.take());
        }
        assert_eq!(exit_code_soon(&mut child), Some(0));
    }
}

#[test]
fn ctrl_c_answers_a_question_with_no() {
    let hosts = Hosts::new();
    assert_eq!(hosts.run("xen-migrate migrate web").0, 0);
    let argv = ["script", "-qec", "exec xen-migrate rebalance", "/dev/null"];
    let mut command = hosts.folder.command(A, &argv);
    command
        .env("SHELL", "/bin/sh")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    let mut screen = BufReader::new(child.stdout.take().unwrap()).lines();
    assert!(screen.any(|line| line.unwrap().contains("[y/N]")));
    child.stdin.as_mut().unwrap().write_all(b"\x03").unwrap();
    assert_eq!(exit_code_soon(&mut child), Some(3));
    assert_eq!(hosts.runs_on("web"), [B]);
}

/// The contents of a terminal after some output, and the longest line that was drawn.
#[derive(Default)]
struct Screen {
    lines: Vec<Vec<char>>,
    row: usize,
    column: usize,
    longest: usize,
    /// How often something was erased.
    erased: usize,
}

impl Screen {
    fn of(raw: &str, columns: usize) -> Screen {
        let mut screen = Screen {
            lines: vec![vec![]],
            ..Screen::default()
        };
        let mut rest = raw.chars().peekable();
        while let Some(c) = rest.next() {
            match c {
                '\r' => screen.column = 0,
                '\n' => screen.row += 1,
                '\x1b' => {
                    assert_eq!(rest.next(), Some('['), "{raw:?}");
                    let mut number = String::new();
                    while let Some(digit) = rest.next_if(char::is_ascii_digit) {
                        number.push(digit);
                    }
                    match rest.next() {
                        Some('A') => {
                            screen.row = screen
                                .row
                                .checked_sub(number.parse().unwrap())
                                .expect("above the first line")
                        }
                        Some('J') => {
                            screen.erased += 1;
                            screen.lines.truncate(screen.row + 1);
                            let (row, column) = (screen.row, screen.column);
                            screen.line(row).truncate(column);
                        }
                        other => panic!("{other:?}: {raw:?}"),
                    }
                }
                c => {
                    let (row, column) = (screen.row, screen.column);
                    let line = screen.line(row);
                    line.resize(line.len().max(column + 1), ' ');
                    line[column] = c;
                    screen.column += 1;
                    screen.longest = screen.longest.max(screen.column);
                    assert!(
                        c != '#' || screen.column < columns,
                        "a bar reaches the edge: {raw:?}"
                    );
                }
            }
        }
        screen
    }

    fn line(&mut self, row: usize) -> &mut Vec<char> {
        while self.lines.len() <= row {
            self.lines.push(vec![]);
        }
        &mut self.lines[row]
    }

    fn text(&self) -> String {
        self.lines
            .iter()
            .map(|line| line.iter().collect::<String>().trim_end().to_string() + "\n")
            .collect()
    }
}

impl Hosts {
    /// Runs a command on a terminal of this size (`script` is in bsdutils, which every Debian has).
    fn on_a_terminal(&self, columns: usize, rows: usize, term: &str, line: &str) -> (i32, String) {
        // The output goes through the terminal, so lines end with \r\n. The exit code does not.
        let shell = format!("stty cols {columns} rows {rows}; exec {line}");
        let argv = ["script", "-q", "-e", "-c", &shell, "/dev/null"];
        let mut command = self.folder.command(A, &argv);
        command
            .env("TERM", term)
            .env_remove("NO_COLOR")
            .env("SHELL", "/bin/sh");
        if let Some((name, value)) = term.split_once('=') {
            command.env("TERM", "xterm").env(name, value);
        }
        let output = command
            .stdin(Stdio::null())
            .output()
            .expect("script, of bsdutils");
        (
            output.status.code().unwrap_or(137),
            String::from_utf8(output.stdout).unwrap(),
        )
    }
}

/// Progress bars are erased at the end. What remains is the same text as in a log.
#[test]
fn on_a_terminal_bars_come_and_go() {
    for columns in [80, 40] {
        let hosts = Hosts::new();
        let (code, raw) = hosts.on_a_terminal(columns, 24, "xterm", "xen-migrate migrate ALL");
        assert_eq!(code, 0, "{raw}\n{}", hosts.journal());
        let screen = Screen::of(&raw, columns);
        let text = screen.text();
        assert!(
            raw.contains("%  ") && screen.erased > 2,
            "nothing was drawn: {raw:?}"
        );
        assert!(
            !text.contains("ETA") && !text.contains("[##") && !text.contains("[.."),
            "something is left over:\n{text}\n{raw:?}"
        );
        assert!(
            text.lines()
                .last()
                .is_some_and(|last| last.starts_with("3 domUs migrated from dom0-alpha in ")),
            "{text:?}\n{raw:?}"
        );
        assert!(text.lines().all(|line| !line.is_empty()), "a hole:\n{text}");
        // Bars must not reach the last column. Other lines may be longer.
        for drawn in raw.split(['\n', '\r']).filter(|line| line.contains("%  ")) {
            let plain = drawn.rsplit("\x1b[J").next().unwrap_or(drawn);
            assert!(plain.chars().count() < columns, "{columns}: {plain:?}");
        }
        hosts.all_are_out();
    }
}

#[test]
fn one_alone_has_a_bar_as_well() {
    let hosts = Hosts::new();
    let (code, raw) = hosts.on_a_terminal(80, 24, "xterm", "xen-migrate migrate web");
    assert_eq!(code, 0, "{raw}");
    let text = Screen::of(&raw, 80).text();
    assert!(
        text.starts_with("web is now running on dom0-beta (") && text.lines().count() == 1,
        "{text:?}\n{raw:?}"
    );
}

#[test]
fn stopped_on_a_terminal_it_leaves_no_bar_behind() {
    let hosts = Hosts::new();
    hosts.plan("web", Stage::Memory(50), Action::Interrupt(A.into()));
    let (code, raw) = hosts.on_a_terminal(80, 24, "xterm", "xen-migrate migrate ALL --jobs 1");
    assert_eq!(code, 1, "{raw}\n{}", hosts.journal());
    let text = Screen::of(&raw, 80).text();
    assert!(
        !text.contains("ETA") && text.contains("Not started: "),
        "{text}\n{raw:?}"
    );
    // Terminal modes are not changed, so they need not be restored.
    assert!(!raw.contains("\x1b[?"), "{raw:?}");
    hosts.all_are_home();
}

#[test]
fn who_wants_plain_lines_gets_plain_lines() {
    for term in ["dumb", "NO_COLOR=1"] {
        let hosts = Hosts::new();
        let (code, raw) = hosts.on_a_terminal(80, 24, term, "xen-migrate migrate ALL");
        assert_eq!(code, 0, "{raw}");
        assert!(
            !raw.contains('\x1b') && raw.contains("3 domUs migrated from dom0-alpha in "),
            "{term}: {raw:?}"
        );
    }
}

/// `--dir` creates hosts in a missing or empty directory, as `lab --help` says. A directory with
/// other files is left alone.
#[test]
fn the_lab_makes_a_fleet_where_there_is_none() {
    let temp = tempfile::tempdir().unwrap();
    let lab = Programs::lab_beside_test().unwrap();
    let run = |dir: &std::path::Path| {
        let mut command = std::process::Command::new(&lab);
        command
            .args(["--tool", TOOL, "--dir"])
            .arg(dir)
            .args(["--no-sandbox", "run", A, "hostname"])
            .env("XEN_DRBD_LAB", temp.path().join("home"));
        let output = command.stdin(Stdio::null()).output().unwrap();
        (
            output.status.code(),
            String::from_utf8(output.stdout).unwrap(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };
    let (code, out, err) = run(&temp.path().join("a/new fleet"));
    assert!(
        code == Some(0) && out.trim() == A && err.contains("created three hosts"),
        "{code:?} {out}{err}"
    );
    let again = run(&temp.path().join("a/new fleet"));
    assert!(
        again.0 == Some(0) && !again.2.contains("created three hosts"),
        "{again:?}"
    );
    std::fs::write(temp.path().join("a/letter"), "dear").unwrap();
    let (code, _, err) = run(&temp.path().join("a"));
    assert!(
        code == Some(1) && err.contains("holds no simulated hosts") && err.contains("/a"),
        "{code:?} {err}"
    );
    assert_eq!(
        std::fs::read_to_string(temp.path().join("a/letter")).unwrap(),
        "dear"
    );
}

/// A longer deadline is one setting: the unit's own time limit need not be changed.
#[test]
fn the_evacuation_asks_systemd_for_the_time_of_its_deadline() {
    let lab = Lab::home_of(2, 512, &[("web", B)]);
    lab.put(A, "/etc/default/xen-drbd-evacuate", "DEADLINE=20m\n");
    let command = "xen-migrate migrate ALL --shutdown --deadline 4m --as-service";
    let ran = lab.run(A, &Vec::from_iter(command.split(' ')));
    assert_eq!(ran.code, 0, "{}{}", ran.out, ran.err);
    let extension = format!("notifies EXTEND_TIMEOUT_USEC={}000000", (20 + 6) * 60);
    assert!(lab.journal().contains(&extension));
}
