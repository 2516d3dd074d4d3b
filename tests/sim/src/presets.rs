//! Ready-made sets of hosts, and functions that build others.

use crate::Lab;
use crate::hotplug::{OUR_SCRIPT, SCRIPT_PATH};
use crate::model::domu_config::mac_from;
use crate::model::helper;
use crate::model::stacked::{Form, Layout, SECTORS, Stacked};
use crate::model::{Conf, Host, PeerLink, Replica, Resource, Version, VolumeConf};
use crate::programs::{Ctx, run};
use xen_drbd::core::drbd::{DrbdVersion, Fencing};
use xen_drbd::core::report::xen::Toolstack;

/// How a domU's config names its DRBD disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskForm {
    /// `drbd:web`, attached by the hotplug script `block-drbd`.
    Script,
    /// `phy:/dev/drbd1`.
    Phy,
}

impl DiskForm {
    /// The entry of `disk` in a domU's config.
    pub fn line(self, resource: &str, minor: u32, vdev: &str) -> String {
        match self {
            DiskForm::Script => format!("drbd:{resource},{vdev},w"),
            DiskForm::Phy => format!("phy:/dev/drbd{minor},{vdev},w"),
        }
    }
}

impl Lab {
    /// Two hosts, `dom0-alpha` and `dom0-beta`, and the domU `web` on the resource `web` (minor 1),
    /// running on alpha.
    ///
    /// Alpha is web's home: its table sends web to beta. Each host has the other's dedicated key,
    /// and root cannot log in otherwise.
    pub fn pair(generation: DrbdVersion, toolstack: Toolstack, form: DiskForm) -> Lab {
        let lab = Lab::new(1);
        lab.host("dom0-alpha", generation, toolstack);
        lab.host("dom0-beta", generation, toolstack);
        lab.resource("web", 1, &["dom0-alpha", "dom0-beta"]);
        lab.domu(
            "web",
            512,
            &[&form.line("web", 1, "xvda")],
            &["dom0-alpha", "dom0-beta"],
        );
        lab.put(
            "dom0-alpha",
            "/etc/xen/migrate-tab.txt",
            "# <domu_name>  <host_name>  <options>\nweb  dom0-beta  --live\n",
        );
        lab.put(
            "dom0-beta",
            "/etc/xen/migrate-tab.txt",
            "# <domu_name>  <host_name>  <options>\n",
        );
        lab.exchange_keys();
        lab.start("dom0-alpha", "web");
        lab
    }

    /// Like the pair, on DRBD 9 and with a third replica on `dom0-gamma`.
    pub fn three(toolstack: Toolstack, form: DiskForm) -> Lab {
        let lab = Lab::new(1);
        let hosts = ["dom0-alpha", "dom0-beta", "dom0-gamma"];
        let heading = "# <domu_name>  <host_name>  <options>\n";
        for host in hosts {
            lab.host(host, DrbdVersion::V9, toolstack);
            lab.put(host, "/etc/xen/migrate-tab.txt", heading);
        }
        lab.resource("web", 1, &hosts);
        lab.domu("web", 512, &[&form.line("web", 1, "xvda")], &hosts);
        let table = format!("{heading}web  dom0-beta,dom0-gamma  --live\n");
        lab.put("dom0-alpha", "/etc/xen/migrate-tab.txt", &table);
        lab.exchange_keys();
        lab.start("dom0-alpha", "web");
        lab
    }

    /// Two hosts with the resource `big`, which is Primary on both. `web` runs on alpha and `mail` on
    /// beta, each at home, on a logical volume or in an image on that resource.
    pub fn on_one_resource(generation: DrbdVersion, toolstack: Toolstack, form: &Form) -> Lab {
        let lab = Lab::new(1);
        let [alpha, beta] = ["dom0-alpha", "dom0-beta"];
        lab.host(alpha, generation, toolstack);
        lab.host(beta, generation, toolstack);
        let conf = Conf {
            two_primaries: true,
            ..Conf::default()
        };
        lab.resource_of("big", &[0], &[alpha, beta], conf);
        lab.exchange_keys();
        for (domu, home, peer) in [("web", alpha, beta), ("mail", beta, alpha)] {
            let (path, prefix) = match form {
                Form::Image(_) => (format!("/srv/guests/{domu}.img"), "file"),
                _ => (format!("/dev/guests/{domu}"), "phy"),
            };
            lab.stack("big", &path, form.clone(), &[alpha, beta]);
            let disk = format!("{prefix}:{path},xvda,w");
            lab.domu(domu, 512, &[&disk], &[home, peer]);
            let table = format!("# <domu_name>  <host_name>  <options>\n{domu}  {peer}  --live\n");
            lab.put(home, "/etc/xen/migrate-tab.txt", &table);
            lab.start(home, domu);
        }
        lab
    }

