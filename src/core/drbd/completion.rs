//! Decides what `setup` changes so that a guest's own resource has the [`own_options`], whoever has
//! made it. A value that the operator has set stays.
//!
//! The *terms* are the options in which both ends of a connection must agree. They are changed on
//! all hosts of a resource or on none. The facts and the changes hold secrets, so they have no
//! `Debug`, and travel only over root's own ssh.

use super::own_options::{self, FENCING_OPTION, HANDLERS, OwnOption, is_our_handler};
use super::rate_options::undecided_options;
use crate::core::drbd::terms::{HMAC_OPTION, SECRET_OPTION, VERIFY_OPTION};
use crate::core::drbd::{DrbdVersion, Fencing};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join, unique};
use crate::msg;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const TERMS: [&str; 3] = [VERIFY_OPTION, HMAC_OPTION, SECRET_OPTION];

/// What the resources are prepared for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Goal {
    Safety,
    /// Also an unattended failover.
    Cluster,
    /// Only that they do not wait for a cluster any more.
    NoCluster,
}

/// The options that drbd.conf gives a resource, with those of `common`.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct FileOptions {
    pub values: BTreeMap<String, String>,
    /// Those that are not the same for all connections or volumes. They are left as they are.
    pub uneven: BTreeSet<String>,
}

/// The options that are not DRBD's defaults, for each section that the kernel has now. It has none
/// for a resource that is down, and DRBD 8.4 drops `net` with the link.
pub(crate) type KernelSections = BTreeMap<String, BTreeMap<String, String>>;

/// A resource on one of its hosts.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ReplicaOptions {
    pub resource: ResourceName,
    pub version: DrbdVersion,
    /// All that drbd.conf names, this one too.
    pub hosts: BTreeSet<HostName>,
    /// It has a further host, such as a `floating` one.
    pub has_unnamed_host: bool,
    /// The file that defines it.
    pub path: String,
    pub options: FileOptions,
    pub in_kernel: KernelSections,
    /// The path of xen-drbd on this host.
    pub program: String,
    /// It has `fence-peer` in its own definition, and not from `common`.
    pub names_a_handler: bool,
    /// The guests that write to it as a disk of their own.
    pub guests: BTreeSet<DomuName>,
    /// The host may have guests that it could not see.
    pub why_guests_unknown: Option<Message>,
    /// `disk add` has made it, so it is meant for a guest.
    pub is_from_disk_add: bool,
    /// It is a shared resource, or LINSTOR's.
    pub is_foreign: bool,
    /// Fencing without a handler would keep that manager from taking it over from a dead host.
    pub may_be_promoted_by_others: bool,
    pub is_busy: bool,
    /// It is looking for a peer, or its state could not be read.
    pub may_be_connecting: bool,
    pub why_uneditable: Option<Message>,
}

/// An option gets this value, or without one DRBD's default.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct OptionSetting {
    pub section: String,
    pub name: String,
    pub value: Option<String>,
}

/// What one host changes of a resource.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ResourceChange {
    pub resource: ResourceName,
    pub path: String,
    /// The change is refused while one of these is being started or moved.
    pub guests: BTreeSet<DomuName>,
    pub in_file: Vec<OptionSetting>,
    pub in_kernel: Vec<OptionSetting>,
}

pub(crate) struct HostChange {
    pub host: HostName,
    pub change: ResourceChange,
    /// What gives the host its earlier terms back, if the change touches any.
    pub undo: Option<ResourceChange>,
}

#[derive(Default)]
pub(crate) struct Completion {
    /// For each resource, the changes on its hosts.
    pub resources: Vec<Vec<HostChange>>,
    /// The resources whose terms wait for a host that does not take part.
    pub incomplete: Vec<ResourceName>,
    /// Why resources do not get all of their options. The set-up is not complete then.
    pub obstacles: Vec<Message>,
}

type Replicas<'a> = [(&'a HostName, &'a ReplicaOptions)];

