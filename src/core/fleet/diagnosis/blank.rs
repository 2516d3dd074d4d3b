//! Tells of the replicas that a blank host lacks, and of how its domUs come up again.

use super::Verdict;
use crate::core::fleet::model::{Domu, Fleet, Location};
use crate::core::inventory::Inventory;
use crate::core::placement::Keeper;
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::names::join;
use crate::msg;

impl Fleet {
    /// Names the replicas that a blank host lacks, with the next steps. Starting those of `domus`
    /// that are down comes first.
    pub(crate) fn lost_replicas_note(&self, host: &Inventory, domus: &[Domu<'_>]) -> Option<Note> {
        let replicas = self.blank(host)?.replicas;
        if replicas.is_empty() {
            return None;
        }
        let names = join(&replicas, ", ");
        if host.lost_replicas.may_have_volumes() {
            let what = msg!("blank, but it may have kept the volumes of: {}", names);
            let copy = msg!(
                "Copy the resource from a peer's drbd.conf to {}, and run there: {}",
                host.host,
                "drbdadm adjust all"
            );
            return Some(Note::new(what, [Advice::Do(copy)]));
        }
        let mut advice = Vec::new();
        for domu in domus {
            if domu.disks().any(|disk| replicas.contains(&disk.name()))
                && domu.location == Location::Stopped
                && domu.verdict() == Verdict::Down
            {
                let start = domu.how_to_start_beside_blank_host();
                advice.extend(start.map(|it| it.as_seen_from(&self.here.host)));
            }
        }
        let rebuild = OwnCommand::RebuildDisk("ALL", &host.host);
        advice.push(rebuild.as_fix_if(msg!("their logical volumes are gone")));
        let what = msg!("blank, without its replicas of: {}", names);
        Some(Note::new(what, advice))
    }
}

impl Domu<'_> {
    /// Only the host that kept the domU has gone on without the blank one.
    fn how_to_start_beside_blank_host(&self) -> Option<Advice> {
        let keeper = match &self.placement.keeper {
            Keeper::Home => self.home(),
            Keeper::VisitedHost(host) | Keeper::TakeoverHost(host) => Some(host),
        };
        let name = &self.name;
        if let Some(on) = keeper.and_then(|host| self.on(host))
            && on.can_start()
        {
            let start = Advice::start_if_wanted(name);
            return Some(start.on(on.host));
        }
        let on = self.hosts.iter().find(|on| on.can_start())?;
        let failover = Advice::failover_with_consent(name, msg!("its last writes may be lost"));
        Some(failover.on(on.host))
    }
}
