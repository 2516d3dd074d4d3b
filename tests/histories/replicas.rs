//! Connected replicas agree: in their data generation, in their data, and in their bitmaps.

use crate::failure::{Rule, Verdict, fail};
use crate::game::{Game, run_on};
use crate::site::Domu;
use crate::truth;
use sim::{Fleet, Ran};

/// How two connected `UpToDate` disks of the domU differ, if any do.
fn difference(fleet: &Fleet, domu: &Domu) -> Option<String> {
    for name in domu.resources() {
        let replicas = &fleet.resource(&name)?.on;
        for (host, ours) in replicas.iter().filter(|(_, it)| it.is_up_to_date()) {
            for (peer, _) in ours.connected() {
                let theirs = &replicas[peer];
                if !theirs.is_up_to_date() || !fleet.drbd_path(host, peer) {
                    continue;
                }
                if ours.current != theirs.current {
                    return Some(format!("{name} has two generations on {host} and {peer}"));
                }
                if ours.writes != theirs.writes {
                    return Some(format!("{name} has different data on {host} and {peer}"));
                }
            }
        }
    }
    None
}

/// Whether a note of `status` rightly says that connected disks disagree.
pub fn confirms(game: &Game<'_>, domu: &Domu, note: &str) -> bool {
    game.truth(|fleet| {
        if note.contains("different data generations") {
            return difference(fleet, domu).is_some();
        }
        let mut names = truth::possible_resources(domu);
        names.retain(|name| note.contains(&format!(" of {name} ")));
        let resources = names.iter().filter_map(|name| fleet.resource(name));
        let mut links = resources
            .flat_map(|it| it.on.values())
            .flat_map(|it| it.connected());
        note.contains("out of sync") && links.any(|(_, link)| link.out_of_sync() > 0)
    })
}

/// The names of the domUs whose connected disks agree.
pub fn agreeing(game: &Game<'_>) -> Vec<&'static str> {
    let domus = game.site.domus.iter();
    let agreeing = domus.filter(|domu| game.truth(|fleet| difference(fleet, domu)).is_none());
    agreeing.map(|domu| domu.name).collect()
}

/// After a successful `failover` or `recover`, the disks of the domU that it names agree, and so do
/// all that `agreed` before.
pub fn judge_success(game: &Game<'_>, ran: &Ran, agreed: &[&str]) -> Verdict {
    let words: Vec<&str> = ran.command.split(' ').collect();
    let ["xen-migrate", verb @ ("failover" | "recover"), ..] = words[..] else {
        return Ok(());
    };
    if ran.code != 0 || words.contains(&"--dry-run") {
        return Ok(());
    }
    for domu in &game.site.domus {
        let can_ask = |host: &&str| game.truth(|fleet| truth::can_ask(fleet, &ran.host, host));
        let sees_all = domu.hosts.iter().filter(|it| game.is_on(it)).all(can_ask);
        let is_promised = agreed.contains(&domu.name) || words.contains(&domu.name) && sees_all;
        if is_promised && let Some(how) = game.truth(|fleet| difference(fleet, domu)) {
            return fail(
                Rule::Result,
                format!("`{verb}` succeeds, and {how}"),
                &[ran],
            );
        }
    }
    Ok(())
}

/// No command of the program fails to connect one peer because another is connected already.
pub fn judge_connect(ran: &Ran) -> Verdict {
    if ran.command.starts_with("xen-") && ran.err.contains("(125)") {
        return fail(
            Rule::Result,
            "a connect stops at a peer that needs none",
            &[ran],
        );
    }
    Ok(())
}

/// After a return and a successful `rebalance`, no leftover marks keep a domU from migrating.
pub fn judge_marks(game: &Game<'_>) -> Verdict {
    let copy = game.frozen_copy();
    for domu in &game.site.domus {
        for standby in &domu.hosts[1..] {
            let command = format!("xen-migrate migrate {} {standby} --dry-run", domu.name);
            let ran = run_on(&copy, domu.home(), &command);
            let are_equal = game.truth(|fleet| difference(fleet, domu)).is_none();
            if are_equal && ran.code != 0 && ran.err.contains("out of sync") {
                let what = format!("after a return, equal disks of {} are refused", domu.name);
                return fail(Rule::Service, what, &[&ran]);
            }
        }
    }
    Ok(())
}

/// When the operator has followed all advice, all disks agree.
pub fn judge_end(game: &Game<'_>) -> Verdict {
    for domu in &game.site.domus {
        if let Some(how) = game.truth(|fleet| difference(fleet, domu)) {
            return fail(Rule::Advice, format!("nothing is advised, but {how}"), &[]);
        }
    }
    Ok(())
}
