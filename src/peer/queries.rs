//! The requests that only read something on the peer.
//!
//! The number that a method passes to `build_call` or `ask` is its time limit in seconds.

use super::{Answer, DomuAndResources, PeerError, Pong, RemoteHost, retry};
use crate::core::fencing::{DataState, data_state};
use crate::core::fleet::model::WitnessedGuests;
use crate::core::inventory::{Inventory, InventoryScope, Reachability};
use crate::core::protocol::{self, RequestKind};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::view::{Details, DomuView, Inquiry};
use crate::system::{Call, CallResult};

impl RemoteHost<'_> {
    pub fn ping(&self) -> Result<Pong, PeerError> {
        self.parse_pong(retry::run(self.system, &self.ping_call()))
    }

    pub(crate) fn ping_call(&self) -> Call {
        self.build_call(RequestKind::Ping, 30)
    }

    /// Reads the output of [`RemoteHost::ping_call`].
    pub(crate) fn parse_pong(&self, output: CallResult) -> Result<Pong, PeerError> {
        match self.read_answer(output)? {
            Answer::Pong(pong) => Ok(pong),
            other => Err(self.unexpected(&other)),
        }
    }

    /// The call that asks which of these hosts the peer can reach.
    pub(crate) fn probe_call(&self, hosts: &[HostName]) -> Call {
        self.build_call(RequestKind::Probe(hosts.to_vec()), 60)
    }

    /// Reads the output of [`RemoteHost::probe_call`].
    pub fn parse_probe_results(
        &self,
        output: CallResult,
    ) -> Result<Vec<(HostName, Reachability)>, PeerError> {
        match self.read_answer(output)? {
            Answer::Probed(probed) => Ok(probed),
            other => Err(self.unexpected(&other)),
        }
    }

    /// Asks which domUs run on a host that only the peer can reach.
    pub(crate) fn running_on(&self, host: &HostName) -> Result<WitnessedGuests, PeerError> {
        match self.ask_once(RequestKind::RunningOn(host.clone()), 60)? {
            Answer::Running(domus) => Ok(domus),
            other => Err(self.unexpected(&other)),
        }
    }

    /// Asks for the peer's view of a domU, which is to show these resources too.
    pub fn inspect(
        &self,
        domu: &DomuName,
        resources: &[ResourceName],
    ) -> Result<DomuView, PeerError> {
        self.inspect_while(domu, resources, &mut || ())
    }

    /// Like `inspect`, and calls `work` while the peer prepares its answer.
    pub(crate) fn inspect_while(
        &self,
        domu: &DomuName,
        resources: &[ResourceName],
        work: &mut dyn FnMut(),
    ) -> Result<DomuView, PeerError> {
        let kind = RequestKind::View(domu.clone(), resources.to_vec());
        self.view(domu, kind, work)
    }

    /// Asks for a short view, which is enough to begin a `reverse`, and calls `work` meanwhile.
    pub(crate) fn inspect_briefly(
        &self,
        domu: &DomuName,
        work: &mut dyn FnMut(),
    ) -> Result<DomuView, PeerError> {
        self.view(domu, RequestKind::ShortView(domu.clone()), work)
    }

    /// Sends a request whose answer is a view of `domu`, and calls `work` meanwhile.
    pub(super) fn view(
        &self,
        domu: &DomuName,
        kind: RequestKind,
        work: &mut dyn FnMut(),
    ) -> Result<DomuView, PeerError> {
        match self.ask_with_call(&self.build_call(kind, 90), work)? {
            Answer::View(view) if &view.domu == domu => {
                // In JSON, a field that the peer has not read is just empty. Mark it as
                // `NotRequested`, so that nobody takes it for known to be empty.
                Ok(view.with_omitted_fields_marked())
            }
            other => Err(self.unexpected(&other)),
        }
    }

    /// The calls that ask for the views of several domUs, each with the domUs that it asks for.
    /// There is only one, unless the names are too long for one request.
    pub(crate) fn view_calls<'d>(
        &self,
        domus: &'d [DomuAndResources],
    ) -> Vec<(Call, &'d [DomuAndResources])> {
        self.calls_for(domus, RequestKind::Views)
    }

    /// Reads the output of one of [`RemoteHost::view_calls`], which has asked for `domus`.
    pub fn parse_views(
        &self,
        domus: &[DomuAndResources],
        output: CallResult,
    ) -> Result<Vec<DomuView>, PeerError> {
        let asked = domus.iter().map(|(domu, _)| domu);
        match self.read_answer(output)? {
            Answer::Views(views) if views.iter().map(|s| &s.domu).eq(asked) => Ok(views),
            other => Err(self.unexpected(&other)),
        }
    }

    /// Asks the peer for the details that an inquiry names, in several requests if it is long. The
    /// first request that fails ends this, and the remaining details stay unknown.
    pub fn details(&self, inquiry: &Inquiry) -> Details {
        let mut details = Details::default();
        for part in protocol::split_inquiry(inquiry) {
            match self.ask(RequestKind::Details(part), 60) {
                Ok(Answer::Details(answer)) => details.merge(answer),
                _ => break,
            }
        }
        details
    }

    /// The call that asks for an [`Inventory`]. [`RemoteHost::parse_inventory`] reads its output.
    pub(crate) fn survey_call(&self, scope: &InventoryScope) -> Call {
        // A Dom0 with a thousand domUs answers within half a minute. If it is asked for their
        // health as well, it has to run programs for each of them.
        let seconds = if scope.includes_health { 120 } else { 30 };
        self.build_call(RequestKind::Inventory(scope.clone()), seconds)
    }

    pub(crate) fn parse_inventory(&self, output: CallResult) -> Result<Inventory, PeerError> {
        match self.read_answer(output)? {
            Answer::Survey(inventory) => Ok(*inventory),
            other => Err(self.unexpected(&other)),
        }
    }

    /// The state of the peer's data of a resource.
    pub(crate) fn data_state(&self, resource: &ResourceName) -> Result<DataState, PeerError> {
        // A view shows the resources that it is asked for, whichever domU it is of. So the name
        // of the resource serves as the name of the domU.
        let Ok(domu) = resource.as_str().parse() else {
            return Err(self.invalid(resource.as_str()));
        };
        let there = self.inspect(&domu, std::slice::from_ref(resource))?;
        if there.lost_replicas.contains(resource) {
            let may_have_volumes = there.lost_replicas.may_have_volumes();
            return Ok(DataState::Blank { may_have_volumes });
        }
        match there.replica(resource) {
            Some(view) => Ok(data_state(&view.replica, Some(&view.configured), &self.us)),
            // The view lacks the resource that was asked for, so it is no valid answer.
            None => Err(self.invalid(&there.host.to_string())),
        }
    }
}
