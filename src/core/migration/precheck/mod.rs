//! Decides from the snapshots of both hosts whether a migration may begin. A failed check becomes
//! an [`Objection`]. All checks are made, so that all failed ones are printed at once.
//!
//! [`objections`] is the entry point. In the checks, `here` is the source of the migration and
//! `there` is its target, whichever host runs the command. The submodules have the checks, and this
//! file has their names, and the rules of `--ignore`.

mod cold;
mod guest;
mod replicas;
mod source;
mod stacked;
mod target;

pub(crate) use cold::{no_room_for_rollback, note_if_cold_works};
pub(crate) use guest::cautions;
pub(crate) use replicas::{objections_of_thirds, thirds_to_ask};

use crate::core::advice::Advice;
use crate::core::command::OwnCommand;
use crate::core::message::{Message, ToMessage};
use crate::core::migrate_tab;
use crate::core::migration::Migration;
use crate::core::migration::Transfer;
use crate::core::names::{DomuName, HostName, join, unique};
use crate::core::snapshot::{ConfigSnapshot, DomuSnapshot, Promoter};
use crate::msg;
use std::fmt;
use std::str::FromStr;

/// One of the checks before a migration. `--json` and `--ignore` use their names
/// ([`fmt::Display`]). `Check::ALL` says what each of them expects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Check {
    Domu,
    /// No earlier migration is unfinished.
    Interrupted,
    Host,
    Protocol,
    Toolstack,
    Busy,
    Name,
    Drbd,
    /// DRBD can allow two Primaries.
    DualPrimary,
    Versions,
    Memory,
    Config,
    Bridges,
    Disks,
    Cpu,
    /// Nothing ties the domU to the hardware of its host.
    Devices,
    Files,
}

/// Whose snapshots it takes to make a check.
#[derive(Clone, Copy, PartialEq, Eq)]
enum SnapshotsNeeded {
    Source,
    Both,
}

impl Check {
    /// Each check, with the text that `--json` calls `expected`, and the snapshots that it needs.
    const ALL: [(Check, &str, SnapshotsNeeded); 17] = [
        (
            Check::Domu,
            "a running domU with an entry in migrate-tab.txt",
            SnapshotsNeeded::Source,
        ),
        (
            Check::Interrupted,
            "no interrupted migration",
            SnapshotsNeeded::Source,
        ),
        (Check::Host, "a reachable peer", SnapshotsNeeded::Both),
        (
            Check::Protocol,
            "the same version on both hosts",
            SnapshotsNeeded::Both,
        ),
        (
            Check::Toolstack,
            "the same toolstack on both hosts",
            SnapshotsNeeded::Both,
        ),
        (
            Check::Busy,
            "no other command for the domU",
            SnapshotsNeeded::Source,
        ),
        (
            Check::Name,
            "no copy of the domU on the target",
            SnapshotsNeeded::Both,
        ),
        (
            Check::Drbd,
            "every disk connected and UpToDate on both hosts",
            SnapshotsNeeded::Source,
        ),
        (
            Check::DualPrimary,
            "DRBD options that allow dual-primary mode",
            SnapshotsNeeded::Source,
        ),
        (
            Check::Versions,
            "the same Xen on the target, or a newer one",
            SnapshotsNeeded::Both,
        ),
        (
            Check::Memory,
            "enough free memory on the target",
            SnapshotsNeeded::Both,
        ),
        (
            Check::Config,
            "the same config on both hosts",
            SnapshotsNeeded::Both,
        ),
        (
            Check::Bridges,
            "every bridge of the domU on the target",
            SnapshotsNeeded::Both,
        ),
        (Check::Disks, "every disk on DRBD", SnapshotsNeeded::Source),
        (
            Check::Cpu,
            "a CPU with all that the domU booted with",
            SnapshotsNeeded::Both,
        ),
        (
            Check::Devices,
            "no tie to the hardware of its host",
            SnapshotsNeeded::Source,
        ),
        (
            Check::Files,
            "every image and device on the target",
            SnapshotsNeeded::Both,
        ),
    ];

    /// The checks that `--ignore` accepts. Without them the migration may fail, or the domU may
    /// lack something on the target, but there can be no split brain.
    pub(crate) const IGNORABLE: [Check; 6] = [
        Check::Versions,
        Check::Memory,
        Check::Config,
        Check::Bridges,
        Check::Disks,
        Check::Cpu,
    ];

    /// What the check expects, for `--json`.
    pub fn expected(self) -> &'static str {
        let mut all = Check::ALL.into_iter();
        all.find(|(check, ..)| *check == self)
            .map_or("", |(_, expected, _)| expected)
    }

    /// The name that is printed for a person. For two checks it differs from that in `--json`.
    pub fn title(self) -> String {
        match self {
            Check::Interrupted => "migration".to_string(),
            Check::DualPrimary => "drbd".to_string(),
            other => other.to_string(),
        }
    }
}

/// The name in `--json` and `--ignore`. Programs read it, so it stays as it is even where the
/// variant has a plainer name.
impl fmt::Display for Check {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Check::Interrupted => f.pad("flight"),
            Check::DualPrimary => f.pad("window"),
            other => f.pad(&format!("{other:?}").to_ascii_lowercase()),
        }
    }
}

