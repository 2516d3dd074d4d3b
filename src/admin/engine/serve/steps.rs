//! Does one [`DiskStep`] on this host. The survey on which it was decided is some seconds old, so a
//! step that could lose data looks again.

use super::fill::Filler;
use super::inspect::{
    busy_domus, device_size, metadata_format, read_drbd, read_kernel, unused_space,
    was_never_written,
};
use super::owed_verify;
use super::{fill, lvm, old_hosts, placeholder, resync_rate};
use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::job::{DiskImage, DiskJob, DiskStep, DiskWork, Fill};
use crate::admin::engine::decide::survey::busy_domu;
use crate::core::config::plain_text::FileText;
use crate::core::drbd::layout::ConfLayout;
use crate::core::drbd::links::{DrbdLink, links};
use crate::core::drbd::{Disk, DrbdVersion, Replica, Role};
use crate::core::paths::file_name;
use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName, ResourceName};
use crate::core::report::size::Size;
use crate::core::storage::lvm::{LEFT_BEHIND_TAG, VolumeName};
use crate::core::storage::superblock::UnusedSpace;
use crate::drbd::{self, DrbdFailureKind};
use crate::host::act::services::{delete, read, write};
use crate::host::observe::hostname;
use crate::host::placement::replica_move;
use crate::host::programs::output_of;
use crate::host::start_facts::domu_lock_holder;
use crate::host::store::growing_disks;
use crate::msg;
use crate::system::poll::Poll;
use crate::system::{Call, System};
use std::time::Duration;

/// Below the limit of root's login.
pub(super) const TIME_LIMIT: Duration = Duration::from_mins(4);

/// What a bit of DRBD's bitmap stands for.
const BLOCK: u64 = 4096;

/// Where the earlier text of each changed file is kept.
pub(crate) const COPIES_FOLDER: &str = "/var/lib/xen-migrate/replaced";

pub(super) fn perform(system: &dyn System, job: &DiskJob, step: &DiskStep) -> Result<(), Message> {
    let here = JobOnHost::new(system, job)?;
    match step {
        DiskStep::CreateVolume(..) => {
            fill::forget(system, job)?;
            here.take_space(step)
        }
        DiskStep::CreatePlaceholder(volume, size) => {
            fill::forget(system, job)?;
            placeholder::create(system, job, volume, *size)
        }
        DiskStep::ZeroUnused(fill) => {
            here.zero_unused_space(fill)?;
            fill::record_done(system, job, step)
        }
        DiskStep::Fill(fill) => {
            here.fill(fill)?;
            fill::record_done(system, job, step)
        }
        DiskStep::CompleteVolume { volume, minor } => here.complete_volume(volume, *minor),
        DiskStep::LeaveBehind(volume) => here.leave_behind(volume),
        DiskStep::DeleteVolume(volume) => here.delete_volume(volume),
        DiskStep::WriteConf(change) => here.write_final_conf(change),
        DiskStep::Join(change) => here.join(change),
        DiskStep::DropHost(host, change) => here.drop_host(host, change),
        DiskStep::WriteTable(change) => here.write_file(change),
        DiskStep::WriteRecord(domu, write) => {
            let keep = |path: &str, text: &[u8]| here.keep_copy(path, text);
            replica_move::save(system, &here.us, domu, write, keep)
        }
        DiskStep::Leave(change) => here.leave(change.as_ref()),
        DiskStep::DropPeer(peer) => here.drop_peer(peer),
        DiskStep::Adjust => here.drbdadm(&["adjust"]),
        DiskStep::DeclareEqual => here.declare_equal(),
        DiskStep::DeclareSource => here.declare_source(),
        DiskStep::RecordMetadata => here.record_metadata(),
        DiskStep::ExtendOntoZeros(volume, size) => {
            owed_verify::watch(system, job, owed_verify::is_owed(system, job))?;
            placeholder::extend_onto_zeros(system, job, volume, *size)
        }
        DiskStep::FindMetadata => {
            owed_verify::watch(system, job, true)?;
            here.drbdadm(&["check-resize"])
        }
        DiskStep::HoldSize => here.hold_size(),
        DiskStep::ResizeZeroed => here.resize(&["--assume-clean"], true),
        // Otherwise DRBD goes on where an earlier verify was cut short.
        DiskStep::Verify => here.drbdadm(&["verify", "--setup-option=--start=0"]),
        DiskStep::RecordVerified => owed_verify::watch_again(system, job, false),
        DiskStep::RaiseResyncRate => resync_rate::raise(system, job),
        DiskStep::Demote => here.demote(),
    }
}

