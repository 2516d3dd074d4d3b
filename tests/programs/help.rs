//! The help of both applets, in English and in French.

use sim::Lab;
use xen_drbd::messages::Language;

fn output(lab: &Lab, line: &str) -> String {
    let ran = lab.run("dom0-alpha", &line.split(' ').collect::<Vec<_>>());
    assert_eq!(ran.code, 0, "{line}: {}", ran.err);
    for row in ran.out.lines() {
        assert!(row.chars().count() <= 80, "{line}: {row}");
    }
    ran.out
}

#[test]
fn the_short_help_fits_a_screen() {
    for language in [Language::english(), Language::french()] {
        let lab = Lab::article();
        lab.set_language(language);
        for applet in ["xen-migrate", "xen-drbd-auto"] {
            let help = output(&lab, &format!("{applet} -h"));
            assert!(help.lines().count() < 24, "{help}");
            assert!(help.contains("  status, "), "{help}");
            assert!(help.contains(&format!("{applet} --help")), "{help}");
        }
    }
}

#[test]
fn the_short_help_of_every_verb_fits_a_screen() {
    for language in [Language::english(), Language::french()] {
        let lab = Lab::article();
        lab.set_language(language);
        for applet in ["xen-migrate", "xen-drbd-auto"] {
            let overview = output(&lab, &format!("{applet} -h"));
            let groups = overview.split("\n\n").nth(2).unwrap();
            for group in groups.lines() {
                let (_, verbs) = group.rsplit_once("  ").unwrap();
                for verb in verbs.split(", ") {
                    let help = output(&lab, &format!("{applet} {verb} -h"));
                    assert!(help.lines().count() < 24, "{help}");
                }
            }
        }
    }
}

#[test]
fn only_the_full_help_of_a_verb_has_its_rare_options() {
    let lab = Lab::article();
    assert!(output(&lab, "xen-migrate migrate --help").contains("--compress"));
    let short = output(&lab, "xen-migrate migrate -h");
    assert!(short.contains("--cold"), "{short}");
    assert!(!short.contains("--compress"), "{short}");
}

#[test]
fn the_full_help_groups_the_verbs_and_has_the_rest() {
    let lab = Lab::article();
    let help = output(&lab, "xen-migrate --help");
    for words in [
        "\nAfter a failure:\n  recover      Finish or roll back",
        "[alias: return]",
        "--toolstack",
        "\nExamples:\n",
        "\nExit codes:\n",
    ] {
        assert!(help.contains(words), "{words}\n{help}");
    }
    assert!(output(&lab, "xen-migrate help").contains("\nAfter a failure:\n"));

    lab.set_language(Language::french());
    for line in ["xen-migrate --help", "xen-drbd-auto --help"] {
        let help = output(&lab, line);
        assert!(help.contains("\nDémarrer et arrêter"), "{help}");
    }
}

#[test]
fn only_the_full_help_of_a_verb_has_its_examples() {
    let lab = Lab::article();
    assert!(output(&lab, "xen-migrate failover --help").contains("Examples:"));
    let short = output(&lab, "xen-migrate failover -h");
    assert!(short.contains("--dry-run"), "{short}");
    assert!(!short.contains("Examples:"), "{short}");
    assert!(short.contains("xen-migrate failover --help"), "{short}");
}
