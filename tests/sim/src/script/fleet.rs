//! The lines of `--- fleet`.

use super::TABLE;
use super::words::millis;
use crate::model::Conf;
use crate::model::hosts::Cpu;
use crate::model::stacked::Form;
use crate::{DiskForm, Lab, Version};
use xen_drbd::core::drbd::{DrbdVersion, Fencing};
use xen_drbd::core::report::xen::Toolstack;

/// Sets up the hosts as described in `--- fleet`.
pub fn set_up(start: &str) -> Result<Lab, String> {
    let mut lab = Lab::new(1);
    for (n, line) in start.lines().enumerate() {
        let words: Vec<&str> = line.split_whitespace().collect();
        match words.as_slice() {
            [] => {}
            [comment, ..] if comment.starts_with('#') => {}
            ["pair", g, t, f] => lab = Lab::pair(drbd_version(g)?, toolstack(t)?, form(f)?),
            ["three", t, f] => lab = Lab::three(toolstack(t)?, form(f)?),
            ["shared", g, t, f] => {
                lab = Lab::on_one_resource(drbd_version(g)?, toolstack(t)?, &stacked(f))
            }
            ["guests", g, count] => {
                let count = count.parse().map_err(|_| "not a number")?;
                lab = Lab::pair_with_guests(drbd_version(g)?, count)
            }
            ["scattered", g, hosts, guests] => {
                let number = |word: &str| word.parse().map_err(|_| "not a number");
                lab = Lab::scattered(drbd_version(g)?, number(hosts)?, number(guests)?)
            }
            ["article"] => lab = Lab::article(),
            _ => apply(&lab, &words, line)
                .map_err(|why| format!("start:{}: {why}: {line}", n + 1))?,
        }
    }
    Ok(lab)
}

