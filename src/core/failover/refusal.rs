//! Why a failover is refused: the message, and the advice.
//!
//! A failover starts a domU without a host that the operator calls dead. It is refused if the domU
//! may still run somewhere, if the data here may be old, or if that host may be up after all. The
//! checks are in the other files of this folder; this one only words their result. A *witness* is
//! another host that was asked what it sees of the dead one.

use crate::core::fleet::NoAnswer;
use crate::core::report::advice::{self, Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, add_missing, join};
use crate::core::report::xen::Domain;
use crate::core::stored::state_file::StateEntry;
use crate::msg;

/// Why a failover is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FailoverRefusal {
    // Reasons on this host.
    /// This host has a domain of the domU.
    DomainHere(Message),
    /// DRBD here shows the peer as Primary.
    PeerIsPrimary {
        evidence: Message,
        /// The peer's name for the message, which need not be a host name.
        peer: String,
    },
    /// The operator has not accepted this doubt about the data.
    NeedsConsent(Message),
    /// DRBD has changed while the other hosts were asked.
    DrbdChanged,
    /// Something that refuses every start.
    NotPermitted(Note),

    // Reasons on another host that answers.
    /// That host has a domain of the domU.
    DomainElsewhere {
        host: HostName,
        domain: Domain,
        /// The domain has a name that a migration gives, such as `web--incoming`.
        is_left_over: bool,
        /// This host is the domU's home.
        is_home_here: bool,
    },
    /// The resource is Primary on that host.
    PrimaryElsewhere(HostName, ResourceName),
    /// DRBD on the witness shows its peer `primary` as Primary.
    WitnessSeesPrimary {
        witness: HostName,
        resource: ResourceName,
        primary: String,
    },
    /// That host has this state entry, of a migration that has not been finished.
    UnfinishedMigrationElsewhere(HostName, Box<StateEntry>),
    /// Another command is working on the domU on that host.
    BusyElsewhere(HostName),
    /// That host could not read all of its own state. With the errors.
    ReadErrorsElsewhere(HostName, String),
    /// The domU's home is up, so the failover belongs there.
    HomeIsUp(HostName),
    /// A host is up and not connected, and may have newer data or start the domU.
    CutOff {
        why: Note,
        /// That host, if the resource is down there.
        down_on: Option<HostName>,
    },

    // Reasons to doubt that a host is dead.
    /// Nothing says which host has to be dead.
    NoDeadHost,
    /// The host has sent its inventory.
    HostAnswers(HostName),
    /// DRBD is connected to the host for this resource.
    StillConnected(HostName, ResourceName),
    /// The host has sent no inventory, but may have responded, as by refusing the login.
    HostMayBeUp(HostName, NoAnswer),
    /// `host` has the domU's disks and does not answer, but was not named as dead. It is one of the
    /// `silent` hosts, which the advice adds to `--dead`.
    NotNamedDead {
        host: HostName,
        silent: Vec<HostName>,
    },
    /// The resource is not connected to a peer whose name in DRBD is no host name, so that peer
    /// cannot be asked. With that name.
    NamelessPeer(ResourceName, String),
    /// The resource is `floating`, and nothing else here names its other host.
    FloatingPeerNotAsked(ResourceName),
    /// A witness can reach the host.
    ReachedByWitness {
        host: HostName,
        witness: HostName,
        how: String,
    },
    /// The witness cannot confirm that the `dead` hosts are down. `doubt` says why.
    WitnessUnsure {
        witness: HostName,
        doubt: Message,
        dead: Vec<HostName>,
    },
}

impl FailoverRefusal {
    /// The failure to print. The advice repeats `named_dead`, the hosts of `--dead`.
    pub fn failure(&self, domu: &DomuName, named_dead: &[HostName]) -> Failure {
        // An option is missing, so this is reported as an error in the command line.
        if *self == FailoverRefusal::NoDeadHost {
            return Failure::new(Exit::Usage, msg!("{}\nNo changes made.", self.why(domu)));
        }
        let Note { what, advice } = self.note(domu, named_dead);
        let text = msg!("{} was not started (no changes made):\n  {}", domu, what);
        Failure::of_note(Exit::Refused, Note::new(text, advice))
    }

