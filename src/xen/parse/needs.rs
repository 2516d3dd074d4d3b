//! Reads from `xl list -l` what a domain needs on another host.
//!
//! The input is libxl's config of one domain as JSON. `c_info` in it is libxl's create info, and
//! `b_info`, here called `build`, is its build info. `kind` is the guest type, such as `pv` or
//! `hvm`. libxl leaves out most values that are at their default.

use crate::core::host_facts::exposure::Exposure;
use crate::core::host_facts::needs::{ConsolePort, Needs};
use crate::core::paths::file_name;
use crate::core::report::xen::DomainDisk;
use serde_json::Value;

const KIB_IN_MIB: u64 = 1024;
const KIB_IN_PAGE: u64 = 4;

/// The scripts that come with Xen or with this program.
const USUAL_SCRIPTS: [&str; 6] = [
    "block",
    "block-drbd",
    "vif-bridge",
    "vif-nat",
    "vif-openvswitch",
    "vif-route",
];

/// What a domain needs on another host. `config` is that of one domain, whose `kind` and `disks`
/// were read already.
pub(super) fn needs(config: &Value, kind: Option<&str>, disks: &[DomainDisk]) -> Needs {
    let build = &config["b_info"];
    let has_stub_domain = is_true(&build["device_model_stubdomain"]);
    let own_qemu = path(&build["device_model"]);
    let mut files = disk_files(disks);
    files.extend(scripts(config));
    files.extend(own_qemu.clone());
    let pool = config["c_info"]["pool_name"].as_str();
    // For each MiB of the guest, Xen needs one page for the P2M map and one for shadow page tables.
    // A PV guest has no P2M map, and a guest with hardware-assisted paging (HAP) has no shadow, so
    // these need one page.
    let has_p2m_and_shadow = kind != Some("pv") && config["c_info"]["hap"] == "False";
    let pages_per_mib = if has_p2m_and_shadow { 2 } else { 1 };
    Needs {
        overhead: overhead(build, has_stub_domain, pages_per_mib),
        // Up to Xen 4.16, two pages are counted for every guest.
        overhead_up_to_4_16: Some(overhead(build, has_stub_domain, 2)),
        files,
        boot_files: boot_files(build),
        qemu: kind == Some("hvm") && !has_stub_domain && own_qemu.is_none(),
        uefi: build["type.hvm"]["bios"] == "ovmf"
            && path(&build["type.hvm"]["system_firmware"]).is_none(),
        pool: pool.filter(|name| *name != "Pool-0").map(String::from),
        needed_cpu_number: highest_required_cpu(build),
        pci: items(&config["pcidevs"]).map(pci_address).collect(),
        usb: items(&config["usbdevs"]).next().is_some(),
        vnuma: items(&build["vnuma_nodes"]).next().is_some(),
        cached_disks: Some(cached_disks(config, kind, disks)),
        macs: items(&config["nics"]).map(mac).collect(),
        console_ports: console_ports(config, kind),
        exposures: exposures(config, kind),
        // The CPUID is not in the config, and is only read for an inquiry.
        cpuid: None,
    }
}

/// The settings of VNC. A guest that is not HVM has them only with a frame buffer.
fn vnc<'a>(config: &'a Value, kind: Option<&str>) -> Option<&'a Value> {
    match kind {
        Some("hvm") => Some(&config["b_info"]["type.hvm"]["vnc"]),
        _ => Some(&items(&config["vfbs"]).next()?["vnc"]),
    }
}

fn exposures(config: &Value, kind: Option<&str>) -> Vec<Exposure> {
    let mut found = Vec::new();
    if let Some(vnc) = vnc(config, kind) {
        let text = |key: &str| vnc[key].as_str().unwrap_or_default();
        // Only root can open the socket that qemu makes for `unix:PATH`.
        if text("enable") != "False"
            && text("passwd").is_empty()
            && !text("listen").starts_with("unix:")
        {
            found.push(Exposure::OpenVnc);
        }
    }
    let build = &config["b_info"];
    let loader = boot_setting(build, "bootloader").as_str();
    let is_user = |word: &Value| word.as_str().is_some_and(|it| it.starts_with("--runas"));
    if loader.map(file_name) == Some("pygrub")
        && !items(&build["bootloader_args"]).any(is_user)
        && !is_true(&build["bootloader_restrict"])
        && build["bootloader_user"].is_null()
    {
        found.push(Exposure::PygrubAsRoot);
    }
    found
}

