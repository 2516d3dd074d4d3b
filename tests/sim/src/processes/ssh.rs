//! `ssh` as a real process. The remote command is a real process too, connected through pipes.

use crate::processes::real_process::{RealProcess, without_inherited_files};
use crate::processes::session::{Session, read_fleet};
use crate::processes::transport::{POLL_INTERVAL, sleep};
use crate::processes::{Folder, SIMULATED};
use crate::programs::ssh::{Connection, connect, finish_answer};
use crate::programs::{Ctx, Printed};
use std::io::{Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::Duration;
use xen_drbd::applets::NAMES;

/// How long the output of a command may take after its end.
const LATE: Duration = Duration::from_secs(2);

pub(crate) fn run(ctx: &Ctx<'_>, session: &Session, folder: &Folder, args: &[&str]) -> Printed {
    // xl starts it, or the xen-drbd that xl has started.
    let parent = RealProcess::parent();
    let ancestors = [parent, parent.and_then(RealProcess::started_by)];
    let stream = ancestors
        .into_iter()
        .flatten()
        .find_map(|xl| session.driven_by(xl));
    let ctx = Ctx { stream, ..*ctx };
    let connection = match connect(&ctx, args) {
        Ok(connection) => connection,
        Err(printed) => return printed,
    };
    if connection.argv == ["true"] {
        return finish_answer(&ctx, &connection, Printed::default());
    }
    // The consent of `recover --keep`. The real programs would act on this machine.
    if let [name, .., path] = &connection.argv[..]
        && matches!(name.as_str(), "touch" | "rm")
        && path
            .strip_prefix("/run/xen-migrate-discard-")
            .is_some_and(|it| !it.contains('/'))
    {
        let there = Ctx::new(ctx.lab, &connection.there, ctx.caller, None);
        let printed = crate::programs::run(&there, &connection.argv).unwrap_or_default();
        return finish_answer(&ctx, &connection, printed);
    }
    let (before, last) = split_at_and(&connection.argv);
    let first = command(folder, &connection, before);
    let command = command(folder, &connection, last).or_else(|| script(folder, &connection, args));
    let Some(mut command) = command else {
        let name = connection.argv.first().cloned().unwrap_or_default();
        return finish_answer(
            &ctx,
            &connection,
            Printed::fail(127, format!("sh: 1: {name}: not found\n")),
        );
    };
    if let Some(this) = RealProcess::this() {
        session.register(ctx.host, this, "ssh");
    }
    let mut said = Printed::default();
    let mut first_output = String::new();
    if let Some(mut first) = first {
        session.unlocked(|| {
            if let Ok(output) = first.stdin(Stdio::null()).output() {
                first_output = String::from_utf8_lossy(&output.stdout).into_owned();
            }
        });
    }
    session.unlocked(|| match command.spawn() {
        Ok(child) => said = converse(child, &ctx, folder, &connection),
        Err(why) => said = Printed::fail(126, format!("sh: 1: {why}\n")),
    });
    said.out.insert_str(0, &first_output);
    ctx.lab.exit_if_killed(ctx.host, ctx.caller);
    finish_answer(&ctx, &connection, said)
}

/// The two commands of `xen-migrate --version && …`. Otherwise the first one is empty.
fn split_at_and(argv: &[String]) -> (&[String], &[String]) {
    match argv {
        [_, version, and, ..] if version == "--version" && and == "&&" => (&argv[..2], &argv[3..]),
        _ => (&[], argv),
    }
}

/// The command on the other host. Only simulated programs and xen-drbd run there: a shell would be
/// one of the real machine.
fn command(folder: &Folder, connection: &Connection, argv: &[String]) -> Option<Command> {
    let (name, args) = argv.split_first()?;
    let name = name.rsplit('/').next().unwrap_or(name);
    let bin = folder.bin(&connection.there);
    let ours = NAMES.contains(&name);
    if !(ours || SIMULATED.contains(&name) || matches!(name, "xl" | "xm"))
        || !bin.join(name).exists()
    {
        return None;
    }
    let mut command = without_inherited_files(&bin.join(name));
    if ours {
        // These options are part of the forced command in a real authorized_keys.
        command
            .arg("--root")
            .arg(folder.root(&connection.there))
            .arg("--path")
            .arg(&bin);
    }
    command
        .args(args)
        .current_dir(folder.root(&connection.there))
        .env_clear();
    command
        .env("PATH", format!("{}:/usr/bin:/bin", bin.display()))
        .env("HOME", "/root")
        .env("LC_ALL", "C");
    let variables = [
        (
            "SSH_ORIGINAL_COMMAND",
            &connection.environment.ssh_original_command,
        ),
        ("SSH_CONNECTION", &connection.environment.ssh_connection),
    ];
    for (name, value) in variables {
        if let Some(value) = value {
            command.env(name, value);
        }
    }
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .process_group(0);
    Some(command)
}

/// The script with which `xen-migrate setup --install` adds its key. It writes only below `$HOME`,
/// so a real shell may run it. What a person types could name any path, and gets no shell.
fn script(folder: &Folder, connection: &Connection, args: &[&str]) -> Option<Command> {
    let caller = RealProcess::parent()?;
    let is_setup = caller.name() == "xen-migrate" && caller.words().iter().any(|w| w == "setup");
    let is_forced = connection.environment.ssh_connection.is_some();
    if !is_setup || is_forced {
        return None;
    }
    let mut command = folder.command(&connection.there, &["/bin/sh", "-c", args.last()?]);
    command
        .env("HOME", folder.root(&connection.there).join("root"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    Some(command)
}

/// Copies the streams in both directions until the command ends.
///
/// Standard output is kept until the end, because it is lost if the link is cut. The stream of a
/// migration is passed on at once.
fn converse(mut child: Child, ctx: &Ctx<'_>, folder: &Folder, connection: &Connection) -> Printed {
    if let Some(mut stdin) = child.stdin.take() {
        thread::spawn(move || pass(std::io::stdin(), |bytes| stdin.write_all(bytes).is_ok()));
    }
    let (dir, here, stream) = (folder.dir().to_path_buf(), ctx.host.to_string(), ctx.stream);
    let (answer, ended) = listen(child.stdout.take(), move |bytes| match stream {
        Some(_) => {
            let mut out = std::io::stdout();
            out.write_all(bytes)
                .and_then(|()| out.flush())
                .is_ok()
                .then(Vec::new)
        }
        None => Some(bytes.to_vec()),
    });
    let there = connection.there.clone();
    let (_nothing, told) = listen(child.stderr.take(), move |bytes| {
        let heard = read_fleet(&dir).is_ok_and(|f| f.ssh_path(&here, &there));
        if heard {
            let _ = std::io::stderr().write_all(bytes);
        }
        Some(Vec::new())
    });
    let mut polls = 0_u32;
    let status = loop {
        match child.try_wait() {
            Ok(Some(status)) => break Some(status),
            Ok(None) => {}
            Err(_) => break None,
        }
        // The sending xl has given up, while the command on the other host still waits.
        polls += 1;
        if let Some(id) = stream
            && polls.is_multiple_of(20)
            && let Ok(fleet) = read_fleet(folder.dir())
            && fleet
                .migrations
                .get(id)
                .is_some_and(|m| m.verdict.is_some())
            && !connection.is_open(&fleet, ctx.host)
        {
            break None;
        }
        sleep(POLL_INTERVAL / 2);
    };
    if status.is_some() {
        let _ = ended.recv_timeout(LATE);
        let _ = told.recv_timeout(LATE);
    }
    let out =
        String::from_utf8_lossy(&answer.try_iter().flatten().collect::<Vec<u8>>()).into_owned();
    match status {
        Some(status) => Printed {
            code: status.code().unwrap_or(255),
            signal: status.signal(),
            out,
            err: String::new(),
        },
        None => Printed::fail(255, ""),
    }
}

/// Reads an output in a thread. The second channel disconnects at its end.
fn listen(
    from: Option<impl Read + Send + 'static>,
    mut each: impl FnMut(&[u8]) -> Option<Vec<u8>> + Send + 'static,
) -> (Receiver<Vec<u8>>, Receiver<()>) {
    let (to, kept) = channel();
    let (open, ended) = channel();
    thread::spawn(move || {
        let _open = open;
        if let Some(from) = from {
            pass(from, |bytes| {
                each(bytes).is_some_and(|bytes| to.send(bytes).is_ok())
            });
        }
    });
    (kept, ended)
}

fn pass(mut from: impl Read, mut each: impl FnMut(&[u8]) -> bool) {
    let mut buffer = vec![0; 256 * 1024];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        if !each(&buffer[..count]) {
            return;
        }
    }
}
