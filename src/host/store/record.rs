//! A small JSON file that this host keeps, and the [`Rules`] by which it is read and written.

use crate::core::inventory::damage::OwnFile;
use crate::core::words::advice::Note;
use crate::core::words::message::{Message, ToMessage};
use crate::host::act::services::{delete, exists, read, write};
use crate::host::observe::hostname;
use crate::host::store::brief_lock::brief_lock;
use crate::msg;
use crate::system::{LockGuard, System};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::borrow::Cow;
use std::marker::PhantomData;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

const LOCK_WAIT: Duration = Duration::from_secs(10);

pub(super) const SPARE_FOLDER: &str = "/run/xen-migrate";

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
    /// The old content would mislead.
    RemoveOld,
    /// A spare file in `/run` has the new content, and is read instead. The next update that can
    /// write the record ends that. A reboot before it brings the old content back.
    SpareFile,
    /// Likewise, but a reboot leaves no record.
    SpareFileOnly,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Damage {
    /// The next update replaces the file. Only for a record whose absence permits nothing.
    CountsAsAbsent,
    /// The file may have held a reason to refuse. So no update replaces it, and whoever gives a
    /// permission must heed the error of [`Record::read`].
    Forbids,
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

    fn spare_path(&self) -> Option<String> {
        let (_, name) = self.path.rsplit_once('/')?;
        matches!(
            self.rules.if_full,
            IfFull::SpareFile | IfFull::SpareFileOnly
        )
        .then(|| format!("{SPARE_FOLDER}/{name}"))
    }

    pub(crate) fn spare_in_use(&self, system: &dyn System) -> Option<String> {
        self.spare_path().filter(|spare| exists(system, spare))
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
        self.remove_spare(system)
    }

    fn remove_spare(&self, system: &dyn System) -> Result<(), Message> {
        self.spare_in_use(system)
            .map_or(Ok(()), |spare| delete(system, &spare))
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
            return self.remove_spare(system);
        }
        if matches!(if_full, IfFull::RemoveOld | IfFull::SpareFileOnly) {
            let _ = delete(system, &self.path);
        }
        if if_full != IfFull::KeepOld
            && let Some(spare) = self.spare_path()
            && write(system, &spare, text.as_bytes()).is_err()
            && if_full == IfFull::SpareFileOnly
        {
            let _ = delete(system, &spare);
        }
        stored
    }
}

impl<T: DeserializeOwned> Record<T> {
    /// `None`: there is no such record. The error says why it is unreadable, and what to do.
    pub(crate) fn read(&self, system: &dyn System) -> Result<Option<T>, Note> {
        let path = self.path_in_use(system);
        let unreadable = |what| Note::new(what, self.audited_as().map(|file| file.advice(&path)));
        let Some(bytes) = read(system, &path).map_err(unreadable)? else {
            return Ok(None);
        };
        match serde_json::from_str(&String::from_utf8_lossy(&bytes)) {
            Ok(content) => Ok(Some(content)),
            Err(why) => Err(unreadable(msg!("{}: {}", path, why))),
        }
    }

    /// The content, if it can be read. No permission may rest on `None`.
    pub(crate) fn known(&self, system: &dyn System) -> Option<T> {
        self.read(system).ok()?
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
        if let Err(why) = self.save(system, content) {
            system.log(&why.english());
        }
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

    /// Saves for good what only the spare file has, if that is possible by now.
    pub(crate) fn save_spare(&self, system: &dyn System) {
        if self.spare_in_use(system).is_some() {
            let _ = self.update_with(system, IfFull::KeepOld, |_| {});
        }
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
            Damage::Forbids => self.require(system)?,
        };
        let mut after = before.clone();
        change(&mut after);
        if after == before && self.spare_in_use(system).is_none() {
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

/// The domUs, hosts or resources that have a file such as `web.json` in a folder.
pub(super) fn owners<N: FromStr>(system: &dyn System, folder: &str, ending: &str) -> Vec<N> {
    let files = system.list(Path::new(folder)).unwrap_or_default();
    let names = files.iter().filter_map(|file| file.strip_suffix(ending));
    names.filter_map(|name| name.parse().ok()).collect()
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
        record.save_spare(&system);
        assert_eq!(record.spare_in_use(&system), None);
        assert_eq!(record.read(&system), Ok(Some(vec![1, 3])));
    }
}
