//! What the user can do about a problem, printed on a line of its own.

use crate::core::report::command::OwnCommand;
use crate::core::report::message::{Message, MessagePart, ToMessage};
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::core::report::xen::Toolstack;
use crate::msg;
use serde::{Serialize, Serializer};

/// One piece of advice, by what the user has to do with it.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Advice {
    /// A command that can be pasted and needs no judgement.
    Fix(String),
    /// A command that shows more and changes nothing.
    See(String),
    /// A command that is right only under a condition that the user must check: "dom0-gamma is
    /// dead".
    If(Message, String),
    /// A command to be typed after the previous one.
    Then(String),
    /// A command of one of the other kinds, to be typed on another host.
    On(HostName, Box<Advice>),
    /// A whole sentence, without a command to paste.
    Do(Message),
}

impl Advice {
    pub fn recover(domu: &DomuName) -> Advice {
        OwnCommand::Recover(domu).as_fix()
    }

    /// For a StandAlone disk. Only both of its sides together show whether `recover` can connect it.
    pub(crate) fn compare_sides() -> Advice {
        OwnCommand::StatusOfFleet.as_see()
    }

    /// For a split brain below several domUs.
    pub(crate) fn discard_neither_side() -> Advice {
        Advice::Do(msg!(
            "Discard neither side. See \"After a split brain\" in docs/shared-storage.md."
        ))
    }

    pub(crate) fn recover_once_reachable(domu: &DomuName, host: impl ToMessage) -> Advice {
        Advice::recover(domu).when(msg!("{} is reachable again", host))
    }

    pub(crate) fn failover_if_dead(host: impl ToMessage, domu: &DomuName) -> Advice {
        OwnCommand::failover(domu).as_fix_if(msg!("{} is dead", host))
    }

    /// For a domU whose name a silent host has given to a guest on other disks.
    pub(crate) fn failover_despite_namesake(host: &HostName, domu: &DomuName) -> Advice {
        OwnCommand::failover(domu).as_fix_if(msg!(
            "{} is dead and its domU of this name may be lost",
            host
        ))
    }

    /// `absent` are all hosts of the domU that are missing. A failover implies one dead host, so
    /// several have to be named.
    pub(crate) fn failover_without(
        host: impl ToMessage,
        absent: &[HostName],
        domu: &DomuName,
    ) -> Advice {
        if absent.len() < 2 {
            return Advice::failover_if_dead(host, domu);
        }
        let failover = OwnCommand::Failover {
            domu,
            dead: absent,
            reason: None,
        };
        failover.as_fix_if(msg!("{} are all dead", join(absent, ", ")))
    }

    /// For a domU whose disks are known to have old data.
    pub(crate) fn failover_on_old_data(domu: &DomuName) -> Advice {
        Advice::failover_with_consent(domu, msg!("the newer data cannot be rescued"))
    }

    /// The failover of a domU whose data is in doubt.
    pub(crate) fn failover_with_consent(domu: &DomuName, condition: Message) -> Advice {
        let failover = OwnCommand::failover(domu).as_fix_if(condition);
        failover.accepting_old_data()
    }

    /// The same `If`, whose failover also starts on old or doubtful data.
    pub(crate) fn accepting_old_data(self) -> Advice {
        match self {
            Advice::If(condition, command) => Advice::If(condition, command + " --accept-old-data"),
            other => other,
        }
    }

    /// For a domU that somebody may have stopped on purpose.
    pub(crate) fn start_if_wanted(domu: &DomuName) -> Advice {
        OwnCommand::Start(domu).as_fix_if(msg!("{} should run", domu))
    }

    /// For a domU that has ended on a host which cannot confirm it. The operator has to vouch for
    /// that, which `failover` lets them do without declaring a host dead.
    pub(crate) fn failover_after_end_on(host: &HostName, domu: &DomuName) -> Advice {
        let reason = format!("'stopped on {host}'");
        let failover = OwnCommand::Failover {
            domu,
            dead: &[],
            reason: Some(&reason),
        };
        failover.as_fix_if(msg!("{} should run", domu))
    }

