//! Two fence agents, with the words and exit codes of fence-agents 4.12.
//!
//! Each host has a BMC at the address `HOST-bmc`, and two power supplies: on `pdu-a` and `pdu-b`,
//! at the plug that has its name. The password of all is `lab-only`.

use crate::Lab;
use crate::programs::{Ctx, Printed};
use std::collections::BTreeMap;

const OPTIONS: [&str; 7] = [
    "action", "ip", "lanplus", "password", "plug", "privlvl", "username",
];
pub const PASSWORD: &str = "lab-only";
const PDUS: [&str; 2] = ["pdu-a", "pdu-b"];

/// Gives every host a power-tab.txt with the BMCs of all.
pub fn write_power_tables(lab: &Lab) {
    lab.with(|fleet| {
        let names = fleet.hosts.keys();
        let table: String = names
            .map(|host| format!("{host} fence_ipmilan ip={host}-bmc password={PASSWORD}\n"))
            .collect();
        for host in fleet.hosts.values_mut() {
            let _ = host
                .files
                .write("/etc/xen/power-tab.txt", table.as_bytes(), 0o600);
        }
    });
}

pub fn unplug(lab: &Lab, host: &str) {
    lab.with(|fleet| {
        fleet.host_mut(host).outlets_off = PDUS.map(String::from).into();
        fleet.power_off(host);
    });
}

pub fn run(ctx: &Ctx<'_>, name: &str, args: &[&str]) -> Printed {
    if args == ["-o", "metadata"] {
        let parameters = OPTIONS.map(|name| format!("<parameter name=\"{name}\"/>"));
        return Printed::ok(format!(
            "<resource-agent>{}</resource-agent>",
            parameters.concat()
        ));
    }
    let input = String::from_utf8_lossy(ctx.input);
    let options: BTreeMap<&str, &str> = input.lines().filter_map(|it| it.split_once('=')).collect();
    let option = |key| options.get(key).copied().unwrap_or_default();
    let (host, pdu) = match name {
        "fence_ipmilan" => (option("ip").trim_end_matches("-bmc"), None),
        _ => (option("plug"), Some(option("ip"))),
    };

    let answers = ctx.lab.with(|fleet| match (fleet.hosts.get(host), pdu) {
        (None, _) => false,
        (Some(_), Some(pdu)) => PDUS.contains(&pdu),
        (Some(host), None) => host.outlets_off.len() < PDUS.len(),
    });
    if !answers {
        ctx.lab.pass(20_000);
        return Printed::fail(1, "Connection timed out\n");
    }
    if option("password") != PASSWORD {
        return Printed::fail(
            1,
            "Failed: Unable to obtain correct plug status or plug is not available\n",
        );
    }
    ctx.lab.pass(1000);
    match option("action") {
        "status" if is_on(ctx, host, pdu) => Printed::ok("Status: ON\n"),
        "status" => Printed {
            code: 2,
            ..Printed::ok("Status: OFF\n")
        },
        "on" => switch(ctx, host, pdu, true),
        "off" => switch(ctx, host, pdu, false),
        other => panic!("a fence agent would reboot {host} for the action {other:?}"),
    }
}

fn is_on(ctx: &Ctx<'_>, host: &str, pdu: Option<&str>) -> bool {
    ctx.lab.with(|fleet| match pdu {
        Some(pdu) => !fleet.host(host).outlets_off.contains(pdu),
        None => fleet.host(host).powered,
    })
}

fn switch(ctx: &Ctx<'_>, host: &str, pdu: Option<&str>, on: bool) -> Printed {
    ctx.lab.with(|fleet| {
        let outlets_off = &mut fleet.host_mut(host).outlets_off;
        if let Some(pdu) = pdu {
            if on {
                outlets_off.remove(pdu);
            } else {
                outlets_off.insert(pdu.to_string());
            }
        }
        let has_no_outlet = outlets_off.len() == PDUS.len();
        if on {
            fleet.boot(host);
        } else if pdu.is_none() || has_no_outlet {
            fleet.power_off(host);
        }
    });
    Printed::ok(format!(
        "Success: Powered {}\n",
        if on { "ON" } else { "OFF" }
    ))
}
