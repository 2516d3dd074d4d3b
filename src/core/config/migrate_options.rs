//! Checks the options for `xl migrate` or `xm migrate` that a table entry gives, or that a peer
//! sends. The words go in, and [`CheckedOptions`] or the first [`BadOption`] comes out.
//!
//! Every word is checked before anything is done, because the programs would misread a wrong one.
//! The same letter can have two meanings: `-p` is the port in `xm`, and "leave it paused" in `xl`.
//! `xl` up to 4.6 ignores unknown options. And both mistake a surplus word for the domU's name.
//!
//! Two options are our own, and are not passed on: `--ignore CHECK` and `--max-pause TIME`.

use crate::core::pause::MaxPause;
use crate::core::report::check::Check;
use crate::core::report::message::Message;
use crate::core::report::names::join;
use crate::core::report::xen::Toolstack;
use crate::msg;
use thiserror::Error;

const IGNORE: &str = "--ignore";
const MAX_PAUSE: &str = "--max-pause";

/// Options that the toolstack understands.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct CheckedOptions {
    /// The words to pass on to the toolstack.
    pub words: Vec<String>,
    /// `xl -p`: the domU is left paused at the target.
    pub leave_paused: bool,
    /// `xl -s`: the entry has its own transport, which must not be replaced.
    pub has_custom_transport: bool,
    /// `xl -C`: the file that is sent as the domU's config, and the index of its name among the
    /// words that were checked, our own options included.
    pub config: Option<(String, usize)>,

    /// `--ignore`, which is not among `words`.
    pub ignored_checks: Vec<Check>,
    /// `--max-pause`, which is not among `words` either.
    pub max_pause: Option<MaxPause>,
}

/// What is wrong with an option, and where it is.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{}", text.english())]
pub(crate) struct BadOption {
    /// The index of its word.
    pub word_index: usize,
    pub text: Message,
}

/// The value that an option takes.
#[derive(Clone, Copy)]
enum OptionValue {
    Number,
    Path,
    Transport,
}

impl OptionValue {
    /// Says what is expected, for a message.
    fn describe(self) -> Message {
        match self {
            OptionValue::Number => msg!("a number"),
            OptionValue::Path => msg!("the full path of a file"),
            OptionValue::Transport => msg!("a command of one word that stands in for ssh"),
        }
    }

    fn accepts(self, word: &str) -> bool {
        match self {
            OptionValue::Number => !word.starts_with('+') && word.parse::<u16>().is_ok(),
            OptionValue::Path => word.starts_with('/'),
            // With an empty command `xl` runs the host's name as a shell command.
            OptionValue::Transport => {
                !word.is_empty() && !word.starts_with('-') && !word.contains(char::is_whitespace)
            }
        }
    }
}

/// One or more options of `xl migrate` or `xm migrate` that are checked alike. The names need not
/// be synonyms.
struct KnownOption {
    names: &'static [&'static str],
    value: Option<OptionValue>,
    /// A peer may send this option. Such an option may change how memory is copied, but must not
    /// name a command or a file here, or leave the domU paused.
    is_for_peers: bool,
}

/// Options that a peer may send.
const fn for_peers(names: &'static [&'static str], value: Option<OptionValue>) -> KnownOption {
    KnownOption {
        names,
        value,
        is_for_peers: true,
    }
}

/// Options that only the table here may give.
const fn local(names: &'static [&'static str], value: Option<OptionValue>) -> KnownOption {
    KnownOption {
        names,
        value,
        is_for_peers: false,
    }
}

/// The options of `xl migrate`, from `xl_migrate.c`, `main_migrate`, of 4.20. (`-p` since 4.8, `-D`
/// since 4.14.)
const XL: &[KnownOption] = &[
    for_peers(&["--live", "--debug", "-D"], None),
    local(&["-p", "-e", "-F"], None),
    local(&["-C"], Some(OptionValue::Path)),
    local(&["-s"], Some(OptionValue::Transport)),
];

/// The options of `xm migrate`, from `migrate.py` of 3.0 to 4.4. (`-r` up to 3.2, `-n` and `-s`
/// since 3.3, `-c` since 4.0.)
const XM: &[KnownOption] = &[
    for_peers(&["-l", "--live", "-s", "--ssl"], None),
    local(&["-c", "--change_home_server"], None),
    for_peers(&["-p", "--port", "-n", "--node"], Some(OptionValue::Number)),
    local(&["-r", "--resource"], Some(OptionValue::Number)),
];

