//! The boot state: what `xen-drbd-auto` has decided about each domU since the boot. `status` and
//! `explain` show it, and the next round continues from it.
//!
//! A round gets a [`StartOutcome`] for each config it checks: the domU was started, or the gate's
//! [`Decision`] says why not (see [`outcome`]). The outcomes of a config are kept as a list of
//! [`DecisionEntry`]. Its domU is *waiting*, and the daemon goes on checking it, until the last
//! entry is *final* (see [`entry`]).
//!
//! A parameter `file` is the key of a config in [`BootState::domus`].

mod entry;
mod outcome;

pub use entry::DecisionEntry;
pub(crate) use entry::{
    MAX_CHECK_INTERVAL_SECONDS, MIN_CHECK_INTERVAL_SECONDS, PEER_PRIMARY_SETTLE_SECONDS,
};
pub use outcome::StartOutcome;

use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, ResourceName, join};
use crate::core::start::Decision;
use crate::core::stored::state_file::Moment;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The number of entries that are kept for each domU. Repeated decisions share one entry, so this
/// is enough even for a domU that waits for a year.
const MAX_ENTRIES: usize = 50;

/// The decisions since the boot, as stored in `diary.json` in `/run`. They are lost when the host
/// reboots.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct BootState {
    /// The version of the file format; 0 if nothing has run since boot.
    pub version: u32,
    /// The domUs of the config folder, by file name. A domU that was taken over has the full path
    /// of its config as its key.
    pub domus: BTreeMap<String, DomuDecisions>,
    /// Resources whose options a claim has changed, and which it may have promoted, with their
    /// domU. The claim restores them at its end. After a crash, the next round does it.
    #[serde(rename = "guarded")]
    pub options_to_restore: BTreeMap<ResourceName, DomuName>,
    /// Whether the last `start` had `--trust-quorum`. The daemon uses the same setting.
    pub trust_quorum: bool,
    /// How many domUs are created in parallel, from the last `start`. 0 means 1.
    pub jobs: u8,
    /// A round over all domUs was interrupted, so some domUs may have no decision yet.
    #[serde(rename = "unfinished")]
    pub has_unfinished_round: bool,
    /// When the daemon checks again at the latest; `None` if no daemon is waiting.
    #[serde(rename = "next_look")]
    pub next_check: Option<Moment>,
    /// When an admin stopped the daemon. The domUs that were waiting then are not started until the
    /// next `start`.
    #[serde(rename = "stopped")]
    pub daemon_stopped_at: Option<Moment>,
    /// Configs whose start is put off for [`REBOOT_GRACE_SECONDS`], because their domU may be
    /// rebooting on another host. See [`BootState::delay_claim_if_maybe_rebooting`].
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    #[serde(rename = "rebooting")]
    pub maybe_rebooting: BTreeSet<String>,
    /// Resources that are being resynced while a host counts as dead. A resync changes the bitmap
    /// UUID which proves that the dead host has not been back. So the daemon waits for its end, and
    /// renews that proof (see [`crate::core::stored::absence`]).
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub resyncing: Vec<ResourceName>,
    /// No round of this boot has been able to look for late disks.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_unseen_disks: bool,
    /// Resources whose backing device has not appeared since the boot. It is attached when it does.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub late_disks: Vec<ResourceName>,
    /// Those of them that have been down ever since.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub down_since_boot: Vec<ResourceName>,
}

/// The decisions about one config since the boot.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomuDecisions {
    /// The domU's name, if the config is valid.
    pub domu: Option<String>,
    /// The decisions, oldest first.
    pub entries: Vec<DecisionEntry>,
}

impl DomuDecisions {
    /// Since when the domU has waited, for whatever reasons.
    pub(crate) fn waiting_since(&self) -> Option<Moment> {
        let waits = self.entries.iter().rev().take_while(|it| !it.is_final());
        waits.last().map(|first| first.since)
    }

    /// The domU's name, or the file name if the config is invalid.
    pub fn name<'a>(&'a self, file: &'a str) -> &'a str {
        self.domu.as_deref().unwrap_or(file)
    }

    /// Whether the domU still waits to be started.
    pub fn is_waiting(&self) -> bool {
        self.entries.last().is_some_and(|last| !last.is_final())
    }
}

