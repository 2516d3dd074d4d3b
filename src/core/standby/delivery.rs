//! Decides when a host sends its list to a standby, and what `status` says if that has failed.
//!
//! The host remembers its last attempt for each standby, as a [`Delivery`]. A digest tells whether
//! the list has changed since. A standby that takes the list answers with a *receipt*, which lists
//! only what is wrong: for example, that it has newer configs than this host, as after a restore.

use crate::core::inventory::{HostProblem, ProblemKind};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName, join};
use crate::core::stored::domu_list::{DomuList, ListReceipt};
use crate::core::stored::state_file::Moment;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// After so many seconds the timer sends an unchanged list again: the standby may have lost it.
const RESEND_AFTER_SECONDS: u64 = 15 * 60;

/// Why the lists are sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SyncCause {
    /// `check --sync-only`, which runs every minute.
    Timer,
    /// A command may have changed the list.
    Command,
    /// `check --sync`.
    Operator {
        /// The operator confirms the configs of these domUs. A standby takes them even if it has a
        /// config that seems newer.
        domus: Vec<DomuName>,
        /// The only standby to send to. `None`: all of them.
        peer: Option<HostName>,
    },
}

/// This host's own list, and what each standby has of it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct OwnList {
    pub list: DomuList,
    pub deliveries: BTreeMap<HostName, Delivery>,
    /// The hosts that have ever taken the list.
    #[serde(rename = "takers")]
    pub past_recipients: BTreeSet<HostName>,
}

/// The last attempt to send the list to one host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Delivery {
    /// The digest of what was sent.
    pub digest: String,
    pub at: Moment,
    pub result: DeliveryResult,
}

/// How the last attempt to send the list has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum DeliveryResult {
    Received(ListReceipt),
    /// The host has `xm`.
    TakesNoList,
    Failed(String),
    /// The attempt has failed, but no table entry names the host, and it has never taken a list.
    /// That is no problem: a host that only drbd.conf names need not have a migration key or this
    /// program.
    NoStandby,
}

/// Whether the list with this digest has to be sent to a standby now. `last` is the last attempt
/// for that standby. A list that has changed is always due.
pub(crate) fn is_due(
    last: Option<&Delivery>,
    digest: &str,
    cause: &SyncCause,
    now: Moment,
) -> bool {
    let Some(last) = last.filter(|last| last.digest == digest) else {
        return true;
    };
    let needs_retry = match &last.result {
        // A receipt lists only what is wrong.
        DeliveryResult::Received(receipt) => *receipt != ListReceipt::default(),
        DeliveryResult::Failed(_) => true,
        DeliveryResult::TakesNoList | DeliveryResult::NoStandby => false,
    };
    match cause {
        SyncCause::Operator { .. } => true,
        SyncCause::Command => needs_retry,
        SyncCause::Timer => needs_retry || now.0.abs_diff(last.at.0) >= RESEND_AFTER_SECONDS,
    }
}

impl OwnList {
    /// A standby may know from earlier lists that a domU starts at boot, while this host has
    /// forgotten that. Returns one problem for all such domUs in the receipts, if there are any.
    pub(crate) fn lost_starts_problem(&self) -> Option<HostProblem> {
        let mut domus = BTreeSet::new();
        for delivery in self.deliveries.values() {
            if let DeliveryResult::Received(receipt) = &delivery.result {
                domus.extend(&receipt.lost_starts_at_boot);
            }
        }
        problem_of_lost_starts_at_boot(&domus)
    }

    /// The problems for `status`: the failed deliveries, and all that the receipts report.
    pub(crate) fn problems(&self) -> Vec<HostProblem> {
        let mut problems = Vec::from_iter(self.lost_starts_problem());
        for (host, delivery) in &self.deliveries {
            match &delivery.result {
                DeliveryResult::Received(receipt) => add_problems(&mut problems, host, receipt),
                DeliveryResult::Failed(why) => {
                    let what = msg!("cannot send the list of domUs to {}: {}", host, why);
                    let sync = OwnCommand::CheckSync.as_fix_if(msg!("{} is reachable again", host));
                    let problem = HostProblem::new(ProblemKind::StandbyNotReady, what, Some(sync));
                    problems.push(problem);
                }
                DeliveryResult::TakesNoList | DeliveryResult::NoStandby => {}
            }
        }
        problems
    }

    /// Whether the table entry of a listed domU names the host, or the host has taken the list
    /// before.
    pub(crate) fn is_standby(&self, host: &HostName) -> bool {
        let records = self.list.current_records();
        let table_entries = records.filter_map(|(_, listed)| listed.entry.as_ref());
        let mut table_hosts = table_entries.flat_map(|entry| &entry.hosts);
        self.past_recipients.contains(host) || table_hosts.any(|other| other == host)
    }
}

/// The problem of a host that has forgotten that these domUs start at boot.
pub(crate) fn problem_of_lost_starts_at_boot(domus: &BTreeSet<&DomuName>) -> Option<HostProblem> {
    let what = msg!(
        "these domUs no longer start at boot, because their configs were lost: {}",
        join(domus, ", ")
    );
    (!domus.is_empty()).then(|| HostProblem::of_lost_files(what))
}

/// The problem of a timer that cannot even derive or save the list.
pub(crate) fn timer_problem(why: &str) -> HostProblem {
    let what = msg!("cannot send the list of domUs: {}", why);
    let sync = OwnCommand::CheckSync.as_fix_if(msg!("that is resolved"));
    HostProblem::new(ProblemKind::Timer, what, Some(sync))
}

/// Adds the problems in a standby's receipt: domUs that the list lacks, newer configs there, and
/// refusals.
fn add_problems(problems: &mut Vec<HostProblem>, host: &HostName, receipt: &ListReceipt) {
    if !receipt.unmentioned_domus.is_empty() {
        let domus = join(&receipt.unmentioned_domus, ", ");
        let what = msg!(
            "{} has domUs of this host that are missing here: {}",
            host,
            domus
        );
        problems.push(HostProblem::of_lost_files(what));
    }
    for domu in &receipt.domus_with_newer_config {
        let what = msg!(
            "{} has a newer config of {}, as after a restore of this host",
            host,
            domu
        );
        problems.push(HostProblem::of_lost_files(what));
    }
    for (domu, why) in &receipt.refused {
        let what = msg!("{} cannot take over {}: {}", host, domu, why);
        problems.push(HostProblem::new(ProblemKind::StandbyNotReady, what, None));
    }
}
