//! The texts with which a request is refused, and how an error is cleaned before it is shown.

use crate::core::view::PROTOCOL;
use thiserror::Error;

/// The beginning of a refusal on standard error, which `xl migrate` and ssh pass on. The peer
/// looks for it.
pub(crate) const REFUSAL_PREFIX: &str = "xen-migrate migrate2: refused: ";

/// The reason that the receiving side gives when it was told to end, as by a cancelled `reverse`.
pub(crate) const STOPPED_AS_ASKED: &str = "stopped as asked";

/// The beginning of the refusal of an unknown request. The peer then knows that this host is older.
const NOT_UNDERSTOOD: &str = "not a request that xen-migrate understands";

/// Whether a refusal says that the other host does not know the request.
pub(crate) fn is_not_understood(refusal: &str) -> bool {
    // The quote tells it from a request that is too long.
    refusal.starts_with(&format!("{NOT_UNDERSTOOD}: \""))
}

/// Why a request is refused before anything is checked.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BadRequest {
    /// An interactive login with the migration key.
    #[error(
        "there is no request: this key runs `xen-migrate migrate2` only, which answers xen-migrate on another Dom0"
    )]
    Missing,
    #[error(
        "the request speaks {0}, this xen-migrate speaks xen-migrate/{PROTOCOL}: install the same version on both Dom0s"
    )]
    Version(String),
    #[error("{NOT_UNDERSTOOD}: it is too long, the limit is {0} bytes")]
    TooLong(usize),
    #[error("{NOT_UNDERSTOOD}: {0}")]
    Unknown(String),
}

/// A message of ssh without the place in its source code. Our option `LogVerbose` makes ssh say why
/// a login has failed, and it then begins the line with that place.
pub(crate) fn without_source_location(line: &str) -> &str {
    let place = line.strip_prefix("packet.c:");
    place
        .and_then(|rest| rest.split_once("): "))
        .map_or(line, |(_, text)| text)
}
