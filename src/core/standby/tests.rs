use super::accept::accept;
use super::delivery::{Delivery, DeliveryResult, SyncCause, is_due};
use super::describe::{
    FileLookup, FoundConfigFile, InOtherLists, ListFacts, Presence, derive_record,
};
use super::selection::missing_disks;
use crate::core::drbd::testing::resources;
use crate::core::fleet::testing::web;
use crate::core::placement::{Placement, Whereabouts};
use crate::core::stored::domu_list::{
    ConfigVersion, DomuList, ListReceipt, ListTransfer, ListedDomu, ListedEntry,
};
use crate::core::stored::state_file::Moment;

fn config(digit: char, disks: &[&str]) -> FileLookup<FoundConfigFile> {
    FileLookup::Found(FoundConfigFile {
        digest: digit.to_string().repeat(64),
        resources: resources(disks),
        is_copy: false,
        is_in_boot_folder: false,
    })
}

/// web runs at its home on r0 and r1.
fn running() -> ListFacts {
    ListFacts {
        placement: Placement::AT_HOME,
        entry: FileLookup::Found(ListedEntry {
            hosts: vec!["beta".parse().unwrap()],
            options: vec![],
        }),
        config: config('1', &["r0", "r1"]),
        presence: Presence::DomainHere(Some(resources(&["r0", "r1"]))),
        volumes: None,
        other_lists: InOtherLists::Unlisted,
    }
}

fn after(previous: &ListedDomu, change: impl FnOnce(&mut ListFacts)) -> ListedDomu {
    let mut facts = running();
    change(&mut facts);
    derive_record(Some(previous), &facts).unwrap()
}

fn list_of(listed: &ListedDomu) -> DomuList {
    DomuList {
        domus: [(web(), listed.clone())].into(),
        is_kept_current: true,
    }
}

fn transfer_of(listed: &ListedDomu) -> ListTransfer {
    ListTransfer {
        list: list_of(listed),
        ..ListTransfer::default()
    }
}

#[test]
fn what_cannot_be_read_stays_as_it_was() {
    let first = derive_record(None, &running()).unwrap();
    assert_eq!(
        after(&first, |it| it.config = FileLookup::Unreadable),
        first
    );
    assert_eq!(after(&first, |it| it.entry = FileLookup::Unreadable), first);
    assert_eq!(
        after(&first, |it| it.presence = Presence::DomainHere(None)),
        first
    );
}

#[test]
fn a_config_that_is_cut_short_does_not_replace_the_whole_one() {
    let first = derive_record(None, &running()).unwrap();
    assert_eq!(after(&first, |it| it.config = config('2', &[])), first);
    assert_eq!(after(&first, |it| it.config = config('2', &["r0"])), first);
    assert_eq!(after(&first, |it| it.config = FileLookup::Missing), first);
    let restarted = after(&first, |it| {
        it.config = config('2', &["r0"]);
        it.presence = Presence::DomainHere(Some(resources(&["r0"])));
    });
    assert_eq!(restarted.resources, resources(&["r0"]));
}

#[test]
fn a_domu_is_removed_when_it_has_neither_a_config_nor_a_domain() {
    let first = derive_record(None, &running()).unwrap();
    let stopped = after(&first, |it| it.presence = Presence::NotSeen);
    assert!(!stopped.is_removed && !stopped.should_run);
    assert_eq!(stopped.resources_in_use, first.resources_in_use);
    let removed = after(&stopped, |it| {
        it.presence = Presence::NotSeen;
        it.config = FileLookup::Missing;
    });
    assert!(removed.is_removed);
    assert_eq!(after(&removed, |_| ()), first);
}

#[test]
fn a_domu_that_is_away_has_its_config_from_its_home_and_its_disks_from_its_host() {
    let first = derive_record(None, &running()).unwrap();
    let away = after(&first, |it| {
        it.placement.whereabouts = Whereabouts::Away;
        it.presence = Presence::UsedElsewhere;
    });
    assert!(away.should_run && away.resources_in_use.is_empty());
    let mut visitor = running();
    visitor.placement.whereabouts = Whereabouts::Visitor;
    let visiting = derive_record(None, &visitor).unwrap();
    assert_eq!(visiting.resources_in_use, first.resources_in_use);
    assert_eq!((&visiting.entry, &visiting.config), (&None, &None));
    let gone_home = after(&visiting, |it| it.presence = Presence::UsedElsewhere);
    assert!(gone_home.is_removed);
}

#[test]
fn an_entry_that_forwards_a_visitor_lists_nothing() {
    let mut facts = running();
    facts.presence = Presence::UsedElsewhere;
    assert_eq!(derive_record(None, &facts), None);
    facts.presence = Presence::NotSeen;
    facts.other_lists = InOtherLists::AtOtherHome;
    assert_eq!(derive_record(None, &facts), None);
}

