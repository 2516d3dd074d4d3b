//! A config file with what the toolstack makes of it, and which domU it is for.

use super::is_named_after;
use crate::core::config::file_error::quoted;
use crate::core::config::plain_text;
use crate::core::domu_config::DomuConfig;
use crate::core::report::names::DomuName;
use crate::host::observe::domu_configs::ConfigText;
use crate::host::observe::inspect::HostState;
use crate::system::Look;
use std::path::Path;

#[derive(Debug, Clone)]
pub(in crate::host::observe) struct ParsedFile {
    /// It has no bytes if the file could not be opened.
    pub text: ConfigText,
    pub config: Result<DomuConfig, String>,
}

impl HostState {
    /// The config at `path`. `None` if it cannot be read, or has an error.
    pub(crate) fn read_config(&self, system: &dyn Look, path: &str) -> Option<DomuConfig> {
        let mut files = self.parse_files(system, &[path.to_string()], |_| true);
        files.pop()?.config.ok()
    }

    /// Opens these files, and has the toolstack parse those that are wanted. The order stays, and
    /// folders are left out.
    pub(super) fn parse_files(
        &self,
        system: &dyn Look,
        paths: &[String],
        is_wanted: impl Fn(&ConfigText) -> bool,
    ) -> Vec<ParsedFile> {
        let (mut opened, mut files) = (Vec::new(), Vec::new());
        for path in paths {
            match ConfigText::open(system, path) {
                Ok(text) if is_wanted(&text) => opened.push(text),
                Err(why) if system.list(Path::new(path)).is_err() => files.push(ParsedFile {
                    text: ConfigText {
                        path: path.clone(),
                        bytes: Vec::new(),
                    },
                    config: Err(why),
                }),
                _ => {}
            }
        }
        let has_unopened = !files.is_empty();
        if !opened.is_empty() {
            for (text, config) in self.config_reader.read(system, self.toolstack, opened) {
                let config = config.map_err(|why| why.to_string());
                files.push(ParsedFile { text, config });
            }
        }
        if has_unopened {
            files.sort_by_cached_key(|file| paths.iter().position(|path| path == file.path()));
        }
        files
    }
}

impl ParsedFile {
    pub(super) fn path(&self) -> &str {
        &self.text.path
    }

    /// The domU that the file defines, with its config. The error says why it defines none.
    pub(super) fn definition(&self) -> Result<(DomuName, &DomuConfig), String> {
        let config = self.config.as_ref().map_err(String::clone)?;
        Ok((domu_of_config(self.path(), config)?, config))
    }

    /// Whether the file defines the domU. One with an error is meant for the domU that its file
    /// name or its line `name = …` has.
    pub(super) fn is_for(&self, domu: &DomuName) -> bool {
        match self.definition() {
            Ok((defined, _)) => defined == *domu,
            Err(_) => {
                is_named_after(self.path(), domu)
                    || self.stated_name().as_deref() == Some(domu.as_str())
            }
        }
    }

    /// The value of the last line like `name = "web"`. This also works on a file with an error.
    pub(super) fn stated_name(&self) -> Option<String> {
        let text = plain_text::normalized_text(&self.text.bytes);
        text.lines().rev().find_map(|line| {
            let (key, value) = line.split_once('=')?;
            let name = value.split(['"', '\'']).nth(1)?;
            (key.trim() == "name").then(|| name.to_string())
        })
    }
}

/// The domU that a config defines. The toolstack accepts names that this program cannot use.
pub(crate) fn domu_of_config(path: &str, config: &DomuConfig) -> Result<DomuName, String> {
    config.name.parse::<DomuName>().map_err(|bad| {
        let (name, why) = (quoted(&config.name), bad.why.english());
        format!("{path}: the domU's name {name} cannot be used: {why}")
    })
}

/// Whether a file is worth parsing in the search for a domU, which takes a run of the toolstack.
pub(super) fn may_be_for(file: &ConfigText, domu: &DomuName) -> bool {
    let ends_a_word = |c: char| c.is_whitespace() || "\"'=;#".contains(c);
    is_named_after(&file.path, domu)
        || plain_text::normalized_text(&file.bytes)
            .split(ends_a_word)
            .any(|word| word == domu.as_str())
}
