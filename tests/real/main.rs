//! What our commands say on real Xen and DRBD is what they say on simulated hosts.
//!
//! Each folder of `told` is one story, or a chapter of one: `start` and `script` (the language of `tests/scenarios/README.md`) make our commands say on
//! simulated hosts what they say when `tests/real/run` plays the story of the same name on the real thing. That run leaves what they said there in
//! `NAME.told` and calls the comparison with the folder. `cargo test` plays the scripts, and compares those folders that have such a file as `transcript`.
//!
//! ```text
//! REAL_TOLD=~/.cache/xen-drbd-real/logs/20260101-120000 cargo test --test real -- --ignored
//! ```
//!
//! Times, ids, sizes, domains and the progress of the copying differ from run to run and are left out on both sides. A file `differs` names, with
//! reasons behind `#`, the lines that only the real thing says (`+ `) or only the simulated one (`- `); `…` at the end stands for the rest. One that no longer
//! occurs has to go.

#![expect(
    clippy::disallowed_methods,
    reason = "the scripts are run as an operator runs them"
)]

mod ci;
mod verdict;

use sim::script;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

#[test]
fn the_scripts_keep_their_expectations_and_say_what_the_transcripts_say() {
    let mut compared = 0;
    for folder in folders() {
        let transcript = fs::read_to_string(folder.join("transcript")).ok();
        compared += usize::from(transcript.is_some());
        if let Err(why) = compare(&folder, transcript.as_deref()) {
            panic!("=== {}\n{why}", folder.display());
        }
    }
    assert!(compared > 0, "no folder has a transcript");
}

