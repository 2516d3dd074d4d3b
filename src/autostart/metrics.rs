//! `xen-drbd-auto status --metrics`: the status in the text format of Prometheus (version 0.0.4),
//! for the node exporter's textfile collector. `xen-drbd-metrics.timer` writes it every minute.
//!
//! It asks no other host, because it runs so often. An unknown value is left out: 0 would be wrong.
//!
//! [`print()`] gathers a [`MetricsInput`], whose `write_*` methods each add one group of metrics.
//! The names and help texts of the metrics have words of their own: the "record" is the state file,
//! a "guard" is the DRBD options that a claim sets, an "open window" is a resource whose options a
//! migration has yet to restore, and a "look" is a round of the daemon.

use crate::core::autostart::boot_state::BootState;
use crate::core::fleet::diagnosis::Verdict;
use crate::core::fleet::failover::Rehearsal;
use crate::core::fleet::model::{Domu, Fleet};
use crate::core::report::exit::CommandResult;
use crate::core::report::names::join;
use crate::core::stored::state_file::{MigrationState, Moment, StateFile};
use crate::fleet::LocalStatus;
use crate::host::context::Context;
use crate::host::observe::{cluster_status, hostname};
use crate::host::remember::inspect_host;
use crate::host::store::last_migration::LastMigration;
use crate::host::store::{autostart_files, boot_record, state_file};
use crate::system::{LockHolder, LockHolderState, To};
use std::collections::BTreeSet;
use std::fmt::Display;
use strum::VariantArray;

/// Prints the metrics. The exit code is always 0, because alerts are the job of Prometheus.
pub(crate) fn print(context: Context<'_>) -> CommandResult<i32> {
    let system = context.system;
    let status = local_status(context);
    let status = status.as_ref();
    let fleet = status.map(|it| &it.fleet);
    let rehearsal = fleet.map(|it| Rehearsal::of_standby(it, &it.domus()));
    let input = MetricsInput {
        boot_state: autostart_files::try_boot_state(system).ok(),
        daemon: system.lock_holder(autostart_files::DAEMON),
        state_file: hostname::host(system)
            .ok()
            .and_then(|us| state_file::read(system, &us).ok()),
        latest_migration: boot_record::read(system).last_migration.clone(),
        domus: status.map(LocalStatus::domus),
        missing_domus: status.map(missing_domus).unwrap_or_default(),
        rehearsal: rehearsal.unwrap_or_default(),
        is_cluster_ready: fleet
            .filter(|it| it.has_cluster())
            .map(Fleet::is_cluster_ready),
        now: Moment::from(system.now()),
    };
    context.console.say(To::Machine, input.text().trim_end());
    Ok(0)
}

fn local_status(context: Context<'_>) -> Option<LocalStatus> {
    let host_state = inspect_host(context).ok()?;
    let cluster = cluster_status::report(context.system, &host_state.host, &host_state.drbd);
    // Without names, the status has all domUs.
    let mut status = LocalStatus::from_host_state(context, host_state, &[]).ok()?;
    status.add_capacity(context.system);
    status.fleet.here.cluster = cluster;
    Some(status)
}

/// The guests of other hosts that are down, for all that this standby sees. A dead host has no
/// metrics that could tell of them. An unknown guest goes by the name of its disk.
fn missing_domus(status: &LocalStatus) -> BTreeSet<String> {
    let disks = status.fleet.unclaimed_disks().into_iter();
    let mut names: BTreeSet<String> = disks.map(ToString::to_string).collect();
    for domu in status.fleet.domus() {
        if domu.verdict() == Verdict::Down {
            names.insert(domu.name.to_string());
        }
    }
    for own in status.domus() {
        names.remove(own.name.as_str());
    }
    names
}

/// The labels of one domU in the metrics.
fn domu_labels(domu: &Domu<'_>) -> String {
    labels(&[
        ("domu", domu.name.as_str()),
        ("state", domu.state().label()),
        ("drbd", domu.drbd_health().label()),
    ])
}

