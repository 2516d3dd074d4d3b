//! Finds the other services that start or stop domUs: xendomains, Pacemaker and libvirt-guests.
//! None of them checks both the DRBD roles and the state file. So the operator is warned of them,
//! and our commands refuse a domU that Pacemaker or libvirt runs.
//!
//! They are found by their files, so that a host without them runs no program for it.
//!
//! [`ConflictingServices`] makes the warnings, and [`ExternallyManagedDomus`] the refusals. The CIB
//! is the file with Pacemaker's configuration, and a "resource" here is one of Pacemaker.

use crate::core::advice::{Advice, Note};
use crate::core::exit::{Exit, Failure};
use crate::core::message::Message;
use crate::core::names::DomuName;
use crate::host::observe::cib::{self, PacemakerResource};
use crate::host::observe::cluster_status;
use crate::host::observe::config_search::stem;
use crate::host::observe::xendomains::{Xendomains, file_name};
use crate::host::store::autostart_files;
use crate::msg;
use crate::system::{System, quoted};
use std::path::Path;

/// The folder with a link for each service that systemd starts at boot.
const SYSTEMD_WANTS_FOLDER: &str = "/etc/systemd/system/multi-user.target.wants";

/// The folder in which libvirt keeps `NAME.xml` as long as it runs that domain (`LIBXL_STATE_DIR`).
const LIBVIRT_RUNNING: &str = "/run/libvirt/libxl";

/// What these services do on this host.
#[derive(Debug, Default)]
pub(crate) struct ConflictingServices {
    xendomains: Xendomains,
    /// The text of each config that xendomains starts, in the order of `xendomains.configs`.
    xendomains_config_texts: Vec<Vec<u8>>,
    /// The domUs that Pacemaker runs, with any agent.
    resources: Vec<PacemakerResource>,
    /// Notes that concern all domUs.
    general_notes: Vec<Note>,
}

impl ConflictingServices {
    /// Finds the other services on this host that start or stop domUs. It also notes what keeps all
    /// domUs from starting at boot: DRBD is not enabled, or still waits for a peer.
    pub(crate) fn inspect(system: &dyn System) -> ConflictingServices {
        let mut services = ConflictingServices {
            xendomains: Xendomains::inspect(system),
            ..ConflictingServices::default()
        };
        for path in &services.xendomains.configs {
            let bytes = system.read(Path::new(path)).unwrap_or_default();
            services.xendomains_config_texts.push(bytes);
        }
        match cib::read(system) {
            Ok(resources) => services.resources = resources,
            Err((path, why)) => {
                let what = unreadable_cib(path, why);
                services
                    .general_notes
                    .push(note_with_fix(what, "crm_resource --list"));
            }
        }
        if starts_at_boot(system, &["libvirt-guests"]) == Some(true) {
            // The advice has no `--now`, which would stop the domUs.
            let what = msg!("libvirt-guests starts domUs without checking DRBD");
            let disable = "systemctl disable libvirt-guests";
            services.general_notes.push(note_with_fix(what, disable));
        }
        if starts_at_boot(system, &DRBD_BOOT_SERVICES) == Some(false) {
            let what = msg!("DRBD is not started at boot, so no domU on it is");
            services
                .general_notes
                .push(note_with_fix(what, "systemctl enable drbd"));
        }
        if let Some(pid) = waiting_drbdadm(system) {
            let what = msg!("DRBD is waiting for its peer, no domU starts before that");
            services
                .general_notes
                .push(note_with_fix(what, &format!("kill {pid}")));
        }
        services
    }