/// The ports on which qemu must listen (`libxl__build_device_model_args_new`).
fn console_ports(config: &Value, kind: Option<&str>) -> Vec<ConsolePort> {
    let hvm = &config["b_info"]["type.hvm"];
    let mut ports = Vec::from_iter(vnc(config, kind).and_then(vnc_port));
    let spice = &hvm["spice"];
    if is_true(&spice["enable"]) {
        let numbers = ["port", "tls_port"].map(|key| spice[key].as_u64().unwrap_or(0));
        for port in numbers.into_iter().filter(|port| *port > 0) {
            let address = spice["host"].as_str().unwrap_or_default().to_string();
            ports.push(ConsolePort { address, port });
        }
    }
    ports
}

/// By default VNC is on, and takes any free port. `vnclisten` may end in the display.
fn vnc_port(vnc: &Value) -> Option<ConsolePort> {
    const PORT_OF_DISPLAY_0: u64 = 5900;
    if vnc["enable"] == "False" || vnc["findunused"] != "False" {
        return None;
    }
    let listen = vnc["listen"].as_str().unwrap_or("127.0.0.1");
    let (address, display) = match listen.rsplit_once(':') {
        Some((address, display)) => (address, display.parse().ok()?),
        None => (listen, vnc["display"].as_u64().unwrap_or(0)),
    };
    Some(ConsolePort {
        address: address.to_string(),
        port: PORT_OF_DISPLAY_0.checked_add(display)?,
    })
}

/// The MAC address of a card. Without `mac=`, `xl create -n` prints none, or zeros up to Xen 4.4.
fn mac(card: &Value) -> Option<String> {
    let mac = card["mac"].as_str()?;
    (mac != "00:00:00:00:00:00").then(|| mac.to_string())
}

/// The devices and images that Dom0 opens itself. DRBD's devices have checks of their own.
pub(crate) fn disk_files(disks: &[DomainDisk]) -> Vec<String> {
    disks
        .iter()
        .filter(|disk| disk.script.is_none() && disk.backend_domain.is_none())
        .filter(|disk| disk.target.starts_with('/'))
        .filter(|disk| disk.drbd_use().is_ok_and(|used| !used.is_drbd()))
        .map(|disk| disk.target.clone())
        .collect()
}

/// The paths of the writable disks whose writes may still be in qemu's cache when the guest is
/// suspended. This concerns only PV and PVH guests. When libxl suspends an HVM guest, it stops qemu
/// too, which flushes the cache.
fn cached_disks(config: &Value, kind: Option<&str>, disks: &[DomainDisk]) -> Vec<String> {
    if kind == Some("hvm") {
        return Vec::new();
    }
    // `disks` was read from this list, and has the same order.
    items(&config["disks"])
        .zip(disks)
        .filter(|(stored, disk)| disk.writable && !disk.cdrom && is_cached_by_qemu(stored))
        .map(|(_, disk)| disk.target.clone())
        .collect()
}

/// Whether qemu caches a disk. Unless the config names a backend, blkback gets a raw disk and qemu
/// any other (`libxl__device_disk_set_backend`). `direct-io-safe` bypasses the page cache, but qemu
/// still keeps the tables of an image.
fn is_cached_by_qemu(disk: &Value) -> bool {
    let is_raw = matches!(
        disk["format"].as_str(),
        None | Some("raw" | "empty" | "unknown")
    );
    match disk["backend"].as_str() {
        Some("qdisk") => !is_raw || disk["direct_io_safe"] != true,
        None | Some("unknown") => !is_raw,
        Some(_) => false,
    }
}

