//! The lines of `--- script` that make something happen.

use super::actions::{Trigger, action, trigger};
use super::fleet;
use super::words::{command, millis};
use crate::programs::pacemaker;
use crate::{Lab, Ran};

/// Returns the result if the line is a command. An error is a mistake in the line itself.
pub fn perform(lab: &Lab, line: &str) -> Result<Option<Ran>, String> {
    if let Some((host, time, argv)) = command(line)? {
        let argv: Vec<&str> = argv.iter().map(String::as_str).collect();
        return Ok(Some(match time {
            Some(time) => lab.run_for(&host, &argv, time),
            None => lab.run(&host, &argv),
        }));
    }
    let words: Vec<&str> = line.split_whitespace().collect();
    match words[..] {
        ["answer", answer] => lab.answer(answer == "y"),
        [
            "table" | "file" | "swap" | "clock" | "corrupt" | "split-brain" | "unadjusted"
            | "sectors" | "disk-speed" | "snapshot-use" | "spare-slot",
            ..,
        ] => {
            fleet::apply(lab, &words, line)?;
        }
        ["hide", host, path] => rename(lab, host, path, &format!("{path}.hidden"))?,
        ["unhide", host, path] => rename(lab, host, &format!("{path}.hidden"), path)?,
        ["store", host, part, ..] => {
            let (_, json) = line
                .split_once(": ")
                .ok_or("JSON is expected after `PART: `")?;
            let value = serde_json::from_str(json).map_err(|why| why.to_string())?;
            let part = part.trim_end_matches(':');
            lab.with(|f| f.host_mut(host).set_in_record(part, value))?;
        }
        ["rename", old, new] => crate::rename::rename_host(lab, old, new)?,
        ["pacemaker"] => pacemaker::install(lab),
        ["pacemaker", host] => pacemaker::install_on(lab, host),
        ["pass", time] => lab.pass(millis(time)?),
        ["wait", time] => lab.wait(millis(time)?),
        _ => match trigger(line)? {
            Some((Trigger::In(time), what)) => lab.inject_in(time, what),
            Some((Trigger::When(when), what)) => lab.inject(when, what),
            None => lab.perform(&action(line)?, None),
        },
    }
    Ok(None)
}

fn rename(lab: &Lab, host: &str, from: &str, to: &str) -> Result<(), String> {
    let text = lab.file(host, from).ok_or("no such file")?;
    lab.put(host, to, &text);
    lab.with(|f| f.host_mut(host).files.remove(from));
    Ok(())
}
