//! `drbdadm dump` and `dump-xml`, in the layout of drbd-utils 9.22.

use crate::model::resource_files::ResourceFile;
use crate::model::{Conf, Fleet, Resource};
use crate::programs::drbdadm::Arguments;
use crate::programs::{Ctx, Printed};
use xen_drbd::core::drbd::{DrbdVersion, Fencing, Protocol};

/// The options that `Conf::other_net_options` can have.
const OTHER_NET_OPTIONS: [&str; 4] = [
    "allow-remote-read",
    "cram-hmac-alg",
    "csums-alg",
    "shared-secret",
];

/// The options of the config file: section, name, value.
fn options(conf: &Conf, generation: DrbdVersion) -> Vec<(&'static str, &'static str, String)> {
    let mut found = vec![("net", "protocol", protocol(conf).to_string())];
    if generation == DrbdVersion::V83 {
        // 8.3 has the protocol outside of all sections, and options without a value.
        found.clear();
        if conf.two_primaries {
            found.push(("net", "allow-two-primaries", String::new()));
        }
    } else if conf.two_primaries {
        found.push(("net", "allow-two-primaries", "yes".to_string()));
    }
    if let Some(algorithm) = conf.term("verify-alg") {
        found.push(("net", "verify-alg", algorithm.to_string()));
    }
    for (option, policy) in ["after-sb-0pri", "after-sb-1pri", "after-sb-2pri"]
        .into_iter()
        .zip(&conf.after_sb)
    {
        if let Some(policy) = policy {
            found.push(("net", option, policy.clone()));
        }
    }
    for option in OTHER_NET_OPTIONS {
        if let Some(value) = conf.other_net_options.get(option) {
            found.push(("net", option, value.clone()));
        }
    }
    if conf.fencing != Fencing::DontCare {
        found.push((
            if generation == DrbdVersion::V9 {
                "net"
            } else {
                "disk"
            },
            "fencing",
            conf.fencing.to_string(),
        ));
    }
    if generation == DrbdVersion::V9 && !conf.auto_promote {
        found.push(("options", "auto-promote", "no".to_string()));
    }
    if generation == DrbdVersion::V9 && conf.quorum {
        found.push(("options", "quorum", "majority".to_string()));
        if conf.fails_without_quorum {
            found.push(("options", "on-no-quorum", "io-error".to_string()));
        }
    }
    if let Some(hosts) = &conf.become_primary_on {
        found.push(("startup", "become-primary-on", hosts.clone()));
    }
    found
}

fn protocol(conf: &Conf) -> &Protocol {
    conf.protocol.as_ref().unwrap_or(&Protocol::C)
}

/// The sections of the connection between `a` and `b`, in the config file of `host`.
fn connection_sections(resource: &Resource, host: &str, [a, b]: [&str; 2]) -> Sections {
    let (near, far) = if b == host { (b, a) } else { (a, b) };
    let mut conf = resource.on[near].configured.clone();
    let net = conf.net(far);
    // Else it would inherit the fencing of the resource.
    let is_unfenced = net.fencing == Fencing::DontCare && conf.fencing != Fencing::DontCare;
    (conf.two_primaries, conf.fencing) = (net.two_primaries, net.fencing);
    conf.protocol = Some(net.protocol);
    let mut sections = sections(&conf, DrbdVersion::V9);
    if is_unfenced {
        sections[0]
            .1
            .push(("fencing", Fencing::DontCare.to_string()));
    }
    sections
}

/// For each section, the names and values of its options.
type Sections = Vec<(&'static str, Vec<(&'static str, String)>)>;

fn sections(conf: &Conf, generation: DrbdVersion) -> Sections {
    let mut sections: Sections = Vec::new();
    for (section, name, value) in options(conf, generation) {
        add_option(&mut sections, section, name, value);
    }
    sections
}

fn add_option(sections: &mut Sections, section: &'static str, name: &'static str, value: String) {
    match sections.iter_mut().find(|(s, _)| *s == section) {
        Some((_, list)) => list.push((name, value)),
        None => sections.push((section, vec![(name, value)])),
    }
}

pub fn dump(ctx: &Ctx<'_>, arguments: &Arguments<'_>, all: bool) -> Printed {
    let mut out = if all {
        "# /etc/drbd.conf\nglobal {\n    usage-count no;\n}\n\ncommon {\n}\n\n".to_string()
    } else {
        String::new()
    };
    ctx.lab.with(|f| {
        for resource in arguments
            .targets
            .iter()
            .filter_map(|t| f.resource(&t.resource))
        {
            out += &dump_one(f, ctx.host, arguments.generation, resource);
        }
    });
    Printed::ok(out)
}

