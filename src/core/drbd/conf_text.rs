//! Finds the statements in a file of drbd.conf, with their places, so that single words can be
//! replaced. What the file means is left to `drbdadm`. `drbdsetup show` has the same syntax.
//!
//! All signs of that syntax are ASCII, so a file is read as bytes, and may have any encoding.

use crate::core::config::plain_text::{TextReplacement, contains, trim_end, with_replacements};
use crate::core::report::names::{HostName, ResourceName, unique};
use std::ops::Range;

/// drbd.conf itself needs five levels.
const MAX_DEPTH: usize = 20;

/// A word without its quotes, and its place with them.
#[derive(Debug, Clone)]
pub(crate) struct ConfWord<'a> {
    /// For comparing. It is U+FFFD if the word is not UTF-8, so such a word equals no name.
    pub text: &'a str,
    /// For writing the word back.
    pub bytes: &'a [u8],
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

    /// The same word as the file has it.
    pub(crate) fn word_bytes(&self, position: usize) -> &'a [u8] {
        self.words.get(position).map_or(&[], |word| word.bytes)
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
pub(crate) fn statements(text: &(impl AsRef<[u8]> + ?Sized)) -> Option<Vec<Statement<'_>>> {
    parse(text.as_ref()).map(|(statements, _)| statements)
}

/// Like [`statements`], and `None` also if one lacks its `;`, as in a text that was cut off.
pub(crate) fn complete_statements(text: &str) -> Option<Vec<Statement<'_>>> {
    let (statements, is_complete) = parse(text.as_bytes())?;
    is_complete.then_some(statements)
}

