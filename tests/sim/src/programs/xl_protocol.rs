//! The protocol between `xl migrate` and `xl migrate-receive` (`xl_migrate.c`).
//!
//! Both sides are simulated here, in the order in which they act. After each stage, a side may have
//! been killed, a host may be off, or the link may be cut.

use crate::model::xen::{CreateError, Migration, TargetEnd as End, Verdict};
use crate::model::{Life, Pid, Quirk};
use crate::programs::xl_rounds::Rounds;
use crate::programs::{Relaying, Watching, xl_create};
use crate::{Lab, Stage};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use xen_drbd::core::pause::MemoryCopyEvent;
use xen_drbd::system::{Flow, StreamStage};

/// Simulates both sides after the receiver has joined the migration, and returns how the receiver
/// ends.
pub(crate) fn play(
    lab: &Lab,
    id: usize,
    sender_watch: Option<&dyn Watching>,
    relay: Option<&dyn Relaying>,
) -> End {
    let end = match Protocol::of(lab, id, sender_watch, relay) {
        Some(protocol) => match protocol.play() {
            End::Exit(_) if protocol.state().target_gone => End::Killed,
            end => end,
        },
        None => End::Exit(1),
    };
    lab.with(|f| f.migrations[id].target_end = Some(end));
    end
}

/// What the receiver does after its sender was killed, if the two are real processes.
pub(crate) fn continue_without_sender(lab: &Lab, id: usize) -> End {
    let Some(protocol) = Protocol::of(lab, id, None, None) else {
        return End::Exit(1);
    };
    protocol.change(|m| m.sender_gone = true);
    let end = match protocol.state().stage {
        Stage::Ready | Stage::Renamed => protocol.before_go(Failure::SenderKilled),
        stage if stage < Stage::Ready => protocol.before_ready(Failure::SenderKilled, ""),
        _ => {
            protocol.start_copy();
            End::Exit(0)
        }
    };
    lab.with(|f| {
        let clock = f.clock;
        f.migrations[id].target_end = Some(end);
        f.migrations[id].ended = Some(clock);
    });
    end
}

/// In the error message of the source's xl, if the target fails before it is ready.
const READING_READY: &str = "reading ready message from migration receiver stream";

/// Why the protocol cannot continue.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Failure {
    /// The source's xl was killed, and its host is on.
    SenderKilled,
    /// The source host is off.
    SenderOff,
    /// The target's xl was killed.
    TargetKilled,
    /// The target host is off.
    TargetOff,
    /// The transport was killed: both sides read an end of file.
    Ended,
    /// The link was cut until the transport gave up. The target still waits.
    Silent,
}

/// Both sides of one migration.
struct Protocol<'a> {
    lab: &'a Lab,
    id: usize,
    from: String,
    to: String,
    guest: String,
    /// The process that called `xl migrate`.
    watcher: Pid,
    sender_watch: Option<&'a dyn Watching>,
    relay: Option<&'a dyn Relaying>,
}

