//! Keeps DRBD from overwriting writes that the operator has not given up.
//! [`crate::core::replication::unreplicated_writes`] has the rules.

use super::{FORCE_DISCONNECT, start_task};
use crate::core::drbd::{Connection, Peer, Role};
use crate::core::fencing::DataState;
use crate::core::replication::unreplicated_writes::{self, CONSENT_PREFIX, consent_path};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::core::stored::stale_generations::{Entry, EntryCause};
use crate::core::stored::state_file::Moment;
use crate::core::view::ResourceView;
use crate::drbd::{PeerConnection, get_gi, replica_of};
use crate::host::act::services::{delete, write};
use crate::host::context::Context;
use crate::host::observe::inspect::{DrbdState, host_state_without_domains};
use crate::host::observe::{cluster_drbd, hostname};
use crate::host::stale_generations;
use crate::host::store::record::{self, LOCK_WAIT_IN_HANDLER};
use crate::host::store::{domu_lists, refused_resyncs, resync_sources};
use crate::msg;
use crate::peer::RemoteHost;
use crate::system::System;
use crate::system::poll::Poll;
use std::cell::LazyCell;
use std::path::Path;
use std::time::Duration;

const FOLDER: &str = "/run/xen-migrate";

/// How long DRBD 8 gets to begin a forced disconnect.
const DISCONNECT_LIMIT: Duration = Duration::from_secs(20);

/// The connection that an event is about.
pub(super) struct EventLink<'a> {
    context: Context<'a>,
    system: &'a dyn System,
    /// The resource. DRBD 8 names a volume instead, as `minor-N`.
    operand: &'a str,
    /// `None` on DRBD 8.
    peer_node_id: Option<u32>,
}

/// This host's DRBD, with the resource of the event.
struct Inspected {
    us: HostName,
    drbd: DrbdState,
    resource: ResourceView,
}

/// What a split brain at the handshake means for the resync that may follow it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ResyncAnswer {
    Refuse,
    Allow,
}

