//! The programs of Pacemaker, which is itself not simulated: nothing here happens by itself.
//!
//! A test either writes what `crm_mon` prints on a host, or sets the state of each node with
//! [`set_state`]. Without either, Pacemaker is not installed.

use crate::programs::{Ctx, Printed, corosync};
use crate::{Lab, Ran};
use std::collections::BTreeMap;

const VIEW: &str = "/var/lib/pacemaker/crm_mon.xml";
const ATTRIBUTES: &str = "/var/lib/pacemaker/nodes.xml";
/// One line `HOST STATE` for each node, the same on all hosts.
const STATES: &str = "/var/lib/pacemaker/states";
/// When the fencer has crashed. Its successor gets the history 30 seconds later.
const FENCER_CRASH: &str = "/run/pacemaker-fenced.crashed";
const CIB: &str = "/var/lib/pacemaker/cib/cib.xml";
pub(super) const SBD_LINK: &str = "/etc/systemd/system/corosync.service.requires/sbd.service";
pub(super) const COROSYNC_CONF: &str = "/etc/corosync/corosync.conf";
/// What matters of the file that the package brings.
const DEBIAN_CONF: &str = "node {\nring0_addr: 127.0.0.1\n}\n";

/// `lost` is not fenced yet, `unfenceable` has a fence that failed, `left` has stopped Pacemaker,
/// and `rejoined` is online with a fence still in the history. `unseen` has not been up since the
/// others have started, which leaves a pair without a quorum.
/// `early` is back before its fence has ended, and `drilled` is online while a typed one is under way.
const NODE_STATES: [&str; 9] = [
    "online",
    "lost",
    "unfenceable",
    "fenced",
    "left",
    "rejoined",
    "unseen",
    "early",
    "drilled",
];

/// Installs the packages on all hosts, and a power table with their BMCs.
pub fn install(lab: &Lab) {
    for host in hosts(lab) {
        install_packages(lab, &host);
    }
    super::fence_agents::write_power_tables(lab);
}

/// The same on a new machine, which takes the place of a node. It joins only when it is set up.
pub fn install_on(lab: &Lab, host: &str) {
    let all = states(lab);
    install_packages(lab, host);
    save_states(lab, &all);
    super::fence_agents::write_power_tables(lab);
}

fn install_packages(lab: &Lab, host: &str) {
    for program in [
        "corosync",
        "pacemakerd",
        "crm_mon",
        "sbd",
        "corosync-qdevice",
    ] {
        lab.put(host, &format!("/usr/sbin/{program}"), "");
    }
    lab.put(host, COROSYNC_CONF, DEBIAN_CONF);
    lab.put(host, "/etc/modules-load.d/modules.conf", "");
    lab.put(host, "/etc/default/sbd", "SBD_WATCHDOG_TIMEOUT=5\n");
    lab.put(host, STATES, "");
}

/// Whether its Corosync knows of other hosts.
pub fn is_set_up(lab: &Lab, host: &str) -> bool {
    lab.file(host, COROSYNC_CONF)
        .is_some_and(|text| text != DEBIAN_CONF)
}

pub fn check_state(state: &str) -> Result<(), String> {
    if !NODE_STATES.contains(&state) {
        return Err(format!("the states are: {}", NODE_STATES.join(", ")));
    }
    Ok(())
}

pub fn set_state(lab: &Lab, node: &str, state: &str) -> Result<(), String> {
    check_state(state)?;
    let mut all = states(lab);
    all.insert(node.to_string(), state.to_string());
    save_states(lab, &all);
    if is_online(state) && hosts(lab).iter().any(|host| host == node) {
        corosync::start_daemons(lab, node);
    }
    Ok(())
}

pub(super) fn state_of(lab: &Lab, node: &str) -> Option<String> {
    states(lab).remove(node)
}

fn is_online(state: &str) -> bool {
    matches!(state, "online" | "rejoined" | "early" | "drilled")
}

/// Runs the fence agent on a host, and records its result as Pacemaker does.
pub fn fence(lab: &Lab, target: &str, host: &str) -> Ran {
    let plug = format!("plug={target}");
    let ran = lab.run(host, &["fence_xen_drbd", "<<<", "action=off", &plug]);
    let mut all = states(lab);
    if let Some(state) = all.get_mut(target) {
        if ran.code == 0 {
            *state = "fenced".to_string();
        } else if state == "lost" {
            *state = "unfenceable".to_string();
        } else if state == "drilled" {
            *state = "online".to_string();
        }
    }
    save_states(lab, &all);
    ran
}

