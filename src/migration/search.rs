//! Finds the host that has a domU, for `reverse` and `recover`. A domU may have been forwarded from
//! the host that it was sent to, so the search follows its [`Trail`]: the hosts that are still to
//! be asked, to which each answer may add more.

use crate::core::exit::{CommandResult, Exit, Failure};
use crate::core::fleet::{Trail, TrailSources};
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::DomuSnapshot;
use crate::core::status_file::MigrationState;
use crate::host::context::Context;
use crate::msg;
use crate::peer::{PeerError, RemoteHost};

/// What a host has answered about the domU, and the connection to it.
pub(crate) struct PeerInspection<'a> {
    peer: RemoteHost<'a>,
    answer: Result<DomuSnapshot, PeerError>,
}

/// How much of a snapshot a search asks for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SnapshotDepth {
    Full,
    /// Only what it takes to ask for the domU.
    Brief,
}

impl<'a> PeerInspection<'a> {
    /// Asks `host` about the domU. `meanwhile` runs here while the answer is awaited.
    pub(super) fn ask(
        context: Context<'a>,
        us: &HostName,
        host: &HostName,
        domu: &DomuName,
        depth: SnapshotDepth,
        meanwhile: &mut dyn FnMut(),
    ) -> PeerInspection<'a> {
        let peer = RemoteHost::with_shared_connection(context.system, us, host);
        let answer = match depth {
            SnapshotDepth::Full => peer.inspect_while(domu, &[], meanwhile),
            SnapshotDepth::Brief => peer.inspect_briefly(domu, meanwhile),
        };
        PeerInspection { peer, answer }
    }
}

/// The result of a search for a domU.
pub(crate) struct DomuSearchResult<'a> {
    pub peer: RemoteHost<'a>,
    pub there: DomuSnapshot,
    /// The hosts that had forwarded the domU, or may have.
    pub forwarding_hosts: Vec<HostName>,
    /// Why the first host that could not be asked gave no answer.
    pub first_peer_error: Option<PeerError>,
}

/// Searches for the host that has the domU. It asks these hosts, and those that they lead to, by
/// their state files or because DRBD is Primary there. If none has the domU, the first that
/// answered is returned.
///
/// The caller must hold the domU's lock, which [`RemoteHost::with_shared_connection`] requires.
/// `early_answer` is the answer of a host that was asked already.
pub(crate) fn find<'a>(
    context: Context<'a>,
    here: &DomuSnapshot,
    hosts: &[HostName],
    mut early_answer: Option<PeerInspection<'a>>,
) -> CommandResult<DomuSearchResult<'a>> {
    let (us, domu) = (&here.host, &here.domu);
    let mut found = None;
    let mut first_peer_error = None;
    let mut forwarding_hosts = Vec::new();
    let mut trail = Trail::new(here, hosts, TrailSources::StateFilesAndDrbd);
    while let Some(host) = trail.next_host() {
        let PeerInspection { peer, answer } = match early_answer
            .take_if(|early| early.peer.host == host)
        {
            Some(early) => early,
            None => PeerInspection::ask(context, us, &host, domu, SnapshotDepth::Full, &mut || ()),
        };
        let there = match answer {
            Ok(there) => there,
            Err(error) => {
                first_peer_error.get_or_insert(error);
                forwarding_hosts.push(host);
                continue;
            }
        };
        if !there.domains.is_empty() {
            found = Some((peer, there));
            break;
        }
        let entry = there.state_entry.as_ref();
        if entry.is_some_and(|entry| entry.state == MigrationState::Passed) {
            forwarding_hosts.push(host.clone());
        }
        for next in trail.follow(&there) {
            context.step(msg!("  {}: looking for {} on {}", host, domu, next));
        }
        // The first host that has answered is the result, unless a later one has the domU.
        found.get_or_insert((peer, there));
    }
    let Some((peer, there)) = found else {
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

/// The failure for a host that does not answer. Its advice is for this host, even if a peer prints
/// it.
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
