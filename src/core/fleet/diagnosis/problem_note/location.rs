//! The notes for a domU that is in the wrong place: on two hosts, or with two homes, or away from
//! its home.

use super::ProblemWording;
use crate::core::fleet::diagnosis::problem::PeerName;
use crate::core::report::advice::{Advice, Note, advice_to_pause_all};
use crate::core::report::message::Message;
use crate::core::report::names::{HostName, join};
use crate::core::report::xen::Domain;
use crate::msg;

impl ProblemWording<'_> {
    pub(super) fn running_twice(&self) -> Note {
        let runners = self.domu.runners();
        let hosts = runners.map(|(there, _)| (there.host, there.toolstack));
        let pause = advice_to_pause_all(&self.domu.name, hosts);
        Note::new(self.describe_runners(), pause)
    }

    pub(super) fn seen_twice_while_migrating(&self) -> Note {
        Note::new(self.describe_runners(), [self.see_where()])
    }

    pub(super) fn probably_running_twice(&self, peer: &PeerName) -> Note {
        self.with_pause(
            peer,
            msg!(
                "probably RUNNING TWICE: it runs here, and {} uses its disks",
                peer
            ),
        )
    }

    pub(super) fn may_run_twice(&self, peer: &PeerName) -> Note {
        self.with_pause(
            peer,
            msg!("split brain, may be RUNNING on {} as well", peer),
        )
    }

    pub(super) fn second_domain(&self, domain: &Domain) -> Note {
        self.with_recover(msg!(
            "second domain on {}: {}",
            self.on.host,
            domain.describe()
        ))
    }

    pub(super) fn rehomed_while_away(&self, former: &HostName, new: &HostName) -> Note {
        self.with_recover(msg!(
            "its entry is now on {}, but it still counts as a visitor from {}",
            new,
            former
        ))
    }

    pub(super) fn started_elsewhere(&self) -> Note {
        let home = self.on.host;
        let what = msg!("started away from its home {}, as by a failover", home);
        let bring_home = Advice::bring_home(&self.domu.name);
        Note::new(what, [self.on.advice_to_bring_here(bring_home)])
    }

    fn describe_runners(&self) -> Message {
        let runners = self.domu.runners();
        let hosts = runners.map(|(there, domain)| format!("{} (id {})", there.host, domain.id));
        msg!("RUNNING TWICE on {}", join(hosts, " and "))
    }

    /// `what`, with the advice to pause the domU if it runs on `peer` too, and then to recover it.
    fn with_pause(&self, peer: &PeerName, what: Message) -> Note {
        let mut advice = self.pause_if_twice(peer);
        advice.extend(self.domu.how_to_recover(self.on, self.problem));
        Note::new(what, advice)
    }
}

pub(super) fn two_homes(one: &HostName, other: &HostName) -> Note {
    let what = msg!("both {} and {} list it as their own", one, other);
    let delete = msg!("Delete its line on the one that is not its home.");
    Note::new(what, [Advice::Do(delete)])
}
