//! Replacements for programs that would act on the real machine, which may be a Dom0 itself.
//!
//! `reboot`, `poweroff` and the like act on the simulated host. The others are refused with a hint.
//! This works through PATH, so a program that is called by its full path is the real one.

use crate::model::Fleet;
use crate::processes::Folder;
use crate::programs::Printed;
use crate::{Action, Lab};
use std::io;
use std::process::Command;

/// The names, and a hint for each that is refused.
const HOST_COMMANDS: [(&str, &str); 22] = [
    ("apt", "the simulated hosts have no packages"),
    ("apt-get", "the simulated hosts have no packages"),
    ("reboot", ""),
    ("shutdown", ""),
    ("poweroff", ""),
    ("halt", ""),
    ("init", ""),
    ("telinit", ""),
    (
        "systemctl",
        "xen-drbd-auto start, stop and status are typed as they are; `reboot` and `poweroff` act on this Dom0",
    ),
    (
        "service",
        "xen-drbd-auto start, stop and status are typed as they are",
    ),
    (
        "invoke-rc.d",
        "xen-drbd-auto start, stop and status are typed as they are",
    ),
    ("update-rc.d", "every boot runs xen-drbd-auto start"),
    (
        "fuser",
        "`lab status` shows who runs where, and xen-migrate status who is at work on a domU",
    ),
    (
        "pkill",
        "`lab plan --in 0 end-transport DOMU`, kill-xl DOMU or kill-tools HOST, and then `lab pass 1`",
    ),
    (
        "killall",
        "`lab plan --in 0 end-transport DOMU`, kill-xl DOMU or kill-tools HOST, and then `lab pass 1`",
    ),
    ("scp", "`ssh HOST cat FILE` shows a file of another Dom0"),
    ("virsh", "the toolstack of this Dom0 is xl or xm"),
    ("modprobe", "the modules of this Dom0 are a model"),
    ("insmod", "the modules of this Dom0 are a model"),
    ("rmmod", "the modules of this Dom0 are a model"),
    (
        "mount",
        "the file system of this Dom0 is the folder that its prompt begins in",
    ),
    (
        "umount",
        "the file system of this Dom0 is the folder that its prompt begins in",
    ),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Power {
    Off,
    Cycle,
}

/// How long a reboot takes, in simulated milliseconds.
const BOOT_TIME: u64 = 60_000;

/// How long DRBD has to find its peers before the boot service runs, in simulated milliseconds.
const CONNECT_TIME: u64 = 10_000;

pub(crate) fn names() -> impl Iterator<Item = &'static str> {
    HOST_COMMANDS.iter().map(|(name, _)| *name)
}

/// Runs a replacement. `None` if there is none for this name.
pub(crate) fn run(folder: &Folder, host: &str, name: &str, args: &[&str]) -> Option<Printed> {
    let (_, instead) = HOST_COMMANDS.iter().find(|(ours, _)| *ours == name)?;
    // A test whose hosts have real services puts this script there, as it does for DRBD's handlers.
    let services = folder.dir().join("systemctl");
    if name == "systemctl" && services.exists() {
        #[expect(clippy::disallowed_methods, reason = "it takes the place of systemctl")]
        let ended = Command::new(services).arg(host).args(args).status();
        return Some(Printed::fail(
            ended.ok().and_then(|status| status.code()).unwrap_or(1),
            "",
        ));
    }
    let done = match meant(name, args) {
        Some(Power::Off) => folder.power_off(host),
        Some(Power::Cycle) => reboot(folder, host),
        None => return Some(refused(host, name, args, instead)),
    };
    Some(done.map_or_else(
        |why| Printed::fail(1, format!("lab: {why}\n")),
        |said| Printed::ok(format!("{said}\n")),
    ))
}

