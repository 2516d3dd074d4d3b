//! One guest, as a survey shows it: which hosts know it, which config counts, and which disks it
//! has.
//!
//! * Its *runner* is the host that has its domain.
//! * Its *keeper* is the host whose config counts. That is usually its home.
//! * A *copy* is a config that a standby has got with a list of domUs. The other configs are the
//!   operator's own files.
//!
//! A verb begins with [`SurveyedGuest::to_change`], which checks, in this order, that the guest
//! exists, that no silent host could be running it, that no other guest has its name, and that it
//! is not being migrated or started.

use super::file_change::FileChange;
use super::refusal::{refusal, unreachable, unseen_hosts};
use super::survey::{Survey, busy_domu, prefer};
use crate::core::config::plain_text::FileText;
use crate::core::drbd::layout::ResourceLayout;
use crate::core::lifecycle::events::replica_move::{DomuHost, DomuRecords, RecordedConfig};
use crate::core::protocol::decode_hex;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{CommandResult, Exit, Failure};
use crate::core::report::names::{DomuName, HostName, unique};
use crate::core::report::similar::did_you_mean;
use crate::msg;

/// A domU, as the hosts that have answered know it.
pub(crate) struct SurveyedGuest<'a> {
    pub name: &'a DomuName,
    /// The hosts that have a domain, a file or a record of the domU.
    pub hosts: Vec<DomuHost<'a>>,
    pub survey: &'a Survey,
}

