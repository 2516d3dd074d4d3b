//! Finds `expect` lines that cannot fail, as after a message was reworded, or that excuse too much.

use crate::architecture::{code_lines, sources, tests_cut};
use crate::french::sentences;
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

#[test]
fn forbidden_words_could_be_printed() {
    let scenarios = scenarios();
    let printable = printable_text(&scenarios);
    let mut known = BTreeSet::new();
    let mut wrong = String::new();
    for (path, scenario) in &scenarios {
        for words in scenario.lines().filter_map(forbidden_words) {
            for part in fixed_parts(words, scenario) {
                if known.contains(&part) || printable.contains(&part) {
                    known.insert(part);
                } else if !is_input(&part, scenario) {
                    wrong += &format!("\n{}: {part}", path.display());
                }
            }
        }
    }
    assert!(known.len() > 100, "only {} were found", known.len());
    assert!(wrong.is_empty(), "nothing prints these words:{wrong}");
}

#[test]
fn only_names_numbers_and_paths_are_exempt() {
    let scenario = "# come to rest\nexpect silent come to rest\n--- end\n  web runs nowhere\n";
    assert_eq!(
        fixed_parts("web: come to rest (on dom0-beta): rm /etc/x", scenario),
        ["come to rest", "on", "rm"]
    );
    assert!(!is_input("come to rest", scenario));
}

/// The short form would also hide every other piece of advice that breaks the rule.
#[test]
fn an_excuse_names_its_advice() {
    let mut wrong = String::new();
    for (path, scenario) in scenarios() {
        for line in scenario.lines() {
            let Some(excuse) = line.strip_prefix("expect breach ") else {
                continue;
            };
            let (head, _why) = excuse.split_once(": ").unwrap_or_default();
            if !head.contains(" by `") && !matches!(head, "MissingAlarm" | "FalseAlarm") {
                wrong += &format!("\n{}: {line}", path.display());
            }
        }
    }
    assert!(wrong.is_empty(), "these name no advice:{wrong}");
}

fn scenarios() -> Vec<(PathBuf, String)> {
    let entries = |folder: &Path| fs::read_dir(folder).unwrap().map(|it| it.unwrap().path());
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/scenarios");
    let mut scenarios = Vec::new();
    for topic in entries(&root).filter(|path| path.is_dir()) {
        for path in entries(&topic) {
            let text = fs::read_to_string(&path).unwrap();
            scenarios.push((path, text));
        }
    }
    scenarios
}

/// The program's messages, its other strings, and what any scenario has printed.
fn printable_text(scenarios: &[(PathBuf, String)]) -> String {
    let mut texts: Vec<String> = sentences().into_iter().map(|(_, it)| it).collect();
    for (_, source) in sources().iter().filter(|(file, _)| !file.contains("test")) {
        for line in code_lines(tests_cut(source)) {
            texts.extend(line.split('"').skip(1).step_by(2).map(String::from));
        }
    }
    let lines = scenarios.iter().flat_map(|(_, text)| text.lines());
    let output: BTreeSet<&str> = lines
        .filter_map(|line| line.strip_prefix("  | ").or(line.strip_prefix("  ~ ")))
        .collect();
    for line in output {
        texts.push(line.split_whitespace().collect::<Vec<_>>().join(" "));
    }
    texts.push(sim::programs::fence_agents::PASSWORD.to_string());
    texts.join("\n")
}

fn forbidden_words(line: &str) -> Option<&str> {
    match line.strip_prefix("expect unlogged ") {
        Some(rest) => rest.split_once(' ').map(|(_host, words)| words),
        None => line.strip_prefix("expect silent "),
    }
}

/// Splits the words where messages are put together: at punctuation, and at the values in them.
fn fixed_parts(words: &str, scenario: &str) -> Vec<String> {
    let end = scenario.rsplit_once("--- end\n").map_or("", |(_, end)| end);
    let is_value = |word: &&str| {
        word.contains(|c: char| c.is_ascii_digit() || c == '/')
            || end.contains(&format!("  {word} runs "))
            || end.contains(&format!("  {word}: "))
            || scenario.contains(&format!("/{word}.cfg"))
    };
    let mut parts = Vec::new();
    for clause in words.split([':', ',', '(', ')', '\'', '"']) {
        let words: Vec<&str> = clause.split_whitespace().collect();
        parts.extend(words.split(is_value).map(|part| part.join(" ")));
    }
    parts.retain(|part| !part.is_empty());
    parts
}

/// Whether the scenario gives these words to the program, as it does with a secret.
fn is_input(words: &str, scenario: &str) -> bool {
    let lines = scenario.lines().map(str::trim_start);
    let mut input = lines.filter(|line| !line.starts_with('#') && !line.starts_with("expect "));
    input.any(|line| line.contains(words))
}
