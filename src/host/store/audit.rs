//! Reads the files that this host keeps beside its record, to find the damaged ones.
//!
//! Most code carries on without a damaged file, so that the damage prevents no failover. This
//! module reports it.

use crate::core::inventory::damage::DamagedFile;
use crate::core::report::advice::Note;
use crate::core::report::command::OwnCommand;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::host::store::json_file::{JsonFile, owners};
use crate::host::store::{
    autostart_files, caps, cluster_maintenance, domu_lists, history, maintenance, shutdown_list,
    state_file,
};
use crate::msg;
use crate::system::Look;
use serde::de::DeserializeOwned;
use std::io::ErrorKind;
use std::path::Path;

/// Checks files, and collects those that fail.
pub(super) struct FileAudit<'a> {
    pub system: &'a dyn Look,
    failed: Vec<DamagedFile>,
}

/// Reads the files of all modules, and returns those that are damaged or unreadable. Caches are
/// not among them: they are written anew.
pub(crate) fn damaged_files(system: &dyn Look) -> Vec<DamagedFile> {
    let mut audit = FileAudit {
        system,
        failed: Vec::new(),
    };
    autostart_files::audit(&mut audit);
    for domu in owners::<DomuName>(system, caps::FOLDER, ".cap") {
        let loss = msg!("{} may still be slowed by a migration", domu);
        audit.check_json(loss, caps::record(&domu));
    }
    for path in [cluster_maintenance::PATH, cluster_maintenance::RUNTIME_PATH] {
        let loss = msg!("the cluster's maintenance does not end here");
        let end = OwnCommand::EndClusterMaintenance.as_fix_if(msg!("the work is done"));
        audit.check_json(Note::new(loss, [end]), cluster_maintenance::record(path));
    }
    domu_lists::audit(&mut audit);
    history::audit(&mut audit);
    maintenance::audit(&mut audit);
    shutdown_list::audit(&mut audit);
    state_file::audit(&mut audit);
    audit.failed
}

impl FileAudit<'_> {
    /// Reads a file, if it exists. `fault` returns what is wrong with it. `loss` is what that
    /// means, as for [`DamagedFile::new`].
    pub(super) fn check_file(
        &mut self,
        loss: impl Into<Note>,
        path: &str,
        fault: impl Fn(&[u8]) -> Option<Message>,
    ) {
        let why = match self.system.read(Path::new(path)) {
            Ok(bytes) => fault(&bytes),
            Err(why) if why.kind() == ErrorKind::NotFound => None,
            Err(why) => Some(why.into()),
        };
        if let Some(why) = why {
            self.failed.push(DamagedFile::new(path, &why, loss.into()));
        }
    }

    pub(super) fn check_json<T: DeserializeOwned>(
        &mut self,
        loss: impl Into<Note>,
        file: JsonFile<T>,
    ) {
        self.check_file(loss, &file.path, |bytes| {
            let error = serde_json::from_slice::<T>(bytes).err()?;
            Some(at_line(error.line()))
        });
    }

    /// Reads a file with one record on each line, and reports the first invalid line.
    pub(super) fn check_lines(
        &mut self,
        loss: impl Into<Note>,
        path: &str,
        is_valid: impl Fn(&[u8]) -> bool,
    ) {
        self.check_file(loss, path, |bytes| {
            let mut lines = bytes.split(|byte| *byte == b'\n');
            let index = lines.position(|line| !line.trim_ascii().is_empty() && !is_valid(line))?;
            Some(at_line(index + 1))
        });
    }
}

pub(super) fn at_line(number: usize) -> Message {
    msg!("line {}", number)
}
