//! Prints the table of `status`, with one line for each domU, and the remarks around it. Scripts
//! may read the table: `--help` promises that its columns do not change.

use crate::cli::status::{StatusArgs, StatusFormat};
use crate::core::fleet::Domu;
use crate::core::inventory::{Inventory, UnmanagedDomain};
use crate::core::names::join;
use crate::core::table_cell::TableCell;
use crate::host::context::Context;
use crate::msg;
use crate::system::To;

/// One line of the table.
pub(super) struct StatusLine<'a> {
    domu: &'a Domu<'a>,
    pub state: TableCell,
    pub drbd: TableCell,
}

impl<'a> StatusLine<'a> {
    pub(super) fn of(domu: &'a Domu<'a>) -> StatusLine<'a> {
        StatusLine {
            domu,
            state: domu.state().cell(),
            drbd: domu.drbd_health().cell(),
        }
    }

    fn cells(&self, columns: Option<StatusFormat>) -> Vec<TableCell> {
        let domu = self.domu;
        let mut cells = vec![
            TableCell::plain(&domu.name),
            self.state.clone(),
            list_cell(domu.host_column(), ","),
            TableCell::or_dash(domu.home()),
            self.drbd.clone(),
        ];
        if columns == Some(StatusFormat::Wide) {
            cells.push(TableCell::or_dash(
                domu.state_entry().map(|entry| entry.since),
            ));
            let disks = domu.disks_to_display().into_iter();
            cells.push(list_cell(
                disks.map(|(_, disk)| disk.replica.describe()),
                ", ",
            ));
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
        }
        rows.push(header.into_iter().map(TableCell::plain).collect());
    }
    rows.extend(lines.iter().map(|line| line.cells(args.output)));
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
    shown_domus: &[Domu<'_>],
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
    if shown_domus.is_empty() && !is_any_left_out {
        context
            .console
            .print_message(To::Err, &msg!("No domUs here."));
    }
}
