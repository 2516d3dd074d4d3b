use super::*;
use crate::core::drbd::{DrbdVersion, Fencing, Options};
use crate::core::fleet::model::{NoAnswer, NoAnswerKind};
use crate::core::fleet::testing::{config, inventory};
use crate::core::host_facts::asked::IfRequested;
use crate::core::host_facts::lock_holder::LockHolder;
use crate::core::inventory::xendomains::AutoFolderFix;
use crate::core::inventory::{AfterSplitBrain, Health};
use crate::core::migration::testing;
use crate::core::report::xen::Toolstack;
use crate::core::stored::state_file::{MigrationState, Moment};
use crate::core::view::DomuView;
use crate::msg;

fn health_of(end: DomuView) -> Health {
    let mut resources = end.replicas.clone();
    for resource in &mut resources {
        resource.configured.options.fencing = Fencing::ResourceOnly;
        resource.options = Some(resource.configured.options.clone());
    }
    Health {
        xen: end.xen_version.clone(),
        major_version: Some(DrbdVersion::V84),
        drbd_module_version: Some("8.4.11".into()),
        block_drbd: true,
        block_drbd_is_ours: Some(true),
        disable_sendpage: Some(true),
        resources,
        connection_terms: vec![],
        views: vec![end],
        ..Health::default()
    }
}

fn no_answer(text: &str, advice: Option<&str>) -> NoAnswer {
    NoAnswer {
        kind: NoAnswerKind::NoReaction,
        detail: text.into(),
        advice: advice.map(|command| Advice::Fix(command.into())),
    }
}

fn survey(end: DomuView) -> Inventory {
    let host = inventory(end.host.as_str(), &[]);
    Inventory {
        version: "1".into(),
        now: Moment(100),
        replicas: vec![],
        configs: vec![],
        configured: vec![],
        health: Some(Box::new(health_of(end))),
        ..host
    }
}

/// A healthy pair of hosts, which a test then breaks.
struct Fixture {
    here: Inventory,
    there: Inventory,
    key: KeyState,
    table: Vec<Fault>,
    is_copied: bool,
}

fn well() -> Fixture {
    let (here, there) = testing::pair();
    Fixture {
        here: survey(here),
        there: survey(there),
        key: KeyState::Mode(0o600),
        table: vec![],
        is_copied: true,
    }
}

impl Fixture {
    fn findings(&self) -> Vec<Finding> {
        self.asked(Ok(self.there.clone()))
    }

    fn asked(&self, answer: Result<Inventory, NoAnswer>) -> Vec<Finding> {
        self.check([answer], &["web"])
    }

    /// Each of the `domus` may migrate to dom0-b and, with a second answer, to dom0-c.
    fn check<const N: usize>(
        &self,
        answers: [Result<Inventory, NoAnswer>; N],
        domus: &[&str],
    ) -> Vec<Finding> {
        let mut asked = Vec::new();
        for (host, answer) in ["dom0-b", "dom0-c"].into_iter().zip(answers) {
            let host = host.parse().unwrap();
            asked.push(HostAnswer { host, answer });
        }
        let hosts = Vec::from_iter(asked.iter().map(|it| it.host.clone()));
        let checked = |domu: &&str| CheckedDomu {
            domu: domu.parse().unwrap(),
            partners: hosts.clone(),
            route: hosts.clone(),
            has_custom_transport: false,
            table_line: Some(1),
        };
        findings(&HostFacts {
            evacuation_deadline: None,
            speeds: Default::default(),
            rehearsal: Default::default(),
            here: &self.here,
            key: Key {
                path: "/k".into(),
                state: self.key,
            },
            table_faults: self.table.clone(),
            known_domu_names: vec![],
            has_table: true,
            is_state_duplicate_current: self.is_copied,
            peer_answers: &asked,
            asked_between: (99, 101),
            domus: domus.iter().map(checked).collect(),
        })
        .0
    }

    fn health_here(&mut self) -> &mut Health {
        self.here.health.as_mut().unwrap()
    }

    fn health_there(&mut self) -> &mut Health {
        self.there.health.as_mut().unwrap()
    }
}

fn options_in_force(health: &mut Health) -> &mut Options {
    health.resources[0].options.as_mut().unwrap()
}

fn views_of(inventory: &mut Inventory) -> &mut [DomuView] {
    &mut inventory.health.as_mut().unwrap().views
}

/// The findings that have these words.
fn saying<'a>(found: &'a [Finding], words: &str) -> Vec<&'a Finding> {
    let has_words = |finding: &&Finding| finding.note.what.english().contains(words);
    found.iter().filter(has_words).collect()
}

