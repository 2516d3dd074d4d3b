//! A small JSON file that this host keeps, and the [`Rules`] by which it is read and written.

use crate::core::inventory::damage::OwnFile;
use crate::core::words::advice::Note;
use crate::core::words::message::{Message, ToMessage};
use crate::host::act::services::{delete, exists, read, write};
use crate::host::observe::hostname;
use crate::host::store::brief_lock::brief_lock;
use crate::host::store::write_probe;
use crate::msg;
use crate::system::{LockGuard, System};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

const LOCK_WAIT: Duration = Duration::from_secs(10);

const STATE_FOLDER: &str = "/var/lib/xen-migrate/";

pub(crate) struct Record<T> {
    path: Cow<'static, str>,
    rules: Rules,
    content: PhantomData<T>,
}

pub(crate) struct Rules {
    /// Held during an update. Without one, one of two simultaneous changes may be lost.
    pub lock: Option<&'static str>,
    pub if_full: IfFull,
    /// What `status` reports the file as if it is damaged.
    pub audit: Option<OwnFile>,
    pub damage: Damage,
}

/// What happens if a record cannot be written. The caller gets the error in each case.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfFull {
    KeepOld,
    /// The old content would mislead. If it cannot be removed either, as from a read-only folder,
    /// the sign of a [`Record::lost_change`] makes it count as absent.
    RemoveOld,
    /// A spare file in `/run` has the new content, and is read instead. The next update that can
    /// write the record ends that. A reboot before it brings the old content back.
    SpareFile,
    /// Likewise, but a reboot leaves no record.
    SpareFileOnly,
    /// For a safeguard that nobody could supply again. A second spare file, `/etc/xen/.unsaved-NAME`,
    /// outlasts a reboot, or is left empty to tell of a [`Record::lost_change`]. If another write
    /// fails, `.unsaved-NAME.lost` keeps that sign. Against damage, the record also has a duplicate,
    /// `NAME.copy`.
    KeepTwice,
}

impl IfFull {
    fn removes_old(self) -> bool {
        matches!(self, IfFull::RemoveOld | IfFull::SpareFileOnly)
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Damage {
    /// The next update replaces the file. Only for a record whose absence permits nothing.
    CountsAsAbsent,
    /// The file may have held a reason to refuse. So no update replaces it, and whoever gives a
    /// permission must heed the error of [`Record::read`].
    Forbids,
    /// Likewise, but only if the duplicate cannot take the file's place.
    UsesDuplicate,
}

impl Rules {
    /// For a file whose loss does no harm.
    pub(crate) const CACHE: Rules = Rules {
        lock: None,
        if_full: IfFull::KeepOld,
        audit: None,
        damage: Damage::CountsAsAbsent,
    };
}

impl<T> Record<T> {
    pub(crate) const fn new(path: &'static str, rules: Rules) -> Record<T> {
        Record {
            path: Cow::Borrowed(path),
            rules,
            content: PhantomData,
        }
    }

    /// The record of one domU, host or resource.
    pub(crate) fn at(path: String, rules: Rules) -> Record<T> {
        Record {
            path: Cow::Owned(path),
            rules,
            content: PhantomData,
        }
    }

    pub(super) fn audited_as(&self) -> Option<&OwnFile> {
        self.rules.audit.as_ref()
    }

    pub(super) fn duplicate(&self) -> Option<Record<T>> {
        (self.rules.if_full == IfFull::KeepTwice)
            .then(|| Record::at(format!("{}.copy", self.path), Rules::CACHE))
    }

    pub(super) fn spare_in_use(&self, system: &dyn System) -> Option<String> {
        let [until_reboot, lasting] = spare_paths(&self.path);
        match self.rules.if_full {
            IfFull::KeepOld | IfFull::RemoveOld => None,
            _ if exists(system, &until_reboot) => Some(until_reboot),
            IfFull::KeepTwice if is_empty(system, &lasting) == Some(false) => Some(lasting),
            _ => None,
        }
    }

    /// Whether a reboot would lose a change, and leave no sign of that.
    pub(crate) fn is_only_in_memory(&self, system: &dyn System) -> bool {
        let [until_reboot, lasting] = spare_paths(&self.path);
        exists(system, &until_reboot) && !exists(system, &lasting)
    }

    /// The empty file that tells of a change which was lost, as by a reboot.
    pub(crate) fn lost_change(&self, system: &dyn System) -> Option<String> {
        let kept = self.kept_sign_path();
        if exists(system, &kept) {
            return Some(kept);
        }
        let [until_reboot, lasting] = spare_paths(&self.path);
        (is_empty(system, &lasting)? && !exists(system, &until_reboot)).then_some(lasting)
    }

    /// Leaves a sign of a [`Record::lost_change`] that no later change takes away.
    pub(super) fn note_lost_change(&self, system: &dyn System) -> Result<(), Message> {
        write(system, &self.kept_sign_path(), b"")
    }

    fn kept_sign_path(&self) -> String {
        let [_, lasting] = spare_paths(&self.path);
        format!("{lasting}.lost")
    }

    pub(crate) fn forget_lost_change(&self, system: &dyn System) {
        let kept = self.kept_sign_path();
        if exists(system, &kept) {
            let _ = delete(system, &kept);
        }
        if let Some(sign) = self.lost_change(system) {
            let _ = delete(system, &sign);
        }
    }

    pub(super) fn path_in_use(&self, system: &dyn System) -> String {
        self.spare_in_use(system)
            .unwrap_or_else(|| self.path.to_string())
    }

    pub(crate) fn lock<'a>(
        &self,
        system: &'a dyn System,
    ) -> Result<Option<Box<dyn LockGuard + 'a>>, Message> {
        let Some(name) = self.rules.lock else {
            return Ok(None);
        };
        Ok(Some(brief_lock(
            system,
            name,
            &format!("writing {name}"),
            LOCK_WAIT,
        )?))
    }

