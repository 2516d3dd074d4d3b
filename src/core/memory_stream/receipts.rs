//! Receipts: the target tells the source how much of the memory stream it has passed on to `xl`.
//!
//! ssh buffers 2 MiB, which compressed can be half a gigabyte of empty pages. Without receipts the
//! source would suspend the domU while the target is that far behind. With them, it limits the
//! bytes that are sent but not yet confirmed. That limit is the **window** of this module.
//!
//! Receipts travel on the same channel as the answers of the target's `xl`. That prints a banner of
//! one line, and then nothing until it reports that it is ready. The receipts go in between.

use std::collections::VecDeque;
use std::time::Duration;

/// The byte that is one receipt. What `xl` prints after its banner never begins with it.
pub(crate) const RECEIPT: u8 = 0x06;

/// How many bytes of the stream a receipt stands for.
pub(crate) const BYTES_PER_RECEIPT: u64 = 256 * 1024;

/// How long the link may need to deliver the unconfirmed bytes. This time adds to the guest's
/// pause.
const TIME_IN_FLIGHT: Duration = Duration::from_millis(250);

/// The smallest window. A receipt comes only after [`BYTES_PER_RECEIPT`], and the other half keeps
/// the link busy until it has arrived.
const MIN_IN_FLIGHT: u64 = BYTES_PER_RECEIPT * 3 / 2;

/// The receipts of the last [`TIME_IN_FLIGHT`], each with its time and its bytes.
#[derive(Debug, Default)]
pub(crate) struct RecentReceipts(VecDeque<(Duration, u64)>);

impl RecentReceipts {
    pub(crate) fn add(&mut self, now: Duration, bytes: u64) {
        self.forget_old(now);
        self.0.push_back((now, bytes));
    }

    /// How many bytes may be without a receipt: as many as were confirmed in the last
    /// [`TIME_IN_FLIGHT`].
    pub(crate) fn window(&mut self, now: Duration) -> u64 {
        self.forget_old(now);
        MIN_IN_FLIGHT.max(self.bytes())
    }

    /// How many bytes the link carries in this time, at its speed as of the last `add` or `window`.
    /// The source sizes its read-ahead by that.
    pub(crate) fn bytes_carried_in(&self, time: Duration) -> u64 {
        (self.bytes() as f64 * time.div_duration_f64(TIME_IN_FLIGHT)) as u64
    }

    fn bytes(&self) -> u64 {
        self.0.iter().map(|(_, bytes)| bytes).sum()
    }

    fn forget_old(&mut self, now: Duration) {
        let old = self
            .0
            .partition_point(|(time, _)| *time + TIME_IN_FLIGHT < now);
        self.0.drain(..old);
    }
}

/// Takes the receipts out of what the target answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReceiptFilter {
    /// The banner of `xl` has not ended yet.
    Banner,
    /// The banner has ended, and only receipts have followed it.
    Receipts,
    /// No receipt comes any more.
    PastReceipts,
}

impl ReceiptFilter {
    /// Returns what is for the source's `xl`, and how many bytes of the stream are confirmed.
    pub(crate) fn split(&mut self, bytes: &[u8]) -> (Vec<u8>, u64) {
        let (mut answers, mut confirmed) = (Vec::new(), 0);
        for &byte in bytes {
            match (*self, byte) {
                (ReceiptFilter::Receipts, RECEIPT) => {
                    confirmed += BYTES_PER_RECEIPT;
                    continue;
                }
                (ReceiptFilter::Receipts, _) => *self = ReceiptFilter::PastReceipts,
                (ReceiptFilter::Banner, b'\n') => *self = ReceiptFilter::Receipts,
                _ => {}
            }
            answers.push(byte);
        }
        (answers, confirmed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_window_is_what_the_link_carries_in_a_quarter_of_a_second() {
        let window = |receipts_a_second: u32| {
            let (mut recent, step) = (RecentReceipts::default(), Duration::from_secs(1));
            for n in 0..=3 * receipts_a_second {
                recent.add(step * n / receipts_a_second, BYTES_PER_RECEIPT);
            }
            recent.window(3 * step)
        };
        assert_eq!(window(1), MIN_IN_FLIGHT);
        assert_eq!(window(40), 11 * BYTES_PER_RECEIPT);
        assert_eq!(window(400), 101 * BYTES_PER_RECEIPT);
    }

    #[test]
    fn only_what_stands_between_banner_and_ready_is_a_receipt() {
        // The status byte of xl's report can be anything.
        let heard = b"ban\x06ner\n\x06\x06\x06ready\0\nreport\0\x06";
        for piece in 1..=heard.len() {
            let mut filter = ReceiptFilter::Banner;
            let (mut answers, mut confirmed) = (Vec::new(), 0);
            for bytes in heard.chunks(piece) {
                let (more, count) = filter.split(bytes);
                answers.extend(more);
                confirmed += count;
            }
            assert_eq!(answers, b"ban\x06ner\nready\0\nreport\0\x06");
            assert_eq!(confirmed, 3 * BYTES_PER_RECEIPT);
        }
    }
}
