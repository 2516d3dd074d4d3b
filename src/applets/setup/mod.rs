//! `xen-migrate setup HOST`: creates the migration key, shows or installs the line for the peer's
//! authorized_keys, and tests the connection. An existing key is never replaced.

use crate::applets::{ping, rename};
use crate::cli::xen_migrate::{Setup, program as plain_path};
use crate::core::advice::Advice;
use crate::core::exit::{CommandResult, Exit, Failure, failed};
use crate::core::message::Message;
use crate::core::names::HostName;
use crate::core::rename::HostRename;
use crate::host::act::add_lines::add_lines;
use crate::host::context::Context;
use crate::host::store::status_file;
use crate::msg;
use crate::peer::{PeerError, PeerFault, RemoteHost, ssh};
use crate::system::{Call, Input, To};
use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

/// Where symlinks.sh puts the executable.
const PROGRAM: &str = "/usr/local/bin/xen-migrate";

/// The program in the forced command on the peer: `--program`, or the path on this host, because
/// both are usually installed alike.
fn program(args: &Setup) -> String {
    args.program.clone().unwrap_or_else(program_here)
}

fn program_here() -> String {
    let here = || {
        let executable = std::env::current_exe().ok()?;
        let folder = executable.parent().filter(|path| path.ends_with("bin"))?;
        let link = folder.join("xen-migrate");
        plain_path(link.to_str().filter(|_| link.exists())?).ok()
    };
    here().unwrap_or_else(|| PROGRAM.to_string())
}

/// This command, for a person to repeat it.
fn again(args: &Setup) -> String {
    let mut command = format!("xen-migrate setup {}", args.host);
    for (option, value) in [("from", &args.from), ("program", &args.program)] {
        if let Some(value) = value {
            command += &format!(" --{option} {value}");
        }
    }
    command
}

/// Exit code of the script of [`install`]: the line exists. Neither a shell nor ssh uses this
/// number.
const ALREADY_THERE: i32 = 42;

/// Exit code of the script of [`install`]: the key exists with other options, in a line that the
/// script has printed.
const OTHER_OPTIONS: i32 = 43;

pub(crate) fn run(context: Context<'_>, args: &Setup) -> CommandResult {
    if let Some(old) = &args.renamed_from {
        return rename::run(
            context,
            HostRename {
                old,
                new: &args.host,
            },
        );
    }
    let (system, peer) = (context.system, &args.host);
    let us = ping::this_host(system, peer)?;
    status_file::begin(system).map_err(|why| failed(why.to_string()))?;
    let public = key(context, &us, &args.key_type)?;
    let answer = RemoteHost::new(system, &us, peer).ping();
    // With --from or --program the line must be checked, although the key works.
    let is_new_line = args.install && (args.from.is_some() || args.program.is_some());
    match answer {
        Ok(_) if !is_new_line => {
            let text = msg!("Key already installed on {}.", peer);
            context.console.tell(To::Out, &text);
        }
        Err(error) if error.fault == PeerFault::Unreachable(ssh::Trouble::NoSuchHost) => {
            return Err(ping::with_meant_host(system, peer, error));
        }
        answer => {
            let from = match &args.from {
                Some(address) => address.clone(),
                None => our_address(context, peer)?,
            };
            let program = program(args);
            let command = format!("{program} migrate2 --peer {us}");
            let line = format!("from=\"{from}\",restrict,command=\"{command}\" {public}");
            match answer {
                Err(error) if !args.install => {
                    show_line(context, args, &line, &us, &program);
                    return Err(not_accepted(peer, &error));
                }
                _ => install(context, args, &line, &public)?,
            }
        }
    }
    ping::run(context, peer)?;
    Ok(install_here(context, args, &us))
}

fn not_accepted(peer: &HostName, error: &PeerError) -> Failure {
    // Without the advice of an unreachable host, which is this command.
    let said = match error.fault {
        PeerFault::Unreachable(_) => error.said.clone(),
        _ => error.to_string(),
    };
    let text = msg!(
        "{} does not accept the key yet.\n  {}\n  When the line is there: xen-migrate ping {}",
        peer,
        said,
        peer
    );
    Failure::new(Exit::Unreachable, text)
}

