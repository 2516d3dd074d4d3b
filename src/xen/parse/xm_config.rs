//! Finds the name and the disks in the text of a config file of `xm`.
//!
//! The file is a Python program, and `xm create -n` runs it as root. So only the file of a domU
//! that is to be started is read that way. To find out which file belongs to which domU, it is
//! enough to look for `name = "…"` and for strings like `"drbd:web,xvda,w"`.

use crate::core::domu_config::DomuConfig;
use crate::xen::parse::settings;
use crate::xen::parse::sxp::disk_of;

/// Finds the name and the disks. The program may compute others, so no domU may be started on this
/// alone.
pub fn config(text: &str) -> Option<DomuConfig> {
    let mut name = None;
    let mut disks = Vec::new();
    for line in text.lines() {
        let strings = strings(line);
        if let Some(value) = line
            .strip_prefix("name")
            .and_then(|rest| rest.trim_start().strip_prefix('='))
        {
            // The last assignment counts. One with an expression makes the name unknown.
            let is_literal = value.trim_start().starts_with(['"', '\'']);
            name = strings.first().copied().filter(|_| is_literal);
        }
        for string in strings {
            let fields: Vec<&str> = string.split(',').collect();
            if let [uname, dev, mode, rest @ ..] = fields.as_slice() {
                let backend = rest.first().copied();
                disks.extend(disk_of(uname, dev, mode, backend));
            }
        }
    }
    Some(DomuConfig {
        name: name?.to_string(),
        disks,
        settings: settings::of_xm(text),
        ..DomuConfig::default()
    })
}

/// The quoted strings of a line, up to a comment.
fn strings(line: &str) -> Vec<&str> {
    let mut found = Vec::new();
    let mut rest = line;
    while let Some(at) = rest.find(['"', '\'', '#']) {
        let (quote, after) = rest[at..].split_at(1);
        if quote == "#" {
            break;
        }
        let Some((string, next)) = after.split_once(quote) else {
            break;
        };
        found.push(string);
        rest = next;
    }
    found
}
