//! The checks of the target before a migration: it is the right host, has no domain of the domU,
//! and has the same config.
//!
//! `here` is the source's view of the domU, and `there` the target's. [`Checks`] holds the
//! planned migration and collects the objections. A check that fails adds one, which is a reason to
//! refuse the migration, with advice. The later checks still run.

use crate::core::config::migrate_tab;
use crate::core::lifecycle::configs;
use crate::core::migration::Transfer;
use crate::core::migration::precheck::{
    Checks, fix_that_and_retry, no_config_objection, recover_if_it_does_not_arrive, try_later,
};
use crate::core::placement::HostRecords;
use crate::core::report::advice::Advice;
use crate::core::report::check::Check;
use crate::core::report::command::OwnCommand;
use crate::core::report::xen::Toolstack;
use crate::core::storage::Promoter;
use crate::core::stored::state_file::MigrationState;
use crate::core::view::{ConfigView, DomainNameKind, DomuView};
use crate::msg;

impl Checks<'_> {
    /// Runs the checks of this file, except [`Self::check_config_differences`]. That one is called
    /// separately, because a cold move skips it if a config is wrong in itself.
    pub(super) fn check_target(&mut self, there: &DomuView) {
        self.check_disk_promoters(there);
        self.check_target_host(there);
        self.check_listed_home(there);
        self.check_domains_on_target(there);
        self.check_no_other_command_on_target(there);
        self.check_guest_fits_target(there);
        self.check_configs(there);
    }

    /// Checks that something will promote each disk on the target: `migrate2` for a `phy:` disk,
    /// and the hotplug script `block-drbd` for a `drbd:` disk.
    fn check_disk_promoters(&mut self, there: &DomuView) {
        let here = self.here;

        // Xen does not promote a `phy:` disk, so `migrate2` has to. But with the operator's own
        // transport (option `-s`), `migrate2` does not run.
        if let Some(disk) = here.disk_needing_migrate2()
            && self.migration.has_custom_transport
        {
            let vdev = &disk.vdev;
            let what = msg!("disk {} is phy:, which option -s does not support", vdev);
            let remove = msg!("Remove -s from its entry in {}.", migrate_tab::PATH);
            self.add_objection(Check::Drbd, what, Advice::Do(remove));
        }
        // Disks with `drbd:` need the hotplug script on both hosts. On the source it demotes the
        // disk when the domU has gone.
        if let Some(disk) = here
            .disks
            .iter()
            .find(|it| it.promoter == Promoter::HotplugScript)
            && let Some(end) = [here, there].into_iter().find(|end| end.no_block_drbd)
        {
            let (vdev, host) = (&disk.vdev, &end.host);
            let what = msg!("block-drbd for disk {} is missing on {}", vdev, host);
            let advice = Advice::Do(msg!(
                "Install the xen-drbd package there, or name the disk phy:/dev/drbd..."
            ));
            self.add_objection(Check::Config, what, advice);
        }
    }

    /// Checks that the target is still the home, if only its list sends the domU there. That list
    /// may be from before the domU got another home.
    fn check_listed_home(&mut self, there: &DomuView) {
        let goes_by_list = !self.migration.is_reverse
            && self.here.takeover().is_none()
            && self.here.listed_homes.contains(&there.host);
        if goes_by_list && !HostRecords::of(there).is_home() {
            let what = msg!("{} is no longer the home of {}", there.host, there.domu);
            let advice = OwnCommand::Rebalance.as_fix_if(msg!("it should go home"));
            self.add_objection(Check::Host, what, advice);
        }
    }

    /// Checks the target itself: it is the right host, fits this one, and accepts domUs.
    fn check_target_host(&mut self, there: &DomuView) {
        let (here, to) = (self.here, &self.migration.to);
        // The name in the table may lead to another machine than is meant, or to this one. An
        // address cannot be compared with the target's names.
        let is_other_machine = there.host != *to && !to.is_address() && there.fqdn != to.as_str();
        if is_other_machine || there.host == here.host {
            let getent = Advice::See(format!("getent hosts {to}")).on(&here.host);
            self.add_objection(Check::Host, msg!("{} leads to {}", to, there.host), getent);
        }
        // Only a source without a migration key is asked whether it can log in as root instead.
        // With option `-s` it needs neither.
        let root_ssh = here.details().and_then(|details| details.root_ssh);
        if root_ssh == Some(false) && !self.migration.has_custom_transport {
            let what = msg!(
                "{} has neither a migration key nor root's ssh to {}",
                here.host,
                to
            );
            let setup = here.key_advice(to).on(&here.host);
            self.add_objection(Check::Host, what, setup);
        }
        let evacuated = OwnCommand::ReverseEvacuated.to_string();
        let stay_up = Advice::If(msg!("{} stays up", there.host), evacuated).on(&there.host);
        if there.shutting_down {
            let what = msg!("{} is shutting down", there.host);
            self.add_objection(Check::Host, what, stay_up);
        } else if there.was_just_emptied && self.migration.is_typed_migrate_all {
            // Only a typed `migrate ALL` is refused, which does no harm. For an evacuation at
            // shutdown, such a target is better than none.
            let what = msg!("{} has just been emptied, and may reboot", there.host);
            self.add_objection(Check::Host, what, stay_up);
        }
        if let Some(mark) = &there.maintenance {
            let end = OwnCommand::EndMaintenance.to_string();
            let advice = Advice::If(msg!("it is over"), end).on(&there.host);
            self.add_objection(Check::Host, msg!("{} is {}", there.host, mark), advice);
        }
        if there.toolstack != here.toolstack {
            let (on_target, on_source) = (there.toolstack, here.toolstack);
            let what = msg!("{} uses {}, this host {}", to, on_target, on_source);
            let advice = Advice::Do(msg!("Use the same toolstack on both hosts."));
            self.add_objection(Check::Toolstack, what, advice);
        }
        for what in &there.read_errors {
            let what = msg!("{}: {}", there.host, what);
            self.add_objection(Check::Host, what, fix_that_and_retry());
        }
    }

    /// Checks that the target has no domain with the domU's name.
    fn check_domains_on_target(&mut self, there: &DomuView) {
        let (here, domu, to) = (self.here, &self.here.domu, &there.host);
        // Both hosts have a domain under the domU's own name, and these use the same disks.
        let exists_twice = here.exists_twice_with(there);
        for domain in &there.domains {
            // A plain name has no suffix of a migration, such as `--incoming`.
            let has_plain_name = domain.name_kind == DomainNameKind::Plain;
            let runs_twice = exists_twice
                && has_plain_name
                && here.running_domain().is_some()
                && there.running_domain().is_some();
            if runs_twice {
                let what = msg!("{} is RUNNING TWICE, on {} and {}", domu, here.host, to);
                let advice = Advice::Do(msg!(
                    "First pause it on both hosts ({}), then: {}",
                    format!("{} pause {domu}", here.toolstack),
                    OwnCommand::Recover(domu).to_string()
                ));
                self.add_objection(Check::Name, what, advice);
                continue;
            }
            let state = domain.domain.state.to_message();
            let what = msg!(
                "{} has a domU {} already ({})",
                to,
                domain.domain.name,
                state
            );
            let advice = if has_plain_name && !exists_twice {
                // It is taken for another domU that only has the same name.
                Advice::Do(msg!("Rename or stop the one that is not wanted."))
            } else {
                // A migration has left it, or it is a second domain of this domU.
                Advice::recover(domu)
            };
            self.add_objection(Check::Name, what, advice);
        }
    }

    /// Checks that no other command works on the domU on the target, or was interrupted there.
    fn check_no_other_command_on_target(&mut self, there: &DomuView) {
        let (here, domu, to) = (self.here, &self.here.domu, &there.host);
        if there.receive_lock_holder.is_some() {
            let what = msg!("{} is being migrated to {}", domu, to);
            self.add_objection(Check::Busy, what, recover_if_it_does_not_arrive(domu));
        }
        // If `reverse` on the target has asked for this migration, its entry and its lock there are
        // no obstacles. It holds the lock while it waits.
        if there.state_with(&here.host) == Some(MigrationState::Returning) {
            return;
        }
        if let Some(entry) = &there.state_entry
            && entry.state.is_in_flight()
        {
            let what = msg!("interrupted migration on {} ({})", to, entry.describe());
            // A migration between two other hosts has to be recovered there. This host knows
            // nothing of it.
            let advice = if entry.host == here.host {
                Advice::recover(domu)
            } else {
                Advice::recover(domu).on(to)
            };
            self.add_objection(Check::Interrupted, what, advice);
        }
        if let Some(holder) = &there.domu_lock_holder {
            let what = msg!("{} is locked on {} by {}", domu, to, holder);
            self.add_objection(Check::Busy, what, try_later());
        }
    }

    /// Checks that the configs of both hosts can be read, and that the target has one that fits.
    fn check_configs(&mut self, there: &DomuView) {
        let here = self.here;
        for end in [here, there] {
            if let Some(config) = end.config.found()
                && let Some(why) = &config.read_error
            {
                let path = &config.path;
                let what = msg!("{} on {} is not readable: {}", path, end.host, why);
                let advice = Advice::Do(msg!("Correct it on {}.", end.host));
                self.add_objection(Check::Config, what, advice);
            }
        }
        // The target is only expected to have a config if the source has a readable one.
        let Some(source_config) = here.config.found().filter(|c| c.read_error.is_none()) else {
            return;
        };
        // `migrate` may copy the config to the target. And xend needs none to receive or to reboot
        // a domU, see [`super::cautions`].
        let is_needed = !here.should_send_config_to(there) && here.toolstack != Toolstack::Xm;
        if there.config.found().is_none() && is_needed {
            let objection = no_config_objection(here, source_config, &there.host);
            self.objections.push(objection);
        }
    }

    /// Whether the target is known to be the domU's home.
    fn comes_home_to(&self, there: &DomuView) -> bool {
        if self.migration.home.as_ref() != Some(&there.host) {
            return false;
        }
        // If a takeover has recorded no home, `Migration::planned` only assumes that the target is
        // the home. So the target's own files have to confirm that.
        let takeover = self.here.takeover();
        let is_home_assumed = takeover.is_some_and(|takeover| takeover.home.is_none());
        !is_home_assumed || HostRecords::of(there).is_home()
    }

    /// Compares the configs of the two hosts. A running domU takes its configuration along, so the
    /// file on the target counts only for its next start. Apart from the harmless cases below:
    ///
    /// * If the domU comes home, the file there is authoritative. It may differ, but must have all
    ///   of the domU's disks.
    /// * On any other target, every difference is an objection.
    pub(super) fn check_config_differences(&mut self, there: &DomuView) {
        let here = self.here;
        let Some(difference) = configs::difference(here, there) else {
            return;
        };
        let comes_home = self.comes_home_to(there);
        let has_config_copy = |end: &DomuView| end.config.found().is_some_and(ConfigView::is_copy);
        let is_harmless = match self.migration.transfer {
            // A copy of the config is only for an emergency and may be old, so it may differ. The
            // exception is a domU that was started from a copy and now comes home: it may have
            // disks that its home does not know of.
            Transfer::Live => has_config_copy(there) || (has_config_copy(here) && !comes_home),
            // The target is about to get the source's config.
            Transfer::Cold => self.migration.copies_config(here, there),
        };
        if is_harmless {
            return;
        }
        let missing = configs::missing_disks(here, there);
        if !comes_home {
            let what = msg!("config of {} differs ({})", here.domu, difference);
            let advice = configs::advice_for_difference(here, there);
            self.add_objection(Check::Config, what, advice);
        } else if let Some(config) = there.config.found()
            && !missing.is_empty()
        {
            let (what, advice) = configs::describe_missing_disks(there, config, &missing);
            self.add_objection(Check::Config, what, advice);
        }
    }
}
