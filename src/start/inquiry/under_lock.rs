//! Gets the answers on which the gate decides a start, while this host holds the domU's lock.
//!
//! Usually the hosts are asked once. On a shared resource DRBD does not keep two hosts from both
//! starting the domU, so two more precautions are needed:
//!
//! * Each host is asked twice. It lists its domains first, and reads the domU's lock afterwards.
//!   If a start there ends in between, the answer shows neither a domain nor a lock. The second
//!   answer then has the domain.
//! * A *rival* is another host that may be starting the same domU. If each gave up on seeing the
//!   other's lock, none would start it. So one of them waits for the others to give up, and
//!   [`shared::should_wait_for_rivals`] says which.

use super::PeerQuery;
use crate::core::start::{PeerAnswers, StartCause, shared};
use crate::core::storage::{all_resources_of, start_needs_all_sharing_hosts};
use crate::fleet::namesakes;
use crate::host::store::autostart_files::PlannedStart;
use crate::system::poll::Poll;
use std::time::Duration;

/// How long a host that starts a domU waits for another one to give up.
const RIVAL_TIMEOUT: Duration = Duration::from_secs(45);

impl PeerQuery<'_> {
    /// Like `ask`, for a caller that holds the domU's lock, and starts it on these answers.
    pub(crate) fn ask_under_lock(
        &mut self,
        planned: &PlannedStart,
        cause: StartCause,
    ) -> PeerAnswers {
        let (system, host_state) = (self.system, self.host_state);
        if cause.is_automatic() || cause == StartCause::Operator {
            self.end_overtaken_declarations();
        }
        let mut name_taken_by = None;
        let resources = Vec::from_iter(all_resources_of(&planned.disks).into_iter().cloned());
        let (peers, domu) = (&mut self.peers, &planned.domu);
        if cause.is_automatic() {
            let fleet = self
                .fleet
                .get_or_insert_with(|| namesakes::catch_up(system, host_state, peers));
            name_taken_by = namesakes::host_that_took_the_name(
                system, host_state, fleet, peers, domu, resources,
            );
        } else if cause == StartCause::Operator {
            name_taken_by =
                namesakes::silent_host_with_the_name(system, host_state, peers, domu, resources);
        }
        PeerAnswers {
            name_taken_by,
            ..self.ask_about_domu(planned, cause)
        }
    }

    fn ask_about_domu(&mut self, planned: &PlannedStart, cause: StartCause) -> PeerAnswers {
        let mut first = self.ask(planned);
        // One answer is enough unless the domU writes to a shared resource, or is on one and writes
        // to no resource of its own.
        if !start_needs_all_sharing_hosts(&planned.disks) {
            return first;
        }
        let here = self
            .host_state
            .minimal_view(self.system, &planned.domu, &[]);
        let has_rival_to_wait_for =
            |it: &PeerAnswers| shared::should_wait_for_rivals(&here, &it.views, cause);
        let poll =
            Poll::new(self.system, RIVAL_TIMEOUT, Duration::from_secs(1)).interruptible(None);
        loop {
            if !has_rival_to_wait_for(&first) {
                if shared::first_answers_forbid_start(&here, &first.views, cause) {
                    return first;
                }
                let mut second = self.ask(planned);
                if !has_rival_to_wait_for(&second) {
                    second.first_views = first.views;
                    return second;
                }
            }
            // A rival is expected to give up. After a pause, both answers are needed anew.
            let is_wait_over = !poll.pause();
            first = self.ask(planned);
            if is_wait_over {
                // The gate gets the latest state, but only one answer from each host. That is not
                // enough for it to permit the start.
                return first;
            }
        }
    }
}
