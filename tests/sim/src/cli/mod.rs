//! The command line of `lab`.

pub mod boot;
pub mod build;
pub mod drbd_conf;
pub mod faults;
pub mod fleet_dir;
pub mod namespace;
pub mod presets;
pub mod read_only;
pub mod sandbox;
pub mod shell;
pub mod status;
pub mod tour;

use crate::cli::shell::{Login, Sandbox};
use clap::{Parser, Subcommand};
use sim::processes::Folder;
use sim::{Action, Lab};
use std::path::PathBuf;
use std::process::ExitCode;
use xen_drbd::core::report::names::{HostName, ResourceName};

/// An error message of one or more lines.
type Fault = String;

/// Simulated Xen hosts, on which the real xen-migrate runs.
#[derive(Debug, Parser)]
#[command(name = "lab", version, about = "Simulated hosts with Xen and DRBD, on which the real xen-migrate runs", after_help = EXAMPLES)]
struct Cli {
    /// The directory of the hosts [default: the last one]
    #[arg(long, global = true, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// The xen-drbd executable to use
    #[arg(long, global = true, value_name = "FILE")]
    tool: Option<PathBuf>,
    /// Let commands on a host change the real files of this machine
    #[arg(long, global = true)]
    no_sandbox: bool,
    /// This process was started in new namespaces, to enter the sandbox
    #[arg(long, hide = true)]
    in_namespaces: bool,
    /// The command is the boot service of a host
    #[arg(long, hide = true)]
    boot_service: bool,
    #[command(subcommand)]
    verb: Option<Verb>,
}

impl Cli {
    fn sandbox(&self) -> Sandbox {
        if self.no_sandbox {
            Sandbox::Off
        } else if self.in_namespaces {
            Sandbox::Enter
        } else if self.boot_service {
            Sandbox::IfPossible
        } else {
            Sandbox::Required
        }
    }

    /// Prepares to run programs on a host. The links to both executables are renewed, because they
    /// may have moved.
    fn login(&self, host: &str) -> Result<Login, Fault> {
        let folder = fleet_dir::folder(self.dir.as_deref(), self.tool.as_deref())?;
        let programs = build::programs(self.tool.as_deref())?;
        as_fault(folder.renew_links(&programs))?;
        Ok(Login {
            host: named(&folder, host)?,
            folder,
            programs,
            sandbox: self.sandbox(),
        })
    }
}

const EXAMPLES: &str = "\
Examples (in a clone, lab stands for: cargo run --example lab --):
  lab                              a demo on three hosts, about a minute
  lab shell dom0-alpha             a prompt there; try: xen-migrate status
  lab run dom0-beta xl list        one command there
  lab status                       everything from above, as no host sees it
  lab cut dom0-alpha dom0-beta 30  no packet passes for 30 simulated seconds
  lab power off dom0-beta          and power on boots it again
  lab disk fail dom0-alpha my-domu-1
                                   the disk below that resource breaks
  lab pass 60                      a minute passes
  lab plan --at my-domu-1:suspended kill-tools dom0-alpha
  lab new /tmp/pair --preset pair --drbd 9 --disks phy

The hosts are kept in XEN_DRBD_LAB (an absolute path), or in
~/.cache/xen-drbd-lab; in a clone, in cargo's target directory.";

