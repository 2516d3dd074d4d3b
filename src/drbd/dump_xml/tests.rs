use super::*;
use crate::core::drbd::{ConfiguredPeer, ConfiguredVolume, Fencing, NO_DISK, Protocol};
use crate::core::report::names::join;
use crate::drbd::testing::recorded;

const DRY_RUN_83: &str = "drbdadm-8.3-dump-xml-dry-run.txt";
const DRY_RUN_84: &str = "drbdadm-8.4-dump-xml-dry-run.txt";
const DRY_RUN_9: &str = "drbdadm-9.22-dump-xml-dry-run.txt";
const PLAIN_84: &str = "drbdadm-8.4-dump-xml-plain.txt";
const PLAIN_9: &str = "drbdadm-9.22-dump-xml-plain.txt";
const ONE_OF_83: &str = "drbdadm-8.3-dump-xml-one-resource.txt";
const ONE_OF_84: &str = "drbdadm-8.4-dump-xml-one-resource.txt";
const ONE_OF_9: &str = "drbdadm-9.22-dump-xml-one-resource.txt";

fn on(name: &str, host: &str) -> ParsedDrbdConf {
    parse_dump(&recorded(name), host).unwrap()
}

fn summary(configuration: &ParsedDrbdConf) -> Vec<String> {
    let line = |c: &ResourceConfig| {
        let (name, minors) = (&c.resource, join(c.volumes.iter().map(|v| v.minor), ","));
        let (two, fencing, auto) = (c.options.two_primaries, &c.options.fencing, c.auto_promote);
        format!("{name} {minors} two={two} {fencing} auto={auto}")
    };
    configuration.resources.iter().map(line).collect()
}

#[test]
fn in_83_the_device_is_in_the_host_and_an_option_has_no_value() {
    let found = on(ONE_OF_83, "alpha");
    assert_eq!(summary(&found), ["web 1 two=true dont-care auto=true"]);
    assert_eq!(
        found.resources[0].volumes,
        [ConfiguredVolume {
            number: 0,
            minor: 1,
            device: "/dev/drbd1".to_string(),
            disk: "/dev/vg0/web".to_string(),
            implicit: true
        }]
    );
}

#[test]
fn the_real_84_pair() {
    let found = on(ONE_OF_84, "dom0-b");
    assert_eq!(summary(&found), ["r0 0 two=true dont-care auto=true"]);
    let elsewhere = on(ONE_OF_84, "dom0-c");
    assert!(elsewhere.resources.is_empty() && elsewhere.unusable_resources.is_empty());
    assert_eq!(elsewhere.hosts, ["dom0-a", "dom0-b"]);
}

#[test]
fn in_9_the_dump_of_one_resource_leaves_common_out() {
    let found = on(ONE_OF_9, "beta");
    assert_eq!(summary(&found), ["db 10,11 two=false dont-care auto=true"]);
    let second = &found.resources[0].volumes[1];
    assert_eq!(
        (second.number, second.device.as_str(), second.implicit),
        (1, "/dev/drbd_db1", false)
    );
}

#[test]
fn a_quorum_counts_only_if_it_is_more_than_half_of_the_disks() {
    let disk = "/dev/vg0/web";
    for (quorum, disks, counts) in [
        ("majority", &[disk; 3][..], true),
        ("all", &[disk; 3], true),
        ("off", &[disk; 3], false),
        ("0", &[disk; 3], false),
        ("1", &[disk; 3], false),
        ("2", &[disk; 3], true),
        ("2", &[disk; 4], false),
        ("3", &[disk; 4], true),
        ("1", &[disk, disk, "none"], false),
        ("2", &[disk, disk, disk, "none"], true),
    ] {
        let mut text = format!(
            r#"<resource name="web"><section name="options">
               <option name="quorum" value="{quorum}"/></section>"#
        );
        for (number, disk) in disks.iter().enumerate() {
            text += &format!(
                r#"<host name="h{number}"><volume vnr="0">
                   <device minor="1">/dev/drbd1</device><disk>{disk}</disk></volume></host>"#
            );
        }
        let found = parse_dump(&(text + "</resource>"), "h0").unwrap();
        assert_eq!(found.resources[0].quorum, counts, "{quorum} of {disks:?}");
    }
}

fn left_out(found: &ParsedDrbdConf) -> Vec<String> {
    let unusable = found.unusable_resources.iter();
    unusable.map(UnusableResource::to_string).collect()
}

const STACKED: &str =
    "the DRBD resource stack cannot be used: it is stacked upon another DRBD resource";

