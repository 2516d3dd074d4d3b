//! The part of a system that cannot change anything.
//!
//! Commands inspect a host at any time: without its locks, on behalf of peers, and as often as they
//! like. That is safe only if inspecting has no effect. So `host/observe`, and all that it calls,
//! gets a [`Look`], which can write no file, take no lock, and run no program but a [`Query`].

use super::{Call, CallResult, FileAccess, LockHolder, Output, System};
use crate::core::report::message::Message;
use std::fmt;
use std::io;
use std::ops::Deref;
use std::path::Path;
use std::time::{Duration, SystemTime};

/// What [`Look::fill_cache`] writes to. It ends with the boot.
pub(crate) const CACHE_FOLDER: &str = "/run/xen-migrate/configs";

/// The call of a program that only reports. No other [`Call`] can be turned into one.
#[derive(Debug, Clone)]
pub struct Query(Call);

impl Query {
    pub(crate) fn new(program: &str, args: impl IntoIterator<Item = impl Into<String>>) -> Query {
        Query(Call::new(program, args))
    }

    pub(crate) fn with_time_limit(self, limit: Duration) -> Query {
        Query(self.0.with_time_limit(limit))
    }

    /// What the program prints. `None` unless it succeeds.
    pub(crate) fn stdout_on(&self, system: &dyn Look) -> Option<String> {
        let output = system.query(self).ok().filter(Output::is_success)?;
        Some(output.stdout)
    }
}

impl Deref for Query {
    type Target = Call;

    fn deref(&self) -> &Call {
        &self.0
    }
}

impl From<Query> for Call {
    fn from(query: Query) -> Call {
        query.0
    }
}

impl fmt::Display for Query {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A system of which only this file can make use, for the few things that a [`Look`] needs of it.
pub struct Traceless<'a>(&'a dyn System);

impl<'a> Traceless<'a> {
    pub fn of(system: &'a dyn System) -> Traceless<'a> {
        Traceless(system)
    }
}

/// A Dom0, as this program sees it.
///
/// Paths are absolute (`/etc/xen/…`); a system may put a root folder in front of them.
pub trait Look {
    /// Every system answers with `Traceless::of(self)`.
    fn traceless(&self) -> Traceless<'_>;

    /// Like [`System::run`].
    fn query(&self, query: &Query) -> CallResult {
        self.traceless().0.run(query)
    }

    /// Like [`System::run_all`].
    fn query_all(&self, queries: &[Query], max_parallel: usize) -> Vec<CallResult> {
        self.traceless().0.run_all(&calls_of(queries), max_parallel)
    }

    /// Like [`System::start_early`].
    fn query_early(&self, queries: &[Query]) {
        self.traceless().0.start_early(&calls_of(queries));
    }

    /// Saves a file in `CACHE_FOLDER`. No result may depend on it, so an error is ignored.
    fn fill_cache(&self, name: &str, text: &[u8]) {
        let path = Path::new(CACHE_FOLDER).join(name);
        let _ = self.traceless().0.replace(&path, text);
    }

    /// Why no file can be made in a folder. Only a write shows all causes: a full disk, a failed one,
    /// and a read-only mount. The file of that trial is removed at once.
    fn why_unwritable(&self, folder: &str) -> Option<String> {
        let system = self.traceless().0;
        let probe = Path::new(folder).join("xen-drbd-probe");
        let written = system.replace(&probe, b"\n");
        // A simultaneous trial may have removed it.
        let _ = system.remove(&probe);
        written.err().map(|why| why.to_string())
    }

    /// The wall clock, for the state file and for people.
    fn now(&self) -> SystemTime;

    /// A clock that never goes back, for limits.
    fn clock(&self) -> Duration;

    /// The path as another program must be told it: with the root folder in front, if there is one.
    fn real_path(&self, path: &str) -> String {
        path.to_string()
    }

    /// Reads a regular file of at most 8 MiB. Symbolic links are followed. The errors of this and
    /// of [`Look::list`] and [`System::replace`] do not name the path.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>>;

    /// Like [`Look::read`], for a text. Bytes that are not UTF-8 are replaced.
    fn read_text(&self, path: &str) -> io::Result<String> {
        Ok(String::from_utf8_lossy(&self.read(Path::new(path))?).into_owned())
    }

    /// For a file that says the same whether it is empty, missing or unreadable.
    fn read_text_or_empty(&self, path: &str) -> String {
        self.read_text(path).unwrap_or_default()
    }

    /// The mode and owner of a file. Symbolic links are followed. This is also the way to test
    /// whether a file exists.
    fn access(&self, _path: &Path) -> io::Result<FileAccess> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The path without symbolic links, `.` and `..`.
    fn resolve(&self, path: &Path) -> io::Result<String> {
        self.access(path)?;
        Ok(path.to_string_lossy().into_owned())
    }

    /// Reads some bytes of a block device or a regular file.
    fn read_part(&self, _path: &Path, _offset: u64, _length: usize) -> io::Result<Vec<u8>> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// The names of everything in a folder, sorted.
    fn list(&self, folder: &Path) -> io::Result<Vec<String>>;

    /// Whether there is such a file. One that cannot be seen counts as missing.
    fn exists(&self, path: &str) -> bool {
        self.access(Path::new(path)).is_ok()
    }

    /// Which process holds a lock. A lock file that cannot be read counts as held.
    fn lock_holder(&self, name: &str) -> Option<LockHolder>;

    /// Whether the processor has instructions for AES-GCM. A migration then prefers that cipher for
    /// its ssh.
    fn has_aes(&self) -> bool {
        true
    }

    /// Reads keys of xenstore without starting a program. `None`: that has failed.
    fn read_xenstore(&self, _keys: &[String]) -> Option<Vec<String>> {
        None
    }

    /// Writes a line to the system's log, for decisions that must be found later.
    fn log(&self, line: &str);

    /// Logs the error of a step without which the others are still worth doing.
    fn log_error(&self, result: Result<(), Message>) {
        if let Err(why) = result {
            self.log(&why.english());
        }
    }
}

fn calls_of(queries: &[Query]) -> Vec<Call> {
    queries.iter().cloned().map(Call::from).collect()
}
