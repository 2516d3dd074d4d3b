//! Inspects this host. [`host_state`] reads what is the same for all domUs, with one call of each
//! program, and [`HostState::snapshot`] then inspects one domU.
//!
//! DRBD can be missing or broken: that is noted in [`DrbdState::read_errors`]. Without the list of
//! domains, the table or the state file there is no [`HostState`].
//!
//! A command that inspects the host again and again keeps a [`HostStateCache`] in between, with the
//! parts that hardly ever change.

use crate::core::advice::{Advice, Note};
use crate::core::drbd::DrbdVersion;
use crate::core::exit::{Exit, Failure, failed};
use crate::core::inventory::ConfigSummary;
use crate::core::lifecycle::notes::Takeover;
use crate::core::message::{Message, ToMessage};
use crate::core::migrate_tab::Table;
use crate::core::names::{DomuName, HostName, ResourceName};
use crate::core::needs::Offers;
use crate::core::network::Bridges;
use crate::core::snapshot::{DiskSnapshot, domain_name_kind};
use crate::core::standby::list::{DomuList, ReceivedLists};
use crate::core::status_file::{PATH, StateFile};
use crate::core::storage::DiskUser;
use crate::core::xen::{Domain, Toolstack};
use crate::drbd;
use crate::host::observe::bridges;
use crate::host::observe::domu_configs::ConfigReader;
use crate::host::observe::drbd_state::parse_drbd_conf;
use crate::host::observe::hostname;
use crate::host::store::migrate_tab;
use crate::host::store::status_file;
use crate::msg;
use crate::system::System;
use crate::xen::{self, XenError};
use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::Path;
use std::rc::Rc;

pub(crate) use crate::host::observe::domu_snapshot::SnapshotPurpose;
pub(crate) use crate::host::observe::drbd_state::drbd_state;
pub(crate) use crate::host::observe::drbd_state::{DrbdState, read_drbd_conf};

/// Why this host could not be inspected, or its state file not be changed.
#[derive(Debug)]
pub enum InspectError {
    /// The name of this host is not known.
    UnknownHostName(String),
    Xen(XenError),
    /// The table or the state file has an error. Such a file is not used at all: a wrong entry
    /// could start a domU twice.
    FaultyFile(Note),
    /// The state file could not be written, and is unchanged.
    StateFileUnwritable(String),
}

impl InspectError {
    pub(crate) fn unreadable(path: &str, why: &io::Error) -> InspectError {
        let see = Advice::See(format!("ls -l {path}"));
        InspectError::FaultyFile(Note::new(msg!("{}: {}", path, why), [see]))
    }

    /// The text for a command that has changed something already: without "No changes made".
    pub(crate) fn message_after_changes(&self) -> Message {
        match self {
            InspectError::FaultyFile(note) => note.to_message(),
            error => error.to_message(),
        }
    }

    fn note(&self) -> Note {
        match self {
            InspectError::UnknownHostName(why) => msg!("the name of this host: {}", why).into(),
            InspectError::Xen(why) => why.to_message().into(),
            InspectError::FaultyFile(note) => {
                let what = msg!("{}\nNo changes made.", note.what);
                Note::new(what, note.advice.clone())
            }
            InspectError::StateFileUnwritable(why) => msg!("cannot write {}: {}", PATH, why).into(),
        }
    }
}

/// The message includes the advice.
impl ToMessage for InspectError {
    fn to_message(&self) -> Message {
        self.note().to_message()
    }
}

impl From<XenError> for InspectError {
    fn from(error: XenError) -> InspectError {
        InspectError::Xen(error)
    }
}

impl From<InspectError> for Message {
    fn from(error: InspectError) -> Message {
        error.to_message()
    }
}

/// The failure of a command that has changed nothing.
impl From<InspectError> for Failure {
    fn from(error: InspectError) -> Failure {
        match error {
            InspectError::FaultyFile(_) => Failure::of_note(Exit::Usage, error.note()),
            InspectError::Xen(why) => {
                let failure = failed(msg!("{}\nNo changes made.", why));
                match why {
                    XenError::NoToolstack(_) => {
                        failure.with_advice(Advice::See("xl info".to_string()))
                    }
                    _ => failure,
                }
            }
            _ => failed(error),
        }
    }
}