#[test]
fn a_dry_run_of_9_says_for_each_connection_what_it_inherits() {
    let found = on(DRY_RUN_9, "alpha");
    assert_eq!(
        summary(&found),
        [
            "web 1 two=true resource-only auto=true",
            "db 10,11 two=false resource-and-stonith auto=false",
            "three 20 two=true dont-care auto=false",
            "afloat 40 two=false resource-only auto=false",
        ]
    );
    assert_eq!(left_out(&found), [STACKED]);
    assert_eq!(found.resources[1].volumes[1].disk, "/dev/vg0/d&b<1>");
}

#[test]
fn of_three_hosts_only_the_connections_of_this_one_count() {
    for (host, fencing) in [
        ("alpha", Fencing::DontCare),
        ("beta", Fencing::ResourceOnly),
        ("gamma", Fencing::DontCare),
    ] {
        let found = on(DRY_RUN_9, host).resources;
        let three = found.iter().find(|c| c.resource == *"three").unwrap();
        assert!(three.options.two_primaries, "{host}");
        assert_eq!(three.options.fencing, fencing, "{host}");
    }
}

/// `resource: peers`. A peer without a connection is in (), one without a name is `?`; its hosts
/// follow in [] if they differ from its name.
fn peers(configuration: &ParsedDrbdConf) -> Vec<String> {
    let word = |p: &ConfiguredPeer| {
        let name = p.name.clone().unwrap_or_else(|| "?".to_string());
        let name = if p.hosts.concat() == name || p.name.is_none() {
            name
        } else {
            format!("{name}[{}]", p.hosts.join(" "))
        };
        if p.has_connection {
            name
        } else {
            format!("({name})")
        }
    };
    let line =
        |c: &ResourceConfig| format!("{}: {}", c.resource, join(c.peers.iter().map(word), " "));
    configuration.resources.iter().map(line).collect()
}

#[test]
fn every_other_host_of_a_resource_is_a_peer_by_the_name_of_its_connection() {
    assert_eq!(
        peers(&on(DRY_RUN_9, "alpha")),
        ["web: beta", "db: beta", "three: beta gamma", "afloat: ?"]
    );
    assert_eq!(peers(&on(PLAIN_9, "alpha")), peers(&on(DRY_RUN_9, "alpha")));
    // A stacked resource has one peer, which is two hosts.
    assert_eq!(
        peers(&on(DRY_RUN_9, "gamma")),
        [
            "three: alpha beta",
            "theirs: beta",
            "afloat: ?",
            "stack: alpha_beta[alpha beta]"
        ]
    );
    for recording in [DRY_RUN_84, PLAIN_84] {
        assert_eq!(
            peers(&on(recording, "alpha")),
            ["web: beta", "db: beta", "afloat: ?"]
        );
        assert_eq!(
            peers(&on(recording, "gamma")),
            ["theirs: beta", "afloat: ?", "stack: alpha_beta[alpha beta]"]
        );
    }
    assert_eq!(peers(&on(ONE_OF_83, "alpha")), ["web: beta"]);
    assert_eq!(peers(&on(ONE_OF_84, "dom0-b.example.org")), ["r0: dom0-a"]);
}

#[test]
fn a_host_without_a_connection_is_told_and_a_connection_may_have_a_name() {
    let one = |host: &str, connections: &str| {
        let section = |name: &str| {
            format!(
                "<host name=\"{name}\"><volume vnr=\"0\"><device minor=\"1\"/><disk>/dev/x</disk></volume></host>"
            )
        };
        let hosts: String = ["a", "b", "c d"].map(section).concat();
        let text = format!("<config><resource name=\"r\">{hosts}{connections}</resource></config>");
        peers(&parse_dump(&text, host).unwrap())
    };
    let line = "<connection><host name=\"a\"/><host name=\"b\"/></connection>\
                    <connection name=\"bc\"><path><host name=\"b\"/><host name=\"c\"/></path></connection>";
    assert_eq!(one("a", line), ["r: b (c_d[c d])"]);
    assert_eq!(one("b", line), ["r: a bc[c d]"]);
    // c and d share a section of drbd.conf, so DRBD has no connection between them.
    assert_eq!(one("c", line), ["r: (a) bc[b] (d)"]);
    assert_eq!(one("d", ""), ["r: a b (c)"]);
    // drbd-utils 9.22 take the name only as an option.
    let by_option = "<connection><host name=\"a\"/><host name=\"b\"/>\
        <section name=\"net\"><option name=\"_name\" value=\"ab\"/></section></connection>";
    assert_eq!(one("a", by_option), ["r: ab[b] (c_d[c d])"]);
}

