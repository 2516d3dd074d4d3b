//! What the files of one host say about where a domU belongs. A domU's placement is resolved from
//! the records of one host, or of all that have answered.

use crate::core::config::migrate_tab::Table;
use crate::core::domu_config::{BOOT_FOLDER, CONFIG_COPIES_FOLDER};
use crate::core::report::names::{DomuName, HostName};
use crate::core::stored::domu_list::ListedDomu;
use crate::core::stored::domu_record::{StopMark, Takeover};
use crate::core::stored::state_file::{StateEntry, StateFile};
use crate::core::view::DomuView;

/// What the files of one host say about one domU.
#[derive(Debug, Clone)]
pub(crate) struct HostRecords<'a> {
    pub host: &'a HostName,
    /// The hosts of the domU's entry in the table.
    pub table_hosts: Option<&'a [HostName]>,
    /// The domU's entry in the state file.
    pub state_entry: Option<&'a StateEntry>,
    /// The config file from which the host would start the domU.
    pub config_path: Option<&'a str>,
    pub takeover: Option<&'a Takeover>,
    /// `start` has started the domU on the host, although its home is another.
    pub is_started_as_standby: bool,
    /// The domU also has disks outside DRBD, and since its takeover it has run on those that this
    /// host has.
    pub has_accepted_local_disks: bool,
    /// An entry in the table, or in a list that another host has sent, has `--ignore disks`.
    pub ignores_disks: bool,
    pub stop_mark: Option<&'a StopMark>,
    /// The hosts whose lists, as this host has received them, have the domU as their own.
    pub listed_homes: Vec<&'a HostName>,
    /// The domU in the host's own list. This field and the next decide the start at boot, and are
    /// only filled in on the host that has the lists.
    pub in_own_list: Option<&'a ListedDomu>,
    /// The domU in the lists that other hosts have sent.
    pub in_received_lists: &'a [&'a ListedDomu],
}

impl<'a> HostRecords<'a> {
    /// A host on which no file mentions the domU.
    pub(crate) fn empty(host: &'a HostName) -> HostRecords<'a> {
        HostRecords {
            host,
            table_hosts: None,
            state_entry: None,
            config_path: None,
            takeover: None,
            is_started_as_standby: false,
            has_accepted_local_disks: false,
            ignores_disks: false,
            stop_mark: None,
            listed_homes: Vec::new(),
            in_own_list: None,
            in_received_lists: &[],
        }
    }

    /// What the table and the state file of a host say. That is enough for [`Self::is_home`].
    pub(crate) fn of_files(
        host: &'a HostName,
        table: &'a Table,
        state_file: &'a StateFile,
        domu: &DomuName,
    ) -> HostRecords<'a> {
        HostRecords {
            table_hosts: table.entry(domu).map(|entry| entry.hosts.as_slice()),
            state_entry: state_file.state_entry(domu),
            ..HostRecords::empty(host)
        }
    }

    pub(crate) fn of(view: &'a DomuView) -> HostRecords<'a> {
        HostRecords {
            table_hosts: view.table_hosts.as_deref(),
            state_entry: view.state_entry.as_ref(),
            config_path: view.config.found().map(|config| config.path.as_str()),
            takeover: view.takeover(),
            stop_mark: view.mark(),
            listed_homes: view.listed_homes.iter().collect(),
            ..HostRecords::empty(&view.host)
        }
    }

    /// Whether the config is in the folder of the domUs that are started at boot.
    pub(super) fn has_config_in_boot_folder(&self) -> bool {
        self.config_path
            .is_some_and(|path| path.starts_with(BOOT_FOLDER))
    }

    /// Whether the config is one that another host has sent.
    pub(super) fn has_received_config(&self) -> bool {
        self.config_path
            .is_some_and(|path| path.starts_with(CONFIG_COPIES_FOLDER))
    }
}
