//! Finds the *orphans* in the answers of the fleet: the domUs that the dead hosts leave down.
//! Nothing is changed here.

use crate::cli::xen_migrate::FailoverArgs;
use crate::core::exit::CommandResult;
use crate::core::failover::Declaration;
use crate::core::fleet::{Domu, Fleet, Orphans};
use crate::core::names::{DomuName, HostName};
use crate::fleet::{self, KnownNames};
use crate::host::context::Context;
use crate::host::observe::conflicts::ExternallyManagedDomus;
use crate::msg;

/// The domUs that are down because of the dead hosts, according to the answers of all other hosts.
pub(crate) struct OrphanSelection<'a> {
    pub fleet: &'a Fleet,
    /// The host of `--host`, and those of `--dead`.
    pub all_dead: &'a [HostName],
    /// All domUs of the fleet, without those of `--except`.
    pub domus: Vec<Domu<'a>>,
    /// Those of `domus` that the dead hosts leave down, without Pacemaker's.
    pub orphans: Orphans,
    /// The orphans that Pacemaker starts.
    pub pacemaker_orphans: Orphans,
    /// At least one of `domus` is not Pacemaker's. Only such a domU needs the declaration.
    pub has_non_pacemaker_domus: bool,
    /// `--except` names a domU that is an orphan, or may be one. The report then must not say that
    /// no domU is down.
    pub has_excepted_orphans: bool,
    /// The domUs that were running on the dead hosts, and of which no survivor has a config.
    pub without_config: Vec<DomuName>,
    /// What is saved if the operator confirms that the hosts are dead.
    pub declaration: Declaration,
}

impl OrphanSelection<'_> {
    /// How many domUs are down that may have been running.
    pub(crate) fn down_domu_count(&self) -> usize {
        self.orphans.down_domu_count() + self.without_config.len()
    }
}

/// Finds the orphans of the dead hosts. Refuses an `--except` that names no domU, and warns of a
/// dead host that no host knows.
pub(crate) fn select_orphans<'a>(
    context: Context<'_>,
    args: &FailoverArgs,
    fleet: &'a Fleet,
    all_dead: &'a [HostName],
) -> CommandResult<OrphanSelection<'a>> {
    let has_excepted_orphans = check_excepted_domus(context, &args.except, fleet, all_dead)?;
    Ok(OrphanSelection {
        has_excepted_orphans,
        ..find_orphans(context, args, fleet, all_dead)
    })
}

/// Like `select_orphans`, for an `--except` that has been checked before.
pub(crate) fn find_orphans<'a>(
    context: Context<'_>,
    args: &FailoverArgs,
    fleet: &'a Fleet,
    all_dead: &'a [HostName],
) -> OrphanSelection<'a> {
    let managed_by_pacemaker = ExternallyManagedDomus::of_running_pacemaker(context.system);

    let mut domus = fleet.domus();
    domus.retain(|domu| !args.except.contains(&domu.name));
    let (pacemaker_domus, other_domus): (Vec<_>, Vec<_>) = domus
        .iter()
        .partition(|domu| managed_by_pacemaker.contains(&domu.name));
    let pacemaker_orphans = Orphans::of(pacemaker_domus, all_dead);
    let orphans = Orphans::of(other_domus.iter().copied(), all_dead);
    let has_non_pacemaker_domus = !other_domus.is_empty();

    let hosts = hosts_to_declare(context, fleet, all_dead);
    let declaration = Declaration {
        is_unattended: args.unattended,
        ..Declaration::for_failover_all(fleet, hosts, &other_domus, &orphans)
    };
    let mut without_config = fleet.wanted_domus_without_config(all_dead);
    without_config.retain(|domu| !args.except.contains(domu));
    OrphanSelection {
        without_config,
        fleet,
        all_dead,
        domus,
        orphans,
        pacemaker_orphans,
        has_non_pacemaker_domus,
        has_excepted_orphans: false,
        declaration,
    }
}

/// Checks the names of `--except`, and returns whether one of these domUs is an orphan, or may be
/// one. An unknown name is refused. A domU that has nothing to do with the failover gets a warning.
fn check_excepted_domus(
    context: Context<'_>,
    except: &[DomuName],
    fleet: &Fleet,
    all_dead: &[HostName],
) -> CommandResult<bool> {
    let orphans = Orphans::of(&fleet.domus_named(except), all_dead);
    // drbd.conf does not name the peer of a `floating` resource. If that peer is lost, it may be a
    // dead host, but the domU is not among `orphans`.
    let may_be_orphan = |domu: &DomuName| fleet.domu(domu).may_be_orphan_of_floating_peer(all_dead);
    let has_orphans = !orphans.has_no_wanted_domu() || except.iter().any(may_be_orphan);

    // A domU that is stopped on purpose would not be started, but the failover would report it.
    let is_affected = |domu: &DomuName| {
        orphans.names_except_off().any(|name| name == domu)
            || orphans.counts_as_stopped_on_purpose(domu)
            || may_be_orphan(domu)
    };
    fleet::check_except_option(context, except, KnownNames::InFleet(fleet), is_affected)?;
    Ok(has_orphans)
}

/// Those of the named hosts that are known, and may be dead. A host that is clearly up has made the
/// command fail before. One that has responded without answering is only left out.
fn hosts_to_declare(context: Context<'_>, fleet: &Fleet, all_dead: &[HostName]) -> Vec<HostName> {
    let mut hosts = Vec::new();
    for host in all_dead {
        // One of `--dead` may be mistyped, or only known to the other dead hosts. It is not
        // declared dead, but the failover goes on.
        if let Err(unknown) = fleet::check_host_name(fleet, host) {
            context.warn(msg!("Warning: {}", unknown.text()));
        } else if fleet.may_be_dead(host) {
            hosts.push(host.clone());
        }
    }
    hosts
}

/// The orphans that can start on this host without the risk of old data.
pub(crate) fn orphans_ready_on(orphans: &Orphans, host: &HostName) -> Vec<DomuName> {
    orphans
        .to_start
        .iter()
        .filter(|orphan| orphan.is_ready_on(host))
        .map(|orphan| orphan.domu.clone())
        .collect()
}

/// The orphans that can start on this host, but whose data there may be old.
pub(super) fn orphans_uncertain_on(orphans: &Orphans, host: &HostName) -> Vec<DomuName> {
    orphans
        .to_start
        .iter()
        .filter(|orphan| orphan.is_uncertain_on(host))
        .map(|orphan| orphan.domu.clone())
        .collect()
}
