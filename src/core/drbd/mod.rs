//! DRBD's terms, and what one host shows of a resource.
//!
//! There are two views of a resource. [`Replica`], with its [`Volume`]s and [`Peer`]s, is what the
//! kernel shows. [`ResourceConfig`], with its [`ConfiguredVolume`]s and [`ConfiguredPeer`]s, is
//! what drbd.conf says; "the file" always means drbd.conf.
//!
//! The enums for DRBD's own words, such as [`Role`] and [`Disk`], are in `states`.

pub(crate) mod completion;
pub(crate) mod conf_text;
pub mod generation;
pub(crate) mod layout;
pub mod links;
pub mod outdating;
pub(crate) mod own_options;
pub(crate) mod policies;
pub(crate) mod rate_options;
mod replica;
mod resource_config;
mod states;
pub(crate) mod terms;
#[cfg(test)]
pub(crate) mod testing;

pub(crate) use replica::UNNAMED_PEER;
pub use replica::{Peer, PeerVolume, Replica, Volume};
pub(crate) use resource_config::NO_DISK;
pub use resource_config::{ConfiguredPeer, ConfiguredVolume, ResourceConfig, UnusableResource};
pub use states::{Connection, Disk, Fencing, Protocol, Replication, Role, Suspension};

use serde::{Deserialize, Serialize};

/// The versions of DRBD that differ in their tools or their behaviour.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrbdVersion {
    /// 8.3: shows its state in `/proc/drbd` only, and its options can only be set in the file.
    V83,
    /// 8.4: one peer, `fencing` is a disk option.
    V84,
    /// 9: many peers, auto-promote, `fencing` is a net option.
    V9,
}

impl DrbdVersion {
    /// The words for drbdadm that pass an option on to the tool behind its verb.
    pub(crate) fn with_option(self, verb: &'static str, option: &'static str) -> Vec<&'static str> {
        match self {
            DrbdVersion::V83 => vec!["--", option, verb],
            DrbdVersion::V84 | DrbdVersion::V9 => vec![verb, option],
        }
    }

    pub(crate) fn discard_words(self) -> Vec<&'static str> {
        self.with_option("connect", "--discard-my-data")
    }
}

/// The options that decide which host may be Primary.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Options {
    pub two_primaries: bool,
    pub fencing: Fencing,
}

impl Default for Options {
    /// DRBD's defaults.
    fn default() -> Self {
        Options {
            two_primaries: false,
            fencing: Fencing::DontCare,
        }
    }
}
