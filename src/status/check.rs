//! `xen-migrate check [ALL|DOMU…] [--peer HOST]`: everything that would prevent a migration or a
//! failover.
//!
//! This file collects facts from this host and, in parallel, from its peers.
//! [`crate::core::health`] finds the problems in them, each as a [`Finding`].
//!
//! [`run`] is the command. [`run_checks`] does the collecting, also for Nagios, and `print` shows
//! the findings to a person. The *partners* of a domU are the hosts of its table entry, and its
//! home if it is visiting.

use crate::cli::status::CheckArgs;
use crate::core::advice::Advice;
use crate::core::batch::deadline;
use crate::core::batch::planner::PlanRules;
use crate::core::diagnostic::Subject;
use crate::core::drbd::Replica;
use crate::core::exit::{CommandResult, Exit};
use crate::core::fleet::{Dependent, DrbdLink, Fleet, HostAnswer, Rehearsal};
use crate::core::health::{self, CheckedDomu, Finding, HostFacts, Key, KeyState, Level};
use crate::core::inventory::{Inventory, InventoryScope};
use crate::core::message::Message;
use crate::core::migrate_options;
use crate::core::names::{DomuName, HostName, ResourceName, add_host, join};
use crate::core::protocol::scope_word;
use crate::core::settings::SettingsFile;
use crate::core::snapshot::DomuSnapshot;
use crate::core::standby::delivery::SyncCause;
use crate::core::status_file::{MigrationState, Moment};
use crate::core::wire::options::WireOptions;
use crate::fleet::own_inventory;
use crate::fleet::{self, FleetRequest, LocalStatus, WithoutKey};
use crate::host::context::Context;
use crate::host::observe::conflicts;
use crate::host::observe::details::Inquiries;
use crate::host::observe::inspect::{HostState, SnapshotPurpose};
use crate::host::store::{domu_lists, history, settings, status_file};
use crate::migration::{route, session};
use crate::msg;
use crate::peer::ssh;
use crate::standby;
use crate::status::{json, rehearsal};
use crate::system::To;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

/// The length of all names in one request. A request has at most 4096 characters, and other words
/// before the names.
const MAX_NAMES_LENGTH: usize = 3500;

/// The output of `check --json`.
#[derive(Serialize)]
struct CheckJson<'a> {
    version: u32,
    host: &'a HostName,
    findings: Vec<FindingJson<'a>>,
}

/// One finding in `check --json`.
#[derive(Serialize)]
struct FindingJson<'a> {
    level: Level,
    about: String,
    check: &'static str,
    what: &'a Message,
    advice: Option<&'a Advice>,
    unreachable: bool,
}