impl<'a> SurveyedGuest<'a> {
    /// The domU without any check. Its `hosts` are empty if there is no such domU.
    pub(crate) fn of(name: &'a DomuName, survey: &'a Survey) -> SurveyedGuest<'a> {
        let all = survey.views_of(name);
        SurveyedGuest {
            name,
            hosts: all.filter(|it| is_known_by(it.records)).collect(),
            survey,
        }
    }

    /// The domU, if it passes the checks that the top of this file lists.
    pub(crate) fn to_change(
        name: &'a DomuName,
        survey: &'a Survey,
    ) -> CommandResult<SurveyedGuest<'a>> {
        let guest = SurveyedGuest::of(name, survey);
        if guest.hosts.is_empty() {
            return Err(unknown_guest(name, survey));
        }
        for host in guest.possible_runners() {
            survey.check_answers_or_is_dead(host).map_err(unreachable)?;
        }
        guest.check_is_one_and_at_rest().map_err(refusal)?;
        Ok(guest)
    }

    /// Refuses a name that two different domUs have, and a domU that is being migrated or started.
    pub(crate) fn check_is_one_and_at_rest(&self) -> Result<(), Note> {
        self.check_has_no_namesake()?;
        let mut hosts = self.survey.hosts.iter();
        let Some(host) = hosts.find(|it| it.busy_domus.contains(self.name)) else {
            return Ok(());
        };
        let recover = OwnCommand::Recover(self.name).as_fix_if(msg!("it was interrupted"));
        Err(Note::new(busy_domu(self.name, &host.host), [recover]))
    }

    /// The hosts that could be running the domU: those of its disks, shared ones too. If neither
    /// its disks nor its runner are known, they are the hosts that its migration states name.
    fn possible_runners(&self) -> Vec<&'a HostName> {
        let mut disks = self.disks();
        let mut gone_to = Vec::new();
        for host in &self.hosts {
            gone_to.extend(host.records.state_entry.iter().map(|it| &it.host));
            if let Some(there) = self.survey.find(host.name) {
                let shared = there
                    .configs_of(self.name)
                    .flat_map(|it| &it.shared_resources);
                disks.extend(shared.filter_map(|name| there.own_layout(name)));
            }
        }
        let sites = disks.into_iter().flat_map(|disk| &disk.sites);
        let of_disks = unique(sites.map(|site| &site.host));
        if of_disks.is_empty() && self.runner().is_none() {
            gone_to
        } else {
            of_disks
        }
    }

    /// Refuses if a host has another domU of the same name, which shows in a config with other
    /// disks than the keeper's.
    fn check_has_no_namesake(&self) -> Result<(), Note> {
        let Some((keeper, kept)) = self.keeper() else {
            return Ok(());
        };
        for host in &self.hosts {
            // A copy may lag behind its original, so other disks in it prove nothing unless a
            // domain runs there.
            let config = host.records.config.as_ref();
            let Some(config) = config.filter(|it| !it.is_copy() || host.records.has_domain) else {
                continue;
            };
            let is_elsewhere = |name| self.survey.are_namesakes(name, host.name, keeper.name);
            let has_other_disks =
                config.targets != kept.targets && !config.shares_a_disk_with(kept);
            if has_other_disks
                || (!config.resources.is_empty() && config.resources.iter().all(is_elsewhere))
            {
                let what = msg!(
                    "{} and {} have different domUs called {}.",
                    keeper.name,
                    host.name,
                    self.name
                );
                return Err(Note::new(what, [OwnCommand::Where(self.name).as_see()]));
            }
        }
        Ok(())
    }

    pub(crate) fn runner(&self) -> Option<&'a HostName> {
        let runner = self.hosts.iter().find(|it| it.records.has_domain)?;
        Some(runner.name)
    }

    /// The host whose config counts, and that config. The operator's own file goes before a copy.
    /// Among equals, the home is preferred, then the runner, and then a host that starts the domU
    /// at boot.
    pub(crate) fn keeper(&self) -> Option<(DomuHost<'a>, &'a RecordedConfig)> {
        let with_config = |host: &DomuHost<'a>| Some((*host, host.records.config.as_ref()?));
        let mut configs = Vec::from_iter(self.hosts.iter().filter_map(with_config));
        prefer(&mut configs, |(_, config)| !config.is_copy());
        prefer(&mut configs, |(host, _)| host.is_home());
        prefer(&mut configs, |(host, _)| host.records.has_domain);
        prefer(&mut configs, |(host, _)| host.records.starts_at_boot);
        configs.first().copied()
    }

    /// The keeper and its config, if an edit there would last. A copy is refused, because the next
    /// list would replace it. Unless the keeper is the regular home, all hosts with a replica have
    /// to answer, because a home that returns goes on with its own config.
    pub(crate) fn editable_config(&self) -> CommandResult<(&'a HostName, &'a RecordedConfig)> {
        let own = self.keeper().filter(|(_, it)| !it.is_copy());
        if !own.is_some_and(|(host, _)| host.is_home() && host.records.takeover.is_none()) {
            for site in self.disks().iter().flat_map(|it| it.sites_with_disks()) {
                self.survey.host(&site.host).map_err(unreachable)?;
            }
        }
        if let Some((host, config)) = own {
            return Ok((host.name, config));
        }
        let what = msg!("No host has a config of {} that is not a copy.", self.name);
        Err(refusal(Note::new(
            what,
            [OwnCommand::Where(self.name).as_see()],
        )))
    }

    /// The DRBD resources in the keeper's config. A host that has given up a resource no longer
    /// resolves it, so the targets of the config count too, and so does what the other hosts make
    /// of the same targets.
    pub(crate) fn disks(&self) -> Vec<&'a ResourceLayout> {
        let Some((keeper, kept)) = self.keeper() else {
            return Vec::new();
        };
        let mut names = Vec::from_iter(kept.targets.iter().map(String::as_str));
        for config in self.hosts.iter().flat_map(|it| &it.records.config) {
            if config.targets == kept.targets {
                names.extend(config.resources.iter().map(|it| it.as_str()));
            }
        }
        let mut disks = self.survey.disks();
        disks.retain(|disk| disk.has_host(keeper.name) && names.contains(&disk.name.as_str()));
        disks
    }

    /// The hosts that have a replica of each of its disks. The keeper comes first.
    pub(crate) fn replica_hosts(&self) -> Vec<HostName> {
        let disks = self.disks();
        let mut hosts = Vec::from_iter(self.keeper().map(|(host, _)| host.name.clone()));
        for site in disks.iter().flat_map(|disk| disk.sites_with_disks()) {
            let has_replica =
                |disk: &&ResourceLayout| disk.site(&site.host).is_some_and(|it| it.has_disks());
            if disks.iter().all(has_replica) {
                let answering = self.survey.find(&site.host);
                hosts.push(answering.map_or(&site.host, |it| &it.host).clone());
            }
        }
        unique(hosts)
    }

    /// The changes that give it this config, unless a tool would undo them. There is one for each
    /// host on which the operator has a file with the keeper's text.
    pub(crate) fn config_changes(
        &self,
        after: &FileText,
    ) -> CommandResult<Vec<(HostName, FileChange)>> {
        let (keeper, kept) = self.editable_config()?;
        if let Some(comment) = text_of(kept).mark_of_tool() {
            let why = msg!("this comment says that a tool writes it ({})", comment);
            let what = msg!("{} on {} is not edited: {}.", kept.path, keeper, why);
            return Err(refusal(what.into()));
        }
        let mut changes = Vec::new();
        for (host, config) in self.own_configs().filter(|(_, it)| it.text == kept.text) {
            let change = FileChange {
                path: config.path.clone(),
                before: text_of(config),
                after: after.clone(),
            };
            changes.push((host.clone(), change));
        }
        // The keeper comes last, so that a second run still finds the others by its text.
        changes.sort_by_key(|(host, _)| host == keeper);
        Ok(changes)
    }

    /// The operator's files that have a text of their own, and so do not follow an edit.
    pub(crate) fn differing_configs(&self) -> Vec<Note> {
        let mut notes = Vec::new();
        for (host, own) in self.own_configs() {
            if let Some((keeper, kept)) = self.keeper()
                && own.text != kept.text
            {
                let what = msg!(
                    "{} differs from the config on {}",
                    format!("{host}:{}", own.path),
                    keeper.name
                );
                let replace =
                    OwnCommand::ReplaceConfig(self.name).as_fix_if(msg!("that one is right"));
                notes.push(Note::new(what, [replace.on(host)]));
            }
        }
        notes
    }

    /// The configs that are no copies, each with its host.
    fn own_configs(&self) -> impl Iterator<Item = (&'a HostName, &'a RecordedConfig)> {
        let hosts = self.hosts.iter();
        let configs = hosts.filter_map(|host| Some((host.name, host.records.config.as_ref()?)));
        configs.filter(|(_, config)| !config.is_copy())
    }
}