    /// The failure to print when [`super::check_host_is_down`] has refused `failover ALL`.
    pub(crate) fn failure_of_all(&self, dead: &HostName) -> Failure {
        let (text, advice) = match self {
            FailoverRefusal::StillConnected(host, name) => (
                msg!(
                    "DRBD is still connected to {} ({}). No changes made.",
                    host,
                    name
                ),
                vec![advice::retry_if_just_died(host.as_str())],
            ),
            FailoverRefusal::ReachedByWitness { host, witness, how } => (
                msg!(
                    "{}.\nNo changes made.",
                    describe_reached(host, witness, how)
                ),
                advice_if_reached(host, witness),
            ),
            // The only other refusal of that check is `HostAnswers`.
            _ => (msg!("{} is up. No changes made.", dead), Vec::new()),
        };
        Failure::of_note(Exit::Refused, Note::new(text, advice))
    }

    /// The reason and the advice. `named_dead` has the hosts of `--dead`.
    pub fn note(&self, domu: &DomuName, named_dead: &[HostName]) -> Note {
        Note::new(self.why(domu), self.advice(domu, named_dead))
    }

    /// The reason for the refusal, as it is printed.
    fn why(&self, domu: &DomuName) -> Message {
        match self {
            Self::DomainHere(why)
            | Self::NeedsConsent(why)
            | Self::PeerIsPrimary { evidence: why, .. }
            | Self::WitnessUnsure { doubt: why, .. } => why.clone(),
            Self::NotPermitted(note) => note.what.clone(),
            Self::DrbdChanged => {
                msg!("DRBD has changed while the other hosts were asked; try again")
            }
            Self::DomainElsewhere { host, domain, .. } => msg!(
                "{} is up, and {} is {} there (id {})",
                host,
                domain.name,
                domain.state.to_message(),
                domain.id
            ),
            Self::PrimaryElsewhere(host, name) => {
                msg!("{} is up, and {} is Primary there", host, name)
            }
            Self::WitnessSeesPrimary {
                witness,
                resource,
                primary,
            } => msg!(
                "{} sees {} Primary on {}: {} may be running there",
                witness,
                resource,
                primary,
                domu
            ),
            Self::UnfinishedMigrationElsewhere(host, entry) => {
                msg!("the state file of {} says: {}", host, entry.describe())
            }
            Self::BusyElsewhere(host) => msg!("another command is working on {} on {}", domu, host),
            Self::ReadErrorsElsewhere(host, what) => {
                msg!("{} is up, but cannot see everything there: {}", host, what)
            }
            Self::HomeIsUp(home) => msg!("its home {} is up", home),
            Self::CutOff { why, .. } => why.what.clone(),
            Self::NoDeadHost => msg!("which host is dead? Add: --dead HOST"),
            Self::HostAnswers(host) => msg!("{} is up: it answers", host),
            Self::StillConnected(host, name) => {
                msg!("{} is up: DRBD is connected to it ({})", host, name)
            }
            Self::HostMayBeUp(host, no_answer) => msg!(
                "{} responds, {} may be running there:\n    {}",
                host,
                domu,
                no_answer.in_one_line()
            ),
            Self::NotNamedDead { host, .. } => msg!(
                "{} may be running on {}, which has its disks and is unreachable",
                domu,
                host
            ),
            Self::NamelessPeer(name, peer) => msg!(
                "{} is not connected to {}, which is no host's name, so it cannot be asked",
                name,
                peer
            ),
            Self::FloatingPeerNotAsked(name) => msg!(
                "drbd.conf does not name the other host of {}, so it was not asked",
                name
            ),
            Self::ReachedByWitness { host, witness, how } => describe_reached(host, witness, how),
        }
    }

