//! `ssh` between simulated hosts.
//!
//! A key with a `command=` in the other host's `/root/.ssh/authorized_keys` runs that command.
//! Root's ordinary key runs any command, on hosts where root may log in.

use crate::model::{Fleet, Millis, Quirk, SshOutcome, Stdin};
use crate::programs::{Ctx, Printed, sh_split};
use crate::system::SimSystem;
use xen_drbd::host::context::Environment;

/// How long TCP resends to a silent peer before it gives up (`tcp_retries2`).
pub const TCP_TIMEOUT: Millis = 924_000;

/// The command line.
#[derive(Debug, Default)]
struct Arguments {
    key: Option<String>,
    options: Vec<(String, String)>,
    host: String,
    command: String,
}

/// The ciphers that the client knows. In FIPS mode it lacks ChaCha20.
fn ciphers(ctx: &Ctx<'_>) -> Vec<&'static str> {
    let mut known = vec![
        "aes128-ctr",
        "aes192-ctr",
        "aes256-ctr",
        "aes128-gcm@openssh.com",
        "aes256-gcm@openssh.com",
    ];
    let fips = ctx.lab.file(ctx.host, "/proc/sys/crypto/fips_enabled");
    if !fips.is_some_and(|flag| flag.starts_with('1')) {
        known.push("chacha20-poly1305@openssh.com");
    }
    known
}

pub fn run(ctx: &Ctx<'_>, args: &[&str]) -> Printed {
    if args.first() == Some(&"-G")
        && let Some(printed) = super::host_keys::setting(ctx)
    {
        return printed;
    }
    if let [.., "-b", _, "-p", port, "--", address, _] = args
        && ctx.lab.with(|f| is_drbd_cut(f, ctx.host, address))
    {
        let text = format!("ssh: connect to host {address} port {port}: Connection timed out\n");
        return Printed::fail(255, text);
    }
    let connection = match connect(ctx, args) {
        Ok(connection) => connection,
        Err(printed) => return printed,
    };
    let printed = install_key(ctx, &connection).unwrap_or_else(|| run_commands(ctx, &connection));
    finish_answer(ctx, &connection, printed)
}

/// Runs the command, or those that `&&` joins, up to the first that fails.
fn run_commands(ctx: &Ctx<'_>, connection: &Connection) -> Printed {
    let mut printed = Printed::default();
    for argv in connection.argv.split(|word| word == "&&") {
        let earlier_output = printed.out;
        printed = as_process(
            ctx,
            &connection.there,
            argv,
            Some(connection.environment.clone()),
        );
        printed.out.insert_str(0, &earlier_output);
        if printed.code != 0 {
            break;
        }
    }
    printed
}

/// A cut of DRBD's link drops all that is sent to its ports.
fn is_drbd_cut(fleet: &Fleet, host: &str, address: &str) -> bool {
    let mut hosts = fleet.hosts.values();
    hosts.any(|it| it.drbd_address() == address && !fleet.drbd_path(host, &it.name))
}

/// There is no shell here, so this does what the script of `xen-migrate setup --install` does for
/// a new key. `None` for any other command.
fn install_key(ctx: &Ctx<'_>, connection: &Connection) -> Option<Printed> {
    let [umask, _, assignment, ..] = &connection.argv[..] else {
        return None;
    };
    let line = assignment.strip_prefix("line=")?.strip_suffix(';')?;
    (umask == "umask").then(|| {
        let (there, path) = (&connection.there, "/root/.ssh/authorized_keys");
        let before = ctx.lab.file(there, path).unwrap_or_default();
        ctx.lab.put(there, path, &format!("{before}{line}\n"));
        Printed::default()
    })
}

/// An authenticated connection.
pub(crate) struct Connection {
    pub there: String,
    /// The command that runs on the other host.
    pub argv: Vec<String>,
    /// The environment variables that sshd sets.
    pub environment: Environment,
    warning: String,
    silence_limit: Millis,
    quiet: bool,
    boots: u32,
    outcome: SshOutcome,
}

/// Connects and authenticates. The command is not started yet.
pub(crate) fn connect(ctx: &Ctx<'_>, args: &[&str]) -> Result<Connection, Printed> {
    let arguments = parse(args).map_err(|text| Printed::fail(255, text))?;
    if let Some(list) = arguments.option("Ciphers")
        && !list.split(',').all(|name| ciphers(ctx).contains(&name))
    {
        let text = format!("command-line line 0: Bad SSH2 cipher spec '{list}'.\n");
        return Err(Printed::fail(255, text));
    }
    let name = arguments.host.rsplit('@').next();
    let name = name.unwrap_or(&arguments.host);
    let (there, outcome) = reach(ctx, &arguments, name)?;
    super::host_keys::check(ctx, &there, name)?;
    ctx.lab.pass(200);
    let silence_limit = arguments.silence_limit();
    if let Some(id) = ctx.stream {
        ctx.lab
            .with(|f| f.migrations[id].silence_limit = Some(silence_limit));
    }
    let mut warning = String::new();
    let key = arguments.key.as_deref().and_then(|path| {
        let public = format!("{path}.pub");
        let text = ctx.lab.with(|f| f.host(ctx.host).files.text(&public));
        if text.is_none() {
            warning = format!(
                "Warning: Identity file {path} not accessible: No such file or directory.\n"
            );
        }
        text
    });
    let Some((argv, environment)) = authorize(ctx, &arguments, &there, key.as_deref()) else {
        return Err(Printed::fail(
            255,
            format!("{warning}root@{name}: Permission denied (publickey).\n"),
        ));
    };
    if argv.is_empty() {
        return Err(Printed::fail(
            255,
            "Pseudo-terminal will not be allocated because stdin is not a terminal.\n",
        ));
    }
    if let Some(id) = ctx.stream {
        let is_migrate2 = |word: &String| word.rsplit('/').next() == Some("migrate2");
        let relayed = argv.iter().any(is_migrate2);
        ctx.lab.with(|f| f.migrations[id].relayed = relayed);
    }
    let boots = ctx.lab.with(|f| f.host(&there).boots);
    let quiet = arguments.option("LogLevel");
    Ok(Connection {
        there,
        argv,
        environment,
        warning,
        silence_limit,
        quiet: quiet.is_some_and(|l| matches!(l, "ERROR" | "QUIET" | "FATAL")),
        boots,
        outcome,
    })
}

/// Finds the host and connects to its sshd.
fn reach(
    ctx: &Ctx<'_>,
    arguments: &Arguments,
    name: &str,
) -> Result<(String, SshOutcome), Printed> {
    let fail = |text: String| Err(Printed::fail(255, text));
    if name.starts_with('-') {
        return fail("hostname contains invalid characters\n".to_string());
    }
    let Some(there) = ctx.lab.with(|f| f.resolve(name)) else {
        return fail(format!(
            "ssh: Could not resolve hostname {name}: Name or service not known\n"
        ));
    };
    if !ctx.lab.with(|f| f.ssh_path(ctx.host, &there)) {
        let limit = arguments.seconds("ConnectTimeout").unwrap_or(17_000);
        ctx.lab.pass(limit.min(3000));
        return fail(format!(
            "ssh: connect to host {name} port 22: No route to host\n"
        ));
    }
    if !ctx.lab.with(|f| f.host(&there).sshd) {
        return fail(format!(
            "ssh: connect to host {name} port 22: Connection refused\n"
        ));
    }
    let outcome = ctx.lab.with(Fleet::new_ssh_connection);
    if outcome == SshOutcome::Refused || (outcome == SshOutcome::OutputLost && ctx.stream.is_some())
    {
        let address = ctx.lab.with(|f| f.host(&there).address.clone());
        return fail(format!("Connection closed by {address} port 22\n"));
    }
    Ok((there, outcome))
}

/// The command that runs on the other host, and its environment. `None` if the login is refused.
fn authorize(
    ctx: &Ctx<'_>,
    arguments: &Arguments,
    there: &str,
    key: Option<&str>,
) -> Option<(Vec<String>, Environment)> {
    let address = |host: &str| ctx.lab.with(|f| f.host(host).address.clone());
    let client = address(ctx.host);
    match key.and_then(|key| forced_command(ctx, there, key, &client)) {
        Some(Forced::Command(argv)) => {
            let request = Some(arguments.command.clone()).filter(|request| !request.is_empty());
            let environment = Environment {
                ssh_original_command: request,
                ssh_connection: Some(format!("{client} 40022 {} 22", address(there))),
                ..Environment::default()
            };
            return Some((argv, environment));
        }
        Some(Forced::Nothing) => {}
        None => {
            // Root's ordinary key, if root may log in.
            let only_this_key =
                arguments.option("IdentitiesOnly") == Some("yes") && arguments.key.is_some();
            if only_this_key || !ctx.lab.with(|f| f.host(there).root_ssh) {
                return None;
            }
        }
    }
    Some((sh_split(&arguments.command), Environment::default()))
}

impl Connection {
    /// Whether the connection still exists.
    pub(crate) fn is_open(&self, fleet: &Fleet, host: &str) -> bool {
        fleet.ssh_path(host, &self.there) && fleet.host(&self.there).boots == self.boots
    }
}

fn in_its_release(fleet: &Fleet, host: &str, answer: String) -> String {
    for quirk in &fleet.quirks {
        if let Quirk::Release(it, version) = quirk
            && it == host
        {
            return answer.replace(env!("CARGO_PKG_VERSION"), version);
        }
    }
    answer
}

/// The command has ended: returns what arrives of its output.
pub(crate) fn finish_answer(
    ctx: &Ctx<'_>,
    connection: &Connection,
    mut printed: Printed,
) -> Printed {
    if connection.outcome == SshOutcome::OutputLost {
        return Printed::fail(255, "");
    }
    printed.out = ctx
        .lab
        .with(|f| in_its_release(f, &connection.there, printed.out));
    let is_open = || ctx.lab.with(|f| connection.is_open(f, ctx.host));
    let mut own = String::new();
    if !is_open() {
        // The output is lost. Without keep-alives, ssh waits for TCP's limit.
        let until = ctx.lab.clock() + connection.silence_limit;
        let settled = ctx
            .stream
            .is_some_and(|id| ctx.lab.with(|f| f.migrations[id].verdict.is_some()));
        while !settled
            && ctx.lab.clock() < until
            && !ctx.watch.is_some_and(|w| w.is_stopped())
            && !is_open()
        {
            ctx.lab.pass(1000);
            if let Some(watch) = ctx.watch {
                watch.tick();
            }
        }
        if settled || !is_open() {
            printed.code = 255;
            printed.signal = None;
            if !connection.quiet {
                own = format!("Timeout, server {} not responding.\n", connection.there);
            }
        }
    }
    if printed.signal.take().is_some() {
        printed.code = 255;
    }
    // The watcher has read the command's output already, but not ssh's own messages.
    if let Some(watch) = ctx.watch.filter(|_| ctx.stream.is_none()) {
        connection
            .warning
            .lines()
            .chain(own.lines())
            .for_each(|line| watch.line(line));
    }
    printed.err = connection.warning.clone() + &printed.err + &own;
    printed
}

/// Runs a command on a host in a new process.
pub fn as_process(
    ctx: &Ctx<'_>,
    there: &str,
    argv: &[String],
    environment: Option<Environment>,
) -> Printed {
    let client = (ctx.host != there).then(|| ctx.host.to_string());
    let stdin = ctx.stream.map_or(Stdin::Closed, Stdin::Migration);
    let pid = ctx
        .lab
        .with(|f| f.start_process(there, &argv.join(" "), stdin, client));
    let upstream = if ctx.stream.is_some() {
        ctx.watch
    } else {
        None
    };
    let reader = if ctx.stream.is_none() {
        ctx.watch
    } else {
        None
    };
    let system = SimSystem::new(ctx.lab, there, pid)
        .on_stream(ctx.stream, upstream)
        .with_input(ctx.input)
        .with_reader(reader);
    let ended = ctx.lab.catch_kill(pid, || {
        ctx.lab
            .exec(&system, argv, &environment.unwrap_or_default())
    });
    let (out, err) = system.take_output();
    let hung = ctx
        .lab
        .with(|f| f.host(there).process(pid).is_some_and(|p| p.hung));
    if !hung {
        ctx.lab.with(|f| f.end_process(there, pid));
    }
    match ended {
        Some(printed) => Printed {
            code: printed.code,
            signal: printed.signal,
            out,
            err,
        },
        None => Printed {
            code: 137,
            signal: Some(9),
            out,
            err,
        },
    }
}

impl Arguments {
    fn option(&self, name: &str) -> Option<&str> {
        // As in ssh, the first value counts.
        self.options
            .iter()
            .find(|(n, _)| n.eq_ignore_ascii_case(name))
            .map(|(_, v)| v.as_str())
    }

    fn seconds(&self, name: &str) -> Option<Millis> {
        self.option(name)?.parse::<Millis>().ok().map(|s| s * 1000)
    }

    /// How long ssh waits for a silent server.
    fn silence_limit(&self) -> Millis {
        let interval = self.seconds("ServerAliveInterval").filter(|i| *i > 0);
        let count = self
            .option("ServerAliveCountMax")
            .and_then(|c| c.parse::<Millis>().ok())
            .unwrap_or(3);
        interval.map_or(TCP_TIMEOUT, |i| i * count)
    }
}

/// What a line of authorized_keys allows a key to run.
enum Forced {
    Command(Vec<String>),
    Nothing,
}

fn forced_command(ctx: &Ctx<'_>, there: &str, public: &str, client: &str) -> Option<Forced> {
    let blob = public.split_whitespace().nth(1)?;
    let text = ctx
        .lab
        .with(|f| f.host(there).files.text("/root/.ssh/authorized_keys"))?;
    for line in text.lines().map(str::trim).filter(|l| !l.starts_with('#')) {
        let (options, rest) = split_options(line);
        if rest.split_whitespace().nth(1) != Some(blob) {
            continue;
        }
        let value = |name: &str| {
            options
                .iter()
                .find_map(|o| o.strip_prefix(&format!("{name}=\"")))
                .map(|v| v.trim_end_matches('"').replace("\\\"", "\""))
        };
        if value("from").is_some_and(|from| !from.split(',').any(|p| p == client || p == "*")) {
            return None;
        }
        return Some(value("command").map_or(Forced::Nothing, |c| Forced::Command(sh_split(&c))));
    }
    None
}

/// Splits a line of authorized_keys into the options and the rest.
fn split_options(line: &str) -> (Vec<String>, &str) {
    if line.starts_with("ssh-") || line.starts_with("ecdsa-") {
        return (Vec::new(), line);
    }
    let mut options = vec![String::new()];
    let (mut quoted, mut escaped) = (false, false);
    for (at, c) in line.char_indices() {
        match c {
            '"' if !escaped => quoted = !quoted,
            ',' if !quoted => {
                options.push(String::new());
                continue;
            }
            c if c.is_whitespace() && !quoted => return (options, line[at..].trim_start()),
            _ => {}
        }
        escaped = c == '\\' && !escaped;
        options.last_mut().expect("never empty").push(c);
    }
    (options, "")
}

fn parse(args: &[&str]) -> Result<Arguments, String> {
    let mut arguments = Arguments::default();
    let mut args = args.iter().copied().peekable();
    let mut closed = false;
    while let Some(arg) = args.peek().copied() {
        if closed || !arg.starts_with('-') || arg == "-" {
            if !arguments.host.is_empty() {
                break;
            }
            arguments.host = arg.to_string();
            args.next();
            continue;
        }
        args.next();
        if arg == "--" {
            closed = true;
            continue;
        }
        let mut letters = arg.chars().skip(1);
        while let Some(letter) = letters.next() {
            if "BbcDEeFIiJLlmOoPpQRSWw".contains(letter) {
                let rest: String = letters.collect();
                let value = if rest.is_empty() {
                    args.next().unwrap_or("").to_string()
                } else {
                    rest
                };
                match letter {
                    'i' => arguments.key = arguments.key.or(Some(value)),
                    'o' => {
                        let (name, value) = value.split_once(['=', ' ']).unwrap_or((&value, ""));
                        arguments
                            .options
                            .push((name.trim().to_string(), value.trim().to_string()));
                    }
                    _ => {}
                }
                break;
            }
            if !"46AaCfGgKkMNnqsTtVvXxYy".contains(letter) {
                return Err(format!(
                    "unknown option -- {letter}\nusage: ssh [-46AaCfGgKkMNnqsTtVvXxYy] [-B bind_interface]\n"
                ));
            }
        }
    }
    arguments.command = args.collect::<Vec<_>>().join(" ");
    if arguments.host.is_empty() {
        return Err("usage: ssh [-46AaCfGgKkMNnqsTtVvXxYy] [-B bind_interface]\n".to_string());
    }
    Ok(arguments)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_end_at_two_dashes_and_the_first_value_wins() {
        let arguments = parse(&[
            "-T",
            "-i",
            "/k",
            "-oBatchMode=yes",
            "-o",
            "ServerAliveInterval=5",
            "-o",
            "ServerAliveInterval=9",
            "--",
            "beta",
            "-x",
            "y",
        ])
        .unwrap();
        assert_eq!(
            (
                arguments.host.as_str(),
                arguments.command.as_str(),
                arguments.key.as_deref()
            ),
            ("beta", "-x y", Some("/k"))
        );
        assert_eq!(arguments.silence_limit(), 15_000);
        // Without `--`, ssh takes options behind the host as its own.
        let arguments = parse(&["beta", "-v", "status"]).unwrap();
        assert_eq!(
            (arguments.host.as_str(), arguments.command.as_str()),
            ("beta", "status")
        );
    }

    #[test]
    fn a_line_of_authorized_keys_falls_into_options_and_key() {
        let (options, rest) = split_options(
            "from=\"192.0.2.1,192.0.2.2\",restrict,command=\"a \\\"b\\\" c\" ssh-ed25519 AAAA x",
        );
        assert_eq!(
            options,
            [
                "from=\"192.0.2.1,192.0.2.2\"",
                "restrict",
                "command=\"a \\\"b\\\" c\""
            ]
        );
        assert_eq!(rest, "ssh-ed25519 AAAA x");
    }
}
