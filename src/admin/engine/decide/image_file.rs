//! What the file of `--image` is, by its name and its first and last bytes.
//!
//! A guest can write any header to its disk. So none of this is asked about a block device, nor
//! about a file that the operator calls raw.

use super::job::ImageFormat;
use super::raw_length;
use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::core::report::size::Size;
use crate::msg;

pub(crate) const HEAD_BYTES: u64 = 8192;
pub(crate) const TAIL_BYTES: u64 = 512;

const VHD_MAGIC: &[u8] = b"conectix";

pub(crate) struct ImageFile<'a> {
    pub path: &'a str,
    pub size: Size,
    /// The path as a word of a shell.
    pub quoted_path: &'a str,
    /// [`HEAD_BYTES`] and [`TAIL_BYTES`], or all of a shorter file.
    pub head: &'a [u8],
    pub tail: &'a [u8],
}

/// A kind of file that the operator has to turn into an image first.
struct OtherFormat {
    name: &'static str,
    /// At the start of the file, unless it is a tar archive or a VDI.
    magic: &'static [u8],
    offset: usize,
    extensions: &'static [&'static str],
    way_on: WayOn,
}

enum WayOn {
    /// With this driver of `qemu-img`.
    Convert(&'static str),
    /// With this command, which takes the file as its last word.
    Unpack(&'static str),
    /// By this filter. Given the file's name, it would insist on its usual suffix.
    Decompress(&'static str),
}

const fn converted(
    name: &'static str,
    magic: &'static [u8],
    extensions: &'static [&'static str],
    driver: &'static str,
) -> OtherFormat {
    OtherFormat {
        name,
        magic,
        offset: 0,
        extensions,
        way_on: WayOn::Convert(driver),
    }
}

const fn packed(
    name: &'static str,
    magic: &'static [u8],
    extensions: &'static [&'static str],
    command: &'static str,
) -> OtherFormat {
    OtherFormat {
        name,
        magic,
        offset: 0,
        extensions,
        way_on: WayOn::Unpack(command),
    }
}

const fn compressed(
    name: &'static str,
    magic: &'static [u8],
    extensions: &'static [&'static str],
    filter: &'static str,
) -> OtherFormat {
    OtherFormat {
        way_on: WayOn::Decompress(filter),
        ..packed(name, magic, extensions, filter)
    }
}

const OTHER_FORMATS: [OtherFormat; 20] = [
    converted("qcow", b"QFI\xfb", &[], "qcow"),
    converted("QED", b"QED\0", &["qed"], "qed"),
    converted("VMDK 3", b"COWD", &[], "vmdk"),
    converted("VMDK descriptor", b"# Disk DescriptorFile", &[], "vmdk"),
    converted("VMDK SEsparse", b"\xbe\xba\xfe\xca\0\0\0\0", &[], "vmdk"),
    converted("VHDX", b"vhdxfile", &["vhdx", "avhdx"], "vhdx"),
    OtherFormat {
        offset: 64,
        ..converted("VDI", b"\x7f\x10\xda\xbe", &["vdi"], "vdi")
    },
    converted("Parallels", b"WithoutFreeSpace", &["hds"], "parallels"),
    converted("Parallels", b"WithouFreSpacExt", &[], "parallels"),
    compressed("gzip", b"\x1f\x8b\x08", &["gz", "tgz"], "gunzip"),
    compressed("xz", b"\xfd7zXZ", &["xz"], "unxz"),
    compressed("zstd", b"\x28\xb5\x2f\xfd", &["zst"], "unzstd"),
    compressed("bzip2", b"BZh", &["bz2"], "bunzip2"),
    packed("zip", b"PK\x03\x04", &["zip"], "unzip"),
    compressed("lzo", b"\x89LZO", &["lzo"], "lzop -d"),
    compressed("lz4", b"\x04\x22\x4d\x18", &["lz4"], "unlz4"),
    compressed("lz4", b"\x02\x21\x4c\x18", &[], "unlz4"),
    packed("7z", b"7z\xbc\xaf", &["7z"], "7z x"),
    packed("VMA", b"VMA\0", &["vma"], "vma extract"),
    OtherFormat {
        offset: 257,
        ..packed("tar", b"ustar", &["tar", "ova", "xva"], "tar xf")
    },
];

