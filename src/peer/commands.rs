//! The requests that change something on the peer.
//!
//! A short request has a time limit: the number of seconds that its method passes to `ask`. A long
//! command, such as a migration, has none. `run_long_command` in `follow.rs` prints its messages on
//! `console` as they come, and returns its exit code.

use super::{Answer, PeerError, PeerFault, RemoteHost};
use crate::core::action::Action;
use crate::core::drbd::outdating::OutdateRequest;
use crate::core::fencing::DataState;
use crate::core::protocol::RequestKind;
use crate::core::protocol::lifecycle::LifecycleRequest;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::absence::SurvivorView;
use crate::core::stored::former_replica::MoveNews;
use crate::core::view::DomuView;
use crate::msg;
use crate::system::Console;

// The short requests.
impl RemoteHost<'_> {
    /// Does these actions on the peer, in this order, up to the first that fails.
    pub fn act(&self, domu: &DomuName, actions: &[Action]) -> Result<(), PeerError> {
        let kind = RequestKind::RunActions(domu.clone(), actions.to_vec());
        self.read_done_answer(self.ask(kind, 600)?)
    }

    /// Has the peer do its part of a command such as `stop`.
    pub fn request_lifecycle(
        &self,
        domu: &DomuName,
        request: &LifecycleRequest,
    ) -> Result<(), PeerError> {
        let kind = RequestKind::Lifecycle(domu.clone(), request.clone());
        self.read_done_answer(self.ask(kind, request.timeout_seconds())?)
    }

    /// Reads an [`Answer::Done`]. If a step has failed, the error says why, and which steps the
    /// peer had done before it.
    fn read_done_answer(&self, answer: Answer) -> Result<(), PeerError> {
        let Answer::Done {
            done,
            failed,
            reason,
        } = answer
        else {
            return Err(self.unexpected(&answer));
        };
        let Some(text) = failed else {
            return Ok(());
        };
        let mut why = match reason {
            Some(reason) => reason.to_message(),
            None => Message::plain(text),
        };
        if !done.is_empty() {
            let describe = |word: String| match Action::from_request_word(&word) {
                Some(action) => action.message(),
                None => Message::plain(word),
            };
            let done = Message::join(done.into_iter().map(describe), ", ");
            why += msg!("\n  done there before: {}", done);
        }
        Err(self.error_with_message(PeerFault::Failed, why))
    }

    /// Asks the peer to clean up after a migration that `xl` calls successful, and calls `work`
    /// meanwhile. Returns the peer's view after the cleanup.
    pub fn finish_migration(
        &self,
        domu: &DomuName,
        resources: &[ResourceName],
        work: &mut dyn FnMut(),
    ) -> Result<DomuView, PeerError> {
        let kind = RequestKind::FinishMigration(domu.clone(), resources.to_vec());
        self.view(domu, kind, work)
    }

    /// Marks the peer's data of a resource as outdated, and returns its state afterwards.
    pub fn outdate(&self, resource: &ResourceName) -> Result<DataState, PeerError> {
        match self.ask(RequestKind::Outdate(resource.clone()), 30)? {
            Answer::Data(state) => Ok(state),
            other => Err(self.unexpected(&other)),
        }
    }

    /// Succeeds only if the peer confirms that all these replicas are outdated.
    pub(crate) fn outdate_by_generation(&self, request: OutdateRequest) -> Result<(), PeerError> {
        match self.ask(RequestKind::OutdateByGeneration(request), 60)? {
            Answer::Data(DataState::Outdated) => Ok(()),
            other => Err(self.unexpected(&other)),
        }
    }

    /// Has the peer disconnect its replica if that has writes of its own. It is tried once and
    /// briefly, because Xen gives a hotplug script only 40 seconds.
    pub(crate) fn protect_lone_writes(&self, name: &ResourceName) -> Result<(), PeerError> {
        let kind = RequestKind::ProtectLoneWrites(vec![name.clone()]);
        self.expect_success(self.ask_once(kind, 15)?)
    }

    /// Tells the peer that its replica was replaced. Returns whether it still has the resource.
    pub(crate) fn tell_of_move(&self, news: &MoveNews) -> Result<bool, PeerError> {
        match self.ask(RequestKind::Moved(news.clone()), 30)? {
            Answer::OldCopy(has_it) => Ok(has_it),
            other => Err(self.unexpected(&other)),
        }
    }

    /// Ends the peer's declaration that a host is dead.
    pub(crate) fn end_dead_declaration(&self, host: &HostName) -> Result<(), PeerError> {
        self.expect_success(self.ask(RequestKind::NotDead(host.clone()), 30)?)
    }

    /// Tells the peer since when other hosts have been absent here, and returns its own view.
    /// Unlike `ask`, this sends each request only once.
    pub(crate) fn exchange_absences(
        &self,
        absences_here: &[SurvivorView],
    ) -> Result<Vec<SurvivorView>, PeerError> {
        let mut absences_there = Vec::new();
        for (call, _) in self.calls_for(absences_here, RequestKind::Absences) {
            match self.read_answer(self.system.run(&call))? {
                Answer::Absences(more) => absences_there.extend(more),
                other => return Err(self.unexpected(&other)),
            }
        }
        Ok(absences_there)
    }
}

// The long commands.
impl RemoteHost<'_> {
    /// Has the peer migrate the domU to this host. `meanwhile` is called at least once a second.
    pub fn send_domu_here(
        &self,
        console: &dyn Console,
        domu: &DomuName,
        options: &[String],
        meanwhile: &mut dyn FnMut(),
    ) -> Result<i32, PeerError> {
        let kind = RequestKind::Send(domu.clone(), options.to_vec());
        self.run_long_command(console, kind, meanwhile)
    }

    /// Has the peer run `reverse`, which brings the domU back to the peer from wherever it is.
    pub fn reverse(&self, console: &dyn Console, domu: &DomuName) -> Result<i32, PeerError> {
        self.run_long_command(console, RequestKind::Reverse(domu.clone()), &mut || ())
    }

    /// Has the peer recover an interrupted migration between it and this host, which the peer has
    /// begun.
    pub fn recover_migration(
        &self,
        console: &dyn Console,
        domu: &DomuName,
    ) -> Result<i32, PeerError> {
        let kind = RequestKind::RecoverMigration(domu.clone());
        self.run_long_command(console, kind, &mut || ())
    }

    /// Has the peer run `recover` for the domU. Unlike with `recover_migration`, this host need not
    /// have taken part in the migration.
    pub(crate) fn recover(&self, console: &dyn Console, domu: &DomuName) -> Result<i32, PeerError> {
        self.run_long_command(console, RequestKind::Recover(domu.clone()), &mut || ())
    }
}
