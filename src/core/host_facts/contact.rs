//! How this host can work with another one: what its release understands, and whether it has a key.
//!
//! Only this file knows which release has brought what. Everything else asks for an [`Ability`].

/// The release of xen-drbd on a host, as far as it makes a difference.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Release {
    V0_1,
    V0_2,
    V0_3,
    V0_4,
    V0_5,
    /// Also 0.7.
    V0_6,
    V0_8,
    /// This release, or a later one.
    Current,
}

/// A feature that older releases lack. Each is described as what a peer with it does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ability {
    /// It has `stop`, `start` and `forget`, and keeps stop marks. It also keeps a config that the
    /// home offers, until `check --replace-config` puts that in place.
    Lifecycle,
    /// It takes part in a migration with `--cold`.
    ColdMove,
    /// It answers the request `details`.
    DetailsRequest,
    /// It accepts `--ignore` with `reverse`.
    IgnoreOnReverse,
    /// It knows the memory stream in frames, and with it `--bwlimit` and `--compress`.
    FramedStream,
    /// When it is asked to start a domU after a cold move, it accepts a list of the resources that
    /// the guest has used. It then refuses a config that lacks one of them.
    BootWithDisks,
    /// It starts a visitor after a cold move even if its own table has an entry for that domU which
    /// does not name the source.
    ColdVisitWithEntry,
    /// It can tag each line of its output with the kind of that line, and send figures as numbers.
    TaggedLines,
    /// It can be the target of a migration while a third host with a replica is absent. For that it
    /// lifts the fencing towards the third host.
    MigrationWithoutThirds,
    /// It accepts `--max-pause` with `reverse`.
    MaxPause,
    /// It reports the block devices below a domU's disk, and checks a shared resource at the
    /// handover.
    SharedDisks,
    /// It reports the data generations of resources with three or more disks, and notes the one
    /// that a dead host had.
    DataGenerations,
    /// It notes each replica without which it goes on, and tells that in its answers.
    NotesGoingOn,
    /// It takes lists of domUs, and configs on standard input.
    Lists,
    /// Its part of a failover sends a result for each domU, ends stalls, and need not probe a fenced
    /// host again. In a cluster it heeds the `--except` of a typed failover.
    FailoverResults,
    /// It runs these when they are passed to it: `status`, `recover` and `restart` for named domUs,
    /// and `history` and `check` for all.
    MorePassedCommands,
    /// It can do its part of `failover HOST` on Outdated disks, and beside failed ones.
    FailoverByHostName,
    /// Its inventory leaves out Xen's service domains.
    OmitsServiceDomains,
    /// Its `recover` ends the visit of a domU whose table entry has moved.
    Rehoming,
    /// It outdates its replicas for a host that shows that they have nothing newer.
    OutdatesByGeneration,
    /// Its part of a failover takes a consent to old data for single domUs.
    NamedConsent,
}

/// How a host sends a domU.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SendMethod {
    /// With its migration key: it checks and prepares the target, and guards the handover.
    WithKey,
    /// With plain `xl migrate` over root's ssh, or with xend. Such a host cannot prepare the
    /// target, so a target that asks it for a domU with `reverse` prepares itself.
    Keyless,
}

/// The release of a host and whether it has a migration key, from its answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct PeerCapabilities {
    pub release: Release,
    pub send_method: SendMethod,
}

impl Release {
    /// The release of a version such as `0.2.1`. Any version that is not one of the older releases
    /// is taken to be this one or a later one.
    pub(crate) fn from_version(version: &str) -> Release {
        if version.starts_with("0.1.") {
            Release::V0_1
        } else if version.starts_with("0.2.") {
            Release::V0_2
        } else if version.starts_with("0.3.") {
            Release::V0_3
        } else if version.starts_with("0.4.") {
            Release::V0_4
        } else if version.starts_with("0.5.") {
            Release::V0_5
        } else if version.starts_with("0.6.") || version.starts_with("0.7.") {
            Release::V0_6
        } else if version.starts_with("0.8.") {
            Release::V0_8
        } else {
            Release::Current
        }
    }

    pub(crate) fn supports(self, ability: Ability) -> bool {
        let since = match ability {
            Ability::Lifecycle
            | Ability::ColdMove
            | Ability::DetailsRequest
            | Ability::IgnoreOnReverse
            | Ability::FramedStream => Release::V0_2,
            Ability::BootWithDisks
            | Ability::ColdVisitWithEntry
            | Ability::TaggedLines
            | Ability::MigrationWithoutThirds
            | Ability::MaxPause
            | Ability::SharedDisks => Release::V0_3,
            Ability::DataGenerations | Ability::Lists => Release::V0_4,
            Ability::FailoverResults | Ability::MorePassedCommands => Release::V0_6,
            Ability::FailoverByHostName
            | Ability::Rehoming
            | Ability::OmitsServiceDomains
            | Ability::OutdatesByGeneration => Release::V0_8,
            Ability::NamedConsent | Ability::NotesGoingOn => Release::Current,
        };
        self >= since
    }
}

impl PeerCapabilities {
    pub(crate) fn supports(self, ability: Ability) -> bool {
        self.release.supports(ability)
    }

    pub(crate) fn is_keyless(self) -> bool {
        self.send_method == SendMethod::Keyless
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_has_what_it_has_brought_and_nothing_later() {
        assert!(!Release::from_version("0.1.0").supports(Ability::ColdMove));
        assert!(Release::from_version("0.2.0").supports(Ability::ColdMove));
        assert!(!Release::from_version("0.2.0").supports(Ability::TaggedLines));
        assert!(Release::from_version("0.3.0").supports(Ability::TaggedLines));
        assert!(!Release::from_version("0.3.0").supports(Ability::Lists));
        assert!(Release::from_version("0.4.0").supports(Ability::Lists));
        assert!(Release::from_version("0.7.0").supports(Ability::FailoverResults));
        assert!(!Release::from_version("0.7.0").supports(Ability::OmitsServiceDomains));
        assert!(Release::from_version("0.5.0") < Release::Current);
        for version in [env!("CARGO_PKG_VERSION"), "0.10.0", "0.21.0", "1.0.0"] {
            assert_eq!(Release::from_version(version), Release::Current);
        }
    }
}
