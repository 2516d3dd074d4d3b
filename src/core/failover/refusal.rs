//! Why a failover is refused: the message, and the advice.
//!
//! A failover starts a domU without a host that the operator calls dead. It is refused if the domU
//! may still run somewhere, if the data here may be old, or if that host may be up after all. The
//! checks are in the other files of this folder. A refusal is worded here, unless its check has put
//! it into a [`Note`]. A *witness* is another host that was asked what it sees of the dead one.

use crate::core::fleet::NoAnswer;
use crate::core::report::advice::{Advice, Note, retry_if_just_died};
use crate::core::report::command::OwnCommand;
use crate::core::report::exit::{Exit, Failure};
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, add_missing, join};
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
    /// Any reason that has its own advice, such as one that refuses every start.
    NotPermitted(Note),

    // Reasons on another host that answers.
    /// That host has a domain of the domU.
    DomainElsewhere(Note),
    /// The resource is Primary on that host.
    PrimaryElsewhere(Note),
    /// DRBD on a witness shows a third host as Primary.
    WitnessSeesPrimary(Note),
    /// That host has the state entry of a migration that has not been finished.
    UnfinishedMigrationElsewhere(Note),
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
    /// A witness can reach the host.
    ReachedByWitness(Note),
    /// The witness cannot confirm that the `dead` hosts are down. `doubt` says why.
    WitnessUnsure {
        witness: HostName,
        doubt: Message,
        dead: Vec<HostName>,
    },
}

impl From<Note> for FailoverRefusal {
    fn from(note: Note) -> FailoverRefusal {
        FailoverRefusal::NotPermitted(note)
    }
}

impl FailoverRefusal {
    /// The failure to print. The advice repeats `named_dead`, the hosts of `--dead`.
    pub fn failure(&self, domu: &DomuName, named_dead: &[HostName]) -> Failure {
        let Note { what, advice } = self.note(domu, named_dead);
        // An option is missing, so this is reported as an error in the command line.
        if *self == FailoverRefusal::NoDeadHost {
            return Failure::new(Exit::Usage, msg!("{}\nNo changes made.", what));
        }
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
                vec![retry_if_just_died(host.as_str())],
            ),
            FailoverRefusal::ReachedByWitness(note) => (
                msg!("{}.\nNo changes made.", note.what),
                note.advice.clone(),
            ),
            // The only other refusal of that check is that the host answers.
            _ => (msg!("{} is up. No changes made.", dead), Vec::new()),
        };
        Failure::of_note(Exit::Refused, Note::new(text, advice))
    }

    /// The reason and the advice. `named_dead` has the hosts of `--dead`.
    pub fn note(&self, domu: &DomuName, named_dead: &[HostName]) -> Note {
        let again_if = |condition| failover_again(domu, named_dead, &[], condition);
        let again_if_off = |host: &HostName| again_if(msg!("{} is switched off", host));
        match self {
            Self::NotPermitted(note)
            | Self::DomainElsewhere(note)
            | Self::PrimaryElsewhere(note)
            | Self::WitnessSeesPrimary(note)
            | Self::UnfinishedMigrationElsewhere(note)
            | Self::ReachedByWitness(note) => note.clone(),
            Self::DomainHere(why) => Note::new(why.clone(), [OwnCommand::Recover(domu).as_fix()]),
            Self::PeerIsPrimary { evidence, peer } => {
                let otherwise = Advice::Do(msg!("Otherwise it is up, and running {}.", domu));
                Note::new(evidence.clone(), [retry_if_just_died(peer), otherwise])
            }
            Self::NeedsConsent(why) => {
                let again = again_if(msg!("its last writes may be lost"));
                Note::new(why.clone(), [again.accepting_old_data()])
            }
            Self::DrbdChanged => {
                msg!("DRBD has changed while the other hosts were asked; try again").into()
            }
            Self::BusyElsewhere(host) => {
                let what = msg!("another command is working on {} on {}", domu, host);
                Note::new(what, [Advice::Do(msg!("Try again later."))])
            }
            Self::ReadErrorsElsewhere(host, errors) => {
                let what = msg!(
                    "{} is up, but cannot see everything there: {}",
                    host,
                    errors
                );
                let mend = Advice::Do(msg!("Fix that on {}, or switch that host off.", host));
                Note::new(what, [mend, again_if_off(host)])
            }
            // The failover belongs on the home, because only the home can correct its state file.
            // "Its host" is the one on which the domU has last run.
            Self::HomeIsUp(home) => {
                let there = again_if(msg!("its host is dead")).on(home);
                Note::new(msg!("its home {} is up", home), [there])
            }
            Self::CutOff { why, down_on } => {
                let mut note = why.clone();
                note.advice.extend(down_on.as_ref().map(again_if_off));
                note
            }
            Self::NoDeadHost => msg!("which host is dead? Add: --dead HOST").into(),
            Self::StillConnected(host, name) => {
                let what = msg!("{} is up: DRBD is connected to it ({})", host, name);
                Note::new(what, [retry_if_just_died(host.as_str())])
            }
            Self::HostMayBeUp(host, no_answer) => {
                let what = msg!(
                    "{} responds, {} may be running there:\n    {}",
                    host,
                    domu,
                    no_answer.in_one_line()
                );
                let look = no_answer.advice.clone().unwrap_or_else(|| ping(host));
                Note::new(what, [look, again_if_off(host)])
            }
            Self::NotNamedDead { host, silent } => {
                // The condition names every host that the command would take for dead.
                let condition = match &silent[..] {
                    [only] => msg!("{} is dead", only),
                    several => msg!("{} are all dead", join(several, ", ")),
                };
                let again = failover_again(domu, named_dead, silent, condition);
                Note::new(may_run_on_silent_host(domu, host), [again])
            }
            Self::WitnessUnsure {
                witness,
                doubt,
                dead,
            } => {
                let condition = msg!("{} is switched off", join(dead, ", "));
                let again = failover_again(domu, named_dead, dead, condition);
                Note::new(doubt.clone(), [ping(witness), again])
            }
        }
    }
}

pub(super) fn may_run_on_silent_host(domu: &DomuName, host: &HostName) -> Message {
    msg!(
        "{} may be running on {}, which has its disks and is unreachable",
        domu,
        host
    )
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
