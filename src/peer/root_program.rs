//! Runs `xen-migrate` on another host over root's own ssh, for `setup ALL` and `disk`. The step to
//! do is JSON on standard input, and so is the report on standard output.

use crate::cli::common;
use crate::core::report::advice::Note;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{HostName, unique};
use crate::msg;
use crate::peer::root_login::{RootLogin, STEP_TIME_LIMIT};
use crate::peer::ssh::{SshFailure, changed_host_key_advice};
use crate::peer::version::{Unsupported, check_release};
use crate::system::{Call, CallResult, Console, Output, System, shortened};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Where symlinks.sh puts the executable.
const PROGRAM: &str = "/usr/local/bin/xen-migrate";

/// The shell's exit code for a program that is not there.
pub(crate) const NOT_FOUND: i32 = 127;

pub(crate) trait RootStep: Serialize {
    /// The arguments with which `xen-migrate` reads such a step.
    const ARGUMENTS: &str;
}

/// A first step on a host, and the way to further ones.
pub(crate) struct FirstContact<'a> {
    pub login: RootLogin<'a>,
    /// The path of `xen-migrate` there.
    pub program: String,
    pub output: CallResult,
}

/// Logs in to the hosts side by side, and has each do the step. Without `program`, the usual paths
/// are tried. The caller holds a lock, see [`RootLogin::log_in_at_terminal`].
pub(crate) fn first_steps<'a>(
    system: &'a dyn System,
    console: &dyn Console,
    us: &HostName,
    hosts: &[HostName],
    program: Option<&String>,
    step: &impl RootStep,
) -> Vec<Result<FirstContact<'a>, Message>> {
    let programs = match program {
        Some(program) => vec![program.clone()],
        None => unique([
            program_here(),
            "/usr/bin/xen-migrate".to_string(),
            PROGRAM.to_string(),
        ]),
    };
    // No report names its version. One login serves for both, and the first step only reads.
    let call = |login: &RootLogin<'_>, program: &str| {
        step_call(login, &format!("{program} --version && {program}"), step)
    };
    let logins = Vec::from_iter(hosts.iter().map(|host| RootLogin::find_route(system, host)));
    let calls = Vec::from_iter(logins.iter().map(|login| call(login, &programs[0])));
    let outputs = system.run_all(&calls, calls.len());

    let complete = |host: &HostName, mut login: RootLogin<'a>, first_output| {
        let mut first_output = Some(first_output);
        for program in &programs {
            let output = first_output
                .take()
                .unwrap_or_else(|| system.run(&call(&login, program)));
            let output =
                login.repeat_if_refused(output, console.is_interactive(), |it| call(it, program));
            if let Ok(output) = &output {
                check_version(output).map_err(|it| it.describe(us, host))?;
            }
            if let Ok(Output { stderr, .. }) = &output
                && SshFailure::of(stderr) == Some(SshFailure::HostKeyChanged)
            {
                let advice = changed_host_key_advice(system, host, stderr);
                return Err(Note::new(msg!("its ssh host key has changed"), [advice]).to_message());
            }
            if !output.as_ref().is_ok_and(|it| it.code() == Some(NOT_FOUND)) {
                let program = program.clone();
                return Ok(FirstContact {
                    login,
                    program,
                    output,
                });
            }
        }
        Err(msg!("xen-drbd is not installed there, or needs --program"))
    };
    let begun = hosts.iter().zip(logins).zip(outputs);
    begun
        .map(|((host, login), output)| complete(host, login, output))
        .collect()
}

fn check_version(output: &Output) -> Result<(), Unsupported> {
    // Root's shell may print something first.
    let mut versions = output
        .stdout
        .lines()
        .filter_map(|line| line.strip_prefix("xen-migrate "));
    versions.next_back().map_or(Ok(()), check_release)
}

/// The command has only a checked path in it. All other data is on standard input.
pub(crate) fn step_call<S: RootStep>(login: &RootLogin<'_>, program: &str, step: &S) -> Call {
    let input = serde_json::to_vec(step).unwrap_or_default();
    login.call_with_input(&format!("{program} {}", S::ARGUMENTS), input)
}

/// The same on this host, in a process of its own, so that it can run beside the other hosts.
pub(crate) fn step_call_here<S: RootStep>(
    system: &dyn System,
    step: &S,
    options: Vec<String>,
) -> Call {
    let words = Vec::from_iter(S::ARGUMENTS.split(' '));
    own_call(system, &words, options).with_input(serde_json::to_vec(step).unwrap_or_default())
}

/// A command of `xen-migrate` on this host.
pub(crate) fn own_call(system: &dyn System, words: &[&str], options: Vec<String>) -> Call {
    let executable = system.own_executable();
    // It may be a copy or a hard link under that name.
    let applet = (!executable.ends_with("/xen-migrate")).then_some("xen-migrate");
    let mut call = Call::new(&executable, applet.iter().chain(words).copied());
    call.args.extend(options);
    call.with_time_limit(STEP_TIME_LIMIT)
}

pub(crate) fn is_silence(output: &Output) -> bool {
    SshFailure::of(&output.stderr).is_some_and(|failure| failure.is_silence())
}

pub(crate) fn read_report<R: DeserializeOwned>(output: CallResult) -> Result<R, Message> {
    let output = output?;
    // Root's shell may print something first.
    let last_line = output.stdout.lines().last().unwrap_or_default();
    if let Ok(report) = serde_json::from_str(last_line) {
        return Ok(report);
    }
    let printed = shortened(output.stderr.trim().lines().last().unwrap_or_default(), 200);
    Err(match output.code() {
        Some(255) if SshFailure::of(&output.stderr) == Some(SshFailure::NotAuthorised) => msg!(
            "root's own ssh does not work: {}\nAdd root's public key of this host to {} there. ssh-keygen makes one.",
            printed,
            "/root/.ssh/authorized_keys"
        ),
        Some(255) | None => msg!("root's own ssh does not work: {}", printed),
        Some(_) => msg!("{} ({})", printed, output.status),
    })
}

/// The path of `xen-migrate` on this host: the link beside this executable, or else [`PROGRAM`].
pub(crate) fn program_here() -> String {
    link_beside_executable().unwrap_or_else(|| PROGRAM.to_string())
}

/// The path of `xen-drbd` on this host, for the handlers in drbd.conf.
pub(crate) fn handler_program() -> String {
    format!("{}xen-drbd", program_here().trim_end_matches("xen-migrate"))
}

/// The path of `xen-migrate` in the folder of this executable. `None` unless that folder is named
/// `bin`, the link exists, and its path needs no quotes in a shell.
fn link_beside_executable() -> Option<String> {
    let executable = std::env::current_exe().ok()?;
    let folder = executable.parent()?;
    let link = folder.join("xen-migrate");
    if !folder.ends_with("bin") || !link.exists() {
        return None;
    }
    // The path must pass the same check as a value of `--program`.
    common::program(link.to_str()?).ok()
}
