//! Wraps text at 80 columns.
//!
//! Commands, names and texts of other programs within a sentence stay on one line if they fit, so
//! that a command can be pasted, and an error message can be searched for. For that, such
//! parts are first marked with [`as_command`] or [`kept_together`]. [`wrap_text`] obeys the marks
//! and removes them.

const WIDTH: usize = 80;

/// An invisible mark before a command, whose line is never broken. Like `NO_BREAK_SPACE`, it is one
/// of Unicode's characters for private use.
const COMMAND_MARK: char = '\u{e000}';

/// Stands for a space in a name or in another program's output, which is kept on one line.
const NO_BREAK_SPACE: char = '\u{e001}';

const SPACES: [char; 2] = [' ', NO_BREAK_SPACE];

/// The most columns that a remark in parentheses takes. Longer parentheses at the end of a line
/// count as another program's error message.
const LONGEST_REMARK: usize = 30;

/// Marks a command for [`wrap_text`], which does not break its line.
pub(super) fn as_command(text: &str) -> String {
    format!("{COMMAND_MARK}{text}")
}

/// Marks a text for [`wrap_text`], which breaks it only if it is longer than a line.
pub(super) fn kept_together(text: &str) -> String {
    text.replace(' ', NO_BREAK_SPACE.encode_utf8(&mut [0; 4]))
}

/// Wraps each line of a text. The continuation lines are indented by `hanging_indent` more spaces.
pub(crate) fn wrap_text(text: &str, hanging_indent: usize) -> String {
    let lines = text.split('\n').map(|line| {
        let plain = line.replace(COMMAND_MARK, "").replace(NO_BREAK_SPACE, " ");
        if columns(&plain) <= WIDTH || line.contains(COMMAND_MARK) {
            return plain;
        }
        let indent = plain.len() - plain.trim_start().len() + hanging_indent;
        match start_of_quoted_error(line) {
            Some(at) => {
                let (sentence, error) = line.split_at(at);
                let error = format!("{:indent$}{error}", "");
                format!(
                    "{}\n{}",
                    wrap_line(sentence, indent),
                    wrap_line(&error, indent)
                )
            }
            None => wrap_line(line, indent),
        }
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Wraps the last cell of a row, which begins in the column `begin`.
pub(crate) fn wrap_last_cell(text: &str, begin: usize) -> String {
    // Spaces stand in for the earlier cells while the text is wrapped, and are then cut off.
    let lines = wrap_line(&format!("{:begin$}{text}", ""), begin);
    lines.get(begin..).unwrap_or_default().to_string()
}

/// Where the parentheses at the end of a line begin, if they are long. Those hold the error message
/// of another program, which is put on a new line.
fn start_of_quoted_error(line: &str) -> Option<usize> {
    let inner = line.trim_end_matches('.').strip_suffix(')')?;
    // Go back to the parenthesis that the last one closes.
    let mut depth = 1;
    let (at, _) = inner.char_indices().rev().find(|(_, c)| {
        depth += match c {
            ')' => 1,
            '(' => -1,
            _ => 0,
        };
        depth == 0
    })?;
    (line[..at].ends_with(SPACES) && columns(&line[at..]) > LONGEST_REMARK).then_some(at)
}

/// Wraps one line. It keeps its own indentation, and the following lines get `indent` spaces.
fn wrap_line(line: &str, indent: usize) -> String {
    let line = line.trim_end_matches(SPACES);
    let words = line.trim_start_matches(SPACES);
    let mut column = columns(line) - columns(words);
    let mut text = " ".repeat(column);
    // Appends a word, on a new line if it does not fit. The line's first word always stays on it.
    let mut add = |word: &str, is_first: bool| {
        let width = columns(word);
        if is_first {
            column += width;
        } else if column + 1 + width > WIDTH {
            text += &format!("\n{:indent$}", "");
            column = indent + width;
        } else {
            text.push(' ');
            column += 1 + width;
        }
        text += word;
    };
    for (index, word) in words.split(' ').enumerate() {
        let is_first_word = index == 0;
        // A text that is kept together and does not fit on any line is broken at its spaces after
        // all.
        if columns(word) + indent > WIDTH {
            for (part_index, part) in word.split(NO_BREAK_SPACE).enumerate() {
                add(part, is_first_word && part_index == 0);
            }
        } else {
            add(&word.replace(NO_BREAK_SPACE, " "), is_first_word);
        }
    }
    text
}

fn columns(text: &str) -> usize {
    text.chars().count()
}

#[cfg(test)]
mod tests {
    use crate::core::report::message::Message;
    use crate::messages::Language;
    use crate::msg;

    fn lines(message: &Message) -> String {
        Language::english().wrapped_text(message, 2)
    }

    #[test]
    fn what_fits_stays_as_it_is() {
        for line in ["", "  web is  running.", &"x".repeat(80), &"x".repeat(99)] {
            assert_eq!(lines(&Message::plain(line)), line);
        }
    }

    #[test]
    fn another_programs_words_begin_a_line() {
        let text = "the guest did not suspend (libxl: error: libxl_stream_write.c:347: Domain \
            did not respond to suspend request: Invalid argument (22))";
        let expected = "Migration failed: the guest did not suspend\n  \
            (libxl: error: libxl_stream_write.c:347: Domain did not respond to suspend\n  \
            request: Invalid argument (22))";
        assert_eq!(lines(&msg!("Migration failed: {}", text)), expected);
    }

    #[test]
    fn a_sentence_goes_on_further_in_and_a_command_in_it_stays_whole() {
        let command = "ssh -F /root/.ssh/xen-migrate.config root@dom0-beta";
        let message = msg!(
            "    Log in once, and compare the fingerprint before you say yes: {}",
            command
        );
        let expected = format!(
            "    Log in once, and compare the fingerprint before you say yes:\n      {command}"
        );
        assert_eq!(lines(&message), expected);
    }

    #[test]
    fn advice_is_one_line() {
        let command = "xen-migrate ".repeat(9);
        let advice = msg!("À faire : {}", Message::command(&command));
        assert_eq!(lines(&advice), format!("À faire : {command}"));
        let told = format!("  Fix: {command}");
        assert_ne!(lines(&Message::plain(&told)), told, "it is not guessed");
    }
}
