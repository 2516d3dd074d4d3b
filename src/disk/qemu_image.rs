//! The images that `qemu-img` converts. An image may come from anybody, and these formats can name
//! other files, such as another guest's disk. `qemu-img` opens some of those even to describe the
//! image, so the header is read here first, and it is never left to guess a format.

use super::steps::output_of;
use crate::core::disk::job::{DiskImage, ImageFormat};
use crate::core::report::message::Message;
use crate::core::report::size::Size;
use crate::host::observe::block_layers::sectors_of;
use crate::msg;
use crate::system::{Call, CallError, System};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct ImageInfo {
    virtual_size: u64,
    backing_filename: Option<String>,
    #[serde(default)]
    encrypted: bool,
}

/// `head` is the first block. A VHD of fixed size has no header, and is raw.
pub(super) fn format_of(head: &[u8]) -> ImageFormat {
    match head {
        [b'Q', b'F', b'I', 0xfb, 0, 0, 0, 2 | 3, ..] => ImageFormat::Qcow2,
        _ if head.starts_with(b"conectix") => ImageFormat::Vhd,
        _ if head.starts_with(b"KDMV") => ImageFormat::Vmdk,
        _ => ImageFormat::Raw,
    }
}

fn names_other_file(format: ImageFormat, head: &[u8]) -> bool {
    let is_set = |from: usize, to: usize| {
        head.get(from..to)
            .is_some_and(|it| it.iter().any(|byte| *byte != 0))
    };
    match format {
        // A backing file, or from version 3 on the feature of an external data file.
        ImageFormat::Qcow2 => {
            is_set(8, 16) || (head[7] == 3 && head.get(79).is_some_and(|it| it & 4 != 0))
        }
        // A differencing disk. QEMU would read zeros in place of its parent.
        ImageFormat::Vhd => head.get(60..64) == Some(&[0, 0, 0, 4]),
        // Without a capacity, the file is a list of others.
        ImageFormat::Vmdk => !is_set(12, 20),
        ImageFormat::Raw | ImageFormat::Snapshot => false,
    }
}

/// The options with which `qemu-img` opens the image. `None` if it needs no conversion.
pub(super) fn source(system: &dyn System, image: &DiskImage) -> Option<Value> {
    let driver = image.format.driver()?;
    let file = match sectors_of(system, &image.path) {
        Some(_) => json!({ "driver": "host_device", "filename": image.path }),
        None => json!({ "driver": "file", "filename": system.real_path(&image.path) }),
    };
    let mut options = json!({ "driver": driver, "backing": null, "file": file });
    if image.format == ImageFormat::Vhd {
        // The size by its geometry can cut off the end.
        options["force_size_calc"] = json!("current_size");
    }
    Some(options)
}

/// The size that a guest sees. The error says why the image is not taken.
pub(super) fn virtual_size(
    system: &dyn System,
    image: &DiskImage,
    head: &[u8],
) -> Result<Size, Message> {
    let path = &image.path;
    let incomplete = || {
        msg!(
            "{} refers to another file, which is never opened; make one image of both",
            path
        )
    };
    if names_other_file(image.format, head) {
        return Err(incomplete());
    }
    let options = format!("json:{}", source(system, image).unwrap_or_default());
    let call = Call::new("qemu-img", ["info", "--output=json", &options]);
    let shown = match system.run(&call) {
        Err(CallError::NotFound(_)) => {
            return Err(msg!("{} needs qemu-img, from the package qemu-utils", path));
        }
        output => output_of(&call, output?),
    };
    let shown =
        shown.map_err(|why| msg!("{} is no readable qcow2, VHD or VMDK image: {}", path, why))?;
    let info: ImageInfo = serde_json::from_str(&shown)?;
    if info.backing_filename.is_some() {
        Err(incomplete())
    } else if info.encrypted {
        Err(msg!("{} is encrypted; convert it to a raw image", path))
    } else if !(1..=Size::LARGEST.0).contains(&info.virtual_size) {
        Err(msg!("{} is empty, or larger than {}", path, Size::LARGEST))
    } else {
        Ok(Size(info.virtual_size))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refers(start: &[u8], byte_at: usize, byte: u8) -> bool {
        let mut head = [start, &[0; 512]].concat();
        head[byte_at] = byte;
        names_other_file(format_of(&head), &head)
    }

    #[test]
    fn a_header_that_names_another_file_is_seen() {
        assert!(refers(b"QFI\xfb\0\0\0\x03", 14, 2));
        assert!(refers(b"QFI\xfb\0\0\0\x03", 79, 4));
        assert!(!refers(b"QFI\xfb\0\0\0\x03", 79, 8));
        assert!(!refers(b"QFI\xfb\0\0\0\x02", 79, 4));
        assert!(refers(b"conectix", 63, 4));
        assert!(!refers(b"conectix", 63, 3));
        assert!(refers(b"KDMV", 28, 1));
        assert!(!refers(b"KDMV", 13, 8));
    }
}
