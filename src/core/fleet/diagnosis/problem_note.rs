//! The message and the advice for each [`Problem`] of a domU.
//!
//! `usual_note` has an arm for each problem, in the groups of [`Problem`]. [`Domu::problem_on`]
//! replaces the usual advice where following it would endanger data.
//!
//! The kinds of [`Advice`]: `Fix` is a command that mends the problem, `If` a command with a
//! condition that the operator has to judge, `Then` the command after that, `See` a command that
//! shows more, and `Do` an instruction in words. `.on(host)` says where to type the command.
//! Without it, that is the host on which the problem is seen, `on.host`.

use super::problem::{LinkFix, PeerName, PrimaryFix};
use super::{DomuProblem, Problem, Trait};
use crate::core::drbd::Suspension;
use crate::core::fleet::model::{Domu, DomuOnHost, Namesake};
use crate::core::replication::connect;
use crate::core::report::advice::{Advice, Note, advice_to_pause_all};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName, join};
use crate::msg;

impl DomuProblem {
    /// The problem with its advice, for a person who reads it on the host `reader`.
    pub fn note(&self, reader: &HostName) -> Note {
        let mut note = self.note.clone();
        if self.host != *reader && !self.problem.has(Trait::SameEverywhere) {
            note.what = msg!("{}: {}", self.host, note.what);
        }
        note.on(&self.host).for_reader(reader)
    }
}