#[derive(Debug, Subcommand)]
enum Verb {
    /// A demo on three simulated hosts
    Tour {
        /// Keep the hosts, and say where they are
        #[arg(long)]
        keep: bool,
    },
    /// Create hosts in a directory
    New(presets::New),
    /// A prompt on a host
    Shell {
        /// The host, as dom0-alpha or alpha
        host: String,
    },
    /// Run one command on a host, and exit with its exit code
    Run {
        /// The host
        host: String,
        /// The command and its arguments; one word with spaces is given to sh
        #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Show all hosts, domUs, DRBD roles, links and the clock
    Status,
    /// Cut the network between two hosts
    Cut {
        /// One host
        a: String,
        /// The other host
        b: String,
        /// For so many simulated seconds [default: until mend]
        seconds: Option<u64>,
        /// Cut only DRBD, or only ssh
        #[arg(long, value_name = "drbd|ssh", value_parser = ["drbd", "ssh"])]
        only: Option<String>,
    },
    /// Restore the network
    Mend {
        /// One host
        a: String,
        /// The other host
        b: String,
    },
    /// Switch a host off or on
    Power {
        /// off: pull the plug; on: boot
        #[arg(value_parser = ["off", "on"])]
        way: String,
        /// The host
        host: String,
        /// With on: do not run xen-drbd-auto start
        #[arg(long)]
        no_service: bool,
    },
    /// Replace a host with a new machine: its files and disks are lost
    Replace {
        /// The host
        host: String,
    },
    /// Give a host another name, also in drbd.conf and the resolver
    Rename {
        /// The host
        host: String,
        /// Its new name, as dom0-delta
        new: HostName,
    },
    /// Add a DRBD resource, connected and UpToDate
    Resource {
        /// Its name
        name: ResourceName,
        /// The hosts of its replicas
        #[arg(required = true, num_args = 2..)]
        hosts: Vec<String>,
    },
    /// Break the disk below a DRBD resource, or replace it
    Disk {
        /// fail: DRBD detaches it; replace: a blank one is put in
        #[arg(value_parser = ["fail", "replace"])]
        way: String,
        /// The host
        host: String,
        /// The DRBD resource
        resource: String,
    },
    /// Let time pass
    Pass {
        /// How many simulated seconds
        seconds: u64,
    },
    /// Plan a failure, or show what is planned
    #[command(after_help = faults::HELP)]
    Plan(faults::Plan),
}

pub fn run() -> ExitCode {
    let cli = Cli::parse();
    match perform(&cli) {
        Ok(code) => code,
        Err(fault) => {
            eprintln!("lab: {fault}");
            ExitCode::FAILURE
        }
    }
}

fn perform(cli: &Cli) -> Result<ExitCode, Fault> {
    let given = cli.dir.as_deref();
    let tool = cli.tool.as_deref();
    let folder = || fleet_dir::folder(given, tool);
    let changed =
        |folder: &Folder, action: Action| as_fault(folder.with(|lab| lab.perform(&action, None)));
    match cli.verb.as_ref().unwrap_or(&Verb::Tour { keep: false }) {
        Verb::Tour { keep } => return tour::run(given, tool, *keep),
        Verb::New(new) => {
            let folder = presets::make(new, tool)?;
            fleet_dir::remember(folder.dir());
            let lab = build::own_command();
            println!(
                "The hosts are in {}. Try:\n  {lab} status\n  {lab} shell {}",
                folder.dir().display(),
                as_fault(folder.hosts())?[0]
            );
        }
        Verb::Shell { host } => return Err(cli.login(host)?.shell()),
        Verb::Run { host, command } => return Err(cli.login(host)?.run(command)),
        Verb::Status => print!("{}", status::fleet(&folder()?)?),
        Verb::Cut {
            a,
            b,
            seconds,
            only,
        } => {
            let folder = folder()?;
            let (a, b, time) = (
                named(&folder, a)?,
                named(&folder, b)?,
                seconds.map(|s| s * 1000),
            );
            changed(
                &folder,
                match only.as_deref() {
                    Some("drbd") => Action::CutDrbd(a, b, time),
                    Some(_) => Action::CutSsh(a, b, time),
                    None => Action::Cut(a, b, time),
                },
            )?;
        }
        Verb::Mend { a, b } => {
            let folder = folder()?;
            changed(
                &folder,
                Action::Mend(named(&folder, a)?, named(&folder, b)?),
            )?;
        }
        Verb::Power {
            way,
            host,
            no_service,
        } => {
            let folder = folder()?;
            let host = named(&folder, host)?;
            if way == "off" {
                println!("{}", as_fault(folder.power_off(&host))?);
            } else if *no_service {
                println!("{}", as_fault(folder.power_on(&host))?);
            } else {
                let action = Action::Boot(host.clone());
                if boot::booted_during(&folder, |lab| lab.perform(&action, None))?.is_empty() {
                    println!("{host} is on already");
                } else {
                    boot::run_service(&folder, &host, tool, cli.sandbox())?;
                }
            }
        }
        Verb::Replace { host } => {
            let folder = folder()?;
            let host = named(&folder, host)?;
            changed(&folder, Action::Replace(host.clone()))?;
            println!("{host} is a new machine: blank disks, no keys, no table, no domU configs");
        }
        Verb::Rename { host, new } => {
            let folder = folder()?;
            let host = named(&folder, host)?;
            if as_fault(folder.has_programs(&host))? {
                return Err(format!("a program still runs on {host}"));
            }
            as_fault(folder.with(|lab| drbd_conf::rename(lab, &host, new)))??;
            println!("{host} is now {new}; the tables and keys still have its old name");
        }
        Verb::Resource { name, hosts } => {
            let added = folder()?.with(|lab| drbd_conf::add_resource(lab, name, hosts));
            println!("{name} is /dev/drbd{}", as_fault(added)??);
        }
        Verb::Disk {
            way,
            host,
            resource,
        } => {
            let folder = folder()?;
            let action = as_fault(folder.with(|lab| faults::disk(lab, way, host, resource)))??;
            changed(&folder, action)?;
        }
        Verb::Pass { seconds } => {
            let folder = folder()?;
            let booted = boot::booted_during(&folder, |lab| lab.pass(seconds * 1000))?;
            as_fault(folder.run_handlers())?;
            for host in booted {
                boot::run_service(&folder, &host, tool, cli.sandbox())?;
            }
        }
        Verb::Plan(plan) => faults::run(&folder()?, plan)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn as_fault<T>(result: std::io::Result<T>) -> Result<T, Fault> {
    result.map_err(|why| why.to_string())
}

/// The host that is meant by a name, an address, or the end of a name (`alpha`).
fn named(folder: &Folder, word: &str) -> Result<String, Fault> {
    as_fault(folder.with(|lab| host_of(lab, word)))?
}

fn host_of(lab: &Lab, word: &str) -> Result<String, Fault> {
    let hosts: Vec<String> = lab.with(|f| f.hosts.keys().cloned().collect());
    let end = format!("-{word}");
    lab.with(|f| f.resolve(word))
        .or_else(|| hosts.iter().find(|h| h.ends_with(&end)).cloned())
        .ok_or_else(|| {
            format!(
                "there is no Dom0 {word} in this fleet; there are {}",
                hosts.join(", ")
            )
        })
}