fn worst(found: &[Finding]) -> Option<Severity> {
    found.iter().map(|f| f.severity).max()
}

fn has_fault_saying(found: &[Finding], words: &str) -> bool {
    saying(found, words).iter().any(|f| f.is_fault())
}

fn set(option: &str, policy: &str) -> AfterSplitBrain {
    AfterSplitBrain {
        resource: "r0".parse().unwrap(),
        option: option.into(),
        policy: policy.into(),
    }
}

#[test]
fn a_healthy_pair_is_all_ok_and_lists_what_was_checked() {
    let found = well().findings();
    assert_eq!(worst(&found), Some(Severity::Ok), "{found:#?}");
    let abouts: Vec<String> = found.iter().map(|f| f.subject.to_string()).collect();
    assert_eq!(
        abouts,
        [
            "key",
            "table",
            "dom0-a",
            "dom0-b",
            "dom0-a",
            "dom0-b",
            "web -> dom0-b"
        ]
    );
    assert!(!has_faults(&found) && !has_unreachable_peer(&found));
}

/// Each thing that can be wrong: a part of its message, and its level. Each has advice.
#[test]
fn everything_that_can_be_wrong_is_reported() {
    type Spoil = fn(&mut Fixture);
    let cases: [(&str, Severity, Spoil); 39] = [
        ("no space left", Severity::Critical, |f| {
            f.health_there().is_etc_xen_full = true
        }),
        ("waits without limit for its peer", Severity::Warning, |f| {
            f.health_here().waits_at_boot = true
        }),
        ("/etc is read-only", Severity::Critical, |f| {
            f.health_here().is_etc_xen_read_only = true
        }),
        ("DRBD is not started at boot", Severity::Warning, |f| {
            f.health_there().drbd_disabled = true
        }),
        (
            "does not have this host, only xen1",
            Severity::Critical,
            |f| f.health_here().hosts_named_instead = vec!["xen1".into()],
        ),
        ("is outdated, a duplicate of", Severity::Warning, |f| {
            f.is_copied = false
        }),
        ("/k is missing", Severity::Critical, |f| {
            f.key = KeyState::Missing
        }),
        ("(mode 0644)", Severity::Critical, |f| {
            f.key = KeyState::Mode(0o644)
        }),
        ("(mode 0620)", Severity::Critical, |f| {
            f.key = KeyState::Mode(0o620)
        }),
        ("does not belong to root", Severity::Critical, |f| {
            f.key = KeyState::NotOwnedByRoot
        }),
        ("has a passphrase", Severity::Critical, |f| {
            f.key = KeyState::HasPassphrase
        }),
        ("entry ignored", Severity::Critical, |f| {
            f.table.push(Fault::new(1, 1, "no host", ""))
        }),
        ("cannot connect back", Severity::Critical, |f| {
            f.health_there().reverse_ssh_error = Some("Permission denied".into())
        }),
        ("clock is 42 s ahead", Severity::Warning, |f| {
            f.there.now = Moment(143)
        }),
        ("clock is 42 s behind", Severity::Warning, |f| {
            f.there.now = Moment(57)
        }),
        ("xen-migrate 2, here", Severity::Warning, |f| {
            f.there.version = "2".into()
        }),
        ("xm and xl cannot migrate", Severity::Critical, |f| {
            f.there.toolstack = Toolstack::Xm
        }),
        ("no migration to the older one", Severity::Warning, |f| {
            f.health_there().xen = "4.18.0".into()
        }),
        ("DRBD 9.2.16, here", Severity::Warning, |f| {
            f.health_there().major_version = Some(DrbdVersion::V9);
            f.health_there().drbd_module_version = Some("9.2.16".into());
        }),
        ("block-drbd is missing", Severity::Critical, |f| {
            f.health_there().views[0]
                .disks
                .to_mut()
                .push(testing::disk(Some("r0")))
        }),
        ("(disable_sendpage)", Severity::Warning, |f| {
            f.health_here().disable_sendpage = Some(false)
        }),
        ("xen-drbd-auto has crashed", Severity::Warning, |f| {
            f.health_here().daemon_died = true
        }),
        ("drbd.conf: broken", Severity::Critical, |f| {
            f.there.read_errors.push("drbd.conf: broken".into())
        }),
        ("even if a peer is running it", Severity::Warning, |f| {
            auto(f, &["/etc/xen/auto/web"]);
            started_by_xendomains(f);
            f.health_here().block_drbd_is_ours = Some(false);
        }),
        ("xendomains starts web at boot", Severity::Warning, |f| {
            auto(f, &[]);
            f.here.configs[0].path = "/etc/xen/auto/web".into();
            started_by_xendomains(f);
            f.health_here().block_drbd_is_ours = Some(false);
        }),
        ("was left enabled", Severity::Warning, |f| {
            options_in_force(f.health_there()).two_primaries = true
        }),
        ("not those of drbd.conf", Severity::Warning, |f| {
            options_in_force(f.health_here()).fencing = Fencing::Stonith
        }),
        ("cannot read the DRBD options", Severity::Warning, |f| {
            f.health_here().resources[0].options = None
        }),
        ("two Primaries are always allowed", Severity::Warning, |f| {
            for health in [
                f.here.health.as_mut().unwrap(),
                f.there.health.as_mut().unwrap(),
            ] {
                health.resources[0].configured.options.two_primaries = true;
                options_in_force(health).two_primaries = true;
            }
        }),
        ("(split brain): r0", Severity::Warning, |f| {
            unfenced(f.health_here())
        }),
        ("(split brain): r0", Severity::Warning, |f| {
            unfenced(f.health_here());
            f.health_here().major_version = Some(DrbdVersion::V83);
            f.health_there().major_version = Some(DrbdVersion::V83);
        }),
        (
            "discard-younger-primary of r0 can discard data",
            Severity::Warning,
            |f| both(f, set("after-sb-0pri", "discard-younger-primary")),
        ),
        (
            "discard-secondary of r0 can discard data",
            Severity::Warning,
            |f| both(f, set("after-sb-1pri", "discard-secondary")),
        ),
        (
            "discard-by-dice of r0 can discard data",
            Severity::Warning,
            |f| both(f, set("after-sb-0pri", "discard-by-dice")),
        ),
        ("DRBD will not reconnect", Severity::Critical, |f| {
            f.health_here()
                .after_split_brain
                .push(set("after-sb-0pri", "discard-zero-changes"))
        }),
        ("dom0-b has ", Severity::Critical, |f| {
            f.health_there().views[0].free_memory = 100
        }),
        ("has no bridge", Severity::Critical, |f| {
            f.health_there().views[0].interfaces.clear()
        }),
        ("without its config", Severity::Warning, |f| {
            f.health_there().views[0].config = IfRequested::Known(None)
        }),
        ("interrupted migration", Severity::Critical, interrupted),
    ];
    for (words, level, spoil) in cases {
        let mut fixture = well();
        spoil(&mut fixture);
        // The script is needed only if a disk uses it.
        if words.contains("block-drbd") {
            fixture.health_there().block_drbd = false;
        }
        let found = fixture.findings();
        let text = saying(&found, words);
        assert!(!text.is_empty(), "{words}: {found:#?}");
        // These are messages of a parser or a program, which need no advice.
        let speaks_for_itself = ["entry ignored", "drbd.conf: broken"].contains(&words);
        assert!(
            text.iter()
                .all(|f| f.severity == level && f.note.advice.is_empty() == speaks_for_itself),
            "{words}: {text:#?}"
        );
        assert_eq!(worst(&found), Some(level), "{words}: {found:#?}");
        assert_eq!(has_faults(&found), level == Severity::Critical, "{words}");
    }
}