/// Plans for all resources of the hosts that take part.
pub(crate) fn plan(all: &Replicas<'_>, goal: Goal, new_secret: &dyn Fn() -> String) -> Completion {
    // Two pairs of hosts may each have a resource of the same name.
    let mut by_resource: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for &(host, facts) in all {
        let replicas = by_resource.entry((&facts.resource, &facts.hosts));
        replicas.or_default().push((host, facts));
    }
    let mut completion = Completion::default();
    for replicas in by_resource.values() {
        if goal == Goal::NoCluster {
            completion.add(replicas, goal, &[]);
        } else if is_a_guests_own(replicas) {
            let terms = completion.terms(replicas, &new_secret());
            completion.add(replicas, goal, &terms);
            completion.obstacles.extend(left_to_manager(replicas, goal));
        } else {
            completion.obstacles.extend(may_be_a_guests(replicas, goal));
        }
    }
    completion
}

/// A standby may have no config, so the word of one host is enough.
fn is_a_guests_own(replicas: &Replicas<'_>) -> bool {
    let any = |test: fn(&ReplicaOptions) -> bool| replicas.iter().any(|(_, it)| test(it));
    let guests = BTreeSet::from_iter(replicas.iter().flat_map(|(_, it)| &it.guests));
    let has_two_primaries = any(|it| it.value("allow-two-primaries").is_some_and(|it| it != "no"));
    let is_shared_by_guests = guests.len() > 1 && has_two_primaries;
    (!guests.is_empty() || any(|it| it.is_from_disk_add))
        && !any(|it| it.is_foreign)
        && !is_shared_by_guests
}

/// A resource that lacks options is not passed over in silence just because its guest was not seen.
fn may_be_a_guests(replicas: &Replicas<'_>, goal: Goal) -> Option<Message> {
    let is_foreign = replicas.iter().any(|(_, it)| it.is_foreign);
    let is_complete = |facts: &ReplicaOptions| {
        facts.change(goal, &[]).is_empty() && TERMS.iter().all(|it| facts.value(it).is_some())
    };
    if is_foreign || replicas.iter().all(|(_, it)| is_complete(it)) {
        return None;
    }
    replicas.iter().find_map(|(host, facts)| {
        Some(msg!(
            "DRBD {} keeps its options, because {} cannot tell whether a domU uses it:\n{}",
            facts.resource,
            host,
            facts.why_guests_unknown.as_ref()?
        ))
    })
}

impl Completion {
    /// The terms that all hosts are to have.
    fn terms(&mut self, replicas: &Replicas<'_>, new_secret: &str) -> Vec<OwnOption> {
        let mut terms = agreed(replicas, &[own_options::verification()]);
        terms.extend(agreed(replicas, &own_options::authentication(new_secret)));
        let (_, first) = replicas[0];
        let takes_part = |host| replicas.iter().any(|(it, _)| *it == host);
        let lacks_any = |facts: &ReplicaOptions| terms.iter().any(|it| !facts.has(it));
        let lacking = replicas.iter().filter(|(_, it)| lacks_any(it)).count();
        if !first.hosts.iter().all(takes_part) || first.has_unnamed_host {
            if lacking > 0 {
                self.incomplete.push(first.resource.clone());
            }
            return Vec::new();
        }
        // Two that meet while their terms differ give the link up. If they differ already, after an
        // interrupted run, the change is what mends the link.
        let trying = replicas.iter().filter(|(_, it)| it.may_be_connecting);
        if lacking == replicas.len() && trying.count() > 1 {
            self.obstacles.push(msg!(
                "DRBD {} gets a shared-secret and a verify-alg when its link is up. Repeat setup then.",
                first.resource
            ));
            return Vec::new();
        }
        terms
    }

