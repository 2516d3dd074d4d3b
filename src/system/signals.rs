//! Catches signals, and lets a thread wait so that a signal wakes it.
//!
//! SIGINT and SIGTERM set the flag `stop`, and SIGHUP the flag `reload`. Each also writes a byte to
//! a socket, which ends the wait of the thread that polls it.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use signal_hook::SigId;
use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};
use signal_hook::{flag, low_level};
use std::io::Read;
use std::iter;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// Catches signals until it is dropped.
pub(crate) struct Signals {
    /// SIGINT or SIGTERM was received.
    stop: Arc<AtomicBool>,
    /// SIGHUP was received.
    reload: Arc<AtomicBool>,
    /// The socket that a signal makes readable. `None`: this process had no file descriptors left,
    /// and no wait then lasts longer than [`LONGEST_PAUSE`].
    wakeup: Option<UnixStream>,
    registered: Vec<SigId>,
    /// The caller had SIGHUP ignored, as `nohup` does.
    is_nohup: bool,
}

/// The longest wait when there is no wakeup socket, or poll(2) fails.
const LONGEST_PAUSE: Duration = Duration::from_millis(100);

impl Signals {
    pub(crate) fn new() -> Signals {
        let is_nohup = is_ignored(SIGHUP);
        let (stop, reload) = (Arc::default(), Arc::default());
        let pair = UnixStream::pair().and_then(|(wakeup, sender)| {
            wakeup.set_nonblocking(true)?;
            Ok((wakeup, sender))
        });
        let (wakeup, sender) = pair.ok().unzip();
        let mut registered = Vec::new();
        for (signal, flag) in [(SIGINT, &stop), (SIGTERM, &stop), (SIGHUP, &reload)] {
            // The flag is registered first, so it is set before the wait ends. Registering fails
            // only for signals that cannot be caught, so `extend` keeps the id and drops any error.
            registered.extend(flag::register(signal, Arc::clone(flag)));
            if let Some(sender) = sender.as_ref().and_then(|sender| sender.try_clone().ok()) {
                registered.extend(low_level::pipe::register(signal, sender));
            }
        }
        Signals {
            stop,
            reload,
            wakeup,
            registered,
            is_nohup,
        }
    }

    pub(crate) fn is_stop_requested(&self) -> bool {
        self.stop.load(Ordering::SeqCst)
    }

    /// Whether SIGHUP was received since the last call.
    pub(crate) fn take_reload_request(&self) -> bool {
        self.reload.swap(false, Ordering::SeqCst)
    }

    /// Whether SIGHUP was received, and would have ended a program that does not catch it. This is
    /// for a command to which it means a closed terminal, and not a request to reload.
    pub(crate) fn is_hung_up(&self) -> bool {
        !self.is_nohup && self.reload.load(Ordering::SeqCst)
    }

    /// Whether any of the signals was received. This does not reset the flag of SIGHUP.
    pub(crate) fn has_received_any(&self) -> bool {
        self.is_stop_requested() || self.reload.load(Ordering::SeqCst)
    }

    /// Waits until one of `fds` can be read or is closed, a signal arrives, or the time is over.
    /// Callers must check the flags first. An earlier signal may not end this wait, because another
    /// wait may have discarded its byte already.
    pub(crate) fn wait_for<'a>(
        &'a self,
        fds: impl Iterator<Item = BorrowedFd<'a>>,
        at_most: Duration,
    ) {
        let at_most = match self.wakeup {
            Some(_) => at_most,
            None => at_most.min(LONGEST_PAUSE),
        };
        match is_readable(fds.chain(self.wakeup.iter().map(AsFd::as_fd)), at_most) {
            Ok(_) | Err(Errno::INTR) => {}
            // Out of memory, perhaps. Callers wait in loops, which must not become busy.
            Err(_) => thread::park_timeout(at_most.min(LONGEST_PAUSE)),
        }
        // Discard the bytes that signals have written, so that they do not end the next wait.
        if let Some(mut wakeup) = self.wakeup.as_ref() {
            let _ = wakeup.read(&mut [0; 64]);
        }
    }

    /// Waits until a signal arrives, or the time is over.
    pub(crate) fn wait(&self, time: Duration) {
        self.wait_for(iter::empty(), time);
    }

    /// Sets the flag of SIGTERM.
    pub(crate) fn request_stop(&self) {
        self.stop.store(true, Ordering::SeqCst);
    }
}

impl Drop for Signals {
    fn drop(&mut self) {
        for id in self.registered.drain(..) {
            low_level::unregister(id);
        }
    }
}

/// Whether this process ignores a signal. That is read from proc_pid_status(5), because
/// sigaction(2) needs `unsafe`.
fn is_ignored(signal: i32) -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    status
        .lines()
        .find_map(|line| line.strip_prefix("SigIgn:"))
        .and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| mask & (1 << (signal - 1)) != 0)
}

/// Whether one of `fds` can be read or is closed, now or within this time.
pub(crate) fn is_readable<'a>(
    fds: impl Iterator<Item = BorrowedFd<'a>>,
    at_most: Duration,
) -> Result<bool, Errno> {
    let mut fds: Vec<PollFd<'_>> = fds
        .map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN))
        .collect();
    // A time that is too large for the kernel is no limit.
    let timeout = Timespec::try_from(at_most).ok();
    Ok(poll(&mut fds, timeout.as_ref())? > 0)
}

/// Whether reading would not block.
pub(crate) fn can_read_now(fd: impl AsFd) -> bool {
    is_readable(iter::once(fd.as_fd()), Duration::ZERO) == Ok(true)
}
