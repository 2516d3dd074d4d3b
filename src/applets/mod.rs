//! The applets: what the executable does under each of its names.
//!
//! The last part of `argv[0]` selects the applet, as with BusyBox. [`main`] first handles the two
//! uses that are no applet: completion for a shell, and the installer. Otherwise it parses the
//! command line, sets up the real [`System`], and runs the applet.

pub(crate) mod arguments;
pub(crate) mod completion;
mod install;
pub(crate) mod lock_keeper;
pub mod lsb_header;
mod send_stream;
pub(crate) mod xen_drbd_auto;
pub(crate) mod xen_migrate;

use crate::applets::arguments::{APPLETS, Applet, find_applet};
use crate::core::cluster::config::FENCE_AGENT;
use crate::forward::{pass_on, typed};
use crate::helper;
use crate::host::context::{Context, Environment};
use crate::host::observe::hostname;
use crate::host::resolver;
use crate::hotplug;
use crate::messages::Language;
use crate::msg;
use crate::pacemaker;
use crate::system::console::RedirectedConsole;
use crate::system::real::{RealSystem, close_inherited_fds_on_exec};
use crate::system::{Console, System, To};
use arguments::applet_name;
use std::ffi::{CString, OsStr, OsString};
use std::path::PathBuf;
use std::process::ExitCode;

/// The names that `symlinks.sh` links in `bin`; a test compares the two lists. They are the first
/// three applets. The others are only run by Xen, DRBD and Pacemaker.
pub const NAMES: [&str; 3] = [APPLETS[0].name, APPLETS[1].name, APPLETS[2].name];

/// Runs a command line on the real system.
pub fn main(argv: Vec<OsString>) -> ExitCode {
    close_inherited_fds_on_exec();
    let argv: Vec<String> = argv
        .into_iter()
        .map(|a| a.to_string_lossy().into_owned())
        .collect();
    let name = argv.first().map_or(String::new(), |word| applet_name(word));
    let is_applet = find_applet(&name).is_some();
    // Our child processes are started as `/proc/self/exe`. Without this, `ps` shows them as `exe`,
    // and `pgrep -x xen-migrate` does not find them.
    if is_applet && let Ok(name) = CString::new(name.as_str()) {
        let _ = rustix::thread::set_name(&name);
    }
    // A request of a peer (`migrate2`) is never a completion, whatever its environment says.
    let is_completion = std::env::var_os(completion::COMPLETION_ENV_VAR).is_some()
        && !argv.iter().any(|word| applet_name(word) == "migrate2");
    if is_completion {
        let root = completion::root_option_in(&argv).or_else(environment_root);
        let system = RealSystem::new(root.map(PathBuf::from));
        completion::complete(&system, &name, &argv);
        return ExitCode::SUCCESS;
    }
    // Under a name that is no applet, the executable also accepts the verbs of the installer.
    if let [argv0, words @ ..] = argv.as_slice()
        && !is_applet
        && words
            .first()
            .is_some_and(|word| install::VERBS.contains(&word.as_str()))
    {
        // The installer replaces this process, so the call returns only if it has failed.
        let why = install::exec_installer(argv0, words);
        eprintln!("{argv0}: /bin/sh: {why}");
        return ExitCode::FAILURE;
    }
    let language = || Language::from_environment(&|name| std::env::var(name).ok());
    // This reading is only for the options of the system. Without one, no host's name can be resolved.
    let system = match &Applet::read(&argv, &language()) {
        Ok(applet) => real_system(applet, language()),
        Err(_) => RealSystem::new(None),
    };
    let console: &dyn Console = &system;
    let environment = Environment::of_this_process();
    let mut code = run_in(&system, console, &argv, &language(), &environment);
    // If a part of the output could not be written (a full disk), exit 0 would make it look
    // complete.
    if let Some(why) = system.output_error()
        && code == 0
    {
        let text = msg!(
            "the answer could not be written to standard output: {}",
            why
        );
        console.print_message(To::Err, &text);
        code = 1;
    }
    ExitCode::from(u8::try_from(code).unwrap_or(1))
}