pub fn run(ctx: &Ctx<'_>, name: &str, args: &[&str]) -> Option<Printed> {
    let (lab, host) = (ctx.lab, ctx.host);
    if !is_installed(lab, host) {
        return None;
    }
    let state_of = |node: &str| state_of(lab, node);
    let attributes = lab.file(host, ATTRIBUTES).unwrap_or_default();
    let without = |part: &str| -> String {
        let lines = attributes.lines().filter(|line| !line.contains(part));
        lines.map(|line| format!("{line}\n")).collect()
    };
    let is_stopped = lab.file(host, VIEW).is_none()
        && state_of(host).is_none_or(|it| matches!(it.as_str(), "left" | "fenced" | "unseen"));
    match (name, args) {
        ("systemctl", ["start", .., "pacemaker"]) => {
            let was_fenced = state_of(host).is_some_and(|state| state == "fenced");
            set_state(lab, host, if was_fenced { "rejoined" } else { "online" }).ok()?;
        }
        ("systemctl", ["stop", "pacemaker"]) => set_state(lab, host, "left").ok()?,
        ("systemctl", ["enable", .., "sbd"]) => lab.put(host, SBD_LINK, ""),
        ("systemctl", ["disable", .., "sbd"]) => {
            lab.with(|f| f.host_mut(host).files.remove(SBD_LINK))
        }
        ("modprobe", ["xen_wdt"]) => {
            lab.put(host, "/dev/watchdog", "");
            lab.put(host, "/sys/class/watchdog/watchdog0/identity", "xen_wdt\n");
        }
        ("mkdir", [.., folder]) => lab.put(host, &format!("{folder}/.keep"), ""),
        ("systemctl", _) => corosync::systemctl(lab, host, args),
        ("pkill", ["-9", "pacemaker-fence"]) => {
            lab.put(host, FENCER_CRASH, &lab.with(|f| f.clock).to_string());
        }
        ("pkill" | "modprobe" | "ln", _) => {}
        _ if is_stopped => return Some(Printed::fail(102, "Connection to the cluster failed\n")),
        ("crm_mon", _) => {
            return Some(Printed::ok(
                lab.file(host, VIEW).unwrap_or_else(|| view(lab, host)),
            ));
        }
        ("cibadmin", ["--query", ..]) => {
            return Some(Printed::ok(format!("<nodes>\n{attributes}</nodes>\n")));
        }
        ("cibadmin", ["--delete", .., pair]) => save_attributes(lab, &without(pair)),
        ("cibadmin", ["--modify", "--scope", "nodes", "--xml-text", xml]) => {
            let Some(changed) = with_modified_node(lab, host, &attributes, xml) else {
                return Some(Printed::fail(105, "No such device or address\n"));
            };
            save_attributes(lab, &changed);
        }
        ("cibadmin", ["--modify", .., xml]) => {
            write_everywhere(lab, CIB, xml);
            save_attributes(lab, &attributes);
        }
        ("crm_attribute", ["--node", node, "--name", name, change @ ..]) => {
            let value = match change {
                ["--update", value] => Some(*value),
                _ => None,
            };
            save_attributes(lab, &with_attribute(&attributes, node, name, value));
        }
        ("crm_node", ["--force", "--remove", node]) => {
            let mut all = states(lab);
            all.remove(*node);
            save_states(lab, &all);
        }
        ("stonith_admin", ["--list-registered"]) => {
            return Some(Printed::ok(if lab.file(host, SBD_LINK).is_some() {
                "xen-drbd-power\nwatchdog\n2 fence devices found\n"
            } else {
                "xen-drbd-power\n1 fence device found\n"
            }));
        }
        ("stonith_admin", ["--fence", node]) => set_state(lab, node, "drilled").ok()?,
        ("stonith_admin", ["--confirm", node]) => set_state(lab, node, "fenced").ok()?,
        ("stonith_admin", ["--history", node, "--cleanup", ..]) => match state_of(node)?.as_str() {
            "fenced" => set_state(lab, node, "left").ok()?,
            "rejoined" => set_state(lab, node, "online").ok()?,
            _ => {}
        },
        _ => return Some(Printed::fail(64, "")),
    }
    Some(Printed::ok(""))
}

/// `crm_attribute` with `CIB_file`, which needs no running Pacemaker.
pub(super) fn set_stored_option(ctx: &Ctx<'_>, path: &str, option: &str, value: &str) -> Printed {
    let cib = ctx.lab.file(ctx.host, path).unwrap_or_default();
    let start = format!("name=\"{option}\" value=\"");
    let Some((before, rest)) = cib.split_once(&start) else {
        return Printed::fail(102, "Could not connect to the CIB\n");
    };
    let after = rest.trim_start_matches(|it| it != '"');
    let changed = format!("{before}{start}{value}{after}");
    ctx.lab.put(ctx.host, path, &changed);
    Printed::ok("")
}

/// The attributes after `cibadmin --modify` of one `<node>`. `None` if there is no such node.
fn with_modified_node(lab: &Lab, host: &str, attributes: &str, xml: &str) -> Option<String> {
    let value_in = |element: &str, key: &str| {
        let (_, rest) = element.split_once(&format!(" {key}=\""))?;
        Some(rest.split_once('"')?.0.to_string())
    };
    let conf = lab.file(host, COROSYNC_CONF)?;
    let (before_id, _) = conf.split_once(&format!("nodeid: {}\n", value_in(xml, "id")?))?;
    let node = before_id.split_whitespace().last()?;
    let mut changed = attributes.to_string();
    for pair in xml.split("<nvpair").skip(1) {
        let (name, value) = (value_in(pair, "name")?, value_in(pair, "value")?);
        changed = with_attribute(&changed, node, &name, Some(&value));
    }
    Some(changed)
}

