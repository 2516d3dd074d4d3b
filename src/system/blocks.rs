//! Reads and writes block devices past the page cache. DRBD and the guests bypass it when they
//! write, so it may have old data.

use crate::system::files::refused;
use rustix::fs::{Mode, OFlags};
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, FileTypeExt};
use std::path::Path;

/// What `O_DIRECT` aligns to, and the smallest part that an LVM snapshot saves.
const BLOCK: usize = 4096;

const READ_BYTES: usize = 4 << 20;

/// Reads some bytes of a disk or a regular file, by way of whole blocks.
pub(super) fn read_part(path: &Path, offset: u64, length: usize) -> io::Result<Vec<u8>> {
    let file = open(path, OFlags::RDONLY | OFlags::NONBLOCK)?;
    let skipped = offset % BLOCK as u64;
    let wanted = skipped as usize..skipped as usize + length;
    let mut memory = Vec::new();
    let blocks = aligned(&mut memory, wanted.end.next_multiple_of(BLOCK));
    let count = file.read_at(blocks, offset - skipped)?;
    match blocks[..count].get(wanted) {
        Some(bytes) => Ok(bytes.to_vec()),
        None => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

pub(super) fn write_part(path: &Path, offset: u64, bytes: &[u8]) -> io::Result<()> {
    let mut memory = Vec::new();
    let blocks = aligned(&mut memory, bytes.len());
    blocks.copy_from_slice(bytes);
    let file = open(path, OFlags::WRONLY)?;
    file.write_all_at(blocks, offset)?;
    file.sync_data()
}

pub(super) fn copy_differences(source: &Path, target: &Path, part: Range<u64>) -> io::Result<u64> {
    let source = open(source, OFlags::RDONLY)?;
    let target = open(target, OFlags::RDWR)?;
    let (mut memory, mut more_memory) = (Vec::new(), Vec::new());
    let wanted = aligned(&mut memory, READ_BYTES);
    let present = aligned(&mut more_memory, READ_BYTES);
    let mut written = 0;
    for offset in part.clone().step_by(READ_BYTES) {
        let length = (part.end - offset).min(READ_BYTES as u64) as usize;
        source.read_exact_at(&mut wanted[..length], offset)?;
        target.read_exact_at(&mut present[..length], offset)?;
        for run in differing_runs(&wanted[..length], &present[..length]) {
            target.write_all_at(&wanted[run.clone()], offset + run.start as u64)?;
            written += run.len() as u64;
        }
    }
    if written > 0 {
        target.sync_data()?;
    }
    Ok(written)
}

/// Neighboring blocks are joined, because each write waits for the other hosts.
fn differing_runs(wanted: &[u8], present: &[u8]) -> Vec<Range<usize>> {
    let mut runs: Vec<Range<usize>> = Vec::new();
    for start in (0..wanted.len()).step_by(BLOCK) {
        let block = start..wanted.len().min(start + BLOCK);
        if wanted[block.clone()] == present[block.clone()] {
            continue;
        }
        match runs.last_mut() {
            Some(run) if run.end == start => run.end = block.end,
            _ => runs.push(block),
        }
    }
    runs
}

/// The kind of the file is checked first, because opening another kind of device can act on it.
pub(super) fn open(path: &Path, access: OFlags) -> io::Result<File> {
    let kind = fs::metadata(path)?.file_type();
    if !kind.is_file() && !kind.is_block_device() {
        return Err(refused("not a disk"));
    }
    let mut flags = access | OFlags::CLOEXEC | OFlags::NOCTTY;
    flags.set(OFlags::DIRECT, kind.is_block_device());
    Ok(File::from(rustix::fs::open(path, flags, Mode::empty())?))
}

/// `O_DIRECT` takes only memory that is aligned like the blocks.
pub(super) fn aligned(memory: &mut Vec<u8>, length: usize) -> &mut [u8] {
    *memory = vec![0; length + BLOCK];
    let start = memory.as_ptr().align_offset(BLOCK);
    &mut memory[start..start + length]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_blocks_that_differ_are_written() {
        let folder = tempfile::tempdir().unwrap();
        let (source, target) = (folder.path().join("source"), folder.path().join("target"));
        let size = READ_BYTES + 3 * BLOCK + 512;
        let wanted = Vec::from_iter((0..size + BLOCK).map(|it| (it % 251) as u8));
        let mut present = wanted.clone();
        for changed in [
            0,
            BLOCK,
            READ_BYTES + BLOCK - 1,
            READ_BYTES + BLOCK,
            size - 1,
            size,
        ] {
            present[changed] ^= 0xff;
        }
        fs::write(&source, &wanted).unwrap();
        fs::write(&target, &present).unwrap();

        let written = copy_differences(&source, &target, BLOCK as u64..size as u64).unwrap();
        assert_eq!(written, 3 * BLOCK as u64 + 512);
        let after = fs::read(&target).unwrap();
        assert!(after[BLOCK..size] == wanted[BLOCK..size]);
        assert_eq!((after[0], after[size]), (present[0], present[size]));

        write_part(&target, 0, &wanted[..BLOCK]).unwrap();
        assert_eq!(
            copy_differences(&source, &target, 0..size as u64).unwrap(),
            0
        );
    }
}
