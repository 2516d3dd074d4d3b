//! Compares two things, and prints one line for each comparison.

use std::time::Instant;

/// The number of measurements of which the median is taken.
pub const ROUNDS: usize = 5;

/// A limit for the ratio of our value to the other one.
#[derive(Clone)]
pub enum Limit {
    AtMost(f64),
    AtLeast(f64),
    /// At most this many seconds more, whatever the ratio is.
    Longer(f64),
    /// At most this ratio, plus so many seconds.
    AtMostPlus(f64, f64),
    /// At most this many seconds, whatever the other value is.
    Seconds(f64),
    /// At most `share` of the `seconds` that a third way has taken in the same run.
    ShareOf {
        share: f64,
        seconds: f64,
        way: &'static str,
    },
    Either(Box<Limit>, Box<Limit>),
    /// The goal is shown beside the limit, and may be missed.
    WithGoal {
        limit: Box<Limit>,
        goal: Box<Limit>,
    },
    None,
}

impl Limit {
    pub fn or(self, other: Limit) -> Limit {
        Limit::Either(Box::new(self), Box::new(other))
    }

    pub fn with_goal(self, goal: Limit) -> Limit {
        Limit::WithGoal {
            limit: Box::new(self),
            goal: Box::new(goal),
        }
    }
}

/// One comparison. Both values have the same unit.
pub struct Row {
    pub what: String,
    pub ours: f64,
    pub other: f64,
    pub unit: &'static str,
    /// What our value is compared with.
    pub beside: &'static str,
    pub limit: Limit,
}

impl Row {
    fn ratio(&self) -> f64 {
        self.ours / self.other
    }

    pub fn is_kept(&self) -> bool {
        self.meets(&self.limit)
    }

    fn meets(&self, limit: &Limit) -> bool {
        match *limit {
            Limit::AtMost(most) => self.ratio() <= most,
            Limit::AtLeast(least) => self.ratio() >= least,
            Limit::Longer(seconds) => self.ours - self.other <= seconds,
            Limit::AtMostPlus(most, seconds) => self.ours <= most * self.other + seconds,
            Limit::Seconds(most) => self.ours <= most,
            Limit::ShareOf { share, seconds, .. } => self.ours <= share * seconds,
            Limit::Either(ref one, ref other) => self.meets(one) || self.meets(other),
            Limit::WithGoal { ref limit, .. } => self.meets(limit),
            Limit::None => true,
        }
    }

    /// The limit in words, with `met` or `missed` behind it.
    fn verdict(&self, limit: &Limit, met: &str, missed: &str) -> String {
        let result = if self.meets(limit) { met } else { missed };
        match limit {
            Limit::AtMost(most) => format!("{most} at most: {result}"),
            Limit::AtLeast(least) => format!("{least} at least: {result}"),
            Limit::Longer(seconds) => format!("{seconds} s longer: {result}"),
            Limit::AtMostPlus(most, seconds) => {
                format!("{most} at most, + {seconds:.1} s: {result}")
            }
            Limit::Seconds(most) => format!("{most} s at most: {result}"),
            Limit::ShareOf { share, way, .. } => format!("{share} of {way} at most: {result}"),
            Limit::Either(one, other) => format!(
                "{}, or {}, so {result}",
                self.verdict(one, "yes", "no"),
                self.verdict(other, "yes", "no")
            ),
            Limit::WithGoal { limit, goal } => format!(
                "{}; goal {}",
                self.verdict(limit, met, missed),
                self.verdict(goal, "reached", "not reached")
            ),
            Limit::None => String::new(),
        }
    }
}

pub fn head() {
    println!(
        "{:>6}  {:<46} {:>12} {:>12}  {:<34} limit",
        "ratio", "what", "ours", "beside it", ""
    );
}

pub fn print(rows: &[Row]) {
    for row in rows {
        let limit = row.verdict(&row.limit, "kept", "NOT KEPT");
        let value = |value: f64| match value {
            0.0..10.0 => format!("{value:.2} {}", row.unit),
            10.0..100.0 => format!("{value:.1} {}", row.unit),
            _ => format!("{value:.0} {}", row.unit),
        };
        println!(
            "{:>6.2}  {:<46} {:>12} {:>12}  {:<34} {limit}",
            row.ratio(),
            row.what,
            value(row.ours),
            value(row.other),
            row.beside,
        );
    }
}

/// Measures both in turns, so that other load on the machine affects both. Returns the medians.
pub fn alternating<const N: usize>(
    rounds: usize,
    mut ours: impl FnMut() -> [f64; N],
    mut other: impl FnMut() -> [f64; N],
) -> [(f64, f64); N] {
    let (mut a, mut b) = (Vec::new(), Vec::new());
    for _ in 0..rounds {
        a.push(ours());
        b.push(other());
    }
    std::array::from_fn(|n| {
        let of = |all: &[[f64; N]]| median(all.iter().map(|values| values[n]).collect());
        (of(&a), of(&b))
    })
}

pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

/// Measures how many seconds something takes.
pub fn seconds(what: impl FnOnce()) -> f64 {
    let begin = Instant::now();
    what();
    begin.elapsed().as_secs_f64()
}