impl ImageFile<'_> {
    /// `given` is the format that the operator has named.
    pub(crate) fn format(&self, given: Option<ImageFormat>) -> Result<ImageFormat, Message> {
        let (path, found) = (self.path, format_of_header(self.head));
        if found == ImageFormat::Raw {
            self.check_is_no_other_file()?;
            self.check_has_its_length()?;
        }
        // A VHD of fixed size is the raw disk, with a footer behind it.
        let is_fixed_vhd = found == ImageFormat::Raw && self.tail.starts_with(VHD_MAGIC);
        let fits = |promised: &str| {
            promised == found.to_string()
                || (is_fixed_vhd && promised == ImageFormat::Vhd.to_string())
        };
        if let Some(given) = given.filter(|it| !fits(&it.to_string())) {
            return Err(msg!("{} is no {} image. Leave out --format.", path, given));
        }
        if let Some(promised) = self
            .format_of_name()
            .filter(|it| given.is_none() && !fits(it))
        {
            return Err(msg!(
                "{} is named like a {} file, but is none. Its download may have failed.\nIf it is a {} image, add: {}",
                path,
                promised,
                found,
                Message::command(format!("--format {found}"))
            ));
        }
        if names_other_file(found, self.head) {
            return Err(refers_to_another_file(path));
        }
        Ok(found)
    }

    fn check_is_no_other_file(&self) -> Result<(), Message> {
        let (path, quoted_path) = (self.path, self.quoted_path);
        let text = self.head.trim_ascii_start().to_ascii_lowercase();
        let text = text.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&text);
        if ["<!doctype", "<html", "<?xml"]
            .iter()
            .any(|it| text.starts_with(it.as_bytes()))
        {
            return Err(msg!(
                "{} is a web page, not an image. Download it again.",
                path
            ));
        }
        let has_magic = |other: &&OtherFormat| {
            let place = self.head.get(other.offset..);
            place.is_some_and(|it| it.starts_with(other.magic))
        };
        let Some(other) = OTHER_FORMATS.iter().find(has_magic) else {
            return Ok(());
        };
        let way_on = match other.way_on {
            WayOn::Convert(driver) => msg!(
                "To convert it, log in as a user other than root.\n{}",
                Advice::Then(format!(
                    "qemu-img convert -f {driver} -O qcow2 {quoted_path} disk.qcow2"
                ))
            ),
            WayOn::Decompress(filter) => msg!(
                "Unpack it: {}",
                Message::command(format!("{filter} <{quoted_path} >{quoted_path}.out"))
            ),
            WayOn::Unpack(command) => msg!(
                "Unpack it: {}",
                Message::command(format!("{command} {quoted_path}"))
            ),
        };
        Err(msg!(
            "{} has the format {}.\n{}\n{}",
            path,
            other.name,
            way_on,
            if_it_is_raw()
        ))
    }

    /// `.img` promises nothing: Ubuntu's images of that name are qcow2.
    fn format_of_name(&self) -> Option<String> {
        let name = self.path.to_ascii_lowercase();
        let format = match name.rsplit_once('.')?.1 {
            // ESXi keeps the raw disk in this file.
            _ if name.ends_with("-flat.vmdk") => ImageFormat::Raw,
            "raw" => ImageFormat::Raw,
            "qcow2" | "qcow" | "qcow2c" => ImageFormat::Qcow2,
            "vhd" | "vpc" => ImageFormat::Vhd,
            "vmdk" => ImageFormat::Vmdk,
            extension => {
                let mut others = OTHER_FORMATS.iter();
                return Some(
                    others
                        .find(|it| it.extensions.contains(&extension))?
                        .name
                        .to_string(),
                );
            }
        };
        Some(format.to_string())
    }

    fn check_has_its_length(&self) -> Result<(), Message> {
        match raw_length::stated_by(self.head) {
            Some(end) if end > self.size => Err(msg!(
                "{} is cut off: it has {} bytes, and its content needs {}. Download or copy it again.\n{}",
                self.path,
                self.size.0,
                end.0,
                if_it_is_raw()
            )),
            _ => Ok(()),
        }
    }
}

fn if_it_is_raw() -> Message {
    msg!(
        "If it is a whole raw disk, skip these checks: {}",
        Message::command("--format raw")
    )
}

pub(crate) fn refers_to_another_file(path: &str) -> Message {
    msg!(
        "{} refers to another file, which is never opened; make one image of both",
        path
    )
}

fn format_of_header(head: &[u8]) -> ImageFormat {
    match head {
        [b'Q', b'F', b'I', 0xfb, 0, 0, 0, 2 | 3, ..] => ImageFormat::Qcow2,
        _ if head.starts_with(VHD_MAGIC) => ImageFormat::Vhd,
        _ if head.starts_with(b"KDMV") => ImageFormat::Vmdk,
        _ => ImageFormat::Raw,
    }
}