    /// Puts a volume, an image or a link on a resource, and makes it ready on these hosts.
    pub fn stack(&self, resource: &str, path: &str, form: Form, hosts: &[&str]) {
        let needs_primary = form != Form::Link;
        if let Form::Image(file_system) = &form {
            let all = self.with(|f| f.resource(resource).map(|it| it.on.clone()));
            for host in all.unwrap_or_default().keys() {
                self.put(host, &format!("/sbin/fsck.{file_system}"), "");
            }
        }
        let layout = Layout {
            sectors: SECTORS,
            first_extent: 0,
        };
        let stacked = Stacked {
            path: path.to_string(),
            form,
            layout,
            active: hosts.iter().map(|it| (it.to_string(), layout)).collect(),
        };
        self.with(|f| {
            let resource = f.resource_mut(resource).expect("a resource");
            resource.stacked.push(stacked);
        });
        for host in hosts.iter().filter(|_| needs_primary) {
            let ran = self.run(host, &["drbdadm", "primary", resource]);
            assert_eq!(ran.code, 0, "{host}: {}", ran.err);
        }
    }

    /// Gives a host `disk none` for a resource, as a tiebreaker has.
    pub fn make_diskless(&self, host: &str, resource: &str) {
        self.with(|f| {
            f.replica_mut(host, resource).expect("a replica").client = true;
            f.detach(host, resource);
        });
    }

    /// Three hosts on DRBD 8.4. Each domU runs on alpha, its home, and has a replica on the host
    /// named with it. `memory` is in MiB.
    pub fn home_of(seed: u64, memory: u64, domus: &[(&str, &str)]) -> Lab {
        let lab = Lab::new(seed);
        let home = "dom0-alpha";
        for host in [home, "dom0-beta", "dom0-gamma"] {
            lab.host(host, DrbdVersion::V84, Toolstack::Xl);
        }
        let mut table = String::new();
        for (n, (domu, partner)) in domus.iter().enumerate() {
            let minor = n as u32 + 1;
            lab.resource(domu, minor, &[home, partner]);
            lab.domu(
                domu,
                memory,
                &[&DiskForm::Script.line(domu, minor, "xvda")],
                &[home, partner],
            );
            table += &format!("{domu}  {partner}  --live\n");
        }
        lab.put(home, "/etc/xen/migrate-tab.txt", &table);
        lab.exchange_keys();
        domus.iter().for_each(|(domu, _)| lab.start(home, domu));
        lab
    }

    /// Two hosts with the domUs `g001`, `g002` and so on, each on a resource with fencing. They run
    /// on alpha, which starts them at boot and has sent beta its list.
    pub fn pair_with_guests(generation: DrbdVersion, count: u32) -> Lab {
        let lab = Lab::new(1);
        let hosts = ["dom0-alpha", "dom0-beta"];
        let [home, standby] = hosts;
        for host in hosts {
            lab.host(host, generation, Toolstack::Xl);
            lab.with(|f| f.host_mut(host).memory = 65536);
        }
        let mut table = String::new();
        for minor in 1..=count {
            let domu = Lab::guest_name(minor);
            lab.resource(&domu, minor, &hosts);
            lab.configure(&domu, |conf| conf.fencing = Fencing::ResourceOnly);
            let disk = DiskForm::Script.line(&domu, minor, "xvda");
            lab.domu(&domu, 64, &[&disk], &hosts);
            let config = lab.file(home, &format!("/etc/xen/{domu}.cfg"));
            let at_boot = format!("/etc/xen/drbd-auto/{domu}.cfg");
            lab.put(home, &at_boot, &config.expect("its config"));
            table += &format!("{domu}  {standby}\n");
            lab.start(home, &domu);
        }
        lab.put(home, "/etc/xen/migrate-tab.txt", &table);
        lab.exchange_keys();
        lab.run(home, &["xen-migrate", "check", "--sync"]);
        lab
    }

