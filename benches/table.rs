//! Compares two things, and prints one line for each comparison.

use std::time::Instant;

/// The number of measurements of which the median is taken.
pub const ROUNDS: usize = 5;

/// A limit for the ratio of our value to the other one.
#[derive(Clone, Copy)]
pub enum Limit {
    AtMost(f64),
    AtLeast(f64),
    /// At most this many seconds more, whatever the ratio is.
    Longer(f64),
    /// At most this ratio, plus so many seconds.
    AtMostPlus(f64, f64),
    None,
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
        match self.limit {
            Limit::AtMost(most) => self.ratio() <= most,
            Limit::AtLeast(least) => self.ratio() >= least,
            Limit::Longer(seconds) => self.ours - self.other <= seconds,
            Limit::AtMostPlus(most, seconds) => self.ours <= most * self.other + seconds,
            Limit::None => true,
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
        let kept = if row.is_kept() { "kept" } else { "NOT KEPT" };
        let limit = match row.limit {
            Limit::AtMost(most) => format!("{most} at most: {kept}"),
            Limit::AtLeast(least) => format!("{least} at least: {kept}"),
            Limit::Longer(seconds) => format!("{seconds} s longer: {kept}"),
            Limit::AtMostPlus(most, seconds) => format!("{most} at most, + {seconds} s: {kept}"),
            Limit::None => String::new(),
        };
        let value = |value: f64| match value {
            0.0..10.0 => format!("{value:.2} {}", row.unit),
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