impl<'a> FindingJson<'a> {
    fn of(finding: &'a Finding) -> FindingJson<'a> {
        FindingJson {
            level: finding.level(),
            about: finding.subject().to_string(),
            check: finding.check,
            what: finding.what(),
            advice: finding.advice().first(),
            unreachable: finding.unreachable,
        }
    }
}

/// Runs the checks, and with `--sync` also sends configs, marks and lists. Returns this host's
/// name, the findings, and the number of domUs that were checked.
pub(super) fn run_checks(
    context: Context<'_>,
    args: &CheckArgs,
) -> CommandResult<(HostName, Vec<Finding>, usize)> {
    let host_state = session::host_state(context)?.prefetch_for_many_domus(context.system);
    let mut domus: Vec<CheckedDomu> = domus_to_check(context, &host_state, &args.domus)?
        .into_iter()
        .map(|domu| checked_domu(context, &host_state, domu))
        .collect();
    if let Some(peer) = &args.peer {
        domus.retain(|domu| is_partner_of_domu(&host_state, domu, peer));
    }
    let checks_all = args.domus.is_empty() || args.domus.iter().any(|word| word == "ALL");

    // Collect what this host and the peers show of these domUs. The scope names no resources,
    // because this host finds them itself.
    let scope = InventoryScope {
        domus: domus
            .iter()
            .map(|checked| (checked.domu.clone(), vec![]))
            .collect(),
        health: true,
    };
    let mut here = own_inventory::of(context, host_state.clone(), &scope, None)?;
    // A peer's clock is right if its answer has a time between `asked_from` and `asked_until`.
    let asked_from = Moment::from(context.system.now()).0;
    let mut asked = ask_peers(context, &host_state, &here, &domus, args, checks_all);
    add_disks_of_peers(context, &host_state, &mut here, &asked)?;
    if args.sync {
        sync_configs_and_marks(context, &mut here, &mut asked);
        send_lists(context, args, &domus);
    }
    add_details(context, &mut here, &mut asked);

    let domu_count = domus.len();
    let names: Vec<DomuName> = domus.iter().map(|checked| checked.domu.clone()).collect();
    let table_faults =
        fleet::table_faults(context.system, &host_state, (!checks_all).then_some(&names));
    let known_domu_names = names_in_configs_and_xen(context, &host_state);
    let asked_until = Moment::from(context.system.now()).0;

    // What would not survive each host's death can only be told from the whole fleet, which
    // `--peer` does not ask.
    let whole_fleet = match args.peer {
        Some(_) => None,
        None => Some(fleet::ask_all_except_failed(context, &host_state, &asked)?),
    };
    let mut rehearsal = Rehearsal::default();
    if let Some(fleet) = &whole_fleet {
        rehearsal = rehearsal::rehearse(context.system, fleet, &fleet.domus());
        if !checks_all {
            rehearsal.keep_only(&names);
        }
    }

    // Turn the facts into findings.
    let facts = HostFacts {
        known_domu_names,
        here: &here,
        key: inspect_migration_key(context, &host_state.host),
        table_faults,
        has_table: !host_state.table.is_missing,
        is_state_duplicate_current: status_file::duplicate_matches(context.system),
        peer_answers: &asked,
        asked_between: (asked_from, asked_until),
        rehearsal,
        domus,
        evacuation_deadline: evacuation_deadline(context),
        speeds: history::speeds(context.system, WireOptions::default()),
    };
    let mut findings = health::findings(&facts);
    if checks_all {
        findings.extend(findings_beyond_checked_domus(
            context,
            &facts,
            host_state,
            whole_fleet.as_ref(),
            &names,
        )?);
    }
    findings.extend(settings::findings(context.system));
    Ok((here.host, findings, domu_count))
}

/// The domUs that have a config with a DRBD resource here, or a domain.
fn names_in_configs_and_xen(context: Context<'_>, host_state: &HostState) -> Vec<DomuName> {
    let owners = host_state.resource_owners(context.system).into_iter();
    let running = host_state
        .domains
        .iter()
        .filter_map(|domain| domain.name.parse().ok());
    owners.map(|(_, domu)| domu).chain(running).collect()
}

/// The findings about other domUs than the `checked` ones, and about the files of the hosts. They
/// are looked for only if no domUs were named. `whole_fleet` is `None` with `--peer`.
fn findings_beyond_checked_domus(
    context: Context<'_>,
    facts: &HostFacts<'_>,
    host_state: HostState,
    whole_fleet: Option<&Fleet>,
    checked: &[DomuName],
) -> CommandResult<Vec<Finding>> {
    let mut found = Vec::new();
    if let Some(fleet) = whole_fleet {
        found.extend(dependents(facts, &host_state, fleet));
        found.extend(lost_files(context, fleet));
    }
    let known = fleet::known_domus(context, &host_state);
    let left_out = fleet::unmanaged_domains(context.system, &host_state, &known);
    found.extend(left_out.iter().map(Finding::of_unmanaged_domain));
    found.extend(stray_replicas(context, host_state, checked)?);
    Ok(found)
}

/// The deadline of the evacuation. `None`: this host is not evacuated at its shutdown.
fn evacuation_deadline(context: Context<'_>) -> Option<Duration> {
    let settings = settings::read_without_warnings(context.system, SettingsFile::Evacuation);
    conflicts::evacuates_at_shutdown(context.system).then(|| {
        settings
            .evacuation_deadline
            .unwrap_or(deadline::DEFAULT_SERVICE_DEADLINE)
    })
}

/// The StandAlone resources of domUs that are not checked here, as on a pure standby.
fn stray_replicas(
    context: Context<'_>,
    host_state: HostState,
    checked: &[DomuName],
) -> CommandResult<Vec<Finding>> {
    if !host_state.drbd.replicas.iter().any(Replica::is_standalone) {
        return Ok(Vec::new());
    }
    let status = LocalStatus::of(context, host_state, &[])?;
    let mut found = Vec::new();
    for split in status.stray_replica_problems(context.system) {
        found.push(Finding::of_stray_replica(Subject::Drbd, split.what));
    }
    for domu in status.domus() {
        let is_disconnected = domu.here().links().any(DrbdLink::is_standalone);
        if is_disconnected && !checked.contains(&domu.name) {
            let what = msg!("DRBD is StandAlone, probably a split brain");
            found.push(Finding::of_stray_replica(&domu.name, what));
        }
    }
    Ok(found)
}

/// What the hosts lack of their entries and configs, as after a replacement.
fn lost_files(context: Context<'_>, fleet: &Fleet) -> Vec<Finding> {
    let (this_host, own) = (&fleet.here.host, domu_lists::read_own(context.system).list);
    let mut found = Vec::new();
    for inventory in fleet.inventories() {
        let own_list = (inventory.host == *this_host).then_some(&own);
        let lost = fleet.lost_entries_problem(inventory, own_list);
        let known = inventory
            .problems
            .iter()
            .filter(|problem| problem.is_fixed_by_init());
        for problem in known.chain(&lost) {
            found.push(Finding::of_lost_files(&inventory.host, problem, this_host));
        }
    }
    found
}

/// The domUs on other hosts that need this one, and those that would after `migrate ALL`.
fn dependents(facts: &HostFacts<'_>, host_state: &HostState, fleet: &Fleet) -> Vec<Finding> {
    let keeping_it_up = |planned: &[(ResourceName, HostName)]| {
        let mut dependents = fleet::dependents_in(fleet, host_state, planned);
        dependents.retain(Dependent::keeps_host_up);
        dependents
    };
    let present = keeping_it_up(&[]);
    // Where each resource would be in use after `migrate ALL`.
    let mut planned = Vec::new();
    for planned_move in facts.plan_migrate_all(PlanRules::default()).moves {
        let config = facts.here.config(&planned_move.domu);
        for name in config.iter().flat_map(|config| &config.resources) {
            planned.push((name.clone(), planned_move.to.clone()));
        }
    }
    let mut foreseen = keeping_it_up(&planned);
    foreseen.retain(|dependent| present.iter().all(|other| other.name != dependent.name));
    let mut found: Vec<Finding> = present.iter().map(Finding::of_dependent).collect();
    found.extend(foreseen.iter().map(Finding::of_foreseen_dependent));
    found
}

pub(crate) fn run(context: Context<'_>, args: &CheckArgs) -> CommandResult {
    let (host, found, domu_count) = run_checks(context, args)?;
    if args.json {
        let report = CheckJson {
            version: 1,
            host: &host,
            findings: found.iter().map(FindingJson::of).collect(),
        };
        json::print(context, &report)?;
    } else {
        print(context, &host, &found, domu_count, args.verbose);
    }
    let has_warnings = found.iter().any(|f| f.level() == Level::Warning);
    // An error ends `check` with the code of a refused migration. A warning counts only with
    // `--exit-code`, which promises the code 1.
    Ok(if health::has_faults(&found) {
        Exit::Refused
    } else if health::has_unreachable_peer(&found) {
        Exit::Unreachable
    } else if args.exit_code && has_warnings {
        Exit::Failed
    } else {
        Exit::Done
    })
}

/// Whether a domU may migrate to this host, went there, or came from there.
fn is_partner_of_domu(host_state: &HostState, domu: &CheckedDomu, host: &HostName) -> bool {
    let mut hosts = domu
        .partners
        .iter()
        .chain(host_of_state_entry(host_state, &domu.domu));
    hosts.any(|h| h.same_host(host))
}

/// Takes a domU's snapshot here again if it runs on a peer with resources that the snapshot lacks,
/// as when it has got a new disk there.
fn add_disks_of_peers(
    context: Context<'_>,
    host_state: &HostState,
    here: &mut Inventory,
    asked: &[HostAnswer],
) -> CommandResult<()> {
    let answers = asked.iter().flat_map(|peer| &peer.answer);
    let peer_snapshots = answers
        .flat_map(|answer| &answer.health)
        .flat_map(|health| &health.snapshots);
    for there in peer_snapshots.filter(|there| there.running_domain().is_some()) {
        let mut local_snapshots = here
            .health
            .iter_mut()
            .flat_map(|health| &mut health.snapshots);
        if let Some(local) = local_snapshots.find(|snapshot| snapshot.domu == there.domu)
            && there.resources().any(|name| local.replica(name).is_none())
        {
            let known: Vec<ResourceName> = there.resources().cloned().collect();
            *local = host_state.snapshot(
                context.system,
                &there.domu,
                &known,
                SnapshotPurpose::General,
            )?;
        }
    }
    Ok(())
}

/// Completes the snapshots with the details that the checks of a migration need. The first pass
/// collects the questions for all possible migrations, and the second stores the answers.
fn add_details(context: Context<'_>, here: &mut Inventory, asked: &mut [HostAnswer]) {
    let this_host = here.host.clone();
    let mut inquiries = Inquiries::default();
    for_each_migration(here, asked, |source, target, peer| {
        inquiries.add(source, target, peer)
    });
    let answers = inquiries.ask(context.system, &this_host, None);
    for_each_migration(here, asked, |source, target, _| {
        answers.add_to_snapshots(source, target)
    });
}

/// Calls `visit` with the source, the target and the peer of each migration that could begin now.
fn for_each_migration(
    here: &mut Inventory,
    asked: &mut [HostAnswer],
    mut visit: impl FnMut(&mut DomuSnapshot, &mut DomuSnapshot, &HostName),
) {
    let local_snapshots = here
        .health
        .iter_mut()
        .flat_map(|health| &mut health.snapshots);
    let mut local_snapshots: BTreeMap<DomuName, &mut DomuSnapshot> = local_snapshots
        .map(|snapshot| (snapshot.domu.clone(), snapshot))
        .collect();
    for peer in asked {
        let health = peer
            .answer
            .iter_mut()
            .filter_map(|inventory| inventory.health.as_mut());
        for there in health.flat_map(|health| &mut health.snapshots) {
            match local_snapshots.get_mut(&there.domu) {
                Some(here) if here.running_domain().is_some() => visit(here, there, &peer.host),
                Some(here) if there.running_domain().is_some() => visit(there, here, &peer.host),
                _ => {}
            }
        }
    }
}

/// Sends this host's list of domUs to its standbys.
fn send_lists(context: Context<'_>, args: &CheckArgs, domus: &[CheckedDomu]) {
    let cause = SyncCause::Operator {
        domus: domus.iter().map(|checked| checked.domu.clone()).collect(),
        peer: args.peer.clone(),
    };
    if let Err(why) = standby::send::sync(context, &cause) {
        context.err(msg!("cannot send the list of domUs: {}", why));
    }
}

/// Brings the configs and marks of the checked domUs up to date, also on a peer that takes no
/// lists.
fn sync_configs_and_marks(context: Context<'_>, here: &mut Inventory, asked: &mut [HostAnswer]) {
    let Some(health_here) = &mut here.health else {
        return;
    };
    for HostAnswer { host, answer } in asked {
        let health_there = answer
            .iter_mut()
            .flat_map(|inventory| &mut inventory.health);
        for there in health_there.flat_map(|health| &mut health.snapshots) {
            if let Some(here) = health_here
                .snapshots
                .iter_mut()
                .find(|snapshot| snapshot.domu == there.domu)
                && let Err(why) = standby::configs::sync(context.system, here, there, host)
            {
                context
                    .console
                    .print_message(To::Err, &msg!("{}: {}", here.domu, why));
            }
        }
    }
}

/// The domUs to check: those that were named, or all in migrate-tab.txt, in the state file, and
/// running here on DRBD.
fn domus_to_check(
    context: Context<'_>,
    host_state: &HostState,
    words: &[String],
) -> CommandResult<Vec<DomuName>> {
    let named = super::named_domus(words)?;
    if let Some(unknown) = named
        .iter()
        .find(|d| !host_state.knows_domu(context.system, d))
    {
        return Err(fleet::domu_not_found(context, host_state, unknown));
    }
    if !named.is_empty() {
        return Ok(named);
    }
    let mut domus = fleet::known_domus(context, host_state);
    domus.retain(|domu| {
        let runs = host_state.domains.iter().any(|d| d.name == domu.as_str());
        let table = &host_state.table;
        let has_entry =
            table.entry(domu).is_some() || host_state.status_file.state_entry(domu).is_some();
        // A domU whose line in the table is faulty is reported with the faults of the table.
        has_entry || (runs && table.faulty_line(domu).is_none())
    });
    Ok(domus)
}

/// The host that a domU was migrated to, or came from.
fn host_of_state_entry<'a>(host_state: &'a HostState, domu: &DomuName) -> Option<&'a HostName> {
    host_state
        .status_file
        .state_entry(domu)
        .map(|entry| &entry.host)
}

