//! Names that can be passed to programs: domUs, hosts, DRBD resources.
//!
//! `xl migrate` puts the host, and `xl` the domU, into shell commands and file names without quotes
//! (`xl_migrate.c`, `create_migration_child`), and `ssh` takes a leading `-` for an option. So a
//! name is checked once, when it is read, and has a type of its own from then on.
//!
//! The helpers for lists of names, such as [`join`] and [`unique`], are here too.

pub(crate) mod host_name;
mod host_resolver;

pub use host_name::HostName;
pub(crate) use host_resolver::{HostResolver, ResolverInForce};

use crate::core::report::message::Message;
use crate::msg;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;
use thiserror::Error;

/// Why a text is no valid name.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{}", self.message().english())]
pub struct BadName {
    /// The kind of name: `domU name`, `host name` or `DRBD resource name`.
    pub what: Message,
    /// The text, shortened to fit a line.
    pub word: String,
    /// What is wrong with it, and what is expected.
    pub why: Message,
}

impl BadName {
    fn new(what: Message, word: &str, why: Message) -> BadName {
        let word = word.chars().take(80).collect();
        BadName { what, word, why }
    }

    pub(crate) fn message(&self) -> Message {
        let word = format!("{:?}", self.word);
        msg!("{} is not a {}: {}", word, self.what, self.why)
    }
}

