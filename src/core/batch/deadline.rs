//! Foresees which migrations will not end before a deadline, from the speed of earlier ones and the
//! bandwidth limit. That is only an estimate, so it leads to a warning, and never to a refusal.
//!
//! The deadline is the time that this host has to migrate its domUs away, as when it shuts down. A
//! migration's time has two parts: the copy of the memory, which grows with the domU's size, and
//! the steps before and after it, which do not.

use crate::core::batch::PlannedMigration;
use crate::core::config::settings::SettingsFile;
use crate::core::memory_stream::options::Rate;
use crate::core::report::advice::Advice;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, join};
use crate::core::stored::history::{HistoryRecord, MemoryCopy};
use crate::msg;
use std::collections::BTreeMap;
use std::time::Duration;

/// The deadline of the evacuation service, unless its settings have another.
pub(crate) const DEFAULT_SERVICE_DEADLINE: Duration = Duration::from_mins(4);

/// The longest deadline that is advised. systemd ends a shutdown after 30 minutes, and other
/// services have to stop as well.
const MAX_ADVISED_MINUTES: u64 = 25;

/// How many of the latest migrations to a host count.
const MAX_SAMPLES: usize = 10;

/// What is known of how fast this host sends domUs.
#[derive(Debug, Clone, Default)]
pub(crate) struct MigrationSpeeds {
    /// The latest migrations to each host.
    measured: BTreeMap<HostName, Vec<EarlierMigration>>,
    /// The bandwidth limit, for all migrations together.
    bwlimit: Option<Rate>,
}

/// How long one earlier migration took.
#[derive(Debug, Clone)]
struct EarlierMigration {
    copy: MemoryCopy,
    /// What the migration took before and after the copy.
    other_seconds: u64,
}

/// The domUs that will miss a deadline.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DeadlineOverrun {
    late_domus: Vec<DomuName>,
    deadline: Duration,
    /// When the last migration would end.
    needed: Duration,
}

impl MigrationSpeeds {
    /// Takes the speeds from the history, whose oldest record comes first.
    pub(crate) fn new(history: &[HistoryRecord], bwlimit: Option<Rate>) -> MigrationSpeeds {
        let mut speeds = MigrationSpeeds {
            measured: BTreeMap::new(),
            bwlimit,
        };
        let successful = history.iter().filter(|record| record.exit == 0);
        for record in successful.rev() {
            if let (Some(to), Some(copy)) = (&record.to, record.memory_copy) {
                speeds.add(to, copy, record.seconds);
            }
        }
        speeds
    }

    /// Adds a migration that took `seconds` in all, unless its target has enough samples already.
    fn add(&mut self, to: &HostName, copy: MemoryCopy, seconds: u64) {
        let samples = self.measured.entry(to.clone()).or_default();
        if samples.len() < MAX_SAMPLES {
            samples.push(EarlierMigration {
                copy,
                other_seconds: seconds.saturating_sub(copy.seconds),
            });
        }
    }

    /// How long a migration of `size_mib` takes by itself: the copy, and the shortest time that the
    /// other steps have taken, so the estimate errs on the short side. Zero if nothing is known.
    pub(crate) fn estimated_duration(&self, to: &HostName, size_mib: u64) -> Duration {
        let copy_seconds = self
            .scale_to_size(to, size_mib, |copy| copy.seconds)
            .unwrap_or(0);
        let copy_time = Duration::from_secs(copy_seconds).max(self.time_at_limit(to, size_mib));
        let other_seconds = self.samples(to).iter().map(|sample| sample.other_seconds);
        copy_time.saturating_add(Duration::from_secs(other_seconds.min().unwrap_or(0)))
    }

    /// How long a migration of `size_mib` takes when it has the whole bandwidth limit. Zero
    /// without a limit. The memory is expected to compress as well as in earlier migrations.
    fn time_at_limit(&self, to: &HostName, size_mib: u64) -> Duration {
        let wire_mib = self.scale_to_size(to, size_mib, |copy| {
            copy.wire_mib.unwrap_or(copy.memory_mib)
        });
        let bytes = wire_mib.unwrap_or(size_mib).saturating_mul(1 << 20);
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        self.bwlimit
            .map_or(Duration::ZERO, |limit| limit.time_for(bytes))
    }

    /// Scales a figure of the earlier copies to the same host to `size_mib`. If they took 20 s for
    /// 2048 MiB in all, 1024 MiB give 10 s. `None` without earlier copies.
    fn scale_to_size(
        &self,
        to: &HostName,
        size_mib: u64,
        figure: impl Fn(&MemoryCopy) -> u64,
    ) -> Option<u64> {
        let (mut sum, mut memory_mib) = (0_u64, 0_u64);
        for EarlierMigration { copy, .. } in self.samples(to) {
            sum = sum.saturating_add(figure(copy));
            memory_mib = memory_mib.saturating_add(copy.memory_mib);
        }
        sum.saturating_mul(size_mib).checked_div(memory_mib)
    }

    fn samples(&self, to: &HostName) -> &[EarlierMigration] {
        self.measured.get(to).map_or(&[], Vec::as_slice)
    }

