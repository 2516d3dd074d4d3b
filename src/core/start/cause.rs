//! Why a domU is to be started, and what that changes for the decision.

/// Who or what asks for the start of a domU.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartCause {
    /// The boot, or `xen-drbd-auto start` or `reload`.
    Boot,
    /// The daemon has waited to start the domU, and nobody has asked since.
    DaemonRetry,
    /// `xen-migrate start`.
    Operator,
    /// Pacemaker has chosen this host.
    Cluster,
    /// Pacemaker has chosen this host, and the disconnected peers have answered over ssh that their
    /// data is outdated.
    ClusterWithOutdatedPeers,
    /// `xl create`, `xl restore` or xendomains, of which `block-drbd` sees one disk.
    Hotplug,
    /// `failover DOMU`: the operator says that the absent hosts are dead, and that this domU is to run.
    Failover,
    /// The failover of a host. It leaves out a domU whose config is in doubt.
    FailoverAll,
    /// Pacemaker has fenced the absent hosts.
    Fenced,
    /// This host is the target of a cold move.
    ColdArrival,
    /// This host is the source of a cold move that has failed after the shutdown.
    ColdRollback,
    /// `xen-migrate restart` has shut the domU down here, and released its disks.
    Restart,
    /// The same, but the domU keeps its disks, which have stayed Primary as in its own reboot.
    Reboot,
}

impl StartCause {
    /// Whether somebody vouches that the hosts to which DRBD is not connected are off.
    pub(crate) fn is_failover(self) -> bool {
        matches!(self, Self::Failover | Self::FailoverAll | Self::Fenced)
    }

    /// Whether Pacemaker asks for the start. It has its own rules for hosts that are absent.
    pub(crate) fn is_for_cluster(self) -> bool {
        matches!(
            self,
            Self::Cluster | Self::ClusterWithOutdatedPeers | Self::Fenced
        )
    }

    pub(crate) fn is_cold_move(self) -> bool {
        matches!(self, Self::ColdArrival | Self::ColdRollback)
    }

    /// Whether the command that asks for the start has shut the domU down itself.
    fn follows_own_shutdown(self) -> bool {
        self.is_cold_move() || matches!(self, Self::Restart | Self::Reboot)
    }

    /// Whether the host starts the domU by itself. An earlier `stop` forbids such a start, because
    /// nobody has asked to undo the `stop`. `failover ALL` leaves out such domUs when it selects.
    pub(crate) fn is_automatic(self) -> bool {
        matches!(self, Self::Boot | Self::DaemonRetry)
    }

    /// Whether the start may have hosts outdate their replicas, if only DRBD cannot reach them.
    pub(crate) fn may_outdate_peers(self) -> bool {
        self.is_automatic() || matches!(self, Self::Operator | Self::Restart)
    }

    /// Whether a maintenance forbids the start. A failover, a cold move and a restart are allowed,
    /// because their domU was running until a moment ago.
    pub(crate) fn is_blocked_by_maintenance(self) -> bool {
        !self.is_failover() && !self.follows_own_shutdown()
    }

    /// Whether SIGINT and SIGTERM may end the start. A command that has shut the domU down must
    /// not leave it off.
    pub(crate) fn can_be_cancelled(self) -> bool {
        !self.follows_own_shutdown()
    }
}
