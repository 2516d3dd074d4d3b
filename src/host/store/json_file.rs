//! A small JSON file beside the host's record: one that ends with a boot, or that other programs
//! look for.

use crate::core::inventory::damage::OwnFile;
use crate::core::report::advice::Note;
use crate::core::report::message::{Message, ToMessage};
use crate::host::act::services::{delete, read, write};
use crate::host::observe::hostname;
use crate::host::store::brief_lock::brief_lock;
use crate::msg;
use crate::system::System;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::borrow::Cow;
use std::marker::PhantomData;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

const LOCK_WAIT: Duration = Duration::from_secs(10);

pub(crate) struct JsonFile<T> {
    pub(super) path: Cow<'static, str>,
    pub(super) rules: Rules,
    content: PhantomData<T>,
}

pub(crate) struct Rules {
    /// Held during an update. Without one, one of two simultaneous changes may be lost.
    pub lock: Option<&'static str>,
    /// The old content would mislead, so a write that fails removes it.
    pub must_be_current: bool,
    /// What `status` reports the file as if it is damaged.
    pub audit: Option<OwnFile>,
}

impl Rules {
    /// For a file whose loss does no harm.
    pub(crate) const CACHE: Rules = Rules {
        lock: None,
        must_be_current: false,
        audit: None,
    };
}

impl<T> JsonFile<T> {
    pub(crate) const fn new(path: &'static str, rules: Rules) -> JsonFile<T> {
        JsonFile {
            path: Cow::Borrowed(path),
            rules,
            content: PhantomData,
        }
    }

    /// The file of one domU, host or resource.
    pub(crate) fn at(path: String, rules: Rules) -> JsonFile<T> {
        JsonFile {
            path: Cow::Owned(path),
            rules,
            content: PhantomData,
        }
    }

    pub(crate) fn remove(&self, system: &dyn System) -> Result<(), Message> {
        delete(system, &self.path)
    }
}

impl<T: DeserializeOwned> JsonFile<T> {
    /// `None`: there is no such file. The error says why it is unreadable, and what to do.
    pub(crate) fn read(&self, system: &dyn System) -> Result<Option<T>, Note> {
        let path = &self.path;
        let unreadable = |what| Note::new(what, self.rules.audit.iter().map(|it| it.advice(path)));
        let Some(bytes) = read(system, path).map_err(unreadable)? else {
            return Ok(None);
        };
        match serde_json::from_slice(&bytes) {
            Ok(content) => Ok(Some(content)),
            Err(why) => Err(unreadable(msg!("{}: {}", path, why))),
        }
    }

    /// The content, if it can be read. No permission may rest on `None`.
    pub(crate) fn known(&self, system: &dyn System) -> Option<T> {
        self.read(system).ok().flatten()
    }
}

impl<T: Serialize> JsonFile<T> {
    /// Replaces the file, even a damaged one. It takes no lock.
    pub(crate) fn save(&self, system: &dyn System, content: &T) -> Result<(), Message> {
        let saved = write(system, &self.path, &serde_json::to_vec(content)?);
        if saved.is_err() && self.rules.must_be_current {
            let _ = self.remove(system);
        }
        saved
    }

    pub(crate) fn save_or_log(&self, system: &dyn System, content: &T) {
        system.log_error(self.save(system, content));
    }
}

/// The files that are collections. An empty one needs no file.
impl<T: Serialize + DeserializeOwned + Default + Clone + PartialEq> JsonFile<T> {
    /// Like [`JsonFile::known`]. No permission may rest on an entry that it lacks.
    pub(crate) fn known_entries(&self, system: &dyn System) -> T {
        self.known(system).unwrap_or_default()
    }

    /// A damaged file counts as empty.
    pub(crate) fn update(
        &self,
        system: &dyn System,
        change: impl FnOnce(&mut T),
    ) -> Result<(), Message> {
        let lock = |name| brief_lock(system, name, &format!("writing {name}"), LOCK_WAIT);
        let _lock = self.rules.lock.map(lock).transpose()?;
        let before = self.known_entries(system);
        let mut after = before.clone();
        change(&mut after);
        if after == before {
            Ok(())
        } else if after == T::default() {
            self.remove(system)
        } else {
            self.save(system, &after)
        }
    }
}

/// The error about an unreadable file. It may be read on another host, so its advice names this one.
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
