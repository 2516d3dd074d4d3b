//! The migration from format 1, in which releases up to 0.9.0 have a file for each kind of fact.
//! Nothing else knows these files.
//!
//! They are read until the record has been saved once, and are put aside only after that. So an
//! interruption loses nothing. Once there is a record, a file that is still in place is not read again.

use super::{HostRecord, advice_to_accept_loss};
use crate::core::report::advice::Note;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::stored::domu_record::DomuRecord;
use crate::core::stored::stale_generations::{Entry, EntryCause};
use crate::host::act::services::{self, delete, discard, file_error, keep_copy, write};
use crate::msg;
use crate::system::{Look, System};
use serde::de::DeserializeOwned;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::mem;
use std::path::Path;
use std::str::FromStr;

const FOLDER: &str = "/var/lib/xen-migrate";
const ASIDE: &str = "/var/lib/xen-migrate/format-1";

/// The beginnings of the paths to which a file went that did not fit into `/var`.
const IN_MEMORY: &str = "/run/xen-migrate/";
const SPARE: &str = "/etc/xen/.unsaved-";

/// An older executable starts no guest while it cannot parse this file.
const BARRIER: &str = "/var/lib/xen-migrate/outdated.json";
const BARRIER_TEXT: &[u8] = b"A later release of xen-drbd has moved all records to host.json.\n";

#[derive(Default)]
pub(super) struct OldRecord {
    pub record: HostRecord,
    /// About the first file that may have had a reason to refuse a start, or that tells of a lost one.
    pub damage: Option<Note>,
    /// The paths of all files of format 1.
    files: BTreeSet<String>,
}

struct OldFiles<'a> {
    system: &'a dyn Look,
    /// The paths of all files in the folders that matter.
    present: BTreeSet<String>,
    found: OldRecord,
}

pub(super) fn is_put_aside(system: &dyn Look) -> bool {
    let text = system.read(Path::new(BARRIER));
    text.is_ok_and(|it| it == BARRIER_TEXT)
}

/// What the files have.
pub(super) fn read(system: &dyn Look) -> OldRecord {
    let mut files = OldFiles::list(system);
    let mut record = HostRecord {
        left_behind: files.safeguard("outdated.json"),
        last_primaries: files.safeguard("last-primaries.json"),
        former_replicas: files.safeguard("former-replicas.json"),
        fleet: files.safeguard("fleet.json"),
        cancelled_disk_jobs: files.safeguard("cancelled-disk-jobs.json"),
        last_writers: files.optional("last-writers.json"),
        last_replicated: files.optional("last-replicated.json"),
        lost_replicas: files.optional("lost-replicas.json"),
        rewritten_uuids: files.optional("rewritten-uuids.json"),
        verifies: files.optional("verifies.json"),
        dead_hosts: files.optional("dead-hosts.json"),
        notifier: files.optional("notifier.json"),
        ..HostRecord::default()
    };
    for domu in files.owners::<DomuName>("domus/", ".json") {
        // Beside a damaged file, 0.9.0 rewrites the duplicate without the stop mark.
        let is_whole = |stored: &DomuRecord| stored.mark.is_some();
        let stored = files.content(&format!("domus/{domu}.json"), is_whole);
        let stored = files.unless_damaged(stored);
        add_domu_file(&mut record, domu, stored);
    }
    for name in files.owners::<String>("disk-jobs/", ".json") {
        let job: Option<_> = files.safeguard(&format!("disk-jobs/{name}.json"));
        record.disk_jobs.extend(job.map(|it| (name, it)));
    }
    for name in files.owners("filled/", ".json") {
        let fill: Option<_> = files.optional(&format!("filled/{name}.json"));
        record.disk_fills.extend(fill.map(|it| (name, it)));
    }
    record.bids.extend(files.empty_files("bid-"));
    for name in files.empty_files::<String>("filled-peer-") {
        if let Some((resource, host)) = name.rsplit_once('@')
            && let (Ok(resource), Ok(host)) = (resource.parse(), host.parse())
        {
            record.filled_peers.insert((resource, host));
        }
    }
    OldRecord {
        record,
        ..files.found
    }
}

/// The records also have old generations. Their serial is 0, so no earlier consent voids them.
fn add_domu_file(record: &mut HostRecord, domu: DomuName, mut stored: DomuRecord) {
    for data in mem::take(&mut stored.abandoned) {
        let entry = Entry::of_domu(EntryCause::Failover, data, &domu);
        record.left_behind.insert(entry);
    }
    for fork in mem::take(&mut stored.forks) {
        let entry = Entry::fork(fork.common, fork.current);
        record.left_behind.insert(entry);
    }
    if stored != DomuRecord::default() {
        record.domus.insert(domu, stored);
    }
}

/// Moves the files into a folder of their own, and bars older executables. The caller has saved the
/// record.
pub(super) fn put_aside(system: &dyn System) -> Result<(), Message> {
    let mut files = read(system).files;
    for path in &files {
        let name = path.trim_start_matches(FOLDER).trim_start_matches('/');
        let copy = format!("{ASIDE}/{}", name.replace('/', "-"));
        if let Some(text) = services::read(system, path)? {
            keep_copy(system, copy, &text)?;
        }
    }
    // An older executable would read these in place of the barrier.
    files.remove(BARRIER);
    for path in files.iter().filter(|it| it.contains("outdated.json")) {
        delete(system, path)?;
    }
    if !is_put_aside(system) {
        write(system, BARRIER, BARRIER_TEXT)?;
    }
    for path in &files {
        discard(system, path);
    }
    Ok(())
}

