//! Reads `xl block-list` and `xm block-list`.

use crate::core::report::xen::{BlockDevice, Toolstack};
use crate::xen::parse::{UnparsedOutput, quote_unparsed};

/// Parses the block devices of a domain.
///
/// Both programs print the same seven columns: `Vdev BE handle state evt-ch ring-ref BE-path`. Only
/// the spacing differs: `xl` 4.1 to 4.22 uses `%-5d %-3d %-6d …` (`xl_block.c`, `main_blocklist`),
/// and `xm` has one format up to 3.2 and another from 3.3 (`main.py`, `xm_block_list`).
///
/// `xl` always prints the header, `xm` only if there is a device.
pub(crate) fn block_list(
    toolstack: Toolstack,
    text: &str,
) -> Result<Vec<BlockDevice>, UnparsedOutput> {
    let mut lines = text.lines().filter(|line| !line.trim().is_empty());
    match lines.next() {
        Some(header) if header.starts_with("Vdev ") && header.contains(" state ") => {}
        None if toolstack == Toolstack::Xm => return Ok(Vec::new()),
        header => return Err(quote_unparsed(header.unwrap_or_default())),
    }
    let device = |line: &str| {
        let words: Vec<&str> = line.split_whitespace().collect();
        let [vdev, _, _, state, _, _, _, ..] = words[..] else {
            return None;
        };
        // A line whose first column is no number is not understood.
        vdev.parse::<u32>().ok()?;
        // `xm` prints -1 for a state that it cannot read. That becomes 0, xenbus's "unknown".
        let state = u32::try_from(state.parse::<i64>().ok()?).unwrap_or(0);
        Some(BlockDevice {
            vdev: vdev.to_string(),
            state,
        })
    };
    lines
        .map(|line| device(line).ok_or_else(|| quote_unparsed(line)))
        .collect()
}
