//! The table, `/etc/xen/migrate-tab.txt`: which domU may migrate to which host. The admin writes
//! it; this program only adds entries, in `init --write`.
//!
//! Like fstab: `domU  host[,host…]  options…`, with spaces or tabs between the fields. A word that
//! begins with `#` begins a comment. All faults are reported at once, each with its place. An entry
//! with a fault is ignored, the others are used.
//!
//! ```text
//! web  dom0b,dom0c  --live  # prefers dom0b
//! ```
//!
//! In the code, a `column` is the position of a character in its line, counted from 1. It is kept
//! so that a fault can point at its place.

use crate::core::config::file_error::{self, Fault};
use crate::core::config::plain_text;
use crate::core::login;
use crate::core::report::advice::Advice;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::core::report::similar::did_you_mean;
use crate::msg;
use std::collections::{BTreeMap, BTreeSet};

/// The path of the table.
pub const PATH: &str = "/etc/xen/migrate-tab.txt";

/// The maximum number of entries in the table, and in the state file.
pub const MAX_ENTRIES: usize = 2000;

/// The maximum number of hosts in one entry.
const MAX_HOSTS: usize = 100;

/// An entry without a fault.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TableEntry {
    pub domu: DomuName,
    /// The hosts in order of preference; at least one.
    pub hosts: Vec<HostName>,
    /// Options for `xl migrate` or `xm migrate`, one argument each.
    pub options: Vec<String>,
    /// The column of each option, from 1.
    pub option_columns: Vec<u32>,
    /// The column of each host, from 1.
    pub host_columns: Vec<u32>,
    /// The line of the entry, from 1.
    pub line: u32,
}

/// The parsed table, with its faults.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Table {
    /// The entries without a fault, in the order of the file.
    pub entries: Vec<TableEntry>,
    /// The faults, in the order of the file.
    pub faults: Vec<Fault>,
    /// The first word and the line of each entry with a fault, to tell "not in the table" from "its
    /// entry has a fault".
    pub faulty_entries: Vec<(String, u32)>,
    /// The whole file, to print faults with their lines.
    pub text: String,
    /// The file does not exist.
    pub is_missing: bool,
}

impl Table {
    /// Whether the file is missing or empty, as after a crash or on a full disk.
    pub(crate) fn is_missing_or_empty(&self) -> bool {
        self.is_missing || self.text.trim().is_empty()
    }

    /// A "did you mean" for a host name that the table does not have, if it has a similar one.
    pub(crate) fn suggest_similar_host(&self, typed: &HostName) -> Option<Advice> {
        let hosts: Vec<&HostName> = self.entries.iter().flat_map(|e| &e.hosts).collect();
        if hosts.contains(&typed) {
            return None;
        }
        did_you_mean(typed.as_str(), &hosts)
    }

    pub fn entry(&self, domu: &DomuName) -> Option<&TableEntry> {
        self.entries.iter().find(|e| &e.domu == domu)
    }

    /// The domUs whose entry has a fault, if the name itself has none.
    pub(crate) fn faulty_domus(&self) -> impl Iterator<Item = DomuName> {
        self.faulty_entries
            .iter()
            .filter_map(|(name, _)| name.parse().ok())
    }

    /// The number of lines with a fault that are not entries of this domU.
    pub(crate) fn count_other_faulty_lines(&self, domu: &DomuName) -> usize {
        let faulty = self.faulty_entries.iter();
        faulty.filter(|(name, _)| name != domu.as_str()).count()
    }

    /// The faults in the entries of this domU.
    pub(crate) fn faults_of(&self, domu: &DomuName) -> impl Iterator<Item = &Fault> {
        let own_lines: Vec<u32> = self.faulty_lines(domu).collect();
        self.faults
            .iter()
            .filter(move |f| own_lines.contains(&f.line))
    }

    /// The line of an entry of this domU that has a fault.
    pub(crate) fn faulty_line(&self, domu: &DomuName) -> Option<u32> {
        self.faulty_lines(domu).next()
    }

    /// Turns the entries on the lines of these faults into faulty ones.
    fn refuse_entries(&mut self, faults: Vec<Fault>) {
        let lines: BTreeSet<u32> = faults.iter().map(|fault| fault.line).collect();
        for entry in self.entries.extract_if(.., |it| lines.contains(&it.line)) {
            self.faulty_entries.push((entry.domu.into(), entry.line));
        }
        self.faults.extend(faults);
    }