    /// Hosts h01, h02 and so on, which run and boot the domUs g001, g002 and so on in turn. The
    /// standbys of each host's domUs are scattered over the others. `setup ALL` has connected them.
    pub fn scattered(generation: DrbdVersion, host_count: u32, guest_count: u32) -> Lab {
        let lab = Lab::new(1);
        let hosts: Vec<String> = (1..=host_count).map(|n| format!("h{n:02}")).collect();
        for host in &hosts {
            lab.host(host, generation, Toolstack::Xl);
            lab.with(|f| f.host_mut(host).memory = 65536);
            lab.with(|f| f.host_mut(host).root_ssh = true);
        }
        for index in 0..guest_count {
            let distance = 1 + (index / host_count) % (host_count - 1);
            let [home, standby] =
                [index, index + distance].map(|n| hosts[(n % host_count) as usize].as_str());
            let (domu, minor) = (Lab::guest_name(index + 1), index + 1);
            lab.resource(&domu, minor, &[home, standby]);
            lab.configure(&domu, |conf| conf.fencing = Fencing::ResourceOnly);
            let disk = DiskForm::Script.line(&domu, minor, "xvda");
            lab.domu(&domu, 64, &[&disk], &[home, standby]);
            let config = lab.file(home, &format!("/etc/xen/{domu}.cfg"));
            lab.put(
                home,
                &format!("/etc/xen/drbd-auto/{domu}.cfg"),
                &config.expect("its config"),
            );
            let table = lab
                .file(home, "/etc/xen/migrate-tab.txt")
                .unwrap_or_default();
            lab.put(
                home,
                "/etc/xen/migrate-tab.txt",
                &format!("{table}{domu}  {standby}\n"),
            );
            lab.start(home, &domu);
        }
        let ran = lab.run(&hosts[0], &["xen-migrate", "setup", "ALL", "--install"]);
        assert_eq!(ran.code, 0, "{}", ran.err);
        lab
    }

    /// The name of a domU of [`Lab::pair_with_guests`], and of its resource. The first has number
    /// 1.
    pub fn guest_name(number: u32) -> String {
        format!("g{number:03}")
    }

    /// Three hosts with eight domUs, as in `lab tour`: four at home on alpha, two on beta, two on
    /// gamma, all running.
    pub fn article() -> Lab {
        Lab::article_of(DrbdVersion::V84, Toolstack::Xl, DiskForm::Script)
    }

    /// The same with another version of DRBD, toolstack or form of disk.
    pub fn article_of(generation: DrbdVersion, toolstack: Toolstack, form: DiskForm) -> Lab {
        let lab = Lab::new(7);
        let hosts = ["dom0-alpha", "dom0-beta", "dom0-gamma"];
        for host in hosts {
            lab.host(host, generation, toolstack);
        }
        let domus = [
            ("my-domu-1", 0, 1),
            ("my-domu-2", 0, 1),
            ("my-domu-3", 0, 2),
            ("my-domu-4", 0, 2),
            ("my-domu-5", 1, 0),
            ("my-domu-6", 1, 2),
            ("my-domu-7", 2, 0),
            ("my-domu-8", 2, 1),
        ];
        let mut tables = [
            "# <domu_name>  <host_name>  <options>\n".to_string(),
            String::new(),
            String::new(),
        ];
        for (n, (name, home, peer)) in domus.iter().enumerate() {
            let pair = [hosts[*home], hosts[*peer]];
            let minor = n as u32 + 1;
            lab.resource(name, minor, &pair);
            lab.domu(name, 512, &[&form.line(name, minor, "xvda")], &pair);
            tables[*home] += &format!("{name}       {}      --live\n", hosts[*peer]);
        }
        for (host, table) in hosts.iter().zip(&tables) {
            lab.put(host, "/etc/xen/migrate-tab.txt", table);
        }
        lab.exchange_keys();
        for (name, home, _) in domus {
            lab.start(hosts[home], name);
        }
        lab
    }