    /// The notes on the services that also start one domU. `file` is the name of its config in the
    /// folder of `xen-drbd-auto`, and `domu` its name, if that is known.
    pub(crate) fn notes_for_domu(
        &self,
        system: &dyn System,
        file: &str,
        domu: Option<&str>,
    ) -> Vec<Note> {
        let path = format!("{}/{file}", autostart_files::FOLDER);
        let own_text = system.read(Path::new(&path)).ok();
        // Another service may know the domU by its name or by that of its config, with or without
        // an extension.
        let refers_to_domu = |word: &str| {
            word == file
                || stem(word) == stem(file)
                || Some(stem(word)) == domu
                || Some(word) == domu
        };
        let mut notes = Vec::new();
        for (xendomains_config, xendomains_text) in self
            .xendomains
            .configs
            .iter()
            .zip(&self.xendomains_config_texts)
        {
            // A link to the config, or a duplicate of it, starts the same domU under any file name.
            let is_same_text = own_text.as_ref() == Some(xendomains_text);
            if refers_to_domu(file_name(xendomains_config)) || is_same_text {
                let what = msg!("xendomains starts it as well, without checking DRBD");
                let own_config = own_text.is_some().then_some(path.as_str());
                let advice = self
                    .xendomains
                    .how_to_stop_autostart(system, xendomains_config, own_config)
                    .advice();
                notes.push(Note::new(what, Some(advice)));
            }
        }
        let saved = self.xendomains.images.iter();
        for image in saved.filter(|image| Some(file_name(image)) == domu) {
            let what = msg!(
                "xendomains restores it from {}, older than its disks",
                image
            );
            notes.push(note_with_fix(
                what,
                &format!("mv -i {} /root/", quoted(image)),
            ));
        }
        for PacemakerResource {
            id,
            agent,
            domu_identifiers,
        } in &self.resources
        {
            if domu_identifiers.iter().any(|word| refers_to_domu(word)) {
                let what = msg!(
                    "Pacemaker starts and stops it as well, as {} ({})",
                    id,
                    agent
                );
                let unmanage = format!(
                    "crm_resource --resource {id} --meta --set-parameter is-managed --parameter-value false"
                );
                notes.push(note_with_fix(what, &unmanage));
            }
        }
        notes
    }

    /// The notes that concern all domUs.
    pub(crate) fn notes_for_all_domus(&self) -> &[Note] {
        &self.general_notes
    }
}

/// The domUs that Pacemaker runs with the agent `ocf:xen-drbd:domu`, or libvirt. Only their manager
/// may start and move them.
#[derive(Default)]
pub(crate) struct ExternallyManagedDomus {
    resources: Vec<PacemakerResource>,
    /// Why the CIB cannot be read. Then any domU may be Pacemaker's.
    cib_error: Option<Message>,
    /// The files in [`LIBVIRT_RUNNING`].
    libvirt_files: Vec<String>,
}

impl ExternallyManagedDomus {
    pub(crate) fn read(system: &dyn System) -> ExternallyManagedDomus {
        let libvirt_files = system.list(Path::new(LIBVIRT_RUNNING)).unwrap_or_default();
        ExternallyManagedDomus {
            libvirt_files,
            ..ExternallyManagedDomus::of_pacemaker(system)
        }
    }

    fn of_pacemaker(system: &dyn System) -> ExternallyManagedDomus {
        let mut domus = ExternallyManagedDomus::default();
        match cib::read(system) {
            Ok(resources) => domus.resources = resources,
            Err((path, why)) => domus.cib_error = Some(unreadable_cib(path, why)),
        }
        domus
            .resources
            .retain(|resource| resource.agent == "ocf:xen-drbd:domu");
        domus
    }