impl Domu<'_> {
    /// What is wrong on the host of `on`, and the advice as it is typed there.
    pub(super) fn usual_note(&self, on: &DomuOnHost<'_>, problem: &Problem) -> Note {
        let (domu, tool) = (&self.name, on.toolstack);
        let with_recover = |what| Note::new(what, self.how_to_recover(on, problem));
        let with_pause = |peer, what| {
            let mut advice = self.pause_if_twice(on, peer);
            advice.extend(self.how_to_recover(on, problem));
            Note::new(what, advice)
        };
        let see_where = OwnCommand::Where(domu).as_see();
        let see_kernel_log = Advice::See("dmesg | grep drbd".to_string());
        let start = OwnCommand::Start(domu);
        match problem {
            // Where the domU is.
            Problem::RunningTwice => {
                let runners = self
                    .runners()
                    .map(|(there, _)| (there.host, there.toolstack));
                Note::new(self.describe_runners(), advice_to_pause_all(domu, runners))
            }
            Problem::SeenTwiceWhileMigrating => Note::new(self.describe_runners(), [see_where]),
            Problem::ProbablyRunningTwice(peer) => with_pause(
                peer,
                msg!(
                    "probably RUNNING TWICE: it runs here, and {} uses its disks",
                    peer
                ),
            ),
            Problem::MayRunTwice(peer) => with_pause(
                peer,
                msg!("split brain, may be RUNNING on {} as well", peer),
            ),
            Problem::SecondDomain(domain) => {
                with_recover(msg!("second domain on {}: {}", on.host, domain.describe()))
            }
            Problem::Namesake(namesake) => Note::new(namesake.describe(), [Namesake::advice()]),
            Problem::TwoHomes(one, other) => {
                let what = msg!("both {} and {} list it as their own", one, other);
                let delete = msg!("Delete its line on the one that is not its home.");
                Note::new(what, [Advice::Do(delete)])
            }
            Problem::RehomedWhileAway { former, new } => with_recover(msg!(
                "its entry is now on {}, but it still counts as a visitor from {}",
                new,
                former
            )),
            Problem::NotFound => Note::new(
                msg!("no domU, config or DRBD resource here has this name"),
                [OwnCommand::Check.as_see()],
            ),
            Problem::Stopped => Note::new(msg!("stopped"), [self.how_to_start_on(on)]),
            Problem::StoppedWithOlderDisk(name, outdated) => Note::new(
                msg!(
                    "stopped, and the disks of {} may lack its last writes",
                    name
                ),
                self.choose_older_disk(name, outdated),
            ),
            Problem::StoppedOnOldData(old) => Note::new(
                msg!("stopped, and {}", old.describe()),
                [Advice::failover_on_old_data(domu)],
            ),
            Problem::RunningButKeptOff => Note::new(
                msg!("running, but marked as stopped: nothing would start it again"),
                start_or_stop(domu, on.host),
            ),
            Problem::StoppedAway(host) => {
                Note::new(msg!("stopped on {}", host), [self.how_to_start_on(on)])
            }
            Problem::StoppedOrRebootingAway(host) => Note::new(
                msg!("stopped on {}, or rebooting there", host),
                [see_where, self.how_to_start_on(on)],
            ),
            Problem::StartedElsewhere => Note::new(
                msg!("started away from its home {}, as by a failover", on.host),
                [on.advice_to_bring_here(Advice::bring_home(domu))],
            ),
            Problem::NotRunningHere => Note::new(
                msg!("not running here; a shared resource does not show whether it runs elsewhere"),
                [see_where],
            ),

            // The stop mark.
            Problem::MissedStop => {
                let what = msg!("{} was not told of its stop, and may start it", on.host);
                let stop = OwnCommand::Stop(domu).as_fix();
                Note::new(what, [stop.on(self.host_to_tell_others_from())])
            }
            Problem::MissedStart => {
                let what = msg!(
                    "{} was not told of its start, and would keep it off in a failover",
                    on.host
                );
                let repeat = if self.current_host().is_some() {
                    start.as_fix().on(self.host_to_tell_others_from())
                } else {
                    // Only in this case would the repeated command start the domU.
                    let start = start.as_fix_if(msg!("it should run"));
                    start.on(self.host_to_stop_or_start_on())
                };
                Note::new(what, [repeat])
            }
            Problem::DamagedStopMark(why) => Note::new(
                msg!("cannot read whether it was stopped on purpose: {}", why),
                start_or_stop(domu, self.host_to_stop_or_start_on()),
            ),

            // The state file.
            Problem::Interrupted(_, what) => with_recover(what.clone()),
            Problem::CleanupPending {
                dual_primary_resources,
                waits_for,
            } => {
                let what = msg!(
                    "cleanup pending, dual-primary mode of {} is still enabled",
                    join(dual_primary_resources, ", ")
                );
                match waits_for {
                    Some(host) => Note::new(what, [Advice::recover(domu).once_host_is_up(host)]),
                    None => with_recover(what),
                }
            }
            Problem::PeerNotNotified(host) => Note::new(
                msg!("{} has not been told yet that it was started here", host),
                [Advice::recover(domu).once_host_is_up(host)],
            ),
            Problem::RunsHereButRecordedOn(host) => with_recover(msg!(
                "running here, but the state file says it is on {}",
                host
            )),
            Problem::ReturnedHomeUnrecorded { home, recorded } => with_recover(msg!(
                "running on {}, but the state file says it is on {}",
                home,
                recorded
            )),
            Problem::OutdatedEntry(entry) => with_recover(msg!(
                "the state file of {} is outdated ({} {})",
                on.host,
                entry.state,
                entry.host
            )),
            Problem::VisitorGone(host) => {
                with_recover(msg!("migrated here from {}, no longer running here", host))
            }

            // Its domain, and the process that works on it.
            Problem::LeftoverDomain(domain) => with_recover(msg!(
                "a migration has left a domain here: {}",
                domain.describe()
            )),
            Problem::Crashed(id) => {
                let condition = msg!("its memory need not be examined");
                let destroy = Advice::If(condition, format!("{tool} destroy {id}"));
                Note::new(msg!("crashed, its disks are still in use"), [destroy])
            }
            Problem::Paused => {
                let condition = msg!("it was not paused on purpose");
                let unpause = Advice::If(condition, format!("{tool} unpause {domu}"));
                Note::new(msg!("paused"), [unpause])
            }
            Problem::PausedAndMayRunElsewhere => with_recover(msg!("paused")),
            // The domU may run elsewhere, so `unpause` is not advised. No migration is involved, so
            // `recover` has nothing to do.
            Problem::PausedAndCutOff => Note::new(msg!("paused"), [see_where]),
            Problem::DomainSuspended => {
                let condition = msg!("it is not being saved or migrated by hand");
                let destroy = Advice::If(condition, format!("{tool} destroy {domu}"));
                Note::new(msg!("down, frozen (suspended)"), [destroy])
            }
            Problem::NoXlMonitor => {
                let what = msg!("its xl process has ended, so it will not restart when it reboots");
                let renew = msg!("Migrate it once, or shut it down and start it again.");
                Note::new(what, [Advice::Do(renew)])
            }
            Problem::LeftoverCpuCap => {
                with_recover(msg!("still slowed by the CPU cap of a migration"))
            }
            Problem::LockHolderSuspended(holder, pid) => Note::new(
                msg!("{} is suspended", holder),
                [Advice::Fix(format!("kill -CONT {pid}"))],
            ),
            Problem::MigrateProcessKilled => with_recover(msg!(
                "xen-migrate was killed, and xl continues the migration"
            )),

            // Its network.
            Problem::NoUplink { lost, .. } => Note::new(lost.describe(on.host), [lost.advice()]),

            // Its disks: their roles, options and users.
            Problem::DrbdDown(name) => Note::new(
                msg!("DRBD {} is down", name),
                how_to_bring_up(&[name], on.host),
            ),
            Problem::AddressMissing(name, address, command) => Note::new(
                msg!(
                    "DRBD {} is down, and its address {} is missing",
                    name,
                    address
                ),
                [Advice::Fix(command.clone())],
            ),
            // Promoting the disk does not attach it to the domU again.
            Problem::RunningOnSecondary(name) => {
                let what = msg!("running without its disk: DRBD {} is Secondary here", name);
                let condition = msg!("its memory need not be examined");
                let restart = format!("{tool} destroy {domu}; {start}");
                Note::new(what, [Advice::If(condition, restart)])
            }
            Problem::ConfigHasDiskOf(name, user) => Note::new(
                msg!("its disk {} is in use by {}", name, user),
                [Advice::Do(msg!("Correct its config on {}.", on.host))],
            ),
            // The domain with the other name may well be the same guest.
            Problem::DiskUsedBy(name, user) => {
                let condition = msg!("{} should be called {}", user, domu);
                let rename = Advice::If(condition, format!("{tool} rename {user} {domu}"));
                let keep = Advice::Do(msg!(
                    "To keep the name {}, put it into the config and the entry of {}, while that runs at home.",
                    user,
                    domu
                ));
                Note::new(
                    msg!("its disk {} is in use by {}", name, user),
                    [rename, keep],
                )
            }
            Problem::PrimaryWithoutDomu(name, fix) | Problem::DualPrimary(name, fix) => {
                let what = match problem {
                    Problem::DualPrimary(..) => {
                        msg!("DRBD {} is Primary on both hosts without a migration", name)
                    }
                    _ => msg!("DRBD {} is Primary here without a domU", name),
                };
                let demote = format!("drbdadm secondary {name}");
                match fix {
                    PrimaryFix::Recover => with_recover(what),
                    PrimaryFix::DemoteHere => Note::new(what, [Advice::Fix(demote)]),
                    PrimaryFix::AwaitNamelessDomain => {
                        let what = msg!(
                            "DRBD {} is Primary here, and the ended domain (null) may still hold it",
                            name
                        );
                        let end = Advice::Do(msg!(
                            "End its qemu if that is left. If the domain stays, reboot {}.",
                            on.host
                        ));
                        Note::new(what, [end, Advice::If(msg!("nothing uses it"), demote)])
                    }
                    PrimaryFix::Inspect(peer) => {
                        let demote = Advice::If(msg!("it is running only here"), demote);
                        let mut advice = self.pause_if_twice(on, peer);
                        advice.extend(peer.host.as_ref().map(|host| demote.on(host)));
                        Note::new(what, advice)
                    }
                }
            }
            Problem::DualPrimaryLeftEnabled(name) => Note::new(
                msg!("dual-primary mode of {} was left enabled", name),
                [Advice::Fix(format!("drbdadm adjust {name}"))],
            ),

            // Its disks: those on a shared resource.
            Problem::SharedSplit(split) => split.note(),
            Problem::SecondWriter(other, host) => Note::new(
                msg!("{} on {} WRITES TO THE SAME DISK", other, host),
                [Advice::Do(msg!(
                    "Destroy the one that is wrong, and check the file systems of the other."
                ))],
            ),
            Problem::SharedNotPromoted(name, host) => Note::new(
                msg!("cannot migrate: DRBD {} is Secondary on {}", name, host),
                [Advice::Fix(format!("drbdadm primary {name}")).on(host)],
            ),

            // Its disks: their connections.
            Problem::StandAlone => with_recover(if self.is_disconnected_by_move(on) {
                msg!("DRBD is StandAlone until the move of its disk goes on")
            } else if self.has_writers_apart() {
                msg!("DRBD is StandAlone, probably a split brain")
            } else {
                msg!("DRBD is StandAlone")
            }),
            Problem::StandAloneAfterMigration => {
                with_recover(msg!("DRBD is StandAlone after an interrupted migration"))
            }
            Problem::TiebreakerStandAlone(name, connect) => Note::new(
                msg!("the tiebreaker of {} is StandAlone", name),
                [Advice::Fix(connect.clone())],
            ),
            Problem::NotConnected {
                peer, effect, fix, ..
            } => Note::new(effect.clone(), fix.advice(domu, peer)),
            Problem::NotAdjusted(name, peer) => Note::new(
                msg!("not replicated to {}, which only drbd.conf knows", peer),
                [Advice::Fix(format!("drbdadm adjust {name}"))],
            ),
            Problem::NoQuorum {
                resource,
                missing,
                fail_over_without,
            } => {
                let mut advice = Vec::new();
                // If all links are connected, there is no host to name.
                if !missing.is_empty() {
                    let hosts = join(missing, ", ");
                    advice.push(Advice::Do(msg!("Restore the connection to {}.", hosts)));
                }
                advice.extend(self.advice_to_restart_without(on, fail_over_without));
                advice.push(see_where);
                let what = msg!("cannot write: DRBD {} has lost its quorum", resource);
                Note::new(what, advice)
            }
            Problem::IoSuspended(name, why) => {
                let what = match why {
                    Suspension::Unexplained => msg!("hangs: DRBD {} has suspended I/O", name),
                    _ => msg!("hangs: DRBD {} has suspended I/O ({})", name, why),
                };
                // After a failed fencing, `resume-io` could let two hosts write.
                if *why != Suspension::User {
                    return Note::new(what, [see_kernel_log]);
                }
                let resume = format!("drbdadm resume-io {name}");
                Note::new(
                    what,
                    [Advice::If(msg!("no snapshot is being taken"), resume)],
                )
            }
            Problem::ResyncStalled(name, since) => Note::new(
                msg!(
                    "the resync of {} has made no progress since {}",
                    name,
                    since
                ),
                [see_kernel_log],
            ),
            Problem::ResyncStuck {
                note,
                holds_back_io: true,
            } => Note::new(msg!("hangs: {}", note.what), note.advice.clone()),
            // DRBD copies the rest by itself when the guest writes less.
            Problem::PeerBehind(peer) => Note::from(msg!(
                "replication to {} is behind (Ahead), the link is too slow",
                peer
            )),
            Problem::ResyncStuck { note, .. }
            | Problem::OutOfSync(note)
            | Problem::GenerationsDiffer(note)
            | Problem::CannotStart(note) => note.clone(),

            // Its disks: those that have failed, or cannot be reached.
            Problem::LocalDiskFailed(name, peer) => {
                let mut advice = Advice::for_failed_disk(name, on.host);
                // The checks of a migration object to a failed disk of a shared resource.
                if on.disk(name).is_some_and(|disk| !disk.is_shared()) {
                    let condition = msg!("it should run on a good disk meanwhile");
                    advice.push(OwnCommand::MigrateAway(domu).as_fix_if(condition));
                }
                let what = msg!(
                    "local disk of {} failed, running on the disk of {}",
                    name,
                    peer
                );
                Note::new(what, advice)
            }
            Problem::PeerDiskFailed {
                resource,
                peer,
                is_replicated,
            } => {
                let what = if *is_replicated {
                    msg!("its disk on {} failed; still replicated", peer)
                } else {
                    msg!("not replicated, its disk on {} failed", peer)
                };
                let Some(host) = &peer.host else {
                    return what.into();
                };
                let attach = Advice::attach_disk(resource).on(host);
                let replace = Advice::replace_disk(resource).on(host);
                let rebuild = Advice::rebuild_disks(&[resource], host);
                Note::new(what, [attach, replace, rebuild])
            }
            Problem::DiskLate(name, host) => {
                let what = msg!(
                    "the backing device of {} on {} has not appeared since the boot",
                    name,
                    host
                );
                let attach = Advice::attach_disk(name).on(host);
                Note::new(what, [attach, Advice::rebuild_disks(&[name], host)])
            }
            Problem::NoDiskLeft(name) => {
                let what = msg!("no disk of {} is left, neither here nor connected", name);
                let restore = msg!("Else shut the domU down, and restore its disk from a backup.");
                Note::new(what, [Advice::attach_disk(name), Advice::Do(restore)])
            }
            Problem::NoDiskReached(name, peers) => Note::new(
                msg!(
                    "cannot read or write: {} has no disk on this host, and reaches no good one",
                    name
                ),
                [Advice::Do(msg!(
                    "Bring back a disk or its link: {}. The domU may then need a restart.",
                    join(peers, ", ")
                ))],
            ),
            Problem::OnlyOlderDisk {
                resource,
                peer,
                is_standalone,
            } => Note::new(
                msg!(
                    "local disk of {} failed, and {} has only older data",
                    resource,
                    peer
                ),
                self.advice_beside_older_disk(on, resource, *is_standalone),
            ),
            Problem::OnlyDiskDisconnected(name, peer) => {
                let what = msg!(
                    "local disk of {} failed, and {} is not connected",
                    name,
                    peer
                );
                let reach = match peer.host.as_ref().and_then(|host| self.on(host)) {
                    Some(_) => Advice::Do(msg!(
                        "Restore the connection to {}: it may have the only good disk.",
                        peer
                    )),
                    None => Advice::bring_back(peer),
                };
                Note::new(what, [reach, Advice::rescue_failed_disk(name, on.host)])
            }
            Problem::ResyncSourceLost(name) => Note::new(
                msg!("DRBD {} is Inconsistent, and reaches no good disk", name),
                [Advice::Do(msg!("Bring back the source of its resync."))],
            ),

            // What could not be seen. The message has the reason.
            Problem::ReadError(what) => Message::plain(what).into(),
            Problem::UnreadableConfig { path, why } => msg!("cannot read {}: {}", path, why).into(),
        }
    }

    fn describe_runners(&self) -> Message {
        let runners = self.runners();
        let hosts = runners.map(|(on, domain)| format!("{} (id {})", on.host, domain.id));
        msg!("RUNNING TWICE on {}", join(hosts, " and "))
    }

    fn how_to_start_on(&self, on: &DomuOnHost<'_>) -> Advice {
        match self.silent_host_with_its_name(on) {
            Some(host) => Advice::failover_despite_namesake(host, &self.name),
            None => on.how_to_start(&self.name),
        }
    }

    /// The advice for a running domU whose own disk has failed, while the peer's is Outdated.
    fn advice_beside_older_disk(
        &self,
        on: &DomuOnHost<'_>,
        name: &ResourceName,
        is_standalone: bool,
    ) -> Vec<Advice> {
        let mut advice = Vec::new();
        if is_standalone {
            let by_hand = msg!("DRBD was disconnected by hand after the disk had failed");
            advice.push(Advice::If(by_hand, format!("drbdadm connect {name}")));
        }
        let destroy = format!("{} destroy {}", on.toolstack, self.name);
        advice.extend([
            Advice::attach_disk(name),
            Advice::If(msg!("the newer data cannot be rescued"), destroy),
            // `status` then names the hosts with that older data.
            Advice::Then(OwnCommand::StatusOfFleet.to_string()),
        ]);
        advice
    }

    /// Advises to restart a domU that hangs for lack of a quorum, without the hosts in `dead`. Only
    /// the forced promotion of a failover brings it back. The failover is a separate command,
    /// because it needs a reason from the operator.
    fn advice_to_restart_without(&self, on: &DomuOnHost<'_>, dead: &[HostName]) -> Vec<Advice> {
        let condition = match dead {
            [] => return Vec::new(),
            [only] => msg!("{} is dead", only),
            several => msg!("{} are all dead", join(several, ", ")),
        };
        let failover = OwnCommand::Failover {
            domu: &self.name,
            dead,
            reason: None,
        };
        vec![
            Advice::If(condition, format!("{} destroy {}", on.toolstack, self.name)),
            Advice::Then(failover.to_string()),
        ]
    }

    /// The advice for a domU that is on the host of `on`, and may be running on `peer` as well.
    fn pause_if_twice(&self, on: &DomuOnHost<'_>, peer: &PeerName) -> Vec<Advice> {
        let command = format!("{} pause {}", on.toolstack, self.name);
        let pause = Advice::If(msg!("it is running on both hosts"), command);
        let mut advice = vec![OwnCommand::Where(&self.name).as_see(), pause.clone()];
        advice.extend(peer.host.as_ref().map(|host| pause.on(host)));
        advice
    }

    /// The advice for a stopped domU that has only older data left. A failed disk, which may have
    /// the last writes, is tried again. Otherwise the operator picks one of the `outdated` hosts,
    /// whose data a forced promotion makes UpToDate. Beside a failed disk, a failover does that.
    fn choose_older_disk(&self, name: &ResourceName, outdated: &[HostName]) -> Vec<Advice> {
        let mut advice = Vec::new();
        if let Some(attach) = self
            .hosts
            .iter()
            .find_map(|on| attach_and_compare(on, name))
        {
            advice.push(attach);
            for host in outdated {
                let is_best = msg!("{} has the best data that is left", host);
                advice.push(Advice::failover_with_consent(&self.name, is_best).on(host));
            }
            return advice;
        }
        advice.extend(outdated.iter().map(|it| Advice::accept_data_of(name, it)));
        // Connected peers become UpToDate too, but do not get the generation of a forced promotion.
        if outdated.len() > 2 {
            advice.push(Advice::Then(OwnCommand::Recover(&self.name).to_string()));
        }
        advice
    }
}

