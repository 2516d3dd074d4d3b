//! Stand-ins for a busy guest, for Xen's scheduler, and for the `xl` that sends the guest.

use crate::dom0::Dom0;
use crate::link::memory::{BATCH, Memory, PAGE, batch_header};
use sim::programs::xl_stream;
use std::fs;
use std::io::{self, Write};
use std::path::PathBuf;
use std::time::SystemTime;

pub const DOMID: u32 = 5;

/// It rewrites 1 GiB a second, one page after the other, when it has a whole CPU.
const PAGES_A_SECOND: f64 = ((1 << 30) / PAGE) as f64;

/// Its kernel lies below the memory that it rewrites, and changes a few pages in every round.
const KERNEL: usize = 1024;
const KERNEL_CHANGES: usize = 20;

/// Xen's `simple_precopy_policy` (`xg_sr_save.c`).
const MOST_LIVE_ROUNDS: usize = 5;
const FEW_PAGES: usize = 50;

/// `xl sched-credit2 -d DOMID [-c CAP]`. It notes each cap with its time.
const SCHEDULER: &str = r#"[ "$1 $2 $3" = "sched-credit2 -d $domid" ] || exit 1
if [ "$4" = -c ]; then echo "$(date +%s.%N) $5" >>"$caps"; exit; fi
echo 'Name                                ID Weight  Cap'
echo "web                                  $domid    256    $(tail -n 1 "$caps" | cut -d ' ' -f 2)""#;

pub struct Guest<'a> {
    memory: &'a Memory,
    caps: PathBuf,
    began: f64,
}

/// Times are in seconds since 1970.
pub struct Sent {
    pub bytes: usize,
    /// The pages of each round, with the last copy.
    pub rounds: Vec<usize>,
    pub suspended: f64,
}

impl<'a> Guest<'a> {
    pub fn start(host: &Dom0, memory: &'a Memory) -> Guest<'a> {
        let (caps, began) = (host.at("/caps"), now());
        fs::write(&caps, format!("{began} 0\n")).expect("its cap");
        let settings = format!("domid={DOMID} caps='{}'", caps.display());
        host.write_program("xl", &format!("{settings}\n{SCHEDULER}"));
        Guest {
            memory,
            caps,
            began,
        }
    }

    /// Each cap, and when it was set. 0 is none.
    pub fn caps(&self) -> Vec<(f64, u32)> {
        let text = fs::read_to_string(&self.caps).expect("its caps");
        let read = |line: &str| {
            let (time, cap) = line.split_once(' ')?;
            Some((time.parse().ok()?, cap.parse().ok()?))
        };
        text.lines().map(|line| read(line).expect(line)).collect()
    }

    /// What it has done between two times, in seconds at full speed.
    pub fn work(&self, from: f64, until: f64) -> f64 {
        let (mut work, mut end) = (0.0, until);
        for (since, cap) in self.caps().into_iter().rev() {
            let percent = if cap == 0 { 100 } else { cap.min(100) };
            let begin = since.clamp(from, until);
            work += (end - begin) * f64::from(percent) / 100.0;
            end = begin;
        }
        work
    }

    /// Writes the stream as `xl migrate` does: all pages, then what has changed until that is little
    /// or the rounds are over, and the rest after the suspend.
    pub fn send(&self, to: &mut impl Write) -> io::Result<Sent> {
        let (head, tail) = (xl_stream::head("{}"), xl_stream::tail());
        to.write_all(&head)?;
        let mut bytes = head.len() + tail.len();
        let mut rounds = Vec::new();
        let mut cleaned = now();
        let mut pages: Vec<usize> = (0..KERNEL + self.working_set()).collect();
        loop {
            bytes += self.write_round(&pages, to)?;
            rounds.push(pages.len());
            let is_last = rounds.len() == MOST_LIVE_ROUNDS || pages.len() < FEW_PAGES;
            let time = now();
            pages = self.changed(cleaned, time);
            cleaned = time;
            if is_last {
                break;
            }
        }
        bytes += self.write_round(&pages, to)?;
        rounds.push(pages.len());
        to.write_all(&tail)?;
        Ok(Sent {
            bytes,
            rounds,
            suspended: cleaned,
        })
    }

    fn working_set(&self) -> usize {
        (self.memory.mib << 20) / PAGE
    }

    /// In ascending order.
    fn changed(&self, from: f64, until: f64) -> Vec<usize> {
        let written = |time| (self.work(self.began, time) * PAGES_A_SECOND) as usize;
        let writes = (written(from)..written(until)).take(self.working_set());
        let mut pages: Vec<usize> = (0..KERNEL_CHANGES).collect();
        pages.extend(writes.map(|number| KERNEL + number % self.working_set()));
        pages.sort();
        pages
    }

    fn write_round(&self, pages: &[usize], to: &mut impl Write) -> io::Result<usize> {
        let mut length = 0;
        for batch in pages.chunks(BATCH) {
            let header = batch_header(batch.iter().copied());
            let content = self.memory.pages(batch[0], batch.len());
            to.write_all(&header)?;
            to.write_all(content)?;
            length += header.len() + content.len();
        }
        Ok(length)
    }
}

/// The clock of `date`.
pub fn now() -> f64 {
    let time = SystemTime::UNIX_EPOCH.elapsed().expect("a time after 1970");
    time.as_secs_f64()
}
