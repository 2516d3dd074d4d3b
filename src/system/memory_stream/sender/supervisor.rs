//! The thread that passes the target's answers on to xl, calls the follower, and ends ssh if the
//! migration is stopped.
//!
//! When the target's xl has received the whole domU, it answers that it is *ready*. That is the
//! point of no return: if the transport fails before it, the xl here resumes the guest, and after
//! it, it does not. So a stop first closes the [`ReturnPath`], to keep that answer from xl. If xl
//! may have heard it already, the path stays open.

use crate::system::memory_stream::events::Listener;
use crate::system::memory_stream::return_path::ReturnPath;
use crate::system::real::{RealSystem, steady_now};
use crate::system::{Call, CallError, Flow, System, process};
use rustix::process::{Pid, Signal};
use std::os::fd::{AsFd, OwnedFd};
use std::process::{Child, ExitStatus};

/// Passes the answers on to xl until ssh has ended.
///
/// It ends ssh when a signal asks this process to stop, or when the follower gives up before the
/// target is ready: first with SIGTERM, and later with SIGKILL.
///
/// `from_ssh` is a duplicate of the pipe that `return_path` reads. It is only polled here.
pub(super) fn supervise(
    real: &RealSystem,
    ssh: &Call,
    child: &mut Child,
    return_path: &ReturnPath,
    from_ssh: OwnedFd,
    mut listener: Listener<'_>,
) -> Result<ExitStatus, CallError> {
    let exit_fd = process::exit_fd(child);
    let longest_wait = match exit_fd {
        Some(_) => real.timeouts.tick,
        // Linux before 5.3 has no such descriptor, so the end of ssh has to be polled for.
        None => process::POLL_INTERVAL,
    };
    // `None` once the return path is closed.
    let mut from_ssh = Some(from_ssh);
    let mut kill_at = None;
    loop {
        // The exit status is read before the answers are copied, so that ssh's last answer is not
        // lost.
        let status = process::exit_status(ssh, child)?;
        // After a signal ssh is about to be ended, so xl must not hear "ready" from it any more.
        if real.is_stop_requested() {
            return_path.close_unless_target_ready();
        }
        // This also tells how many bytes the receipts confirm so far. `None`: the path is closed.
        let confirmed = return_path.forward_answers();
        let is_path_closed = confirmed.is_none();
        if let Some(status) = status {
            return Ok(status);
        }
        let follower_wants_stop = confirmed.is_some_and(|it| listener.follow(it) == Flow::Stop);
        // The follower gets its way only if it is not too late to close the path.
        let is_given_up = follower_wants_stop && return_path.close_unless_target_ready();
        if is_path_closed || is_given_up {
            from_ssh = None;
        }

        if (is_given_up || real.is_stop_requested()) && kill_at.is_none() {
            let _ = rustix::process::kill_process(Pid::from_child(child), Signal::TERM);
            kill_at = Some(steady_now() + real.timeouts.after_sigterm);
        }
        if kill_at.is_some_and(|time| steady_now() >= time) {
            let _ = child.kill();
        }

        // Wait for an answer, the end of ssh, an event for the follower, a signal, or a tick.
        // Once the path is closed, the follower is no longer called. Its events would stay unread,
        // and end each wait at once.
        let follower_wakeup = from_ssh.as_ref().and(listener.wakeup());
        let of_ssh = from_ssh.iter().chain(&exit_fd).map(AsFd::as_fd);
        let at_most = longest_wait.min(listener.interval());
        real.signals
            .wait_for(of_ssh.chain(follower_wakeup), at_most);
    }
}
