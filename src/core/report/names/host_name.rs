//! The name of a host.

use super::host_resolver::ResolvedHost;
use super::{BadName, HostResolver, is_made_of};
use crate::core::report::message::Message;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::cmp::Ordering;
use std::fmt;
use std::hash::{Hash, Hasher};
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;

/// A host's name or address, as `ssh` and `xl migrate` accept it.
///
/// One host has several spellings: the table may have `alpha.example.org` where drbd.conf has
/// `alpha`. So each name is resolved when it is read, from whatever source, and only the result is
/// compared. [`HostResolver`] has the rules.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct HostName {
    resolved: Arc<ResolvedHost>,
    spelling: Spelling,
}

/// A name as it was written. That is what is printed, stored and given to programs: ssh may know a
/// host only under its full name, and `drbdadm` only under that of drbd.conf. It says nothing about
/// which host is meant, so all spellings are equal.
#[derive(Clone)]
struct Spelling(Arc<str>);

impl PartialEq for Spelling {
    fn eq(&self, _other: &Spelling) -> bool {
        true
    }
}

impl Eq for Spelling {}

impl Ord for Spelling {
    fn cmp(&self, _other: &Spelling) -> Ordering {
        Ordering::Equal
    }
}

impl PartialOrd for Spelling {
    fn partial_cmp(&self, other: &Spelling) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for Spelling {
    fn hash<H: Hasher>(&self, _state: &mut H) {}
}

impl HostName {
    /// The name as it was written.
    pub fn as_str(&self) -> &str {
        &self.spelling.0
    }

    pub(crate) fn is_address(&self) -> bool {
        is_address(self.as_str())
    }

    /// The first label and the domain, as they were written.
    pub(crate) fn label_and_domain(&self) -> (&str, Option<&str>) {
        label_and_domain(self.as_str())
    }
}

fn is_address(word: &str) -> bool {
    word.parse::<IpAddr>().is_ok()
}

/// The first label and the domain of a full name. A short name or an address has no domain.
pub(super) fn label_and_domain(word: &str) -> (&str, Option<&str>) {
    match word.split_once('.') {
        Some((label, domain)) if !is_address(word) => (label, Some(domain)),
        _ => (word, None),
    }
}

impl FromStr for HostName {
    type Err = BadName;

    fn from_str(word: &str) -> Result<HostName, BadName> {
        check_host(word).map_err(|why| BadName::new(msg!("host name"), word, why))?;
        Ok(HostName {
            resolved: HostResolver::in_force().resolve(word).into(),
            spelling: Spelling(word.into()),
        })
    }
}

impl TryFrom<String> for HostName {
    type Error = BadName;

    fn try_from(word: String) -> Result<HostName, BadName> {
        word.parse()
    }
}

impl From<HostName> for String {
    fn from(name: HostName) -> String {
        name.as_str().to_string()
    }
}

impl fmt::Display for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for HostName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("HostName").field(&self.as_str()).finish()
    }
}

/// Compares the spelling.
impl PartialEq<str> for HostName {
    fn eq(&self, other: &str) -> bool {
        self.as_str() == other
    }
}

fn check_host(word: &str) -> Result<(), Message> {
    // A label is a part between dots. It may also have `_`, which the message does not advertise.
    let is_label = |label: &str| {
        !label.is_empty()
            && !label.starts_with('-')
            && !label.ends_with('-')
            && is_made_of(label, "-_")
    };
    match word {
        "" => Err(msg!("it is empty")),
        _ if word.len() > 253 => Err(msg!("it is longer than 253 characters")),
        _ if word.parse::<std::net::Ipv6Addr>().is_ok() => Ok(()),
        _ if word.eq_ignore_ascii_case("all") => Err(msg!("ALL is a reserved word")),
        _ if word.split('.').all(is_label) => Ok(()),
        _ => Err(msg!(
            "only letters, digits, - and dots between them are allowed, or an address"
        )),
    }
}
