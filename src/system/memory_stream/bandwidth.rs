//! Makes the migrations of this host that have the same bandwidth limit share that limit.
//!
//! For each piece that it sends, a migration *books* the link for the time that the piece takes at
//! the limit, after all earlier bookings, and sleeps until its booking ends. The migrations share
//! one file, which holds the time until which the link is booked. A migration that waits for its
//! target books nothing, so the others get its share. Each limit has its own file, because
//! otherwise the lowest limit would hold for all.

use crate::core::memory_stream::options::Rate;
use crate::core::memory_stream::pace;
use crate::system::files::FileInFolder;
use crate::system::real::RealSystem;
use fs2::FileExt as _;
use rustix::fs::OFlags;
use rustix::time::{ClockId, clock_gettime};
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::Duration;

fn path(rate: Rate) -> String {
    format!("/run/xen-migrate/bandwidth-{rate}")
}

/// One migration's part in a bandwidth limit.
pub(super) struct Bandwidth {
    rate: Rate,
    /// The file with the bookings. `None`: it cannot be opened, and this migration keeps the limit
    /// on its own.
    bookings_file: Option<File>,
    /// The time of [`host_clock`] until which the link is booked, as far as this migration knows.
    booked_until: Duration,
}

impl Bandwidth {
    pub(super) fn new(real: &RealSystem, rate: Rate) -> Bandwidth {
        let opened = FileInFolder::creating_folder(real, Path::new(&path(rate)))
            .and_then(|file| file.open(OFlags::RDWR | OFlags::CREATE));
        Bandwidth {
            rate,
            bookings_file: opened.ok(),
            booked_until: Duration::ZERO,
        }
    }

    /// Waits for as long as these bytes take at the limit. Returns whether it had to wait.
    #[expect(clippy::disallowed_methods, reason = "this thread only sends")]
    pub(super) fn throttle(&mut self, bytes: usize) -> bool {
        let wait = self.book(bytes, host_clock());
        std::thread::sleep(wait);
        !wait.is_zero()
    }

    /// Books the link for these bytes, and returns how long to wait.
    fn book(&mut self, bytes: usize, now: Duration) -> Duration {
        // Never wait for the lock: its holder may be a stopped process. Without the lock, only this
        // migration's own bookings count.
        let file = self.bookings_file.as_ref();
        let locked_file = file.filter(|file| file.try_lock_exclusive().is_ok());
        let booked_by_all = locked_file.and_then(|file| read_time(file).ok());
        let booked = self.booked_until.max(booked_by_all.unwrap_or_default());
        self.booked_until = pace::book_link(booked, now, bytes, self.rate);
        if let Some(file) = locked_file {
            let _ = file.write_all_at(&(self.booked_until.as_nanos() as u64).to_le_bytes(), 0);
            let _ = fs2::FileExt::unlock(file);
        }
        self.booked_until.saturating_sub(now)
    }
}

fn read_time(file: &File) -> io::Result<Duration> {
    let mut nanoseconds = [0; 8];
    file.read_exact_at(&mut nanoseconds, 0)?;
    Ok(Duration::from_nanos(u64::from_le_bytes(nanoseconds)))
}

/// The monotonic clock of the host. An `Instant` would not do: it cannot be written to a file.
fn host_clock() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// How many seconds each of two migrations waits for a MiB at 1 MiB/s, one after the other.
    fn waits(root: &Path) -> [f64; 4] {
        let real = RealSystem::new(Some(root.to_path_buf()));
        let mut both = [(); 2].map(|()| Bandwidth::new(&real, "1M".parse().unwrap()));
        let now = Duration::from_secs(1000);
        [0, 1, 0, 1].map(|n| both[n].book(1 << 20, now).as_secs_f64().round())
    }

    #[test]
    fn two_migrations_share_the_limit() {
        let root = tempfile::tempdir().unwrap();
        assert_eq!(waits(root.path()), [1.0, 2.0, 3.0, 4.0]);
    }

    #[test]
    fn a_low_limit_does_not_slow_a_migration_with_a_higher_one() {
        let root = tempfile::tempdir().unwrap();
        let real = RealSystem::new(Some(root.path().to_path_buf()));
        let now = Duration::from_secs(1000);
        let waits = ["1M", "50M"].map(|rate| {
            let mut bandwidth = Bandwidth::new(&real, rate.parse().unwrap());
            bandwidth.book(50 << 20, now).as_secs_f64().round()
        });
        assert_eq!(waits, [50.0, 1.0]);
    }

    #[test]
    fn a_planted_link_is_not_followed_and_each_keeps_the_limit_alone() {
        let root = tempfile::tempdir().unwrap();
        let victim = root.path().join("victim");
        std::fs::create_dir_all(root.path().join("run/xen-migrate")).unwrap();
        let link = root.path().join(&path("1M".parse().unwrap())[1..]);
        std::os::unix::fs::symlink(&victim, link).unwrap();
        assert_eq!(waits(root.path()), [1.0, 1.0, 2.0, 2.0]);
        assert!(!victim.exists());
    }
}
