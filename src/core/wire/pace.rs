//! Decides for each piece of the memory stream whether it is compressed, and when it may go.

use crate::core::migration::stream::CopyRound;
use crate::core::wire::options::{Compression, Rate};
use std::time::Duration;

const MIB: u64 = 1024 * 1024;

/// The source waits while so many bytes of the stream have no receipt. With the pipe to the
/// target's `xl` that is less than [`limit_of_silence`](crate::system::limit_of_silence) takes for
/// the size of all buffers.
pub(crate) const MOST_IN_FLIGHT: u64 = 6 * MIB;

/// The same during the first copy of the memory. A run of empty pages takes no time on the link,
/// which would be idle if the source had to wait before it reaches the pages behind them.
const MOST_IN_FIRST_ROUND: u64 = 24 * MIB;

/// How many bytes of the stream may be without a receipt. What is on its way when the domU is
/// suspended adds to its pause, so the later rounds have less.
pub(crate) fn window(round: CopyRound, confirmed: u64) -> u64 {
    let is_target_reading = confirmed >= MOST_IN_FLIGHT;
    match round {
        CopyRound::Pages { number: 1, .. } if is_target_reading => MOST_IN_FIRST_ROUND,
        _ => MOST_IN_FLIGHT,
    }
}

/// With so many bytes on their way, the link has work for longer than it takes to compress a piece.
/// A slow link fills ssh's window of 2 MiB and the pipe before it. A fast one, where ssh itself is
/// the limit and needs the processors, stays below.
const BUSY_LINK: u64 = 2 * MIB;

/// The most pieces that are not tried after some that did not get shorter.
const MOST_SKIPPED: u32 = 16;

/// Spares the processor the attempts to compress memory that is encrypted or compressed already.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    failures: u32,
    to_skip: u32,
}

impl Backoff {
    pub(crate) fn should_try(&mut self, piece: &[u8]) -> bool {
        let is_due = self.to_skip == 0;
        self.to_skip = self.to_skip.saturating_sub(1);
        is_due || is_mostly_empty(piece)
    }

    /// Takes the lengths of a piece before and after an attempt.
    pub(crate) fn note(&mut self, before: usize, after: usize) {
        self.failures = if after < before {
            0
        } else {
            self.failures.saturating_add(1)
        };
        self.to_skip = (self.failures / 2).min(MOST_SKIPPED);
    }
}

/// How far the source is ahead of the link.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Backlog {
    /// Bytes of the stream without a receipt.
    pub in_flight: u64,
    /// The last piece had to wait for the bandwidth limit.
    pub was_held_back: bool,
}

/// Compresses in time that would otherwise be spent waiting for the link. So a slow link gets
/// everything compressed, a fast one little, and one in between as much as the processor manages.
pub(crate) fn should_compress(mode: Compression, backlog: Backlog, piece: &[u8]) -> bool {
    match mode {
        Compression::Always => true,
        Compression::Never => false,
        Compression::Auto => {
            backlog.in_flight >= BUSY_LINK || backlog.was_held_back || is_mostly_empty(piece)
        }
    }
}

/// Empty pages take less time to compress than to encrypt. A sample tells.
fn is_mostly_empty(piece: &[u8]) -> bool {
    // A prime, so that it does not always meet the same field of a table.
    let sample = piece.iter().step_by(509);
    let size = sample.len();
    sample.filter(|byte| **byte != 0).count() <= size / 16
}

/// Whether the bandwidth limit holds at this point of the copy.
///
/// Xen copies the memory, then up to four times what has changed meanwhile, then suspends the domU
/// and copies the rest (`xg_sr_save.c`). The stream does not say which round is the last, and the
/// slower one round is, the more is left for the next. So the limit holds for the two rounds that
/// have the bulk, and the others run at full speed to keep the pause short.
pub(crate) fn is_limited(round: CopyRound) -> bool {
    match round {
        CopyRound::Pages { number: ..=1, .. } => true,
        // For an idle domU this one is small, and can be the last.
        CopyRound::Pages { number: 2, bytes } => bytes > 16 * MIB,
        CopyRound::Pages { .. } | CopyRound::Over => false,
    }
}

/// Unused time counts for this long, which makes up for sleeps that end late.
const BURST: Duration = Duration::from_millis(20);

/// More than all migrations of a host can have booked. A later time is from before a reboot.
const LONGEST_BOOKING: Duration = Duration::from_secs(100);