fn meant(name: &str, args: &[&str]) -> Option<Power> {
    let at_once = |args: &[&str]| {
        args.iter()
            .all(|arg| matches!(*arg, "-f" | "--force" | "now" | "+0"))
    };
    match (name, args) {
        ("reboot", args) if at_once(args) => Some(Power::Cycle),
        ("poweroff" | "halt", args) if at_once(args) => Some(Power::Off),
        ("init" | "telinit", ["6"]) => Some(Power::Cycle),
        ("init" | "telinit", ["0"]) => Some(Power::Off),
        ("shutdown", ["-r" | "--reboot", when @ ..]) if !when.is_empty() && at_once(when) => {
            Some(Power::Cycle)
        }
        ("shutdown", ["-h" | "-P" | "-H" | "--poweroff" | "--halt", when @ ..])
            if !when.is_empty() && at_once(when) =>
        {
            Some(Power::Off)
        }
        ("shutdown", ["now" | "+0"]) => Some(Power::Off),
        ("systemctl", ["reboot"]) => Some(Power::Cycle),
        ("systemctl", ["poweroff" | "halt"]) => Some(Power::Off),
        _ => None,
    }
}

fn refused(host: &str, name: &str, args: &[&str], instead: &str) -> Printed {
    let line = [&[name], args].concat().join(" ");
    let instead = match instead {
        "" => format!(
            "`reboot` and `poweroff` act on {host}; so do `lab power off {host}` and `lab power on {host}`"
        ),
        instead => instead.to_string(),
    };
    Printed::fail(
        1,
        format!(
            "lab: `{line}` is not run: it would act on this machine, not on the simulated {host}\n  instead: {instead}\n"
        ),
    )
}

fn reboot(folder: &Folder, host: &str) -> io::Result<String> {
    let off = folder.power_off(host)?;
    folder.with(|lab| lab.pass(BOOT_TIME))?;
    folder.power_on(host)?;
    folder.with(|lab| lab.pass(CONNECT_TIME))?;
    let service = folder.command(host, &["xen-drbd-auto", "start"]).output()?;
    let printed = [service.stdout, service.stderr].concat();
    Ok(format!(
        "{off}\n{host} has booted, and runs xen-drbd-auto start\n{}",
        String::from_utf8_lossy(&printed).trim_end()
    ))
}

impl Folder {
    /// Cuts the power of a host, and describes what that has ended.
    pub fn power_off(&self, host: &str) -> io::Result<String> {
        self.with(|lab| {
            let ran: Vec<String> = lab.with(|f| running(f, host));
            lab.perform(&Action::PowerOff(host.to_string()), None);
            let ended = match ran.as_slice() {
                [] => "no domU ran there".to_string(),
                domus => format!(
                    "as by a pulled plug, and so these ended: {}",
                    domus.join(", ")
                ),
            };
            format!("{host} is off ({ended}); `lab power on {host}` boots it")
        })
    }

    /// Boots a host, and describes what remains to be started by hand.
    pub fn power_on(&self, host: &str) -> io::Result<String> {
        self.with(|lab: &Lab| lab.perform(&Action::Boot(host.to_string()), None))?;
        Ok(format!(
            "{host} has booted; no init script was run: type xen-drbd-auto start there, as a boot would"
        ))
    }
}

fn running(fleet: &Fleet, host: &str) -> Vec<String> {
    fleet
        .hosts
        .get(host)
        .into_iter()
        .flat_map(|h| &h.domains)
        .filter(|d| d.id != 0)
        .map(|d| d.name.clone())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_plainly_about_the_power_is_done() {
        for (line, power) in [
            ("reboot", Some(Power::Cycle)),
            ("reboot -f", Some(Power::Cycle)),
            ("reboot --help", None),
            ("poweroff", Some(Power::Off)),
            ("shutdown -h now", Some(Power::Off)),
            ("shutdown -r now", Some(Power::Cycle)),
            ("shutdown now", Some(Power::Off)),
            ("shutdown -h", None),
            ("shutdown -c", None),
            ("shutdown +5", None),
            ("init 6", Some(Power::Cycle)),
            ("init 1", None),
            ("systemctl reboot", Some(Power::Cycle)),
            ("systemctl stop ssh", None),
            ("pkill -P 7 ssh", None),
        ] {
            let words: Vec<&str> = line.split(' ').collect();
            assert_eq!(meant(words[0], &words[1..]), power, "{line}");
        }
    }
}
