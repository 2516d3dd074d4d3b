//! What `check` finds: everything that would prevent a migration, or make the next failure worse.
//!
//! [`findings`] takes the [`HostFacts`] that `check` has gathered, and returns a list of
//! [`Finding`]s. Like `core`, this folder only decides: it reads no file and asks no host. The
//! checks are in these modules:
//!
//! * `host`: the key, the connection to each peer and back, versions, clocks, what starts at boot.
//! * `hotplug`: the script for `drbd:` disks, and xendomains.
//! * `disks`: DRBD's options, in drbd.conf and in force.
//! * `domus`: each domU as if it were to migrate now ([`crate::core::migration::precheck`]).
//! * `evacuation`: all domUs together, as `migrate ALL` would plan them.
//! * `fleet`: what [`crate::core::fleet::diagnosis`] finds beyond that, and what the death of a
//!   host would leave down.
//! * `power`: whether `failover --power-off` would work. It has facts of its own, which
//!   `check/beyond_domus.rs` gathers.

pub(crate) mod disks;
pub(crate) mod domus;
mod evacuation;
pub(crate) mod fleet;
pub(crate) mod host;
mod hotplug;
pub(crate) mod power;

use crate::core::batch::deadline::MigrationSpeeds;
use crate::core::config::file_error::Fault;
use crate::core::fleet::failover::Rehearsal;
use crate::core::fleet::model::HostAnswer;
use crate::core::inventory::{Health, HostProblem, Inventory};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::finding::{Finding, Severity, Subject};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::view::DomuView;
use std::time::Duration;

/// The code for a domain that xen-drbd does not manage. It is no warning, because a domU may be
/// meant to stay on its host.
pub(crate) const LEFT_OUT: &str = "left-out";

/// The code for a domU that could migrate now.
const READY: &str = "ready";

/// The code for a peer that was not reached, so that its other problems are unknown.
const UNREACHABLE: &str = "unreachable";

/// Everything that `check` has gathered, here and from the peers.
#[derive(Debug, Clone)]
pub(crate) struct HostFacts<'a> {
    pub here: &'a Inventory,
    pub key: Key,
    /// The errors in the table entries of the domUs that are checked.
    pub table_faults: Vec<Fault>,
    /// Every domU that has a config file here. A mistyped name in the table may mean one of them.
    pub known_domu_names: Vec<DomuName>,
    /// The table exists.
    pub has_table: bool,
    /// The duplicate of the state file is up to date.
    pub is_state_duplicate_current: bool,
    pub peer_answers: &'a [HostAnswer],
    /// The time before the peers were asked and after the last answer, by this host's clock, in
    /// seconds since 1970.
    pub asked_between: (u64, u64),
    /// The domUs that `check` was asked about.
    pub domus: Vec<CheckedDomu>,
    /// The deadline of the evacuation at shutdown, if that is enabled.
    pub evacuation_deadline: Option<Duration>,
    /// How fast migrations are, for estimating whether the evacuation meets its deadline.
    pub speeds: MigrationSpeeds,
    /// What `failover ALL` would do if a host died now.
    pub rehearsal: Rehearsal,
}

/// A domU that `check` was asked about, with its entry in the table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct CheckedDomu {
    pub domu: DomuName,
    /// The hosts that it is checked against: those of its entry, and its home if it is visiting.
    pub partners: Vec<HostName>,
    /// The hosts among which `migrate` would choose now, also for a domU without an entry. The
    /// check of the evacuation plans with these.
    pub route: Vec<HostName>,
    /// The domU's entry has its own transport (`xl -s`).
    pub has_custom_transport: bool,
    /// The line number of its entry in the table, even if that entry has an error.
    pub table_line: Option<u32>,
}

/// The migration key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Key {
    pub path: String,
    pub state: KeyState,
}

/// What is known of the file of the migration key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum KeyState {
    Missing,
    /// The key exists, but its permissions could not be read.
    ReadError,
    /// The key has a passphrase, which a daemon cannot type.
    HasPassphrase,
    /// The key belongs to another user than root.
    NotOwnedByRoot,
    /// The permission bits, of a good key or of one that other users have access to. The latter is
    /// reported first, so such a key was not tested for a passphrase.
    Mode(u32),
}

/// What the checks have found so far. Nothing is refused because of a warning. A *fault* is
/// critical: a migration would be refused or fail.
#[derive(Debug, Default)]
pub(crate) struct Findings(pub Vec<Finding>);

/// A host that has answered with the facts for `check`.
struct CheckedHost<'a> {
    /// The host on which `check` runs, and for which the advice is worded.
    us: &'a HostName,
    host: &'a HostName,
    inventory: &'a Inventory,
    /// The part of the inventory with the further facts that `check` needs.
    health: &'a Health,
}

