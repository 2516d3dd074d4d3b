use super::*;
use crate::core::fleet::model::Fleet;
use crate::core::fleet::testing::{TestHosts, host, web};
use crate::core::lifecycle::events::{OperatorCommand, PlacementEvent, PlacementWrite, changes};
use crate::core::stored::domu_record::Takeover;
use crate::core::stored::state_file::Moment;

fn trio() -> TestHosts {
    let mut hosts = TestHosts::trio();
    for inventory in &mut hosts.0 {
        inventory.version = env!("CARGO_PKG_VERSION").to_string();
    }
    hosts
}

fn order() -> OperatorCommand {
    OperatorCommand {
        operator: "root".to_string(),
        now: Moment(100),
        reason: None,
    }
}

fn stop_mark() -> StopMark {
    StopMark::superseding(None, true, Moment(500), "root", None)
}

fn taken_over_by(mut hosts: TestHosts, keeper: &str) -> TestHosts {
    let takeover = Takeover {
        home: Some(host("alpha")),
    };
    hosts.on(keeper).taken_over.insert(web(), takeover);
    hosts
}

/// Each write as `host what`, with a `!` if the later ones depend on it.
fn writes(fleet: &Fleet, event: PlacementEvent<'_>) -> Vec<String> {
    let mut lines = Vec::new();
    for it in changes(&fleet.domu(&web()), event).writes {
        let what = match it.write {
            PlacementWrite::Mark(mark) if mark.off => "stop",
            PlacementWrite::Mark(_) => "start",
            PlacementWrite::TakeOver(_) => "take over",
            PlacementWrite::EndTakeover => "end takeover",
            PlacementWrite::AcceptLocalDisks => "accept",
            PlacementWrite::StartedAsStandby => "started as standby",
            PlacementWrite::EndVisit(_) => "end visit",
        };
        let required = if it.is_required { "!" } else { "" };
        lines.push(format!("{} {what}{required}", it.host));
    }
    lines
}

#[test]
fn all_hosts_agree_on_the_home_and_the_keeper_of_a_forwarded_domu() {
    let hosts = trio()
        .away_on("beta")
        .state_entry("beta", MigrationState::Passed, "gamma")
        .state_entry("gamma", MigrationState::Visiting, "beta");
    for here in ["alpha", "beta", "gamma"] {
        let fleet = hosts.asked(here, &[]);
        let domu = fleet.domu(&web());
        assert_eq!(domu.home(), Some(&host("alpha")), "{here}");
        assert_eq!(
            domu.placement.keeper,
            Keeper::VisitedHost(host("gamma")),
            "{here}"
        );
    }
}

#[test]
fn a_takeover_counts_before_a_visit_and_starts_at_boot_only_on_its_host() {
    let hosts = taken_over_by(trio().away_on("gamma"), "beta");
    for (here, at_boot) in [("beta", AtBoot::Yes), ("gamma", AtBoot::No)] {
        let placement = hosts.asked(here, &[]).domu(&web()).placement;
        assert_eq!(placement.keeper, Keeper::TakeoverHost(host("beta")));
        assert_eq!(placement.at_boot, at_boot);
    }
}

#[test]
fn a_stop_reaches_the_host_that_runs_the_domu_first() {
    let fleet = trio().away_on("gamma").asked("alpha", &[]);
    let expected = ["gamma stop!", "alpha stop!", "beta stop"];
    assert_eq!(writes(&fleet, PlacementEvent::Stopping(&order())), expected);
}

#[test]
fn a_start_leaves_a_mark_only_if_a_host_may_have_a_stop() {
    let order = order();
    let started = PlacementEvent::Started(&order);
    assert!(writes(&trio().asked("beta", &[]), started).is_empty());
    let without_alpha = trio().isolate("alpha").asked("beta", &["alpha"]);
    assert_eq!(
        writes(&without_alpha, started),
        ["beta start!", "gamma start"]
    );
}

#[test]
fn a_start_replaces_a_stop_from_a_clock_that_is_ahead() {
    let mut hosts = trio();
    hosts.on("gamma").marks.insert(web(), stop_mark());
    let fleet = hosts.asked("alpha", &[]);
    let change = changes(&fleet.domu(&web()), PlacementEvent::Started(&order()));
    assert_eq!(change.writes.len(), 3);
    for it in change.writes {
        assert!(matches!(it.write, PlacementWrite::Mark(new) if new.replaces(Some(&stop_mark()))));
    }
}

#[test]
fn a_takeover_ends_on_the_old_host_only_after_the_new_one_has_it() {
    let hosts = taken_over_by(trio().isolate("alpha"), "beta");
    let event = PlacementEvent::RunsOn {
        host: &host("gamma"),
        lost_hosts: &[],
    };
    let expected = ["gamma take over!", "beta end takeover"];
    assert_eq!(writes(&hosts.asked("beta", &["alpha"]), event), expected);
}

#[test]
fn a_takeover_ends_when_the_domu_runs_at_its_home() {
    let hosts = taken_over_by(trio(), "beta");
    let (alpha, gamma) = (host("alpha"), host("gamma"));
    let at_home = PlacementEvent::RunsOn {
        host: &alpha,
        lost_hosts: &[],
    };
    assert_eq!(
        writes(&hosts.asked("beta", &[]), at_home),
        ["beta end takeover"]
    );
    for (host, has_entry, count) in [(&alpha, false, 1), (&gamma, false, 0), (&gamma, true, 1)] {
        let event = PlacementEvent::RunsOnUnasked {
            host,
            is_home_by_its_list: has_entry,
        };
        assert_eq!(writes(&hosts.local("beta"), event).len(), count);
    }
}

#[test]
fn a_start_at_home_ends_a_visit_only_if_the_domu_is_down() {
    let running = trio().away_on("beta");
    assert!(writes(&running.asked("alpha", &[]), PlacementEvent::Starting).is_empty());
    let down = trio()
        .state_entry("alpha", MigrationState::Away, "beta")
        .state_entry("beta", MigrationState::Visiting, "alpha");
    let expected = ["beta end visit", "alpha end visit!"];
    assert_eq!(
        writes(&down.asked("alpha", &[]), PlacementEvent::Starting),
        expected
    );
}

#[test]
fn the_list_of_a_host_names_the_home_only_while_that_host_is_unseen() {
    let (alpha, beta) = (host("alpha"), host("beta"));
    let standby = HostRecords {
        listed_homes: vec![&alpha],
        ..HostRecords::empty(&beta)
    };
    let alone = Placement::resolve(std::slice::from_ref(&standby));
    assert_eq!(alone.home, Home::On(alpha.clone()));
    let with_answer = Placement::resolve(&[standby, HostRecords::empty(&alpha)]);
    assert_eq!(with_answer.home, Home::Unknown);
}

#[test]
fn a_cleanup_that_an_older_release_has_left_on_a_standby_makes_no_home() {
    let mut hosts = trio().state_entry("beta", MigrationState::Cleanup, "alpha");
    hosts.on("beta").state_entries[0].home = None;
    for here in ["alpha", "beta", "gamma"] {
        let fleet = hosts.asked(here, &[]);
        assert_eq!(fleet.domu(&web()).home(), Some(&host("alpha")), "{here}");
    }
}