impl<'a> Protocol<'a> {
    fn of(
        lab: &'a Lab,
        id: usize,
        sender_watch: Option<&'a dyn Watching>,
        relay: Option<&'a dyn Relaying>,
    ) -> Option<Protocol<'a>> {
        let m = lab.with(|f| f.migrations[id].clone());
        Some(Protocol {
            lab,
            id,
            from: m.from,
            to: m.to?,
            guest: m.guest,
            watcher: m.watcher,
            sender_watch,
            relay,
        })
    }

    fn state(&self) -> Migration {
        self.lab.with(|f| f.migrations[self.id].clone())
    }

    fn change(&self, change: impl FnOnce(&mut Migration)) {
        self.lab.with(|f| change(&mut f.migrations[self.id]));
    }

    fn verdict(&self, verdict: Verdict) {
        self.change(|m| m.verdict = Some(verdict));
    }

    /// Prints a line of the source's xl.
    fn sender_says(&self, line: &str) {
        self.lab.add_line(self.id, line);
        if let Some(watch) = self.sender_watch {
            watch.line(line);
        }
    }

    /// Prints a line of the target's xl, which arrives through ssh.
    fn target_says(&self, line: &str) {
        if self.lab.with(|f| f.ssh_path(&self.from, &self.to)) && !self.state().transport_ended {
            self.sender_says(line);
        }
    }

    /// Enters a stage, and fails if the protocol cannot continue afterwards. Waits if one side
    /// would wait for the other.
    fn stage(&self, stage: Stage) -> Result<(), Failure> {
        self.enter(stage);
        self.check_links()
    }

    /// Enters a stage, with the actions that are planned for it.
    fn enter(&self, stage: Stage) {
        self.change(|m| m.stage = stage);
        self.lab.stage(&self.from, self.watcher, &self.guest, stage);
        self.tick();
    }

    /// Gives the watcher of xl its turn.
    fn tick(&self) {
        if let Some(watch) = self.sender_watch {
            watch.tick();
            if watch.is_stopped() {
                self.change(|m| m.transport_ended = true);
            }
        }
        let watcher_lives = self.lab.with(|f| f.is_alive(&self.from, self.watcher));
        if !watcher_lives && !self.lab.has_log(self.id) {
            self.change(|m| m.sender_gone = true);
        }
    }

    fn check_links(&self) -> Result<(), Failure> {
        let m = self.state();
        if m.target_off {
            return Err(self.wait_in_vain(Failure::TargetOff));
        }
        if m.sender_off {
            return Err(Failure::SenderOff);
        }
        if m.sender_gone {
            return Err(Failure::SenderKilled);
        }
        if m.target_gone {
            return Err(Failure::TargetKilled);
        }
        if m.transport_ended {
            return Err(Failure::Ended);
        }
        if !self.lab.with(|f| f.ssh_path(&self.from, &self.to)) {
            return match self.wait_in_vain(Failure::Silent) {
                // The link was restored in time, and TCP has lost nothing.
                Failure::Silent if self.lab.with(|f| f.ssh_path(&self.from, &self.to)) => Ok(()),
                other => Err(other),
            };
        }
        Ok(())
    }

    /// Waits for a silent target until the transport gives up or is ended.
    fn wait_in_vain(&self, what: Failure) -> Failure {
        let silence_limit = self
            .state()
            .silence_limit
            .unwrap_or(crate::programs::ssh::TCP_TIMEOUT);
        let until = self.lab.clock() + silence_limit;
        while self.lab.clock() < until {
            let m = self.state();
            if m.sender_off {
                return Failure::SenderOff;
            }
            if m.sender_gone {
                return if what == Failure::TargetOff {
                    Failure::TargetOff
                } else {
                    Failure::SenderOff
                };
            }
            if what == Failure::Silent
                && (m.target_off || self.lab.with(|f| f.ssh_path(&self.from, &self.to)))
            {
                return if m.target_off {
                    Failure::TargetOff
                } else {
                    Failure::Silent
                };
            }
            if what == Failure::TargetOff && self.lab.with(|f| f.host(&self.to).powered) {
                return what;
            }
            if let Some(watch) = self.sender_watch {
                watch.tick();
                if watch.is_stopped() {
                    return what;
                }
            }
            self.lab.pass(1000);
        }
        what
    }

    /// The stream waits on the target while migrate2 acts. If migrate2 stops the stream or dies,
    /// the target's xl reads an end of file and destroys its copy, and its report does not arrive.
    fn at_stage(&self, stage: StreamStage) -> Result<(), End> {
        let Some(relay) = self.relay else {
            return Ok(());
        };
        let answer = catch_unwind(AssertUnwindSafe(|| relay.at_stage(stage)));
        if self.state().target_off {
            return Err(self.before_ready(self.wait_in_vain(Failure::TargetOff), READING_READY));
        }
        if matches!(answer, Ok(Flow::Continue)) {
            return self
                .check_links()
                .map_err(|b| self.before_ready(b, READING_READY));
        }
        self.lab
            .with(|f| f.log(format!("{}: {} is not let in", self.to, self.guest)));
        let end = self.before_ready(Failure::Ended, READING_READY);
        match answer {
            Ok(_) if !self.wait_for_freeing() => Err(End::Hangs),
            Ok(_) => Err(end),
            Err(died) => resume_unwind(died),
        }
    }

    /// The target's xl frees the memory of the copy that it has destroyed, and keeps the connection
    /// meanwhile. False if the source ends the transport before that is over.
    fn wait_for_freeing(&self) -> bool {
        let copy = self.state().incoming;
        copy.is_none_or(|id| self.lab.wait_until_freed(&self.to, id, self.sender_watch))
    }

    fn play(&self) -> End {
        match self.transfer() {
            Ok(()) => {}
            Err(end) => return end,
        }
        match self.hand_over() {
            Ok(()) => {}
            Err(end) => return end,
        }
        self.start()
    }

    /// From the banner until all disks are attached on the target.
    fn transfer(&self) -> Result<(), End> {
        let early = |b| self.before_ready(b, READING_READY);
        self.target_says("migration target: Ready to receive domain.");
        self.sender_says("Saving to migration stream new xl format (info 0x3/0x0/1086)");
        self.stage(Stage::Banner).map_err(early)?;
        self.target_says(
            "Loading new save file <incoming migration stream> (new xl fmt info 0x3/0x0/1086)",
        );
        self.target_says(" Savefile contains xl domain config in JSON format");
        self.target_says("Parsing config from <saved>");
        let m = self.state();
        let Some(source) = self
            .lab
            .with(|f| f.host_mut(&self.from).domain_by_id(m.domid).cloned())
        else {
            self.verdict(Verdict::NotSuspended);
            return Err(End::Exit(1));
        };
        let mut small = source.config.clone();
        let memory = small.memory;
        small.memory = 0;
        let made = self.lab.with(|f| {
            f.make_domain(
                &self.to,
                &small,
                &format!("{}--incoming", m.name),
                Some(source.uuid.clone()),
            )
        });
        let copy = match made {
            Ok(id) => id,
            Err(CreateError::NoSuchCpu) => {
                self.target_says(super::xl_create::NO_SUCH_CPU);
                return Err(self.creation_failed(
                    None,
                    "migration sender: libxl_domain_suspend failed (rc=-3)\n",
                ));
            }
            Err(CreateError::NameTaken | CreateError::NoMemory) => {
                let id = self.lab.with(|f| f.host(&self.to).next_domid - 1);
                self.target_says(&format!(
                    "libxl: error: libxl_domain.c:81:libxl__domain_rename: Domain {id}:Domain with name \"{}--incoming\" already exists.",
                    m.name
                ));
                return Err(self.creation_failed(
                    None,
                    "migration sender: libxl_domain_suspend failed (rc=-3)\n",
                ));
            }
        };
        self.lab.with(|f| {
            f.migrations[self.id].incoming = Some(copy);
            f.host_mut(&self.to).make_room(memory);
            if let Some(domain) = f.host_mut(&self.to).domain_by_id(copy) {
                domain.config = source.config.clone();
                domain.cpu = source.cpu;
            }
            f.log(format!("{}: {}--incoming ({copy}) made", self.to, m.name));
        });
        self.sender_says(&format!(
            "xc: info: Saving domain {}, type x86 HVM",
            m.domid
        ));
        self.target_says("xc: info: Found x86 HVM domain from Xen 4.17");
        self.target_says("xc: info: Restoring domain");
        self.stage(Stage::Incoming).map_err(early)?;
        if !source.config.pci.is_empty() {
            self.sender_says("xc: error: Failed to enable logdirty: 22,0,22 (22 = Invalid argument): Internal error");
            return Err(self.creation_failed(Some(copy), READING_READY));
        }
        let mut rounds = Rounds::of(self.lab, self.id, self.sender_watch, memory);
        self.copy_memory(copy, memory)?;
        while let Some(rounds) = rounds.as_mut().filter(|it| !it.is_last_live()) {
            self.copy_round(rounds)?;
        }
        self.suspend(m.domid)?;
        if let Some(rounds) = &mut rounds {
            self.copy_round(rounds)?;
            rounds.complete();
        } else if let Some(real) = self.lab.real_programs() {
            real.send_round(self.lab, self.id, 0, 4096);
        } else if let Some(watch) = self.sender_watch {
            watch.copy(MemoryCopyEvent::Complete { sent: memory << 20 });
        }
        self.check_links()
            .map_err(|b| self.before_ready(b, READING_READY))?;
        let beat = self.lab.with(|f| {
            f.host_mut(&self.from)
                .domain_by_id(m.domid)
                .map_or(0, |d| d.beat)
        });
        self.lab.with(|f| {
            if let Some(domain) = f.host_mut(&self.to).domain_by_id(copy) {
                domain.complete = true;
                domain.beat = beat;
            }
        });
        self.target_says("xc: info: Restore successful");
        self.target_says("xc: info: XenStore: mfn 0xfeffc, dom 0, evt 1");
        self.target_says("xc: info: Console: mfn 0xfefff, dom 0, evt 2");
        self.stage(Stage::Received).map_err(early)?;
        self.at_stage(StreamStage::MemoryComplete)?;
        self.lab.pass(500);
        if let Err(failed) = self.lab.attach_disks(&self.to, copy) {
            let text = xl_create::not_attached(&failed, copy, 2000 + copy * 7);
            text.lines().for_each(|l| self.target_says(l));
            return Err(self.creation_failed(Some(copy), "libxl: error: libxl_utils.c:505:libxl_read_exactly: file/stream truncated reading ready message from migration receiver stream\n"));
        }
        let lacks_an_image = source.disks.iter().any(|disk| {
            let exists = |host| self.lab.file(host, &disk.target).is_some();
            disk.cdrom && exists(&self.from) && !exists(&self.to)
        });
        if lacks_an_image {
            self.target_says(&format!("libxl: error: libxl_dm.c:3161:device_model_spawn_outcome: Domain {copy}:domain {copy} device model: spawn failed (rc=-3)"));
            self.target_says(&format!("libxl: error: libxl_create.c:1896:domcreate_devmodel_started: Domain {copy}:device model did not start: -3"));
            return Err(self.creation_failed(Some(copy), READING_READY));
        }
        self.target_says(
            "migration target: Transfer complete, requesting permission to start domain.",
        );
        self.at_stage(StreamStage::ReceiverReady)
    }

    /// Copies the memory at about 100 MiB/s while the guest runs.
    fn copy_memory(&self, copy: u32, memory: u64) -> Result<(), End> {
        for percent in [25, 50, 75, 100] {
            self.lab.pass((memory * 10 / 4).max(250));
            let has = memory * u64::from(percent) / 100;
            let enough = self.lab.with(|f| {
                let had = f
                    .host_mut(&self.to)
                    .domain_by_id(copy)
                    .map_or(0, |d| d.memory);
                let enough = f.host(&self.to).free_memory() >= has.saturating_sub(had);
                if enough && let Some(domain) = f.host_mut(&self.to).domain_by_id(copy) {
                    domain.memory = has;
                }
                enough
            });
            if !enough {
                for line in [
                    "xc: error: Failed to populate physmap (16 = Device or resource busy): Internal error",
                    "xc: error: Failed to populate pfns for batch of 1024 pages: Internal error",
                    "xc: error: Restore failed (16 = Device or resource busy): Internal error",
                    "libxl: error: libxl_stream_read.c:850:libxl__xc_domain_restore_done: restoring domain: Device or resource busy",
                ] {
                    self.target_says(line);
                }
                self.target_says(&format!(
                    "libxl: error: libxl_create.c:1640:domcreate_rebuild_done: Domain {copy}:cannot (re-)build domain: -3"
                ));
                return Err(self.creation_failed(
                    Some(copy),
                    "migration sender: libxl_domain_suspend failed (rc=-3)\n",
                ));
            }
            if let Some(watch) = self.sender_watch {
                watch.sent(has * 1024 * 1024);
            }
            self.stage(Stage::Memory(percent)).map_err(|b| {
                self.before_ready(
                    b,
                    "reading ipc msg header from domain save/restore helper stdout pipe",
                )
            })?;
        }
        let busy = Quirk::Busy(self.guest.clone());
        if self.lab.with(|f| f.has_quirk(&busy)) {
            self.lab.pass((memory * 10 / 4).max(250));
            if let Some(watch) = self.sender_watch {
                watch.sent(memory * 5 / 4 * 1024 * 1024);
            }
        }
        Ok(())
    }

    /// Copies what the guest has changed.
    fn copy_round(&self, rounds: &mut Rounds<'_>) -> Result<(), End> {
        rounds.begin_round();
        while !rounds.is_round_over() {
            rounds.step();
            self.tick();
            self.check_links()
                .map_err(|b| self.before_ready(b, READING_READY))?;
        }
        Ok(())
    }

    /// Suspends the guest, which may ignore the request.
    fn suspend(&self, domid: u32) -> Result<(), End> {
        if let Some(watch) = self.sender_watch {
            watch.suspending();
        }
        let willing = self.lab.with(|f| {
            let stubborn = f.has_quirk(&Quirk::NoSuspend(self.guest.clone()));
            match f.host_mut(&self.from).domain_by_id(domid) {
                Some(domain) if domain.life == Life::Running && !stubborn => {
                    domain.life = Life::Shutdown('s');
                    true
                }
                _ => false,
            }
        });
        if !willing {
            self.sender_says("libxl: error: libxl_stream_write.c:347:libxl__xc_domain_save_done: Domain did not respond to suspend request: Invalid argument");
            self.sender_says("migration sender: libxl_domain_suspend failed (rc=-8)");
            let copy = self.state().incoming;
            let end = self.creation_failed(copy, "");
            self.verdict(Verdict::NotSuspended);
            return Err(end);
        }
        self.lab
            .with(|f| f.log(format!("{}: {} suspended", self.from, self.guest)));
        let now = self.lab.clock();
        self.change(|m| m.suspended = Some(now));
        self.stage(Stage::Suspended)
            .map_err(|b| self.before_ready(b, READING_READY))
    }

    /// The target cannot create its copy, destroys it and reports that.
    fn creation_failed(&self, copy: Option<u32>, reading: &str) -> End {
        if let Some(copy) = copy {
            self.lab.with(|f| f.remove_domain(&self.to, copy));
            if !self.wait_for_freeing() {
                self.verdict(Verdict::Resume(reading.to_string()));
                return End::Hangs;
            }
            xl_create::gone(copy)
                .lines()
                .for_each(|l| self.target_says(l));
        }
        self.target_says("migration target: Domain creation failed (code -3).");
        self.verdict(Verdict::Resume(reading.to_string()));
        End::Exit(1)
    }

    /// Ends the migration after a failure before the target was ready.
    fn before_ready(&self, failure: Failure, reading: &str) -> End {
        let words = format!(
            "libxl: error: libxl_utils.c:505:libxl_read_exactly: file/stream truncated {reading}\n"
        );
        let copy = self.state().incoming;
        match failure {
            Failure::TargetOff | Failure::TargetKilled => {
                self.verdict(Verdict::Resume(words));
                End::Exit(137)
            }
            Failure::SenderOff => End::Hangs,
            Failure::SenderKilled => {
                // The target reads an end of file in the middle of the stream.
                self.destroy(copy);
                End::Exit(1)
            }
            Failure::Ended => {
                self.destroy(copy);
                self.verdict(Verdict::Resume(words));
                End::Exit(1)
            }
            Failure::Silent => {
                self.verdict(Verdict::Resume(words));
                End::Hangs
            }
        }
    }

    fn destroy(&self, copy: Option<u32>) {
        if let Some(copy) = copy {
            self.lab.with(|f| f.remove_domain(&self.to, copy));
        }
    }

    /// From "ready" to GO.
    fn hand_over(&self) -> Result<(), End> {
        self.stage(Stage::Ready).map_err(|b| self.before_go(b))?;
        self.sender_says("migration sender: Target has acknowledged transfer.");
        let m = self.state();
        let renamed = self
            .lab
            .with(|f| f.rename_domain(&self.from, m.domid, &format!("{}--migratedaway", m.name)));
        if !renamed {
            self.verdict(Verdict::Resume(format!(
                "libxl: error: libxl_domain.c:81:libxl__domain_rename: Domain {}:Domain with name \"{}--migratedaway\" already exists.\n",
                m.domid, m.name
            )));
            self.target_says("migration target: Failure, destroying our copy.");
            self.destroy(m.incoming);
            return Err(End::Exit(1));
        }
        self.change(|m| m.renamed = true);
        self.stage(Stage::Renamed).map_err(|b| self.before_go(b))?;
        self.sender_says("migration sender: Giving target permission to start.");
        Ok(())
    }

    /// Ends the migration after a failure between "ready" and GO.
    fn before_go(&self, failure: Failure) -> End {
        let words = "libxl: error: libxl_utils.c:505:libxl_read_exactly: file/stream truncated reading ready message from migration receiver stream\n";
        if !matches!(failure, Failure::SenderOff | Failure::SenderKilled) {
            self.verdict(Verdict::Resume(words.to_string()));
        }
        match failure {
            Failure::TargetOff | Failure::TargetKilled => End::Exit(137),
            Failure::SenderOff | Failure::Silent => End::Hangs,
            Failure::SenderKilled => {
                // The target reads an end of file instead of GO. It can still write its report to
                // sshd, so it destroys its copy and exits 0.
                self.destroy(self.state().incoming);
                End::Exit(0)
            }
            // Without sshd the target cannot write its report, and exits before it destroys its
            // copy. With migrate2 in between, it can.
            Failure::Ended if self.state().relayed => {
                self.destroy(self.state().incoming);
                End::Exit(0)
            }
            Failure::Ended => End::Exit(1),
        }
    }

    /// From GO to the report. Only the target acts.
    fn start(&self) -> End {
        match self.stage(Stage::Go) {
            Ok(()) | Err(Failure::SenderOff | Failure::SenderKilled) => {}
            Err(failure) => {
                self.verdict(Verdict::Undefined);
                if failure == Failure::Ended && self.state().relayed {
                    self.destroy(self.state().incoming);
                }
                return match failure {
                    Failure::Silent => End::Hangs,
                    Failure::Ended if self.state().relayed => End::Exit(0),
                    Failure::Ended => End::Exit(1),
                    _ => End::Exit(137),
                };
            }
        }
        if let Some(end) = self.permission() {
            return end;
        }
        self.target_says("migration target: Got permission, starting domain.");
        let m = self.state();
        let Some(copy) = m.incoming else {
            return End::Exit(1);
        };
        if !self.lab.with(|f| f.rename_domain(&self.to, copy, &m.name)) {
            self.target_says(&format!(
                "libxl: error: libxl_domain.c:81:libxl__domain_rename: Domain {copy}:Domain with name \"{}\" already exists.",
                m.name
            ));
            return self.report_failure(copy, 6);
        }
        if let Some(end) = self.after_go(Stage::TargetRenamed) {
            return end;
        }
        if self
            .lab
            .with(|f| f.has_quirk(&Quirk::NoUnpause(self.guest.clone())))
        {
            return self.report_failure(copy, 3);
        }
        self.lab.with(|f| {
            if let Some(domain) = f.host_mut(&self.to).domain_by_id(copy) {
                domain.paused = m.stay_paused;
            }
            f.log(format!("{}: {} started", self.to, m.name));
        });
        self.lab.pass(200);
        self.crash_on_a_lesser_cpu(copy);
        if let Some(end) = self.after_go(Stage::Unpaused) {
            return end;
        }
        self.target_says("migration target: Domain started successsfully.");
        self.verdict(Verdict::Success);
        End::Exit(0)
    }

    /// GO passes through migrate2. If migrate2 dies at this moment, the target's xl reads an end of
    /// file instead, and the source cannot know that.
    fn permission(&self) -> Option<End> {
        let relay = self.relay?;
        let answer = catch_unwind(AssertUnwindSafe(|| {
            relay.at_stage(StreamStage::PermissionToRun)
        }));
        if matches!(answer, Ok(Flow::Continue)) && !self.state().target_off {
            return None;
        }
        if self.state().target_off {
            self.wait_in_vain(Failure::TargetOff);
        } else {
            self.destroy(self.state().incoming);
        }
        self.verdict(Verdict::Undefined);
        match answer {
            Ok(_) => Some(End::Exit(137)),
            Err(_) if self.state().target_off => Some(End::Exit(137)),
            Err(died) => resume_unwind(died),
        }
    }

    /// Enters a stage after GO. The target continues after any failure of the connection, and the
    /// source does not learn the result.
    fn after_go(&self, stage: Stage) -> Option<End> {
        self.enter(stage);
        let m = self.state();
        let heard = self.lab.with(|f| f.ssh_path(&self.from, &self.to)) && !m.transport_ended;
        if m.target_gone {
            if m.target_off {
                self.wait_in_vain(Failure::TargetOff);
            }
            self.verdict(Verdict::Undefined);
            return Some(End::Exit(137));
        }
        if heard || m.sender_gone {
            return None;
        }
        // The target continues. Its report arrives if the link is restored before the transport
        // gives up.
        self.start_copy();
        let mended = !m.transport_ended
            && self.wait_in_vain(Failure::Silent) == Failure::Silent
            && self.lab.with(|f| f.ssh_path(&self.from, &self.to))
            && !self.state().target_gone;
        self.verdict(if mended {
            Verdict::Success
        } else {
            Verdict::Undefined
        });
        Some(End::Exit(if mended { 0 } else { 1 }))
    }

    /// The target starts its copy although its report does not arrive.
    fn start_copy(&self) {
        let m = self.state();
        if let Some(copy) = m.incoming {
            self.lab.with(|f| {
                f.rename_domain(&self.to, copy, &m.name);
                if let Some(domain) = f.host_mut(&self.to).domain_by_id(copy) {
                    domain.paused = m.stay_paused;
                }
            });
            self.lab.pass(200);
            self.crash_on_a_lesser_cpu(copy);
        }
    }

    /// The guest uses an instruction that the target lacks.
    fn crash_on_a_lesser_cpu(&self, copy: u32) {
        let survives = self.lab.with(|f| {
            let host = f.host(&self.to);
            host.domains
                .iter()
                .all(|domain| domain.id != copy || domain.cpu.runs_on(host.cpu))
        });
        if !survives {
            self.lab.crash_guest(&self.guest);
        }
    }

    /// The target could not start its copy. It destroys it, and lets the source resume if the
    /// report arrives.
    fn report_failure(&self, copy: u32, code: i32) -> End {
        if self.lab.with(|f| f.ssh_path(&self.from, &self.to)) && !self.state().transport_ended {
            self.sender_says(&format!(
                "migration sender: Target reports startup failure (status code {code})."
            ));
        }
        self.target_says("migration target: Failure, destroying our copy.");
        self.lab.with(|f| f.remove_domain(&self.to, copy));
        if !self.wait_for_freeing() {
            self.change(|m| m.transport_ended = true);
        }
        match self.check_links() {
            Ok(()) => {
                self.target_says(
                    "migration target: Cleanup OK, granting sender permission to resume.",
                );
                self.verdict(Verdict::TargetFailed);
            }
            Err(_) => self.verdict(Verdict::Undefined),
        }
        End::Exit(code)
    }
}
