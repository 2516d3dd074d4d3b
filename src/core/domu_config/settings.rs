//! What a config means to the toolstack, key by key, so that two of them can be compared.
//!
//! A key is one of the config, such as `memory`. A device has keys of several words: `disk xvda`,
//! or `vif 0 bridge` for the bridge of the first network card.
//!
//! Settings are sent to peers and printed. So only the values of a few keys are kept; of all
//! others, which may be passwords, there is only a checksum.

use crate::core::report::message::Message;
use crate::core::report::names::{HostName, is_made_of};
use crate::core::report::xen::{DEFAULT_BRIDGE, open_vswitch_bridge};
use crate::msg;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};

/// The keys whose values are no secret. `disk xvda` and `vif 0 bridge` count by their first word.
const NON_SECRET_KEYS: [&str; 14] = [
    "type",
    "builder",
    "memory",
    "maxmem",
    "vcpus",
    "maxvcpus",
    "kernel",
    "ramdisk",
    "bootloader",
    "disk",
    "vif",
    "on_poweroff",
    "on_reboot",
    "on_crash",
];

/// The character in front of a checksum.
const CHECKSUM_PREFIX: char = '#';

/// A message only counts the differences beyond this number.
const MAX_LISTED_DIFFERENCES: usize = 6;

/// The settings of a config, by key.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings(BTreeMap<String, String>);

impl Settings {
    /// Stores the value, or only its checksum if it may be a secret.
    pub fn set(&mut self, key: &str, value: &str) {
        let first_word = key.split(' ').next().unwrap_or(key);
        // Even the value of a non-secret key is hidden unless it has only plain characters. The
        // target of a network disk can have credentials, behind `=` or before `@`.
        let value = if NON_SECRET_KEYS.contains(&first_word) && is_made_of(value, "/._-+:, ") {
            value.to_string()
        } else {
            checksum(value)
        };
        self.0.insert(key.to_string(), value);
    }

    /// The domU's memory in MiB.
    pub fn memory(&self) -> Option<u64> {
        self.0.get("memory")?.parse().ok()
    }

    /// `pv`, `pvh` or `hvm`.
    pub(crate) fn guest_type(&self) -> Option<&str> {
        self.0.get("type").map(String::as_str)
    }

    /// Whether a network card is on this bridge, or may be because it names none.
    pub(crate) fn may_use_bridge(&self, bridge: &str) -> bool {
        // The second word of a key is the number of its card. An `xm` config has only the key `vif`
        // for all cards, which thus counts as one card that names no bridge.
        let cards: BTreeSet<&str> = self
            .0
            .keys()
            .filter(|key| key.starts_with("vif"))
            .map(|key| key.split(' ').nth(1).unwrap_or_default())
            .collect();
        cards.iter().any(|card| {
            let named = self.0.get(&format!("vif {card} bridge"));
            // The script `vif-openvswitch` reads `br0.20` as the bridge `br0` with a VLAN. xl.conf
            // may choose that script, which the config does not show, so both readings count.
            named.is_none_or(|named| named == bridge || open_vswitch_bridge(named) == bridge)
        })
    }

    /// The bridge and the MAC address of each card of an `xl` config that has `mac=`.
    pub(crate) fn cards_with_mac(&self) -> Vec<(String, String)> {
        let mut cards = Vec::new();
        for (key, mac) in &self.0 {
            // Up to Xen 4.4, a card without `mac=` has zeros.
            if let Some(card) = key.strip_suffix(" mac")
                && card.starts_with("vif ")
                && mac != "00:00:00:00:00:00"
            {
                let bridge = self.0.get(&format!("{card} bridge"));
                let bridge = bridge.map_or(DEFAULT_BRIDGE, String::as_str);
                cards.push((bridge.to_string(), mac.to_ascii_lowercase()));
            }
        }
        cards
    }

    /// The keys whose values differ, or that only one of the two has. If a key such as `vif 1`
    /// differs, its parts, such as `vif 1 bridge`, are not listed as well.
    pub(crate) fn differing_keys<'a>(&'a self, other: &'a Settings) -> Vec<&'a str> {
        let keys: BTreeSet<&String> = self.0.keys().chain(other.0.keys()).collect();
        let mut differing: Vec<&str> = Vec::new();
        for key in keys {
            let is_part_of_last = differing
                .last()
                .and_then(|last| key.strip_prefix(last))
                .is_some_and(|rest| rest.starts_with(' '));
            if self.0.get(key) != other.0.get(key) && !is_part_of_last {
                differing.push(key);
            }
        }
        differing
    }

