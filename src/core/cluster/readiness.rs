//! What a host has found out about its part in a fence and a failover, and the faults that a cluster
//! does not survive even when all of it works.

use super::failed_fence::FailedFence;
use super::switch_check::SwitchFault;
use crate::core::config::settings::{ACCEPT_BMC_ONLY, ACCEPT_ONE_NETWORK, advice_to_accept};
use crate::core::power::POWER_TAB;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, join};
use crate::core::report::stored_note::StoredNote;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// It comes from files alone, so no switch can delay it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Readiness {
    /// Why power-tab.txt cannot be used.
    pub table_fault: Option<StoredNote>,
    /// Each way of the table by its public name, with its host.
    pub ways: Vec<(HostName, String)>,
    pub switch_faults: Vec<SwitchFault>,
    /// The hosts with a way that has worked when it was last asked.
    pub fenceable_hosts: Vec<HostName>,
    /// The hosts with a way that has not been asked in time.
    pub unchecked_hosts: Vec<HostName>,
    pub bmc_only_hosts: Vec<HostName>,
    /// The hosts whose key here lacks `--fleet`.
    pub narrow_keys: Vec<HostName>,
    pub failed_fences: Vec<FailedFence>,
    pub has_one_network: bool,
    pub accepts_bmc_only: bool,
    pub accepts_one_network: bool,
}

impl Readiness {
    /// Whether the table has ways for the host, but not this one.
    fn contradicts(&self, host: &HostName, way: &str) -> bool {
        let mut own = self.ways.iter().filter(|(it, _)| it == host).peekable();
        own.peek().is_some() && own.all(|(_, it)| it != way)
    }
}

/// Finds a switch that two tables give to different hosts.
pub(crate) fn swapped_lines(reports: &[&Readiness]) -> Option<Note> {
    for (host, way) in reports.iter().flat_map(|it| &it.ways) {
        for report in reports.iter().filter(|it| it.contradicts(host, way)) {
            if let Some((other, _)) = report.ways.iter().find(|(_, it)| it == way) {
                let what = msg!(
                    "one host's {} gives {} to {}, and another's to {}",
                    POWER_TAB,
                    way.as_str(),
                    host,
                    other
                );
                return Some(what.into());
            }
        }
    }
    None
}

/// How a cluster is built.
pub(crate) struct Layout<'a> {
    pub host_count: usize,
    pub has_watchdog: bool,
    pub has_one_network: bool,
    pub reports: Vec<&'a Readiness>,
}

/// A fault that ends worse with the cluster than without it.
pub(crate) struct LayoutLimit {
    /// In a few words, which begin with "when".
    pub event: Message,
    /// What happens then, and the remedy.
    pub note: Note,
    /// The setting of any one host counts.
    pub is_accepted: bool,
}

impl Layout<'_> {
    pub(crate) fn limit(&self) -> Option<LayoutLimit> {
        if self.has_watchdog {
            self.limit_of_one_network()
        } else {
            self.limit_of_bmcs()
        }
    }

    fn limit_of_one_network(&self) -> Option<LayoutLimit> {
        let what =
            msg!("there is only one network: if its switch reboots, the watchdogs reset all hosts");
        let remedy = msg!("Give DRBD a network of its own, and repeat the set-up.");
        let advice = [Advice::Do(remedy), advice_to_accept(ACCEPT_ONE_NETWORK)];
        self.has_one_network.then(|| LayoutLimit {
            event: msg!("when the network switch reboots"),
            note: Note::new(what, advice),
            is_accepted: self.reports.iter().any(|it| it.accepts_one_network),
        })
    }

    fn limit_of_bmcs(&self) -> Option<LayoutLimit> {
        let hosts = BTreeSet::from_iter(self.reports.iter().flat_map(|it| &it.bmc_only_hosts));
        let what = msg!(
            "only a BMC can fence {}: if such a host loses its power, its domUs stay down, and those of its peers stall until you act",
            join(&hosts, ", ")
        );
        let option = match self.host_count {
            2 => "--qdevice HOST",
            _ => "--watchdog",
        };
        let remedy = msg!(
            "Add a PDU, or set the cluster up with: {}",
            Message::command(option)
        );
        let advice = [Advice::Do(remedy), advice_to_accept(ACCEPT_BMC_ONLY)];
        (!hosts.is_empty()).then(|| LayoutLimit {
            event: msg!("when a host loses its power"),
            note: Note::new(what, advice),
            is_accepted: self.reports.iter().any(|it| it.accepts_bmc_only),
        })
    }
}
