//! Files that exist, are special or endless, or cannot be written.

use crate::system::tests::{RealSystem, another, mode_of, run_sh, sh, system, until_true};
use crate::system::{Look, System};
use std::fs;
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};
use std::path::{Path, PathBuf};

fn etc(root: &Path) -> PathBuf {
    let etc = root.join("etc/xen");
    fs::create_dir_all(&etc).unwrap();
    etc
}

const STATE_FILE: &str = "/etc/xen/migrate-status.txt";

fn assert_only_state_file_is_left(real: &RealSystem) {
    let names = real.list(Path::new("/etc/xen")).unwrap();
    assert_eq!(names, ["migrate-status.txt"]);
}

#[test]
fn a_file_is_replaced_with_its_mode_and_nothing_is_left_beside() {
    let (root, real) = system();
    let etc = etc(root.path());
    let state_file = etc.join("migrate-status.txt");
    real.replace(Path::new(STATE_FILE), b"one\n").unwrap();
    assert_eq!(real.read(Path::new(STATE_FILE)).unwrap(), b"one\n");
    assert_eq!(mode_of(&state_file), 0o600);
    let inode = state_file.metadata().unwrap().ino();
    fs::set_permissions(&state_file, fs::Permissions::from_mode(0o640)).unwrap();
    // A process that has opened the old file still reads the old text.
    let open = fs::File::open(&state_file).unwrap();
    real.replace(Path::new(STATE_FILE), b"two\n").unwrap();
    assert_eq!(std::io::read_to_string(open).unwrap(), "one\n");
    assert_eq!(fs::read_to_string(&state_file).unwrap(), "two\n");
    assert_eq!(mode_of(&state_file), 0o640);
    assert_ne!(
        state_file.metadata().unwrap().ino(),
        inode,
        "written in place"
    );
    assert_only_state_file_is_left(&real);
}

#[test]
fn folders_are_made_where_they_are_ours() {
    let (root, real) = system();
    real.replace(Path::new("/run/xen-drbd-auto/state"), b"x")
        .unwrap();
    assert_eq!(mode_of(&root.path().join("run/xen-drbd-auto")), 0o700);
    let why = real.replace(Path::new(STATE_FILE), b"x").unwrap_err();
    assert_eq!(why.kind(), ErrorKind::NotFound);
    assert!(!root.path().join("etc").exists());
}

#[test]
fn links_and_folders_are_not_replaced_or_followed() {
    let (root, real) = system();
    let etc = etc(root.path());
    let victim = root.path().join("victim");
    fs::write(&victim, "precious").unwrap();
    let state_file = etc.join("migrate-status.txt");
    symlink(&victim, &state_file).unwrap();
    let why = real.replace(Path::new(STATE_FILE), b"x").unwrap_err();
    assert!(why.to_string().contains("symbolic link"), "{why}");
    assert!(state_file.is_symlink());
    fs::remove_file(&state_file).unwrap();
    fs::create_dir(&state_file).unwrap();
    assert!(real.replace(Path::new(STATE_FILE), b"x").is_err());
    // A linked folder below `/run`.
    fs::create_dir(root.path().join("run")).unwrap();
    symlink(&etc, root.path().join("run/xen-drbd-auto")).unwrap();
    assert!(
        real.replace(Path::new("/run/xen-drbd-auto/state"), b"x")
            .is_err()
    );
    assert_eq!(fs::read_to_string(&victim).unwrap(), "precious");
    assert_only_state_file_is_left(&real);
}

#[test]
fn only_plain_files_of_a_plain_size_are_read() {
    let (root, real) = system();
    let etc = etc(root.path());
    let read = |name: &str| real.read(&Path::new("/etc/xen").join(name));
    assert_eq!(read("missing").unwrap_err().kind(), ErrorKind::NotFound);
    fs::write(etc.join("web.cfg"), "name = \"web\"\n").unwrap();
    symlink("web.cfg", etc.join("link.cfg")).unwrap();
    assert_eq!(read("link.cfg").unwrap(), b"name = \"web\"\n");
    // A fifo without a writer, a file without an end, a folder.
    run_sh(&real, &format!("mkfifo '{}'", etc.join("fifo").display()));
    symlink("/dev/zero", etc.join("zero")).unwrap();
    fs::create_dir(etc.join("folder")).unwrap();
    for name in ["fifo", "zero", "folder"] {
        assert_eq!(
            read(name).unwrap_err().kind(),
            ErrorKind::InvalidInput,
            "{name}"
        );
    }
    let size = crate::system::files::MAX_FILE_SIZE;
    let large = fs::File::create(etc.join("large")).unwrap();
    large.set_len(size).unwrap();
    assert_eq!(read("large").unwrap().len() as u64, size);
    large.set_len(size + 1).unwrap();
    assert_eq!(read("large").unwrap_err().kind(), ErrorKind::FileTooLarge);
    assert_eq!(
        real.list(Path::new("/etc/xen")).unwrap(),
        ["fifo", "folder", "large", "link.cfg", "web.cfg", "zero"],
        "sorted, and everything"
    );
    assert_eq!(
        real.list(Path::new("/etc/nothing")).unwrap_err().kind(),
        ErrorKind::NotFound
    );
}

