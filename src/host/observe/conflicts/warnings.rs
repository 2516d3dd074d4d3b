//! The warnings of `xen-drbd-auto` about other services on this host. There are two kinds:
//!
//! * xendomains, Pacemaker or libvirt-guests starts domUs too, and not by our rules;
//! * DRBD's own service keeps all domUs from starting at boot.

use super::boot_services::{is_drbd_left_down, starts_at_boot};
use super::unreadable_cib;
use crate::core::paths::file_name;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::message::Message;
use crate::host::observe::cib::{self, PacemakerResource};
use crate::host::observe::config_search::stem;
use crate::host::observe::xendomains::Xendomains;
use crate::host::store::autostart_files;
use crate::msg;
use crate::system::{Look, quoted};
use std::path::Path;

/// What these services do on this host.
#[derive(Debug, Default)]
pub(crate) struct ConflictingServices {
    /// The configs that xendomains starts, and the saved images that it restores.
    xendomains: Xendomains,
    /// The resources with which Pacemaker runs domUs, with any agent.
    resources: Vec<PacemakerResource>,
    /// Notes that concern all domUs.
    general_notes: Vec<Note>,
}

impl ConflictingServices {
    /// Finds the other services on this host that start or stop domUs. It also records what keeps all
    /// domUs from starting at boot: DRBD is not enabled, or still waits for a peer.
    pub(crate) fn inspect(system: &dyn Look) -> ConflictingServices {
        let mut services = ConflictingServices {
            xendomains: Xendomains::inspect(system),
            ..ConflictingServices::default()
        };
        match cib::read(system) {
            Ok(resources) => services.resources = resources,
            Err((path, why)) => {
                let note = note_with_fix(unreadable_cib(path, why), "crm_resource --list");
                services.general_notes.push(note);
            }
        }
        services.general_notes.extend(notes_on_boot(system));
        services
    }

    /// The notes on the services that also start one domU. `file` is the name of its config in the
    /// folder of `xen-drbd-auto`, and `domu` its name, if that is known.
    pub(crate) fn notes_for_domu(
        &self,
        system: &dyn Look,
        file: &str,
        domu: Option<&str>,
    ) -> Vec<Note> {
        let mut notes = self.notes_on_xendomains_configs(system, file, domu);
        notes.extend(self.notes_on_saved_images(domu));
        notes.extend(self.notes_on_pacemaker(file, domu));
        notes
    }

    /// The notes that concern all domUs.
    pub(crate) fn notes_for_all_domus(&self) -> &[Note] {
        &self.general_notes
    }

    /// A note for each config of the domU that xendomains starts.
    fn notes_on_xendomains_configs(
        &self,
        system: &dyn Look,
        file: &str,
        domu: Option<&str>,
    ) -> Vec<Note> {
        let our_path = format!("{}/{file}", autostart_files::FOLDER);
        let our_text = system.read(Path::new(&our_path)).ok();
        let our_path_if_readable = our_text.is_some().then_some(our_path.as_str());
        let mut notes = Vec::new();
        for their_path in &self.xendomains.configs {
            let their_text = system.read(Path::new(their_path)).unwrap_or_default();
            // A link to the config, or a duplicate of it, starts the same domU under any file name.
            let is_same_text = our_text.as_ref() == Some(&their_text);
            if refers_to_domu(file_name(their_path), file, domu) || is_same_text {
                let what = msg!("xendomains starts it as well, without checking DRBD");
                let advice = self
                    .xendomains
                    .how_to_stop_autostart(system, their_path, our_path_if_readable)
                    .advice();
                notes.push(Note::new(what, Some(advice)));
            }
        }
        notes
    }

    /// A note for each saved image of the domU's memory that xendomains would restore.
    fn notes_on_saved_images(&self, domu: Option<&str>) -> Vec<Note> {
        let mut notes = Vec::new();
        let saved = self.xendomains.images.iter();
        for image in saved.filter(|image| Some(file_name(image)) == domu) {
            let what = msg!(
                "xendomains restores it from {}, older than its disks",
                image
            );
            let set_aside = format!("mv -i {} /root/", quoted(image));
            notes.push(note_with_fix(what, &set_aside));
        }
        notes
    }

    /// A note for each resource with which Pacemaker runs the domU.
    fn notes_on_pacemaker(&self, file: &str, domu: Option<&str>) -> Vec<Note> {
        let mut notes = Vec::new();
        for resource in &self.resources {
            let (id, agent) = (&resource.id, &resource.agent);
            let mut words = resource.domu_identifiers.iter();
            if words.any(|word| refers_to_domu(word, file, domu)) {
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
}

/// Whether another service means this domU by `word`. It may know the domU by its name, or by that
/// of its config `file`, with or without an extension.
fn refers_to_domu(word: &str, file: &str, domu: Option<&str>) -> bool {
    word == file || stem(word) == stem(file) || Some(stem(word)) == domu || Some(word) == domu
}

/// The notes on libvirt-guests and on DRBD's service, which concern all domUs at boot.
fn notes_on_boot(system: &dyn Look) -> Vec<Note> {
    let mut notes = Vec::new();
    if starts_at_boot(system, &["libvirt-guests"]) == Some(true) {
        let what = msg!("libvirt-guests starts domUs without checking DRBD");
        // The advice has no `--now`, which would stop the domUs.
        notes.push(note_with_fix(what, "systemctl disable libvirt-guests"));
    }
    if is_drbd_left_down(system) {
        let what = msg!("DRBD is not started at boot, so no domU on it is");
        notes.push(note_with_fix(what, "systemctl enable drbd"));
    }
    if let Some(pid) = waiting_drbdadm(system) {
        let what = msg!("DRBD is waiting for its peer, no domU starts before that");
        notes.push(note_with_fix(what, &format!("kill {pid}")));
    }
    notes
}

/// The pid of the process with which `drbd.service` waits for the peers (`scripts/drbd` of
/// drbd-utils). That can last for ever.
fn waiting_drbdadm(system: &dyn Look) -> Option<String> {
    let pids = system.list(Path::new("/proc")).unwrap_or_default();
    let mut pids = pids
        .into_iter()
        .filter(|name| name.bytes().all(|b| b.is_ascii_digit()));
    let proc_file_has = |pid: &str, file: &str, word: &str| {
        let text = system.read_text_or_empty(&format!("/proc/{pid}/{file}"));
        text.contains(word)
    };
    pids.find(|pid| {
        proc_file_has(pid, "comm", "drbdadm") && proc_file_has(pid, "cmdline", "wait-con-int")
    })
}

fn note_with_fix(what: Message, command: &str) -> Note {
    Note::new(what, Some(Advice::Fix(command.to_string())))
}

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
        for (file, domu, expected) in [
            ("web.cfg", "web", "as vm-web (ocf:heartbeat:Xen)"),
            // By the domU's name, by nothing but its id, and by its template.
            ("10-web", "web", "--resource vm-web --meta"),
            ("m", "mail", "as mail (ocf:heartbeat:Xen)"),
            ("n", "news", "as vm-news (ocf:heartbeat:VirtualDomain)"),
        ] {
            let found = notes(file, domu);
            assert!(found.contains(expected), "{file}: {found}");
        }
        assert_eq!(notes("db", "db"), "[]", "it is not managed");
        assert_eq!(notes("other.cfg", "other"), "[]");
    }
}