/// A domU with its entry, for the checks. The home of a visitor comes first among its partners.
fn checked_domu(context: Context<'_>, host_state: &HostState, domu: DomuName) -> CheckedDomu {
    let entry = host_state.table.entry(&domu);
    let options = entry.and_then(|e| migrate_options::check(host_state.toolstack, &e.options).ok());
    let mut partners: Vec<HostName> = entry.map(|e| e.hosts.clone()).unwrap_or_default();
    let state_entry = host_state.status_file.state_entry(&domu);
    if let Some(home) = state_entry.and_then(|state_entry| state_entry.home.as_ref())
        && !partners.iter().any(|h| h.same_host(home))
    {
        partners.insert(0, home.clone());
    }
    partners.retain(|host| !host.same_host(&host_state.host));
    let faulty = host_state.table.faulty_line(&domu);
    // Unlike the partners, the route has the hosts among which `migrate` would choose now, also for
    // a domU without an entry.
    let route = route::find(context.system, host_state, &domu);
    CheckedDomu {
        domu,
        partners,
        route: route.map(|route| route.hosts).unwrap_or_default(),
        has_custom_transport: options.is_some_and(|o| o.has_custom_transport),
        table_line: entry.map(|entry| entry.line).or(faulty),
    }
}

/// Asks `--peer` alone, or else the hosts of [`hosts_to_ask`]. If one of those has passed a domU on
/// to a third host, that host is asked too.
fn ask_peers(
    context: Context<'_>,
    host_state: &HostState,
    here: &Inventory,
    domus: &[CheckedDomu],
    args: &CheckArgs,
    checks_all: bool,
) -> Vec<HostAnswer> {
    let request = FleetRequest {
        scopes: request_scopes(here),
        without_key: WithoutKey::AskNobody,
        earlier_failures: Vec::new(),
    };
    if let Some(peer) = &args.peer {
        return fleet::ask_transitively(
            context.system,
            here,
            vec![peer.clone()],
            &request,
            |_| vec![],
        );
    }
    let hosts = hosts_to_ask(host_state, here, domus, checks_all);
    fleet::ask_transitively(context.system, here, hosts, &request, |there| {
        there
            .state_entries
            .iter()
            .filter(|entry| entry.state == MigrationState::Passed)
            // The peer may also have passed on domUs that this host has not migrated.
            .filter(|entry| host_of_state_entry(host_state, &entry.domu).is_some())
            .map(|entry| entry.host.clone())
            .collect()
    })
}

