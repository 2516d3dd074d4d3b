//! What `failover ALL` cannot see as a domU that is down, and names all the same.

use crate::cli::xen_migrate::FailoverArgs;
use crate::core::advice::Advice;
use crate::core::drbd::{Configured, Role};
use crate::core::fleet::{Domu, Fleet};
use crate::core::names::{HostName, join};
use crate::host::context::Context;
use crate::msg;
use crate::system::To;

/// Returns whether a domU may be down. `known`: the domUs that the failover has looked at.
pub(super) fn tell(
    context: Context<'_>,
    args: &FailoverArgs,
    fleet: &Fleet,
    dead: &HostName,
    known: &[Domu<'_>],
) -> bool {
    let here = &fleet.here;
    for what in &here.unseen {
        context.err(msg!("Cannot check whether a domU is down: {}", what));
    }
    if !here.unseen.is_empty() {
        return true;
    }
    let (mut may_be_down, mut unused) = (false, Vec::new());
    for file in here.configured.iter().filter(|it| it.has_host(dead)) {
        let name = &file.resource;
        let Some(replica) = here.replica(name).filter(|it| it.is_up()) else {
            may_be_down |= tell_down(context, args, fleet, file, known);
            continue;
        };
        let inventories = fleet.inventories();
        let mut configs = inventories.iter().flat_map(|it| &it.configs);
        let has_config = configs.any(|config| config.all_resources().any(|it| it == name));
        let is_in_use = replica.role == Role::Primary || replica.peer_is_primary();
        if !has_config && !is_in_use && !file.is_diskless() {
            unused.push(name);
        }
    }
    if !unused.is_empty() {
        context.warn(msg!(
            "Warning: no domU can be started on these DRBD resources of {}, because no readable config names them: {}",
            dead,
            join(unused, ", ")
        ));
    }
    may_be_down
}

/// A domU whose disks are all down, and that no table here has, is in no list of domUs.
fn tell_down(
    context: Context<'_>,
    args: &FailoverArgs,
    fleet: &Fleet,
    file: &Configured,
    known: &[Domu<'_>],
) -> bool {
    let (here, name) = (&fleet.here, &file.resource);
    let mut is_any = false;
    for config in here.configs.iter().filter(|it| it.resources.contains(name)) {
        let domu = &config.domu;
        let is_stopped = here.marks.get(domu).is_some_and(|mark| mark.off);
        if is_stopped || args.except.contains(domu) || known.iter().any(|it| it.name == *domu) {
            continue;
        }
        let why = msg!("DRBD {} is down", name);
        let text = msg!("{} may be down, and cannot be started: {}", domu, why);
        let up = Advice::Fix(format!("drbdadm up {name}"));
        context.console.advise(To::Err, &text, &[up], 2);
        is_any = true;
    }
    is_any
}
