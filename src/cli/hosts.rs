//! The arguments of `hosts`.

use crate::cli::status::ColorOption;
use clap::Args;

pub(crate) const HOSTS_HELP: &str = "\
MEMORY and DISK are what is free. AT WORST is the memory that is left if the
host in parentheses dies. Below zero, a domU would stay down. The disk space is
read over root's own ssh.

Examples:
  xen-migrate hosts";

#[derive(Debug, Clone, Args)]
pub struct HostsArgs {
    /// JSON output
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub color: ColorOption,
}