/// How many seconds the disks of a domU must be Secondary everywhere after another host had them
/// Primary. A domU that reboots there does not exist for a moment: its toolstack destroys it, waits
/// two seconds and creates it again (`xl_vmcontrol.c`, `DOMAIN_RESTART_NORMAL`). Creating a large
/// domU takes longer than that.
pub(crate) const REBOOT_GRACE_SECONDS: u64 = 60;

/// Whether a key of [`BootState::domus`] is a full path, as only that of a taken-over domU is.
fn is_key_of_takeover(file: &str) -> bool {
    file.starts_with('/')
}

impl BootState {
    /// The version of the file's format. A boot state that was never saved has 0, which its readers
    /// take to mean that nothing has run since the boot.
    pub(crate) const VERSION: u32 = 1;

    /// For each command that starts domUs. Whichever is the first since the boot leaves it to the next
    /// round to look for late disks.
    pub(crate) fn begin_starts(&mut self) {
        self.has_unseen_disks |= self.version == 0;
        self.version = BootState::VERSION;
    }

    /// Adds an outcome. If it is the same as the last one, only the times of that entry change.
    /// Each start has an entry of its own. `domu` is `None` if the config is invalid.
    pub fn record_outcome(
        &mut self,
        file: &str,
        domu: Option<&str>,
        now: Moment,
        outcome: StartOutcome,
    ) {
        let known = self.domus.entry(file.to_string()).or_default();
        known.domu = domu.map(String::from);

        match known.entries.last_mut() {
            Some(last) if last.outcome == outcome && !outcome.is_start() => {
                last.unchanged_seconds = last.unchanged_seconds_at(now);
                last.until = now;
                last.times = last.times.saturating_add(1);
            }
            _ => known.entries.push(DecisionEntry {
                since: now,
                until: now,
                times: 1,
                unchanged_seconds: 0,
                outcome,
            }),
        }
        let surplus = known.entries.len().saturating_sub(MAX_ENTRIES);
        known.entries.drain(..surplus);
    }

    /// Records that the options of a resource are about to be changed for a domU.
    pub fn record_options_changed(&mut self, resource: &ResourceName, domu: &DomuName) {
        self.options_to_restore
            .insert(resource.clone(), domu.clone());
    }

    /// Records that the options of a resource are restored.
    pub fn record_options_restored(&mut self, resource: &ResourceName) {
        self.options_to_restore.remove(resource);
    }