/// The partners of these domUs, and the hosts that they went to or came from. With `checks_all`
/// also every other host that a domU may go to.
fn hosts_to_ask(
    host_state: &HostState,
    here: &Inventory,
    domus: &[CheckedDomu],
    checks_all: bool,
) -> Vec<HostName> {
    let mut hosts = Vec::new();
    let partners = domus.iter().flat_map(|domu| &domu.partners);
    let hosts_of_state_entries = domus
        .iter()
        .filter_map(|domu| host_of_state_entry(host_state, &domu.domu));
    for host in partners.chain(hosts_of_state_entries) {
        add_host(&mut hosts, host);
    }
    if checks_all {
        for host in host_state
            .table
            .entries
            .iter()
            .flat_map(|entry| &entry.hosts)
        {
            add_host(&mut hosts, host);
        }
        // A domU that was taken over has no entry, and can go to the hosts that DRBD reaches.
        for host in domus.iter().flat_map(|domu| &domu.route) {
            if here.resource_connected_to(host).is_some() {
                add_host(&mut hosts, host);
            }
        }
    }
    hosts
}

/// The domUs to ask about, with their resources as this host knows them, in as many requests as
/// their names need.
fn request_scopes(here: &Inventory) -> Vec<InventoryScope> {
    let mut parts: Vec<Vec<(DomuName, Vec<ResourceName>)>> = vec![vec![]];
    let mut length = 0;
    for snapshot in here.health.iter().flat_map(|health| &health.snapshots) {
        let resources: Vec<ResourceName> = snapshot.resources().cloned().collect();
        let word_length = scope_word(&snapshot.domu, &resources).len() + 1;
        length += word_length;
        let domu = (snapshot.domu.clone(), resources);
        match parts.last_mut() {
            Some(part) if length <= MAX_NAMES_LENGTH => part.push(domu),
            _ => {
                parts.push(vec![domu]);
                length = word_length;
            }
        }
    }
    let scope = |domus| InventoryScope {
        domus,
        health: true,
    };
    parts.into_iter().map(scope).collect()
}

