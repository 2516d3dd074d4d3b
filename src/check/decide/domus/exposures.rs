//! Reports an open VNC console, and a pygrub with root's rights.

use super::DomuCheck;
use crate::check::decide::Findings;
use crate::core::host_facts::exposure::Exposure;
use crate::core::report::command::OwnCommand;
use crate::msg;

impl DomuCheck<'_> {
    /// A domain keeps the settings of its start through reboots and migrations. So it is named
    /// until it has been restarted, even if its config is mended.
    pub(super) fn check_exposures(&self, findings: &mut Findings) {
        let domu = &self.checked.domu;
        let requirements = self.here.config_requirements();
        let in_config = requirements.map_or(&[][..], |it| &it.needs.exposures);
        let running = self.running_view();
        let in_domain = running.map_or(&[][..], |it| &it.needs.exposures);
        let restart = || OwnCommand::Restart(domu).as_fix_if(msg!("a restart is acceptable"));

        for exposure in [Exposure::OpenVnc, Exposure::PygrubAsRoot] {
            if in_config.contains(&exposure) {
                let harden =
                    OwnCommand::Harden(domu).as_fix_if(msg!("root can log in to its other hosts"));
                findings.warn(domu, "config", exposure.describe(), [harden]);
            } else if in_domain.contains(&exposure) && requirements.is_some() {
                let what = msg!("until it is restarted, {}", exposure.describe());
                findings.warn(domu, "config", what, [restart()]);
            }
        }
    }
}
