//! Each recording, with what is special in it; then every recording, truncated and damaged.

use super::*;
use crate::core::report::xen::ShutdownReason::{Crash, Poweroff, Suspend, Unknown};
use crate::core::report::xen::Toolstack::{Xl, Xm};
use crate::core::report::xen::{BlockDevice, Domain, ShutdownReason, Toolstack};
use crate::xen::parse::list::{DomainListing, list, uuid};
use crate::xen::testing::recorded;

fn listed(ts: Toolstack, text: &str) -> DomainListing {
    list(ts, text).unwrap_or_else(|misread| panic!("{misread:?}"))
}

/// A list with Domain-0 and this row.
fn with_row(row: &str) -> String {
    format!("{HEADER}{DOM0_ROW}{row}\n")
}

fn stored(name: &str) -> Vec<StoredDomainConfig> {
    json::domains(recorded(name)).unwrap()
}

/// The name in the guest, the target and the script.
fn words_of(disk: &DomainDisk) -> (&str, &str, Option<&str>) {
    (&disk.vdev, &disk.target, disk.script.as_deref())
}

fn named<'a>(listing: &'a DomainListing, name: &str) -> &'a Domain {
    listing
        .domains
        .iter()
        .find(|domain| domain.name == name)
        .unwrap_or_else(|| panic!("{name} is not in {listing:?}"))
}

fn shutdown_of(listing: &DomainListing, name: &str) -> Option<ShutdownReason> {
    named(listing, name).state.shutdown
}

const DOM0_ROW: &str =
    "Domain-0                                     0   700     1     r-----      46.7\n";
const HEADER: &str = "Name                                        ID   Mem VCPUs\tState\tTime(s)\n";

#[test]
fn a_running_guest_often_has_no_letter_at_all() {
    let alone = listed(Xl, recorded("xl-4.17-list-dom0-only.txt"));
    assert_eq!(alone.domains.len(), 1);
    let both = listed(Xl, recorded("xl-4.17-list-one-domu.txt"));
    let vm1 = named(&both, "vm1");
    assert_eq!((vm1.id, vm1.memory), (1, 128));
    assert!(!vm1.state.running && !vm1.state.blocked && vm1.state.is_executing());
    assert!(named(&both, "Domain-0").state.running);
}

#[test]
fn after_shutdown_w_the_domain_is_still_listed() {
    let vm1 = listed(Xl, recorded("xl-4.17-list-after-shutdown-w.txt"));
    assert_eq!(shutdown_of(&vm1, "vm1"), Some(Poweroff));
    assert!(named(&vm1, "vm1").state.paused);
}

#[test]
fn a_domain_without_a_name_is_a_domain() {
    let left = listed(Xl, recorded("xl-4.17-list-null-name-dying.txt"));
    let null = named(&left, "(null)");
    assert_eq!((null.id, null.memory), (3, 0));
    assert!(null.state.dying && !null.state.is_executing());
}

#[test]
fn a_paused_guest_does_not_execute() {
    let hog = listed(Xl, recorded("xl-4.17-list-paused-hog.txt"));
    assert!(named(&hog, "hog").state.paused && !named(&hog, "hog").state.is_executing());
}

#[test]
fn odd_states_and_a_name_longer_than_its_column() {
    let odd = listed(Xl, recorded("xl-4.20-list-odd-states.txt"));
    assert_eq!(odd.domains.len(), 9);
    assert_eq!(
        named(&odd, "a-very-long-domain-name-that-exceeds-forty-columns-x").id,
        12
    );
    assert!(named(&odd, "mail--migratedaway").state.is_suspended());
    assert_eq!(shutdown_of(&odd, "mail--migratedaway"), Some(Suspend));
    assert_eq!(shutdown_of(&odd, "crashed"), Some(Crash));
    assert_eq!(shutdown_of(&odd, "off"), Some(Poweroff));
    assert_eq!(shutdown_of(&odd, "web--incoming"), None);
    assert!(named(&odd, "web--incoming").state.paused);
    assert!(named(&odd, "old").state.dying);
    assert_eq!(named(&odd, "(null)").id, 14);
}

