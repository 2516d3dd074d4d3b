//! `xl migrate` with real processes on both hosts, and a real transport (ssh) between them.
//!
//! The source's xl changes the model for both hosts, stage by stage. The target's xl waits at the
//! other end of the transport until the model says how it ends, or until the source's xl is gone.

use crate::model::{HandlerCall, Millis};
use crate::processes::real_process::{RealProcess, end_by_signal};
use crate::processes::session::{Session, or_exit, read_fleet};
use crate::processes::{handlers, holds, memory, receiver};
use crate::programs::{Printed, Relaying, xl_protocol, xl_receive, xl_stream};
use crate::{Lab, RealPrograms, Stage};
use rustix::process::Signal;
use std::cell::{Cell, RefCell};
use std::io::{Read, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Child, ChildStdin, Command, ExitStatus, Stdio};
use std::rc::Rc;
use std::sync::mpsc::{Receiver, TryRecvError, channel};
use std::thread;
use std::time::Duration;
use xen_drbd::system::{Flow, StreamStage};

/// The interval between checks of real processes.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// The longest wait for a real process.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The most memory in one record of the stream, in bytes.
const RECORD: usize = 65536;

/// The pages of a full batch.
const BATCH: u64 = 1024;

/// The simulated program that runs in this process.
pub(crate) struct RunningProgram {
    pub session: Rc<Session>,
    pub host: String,
    transport: RefCell<Option<Transport>>,
    /// The simulated time for which real time has already passed.
    paced: Cell<Millis>,
}

/// The child process that carries a migration (ssh).
struct Transport {
    child: Child,
    stdin: Option<ChildStdin>,
    /// The output of the transport. Disconnected when its other end is gone.
    output: Receiver<Vec<u8>>,
    gone: bool,
    /// The next page of the first round.
    page: u64,
}

/// The last stages of the stream, at which migrate2 on the target may stop it.
struct RealRelay<'a> {
    program: &'a RunningProgram,
    lab: &'a Lab,
    id: usize,
}

impl Relaying for RealRelay<'_> {
    fn at_stage(&self, stage: StreamStage) -> Flow {
        if stage == StreamStage::ReceiverReady {
            self.lab.with(|f| f.migrations[self.id].ready = true);
        }
        let mut transport = self.program.transport.borrow_mut();
        let Some(transport) = transport.as_mut() else {
            return Flow::Stop;
        };
        let session = &self.program.session;
        let goes_on = session.unlocked(|| match stage {
            StreamStage::UnknownFormat => true,
            StreamStage::MemoryComplete => {
                transport.write(&xl_stream::tail());
                transport.wait_for(|| {
                    read_fleet(session.dir()).is_ok_and(|f| f.migrations[self.id].complete)
                })
            }
            StreamStage::ReceiverReady => transport.next_output().is_some(),
            StreamStage::PermissionToRun => {
                transport.write(xl_stream::GO);
                true
            }
        });
        if goes_on { Flow::Continue } else { Flow::Stop }
    }
}

impl RunningProgram {
    pub fn new(session: Rc<Session>, host: &str) -> RunningProgram {
        let paced = Cell::new(session.lab.clock());
        RunningProgram {
            session,
            host: host.to_string(),
            transport: RefCell::default(),
            paced,
        }
    }

    /// Takes as much real time as the pace demands, and sends memory through the transport
    /// meanwhile. Returns early if the transport has ended.
    fn pass_real_time(&self, bytes: u64) {
        let pace = self.session.pace();
        let clock = self.session.lab.clock();
        let time = Duration::from_secs_f64(
            (clock - self.paced.replace(clock)) as f64 / 1000.0 * pace.max(0.0),
        );
        let pieces = (time.as_millis() / 20).clamp(1, 1000) as u32;
        for _ in 0..pieces {
            if let Some(transport) = self.transport.borrow_mut().as_mut() {
                transport.send(bytes / u64::from(pieces));
                if transport.has_gone() {
                    return;
                }
            }
            sleep(time / pieces);
        }
    }

    /// Waits until the processes that got SIGTERM have ended, or have ended the transport.
    fn wait_for_stopping(&self, asked: &[RealProcess]) {
        let mut left = TIMEOUT;
        while !left.is_zero() && asked.iter().any(|real| real.lives()) {
            if self
                .transport
                .borrow_mut()
                .as_mut()
                .is_some_and(Transport::has_gone)
            {
                return;
            }
            sleep(POLL_INTERVAL);
            left = left.saturating_sub(POLL_INTERVAL);
        }
    }