pub(super) fn apply(lab: &Lab, words: &[&str], line: &str) -> Result<(), String> {
    match words {
        ["host", name, g, t] => {
            lab.host(name, drbd_version(g)?, toolstack(t)?);
            lab.put(name, TABLE, "# <domu_name>  <host_name>  <options>\n");
        }
        ["resource", name, minors, hosts] => {
            let minors = minors
                .split(',')
                .map(|m| m.parse::<u32>().map_err(|e| e.to_string()))
                .collect::<Result<Vec<_>, _>>()?;
            lab.resource_of(
                name,
                &minors,
                &hosts.split(',').collect::<Vec<_>>(),
                Conf::default(),
            );
        }
        ["domu", name, memory, hosts, disks @ ..] => {
            let memory = memory.parse::<u64>().map_err(|e| e.to_string())?;
            lab.domu(name, memory, disks, &hosts.split(',').collect::<Vec<_>>());
        }
        ["on-top", resource, form, path, hosts] => {
            let hosts: Vec<&str> = hosts.split(',').collect();
            lab.stack(resource, path, stacked(form), &hosts);
        }
        ["swap", host, path] => lab.put(host, path, &format!("{:4086}SWAPSPACE2", "")),
        ["side-by-side"] => lab.run_side_by_side(),
        ["introduce"] => lab.exchange_keys(),
        ["starts", host, name] => lab.start(host, name),
        ["table", host, ..] => {
            let host = host.trim_end_matches(':');
            let row = line
                .split_once(": ")
                .ok_or("a row is expected after `HOST: `")?
                .1;
            let before = lab.file(host, TABLE).unwrap_or_default();
            lab.put(host, TABLE, &format!("{before}{row}\n"));
        }
        ["auto", host, name] => {
            let text = lab
                .file(host, &format!("/etc/xen/{name}.cfg"))
                .ok_or("that domU has no config there")?;
            lab.put(host, &format!("/etc/xen/drbd-auto/{name}.cfg"), &text);
        }
        ["file", host, path] => lab.put(host, path.trim_end_matches(':'), ""),
        ["file", host, path, ..] => {
            let text = line
                .split_once(": ")
                .ok_or("a text is expected after `PATH: `")?
                .1;
            let text = text.replace("\\r\\n", "\r\n").replace("\\n", "\n");
            lab.put(host, path.trim_end_matches(':'), &text);
        }
        ["for-good", resource] => lab.configure(resource, |c| c.two_primaries = true),
        ["quorum", resource] => lab.configure(resource, |c| c.quorum = true),
        ["resync", resource, time] => {
            let takes = millis(time)?;
            lab.with(|f| f.resource_mut(resource).map(|r| r.sync_takes = takes))
                .ok_or("no such resource")?;
        }
        ["handlers", resource] => {
            lab.with(|f| f.has_handlers = true);
            lab.configure(resource, |c| c.fencing = Fencing::Stonith)
        }
        ["no-helper", host] => lab.put(host, crate::model::helper::PARAMETER, "/sbin/drbdadm\n"),
        ["stonith", resource] => lab.configure(resource, |c| c.fencing = Fencing::Stonith),
        ["guarded", resource] => lab.configure(resource, |c| c.fencing = Fencing::ResourceOnly),
        ["split-brain", resource, host, policies @ ..] => lab.with(|f| {
            let replica = f
                .resource_mut(resource)
                .and_then(|r| r.on.get_mut(*host))
                .ok_or("no such resource there")?;
            for (place, policy) in replica.configured.after_sb.iter_mut().zip(policies) {
                *place = (*policy != "-").then(|| policy.to_string());
            }
            replica.options.after_sb = replica.configured.after_sb.clone();
            Ok::<(), &str>(())
        })?,
        ["unadjusted", host, resource, peer] => lab.with(|f| {
            f.disconnect(host, resource, peer);
            let replica = f
                .resource_mut(resource)
                .and_then(|r| r.on.get_mut(*host))
                .ok_or("no such resource there")?;
            replica
                .peers
                .remove(*peer)
                .map(|_| ())
                .ok_or("no such peer")
        })?,
        ["clock", host, ahead] => {
            let ahead = ahead.parse().map_err(|_| "seconds are expected")?;
            lab.with(|f| f.host_mut(host).clock_ahead = ahead);
        }
        ["compat-84", host] => lab.with(|f| f.host_mut(host).compat_84 = true),
        ["xenstore-domain", host] => lab.with(|f| f.start_xenstore_domain(host)),
        ["root-ssh", host] => lab.with(|f| f.host_mut(host).root_ssh = true),
        ["no-key", host] => lab.with(|f| {
            let files = &mut f.host_mut(host).files;
            files.remove(&format!("/root/.ssh/xen-migrate-{host}"));
            files.remove(&format!("/root/.ssh/xen-migrate-{host}.pub"));
        }),
        ["memory", host, mib] => {
            let mib = mib.parse::<u64>().map_err(|e| e.to_string())?;
            lab.with(|f| f.host_mut(host).memory = mib);
        }
        ["autoballoon", host] => lab.with(|f| {
            let host = f.host_mut(host);
            host.autoballoon = true;
            host.dom0_memory += host.free_memory().saturating_sub(29);
        }),
        ["cpu", host, word] => {
            let cpu = Cpu::of_word(word).ok_or("no such CPU")?;
            lab.with(|f| f.host_mut(host).cpu = cpu);
        }
        ["bridge", host, name] => {
            lab.with(|fleet| fleet.host_mut(host).bridges.push(name.to_string()))
        }
        ["cpus", host, count] => {
            let count = count.parse().map_err(|_| "a number is expected")?;
            lab.with(|f| f.host_mut(host).cpus = count);
        }
        ["version", host, version] => {
            let (major, minor) = version.split_once('.').ok_or("4.17 is expected")?;
            let version = Version::new(
                major.parse().map_err(|_| "a number")?,
                minor.parse().map_err(|_| "a number")?,
            );
            lab.with(|f| f.host_mut(host).xl = Some(version));
        }
        _ if super::drbd::apply(lab, words)? => {}
        _ => return Err("not a line of a start".to_string()),
    }
    Ok(())
}

fn drbd_version(word: &str) -> Result<DrbdVersion, String> {
    match word {
        "8.3" => Ok(DrbdVersion::V83),
        "8.4" => Ok(DrbdVersion::V84),
        "9" => Ok(DrbdVersion::V9),
        _ => Err(format!("{word}: 8.3, 8.4 or 9 is expected")),
    }
}

fn toolstack(word: &str) -> Result<Toolstack, String> {
    match word {
        "xl" => Ok(Toolstack::Xl),
        "xm" => Ok(Toolstack::Xm),
        _ => Err(format!("{word}: xl or xm is expected")),
    }
}

/// Any other word is a file system.
fn stacked(word: &str) -> Form {
    match word {
        "lvm" => Form::Volume,
        "thin" => Form::ThinVolume,
        "link" => Form::Link,
        file_system => Form::Image(file_system.to_string()),
    }
}

fn form(word: &str) -> Result<DiskForm, String> {
    match word {
        "script" => Ok(DiskForm::Script),
        "phy" => Ok(DiskForm::Phy),
        _ => Err(format!("{word}: script or phy is expected")),
    }
}