    fn add(&mut self, replicas: &Replicas<'_>, goal: Goal, terms: &[OwnOption]) {
        let mut changes = Vec::new();
        let mut obstacles = Vec::new();
        for &(host, facts) in replicas {
            let change = facts.change(goal, terms);
            if let Some(why) = &facts.why_uneditable
                && !change.in_file.is_empty()
            {
                obstacles.push(msg!(
                    "{}: {} is not edited, because {}. DRBD {} needs: {}",
                    host,
                    facts.path,
                    why,
                    facts.resource,
                    join(change.in_file.iter().map(OptionSetting::describe), ", ")
                ));
            }
            if !change.is_empty() {
                changes.push(HostChange {
                    host: host.clone(),
                    undo: facts.undo_of_terms(&change),
                    change,
                });
            }
        }
        if changes.is_empty() {
            return;
        }
        if replicas.iter().any(|(_, it)| it.is_busy) {
            obstacles.push(busy(&replicas[0].1.resource));
        }
        if obstacles.is_empty() {
            self.resources.push(changes);
        }
        self.obstacles.extend(obstacles);
    }

    /// Whether the resource gets what the cluster needs on that host.
    pub(crate) fn protects(&self, host: &HostName, resource: &ResourceName) -> bool {
        self.settings(host, resource).any(|it| {
            it.is_fencing(&Fencing::Stonith) || (it.name == HANDLERS[0] && it.value.is_some())
        })
    }

    /// Whether the resource will not wait for the cluster any more on that host.
    pub(crate) fn frees_from_cluster(&self, host: &HostName, resource: &ResourceName) -> bool {
        let mut settings = self.settings(host, resource);
        settings.any(|it| it.is_fencing(&Fencing::ResourceOnly))
    }

    fn settings(
        &self,
        host: &HostName,
        resource: &ResourceName,
    ) -> impl Iterator<Item = &OptionSetting> {
        let all = self.resources.iter().flatten();
        let own = all.filter(move |it| it.host == *host && it.change.resource == *resource);
        own.flat_map(|it| it.change.settings())
    }
}

fn left_to_manager(replicas: &Replicas<'_>, goal: Goal) -> Option<Message> {
    let is_left = |it: &ReplicaOptions| it.may_be_promoted_by_others && it.fencing().is_none();
    let (host, facts) = replicas.iter().find(|(_, it)| is_left(it))?;
    (goal == Goal::Safety).then(|| {
        msg!(
            "DRBD {} gets no fencing, because another program on {} may promote it. Set that program's fencing and handlers.",
            facts.resource,
            host
        )
    })
}

pub(crate) fn busy(resource: &ResourceName) -> Message {
    msg!(
        "DRBD {} keeps its options while a command works on it or on its domU. Repeat setup afterwards.",
        resource
    )
}

/// These options with the values that some host has already, or else with ours. They are all left
/// out if the operator has given one of them several values, which `check` names.
fn agreed(replicas: &Replicas<'_>, ours: &[OwnOption]) -> Vec<OwnOption> {
    let mut agreed = Vec::new();
    for option in ours {
        let is_uneven = replicas.iter().any(|(_, it)| it.is_uneven(option.name));
        let values = unique(replicas.iter().filter_map(|(_, it)| it.value(option.name)));
        match values[..] {
            [] => agreed.push(option.clone()),
            [value] if !is_uneven && !value.is_empty() => {
                agreed.push(OwnOption::new(option.section, option.name, value));
            }
            _ => return Vec::new(),
        }
    }
    agreed
}

impl ReplicaOptions {
    fn value(&self, name: &str) -> Option<&str> {
        self.options.values.get(name).map(String::as_str)
    }

    fn is_uneven(&self, name: &str) -> bool {
        self.options.uneven.contains(name)
    }

    fn fencing(&self) -> Option<Fencing> {
        self.value(FENCING_OPTION).map(Fencing::from)
    }

    fn has_our_handler(&self, handler: &str) -> bool {
        let command = self.value(handler);
        command.is_some_and(|it| is_our_handler(handler, it))
    }

    fn has(&self, option: &OwnOption) -> bool {
        self.value(option.name) == Some(&option.value) && !self.kernel_lacks(option)
    }

    fn value_in_kernel(&self, section: &str, name: &str) -> Option<&String> {
        self.in_kernel.get(section)?.get(name)
    }

