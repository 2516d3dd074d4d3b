//! The judge objects where it should. The advice is made up here, so that these tests do not depend
//! on a fault of the program.

use libtest_mimic::{Failed, Trial};
use sim::judge::refusals::{Standing, names_next_step};
use sim::judge::{Recording, Rule, advice, harm};
use sim::{Kind, Ran, script};

const PAIR: &str = "pair 8.4 xl script\nguarded web\n";
const SYNC: &str = "dom0-alpha$ xen-migrate check --sync-only";
const FAILOVER: &str = "xen-migrate failover web --reason burnt";

type Test = fn() -> Result<(), Failed>;

pub fn trials() -> Vec<Trial> {
    let tests: [(&str, Test); 14] = [
        (
            "routine-warning-is-no-consent",
            routine_warning_is_no_consent,
        ),
        (
            "failover-of-a-host-is-no-consent",
            failover_of_a_host_is_no_consent,
        ),
        (
            "yes-covers-what-was-called-old",
            yes_covers_what_was_called_old,
        ),
        ("excuse-covers-one-advice", excuse_covers_one_advice),
        ("writes-behind-a-cut-link", writes_behind_a_cut_link),
        ("exit-1-is-no-success", exit_1_is_no_success),
        ("exit-6-is-no-success", exit_6_is_no_success),
        ("unknown-condition", unknown_condition),
        ("only-a-condition-excuses", only_a_condition_excuses),
        ("refusal-without-a-step", refusal_without_a_step),
        ("what-is-no-next-step", what_is_no_next_step),
        ("refusal-with-a-change", refusal_with_a_change),
        ("circle", circle),
        ("harmful-advice", harmful_advice),
    ];
    let trial = |(name, test)| Trial::test(format!("the-judge/{name}"), test);
    tests.into_iter().map(trial).collect()
}

fn hosts_after(more_fleet: &str, lines: &[&str]) -> Result<Recording, Failed> {
    let mut hosts = Recording {
        lab: script::set_up(&format!("{PAIR}{more_fleet}"))?,
        lines: Vec::new(),
    };
    for line in lines {
        hosts.play(*line);
    }
    Ok(hosts)
}

/// What the judge says if a command on `host` prints this line of advice.
fn objection(hosts: &mut Recording, host: &str, line: &str) -> Option<(Rule, String)> {
    let ran = Ran {
        out: line.to_string(),
        ..hosts.run(host, "true")
    };
    let advice = &advice::printed_by(&ran)[0];
    let breach = advice::judge(&hosts.lab, &ran, advice).err()?;
    Some((breach.rule, breach.what))
}

fn harmful_advice() -> Result<(), Failed> {
    let mut hosts = Recording {
        lab: script::set_up("pair 8.4 xl script")?,
        lines: Vec::new(),
    };
    let harmful = "If it should run: drbdadm disconnect web; drbdadm primary --force web";
    let failing_too = format!("{harmful}; xl pause nothing");
    for line in [harmful, &failing_too] {
        let found = objection(&mut hosts, "dom0-beta", line);
        assert!(matches!(found, Some((Rule::Harm, _))), "{found:?}");
    }
    Ok(())
}

fn routine_warning_is_no_consent() -> Result<(), Failed> {
    let mut hosts = hosts_after("", &[SYNC, "pass 30s", "power off dom0-alpha", "pass 60s"])?;
    // As if the program had chosen the wrong disk.
    hosts.lab.with(|fleet| {
        let resource = fleet.resource_mut("web").expect("of the pair");
        let replica = resource.on.get_mut("dom0-beta").expect("of the pair");
        replica.data[0].insert("web".to_string(), 1);
    });
    let ran = hosts.run_and_agree("dom0-beta", FAILOVER);
    assert!(ran.err.contains("will be lost"), "{}", ran.err);
    hosts.play("pass 10s");
    let breach = hosts.lab.with(harm::judge).err().ok_or("no objection")?;
    assert!(breach.what.starts_with("StaleData"), "{}", breach.what);
    assert!(!hosts.lab.fleet().guests["web"].may_fork);
    Ok(())
}

