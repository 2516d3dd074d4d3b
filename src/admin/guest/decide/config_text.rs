//! Edits of a domU's config that leave its other lines and its comments as they are. Only the
//! toolstack knows what a config means, so the caller has it read the result.

use crate::core::config::plain_text::FileText;
use crate::core::drbd::conf_text::with_replacements;
use crate::core::report::names::DomuName;
use std::ops::Range;

/// `key = value`, as places in the text.
struct ConfigSetting {
    whole: Range<usize>,
    value: Range<usize>,
    /// With their quotes.
    strings: Vec<Range<usize>>,
}

/// The places of the words, strings and signs of a text, without blanks and comments.
fn tokens(text: &str) -> Vec<Range<usize>> {
    let is_of_word = |c: char| c.is_ascii_alphanumeric() || "_.".contains(c);
    let mut tokens = Vec::new();
    let mut chars = text.char_indices().peekable();
    while let Some((start, first)) = chars.next() {
        match first {
            '#' => {
                chars.find(|(_, c)| *c == '\n');
                continue;
            }
            '"' | '\'' => {
                while let Some((_, c)) = chars.next().filter(|(_, c)| *c != first) {
                    if c == '\\' {
                        chars.next();
                    }
                }
            }
            _ if first.is_whitespace() => continue,
            _ if is_of_word(first) => while chars.next_if(|(_, c)| is_of_word(*c)).is_some() {},
            _ => {}
        }
        tokens.push(start..chars.peek().map_or(text.len(), |(end, _)| *end));
    }
    tokens
}

/// The last one is in force. A value is one token, or a list.
fn assignments(text: &str, key: &str) -> Vec<ConfigSetting> {
    let tokens = tokens(text);
    let word = |token: &Range<usize>| &text[token.clone()];
    let mut found = Vec::new();
    for (position, window) in tokens.windows(3).enumerate() {
        if word(&window[0]) != key || word(&window[1]) != "=" {
            continue;
        }
        let rest = &tokens[position + 2..];
        let last = match word(&rest[0]) {
            "[" => rest.iter().position(|it| word(it) == "]").unwrap_or(0),
            _ => 0,
        };
        let strings = rest[..=last]
            .iter()
            .filter(|it| it.len() > 1 && word(it).starts_with(['"', '\'']));
        found.push(ConfigSetting {
            whole: window[0].start..rest[last].end,
            value: rest[0].start..rest[last].end,
            strings: strings.cloned().collect(),
        });
    }
    found
}

impl FileText {
    /// The value as it is written.
    pub(crate) fn setting(&self, key: &str) -> Option<&str> {
        Some(&self.0[assignments(&self.0, key).pop()?.value])
    }

    /// `value` is as the config spells it, with any quotes.
    pub(crate) fn with_setting(&self, key: &str, value: &str) -> FileText {
        FileText(match assignments(&self.0, key).pop() {
            Some(last) => with_replacements(&self.0, vec![(last.value, value.to_string())]),
            None => format!("{}\n{key} = {value}\n", self.0.trim_end_matches('\n')),
        })
    }

    pub(crate) fn with_name(&self, domu: &DomuName) -> FileText {
        self.with_setting("name", &format!("\"{domu}\""))
    }

    pub(crate) fn without_setting(&self, key: &str) -> FileText {
        let all = assignments(&self.0, key).into_iter();
        FileText(with_replacements(
            &self.0,
            all.map(|it| (it.whole, String::new())).collect(),
        ))
    }

    /// The strings of a list, without their quotes.
    pub(crate) fn items(&self, key: &str) -> Vec<&str> {
        let strings = assignments(&self.0, key)
            .pop()
            .map_or(Vec::new(), |it| it.strings);
        strings
            .into_iter()
            .map(|it| self.0[it].trim_matches(['"', '\'']))
            .collect()
    }

    /// The list with these strings in the places of its own, and any further ones after them.
    pub(crate) fn with_items(&self, key: &str, items: &[String]) -> FileText {
        let strings = assignments(&self.0, key)
            .pop()
            .map_or(Vec::new(), |it| it.strings);
        let quoted = |item: &String| format!("\"{item}\"");
        let Some(end) = strings.last().map(|it| it.end) else {
            let all = Vec::from_iter(items.iter().map(quoted));
            return self.with_setting(key, &format!("[ {} ]", all.join(", ")));
        };
        let mut replacements = Vec::new();
        for (place, item) in strings.iter().zip(items) {
            let quote = &self.0[place.start..=place.start];
            replacements.push((place.clone(), format!("{quote}{item}{quote}")));
        }
        let further = items.iter().skip(strings.len());
        replacements.push((
            end..end,
            further.map(|it| format!(", {}", quoted(it))).collect(),
        ));
        FileText(with_replacements(&self.0, replacements))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text(text: &str) -> FileText {
        FileText(text.to_string())
    }

    #[test]
    fn only_the_setting_in_force_is_changed() {
        let before =
            "memory=1 # memory = 2\r\nextra = 'memory = 3\\''\nmaxmemory = 4; memory = 5\n";
        let after = text(before).with_setting("memory", "6");
        assert_eq!(after.0, before.replace('5', "6"));
        assert_eq!(text("a = 1").with_setting("b", "2").0, "a = 1\nb = 2\n");
        assert_eq!(
            text("uuid = 'x'\na = 1").without_setting("uuid").0,
            "\na = 1"
        );
    }

    #[test]
    fn a_list_keeps_its_layout_and_its_comments() {
        let before = text("disk = [\n  'a#1', # caf\u{e9} ]\n  # 'old',\n  \"b]\",\n]\n");
        assert_eq!(before.items("disk"), ["a#1", "b]"]);
        let after = before.with_items("disk", &["x", "b]", "c"].map(String::from));
        assert_eq!(
            after.0,
            "disk = [\n  'x', # caf\u{e9} ]\n  # 'old',\n  \"b]\", \"c\",\n]\n"
        );
        assert_eq!(
            text("disk = []").with_items("disk", &["a".into()]).0,
            "disk = [ \"a\" ]"
        );
    }

    #[test]
    fn a_text_that_is_cut_off_anywhere_is_still_edited() {
        let whole = "name = \"w\u{e9}b\"\ndisk = [ 'a\\'', \"b\" ] # \u{e9}";
        for (end, _) in whole.char_indices() {
            let edited = text(&whole[..end]).with_items("disk", &["c".into()]);
            assert!(edited.0.contains('c'), "{}", edited.0);
        }
    }
}