/// Runs all checks. The findings come in the order in which they should be solved: the connections
/// to the peers, DRBD, then each domU.
pub(crate) fn findings(facts: &HostFacts<'_>) -> Findings {
    let mut findings = Findings::default();
    host::check_key(facts, &mut findings);
    host::check_table(facts, &mut findings);
    host::check_state_file_duplicate(facts, &mut findings);
    host::check_this_host(facts, &mut findings);
    for answer in facts.peer_answers {
        host::check_peer(facts, answer, &mut findings);
    }
    disks::check_drbd_options(facts, &mut findings);
    domus::check_domus(facts, &mut findings);
    evacuation::check_deadline(facts, &mut findings);
    evacuation::check_memory(facts, &mut findings);
    fleet::check_hangs(facts, &mut findings);
    fleet::check_failovers(facts, &mut findings);
    findings
}

/// Whether a migration would be refused or fail. An unreachable peer does not count here, see
/// [`has_unreachable_peer`].
pub(crate) fn has_faults(found: &[Finding]) -> bool {
    found
        .iter()
        .any(|finding| finding.is_fault() && !finding.is_unreachable_peer())
}

/// Whether a peer could not be reached, so that the findings are incomplete.
pub(crate) fn has_unreachable_peer(found: &[Finding]) -> bool {
    found.iter().any(Finding::is_unreachable_peer)
}

impl Finding {
    /// The word of `check --json`, which stands for several codes.
    pub(crate) fn check(&self) -> &'static str {
        match self.code {
            READY => "domu",
            UNREACHABLE => "peer",
            code => code,
        }
    }

    pub(crate) fn is_unreachable_peer(&self) -> bool {
        self.code == UNREACHABLE
    }

    pub(crate) fn is_fault(&self) -> bool {
        self.severity > Severity::Warning
    }

    /// The domU of this finding, if it says that the domU is ready to migrate or to return.
    pub(crate) fn ready_domu(&self) -> Option<&DomuName> {
        self.subject.domu().filter(|_| self.code == READY)
    }

    pub(crate) fn is_unmanaged_domain(&self) -> bool {
        self.code == LEFT_OUT
    }
}

impl Findings {
    pub(crate) fn ok(&mut self, about: impl Into<Subject>, code: &'static str, what: Message) {
        self.0.push(Finding::new(about, code, Severity::Ok, what));
    }

    pub(crate) fn warn(
        &mut self,
        about: impl Into<Subject>,
        code: &'static str,
        what: Message,
        advice: impl IntoIterator<Item = Advice>,
    ) {
        self.0
            .push(Finding::warning(about, code, Note::new(what, advice)));
    }

    pub(crate) fn fault(
        &mut self,
        about: impl Into<Subject>,
        code: &'static str,
        what: Message,
        advice: impl IntoIterator<Item = Advice>,
    ) {
        let note = Note::new(what, advice);
        self.0.push(Finding::critical(about, code, note));
    }

    /// A problem of `host` that `status` reports too, as a warning for a reader on `us`.
    pub(crate) fn warn_of(
        &mut self,
        problem: &HostProblem,
        code: &'static str,
        host: &HostName,
        us: &HostName,
    ) {
        let note = problem.finding(host, us).note;
        self.0.push(Finding::warning(host, code, note));
    }

    /// The number of warnings and faults.
    fn problem_count(&self) -> usize {
        let problems = self.0.iter().filter(|it| it.severity != Severity::Ok);
        problems.count()
    }
}

impl CheckedHost<'_> {
    /// The advice to be followed on this host.
    fn advice(&self, advice: Advice) -> Advice {
        advice.on(self.host).as_seen_from(self.us)
    }

    /// The advice to run a command on this host that fixes the problem.
    fn fix(&self, command: impl ToString) -> Advice {
        self.advice(Advice::Fix(command.to_string()))
    }
}

impl<'a> HostFacts<'a> {
    /// `None` if the inventory lacks the facts for `check`.
    fn checked_host(&self, inventory: &'a Inventory) -> Option<CheckedHost<'a>> {
        Some(CheckedHost {
            us: &self.here.host,
            host: &inventory.host,
            inventory,
            health: inventory.health.as_deref()?,
        })
    }

    fn answer(&self, host: &HostName) -> Option<CheckedHost<'a>> {
        let found = self.peer_answers.iter().find(|peer| peer.host == *host)?;
        self.checked_host(found.answer.as_ref().ok()?)
    }

    /// This host and each peer that has answered.
    fn answered_hosts(&self) -> Vec<CheckedHost<'a>> {
        let peers = self
            .peer_answers
            .iter()
            .filter_map(|peer| self.answer(&peer.host));
        self.checked_host(self.here)
            .into_iter()
            .chain(peers)
            .collect()
    }
}

impl Health {
    /// The view of a domU on this host.
    fn view_of(&self, domu: &DomuName) -> Option<&DomuView> {
        self.views.iter().find(|view| &view.domu == domu)
    }
}

#[cfg(test)]
mod tests;
