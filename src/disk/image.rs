//! Examines the file or the block device of `--image`.

use super::steps::query;
use super::{lvm, qemu_image};
use crate::core::disk::job::{DiskImage, ImageFormat};
use crate::core::report::message::Message;
use crate::core::report::size::Size;
use crate::core::storage::lvm::VolumeName;
use crate::core::storage::superblock::Superblock;
use crate::host::act::services::file_error;
use crate::host::observe::block_layers::{is_claimed, sectors_of, written_sectors};
use crate::host::store::growing_disks::BOOT_ID;
use crate::msg;
use crate::system::System;
use std::path::Path;

/// How files begin that the operator has to unpack or convert.
const OTHER_FORMATS: [(&[u8], &str); 15] = [
    (b"QFI\xfb", "qcow"),
    (b"COWD", "VMDK 3"),
    (b"# Disk DescriptorFile", "VMDK descriptor"),
    (b"vhdxfile", "VHDX"),
    (b"<<< ", "VDI"),
    (b"\x1f\x8b\x08", "gzip"),
    (b"\xfd7zXZ", "xz"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"BZh", "bzip2"),
    (b"PK\x03\x04", "zip"),
    (b"\x89LZO", "lzo"),
    (b"\x04\x22\x4d\x18", "lz4"),
    (b"\x02\x21\x4c\x18", "lz4"),
    (b"7z\xbc\xaf", "7z"),
    (b"VMA\0", "VMA"),
];

/// A tar archive, as OVA and XVA are too, has this word at this offset.
const TAR: (&[u8], usize) = (b"ustar", 257);

/// The error says why it cannot be copied.
pub(super) fn examine(system: &dyn System, path: &str) -> Result<DiskImage, Message> {
    let name = VolumeName::of_path(path);
    let volumes = lvm::volumes(system)?;
    let volume = volumes.iter().find(|it| Some(&it.name) == name.as_ref());
    let in_use = || msg!("{} is in use; take a snapshot of it instead", path);
    let (size, version) = match (volume, sectors_of(system, path)) {
        (Some(volume), _) if volume.is_open => return Err(in_use()),
        (Some(volume), _) => (
            volume.size,
            version_of(system, path, volume.uuid.as_deref()),
        ),
        (None, Some(_)) if is_claimed(system, path) => return Err(in_use()),
        (None, Some(sectors @ 1..)) => {
            let device = system.resolve(Path::new(path))?;
            (Size(sectors * 512), version_of(system, path, Some(&device)))
        }
        (None, _) => examine_file(system, path)?,
    };
    let head = system.read_part(Path::new(path), 0, size.0.min(512) as usize);
    let head = head.map_err(file_error(path))?;
    let mut image = DiskImage {
        path: path.to_string(),
        size,
        version,
        format: qemu_image::format_of(&head),
    };
    if image.format != ImageFormat::Raw {
        image.size = qemu_image::virtual_size(system, &image, &head)?;
        return Ok(image);
    }
    if let Some(format) = other_format(&head) {
        return Err(msg!(
            "{} is a {} file; unpack it, or convert it to a raw image",
            path,
            format
        ));
    }
    if is_inconsistent_replica(system, path, size)? {
        return Err(msg!(
            "{} is an Inconsistent replica of DRBD, which has only a part of the data",
            path
        ));
    }
    Ok(image)
}

/// A device has no time of its last change, but the kernel counts its writes since the boot.
fn version_of(system: &dyn System, path: &str, identity: Option<&str>) -> Option<String> {
    let boot = system.read_text(BOOT_ID).ok()?;
    let written = written_sectors(system, path)?;
    Some(format!("{} {} {written}", identity?, boot.trim()))
}

/// Its size, and the time of its last change.
fn examine_file(system: &dyn System, path: &str) -> Result<(Size, Option<String>), Message> {
    let real_path = system.real_path(path);
    let shown = query(system, "stat", &["-L", "-c", "%s %Y %F", "--", &real_path])?;
    let no_image = || msg!("{} is neither a file with data nor a block device", path);
    let numbers = shown.trim().strip_suffix(" regular file");
    let (bytes, changed) = numbers
        .and_then(|it| it.split_once(' '))
        .ok_or_else(no_image)?;
    let bytes: u64 = bytes.parse().map_err(|_| no_image())?;
    Ok((Size(bytes), Some(changed.to_string())))
}

fn other_format(head: &[u8]) -> Option<&'static str> {
    let (word, offset) = TAR;
    if head.get(offset..).is_some_and(|it| it.starts_with(word)) {
        return Some("tar");
    }
    let (_, format) = OTHER_FORMATS
        .iter()
        .find(|(magic, _)| head.starts_with(magic))?;
    Some(format)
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::real::RealSystem;

    #[test]
    fn archives_are_known_by_their_first_block() {
        let tar = [&[b'a'; 257][..], b"ustar\x0000"].concat();
        assert_eq!(other_format(&tar), Some("tar"));
        assert_eq!(other_format(b"\x89LZO\0\r\n"), Some("lzo"));
        assert_eq!(other_format(b"\x04\x22\x4d\x18d"), Some("lz4"));
        assert_eq!(other_format(&[0; 512]), None);
    }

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