/// `qemu-img` opens some of those files even to describe the image.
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

#[cfg(test)]
mod tests {
    use super::*;

    const QCOW2: &[u8] = b"QFI\xfb\0\0\0\x03";

    fn block(start: &[u8]) -> Vec<u8> {
        let mut block = start.to_vec();
        block.resize(512, 0);
        block
    }

    fn judge(path: &str, head: &[u8], tail: &[u8], given: Option<ImageFormat>) -> String {
        let file = ImageFile {
            path,
            quoted_path: path,
            size: Size(1 << 20),
            head: &block(head),
            tail: &block(tail),
        };
        match file.format(given) {
            Ok(format) => format.to_string(),
            Err(why) => why.english(),
        }
    }

    #[test]
    fn a_name_must_keep_its_promise() {
        for (path, head, tail, expected) in [
            ("/a.img", QCOW2, &b""[..], "qcow2"),
            ("/a.QCOW2", QCOW2, b"", "qcow2"),
            ("/a.qcow2.d/disk", b"data", b"", "raw"),
            ("/a-flat.vmdk", b"data", b"", "raw"),
            ("/a.vhd", b"data", VHD_MAGIC, "raw"),
        ] {
            assert_eq!(judge(path, head, tail, None), expected, "{path}");
        }
        for (path, head, way_on) in [
            ("/a.Qcow2", &b"data"[..], "--format raw"),
            ("/a.vhd", b"data", "--format raw"),
            ("/a.vhdx", b"", "--format raw"),
            ("/a.img.gz", b"data", "--format raw"),
            ("/a.raw", QCOW2, "--format qcow2"),
            ("/a.vmdk", VHD_MAGIC, "--format vhd"),
        ] {
            let said = judge(path, head, b"", None);
            assert!(
                said.contains("is named like") && said.ends_with(way_on),
                "{said}"
            );
        }
    }

    #[test]
    fn a_given_format_overrides_the_name_but_not_the_header() {
        let given = Some(ImageFormat::Qcow2);
        assert_eq!(judge("/a.raw", QCOW2, b"", given), "qcow2");
        assert!(judge("/a.qcow2", VHD_MAGIC, b"", given).contains("is no qcow2 image"));
    }

    #[test]
    fn other_files_get_their_way_on() {
        let tar = [&[b'a'; 257][..], b"ustar\x0000"].concat();
        let vdi = [&[b' '; 64][..], b"\x7f\x10\xda\xbe"].concat();
        for (head, expected) in [
            (&tar[..], "tar xf /a"),
            (&vdi, "qemu-img convert -f vdi"),
            (b"\x89LZO\0\r\n", "lzop -d </a >/a.out"),
            (b"\x04\x22\x4d\x18d", "unlz4 </a"),
            (b"QED\0", "-f qed"),
            (b"WithoutFreeSpace", "-f parallels"),
            (b"\xbe\xba\xfe\xca", "SEsparse"),
            (b"\r\n<!DOCTYPE html>", "web page"),
            (b"\xef\xbb\xbf<?xml", "web page"),
        ] {
            let said = judge("/a", head, b"", None);
            assert!(said.contains(expected), "{said}");
        }
    }

    #[test]
    fn a_cut_raw_image_is_called_so_whatever_its_name() {
        let mut head = block(b"");
        (head[450], head[454], head[460]) = (0x83, 1, 1);
        head[510..].copy_from_slice(&[0x55, 0xaa]);
        for path in ["/a.raw", "/a.vhd"] {
            assert!(judge(path, &head, b"", None).contains("is cut off"));
        }
    }

    fn refers(start: &[u8], byte_at: usize, byte: u8) -> bool {
        let mut head = block(start);
        head[byte_at] = byte;
        names_other_file(format_of_header(&head), &head)
    }

    #[test]
    fn a_header_that_names_another_file_is_seen() {
        assert!(refers(QCOW2, 14, 2));
        assert!(refers(QCOW2, 79, 4));
        assert!(!refers(QCOW2, 79, 8));
        assert!(!refers(b"QFI\xfb\0\0\0\x02", 79, 4));
        assert!(refers(b"conectix", 63, 4));
        assert!(!refers(b"conectix", 63, 3));
        assert!(refers(b"KDMV", 28, 1));
        assert!(!refers(b"KDMV", 13, 8));
    }
}