#[test]
fn without_a_root_paths_are_what_they_say() {
    let real = RealSystem::new(None);
    assert!(!real.read(Path::new("/proc/self/stat")).unwrap().is_empty());
}

/// Mounts a tmpfs in a mount namespace that ends with the process. `$1` is the folder, and `$2` its
/// options after a file was written.
const ON_A_TMPFS: &str = "mount -t tmpfs -o size=16k none \"$1\" && printf old >\"$1/migrate-status.txt\" && \
     { [ -z \"$2\" ] || mount -o \"remount,$2\" \"$1\"; } || exit 77; shift 2; exec \"$@\"";

fn play_on_a_tmpfs(part: &str, options: &str) {
    let (root, real) = system();
    let etc = etc(root.path());
    let may = real.run(&sh(&format!(
        "unshare -m sh -c 'mount -t tmpfs none \"{0}\"'",
        etc.display()
    )));
    assert!(
        may.is_ok_and(|output| output.is_success()),
        "this needs root and unshare(1) with mounts"
    );
    let folder = etc.display().to_string();
    let mut command = another(
        part,
        root.path(),
        &[
            "unshare", "-m", "sh", "-c", ON_A_TMPFS, "sh", &folder, options,
        ],
    );
    assert!(command.status().unwrap().success());
}

#[test]
#[ignore = "needs root, to mount a tmpfs"]
fn a_full_disk_leaves_the_old_text() {
    play_on_a_tmpfs("full", "");
}

pub(crate) fn on_a_full_disk(real: &RealSystem) {
    let why = real
        .replace(Path::new(STATE_FILE), &b"x".repeat(1_000_000))
        .unwrap_err();
    assert_eq!(why.kind(), ErrorKind::StorageFull);
    assert_eq!(real.read(Path::new(STATE_FILE)).unwrap(), b"old");
    assert_only_state_file_is_left(real);
    // The new file was deleted, so there is room again.
    real.replace(Path::new(STATE_FILE), b"new").unwrap();
}

#[test]
#[ignore = "needs root, to mount a tmpfs"]
fn a_read_only_disk_is_named() {
    play_on_a_tmpfs("read-only", "ro");
}

pub(crate) fn on_a_read_only_disk(real: &RealSystem) {
    let why = real.replace(Path::new(STATE_FILE), b"new").unwrap_err();
    assert_eq!(why.kind(), ErrorKind::ReadOnlyFilesystem);
    assert_eq!(real.read(Path::new(STATE_FILE)).unwrap(), b"old");
}

#[test]
fn two_writers_at_once_leave_one_whole_text() {
    let (root, real) = system();
    etc(root.path());
    let texts = ["a".repeat(50_000), "b".repeat(50_000)];
    std::thread::scope(|scope| {
        for text in &texts {
            let real = &real;
            scope.spawn(move || {
                (0..20).for_each(|_| {
                    real.replace(Path::new(STATE_FILE), text.as_bytes())
                        .unwrap()
                })
            });
        }
    });
    let left = String::from_utf8(real.read(Path::new(STATE_FILE)).unwrap()).unwrap();
    assert!(texts.contains(&left));
    until_true(&real, "only one is left", || {
        real.list(Path::new("/etc/xen")).unwrap().len() == 1
    });
}

#[test]
fn a_descriptor_of_a_process_is_read_only_if_it_is_a_plain_file() {
    use std::io::Write;
    use std::os::fd::AsRawFd;

    let real = RealSystem::new(None);
    let read = |fd: i32| real.read(Path::new(&format!("/proc/self/fd/{fd}")));
    let mut deleted = tempfile::tempfile().unwrap();
    deleted.write_all(b"log\n").unwrap();
    assert_eq!(read(deleted.as_raw_fd()).unwrap(), b"log\n");
    let (reader, mut writer) = std::io::pipe().unwrap();
    writer.write_all(b"for another\n").unwrap();
    drop(writer);
    assert!(read(reader.as_raw_fd()).is_err());
    assert_eq!(std::io::read_to_string(reader).unwrap(), "for another\n");
}

#[test]
fn a_part_of_a_disk_is_read_across_blocks_and_not_past_its_end() {
    let (root, real) = system();
    let disk: Vec<u8> = (0..9000).map(|at| (at % 251) as u8).collect();
    fs::write(root.path().join("disk"), &disk).unwrap();
    let read = |offset: u64, length: usize| real.read_part(Path::new("/disk"), offset, length);
    assert_eq!(read(512, 8).unwrap(), disk[512..520]);
    assert_eq!(read(4090, 10).unwrap(), disk[4090..4100]);
    assert_eq!(read(8990, 10).unwrap(), disk[8990..]);
    assert_eq!(read(8991, 10).unwrap_err().kind(), ErrorKind::UnexpectedEof);
    assert!(read(u64::MAX, 8).is_err());
}
