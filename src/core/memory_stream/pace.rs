//! Decides for each piece of the memory stream when it may go.
//!
//! In a live migration, the source reads the stream from `xl`, which writes the pages in
//! **batches**, and sends it to the target. The target confirms with **receipts** how much it has
//! passed on to its own `xl`. Three limits apply on the source:
//!
//! * [`window`]: how much may be sent and not yet confirmed.
//! * [`read_ahead`]: how much may wait in the **queue**, read from `xl` and not yet sent.
//! * [`book_link`]: the bandwidth limit, which all migrations of a host share.
//!
//! Whatever is queued or on its way when the domU is suspended makes its pause longer.

use crate::core::memory_stream::options::Rate;
use crate::core::memory_stream::receipts::RecentReceipts;
use crate::core::memory_stream::stream::{CopyRound, StreamParser};
use std::time::Duration;

const MIB: u64 = 1024 * 1024;

/// How many bytes of the stream may be without a receipt before the source waits.
///
/// Once a certain amount is sent, [`silence_limit_in_force`](crate::system::silence_limit_in_force) concludes
/// that the target has begun to read. So this limit and the pipe to the target's `xl` must together
/// hold less than that amount.
pub(crate) const MAX_IN_FLIGHT: u64 = 6 * MIB;

/// Like [`MAX_IN_FLIGHT`], during the first copy of the memory. It is larger because a run of
/// empty pages takes no time on the link. The link would be idle if the source had to wait for
/// receipts before it reaches the pages behind them.
const MAX_IN_FLIGHT_FIRST_ROUND: u64 = 24 * MIB;

/// How many bytes of the stream may be without a receipt. What is on its way when the domU is
/// suspended adds to its pause, so the later rounds have less. `confirmed` is the number of bytes
/// with a receipt so far. The larger window applies only once that shows that the target reads.
pub(crate) fn window(round: CopyRound, confirmed: u64) -> u64 {
    // So much does not fit into the pipe to the target's `xl`.
    let is_target_reading = confirmed >= MAX_IN_FLIGHT;
    match round {
        CopyRound::Pages { number: 1, .. } if is_target_reading => MAX_IN_FLIGHT_FIRST_ROUND,
        _ => MAX_IN_FLIGHT,
    }
}

/// The most bytes that wait in the queue at either end: one batch of `xl`.
pub(crate) const MAX_QUEUED_BYTES: usize = 4 * MIB as usize;

/// How long the queue has to keep the link busy: longer than `xl` takes to map a batch.
const TIME_QUEUED: Duration = Duration::from_millis(20);

/// How many bytes the source may take from `xl` before it can send them: as many as keep the link
/// busy while `xl` maps its next batch. On a slow link that is next to nothing.
pub(crate) fn read_ahead(recent: &RecentReceipts) -> usize {
    recent
        .bytes_carried_in(TIME_QUEUED)
        .min(MAX_QUEUED_BYTES as u64) as usize
}

/// Whether the source may read ahead at this point of the stream.
///
/// The domU is suspended when `xl` has written a round, and what waits then adds to its pause. So
/// the queue runs empty in the last batch of each round, while `xl` still has to write the rest.
pub(crate) fn may_read_ahead(stream: &StreamParser) -> bool {
    // The number is 0 before the first page, and in a stream of an unknown format.
    let has_pages = matches!(stream.round(), CopyRound::Pages { number: 1.., .. });
    // The rest of a round is known only once its last batch has begun.
    let is_end_of_round_near = stream.rest_of_round().is_some();
    has_pages && !is_end_of_round_near
}

/// Up to this size, the second round is sent at full speed.
const SMALL_ROUND_BYTES: u64 = 16 * MIB;

