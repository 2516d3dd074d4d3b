//! Receipts: the target tells the source how much of the memory stream it has passed on to `xl`.
//!
//! ssh's window holds 2 MiB, which can be half a gigabyte of empty pages. Without receipts the
//! source would suspend the domU while the target is that far behind.
//!
//! They travel with the answers of `xl`, which is silent between its banner, one line, and the word
//! that it is ready.

/// One receipt. The answer that follows the banner never begins with it.
pub(crate) const RECEIPT: u8 = 0x06;

/// How many bytes of the stream a receipt stands for.
pub(crate) const PER_RECEIPT: u64 = 256 * 1024;

/// Takes the receipts out of what the target answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ReceiptFilter {
    Banner,
    Receipts,
    /// No receipt comes any more.
    Over,
}

impl ReceiptFilter {
    /// Returns what is for `xl`, and how many bytes of the stream are confirmed.
    pub(crate) fn split(&mut self, bytes: &[u8]) -> (Vec<u8>, u64) {
        let (mut answers, mut confirmed) = (Vec::new(), 0);
        for &byte in bytes {
            match (*self, byte) {
                (ReceiptFilter::Receipts, RECEIPT) => {
                    confirmed += PER_RECEIPT;
                    continue;
                }
                (ReceiptFilter::Receipts, _) => *self = ReceiptFilter::Over,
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
            assert_eq!(confirmed, 3 * PER_RECEIPT);
        }
    }
}
