//! Advises on a replica that is StandAlone towards a **third host**. DRBD 9 can have more than two
//! replicas, and a third is any but the two hosts of a migration. If only one host was inspected,
//! each of its peers is treated as a third.
//!
//! No third host was inspected, so it is unknown whether there is a split brain with it. The advice
//! therefore begins with a plain connect. What follows is for the case that this fails:
//!
//! 1. run `recover` on the third hosts, which see their own changes;
//! 2. disconnect this replica from all hosts, and connect it anew;
//! 3. choose the side to keep.
//!
//! Each of these three is advised only in the situation that its function describes.

use super::{ResourceProblem, advice_on, as_shared_split};
use crate::core::drbd::links::DrbdLink;
use crate::core::drbd::{Connection, Peer, Role};
use crate::core::replication::connect::{
    self, ConnectIntent, ConnectRefusal, LinkEnd, guard_connect_advice, may_connect,
};
use crate::core::replication::unreplicated_writes::may_join_a_third;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::view::{DomuView, ResourceView};
use crate::msg;

/// The problem and the advice if one of the two hosts of a migration is StandAlone towards a third.
pub(crate) fn disconnected_third_problem(
    name: &ResourceName,
    here: &DomuView,
    there: &DomuView,
) -> Option<ResourceProblem> {
    let mut ends = [(here, there), (there, here)].into_iter();
    let replica = ends.find_map(|(end, other)| {
        let resource = end.replica(name)?;
        let thirds = resource.standalone_thirds(&other.host);
        let host = &end.host;
        (!thirds.is_empty()).then_some(ReplicaWithThirds {
            resource,
            host,
            thirds,
        })
    })?;
    // If a host knows of domUs with volumes on the resource, it is shared. That needs other advice,
    // because a discard would lose the data of them all.
    as_shared_split(name, &[here, there]).or_else(|| Some(replica.problem(Some(&here.domu))))
}

/// The same if only `host` was inspected: the problem and the advice if its replica has several
/// peers, and is StandAlone towards any of them. `domu` is the one on it, if that is known.
pub(crate) fn standalone_replica_problem(
    resource: &ResourceView,
    host: &HostName,
    domu: Option<&DomuName>,
) -> Option<ResourceProblem> {
    let peers = &resource.replica.peers;
    let is_standalone = |peer: &&Peer| peer.connection == Connection::StandAlone;
    let thirds = Vec::from_iter(peers.iter().filter(is_standalone));
    // With a single peer, the resource has no third host.
    if peers.len() <= 1 || thirds.is_empty() {
        return None;
    }
    let replica = ReplicaWithThirds {
        resource,
        host,
        thirds,
    };
    Some(replica.problem(domu))
}

/// A replica that is StandAlone towards some third hosts.
struct ReplicaWithThirds<'a> {
    /// The resource as `host` shows it.
    resource: &'a ResourceView,
    /// The host of the replica.
    host: &'a HostName,
    /// Its StandAlone connections to third hosts. There is at least one.
    thirds: Vec<&'a Peer>,
}

impl<'a> ReplicaWithThirds<'a> {
    fn problem(&self, domu: Option<&DomuName>) -> ResourceProblem {
        // If a plain connect could overwrite changes, safer advice takes the place of its commands.
        let refusal = self.why_connect_is_unsafe();
        let mut advice = guard_connect_advice(self.advice_to_connect(), refusal.as_ref());
        // The further advice can end in a discard. It is left out if an `after-sb` policy could
        // overrule that, and overwrite the side that was to be kept.
        if self.are_policies_safe_for(ConnectIntent::GiveUpChanges) {
            advice.extend(self.advice_to_recover_on_thirds());
            advice.extend(self.advice_to_connect_anew());
            advice.extend(self.advice_to_choose(domu.map_or("ALL", DomuName::as_str)));
        }
        let what = msg!(
            "{} on {} is not connected to {} ({})",
            self.name(),
            self.host,
            self.third_names().join(" and "),
            self.thirds[0].connection
        );
        ResourceProblem {
            resource: self.name().clone(),
            note: Note { what, advice },
        }
    }

    /// The commands that connect the third hosts and this replica, and discard nothing.
    ///
    /// The third hosts run `drbdadm adjust`, which restores the options of drbd.conf and then
    /// connects. That is needed after a migration by an older release of xen-drbd, which allows two
    /// Primaries towards the third hosts as well. A third that is cut off during that migration
    /// keeps the option, and DRBD does not connect while it has it.
    fn advice_to_connect(&self) -> Vec<Advice> {
        let adjust = Advice::Fix(format!("drbdadm adjust {}", self.name()));
        let mut advice = Vec::new();
        if self.has_gone_on_with_neighbor() {
            // `adjust` would join a third to that neighbor, which may then overwrite it. DRBD
            // refuses `connect` unless the link is StandAlone.
            for verb in ["disconnect", "connect"] {
                let command = format!("drbdadm {verb} {}:{}", self.name(), self.host);
                advice.extend(self.on_each_third(&Advice::Fix(command)));
            }
        } else {
            advice = self.on_each_third(&adjust);
        }
        if self.resource.has_changed_options() {
            // This replica may have kept such an option too.
            advice.push(adjust.on(self.host));
        } else {
            for third in &self.thirds {
                let command = connect::command_for_peer(&self.resource.configured, third);
                advice.push(Advice::Fix(command).on(self.host));
            }
        }
        advice
    }

