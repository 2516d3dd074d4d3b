//! Builds the real executable with cargo, in the target folder and profile of this example.

use crate::cli::Fault;
use sim::processes::Programs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Both executables. In a clone, xen-drbd is built first, so that the lab always runs the current
/// source.
pub fn programs(tool: Option<&Path>) -> Result<Programs, Fault> {
    let lab =
        std::env::current_exe().map_err(|why| format!("this executable cannot be found: {why}"))?;
    if let Some(tool) = tool {
        return Ok(Programs {
            lab,
            tool: tool.to_path_buf(),
        });
    }
    if let Some(tool) = installed(&lab) {
        return Ok(Programs { lab, tool });
    }
    let profile = lab
        .parent()
        .and_then(Path::parent)
        .ok_or("this executable lies in no target folder")?;
    let tool = profile.join("xen-drbd");
    match build(profile) {
        Ok(()) if tool.is_file() => Ok(Programs { lab, tool }),
        Ok(()) => Err(format!("cargo made no {}", tool.display())),
        // Without cargo, an executable that was built before is used.
        Err(why) if tool.is_file() => {
            eprintln!("lab: {why}; using {} as it is", tool.display());
            Ok(Programs { lab, tool })
        }
        Err(why) => Err(why),
    }
}

/// A packaged lab is installed beside xen-drbd, and nothing is built.
fn installed(lab: &Path) -> Option<PathBuf> {
    let folder = lab
        .parent()
        .filter(|folder| !folder.ends_with("examples"))?;
    Some(folder.join("xen-drbd")).filter(|tool| tool.is_file())
}

/// The command that starts this program: through cargo in a clone, otherwise the executable's name.
pub fn own_command() -> String {
    let exe = std::env::current_exe().unwrap_or_default();
    let built = exe
        .parent()
        .is_some_and(|folder| folder.ends_with("examples"));
    match exe.file_name().filter(|_| !built) {
        Some(name) => name.to_string_lossy().into_owned(),
        None => "cargo run --example lab --".to_string(),
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "cargo builds the real executable"
)]
fn build(profile: &Path) -> Result<(), Fault> {
    let cargo = std::env::var_os("CARGO").map_or_else(|| PathBuf::from("cargo"), PathBuf::from);
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("Cargo.toml");
    let name = profile
        .file_name()
        .and_then(|n| n.to_str())
        .unwrap_or("debug");
    let mut command = Command::new(cargo);
    // cargo would build the libraries again with other features if this example were left out.
    command
        .args([
            "build",
            "--quiet",
            "--package",
            "xen-drbd",
            "--package",
            "lab-example",
            "--bin",
            "xen-drbd",
            "--example",
            "lab",
            "--offline",
            "--manifest-path",
        ])
        .arg(manifest);
    command.args(["--profile", if name == "debug" { "dev" } else { name }]);
    let mut target = profile.parent().unwrap_or(profile);
    // With `cargo --target`, the profile's folder is target/TRIPLE/debug.
    if !target.join("CACHEDIR.TAG").exists()
        && target
            .parent()
            .is_some_and(|up| up.join("CACHEDIR.TAG").exists())
    {
        command
            .arg("--target")
            .arg(target.file_name().unwrap_or_default());
        target = target.parent().unwrap_or(target);
    }
    command.arg("--target-dir").arg(target).stdin(Stdio::null());
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("the real executable could not be built ({status})")),
        Err(why) => Err(format!("cargo could not be started: {why}")),
    }
}
