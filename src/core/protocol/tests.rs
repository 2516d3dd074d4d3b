use super::*;

fn ok(text: &str) -> Request {
    parse(Some(text)).unwrap_or_else(|e| panic!("{text}: {e}"))
}

#[test]
fn requests_are_parsed_as_they_were_written() {
    for text in [
        "xen-migrate/1 ping",
        "xen-migrate/1 from=dom0-alpha ping",
        "xen-migrate/1 from=dom0-alpha look web",
        "xen-migrate/1 from=dom0-alpha look web r0 r1",
        "xen-migrate/1 from=dom0-alpha looks web=r0,r1 mail= db=r2",
        "xen-migrate/1 from=dom0-alpha survey",
        "xen-migrate/1 from=dom0-alpha survey web mail=r0,r1",
        "xen-migrate/1 from=dom0-alpha survey @health web=r0",
        "xen-migrate/1 from=dom0-alpha hear dom0-beta dom0-gamma",
        "xen-migrate/1 from=dom0-alpha not-dead dom0-gamma",
        "xen-migrate/1 from=dom0-alpha outdate r0",
        "xen-migrate/1 from=dom0-alpha outdate-if bid r0/8/ r1/10,12/6",
        "xen-migrate/1 from=dom0-alpha protect r0 r1",
        "xen-migrate/1 from=dom0-alpha moved r0 2 dom0-alpha dom0-gamma",
        "xen-migrate/1 from=dom0-alpha details cpuid pools root-ssh domu=web file=2f61",
        "xen-migrate/1 from=dom0-alpha do web expect=r0,r1 open=r0 open=r1 primary=r0",
        "xen-migrate/1 from=dom0-alpha send web --live",
        "xen-migrate/1 from=dom0-alpha settle web",
        "xen-migrate/1 from=dom0-alpha glance web",
        "xen-migrate/1 from=dom0-alpha lifecycle web stop 300",
        "xen-migrate/1 from=dom0-alpha receive web dom0-beta xl -t migrate-receive -e",
        "xen-migrate/1 from=dom0-alpha receive web promote=r0 primary=r0,r1 dom0-beta xl migrate-receive",
        "xen-migrate/1 from=dom0-alpha receive web primary=r1 dom0-beta xl migrate-receive",
        "xen-migrate/1 from=dom0-alpha receive web stream=frames primary=r1 dom0-beta xl migrate-receive",
        "xl migrate-receive",
        "xl -t -T -vvv migrate-receive -e -d -p",
    ] {
        assert_eq!(ok(text).to_string(), text);
    }
}

#[test]
fn a_config_is_not_shown_even_if_the_request_is_refused() {
    let secret = hex(b"vncpasswd = 'dummy123'");
    let request = format!("xen-migrate/1 from=a keep web {secret}");
    for bad in [
        request.clone(),
        format!("{request} more"),
        request.clone() + &secret.repeat(5000),
    ] {
        let refusal = parse(Some(&bad)).unwrap_err().to_string();
        assert!(!refusal.contains(&secret[..8]), "{refusal}");
    }
}

#[test]
fn a_long_inquiry_is_sent_in_parts() {
    let whole = Inquiry {
        disks: ["/dev/guests/web".to_string()].into(),
        cpuid: true,
        files: (0..300).map(|n| format!("/srv/images/{n} é.iso")).collect(),
        ..Inquiry::default()
    };
    let mut sum = Inquiry::default();
    for part in split_inquiry(&whole) {
        let from = Some("dom0-alpha".parse().unwrap());
        let sent = Request {
            wants_tags: false,
            from,
            kind: RequestKind::Details(part),
        }
        .to_string();
        let RequestKind::Details(part) = ok(&sent).kind else {
            panic!("{sent}")
        };
        sum.cpuid |= part.cpuid;
        sum.files.extend(part.files);
        sum.disks.extend(part.disks);
    }
    assert_eq!(sum, whole);
}

#[test]
fn what_xl_appends_to_its_transport_makes_a_request() {
    let checks = ReceiveChecks {
        to_promote: vec!["r0".parse().unwrap()],
        must_be_primary: vec!["r0".parse().unwrap(), "r1".parse().unwrap()],
        shared_resources: vec!["big".parse().unwrap()],
    };
    let mut words = start_of_receive_request(
        &"dom0-alpha".parse().unwrap(),
        &"web".parse().unwrap(),
        true,
        &checks,
    );
    words.extend(["dom0-beta", "xl", "migrate-receive"].map(String::from));
    let request = ok(&words.join(" "));
    let incoming = Some(IncomingDomu {
        domu: "web".parse().unwrap(),
        host: "dom0-beta".parse().unwrap(),
        has_frames: true,
        checks,
    });
    assert_eq!(
        request.kind,
        RequestKind::Receive {
            incoming,
            xl_arguments: vec!["migrate-receive".into()]
        }
    );
}