/// Whether the bandwidth limit holds at this point of the copy.
///
/// Xen copies the memory, then up to four times what has changed meanwhile, then suspends the domU
/// and copies the rest (`xg_sr_save.c`). The stream does not say which round is the last, and the
/// slower one round is, the more is left for the next. So the limit holds for the two rounds that
/// have the bulk, and the others run at full speed to keep the pause short.
pub(crate) fn is_bandwidth_limited(round: CopyRound) -> bool {
    match round {
        // The first round and what comes before it, or all of a stream of an unknown format.
        CopyRound::Pages { number: ..=1, .. } => true,
        // For an idle domU the second round is small, and can be the last. So it is limited only
        // once it has turned out to be large.
        CopyRound::Pages { number: 2, bytes } => bytes > SMALL_ROUND_BYTES,
        CopyRound::Pages { .. } | CopyRound::AllPagesSent => false,
    }
}

/// How long unused time on the link is saved up, which makes up for sleeps that end late.
const BURST: Duration = Duration::from_millis(20);

/// How far ahead the link can be booked by all migrations of a host. A booking that ends later was
/// made before a reboot, and is ignored.
const LONGEST_BOOKING: Duration = Duration::from_secs(100);

/// Books the link for so many bytes. `booked` is the time until which all migrations of this host
/// have booked it; returns the new one, until which the caller waits. The times are those of the
/// monotonic clock that all processes share.
pub(crate) fn book_link(booked: Duration, now: Duration, bytes: usize, rate: Rate) -> Duration {
    let begin = if booked > now + LONGEST_BOOKING {
        now
    } else {
        booked.max(now.saturating_sub(BURST))
    };
    begin + rate.time_for(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_round_to_a_target_that_reads_has_the_large_window() {
        let round = |number| CopyRound::Pages { number, bytes: 0 };
        assert!(window(round(1), 100 * MIB) > window(round(2), 100 * MIB));
        assert_eq!(window(round(1), MIB), MAX_IN_FLIGHT);
        assert_eq!(window(CopyRound::AllPagesSent, 100 * MIB), MAX_IN_FLIGHT);
    }

    #[test]
    fn the_slower_the_link_the_less_is_read_ahead() {
        let at = |mib_a_second: u64| {
            let mut recent = RecentReceipts::default();
            recent.add(Duration::ZERO, mib_a_second * MIB / 4);
            read_ahead(&recent)
        };
        assert_eq!([at(0), at(1), at(50)], [0, 20_971, 1 << 20]);
        assert_eq!(at(1000), MAX_QUEUED_BYTES);
    }

    #[test]
    fn no_round_that_can_be_the_last_is_limited() {
        let limited = |number, bytes| is_bandwidth_limited(CopyRound::Pages { number, bytes });
        assert!(limited(0, 0) && limited(1, 0) && limited(2, 17 * MIB));
        assert!(!limited(2, MIB) && !limited(3, 900 * MIB) && !limited(6, 900 * MIB));
        assert!(!is_bandwidth_limited(CopyRound::AllPagesSent));
    }

    #[test]
    fn migrations_that_book_in_turns_share_the_rate() {
        let rate: Rate = "10M".parse().unwrap();
        let begin = Duration::from_secs(500);
        let (mut booked, mut clocks, mut sent) = (Duration::ZERO, [begin; 3], [0; 3]);
        while booked < begin + Duration::from_secs(30) {
            let next = (0..3).min_by_key(|n| clocks[*n]).unwrap();
            booked = book_link(booked, clocks[next], 65536, rate);
            clocks[next] = clocks[next].max(booked);
            sent[next] += 65536;
        }
        assert_eq!(sent.map(|bytes: u64| (bytes + MIB / 2) / MIB), [100; 3]);
    }

    #[test]
    fn a_booking_from_before_a_reboot_is_ignored() {
        let (now, rate) = (Duration::from_secs(5), "1M".parse().unwrap());
        let until = book_link(Duration::from_secs(90_000), now, 1 << 20, rate);
        assert_eq!(until, Duration::from_secs(6));
    }
}