    pub fn resources_to_restore_for(&self, domu: &DomuName) -> Vec<ResourceName> {
        self.options_to_restore
            .iter()
            .filter(|(_, whose)| *whose == domu)
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Turns a claim into a wait while the domU may be rebooting on another host. Returns the
    /// decision to act on.
    ///
    /// Say that web runs on beta, and its guest reboots. For a moment web has no domain there and
    /// its disks are free, so the gate would let it start here. The start is therefore put off:
    ///
    /// 1. This returns `Wait`, and adds the config to `maybe_rebooting`.
    /// 2. The caller records that wait with [`BootState::record_outcome`], like any other decision.
    /// 3. Later calls return `Wait` too, until that entry is [`REBOOT_GRACE_SECONDS`] old. Any
    ///    decision of the gate other than `MayStart` ends the delay.
    ///
    /// `two_primaries`: nothing else would keep the domU from running twice after such a reboot.
    /// That is so if one of its own resources allows two Primaries. It is also so on a shared
    /// resource with xend, which does not tell of a guest that is between two domains.
    pub fn delay_claim_if_maybe_rebooting(
        &mut self,
        file: &str,
        now: Moment,
        decision: Decision,
        two_primaries: bool,
    ) -> Decision {
        let is_claim = matches!(decision, Decision::MayStart(_));
        let may_be_rebooting = self.may_be_rebooting(file, now, two_primaries);
        if !(is_claim && may_be_rebooting) {
            self.maybe_rebooting.remove(file);
            return decision;
        }
        self.maybe_rebooting.insert(file.to_string());
        Decision::wait(if two_primaries {
            msg!("DRBD allows two Primaries, may be rebooting on its peer")
        } else {
            msg!("may be rebooting on its peer")
        })
    }

    /// Whether a domU whose disks are free now may only be rebooting on another host.
    fn may_be_rebooting(&self, file: &str, now: Moment, two_primaries: bool) -> bool {
        let is_delayed = self.maybe_rebooting.contains(file);
        if let Some(last) = self.last_entry(file) {
            match &last.outcome {
                // Its disks were Primary there at the last check. They may have become free only a
                // moment ago, so the delay begins now, however old that check is.
                StartOutcome::Decided(Decision::LeftAlone(reason))
                    if !reason.is_stopped_on_purpose =>
                {
                    return true;
                }
                // The delay has begun, and lasts for the time that a reboot may take.
                StartOutcome::Decided(Decision::Wait(_)) if is_delayed => {
                    return last.unchanged_seconds_at(now) < REBOOT_GRACE_SECONDS;
                }
                _ => {}
            }
        }
        // The last check, if there was one, has not seen the domU on another host. This one may
        // still have fallen into a reboot. That is worth a delay only if DRBD would not stop a
        // second domain.
        two_primaries
    }

    /// Whether a domU waits for the end of [`REBOOT_GRACE_SECONDS`]. DRBD sends no event for that,
    /// so the daemon has to wake up by itself.
    pub(crate) fn awaits_a_reboot(&self) -> bool {
        let delayed = self.maybe_rebooting.iter();
        let mut entries = delayed.filter_map(|file| self.last_entry(file));
        entries.any(|last| last.outcome.is_wait())
    }

    /// Whether a domU seems to run on a peer, but for less than [`PEER_PRIMARY_SETTLE_SECONDS`] so
    /// far. DRBD sends no event when that time is over.
    pub(crate) fn has_unconfirmed_start_on_peer(&self) -> bool {
        let mut waiting = self
            .waiting_domus()
            .filter_map(|(_, domu)| domu.entries.last());
        waiting.any(|last| match &last.outcome {
            StartOutcome::Decided(Decision::LeftAlone(reason)) => reason.is_healthy,
            _ => false,
        })
    }

    /// Whether the last decision found the domU running on this host, or started it.
    pub(crate) fn has_run_here(&self, domu: &DomuName) -> bool {
        self.last_entries_of(domu)
            .any(|last| last.outcome.is_start() || last.outcome.runs_here_unforced())
    }

    /// Whether this host was meant to run the domU: the last decision found it running here or
    /// started it, or only a failed start or an error in its config was in the way. A config with
    /// an error is only known by its `file`.
    pub(crate) fn should_run_here(&self, domu: &DomuName, file: &str) -> bool {
        let has_failed = |last: &DecisionEntry| {
            matches!(
                last.outcome,
                StartOutcome::RolledBack(_) | StartOutcome::Decided(Decision::Fault(_))
            )
        };
        self.has_run_here(domu) || self.last_entry(file).is_some_and(has_failed)
    }

    /// Whether the last decision about a domU was to wait: nothing has shown that it runs on
    /// another host, or may start here.
    pub(crate) fn is_waiting_to_start(&self, domu: &DomuName) -> bool {
        self.last_entries_of(domu)
            .any(|last| last.outcome.is_wait())
    }

    pub(crate) fn has_decision_about(&self, domu: &DomuName) -> bool {
        self.last_entries_of(domu).next().is_some()
    }

    /// The last entry of each config that has this domU's name.
    fn last_entries_of(&self, domu: &DomuName) -> impl Iterator<Item = &DecisionEntry> {
        self.domus
            .values()
            .filter(|known| known.domu.as_deref() == Some(domu.as_str()))
            .filter_map(|known| known.entries.last())
    }

    pub(crate) fn forget(&mut self, domu: &DomuName) {
        self.domus
            .retain(|_, known| known.domu.as_deref() != Some(domu.as_str()));
    }

    pub fn last_entry(&self, file: &str) -> Option<&DecisionEntry> {
        self.domus.get(file)?.entries.last()
    }

    /// Whether a domU that was taken over is listed.
    pub(crate) fn has_taken_over_domus(&self) -> bool {
        self.domus.keys().any(|file| is_key_of_takeover(file))
    }

    /// Removes the domUs whose takeover has ended: those that are listed as taken over, and whose
    /// config is not among `files`.
    pub(crate) fn forget_ended_takeovers(&mut self, files: &BTreeSet<&String>) {
        self.domus
            .retain(|file, _| !is_key_of_takeover(file) || files.contains(file));
    }

    /// Removes the domUs whose config is not among `files`. With `keeps_waiting`, those that still
    /// wait are kept, because their files may be missing only for a moment. Returns the missing
    /// files of the domUs that were kept, for the caller to report.
    pub(crate) fn retain_configs(
        &mut self,
        files: &BTreeSet<&String>,
        keeps_waiting: bool,
    ) -> Vec<String> {
        self.domus
            .retain(|file, domu| files.contains(file) || (keeps_waiting && domu.is_waiting()));
        let without_config = self.domus.keys().filter(|file| !files.contains(file));
        without_config.cloned().collect()
    }

    /// Whether the daemon has work: a domU waits, DRBD options must still be restored, a resync
    /// must be followed to its end, or a disk is late.
    pub fn has_pending_work(&self) -> bool {
        self.waiting_domus().next().is_some()
            || !self.options_to_restore.is_empty()
            || !self.resyncing.is_empty()
            || !self.late_disks.is_empty()
    }

    /// Whether a daemon should be running: there is work for it, and no admin has stopped it.
    pub(crate) fn wants_a_daemon(&self) -> bool {
        self.has_pending_work() && self.daemon_stopped_at.is_none()
    }

    /// What the daemon waits for.
    pub(crate) fn describe_pending_work(&self) -> Message {
        let names = self.waiting_domus().map(|(file, domu)| domu.name(file));
        let domus = join(names, ", ");
        if domus.is_empty() && !self.late_disks.is_empty() {
            msg!("the backing device of {}", join(&self.late_disks, ", "))
        } else if domus.is_empty() && !self.resyncing.is_empty() {
            msg!("the resync of {}", join(&self.resyncing, ", "))
        } else if domus.is_empty() {
            msg!("the DRBD options")
        } else {
            Message::plain(domus)
        }
    }

    /// The configs whose domU is still waiting.
    pub fn waiting_domus(&self) -> impl Iterator<Item = (&String, &DomuDecisions)> {
        self.domus.iter().filter(|(_, domu)| domu.is_waiting())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::start::NoStartReason;

    fn wait(why: &str) -> StartOutcome {
        StartOutcome::Decided(Decision::wait(Message::plain(why)))
    }

    fn primary_on_peer() -> Decision {
        Decision::LeftAlone(NoStartReason::healthy(msg!("r0 is Primary there")))
    }

    fn claim() -> Decision {
        Decision::MayStart(msg!("every peer is Secondary"))
    }

    fn record_web(boot_state: &mut BootState, now: u64, outcome: StartOutcome) {
        boot_state.record_outcome("web.cfg", Some("web"), Moment(now), outcome);
    }

    /// Does what a round does with the gate's decision, and returns the name of the one that counts.
    fn check_web(
        state: &mut BootState,
        now: u64,
        by_gate: Decision,
        two_primaries: bool,
    ) -> &'static str {
        let decision =
            state.delay_claim_if_maybe_rebooting("web.cfg", Moment(now), by_gate, two_primaries);
        record_web(state, now, StartOutcome::Decided(decision.clone()));
        decision.json_name()
    }

    #[test]
    fn a_repeated_decision_adds_no_entry() {
        let mut boot_state = BootState::default();
        for now in 0..1000 {
            record_web(&mut boot_state, now, wait("r0 is not connected"));
        }
        let entries = &boot_state.domus["web.cfg"].entries;
        assert_eq!(entries.len(), 1);
        assert_eq!(
            (entries[0].since, entries[0].until, entries[0].times),
            (Moment(0), Moment(999), 1000)
        );
    }

    #[test]
    fn a_claim_waits_a_minute_after_a_primary_elsewhere() {
        let mut boot_state = BootState::default();
        let mut decided = |now: u64, by_gate: Decision| {
            let name = check_web(&mut boot_state, now, by_gate, false);
            (name, boot_state.awaits_a_reboot())
        };
        // Nothing was seen before.
        assert_eq!(decided(0, claim()), ("claim", false));
        assert_eq!(decided(10, primary_on_peer()), ("ignored", false));
        // The time since the last check does not matter.
        assert_eq!(decided(500, claim()), ("wait", true));
        assert_eq!(decided(559, claim()), ("wait", true));
        // It has rebooted.
        assert_eq!(decided(560, primary_on_peer()), ("ignored", false));
        assert_eq!(decided(561, claim()), ("wait", true));
        assert_eq!(decided(621, claim()), ("claim", false));
    }

    #[test]
    fn the_first_claim_waits_if_two_primaries_are_always_allowed() {
        let mut boot_state = BootState::default();
        let mut decided = |now, by_gate| check_web(&mut boot_state, now, by_gate, true);
        assert_eq!(decided(0, Decision::wait(msg!("not connected"))), "wait");
        assert_eq!(decided(900, claim()), "wait");
        assert_eq!(decided(959, claim()), "wait");
        assert_eq!(decided(960, claim()), "claim");
    }

    #[test]
    fn a_domu_that_has_run_on_a_peer_for_a_minute_is_left_to_it() {
        let mut boot_state = BootState::default();
        for (now, waits) in [(1000, true), (1059, true), (1060, false)] {
            record_web(
                &mut boot_state,
                now,
                StartOutcome::Decided(primary_on_peer()),
            );
            assert_eq!(boot_state.has_pending_work(), waits, "{now}");
            assert_eq!(boot_state.has_unconfirmed_start_on_peer(), waits, "{now}");
        }
    }

    #[test]
    fn setting_the_clock_does_not_end_the_watch_over_two_primaries() {
        let reason = NoStartReason::unhealthy(msg!("r0 is Primary here and there"));
        let ignored = StartOutcome::Decided(Decision::LeftAlone(reason));
        let mut boot_state = BootState::default();
        let looks = |boot_state: &mut BootState, times: &[u64]| {
            for now in times {
                record_web(boot_state, *now, ignored.clone());
            }
            boot_state.last_entry("web.cfg").unwrap().is_final()
        };
        // The clock was set forward by an hour between two checks.
        assert!(!looks(&mut boot_state, &[1000, 4600, 4601]));
        assert!(looks(&mut boot_state, &[4601 + 300]));
        // The clock was set back.
        assert!(!looks(&mut BootState::default(), &[5000, 1000, 1300]));
    }

    #[test]
    fn a_missing_file_of_a_waiting_domu_is_reported() {
        let mut boot_state = BootState::default();
        boot_state.record_outcome("a", Some("a"), Moment(1), wait("x"));
        boot_state.record_outcome("b", Some("b"), Moment(1), StartOutcome::Started(msg!("y")));
        let file = "a".to_string();
        let there = BTreeSet::from([&file]);
        assert_eq!(boot_state.clone().retain_configs(&there, true), [""; 0]);
        assert_eq!(boot_state.retain_configs(&BTreeSet::new(), true), ["a"]);
        assert_eq!(boot_state.retain_configs(&BTreeSet::new(), false), [""; 0]);
    }

    #[test]
    fn only_the_newest_entries_are_kept() {
        let mut boot_state = BootState::default();
        for now in 0..200 {
            record_web(&mut boot_state, now, wait(&format!("{}", now % 2)));
        }
        let entries = &boot_state.domus["web.cfg"].entries;
        assert_eq!(
            (entries.len(), entries[49].since),
            (MAX_ENTRIES, Moment(199))
        );
    }

    #[test]
    fn waiting_domus_are_saved_and_read_again() {
        let mut boot_state = BootState::default();
        boot_state.record_outcome("a", Some("a"), Moment(1), wait("x"));
        boot_state.record_outcome("b", Some("b"), Moment(1), StartOutcome::Started(msg!("y")));
        let rolled_back = StartOutcome::RolledBack(msg!("z").into());
        boot_state.record_outcome("c", Some("c"), Moment(1), rolled_back);
        let fault = StartOutcome::Decided(Decision::Fault(msg!("f")));
        boot_state.record_outcome("d", None, Moment(1), fault);
        let waiting =
            |state: &BootState| Vec::from_iter(state.waiting_domus().map(|(file, _)| file.clone()));
        assert_eq!(waiting(&boot_state), ["a", "c"]);
        let again: BootState =
            serde_json::from_str(&serde_json::to_string(&boot_state).unwrap()).unwrap();
        assert_eq!(again, boot_state);
        boot_state.retain_configs(&BTreeSet::from([&"a".to_string()]), false);
        assert_eq!(waiting(&boot_state), ["a"]);
    }
}
