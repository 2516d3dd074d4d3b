use super::copies::SPARE;
use super::*;
use crate::system::real::RealSystem;
use std::fs;
use std::path::PathBuf;
use tempfile::TempDir;

struct TestHost {
    root: TempDir,
    system: RealSystem,
}

impl TestHost {
    fn new() -> TestHost {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("etc/xen")).unwrap();
        let system = RealSystem::new(Some(root.path().to_path_buf()));
        TestHost { root, system }
    }

    fn with_id(id: u32) -> TestHost {
        let host = TestHost::new();
        host.add(id).unwrap();
        host
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(&path[1..])
    }

    fn get(&self, path: &str) -> Vec<u8> {
        fs::read(self.path(path)).unwrap()
    }

    fn put(&self, path: &str, text: impl AsRef<[u8]>) {
        fs::create_dir_all(self.path(path).parent().unwrap()).unwrap();
        fs::write(self.path(path), text).unwrap();
    }

    fn add(&self, id: u32) -> Result<(), Message> {
        update(&self.system, |record| record.cancelled_disk_jobs.push(id))
    }

    /// As a new process sees them.
    fn ids(&self) -> Result<Vec<u32>, Note> {
        let loaded = Loaded::of(&self.system, Rc::new(Copies::read(&self.system)));
        loaded.check_is_readable()?;
        Ok(loaded.record.cancelled_disk_jobs.clone())
    }

    /// A link is read, but not written.
    fn make_read_only(&self, path: &str) {
        let target = self.path(&format!("{path}.target"));
        if self.path(path).exists() {
            fs::rename(self.path(path), &target).unwrap();
        }
        std::os::unix::fs::symlink(target, self.path(path)).unwrap();
    }

    fn make_writable(&self, path: &str) {
        fs::remove_file(self.path(path)).unwrap();
        let _ = fs::rename(self.path(&format!("{path}.target")), self.path(path));
    }
}

#[test]
fn a_write_that_is_torn_at_any_byte_loses_no_earlier_change() {
    let host = TestHost::with_id(1);
    let old = host.get(SLOTS[0]);
    host.add(2).unwrap();
    let new = host.get(SLOTS[0]);
    let mut grown = old.clone();
    grown.resize(new.len(), b'\n');
    for at in 1..new.len() - 1 {
        // A disk may write the sectors in either order.
        for (front, back) in [(&new, &grown), (&grown, &new)] {
            let torn = [&front[..at], &back[at..]].concat();
            host.put(SLOTS[0], &torn);
            host.put(SLOTS[1], &old);
            assert!(host.ids().unwrap().starts_with(&[1]), "{at}");
            host.put(SLOTS[0], &new);
            host.put(SLOTS[1], &torn);
            assert_eq!(host.ids().unwrap(), [1, 2], "{at}");
        }
    }
}

#[test]
fn the_only_sound_slot_is_not_written_first() {
    for [sound, damaged] in [SLOTS, [SLOTS[1], SLOTS[0]]] {
        let host = TestHost::with_id(1);
        host.put(damaged, "{");
        let before = host.get(sound);
        host.make_read_only(damaged);
        host.make_read_only(SPARE);
        assert!(host.add(2).is_err());
        assert_eq!(host.get(sound), before);
    }
}

#[test]
fn the_timer_mends_damage_behind_the_first_line() {
    let host = TestHost::with_id(1234);
    assert!(read(&host.system).is_ok());
    let text = String::from_utf8(host.get(SLOTS[0])).unwrap();
    host.put(SLOTS[0], text.replace("  1234", "  4321"));
    assert_eq!(host.ids().unwrap(), [1234]);
    mend(&host.system);
    assert_eq!(host.get(SLOTS[0]), host.get(SLOTS[1]));
}

