//! The images that `qemu-img` converts. An image may come from anybody, so `qemu-img` is confined,
//! is never left to guess a format, and gets no other file: see [`Confinement`].

use super::steps::TIME_LIMIT;
use crate::admin::engine::decide::image_file::refers_to_another_file;
use crate::admin::engine::decide::job::{DiskImage, ImageFormat};
use crate::core::report::message::Message;
use crate::core::report::size::{MIB, Size};
use crate::host::programs::output_of;
use crate::msg;
use crate::system::{Call, CallError, Confinement, Output, SecondFile, System};
use serde::Deserialize;
use serde_json::{Value, json};
use std::ops::Range;
use std::time::Duration;

/// For each of the calls that examine an image, which share one login.
const CHECK_TIME_LIMIT: Duration = Duration::from_secs(90);

/// The exit codes of `qemu-img check` for an image with all its data: a sound one, one that only
/// wastes clusters, and one in a format without a check.
const WHOLE: [i32; 3] = [0, 3, 63];

/// The exit code of `qemu-img compare` for two images that it could read.
const DIFFERENT: i32 = 1;

/// The largest cluster that qcow2 compresses.
const LARGEST_CLUSTER: u64 = 2 * MIB;

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct ImageInfo {
    virtual_size: u64,
    backing_filename: Option<String>,
    #[serde(default)]
    encrypted: bool,
}

/// A run of the guest's bytes, as `qemu-img map` lists it.
#[derive(Deserialize)]
struct MappedRun {
    start: u64,
    length: u64,
    data: bool,
    /// Its place in the file. Compressed data has none.
    offset: Option<u64>,
}

/// The size that a guest sees. The error says why the image is not taken.
pub(super) fn virtual_size(system: &dyn System, image: &DiskImage) -> Result<Size, Message> {
    let (path, info) = (&image.path, info(system, image)?);
    if info.backing_filename.is_some() {
        Err(refers_to_another_file(path))
    } else if info.encrypted {
        Err(msg!("{} is encrypted; convert it to a raw image", path))
    } else if !(1..=Size::LARGEST.0).contains(&info.virtual_size) {
        Err(msg!("{} is empty, or larger than {}", path, Size::LARGEST))
    } else {
        Ok(Size(info.virtual_size))
    }
}

/// A conversion would read zeros for whatever lies behind the end of the file, and succeed.
pub(super) fn check_is_whole(
    system: &dyn System,
    image: &DiskImage,
    file_size: Size,
) -> Result<(), Message> {
    let check = call(image, &["check", &as_argument(source(image, 0))]);
    let mut output = system.run(&check)?;
    if !output.code().is_some_and(|code| WHOLE.contains(&code)) {
        // It has a line for each missing cluster.
        output.stderr = output.stderr.lines().next().unwrap_or_default().to_string();
        return stdout_of(image, &check, output).map(drop);
    }
    // That check lets the last cluster be incomplete, as it often is in a sound image.
    let mut end_of_compressed = None;
    for run in map(system, image, 0..image.size.0)? {
        match run.offset {
            Some(offset) if run.data && offset.saturating_add(run.length) > file_size.0 => {
                return Err(damaged(image, msg!("data lies behind the end of the file")));
            }
            None if run.data => end_of_compressed = Some(run.start.saturating_add(run.length)),
            _ => {}
        }
    }
    // Compressed clusters are written in order, so the file ends with the last of them.
    match end_of_compressed {
        Some(end) => check_unpacks(system, image, end.saturating_sub(LARGEST_CLUSTER)..end),
        None => Ok(()),
    }
}

/// qcow2 has no checksum, so zeros in place of a cluster's end may unpack without an error. Only
/// whole clusters give the same bytes whatever follows the file. A VMDK has checksums, and is read
/// from its end.
fn check_unpacks(system: &dyn System, image: &DiskImage, bytes: Range<u64>) -> Result<(), Message> {
    let [plain, padded] = [0, 1].map(|descriptor| as_argument(part_of(image, &bytes, descriptor)));
    let words = ["compare", "-q", "-f", "raw", "-F", "raw", &plain, &padded];
    let padding = match image.format {
        ImageFormat::Qcow2 => 2 * LARGEST_CLUSTER,
        _ => 0,
    };
    let compare = call_with(image, &words, Some(SecondFile::PaddedSource(padding)));
    let output = system.run(&compare)?;
    if output.code() == Some(DIFFERENT) {
        return Err(damaged(image, msg!("data lies behind the end of the file")));
    }
    stdout_of(image, &compare, output).map(drop)
}