    pub fn host(&self, name: &str, generation: DrbdVersion, toolstack: Toolstack) {
        self.with(|f| {
            let mut host = Host::new(name, f.hosts.len() + 1);
            host.drbd = generation;
            if toolstack == Toolstack::Xm {
                host.xl = None;
                host.xm = Some(Version::new(4, 1));
            }
            if generation == DrbdVersion::V83 {
                host.utils = Version::new(8, 3);
            }
            f.hosts.insert(name.to_string(), host);
        });
        self.install(name);
    }

    /// Pulls the plug of a host, and boots a new machine with its name and address. That has Xen,
    /// DRBD with the same configuration, and xen-drbd, and root of the other hosts may log in. Its
    /// disks are blank, and it has no keys, no table and no domU configs. In a fleet with
    /// storage, it has neither volumes nor resources.
    pub fn replace_host(&self, name: &str) {
        self.with(|f| {
            f.power_off(name);
            f.log(format!("{name}: replaced"));
            for resource in &mut f.resources {
                if let Some(replica) = resource.on.get_mut(name) {
                    replica.replace_disks();
                }
            }
            let host = f.host_mut(name);
            host.files.erase();
            host.groups.clear();
            host.volumes.clear();
            host.syslog.clear();
            host.hotplug_log.clear();
            host.root_ssh = true;
        });
        self.install(name);
        if self.with(|f| f.has_storage) {
            self.with(|f| f.add_storage());
        }
        self.with(|f| f.boot(name));
    }

    /// Writes the files of a newly installed host.
    fn install(&self, name: &str) {
        self.put(
            name,
            "/etc/drbd.conf",
            "include \"drbd.d/global_common.conf\";\ninclude \"drbd.d/*.res\";\n",
        );
        if !self.with(|f| f.is_in_folder()) {
            self.put(name, "/etc/xen/drbd-auto/.keep", "");
        }
        self.put(name, SCRIPT_PATH, OUR_SCRIPT);
        self.put(name, helper::OUR_HELPER, "");
        self.put(
            name,
            helper::PARAMETER,
            &format!("{}\n", helper::OUR_HELPER),
        );
        if self.with(|f| f.host(name).drbd) == DrbdVersion::V84 {
            self.put(name, "/sys/module/drbd/parameters/disable_sendpage", "Y\n");
        }
    }

    /// Adds a resource with one volume: Secondary on all hosts, connected, UpToDate.
    pub fn resource(&self, name: &str, minor: u32, hosts: &[&str]) {
        self.resource_of(name, &[minor], hosts, Conf::default());
    }

    /// The same with several volumes, and options of the config file.
    pub fn resource_of(&self, name: &str, minors: &[u32], hosts: &[&str], conf: Conf) {
        self.with(|f| {
            let generation = f.fresh_generation();
            let volumes: Vec<VolumeConf> = minors
                .iter()
                .enumerate()
                .map(|(n, minor)| VolumeConf {
                    number: n as u32,
                    minor: *minor,
                    device: format!("/dev/drbd{minor}"),
                    disk: if n == 0 {
                        format!("/dev/vg0/{name}")
                    } else {
                        format!("/dev/vg0/{name}-{n}")
                    },
                })
                .collect();
            let mut resource = Resource {
                name: name.to_string(),
                implicit: volumes.len() == 1,
                port: 7788 + f.resources.len() as u16,
                sync_takes: 3000,
                bytes: 0,
                on: Default::default(),
                stacked: Vec::new(),
                volumes,
            };
            let count = resource.volumes.len();
            for (node, host) in hosts.iter().enumerate() {
                let mut replica = Replica::new(node as u32, conf.clone(), count, generation);
                // The first generation has left a random one in its host's unused bitmap UUIDs.
                if node == 0 && f.is_v9(host) {
                    replica.spare_base = generation.rotate_left(8) & !1;
                }
                for peer in hosts.iter().filter(|p| *p != host) {
                    replica
                        .peers
                        .insert((*peer).to_string(), PeerLink::new(count));
                }
                resource.on.insert((*host).to_string(), replica);
            }
            f.resources.push(resource);
            for host in hosts {
                f.drbd_up(host, name);
            }
        });
    }