/// The state of this host that is the same for all its domUs.
#[derive(Debug, Clone)]
pub(crate) struct HostState {
    pub host: HostName,
    pub toolstack: Toolstack,
    pub domains: Vec<Domain>,
    pub drbd: DrbdState,
    /// Network interfaces.
    pub interfaces: Vec<String>,
    pub table: Table,
    pub status_file: StateFile,
    pub config_reader: ConfigReader,
    // The cells are filled when a value is needed for the first time. A clone of this state shares
    // those in an `Rc`, so that neither has to read what the other has read. It copies the others.
    /// The fully qualified name of this host.
    pub(super) fqdn: Rc<OnceCell<String>>,
    pub(super) all_configs: Rc<OnceCell<Vec<ConfigSummary>>>,
    /// The names in `/etc/xen/drbd-auto`.
    pub(super) boot_files: Rc<OnceCell<Vec<String>>>,
    pub(super) taken_over: Rc<OnceCell<BTreeMap<DomuName, Takeover>>>,
    /// The list of domUs that this host sends to its standbys.
    pub(super) own_list: Rc<OnceCell<DomuList>>,
    /// The lists that other hosts have sent.
    pub(super) received_lists: Rc<OnceCell<ReceivedLists>>,
    /// The output of `xl info`.
    pub(super) info: Rc<OnceCell<xen::XenInfo>>,
    /// What this host offers to a domU that comes to it, such as its CPU.
    pub(super) offers: OnceCell<Offers>,
    bridges: Rc<OnceCell<Bridges>>,
    /// What Domain-0 can give up, in MiB.
    pub(super) balloon: OnceCell<u64>,
    /// The output of `xl list -l`.
    pub(super) domain_details: Rc<OnceCell<Vec<xen::StoredDomainConfig>>>,
    /// The disks of the domains in `xl list -l`.
    pub(super) domain_disks: Rc<OnceCell<Vec<DisksOfDomain>>>,
    /// The resources on which some domU has a volume or an image.
    pub(super) with_guests_on_top: Rc<OnceCell<BTreeSet<ResourceName>>>,
    /// The domUs that write to a disk, or are about to.
    pub(super) disk_users: Rc<OnceCell<Vec<DiskUser>>>,
    /// The DRBD options in force, of all resources.
    pub(super) drbd_options: OnceCell<drbd::ShowOutput>,
    /// [`HostState::prefetch_for_many_domus`] was called.
    pub(super) is_for_many_domus: bool,
}

/// The disks of the domain with this id.
#[derive(Debug)]
pub(super) struct DisksOfDomain {
    pub id: u32,
    pub disks: Vec<DiskSnapshot>,
}

/// The parts of a [`HostState`] that hardly ever change. They are kept so that the next inspection
/// need not read them again.
#[derive(Debug, Clone)]
pub(crate) struct HostStateCache {
    pub host: HostName,
    pub toolstack: Toolstack,
    /// drbd.conf as it was read before. `None`: the next inspection reads it.
    pub drbd: Option<DrbdState>,
    /// The output of `xl info`. It is not read again, so its free memory is that of the first time.
    info: Rc<OnceCell<xen::XenInfo>>,
    config_reader: ConfigReader,
}

/// Inspects this host. `wanted` is the toolstack of `--toolstack`. Without it, the first toolstack
/// that answers is used.
pub(crate) fn host_state(
    system: &dyn System,
    wanted: Option<Toolstack>,
) -> Result<HostState, InspectError> {
    let host = hostname::host(system)?;
    let empty_cache = |toolstack| HostStateCache::new(&host, toolstack);
    let inspect = |toolstack| empty_cache(toolstack).domains_and_drbd(system);
    let (toolstack, (domains, drbd)) = xen::query_first_toolstack(wanted, inspect)?;
    empty_cache(toolstack).into_host_state(system, domains, drbd)
}

