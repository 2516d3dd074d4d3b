//! A directory with a thousand files, nearly all of them wrong. Each wrong file gets its own line,
//! and the domU of the only valid one is started.

use sim::{DiskForm, Lab};
use xen_drbd::core::drbd::DrbdVersion;
use xen_drbd::core::report::xen::Toolstack;

const A: &str = "dom0-alpha";
const FOLDER: &str = "/etc/xen/drbd-auto";

/// Ways in which a file is wrong: the end of its name, its text (`NAME` is replaced), and a part of
/// the expected message.
const WAYS: [(&str, &str, &str); 10] = [
    ("", "", "Domain name must be specified"),
    ("", "name = 'NAME'\nmemory = [", "config parsing error"),
    ("", "name = 'NAME'\nmemory = 64\n", "no disk is on DRBD"),
    (
        "",
        "name = 'NAME'\nmemory = 64\ndisk = ['phy:/dev/vg0/x,xvda,w']\n",
        "no disk is on DRBD",
    ),
    (
        "",
        "name = 'NAME'\nmemory = 64\ndisk = ['drbd:nosuch,xvda,w']\n",
        "not in this host's DRBD configuration",
    ),
    (
        "",
        "name = 'NAME'\nmemory = 64\nfor x in y: pass\n",
        "config error",
    ),
    ("", "name = 'NAME'\0\n", "U+0000"),
    ("~", "name = 'NAME'\n", "ignored"),
    (".dpkg-old", "name = 'NAME'\n", "ignored"),
    ("/web.cfg", "name = 'NAME'\n", "ignored, a folder"),
];

#[test]
fn a_thousand_files_have_a_line_each_and_the_right_one_is_started() {
    let lab = Lab::pair(DrbdVersion::V84, Toolstack::Xl, DiskForm::Script);
    lab.run(A, &["xl", "destroy", "web"]);
    // The valid file is the last one in alphabetical order.
    assert!(
        lab.file(A, &format!("{FOLDER}/web.cfg")).is_some(),
        "the pair's config"
    );
    let files: Vec<(String, &str)> = (0..999)
        .map(|n| {
            let (ending, text, says) = WAYS[n % WAYS.len()];
            let name = format!("d{n:03}");
            lab.put(
                A,
                &format!("{FOLDER}/{name}{ending}"),
                &text.replace("NAME", &name),
            );
            (name + ending.trim_end_matches("/web.cfg"), says)
        })
        .collect();
    let ran = lab.run(A, &["xen-drbd-auto", "start"]);
    assert_eq!(ran.code, 2, "{}{}", ran.out, ran.err);
    // Long lines are continued on indented lines.
    let said = format!("{}\n{}", ran.out, ran.err).replace("\n  ", " ");
    let missing: Vec<&String> = files
        .iter()
        .filter(|(file, says)| {
            !said
                .lines()
                .any(|line| line.starts_with(&format!("{file}:")) && line.contains(says))
        })
        .map(|(file, _)| file)
        .collect();
    assert!(
        missing.is_empty(),
        "{} have no line: {:?}\n{}",
        missing.len(),
        &missing[..missing.len().min(10)],
        &said[..4000]
    );
    assert!(
        said.lines().any(|line| line.starts_with("web: started")),
        "{}",
        ran.out
    );
    assert_eq!(lab.runs_on("web"), [A]);
    let status = lab.run(A, &["xen-drbd-auto", "status"]);
    assert_eq!(
        status
            .out
            .lines()
            .filter(|line| line.contains("  config error  "))
            .count(),
        700,
        "{}",
        &status.out[..4000]
    );
}
