//! Lets LVM and `drbdadm` judge a step on this host, without any effect.

use super::inspect::{read_drbd, read_dump};
use super::lvm;
use super::steps::check_is_as_meant;
use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::decide::job::{DiskJob, DiskStep};
use crate::admin::engine::decide::survey::DRBD_CONF;
use crate::core::config::plain_text::with_replacements;
use crate::core::drbd::conf_text::statements;
use crate::core::paths::{file_name, folder_of};
use crate::core::report::message::Message;
use crate::host::act::services::read;
use crate::host::observe::hostname;
use crate::host::programs::output_of;
use crate::system::{Call, Input, System};
use crate::{drbd, msg};
use glob::Pattern;
use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Tries a step on this host, without an effect.
pub(crate) fn rehearse(system: &dyn System, job: &DiskJob, step: &DiskStep) -> Result<(), Message> {
    if let Some((program, words)) = lvm::command_for(job, step) {
        let words = words.iter().map(String::as_str);
        let call = Call::new("lvm", [program, "--test"].into_iter().chain(words));
        let call = lvm::without_drbd_devices(system, call);
        let mut output = system.run(&call)?;
        let lines = output.stderr.lines().filter(|it| !it.contains("TEST MODE"));
        output.stderr = Vec::from_iter(lines).join("\n");
        output_of(&call, output).map_err(|why| msg!("{} would fail: {}", program, why))?;
    }
    if let DiskStep::WriteConf(change) = step {
        check_conf(system, job, change)
            .map_err(|why| msg!("the change to {} would not work: {}", change.path, why))?;
    }
    Ok(())
}

/// `drbdadm` gets the whole configuration on its standard input, so no secret is left in a file.
fn check_conf(system: &dyn System, job: &DiskJob, change: &FileChange) -> Result<(), Message> {
    let mut conf = ChangedConf {
        system,
        change,
        included: BTreeSet::new(),
    };
    let text = conf.text_of(DRBD_CONF)?;
    if !conf.included.contains(&change.path) {
        return Err(msg!("no include of {} is seen to lead to it", DRBD_CONF));
    }
    let mut call = Call::from(drbd::argv::dump_xml());
    call.args.splice(0..0, ["-c".to_string(), "-".to_string()]);
    call.stdin = Input::Bytes(text);
    let us = hostname::host(system)?;
    let (changed, layout) = read_dump(system, &us, system.run(&call)?)?;
    for dangling in &changed.conf.dangling_resync_afters {
        // An older mistake must not hold up a repair. `status` reports it.
        let (present, _) = read_drbd(system, &us)?;
        if !present.conf.dangling_resync_afters.contains(dangling) {
            return Err(msg!(
                "{} has resync-after {}, which would be missing there, so drbdadm would refuse every typed command. Remove that option on all hosts first.",
                dangling.resource,
                dangling.missing
            ));
        }
    }
    check_is_as_meant(job, &us, &layout)
}

/// drbd.conf as it would be after a change.
pub(crate) struct ChangedConf<'a> {
    system: &'a dyn System,
    change: &'a FileChange,
    included: BTreeSet<String>,
}

impl ChangedConf<'_> {
    /// A file, with the files that it includes in their places. Like `drbdadm`, it takes each once.
    fn text_of(&mut self, path: &str) -> Result<Vec<u8>, Message> {
        if !self.included.insert(path.to_string()) {
            return Ok(Vec::new());
        }
        let text = if path == self.change.path {
            self.change.after.to_bytes()
        } else {
            read(self.system, path)?.unwrap_or_default()
        };
        let outermost = statements(&text).unwrap_or_default();
        let mut replacements = Vec::new();
        for statement in outermost.iter().flat_map(|it| it.with_descendants()) {
            let folder = Path::new(folder_of(path));
            let name = statement.word_bytes(1);
            let new = match statement.word(0) {
                "template-file" => {
                    let file = folder.join(OsStr::from_bytes(name));
                    [b"template-file \"", file.as_os_str().as_bytes(), b"\";"].concat()
                }
                "include" => {
                    let mut texts = Vec::new();
                    for file in self.files_matching(&folder.join(OsStr::from_bytes(name))) {
                        texts.extend(self.text_of(&file)?);
                        texts.push(b'\n');
                    }
                    texts
                }
                _ => continue,
            };
            if statement.inner.is_empty() {
                replacements.push((statement.place.clone(), new));
            }
        }
        Ok(with_replacements(&text, replacements))
    }

    /// The changed file may be a new one.
    fn files_matching(&self, pattern: &Path) -> Vec<String> {
        let (Some(folder), Some(name)) = (pattern.parent(), pattern.file_name()) else {
            return vec![pattern.display().to_string()];
        };
        let name = name.to_string_lossy();
        let mut found = Vec::new();
        for folder in self.files_matching(folder) {
            let path_of = |name: &str| Path::new(&folder).join(name).display().to_string();
            let mut names = BTreeSet::from([name.to_string()]);
            if let Some(glob) = Pattern::new(&name)
                .ok()
                .filter(|_| name.contains(['*', '?', '[']))
            {
                names =
                    BTreeSet::from_iter(self.system.list(Path::new(&folder)).unwrap_or_default());
                let changed = file_name(&self.change.path);
                if path_of(changed) == self.change.path {
                    names.insert(changed.to_string());
                }
                names.retain(|it| !it.starts_with('.') && glob.matches(it));
            }
            for path in names.iter().map(|name| path_of(name)) {
                // `drbdadm` may show another path of the changed file than the include has.
                match self.system.resolve(Path::new(&path)) {
                    Ok(resolved) if resolved == self.change.path => found.push(resolved),
                    _ => found.push(path),
                }
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::config::plain_text::FileText;
    use crate::system::real::RealSystem;
    use std::fs;

    #[test]
    fn each_file_is_included_once_and_a_new_one_too() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("etc/drbd.d/mère")).unwrap();
        for (path, text) in [
            (
                "drbd.conf",
                "include \"drbd.d/*.res\"; include \"/etc/drbd.d/[l-n]è*/?\";",
            ),
            (
                "drbd.d/a.res",
                "a; include \"/etc/drbd.conf\"; template-file t;",
            ),
            ("drbd.d/a.res.old", "old;"),
            ("drbd.d/mère/c", "c;"),
        ] {
            fs::write(root.path().join("etc").join(path), text).unwrap();
        }
        let mut conf = ChangedConf {
            system: &RealSystem::new(Some(root.path().to_path_buf())),
            change: &FileChange {
                path: "/etc/drbd.d/b.res".to_string(),
                before: FileText::default(),
                after: FileText::from("b;"),
            },
            included: BTreeSet::new(),
        };
        let text = String::from_utf8(conf.text_of(DRBD_CONF).unwrap()).unwrap();
        let words = Vec::from_iter(text.split_whitespace()).join(" ");
        assert_eq!(words, "a; template-file \"/etc/drbd.d/t\"; b; c;");
    }
}
