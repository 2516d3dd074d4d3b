//! The memory of guests, and the stream that `xl` makes of it.

use crate::link::mapping::Mapping;
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};
use sim::programs::xl_stream;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use xen_drbd::core::memory_stream::frames::{FrameEncoder, MAX_FRAME_CONTENT, Packing};

pub const PAGE: usize = 4096;

/// `xl` writes so many pages at once.
pub const BATCH: usize = 1024;

/// The pages repeat after so many bytes, which is far more than any of the compressors remembers.
const POOL: usize = 256 << 20;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// 40 % empty pages, in runs of up to 8 MiB; the rest as in a page cache.
    FreshGuest,
    /// The programs and libraries of this machine.
    PageCache,
    Random,
}

impl Kind {
    pub fn name(self) -> &'static str {
        match self {
            Kind::FreshGuest => "fresh guest",
            Kind::PageCache => "page cache",
            Kind::Random => "random",
        }
    }
}

pub struct Memory {
    pool: Vec<u8>,
    pub mib: usize,
}

impl Memory {
    pub fn new(kind: Kind, mib: usize) -> Memory {
        let size = POOL.min(mib << 20);
        let mut rng = SmallRng::seed_from_u64(1);
        let pool = match kind {
            Kind::FreshGuest => with_empty_pages(&programs(size, &mut rng), &mut rng),
            Kind::PageCache => programs(size, &mut rng),
            Kind::Random => {
                let mut pool = vec![0; size];
                rng.fill_bytes(&mut pool);
                pool
            }
        };
        Memory { pool, mib }
    }

    /// One half of each page is random, and the other empty.
    pub fn half_compressible(mib: usize) -> Memory {
        let mut memory = Memory::new(Kind::Random, mib);
        for page in memory.pool.as_chunks_mut::<PAGE>().0 {
            page[PAGE / 2..].fill(0);
        }
        memory
    }

    /// The content of a batch that begins with this page.
    pub fn pages(&self, first: usize, count: usize) -> &[u8] {
        let starts = self.pool.len() / PAGE - count + 1;
        &self.pool[first % starts * PAGE..][..count * PAGE]
    }

    /// The share of it that is left when all is compressed.
    pub fn compression_ratio(&self, packing: Packing) -> f64 {
        let mut encoder = FrameEncoder::default();
        let pieces = self.pool.chunks(MAX_FRAME_CONTENT);
        let wire: usize = pieces
            .map(|piece| encoder.encode(piece, packing).len())
            .sum();
        wire as f64 / self.pool.len() as f64
    }

    /// Writes one round of all pages. The stream ends before its last record, so that migrate2 does
    /// not start a domU. Returns its length.
    pub fn write_stream(&self, to: &mut impl Write, mapping: Mapping) -> io::Result<usize> {
        let head = xl_stream::head("{}");
        to.write_all(&head)?;
        let mut length = head.len();
        let batches = self.pool.as_chunks::<{ BATCH * PAGE }>().0.iter().cycle();
        for (number, pages) in batches.take(self.mib / 4).enumerate() {
            let header = batch_header(number * BATCH..(number + 1) * BATCH);
            mapping.map_batch();
            to.write_all(&header)?;
            to.write_all(pages)?;
            length += header.len() + pages.len();
        }
        Ok(length)
    }
}

/// What comes before the content of these pages.
pub fn batch_header(pages: impl ExactSizeIterator<Item = usize>) -> Vec<u8> {
    let body = 8 + pages.len() * (8 + PAGE);
    let mut header = xl_stream::memory(body as u32).to_vec();
    header.extend((pages.len() as u64).to_le_bytes());
    for page in pages {
        header.extend((page as u64).to_le_bytes());
    }
    header
}

/// Files in a random order, each in whole pages and at most 4 MiB of it.
fn programs(size: usize, rng: &mut SmallRng) -> Vec<u8> {
    let libraries = format!("/usr/lib/{}-linux-gnu", std::env::consts::ARCH);
    let folders = ["/usr/bin", "/usr/sbin", "/usr/lib64", &libraries];
    let entries = folders.iter().flat_map(fs::read_dir).flatten().flatten();
    let mut files: Vec<_> = entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()))
        .map(|entry| entry.path())
        .collect();
    files.sort();
    let mut pool = Vec::with_capacity(size);
    while pool.len() < size {
        let file = File::open(&files[rng.random_range(0..files.len())]).expect("a program");
        file.take(4 << 20)
            .read_to_end(&mut pool)
            .expect("its bytes");
        pool.resize(pool.len().next_multiple_of(PAGE), 0);
    }
    pool.truncate(size);
    pool
}

fn with_empty_pages(mut used: &[u8], rng: &mut SmallRng) -> Vec<u8> {
    let size = used.len();
    let mut pool = Vec::with_capacity(size);
    while pool.len() < size {
        let fifth = rng.random_range(1..=1024) * PAGE;
        let (run, rest) = used.split_at(used.len().min(3 * fifth));
        pool.extend(run);
        pool.resize(pool.len() + 2 * fifth, 0);
        used = rest;
    }
    pool.truncate(size);
    pool
}
