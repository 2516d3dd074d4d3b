//! The machine that serves as the qdevice. It has only corosync-qnetd, and root's own ssh.

use crate::core::cluster::qdevice::{MachineIdentity, Qdevice};
use crate::core::report::advice::Advice;
use crate::core::report::exit::{CommandResult, Exit, Failure, failed};
use crate::core::report::message::Message;
use crate::core::report::names::HostName;
use crate::host::context::Context;
use crate::msg;
use crate::peer::root_login::RootLogin;
use crate::peer::{addresses, printable};
use crate::system::{System, shortened};

const DATABASE: &str = "/etc/corosync/qnetd/nssdb";

pub(super) struct Qnetd<'a> {
    system: &'a dyn System,
    host: HostName,
    login: RootLogin<'a>,
}

/// The qdevice on this machine, for a pair that has had none.
pub(super) fn locate(system: &dyn System, host: &HostName) -> CommandResult<Qdevice> {
    let found = addresses::resolve(system, host.as_str()).unwrap_or_default();
    // The lowest is the same each time, and IPv4 if there is one.
    let Some(address) = found.into_iter().min() else {
        let text = msg!(
            "The name {} does not resolve. Give the qdevice's address.",
            host
        );
        return Err(Failure::new(Exit::Unreachable, text));
    };
    Ok(Qdevice {
        host: host.clone(),
        address,
        pair_id: system.random_below(1 << 32) as u32,
    })
}

impl<'a> Qnetd<'a> {
    pub(super) fn log_in(context: Context<'a>, host: &HostName) -> Qnetd<'a> {
        let mut qnetd = Qnetd {
            system: context.system,
            host: host.clone(),
            login: RootLogin::find_route(context.system, host),
        };
        if context.console.is_interactive() && qnetd.run("true", &[]).is_err() {
            qnetd.login.log_in_at_terminal();
        }
        qnetd
    }

    pub(super) fn identity(&self) -> CommandResult<MachineIdentity> {
        let mut names = vec![self.host.clone()];
        names.extend(last_line(&self.run("uname -n", &[])?).parse::<HostName>());
        let uuid = match self.run("cat /sys/hypervisor/uuid", &[]) {
            Ok(shown) => Some(last_line(&shown).to_string()),
            Err(failure) if failure.exit == Exit::Unreachable => return Err(failure),
            Err(_) => None,
        };
        Ok(MachineIdentity { names, uuid })
    }

    pub(super) fn check_that_it_runs(&self) -> CommandResult<()> {
        let install = Advice::Do(msg!(
            "corosync-qnetd must be running there: {}",
            Message::command("apt install corosync-qnetd")
        ));
        let asked = self.run("corosync-qnetd-tool -s", &[]);
        asked
            .map(drop)
            .map_err(|failure| failure.with_advice(install))
    }

    /// The certificate of its authority, which Debian's package has made.
    pub(super) fn authority(&self) -> CommandResult<String> {
        self.run(&format!("cat {DATABASE}/qnetd-cacert.crt"), &[])
    }

    /// `cluster_name` is made of a number, so it is safe in a command.
    pub(super) fn sign(&self, cluster_name: &str, request: &[u8]) -> CommandResult<Vec<u8>> {
        let file = format!("{DATABASE}/cluster-{cluster_name}");
        self.run(&format!("tee {file}.crq"), request)?;
        self.run(
            &format!("corosync-qnetd-certutil -s -c {file}.crq -n {cluster_name}"),
            &[],
        )?;
        // The certificate is binary. This prints it as numbers on one line.
        let shown = self.run(&format!("od -An -v -tu1 -w65536 {file}.crt"), &[])?;
        let numbers = last_line(&shown).split_whitespace().map(str::parse::<u8>);
        let bytes: Result<Vec<u8>, _> = numbers.collect();
        bytes.map_err(|why| failed(msg!("{}: {}: {}", self.host, "od", why.to_string())))
    }

    fn run(&self, command: &str, input: &[u8]) -> CommandResult<String> {
        let call = self.login.call_with_input(command, input.to_vec());
        let output = self.system.run(&call).map_err(failed)?;
        let said = shortened(&printable(last_line(&output.stderr)), 200);
        match output.code() {
            Some(0) => Ok(output.stdout),
            Some(255) | None => {
                let why = msg!("root's own ssh does not work: {}", said);
                Err(Failure::new(
                    Exit::Unreachable,
                    msg!("{}: {}", self.host, why),
                ))
            }
            Some(_) => Err(failed(msg!("{}: {}: {}", self.host, command, said))),
        }
    }
}

/// Root's shell may print something first.
fn last_line(text: &str) -> &str {
    text.trim().lines().last().unwrap_or_default()
}
