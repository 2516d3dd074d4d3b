//! Checks the links in README and `docs/`, and that the pages agree with the program.

use clap::{Command, CommandFactory};
use std::fs;
use std::path::{Path, PathBuf};
use xen_drbd::core::report::exit::Exit;

#[test]
fn the_manual_can_be_read_in_an_evening() {
    let words: usize = pages()
        .iter()
        .map(|page| read(page).split_whitespace().count())
        .sum();
    assert!(words < 25_500, "it has {words} words");
}

#[test]
fn every_link_leads_somewhere() {
    let mut wrong = Vec::new();
    let mut links = 0;
    for page in pages().into_iter().chain(
        [
            "CHANGELOG.md",
            "benches/README.md",
            "tests/README.md",
            "tests/real/README.md",
        ]
        .map(PathBuf::from),
    ) {
        for link in links_of(&read(&page)) {
            links += 1;
            let (file, heading) = link.split_once('#').unwrap_or((&link, ""));
            let to = if file.is_empty() {
                page.clone()
            } else {
                page.parent().expect("a folder").join(file)
            };
            if !root().join(&to).exists()
                || !heading.is_empty() && !headings(&read(&to)).iter().any(|h| h == heading)
            {
                wrong.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(links > 20, "only {links} links were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_link_in_the_package_leads_to_a_file_of_the_package() {
    let installed = installed_docs();
    let mut wrong = Vec::new();
    for page in installed
        .iter()
        .filter(|file| file.extension().is_some_and(|it| it == "md"))
    {
        for link in links_of(&read(page)) {
            let file = link.split('#').next().unwrap_or_default();
            let to = page.with_file_name(file).canonicalize();
            if !file.is_empty() && !to.is_ok_and(|to| installed.contains(&to)) {
                wrong.push(format!("{}: {link}", page.display()));
            }
        }
    }
    assert!(installed.len() > 10, "{installed:?}");
    assert!(
        wrong.is_empty(),
        "not in debian/xen-drbd.install:\n{}",
        wrong.join("\n")
    );
}

/// The files that have the same place below /usr/share/doc/xen-drbd as in the repository.
fn installed_docs() -> Vec<PathBuf> {
    let top = read(Path::new("debian/xen-drbd.docs"));
    let mut installed: Vec<PathBuf> = top.lines().map(PathBuf::from).collect();
    for line in read(Path::new("debian/xen-drbd.install")).lines() {
        let Some((source, folder)) = line.split_once(" usr/share/doc/xen-drbd/") else {
            continue;
        };
        assert_eq!(
            Path::new(source).parent(),
            Some(Path::new(folder)),
            "{line}"
        );
        match source.split_once("*.") {
            Some((_, ending)) => {
                let has_ending = |file: &PathBuf| file.extension().is_some_and(|it| it == ending);
                installed.extend(files(folder).into_iter().filter(has_ending));
            }
            None => installed.push(source.into()),
        }
    }
    let full = |file: &PathBuf| root().join(file).canonicalize().expect("an installed file");
    installed.iter().map(full).collect()
}

#[test]
fn readme_names_every_page() {
    let linked = links_of(&read(Path::new("README.md")));
    for page in pages() {
        let name = page.display().to_string();
        assert!(
            name == "README.md" || linked.contains(&name),
            "README does not lead to {name}"
        );
    }
}

#[test]
fn every_verb_has_its_row() {
    let reference = read(Path::new("docs/reference.md"));
    for (applet, command) in [
        (
            "xen-migrate",
            xen_drbd::cli::xen_migrate::XenMigrateCli::command(),
        ),
        (
            "xen-drbd-auto",
            xen_drbd::cli::xen_drbd_auto::XenDrbdAutoCli::command(),
        ),
    ] {
        let text = reference
            .split("\n## ")
            .find(|section| section.lines().next() == Some(applet))
            .expect("a section");
        let first_cells: Vec<&str> = text
            .lines()
            .filter_map(|line| line.strip_prefix("| ")?.split(" | ").next())
            .collect();
        let verbs: Vec<&Command> = command
            .get_subcommands()
            .filter(|verb| !verb.is_hide_set())
            .collect();
        assert!(verbs.len() > 5, "{applet}: {verbs:?}");
        for verb in verbs {
            let named = |cell: &&str| {
                cell.split('`')
                    .any(|word| word.split(' ').next() == Some(verb.get_name()))
            };
            assert!(
                first_cells.iter().any(named),
                "docs/reference.md has no row for {applet} {}",
                verb.get_name()
            );
        }
    }
}

#[test]
fn every_exit_code_has_its_row() {
    let text = read(Path::new("docs/reference.md"));
    for code in (0..100).filter(|code| Exit::from_code(*code).code() == *code) {
        assert!(
            text.contains(&format!("\n| {code} | ")),
            "no row for exit code {code}"
        );
    }
}

/// Output shown on a page must occur in a scenario. `…` stands for omitted lines.
#[test]
fn what_is_shown_is_printed() {
    let topics = files("tests/scenarios").into_iter();
    let scenarios: String = topics
        .filter(|topic| root().join(topic).is_dir())
        .flat_map(files)
        .map(|scenario| read(&scenario))
        .collect();
    let printed: Vec<&str> = scenarios
        .lines()
        .filter_map(|line| line.strip_prefix("  | ").or(line.strip_prefix("  ~ ")))
        .collect();
    // Scenarios have `TIME` in place of a duration.
    let is_printed = |shown: &str| {
        printed.iter().any(|line| match line.split_once("TIME") {
            Some((before, after)) => shown.starts_with(before) && shown.ends_with(after),
            None => *line == shown,
        })
    };
    let mut shown = 0;
    let mut wrong = Vec::new();
    for page in pages() {
        for block in read(&page).split("```").skip(1).step_by(2) {
            let is_prompt = |line: &&str| line.starts_with("dom0-") && line.contains("# ");
            let lines = block.lines().skip_while(|line| !is_prompt(line));
            for line in lines.filter(|line| !is_prompt(line) && !["", "…"].contains(&line.trim()))
            {
                shown += 1;
                if !is_printed(line) {
                    wrong.push(format!("{}: {line}", page.display()));
                }
            }
        }
    }
    assert!(shown > 10, "only {shown} lines were found");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn read(name: &Path) -> String {
    fs::read_to_string(root().join(name)).unwrap_or_else(|why| panic!("{}: {why}", name.display()))
}

/// README and the pages below `docs/`.
fn pages() -> Vec<PathBuf> {
    let mut pages = files("docs");
    pages.retain(|file| file.extension().is_some_and(|ending| ending == "md"));
    pages.push(PathBuf::from("README.md"));
    assert!(pages.len() > 5, "{pages:?}");
    pages
}

/// The files in a folder of the repository.
fn files(folder: impl AsRef<Path>) -> Vec<PathBuf> {
    let folder = folder.as_ref();
    let names = fs::read_dir(root().join(folder)).expect("a folder");
    names
        .map(|file| folder.join(file.expect("a file").file_name()))
        .collect()
}

/// The targets of links to files in this repository, except in code blocks.
fn links_of(text: &str) -> Vec<String> {
    let prose: String = text.split("```").step_by(2).collect();
    let targets = prose
        .split("](")
        .skip(1)
        .filter_map(|rest| rest.split(')').next());
    targets
        .filter(|link| !link.contains("://"))
        .map(String::from)
        .collect()
}

/// The anchors of a page's headings: lower case, `-` for a space, no punctuation.
fn headings(text: &str) -> Vec<String> {
    let prose: String = text.split("```").step_by(2).collect();
    let titles = prose
        .lines()
        .filter(|line| line.starts_with('#'))
        .map(|line| line.trim_start_matches('#').trim().to_lowercase());
    let kept = |c: char| c.is_alphanumeric() || c == '-' || c == '_';
    titles
        .map(|title| {
            title
                .replace(' ', "-")
                .chars()
                .filter(|c| kept(*c))
                .collect()
        })
        .collect()
}