#[test]
fn an_entry_without_a_domu_is_a_typing_error() {
    let mut fixture = well();
    for health in [&mut fixture.here.health, &mut fixture.there.health] {
        let end = &mut health.as_mut().unwrap().views[0];
        end.domains.clear();
        end.config = IfRequested::Known(None);
        end.state_entry = None;
        end.replicas.clear();
    }
    let found = fixture.findings();
    let text = found.iter().find(|f| f.is_fault()).unwrap();
    assert_eq!(
        text.note.what.english(),
        "/etc/xen/migrate-tab.txt:1: no domU or config named \"web\""
    );
}

fn auto(fixture: &mut Fixture, also: &[&str]) {
    let mut web = config("web", "/etc/xen/drbd-auto/web.cfg", &["r0"]);
    web.other_paths = also.iter().map(|p| p.to_string()).collect();
    fixture.here.configs.push(web);
}

fn started_by_xendomains(fixture: &mut Fixture) {
    let fix = AutoFolderFix::ByHand("/etc/xen/auto/web".into());
    let starts = &mut fixture.health_here().xendomains.starts;
    starts.insert("web".parse().unwrap(), fix);
}

fn interrupted(fixture: &mut Fixture) {
    let leaving = testing::state_entry(MigrationState::Leaving);
    fixture.health_here().views[0].state_entry = Some(leaving);
}

fn unfenced(health: &mut Health) {
    health.resources[0].configured.options.fencing = Fencing::DontCare;
    options_in_force(health).fencing = Fencing::DontCare;
}

