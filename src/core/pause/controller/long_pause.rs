//! Foresees a long pause in a migration without a limit, so that the operator can be warned.

use crate::core::pause::TransportReport;
use crate::core::pause::outlook::PauseForecast;
use crate::core::pause::rounds::Rounds;

/// The shortest last copy that is worth a warning, in seconds.
const NOTICEABLE_PAUSE: f64 = 1.0;

/// The warning that the rounds shrink too slowly or not at all, as soon as they show that the last
/// copy will be long. `is_new_round`: the newest batch is the first of its round.
pub(super) fn warning(
    rounds: &Rounds,
    forecast: Option<PauseForecast<'_>>,
    is_new_round: bool,
) -> Option<TransportReport> {
    let seconds = foreseen_last_copy(rounds, forecast, is_new_round)?;
    let milliseconds = (seconds * 1000.0) as u32;
    (seconds >= NOTICEABLE_PAUSE).then_some(TransportReport::NotShrinking(milliseconds))
}

/// The seconds that the last copy will take. `None`: the rounds do not show it yet.
fn foreseen_last_copy(
    rounds: &Rounds,
    forecast: Option<PauseForecast<'_>>,
    is_new_round: bool,
) -> Option<f64> {
    // The first round is all of the memory, so only the later ones show what the guest changes.
    let [_first, between @ .., previous, current] = &rounds.all[..] else {
        return None;
    };
    // A round that has reached nine tenths of the one before shows that they do not shrink. The
    // last copy will then take as long as such a round.
    if current.bytes >= previous.bytes / 10 * 9 {
        return Some(previous.bytes as f64 / rounds.link_speed()?);
    }
    // How fast they shrink shows only after two whole rounds beside the first: `previous`, and one
    // before it.
    if !is_new_round || between.is_empty() {
        return None;
    }
    Some(forecast?.last_copy_without_cap())
}
