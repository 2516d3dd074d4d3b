//! Checks a domU that has arrived on the target (`there`): whether the guest has its disks, and
//! whether they have all that it wrote on the source (`here`).

use super::{BothHosts, Outcome, Settlement};
use crate::core::migration::by_hand::{advice_to_choose_disk, advice_to_destroy_if};
use crate::core::migration::{Transfer, arrival, split_brain};
use crate::core::replication::connect::{ConnectIntent, LinkEnd, may_connect};
use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::core::report::names::{ResourceName, join};
use crate::core::report::xen::{Toolstack, is_older_xen};
use crate::core::storage::Promoter;
use crate::msg;

impl BothHosts<'_> {
    /// The outcome when the domU executes on the target, or is paused there because of option `-p`.
    /// `id` is that of its domain there.
    pub(super) fn arrived(&self, id: u32) -> Settlement {
        let (here, there) = (self.here, self.there);
        // After a cold move nothing is checked here. The start has checked the disks, and a guest
        // that boots may take minutes to connect them.
        if self.migration.transfer == Transfer::Cold {
            return Settlement::new(Outcome::Arrived(None), vec![]);
        }
        let mut problems = arrival::disk_problems(there);
        let mut advice = Vec::new();
        if !problems.is_empty() {
            let see = format!("{} block-list {id}", there.toolstack);
            let destroy = advice_to_destroy_if(msg!("its disks stay disconnected"), there, id);
            advice = vec![Advice::See(see).on(&there.host), destroy];
        }
        let suspect_resources = self.resources_that_may_lack_writes();
        // If the migration was really one to this host, and has failed, the guest has never left
        // the other host. So the disks there have all its writes.
        if !suspect_resources.is_empty() && !self.has_migration_to_here_failed() {
            problems.push(msg!(
                "{} may lack its last writes ({} is not connected)",
                there.host,
                join(&suspect_resources, ", ")
            ));
            advice = advice_to_choose_disk(here, there, id, &suspect_resources);
        }
        let outcome = if problems.is_empty() {
            Outcome::Arrived(None)
        } else {
            Outcome::ArrivedWithProblems(Message::join(problems, "; "))
        };
        Settlement::new(outcome, advice)
    }

    /// The resources whose last writes the target may lack. If the link is cut after an early
    /// promotion, they do not reach it. So such a resource is suspect while it is not connected.
    fn resources_that_may_lack_writes(&self) -> Vec<&ResourceName> {
        let (here, there) = (self.here, self.there);
        here.replicas
            .iter()
            .filter(|resource| !resource.is_connected_to(&there.host))
            .map(|resource| resource.name())
            .filter(|name| arrival::may_have_disk_on(there, name))
            .filter(|name| self.is_promoted_early(name))
            .filter(|name| !self.will_cleanup_connect(name))
            .collect()
    }

    /// Whether the target promotes a resource while the guest still runs on the source.
    ///
    /// Usually the target promotes only afterwards, and DRBD refuses that without a connection. A
    /// hotplug script promotes when the disks are attached, and DRBD 9 when the device is opened. A
    /// disk that has neither is promoted by migrate2, when the memory is complete.
    ///
    /// There are two exceptions: `xend` does not use migrate2, and before Xen 4.6 migrate2 cannot
    /// find the end of the memory stream.
    fn is_promoted_early(&self, name: &ResourceName) -> bool {
        let (here, mut disks) = (self.here, self.there.disks.iter());
        let needs_migrate2 =
            disks.any(|d| d.resource.as_ref() == Some(name) && d.promoter == Promoter::Nobody);
        here.toolstack == Toolstack::Xm
            || (is_older_xen(&here.xen_version, "4.6") && needs_migrate2)
    }

    /// Whether `cleanup` is still going to try to connect this resource, which is then not suspect
    /// yet. The conditions follow those of `Cleanup::standalone_to_connect`, except that the
    /// cleanup also leaves it to a person if the target has no state entry.
    ///
    /// A resource also goes StandAlone if its options merely differ between the hosts. The attempt
    /// tells the two cases apart: if both hosts have changes, DRBD disconnects again, and the next
    /// decision suspects the resource.
    fn will_cleanup_connect(&self, name: &ResourceName) -> bool {
        let (here, there) = (self.here, self.there);
        // It is tried only once.
        if self.migration.resources_tried_to_connect.contains(name) {
            return false;
        }
        // It is not tried if DRBD could overwrite changes. The source is demoted before it.
        let source = LinkEnd::of(here, name, &there.host).demoted();
        let target = LinkEnd::of(there, name, &here.host);
        if may_connect(&source, &target, ConnectIntent::KeepBothSides).is_err() {
            return false;
        }
        let is_of_this_migration = here.has_to_restore(name) || there.has_to_restore(name);
        is_of_this_migration && split_brain::is_either_standalone(name, here, there)
    }
}
