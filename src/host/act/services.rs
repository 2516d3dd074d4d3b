//! The files and tools that configure the services of this host, with errors that name them.

use crate::core::paths::folder_of;
use crate::core::report::message::Message;
use crate::msg;
use crate::system::{Call, Look, System};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

/// Below the limit of root's login.
const SERVICE_LIMIT: Duration = Duration::from_mins(4);

pub(crate) fn run(system: &dyn System, program: &str, words: &[&str]) -> Result<(), Message> {
    let call = Call::new(program, words.iter().copied()).with_time_limit(SERVICE_LIMIT);
    let output = system.run(&call)?;
    if output.is_success() {
        return Ok(());
    }
    Err(msg!("{}: {}", call.to_string(), output.stderr.trim()))
}

pub(crate) fn file_error(path: &str) -> impl Fn(io::Error) -> Message {
    move |why| msg!("{}: {}", path, why)
}

pub(crate) fn read(system: &dyn Look, path: &str) -> Result<Option<Vec<u8>>, Message> {
    match system.read(Path::new(path)) {
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(file_error(path)),
    }
}

pub(crate) fn write(system: &dyn System, path: &str, bytes: &[u8]) -> Result<(), Message> {
    system
        .replace(Path::new(path), bytes)
        .map_err(file_error(path))
}

/// Saves the earlier text of a file as `copy`, or with a longer name if that has another text.
/// Returns the path.
pub(crate) fn keep_copy(
    system: &dyn System,
    mut copy: String,
    text: &[u8],
) -> Result<String, Message> {
    while read(system, &copy)?.is_some_and(|earlier| earlier != text) {
        copy.push('+');
    }
    write(system, &copy, text)?;
    Ok(copy)
}

pub(crate) fn delete(system: &dyn System, path: &str) -> Result<(), Message> {
    system.remove(Path::new(path)).map_err(file_error(path))
}

pub(crate) fn make_folder(system: &dyn System, path: &str) -> Result<(), Message> {
    let path = system.real_path(path);
    run(system, "mkdir", &["-p", "-m", "755", "--", &path])
}

/// systemd reads it at the next `systemctl enable`.
pub(crate) fn write_unit_file(system: &dyn System, path: &str, text: &str) -> Result<(), Message> {
    make_folder(system, folder_of(path))?;
    write(system, path, text.as_bytes())?;
    run(system, "chmod", &["644", &system.real_path(path)])
}

/// Removes a file, if that is possible.
pub(crate) fn discard(system: &dyn System, path: &str) {
    if system.exists(path) {
        let _ = delete(system, path);
    }
}

/// Removes a file if it exists, and logs a failure.
pub(crate) fn delete_or_log(system: &dyn System, path: &str) {
    if system.exists(path) {
        system.log_error(delete(system, path));
    }
}
