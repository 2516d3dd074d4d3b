//! The speed of the memory stream through `migrate2`, compared with the same ssh connection without
//! it, over a real sshd on this machine.

use crate::dom0::{Fleet, can_run_sshd};
use crate::table::{Limit, ROUNDS, Row, alternating, seconds};
use sim::programs::xl_stream;
use std::io::{Read, Write};
use std::process::{Command, Stdio};

const MEMORY: usize = 512;

/// This takes the place of xl on the receiving host, and discards the stream.
const RECEIVER: &str = "echo 'xl migration receiver'; exec cat >/dev/null";

pub fn rows() -> Vec<Row> {
    if !can_run_sshd("the memory stream") {
        return vec![];
    }
    let fleet = Fleet::new(&["dom0-alpha", "dom0-beta", "dom0-gamma"]);
    fleet.exchange_keys();
    let (alpha, beta, gamma) = (fleet.alpha(), fleet.beta(), &fleet.dom0s[2]);
    beta.write_program("xl", RECEIVER);
    beta.write(
        "/etc/xen/migrate-status.txt",
        "# version 1\nweb\tarriving\tdom0-alpha\t2026-01-01T00:00:00Z\n# EOF rows=1\n",
    );
    // On this host, the same key may run any command.
    gamma.authorise_only(&alpha.public());
    let through = "xen-migrate/1 from=dom0-alpha receive web dom0-beta xl migrate-receive";
    let [(ours, other)] = alternating(
        ROUNDS,
        || [carried(alpha.ssh(&[], beta, &[through]))],
        || [carried(alpha.ssh(&[], gamma, &[RECEIVER]))],
    );
    vec![Row {
        what: "the memory stream through migrate2".to_string(),
        ours,
        other,
        unit: "MiB/s",
        beside: "the same ssh without it",
        limit: Limit::AtLeast(0.85).with_goal(Limit::AtLeast(0.95)),
    }]
}

/// The speed in MiB/s from the banner to the end. The stream ends before its last record, so that
/// migrate2 does not start a domU.
fn carried(mut ssh: Command) -> f64 {
    // xl writes up to 1,024 pages at once.
    let pages = vec![0x5a; (8 + 1024 * (8 + 4096)) as usize];
    let mut child = ssh
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("ssh");
    let mut banner = [0; 1];
    let mut out = child.stdout.take().expect("its output");
    out.read_exact(&mut banner).expect("a receiver");
    let time = seconds(|| {
        let mut into = child.stdin.take().expect("its input");
        into.write_all(&xl_stream::head("{}")).expect("a head");
        for _ in 0..MEMORY / 4 {
            let header = xl_stream::memory(pages.len() as u32);
            into.write_all(&header).expect("taken");
            into.write_all(&pages).expect("taken");
        }
        drop(into);
        assert!(child.wait().expect("ssh").success());
    });
    MEMORY as f64 / time
}
