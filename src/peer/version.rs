//! Decides which hosts have a version of xen-drbd that this one can work with.
//!
//! Each release works with the one before it. Older ones speak protocol 1 too, but the keys that they
//! lack would read as "nothing is wrong".
//!
//! So a host of an unsupported version counts as alive, and its records as unknown. Its answers
//! to `ping` and `hear` still count: every protocol keeps those two, so that any host can be a witness.

use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::core::view::PROTOCOL;
use crate::msg;
use serde_json::Value;

/// The major and the minor number.
const OLDEST_SUPPORTED: (u32, u32) = (0, 10);

/// How it shows that a peer's version is unsupported.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Unsupported {
    Release(String),
    Protocol(u32),
    /// The peer does not know the request.
    Request,
}

impl Unsupported {
    /// The reason, which names the older of the two hosts.
    pub(super) fn describe(&self, us: &HostName, peer: &HostName) -> Message {
        let (sign, older) = match self {
            Unsupported::Release(version) => (Message::plain(version), peer),
            Unsupported::Protocol(number) if *number > PROTOCOL => {
                (msg!("protocol {}", number), us)
            }
            Unsupported::Protocol(number) => (msg!("protocol {}", number), peer),
            Unsupported::Request => (msg!("it does not know this request"), peer),
        };
        msg!(
            "unsupported version of xen-drbd ({}); upgrade {}",
            sign,
            older
        )
    }
}

/// Whether a version such as `0.10.0` is supported. One that cannot be read is not.
pub(crate) fn is_supported(version: &str) -> bool {
    let mut numbers = version.split('.').map(str::parse);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor) >= OLDEST_SUPPORTED,
        _ => false,
    }
}

pub(super) fn check_release(version: &str) -> Result<(), Unsupported> {
    if is_supported(version) {
        Ok(())
    } else {
        Err(Unsupported::Release(version.to_string()))
    }
}

/// Checks an answer while it is plain JSON, because that of another version may not fit our types.
pub(super) fn check_answer(protocol: u32, answer: &mut Value) -> Result<(), Unsupported> {
    if answer.get("pong").is_some() || answer.get("heard").is_some() {
        return Ok(());
    }
    if protocol != PROTOCOL {
        return Err(Unsupported::Protocol(protocol));
    }
    for place in ["/look/version", "/looks/0/version", "/survey/version"] {
        if let Some(version) = answer.pointer(place).and_then(Value::as_str) {
            check_release(version)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn versions_are_compared_as_numbers() {
        for version in ["0.10.0", "0.10.1", "1.0.0", env!("CARGO_PKG_VERSION")] {
            assert!(is_supported(version), "{version}");
        }
        for version in ["0.1.0", "0.9.99", "", "9", "new"] {
            assert!(!is_supported(version), "{version}");
        }
    }

    #[test]
    fn no_record_of_an_old_release_is_taken() {
        let old = json!({"version": "0.9.0"});
        for mut answer in [
            json!({"look": old}),
            json!({"looks": [old]}),
            json!({"survey": old}),
        ] {
            let expected = Err(Unsupported::Release("0.9.0".to_string()));
            assert_eq!(check_answer(PROTOCOL, &mut answer), expected);
        }
    }

    #[test]
    fn a_witness_of_any_version_counts() {
        for protocol in [PROTOCOL, PROTOCOL + 1] {
            for mut answer in [json!({"pong": {"version": "0.1.0"}}), json!({"heard": []})] {
                assert_eq!(check_answer(protocol, &mut answer), Ok(()));
            }
        }
    }
}