    /// The domUs that Pacemaker starts when their host was fenced. While Pacemaker does not run,
    /// there are none: then only the operator can start them.
    pub(crate) fn started_after_fencing(system: &dyn System) -> ExternallyManagedDomus {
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

    /// The name of the Pacemaker resource that runs the domU.
    fn pacemaker_resource_id(&self, domu: &DomuName) -> Option<&str> {
        self.resources
            .iter()
            .find(|resource| {
                resource
                    .domu_identifiers
                    .iter()
                    .any(|word| word == domu.as_str())
            })
            .map(|resource| resource.id.as_str())
    }

    /// Why a domU is not migrated, and how a person moves it.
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
    pub(crate) fn short_refusal(&self, domu: &DomuName) -> Option<(Message, Advice)> {
        let (why, advice) = self.refusal(domu)?;
        if self.pacemaker_resource_id(domu).is_some() {
            return Some((msg!("Pacemaker runs it"), advice));
        }
        Some((why, advice))
    }
}

fn unreadable_cib(path: &str, why: String) -> Message {
    msg!(
        "cannot read {}, so Pacemaker may start the same domUs: {}",
        path,
        why
    )
}

/// The name of the resource with which Pacemaker runs a domU. This reads the CIB, so for several
/// domUs use [`ExternallyManagedDomus`].
pub(crate) fn cluster_resource(system: &dyn System, domu: &DomuName) -> Option<String> {
    let domus = ExternallyManagedDomus::of_pacemaker(system);
    domus.pacemaker_resource_id(domu).map(String::from)
}

/// Refuses to start or move a domU that Pacemaker or libvirt runs.
pub(crate) fn refuse_if_externally_managed(
    system: &dyn System,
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

/// Whether systemd starts a service at boot whose name begins with one of these. `None` without
/// systemd.
pub(crate) fn starts_at_boot(system: &dyn System, services: &[&str]) -> Option<bool> {
    let enabled = system.list(Path::new(SYSTEMD_WANTS_FOLDER)).ok()?;
    let is_wanted = |name: &String| services.iter().any(|service| name.starts_with(service));
    Some(enabled.iter().any(is_wanted))
}

/// Whether the evacuation is enabled, as a unit or else as an init script.
pub(crate) fn evacuates_at_shutdown(system: &dyn System) -> bool {
    const SERVICE: &str = "xen-drbd-evacuate";
    let links = system.list(Path::new("/etc/rc2.d")).unwrap_or_default();
    let starts_script = |link: &String| link.starts_with('S') && link.ends_with(SERVICE);
    starts_at_boot(system, &[SERVICE]) == Some(true) || links.iter().any(starts_script)
}

/// The pid of the process with which `drbd.service` waits for the peers (`scripts/drbd` of
/// drbd-utils). That can last for ever.
fn waiting_drbdadm(system: &dyn System) -> Option<String> {
    let pids = system.list(Path::new("/proc")).unwrap_or_default();
    let mut pids = pids
        .into_iter()
        .filter(|name| name.bytes().all(|b| b.is_ascii_digit()));
    let proc_file_has = |pid: &str, file: &str, word: &str| {
        system
            .read(Path::new(&format!("/proc/{pid}/{file}")))
            .is_ok_and(|bytes| String::from_utf8_lossy(&bytes).contains(word))
    };
    pids.find(|pid| {
        proc_file_has(pid, "comm", "drbdadm") && proc_file_has(pid, "cmdline", "wait-con-int")
    })
}

fn note_with_fix(what: Message, command: &str) -> Note {
    Note::new(what, Some(Advice::Fix(command.to_string())))
}

/// The services that bring up DRBD resources at boot, by the beginning of their names.
pub(crate) const DRBD_BOOT_SERVICES: [&str; 3] = ["drbd", "pacemaker", "linstor"];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::fake::FakeSystem;

    const CIB: &str = r#"<cib><configuration><resources>
      <primitive id="vm-web" class="ocf" provider="heartbeat" type="Xen">
        <instance_attributes id="a"><nvpair id="b" name="xmfile" value="/etc/xen/drbd-auto/web.cfg"/></instance_attributes>
      </primitive>
      <clone id="c"><primitive id="mail" class="ocf" provider="heartbeat" type="Xen" template="t"/></clone>
      <primitive id="vm-news" template="t">
        <instance_attributes id="d"><nvpair id="e" name="config" value="/etc/libvirt/libxl/news.xml"/><nvpair id="f" name="name" value="news"/></instance_attributes>
      </primitive>
      <template id="t" class="ocf" provider="heartbeat" type="VirtualDomain"/>
      <primitive id="db" class="ocf" provider="heartbeat" type="Xen">
        <instance_attributes id="g"><nvpair id="h" name="xmfile" value="/etc/xen/db"/></instance_attributes>
        <meta_attributes id="i"><nvpair id="j" name="is-managed" value="false"/></meta_attributes>
      </primitive>
      <primitive id="p_drbd_web" class="ocf" provider="linbit" type="drbd">
        <instance_attributes id="k"><nvpair id="l" name="drbd_resource" value="web"/></instance_attributes>
      </primitive>
    </resources></configuration></cib>"#;

    fn notes(file: &str, domu: &str) -> String {
        let foreign = ConflictingServices {
            resources: cib::resources(CIB).unwrap(),
            ..ConflictingServices::default()
        };
        let notes = foreign.notes_for_domu(&FakeSystem::new(), file, Some(domu));
        serde_json::to_string(&notes).unwrap_or_default()
    }

    #[test]
    fn a_resource_of_pacemaker_is_found_by_its_file_or_name_and_not_where_it_lets_go() {
        assert!(
            notes("web.cfg", "web").contains("as vm-web (ocf:heartbeat:Xen)"),
            "{}",
            notes("web.cfg", "web")
        );
        assert!(
            notes("10-web", "web").contains("--resource vm-web --meta"),
            "by the domU's name"
        );
        assert!(
            notes("m", "mail").contains("as mail (ocf:heartbeat:Xen)"),
            "nothing but its id"
        );
        assert!(
            notes("n", "news").contains("as vm-news (ocf:heartbeat:VirtualDomain)"),
            "by its template"
        );
        assert_eq!(notes("db", "db"), "[]", "it is not managed");
        assert_eq!(notes("other.cfg", "other"), "[]");
    }
}
