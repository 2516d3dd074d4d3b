//! Drops a *retired* host in `setup ALL`: no drbd.conf and no table names it any more, and either
//! `disk move` has taken its replicas, or it does not answer. That needs the operator's consent, since
//! the machine may come back. Until then it is a member of the fleet.

use super::all_hosts::FleetSetup;
use super::cluster::steps::ClusterStep;
use super::steps::SetupStep;
use super::way_back::edit_authorized_keys;
use crate::admin::engine::serve::jobs::end_removals_that_await;
use crate::cli::xen_migrate::SetupArgs;
use crate::core::login::key_lines::without_keys_of;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, unique};
use crate::host::store::{domu_lists, record};
use crate::msg;
use crate::system::System;

/// The hosts that the operator has agreed to drop.
pub(super) struct Retirement<'a> {
    pub hosts: Vec<HostName>,
    /// Those of them that answer.
    reached: FleetSetup<'a>,
}

impl<'a> Retirement<'a> {
    /// Names the retired hosts, and with `--install` asks about each. Changes nothing.
    pub(super) fn agree(setup: &mut FleetSetup<'a>, args: &SetupArgs) -> Retirement<'a> {
        let context = setup.context;
        let mut retirement = Retirement {
            hosts: Vec::new(),
            reached: FleetSetup::without_hosts(context),
        };
        // A host that was missed may still name it.
        if setup.has_problems || !args.except.is_empty() {
            return retirement;
        }
        for host in &[setup.former_hosts.clone(), setup.lost_members.clone()].concat() {
            let answer = setup.describe(host, args.program.as_ref()).ok();
            let fleet = setup.host_names();
            let peers = answer.as_ref().map_or(&[][..], |it| &it.description.peers);
            // It has replicas with further hosts.
            if peers
                .iter()
                .any(|peer| !fleet.contains(peer) && !setup.former_hosts.contains(peer))
            {
                continue;
            }
            if !peers.is_empty() {
                let cleanup = OwnCommand::MoveDisk {
                    name: "ALL",
                    from: host,
                    to: None,
                };
                context.out(msg!(
                    "{} cannot be retired while it has old copies.\n  {}",
                    host,
                    cleanup.as_fix_if(msg!("it is to go")).to_message()
                ));
                continue;
            }
            context.out(if setup.lost_members.contains(host) {
                msg!("{} does not answer, and no host names it any more.", host)
            } else {
                msg!(
                    "{} is retired: its replicas have moved, and no host names it any more.",
                    host
                )
            });
            let question = msg!("Drop its keys, and take it out of the fleet? [y/N]");
            if args.install && (args.yes || context.console.confirm(&question) == Some(true)) {
                retirement.hosts.push(host.clone());
                if let Some(found) = answer {
                    retirement.reached.hosts.push(found);
                }
            } else {
                context.out(msg!(
                    "It keeps its keys. To drop them, add: {}",
                    if args.install { "--yes" } else { "--install" }
                ));
                // A new host must know it too. The cluster's plan is for the hosts without it.
                if let Some(found) = answer
                    && !args.cluster
                    && found
                        .description
                        .members
                        .iter()
                        .any(|it| fleet.contains(it))
                {
                    setup.hosts.push(found);
                }
            }
        }
        retirement
    }

    /// Those that can be taken out of the cluster from here.
    pub(super) fn reached_hosts(&self) -> Vec<HostName> {
        self.reached.host_names()
    }

    /// Stops and removes the cluster on those that answer. Returns whether that has worked.
    pub(super) fn leave_cluster(&mut self) -> bool {
        for step in [ClusterStep::StopPacemaker, ClusterStep::Remove] {
            if !self.reached.has_problems {
                self.reached.cluster_step(step);
            }
        }
        !self.reached.has_problems
    }

    pub(super) fn drop_keys(&self, setup: &mut FleetSetup<'_>) {
        if self.hosts.is_empty() {
            return;
        }
        setup.on_each_host(|_| SetupStep::Retire(self.hosts.clone()));
        for host in self.hosts.iter().filter(|_| !setup.has_problems) {
            setup
                .context
                .out(msg!("{} is dropped. Switch it off permanently.", host));
        }
    }
}

/// The hosts that this one has had replicas with, and has not dropped.
pub(super) fn former_hosts(system: &dyn System) -> Vec<HostName> {
    let mut records = record::known(system).former_replicas.clone();
    records.retain(|it| !it.is_retired && it.now_on.is_empty());
    unique(records.into_iter().map(|it| it.host))
}

/// This host's part. The records come last, so that a failure is asked about again.
pub(super) fn drop_here(system: &dyn System, host: &HostName) -> Result<(), Message> {
    if edit_authorized_keys(system, |file| without_keys_of(file, host))? {
        system.log(&format!("setup: {host} is retired, and its key is dropped"));
    }
    domu_lists::discard_received(system, host)?;
    end_removals_that_await(system, host)?;
    record::update(system, |saved| {
        for former in &mut saved.former_replicas {
            if former.host == *host {
                former.is_retired = true;
                former.needs_outdating = false;
            }
        }
    })
}
