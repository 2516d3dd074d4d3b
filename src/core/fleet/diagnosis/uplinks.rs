//! Finds the bridges of a domU that have lost their uplink, by comparing what its hosts show.
//!
//! An *uplink* is the port that connects a bridge to the network outside its host.

use super::Problem;
use crate::core::fleet::model::{Domu, DomuOnHost};
use crate::core::host_facts::network::{self, Bridges, LostUplink};

impl<'a> Domu<'a> {
    /// The bridges among `used` that have lost their uplink on the host of `on_host`.
    pub(crate) fn lost_uplinks(
        &self,
        on_host: &DomuOnHost<'a>,
        used: &[String],
    ) -> Vec<LostUplink> {
        let Some(bridges) = on_host.bridges else {
            return Vec::new();
        };
        // Compare only with the hosts that have a part of the domU. On any other, a bridge of the
        // same name may be unrelated.
        let hosts_of_domu = self
            .hosts
            .iter()
            .filter(|it| it.has_more_than_table_entry());
        let others: Vec<&Bridges> = hosts_of_domu.filter_map(|other| other.bridges).collect();
        network::lost_uplinks(used, bridges, &others)
    }

    /// The problems of a running domU whose bridges have lost their uplink.
    pub(super) fn uplink_problems(&self, on_host: &DomuOnHost<'a>) -> Vec<Problem> {
        let (Some(view), Some(_)) = (on_host.view, on_host.running_domain()) else {
            return Vec::new();
        };
        let used = view.bridges_used.iter().as_slice();
        let lost = self.lost_uplinks(on_host, used);
        let is_cut_off = lost.len() == used.len();
        lost.into_iter()
            .map(|lost| Problem::NoUplink { lost, is_cut_off })
            .collect()
    }
}
