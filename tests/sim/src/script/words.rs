//! Commands and times in the lines of a scenario.

use crate::Millis;

/// A command in a script, `HOST$ COMMAND` or `HOST for TIME$ COMMAND`: host, time, words.
pub(super) type Command = (String, Option<Millis>, Vec<String>);

pub(super) fn command(line: &str) -> Result<Option<Command>, String> {
    let Some((place, text)) = line.split_once("$ ") else {
        return Ok(None);
    };
    let words: Vec<&str> = place.split_whitespace().collect();
    let (host, time) = match words.as_slice() {
        [host] => (host, None),
        [host, "for", time] => (host, Some(millis(time)?)),
        // `MOMENT: HOST$ COMMAND` is an action.
        _ => return Ok(None),
    };
    Ok(Some(((*host).to_string(), time, argv(text)?)))
}

/// Splits a command at spaces. Text in single quotes is one word.
pub fn argv(text: &str) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    for (n, part) in text.split('\'').enumerate() {
        if n % 2 == 1 {
            words.push(part.to_string());
        } else {
            words.extend(part.split_whitespace().map(str::to_string));
        }
    }
    if text.matches('\'').count() % 2 == 1 || words.is_empty() {
        return Err("a command is expected".to_string());
    }
    Ok(words)
}

/// A time such as `90s`, `500ms` or `5m`.
pub(super) fn millis(word: &str) -> Result<Millis, String> {
    let word = word.trim();
    let (number, unit) = word.split_at(
        word.find(|c: char| !c.is_ascii_digit())
            .unwrap_or(word.len()),
    );
    let number = number
        .parse::<Millis>()
        .map_err(|_| format!("{word} is no time: 500ms, 90s or 5m is expected"))?;
    match unit {
        "ms" => Ok(number),
        "s" => Ok(number * 1000),
        "m" => Ok(number * 60_000),
        _ => Err(format!("{word} is no time: 500ms, 90s or 5m is expected")),
    }
}
