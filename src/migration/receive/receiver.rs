//! What the target does at each stage of the memory stream: it promotes the disks, and checks them
//! before the source may hear "ready".
//!
//! The source has named the resources in [`ReceiveChecks`]. This process promotes those of
//! `to_promote`. The others of `must_be_primary` are promoted by `block-drbd` or by DRBD itself, so
//! it only waits for them. The `shared_resources` are always Primary, and are only checked.

use super::{FailedReceive, check_host_takes_domus, log};
use crate::core::action::ReceiveChecks;
use crate::core::migration::receive_checks;
use crate::core::protocol::{IncomingDomu, REFUSAL_PREFIX, STOPPED_AS_ASKED};
use crate::core::replication::shared::check_handover;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::host::act::actions;
use crate::host::context::Context;
use crate::host::observe::inspect::DrbdState;
use crate::host::store::arrival::{self, CachedDrbdConf};
use crate::msg;
use crate::system::poll::Poll;
use crate::system::{Flow, LockGuard, StreamStage, To};
use std::time::Duration;

/// How long to wait for a disk to become Primary. DRBD 9 promotes when the block backend opens the
/// device, which may be some time after `xl` has attached the disk.
const PROMOTION_WAIT_LIMIT: Duration = Duration::from_secs(10);

/// The migration of one domU to this host.
pub(super) struct Receiver<'a> {
    context: Context<'a>,
    peer: HostName,
    incoming: IncomingDomu,
    /// DRBD as it was before the transfer. At its end the domU is suspended, so to save time only
    /// the roles and connections are read again.
    drbd: DrbdState,
    /// The resources that this process has promoted, or has tried to.
    promoted: Vec<ResourceName>,
    /// It is certain that the domU has not run here. That holds from the end of the memory until
    /// the source gives permission to run it. In a stream of unknown format it never holds.
    never_ran: bool,
    /// "Ready" was let through, so the source may have heard it.
    has_relayed_ready: bool,
    /// Shows other commands that the domU is being received.
    _lock: Box<dyn LockGuard>,
}

