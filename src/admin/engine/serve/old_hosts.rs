//! Saves what a job changes in this host's [`FormerReplica`]s.

use crate::admin::engine::decide::job::{DiskJob, DiskWork};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::stored::former_replica::{FormerReplica, last_move_number};
use crate::host::observe::hostname;
use crate::host::old_copies;
use crate::host::store::record;
use crate::system::System;

fn record_of_move(job: &DiskJob, from: &HostName) -> FormerReplica {
    let number = last_move_number(&job.former_replicas, &job.resource) + 1;
    let mut earlier = job.former_replicas.iter();
    let earlier = earlier.find(|it| job.is_cleanup() && it.host == *from);
    FormerReplica {
        is_retired: earlier.is_some_and(|it| it.is_retired),
        may_be_newer: job.accepts_old_data() || earlier.is_some_and(|it| it.may_be_newer),
        ..FormerReplica::new(&job.resource, from, number)
    }
}

/// On a host of the resource: saves the hosts that it has left, which drbd.conf no longer names.
pub(super) fn remember(
    system: &dyn System,
    job: &DiskJob,
    has_old_copy: bool,
) -> Result<(), Message> {
    let us = hostname::host(system)?;
    let Some(own) = job.site(&us) else {
        return Ok(());
    };
    if job.leaving_site().is_some() {
        old_copies::record_presence(system, &job.resource);
    }
    record::update(system, |saved| {
        let all = &mut saved.former_replicas;
        let mut records = Vec::new();
        if job.is_new(own) {
            all.retain(|it| it.resource != job.resource || it.host != us);
            records.extend(job.former_replicas.iter().map(|it| FormerReplica {
                needs_outdating: false,
                ..it.clone()
            }));
        }
        records.extend(job.leaving_site().map(|old| FormerReplica {
            has_old_copy,
            needs_outdating: has_old_copy && !job.is_new(own),
            ..record_of_move(job, &old.host)
        }));
        for record in records {
            record.put_into(all);
        }
        for record in all.iter_mut().filter(|it| it.resource == job.resource) {
            // The moves of a removed disk do not count for a new one of that name.
            let is_other_disk = matches!(job.work, DiskWork::Add(_));
            if is_other_disk {
                record.move_number = 0;
            }
            if is_other_disk || job.site(&record.host).is_some() {
                (record.has_old_copy, record.needs_outdating) = (false, false);
            }
        }
    })
}

/// On the host that a replica has left: saves where the disk is now, to judge its old volumes.
pub(super) fn remember_leaving(system: &dyn System, job: &DiskJob) -> Result<(), Message> {
    let Some(old) = job.leaving_site() else {
        return Ok(());
    };
    let record = FormerReplica {
        has_old_copy: false,
        now_on: job.sites.iter().map(|site| site.host.clone()).collect(),
        left_at: Some(system.now().into()),
        ..record_of_move(job, &old.host)
    };
    record::update(system, |saved| {
        record.clone().put_into(&mut saved.former_replicas)
    })
}