/// The statements, and whether every word belongs to one.
fn parse(text: &[u8]) -> Option<(Vec<Statement<'_>>, bool)> {
    let mut is_complete = true;
    let mut open: Vec<Statement<'_>> = Vec::new();
    let mut outermost = Vec::new();
    let mut pending: Vec<ConfWord<'_>> = Vec::new();
    for word in words(text)? {
        let sign = &text[word.place.clone()];
        if !matches!(sign, b"{" | b"}" | b";") {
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
            b"{" if open.len() == MAX_DEPTH => return None,
            b"{" => {
                open.push(statement);
                continue;
            }
            b"}" => {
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
fn words(text: &[u8]) -> Option<Vec<ConfWord<'_>>> {
    let mut words = Vec::new();
    let mut start = 0;
    while let Some(first) = text.get(start) {
        let rest = &text[start..];
        let length = match first {
            b'#' => rest.iter().take_while(|byte| **byte != b'\n').count(),
            b'"' => quoted_length(rest)?,
            _ if ends_word(first) => 1,
            _ => rest.iter().position(ends_word).unwrap_or(rest.len()),
        };
        if *first != b'#' && !first.is_ascii_whitespace() {
            // Only the outer quotes go, since the value may end in an escaped one.
            let bytes = match &rest[..length] {
                [b'"', value @ .., b'"'] => value,
                word => word,
            };
            words.push(ConfWord {
                text: str::from_utf8(bytes).unwrap_or("\u{fffd}"),
                bytes,
                place: start..start + length,
            });
        }
        start += length;
    }
    Some(words)
}

fn ends_word(byte: &u8) -> bool {
    byte.is_ascii_whitespace() || b"{};#\"".contains(byte)
}

fn quoted_length(text: &[u8]) -> Option<usize> {
    let mut is_escaped = false;
    for (position, &byte) in text.iter().enumerate().skip(1) {
        if byte == b'"' && !is_escaped {
            return Some(position + 1);
        }
        is_escaped = byte == b'\\' && !is_escaped;
    }
    None
}

/// A value as a string of drbd.conf, in quotes.
pub(crate) fn quoted_value(value: &[u8]) -> Vec<u8> {
    let mut quoted = vec![b'"'];
    for &byte in value {
        if matches!(byte, b'\\' | b'"') {
            quoted.push(b'\\');
        }
        quoted.push(byte);
    }
    quoted.push(b'"');
    quoted
}

/// The text in which a section of `outer` has this option, and any other place within `outer` that
/// has the option has this value too. The section is added if need be.
pub(crate) fn with_option(
    text: &[u8],
    outer: &Statement<'_>,
    section: &str,
    name: &str,
    value: &[u8],
) -> Vec<u8> {
    let option = [name.as_bytes(), b" ", value, b";"].concat();
    let present = outer.all_named(name).into_iter();
    let mut edits = Vec::from_iter(present.map(|it| (it.place.clone(), option.clone())));
    // `disk /dev/vg0/web;` begins like the section, and drbdadm refuses a second section.
    match outer.inner_named(section).find(|it| it.words.len() == 1) {
        Some(found) if found.inner_named(name).next().is_some() => {}
        Some(found) => edits.push(insertion(text, found, &[(0, &option)])),
        None => {
            let head = format!("{section} {{");
            edits.push(insertion(
                text,
                outer,
                &[(0, head.as_bytes()), (1, &option), (0, b"}")],
            ));
        }
    }
    with_replacements(text, edits)
}

/// The edit that adds lines, each with its depth, at the end of a section and in its manner.
fn insertion(text: &[u8], section: &Statement<'_>, lines: &[(usize, &[u8])]) -> TextReplacement {
    let brace = section.place.end - 1;
    let brace_indent = indent_at(text, brace);
    let Some(outer_indent) = brace_indent.or(indent_at(text, section.place.start)) else {
        let words = lines.iter().map(|(_, line)| [*line, b" "].concat());
        return (brace..brace, words.flatten().collect());
    };
    let first = section.inner.first();
    let inner_indent = first.and_then(|it| indent_at(text, it.place.start));
    let step = match inner_indent.and_then(|it| it.strip_prefix(outer_indent)) {
        Some(step) => step,
        None if outer_indent.is_empty() => b"    ",
        None => outer_indent,
    };
    let line_end = if contains(text, "\r\n") { "\r\n" } else { "\n" };
    // A section of one line is opened, so that the line does not grow without end.
    let mut added = Vec::from(if brace_indent.is_some() { "" } else { line_end });
    for (depth, line) in lines {
        added.extend(outer_indent);
        added.extend(step.repeat(depth + 1));
        added.extend(*line);
        added.extend(line_end.as_bytes());
    }
    added.extend(outer_indent);
    (start_of_blanks(text, brace)..brace, added)
}

/// Where the spaces and tabs begin that are directly before a position.
pub(crate) fn start_of_blanks(text: &[u8], position: usize) -> usize {
    trim_end(&text[..position], b" \t").len()
}

/// The blanks before a position, if nothing else is before it in its line.
fn indent_at(text: &[u8], position: usize) -> Option<&[u8]> {
    let start = start_of_blanks(text, position);
    text[..start]
        .ends_with(b"\n")
        .then_some(&text[start..position])
}

/// The text without this option anywhere within `outer`.
pub(crate) fn without_option(text: &[u8], outer: &Statement<'_>, name: &str) -> Vec<u8> {
    let mut removals = Vec::new();
    for option in outer.all_named(name) {
        let mut place = option.place.clone();
        let rest = &text[place.end..];
        let line_end = ["\n", "\r\n"]
            .into_iter()
            .find(|it| rest.starts_with(it.as_bytes()));
        if let (Some(indent), Some(line_end)) = (indent_at(text, place.start), line_end) {
            place = place.start - indent.len()..place.end + line_end.len();
        }
        removals.push((place, Vec::new()));
    }
    with_replacements(text, removals)
}

/// The text in which `common` and each resource have this option in that section, if they have it
/// in another. `None` also if one of them gives it several values.
pub(crate) fn with_option_moved(text: &[u8], name: &str, section: &str) -> Option<Vec<u8>> {
    let mut text = text.to_vec();
    for position in 0..statements(&text)?.len() {
        let outer = statements(&text)?.swap_remove(position);
        let options = outer.all_named(name);
        let sections = outer.all_named(section).into_iter();
        if sections.flat_map(|it| it.inner_named(name)).count() == options.len() {
            continue;
        }
        let [value] = unique(options.iter().map(|it| it.word_bytes(1)))[..] else {
            return None;
        };
        let without = without_option(&text, &outer, name);
        let outer = statements(&without)?.swap_remove(position);
        text = with_option(&without, &outer, section, name, value);
    }
    Some(text)
}

/// How `disk add` begins a resource. `setup` tells by it that one without a guest is meant for one.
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
    fn a_value_keeps_its_escapes() {
        let found = statements(br#"shared-secret "a\\b\"";"#).unwrap();
        assert_eq!(found[0].word_bytes(1), br#"a\\b\""#);
    }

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
            (
                "common {\n  net { a; }\n}",
                "common {\n  net { a;\n    protocol C;\n  }\n}",
            ),
            (
                "common { disk { } }",
                "common { disk { } net { protocol C; } }",
            ),
            (
                "common {\r\n  disk { }\r\n}",
                "common {\r\n  disk { }\r\n  net {\r\n    protocol C;\r\n  }\r\n}",
            ),
        ] {
            let common = &statements(before).unwrap()[0];
            let edited = with_option(before.as_bytes(), common, "net", "protocol", b"C");
            assert_eq!(edited, after.as_bytes());
        }
    }

    #[test]
    fn an_option_moves_into_a_section_and_not_into_the_disk_of_that_name() {
        let moved = |text: &str| with_option_moved(text.as_bytes(), "fencing", "disk");
        let before = "resource a { disk /dev/a; net {\n fencing x;\n} } resource b { }";
        let after = "resource a { disk /dev/a; net {\n} disk { fencing x; } } resource b { }";
        assert_eq!(moved(before).unwrap(), after.as_bytes());
        assert_eq!(moved(after).unwrap(), after.as_bytes());
        let uneven = "resource a { net { fencing x; } connection { net { fencing y; } } }";
        assert_eq!(moved(uneven), None);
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

    #[test]
    fn comments_and_values_keep_their_encoding() {
        for word in [b"caf\xe9".as_slice(), "voilà".as_bytes()] {
            let filled = |text: &str| Vec::from_iter(text.split('%').map(str::as_bytes)).join(word);
            let before = filled("# %\nresource a { net { fencing %; shared-secret \"%\"; } }");
            let after = "# %\nresource a { net {  shared-secret \"%\"; }\n    disk {\n        fencing %;\n    }\n}";
            assert_eq!(
                with_option_moved(&before, "fencing", "disk"),
                Some(filled(after))
            );
        }
    }
}
