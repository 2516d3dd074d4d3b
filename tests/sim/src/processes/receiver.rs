//! `xl migrate-receive` as a real process. It prints its banner, joins the migration whose number
//! the sender sends, and waits until the model says how it ends.

use crate::Stage;
use crate::model::Pid;
use crate::model::xen::TargetEnd;
use crate::processes::Folder;
use crate::processes::real_process::RealProcess;
use crate::processes::session::{Session, or_exit, read_driver, read_fleet};
use crate::processes::transport::{POLL_INTERVAL, sleep};
use crate::programs::{Printed, xl_protocol, xl_receive, xl_stream};
use std::fs::File;
use std::io::{Read, Write};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use xen_drbd::core::memory_stream::stream::{StreamMark, StreamParser};

/// The sender sends this in place of the domU's config, followed by the index of the migration.
pub(crate) const MIGRATION_MARK: &str = "simulated migration ";

/// How often a hanging receiver checks whether its host still runs, before it ends (ten minutes).
const LONGEST_WAIT: u32 = 60_000;

pub(crate) fn receive(session: &Session, folder: &Folder, host: &str, caller: Pid) -> Printed {
    let boots = session.lab.with(|f| f.host(host).boots);
    let mut stream = None;
    let id = session.unlocked(|| {
        let mut out = std::io::stdout().lock();
        let _ = out
            .write_all(xl_receive::BANNER.as_bytes())
            .and_then(|()| out.flush());
        let (events, config) = listen(folder.create_stream(host));
        stream = Some(events);
        config
            .recv()
            .ok()?
            .strip_prefix(MIGRATION_MARK)?
            .parse::<usize>()
            .ok()
    });
    let known = id.filter(|id| {
        session
            .lab
            .with(|f| f.migrations.get(*id).is_some_and(|m| m.is_running()))
    });
    let (Some(id), Some(stream)) = (known, stream) else {
        return Printed {
            out: String::new(),
            ..xl_receive::without_a_sender()
        };
    };
    let pid = RealProcess::this().map_or(caller, |this| {
        session.register(host, this, "xl migrate-receive")
    });
    xl_receive::join(&session.lab, id, host, pid);
    let told = session.unlocked(|| wait_for_the_end(session, folder, id, &stream));
    let end = match told.or_else(|| session.lab.with(|f| f.migrations[id].target_end)) {
        Some(end) => end,
        None => xl_protocol::continue_without_sender(&session.lab, id),
    };
    match end {
        TargetEnd::Exit(code) => Printed {
            code,
            ..Printed::default()
        },
        TargetEnd::Killed => Printed {
            code: 137,
            signal: Some(9),
            ..Printed::default()
        },
        TargetEnd::Hangs => {
            session
                .lab
                .with(|f| f.log(format!("{host}[{pid}] waits for a sender that is gone")));
            or_exit(session.close());
            for _ in 0..LONGEST_WAIT {
                let there = read_fleet(folder.dir())
                    .is_ok_and(|f| f.host(host).powered && f.host(host).boots == boots);
                if !there {
                    break;
                }
                sleep(POLL_INTERVAL);
            }
            std::process::exit(1)
        }
    }
}

/// What was read from standard input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum StreamEvent {
    Complete,
    End,
}

/// Reads standard input in a thread: the config first, then the end of the stream.
fn listen(mut saved: Option<File>) -> (Receiver<StreamEvent>, Receiver<String>) {
    let ((to, events), (tell, config)) = (channel(), channel());
    thread::spawn(move || {
        let mut head = Some(Vec::new());
        let (mut stream, mut at_the_last_byte) = (StreamParser::default(), false);
        let mut buffer = vec![0; 256 * 1024];
        while let Ok(count @ 1..) = std::io::stdin().lock().read(&mut buffer) {
            let bytes = &buffer[..count];
            if let Some(file) = &mut saved {
                or_exit(file.write_all(bytes));
            }
            if let Some(bytes_so_far) = &mut head {
                bytes_so_far.extend(bytes);
                if let Ok(text) = xl_stream::config(bytes_so_far) {
                    let _ = tell.send(text);
                    head = None;
                }
            }
            let (passed, mark) = if at_the_last_byte {
                (0, None)
            } else {
                stream.feed(bytes)
            };
            at_the_last_byte |= mark == Some(StreamMark::Complete);
            if at_the_last_byte && passed < count {
                at_the_last_byte = false;
                let _ = to.send(StreamEvent::Complete);
            }
        }
        drop(tell);
        let _ = to.send(StreamEvent::End);
    });
    (events, config)
}

/// Waits until the sender has written to the model how the receiver ends. `None` if the sender is
/// gone.
///
/// The model is read without a lock, and locked only for writing.
fn wait_for_the_end(
    session: &Session,
    folder: &Folder,
    id: usize,
    stream: &Receiver<StreamEvent>,
) -> Option<TargetEnd> {
    let mut said = false;
    let mut polls_since_end = None;
    loop {
        sleep(POLL_INTERVAL);
        let events = stream.try_recv().ok();
        if events == Some(StreamEvent::Complete) {
            or_exit(session.reopen());
            session.lab.with(|f| f.migrations[id].complete = true);
            or_exit(session.close());
        }
        // The driver first: a sender that ends between the two reads has written its result before.
        let driven = read_driver(folder.dir(), id).ok()?.is_some();
        let m = read_fleet(folder.dir()).ok()?.migrations.get(id)?.clone();
        if m.target_end.is_some() || !driven {
            return m.target_end;
        }
        if m.ready && !said {
            said = true;
            let mut out = std::io::stdout().lock();
            let _ = out.write_all(xl_receive::READY).and_then(|()| out.flush());
        }
        // The stream ended too early. The sender writes the result, unless it was killed as well.
        if events == Some(StreamEvent::End) && m.stage < Stage::Go {
            polls_since_end = Some(0);
        }
        if let Some(polls) = &mut polls_since_end {
            *polls += 1;
            if *polls > 50 {
                return Some(TargetEnd::Exit(1));
            }
        }
    }
}
