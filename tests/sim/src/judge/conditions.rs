//! The one table of all conditions of advice (`If dom0-beta is dead: …`), each with its answer.
//!
//! A condition that is not here fails the test that meets it. To add one, add its line.

use super::advice::Advice;
use super::answers::*;
use crate::Fleet;

/// Of two conditions together, the later answer counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Answer {
    Yes,
    /// It is up to the operator, and one who wants all in order says yes.
    Gladly,
    /// It is up to the operator, and gives up data to get a guest running.
    Reluctantly,
    /// It is up to the operator, and one who wants all in order says no.
    Unwanted,
    /// It becomes true by a repair, by waiting, or by the advice above it.
    Later,
    /// The simulated hosts cannot tell, so the advice is never tried.
    OnlyAPersonKnows,
    No,
}

impl Answer {
    pub fn can_be_true(self) -> bool {
        self <= Answer::Unwanted
    }
}

impl From<bool> for Answer {
    fn from(is_true: bool) -> Answer {
        if is_true { Answer::Yes } else { Answer::No }
    }
}

type Answering = fn(&Question<'_>) -> Answer;

/// `HOST` stands for a host or a list of hosts, and `NAME` for any one word. The first line that
/// fits counts. Two conditions that are joined by `, and` need no line of their own.
const CONDITIONS: &[(&str, Answering)] = &[
    // Whether hosts are up.
    ("HOST is dead", are_off),
    ("HOST are all dead", are_off),
    (
        "HOST are all dead and their last writes may be lost",
        are_off,
    ),
    ("only HOST is dead", is_alone_off),
    ("HOST is switched off", are_off),
    ("HOST has stayed off", are_off),
    ("HOST is dead and its last writes may be lost", are_off),
    (
        "HOST is dead and its domU of this name may be lost",
        are_off,
    ),
    ("its host is dead", are_silent_holders_off),
    ("HOST is reachable", are_reachable),
    ("HOST is reachable again", are_reachable),
    ("HOST is up", are_reachable),
    ("HOST is up again", are_reachable),
    ("all its hosts are up", is_fleet_whole),
    ("root can log in to its other hosts", can_root_log_in),
    ("you have found the cause", are_all_outlets_on),
    ("NAME is called NAME now", has_lost_its_name),
    // Where a guest is.
    ("it is running on both hosts", runs_twice),
    ("it is running only here", runs_on_another_host),
    ("it is running there", runs_on_another_host),
    ("the domain on HOST is the wrong one", is_not_keeper),
    ("NAME on HOST is the wrong domain", is_wrong_domain),
    (
        "NAME has certainly not run on another host since",
        has_latest_memory,
    ),
    ("it has, or you are unsure", may_have_old_memory),
    ("its disks stay disconnected", has_domain_without_disks),
    ("its home is here", is_home),
    ("its home is another host", is_not_home),
    // Which data is where.
    ("it is StandAlone again", is_any_host_standalone),
    ("that does not help", is_any_host_standalone),
    ("it was only disconnected by hand", has_no_split_brain),
    ("the changes of HOST can be discarded", loses_split_brain),
    ("HOST has no changes that you need", is_not_keeper),
    ("this host has no changes that you need", is_not_keeper),
    ("HOST has the data to keep", is_keeper),
    ("HOST has the disk to keep", is_keeper),
    ("HOST has the best data that is left", has_best_data_left),
    ("HOST has its newest data", is_keeper),
    ("its data is not newer", has_last_write),
    ("the failed disk has no newer data", has_last_write),
    ("the resync is over", is_resync_over),
    // Disks, and the work on them.
    ("the disk of HOST is sound", is_sound),
    (
        "no verify has found them, or the disk of HOST is sound",
        is_sound,
    ),
    ("the disk has been replaced", are_disks_blank),
    ("all these disks have been replaced", are_disks_blank),
    ("its logical volume is gone", is_volume_gone),
    ("it can go on", can_disk_job_go_on),
    ("it was interrupted", is_nothing_at_work),
    (
        "it was interrupted, and no disk is broken",
        is_calm_on_working_disks,
    ),
    // What an operator who wants all in order agrees to.
    ("NAME should run", gladly),
    ("it should run here", gladly),
    ("NAME should run at home", gladly),
    ("it should go home", gladly),
    ("it should leave HOST", gladly),
    ("HOST stays up", gladly),
    ("HOST is to be emptied", gladly),
    ("this host stays up", gladly),
    ("it was not paused on purpose", gladly),
    ("it was not stopped on purpose", gladly),
    ("it is not being saved or migrated by hand", gladly),
    ("no snapshot is being taken", gladly),
    ("its memory need not be examined", gladly),
    ("its console is of no more use", gladly),
    ("the maintenance is over", gladly),
    ("it is over", gladly),
    ("the work is done", gladly),
    ("you no longer need it", gladly),
    ("you do not keep it as a backup", gladly),
    ("NAME should run on HOST", gladly_if_healthy),
    ("HOST is to be its standby", gladly_if_whole),
    ("HOST is to leave the cluster", gladly_if_whole),
    ("it is retired", gladly_if_whole),
    (
        "the two hosts with disks are to go on alone, without watchdogs",
        gladly_if_whole,
    ),
    // What gives up data.
    ("its last writes may be lost", reluctantly),
    ("the last writes may be lost", reluctantly),
    ("the newer data cannot be rescued", gladly_if_lost_already),
    ("what only HOST has may be lost", gladly_if_guests_went_on),
    (
        "the list of snapshots calls it incomplete",
        is_snapshot_incomplete,
    ),
    // What such an operator does not want, although another may.
    ("it should be off", unwanted),
    ("it is no longer wanted", unwanted),
    ("you accept that", unwanted),
    ("it is no longer needed", unwanted),
    ("a restart is acceptable", unwanted),
    ("it should run on a good disk meanwhile", unwanted),
    ("the replica is to go back", unwanted),
    // What is not so yet when it is printed.
    ("that is resolved", later),
    ("DRBD is connected again", later),
    ("that is corrected", later),
    ("that resync is over", later),
    ("power-tab.txt is corrected on HOST", later),
    (
        "HOST has just lost power, DRBD notices in half a minute",
        later,
    ),
    ("it does not arrive", later),
    ("it stays paused", later),
    ("it shuts down later", later),
    ("it ends after all", later),
    ("it refuses", later),
    ("it is shut down", later),
    ("it is upgraded", later),
    ("nothing uses it", later),
    ("a start was interrupted", later),
    ("xend.log shows that the migration has failed", later),
    ("this lasts for minutes", later),
    ("you have made room", later),
    ("HOST has rebooted", later),
    ("HOST is out of maintenance", later),
    // Only a person can answer these: what a console or the hardware shows.
    ("HOST hangs", only_a_person),
    ("HOST still hangs after that", only_a_person),
    ("it hangs", only_a_person),
    ("HOST is off and cannot be fenced", only_a_person),
    ("that host is off and cannot be fenced", only_a_person),
    ("you have made sure that it is off", only_a_person),
    ("you have made sure that all of them are off", only_a_person),
    ("you have made sure that HOST is off, add", only_a_person),
    ("the others are dead too, add", only_a_person),
    (
        "you can log in to HOST another way, look there",
        only_a_person,
    ),
    ("it is a whole raw disk, skip these checks", only_a_person),
    ("it is a NAME image, add", only_a_person),
    ("the disk is in order", only_a_person),
    ("the disk is good", only_a_person),
    ("the disk here is sound", only_a_person),
    ("you are unsure", only_a_person),
    ("no better disk is left", only_a_person),
    ("their logical volumes are gone", only_a_person),
    ("it is on DRBD NAME", only_a_person),
    (
        "it is a logical volume, not thin and without a snapshot",
        only_a_person,
    ),
    ("HOST has disks of NAME", only_a_person),
    // Only a person: what somebody has done by hand.
    (
        "only a paused NAME is there, and you have destroyed it",
        only_a_person,
    ),
    (
        "DRBD was disconnected by hand after the disk had failed",
        only_a_person,
    ),
    (
        "the timer cannot compare them, and you have made them equal",
        only_a_person,
    ),
    ("no other host has changed the volume", only_a_person),
    ("no other host lists it", only_a_person),
    ("no other host runs it", only_a_person),
    ("a disk or the table names another host", only_a_person),
    ("it was removed on purpose", only_a_person),
    ("it was copied from HOST", only_a_person),
    ("its config has changed", only_a_person),
    ("HOST was installed anew", only_a_person),
    ("the other hosts were set up with ALL", only_a_person),
    ("the peers accept only that one", only_a_person),
    ("no disk was moved away from this host", only_a_person),
    (
        "no missing host was using a disk of this one",
        only_a_person,
    ),
    ("the disks there have the newest data", only_a_person),
    ("no host has missed a disk cancel", only_a_person),
    ("that is lost", only_a_person),
    // Only a person: what is meant, or planned.
    ("NAME is gone", only_a_person),
    ("NAME no longer exists", only_a_person),
    ("its home is here, add a line", only_a_person),
    ("it is to go", only_a_person),
    ("this host is still in the fleet", only_a_person),
    ("HOST is a Dom0", only_a_person),
    ("HOST is only a standby", only_a_person),
    ("HOST cannot get a newer OpenSSH", only_a_person),
    ("HOST should have its power back", only_a_person),
    ("NAME should be called NAME", only_a_person),
    ("its config is right", only_a_person),
    ("the config here is right", only_a_person),
    ("the config on HOST is right", only_a_person),
    ("that one is right", only_a_person),
    ("that is right", only_a_person),
    ("that is wrong", only_a_person),
    ("that is so", only_a_person),
    ("that is HOST", only_a_person),
    ("that is acceptable", only_a_person),
    ("that disk is good enough here", only_a_person),
    ("all hosts may trust each other", only_a_person),
    ("no guest needs it", only_a_person),
    ("it can do without", only_a_person),
    ("the CD is not needed", only_a_person),
    ("you mean the work on NAME", only_a_person),
    (
        "you do not need its data, which may be the newest",
        only_a_person,
    ),
    ("you plan a shutdown", only_a_person),
    ("it must go down all the same", only_a_person),
    ("a host must reboot or be upgraded first", only_a_person),
    ("one of them must go down or be upgraded", only_a_person),
];

/// `None` if the table lacks the condition.
pub(super) fn answer(fleet: &Fleet, condition: &str, advice: &Advice) -> Option<Answer> {
    for (pattern, answering) in CONDITIONS {
        let Some(names) = hosts_in(fleet, condition, pattern) else {
            continue;
        };
        let hosts: Option<Vec<String>> = names.iter().map(|it| fleet.resolve(it)).collect();
        return Some(match hosts {
            Some(hosts) => answering(&Question::new(fleet, condition, advice, hosts)),
            // The scenario names a host that it does not simulate.
            None => Answer::OnlyAPersonKnows,
        });
    }
    let (first, second) = condition.split_once(", and ")?;
    Some(answer(fleet, first, advice)?.max(answer(fleet, second, advice)?))
}

/// The words that `HOST` stands for, if the condition fits the pattern.
fn hosts_in<'a>(fleet: &Fleet, condition: &'a str, pattern: &str) -> Option<Vec<&'a str>> {
    let mut hosts = Vec::new();
    let mut words = condition.split(' ');
    for expected in pattern.split(' ') {
        let mut word = words.next()?;
        if expected == "HOST" {
            while let Some(host) = word.strip_suffix(',') {
                hosts.push(host);
                word = words.next()?;
            }
            hosts.push(word);
        } else if expected != "NAME" && expected != word {
            return None;
        }
    }
    let is_host = |word: &&str| {
        word.contains(|it: char| it.is_ascii_digit()) || fleet.resolve(word).is_some()
    };
    (words.next().is_none() && hosts.iter().all(is_host)).then_some(hosts)
}
