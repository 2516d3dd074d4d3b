//! The files in which the record lies, and their format.
//!
//! Two *slots* in `/var` have the same text. They are overwritten in place, one after the other, so
//! a full disk takes a change, and a power failure can tear only one. If a slot cannot be written, a
//! spare copy in `/etc` stands in for it. The sound copy with the highest serial counts.

use super::HostRecord;
use crate::core::protocol::hex;
use crate::core::report::message::Message;
use crate::core::report::names::HostResolver;
use crate::host::act::services::{discard, file_error, read, write};
use crate::msg;
use crate::system::files::MAX_FILE_SIZE;
use crate::system::{Look, System};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use std::cell::RefCell;
use std::io::ErrorKind;
use std::path::Path;
use std::rc::Rc;

pub(super) const SLOTS: [&str; 2] = [
    "/var/lib/xen-migrate/host.json",
    "/var/lib/xen-migrate/host.json.copy",
];
pub(super) const SPARE: &str = "/etc/xen/.unsaved-host.json";

/// Has the changes that no disk has taken.
pub(super) const IN_MEMORY: &str = "/run/xen-migrate/unsaved-host.json";

const PLACES: [&str; 4] = [SLOTS[0], SLOTS[1], SPARE, IN_MEMORY];

const FORMAT: u32 = 2;

/// The length of the first line, which has the checksum of all others.
const HEAD_LENGTH: usize = r#"{"sha256": "","#.len() + 64 + 1;

#[derive(Serialize, Deserialize)]
struct StoredCopy<R> {
    format: u32,
    serial: u64,
    record: R,
}

/// The first line of each place that has a file. Equal lines mean equal contents.
type Heads = [Option<Vec<u8>>; 4];

/// What all places have.
#[derive(Default)]
pub(super) struct Copies {
    /// `None`: there is no sound copy.
    pub newest: Option<Rc<HostRecord>>,
    /// Likewise, without the copy in memory.
    pub newest_on_disk: Option<Rc<HostRecord>>,
    /// The serial of each sound copy, in the order of `PLACES`.
    serials: [Option<u64>; 4],
    damaged: Vec<DamagedCopy>,
    heads: Heads,
}

pub(super) struct DamagedCopy {
    pub path: &'static str,
    /// Begins with the path.
    pub why: Message,
}

thread_local! {
    /// A command asks for the record many times for each guest, so it is parsed only if it has changed.
    static LAST_READ: RefCell<Option<(HostResolver, Rc<Copies>)>> = const { RefCell::new(None) };
}

impl Copies {
    pub(super) fn current(system: &dyn Look) -> Rc<Copies> {
        if let Some((resolver, last)) = LAST_READ.with_borrow(Clone::clone)
            && resolver.is_in_force()
            && heads(system).as_ref() == Some(&last.heads)
        {
            return last;
        }
        let mut copies = Copies::read(system);
        // Readers take no lock, so a slow one may have met a writer in both slots.
        if !copies.in_the_way().is_empty() {
            copies = Copies::read(system);
        }
        let copies = Rc::new(copies);
        if copies.damaged.is_empty() {
            LAST_READ.set(Some((HostResolver::in_force(), copies.clone())));
        }
        copies
    }

    /// Reads all of each copy, so it also finds damage behind an unchanged first line.
    pub(super) fn read(system: &dyn Look) -> Copies {
        let mut copies = Copies::default();
        let mut last_sound = None;
        for (place, path) in PLACES.into_iter().enumerate() {
            let Some(bytes) = read(system, path).transpose() else {
                continue;
            };
            match bytes.and_then(|bytes| copies.add(place, bytes, last_sound.take())) {
                Ok(sound) => last_sound = Some(sound),
                Err(why) => copies.damaged.push(DamagedCopy { path, why }),
            }
        }
        copies
    }