/// The state of the key's file. `KeyState::Mode` is also that of a good key: `core::health` judges
/// the mode.
fn inspect_migration_key(context: Context<'_>, this_host: &HostName) -> Key {
    let system = context.system;
    let path = ssh::key_path(this_host);
    let state = match system.access(Path::new(&path)) {
        _ if !ssh::has_key(system, this_host) => KeyState::Missing,
        Ok(access) if access.has_foreign_owner => KeyState::NotOwnedByRoot,
        // A mode that gives other users access is reported before a passphrase.
        Ok(access) if access.mode & 0o077 != 0 => KeyState::Mode(access.mode),
        _ if ssh::has_passphrase(system, this_host) => KeyState::HasPassphrase,
        Ok(access) => KeyState::Mode(access.mode),
        Err(_) => KeyState::ReadError,
    };
    Key { path, state }
}

/// Findings with the same text, about several hosts or domUs.
struct FindingGroup<'a> {
    first: &'a Finding,
    subjects: Vec<&'a Subject>,
    advice: Vec<Advice>,
}

/// Selects the findings to show, and merges those with the same level and text.
fn group_findings<'a>(
    this_host: &HostName,
    found: &'a [Finding],
    verbose: bool,
) -> Vec<FindingGroup<'a>> {
    let mut groups: Vec<FindingGroup<'a>> = Vec::new();
    let mut positions = BTreeMap::new();
    // A domU whose home is another host has no problem, and still is not ready. If all findings are
    // of that kind, those about domUs are shown, to explain why none is ready.
    let is_ok_but_not_ready = |finding: &Finding| finding.level() == Level::Ok && !finding.ready;
    let explains_none_ready = found.iter().all(is_ok_but_not_ready);
    let is_shown = |finding: &&Finding| {
        verbose
            || finding.level() != Level::Ok
            || finding.is_unmanaged_domain()
            || (explains_none_ready && finding.check == "domu")
    };
    for finding in found.iter().filter(is_shown) {
        let key = (finding.level(), finding.what().english());
        let position = *positions.entry(key).or_insert(groups.len());
        let advice = finding
            .advice()
            .iter()
            .map(|advice| advice.as_seen_from(this_host));
        match groups.get_mut(position) {
            Some(group) => {
                group.subjects.push(finding.subject());
                for advice in advice {
                    if !group.advice.contains(&advice) {
                        group.advice.push(advice);
                    }
                }
            }
            None => groups.push(FindingGroup {
                first: finding,
                subjects: vec![finding.subject()],
                advice: advice.collect(),
            }),
        }
    }
    groups
}

