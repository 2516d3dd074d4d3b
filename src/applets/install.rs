//! `xen-drbd install`: makes the links to the executable where no package does, as after
//! `cargo install`.

use std::io;
use std::os::unix::process::CommandExt;

/// The systemd unit. `symlinks.sh` gets it from `xen-drbd unit`.
pub(super) const UNIT: &str = include_str!("../../debian/xen-drbd-auto.service");

/// The commands that `symlinks.sh` carries out. The last three are for the package.
pub(super) const VERBS: [&str; 7] = [
    "install",
    "uninstall",
    "replace-block-drbd",
    "restore-block-drbd",
    "add-block-drbd",
    "keep-block-drbd",
    "remove-block-drbd",
];

/// Replaces this process by `symlinks.sh`, which installs this executable. Returns only if that
/// fails.
#[expect(
    clippy::disallowed_methods,
    reason = "this process is replaced, which `System` cannot simulate"
)]
pub(super) fn become_installer(name: &str, words: &[String]) -> io::Error {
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
