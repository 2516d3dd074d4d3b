//! The record of old data travels from host to host, so what a host knows depends on the order of
//! events. These walks try every order, on simulated hosts and before the judge of the scenarios.

use sim::script::play;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    Timer(&'static str),
    /// Between dom0-alpha and dom0-beta, like the next.
    SshReturns,
    /// The standbys then catch up.
    DrbdReturns,
    NewDiskAtHome,
    Stop,
}

const HOME_TIMER: Event = Event::Timer("dom0-alpha");

/// Every order of `length` different events.
fn orders(events: &[Event], length: usize) -> Vec<Vec<Event>> {
    if length == 0 {
        return vec![Vec::new()];
    }
    let mut all = Vec::new();
    for beginning in orders(events, length - 1) {
        for event in events {
            if !beginning.contains(event) {
                all.push([beginning.as_slice(), &[*event]].concat());
            }
        }
    }
    all
}

/// A network is cut until its event has come.
fn script_of(order: &[Event], events: &[Event]) -> String {
    let mut script = String::new();
    for (position, event) in order.iter().enumerate() {
        let is_awaited = |it: Event| events.contains(&it) && !order[..=position].contains(&it);
        match event {
            Event::Timer(host) => script += &format!("{host}$ xen-migrate check --sync-only\n"),
            Event::SshReturns | Event::DrbdReturns => {
                // `mend` restores both networks.
                script += "mend dom0-alpha dom0-beta\n";
                if is_awaited(Event::SshReturns) {
                    script += "cut ssh dom0-alpha dom0-beta\n";
                }
                if is_awaited(Event::DrbdReturns) {
                    script += "cut drbd dom0-alpha dom0-beta\n";
                }
            }
            Event::NewDiskAtHome => {
                script += "replace disk dom0-alpha web
                           dom0-alpha$ drbdadm create-md web
                           dom0-alpha$ drbdadm attach web\n";
            }
            Event::Stop => script += "dom0-beta$ xen-migrate stop web\nexpect exit 0\n",
        }
        script += "wait 10m\n";
    }
    script
}

fn holds(fleet: &str, script: [&str; 3]) {
    let played = play(fleet, &script.join("\n")).unwrap();
    assert!(
        played.broken.is_empty(),
        "{}\n\n{}",
        played.broken.join("\n"),
        played.printed
    );
}

/// The home goes on without both standbys, and dies after any of the events. It never reaches
/// dom0-gamma again, where the failover is typed.
#[test]
fn a_failover_needs_consent_from_the_first_news_until_the_standbys_have_caught_up() {
    let fleet = "three xl script
                 auto dom0-alpha web
                 storage
                 drbd-network
                 guarded web";
    let before = "dom0-alpha$ xen-migrate setup ALL --install
                  dom0-alpha$ xen-migrate check --sync-only
                  cut dom0-alpha dom0-beta
                  cut dom0-alpha dom0-gamma
                  wait 60s";
    let events = [
        HOME_TIMER,
        Event::Timer("dom0-beta"),
        Event::Timer("dom0-gamma"),
        Event::SshReturns,
        Event::DrbdReturns,
    ];
    for length in 0..=events.len() {
        for order in orders(&events, length) {
            let mut since_ssh = order.iter().skip_while(|it| **it != Event::SshReturns);
            let expected = if order.contains(&Event::DrbdReturns) {
                "expect exit 0"
            } else if since_ssh.any(|it| *it == HOME_TIMER) {
                "expect says their data is old\nexpect runs web nowhere"
            } else {
                // Nobody who lives may know, which is a stated limit.
                continue;
            };
            let after = format!(
                "power off dom0-alpha
                 wait 60s
                 dom0-gamma$ xen-migrate failover dom0-alpha --reason burnt --yes
                 {expected}"
            );
            holds(fleet, [before, &script_of(&order, &events), &after]);
        }
    }
}

/// The home has lost the only newer disk, and did not hear of the failover onto the old one.
#[test]
fn no_order_of_events_makes_accepted_data_old_again() {
    let before = "dom0-alpha$ xen-migrate check --sync-only
                  power off dom0-beta
                  wait 60m
                  dom0-alpha$ xen-migrate check --sync-only
                  guest web ends -
                  pass 10s
                  fail disk dom0-alpha web
                  boot dom0-beta
                  wait 60s
                  dom0-alpha$ xen-migrate check --sync-only
                  cut ssh dom0-alpha dom0-beta
                  dom0-beta$ xen-migrate failover web --reason seen --yes --accept-old-data
                  expect says has the old data of
                  expect finding StaleData
                  expect finding SplitBrain";
    let fleet = "pair 8.4 xl script
                 auto dom0-alpha web
                 guarded web";
    let events = [
        HOME_TIMER,
        Event::Timer("dom0-beta"),
        Event::SshReturns,
        Event::NewDiskAtHome,
        Event::Stop,
    ];
    let after = "dom0-alpha$ xen-migrate start web
                 expect runs web on dom0-alpha";
    for order in orders(&events, events.len()) {
        holds(fleet, [before, &script_of(&order, &events), after]);
    }
}
