//! What `disk move` changes in the files of a domU, on the staying, the new and the former host.
//!
//! Each function returns the writes that the hosts' records still lack, and what shows the need for
//! them is removed last. So an interrupted move finds the rest by looking again.

use super::PlacementWrite;
use crate::core::domu_config::settings::Settings;
use crate::core::domu_config::{BOOT_FOLDER, CONFIG_COPIES_FOLDER};
use crate::core::placement::is_own_entry;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::stored::domu_list::{ListedDomu, ListedEntry};
use crate::core::stored::domu_record::{self, StopMark, Takeover};
use crate::core::stored::state_file::StateEntry;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// All that one host has of a domU.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct DomuRecords {
    pub has_domain: bool,
    /// Those of that domain, which an edit of the config does not change.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub running_bridges: Vec<String>,
    /// It may be a copy of the home's.
    pub entry: Option<ListedEntry>,
    pub state_entry: Option<StateEntry>,
    pub takeover: Option<Takeover>,
    pub mark: Option<StopMark>,
    pub config: Option<RecordedConfig>,
    pub starts_at_boot: bool,
    /// The name that gives its place in the order of the boot.
    pub config_file_name: String,
    pub is_in_own_list: bool,
    /// What its list would say now.
    pub listed: Option<ListedDomu>,
    /// By the sender. Records that are marked as removed are here too.
    pub in_lists: BTreeMap<HostName, ListedDomu>,
    /// The other hosts that were last seen with it.
    pub remembered_on: Vec<HostName>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct RecordedConfig {
    pub path: String,
    /// In hex, so that it can have any bytes. It may have passwords.
    pub text: String,
    /// The operator's files that define the domU, which is not the copy from a peer.
    pub own_files: Vec<String>,
    pub resources: Vec<ResourceName>,
    pub settings: Option<Settings>,
    /// Its disks as they are written, which tells of a resource that drbd.conf no longer has.
    pub targets: Vec<String>,
    /// A writable disk whose data no other host has.
    pub local_disk: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum MoveWrite {
    Placement(PlacementWrite),
    /// `None` removes the entry from the table.
    Entry(Option<ListedEntry>),
    /// Create the config of the home, in place of the host's file at `replaces`.
    Config {
        path: String,
        text: String,
        replaces: Option<String>,
    },
    /// Save the config of this host as a copy.
    Copy(HostName, String),
    /// Put this record into the list of this host.
    Listed(HostName, Box<ListedDomu>),
    /// Remove this config of the operator, and keep a copy.
    SetAside(String),
    /// Take the domU out of the own list, and out of the decisions since boot.
    StopKeeping,
    /// Remove the domU from the record and from all lists, and the copy of its config.
    Forget,
    /// Forget that this former host has had the domU, so that its death starts nothing.
    ForgetHost(HostName),
}

pub(crate) type MoveWrites = Vec<(HostName, MoveWrite)>;

#[derive(Debug, Clone, Copy)]
pub(crate) struct DomuHost<'a> {
    pub name: &'a HostName,
    pub records: &'a DomuRecords,
}

/// The replica of a domU's disk leaves a host.
pub(crate) struct ReplicaMove<'a> {
    pub domu: &'a DomuName,
    pub from: &'a HostName,
    /// `None` if it is dead.
    pub former: Option<DomuHost<'a>>,
    pub staying: Vec<DomuHost<'a>>,
    pub new: Option<DomuHost<'a>>,
    /// The former host was dead when the replica moved, so its files may be of any age.
    pub is_cleanup: bool,
    /// The staying hosts have turned away from it, so its copy starts nothing.
    pub is_given_up: bool,
}

impl RecordedConfig {
    pub(crate) fn is_copy(&self) -> bool {
        self.path.starts_with(CONFIG_COPIES_FOLDER)
    }

    /// Whether both are configs of the same guest, and not only of the same name.
    pub(crate) fn shares_a_disk_with(&self, other: &RecordedConfig) -> bool {
        if self.resources.is_empty() {
            return self.targets.iter().any(|it| other.targets.contains(it));
        }
        self.resources.iter().any(|it| other.resources.contains(it))
    }
}

impl DomuRecords {
    fn has_config_in_boot_folder(&self) -> bool {
        let config = self.config.as_ref();
        config.is_some_and(|it| it.path.starts_with(BOOT_FOLDER))
    }
}

