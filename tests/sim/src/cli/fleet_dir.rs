//! Chooses the directory of the hosts: the one given, the one used last, or a new one.

use crate::cli::{Fault, presets};
use sim::processes::Folder;
use std::fs;
use std::path::{Path, PathBuf};

pub fn folder(given: Option<&Path>, tool: Option<&Path>) -> Result<Folder, Fault> {
    let default = home().join("fleet");
    let folder = match given {
        Some(dir) => open_or_create(dir, tool)?,
        None => match last_used().or_else(|| Folder::open(&default).ok()) {
            Some(folder) => {
                eprintln!(
                    "lab: using the hosts in {} (others: --dir)",
                    folder.dir().display()
                );
                folder
            }
            None => create(&default, tool)?,
        },
    };
    remember(folder.dir());
    Ok(folder)
}

/// Opens the hosts in a directory that was named, or creates them if it is empty or missing.
fn open_or_create(dir: &Path, tool: Option<&Path>) -> Result<Folder, Fault> {
    let why = match Folder::open(dir) {
        Ok(folder) => return Ok(folder),
        Err(why) => why,
    };
    let nothing = match fs::read_dir(dir) {
        Ok(mut entries) => entries.next().is_none(),
        Err(why) => why.kind() == std::io::ErrorKind::NotFound,
    };
    // Never write into a directory with other files, nor over hosts that cannot be read.
    if !nothing {
        let (dir, why) = (dir.display().to_string(), why.to_string());
        return Err(if why.contains(&dir) {
            why
        } else {
            format!("{dir}: {why}")
        });
    }
    create(dir, tool)
}

fn create(dir: &Path, tool: Option<&Path>) -> Result<Folder, Fault> {
    let folder = presets::make(&presets::New::article(dir.to_path_buf()), tool)?;
    eprintln!(
        "lab: created three hosts with eight domUs in {}",
        folder.dir().display()
    );
    Ok(folder)
}

/// Makes this directory the default of the next call.
pub fn remember(dir: &Path) {
    let note = home().join("last");
    if fs::create_dir_all(home()).is_ok() {
        // Without this file, `--dir` is needed each time; nothing else depends on it.
        let _ = fs::write(note, dir.to_string_lossy().as_bytes());
    }
}

fn last_used() -> Option<Folder> {
    let text = fs::read_to_string(home().join("last")).ok()?;
    Folder::open(Path::new(text.trim_end())).ok()
}

/// The folder of the default hosts, and of the file that names the directory used last:
/// `XEN_DRBD_LAB`, else cargo's target folder (so that two clones never share hosts), else the
/// user's cache folder.
fn home() -> PathBuf {
    let absolute = |name: &str| {
        std::env::var_os(name)
            .map(PathBuf::from)
            .filter(|p| p.is_absolute())
    };
    let cache =
        || absolute("XDG_CACHE_HOME").or_else(|| absolute("HOME").map(|home| home.join(".cache")));
    absolute("XEN_DRBD_LAB")
        .or_else(|| target().map(|target| target.join("xen-drbd-lab")))
        .unwrap_or_else(|| {
            cache()
                .unwrap_or_else(std::env::temp_dir)
                .join("xen-drbd-lab")
        })
}

/// cargo's target folder, if this executable is in TARGET/PROFILE/examples.
fn target() -> Option<PathBuf> {
    let profile = std::env::current_exe()
        .ok()?
        .parent()
        .filter(|p| p.ends_with("examples"))?
        .parent()?
        .to_path_buf();
    profile.parent().map(Path::to_path_buf)
}
