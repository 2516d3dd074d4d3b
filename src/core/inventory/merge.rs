//! Merges the answers of one host. `check` asks in several parts if the names of the domUs do not
//! fit into one request. No other command does.

use super::{Health, Inventory};
use crate::core::report::names::add_missing;

impl Inventory {
    /// Adds another answer of the same host, about other domUs. `check` judges a domU by its
    /// view in the [`Health`], so of the other lists only those that it reads are joined. The
    /// rest stays as the first part has it.
    pub(crate) fn merged_with(mut self, more: Inventory) -> Inventory {
        self.configs.extend(more.configs);
        self.state_entries.extend(more.state_entries);
        add_missing(&mut self.read_errors, more.read_errors);
        if let (Some(known), Some(more)) = (&mut self.health, more.health) {
            known.merge(*more);
        }
        self
    }
}

impl Health {
    /// Adds what depends on the domUs that were asked for. The other fields stay as the first part
    /// has them.
    fn merge(&mut self, more: Health) {
        self.views.extend(more.views);
        self.resources.extend(more.resources);
        add_missing(&mut self.sector_sizes, more.sector_sizes);
        add_missing(&mut self.connection_terms, more.connection_terms);
        self.in_login_session.extend(more.in_login_session);
        self.xendomains.starts.extend(more.xendomains.starts);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    /// The answer about these domUs, each of which has a resource of its own name.
    fn answer_about(domus: &[&str]) -> Inventory {
        let config = |domu| json!({"domu": domu, "path": domu, "resources": [domu]});
        serde_json::from_value(json!({
            "protocol": 1, "version": "0", "host": "dom0-beta", "toolstack": "xl", "now": 0,
            "domains": [], "replicas": [], "rows": [], "listed": [], "listed_domus": [],
            "configs": Vec::from_iter(domus.iter().map(config)),
            "unseen": ["drbd.conf: no such file"],
            "health": {
                "xen": "4.17.7", "block_drbd": true, "daemon_died": false,
                "resources": [], "after_split_brain": [], "ends": [],
                "in_login_session": domus, "connection_terms": [],
                "xendomains": crate::core::inventory::xendomains::XendomainsView::default(),
            },
        }))
        .unwrap()
    }

    #[test]
    fn two_parts_say_what_one_answer_would() {
        let merged = answer_about(&["db"]).merged_with(answer_about(&["web"]));
        assert_eq!(merged, answer_about(&["db", "web"]));
    }
}
