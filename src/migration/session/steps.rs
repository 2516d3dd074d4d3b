//! How a [`Session`] does the steps of a migration or a recovery, on this host and on the peer.

use super::Session;
use crate::core::action::{Action, Side, Step};
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, failed};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::stored::state_file::StateEntry;
use crate::host::act::actions::ActionContext;
use crate::msg;

impl Session<'_> {
    /// Does the steps in order and stops at the first that fails. Consecutive steps on the peer go
    /// into one request. Prints each step before it is done.
    pub(crate) fn execute(&self, peer: &HostName, steps: &[Step]) -> Result<(), Message> {
        self.may_have_changed.set(true);
        // A group is one step here, or consecutive steps on the peer.
        for group in steps.chunk_by(|a, b| a.side == Side::There && b.side == Side::There) {
            for step in group {
                self.context.step(step_line(step, &self.us, peer));
            }
            // A host only resumes a domain for itself, so that step is a group of its own.
            if matches!(group[0].action, Action::Resume { .. }) {
                self.context
                    .warn(msg!("Resuming {}, which can take a minute ...", self.domu));
            }
            match group[0].side {
                Side::Here => self.act_here(&group[0].action, peer)?,
                Side::There => self.act_there(group, peer)?,
            }
        }
        Ok(())
    }

    /// Replaces the domU's entry in the state file here. `None` removes it.
    pub(crate) fn set_entry(&self, entry: Option<StateEntry>) -> CommandResult<()> {
        let action = entry.map_or(Action::RemoveStateEntry, Action::WriteStateEntry);
        self.execute(&self.us, &[Step::here(action)])
            .map_err(failed)
    }

    /// Has `host` end its entry of a visit that is over, or of a domU that it has forwarded. The
    /// error says what is left to do.
    pub(crate) fn end_visit_on(&mut self, host: &HostName) -> Result<(), Message> {
        self.connect_peer(host);
        let ended = self.execute(host, &[Step::there(Action::EndArrivalOrVisit)]);
        let recover = Advice::recover(&self.domu).on(host);
        ended.map_err(|why| msg!("Cleanup pending: {}\n  {}", why, recover))
    }

    fn act_here(&self, action: &Action, peer: &HostName) -> Result<(), Message> {
        let action_context = ActionContext {
            drbd: self.drbd.clone(),
            replicas: self.replicas.borrow().clone(),
            ..ActionContext::new(self.context, &self.domu, peer)
        };
        action_context
            .perform(action)
            .map_err(|error| msg!("{}: {}", action.message(), error))
    }

    fn act_there(&self, steps: &[Step], host: &HostName) -> Result<(), Message> {
        let peer = self.peer.as_ref();
        let peer = peer.ok_or_else(|| msg!("there is no migration key for {}", host))?;
        let actions: Vec<Action> = steps.iter().map(|step| step.action.clone()).collect();
        peer.act(&self.domu, &actions)?;
        for action in &actions {
            self.record_options_changed_by_peer(action);
        }
        Ok(())
    }

    /// Updates `replicas` after an action on the peer. If the two hosts are connected, DRBD passes
    /// a change of `allow-two-primaries` on to this one. The next step here takes the options from
    /// `replicas` without reading them again, so they have to show that change.
    fn record_options_changed_by_peer(&self, action: &Action) {
        let (name, allowed) = match action {
            Action::AllowTwoPrimaries(name) => (name, true),
            Action::RestoreOptions(name) => (name, false),
            _ => return,
        };
        let mut replicas = self.replicas.borrow_mut();
        for resource in replicas.iter_mut().filter(|r| r.replica.resource == *name) {
            // Restoring the options leaves two Primaries allowed if drbd.conf allows them.
            let allowed_in_drbd_conf = resource.configured.options.two_primaries;
            if let Some(options) = &mut resource.options
                && resource.replica.is_connected()
            {
                options.two_primaries = allowed || allowed_in_drbd_conf;
            }
        }
    }
}

/// A step as it is printed: `  dom0-beta: promoting r0`.
pub(crate) fn step_line(step: &Step, us: &HostName, peer: &HostName) -> Message {
    let place = match step.side {
        Side::Here => us,
        Side::There => peer,
    };
    msg!("  {}: {}", place, step.action.message())
}