/// Shows how to install the key on the peer.
fn show_line(context: Context<'_>, args: &Setup, line: &str, us: &HostName, program: &str) {
    let (console, peer) = (context.console, &args.host);
    let add = msg!("Add this line to /root/.ssh/authorized_keys on {}:\n", peer);
    console.tell(To::Out, &add);
    console.say(To::Machine, line);
    let others = msg!(
        "\nOr let xen-migrate add it, with root's own ssh:\n  {} --install\n\
         {} needs {}, and its own key here:\n  on {}: xen-migrate setup {}\n",
        again(args),
        peer,
        program,
        peer,
        us
    );
    console.tell(To::Out, &others);
}

/// With `--install`, also creates the peer's key and installs it here. This needs a login as root
/// on the peer without a password.
fn install_here(context: Context<'_>, args: &Setup, us: &HostName) -> Exit {
    if !args.install {
        return Exit::Done;
    }
    let (text, advice) = match install_key_of_peer(context, args, us) {
        Some(true) => return Exit::Done,
        // On the peer, this command shows the line that is missing here.
        Some(false) => (
            msg!("{} cannot log in here yet.", args.host),
            Advice::Fix(format!("xen-migrate setup {us}")).on(&args.host),
        ),
        None => (
            msg!("Whether {} can log in here is not known.", args.host),
            Advice::See(format!("xen-migrate ping {us}")).on(&args.host),
        ),
    };
    context.console.advise(To::Err, &text, &[advice], 2);
    Exit::Done
}

/// Runs a command on the peer with root's own ssh keys, not with the migration key.
fn root_ssh(peer: &HostName, option: &str, command: &str) -> Call {
    let mut words = vec!["-n", "-T", "-x", "-a", "-l", "root"];
    words.extend(["-o", option, "--", peer.as_str(), command]);
    Call::new("ssh", words)
}

/// Whether the peer can log in here afterwards; `None` if that is not known.
fn install_key_of_peer(context: Context<'_>, args: &Setup, us: &HostName) -> Option<bool> {
    let (system, peer) = (context.system, &args.host);
    let ask = |command: &str| {
        let call = root_ssh(peer, "BatchMode=yes", command);
        system.run(&call.within(Duration::from_secs(60))).ok()
    };
    let ping = format!("{} ping {us}", program(args));
    if ask(&ping)?.ok() {
        return Some(true);
    }
    // Without this host's key in its known_hosts, ssh on the peer would ask a question.
    let host_key = system.read(Path::new("/etc/ssh/ssh_host_ed25519_key.pub"));
    let host_key = String::from_utf8(host_key.unwrap_or_default()).ok()?;
    if let Some((kind, key)) = plain_key(&host_key) {
        let line = format!("{us} {kind} {key}");
        ask(&format!(
            "ssh-keygen -F {us} >&2 || echo '{line}' >>\"$HOME/.ssh/known_hosts\""
        ));
    }
    let said = ask(&format!("{} setup {us}", program(args)))?.stdout;
    let line = said.lines().find_map(|line| line_for_here(line, peer))?;
    add_lines(system, "/root/.ssh/authorized_keys", "", &[line]).ok()?;
    let is_installed = ask(&ping)?.ok();
    if is_installed {
        let text = msg!("Key of {} installed here.", peer);
        context.console.tell(To::Out, &text);
    }
    Some(is_installed)
}

/// Type and key, if they have no characters that are special to a shell or to sshd.
fn plain_key(public: &str) -> Option<(&str, &str)> {
    let mut words = public.split_whitespace();
    let (kind, key) = (words.next()?, words.next()?);
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "+/=-".contains(c);
    let mut letters = kind.chars().chain(key.chars());
    letters.all(is_plain).then_some((kind, key))
}

/// Rebuilds the line that `setup` prints on the peer from its address, name and key, so that the
/// peer cannot choose what its key may run here.
fn line_for_here(line: &str, peer: &HostName) -> Option<String> {
    let (from, rest) = line.strip_prefix("from=\"")?.split_once('"')?;
    let from: IpAddr = from.parse().ok()?;
    let (command, public) = rest.rsplit_once("\" ")?;
    let name: HostName = command.rsplit_once(" --peer ")?.1.parse().ok()?;
    let (kind, key) = plain_key(public)?;
    let program = program_here();
    name.same_host(peer).then(|| {
        format!(
            "from=\"{from}\",restrict,command=\"{program} migrate2 --peer {name}\" {kind} {key} xen-migrate@{name}"
        )
    })
}

