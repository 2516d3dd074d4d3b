//! Fills a new volume with zeros or an image, and keeps how far that has got.

use super::steps::change;
use super::{image, qemu_image};
use crate::admin::engine::decide::job::{DiskImage, DiskJob, DiskStep, ImageFormat};
use crate::core::report::message::Message;
use crate::host::observe::block_layers::can_write_zeroes;
use crate::host::store::record;
use crate::msg;
use crate::system::System;
use serde::Deserialize;
use std::collections::BTreeMap;

/// Without this record, the volume is filled from its beginning.
pub(super) fn record_done(
    system: &dyn System,
    job: &DiskJob,
    step: &DiskStep,
) -> Result<(), Message> {
    let fill = serde_json::to_value((job.id, step))?;
    record::update(system, |record| {
        record.disk_fills.insert(job.resource.clone(), fill.clone());
    })
}

pub(super) fn forget(system: &dyn System, job: &DiskJob) -> Result<(), Message> {
    record::update(system, |record| {
        record.disk_fills.remove(&job.resource);
    })
}

pub(super) fn last_fills(system: &dyn System, jobs: &[DiskJob]) -> BTreeMap<u32, DiskStep> {
    let record = record::known(system);
    jobs.iter()
        .filter_map(|job| record.disk_fills.get(&job.resource))
        .filter_map(|fill| <(u32, DiskStep)>::deserialize(fill).ok())
        .collect()
}

/// A copy takes hours, in which a backup may replace the file. A snapshot cannot change.
pub(super) fn check_image_is_unchanged(
    system: &dyn System,
    copied: &DiskImage,
) -> Result<(), Message> {
    if copied.format != ImageFormat::Snapshot
        && !image::examine(system, &copied.path, Some(copied.format))?.is_same_as(copied)
    {
        return Err(msg!("{} has changed while it was copied", copied.path));
    }
    Ok(())
}

/// Writes bytes of a device, and flushes them.
pub(super) struct Filler<'a> {
    pub system: &'a dyn System,
    pub job: &'a DiskJob,
    pub device: &'a str,
    pub offset: u64,
    pub length: u64,
}

impl Filler<'_> {
    pub(super) fn zero(&self) -> Result<(), Message> {
        let (offset, length) = (self.offset.to_string(), self.length.to_string());
        // DRBD holds a volume that grows, which takes `--force`. Before util-linux 2.36 that fails.
        let words = [
            "--zeroout",
            "--force",
            "--offset",
            &offset,
            "--length",
            &length,
            self.device,
        ];
        if can_write_zeroes(self.system, self.device) && self.run("blkdiscard", &words).is_ok() {
            return self.run("sync", &[self.device]);
        }
        self.write_zeros()
    }

    pub(super) fn write_zeros(&self) -> Result<(), Message> {
        self.dd("/dev/zero", 0, "")
    }

    /// Copies the same bytes of the image. The disk of a guest holds zeros already.
    pub(super) fn copy(&self, image: &DiskImage) -> Result<(), Message> {
        let is_zeroed = self.job.guest_disk().is_some();
        if image.format.driver().is_none() {
            let sparse = if is_zeroed { ",sparse" } else { "" };
            return self.dd(&self.system.real_path(&image.path), self.offset, sparse);
        }
        // Another file in its place could refer to a third.
        check_image_is_unchanged(self.system, image)?;
        let bytes = self.offset..self.offset + self.length;
        qemu_image::copy(self.system, image, bytes, self.device, is_zeroed)
    }

    fn dd(&self, source: &str, skip: u64, more_conversions: &str) -> Result<(), Message> {
        let words = [
            &format!("if={source}"),
            &format!("of={}", self.device),
            &format!("skip={skip}"),
            &format!("seek={}", self.offset),
            &format!("count={}", self.length),
            "bs=4M",
            "iflag=skip_bytes,count_bytes,fullblock",
            "oflag=seek_bytes,direct",
            &format!("conv=nocreat,notrunc,fsync{more_conversions}"),
            "status=none",
        ];
        self.run("dd", &words)
    }

    fn run(&self, program: &str, words: &[&str]) -> Result<(), Message> {
        change(self.system, self.job, program, words)
    }
}
