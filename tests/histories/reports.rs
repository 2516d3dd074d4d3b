//! Compares what the hosts report with the truth, and with each other.

use crate::failure::{Failure, Rule, Verdict, fail};
use crate::game::{Game, run_on};
use crate::replicas;
use crate::site::Domu;
use crate::{green, obstacles, truth};
use serde_json::Value;
use sim::judge::alarms;
use sim::{Fleet, Lab, Ran};

/// The output of a command with `--json`.
struct Report {
    ran: Ran,
    json: Value,
}

impl Report {
    fn of(lab: &Lab, host: &str, command: &str) -> Verdict<Report> {
        let ran = run_on(lab, host, command);
        match serde_json::from_str(&ran.out) {
            Ok(json) => Ok(Report { ran, json }),
            Err(_) => fail(Rule::Result, format!("`{command}` prints no JSON"), &[&ran]),
        }
    }

    /// `Null` if the domU is not listed.
    fn line(&self, domu: &Domu) -> &Value {
        let mut lines = self.json["domus"].as_array().into_iter().flatten();
        lines
            .find(|line| line["domu"] == domu.name)
            .unwrap_or(&Value::Null)
    }

    fn state(&self, domu: &Domu) -> &str {
        self.line(domu)["state"].as_str().unwrap_or("not listed")
    }

    fn shows_off(&self, domu: &Domu) -> bool {
        self.line(domu)["shown"]["state"] == "off"
    }

    fn place(&self, domu: &Domu) -> &str {
        self.line(domu)["host"].as_str().unwrap_or("no host")
    }

    fn says(&self, domu: &Domu) -> String {
        let (state, place) = (self.state(domu), self.place(domu));
        format!(
            "`{}` has {} {state} on {place}",
            self.ran.command, domu.name
        )
    }

    fn first_note(&self, domu: &Domu) -> Option<&str> {
        let notes = self.line(domu)["notes"].as_array().into_iter().flatten();
        // That of a visitor is no problem.
        notes
            .filter_map(Value::as_str)
            .find(|note| !note.starts_with("its home is"))
    }

    fn has_failover_risk(&self, domu: &Domu) -> bool {
        let mut risks = self.json["failover_risks"].as_array().into_iter().flatten();
        risks.any(|risk| risk["domus"][0] == domu.name)
    }

    fn has_problem(&self) -> bool {
        self.ran.code != 0
    }
}

/// What one host reports.
struct View {
    host: &'static str,
    local: Report,
    fleet: Report,
    /// It has a key, and reaches all hosts.
    sees_all: bool,
}

pub fn judge(game: &mut Game<'_>) -> Verdict {
    // DRBD has not noticed a loss yet, or a disk is being released.
    if !game.lab.is_steady() {
        return Ok(());
    }
    // The one case in which that is excused: there is no true place to compare with.
    if game
        .site
        .domus
        .iter()
        .any(|domu| game.lab.runs_on(domu.name).len() > 1)
    {
        return Ok(());
    }
    game.note(alarms::missing_guests_are_critical(&game.lab).map_err(Failure::from));
    let lab = game.frozen_copy();
    let truth = lab.fleet();
    let mut views = Vec::new();
    for host in game.hosts_on() {
        let reaches_all = game
            .site
            .hosts()
            .iter()
            .all(|other| truth::can_ask(&truth, host, other));
        views.push(View {
            host,
            local: Report::of(&lab, host, "xen-migrate status --json --exit-code")?,
            fleet: Report::of(&lab, host, "xen-migrate status --fleet --json --exit-code")?,
            sees_all: reaches_all,
        });
    }
    for view in &views {
        for domu in &game.site.domus {
            game.note(judge_place(&truth, view, domu));
            if !view.fleet.shows_off(domu) || !game.stops.was_asked(domu) {
                game.note(judge_problems(game, &truth, view, domu));
            }
        }
        game.note(judge_exit_codes(game, &truth, view));
        judge_hanging(game, &truth, view);
        judge_caps(game, &truth, view);
    }
    for domu in &game.site.domus {
        game.note(compare_hosts(&views, domu));
        if let Some(view) = views.iter().rfind(|view| domu.hosts.contains(&view.host)) {
            game.note(compare_with_where(&lab, view, domu));
        }
    }
    // One host is enough: the metrics have the words of its `status`.
    if let Some(view) = views.last() {
        game.note(judge_metrics(game, &lab, view.host));
        game.note(judge_autostart_status(game, &lab, view.host));
    }
    let is_green = |view: &View| view.sees_all && !view.fleet.has_problem();
    if views.iter().all(is_green) {
        green::judge(game);
    }
    Ok(())
}

