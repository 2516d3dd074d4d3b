//! The simulator's executable when it is called as `xl`, `drbdadm`, `ssh` and so on.

use crate::model::{Pid, Quirk, Stdin};
use crate::processes::real_process::{RealProcess, end_by_signal, without_inherited_files};
use crate::processes::session::{Session, or_exit};
use crate::processes::transport::{RunningProgram, sleep};
use crate::processes::{Folder, SIMULATED, host_commands, host_of_program, receiver, ssh};
use crate::programs::{self, Ctx, Printed, Watching};
use std::ffi::OsString;
use std::fs;
use std::io::{Read, Write};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::rc::Rc;
use std::time::Duration;
use xen_drbd::applets::NAMES;

/// Gives `xend` the pid of the process that called `xm`.
const CALLER_VARIABLE: &str = "SIMULATED_XM_CALLER";

/// Runs the program named by `argv[0]`. `None` if that is the simulator itself.
pub fn main(argv: &[OsString]) -> Option<ExitCode> {
    let argv: Vec<String> = argv
        .iter()
        .map(|a| a.to_string_lossy().into_owned())
        .collect();
    let argv0 = argv.first()?;
    let name = argv0.rsplit('/').next()?.to_string();
    let simulated =
        SIMULATED.contains(&name.as_str()) || host_commands::names().any(|ours| ours == name);
    if !simulated && name.starts_with("fence_") {
        eprintln!("lab: {name} is not simulated, and the lab runs no real fence agent");
        return Some(ExitCode::FAILURE);
    }
    if !simulated && !matches!(name.as_str(), "xl" | "xm" | "xend") {
        return None;
    }
    let Some((folder, host)) = host_of_program(argv0, std::env::var_os("PATH").as_deref()) else {
        eprintln!("lab: {name}: no simulated Dom0 has this program (is its folder bin in PATH?)");
        return Some(ExitCode::from(127));
    };
    let argv = host_arguments(&folder, &host, &name, &argv);
    let words: Vec<&str> = argv.iter().skip(1).map(String::as_str).collect();
    let printed =
        host_commands::run(&folder, &host, &name, &words).unwrap_or_else(|| match name.as_str() {
            "xm" if argv.get(1).is_some_and(|word| word == "migrate") => {
                ask_xend(&folder, &host, &argv)
            }
            _ => act(&folder, &host, &name, &argv),
        });
    let _ = std::io::stdout().write_all(printed.out.as_bytes());
    let _ = std::io::stderr().write_all(printed.err.as_bytes());
    if let Some(signal) = printed.signal {
        end_by_signal(signal);
    }
    Some(ExitCode::from(u8::try_from(printed.code).unwrap_or(255)))
}

/// The command line with paths as the simulated host sees them, without the path of its root.
fn host_arguments(folder: &Folder, host: &str, name: &str, argv: &[String]) -> Vec<String> {
    let root = format!("{}/", folder.root(host).display());
    let creates = matches!(name, "xl" | "xm") && argv.get(1).is_some_and(|word| word == "create");
    let words = argv.iter().enumerate().map(|(n, word)| match word {
        _ if n == 0 => if name == "xend" { "xm" } else { name }.to_string(),
        // The transport is run as a real process, and may be the real ssh.
        transport if name == "xl" && argv[n - 1] == "-s" => transport.clone(),
        file if creates && n > 1 && !file.starts_with(['-', '/']) && Path::new(file).is_file() => {
            let here = std::env::current_dir().unwrap_or_default();
            here.join(file).to_string_lossy().replace(&root, "/")
        }
        word => word.replace(&root, "/"),
    });
    words.collect()
}

/// Runs a program while the model is locked.
fn act(folder: &Folder, host: &str, name: &str, argv: &[String]) -> Printed {
    let session = Rc::new(or_exit(Session::open(folder.dir())));
    let lab = &session.lab;
    if !lab.with(|f| f.hosts.get(host).is_some_and(|h| h.powered)) {
        return Printed::fail(255, format!("{host} is off (lab power on {host})\n"));
    }
    lab.set_real_programs(Some(Rc::new(RunningProgram::new(
        Rc::clone(&session),
        host,
    ))));
    let (caller, passing) = caller(&session, host);
    let root = format!("{}/", folder.root(host).display());
    let line = argv.join(" ").replace(&root, "/");
    let what = format!("run {line}");
    let number = lab.begin(host, caller, &what);
    lab.pass(100);
    lab.exit_if_killed(host, caller);
    let quirk = lab.with(|f| f.take_quirk(host, &line));
    let printed = match quirk {
        Some(Quirk::Instead { code, out, err, .. }) => Printed {
            code,
            out,
            err,
            signal: None,
        },
        Some(_) => hang(&session),
        None => perform(&session, folder, host, caller, name, argv),
    };
    lab.finish(number, host, caller, &what);
    if passing {
        lab.with(|f| f.end_process(host, caller));
    }
    or_exit(session.close());
    printed
}

