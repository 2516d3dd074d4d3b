//! Debian's `fence_ipmilan` against `ipmi_sim`, a simulated BMC on loopback, whose switch belongs to
//! a simulated host.

#![expect(
    clippy::disallowed_methods,
    reason = "the commands are run as a person runs them"
)]

use sim::processes::{Folder, Programs};
use sim::{DiskForm, Lab};
use std::fs;
use std::net::UdpSocket;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use tempfile::TempDir;
use xen_drbd::core::drbd::DrbdVersion;
use xen_drbd::core::report::xen::Toolstack;

/// web runs on dom0-alpha, which has the BMC.
struct PairWithBmc {
    folder: Folder,
    bmc: Child,
    port: u16,
    temp: TempDir,
}

impl PairWithBmc {
    fn new() -> PairWithBmc {
        let temp = tempfile::tempdir().unwrap();
        let programs = Programs {
            lab: Programs::lab_beside_test().unwrap(),
            tool: env!("CARGO_BIN_EXE_xen-drbd").into(),
        };
        let lab = Lab::pair(DrbdVersion::V84, Toolstack::Xl, DiskForm::Script);
        let fleet = temp.path().join("fleet");
        let folder = Folder::make(&fleet, lab, &programs).unwrap();
        // The lab's own agent would hide Debian's.
        fs::remove_file(fleet.join("hosts/dom0-beta/bin/fence_ipmilan")).unwrap();
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        let port = socket.local_addr().unwrap().port();
        drop(socket);
        let pull_plug = format!(
            "'{}' --dir '{}' power off dom0-alpha",
            programs.lab.display(),
            fleet.display()
        );
        let bmc = start_bmc(temp.path(), port, &pull_plug);
        PairWithBmc {
            folder,
            bmc,
            port,
            temp,
        }
    }

    fn write_table(&self, password_option: &str) {
        let path = self.folder.root("dom0-beta").join("etc/xen/power-tab.txt");
        let line = format!(
            "dom0-alpha fence_ipmilan ip=127.0.0.1 ipport={} lanplus=1 cipher=3 username=fence {password_option}\n",
            self.port
        );
        fs::write(&path, line).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
    }

    /// Types a command on dom0-beta.
    fn expect(&self, command: &str, code: i32, words: &str) {
        let argv: Vec<&str> = command.split(' ').collect();
        let mut process = self.folder.command("dom0-beta", &argv);
        // As under Pacemaker. An agent that inherited this would never time out.
        process.env("PCMK_service", "pacemaker-fenced");
        let output = process.output().unwrap();
        let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let said = said.split_whitespace().collect::<Vec<_>>().join(" ");
        assert_eq!(output.status.code(), Some(code), "{command}: {said}");
        assert!(said.contains(words), "{command}: {said}");
        assert!(!said.contains("s3cret"), "{command}: {said}");
    }
}

impl Drop for PairWithBmc {
    fn drop(&mut self) {
        let _ = self.bmc.kill();
        let _ = self.bmc.wait();
    }
}

/// The host is off while the file `off` exists. The BMC ignores orders while `stuck` exists.
fn start_bmc(folder: &Path, port: u16, pull_plug: &str) -> Child {
    let switch = format!(
        r#"case "$*" in
"get power") test -e off && echo power:0 || echo power:1 ;;
"set power 0") test -e stuck || {{ {pull_plug} >/dev/null && touch off; }} ;;
"set power 1") rm -f off ;;
esac
"#
    );
    let lan = format!(
        r#"name "alpha"
set_working_mc 0x20
startlan 1
addr 127.0.0.1 {port}
priv_limit admin
allowed_auths_admin md5
guid 0123456789abcdef0123456789abcdef
endlan
chassis_control "sh switch.sh"
user 2 true "fence" "s3cret!" admin 4 md5
"#
    );
    let controller =
        "mc_setbmc 0x20\nmc_add 0x20 0 no-device-sdrs 1 1 0 0x80 0 0\nmc_enable 0x20\n";
    fs::write(folder.join("switch.sh"), switch).unwrap();
    fs::write(folder.join("lan.conf"), lan).unwrap();
    fs::write(folder.join("controller.emu"), controller).unwrap();
    Command::new("ipmi_sim")
        .args(["-n", "-c", "lan.conf", "-f", "controller.emu", "-s", "."])
        .current_dir(folder)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn()
        .expect("ipmi_sim, of the package openipmi")
}

#[test]
#[ignore = "needs fence-agents, ipmitool and openipmi"]
fn the_real_agent_switches_a_cut_off_host_off() {
    const FAILOVER: &str = "xen-migrate failover ALL --host dom0-alpha --power-off --yes";
    let pair = PairWithBmc::new();
    pair.write_table("password=not-s3cret");
    pair.expect("xen-migrate power dom0-alpha", 4, "Unable to obtain");
    // The agent repeats an option that it does not know, with its value.
    pair.write_table("password='s3cret!' pasword=s3cret");
    pair.expect("xen-migrate check", 0, "Did you mean password?");
    pair.expect("xen-migrate power dom0-alpha", 0, "dom0-alpha is on.");

    let cut = |lab: &Lab| {
        lab.with(|fleet| fleet.cut("dom0-alpha", "dom0-beta", true, true, None));
        lab.pass(60_000);
    };
    pair.folder.with(cut).unwrap();
    let stuck = pair.temp.path().join("stuck");
    fs::write(&stuck, "").unwrap();
    pair.expect(FAILOVER, 1, "Timed out waiting to power OFF");
    fs::remove_file(&stuck).unwrap();
    pair.expect(FAILOVER, 0, "web is now running on dom0-beta");
    let is_on = |lab: &Lab| lab.with(|fleet| fleet.host("dom0-alpha").powered);
    assert!(!pair.folder.with(is_on).unwrap());
    pair.expect("xen-migrate power dom0-alpha", 0, "dom0-alpha is off.");
    pair.expect("xen-migrate power dom0-alpha on", 0, "dom0-alpha is on.");
}
