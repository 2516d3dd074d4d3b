//! What drbd.conf must say alike at both ends of a connection. DRBD compares that only when it
//! connects, so an edit on one host shows at its next boot, while its guests are away.

use crate::core::report::message::Message;
use crate::core::report::names::{HostName, ResourceName};
use crate::msg;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

// The net options by which the two ends authenticate each other, and our choice for the first.
pub(crate) const HMAC_OPTION: &str = "cram-hmac-alg";
pub(crate) const SECRET_OPTION: &str = "shared-secret";
pub(crate) const HMAC_ALGORITHM: &str = "sha256";

pub(crate) const VERIFY_OPTION: &str = "verify-alg";

/// The net options in which the two ends must agree, apart from the protocol and the secret.
/// `allow-two-primaries` and the `after-sb` options have checks of their own.
pub(crate) const ALGORITHMS: [&str; 4] = [
    "cram-hmac-alg",
    "csums-alg",
    "data-integrity-alg",
    "verify-alg",
];

/// One connection of a resource, as the drbd.conf of one of its ends has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConnectionTerms {
    pub resource: ResourceName,
    /// The hosts of the section at the other end. Empty if drbd.conf names none.
    pub peer_hosts: Vec<HostName>,
    /// The addresses with their ports, by the name of each end whose addresses are known.
    pub addresses: BTreeMap<String, String>,
    /// The protocol, and those of the [`ALGORITHMS`] that are set.
    pub options: BTreeMap<String, String>,
    /// See [`secret_checksum`]. `None`: the connection uses no secret.
    pub secret_checksum: Option<u16>,
}

/// Tells two secrets apart. Two bytes are too few to find a secret by trying. They are salted with
/// the names of the `ends` and nothing else, so a peer learns the same two bytes however often it
/// asks, and however many resources have that secret.
pub(crate) fn secret_checksum(secret: &str, mut ends: [String; 2]) -> u16 {
    ends.sort();
    let [one, other] = ends;
    let digest = Sha256::digest(format!("xen-drbd shared-secret\0{one}\0{other}\0{secret}"));
    u16::from_be_bytes([digest[0], digest[1]])
}

impl ConnectionTerms {
    pub(crate) fn may_lead_to(&self, host: &HostName) -> bool {
        self.peer_hosts.is_empty() || self.peer_hosts.contains(host)
    }

    /// What the other end has otherwise.
    pub(crate) fn differences(&self, there: &ConnectionTerms) -> Vec<Message> {
        let mut found = Vec::new();
        for (end, address) in &self.addresses {
            if let Some(other) = there.addresses.get(end).filter(|other| *other != address) {
                found.push(msg!("{} instead of {}", other, address));
            }
        }
        for option in ["protocol"].into_iter().chain(ALGORITHMS) {
            let [own, other] =
                [self, there].map(|end| end.options.get(option).map_or("none", String::as_str));
            if own != other {
                found.push(msg!("{} instead of {}", format!("{option} {other}"), own));
            }
        }
        // If only one end has a secret, `cram-hmac-alg` differs.
        if let (Some(own), Some(other)) = (self.secret_checksum, there.secret_checksum)
            && own != other
        {
            found.push(msg!("another shared-secret"));
        }
        found
    }
}