/// Prints the findings with their advice, and then a summary.
fn print(
    context: Context<'_>,
    this_host: &HostName,
    found: &[Finding],
    domu_count: usize,
    verbose: bool,
) {
    let groups = group_findings(this_host, found, verbose);
    for group in &groups {
        let what = group.first.what();
        let level = match group.first.level() {
            Level::Ok if group.first.is_unmanaged_domain() => "note     ",
            Level::Ok => "ok       ",
            Level::Warning => "WARNING  ",
            Level::Fault => "ERROR    ",
        };
        // A finding about a file needs no subject, because its text begins with the file's name.
        let what = if matches!(group.first.subject(), Subject::File(_)) {
            msg!("{}{}", level, what)
        } else {
            msg!("{}{}: {}", level, join(&group.subjects, ", "), what)
        };
        context
            .console
            .print_with_advice(To::Out, &what, &group.advice, level.len());
    }
    if !groups.is_empty() {
        context.console.say(To::Out, "");
    }
    print_summary(context, found, &groups, domu_count);
}

/// Prints the last line: how many domUs are ready, and how many errors and warnings were shown.
fn print_summary(
    context: Context<'_>,
    found: &[Finding],
    groups: &[FindingGroup<'_>],
    domu_count: usize,
) {
    let count = |level| groups.iter().filter(|g| g.first.level() == level).count();
    let (errors, warnings) = (count(Level::Fault), count(Level::Warning));
    let ready: BTreeSet<_> = found.iter().filter_map(Finding::ready_domu).collect();
    let domus_checked = match domu_count {
        1 => msg!("1 domU checked"),
        n => msg!("{} domUs checked", n),
    };
    let left_out = found
        .iter()
        .filter(|finding| finding.is_unmanaged_domain())
        .count();
    if ready.len() == domu_count && errors + warnings + left_out == 0 {
        return context
            .console
            .print_message(To::Out, &msg!("{}, all ready.", domus_checked));
    }
    let errors_text = match errors {
        0 => None,
        1 => Some(msg!("1 error")),
        n => Some(msg!("{} errors", n)),
    };
    let warnings_text = match warnings {
        0 => None,
        1 => Some(msg!("1 warning")),
        n => Some(msg!("{} warnings", n)),
    };
    let ready_text = Some(msg!("{} ready", ready.len()));
    let left_out_text = (left_out > 0).then(|| msg!("{} left out", left_out));
    let counts = Message::join([ready_text, left_out_text].into_iter().flatten(), ", ");
    let mut summary = msg!("{}: {}.", domus_checked, counts);
    // These count findings, of which a domU or a host can have several.
    if errors_text.is_some() || warnings_text.is_some() {
        let findings = Message::join([errors_text, warnings_text].into_iter().flatten(), ", ");
        summary = msg!("{} Found {}.", summary, findings);
    }
    context.console.print_message(To::Out, &summary);
}
