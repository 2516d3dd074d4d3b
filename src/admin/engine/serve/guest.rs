//! What a host does for the guests' verbs, beside the steps of the disk jobs. Each order stands by
//! itself: it has the toolstack read a config, replaces a config, makes or deletes a seed, or
//! forgets a removed guest.
//!
//! A *seed* is the small disk image from which cloud-init reads the file of `create --user-data`.

use crate::admin::engine::decide::file_change::FileChange;
use crate::admin::engine::order::{AdminAnswer, GuestOrder, TriedConfig};
use crate::admin::engine::serve::steps::COPIES_FOLDER;
use crate::admin::engine::serve::trial::{CONFIG_PATH, lacks, needs_of};
use crate::core::config::plain_text::FileText;
use crate::core::protocol::hex;
use crate::core::report::message::Message;
use crate::core::report::names::DomuName;
use crate::core::report::stored_note::StoredMessage;
use crate::host::act::services::{delete, keep_copy, read, write};
use crate::host::context::Context;
use crate::host::observe::inspect::host_state;
use crate::host::programs::output_of;
use crate::lifecycle::forget::forget_removed;
use crate::system::{Call, CallError, System};
use crate::{msg, standby, xen};
use std::path::Path;

/// Where the seed of a domU is made. It is not in `/run`, because it has to outlast a boot, like
/// the job that copies it.
pub(crate) fn seed_path(domu: &DomuName) -> String {
    format!("/var/lib/xen-migrate/seed-{domu}.img")
}

pub(crate) fn perform(context: Context<'_>, order: &GuestOrder) -> Result<AdminAnswer, Message> {
    let system = context.system;
    match order {
        GuestOrder::TryConfig(domu, text) => {
            let tried = try_config(context, domu, text)?;
            return Ok(AdminAnswer::Config(Box::new(tried)));
        }
        GuestOrder::ReplaceConfig(domu, change) => {
            replace_config(context, domu, change)?;
            // The standbys get their copies of the config with the list of domUs.
            standby::send::sync_after_command(context);
        }
        GuestOrder::MakeSeed(domu, user_data, id) => make_seed(system, domu, user_data, *id)?,
        GuestOrder::DeleteSeed(domu) => delete(system, &seed_path(domu))?,
        GuestOrder::Forget {
            domu,
            has_dead_hosts,
        } => {
            delete(system, &seed_path(domu))?;
            forget_removed(context, domu, *has_dead_hosts)?;
        }
    }
    Ok(AdminAnswer::Done)
}

/// Has the toolstack read the text from a temporary file. An error names the config of the domU
/// instead, since the operator has never seen that file.
fn try_config(
    context: Context<'_>,
    domu: &DomuName,
    text: &FileText,
) -> Result<TriedConfig, Message> {
    let system = context.system;
    let state = host_state(system, context.toolstack)?;
    write(system, CONFIG_PATH, &text.to_bytes())?;
    let path = system.real_path(CONFIG_PATH);
    let config = xen::config(system, state.toolstack, &path);
    delete(system, CONFIG_PATH)?;
    let config = config
        .map_err(|why| Message::plain(why.to_string().replace(&path, &format!("{domu}.cfg"))))?;
    let needs = needs_of(system, &state, domu, &hex(&text.to_bytes()))?;
    let obstacles = lacks(&needs, &state.host, &state.interfaces);
    Ok(TriedConfig {
        config,
        obstacles: obstacles.iter().map(StoredMessage::of).collect(),
    })
}

/// Keeps a copy of the present config, and writes the new one to each of the domU's files that has
/// the present text. There may be several, because the boot folder often has a link to the config,
/// or a second file with the same text.
fn replace_config(
    context: Context<'_>,
    domu: &DomuName,
    change: &FileChange,
) -> Result<(), Message> {
    let system = context.system;
    let before = change.before.to_bytes();
    let after = change.after.to_bytes();
    if read(system, &change.path)?.as_ref() != Some(&before) {
        return Err(msg!(
            "{} has just been changed by somebody else",
            change.path
        ));
    }
    keep_copy(
        system,
        format!("{COPIES_FOLDER}/{domu}.cfg.{}", crc32fast::hash(&before)),
        &before,
    )?;
    let mut paths = host_state(system, context.toolstack)?.config_files_of_domu(system, domu);
    // The file that counts comes last, so that an interrupted edit has changed nothing yet.
    paths.retain(|path| *path != change.path);
    paths.push(change.path.clone());
    for path in paths {
        let file = system.resolve(Path::new(&path))?;
        if read(system, &file)?.as_ref() != Some(&before) {
            continue;
        }
        if file != path && system.access(Path::new(&file))?.has_foreign_owner {
            return Err(msg!("{} leads to {}, which is not root's", path, file));
        }
        system.log(&format!("{domu}: writing {file}"));
        write(system, &file, &after)?;
    }
    Ok(())
}

/// Makes the seed with `cloud-localds`. The user data may have passwords, so the image is created
/// here before that tool fills it, as a file that only root can read.
fn make_seed(
    system: &dyn System,
    domu: &DomuName,
    user_data: &FileText,
    id: u32,
) -> Result<(), Message> {
    let image = seed_path(domu);
    let [user, meta] = ["user", "meta"].map(|it| format!("/run/xen-migrate/seed-{it}-data"));
    write(system, &image, b"")?;
    write(system, &user, &user_data.to_bytes())?;
    write(
        system,
        &meta,
        format!("instance-id: \"{domu}-{id:08x}\"\nlocal-hostname: \"{domu}\"\n").as_bytes(),
    )?;
    let call = Call::new(
        "cloud-localds",
        [&image, &user, &meta].map(|it| system.real_path(it)),
    );
    let made = match system.run(&call) {
        Err(CallError::NotFound(_)) => Err(msg!(
            "--user-data needs cloud-localds, from the package cloud-image-utils"
        )),
        Err(why) => Err(why.into()),
        Ok(output) => output_of(&call, output),
    };
    delete(system, &user)?;
    delete(system, &meta)?;
    if let Err(why) = made {
        delete(system, &image)?;
        return Err(why);
    }
    crate::host::act::services::run(system, "sync", &[&system.real_path(&image)])
}