/// No report has a domU running where it does not, and none misses one that it can see.
fn judge_place(truth: &Fleet, view: &View, domu: &Domu) -> Verdict {
    let place = truth::runs_on(truth, domu);
    for (report, must_see) in [
        (&view.local, place == Some(view.host)),
        (&view.fleet, view.sees_all),
    ] {
        let is_false = report.state(domu) == "running" && Some(report.place(domu)) != place;
        let is_missed = must_see && place.is_some_and(|place| place != report.place(domu));
        // An interrupted migration is listed with either of its hosts.
        let is_interrupted = report.first_note(domu).is_some() && report.state(domu) != "absent";
        if is_false || is_missed && !is_interrupted {
            let what = format!(
                "{}; it runs on {}",
                report.says(domu),
                place.unwrap_or("no host")
            );
            return fail(Rule::Truth, what, &[&report.ran]);
        }
        // Nothing runs between the steps of a history, except what has lost its other half.
        if report.state(domu) == "migrating" && view.sees_all && std::ptr::eq(report, &view.fleet) {
            return fail(
                Rule::Truth,
                format!("{}; nothing migrates", report.says(domu)),
                &[&report.ran],
            );
        }
    }
    Ok(())
}

fn judge_problems(game: &Game<'_>, truth: &Fleet, view: &View, domu: &Domu) -> Verdict {
    match truth::in_order(truth, domu) {
        Ok(_) if truth::is_whole(truth) && !obstacles::is_half_edited(game, domu) => {
            let fleet = view.sees_all.then_some(&view.fleet);
            for report in [&view.local].into_iter().chain(fleet) {
                if let Some(note) = report
                    .first_note(domu)
                    .filter(|note| !is_true(game, domu, note))
                {
                    let what = format!("`{}` says of a healthy domU: {note}", report.ran.command);
                    return fail(Rule::Truth, what, &[&report.ran]);
                }
            }
        }
        Ok(_) => {}
        Err(why) => {
            let is_down = truth::runs_on(truth, domu).is_none();
            let is_its_host = domu.hosts.contains(&view.host);
            if is_down && (view.sees_all || is_its_host) && !view.fleet.has_problem() {
                let what = format!("{} and no problem, but {why}", view.fleet.says(domu));
                return fail(Rule::Truth, what, &[&view.fleet.ran]);
            }
        }
    }
    Ok(())
}

/// A guest that cannot write is a problem on its host.
fn judge_hanging(game: &mut Game<'_>, truth: &Fleet, view: &View) {
    for domu in &game.site.domus {
        if truth::runs_on(truth, domu) != Some(view.host) || truth::writer(truth, domu).is_some() {
            continue;
        }
        let cause = if truth::lacks_quorum(truth, domu.name, view.host) {
            "no quorum"
        } else if truth::is_suspended_by_user(truth, domu, view.host) {
            "suspended"
        } else {
            "no disk"
        };
        game.situations
            .add(format!("judged: a guest that hangs is reported, {cause}"));
        if !view.local.has_problem() || view.local.first_note(domu).is_none() {
            let what = format!("{} and no problem, but it hangs", view.local.says(domu));
            game.note(fail(Rule::Truth, what, &[&view.local.ran]));
        }
    }
}

/// A cap that is left is a problem on its host, and no other cap is.
fn judge_caps(game: &mut Game<'_>, truth: &Fleet, view: &View) {
    for domu in &game.site.domus {
        if truth::runs_on(truth, domu) != Some(view.host) {
            continue;
        }
        let is_slowed = truth::slowed_on(truth, domu).contains(&view.host);
        if is_slowed {
            game.situations
                .add("judged: a cap that is left is reported");
        }
        let notes = view.local.line(domu)["notes"].to_string();
        if is_slowed != (notes.contains("still slowed") && view.local.has_problem()) {
            let what = format!("`status` is wrong about the cap of {}", domu.name);
            game.note(fail(Rule::Truth, what, &[&view.local.ran]));
        }
    }
}

/// A domU that runs without one of its hosts stays in `status`, `where` and the metrics.
pub fn judge_listed(game: &Game<'_>, domu: &Domu, place: &str) -> Verdict {
    let (lab, name) = (game.frozen_copy(), domu.name);
    let mut reports = vec![Report::of(&lab, place, "xen-migrate status --json")?];
    for host in &domu.hosts {
        if game.is_on(host) && game.truth(|fleet| truth::can_ask(fleet, host, place)) {
            let command = format!("xen-migrate where {name} --json");
            reports.push(Report::of(&lab, host, &command)?);
        }
    }
    for report in reports {
        if report.state(domu) != "running" || report.place(domu) != place {
            let what = format!("{}; it runs on {place}", report.says(domu));
            return fail(Rule::Service, what, &[&report.ran]);
        }
    }
    let metrics = run_on(&lab, place, "xen-drbd-auto status --metrics");
    if !is_running_in(&metrics, domu) {
        let what = format!("the metrics of {place} do not have {name} running");
        return fail(Rule::Service, what, &[&metrics]);
    }
    Ok(())
}

fn is_running_in(metrics: &Ran, domu: &Domu) -> bool {
    let running = format!("xen_drbd_domu{{domu=\"{}\",state=\"running\"", domu.name);
    metrics.out.contains(&running)
}

/// A domU that was started in spite of a `stop` is healthy in all that [`truth::in_order`] looks at.
fn is_true(game: &Game<'_>, domu: &Domu, note: &str) -> bool {
    let is_of_a_mark = note.contains("marked as stopped") || note.contains("not told of its start");
    is_of_a_mark && game.stops.was_asked(domu) || replicas::confirms(game, domu, note)
}