    /// One line for each key that an edit changes: `memory: 512 -> 1024`.
    pub(crate) fn describe_changes(&self, after: &Settings) -> Vec<Message> {
        let describe = |key| match (self.describe_value(key), after.describe_value(key)) {
            (old, new) if old == new => msg!("{} differs", key),
            (old, new) => msg!("{}: {} -> {}", key, old, new),
        };
        self.differing_keys(after)
            .into_iter()
            .map(describe)
            .collect()
    }

    fn describe_value(&self, key: &str) -> Message {
        match self.0.get(key) {
            None => msg!("not set"),
            // Peers compare this switch by its checksum. "set" would read as if it were on.
            Some(value) if key == "vnc" && *value == checksum("False") => Message::plain("0"),
            Some(value) if value.starts_with(CHECKSUM_PREFIX) => msg!("set"),
            Some(value) => Message::plain(value),
        }
    }
}

/// Two bytes tell values apart, and are too few to find a password by trying.
fn checksum(value: &str) -> String {
    let digest = Sha256::digest(value);
    format!("{CHECKSUM_PREFIX}{:02x}{:02x}", digest[0], digest[1])
}

/// Lists the differences: `memory: 1024 on dom0-alpha, 512 on dom0-beta; vncpasswd differs`.
pub(crate) fn describe_differences(
    (first_host, first_settings): (&HostName, &Settings),
    (second_host, second_settings): (&HostName, &Settings),
) -> Message {
    let keys = first_settings.differing_keys(second_settings);
    let mut listed = Vec::new();
    for key in keys.iter().take(MAX_LISTED_DIFFERENCES) {
        let first = first_settings.describe_value(key);
        let second = second_settings.describe_value(key);
        // Two hidden values are both described as "set".
        listed.push(if first == second {
            msg!("{} differs", key)
        } else {
            msg!(
                "{}: {} on {}, {} on {}",
                key,
                first,
                first_host,
                second,
                second_host
            )
        });
    }
    if keys.len() > MAX_LISTED_DIFFERENCES {
        listed.push(msg!("{} more", keys.len() - MAX_LISTED_DIFFERENCES));
    }
    Message::join(listed, "; ")
}

#[cfg(test)]
pub(crate) fn settings_of(pairs: &[(&str, &str)]) -> Settings {
    let mut settings = Settings::default();
    for (key, value) in pairs {
        settings.set(key, value);
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(one: &[(&str, &str)], other: &[(&str, &str)]) -> String {
        let (a, b) = ("a".parse().unwrap(), "b".parse().unwrap());
        describe_differences((&a, &settings_of(one)), (&b, &settings_of(other))).english()
    }

    #[test]
    fn a_difference_is_told_by_key_and_host() {
        assert_eq!(
            told(
                &[("memory", "1024"), ("vcpus", "2"), ("disk xvdb", "db,w")],
                &[("memory", "512"), ("vcpus", "2")]
            ),
            "disk xvdb: db,w on a, not set on b; memory: 1024 on a, 512 on b"
        );
    }

    #[test]
    fn a_secret_is_neither_kept_nor_told() {
        for (key, secret) in [
            ("vncpasswd", "sesame"),
            ("extra", "sesame"),
            ("a_key_of_a_later_xen", "sesame"),
            ("disk xvda", "rbd:pool/image:key=sesame,w"),
            ("disk xvda", "iscsi://user:sesame@host/iqn,w"),
        ] {
            let sent = serde_json::to_string(&settings_of(&[(key, secret)])).unwrap();
            assert!(!sent.contains("sesame"), "{sent}");
            let changed = secret.replace("sesame", "other");
            let differs = format!("{key} differs");
            assert_eq!(told(&[(key, secret)], &[(key, &changed)]), differs);
            let is_set = format!("{key}: set on a, not set on b");
            assert_eq!(told(&[(key, secret)], &[]), is_set);
        }
    }

    #[test]
    fn a_card_without_a_bridge_may_be_on_any() {
        let named = settings_of(&[("vif 0", "present"), ("vif 0 bridge", "br0")]);
        assert!(named.may_use_bridge("br0") && !named.may_use_bridge("br1"));
        assert!(settings_of(&[("vif 0", "present")]).may_use_bridge("br1"));
        assert!(!Settings::default().may_use_bridge("br1"));
    }
}