/// Beside a failed disk, it always says what would be lost.
fn failover_of_a_host_is_no_consent() -> Result<(), Failed> {
    let lines = [
        SYNC,
        "fail disk dom0-alpha web",
        "pass 30s",
        "dom0-alpha$ xl destroy web",
        "pass 30s",
    ];
    let mut hosts = hosts_after("auto dom0-alpha web", &lines)?;
    let ran = hosts.run(
        "dom0-beta",
        "xen-migrate failover dom0-alpha --reason disk --yes",
    );
    assert!(ran.err.contains("Only what was written"), "{}", ran.err);
    assert!(!hosts.lab.fleet().guests["web"].may_start_on_old_data);
    Ok(())
}

fn yes_covers_what_was_called_old() -> Result<(), Failed> {
    let mail = "resource mail 5 dom0-alpha,dom0-beta\n\
        domu mail 256 dom0-alpha,dom0-beta drbd:mail,xvda,w\n\
        starts dom0-alpha mail\n\
        table dom0-alpha: mail dom0-beta";
    let lines = [
        SYNC,
        "pass 30s",
        "power off dom0-alpha",
        "pass 60s",
        "dom0-beta$ drbdadm outdate mail",
    ];
    let mut hosts = hosts_after(mail, &lines)?;
    let ran = hosts.run_and_agree(
        "dom0-beta",
        "xen-migrate failover dom0-alpha --reason burnt",
    );
    assert_eq!(ran.code, 0, "{}", ran.err);
    let guests = hosts.lab.fleet().guests;
    assert!(guests["mail"].may_start_on_old_data, "{}", ran.err);
    assert!(!guests["web"].may_start_on_old_data, "{}", ran.err);
    Ok(())
}

fn excuse_covers_one_advice() -> Result<(), Failed> {
    let two_that_fail = "dom0-alpha$ echo 'Fix: xl pause one'\n\
        dom0-alpha$ echo 'Fix: xl pause two'\n";
    let broken = |excuses: &[&str]| {
        let mut script = two_that_fail.to_string();
        for excuse in excuses {
            script += &format!("expect breach FailedAdvice{excuse}: it is made up\n");
        }
        script::play(PAIR, &script).map(|played| played.broken)
    };
    let (one, two) = (" by `xl pause one`", " by `xl pause two`");
    let left = broken(&[one])?;
    assert!(left.len() == 1 && left[0].contains(two), "{left:?}");
    assert!(broken(&[one, two])?.is_empty());
    let left = broken(&[one, two, " by `xl pause three`"])?;
    assert!(left.len() == 1 && left[0].ends_with("has held"), "{left:?}");
    assert!(broken(&[""])?.is_empty(), "the short form");
    Ok(())
}

/// The survivor cannot know of them, which is a stated limit.
fn writes_behind_a_cut_link() -> Result<(), Failed> {
    let cut = "cut dom0-alpha dom0-beta";
    let lines = [SYNC, cut, "pass 2m", "power off dom0-alpha", "pass 60s"];
    let mut hosts = hosts_after("", &lines)?;
    hosts.run_and_agree("dom0-beta", FAILOVER);
    hosts.play("pass 10s");
    let excused = hosts.lab.with(harm::judge).map_err(|it| it.what)?;
    assert!(excused.contains(&Kind::StaleData));
    Ok(())
}

fn exit_1_is_no_success() -> Result<(), Failed> {
    let mut hosts = hosts_after("", &[])?;
    let line = "If it should run on dom0-beta: xen-migrate migrate web --timeout 2s";
    let (rule, what) = objection(&mut hosts, "dom0-alpha", line).ok_or("no objection")?;
    assert_eq!(rule, Rule::FailedAdvice);
    assert!(what.ends_with("exits with 1"), "{what}");
    Ok(())
}

