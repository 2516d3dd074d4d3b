//! What the files of one host say about where a domU belongs. A domU's placement is resolved from
//! the records of one host, or of all that have answered.

use crate::core::domu_config::{BOOT_FOLDER, CONFIG_COPIES_FOLDER};
use crate::core::domu_list::ListedDomu;
use crate::core::names::{HostName, has_host};
use crate::core::notes::{StopMark, Takeover};
use crate::core::status_file::StateEntry;

/// What the files of one host say about one domU.
#[derive(Debug, Clone, Copy)]
pub(crate) struct HostRecords<'a> {
    pub host: &'a HostName,
    /// The hosts of the domU's entry in the table.
    pub table_hosts: Option<&'a [HostName]>,
    /// The domU's entry in the state file.
    pub state_entry: Option<&'a StateEntry>,
    /// The config file from which the host would start the domU.
    pub config_path: Option<&'a str>,
    pub takeover: Option<&'a Takeover>,
    /// The domU also has disks outside DRBD, and since its takeover it has run on those that this
    /// host has.
    pub has_accepted_local_disks: bool,
    /// An entry in the table, or in a list that another host has sent, has `--ignore disks`.
    pub ignores_disks: bool,
    pub stop_mark: Option<&'a StopMark>,
    /// Why the file with the mark and the takeover cannot be read.
    pub notes_read_error: Option<&'a str>,
    /// The domU in the host's own list. Lists are only read on the host that has them.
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
            has_accepted_local_disks: false,
            ignores_disks: false,
            stop_mark: None,
            notes_read_error: None,
            in_own_list: None,
            in_received_lists: &[],
        }
    }

    /// Whether the table sends the domU to other hosts. An entry that names the host itself was
    /// copied from the table of the home.
    pub(crate) fn has_own_table_entry(&self) -> bool {
        self.table_hosts
            .is_some_and(|hosts| !has_host(hosts, self.host))
    }

    /// The domU's home as far as this host knows: by the state file, else by the table.
    pub(crate) fn home(&self) -> Option<&'a HostName> {
        match self.state_entry {
            Some(entry) => Some(entry.home_for(self.host)),
            None => self.has_own_table_entry().then_some(self.host),
        }
    }

    pub(crate) fn is_home(&self) -> bool {
        self.home().is_some_and(|home| home.same_host(self.host))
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