/// `drbdadm dump` of one resource.
pub fn dump_one(f: &Fleet, host: &str, generation: DrbdVersion, resource: &Resource) -> String {
    let name = &resource.name;
    let mut out = format!("# resource {name} on {host}: not ignored, not stacked\n");
    if generation != DrbdVersion::V83 {
        out += &format!("# defined at /etc/drbd.d/{name}.res:1\n");
    }
    out += &format!("resource {name} {{\n");
    let volumes = |indent: &str| {
        let mut text = String::new();
        for volume in &resource.volumes {
            let (open, deeper, close) = if resource.implicit {
                (String::new(), indent.to_string(), String::new())
            } else {
                (
                    format!("{indent}volume {} {{\n", volume.number),
                    format!("{indent}    "),
                    format!("{indent}}}\n"),
                )
            };
            text += &open;
            text += &format!(
                "{deeper}device               {} minor {};\n",
                volume.device, volume.minor
            );
            text += &format!("{deeper}disk                 {};\n", volume.disk);
            text += &format!("{deeper}meta-disk            internal;\n");
            text += &close;
        }
        text
    };
    if generation == DrbdVersion::V9 {
        out += &volumes("    ");
    }
    for peer in resource.hosts_in_file_of(host) {
        let replica = &resource.on[peer];
        out += &format!("    on {peer} {{\n");
        if generation == DrbdVersion::V9 {
            out += &format!("        node-id {};\n", replica.node_id);
        } else {
            out += &volumes("        ");
        }
        out += &format!(
            "        address          ipv4 {}:{};\n    }}\n",
            f.host(peer).drbd_address(),
            resource.port
        );
    }
    if let Some(replica) = resource.on.get(host) {
        for (section, list) in sections(&replica.configured, generation) {
            out += &format!("    {section} {{\n");
            for (option, value) in list {
                if value.is_empty() {
                    out += &format!("        {option};\n");
                } else {
                    out += &format!("        {option:<18} {value};\n");
                }
            }
            out += "    }\n";
        }
    }
    out + "}\n\n"
}

pub fn dump_xml(ctx: &Ctx<'_>, arguments: &Arguments<'_>, all: bool) -> Printed {
    ctx.lab.with(|f| {
        let mut out = String::new();
        if all {
            let protocol = if arguments.generation == DrbdVersion::V83 {
                " protocol=\"C\""
            } else {
                ""
            };
            let common = common_sections(f, ctx.host, arguments.generation);
            out += &format!(
                "<config file=\"/etc/drbd.conf\">\n    <common{protocol}>\n{common}    </common>\n"
            );
        }
        for resource in arguments
            .targets
            .iter()
            .filter_map(|t| f.resource(&t.resource))
        {
            let text = xml_one(f, ctx.host, arguments.generation, resource);
            if all {
                text.lines().for_each(|l| out += &format!("    {l}\n"));
            } else {
                out += &text;
            }
        }
        if all {
            out += "</config>\n";
        }
        Printed {
            err: f.drbd_conf_warnings(ctx.host),
            ..Printed::ok(out)
        }
    })
}

fn common_sections(f: &Fleet, host: &str, generation: DrbdVersion) -> String {
    let mut out = String::new();
    for (option, value) in f.common_options(host) {
        let section = section_of(&option, generation);
        out += &format!(
            "        <section name=\"{section}\"><option name=\"{option}\" value=\"{value}\"/></section>\n"
        );
    }
    out
}

fn section_of(option: &str, generation: DrbdVersion) -> &'static str {
    match option {
        "wfc-timeout" => "startup",
        "fence-peer" | "after-resync-target" => "handlers",
        "quorum" => "options",
        "fencing" if generation != DrbdVersion::V9 => "disk",
        _ if option.starts_with("c-") => "disk",
        _ => "net",
    }
}

/// Adds the options of the file that have no place in [`Conf`], or only as its default.
fn add_options_of_file(sections: &mut Sections, file: &ResourceFile, generation: DrbdVersion) {
    for option in [
        "wfc-timeout",
        "c-min-rate",
        "c-fill-target",
        "c-delay-target",
        "c-max-rate",
        "max-buffers",
        "fencing",
        "fence-peer",
        "after-resync-target",
    ] {
        let mut shown = sections.iter().flat_map(|(_, list)| list);
        if let Some(value) = file.options.get(option)
            && !shown.any(|(name, _)| *name == option)
        {
            add_option(
                sections,
                section_of(option, generation),
                option,
                value.clone(),
            );
        }
    }
}

/// `drbdadm -c - dump-xml`.
pub fn dump_xml_of_input(ctx: &Ctx<'_>, generation: DrbdVersion) -> Printed {
    let fleet = match ctx.lab.with(|f| f.with_drbd_conf(ctx.host, ctx.input)) {
        Ok(fleet) => fleet,
        Err(why) => return Printed::fail(10, why),
    };
    let own = fleet
        .resources
        .iter()
        .filter(|it| it.is_in_file_of(ctx.host));
    let resources = String::from_iter(own.map(|it| xml_one(&fleet, ctx.host, generation, it)));
    Printed {
        err: fleet.drbd_conf_warnings(ctx.host),
        ..Printed::ok(format!("<config file=\"STDIN\">\n{resources}</config>\n"))
    }
}

