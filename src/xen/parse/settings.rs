//! The [`Settings`] of a config: from what `xl create -n` prints, or from the text of a file for
//! `xm`.
//!
//! Settings are flat pairs of a key and a value, such as `memory` = `1024` or `vif 0 bridge` =
//! `xenbr0`. They are used to compare the configs of a domU on two hosts by their meaning, whatever
//! the layout of the files.

use crate::core::domu_config::settings::Settings;
use crate::core::report::xen::DomainDisk;
use serde_json::Value;
use std::collections::BTreeMap;

/// The keys that are not compared: what `xl` draws at random, takes from `xl.conf`, or computes
/// from other keys; and the keys that [`of_xl`] reads itself.
const IGNORED_KEYS: [&str; 13] = [
    "uuid",
    "ms_vm_genid",
    "claim_mode",
    "run_hotplug_scripts",
    "shadow_memkb",
    "iommu_memkb",
    "devid",
    "domid",
    "target_memkb",
    "max_memkb",
    "avail_vcpus",
    "max_vcpus",
    "disks",
];

/// libxl's names, and those in the config file.
const RENAMED: [(&str, &str); 8] = [
    ("nics", "vif"),
    ("vfbs", "vfb"),
    ("pcidevs", "pci"),
    ("cmdline", "extra"),
    ("vnc passwd", "vncpasswd"),
    ("vnc listen", "vnclisten"),
    ("vnc enable", "vnc"),
    ("spice passwd", "spicepasswd"),
];

/// The settings of a config, from the JSON that `xl create -n` prints.
pub(crate) fn of_xl(config: &Value, disks: &[DomainDisk]) -> Settings {
    let mut settings = Settings::default();
    add_all(&mut settings, "", config);
    add_disks(&mut settings, disks, &config["disks"]);

    // If the file sets no maximum, xl makes it equal to the value. Such a maximum is left out, so
    // that one change does not show as two differences.
    let build = &config["b_info"];
    let memory = build["target_memkb"].as_u64().map(|kib| kib / 1024);
    let max_memory = build["max_memkb"].as_u64().map(|kib| kib / 1024);
    let vcpus = build["avail_vcpus"].as_array().map_or(1, Vec::len) as u64;
    let max_vcpus = build["max_vcpus"].as_u64();
    for (key, value) in [
        ("memory", memory),
        ("maxmem", max_memory.filter(|_| max_memory != memory)),
        ("vcpus", Some(vcpus)),
        ("maxvcpus", max_vcpus.filter(|max| *max > vcpus)),
    ] {
        if let Some(value) = value {
            settings.set(key, &value.to_string());
        }
    }
    settings
}

/// Flattens JSON into settings. The key of each value is `path`, followed by the member names and
/// array indexes that lead to it, separated by spaces.
fn add_all(settings: &mut Settings, path: &str, value: &Value) {
    match value {
        Value::Object(members) => {
            for (name, member) in members {
                if IGNORED_KEYS.contains(&name.as_str()) {
                    continue;
                }
                // These members only group others in libxl, so their names stay out of the keys:
                // `c_info` and `b_info` hold what it takes to create and to build a domain, and `u`
                // or `type.hvm` and the like what applies to one type of guest.
                let is_group = ["c_info", "b_info", "u"].contains(&name.as_str());
                if is_group || name.starts_with("type.") {
                    add_all(settings, path, member);
                } else {
                    add_all(settings, &key(path, name), member);
                }
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                let path = key(path, &index.to_string());
                // A device with nothing but defaults is still a device.
                if item.is_object() {
                    settings.set(&path, "present");
                }
                add_all(settings, &path, item);
            }
        }
        Value::Null => {}
        Value::String(text) if text == "<default>" => {}
        Value::String(text) => settings.set(path, text),
        other => settings.set(path, &other.to_string()),
    }
}

/// Appends `name` to `path`. A key that libxl names differently gets its name in the config file.
fn key(path: &str, name: &str) -> String {
    let key = format!("{path} {name}").trim_start().to_string();
    let renamed = RENAMED.iter().find(|(libxl, _)| *libxl == key);
    renamed.map_or(key, |(_, in_config)| in_config.to_string())
}

/// Adds the disks under their names in the guest. The order in the file means nothing.
/// `printed` is xl's JSON array of the same disks, which also has their formats.
fn add_disks(settings: &mut Settings, disks: &[DomainDisk], printed: &Value) {
    for (index, disk) in disks.iter().enumerate() {
        let mut words = vec![disk.target.as_str(), if disk.writable { "w" } else { "r" }];
        words.extend(disk.script.as_deref());
        words.extend(disk.backend_domain.as_deref());
        words.extend(disk.cdrom.then_some("cdrom"));
        let format = printed[index]["format"].as_str();
        words.extend(format.filter(|format| *format != "raw"));
        settings.set(&format!("disk {}", disk.vdev), &words.join(","));
    }
}