/// The options for a domU whose entry gives none. Without `--live`, `xm` freezes the domU for the
/// whole copy.
pub(crate) fn default_options(toolstack: Toolstack) -> Vec<String> {
    match toolstack {
        Toolstack::Xl => vec![],
        Toolstack::Xm => vec!["--live".to_string()],
    }
}

/// Checks the options of a table entry.
pub(crate) fn check(toolstack: Toolstack, words: &[String]) -> Result<CheckedOptions, BadOption> {
    let is_from_peer = false;
    read(toolstack, words, is_from_peer)
}

/// Checks options that a peer has sent.
pub(crate) fn check_from_peer(
    toolstack: Toolstack,
    words: &[String],
) -> Result<CheckedOptions, BadOption> {
    let is_from_peer = true;
    read(toolstack, words, is_from_peer)
}

/// Checks and reads the options. With `is_from_peer`, only those that a peer may send are accepted.
fn read(
    toolstack: Toolstack,
    words: &[String],
    is_from_peer: bool,
) -> Result<CheckedOptions, BadOption> {
    let mut checked = CheckedOptions::default();
    let known_options = match toolstack {
        Toolstack::Xl => XL,
        Toolstack::Xm => XM,
    };
    let mut rest = words.iter().enumerate();
    while let Some((place, word)) = rest.next() {
        let shown = format!("{:?}", word.chars().take(80).collect::<String>());
        let bad_option = |why: Message| BadOption {
            word_index: place,
            text: msg!(
                "{} cannot be passed to {} migrate: {}",
                shown,
                toolstack,
                why
            ),
        };
        let bad_value = |why: Message| BadOption {
            word_index: place,
            text: msg!("invalid value for {}: {}", shown, why),
        };
        // Our own two options. Their value follows a `=`, or is the next word.
        if let Some(inline_value) = own_option(MAX_PAUSE, word) {
            let time = inline_value.or_else(|| rest.next().map(|(_, next)| next.as_str()));
            let time = time.unwrap_or_default().parse::<MaxPause>();
            checked.max_pause = Some(time.map_err(|what| bad_value(msg!("expected {}", what)))?);
            continue;
        }
        if let Some(inline_value) = own_option(IGNORE, word) {
            let list = inline_value.or_else(|| rest.next().map(|(_, next)| next.as_str()));
            for name in list.unwrap_or_default().split(',') {
                checked
                    .ignored_checks
                    .push(name.parse().map_err(bad_value)?);
            }
            continue;
        }
        // The options of the toolstack. One word can hold several.
        for (name, inline_value) in options_in(known_options, word) {
            let Some(option) = find(known_options, &name) else {
                return Err(bad_option(list_of_options(known_options)));
            };
            if is_from_peer && !option.is_for_peers {
                return Err(bad_option(msg!("a peer may not ask for it")));
            }
            let value = take_value(option, inline_value, place, &mut rest).map_err(bad_option)?;
            match (toolstack, name.as_str()) {
                (Toolstack::Xl, "-p") => checked.leave_paused = true,
                (Toolstack::Xl, "-s") => checked.has_custom_transport = true,
                (Toolstack::Xl, "-C") => checked.config = value,

                _ => {}
            }
        }
        // Pass on this word, and the next one too if that was taken as a value.
        let end = words.len() - rest.len();
        checked.words.extend_from_slice(&words[place..end]);
    }
    Ok(checked)
}

/// Takes the value of an option from its own word, which has the index `place`, or else from the
/// next word of `rest`. Returns it with the index of its word, or `None` if the option takes none.
fn take_value<'a>(
    option: &KnownOption,
    inline_value: Option<String>,
    place: usize,
    rest: &mut impl Iterator<Item = (usize, &'a String)>,
) -> Result<Option<(String, usize)>, Message> {
    let Some(expected) = option.value else {
        return match inline_value {
            Some(_) => Err(msg!("it takes no value")),
            None => Ok(None),
        };
    };
    let given = match inline_value {
        Some(value) => Some((value, place)),
        None => rest.next().map(|(place, next)| (next.clone(), place)),
    };
    match given {
        Some((value, place)) if !value.contains(char::is_control) && expected.accepts(&value) => {
            Ok(Some((value, place)))
        }
        _ => Err(msg!("it needs {}", expected.describe())),
    }
}