/// Everything that the metrics are computed from.
struct MetricsInput<'a> {
    /// `None` if the file cannot be read.
    boot_state: Option<BootState>,
    /// The daemon of `xen-drbd-auto`, which waits until domUs can be started. `None`: none runs.
    daemon: Option<LockHolder>,
    /// `None` if the file is damaged, or this host's name cannot be read.
    state_file: Option<StateFile>,
    latest_migration: Option<LastMigration>,
    /// `None` if Xen does not answer.
    domus: Option<Vec<Domu<'a>>>,
    missing_domus: BTreeSet<String>,
    /// What this host would start if one of its peers died.
    rehearsal: Rehearsal,
    /// `None` without a cluster.
    is_cluster_ready: Option<bool>,
    now: Moment,
}

/// All values of the label `decision`, which must be all that `StartOutcome::json_name` returns.
/// Each is always printed, so that a value that falls to 0 is visible.
const DECISIONS: [&str; 8] = [
    "fault", "exists", "migrated", "ignored", "claim", "wait", "started", "forced",
];

impl MetricsInput<'_> {
    fn text(&self) -> String {
        let mut output = MetricsText::default();
        let daemon_state = self.daemon.as_ref().map(|holder| holder.state);
        if daemon_state != Some(LockHolderState::Unknown) {
            output.unlabelled_metric(
                "xen_drbd_daemon_up",
                "Whether the waiting daemon is there.",
                u64::from(self.daemon.is_some()),
            );
        }
        if let Some(boot_state) = &self.boot_state {
            self.write_autostart(&mut output, boot_state);
        }
        output.unlabelled_metric(
            "xen_drbd_record_readable",
            "Whether the record of what went where could be read.",
            u64::from(self.state_file.is_some()),
        );
        if let Some(state_file) = &self.state_file {
            write_state_file(&mut output, state_file);
        }
        if let Some(latest_migration) = &self.latest_migration {
            write_latest_migration(&mut output, latest_migration);
        }
        self.write_domus(&mut output);
        if let Some(is_ready) = self.is_cluster_ready {
            output.unlabelled_metric(
                "xen_drbd_cluster_ready",
                "1 if the cluster would fence a dead host and fail it over, as far as this host can tell.",
                u64::from(is_ready),
            );
        }
        output.0
    }

    fn write_domus(&self, output: &mut MetricsText) {
        output.unlabelled_metric(
            "xen_drbd_xen_up",
            "Whether Xen has answered.",
            u64::from(self.domus.is_some()),
        );
        let domus = self.domus.as_deref().unwrap_or_default();
        output.metric(
            "xen_drbd_domu",
            "The words of xen-migrate status for each domU; always 1.",
            domus.iter().map(|domu| (domu_labels(domu), 1)),
        );
        output.metric(
            "xen_drbd_domu_critical",
            "1 if the domU is or may be down, runs twice, or has lost its disk.",
            domus.iter().map(|domu| {
                (
                    labels(&[("domu", domu.name.as_str())]),
                    u8::from(domu.is_critical()),
                )
            }),
        );
        output.metric(
            "xen_drbd_domu_missing",
            "Another host's domU that should run, and that DRBD here does not show running; always 1.",
            self.missing_domus.iter().map(|domu| (labels(&[("domu", domu)]), 1)),
        );
        output.metric(
            "xen_drbd_failover_ready",
            "1 if this host could start the domU after the death of the host that runs it.",
            self.rehearsal.domus_with_host.iter().map(|(domu, host)| {
                (
                    labels(&[("domu", domu.as_str()), ("host", host.as_str())]),
                    u8::from(self.rehearsal.survives_host_death(domu)),
                )
            }),
        );
    }

    fn write_autostart(&self, output: &mut MetricsText, boot_state: &BootState) {
        let sample_of_decision = |decision| {
            let domus = boot_state.domus.values();
            let count = domus
                .filter_map(|domu| domu.entries.last())
                .filter(|latest| latest.outcome.json_name() == decision)
                .count();
            (labels(&[("decision", decision)]), count as u64)
        };
        output.metric(
            "xen_drbd_domus",
            "DomUs of /etc/xen/drbd-auto, by the last decision.",
            DECISIONS.map(sample_of_decision),
        );
        // If an admin has stopped the daemon, no domU is waiting, and there must be no alert.
        let waiting = boot_state
            .waiting_domus()
            .filter(|_| boot_state.daemon_stopped_at.is_none());
        output.metric(
            "xen_drbd_waiting_seconds",
            "How long a domU has been waiting to be started.",
            waiting.map(|(file, domu)| {
                // There always is a beginning, because the newest entry of a waiting domU is not final.
                let since = domu.waiting_since().map_or(0, |since| since.0);
                let seconds = self.now.0.saturating_sub(since);
                (
                    labels(&[("domu", domu.name(file)), ("file", file)]),
                    seconds,
                )
            }),
        );
        output.unlabelled_metric(
            "xen_drbd_daemon_wanted",
            "Whether there is something to wait for.",
            u64::from(boot_state.wants_a_daemon()),
        );
        if let Some(at) = boot_state.next_check.filter(|_| self.daemon.is_some()) {
            output.unlabelled_metric(
                "xen_drbd_next_look_timestamp_seconds",
                "When the daemon looks again at the latest.",
                at.0,
            );
        }
        output.unlabelled_metric(
            "xen_drbd_guards",
            "DRBD resources under a guard that a claim has not taken off.",
            boot_state.options_to_restore.len() as u64,
        );
    }
}

