//! `xl migrate` on the source (`xl_migrate.c`). The protocol with the target is in `xl_protocol`.

use crate::Stage;
use crate::model::xen::{Migration, Verdict};
use crate::model::{Life, Quirk, Stdin, Version};
use crate::programs::{Ctx, Printed, Watching, sh_split, xl};
use clap::Parser;
use xen_drbd::cli::send_stream::{self, SendStreamCli};
use xen_drbd::core::memory_stream::WireTotals;
use xen_drbd::core::memory_stream::options::Compression;

const HELP: &str = "Usage: xl migrate [OPTIONS] DOMAIN HOST\n";

/// Of Xen's warning, the line that xen-migrate recognises.
const UNDEFINED: &str = "Domain state is now undefined !\n";

pub fn migrate(ctx: &Ctx<'_>, version: Version, args: &[&str]) -> Printed {
    let Arguments {
        transport,
        receive,
        stay_paused,
        operands,
        mut err,
    } = match parse(version, args) {
        Ok(arguments) => arguments,
        Err(printed) => return printed,
    };
    let [name, target, ..] = operands.as_slice() else {
        return Printed {
            code: 2,
            out: HELP.to_string(),
            err: err + "'xl migrate' requires at least 2 arguments.\n\n",
            signal: None,
        };
    };
    let lab = ctx.lab;
    let found = lab.with(|f| xl::find(f.host(ctx.host), name));
    let Some(domain) =
        found.and_then(|id| lab.with(|f| f.host_mut(ctx.host).domain_by_id(id).cloned()))
    else {
        return xl::no_such(version, name);
    };
    let command = match transport {
        Some("") => format!("exec {target}"),
        Some(words) => format!("exec {words} {target} xl migrate-receive{receive}"),
        None => format!("exec ssh {target} xl migrate-receive{receive}"),
    };
    let id = lab.with(|f| {
        let command = format!("xl migrate {name} {target}");
        let pid = f.start_process(ctx.host, &command, Stdin::Closed, None);
        if let Some(lock) = ctx
            .keeps_lock
            .and_then(|l| f.host_mut(ctx.host).locks.get_mut(l))
        {
            lock.holders.push(pid);
        }
        f.migrations.push(Migration {
            stay_paused,
            ..Migration::new(&domain, ctx.host, pid, ctx.caller)
        });
        f.migrations.len() - 1
    });
    lab.open_lines(id, ctx.host, ctx.log);
    let sender = Sender { ctx, id, version };
    sender.stage(Stage::Connect);
    let ended = sender.conclude(&sender.run_transport(&command), &command);
    lab.with(|f| {
        let clock = f.clock;
        f.migrations[id].ended = Some(clock);
        let (host, pid) = (f.migrations[id].from.clone(), f.migrations[id].sender);
        f.end_process(&host, pid);
    });
    err += &lab.take_lines(id);
    Printed {
        code: ended.unwrap_or(0),
        signal: ended.err(),
        out: String::new(),
        err,
    }
}

struct Arguments<'a> {
    /// The value of `-s`.
    transport: Option<&'a str>,
    /// The options for `xl migrate-receive`.
    receive: String,
    stay_paused: bool,
    operands: Vec<&'a str>,
    /// Warnings about unknown options.
    err: String,
}

fn parse<'a>(version: Version, args: &[&'a str]) -> Result<Arguments<'a>, Printed> {
    let mut arguments = Arguments {
        transport: None,
        receive: String::new(),
        stay_paused: false,
        operands: Vec::new(),
        err: String::new(),
    };
    let mut args = args.iter().copied();
    while let Some(arg) = args.next() {
        match arg {
            "-h" | "--help" => return Err(Printed::ok(HELP)),
            "-s" => arguments.transport = args.next(),
            "-C" => {
                args.next();
            }
            "-e" | "-F" => arguments.receive += " -e",
            "--debug" => arguments.receive += " -d",
            "-p" if version >= Version::new(4, 8) => {
                arguments.stay_paused = true;
                arguments.receive += " -p";
            }
            "--live" | "-D" => {}
            a if a.starts_with('-') => {
                arguments.err +=
                    &format!("option `{}' not supported.\n", a.trim_start_matches('-'));
                // Older versions only warn.
                if version >= Version::new(4, 7) {
                    return Err(Printed::fail(2, arguments.err));
                }
            }
            a => arguments.operands.push(a),
        }
    }
    Ok(arguments)
}

