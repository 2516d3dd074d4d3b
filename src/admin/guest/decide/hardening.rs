//! The settings that keep a guest and Dom0 apart. An [`Exposure`] is a setting that does not: an
//! open VNC console, or a pygrub that reads the guest's disk with root's rights.
//!
//! [`boot_lines`] keeps both out of a new config, and [`hardened`] takes them out of an existing
//! one.

use crate::admin::engine::decide::config_text::{list_of, name_of_option, options_of};
use crate::admin::engine::decide::survey::host_disks::GRUB_LOADERS;
use crate::core::config::plain_text::FileText;
use crate::core::host_facts::exposure::Exposure;

/// With these, pygrub enters a chroot with nothing but the guest's disk, and takes the number as
/// its user and its group. 6 is Debian's group `disk`, without which it could not open that device.
/// Xen's own `bootloader_restrict` is ignored without a word before Xen 4.18.
const UNPRIVILEGED_PYGRUB: [&str; 2] = ["--runas=6", "--quiet"];

/// The lines by which a new guest boots. `loaders` are those that all its hosts have.
pub(super) fn boot_lines(guest_type: &str, loaders: &[&str]) -> String {
    if guest_type == "hvm" {
        // An HVM guest boots the image's own loader, and logs to its serial port.
        return "serial = \"pty\"\nvnc = 0".to_string();
    }
    let fits = |(of, path): &&(&str, &str)| *of == guest_type && loaders.contains(path);
    match GRUB_LOADERS.iter().find(fits) {
        Some((_, path)) => format!("kernel = \"{path}\""),
        None => {
            let arguments = UNPRIVILEGED_PYGRUB.map(|it| format!("\"{it}\"")).join(", ");
            format!("bootloader = \"pygrub\"\nbootloader_args = [ {arguments} ]")
        }
    }
}

/// The config without these exposures.
pub(crate) fn hardened(config: &FileText, exposures: &[Exposure]) -> FileText {
    let mut config = config.clone();
    for exposure in exposures {
        config = match exposure {
            Exposure::OpenVnc => without_vnc(&config),
            Exposure::PygrubAsRoot => with_unprivileged_pygrub(&config),
        };
    }
    config
}

/// Turns VNC off in both places that can turn it on: the setting `vnc`, and each frame buffer.
fn without_vnc(config: &FileText) -> FileText {
    let mut frame_buffers = Vec::new();
    for frame_buffer in config.items("vfb") {
        let mut options = Vec::from_iter(options_of(frame_buffer));
        options.retain(|it| !it.is_empty() && name_of_option(it) != b"vnc");
        options.push(b"vnc=0");
        frame_buffers.push(options.join(&b','));
    }
    let config = config.with_setting("vnc", "0");
    if frame_buffers.is_empty() {
        return config;
    }
    config.with_items("vfb", &frame_buffers)
}

/// Adds the arguments with which pygrub gives up root's rights. It is not replaced by GRUB, because
/// GRUB would not read the `menu.lst` that the guest may have.
fn with_unprivileged_pygrub(config: &FileText) -> FileText {
    const KEY: &str = "bootloader_args";
    let mut words = config.items(KEY);
    // xl also takes one string, which it splits at the blanks.
    if config.setting(KEY).is_some_and(|it| !it.starts_with(b"[")) {
        words = words
            .iter()
            .flat_map(|it| it.split(u8::is_ascii_whitespace))
            .collect();
        words.retain(|word| !word.is_empty());
    }
    words.extend(UNPRIVILEGED_PYGRUB.map(str::as_bytes));
    config.with_setting(KEY, list_of(&words))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn without(exposure: Exposure, text: &str) -> String {
        String::from_utf8(hardened(&FileText::from(text), &[exposure]).to_bytes()).unwrap()
    }

    #[test]
    fn vnc_is_turned_off_wherever_it_was_on() {
        assert_eq!(without(Exposure::OpenVnc, "vnc=1 # on\n"), "vnc=0 # on\n");
        assert_eq!(
            without(Exposure::OpenVnc, "vfb = ['vnc = 1,vncunused=1', '']"),
            "vfb = ['vncunused=1,vnc=0', 'vnc=0']\nvnc = 0\n"
        );
    }

    #[test]
    fn pygrub_keeps_its_arguments() {
        for before in ["['--entry=1', '-q']", "'--entry=1 -q'"] {
            assert_eq!(
                without(
                    Exposure::PygrubAsRoot,
                    &format!("bootloader_args = {before}")
                ),
                r#"bootloader_args = [ "--entry=1", "-q", "--runas=6", "--quiet" ]"#
            );
        }
    }

    #[test]
    fn a_guest_gets_only_the_loader_for_its_type() {
        let [(_, pvh), (_, pv)] = GRUB_LOADERS;
        assert_eq!(boot_lines("pv", &[pvh, pv]), format!("kernel = \"{pv}\""));
        assert!(boot_lines("pv", &[pvh]).contains("--runas="));
    }
}
