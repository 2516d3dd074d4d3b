//! Faults of the program that the histories find and that are not mended yet. A history that shows
//! only these passes, and each run ends with their names and counts. `STRICT=1` lets them fail.

use crate::failure::Failure;
use crate::site::Site;

struct KnownFault {
    name: &'static str,
    is_it: fn(&Failure, &Site) -> bool,
}

const KNOWN: &[KnownFault] = &[];

pub fn name(failure: &Failure, site: &Site) -> Option<&'static str> {
    let known = KNOWN.iter().find(|known| (known.is_it)(failure, site));
    known.map(|known| known.name)
}