impl<'a> DomuHost<'a> {
    pub(crate) fn own_entry(&self) -> Option<&'a ListedEntry> {
        let entry = self.records.entry.as_ref();
        entry.filter(|it| is_own_entry(self.name, &it.hosts))
    }

    fn home_by_state_entry(&self) -> Option<&'a HostName> {
        Some(self.records.state_entry.as_ref()?.home_for(self.name))
    }

    pub(crate) fn has_visitor_from(&self, home: &HostName) -> bool {
        self.name != home && self.home_by_state_entry() == Some(home)
    }

    pub(crate) fn is_home(&self) -> bool {
        match self.home_by_state_entry() {
            Some(home) => home == self.name,
            None => self.own_entry().is_some(),
        }
    }

    /// What this host lacks to take the domU over from the `others`, which have the disk.
    pub(crate) fn writes_for_new_replica(
        &self,
        resource: &ResourceName,
        mut others: Vec<DomuHost<'_>>,
    ) -> MoveWrites {
        let is_on_disk = |config: &RecordedConfig| config.resources.contains(resource);
        others.retain(|it| it.records.config.as_ref().is_none_or(is_on_disk));
        others.sort_by_key(|it| (!it.is_home(), !it.records.has_domain));
        let mut configs = others
            .iter()
            .filter_map(|it| Some((it.name, it.records.config.as_ref()?)));
        let mut writes = Vec::new();
        match (&self.records.config, configs.next()) {
            (Some(own), Some((_, config))) if own.shares_a_disk_with(config) => {}
            // It has another guest of that name.
            (Some(_), _) => return Vec::new(),
            (None, Some((host, config))) if !self.is_home() => {
                writes.push(MoveWrite::Copy(host.clone(), config.text.clone()))
            }
            (None, _) => {}
        }
        for host in &others {
            let known = self.records.in_lists.get(host.name);
            if let Some(listed) = &host.records.listed
                && known.is_none_or(|it| it.is_removed)
            {
                // Without a version here, the first list that a key brings renews the config.
                // Only a key lets a new machine get its entries back, so it is not told of them yet.
                let record = ListedDomu {
                    config: None,
                    home: listed.home.clone().filter(|it| it != self.name),
                    ..listed.clone()
                };
                writes.push(MoveWrite::Listed(host.name.clone(), Box::new(record)));
            }
        }
        let newest = domu_record::newest(others.iter().filter_map(|it| it.records.mark.as_ref()));
        writes.extend(newest.and_then(|it| self.mark_write(it)));
        self.all(writes)
    }

    fn mark_write(&self, mark: &StopMark) -> Option<MoveWrite> {
        let is_news = mark.replaces(self.records.mark.as_ref());
        is_news.then(|| MoveWrite::Placement(PlacementWrite::Mark(mark.clone())))
    }

    fn all(&self, writes: impl IntoIterator<Item = MoveWrite>) -> MoveWrites {
        let for_this_host = |write| (self.name.clone(), write);
        writes.into_iter().map(for_this_host).collect()
    }
}

impl<'a> ReplicaMove<'a> {
    /// The host that becomes the home, because the former host has been that.
    pub(crate) fn new_home(&self) -> Option<DomuHost<'a>> {
        let find = |is_it: fn(&DomuHost<'a>) -> bool| self.staying.iter().copied().find(is_it);
        let runner = find(|it| it.records.has_domain);
        let first = self.staying.first().copied();
        if self.staying.iter().any(|it| self.stands_in_for_former(it)) {
            return runner
                .or(find(|it| it.records.takeover.is_some()))
                .or(find(|it| it.own_entry().is_some()))
                .or(first);
        }
        match find(DomuHost::is_home) {
            _ if !self.is_claimed_by_former() => None,
            Some(_) if self.is_cleanup => None,
            home => home.or(runner).or(first),
        }
    }

    fn stands_in_for_former(&self, host: &DomuHost<'_>) -> bool {
        let is_former = |home: &HostName| home == self.from;
        let takeover = host.records.takeover.as_ref();
        host.has_visitor_from(self.from)
            || takeover.is_some_and(|it| it.home.as_ref().is_none_or(is_former))
    }

    /// A standby may have the same files as the home, so this counts less than another home's word.
    fn is_claimed_by_former(&self) -> bool {
        let Some(former) = self.former else {
            return self.listed_by_former().is_some_and(|it| !it.is_visitor);
        };
        let is_booted_elsewhere = |it: &DomuHost<'_>| it.is_home() || it.records.starts_at_boot;
        former.is_home()
            || (former.records.starts_at_boot && !self.staying.iter().any(is_booted_elsewhere))
    }

