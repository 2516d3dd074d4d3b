//! Reads and changes the [`HostRecord`]. It has one lock, and one rule for faults: a host that cannot
//! [`read`] its record permits no start.
//!
//! [`copies`] keeps it safe from a power failure, a full disk and one damaged copy. Until there is a
//! copy, [`format_1`] makes it from the files of earlier releases.

mod content;
mod copies;
mod format_1;
#[cfg(test)]
mod tests;

use crate::core::inventory::{HostProblem, ProblemKind};
use crate::core::report::advice::{Advice, Note};
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::host::act::services::{discard, file_error, keep_copy, write};
use crate::host::store::brief_lock::brief_lock;
use crate::msg;
use crate::system::{LockError, LockGuard, Look, System};
pub(crate) use content::{HostRecord, LastNotify};
use copies::{Copies, IN_MEMORY, SLOTS};
use std::ops::Deref;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

/// Tells that the record may lack a safeguard. For a lost record it is empty, so a full disk takes it.
const LOSS_MARK: &str = "/etc/xen/.unsaved-host.json.lost";

/// Exists while that safeguard is still in memory, so that nothing is lost yet.
const LOSS_IS_PENDING: &str = "/run/xen-migrate/unsaved-host.pending";

/// A holder only writes, but the starts of a failover queue for the lock while the disks are busy.
pub(crate) const LOCK_WAIT: Duration = Duration::from_secs(30);

/// DRBD stands still until its handler has ended, and so may the writes of a guest.
pub(crate) const LOCK_WAIT_IN_HANDLER: Duration = Duration::from_secs(2);

/// The record at one moment.
struct Loaded {
    copies: Rc<Copies>,
    /// As much as could be read.
    record: Rc<HostRecord>,
    /// Why it cannot be read whole.
    damage: Option<Note>,
}

impl Loaded {
    fn of(system: &dyn Look, copies: Rc<Copies>) -> Loaded {
        let mut loaded = Loaded {
            record: copies.newest.clone().unwrap_or_default(),
            damage: copies.in_the_way().first().map(|it| lost(it.why.clone())),
            copies,
        };
        if loaded.copies.newest.is_some() || loaded.damage.is_some() {
            return loaded;
        }
        if format_1::is_put_aside(system) {
            loaded.damage = Some(lost(msg!("{} is missing", SLOTS[0])));
        } else {
            let old = format_1::read(system);
            (loaded.record, loaded.damage) = (Rc::new(old.record), old.damage);
        }
        // Another process may have saved the first copy, and put the old files aside, meanwhile.
        let now = Copies::current(system);
        if now.newest.is_some() {
            return Loaded::of(system, now);
        }
        loaded
    }

    fn current(system: &dyn Look) -> Loaded {
        Loaded::of(system, Copies::current(system))
    }

    fn check_is_readable(&self) -> Result<(), Note> {
        self.damage.clone().map_or(Ok(()), Err)
    }

    /// Whether it has something that no copy on a disk has.
    fn is_unsaved(&self) -> bool {
        let is_of_format_1 = self.copies.newest.is_none() && *self.record != HostRecord::default();
        is_of_format_1 || self.copies.is_only_in_memory()
    }

    /// The caller holds the lock.
    fn replace_by(&self, system: &dyn System, record: &HostRecord) -> Result<(), Message> {
        self.copies.save(system, &self.copies.next_text(record)?)?;
        if system.exists(LOSS_IS_PENDING) {
            discard(system, LOSS_MARK);
            discard(system, LOSS_IS_PENDING);
        }
        if !format_1::is_put_aside(system) {
            let _ = format_1::put_aside(system);
        }
        Ok(())
    }

    /// The caller holds the lock.
    fn keep_in_memory(&self, system: &dyn System, record: &HostRecord) -> Result<(), Message> {
        let of_format_1 = || Rc::new(format_1::read(system).record);
        let after_reboot = self.copies.newest_on_disk.clone();
        if !record.has_safeguards_of(&after_reboot.unwrap_or_else(of_format_1))
            && !system.exists(LOSS_MARK)
        {
            write(system, LOSS_IS_PENDING, b"")?;
            let _ = write(system, LOSS_MARK, b"");
        }
        write(system, IN_MEMORY, &self.copies.next_text(record)?)
    }
}

fn lost(why: Message) -> Note {
    Note::new(why, [OwnCommand::InitWrite.as_fix()])
}

