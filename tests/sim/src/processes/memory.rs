//! Guest memory with real content, for tests of what carries it. Without it, migrations send zeros.
//!
//! `DIR/memory` is what every migration sends, and `DIR/hosts/HOST/stream` is all that the last
//! `xl migrate-receive` of a host has read.

use crate::processes::Folder;
use crate::programs::xl_stream;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

fn source(dir: &Path) -> PathBuf {
    dir.join("memory")
}

pub(crate) fn has_content(dir: &Path) -> bool {
    source(dir).exists()
}

/// The quarter of the memory that ends at this percentage.
pub(crate) fn quarter(dir: &Path, percent: u8) -> Option<Vec<u8>> {
    let memory = fs::read(source(dir)).ok()?;
    let end = memory.len() * usize::from(percent) / 100;
    Some(memory[end - memory.len() / 4..end].to_vec())
}

impl Folder {
    /// Migrations send these bytes as the guest's memory: whole pages in each quarter.
    pub fn set_memory(&self, bytes: &[u8]) -> io::Result<()> {
        assert_eq!(bytes.len() % (4 * 4096), 0);
        fs::write(source(self.dir()), bytes)
    }

    /// The memory that the last migration has brought to a host, after [`Folder::set_memory`].
    pub fn received_memory(&self, host: &str) -> io::Result<Vec<u8>> {
        let stream = fs::read(self.stream(host))?;
        pages(&stream).ok_or_else(|| io::Error::other("the stream is incomplete"))
    }

    /// Where a receiver saves what it reads, if the memory has content.
    pub(crate) fn create_stream(&self, host: &str) -> Option<File> {
        if !has_content(self.dir()) {
            return None;
        }
        File::create(self.stream(host)).ok()
    }

    fn stream(&self, host: &str) -> PathBuf {
        self.root(host).with_file_name("stream")
    }
}

/// The bodies of the records between the head and the tail.
fn pages(stream: &[u8]) -> Option<Vec<u8>> {
    let head = xl_stream::head(&xl_stream::config(stream).ok()?);
    let tail = xl_stream::tail();
    let mut rest = stream.strip_prefix(head.as_slice())?;
    let mut memory = Vec::new();
    while !rest.starts_with(&tail) {
        let length = u32::from_le_bytes(rest.get(4..8)?.try_into().ok()?);
        let body = rest.strip_prefix(&xl_stream::memory(length))?;
        let (pages, later) = body.split_at_checked(length as usize)?;
        memory.extend(pages);
        rest = later;
    }
    Some(memory)
}