impl FromStr for Check {
    type Err = Message;
    fn from_str(word: &str) -> Result<Self, Message> {
        Check::IGNORABLE
            .into_iter()
            .find(|c| c.to_string() == word)
            .ok_or_else(|| {
                let known = Check::IGNORABLE.map(|c| c.to_string()).join(", ");
                msg!("only these checks can be ignored: {}", known)
            })
    }
}

/// A failed check.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Objection {
    pub check: Check,
    pub what: Message,
    pub advice: Advice,
    /// The target could not be inspected.
    pub unreachable: bool,
    /// A cold move to the same host would pass all checks. `note_if_cold_works` sets this
    /// afterwards, for the callers that advise `--cold`.
    pub can_move_cold: bool,
    /// The domU would run on the target, but its clients could not reach it. The planner of a
    /// batch counts that as a drawback of the target.
    pub is_lost_uplink: bool,
    /// The migration would fail, so `--ignore` does not apply.
    is_unignorable: bool,
}

impl Objection {
    pub fn new(check: Check, what: impl ToMessage, advice: Advice) -> Objection {
        Objection {
            check,
            what: what.to_message(),
            advice,
            unreachable: false,
            can_move_cold: false,
            is_lost_uplink: false,
            is_unignorable: false,
        }
    }

    pub fn unreachable(what: impl ToMessage, advice: Advice) -> Objection {
        Objection {
            unreachable: true,
            ..Objection::new(Check::Host, what, advice)
        }
    }

    /// Marks the objection as one that `--ignore` does not apply to.
    fn unignorable(self) -> Objection {
        Objection {
            is_unignorable: true,
            ..self
        }
    }

    fn can_be_ignored(&self) -> bool {
        Check::IGNORABLE.contains(&self.check) && !self.is_unignorable
    }

    /// Whether `--ignore` ignores it.
    pub(crate) fn is_ignored(&self, ignored: &[Check]) -> bool {
        ignored.contains(&self.check) && self.can_be_ignored()
    }
}

/// The checks that `--ignore` names, on the command line or in the domU's entry on either host.
pub(crate) fn ignored_checks(
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    typed: &[Check],
) -> Vec<Check> {
    let in_entries = [Some(here), there]
        .into_iter()
        .flatten()
        .flat_map(|snapshot| &snapshot.ignored_checks)
        .filter_map(|word| word.parse().ok());
    unique(typed.iter().copied().chain(in_entries))
}

/// The checks that fail for a migration from `here` to `there`. Without a migration key `there` is
/// `None`, and the target is only checked as far as DRBD on this host shows it.
pub(crate) fn objections(
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    migration: &Migration,
    ignored: &[Check],
) -> Vec<Objection> {
    let all_ignored = ignored_checks(here, there, ignored);
    let mut found = all_objections(here, there, migration);
    found.retain(|o| !o.is_ignored(&all_ignored));
    found
}

/// All objections to the migration, the ignored ones included.
pub(crate) fn all_objections(
    here: &DomuSnapshot,
    there: Option<&DomuSnapshot>,
    migration: &Migration,
) -> Vec<Objection> {
    let mut found = match (migration.transfer, there) {
        (Transfer::Live, _) => {
            let mut checks = Checks::run_common(here, there, migration);
            if let Some(there) = there {
                checks.check_config_differences(there);
            }
            // `there` is missing if this host has no key. In a `reverse` the source is the peer,
            // which may lack a key although both hosts could be inspected.
            if there.is_none() || here.capabilities().is_keyless() {
                checks.check_disks_without_key();
            }
            checks.objections
        }
        (Transfer::Cold, Some(there)) => cold::objections(here, there, migration),
        (Transfer::Cold, None) => vec![no_key_objection(&migration.to)],
    };
    // A busy domU, one that exists twice, or an interrupted migration can be the cause of all other
    // objections. So only that cause is reported.
    if found.iter().any(|o| o.check == Check::Busy) {
        found.retain(|o| o.check == Check::Busy);
    } else if there.is_some_and(|there| here.exists_twice_with(there)) {
        found.retain(|o| o.check == Check::Name);
    } else if let Some(unfinished) = found.iter().position(|o| o.check == Check::Interrupted) {
        found = vec![found.swap_remove(unfinished)];
    }
    found
}

/// The two hosts of a migration, and the objections found so far. Each method that checks something
/// adds to `objections`.
struct Checks<'a> {
    here: &'a DomuSnapshot,
    there: Option<&'a DomuSnapshot>,
    migration: &'a Migration,
    objections: Vec<Objection>,
}

impl<'a> Checks<'a> {
    /// Makes the checks that live migrations and cold moves have in common.
    fn run_common(
        here: &'a DomuSnapshot,
        there: Option<&'a DomuSnapshot>,
        migration: &'a Migration,
    ) -> Checks<'a> {
        let mut checks = Checks {
            here,
            there,
            migration,
            objections: vec![],
        };
        checks.check_source();
        checks.check_replicas();
        checks.check_guest_can_migrate();
        if let Some(there) = there {
            checks.check_target(there);
        }
        checks
    }

    fn add_objection(&mut self, check: Check, what: Message, advice: Advice) {
        self.objections.push(Objection::new(check, what, advice));
    }
}

