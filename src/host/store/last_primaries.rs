//! Reads the last Primaries for `disk`, which has checked that they are readable.

use crate::core::stored::last_primary::LastPrimaries;
use crate::host::store::declared::LAST_PRIMARIES;
use crate::system::System;

pub(crate) fn read(system: &dyn System) -> LastPrimaries {
    LAST_PRIMARIES.known_entries(system)
}