#[test]
#[ignore = "needs the logs of tests/real/run in REAL_TOLD"]
fn simulated_hosts_say_what_the_real_thing_says() {
    let told = PathBuf::from(std::env::var_os("REAL_TOLD").expect("REAL_TOLD"));
    let (mut wrong, mut compared) = (Vec::new(), 0);
    for folder in folders() {
        let name = folder.file_name().unwrap_or_default().to_string_lossy();
        // A story that did not hold, or was not played, has nothing to compare.
        let said = fs::read_to_string(told.join(format!("{name}.told"))).unwrap_or_default();
        if said.is_empty() {
            continue;
        }
        compared += 1;
        if let Err(why) = compare(&folder, Some(&said)) {
            wrong.push(format!("=== {name}\n{why}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(
        compared > 0,
        "there was nothing to compare in {}",
        told.display()
    );
    println!("compared: {compared}");
}

/// What is compared is seen: a word more, a word less, another exit code.
#[test]
fn a_difference_is_found() {
    let said =
        "dom0-a$ xen-migrate status\n  web  dom0-a  running  2026-11-23T02:25:00Z\n  exit 0\n";
    let same =
        "dom0-a$ xen-migrate status\n  | web dom0-a   running  2026-01-01T00:00:02Z\n  exit 0\n";
    assert_eq!(blocks(said), blocks(same));
    for other in [
        same.replace("running", "paused"),
        same.replace("exit 0", "exit 1"),
        same.replace("dom0-a$", "dom0-b$"),
    ] {
        assert_ne!(blocks(said), blocks(&other), "{other}");
    }
    let lines = |text: &str| text.split(',').map(String::from).collect::<Vec<_>>();
    assert_eq!(difference(&lines("a,b,c"), &lines("c,a,d")), ["+ b", "- d"]);
    assert_eq!(difference(&lines("a,a,b"), &lines("b,a")), ["+ a"]);
    assert_eq!(
        steady("    web: 10 % of 104 MiB, 0.6 MiB/s, about 144 s left"),
        None
    );
    assert_eq!(
        steady("    dom0-b: web: 10 % of 104 MiB, 0.6 MiB/s, about 144 s left"),
        None
    );
    assert_eq!(
        steady("  web is now running on dom0-b (1 min 5 s, 3.2 MiB/s).").as_deref(),
        Some("web is now running on dom0-b (TIME).")
    );
    assert_eq!(
        steady("  destroy (id 14) of 104 MiB").as_deref(),
        Some("destroy (id N) of N MiB")
    );
}

fn compare(folder: &Path, said: Option<&str>) -> Result<(), String> {
    let read =
        |file: &str| fs::read_to_string(folder.join(file)).map_err(|why| format!("{file}: {why}"));
    let played = script::play(&read("start")?, &read("script")?)?;
    if !played.broken.is_empty() {
        return Err(format!(
            "{}\n{}\n{}\n{}",
            played.broken.join("\n"),
            played.printed,
            played.end,
            played.journal
        ));
    }
    let Some(said) = said else { return Ok(()) };
    let (real, simulated) = (blocks(said), blocks(&played.printed));
    // A command that was not the same in both would compare nothing.
    let commands = |blocks: &[Block]| blocks.iter().map(|b| b.command.clone()).collect::<Vec<_>>();
    if commands(&real) != commands(&simulated) {
        return Err(format!(
            "not the same commands:\n  real {:#?}\n  simulated {:#?}",
            commands(&real),
            commands(&simulated)
        ));
    }
    let mut known = known(&fs::read_to_string(folder.join("differs")).unwrap_or_default());
    let mut wrong = String::new();
    for (real, simulated) in real.iter().zip(&simulated) {
        let differs: Vec<String> = difference(&real.lines, &simulated.lines)
            .into_iter()
            .filter(|line| !is_known(&mut known, line))
            .collect();
        if !differs.is_empty() {
            wrong += &format!(
                "{}   (+ the real thing, - the simulated one)\n",
                real.command
            );
            differs
                .iter()
                .for_each(|line| wrong += &format!("  {line}\n"));
        }
    }
    for (line, _) in known.iter().filter(|(_, times)| **times == 0) {
        wrong += &format!("`differs` has a line that both say, or none: {line}\n");
    }
    if wrong.is_empty() { Ok(()) } else { Err(wrong) }
}

/// One command of ours, and what it said.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Block {
    command: String,
    lines: Vec<String>,
}

/// Our commands in a journal of simulated hosts or a recording of the real thing: `HOST$ COMMAND`, then its indented lines.
fn blocks(journal: &str) -> Vec<Block> {
    let mut blocks: Vec<Block> = Vec::new();
    let mut inside = false;
    for line in journal.lines() {
        if let Some((_, command)) = line.split_once("$ ").filter(|_| !line.starts_with(' ')) {
            inside = command.starts_with("xen-migrate ");
            if inside {
                blocks.push(Block {
                    command: line.to_string(),
                    lines: Vec::new(),
                });
            }
        } else if line.starts_with("  ") {
            let told = line
                .trim_start()
                .trim_start_matches("~ ")
                .trim_start_matches("| ");
            if let (true, Some(block), Some(steady)) = (inside, blocks.last_mut(), steady(told)) {
                block.lines.push(steady);
            }
        } else if !line.is_empty() {
            inside = false;
        }
    }
    blocks
}

/// A line without what differs from run to run; none where the whole line does.
fn steady(line: &str) -> Option<String> {
    let words: Vec<&str> = line
        .split_whitespace()
        .filter(|w| !["~", "|"].contains(w))
        .collect();
    // The progress of the copying, and how long something was waited for.
    let progress = words
        .windows(3)
        .any(|w| w[0].bytes().all(|b| b.is_ascii_digit()) && w[1] == "%" && w[2] == "of");
    // Whether the rounds shrink depends on the speed of the emulation.
    let is_slow = line.contains("changes its memory as fast") || line.contains("Expect a pause of");
    if words.is_empty() || progress || is_slow || words[0] == "waiting:" {
        return None;
    }
    let mut steady: Vec<String> = Vec::new();
    for (n, word) in words.iter().enumerate() {
        let bare = word.trim_matches(|c: char| "(),;".contains(c));
        let number = !bare.is_empty() && bare.chars().all(|c| c.is_ascii_digit() || c == '.');
        let before = n
            .checked_sub(1)
            .map(|n| words[n].trim_start_matches('('))
            .unwrap_or_default();
        let after = words
            .get(n + 1)
            .map(|w| w.trim_end_matches([',', ')', '/', 's']))
            .unwrap_or_default();
        let replaced = if number
            && (["id", "pid", "domain", "Dom"].contains(&before) || after.starts_with("MiB"))
        {
            word.replace(bare, "N")
        } else if bare.len() == 20 && bare.ends_with('Z') && bare.as_bytes()[10] == b'T' {
            word.replace(bare, "TIME")
        } else if bare == "MOMENT" {
            word.replace("MOMENT", "TIME")
        } else if let Some(short) = word.strip_suffix(".example.org") {
            // Only the simulated hosts have a domain.
            short.to_string()
        } else if before == "ssh-ed25519" {
            "KEY".to_string()
        } else {
            (*word).to_string()
        };
        steady.push(replaced.replace("/etc/xen/drbd-auto/", "/etc/xen/"));
    }
    let line = steady.join(" ");
    // How long a migration took, and its pause.
    Some(match line.rsplit_once(" (") {
        Some((what, took)) if took.contains(" N MiB/s") && took.ends_with(").") => {
            format!("{what} (TIME).")
        }
        _ => line,
    })
}

/// The lines that only one of the two has, in their order, each behind `+ ` (real) or `- ` (simulated).
fn difference(real: &[String], simulated: &[String]) -> Vec<String> {
    // The longest common part, from behind; these texts are short.
    let (r, p) = (real.len(), simulated.len());
    let mut common = vec![vec![0u32; p + 1]; r + 1];
    for i in (0..r).rev() {
        for j in (0..p).rev() {
            common[i][j] = if real[i] == simulated[j] {
                common[i + 1][j + 1] + 1
            } else {
                common[i + 1][j].max(common[i][j + 1])
            };
        }
    }
    let (mut i, mut j, mut found) = (0, 0, Vec::new());
    while i < r || j < p {
        if i < r && j < p && real[i] == simulated[j] {
            (i, j) = (i + 1, j + 1);
        } else if i < r && (j == p || common[i + 1][j] >= common[i][j + 1]) {
            found.push(format!("+ {}", real[i]));
            i += 1;
        } else {
            found.push(format!("- {}", simulated[j]));
            j += 1;
        }
    }
    without_moved(found)
}

/// Simulated hosts tell all of standard error first, and the real thing what came as it came: a line at another place is no difference.
fn without_moved(mut found: Vec<String>) -> Vec<String> {
    let twin = |line: &str| line.strip_prefix("+ ").map(|text| format!("- {text}"));
    let pair = |found: &[String]| {
        found.iter().enumerate().find_map(|(n, line)| {
            let twin = twin(line)?;
            found
                .iter()
                .position(|other| *other == twin)
                .map(|m| (n.max(m), n.min(m)))
        })
    };
    while let Some((later, earlier)) = pair(&found) {
        found.remove(later);
        found.remove(earlier);
    }
    found
}

/// Whether `differs` has this line, or one that ends in `…` and begins like it.
fn is_known(known: &mut BTreeMap<String, usize>, line: &str) -> bool {
    let begins_like = |known: &str| {
        known
            .strip_suffix('…')
            .is_some_and(|begin| line.starts_with(begin.trim_end()))
    };
    let found = known
        .iter_mut()
        .filter(|(known, _)| *known == line || begins_like(known));
    found.map(|(_, times)| *times += 1).count() > 0
}

/// The lines of a file `differs`, and how often each was met.
fn known(text: &str) -> BTreeMap<String, usize> {
    text.lines()
        .filter(|l| l.starts_with("+ ") || l.starts_with("- "))
        .map(|l| (l.trim_end().to_string(), 0))
        .collect()
}

fn folders() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/real/told");
    let mut folders: Vec<PathBuf> = fs::read_dir(root)
        .expect("tests/real/told")
        .filter_map(|e| e.ok().map(|e| e.path()))
        .filter(|p| p.is_dir())
        .collect();
    folders.sort();
    folders
}
