//! Actions, and the moments at which they happen.

use super::quirks::quirk;
use super::words::{command, millis};
use crate::programs::pacemaker;
use crate::{Action, Millis, Phase, Stage, When};

pub(super) enum Trigger {
    In(Millis),
    When(When),
}

/// Parses `MOMENT: ACTION`.
pub(super) fn trigger(line: &str) -> Result<Option<(Trigger, Action)>, String> {
    let Some((when, what)) = line.split_once(": ") else {
        return Ok(None);
    };
    let words: Vec<&str> = when.split_whitespace().collect();
    let trigger = match words.as_slice() {
        ["in", time] => Trigger::In(millis(time)?),
        ["at", "stage", guest, stage] => {
            Trigger::When(When::Stage((*guest).to_string(), stage_of(stage)?))
        }
        [side @ ("before" | "after"), host, rest @ ..] if !rest.is_empty() => {
            let phase = if *side == "before" {
                Phase::Before
            } else {
                Phase::After
            };
            let nth = rest[0]
                .strip_prefix('#')
                .map(|n| n.parse::<u32>().map_err(|e| e.to_string()))
                .transpose()?;
            let words = rest[usize::from(nth.is_some())..].join(" ");
            Trigger::When(When::Call {
                host: (*host).to_string(),
                words,
                nth: nth.unwrap_or(1),
                phase,
            })
        }
        _ => return Ok(None),
    };
    Ok(Some((trigger, action(what)?)))
}

/// A stage by its name in the simulator, with `Memory50` for half the memory.
fn stage_of(word: &str) -> Result<Stage, String> {
    Ok(match word {
        "Connect" => Stage::Connect,
        "Banner" => Stage::Banner,
        "Incoming" => Stage::Incoming,
        "Suspended" => Stage::Suspended,
        "Received" => Stage::Received,
        "Ready" => Stage::Ready,
        "Renamed" => Stage::Renamed,
        "Go" => Stage::Go,
        "TargetRenamed" => Stage::TargetRenamed,
        "Unpaused" => Stage::Unpaused,
        "Reported" => Stage::Reported,
        "Destroyed" => Stage::Destroyed,
        _ => match word
            .strip_prefix("Memory")
            .and_then(|p| p.parse::<u8>().ok())
        {
            Some(percent) => Stage::Memory(percent),
            None => return Err(format!("{word} is no stage")),
        },
    })
}

pub(super) fn action(text: &str) -> Result<Action, String> {
    if let Some((host, None, argv)) = command(text)? {
        return Ok(Action::Run(host, argv));
    }
    let words: Vec<&str> = text.split_whitespace().collect();
    let s = |word: &str| word.to_string();
    let cut =
        |a: &str, b: &str, time: &[&str]| -> Result<(String, String, Option<Millis>), String> {
            Ok((s(a), s(b), time.first().map(|t| millis(t)).transpose()?))
        };
    Ok(match words.as_slice() {
        ["kill", "caller"] => Action::KillCaller,
        ["kill", "tools", host] => Action::KillTools(s(host)),
        ["terminate", host] => Action::Terminate(s(host)),
        ["kill", "sender", guest] => Action::KillSender(s(guest)),
        ["kill", "receiver", guest] => Action::KillReceiver(s(guest)),
        ["end", "transport", guest] => Action::EndTransport(s(guest)),
        ["power", "off", host] => Action::PowerOff(s(host)),
        ["boot", host] => Action::Boot(s(host)),
        ["unplug", host] => Action::Unplug(s(host)),
        ["plug", host] => Action::Plug(s(host)),
        ["node", node, state] => {
            pacemaker::check_state(state)?;
            Action::Node(s(node), s(state))
        }
        ["fence", target, "from", host] => Action::Fence(s(target), s(host)),
        ["new", "host", "key", host] => Action::NewHostKey(s(host)),
        ["replace", host] => Action::Replace(s(host)),
        ["fail", "disk", host, resource] => Action::FailDisk(s(host), s(resource)),
        ["stuck-resync", resource, source, target] => {
            Action::StuckTarget(s(resource), s(source), s(target))
        }
        ["stuck-resync-source", resource, source, target] => {
            Action::StuckSource(s(resource), s(source), s(target))
        }
        ["replace", "disk", host, resource] => Action::ReplaceDisk(s(host), s(resource)),
        ["delay", "disk", host, resource] => Action::LateDisk(s(host), s(resource), true),
        ["activate", "disk", host, resource] => Action::LateDisk(s(host), s(resource), false),
        ["read", "disk", host, resource] => Action::ReadDisk(s(host), s(resource)),
        ["write", host, path, ..] => {
            let written = text
                .split_once(": ")
                .ok_or("a text is expected after `PATH: `")?
                .1;
            Action::Write(
                s(host),
                s(path.trim_end_matches(':')),
                written.replace("\\n", "\n"),
            )
        }
        ["lock", host, name, ..] => {
            let (_, purpose) = text
                .split_once(": ")
                .ok_or("a purpose is expected after `NAME: `")?;
            Action::Lock(s(host), s(name.trim_end_matches(':')), s(purpose))
        }
        ["unlock", host, name] => Action::Unlock(s(host), s(name)),
        ["cut", "drbd", a, b, time @ ..] => {
            cut(a, b, time).map(|(a, b, t)| Action::CutDrbd(a, b, t))?
        }
        ["cut", "ssh", a, b, time @ ..] => {
            cut(a, b, time).map(|(a, b, t)| Action::CutSsh(a, b, t))?
        }
        ["cut", a, b, time @ ..] => cut(a, b, time).map(|(a, b, t)| Action::Cut(a, b, t))?,
        ["mend", a, b] => Action::Mend(s(a), s(b)),
        ["guest", guest, "reboots"] => Action::GuestReboots(s(guest)),
        ["guest", guest, "ends", letter] => {
            Action::GuestEnds(s(guest), letter.chars().next().unwrap_or('-'))
        }
        ["arm", ..] => Action::Arm(quirk(text.trim_start_matches("arm "))?),
        ["disarm", ..] => Action::Disarm(quirk(text.trim_start_matches("disarm "))?),
        _ => return Err("not a line of a script".to_string()),
    })
}
