//! Types an advised command. The simulated hosts have no shell, no service manager and no Pacemaker,
//! so the effect of such commands on their files is written here.

use sim::Lab;

const ENABLED: &str = "/etc/systemd/system/multi-user.target.wants";
const AUTHORIZED_KEYS: &str = "/root/.ssh/authorized_keys";
const CIB: &str = "/var/lib/pacemaker/cib/cib.xml";

/// Returns what the command has printed.
pub fn type_command(lab: &Lab, host: &str, words: &[&str]) -> String {
    match *words {
        ["rm", path] => remove(lab, host, path),
        ["mv", path, target] | ["mv", "-i", path, target] => {
            let name = match target.ends_with('/') {
                true => path.rsplit('/').next().unwrap_or(path),
                false => "",
            };
            let text = lab.file(host, path).unwrap_or_default();
            lab.put(host, &format!("{target}{name}"), &text);
            remove(lab, host, path);
        }
        ["echo", text, ">", path] => lab.put(host, path, &format!("{text}\n")),
        ["echo", text, ">>", path] => append(lab, host, path, text),
        ["kill", pid] => {
            for name in ["comm", "cmdline"] {
                remove(lab, host, &format!("/proc/{pid}/{name}"));
            }
        }
        ["systemctl", "enable", first, ..] if first.ends_with(".target") => {
            for unit in &words[2..] {
                lab.put(host, &format!("{ENABLED}/{unit}"), "");
            }
        }
        ["systemctl", "enable", name] => lab.put(host, &format!("{ENABLED}/{name}.service"), ""),
        ["systemctl", "disable", name] => remove(lab, host, &format!("{ENABLED}/{name}.service")),
        [
            "crm_resource",
            "--resource",
            id,
            "--meta",
            "--set-parameter",
            name,
            _,
            value,
        ] => {
            set_meta_attribute(lab, host, id, name, value);
        }
        ["xen-migrate", "setup", "ALL", ..] => {
            let mut ran = lab.run(host, words);
            // A person does what the refusal of root's login says, and tries again.
            if ran.err.contains("Add root's public key") {
                lab.with(|fleet| fleet.hosts.values_mut().for_each(|it| it.root_ssh = true));
                ran = lab.run(host, words);
            }
            return ran.err + &ran.out;
        }
        ["xen-migrate", "setup", peer] => {
            let ran = lab.run(host, words);
            // A person carries this line to the peer.
            match ran.out.lines().find(|line| line.starts_with("from=")) {
                Some(line) => append(lab, peer, AUTHORIZED_KEYS, line),
                None => return ran.err + &ran.out,
            }
        }
        _ => {
            let mut ran = lab.run(host, words);
            // A person has agreed to the failover that gave this advice, and agrees again.
            let is_for_fleet = words.contains(&"failover") && !words.contains(&"ALL");
            let asks = is_for_fleet
                || ["disk", "create", "remove"]
                    .iter()
                    .any(|it| words.contains(it))
                || words.contains(&"--keep");
            if asks && ran.err.contains("Without a terminal, add: --yes") {
                ran = lab.run(host, &[words, &["--yes"]].concat());
            }
            return ran.err + &ran.out;
        }
    }
    String::new()
}

fn remove(lab: &Lab, host: &str, path: &str) {
    lab.with(|fleet| fleet.host_mut(host).files.remove(path));
}

fn append(lab: &Lab, host: &str, path: &str, line: &str) {
    let before = lab.file(host, path).unwrap_or_default();
    lab.put(host, path, &format!("{before}{line}\n"));
}

fn set_meta_attribute(lab: &Lab, host: &str, id: &str, name: &str, value: &str) {
    let mut cib = lab.file(host, CIB).unwrap_or_default();
    let Some(start) = cib.find(&format!("<primitive id=\"{id}\"")) else {
        return;
    };
    if let Some(length) = cib[start..].find('>') {
        let pair = format!("<nvpair name=\"{name}\" value=\"{value}\"/>");
        let attributes = format!("<meta_attributes>{pair}</meta_attributes>");
        cib.insert_str(start + length + 1, &attributes);
        lab.put(host, CIB, &cib);
    }
}