fn both(fixture: &mut Fixture, set: AfterSplitBrain) {
    fixture.health_here().after_split_brain.push(set.clone());
    fixture.health_there().after_split_brain.push(set);
}

#[test]
fn a_policy_that_discards_no_written_data_is_no_warning() {
    for (zero, one, level) in [
        ("discard-zero-changes", "consensus", Severity::Ok),
        ("discard-zero-changes", "violently-as0p", Severity::Ok),
        ("discard-least-changes", "consensus", Severity::Warning),
        (
            "discard-zero-changes",
            "discard-secondary",
            Severity::Warning,
        ),
    ] {
        let mut fixture = well();
        both(&mut fixture, set("after-sb-0pri", zero));
        both(&mut fixture, set("after-sb-1pri", one));
        let found = fixture.findings();
        assert_eq!(worst(&found), Some(level), "{zero} {one}: {found:#?}");
        assert_eq!(
            found.iter().filter(|f| f.code == "after-sb").count(),
            4,
            "listed all the same: {found:#?}"
        );
    }
}

#[test]
fn options_may_differ_while_a_migration_runs() {
    let mut fixture = well();
    options_in_force(fixture.health_there()).two_primaries = true;
    fixture.health_there().views[0].receive_lock_holder = Some(LockHolder::running("migrate2"));
    let found = fixture.findings();
    assert!(
        saying(&found, "without a migration").is_empty(),
        "{found:#?}"
    );
    assert!(
        !has_faults(&found),
        "it will have ended tomorrow: {found:#?}"
    );
}

#[test]
fn an_unreachable_peer_is_one_fault() {
    let found = well().asked(Err(no_answer("No route to host", Some("ssh root@dom0-b"))));
    let text: Vec<&Finding> = found.iter().filter(|f| f.is_fault()).collect();
    assert_eq!(text.len(), 1, "{found:#?}");
    assert_eq!(
        text[0].note.what,
        msg!("unreachable ({})", "No route to host")
    );
    assert!(has_unreachable_peer(&found) && !has_faults(&found));
    // Together with a fault that was found here.
    let mut fixture = well();
    fixture.key = KeyState::Mode(0o644);
    let found = fixture.asked(Err(no_answer("no", None)));
    assert!(has_unreachable_peer(&found) && has_faults(&found));
}

#[test]
fn a_name_that_leads_to_another_host_is_a_fault() {
    let fixture = well();
    let found = fixture.asked(Ok(fixture.here.clone()));
    assert!(has_fault_saying(&found, "leads to this host"), "{found:#?}");
    let mut other = fixture.there.clone();
    other.host = "dom0-c".parse().unwrap();
    assert!(has_faults(&fixture.asked(Ok(other))));
}

#[test]
fn for_a_domu_that_is_away_its_return_is_checked() {
    let mut fixture = well();
    let (mut here, mut there) = testing::pair();
    std::mem::swap(&mut here.domains, &mut there.domains);
    std::mem::swap(&mut here.replicas, &mut there.replicas);
    std::mem::swap(&mut here.disks, &mut there.disks);
    std::mem::swap(&mut here.bridges_used, &mut there.bridges_used);
    here.state_entry = Some(testing::state_entry(MigrationState::Away));
    there.state_entry = Some(testing::state_entry(MigrationState::Visiting));
    there.state_entry.as_mut().unwrap().host = here.host.clone();
    fixture.here.health = Some(Box::new(health_of(here)));
    fixture.there.health = Some(Box::new(health_of(there)));
    let found = fixture.findings();
    assert!(
        found
            .iter()
            .any(|f| f.subject.to_string() == "web <- dom0-b" && f.severity == Severity::Ok),
        "{found:#?}"
    );
    fixture.health_here().views[0].free_memory = 10;
    let found = fixture.findings();
    let text = found.iter().find(|f| f.code == "memory").unwrap();
    assert_eq!(text.severity, Severity::Critical);
    let what = text.note.what.english();
    assert!(what.starts_with("dom0-a has 10 MiB free"), "{what}");

    // A domU that was started there by hand is sent to this host only if the state file or the
    // table there names it.
    fixture.health_here().views[0].free_memory = 4096;
    fixture.health_there().views[0].state_entry = None;
    let found = fixture.findings();
    let text = found.iter().find(|f| f.code == "way-back").unwrap();
    assert!(
        text.severity == Severity::Critical
            && text.note.what.english().contains("no entry for web"),
        "{text:#?}"
    );
    fixture.health_there().views[0].table_hosts = Some(vec!["dom0-a".parse().unwrap()]);
    assert!(!has_faults(&fixture.findings()));
}