impl<'a> EventLink<'a> {
    pub(super) fn new(context: Context<'a>, operand: &'a str) -> EventLink<'a> {
        let node_id = context.environment.drbd.get("DRBD_PEER_NODE_ID");
        EventLink {
            context,
            system: context.system,
            operand,
            peer_node_id: node_id.and_then(|it| it.parse().ok()),
        }
    }

    /// For `initial-split-brain`, whose exit code DRBD ignores. Only now do the bitmaps show what
    /// this side has written, because a resync begins by merging them.
    pub(super) fn judge_split_brain(&self) {
        self.forget_split_brain();
        let inspected = self.inspect();
        let answer = match &inspected {
            Ok(it) if !self.is_at_risk(it) => ResyncAnswer::Allow,
            _ => ResyncAnswer::Refuse,
        };
        let saved = write(self.system, &self.path_of(answer), b"");
        // DRBD 8 replaces the generations before it asks about the resync. It would then take the
        // disk for a half-written copy. And DRBD 9 would get no refusal without the file.
        let cannot_refuse_later = self.peer_node_id.is_none() || saved.is_err();
        self.system.log_error(saved);
        match inspected {
            Ok(it) if answer == ResyncAnswer::Refuse && cannot_refuse_later => self.disconnect(&it),
            other => self.system.log_error(other.map(drop)),
        }
    }

    pub(super) fn forget_split_brain(&self) {
        for answer in [ResyncAnswer::Refuse, ResyncAnswer::Allow] {
            let _ = delete(self.system, &self.path_of(answer));
        }
    }

    /// For `disconnected`, which is about all volumes.
    pub(super) fn forget_all_split_brains(&self) {
        for file in self.system.list(Path::new(FOLDER)).unwrap_or_default() {
            if file.starts_with(&self.file_prefix()) {
                let _ = delete(self.system, &format!("{FOLDER}/{file}"));
            }
        }
    }

    pub(super) fn record_resync_to_here(&self) {
        if let Some(id) = self.peer_node_id {
            resync_sources::begin(self.system, self.operand, id);
        }
    }

    pub(super) fn forget_resync_to_here(&self) {
        if let Some(id) = self.peer_node_id {
            resync_sources::forget(self.system, self.operand, id);
        }
    }

    /// For `after-resync-target`, when DRBD has cancelled the other resyncs to this disk.
    pub(super) fn record_cancelled_resyncs(&self) {
        self.forget_resync_to_here();
        if resync_sources::has_any(self.system, self.operand)
            && let Ok(here) = self.inspect()
        {
            resync_sources::settle(self.system, &here.resource.replica);
        }
    }

    /// For `before-resync-target`.
    pub(super) fn refuses_resync(&self) -> bool {
        let refuses = if self.system.exists(&self.path_of(ResyncAnswer::Refuse)) {
            // The operator may have chosen since, or the first look may have failed.
            !self.inspect().is_ok_and(|it| {
                unreplicated_writes::is_given_up(&it.resource.replica) || !self.is_guarded(&it)
            })
        } else {
            !self.system.exists(&self.path_of(ResyncAnswer::Allow)) && self.is_third_a_danger()
        };
        if refuses {
            refused_resyncs::remember(self.system, self.operand);
        }
        refuses
    }

    /// For `after-resync-target`. A consent counts for one resync, and the data that has ended a split
    /// brain is the chosen one, also if the operator has typed DRBD's own commands.
    pub(super) fn finish_resync(&self) -> Result<(), Message> {
        let has_ended_split_brain = self.system.exists(&self.path_of(ResyncAnswer::Allow));
        self.forget_split_brain();
        let files = self.system.list(Path::new("/run")).unwrap_or_default();
        if !has_ended_split_brain && !files.iter().any(|it| it.starts_with(CONSENT_PREFIX)) {
            return Ok(());
        }
        let here = self.inspect()?;
        delete(self.system, &consent_path(here.name()))?;
        if has_ended_split_brain
            && let Some(current) = here.drbd.disks(self.system, &here.us).current(here.name())
            && stale_generations::read(self.system)
                .of_failovers()
                .any(|it| it.resource == current.resource)
        {
            let accepted = Entry::new(EntryCause::Accepted, current);
            let now = Moment::from(self.system.now());
            record::remember_within(self.system, LOCK_WAIT_IN_HANDLER, |record| {
                record.left_behind.add(accepted.clone(), now);
            })?;
        }
        Ok(())
    }

    /// An empty file, which even a full `/run` takes.
    fn path_of(&self, answer: ResyncAnswer) -> String {
        let volume = self
            .context
            .environment
            .drbd
            .get("DRBD_VOLUME")
            .and_then(|it| it.parse().ok());
        format!(
            "{FOLDER}/{}{}.{answer:?}",
            self.file_prefix(),
            volume.unwrap_or(0_u32)
        )
    }

    fn file_prefix(&self) -> String {
        let operand = self.operand.replace('/', "_");
        format!("resync-{operand}@{}@", self.peer_node_id.unwrap_or(0))
    }

    fn inspect(&self) -> Result<Inspected, Message> {
        let us = hostname::host(self.system)?;
        let drbd = cluster_drbd::read(self.system, &us);
        drbd.check_was_read()?;
        let configured = drbd.conf.resources.iter().find(|it| {
            let mut minors = it.volumes.iter().map(|it| format!("minor-{}", it.minor));
            it.resource.as_str() == self.operand || minors.any(|it| it == self.operand)
        });
        let resource =
            configured.and_then(|it| drbd.replica_with_options(self.system, &it.resource));
        let resource = resource.ok_or_else(|| msg!("DRBD {} is not in drbd.conf", self.operand))?;
        Ok(Inspected { us, drbd, resource })
    }

    fn is_at_risk(&self, here: &Inspected) -> bool {
        // DRBD does not show the other side's role yet. DRBD 9 needs none, as it asks only the loser.
        let peer_state = LazyCell::new(|| {
            let links = here.resource.links();
            let host = links
                .first()?
                .host()
                .filter(|_| self.peer_node_id.is_none())?;
            let peer = RemoteHost::new(self.system, &here.us, host);
            peer.data_state(here.name()).ok()
        });
        let may_peer_be = |role: Role| {
            peer_state.is_none_or(|it| (it == DataState::Primary) == (role == Role::Primary))
        };
        unreplicated_writes::is_at_risk(&here.resource, may_peer_be) && self.is_guarded(here)
    }

    /// Whether a resync without a split brain at the handshake would end one. An ordinary resync
    /// costs one call of `drbdsetup`.
    fn is_third_a_danger(&self) -> bool {
        if self.peer_node_id.is_none() {
            return false;
        }
        let is_ordinary = replica_of(self.system, self.operand).is_some_and(|it| {
            !unreplicated_writes::would_leave_its_primary(&it)
                && !unreplicated_writes::has_lone_writes(&it, |_| true)
        });
        if is_ordinary {
            return false;
        }
        let Ok(here) = self.inspect() else {
            return true;
        };
        let replica = &here.resource.replica;
        (unreplicated_writes::would_leave_its_primary(replica)
            || unreplicated_writes::has_lone_writes(replica, |it| self.is_ahead_of(&here, it)))
            && self.is_guarded(&here)
    }

    /// After a split brain that DRBD has left alone: disconnects from the third replicas.
    pub(super) fn leave_thirds(&self) -> Result<(), Message> {
        let here = self.inspect()?;
        let configured = &here.resource.configured;
        let mut thirds = unreplicated_writes::thirds_to_leave(&here.resource);
        thirds.retain(|peer| self.is_ahead_of(&here, peer) && self.is_guarded(&here));
        for peer in thirds {
            PeerConnection { configured, peer }.disconnect(self.system)?;
            let (name, third) = (here.name(), &peer.name);
            self.system
                .log(&format!("{name}: split brain, disconnected from {third}"));
        }
        Ok(())
    }

    /// What cannot be ruled out counts.
    fn is_ahead_of(&self, here: &Inspected, peer: &Peer) -> bool {
        get_gi::is_ahead_of(self.system, &here.resource.configured, peer).unwrap_or(true)
    }

    /// Whether it is a guest's resource, whose writes here the operator has not given up.
    fn is_guarded(&self, here: &Inspected) -> bool {
        let (system, name) = (self.system, here.name());
        if system.exists(&consent_path(name)) {
            return false;
        }
        if !domu_lists::domus_on(system, [&here.resource.replica].into_iter()).is_empty() {
            return true;
        }
        // At a boot, DRBD may connect before Xen answers.
        let Ok(host) = host_state_without_domains(system, &here.us, here.drbd.clone()) else {
            return true;
        };
        let mut configs = host.all_configs(system).iter();
        configs.any(|it| it.resources.contains(name) || it.shared_resources.contains(name))
    }

    /// The disconnect itself ends only after this handler, so another process waits for that.
    fn disconnect(&self, here: &Inspected) {
        start_task(self.context, FORCE_DISCONNECT, here.name().as_str());
        let is_leaving = |peer: &Peer| {
            matches!(
                peer.connection,
                Connection::Disconnecting | Connection::StandAlone
            )
        };
        let is_staying = || {
            let replicas = here.drbd.query_replicas(self.system);
            let mut replicas = replicas.iter().flatten();
            !replicas.any(|it| it.resource == *here.name() && it.peers.iter().all(is_leaving))
        };
        if Poll::new(self.system, DISCONNECT_LIMIT, Duration::from_millis(20))
            .wait_while(is_staying)
        {
            self.forget_split_brain();
            refused_resyncs::remember(self.system, here.name().as_str());
        }
    }
}

impl Inspected {
    fn name(&self) -> &ResourceName {
        &self.resource.replica.resource
    }
}