    pub(crate) fn start_pacemaker() -> Advice {
        let command = "systemctl start pacemaker".to_string();
        Advice::If(msg!("it was not stopped on purpose"), command)
    }

    /// In place of a failover that would find no usable disk.
    pub(crate) fn bring_back(host: impl ToMessage) -> Advice {
        Advice::Do(msg!("Bring {} back: it may have the only good disk.", host))
    }

    /// The same `If`, with these commands before its own.
    pub(crate) fn preceded_by(self, mut commands: Vec<String>) -> Advice {
        let Advice::If(condition, command) = self else {
            return self;
        };
        commands.push(command);
        Advice::If(condition, join(commands, "; "))
    }

    /// Ends the split brain of these domUs, or of `ALL`, in favour of `host`.
    pub(crate) fn keep_data_of(host: &HostName, domus: &str) -> Advice {
        Advice::If(
            msg!("{} has the data to keep", host),
            keep_command(domus, host),
        )
    }

    pub(crate) fn failover_all_if_dead(host: &HostName) -> Advice {
        OwnCommand::failover_fleet(host).as_fix_if(msg!("{} is dead", host))
    }

    /// Comes before any advice that makes new metadata.
    pub(crate) fn attach_disk(name: &ResourceName) -> Advice {
        Advice::If(
            msg!("the disk is in order"),
            format!("drbdadm attach {name}"),
        )
    }

    pub(crate) fn replace_disk(name: &ResourceName) -> Advice {
        let command = format!("drbdadm create-md {name} && drbdadm attach {name}");
        Advice::If(msg!("the disk has been replaced"), command)
    }

    /// The ways to get the disk of `host` back, as they are typed there.
    pub(crate) fn for_failed_disk(name: &ResourceName, host: &HostName) -> Vec<Advice> {
        vec![
            Advice::attach_disk(name),
            Advice::replace_disk(name),
            Advice::rebuild_disks(&[name], host),
        ]
    }

    /// Only a try tells a disk that has failed from one that the job has yet to attach.
    pub(crate) fn resume_disk_job(command: &str, lacks_a_disk: bool) -> Advice {
        let condition = if lacks_a_disk {
            msg!("it was interrupted, and no disk is broken")
        } else {
            msg!("it was interrupted")
        };
        Advice::If(condition, command.to_string())
    }

    /// For replicas that have lost their volumes, which `drbdadm` cannot make anew.
    pub(crate) fn rebuild_disks(resources: &[&ResourceName], host: &HostName) -> Advice {
        let (condition, disk) = match resources {
            [only] => (msg!("its logical volume is gone"), only.as_str()),
            _ => (msg!("their logical volumes are gone"), "ALL"),
        };
        OwnCommand::RebuildDisk(disk, host).as_fix_if(condition)
    }

    /// To be typed on the home of a domU that was started elsewhere.
    pub(crate) fn bring_home(domu: &DomuName) -> Advice {
        OwnCommand::Reverse(domu).as_fix_if(msg!("{} should run at home", domu))
    }

    /// Makes a replica UpToDate that DRBD can compare with no other.
    pub(crate) fn accept_data_of(name: &ResourceName, host: &HostName) -> Advice {
        let accept = format!("drbdadm primary --force {name}; drbdadm secondary {name}");
        Advice::If(msg!("{} has the best data that is left", host), accept).on(host)
    }

    /// For a job that is left on a host which has missed its `disk cancel`.
    pub(crate) fn repeat_cancel(name: &ResourceName) -> Advice {
        OwnCommand::CancelDiskJob(name).as_fix_if(msg!("all its hosts are up"))
    }

    /// For a `disk move` that gives up a copy which may be the newest.
    pub(crate) fn accept_old_data(command: &str, host: &HostName) -> Advice {
        Advice::If(
            msg!("what only {} has may be lost", host),
            format!("{command} --accept-old-data"),
        )
    }

    /// For resources that are down, and may have no metadata yet.
    pub(crate) fn bring_up_on_new_disks(resources: &[&ResourceName]) -> Advice {
        let names = join(resources, " ");
        let command = format!("drbdadm create-md {names} && drbdadm up {names}");
        let condition = match resources {
            [_] => msg!("the disk has been replaced"),
            _ => msg!("all these disks have been replaced"),
        };
        Advice::If(condition, command)
    }

