//! Tells whether the installed `block-drbd` is that of xen-drbd or another one, such as that of
//! drbd-utils. They do not accept the same disks.

use crate::host::observe::inventory::BLOCK_DRBD;
use crate::system::Look;
use std::path::Path;

/// The line by which our `block-drbd` is recognised. `symlinks.sh` writes it into the script. This
/// constant also puts it into our executable, so a link to the executable is recognised too.
const MARK: &[u8] = b"# block-drbd of xen-drbd.";

/// Whether the script is xen-drbd's `block-drbd`. `None` if there is no such file.
pub(crate) fn is_from_xen_drbd(system: &dyn Look) -> Option<bool> {
    let script = system.read(Path::new(BLOCK_DRBD)).ok()?;
    Some(script.windows(MARK.len()).any(|part| part == MARK))
}
