//! `xen-drbd install`: makes the links to the executable where no package does, as after
//! `cargo install`.
//!
//! The shell script `symlinks.sh` does the work. It is built into the executable, and so are the
//! systemd units and the init script that it installs.

use std::io;
use std::os::unix::process::CommandExt;

/// A systemd unit or an init script, which `symlinks.sh` gets from `xen-drbd unit [NAME]`.
pub(super) fn unit_text(name: Option<&str>) -> Option<String> {
    let text = match name.unwrap_or("xen-drbd-auto.service") {
        "xen-drbd-auto.service" => include_str!("../../debian/xen-drbd-auto.service"),
        "xen-drbd-evacuate.service" => include_str!("../../debian/xen-drbd-evacuate.service"),
        "xen-drbd-return.service" => include_str!("../../debian/xen-drbd-return.service"),
        "xen-drbd-shutdown.service" => include_str!("../../debian/xen-drbd-shutdown.service"),
        "xen-drbd-no-restore.service" => include_str!("../../debian/xen-drbd-no-restore.service"),
        "xen-drbd-metrics.service" => include_str!("../../debian/xen-drbd-metrics.service"),
        "xen-drbd-metrics.timer" => include_str!("../../debian/xen-drbd-metrics.timer"),
        "xen-drbd-sync.service" => include_str!("../../debian/xen-drbd-sync.service"),
        "xen-drbd-sync.timer" => include_str!("../../debian/xen-drbd-sync.timer"),
        "xen-drbd-evacuate" => return Some(evacuation_script()),
        _ => return None,
    };
    Some(text.to_string())
}

/// The init script of the evacuation. The executable is itself the init script of xen-drbd-auto, and
/// insserv takes the first LSB header that it finds in that file. So the marks around this script's
/// header are completed only now. debian/rules does the same for the package.
fn evacuation_script() -> String {
    include_str!("../../debian/xen-drbd-evacuate.init.in").replace("@INIT@", "INIT")
}

/// The commands that `symlinks.sh` carries out.
pub(super) const VERBS: [&str; 8] = [
    "install",
    "uninstall",
    "replace-block-drbd",
    "restore-block-drbd",
    // For the scripts of the Debian package:
    "add-block-drbd",
    "remove-block-drbd",
    "add-drbd-helper",
    "remove-drbd-helper",
];

/// Replaces this process by `symlinks.sh`, and returns only if that fails. The script gets `name`
/// as its `$0`, the path of this executable as the one to install (`--from`), and then `words`.
#[expect(
    clippy::disallowed_methods,
    reason = "this process is replaced, which `System` cannot simulate"
)]
pub(super) fn exec_installer(name: &str, words: &[String]) -> io::Error {
    let executable = match std::env::current_exe() {
        Ok(path) => path,
        Err(why) => return why,
    };
    std::process::Command::new("/bin/sh")
        .args(["-c", include_str!("../../symlinks.sh"), name, "--from"])
        .arg(executable)
        .args(words)
        .exec()
}
