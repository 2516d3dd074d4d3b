//! Inspects this host. [`host_state`] reads what is the same for all domUs, with one call of each
//! program. Other files of `observe` add methods to the [`HostState`], such as
//! [`HostState::view`], which inspects one domU, and [`HostState::find_config`].
//!
//! DRBD can be missing or broken: that is recorded in [`DrbdState::read_errors`]. Without the list of
//! domains, the table or the state file there is no [`HostState`].
//!
//! A later inspection goes through [`HostState::inspect_again`], which reuses the parts that hardly
//! ever change.

mod error;

use crate::core::config::migrate_tab::Table;
use crate::core::host_facts::network::Bridges;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::report::xen::{Domain, Toolstack};
use crate::core::storage::{DiskUser, DiskView};
use crate::core::stored::domu_list::{DomuList, ReceivedLists};
use crate::core::stored::domu_record::Takeover;
use crate::core::stored::stale_generations::StaleGenerations;
use crate::core::stored::state_file::StateFile;
use crate::core::view::{DomuView, Offers, domain_name_kind};
use crate::drbd;
use crate::host::observe::config_search::ConfigIndex;
use crate::host::observe::domu_configs::ConfigReader;
use crate::host::observe::{bridges, cluster_drbd, hostname};
use crate::host::store::{migrate_tab, state_file};
use crate::system::Look;
use crate::xen::{self, XenError};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::rc::Rc;

pub(crate) use crate::host::observe::domu_view::ViewPurpose;
pub(crate) use crate::host::observe::drbd_state::drbd_state;
pub(crate) use crate::host::observe::drbd_state::{DrbdState, parse_drbd_conf, read_drbd_conf};
pub(crate) use error::InspectError;

/// The state of this host that is the same for all its domUs.
///
/// The public fields are there from the start. The rest is read when it is first needed.
#[derive(Debug, Clone)]
pub(crate) struct HostState {
    pub host: HostName,
    pub toolstack: Toolstack,
    pub domains: Vec<Domain>,
    pub drbd: DrbdState,
    /// The names of the network interfaces.
    pub interfaces: Vec<String>,
    pub table: Table,
    pub state_file: StateFile,
    pub config_reader: ConfigReader,
    /// [`HostState::prefetch_for_many_domus`] was called.
    pub(super) is_for_many_domus: bool,

    /// The output of `xl info`.
    pub(super) info: Rc<OnceCell<xen::XenInfo>>,
    /// The DRBD options in force, of all resources.
    pub(super) drbd_options: OnceCell<drbd::ShowOutput>,
    pub(super) lazy: Rc<LazyFacts>,
}

/// Each cell is filled when its value is first needed, mostly by the method of [`HostState`] with
/// the same name. The clones of a state share them, so that none reads what another has read.
#[derive(Debug, Default)]
pub(super) struct LazyFacts {
    // The host and its Xen.
    /// The fully qualified name of this host.
    pub(super) fqdn: OnceCell<String>,
    /// What this host offers to a domU that comes to it, such as its CPU.
    pub(super) offers: OnceCell<Offers>,
    /// Only for many domUs, whose views are all as old as the list of domains.
    pub(super) view_of_host: OnceCell<DomuView>,
    /// The network bridges.
    bridges: OnceCell<Bridges>,
    /// What Domain-0 can give up, in MiB.
    pub(super) balloon: OnceCell<u64>,

    // The domUs: their configs, and where they belong.
    /// What all config files define.
    pub(super) config_index: OnceCell<ConfigIndex>,
    /// The domUs that this host keeps in place of their homes.
    pub(super) taken_over: OnceCell<BTreeMap<DomuName, Takeover>>,
    /// The list of domUs that this host sends to its standbys.
    pub(super) own_list: OnceCell<DomuList>,
    /// The lists that other hosts have sent.
    pub(super) received_lists: OnceCell<ReceivedLists>,
    /// The record of the generations that were left behind.
    pub(super) left_behind: OnceCell<StaleGenerations>,

    // The domains and their disks.
    /// The output of `xl list -l`.
    pub(super) stored_configs: OnceCell<Vec<xen::StoredDomainConfig>>,
    /// The id and the disks of each domain in `xl list -l`.
    pub(super) domain_disks: OnceCell<Vec<(u32, Vec<DiskView>)>>,
    /// The resources on which some domU has a volume or an image.
    pub(super) with_guests_on_top: OnceCell<BTreeSet<ResourceName>>,
    /// The domUs that write to a disk, or are about to.
    pub(super) disk_users: OnceCell<Vec<DiskUser>>,
}

