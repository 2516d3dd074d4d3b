//! `--json` of `status` and `where`. Programs read its keys and words, so they must never change.
//! That is why the output has structs of its own, which are filled from those of `core::fleet`.
//! `docs/reference.md` lists the keys.
//!
//! There are two formats: `local.rs` has that of `status`, and `fleet.rs` that of `status --fleet`
//! and `where`. This file has what they share.
//!
//! In both formats a domU has its state twice. The key `state` has words that belong to the format,
//! such as `absent`. The key `shown` repeats the table that a person sees, with the words of that.

mod diagnostics;
mod fleet;
mod local;

pub(super) use fleet::print_fleet;
pub(super) use local::print_local;

use crate::core::fleet::model::Domu;
use crate::core::report::advice::Note;
use crate::core::report::exit::{Failure, failed};
use crate::core::report::names::HostName;
use crate::host::context::Context;
use crate::system::To;
use serde::Serialize;

pub(crate) fn print(context: Context<'_>, report: &impl Serialize) -> Result<(), Failure> {
    let text = serde_json::to_string_pretty(report).map_err(|e| failed(e.to_string()))?;
    context.console.say(To::Machine, &text);
    Ok(())
}

/// What the domU's line shows when `status` prints for a person. It is included because the other
/// keys cannot tell a stopped domU from one that runs on a peer.
#[derive(Serialize)]
struct TableLineJson<'a> {
    state: &'static str,
    hosts: Vec<&'a HostName>,
    home: Option<&'a HostName>,
    drbd: &'static str,
}

fn table_line_json<'a>(domu: &'a Domu<'a>) -> TableLineJson<'a> {
    TableLineJson {
        state: domu.state().label(),
        hosts: domu.host_column(),
        home: domu.home(),
        drbd: domu.drbd_health().label(),
    }
}

/// The domU's problems with their advice, worded for a reader on this host.
fn problem_notes(domu: &Domu<'_>) -> Vec<Note> {
    let reader = domu.here().host;
    domu.problems_in_order()
        .iter()
        .map(|found| found.note(reader))
        .collect()
}
