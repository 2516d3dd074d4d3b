//! For `reverse ALL`: finds the domUs of the table that run on another host although the state file
//! does not say so. A failover or a person has started them there, or the state file was lost.
//!
//! Those that a failover has taken over from this host are planned. The others are listed as
//! skipped, and so are those of which it is unknown whether they run.

use super::reverse_advice;
use crate::core::fleet::model::DomuOnHost;
use crate::core::migration::precheck::Objection;
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName};
use crate::core::view::{DomuView, domain_name_kind};
use crate::fleet;
use crate::host::observe::inspect::{InspectError, ViewPurpose};
use crate::migration::batch::candidates::Candidates;
use crate::migration::batch::run::BatchRun;
use crate::msg;

/// Where a domU runs that is neither here nor in the state file.
enum RunsWhere {
    Elsewhere,
    Nowhere,
    /// A host on which it may run cannot be reached.
    Unknown,
}

impl BatchRun<'_> {
    /// Adds the domUs of the table that run on another host without a state entry here, or may.
    pub(crate) fn add_not_in_state_file(
        &self,
        candidates: &mut Candidates,
    ) -> Result<(), InspectError> {
        let (here, us) = (&self.here, &self.here.host);
        let except = &self.request.selection.except;
        let mut elsewhere: Vec<&DomuName> = Vec::new();
        for entry in &here.table.entries {
            let domu = &entry.domu;
            let mut domains = here.domains.iter();
            let is_here = domains.any(|domain| domain_name_kind(domu, &domain.name).is_some());
            // An entry that names this host as a target was copied from the domU's real home, so
            // the domU does not belong here.
            let is_copied = entry.hosts.contains(us);
            let has_state_entry = here.state_file.state_entry(domu).is_some();
            if is_here || is_copied || has_state_entry || except.contains(domu) {
                continue;
            }
            let view = here.view(self.context.system, domu, &[], ViewPurpose::General)?;
            match self.where_it_runs(&view) {
                RunsWhere::Elsewhere => elsewhere.push(domu),
                RunsWhere::Nowhere => {}
                RunsWhere::Unknown => {
                    let what = msg!("not here, and its peer is unreachable");
                    let see = OwnCommand::Where(domu).as_see();
                    candidates.skip(domu, us, Objection::new(Check::Domu, what, see));
                }
            }
        }
        let taken_over = self.add_taken_over(&elsewhere, candidates)?;
        elsewhere.retain(|domu| !taken_over.contains(domu));
        // The rest were not taken over from this host, so a person decides whether to fetch them.
        let advice = match &elsewhere[..] {
            [only] => reverse_advice(only),
            // One `rebalance` brings all of them home.
            _ => OwnCommand::Rebalance.as_fix_if(msg!("they should run at home")),
        };
        for domu in elsewhere {
            let what = msg!("running elsewhere, but not migrated from here");
            let objection = Objection::new(Check::Domu, what, advice.clone());
            candidates.skip(domu, us, objection);
        }
        Ok(())
    }

    /// Whether the domU of this view, which has no domain here, runs on another host.
    fn where_it_runs(&self, view: &DomuView) -> RunsWhere {
        // A host that runs the domU is Primary for the domU's own resources.
        let mut own_resources = view.replicas.iter();
        if own_resources.any(|own| own.replica.peer_is_primary()) {
            return RunsWhere::Elsewhere;
        }
        // A host that is not connected, by an own or a shared resource, may be running the domU
        // without DRBD here showing it.
        if !view.all_replicas().all(|r| r.replica.is_connected()) {
            return RunsWhere::Unknown;
        }
        // It cannot run without its own resources, and no peer is Primary for them.
        if !view.is_shared_only() {
            return RunsWhere::Nowhere;
        }
        // The roles of a shared resource do not show where a domU runs, so ask the hosts.
        let Ok(fleet) = fleet::ask_for_views(self.context, &self.here, view) else {
            return RunsWhere::Unknown;
        };
        let hosts = view.hosts_with_all_disks();
        if fleet.domu(&view.domu).current_host().is_some() {
            RunsWhere::Elsewhere
        } else if hosts.iter().all(|host| fleet.has_answered(host)) {
            RunsWhere::Nowhere
        } else {
            RunsWhere::Unknown
        }
    }

    /// Plans the way back for those of these domUs that another host has taken over from this one,
    /// and returns their names. One that cannot come back yet is only skipped, so that it does not
    /// hold up the domUs that have migrated from here.
    fn add_taken_over(
        &self,
        domus: &[&DomuName],
        candidates: &mut Candidates,
    ) -> Result<Vec<DomuName>, InspectError> {
        let us = &self.here.host;
        // Ask each host that a domU's table entry names.
        let entries = domus.iter().filter_map(|domu| self.here.table.entry(domu));
        let wanted: Vec<(&HostName, &DomuName)> = entries
            .flat_map(|entry| entry.hosts.iter().map(|host| (host, &entry.domu)))
            .collect();
        if wanted.is_empty() {
            return Ok(Vec::new());
        }
        let peers = self.ask_about(wanted.iter().copied());
        let (mut found, mut sources) = (Vec::new(), Vec::new());
        for (host, domu) in wanted {
            if let Some(there) = peers.view(host, domu)
                && DomuOnHost::of(there).runs_in_place_of(us)
                && !found.contains(domu)
            {
                found.push(domu.clone());
                sources.push((host.clone(), there.clone()));
            }
        }
        for (source, choice) in self.check_migrations_back(sources, &mut candidates.planner)? {
            if let Err(blocked) = candidates.planner.add_if_it_fits(&source, vec![choice]) {
                candidates.skipped.push(blocked);
            }
        }
        Ok(found)
    }
}
