//! Finds the other services that start or stop domUs: xendomains, Pacemaker and libvirt. None of
//! them checks both the DRBD roles and the state file. They are found by their files, so that a
//! host without them runs no program for it.
//!
//! * This file: our commands refuse a domU that Pacemaker or libvirt runs.
//! * `warnings.rs`: the operator is warned of services that start the same domUs as we do.
//! * `boot_services.rs`: which services are enabled.
//! * `mistakes.rs`: what else is often set up wrongly.
//!
//! The CIB is the file with Pacemaker's configuration, and a "resource" here is one of Pacemaker.

mod boot_services;
mod mistakes;
mod warnings;

pub(crate) use boot_services::{
    evacuates_at_shutdown, has_drbd_service, has_other_manager, is_drbd_left_down, own_unit,
    shuts_domus_down, starts_at_boot,
};
pub(crate) use warnings::ConflictingServices;

use crate::core::report::advice::Advice;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::host::observe::cib::{self, PacemakerResource};
use crate::host::observe::cluster_status;
use crate::msg;
use crate::system::Look;
use std::path::Path;

/// The folder in which libvirt keeps `NAME.xml` as long as it runs that domain (`LIBXL_STATE_DIR`).
const LIBVIRT_RUNNING: &str = "/run/libvirt/libxl";

/// The domUs that Pacemaker runs with the agent `ocf:xen-drbd:domu`, or libvirt. Only their manager
/// may start and move them.
#[derive(Default)]
pub(crate) struct ExternallyManagedDomus {
    /// Pacemaker's resources with that agent.
    resources: Vec<PacemakerResource>,
    /// Why the CIB cannot be read. Then any domU may be Pacemaker's.
    cib_error: Option<Message>,
    /// The files in [`LIBVIRT_RUNNING`].
    libvirt_files: Vec<String>,
}

impl ExternallyManagedDomus {
    /// Those of both Pacemaker and libvirt.
    pub(crate) fn read(system: &dyn Look) -> ExternallyManagedDomus {
        let libvirt_files = system.list(Path::new(LIBVIRT_RUNNING)).unwrap_or_default();
        ExternallyManagedDomus {
            libvirt_files,
            ..ExternallyManagedDomus::of_pacemaker(system)
        }
    }

    /// Those of Pacemaker alone, whether it is running or not.
    fn of_pacemaker(system: &dyn Look) -> ExternallyManagedDomus {
        let mut domus = ExternallyManagedDomus::default();
        let is_ours = |it: &PacemakerResource| it.agent == "ocf:xen-drbd:domu";
        match cib::read(system) {
            Ok(resources) => domus
                .resources
                .extend(resources.into_iter().filter(is_ours)),
            Err((path, why)) => domus.cib_error = Some(unreadable_cib(path, why)),
        }
        domus
    }

    /// Those of Pacemaker alone, and none while it is not running. A running Pacemaker starts them
    /// itself after a host's death, so a failover leaves them to it. Otherwise only the operator
    /// can start them.
    pub(crate) fn of_running_pacemaker(system: &dyn Look) -> ExternallyManagedDomus {
        let domus = ExternallyManagedDomus::of_pacemaker(system);
        let may_have_some = !domus.resources.is_empty() || domus.cib_error.is_some();
        if may_have_some && cluster_status::is_running(system) {
            domus
        } else {
            ExternallyManagedDomus::default()
        }
    }

    /// Whether Pacemaker or libvirt runs the domU. True for every domU if the CIB cannot be read.
    pub(crate) fn contains(&self, domu: &DomuName) -> bool {
        self.refusal(domu).is_some()
    }

    /// The id of the Pacemaker resource that runs the domU.
    fn pacemaker_resource_id(&self, domu: &DomuName) -> Option<&str> {
        let mut resources = self.resources.iter();
        let resource = resources.find(|it| it.domu_identifiers.contains(&domu.to_string()))?;
        Some(&resource.id)
    }

    /// Why our commands refuse the domU, and how a person moves it instead. `None`: they do not.
    pub(crate) fn refusal(&self, domu: &DomuName) -> Option<(Message, Advice)> {
        if let Some(id) = self.pacemaker_resource_id(domu) {
            let command = format!("crm_resource --resource {id} --move --node HOST");
            let advice = Advice::Do(msg!("To move it: {}", command));
            return Some((msg!("Pacemaker runs {}.", domu), advice));
        }
        if self.libvirt_files.contains(&format!("{domu}.xml")) {
            let advice =
                msg!("Move it with virsh migrate, or run it from an xl config from now on.");
            return Some((msg!("libvirt runs {}.", domu), Advice::Do(advice)));
        }
        // Any other domU is refused only if the CIB cannot be read.
        let why = self.cib_error.clone()?;
        let advice = msg!("Start Pacemaker, or move that file away if there is no cluster.");
        Some((why, Advice::Do(advice)))
    }

    /// Like [`ExternallyManagedDomus::refusal`], for a line that begins with the name of the domU.
    /// Only the text for a domU of Pacemaker differs: it does not repeat the name.
    pub(crate) fn short_refusal(&self, domu: &DomuName) -> Option<(Message, Advice)> {
        let (why, advice) = self.refusal(domu)?;
        if self.pacemaker_resource_id(domu).is_some() {
            return Some((msg!("Pacemaker runs it"), advice));
        }
        Some((why, advice))
    }
}

/// The message for a CIB at `path` that cannot be read or parsed.
fn unreadable_cib(path: &str, why: String) -> Message {
    msg!(
        "cannot read {}, so Pacemaker may start the same domUs: {}",
        path,
        why
    )
}

/// The id of the resource with which Pacemaker runs a domU. This reads the CIB, so for several
/// domUs use [`ExternallyManagedDomus`].
pub(crate) fn pacemaker_resource_of(system: &dyn Look, domu: &DomuName) -> Option<String> {
    let domus = ExternallyManagedDomus::of_pacemaker(system);
    domus.pacemaker_resource_id(domu).map(String::from)
}

/// Refuses to start or move a domU that Pacemaker or libvirt runs.
pub(crate) fn refuse_if_externally_managed(
    system: &dyn Look,
    domu: &DomuName,
) -> Result<(), Failure> {
    let managed = ExternallyManagedDomus::read(system);
    let Some((why, to_move)) = managed.refusal(domu) else {
        return Ok(());
    };
    let mut failure = Failure::new(Exit::Refused, why);
    if let Some(id) = managed.pacemaker_resource_id(domu) {
        let start = format!("crm_resource -r {id} --meta -p target-role -v Started");
        failure = failure.with_advice(Advice::Do(msg!("To start it: {}", start)));
    }
    Err(failure.with_advice(to_move))
}