/// Books the link for so many bytes. `booked` is the time until which all migrations of this host
/// have booked it; returns the new one, until which the caller waits.
pub(crate) fn book(booked: Duration, now: Duration, bytes: usize, rate: Rate) -> Duration {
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
    use std::collections::VecDeque;

    const PIECE: u64 = 128 * 1024;

    /// Sends 400 MiB that compress to a half over a model of a link. Speeds are in MiB/s. Returns
    /// the seconds that it takes, and the share of pieces that were compressed.
    fn copy(mode: Compression, link: f64, compressor: f64) -> (f64, f64) {
        let (pieces, size) = (3200, PIECE as f64 / MIB as f64);
        let (mut now, mut link_is_free, mut compressed) = (0.0_f64, 0.0_f64, 0);
        let mut arrivals = VecDeque::new();
        for _ in 0..pieces {
            if arrivals.len() as u64 * PIECE >= MOST_IN_FLIGHT {
                now = now.max(arrivals[0]);
            }
            arrivals.retain(|arrival| *arrival > now);
            let backlog = Backlog {
                in_flight: arrivals.len() as u64 * PIECE,
                was_held_back: false,
            };
            let mut on_wire = size;
            if should_compress(mode, backlog, b"data") {
                now += size / compressor;
                on_wire /= 2.0;
                compressed += 1;
            }
            link_is_free = link_is_free.max(now) + on_wire / link;
            arrivals.push_back(link_is_free);
        }
        (link_is_free, f64::from(compressed) / f64::from(pieces))
    }

    #[test]
    fn it_is_as_fast_as_the_better_fixed_choice_on_any_link() {
        // The link includes ssh, and no processor encrypts ten times as fast as it compresses.
        for compressor in [50.0, 200.0, 550.0] {
            for link in [1.0, 10.0, 112.0, 300.0, 10.0 * compressor] {
                let time = |mode| copy(mode, link, compressor).0;
                let best = time(Compression::Always).min(time(Compression::Never));
                let ours = time(Compression::Auto);
                assert!(ours < best * 1.02, "{link} {compressor}: {ours} {best}");
            }
        }
    }

    #[test]
    fn a_slow_link_gets_nearly_all_compressed_and_a_fast_one_little() {
        assert!(copy(Compression::Auto, 112.0, 550.0).1 > 0.99);
        assert!(copy(Compression::Auto, 5500.0, 550.0).1 < 0.1);
    }

    #[test]
    fn with_an_idle_link_only_empty_pages_and_a_limit_are_reasons() {
        let compresses = |mode, was_held_back, piece: &[u8]| {
            let backlog = Backlog {
                in_flight: 0,
                was_held_back,
            };
            should_compress(mode, backlog, piece)
        };
        let (empty, full) = ([0; 65536], [1; 65536]);
        assert!(compresses(Compression::Auto, false, &empty));
        assert!(compresses(Compression::Auto, true, &full));
        assert!(!compresses(Compression::Auto, false, &full));
        assert!(compresses(Compression::Always, false, &full));
        assert!(!compresses(Compression::Never, true, &empty));
    }

    #[test]
    fn noise_is_seldom_tried_and_what_follows_it_soon() {
        let (mut backoff, mut attempts) = (Backoff::default(), 0);
        for _ in 0..1000 {
            if backoff.should_try(b"data") {
                backoff.note(100, 116);
                attempts += 1;
            }
        }
        assert!((50..100).contains(&attempts), "{attempts}");
        assert!(backoff.should_try(&[0; 4096]));
        assert!((0..=MOST_SKIPPED).any(|_| backoff.should_try(b"data")));
        backoff.note(100, 50);
        assert!(backoff.should_try(b"data"));
    }

    #[test]
    fn only_the_first_round_to_a_target_that_reads_has_the_large_window() {
        let round = |number| CopyRound::Pages { number, bytes: 0 };
        assert!(window(round(1), 100 * MIB) > window(round(2), 100 * MIB));
        assert_eq!(window(round(1), MIB), MOST_IN_FLIGHT);
        assert_eq!(window(CopyRound::Over, 100 * MIB), MOST_IN_FLIGHT);
    }

    #[test]
    fn no_round_that_can_be_the_last_is_limited() {
        let limited = |number, bytes| is_limited(CopyRound::Pages { number, bytes });
        assert!(limited(0, 0) && limited(1, 0) && limited(2, 17 * MIB));
        assert!(!limited(2, MIB) && !limited(3, 900 * MIB) && !limited(6, 900 * MIB));
        assert!(!is_limited(CopyRound::Over));
    }

    #[test]
    fn migrations_that_book_in_turns_share_the_rate() {
        let rate: Rate = "10M".parse().unwrap();
        let begin = Duration::from_secs(500);
        let (mut booked, mut clocks, mut sent) = (Duration::ZERO, [begin; 3], [0; 3]);
        while booked < begin + Duration::from_secs(30) {
            let next = (0..3).min_by_key(|n| clocks[*n]).unwrap();
            booked = book(booked, clocks[next], 65536, rate);
            clocks[next] = clocks[next].max(booked);
            sent[next] += 65536;
        }
        assert_eq!(sent.map(|bytes: u64| (bytes + MIB / 2) / MIB), [100; 3]);
    }

    #[test]
    fn a_booking_from_before_a_reboot_is_ignored() {
        let (now, rate) = (Duration::from_secs(5), "1M".parse().unwrap());
        let until = book(Duration::from_secs(90_000), now, 1 << 20, rate);
        assert_eq!(until, Duration::from_secs(6));
    }
}