    /// Returns the copy's text and serial. With those of the one `before`, a twin is not parsed.
    fn add(
        &mut self,
        place: usize,
        bytes: Vec<u8>,
        before: Option<(Vec<u8>, u64)>,
    ) -> Result<(Vec<u8>, u64), Message> {
        let serial = match before {
            Some((text, serial)) if text == bytes => serial,
            _ => {
                let copy = decode(&bytes).map_err(|why| msg!("{}: {}", PLACES[place], why))?;
                if Some(copy.serial) > self.serial() {
                    self.newest = Some(Rc::new(copy.record));
                }
                copy.serial
            }
        };
        if PLACES[place] != IN_MEMORY {
            self.newest_on_disk.clone_from(&self.newest);
        }
        self.serials[place] = Some(serial);
        self.heads[place] = Some(bytes[..HEAD_LENGTH].to_vec());
        Ok((bytes, serial))
    }

    pub(super) fn serial(&self) -> Option<u64> {
        self.serials.into_iter().max().flatten()
    }

    /// The damaged copies, if one may have been the newest. A slot has a twin, but a spare need not.
    pub(super) fn in_the_way(&self) -> &[DamagedCopy] {
        let is_slot = |it: &DamagedCopy| SLOTS.contains(&it.path);
        if self.newest.is_some() && self.damaged.iter().all(is_slot) {
            return &[];
        }
        &self.damaged
    }

    /// Whether both slots have the record, and no other place is in use.
    pub(super) fn are_in_order(&self) -> bool {
        let serial = self.serial();
        serial.is_some() && self.serials == [serial, serial, None, None]
    }

    pub(super) fn is_only_in_memory(&self) -> bool {
        let [first, second, spare, in_memory] = self.serials;
        in_memory > first.max(second).max(spare)
    }

    /// The text of the version that follows these copies.
    pub(super) fn next_text(&self, record: &HostRecord) -> Result<Vec<u8>, Message> {
        let json = serde_json::to_vec_pretty(&StoredCopy {
            format: FORMAT,
            serial: self.serial().unwrap_or(0) + 1,
            record,
        })?;
        let body = &json["{\n".len()..];
        let text = [head_of(body).as_bytes(), body, b"\n"].concat();
        if text.len() as u64 > MAX_FILE_SIZE {
            return Err(file_error(SLOTS[0])(ErrorKind::FileTooLarge.into()));
        }
        Ok(text)
    }

    /// Succeeds if the text will outlast a reboot.
    pub(super) fn save(&self, system: &dyn System, text: &[u8]) -> Result<(), Message> {
        // The better slot is touched only once another place has the text.
        let [mut worse, mut better] = SLOTS;
        if self.serials[0] > self.serials[1] {
            (worse, better) = (better, worse);
        }
        let overwrite = |path| {
            let written = system.overwrite(Path::new(path), text);
            written.map_err(file_error(path))
        };
        if let Err(why) = overwrite(worse) {
            write(system, SPARE, text).map_err(|_| why)?;
            let _ = overwrite(better);
        } else if overwrite(better).is_err() {
            let _ = write(system, SPARE, text);
        } else {
            discard(system, SPARE);
        }
        discard(system, IN_MEMORY);
        Ok(())
    }
}

/// `None` if one cannot be read.
fn heads(system: &dyn Look) -> Option<Heads> {
    let mut heads = Heads::default();
    for (head, path) in heads.iter_mut().zip(PLACES) {
        *head = match system.read_part(Path::new(path), 0, HEAD_LENGTH) {
            Err(why) if why.kind() == ErrorKind::NotFound => None,
            bytes => Some(bytes.ok()?),
        };
    }
    Some(heads)
}

fn head_of(body: &[u8]) -> String {
    format!("{{\"sha256\": \"{}\",\n", hex(&Sha256::digest(body)))
}

fn decode(bytes: &[u8]) -> Result<StoredCopy<HostRecord>, Message> {
    // A slot never shrinks, so empty lines may follow.
    let text = bytes.trim_ascii_end();
    let parts = text.split_at_checked(HEAD_LENGTH);
    if parts.is_none_or(|(head, body)| head != head_of(body).as_bytes()) {
        return Err(msg!("its checksum is wrong"));
    }
    let copy: StoredCopy<HostRecord> = serde_json::from_slice(text)?;
    if copy.format != FORMAT {
        return Err(msg!("a later release has written it"));
    }
    Ok(copy)
}
