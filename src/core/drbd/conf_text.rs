//! Finds the statements in a file of drbd.conf, with their places, so that single words can be
//! replaced. What the file means is left to `drbdadm`. `drbdsetup show` has the same syntax.

use crate::core::report::names::{HostName, ResourceName};
use std::ops::Range;

/// drbd.conf itself needs five levels.
const MAX_DEPTH: usize = 20;

/// A word without its quotes, and its place with them.
#[derive(Debug, Clone)]
pub(crate) struct ConfWord<'a> {
    pub text: &'a str,
    pub place: Range<usize>,
}

/// `WORDS;` or `WORDS { STATEMENTS }`.
#[derive(Debug, Clone)]
pub(crate) struct Statement<'a> {
    pub words: Vec<ConfWord<'a>>,
    pub inner: Vec<Statement<'a>>,
    pub place: Range<usize>,
}

impl<'a> Statement<'a> {
    /// It is empty if there are fewer words.
    pub(crate) fn word(&self, position: usize) -> &'a str {
        self.words.get(position).map_or("", |word| word.text)
    }

    /// The statements directly within this one that begin with this word.
    pub(crate) fn inner_named(&self, word: &str) -> impl Iterator<Item = &Statement<'a>> {
        self.inner.iter().filter(move |it| it.word(0) == word)
    }

    /// This statement, and all within it.
    pub(crate) fn with_descendants(&self) -> Vec<&Statement<'a>> {
        let mut all = vec![self];
        all.extend(self.inner.iter().flat_map(Statement::with_descendants));
        all
    }

    /// Those of them that begin with this word.
    pub(crate) fn all_named(&self, word: &str) -> Vec<&Statement<'a>> {
        let mut all = self.with_descendants();
        all.retain(|it| it.word(0) == word);
        all
    }

    /// Of a resource: `on HOST { … }`.
    pub(crate) fn section_of(&self, host: &HostName) -> Option<&Statement<'a>> {
        self.inner_named("on")
            .find(|it| it.word(1) == host.as_str())
    }
}

/// The statements, without those of a `skip`. `None` if braces or quotes are not closed.
pub(crate) fn statements(text: &str) -> Option<Vec<Statement<'_>>> {
    parse(text).map(|(statements, _)| statements)
}

/// Like [`statements`], and `None` also if one lacks its `;`, as in a text that was cut off.
pub(crate) fn complete_statements(text: &str) -> Option<Vec<Statement<'_>>> {
    let (statements, is_complete) = parse(text)?;
    is_complete.then_some(statements)
}

/// The statements, and whether every word belongs to one.
fn parse(text: &str) -> Option<(Vec<Statement<'_>>, bool)> {
    let mut is_complete = true;
    let mut open: Vec<Statement<'_>> = Vec::new();
    let mut outermost = Vec::new();
    let mut pending: Vec<ConfWord<'_>> = Vec::new();
    for word in words(text)? {
        let sign = &text[word.place.clone()];
        if !["{", "}", ";"].contains(&sign) {
            pending.push(word);
            continue;
        }
        let start = pending.first().unwrap_or(&word).place.start;
        let mut statement = Statement {
            words: std::mem::take(&mut pending),
            inner: Vec::new(),
            place: start..start,
        };
        match sign {
            "{" if open.len() == MAX_DEPTH => return None,
            "{" => {
                open.push(statement);
                continue;
            }
            "}" => {
                is_complete &= statement.words.is_empty();
                statement = open.pop()?;
            }
            _ => {}
        }
        statement.place.end = word.place.end;
        match open.last_mut() {
            _ if statement.word(0) == "skip" => {}
            Some(outer) => outer.inner.push(statement),
            None => outermost.push(statement),
        }
    }
    is_complete &= pending.is_empty();
    open.is_empty().then_some((outermost, is_complete))
}

/// The words and signs outside of comments.
fn words(text: &str) -> Option<Vec<ConfWord<'_>>> {
    let ends_word = |c: char| c.is_ascii_whitespace() || "{};#\"".contains(c);
    let mut words = Vec::new();
    let mut start = 0;
    while let Some(first) = text[start..].chars().next() {
        let rest = &text[start..];
        let length = match first {
            '#' => rest.find('\n').unwrap_or(rest.len()),
            '"' => quoted_length(rest)?,
            _ if ends_word(first) => 1,
            _ => rest.find(ends_word).unwrap_or(rest.len()),
        };
        if first != '#' && !first.is_ascii_whitespace() {
            words.push(ConfWord {
                text: rest[..length].trim_matches('"'),
                place: start..start + length,
            });
        }
        start += length;
    }
    Some(words)
}

