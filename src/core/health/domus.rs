//! Checks each domU as if it were to migrate now: to every host of its entry, or back from where it
//! is.
//!
//! It reports what the migration itself would refuse ([`crate::core::migration::precheck`]). A peer
//! needs no table entry to send a domU back: its state file says where the domU came from.
//!
//! The results are added to `findings`. Each has a subject and a word for its kind, such as
//! `"drbd"`. A *partner* is a host of the domU's entry, or its home if it is visiting.

use crate::core::advice::{Advice, Note};
use crate::core::command::OwnCommand;
use crate::core::diagnostic::Subject;
use crate::core::fleet::{Domu, Location, Problem, running_twice_warning};
use crate::core::health::{CheckedDomu, Finding, HostFacts, KeyState};
use crate::core::lifecycle::configs;
use crate::core::migrate_tab;
use crate::core::migration::Migration;
use crate::core::migration::precheck::{self, Check, Objection};
use crate::core::names::{DomuName, HostName};
use crate::core::network;
use crate::core::similar;
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::MigrationState;
use crate::core::storage::own_resource_advice;
use crate::msg;
use std::ops::ControlFlow;

/// Checks each domU that `check` was asked about.
pub(crate) fn check_domus(facts: &HostFacts<'_>, findings: &mut Vec<Finding>) {
    for checked in &facts.domus {
        if let Some(here) = facts.snapshot_here(checked) {
            check_domu(facts, checked, here, findings);
        }
    }
}

/// Checks one domU: its problems, its config, and then its next migration.
fn check_domu(
    facts: &HostFacts<'_>,
    checked: &CheckedDomu,
    here: &DomuSnapshot,
    findings: &mut Vec<Finding>,
) {
    let domu = &checked.domu;
    let on_all_hosts = Domu::from_snapshots(here, facts.snapshots_of_peers(checked));
    if report_problems(domu, &on_all_hosts, &here.host, findings).is_break() {
        return;
    }
    findings.extend(warning_of_loss_at_restart(facts, &on_all_hosts, here));
    if let Some(running) = on_all_hosts
        .current_host()
        .and_then(|on_host| on_host.snapshot)
    {
        for note in network::cards_without_mac(running, here) {
            findings.push(Finding::warning(domu, "config", note));
        }
    }
    check_next_migration(facts, checked, here, &on_all_hosts, findings);
}

/// Reports those of the domU's problems that `check` shows as well as `status`. `Break`: one of
/// them makes all further checks of the domU pointless.
fn report_problems(
    domu: &DomuName,
    on_all_hosts: &Domu<'_>,
    us: &HostName,
    findings: &mut Vec<Finding>,
) -> ControlFlow<()> {
    for problem in on_all_hosts.problems() {
        let note = problem.note(us);
        match problem.problem {
            Problem::TwoHomes(..) | Problem::RehomedWhileAway(_) => {
                findings.push(Finding::warning(domu, "table", note));
            }
            // The checks of a migration do not report this, as the domU can still leave.
            Problem::LocalDiskFailed { .. } if problem.host == *us => {
                findings.push(Finding::fault(domu, "drbd", note));
            }
            Problem::NoUplink { .. } => {
                findings.push(Finding::fault(domu, "bridges", note));
            }
            // The checks of a migration would only show its consequences.
            Problem::RunningOnSecondary(_) => {
                findings.push(Finding::fault(domu, "drbd", note));
                return ControlFlow::Break(());
            }
            // The other problems are left to the checks of a migration, and to `status`.
            _ => {}
        }
    }
    ControlFlow::Continue(())
}

/// Checks the migration that fits where the domU is: the return if it runs on another host, and
/// otherwise the migration to each partner. If there is none to check, it reports why.
fn check_next_migration(
    facts: &HostFacts<'_>,
    checked: &CheckedDomu,
    here: &DomuSnapshot,
    on_all_hosts: &Domu<'_>,
    findings: &mut Vec<Finding>,
) {
    let domu = &checked.domu;
    if here.domains.is_empty()
        && let Some(on_host) = on_all_hosts
            .hosts
            .iter()
            .find(|on_host| on_host.running_domain().is_some())
        && let Some(there) = on_host.snapshot
    {
        return check_return(facts, checked, on_host.host, there, here, findings);
    }
    // This host only has the disks of another host's domU, so there is no migration to check.
    if let Some(host) = on_all_hosts.primary_host_if_standby() {
        return findings.push(Finding::ok(domu, "domu", msg!("running on {}", host)));
    }
    if checked.partners.is_empty() {
        return check_without_valid_entry(facts, checked, here, findings);
    }
    // An entry for a domU of which no host knows anything may have a mistyped name.
    if let Some(line) = checked.table_line
        && on_all_hosts.location == Location::NotFound
        && !on_all_hosts.is_kept_off()
    {
        let path = migrate_tab::PATH;
        let what = msg!("{}:{}: no domU or config named \"{}\"", path, line, domu);
        let note = Note::new(what, suggest_similar_name(facts, domu));
        return findings.push(Finding::fault(Subject::File("table"), "table", note));
    }
    check_migrations_to_partners(facts, checked, here, on_all_hosts, findings);
}

