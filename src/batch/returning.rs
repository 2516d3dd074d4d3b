//! Looks at the domUs that are to come back to this host.

use crate::batch::candidates::{Candidates, choice, left, request};
use crate::batch::peer_snapshots::PeerSnapshots;
use crate::batch::run::Run;
use crate::core::advice::Advice;
use crate::core::batch::{PlacementRequest, Target};
use crate::core::migration::Migration;
use crate::core::migration::precheck::{self, Check, Objection};
use crate::core::names::{DomuName, HostName};
use crate::core::snapshot::{DomuSnapshot, copy_name, leads_on};
use crate::core::status_file::{MigrationState, Moment};
use crate::host::details::Inquiries;
use crate::host::inspect::LookError;
use crate::msg;

impl Run<'_> {
    /// Finds these domUs, which have migrated from here.
    ///
    /// A domU can have been forwarded: its state file row here names the host that it migrated to,
    /// the row there the next host, and so on. Each step asks each host once, for all domUs.
    pub fn look_at_returning(&self, domus: &[DomuName]) -> Result<Candidates, LookError> {
        let (system, here, us) = (self.context.system, &self.here, &self.here.host);
        let free = here.memory_available(system)?;
        let is_limited = !self.request.flags().ignore.contains(&Check::Memory);
        let mut candidates = Candidates {
            targets: vec![Target {
                host: us.clone(),
                free: is_limited.then_some(free),
            }],
            ..Candidates::default()
        };
        // The hosts that each domU has migrated to, one after the other.
        let mut routes: Vec<(DomuName, Vec<HostName>)> = Vec::new();
        for domu in domus {
            let seen = here.end(system, domu, &[], false)?;
            let row = seen.row.as_ref();
            match row.filter(|row| row.state == MigrationState::Away) {
                Some(row) if seen.copies.is_empty() => {
                    routes.push((domu.clone(), vec![row.host.clone()]));
                }
                Some(row) => {
                    let copies = seen.copies_in_words();
                    let seen = msg!("{}, but saved as away on {}", copies, row.host);
                    let o = Objection::new(Check::Domu, seen, Advice::recover(domu));
                    candidates.apart.push(left(domu, us, o));
                }
                None if seen.running().is_some() => {
                    let why = format!("is already running on {us}");
                    candidates.nothing_to_do.push((domu.clone(), why));
                }
                None => {
                    let o =
                        Objection::new(Check::Domu, msg!("not migrated from here"), where_is(domu));
                    candidates.no_route.push(left(domu, us, o));
                }
            }
        }
        // The host that has each domU, and what it shows.
        let mut sources: Vec<(HostName, DomuSnapshot)> = Vec::new();
        while !routes.is_empty() {
            let last = |hosts: &[HostName]| hosts[hosts.len() - 1].clone();
            let wanted = routes.iter();
            let wanted = wanted.map(|(domu, hosts)| (last(hosts), (domu.clone(), vec![])));
            let peers = PeerSnapshots::look(self.context, us, wanted);
            let mut longer = Vec::new();
            for (domu, mut hosts) in routes {
                let last = last(&hosts);
                let there = match peers.snapshot(&last, &domu) {
                    Ok(there) => there,
                    Err(o) => {
                        candidates.no_route.push(left(&domu, &last, o));
                        continue;
                    }
                };
                let next = there.went_on_to();
                if !there.copies.is_empty() {
                    sources.push((last, there));
                } else if let Some(next) = next.filter(|next| leads_on(&hosts, us, next)) {
                    hosts.push(next.clone());
                    longer.push((domu, hosts));
                } else {
                    let seen = msg!("no longer on {}", last);
                    let o = Objection::new(Check::Host, seen, reverse(&domu));
                    candidates.apart.push(left(&domu, us, o));
                }
            }
            routes = longer;
        }
        candidates.requests = self.requests_to_return(sources)?;
        Ok(candidates)
    }

    fn requests_to_return(
        &self,
        sources: Vec<(HostName, DomuSnapshot)>,
    ) -> Result<Vec<PlacementRequest>, LookError> {
        let (system, us) = (self.context.system, &self.here.host);
        let mut inquiries = Inquiries::default();
        let mut migrations = Vec::new();
        for (peer, source) in sources {
            let resources: Vec<_> = source.resources().cloned().collect();
            let here = self.here.end(system, &source.domu, &resources, false)?;
            inquiries.add(&source, &here, &peer);
            migrations.push((source, here));
        }
        let answers = inquiries.ask(system, us, None);
        let migration = Migration {
            home: Some(us.clone()),
            ..Migration::to(us, Moment::from(system.now()))
        };
        let mut requests = Vec::new();
        for (mut source, mut here) in migrations {
            answers.fill(&mut source, &mut here);
            let mut choice = choice(&source, &here, &migration, 0, &self.request.flags().ignore);
            choice
                .objections
                .extend(precheck::would_not_send(&source, us));
            let listed = precheck::ignored_checks(&source, Some(&here), &[]);
            requests.push(request(&source, vec![choice], &listed));
        }
        Ok(requests)
    }

    /// Adds the domUs of the table that are neither here nor in the state file, and that run on
    /// another host by what DRBD shows, or may run there: a failover or a person has started them
    /// there, or the state file was lost.
    pub fn add_not_in_state_file(&self, candidates: &mut Candidates) -> Result<(), LookError> {
        let (here, us) = (&self.here, &self.here.host);
        let except = &self.request.selection().except;
        let mut elsewhere: Vec<&DomuName> = Vec::new();
        for entry in &here.table.entries {
            let domu = &entry.domu;
            let mut domains = here.domains.iter();
            let is_here = domains.any(|domain| copy_name(domu, &domain.name).is_some());
            // An entry that names this host was copied from the home of the domU.
            let is_copied = entry.hosts.iter().any(|host| host.same_host(us));
            let has_row = here.status_file.row(domu).is_some();
            if is_here || is_copied || has_row || except.contains(domu) {
                continue;
            }
            let replicas = here.end(self.context.system, domu, &[], false)?.replicas;
            if replicas.iter().any(|r| r.replica.peer_is_primary()) {
                elsewhere.push(domu);
            } else if replicas.iter().any(|r| !r.replica.is_connected()) {
                let seen = msg!("not here, and its peer is unreachable");
                let o = Objection::new(Check::Domu, seen, where_is(domu));
                candidates.apart.push(left(domu, us, o));
            }
        }
        let all = msg!("they should run at home");
        let advice = match &elsewhere[..] {
            [only] => reverse(only),
            _ => Advice::If(all, "xen-migrate rebalance".to_string()),
        };
        for domu in elsewhere {
            let seen = msg!("running elsewhere, but not migrated from here");
            let o = Objection::new(Check::Domu, seen, advice.clone());
            candidates.apart.push(left(domu, us, o));
        }
        Ok(())
    }
}

fn where_is(domu: &DomuName) -> Advice {
    Advice::See(format!("xen-migrate where {domu}"))
}

/// A person decides: this host need not be the only home of the domU.
fn reverse(domu: &DomuName) -> Advice {
    let command = format!("xen-migrate reverse {domu}");
    Advice::If(msg!("it should run here"), command)
}
