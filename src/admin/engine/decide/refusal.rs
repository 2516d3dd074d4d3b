//! Why a plan is refused.

use super::survey::Survey;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::names::{HostName, unique};
use crate::msg;

pub(crate) fn refusal(why: Note) -> Failure {
    Failure::of_note(Exit::Refused, why)
}

pub(crate) fn unreachable(mut why: Note) -> Failure {
    if why.advice.is_empty() {
        let again = msg!("Run the command again when all its hosts can take part.");
        why.advice.push(Advice::Do(again));
    }
    Failure::of_note(Exit::Unreachable, why)
}

/// The hosts with disks that have not answered, and do not count as dead.
pub(crate) fn unseen_hosts(survey: &Survey) -> Vec<HostName> {
    let sites = survey
        .disks()
        .into_iter()
        .flat_map(|it| it.sites_with_disks());
    let mut hosts = unique(sites.map(|site| site.host.clone()));
    hosts.retain(|host| survey.find(host).is_none() && !survey.counts_as_dead(host));
    hosts
}