/// The real system for an applet, with its root folder, its PATH and its name in the log.
fn real_system(applet: &Applet, language: Language) -> RealSystem {
    let mut real = RealSystem::new(root(applet));
    if applet.is_forced_command() {
        // A request of a peer uses the tools of the system, whatever PATH sshd or the login shell
        // has set.
        real.path = OsString::from("/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
    }
    if let Some(folders) = &applet.global_options().path {
        // The folders of `--path` are searched first. The search skips an empty entry.
        real.path = [OsStr::new(folders), &real.path].join(OsStr::new(":"));
    }
    if applet.has_human_reader() {
        real.language = language;
    }
    if matches!(applet, Applet::XenDrbdAuto(_)) {
        real.syslog_tag = "xen-drbd-auto".to_string();
    }
    if matches!(applet, Applet::BlockDrbd(_)) {
        real.syslog_tag = "block-drbd".to_string();
        // The script inherits the PATH of whoever started xl. That may lack the `bin` folders,
        // where some of Xen's tools are.
        real.path.push(":/usr/local/bin:/usr/bin:/bin");
    }
    real
}

/// The prefix of all paths. For a request of a peer only `--root` in the `command=` line counts:
/// the environment may come from the peer.
fn root(applet: &Applet) -> Option<PathBuf> {
    let given = applet.global_options().root.clone();
    let root = if applet.is_forced_command() {
        given
    } else {
        given.or_else(environment_root)
    };
    root.map(PathBuf::from)
}

fn environment_root() -> Option<String> {
    std::env::var("XEN_DRBD_ROOT")
        .ok()
        .filter(|root| !root.is_empty())
}

/// Runs a command line on any system, for tests with a simulated one. Returns the exit code.
pub fn run(
    system: &dyn System,
    console: &dyn Console,
    argv: &[String],
    environment: &Environment,
) -> i32 {
    run_in(system, console, argv, console.language(), environment)
}

/// Runs an applet, or prints the help or the error of its command line in `language`. Returns the
/// exit code.
fn run_in(
    system: &dyn System,
    console: &dyn Console,
    argv: &[String],
    language: &Language,
    environment: &Environment,
) -> i32 {
    let _names = resolver::begin(system);
    let applet = match Applet::read(argv, language) {
        Ok(applet) => applet,
        Err((to, text, exit_code)) => {
            console.say(to, &text);
            return exit_code;
        }
    };
    let global_options = applet.global_options();
    // A worker of a command that another host has passed here writes for the person there.
    let remote_language = global_options.remote_reader.as_ref().map(|code| {
        Language::english_or_french(code == "fr")
            .read_elsewhere(hostname::host(system).ok().as_ref())
    });
    let say = |to, text: &str| console.say(to, text);
    let remote_console = remote_language.as_ref().map(|language| RedirectedConsole {
        console,
        say: &say,
        language,
    });
    let console = remote_console.as_ref().map_or(console, |remote| remote);

    // The command line is kept for advice that repeats it, such as to type it on another host.
    let mut words = argv.to_vec();
    words[0] = applet_name(&argv[0]);
    let typed = match &applet {
        Applet::XenMigrate(cli) => typed::of_xen_migrate(&cli.verb, &words),
        Applet::XenDrbdAuto(cli) => typed::of_xen_drbd_auto(&cli.verb, &words),
        _ => None,
    };
    let context = Context {
        typed_command: typed.as_ref(),
        toolstack: global_options.toolstack,
        requester: global_options.requester.as_deref(),
        root: global_options.root.as_deref(),
        path: global_options.path.as_deref(),
        ..Context::new(system, console, environment)
    };
    // The name is put in front of the text of a failure. `migrate2` is a verb of `xen-migrate`.
    let (name, result) = match &applet {
        Applet::XenMigrate(cli) => {
            match pass_on::run(context, &cli.verb, own_arguments(argv), xen_migrate::run) {
                Some(exit) => return exit.code(),
                None => ("xen-migrate", xen_migrate::run(context, &cli.verb)),
            }
        }
        Applet::XenDrbdAuto(cli) => ("xen-drbd-auto", xen_drbd_auto::run(context, &cli.verb)),
        Applet::SendStream(cli) => ("xen-drbd", Ok(send_stream::run(context, cli))),
        Applet::BlockDrbd(cli) => ("block-drbd", hotplug::run(context, &cli.verb)),
        Applet::ResourceAgent(cli) => ("domu", Ok(pacemaker::run(context, &cli.action))),
        Applet::HostsAgent(cli) => ("hosts", Ok(pacemaker::hosts::run(context, &cli.action))),
        Applet::FenceAgent(cli) => (
            FENCE_AGENT,
            Ok(pacemaker::fence_agent::run(context, cli.action.as_deref())),
        ),
        Applet::DrbdHandler(cli) => ("xen-drbd", Ok(pacemaker::handler::run(context, cli.event))),
        Applet::DrbdHelper(cli) => ("xen-drbd", helper::run(context, cli)),
    };
    result.unwrap_or_else(|failure| {
        console.print_message(To::Err, &msg!("{}: {}", name, failure.text()));
        failure.exit.code()
    })
}

/// The command line from the applet's name on, which may follow that of the executable.
fn own_arguments(argv: &[String]) -> &[String] {
    let is_applet = |word: &String| find_applet(&applet_name(word)).is_some();
    &argv[argv.iter().position(is_applet).unwrap_or(0)..]
}
