//! What `xl create -n` and `xl list -l` report of a config. These rules were read in Xen's source
//! (`xl_parse.c`, `libxl_nic.c`, `libxl_types.idl`).

use crate::*;
use serde_json::Value;
use sim::model::Version;

const HOST: &str = "dom0-a";
const DRY_RUN: &str = "xl create -n -q /etc/xen/web.cfg";

fn host_with_config(settings: &str) -> Lab {
    let lab = Lab::new(1);
    lab.host(HOST, DrbdVersion::V84, Toolstack::Xl);
    let text = format!("name = 'web'\nmemory = 512\n{settings}\n");
    lab.put(HOST, "/etc/xen/web.cfg", &text);
    lab
}

/// The config as a dry run prints it, and as the running domain has it.
fn reports(lab: &Lab) -> [Value; 2] {
    let json = |command| serde_json::from_str::<Value>(&out(lab, HOST, command)).unwrap();
    let dry_run = json(DRY_RUN);
    out(lab, HOST, "xl create /etc/xen/web.cfg");
    [dry_run, json("xl list -l web")[0]["config"].take()]
}

#[test]
fn maxmem_is_the_memory_unless_the_config_has_its_own() {
    for (setting, mib) in [
        ("", 512),
        ("maxmem = 2048", 2048),
        ("maxmem = '1024'", 1024),
    ] {
        for report in reports(&host_with_config(setting)) {
            assert_eq!(report["b_info"]["max_memkb"], mib * 1024, "{setting}");
            assert_eq!(report["b_info"]["target_memkb"], 512 * 1024, "{setting}");
        }
    }
}

#[test]
fn on_crash_has_the_name_of_libxl_and_is_left_out_if_it_is_the_default() {
    for (setting, action) in [
        ("", None),
        ("on_crash = 'destroy'", None),
        ("on_crash = 'restart'", Some("restart")),
        ("on_crash = 'rename-restart'", Some("restart_rename")),
        ("on_crash = 'coredump-destroy'", Some("coredump_destroy")),
    ] {
        for report in reports(&host_with_config(setting)) {
            assert_eq!(report["on_crash"].as_str(), action, "{setting}");
        }
    }
}

#[test]
fn the_script_of_a_card_stays_as_written_and_only_a_domain_has_the_default() {
    let lab = host_with_config("vif = [ 'bridge=xenbr0', 'script=vif-route' ]");
    let [dry_run, domain] = reports(&lab);
    assert_eq!(dry_run["nics"][0].get("script"), None);
    assert_eq!(domain["nics"][0]["script"], "/etc/xen/scripts/vif-bridge");
    for report in [dry_run, domain] {
        assert_eq!(report["nics"][1]["script"], "vif-route");
    }
}

#[test]
fn the_vlan_of_a_card_is_known_from_4_19_on() {
    for (minor, vlan, warning) in [
        (18, None, "unrecognized argument `vlan=10p/20'\n"),
        (19, Some("10p/20"), ""),
    ] {
        let lab = host_with_config("vif = [ 'bridge=xenbr0', 'bridge=xenbr0,vlan=10p/20' ]");
        lab.with(|f| f.host_mut(HOST).xl = Some(Version::new(4, minor)));
        assert_eq!(sh(&lab, HOST, DRY_RUN).err, warning);
        for report in reports(&lab) {
            assert_eq!(report["nics"][0].get("vlan"), None);
            assert_eq!(report["nics"][1]["vlan"].as_str(), vlan);
        }
    }
}
