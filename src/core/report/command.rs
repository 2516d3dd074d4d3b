//! The commands of this program that its advice names, so that each is spelled in one place.
//!
//! The `Display` of [`OwnCommand`] has the exact words of each.

use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::report::size::Size;
use std::fmt;

/// The value of `--reason` in printed commands, for the operator to replace.
pub(crate) const REASON_PLACEHOLDER: &str = "...";

/// A command of this program, as advice prints it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OwnCommand<'a> {
    // Setting up.
    /// `xen-migrate setup`, with a host name as DRBD shows it, or with a placeholder.
    Setup(&'a str),
    /// The old name of a host, and the new one.
    Rename(&'a HostName, &'a HostName),
    SetupAll,
    SetupAllExcept(&'a [HostName]),
    PrintKeyLines,
    SetupCluster,
    /// The same without `--install`.
    ProposeCluster,
    /// `init` without `--write`.
    ProposeEntries,
    InitWrite,
    ReplaceBlockDrbd,

    // Inspecting and checking.
    Status,
    StatusOfFleet,
    Hosts,
    Disks,
    Where(&'a DomuName),
    History(&'a DomuName),
    /// `xen-migrate ping` to this host.
    Ping(&'a str),
    Check,
    CheckSync,
    CheckSyncDomu(&'a DomuName),
    ReplaceConfig(&'a DomuName),

    // Changing disks.
    /// The name is that of a disk, of a domU, or `ALL`.
    MoveDisk {
        name: &'a str,
        from: &'a HostName,
        to: Option<&'a HostName>,
    },
    AddDiskFromImage(&'a ResourceName, &'a str, [&'a HostName; 2]),
    GrowDisk(&'a ResourceName, Size),
    /// The name is that of a disk, or `ALL`.
    RebuildDisk(&'a str, &'a HostName),
    CancelDiskJob(&'a ResourceName),
    ListSnapshots(&'a DomuName),
    /// With the label.
    DeleteSnapshot(&'a DomuName, &'a str),
    Rollback(&'a DomuName),
    RemoveDisk(&'a ResourceName),

    // Starting and stopping.
    /// `xen-migrate start`, which also takes back a `stop`.
    Start(&'a DomuName),
    /// `xen-drbd-auto` with this verb.
    Autostart(&'static str),
    Stop(&'a DomuName),
    Restart(&'a DomuName),
    Harden(&'a DomuName),
    Forget(&'a DomuName),
    Remove(&'a DomuName),

    // Migrating.
    Migrate {
        domu: &'a DomuName,
        to: &'a HostName,
    },
    /// `migrate` to a host of the domU's entry.
    MigrateAway(&'a DomuName),
    MigrateAll,
    Reverse(&'a DomuName),
    ReverseAll,
    ReverseEvacuated,
    Rebalance,
    Recover(&'a DomuName),
    RecoverAll,
    EndMaintenance,
    BeginClusterMaintenance,
    EndClusterMaintenance,

    // Failing over.
    Failover {
        domu: &'a DomuName,
        /// The hosts to name with `--dead`.
        dead: &'a [HostName],
        /// The reason, quoted for a shell. `None`: the placeholder.
        reason: Option<&'a str>,
    },
    FailoverAll {
        /// The dead host whose domUs are to be started.
        host: &'a HostName,
        /// Further hosts, to name with `--dead`.
        dead: &'a [HostName],
        except: &'a [DomuName],
        /// On all survivors, as `failover HOST`. Otherwise only where it is typed, in words that
        /// every release understands.
        fleet: bool,
        reason: Option<&'a str>,
    },
    /// The whole failover of a dead host that has a switch.
    FailoverByPower(&'a HostName),
    NotDead(&'a HostName),
    Power(&'a HostName),
    PowerOn(&'a HostName),
}

impl<'a> OwnCommand<'a> {
    /// How a host gets a migration key that `peer` accepts. A failover needs every host to reach
    /// every other, so only a host that was given narrow keys is set up for one peer.
    pub(crate) fn for_missing_key(peer: &'a str, has_narrow_keys: bool) -> OwnCommand<'a> {
        if has_narrow_keys {
            OwnCommand::Setup(peer)
        } else {
            OwnCommand::SetupAll
        }
    }

    /// The whole failover of a dead host. It asks for its reason.
    pub(crate) fn failover_fleet(host: &'a HostName) -> OwnCommand<'a> {
        OwnCommand::FailoverAll {
            host,
            dead: &[],
            except: &[],
            fleet: true,
            reason: None,
        }
    }

    /// `failover DOMU` without `--dead`, and with the placeholder as its reason.
    pub(crate) fn failover(domu: &'a DomuName) -> OwnCommand<'a> {
        OwnCommand::Failover {
            domu,
            dead: &[],
            reason: None,
        }
    }
}

/// A table with one arm for each command, in the order of [`OwnCommand`].
impl fmt::Display for OwnCommand<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            // Setting up.
            OwnCommand::Setup(host) => write!(f, "xen-migrate setup {host}"),
            OwnCommand::Rename(old, new) => {
                write!(f, "xen-migrate setup {new} --renamed-from {old}")
            }
            OwnCommand::SetupAll => write!(f, "xen-migrate setup ALL --install"),
            OwnCommand::SetupAllExcept(hosts) => {
                write!(f, "{}", OwnCommand::SetupAll)?;
                write_each(f, "--except", hosts)
            }
            OwnCommand::PrintKeyLines => write!(f, "xen-migrate setup ALL --print"),
            OwnCommand::SetupCluster => write!(f, "xen-migrate setup ALL --cluster --install"),
            OwnCommand::ProposeCluster => write!(f, "xen-migrate setup ALL --cluster"),
            OwnCommand::ProposeEntries => write!(f, "xen-migrate init"),
            OwnCommand::InitWrite => write!(f, "xen-migrate init --write"),
            OwnCommand::ReplaceBlockDrbd => write!(f, "xen-drbd replace-block-drbd"),

            // Inspecting and checking.
            OwnCommand::Status => write!(f, "xen-migrate status"),
            OwnCommand::StatusOfFleet => write!(f, "xen-migrate status --fleet"),
            OwnCommand::Hosts => write!(f, "xen-migrate hosts"),
            OwnCommand::Disks => write!(f, "xen-migrate disk"),
            OwnCommand::Where(domu) => write!(f, "xen-migrate where {domu}"),
            OwnCommand::History(domu) => write!(f, "xen-migrate history {domu}"),
            OwnCommand::Ping(host) => write!(f, "xen-migrate ping {host}"),
            OwnCommand::Check => write!(f, "xen-migrate check"),
            OwnCommand::CheckSync => write!(f, "xen-migrate check --sync"),
            OwnCommand::CheckSyncDomu(domu) => write!(f, "xen-migrate check {domu} --sync"),
            OwnCommand::ReplaceConfig(domu) => {
                write!(f, "xen-migrate check {domu} --replace-config")
            }

            // Changing disks.
            OwnCommand::MoveDisk { name, from, to } => {
                write!(f, "xen-migrate disk move {name} --from {from}")?;
                write_each(f, "--to", to.as_slice())
            }
            OwnCommand::AddDiskFromImage(name, image, [first, second]) => {
                write!(
                    f,
                    "xen-migrate disk add {name} --image {image} --on {first},{second}"
                )
            }
            OwnCommand::GrowDisk(name, size) => {
                write!(f, "xen-migrate disk grow {name} --size {}", size.exactly())
            }
            OwnCommand::RebuildDisk(name, host) => {
                write!(f, "xen-migrate disk rebuild {name} --on {host}")
            }
            OwnCommand::CancelDiskJob(name) => write!(f, "xen-migrate disk cancel {name}"),
            OwnCommand::ListSnapshots(domu) => write!(f, "xen-migrate snapshot {domu} --list"),
            OwnCommand::DeleteSnapshot(domu, label) => {
                write!(f, "xen-migrate snapshot {domu} {label} --delete")
            }
            OwnCommand::Rollback(domu) => write!(f, "xen-migrate rollback {domu}"),
            OwnCommand::RemoveDisk(name) => write!(f, "xen-migrate disk remove {name}"),

            // Starting and stopping.
            OwnCommand::Start(domu) => write!(f, "xen-migrate start {domu}"),
            OwnCommand::Autostart(verb) => write!(f, "xen-drbd-auto {verb}"),
            OwnCommand::Stop(domu) => write!(f, "xen-migrate stop {domu}"),
            OwnCommand::Restart(domu) => write!(f, "xen-migrate restart {domu}"),
            OwnCommand::Harden(domu) => write!(f, "xen-migrate edit {domu} --harden --yes"),
            OwnCommand::Forget(domu) => write!(f, "xen-migrate forget {domu}"),
            OwnCommand::Remove(domu) => write!(f, "xen-migrate remove {domu}"),

            // Migrating.
            OwnCommand::Migrate { domu, to } => write!(f, "xen-migrate migrate {domu} {to}"),
            OwnCommand::MigrateAway(domu) => write!(f, "xen-migrate migrate {domu}"),
            OwnCommand::MigrateAll => write!(f, "xen-migrate migrate ALL"),
            OwnCommand::Reverse(domu) => write!(f, "xen-migrate reverse {domu}"),
            OwnCommand::ReverseAll => write!(f, "xen-migrate reverse ALL"),
            OwnCommand::ReverseEvacuated => write!(f, "xen-migrate reverse ALL --evacuated"),
            OwnCommand::Rebalance => write!(f, "xen-migrate rebalance"),
            OwnCommand::Recover(domu) => write!(f, "xen-migrate recover {domu}"),
            OwnCommand::RecoverAll => write!(f, "xen-migrate recover"),
            OwnCommand::EndMaintenance => write!(f, "xen-migrate maintenance --end"),
            OwnCommand::BeginClusterMaintenance => {
                write!(
                    f,
                    "xen-migrate maintenance --cluster --for 1h --reason reboot"
                )
            }
            OwnCommand::EndClusterMaintenance => {
                write!(f, "xen-migrate maintenance --cluster --end")
            }

            // Failing over.
            OwnCommand::Failover { domu, dead, reason } => {
                write!(f, "xen-migrate failover {domu}")?;
                write_each(f, "--dead", dead)?;
                write_reason(f, *reason)
            }
            OwnCommand::FailoverAll {
                host,
                dead,
                except,
                fleet,
                reason,
            } => {
                let form = if *fleet { "" } else { "ALL --host " };
                write!(f, "xen-migrate failover {form}{host}")?;
                write_each(f, "--dead", dead)?;
                write_each(f, "--except", except)?;
                if *fleet && reason.is_none() {
                    return Ok(());
                }
                write_reason(f, *reason)
            }
            OwnCommand::FailoverByPower(host) => {
                write!(f, "xen-migrate failover {host} --power-off")
            }
            OwnCommand::NotDead(host) => write!(f, "xen-migrate failover {host} --not-dead"),
            OwnCommand::Power(host) => write!(f, "xen-migrate power {host}"),
            OwnCommand::PowerOn(host) => write!(f, "xen-migrate power {host} on"),
        }
    }
}

fn write_each(
    f: &mut fmt::Formatter<'_>,
    option: &str,
    values: &[impl fmt::Display],
) -> fmt::Result {
    for value in values {
        write!(f, " {option} {value}")?;
    }
    Ok(())
}

fn write_reason(f: &mut fmt::Formatter<'_>, reason: Option<&str>) -> fmt::Result {
    match reason {
        Some(reason) => write!(f, " --reason {reason}"),
        None => write!(f, " --reason '{REASON_PLACEHOLDER}'"),
    }
}