    /// What the operator can do about the refusal.
    fn advice(&self, domu: &DomuName, named_dead: &[HostName]) -> Vec<Advice> {
        let recover = OwnCommand::Recover(domu).as_fix();
        let same_failover_if =
            |condition: Message| failover_again(domu, named_dead, &[], condition);
        match self {
            Self::DomainHere(_) => vec![recover],
            Self::CutOff { why, down_on } => {
                let if_off = |host: &HostName| same_failover_if(msg!("{} is switched off", host));
                let advice = why.advice.iter().cloned();
                advice.chain(down_on.as_ref().map(if_off)).collect()
            }
            Self::PeerIsPrimary { peer, .. } => vec![
                advice::retry_if_just_died(peer),
                Advice::Do(msg!("Otherwise it is up, and running {}.", domu)),
            ],
            Self::NeedsConsent(_) => {
                let condition = msg!("its last writes may be lost");
                vec![same_failover_if(condition).accepting_old_data()]
            }
            Self::NotPermitted(note) => note.advice.clone(),
            Self::DomainElsewhere {
                host,
                is_left_over: true,
                ..
            }
            | Self::UnfinishedMigrationElsewhere(host, _) => vec![recover.on(host)],
            Self::DomainElsewhere {
                is_home_here: true, ..
            } => vec![OwnCommand::Reverse(domu).as_fix_if(msg!("it should run here"))],
            Self::PrimaryElsewhere(host, _) => vec![Advice::Do(msg!(
                "On {}, this shows what uses it: fuser -v /dev/drbd*",
                host
            ))],
            // The failover belongs on the home, because only the home can correct its state file.
            // "Its host" is the one on which the domU has last run.
            Self::HomeIsUp(home) => {
                vec![same_failover_if(msg!("its host is dead")).on(home)]
            }
            Self::ReadErrorsElsewhere(host, _) => vec![
                Advice::Do(msg!("Fix that on {}, or switch that host off.", host)),
                same_failover_if(msg!("{} is switched off", host)),
            ],
            Self::BusyElsewhere(_) => vec![Advice::Do(msg!("Try again later."))],
            Self::StillConnected(host, _) => vec![advice::retry_if_just_died(host.as_str())],
            Self::HostMayBeUp(host, no_answer) => vec![
                no_answer.advice.clone().unwrap_or_else(|| ping(host)),
                same_failover_if(msg!("{} is switched off", host)),
            ],
            // The condition names every host that the command would take for dead.
            Self::NotNamedDead { silent, .. } => {
                let condition = match &silent[..] {
                    [only] => msg!("{} is dead", only),
                    several => msg!("{} are all dead", join(several, ", ")),
                };
                vec![failover_again(domu, named_dead, silent, condition)]
            }
            Self::FloatingPeerNotAsked(_) => vec![Advice::Do(msg!(
                "Name it with --dead HOST, by a name that ssh can resolve."
            ))],
            Self::ReachedByWitness { host, witness, .. } => advice_if_reached(host, witness),
            Self::WitnessUnsure { witness, dead, .. } => {
                let condition = msg!("{} is switched off", join(dead, ", "));
                vec![
                    ping(witness),
                    failover_again(domu, named_dead, dead, condition),
                ]
            }
            Self::DrbdChanged
            | Self::DomainElsewhere { .. }
            | Self::WitnessSeesPrimary { .. }
            | Self::NoDeadHost
            | Self::HostAnswers(_)
            | Self::NamelessPeer(..) => Vec::new(),
        }
    }
}

/// Advises the failover command under a condition. Its `--dead` has `named_dead` and `more`.
fn failover_again(
    domu: &DomuName,
    named_dead: &[HostName],
    more: &[HostName],
    condition: Message,
) -> Advice {
    let mut dead = named_dead.to_vec();
    add_missing(&mut dead, more.iter().cloned());
    let command = OwnCommand::Failover {
        domu,
        dead: &dead,
        reason: None,
    };
    command.as_fix_if(condition)
}

fn ping(host: &HostName) -> Advice {
    OwnCommand::Ping(host.as_str()).as_see()
}

fn describe_reached(host: &HostName, witness: &HostName, how: &str) -> Message {
    msg!("{} is up: {} can reach it ({})", host, witness, how)
}

fn advice_if_reached(host: &HostName, witness: &HostName) -> Vec<Advice> {
    vec![
        Advice::Do(msg!("Log in by way of {}, and run: xl list", witness)),
        Advice::Do(msg!(
            "If {} has just been switched off, try again in half a minute.",
            host
        )),
    ]
}
