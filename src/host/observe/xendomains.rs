//! Finds out which domUs Xen's own service `xendomains` saves, restores and starts on this host. It
//! does not check DRBD, so this module also composes the advice for taking a domU away from it.
//!
//! At boot, xendomains starts every config in its **auto folder**, usually `/etc/xen/auto`. A domU
//! on DRBD belongs in `/etc/xen/drbd-auto` instead. Below, `auto` is a domU's config in the first
//! folder, and `boot` its config in the second.

use crate::core::config::settings::shell_value;
use crate::core::domu_config::BOOT_FOLDER;
use crate::core::inventory::ConfigSummary;
use crate::core::inventory::xendomains::{
    AUTO_SETTING, AutoFolderFix, SAVE_SETTING, USUAL_AUTO_FOLDER, XendomainsView,
};
use crate::core::paths::file_name;
use crate::host::observe::config_search::is_named_after;
use crate::host::observe::guest_shutdown;
use crate::system::{Look, quoted};
use std::path::Path;

/// Where Xen and Debian have xendomains keep the memory images.
pub(crate) const USUAL_SAVE_FOLDER: &str = "/var/lib/xen/save";

pub(crate) const SETTINGS_FILES: [&str; 2] =
    ["/etc/default/xendomains", "/etc/sysconfig/xendomains"];

/// The settings of xendomains, and the files that it acts on at boot.
#[derive(Debug, Default)]
pub(super) struct Xendomains {
    /// The paths of the configs that it starts.
    pub configs: Vec<String>,
    /// The paths of the memory images that it restores.
    pub images: Vec<String>,
    /// The setting that names the folder of the memory images.
    save_setting: Option<Setting>,
    /// The setting that names the auto folder.
    auto_setting: Option<Setting>,
}

/// A value, and the file that sets it.
#[derive(Debug)]
struct Setting {
    file: &'static str,
    value: String,
}

impl Xendomains {
    pub(super) fn inspect(system: &dyn Look) -> Xendomains {
        let save_setting = setting(system, SAVE_SETTING);
        let auto_setting = setting(system, AUTO_SETTING);
        // Debian's script restores with any value that is not empty, even with `false`. So only an
        // empty value is taken to switch that off.
        let restores =
            setting(system, "XENDOMAINS_RESTORE").is_none_or(|setting| !setting.value.is_empty());
        let images = if restores {
            files_in(system, save_setting.as_ref(), USUAL_SAVE_FOLDER)
        } else {
            Vec::new()
        };
        Xendomains {
            configs: files_in(system, auto_setting.as_ref(), USUAL_AUTO_FOLDER),
            images,
            save_setting,
            auto_setting,
        }
    }

    /// What `check` needs to know about the domUs of these configs.
    pub(super) fn view(&self, system: &dyn Look, configs: &[ConfigSummary]) -> XendomainsView {
        let save = self.save_setting.as_ref().filter(|it| !it.value.is_empty());
        let mut observed = XendomainsView {
            saving_set_in: save.map(|setting| setting.file.to_string()),
            no_shutdown: guest_shutdown::why_no_shutdown(system),
            ..XendomainsView::default()
        };
        for path in &self.configs {
            if let Some(config) = find_config(system, configs, path) {
                let boot = config.is_for_boot().then_some(config.path.as_str());
                let fix = self.how_to_stop_autostart(system, path, boot);
                observed.starts.insert(config.domu.clone(), fix);
            }
        }
        observed
    }

    /// How to keep xendomains from starting the config `path`. `boot` is the domU's config in
    /// drbd-auto.
    pub(super) fn how_to_stop_autostart(
        &self,
        system: &dyn Look,
        path: &str,
        boot: Option<&str>,
    ) -> AutoFolderFix {
        let auto = ConfigFile::at(system, path);
        let is_auto_folder = |folder: &str| resolved(system, folder) == auto.folder;
        // If the auto folder is drbd-auto or /etc/xen itself, the config is where it belongs. Then
        // the setting has to be cleared instead.
        if is_auto_folder(BOOT_FOLDER) || is_auto_folder("/etc/xen") {
            let setting = self.auto_setting.as_ref();
            let file = setting.map_or(SETTINGS_FILES[0], |setting| setting.file);
            return AutoFolderFix::ClearSetting(file.to_string());
        }
        let boot = boot.map(|path| ConfigFile::at(system, path));
        AutoFolderFix::Command(command_to_take_out(&auto, boot.as_ref()))
    }
}

/// The memory images that xendomains would restore.
pub(crate) fn saved_images(system: &dyn Look) -> Vec<String> {
    Xendomains::inspect(system).images
}

