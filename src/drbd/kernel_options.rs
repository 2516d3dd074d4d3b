//! Reads and sets single options of a resource that is up (DRBD 8.4 and 9). `drbdadm` would also
//! apply whatever else the operator has changed in drbd.conf, and could end a connection for that.

use super::argv::{CHANGE_TIMEOUT, change_by};
use super::{DrbdError, messages, not_understood, query, run_query};
use crate::core::drbd::DrbdVersion;
use crate::core::drbd::completion::{KernelSections, OptionSetting};
use crate::core::drbd::conf_text::{Statement, complete_statements};
use crate::core::report::names::ResourceName;
use crate::system::System;
use std::collections::BTreeMap;

/// The options of all resources that are up. They include the secrets.
pub(crate) struct KernelOptions(Vec<KernelPlace>);

/// A connection or a volume, with the options that one call of `drbdsetup` sets.
struct KernelPlace {
    resource: String,
    section: &'static str,
    command: String,
    options: BTreeMap<String, String>,
}

impl KernelOptions {
    pub(crate) fn read(system: &dyn System, version: DrbdVersion) -> Result<Self, DrbdError> {
        let mut places = Vec::new();
        if super::loaded_version(system).is_none() {
            return Ok(KernelOptions(places));
        }
        let call = query(&["show"]);
        let text = run_query(system, &call)?;
        let shown = complete_statements(&text);
        for resource in shown.ok_or_else(|| not_understood(&call, "it has no end"))? {
            places.extend(match version {
                DrbdVersion::V9 => places_on_9(&resource),
                _ => places_on_84(&resource),
            });
        }
        Ok(KernelOptions(places))
    }

    fn places(&self, resource: &ResourceName) -> impl Iterator<Item = &KernelPlace> {
        self.0.iter().filter(|it| it.resource == resource.as_str())
    }

    /// For each section that the kernel has, the options that are the same in all of its places.
    pub(crate) fn of(&self, resource: &ResourceName) -> KernelSections {
        let mut sections = BTreeMap::new();
        for place in self.places(resource) {
            let section = sections.entry(place.section.to_string());
            let options = section.or_insert_with(|| place.options.clone());
            options.retain(|name, value| place.options.get(name) == Some(value));
        }
        sections
    }

    /// Sets them in all places. The error does not quote the command, which may have a secret.
    pub(crate) fn set(
        &self,
        system: &dyn System,
        resource: &ResourceName,
        settings: &[OptionSetting],
    ) -> Result<(), DrbdError> {
        for place in self.places(resource) {
            let own = settings.iter().filter(|it| it.section == place.section);
            let flags = Vec::from_iter(own.map(flag));
            if flags.is_empty() {
                continue;
            }
            let words = place.command.split(' ');
            let words = Vec::from_iter(words.chain(flags.iter().map(String::as_str)));
            let why = match system.run(&change_by("drbdsetup", &words, CHANGE_TIMEOUT)) {
                Ok(output) if output.is_success() => continue,
                Ok(output) => messages::lines(&output.stderr).join("; "),
                Err(_) => "no answer".to_string(),
            };
            return Err(DrbdError(format!("drbdsetup {}: {why}", place.command)));
        }
        Ok(())
    }
}

/// Only algorithms and the secret are ever taken away, and their default is the empty word.
fn flag(setting: &OptionSetting) -> String {
    let value = setting.value.as_deref().unwrap_or_default();
    format!("--{}={value}", setting.name)
}

impl KernelPlace {
    fn new(
        resource: &Statement<'_>,
        owner: Option<&Statement<'_>>,
        section: &'static str,
        command: String,
    ) -> KernelPlace {
        let sections = owner.into_iter().flat_map(|it| it.inner_named(section));
        let options = sections.flat_map(|it| &it.inner);
        KernelPlace {
            resource: resource.word(1).to_string(),
            section,
            command,
            options: options
                .map(|it| (it.word(0).to_string(), unescaped(it.word(1))))
                .collect(),
        }
    }
}

/// `drbdsetup show` puts a backslash before a quote or a backslash.
fn unescaped(word: &str) -> String {
    word.replace("\\\"", "\"").replace("\\\\", "\\")
}

fn volumes<'s, 'a>(resource: &'s Statement<'a>) -> impl Iterator<Item = &'s Statement<'a>> {
    let hosts = resource.inner_named("_this_host");
    hosts.flat_map(|it| it.inner_named("volume"))
}

/// The options of a disk go with it, and those of the connection too.
fn places_on_84(resource: &Statement<'_>) -> Vec<KernelPlace> {
    let mut places = Vec::new();
    for volume in volumes(resource) {
        if let Some(device) = volume.inner_named("device").next()
            && volume.inner_named("meta-disk").next().is_some()
        {
            let command = format!("disk-options {}", device.word(2));
            places.push(KernelPlace::new(resource, Some(volume), "disk", command));
        }
    }
    let address_of = |end| {
        let section = resource.inner_named(end).next()?;
        let address = section.inner_named("address").next()?;
        Some(format!("{}:{}", address.word(1), address.word(2)))
    };
    if let (Some(own), Some(other)) = (address_of("_this_host"), address_of("_remote_host")) {
        let command = format!("net-options {own} {other}");
        places.push(KernelPlace::new(resource, Some(resource), "net", command));
    }
    places
}

/// The rates of a resync belong to each volume of each connection.
fn places_on_9(resource: &Statement<'_>) -> Vec<KernelPlace> {
    let mut places = Vec::new();
    for connection in resource.inner_named("connection") {
        let Some(node_id) = connection.inner_named("_peer_node_id").next() else {
            continue;
        };
        let peer = format!("{} {}", resource.word(1), node_id.word(1));
        for number in volumes(resource).map(|it| it.word(1)) {
            let mut shown = connection.inner_named("volume");
            let volume = shown.find(|it| it.word(1) == number);
            let command = format!("peer-device-options {peer} {number}");
            places.push(KernelPlace::new(resource, volume, "disk", command));
        }
        let command = format!("net-options {peer}");
        places.push(KernelPlace::new(resource, Some(connection), "net", command));
    }
    places
}
