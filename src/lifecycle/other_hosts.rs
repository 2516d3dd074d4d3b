//! Looks at one domU on the other hosts that have to do with it, and tells them of a `stop` or a
//! `start`.

use crate::core::advice::Advice;
use crate::core::lifecycle::notes::StopMark;
use crate::core::lifecycle::request::LifecycleRequest;
use crate::core::message::Message;
use crate::core::names::{DomuName, HostName, add_host};
use crate::core::snapshot::DomuSnapshot;
use crate::host::context::Context;
use crate::host::observe::inventory;
use crate::msg;
use crate::peer::{PeerFault, RemoteHost, ssh};
use crate::system::To;

pub(super) struct OtherHosts {
    /// Each under the name by which it is reached.
    pub seen: Vec<(HostName, DomuSnapshot)>,
    /// Those that could not be asked, and why.
    pub unseen: Vec<(HostName, Message)>,
}

/// The hosts of its entries in the state file and the table, and those with its disks.
pub(super) fn hosts_of(here: &DomuSnapshot) -> Vec<HostName> {
    let mut hosts: Vec<HostName> = here.listed.iter().flatten().cloned().collect();
    if let Some(row) = &here.row {
        hosts.push(row.host.clone());
        hosts.extend(row.home.clone());
    }
    hosts.extend(here.hosts_with_all_disks());
    hosts
}

impl OtherHosts {
    pub(super) fn look(
        context: Context<'_>,
        here: &DomuSnapshot,
        named: Vec<HostName>,
    ) -> OtherHosts {
        let (system, us) = (context.system, &here.host);
        let mut hosts: Vec<HostName> = Vec::new();
        for host in named {
            add_host(&mut hosts, &host);
        }
        hosts.retain(|host| !host.same_host(us));
        let mut others = OtherHosts {
            seen: Vec::new(),
            unseen: Vec::new(),
        };
        if !ssh::has_key(system, us) {
            for host in hosts {
                let why = msg!("there is no migration key for {}", host);
                others.unseen.push((host, why));
            }
            return others;
        }

        let domus = [(here.domu.clone(), here.resources().cloned().collect())];
        let requests: Vec<_> = hosts.iter().map(|host| (host, &domus[..])).collect();
        for (host, answer) in hosts.iter().zip(inventory::looks(system, us, &requests)) {
            match answer {
                Ok(snapshots) => {
                    // The table may have an address where drbd.conf has the name.
                    for there in snapshots {
                        if there.host != *us && others.snapshots().all(|s| s.host != there.host) {
                            others.seen.push((host.clone(), there));
                        }
                    }
                }
                Err(error) => others.unseen.push((host.clone(), error.message())),
            }
        }
        let seen = &others.seen;
        let has_answered = |host: &HostName| seen.iter().any(|(_, s)| s.host.same_host(host));
        others.unseen.retain(|(host, _)| !has_answered(host));
        others
    }

    pub(crate) fn snapshots(&self) -> impl Iterator<Item = &DomuSnapshot> {
        self.seen.iter().map(|(_, there)| there)
    }

    /// The host that has a domain of the domU, in any state.
    pub(crate) fn with_domain(&self) -> Option<&(HostName, DomuSnapshot)> {
        self.seen.iter().find(|(_, there)| !there.copies.is_empty())
    }

    /// Sends the mark to every host that does not have it. Returns those that were not told.
    pub(super) fn tell(
        &self,
        context: Context<'_>,
        here: &DomuSnapshot,
        mark: &StopMark,
    ) -> Vec<UntoldHost> {
        let mut untold = Vec::new();
        for (host, why) in &self.unseen {
            untold.push(UntoldHost::Missed(host.clone(), why.clone()));
        }
        let request = LifecycleRequest::Mark(mark.clone());
        for (host, there) in &self.seen {
            if there.is_older_version() {
                untold.extend(there.config.as_ref().map(|config| UntoldHost::Older {
                    host: host.clone(),
                    config: config.path.clone(),
                }));
            } else if mark.replaces(there.mark()) {
                let peer = RemoteHost::new(context.system, &here.host, host);
                match peer.lifecycle(&here.domu, &request) {
                    Ok(()) => {}
                    Err(error) if error.fault == PeerFault::Refused => {
                        untold.push(UntoldHost::Refused(host.clone(), error.message()));
                    }
                    Err(error) => untold.push(UntoldHost::Missed(host.clone(), error.message())),
                }
            }
        }
        untold
    }
}

pub(super) enum UntoldHost {
    Missed(HostName, Message),
    /// It does not take a mark from this host.
    Refused(HostName, Message),
    /// Its version knows no marks, and could start the domU from this file.
    Older {
        host: HostName,
        config: String,
    },
}

impl UntoldHost {
    pub(super) fn report(&self, context: Context<'_>, domu: &DomuName, mark: &StopMark) {
        let (what, advice) = match self {
            UntoldHost::Missed(host, why) | UntoldHost::Refused(host, why) => {
                let what = if mark.off {
                    msg!("Warning: {} was not told, and may start it: {}", host, why)
                } else {
                    msg!(
                        "Warning: {} was not told, and may keep it off: {}",
                        host,
                        why
                    )
                };
                let verb = if mark.off { "stop" } else { "start" };
                let again = Advice::Fix(format!("xen-migrate {verb} {domu}"));
                if let UntoldHost::Refused(..) = self {
                    (what, again.on(host))
                } else {
                    (what, again.when(msg!("{} is reachable again", host)))
                }
            }
            UntoldHost::Older { .. } if !mark.off => return,
            UntoldHost::Older { host, config } => {
                let what = msg!(
                    "Warning: {} has an older xen-migrate, and may start it.",
                    host
                );
                let hide = msg!("Rename {} there to {}.hidden.", config, config);
                (what, Advice::Do(hide))
            }
        };
        context.console.advise(To::Warning, &what, &[advice], 2);
    }
}
