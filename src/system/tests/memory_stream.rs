//! Both ends of the wire, with two named pipes in place of the connection.

use crate::core::memory_stream::WireTotals;
use crate::core::memory_stream::frames::{self, FrameEncoder, Packing};
use crate::core::memory_stream::options::WireOptions;
use crate::core::memory_stream::pace::MAX_IN_FLIGHT;
use crate::core::memory_stream::stream::{example, example_of};
use crate::core::pause::{MemoryCopyEvent, StreamControl};
use crate::system::memory_stream::sender::{XlPipes, send_between};
use crate::system::relay::relay_framed_stream;
use crate::system::tests::*;
use crate::system::{
    ExitStatus, Look, Output, StreamFollower, StreamStage, silence_limit_in_force,
};
use rand::rngs::SmallRng;
use rand::{Rng, RngExt, SeedableRng};
use rustix::fs::{CWD, Mode, mkfifoat};
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// Like `xl migrate-receive`, for a stream of so many bytes, which it writes to `received`.
fn receiver(root: &Path, bytes: usize) -> Call {
    let text = format!(
        "echo banner; head -c {bytes} >received; [ $(wc -c <received) = {bytes} ] || exit 1
         printf ready; go=$(head -c 2); printf 'report %s' \"$go\""
    );
    script_in(root, &text)
}

/// The source's xl.
struct Source {
    stream: File,
    answers: File,
}

impl Source {
    fn hears(&mut self, words: &str) {
        let mut heard = vec![0; words.len()];
        self.answers.read_exact(&mut heard).expect(words);
        assert_eq!(String::from_utf8_lossy(&heard), words);
    }

    fn hears_the_end(mut self) {
        assert_eq!(self.answers.read(&mut [0]).unwrap(), 0);
    }
}

/// Runs `ssh` behind the source's end of the wire, while `xl` plays its part.
fn send(real: &RealSystem, ssh: &Call, options: &str, xl: impl FnOnce(Source) + Send) -> Output {
    let follower = StreamFollower {
        holds_stream_end: false,
        holds_round_ends: false,
        on_event: &mut |_| StreamControl::Continue,
    };
    send_followed(real, ssh, options, follower, xl)
}

fn send_followed(
    real: &RealSystem,
    ssh: &Call,
    options: &str,
    follower: StreamFollower<'_>,
    xl: impl FnOnce(Source) + Send,
) -> Output {
    let ((stream, to_stream), (answers, to_answers)) = (pipe(), pipe());
    let pipes = XlPipes {
        stream,
        answers: to_answers,
        log: File::create(real.below_root(Path::new("/log"))).unwrap(),
    };
    let source = Source {
        stream: to_stream,
        answers,
    };
    let options: WireOptions = crate::core::config::settings::SettingsFile::Migrate
        .parse(options)
        .0
        .wire;
    thread::scope(|scope| {
        scope.spawn(|| xl(source));
        send_between(real, ssh, options, pipes, follower).unwrap()
    })
}

/// Both ends. Returns how the relay ended, and where it waited.
fn migrate(
    real: &RealSystem,
    receiver: &Call,
    options: &str,
    xl: impl FnOnce(Source) + Send,
) -> (Output, Vec<StreamStage>) {
    let root = real.root.as_deref().unwrap();
    for name in ["there", "back"] {
        mkfifoat(CWD, root.join(name), Mode::from(0o600)).unwrap();
    }
    let ssh = script_in(
        root,
        "exec 3<&0; cat <&3 >there & exec cat back </dev/null 3<&-",
    );
    thread::scope(|scope| {
        let target = scope.spawn(|| {
            let input = File::open(root.join("there")).unwrap();
            let answers = File::create(root.join("back")).unwrap();
            let mut stages = Vec::new();
            let ended = relay_framed_stream(real, receiver, input, answers, &mut |stage| {
                stages.push(stage);
                Flow::Continue
            });
            (ended.unwrap(), stages)
        });
        send(real, &ssh, options, xl);
        target.join().unwrap()
    })
}