#[test]
fn a_plain_dump_of_9_has_no_inherited_options_and_a_device_without_a_name() {
    let plain = recorded(PLAIN_9);
    assert!(plain.contains("<device minor=\"10\"></device>"));
    let found = parse_dump(&plain, "alpha").unwrap();
    assert_eq!(summary(&found), summary(&on(DRY_RUN_9, "alpha")));
    assert_eq!(found.resources[1].volumes[0].device, "/dev/drbd10");
}

#[test]
fn a_dry_run_of_84_drops_the_fencing_of_a_volume_as_its_attach_does() {
    // drbd.conf has `dont-care` for volume 1 of db; drbdadm 8.4 loses it (`expand_common`), also
    // when it attaches.
    let found = on(DRY_RUN_84, "alpha");
    assert_eq!(
        summary(&found),
        [
            "web 1 two=true resource-only auto=true",
            "db 10,11 two=false resource-and-stonith auto=true",
            "afloat 40 two=false resource-only auto=true",
        ]
    );
    assert_eq!(left_out(&found), [STACKED]);
}

#[test]
fn a_plain_dump_of_84_comes_to_the_same() {
    let plain = on(PLAIN_84, "alpha");
    assert_eq!(summary(&plain), summary(&on(DRY_RUN_84, "alpha")));
    assert_eq!(plain.resources[1].volumes[0].device, "/dev/drbd10");
}

#[test]
fn a_dry_run_of_83_has_the_protocol_as_an_attribute() {
    let found = on(DRY_RUN_83, "alpha");
    assert_eq!(
        summary(&found),
        [
            "web 1 two=true resource-only auto=true",
            "db 10 two=false dont-care auto=true"
        ]
    );
    assert_eq!(left_out(&found), [STACKED]);
}

#[test]
fn a_plain_dump_of_83_leaves_the_fencing_of_common_to_the_reader() {
    let plain = on("drbdadm-8.3-dump-xml-plain.txt", "alpha");
    assert_eq!(summary(&plain), summary(&on(DRY_RUN_83, "alpha")));
}

#[test]
fn the_resources_of_other_hosts_are_left_out_without_a_word() {
    let found = on(DRY_RUN_9, "gamma");
    let names = Vec::from_iter(found.resources.iter().map(|c| c.resource.as_str()));
    assert_eq!(
        names,
        ["three", "theirs", "afloat", "stack"],
        "on gamma the stack stands on a plain disk"
    );
}

#[test]
fn a_short_name_is_enough_unless_two_sections_have_it() {
    assert_eq!(on(ONE_OF_84, "dom0-a.example.org").resources.len(), 1);
    let text = recorded(ONE_OF_84)
        .replace("dom0-a", "dom0.one.org")
        .replace("dom0-b", "dom0.two.org");
    let found = parse_dump(&text, "dom0").unwrap();
    assert!(found.resources.is_empty() && left_out(&found)[0].contains("several of its sections"));
    assert_eq!(
        parse_dump(&text, "dom0.two.org").unwrap().resources.len(),
        1
    );
}

#[test]
fn a_resource_with_two_hosts_that_resolve_alike_is_not_used() {
    let text = recorded(ONE_OF_84).replace("dom0-b", "dom0-a.two.org");
    let found = parse_dump(&text, "dom0-a").unwrap();
    assert!(found.resources.is_empty());
    assert!(left_out(&found)[0].contains("cannot be told apart"));
}

#[test]
fn this_host_is_ours_and_a_section_for_two_hosts_is_too() {
    let text = recorded(ONE_OF_9);
    let anonymous = text.replace("alpha", "_this_host");
    assert_eq!(
        parse_dump(&anonymous, "anything").unwrap().resources.len(),
        1
    );
    // With one more connection, between two other hosts, that allows two Primaries.
    let two = text
            .replace("<host name=\"alpha\">\n", "<host name=\"alpha delta\">\n")
            .replace("\"alpha\"", "\"alpha_delta\"")
            .replace(
                "</resource>",
                "<connection><host name=\"beta\"/><host name=\"gamma\"/>\
             <section name=\"net\"><option name=\"allow-two-primaries\"/></section></connection></resource>",
            );
    for host in ["alpha", "delta"] {
        assert_eq!(
            summary(&parse_dump(&two, host).unwrap()),
            ["db 10,11 two=false dont-care auto=true"],
            "{host}"
        );
    }
    assert_eq!(
        summary(&parse_dump(&two, "beta").unwrap()),
        ["db 10,11 two=true dont-care auto=true"]
    );
}

#[test]
fn a_word_that_is_neither_yes_nor_no_is_read_the_careful_way() {
    let text = recorded(ONE_OF_84).replace("\"yes\"/>", "\"perhaps\"/>").replace(
            "</resource>",
            "<section name=\"options\"><option name=\"auto-promote\" value=\"perhaps\"/></section></resource>",
        );
    assert_eq!(
        summary(&parse_dump(&text, "dom0-a").unwrap()),
        ["r0 0 two=true dont-care auto=true"]
    );
}