fn damaged(path: &str, why: Message) -> Note {
    let set_aside = format!("mv {path} {path}.damaged");
    Note::new(why, [advice_to_accept_loss(set_aside)])
}

impl<'a> OldFiles<'a> {
    fn list(system: &'a dyn Look) -> OldFiles<'a> {
        let (mut present, mut found) = (BTreeSet::new(), OldRecord::default());
        let own = ["", "/domus", "/disk-jobs", "/filled"].map(|it| format!("{FOLDER}{it}"));
        let others = ["/run/xen-migrate", "/etc/xen"].map(String::from);
        for path in own.into_iter().chain(others) {
            match system.list(Path::new(&path)) {
                Ok(names) => present.extend(names.iter().map(|name| format!("{path}/{name}"))),
                Err(why) if why.kind() == ErrorKind::NotFound => {}
                Err(why) => found.damage = Some(file_error(&path)(why).into()),
            }
        }
        OldFiles {
            system,
            present,
            found,
        }
    }

    /// The path of a file of format 1, if it exists. It is then one of those to put aside.
    fn claim(&mut self, path: String) -> Option<String> {
        if !self.present.contains(&path) {
            return None;
        }
        // Another process may be putting it aside. An unreadable one is reported when it is parsed.
        let text = services::read(self.system, &path).transpose()?;
        let text = text.unwrap_or_default();
        if text == BARRIER_TEXT {
            return None;
        }
        self.found.files.insert(path.clone());
        Some(path)
    }

    /// The domUs, jobs or resources that have a file of this kind, a spare one, or a mark of its loss.
    fn owners<N: FromStr + Ord>(&self, beginning: &str, ending: &str) -> BTreeSet<N> {
        let flat = beginning.replace('/', "-");
        let prefixes = [
            format!("{FOLDER}/{beginning}"),
            format!("{IN_MEMORY}{flat}"),
            format!("{SPARE}{flat}"),
        ];
        let mut owners = BTreeSet::new();
        for path in &self.present {
            let rest = prefixes.iter().find_map(|it| path.strip_prefix(it));
            let name = rest.and_then(|it| it.trim_end_matches(".lost").strip_suffix(ending));
            owners.extend(name.and_then(|it| it.parse().ok()));
        }
        owners
    }

    /// The facts that are only the names of files.
    fn empty_files<N: FromStr + Ord>(&mut self, beginning: &str) -> Vec<N> {
        let mut names = self.owners::<String>(beginning, "");
        names.retain(|name| {
            let file = self.claim(format!("{FOLDER}/{beginning}{name}"));
            let spare = self.claim(format!("{SPARE}{beginning}{name}"));
            file.or(spare).is_some()
        });
        Vec::from_iter(names.iter().filter_map(|it| it.parse().ok()))
    }

    /// A file whose absence permits nothing.
    fn optional<T: DeserializeOwned + Default>(&mut self, name: &str) -> T {
        self.content(name, |_| true).unwrap_or_default()
    }

    fn safeguard<T: DeserializeOwned + Default>(&mut self, name: &str) -> T {
        let content = self.content(name, |_| true);
        self.unless_damaged(content)
    }

    fn unless_damaged<T: Default>(&mut self, content: Result<T, Note>) -> T {
        content.unwrap_or_else(|damage| {
            self.found.damage.get_or_insert(damage);
            T::default()
        })
    }

    /// `is_whole` says whether a duplicate can stand in for a damaged file.
    fn content<T: DeserializeOwned + Default>(
        &mut self,
        name: &str,
        is_whole: fn(&T) -> bool,
    ) -> Result<T, Note> {
        let flat = name.replace('/', "-");
        let file = self.claim(format!("{FOLDER}/{name}"));
        let duplicate = self.claim(format!("{FOLDER}/{name}.copy"));
        let in_memory = self.claim(format!("{IN_MEMORY}{flat}"));
        let mut spare = self.claim(format!("{SPARE}{flat}"));
        let mut loss_mark = self.claim(format!("{SPARE}{flat}.lost"));
        // An empty spare file tells that a change was only in memory.
        let is_empty =
            |path: &mut String| self.system.read_text(path).is_ok_and(|it| it.is_empty());
        let empty_spare = spare.take_if(is_empty);
        if in_memory.is_none() {
            loss_mark = loss_mark.or(empty_spare);
        }
        // No release heeds or removes that of the fleet, which the peers tell again.
        if let Some(path) = loss_mark.filter(|_| name != "fleet.json") {
            let why = msg!("{} tells that notes were lost", path);
            return Err(damaged(&path, why));
        }
        // The duplicate is as new as the file, but older than a spare one.
        if let Some(path) = in_memory.or(spare) {
            return self.parse(path);
        }
        match (file.map(|it| self.parse(it)), duplicate) {
            (Some(Err(damage)), Some(duplicate)) => {
                self.parse(duplicate).ok().filter(is_whole).ok_or(damage)
            }
            (content, _) => content.unwrap_or_else(|| Ok(T::default())),
        }
    }

    fn parse<T: DeserializeOwned>(&self, path: String) -> Result<T, Note> {
        let bytes = self.system.read(Path::new(&path));
        let content = bytes.and_then(|it| Ok(serde_json::from_slice(&it)?));
        content.map_err(|why| damaged(&path, file_error(&path)(why)))
    }
}
