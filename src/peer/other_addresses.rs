//! Checks whether a host that may be dead still responds at another of its addresses.
//!
//! Requests take one route, often the cable that DRBD uses. When that fails, the host looks dead
//! although it runs its domUs. So ssh also probes every other address that is known of it. It never
//! logs in there: any response shows that the host is up.

use crate::core::report::names::{HostName, unique};
use crate::peer::ssh::{self, SshRoute};
use crate::system::{Background, Call, CallError, CallResult, ExitStatus, System};
use std::net::IpAddr;
use std::time::Duration;

/// The configs of root's own ssh.
pub(super) const ROOT_CONFIGS: [&str; 2] = ["/root/.ssh/config", "/etc/ssh/ssh_config"];

/// How long a name may take to resolve, because the name server may have died with the host. One
/// that takes longer is left to ssh.
const LOOKUP_TIME: Duration = Duration::from_secs(1);

/// The options of a probe, which is a connection without a login. They leave ssh without any known
/// host key, so it ends before it would log in.
const PROBE_OPTIONS: &str = "-F none -T -o BatchMode=yes -o ConnectionAttempts=1 \
    -o StrictHostKeyChecking=yes -o UserKnownHostsFile=/dev/null -o GlobalKnownHostsFile=/dev/null";

/// The probes of a host's other addresses. They run in the background while a request to the host
/// is under way. Dropping this value ends them.
#[derive(Default)]
pub(crate) struct OtherAddressProbes<'a> {
    running: Vec<(Endpoint, Box<dyn Background + 'a>)>,
}

/// A place where a host's sshd may listen.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Endpoint {
    /// An address, or a name that could not be resolved in time.
    target: String,
    port: u16,
}

impl<'a> OtherAddressProbes<'a> {
    /// Begins to probe the other addresses of a host. `in_drbd_conf` has the names and addresses
    /// of all hosts.
    pub(crate) fn start(
        system: &'a dyn System,
        host: &HostName,
        in_drbd_conf: &[(HostName, IpAddr)],
    ) -> OtherAddressProbes<'a> {
        let mut running = Vec::new();
        for endpoint in other_endpoints(system, host, in_drbd_conf) {
            let call = endpoint.probe_call(ssh::connect_timeout(system, host));
            running.push((endpoint, system.start_in_background(&call)));
        }
        OtherAddressProbes { running }
    }

    /// Waits for the first address whose probe does not show silence, and so counts as responding.
    /// `None`: all are silent.
    pub(crate) fn responding_address(mut self, system: &dyn System) -> Option<String> {
        while !self.running.is_empty() {
            system.sleep_uninterrupted(Duration::from_millis(10));
            for (endpoint, mut probe) in std::mem::take(&mut self.running) {
                match probe.try_result() {
                    None => self.running.push((endpoint, probe)),
                    Some(result) if endpoint.is_silent(&result) => {}
                    Some(_) => return Some(endpoint.target),
                }
            }
        }
        None
    }
}

impl Endpoint {
    fn probe_call(&self, connect_timeout: u32) -> Call {
        let port = self.port.to_string();
        let timeout = format!("ConnectTimeout={connect_timeout}");
        let mut words = Vec::from_iter(PROBE_OPTIONS.split(' '));
        words.extend(["-o", &timeout, "-p", &port, "--", &self.target]);
        // `ConnectTimeout` does not cover resolving a name, so a name gets that limit from here.
        // For an address, this limit only ends an ssh that hangs.
        let seconds = if is_address(&self.target) { 30 } else { 10 };
        Call::new("ssh", words).with_time_limit(Duration::from_secs(seconds))
    }

    /// Whether a probe has shown that nothing comes back from here. A result that is not understood
    /// does not count as silence, because the host may be up.
    ///
    /// For a silent address, ssh gives up by itself and says so. If our time limit has to end it,
    /// ssh has hung, and that shows nothing. For a name, it may just have waited for the resolver.
    fn is_silent(&self, result: &CallResult) -> bool {
        match result {
            Ok(output) => ssh::has_reached_nobody(&output.stderr),
            Err(CallError::TimedOut { .. }) => !is_address(&self.target),
            Err(_) => false,
        }
    }
}

/// Each known address of the host with each of its ports, except what a request tries anyway.
///
/// They come from the host's own name, from drbd.conf, and from its *routes*: the name and port
/// that an ssh config gives for it. The usual route is the one that requests take.
fn other_endpoints(
    system: &dyn System,
    host: &HostName,
    in_drbd_conf: &[(HostName, IpAddr)],
) -> Vec<Endpoint> {
    let usual = ssh::route(system, host).unwrap_or_default();
    let usual_name = usual.host.clone().unwrap_or_else(|| host.to_string());
    let routes = unproxied_routes(system, host, &usual);
    let ports = unique(routes.iter().map(SshRoute::port));

    let mut targets = Vec::new();
    let mut tried_by_request = None;
    for name in known_names(host, routes, in_drbd_conf) {
        let addresses = addresses_of(system, &name);
        // The request stands in for a probe only if its name has a single address. Of several
        // addresses, ssh reports only how the last one has failed.
        if name == usual_name
            && usual.is_direct()
            && let [only] = &addresses[..]
        {
            tried_by_request = Some((only.clone(), usual.port()));
        }
        targets.extend(addresses);
    }

    let mut endpoints = Vec::new();
    for target in unique(targets) {
        for &port in &ports {
            let is_tried = tried_by_request == Some((target.clone(), port));
            if !is_tried && !is_address_of_this_host(system, &target) {
                let target = target.clone();
                endpoints.push(Endpoint { target, port });
            }
        }
    }
    endpoints
}