    fn faulty_lines(&self, domu: &DomuName) -> impl Iterator<Item = u32> {
        let faulty = self.faulty_entries.iter();
        faulty
            .filter(|(name, _)| name == domu.as_str())
            .map(|(_, line)| *line)
    }
}

/// Parses the table. It never fails: what cannot be read becomes a fault.
pub fn parse(text: &str) -> Table {
    let mut table = Table {
        text: text.to_string(),
        ..Table::default()
    };
    for (index, line) in text.lines().enumerate() {
        let number = index as u32 + 1;
        let line = without_comment(line);
        let words = plain_text::words_with_columns(line);
        let Some(&(_, first)) = words.first() else {
            continue;
        };
        match parse_entry(&words, number, line) {
            Ok(entry) => table.entries.push(entry),
            Err(faults) => {
                table.faulty_entries.push((first.to_string(), number));
                table.faults.extend(faults);
            }
        }
    }
    table.refuse_entries(duplicates(&table.entries));
    table.refuse_entries(ambiguous_hosts(&table.entries));
    file_error::sort_by_position(&mut table.faults);
    table
}

/// Whether the table, or the state file, has more than [`MAX_ENTRIES`] entries.
pub(crate) fn is_too_long(text: &str) -> bool {
    text.lines()
        .map(str::trim_start)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .nth(MAX_ENTRIES)
        .is_some()
}

fn without_comment(line: &str) -> &str {
    let begins_word = |at: &usize| {
        line[..*at]
            .chars()
            .next_back()
            .is_none_or(char::is_whitespace)
    };
    let comment = line.match_indices('#').map(|(at, _)| at).find(begins_word);
    &line[..comment.unwrap_or(line.len())]
}

/// Parses one line, which is given without its comment. `words` are its words, at least one. The
/// error has all its faults.
fn parse_entry(
    words: &[(u32, &str)],
    line_number: u32,
    line: &str,
) -> Result<TableEntry, Vec<Fault>> {
    plain_text::check_has_no_nul(line, line_number).map_err(|fault| vec![fault])?;
    let mut faults = Vec::new();
    let mut add_fault = |column: u32, what: Message, expected: Message| {
        faults.push(Fault::new(line_number, column, what, expected));
    };
    let (column, first) = words[0];
    let domu = first.parse::<DomuName>().map_err(|bad| {
        let expected = msg!("the domU's name as `xl list` shows it");
        add_fault(column, bad.message(), expected);
    });
    let (hosts_with_columns, option_words) = parse_hosts(words, line, &mut add_fault);
    let (host_columns, hosts) = hosts_with_columns.into_iter().unzip();
    let mut options = Vec::new();
    let mut option_columns = Vec::new();
    for &(column, word) in option_words {
        if word.chars().any(char::is_control) {
            let what = msg!(
                "the option {} contains a control character",
                format!("{word:?}")
            );
            add_fault(
                column,
                what,
                msg!("options of `xl migrate` or `xm migrate`"),
            );
            break;
        }
        options.push(word.to_string());
        option_columns.push(column);
    }
    match domu {
        Ok(domu) if faults.is_empty() => Ok(TableEntry {
            domu,
            hosts,
            options,
            option_columns,
            host_columns,
            line: line_number,
        }),
        _ => Err(faults),
    }
}

