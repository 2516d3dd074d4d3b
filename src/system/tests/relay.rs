//! A receiving program between two pipes.

use crate::core::memory_stream::stream::example;
use crate::system::relay::relay_plain_stream;
use crate::system::tests::*;
use crate::system::{ExitStatus, StreamStage};
use StreamStage::{MemoryComplete, PermissionToRun, ReceiverReady, UnknownFormat};
use std::io::Write;
use std::sync::mpsc::{Receiver, channel};
use std::thread;

/// The source's end of the connection.
struct Sender {
    to: File,
    back: Receiver<u8>,
}

impl Sender {
    fn hears(&self, words: &[u8]) {
        for byte in words {
            assert_eq!(
                self.back.recv_timeout(Duration::from_secs(60)).ok(),
                Some(*byte),
                "{}",
                String::from_utf8_lossy(words)
            );
        }
    }
}

/// The target's end of the connection, and its receiver.
struct Target {
    root: TempDir,
    real: RealSystem,
    receiver: Call,
    input: File,
    answers: File,
}

/// What has happened on the target.
struct Relayed {
    status: ExitStatus,
    /// Where the relay has waited.
    stages: Vec<StreamStage>,
    /// What the receiver had read at each of them, and at its end.
    heard_at_stages: Vec<String>,
    heard: String,
}

/// Both ends, with a receiver like `xl migrate-receive`: it prints a banner, reads a stream of this
/// many bytes, prints "ready", reads the permission and prints a report.
fn connect(bytes: usize) -> (Sender, Target) {
    let (root, real) = system();
    let ((input, to), (mut heard, answers)) = (pipe(), pipe());
    let (print, back) = channel();
    thread::spawn(move || {
        let mut byte = [0];
        while matches!(heard.read(&mut byte), Ok(1)) && print.send(byte[0]).is_ok() {}
    });
    let text = format!(
        "echo banner; n=$(head -c {bytes} | wc -c); echo stream $n >>heard; [ $n = {bytes} ] || exit 1
         printf ready; go=$(head -c 2); echo go $go >>heard; printf 'report %s' \"$go\"; [ -n \"$go\" ] || exit 4"
    );
    let target = Target {
        receiver: script_in(root.path(), &text),
        root,
        real,
        input,
        answers,
    };
    (Sender { to, back }, target)
}

impl Target {
    /// Relays until the receiver has ended. The gate refuses only the stage `stop_at`.
    fn relay(self, stop_at: Option<StreamStage>) -> Relayed {
        let heard = || fs::read_to_string(self.root.path().join("heard")).unwrap_or_default();
        let (mut stages, mut heard_at_stages) = (Vec::new(), Vec::new());
        let mut gate = |stage| {
            stages.push(stage);
            heard_at_stages.push(heard());
            stop_if(stop_at == Some(stage))
        };
        let (real, call) = (&self.real, &self.receiver);
        let ended = relay_plain_stream(real, call, self.input, self.answers, &mut gate);
        Relayed {
            status: ended.unwrap().status,
            stages,
            heard_at_stages,
            heard: heard(),
        }
    }
}

/// A stream with half a megabyte of memory.
fn stream() -> Vec<u8> {
    example(500_000)
}

#[test]
fn everything_goes_over_and_it_waits_twice() {
    let (mut sender, target) = connect(stream().len());
    let player = thread::spawn(move || {
        sender.hears(b"banner\n");
        sender.to.write_all(&stream()).unwrap();
        sender.hears(b"ready");
        sender.to.write_all(b"GO").unwrap();
        sender.hears(b"report GO");
    });
    let relayed = target.relay(None);
    player.join().unwrap();
    assert_eq!(relayed.status, ExitStatus::Exit(0));
    let stages = [MemoryComplete, ReceiverReady, PermissionToRun];
    assert_eq!(relayed.stages, stages);
    // The stream is not complete at the first halt, and the permission not there at the last one.
    let complete = format!("stream {}\n", stream().len());
    assert_eq!(relayed.heard_at_stages, ["", &complete, &complete]);
}

