//! Brings together what the hosts that have answered know of the generations that were left behind.

use crate::core::drbd::links::links;
use crate::core::fleet::model::Fleet;
use crate::core::report::names::{ResourceName, add_missing};
use crate::drbd::get_gi::ReadAhead;
use crate::host::stale_generations::Disks;
use crate::system::System;

/// Saves the records of the others, because they may not answer at the next start. Each inventory then
/// names its disks that have old data by the record of any host.
pub(super) fn share(system: &dyn System, fleet: &mut Fleet) {
    let answers = fleet.others.iter().flat_map(|other| &other.answer);
    let told = Vec::from_iter(answers.map(|it| (&it.host, it.left_behind.clone())));
    let here = &fleet.here;
    let mut record = here.left_behind.clone();
    for (_, of_other) in &told {
        record.merge(of_other);
    }
    let disks = Disks {
        system,
        us: &here.host,
        configured: &here.configured,
        replicas: &here.replicas,
        metadata: &ReadAhead::default(),
    };
    disks.learn(system, told);
    let is_news = |name: &ResourceName| {
        record.old_generations(name) != here.left_behind.old_generations(name)
    };
    let old_here = disks.with_old_data(&record, is_news);
    add_missing(&mut fleet.here.with_outdated_data, old_here);

    for there in fleet.others.iter_mut().flat_map(|other| &mut other.answer) {
        for replica in there.replicas.iter().filter(|it| it.may_be_newest()) {
            if let Some(generation) = &replica.data_generation
                && record.find_old(&replica.resource, generation).is_some()
            {
                add_missing(&mut there.with_outdated_data, [replica.resource.clone()]);
            }
        }
    }
    fleet.here.left_behind = record;
    add_generations_for_cut_off_hosts(system, fleet);
}

/// A failover compares the replicas here with those of the hosts that only ssh reaches.
fn add_generations_for_cut_off_hosts(system: &dyn System, fleet: &mut Fleet) {
    let (here, mut names) = (&fleet.here, Vec::new());
    for replica in &here.replicas {
        let file = here.resource_config(&replica.resource);
        let links = links(replica, file);
        let mut absent = links.iter().filter(|it| !it.is_connected());
        if replica.data_generation.is_none()
            && file.is_some_and(|it| replica.may_meet_third_over_ssh(it))
            && absent.any(|link| link.hosts.iter().any(|it| fleet.has_answered(it)))
        {
            names.push(replica.resource.clone());
        }
    }
    let mut generations = ReadAhead::default().generations(system, &names);
    for replica in &mut fleet.here.replicas {
        if let Some(generation) = generations.remove(&replica.resource) {
            replica.data_generation = Some(generation);
        }
    }
}