    pub(crate) fn remove(&self, system: &dyn System) -> Result<(), Message> {
        delete(system, &self.path)?;
        self.forget_lost_change(system);
        self.remove_spares(system)?;
        self.duplicate().map_or(Ok(()), |it| it.remove(system))
    }

    fn remove_spares(&self, system: &dyn System) -> Result<(), Message> {
        if self.spare_in_use(system).is_some() {
            for spare in spare_paths(&self.path)
                .iter()
                .filter(|it| exists(system, it))
            {
                delete(system, spare)?;
            }
        }
        Ok(())
    }

    /// Follows up on the attempt to make `text` the content, and returns its error.
    fn after_store(
        &self,
        system: &dyn System,
        stored: Result<(), Message>,
        text: &str,
        if_full: IfFull,
    ) -> Result<(), Message> {
        if stored.is_ok() {
            if let Some(duplicate) = self.duplicate()
                && (!exists(system, &self.path)
                    || write(system, &duplicate.path, text.as_bytes()).is_err())
            {
                let _ = duplicate.remove(system);
            }
            if self.rules.if_full.removes_old() {
                self.forget_lost_change(system);
            }
            return self.remove_spares(system);
        }
        if if_full.removes_old() && delete(system, &self.path).is_err() {
            let _ = self.note_lost_change(system);
        }
        if matches!(if_full, IfFull::KeepOld | IfFull::RemoveOld) {
            return stored;
        }
        // The spare files would take the place of the sign.
        if self.lost_change(system).is_some() {
            system.log_error(self.note_lost_change(system));
        }
        let [until_reboot, lasting] = spare_paths(&self.path);
        if write(system, &until_reboot, text.as_bytes()).is_err()
            && if_full == IfFull::SpareFileOnly
        {
            let _ = delete(system, &until_reboot);
        }
        if if_full == IfFull::KeepTwice && write(system, &lasting, text.as_bytes()).is_err() {
            // A full disk still takes an empty file.
            let _ = write(system, &lasting, b"");
        }
        stored
    }
}

fn spare_paths(path: &str) -> [String; 2] {
    let name = path.trim_start_matches(STATE_FOLDER).replace('/', "-");
    [
        format!("/run/xen-migrate/{name}"),
        format!("/etc/xen/.unsaved-{name}"),
    ]
}

/// `None`: there is no such file.
fn is_empty(system: &dyn System, path: &str) -> Option<bool> {
    let text = read(system, path).transpose()?;
    Some(text.is_ok_and(|it| it.is_empty()))
}