/// A stream with batches of empty pages and of noise.
fn stream(rng: &mut SmallRng, batches: usize) -> Vec<u8> {
    let batch = |_| {
        let mut pages = vec![0; rng.random_range(1..300_000)];
        if rng.random_bool(0.3) {
            rng.fill_bytes(&mut pages);
        }
        pages
    };
    example_of(&(0..batches).map(batch).collect::<Vec<_>>())
}

fn framed(stream: &[u8], packing: Packing) -> Vec<u8> {
    let mut encoder = FrameEncoder::default();
    let pieces = stream.chunks(frames::MAX_FRAME_CONTENT);
    pieces.flat_map(|it| encoder.encode(it, packing)).collect()
}

fn totals(root: &Path) -> WireTotals {
    let log = fs::read_to_string(root.join("log")).unwrap();
    WireTotals::parse_log_line(log.trim_end()).expect(&log)
}

#[test]
fn xl_receives_what_xl_sent_and_both_holds_are_kept() {
    for (seed, options, batches) in [
        (1, "compress auto", 60),
        (2, "compress always", 3),
        (3, "bwlimit 1G", 3),
    ] {
        let (root, real) = system();
        let sent = stream(&mut SmallRng::seed_from_u64(seed), batches);
        let call = receiver(root.path(), sent.len());
        let (ended, stages) = migrate(&real, &call, options, |mut xl| {
            xl.hears("banner\n");
            xl.stream.write_all(&sent).unwrap();
            xl.hears("ready");
            xl.stream.write_all(b"GO").unwrap();
            xl.hears("report GO");
            xl.hears_the_end();
        });
        assert!(ended.is_success() && ended.stderr.is_empty(), "{ended:?}");
        let holds = [
            StreamStage::MemoryComplete,
            StreamStage::ReceiverReady,
            StreamStage::PermissionToRun,
        ];
        assert_eq!(stages, holds);
        assert!(fs::read(root.path().join("received")).unwrap() == sent);
        let totals = totals(root.path());
        assert_eq!(totals.memory, sent.len() as u64);
        assert!(totals.wire < totals.memory, "{options}");
        assert!(batches < 60 || totals.memory > MAX_IN_FLIGHT);
    }
}

#[test]
fn wherever_xl_pauses_or_ends_all_that_it_wrote_has_arrived() {
    for seed in 0..6 {
        let (root, real) = system();
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut sent = stream(&mut rng, 2);
        sent.truncate(rng.random_range(1..sent.len()));
        let received = root.path().join("received");
        let call = script_in(root.path(), "echo banner; exec cat >received");
        let (ended, stages) = migrate(&real, &call, "compress always", |mut xl| {
            xl.hears("banner\n");
            let mut at = 0;
            while at < sent.len() {
                let end = sent.len().min(at + (1 << rng.random_range(0..19)) + 1);
                xl.stream.write_all(&sent[at..end]).unwrap();
                at = end;
                until(&real, "the piece has arrived", || {
                    (fs::metadata(&received).ok()?.len() == end as u64).then_some(())
                });
            }
        });
        assert!(ended.is_success() && ended.stderr.is_empty(), "{ended:?}");
        assert!(fs::read(&received).unwrap() == sent, "{seed}");
        assert_eq!(stages, []);
    }
}

#[test]
fn a_bad_frame_ends_the_stream_before_it_and_is_named() {
    let sent = example(3 * frames::MAX_FRAME_CONTENT);
    let wire = framed(&sent, Packing::Zstd);
    let mut damaged = wire.clone();
    *damaged.last_mut().unwrap() ^= 1;
    for (wire, reason) in [
        (&damaged[..], "is damaged"),
        (&wire[..wire.len() - 1], "ends in the middle of a frame"),
    ] {
        let (root, real) = system();
        let ((input, mut source), (mut heard, answers)) = (pipe(), pipe());
        source.write_all(wire).unwrap();
        drop(source);
        let call = receiver(root.path(), sent.len());
        let ended = relay_framed_stream(&real, &call, input, answers, &mut |stage| {
            panic!("it has come to {stage:?}")
        });
        let ended = ended.unwrap();
        assert_eq!(ended.status, ExitStatus::Exit(1));
        assert!(ended.stderr.contains(reason), "{ended:?}");
        let received = fs::read(root.path().join("received")).unwrap();
        assert!(received == sent[..3 * frames::MAX_FRAME_CONTENT]);
        let mut answers = String::new();
        heard.read_to_string(&mut answers).unwrap();
        assert!(!answers.contains("ready"), "{answers}");
    }
}