    /// Changes the options in drbd.conf on all hosts, and applies them.
    pub fn configure(&self, resource: &str, change: impl Fn(&mut Conf)) {
        self.with(|f| {
            if let Some(resource) = f.resource_mut(resource) {
                for replica in resource.on.values_mut() {
                    change(&mut replica.configured);
                    replica.options = replica.configured.clone();
                }
            }
            f.count_votes();
        });
    }

    /// Writes a domU's config to `/etc/xen/NAME.cfg` on these hosts, and to `/etc/xen/drbd-auto` on
    /// the first, its home.
    pub fn domu(&self, name: &str, memory: u64, disks: &[&str], hosts: &[&str]) {
        let disks: Vec<String> = disks.iter().map(|d| format!("'{d}'")).collect();
        let mac = mac_from(name);
        let text = format!(
            "name    = \"{name}\"\ntype    = \"pvh\"\nkernel  = \"/root/domu/vmlinuz\"\nmemory  = {memory}\nvcpus   = 1\nvif     = [ 'mac={mac},bridge=xenbr0' ]\ndisk    = [ {} ]\n",
            disks.join(", ")
        );
        for host in hosts {
            self.put(host, &format!("/etc/xen/{name}.cfg"), &text);
        }
        for host in self.with(|fleet| fleet.hosts.keys().cloned().collect::<Vec<_>>()) {
            self.put(&host, "/root/domu/vmlinuz", "");
        }
        if let Some(home) = hosts.first() {
            self.put(home, &format!("/etc/xen/drbd-auto/{name}.cfg"), &text);
        }
    }

    /// Gives each host a dedicated key, and authorizes it on all others, as `xen-migrate setup`
    /// does.
    pub fn exchange_keys(&self) {
        let hosts: Vec<String> = self.with(|f| f.hosts.keys().cloned().collect());
        for host in &hosts {
            let key = format!("/root/.ssh/xen-migrate-{host}");
            if self.file(host, &key).is_none() {
                let argv =
                    ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", &key].map(str::to_string);
                run(&Ctx::new(self, host, 0, None), &argv);
            }
        }
        for host in &hosts {
            for peer in hosts.iter().filter(|p| *p != host) {
                self.trust(host, peer);
            }
        }
    }

    /// Authorizes the dedicated key of `peer` on `host`.
    pub fn trust(&self, host: &str, peer: &str) {
        let public = self
            .file(peer, &format!("/root/.ssh/xen-migrate-{peer}.pub"))
            .unwrap_or_default();
        let address = self.with(|f| f.host(peer).address.clone());
        let line = format!(
            "from=\"{address}\",restrict,command=\"/usr/local/bin/xen-migrate migrate2 --peer {peer}\" {public}"
        );
        let before = self
            .file(host, "/root/.ssh/authorized_keys")
            .unwrap_or_default();
        self.put(
            host,
            "/root/.ssh/authorized_keys",
            &format!("{before}{line}"),
        );
    }

    /// Starts a domU without any check: promotes its resource if the toolstack does not, and
    /// creates the domain.
    pub fn start(&self, host: &str, name: &str) {
        let toolstack = if self.with(|f| f.host(host).xl.is_some()) {
            "xl"
        } else {
            "xm"
        };
        let phy = self
            .file(host, &format!("/etc/xen/{name}.cfg"))
            .is_some_and(|t| t.contains("phy:"));
        if phy && !self.with(|f| f.host(host).promotes_on_open()) {
            for resource in self
                .with(|f| f.resources_of(host))
                .iter()
                .filter(|r| r.as_str() == name)
            {
                self.run(host, &["drbdadm", "primary", resource]);
            }
        }
        let has_our_script = self.with(|f| f.host(host).has_our_script());
        if has_our_script {
            self.use_old_script(host);
        }
        let ran = self.run(
            host,
            &[toolstack, "create", &format!("/etc/xen/{name}.cfg")],
        );
        assert_eq!(ran.code, 0, "{}: {name} does not start: {}", host, ran.err);
        if has_our_script {
            self.put(host, SCRIPT_PATH, OUR_SCRIPT);
        }
    }

    /// Gives a host the `block-drbd` of drbd-utils, which promotes whenever DRBD lets it.
    pub fn use_old_script(&self, host: &str) {
        self.put(host, SCRIPT_PATH, "#!/bin/bash\n");
    }
}