fn perform(
    session: &Session,
    folder: &Folder,
    host: &str,
    caller: Pid,
    name: &str,
    argv: &[String],
) -> Printed {
    let words: Vec<&str> = argv.iter().skip(1).map(String::as_str).collect();
    let receives = words.iter().find(|word| !word.starts_with('-')) == Some(&"migrate-receive");
    let printer = EventPrinter(session);
    let mut input = Vec::new();
    let reads_conf = name == "drbdadm" && words.starts_with(&["-c", "-"]);
    if reads_conf || (name.starts_with("fence_") && words.is_empty()) {
        let _ = session.unlocked(|| std::io::stdin().read_to_end(&mut input));
    }
    let ctx = Ctx {
        input: &input,
        watch: (name == "drbdsetup").then_some(&printer as &dyn Watching),
        // xl survives the death of its caller only if its messages go to a file.
        log: fs::metadata("/proc/self/fd/2")
            .is_ok_and(|m| m.is_file())
            .then_some("standard error"),
        ..Ctx::new(&session.lab, host, caller, None)
    };
    match name {
        "ssh" => ssh::run(&ctx, session, folder, &words),
        "xl" if receives && programs::xl_receive::understands(&words) => {
            receiver::receive(session, folder, host, caller)
        }
        // This link only hides the xm of the real machine. Without xend, xen-migrate uses xl.
        "xm" if session.lab.with(|f| f.host(host).xm.is_none()) => {
            Printed::fail(1, "Error: Unable to connect to xend\n")
        }
        "logger" => {
            session
                .lab
                .with(|f| f.host_mut(host).syslog.push(words.join(" ")));
            Printed::default()
        }
        _ => programs::run(&ctx, argv).unwrap_or_else(|| {
            Printed::fail(
                127,
                format!(
                    "lab: the {name} of {host} does not know `{}`\n",
                    words.join(" ")
                ),
            )
        }),
    }
}

/// The calling process in the model. `true` if it is an operator's shell, which is registered only
/// for this call.
fn caller(session: &Session, host: &str) -> (Pid, bool) {
    let real = match std::env::var(CALLER_VARIABLE)
        .ok()
        .and_then(|pid| pid.parse().ok())
    {
        Some(pid) => RealProcess::of(pid),
        None => RealProcess::parent(),
    };
    let tool = real.filter(|real| {
        let name = real.name();
        NAMES.contains(&name.as_str()) || name == "xen-drbd"
    });
    match tool {
        Some(real) => {
            let words = real.words();
            let name = real.name();
            let command = std::iter::once(name.as_str())
                .chain(words.iter().skip(1).map(String::as_str))
                .collect::<Vec<_>>()
                .join(" ");
            (session.register(host, real, &command), false)
        }
        None => (
            session
                .lab
                .with(|f| f.start_process(host, "sh", Stdin::Closed, None)),
            true,
        ),
    }
}

/// Hangs until the caller or the directory of the hosts is gone.
fn hang(session: &Session) -> Printed {
    or_exit(session.close());
    let caller = RealProcess::parent();
    while session.dir().join("fleet.lock").exists() && RealProcess::parent() == caller {
        sleep(Duration::from_millis(50));
    }
    std::process::exit(1)
}

/// `xm migrate` only asks xend, which continues even if `xm` is killed.
fn ask_xend(folder: &Folder, host: &str, argv: &[String]) -> Printed {
    let Ok(this) = std::env::current_exe() else {
        return Printed::fail(1, "Error: Unable to connect to xend\n");
    };
    let link = folder.dir().join("hosts").join(host).join("bin/xend");
    if fs::symlink_metadata(&link).is_err()
        && std::os::unix::fs::symlink(this, &link).is_err()
        && fs::symlink_metadata(&link).is_err()
    {
        return Printed::fail(1, "Error: Unable to connect to xend\n");
    }
    let mut command = without_inherited_files(&link);
    command.args(&argv[1..]).env(
        CALLER_VARIABLE,
        std::os::unix::process::parent_id().to_string(),
    );
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0);
    let Ok(mut child) = command.spawn() else {
        return Printed::fail(1, "Error: Unable to connect to xend\n");
    };
    let (mut out, mut err) = (String::new(), String::new());
    // Reading one pipe after the other is safe, because xend prints less than a pipe holds.
    let _ = child
        .stdout
        .take()
        .map(|mut from| from.read_to_string(&mut out));
    let _ = child
        .stderr
        .take()
        .map(|mut from| from.read_to_string(&mut err));
    let code = child
        .wait()
        .ok()
        .and_then(|status| status.code())
        .unwrap_or(1);
    Printed {
        code,
        out,
        err,
        ..Printed::default()
    }
}

/// Prints a stream of events to standard output until its reader is gone.
struct EventPrinter<'a>(&'a Session);

impl Watching for EventPrinter<'_> {
    fn line(&self, line: &str) {
        let mut out = std::io::stdout();
        if out
            .write_all(format!("{line}\n").as_bytes())
            .and_then(|()| out.flush())
            .is_err()
        {
            or_exit(self.0.close());
            end_by_signal(15);
        }
    }

    fn sent(&self, _: u64) {}

    fn tick(&self) {
        if !self.0.dir().join("fleet.lock").exists() {
            std::process::exit(1);
        }
        self.0.unlocked(|| sleep(Duration::from_millis(500)));
    }

    fn is_stopped(&self) -> bool {
        false
    }
}
