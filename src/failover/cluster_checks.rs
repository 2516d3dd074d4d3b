//! What our cluster has to say before disks go on without dead hosts.
//!
//! Every failover heeds its attributes of old data. One without a person also needs its proof that the
//! dead hosts are off, and have confirmed no write that is missing here.

use crate::core::cluster::status::{ClusterStatus, NodeState};
use crate::core::cluster::unattended::DisksWithoutPeers;
use crate::core::failover::{FailoverPlan, needs_consent};
use crate::core::fleet::model::Fleet;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::start::{DiskDoubt, StartCause};
use crate::core::view::DomuView;
use crate::failover::job::Job;
use crate::host::context::Context;
use crate::host::observe::cluster_status::{self, own_cluster};
use crate::host::observe::inspect::DrbdState;
use crate::host::observe::{cluster_daemons, conflicts};
use crate::host::peers::before_joining;
use crate::msg;
use crate::system::System;
use std::time::Duration;

/// How long Corosync may take to notice a death.
const TIME_TO_NOTICE: Duration = Duration::from_secs(60);

/// Refuses if the cluster goes on hearing one of these hosts. That is a sign of life like any other.
pub(super) fn wait_until_lost(
    context: Context<'_>,
    fleet: &Fleet,
    dead: &[HostName],
) -> CommandResult<()> {
    let system = context.system;
    let refused = |note: Note| {
        let text = msg!("{}.\nNo domU was started.", note.what);
        let note = Note::new(text, note.advice);
        Err(Failure::of_note(Exit::Refused, note))
    };
    let Some(status) = own_cluster(system).filter(|status| status.has_quorum) else {
        // Without a quorum this host knows too little, so the answers of all count.
        let inventories = fleet.inventories().into_iter();
        let mut views = inventories.filter_map(|it| it.cluster.as_ref()?.status.as_ref());
        let heard = views.find_map(|status| heard_in(status, dead));
        return heard
            .or_else(|| heard_by_cluster(system, dead))
            .map_or(Ok(()), refused);
    };
    let mut heard = heard_in(&status, dead);
    if let Some(note) = &heard {
        context.warn(msg!("Waiting up to a minute: {} ...", note.what));
    }
    let poll = context.poll(TIME_TO_NOTICE, Duration::from_secs(2));
    while let Some(note) = heard {
        if !poll.pause() {
            return refused(note);
        }
        heard = heard_by_cluster(system, dead);
    }
    Ok(())
}

pub(super) fn heard_by_cluster(system: &dyn System, dead: &[HostName]) -> Option<Note> {
    let config = cluster_status::our_config(system)?;
    if let Some(status) = cluster_status::status(system) {
        return heard_in(&status, dead);
    }
    // Corosync runs on without Pacemaker, as in a maintenance.
    match cluster_daemons::heard_hosts(system, &config) {
        Some(heard) => dead.iter().find(|it| heard.contains(it)).map(still_heard),
        None => Some(Note::new(
            msg!("neither Pacemaker nor Corosync tells which hosts it hears"),
            [Advice::Do(msg!("Try again, or stop both on this host."))],
        )),
    }
}

fn heard_in(status: &ClusterStatus, dead: &[HostName]) -> Option<Note> {
    let mut nodes = dead.iter().filter_map(|host| status.node(host));
    let node = nodes.find(|node| node.state == NodeState::Online)?;
    Some(still_heard(&node.name))
}

fn still_heard(host: &HostName) -> Note {
    let advice = Advice::Do(msg!("Switch it off, and try again in half a minute."));
    Note::new(msg!("{} is still heard by the cluster", host), [advice])
}

/// These resources without the `dead` hosts. A host has a say only on those of which it has a disk.
pub(super) fn disks_without<'a>(
    drbd: &DrbdState,
    resources: &'a [ResourceName],
    dead: &'a [HostName],
) -> DisksWithoutPeers<'a> {
    let mut dead_hosts = Vec::new();
    for host in dead {
        let has_disk = |name: &&ResourceName| {
            let links = drbd.absent_links(name);
            links.iter().any(|link| link.may_lead_to(host))
        };
        dead_hosts.push((host, resources.iter().filter(has_disk).collect()));
    }
    DisksWithoutPeers {
        dead_hosts,
        resources,
        has_shared_resource: false,
        unprotected_here: cluster_status::unprotected_in_file(drbd),
    }
}

pub(super) enum ClusterVerdict {
    NoObjection,
    /// Pacemaker does not answer. A person must be able to fail over all the same.
    NotAsked(Message),
    OldData(Message),
    NeedsPerson(Message),
}