fn write_latest_migration(output: &mut MetricsText, latest_migration: &LastMigration) {
    let migration_labels = labels(&[
        ("domu", latest_migration.domu.as_str()),
        ("host", latest_migration.host.as_str()),
    ]);
    output.metric(
        "xen_drbd_last_migration_duration_seconds",
        "How long the last migration from this host took.",
        [(migration_labels.clone(), latest_migration.seconds)],
    );
    let pause = latest_migration.pause_ms.map(|ms| f64::from(ms) / 1000.0);
    output.metric(
        "xen_drbd_last_migration_pause_seconds",
        "How long the guest stood still in the last migration from this host.",
        pause.map(|seconds| (migration_labels.clone(), seconds)),
    );
    output.metric(
        "xen_drbd_last_migration_timestamp_seconds",
        "When the last migration from this host ended.",
        [(migration_labels, latest_migration.ended.0)],
    );
}

fn write_state_file(output: &mut MetricsText, state_file: &StateFile) {
    let entries = &state_file.state_entries;
    output.metric(
        "xen_drbd_record_domus",
        "DomUs on the record, by state; away: sent to another host.",
        MigrationState::VARIANTS.iter().map(|&state| {
            let count = entries.iter().filter(|entry| entry.state == state).count();
            (labels(&[("state", &state.to_string())]), count as u64)
        }),
    );
    output.unlabelled_metric(
        "xen_drbd_open_windows",
        "DRBD resources whose options may still differ from drbd.conf after a migration.",
        entries
            .iter()
            .map(|entry| entry.resources_to_restore.len() as u64)
            .sum(),
    );
}

/// The metrics in the text format of Prometheus, while they are being written.
#[derive(Default)]
struct MetricsText(String);

impl MetricsText {
    /// Adds a metric with its samples: the labels and the value of each. Without samples it is left
    /// out.
    fn metric<V: Display>(
        &mut self,
        name: &str,
        help: &str,
        samples: impl IntoIterator<Item = (String, V)>,
    ) {
        let mut samples = samples.into_iter().peekable();
        if samples.peek().is_some() {
            self.0 += &format!("# HELP {name} {help}\n# TYPE {name} gauge\n");
        }
        for (labels, value) in samples {
            self.0 += &format!("{name}{labels} {value}\n");
        }
    }

    fn unlabelled_metric(&mut self, name: &str, help: &str, value: u64) {
        self.metric(name, help, [(String::new(), value)]);
    }
}

