//! A guest's kernel panics, and the toolstack does what `on_crash` of its config says.

use crate::Lab;
use crate::model::xen::{Domain, Life};

impl Lab {
    pub(crate) fn crash_guest(&self, guest: &str) {
        for host in self.runs_on(guest) {
            let running = self.with(|f| {
                f.host(&host)
                    .domains
                    .iter()
                    .find(|d| d.guest == guest && d.executes())
                    .cloned()
            });
            let Some(domain) = running else { continue };
            let action = domain.config.on_crash.as_deref();
            self.log_crash(&host, &domain, action == Some("restart"));
            match action {
                Some("restart") => self.reboot_guest(guest),
                Some("destroy") => self.with(|f| f.remove_domain(&host, domain.id)),
                _ => self.with(|f| {
                    if let Some(domain) = f.host_mut(&host).domain_by_id(domain.id) {
                        domain.life = Life::Shutdown('c');
                    }
                }),
            }
        }
    }

    /// Writes the log of the `xl` that has received the domain, if one has.
    fn log_crash(&self, host: &str, domain: &Domain, restarts: bool) {
        let (guest, id) = (&domain.guest, domain.id);
        let then = if restarts { "Rebooting" } else { "Exiting" };
        self.with(|f| {
            let arrival = f
                .migrations
                .iter()
                .rfind(|m| m.to.as_deref() == Some(host) && m.incoming == Some(id));
            let Some(pid) = arrival.and_then(|m| m.receiver) else {
                return;
            };
            let log = format!(
                "Waiting for domain {guest}--incoming (domid {id}) to die [pid {pid}]\n\
                 Domain {id} has shut down, reason code 3 0x3\nDone. {then} now\n"
            );
            let path = format!("/var/log/xen/xl-{guest}--incoming.log");
            let _ = f.host_mut(host).files.write(&path, log.as_bytes(), 0o644);
        });
    }
}