    /// Waits for [`Folder::go_on`](crate::processes::Folder::go_on), and notices meanwhile if the
    /// transport ends.
    fn wait_while_held(&self, lab: &Lab, id: usize, stage: Stage) {
        while holds::must_wait(self.session.dir(), stage) {
            self.session.unlocked(|| {
                sleep(5 * POLL_INTERVAL);
                if let Some(transport) = self.transport.borrow_mut().as_mut() {
                    transport.has_gone();
                }
            });
            self.update_ended_transport(lab, id);
        }
    }

    /// Updates the model if the transport has ended.
    fn update_ended_transport(&self, lab: &Lab, id: usize) {
        let mut transport = self.transport.borrow_mut();
        let Some(transport) = transport.as_mut().filter(|t| t.gone) else {
            return;
        };
        let m = lab.with(|f| f.migrations[id].clone());
        let path =
            m.to.as_deref()
                .is_none_or(|to| lab.with(|f| f.ssh_path(&m.from, to)));
        if m.transport_ended || m.target_gone || m.sender_gone || !path {
            return;
        }
        let by_itself = transport
            .ended()
            .is_some_and(|status| status.code().is_some_and(|code| code != 255));
        lab.with(|f| {
            f.log(format!(
                "the transport of {} is gone, {}",
                m.guest,
                if by_itself {
                    "its receiver first"
                } else {
                    "by a signal"
                }
            ));
            let m = &mut f.migrations[id];
            if by_itself {
                m.target_gone = true
            } else {
                m.transport_ended = true
            }
        });
    }
}

impl RealPrograms for RunningProgram {
    fn after_stage(&self, lab: &Lab, guest: &str, stage: Stage) {
        let found = lab.with(|f| {
            f.migrations
                .iter()
                .rposition(|m| m.guest == guest && m.from == self.host && m.is_running())
        });
        let Some(id) = found else { return };
        if let Some(this) = RealProcess::this() {
            self.session.set_driver(id, this);
        }
        let m = lab.with(|f| f.migrations[id].clone());
        if m.transport_ended
            && let Some(transport) = self.transport.borrow_mut().as_mut()
        {
            transport.end();
        }
        let asked = if stage < Stage::Ready {
            self.session.asked_to_stop(&self.host)
        } else {
            Vec::new()
        };
        if m.sender_gone {
            // Without a caller, no real time need pass.
            self.paced.set(lab.clock());
        }
        let content = match stage {
            Stage::Memory(percent) if !m.sender_gone => {
                memory::quarter(self.session.dir(), percent)
            }
            _ => None,
        };
        let bytes = match stage {
            _ if m.sender_gone || content.is_some() => 0,
            Stage::Memory(_) if self.session.pace() > 0.0 => {
                lab.with(|f| {
                    f.host_mut(&m.from)
                        .domain_by_id(m.domid)
                        .map_or(0, |d| d.memory)
                }) * 1024
                    * 1024
                    / 4
            }
            Stage::Memory(_) => 64 * 1024,
            _ => 0,
        };
        self.session.unlocked(|| {
            if let Some(content) = &content
                && let Some(transport) = self.transport.borrow_mut().as_mut()
            {
                transport.send_pages(content);
            }
            self.pass_real_time(bytes);
            self.wait_for_stopping(&asked);
            // Updates `gone`.
            if let Some(transport) = self.transport.borrow_mut().as_mut() {
                transport.has_gone();
            }
        });
        self.wait_while_held(lab, id, stage);
        // Do not wait for time that other programs have let pass.
        self.paced.set(lab.clock());
        self.update_ended_transport(lab, id);
    }

    fn send_round(&self, lab: &Lab, id: usize, offset: u64, bytes: u64) {
        if memory::has_content(self.session.dir()) {
            return;
        }
        self.session.unlocked(|| {
            self.pass_real_time(0);
            if let Some(transport) = self.transport.borrow_mut().as_mut() {
                let end = (offset + bytes) / 4096;
                for first in (offset / 4096..end).step_by(BATCH as usize) {
                    transport.write(&xl_stream::empty_pages(first, BATCH.min(end - first)));
                }
                transport.has_gone();
            }
        });
        self.paced.set(lab.clock());
        self.update_ended_transport(lab, id);
    }

    fn run_handler(&self, call: &HandlerCall) -> i32 {
        let session = &self.session;
        session.unlocked(|| handlers::run(session.dir(), call))
    }

    fn exit_killed(&self, _: &Lab) -> ! {
        or_exit(self.session.close());
        end_by_signal(9)
    }