    fn listed_by_former(&self) -> Option<&'a ListedDomu> {
        let hosts = self.staying.iter();
        let mut listed = hosts.filter_map(|it| it.records.in_lists.get(self.from));
        listed.find(|it| !it.is_removed)
    }

    /// The former host, if its own files say what it has been as the home.
    fn former_home(&self) -> Option<&'a DomuRecords> {
        let former = self.former.filter(|_| !self.is_cleanup)?.records;
        (former.takeover.is_none() && former.config.is_some()).then_some(former)
    }

    /// The writes before the replica leaves. After them the former host is only a standby, and the
    /// home needs none of its records. The error says why the home cannot follow.
    pub(crate) fn writes_before(&self) -> Result<MoveWrites, Note> {
        let mut writes = self.missed_marks();
        let Some(home) = self.new_home() else {
            writes.extend(self.inherited_start_at_boot());
            writes.extend(self.writes_for_replaced_home());
            return Ok(writes);
        };
        if self.former.is_some_and(|it| it.records.has_domain) {
            return Err(msg!("it is running on {}", self.from).into());
        }
        writes.extend(home.all(self.config_for(home)?));
        if home.own_entry().is_none() {
            writes.extend(home.all([MoveWrite::Entry(Some(self.entry_for(home)))]));
        }
        if let Some(former) = self.former {
            writes.extend(former.all(writes_to_stop_keeping(former.records)));
        }
        for host in self.staying.iter().filter(|it| it.name != home.name) {
            writes.extend(host.all(writes_to_end_stay(host.records)));
        }
        writes.extend(home.all(writes_to_end_stay(home.records)));
        writes.extend(self.writes_to_forget_former());
        Ok(writes)
    }

    /// A host that was dead when the domU got another home still takes itself for that. This does
    /// not wait for its last disk, because without this one its config is no longer understood.
    fn writes_for_replaced_home(&self) -> MoveWrites {
        match self.former {
            Some(former)
                if self.is_given_up
                    && self.is_claimed_by_former()
                    && !former.records.has_domain =>
            {
                former.all(writes_to_stop_keeping(former.records))
            }
            _ => Vec::new(),
        }
    }

    /// Whether the new home has its entry already, so that the other writes have to follow.
    pub(crate) fn is_home_changing(&self) -> bool {
        self.former.is_some() && self.new_home().is_some_and(|it| it.own_entry().is_some())
    }

    /// The disks of the domU, as the former host last had them.
    pub(crate) fn disks_on_former(&self) -> Vec<&'a ResourceName> {
        let resources = match self.former {
            Some(former) => former.records.config.as_ref().map(|it| &it.resources),
            None => self.listed_by_former().map(|it| &it.resources),
        };
        resources.into_iter().flatten().collect()
    }

    /// The writes when the former host has no disk of the domU left.
    pub(crate) fn writes_after_last_disk(&self) -> MoveWrites {
        let mut writes = Vec::new();
        if let Some(former) = self.former {
            let records = former.records;
            writes.extend(former.all(writes_to_stop_keeping(records)));
            if records.config.as_ref().is_some_and(RecordedConfig::is_copy)
                || records.mark.is_some()
                || !records.in_lists.is_empty()
            {
                writes.extend(former.all([MoveWrite::Forget]));
            }
        }
        writes.extend(self.writes_to_forget_former());
        writes
    }

    fn missed_marks(&self) -> MoveWrites {
        let former = self.former.filter(|_| !self.is_cleanup);
        let known = self.staying.iter().chain(&former);
        let marks = known.filter_map(|it| it.records.mark.as_ref());
        let listed = self.listed_by_former().and_then(|it| it.mark.as_ref());
        let Some(newest) = domu_record::newest(marks.chain(listed)) else {
            return Vec::new();
        };
        let hosts = self.staying.iter();
        hosts.flat_map(|it| it.all(it.mark_write(newest))).collect()
    }

    /// A home may start the domU at boot only because the list of the former host says so.
    fn inherited_start_at_boot(&self) -> MoveWrites {
        let mut writes = Vec::new();
        for home in self.staying.iter().filter(|it| it.is_home()) {
            let records = home.records;
            if let Some(config) = &records.config
                && records.starts_at_boot
                && records.takeover.is_none()
                && records.in_lists.contains_key(self.from)
            {
                writes.extend(home.all(self.config_write(records, config, records)));
            }
        }
        writes
    }

    fn config_for(&self, home: DomuHost<'a>) -> Result<Option<MoveWrite>, Note> {
        let of_former = self.former_home().and_then(|it| it.config.as_ref());
        let own = home.records.config.as_ref();
        let mut others = self.staying.iter().flat_map(|it| &it.records.config);
        let operators = own.filter(|it| !it.is_copy());
        let Some(config) = operators.or(of_former).or(own).or(others.next()) else {
            return Err(msg!("{} has no config for it", home.name).into());
        };
        let mut needed = of_former.iter().flat_map(|it| &it.resources);
        if let Some(name) = needed.find(|name| !config.resources.contains(name)) {
            return Err(msg!("its config on {} lacks DRBD {}", home.name, name).into());
        }

        if let Some(disk) = of_former.and_then(|it| it.local_disk.as_ref())
            && !home.records.has_domain
        {
            let what = msg!("its disk {} is only on {}", disk, self.from);
            let advice = msg!(
                "Copy it to {}, and add --ignore disks to the entry of {}.",
                home.name,
                self.domu
            );
            return Err(Note::new(what, [Advice::Do(advice)]));
        }
        if !home.is_home() && of_former.is_some_and(|it| it.settings != config.settings) {
            let what = msg!(
                "{} differs from the config on {}",
                format!("{}:{}", home.name, config.path),
                self.from
            );
            let replace = OwnCommand::ReplaceConfig(self.domu).as_fix_if(msg!("that one is right"));
            return Err(Note::new(what, [replace.on(home.name)]));
        }

        let listed = self.listed_by_former().map(|it| DomuRecords {
            starts_at_boot: it.starts_at_boot,
            config_file_name: it.config_file_name.clone(),
            ..DomuRecords::default()
        });
        let boot = self.former_home().or(listed.as_ref());
        Ok(self.config_write(home.records, config, boot.unwrap_or(home.records)))
    }

    /// The write after which `home` has a config of its own, which starts at boot like `boot`.
    fn config_write(
        &self,
        home: &DomuRecords,
        config: &RecordedConfig,
        boot: &DomuRecords,
    ) -> Option<MoveWrite> {
        let own = home.config.as_ref().filter(|it| !it.is_copy());
        if home.has_config_in_boot_folder() || (own.is_some() && !boot.starts_at_boot) {
            return None;
        }
        let listed = ListedDomu {
            starts_at_boot: boot.starts_at_boot,
            config_file_name: boot.config_file_name.clone(),
            ..ListedDomu::default()
        };
        Some(MoveWrite::Config {
            path: listed.config_path_at_home(self.domu),
            text: config.text.clone(),
            replaces: own.map(|it| it.path.clone()),
        })
    }

    /// It names the former host as long as that has the disks, like the entry of any other home.
    fn entry_for(&self, home: DomuHost<'_>) -> ListedEntry {
        let earlier = self.former.and_then(|it| it.own_entry());
        let earlier = earlier.or(self.listed_by_former().and_then(|it| it.entry.as_ref()));
        let mut hosts = Vec::from_iter(self.staying.iter().map(|it| it.name.clone()));
        hosts.retain(|host| host != home.name);
        if !self.is_cleanup || hosts.is_empty() {
            hosts.push(self.from.clone());
        }
        ListedEntry {
            hosts,
            options: earlier.map_or(Vec::new(), |it| it.options.clone()),
        }
    }

    fn writes_to_forget_former(&self) -> MoveWrites {
        let remembers = |it: &&DomuHost<'_>| {
            it.records.in_lists.contains_key(self.from)
                || it.records.remembered_on.contains(self.from)
        };
        let hosts = self.staying.iter().chain(&self.new).filter(remembers);
        hosts
            .flat_map(|it| it.all([MoveWrite::ForgetHost(self.from.clone())]))
            .collect()
    }
}

/// Ends a visit and a takeover.
fn writes_to_end_stay(records: &DomuRecords) -> Vec<MoveWrite> {
    let visit = records.state_entry.clone().map(PlacementWrite::EndVisit);
    let takeover = records.takeover.as_ref();
    let takeover = takeover.map(|_| PlacementWrite::EndTakeover);
    let writes = visit.into_iter().chain(takeover);
    writes.map(MoveWrite::Placement).collect()
}

/// Removes all that would make the host a home, or have it start the domU.
pub(crate) fn writes_to_stop_keeping(records: &DomuRecords) -> Vec<MoveWrite> {
    let files = records.config.iter().flat_map(|it| it.own_files.clone());
    let mut writes = Vec::from_iter(files.map(MoveWrite::SetAside));
    writes.extend(writes_to_end_stay(records));
    if records.entry.is_some() {
        writes.push(MoveWrite::Entry(None));
    }
    if records.is_in_own_list || !writes.is_empty() {
        writes.push(MoveWrite::StopKeeping);
    }
    writes
}