macro_rules! name_type {
    ($(#[$attribute:meta])* $name:ident, $what:expr, $check:path) => {
        $(#[$attribute])*
        #[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name(String);

        impl $name {
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl FromStr for $name {
            type Err = BadName;
            fn from_str(word: &str) -> Result<Self, BadName> {
                match $check(word) {
                    Ok(()) => Ok(Self(word.to_string())),
                    Err(why) => Err(BadName::new($what, word, why)),
                }
            }
        }

        impl TryFrom<String> for $name {
            type Error = BadName;
            fn try_from(word: String) -> Result<Self, BadName> {
                word.parse()
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> String {
                name.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(&self.0)
            }
        }

        impl PartialEq<str> for $name {
            fn eq(&self, other: &str) -> bool {
                self.0 == other
            }
        }
    };
}

name_type!(
    /// A domU's name: what both `xm` (`XendDomainInfo.py`, `_checkName`) and a shell accept as a
    /// name, and what `xl` does not take for a domain id.
    DomuName,
    msg!("domU name"),
    check_domu
);
name_type!(
    /// The name of a DRBD resource, without a volume.
    ResourceName,
    msg!("DRBD resource name"),
    check_resource
);

impl DomuName {
    /// The name of the domain that `xl migrate-receive` builds on the target.
    pub fn incoming_name(&self) -> String {
        format!("{self}--incoming")
    }

    /// The name of the suspended domain on the source when the target has received everything (`xl
    /// migrate`).
    pub(crate) fn migrated_away_name(&self) -> String {
        format!("{self}--migratedaway")
    }

    /// The name of the source's domain during `xm migrate` (`XendCheckpoint.py`).
    pub fn xm_migrating_name(&self) -> String {
        format!("migrating-{self}")
    }
}

/// Joins names with a separator: `r0, r1`.
pub fn join<T: fmt::Display>(names: impl IntoIterator<Item = T>, between: &str) -> String {
    let names: Vec<String> = names.into_iter().map(|name| name.to_string()).collect();
    names.join(between)
}

/// Each name once, in the order in which they first appear.
pub fn unique<T: PartialEq>(names: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut found = Vec::new();
    add_missing(&mut found, names);
    found
}

/// The item of a list that has exactly one.
pub(crate) fn sole<T>(items: &[T]) -> Option<&T> {
    items.first().filter(|_| items.len() == 1)
}

/// Appends each item that the list does not have yet.
pub(crate) fn add_missing<T: PartialEq>(known: &mut Vec<T>, more: impl IntoIterator<Item = T>) {
    for item in more {
        if !known.contains(&item) {
            known.push(item);
        }
    }
}

/// Whether the word has only ASCII letters, digits and the characters of `others`.
pub(crate) fn is_made_of(word: &str, others: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || others.contains(c);
    word.chars().all(is_allowed)
}

fn has_valid_first_character(word: &str) -> bool {
    word.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_')
}

fn check_domu(word: &str) -> Result<(), Message> {
    let is_number = || word.bytes().all(|b| b.is_ascii_digit());
    let is_migration_name = word.ends_with("--incoming")
        || word.ends_with("--migratedaway")
        || word.starts_with("migrating-");
    match word {
        "" => Err(msg!("it is empty")),
        "Domain-0" => Err(msg!("Domain-0 is this host itself")),
        _ if word.len() > 100 => Err(msg!("it is longer than 100 characters")),
        _ if word.eq_ignore_ascii_case("all") => Err(msg!("to mean every domU, write ALL")),
        _ if !has_valid_first_character(word) => {
            Err(msg!("it must begin with a letter, a digit or _"))
        }
        _ if !is_made_of(word, "_-.:+") => Err(msg!("use letters, digits, _ - . : +")),
        _ if is_number() => Err(msg!("xl takes a name of digits only for a domain id")),
        _ if is_migration_name => Err(msg!(
            "the toolstack gives such a name to the domains of a migration"
        )),
        _ => Ok(()),
    }
}

fn check_resource(word: &str) -> Result<(), Message> {
    match word {
        "" => Err(msg!("it is empty")),
        "all" => Err(msg!("drbdadm takes it for every resource")),
        _ if word.len() > 127 => Err(msg!("it is longer than 127 characters")),
        _ if !has_valid_first_character(word) => {
            Err(msg!("it must begin with a letter, a digit or _"))
        }
        _ if !is_made_of(word, "_-.+") => Err(msg!("only letters, digits and _ - . + are allowed")),
        _ if word.starts_with("minor-") => Err(msg!("drbdadm takes it for a minor number")),
        _ => Ok(()),
    }
}

#[cfg(test)]
pub(crate) fn host(name: &str) -> HostName {
    name.parse().unwrap()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_that_reach_a_shell_are_plain_words() {
        for good in ["web", "db-1", "my.domu", "a+b", "_x", "1a", "vm:2"] {
            assert!(good.parse::<DomuName>().is_ok(), "{good}");
        }
        for bad in [
            "",
            "-x",
            "--live",
            "a b",
            "a;b",
            "$(id)",
            "a/b",
            "a'b",
            "a\nb",
            "1000",
            "ALL",
            "all",
            "Domain-0",
            "web--incoming",
            "web--migratedaway",
            "migrating-web",
            "é",
            "a\0b",
            ".hidden",
        ] {
            assert!(bad.parse::<DomuName>().is_err(), "{bad:?}");
        }
        assert!("x".repeat(101).parse::<DomuName>().is_err());
    }

    #[test]
    fn hosts_are_names_or_addresses() {
        for good in [
            "dom0-alpha",
            "cloud1.local.eez.fr",
            "192.168.1.23",
            "::1",
            "fe80::1",
        ] {
            assert!(good.parse::<HostName>().is_ok(), "{good}");
        }
        for bad in [
            "",
            "-oProxyCommand=id",
            "a b",
            "a;b",
            "a..b",
            "host-",
            "root@host",
            "ssh://h",
            "h:22",
            "$HOST",
        ] {
            assert!(bad.parse::<HostName>().is_err(), "{bad:?}");
        }
    }

    #[test]
    fn a_resource_is_never_taken_for_something_else() {
        for bad in ["all", "minor-1", "-d", "r0/1", "a b", ""] {
            assert!(bad.parse::<ResourceName>().is_err(), "{bad:?}");
        }
        assert!("r0".parse::<ResourceName>().is_ok());
    }
}
