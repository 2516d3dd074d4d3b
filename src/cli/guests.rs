//! The arguments of `create`, `edit` and `remove`.

use crate::cli::common::{BadValue, domu, expected, host, program};
use crate::cli::disk::{DiskConsent, ImageContent, ReplicaPlace, absolute_path};
use crate::core::report::names::{DomuName, HostName, is_made_of};
use crate::core::report::size::Size;
use crate::core::stored::guest_snapshot::Label;
use crate::msg;
use clap::Args;

pub(crate) const CREATE_HELP: &str = "\
Makes the disks, the config and the entry, and starts the domU. Its home and its
standby are chosen so that all domUs still fit after the death of any host.
If it is interrupted, type it again, or give it up with remove.

Examples:
  xen-migrate create shop --image debian.qcow2 --size 20G --memory 2G
  xen-migrate create shop --image debian.qcow2 --user-data shop.yaml
  xen-migrate create web-test --from web --bridge test0";

#[derive(Debug, Clone, Args)]
pub struct CreateArgs {
    /// The name of the new domU, and of its disk
    #[arg(value_name = "NAME", value_parser = domu)]
    pub domu: DomuName,
    /// Its system: a raw, qcow2, VHD or VMDK image, or an unused device, on this host
    #[arg(long, value_name = "FILE", value_parser = absolute_path, required_unless_present = "from")]
    pub image: Option<String>,
    #[command(flatten)]
    pub content: ImageContent,
    /// Clone this domU, as it is now. The clone starts only on another network
    #[arg(long, value_name = "DOMU", value_parser = domu, conflicts_with_all = ["image", "guest_type", "format", "sector_size"])]
    pub from: Option<DomuName>,
    /// With --from: as it was in this snapshot
    #[arg(long, value_name = "LABEL", value_parser = expected::<Label>, requires = "from", conflicts_with = "image", hide_short_help = true)]
    pub snapshot: Option<Label>,
    /// The size of its first disk [default: that of the image]
    #[arg(long, value_parser = expected::<Size>)]
    pub size: Option<Size>,
    #[command(flatten)]
    pub resources: GuestResources,
    /// The bridge of its first network card [default: that of the other domUs]
    #[arg(long, value_parser = bridge)]
    pub bridge: Option<String>,
    /// hvm boots the image's own loader, the others read its /boot/grub/grub.cfg [default: hvm]
    #[arg(long = "type", value_name = "hvm|pvh|pv", value_parser = ["hvm", "pvh", "pv"], hide_possible_values = true, hide_short_help = true)]
    pub guest_type: Option<String>,
    /// Its home, and then its standbys, with commas between them
    #[arg(long, value_name = "HOST", value_parser = host, value_delimiter = ',')]
    pub on: Vec<HostName>,
    /// Give it a seed disk for cloud-init, with this file
    #[arg(long, value_name = "FILE", value_parser = absolute_path)]
    pub user_data: Option<String>,
    /// Leave it stopped
    #[arg(long, hide_short_help = true)]
    pub no_start: bool,
    #[command(flatten)]
    pub place: ReplicaPlace,
    #[command(flatten)]
    pub how: RootOptions,
}

#[derive(Debug, Clone, Copy, Args)]
pub struct GuestResources {
    /// Its memory, as 2G
    #[arg(long, value_name = "SIZE", value_parser = expected::<Size>)]
    pub memory: Option<Size>,
    /// The number of its virtual CPUs
    #[arg(long, value_name = "N", value_parser = vcpus)]
    pub vcpus: Option<u16>,
}

#[derive(Debug, Clone, Args)]
pub struct RootOptions {
    #[command(flatten)]
    pub consent: DiskConsent,
    /// Where xen-migrate is on the other hosts, if not in a usual place
    #[arg(long, value_name = "FILE", value_parser = program, hide_short_help = true)]
    pub program: Option<String>,
}

pub(crate) const EDIT_HELP: &str = "\
Opens the config of its home in $VISUAL or $EDITOR, unless an option gives the
change. Before it is saved, its hosts check that they could start it.

Examples:
  xen-migrate edit web
  xen-migrate edit web --memory 4G --vcpus 2";

#[derive(Debug, Clone, Args)]
pub struct EditArgs {
    /// The domU
    #[arg(value_parser = domu)]
    pub domu: DomuName,
    #[command(flatten)]
    pub resources: GuestResources,
    /// Turn off a VNC console without a password, and take root's rights from pygrub
    #[arg(long)]
    pub harden: bool,
    #[command(flatten)]
    pub how: RootOptions,
}

pub(crate) const REMOVE_HELP: &str = "\
Shuts it down, and takes its snapshots, DRBD resources, config, entry and
records from all hosts. A disk that another domU uses stays. If it is
interrupted, type it again.

Examples:
  xen-migrate remove web
  xen-migrate remove web --delete-volumes";

#[derive(Debug, Clone, Args)]
pub struct RemoveArgs {
    /// The domU
    #[arg(value_parser = domu)]
    pub domu: DomuName,
    /// Also delete its data, instead of keeping the volumes under other names
    #[arg(long)]
    pub delete_volumes: bool,
    #[command(flatten)]
    pub how: RootOptions,
}

/// The name goes into a config, between quotes and commas.
fn bridge(word: &str) -> Result<String, BadValue> {
    if word.starts_with(|c: char| c.is_ascii_alphanumeric()) && is_made_of(word, "_-.:") {
        return Ok(word.to_string());
    }
    Err(BadValue(msg!("expected e.g. xenbr0")))
}

fn vcpus(word: &str) -> Result<u16, BadValue> {
    let count = word.parse().ok().filter(|it| (1..=512).contains(it));
    count.ok_or_else(|| BadValue(msg!("a number from 1 to {} is expected", 512)))
}
