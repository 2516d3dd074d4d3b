//! Reads from sysfs which PCI devices this host has.

use crate::core::report::message::Message;
use crate::msg;
use crate::system::Look;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::Path;

const FOLDER: &str = "/sys/bus/pci/devices";

/// The vendor and model of the device at each address, such as `0x8086:0x1521` for `03:00.0`. The
/// error names the first one that is not there, or cannot be read.
pub(super) fn models(
    system: &dyn Look,
    addresses: &[String],
) -> Result<BTreeMap<String, String>, Message> {
    let mut models = BTreeMap::new();
    for address in addresses {
        let model = model_at(system, address).map_err(|why| match why.kind() {
            ErrorKind::NotFound => msg!("there is no PCI device {}", address),
            _ => msg!("cannot read {}: {}", FOLDER, why),
        })?;
        models.insert(address.clone(), model);
    }
    Ok(models)
}

fn model_at(system: &dyn Look, address: &str) -> std::io::Result<String> {
    // The name in sysfs begins with the PCI segment, which the address lacks.
    let mut names = system.list(Path::new(FOLDER))?.into_iter();
    let name = names
        .find(|name| name.ends_with(&format!(":{address}")))
        .ok_or(ErrorKind::NotFound)?;
    let read = |file: &str| {
        let text = system.read_text(&format!("{FOLDER}/{name}/{file}"));
        text.map(|text| text.trim().to_string())
    };
    Ok(format!("{}:{}", read("vendor")?, read("device")?))
}
