//! The power switches of the hosts: a BMC, or the outlet of a PDU. The distribution's fence agents
//! speak to them, and this program only to the agents.
//!
//! A host has one or more *ways* to lose its power. A way is a set of switches that must all be
//! off, such as the outlets of two power supplies. One way is enough, unless another shows that the
//! host still has power.
//!
//! [`table`] reads them from power-tab.txt, and [`agent`] is the talk with an agent.

pub(crate) mod agent;
pub(crate) mod table;

use crate::core::report::message::Message;
use crate::core::report::names::{HostName, join, unique};
use crate::msg;
use std::{fmt, ptr};

pub(crate) const POWER_TAB: &str = "/etc/xen/power-tab.txt";

// The only ones of Pacemaker's own options that mean something here.
const HOST_MAP: &str = "pcmk_host_map";
const HOST_LIST: &str = "pcmk_host_list";

/// The agents for management controllers, by the beginning of their names.
const BMC_AGENTS: [&str; 10] = [
    "fence_alom",
    "fence_amt",
    "fence_drac",
    "fence_idrac",
    "fence_ilo",
    "fence_imm",
    "fence_ipmilan",
    "fence_redfish",
    "fence_rsa",
    "fence_rsb",
];

#[derive(Debug, Default)]
pub(crate) struct PowerTable {
    /// In the order of the file, in which they are tried.
    pub ways: Vec<FencingLevel>,
}

/// Switches that take a host's power when all of them are off.
#[derive(Debug)]
pub(crate) struct FencingLevel {
    pub host: HostName,
    pub switches: Vec<Switch>,
}

/// One line of the table.
#[derive(Debug)]
pub(crate) struct Switch {
    pub line: u32,
    /// The name of the program, such as `fence_ipmilan`.
    pub agent: String,
    pub options: Vec<AgentOption>,
}

/// One `key=value` of a line. Both can be secret: a password with a space looks like two options.
pub(crate) struct AgentOption {
    pub column: u32,
    /// With `_` for `-`. The agents accept both.
    pub key: String,
    pub value: String,
}

/// What tells one BMC or PDU from another.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Device([Option<String>; 5]);

/// What a switch has answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Power {
    On,
    Off,
    /// Why there is no answer.
    Unknown(Message),
}

/// A way, and the answer of each of its switches.
#[derive(Clone)]
pub(crate) struct LevelReading<'a> {
    pub way: &'a FencingLevel,
    pub answers: Vec<Power>,
}

impl PowerTable {
    pub(crate) fn ways_of(&self, host: &HostName) -> Vec<&FencingLevel> {
        let ways = self.ways.iter();
        ways.filter(|way| way.host == *host).collect()
    }

    /// Whether all its ways would be silent after a power failure.
    pub(crate) fn has_only_bmc(&self, host: &HostName) -> bool {
        let ways = self.ways_of(host);
        !ways.is_empty() && ways.iter().all(|way| way.needs_power_of_host())
    }

    pub(crate) fn hosts(&self) -> Vec<HostName> {
        unique(self.ways.iter().map(|way| way.host.clone()))
    }
}

impl FencingLevel {
    /// Whether the way ends with the host's power supply, as a BMC does.
    pub(crate) fn needs_power_of_host(&self) -> bool {
        self.switches.iter().any(Switch::is_bmc)
    }
}

/// Whether the ways have different outlets, each of which is said to be enough.
pub(crate) fn has_separate_outlets(ways: &[&FencingLevel]) -> bool {
    let outlets = ways.iter().filter(|way| !way.needs_power_of_host());
    let single = outlets.filter(|way| way.switches.len() == 1);
    unique(single.map(|way| (way.switches[0].device(), way.switches[0].plug()))).len() > 1
}

impl Switch {
    /// The value of an option that has several names.
    fn option(&self, names: &[&str]) -> Option<&str> {
        let mut options = self.options.iter();
        let option = options.find(|option| names.contains(&option.key.as_str()))?;
        Some(&option.value)
    }

    fn address(&self) -> Option<&str> {
        self.option(&["ip", "ipaddr"])
    }

    fn plug(&self) -> Option<&str> {
        self.option(&["plug", "port"])
    }

    fn is_bmc(&self) -> bool {
        BMC_AGENTS.iter().any(|bmc| self.agent.starts_with(bmc))
    }

    fn device(&self) -> Device {
        let parts = [
            self.address().or(Some(&self.agent)),
            self.option(&["ipport"]),
            self.option(&["systems_uri"]),
            self.option(&["target"]),
            // Its place in a chain of PDUs that have one address.
            self.option(&["switch"]).or(Some("1")),
        ];
        Device(parts.map(|part| part.map(String::from)))
    }

    /// Pacemaker takes a host's outlet from a map such as `alpha:1;beta:2,3`. No agent reads that.
    fn plug_in_host_map(&self, host: &HostName) -> Option<&str> {
        let entries = self.option(&[HOST_MAP])?.split([';', ' ']);
        let (_, plug) = entries
            .filter_map(|entry| entry.split_once([':', '=']))
            .find(|(name, _)| is_name_of(host, name))?;
        Some(plug)
    }