/// Like `host_state`, but without DRBD, for a question that is only about domains and the state
/// file.
pub(crate) fn host_state_without_drbd(
    system: &dyn System,
    wanted: Option<Toolstack>,
) -> Result<HostState, InspectError> {
    let host = hostname::host(system)?;
    let (toolstack, domains) =
        xen::query_first_toolstack(wanted, |toolstack| xen::domains(system, toolstack))?;
    HostStateCache::new(&host, toolstack).into_host_state(system, domains, DrbdState::unread())
}

impl HostStateCache {
    fn new(host: &HostName, toolstack: Toolstack) -> HostStateCache {
        HostStateCache {
            host: host.clone(),
            toolstack,
            drbd: None,
            info: Rc::default(),
            config_reader: ConfigReader::default(),
        }
    }

    /// Inspects the parts of this host that do change. Fails if the toolstack has been replaced
    /// meanwhile, because the cached one can then no longer list the domains.
    pub(crate) fn inspect(self, system: &dyn System) -> Result<HostState, InspectError> {
        let toolstack = self.toolstack;
        let Some(drbd) = self.drbd.clone() else {
            let (domains, drbd) = self.domains_and_drbd(system)?;
            return self.into_host_state(system, domains, drbd);
        };
        // drbd.conf is known. The domains and DRBD's options may have changed, and are read side by
        // side.
        let calls = [xen::argv::list(toolstack), drbd::argv::show_all()];
        let mut answers = system.run_all(&calls, calls.len());
        let (shown_options, domain_list) = (answers.remove(1), answers.remove(0));
        let options = drbd::parse_show_all(shown_options);
        let domains = xen::parse_domains(toolstack, domain_list)?;
        Ok(HostState {
            drbd_options: options.into(),
            ..self.into_host_state(system, domains, drbd)?
        })
    }

    /// Like `inspect`, for a caller that needs no options of DRBD. They are read if it asks for
    /// them.
    pub(crate) fn inspect_domains(self, system: &dyn System) -> Result<HostState, InspectError> {
        let Some(drbd) = self.drbd.clone() else {
            return self.inspect(system);
        };
        let domains = xen::domains(system, self.toolstack)?;
        self.into_host_state(system, domains, drbd)
    }

    /// Lists the domains and reads drbd.conf, with both programs running at the same time.
    fn domains_and_drbd(&self, system: &dyn System) -> Result<(Vec<Domain>, DrbdState), XenError> {
        let toolstack = self.toolstack;
        // `xm` is usually just being tried, and turns out to be missing. So drbd.conf is read only
        // after it has answered.
        if toolstack == Toolstack::Xm {
            let domains = xen::domains(system, toolstack)?;
            return Ok((domains, read_drbd_conf(system, &self.host)));
        }
        let calls = [xen::argv::list(toolstack), drbd::argv::dump_xml()];
        let mut answers = system.run_all(&calls, calls.len());
        let (dump, domain_list) = (answers.remove(1), answers.remove(0));
        let domains = xen::parse_domains(toolstack, domain_list)?;
        Ok((domains, parse_drbd_conf(system, &self.host, dump)))
    }

    /// Completes the state of this host with its table, its state file and DRBD's replicas.
    fn into_host_state(
        self,
        system: &dyn System,
        domains: Vec<Domain>,
        drbd: DrbdState,
    ) -> Result<HostState, InspectError> {
        Ok(HostState {
            table: migrate_tab::read(system)?,
            status_file: status_file::read(system, &self.host)?,
            domains,
            drbd: drbd.with_replicas(system),
            interfaces: system.list(Path::new(bridges::FOLDER)).unwrap_or_default(),
            host: self.host,
            toolstack: self.toolstack,
            info: self.info,
            config_reader: self.config_reader,
            all_configs: Rc::default(),
            boot_files: Rc::default(),
            taken_over: Rc::default(),
            own_list: Rc::default(),
            received_lists: Rc::default(),
            fqdn: Rc::default(),
            offers: OnceCell::new(),
            bridges: Rc::default(),
            balloon: OnceCell::new(),
            domain_details: Rc::default(),
            domain_disks: Rc::default(),
            with_guests_on_top: Rc::default(),
            disk_users: Rc::default(),
            drbd_options: OnceCell::new(),
            is_for_many_domus: false,
        })
    }
}

