//! What `failover ALL` cannot see as a domU that is down, and names all the same.

use crate::cli::xen_migrate::FailoverArgs;
use crate::core::advice::Advice;
use crate::core::drbd::{Replica, Role};
use crate::core::fleet::{Domu, Fleet};
use crate::core::inventory::Inventory;
use crate::core::names::{DomuName, HostName, ResourceName, join};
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
    let mut may_be_down = false;
    let mut told: Vec<&DomuName> = known.iter().map(|domu| &domu.name).collect();
    told.extend(&args.except);
    for host in fleet.inventories() {
        let resources = shared_with(host, dead);
        if host.host == fleet.here.host || !resources.is_empty() {
            for what in &host.unseen {
                let what = msg!("{}: {}", host.host, what);
                context.err(msg!("Cannot check whether a domU is down: {}", what));
                may_be_down = true;
            }
        }
        if !host.unseen.is_empty() {
            continue;
        }
        // A domU whose disks are all down, and that no table has, is in no list of domUs.
        for config in &host.configs {
            let domu = &config.domu;
            let is_down = |name: &&ResourceName| !host.replica(name).is_some_and(Replica::is_up);
            let mut own = config.all_resources().filter(|it| resources.contains(it));
            let Some(name) = own.find(is_down).filter(|_| !told.contains(&domu)) else {
                continue;
            };
            told.push(domu);
            if let Some(mark) = host.marks.get(domu).filter(|mark| mark.off) {
                let (how, since) = (mark.in_words(), context.console.time(mark.since));
                context.out(msg!("{} is not started: {} ({})", domu, how, since));
            } else {
                tell_down(context, fleet, domu, name, &host.host);
                may_be_down = true;
            }
        }
    }
    warn_of_unused(context, fleet, dead);
    may_be_down
}

fn shared_with<'a>(host: &'a Inventory, dead: &HostName) -> Vec<&'a ResourceName> {
    let files = host.configured.iter();
    let files = files.filter(|file| file.has_host(dead));
    files.map(|file| &file.resource).collect()
}

/// Without fencing, DRBD will call that disk UpToDate, so this is the only warning.
fn tell_down(
    context: Context<'_>,
    fleet: &Fleet,
    domu: &DomuName,
    name: &ResourceName,
    host: &HostName,
) {
    let why = msg!(
        "DRBD {} is down on {}, and lacks all that was written since",
        name,
        host
    );
    let text = msg!("{} may be down, and cannot be started: {}", domu, why);
    let up = Advice::If(
        msg!("the last writes may be lost"),
        format!("drbdadm up {name}"),
    );
    let up = up.on(host).read_on(&fleet.here.host);
    context.console.advise(To::Err, &text, &[up], 2);
}

/// They may be those of retired domUs.
fn warn_of_unused(context: Context<'_>, fleet: &Fleet, dead: &HostName) {
    let (here, inventories) = (&fleet.here, fleet.inventories());
    let has_config = |name: &ResourceName| {
        let mut configs = inventories.iter().flat_map(|it| &it.configs);
        configs.any(|config| config.all_resources().any(|it| it == name))
    };
    let is_in_use = |it: &Replica| it.role == Role::Primary || it.peer_is_primary();
    let is_diskless = |name: &ResourceName| {
        let mut files = here.configured.iter();
        files.any(|file| file.resource == *name && file.is_diskless())
    };
    let mut unused = shared_with(here, dead);
    unused.retain(|name| !is_diskless(name));
    unused.retain(|name| !has_config(name) && !here.replica(name).is_some_and(is_in_use));
    if here.unseen.is_empty() && !unused.is_empty() {
        context.warn(msg!(
            "Warning: no domU can be started on these DRBD resources of {}, because no readable config names them: {}",
            dead,
            join(unused, ", ")
        ));
    }
}
