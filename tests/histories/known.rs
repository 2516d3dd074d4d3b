//! Faults of the program that the histories find and that are not mended yet. A history that shows
//! only these passes, and each run ends with their names and counts. `STRICT=1` lets them fail.

use crate::failure::{Failure, Rule};
use crate::site::{Keys, Site};

struct KnownFault {
    name: &'static str,
    is_it: fn(&Failure, &Site) -> bool,
}

const KNOWN: &[KnownFault] = &[
    KnownFault {
        name: "with xm, a migration from a host without a key stays interrupted, and recover does not end it",
        is_it: |failure, site| {
            site.toolstack == "xm"
                && site.keys == Keys::OneWay
                && failure.rule == Rule::Advice
                && failure.what.contains("interrupted migration from")
        },
    },
    KnownFault {
        name: "with xm, a migration from a host without a key just after a cut causes a split brain",
        is_it: |failure, site| {
            site.toolstack == "xm"
                && site.keys == Keys::OneWay
                && failure.what.starts_with("SplitBrain")
        },
    },
];

pub fn name(failure: &Failure, site: &Site) -> Option<&'static str> {
    let known = KNOWN.iter().find(|known| (known.is_it)(failure, site));
    known.map(|known| known.name)
}
