//! Replays what real DRBD did without its address. `tests/real/bare/dark-cable` has recorded it.

use crate::bare::*;
use crate::*;

fn replay(version: DrbdVersion, hosts: &[&str], recording: &str) {
    let it = Bare::new(version, hosts, conf(true, false));
    it.0.with(|f| {
        for host in hosts {
            f.host_mut(host).add_drbd_network();
        }
        f.add_direct_cable(B);
    });
    // B has its carrier while another host is at the far end of the cable.
    let plug = |is_plugged: bool| {
        it.0.with(|f| {
            f.host_mut(A).direct_cable = is_plugged.then(Default::default);
            for peer in hosts.iter().filter(|host| **host != B) {
                if is_plugged {
                    f.mend(B, peer);
                } else {
                    f.cut(B, peer, true, false, None);
                }
            }
        })
    };
    let mut count = 0;
    for line in recording.lines().filter_map(|it| it.strip_prefix("> ")) {
        let (command, real) = line.split_once(" = ").unwrap();
        let mut code = 0;
        if command == "sleep 20" {
            it.0.pass(20_000);
        } else if command.ends_with("dev lo") {
            code = sh(&it.0, B, &command.replace(" add ", " replace ")).code;
        } else if command.starts_with("ip address") {
            plug(command.contains(" add "));
        } else {
            code = sh(&it.0, B, command).code;
        }
        let (real_code, real_state) = real.split_once(' ').unwrap();
        assert_eq!(code.to_string(), real_code, "{line}");
        // A real connection takes its time, and a simulated one none.
        if command == "sleep 20" || code != 0 {
            let state = it.0.with(|f| {
                let replica = f.replica(B, "r0").filter(|it| it.up);
                replica.map_or("down".to_string(), |it| it.peers[A].state.to_string())
            });
            assert_eq!(state, real_state, "{line}");
        }
        count += 1;
    }
    assert!(count > 20, "{count} commands were replayed");
}

#[test]
fn drbd_8_gives_up() {
    let recording = include_str!("../recorded/lab/dark-cable-8.4.txt");
    replay(DrbdVersion::V84, &[A, B], recording);
}

#[test]
fn drbd_9_keeps_trying() {
    let recording = include_str!("../recorded/lab/dark-cable-9.txt");
    replay(DrbdVersion::V9, &[A, B, C], recording);
}