pub(super) fn ask(
    system: &dyn System,
    us: &HostName,
    domu: &DomuName,
    disks: &DisksWithoutPeers<'_>,
    is_unattended: bool,
) -> ClusterVerdict {
    if disks.resources.is_empty()
        || (!is_unattended && cluster_status::our_config(system).is_none())
    {
        return ClusterVerdict::NoObjection;
    }
    let (attributes, why_not_asked) = match cluster_status::attributes(system) {
        Ok(attributes) => (attributes, None),
        Err(why) if is_unattended => return ClusterVerdict::NeedsPerson(why),
        // An attribute outlasts a maintenance, and any other stop of Pacemaker.
        Err(why) => match cluster_status::stored_attributes(system) {
            Some(attributes) => (attributes, Some(why)),
            None => {
                return ClusterVerdict::OldData(msg!(
                    "the cluster's notes of old data cannot be read"
                ));
            }
        },
    };
    if let Some(why) = attributes.why_any_is_old(us, disks.resources) {
        return ClusterVerdict::OldData(why);
    }
    if !is_unattended {
        return why_not_asked.map_or(ClusterVerdict::NoObjection, ClusterVerdict::NotAsked);
    }
    // The operator may have typed that since the cluster's failover has begun.
    let mut dead_hosts = disks.dead_hosts.iter();
    if dead_hosts.any(|(host, _)| attributes.excepted_domus(host).contains(domu)) {
        return ClusterVerdict::NeedsPerson(msg!("--except has left it out"));
    }
    let status = cluster_status::status(system).unwrap_or_default();
    let objection = disks.why_it_needs_a_person(&status, &attributes);
    objection.map_or(ClusterVerdict::NoObjection, ClusterVerdict::NeedsPerson)
}

/// For the failover of one domU: adds what the cluster doubts to the plan, or refuses.
pub(super) fn check_start(
    system: &dyn System,
    job: &Job,
    drbd: &DrbdState,
    view: &DomuView,
    plan: &mut FailoverPlan,
) -> Result<Option<Message>, Note> {
    // This host may have been fenced itself, and a third replica could start the domU too.
    let standbys = before_joining::connected_hosts(drbd, &Vec::from_iter(view.resources()));
    if !standbys.is_empty()
        && let Some(host) = before_joining::end_own_fence(system, &view.host, &standbys)
    {
        let see = OwnCommand::Ping(host.as_str()).as_see();
        return Err(Note::new(DiskDoubt::FenceMayStand(host).describe(), [see]));
    }

    let resources = &plan.dead_peer_resources;
    // `failover ALL` has asked this for all its domUs.
    if plan.permit.cause() == StartCause::Failover
        && !resources.is_empty()
        && let Some(note) = heard_by_cluster(system, &plan.dead_hosts)
    {
        return Err(note);
    }
    let mut shared = view.shared_replicas.iter();
    let disks = DisksWithoutPeers {
        has_shared_resource: shared.any(|it| resources.contains(&it.replica.resource)),
        ..disks_without(drbd, resources, &plan.dead_hosts)
    };
    let (us, domu) = (&view.host, &view.domu);
    match ask(system, us, domu, &disks, job.is_unattended()) {
        ClusterVerdict::NoObjection => Ok(None),
        ClusterVerdict::NotAsked(why) => Ok(Some(msg!(
            "Warning: cannot ask the cluster whether the data here is old: {}",
            why
        ))),
        ClusterVerdict::OldData(why) => {
            plan.needs_consent_for.push(why.clone());
            Ok(Some(msg!("WARNING: {}.", why)))
        }
        ClusterVerdict::NeedsPerson(why) => Err(needs_consent(domu, &job.dead, why)),
    }
}

/// Refuses the failover of a domU that Pacemaker manages, because Pacemaker starts it by itself
/// once its host was fenced. While Pacemaker is down, only the operator can start the domU.
pub(super) fn refuse_if_clustered(system: &dyn System, domu: &DomuName) -> Result<(), Failure> {
    let is_clustered = conflicts::pacemaker_resource_of(system, domu).is_some();
    if !is_clustered || !cluster_status::is_running(system) {
        return Ok(());
    }
    let text = msg!(
        "Pacemaker runs {}, and starts it when its host was fenced.",
        domu
    );
    let advice = Advice::If(
        msg!("that host is off and cannot be fenced"),
        "stonith_admin --confirm HOST".to_string(),
    );
    Err(Failure::new(Exit::Refused, text).with_advice(advice))
}