/// Xen's own memory for a domain in MiB, as `libxl__domain_need_memory_calculate` has it. The
/// config does not store libxl's defaults, so they are repeated here. `pages_per_mib` is how many
/// pages of page tables each MiB of the guest needs.
fn overhead(build: &Value, has_stub_domain: bool, pages_per_mib: u64) -> u64 {
    // A huge number is libxl's marker for a value that is not set.
    let number = |key: &str| build[key].as_u64().filter(|n| *n < u64::from(u32::MAX));
    let vcpus = number("max_vcpus").unwrap_or(1).max(1);
    // Not read with `number`, which would drop a size of 4 TiB or more.
    let max_memory_mib = build["max_memkb"].as_u64().unwrap_or(0) / KIB_IN_MIB;
    // libxl's default is 1 MiB for each vCPU, and the pages for the guest's memory.
    let default_page_tables = vcpus * KIB_IN_MIB + KIB_IN_PAGE * pages_per_mib * max_memory_mib;
    let page_tables = number("shadow_memkb")
        .filter(|kib| *kib > 0)
        .unwrap_or(default_page_tables);
    // The sum is in KiB, and begins with a fixed 2 MiB for every domain.
    let mut overhead = 2 * KIB_IN_MIB + page_tables + number("iommu_memkb").unwrap_or(0);
    if has_stub_domain {
        overhead += number("stubdomain_memkb").unwrap_or(128 * KIB_IN_MIB);
        overhead += number("video_memkb").unwrap_or(0);
    }
    overhead.div_ceil(KIB_IN_MIB)
}

/// Before Xen 4.10 these settings were in the part for PV guests, `type.pv` or `u`.
fn boot_setting<'a>(build: &'a Value, key: &str) -> &'a Value {
    [&build[key], &build["type.pv"][key], &build["u"][key]]
        .into_iter()
        .find(|value| value.is_string())
        .unwrap_or(&Value::Null)
}

/// The files in Dom0 from which the guest boots: boot loader or kernel and ramdisk, and firmware.
fn boot_files(build: &Value) -> Vec<String> {
    let setting = |key: &str| boot_setting(build, key);
    // With a boot loader, kernel and ramdisk are files inside the guest.
    let keys: &[&str] = if setting("bootloader").is_string() {
        &["bootloader"]
    } else {
        &["kernel", "ramdisk"]
    };
    let firmware = [
        "firmware",
        "system_firmware",
        "smbios_firmware",
        "acpi_firmware",
    ];
    keys.iter()
        .map(|key| setting(key))
        .chain(firmware.map(|key| &build["type.hvm"][key]))
        .filter_map(path)
        // xl replaces this path with that of its own pygrub, so it need not exist.
        .filter(|path| path != "/usr/bin/pygrub")
        .collect()
}

/// The administrator's own hotplug scripts.
fn scripts(config: &Value) -> Vec<String> {
    let mut found = Vec::new();
    for device in items(&config["disks"]).chain(items(&config["nics"])) {
        let script = device["script"].as_str().unwrap_or_default();
        let name = file_name(script);
        let is_in_dom0 = device["backend_domname"].is_null();
        if name.is_empty() || USUAL_SCRIPTS.contains(&name) || !is_in_dom0 {
            continue;
        }
        found.push(if script.starts_with('/') {
            script.to_string()
        } else {
            format!("/etc/xen/scripts/{script}")
        });
    }
    found
}

/// The highest CPU number that a host must have to run every pinned vCPU. A vCPU can run as soon as
/// the lowest of the CPUs to which it is pinned exists.
fn highest_required_cpu(build: &Value) -> u32 {
    items(&build["vcpu_hard_affinity"])
        .filter_map(|cpus| items(cpus).filter_map(Value::as_u64).min())
        .filter_map(|cpu| u32::try_from(cpu).ok())
        .max()
        .unwrap_or(0)
}

