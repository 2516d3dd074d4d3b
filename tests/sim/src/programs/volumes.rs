//! The programs for volumes and images on DRBD: a little of LVM, `mount` and `umount`.

use crate::model::Fleet;
use crate::model::stacked::{Form, SECTORS, id_of};
use crate::programs::{Ctx, Printed};

/// The exit code of LVM's commands for a failure.
const FAILED: i32 = 5;

/// LVM's defaults in sectors: where the first extent begins, and the size of each.
const PE_START: u64 = 2048;
const EXTENT: u64 = 8192;

const DRBD_MAJOR: u32 = 147;

/// `None`: it is none of these programs.
pub(super) fn run(ctx: &Ctx<'_>, name: &str, args: &[&str]) -> Option<Printed> {
    let set = |word: &str, is_active| {
        let path = path_of(word);
        ctx.lab.with(|f| f.set_active(ctx.host, &path, is_active))
    };
    let change = |word: &str, how| {
        let path = path_of(word);
        ctx.lab.with(|f| f.change_volume(ctx.host, &path, how))
    };
    let (word, done) = match (name, args) {
        ("lvchange" | "vgchange", ["-ay" | "--refresh", word]) | ("mount", [word]) => {
            (word, set(word, true))
        }
        ("lvchange" | "vgchange", ["-an", word]) | ("umount", [word]) => (word, set(word, false)),
        ("lvextend", ["-L", "+1G", word]) => (word, change(word, |it| it.sectors += SECTORS)),
        ("pvmove", ["-n", word, ..]) => (word, change(word, |it| it.first_extent += 4096)),
        ("dmsetup", ["table", name]) => return Some(ctx.lab.with(|f| table(f, ctx.host, name))),
        ("pvs", _) => return Some(ctx.lab.with(|f| segments(f, ctx.host, args))),
        ("lvchange" | "vgchange" | "lvextend" | "pvmove" | "dmsetup", _) => {
            let text = "  Simulated are: vgchange -ay|-an GROUP, lvchange -ay|-an|--refresh VOLUME, lvextend -L +1G VOLUME, pvmove -n VOLUME, dmsetup table NAME\n";
            return Some(Printed::fail(3, text));
        }
        _ => return None,
    };
    Some(match done {
        Ok(()) => Printed::ok(""),
        Err(why) => Printed::fail(FAILED, format!("  \"{word}\" {why}\n")),
    })
}

/// `dmsetup table NAME`: a volume as this host has mapped it.
fn table(fleet: &Fleet, host: &str, name: &str) -> Printed {
    let found = fleet
        .stacked_on(host)
        .find(|(_, it)| it.mapped_name() == name);
    let Some((resource, stacked)) = found else {
        return Printed::fail(1, "Device does not exist.\nCommand failed.\n");
    };
    let (layout, minor) = (stacked.active[host], resource.volumes[0].minor);
    let offset = PE_START + layout.first_extent * EXTENT;
    Printed::ok(format!(
        "0 {} linear {DRBD_MAJOR}:{minor} {offset}\n",
        layout.sectors
    ))
}

/// `pvs --segments -o COLUMNS`, in sectors and with commas: the metadata of the volumes that are active.
fn segments(fleet: &Fleet, host: &str, args: &[&str]) -> Printed {
    let Some(columns) = args.iter().skip_while(|it| **it != "-o").nth(1) else {
        return Printed::fail(3, "  Simulated is: pvs --segments -o COLUMNS\n");
    };
    let mut text = String::new();
    for (resource, stacked) in fleet.stacked_on(host) {
        if stacked.form != Form::Volume {
            continue;
        }
        let (group, volume) = stacked.names();
        let mut row = Vec::new();
        for column in columns.split(',') {
            row.push(match column {
                "vg_uuid" => id_of(&resource.name),
                "lv_uuid" => id_of(&stacked.path),
                "vg_name" => group.to_string(),
                "lv_name" => volume.to_string(),
                "lv_attr" => "-wi-XX----".to_string(),
                "seg_start" => "0".to_string(),
                "seg_size" => stacked.layout.sectors.to_string(),
                "pv_major" => DRBD_MAJOR.to_string(),
                "pv_minor" => resource.volumes[0].minor.to_string(),
                "pe_start" => PE_START.to_string(),
                "vg_extent_size" => EXTENT.to_string(),
                "pvseg_start" => stacked.layout.first_extent.to_string(),
                _ => return Printed::fail(FAILED, format!("  Unrecognised field: {column}\n")),
            });
        }
        text += &format!("  {}\n", row.join(","));
    }
    Printed::ok(text)
}

/// LVM takes `guests/web` for `/dev/guests/web`.
fn path_of(word: &str) -> String {
    if word.starts_with('/') {
        word.to_string()
    } else {
        format!("/dev/{word}")
    }
}
