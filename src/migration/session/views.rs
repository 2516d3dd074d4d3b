//! How a [`Session`] inspects its domU, on this host and on the peer.
//!
//! Inspecting this host takes two steps: reading the [`HostState`], and making the domU's view
//! from it. A caller that has just read the state itself needs only the second.
//!
//! | | both steps | only the second |
//! | --- | --- | --- |
//! | with disks and config | [`Session::inspect_here`] | [`Session::view_from`] |
//! | without, and quicker | [`Session::inspect_domains`] | [`Session::domains_view_from`] |

use super::{BothViews, DEAD_PEER_LIMIT, Session};
use crate::core::migration::by_hand::recover_afterwards;
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{DomuName, HostName, ResourceName, add_missing};
use crate::core::view::{DomuView, ResourceView};
use crate::host::observe::inspect::{self, HostState, InspectError, ViewPurpose};
use crate::host::peers::signs_of_life;
use crate::msg;
use crate::peer::{PeerError, PeerFault, RemoteHost};
use std::time::Duration;

/// The `ConnectTimeout` that `peer/ssh` gives to ssh. Here it only serves to say how long a wait
/// may take.
const SSH_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

impl<'a> Session<'a> {
    /// Inspects the domU on this host. The session remembers what it has seen, for its later steps.
    pub(crate) fn inspect_here(&mut self) -> CommandResult<DomuView> {
        let host_state = self.read_host_state()?;
        self.view_from(&host_state)
    }

    /// Like `inspect_here`, but without disks, DRBD options and config, which is quicker.
    pub(crate) fn inspect_domains(&mut self) -> CommandResult<DomuView> {
        let host_state = self.read_host_state()?;
        Ok(self.domains_view_from(&host_state))
    }

    /// Reads the state of this host. What the session has cached is not read again.
    fn read_host_state(&mut self) -> CommandResult<HostState> {
        let (system, toolstack) = (self.context.system, self.context.toolstack);
        let host_state = match self.known_host.take() {
            Some(known) => known.inspect_again_keeping_drbd_conf(system),
            None => inspect::host_state(system, toolstack),
        };
        host_state.map_err(|error| self.inspection_failure(error))
    }

    /// Makes the domU's view from a state of this host that has just been read, and remembers
    /// what the later inspections and steps can use.
    pub(crate) fn view_from(&mut self, host_state: &HostState) -> CommandResult<DomuView> {
        let system = self.context.system;
        let purpose = ViewPurpose::Sending;
        let here = host_state.view(system, &self.domu, &self.resources, purpose);
        self.known_host = Some(host_state.clone());
        self.drbd = Some(host_state.drbd.clone());
        let here = here.map_err(|error| self.inspection_failure(error))?;
        self.replicas.replace(here.replicas.clone());
        self.include_resources(here.resources());
        Ok(here)
    }

    /// Like `view_from`, but without disks, DRBD options and config. So what the session
    /// remembers of the replicas stays as it was.
    pub(crate) fn domains_view_from(&mut self, host_state: &HostState) -> DomuView {
        self.known_host = Some(host_state.clone());
        host_state.view_of_domains(self.context.system, &self.domu)
    }

    /// The failure for an inspection of this host. If something may have been changed already, the
    /// command cannot tell how things stand, and `recover` has to finish later.
    fn inspection_failure(&self, error: InspectError) -> Failure {
        if !self.may_have_changed.get() {
            return error.into();
        }
        Failure::new(Exit::Undecided, error.message_after_changes())
            .with_advice(Advice::Do(msg!("Fix that first.")))
            .with_advice(recover_afterwards(&self.domu))
    }

