//! The stream that one simulated `xl` sends to another, which migrate2 parses on the way. It has
//! the real format with little content (`docs/specs/libxl-migration-stream` and
//! `libxc-migration-stream` of Xen).

/// The permission to run (`migrate_permission_to_go`), with the zero byte.
pub(crate) const GO: &[u8] = b"domain is yours, you are cleared to unpause\0";

/// Everything before the memory, with this text in place of the domU's config.
pub fn head(config: &str) -> Vec<u8> {
    let mut bytes = b"Xen saved domain, xl format\n \0 \r".to_vec();
    // Byte order; mandatory flags (JSON, stream version 2); optional flags; length of the config.
    for word in [0x0102_0304, 3, 0, config.len() as u32] {
        bytes.extend(word.to_le_bytes());
    }
    bytes.extend(config.as_bytes());
    bytes.extend(b"LibxlFmt\0\0\0\x02\0\0\0\0");
    bytes.extend(record_header(1, 0));
    bytes.extend([0xff; 8]);
    bytes.extend(b"XENF\0\0\0\x03\0\0\0\0\0\0\0\0");
    // x86 HVM, pages of 4 KiB, Xen 4.17.
    bytes.extend([2, 0, 0, 0, 12, 0, 0, 0, 4, 0, 0, 0, 17, 0, 0, 0]);
    bytes
}

/// The text in place of the config. `Err` with the number of bytes needed, if there are too few.
pub(crate) fn config(bytes: &[u8]) -> Result<String, usize> {
    const HEADER: usize = 48;
    let length = bytes
        .get(44..HEADER)
        .and_then(|b| b.try_into().ok())
        .map(u32::from_le_bytes)
        .ok_or(HEADER)? as usize;
    // A longer text does not come from the simulator.
    let whole = HEADER + length.min(4096);
    let text = bytes.get(HEADER..whole).ok_or(whole)?;
    Ok(String::from_utf8_lossy(text).into_owned())
}

/// The header of a page data record with a body of this length.
pub fn memory(body: u32) -> [u8; 8] {
    record_header(1, body)
}

/// A page data record with so many empty pages, in ascending order from the first.
pub(crate) fn empty_pages(first: u64, count: u64) -> Vec<u8> {
    let mut bytes = memory((8 + count * (8 + 4096)) as u32).to_vec();
    bytes.extend(count.to_le_bytes());
    bytes.extend((first..first + count).flat_map(u64::to_le_bytes));
    bytes.resize(bytes.len() + count as usize * 4096, 0);
    bytes
}

/// Everything after the memory: the end records of both formats.
pub fn tail() -> Vec<u8> {
    [record_header(0, 0), record_header(0, 0)].concat()
}

fn record_header(kind: u32, body: u32) -> [u8; 8] {
    let mut bytes = [0; 8];
    bytes[..4].copy_from_slice(&kind.to_le_bytes());
    bytes[4..].copy_from_slice(&body.to_le_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use xen_drbd::core::memory_stream::stream::{StreamMark, StreamParser};

    #[test]
    fn it_is_complete_at_its_last_byte() {
        let mut bytes = head("simulated migration 7");
        bytes.extend(memory(65536));
        bytes.extend([0; 65536]);
        let mut stream = StreamParser::default();
        assert_eq!(stream.feed(&bytes), (bytes.len(), None));
        assert_eq!(stream.feed(&tail()), (15, Some(StreamMark::Complete)));
    }

    #[test]
    fn the_config_is_found() {
        let bytes = head("simulated migration 7");
        assert_eq!(config(&bytes).as_deref(), Ok("simulated migration 7"));
        assert_eq!(config(&bytes[..20]), Err(48));
        assert_eq!(config(&bytes[..50]), Err(48 + 21));
    }
}
