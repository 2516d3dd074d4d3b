//! Holds the simulated DRBD to the sequences of events in `tests/recorded/lab/sequences`.
//!
//! With `--nocapture` it prints the share of agreement. `SEQUENCES=DIR` replays other recordings.

mod player;
mod recording;

use player::Player;
use recording::{Outcome, Sequence, Step};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

struct Difference {
    /// The sequence and the event, as in the list of known differences.
    place: String,
    text: String,
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recorded/lab/sequences")
}

/// How many events agree, and the first that does not. Where DRBD has raced, any of its outcomes
/// will do, and the replay goes on with that take.
fn replay(sequence: &Sequence) -> (usize, Option<Difference>) {
    let mut player = Player::new(sequence);
    let mut takes: Vec<&[Step]> = sequence.takes.iter().map(Vec::as_slice).collect();
    let mut place = 0;
    while let Some(step) = takes[0].get(place) {
        let is_real = |ours: &Outcome| takes.iter().any(|take| take[place].outcome == *ours);
        let ours = player.play(place, &step.event, is_real);
        let has_it = |take: &&[Step]| take.get(place).is_some_and(|it| it.outcome == ours);
        if !takes.iter().any(has_it) {
            let difference = Difference {
                place: format!("{}/{place}", sequence.name),
                text: describe(sequence, &takes, place, &ours),
            };
            return (place.saturating_sub(1), Some(difference));
        }
        takes.retain(has_it);
        place += 1;
        takes.sort_by_key(|take| std::cmp::Reverse(take.len()));
        let length = takes[0].len();
        takes.retain(|take| take.len() > place || take.len() == length);
    }
    // The first line of a sequence is no event.
    (place - 1, None)
}

fn describe(sequence: &Sequence, takes: &[&[Step]], place: usize, ours: &Outcome) -> String {
    let steps = &takes[0][..=place];
    let events: Vec<&str> = steps.iter().skip(1).map(|it| it.event.as_str()).collect();
    let mut text = format!(
        "{}/{place}, fencing: {}, quorum: {}: {}\n",
        sequence.name,
        sequence.has_fencing,
        sequence.has_quorum,
        events.join("; ")
    );
    for (host, state) in &steps[place.saturating_sub(1)].outcome.hosts {
        text += &format!("  before {host}: {state}\n");
    }
    let mut outcomes = Vec::from_iter(takes.iter().map(|take| &take[place].outcome));
    outcomes.dedup();
    for real in outcomes {
        if real.code != ours.code {
            text += &format!("  real {}, ours {}\n", real.code, ours.code);
        }
        for (host, state) in &real.hosts {
            if *state != ours.hosts[host] {
                text += &format!("    real {host}: {state}\n");
                text += &format!("    ours {host}: {}\n", ours.hosts[host]);
            }
        }
        text += "\n";
    }
    text
}

/// Each paragraph begins with its places, which a colon ends. The reason follows.
fn known_differences() -> BTreeSet<String> {
    let text = fs::read_to_string(folder().join("differences")).unwrap();
    let mut known = BTreeSet::new();
    for paragraph in text.split("\n\n").filter(|it| !it.starts_with('#')) {
        let (places, _reason) = paragraph.split_once(": ").unwrap();
        known.extend(places.split_whitespace().map(String::from));
    }
    known
}

#[test]
fn the_simulator_does_what_real_drbd_has_done() {
    let recordings = std::env::var_os("SEQUENCES").map_or_else(folder, PathBuf::from);
    let files = fs::read_dir(recordings).unwrap();
    let files = BTreeSet::from_iter(files.map(|entry| entry.unwrap().path()));
    let mut known = known_differences();
    let mut faults = String::new();
    let (mut agreed, mut differed) = (0, 0);
    for file in files {
        if file.extension().is_none_or(|it| it != "txt") {
            continue;
        }
        for sequence in recording::parse(&fs::read_to_string(file).unwrap()) {
            let (count, difference) = replay(&sequence);
            agreed += count;
            differed += usize::from(difference.is_some());
            if let Some(difference) = difference
                && !known.remove(&difference.place)
            {
                faults += &difference.text;
            }
        }
    }
    println!("{agreed} of {} events agree", agreed + differed);
    assert!(agreed > 0, "nothing was replayed");
    assert!(faults.is_empty(), "\n{faults}");
    assert!(known.is_empty(), "no first difference any more: {known:?}");
}
