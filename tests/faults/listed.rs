//! `failing.txt`: the cells that fail, by cause.

use std::collections::BTreeSet;
use std::fmt;

/// The beginning of a cause that nobody has looked for yet.
const UNEXPLAINED: &str = "# UNEXPLAINED";

/// A cell, and a rule that it breaks.
pub type Entry = (String, String);

/// A paragraph of the file.
struct Cause {
    /// Lines that begin with `#`.
    text: String,
    entries: BTreeSet<Entry>,
}

pub struct List(Vec<Cause>);

impl List {
    pub fn parse(text: &str) -> List {
        let mut causes = Vec::new();
        for paragraph in text.split("\n\n").filter(|it| !it.trim().is_empty()) {
            let mut cause = Cause {
                text: String::new(),
                entries: BTreeSet::new(),
            };
            for line in paragraph.lines().filter(|it| !it.is_empty()) {
                if line.starts_with('#') {
                    cause.text += &format!("{line}\n");
                } else {
                    let (cell, rule) = line.split_once(' ').unwrap_or((line, ""));
                    cause
                        .entries
                        .insert((cell.to_string(), rule.trim().to_string()));
                }
            }
            causes.push(cause);
        }
        List(causes)
    }

    fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.0.iter().flat_map(|cause| &cause.entries)
    }

    pub fn rules_of(&self, cell: &str) -> BTreeSet<&str> {
        let own = self.entries().filter(|(name, _)| name == cell);
        own.map(|(_, rule)| rule.as_str()).collect()
    }

    /// What is wrong with the file itself.
    pub fn mistakes(&self, cells: &BTreeSet<String>) -> Vec<String> {
        let mut mistakes = Vec::new();
        for cause in &self.0 {
            for (cell, _) in &cause.entries {
                if !cells.contains(cell) {
                    mistakes.push(format!("{cell} is no cell"));
                } else if cause.text.is_empty() || cause.text.starts_with(UNEXPLAINED) {
                    mistakes.push(format!("{cell} is listed without a cause"));
                }
            }
        }
        mistakes
    }

    /// A cause goes with its last cell.
    pub fn retain(&mut self, stays: impl Fn(&Entry) -> bool) {
        for cause in &mut self.0 {
            cause.entries.retain(&stays);
        }
        self.0.retain(|cause| !cause.entries.is_empty());
    }

    /// Lists a new failure. `twins` look the same: if they have one cause, it gets that too.
    /// Otherwise a person has to explain it.
    pub fn add(&mut self, entry: Entry, symptom: &str, twins: &[Entry]) {
        if self.entries().any(|it| *it == entry) {
            return;
        }
        let has_a_twin = |cause: &&Cause| twins.iter().any(|it| cause.entries.contains(it));
        let text = match Vec::from_iter(self.0.iter().filter(has_a_twin))[..] {
            [cause] => cause.text.clone(),
            _ => format!("{UNEXPLAINED}: {symptom}\n"),
        };
        match self.0.iter_mut().find(|cause| cause.text == text) {
            Some(cause) => cause.entries.extend([entry]),
            None => self.0.push(Cause {
                text,
                entries: [entry].into(),
            }),
        }
    }
}

impl fmt::Display for List {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, cause) in self.0.iter().enumerate() {
            let gap = if index == 0 { "" } else { "\n" };
            write!(out, "{gap}{}", cause.text)?;
            for (cell, rule) in &cause.entries {
                writeln!(out, "{cell} {rule}")?;
            }
        }
        Ok(())
    }
}
