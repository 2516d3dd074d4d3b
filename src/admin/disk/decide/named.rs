//! Which disks a name on the command line stands for. A domU and a disk often have the same.

use crate::admin::engine::decide::survey::{Survey, prefer};
use crate::core::report::names::{HostName, ResourceName, unique};

impl Survey {
    /// The disk of that name, or else those of the domU of that name.
    pub(crate) fn disks_called(&self, name: &ResourceName) -> Vec<ResourceName> {
        if self.has_job_on(name) || self.disks().iter().any(|it| it.name == *name) {
            return vec![name.clone()];
        }
        self.disks_of_namesake(name).into_iter().cloned().collect()
    }

    /// For a move from `host`: the disks of the domU of that name. Advice names one disk by the same
    /// word, so that disk is meant if it has an old copy there, is another domU's, or has other hosts
    /// than the rest.
    pub(crate) fn disks_to_move(&self, name: &ResourceName, host: &HostName) -> Vec<ResourceName> {
        let of_domu = self.disks_of_namesake(name);
        let mut former = self.hosts.iter().flat_map(|it| &it.former_replicas);
        let has_old_copy =
            former.any(|it| it.is_old_copy(name, host)) && self.layout_on(host, name).is_some();
        let means_disk = if of_domu.contains(&name) {
            let is_there = self
                .disks()
                .iter()
                .any(|it| it.name == *name && it.has_host(host));
            let is_under_way = self.saved_jobs().any(|job| {
                job.resource != *name
                    && of_domu.contains(&&job.resource)
                    && job.leaving_site().is_some_and(|it| it.host == *host)
            });
            !is_under_way && (has_old_copy || (is_there && !self.have_same_hosts(&of_domu)))
        } else {
            let mut configs = self.hosts.iter().flat_map(|it| &it.configs);
            let is_of_other =
                configs.any(|it| it.domu != *name.as_str() && it.resources.contains(name));
            of_domu.is_empty() || has_old_copy || is_of_other || self.has_job_on(name)
        };
        if means_disk {
            return self.disks_called(name);
        }
        of_domu.into_iter().cloned().collect()
    }

    /// For a rebuild: the disk of that name, and those of the domU. It leaves sound replicas alone.
    pub(crate) fn disks_to_rebuild(&self, name: &ResourceName) -> Vec<ResourceName> {
        let of_domu = self.disks_of_namesake(name).into_iter().cloned();
        unique(self.disks_called(name).into_iter().chain(of_domu))
    }

    fn have_same_hosts(&self, names: &[&ResourceName]) -> bool {
        let mut disks = self.disks();
        disks.retain(|disk| names.contains(&&disk.name));
        let mut sites = disks.iter().flat_map(|disk| disk.sites_with_disks());
        sites.all(|site| disks.iter().all(|disk| disk.has_host(&site.host)))
    }

    fn has_job_on(&self, name: &ResourceName) -> bool {
        self.saved_jobs().any(|it| it.resource == *name)
    }

    /// The disks of the domU that is called like this resource.
    pub(crate) fn disks_of_namesake(&self, name: &ResourceName) -> Vec<&ResourceName> {
        let mut hosts = Vec::from_iter(&self.hosts);
        prefer(&mut hosts, |host| {
            host.kept_domus.iter().any(|it| *it == *name.as_str())
        });
        let configs = hosts.into_iter().flat_map(|host| &host.configs);
        let namesakes = configs.filter(|config| config.domu.as_str() == name.as_str());
        unique(namesakes.flat_map(|config| &config.resources))
    }
}
