//! Reads a gettext catalog.

use ferrocat_po::parse_po;
use std::collections::HashMap;

/// The translations by their English text, with the spaces that French needs. Like `msgfmt`, it
/// leaves out the entries that are empty, obsolete, or a guess of `msgmerge`.
pub(super) fn parse(text: &str) -> Result<HashMap<String, String>, String> {
    let mut catalog = HashMap::new();
    for item in parse_po(text).map_err(|why| why.to_string())?.items {
        let french = item.msgstr.first().unwrap_or_default();
        let is_guess = item.flags.iter().any(|flag| flag == "fuzzy");
        if french.is_empty() || item.obsolete || is_guess {
            continue;
        }
        if catalog
            .insert(item.msgid.clone(), typeset(french))
            .is_some()
        {
            return Err(format!("{:?} is there twice", item.msgid));
        }
    }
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
    fn what_the_tools_of_gettext_write_is_read() {
        let text = r#"
#: src/a.rs:1
#, c-format
msgid ""
"a long "
"line"
msgstr ""
"une longue "
"ligne"

#, fuzzy
#| msgid "guessed"
msgid "guess"
msgstr "x"

#~ msgid "gone"
#~ msgstr "y"
"#;
        let expected = [("a long line".to_string(), "une longue ligne".to_string())];
        assert_eq!(parse(text), Ok(HashMap::from(expected)));
    }

    #[test]
    fn an_entry_that_is_there_twice_is_named() {
        let text = "msgid \"a\"\nmsgstr \"b\"\n\nmsgid \"a\"\nmsgstr \"c\"\n";
        assert_eq!(parse(text), Err("\"a\" is there twice".to_string()));
    }

    #[test]
    fn the_blank_before_a_sign_does_not_break() {
        assert_eq!(
            typeset("« a » : b ; c ?"),
            "«\u{a0}a\u{a0}»\u{a0}: b\u{a0}; c\u{a0}?"
        );
    }
}