/// Or it would be taken for one that has stalled, and the domU suspended much too early.
#[test]
fn a_target_that_waits_for_its_turn_is_not_flooded_with_empty_pages() {
    let (root, real) = system();
    let call = script_in(
        root.path(),
        "echo banner; until [ -e turn ]; do sleep 0.01; done; exec wc -c >received",
    );
    let sent = example(32 << 20);
    migrate(&real, &call, "", |mut xl| {
        xl.hears("banner\n");
        let taken = taken_by(&real, &mut xl.stream, &sent, 1 << 20);
        fs::write(root.path().join("turn"), "").unwrap();
        let turn = Some(Duration::MAX);
        assert_eq!(
            silence_limit_in_force(None, turn, taken as u64),
            turn,
            "{taken}"
        );
        rustix::io::ioctl_fionbio(&xl.stream, false).unwrap();
        xl.stream.write_all(&sent[taken..]).unwrap();
    });
    let received = fs::read_to_string(root.path().join("received")).unwrap();
    assert_eq!(received.trim(), sent.len().to_string());
}

/// Or an idle domU would be suspended while the link still has seconds of work.
#[test]
fn little_is_sent_before_the_first_receipt() {
    let (root, real) = system();
    let ssh = script_in(root.path(), "echo banner; exec cat 3>&1 >/dev/null");
    let sent = example(8 << 20);
    send(&real, &ssh, "", |mut xl| {
        xl.hears("banner\n");
        let taken = taken_by(&real, &mut xl.stream, &sent, 0);
        real.signals.request_stop();
        assert!(taken <= 1 << 20, "{taken}");
    });
}

/// As while the follower waits for `xl`. Only then do the receipts come, enough for the whole
/// stream.
#[test]
fn the_stream_goes_on_while_its_follower_is_busy() {
    let (root, real) = system();
    let ssh = script_in(
        root.path(),
        r"echo banner; until [ -e busy ]; do sleep 0.01; done
          head -c 256 /dev/zero | tr '\0' '\6'; exec cat 3>&1 >/dev/null",
    );
    let sent = example(32 << 20);
    let (written, is_written) = std::sync::mpsc::channel();
    let mut has_gone_on = None;
    let follower = StreamFollower {
        holds_stream_end: false,
        holds_round_ends: false,
        on_event: &mut |_| {
            has_gone_on.get_or_insert_with(|| {
                fs::write(root.path().join("busy"), "").unwrap();
                is_written.recv_timeout(Duration::from_secs(120)).is_ok()
            });
            StreamControl::Continue
        },
    };
    send_followed(&real, &ssh, "", follower, move |mut xl| {
        xl.stream.write_all(&sent).unwrap();
        written.send(()).unwrap();
    });
    assert_eq!(has_gone_on, Some(true));
}

/// A record of so many pages of noise.
fn batch(first_page: u64, pages: usize) -> Vec<u8> {
    let mut body = vec![0; 8 + pages * 4104];
    SmallRng::seed_from_u64(first_page).fill_bytes(&mut body);
    body[..8].copy_from_slice(&(pages as u64).to_le_bytes());
    body[8..16].copy_from_slice(&first_page.to_le_bytes());
    body
}

/// Writes to a pipe that is not read at its far end. Returns how much it takes: `least` however
/// long that needs, and then what follows without a wait.
fn taken_by(real: &RealSystem, pipe: &mut File, bytes: &[u8], least: usize) -> usize {
    rustix::io::ioctl_fionbio(&*pipe, true).unwrap();
    let (mut taken, mut refusals) = (0, 0);
    while taken < bytes.len() && refusals < if taken < least { 12_000 } else { 40 } {
        match pipe.write(&bytes[taken..]) {
            Ok(count) => (taken, refusals) = (taken + count, 0),
            Err(_) => {
                refusals += 1;
                real.signals.wait(Duration::from_millis(5));
            }
        }
    }
    taken
}

