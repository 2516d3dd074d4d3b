//! `xen-migrate disk` without a further verb.

use super::output::print_left_volumes;
use crate::admin::disk::decide::left_volumes::ReserveVolume;
use crate::admin::disk::decide::listing::{DiskListing, ListedDisk, ListedReplica};
use crate::admin::engine::decide::resync_pace::Pace;
use crate::admin::engine::hosts::AdminHosts;
use crate::cli::disk::DiskArgs;
use crate::core::drbd::Disk;
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, Exit, failed};
use crate::core::report::names::{join, unique};
use crate::core::report::table_cell::{Color, TableCell};
use crate::host::context::Context;
use crate::msg;
use crate::system::To;
use std::time::Duration;

const MEASURING_TIME: Duration = Duration::from_secs(3);

pub(super) fn run(context: Context<'_>, args: &DiskArgs) -> CommandResult {
    let mut hosts = AdminHosts::find(context, &[], args.program.as_ref(), false)?;
    let listing = listing_with_paces(&mut hosts)?;
    if args.json {
        let text = serde_json::to_string_pretty(&listing).map_err(failed)?;
        context.console.say(To::Machine, &text);
    } else {
        print(context, &listing);
        for ReserveVolume { host, volume } in &listing.left.in_reserve {
            context.out(msg!("{} on {} has the data from before the move. If no newer copy is left, restore it with disk add --image.", volume, host));
        }
    }
    Ok(if listing.unreachable.is_empty() {
        Exit::Done
    } else {
        Exit::Unreachable
    })
}

/// DRBD does not tell the rate of a resync in the same way everywhere, so this measures it.
fn listing_with_paces(hosts: &mut AdminHosts<'_>) -> CommandResult<DiskListing> {
    let (context, first) = (hosts.context, DiskListing::of(&hosts.survey));
    let resyncing = first.disks.iter().filter(|it| it.resync_kib_left.is_some());
    let names = unique(
        resyncing
            .flat_map(|it| &it.replicas)
            .map(|it| it.host.clone()),
    );
    if names.is_empty() {
        return Ok(first);
    }
    let mut look = || -> CommandResult<(Duration, DiskListing)> {
        let began = context.system.clock();
        hosts.refresh(&names, false)?;
        Ok((began, DiskListing::of(&hosts.survey)))
    };
    let (then, earlier) = look()?;
    context.sleep(MEASURING_TIME);
    let (now, mut listing) = look()?;
    for (disk, before) in listing.disks.iter_mut().zip(&earlier.disks) {
        let left = before.resync_kib_left.zip(disk.resync_kib_left);
        if let Some((kib_before, kib)) = left.filter(|_| disk.name == before.name) {
            disk.resync_pace = Pace::between(kib_before << 10, kib << 10, now - then);
        }
    }
    Ok(listing)
}

fn print(context: Context<'_>, listing: &DiskListing) {
    let (console, colors) = (context.console, context.console.has_colors());
    let titles = [
        msg!("DISK"),
        msg!("DOMU"),
        msg!("SIZE"),
        msg!("HOSTS"),
        msg!("STATE"),
    ];
    let mut rows = vec![titles.map(TableCell::plain).to_vec()];
    for disk in &listing.disks {
        rows.push(vec![
            TableCell::plain(&disk.name),
            TableCell::or_dash((!disk.domus.is_empty()).then(|| join(&disk.domus, ","))),
            TableCell::or_dash(disk.bytes),
            TableCell::plain(join(disk.replicas.iter().map(|it| &it.host), ",")),
            state(disk, listing),
        ]);
    }
    console.print_table(&rows, colors, true);
    for disk in &listing.disks {
        if let Some(pace) = &disk.resync_pace {
            context.out(msg!("Resync of {}: {}", disk.name, pace));
        }
    }

    let mut rows = vec![
        [msg!("HOST"), msg!("GROUP"), msg!("FREE")]
            .map(TableCell::plain)
            .to_vec(),
    ];
    for group in &listing.volume_groups {
        rows.push(vec![
            TableCell::plain(&group.host),
            TableCell::plain(&group.name),
            TableCell::plain(group.free_bytes),
        ]);
    }
    console.say(To::Out, "");
    console.print_table(&rows, colors, false);

    if !listing.left.left_behind.is_empty() || !listing.unfinished.is_empty() {
        console.say(To::Out, "");
    }
    print_left_volumes(context, &listing.left.left_behind);
    for command in &listing.unfinished {
        let again = Advice::If(msg!("it was interrupted"), command.clone());
        context.out(msg!("A command is not finished.\n  {}", again.to_message()));
    }
    for (host, why) in &listing.unreachable {
        context.err(msg!("{}: {}", host, why));
    }
}

fn state(disk: &ListedDisk, listing: &DiskListing) -> TableCell {
    if let Some(percent) = disk.resync_percent {
        return TableCell {
            percent: Some(percent.into()),
            ..Color::Yellow.cell(msg!("resync"))
        };
    }
    for replica in &disk.replicas {
        if let Some(state) = replica.disk.as_ref().filter(|it| **it != Disk::UpToDate) {
            return Color::Red.cell(msg!("{} on {}", state, replica.host));
        }
    }
    let is_in_order =
        |it: &ListedReplica| it.connected || listing.unreachable.contains_key(&it.host);
    match &disk.replicas[..] {
        [] => TableCell::plain("-"),
        replicas if replicas.iter().all(|it| it.connected) => Color::Green.cell(msg!("ok")),
        replicas if replicas.iter().all(is_in_order) => Color::Yellow.cell(msg!("unknown")),
        _ => Color::Yellow.cell(msg!("not connected")),
    }
}