/// The public half of the migration key, which is created if it is missing.
fn key(context: Context<'_>, us: &HostName, kind: &str) -> Result<String, Failure> {
    let system = context.system;
    let path = ssh::key(us);
    let public_path = format!("{path}.pub");
    if !ssh::has_key(system, us) {
        rename::warn_of_old_key(context, us);
        create_key(context, us, kind, &public_path)?;
    }
    let renew = Advice::Fix(format!("ssh-keygen -y -f {path} > {public_path}"));
    let wrong = |text| failed(text).advise(renew.clone());
    let bytes = system.read(Path::new(&public_path));
    let bytes = bytes.map_err(|why| wrong(msg!("{}: {}", public_path, why)))?;
    let text = String::from_utf8_lossy(&bytes).trim().to_string();
    let words: Vec<&str> = text.split(' ').collect();
    let is_plain = text.chars().all(|c| c == ' ' || c.is_ascii_graphic());
    let is_kind = text.starts_with("ssh-") || text.starts_with("ecdsa-");
    if words.len() < 2 || !is_plain || !is_kind {
        return Err(wrong(msg!("{} is not one public key", public_path)));
    }
    if ssh::has_passphrase(system, us) {
        return Err(failed(msg!(
            "{} has a passphrase, which nobody could type\n  Remove it: ssh-keygen -p -f {}",
            path,
            path
        )));
    }
    // If ssh-keygen cannot read the private half, the two are not compared: ssh will report the
    // reason.
    let file = system.real_path(&path);
    let derived = system.run(&Call::new("ssh-keygen", ["-y", "-P", "", "-f", &file]));
    let derived = derived.ok().filter(|output| output.ok());
    let derived = derived.map_or(String::new(), |output| output.stdout);
    let mut derived = derived.split_whitespace();
    if let (Some(kind), Some(blob)) = (derived.next(), derived.next())
        && (kind, blob) != (words[0], words[1])
    {
        let text = msg!(
            "{} is the public half of another key than {}",
            public_path,
            path
        );
        return Err(wrong(text));
    }
    Ok(text)
}

fn create_key(
    context: Context<'_>,
    us: &HostName,
    kind: &str,
    public_path: &str,
) -> Result<(), Failure> {
    let system = context.system;
    let path = ssh::key(us);
    if system.read(Path::new(public_path)).is_ok() {
        let text = msg!("{} has no private half ({})", public_path, path);
        let move_away = format!("mv {public_path} {public_path}.old");
        return Err(failed(text)
            .advise(Advice::If(msg!("that is lost"), move_away))
            .advise(Advice::Do(msg!("Then try again."))));
    }
    let file = system.real_path(&path);
    let comment = format!("xen-migrate@{us}");
    let mut words = vec!["-q", "-t", kind, "-N", "", "-C", &comment, "-f", &file];
    if kind == "rsa" {
        words.extend(["-b", "3072"]);
    }
    let call = Call::new("ssh-keygen", words).within(Duration::from_secs(120));
    let output = system.run(&call).map_err(|e| failed(e.to_string()))?;
    if !output.ok() {
        let said = [output.stdout.trim(), output.stderr.trim()].join(" ");
        return Err(failed(msg!(
            "ssh-keygen: {}\n  Check that the directory /root/.ssh exists (mode 0700).",
            said.trim()
        )));
    }
    let text = msg!("Created key {}.", path);
    context.console.tell(To::Out, &text);
    Ok(())
}

