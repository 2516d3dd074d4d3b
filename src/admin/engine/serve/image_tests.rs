//! Tries images with the real `qemu-img`.

use super::{image, qemu_image};
use crate::admin::engine::decide::job::DiskImage;
use crate::core::report::size::{MIB, Size};
use crate::host::programs::query;
use crate::system::real::RealSystem;
use crate::system::{Call, Confinement, Look, System};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use tempfile::TempDir;

const DISK_BYTES: usize = 6 << 20;

/// The options with which `qemu-img convert` makes each kind.
const KINDS: [&str; 7] = [
    "-O qcow2",
    "-O qcow2 -o cluster_size=2M",
    "-O qcow2 -c",
    "-O qcow2 -c -o compression_type=zstd",
    "-O vmdk",
    "-O vmdk -o subformat=streamOptimized",
    "-O vpc -o force_size",
];

struct Images {
    folder: TempDir,
    system: RealSystem,
    /// It has a hole, and can be compressed.
    disk: Vec<u8>,
}

impl Images {
    fn new() -> Images {
        let folder = tempfile::tempdir().unwrap();
        let numbers = (0_u64..).flat_map(|it| (it * it).to_string().into_bytes());
        let mut disk = Vec::from_iter(numbers.take(DISK_BYTES));
        disk[1 << 20..4 << 20].fill(0);
        fs::write(folder.path().join("disk"), &disk).unwrap();
        let system = RealSystem::new(Some(folder.path().to_path_buf()));
        Images {
            folder,
            system,
            disk,
        }
    }

    fn make(&self, kind: &str) -> Vec<u8> {
        let [disk, made] = ["/disk", "/made"].map(|it| self.system.real_path(it));
        let words = ["convert", "-f", "raw"].into_iter().chain(kind.split(' '));
        let words = Vec::from_iter(words.chain([disk.as_str(), &made]));
        query(&self.system, "qemu-img", &words).unwrap();
        fs::read(made).unwrap()
    }

    /// Only its owner can read the file.
    fn examine(&self, bytes: &[u8]) -> Result<DiskImage, String> {
        let path = self.folder.path().join("image");
        fs::write(&path, bytes).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        image::examine_in_depth(&self.system, "/image", None).map_err(|why| why.english())
    }

    /// Whether a copy in two parts, onto other data, gives the disk and nothing more.
    fn is_copied_right(&self, image: &DiskImage) -> bool {
        let device = self.folder.path().join("device");
        fs::write(&device, vec![b'x'; DISK_BYTES + 1]).unwrap();
        for part in [0..5 * MIB, 5 * MIB..image.size.0] {
            if qemu_image::copy(&self.system, image, part, "/device", false).is_err() {
                return false;
            }
        }
        fs::read(device).unwrap() == [&self.disk[..], b"x"].concat()
    }
}

#[test]
#[ignore = "needs qemu-img"]
fn a_whole_image_is_copied_and_a_cut_one_is_refused() {
    let images = Images::new();
    for kind in KINDS {
        let whole = images.make(kind);
        let image = images.examine(&whole).expect(kind);
        assert_eq!(image.size, Size(DISK_BYTES as u64), "{kind}");
        assert!(images.is_copied_right(&image), "{kind}");

        let half = images.examine(&whole[..whole.len() / 2]);
        assert!(half.is_err_and(|it| it.contains("cut off")), "{kind}");
        // Some formats end in padding, which no copy needs.
        for missing in [1, 512, 700, 4096, 40_000, 65_536, 100_000, 200_000] {
            if let Ok(image) = images.examine(&whole[..whole.len() - missing]) {
                assert!(images.is_copied_right(&image), "{kind} without {missing}");
            }
        }
    }
}

/// Zeros in place of a few bytes often unpack without an error, and `qemu-img check` lets a file end
/// with any whole cluster.
#[test]
#[ignore = "needs qemu-img"]
fn a_compressed_image_needs_its_last_bytes() {
    let images = Images::new();
    let whole = images.make("-O qcow2 -c");
    let at_cluster = whole.len() / 65_536 * 65_536;
    let near_the_end = (1..12).map(|it| whole.len() - it * 64);
    for length in near_the_end.chain([at_cluster]) {
        if let Ok(image) = images.examine(&whole[..length]) {
            assert!(images.is_copied_right(&image), "{length}");
        }
    }
}

/// Its file ends in the middle of a sector.
#[test]
#[ignore = "needs qemu-img"]
fn an_empty_image_is_whole() {
    let mut images = Images::new();
    images.disk.fill(0);
    let path = images.system.real_path("/made");
    query(
        &images.system,
        "qemu-img",
        &["create", "-f", "qcow2", &path, "6M"],
    )
    .unwrap();
    let image = images.examine(&fs::read(path).unwrap()).unwrap();
    assert!(images.is_copied_right(&image));
}

#[test]
#[ignore = "needs root"]
fn a_confined_program_is_not_root_and_has_limits() {
    let images = Images::new();
    let script = "id -u; id -G; ulimit -v; ulimit -t; grep -c 'CapEff:.0*$' /proc/self/status; cat /etc/shadow";
    let mut call = Call::new("sh", ["-c", script]);
    call.confinement = Some(Confinement {
        source: "/disk".to_string(),
        second: None,
    });
    let output = images.system.run(&call).unwrap();
    assert_eq!(output.stdout, "65533\n65533\n1048576\n120\n1\n");
    assert!(output.stderr.contains("Permission denied"));
}