impl HostState {
    pub(crate) fn bridges(&self, system: &dyn System) -> &Bridges {
        self.bridges
            .get_or_init(|| bridges::inspect(system, &self.interfaces))
    }

    /// What the next inspection can reuse. It reads drbd.conf again.
    pub(crate) fn to_cache(&self) -> HostStateCache {
        HostStateCache {
            host: self.host.clone(),
            toolstack: self.toolstack,
            drbd: None,
            info: self.info.clone(),
            config_reader: self.config_reader.clone(),
        }
    }

    /// Like `to_cache`, but also keeps drbd.conf, unless it could not be read. This is for a
    /// command that has only just read it.
    pub(crate) fn to_cache_with_drbd_conf(&self) -> HostStateCache {
        HostStateCache {
            drbd: Some(self.drbd.clone()).filter(|drbd| drbd.read_errors.is_empty()),
            ..self.to_cache()
        }
    }

    /// The output of `xl info`, which is run only once.
    pub(crate) fn info(&self, system: &dyn System) -> Result<&xen::XenInfo, InspectError> {
        if let Some(info) = self.info.get() {
            return Ok(info);
        }
        let info = xen::info(system, self.toolstack)?;
        Ok(self.info.get_or_init(|| info))
    }

    /// The memory that this host can give domUs, in MiB.
    pub(crate) fn memory_available(&self, system: &dyn System) -> Result<u64, InspectError> {
        let info = self.info(system)?;
        Ok(info.free_memory_mib.unwrap_or(0) + self.balloon(system, info))
    }

    /// How much memory Domain-0 can give up, in MiB.
    pub(super) fn balloon(&self, system: &dyn System, info: &xen::XenInfo) -> u64 {
        *self.balloon.get_or_init(|| {
            let dom0 = self.domains.iter().find(|domain| domain.id == 0);
            xen::spare_memory(
                system,
                self.toolstack,
                info,
                dom0.map_or(0, |dom0| dom0.memory),
            )
        })
    }

    /// Reads the state file again, after an action that has changed only that or DRBD's options. An
    /// action that changes a domain or a role needs a new [`host_state`].
    pub(crate) fn with_state_file_reloaded(
        &self,
        system: &dyn System,
    ) -> Result<HostState, InspectError> {
        Ok(HostState {
            status_file: status_file::read(system, &self.host)?,
            drbd_options: OnceCell::new(),
            ..self.clone()
        })
    }

    /// Prepares for looking at many domUs: their configs and DRBD options are read together.
    /// [`HostState::snapshot`] then leaves out the block devices, which only a migration that has
    /// just ended needs.
    pub(crate) fn prefetch_for_many_domus(self, system: &dyn System) -> HostState {
        // This call is only made to fill the cell.
        self.all_configs(system);
        self.drbd_options
            .get_or_init(|| match self.drbd.major_version {
                Some(DrbdVersion::V84 | DrbdVersion::V9) => {
                    drbd::parse_show_all(system.run(&drbd::argv::show_all()))
                }
                // 8.3 cannot show all resources in one call.
                Some(DrbdVersion::V83) | None => drbd::ShowOutput::default(),
            });
        HostState {
            is_for_many_domus: true,
            ..self
        }
    }

    /// Whether a domain has exactly this name. It need not run: it can be paused or crashed.
    pub(crate) fn has_domain(&self, domu: &DomuName) -> bool {
        self.domains.iter().any(|d| d.name == domu.as_str())
    }

    /// Whether the table, the state file, a domain or a config file has this name.
    pub(crate) fn knows_domu(&self, system: &dyn System, domu: &DomuName) -> bool {
        let mut domains = self.domains.iter();
        let has_config = || {
            let (config, _disks) = self.find_config(system, domu);
            config.is_some()
        };
        self.table.entry(domu).is_some()
            || self.table.faulty_line(domu).is_some()
            || self.status_file.state_entry(domu).is_some()
            || domains.any(|domain| domain_name_kind(domu, &domain.name).is_some())
            || has_config()
    }
}