/// Checks a domU that has no valid entry in the table, and so no migration to check.
fn check_without_valid_entry(
    facts: &HostFacts<'_>,
    checked: &CheckedDomu,
    here: &DomuSnapshot,
    findings: &mut Vec<Finding>,
) {
    let domu = &checked.domu;
    // With a valid entry, the checks of the migration would object to the StandAlone disk.
    if let Some(split) = running_twice_warning(here) {
        let advice = Advice::recover(domu);
        findings.push(Finding::fault(
            domu,
            "drbd",
            Note::new(split.what, [advice]),
        ));
    }
    // The error in its entry is a finding of its own.
    if checked.table_line.is_some() {
        return;
    }
    if let Some(takeover) = facts.here.taken_over.get(domu) {
        let what = match &takeover.home {
            Some(home) => msg!("taken over from {}", home),
            None => msg!("taken over; its home is unknown"),
        };
        return findings.push(Finding::ok(domu, "domu", what));
    }
    if let Some(why) = here.why_tied_to_this_host() {
        return findings.push(Finding::warning(
            domu,
            "disks",
            Note::new(why, [own_resource_advice()]),
        ));
    }
    let path = migrate_tab::PATH;
    let what = msg!("no entry in {}, so migrate ALL leaves it here", path);
    let init = OwnCommand::InitWrite.to_string();
    let advice = Advice::If(msg!("no other host lists it"), init);
    findings.push(Finding::warning(domu, "table", Note::new(what, [advice])));
}

/// Suggests the known domU that a mistyped name may mean.
fn suggest_similar_name(facts: &HostFacts<'_>, domu: &DomuName) -> Option<Advice> {
    let others: Vec<&DomuName> = facts
        .known_domu_names
        .iter()
        .filter(|name| *name != domu)
        .collect();
    let meant = similar::most_similar(domu.as_str(), &others);
    meant.map(|name| Advice::Do(msg!("Did you mean \"{}\"?", name)))
}

/// The warning for a running domU that has disks, network cards or memory that its config here
/// lacks.
fn warning_of_loss_at_restart(
    facts: &HostFacts<'_>,
    on_all_hosts: &Domu<'_>,
    here: &DomuSnapshot,
) -> Option<Finding> {
    let running = on_all_hosts
        .hosts
        .iter()
        .find(|on_host| on_host.running_domain().is_some())?
        .snapshot?;
    let (config, defined) = (here.config.found()?, facts.here.config(&here.domu)?);
    let lost = configs::lost_at_next_start(running, here, &defined.resources)?;
    let what = msg!(
        "a restart or a failover would lose what it has now: {}",
        lost
    );
    let advice = Advice::Do(msg!("Correct {} on {}.", config.path, here.host));
    Some(Finding::warning(
        &here.domu,
        "config",
        Note::new(what, [advice]),
    ))
}

/// Checks the migration from here to each host of the domU's entry.
fn check_migrations_to_partners(
    facts: &HostFacts<'_>,
    checked: &CheckedDomu,
    here: &DomuSnapshot,
    on_all_hosts: &Domu<'_>,
    findings: &mut Vec<Finding>,
) {
    let domu = &checked.domu;
    let partners = checked.partners.iter();
    let partners: Vec<PartnerCheck<'_>> = partners
        .map(|host| PartnerCheck::new(facts, checked, host, here))
        .collect();
    let common = common_objections(&partners);
    findings.extend(
        common
            .iter()
            .map(|objection| finding(&domu.into(), objection)),
    );
    let is_stopped_away = has_stopped_while_away(on_all_hosts);
    if let Some(entry) = &here.state_entry
        && is_stopped_away
    {
        let what = msg!("stopped on {}", entry.host);
        let advice = on_all_hosts.here().how_to_start(domu);
        findings.push(Finding::fault(domu, "domu", Note::new(what, [advice])));
    }
    let has_faulty_entry = facts
        .table_faults
        .iter()
        .any(|fault| Some(fault.line) == checked.table_line);
    // `migrate` refuses an entry that has a fault, and a domU that is stopped away is not here to
    // be sent. The objections show neither, so the lack of one is not enough to call it ready.
    let may_be_ready = !has_faulty_entry && !is_stopped_away;
    for partner in &partners {
        let about = Subject::Migration(domu.clone(), partner.host.clone());
        for objection in &partner.objections {
            if !common
                .iter()
                .any(|reported| reported.what == objection.what)
            {
                findings.push(finding(&about, objection));
            }
        }
        let Some(there) = partner.there else {
            continue;
        };
        warn_about_partner(facts, domu, partner.host, here, there, findings);
        if may_be_ready && partner.would_take_domu() {
            let what = match here.running_domain() {
                Some(_) => msg!("ready"),
                None => msg!("ready, but stopped"),
            };
            findings.push(Finding::ready(&about, what));
        }
    }
    // Without this, the report might not mention the domU. It is no fault of the domU, because
    // each unreachable peer has a finding of its own.
    let is_unseen =
        |partner: &PartnerCheck<'_>| partner.there.is_none() && partner.objections.is_empty();
    if here.running_domain().is_some() && partners.iter().all(is_unseen) {
        let what = msg!("not checked, its peers are unreachable");
        findings.push(Finding::ok(domu, "domu", what));
    }
}