/// Copies these bytes of the guest's disk to the same place of a device, and flushes them.
pub(super) fn copy(
    system: &dyn System,
    image: &DiskImage,
    bytes: Range<u64>,
    device: &str,
    is_zeroed: bool,
) -> Result<(), Message> {
    let mut words = vec!["convert", "-n", "-f", "raw", "-O", "raw"];
    if is_zeroed {
        words.push("--target-is-zero");
    }
    let target = json!({ "driver": "raw", "file": socket(1) });
    let files = [part_of(image, &bytes, 0), target].map(as_argument);
    words.extend(files.iter().map(String::as_str));
    let target = SecondFile::Target(device.to_string(), bytes);
    let call = call_with(image, &words, Some(target)).with_time_limit(TIME_LIMIT);
    output_of(&call, system.run(&call)?).map(drop)
}

fn info(system: &dyn System, image: &DiskImage) -> Result<ImageInfo, Message> {
    let call = call(
        image,
        &["info", "--output=json", &as_argument(source(image, 0))],
    );
    match system.run(&call) {
        Err(CallError::NotFound(program)) if program == call.program => Err(msg!(
            "{} needs qemu-img, from the package qemu-utils",
            image.path
        )),
        output => Ok(serde_json::from_str(&stdout_of(image, &call, output?)?)?),
    }
}

/// The map of a large image in many pieces is longer than a program may print, so it is halved.
fn map(
    system: &dyn System,
    image: &DiskImage,
    bytes: Range<u64>,
) -> Result<Vec<MappedRun>, Message> {
    let part = as_argument(part_of(image, &bytes, 0));
    let call = call(image, &["map", "--output=json", "-f", "raw", &part]);
    let middle = bytes
        .start
        .midpoint(bytes.end)
        .next_multiple_of(LARGEST_CLUSTER);
    let mut runs: Vec<MappedRun> = match system.run(&call) {
        Err(CallError::TooMuchOutput { .. }) if middle < bytes.end => {
            let mut runs = map(system, image, bytes.start..middle)?;
            runs.extend(map(system, image, middle..bytes.end)?);
            return Ok(runs);
        }
        output => serde_json::from_str(&stdout_of(image, &call, output?)?)?,
    };
    for run in &mut runs {
        run.start = run.start.saturating_add(bytes.start);
    }
    Ok(runs)
}

fn call(image: &DiskImage, words: &[&str]) -> Call {
    call_with(image, words, None)
}

fn call_with(image: &DiskImage, words: &[&str], second: Option<SecondFile>) -> Call {
    let mut call = Call::new("qemu-img", words.iter().copied()).with_time_limit(CHECK_TIME_LIMIT);
    call.confinement = Some(Confinement {
        source: image.path.clone(),
        second,
    });
    call
}

/// The options with which `qemu-img` opens the image.
fn source(image: &DiskImage, descriptor: u8) -> Value {
    let mut options =
        json!({ "driver": image.format.driver(), "backing": null, "file": socket(descriptor) });
    if image.format == ImageFormat::Vhd {
        // The size by its geometry can cut off the end.
        options["force_size_calc"] = json!("current_size");
    }
    options
}

fn part_of(image: &DiskImage, bytes: &Range<u64>, descriptor: u8) -> Value {
    let size = bytes.end - bytes.start;
    json!({ "driver": "raw", "offset": bytes.start, "size": size, "file": source(image, descriptor) })
}

/// What a [`Confinement`] serves at this descriptor.
fn socket(descriptor: u8) -> Value {
    json!({ "driver": "nbd", "server": { "type": "fd", "str": descriptor.to_string() } })
}

fn as_argument(options: Value) -> String {
    format!("json:{options}")
}

fn stdout_of(image: &DiskImage, call: &Call, mut output: Output) -> Result<String, Message> {
    // Our options would take the place of the cause.
    for options in call.args.iter().filter(|it| it.starts_with("json:")) {
        output.stderr = output.stderr.replace(options, &image.path);
    }
    output_of(call, output).map_err(|why| damaged(image, why))
}

fn damaged(image: &DiskImage, why: Message) -> Message {
    msg!(
        "{} is cut off or damaged. Download or copy it again.\n{}",
        image.path,
        why
    )
}