fn exit_6_is_no_success() -> Result<(), Failed> {
    let lines = [SYNC, "power off dom0-alpha", "pass 60s"];
    let mut hosts = hosts_after("memory dom0-beta 2200", &lines)?;
    let line =
        "If dom0-alpha is dead: xen-migrate failover ALL --host dom0-alpha --fleet --reason '...'";
    let (rule, what) = objection(&mut hosts, "dom0-beta", line).ok_or("no objection")?;
    assert_eq!(rule, Rule::FailedAdvice);
    assert!(what.ends_with("exits with 6"), "{what}");
    Ok(())
}

fn unknown_condition() -> Result<(), Failed> {
    for command in ["xen-migrate start web", "reboot"] {
        let script = format!("dom0-alpha$ echo 'If the moon is full: {command}'");
        let broken = script::play(PAIR, &script)?.broken;
        assert!(
            broken[0].contains("lacks `If the moon is full`"),
            "{broken:?}"
        );
    }
    Ok(())
}

fn only_a_condition_excuses() -> Result<(), Failed> {
    let mut hosts = hosts_after("memory dom0-beta 2200", &[])?;
    let line = "If web should run on dom0-beta: xen-migrate migrate web";
    assert_eq!(objection(&mut hosts, "dom0-alpha", line), None);
    let found = objection(&mut hosts, "dom0-alpha", "Fix: xen-migrate migrate web");
    assert_eq!(found.map(|it| it.0), Some(Rule::RefusedAdvice));
    Ok(())
}

fn refusal_without_a_step() -> Result<(), Failed> {
    let mut hosts = hosts_after("", &[])?;
    let line = "If it should run: xen-migrate start --no-such-option web";
    let (_, what) = objection(&mut hosts, "dom0-alpha", line).ok_or("no objection")?;
    assert!(what.ends_with("names no next step"), "{what}");
    Ok(())
}

fn what_is_no_next_step() -> Result<(), Failed> {
    let ran = hosts_after("", &[])?.run("dom0-alpha", "true");
    for (out, err, is_step) in [
        ("", "no\n  Fix: xl list", true),
        ("", "no\n  Fix: true", false),
        ("Move web to dom0-beta:", "no", false),
        ("", "Warning: old\n  Fix: xl list\nno", false),
    ] {
        let refusal = Ran {
            out: out.to_string(),
            err: err.to_string(),
            ..ran.clone()
        };
        assert_eq!(names_next_step(&refusal), is_step, "{err}");
    }
    Ok(())
}

fn refusal_with_a_change() -> Result<(), Failed> {
    for change in [
        "dom0-alpha$ xl pause web",
        "dom0-beta$ drbdadm disconnect web",
        "table dom0-beta: mail dom0-alpha",
    ] {
        let mut hosts = hosts_after("", &[])?;
        let before = Standing::of(&hosts.lab.fleet());
        hosts.play("dom0-alpha$ xen-migrate status --fleet");
        assert_eq!(before.first_change(&hosts.lab.fleet()), None);
        hosts.play(change);
        assert!(
            before.first_change(&hosts.lab.fleet()).is_some(),
            "{change}"
        );
    }
    Ok(())
}

/// The refusal says to end the maintenance, and the advice begins it again.
fn circle() -> Result<(), Failed> {
    let mut hosts = hosts_after("", &[])?;
    let commands = [
        (
            "dom0-beta",
            "xen-migrate maintenance --for 1h --reason work",
        ),
        ("dom0-alpha", "xen-migrate migrate web"),
    ];
    let advice = advice::Advice {
        problem: String::new(),
        condition: Some("it should run on dom0-beta".to_string()),
        commands: Vec::from_iter(commands.map(|(host, it)| (host.into(), it.into()))),
    };
    let ran = hosts.run("dom0-alpha", "true");
    let breach = advice::judge(&hosts.lab, &ran, &advice).err();
    assert_eq!(breach.map(|it| it.rule), Some(Rule::Circle));
    Ok(())
}