fn quoted_length(text: &str) -> Option<usize> {
    let mut is_escaped = false;
    for (position, c) in text.char_indices().skip(1) {
        if c == '"' && !is_escaped {
            return Some(position + 1);
        }
        is_escaped = c == '\\' && !is_escaped;
    }
    None
}

/// The places must not overlap.
pub(crate) fn with_replacements(
    text: &str,
    mut replacements: Vec<(Range<usize>, String)>,
) -> String {
    replacements.sort_by_key(|(place, _)| place.start);
    let mut result = String::new();
    let mut copied = 0;
    for (place, new) in replacements {
        result += &text[copied..place.start];
        result += &new;
        copied = place.end;
    }
    result + &text[copied..]
}

/// The text in which a section of `outer` has this option. It replaces the option where that is in
/// the section, and adds the section if need be.
pub(crate) fn with_option(
    text: &str,
    outer: &Statement<'_>,
    section: &str,
    name: &str,
    value: &str,
) -> String {
    let option = format!("{name} {value};");
    let replacement = match outer.inner_named(section).next() {
        None => {
            let end = outer.place.end - 1;
            (
                end..end,
                format!("    {section} {{\n        {option}\n    }}\n"),
            )
        }
        Some(section) => match section.inner_named(name).next() {
            Some(old) => (old.place.clone(), option),
            None => {
                let end = section.place.end - 1;
                // The closing brace keeps its indentation.
                let indent = &text[text[..end].trim_end_matches([' ', '\t']).len()..end];
                (end..end, format!("{indent}{option}\n{indent}"))
            }
        },
    };
    with_replacements(text, vec![replacement])
}

/// How `disk add` begins a resource. `setup` tells by it which resources are ours to edit.
pub(crate) fn head_of_our_resource(resource: &ResourceName, device: &str) -> String {
    format!("resource \"{resource}\" {{\n    device {device};\n    meta-disk internal;\n")
}

/// The text as it may be printed. Old secrets are often kept in comments, so those count too.
pub(crate) fn without_secrets(text: &str) -> String {
    const OPTION: &str = "shared-secret";
    let mut shown = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(OPTION) {
        shown += &format!("{before}{OPTION} ...");
        let mut value = after.trim_start();
        while value.starts_with('#') {
            value = value.split_once('\n').unwrap_or_default().1.trim_start();
        }
        rest = &value[value.find('\n').unwrap_or(value.len())..];
    }
    shown + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_quotes_and_skipped_parts_hide_their_signs() {
        let text = "# }\nskip resource web { it's old }\nresource \"web\" { net { shared-secret \"a\\\"};#\"; } }";
        let [resource] = &statements(text).unwrap()[..] else {
            panic!("one statement is expected")
        };
        assert_eq!(resource.word(1), "web");
        assert_eq!(resource.place.end, text.len());
        assert_eq!(resource.with_descendants().len(), 3);
    }

    #[test]
    fn an_option_is_added_or_replaced() {
        for (before, after) in [
            (
                "common {\n}",
                "common {\n    net {\n        protocol C;\n    }\n}",
            ),
            (
                "common {\n\tnet {\n\t\t# protocol }\n\t}\n}",
                "common {\n\tnet {\n\t\t# protocol }\n\t\tprotocol C;\n\t}\n}",
            ),
            (
                "common { net { protocol A; } }",
                "common { net { protocol C; } }",
            ),
        ] {
            let common = &statements(before).unwrap()[0];
            assert_eq!(with_option(before, common, "net", "protocol", "C"), after);
        }
    }

    #[test]
    fn a_broken_file_has_no_statements() {
        for text in ["resource web {", "}", "a \"b;", &"{".repeat(100_000)] {
            assert!(statements(text).is_none());
        }
    }

    #[test]
    fn no_secret_is_shown() {
        let text =
            "shared-secret \"x;x\"; # was x\n# shared-secret x;\nshared-secret # new\n  x;\nend";
        let shown = without_secrets(text);
        assert!(!shown.contains('x') && shown.ends_with("end"), "{shown}");
    }
}
