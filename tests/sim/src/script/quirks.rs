//! The faults that `arm` and `disarm` name.

use super::words::millis;
use crate::Quirk;

pub(super) fn quirk(text: &str) -> Result<Quirk, String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let s = |word: &str| word.to_string();
    let times = |word: &str| {
        if word == "ever" {
            Ok(u32::MAX)
        } else {
            word.parse::<u32>().map_err(|e| e.to_string())
        }
    };
    Ok(match words.as_slice() {
        ["no-suspend", guest] => Quirk::NoSuspend(s(guest)),
        ["no-unpause", guest] => Quirk::NoUnpause(s(guest)),
        ["busy", guest] => Quirk::Busy(s(guest)),
        ["rewrites", guest, mib, rate] => {
            let number = |word: &str| word.parse().map_err(|_| "not a number");
            Quirk::Rewrites(s(guest), number(mib)?, number(rate)?)
        }
        ["scheduler", host, name] => Quirk::Scheduler(s(host), s(name)),
        ["no-resume", guest] => Quirk::NoResume(s(guest)),
        ["no-remove", host, resource] => Quirk::NoRemove(s(host), s(resource)),
        ["held-open", host, resource, "ever"] => Quirk::HeldOpen(s(host), s(resource), 86_400_000),
        ["held-open", host, resource, time] => Quirk::HeldOpen(s(host), s(resource), millis(time)?),
        ["stalled-resync", resource] => Quirk::StalledResync(s(resource)),
        ["no-pv-drivers", guest] => Quirk::NoPvDrivers(s(guest)),
        ["zombie", guest] => Quirk::Zombie(s(guest)),
        ["slow-freeing", guest, time] => Quirk::SlowFreeing(s(guest), millis(time)?),
        ["read-only", host, folder] => Quirk::ReadOnly(s(host), s(folder)),
        ["disk-full", host, folder] => Quirk::DiskFull(s(host), s(folder)),
        ["closed-port", host, port] => {
            Quirk::ClosedPort(s(host), port.parse().map_err(|_| "not a number")?)
        }
        ["release", host, version] => Quirk::Release(s(host), s(version)),
        ["no-events", host] => Quirk::NoEvents(s(host)),
        ["no-locks", host] => Quirk::NoLocks(s(host)),
        ["no-link", host] => Quirk::NoLink(s(host)),
        ["no-card", host] => Quirk::NoCard(s(host)),
        ["drops", percent] => Quirk::Drops(percent.parse().map_err(|_| "not a number")?),
        ["hangs", host, count, rest @ ..] => Quirk::Hangs {
            host: s(host),
            begins: rest.join(" "),
            times: times(count)?,
        },
        [kind @ ("fails" | "answers"), host, count, ..] => {
            let (head, message) = text
                .split_once(": ")
                .ok_or("a message is expected after `COMMAND: `")?;
            let (text, answers) = (
                format!("{}\n", message.replace("\\n", "\n")),
                *kind == "answers",
            );
            let begins = head
                .split_whitespace()
                .skip(3)
                .collect::<Vec<_>>()
                .join(" ");
            Quirk::Instead {
                host: s(host),
                times: times(count)?,
                code: match *kind {
                    "answers" => 0,
                    // 255 is an error of ssh itself. 1 would be the exit code of the remote
                    // command.
                    _ if begins == "ssh" => 255,
                    _ => 1,
                },
                out: if answers { text.clone() } else { String::new() },
                err: if answers { String::new() } else { text },
                begins,
            }
        }
        _ => return Err("no such quirk".to_string()),
    })
}
