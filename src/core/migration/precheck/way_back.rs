//! Whether another host would, and could, send a domU to this one.
//!
//! Unlike in the other checks, `there` is the host that sends, and this host is the target.

use super::Objection;
use crate::core::config::migrate_tab;
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::names::HostName;
use crate::core::view::DomuView;
use crate::msg;

/// For `reverse`: the objection that `migrate2` on the host that has the domU would not send it to
/// `us`, because neither its table nor its state file lets `us` fetch the domU.
pub(crate) fn refusal_to_send(there: &DomuView, us: &HostName) -> Option<Objection> {
    // For a migration in flight, the objection is `Check::Interrupted`.
    if there.has_migration_in_flight() || there.may_be_fetched_by(us) {
        return None;
    }
    let (host, domu) = (&there.host, &there.domu);
    let add = format!("echo '{domu}  {us}  --live' >>{}", migrate_tab::PATH);
    let advice = match there.table_hosts {
        // A second entry would make both invalid.
        Some(_) => Advice::Do(msg!("Add {} to its entry on {}.", us, host)),
        None => Advice::Fix(add).on(host),
    };
    let what = msg!("{} has no entry for {} with {}", host, domu, us);
    Some(Objection::new(Check::Host, what, advice))
}

/// Whether `there` could not send the domU back, for lack of a migration key.
///
/// A host without a key sends over root's own ssh, or with xend, so `migrate2` takes no part.
pub(crate) fn has_no_way_back(here: &DomuView, there: &DomuView) -> bool {
    // `migrate2` also has to check a shared resource.
    let needs_migrate2 =
        here.disk_needing_migrate2().is_some() || !here.shared_resources().is_empty();
    let has_no_root_ssh = there
        .details()
        .is_some_and(|details| details.root_ssh == Some(false));
    there.has_no_key && (needs_migrate2 || has_no_root_ssh)
}
