//! Reads `tasks.txt`, which has the rows of the table.

use crate::fleets::{Extra, Layout, Shape};
use sim::driver::Host;

pub struct Task {
    pub name: &'static str,
    /// The words behind each `only`.
    limits: Vec<&'static str>,
    pub extra: Option<Extra>,
    /// The host that the task works on, and the one with the other side of the disk.
    pub sides: [Host; 2],
    /// The names of its guests and disks.
    pub subjects: Vec<&'static str>,
    pub steps: Vec<Step>,
}

pub struct Step {
    pub name: &'static str,
    /// Whether a row stops in the resync or the other long work that its last line begins.
    pub stops_midway: bool,
    /// Whether a row stops after it. If not, another task has that row.
    pub stops_after: bool,
    /// Whether the row after it also has each pair of faults.
    pub has_pairs: bool,
    /// When the fault strikes in that work, if not in its middle. As in a scenario.
    pub moment: Option<&'static str>,
    pub lines: Vec<&'static str>,
}

impl Task {
    fn new(name: &'static str) -> Task {
        Task {
            name,
            limits: Vec::new(),
            extra: None,
            sides: ["dom0-alpha", "dom0-beta"],
            subjects: vec!["web"],
            steps: Vec::new(),
        }
    }

    pub fn fits(&self, layout: &Layout) -> bool {
        let keeps = |limit: &&str| match *limit {
            "a pair" => layout.shape == Shape::Pair,
            "a chain" => layout.shape == Shape::Chain,
            "two replicas" => !layout.has_three_replicas(),
            "three replicas" => layout.has_three_replicas(),
            "without a cluster" => layout.cluster.is_none(),
            "without a quorum" => layout.shape != Shape::Quorum,
            _ => panic!("{}: only {limit}", self.name),
        };
        self.limits.iter().all(keeps)
    }

    fn read(&mut self, line: &'static str) {
        let mut begin = |name, stops_midway, stops_after| {
            let lines = Vec::new();
            self.steps.push(Step {
                name,
                stops_midway,
                stops_after,
                has_pairs: false,
                moment: None,
                lines,
            });
        };
        match Vec::from_iter(line.split(' '))[..] {
            ["first" | "then"] => begin("", false, false),
            ["step", name] => begin(name, false, true),
            ["long", "step", name] => begin(name, true, true),
            ["unfinished", "step", name] => begin(name, true, false),
            ["only", ..] => self.limits.push(line.trim_start_matches("only ")),
            ["with", "a", "spare", "host"] => self.extra = Some(Extra::Member),
            ["with", "a", "new", "host"] => self.extra = Some(Extra::Stranger),
            ["between", near, far] => self.sides = [near, far],
            ["also", "two", "faults"] => self.steps.last_mut().expect("a step").has_pairs = true,
            ["moment", ..] => {
                self.steps.last_mut().expect("a step").moment = line.strip_prefix("moment ");
            }
            ["about", ref names @ ..] => self.subjects = names.to_vec(),
            _ => self.steps.last_mut().expect("a step").lines.push(line),
        }
    }
}

pub fn all() -> Vec<Task> {
    let mut tasks = Vec::new();
    for line in include_str!("tasks.txt").lines().map(str::trim) {
        if let Some(name) = line.strip_prefix("task ") {
            tasks.push(Task::new(name));
        } else if !line.is_empty() && !line.starts_with('#') {
            tasks.last_mut().expect("a task").read(line);
        }
    }
    tasks
}
