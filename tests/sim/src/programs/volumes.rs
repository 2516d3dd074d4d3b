//! What an admin types for volumes and images on DRBD: a little of LVM, `mount` and `umount`.

use crate::programs::{Ctx, Printed};

/// The exit code of LVM's commands for a failure.
const FAILED: i32 = 5;

/// `None`: it is none of these programs.
pub(super) fn run(ctx: &Ctx<'_>, name: &str, args: &[&str]) -> Option<Printed> {
    let set = |word: &str, is_active| {
        let path = path_of(word);
        ctx.lab.with(|f| f.set_active(ctx.host, &path, is_active))
    };
    let (word, done) = match (name, args) {
        ("lvchange" | "vgchange", ["-ay" | "--refresh", word]) | ("mount", [word]) => {
            (word, set(word, true))
        }
        ("lvchange" | "vgchange", ["-an", word]) | ("umount", [word]) => (word, set(word, false)),
        ("lvextend", ["-L", "+1G", word]) => {
            let path = path_of(word);
            (word, ctx.lab.with(|f| f.extend_volume(ctx.host, &path)))
        }
        ("lvchange" | "vgchange" | "lvextend", _) => {
            let text = "  Simulated are: vgchange -ay|-an GROUP, lvchange -ay|-an|--refresh VOLUME, lvextend -L +1G VOLUME\n";
            return Some(Printed::fail(3, text));
        }
        _ => return None,
    };
    Some(match done {
        Ok(()) => Printed::ok(""),
        Err(why) => Printed::fail(FAILED, format!("  \"{word}\" {why}\n")),
    })
}

/// LVM takes `guests/web` for `/dev/guests/web`.
fn path_of(word: &str) -> String {
    if word.starts_with('/') {
        word.to_string()
    } else {
        format!("/dev/{word}")
    }
}
