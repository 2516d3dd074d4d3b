//! `xen-migrate hosts`: one line for each host, with its room and its versions.

use crate::admin::engine::free_space::usable_groups;
use crate::cli::hosts::HostsArgs;
use crate::core::fleet::failover::HostRoom;
use crate::core::fleet::model::Fleet;
use crate::core::inventory::{Inventory, domu_of};
use crate::core::report::exit::{CommandResult, Exit};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, join, unique};
use crate::core::report::size::{MIB, Size};
use crate::core::report::table_cell::{Color, TableCell};
use crate::host::context::Context;
use crate::system::To;
use crate::{fleet, msg};
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;

/// One host. The fields are the keys of `--json`, in which `null` is what could not be seen.
#[derive(Default, Serialize)]
struct HostLine<'a> {
    host: &'a str,
    state: ShownState,
    domus: Option<Vec<DomuName>>,
    free_memory_mib: Option<i64>,
    free_memory_at_worst_mib: Option<i64>,
    worst_death: Option<HostName>,
    /// By volume group.
    free_disk_bytes: Option<BTreeMap<String, Size>>,
    xen: Option<&'a str>,
    drbd: Option<&'a str>,
    version: Option<&'a str>,
}

#[derive(Default, Serialize)]
#[serde(rename_all = "lowercase")]
enum ShownState {
    Up,
    Maintenance,
    #[default]
    Unreachable,
    /// It does not answer, and a failover has named it.
    Dead,
}

pub(crate) fn run(context: Context<'_>, args: &HostsArgs) -> CommandResult {
    let fleet = fleet::ask_all(context, &[])?;
    let mut lines = answering_hosts(context, &fleet);
    let mut exit = Exit::Done;
    for (host, no_answer) in fleet.missing_hosts() {
        context.err(no_answer.describe_with_host(host));
        let mut line = HostLine {
            host: host.as_str(),
            ..HostLine::default()
        };
        let mut inventories = fleet.inventories().into_iter();
        if inventories.any(|it| it.has_declared_dead(host)) {
            line.state = ShownState::Dead;
        }
        lines.push(line);
        exit = Exit::Unreachable;
    }
    lines.sort_by_key(|line| line.host);
    if args.json {
        let all = json!({"version": 1, "hosts": lines});
        context.console.say(To::Machine, &format!("{all:#}"));
    } else {
        print(context, args, &lines);
    }
    Ok(exit)
}

fn answering_hosts<'a>(context: Context<'_>, fleet: &'a Fleet) -> Vec<HostLine<'a>> {
    let inventories = fleet.inventories();
    let others = inventories[1..].iter();
    let others = Vec::from_iter(others.map(|it| fleet.contact_name_of(&it.host)));
    let all_groups = usable_groups(context, &fleet.here.host, &others);
    let rooms = fleet.memory_use().room(None);
    let mut lines = Vec::new();
    for (inventory, groups) in inventories.into_iter().zip(all_groups) {
        let host = &inventory.host;
        let mut line = HostLine::of(inventory, rooms.get(host));
        match groups {
            Ok(groups) => {
                line.free_disk_bytes =
                    Some(groups.into_iter().map(|it| (it.name, it.free)).collect());
            }
            Err(why) => context.warn(msg!("The disk space of {} is unknown: {}", host, why)),
        }
        lines.push(line);
    }
    lines
}

fn print(context: Context<'_>, args: &HostsArgs, lines: &[HostLine<'_>]) {
    let titles = [
        msg!("HOST"),
        msg!("STATE"),
        msg!("DOMUS"),
        msg!("MEMORY"),
        msg!("AT WORST"),
        msg!("DISK"),
        Message::plain("XEN"),
        Message::plain("VERSION"),
    ];
    let mut rows = vec![titles.map(TableCell::plain).to_vec()];
    rows.extend(lines.iter().map(HostLine::cells));
    let colors = context.console.wants_colors(args.color.when);
    let ends_in_text = false;
    context.console.print_table(&rows, colors, ends_in_text);
}

impl<'a> HostLine<'a> {
    fn of(inventory: &'a Inventory, room: Option<&HostRoom>) -> HostLine<'a> {
        let capacity = inventory.capacity.as_ref();
        let mut domus = unique(inventory.domains.iter().filter_map(|it| domu_of(&it.name)));
        domus.sort();
        HostLine {
            host: inventory.host.as_str(),
            state: match inventory.maintenance {
                Some(_) => ShownState::Maintenance,
                None => ShownState::Up,
            },
            domus: Some(domus),
            free_memory_mib: room.map(|it| it.free_mib),
            free_memory_at_worst_mib: room.map(|it| it.free_after_death_mib),
            worst_death: room.and_then(|it| it.worst_death.clone()),
            free_disk_bytes: None,
            xen: capacity.and_then(|it| it.xen_version.as_deref()),
            drbd: capacity.and_then(|it| it.drbd_version.as_deref()),
            version: Some(&inventory.version),
        }
    }

    fn cells(&self) -> Vec<TableCell> {
        let state = match self.state {
            ShownState::Up => Color::Green.cell(msg!("up")),
            ShownState::Maintenance => Color::Yellow.cell(msg!("maintenance")),
            ShownState::Unreachable => Color::Red.cell(msg!("unreachable")),
            ShownState::Dead => Color::Red.cell(msg!("dead")),
        };
        let mut at_worst = TableCell::or_dash(self.free_memory_at_worst_mib.map(memory));
        if let Some(dead) = &self.worst_death {
            at_worst.text = msg!("{} ({})", at_worst.text, dead);
        }
        if self.free_memory_at_worst_mib.is_some_and(|mib| mib < 0) {
            at_worst.color = Color::Red;
        }
        let groups = self.free_disk_bytes.iter().flatten();
        let disks = join(groups.map(|(_, free)| free), "+");
        vec![
            TableCell::plain(self.host),
            state,
            TableCell::or_dash(self.domus.as_ref().map(Vec::len)),
            TableCell::or_dash(self.free_memory_mib.map(memory)),
            at_worst,
            TableCell::or_dash((!disks.is_empty()).then_some(disks)),
            TableCell::or_dash(self.xen),
            TableCell::or_dash(self.version),
        ]
    }
}

fn memory(mib: i64) -> String {
    let sign = if mib < 0 { "-" } else { "" };
    format!("{sign}{}", Size(mib.unsigned_abs() * MIB))
}
