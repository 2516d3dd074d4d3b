//! Checks that advice is made of values, and not spelled by hand.

use crate::architecture::{code_lines, sources, tests_cut};
use clap::CommandFactory;
use xen_drbd::cli::xen_drbd_auto::XenDrbdAutoCli;
use xen_drbd::cli::xen_migrate::XenMigrateCli;

/// Texts that name a command, and advise nothing.
const NO_ADVICE: [&str; 1] = ["The words of xen-migrate status for each domU"];

#[test]
fn our_commands_are_spelled_in_one_place() {
    let commands = commands();
    let is_spelled = |line: &str| commands.iter().any(|command| spells(line, command));
    assert!(is_spelled(
        r#""it fails; run: xen-drbd replace-block-drbd","#
    ));
    assert!(is_spelled(
        r#"Advice::Fix(format!("xen-migrate start {domu}"))"#
    ));
    let is_home = |file: &str| file == "src/core/report/command.rs" || file.starts_with("src/cli/");
    assert_no_line(is_home, is_spelled, "use OwnCommand");
}

#[test]
fn a_line_of_advice_is_spelled_in_one_place() {
    let is_spelled = |line: &str| {
        let words = ["Fix: ", "Fix (on ", "See: ", "Then: "];
        words.iter().any(|word| line.contains(word))
    };
    let is_home =
        |file: &str| ["src/core/report/advice.rs", "src/messages/older_release.rs"].contains(&file);
    assert_no_line(is_home, is_spelled, "use Advice");
}

fn assert_no_line(is_home: impl Fn(&str) -> bool, is_wrong: impl Fn(&str) -> bool, remedy: &str) {
    let mut wrong = Vec::new();
    for (file, text) in sources() {
        if is_home(&file) || file.contains("test") {
            continue;
        }
        for line in code_lines(tests_cut(&text)).filter(|line| is_wrong(line)) {
            wrong.push(format!("{file}: {}", line.trim()));
        }
    }
    assert!(wrong.is_empty(), "{remedy}:\n{}", wrong.join("\n"));
}

/// Each program with each verb that a person types.
fn commands() -> Vec<String> {
    let mut commands = vec![
        "xen-drbd replace-block-drbd".to_string(),
        "xen-drbd install".to_string(),
    ];
    for (program, cli) in [
        ("xen-migrate", XenMigrateCli::command()),
        ("xen-drbd-auto", XenDrbdAutoCli::command()),
    ] {
        for verb in cli
            .get_subcommands()
            .filter(|verb| verb.get_name() != "migrate2")
        {
            commands.push(format!("{program} {}", verb.get_name()));
        }
    }
    commands
}

/// A text that begins with the command is the purpose of a lock, or a line of the log. One that
/// begins with `#` is a comment in a stored file.
fn spells(line: &str, command: &str) -> bool {
    let Some((before, after)) = line.split_once(command) else {
        return false;
    };
    let is_other_word = after.starts_with(char::is_alphanumeric);
    let is_purpose =
        before.ends_with('"') && !before.contains("Advice::") && !before.contains("msg!");
    let is_comment = line.trim_start_matches([' ', '"']).starts_with("# ");
    let is_excused = NO_ADVICE.iter().any(|text| line.contains(text));
    !(is_other_word || is_purpose || is_comment || is_excused)
}