#[test]
fn a_record_without_a_sound_copy_is_neither_trusted_nor_replaced() {
    let host = TestHost::with_id(1);
    for slot in SLOTS {
        host.put(slot, "{}");
    }
    let why = read(&host.system).unwrap_err();
    assert_eq!(why.advice, [OwnCommand::InitWrite.as_fix()]);
    assert!(host.add(2).is_err());
    mend(&host.system);
    assert_eq!(host.get(SLOTS[0]), b"{}");

    begin_anew_if_lost(&host.system).unwrap();
    assert_eq!(host.get(&format!("{}.damaged", SLOTS[0])), b"{}");
    host.add(2).unwrap();
    assert!(
        read(&host.system).is_err(),
        "only a person accepts the loss"
    );
}

#[test]
fn a_fact_that_cannot_wait_for_the_lock_permits_no_start() {
    let host = TestHost::with_id(1);
    let _lock = lock(&host.system, LOCK_WAIT).unwrap();
    let began = host.system.clock();
    let recorded = remember_within(&host.system, LOCK_WAIT_IN_HANDLER, |record| {
        record.cancelled_disk_jobs.push(2);
    });
    assert!(host.system.clock() - began < LOCK_WAIT / 2);
    assert!(recorded.is_err() && read(&host.system).is_err());
}

#[test]
fn a_record_that_shrinks_stays_json() {
    let host = TestHost::new();
    let system = &host.system;
    update(system, |it| it.cancelled_disk_jobs.extend(0..100)).unwrap();
    update(system, |it| it.cancelled_disk_jobs.truncate(1)).unwrap();
    assert_eq!(host.ids().unwrap(), [0]);
    serde_json::from_slice::<serde_json::Value>(&host.get(SLOTS[0])).unwrap();
}

#[test]
fn a_spare_copy_counts_until_the_slots_can_be_written_again() {
    let host = TestHost::with_id(1);
    for path in SLOTS {
        host.make_read_only(path);
    }
    host.add(2).unwrap();
    assert_eq!(host.ids().unwrap(), [1, 2]);
    let spare = host.get(SPARE);
    host.put(SPARE, "{");
    assert!(host.ids().is_err(), "the slots are older");
    host.put(SPARE, spare);
    for path in SLOTS {
        host.make_writable(path);
    }
    mend(&host.system);
    assert!(!host.path(SPARE).exists());
    assert_eq!(host.ids().unwrap(), [1, 2]);
}

#[test]
fn a_change_that_was_only_in_memory_is_missed_after_a_reboot() {
    for has_rebooted in [false, true] {
        let host = TestHost::with_id(1);
        let system = &host.system;
        let on_disk = [SLOTS[0], SLOTS[1], SPARE];
        for path in on_disk {
            host.make_read_only(path);
        }
        assert!(host.add(2).is_err());
        remember(system, |it| it.cancelled_disk_jobs.push(3)).unwrap();
        assert_eq!(read(system).unwrap().cancelled_disk_jobs, [1, 3]);
        assert!(problem(system).is_some());
        if has_rebooted {
            fs::remove_dir_all(host.path("/run")).unwrap();
        }
        for path in on_disk {
            host.make_writable(path);
        }
        host.add(4).unwrap();
        assert_eq!(read(system).is_err(), has_rebooted);
    }
}

#[test]
fn simultaneous_changes_are_all_kept_and_readers_see_no_damage() {
    let host = TestHost::new();
    let work = |number: usize, own: &dyn System, _: &dyn Fn(_, &str)| {
        let id = number as u32;
        update(own, |it| it.cancelled_disk_jobs.push(id)).unwrap();
        assert!(read(own).unwrap().cancelled_disk_jobs.contains(&id));
    };
    host.system.run_tasks(32, 8, &work, &|_, _| {});
    let mut ids = host.ids().unwrap();
    ids.sort();
    assert_eq!(ids, Vec::from_iter(0..32));
}

const OLD_JOBS: &str = "/var/lib/xen-migrate/cancelled-disk-jobs.json";
const OLD_DOMU_FILE: &str = "/var/lib/xen-migrate/domus/web.json";
const OLD_OUTDATED: &str = "/var/lib/xen-migrate/outdated.json";