/// A file that exists while a step may have made the resource Primary. A reboot ends both.
pub(super) fn promotion_mark(resource: &ResourceName) -> String {
    format!("/run/xen-migrate/promoted-{resource}")
}

struct JobOnHost<'a> {
    system: &'a dyn System,
    job: &'a DiskJob,
    us: HostName,
    /// Of the first volume. It is empty unless the job has a site here.
    minor: String,
}

impl<'s> JobOnHost<'s> {
    fn new(system: &'s dyn System, job: &'s DiskJob) -> Result<JobOnHost<'s>, Message> {
        let us = hostname::host(system)?;
        let own_volume = job.site(&us).and_then(|site| site.volumes.first());
        let minor = own_volume.map_or(String::new(), |it| it.minor.to_string());
        Ok(JobOnHost {
            system,
            job,
            us,
            minor,
        })
    }

    fn run(&self, program: &str, words: &[&str]) -> Result<(), Message> {
        change(self.system, self.job, program, words)
    }

    /// The resource of the job comes after the words.
    fn drbdadm(&self, words: &[&str]) -> Result<(), Message> {
        self.run("drbdadm", &[words, &[self.job.resource.as_str()]].concat())
    }

    fn take_space(&self, step: &DiskStep) -> Result<(), Message> {
        let Some((program, words)) = lvm::command_for(self.job, step) else {
            return Ok(());
        };
        self.run(program, &Vec::from_iter(words.iter().map(String::as_str)))
    }

    fn replica(&self) -> Result<Replica, Message> {
        let (drbd, _) = read_drbd(self.system, &self.us)?;
        let replica = drbd.kernel_replica(&self.job.resource).cloned();
        Ok(replica.unwrap_or_else(|| Replica::unknown(&self.job.resource)))
    }

    fn fill(&self, fill: &Fill) -> Result<(), Message> {
        let new_volume = fill.volume.temporary(self.job.id).path();
        let filler = self.filler(&new_volume, fill.offset, fill.length);
        match self.job.image().filter(|_| fill.image.is_some()) {
            None => filler.zero(),
            Some(image) if self.job.guest_disk().is_some() => self.copy_through_drbd(image, fill),
            Some(image) => filler.copy(image),
        }
    }

    fn filler<'a>(&'a self, device: &'a str, offset: u64, length: u64) -> Filler<'a> {
        Filler {
            system: self.system,
            job: self.job,
            device,
            offset,
            length,
        }
    }

    /// The disk stays Primary for the next part. The mark leads to its demotion afterwards.
    fn copy_through_drbd(&self, image: &DiskImage, fill: &Fill) -> Result<(), Message> {
        let mark = promotion_mark(&self.job.resource);
        if !self.system.exists(&mark) {
            let replica = self.replica()?;
            if replica.role == Role::Primary || !replica.is_connected() {
                return Err(has_changed(&replica));
            }
            write(self.system, &mark, b"")?;
            self.drbdadm(&["primary"])?;
        }
        let device = format!("/dev/drbd{}", self.minor);
        self.filler(&device, fill.offset, fill.length).copy(image)?;
        if fill.end() == image.size.0 {
            fill::check_image_is_unchanged(self.system, image)?;
        }
        Ok(())
    }

    fn zero_unused_space(&self, fill: &Fill) -> Result<(), Message> {
        let space_around_fill = || {
            let in_kernel = read_kernel(self.system).unwrap_or_default();
            let space = unused_space(self.system, self.job, &self.us, &in_kernel);
            space.filter(|it| it.data.start <= fill.offset && fill.end() <= it.data.end)
        };
        let Some(UnusedSpace { data, bitmap }) = space_around_fill() else {
            return Err(has_changed(&self.replica()?));
        };
        let zero = |offset, length| self.filler(&fill.volume.path(), offset, length).zero();
        let mut written = Ok(());
        // It goes with the last part, so it needs no step of its own.
        if fill.end() == data.end && !bitmap.is_empty() {
            written = zero(bitmap.start, bitmap.end - bitmap.start);
        }
        written = written.and_then(|()| zero(fill.offset, fill.length));
        // The device has grown meanwhile, so the zeros may have crossed its resync.
        if space_around_fill().is_none() {
            owed_verify::watch(self.system, self.job, true)?;
            return Err(msg!(
                "{}\nIf the guest uses the added space already, check its data there.",
                has_changed(&self.replica()?)
            ));
        }
        written
    }

    /// `drbdadm create-md` would need the volume in drbd.conf, where a boot could find it unfinished.
    fn complete_volume(&self, volume: &VolumeName, own_minor: u32) -> Result<(), Message> {
        if let DiskWork::Add(disk) = &self.job.work
            && let Some(image) = &disk.image
            && self.job.sites[0].host == self.us
        {
            fill::check_image_is_unchanged(self.system, image)?;
        }
        let new = volume.temporary(self.job.id);
        let version = drbd::major_version(self.system)?;
        let (minor, path) = (own_minor.to_string(), new.path());
        let peers = self.job.bitmap_slots().to_string();
        // The checks fail for an image whose size they cannot tell, such as a volume of LVM.
        let mut words = vec![
            "--force",
            "--ignore-sanity-checks",
            &minor,
            metadata_format(version),
            &path,
            "internal",
            "create-md",
        ];
        if version == Some(DrbdVersion::V9) {
            words.push(&peers);
        }
        self.run("drbdmeta", &words)?;
        self.run("lvrename", &[&volume.group, &new.name, &volume.name])?;
        // A new replica gets every block, but two others may still differ.
        if self.job.source_sites().count() > 1 {
            return growing_disks::keep_debt(self.system, &self.job.resource, own_minor);
        }
        growing_disks::remove(self.system, &self.job.resource)
    }

    fn leave_behind(&self, volume: &VolumeName) -> Result<(), Message> {
        if lvm::volumes(self.system)?
            .iter()
            .any(|it| it.name == *volume && it.is_open)
        {
            return Err(msg!(
                "The volume {} on {} is already in use.",
                volume,
                self.us
            ));
        }
        self.run(
            "lvchange",
            &["--addtag", LEFT_BEHIND_TAG, &volume.to_string()],
        )?;
        let left = match self.job.leaving_site() {
            Some(site) if site.host != self.us => volume.left_unfinished(self.job.id),
            _ => volume.left_behind(self.job.id),
        };
        self.run("lvrename", &[&volume.group, &volume.name, &left.name])
    }

    /// `lvremove` would take the volume's snapshots with it.
    fn delete_volume(&self, volume: &VolumeName) -> Result<(), Message> {
        let volumes = lvm::volumes(self.system)?;
        let found = volumes.iter().find(|it| it.name == *volume);
        if found.is_some_and(|it| it.has_snapshot) {
            return self.leave_behind(volume);
        }
        self.run("lvremove", &["--yes", &volume.to_string()])
    }

    fn write_file(&self, change: &FileChange) -> Result<(), Message> {
        let (system, path) = (self.system, &change.path);
        let present = read(system, path)?.unwrap_or_default();
        if FileText::of_bytes(&present) != change.before {
            return Err(msg!("{} has just been changed by somebody else", path));
        }
        if !present.is_empty() {
            self.keep_copy(path, &present)?;
        }
        system.log(&format!("disk {}: writing {path}", self.job.resource));
        write(system, path, &change.after.to_bytes())
    }

    /// A job may change a file twice, or two files of one name.
    fn keep_copy(&self, path: &str, text: &[u8]) -> Result<(), Message> {
        let name = file_name(path);
        let keep = |prefix: &str| {
            let copy = format!("{prefix}{name}.{:08x}", self.job.id);
            crate::host::act::services::keep_copy(self.system, copy, text).map(drop)
        };
        // The guest cannot start in the middle of a move, so a full /var must not hold that up.
        keep(&format!("{COPIES_FOLDER}/")).or_else(|_| keep("/etc/xen/.replaced-"))
    }

    /// Takes the change back unless `drbdadm` reads it as it was meant.
    fn write_conf(&self, change: &FileChange) -> Result<(), Message> {
        self.write_file(change)?;
        let checked = read_drbd(self.system, &self.us)
            .and_then(|(_, conf)| check_is_as_meant(self.job, &self.us, &conf));
        if checked.is_err() {
            write(self.system, &change.path, &change.before.to_bytes())?;
        }
        checked.map_err(|why| msg!("the change to {} was taken back: {}", change.path, why))
    }

    /// Writes the drbd.conf that has the hosts as they are to be at the end of the job.
    fn write_final_conf(&self, change: &FileChange) -> Result<(), Message> {
        old_hosts::remember(self.system, self.job, true)?;
        if let DiskWork::Move(relocation) = &self.job.work
            && (relocation.is_reduction() || relocation.fills_first)
        {
            self.forget_peer(&relocation.from.host)?;
        }
        self.write_conf(change)
    }

    /// Writes the drbd.conf that has both the old and the new replica of a move.
    fn join(self, change: &FileChange) -> Result<(), Message> {
        let job = &self.job.joining().unwrap_or_else(|| self.job.clone());
        old_hosts::remember(self.system, job, true)?;
        JobOnHost { job, ..self }.write_conf(change)
    }

    /// Takes back [`Self::join`]. The new drbd.conf has to have the present hosts without this one.
    fn drop_host(self, host: &HostName, change: &FileChange) -> Result<(), Message> {
        let mut rest = self.job.clone();
        let layouts = read_drbd(self.system, &self.us)?.1.resources.into_iter();
        let sites = layouts
            .filter(|it| it.name == self.job.resource)
            .flat_map(|it| it.sites);
        rest.sites = sites.filter(|it| it.host != *host).collect();
        self.forget_peer(host)?;
        JobOnHost { job: &rest, ..self }.write_conf(change)
    }

    fn drop_peer(&self, peer: &HostName) -> Result<(), Message> {
        old_hosts::remember(self.system, self.job, true)?;
        let connection = format!("{}:{peer}", self.job.resource);
        match drbd::major_version(self.system)? {
            Some(DrbdVersion::V9) => self.run("drbdadm", &["del-peer", &connection]),
            _ => self.drbdadm(&["disconnect"]),
        }
    }

    /// Frees the slot and the vote that a peer has in the metadata. drbd.conf must still have it.
    fn forget_peer(&self, peer: &HostName) -> Result<(), Message> {
        let (drbd, _) = read_drbd(self.system, &self.us)?;
        let configured = drbd.configured_resource(&self.job.resource);
        if !configured.is_some_and(|it| it.has_host(peer)) {
            return Ok(());
        }
        let connection = format!("{}:{peer}", self.job.resource);
        if let Some(replica) = drbd.kernel_replica(&self.job.resource) {
            let mut links = links(replica, configured);
            links.retain(|it| it.leads_to(peer) && it.peer.is_some());
            if links.iter().any(DrbdLink::is_connected) {
                return Err(has_changed(replica));
            } else if !links.is_empty() {
                self.run("drbdadm", &["del-peer", &connection])?;
            }
        }
        self.run("drbdadm", &["forget-peer", &connection])
    }

    /// The file goes first. From then on nothing can start here, whatever interrupts the step.
    fn leave(&self, change: Option<&FileChange>) -> Result<(), Message> {
        if let Some(change) = change {
            let mut busy = busy_domus(self.system, &self.us, &self.job.domus)?;
            let replica = self.replica()?;
            // An old copy never connects again, so no `recover` can end its interrupted migration.
            let is_locked = |domu: &DomuName| domu_lock_holder(self.system, domu).is_some();
            busy.retain(|domu| replica.has_connected_peer() || is_locked(domu));
            if let Some(domu) = busy.first() {
                return Err(busy_domu(domu, &self.us));
            }
            let is_only_copy = replica.is_connected()
                && !replica.peers.iter().any(|peer| {
                    peer.volumes
                        .iter()
                        .all(|volume| volume.disk == Disk::UpToDate)
                });
            if replica.role == Role::Primary || is_only_copy {
                return Err(has_changed(&replica));
            }
            // A peer without a disk cannot leave as Outdated. The Primary's handler asks it, and
            // needs the file for the answer.
            if replica.peer_is_primary() && replica.volumes.iter().any(|it| it.disk.is_lost()) {
                return self.drbdadm(&["disconnect"]);
            }
            self.write_conf(change)?;
        }
        self.run("drbdsetup", &["down", self.job.resource.as_str()])?;
        old_hosts::remember_leaving(self.system, self.job)?;
        growing_disks::remove(self.system, &self.job.resource)
    }

    fn declare_equal(&self) -> Result<(), Message> {
        self.check_all_disks_are_new()?;
        self.run(
            "drbdsetup",
            &["new-current-uuid", &self.minor, "--clear-bitmap"],
        )
    }

    fn declare_source(&self) -> Result<(), Message> {
        self.check_all_disks_are_new()?;
        self.as_primary(&["primary", "--force"], || Ok(()))
    }

    fn record_metadata(&self) -> Result<(), Message> {
        // The new record is no sign of an attach, and must not hide one.
        let is_owed = owed_verify::is_owed(self.system, self.job);
        if is_owed {
            owed_verify::watch(self.system, self.job, true)?;
        }
        self.run("drbdsetup", &["check-resize", &self.minor])?;
        owed_verify::watch_again(self.system, self.job, is_owed)
    }

    fn check_all_disks_are_new(&self) -> Result<(), Message> {
        let replica = self.replica()?;
        let own = replica.volumes.iter().map(|volume| &volume.disk);
        let peers = replica.peers.iter().flat_map(|peer| &peer.volumes);
        let mut disks = own.chain(peers.map(|volume| &volume.disk));
        if replica.is_connected()
            && disks.all(|disk| *disk == Disk::Inconsistent)
            && was_never_written(self.system, &self.job.resource)
        {
            return Ok(());
        }
        Err(has_changed(&replica))
    }

    /// DRBD 9 drops a resize that changes no size (`change_cluster_wide_device_size`). So it gets
    /// one block more. To shrink it again would shut out a peer that is lost in between.
    fn hold_size(&self) -> Result<(), Message> {
        let Some(size) = device_size(self.system, &self.minor) else {
            return Err(has_changed(&self.replica()?));
        };
        let replica = self.replica()?;
        if drbd::major_version(self.system)? != Some(DrbdVersion::V9) {
            self.resize(&[&size_option(size.0)], false)?;
        } else if replica.role == Role::Primary {
            self.add_zeroed_block(size)?;
        } else if replica.peer_is_primary() {
            // We cannot write beside a Primary without a disk, so DRBD has to copy the block.
            self.resize(&[&size_option(size.0 + BLOCK)], true)?;
        } else {
            self.as_primary(&["primary"], || self.add_zeroed_block(size))?;
        }
        // The peers follow a moment later.
        self.system.sleep_uninterrupted(Duration::from_secs(2));
        Ok(())
    }

    /// A resync of one block can hang, because its target may end before its source begins. So the
    /// block is written through DRBD, at once. Later the guest may use it, so only a verify can
    /// make up for an interruption.
    fn add_zeroed_block(&self, size: Size) -> Result<(), Message> {
        let is_owed = owed_verify::is_owed(self.system, self.job);
        owed_verify::watch(self.system, self.job, true)?;
        let limit = size_option(size.0 + BLOCK);
        let timeout = self.system.clock() + TIME_LIMIT;
        let resized = self.resize(&[&limit, "--assume-clean"], true);
        if device_size(self.system, &self.minor) == Some(Size(size.0 + BLOCK)) {
            let device = format!("/dev/drbd{}", self.minor);
            self.filler(&device, size.0, BLOCK).write_zeros()?;
        } else if resized.is_ok() || self.system.clock() >= timeout {
            // DRBD has not refused, so the block may still come, unwritten.
            return resized;
        }
        owed_verify::watch(self.system, self.job, is_owed)?;
        resized
    }

    /// `drbdadm resize` would give up after five seconds. DRBD 8.4 resizes only with a Primary.
    fn resize(&self, options: &[&str], grows: bool) -> Result<(), Message> {
        let before = device_size(self.system, &self.minor);
        let resize = || {
            self.run(
                "drbdsetup",
                &[&["resize", self.minor.as_str()], options].concat(),
            )?;
            if grows {
                self.await_other_size(before);
            }
            Ok(())
        };
        let replica = self.replica()?;
        let has_primary = replica.role == Role::Primary || replica.peer_is_primary();
        if !replica.is_connected() {
            Err(has_changed(&replica))
        } else if has_primary || drbd::major_version(self.system)? == Some(DrbdVersion::V9) {
            resize()
        } else {
            self.as_primary(&["primary"], || {
                resize()?;
                // The roles choose the source of the resync only now. After an earlier demotion,
                // each host could wait for the other's data.
                self.system.sleep_uninterrupted(Duration::from_secs(5));
                Ok(())
            })
        }
    }

    /// The new size comes only when the peer has rewritten its bitmap, which is 32 MiB for each TiB.
    fn await_other_size(&self, before: Option<Size>) {
        let poll = Poll::new(self.system, TIME_LIMIT / 2, Duration::from_secs(1));
        poll.wait_while(|| device_size(self.system, &self.minor) == before);
    }

    fn as_primary(
        &self,
        promotion: &[&str],
        work: impl Fn() -> Result<(), Message>,
    ) -> Result<(), Message> {
        write(self.system, &promotion_mark(&self.job.resource), b"")?;
        let done = self.drbdadm(promotion).and_then(|()| work());
        done.and(self.demote())
    }

    /// udev opens a new Primary for a moment. If it stays open, a domU has been started on it.
    fn demote(&self) -> Result<(), Message> {
        for _ in 0..10 {
            match drbd::demote(self.system, &self.job.resource) {
                Err(why) if why.kind == DrbdFailureKind::HeldOpen => {
                    self.system.sleep_uninterrupted(Duration::from_secs(1))
                }
                Err(why) => return Err(why.into()),
                Ok(()) => break,
            }
        }
        delete(self.system, &promotion_mark(&self.job.resource))
    }
}

