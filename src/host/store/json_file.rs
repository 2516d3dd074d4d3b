//! A small JSON file beside the two records of the host. If it has several writers, they hold a lock.

use crate::core::report::advice::Note;
use crate::core::report::message::{Message, ToMessage};
use crate::host::act::services::{delete, read, write};
use crate::host::observe::hostname;
use crate::msg;
use crate::system::{Look, System};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::borrow::Cow;
use std::marker::PhantomData;
use std::path::Path;
use std::str::FromStr;

pub(crate) struct JsonFile<T> {
    pub(super) path: Cow<'static, str>,
    content: PhantomData<T>,
}

impl<T> JsonFile<T> {
    pub(crate) const fn new(path: &'static str) -> JsonFile<T> {
        JsonFile {
            path: Cow::Borrowed(path),
            content: PhantomData,
        }
    }

    /// The file of one domU, host or resource.
    pub(crate) fn at(path: String) -> JsonFile<T> {
        JsonFile {
            path: Cow::Owned(path),
            content: PhantomData,
        }
    }

    pub(crate) fn remove(&self, system: &dyn System) -> Result<(), Message> {
        delete(system, &self.path)
    }
}

impl<T: DeserializeOwned> JsonFile<T> {
    /// `None`: there is no such file. The error says why it is unreadable.
    pub(crate) fn read(&self, system: &dyn Look) -> Result<Option<T>, Message> {
        let path = &self.path;
        let Some(bytes) = read(system, path)? else {
            return Ok(None);
        };
        match serde_json::from_slice(&bytes) {
            Ok(content) => Ok(Some(content)),
            Err(why) => Err(msg!("{}: {}", path, why)),
        }
    }

    /// The content, if it can be read. No permission may rest on `None`.
    pub(crate) fn known(&self, system: &dyn Look) -> Option<T> {
        self.read(system).ok().flatten()
    }
}

impl<T: Serialize> JsonFile<T> {
    /// Replaces the file, even a damaged one. It takes no lock.
    pub(crate) fn save(&self, system: &dyn System, content: &T) -> Result<(), Message> {
        write(system, &self.path, &serde_json::to_vec(content)?)
    }

    /// Like `save`, but spares the disk if the file has this content already.
    pub(crate) fn save_if_changed(&self, system: &dyn System, content: &T) -> Result<(), Message> {
        let text = serde_json::to_vec(content)?;
        if read(system, &self.path).is_ok_and(|old| old.as_ref() == Some(&text)) {
            return Ok(());
        }
        write(system, &self.path, &text)
    }

    pub(crate) fn save_or_log(&self, system: &dyn System, content: &T) {
        system.log_error(self.save(system, content));
    }
}

/// The error about an unreadable file. It may be read on another host, so its advice names this one.
pub(crate) fn refusal(system: &dyn System, why: Note) -> Message {
    match hostname::host(system) {
        Ok(us) => why.on(&us).to_message(),
        Err(_) => why.to_message(),
    }
}

/// The domUs, hosts or resources that have a file such as `web.json` in a folder.
pub(super) fn owners<N: FromStr>(system: &dyn Look, folder: &str, ending: &str) -> Vec<N> {
    let files = system.list(Path::new(folder)).unwrap_or_default();
    let names = files.iter().filter_map(|file| file.strip_suffix(ending));
    names.filter_map(|name| name.parse().ok()).collect()
}