/// Whether not even [`Record::lost_change`] could tell of a change, as on a read-only host.
pub(crate) fn is_nothing_writable(system: &dyn System) -> bool {
    write_probe::why_unwritable(system, STATE_FOLDER).is_some()
        && !write_probe::takes_empty_file(system, "/etc/xen")
}

impl<T: DeserializeOwned> Record<T> {
    /// `None`: there is no such record. The error says why it is unreadable, and what to do.
    pub(crate) fn read(&self, system: &dyn System) -> Result<Option<T>, Note> {
        match self.read_file(system) {
            Err(why) if self.rules.damage == Damage::UsesDuplicate => {
                self.known(system).map(Some).ok_or(why)
            }
            content => content,
        }
    }

    /// Like [`Record::read`], but a [`Record::lost_change`] is an error too.
    pub(crate) fn read_whole(&self, system: &dyn System) -> Result<Option<T>, Note> {
        let Some(sign) = self.lost_change(system) else {
            return self.read(system);
        };
        let what = msg!("{} tells that a note could not be saved", sign);
        Err(Note::new(
            what,
            self.audited_as().map(|file| file.advice(&sign)),
        ))
    }

    fn read_file(&self, system: &dyn System) -> Result<Option<T>, Note> {
        let path = self.path_in_use(system);
        if self.rules.if_full.removes_old()
            && path == self.path
            && exists(system, &self.kept_sign_path())
        {
            return Ok(None);
        }
        let unreadable = |what| Note::new(what, self.audited_as().map(|file| file.advice(&path)));
        let Some(bytes) = read(system, &path).map_err(unreadable)? else {
            return Ok(None);
        };
        match serde_json::from_slice(&bytes) {
            Ok(content) => Ok(Some(content)),
            Err(why) => Err(unreadable(msg!("{}: {}", path, why))),
        }
    }

    /// The content, if it or its duplicate can be read. No permission may rest on `None`.
    pub(crate) fn known(&self, system: &dyn System) -> Option<T> {
        self.read_file(system)
            .unwrap_or_else(|_| self.duplicate()?.known(system))
    }
}

impl<T: Serialize> Record<T> {
    /// Replaces the file, even a damaged one. It takes no lock.
    pub(crate) fn save(&self, system: &dyn System, content: &T) -> Result<(), Message> {
        let text = serde_json::to_string(content)?;
        let stored = write(system, &self.path, text.as_bytes());
        self.after_store(system, stored, &text, self.rules.if_full)
    }

    pub(crate) fn save_or_log(&self, system: &dyn System, content: &T) {
        system.log_error(self.save(system, content));
    }
}

/// The records that are collections. An empty one needs no file.
impl<T: Serialize + DeserializeOwned + Default + Clone + PartialEq> Record<T> {
    /// Like [`Record::read`], for a caller that fails without the record.
    pub(crate) fn require(&self, system: &dyn System) -> Result<T, Message> {
        let content = self.read(system).map_err(|why| refusal(system, why))?;
        Ok(content.unwrap_or_default())
    }

    /// Like [`Record::known`]. No permission may rest on an entry that it lacks.
    pub(crate) fn known_entries(&self, system: &dyn System) -> T {
        self.known(system).unwrap_or_default()
    }

    /// Saves for good what only a spare file has, and makes the file and its duplicate alike, if
    /// that is possible by now.
    pub(crate) fn mend(&self, system: &dyn System) {
        if self.needs_mending(system) {
            let _ = self.update_with(system, IfFull::KeepOld, |_| {});
        }
    }

    fn needs_mending(&self, system: &dyn System) -> bool {
        let differs = |it: Record<T>| it.known(system) != self.read_file(system).ok().flatten();
        self.spare_in_use(system).is_some() || self.duplicate().is_some_and(differs)
    }

    pub(crate) fn update(
        &self,
        system: &dyn System,
        change: impl FnOnce(&mut T),
    ) -> Result<(), Message> {
        self.update_with(system, self.rules.if_full, change)
    }

