//! How long a raw image says that it is. It has no header, so only a partition table or the
//! superblock of a file system can tell. Each is a number at a fixed place in its first bytes.

use crate::core::report::size::Size;

const SECTOR_BYTES: u64 = 512;

/// `None` if the image begins with nothing that is known here.
pub(super) fn stated_by(head: &[u8]) -> Option<Size> {
    // A disk may keep the superblock of an earlier file system beside its partition table.
    let bytes = gpt(head)
        .or_else(|| mbr(head))
        .or_else(|| xfs(head))
        .or_else(|| ext(head));
    bytes.map(Size)
}

fn field<const N: usize>(bytes: &[u8], offset: usize) -> Option<[u8; N]> {
    bytes.get(offset..)?.first_chunk().copied()
}

/// The header is in the second sector, and names the last one, which has its copy.
fn gpt(head: &[u8]) -> Option<u64> {
    let has_header = |sector: &usize| field(head, *sector) == Some(*b"EFI PART");
    let sector = [512, 4096].into_iter().find(has_header)?;
    let last = u64::from_le_bytes(field(head, sector + 32)?);
    last.checked_add(1)?.checked_mul(sector as u64)
}

fn mbr(head: &[u8]) -> Option<u64> {
    let (entries, signature) = head.get(446..512)?.as_chunks::<16>();
    // The boot sector of a file system has the same signature, and code in place of the entries.
    let is_entry = |entry: &[u8; 16]| matches!(entry[0], 0 | 0x80);
    if signature != [0x55, 0xaa] || !entries.iter().all(is_entry) {
        return None;
    }
    let mut end = None;
    for entry in entries.iter().filter(|it| it[4] != 0) {
        let start = u32::from_le_bytes(field(entry, 8)?);
        let sectors = u32::from_le_bytes(field(entry, 12)?);
        end = end.max(Some((u64::from(start) + u64::from(sectors)) * SECTOR_BYTES));
    }
    end
}

fn xfs(head: &[u8]) -> Option<u64> {
    if !head.starts_with(b"XFSB") {
        return None;
    }
    let block = u32::from_be_bytes(field(head, 4)?);
    u64::from_be_bytes(field(head, 8)?).checked_mul(block.into())
}

/// ext2, ext3 and ext4. The upper half of the count, for more than 16 TiB, is left out.
fn ext(head: &[u8]) -> Option<u64> {
    let superblock = head.get(1024..)?;
    let blocks = u32::from_le_bytes(field(superblock, 4)?);
    let doublings = u32::from_le_bytes(field(superblock, 24)?);
    // The magic has only two bytes, so the size of a block must be possible too.
    let is_ext = field(superblock, 56) == Some([0x53, 0xef]) && doublings <= 6;
    is_ext.then(|| u64::from(blocks) * (1024 << doublings))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SIGNATURE: (usize, &[u8]) = (510, b"\x55\xaa");

    fn length(fields: &[(usize, &[u8])]) -> Option<u64> {
        let mut head = vec![0; 8192];
        for (offset, bytes) in fields {
            head[*offset..][..bytes.len()].copy_from_slice(bytes);
        }
        stated_by(&head).map(|it| it.0)
    }

    #[test]
    fn a_disk_ends_with_its_last_partition() {
        let partition = (450, &b"\x83\0\0\0\x01\0\0\0\x07"[..]);
        assert_eq!(length(&[SIGNATURE, partition]), Some(4096));
        assert_eq!(length(&[SIGNATURE, partition, (446, b"x")]), None);
        assert_eq!(length(&[partition]), None);
    }

    /// Windows gives the entry in the MBR the largest number, whatever the size of the disk.
    #[test]
    fn a_gpt_knows_better_than_its_mbr() {
        let entry = (450, &b"\xee\0\0\0\x01\0\0\0\xff\xff\xff\xff"[..]);
        for sector in [512, 4096] {
            let fields = [
                SIGNATURE,
                entry,
                (sector, b"EFI PART"),
                (sector + 32, b"\x63"),
            ];
            assert_eq!(length(&fields), Some(100 * sector as u64));
        }
    }

    #[test]
    fn a_bare_file_system_counts_its_blocks() {
        let ext = [(1028, &b"\x05"[..]), (1048, b"\x02"), (1080, b"\x53\xef")];
        assert_eq!(length(&ext), Some(5 * 4096));
        assert_eq!(length(&[ext[0], (1048, b"\x40"), ext[2]]), None);
        assert_eq!(
            length(&[(0, b"XFSB\0\0\x10"), (15, b"\x03")]),
            Some(3 * 4096)
        );
        assert_eq!(stated_by(b"XFSB"), None);
    }
}