/// A third host like dom0-b.
fn third(fixture: &Fixture) -> Inventory {
    let mut third = fixture.there.clone();
    third.host = "dom0-c".parse().unwrap();
    for end in views_of(&mut third) {
        end.host = "dom0-c".parse().unwrap();
    }
    third
}

fn subjects_of_faults(found: &[Finding]) -> Vec<String> {
    let faults = found.iter().filter(|f| f.is_fault());
    faults.map(|f| f.subject.to_string()).collect()
}

#[test]
fn each_host_of_an_entry_is_checked_and_a_problem_here_is_reported_once() {
    let fixture = well();
    let found = fixture.check([Ok(fixture.there.clone()), Ok(third(&fixture))], &["web"]);
    assert_eq!(worst(&found), Some(Severity::Ok), "{found:#?}");
    assert_eq!(
        found
            .iter()
            .filter(|f| f.subject.to_string().starts_with("web -> "))
            .count(),
        2
    );

    // The second host of an entry is used when the first is dead.
    let mut spoilt = third(&fixture);
    views_of(&mut spoilt)[0].interfaces.clear();
    let found = fixture.check([Ok(fixture.there.clone()), Ok(spoilt)], &["web"]);
    assert_eq!(subjects_of_faults(&found), ["web -> dom0-c"], "{found:#?}");
    assert!(has_faults(&found));

    let mut fixture = well();
    interrupted(&mut fixture);
    let found = fixture.check([Ok(fixture.there.clone()), Ok(third(&fixture))], &["web"]);
    assert_eq!(subjects_of_faults(&found), ["web"], "{found:#?}");
}

#[test]
fn problems_of_this_host_are_reported_if_no_peer_answers() {
    let no = || Err(no_answer("No route to host", Some("ssh root@dom0-b")));
    let mut fixture = well();
    let found = fixture.check([no(), no()], &["web"]);
    let unchecked = saying(&found, "not checked, its peers are unreachable");
    assert!(!unchecked.is_empty(), "{found:#?}");
    assert!(has_unreachable_peer(&found) && !has_faults(&found));
    interrupted(&mut fixture);
    let found = fixture.check([no(), no()], &["web"]);
    assert!(
        has_faults(&found) && saying(&found, "not checked").is_empty(),
        "{found:#?}"
    );
    // A replication link that is down together with its host has no finding of its own.
    let mut fixture = well();
    fixture.health_here().views[0].replicas[0].replica.peers[0].connection =
        crate::core::drbd::Connection::Connecting;
    assert!(!has_faults(&fixture.check([no(), no()], &["web"])));
}

#[test]
fn without_the_key_a_migration_is_checked_by_what_this_host_shows() {
    let mut fixture = well();
    fixture.key = KeyState::Missing;
    let found = fixture.asked(Err(no_answer("no key", None)));
    assert_eq!(subjects_of_faults(&found), ["key"], "{found:#?}");
    assert!(has_unreachable_peer(&found));
    // Nothing promotes a `phy:` disk on the peer then.
    fixture.health_here().views[0].disks.to_mut()[0].promoter =
        crate::core::storage::Promoter::Nobody;
    let found = fixture.asked(Err(no_answer("no key", None)));
    assert!(has_fault_saying(&found, "is phy:"), "{found:#?}");
}

#[test]
fn all_domus_together_are_planned_as_by_migrate_all() {
    // Both fit on either host alone; together they need both hosts.
    let mut fixture = well();
    let mut mail = fixture.health_here().views[0].clone();
    mail.domu = "mail".parse().unwrap();
    mail.domains[0].domain.name = "mail".into();
    fixture.health_here().views.push(mail);
    let mut mail_there = fixture.health_there().views[0].clone();
    mail_there.domu = "mail".parse().unwrap();
    fixture.health_there().views.push(mail_there);
    let free = |survey: &mut Inventory, mib: u64| {
        for end in views_of(survey) {
            end.free_memory = mib;
        }
    };
    let (mut two, mut three) = (fixture.there.clone(), third(&fixture));
    free(&mut two, 600);
    free(&mut three, 600);
    let found = fixture.check([Ok(two.clone()), Ok(three.clone())], &["web", "mail"]);
    assert!(!has_faults(&found), "{found:#?}");
    free(&mut three, 100);
    let found = fixture.check([Ok(two), Ok(three)], &["web", "mail"]);
    let all = found
        .iter()
        .find(|f| f.subject.to_string() == "ALL")
        .unwrap();
    assert_eq!(all.severity, Severity::Warning);
    let what = all.note.what.english();
    assert!(
        what.contains("not enough memory on the other hosts"),
        "{what}"
    );
}
