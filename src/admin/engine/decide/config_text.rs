//! Edits of a domU's config that leave its other lines and its comments as they are.
//!
//! The bytes of the file are split into tokens, the assignments to a key are found among those, and
//! only the bytes of a value are replaced. So the file may have any encoding. Only the toolstack
//! knows what a config means, so the caller has it read the result.

use crate::core::config::plain_text::{FileText, trim, trim_end};
use crate::core::report::names::DomuName;
use std::ops::Range;

const QUOTES: &[u8] = b"\"'";

/// `key = value`, as places in the text.
struct ConfigSetting {
    whole: Range<usize>,
    value: Range<usize>,
    /// With their quotes.
    strings: Vec<Range<usize>>,
}

/// The places of the words, strings and signs of a text, without blanks and comments.
fn tokens(text: &[u8]) -> Vec<Range<usize>> {
    let is_of_word = |byte: u8| byte.is_ascii_alphanumeric() || b"_.".contains(&byte);
    let mut tokens = Vec::new();
    let mut bytes = text.iter().copied().enumerate().peekable();
    while let Some((start, first)) = bytes.next() {
        match first {
            b'#' => {
                bytes.find(|(_, byte)| *byte == b'\n');
                continue;
            }
            b'"' | b'\'' => {
                while let Some((_, byte)) = bytes.next().filter(|(_, byte)| *byte != first) {
                    if byte == b'\\' {
                        bytes.next();
                    }
                }
            }
            _ if first.is_ascii_whitespace() => continue,
            _ if is_of_word(first) => while bytes.next_if(|(_, it)| is_of_word(*it)).is_some() {},
            _ => {}
        }
        tokens.push(start..bytes.peek().map_or(text.len(), |(end, _)| *end));
    }
    tokens
}

/// All assignments to a key, of which the last is in force. A value is one token, or a list.
fn assignments(text: &[u8], key: &str) -> Vec<ConfigSetting> {
    let tokens = tokens(text);
    let word = |token: &Range<usize>| &text[token.clone()];
    let mut found = Vec::new();
    for (position, window) in tokens.windows(3).enumerate() {
        if word(&window[0]) != key.as_bytes() || word(&window[1]) != b"=" {
            continue;
        }
        let rest = &tokens[position + 2..];
        let last = match word(&rest[0]) {
            b"[" => rest.iter().position(|it| word(it) == b"]").unwrap_or(0),
            _ => 0,
        };
        let strings = rest[..=last]
            .iter()
            .filter(|it| it.len() > 1 && QUOTES.contains(&text[it.start]));
        found.push(ConfigSetting {
            whole: window[0].start..rest[last].end,
            value: rest[0].start..rest[last].end,
            strings: strings.cloned().collect(),
        });
    }
    found
}

/// A list of these strings, as a config spells it.
pub(crate) fn list_of(items: &[impl AsRef<[u8]>]) -> Vec<u8> {
    let strings = Vec::from_iter(items.iter().map(|it| in_quotes(it.as_ref(), b'"')));
    [b"[ ", strings.join(b", ".as_slice()).as_slice(), b" ]"].concat()
}

fn in_quotes(item: &[u8], quote: u8) -> Vec<u8> {
    [&[quote], item, &[quote]].concat()
}

/// The options of a network card or a frame buffer, such as `mac=…, bridge=br0`.
pub(crate) fn options_of(item: &[u8]) -> impl Iterator<Item = &[u8]> {
    item.split(|byte| *byte == b',').map(<[u8]>::trim_ascii)
}

/// What an option has before its `=`.
pub(crate) fn name_of_option(option: &[u8]) -> &[u8] {
    let mut parts = option.split(|byte| *byte == b'=');
    parts.next().unwrap_or_default().trim_ascii()
}

impl FileText {
    fn assignment_in_force(&self, key: &str) -> Option<ConfigSetting> {
        assignments(self.as_bytes(), key).pop()
    }

    /// The value of a setting as it is written, with any quotes or brackets.
    pub(crate) fn setting(&self, key: &str) -> Option<&[u8]> {
        Some(&self.as_bytes()[self.assignment_in_force(key)?.value])
    }

