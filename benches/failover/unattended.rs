//! The cluster's failover, with DRBD's handlers, for guests that have two disks each.

use super::{DEAD, SURVIVOR, last_creation, lose_the_home, probe, run, run_on, seconds};
use crate::table::{Limit, Row};
use sim::programs::pacemaker;
use sim::system::START_TIME;
use sim::{Lab, script};

pub const GUESTS: [u32; 3] = [1, 10, 30];

pub fn row(guests: u32) -> Row {
    let names: Vec<String> = (1..=guests).map(Lab::guest_name).collect();
    let mut limit = Limit::AtMostPlus(1.1, probe());
    // One guest has no other to hide its checks behind.
    if guests == 1 {
        limit = Limit::AtMostPlus(1.1, probe() + 1.5).with_goal(limit);
    }

    Row {
        what: format!("unattended failover of {guests}, until all run"),
        ours: failover(&names),
        other: blind_loop(&names),
        unit: "s",
        beside: "a loop of drbdadm and xl create",
        limit,
    }
}

/// The seconds from the fence until the last `xl create` has ended.
fn failover(names: &[String]) -> f64 {
    let lab = pair(names, "handlers");
    pacemaker::install(&lab);
    run(&lab, "xen-migrate setup ALL --cluster --install");
    for host in [DEAD, SURVIVOR] {
        run_on(&lab, host, "hosts start");
    }
    lose_the_home(&lab);

    pacemaker::set_state(&lab, DEAD, "fenced").expect("a state");
    let begin = lab.clock();
    // The agent's `notify` does nothing but start the next command.
    lab.pass(START_TIME);
    run(&lab, "hosts after-fence");
    seconds(last_creation(&lab, names) - begin)
}

/// Without the handlers, so that their time counts only against us.
fn blind_loop(names: &[String]) -> f64 {
    let lab = pair(names, "guarded");
    lose_the_home(&lab);
    lab.use_old_script(SURVIVOR);
    let begin = lab.clock();
    for name in names {
        for disk in disks(name) {
            run(&lab, &format!("drbdadm primary --force {disk}"));
        }
        run(&lab, &format!("xl create /etc/xen/{name}.cfg"));
    }
    seconds(lab.clock() - begin)
}

fn disks(guest: &str) -> [String; 2] {
    [format!("{guest}-root"), format!("{guest}-data")]
}

/// `fencing` is the word that scenarios have for those lines of drbd.conf.
fn pair(names: &[String], fencing: &str) -> Lab {
    let both = format!("{DEAD},{SURVIVOR}");
    let mut lines = vec![
        format!("host {DEAD} 8.4 xl"),
        format!("host {SURVIVOR} 8.4 xl"),
        "introduce".to_string(),
        format!("root-ssh {DEAD}"),
    ];
    for (number, name) in names.iter().enumerate() {
        let [root, data] = disks(name);
        lines.extend([
            format!("resource {root} {} {both}", 2 * number + 1),
            format!("resource {data} {} {both}", 2 * number + 2),
            format!("{fencing} {root}"),
            format!("{fencing} {data}"),
            format!("domu {name} 128 {both} drbd:{root},xvda,w drbd:{data},xvdb,w"),
            format!("table {DEAD}: {name} {SURVIVOR}"),
            format!("auto {DEAD} {name}"),
            format!("starts {DEAD} {name}"),
        ]);
    }
    script::set_up(&lines.join("\n")).expect("a fleet")
}
