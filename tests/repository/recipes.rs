//! Runs the manual's recipes that write data, as their pages have them. Disks are plain files in a
//! temporary folder, and the tools of LVM, DRBD and Xen are shell functions.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

/// Each tool notes its call, and fails if that begins with `$FAILING`.
const TOOLS: &str = r#"
step() { echo "$*" >>calls; [[ "$*" != "$FAILING"* ]]; }
lvcreate() { step lvcreate; }
lvs() { step lvs && printf '  /dev/sdb:5-9\n  /dev/sdc:0-3\n'; }
lvremove() { step lvremove "$@"; }
lvextend() { step lvextend "$@"; }
blkdiscard() { step blkdiscard "$@"; }
mkfs.ext4() { step mkfs; }
mount() { step mount; }
debootstrap() { step debootstrap; }
vgchange() { step vgchange; }
xen-migrate() { step xen-migrate "$@"; }
ssh() { step ssh && (cd "$1" && command "${@:2}"); }
dd() { step dd && command dd "$@"; }
gzip() { step gzip && command gzip "$@"; }
sync() { step sync; }
drbdadm() {
    step drbdadm "$@" || return
    case $1 in
        sh-ll-dev) echo "dev/vg0/$2" ;;
        sh-dev) echo dev/drbd7 ;;
    esac
}
"#;

pub const NO_STEP: &str = "none";
pub const DEVICE: &str = "dev/drbd7";
const KEPT_VOLUME: &str = "dom0-alpha/dev/guests/mail";

/// The block of bash on that page that has these words, with relative paths.
pub fn recipe(page: &str, words: &str) -> String {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    let text = fs::read_to_string(docs.join(page)).unwrap();
    let mut blocks = text.split("```").filter_map(|it| it.strip_prefix("bash\n"));
    let block = blocks.find(|block| block.contains(words)).expect(words);
    block.replace("=/", "=").replace("/backup/", "backup/")
}

pub struct Host(TempDir);

impl Host {
    pub fn new() -> Host {
        let host = Host(TempDir::new().unwrap());
        host.write("calls", "");
        for source in ["srv/images/web.img", "dev/guests/mail"] {
            host.write(source, "new");
        }
        for target in [DEVICE, KEPT_VOLUME] {
            host.write(target, "old");
        }
        host
    }

    pub fn write(&self, file: &str, text: &str) {
        let path = self.0.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    pub fn read(&self, file: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.0.path().join(file)).unwrap()).into_owned()
    }

    /// The names in a folder, sorted.
    pub fn list(&self, folder: &str) -> Vec<String> {
        let files = fs::read_dir(self.0.path().join(folder)).unwrap();
        let mut names =
            Vec::from_iter(files.map(|it| it.unwrap().file_name().into_string().unwrap()));
        names.sort();
        names
    }

    /// What the recipe prints on standard error is in the file `errors` afterwards.
    pub fn succeeds(&self, recipe: &str, failing_step: &str) -> bool {
        #[expect(clippy::disallowed_methods, reason = "the recipes are shell commands")]
        let output = Command::new("bash")
            .args(["-c", &format!("{TOOLS}{recipe}")])
            .env("FAILING", failing_step)
            .current_dir(self.0.path())
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&output.stderr);
        eprint!("{errors}");
        self.write("errors", &errors);
        output.status.success()
    }
}

#[test]
fn only_a_new_volume_gets_a_file_system() {
    let (host, install) = (Host::new(), recipe("first-migration.md", "debootstrap"));
    assert!(!host.succeeds(&install, "lvcreate"));
    assert!(!host.read("calls").contains("mkfs"));
    assert!(!host.succeeds(&install, "mount"));
    assert!(!host.read("calls").contains("debootstrap"));
    assert!(host.succeeds(&install, NO_STEP));
    assert!(host.read("calls").contains("debootstrap"));
}

#[test]
fn only_the_disk_of_a_stopped_guest_is_mounted() {
    let (host, repair) = (Host::new(), recipe("guests.md", "drbdadm primary"));
    for step in ["xen-migrate stop", "drbdadm primary"] {
        assert!(!host.succeeds(&repair, step), "{step}");
        assert!(!host.read("calls").contains("mount"), "{step}");
    }
    assert!(host.succeeds(&repair, NO_STEP));
    assert!(host.read("calls").contains("mount"));
}

#[test]
fn a_replica_is_attached_only_with_new_metadata() {
    let (host, make) = (Host::new(), recipe("disks.md", "create-md"));
    assert!(!host.succeeds(&make, "drbdadm create-md"));
    assert!(!host.read("calls").contains("adjust"));
    assert!(host.succeeds(&make, NO_STEP));
    assert!(host.read("calls").contains("adjust"));
}

#[test]
fn a_guest_is_copied_to_the_device_of_its_new_resource() {
    let (host, copy) = (Host::new(), recipe("disks.md", "--force"));
    for step in ["drbdadm primary", "drbdadm sh-dev", "blkdiscard", "dd"] {
        assert!(!host.succeeds(&copy, step), "{step}");
        assert_eq!(host.read(DEVICE), "old", "{step}");
    }
    assert!(host.succeeds(&copy, NO_STEP));
    assert_eq!(host.read(DEVICE), "new");
    let zeros_first = format!("blkdiscard --zeroout --force {DEVICE}\ndrbdadm sh-dev web\ndd\n");
    assert!(host.read("calls").contains(&zeros_first));
}

#[test]
fn a_volume_is_extended_only_onto_zeros() {
    let (host, grow) = (Host::new(), recipe("disks.md", "lvextend"));
    for step in ["lvcreate", "blkdiscard", "lvs", "lvremove"] {
        assert!(!host.succeeds(&grow, step), "{step}");
        assert!(!host.read("calls").contains("lvextend"), "{step}");
    }
    assert!(host.succeeds(&grow, NO_STEP));
    let calls = host.read("calls");
    assert!(calls.contains("issue_discards=0"));
    assert!(calls.ends_with("vg0/web /dev/sdb:5-9 /dev/sdc:0-3\n"));
}

#[test]
fn a_failed_copy_across_a_split_brain_is_no_success() {
    let (host, copy) = (Host::new(), recipe("shared-storage.md", "ssh"));
    for step in ["dd", "ssh"] {
        assert!(!host.succeeds(&copy, step), "{step}");
    }
    assert!(host.succeeds(&copy, NO_STEP));
    assert_eq!(host.read(KEPT_VOLUME), "new");
}

#[test]
fn a_side_that_is_in_use_is_not_discarded() {
    let (host, discard) = (Host::new(), recipe("shared-storage.md", "discard"));
    for step in ["vgchange", "drbdadm secondary"] {
        assert!(!host.succeeds(&discard, step), "{step}");
        assert!(!host.read("calls").contains("discard"), "{step}");
    }
    assert!(host.succeeds(&discard, NO_STEP));
    assert!(host.read("calls").contains("discard"));
}