    #[expect(clippy::disallowed_methods, reason = "xl starts its transport so")]
    fn transport(&self, lab: &Lab, id: usize, command: &str) -> Printed {
        let mut sh = Command::new("/bin/sh");
        sh.arg("-c")
            .arg(command)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let mut child = match sh.spawn() {
            Ok(child) => child,
            Err(why) => return Printed::fail(255, format!("sh: {why}\n")),
        };
        let (to, output) = channel();
        if let Some(mut stdout) = child.stdout.take() {
            thread::spawn(move || {
                let mut buffer = [0; 4096];
                // Until the end of the output, or until the receiver is dropped.
                while let Ok(count @ 1..) = stdout.read(&mut buffer)
                    && to.send(buffer[..count].to_vec()).is_ok()
                {}
            });
        }
        let stdin = child.stdin.take();
        let mut transport = Transport {
            child,
            stdin,
            output,
            gone: false,
            page: 0,
        };
        let mut banner = String::new();
        let joined = self.session.unlocked(|| {
            while !banner.ends_with('\n')
                && let Some(output) = transport.next_output()
            {
                banner += &String::from_utf8_lossy(&output);
            }
            if banner != xl_receive::BANNER {
                return false;
            }
            transport.write(&xl_stream::head(&format!(
                "{}{id}",
                receiver::MIGRATION_MARK
            )));
            transport.wait_for(|| {
                read_fleet(self.session.dir()).is_ok_and(|f| f.migrations[id].receiver.is_some())
            })
        });
        if joined {
            *self.transport.borrow_mut() = Some(transport);
            self.paced.set(lab.clock());
            let relay = RealRelay {
                program: self,
                lab,
                id,
            };
            xl_protocol::play(lab, id, None, Some(&relay));
            transport = match self.transport.borrow_mut().take() {
                Some(transport) => transport,
                None => return Printed::fail(255, ""),
            };
            banner.clear();
        }
        transport.stdin = None;
        let status = self.session.unlocked(|| transport.wait());
        let code = status.and_then(|s| s.code()).unwrap_or(255);
        Printed {
            code,
            out: banner,
            ..Printed::default()
        }
    }

    fn print_line(&self, line: &str) {
        let _ = std::io::stderr().write_all(format!("{line}\n").as_bytes());
    }
}

impl Transport {
    /// The next output. `None` if there is no more.
    fn next_output(&mut self) -> Option<Vec<u8>> {
        let output = self.output.recv_timeout(TIMEOUT).ok();
        self.gone |= output.is_none();
        output
    }

    fn write(&mut self, bytes: &[u8]) {
        if let Some(stdin) = &mut self.stdin {
            // `has_gone` notices a closed pipe.
            let _ = stdin.write_all(bytes);
        }
    }

    /// Waits for a condition. False if the transport has ended or [`TIMEOUT`] has passed.
    fn wait_for(&mut self, is_so: impl Fn() -> bool) -> bool {
        let mut left = TIMEOUT;
        while !is_so() {
            if left.is_zero() || self.has_gone() {
                return false;
            }
            sleep(POLL_INTERVAL);
            left = left.saturating_sub(POLL_INTERVAL);
        }
        true
    }

    /// Sends this many bytes of empty memory in the first round.
    fn send(&mut self, bytes: u64) {
        let mut record = vec![0; RECORD];
        for _ in 0..bytes / RECORD as u64 {
            // It begins like a full batch.
            let head = [BATCH, self.page].map(u64::to_le_bytes).concat();
            record[..head.len()].copy_from_slice(&head);
            self.page += 1;
            if !self.send_pages(&record) {
                return;
            }
        }
    }

    /// False if the transport takes no more.
    fn send_pages(&mut self, pages: &[u8]) -> bool {
        let Some(stdin) = &mut self.stdin else {
            return false;
        };
        pages.chunks(RECORD).all(|body| {
            let header = xl_stream::memory(body.len() as u32);
            stdin.write_all(&header).is_ok() && stdin.write_all(body).is_ok()
        })
    }

    /// Whether the transport has ended.
    fn has_gone(&mut self) -> bool {
        self.gone |= matches!(self.output.try_recv(), Err(TryRecvError::Disconnected));
        self.gone
    }

    fn ended(&mut self) -> Option<ExitStatus> {
        let mut left = TIMEOUT;
        while !left.is_zero() {
            if let Ok(Some(status)) = self.child.try_wait() {
                return Some(status).filter(|s| s.signal().is_none());
            }
            sleep(POLL_INTERVAL);
            left = left.saturating_sub(POLL_INTERVAL);
        }
        None
    }

    fn end(&mut self) {
        if let Ok(None) = self.child.try_wait() {
            let _ = rustix::process::kill_process(
                rustix::process::Pid::from_child(&self.child),
                Signal::TERM,
            );
        }
    }

    fn wait(&mut self) -> Option<ExitStatus> {
        let status = self.ended();
        let _ = self.child.kill();
        let _ = self.child.wait();
        status
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "here real processes wait for each other"
)]
pub(crate) fn sleep(time: Duration) {
    thread::sleep(time);
}
