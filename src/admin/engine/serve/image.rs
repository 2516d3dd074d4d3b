//! Examines the file or the block device of `--image`.

use super::{lvm, qemu_image};
use crate::admin::engine::decide::image_file::{HEAD_BYTES, ImageFile, TAIL_BYTES};
use crate::admin::engine::decide::job::{DiskImage, ImageFormat};
use crate::admin::engine::order::AdminAnswer;
use crate::core::report::message::Message;
use crate::core::report::size::Size;
use crate::core::storage::lvm::VolumeName;
use crate::core::storage::superblock::Superblock;
use crate::host::act::services::file_error;
use crate::host::observe::block_layers::{is_claimed, sector_size, sectors_of, written_sectors};
use crate::host::programs::query;
use crate::host::store::growing_disks::BOOT_ID;
use crate::msg;
use crate::system::{System, quoted};
use std::ops::Range;
use std::path::Path;

/// `given` is the format that the operator has named. The error says why it cannot be copied.
pub(super) fn examine(
    system: &dyn System,
    path: &str,
    given: Option<ImageFormat>,
) -> Result<DiskImage, Message> {
    let image = match examine_device(system, path)? {
        Some(_) if given.is_some_and(|it| !it.is_raw()) => {
            return Err(msg!(
                "{} is a block device, which is always raw. Leave out --format.",
                path
            ));
        }
        Some(device) => device,
        None => examine_file(system, path, given)?,
    };
    if image.format.is_raw() && is_inconsistent_replica(system, path, image.size)? {
        return Err(msg!(
            "{} is an Inconsistent replica of DRBD, which has only a part of the data",
            path
        ));
    }
    Ok(image)
}

/// The same before a copy begins, when it is worth reading all tables of the image.
pub(super) fn examine_in_depth(
    system: &dyn System,
    path: &str,
    given: Option<ImageFormat>,
) -> Result<DiskImage, Message> {
    let image = examine(system, path, given)?;
    if image.format.driver().is_some() {
        qemu_image::check_is_whole(system, &image, stat(system, path)?.0)?;
    }
    Ok(image)
}

/// `None` if it is no block device. A guest may have written it, so it is raw whatever it begins with.
fn examine_device(system: &dyn System, path: &str) -> Result<Option<DiskImage>, Message> {
    let name = VolumeName::of_path(path);
    let volumes = lvm::volumes(system)?;
    let volume = volumes.iter().find(|it| Some(&it.name) == name.as_ref());
    let in_use = || msg!("{} is in use; take a snapshot of it instead", path);
    let (size, identity) = match (volume, sectors_of(system, path)) {
        (Some(volume), _) if volume.is_open => return Err(in_use()),
        (Some(volume), _) => (volume.size, volume.uuid.clone()),
        (None, Some(_)) if is_claimed(system, path) => return Err(in_use()),
        (None, Some(sectors @ 1..)) => {
            (Size(sectors * 512), Some(system.resolve(Path::new(path))?))
        }
        (None, _) => return Ok(None),
    };
    Ok(Some(DiskImage {
        path: path.to_string(),
        size,
        version: version_of(system, path, identity.as_deref()),
        format: ImageFormat::Raw,
        sector_size: sector_size(system, path),
    }))
}

fn examine_file(
    system: &dyn System,
    path: &str,
    given: Option<ImageFormat>,
) -> Result<DiskImage, Message> {
    let (size, changed) = stat(system, path)?;
    let mut image = DiskImage {
        path: path.to_string(),
        size,
        version: Some(changed),
        format: ImageFormat::Raw,
        sector_size: None,
    };
    if given == Some(ImageFormat::Raw) {
        return Ok(image);
    }
    let read = |bytes: Range<u64>| {
        let length = (bytes.end - bytes.start) as usize;
        let part = system.read_part(Path::new(path), bytes.start, length);
        part.map_err(file_error(path))
    };
    let file = ImageFile {
        path,
        quoted_path: &quoted(path),
        size,
        head: &read(0..size.0.min(HEAD_BYTES))?,
        tail: &read(size.0.saturating_sub(TAIL_BYTES)..size.0)?,
    };
    image.format = file.format(given)?;
    if !image.format.is_raw() {
        image.size = qemu_image::virtual_size(system, &image)?;
    }
    Ok(image)
}

/// A device has no time of its last change, but the kernel counts its writes since the boot.
fn version_of(system: &dyn System, path: &str, identity: Option<&str>) -> Option<String> {
    let boot = system.read_text(BOOT_ID).ok()?;
    let written = written_sectors(system, path)?;
    Some(format!("{} {} {written}", identity?, boot.trim()))
}

/// The size of a file, and the time of its last change.
fn stat(system: &dyn System, path: &str) -> Result<(Size, String), Message> {
    let real_path = system.real_path(path);
    let shown = query(system, "stat", &["-L", "-c", "%s %Y %F", "--", &real_path])?;
    let no_image = || msg!("{} is neither a file with data nor a block device", path);
    let numbers = shown.trim().strip_suffix(" regular file");
    let (bytes, changed) = numbers
        .and_then(|it| it.split_once(' '))
        .ok_or_else(no_image)?;
    let bytes: u64 = bytes.parse().map_err(|_| no_image())?;
    Ok((Size(bytes), changed.to_string()))
}

/// `None` if the volume or the file, which has this size, has no metadata of DRBD.
pub(super) fn read_superblock(
    system: &dyn System,
    path: &str,
    size: Size,
) -> Result<Option<Superblock>, Message> {
    let Some(offset) = Superblock::offset(size) else {
        return Ok(None);
    };
    let block = system.read_part(Path::new(path), offset, 4096);
    Ok(Superblock::parse(&block.map_err(file_error(path))?))
}

pub(super) fn is_inconsistent_replica(
    system: &dyn System,
    path: &str,
    size: Size,
) -> Result<bool, Message> {
    Ok(read_superblock(system, path, size)?.is_some_and(|it| !it.is_consistent))
}

/// What this host answers when it is asked about an image.
pub(super) fn answer(
    system: &dyn System,
    path: &str,
    format: Option<ImageFormat>,
) -> Result<AdminAnswer, Message> {
    let image = examine_in_depth(system, path, format)?;
    Ok(AdminAnswer::Image {
        size: image.size,
        version: image.version,
        format: image.format,
        sector_size: image.sector_size,
        resolved_path: system.resolve(Path::new(path)).unwrap_or(image.path),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::real::RealSystem;

    #[test]
    fn the_flags_of_a_superblock_are_read() {
        // As `drbdmeta` 9.22 has written them, after `create-md` and `set-gi`.
        for (bytes, is_inconsistent) in [
            (b"\0\0\0\x80\x83\x74\x02\x6b", true),
            (b"\0\0\0\x80\x83\x74\x02\x6d", true),
            (b"\0\0\0\x81\x83\x74\x02\x6b", false),
            (&[0; 8], false),
        ] {
            let root = tempfile::tempdir().unwrap();
            let mut image = vec![0; 9000];
            image[4096 + 56..4096 + 64].copy_from_slice(bytes);
            std::fs::write(root.path().join("image"), image).unwrap();
            let system = RealSystem::new(Some(root.path().to_path_buf()));
            let found = is_inconsistent_replica(&system, "/image", Size(9000));
            assert_eq!(found, Ok(is_inconsistent));
        }
    }
}
