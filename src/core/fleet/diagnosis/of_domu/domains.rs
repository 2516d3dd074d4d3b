//! The problems of a domU's domains: it runs twice, or a domain is left over or does not run.
//!
//! `on` is the domU as one host has it. An *unseen* host has not answered, or was not asked.

use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::diagnosis::problem::{PeerName, Problem};
use crate::core::fleet::model::Domu;
use crate::core::fleet::model::on_host::{DiskOnHost, DomuDomain, DomuOnHost};
use crate::core::report::advice::Note;
use crate::core::report::xen::ShutdownReason;
use crate::core::view::{DomainNameKind, DomuView};

impl<'a> Domu<'a> {
    /// The problem that somebody has created the domU on `on`, although it runs on an unseen host.
    pub(super) fn probably_running_twice(&self, on: &DomuOnHost<'a>) -> Option<Problem> {
        if on.running_domain().is_none() || on.is_in_migration() {
            return None;
        }
        // Two things show that it should not run on `on`: the state file has it elsewhere, or a
        // disk that it writes to is Secondary. An unseen Primary is then the host that runs it,
        // except on a shared resource, which is Primary in any case.
        let is_sent_away = on.sent_to().is_some();
        on.disks
            .iter()
            .filter(|disk| (is_sent_away && !disk.is_shared()) || on.runs_on_secondary(disk))
            .find_map(|disk| self.link_to_unseen_primary_of(disk))
            .map(|link| Problem::ProbablyRunningTwice(PeerName::of(link)))
    }

    /// The link to an unseen host that is Primary for this disk.
    pub(in crate::core::fleet) fn link_to_unseen_primary_of<'d>(
        &self,
        disk: &'d DiskOnHost<'a>,
    ) -> Option<&'d DrbdLink<'a>> {
        disk.links
            .iter()
            .find(|link| link.is_primary() && self.leads_to_unseen_host(disk, link))
    }

    /// The problem of one domain: it is left over, a second one, or does not run.
    pub(super) fn domain_problem(
        &self,
        on: &DomuOnHost<'a>,
        domu_domain: &DomuDomain<'a>,
    ) -> Option<Problem> {
        let (domain, state) = (domu_domain.domain, &domu_domain.domain.state);
        // A name such as `web--incoming` is from a migration.
        if domu_domain.name_kind != DomainNameKind::Plain {
            return Some(Problem::LeftoverDomain(domain.clone()));
        }
        if self.location.host() != Some(on.host) {
            return Some(Problem::SecondDomain(domain.clone()));
        }
        match state.shutdown {
            Some(ShutdownReason::Crash | ShutdownReason::Watchdog) => {
                Some(Problem::Crashed(domain.id))
            }
            // Xen is removing the domain.
            _ if state.dying => None,
            Some(ShutdownReason::Suspend) if !self.is_in_migration() => {
                Some(Problem::DomainSuspended)
            }
            // A passing state, such as a poweroff, a reboot, or the suspension in a migration.
            Some(_) => None,
            None if state.paused => Some(self.paused_domain_problem(on)),
            None => on
                .view
                .is_some_and(DomuView::lacks_xl_monitor)
                .then_some(Problem::NoXlMonitor),
        }
    }

    /// The problem of a domain that is paused on `on`. Only `Paused` advises to unpause it, so that
    /// is chosen only if the domU cannot then run twice.
    fn paused_domain_problem(&self, on: &DomuOnHost<'a>) -> Problem {
        if self.is_in_migration() {
            // The domain may still be arriving: xend gives it its final name before it has all of
            // its memory.
            Problem::PausedAndMayRunElsewhere
        } else if self.is_only_on(on) {
            Problem::Paused
        } else if self.is_only_cut_off(on) {
            Problem::PausedAndCutOff
        } else {
            Problem::PausedAndMayRunElsewhere
        }
    }

    /// Whether it is certain that no other host has a domain of the domU or uses its disks.
    fn is_only_on(&self, on: &DomuOnHost<'a>) -> bool {
        // On shared resources the roles tell nothing, so a host that has not answered may have it.
        let may_be_on_unseen_host =
            || on.is_only_on_shared_resources() && !self.links_to_possible_hosts().is_empty();
        on.exclusive_disks().all(DiskOnHost::is_secondary_elsewhere)
            && !may_be_on_unseen_host()
            && self.hosts_with_domain().all(|other| other.host == on.host)
    }

    /// Whether nothing shows the domU on another host than `on`, although a lost connection may
    /// hide it: no other host has shown a domain, and each peer is Secondary or out of reach.
    fn is_only_cut_off(&self, on: &DomuOnHost<'a>) -> bool {
        self.hosts_with_domain().count() == 1
            && on
                .exclusive_disk_links()
                .all(|link| link.is_secondary() || link.is_trying_to_connect())
    }
}

/// The warning for a domU that runs on the host of this view while DRBD is StandAlone. The peer
/// cannot see that it runs, and may have started it as well.
pub(crate) fn running_twice_warning(view: &DomuView) -> Option<Note> {
    let domu = Domu::of(view);
    let here = domu.here();
    let mut disks = here.disks.iter();
    let problem = disks.find_map(|disk| domu.may_run_twice_problem(here, disk))?;
    Some(domu.problem_on(here, problem).note(here.host))
}

impl DomuView {
    /// Whether the domU runs, and no `xl` process would restart it when it reboots.
    pub(crate) fn lacks_xl_monitor(&self) -> bool {
        self.running_domain()
            .is_some_and(|domain| domain.has_lost_xl_monitor)
    }
}
