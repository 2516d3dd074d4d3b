//! The command line of `xen-migrate disk`.

use crate::cli::common::{BadValue, domu, expected, host, program};
use crate::core::report::names::{BadName, DomuName, HostName, ResourceName, is_made_of};
use crate::core::report::size::Size;
use crate::core::storage::image_format::ImageFormat;
use crate::msg;
use clap::{Args, Subcommand};
use std::net::IpAddr;

pub(crate) const DISK_HELP: &str = "\
A disk is a DRBD resource on LVM volumes. These commands work on any host, over
root's own ssh. Each shows its plan and asks. If it is interrupted, type it
again, or give it up with cancel. No data is ever deleted.

Examples:
  xen-migrate disk
  xen-migrate disk add web --size 10G --on dom0-alpha,dom0-beta
  xen-migrate disk add web-data --size 50G --for web
  xen-migrate disk grow web --size 20G
  xen-migrate disk move ALL --from dom0-beta --to dom0-gamma
  xen-migrate disk rebuild web --on dom0-beta
  xen-migrate disk remove web";

#[derive(Debug, Clone, Args)]
#[command(disable_help_subcommand = true)]
pub struct DiskArgs {
    #[command(subcommand)]
    pub verb: Option<DiskVerb>,
    /// Print the list as JSON
    #[arg(long)]
    pub json: bool,
    /// Where xen-migrate is on the other hosts, if not in a usual place
    #[arg(long, global = true, value_name = "FILE", value_parser = program, hide_short_help = true)]
    pub program: Option<String>,
    /// Do one step for the host on which the command was typed
    #[arg(long, hide = true)]
    pub step: bool,
}

#[derive(Debug, Clone, Subcommand)]
pub enum DiskVerb {
    /// Create a replicated disk
    Add(DiskAddArgs),
    /// Make a disk larger, while its domU runs
    Grow {
        /// The DRBD resource
        #[arg(value_name = "NAME", value_parser = resource)]
        name: ResourceName,
        /// The size that the guest gets, as 20G, or how much more, as +5G
        #[arg(long, value_parser = new_size)]
        size: NewSize,
        #[command(flatten)]
        consent: DiskConsent,
    },
    /// Move replicas from a host that does not run their domUs
    Move {
        /// The DRBD resource, a domU for its disks, or ALL for those of that host
        #[arg(value_name = "ALL|NAME", value_parser = all_or_resource)]
        which: DiskArgument,
        /// NAME is the DRBD resource, even if a domU has that name
        #[arg(long, hide_short_help = true)]
        only_disk: bool,
        /// The host that gives up its replica; it may count as dead
        #[arg(long, value_name = "HOST", value_parser = host)]
        from: HostName,
        /// The host that gets a new replica, if not the one with the most room
        #[arg(long, value_name = "HOST", value_parser = host)]
        to: Option<HostName>,
        /// Give up the replica although its data may be the newest
        #[arg(long, hide_short_help = true)]
        accept_old_data: bool,
        #[command(flatten)]
        place: ReplicaPlace,
        #[command(flatten)]
        consent: DiskConsent,
    },
    /// Make a replica anew, after its disk or its host was replaced
    Rebuild {
        /// The DRBD resource, a domU for its disks, or ALL for those of that host
        #[arg(value_name = "ALL|NAME", value_parser = all_or_resource)]
        which: DiskArgument,
        /// The host that gets a new replica
        #[arg(long, value_name = "HOST", value_parser = host)]
        on: HostName,
        #[command(flatten)]
        consent: DiskConsent,
    },
    /// Give up a command that is not finished
    Cancel {
        /// The DRBD resource, a domU for its disks, or ALL
        #[arg(value_name = "ALL|NAME", value_parser = all_or_resource)]
        which: DiskArgument,
        #[command(flatten)]
        consent: DiskConsent,
    },
    /// Take a disk that no domU uses out of DRBD
    Remove {
        /// The DRBD resource
        #[arg(value_name = "NAME", value_parser = resource)]
        name: ResourceName,
        #[command(flatten)]
        consent: DiskConsent,
    },
}

#[derive(Debug, Clone, Args)]
pub struct DiskAddArgs {
    /// The name of the new DRBD resource and of its volumes
    #[arg(value_name = "NAME", value_parser = resource)]
    pub name: ResourceName,
    /// The size that the guest gets, as 10G
    #[arg(long, value_parser = expected::<Size>, required_unless_present = "image")]
    pub size: Option<Size>,
    /// Its two or three hosts, with commas between them
    #[arg(long, value_name = "HOST", value_parser = host, value_delimiter = ',', required_unless_present = "domu")]
    pub on: Vec<HostName>,
    /// Put it on the hosts of this domU, and into its config
    #[arg(long = "for", value_name = "DOMU", value_parser = domu, conflicts_with = "on")]
    pub domu: Option<DomuName>,
    /// Fill it from an image or an unused device on this host; if this host gets no replica, on the first that does
    #[arg(long, value_name = "FILE", value_parser = absolute_path)]
    pub image: Option<String>,
    #[command(flatten)]
    pub content: ImageContent,
    #[command(flatten)]
    pub place: ReplicaPlace,
    #[command(flatten)]
    pub consent: DiskConsent,
}

