//! The programs of `create` and `edit`: `qemu-img`, `cloud-localds`, `sync`, and the editor.
//!
//! An image has a real header, or is a text such as `conectix size=2G`, which may go on with
//! `backing=FILE`, or with `cut` for one whose tables lead behind its end.

use crate::programs::{Ctx, Printed};
use serde_json::{Value, json};
use std::ops::Range;
use xen_drbd::core::report::size::Size;
use xen_drbd::system::{Confinement, SecondFile};

/// The editor saves this file of the host in place of the one that it opens.
const EDITED: &str = "/root/edited";

pub(super) fn run(ctx: &Ctx<'_>, name: &str, args: &[&str]) -> Option<Printed> {
    Some(match (name, args) {
        ("sync", [_]) => Printed::ok(""),
        ("qemu-img", _) => qemu_img(ctx, args)?,
        ("cloud-localds", [image, sources @ ..]) => {
            let texts = sources.iter().filter_map(|it| ctx.lab.file(ctx.host, it));
            ctx.lab.put(ctx.host, image, &texts.collect::<String>());
            Printed::ok("")
        }
        ("sh", ["-c", script, "sh", draft]) if script.contains("EDITOR") => {
            if let Some(text) = ctx.lab.file(ctx.host, EDITED) {
                ctx.lab.put(ctx.host, draft, &text);
            }
            Printed::ok("")
        }
        _ => return None,
    })
}

fn options(word: &str) -> Value {
    serde_json::from_str(word.trim_start_matches("json:")).unwrap_or_default()
}

fn qemu_img(ctx: &Ctx<'_>, args: &[&str]) -> Option<Printed> {
    let Confinement { source, second } = ctx.confinement.expect("qemu-img is always confined");
    assert!(
        !source.starts_with("/dev/"),
        "qemu-img reads the device {source}"
    );
    let bytes = ctx.lab.with(|f| f.host(ctx.host).files.read(source));
    let bytes = bytes.unwrap_or_default();
    let is_cut = bytes.ends_with(b" cut") || bytes.ends_with(b" cut\n");
    Some(match (args, second) {
        (["info", "--output=json", image], None) => info(source, &bytes, &options(image)),
        (["check", _], None) if is_cut => Printed::fail(
            2,
            "ERROR: counting reference for region exceeding the end of the file by one cluster or more\n",
        ),
        (["check", _], None) => Printed::ok("No errors were found on the image.\n"),
        (["map", ..], None) => Printed::ok("[]\n"),
        (["convert", "-n", .., image, _], Some(SecondFile::Target(device, bytes))) => {
            convert(ctx, &options(image), device, bytes)?
        }
        _ => Printed::fail(1, "Only the calls of xen-migrate are simulated.\n"),
    })
}

fn info(path: &str, bytes: &[u8], image: &Value) -> Printed {
    let text = String::from_utf8_lossy(bytes);
    let value = |key| text.split_whitespace().find_map(|it| it.strip_prefix(key));
    let field = |offset: usize| bytes.get(offset..offset + 8)?.try_into().ok();
    let size = match (value("size="), image["driver"].as_str()) {
        (Some(size), _) => size.parse::<Size>().ok().map(|it| it.0),
        (None, Some("qcow2")) => field(24).map(u64::from_be_bytes),
        (None, Some("vpc")) => field(48).map(u64::from_be_bytes),
        (None, _) => field(12).map(|it| u64::from_le_bytes(it).saturating_mul(512)),
    };
    match size {
        Some(size) => Printed::ok(
            json!({ "virtual-size": size, "backing-filename": value("backing=") }).to_string(),
        ),
        None => Printed::fail(
            1,
            format!("qemu-img: Could not open '{path}': invalid header\n"),
        ),
    }
}

/// It takes as long as `dd`, and writes the same part.
fn convert(ctx: &Ctx<'_>, source: &Value, device: &str, bytes: &Range<u64>) -> Option<Printed> {
    assert_eq!(
        source["file"].get("backing"),
        Some(&Value::Null),
        "{source}"
    );
    let words = [
        format!("of={device}"),
        format!("seek={}", bytes.start),
        format!("count={}", bytes.end - bytes.start),
    ];
    super::lvm::run(ctx, "dd", &words.each_ref().map(String::as_str))
}
