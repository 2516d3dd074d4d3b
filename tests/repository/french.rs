//! Checks that the program's texts have a French translation.

use crate::architecture::{code_lines, sources, tests_cut};
use clap::{Command, CommandFactory};
use sim::Lab;
use xen_drbd::cli::xen_drbd_auto::XenDrbdAutoCli;
use xen_drbd::cli::xen_migrate::XenMigrateCli;
use xen_drbd::messages::Language;

/// The sentence of each `msg!`, after the name of its file.
pub(crate) fn sentences() -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (file, text) in sources() {
        if file.contains("test") {
            continue;
        }
        let code = code_lines(tests_cut(&text)).collect::<Vec<_>>().join("\n");
        for sentence in code.split("msg!(").skip(1).filter_map(first_string) {
            found.push((file.clone(), sentence));
        }
    }
    assert!(found.len() > 900, "only {} were found", found.len());
    found
}

#[test]
fn every_message_has_its_french() {
    let french = Language::french();
    let mut missing = Vec::new();
    for (file, sentence) in sentences() {
        let has_words = |line: &&str| line.contains(char::is_alphabetic);
        for line in sentence.lines().map(str::trim).filter(has_words) {
            if french.translation(line).is_none() {
                missing.push(format!("{file}: {line}"));
            }
        }
    }
    assert_all_translated(&missing);
}

/// `msg!` also compiles with `{0}`, `{:?}` or `{{`, but would print them as they are.
#[test]
fn a_sentence_has_no_braces_but_plain_placeholders() {
    let mut wrong = sentences();
    wrong.retain(|(_, sentence)| sentence.replace("{}", "").contains(['{', '}']));
    assert_eq!(wrong, []);
}

#[test]
fn every_verb_and_option_has_its_french() {
    let mut texts = Vec::new();
    help_texts(&XenMigrateCli::command(), &mut texts);
    help_texts(&XenDrbdAutoCli::command(), &mut texts);
    assert!(texts.len() > 100, "only {} texts were found", texts.len());
    let french = Language::french();
    texts.retain(|text| french.translation(text.trim_end_matches('.')).is_none());
    assert_all_translated(&texts);
}

