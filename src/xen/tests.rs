//! Which commands are run, in which order, and what becomes of their output.

use super::*;
use crate::core::report::xen::Toolstack::{Xl, Xm};
use crate::system::fake::FakeSystem;
use crate::xen::testing::recorded;

#[derive(Clone, Copy)]
enum Reply {
    /// Exit code, standard output, standard error.
    Says(i32, &'static str, &'static str),
    NotThere,
    TooLate,
}
use Reply::{NotThere, Says, TooLate};

/// A command, and what it does.
type Line = (&'static str, Reply);

/// Runs `test` on a system with these replies, and checks that all commands were run in order.
fn play<T>(script: &[Line], test: impl FnOnce(&dyn System) -> T) -> T {
    let mut system = FakeSystem::new();
    for &(command, reply) in script {
        system = match reply {
            Says(code, stdout, stderr) => system.answers(command, code, stdout, stderr),
            NotThere => system.missing(command),
            TooLate => system.hangs(command),
        };
    }
    let result = test(&system);
    let commands = Vec::from_iter(script.iter().map(|(command, _)| *command));
    assert_eq!(system.command_lines(), commands);
    result
}

/// A command that succeeds with this recording.
fn prints(command: &'static str, recording: &str) -> Line {
    (command, Says(0, recorded(recording), ""))
}

fn xl_info() -> Line {
    prints("xl info", "xl-4.17-info.txt")
}

fn xend_down() -> Reply {
    Says(1, "", recorded("xm-4.1-info-xend-down.stderr.txt"))
}

fn dom0_only() -> Line {
    prints("xl list", "xl-4.17-list-dom0-only.txt")
}

fn with_vm1() -> Line {
    prints("xl list", "xl-4.17-list-one-domu.txt")
}

fn detected(script: &[Line], wanted: Option<Toolstack>) -> Result<Toolstack, XenError> {
    play(script, |system| detect_toolstack(system, wanted))
}

#[test]
fn xm_rules_where_xend_answers() {
    let xm_info = prints("xm info", "xm-4.1-info.txt");
    assert_eq!(detected(&[xm_info], None).unwrap(), Xm);
}

#[test]
fn xl_rules_where_there_is_no_xm_or_no_xend() {
    let refusal = "ERROR:  A different toolstack (xl) have been selected!\n";
    for xm in [NotThere, xend_down(), Says(1, "", refusal)] {
        assert_eq!(detected(&[("xm info", xm), xl_info()], None).unwrap(), Xl);
    }
}

#[test]
fn an_xend_that_hangs_is_not_passed_over() {
    let error = detected(&[("xm info", TooLate)], None).unwrap_err();
    assert!(matches!(error, XenError::Unclear(_)), "{error}");
}

#[test]
fn without_a_toolstack_both_are_quoted() {
    let xl = recorded("xl-4.17-list-not-root.stderr.txt");
    let script = [("xm info", NotThere), ("xl info", Says(1, "", xl))];
    let error = detected(&script, None).unwrap_err().to_string();
    assert!(
        error.contains("xm: not found on this host")
            && error.contains("xl info")
            && error.contains("Permission denied"),
        "{error}"
    );
}

#[test]
fn a_wish_is_only_looked_at() {
    assert_eq!(detected(&[xl_info()], Some(Xl)).unwrap(), Xl);
    let error = detected(&[("xm info", xend_down())], Some(Xm)).unwrap_err();
    assert!(matches!(error, XenError::NoToolstack(_)), "{error}");
}

#[test]
fn xl_info_exits_0_without_a_hypervisor() {
    let half = "host                   : a\nxend_config_format     : 4\n";
    let error = |stderr| play(&[("xl info", Says(0, half, stderr))], |it| info(it, Xl));
    let away = error("libxl_get_version_info failed.\n").unwrap_err();
    assert!(matches!(away, XenError::NoToolstack(_)), "{away}");
    let odd = error("").unwrap_err();
    assert!(matches!(odd, XenError::Unclear(_)), "{odd}");
}

#[test]
fn an_old_xl_tells_the_uuid_in_a_list_of_its_own() {
    let known = "bc908e51-7967-4f22-aaba-ff61b1b5b265";
    let list = [prints("xl vm-list", "xl-4.17-vm-list.txt")];
    let long = |id| StoredDomainConfig {
        id: Some(id),
        uuid: Some("made-up".into()),
        ..StoredDomainConfig::default()
    };
    let of_old_xl = |id| play(&list, |it| uuid(it, Xl, "4.4.1", &long(id)));
    assert_eq!(of_old_xl(1).as_deref(), Some(known));
    assert_eq!(of_old_xl(99), None);
    for (ts, xen) in [(Xl, "4.17.7"), (Xm, "4.1.2")] {
        assert_eq!(play(&[], |it| uuid(it, ts, xen, &long(1))), long(1).uuid);
    }
}

#[test]
fn an_empty_answer_is_not_an_empty_host() {
    let error = play(&[("xl list", Says(0, "", ""))], |it| domains(it, Xl)).unwrap_err();
    assert!(matches!(error, XenError::Unclear(_)), "{error}");
    assert!(
        error.to_string().starts_with("xl list: not understood"),
        "{error}"
    );
    let script = [("xm list --long", Says(0, "", ""))];
    let answer = play(&script, |it| it.run(&argv::list_long(Xm, None)));
    let error = parse_all_stored_configs(Xm, answer).unwrap_err();
    assert!(matches!(error, XenError::Unclear(_)), "{error}");
}

fn stored(line: Line, toolstack: Toolstack, id: u32) -> Result<StoredDomainConfig, XenError> {
    play(&[line], |system| stored_config(system, toolstack, id))
}

#[test]
fn one_long_answer() {
    let vm1 = prints("xl list -l 1", "xl-4.17-list-long-pv-phy.json");
    assert_eq!(stored(vm1, Xl, 1).unwrap().name, "vm1");
    let none = stored(("xl list -l 1", Says(0, "[\n\n]\n\n", "")), Xl, 1).unwrap_err();
    assert!(matches!(none, XenError::Unclear(_)), "{none}");
    let absent = recorded("xl-4.17-list-unknown-name.stderr.txt");
    let absent = stored(("xl list -l 99", Says(1, "", absent)), Xl, 99).unwrap_err();
    assert!(matches!(absent, XenError::UnknownDomain(_)), "{absent}");
    let web = prints("xm list --long 7", "xm-4.1-list-long-one.sxp.txt");
    assert_eq!(stored(web, Xm, 7).unwrap().id, Some(7));
}

#[test]
fn a_configuration_that_cannot_be_read_is_not_an_absent_domain() {
    for empty in ["[]\n\n", "[\n\n]\n\n"] {
        let error = stored(("xl list -l 1", Says(0, empty, "")), Xl, 1).unwrap_err();
        assert!(matches!(error, XenError::Unclear(_)), "{empty:?}: {error}");
    }
}

#[test]
fn xm_may_answer_with_a_domain_of_that_name() {
    let web = recorded("xm-4.1-list-long-one.sxp.txt");
    let error = stored(("xm list --long 12", Says(0, web, "")), Xm, 12).unwrap_err();
    assert!(
        error.to_string().ends_with("no configuration of 12"),
        "{error}"
    );
}

#[test]
fn block_list_exits_0_for_an_unknown_domain() {
    let header = "Vdev  BE  handle state evt-ch ring-ref BE-path                       \n";
    let devices = |line, id| play(&[line], |it| block_devices(it, Xl, id));
    let unknown = Says(0, header, "9 is an invalid domain identifier\n");
    let error = devices(("xl block-list 9", unknown), 9).unwrap_err();
    assert!(matches!(error, XenError::UnknownDomain(_)));
    // `xl` does not check whether the id exists, so an empty list proves nothing.
    let empty = ("xl block-list 9", Says(0, header, ""));
    assert_eq!(devices(empty, 9).unwrap(), []);
    let dead = recorded("xl-4.17-block-list-dead-since-create.txt");
    let dead = ("xl block-list 5", Says(0, dead, ""));
    assert_eq!(devices(dead, 5).unwrap()[0].state, 6);
}

fn create(script: &[Line], config: &str) -> Result<String, XenError> {
    let call = create_call(Xl, config, 512, "domu-web")?;
    parse_create_output(Xl, &call, play(script, |system| system.run(&call)))
}

#[test]
fn a_creation_and_what_it_says() {
    let text = recorded("xl-4.17-create.stderr.txt");
    let script = [("xl create /etc/xen/vm1.cfg", Says(0, "", text))];
    let made = create(&script, "/etc/xen/vm1.cfg").unwrap();
    assert_eq!(made, "Parsing config from /etc/xen/vm1.cfg");
    for bad in ["web", "", "-n", "/etc/xen/a=b", "/x\ny"] {
        let refused = create(&[], bad);
        assert!(matches!(refused, Err(XenError::Failed(_))), "{bad:?}");
    }
}

#[test]
fn a_failed_creation_says_why() {
    let failure = |reply| create(&[("xl create /c", reply)], "/c").unwrap_err();
    let stderr = recorded("xl-4.17-create-block-drbd-failed.stderr.txt");
    let error = failure(Says(3, "", stderr)).to_string();
    assert!(
        error.starts_with("xl create /c: exit 3: DRBD did not let"),
        "{error}"
    );
    let stderr = recorded("xl-4.17-create-no-such-file.stderr.txt");
    let error = failure(Says(3, "", stderr)).to_string();
    assert!(error.ends_with("No such file or directory"), "{error}");
    let late = failure(TooLate);
    assert_eq!(
        late.to_string(),
        "xl create /c: no answer within 300 s, ended"
    );
    let beside = recorded("xl-4.4-xend-running.stderr.txt");
    let error = failure(Says(1, "", beside));
    assert!(
        matches!(error, XenError::Failed(_)) && error.to_string().contains("use xm, or stop xend"),
        "{error}"
    );
}

#[test]
fn a_destruction_looks_before_and_after() {
    let destroyed = |script: &[Line]| play(script, |it| destroy(it, Xl, 1, "vm1"));
    let between = |reply, after| destroyed(&[with_vm1(), ("xl destroy 1", reply), after]);
    assert_eq!(between(Says(0, "", ""), dom0_only()).unwrap(), None);
    // The domain ended between the list and the command.
    let gone = recorded("xl-4.17-destroy-unknown.stderr.txt");
    assert_eq!(between(Says(1, "", gone), dom0_only()).unwrap(), None);
    assert_eq!(destroyed(&[dom0_only()]).unwrap(), None);
    let failed = between(Says(1, "", "destroy failed (rc=-3)\n"), with_vm1());
    assert!(matches!(failed, Err(XenError::Failed(_))));
}

#[test]
fn a_domain_that_is_still_suspended_after_xl_resume_is_woken_otherwise() {
    let suspended = prints("xl list", "xl-4.20-list-odd-states.txt");
    let saved = ("xl save -c 5 /dev/null", Says(0, "", ""));
    // Up to 4.19 the command does not exist; later it exits 0 in any case.
    for resumed in [Says(1, "", "command not implemented\n"), Says(0, "", "")] {
        let script = [suspended, ("xl resume 5", resumed), suspended, saved];
        play(&script, |it| resume_suspended(it, 5, "mail--migratedaway")).unwrap();
    }
}

#[test]
fn a_disk_without_brackets_is_no_domu_without_disks() {
    let text =
        "/etc/xen/web.cfg:3: warning: parameter `disk' is a single value but should be a list\n";
    let json = "{\"c_info\": {\"name\": \"web\"}}";
    let script = [("xl create -n -q /etc/xen/web.cfg", Says(0, json, text))];
    let error = play(&script, |it| config(it, Xl, "/etc/xen/web.cfg")).unwrap_err();
    assert_eq!(error.to_string(), text.trim_end());
}

#[test]
fn a_destroyed_domain_may_linger_without_a_name() {
    let null = prints("xl list", "xl-4.17-list-null-name-dying.txt");
    let text = recorded("xl-4.17-destroy-null-name.stderr.txt");
    let script = [null, ("xl destroy 3", Says(0, "", text)), null];
    let lingering = play(&script, |it| destroy(it, Xl, 3, "(null)")).unwrap();
    assert!(lingering.unwrap().state.dying);
}

#[test]
fn a_command_never_hits_another_domain() {
    let refused = |id, name: &str| match play(&[with_vm1()], |it| destroy(it, Xl, id, name)) {
        Err(XenError::Failed(text)) if text.ends_with("nothing was done") => text,
        other => panic!("{other:?}"),
    };
    // The id has another name now.
    assert!(refused(1, "web").contains("it is \"vm1\""));
    // The guest rebooted and has another id.
    assert!(refused(9, "vm1").contains("has the id 1 now"));
    // Domain-0, by its right name.
    assert!(refused(0, "Domain-0").contains("this host itself"));
    // A list that is not understood stops the command.
    let script = [("xl list", Says(0, "", ""))];
    let stopped = play(&script, |it| destroy(it, Xl, 1, "vm1"));
    assert!(matches!(stopped, Err(XenError::Unclear(_))));
}

#[test]
fn xm_takes_a_number_for_a_name_first() {
    const HALTED_7: &str =
        "Name                                        ID   Mem VCPUs      State   Time(s)
Domain-0                                     0  1024     4     r-----   1179.4
web                                          7   512     1     -b----     33.2
7                                               2048     2                 0.0
";
    let script = [("xm list", Says(0, HALTED_7, ""))];
    let error = play(&script, |it| destroy(it, Xm, 7, "web")).unwrap_err();
    assert!(
        error.to_string().contains("xm would take that one"),
        "{error}"
    );
}

#[test]
fn the_smaller_commands_check_as_well() {
    let script = [with_vm1(), ("xl unpause 1", Says(0, "", ""))];
    play(&script, |it| unpause(it, Xl, 1, "vm1")).unwrap();
    let xm_list = prints("xm list", "xm-4.1-list.txt");
    let script = [xm_list, ("xm rename 7 web2", Says(0, "", ""))];
    let web2 = "web2".parse().unwrap();
    play(&script, |it| rename(it, Xm, 7, "web", &web2)).unwrap();
    for (toolstack, list) in [(Xl, with_vm1()), (Xm, xm_list)] {
        assert!(matches!(
            play(&[list], |it| unpause(it, toolstack, 42, "vm1")),
            Err(XenError::Failed(text)) if text.ends_with("nothing was done")
        ));
    }
}

#[test]
fn an_unknown_domain_of_xm() {
    let text = recorded("xm-4.1-unknown-domain.stderr.txt");
    let error = stored(("xm list --long 99", Says(3, "", text)), Xm, 99).unwrap_err();
    assert!(matches!(error, XenError::UnknownDomain(_)), "{error}");
}
