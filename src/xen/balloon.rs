//! How much memory the toolstack can take from Domain-0 for another domain.
//!
//! Without `dom0_mem=` on Xen's command line, Domain-0 begins with nearly all memory, and shrinks
//! on demand (`xl_vmcontrol.c`, `freemem`). Then `free_memory` of `xl info` is always close to
//! nothing.

use crate::core::report::xen::Toolstack;
use crate::system::Look;
use crate::xen::XenInfo;

/// How many MiB of its unused memory Domain-0 keeps free. xl itself takes no such care: it shrinks
/// Domain-0 down to 128 MiB, however much of its memory is in use.
const KEEP_FREE_MIB: u64 = 128;

/// The least total size that is left to Domain-0, in MiB.
const DOM0_MIN_MIB: u64 = 256;

/// How many MiB Domain-0 can give up: what it does not use, as long as it keeps its minimum size.
/// It is 0 if the toolstack does not shrink it. `dom0_mib` is the memory that it has now.
pub(crate) fn spare_memory(
    system: &dyn Look,
    toolstack: Toolstack,
    info: &XenInfo,
    dom0_mib: u64,
) -> u64 {
    let text = |path: &str| system.read_text(path).ok();
    // The size below which Domain-0 must not shrink. `None`: it does not shrink at all.
    let floor = match toolstack {
        Toolstack::Xl => {
            let conf = text("/etc/xen/xl.conf").unwrap_or_default();
            xl_balloons(&conf, info.command_line.as_deref()).then_some(DOM0_MIN_MIB)
        }
        Toolstack::Xm => text("/etc/xen/xend-config.sxp").and_then(|conf| xend_floor(&conf)),
    };
    let Some(floor) = floor else {
        return 0;
    };
    let available = text("/proc/meminfo").and_then(|meminfo| available_mib(&meminfo));
    let unused = available.unwrap_or(0).saturating_sub(KEEP_FREE_MIB);
    unused.min(dom0_mib.saturating_sub(floor))
}

/// Whether xl takes memory from Domain-0, by `autoballoon` in xl.conf. By default it does so only
/// if Xen's `command_line` lacks `dom0_mem=`, which gives Domain-0 a fixed size. An unknown command
/// line counts as one with a fixed size.
fn xl_balloons(conf: &str, command_line: Option<&str>) -> bool {
    let setting = lines_without_comments(conf).rev().find_map(|line| {
        let (key, value) = line.split_once('=')?;
        (key.trim() == "autoballoon").then(|| value.trim_matches([' ', '\t', '"', '\'', ';']))
    });
    match setting {
        Some("on" | "1") => true,
        Some("off" | "0") => false,
        _ => command_line.is_some_and(|words| {
            !words
                .split_whitespace()
                .any(|word| word.starts_with("dom0_mem="))
        }),
    }
}

/// What xend leaves Domain-0, in MiB. `None`: it takes nothing.
fn xend_floor(conf: &str) -> Option<u64> {
    let setting = |key: &str| {
        lines_without_comments(conf).find_map(|line| {
            let (name, value) = line.trim_matches(['(', ')']).split_once([' ', '\t'])?;
            (name == key).then(|| value.trim())
        })
    };
    if matches!(
        setting("enable-dom0-ballooning"),
        Some("no" | "false" | "off" | "0")
    ) {
        return None;
    }
    let least: u64 = setting("dom0-min-mem")?.parse().ok()?;
    (least > 0).then_some(least.max(DOM0_MIN_MIB))
}

fn lines_without_comments(conf: &str) -> impl DoubleEndedIterator<Item = &str> {
    conf.lines()
        .map(|line| line.split('#').next().unwrap_or_default().trim())
}

/// The MiB that Linux calls available. Before 3.14 there is no `MemAvailable`.
fn available_mib(meminfo: &str) -> Option<u64> {
    let kib = |key: &str| {
        let line = meminfo.lines().find_map(|line| line.strip_prefix(key))?;
        line.split_whitespace().next()?.parse::<u64>().ok()
    };
    let kib = kib("MemAvailable:").or_else(|| Some(kib("MemFree:")? + kib("Cached:")?))?;
    Some(kib / 1024)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::system::fake::FakeSystem;

    #[test]
    fn xl_balloons_unless_dom0_has_a_size_or_xl_conf_forbids_it() {
        let (stock, sized) = (Some("placeholder"), Some("a dom0_mem=700M,max:700M"));
        assert!(xl_balloons("#autoballoon=\"off\"\n", stock));
        assert!(!xl_balloons("autoballoon=\"auto\"\n", sized));
        assert!(xl_balloons("autoballoon = 'on' # why not\r\n", sized));
        assert!(!xl_balloons("autoballoon=1\nautoballoon=0\n", stock));
        assert!(!xl_balloons("", None));
    }

    #[test]
    fn xend_balloons_down_to_its_minimum() {
        assert_eq!(xend_floor("(dom0-min-mem 1024)\n"), Some(1024));
        assert_eq!(xend_floor("(dom0-min-mem 0)\n"), None);
        let off = "(dom0-min-mem 196)\n(enable-dom0-ballooning no)\n";
        assert_eq!(xend_floor(off), None);
    }

    #[test]
    fn only_memory_that_dom0_does_not_use_counts() {
        let info = XenInfo {
            command_line: Some(String::new()),
            ..XenInfo::default()
        };
        let spare = |meminfo: &str| {
            let system = FakeSystem::new().file("/proc/meminfo", meminfo);
            spare_memory(&system, Toolstack::Xl, &info, 1421)
        };
        assert_eq!(spare("MemFree: 9 kB\nMemAvailable:  1126400 kB\n"), 972);
        assert_eq!(spare("MemAvailable: 102400 kB\n"), 0);
        assert_eq!(spare("MemFree: 1400000 kB\nCached: 40000 kB\n"), 1165);
    }
}