#[test]
fn status_and_explain_say_in_french_why_a_domu_waits() {
    let lab = Lab::article();
    let host = "dom0-alpha";
    lab.set_language(Language::french());
    let shown = |line: &str| {
        let ran = lab.run(host, &line.split(' ').collect::<Vec<_>>());
        let text = format!("{} {}", ran.out, ran.err);
        text.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let config = lab.file(host, "/etc/xen/my-domu-1.cfg").unwrap();
    lab.put(host, "/etc/xen/drbd-auto/my-domu-1.cfg", &config);
    shown("xen-drbd-auto start");
    // The article tells its readers to look for these words.
    let status = shown("xen-drbd-auto status");
    assert!(status.contains("terminé (daemon gone"), "{status}");

    shown("xl destroy my-domu-1");
    lab.with(|fleet| {
        fleet.power_off("dom0-beta");
        fleet.pass(60_000);
    });
    shown("xen-drbd-auto start");
    for line in ["xen-drbd-auto status", "xen-drbd-auto explain my-domu-1"] {
        let text = shown(line);
        assert!(text.contains("dom0-beta injoignable"), "{text}");
        let advice = "Si dom0-beta est mort : xen-migrate failover my-domu-1 --reason";
        assert!(text.contains(advice), "{text}");
    }
}

#[test]
fn a_peers_refusal_is_french() {
    let lab = Lab::article();
    let shown = |line: &str| {
        let ran = lab.run("dom0-alpha", &line.split(' ').collect::<Vec<_>>());
        ran.err.split_whitespace().collect::<Vec<_>>().join(" ")
    };
    shown("xen-migrate migrate my-domu-1");
    shown("drbdadm disconnect my-domu-1");
    let english = shown("xen-migrate reverse my-domu-1");
    assert!(english.contains("Cannot migrate my-domu-1"), "{english}");
    lab.set_language(Language::french());
    let text = shown("xen-migrate reverse my-domu-1");
    assert!(text.contains("my-domu-1 ne peut pas migrer"), "{text}");
    assert!(!text.contains("Cannot") && !text.contains('{'), "{text}");
}

fn assert_all_translated(missing: &[String]) {
    assert!(
        missing.is_empty(),
        "not in src/messages/fr.po:\n{}",
        missing.join("\n")
    );
}

/// The descriptions of a command, its options and its verbs, unless they are hidden.
fn help_texts(command: &Command, texts: &mut Vec<String>) {
    let shown = command.get_arguments().filter(|arg| !arg.is_hide_set());
    let helps = shown.filter_map(|arg| arg.get_help());
    texts.extend(helps.chain(command.get_about()).map(ToString::to_string));
    for verb in command.get_subcommands().filter(|it| !it.is_hide_set()) {
        help_texts(verb, texts);
    }
}

/// The value of the string literal at the beginning of the code.
fn first_string(code: &str) -> Option<String> {
    let mut chars = code.trim_start().strip_prefix('"')?.chars();
    let mut text = String::new();
    loop {
        match chars.next()? {
            '"' => return Some(text),
            '\\' => match chars.next()? {
                'n' => text.push('\n'),
                '\n' => chars = chars.as_str().trim_start().chars(),
                other => text.push(other),
            },
            other => text.push(other),
        }
    }
}

#[test]
fn errors_in_the_table_and_in_the_command_line_are_french() {
    let lab = Lab::article();
    lab.set_language(Language::french());
    let table = "my-domu-1 dom0-alpha\nmy-domu-2\nmy-domu-3 dom0-beta --fast\nmy/domu dom0-beta\n";
    lab.put("dom0-alpha", "/etc/xen/migrate-tab.txt", table);
    let settings = "BWLIMT=50M\nBWLIMIT=fast\n";
    lab.put("dom0-alpha", "/etc/default/xen-migrate", settings);
    for (line, french) in [
        (
            "status",
            "dom0-alpha est cet hôte ; attendu : un autre hôte",
        ),
        ("check", "il manque la deuxième colonne"),
        ("migrate my-domu-3", "ne peut pas être passé à xl migrate"),
        ("status", "n'est pas un nom de domU : utiliser des lettres"),
        ("migrat", "la commande migrat n'existe pas"),
        ("migrate", "arguments manquants"),
        ("status --fleat", "argument inattendu : --fleat"),
        ("migrate --all", "ALL désigne tous les domU"),
        ("migrate ALL --max-pause 1", "une unité, comme dans 1s"),
        ("migrate ALL --bwlimit 1K", "au moins 100K"),
        ("migrate ALL --compress maybe", "auto, always ou never"),
        ("migrate ALL --wait soon", "une durée est attendue"),
        ("migrate ALL --jobs 65", "un nombre de 1 à 64"),
        ("migrate ALL --ignore drbd", "seuls ces contrôles"),
        ("setup dom0-beta --from here", "une adresse IP"),
        ("check", "réglage inconnu"),
        ("check", "par exemple 50M ou 400Mbit"),
        ("where 12", "un numéro de domaine"),
    ] {
        let argv: Vec<&str> = ["xen-migrate"].into_iter().chain(line.split(' ')).collect();
        let ran = lab.run("dom0-alpha", &argv);
        let text = format!("{} {}", ran.out, ran.err);
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(text.contains(french), "{line}: {text}");
        assert!(
            !text.contains("expected") && !text.contains("error:"),
            "{text}"
        );
    }
}

/// English words that French does not have, and that are no part of a command.
const ENGLISH: [&str; 24] = [
    "the",
    "is",
    "are",
    "was",
    "has",
    "not",
    "no",
    "and",
    "of",
    "to",
    "for",
    "from",
    "with",
    "it",
    "if",
    "here",
    "host",
    "cannot",
    "running",
    "waiting",
    "stopped",
    "started",
    "unreachable",
    "expected",
];

#[test]
fn the_path_of_the_article_has_no_english_word() {
    let lab = Lab::article();
    lab.set_language(Language::french());
    let mut found = Vec::new();
    let mut play = |lines: &[&str]| {
        for line in lines {
            let ran = lab.run("dom0-alpha", &line.split(' ').collect::<Vec<_>>());
            let text = format!("{} {}", ran.out, ran.err);
            let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
            // ssh says that.
            let ours = text.replace("No route to host", "").to_lowercase();
            let mut words = ours.split(|c: char| !c.is_alphanumeric() && c != '-');
            if let Some(word) = words.find(|word| ENGLISH.contains(word)) {
                found.push(format!("{word:?} in {line}: {text}"));
            }
        }
    };
    let looks = [
        "xen-drbd-auto start",
        "xen-drbd-auto status",
        "xen-drbd-auto explain my-domu-1",
        "xen-drbd-auto reload",
        "xen-migrate status ALL",
        "xen-migrate status --fleet",
        "xen-migrate check",
        "xen-migrate ping dom0-beta",
    ];
    play(&looks);
    play(&["xen-migrate migrate my-domu-1", "xen-migrate migrate ALL"]);
    play(&looks);
    play(&["xen-migrate reverse my-domu-1", "xen-migrate reverse ALL"]);
    play(&["xen-migrate reverse ALL", "xl destroy my-domu-1"]);
    play(&looks);
    lab.with(|fleet| {
        fleet.power_off("dom0-beta");
        fleet.pass(60_000);
    });
    play(&["xl destroy my-domu-1", "xen-migrate migrate ALL --wait 2m"]);
    play(&looks);
    play(&["xen-drbd-auto stop", "xen-drbd-auto status"]);
    assert!(found.is_empty(), "{}", found.join("\n"));
}
