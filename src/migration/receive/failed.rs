//! Cleans up on the target after a migration to it has failed.

use super::log;
use crate::core::action::Action;
use crate::core::migration::authorize::permit;
use crate::core::report::message::{Message, ToMessage};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::view::DomuView;
use crate::host::act::actions;
use crate::host::context::Context;
use crate::host::observe::inspect::{self, ViewPurpose};
use crate::host::store::state_file;
use crate::system::System;

/// What a migration to this host has done before it failed.
pub struct FailedReceive {
    pub domu: DomuName,
    /// The source.
    pub peer: HostName,
    /// The resources that the receiver has promoted, or has tried to.
    pub promoted: Vec<ResourceName>,
    /// It is certain that the domU has not run here: its memory was complete, and the source had
    /// not given permission to run it.
    pub never_ran: bool,
}

impl FailedReceive {
    /// Records that the domU never ran here, if that is certain, and demotes the promoted disks.
    pub fn clean_up(self, context: Context<'_>) {
        if self.promoted.is_empty() && !self.never_ran {
            return;
        }
        let (system, domu) = (context.system, &self.domu);
        let here = inspect::host_state(system, context.toolstack)
            .and_then(|host_state| {
                host_state.view(system, domu, &self.promoted, ViewPurpose::General)
            })
            .map_err(Message::from);
        // The record is written only if it is certain that no domain of the domU is left here.
        let is_gone = |here: &DomuView| here.domains.is_empty() && here.read_errors.is_empty();
        if self.never_ran && here.as_ref().is_ok_and(is_gone) {
            self.record_never_ran(system);
        }
        self.demote(context, &here);
    }

    /// Demotes the disks at once: if the link were cut now, a second Primary would cause a split
    /// brain. `here` is the domU's view on this host.
    ///
    /// A disk stays Primary if there is no view, or if [`permit`] refuses, as it does while a
    /// domain of the domU is alive here. `recover` on the source then demotes it.
    fn demote(&self, context: Context<'_>, here: &Result<DomuView, Message>) {
        let (system, domu) = (context.system, &self.domu);
        for name in &self.promoted {
            let action = Action::Demote(name.clone());
            let here = here.as_ref().map_err(Message::clone);
            let done = here
                .and_then(|here| permit(&action, here, &self.peer))
                .and_then(|()| actions::act(context, domu, &self.peer, &action));
            let text = match done {
                Ok(()) => format!("{action}, for {domu} did not stay"),
                Err(why) => format!("{action}: {}; the sender settles it", why.english()),
            };
            log(system, &text);
        }
    }

    /// Marks in the state file that the domU never ran here. After a lost connection the source
    /// cannot know that by itself. If its `xl` may have sent the permission to run, it resumes its
    /// own domain only if it finds this record.
    fn record_never_ran(&self, system: &dyn System) {
        let domu = &self.domu;
        let recorded = state_file::update(system, |state_file| {
            if let Some(mut entry) = state_file.state_entry(domu).cloned()
                && entry.state.is_in_flight()
                && entry.host == self.peer
            {
                entry.never_ran_here = true;
                state_file.set_entry(entry);
            }
        });
        let text = match recorded {
            Ok(()) => format!("{domu} has ended here before it was allowed to run"),
            Err(why) => format!(
                "{domu} never ran here, which could not be noted: {}",
                why.to_message().english()
            ),
        };
        log(system, &text);
    }
}