/// The address from which the peer sees this host connect: that in the ssh config, or the source
/// address of the route to the peer.
fn our_address(context: Context<'_>, peer: &HostName) -> Result<String, Failure> {
    let system = context.system;
    let unknown = |why: String| {
        failed(msg!(
            "unknown from which address this host connects to {}: {}\n  Name it: xen-migrate setup {} --from ADDRESS",
            peer,
            why,
            peer
        ))
    };
    let run = |program: &str, words: &[&str]| {
        let output = system.run(&Call::new(program, words.iter().copied()));
        output.map_err(|error| unknown(error.to_string()))
    };
    let ssh_config = ssh::route(system, peer).unwrap_or_default();
    if ssh_config.relayed {
        let why = format!("{} has us go through another host", ssh::CONFIG);
        return Err(unknown(why));
    }
    let bind = ssh_config.bind.and_then(|bind| bind.parse::<IpAddr>().ok());
    if let Some(address) = bind {
        return Ok(address.to_string());
    }
    let name = ssh_config.host.unwrap_or_else(|| peer.to_string());
    let address = match name.parse::<IpAddr>() {
        Ok(address) => address,
        Err(_) => {
            let found = run("getent", &["ahosts", &name])?;
            let first = found.stdout.split_whitespace().next();
            let Some(first) = first.filter(|_| found.ok()) else {
                let failure = Failure::new(Exit::Unreachable, msg!("{} has no address", name));
                return Err(failure.advise(ssh::no_such_host(peer)));
            };
            let address = first.parse();
            address.map_err(|_| unknown(format!("getent says {first:?}")))?
        }
    };
    let route = run("ip", &["-o", "route", "get", &address.to_string()])?;
    let mut words = route.stdout.split_whitespace().skip_while(|w| *w != "src");
    match words.nth(1).and_then(|w| w.parse::<IpAddr>().ok()) {
        Some(source) if source.is_loopback() && !address.is_loopback() => {
            Err(unknown("the route is the loopback".to_string()))
        }
        Some(source) => Ok(source.to_string()),
        None => {
            let said = route.stderr.trim();
            Err(unknown(format!("ip route get {address}: {said}")))
        }
    }
}

/// Adds the line on the peer with root's own ssh, unless it exists. Other lines are not changed.
///
/// ssh inherits our standard streams and our process group, so that it can ask for a password, a
/// passphrase, or about a host key: in a group of its own it would be stopped by SIGTTOU
/// (termios(3)). So only its exit code tells the result.
fn install(context: Context<'_>, args: &Setup, line: &str, public: &str) -> Result<(), Failure> {
    let system = context.system;
    let peer = &args.host;
    let again = again(args);
    if line.contains('\'') {
        return Err(failed(msg!(
            "the key's comment has a quote in it\n  Add the line by hand: {}",
            again
        )));
    }
    // sshd uses the first line with a key, so a second one with other options would have no effect.
    let key: Vec<&str> = public.split(' ').take(2).collect();
    let key = key.join(" ");
    let script = format!(
        "umask 077; line='{line}'; mkdir -p \"$HOME/.ssh\" && cd \"$HOME/.ssh\" && touch authorized_keys || exit 1; \
         if grep -qxF -e \"$line\" authorized_keys; then exit {ALREADY_THERE}; fi; \
         if grep -v '^[[:space:]]*#' authorized_keys | grep -F -e '{key}' >&2; then exit {OTHER_OPTIONS}; fi; \
         {{ [ ! -s authorized_keys ] || [ -z \"$(tail -c1 authorized_keys)\" ] || echo; printf '%s\\n' \"$line\"; }} >> authorized_keys"
    );
    let call = root_ssh(peer, "ConnectTimeout=10", &script);
    let mut call = call.within(Duration::from_secs(300));
    call.stdin = Input::Inherited;
    let output = system
        .run(&call)
        .map_err(|e| Failure::new(Exit::Unreachable, e.to_string()))?;
    match output.code() {
        Some(0) => context.console.tell(To::Out, &msg!("Key installed on {}.", peer)),
        Some(ALREADY_THERE) => {
            context.console.tell(To::Out, &msg!("Key already installed on {}.", peer));
        }
        Some(OTHER_OPTIONS) => context.console.tell(
            To::Err,
            &msg!("Warning: {} has this key already, with other options (the line above). No changes made.\n  \
                 If the test below fails, change that line to: {}", peer, Message::command(line)),
        ),
        code => {
            let (exit, what) = match code {
                Some(255) | None => (Exit::Unreachable, format!("root's own ssh to {peer} did not work")),
                Some(_) => (Exit::Failed, format!("on {peer} the line could not be written to /root/.ssh/authorized_keys")),
            };
            let text =
                format!("{what} ({}, see above)\n  Add the line by hand: {again}", output.ended);
            return Err(Failure::new(exit, text));
        }
    }
    Ok(())
}