struct Sender<'a> {
    ctx: &'a Ctx<'a>,
    id: usize,
    version: Version,
}

impl Sender<'_> {
    /// Runs the command that connects with `xl migrate-receive`, to its end.
    fn run_transport(&self, command: &str) -> Printed {
        let lab = self.ctx.lab;
        if let Some(real) = lab.real_programs() {
            return real.transport(lab, self.id, command);
        }
        let argv: Vec<String> = sh_split(command).into_iter().skip(1).collect();
        if argv.get(1).is_some_and(|word| word == send_stream::VERB) {
            return self.send_stream(&argv[1..]);
        }
        self.run(&argv, self.ctx.watch)
    }

    /// xen-drbd between xl and its ssh. It reports that the memory has shrunk to a third.
    fn send_stream(&self, argv: &[String]) -> Printed {
        let cli = SendStreamCli::try_parse_from(argv).expect("its command line");
        let has_frames = cli.wire.compress != Some(Compression::Never);
        let says_so = cli.command.iter().any(|word| word == "stream=frames");
        assert_eq!(has_frames, says_so, "the two ends disagree: {argv:?}");
        let printed = super::send_stream::around(self.ctx, &cli, &|line| self.say(line), |watch| {
            self.run(&cli.command, Some(watch))
        });
        let m = self.state();
        let mib = self.ctx.lab.with(|f| {
            let domain = f.host_mut(&m.from).domain_by_id(m.domid);
            domain.map_or(0, |domain| domain.memory)
        });
        if matches!(m.verdict, Some(Verdict::Success)) {
            let memory = mib << 20;
            let wire = if has_frames { memory / 3 } else { memory };
            self.say(&WireTotals { memory, wire }.to_string());
        }
        printed
    }

    fn run(&self, argv: &[String], watch: Option<&dyn Watching>) -> Printed {
        let ctx = Ctx {
            stream: Some(self.id),
            watch,
            ..*self.ctx
        };
        crate::programs::run(&ctx, argv).unwrap_or_else(|| {
            let program = argv.first().map_or("", |word| word.as_str());
            Printed::fail(127, format!("sh: 1: exec: {program}: not found\n"))
        })
    }

    fn state(&self) -> Migration {
        self.ctx.lab.with(|f| f.migrations[self.id].clone())
    }

    /// Enters a stage that concerns only the source.
    fn stage(&self, stage: Stage) {
        let m = self.state();
        self.ctx.lab.with(|f| f.migrations[self.id].stage = stage);
        self.ctx
            .lab
            .stage(self.ctx.host, self.ctx.caller, &m.guest, stage);
        self.die_with_the_watcher();
    }

    /// If xl's messages go to its caller instead of a file, it dies of SIGPIPE when the caller
    /// dies.
    fn die_with_the_watcher(&self) {
        let lab = self.ctx.lab;
        if self.ctx.log.is_none() && !lab.with(|f| f.is_alive(self.ctx.host, self.ctx.caller)) {
            lab.with(|f| f.migrations[self.id].sender_gone = true);
        }
    }

    fn exit(&self, old: i32) -> i32 {
        if self.version < Version::new(4, 7) {
            old
        } else {
            1
        }
    }

    /// Prints lines to xl's standard error.
    fn say(&self, text: &str) {
        for line in text.lines() {
            self.ctx.lab.add_line(self.id, line);
            if let Some(watch) = self.ctx.watch {
                watch.line(line);
            }
        }
    }

    /// The transport has ended: resumes or destroys the copy on the source. Returns xl's exit code,
    /// or the signal that ended xl.
    fn conclude(&self, through: &Printed, command: &str) -> Result<i32, i32> {
        let lab = self.ctx.lab;
        self.die_with_the_watcher();
        self.say(&through.err);
        let m = self.state();
        if m.sender_gone {
            // xl was killed or its host is off, so the copy stays as it is.
            return Err(9);
        }
        let transport_status = match through.code {
            0 => String::new(),
            code => format!(
                "libxl: info: libxl_exec.c:117:libxl_report_child_exitstatus: migration transport process [{}] exited with error status {code}\n",
                m.sender + 1
            ),
        };
        match m.verdict.clone() {
            None if !through.out.is_empty() => {
                self.say("migration receiver stream contained unexpected data instead of banner");
                self.say(&format!(
                    "(command run was: {command} )\n{transport_status}"
                ));
                Ok(self.exit(3))
            }
            None => {
                self.say("libxl: error: libxl_utils.c:505:libxl_read_exactly: file/stream truncated reading banner from migration receiver stream");
                self.say(&transport_status);
                Ok(self.exit(3))
            }
            Some(Verdict::NotSuspended) => {
                self.say(&transport_status);
                self.say("Migration failed, failed to suspend at sender.");
                Ok(self.exit(3))
            }
            Some(Verdict::Resume(words)) => {
                self.say(&words);
                self.say(&transport_status);
                self.say("Migration failed, resuming at sender.");
                self.say(&self.resume(&m).unwrap_or_else(|text| text));
                Ok(self.exit(3))
            }
            Some(Verdict::TargetFailed) => {
                self.say("migration sender: Trying to resume at our end.");
                match self.resume(&m) {
                    Ok(text) => self.say(&(text + "migration sender: Resumed OK.\n")),
                    Err(text) => self.say(&text),
                }
                self.say("Migration failed due to problems at target.");
                Ok(self.exit(3))
            }
            Some(Verdict::Undefined) => {
                self.say(&transport_status);
                self.say(UNDEFINED);
                Ok(self.exit(7))
            }
            Some(Verdict::Success) => {
                self.stage(Stage::Reported);
                if self.state().sender_gone {
                    return Err(9);
                }
                self.say("migration sender: Target reports successful startup.");
                lab.with(|f| f.remove_domain(&m.from, m.domid));
                lab.pass(300);
                if !lab.wait_until_freed(&m.from, m.domid, self.ctx.watch) {
                    return Err(15);
                }
                self.stage(Stage::Destroyed);
                self.say("Migration successful.");
                Ok(0)
            }
        }
    }

    /// Gives the copy on the source its name back and resumes it. `Err` if it stays suspended.
    fn resume(&self, m: &Migration) -> Result<String, String> {
        self.ctx.lab.with(|f| {
            if m.renamed {
                f.rename_domain(&m.from, m.domid, &m.name);
            }
            let stubborn = f.has_quirk(&Quirk::NoResume(m.guest.clone()));
            let Some(domain) = f.host_mut(&m.from).domain_by_id(m.domid) else { return Err(String::new()) };
            if domain.life == Life::Running {
                return Ok(format!(
                    "xc: error: Dom {0} not suspended: (shutdown 0, reason 255): Internal error\nlibxl: error: libxl_dom_suspend.c:666:domain_resume_done: Domain {0}:xc_domain_resume failed: Invalid argument\n",
                    m.domid
                ));
            }
            if stubborn || domain.life != Life::Shutdown('s') {
                return Err(format!(
                    "libxl: error: libxl_dom_suspend.c:666:domain_resume_done: Domain {}:xc_domain_resume failed: Invalid argument\n",
                    m.domid
                ));
            }
            domain.life = Life::Running;
            f.log(format!("{}: {} resumed", m.from, m.name));
            Ok(String::new())
        })
    }
}
