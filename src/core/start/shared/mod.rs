//! The gate's rules for a domU on a shared resource, which is Primary on several hosts at once.
//!
//! There the roles of DRBD cannot show whether another host runs the domU. So a start needs two
//! things: DRBD shows that the data here is current, and the other hosts say themselves that they
//! do not have the domU.
//!
//! | Module | Question |
//! | --- | --- |
//! | `location` | Is the domU known to be on another host? |
//! | `current_data` | Does this host have the current data of the resource? |
//! | `answers` | Which hosts have to answer, and do their answers allow the start? |
//! | `rivals` | If several hosts start the domU together, which one goes on? |
//! | `disk_users` | Does another domU use one of its disks? |
//! | `disks` | Are its disks there, and the same ones as on the other hosts? |
//!
//! A [`Note`](crate::core::report::advice::Note) that a function returns is the reason to refuse the start,
//! with advice. Many checks are skipped for a **rollback** (`StartCause::ColdRollback`), the start
//! on the source after a failed cold move: the guest has just run on these disks, and should not
//! stay down.

mod answers;
mod current_data;
mod disk_users;
mod disks;
mod location;
mod rivals;

pub(super) use answers::check_answers;
pub(crate) use current_data::check_unchanged;
pub(super) use current_data::{check_one_host_disks_not_split, describe_proof, proof};
pub(super) use disk_users::disk_used_by_local_domu;
pub(super) use disks::{disk_replaced_elsewhere, missing_disk, other_disk_elsewhere};
pub(super) use location::{found_elsewhere, is_stopped_on};
pub(crate) use rivals::{first_answers_forbid_start, should_wait_for_rivals};

use crate::core::drbd::links::DrbdLink;
use crate::core::report::names::HostName;
use crate::core::start::{StartCause, StartFacts};
use crate::core::storage::shared_resources_of;

/// The links to the other hosts of the domU's shared resources.
pub(super) fn links_of_shared_resources<'a>(facts: &StartFacts<'a>) -> Vec<DrbdLink<'a>> {
    let mut all = Vec::new();
    for name in shared_resources_of(facts.disks) {
        all.extend(facts.links(name));
    }
    all
}

/// Whether this start is a rollback, and the link leads to the target of the failed cold move.
fn is_rollback_from(facts: &StartFacts<'_>, link: &DrbdLink<'_>) -> bool {
    facts.cause == StartCause::ColdRollback
        && facts
            .state_entry
            .is_some_and(|entry| link.leads_only_to(&entry.host))
}

/// Whether `link`, which another host shows, leads to this host. It does if it leads to none of
/// this host's own peers.
pub(super) fn leads_to_this_host(link: &DrbdLink<'_>, links_here: &[DrbdLink<'_>]) -> bool {
    let is_third = |host: &HostName| links_here.iter().any(|link| link.leads_to(host));
    !link.hosts.iter().any(is_third)
}