    fn kernel_lacks(&self, option: &OwnOption) -> bool {
        let shown = self.value_in_kernel(option.section, option.name);
        self.in_kernel.contains_key(option.section)
            && !shown.is_some_and(|it| is_shown_as(option.name, &option.value, it))
    }

    fn change(&self, goal: Goal, terms: &[OwnOption]) -> ResourceChange {
        let mut added = match goal {
            Goal::NoCluster => Vec::from_iter(self.fencing_without_cluster()),
            _ => self.missing_options(goal),
        };
        let is_missing = |it: &&OwnOption| self.value(it.name).is_none();
        added.extend(terms.iter().filter(is_missing).cloned());
        let mut in_kernel = self.wanted_in_kernel(goal, &added);
        in_kernel.extend_from_slice(terms);
        // The resource may have come up since the host has described it.
        let is_added = |option: &OwnOption| added.iter().any(|it| it.name == option.name);
        in_kernel.retain(|it| self.kernel_lacks(it) || is_added(it));

        let mut in_file = Vec::from_iter(added.iter().map(OptionSetting::of));
        if goal == Goal::NoCluster && self.has_our_handler(HANDLERS[0]) && self.names_a_handler {
            let ours = HANDLERS.into_iter().filter(|it| self.has_our_handler(it));
            in_file.extend(ours.map(|it| OptionSetting::default_of("handlers", it)));
        }
        ResourceChange {
            resource: self.resource.clone(),
            path: self.path.clone(),
            guests: self.guests.clone(),
            in_file,
            in_kernel: in_kernel.iter().map(OptionSetting::of).collect(),
        }
    }

    /// What `disk add` would write and drbd.conf lacks, apart from the terms.
    fn missing_options(&self, goal: Goal) -> Vec<OwnOption> {
        let is_for_cluster = goal == Goal::Cluster && self.suits_the_cluster();
        let program = is_for_cluster.then_some(self.program.as_str());
        let mut options = own_options::options(Some(self.version), program, &self.options.values);
        // `--cluster` asks for the stronger policy in place of the one that hosts have without it.
        let is_open =
            |name| self.value(name).is_none() || (is_for_cluster && name == FENCING_OPTION);
        options.retain(|it| is_open(it.name) && !TERMS.contains(&it.name));
        if self.may_be_promoted_by_others && !is_for_cluster {
            options.retain(|it| it.name != FENCING_OPTION);
        }
        options
    }

    /// Otherwise its writes would wait for the cluster, which would not fail it over all the same.
    fn suits_the_cluster(&self) -> bool {
        let is_synchronous = |it: &str| it.eq_ignore_ascii_case("C");
        self.value("protocol").is_none_or(is_synchronous)
            && self.fencing().is_none_or(|it| it.prevents_lone_promotion())
            && (self.value(HANDLERS[0]).is_none() || self.has_our_handler(HANDLERS[0]))
            && !self.is_uneven("protocol")
            && !self.is_uneven(FENCING_OPTION)
    }

    fn fencing_without_cluster(&self) -> Option<OwnOption> {
        let waits = self.fencing() == Some(Fencing::Stonith) && self.has_our_handler(HANDLERS[0]);
        waits.then(|| own_options::fencing(Some(self.version), &Fencing::ResourceOnly))
    }

    /// The fencing and the rates that are to be in force. They may be in drbd.conf only, if an
    /// earlier run was cut off, or the operator has not adjusted the resource.
    fn wanted_in_kernel(&self, goal: Goal, added: &[OwnOption]) -> Vec<OwnOption> {
        let version = Some(self.version);
        let value_afterwards = |name: &str| match added.iter().find(|it| it.name == name) {
            Some(option) => Some(option.value.as_str()),
            None => self.value(name).filter(|_| !self.is_uneven(name)),
        };
        let mut wanted = Vec::new();
        let section = own_options::fencing_section(version);
        let has_fencing = self.value_in_kernel(section, FENCING_OPTION).is_some();
        if let Some(policy) = value_afterwards(FENCING_OPTION).map(Fencing::from) {
            let is_wanted = match (goal, &policy) {
                (Goal::NoCluster, Fencing::ResourceOnly) => self.has_our_handler(HANDLERS[0]),
                (Goal::Cluster, Fencing::Stonith) => self.suits_the_cluster(),
                (_, Fencing::ResourceOnly) => !has_fencing,
                _ => false,
            };
            if is_wanted {
                wanted.push(own_options::fencing(version, &policy));
            }
        }
        for rate in undecided_options(version, |_| goal == Goal::NoCluster) {
            if value_afterwards(rate.name) == Some(rate.ours) {
                wanted.push(OwnOption::new(rate.section, rate.name, rate.ours));
            }
        }
        wanted
    }

