//! Reads a [`HostState`], and reuses the parts that hardly ever change.
//!
//! Every inspection begins with a [`HostStateCache`], which for the first one is empty. A command
//! that inspects the host again gets its cache from the last state, with [`HostState::to_cache`].
//! The domains, DRBD's replicas, the table and the state file are read anew each time.

use super::{HostState, InspectError};
use crate::core::report::names::HostName;
use crate::core::report::xen::{Domain, Toolstack};
use crate::drbd;
use crate::host::observe::domu_configs::ConfigReader;
use crate::host::observe::drbd_state::{DrbdState, parse_drbd_conf, read_drbd_conf};
use crate::host::observe::{bridges, cluster_drbd};
use crate::host::store::{migrate_tab, state_file};
use crate::system::System;
use crate::xen::{self, XenError};
use std::cell::OnceCell;
use std::path::Path;
use std::rc::Rc;

/// The parts of a [`HostState`] that hardly ever change. They are kept so that the next inspection
/// need not read them again.
#[derive(Debug, Clone)]
pub(crate) struct HostStateCache {
    pub host: HostName,
    pub toolstack: Toolstack,
    /// DRBD as it was seen before. Its drbd.conf and version are reused, but not its replicas.
    /// `None`: the next inspection reads drbd.conf.
    pub drbd: Option<DrbdState>,
    /// The output of `xl info`. It is not read again, so its free memory is that of the first time.
    info: Rc<OnceCell<xen::XenInfo>>,
    config_reader: ConfigReader,
}

impl HostState {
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
}

impl HostStateCache {
    /// An empty cache.
    pub(super) fn new(host: &HostName, toolstack: Toolstack) -> HostStateCache {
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
        let (domains, drbd) = match self.drbd.clone() {
            Some(drbd) => (xen::domains(system, self.toolstack)?, drbd),
            None => self.read_domains_and_drbd_conf(system)?,
        };
        self.into_host_state(system, domains, drbd)
    }

    /// Lists the domains and reads drbd.conf, with both programs running at the same time.
    pub(super) fn read_domains_and_drbd_conf(
        &self,
        system: &dyn System,
    ) -> Result<(Vec<Domain>, DrbdState), XenError> {
        let toolstack = self.toolstack;
        // Without `--toolstack`, `xm` is tried first, and most hosts do not have it. So drbd.conf
        // is read only after `xm` has answered.
        if toolstack == Toolstack::Xm {
            let domains = xen::domains(system, toolstack)?;
            return Ok((domains, read_drbd_conf(system, &self.host)));
        }
        let calls = [xen::argv::list(toolstack), drbd::argv::dump_xml()];
        let mut answers = system.run_all(&calls, calls.len());
        let (domain_list, dump) = (answers.remove(0), answers.remove(0));
        let domains = xen::parse_domains(toolstack, domain_list)?;
        Ok((domains, parse_drbd_conf(system, &self.host, dump)))
    }

    /// Completes the state of this host with its table, its state file and DRBD's replicas.
    pub(super) fn into_host_state(
        self,
        system: &dyn System,
        domains: Vec<Domain>,
        mut drbd: DrbdState,
    ) -> Result<HostState, InspectError> {
        cluster_drbd::use_last_conf(system, &mut drbd);
        Ok(HostState {
            table: migrate_tab::read(system)?,
            state_file: state_file::read(system, &self.host)?,
            domains,
            drbd: drbd.with_current_replicas(system).with_tiebreakers(system),
            interfaces: system.list(Path::new(bridges::FOLDER)).unwrap_or_default(),
            host: self.host,
            toolstack: self.toolstack,
            info: self.info,
            config_reader: self.config_reader,
            lazy: Rc::default(),
            drbd_options: OnceCell::new(),
            is_for_many_domus: false,
        })
    }
}
