//! Ends the visit of a domU whose home has been *retired*: neither the table nor drbd.conf names
//! that host any more. `reverse`, run on the host that the domU visits, makes that host its home.

use crate::core::fleet::model::DomuOnHost;
use crate::core::report::exit::CommandResult;
use crate::core::view::DomuView;
use crate::host::observe::inspect::HostState;
use crate::migration::session::Session;
use crate::msg;

/// Makes this host the home of a visitor that its table lists, if the former home has been retired.
/// That host cannot fetch the domU any more, and nothing else would end the visit. Returns whether
/// it has done so, or would have without `is_dry_run`.
///
/// `brief_view` may lack the disks. A full one is taken only for a running visitor.
pub(super) fn adopt_visitor(
    session: &mut Session<'_>,
    host_state: &HostState,
    brief_view: &DomuView,
) -> CommandResult<bool> {
    if !brief_view.is_visiting() || brief_view.running_domain().is_none() {
        return Ok(false);
    }
    let here = session.view_from(host_state)?;
    let domu_here = DomuOnHost::of(&here);
    let Some(former_home) = domu_here.retired_home() else {
        return Ok(false);
    };
    if !domu_here.has_own_entry() {
        return Ok(false);
    }
    if session.context.migrate_flags.dry_run {
        let text = msg!(
            "Dry run: no changes made. {} would become the home of {}.",
            here.host,
            here.domu
        );
        session.context.out(text);
        return Ok(true);
    }
    // Without a state entry, the domU is at home on the host whose table lists it.
    session.set_entry(None)?;
    session.context.out(msg!(
        "{} is now at home on {}, because {} no longer has its disks.",
        here.domu,
        here.host,
        former_home
    ));
    Ok(true)
}
