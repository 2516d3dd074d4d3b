//! Examines the file or the volume of `--image`.

use super::lvm;
use super::steps::query;
use crate::core::disk::volume::VolumeName;
use crate::core::message::Message;
use crate::core::size::Size;
use crate::msg;
use crate::system::System;
use std::path::Path;

/// How files begin that would have to be unpacked or converted.
const OTHER_FORMATS: [(&[u8], &str); 10] = [
    (b"QFI\xfb", "qcow"),
    (b"KDMV", "VMDK"),
    (b"conectix", "VHD"),
    (b"vhdxfile", "VHDX"),
    (b"<<< ", "VDI"),
    (b"\x1f\x8b\x08", "gzip"),
    (b"\xfd7zXZ", "xz"),
    (b"\x28\xb5\x2f\xfd", "zstd"),
    (b"BZh", "bzip2"),
    (b"PK\x03\x04", "zip"),
];

/// Its size, if it can be copied as it is.
pub(super) fn usable_size(system: &dyn System, path: &str) -> Result<Size, Message> {
    let name = VolumeName::of_path(path);
    let volumes = lvm::volumes(system)?;
    if let Some(volume) = volumes.iter().find(|it| Some(&it.name) == name.as_ref()) {
        if volume.is_open {
            return Err(msg!("{} is in use; take a snapshot of it instead", path));
        }
        return Ok(volume.size);
    }

    let shown = query(
        system,
        "stat",
        &["-L", "-c", "%s %F", "--", &system.real_path(path)],
    )?;
    let bytes = shown
        .trim()
        .strip_suffix(" regular file")
        .and_then(|it| it.parse::<u64>().ok());
    let bytes =
        bytes.ok_or_else(|| msg!("{} is neither a file with data nor a logical volume", path))?;
    let head = system.read_part(Path::new(path), 0, bytes.min(8) as usize)?;
    match OTHER_FORMATS
        .iter()
        .find(|(magic, _)| head.starts_with(magic))
    {
        Some((_, format)) => Err(msg!(
            "{} is a {} file; unpack it, or convert it to a raw image",
            path,
            format
        )),
        None => Ok(Size(bytes)),
    }
}
