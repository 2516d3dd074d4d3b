//! Prints the table of `status`, with one line for each domU, and the remarks around it. Scripts
//! may read the table: `--help` promises that its columns do not change.

use crate::cli::status::{StatusArgs, StatusFormat};
use crate::core::drbd::links::DrbdLink;
use crate::core::fleet::diagnosis::Verdict;
use crate::core::fleet::failover::Rehearsal;
use crate::core::fleet::model::{Domu, DomuOnHost};
use crate::core::inventory::{Inventory, UnmanagedDomain};
use crate::core::report::names::{HostName, join, unique};
use crate::core::report::table_cell::{Color, TableCell};
use crate::host::context::Context;
use crate::msg;
use crate::system::To;

/// One line of the table.
pub(super) struct StatusLine<'a> {
    domu: &'a Domu<'a>,
    pub state: TableCell,
    pub drbd: TableCell,
    /// The host on which a failover would start the domU.
    planned_host: Option<&'a HostName>,
}

impl<'a> StatusLine<'a> {
    pub(super) fn of(domu: &'a Domu<'a>) -> StatusLine<'a> {
        let mut state = domu.state().cell();
        if domu.verdict() == Verdict::Down {
            state.color = Color::Red;
        }
        StatusLine {
            domu,
            state,
            drbd: domu.drbd_health().cell(),
            planned_host: None,
        }
    }

    pub(super) fn in_fleet(domu: &'a Domu<'a>, rehearsal: &'a Rehearsal) -> StatusLine<'a> {
        StatusLine {
            planned_host: rehearsal.planned_hosts.get(&domu.name),
            ..StatusLine::of(domu)
        }
    }

    /// The other hosts with the domU's disks. The one that a failover would choose comes first.
    fn standbys(&self) -> Vec<&HostName> {
        let mut hosts = Vec::from_iter(self.planned_host);
        for on_host in &self.domu.hosts {
            let links = on_host.links().filter(|link| !link.is_diskless);
            hosts.extend(links.filter_map(DrbdLink::host));
            if on_host.can_start() {
                hosts.push(on_host.host);
            }
        }
        let current = self.domu.host_column();
        hosts.retain(|host| !current.contains(host));
        unique(hosts)
    }

    /// The MiB that the domU has now, or else would need.
    fn memory(&self) -> Option<u64> {
        let domain = self.domu.current_host().and_then(DomuOnHost::domain);
        let hosts = self.domu.hosts.iter();
        let needed = || {
            hosts
                .clone()
                .find_map(|on| self.domu.start_needs_on(on.host)?.memory)
        };
        domain.map(|domain| domain.memory).or_else(needed)
    }

    fn cells(&self, args: &StatusArgs) -> Vec<TableCell> {
        let domu = self.domu;
        let mut cells = vec![
            TableCell::plain(&domu.name),
            self.state.clone(),
            list_cell(domu.host_column(), ","),
            TableCell::or_dash(domu.home()),
            self.drbd.clone(),
        ];
        if args.output == Some(StatusFormat::Wide) {
            let since = domu.state_entry().map(|entry| entry.since);
            let disks = domu.disks_to_display().into_iter();
            let disks = disks.map(|(_, disk)| disk.replica.describe());
            cells.extend([TableCell::or_dash(since), list_cell(disks, ", ")]);
            if args.asks_all_hosts() {
                cells.extend([
                    list_cell(self.standbys(), ","),
                    TableCell::or_dash(self.memory()),
                ]);
            }
        }
        cells
    }
}

fn list_cell<T: std::fmt::Display>(
    items: impl IntoIterator<Item = T>,
    separator: &str,
) -> TableCell {
    let text = join(items, separator);
    TableCell::or_dash((!text.is_empty()).then_some(text))
}

/// Clears the terminal for `--watch`. Where the output is plain text, an empty line separates the
/// tables instead.
pub(super) fn begin_screen(context: Context<'_>, args: &StatusArgs) {
    if args.watch {
        let takes_escape_codes = context.console.has_colors();
        let clear = if takes_escape_codes {
            "\x1b[H\x1b[2J"
        } else {
            ""
        };
        context.console.say(To::Out, clear);
    }
}

/// Prints the table, or only the names of the domUs if `--output` asks for that.
pub(super) fn print(context: Context<'_>, args: &StatusArgs, lines: &[StatusLine<'_>]) {
    let console = context.console;
    if args.output == Some(StatusFormat::Name) {
        for line in lines {
            console.say(To::Out, line.domu.name.as_str());
        }
        return;
    }
    if lines.is_empty() {
        return;
    }
    let mut rows = Vec::new();
    if !args.no_header {
        let mut header = vec![
            msg!("DOMU"),
            msg!("STATE"),
            msg!("HOST"),
            msg!("HOME"),
            msg!("DRBD"),
        ];
        if args.output == Some(StatusFormat::Wide) {
            header.extend([msg!("SINCE"), msg!("DISKS")]);
            // These come last, so that the released columns keep their places.
            if args.asks_all_hosts() {
                header.extend([msg!("STANDBYS"), msg!("MEMORY")]);
            }
        }
        rows.push(header.into_iter().map(TableCell::plain).collect());
    }
    rows.extend(lines.iter().map(|line| line.cells(args)));
    let wraps_last_column = false;
    console.print_table(
        &rows,
        console.wants_colors(args.color.when),
        wraps_last_column,
    );
}

/// Prints `alpha is in maintenance until …`, if that is so.
pub(super) fn print_maintenance(context: Context<'_>, inventory: &Inventory) {
    if let Some(in_maintenance_until) = &inventory.maintenance {
        let text = msg!("{} is {}.", inventory.host, in_maintenance_until);
        context.console.print_message(To::Err, &text);
    }
}

/// Prints the running domains that `status` leaves out, and why. If there are none, and no domU is
/// shown either, it says so.
pub(super) fn print_unmanaged_domains(
    context: Context<'_>,
    args: &StatusArgs,
    inventories: &[&Inventory],
    has_domus: bool,
) {
    if args.output == Some(StatusFormat::Name) {
        return;
    }
    let mut is_any_left_out = false;
    for inventory in inventories {
        for UnmanagedDomain { name, why } in &inventory.unmanaged_domains {
            let text = msg!("{} on {} is left out: {}", name, inventory.host, why);
            context.console.print_message(To::Err, &text);
            is_any_left_out = true;
        }
    }
    if !has_domus && !is_any_left_out {
        context.err(msg!("No domUs here."));
    }
}