    /// Why the commands of `advice_to_connect` could overwrite changes, if they could. `adjust` on
    /// a third host connects it to every other host. So each third is checked against a host of
    /// which nothing is known, as well as against this replica.
    fn why_connect_is_unsafe(&self) -> Option<ConnectRefusal> {
        let unknown_end = self.unknown_end();
        self.thirds.iter().copied().find_map(|third| {
            let this_end = LinkEnd::from_view(self.host, self.resource, Some(third));
            let third_end = LinkEnd::far_end_of(self.name(), &self.link_to_third(third));
            let from_unknown = may_connect(&unknown_end, &third_end, ConnectIntent::KeepBothSides);
            let from_here = may_connect(&this_end, &third_end, ConnectIntent::KeepBothSides);
            from_unknown.and(from_here).err()
        })
    }

    /// Whether the resource's `after-sb` policies allow a connect with this intent, between any two
    /// hosts. If nothing is known of either end, only the policies can make `may_connect` refuse.
    fn are_policies_safe_for(&self, intent: ConnectIntent) -> bool {
        may_connect(&self.unknown_end(), &self.unknown_end(), intent).is_ok()
    }

    /// An end of which only the resource's policies are known. It may have any role, and changes.
    fn unknown_end(&self) -> LinkEnd {
        // The text of a refusal needs a name for its host.
        let name_in_refusal = self.link_to_third(self.thirds[0]).display_name();
        LinkEnd::unknown(self.name(), name_in_refusal).with_policies_of(self.resource)
    }

    /// Sends the operator to `recover` on the third hosts. They may have changes of their own,
    /// which only they show.
    fn advice_to_recover_on_thirds(&self) -> Vec<Advice> {
        // This replica is itself the one that was left out. `recover` on the other hosts would send
        // the operator back here, in a circle.
        if self.is_alone() && self.is_secondary() {
            return Vec::new();
        }
        let recover = Advice::If(
            msg!("it is StandAlone again"),
            OwnCommand::RecoverAll.to_string(),
        );
        self.on_each_third(&recover)
    }

    /// Advises a Secondary that is connected to a Primary to disconnect and connect again.
    ///
    /// The Primary's disk may have been resynced from both sides of a split brain. Then the two
    /// disks can differ although they are connected, and DRBD compares them only when they connect.
    fn advice_to_connect_anew(&self) -> Option<Advice> {
        let (name, resource) = (self.name(), self.resource);
        let follows_primary = self.is_secondary() && resource.replica.peer_is_primary();
        if !follows_primary || !self.are_policies_safe_for(ConnectIntent::KeepBothSides) {
            return None;
        }
        let all = connect::commands_for_links(name, Some(&resource.configured), &resource.links());
        let command = format!("drbdadm disconnect {name}; {all}");
        let advice = Advice::If(msg!("that does not help"), command);
        Some(advice.on(self.host))
    }

    /// Offers the choice of the side to keep. That is done only if this replica is
    /// connected to no host, and has changes that a third host lacks.
    fn advice_to_choose(&self, domus: &str) -> Vec<Advice> {
        if !self.is_alone() || !self.has_changes() {
            return Vec::new();
        }
        let decide = msg!("If it is StandAlone again, decide whose changes to discard for good.");
        let mut advice = vec![Advice::Do(decide), Advice::keep_data_of(self.host, domus)];
        // Only a Secondary can give up its changes.
        for link in self.resource.links() {
            if let Some(other) = link.host()
                && self.is_secondary()
                && !link.is_diskless
            {
                advice.push(Advice::keep_data_of(other, domus));
            }
        }
        advice
    }

    /// The same advice once for each third host, to be typed there.
    fn on_each_third(&self, advice: &Advice) -> Vec<Advice> {
        self.third_names()
            .iter()
            .map(|third| advice_on(third, advice.clone()))
            .collect()
    }

    fn third_names(&self) -> Vec<String> {
        let thirds = self.thirds.iter().copied();
        thirds
            .map(|third| self.link_to_third(third).display_name())
            .collect()
    }

    fn link_to_third(&self, third: &'a Peer) -> DrbdLink<'a> {
        DrbdLink::of(third, Some(&self.resource.configured))
    }

    /// The name of the resource.
    fn name(&self) -> &'a ResourceName {
        self.resource.name()
    }

    /// Whether this replica is connected to no host at all.
    fn is_alone(&self) -> bool {
        !self.resource.links().iter().any(DrbdLink::is_connected)
    }

    /// Whether this replica has changes that a third host lacks.
    fn has_changes(&self) -> bool {
        self.thirds.iter().any(|third| third.out_of_sync_kib() > 0)
    }

    /// See [`crate::core::replication::unreplicated_writes`].
    fn has_gone_on_with_neighbor(&self) -> bool {
        may_join_a_third(&self.resource.configured) && !self.is_alone() && self.has_changes()
    }

    fn is_secondary(&self) -> bool {
        self.resource.replica.role == Role::Secondary
    }
}
