//! On the source of a migration: copies what the target answers from ssh to `xl migrate`, and takes
//! the receipts out of it.
//!
//! The target's `xl` prints a banner, and then nothing until it reports that it is ready. In
//! between, our receiver there sends *receipts*, each for some bytes of the memory stream that have
//! arrived. `xl` must not see them. They go to the thread that sends the stream, which waits for
//! them.
//!
//! Normally the thread that watches ssh does the copying. But that thread also runs other programs,
//! such as the one that sets the guest's cap, and meanwhile the sending thread copies for itself.
//! Otherwise the stream would stand still, which makes the round longer, and the guest seem busier
//! than it is.

use crate::core::memory_stream::receipts::ReceiptFilter;
use crate::system::memory_stream::read_some;
use crate::system::signals::can_read_now;
use std::fs::File;
use std::io::Write;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The way from ssh back to xl, which both threads use. It holds `None` once it is closed, and xl
/// has seen its end.
#[derive(Clone)]
pub(super) struct ReturnPath(Arc<Mutex<Option<OpenPath>>>);

/// The two ends of a [`ReturnPath`] that is still open.
struct OpenPath {
    from_ssh: File,
    to_xl: File,
    /// How far the answers have come: in the banner, among the receipts, or past them.
    filter: ReceiptFilter,
    /// Takes the receipts to the sending thread. `None`: no more will come.
    receipt_sender: Option<Sender<u64>>,
    /// How many bytes of the stream all receipts so far stand for.
    confirmed: u64,
}

impl ReturnPath {
    /// `receipt_sender` is `None` if the target sends no receipts. Then everything goes to xl.
    pub(super) fn new(from_ssh: File, to_xl: File, receipt_sender: Option<Sender<u64>>) -> Self {
        ReturnPath(Arc::new(Mutex::new(Some(OpenPath {
            from_ssh,
            to_xl,
            filter: ReceiptFilter::Banner,
            receipt_sender,
            confirmed: 0,
        }))))
    }

    /// Copies what ssh has delivered, without waiting for more. Returns how many bytes of the
    /// stream are confirmed so far, or `None` if the path is closed.
    pub(super) fn forward_answers(&self) -> Option<u64> {
        let mut path = self.lock();
        let is_still_open = path.as_mut()?.forward_answers();
        if !is_still_open {
            *path = None;
        }
        Some(path.as_ref()?.confirmed)
    }

    /// Closes the path, unless xl may have heard that the target is ready: then it is too late to
    /// end the stream. Returns whether this call has closed it.
    pub(super) fn close_unless_target_ready(&self) -> bool {
        let given_up = self
            .lock()
            .take_if(|path| path.filter != ReceiptFilter::PastReceipts);
        given_up.is_some()
    }

    pub(super) fn close(&self) {
        self.lock().take();
    }

    fn lock(&self) -> MutexGuard<'_, Option<OpenPath>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl OpenPath {
    /// Copies what is there. False: ssh or xl has closed its end.
    fn forward_answers(&mut self) -> bool {
        let mut buffer = [0; 4096];
        while can_read_now(&self.from_ssh) {
            let Some(bytes) = read_some(&mut self.from_ssh, &mut buffer) else {
                return false;
            };
            // Even without receipts, the filter has to notice that the target is ready.
            let (filtered, newly_confirmed) = self.filter.split(bytes);
            let mut answers = bytes;
            if let Some(sender) = &self.receipt_sender {
                answers = &filtered;
                self.confirmed += newly_confirmed;
                // This is zero if the bytes had no receipt, which the sending thread ignores.
                let _ = sender.send(newly_confirmed);
            }
            if self.filter == ReceiptFilter::PastReceipts {
                self.receipt_sender = None;
            }
            if self.to_xl.write_all(answers).is_err() {
                return false;
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::fd::OwnedFd;
    use std::sync::mpsc::channel;

    /// Whether a stop closes the path after the target has printed this.
    fn is_closed_after(printed: &[u8], receipt_sender: Option<Sender<u64>>) -> bool {
        let (from_ssh, mut ssh) = std::io::pipe().unwrap();
        let (_xl, to_xl) = std::io::pipe().unwrap();
        let (from_ssh, to_xl) = (OwnedFd::from(from_ssh), OwnedFd::from(to_xl));
        let path = ReturnPath::new(from_ssh.into(), to_xl.into(), receipt_sender);
        ssh.write_all(printed).unwrap();
        assert_eq!(path.forward_answers(), Some(0));
        path.close_unless_target_ready()
    }

    #[test]
    fn a_stop_closes_the_path_only_until_the_target_is_ready_with_receipts_or_without() {
        for receipt_sender in [Some(channel().0), None] {
            assert!(is_closed_after(b"banner\n", receipt_sender.clone()));
            assert!(!is_closed_after(b"banner\nready", receipt_sender));
        }
    }
}
