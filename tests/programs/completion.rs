//! Completion in bash, fish and zsh.

#![expect(
    clippy::disallowed_methods,
    reason = "the shells are run as a person runs them"
)]

use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const PROGRAMS: [&str; 2] = ["xen-migrate", "xen-drbd-auto"];

/// A host's root with a table, a state file and two configs, and the completion scripts.
struct Root {
    _temp: TempDir,
    dir: PathBuf,
}

impl Root {
    fn new() -> Root {
        let temp = tempfile::tempdir().expect("a folder");
        let dir = temp.path().to_path_buf();
        for (name, text) in [
            (
                "etc/xen/migrate-tab.txt",
                "# a comment\n\nweb\tdom0-beta --live\n  mail dom0-beta,dom0-gamma\n#old dom0-zeta",
            ),
            (
                "etc/xen/migrate-status.txt",
                "# version 1\nvisitor  visiting  dom0-delta  2026-01-01T00:00:00Z\n# EOF rows=1\n",
            ),
            ("etc/xen/drbd-auto/web.cfg", ""),
            ("etc/xen/drbd-auto/mail", ""),
            ("var/lib/xen-migrate/configs/peers.cfg", ""),
        ] {
            write(&dir.join(name), text);
        }
        for program in PROGRAMS {
            for (name, script) in [
                (
                    format!("{program}.bash"),
                    include_str!("../../docs/man/completion/bash"),
                ),
                (
                    format!("{program}.fish"),
                    include_str!("../../docs/man/completion/fish"),
                ),
                (
                    format!("_{program}"),
                    include_str!("../../docs/man/completion/zsh"),
                ),
            ] {
                write(
                    &dir.join("share").join(name),
                    &script.replace("PROGRAM", program),
                );
            }
            fs::create_dir_all(dir.join("bin")).expect("a folder");
            symlink(
                env!("CARGO_BIN_EXE_xen-drbd"),
                dir.join("bin").join(program),
            )
            .expect("a link");
        }
        Root { _temp: temp, dir }
    }

    fn file(&self, name: &str) -> PathBuf {
        self.dir.join("share").join(name)
    }

    /// The words that a shell prints, sorted.
    fn shell(&self, argv: &[&str]) -> Vec<String> {
        let mut command = Command::new(argv[0]);
        command
            .args(&argv[1..])
            .env("XEN_DRBD_ROOT", &self.dir)
            .env("HOME", &self.dir)
            .env(
                "PATH",
                format!("{}:/usr/bin:/bin", self.dir.join("bin").display()),
            )
            .current_dir(&self.dir);
        let output = command
            .output()
            .unwrap_or_else(|why| panic!("{}: {why}", argv[0]));
        assert!(
            output.stderr.is_empty(),
            "{argv:?}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        let text = String::from_utf8(output.stdout).expect("text");
        let mut words: Vec<String> = text.split_whitespace().map(String::from).collect();
        words.sort();
        // A shell shows each word once.
        words.dedup();
        words
    }
}

fn write(path: &Path, text: &str) {
    fs::create_dir_all(path.parent().expect("a folder")).expect("a folder");
    fs::write(path, text).expect("a file");
}

/// A command line whose last word is being typed, and the words that are offered.
const TYPED: [(&str, &str); 14] = [
    ("xen-migrate migrate ", "ALL mail peers visitor web"),
    ("xen-migrate migrate w", "web"),
    ("xen-migrate --toolstack xl migrate m", "mail"),
    ("xen-migrate reverse v", "visitor"),
    ("xen-migrate status A", "ALL"),
    ("xen-migrate status web ma", "mail"),
    ("xen-migrate ping ", "dom0-beta dom0-delta dom0-gamma"),
    ("xen-migrate setup dom0-g", "dom0-gamma"),
    ("xen-migrate failover dom0-g", "dom0-gamma"),
    ("xen-migrate migrate --ignore m", "memory"),
    ("xen-migrate --toolstack ", "xl xm"),
    ("xen-migrate rec", "recover"),
    ("xen-drbd-auto explain ", "mail web"),
    ("xen-migrate failover --reason burnt w", "web"),
];

#[test]
fn bash_completes_names_from_the_table() {
    let root = Root::new();
    for (line, offered) in TYPED {
        let mut words: Vec<&str> = line.split(' ').collect();
        let (program, cur) = (words[0].to_string(), words.len() - 1);
        words.insert(0, "x");
        let file = root.file(&format!("{program}.bash"));
        let function = format!("_clap_complete_{}", program.replace('-', "_"));
        let script = format!(
            "source '{}'; COMP_WORDS=(\"${{@:1}}\"); COMP_CWORD={cur}; {function} {program} \"${{COMP_WORDS[COMP_CWORD]}}\"; printf '%s\\n' \"${{COMPREPLY[@]}}\"",
            file.display()
        );
        let mut argv = vec!["bash", "--norc", "-c", &script];
        argv.extend(&words);
        let found = root.shell(&argv);
        assert_eq!(found.join(" "), offered, "{line:?}");
    }
}

#[test]
#[ignore = "needs fish"]
fn fish_completes_names_from_the_table() {
    let root = Root::new();
    for (line, offered) in TYPED {
        let program = line.split(' ').next().expect("a program");
        let file = root.file(&format!("{program}.fish"));
        // fish prints a description after a tab.
        let script = format!(
            "source '{}'; complete -C '{line}' | string split -f 1 \\t",
            file.display()
        );
        let found = root.shell(&["fish", "--no-config", "-c", &script]);
        let found: Vec<String> = found.into_iter().filter(|w| !w.starts_with('-')).collect();
        assert_eq!(found.join(" "), offered, "{line:?}");
    }
}

#[test]
#[ignore = "needs zsh"]
fn zsh_completes_names_from_the_table() {
    let root = Root::new();
    for (line, offered) in TYPED {
        let program = line.split(' ').next().expect("a program");
        let folder = root.file("");
        let driver = root.dir.join("ask.zsh");
        write(&driver, ASK_ZSH);
        let argv = [
            "zsh",
            "-f",
            &driver.display().to_string(),
            &folder.display().to_string(),
            program,
            line,
        ];
        let found = root.shell(&argv);
        assert_eq!(found.join(" "), offered, "{line:?}");
    }
}

/// Runs zsh in a terminal of its own. `compadd` is replaced by a function that also writes the
/// offered words to a file.
const ASK_ZSH: &str = r#"
zmodload zsh/zpty
zpty ask zsh -f -i
zpty -w ask "PS1= PS2= RPS1=; stty -echo 2>/dev/null; fpath=($1 \$fpath); autoload -Uz compinit; compinit -u -D"
zpty -w ask 'compadd() { local -a hits; builtin compadd -O hits "$@"; (( $#hits )) && print -l -- $hits >>$HOME/offered; builtin compadd "$@" }'
zpty -w ask 'all-told() { : >$HOME/finished }; zle -N all-told; bindkey "^X" all-told; bindkey "^I" complete-word; : >$HOME/ready'
for i in {1..2000}; do [[ -e $HOME/ready ]] && break; sleep 0.01; done
zpty -n -w ask "$3"$'\t\x18'
for i in {1..2000}; do [[ -e $HOME/finished ]] && break; sleep 0.01; done
[[ -e $HOME/offered ]] && sort -u $HOME/offered | grep -v '^-'
zpty -d ask
rm -f $HOME/ready $HOME/finished $HOME/offered
"#;
