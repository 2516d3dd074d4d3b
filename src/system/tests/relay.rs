//! A receiving program between two pipes.

use crate::system::relay::relay_plain_stream;
use crate::system::tests::*;
use crate::system::{ExitStatus, Input, StreamStage};
use std::fs::File;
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

/// Two pipes: the two ends on the target, and those of the source.
fn pipes() -> (File, File, Sender) {
    let (from, to) = std::io::pipe().unwrap();
    let (mut heard, back) = std::io::pipe().unwrap();
    let (print, told) = channel();
    thread::spawn(move || {
        let mut byte = [0];
        while matches!(heard.read(&mut byte), Ok(1)) && print.send(byte[0]).is_ok() {}
    });
    let file = |fd: std::os::fd::OwnedFd| File::from(fd);
    (
        file(from.into()),
        file(back.into()),
        Sender {
            to: file(to.into()),
            back: told,
        },
    )
}

/// A receiver like `xl migrate-receive`: it prints a banner, reads a stream of this many bytes,
/// prints "ready", reads the permission and prints a report.
fn receiver(bytes: usize) -> Call {
    let text = format!(
        "echo banner; n=$(head -c {bytes} | wc -c); echo stream $n >&3; [ $n = {bytes} ] || exit 1
         printf ready; go=$(head -c 2); echo go $go >&3; printf 'report %s' \"$go\"; [ -n \"$go\" ] || exit 4"
    );
    let mut call = Call::new("sh", ["-c", &text.replace(">&3", ">>\"$HEARD\"")]);
    call.stdin = Input::Inherited;
    call.limit = None;
    call
}

/// Sets the file to which the receiver writes what it has read.
fn in_its_place(root: &TempDir, mut call: Call) -> Call {
    let heard = root.path().join("heard");
    let text = call.args[1].replace("$HEARD", heard.to_str().unwrap());
    call.args[1] = text;
    call
}

/// A stream with half a megabyte of memory.
fn stream() -> Vec<u8> {
    crate::core::memory_stream::stream::example(500_000)
}

#[test]
fn everything_goes_over_and_it_waits_twice() {
    let (root, real) = system();
    let (ours, back, mut sender) = pipes();
    let stream = stream();
    let call = in_its_place(&root, receiver(stream.len()));
    let player = thread::spawn(move || {
        sender.hears(b"banner\n");
        sender.to.write_all(&stream).unwrap();
        sender.hears(b"ready");
        sender.to.write_all(b"GO").unwrap();
        sender.hears(b"report GO");
    });
    let mut halts = Vec::new();
    let heard = || fs::read_to_string(root.path().join("heard")).unwrap_or_default();
    let ended = relay_plain_stream(&real, &call, ours, back, &mut |halt| {
        halts.push((halt, heard()));
        Flow::Continue
    });
    player.join().unwrap();
    assert_eq!(ended.unwrap().status, ExitStatus::Exit(0));
    let complete = format!("stream {}\n", self::stream().len());
    let all = [
        (StreamStage::MemoryComplete, String::new()),
        (StreamStage::ReceiverReady, complete.clone()),
        (StreamStage::PermissionToRun, complete),
    ];
    assert_eq!(
        halts, all,
        "the stream is not complete at the first halt, and the permission not there at the last one"
    );
}

#[test]
fn what_is_stopped_when_complete_never_gets_its_last_byte() {
    let (root, real) = system();
    let (ours, back, mut sender) = pipes();
    let stream = stream();
    let whole = stream.len();
    let call = in_its_place(&root, receiver(whole));
    sender.to.write_all(&stream[..1000]).unwrap();
    let to = thread::spawn(move || {
        sender.to.write_all(&stream[1000..]).unwrap();
        sender
    });
    let ended = relay_plain_stream(&real, &call, ours, back, &mut |halt| {
        assert_eq!(halt, StreamStage::MemoryComplete);
        Flow::Stop
    });
    assert_eq!(ended.unwrap().status, ExitStatus::Exit(1));
    assert_eq!(
        fs::read_to_string(root.path().join("heard")).unwrap(),
        format!("stream {}\n", whole - 1)
    );
    to.join().unwrap().hears(b"banner\n");
}

#[test]
fn a_sender_that_goes_silent_is_given_up() {
    let (root, mut real) = system();
    real.timeouts.sender_silence = Duration::from_millis(100);
    let (ours, back, mut sender) = pipes();
    let stream = stream();
    let call = in_its_place(&root, receiver(stream.len()));
    sender.to.write_all(&stream[..1000]).unwrap();
    let ended = relay_plain_stream(&real, &call, ours, back, &mut |_| Flow::Continue);
    assert_eq!(ended.unwrap().status, ExitStatus::Exit(1));
    let heard = fs::read_to_string(root.path().join("heard")).unwrap();
    assert_eq!(heard, "stream 1000\n");
}