/// The address of a PCI device, such as `03:00.0`. Parts that are zero are not stored.
fn pci_address(device: &Value) -> String {
    let [bus, slot, function] = ["bus", "dev", "func"].map(|key| device[key].as_u64().unwrap_or(0));
    format!("{bus:02x}:{slot:02x}.{function:x}")
}

/// An absolute path. A name without a directory is left out: it is looked up in Xen's own, which
/// may differ between hosts.
fn path(value: &Value) -> Option<String> {
    value
        .as_str()
        .filter(|path| path.starts_with('/'))
        .map(String::from)
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// Reads a setting of libxl's type `defbool`, which is printed as a string. A plain boolean, such
/// as `direct_io_safe`, is printed as a JSON boolean.
fn is_true(flag: &Value) -> bool {
    flag == "True"
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn of_build(build: Value) -> Needs {
        needs(&json!({ "b_info": build }), Some("hvm"), &[])
    }

    #[test]
    fn the_overhead_grows_with_vcpus_and_maxmem() {
        let large = json!({ "max_vcpus": 8, "max_memkb": 32 << 20, "target_memkb": 1 << 20 });
        assert_eq!(of_build(large).overhead, 138);
        let set = json!({ "max_memkb": 65536, "shadow_memkb": 8192 });
        assert_eq!(of_build(set).overhead, 10);
        let stub = of_build(json!({
            "max_memkb": 1 << 20, "video_memkb": 8192, "device_model_stubdomain": "True"
        }));
        assert_eq!((stub.overhead, stub.qemu), (2 + 5 + 128 + 8, false));
    }

    #[test]
    fn page_tables_are_twice_as_large_without_hap_and_on_older_xen() {
        let overheads = |hap: &str, kind: &str| {
            let config = json!({ "c_info": { "hap": hap }, "b_info": { "max_memkb": 64 << 20 } });
            let needs = needs(&config, Some(kind), &[]);
            (needs.overhead, needs.overhead_up_to_4_16)
        };
        assert_eq!(overheads("True", "hvm"), (3 + 256, Some(3 + 512)));
        assert_eq!(overheads("False", "hvm"), (3 + 512, Some(3 + 512)));
        assert_eq!(overheads("False", "pv"), (3 + 256, Some(3 + 512)));
    }

    #[test]
    fn boot_files_are_those_of_the_host() {
        for (build, files) in [
            (
                json!({ "kernel": "/boot/k", "ramdisk": "/boot/r" }),
                vec!["/boot/k", "/boot/r"],
            ),
            (
                json!({ "type.pv": { "kernel": "/boot/k" } }),
                vec!["/boot/k"],
            ),
            (
                json!({ "bootloader": "pygrub", "kernel": "/in/the/guest" }),
                vec![],
            ),
            (json!({ "bootloader": "/usr/bin/pygrub" }), vec![]),
            (json!({ "bootloader": "/opt/pygrub" }), vec!["/opt/pygrub"]),
            (
                json!({ "type.hvm": { "system_firmware": "/srv/OVMF.fd" } }),
                vec!["/srv/OVMF.fd"],
            ),
        ] {
            assert_eq!(of_build(build).boot_files, files);
        }
    }

    #[test]
    fn devices_pool_and_pinning_are_read() {
        let config = json!({
            "c_info": { "pool_name": "fast" },
            "b_info": { "vcpu_hard_affinity": [[0, 9], [6, 7]], "vnuma_nodes": [{}] },
            "nics": [{ "script": "vif-vlan" }, { "script": "/etc/xen/scripts/vif-bridge" }],
            "pcidevs": [{ "bus": 3, "func": 1 }],
        });
        let needs = needs(&config, Some("pvh"), &[]);
        assert_eq!(needs.pool.as_deref(), Some("fast"));
        assert_eq!(
            (needs.needed_cpu_number, needs.vnuma, needs.qemu),
            (6, true, false)
        );
        assert_eq!(needs.files, ["/etc/xen/scripts/vif-vlan"]);
        assert_eq!(needs.pci, ["03:00.1"]);
    }
}
