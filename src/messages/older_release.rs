//! Guesses the sentences and the advice in English text that a release before 0.4.0 has stored in
//! the boot state, or has sent as a refusal. What is not recognised stays as it is.
//!
//! Later releases store and send the parts of a message, so nothing of theirs is guessed.
//!
//! The guess is needed to translate such text. The *catalog* maps each English *sentence*, such as
//! `{} is dead`, to its translation. The line `dom0-beta is dead` fits that sentence, with the
//! *value* `dom0-beta`. A value can be a sentence itself, so it is translated in the same way.

use crate::core::words::message::fill_placeholders;
use std::collections::HashMap;

/// The beginnings of advice with a command.
const ADVICE_PREFIXES: [&str; 4] = ["Fix: ", "Fix (", "See: ", "Then: "];

/// Messages are joined by these. They have no words, so the catalog does not have them. They are
/// tried like sentences that translate to themselves.
const JOINING_PATTERNS: [&str; 3] = ["{} ({})", "{}; {}", "{}: {}"];

/// How many bytes besides its `{}` make a sentence distinct. A shorter one, such as `{} is {}`,
/// also fits what other programs say.
const MIN_DISTINCT_LENGTH: usize = 12;

/// If one of these is all the text before a `{}`, back to the previous `{}` or to the beginning of
/// the sentence, a single word in its place may be a state, such as `running`. Anywhere else it is
/// a name.
const BEFORE_A_STATE: [&str; 2] = [" is ", "it is "];

/// Whether a line is advice with a command. Advice with a condition looks like
/// `If it shuts down later: xen-migrate start web`.
pub(super) fn is_advice(line: &str) -> bool {
    let line = line.trim_start();
    ADVICE_PREFIXES
        .iter()
        .any(|prefix| line.starts_with(prefix))
        || (line.starts_with("If ") && line.contains(": xen-"))
}

/// A sentence of the catalog that fits a line. The derived order compares `own_length` first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct FittingSentence<'a> {
    /// The length of `english` without its `{}`.
    own_length: usize,
    english: &'a str,
    translation: &'a str,
    values: Vec<&'a str>,
}

/// Translates a line by finding the sentence of the catalog from which it was made. `None` if there
/// is none, or the line has only names.
pub(super) fn translated(line: &str, catalog: &HashMap<String, String>) -> Option<String> {
    if is_only_names(line) {
        return None;
    }
    let known = catalog
        .iter()
        .map(|(id, text)| (id.as_str(), text.as_str()));
    let mut fitting = Vec::new();
    for (english, translation) in known.chain(JOINING_PATTERNS.map(|joint| (joint, joint))) {
        if let Some(values) = values_of(english, line) {
            fitting.push(FittingSentence {
                own_length: length_without_placeholders(english),
                english,
                translation,
                values,
            });
        }
    }
    // The sentence that accounts for most of the line is tried first.
    fitting.sort();
    for sentence in fitting.into_iter().rev() {
        if let Some(values) = translated_values(sentence.english, &sentence.values, catalog) {
            return Some(fill_placeholders(sentence.translation, values));
        }
    }
    None
}

/// Translates the values that fill the `{}` of a sentence. `None`: one of them shows that the
/// sentence has probably matched the line only by chance.
fn translated_values(
    sentence: &str,
    values: &[&str],
    catalog: &HashMap<String, String>,
) -> Option<Vec<String>> {
    let mut texts = Vec::new();
    // `before` is the sentence's own text between the previous value and this one.
    for (before, value) in sentence.split("{}").zip(values) {
        match translated_value(before, value, catalog) {
            Some(text) => texts.push(text),
            None if may_stay_untranslated(sentence, before, value) => texts.push(value.to_string()),
            None => return None,
        }
    }
    Some(texts)
}

/// Translates a value that is a state, or a sentence itself.
fn translated_value(
    before: &str,
    value: &str,
    catalog: &HashMap<String, String>,
) -> Option<String> {
    if BEFORE_A_STATE.contains(&before)
        && let Some(state) = catalog.get(value)
    {
        return Some(state.clone());
    }
    translated(value, catalog)
}

/// Whether it is plausible that this place of the sentence has a value without a translation.
fn may_stay_untranslated(sentence: &str, before: &str, value: &str) -> bool {
    if is_only_names(value) {
        return true;
    }
    // After a colon or in parentheses, a message often cites another program.
    if before.ends_with(": ") || before.ends_with('(') {
        return true;
    }
    // A `{}` at the beginning of a sentence fits whatever the line begins with, so the rest of the
    // sentence proves nothing about it.
    if before.is_empty() {
        return false;
    }
    length_without_placeholders(sentence) >= MIN_DISTINCT_LENGTH
}

/// What the line has in place of each `{}` of the sentence. `None` if the rest differs.
fn values_of<'l>(sentence: &str, line: &'l str) -> Option<Vec<&'l str>> {
    let Some((prefix, after_prefix)) = sentence.split_once("{}") else {
        return (sentence == line).then(Vec::new);
    };
    let mut separators = after_prefix.split("{}").collect::<Vec<_>>();
    let suffix = separators.pop()?;
    let mut rest = line.strip_prefix(prefix)?.strip_suffix(suffix)?;
    let mut values = Vec::new();
    for separator in separators {
        let (value, after) = rest.split_once(separator)?;
        values.push(value);
        rest = after;
    }
    values.push(rest);
    Some(values)
}

/// The length of a sentence without its `{}`.
fn length_without_placeholders(sentence: &str) -> usize {
    sentence.split("{}").map(str::len).sum()
}

/// Whether the text is one word, or a list of single words. Those are taken for names and not
/// translated, because a domU may be called `running`.
fn is_only_names(text: &str) -> bool {
    text.split(", ").all(|name| !name.contains(' '))
}