/// Names all options, for the message about an unknown one.
fn list_of_options(known_options: &[KnownOption]) -> Message {
    let names = known_options.iter().flat_map(|option| option.names);
    let own = format!("{IGNORE} {MAX_PAUSE}");
    msg!("its options are {}, and ours {}", join(names, " "), own)
}

/// Matches a word against one of our own options. For `--ignore`, the word `--ignore=cpu` gives
/// `Some(Some("cpu"))`, `--ignore` gives `Some(None)`, and another option gives `None`.
fn own_option<'a>(name: &str, word: &'a str) -> Option<Option<&'a str>> {
    match word.strip_prefix(name)? {
        "" => Some(None),
        rest => rest.strip_prefix('=').map(Some),
    }
}

/// The last value of `--max-pause` as it is written. It is found even if it is invalid, or another
/// option is: a view has it unchecked, and `reverse` keeps it when it ignores the others.
pub(crate) fn written_max_pause(words: &[String]) -> Option<&str> {
    let mut written = None;
    for (place, word) in words.iter().enumerate() {
        if let Some(inline_value) = own_option(MAX_PAUSE, word) {
            let next = words.get(place + 1).map_or("", String::as_str);
            written = Some(inline_value.unwrap_or(next));
        }
    }
    written
}

fn find(known_options: &'static [KnownOption], name: &str) -> Option<&'static KnownOption> {
    known_options
        .iter()
        .find(|option| option.names.contains(&name))
}

/// The options in a word, each with the value that is in the same word: `-eD` is two, `-p8002` and
/// `--port=8002` are one.
fn options_in(known_options: &'static [KnownOption], word: &str) -> Vec<(String, Option<String>)> {
    let letters = match word.strip_prefix('-') {
        Some(long) if long.starts_with('-') => {
            return match word.split_once('=') {
                Some((name, value)) => vec![(name.to_string(), Some(value.to_string()))],
                None => vec![(word.to_string(), None)],
            };
        }
        Some(letters) if !letters.is_empty() => letters,
        _ => return vec![(word.to_string(), None)],
    };
    let mut found = Vec::new();
    for (at, letter) in letters.char_indices() {
        let name = format!("-{letter}");
        let rest = &letters[at + letter.len_utf8()..];
        if !rest.is_empty()
            && find(known_options, &name).is_some_and(|option| option.value.is_some())
        {
            found.push((name, Some(rest.to_string())));
            break;
        }
        found.push((name, None));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::Toolstack::{Xl, Xm};
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_string).collect()
    }

    fn why(toolstack: Toolstack, text: &str) -> String {
        match check(toolstack, &words(text)) {
            Ok(checked) => panic!("{text} was accepted: {checked:?}"),
            Err(bad) => bad.to_string(),
        }
    }

    #[test]
    fn ignored_checks_are_not_passed_to_the_toolstack() {
        let checked = check(Xm, &words("--ignore cpu -p 8002 --ignore=disks,config -l")).unwrap();
        assert_eq!(checked.words, ["-p", "8002", "-l"]);
        assert_eq!(
            checked.ignored_checks,
            [Check::Cpu, Check::Disks, Check::Config]
        );
        for bad in ["--ignore", "--ignore drbd", "--ignore=", "--ignore --live"] {
            assert!(why(Xl, bad).contains("only these checks"), "{bad}");
        }
    }

    #[test]
    fn the_file_that_is_sent_as_its_config_is_known_with_its_place() {
        let file = |text: &str| check(Xl, &words(text)).unwrap().config;
        assert_eq!(file("--live -C /a"), Some(("/a".to_string(), 2)));
        assert_eq!(file("-eC/a --live"), Some(("/a".to_string(), 0)));
        assert_eq!(file("--live -s x"), None);
    }

    #[test]
    fn xl_knows_its_own() {
        for text in [
            "",
            "--live",
            "--debug",
            "-D",
            "-e",
            "-F",
            "-eD",
            "-C /etc/xen/web.cfg",
            "-C/etc/xen/web.cfg",
        ] {
            let checked = check(Xl, &words(text)).unwrap_or_else(|bad| panic!("{text}: {bad}"));
            assert!(
                !checked.leave_paused && !checked.has_custom_transport,
                "{text}"
            );
            assert_eq!(checked.words, words(text));
        }
        assert!(check(Xl, &words("--live -p")).unwrap().leave_paused);
        assert!(check(Xl, &words("-Dp")).unwrap().leave_paused);
        for text in [
            "-s /usr/local/bin/tunnel",
            "-s/usr/local/bin/tunnel --live",
            "-es tunnel",
        ] {
            assert!(
                check(Xl, &words(text)).unwrap().has_custom_transport,
                "{text}"
            );
        }
    }

    #[test]
    fn habits_of_xm_are_refused_with_the_options_of_xl() {
        for text in [
            "-l",
            "-l --live",
            "-p 8002",
            "-p8002",
            "--port=8002",
            "--port 8002",
            "--ssl",
            "--resource=100",
            "--node 1",
            "-n 1",
            "-c",
            "-d",
            "-v",
            "--help",
            "--liv",
            "--preserve-domid",
            "web",
            "--",
            "-",
            "live=1",
            "-é",
        ] {
            let printed = why(Xl, text);
            assert!(
                printed.contains("its options are --live --debug"),
                "{printed}"
            );
        }
        for (text, hint) in [
            ("-s", "stands in for ssh"),
            ("-s --live", "stands in for ssh"),
            ("-C web.cfg", "full path"),
            ("--live=1", "no value"),
        ] {
            let printed = why(Xl, text);
            assert!(printed.contains(hint), "{text}: {printed}");
        }
    }

    #[test]
    fn an_empty_transport_would_run_the_host_as_a_command() {
        let text = check(Xl, &["-s".to_string(), String::new()])
            .unwrap_err()
            .to_string();
        assert!(text.contains("stands in for ssh"), "{text}");
        let spaced = check(Xl, &["-s".to_string(), "ssh -v;id".to_string()]);
        assert!(spaced.is_err());
    }

    #[test]
    fn xm_knows_its_own() {
        for text in [
            "",
            "-p 8002",
            "-p8002",
            "--port=8002",
            "--port 8002",
            "-s",
            "--ssl",
            "-n 1",
            "-c",
            "--change_home_server",
            "-r 100",
        ] {
            let checked = check(Xm, &words(text)).unwrap_or_else(|bad| panic!("{text}: {bad}"));
            assert!(
                !checked.leave_paused && !checked.has_custom_transport,
                "{text}"
            );
        }
        for text in ["-l", "--live", "-ls", "-l -p 8002", "-lp8002"] {
            assert!(check(Xm, &words(text)).is_ok(), "{text}");
        }
        for (text, hint) in [
            ("-p", "a number"),
            ("-p x", "a number"),
            ("-p 70000", "a number"),
            ("-D", "its options are -l --live"),
            ("-C /x", "its options are -l --live"),
            ("live=1", "its options are -l --live"),
            ("beta", "its options are -l --live"),
            ("--li", "its options are -l --live"),
            ("--", "its options are -l --live"),
        ] {
            let printed = why(Xm, text);
            assert!(printed.contains(hint), "{text}: {printed}");
        }
    }

    #[test]
    fn a_peer_names_no_command_and_no_file() {
        for text in ["", "--live", "--debug", "-D", "--live --debug"] {
            assert!(check_from_peer(Xl, &words(text)).is_ok(), "{text}");
        }
        for text in [
            "-s tunnel",
            "-C /etc/passwd",
            "-p",
            "-Dp",
            "-e",
            "-F",
            "-Ds tunnel",
            "-l",
            "x",
        ] {
            assert!(check_from_peer(Xl, &words(text)).is_err(), "{text}");
        }
        for text in [
            "-l",
            "--live",
            "-p 8002",
            "--port=8002",
            "-n 1",
            "--node 1",
            "-s",
            "--ssl",
            "-lsp 8002",
        ] {
            assert!(check_from_peer(Xm, &words(text)).is_ok(), "{text}");
        }
        for text in ["-c", "-r 5", "--resource=5", "--change_home_server", "-lc"] {
            assert!(check_from_peer(Xm, &words(text)).is_err(), "{text}");
        }
    }

    #[test]
    fn a_word_with_a_line_end_goes_nowhere() {
        assert!(check(Xl, &["--live\n".to_string()]).is_err());
        assert!(check(Xm, &["--port=1\0".to_string()]).is_err());
        assert!(check(Xl, &["-C".to_string(), "/x\ny".to_string()]).is_err());
    }
}
