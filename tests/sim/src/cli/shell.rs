//! `lab shell` and `lab run`: a prompt or one command on a simulated host.
//!
//! To get into the host's sandbox, the lab starts itself again in new namespaces.

use crate::cli::namespace::UserNamespace;
use crate::cli::{Fault, as_fault, sandbox};
use sim::processes::{Folder, Programs};
use std::io::IsTerminal;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

/// What to do about the sandbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sandbox {
    /// Refuse to run anything if this machine does not allow it.
    Required,
    /// For the boot service, which runs only xen-drbd and simulated programs.
    IfPossible,
    /// Enter it: this process has the namespaces for it.
    Enter,
    /// Do without it.
    Off,
}

/// A host on which something is to be run.
pub struct Login {
    pub folder: Folder,
    pub host: String,
    pub programs: Programs,
    pub sandbox: Sandbox,
}

const IN_SANDBOX: &str = "\
It has its own /etc/xen, /etc/default, /root, /tmp and /var.
Everything else is your machine, read-only and without a network.";

const WITHOUT_SANDBOX: &str = "\
Everything else is your machine: rm /etc/hosts deletes YOUR file.
For the host's files, leave out the first slash: nano etc/xen/migrate-tab.txt";

impl Login {
    /// Replaces this process with a shell on the host. Returns only if that fails.
    pub fn shell(&self) -> Fault {
        if let Err(fault) = self.confine(&["shell", &self.host]) {
            return fault;
        }
        let bash = ["/bin/bash", "/usr/bin/bash"]
            .into_iter()
            .find(|path| std::path::Path::new(path).is_file());
        let argv: &[&str] = match bash {
            Some(bash) => &[bash, "--norc", "--noprofile"],
            None => &["/bin/sh"],
        };
        let host = &self.host;
        if std::io::stdin().is_terminal() {
            eprintln!("{host} has its own xen-migrate, xl, drbdadm, ssh, reboot and poweroff.");
            match self.sandbox {
                Sandbox::Enter => eprintln!("{IN_SANDBOX}"),
                _ => eprintln!("{WITHOUT_SANDBOX}"),
            }
        }
        let mut command = self.command(argv);
        command
            .env("PS1", format!("{host}# "))
            .env("HOME", self.folder.root(host).join("root"))
            .env_remove("ENV");
        command
            .env("HISTFILE", "/dev/null")
            .env_remove("PROMPT_COMMAND")
            .env_remove("BASH_ENV");
        format!("{}: {}", argv[0], command.exec())
    }

    /// Replaces this process with a command on the host. Returns only if that fails.
    pub fn run(&self, words: &[String]) -> Fault {
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let verb = [&["run", &self.host, "--"], words.as_slice()].concat();
        if let Err(fault) = self.confine(&verb) {
            return fault;
        }
        let argv = match words.as_slice() {
            [line] if line.contains(' ') => vec!["/bin/sh", "-c", line],
            _ => words,
        };
        format!("{}: {}", argv[0], self.command(&argv).exec())
    }

    /// Gets into the sandbox. That may replace this process with another lab, which is given `verb`.
    fn confine(&self, verb: &[&str]) -> Result<(), Fault> {
        match self.sandbox {
            Sandbox::Off => Ok(()),
            Sandbox::Enter => as_fault(sandbox::enter(&self.folder, &self.host, &self.programs)),
            Sandbox::Required | Sandbox::IfPossible => match self.try_sandbox() {
                Ok(namespace) => Err(format!("unshare: {}", self.again(namespace, verb).exec())),
                Err(_) if self.sandbox == Sandbox::IfPossible => Ok(()),
                Err(why) => Err(format!(
                    "there is no sandbox on this machine ({why})\n  To run commands that can change your real files, add --no-sandbox"
                )),
            },
        }
    }

    /// Runs an empty command in the sandbox. Some systems allow the namespaces, but no mount in them.
    fn try_sandbox(&self) -> Result<UserNamespace, Fault> {
        let namespace = UserNamespace::join(self.folder.dir())?;
        let mut trial = self.again(namespace, &["run", &self.host, "exit 0"]);
        let output = trial.stdin(Stdio::null()).output();
        let output = output.map_err(|why| format!("unshare: {why}"))?;
        if !output.status.success() {
            return Err(String::from_utf8_lossy(&output.stderr).trim().to_string());
        }
        Ok(namespace)
    }

    /// The command that starts this program again, in the namespaces.
    fn again(&self, namespace: UserNamespace, verb: &[&str]) -> Command {
        let mut command = namespace.command(&self.programs.lab);
        command.arg("--dir").arg(self.folder.dir());
        command.arg("--tool").arg(&self.programs.tool);
        command.arg("--in-namespaces").args(verb);
        command
    }

    /// A command on the host, in the caller's locale, which [`Folder::command`] replaces with C.
    fn command(&self, argv: &[&str]) -> Command {
        let mut command = self.folder.command(&self.host, argv);
        match std::env::var_os("LC_ALL") {
            Some(locale) => command.env("LC_ALL", locale),
            None => command.env_remove("LC_ALL"),
        };
        if self.sandbox == Sandbox::Enter {
            command.env_remove("TMPDIR");
        }
        command
    }
}