/// How much of the stream xl can write while ssh reads nothing, on a link that has been fast.
fn read_ahead_of(batches: &[Vec<u8>], least: usize) -> usize {
    let (root, real) = system();
    // Receipts for 1 GiB, so that the speed needs no measuring.
    let ssh = script_in(
        root.path(),
        r"echo banner; head -c 4096 /dev/zero | tr '\0' '\6'; printf ready; exec sleep 600",
    );
    let mut taken = 0;
    send(&real, &ssh, "", |mut xl| {
        xl.hears("banner\nready");
        taken = taken_by(&real, &mut xl.stream, &example_of(batches), least);
        real.signals.request_stop();
    });
    taken
}

#[test]
fn xl_can_map_its_next_batch_before_ssh_has_read_any_of_the_last() {
    let batches = [0, 1024, 2048].map(|first| batch(first, 1024));
    let taken = read_ahead_of(&batches, batches[0].len());
    assert!((batches[0].len()..6 << 20).contains(&taken), "{taken}");
}

/// Or the domU would be suspended with more to send.
#[test]
fn the_last_batch_of_a_round_is_not_read_ahead() {
    let taken = read_ahead_of(&[batch(0, 1000)], 0);
    assert!(taken <= 1 << 20, "{taken}");
}

#[test]
fn the_target_unpacks_a_batch_while_its_xl_maps_the_last() {
    let (root, real) = system();
    let batches = [0, 1024, 2048].map(|first| batch(first, 1024));
    let wire = framed(&example_of(&batches), Packing::Plain);
    let call = script_in(root.path(), "until [ -e mapped ]; do sleep 0.01; done");
    let ((input, mut source), (_heard, answers)) = (pipe(), pipe());
    // The first pipe holds frames that are not unpacked yet.
    let least = batches[0].len() + 4 * frames::MAX_FRAME_CONTENT;
    let taken = thread::scope(|scope| {
        scope.spawn(|| relay_framed_stream(&real, &call, input, answers, &mut |_| Flow::Continue));
        let taken = taken_by(&real, &mut source, &wire, least);
        fs::write(root.path().join("mapped"), "").unwrap();
        taken
    });
    assert!((least..6 << 20).contains(&taken), "{taken}");
}

#[test]
fn without_frames_both_directions_stay_as_they_are() {
    let (root, real) = system();
    let sent = stream(&mut SmallRng::seed_from_u64(4), 60);
    let ssh = script_in(root.path(), r"printf 'banner\n\6'; cat >received; exit 7");
    let ended = send(&real, &ssh, "compress never\nbwlimit 1G", |mut xl| {
        xl.hears("banner\n\x06");
        xl.stream.write_all(&sent).unwrap();
    });
    assert_eq!(ended.status, ExitStatus::Exit(7));
    assert!(fs::read(root.path().join("received")).unwrap() == sent);
}

#[test]
fn the_limit_holds_in_the_first_round_and_not_in_the_pause() {
    let batch = |first_page: u8, length: usize| {
        let mut pages = vec![0; length];
        pages[8] = first_page;
        pages
    };
    let (root, real) = system();
    let ssh = script_in(root.path(), "exec cat >/dev/null");
    // At the limit the later rounds would take two minutes.
    let rounds = [batch(9, 4 << 20), batch(5, 6 << 20), batch(1, 6 << 20)];
    let time = |options: &str, batches: &[Vec<u8>]| {
        let began = real.clock();
        let options = format!("compress never\n{options}");
        send(&real, &ssh, &options, |mut xl| {
            xl.stream.write_all(&example_of(batches)).unwrap();
        });
        real.clock() - began
    };
    assert!(time("bwlimit 16M", &rounds[..1]) > Duration::from_millis(200));
    let short_first = [vec![batch(9, 16)], rounds[1..].to_vec()].concat();
    assert!(time("bwlimit 100K", &short_first) < Duration::from_secs(100));
}