impl LinkFix {
    fn advice(&self, domu: &DomuName, peer: &PeerName) -> Option<Advice> {
        match self {
            LinkFix::Failover => Some(Advice::failover_if_dead(peer, domu)),
            LinkFix::RepairLink => Some(Advice::Do(msg!(
                "Both hosts are up: repair the link, start nothing."
            ))),
            LinkFix::Rebuild(name, host) => Some(Advice::rebuild_disks(&[name], host)),
            LinkFix::Nothing => None,
        }
    }
}

/// The ways to bring up resources that are down on `host`. A disk that has been replaced has no
/// metadata yet, and needs `create-md` first.
pub(crate) fn how_to_bring_up(resources: &[&ResourceName], host: &HostName) -> [Advice; 3] {
    [
        Advice::Fix(format!("drbdadm up {}", join(resources, " "))).on(host),
        Advice::bring_up_on_new_disks(resources).on(host),
        Advice::rebuild_disks(resources, host),
    ]
}

/// Lets the operator say on `host` whether the domU should run or be off.
fn start_or_stop(domu: &DomuName, host: &HostName) -> Vec<Advice> {
    let start = OwnCommand::Start(domu).as_fix_if(msg!("it should run"));
    let stop = OwnCommand::Stop(domu).as_fix_if(msg!("it should be off"));
    vec![start.on(host), stop.on(host)]
}

/// The advice to attach a host's failed disk again while the domU is stopped, for
/// `Problem::StoppedWithOlderDisk`. `None` if the disk on that host has not failed. The command
/// disconnects first, because DRBD compares the data of two disks only when they connect.
fn attach_and_compare(on_host: &DomuOnHost<'_>, name: &ResourceName) -> Option<Advice> {
    let disk = on_host.disk(name).filter(|disk| disk.has_failed())?;
    let connect_all = connect::commands_for_links(name, disk.configured, &disk.links);
    let command = format!("drbdadm disconnect {name}; drbdadm attach {name}; {connect_all}");
    let attach = Advice::If(msg!("the disk is in order"), command);
    // The command connects to all peers, and nothing is known of the data on that disk. The same is
    // true when a resource that is down is brought up, so the advice is checked like that command.
    // That is what passing no replica means.
    Some(connect::guard_adjust_advice(attach, disk.configured, None).on(on_host.host))
}
