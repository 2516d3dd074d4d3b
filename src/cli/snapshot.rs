//! The command lines of `xen-migrate snapshot` and `rollback`.

use crate::cli::common::{domu, expected};
use crate::cli::guests::RootOptions;
use crate::core::report::names::DomuName;
use crate::core::report::size::Size;
use crate::core::stored::guest_snapshot::Label;
use clap::Args;

pub(crate) const SNAPSHOT_HELP: &str = "\
A snapshot has the config and all DRBD disks of a domU from one instant, on each
of its hosts. Without a domU, all snapshots are listed.

Examples:
  xen-migrate snapshot web before-upgrade
  xen-migrate snapshot web --list
  xen-migrate rollback web before-upgrade
  xen-migrate snapshot web before-upgrade --delete";

pub(crate) const ROLLBACK_HELP: &str = "\
The domU is stopped, and loses all that it has written since the snapshot.
If the command is interrupted, type it again: until then the domU cannot start.";

#[derive(Debug, Clone, Args)]
pub struct SnapshotArgs {
    /// The name of the domU
    #[arg(value_name = "DOMU", value_parser = domu)]
    pub domu: Option<DomuName>,
    /// The name of the snapshot, if not snap1, snap2 and so on
    #[arg(value_parser = expected::<Label>)]
    pub label: Option<Label>,
    /// The room for the changes to each disk on plain LVM, if not a fifth of it
    #[arg(long, value_parser = expected::<Size>, requires = "domu", conflicts_with_all = ["list", "json", "delete"])]
    pub size: Option<Size>,
    /// List the snapshots
    #[arg(long)]
    pub list: bool,
    /// Print the list as JSON
    #[arg(long)]
    pub json: bool,
    /// Delete the snapshot, or with the label ALL every one of the domU
    #[arg(long, requires = "label", conflicts_with_all = ["list", "json"])]
    pub delete: bool,
    #[command(flatten)]
    pub how: RootOptions,
    /// Resume the writes that a snapshot holds on this host, when their time is over
    #[arg(long, hide = true)]
    pub watch_hold: bool,
}

#[derive(Debug, Clone, Args)]
pub struct RollbackArgs {
    /// The name of the domU
    #[arg(value_name = "DOMU", value_parser = domu)]
    pub domu: DomuName,
    /// The name of the snapshot, if not the newest
    #[arg(value_parser = expected::<Label>)]
    pub label: Option<Label>,
    #[command(flatten)]
    pub how: RootOptions,
}
