//! Explains the split brains of several domUs at once, as after the return of a dead host.

use crate::core::fleet::model::{Domu, Fleet};
use crate::core::report::advice::Advice;
use crate::core::report::names::{DomuName, join, unique};
use crate::host::context::Context;
use crate::msg;

/// Prints the choice for the domUs that need one, and returns them. A single one is left to its own
/// `recover`, which says more.
pub(crate) fn explain_together(
    context: Context<'_>,
    fleet: &Fleet,
    except: &[DomuName],
) -> Vec<DomuName> {
    let all = fleet.domus();
    let is_split = |domu: &&Domu<'_>| domu.needs_choice_of_side() && !except.contains(&domu.name);
    let split: Vec<&Domu<'_>> = all.iter().filter(is_split).collect();
    if split.len() < 2 {
        return Vec::new();
    }
    print_sides(context, &split);
    let standalone_count = all.iter().filter(|it| it.has_standalone_disk()).count();
    for host in unique(split.iter().flat_map(|domu| domu.possible_keepers())) {
        let mut names = Vec::new();
        for domu in &split {
            if domu.possible_keepers().contains(&host) {
                names.push(domu.name.as_str());
            }
        }
        if names.len() == standalone_count {
            names = vec!["ALL"];
        }
        context.err(msg!("  {}", Advice::keep_data_of(host, &join(names, " "))));
    }
    if let Some(advice) = split.iter().find_map(|domu| domu.advice_for_other_side()) {
        context.err(msg!("  {}", advice));
    }
    split.iter().map(|domu| domu.name.clone()).collect()
}

pub(super) fn print_sides(context: Context<'_>, domus: &[&Domu<'_>]) {
    context.err(msg!(
        "Split brain. Written since the replicas were last equal, at most:"
    ));
    for domu in domus {
        context.err(msg!("  {}", domu.describe_sides()));
    }
}