/// Words of a line, each with the column at which it begins.
type Words<'a> = &'a [(u32, &'a str)];

/// Parses the list of hosts, which follows the domU's name in `line`. Returns the hosts,
/// each with its column, and the words after the list.
fn parse_hosts<'a>(
    words: Words<'a>,
    line: &str,
    add_fault: &mut impl FnMut(u32, Message, Message),
) -> (Vec<(u32, HostName)>, Words<'a>) {
    let after_domu = &words[1..];
    let Some(&(first_column, _)) = after_domu.first() else {
        let end = line.trim_end().chars().count() as u32 + 1;
        let expected = msg!("the partner Dom0, or several with commas between them");
        add_fault(end, msg!("there is no second column"), expected);
        return (vec![], &[]);
    };
    let (list_words, option_words) = after_domu.split_at(count_words_of_host_list(after_domu));
    // Cut the list out of the line with its spaces, so that each host's column can be counted.
    let (last_column, last_word) = list_words[list_words.len() - 1];
    let length = last_column - first_column + last_word.chars().count() as u32;
    let from_list_on = line.chars().skip(first_column as usize - 1);
    let list: String = from_list_on.take(length as usize).collect();
    if list.split(',').count() > MAX_HOSTS {
        let expected = msg!("{} at most", MAX_HOSTS);
        add_fault(first_column, msg!("too many hosts"), expected);
        return (vec![], &[]);
    }
    let hosts = parse_host_list(&list, first_column, add_fault);
    (hosts, option_words)
}

/// How many of these words the list of hosts takes up, at least one. It may have spaces around its
/// commas: `a, b` and `a ,b` are one list each. A word that begins with `-` is an option.
fn count_words_of_host_list(words: Words<'_>) -> usize {
    let mut count = 1;
    while let Some(&(_, next)) = words.get(count) {
        let (_, previous) = words[count - 1];
        let list_continues =
            next.starts_with(',') || (previous.ends_with(',') && !next.starts_with('-'));
        if !list_continues {
            break;
        }
        count += 1;
    }
    count
}

/// The valid hosts of a `list` such as `a, b`, which begins at `first_column`, each with its
/// column.
fn parse_host_list(
    list: &str,
    first_column: u32,
    add_fault: &mut impl FnMut(u32, Message, Message),
) -> Vec<(u32, HostName)> {
    let mut hosts: Vec<(u32, HostName)> = Vec::new();
    let mut item_column = first_column;
    for item in list.split(',') {
        let leading_spaces = item.chars().take_while(|c| c.is_whitespace()).count() as u32;
        let at = item_column + leading_spaces;
        // The next item begins after the comma.
        item_column += item.chars().count() as u32 + 1;
        match item.trim().parse::<HostName>() {
            Ok(host) if hosts.iter().any(|(_, other)| *other == host) => {
                let what = msg!("host {} is listed twice", host);
                add_fault(at, what, msg!("each host once, the preferred first"));
            }
            // An address is refused, because the state file and the peer know a host by its name. A
            // domU would not return from a host that is unknown there.
            Ok(host) if host.is_address() => {
                let expected = msg!(
                    "the Dom0's name, as its own `hostname` says it; set its address in {}",
                    login::SSH_CONFIG
                );
                add_fault(at, msg!("{} is an address", host), expected);
            }
            Ok(host) => hosts.push((at, host)),
            Err(bad) => add_fault(at, bad.message(), msg!("a host, or several as host1,host2")),
        }
    }
    hosts
}

/// A fault for each entry of a domU that has several: it is not known which one is meant.
fn duplicates(entries: &[TableEntry]) -> Vec<Fault> {
    let mut lines: BTreeMap<&DomuName, Vec<u32>> = BTreeMap::new();
    for entry in entries {
        lines.entry(&entry.domu).or_default().push(entry.line);
    }
    let mut faults = Vec::new();
    for entry in entries {
        if let Some(other) = lines[&entry.domu].iter().find(|line| **line != entry.line) {
            let what = msg!("{} has another entry on line {}", entry.domu, other);
            let expected = msg!("one entry for each domU, with its hosts as host1,host2");
            faults.push(Fault::new(entry.line, 1, what, expected));
        }
    }
    faults
}

/// A fault for each short name that fits two full names of the table.
fn ambiguous_hosts(entries: &[TableEntry]) -> Vec<Fault> {
    // This goes by the spelling, because such a short name is equal to neither host.
    let mut full_names: BTreeMap<String, BTreeMap<String, &HostName>> = BTreeMap::new();
    for host in entries.iter().flat_map(|entry| &entry.hosts) {
        if let (label, Some(domain)) = host.label_and_domain() {
            let by_domain = full_names.entry(label.to_ascii_lowercase()).or_default();
            by_domain.insert(domain.to_ascii_lowercase(), host);
        }
    }
    let mut faults = Vec::new();
    for entry in entries {
        for (host, column) in entry.hosts.iter().zip(&entry.host_columns) {
            let by_domain = full_names.get(&host.as_str().to_ascii_lowercase());
            let mut meanings = by_domain.into_iter().flat_map(BTreeMap::values);
            if let Some((one, other)) = meanings.next().zip(meanings.next()) {
                let what = msg!("{} can mean {} or {}", host, one, other);
                let expected = msg!("the host's full name");
                faults.push(Fault::new(entry.line, *column, what, expected));
            }
        }
    }
    faults
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_of_the_article() {
        let table = parse(
            "# -----------------------------------------------\n\
             # <domu_name>  <host_name>  <options>\n\
             my-domu-1       dom0-alpha      --live\n\
             my-domu-2\tdom0-beta\t--live\n\
             my-domu-3       dom0-alpha,dom0-beta\n\
             # EOF\n",
        );
        assert_eq!(table.faults, []);
        assert_eq!(table.entries.len(), 3);
        assert_eq!(table.entries[1].options, ["--live"]);
        assert_eq!(
            parse("web	a --live  -s x").entries[0].option_columns,
            [7, 15, 18]
        );
        assert_eq!(table.entries[2].hosts.len(), 2);
        assert_eq!(table.entries[2].line, 5);
        assert_eq!(table.entries[2].host_columns, [17, 28]);
        for line in ["web a, b --live", "web a ,b --live", "web a , b --live"] {
            let entry = &parse(line).entries[0];
            assert_eq!(entry.hosts.len(), 2, "{line}");
            assert_eq!(entry.options, ["--live"], "{line}");
            assert_eq!(line.find("b --"), Some(entry.host_columns[1] as usize - 1));
        }
    }

    fn places(text: &str) -> Vec<(u32, u32)> {
        parse(text)
            .faults
            .iter()
            .map(|f| (f.line, f.column))
            .collect()
    }

    #[test]
    fn every_fault_has_its_place_and_all_are_told_at_once() {
        assert_eq!(places("web\n"), [(1, 4)]);
        assert_eq!(places("-x alpha\nweb al;pha --live\n"), [(1, 1), (2, 5)]);
        assert_eq!(places("  web   a,,b"), [(1, 11)]);
        assert_eq!(places("web a,-b,a"), [(1, 7), (1, 10)]);
        assert_eq!(places("web # a"), [(1, 4)]);
        assert_eq!(places("web a#b"), [(1, 5)]);
        assert_eq!(places("web a, --live"), [(1, 7)]);
        assert_eq!(places("web a, b;c"), [(1, 8)]);
        assert_eq!(places("ALL a"), [(1, 1)]);
        assert_eq!(places("web a,192.0.2.2"), [(1, 7)]);
        assert_eq!(places("web a --x\u{7}"), [(1, 7)]);
    }

    #[test]
    fn a_short_name_of_two_hosts_is_a_fault() {
        assert_eq!(places("web xen.one\ndb xen.two\nmail b,xen\n"), [(3, 8)]);
        assert_eq!(places("web xen.one\ndb xen.ONE\nmail b,xen\n"), []);
    }

    #[test]
    fn a_comment_may_follow_an_entry() {
        for line in [
            "web a,b --live # the shop, --paused",
            "web a, b\t--live\t#shop",
            " # no entry\nweb a,b --live #",
        ] {
            let table = parse(line);
            assert_eq!(table.faults, [], "{line}");
            assert_eq!(table.entries[0].hosts.len(), 2, "{line}");
            assert_eq!(table.entries[0].options, ["--live"], "{line}");
        }
        assert_eq!(parse("web a # b").entries[0].hosts.len(), 1);
        assert_eq!(parse("web a -C /x#1").entries[0].options, ["-C", "/x#1"]);
    }

    #[test]
    fn the_limits_count_entries_and_hosts() {
        let full = "web a\n# a comment\n\n".repeat(MAX_ENTRIES);
        assert!(!is_too_long(&full));
        assert!(is_too_long(&format!("{full}mail a")));

        let entry = |hosts: usize| {
            let names: Vec<String> = (0..hosts).map(|n| format!("h{n}")).collect();
            parse(&format!("web {}", names.join(",")))
        };
        assert_eq!(entry(MAX_HOSTS).faults, []);
        assert_eq!(
            entry(MAX_HOSTS + 1).faults[0].expected.english(),
            "100 at most"
        );
    }

    #[test]
    fn a_faulty_row_is_never_acted_on_and_the_others_are() {
        let table = parse("web al;pha\nmail beta\n");
        assert!(table.entry(&"web".parse().unwrap()).is_none());
        assert_eq!(table.faulty_line(&"web".parse().unwrap()), Some(1));
        assert!(table.entry(&"mail".parse().unwrap()).is_some());
        assert_eq!(table.faulty_line(&"mail".parse().unwrap()), None);
        let count = |name: &str| {
            (
                table.faults_of(&name.parse().unwrap()).count(),
                table.count_other_faulty_lines(&name.parse().unwrap()),
            )
        };
        assert_eq!((count("web"), count("mail")), ((1, 0), (0, 1)));
    }

    #[test]
    fn of_two_rows_for_one_domu_neither_counts() {
        let table = parse("web alpha\nmail beta\nweb beta\n");
        assert_eq!(table.entries.len(), 1);
        assert_eq!(
            table.faults.iter().map(|f| f.line).collect::<Vec<_>>(),
            [1, 3]
        );
    }
}