    /// What the line itself shows to be wrong, whatever the switch answers.
    pub(crate) fn fault_of_line(&self, host: &HostName) -> Option<Message> {
        if let Some(list) = self.option(&[HOST_LIST])
            && !list.split([',', ';', ' ']).any(|it| is_name_of(host, it))
        {
            return Some(msg!("its {} does not name {}", HOST_LIST, host));
        }
        let mapped = self.plug_in_host_map(host);
        if self.option(&[HOST_MAP]).is_some() && mapped.is_none() {
            return Some(msg!(
                "its {} does not name {}; put ; between the hosts",
                HOST_MAP,
                host
            ));
        }
        if mapped.is_some() && mapped != self.plug() && !self.is_bmc() {
            return Some(msg!(
                "its plug is not the one that its {} has for {}",
                HOST_MAP,
                host
            ));
        }
        self.why_read_only()
    }

    /// Why it would refuse an order, although it tells its state.
    pub(crate) fn why_read_only(&self) -> Option<Message> {
        let level = self.option(&["privlvl"])?.to_ascii_lowercase();
        matches!(level.as_str(), "user" | "callback").then(|| {
            msg!(
                "privlvl={} may not switch the power; use privlvl=operator",
                level
            )
        })
    }
}

fn is_name_of(host: &HostName, word: &str) -> bool {
    word.parse().as_ref() == Ok(host)
}

impl AgentOption {
    /// Whether Pacemaker would keep it to itself, and not give it to the agent.
    pub(crate) fn is_for_pacemaker(&self) -> bool {
        self.key.starts_with("pcmk_")
    }

    /// Whether it only says whose switch this is, which the table does too.
    pub(crate) fn is_about_hosts(&self) -> bool {
        [HOST_MAP, HOST_LIST, "pcmk_host_check"].contains(&self.key.as_str())
    }
}

impl LevelReading<'_> {
    /// For a host that answers: why this cannot be its way. `None` if it can.
    pub(crate) fn fault_if_host_is_up(&self) -> Option<Message> {
        let text = msg!(
            "it answers, but {} is off: that is not its switch",
            self.way.to_string()
        );
        self.is_off().then_some(text)
    }

    pub(crate) fn switches(&self) -> impl Iterator<Item = (&Switch, &Power)> {
        self.way.switches.iter().zip(&self.answers)
    }

    /// Each switch that has not answered, with the reason.
    pub(crate) fn complaints(&self) -> Vec<Message> {
        let mut complaints = Vec::new();
        for (switch, power) in self.switches() {
            if let Power::Unknown(why) = power {
                complaints.push(msg!("{}: {}", switch.to_string(), why));
            }
        }
        complaints
    }

    pub(crate) fn has_answered(&self) -> bool {
        self.complaints().is_empty()
    }

    pub(crate) fn is_off(&self) -> bool {
        self.answers.iter().all(|power| *power == Power::Off)
    }
}

/// Whether one of the ways that are off `now` was on in an `earlier` reading. An unused outlet is off
/// too, so only that shows that a switch has cut something.
pub(crate) fn has_gone_off(earlier: &[LevelReading<'_>], now: &[LevelReading<'_>]) -> bool {
    let mut seen_on = earlier.iter().filter(|it| it.answers.contains(&Power::On));
    seen_on.any(|on| now.iter().any(|it| ptr::eq(it.way, on.way) && it.is_off()))
}

/// Whether a host has power, by all its ways. `None`: no switch tells.
///
/// A BMC sees the host itself, so its word comes first. Outlets that are off prove nothing while
/// another is on: the `+` between two power supplies may have been forgotten.
pub(crate) fn has_power(readings: &[LevelReading<'_>]) -> Option<bool> {
    let (bmcs, outlets): (Vec<_>, Vec<_>) =
        readings.iter().partition(|it| it.way.needs_power_of_host());
    for group in [bmcs, outlets] {
        if group.iter().any(|it| it.answers.contains(&Power::On)) {
            return Some(true);
        }
        if group.iter().any(|it| it.is_off()) {
            return Some(false);
        }
    }
    None
}

impl fmt::Display for FencingLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&join(&self.switches, " + "))
    }
}

impl fmt::Display for Switch {
    /// Names the switch by what is no secret: `fence_apc_snmp 192.0.2.21 plug 3`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.agent)?;
        if let Some(address) = self.address() {
            write!(f, " {address}")?;
        }
        if let Some(position) = self.option(&["switch"]) {
            write!(f, " switch {position}")?;
        }
        if let Some(plug) = self.plug() {
            write!(f, " plug {plug}")?;
        }
        Ok(())
    }
}

impl fmt::Debug for AgentOption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the option in column {}", self.column)
    }
}
