//! What the exit code of the handler `before-resync-source` changes. These rules were read in DRBD's
//! source (`drbd_start_resync`).

use crate::bare::*;
use crate::*;
use sim::Quirk;

const VERSIONS: [DrbdVersion; 2] = [DrbdVersion::V84, DrbdVersion::V9];

/// A is Primary, and its handler ends once with this code.
fn pair_with_handler(version: DrbdVersion, code: i32) -> Bare {
    let it = Bare::new(version, &[A, B], conf(false, false));
    it.lead(A);
    let handler = Quirk::Instead {
        host: A.to_string(),
        begins: "drbdadm before-resync-source".to_string(),
        times: 1,
        code,
        out: String::new(),
        err: String::new(),
    };
    it.0.with(|f| f.quirks.push(handler));
    it
}

fn miss_a_write_and_return(it: &Bare) {
    it.cut(A, &[B]);
    assert!(it.writes(A));
    it.mend(A, &[B]);
}

fn has_same_data(it: &Bare) -> bool {
    it.0.with(|f| f.read_beat(A, "r0", 0, A) == f.read_beat(B, "r0", 0, A))
}

#[test]
fn a_source_that_refuses_is_standalone_and_copies_nothing() {
    for version in VERSIONS {
        let it = pair_with_handler(version, 1);
        miss_a_write_and_return(&it);
        assert_eq!(it.connections(A), "StandAlone", "{version:?}");
        assert!(it.shows(B, "connection:Connecting"), "{version:?}");
        assert!(!has_same_data(&it), "{version:?}");

        it.adm(A, "connect");
        it.settle();
        assert_eq!(it.disks(B), "UpToDate/UpToDate", "{version:?}");
        assert!(has_same_data(&it), "{version:?}");
    }
}

#[test]
fn the_exit_codes_0_and_3_are_no_refusal() {
    for version in VERSIONS {
        for code in [0, 3] {
            let it = pair_with_handler(version, code);
            miss_a_write_and_return(&it);
            assert_eq!(it.disks(B), "UpToDate/UpToDate", "{version:?} {code}");
            assert!(has_same_data(&it), "{version:?} {code}");
        }
    }
}

#[test]
fn a_refusal_leaves_an_invalidated_disk_inconsistent() {
    for version in VERSIONS {
        let it = pair_with_handler(version, 1);
        it.adm(B, "invalidate");
        it.settle();
        assert_eq!(it.connections(A), "StandAlone", "{version:?}");
        assert_eq!(it.disks(B), "Inconsistent/DUnknown", "{version:?}");
    }
}