/// The labels of a sample as Prometheus writes them: `{name="value",name="value"}`.
fn labels(labels: &[(&str, &str)]) -> String {
    let escaped = |value: &str| {
        let value = value.replace('\\', "\\\\").replace('"', "\\\"");
        value.replace('\n', "\\n")
    };
    let labels = labels
        .iter()
        .map(|(name, value)| format!("{name}=\"{}\"", escaped(value)));
    format!("{{{}}}", join(labels, ","))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::autostart::boot_state::StartOutcome;
    use crate::core::migration::testing::pair;
    use crate::core::report::message::Message;
    use crate::core::start::Decision;
    use crate::core::stored::state_file::StateEntry;

    fn input() -> MetricsInput<'static> {
        let mut boot_state = BootState {
            version: 1,
            ..BootState::default()
        };
        let wait = |why: &str| StartOutcome::Decided(Decision::wait(Message::plain(why)));
        let started = StartOutcome::Started(Message::plain("all well"));
        let rolled_back = StartOutcome::RolledBack(Message::plain("lost").into());
        boot_state.record_outcome("mail.cfg", Some("mail"), Moment(100), started);
        boot_state.record_outcome("web.cfg", Some("web"), Moment(100), wait("not connected"));
        boot_state.record_outcome("web.cfg", Some("web"), Moment(160), wait("a resync"));
        boot_state.record_outcome("a\"b\\c", None, Moment(170), rolled_back);
        let beta = "dom0-beta".parse().unwrap();
        let state_entry = |domu: &str, state, open: &[&str]| StateEntry {
            resources_to_restore: open.iter().map(|r| r.parse().unwrap()).collect(),
            ..StateEntry::new(&domu.parse().unwrap(), state, &beta, Moment(50))
        };
        let state_entries = vec![
            state_entry("db", MigrationState::Away, &[]),
            state_entry("ftp", MigrationState::Away, &["r0", "r1"]),
            state_entry("x", MigrationState::Visiting, &[]),
        ];
        let latest_migration = LastMigration {
            domu: "db".parse().unwrap(),
            host: "dom0-beta".parse().unwrap(),
            seconds: 42,
            pause_ms: Some(812),
            ended: Moment(50),
        };
        MetricsInput {
            is_cluster_ready: Some(true),
            boot_state: Some(boot_state),
            daemon: Some(LockHolder::running("waiting")),
            state_file: Some(StateFile {
                state_entries,
                ..StateFile::default()
            }),
            latest_migration: Some(latest_migration),
            domus: Some(vec![Domu::of(Box::leak(Box::new(pair().0)))]),
            missing_domus: BTreeSet::from(["mail".to_string()]),
            rehearsal: Rehearsal {
                domus_with_host: vec![("db".parse().unwrap(), "dom0-beta".parse().unwrap())],
                ..Rehearsal::default()
            },
            now: Moment(400),
        }
    }

    fn text_after(change: impl FnOnce(&mut MetricsInput<'_>)) -> String {
        let mut input = input();
        change(&mut input);
        input.text()
    }

    #[test]
    fn the_metrics_match_the_status() {
        let text = input().text();
        for line in [
            "xen_drbd_domus{decision=\"wait\"} 2",
            "xen_drbd_domus{decision=\"started\"} 1",
            "xen_drbd_domus{decision=\"fault\"} 0",
            // The time counts from the first decision to wait, also if the reason changed since.
            "xen_drbd_waiting_seconds{domu=\"web\",file=\"web.cfg\"} 300",
            "xen_drbd_waiting_seconds{domu=\"a\\\"b\\\\c\",file=\"a\\\"b\\\\c\"} 230",
            "xen_drbd_daemon_up 1",
            "xen_drbd_daemon_wanted 1",
            "xen_drbd_record_domus{state=\"away\"} 2",
            "xen_drbd_open_windows 2",
            "xen_drbd_last_migration_duration_seconds{domu=\"db\",host=\"dom0-beta\"} 42",
            "xen_drbd_last_migration_pause_seconds{domu=\"db\",host=\"dom0-beta\"} 0.812",
            "xen_drbd_domu{domu=\"web\",state=\"running\",drbd=\"ok\"} 1",
        ] {
            assert!(text.lines().any(|l| l == line), "{line}\n{text}");
        }
    }

    #[test]
    fn the_alerts_use_existing_metrics() {
        let text = input().text();
        let alerts = include_str!("../../debian/examples/prometheus-alerts.yml");
        let words = alerts.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let names: BTreeSet<&str> = words.filter(|w| w.starts_with("xen_drbd_")).collect();
        assert!(names.len() > 6, "{names:?}");
        for name in names {
            assert!(text.contains(&format!("# TYPE {name} gauge\n")), "{name}");
        }
    }

    #[test]
    fn unknown_values_are_left_out() {
        let text = text_after(|it| (it.state_file, it.latest_migration) = (None, None));
        assert!(text.contains("xen_drbd_record_readable 0\n"));
        for name in [
            "xen_drbd_record_domus",
            "xen_drbd_open_windows",
            "xen_drbd_last_migration",
        ] {
            assert!(!text.contains(name), "{text}");
        }
        well_formed(&text);
    }

    #[test]
    fn an_unreadable_diary_or_lock_is_not_zero() {
        let text = text_after(|it| it.boot_state = None);
        assert!(!text.contains("xen_drbd_domus"), "{text}");
        assert!(!text.contains("xen_drbd_daemon_wanted"), "{text}");
        let text = text_after(|it| it.daemon.as_mut().unwrap().state = LockHolderState::Unknown);
        assert!(!text.contains("xen_drbd_daemon_up"), "{text}");
        assert!(text.contains("xen_drbd_domus"), "{text}");
        well_formed(&text);
    }

    #[test]
    fn the_output_is_valid_for_prometheus() {
        well_formed(&input().text());
        well_formed(
            &MetricsInput {
                boot_state: Some(BootState::default()),
                daemon: None,
                state_file: None,
                latest_migration: None,
                domus: None,
                missing_domus: BTreeSet::new(),
                rehearsal: Rehearsal::default(),
                is_cluster_ready: None,
                now: Moment(0),
            }
            .text(),
        );
        for wrong in [
            "a 1\n",
            "# HELP a x\n# TYPE a gauge\na 1\na 1\n",
            "# HELP a x\n# TYPE a gauge\na{b=c} 1\n",
            "# HELP a x\n# TYPE a gauge\na one\n",
            "# HELP a x\n# TYPE a gauge\na{b=\"c} 1\n",
            "# HELP a x\n# TYPE a gauge\na 1",
        ] {
            assert!(
                std::panic::catch_unwind(|| well_formed(wrong)).is_err(),
                "{wrong}"
            );
        }
    }

    /// Checks the rules of the format ("Exposition formats", text format) and those of `promtool
    /// check metrics` that apply to gauges.
    fn well_formed(text: &str) {
        assert!(text.ends_with('\n'), "the last line must end");
        let (mut families, mut samples) = (BTreeSet::new(), BTreeSet::new());
        let mut family = String::new();
        let mut lines = text.lines();
        while let Some(line) = lines.next() {
            if let Some(help) = line.strip_prefix("# HELP ") {
                let (name, words) = help.split_once(' ').expect("a help text");
                assert!(is_name(name, true) && !words.is_empty(), "{line}");
                assert!(families.insert(name.to_string()), "{name} is there twice");
                assert_eq!(lines.next(), Some(format!("# TYPE {name} gauge").as_str()));
                // promtool reserves these suffixes for counters, and wants base units.
                assert!(
                    !name.ends_with("_total")
                        && !name.ends_with("_count")
                        && !name.contains("milli"),
                    "{name}"
                );
                family = name.to_string();
                continue;
            }
            let (what, value) = line.rsplit_once(' ').expect("a value");
            assert!(value.parse::<f64>().is_ok(), "{line}");
            assert!(samples.insert(what.to_string()), "{what} is there twice");
            let (name, labels) = what
                .split_once('{')
                .map_or((what, None), |(n, l)| (n, Some(l)));
            assert_eq!(name, family, "it stands under another's name");
            if let Some(labels) = labels {
                read_labels(labels);
            }
        }
    }

    fn read_labels(text: &str) {
        let mut rest = text;
        loop {
            let (name, after) = rest.split_once("=\"").expect("a label");
            assert!(is_name(name, false), "{text}");
            let mut escape = false;
            let end = after.find(|c| {
                let closing = c == '"' && !escape;
                escape = c == '\\' && !escape;
                closing
            });
            rest = &after[end.expect("the end of a label") + 1..];
            match rest {
                "}" => return,
                _ => rest = rest.strip_prefix(',').expect("a comma"),
            }
        }
    }

    fn is_name(name: &str, colon: bool) -> bool {
        let first = |c: char| c.is_ascii_alphabetic() || c == '_' || (colon && c == ':');
        name.starts_with(first) && name.chars().all(|c| first(c) || c.is_ascii_digit())
    }
}