impl<'a> Receiver<'a> {
    pub(super) fn new(
        context: Context<'a>,
        peer: HostName,
        incoming: IncomingDomu,
        drbd: DrbdState,
        lock: Box<dyn LockGuard>,
    ) -> Receiver<'a> {
        Receiver {
            context,
            peer,
            incoming,
            drbd,
            promoted: vec![],
            never_ran: false,
            has_relayed_ready: false,
            _lock: lock,
        }
    }

    /// Whether the source sends the stream in frames.
    pub(super) fn has_frames(&self) -> bool {
        self.incoming.has_frames
    }

    /// Checks that the disks could be promoted now, so that a refusal comes before the memory is
    /// sent. The check is repeated for the promotion itself.
    pub(super) fn check_promotions_in_advance(&self) -> Result<(), Message> {
        for name in &self.incoming.checks.to_promote {
            self.may_promote(name)?;
        }
        Ok(())
    }

    /// Whether a disk has to become Primary that this process does not promote itself.
    fn has_disks_promoted_by_others(&self) -> bool {
        let checks = &self.incoming.checks;
        checks
            .must_be_primary
            .iter()
            .any(|name| !checks.to_promote.contains(name))
    }

    /// Saves drbd.conf for `block-drbd`. That runs while the domU is paused, and would spend much
    /// of the pause on reading it.
    pub(super) fn cache_drbd_conf(&self) {
        if self.has_disks_promoted_by_others()
            && let Some(major_version) = self.drbd.major_version
        {
            let cached = CachedDrbdConf {
                major_version,
                resources: self.drbd.conf.resources.clone(),
            };
            arrival::write(self.context.system, &self.incoming.domu, cached);
        }
    }

    /// Removes what [`Receiver::cache_drbd_conf`] has saved.
    pub(super) fn remove_cached_drbd_conf(&self) {
        if self.has_disks_promoted_by_others() {
            arrival::remove(self.context.system, &self.incoming.domu);
        }
    }

    /// Cleans up if the migration has failed. `exit_code` is that of `xl`.
    pub(super) fn clean_up_if_failed(&self, exit_code: i32) {
        // The exit code alone does not show a failure: `xl` also exits with 0 if it got no
        // permission to run the domU and has destroyed its domain (`xl_migrate.c`,
        // `migrate_receive`).
        if exit_code != 0 || self.never_ran {
            let leftovers = FailedReceive {
                domu: self.incoming.domu.clone(),
                peer: self.peer.clone(),
                promoted: self.promoted.clone(),
                never_ran: self.never_ran,
            };
            leftovers.clean_up(self.context);
        }
    }

    /// Tells the relay, which waits at this stage, whether to go on. [`Flow::Stop`] refuses the
    /// domU, and the reason is logged and printed for the source.
    pub(super) fn on_stage(&mut self, stage: StreamStage) -> Flow {
        let Err(why) = self.may_pass(stage) else {
            return Flow::Continue;
        };
        let domu = &self.incoming.domu;
        let text = msg!("refused {}: {}", domu, why).english();
        self.log(&text);
        let console = self.context.console;
        console.say(To::Err, &format!("{REFUSAL_PREFIX}{text}"));
        Flow::Stop
    }

    /// Whether the stream may pass this stage. An error refuses the domU.
    fn may_pass(&mut self, stage: StreamStage) -> Result<(), Message> {
        // The source has given the domU away, so it is too late to refuse.
        if stage == StreamStage::PermissionToRun && self.has_relayed_ready {
            self.never_ran = false;
            return Ok(());
        }
        let result = self.do_work_of(stage);
        // A request to stop, as from `reverse --timeout`, refuses the domU whatever the result is.
        if self.context.should_stop() {
            return Err(Message::plain(STOPPED_AS_ASKED));
        }
        result?;
        if stage == StreamStage::ReceiverReady {
            self.has_relayed_ready = true;
        }
        Ok(())
    }

    /// Promotes or checks the disks, at a stage at which the domU can still be refused.
    fn do_work_of(&mut self, stage: StreamStage) -> Result<(), Message> {
        match stage {
            // The end of the memory will not be seen, so this is the only chance to promote. Nor
            // will it ever be certain that the domU has not run here.
            StreamStage::UnknownFormat => {
                self.log_early_promotion();
                self.never_ran = false;
                check_host_takes_domus(self.context.system)?;
                self.promote()
            }
            StreamStage::MemoryComplete => {
                self.never_ran = true;
                check_host_takes_domus(self.context.system)?;
                self.promote()
            }
            StreamStage::ReceiverReady => {
                check_host_takes_domus(self.context.system)?;
                self.may_say_ready()
            }
            // "Ready" has not been let through, so the source cannot be answering it.
            StreamStage::PermissionToRun => {
                Err(msg!("the permission came before it was asked for"))
            }
        }
    }

    fn log_early_promotion(&self) {
        let domu = &self.incoming.domu;
        if !self.incoming.checks.to_promote.is_empty() {
            self.log(&format!("unknown format of the memory stream of {domu}: its disks are Primary during the whole copy"));
        }
    }

    /// Promotes the disks that nobody else promotes, unless an earlier stage has done so.
    fn promote(&mut self) -> Result<(), Message> {
        let is_none_left = self.promoted.len() == self.incoming.checks.to_promote.len();
        if is_none_left {
            return Ok(());
        }
        self.reread_replicas()?;
        for name in self.incoming.checks.to_promote.clone() {
            self.may_promote(&name)?;
            // Recorded first, so that the cleanup also covers a promotion that has reported an error.
            self.promoted.push(name.clone());
            actions::promote(self.context.system, &name)?;
            self.log(&format!(
                "{name}: promoting for {}, its memory is complete",
                self.incoming.domu
            ));
        }
        Ok(())
    }

    /// Checks the disks before the source may hear "ready".
    fn may_say_ready(&mut self) -> Result<(), Message> {
        self.wait_until_primary()?;
        // A shared resource must be Primary, UpToDate and connected on both hosts. The wait above
        // has just read the roles again.
        for name in &self.incoming.checks.shared_resources {
            let resource = self.drbd.resource_without_options(name);
            let resource = resource.ok_or_else(|| unknown_resource_error(name))?;
            check_handover(&resource, &self.peer)?;
        }
        Ok(())
    }

    /// Waits until the resources that must be Primary here pass their check, or the time is over.
    fn wait_until_primary(&mut self) -> Result<(), Message> {
        let interval = Duration::from_millis(200);
        let poll = Poll::new(self.context.system, PROMOTION_WAIT_LIMIT, interval);
        poll.wait_until(|| self.check_are_primary(), Result::is_ok)
    }

    /// Checks once that the resources of `must_be_primary` are Primary, connected and UpToDate.
    fn check_are_primary(&mut self) -> Result<(), Message> {
        self.reread_replicas()?;
        for name in &self.incoming.checks.must_be_primary {
            let replica = self.drbd.kernel_replica(name);
            let replica = replica.ok_or_else(|| msg!("DRBD resource {} is down here", name))?;
            receive_checks::may_say_ready(replica)?;
        }
        Ok(())
    }

    /// Reads the roles and connections again, unless there is nothing to check.
    fn reread_replicas(&mut self) -> Result<(), Message> {
        if self.incoming.checks == ReceiveChecks::default() {
            return Ok(());
        }
        if self.drbd.major_version.is_none() {
            return Err(msg!("cannot find out the version of DRBD"));
        }
        self.drbd.replicas = self.drbd.query_replicas(self.context.system)?;
        Ok(())
    }

    /// Checks that the resource may be promoted, with the options that are in force.
    fn may_promote(&self, name: &ResourceName) -> Result<(), Message> {
        let resource = self.drbd.replica_with_options(self.context.system, name);
        let resource = resource.ok_or_else(|| unknown_resource_error(name))?;
        receive_checks::may_promote(&resource, self.drbd.major_version)
    }

    fn log(&self, text: &str) {
        log(self.context.system, text);
    }
}

fn unknown_resource_error(name: &ResourceName) -> Message {
    msg!("no resource {} in drbd.conf here", name)
}