    fn undo_of_terms(&self, change: &ResourceChange) -> Option<ResourceChange> {
        let mut undo = change.clone();
        undo.guests.clear();
        undo.in_file.retain(|it| TERMS.contains(&it.name.as_str()));
        undo.in_kernel
            .retain(|it| TERMS.contains(&it.name.as_str()));
        for setting in &mut undo.in_file {
            setting.value = None;
        }
        let in_kernel = undo.in_kernel.iter();
        undo.in_kernel = Vec::from_iter(in_kernel.filter_map(|it| it.earlier(&self.in_kernel)));
        (!undo.is_empty()).then_some(undo)
    }
}

/// Whether the kernel has this value of an option if it shows that one. It shows a rate in a unit
/// of its own, so any rate but the default counts.
pub(crate) fn is_shown_as(name: &str, value: &str, shown: &str) -> bool {
    value == shown || !(TERMS.contains(&name) || name == FENCING_OPTION)
}

impl OptionSetting {
    fn of(option: &OwnOption) -> OptionSetting {
        OptionSetting {
            value: Some(option.value.clone()),
            ..OptionSetting::default_of(option.section, option.name)
        }
    }

    fn default_of(section: &str, name: &str) -> OptionSetting {
        OptionSetting {
            section: section.to_string(),
            name: name.to_string(),
            value: None,
        }
    }

    fn is_fencing(&self, policy: &Fencing) -> bool {
        self.name == FENCING_OPTION && self.value == Some(policy.to_string())
    }

    /// The setting that gives the kernel back what it had. A rate does no harm, and has none.
    pub(crate) fn earlier(&self, before: &KernelSections) -> Option<OptionSetting> {
        let section = before.get(&self.section);
        let mut value = section.and_then(|it| it.get(&self.name)).cloned();
        if self.name == FENCING_OPTION {
            value.get_or_insert(Fencing::DontCare.to_string());
        } else if !TERMS.contains(&self.name.as_str()) {
            return None;
        }
        Some(OptionSetting {
            value,
            ..self.clone()
        })
    }

    /// For the operator, who sees no secret.
    fn describe(&self) -> String {
        match &self.value {
            None => format!("-{}", self.name),
            Some(_) if self.name == SECRET_OPTION => self.name.clone(),
            Some(value) => {
                let value = own_options::value_in_file(&self.name, value);
                format!("{} {value}", self.name)
            }
        }
    }
}

impl ResourceChange {
    fn is_empty(&self) -> bool {
        self.settings().next().is_none()
    }

    fn settings(&self) -> impl Iterator<Item = &OptionSetting> {
        self.in_file.iter().chain(&self.in_kernel)
    }

    pub(crate) fn describe(&self) -> Message {
        let (mut given, mut taken) = (Vec::new(), Vec::new());
        for setting in self.settings() {
            match &setting.value {
                None => taken.push(setting.name.clone()),
                Some(_) if setting.name == FENCING_OPTION => given.push(setting.describe()),
                Some(_) => given.push(setting.name.clone()),
            }
        }
        let (given, taken) = (join(unique(given), ", "), join(unique(taken), ", "));
        if taken.is_empty() {
            msg!("give DRBD {} the options {}", self.resource, given)
        } else if given.is_empty() {
            msg!("take {} from DRBD {}", taken, self.resource)
        } else {
            msg!(
                "give DRBD {} {} in place of {}",
                self.resource,
                given,
                taken
            )
        }
    }
}