/// Inspects this host. `wanted` is the toolstack of `--toolstack`. Without it, the first toolstack
/// that answers is used.
pub(crate) fn host_state(
    system: &dyn Look,
    wanted: Option<Toolstack>,
) -> Result<HostState, InspectError> {
    let host = hostname::host(system)?;
    // Listing the domains is also the test of whether a toolstack answers.
    let try_toolstack = |toolstack| read_domains_and_drbd_conf(system, &host, toolstack);
    let (toolstack, (domains, drbd)) = xen::query_first_toolstack(wanted, try_toolstack)?;
    HostState::complete(system, &host, toolstack, domains, drbd)
}

/// Like `host_state`, but without DRBD, for a question that is only about domains and the state
/// file.
pub(crate) fn host_state_without_drbd(
    system: &dyn Look,
    wanted: Option<Toolstack>,
) -> Result<HostState, InspectError> {
    let host = hostname::host(system)?;
    let (toolstack, domains) =
        xen::query_first_toolstack(wanted, |toolstack| xen::domains(system, toolstack))?;
    HostState::complete(system, &host, toolstack, domains, DrbdState::unread())
}

/// Like `host_state`, but without a call of the toolstack, for a question about the configs.
pub(crate) fn host_state_without_domains(
    system: &dyn Look,
    host: &HostName,
    drbd: DrbdState,
) -> Result<HostState, InspectError> {
    HostState::complete(system, host, Toolstack::Xl, Vec::new(), drbd)
}

/// Lists the domains and reads drbd.conf, with both programs running at the same time.
fn read_domains_and_drbd_conf(
    system: &dyn Look,
    host: &HostName,
    toolstack: Toolstack,
) -> Result<(Vec<Domain>, DrbdState), XenError> {
    // Without `--toolstack`, `xm` is tried first, and most hosts do not have it. So drbd.conf is
    // read only after `xm` has answered.
    if toolstack == Toolstack::Xm {
        let domains = xen::domains(system, toolstack)?;
        return Ok((domains, read_drbd_conf(system, host)));
    }
    let calls = [xen::argv::list(toolstack), drbd::argv::dump_xml()];
    let mut answers = system.query_all(&calls, calls.len());
    let (domain_list, dump) = (answers.remove(0), answers.remove(0));
    let domains = xen::parse_domains(toolstack, domain_list)?;
    Ok((domains, parse_drbd_conf(system, host, dump)))
}

impl HostState {
    /// Adds the table, the state file and DRBD's replicas to what the caller has read.
    fn complete(
        system: &dyn Look,
        host: &HostName,
        toolstack: Toolstack,
        domains: Vec<Domain>,
        mut drbd: DrbdState,
    ) -> Result<HostState, InspectError> {
        cluster_drbd::use_last_conf(system, &mut drbd);
        Ok(HostState {
            table: migrate_tab::read(system)?,
            state_file: state_file::read(system, host)?,
            domains,
            drbd: drbd.with_current_replicas(system).with_tiebreakers(system),
            interfaces: system.list(Path::new(bridges::FOLDER)).unwrap_or_default(),
            host: host.clone(),
            toolstack,
            info: Rc::default(),
            config_reader: ConfigReader::default(),
            lazy: Rc::default(),
            drbd_options: OnceCell::new(),
            is_for_many_domus: false,
        })
    }

    /// Reads all anew but the host's name, the parsed configs and `xl info`, whose free memory stays
    /// that of the first time. Fails if the toolstack has been replaced meanwhile.
    pub(crate) fn inspect_again(&self, system: &dyn Look) -> Result<HostState, InspectError> {
        let (domains, drbd) = read_domains_and_drbd_conf(system, &self.host, self.toolstack)?;
        self.successor(system, domains, drbd)
    }

    /// Like `inspect_again`, but also keeps drbd.conf, unless it could not be read. This is for a
    /// command that has only just read it.
    pub(crate) fn inspect_again_keeping_drbd_conf(
        &self,
        system: &dyn Look,
    ) -> Result<HostState, InspectError> {
        if !self.drbd.read_errors.is_empty() {
            return self.inspect_again(system);
        }
        let domains = xen::domains(system, self.toolstack)?;
        self.successor(system, domains, self.drbd.clone())
    }

