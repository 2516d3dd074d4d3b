//! Parses a simple gettext catalog: msgid, msgstr, comments, and strings of several lines.
//! [`typeset`] gives a translation the spaces that French needs.

use std::collections::HashSet;

/// One message of a catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct PoEntry {
    /// The English text.
    pub id: String,
    /// The translation.
    pub text: String,
    /// The line of its msgid, from 1.
    pub line: usize,
}

/// Parses a catalog. Leaves out entries without a translation. An error begins with the number of
/// its line.
pub(crate) fn parse(text: &str) -> Result<Vec<PoEntry>, String> {
    let mut entries: Vec<PoEntry> = Vec::new();
    // Whether the last entry has got its msgstr. A line without a keyword continues the msgstr
    // then, and otherwise the msgid.
    let mut is_complete = true;
    for (number, line) in (1..).zip(text.lines().map(str::trim)) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (keyword, string) = if line.starts_with('"') {
            ("", line)
        } else {
            line.split_once(' ').unwrap_or((line, ""))
        };
        let string = unquoted(string).ok_or(format!("{number}: a string in quotes is expected"))?;
        match (keyword, entries.last_mut()) {
            ("msgid", _) if is_complete => {
                is_complete = false;
                entries.push(PoEntry {
                    id: string,
                    text: String::new(),
                    line: number,
                });
            }
            ("msgstr", Some(entry)) if !is_complete => {
                is_complete = true;
                entry.text = string;
            }
            ("", Some(entry)) if is_complete => entry.text += &string,
            ("", Some(entry)) => entry.id += &string,
            _ => return Err(format!("{number}: msgid and then msgstr are expected")),
        }
    }
    if let Some(last) = entries.last().filter(|_| !is_complete) {
        return Err(format!("{}: {:?} has no msgstr", last.line, last.id));
    }
    // The entry with the empty msgid describes the file.
    entries.retain(|e| !e.id.is_empty() && !e.text.is_empty());
    let mut seen = HashSet::new();
    match entries.iter().find(|e| !seen.insert(&e.id)) {
        Some(again) => Err(format!("{}: {:?} is there twice", again.line, again.id)),
        None => Ok(entries),
    }
}

/// Puts no-break spaces before the punctuation that French separates by a blank.
pub(crate) fn typeset(text: &str) -> String {
    [":", ";", "?", "!", "»"]
        .iter()
        .fold(text.replace("« ", "«\u{a0}"), |text, sign| {
            text.replace(&format!(" {sign}"), &format!("\u{a0}{sign}"))
        })
}

/// The content of a string in quotes, with its escapes resolved. `None` if it is no such string.
fn unquoted(text: &str) -> Option<String> {
    let inner = text.trim().strip_circumfix('"', '"')?;
    let mut plain = String::new();
    let mut chars = inner.chars();
    while let Some(c) = chars.next() {
        match c {
            '\\' => plain.push(match chars.next()? {
                'n' => '\n',
                't' => '\t',
                other => other,
            }),
            '"' => return None,
            other => plain.push(other),
        }
    }
    Some(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_may_have_several_lines() {
        let text = "# c\nmsgid \"\"\nmsgstr \"Language: fr\\n\"\n\nmsgid \"a \\\"b\\\"\\n\"\nmsgstr \"x\"\n\"y\"\n\nmsgid \"a\"\n\"c\"\n\
                    msgstr \"z\"\nmsgid \"none yet\"\nmsgstr \"\"\n";
        let read = parse(text).unwrap();
        let plain: Vec<_> = read
            .iter()
            .map(|e| (e.id.as_str(), e.text.as_str(), e.line))
            .collect();
        assert_eq!(plain, [("a \"b\"\n", "xy", 5), ("ac", "z", 9)]);
    }

    #[test]
    fn a_damaged_catalog_is_told_with_its_line() {
        for (text, line) in [
            ("msgstr \"x\"\n", 1),
            ("msgid \"a\"\nmsgstr x\n", 2),
            ("\nmsgid \"a\"\nmsgid \"b\"\n", 3),
            ("\"x\"\n", 1),
            ("msgid \"a\"\n", 1),
            ("msgid \"a\"\nmsgstr \"b\"\nmsgid \"a\"\nmsgstr \"c\"\n", 3),
        ] {
            let why = parse(text).expect_err(text);
            assert!(why.starts_with(&format!("{line}: ")), "{why}");
        }
    }

    #[test]
    fn the_blank_before_a_sign_does_not_break() {
        assert_eq!(
            typeset("« a » : b ; c ?"),
            "«\u{a0}a\u{a0}»\u{a0}: b\u{a0}; c\u{a0}?"
        );
    }
}