/// How many seconds xendomains is to wait for a domU that shuts down.
pub(crate) fn shutdown_wait(system: &dyn Look) -> Option<u64> {
    let wait = setting(system, "XENDOMAINS_STOP_MAXWAIT")?;
    wait.value.parse().ok()
}

/// The settings file that makes xendomains run a plain `xl migrate` at shutdown.
pub(super) fn migration_set_in(system: &dyn Look) -> Option<&'static str> {
    let target = setting(system, "XENDOMAINS_MIGRATE")?;
    (!target.value.is_empty()).then_some(target.file)
}

/// The config that the file `path` of the auto folder stands for: one that has this file or the
/// target of this link, or else one after whose domU the file is named.
fn find_config<'a>(
    system: &dyn Look,
    configs: &'a [ConfigSummary],
    path: &str,
) -> Option<&'a ConfigSummary> {
    let target = resolved(system, path);
    let has_file = |it: &&ConfigSummary| it.files().any(|file| file == path || *file == target);
    let by_file = configs.iter().find(has_file);
    by_file.or_else(|| configs.iter().find(|it| is_named_after(path, &it.domu)))
}

/// A config, or a symbolic link to one.
struct ConfigFile<'a> {
    path: &'a str,
    /// The folder that it is in, without symbolic links.
    folder: String,
    /// The file that has the text.
    target: String,
}

impl<'a> ConfigFile<'a> {
    fn at(system: &dyn Look, path: &'a str) -> ConfigFile<'a> {
        let folder = resolved(system, Path::new(path).parent().unwrap_or(Path::new("/")));
        let target = resolved(system, Path::new(&folder).join(file_name(path)));
        ConfigFile {
            path,
            folder,
            target,
        }
    }

    fn is_link(&self) -> bool {
        Path::new(&self.folder).join(file_name(self.path)) != Path::new(&self.target)
    }
}

/// The command that takes a config out of the folder of xendomains, and leaves a working one in
/// drbd-auto. It deletes and replaces only links.
fn command_to_take_out(auto: &ConfigFile<'_>, boot: Option<&ConfigFile<'_>>) -> String {
    let (path, target) = (quoted(auto.path), quoted(&auto.target));
    // A link in drbd-auto may reach the config by way of `auto`, and would break without it.
    let link_to_same = boot.filter(|boot| boot.is_link() && boot.target == auto.target);
    if let Some(link) = link_to_same {
        let link = quoted(link.path);
        return if auto.is_link() {
            format!("ln -sf {target} {link} && rm {path}")
        } else {
            format!("mv {path} {link}")
        };
    }
    match boot {
        // drbd-auto has a config already. A link can go, and a real file is moved out of the way.
        Some(_) if auto.is_link() => format!("rm {path}"),
        Some(_) => format!("mv -i {path} /root/"),
        // A relative link would not survive a move, so a new one is made. It keeps the name, which
        // decides the order of the boot.
        None if auto.is_link() => {
            let link = quoted(&format!("{BOOT_FOLDER}/{}", file_name(auto.path)));
            format!("ln -s {target} {link} && rm {path}")
        }
        None => format!("mv -i {path} {BOOT_FOLDER}/"),
    }
}

/// The setting `name` from the settings files. If both have it, a value that is not empty wins.
fn setting(system: &dyn Look, name: &str) -> Option<Setting> {
    let mut found = Vec::new();
    for file in SETTINGS_FILES {
        if let Some(value) = shell_value(&system.read_text_or_empty(file), name) {
            let value = value.to_string();
            found.push(Setting { file, value });
        }
    }
    // The script reads only one of the files, so an empty value in the other proves nothing.
    found.into_iter().min_by_key(|it| it.value.is_empty())
}

/// The paths in the folder that a setting names, or in `usual` if it is not set. An empty value
/// names no folder.
fn files_in(system: &dyn Look, setting: Option<&Setting>, usual: &str) -> Vec<String> {
    let folder = setting
        .map_or(usual, |setting| &setting.value)
        .trim_end_matches('/');
    if folder.is_empty() {
        return Vec::new();
    }
    let names = system.list(Path::new(folder)).unwrap_or_default();
    // The pattern of its script matches no hidden file.
    names
        .iter()
        .filter(|name| !name.starts_with('.'))
        .map(|name| format!("{folder}/{name}"))
        .collect()
}

/// The path without symbolic links, or as it is if it cannot be resolved.
pub(super) fn resolved(system: &dyn Look, path: impl AsRef<Path>) -> String {
    let path = path.as_ref();
    system.resolve(path).unwrap_or(path.display().to_string())
}