    fn successor(
        &self,
        system: &dyn Look,
        domains: Vec<Domain>,
        drbd: DrbdState,
    ) -> Result<HostState, InspectError> {
        Ok(HostState {
            info: self.info.clone(),
            config_reader: self.config_reader.clone(),
            ..HostState::complete(system, &self.host, self.toolstack, domains, drbd)?
        })
    }

    /// The network bridges, which are read only once.
    pub(crate) fn bridges(&self, system: &dyn Look) -> &Bridges {
        self.lazy
            .bridges
            .get_or_init(|| bridges::inspect(system, &self.interfaces))
    }

    /// The output of `xl info`, which is run only once.
    pub(crate) fn info(&self, system: &dyn Look) -> Result<&xen::XenInfo, InspectError> {
        if let Some(info) = self.info.get() {
            return Ok(info);
        }
        let info = xen::info(system, self.toolstack)?;
        Ok(self.info.get_or_init(|| info))
    }

    /// The memory that this host can give domUs, in MiB: what is free, and what Domain-0 can give
    /// up.
    pub(crate) fn memory_available(&self, system: &dyn Look) -> Result<u64, InspectError> {
        let info = self.info(system)?;
        Ok(info.free_memory_mib.unwrap_or(0) + self.balloon(system, info))
    }

    /// How much memory Domain-0 can give up by ballooning, in MiB.
    pub(super) fn balloon(&self, system: &dyn Look, info: &xen::XenInfo) -> u64 {
        let dom0 = self.domains.iter().find(|domain| domain.id == 0);
        let dom0_memory = dom0.map_or(0, |dom0| dom0.memory);
        let read = || xen::spare_memory(system, self.toolstack, info, dom0_memory);
        *self.lazy.balloon.get_or_init(read)
    }

    /// Reads the state file again, and forgets DRBD's options. That is enough after an action that
    /// has changed only those. One that changes a domain or a role needs a new [`host_state`].
    pub(crate) fn with_state_file_reloaded(
        &self,
        system: &dyn Look,
    ) -> Result<HostState, InspectError> {
        Ok(HostState {
            state_file: state_file::read(system, &self.host)?,
            drbd_options: OnceCell::new(),
            ..self.clone()
        })
    }

    /// Prepares for looking at many domUs: their configs and DRBD options are read together.
    /// [`HostState::view`] then leaves out the block devices, which only a migration that has
    /// just ended needs.
    pub(crate) fn prefetch_for_many_domus(self, system: &dyn Look) -> HostState {
        // This call is only made to fill the cell.
        self.all_configs(system);
        // The first view reads the options beside its other programs. But 8.3 cannot show all
        // resources in one call.
        if !self.drbd.is_84_or_9() {
            self.drbd_options.get_or_init(drbd::ShowOutput::default);
        }
        HostState {
            is_for_many_domus: true,
            ..self
        }
    }

    /// Whether a domain has exactly this name. It need not run: it can be paused or crashed.
    pub(crate) fn has_domain(&self, domu: &DomuName) -> bool {
        self.domains.iter().any(|d| d.name == domu.as_str())
    }

    pub(crate) fn has_config(&self, system: &dyn Look, domu: &DomuName) -> bool {
        let (config, _disks) = self.find_config(system, domu);
        config.is_some()
    }

    /// Whether the table has the domU, also on a faulty line, or the state file.
    pub(super) fn has_entry(&self, domu: &DomuName) -> bool {
        self.table.entry(domu).is_some()
            || self.table.faulty_line(domu).is_some()
            || self.state_file.state_entry(domu).is_some()
    }

    /// The domUs with a valid entry in the table, and those of the state file.
    pub(super) fn domus_with_entry(&self) -> impl Iterator<Item = &DomuName> {
        let in_table = self.table.entries.iter().map(|entry| &entry.domu);
        in_table.chain(self.state_file.domus())
    }

    /// Whether the table, the state file, a domain or a config file has this name.
    pub(crate) fn knows_domu(&self, system: &dyn Look, domu: &DomuName) -> bool {
        let mut domains = self.domains.iter();
        self.has_entry(domu)
            || domains
                .any(|it| domain_name_kind(domu, &it.name).is_some() && self.is_guest(system, it))
            || self.has_config(system, domu)
    }
}