/// Whether the domU has migrated away, and has ended there without a `stop`.
fn has_stopped_while_away(on_all_hosts: &Domu<'_>) -> bool {
    on_all_hosts.here().has_state(MigrationState::Away)
        && on_all_hosts.location == Location::Stopped
        && !on_all_hosts.is_kept_off()
}

/// The objections that all partners have, if there are several partners. They come from a problem
/// of this host, and are reported once.
fn common_objections<'a>(partners: &'a [PartnerCheck<'_>]) -> Vec<&'a Objection> {
    match partners {
        [first, others @ ..] if !others.is_empty() => {
            let is_common =
                |objection: &&Objection| others.iter().all(|other| other.has(objection));
            first.objections.iter().filter(is_common).collect()
        }
        _ => vec![],
    }
}

/// Warns of what does not prevent the migration to `partner`, but may cause trouble afterwards.
fn warn_about_partner(
    facts: &HostFacts<'_>,
    domu: &DomuName,
    partner: &HostName,
    here: &DomuSnapshot,
    there: &DomuSnapshot,
    findings: &mut Vec<Finding>,
) {
    let about = Subject::Migration(domu.clone(), partner.clone());
    for what in configs::missed_changes(here, there) {
        let fix = OwnCommand::CheckSync.as_fix();
        findings.push(Finding::warning(&about, "config", Note::new(what, [fix])));
    }
    if configs::has_other_disks_in_copy(here, there) {
        let what = msg!(
            "{} has taken it over, with other disks in its config",
            there.host
        );
        findings.push(Finding::warning(
            &about,
            "config",
            Note::new(what, [configs::advice_to_compare_configs()]),
        ));
    }
    warn_of_bridge_settings(here, there, findings);
    for what in precheck::cautions(here, there) {
        findings.push(Finding::warning(&about, "guest", what));
    }
    // A partner that cannot reach this host at all has one finding for all domUs.
    if precheck::has_no_way_back(here, there) && !facts.has_reverse_ssh_error(partner) {
        let what = msg!(
            "{} has no migration key, so {} cannot come back",
            partner,
            domu
        );
        let setup = OwnCommand::Setup(here.host.as_str()).as_fix().on(partner);
        findings.push(Finding::warning(
            &about,
            "way-back",
            Note::new(what, [setup]),
        ));
    }
}

/// Warns of the settings of bridges, each once, however many domUs are on it.
fn warn_of_bridge_settings(
    source: &DomuSnapshot,
    target: &DomuSnapshot,
    findings: &mut Vec<Finding>,
) {
    for note in network::warnings(source, target) {
        let finding = Finding::warning(&target.host, "bridges", note);
        if !findings.contains(&finding) {
            findings.push(finding);
        }
    }
}

/// The check of a domU's migration to one host of its entry.
struct PartnerCheck<'a> {
    host: &'a HostName,
    /// The domU on that host. `None`: the host did not answer.
    there: Option<&'a DomuSnapshot>,
    objections: Vec<Objection>,
}

impl<'a> PartnerCheck<'a> {
    fn new(
        facts: &'a HostFacts<'_>,
        checked: &CheckedDomu,
        host: &'a HostName,
        here: &DomuSnapshot,
    ) -> PartnerCheck<'a> {
        let there = facts.snapshot_on(host, checked);
        let migration = Migration {
            has_custom_transport: checked.has_custom_transport,
            ..Migration::to(host, facts.here.now)
        };
        let mut objections = objections(here, there, &migration);
        // If this host has a migration key and the partner did not answer, the partner has a
        // finding of its own, which covers its DRBD connections. So only the objections about the
        // domU itself are kept. Without a key no partner can answer, and all objections are kept.
        if there.is_none() && facts.key.state != KeyState::Missing {
            objections.retain(|objection| {
                matches!(
                    objection.check,
                    Check::Domu | Check::Interrupted | Check::Busy | Check::Disks | Check::Devices
                )
            });
        }
        // That the domU is stopped is no fault. It is reported as "ready, but stopped".
        if here.domains.is_empty() && here.read_errors.is_empty() {
            objections.retain(|objection| objection.check != Check::Domu);
        }
        PartnerCheck {
            host,
            there,
            objections,
        }
    }

    /// Whether the host has answered, is not in maintenance, and has no objection that lasts. That
    /// the domU is busy ends by itself.
    fn would_take_domu(&self) -> bool {
        let mut objections = self.objections.iter();
        self.there.is_some_and(|there| there.maintenance.is_none())
            && objections.all(|objection| objection.check == Check::Busy)
    }

    fn has(&self, objection: &Objection) -> bool {
        self.objections.iter().any(|own| own.what == objection.what)
    }
}

