//! Why a domU is to be started, and what that changes for the decision.

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartCause {
    /// The boot, or `xen-drbd-auto start` or `reload`.
    Boot,
    /// The daemon has waited for it, and nobody has asked since.
    Waited,
    /// `xen-migrate start`.
    Operator,
    /// Pacemaker has chosen this host.
    Cluster,
    /// Pacemaker has chosen this host, and the disconnected peers have answered over ssh that their
    /// data is outdated.
    ClusterWithOutdatedPeers,
    /// `xl create`, `xl restore` or xendomains, of which `block-drbd` sees one disk.
    Hotplug,
    /// `failover DOMU`: the operator vouches for the missing hosts, and accepts old data.
    Failover,
    /// `failover ALL`: the operator vouches for the missing hosts.
    FailoverOfHost,
    /// Pacemaker has fenced the missing hosts.
    Fenced,
    /// This host is the target of a cold move.
    ColdArrival,
    /// This host is the source of a cold move that has failed after the shutdown.
    ColdRollback,
}

impl StartCause {
    /// Somebody vouches that the hosts to which DRBD is not connected are off.
    pub(crate) fn is_failover(self) -> bool {
        matches!(self, Self::Failover | Self::FailoverOfHost | Self::Fenced)
    }

    /// The cluster has its own rules for hosts that are absent.
    pub(crate) fn is_for_cluster(self) -> bool {
        matches!(
            self,
            Self::Cluster | Self::ClusterWithOutdatedPeers | Self::Fenced
        )
    }

    pub(crate) fn is_cold_move(self) -> bool {
        matches!(self, Self::ColdArrival | Self::ColdRollback)
    }

    /// Nobody has asked to take back a `stop`. `failover ALL` leaves out such domUs when it selects.
    pub(crate) fn heeds_stop(self) -> bool {
        matches!(self, Self::Boot | Self::Waited)
    }

    /// A domU that was running until a moment ago is started also during a maintenance.
    pub(crate) fn heeds_maintenance(self) -> bool {
        !self.is_failover() && !self.is_cold_move()
    }

    /// SIGINT and SIGTERM do not keep a domU off that this command has shut down.
    pub(crate) fn can_be_cancelled(self) -> bool {
        !self.is_cold_move()
    }
}