fn judge_exit_codes(game: &Game<'_>, truth: &Fleet, view: &View) -> Verdict {
    let (local, fleet) = (&view.local, &view.fleet);
    // `stop` has named the hosts that it could not tell.
    let is_untold = |domu| fleet.shows_off(domu) && !local.shows_off(domu);
    // A host that asks no other knows the disks of a domU that is away only by its own config.
    let is_misled = obstacles::has_wrong_config(game) || game.site.domus.iter().any(is_untold);
    if local.has_problem() && !fleet.has_problem() && !is_misled {
        let what = "`status` has a problem that `status --fleet` on the same host lacks";
        return fail(Rule::Agreement, what, &[&local.ran, &fleet.ran]);
    }
    let is_fine = |domu| {
        truth::in_order(truth, domu).is_ok()
            && fleet.first_note(domu).is_none()
            && !(fleet.has_failover_risk(domu) && obstacles::is_half_edited(game, domu))
    };
    let is_healthy = truth::is_whole(truth) && game.site.domus.iter().all(is_fine);
    if is_healthy && view.sees_all && fleet.has_problem() {
        let what = format!(
            "all is healthy, and `status --fleet` exits with {}",
            fleet.ran.code
        );
        return fail(Rule::Truth, what, &[&fleet.ran]);
    }
    Ok(())
}

/// Hosts that see everything say the same.
fn compare_hosts(views: &[View], domu: &Domu) -> Verdict {
    let reports: Vec<&Report> = views
        .iter()
        .filter(|view| view.sees_all)
        .map(|view| &view.fleet)
        .collect();
    for (a, b) in reports.iter().zip(reports.iter().skip(1)) {
        if let Some(key) = difference(a, b, domu) {
            let (first, second) = (&a.line(domu)[key], &b.line(domu)[key]);
            let what = format!(
                "the {key} of {} is {first} on one host, {second} on another",
                domu.name
            );
            return fail(Rule::Agreement, what, &[&a.ran, &b.ran]);
        }
        if a.has_problem() != b.has_problem() {
            let what = "`status --fleet` has a problem on one host, and none on another";
            return fail(Rule::Agreement, what, &[&a.ran, &b.ran]);
        }
    }
    Ok(())
}

fn compare_with_where(lab: &Lab, view: &View, domu: &Domu) -> Verdict {
    let found = Report::of(
        lab,
        view.host,
        &format!("xen-migrate where {} --json", domu.name),
    )?;
    if difference(&found, &view.fleet, domu).is_some() && !view.fleet.line(domu).is_null() {
        let what = format!("{}, but {}", found.says(domu), view.fleet.says(domu));
        return fail(Rule::Agreement, what, &[&found.ran, &view.fleet.ran]);
    }
    Ok(())
}

fn difference(a: &Report, b: &Report, domu: &Domu) -> Option<&'static str> {
    // Of two copies, each host names its own first.
    let copies = a.line(domu)["copies"].as_array().map_or(0, Vec::len);
    ["state", "host", "home"]
        .into_iter()
        .filter(|key| *key != "host" || copies < 2 || a.state(domu) != "paused")
        .find(|key| a.line(domu)[key] != b.line(domu)[key])
}

fn judge_metrics(game: &Game<'_>, lab: &Lab, host: &str) -> Verdict {
    let ran = run_on(lab, host, "xen-drbd-auto status --metrics");
    for domu in &game.site.domus {
        let has_copy =
            game.truth(|fleet| truth::copies(fleet, domu).iter().any(|(on, _)| *on == host));
        // Without asking, a host cannot tell that from a domU that runs there. Its own host reports it.
        let is_left_primary = game.truth(|fleet| truth::is_primary_anywhere(fleet, domu));
        if is_running_in(&ran, domu)
            && game.runs_on(domu).is_none()
            && (has_copy || game.truth(truth::is_whole) && !is_left_primary)
        {
            let what = format!("the metrics have {} running; it runs on no host", domu.name);
            return fail(Rule::Truth, what, &[&ran]);
        }
    }
    Ok(())
}

/// `xen-drbd-auto status` shows what a domU does now, and not what was once decided.
fn judge_autostart_status(game: &Game<'_>, lab: &Lab, host: &str) -> Verdict {
    let ran = run_on(lab, host, "xen-drbd-auto status");
    for domu in &game.site.domus {
        let mut rows = ran.out.lines();
        let Some(row) = rows.find_map(|line| line.strip_prefix(domu.name)) else {
            continue;
        };
        let state = row.trim_start().split("  ").next().unwrap_or_default();
        let is_shown_here = ["running", "force-started"].contains(&state);
        if is_shown_here && game.runs_on(domu) != Some(host) {
            let what = format!(
                "`{}` has {} running here; it is not",
                ran.command, domu.name
            );
            return fail(Rule::Truth, what, &[&ran]);
        }
    }
    Ok(())
}