    /// Adds resources that the views of both hosts are to show from now on.
    pub(crate) fn include_resources<'r>(
        &mut self,
        resources: impl IntoIterator<Item = &'r ResourceName>,
    ) {
        add_missing(&mut self.resources, resources.into_iter().cloned());
    }

    /// Asks DRBD on this host whether all resources of the domU are connected now. If it cannot
    /// be asked, none counts as connected. A link that was cut only seconds ago may still count.
    pub(crate) fn is_replicating(&self) -> bool {
        let drbd = self.drbd.as_ref();
        let observed = drbd.and_then(|drbd| drbd.query_replicas(self.context.system).ok());
        let observed = observed.unwrap_or_default();
        let is_connected = |name: &ResourceName| {
            observed
                .iter()
                .any(|it| it.resource == *name && it.is_connected())
        };
        self.resources.iter().all(is_connected)
    }

    /// Inspects the domU on the peer. `None` without a migration key.
    pub(crate) fn inspect_peer(&self) -> Option<Result<DomuView, PeerError>> {
        let peer = self.peer.as_ref()?;
        self.warn_if_drbd_lost_peer(&peer.host);
        let there = peer.inspect(&self.domu, &self.resources);
        self.record_reachability(&there);
        Some(there)
    }

    /// Inspects the domU on both hosts at the same time.
    pub(crate) fn inspect_both(&mut self) -> CommandResult<BothViews> {
        let (here, mut there) = self.inspect_here_while(RemoteHost::inspect_while)?;
        // The peer was asked before the resources here were known, so it has shown only those of
        // its own config. If one is missing, it is asked again.
        if let Some(Ok(first)) = &there
            && here.resources().any(|name| first.replica(name).is_none())
        {
            there = self.inspect_peer();
        }
        Ok((here, there))
    }

    /// Inspects the domU on this host while the peer answers a request, to save time.
    ///
    /// `request` is a method of [`RemoteHost`] that returns the peer's view: `inspect_while` or
    /// `finish_migration`. Its last argument is the work to do while it waits for the answer.
    pub(super) fn inspect_here_while(
        &mut self,
        request: impl FnOnce(
            &RemoteHost<'a>,
            &DomuName,
            &[ResourceName],
            &mut dyn FnMut(),
        ) -> Result<DomuView, PeerError>,
    ) -> CommandResult<BothViews> {
        // The peer is taken out for the time of the request, because `inspect_here` borrows all of
        // `self`.
        let Some(peer) = self.peer.take() else {
            return Ok((self.inspect_here()?, None));
        };
        let (domu, resources) = (self.domu.clone(), self.resources.clone());
        let mut here = None;
        let there = request(&peer, &domu, &resources, &mut || {
            here = Some(self.inspect_here());
            self.warn_if_drbd_lost_peer(&peer.host);
        });
        self.peer = Some(peer);
        self.record_reachability(&there);
        // `here` is only missing if `request` has not called its last argument.
        let here = here.unwrap_or_else(|| self.inspect_here())?;
        Ok((here, Some(there)))
    }

    /// Says, once in a session, that the peer may take time to answer. If DRBD has lost it, ssh may
    /// get no answer either.
    fn warn_if_drbd_lost_peer(&self, peer: &HostName) {
        // A resource that is down or StandAlone does not try to connect, so it tells nothing about
        // the peer.
        let is_lost = |resource: &ResourceView| {
            resource.replica.is_up()
                && !resource.is_connected_to(peer)
                && !resource.is_standalone_towards(peer)
        };
        if self.replicas.borrow().iter().any(is_lost) && !self.has_warned_of_lost_peer.replace(true)
        {
            self.context.warn(msg!(
                "DRBD is not connected to {}. Trying ssh, for up to {} s ...",
                peer,
                (DEAD_PEER_LIMIT + SSH_CONNECT_TIMEOUT).as_secs()
            ));
        }
    }

    /// Remembers whether the peer could be reached. If it has answered, that also ends a
    /// declaration that it is dead.
    fn record_reachability(&self, there: &Result<DomuView, PeerError>) {
        let is_unreachable = |error: &PeerError| matches!(error.fault, PeerFault::Unreachable(_));
        self.peer_unreachable
            .set(there.as_ref().is_err_and(is_unreachable));
        if let Ok(there) = there {
            signs_of_life::record(self.context.system, &there.host, "it answers");
        }
    }
}
