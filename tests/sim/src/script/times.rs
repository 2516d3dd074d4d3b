//! Keeps the output of a scenario the same from run to run.

/// Replaces times and speeds, which change whenever a command runs one program more or less.
pub(super) fn without_times(line: &str) -> String {
    let mut words: Vec<String> = Vec::new();
    for word in line.split(' ') {
        // `2026-01-01T00:01:12Z`, perhaps followed by a period or bracket.
        let time = word
            .find("2026-")
            .filter(|at| word[*at..].len() >= 20 && word.as_bytes()[at + 10] == b'T');
        words.push(match time {
            Some(at) => format!("{}MOMENT{}", &word[..at], &word[at + 20..]),
            // The same in seconds, in the output of `status --metrics`.
            None if word.len() == 10
                && word.starts_with("17672")
                && word.parse::<u64>().is_ok() =>
            {
                "MOMENT".to_string()
            }
            None => word.to_string(),
        });
    }
    let mut line = words.join(" ");
    if let Some((before, after)) = line.split_once("\"pause_ms\":") {
        let after = after.trim_start_matches(|c: char| c == ' ' || c.is_ascii_digit());
        line = format!("{before}\"pause_ms\":TIME{after}");
    }
    if line.starts_with("Domain-0 ") {
        // The CPU time of Dom0.
        line.truncate(line.trim_end().rfind(' ').unwrap_or_default());
    }
    // `web is now running on dom0-beta (14 s, 61 MiB/s).`, `… in 1 min 8 s.`
    for (before, after) in [(" (", ")."), (" in ", ".")] {
        if let Some((said, time)) = line.rsplit_once(before)
            && let Some(time) = time.strip_suffix(after)
            && time.starts_with(|c: char| c.is_ascii_digit())
            && (time.ends_with(" s") || time.ends_with(" MiB/s"))
        {
            return format!("{said}{before}TIME{after}");
        }
    }
    match line.split_once(" MiB, ") {
        Some((progress, speed)) if speed.ends_with(" MiB/s") => format!("{progress} MiB"),
        _ => line,
    }
}

/// Replaces durations such as `3.1s` and `400ms`, which DRBD's handler logs.
pub(super) fn without_durations(line: &str) -> String {
    const SEPARATORS: [char; 4] = [' ', ',', '(', ')'];
    let mut result = String::new();
    for part in line.split_inclusive(SEPARATORS) {
        let word = part.trim_end_matches(SEPARATORS);
        let unit = word.trim_start_matches(|c: char| c.is_ascii_digit() || c == '.');
        if unit != word && ["s", "ms", "ns"].contains(&unit) {
            result += &part.replace(word, "TIME");
        } else {
            result += part;
        }
    }
    result
}
