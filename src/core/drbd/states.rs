//! DRBD's words for roles, states and settings, as enums.
//!
//! Each enum keeps a word that this version does not know in `Other`, so that the output of a newer
//! DRBD can be read. An unknown word never counts as permission.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Defines an enum of DRBD's words, with its conversions from and to text. In
/// `Variant = "word" | "alias"`, both are read, and only the word is written.
macro_rules! words {
    ($(#[$doc:meta])* $name:ident {
        $($variant:ident = $word:literal $(| $alias:literal)*),+ $(,)?
    }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
        #[serde(from = "String", into = "String")]
        pub enum $name {
            $($variant,)+
            Other(String),
        }

        impl From<&str> for $name {
            fn from(word: &str) -> Self {
                match word {
                    $($word $(| $alias)* => Self::$variant,)+
                    _ => Self::Other(word.to_string()),
                }
            }
        }

        impl From<String> for $name {
            fn from(word: String) -> Self {
                Self::from(word.as_str())
            }
        }

        impl From<$name> for String {
            fn from(word: $name) -> String {
                word.to_string()
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                match self {
                    $(Self::$variant => f.pad($word),)+
                    Self::Other(word) => f.pad(word),
                }
            }
        }
    };
}

words!(
    /// The role of a replica. The names of this and the next enums are in `drbd_strings.c`.
    Role { Primary = "Primary", Secondary = "Secondary", Unknown = "Unknown" }
);
words!(
    /// The connection to one peer. What DRBD 8 calls `WFConnection` is `Connecting` in DRBD 9 and
    /// here.
    Connection {
        StandAlone = "StandAlone",
        Disconnecting = "Disconnecting",
        Unconnected = "Unconnected",
        Timeout = "Timeout",
        BrokenPipe = "BrokenPipe",
        NetworkFailure = "NetworkFailure",
        ProtocolError = "ProtocolError",
        TearDown = "TearDown",
        Connecting = "Connecting" | "WFConnection",
        Handshake = "WFReportParams",
        Connected = "Connected",
    }
);
words!(
    /// The state of a disk.
    Disk {
        Diskless = "Diskless",
        Attaching = "Attaching",
        Detaching = "Detaching",
        Failed = "Failed",
        Negotiating = "Negotiating",
        Inconsistent = "Inconsistent",
        Outdated = "Outdated",
        Unknown = "DUnknown",
        Consistent = "Consistent",
        UpToDate = "UpToDate",
    }
);
words!(
    /// The replication state between two disks.
    Replication {
        Off = "Off",
        Established = "Established",
        StartingSyncSource = "StartingSyncS",
        StartingSyncTarget = "StartingSyncT",
        BitMapSource = "WFBitMapS",
        BitMapTarget = "WFBitMapT",
        SyncUuid = "WFSyncUUID",
        SyncSource = "SyncSource",
        SyncTarget = "SyncTarget",
        VerifySource = "VerifyS",
        VerifyTarget = "VerifyT",
        PausedSource = "PausedSyncS",
        PausedTarget = "PausedSyncT",
        Ahead = "Ahead",
        Behind = "Behind",
    }
);
words!(
    /// The fencing policy, weakest first.
    Fencing {
        DontCare = "dont-care",
        ResourceOnly = "resource-only",
        Stonith = "resource-and-stonith",
    }
);
words!(
    /// When a write counts as complete. Only `C` waits until it is on the peer's disk.
    Protocol { A = "A", B = "B", C = "C" }
);

words!(
    /// Why DRBD holds back all reads and writes. `/proc/drbd` gives no reason.
    Suspension {
        User = "user",
        NoData = "no-data",
        Fencing = "fencing",
        Quorum = "quorum",
        Unexplained = "yes",
    }
);

impl Replication {
    /// Whether every write goes to the peer, and no resync is running. An online verify only reads.
    pub(crate) fn is_established(&self) -> bool {
        matches!(
            self,
            Replication::Established | Replication::VerifySource | Replication::VerifyTarget
        )
    }

    /// Whether a resync waits for the peer before it can copy anything.
    pub(crate) fn is_beginning(&self) -> bool {
        matches!(
            self,
            Replication::StartingSyncSource
                | Replication::StartingSyncTarget
                | Replication::BitMapSource
                | Replication::BitMapTarget
                | Replication::SyncUuid
        )
    }

    /// Whether the local disk is being resynced from the peer, or is about to be.
    pub(super) fn is_resync_target(&self) -> bool {
        matches!(
            self,
            Replication::StartingSyncTarget
                | Replication::BitMapTarget
                | Replication::SyncUuid
                | Replication::SyncTarget
                | Replication::PausedTarget
        )
    }
}

impl Fencing {
    /// Whether DRBD refuses to promote while a peer is unreachable.
    pub fn prevents_lone_promotion(&self) -> bool {
        matches!(self, Fencing::ResourceOnly | Fencing::Stonith)
    }
}

impl Disk {
    /// Whether DRBD does not use the disk, or is about to stop using it.
    pub fn is_lost(&self) -> bool {
        matches!(self, Disk::Diskless | Disk::Failed | Disk::Detaching)
    }

    /// Whether DRBD uses the disk, and so has its metadata, however old the data is.
    pub(crate) fn is_attached(&self) -> bool {
        self.may_be_newest() || matches!(self, Disk::Outdated | Disk::Inconsistent)
    }

    /// Whether nothing says that another disk has newer data.
    pub(crate) fn may_be_newest(&self) -> bool {
        matches!(self, Disk::UpToDate | Disk::Consistent)
    }

    /// Whether the disk falls behind unnoticed beside a Primary. DRBD writes only to a disk that is
    /// UpToDate or being resynced, and yet may call any other that it trusts UpToDate later.
    pub(crate) fn gets_no_writes(&self) -> bool {
        self.is_attached() && !self.is_unusable() && *self != Disk::UpToDate
    }

    /// Whether no domU can start from it, not even with older data. Unlike [`Disk::is_lost`], this
    /// is about the data: an Inconsistent disk is attached, and yet unusable.
    pub(crate) fn is_unusable(&self) -> bool {
        matches!(self, Disk::Diskless | Disk::Failed | Disk::Inconsistent)
    }
}