/// The usual route, the one without any config, and those of root's own configs. A route through a
/// jump host is left out: behind that, an address may mean another machine than it does here.
fn unproxied_routes(system: &dyn System, host: &HostName, usual: &SshRoute) -> Vec<SshRoute> {
    let without_config = SshRoute::default();
    let mut routes = vec![usual.clone(), without_config];
    for config in ROOT_CONFIGS {
        routes.extend(ssh::route_in(system, config, host));
    }
    routes.retain(|route| !route.is_proxied);
    routes
}

/// The host's own name, and the names and addresses that its routes and drbd.conf have for it.
fn known_names(
    host: &HostName,
    routes: Vec<SshRoute>,
    in_drbd_conf: &[(HostName, IpAddr)],
) -> Vec<String> {
    let mut names = vec![host.to_string()];
    names.extend(routes.into_iter().filter_map(|route| route.host));
    for (name, address) in in_drbd_conf {
        if name == host {
            names.extend([name.to_string(), address.to_string()]);
        }
    }
    unique(names)
}

/// The addresses of a name, or the name itself if the resolver does not tell.
fn addresses_of(system: &dyn System, name: &str) -> Vec<String> {
    const NO_SUCH_NAME: ExitStatus = ExitStatus::Exit(2);
    if is_address(name) {
        return vec![name.to_string()];
    }
    match system.run(&Call::new("getent", ["ahosts", name]).with_time_limit(LOOKUP_TIME)) {
        Ok(output) if output.is_success() || output.status == NO_SUCH_NAME => {
            let lines = output.stdout.lines();
            let addresses = lines.filter_map(|line| line.split_whitespace().next());
            unique(addresses.map(String::from))
        }
        _ => vec![name.to_string()],
    }
}

/// Whether this host would respond itself, as at the end of a tunnel or at an address that it has
/// taken over.
fn is_address_of_this_host(system: &dyn System, target: &str) -> bool {
    let call = Call::new("ip", ["-o", "route", "get", target]);
    is_address(target)
        && system
            .run(&call)
            .is_ok_and(|route| route.stdout.starts_with("local "))
}

fn is_address(target: &str) -> bool {
    target.parse::<IpAddr>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::fake::FakeSystem;

    const LOOKUP: &str = "getent ahosts alpha";

    fn endpoint(target: &str) -> Endpoint {
        Endpoint {
            target: target.to_string(),
            port: 22,
        }
    }

    fn of_alpha(system: &FakeSystem, in_drbd_conf: &[(HostName, IpAddr)]) -> Vec<Endpoint> {
        other_endpoints(system, &"alpha".parse().unwrap(), in_drbd_conf)
    }

    fn with_config(system: FakeSystem, path: &str, shown: &str) -> FakeSystem {
        let call = format!("ssh -F {path} -G -- alpha");
        system.file(path, "").answers(&call, 0, shown, "")
    }

    #[test]
    fn a_host_with_one_address_is_not_called_twice() {
        let system =
            FakeSystem::new().answers(LOOKUP, 0, "192.0.2.1 STREAM a\n192.0.2.1 RAW\n", "");
        let in_drbd_conf = [("alpha", "192.0.2.1"), ("gamma", "192.0.2.3")]
            .map(|(host, address)| (host.parse().unwrap(), address.parse().unwrap()));
        assert_eq!(of_alpha(&system, &in_drbd_conf), []);
    }

    #[test]
    fn an_address_behind_a_jump_host_is_left_alone() {
        let system = FakeSystem::new().answers(LOOKUP, 2, "", "");
        let system = with_config(
            system,
            ROOT_CONFIGS[0],
            "hostname 192.0.2.9\nproxyjump gate\n",
        );
        assert_eq!(of_alpha(&system, &[]), []);
    }

    #[test]
    fn a_name_server_that_hangs_is_no_sign_of_life() {
        let knock = endpoint("alpha").probe_call(10).to_string();
        let system = FakeSystem::new().hangs(LOOKUP).hangs(&knock);
        let system = with_config(system, ssh::SSH_CONFIG, "hostname 192.0.2.1\nport 22\n");
        let knocks = OtherAddressProbes::start(&system, &"alpha".parse().unwrap(), &[]);
        assert!(
            system.command_lines().contains(&knock),
            "before anybody waits for it"
        );
        assert_eq!(knocks.responding_address(&system), None);
    }

    #[test]
    fn only_a_connection_that_reaches_nobody_is_silence() {
        for text in [
            "ssh: connect to host h port 22: Connection timed out\r\n",
            "ssh: connect to host h port 22: Cannot assign requested address\r\n",
            "ssh: Could not resolve hostname h: Name or service not known\r\n",
        ] {
            assert!(ssh::has_reached_nobody(text), "{text}");
        }
        for text in [
            "ssh: connect to host h port 22: Connection refused\r\n",
            "Connection timed out during banner exchange\r\n",
            "Host key verification failed.\r\n",
            "",
        ] {
            assert!(!ssh::has_reached_nobody(text), "{text}");
        }
    }
}
