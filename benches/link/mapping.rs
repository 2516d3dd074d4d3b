//! The time in which `xl` maps a batch of the guest's memory, and neither writes nor reads.

use crate::link::memory::{BATCH, PAGE, batch_header};
use sim::programs::xl_stream;
use std::env;
use std::io::{self, Read};
use std::process::ExitCode;
use std::thread;
use std::time::Duration;

/// Assumed, for both ends; README.md says from what.
const TIME: Duration = Duration::from_millis(6);

/// The argument with which this program stands in for the receiving xl.
const RECEIVER: &str = "--link-receiver";

/// How the stand-ins for xl behave.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mapping {
    /// They write and read as fast as they can.
    Instant,
    /// The source maps a batch and then writes it. The target reads one and then maps it.
    InTurns,
}

impl Mapping {
    /// Sleeps, since on a real host xl has a processor of its own.
    pub fn map_batch(self) {
        if self == Mapping::InTurns {
            thread::sleep(TIME);
        }
    }

    /// A shell command that reads the stream and prints its length.
    pub fn reader(self) -> String {
        let program = env::current_exe().expect("this program");
        match self {
            Mapping::Instant => "wc -c".to_string(),
            Mapping::InTurns => format!("'{}' {RECEIVER}", program.display()),
        }
    }
}

/// Reads the stream in turns, if this process is the reader.
pub fn as_receiver() -> Option<ExitCode> {
    if env::args().nth(1)? != RECEIVER {
        return None;
    }
    let mut stream = io::stdin().lock();
    let mut head = xl_stream::head("{}");
    stream.read_exact(&mut head).expect("a stream");
    let mut length = head.len();
    let mut record = vec![0; batch_header(0..BATCH).len() + BATCH * PAGE];
    while stream.read_exact(&mut record).is_ok() {
        length += record.len();
        Mapping::InTurns.map_batch();
    }
    println!("{length}");
    Some(ExitCode::SUCCESS)
}
