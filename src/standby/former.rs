//! Tells a host that returns from the dead that its replicas have been replaced. DRBD cannot,
//! because it never connects to that host again.

use crate::core::fencing::DataState;
use crate::core::message::Message;
use crate::host::observe::hostname;
use crate::host::observe::inspect::read_drbd_conf;
use crate::host::store::former_replicas;
use crate::peer::RemoteHost;
use crate::system::System;

pub(super) fn outdate_old_copies(system: &dyn System) -> Result<(), Message> {
    let mut waiting = former_replicas::read(system);
    waiting.retain(|former| former.needs_outdating);
    if waiting.is_empty() {
        return Ok(());
    }
    let us = hostname::host(system)?;
    let drbd = read_drbd_conf(system, &us);
    let mut unanswered = Vec::new();
    for mut former in waiting {
        let configured = drbd.configured_resource(&former.resource);
        if configured.is_none_or(|it| it.has_host(&former.host))
            || unanswered.contains(&former.host)
        {
            continue;
        }
        match RemoteHost::new(system, &us, &former.host).outdate(&former.resource) {
            Ok(DataState::Outdated | DataState::Inconsistent) => {
                system.log(&format!(
                    "{}: the old copy on {} is outdated",
                    former.resource, former.host
                ));
                former.needs_outdating = false;
                former_replicas::save(system, former)?;
            }
            Err(why) if why.is_silence() || why.is_key_denied() => unanswered.push(former.host),
            _ => {}
        }
    }
    Ok(())
}