    /// Simulates the migrations, the smallest first and one at a time to each target, and returns
    /// those that end too late.
    pub(crate) fn predict_overrun(
        &self,
        moves: &[PlannedMigration],
        deadline: Duration,
    ) -> Option<DeadlineOverrun> {
        let mut moves: Vec<&PlannedMigration> = moves.iter().collect();
        moves.sort_by_key(|planned| planned.copied_mib);
        // For each target, by its index: when the migrations to it so far have ended.
        let mut busy_until: BTreeMap<usize, Duration> = BTreeMap::new();
        // All targets share the bandwidth limit, so no migration ends before all data so far can
        // have passed through it.
        let mut total_time_at_limit = Duration::ZERO;
        let mut overrun = DeadlineOverrun {
            late_domus: Vec::new(),
            deadline,
            needed: Duration::ZERO,
        };
        for planned in moves {
            let (to, size_mib) = (&planned.to, planned.copied_mib);
            total_time_at_limit =
                total_time_at_limit.saturating_add(self.time_at_limit(to, size_mib));
            let end = busy_until.entry(planned.target_index).or_default();
            *end = end
                .saturating_add(self.estimated_duration(to, size_mib))
                .max(total_time_at_limit);
            if *end > deadline {
                overrun.late_domus.push(planned.domu.clone());
            }
            overrun.needed = overrun.needed.max(*end);
        }
        (!overrun.late_domus.is_empty()).then_some(overrun)
    }
}

impl DeadlineOverrun {
    pub(crate) fn describe(&self) -> Message {
        msg!(
            "migrating all takes about {} min, so the deadline of {} may leave behind: {}",
            self.needed.as_secs().div_ceil(60),
            humantime::format_duration(self.deadline).to_string(),
            join(&self.late_domus, ", ")
        )
    }

    /// The advice to give the evacuation service a deadline with a quarter to spare. If that would
    /// be too long for a shutdown, the advice is to migrate the domUs beforehand.
    pub(crate) fn longer_deadline_advice(&self) -> Advice {
        let seconds = self.needed.as_secs();
        let minutes = seconds.saturating_add(seconds / 4).div_ceil(60);
        if minutes > MAX_ADVISED_MINUTES {
            return OwnCommand::MigrateAll.as_fix_if(msg!("you plan a shutdown"));
        }
        let path = SettingsFile::Evacuation.path();
        Advice::Do(msg!("Set DEADLINE={}m in {}.", minutes, path))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn planned(domu: &str, size: u64, target: usize) -> PlannedMigration {
        PlannedMigration {
            domu: domu.parse().unwrap(),
            from: "alpha".parse().unwrap(),
            to: ["beta", "gamma"][target].parse().unwrap(),
            target_index: target,
            needed_mib: size,
            copied_mib: size,
            drawbacks: Default::default(),
            rejected_hosts: vec![],
            steps: vec![],
        }
    }

    fn late(speeds: &MigrationSpeeds, moves: &[PlannedMigration], seconds: u64) -> String {
        let overrun = speeds.predict_overrun(moves, Duration::from_secs(seconds));
        join(overrun.iter().flat_map(|overrun| &overrun.late_domus), " ")
    }

    /// A copy of 1000 MiB, which was all that its migration took.
    fn measure(speeds: &mut MigrationSpeeds, to: &str, wire_mib: u64, seconds: u64) {
        let copy = MemoryCopy {
            memory_mib: 1000,
            wire_mib: Some(wire_mib),
            seconds,
        };
        speeds.add(&to.parse().unwrap(), copy, seconds);
    }

    fn seconds_to_beta(speeds: &MigrationSpeeds, size_mib: u64) -> u64 {
        let beta = "beta".parse().unwrap();
        speeds.estimated_duration(&beta, size_mib).as_secs()
    }

    fn limited(rate: &str) -> MigrationSpeeds {
        MigrationSpeeds::new(&[], rate.parse().ok())
    }

    #[test]
    fn without_a_history_and_a_limit_nothing_is_foreseen() {
        assert_eq!(
            late(&MigrationSpeeds::default(), &[planned("db", 99_000, 0)], 1),
            ""
        );
    }

    #[test]
    fn the_small_ones_fit_and_each_target_has_its_own_time() {
        let mut speeds = MigrationSpeeds::default();
        measure(&mut speeds, "beta", 1000, 10);
        measure(&mut speeds, "gamma", 1000, 10);
        let moves = [
            planned("db", 5500, 0),
            planned("web", 1000, 0),
            planned("mail", 5500, 1),
        ];
        assert_eq!(late(&speeds, &moves, 65), "");
        assert_eq!(late(&speeds, &moves, 60), "db");
    }

    #[test]
    fn all_targets_share_the_limit() {
        let moves = [planned("web", 500, 0), planned("mail", 600, 1)];
        assert_eq!(late(&limited("10M"), &moves, 110), "");
        assert_eq!(late(&limited("10M"), &moves, 100), "mail");
    }

    #[test]
    fn the_limit_is_for_what_is_left_after_compression() {
        let mut speeds = limited("10M");
        measure(&mut speeds, "beta", 250, 5);
        let moves = [planned("web", 2000, 0)];
        assert_eq!(late(&speeds, &moves, 50), "");
        assert_eq!(late(&speeds, &moves, 49), "web");
    }

    #[test]
    fn the_steps_around_the_copy_do_not_grow_with_the_memory() {
        let copy = MemoryCopy {
            memory_mib: 100,
            wire_mib: None,
            seconds: 1,
        };
        let mut speeds = MigrationSpeeds::default();
        speeds.add(&"beta".parse().unwrap(), copy, 6);
        assert_eq!(seconds_to_beta(&speeds, 10_000), 105);
    }

    #[test]
    fn only_the_latest_migrations_count() {
        let mut speeds = MigrationSpeeds::default();
        for seconds in [10; MAX_SAMPLES].into_iter().chain([5000]) {
            measure(&mut speeds, "beta", 1000, seconds);
        }
        assert_eq!(seconds_to_beta(&speeds, 1000), 10);
    }
}
