//! [`Session`] is what every migration and every recovery works with. It holds the domU's lock, and
//! gives access to the domU on this host and on the *peer*, the other end of the migration.
//!
//! * `views`: inspects the domU on both hosts.
//! * `steps`: does steps on either host.
//! * `settle`: inspects, decides and acts until nothing is left to do.
//! * `report`: prints the last decision: where the domU is, and the cleanup that is still pending.
//! * `refusals`: the failures for a domU that is locked or migrating.
//!
//! The refusals and the functions at the end of this file need no session. Other commands use them
//! too.

mod refusals;
mod report;
mod settle;
mod steps;
mod views;

pub(crate) use refusals::{
    failure_if_being_received, locked_failure, unfinished_migration_failure,
};
pub(crate) use steps::step_line;

use crate::core::fleet::diagnosis::Problem;
use crate::core::fleet::model::Domu;
use crate::core::report::advice::Note;
use crate::core::report::exit::{Failure, failed};
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::view::{DomuView, ResourceView};
use crate::host::context::Context;
use crate::host::observe::inspect::{DrbdState, HostState};
use crate::host::store::domu_lock;
use crate::msg;
use crate::peer::{PeerError, RemoteHost, ssh};
use crate::system::{LockError, LockGuard, To};
use std::cell::{Cell, RefCell};
use std::time::Duration;

/// How long [`Session::settle`] waits for a peer that does not answer, and that DRBD is not
/// connected to either.
const DEAD_PEER_LIMIT: Duration = Duration::from_secs(15);

/// The views of the domU on this host and on the peer. The second is `None` without a migration
/// key.
pub(crate) type BothViews = (DomuView, Option<Result<DomuView, PeerError>>);

/// Access to one domU on this host and on its peer. Holds the domU's lock.
///
/// Some fields are cells, because inspecting the peer and doing steps take only `&self`.
pub(crate) struct Session<'a> {
    pub context: Context<'a>,
    pub domu: DomuName,

    // The two hosts.
    /// This Dom0.
    pub us: HostName,
    /// The connection to the peer, once [`Session::connect_peer`] has named it. Without a migration
    /// key it stays `None`.
    pub peer: Option<RemoteHost<'a>>,
    /// This host has a migration key.
    pub has_key: bool,

    // What the inspections of this host have left for later.
    /// The resources that the views of both hosts have to show. [`Session::view_from`] adds
    /// those that it finds here, so a resource stays in view when the domain has gone.
    resources: Vec<ResourceName>,
    /// The last state of this host. The next inspection reuses parts of it, such as drbd.conf.
    pub known_host: Option<HostState>,
    /// DRBD as of the last view that included the disks. It saves the steps here some reading.
    drbd: Option<DrbdState>,
    /// The domU's replicas from the same view, also for the steps here. Their options follow
    /// what the peer has changed since.
    replicas: RefCell<Vec<ResourceView>>,

    // What is known of the peer.
    /// The peer, as [`Session::settle`] saw it last.
    pub last_peer_view: Option<DomuView>,
    /// The last inspection of the peer failed to reach it.
    peer_unreachable: Cell<bool>,

    // What the messages depend on.
    /// Something may have been changed. From then on no message may say "No changes made."
    pub may_have_changed: Cell<bool>,
    /// The person was told that the peer may not answer.
    has_warned_of_lost_peer: Cell<bool>,

    _lock: Box<dyn LockGuard>,
}

impl<'a> Session<'a> {
    /// Takes the domU's lock. Other commands that want it print `purpose`.
    pub(crate) fn start(
        context: Context<'a>,
        us: &HostName,
        domu: &DomuName,
        purpose: &str,
    ) -> Result<Session<'a>, Failure> {
        let lock = lock_domu(context, domu, purpose)?;
        Ok(Session {
            context,
            domu: domu.clone(),
            us: us.clone(),
            peer: None,
            has_key: ssh::has_key(context.system, us),
            resources: vec![],
            known_host: None,
            drbd: None,
            replicas: RefCell::default(),
            last_peer_view: None,
            may_have_changed: Cell::new(false),
            peer_unreachable: Cell::new(false),
            has_warned_of_lost_peer: Cell::new(false),
            _lock: lock,
        })
    }

    /// Sets the peer. Without a migration key there is none, and only this host can be inspected.
    pub(crate) fn connect_peer(&mut self, host: &HostName) {
        if self.peer.as_ref().is_some_and(|peer| peer.host == *host) {
            return;
        }
        self.peer = self
            .has_key
            .then(|| RemoteHost::with_shared_connection(self.context.system, &self.us, host));
    }

    /// Whether the peer could not be reached, and nothing was changed.
    pub(crate) fn is_unreachable_and_unchanged(&self) -> bool {
        self.peer_unreachable.get() && !self.may_have_changed.get()
    }
}

/// Takes the domU's lock, or refuses the command.
pub(crate) fn lock_domu(
    context: Context<'_>,
    domu: &DomuName,
    purpose: &str,
) -> Result<Box<dyn LockGuard>, Failure> {
    let lock = context.system.lock(&domu_lock::lock_name(domu), purpose);
    lock.map_err(|error| match error {
        LockError::Held(holder) => locked_failure(domu, &holder),
        LockError::Io(why) => failed(msg!("cannot lock {}: {}\nNo changes made.", domu, why)),
    })
}

/// Prints a problem in the form that `status` uses.
pub(crate) fn print_note(context: Context<'_>, domu: &DomuName, note: &Note) {
    let what = msg!("{}: {}", domu, note.what);
    context.print_with_advice(To::Err, &what, &note.advice);
}

/// Warns if the domU has lost the `xl` process that monitors it. Nothing then restarts it when the
/// guest reboots.
pub(crate) fn warn_if_xl_monitor_lost(context: Context<'_>, here: &DomuView) {
    if here.lacks_xl_monitor() {
        let domu = Domu::of(here);
        let found = domu.problem_on(domu.here(), Problem::NoXlMonitor);
        print_note(context, &here.domu, &found.note(&here.host));
    }
}