#[test]
fn what_is_stopped_when_complete_never_gets_its_last_byte() {
    let (mut sender, target) = connect(stream().len());
    sender.to.write_all(&stream()[..1000]).unwrap();
    let player = thread::spawn(move || {
        sender.to.write_all(&stream()[1000..]).unwrap();
        sender
    });
    let relayed = target.relay(Some(MemoryComplete));
    assert_eq!(relayed.stages, [MemoryComplete]);
    assert_eq!(relayed.status, ExitStatus::Exit(1));
    assert_eq!(relayed.heard, format!("stream {}\n", stream().len() - 1));
    player.join().unwrap().hears(b"banner\n");
}

#[test]
fn a_sender_that_goes_silent_is_given_up() {
    let (mut sender, mut target) = connect(stream().len());
    target.real.timeouts.sender_silence = Duration::from_millis(100);
    sender.to.write_all(&stream()[..1000]).unwrap();
    let relayed = target.relay(None);
    assert_eq!(relayed.status, ExitStatus::Exit(1));
    assert_eq!(relayed.heard, "stream 1000\n");
}

#[test]
fn a_sender_that_waits_for_xl_is_not_given_up() {
    // More than the pipe to xl holds. A file is never silent.
    let stream = example(3_000_000);
    let (_sender, mut target) = connect(stream.len());
    target.real.timeouts.sender_silence = Duration::from_millis(100);
    let path = target.root.path().join("stream");
    fs::write(&path, &stream).unwrap();
    target.input = File::open(path).unwrap();
    target.receiver.args[1].insert_str(0, "sleep 0.4; ");
    let heard = target.relay(None).heard;
    assert!(heard.starts_with(&format!("stream {}\n", stream.len())));
}

#[test]
fn a_permission_that_never_came_was_never_asked_about() {
    let (mut sender, target) = connect(stream().len());
    let player = thread::spawn(move || {
        sender.to.write_all(&stream()).unwrap();
        sender.hears(b"banner\nready");
    });
    let relayed = target.relay(None);
    player.join().unwrap();
    assert_eq!(relayed.status, ExitStatus::Exit(4));
    assert_eq!(relayed.stages, [MemoryComplete, ReceiverReady]);
}

#[test]
fn what_is_stopped_when_ready_is_never_heard_and_reads_an_end_of_file() {
    let (mut sender, target) = connect(stream().len());
    let player = thread::spawn(move || {
        sender.to.write_all(&stream()).unwrap();
        sender
    });
    let relayed = target.relay(Some(ReceiverReady));
    // It could write its report, so it could also destroy its copy of the domU.
    assert_eq!(relayed.status, ExitStatus::Exit(4));
    let sender = player.join().unwrap();
    sender.hears(b"banner\n");
    assert!(
        sender.back.recv_timeout(Duration::from_secs(60)).is_err(),
        "nothing after the banner, and then the end"
    );
}

#[test]
fn when_the_sender_is_gone_the_receiver_reads_an_end_of_file_and_can_still_write() {
    let (mut sender, target) = connect(stream().len());
    drop(sender.back);
    let player = thread::spawn(move || sender.to.write_all(&stream()).unwrap());
    let relayed = target.relay(None);
    player.join().unwrap();
    // It was not killed by a broken pipe.
    assert_eq!(relayed.status, ExitStatus::Exit(4));
    assert!(relayed.heard.ends_with("go\n"));
}

#[test]
fn a_stream_of_another_form_waits_once_and_passes() {
    let (mut sender, target) = connect(1000);
    let player = thread::spawn(move || {
        sender.to.write_all(&[b'x'; 1000]).unwrap();
        sender.hears(b"banner\nready");
        sender.to.write_all(b"GO").unwrap();
    });
    let relayed = target.relay(None);
    player.join().unwrap();
    assert_eq!(relayed.status, ExitStatus::Exit(0));
    assert_eq!(relayed.stages, [UnknownFormat, ReceiverReady]);
}