fn xml_one(f: &Fleet, host: &str, generation: DrbdVersion, resource: &Resource) -> String {
    let name = &resource.name;
    let conf = resource
        .on
        .get(host)
        .map(|r| r.configured.clone())
        .unwrap_or_default();
    let mut sections = sections(&conf, generation);
    if let Some(file) = resource.file_of(host) {
        add_options_of_file(&mut sections, file, generation);
    }
    let path = resource
        .file_of(host)
        .map_or(format!("/etc/drbd.d/{name}.res"), |it| it.path.clone());
    let attributes = match generation {
        DrbdVersion::V83 => format!(" protocol=\"{}\"", protocol(&conf)),
        _ => format!(" conf-file-line=\"{path}:1\""),
    };
    let mut out = format!("<resource name=\"{name}\"{attributes}>\n");
    for peer in resource.hosts_in_file_of(host) {
        out += &xml_host(f, generation, resource, host, peer, &sections);
    }
    if generation == DrbdVersion::V9 {
        let hosts = resource.hosts_in_file_of(host);
        for (at, a) in hosts.iter().enumerate() {
            for b in &hosts[at + 1..] {
                out += "    <connection>\n";
                for h in [a, b] {
                    let (address, port) = end_of(f, resource, host, h);
                    out += &format!(
                        "        <host name=\"{h}\"><address family=\"ipv4\" port=\"{port}\">{address}</address></host>\n"
                    );
                }
                let own = connection_sections(resource, host, [a, b]);
                out += &xml_sections(&own, "        ", |s| s == "net");
                out += "    </connection>\n";
            }
        }
    }
    if f.has_handlers && sections.iter().all(|(name, _)| *name != "handlers") {
        let handlers = ["fence-peer", "after-resync-target"];
        let handlers = handlers.map(|name| (name, format!("/usr/bin/xen-drbd {name}")));
        out += &xml_sections(&vec![("handlers", handlers.to_vec())], "    ", |_| true);
    }
    out + &xml_sections(&sections, "    ", |_| true) + "</resource>\n"
}

/// The address and the port of `host` in the drbd.conf of `reader`.
fn end_of<'a>(f: &'a Fleet, resource: &'a Resource, reader: &str, host: &str) -> (&'a str, u16) {
    let own_port = resource.on.get(reader).and_then(|it| it.configured.port);
    match resource.file_of(reader) {
        Some(file) => (&file.hosts[host].address, file.hosts[host].port),
        None => (
            f.host(host).drbd_address(),
            own_port.unwrap_or(resource.port),
        ),
    }
}

fn xml_host(
    f: &Fleet,
    generation: DrbdVersion,
    resource: &Resource,
    reader: &str,
    host: &str,
    sections: &Sections,
) -> String {
    let (address, port) = end_of(f, resource, reader, host);
    let address = format!("        <address family=\"ipv4\" port=\"{port}\">{address}</address>\n");
    let mut out = if resource.on[host].configured.is_floating {
        "    <host floating=\"1\">\n".to_string()
    } else {
        format!("    <host name=\"{host}\">\n")
    };
    for volume in &resource.volumes_in_file(reader, host) {
        // `disk none` is an empty element.
        let disk = if resource.on[host].client {
            ""
        } else {
            let named = resource
                .file_of(reader)
                .and_then(|it| it.disk(host, volume.number));
            named.unwrap_or(&volume.disk)
        };
        let inner = |indent: &str| {
            format!(
                "{indent}<device minor=\"{}\">{}</device>\n{indent}<disk>{disk}</disk>\n",
                volume.minor, volume.device
            )
        };
        if generation == DrbdVersion::V83 {
            out += &format!(
                "{}{address}        <meta-disk>internal</meta-disk>\n",
                inner("        ")
            );
            continue;
        }
        out += &format!("        <volume vnr=\"{}\">\n", volume.number);
        // 8.4 repeats the resource's disk options in each volume.
        out += &xml_sections(sections, "            ", |s| s == "disk");
        out += &format!(
            "{}            <meta-disk>internal</meta-disk>\n        </volume>\n",
            inner("            ")
        );
    }
    if generation != DrbdVersion::V83 {
        out += &address;
    }
    out + "    </host>\n"
}

fn xml_sections(sections: &Sections, indent: &str, wanted: impl Fn(&str) -> bool) -> String {
    let mut out = String::new();
    for (section, list) in sections.iter().filter(|(s, _)| wanted(s)) {
        out += &format!("{indent}<section name=\"{section}\">\n");
        for (option, value) in list {
            let value = if value.is_empty() {
                String::new()
            } else {
                format!(" value=\"{value}\"")
            };
            out += &format!("{indent}    <option name=\"{option}\"{value}/>\n");
        }
        out += &format!("{indent}</section>\n");
    }
    out
}
