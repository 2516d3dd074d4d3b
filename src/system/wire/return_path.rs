//! The answers of the target, from ssh to xl, and the receipts among them.
//!
//! The thread that watches ssh copies them. It also runs the programs of the follower, and
//! meanwhile the sending thread fetches its receipts itself. A stream that stood still would make
//! the round longer, and the guest seem busier than it is.

use crate::core::wire::receipts::ReceiptFilter;
use crate::system::signals::is_readable;
use crate::system::wire::read_some;
use std::fs::File;
use std::io::Write;
use std::iter;
use std::os::fd::AsFd;
use std::sync::mpsc::Sender;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// The way from ssh back to xl, which both threads use. It holds `None` once it is closed, and xl
/// has seen its end.
#[derive(Clone)]
pub(super) struct ReturnPath(Arc<Mutex<Option<OpenPath>>>);

/// The two ends of a [`ReturnPath`] that is still open.
struct OpenPath {
    from: File,
    to: File,
    filter: ReceiptFilter,
    /// Takes the receipts to the sending thread. `None`: no more will come.
    receipt_sender: Option<Sender<u64>>,
    confirmed: u64,
}

impl ReturnPath {
    pub(super) fn new(from: File, to: File, confirm: Option<Sender<u64>>) -> ReturnPath {
        ReturnPath(Arc::new(Mutex::new(Some(OpenPath {
            from,
            to,
            filter: ReceiptFilter::Banner,
            receipt_sender: confirm,
            confirmed: 0,
        }))))
    }

    /// Copies what is there. Returns the bytes of all receipts so far, or `None` if it is closed.
    pub(super) fn forward_answers(&self) -> Option<u64> {
        let mut path = self.lock();
        path.take_if(|path| !path.forward_answers());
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
        while is_readable(iter::once(self.from.as_fd()), Duration::ZERO) == Ok(true) {
            let Some(bytes) = read_some(&mut self.from, &mut buffer) else {
                return false;
            };
            let (answers, confirmed) = match &self.receipt_sender {
                Some(_) => self.filter.split(bytes),
                None => (bytes.to_vec(), 0),
            };
            self.confirmed += confirmed;
            if let Some(confirm) = &self.receipt_sender {
                let _ = confirm.send(confirmed);
            }
            if self.filter == ReceiptFilter::PastReceipts {
                self.receipt_sender = None;
            }
            if self.to.write_all(&answers).is_err() {
                return false;
            }
        }
        true
    }
}