#[test]
fn a_list_with_more_columns_is_not_ours() {
    assert!(list(Xl, recorded("xl-4.17-list-verbose.txt")).is_err());
}

#[test]
fn usage_on_stdout_is_not_an_empty_list() {
    assert!(list(Xl, recorded("xl-4.17-list-two-operands.txt")).is_err());
    for text in ["", "\n", HEADER, "Error: no domain named x\n"] {
        assert!(list(Xl, text).is_err(), "{text:?}");
        assert!(list(Xm, text).is_err(), "{text:?}");
    }
}

#[test]
fn a_halted_managed_domain_is_no_domain() {
    let four = listed(Xm, recorded("xm-4.1-list.txt"));
    assert_eq!(four.halted, ["db"]);
    let names = Vec::from_iter(four.domains.iter().map(|it| it.name.as_str()));
    assert_eq!(
        names,
        [
            "Domain-0",
            "web",
            "migrating-mail",
            "a-very-long-domain-name-that-exceeds-forty-columns-x"
        ]
    );
    // xm shows that it is shut down, but not why.
    assert_eq!(shutdown_of(&four, "migrating-mail"), Some(Unknown));
    let three = listed(Xm, recorded("xm-3.1-list.txt"));
    assert_eq!((three.halted.len(), three.domains.len()), (1, 2));
    // The same row from xl is an error.
    assert!(list(Xl, recorded("xm-4.1-list.txt")).is_err());
}

#[test]
fn a_list_without_domain_0_is_not_whole() {
    let row = "web                                          7   512     1     -b----      33.2\n";
    for ts in [Xl, Xm] {
        let misread = list(ts, &format!("{HEADER}{row}")).unwrap_err();
        assert!(misread.contains("Domain-0"), "{misread:?}");
    }
}

#[test]
fn an_id_wider_than_its_column_shifts_the_rest() {
    let text = recorded("xm-3.1-list-four-digit-id.txt");
    let listing = listed(Xm, &with_row(text.lines().nth(1).unwrap()));
    assert_eq!(named(&listing, "web").id, 1234);
}

#[test]
fn the_oldest_list_has_a_label_behind_the_time() {
    let old = listed(Xm, recorded("xm-3.0.2-list.txt"));
    assert_eq!((named(&old, "web").id, named(&old, "web").memory), (7, 512));
}

#[test]
fn xm_takes_the_s_of_a_crashed_domain_away() {
    let row = "web                                          7   512     1     ----c-     33.2";
    assert_eq!(shutdown_of(&listed(Xm, &with_row(row)), "web"), Some(Crash));
    // xl never prints a reason without the s.
    assert!(list(Xl, &with_row(row)).is_err());
}

#[test]
fn a_row_that_is_not_understood_is_quoted() {
    for row in [
        "web                                          7   512     1     -b---X      33.2",
        "web                                          7   512     1     -b----      33,2",
        "web                                          7   512     1     -b----",
        "web                                      99999999999   512     1     -b----      33.2",
        "web                                         -1   512     1     -b----      33.2",
        "web 7 512 33.2",
        // A column is missing: this is no managed domain that is halted.
        "web                                          7   512     1                33.2",
        "web                                      7   512                33.2",
        "something else",
        "x",
    ] {
        for ts in [Xl, Xm] {
            let misread = list(ts, &with_row(row)).expect_err(row);
            assert_eq!(misread, format!("{row:?}"));
        }
    }
    // An unknown reason, perhaps of a later version, still is a shutdown.
    let later = format!("{HEADER}{DOM0_ROW}web  7  512  1  ---sZ-  33.2\n");
    assert_eq!(shutdown_of(&listed(Xl, &later), "web"), Some(Unknown));
}

#[test]
fn a_name_may_have_blanks_in_xl() {
    let row = "my domu 5                                    7   512     1     -b----      33.2";
    assert_eq!(named(&listed(Xl, &with_row(row)), "my domu 5").id, 7);
}

#[test]
fn a_list_that_was_cut_is_an_error_or_the_whole_rows_that_came() {
    let text = recorded("xl-4.20-list-odd-states.txt");
    let all = listed(Xl, text).domains;
    for end in 0..text.len() {
        if let Ok(cut) = list(Xl, &text[..end]) {
            assert!(text[..end].ends_with('\n'), "{:?}", &text[..end]);
            assert_eq!(cut.domains[..], all[..cut.domains.len()]);
            assert_eq!(cut.domains.len() + 1, text[..end].lines().count());
        }
    }
}