#[test]
fn anything_else_is_refused() {
    for text in [
        "id",
        "/bin/sh",
        "xl list",
        "xl migrate-receive; id",
        "xl migrate-receive -e $(id)",
        "xl -x migrate-receive",
        "xl destroy web",
        "xl migrate-receive web",
        "xen-migrate/1",
        "xen-migrate/1 from=-x ping",
        "xen-migrate/1 ping web",
        "xen-migrate/1 look",
        "xen-migrate/1 look ALL",
        "xen-migrate/1 look web;id",
        "xen-migrate/1 look web all",
        "xen-migrate/1 looks",
        "xen-migrate/1 looks web=r0,",
        "xen-migrate/1 looks web=r0;id",
        "xen-migrate/1 looks ALL=",
        "xen-migrate/1 not-dead",
        "xen-migrate/1 not-dead -oProxyCommand=id",
        "xen-migrate/1 hear",
        "xen-migrate/1 hear -oProxyCommand=id",
        "xen-migrate/1 moved r0 2",
        "xen-migrate/1 moved r0 -2 dom0-alpha",
        "xen-migrate/1 outdate",
        "xen-migrate/1 outdate r0 r1",
        "xen-migrate/1 outdate all",
        "xen-migrate/1 outdate-if bid",
        "xen-migrate/1 outdate-if older r0//6",
        "xen-migrate/1 outdate-if older r0/8",
        "xen-migrate/1 outdate-if always r0/8/6",
        "xen-migrate/1 protect",
        "xen-migrate/1 protect all",
        "xen-migrate/1 do web",
        "xen-migrate/1 survey web=r0,",
        "xen-migrate/1 survey web=r0;id",
        "xen-migrate/1 survey ALL",
        "xen-migrate/1 survey -x",
        "xen-migrate/1 do web destroy=1",
        "xen-migrate/1 settle web now",
        "xen-migrate/1 glance web r0",
        "xen-migrate/1 receive web dom0-beta xm migrate-receive",
        "xen-migrate/1 receive web promote= dom0-beta xl migrate-receive",
        "xen-migrate/1 receive web promote=r0;id dom0-beta xl migrate-receive",
        "xen-migrate/1 receive web primary=r0 promote=r0 dom0-beta xl migrate-receive",
        "xen-migrate/1 receive web dom0-beta xl migrate-receive web",
        "xen-migrate/1 receive web stream=zstd dom0-beta xl migrate-receive",
        "xen-migrate/1\nping",
        "xen-migrate/1 ping\0",
        "xen-migrate/1 ping é",
        "xen-migrate/x ping",
        "ping",
    ] {
        assert!(
            matches!(parse(Some(text)), Err(BadRequest::Unknown(_))),
            "{text:?}"
        );
    }
    assert_eq!(parse(None), Err(BadRequest::Missing));
    assert_eq!(parse(Some("  ")), Err(BadRequest::Missing));
    assert!(matches!(
        parse(Some("xen-migrate/2 ping")),
        Err(BadRequest::Version(_))
    ));
    assert!(parse(Some(&"x".repeat(5000))).is_err());
}

/// Most of these generated requests are nearly right. None may panic, and each that parses must
/// parse to the same again after it was written.
#[test]
fn generated_requests_never_panic() {
    use crate::core::property::check;
    use proptest::collection::vec;
    use proptest::sample::select;
    use std::cell::Cell;

    let pieces = [
        "xen-migrate/1",
        "xen-migrate/2",
        "from=a",
        "from=",
        "ping",
        "look",
        "looks",
        "web=r0,r1",
        "survey",
        "@health",
        "web=r0",
        "do",
        "send",
        "settle",
        "glance",
        "receive",
        "web",
        "-x",
        "r0",
        "open=r0",
        "expect=",
        "expect=r0@b",
        "xl",
        "migrate-receive",
        "-t",
        "-e",
        ";",
        "$(id)",
        "`id`",
        "|",
        "&&",
        "\n",
        "\0",
        "'",
        "\"",
        "--",
        "ALL",
        "../x",
        "é",
        "destroy-incoming=1",
        "promote=r0",
        "primary=r0,r1",
        "%s",
        "~",
        "*",
        "\t",
        "=",
    ];
    let start = select(&["xen-migrate/1 ", "xen-migrate/1 from=a ", "xl ", ""][..]);
    let word = (select(pieces.to_vec()), select(&["", " ", "  "][..]));
    let understood = Cell::new(0);
    check(20_000, (start, vec(word, 1..=6)), |(start, words)| {
        let mut text = start.to_string();
        text.extend(words.into_iter().flat_map(|(word, gap)| [word, gap]));
        if let Ok(request) = parse(Some(&text)) {
            understood.set(understood.get() + 1);
            let again = request.to_string();
            assert_eq!(parse(Some(&again)), Ok(request), "{text:?}");
            assert!(
                again
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || " -_./=,:@+".contains(c))
                    || again.contains(" send "),
                "{again:?}"
            );
        }
    });
    let understood = understood.get();
    assert!(understood > 10, "the generator never hits: {understood}");
}
