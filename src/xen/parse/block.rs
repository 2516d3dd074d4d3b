//! Reads `xl block-list` and `xm block-list`.

use crate::core::xen::{BlockDevice, Toolstack};
use crate::xen::parse::{UnparsedOutput, quote_unparsed};

/// Parses the block devices. Both programs print the same seven columns: `xl` 4.1 to 4.22 as `%-5d
/// %-3d %-6d …` (`xl_block.c`, `main_blocklist`), `xm` in two spacings (`main.py`, `xm_block_list`,
/// up to 3.2 and from 3.3). `xl` always prints the header, `xm` only if there is a device. `xm`
/// prints -1 for a state that it cannot read. This becomes 0, which is unknown in xenbus.
pub(crate) fn block_list(ts: Toolstack, text: &str) -> Result<Vec<BlockDevice>, UnparsedOutput> {
    let mut lines = text.lines().filter(|line| !line.trim().is_empty());
    match lines.next() {
        Some(header) if header.starts_with("Vdev ") && header.contains(" state ") => {}
        None if ts == Toolstack::Xm => return Ok(Vec::new()),
        header => return Err(quote_unparsed(header.unwrap_or_default())),
    }
    let device = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [vdev, _, _, state, _, _, _, ..] = words[..] else {
            return None;
        };
        vdev.parse::<u32>().ok()?;
        Some(BlockDevice {
            vdev: vdev.to_string(),
            state: u32::try_from(state.parse::<i64>().ok()?).unwrap_or(0),
        })
    };
    lines
        .map(|line| device(line).ok_or_else(|| quote_unparsed(line)))
        .collect()
}