#[test]
fn a_sender_that_waits_for_xl_is_not_given_up() {
    let (root, mut real) = system();
    real.timeouts.sender_silence = Duration::from_millis(100);
    let (_, back, _sender) = pipes();
    // More than the pipe to xl holds. A file is never silent.
    let stream = crate::core::memory_stream::stream::example(3_000_000);
    let path = root.path().join("stream");
    fs::write(&path, &stream).unwrap();
    let mut call = in_its_place(&root, receiver(stream.len()));
    call.args[1].insert_str(0, "sleep 0.4; ");
    let input = File::open(path).unwrap();
    relay_plain_stream(&real, &call, input, back, &mut |_| Flow::Continue).unwrap();
    let heard = fs::read_to_string(root.path().join("heard")).unwrap();
    assert!(heard.starts_with(&format!("stream {}\n", stream.len())));
}

#[test]
fn a_permission_that_never_came_was_never_asked_about() {
    let (root, real) = system();
    let (ours, back, mut sender) = pipes();
    let stream = stream();
    let call = in_its_place(&root, receiver(stream.len()));
    let player = thread::spawn(move || {
        sender.to.write_all(&stream).unwrap();
        sender.hears(b"banner\nready");
    });
    let mut halts = Vec::new();
    let ended = relay_plain_stream(&real, &call, ours, back, &mut |halt| {
        halts.push(halt);
        Flow::Continue
    });
    player.join().unwrap();
    assert_eq!(
        (ended.unwrap().status, halts),
        (
            ExitStatus::Exit(4),
            vec![StreamStage::MemoryComplete, StreamStage::ReceiverReady]
        )
    );
}

#[test]
fn what_is_stopped_when_ready_is_never_heard_and_reads_an_end_of_file() {
    let (root, real) = system();
    let (ours, back, mut sender) = pipes();
    let stream = stream();
    let call = in_its_place(&root, receiver(stream.len()));
    let player = thread::spawn(move || {
        sender.to.write_all(&stream).unwrap();
        sender
    });
    let ended = relay_plain_stream(&real, &call, ours, back, &mut |halt| {
        if halt == StreamStage::ReceiverReady {
            Flow::Stop
        } else {
            Flow::Continue
        }
    });
    // It could write its report, so it could also destroy its copy of the domU.
    assert_eq!(ended.unwrap().status, ExitStatus::Exit(4));
    let sender = player.join().unwrap();
    sender.hears(b"banner\n");
    assert!(
        sender.back.recv_timeout(Duration::from_secs(60)).is_err(),
        "nothing after the banner, and then the end"
    );
}

#[test]
fn when_the_sender_is_gone_the_receiver_reads_an_end_of_file_and_can_still_write() {
    let (root, real) = system();
    let (ours, back, mut sender) = pipes();
    let stream = stream();
    let call = in_its_place(&root, receiver(stream.len()));
    sender.hears_nothing_more();
    let player = thread::spawn(move || sender.to.write_all(&stream).unwrap());
    let ended = relay_plain_stream(&real, &call, ours, back, &mut |_| Flow::Continue);
    player.join().unwrap();
    assert_eq!(
        ended.unwrap().status,
        ExitStatus::Exit(4),
        "not killed by a broken pipe"
    );
    assert!(
        fs::read_to_string(root.path().join("heard"))
            .unwrap()
            .ends_with("go\n")
    );
}

impl Sender {
    fn hears_nothing_more(&mut self) {
        self.back = channel().1;
    }
}

#[test]
fn a_stream_of_another_form_waits_once_and_passes() {
    let (root, real) = system();
    let (ours, back, mut sender) = pipes();
    let call = in_its_place(&root, receiver(1000));
    let player = thread::spawn(move || {
        sender.to.write_all(&[b'x'; 1000]).unwrap();
        sender.hears(b"banner\nready");
        sender.to.write_all(b"GO").unwrap();
    });
    let mut halts = Vec::new();
    let ended = relay_plain_stream(&real, &call, ours, back, &mut |halt| {
        halts.push(halt);
        Flow::Continue
    });
    player.join().unwrap();
    assert_eq!(ended.unwrap().status, ExitStatus::Exit(0));
    assert_eq!(
        halts,
        [StreamStage::UnknownFormat, StreamStage::ReceiverReady]
    );
}