/// The peers have most of the record too. But only this host may have known that a disk is old.
fn advice_to_accept_loss(command: String) -> Advice {
    Advice::If(msg!("the disks there have the newest data"), command)
}

/// Says how to accept the loss that the mark tells of, after `first_step`.
pub(crate) fn loss_note(first_step: &str) -> Note {
    let what = msg!("{} tells that notes were lost", LOSS_MARK);
    let command = format!("{first_step}rm -f {LOSS_MARK}");
    Note::new(what, [advice_to_accept_loss(command)])
}

/// A record that was read whole, and has lost no change. What it lacks was never stored, so only it
/// can show that nothing forbids a start. Code that draws such a conclusion takes this type.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct WholeRecord(Rc<HostRecord>);

impl Deref for WholeRecord {
    type Target = HostRecord;

    fn deref(&self) -> &HostRecord {
        &self.0
    }
}

/// As much of the record as can be read. An entry that it has is true, but any may be missing.
pub(crate) fn known(system: &dyn Look) -> Rc<HostRecord> {
    Loaded::current(system).record
}

/// The whole record. The error says why it cannot be had, and what to do.
pub(crate) fn read(system: &dyn Look) -> Result<WholeRecord, Note> {
    let loaded = Loaded::current(system);
    loaded.check_is_readable()?;
    if has_lost_a_change(system) {
        return Err(loss_note(&format!("{}; ", OwnCommand::InitWrite)));
    }
    Ok(WholeRecord(loaded.record))
}

/// Why no copy is sound, so that nothing can be saved either, and what to do.
pub(crate) fn damage(system: &dyn System) -> Option<Note> {
    Loaded::current(system).damage
}

pub(crate) fn has_lost_a_change(system: &dyn Look) -> bool {
    system.exists(LOSS_MARK) && !system.exists(LOSS_IS_PENDING)
}

/// Whether the loss that [`has_lost_a_change`] tells of is that of the whole record.
pub(crate) fn is_begun_anew(system: &dyn System) -> bool {
    !system.read_text(LOSS_MARK).is_ok_and(|it| it.is_empty())
}

fn mark_loss(system: &dyn System) {
    discard(system, LOSS_IS_PENDING);
    if !system.exists(LOSS_MARK) {
        system.log_error(write(system, LOSS_MARK, b""));
    }
}

/// For a caller that sees all disks in use and in order, which ends whatever a [`remember`] was about.
/// That says nothing of the stop marks of a record that was lost as a whole.
pub(crate) fn forget_lost_change(system: &dyn System) {
    if has_lost_a_change(system) && !is_begun_anew(system) {
        discard(system, LOSS_MARK);
    }
}

/// Replaces a record that has no sound copy by one that is marked as incomplete. The damaged copies
/// are kept.
pub(crate) fn begin_anew_if_lost(system: &dyn System) -> Result<(), Message> {
    let is_lost = |copies: &Copies| {
        let is_missing = copies.newest.is_none() && format_1::is_put_aside(system);
        is_missing || !copies.in_the_way().is_empty()
    };
    if !is_lost(&Copies::current(system)) {
        return Ok(());
    }
    let _lock = lock(system, LOCK_WAIT)?;
    let copies = Copies::read(system);
    if !is_lost(&copies) {
        return Ok(());
    }
    for damaged in copies.in_the_way() {
        let text = system.read(Path::new(damaged.path));
        let text = text.map_err(file_error(damaged.path))?;
        keep_copy(system, format!("{}.damaged", damaged.path), &text)?;
    }
    discard(system, LOSS_IS_PENDING);
    write(system, LOSS_MARK, b"The whole record was lost.\n")?;
    let rest = copies.newest.clone().unwrap_or_default();
    copies.save(system, &copies.next_text(&rest)?)
}

fn lock(system: &dyn System, limit: Duration) -> Result<Box<dyn LockGuard + '_>, LockError> {
    brief_lock(system, "host-record", "a writer of host.json", limit)
}

/// Makes a change for good, or fails without any.
///
/// `change` first runs without the lock, so that a caller with nothing to change waits for nobody.
/// It runs again if another process was faster, and must not be slow then.
pub(crate) fn update(
    system: &dyn System,
    change: impl FnMut(&mut HostRecord),
) -> Result<(), Message> {
    match prepare(system, change, ChangeKind::Optional, LOCK_WAIT)? {
        Some(it) => it.before.replace_by(system, &it.after),
        None => Ok(()),
    }
}