pub(crate) fn check_is_as_meant(
    job: &DiskJob,
    us: &HostName,
    conf: &ConfLayout,
) -> Result<(), Message> {
    let is_as_meant = match conf.resources.iter().find(|it| it.name == job.resource) {
        Some(layout) => job.has_sites_of(layout),
        None => job.site(us).is_none(),
    };
    if is_as_meant {
        Ok(())
    } else {
        Err(msg!("drbdadm does not read it as it was meant"))
    }
}

/// Runs a program that changes something.
pub(super) fn change(
    system: &dyn System,
    job: &DiskJob,
    program: &str,
    words: &[&str],
) -> Result<(), Message> {
    let mut call = Call::new(program, words.iter().copied())
        .with_time_limit(TIME_LIMIT)
        .marked_as_change();
    if !["dd", "blkdiscard", "sync"].contains(&program) {
        system.log(&format!("disk {}: {call}", job.resource));
    }
    if program.starts_with("lv") && !words.contains(&"--config") {
        call = lvm::without_drbd_devices(system, call);
    }
    output_of(&call, system.run(&call)?).map(drop)
}

fn size_option(bytes: u64) -> String {
    format!("--size={}s", bytes / 512)
}

fn has_changed(replica: &Replica) -> Message {
    msg!("DRBD has changed meanwhile: {}", replica.describe())
}
