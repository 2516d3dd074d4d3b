//! `lab new`: creates hosts from a preset.

use crate::cli::{Fault, as_fault, build};
use clap::{Args, ValueEnum};
use sim::model::stacked::Form;
use sim::processes::Folder;
use sim::{DiskForm, Lab};
use std::path::{Path, PathBuf};
use xen_drbd::core::drbd::{DrbdVersion, Fencing};
use xen_drbd::core::report::xen::Toolstack;

/// Real seconds for each simulated second of copying: 512 MiB are copied in 5 simulated seconds,
/// about 2 real ones.
const PACE: f64 = 0.3;

/// In the words of a scenario's `--- fleet`.
const FIVE_HOSTS: &str = "\
host dom0-alpha 9 xl
host dom0-beta 9 xl
host dom0-gamma 9 xl
host dom0-delta 9 xl
host dom0-epsilon 9 xl
introduce
resource web 1 dom0-alpha,dom0-beta,dom0-gamma
resource mail 2 dom0-gamma,dom0-delta,dom0-epsilon
domu web 512 dom0-alpha,dom0-beta,dom0-gamma drbd:web,xvda,w
domu mail 512 dom0-gamma,dom0-delta,dom0-epsilon drbd:mail,xvda,w
table dom0-alpha: web dom0-beta,dom0-gamma
table dom0-gamma: mail dom0-delta,dom0-epsilon
auto dom0-alpha web
auto dom0-gamma mail
starts dom0-alpha web
starts dom0-gamma mail
";