fn with_attribute(attributes: &str, node: &str, name: &str, value: Option<&str>) -> String {
    let id = format!("id=\"{node}-{name}\"");
    let others = attributes.lines().filter(|line| !line.contains(&id));
    let mut changed: String = others.map(|line| format!("{line}\n")).collect();
    if let Some(value) = value {
        changed += &format!(
            "<node uname=\"{node}\"><nvpair {id} name=\"{name}\" value=\"{value}\"/></node>\n"
        );
    }
    changed
}

/// What `crm_mon` of Pacemaker 2.1.5 prints, as far as xen-drbd reads it.
fn view(lab: &Lab, host: &str) -> String {
    let states = states(lab);
    let is_configured = lab
        .file(host, CIB)
        .is_some_and(|cib| cib.contains("xen-drbd-hosts"));
    let (mut nodes, mut resources, mut history) = (String::new(), String::new(), String::new());
    let mut votes = 0;
    for (node, state) in &states {
        // Corosync hears no host that is off.
        let is_off = lab.with(|fleet| fleet.hosts.get(node).is_some_and(|it| !it.powered));
        let state = if is_off && state == "online" {
            &"lost".to_string()
        } else {
            state
        };
        let is_online = is_online(state);
        let is_unclean = matches!(state.as_str(), "lost" | "unfenceable");
        votes += usize::from(is_online);
        nodes += &format!(
            r#"<node name="{node}" online="{is_online}" unclean="{is_unclean}" pending="false"/>"#
        );
        if is_online && is_configured {
            resources += &format!(
                r#"<resource resource_agent="ocf:xen-drbd:hosts" managed="true"><node name="{node}"/></resource>"#
            );
        }
        let status = match state.as_str() {
            "fenced" | "rejoined" => "success",
            "unfenceable" => "failed",
            "early" | "drilled" => "pending",
            _ => continue,
        };
        let client = match state.as_str() {
            "drilled" => "stonith_admin.900",
            _ => "pacemaker-controld.800",
        };
        history += &format!(
            r#"<fence_event action="off" target="{node}" client="{client}" status="{status}"/>"#
        );
    }
    let crashed_at = lab.file(host, FENCER_CRASH).and_then(|it| it.parse().ok());
    if crashed_at.is_some_and(|at: u64| lab.with(|f| f.clock) < at + 30_000) {
        history.clear();
    }
    let have_met = states.values().all(|state| state != "unseen");
    let has_quorum = (states.len() == 2 && have_met) || votes * 2 > states.len();
    format!(
        r#"<pacemaker-result><summary><current_dc with_quorum="{has_quorum}"/><cluster_options stonith-enabled="true"/></summary>
<nodes>{nodes}</nodes><resources>{resources}</resources><fence_history>{history}</fence_history></pacemaker-result>
"#
    )
}

fn hosts(lab: &Lab) -> Vec<String> {
    lab.with(|fleet| fleet.hosts.keys().cloned().collect())
}

fn is_installed(lab: &Lab, host: &str) -> bool {
    lab.file(host, VIEW)
        .or_else(|| lab.file(host, STATES))
        .is_some()
}

fn write_everywhere(lab: &Lab, path: &str, text: &str) {
    for host in hosts(lab).iter().filter(|host| is_installed(lab, host)) {
        lab.put(host, path, text);
    }
}

/// Pacemaker's file has them too.
fn save_attributes(lab: &Lab, attributes: &str) {
    write_everywhere(lab, ATTRIBUTES, attributes);
    for host in hosts(lab) {
        let cib = lab.file(&host, CIB).unwrap_or_default();
        if let Some(rest) = cib.strip_suffix("</configuration>") {
            let (rest, _) = rest.split_once("<nodes>").unwrap_or((rest, ""));
            let text = format!("{rest}<nodes>{attributes}</nodes></configuration>");
            lab.put(&host, CIB, &text);
        }
    }
}

/// The state of each node of the cluster.
pub fn states(lab: &Lab) -> BTreeMap<String, String> {
    let text = hosts(lab)
        .iter()
        .find_map(|host| lab.file(host, STATES))
        .unwrap_or_default();
    let pairs = text.lines().filter_map(|line| line.split_once(' '));
    pairs
        .map(|(node, state)| (node.to_string(), state.to_string()))
        .collect()
}

fn save_states(lab: &Lab, states: &BTreeMap<String, String>) {
    let lines: String = states
        .iter()
        .map(|(node, state)| format!("{node} {state}\n"))
        .collect();
    write_everywhere(lab, STATES, &lines);
}