/// The settings of a config for `xm`. The file is a program and is not run, so this compares its
/// assignments as they are written, without comments, spaces and quotes. Any other line counts for
/// the assignment before it.
pub(crate) fn of_xm(text: &str) -> Settings {
    let mut values: BTreeMap<&str, String> = BTreeMap::new();
    // The lines before the first assignment are kept under this key.
    let mut key = "code";
    for line in text.lines() {
        let mut rest = line;
        if let Some((name, value)) = assignment(line) {
            (key, rest) = (name, value);
            // A later assignment replaces an earlier one.
            values.remove(key);
        }
        values
            .entry(key)
            .or_default()
            .push_str(&normalized_line(rest));
    }
    let mut settings = Settings::default();
    for (key, value) in values.iter().filter(|(_, value)| !value.is_empty()) {
        // A comma at the end of a list makes no difference.
        settings.set(key, &value.replace(",]", "]"));
    }
    settings
}

/// Splits `NAME = VALUE`. An indented line does not count, because it continues a list or a block.
fn assignment(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.split_once('=')?;
    let name = name.trim_end();
    let is_name = name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    (is_name && !name.is_empty()).then_some((name, value))
}

/// The line without its comment, its quotes, and the spaces outside of quotes.
fn normalized_line(line: &str) -> String {
    let mut kept = String::new();
    let mut quote = None;
    for c in line.chars() {
        match (quote, c) {
            (None, '#') => break,
            (None, '"' | '\'') => quote = Some(c),
            (None, _) if c.is_whitespace() => {}
            (Some(open), _) if open == c => quote = None,
            _ => kept.push(c),
        }
    }
    kept
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::xen::parse::json;
    use serde_json::json;

    fn read(config: &Value) -> Settings {
        json::config(&config.to_string()).unwrap().settings
    }

    fn web() -> Value {
        json!({
            "c_info": {"type": "hvm", "name": "web", "uuid": "d055ba0e", "run_hotplug_scripts": "True"},
            "b_info": {
                "max_vcpus": 1, "avail_vcpus": [0], "max_memkb": 262144, "target_memkb": 262144,
                "shadow_memkb": 3072, "type.hvm": {"vnc": {"passwd": "sesame"}}
            },
            "disks": [
                {"pdev_path": "web", "vdev": "xvda", "format": "raw", "script": "block-drbd", "readwrite": 1},
                {"pdev_path": "/dev/drbd2", "vdev": "xvdb", "format": "raw", "readwrite": 1}
            ],
            "nics": [{"devid": 0, "bridge": "xenbr0"}]
        })
    }

    #[test]
    fn what_is_random_or_of_the_host_is_no_difference() {
        let mut other = web();
        other["c_info"]["uuid"] = json!("35bffb69");
        other["b_info"]["claim_mode"] = json!("False");
        other["b_info"]["shadow_memkb"] = json!(4096);
        other["b_info"]["arch_x86"] = json!({});
        other["disks"].as_array_mut().unwrap().reverse();
        assert_eq!(read(&web()), read(&other));
    }

    #[test]
    fn a_difference_has_the_key_of_the_config_file() {
        let mut other = web();
        other["b_info"] = json!({
            "max_vcpus": 2, "avail_vcpus": [0, 1], "max_memkb": 524288, "target_memkb": 524288,
            "type.hvm": {"vnc": {"passwd": "other"}}
        });
        other["disks"][1]["pdev_path"] = json!("/dev/drbd3");
        other["nics"] = json!([{"devid": 0, "bridge": "xenbr1"}, {"devid": 1, "mtu": 9000}]);
        let (one, other) = (read(&web()), read(&other));
        assert_eq!(
            one.differing_keys(&other).join(", "),
            "disk xvdb, memory, vcpus, vif 0 bridge, vif 1, vncpasswd"
        );
        assert_eq!(other.memory(), Some(512));
    }

    #[test]
    fn for_xm_comments_order_and_quotes_are_no_difference() {
        let one = of_xm("name = 'web'\nmemory = 512\ndisk = ['drbd:web,xvda,w']\nextra = 'a #b'");
        let other = "# the shop\r\nmemory=1\nmemory=\"512\" # MiB\nextra='a #b'\nname = \"web\"\n\
                     disk = [\n  \"drbd:web,xvda,w\",\n]\n";
        assert_eq!(one, of_xm(other));
        let changed = of_xm(&other.replace("#b", "#c").replace("512", "1024"));
        assert_eq!(one.differing_keys(&changed), ["extra", "memory"]);
    }
}