#[test]
fn a_template_is_opened_and_never_closed() {
    let text = recorded(ONE_OF_9);
    let (first, rest) = text.split_once('\n').unwrap();
    let text = format!("{first}\n    <template file=\"/etc/drbd.d/t.inc\">\n{rest}");
    assert!(Document::parse(&text).is_err());
    assert_eq!(parse_dump(&text, "alpha").unwrap().resources.len(), 1);
}

#[test]
fn fencing_in_the_disk_section_counts_for_a_9_resource_too() {
    let text = recorded(ONE_OF_9).replace(
            "</resource>",
            "<section name=\"disk\"><option name=\"fencing\" value=\"resource-only\"/></section></resource>",
        );
    let found = parse_dump(&text, "alpha").unwrap();
    assert_eq!(found.resources[0].options.fencing, Fencing::ResourceOnly);
}

#[test]
fn a_resource_not_understood_does_not_hide_the_others() {
    let text = "<config><resource name=\"all\"><host name=\"a\"><device minor=\"1\"/></host></resource>\
            <resource name=\"x\"><host name=\"a\"><device minor=\"-1\"/></host></resource>\
            <resource name=\"y\"><host name=\"a\"><volume vnr=\"z\"/></host></resource>\
            <resource name=\"z\"><host name=\"a\"/></resource>\
            <resource name=\"good\"><host name=\"a\"><device minor=\"2\"/></host></resource></config>";
    let found = parse_dump(text, "a").unwrap();
    assert_eq!(summary(&found), ["good 2 two=false dont-care auto=true"]);
    assert_eq!(found.unusable_resources.len(), 4);
}

#[test]
fn a_volume_group_that_is_called_like_drbd_is_none() {
    let on = |disk: &str| {
        let text = format!(
            "<config><resource name=\"web\"><host name=\"a\"><device minor=\"1\"/><disk>{disk}</disk></host></resource></config>"
        );
        parse_dump(&text, "a").unwrap().resources.len()
    };
    for disk in ["/dev/drbdpool/web", "/dev/drbd/web", "/dev/drbd_vg/web"] {
        assert_eq!(on(disk), 1, "{disk}");
    }
    for disk in ["/dev/drbd7", "/dev/drbd_lower", "/dev/drbd/by-res/r/0"] {
        assert_eq!(on(disk), 0, "{disk}");
    }
}

#[test]
fn what_is_not_a_dump_is_refused() {
    for text in ["", "no resources", "<config>", "<html/>"] {
        assert!(parse_dump(text, "a").is_err(), "{text:?}");
    }
}

#[test]
fn each_connection_has_its_own_options_and_protocol() {
    let file = "drbdadm-9.22-dump-xml-tiebreaker-and-remote-copy.txt";
    let web = on(file, "alpha").resources.remove(0);
    assert_eq!(web.options.fencing, Fencing::DontCare);
    assert_eq!(web.options_of("beta").unwrap().fencing, Fencing::Stonith);
    assert_eq!(web.options_of("delta").unwrap().fencing, Fencing::DontCare);
    let peers: Vec<_> = web
        .peers
        .iter()
        .map(|peer| (peer.display_name(), peer.protocol.clone(), peer.diskless))
        .collect();
    assert_eq!(
        peers,
        [
            ("beta", None, false),
            ("gamma", None, true),
            ("delta", Some(Protocol::A), false)
        ]
    );
    assert_eq!(on(file, "gamma").resources[0].volumes[0].disk, NO_DISK);
}

#[test]
fn in_83_the_protocol_is_an_attribute() {
    let text = recorded(DRY_RUN_83);
    let protocol = |text: &str| {
        let found = parse_dump(text, "alpha").unwrap();
        found.resources[0].peers[0].protocol.clone()
    };
    assert_eq!(protocol(&text), None);
    let text = text.replace(r#"protocol="C""#, r#"protocol="B""#);
    assert_eq!(protocol(&text), Some(Protocol::B));
}

#[test]
fn become_primary_on_counts_for_the_hosts_that_it_names() {
    for (hosts, is_promoted) in [("both", true), ("alpha", true), ("beta", false)] {
        let startup = format!(
            r#"<section name="startup"><option name="become-primary-on" value="{hosts}"/></section></common>"#
        );
        let text = recorded(PLAIN_84).replace("</common>", &startup);
        let found = parse_dump(&text, "alpha").unwrap();
        assert_eq!(!found.promoted_at_boot.is_empty(), is_promoted, "{hosts}");
    }
}