#[test]
fn vm_list_pads_its_names() {
    let list = recorded("xl-4.17-vm-list.txt");
    let known = "bc908e51-7967-4f22-aaba-ff61b1b5b265";
    assert_eq!(uuid(list, 1).as_deref(), Some(known));
    assert_eq!(uuid(list, 2), None);
    assert_eq!(uuid("UUID  ID  name\nnonsense\n", 1), None);
}

#[test]
fn a_host_without_shadow_paging() {
    let info = info::info(recorded("xl-4.17-info.txt")).unwrap();
    assert_eq!(info.xen_version, "4.17.7");
    assert_eq!(info.free_memory_mib, Some(816));
    let caps = info.virt_caps.clone().unwrap();
    assert!(caps.contains(&"hap".to_string()) && !caps.contains(&"shadow".to_string()));
}

#[test]
fn xm_info_has_its_colon_at_the_key() {
    let info = info::info(recorded("xm-4.1-info.txt")).unwrap();
    assert_eq!(info.xen_version, "4.1.6.1");
    assert_eq!(info.free_memory_mib, Some(9051));
    assert_eq!(info.virt_caps, Some(vec!["hvm".to_string()]));
}

#[test]
fn info_without_the_hypervisor_is_no_info() {
    assert!(info::info("host                   : dom0-a\nrelease                : 6.1\nxend_config_format     : 4\n").is_err());
    assert!(info::info("xen_major : 4\nxen_minor : x\n").is_err());
    assert!(info::info("xen_major : 4\nxen_minor : 1\nfree_memory : lots\n").is_err());
}

#[test]
fn block_devices_that_live_and_that_are_dead() {
    for (name, state) in [
        ("xl-4.17-block-list-connected.txt", 4),
        // -1 where the frontend never connected.
        ("xl-4.17-block-list-dead-since-create.txt", 6),
        // The frontend has its event channel and its ring: only the state shows that the disk is dead.
        ("xl-4.17-block-list-dead-since-migrate.txt", 6),
    ] {
        let vdev = "51712".into();
        let devices = block::block_list(Xl, recorded(name)).unwrap();
        assert_eq!(devices, [BlockDevice { vdev, state }], "{name}");
    }
}

#[test]
fn block_devices_of_xm_in_both_spacings() {
    let new = block::block_list(Xm, recorded("xm-4.1-block-list.txt")).unwrap();
    let states = Vec::from_iter(new.iter().map(|d| (d.vdev.as_str(), d.state)));
    assert_eq!(states, [("51712", 4), ("268439552", 6)]);
    let old = block::block_list(Xm, recorded("xm-3.1-block-list.txt")).unwrap();
    assert_eq!((old.len(), old[0].state), (1, 4));
    assert_eq!(block::block_list(Xm, "").unwrap(), []);
    assert!(
        block::block_list(Xl, "").is_err(),
        "xl always prints its header"
    );
    let header = "Vdev  BE handle state evt-ch ring-ref BE-path";
    let of_row = |row: &str| block::block_list(Xm, &format!("{header}\n{row}\n"));
    let unknown = of_row("51712  0    0     -1     15     8     ??").unwrap();
    assert_eq!(unknown[0].state, 0);
    assert!(of_row("51712  0    0     4     15").is_err());
}

#[test]
fn json_leaves_defaults_out() {
    let found = stored("xl-4.17-list-long-pv-phy.json");
    let vm1 = &found[0];
    // c_info has a domid as well, which is 2³² - 1.
    assert_eq!((vm1.name.as_str(), vm1.id), ("vm1", Some(1)));
    assert_eq!(vm1.kind.as_deref(), Some("pv"));
    assert_eq!(
        vm1.uuid.as_deref(),
        Some("bc908e51-7967-4f22-aaba-ff61b1b5b265")
    );
    assert!(vm1.bridges.is_empty());
    let disk = &vm1.disks[0];
    assert_eq!(words_of(disk), ("xvda", "/dev/drbd0", None));
    assert!(disk.writable && !disk.cdrom);
}

