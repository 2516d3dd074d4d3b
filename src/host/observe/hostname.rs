//! Finds the host name and the fully qualified name of this host, from files if possible.

use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::host::observe::inspect::InspectError;
use crate::msg;
use crate::system::{Look, Query};

/// `uname -n`: the name by which DRBD finds the `on` section of this host in drbd.conf.
pub(crate) fn host(system: &dyn Look) -> Result<HostName, InspectError> {
    read(system).map_err(|why| InspectError::Other(msg!("the name of this host: {}", why)))
}

fn read(system: &dyn Look) -> Result<HostName, Message> {
    let name = match system.read_text("/proc/sys/kernel/hostname") {
        Ok(name) => name,
        // With `--root` there may be no `/proc`.
        Err(_) => {
            system
                .query(&Query::new("hostname", [] as [&str; 0]))?
                .stdout
        }
    };
    Ok(name.trim().parse()?)
}

/// `hostname -f`, or the short name if the resolver knows no longer one.
pub(crate) fn fqdn(system: &dyn Look, host: &HostName) -> String {
    let in_hosts = name_in(&system.read_text_or_empty("/etc/hosts"), host);
    let ask_resolver = || {
        let output = system.query(&call_for_fqdn(system, host)?).ok()?;
        Some(output.stdout.trim().to_string())
    };
    let found = in_hosts.or_else(ask_resolver);
    let found = found.filter(|name| name.parse::<HostName>().is_ok());
    found.unwrap_or_else(|| host.to_string())
}

/// `None` if a name in `/etc/hosts` saves running it.
pub(super) fn call_for_fqdn(system: &dyn Look, host: &HostName) -> Option<Query> {
    let in_hosts = name_in(&system.read_text_or_empty("/etc/hosts"), host);
    in_hosts.is_none().then(|| Query::new("hostname", ["-f"]))
}

/// The canonical name of `host` in the text of `/etc/hosts`: the first name in the first line that
/// lists `host`. A line is `ADDRESS CANONICAL_NAME ALIASES...` (hosts(5)).
fn name_in(hosts: &str, host: &HostName) -> Option<String> {
    hosts.lines().find_map(|line| {
        let line = line.split('#').next()?;
        let names: Vec<&str> = line.split_whitespace().skip(1).collect();
        if !names.contains(&host.as_str()) {
            return None;
        }
        names.first().map(|name| name.to_string())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_name_of_its_line_is_the_full_one() {
        let hosts = "127.0.0.1 localhost\n# 127.0.1.1 old dom0-a\n127.0.1.1\tdom0-a.example.org dom0-a # us\n10.0.0.1 dom0-a\n";
        let name = |host: &str| name_in(hosts, &host.parse().unwrap());
        assert_eq!(name("dom0-a").as_deref(), Some("dom0-a.example.org"));
        assert_eq!(name("dom0-b"), None);
    }
}
