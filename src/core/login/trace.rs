//! Reads the output of `ssh -v`, to find out why a login was denied. The texts are those of
//! OpenSSH's `sshconnect.c` and `sshconnect2.c`.

use std::net::IpAddr;

/// How sshd has answered the offer of the key.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum KeyVerdict {
    /// sshd has no line for the key and this address, or was not reached.
    #[default]
    Unknown,
    /// sshd has a line for the key, and still denies it. It checks `PermitRootLogin` only
    /// afterwards.
    KnownButDenied,
    /// sshd wants a second key, a password or a code as well.
    PartialSuccess,
    Accepted,
}

impl KeyVerdict {
    pub(crate) fn from_trace(trace: &str) -> KeyVerdict {
        let has = |words: &str| trace.contains(words);
        // sshd accepts the public key first, and then ssh signs with the private one. If ssh cannot
        // sign, the login fails although sshd has not denied it.
        let cannot_sign = has("signing failed") || has("do not match") || has("Load key ");
        if has("with partial success") {
            KeyVerdict::PartialSuccess
        } else if has("Authenticated to ") {
            KeyVerdict::Accepted
        } else if has("Server accepts key") && !cannot_sign {
            KeyVerdict::KnownButDenied
        } else {
            KeyVerdict::Unknown
        }
    }
}

/// The last address that ssh has tried, which is the one that has answered.
pub(crate) fn connected_address(trace: &str) -> Option<IpAddr> {
    // The line is `debug1: Connecting to NAME [ADDRESS] port 22.`
    let (_, attempt) = trace.rsplit_once("debug1: Connecting to ")?;
    let (_, rest) = attempt.split_once('[')?;
    let (address, _) = rest.split_once(']')?;
    address.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_whose_halves_differ_is_not_the_fault_of_sshd() {
        let known = "debug1: Server accepts key: k ED25519 SHA256:x explicit\n";
        assert_eq!(KeyVerdict::from_trace(known), KeyVerdict::KnownButDenied);
        let unsigned =
            format!("{known}identity_sign: private key k contents do not match public\n");
        assert_eq!(KeyVerdict::from_trace(&unsigned), KeyVerdict::Unknown);
    }
}
