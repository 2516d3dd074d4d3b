//! The memory and the processor time that the two ends have used, from `/proc` (proc(5)).

use std::fs;

/// `USER_HZ`.
const TICKS_A_SECOND: f64 = 100.0;

/// Begins each line of [`report_of_target`] that has a process's `stat`.
const STAT: &str = "stat: ";

/// Shell commands for the receiving stand-in. They print the memory of its parent, and the times of
/// all processes between it and the listening sshd.
pub fn report_of_target(listener: u32) -> String {
    format!(
        r#"grep VmHWM /proc/$PPID/status
pid=$PPID
while [ $pid != {listener} ] && read -r stat </proc/$pid/stat; do
    echo "{STAT}$stat"
    set -- ${{stat##*) }}
    pid=$2
done"#
    )
}

/// The CPU seconds of the processes in that report.
pub fn seconds_of_target(log: &str) -> f64 {
    let stats = log.lines().filter_map(|line| line.strip_prefix(STAT));
    stats
        .map(|stat| field(stat, 14) + field(stat, 15))
        .sum::<f64>()
        / TICKS_A_SECOND
}

/// The CPU seconds of all children that this process has waited for, and of theirs.
pub fn seconds_of_children() -> f64 {
    let stat = fs::read_to_string("/proc/self/stat").expect("this process");
    (field(&stat, 16) + field(&stat, 17)) / TICKS_A_SECOND
}

/// By its number in proc_pid_stat(5). The second is the name, which may have blanks.
fn field(stat: &str, number: usize) -> f64 {
    let (_, from_third) = stat.rsplit_once(") ").expect(stat);
    let word = from_third.split(' ').nth(number - 3).expect(stat);
    word.parse().expect(stat)
}

/// In MiB, from the line `VmHWM:  5120 kB` of proc_pid_status(5).
pub fn peak_memory(status: &str) -> f64 {
    let (_, rest) = status.split_once("VmHWM:").expect(status);
    let kib = rest.split_whitespace().next().expect("a number");
    kib.parse::<f64>().expect("a number") / 1024.0
}