    /// The config with this value, which is spelled with any quotes. A new setting goes to the end.
    pub(crate) fn with_setting(&self, key: &str, value: impl AsRef<[u8]>) -> FileText {
        let value = value.as_ref();
        if let Some(present) = self.assignment_in_force(key) {
            return self.with_replacements(vec![(present.value, value.to_vec())]);
        }
        let earlier = trim_end(self.as_bytes(), b"\n");
        FileText::from([earlier, b"\n", key.as_bytes(), b" = ", value, b"\n"].concat())
    }

    pub(crate) fn with_name(&self, domu: &DomuName) -> FileText {
        self.with_setting("name", format!("\"{domu}\""))
    }

    /// The config without any assignment to the key, since an earlier one would come into force.
    pub(crate) fn without_setting(&self, key: &str) -> FileText {
        let all = assignments(self.as_bytes(), key).into_iter();
        self.with_replacements(all.map(|it| (it.whole, Vec::new())).collect())
    }

    fn places_of_items(&self, key: &str) -> Vec<Range<usize>> {
        self.assignment_in_force(key)
            .map_or(Vec::new(), |it| it.strings)
    }

    /// The strings of a list, without their quotes.
    pub(crate) fn items(&self, key: &str) -> Vec<&[u8]> {
        let places = self.places_of_items(key).into_iter();
        places
            .map(|it| trim(&self.as_bytes()[it], QUOTES))
            .collect()
    }

    /// The list with these strings in the places of its own, and any further ones after them.
    pub(crate) fn with_items(&self, key: &str, items: &[impl AsRef<[u8]>]) -> FileText {
        let places = self.places_of_items(key);
        let Some(end) = places.last().map(|it| it.end) else {
            return self.with_setting(key, list_of(items));
        };
        let mut replacements = Vec::new();
        for (place, item) in places.iter().zip(items) {
            let quote = self.as_bytes()[place.start];
            replacements.push((place.clone(), in_quotes(item.as_ref(), quote)));
        }
        let mut further = Vec::new();
        for item in items.iter().skip(places.len()) {
            further.extend(b", ");
            further.extend(in_quotes(item.as_ref(), b'"'));
        }
        replacements.push((end..end, further));
        self.with_replacements(replacements)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> FileText {
        FileText::from(text)
    }

    #[test]
    fn only_the_setting_in_force_is_changed() {
        let before =
            "memory=1 # memory = 2\r\nextra = 'memory = 3\\''\nmaxmemory = 4; memory = 5\n";
        let after = text(before).with_setting("memory", "6");
        assert_eq!(after, text(&before.replace('5', "6")));
        assert_eq!(text("a = 1").with_setting("b", "2"), text("a = 1\nb = 2\n"));
        assert_eq!(
            text("uuid = 'x'\na = 1").without_setting("uuid"),
            text("\na = 1")
        );
    }

    #[test]
    fn a_list_keeps_its_layout_and_its_comments() {
        let before = text("disk = [\n  'a#1', # caf\u{e9} ]\n  # 'old',\n  \"b]\",\n]\n");
        assert_eq!(before.items("disk"), ["a#1", "b]"].map(str::as_bytes));
        let after = before.with_items("disk", &["x", "b]", "c"]);
        assert_eq!(
            after,
            text("disk = [\n  'x', # caf\u{e9} ]\n  # 'old',\n  \"b]\", \"c\",\n]\n")
        );
        assert_eq!(
            text("disk = []").with_items("disk", &["a"]),
            text("disk = [ \"a\" ]")
        );
    }

    #[test]
    fn a_text_that_is_cut_off_anywhere_is_still_edited() {
        let whole = "name = \"w\u{e9}b\"\ndisk = [ 'a\\'', \"b\" ] # \u{e9}".as_bytes();
        for end in 0..whole.len() {
            let edited = FileText::of_bytes(&whole[..end]).with_items("disk", &["c"]);
            assert!(edited.contains("c"), "{edited:?}");
        }
    }

    #[test]
    fn comments_and_values_keep_their_encoding() {
        for word in [b"caf\xe9".as_slice(), "voilà".as_bytes()] {
            let filled = |text: &str| Vec::from_iter(text.split('%').map(str::as_bytes)).join(word);
            let before = FileText::from(filled("# %\ndisk = ['%'] # %\nmemory = 1"));
            assert_eq!(before.items("disk"), [word]);
            let after = before
                .with_items("disk", &[word, b"new"])
                .with_setting("memory", "2");
            assert_eq!(
                after.as_bytes(),
                filled("# %\ndisk = ['%', \"new\"] # %\nmemory = 2")
            );
        }
    }
}