    /// The advice for a disk that has failed while DRBD is not connected.
    pub(crate) fn rescue_failed_disk(name: &ResourceName, host: &HostName) -> Advice {
        Advice::Do(msg!(
            "What {} wrote while DRBD {} was not connected is only on its failed disk. Rescue that before you replace it.",
            host,
            name
        ))
    }

    /// The command to paste, if there is one.
    pub fn command(&self) -> Option<&str> {
        match self {
            Advice::Fix(command)
            | Advice::See(command)
            | Advice::If(_, command)
            | Advice::Then(command) => Some(command),
            Advice::On(_, advice) => advice.command(),
            Advice::Do(_) => None,
        }
    }

    /// Whether this advises to type `command` on `host`.
    pub(crate) fn is_command_on(&self, command: OwnCommand<'_>, host: &HostName) -> bool {
        let is_there = matches!(self, Advice::On(on, _) if on == host);
        is_there && self.command() == Some(&command.to_string())
    }

    /// Whether this is a command that changes something.
    pub(crate) fn is_action(&self) -> bool {
        match self {
            Advice::Fix(_) | Advice::If(..) | Advice::Then(_) => true,
            Advice::On(_, advice) => advice.is_action(),
            Advice::See(_) | Advice::Do(_) => false,
        }
    }

    /// Returns this command, to be typed on `host`.
    pub fn on(self, host: &HostName) -> Advice {
        match self {
            Advice::On(..) | Advice::Do(_) => self,
            command => Advice::On(host.clone(), Box::new(command)),
        }
    }

    /// Returns this command, to be typed when `host` is up again.
    pub fn once_host_is_up(self, host: &HostName) -> Advice {
        self.when(msg!("{} is up again", host))
    }

    /// Turns a `Fix` into an `If` with this condition. Other kinds of advice stay as they are.
    pub fn when(self, condition: Message) -> Advice {
        match self {
            Advice::Fix(command) => Advice::If(condition, command),
            Advice::On(host, advice) => advice.when(condition).on(&host),
            other => other,
        }
    }

    /// Adapts a `Fix` or an `If` to a host in maintenance, which would refuse the command: the
    /// result ends the maintenance first.
    pub(crate) fn after_maintenance(self) -> Advice {
        let is_over = msg!("the maintenance is over");
        let end = vec![OwnCommand::EndMaintenance.to_string()];
        match self {
            Advice::Fix(_) => self.when(is_over).preceded_by(end),
            Advice::If(own, command) => {
                Advice::If(msg!("{}, and {}", is_over, own), command).preceded_by(end)
            }
            Advice::On(host, advice) => advice.after_maintenance().on(&host),
            other => other,
        }
    }

    /// Returns this advice as a user on `host` should read it: a command for that very host loses
    /// its "(on HOST)".
    pub fn as_seen_from(&self, host: &HostName) -> Advice {
        match self {
            Advice::On(on, advice) if on == host => (**advice).clone(),
            other => other.clone(),
        }
    }

    /// The words for typing it on `host`.
    fn sentence_for(&self, host: Message) -> Message {
        let command = Message::command(self.command().unwrap_or_default());
        match self {
            Advice::Fix(_) => msg!("Fix (on {}): {}", host, command),
            Advice::See(_) => msg!("See (on {}): {}", host, command),
            Advice::If(condition, _) => msg!("If {} (on {}): {}", condition, host, command),
            Advice::Then(_) => msg!("Then (on {}): {}", host, command),
            Advice::On(..) | Advice::Do(_) => self.to_message(),
        }
    }
}

impl ToMessage for Advice {
    fn to_message(&self) -> Message {
        let command = Message::command(self.command().unwrap_or_default());
        let here = match self {
            Advice::Fix(_) => msg!("Fix: {}", command),
            Advice::See(_) => msg!("See: {}", command),
            Advice::If(condition, _) => msg!("If {}: {}", condition, command),
            Advice::Then(_) => msg!("Then: {}", command),
            Advice::On(host, advice) => return advice.sentence_for(host.to_message()),
            Advice::Do(sentence) => return sentence.clone(),
        };
        let elsewhere = self.sentence_for(Message::of_parts(vec![MessagePart::ThisHost]));
        Message::of_parts(vec![MessagePart::ByReader { here, elsewhere }])
    }
}

