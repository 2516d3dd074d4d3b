//! Chooses the volume group, the address, the minor and the port of a new replica. It follows the
//! resources that exist, and asks for an option where those leave a doubt.

use crate::admin::engine::decide::job::DiskJob;
use crate::admin::engine::decide::survey::{HostDisks, Survey, UsedByDrbd, prefer, volume_names};
use crate::core::report::advice::Note;
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, join, unique};
use crate::core::storage::lvm::VolumeName;
use crate::msg;
use std::net::IpAddr;

/// DRBD's manual begins here.
const FIRST_PORT: u16 = 7789;

/// `--vg` and `--address`.
#[derive(Debug, Clone, Default)]
pub(crate) struct Choices {
    /// One without a host is for all others.
    pub groups: Vec<(Option<HostName>, String)>,
    pub addresses: Vec<(HostName, IpAddr)>,
}

impl Choices {
    /// As options, each after a space.
    pub(crate) fn options(&self) -> String {
        let mut text = String::new();
        for (host, group) in &self.groups {
            match host {
                Some(host) => text += &format!(" --vg {host}={group}"),
                None => text += &format!(" --vg {group}"),
            }
        }
        for (host, address) in &self.addresses {
            text += &format!(" --address {host}={address}");
        }
        text
    }

    pub(super) fn hosts(&self) -> impl Iterator<Item = &HostName> {
        let with_group = self.groups.iter().filter_map(|(host, _)| host.as_ref());
        with_group.chain(self.addresses.iter().map(|(host, _)| host))
    }

    fn typed_group(&self, host: &HostName) -> Option<&String> {
        let mut typed = Vec::from_iter(&self.groups);
        typed.retain(|(only, _)| only.as_ref().is_none_or(|it| it == host));
        let (_, group) = typed.into_iter().max_by_key(|(only, _)| only.is_some())?;
        Some(group)
    }

    fn typed_address(&self, host: &HostName) -> Option<IpAddr> {
        let (_, address) = self.addresses.iter().rfind(|(it, _)| it == host)?;
        Some(*address)
    }

    /// What an unfinished job has in place of one of these choices, as an option.
    pub(super) fn other_choice_of(&self, job: &DiskJob) -> Option<String> {
        for site in &job.sites {
            let (host, address) = (&site.host, site.address.ip());
            if self.typed_address(host).is_some_and(|it| it != address) {
                return Some(format!("--address {host}={address}"));
            }
            let typed = self.typed_group(host).filter(|_| job.is_new(site));
            for volume in volume_names(site) {
                if typed.is_some_and(|it| *it != volume.group) {
                    return Some(format!("--vg {host}={}", volume.group));
                }
            }
        }
        None
    }

    /// `former`: the group of the volume that the new one replaces.
    pub(super) fn group(&self, host: &HostDisks, former: Option<&str>) -> Result<String, Note> {
        if let Some(typed) = self.typed_group(&host.host) {
            return Ok(typed.clone());
        }

        let usable = host.groups.iter().filter(|group| !group.is_on_drbd);
        let mut groups = Vec::from_iter(usable.map(|group| group.name.as_str()));
        let volumes = host.configured_volumes();
        let used = Vec::from_iter(volumes.filter_map(|volume| VolumeName::of_path(&volume.disk)));
        prefer(&mut groups, |group| former == Some(*group));
        prefer(&mut groups, |group| {
            used.iter().any(|it| it.group == *group)
        });
        match groups[..] {
            [only] => Ok(only.to_string()),
            [] if host.groups.is_empty() => Err(msg!("{} has no volume group.", host.host).into()),
            [] => Err(msg!("All volume groups of {} lie on DRBD.", host.host).into()),
            _ => {
                let option = Message::command(format!("--vg {}=GROUP", host.host));
                Err(msg!(
                    "{} has the volume groups {}.\nChoose one with: {}",
                    host.host,
                    join(groups, ", "),
                    option
                )
                .into())
            }
        }
    }

    /// The address of `host` in a resource with these `peers`. `present`: the one that it has now.
    pub(super) fn address(
        &self,
        survey: &Survey,
        host: &HostName,
        peers: &[HostName],
        present: Option<IpAddr>,
    ) -> Result<IpAddr, Note> {
        if let Some(typed) = self.typed_address(host) {
            return Ok(typed);
        }
        let mut layouts = Vec::from_iter(survey.hosts.iter().flat_map(|it| &it.conf.resources));
        layouts.retain(|layout| layout.has_host(host));
        // With direct cables, a host has another address for each peer.
        prefer(&mut layouts, |layout| {
            peers.iter().all(|peer| layout.has_host(peer))
        });
        let sites = layouts.iter().filter_map(|layout| layout.site(host));
        let mut addresses = unique(sites.map(|site| site.address.ip()));
        prefer(&mut addresses, |address| present == Some(*address));
        match addresses[..] {
            [only] => Ok(only),
            _ => {
                let option = Message::command(format!("--address {host}=ADDRESS"));
                Err(msg!(
                    "drbd.conf does not tell which address of {} to use.\nAdd: {}",
                    host,
                    option
                )
                .into())
            }
        }
    }
}

/// It is above all others, because an old config may still name the device of a removed resource.
pub(super) fn free_minor(used: &UsedByDrbd) -> u32 {
    used.minors.last().map_or(1, |highest| highest + 1)
}

/// It is near the others, for which a firewall is likely to be open.
pub(super) fn free_port(used: &UsedByDrbd) -> Result<u16, Note> {
    let lowest = used.ports.first().copied().unwrap_or(FIRST_PORT);
    let free = (lowest..=u16::MAX).find(|port| !used.ports.contains(port));
    free.ok_or_else(|| msg!("No port above {} is free.", lowest).into())
}
