//! Writes the man pages and the shell completions below a folder: `cargo run -p xen-drbd-man -- target`.
//!
//! The prose is in `en/` and `fr/`, as man(7) has it. What is said of verbs and options comes from the command lines, and stands where
//! the prose has a line `@verbs`, `@options` or `@examples`.

use clap::{Command, CommandFactory};
use clap_mangen::Man;
use clap_mangen::roff::{Roff, roman};
use std::path::Path;
use std::{fs, io};
use xen_drbd::cli::xen_drbd_auto::XenDrbdAutoCli;
use xen_drbd::cli::xen_migrate::XenMigrateCli;
use xen_drbd::messages::{Language, help};

/// symlinks.sh replaces and removes only files that have this in one of their first two lines.
const MADE: &str = "Made from the command line of the program. Do not edit.";

fn main() -> io::Result<()> {
    let Some(folder) = std::env::args().nth(1) else {
        return Err(io::Error::other("usage: xen-drbd-man FOLDER"));
    };
    let share = Path::new(&folder).join("share");
    pages("en", &Language::english(), &share.join("man"))?;
    pages("fr", &Language::french(), &share.join("man/fr"))?;
    completions(&share)
}

fn pages(prose: &str, language: &Language, man: &Path) -> io::Result<()> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).with_file_name(prose);
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        let (Some(name), Some(section)) = (text(path.file_stem()), text(path.extension())) else {
            continue;
        };
        let title = Man::new(Command::new(""))
            .title(name)
            .section(section)
            .source(concat!("xen-drbd ", env!("CARGO_PKG_VERSION")))
            .manual("Xen and DRBD");
        let mut page = format!(".\\\" {MADE}\n").into_bytes();
        title.render_title(&mut page)?;
        let command = command(name).map(|command| {
            help::translated(command, &|text| {
                language.translation(text).map(str::to_string)
            })
        });
        let mut page = String::from_utf8_lossy(&page).into_owned();
        for line in fs::read_to_string(&path)?.lines() {
            match (line, &command) {
                ("@options", Some(command)) => page += &options(command)?,
                ("@verbs", Some(command)) => page += &verbs(name, command)?,
                ("@examples", Some(command)) => {
                    // Behind the examples are the exit codes, of which the page says more.
                    let words = after_help(command);
                    page += &as_it_is(words.split("\n\n").next().unwrap_or_default());
                }
                _ => page += &format!("{line}\n"),
            }
        }
        write(&man.join(format!("man{section}/{name}.{section}")), &page)?;
    }
    Ok(())
}

fn text(part: Option<&std::ffi::OsStr>) -> Option<&str> {
    part.and_then(|part| part.to_str())
}

fn command(name: &str) -> Option<Command> {
    match name {
        "xen-migrate" => Some(XenMigrateCli::command()),
        "xen-drbd-auto" => Some(XenDrbdAutoCli::command()),
        "migrate2" => XenMigrateCli::command().find_subcommand(name).cloned(),
        _ => None,
    }
}

/// The sections that clap_mangen makes of the options.
fn options(command: &Command) -> io::Result<String> {
    let mut section = Vec::new();
    Man::new(command.clone()).render_options_section(&mut section)?;
    Ok(without_preamble(&section))
}

/// Each verb as a subsection: how it is called, what it does, its options, and what its `--help` has at the end.
fn verbs(program: &str, command: &Command) -> io::Result<String> {
    let mut page = String::new();
    for verb in command.get_subcommands().filter(|verb| !verb.is_hide_set()) {
        let mut made = Vec::new();
        let man = Man::new(
            verb.clone()
                .bin_name(format!("{program} {}", verb.get_name()))
                .disable_help_flag(true),
        );
        man.render_synopsis_section(&mut made)?;
        man.render_description_section(&mut made)?;
        if verb.get_arguments().any(|arg| !arg.is_hide_set()) {
            man.render_options_section(&mut made)?;
        }
        let outer_verbs = program.split(' ').skip(1);
        let title = Vec::from_iter(outer_verbs.chain([verb.get_name()]));
        page += &format!(".SS {}\n", title.join(" "));
        page += &without_preamble(&made)
            .replace(".SH SYNOPSIS\n", "")
            .replace(".SH DESCRIPTION\n", ".PP\n")
            .replace(".SH OPTIONS\n", "");
        page += &as_it_is(&after_help(verb));
        page += &verbs(&format!("{program} {}", verb.get_name()), verb)?;
    }
    Ok(page)
}

fn after_help(command: &Command) -> String {
    command
        .get_after_long_help()
        .or(command.get_after_help())
        .map(|words| words.to_string())
        .unwrap_or_default()
}

/// A text whose lines and columns stay.
fn as_it_is(text: &str) -> String {
    let mut block = Roff::new();
    block.control("PP", []).control("nf", []);
    for line in text.lines() {
        block.text([roman(line)]);
    }
    block.control("fi", []).to_roff()
}

/// Each piece that clap_mangen renders begins with a definition that the page has already.
fn without_preamble(made: &[u8]) -> String {
    let lines = String::from_utf8_lossy(made);
    let lines = lines
        .lines()
        .filter(|line| !line.starts_with(".ie \\n(.g") && !line.starts_with(".el .ds Aq"));
    lines.map(|line| format!("{line}\n")).collect()
}

/// They ask the program itself, each time.
fn completions(share: &Path) -> io::Result<()> {
    for program in ["xen-migrate", "xen-drbd-auto"] {
        for (path, script) in [
            (
                format!("bash-completion/completions/{program}"),
                include_str!("completion/bash"),
            ),
            (
                format!("zsh/vendor-completions/_{program}"),
                include_str!("completion/zsh"),
            ),
            (
                format!("fish/vendor_completions.d/{program}.fish"),
                include_str!("completion/fish"),
            ),
        ] {
            write(&share.join(path), &script.replace("PROGRAM", program))?;
        }
    }
    Ok(())
}

fn write(path: &Path, text: &str) -> io::Result<()> {
    fs::create_dir_all(path.parent().unwrap_or(path))?;
    fs::write(path, text)
}