/// The file of a config, which the survey has in hex.
pub(crate) fn text_of(config: &RecordedConfig) -> FileText {
    FileText::of_bytes(&decode_hex(&config.text).unwrap_or_default())
}

pub(crate) fn is_marked_off(records: &DomuRecords) -> bool {
    records.mark.as_ref().is_some_and(|it| it.off)
}

/// Whether a host has anything of the domU. A stop mark alone does not count, because it outlasts a
/// removal while a host of the domU is dead.
fn is_known_by(records: &DomuRecords) -> bool {
    records.has_domain
        || records.config.is_some()
        || records.entry.is_some()
        || records.state_entry.is_some()
        || records.takeover.is_some()
        || records.in_lists.values().any(|it| !it.is_removed)
}

/// The failure for a name that no host knows. A host that has not answered may have the domU, so
/// that is reported first.
fn unknown_guest(name: &DomuName, survey: &Survey) -> Failure {
    if let Some(Err(why)) = unseen_hosts(survey).first().map(|host| survey.host(host)) {
        return unreachable(why);
    }
    let configs = survey.hosts.iter().flat_map(|host| &host.configs);
    let known = unique(configs.map(|config| &config.domu));
    let advice = did_you_mean(name.as_str(), &known).unwrap_or(OwnCommand::StatusOfFleet.as_see());
    Failure::of_note(
        Exit::Usage,
        Note::new(msg!("No host has a domU {}.", name), [advice]),
    )
}
