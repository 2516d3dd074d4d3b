//! Finds the host that has a domU, for `reverse` and `recover`. A domU may have been forwarded from
//! the host that it was sent to, so the search follows its [`Trail`]: the hosts that are still to
//! be asked, to which each answer may add more.

use crate::core::fleet::model::{Trail, TrailSources};
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::state_file::MigrationState;
use crate::core::view::DomuView;
use crate::host::context::Context;
use crate::msg;
use crate::peer::{PeerError, RemoteHost};

/// What a host has answered about the domU, and the connection to it.
pub(crate) struct PeerInspection<'a> {
    peer: RemoteHost<'a>,
    answer: Result<DomuView, PeerError>,
}

/// How much of a view a search asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum ViewDepth {
    Full,
    /// A short view, with only what `reverse` needs to have the domU sent here.
    Short,
}

impl<'a> PeerInspection<'a> {
    /// Asks `host` about the domU. `meanwhile` runs here while the answer is awaited.
    pub(super) fn ask(
        context: Context<'a>,
        us: &HostName,
        host: &HostName,
        domu: &DomuName,
        depth: ViewDepth,
        meanwhile: &mut dyn FnMut(),
    ) -> PeerInspection<'a> {
        let peer = RemoteHost::with_shared_connection(context.system, us, host);
        let extra_resources = &[];
        let answer = match depth {
            ViewDepth::Full => peer.inspect_while(domu, extra_resources, meanwhile),
            ViewDepth::Short => peer.inspect_briefly(domu, meanwhile),
        };
        PeerInspection { peer, answer }
    }
}

/// The result of a search for a domU.
pub(crate) struct DomuSearchResult<'a> {
    /// The host that has a domain of the domU. If none has, the first that has answered.
    pub peer: RemoteHost<'a>,
    /// The view of that host.
    pub there: DomuView,
    /// The hosts on the way that have a forwarding entry, and those that have not answered and so
    /// may have one. `reverse` clears these entries when it has fetched the domU.
    pub forwarding_hosts: Vec<HostName>,
    /// Why the first host that could not be asked gave no answer.
    pub first_peer_error: Option<PeerError>,
}

/// Searches for the host that has the domU, beginning with `first_hosts`. An answer leads to
/// further hosts if its state file names them, or if DRBD is Primary on them. The search fails only
/// if no host answers.
///
/// The caller must hold the domU's lock, which [`RemoteHost::with_shared_connection`] requires.
/// `early_answer` is the answer of a host that was asked already.
pub(crate) fn find<'a>(
    context: Context<'a>,
    here: &DomuView,
    first_hosts: &[HostName],
    mut early_answer: Option<PeerInspection<'a>>,
) -> CommandResult<DomuSearchResult<'a>> {
    let (us, domu) = (&here.host, &here.domu);
    // The first host that has answered, until one is found that has the domU.
    let mut best_answer = None;
    let mut first_peer_error = None;
    let mut forwarding_hosts = Vec::new();
    let mut trail = Trail::new(here, first_hosts, TrailSources::StateFilesAndDrbd);
    while let Some(host) = trail.next_host() {
        let ask = || PeerInspection::ask(context, us, &host, domu, ViewDepth::Full, &mut || ());
        let known_answer = early_answer.take_if(|early| early.peer.host == host);
        let PeerInspection { peer, answer } = known_answer.unwrap_or_else(ask);
        let there = match answer {
            Ok(there) => there,
            Err(error) => {
                first_peer_error.get_or_insert(error);
                forwarding_hosts.push(host);
                continue;
            }
        };
        if !there.domains.is_empty() {
            best_answer = Some((peer, there));
            break;
        }
        if there.entry_state() == Some(MigrationState::Passed) {
            forwarding_hosts.push(host.clone());
        }
        for next in trail.follow(&there) {
            context.step(msg!("  {}: looking for {} on {}", host, domu, next));
        }
        best_answer.get_or_insert((peer, there));
    }
    let Some((peer, there)) = best_answer else {
        return Err(match first_peer_error {
            Some(error) => unreachable_failure(context, us, &error),
            None => Failure::new(Exit::Usage, msg!("No peer is known for {}.", domu)),
        });
    };
    Ok(DomuSearchResult {
        peer,
        there,
        forwarding_hosts,
        first_peer_error,
    })
}

/// The failure for a host that does not answer. The advice is to be followed on this host, `us`. If
/// a peer has asked for the command, as with `reverse`, the operator reads the text on that peer,
/// so the advice then names this host.
pub(crate) fn unreachable_failure(
    context: Context<'_>,
    us: &HostName,
    error: &PeerError,
) -> Failure {
    let mut text = error.message();
    if let Some(advice) = error.advice.clone() {
        text += msg!("\n  {}", context.advice(&advice.on(us), us));
    }
    Failure::new(Exit::Unreachable, text)
}
