//! Reads the config files of domUs, with the toolstack that would start them.
//!
//! `xl` parses a config in a dry run of `xl create`. That takes a process for each file, so
//! [`ConfigReader`] runs them in parallel and caches the results.

use crate::core::config::plain_text;
use crate::core::domu_config::{CONFIG_COPIES_FOLDER, DomuConfig};
use crate::core::protocol::hex;
use crate::core::report::xen::Toolstack;
use crate::host::store::parsed_configs;
use crate::system::{Look, Query};
use crate::xen::parse::xm_config;
use crate::xen::{self, ConfigError};
use sha2::{Digest, Sha256};
use std::cell::RefCell;
use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::rc::Rc;

/// The directories with config files. If several define a domU, the earlier directory counts.
pub(crate) const FOLDERS: [&str; 4] = [
    "/etc/xen/drbd-auto",
    "/etc/xen/auto",
    "/etc/xen",
    CONFIG_COPIES_FOLDER,
];

/// How many processes of the toolstack run at the same time.
const MAX_PARALLEL_CALLS: usize = 8;

/// The path and the bytes of a config file.
#[derive(Debug, Clone)]
pub(crate) struct ConfigText {
    pub path: String,
    pub bytes: Vec<u8>,
}

impl ConfigText {
    pub(crate) fn open(system: &dyn Look, path: &str) -> Result<ConfigText, String> {
        // `xl create` and `xm create` take an argument such as `a=b` for a setting, not for a file.
        if path.contains('=') {
            return Err("a file name with = in it is an assignment to the toolstack".to_string());
        }
        let bytes = system.read(Path::new(path)).map_err(|e| e.to_string())?;
        Ok(ConfigText {
            path: path.to_string(),
            bytes,
        })
    }

    /// The command with which the toolstack parses the file.
    fn dry_run_call(&self, system: &dyn Look, toolstack: Toolstack) -> Query {
        xen::argv::create_dry_run(toolstack, &system.real_path(&self.path))
    }

    /// The SHA-256 of the file, in hex.
    pub(crate) fn digest(&self) -> String {
        hex(&Sha256::digest(&self.bytes))
    }
}

/// The file, and what its plain text defines for `xm`.
fn parse_xm_config(file: ConfigText) -> (ConfigText, Result<DomuConfig, ConfigError>) {
    let config = xm_config::config(&plain_text::normalized_text(&file.bytes));
    let config = config.ok_or_else(|| {
        ConfigError::refused(&file.path, "there is no line like name = \"web\" in it")
    });
    (file, config)
}

/// Parses config files, and keeps the results by the digest of each file. A file is parsed again
/// only if it has changed, or was not understood. Clones share the results.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConfigReader(Rc<RefCell<HashMap<String, DomuConfig>>>);

impl ConfigReader {
    /// What each of these files defines.
    ///
    /// With `xm`, a config is a Python program, which should not run only to be inspected. So the
    /// plain text is read; [`xen::config`] runs it when the domU is started.
    pub(crate) fn read(
        &self,
        system: &dyn Look,
        toolstack: Toolstack,
        files: Vec<ConfigText>,
    ) -> Vec<(ConfigText, Result<DomuConfig, ConfigError>)> {
        if toolstack == Toolstack::Xm {
            return files.into_iter().map(parse_xm_config).collect();
        }
        // Files with the same contents are read once.
        let mut seen_digests = HashSet::new();
        let mut unparsed = Vec::from_iter(&files);
        unparsed.retain(|it| !self.is_cached(system, it) && seen_digests.insert(it.digest()));
        let call = |file: &&ConfigText| file.dry_run_call(system, toolstack);
        let calls: Vec<Query> = unparsed.iter().map(call).collect();
        let answers = system.query_all(&calls, MAX_PARALLEL_CALLS);
        let mut failures = HashMap::new();
        for (file, answer) in unparsed.into_iter().zip(answers) {
            match xen::parse_config_output(toolstack, &file.path, answer) {
                Ok(config) => {
                    parsed_configs::save(system, &file.digest(), &config);
                    self.0.borrow_mut().insert(file.digest(), config);
                }
                Err(error) => drop(failures.insert(file.digest(), (file.path.clone(), error))),
            }
        }
        // Every file is in the cache or among the failures by now.
        let read = |file: ConfigText| {
            let digest = file.digest();
            let config = match failures.get(&digest) {
                Some((parsed_path, error)) => Err(error
                    .for_same_text_at(parsed_path, &file.path)
                    .with_cause_and_no_secrets(&file.path, &file.bytes)),
                None => Ok(self.0.borrow()[&digest].clone()),
            };
            (file, config)
        };
        files.into_iter().map(read).collect()
    }

    /// Whether the file was parsed before, by this process or by another since the boot.
    fn is_cached(&self, system: &dyn Look, file: &ConfigText) -> bool {
        let digest = file.digest();
        if self.0.borrow().contains_key(&digest) {
            return true;
        }
        let Some(config) = parsed_configs::read(system, &digest) else {
            return false;
        };
        self.0.borrow_mut().insert(digest, config);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::fake::FakeSystem;

    #[test]
    fn each_of_two_equal_faulty_files_has_its_own_path_in_its_error() {
        let paths = ["/etc/xen/web.cfg", "/etc/xen/db.cfg"];
        let error = |path| format!("{path}:1: config parsing error near `=': syntax error");
        let call = format!("xl create -n -q {}", paths[0]);
        let system = FakeSystem::new().answers(&call, 1, "", &error(paths[0]));
        let files = paths.map(|path| ConfigText {
            path: path.to_string(),
            bytes: b"= 1\n".to_vec(),
        });
        let configs = ConfigReader::default().read(&system, Toolstack::Xl, files.to_vec());
        for (path, (_, config)) in paths.into_iter().zip(configs) {
            assert_eq!(config.unwrap_err().to_string(), error(path));
        }
    }
}
