//! Probes the addresses of a plan, and lets LVM and `drbdadm` judge it on each of its hosts, before
//! anything changes.

use super::hosts::DiskHosts;
use super::inspect::{read_drbd, read_dump};
use super::serve::DiskOrder;
use super::steps::{check_is_as_meant, output_of};
use super::{lvm, refused};
use crate::core::config::migrate_tab;
use crate::core::config::plain_text::FileText;
use crate::core::disk::edit::FileChange;
use crate::core::disk::job::{DiskJob, DiskStep};
use crate::core::disk::overlap::Overlap;
use crate::core::disk::plan::{DiskPlan, PlannedJob};
use crate::core::disk::removal::Removal;
use crate::core::disk::survey::DRBD_CONF;
use crate::core::drbd::conf_text::{statements, with_replacements};
use crate::core::paths::{file_name, folder_of};
use crate::core::report::exit::CommandResult;
use crate::core::report::message::Message;
use crate::host::act::services::read;
use crate::host::observe::hostname;
use crate::system::{Call, Input, System};
use crate::{drbd, msg};
use glob::Pattern;
use std::collections::BTreeSet;
use std::path::Path;

pub(super) fn rehearse_plan(hosts: &DiskHosts<'_>, plan: &DiskPlan) -> CommandResult<()> {
    probe_addresses(hosts, plan)?;
    for planned in &plan.jobs {
        let mut orders = Vec::new();
        for host in &hosts.survey.hosts {
            let mut steps = Vec::new();
            for (on, step) in &planned.volume_tasks {
                // To LVM, the room of a placeholder is taken.
                let has_its_room = matches!(step, DiskStep::ExtendOntoZeros(volume, _)
                    if host.placeholder_of(volume).is_some());
                let takes_space = lvm::command_for(&planned.job, step).is_some() && !has_its_room;
                if *on == host.host && takes_space {
                    steps.push(step.clone());
                }
            }
            for (on, change) in &planned.file_changes {
                if *on == host.host && change.path != migrate_tab::PATH {
                    steps.push(DiskStep::WriteConf(change.clone()));
                }
            }
            if !steps.is_empty() {
                let order = DiskOrder::Rehearse(Box::new(planned.job.clone()), steps);
                orders.push((host.host.clone(), order));
            }
        }
        hosts.order_all(&orders).map_err(refused)?;
    }
    Ok(())
}

/// Finds a wrong address or a firewall before any replica is made or given up.
fn probe_addresses(hosts: &DiskHosts<'_>, plan: &DiskPlan) -> CommandResult<()> {
    for PlannedJob { job, .. } in &plan.jobs {
        let joining = Overlap::of(job).filter(|it| it.has_old_host(&hosts.survey));
        let job = joining.as_ref().map_or(job, |it| &it.joining);
        // Where DRBD is up, it listens at that port itself.
        let mut new_sites = Vec::from_iter(job.new_sites());
        new_sites.retain(|site| {
            let host = hosts.survey.find(&site.host);
            host.is_some_and(|it| it.replica(&job.resource).is_none())
        });
        if new_sites.is_empty() {
            continue;
        }
        let mut orders = Vec::new();
        for site in hosts.survey.needed_sites(job) {
            let others = new_sites
                .iter()
                .filter(|it| it.host != site.host)
                .map(|it| it.address);
            let order = DiskOrder::Probe {
                own: site.address.ip(),
                others: others.collect(),
            };
            orders.push((site.host.clone(), order));
        }
        hosts.order_all(&orders).map_err(refused)?;
    }
    Ok(())
}

/// For `cancel` and `remove`, which change only hosts that can rehearse.
pub(super) fn rehearse_removal(hosts: &DiskHosts<'_>, removal: &Removal) -> CommandResult<()> {
    for (host, steps) in &removal.steps {
        let order = DiskOrder::Rehearse(Box::new(removal.job.clone()), steps.clone());
        hosts.order(host, &order).map_err(refused)?;
    }
    Ok(())
}

/// Tries a step on this host, without an effect.
pub(super) fn rehearse(system: &dyn System, job: &DiskJob, step: &DiskStep) -> Result<(), Message> {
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
    let text = FileText(conf.text_of(DRBD_CONF)?);
    if !conf.included.contains(&change.path) {
        return Err(msg!("no include of {} is seen to lead to it", DRBD_CONF));
    }
    let mut call = drbd::argv::dump_xml();
    call.args.splice(0..0, ["-c".to_string(), "-".to_string()]);
    call.stdin = Input::Bytes(text.to_bytes());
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
struct ChangedConf<'a> {
    system: &'a dyn System,
    change: &'a FileChange,
    included: BTreeSet<String>,
}

impl ChangedConf<'_> {
    /// A file, with the files that it includes in their places. Like `drbdadm`, it takes each once.
    fn text_of(&mut self, path: &str) -> Result<String, Message> {
        if !self.included.insert(path.to_string()) {
            return Ok(String::new());
        }
        let FileText(text) = if path == self.change.path {
            self.change.after.clone()
        } else {
            FileText::of_bytes(&read(self.system, path)?.unwrap_or_default())
        };
        let outermost = statements(&text).unwrap_or_default();
        let mut replacements = Vec::new();
        for statement in outermost.iter().flat_map(|it| it.with_descendants()) {
            let named = Path::new(folder_of(path)).join(statement.word(1));
            let new = match statement.word(0) {
                "template-file" => format!("template-file \"{}\";", named.display()),
                "include" => {
                    let mut texts = String::new();
                    for file in self.files_matching(&named) {
                        texts += &(self.text_of(&file)? + "\n");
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
    use crate::system::real::RealSystem;
    use std::fs;

    #[test]
    fn each_file_is_included_once_and_a_new_one_too() {
        let root = tempfile::tempdir().unwrap();
        fs::create_dir_all(root.path().join("etc/drbd.d/more")).unwrap();
        for (path, text) in [
            (
                "drbd.conf",
                "include \"drbd.d/*.res\"; include \"/etc/drbd.d/[l-n]*/?\";",
            ),
            (
                "drbd.d/a.res",
                "a; include \"/etc/drbd.conf\"; template-file t;",
            ),
            ("drbd.d/a.res.old", "old;"),
            ("drbd.d/more/c", "c;"),
        ] {
            fs::write(root.path().join("etc").join(path), text).unwrap();
        }
        let mut conf = ChangedConf {
            system: &RealSystem::new(Some(root.path().to_path_buf())),
            change: &FileChange {
                path: "/etc/drbd.d/b.res".to_string(),
                before: FileText::default(),
                after: FileText("b;".to_string()),
            },
            included: BTreeSet::new(),
        };
        let text = conf.text_of(DRBD_CONF).unwrap();
        let words = Vec::from_iter(text.split_whitespace()).join(" ");
        assert_eq!(words, "a; template-file \"/etc/drbd.d/t\"; b; c;");
    }
}
