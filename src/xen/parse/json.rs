//! Reads `xl list -l` and `xl create -n`, which print JSON since Xen 4.2.
//!
//! Both print libxl's `libxl_domain_config`: `c_info` (creation: name, uuid, type), `b_info`
//! (build), `disks` and `nics`. The private functions return `None` for JSON that they do not
//! understand, unless their comment says otherwise.

use crate::core::domu_config::DomuConfig;
use crate::core::report::xen::{DEFAULT_BRIDGE, DomainDisk};
use crate::xen::parse::needs::needs;
use crate::xen::parse::settings;
use crate::xen::parse::{
    StoredDomainConfig, UnparsedOutput, add_bridge, quote_unparsed, script_name,
};
use serde_json::Value;

/// Reads `xl list -l`.
///
/// Up to Xen 4.4 the output includes default values (`null`, -1, `"<default>"`), and later versions
/// leave them out. A flag is a number, or `"True"` or `"False"`. xl omits a domain whose
/// configuration it cannot read, so the caller must compare the result with `xl list`.
pub fn domains(text: &str) -> Result<Vec<StoredDomainConfig>, UnparsedOutput> {
    let parse_or_quote = |value| domain(value).ok_or_else(|| quote_unparsed(&value.to_string()));
    match parse_json(text)? {
        Value::Array(domains) => domains.iter().map(parse_or_quote).collect(),
        other => Err(quote_unparsed(&other.to_string())),
    }
}

/// Reads `xl create -n`.
pub fn config(text: &str) -> Result<DomuConfig, UnparsedOutput> {
    let value = parse_json(text)?;
    // Older versions put it into an object with the id, as in `xl list -l`.
    let config = value.get("config").unwrap_or(&value);
    let stored =
        parse_stored_config(config, None).ok_or_else(|| quote_unparsed(&config.to_string()))?;
    Ok(DomuConfig {
        settings: settings::of_xl(config, &stored.disks),
        name: stored.name,
        disks: stored.disks,
        bridges: stored.bridges,
        needs: stored.needs,
    })
}

/// Parses the text as JSON. The error for xl's older format, S-expressions, names the cause.
fn parse_json(text: &str) -> Result<Value, UnparsedOutput> {
    if text.trim_start().starts_with('(') {
        // This format has neither scripts nor bridges (`xl_sxp.c`), so `drbd:web` could not be told
        // from another disk.
        let why = "xl's old format (output_format in xl.conf, or Xen 4.1), without disk scripts";
        return Err(why.to_string());
    }
    serde_json::from_str(text).map_err(|error| error.to_string())
}

/// Reads one element of `xl list -l`: the id of a domain, and its config.
fn domain(value: &Value) -> Option<StoredDomainConfig> {
    let id = match &value["domid"] {
        Value::Null => None,
        id => Some(u32::try_from(id.as_u64()?).ok()?),
    };
    parse_stored_config(&value["config"], id)
}

/// Reads the JSON config of one domain.
fn parse_stored_config(config: &Value, id: Option<u32>) -> Option<StoredDomainConfig> {
    let (c_info, b_info) = (&config["c_info"], &config["b_info"]);
    let mut bridges = Vec::new();
    for nic in entries(&config["nics"])? {
        let script = nic["script"].as_str().unwrap_or_default();
        let backend = backend_domain(nic).unwrap_or_default();
        let bridge = nic["bridge"].as_str().unwrap_or(DEFAULT_BRIDGE);
        add_bridge(&mut bridges, bridge, script, &backend);
    }
    let kind = kind(c_info, b_info);
    let disks = entries(&config["disks"])?.iter().map(disk);
    let disks = disks.collect::<Option<Vec<_>>>()?;
    Some(StoredDomainConfig {
        name: c_info["name"].as_str()?.to_string(),
        id,
        uuid: c_info["uuid"].as_str().map(str::to_ascii_lowercase),
        needs: needs(config, kind.as_deref(), &disks),
        kind,
        is_driver_domain: parse_flag(&c_info["driver_domain"]) == Some(true),
        disks,
        bridges,
    })
}

/// The elements of an array. A missing array counts as empty.
fn entries(value: &Value) -> Option<&[Value]> {
    match value {
        Value::Null => Some(&[]),
        Value::Array(entries) => Some(entries),
        _ => None,
    }
}

/// The type of the domain: `pv`, `pvh` or `hvm`. `None` if the config does not tell.
fn kind(c_info: &Value, b_info: &Value) -> Option<String> {
    let word = match c_info["type"].as_str().unwrap_or_default() {
        // Xen 4.4 to 4.9 had PVH as a kind of PV.
        "pv" if parse_flag(&c_info["pvh"]) == Some(true) => "pvh",
        // Without a type in `c_info`, a key such as `type.hvm` in `b_info` tells it.
        "" => ["pv", "pvh", "hvm"]
            .into_iter()
            .find(|kind| b_info.get(format!("type.{kind}")).is_some())?,
        word => word,
    };
    Some(word.to_string())
}

fn disk(value: &Value) -> Option<DomainDisk> {
    // A missing key counts as an empty string.
    let string_at = |key: &str| match &value[key] {
        Value::Null => Some(""),
        text => text.as_str(),
    };
    Some(DomainDisk {
        vdev: string_at("vdev")
            .filter(|vdev| !vdev.is_empty())?
            .to_string(),
        target: string_at("pdev_path")?.to_string(),
        script: script_name(string_at("script")?),
        cdrom: parse_flag(&value["is_cdrom"])?,
        writable: parse_flag(&value["readwrite"])?,
        backend_domain: backend_domain(value),
    })
}

/// The domain with the backend of a disk or a network card, or `None` for Dom0.
fn backend_domain(device: &Value) -> Option<String> {
    let name = device["backend_domname"].as_str().unwrap_or_default();
    match (name, device["backend_domid"].as_u64()) {
        ("", None | Some(0)) => None,
        ("", Some(id)) => Some(id.to_string()),
        (name, _) => Some(name.to_string()),
    }
}

/// A flag in any form that libxl has used; without a value it is off. `None`: this is no flag.
fn parse_flag(value: &Value) -> Option<bool> {
    match value {
        Value::Null => Some(false),
        Value::Bool(yes) => Some(*yes),
        Value::Number(number) => Some(number.as_i64() != Some(0)),
        Value::String(text) => match text.as_str() {
            "True" => Some(true),
            "False" | "<default>" | "" => Some(false),
            _ => None,
        },
        _ => None,
    }
}
