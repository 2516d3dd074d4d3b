//! Histories of two hosts whose domUs share one resource. Its roles tell nothing, and a cut link always
//! ends in a split brain, so they have episodes and an ending of their own.

mod episodes;
mod pair;

use crate::FailedHistory;
use crate::failure::{Rule, Verdict, fail};
use pair::{DOMUS, HOSTS, Pair, RESOURCE, home_of};
use sim::judge::alarms;

const EPISODES: usize = 14;

pub fn play(seed: u64) -> Option<FailedHistory> {
    let mut pair = Pair::new(seed);
    let played = (0..EPISODES).try_for_each(|_| episodes::any(&mut pair));
    let failure = played.and_then(|()| end(&mut pair)).err()?;
    Some(FailedHistory {
        failure,
        fleet: pair.fleet,
        script: pair.script,
    })
}

fn end(pair: &mut Pair) -> Verdict {
    alarms::judge(&pair.lab)?;
    episodes::repair(pair)?;
    // The advice is right if at most one side has written. DRBD does not resync a Primary, though.
    if !pair.is_split() && pair.is_standalone() {
        for host in HOSTS {
            pair.run(host, &format!("drbdadm connect {RESOURCE}"))?;
        }
        episodes::repair(pair)?;
    }
    if pair.is_split() || pair.is_standalone() {
        nothing_crosses_the_split(pair)
    } else {
        all_come_home(pair)
    }
}

fn nothing_crosses_the_split(pair: &mut Pair) -> Verdict {
    let before = DOMUS.map(|domu| pair.runs_on(domu));
    let had_domain = DOMUS.map(|domu| HOSTS.map(|host| pair.has_domain(host, domu)));
    // A recovery may resume a domU where it was suspended.
    let has_stayed = |pair: &Pair, n: usize| match (before[n], pair.runs_on(DOMUS[n])) {
        (None, Some(host)) => had_domain[n][usize::from(host == HOSTS[1])],
        (before, after) => before == after,
    };
    for host in HOSTS {
        let status = pair.run(host, "xen-migrate status --fleet --exit-code")?;
        if status.code == 0 || !status.err.contains("split brain") {
            return fail(Rule::Truth, "a split brain is not reported", &[&status]);
        }
        for command in [
            "migrate ALL --ignore disks",
            "reverse ALL",
            "rebalance --yes",
        ] {
            let ran = pair.run(host, &format!("xen-migrate {command}"))?;
            if !(0..DOMUS.len()).all(|n| has_stayed(pair, n)) {
                return fail(Rule::Safety, "a domU has crossed a split brain", &[&ran]);
            }
        }
    }
    Ok(())
}

fn all_come_home(pair: &mut Pair) -> Verdict {
    for host in HOSTS {
        pair.run(host, "xen-migrate recover")?;
    }
    for domu in DOMUS {
        episodes::free_if_frozen(pair, domu)?;
        let ran = pair.run(home_of(domu), &format!("xen-migrate start {domu}"))?;
        if pair.runs_on(domu).is_none() {
            return fail(Rule::Advice, format!("{domu} does not start"), &[&ran]);
        }
    }
    let ran = pair.run(HOSTS[0], "xen-migrate rebalance --yes")?;
    for domu in DOMUS {
        if pair.runs_on(domu) != Some(home_of(domu)) {
            return fail(Rule::Advice, format!("{domu} does not come home"), &[&ran]);
        }
    }
    for host in HOSTS {
        let status = pair.run(host, "xen-migrate status --fleet --exit-code")?;
        if status.code != 0 {
            return fail(Rule::Truth, "something is left at the end", &[&status]);
        }
    }
    Ok(())
}
