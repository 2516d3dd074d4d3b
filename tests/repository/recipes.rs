//! Runs the manual's recipes that write data, as their pages have them. Disks are plain files in a
//! temporary folder, and the tools of LVM, DRBD and Xen are shell functions.

use std::fs;
use std::path::Path;
use std::process::Command;

use tempfile::TempDir;

/// Each tool notes its call, and fails if that begins with `$FAILING`.
const TOOLS: &str = r#"
step() { echo "$*" >>calls; [[ "$*" != "$FAILING"* ]]; }
lvcreate() { step lvcreate && cp dev/vg0/web dev/vg0/web-backup; }
lvremove() { step lvremove && rm dev/vg0/web-backup; }
vgchange() { step vgchange; }
xen-migrate() { step xen-migrate "$@"; }
ssh() { step ssh && (cd "$1" && command "${@:2}"); }
dd() { step dd && command dd "$@"; }
gzip() { step gzip && command gzip "$@"; }
sync() { step sync; }
drbdadm() {
    step drbdadm "$@" || return
    case $1 in
        dstate) cat dstate ;;
        sh-dev) echo dev/drbd7 ;;
    esac
}
"#;

const NO_STEP: &str = "none";
const IMAGE: &str = "backup/web.img.gz";
const DEVICE: &str = "dev/drbd7";
const KEPT_VOLUME: &str = "dom0-alpha/dev/guests/mail";

/// The block of bash on that page that has these words, with relative paths.
fn recipe(page: &str, words: &str) -> String {
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    let text = fs::read_to_string(docs.join(page)).unwrap();
    let mut blocks = text.split("```").filter_map(|it| it.strip_prefix("bash\n"));
    let block = blocks.find(|block| block.contains(words)).expect(words);
    block.replace("=/", "=").replace("/backup/", "backup/")
}

struct Host(TempDir);

impl Host {
    fn new() -> Host {
        let host = Host(TempDir::new().unwrap());
        host.write("calls", "");
        host.write("dstate", "UpToDate/UpToDate\n");
        // DRBD's metadata follows the data, and is more than a pipe holds.
        host.write("dev/vg0/web", &format!("new{}", "m".repeat(200_000)));
        for source in ["srv/images/web.img", "dev/guests/mail"] {
            host.write(source, "new");
        }
        for target in [IMAGE, DEVICE, KEPT_VOLUME] {
            host.write(target, "old");
        }
        host
    }

    fn write(&self, file: &str, text: &str) {
        let path = self.0.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    fn read(&self, file: &str) -> String {
        String::from_utf8_lossy(&fs::read(self.0.path().join(file)).unwrap()).into_owned()
    }

    fn has_snapshot(&self) -> bool {
        self.0.path().join("dev/vg0/web-backup").exists()
    }

    fn succeeds(&self, recipe: &str, failing_step: &str) -> bool {
        #[expect(clippy::disallowed_methods, reason = "the recipes are shell commands")]
        let output = Command::new("bash")
            .args(["-c", &format!("{TOOLS}{recipe}")])
            .env("FAILING", failing_step)
            .current_dir(self.0.path())
            .output()
            .unwrap();
        eprint!("{}", String::from_utf8_lossy(&output.stderr));
        output.status.success()
    }
}

fn backup() -> String {
    recipe("disks.md", "lvcreate")
}

fn restore() -> String {
    recipe("disks.md", "zcat")
}

#[test]
fn a_backup_can_be_restored() {
    let host = Host::new();
    assert!(host.succeeds(&backup(), NO_STEP));
    assert!(!host.has_snapshot());
    assert!(host.succeeds(&restore(), NO_STEP));
    assert_eq!(host.read("backup/web.img"), host.read("dev/vg0/web"));
    assert!(
        host.read("calls")
            .contains("disk add web2 --image backup/web.img ")
    );
}

#[test]
fn a_failed_backup_keeps_the_last_image() {
    let host = Host::new();
    for step in ["drbdadm", "lvcreate", "dd", "gzip", "sync"] {
        assert!(!host.succeeds(&backup(), step), "{step}");
        assert_eq!(host.read(IMAGE), "old", "{step}");
        assert!(!host.has_snapshot(), "{step}");
    }
    host.write("dstate", "Inconsistent/UpToDate\n");
    assert!(!host.succeeds(&backup(), NO_STEP));
    assert_eq!(host.read(IMAGE), "old");
}

#[test]
fn a_restore_ends_at_a_damaged_image_or_a_failed_step() {
    let host = Host::new();
    assert!(!host.succeeds(&restore(), NO_STEP));
    assert!(!host.read("calls").contains("disk add"));

    assert!(host.succeeds(&backup(), NO_STEP));
    assert!(!host.succeeds(&restore(), "xen-migrate"));
    assert_eq!(host.read(DEVICE), "old");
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
    for step in ["drbdadm primary", "drbdadm sh-dev", "dd"] {
        assert!(!host.succeeds(&copy, step), "{step}");
        assert_eq!(host.read(DEVICE), "old", "{step}");
    }
    assert!(host.succeeds(&copy, NO_STEP));
    assert_eq!(host.read(DEVICE), "new");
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
