//! Parses a simple gettext catalog: comments, and pairs of a `msgid` and a `msgstr` of one line each.

use std::collections::HashMap;

/// The translations by their English text, with the spaces that French needs. Leaves out entries
/// without a translation. An error begins with the number of the entry's first line.
pub(super) fn parse(text: &str) -> Result<HashMap<String, String>, String> {
    let mut catalog = HashMap::new();
    let numbered = (1..).zip(text.lines().map(str::trim));
    let mut lines = numbered.filter(|(_, line)| !line.is_empty() && !line.starts_with('#'));
    while let Some((number, first)) = lines.next() {
        let (_, second) = lines.next().unwrap_or_default();
        let (Some(english), Some(french)) = (string("msgid", first), string("msgstr", second))
        else {
            return Err(format!(
                "{number}: a line msgid and a line msgstr are expected"
            ));
        };
        if catalog.insert(english, typeset(&french)).is_some() {
            return Err(format!("{number}: {first} is there twice"));
        }
    }
    // The entry with the empty msgid describes the file.
    catalog.retain(|english, french| !english.is_empty() && !french.is_empty());
    Ok(catalog)
}

/// Puts no-break spaces before the punctuation that French separates by a blank.
fn typeset(text: &str) -> String {
    [":", ";", "?", "!", "»"]
        .iter()
        .fold(text.replace("« ", "«\u{a0}"), |text, sign| {
            text.replace(&format!(" {sign}"), &format!("\u{a0}{sign}"))
        })
}

/// The string after the keyword. It has the quotes and escapes of JSON.
fn string(keyword: &str, line: &str) -> Option<String> {
    serde_json::from_str(line.strip_prefix(keyword)?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_header_and_what_is_not_translated_are_left_out() {
        let text = "# c\nmsgid \"\"\nmsgstr \"Language: fr\\n\"\n\nmsgid \"a \\\"b\\\"\\n\"\nmsgstr \"x\"\n\
                    msgid \"none yet\"\nmsgstr \"\"\n";
        let expected = HashMap::from([("a \"b\"\n".to_string(), "x".to_string())]);
        assert_eq!(parse(text), Ok(expected));
    }

    #[test]
    fn a_damaged_catalog_is_told_with_its_line() {
        for (text, line) in [
            ("msgstr \"x\"\n", 1),
            ("msgid \"a\"\nmsgstr x\n", 1),
            ("\nmsgid \"a\"\nmsgid \"b\"\n", 2),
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