#[test]
fn a_disk_given_by_its_resource_has_a_script() {
    let found = stored("xl-4.17-list-long-pv-script-drbd.json");
    let (_, target, script) = words_of(&found[0].disks[0]);
    assert_eq!((target, script), ("r0", Some("block-drbd")));
}

#[test]
fn domain_0_is_in_the_long_list() {
    assert_eq!(stored("xl-4.17-list-long-dom0-only.json")[0].id, Some(0));
    let all = stored("xl-4.17-list-long-all.json");
    let names = Vec::from_iter(all.iter().map(|long| long.name.as_str()));
    assert_eq!(names, ["Domain-0", "vm1"]);
    assert_eq!(all[0].uuid, None);
}

#[test]
fn channels_have_names_and_scripts_have_paths() {
    let found = stored("xl-4.17-list-long-pvh-nics.json");
    let pvh1 = &found[0];
    assert_eq!(pvh1.name, "pvh1");
    assert_eq!(pvh1.kind.as_deref(), Some("pvh"));
    assert_eq!(pvh1.bridges, ["xenbr0", "xenbr1"]);
    assert_eq!(pvh1.disks[0].script.as_deref(), Some("block-drbd"));
    assert!(pvh1.disks[1].cdrom && pvh1.disks[1].target.is_empty());
    assert!(
        !pvh1.disks[2].writable,
        "readwrite is left out when it is 0"
    );
}

#[test]
fn only_bridges_of_this_dom0_are_needed() {
    for (nic, needed) in [
        ("'bridge': 'xenbr0.20'", "xenbr0.20"),
        (
            "'bridge': 'xenbr0.20', 'script': '/etc/xen/scripts/vif-openvswitch'",
            "xenbr0",
        ),
        (
            "'bridge': 'xenbr0:20:30', 'script': 'vif-openvswitch'",
            "xenbr0",
        ),
        (
            "'bridge': 'xenbr0.5:20', 'script': 'vif-openvswitch'",
            "xenbr0",
        ),
        ("'bridge': 'br1', 'script': 'vif-bridge-mtu'", "br1"),
        ("'bridge': 'xenbr0', 'script': 'vif-route'", ""),
        ("'bridge': 'xenbr0', 'backend_domname': 'net'", ""),
        ("'bridge': 'xenbr0', 'backend_domid': 3", ""),
        ("'bridge': 'xenbr0', 'backend_domid': 0", "xenbr0"),
    ] {
        let text = format!(
            "[{{'domid': 1, 'config': {{'c_info': {{'name': 'web'}}, 'nics': [{{{nic}}}]}}}}]"
        );
        let found = json::domains(&text.replace('\'', "\"")).unwrap();
        assert_eq!(found[0].bridges.concat(), needed, "{nic}");
    }
}

#[test]
fn the_first_json_wrote_every_default_out() {
    let found = stored("xl-4.2-list-long-hvm.json");
    let win = &found[0];
    assert_eq!(win.kind, Some("hvm".to_string()));
    assert_eq!(win.disks[0].script.as_deref(), Some("block-drbd"));
    assert!(win.disks[0].writable && !win.disks[0].cdrom);
    assert!(win.disks[1].cdrom && !win.disks[1].writable && win.disks[1].script.is_none());
    assert_eq!(win.bridges, ["xenbr0"]);
}

#[test]
fn the_old_format_of_xl_hides_scripts_and_is_refused() {
    let misread = json::domains(recorded("xl-4.1-list-long.sxp.txt")).unwrap_err();
    assert!(misread.contains("output_format"), "{misread:?}");
}

#[test]
fn no_configuration_is_an_empty_array() {
    assert_eq!(json::domains("[\n\n]\n\n").unwrap(), []);
    for text in [
        "",
        "{}",
        // A domain without a name.
        r#"[{"domid": 3, "config": {"b_info": {}}}]"#,
        r#"[{"domid": "x", "config": {"c_info": {"name": "a"}}}]"#,
        r#"[{"domid": 1, "config": {"c_info": {"name": "a"}, "disks": {}}}]"#,
        r#"[{"domid": 1, "config": {"c_info": {"name": "a"}, "disks": [{"vdev": "xvda", "readwrite": "maybe"}]}}]"#,
    ] {
        assert!(json::domains(text).is_err(), "{text}");
    }
}