/// The checks to report as passed when there is no objection: all that could be made, except the
/// ignored ones.
pub(crate) fn passed_checks(there: Option<&DomuSnapshot>, ignored: &[Check]) -> Vec<Check> {
    let all = Check::ALL.into_iter();
    let made = all.filter(|(_, _, needed)| there.is_some() || *needed == SnapshotsNeeded::Source);
    made.map(|(check, ..)| check)
        .filter(|check| !ignored.contains(check))
        .collect()
}

/// The checks that `--ignore` would have to name to get past these objections; `None` if one of
/// them cannot be ignored.
pub(crate) fn checks_to_ignore(objections: &[Objection]) -> Option<Vec<Check>> {
    let can_be_ignored = objections.iter().all(Objection::can_be_ignored);
    can_be_ignored.then(|| unique(objections.iter().map(|o| o.check)))
}

/// The hint with the `--ignore` options that get past these objections; empty if one of them cannot
/// be ignored.
pub(crate) fn ignore_hint(objections: &[Objection]) -> Message {
    let Some(checks) = checks_to_ignore(objections) else {
        return Message::default();
    };
    let options = checks.iter().map(|check| format!("--ignore {check}"));
    let mut text = msg!("\nTo migrate anyway, add: {}", join(options, " "));
    if checks.contains(&Check::Disks) {
        text += msg!(
            "\nThat assumes that both hosts see the same data on these disks, as on a SAN. A duplicate will not do."
        );
    }
    text
}

pub(crate) fn target_is_this_host(to: &HostName) -> Objection {
    Objection::new(
        Check::Host,
        msg!("{} is this host", to),
        Advice::Do(msg!("Name another host in {}.", migrate_tab::PATH)),
    )
}

pub(crate) fn no_key_objection(host: &HostName) -> Objection {
    let setup = OwnCommand::Setup(host.as_str()).as_fix();
    Objection::unreachable(msg!("there is no migration key for {}", host), setup)
}

/// What the domU needs on `there`, in MiB.
pub(crate) fn memory_needed(
    here: &DomuSnapshot,
    there: &DomuSnapshot,
    migration: &Migration,
) -> u64 {
    match migration.transfer {
        Transfer::Live => here.memory_needed(),
        Transfer::Cold => cold::as_it_will_boot(here, there, migration).memory_needed(),
    }
}

pub(crate) fn no_config_objection(
    here: &DomuSnapshot,
    source_config: &ConfigSnapshot,
    to: &HostName,
) -> Objection {
    Objection::new(
        Check::Config,
        msg!("{} has no config file for {}", to, here.domu),
        Advice::Do(msg!("Copy {} to {}.", source_config.path, to)),
    )
}

/// The objection that `migrate2` on the host that has the domU would not send it to `us`.
/// This is for `reverse`, so `there` is the source, and `us` the target.
pub(crate) fn refusal_to_send(there: &DomuSnapshot, us: &HostName) -> Option<Objection> {
    // For a migration in flight, the objection is `Check::Interrupted`.
    if there.has_migration_in_flight() || there.may_be_fetched_by(us) {
        return None;
    }
    let (host, domu) = (&there.host, &there.domu);
    let add = format!("echo '{domu}  {us}  --live' >>{}", migrate_tab::PATH);
    let advice = match there.table_hosts {
        // A second entry would make both invalid.
        Some(_) => Advice::Do(msg!("Add {} to its entry on {}.", us, host)),
        None => Advice::Fix(add).on(host),
    };
    let what = msg!("{} has no entry for {} with {}", host, domu, us);
    Some(Objection::new(Check::Host, what, advice))
}

/// Whether `there` could not send the domU back, for lack of a migration key.
///
/// A host without a key sends over root's own ssh, or with xend, so `migrate2` takes no part. That
/// is not enough for a disk that neither `block-drbd` nor DRBD itself promotes, nor for a shared
/// resource, which `migrate2` has to check.
pub(crate) fn has_no_way_back(here: &DomuSnapshot, there: &DomuSnapshot) -> bool {
    let needs_migrate2 = here
        .disks
        .iter()
        .any(|disk| disk.resource.is_some() && disk.promoter == Promoter::Nobody)
        || !here.shared_resources().is_empty();
    let has_no_root_ssh = there
        .details()
        .is_some_and(|details| details.root_ssh == Some(false));
    there.capabilities().is_keyless() && (needs_migrate2 || has_no_root_ssh)
}

/// The advice for a migration that does not arrive. After a cut link the receiver may wait for
/// ever, until `recover` ends it.
pub(crate) fn recover_if_it_does_not_arrive(domu: &DomuName) -> Advice {
    Advice::recover(domu).when(msg!("it does not arrive"))
}

fn try_later() -> Advice {
    Advice::Do(msg!("Try again later."))
}

fn fix_that() -> Advice {
    Advice::Do(msg!("Fix that, then try again."))
}

#[cfg(test)]
mod tests;