/// Like [`update`], for a fact that is true whether or not a disk takes it. It is then kept in
/// memory. That counts as a success if a reboot would leave a mark of the loss.
pub(crate) fn remember(
    system: &dyn System,
    change: impl FnMut(&mut HostRecord),
) -> Result<(), Message> {
    remember_within(system, LOCK_WAIT, change)
}

/// Like [`remember`], with another wait for the lock. Without the lock, the change is marked as lost.
pub(crate) fn remember_within(
    system: &dyn System,
    lock_wait: Duration,
    change: impl FnMut(&mut HostRecord),
) -> Result<(), Message> {
    let Some(it) = prepare(system, change, ChangeKind::Fact, lock_wait)? else {
        return Ok(());
    };
    let saved = it.before.replace_by(system, &it.after);
    if saved.is_err()
        && it.before.keep_in_memory(system, &it.after).is_ok()
        && system.exists(LOSS_MARK)
    {
        return Ok(());
    }
    saved
}

/// A change that is ready to be saved.
struct PreparedChange<'a> {
    before: Loaded,
    after: HostRecord,
    _lock: Box<dyn LockGuard + 'a>,
}

#[derive(PartialEq)]
enum ChangeKind {
    /// Of [`update`].
    Optional,
    /// Of [`remember`]. It also saves what earlier ones have left unsaved.
    Fact,
    /// The record is saved even without a change.
    Rewrite,
}

/// `None` if there is nothing to save.
fn prepare(
    system: &dyn System,
    mut change: impl FnMut(&mut HostRecord),
    kind: ChangeKind,
    lock_wait: Duration,
) -> Result<Option<PreparedChange<'_>>, Message> {
    let mut apply = |loaded: &Loaded| -> Result<HostRecord, Message> {
        loaded.check_is_readable().map_err(|why| why.what)?;
        let mut record = HostRecord::clone(&loaded.record);
        change(&mut record);
        Ok(record)
    };
    let is_due = |before: &Loaded, after: &HostRecord| match kind {
        ChangeKind::Optional => *after != *before.record,
        ChangeKind::Fact => *after != *before.record || before.is_unsaved(),
        ChangeKind::Rewrite => true,
    };
    let seen = Loaded::current(system);
    let mut after = apply(&seen)?;
    if !is_due(&seen, &after) {
        return Ok(None);
    }
    let lock = lock(system, lock_wait);
    // Another process may have made the same change meanwhile, as the handlers of all disks do.
    let before = Loaded::of(system, Rc::new(Copies::read(system)));
    if before.record != seen.record || before.damage.is_some() {
        after = apply(&before)?;
    }
    if !is_due(&before, &after) {
        return Ok(None);
    }
    if lock.is_err() && kind == ChangeKind::Fact && !after.has_safeguards_of(&before.record) {
        mark_loss(system);
    }
    Ok(Some(PreparedChange {
        before,
        after,
        _lock: lock?,
    }))
}

/// Whether a change would outlast a reboot. Only a write shows that.
pub(crate) fn is_writable(system: &dyn System) -> bool {
    let prepared = prepare(system, |_| {}, ChangeKind::Rewrite, LOCK_WAIT);
    matches!(prepared, Ok(Some(it)) if it.before.replace_by(system, &it.after).is_ok())
}

/// Whether the last change could be saved to no disk.
pub(crate) fn is_only_in_memory(system: &dyn Look) -> bool {
    Copies::current(system).is_only_in_memory()
}

/// For the timer: gives both slots the record, and finishes the migration of older files.
pub(crate) fn mend(system: &dyn System) {
    if !Copies::read(system).are_in_order() || !format_1::is_put_aside(system) {
        is_writable(system);
    }
}

/// What `status` reports of the record.
pub(crate) fn problem(system: &dyn Look) -> Option<HostProblem> {
    if let Err(mut why) = read(system) {
        let what = msg!("no domU starts here: {}", why.what);
        let advice = why.advice.pop();
        return Some(HostProblem::new(ProblemKind::RecordLost, what, advice));
    }
    let what = msg!("/var and /etc cannot be written: a reboot would lose this host's last notes");
    is_only_in_memory(system).then(|| HostProblem::new(ProblemKind::Unwritable, what, None))
}