    /// For a change that needs another fallback than the others, such as none.
    pub(crate) fn update_with(
        &self,
        system: &dyn System,
        if_full: IfFull,
        change: impl FnOnce(&mut T),
    ) -> Result<(), Message> {
        let _lock = self.lock(system)?;
        let before = match self.rules.damage {
            Damage::CountsAsAbsent => self.known_entries(system),
            Damage::Forbids | Damage::UsesDuplicate => self.require(system)?,
        };
        let mut after = before.clone();
        change(&mut after);
        if after == before && !self.needs_mending(system) {
            return Ok(());
        }
        let text = serde_json::to_string(&after)?;
        let stored = if after == T::default() {
            delete(system, &self.path)
        } else {
            write(system, &self.path, text.as_bytes())
        };
        self.after_store(system, stored, &text, if_full)
    }
}

/// The error about an unreadable record. It may be read on another host, so its advice names this
/// one.
pub(crate) fn refusal(system: &dyn System, why: Note) -> Message {
    let Ok(us) = hostname::host(system) else {
        return why.to_message();
    };
    Note::new(why.what, why.advice.into_iter().map(|it| it.on(&us))).to_message()
}

/// The domUs, hosts or resources that have a file such as `web.json` in a folder, or a spare
/// file for it.
pub(super) fn owners<N: FromStr>(system: &dyn System, folder: &str, ending: &str) -> Vec<N> {
    let in_folder = format!("{folder}/");
    let mut names = BTreeSet::new();
    for beginning in spare_paths(&in_folder).iter().chain([&in_folder]) {
        let (folder, prefix) = beginning.rsplit_once('/').unwrap_or_default();
        let files = system.list(Path::new(folder)).unwrap_or_default();
        let own = files.iter().filter_map(|file| file.strip_prefix(prefix));
        names.extend(
            own.filter_map(|file| file.strip_suffix(ending))
                .map(String::from),
        );
    }
    names.iter().filter_map(|name| name.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::real::RealSystem;
    use std::fs;
    use tempfile::TempDir;

    const PATH: &str = "/var/lib/xen-migrate/numbers.json";

    fn host() -> (TempDir, RealSystem) {
        let root = tempfile::tempdir().unwrap();
        let system = RealSystem::new(Some(root.path().to_path_buf()));
        (root, system)
    }

    fn numbers(if_full: IfFull, damage: Damage) -> Record<Vec<u32>> {
        Record::new(
            PATH,
            Rules {
                lock: None,
                if_full,
                audit: Some(OwnFile::History),
                damage,
            },
        )
    }

    #[test]
    fn only_a_record_that_counts_as_absent_is_replaced_when_damaged() {
        let (_root, system) = host();
        let safeguard = numbers(IfFull::KeepOld, Damage::Forbids);
        assert_eq!(safeguard.read(&system), Ok(None));
        write(&system, PATH, b"[1,").unwrap();
        assert!(safeguard.update(&system, |all| all.push(2)).is_err());
        let why = safeguard.read(&system).unwrap_err();
        assert_eq!(why.advice, [OwnFile::History.advice(PATH)]);

        let cache = numbers(IfFull::KeepOld, Damage::CountsAsAbsent);
        cache.update(&system, |all| all.push(2)).unwrap();
        assert_eq!(cache.read(&system), Ok(Some(vec![2])));
    }

    #[test]
    fn a_spare_file_counts_until_the_record_can_be_written_again() {
        let (root, system) = host();
        let record = numbers(IfFull::SpareFile, Damage::Forbids);
        record.save(&system, &vec![1]).unwrap();
        // A folder that is a link is read, but not written.
        let (folder, aside) = (
            root.path().join("var/lib/xen-migrate"),
            root.path().join("aside"),
        );
        fs::rename(&folder, &aside).unwrap();
        std::os::unix::fs::symlink(&aside, &folder).unwrap();
        assert!(
            record
                .update_with(&system, IfFull::KeepOld, |all| all.push(2))
                .is_err()
        );
        assert!(record.update(&system, |all| all.push(3)).is_err());
        assert_eq!(record.read(&system), Ok(Some(vec![1, 3])));

        fs::remove_file(&folder).unwrap();
        fs::rename(&aside, &folder).unwrap();
        record.mend(&system);
        assert_eq!(record.spare_in_use(&system), None);
        assert_eq!(record.read(&system), Ok(Some(vec![1, 3])));
    }
}
