//! Prints the findings of `check` for a person: one line for each, with its advice, and a summary.
//! Findings that differ only in their host or domU share a line.

use crate::core::report::advice::Advice;
use crate::core::report::finding::{Finding, Severity, Subject};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, add_missing, join};
use crate::host::context::Context;
use crate::msg;
use crate::system::To;
use std::collections::{BTreeMap, BTreeSet};

/// Findings with the same text, about several hosts or domUs.
struct FindingGroup<'a> {
    first: &'a Finding,
    subjects: Vec<&'a Subject>,
    advice: Vec<Advice>,
}

/// The findings to show. Without `--verbose`, most of those that are ok are left out.
fn findings_to_show(found: &[Finding], verbose: bool) -> Vec<&Finding> {
    // A domU can be ok and still not ready to migrate, as when its home is another host. If nothing
    // is wrong and no domU is ready, the findings of the check "domu" are shown, which say why.
    let is_ok_but_not_ready =
        |finding: &Finding| finding.severity == Severity::Ok && finding.ready_domu().is_none();
    let must_explain_none_ready = found.iter().all(is_ok_but_not_ready);
    let is_shown = |finding: &&Finding| {
        verbose
            || finding.severity != Severity::Ok
            || finding.is_unmanaged_domain()
            || (must_explain_none_ready && finding.check() == "domu")
    };
    found.iter().filter(is_shown).collect()
}

/// Merges the findings with the same level and text, and keeps their order.
fn group_findings<'a>(this_host: &HostName, shown: Vec<&'a Finding>) -> Vec<FindingGroup<'a>> {
    let mut groups: Vec<FindingGroup<'a>> = Vec::new();
    // The index in `groups` for each level and text. A new one gets the index after the last.
    let mut positions = BTreeMap::new();
    for finding in shown {
        let key = (finding.severity, finding.note.what.english());
        let position = *positions.entry(key).or_insert(groups.len());
        if position == groups.len() {
            groups.push(FindingGroup {
                first: finding,
                subjects: Vec::new(),
                advice: Vec::new(),
            });
        }
        let group = &mut groups[position];
        group.subjects.push(&finding.subject);
        let advice = finding.note.advice.iter();
        add_missing(
            &mut group.advice,
            advice.map(|it| it.as_seen_from(this_host)),
        );
    }
    groups
}

/// Prints the findings with their advice, and then a summary.
pub(super) fn print(
    context: Context<'_>,
    this_host: &HostName,
    found: &[Finding],
    domu_count: usize,
    verbose: bool,
) {
    let groups = group_findings(this_host, findings_to_show(found, verbose));
    for group in &groups {
        let what = &group.first.note.what;
        let level = match group.first.severity {
            Severity::Ok if group.first.is_unmanaged_domain() => "note     ",
            Severity::Ok => "ok       ",
            Severity::Warning => "WARNING  ",
            Severity::Unknown | Severity::Critical => "ERROR    ",
        };
        // A finding about a file needs no subject, because its text begins with the file's name.
        let what = if matches!(group.first.subject, Subject::File(_)) {
            msg!("{}{}", level, what)
        } else {
            msg!("{}{}: {}", level, join(&group.subjects, ", "), what)
        };
        context
            .console
            .print_with_advice(To::Out, &what, &group.advice, level.len());
    }
    if !groups.is_empty() {
        context.console.say(To::Out, "");
    }
    print_summary(context, found, &groups, domu_count);
}

/// Prints the last line: how many domUs are ready, and how many errors and warnings were shown.
fn print_summary(
    context: Context<'_>,
    found: &[Finding],
    groups: &[FindingGroup<'_>],
    domu_count: usize,
) {
    let count = |level| groups.iter().filter(|g| g.first.severity == level).count();
    let (errors, warnings) = (count(Severity::Critical), count(Severity::Warning));
    let ready: BTreeSet<_> = found.iter().filter_map(Finding::ready_domu).collect();
    let domus_checked = match domu_count {
        1 => msg!("1 domU checked"),
        n => msg!("{} domUs checked", n),
    };
    let left_out = found
        .iter()
        .filter(|finding| finding.is_unmanaged_domain())
        .count();
    if ready.len() == domu_count && errors + warnings + left_out == 0 {
        return context.out(msg!("{}, all ready.", domus_checked));
    }
    let mut counts = vec![msg!("{} ready", ready.len())];
    if left_out > 0 {
        counts.push(msg!("{} left out", left_out));
    }
    let mut summary = msg!("{}: {}.", domus_checked, Message::join(counts, ", "));
    // These count the lines above, and not domUs: a domU or a host can have several, or share one.
    let mut problems = Vec::new();
    match errors {
        0 => {}
        1 => problems.push(msg!("1 error")),
        n => problems.push(msg!("{} errors", n)),
    }
    match warnings {
        0 => {}
        1 => problems.push(msg!("1 warning")),
        n => problems.push(msg!("{} warnings", n)),
    }
    if !problems.is_empty() {
        summary = msg!("{} Found {}.", summary, Message::join(problems, ", "));
    }
    context.out(summary);
}