impl Serialize for Advice {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.to_message().serialize(serializer)
    }
}

/// Something that a person should know, and what to do about it.
#[derive(Debug, Clone, Default, Eq)]
pub struct Note {
    pub what: Message,
    pub advice: Vec<Advice>,
}

impl Note {
    pub fn new(what: Message, advice: impl IntoIterator<Item = Advice>) -> Note {
        Note {
            what,
            advice: advice.into_iter().collect(),
        }
    }

    /// The same note, with its commands to be typed on `host`.
    pub(crate) fn on(self, host: &HostName) -> Note {
        Note::new(self.what, self.advice.into_iter().map(|it| it.on(host)))
    }

    /// The note as a person on `reader` should read it: see [`Advice::as_seen_from`].
    pub(crate) fn for_reader(self, reader: &HostName) -> Note {
        let advice = self.advice.iter().map(|it| it.as_seen_from(reader));
        Note::new(self.what, advice)
    }
}

impl From<Message> for Note {
    fn from(what: Message) -> Note {
        Note::new(what, [])
    }
}

/// With each advice on an indented line.
impl ToMessage for Note {
    fn to_message(&self) -> Message {
        msg!("{}{}", self.what, indented_lines(&self.advice))
    }
}

/// Compares the text, so that a note that was read from the boot state equals the original.
impl PartialEq for Note {
    fn eq(&self, other: &Note) -> bool {
        self.to_message() == other.to_message()
    }
}

/// In one line, for JSON.
impl Serialize for Note {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let advice = self.advice.iter().map(Advice::to_message);
        let parts = [self.what.clone()].into_iter().chain(advice);
        Message::join(parts, "; ").serialize(serializer)
    }
}

/// `recover --keep`. `domus` are names with spaces between them, or `ALL`.
pub(crate) fn keep_command(domus: &str, host: &HostName) -> String {
    format!("{} {domus} --keep {host}", OwnCommand::RecoverAll)
}

/// The advice to try again, because DRBD stays connected to a dead host until a ping times out.
pub(crate) fn retry_if_just_died(host: &str) -> Advice {
    Advice::Do(msg!(
        "If {} has just lost power, DRBD notices in half a minute: try again.",
        host
    ))
}

/// Formats each advice on a line of its own, to be put below a message.
pub(crate) fn indented_lines(advice: &[Advice]) -> Message {
    let mut text = Message::default();
    for one in advice {
        text += msg!("\n  {}", one.to_message());
    }
    text
}

impl OwnCommand<'_> {
    /// Advises this command as a fix that can be pasted without judgement.
    pub(crate) fn as_fix(self) -> Advice {
        Advice::Fix(self.to_string())
    }

    /// Advises this command as one that shows more and changes nothing.
    pub(crate) fn as_see(self) -> Advice {
        Advice::See(self.to_string())
    }

    /// Advises this command under a condition that the operator must check.
    pub(crate) fn as_fix_if(self, condition: Message) -> Advice {
        Advice::If(condition, self.to_string())
    }
}

/// The advice for a domU that executes on each of these hosts. All domains are paused first, so
/// that nothing more is written. `recover` then says how to keep one of them.
pub(crate) fn advice_to_pause_all<'a>(
    domu: &DomuName,
    ends: impl Iterator<Item = (&'a HostName, Toolstack)>,
) -> Vec<Advice> {
    let ends = Vec::from_iter(ends);
    let mut advice = Vec::new();
    for (host, tool) in &ends {
        advice.push(Advice::Fix(format!("{tool} pause {domu}")).on(host));
    }
    // A third host would only look at its own replica.
    let recover = Advice::Then(OwnCommand::Recover(domu).to_string());
    advice.extend(ends.first().map(|(host, _)| recover.on(host)));
    advice
}
