//! The lines that describe a DRBD resource beyond the usual pair.

use crate::Lab;
use crate::model::Version;
use crate::model::lvm::{Group, LogicalVolume, VolumeKind};
use crate::model::net_options::Net;
use crate::model::{Conf, Fleet, Host, Replica};
use xen_drbd::core::drbd::{Fencing, Protocol};

/// False: it is no such line.
pub(super) fn apply(lab: &Lab, words: &[&str]) -> Result<bool, String> {
    match *words {
        ["diskless", resource, host] => {
            lab.with(|fleet| replica(fleet, host, resource).map(drop))?;
            lab.make_diskless(host, resource);
        }
        ["on-no-quorum", resource, "io-error"] => {
            lab.configure(resource, |conf| conf.fails_without_quorum = true);
        }
        ["drbd-network"] => {
            lab.with(|fleet| fleet.hosts.values_mut().for_each(Host::add_drbd_network))
        }
        ["direct-cable", one, other] => lab.with(|fleet| {
            fleet.add_direct_cable(one);
            fleet.add_direct_cable(other);
        }),
        ["storage"] => lab.with(|fleet| {
            fleet.add_storage();
            for host in fleet.hosts.values_mut() {
                host.root_ssh = true;
            }
        }),
        ["unfenced"] => lab.with(Fleet::refuse_fencing),
        ["group", host, name, gib] => {
            let gib: u64 = gib.parse().map_err(|_| "GiB are expected")?;
            lab.with(|fleet| {
                let groups = &mut fleet.host_mut(host).groups;
                groups.retain(|it| it.name != name);
                groups.push(Group {
                    name: name.to_string(),
                    bytes: gib << 30,
                    sector_bytes: 512,
                    ..Group::default()
                });
            });
        }
        ["sectors", host, name, bytes] => {
            let bytes = bytes.parse().map_err(|_| "bytes are expected")?;
            lab.with(|fleet| {
                let mut groups = fleet.host_mut(host).groups.iter_mut();
                groups
                    .find(|it| it.name == name)
                    .map(|it| it.sector_bytes = bytes)
            })
            .ok_or("no such group")?;
        }
        ["spare-slot", resource] => lab.with(|fleet| {
            let hosts = fleet.resource(resource).expect("a resource").on.keys();
            for host in Vec::from_iter(hosts.filter(|it| fleet.is_v9(it)).cloned()) {
                let slots = fleet.other_hosts(&host, resource).len() + 1;
                fleet.change_volumes(&host, resource, |it| it.slots = Some(slots));
            }
        }),
        ["raid", resource, host] => {
            lab.with(|fleet| fleet.change_volumes(host, resource, |it| it.kind = VolumeKind::Raid))
        }
        ["thin", resource, host, gib] => {
            let gib: u64 = gib.parse().map_err(|_| "GiB are expected")?;
            lab.with(|fleet| {
                fleet.change_volumes(host, resource, |it| {
                    it.kind = VolumeKind::Thin("pool".into())
                });
                fleet.host_mut(host).volumes.push(LogicalVolume {
                    group: "vg0".to_string(),
                    name: "pool".to_string(),
                    bytes: gib << 30,
                    kind: VolumeKind::Pool,
                    ..LogicalVolume::default()
                });
            });
        }
        ["write-zeroes"] => lab.with(|fleet| fleet.disks_zero_blocks = true),
        ["disk-speed", mib] => {
            let mib = mib.parse().map_err(|_| "MiB are expected")?;
            lab.with(|fleet| fleet.disk_speed = Some(mib));
        }
        ["snapshot-use", host, percent] => {
            let percent = percent.parse().map_err(|_| "a percentage is expected")?;
            lab.with(|fleet| {
                for volume in &mut fleet.host_mut(host).volumes {
                    if matches!(volume.kind, VolumeKind::Snapshot(_)) {
                        volume.used_percent = percent;
                    }
                }
            });
        }
        ["slow-resize", time] => {
            let takes = super::words::millis(time)?;
            lab.with(|fleet| fleet.resize_takes = takes);
        }
        ["new-utils", host] => lab.with(|fleet| fleet.host_mut(host).utils = Version::new(9, 26)),
        ["qnetd", host] => crate::programs::qdevice::install_qnetd(lab, host),
        ["floating", resource] => lab.configure(resource, |conf| conf.is_floating = true),
        ["corrupt", resource, host, kib] => {
            let kib = kib.parse().map_err(|_| "KiB are expected")?;
            lab.with(|fleet| replica(fleet, host, resource).map(|replica| replica.corrupt = kib))?;
            lab.configure(resource, |conf| conf.verifies = true);
        }
        ["verify-alg", resource] => lab.configure(resource, |conf| conf.verifies = true),
        ["protocol", resource, protocol] => {
            lab.configure(resource, |conf| conf.protocol = Some(protocol.into()));
        }
        ["protocol", resource, protocol, hosts] => {
            connection(lab, resource, hosts, |net| {
                net.protocol = Protocol::from(protocol)
            })?;
        }
        ["fencing", resource, policy, hosts] => {
            connection(lab, resource, hosts, |net| {
                net.fencing = Fencing::from(policy)
            })?;
        }
        ["net-option", resource, hosts, option, value] => {
            for host in hosts.split(',') {
                edit_file(lab, host, resource, |conf| {
                    conf.other_net_options.insert(option.into(), value.into());
                })?;
            }
        }
        ["port", resource, host, port] => {
            let port = port.parse().map_err(|_| "a port is expected")?;
            edit_file(lab, host, resource, |conf| conf.port = Some(port))?;
        }
        ["protocol-on", resource, host, protocol] => {
            let protocol = Some(Protocol::from(protocol));
            lab.with(|fleet| {
                replica(fleet, host, resource).map(|it| it.configured.protocol = protocol)
            })?;
        }
        ["become-primary-on", resource, hosts] => {
            lab.configure(resource, |conf| conf.become_primary_on = Some(hosts.into()));
        }
        _ => return Ok(false),
    }
    Ok(true)
}

/// Changes drbd.conf on one host, as if it had been so when the resource came up.
fn edit_file(
    lab: &Lab,
    host: &str,
    resource: &str,
    change: impl Fn(&mut Conf),
) -> Result<(), String> {
    lab.with(|fleet| {
        let replica = replica(fleet, host, resource)?;
        change(&mut replica.configured);
        change(&mut replica.options);
        Ok(())
    })
}

fn replica<'a>(
    fleet: &'a mut Fleet,
    host: &str,
    resource: &str,
) -> Result<&'a mut Replica, String> {
    fleet
        .replica_mut(host, resource)
        .ok_or_else(|| "no such resource there".to_string())
}

fn connection(
    lab: &Lab,
    resource: &str,
    hosts: &str,
    change: impl Fn(&mut Net),
) -> Result<(), String> {
    let (a, b) = hosts.split_once(',').ok_or("HOST,HOST is expected")?;
    lab.with(|fleet| fleet.configure_net(resource, [a, b], change));
    Ok(())
}