#[derive(Debug, Args)]
pub struct New {
    /// The directory, which is created
    target: PathBuf,
    /// Which hosts to create
    #[arg(long, value_enum, default_value_t = Preset::Article)]
    preset: Preset,
    /// The version of DRBD
    #[arg(long, value_name = "8.3|8.4|9", default_value = "8.4", value_parser = ["8.3", "8.4", "9"])]
    drbd: String,
    /// The toolstack of Xen
    #[arg(long, value_name = "xl|xm", default_value = "xl", value_parser = ["xl", "xm"])]
    toolstack: String,
    /// How the domU configs name their disks
    #[arg(long, value_name = "drbd|phy", default_value = "drbd", value_parser = ["drbd", "phy"])]
    disks: String,
    /// Real seconds for a simulated one while memory is copied
    #[arg(long, value_name = "FACTOR", default_value_t = PACE)]
    pace: f64,
    /// With the drbd.conf of docs/pacemaker.md
    #[arg(long)]
    pacemaker: bool,
    /// With a BMC for each host in power-tab.txt
    #[arg(long)]
    switches: bool,
    /// With a second network, for DRBD
    #[arg(long)]
    drbd_network: bool,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Preset {
    /// Three hosts, eight domUs
    Article,
    /// Two hosts, one domU
    Pair,
    /// Three hosts, one domU with three replicas and a quorum; always DRBD 9
    Three,
    /// Five hosts, two domUs with three replicas each; always DRBD 9
    Five,
    /// Two hosts, two domUs on logical volumes of one resource with two Primaries
    Lvm,
    /// The pair before its first migration: no keys, no table and no disk
    Fresh,
}

impl New {
    /// Three hosts with eight domUs.
    pub fn article(target: PathBuf) -> New {
        let word = str::to_string;
        New {
            target,
            preset: Preset::Article,
            drbd: word("8.4"),
            toolstack: word("xl"),
            disks: word("drbd"),
            pace: PACE,
            pacemaker: false,
            switches: false,
            drbd_network: false,
        }
    }
}

pub fn make(new: &New, tool: Option<&Path>) -> Result<Folder, Fault> {
    let generation = match new.drbd.as_str() {
        _ if matches!(new.preset, Preset::Three | Preset::Five) => DrbdVersion::V9,
        "8.3" => DrbdVersion::V83,
        "8.4" => DrbdVersion::V84,
        _ => DrbdVersion::V9,
    };
    let toolstack = if new.toolstack == "xm" {
        Toolstack::Xm
    } else {
        Toolstack::Xl
    };
    let form = if new.disks == "phy" {
        DiskForm::Phy
    } else {
        DiskForm::Script
    };
    let lab = match new.preset {
        Preset::Article => Lab::article_of(generation, toolstack, form),
        Preset::Pair => Lab::pair(generation, toolstack, form),
        Preset::Three => {
            let lab = Lab::three(toolstack, form);
            lab.configure("web", |conf| conf.quorum = true);
            lab
        }
        Preset::Five => as_fault(sim::script::set_up(FIVE_HOSTS).map_err(std::io::Error::other))?,
        Preset::Lvm => Lab::on_one_resource(generation, toolstack, &Form::Volume),
        Preset::Fresh => before_setup(Lab::pair(generation, toolstack, form)),
    };
    write_drbd_conf(&lab, generation);
    // `setup ALL` needs root's own ssh.
    lab.with(|fleet| {
        for host in fleet.hosts.values_mut() {
            host.root_ssh = true;
        }
    });
    if new.drbd_network || matches!(new.preset, Preset::Fresh) {
        lab.with(|f| {
            f.hosts
                .values_mut()
                .for_each(sim::model::Host::add_drbd_network)
        });
    }
    if new.switches {
        sim::programs::fence_agents::write_power_tables(&lab);
    }
    if new.pacemaker {
        lab.with(|f| f.has_handlers = true);
        for resource in lab.fleet().resources {
            lab.configure(&resource.name, |conf| conf.fencing = Fencing::Stonith);
        }
    }
    lab.with(|fleet| fleet.add_storage());
    // `create` makes HVM guests.
    for host in lab.with(|fleet| Vec::from_iter(fleet.hosts.keys().cloned())) {
        lab.put(&host, "/usr/libexec/xen-qemu-system-i386", "");
    }
    if matches!(new.preset, Preset::Fresh) {
        lab.with(|fleet| {
            fleet
                .host_mut("dom0-alpha")
                .volumes
                .push(installed_system())
        });
    }
    let folder = as_fault(Folder::make(&new.target, lab, &build::programs(tool)?))?;
    as_fault(folder.set_pace(new.pace))?;
    Ok(folder)
}

/// Takes the pair back to where docs/first-migration.md begins: there is no key or disk, and only the
/// domU's home has its config.
fn before_setup(lab: Lab) -> Lab {
    let has_xl = lab.with(|fleet| fleet.host("dom0-alpha").xl.is_some());
    let toolstack = if has_xl { "xl" } else { "xm" };
    lab.run("dom0-alpha", &[toolstack, "destroy", "web"]);
    lab.with(|fleet| {
        fleet.resources.clear();
        fleet.acknowledged.clear();
        for host in fleet.hosts.values_mut() {
            let key = format!("/root/.ssh/xen-migrate-{}", host.name);
            for path in [
                &key,
                &format!("{key}.pub"),
                "/root/.ssh/authorized_keys",
                "/etc/xen/migrate-tab.txt",
                "/etc/xen/web.cfg",
            ] {
                host.files.remove(path);
            }
        }
    });
    lab
}

/// The plain volume on which docs/first-migration.md installs Debian.
fn installed_system() -> sim::model::lvm::LogicalVolume {
    sim::model::lvm::LogicalVolume {
        group: "vg0".to_string(),
        name: "web-plain".to_string(),
        bytes: 1 << 30,
        has_held_data: true,
        ..Default::default()
    }
}

/// Sets what docs/first-migration.md asks for in drbd.conf. DRBD 8.3 cannot allow two Primaries at
/// run time.
pub fn write_drbd_conf(lab: &Lab, generation: DrbdVersion) {
    for resource in lab.fleet().resources.iter().filter(|it| !it.is_shared()) {
        lab.configure(&resource.name, |conf| {
            conf.two_primaries = generation == DrbdVersion::V83;
            conf.fencing = Fencing::ResourceOnly;
        });
    }
}
