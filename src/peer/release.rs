//! Hides this host's version from release 0.1.0 when an inventory is sent.
//!
//! `check` of 0.1.0 warns of a peer with any other version, and no longer reports that peer as in
//! order, although the two work together. Upgrading one host would thus change the monitoring of
//! the other. So in the JSON of an answer, the inventory (key `survey`) always has `version` 0.1.0,
//! and the true version travels in `release`.

use serde_json::Value;

const FIRST_VERSION: &str = "0.1.0";

/// Moves the true version to `release`, before an answer is sent.
pub(crate) fn hide_version(answer: &mut Value) {
    if let Some(inventory) = answer.get_mut("survey") {
        inventory["release"] = std::mem::replace(&mut inventory["version"], FIRST_VERSION.into());
    }
}

/// Moves the true version back to `version`, after an answer was received.
pub(crate) fn restore_version(answer: &mut Value) {
    if let Some(inventory) = answer.get_mut("survey").and_then(Value::as_object_mut)
        && let Some(release) = inventory.remove("release")
    {
        inventory.insert("version".to_string(), release);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_newer_host_sees_the_true_version() {
        let answer = json!({ "survey": { "version": "0.2.0" } });
        let mut sent = answer.clone();
        hide_version(&mut sent);
        assert_eq!(sent["survey"]["version"], "0.1.0");
        restore_version(&mut sent);
        assert_eq!(sent, answer);
    }
}