#[test]
fn sigterm_ends_ssh_and_xl_sees_both_directions_end() {
    for ssh in [
        "echo banner; exec sleep 600",
        "trap '' TERM; echo banner; exec sleep 600",
    ] {
        let (root, real) = system();
        let ended = send(&real, &script_in(root.path(), ssh), "", |mut xl| {
            xl.hears("banner\n");
            real.signals.request_stop();
            assert_eq!(xl.answers.read(&mut [0]).unwrap(), 0);
            while xl.stream.write_all(&[1; 4096]).is_ok() {}
        });
        assert!(matches!(ended.status, ExitStatus::Signal(_)), "{ended:?}");
    }
}

#[test]
fn sigterm_at_the_target_ends_the_copy_before_any_hold() {
    let (root, real) = system();
    let sent = example(4 * frames::MAX_FRAME_CONTENT);
    let ((input, mut source), (_heard, answers)) = (pipe(), pipe());
    let first = framed(&sent[..frames::MAX_FRAME_CONTENT], Packing::Lz4);
    source.write_all(&first).unwrap();
    real.signals.request_stop();
    let call = receiver(root.path(), sent.len());
    let ended = relay_framed_stream(&real, &call, input, answers, &mut |stage| {
        panic!("it has come to {stage:?}")
    });
    let ended = ended.unwrap();
    assert_eq!(ended.status, ExitStatus::Exit(1));
    assert_eq!(ended.stderr, "stopped as asked");
}

#[test]
fn xl_cannot_finish_a_round_that_is_held_back_and_sees_the_stream_end_at_a_stop() {
    let (root, real) = system();
    let mut pages = vec![0; 8 + 500 * 4104];
    pages[..8].copy_from_slice(&500_u64.to_le_bytes());
    let whole = example_of(&[pages.clone()]);
    let round = &whole[..whole.len() - 56];
    let (is_written, mut ticks) = (AtomicBool::new(false), None);
    let follower = StreamFollower {
        holds_stream_end: false,
        holds_round_ends: true,
        on_event: &mut |event| {
            if matches!(event, MemoryCopyEvent::RoundEnds { .. }) {
                ticks = Some(0);
            }
            ticks = ticks.map(|count| count + 1);
            match ticks {
                None => StreamControl::Continue,
                Some(..20) => StreamControl::Hold,
                Some(_) => StreamControl::Stop,
            }
        },
    };
    let ssh = script_in(root.path(), "exec cat 3>&1 >/dev/null");
    let ended = send_followed(&real, &ssh, "compress never", follower, |mut xl| {
        is_written.store(xl.stream.write_all(round).is_ok(), Ordering::SeqCst);
        xl.hears_the_end();
    });
    assert!(matches!(ended.status, ExitStatus::Signal(_)), "{ended:?}");
    assert!(!is_written.into_inner());
}

/// What reaches ssh of a whole stream, if the follower answers its end in that way.
fn sent_with_a_guarded_end(answer: StreamControl) -> Vec<u8> {
    let (root, real) = system();
    let whole = example(8);
    let mut is_complete = false;
    let follower = StreamFollower {
        holds_stream_end: true,
        holds_round_ends: false,
        on_event: &mut |event| {
            is_complete |= matches!(event, MemoryCopyEvent::Complete { .. });
            if is_complete {
                answer
            } else {
                StreamControl::Continue
            }
        },
    };
    let ssh = script_in(root.path(), "exec cat 3>&1 >sent");
    send_followed(&real, &ssh, "compress never", follower, |mut xl| {
        xl.stream.write_all(&whole).unwrap();
    });
    std::fs::read(root.path().join("sent")).unwrap_or_default()
}

#[test]
fn the_end_of_a_guarded_stream_goes_out_only_when_the_follower_agrees() {
    let whole = example(8);
    assert_eq!(sent_with_a_guarded_end(StreamControl::Continue), whole);
    assert!(sent_with_a_guarded_end(StreamControl::Stop).len() < whole.len());
}
