//! Says what the kernel lacks of a resource in drbd.conf, and whether `drbdadm adjust` is safe.

use super::connect;
use crate::core::drbd::{ConfiguredPeer, Replica, ResourceConfig};
use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::core::report::names::join;
use crate::msg;

impl ResourceConfig {
    /// Describes what the kernel lacks of the resource in drbd.conf, with the fix if there is one.
    /// Only the first of these is reported: a line of DRBD's output that was not understood,
    /// missing peers, missing volumes.
    pub fn describe_missing_in_kernel(
        &self,
        replica: &Replica,
    ) -> Option<(Message, Option<Advice>)> {
        if self.is_all_in_kernel(replica) {
            return None;
        }
        let name = &replica.resource;
        if let Some(line) = &replica.unrecognized_line {
            let what = msg!("DRBD {} reports something unknown: {}", name, line);
            return Some((what, None));
        }
        let adjust = || {
            let fix = Advice::Fix(format!("drbdadm adjust {name}"));
            Some(connect::guard_adjust_advice(fix, Some(self), Some(replica)))
        };
        let (unknown_to_kernel, without_connection): (Vec<_>, Vec<_>) = self
            .peers_missing_in_kernel(replica)
            .into_iter()
            .partition(|peer| peer.has_connection);
        let names_of =
            |peers: Vec<&ConfiguredPeer>| join(peers.iter().map(|p| p.display_name()), ", ");
        let volumes = self.volumes_missing_in_kernel(replica);
        if !unknown_to_kernel.is_empty() {
            let what = msg!(
                "DRBD {} does not know {} yet",
                name,
                names_of(unknown_to_kernel)
            );
            Some((what, adjust()))
        } else if !without_connection.is_empty() {
            let peers = names_of(without_connection);
            let what = msg!("drbd.conf does not connect {} to {}", name, peers);
            Some((what, None))
        } else {
            let numbers = join(volumes.iter().map(|v| v.number), ", ");
            let what = msg!("DRBD {} has no volume {} yet", name, numbers);
            Some((what, adjust()))
        }
    }
}
