//! A model of how much memory a guest changes in a given work.
//!
//! *Work* is the guest's running time, as seconds at full speed: in 2 s at 10% of its speed, it
//! does 0.2 s of work. A *size* is the seconds that the link needs for so many bytes, and a *rate*
//! is size per work. [`super`] has more on these units.
//!
//! In the simplest model the changes grow with the work, until the whole working set is rewritten.
//! But a real guest writes some pages again and again, and such a page is sent only once in a
//! round. So half the work changes more than half as much. A [`Curve`] through the measurements
//! describes that.

/// A [`Curve`] that is no steeper than this rate is taken to come from two writers in the guest. A
/// fast one rewrites the same pages in every round, however little the guest works. A slow one
/// writes other pages, at the rate that the slope shows.
///
/// The unit is that of every rate: 0.35 means 35% of the link's speed. The value is a fixed
/// threshold of this model, and does not come from measuring the guest.
const SLOW_WRITER_RATE: f64 = 0.35;

/// Two rates, or two amounts of work, count as the same if they differ by no more than this factor.
pub(super) const SAME_WITHIN: f64 = 1.25;

/// A guess about how fast the guest changes its memory, and how much of it.
#[derive(Debug, Clone, Copy)]
pub(super) struct GuestModel {
    pub rate: f64,
    pub working_set: f64,
    /// A further upper bound on what it changes, from the measurements.
    pub curve: Option<Curve>,
}

impl GuestModel {
    /// The size of what the guest changes in so much work.
    pub(super) fn changes_in(self, work: f64) -> f64 {
        let size = (self.rate * work).min(self.working_set);
        self.curve.map_or(size, |curve| size.min(curve.at(work)))
    }
}

/// One measurement: in so much `work`, the guest has changed memory of this `size`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Sample {
    pub work: f64,
    pub size: f64,
}

/// The most that a guest is expected to change in a given work, by its two samples with the least
/// work. Those are the nearest to the little work that a cap will leave it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Curve {
    /// The sample with the least work.
    least: Sample,
    /// The next one that has clearly more work.
    next: Option<Sample>,
}

impl Curve {
    /// `None` without a sample, or if the one with the least work shows no change.
    pub(super) fn through(samples: &[Sample]) -> Option<Curve> {
        let by_work = |a: &&Sample, b: &&Sample| a.work.total_cmp(&b.work);
        let least = *samples.iter().min_by(by_work)?;
        let with_more_work = samples
            .iter()
            .filter(|sample| sample.work > SAME_WITHIN * least.work);
        let next = with_more_work.min_by(by_work).copied();
        (least.size > 0.0).then_some(Curve { least, next })
    }

    /// The most that the guest changes in so much work.
    fn at(self, work: f64) -> f64 {
        let least = self.least;
        let in_proportion = least.size * work / least.work;
        // Without a second, larger sample, nothing shows that less work changes less. So the size
        // stays at `least.size` for less work, and grows in proportion for more.
        let Some(next) = self.next.filter(|next| next.size > least.size) else {
            return in_proportion.max(least.size);
        };
        // Twice the work changes at most twice as much, because some writes go to pages that are
        // changed already. So from `least` on, the proportion is an upper bound.
        if work >= least.work {
            return in_proportion;
        }
        // For less work than in any sample, the size is extrapolated from the two. The slope is the
        // rate at which the additional work of `next` has changed further pages.
        let slope = (next.size - least.size) / (next.work - least.work);
        let size = if slope <= SLOW_WRITER_RATE {
            // A straight line: the fast writer changes as much as before, and only the part of the
            // slow writer shrinks.
            least.size - slope * (least.work - work)
        } else {
            // The size is taken to grow with a power of the work, which is chosen to fit both
            // samples. If four times the work has doubled the size, the power is 0.5, and a quarter
            // of the work halves the size.
            let power = (next.size / least.size).ln() / (next.work / least.work).ln();
            least.size * (work / least.work).powf(power)
        };
        // The size never shrinks faster than the work, whatever the samples suggest.
        size.max(in_proportion)
    }
}