/// What the operator knows about an image.
#[derive(Debug, Clone, Copy, Default, Args)]
pub struct ImageContent {
    /// The format of the image; say raw for a file that a guest has written [default: by its header]
    #[arg(long, value_name = "raw|qcow2|vhd|vmdk", value_parser = image_format, requires = "image", hide_short_help = true)]
    pub(crate) format: Option<ImageFormat>,
    /// The size of the sectors that the image was made for [default: 512, or that of the device]
    #[arg(long, value_name = "512|4096", value_parser = sector_size, requires = "image", hide_short_help = true)]
    pub(crate) sector_size: Option<u32>,
}

impl ImageContent {
    /// As they were typed, each after a blank.
    pub(crate) fn options(self) -> String {
        let mut words = String::new();
        words.extend(self.format.map(|it| format!(" --format {it}")));
        words.extend(self.sector_size.map(|it| format!(" --sector-size {it}")));
        words
    }
}

fn image_format(word: &str) -> Result<ImageFormat, BadValue> {
    match word.to_ascii_lowercase().as_str() {
        "raw" => Ok(ImageFormat::Raw),
        "qcow2" => Ok(ImageFormat::Qcow2),
        "vhd" | "vpc" => Ok(ImageFormat::Vhd),
        "vmdk" => Ok(ImageFormat::Vmdk),
        _ => Err(BadValue(msg!(
            "expected one of: {}",
            "raw, qcow2, vhd, vmdk"
        ))),
    }
}

fn sector_size(word: &str) -> Result<u32, BadValue> {
    match word.to_ascii_lowercase().as_str() {
        "512" => Ok(512),
        "4096" | "4k" => Ok(4096),
        _ => Err(BadValue(msg!("expected one of: {}", "512, 4096"))),
    }
}

#[derive(Debug, Clone, Args)]
pub struct ReplicaPlace {
    /// The volume group, if the other disks do not tell; may be repeated
    #[arg(long, value_name = "[HOST=]GROUP", value_parser = group_of_host)]
    pub vg: Vec<(Option<HostName>, String)>,
    /// A host's address for DRBD, if the other disks do not tell; may be repeated
    #[arg(long, value_name = "HOST=ADDRESS", value_parser = address_of_host, value_delimiter = ',')]
    pub address: Vec<(HostName, IpAddr)>,
}

#[derive(Debug, Clone, Copy, Args)]
pub struct DiskConsent {
    /// Show the plan only
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask
    #[arg(long)]
    pub yes: bool,
}

#[derive(Debug, Clone, Copy)]
pub enum NewSize {
    Whole(Size),
    More(Size),
}

fn new_size(word: &str) -> Result<NewSize, BadValue> {
    match word.strip_prefix('+') {
        Some(more) => expected(more).map(NewSize::More),
        None => expected(word).map(NewSize::Whole),
    }
}

/// `None`: `ALL`.
#[derive(Debug, Clone)]
pub struct DiskArgument(pub Option<ResourceName>);

fn all_or_resource(word: &str) -> Result<DiskArgument, BadValue> {
    match word {
        "ALL" => Ok(DiskArgument(None)),
        name => Ok(DiskArgument(Some(resource(name)?))),
    }
}

fn resource(word: &str) -> Result<ResourceName, BadValue> {
    if word.eq_ignore_ascii_case("all") {
        return Err(BadValue(msg!("ALL is a reserved word")));
    }
    word.parse().map_err(|bad: BadName| BadValue(bad.why))
}

fn group_of_host(word: &str) -> Result<(Option<HostName>, String), BadValue> {
    let (name, group) = match word.split_once('=') {
        Some((name, group)) => (Some(host(name)?), group),
        None => (None, word),
    };
    if group.is_empty() || !is_made_of(group, "_-.+") {
        return Err(BadValue(msg!(
            "only letters, digits and _ - . + are allowed"
        )));
    }
    Ok((name, group.to_string()))
}

fn address_of_host(word: &str) -> Result<(HostName, IpAddr), BadValue> {
    let wrong = || {
        BadValue(msg!(
            "a host and its IP address are expected, as dom0-beta=192.0.2.2"
        ))
    };
    let (name, address) = word.split_once('=').ok_or_else(wrong)?;
    let address: IpAddr = address.parse().map_err(|_| wrong())?;
    if address.is_loopback() || address.is_unspecified() {
        return Err(wrong());
    }
    Ok((host(name)?, address))
}

/// The command may be finished from another folder.
pub(super) fn absolute_path(word: &str) -> Result<String, BadValue> {
    if word.contains(char::is_control) {
        return Err(BadValue(msg!(
            "line breaks and other control characters are not allowed"
        )));
    }
    let path = std::path::absolute(word).map_err(|why| BadValue(why.into()))?;
    Ok(path.to_string_lossy().into_owned())
}