#[test]
fn a_kind_of_guest_that_is_not_known_is_kept() {
    for (config, kind) in [
        (r#""c_info":{"type":"new","name":"a"}"#, "new"),
        (r#""c_info":{"name":"a"},"b_info":{"type.hvm":{}}"#, "hvm"),
        (r#""c_info":{"type":"pv","pvh":"True","name":"a"}"#, "pvh"),
        (r#""c_info":{"type":"pv","pvh":"False","name":"a"}"#, "pv"),
    ] {
        let found = json::domains(&format!(r#"[{{"domid":1,"config":{{{config}}}}}]"#)).unwrap();
        assert_eq!(found[0].kind.as_deref(), Some(kind), "{config}");
    }
}

#[test]
fn s_expressions_of_xm() {
    let all = sxp::domains(recorded("xm-4.1-list-long-all.sxp.txt")).unwrap();
    assert_eq!(
        Vec::from_iter(all.iter().map(|long| (long.name.as_str(), long.id))),
        [
            ("Domain-0", Some(0)),
            ("web", Some(7)),
            // Quoted, because of its plus sign.
            ("win+2003", Some(12)),
            // Managed and not running.
            ("db", None),
        ]
    );
    let web = &all[1];
    assert_eq!(web.kind, Some("pv".to_string()));
    assert_eq!(web.bridges, ["xenbr0"]);
    assert_eq!(web.disks.len(), 2);
    assert_eq!(words_of(&web.disks[0]), ("xvda", "web", Some("block-drbd")));
    assert_eq!(words_of(&web.disks[1]), ("xvdb", "/dev/drbd5", None));
    assert!(web.disks[0].writable && !web.disks[1].writable);
    let win = &all[2];
    assert_eq!(win.kind, Some("hvm".to_string()));
    assert_eq!(words_of(&win.disks[0]), ("hda", "/srv/win.img", None));
    assert_eq!(win.disks[1].target, "/srv/cd image.iso");
    assert!(win.disks[0].writable && win.disks[1].cdrom);
    assert_eq!(all[3].disks[0].target, "db");
    assert_eq!(
        sxp::domains(recorded("xm-4.1-list-long-one.sxp.txt")).unwrap()[0],
        all[1]
    );
}

#[test]
fn s_expressions_that_are_not_whole_are_errors() {
    for text in [
        "(domain",
        ")",
        "(domain (name web)",
        "(domain (name 'web))",
        "(vm (name web))",
        "(domain (domid 3))",
        "web",
        "(domain (name w) (device))",
    ] {
        assert!(sxp::domains(text).is_err(), "{text}");
    }
    assert!(sxp::domains(&"(".repeat(100_000)).is_err());
    let quoted = sxp::domains(r#"(domain (name 'a\'b\\c\x41\n') (description "it's"))"#).unwrap();
    assert_eq!(quoted[0].name, "a'b\\cA\n");
    // An empty drive, and the forms of a tap.
    let forms = sxp::domains(
        "(domain (name a) (device (vbd (dev hdc:cdrom) (uname '') (mode r))) (device (tap (dev xvda) (uname tap:aio:/x) (mode w)))
         (device (tap (dev xvdb) (uname tap:aio) (mode w))) (device (vbd (dev ioemu:hdb) (uname phy:/dev/drbd/by-res/a) (mode w))))",
    )
    .unwrap();
    let disks = forms[0].disks.iter();
    assert_eq!(
        Vec::from_iter(disks.map(|d| (d.vdev.as_str(), d.target.as_str()))),
        [
            ("hdc", ""),
            ("xvda", "/x"),
            ("xvdb", "aio"),
            ("hdb", "/dev/drbd/by-res/a")
        ]
    );
}

type Parsers = fn(&str);

/// Every recording with its parser.
fn all() -> [(&'static str, Parsers); 23] {
    [
        (recorded("xl-4.17-list-dom0-only.txt"), lists),
        (recorded("xl-4.17-list-one-domu.txt"), lists),
        (recorded("xl-4.17-list-null-name-dying.txt"), lists),
        (recorded("xl-4.20-list-odd-states.txt"), lists),
        (recorded("xm-4.1-list.txt"), lists),
        (recorded("xm-3.1-list.txt"), lists),
        (recorded("xm-3.1-list-four-digit-id.txt"), lists),
        (recorded("xm-3.0.2-list.txt"), lists),
        (recorded("xl-4.17-list-verbose.txt"), lists),
        (recorded("xl-4.17-list-two-operands.txt"), lists),
        (recorded("xl-4.17-vm-list.txt"), lists),
        (recorded("xl-4.17-info.txt"), infos),
        (recorded("xm-4.1-info.txt"), infos),
        (recorded("xl-4.17-block-list-connected.txt"), blocks),
        (recorded("xl-4.17-block-list-dead-since-create.txt"), blocks),
        (recorded("xm-4.1-block-list.txt"), blocks),
        (recorded("xm-3.1-block-list.txt"), blocks),
        (recorded("xl-4.17-list-long-all.json"), jsons),
        (recorded("xl-4.17-list-long-pvh-nics.json"), jsons),
        (recorded("xl-4.2-list-long-hvm.json"), jsons),
        (recorded("xl-4.1-list-long.sxp.txt"), sxps),
        (recorded("xm-4.1-list-long-one.sxp.txt"), sxps),
        (recorded("xm-4.1-list-long-all.sxp.txt"), sxps),
    ]
}

fn lists(text: &str) {
    let _ = (list(Xl, text), list(Xm, text), uuid(text, 1));
}

fn blocks(text: &str) {
    let _ = (block::block_list(Xl, text), block::block_list(Xm, text));
}

fn infos(text: &str) {
    let _ = info::info(text);
}

fn jsons(text: &str) {
    let _ = json::domains(text);
}

fn sxps(text: &str) {
    let _ = sxp::domains(text);
}

#[test]
fn no_parser_panics_on_a_recording_cut_at_any_byte() {
    for (text, parse) in all() {
        for end in 0..=text.len() {
            parse(&String::from_utf8_lossy(&text.as_bytes()[..end]));
        }
    }
}

#[test]
fn a_cut_configuration_is_never_taken_for_a_smaller_one() {
    let text = recorded("xl-4.17-list-long-all.json");
    let whole = text.trim_end().len();
    for end in 0..whole {
        assert!(json::domains(&text[..end]).is_err(), "{end}");
    }
    let text = recorded("xm-4.1-list-long-one.sxp.txt");
    let whole = text.trim_end().len();
    for end in text.find('(').unwrap() + 1..whole {
        assert!(sxp::domains(&text[..end]).is_err(), "{end}");
    }
}

#[test]
fn no_parser_panics_on_damaged_recordings() {
    use crate::core::property::check;
    use proptest::prelude::*;
    use proptest::sample::{Index, select};

    #[derive(Debug, Clone)]
    enum Edit {
        Insert(&'static str),
        Truncate,
        Remove,
    }
    const BITS: [&str; 16] = [
        "(",
        ")",
        "'",
        "\"",
        "\\",
        "\\x",
        "\n",
        " ",
        "\t",
        "-",
        "é",
        "\u{0}",
        "99999999999999999999",
        "}",
        "[",
        ":",
    ];
    let edit = prop_oneof![
        select(&BITS[..]).prop_map(Edit::Insert),
        Just(Edit::Truncate),
        Just(Edit::Remove),
    ];
    let recording = select(all().map(|(text, _)| text).to_vec());
    let edits = prop::collection::vec((any::<Index>(), edit), 1..=4);
    check(1000, (recording, edits), |(recording, edits)| {
        let mut text = recording.to_string();
        for (place, edit) in edits {
            let at = text.floor_char_boundary(place.index(text.len() + 1));
            match edit {
                Edit::Insert(bit) => text.insert_str(at, bit),
                Edit::Remove if at < text.len() => drop(text.remove(at)),
                Edit::Truncate | Edit::Remove => text.truncate(at),
            }
        }
        for parse in [lists, blocks, infos, jsons, sxps] {
            parse(&text);
        }
    });
}