#[test]
fn an_edit_replaces_a_config_and_a_restore_does_not() {
    let first = derive_record(None, &running()).unwrap();
    let second = after(&first, |it| it.config = config('2', &["r0", "r1"]));
    let undone = after(&second, |_| ());
    let take = |stored, sent| accept(&list_of(stored), &transfer_of(sent), &[], vec![], |_| false);
    assert_eq!(take(&first, &second).list, list_of(&second));
    assert_eq!(take(&second, &undone).list, list_of(&undone));

    let restored = take(&second, &first);
    assert_eq!(restored.list, list_of(&second));
    assert_eq!(restored.receipt.domus_with_newer_config, [web()]);
    let confirmed = ListTransfer {
        confirmed_domus: vec![web()],
        ..transfer_of(&first)
    };
    assert_eq!(
        accept(&list_of(&second), &confirmed, &[], vec![], |_| false).list,
        list_of(&first)
    );
}

#[test]
fn only_a_domu_that_is_named_as_gone_is_removed() {
    let stored = list_of(&derive_record(None, &running()).unwrap());
    let blank = accept(&stored, &ListTransfer::default(), &[], vec![], |_| false);
    assert_eq!(blank.list.domus, stored.domus);
    assert_eq!(blank.receipt.unmentioned_domus, [web()]);
    let gone = ListTransfer {
        removed_domus: vec![web()],
        ..ListTransfer::default()
    };
    let accepted = accept(&stored, &gone, &[], vec![], |_| false);
    assert_eq!(accepted.list.current_record(&web()), None);
    assert_eq!(accepted.receipt, ListReceipt::default());
}

#[test]
fn the_replaced_configs_do_not_grow_without_end() {
    let digest = |number: u32| format!("{number:016x}").repeat(4);
    let mut version = ConfigVersion::successor_of(None, &digest(0));
    for number in 1..=200 {
        version = ConfigVersion::successor_of(Some(&version), &digest(number));
    }
    assert!(version.is_same_or_newer_than(&ConfigVersion::successor_of(None, &digest(150))));
    assert!(!version.is_same_or_newer_than(&ConfigVersion::successor_of(None, &digest(149))));
}

#[test]
fn a_disk_that_was_only_attached_by_hand_is_not_missed() {
    let listed = ListedDomu {
        resources: resources(&["r0", "r1"]),
        resources_in_use: resources(&["r0", "r1", "by-hand"]),
        ..ListedDomu::default()
    };
    assert_eq!(
        missing_disks(&listed, &resources(&["r0", "r1"])),
        resources(&[])
    );
    assert_eq!(
        missing_disks(&listed, &resources(&["r0"])),
        resources(&["r1"])
    );
}

#[test]
fn an_unchanged_list_is_sent_again_only_by_the_timer_and_whichever_way_the_clock_moves() {
    let last = Delivery {
        digest: "a".to_string(),
        at: Moment(10_000),
        result: DeliveryResult::Received(ListReceipt::default()),
    };
    let due = |digest, cause, now| is_due(Some(&last), digest, &cause, Moment(now));
    assert!(!due("a", SyncCause::Timer, 10_060));
    assert!(due("b", SyncCause::Timer, 10_060));
    assert!(due("a", SyncCause::Timer, 11_000));
    assert!(due("a", SyncCause::Timer, 9_000));
    assert!(!due("a", SyncCause::Command, 99_000));
}

#[test]
fn the_file_name_of_a_peer_cannot_leave_the_boot_folder() {
    let path = |file: &str, starts_at_boot| {
        let listed = ListedDomu {
            config_file_name: file.to_string(),
            starts_at_boot,
            ..ListedDomu::default()
        };
        listed.config_path_at_home(&web())
    };
    assert_eq!(path("10-web.cfg", true), "/etc/xen/drbd-auto/10-web.cfg");
    assert_eq!(path("../../cron.d/x", true), "/etc/xen/drbd-auto/web.cfg");
    assert_eq!(path("xl.conf", false), "/etc/xen/web.cfg");
}

#[test]
fn a_replaced_host_no_longer_runs_a_domu_that_is_back_at_its_home() {
    let mut visit = running();
    visit.placement.whereabouts = Whereabouts::Visitor;
    let stored = list_of(&derive_record(None, &visit).unwrap());
    for is_back in [false, true] {
        let blank = accept(&stored, &ListTransfer::default(), &[], vec![], |_| is_back);
        assert_eq!(blank.list.current_records().count(), usize::from(!is_back));
    }
}