/// Checks the migration from `host` back home.
fn check_return(
    facts: &HostFacts<'_>,
    checked: &CheckedDomu,
    host: &HostName,
    there: &DomuSnapshot,
    here: &DomuSnapshot,
    findings: &mut Vec<Finding>,
) {
    let about = Subject::Return(checked.domu.clone(), host.clone());
    let this_host = &here.host;
    let migration = Migration {
        home: Some(this_host.clone()),
        ..Migration::to(this_host, facts.here.now)
    };
    for what in configs::missed_changes(here, there) {
        let fix = OwnCommand::CheckSync.as_fix();
        findings.push(Finding::warning(&about, "config", Note::new(what, [fix])));
    }
    warn_of_bridge_settings(there, here, findings);
    let objections = objections(there, Some(here), &migration);
    for objection in &objections {
        // The messages say "here" and "there" as seen from the sending host.
        let mut reported = finding(&about, objection);
        reported.diagnostic.note.what = msg!("{} (reported by {})", reported.what(), host);
        findings.push(reported);
    }
    if let Some(objection) = precheck::refusal_to_send(there, this_host) {
        findings.push(Finding::fault(
            &about,
            "way-back",
            Note::new(objection.what, [objection.advice]),
        ));
    } else if objections.is_empty() && here.maintenance.is_none() {
        findings.push(Finding::ready(&about, msg!("ready to return")));
    }
}

/// The objections to a migration, without the target's maintenance. That is intended, so it gets
/// one warning about the host, and is no fault of each domU.
fn objections(
    source: &DomuSnapshot,
    target: Option<&DomuSnapshot>,
    migration: &Migration,
) -> Vec<Objection> {
    let target = target.map(|target| DomuSnapshot {
        maintenance: None,
        ..target.clone()
    });
    let mut objections = precheck::objections(source, target.as_ref(), migration, &[]);
    if let Some(target) = &target {
        precheck::note_if_cold_works(&mut objections, source, target, migration, &[]);
    }
    objections
}

/// Turns an objection to a migration into a finding.
fn finding(about: &Subject, objection: &Objection) -> Finding {
    let word = match objection.check {
        Check::Domu => "domu",
        Check::Interrupted => "flight",
        Check::Host | Check::Protocol | Check::Toolstack | Check::Versions => "versions",
        Check::Busy => "busy",
        Check::Name => "name",
        Check::Drbd => "drbd",
        Check::DualPrimary => "window",
        Check::Memory => "memory",
        Check::Config => "config",
        Check::Bridges => "bridges",
        Check::Disks => "disks",
        Check::Cpu => "cpu",
        Check::Devices => "devices",
        Check::Files => "files",
    };
    let (mut what, advice) = (objection.what.clone(), objection.advice.clone());
    if objection.can_move_cold {
        what += msg!("; it can move with --cold");
    }
    match objection.check {
        // It will end by itself.
        Check::Busy => Finding::warning(about, word, Note::new(what, [advice])),
        _ => Finding::fault(about, word, Note::new(what, [advice])),
    }
}

impl HostFacts<'_> {
    pub(super) fn snapshot_here(&self, checked: &CheckedDomu) -> Option<&DomuSnapshot> {
        self.here.health.as_deref()?.snapshot_of(&checked.domu)
    }

    /// The snapshot of a domU on a host. `None`: the host did not answer.
    pub(super) fn snapshot_on(
        &self,
        host: &HostName,
        checked: &CheckedDomu,
    ) -> Option<&DomuSnapshot> {
        let (_, health) = self.answer(host)?;
        health.snapshot_of(&checked.domu)
    }

    /// Whether no domU can return from that host. That is a finding about the host.
    fn has_reverse_ssh_error(&self, host: &HostName) -> bool {
        self.answer(host)
            .and_then(|(_, health)| health.reverse_ssh_error.as_ref())
            .is_some()
    }

    fn snapshots_of_peers(&self, checked: &CheckedDomu) -> impl Iterator<Item = &DomuSnapshot> {
        let hosts = self.peer_answers.iter().map(|asked| &asked.host);
        hosts.filter_map(|host| self.snapshot_on(host, checked))
    }
}