fn host_of_format_1() -> TestHost {
    let host = TestHost::new();
    host.put(OLD_JOBS, "[7]");
    let abandoned = r#"[{"resource":"web","host":"alpha","uuids":[8]}]"#;
    let notes = format!(r#"{{"takeover":{{}},"abandoned":{abandoned}}}"#);
    host.put(OLD_DOMU_FILE, notes);
    host.put(&format!("{OLD_OUTDATED}.copy"), "[]");
    host.put("/etc/xen/.unsaved-bid-web", "");
    host.put("/var/lib/xen-migrate/filled-peer-web@beta", "");
    host
}

#[test]
fn older_files_are_migrated_kept_and_barred() {
    let host = host_of_format_1();
    let before = read(&host.system).unwrap();
    assert_eq!(before.cancelled_disk_jobs, [7]);
    assert_eq!(before.left_behind.of_failovers().count(), 1);
    assert!(before.domus.values().all(|it| it.abandoned.is_empty()));
    let lengths = [
        before.domus.len(),
        before.bids.len(),
        before.filled_peers.len(),
    ];
    assert_eq!(lengths, [1, 1, 1]);

    remember(&host.system, |_| {}).unwrap();
    assert_eq!(read(&host.system).unwrap(), before);
    let kept = "/var/lib/xen-migrate/format-1/cancelled-disk-jobs.json";
    assert_eq!(host.get(kept), b"[7]");
    assert!(!host.path(OLD_JOBS).exists());
    assert!(!host.path(&format!("{OLD_OUTDATED}.copy")).exists());
    assert!(serde_json::from_slice::<serde_json::Value>(&host.get(OLD_OUTDATED)).is_err());
}

#[test]
fn a_migration_that_fails_at_any_write_goes_on_later() {
    let aside = "/var/lib/xen-migrate/format-1/domus-web.json";
    for stuck in [SLOTS[0], SLOTS[1], aside, OLD_OUTDATED, OLD_DOMU_FILE] {
        let host = host_of_format_1();
        host.put(OLD_OUTDATED, "[]");
        let whole = read(&host.system).unwrap();
        fs::create_dir_all(host.path(stuck).parent().unwrap()).unwrap();
        host.make_read_only(stuck);
        let has_safeguards = || read(&host.system).unwrap().has_safeguards_of(&whole);
        mend(&host.system);
        assert!(has_safeguards(), "{stuck}");
        host.make_writable(stuck);
        mend(&host.system);
        assert!(has_safeguards(), "{stuck}");
        assert!(format_1::is_put_aside(&host.system), "{stuck}");
    }
}

#[test]
fn a_migrated_file_that_stays_brings_no_entry_back() {
    let host = host_of_format_1();
    host.make_read_only(OLD_JOBS);
    mend(&host.system);
    update(&host.system, |it| it.cancelled_disk_jobs.clear()).unwrap();
    mend(&host.system);
    assert!(host.ids().unwrap().is_empty());
}

#[test]
fn older_spare_files_and_duplicates_count_as_they_did() {
    let (spare, in_memory, lost) = (
        "/etc/xen/.unsaved-cancelled-disk-jobs.json",
        "/run/xen-migrate/cancelled-disk-jobs.json",
        "/etc/xen/.unsaved-cancelled-disk-jobs.json.lost",
    );
    let duplicate = &format!("{OLD_JOBS}.copy");
    for (files, expected) in [
        (vec![(spare, "[8]")], Some(8)),
        (vec![(spare, ""), (in_memory, "[9]")], Some(9)),
        (vec![(OLD_JOBS, "["), (duplicate, "[7]")], Some(7)),
        (vec![(OLD_JOBS, "[")], None),
        (vec![(spare, "")], None),
        (vec![(lost, "")], None),
    ] {
        let host = host_of_format_1();
        for (path, text) in &files {
            host.put(path, text);
        }
        mend(&host.system);
        assert_eq!(host.ids().ok().map(|it| it[0]), expected, "{files:?}");
        assert_eq!(host.path(SLOTS[0]).exists(), expected.is_some());
    }
}
