//! Reads `xl info` and `xm info`.

use crate::xen::parse::UnparsedOutput;

/// What the toolstack reports about its host.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct XenInfo {
    /// The full version of the hypervisor: `4.17.7`. (The line `version` is that of the kernel.)
    pub xen_version: String,
    /// The free memory in MiB, less outstanding claims. With autoballoon `xl` can get more from
    /// Domain-0.
    pub free_memory_mib: Option<u64>,
    /// The kinds of virtualisation that Xen supports. Since 4.13 they include `shadow`, without
    /// which a PV guest cannot be migrated live.
    pub virt_caps: Option<Vec<String>>,
    /// The command line of the hypervisor.
    pub command_line: Option<String>,
    pub highest_cpu: Option<u32>,
    pub total_memory_mib: Option<u64>,
}

impl XenInfo {
    /// Whether an x86 host can run this type of guest. PVH needs VT-x or AMD-V, as HVM does.
    pub(crate) fn can_run(&self, guest_type: &str) -> bool {
        let has = |name: &str| {
            self.virt_caps
                .as_ref()
                .is_none_or(|caps| caps.iter().any(|it| it == name))
        };
        match guest_type {
            // Older versions always can, and do not say so.
            "pv" => has("pv") || crate::core::report::xen::is_older_xen(&self.xen_version, "4.13"),
            _ => has("hvm"),
        }
    }
}

/// Reads `xl info` (`%-22s : %s`) or `xm info` (`%-23s: %s`).
///
/// `xl info` exits 0 even if it cannot reach the hypervisor. Then `xen_major` is missing, which is
/// an error here.
pub(crate) fn info(text: &str) -> Result<XenInfo, UnparsedOutput> {
    let value = |key: &str| {
        let mut lines = text.lines().filter_map(|line| line.split_once(':'));
        let (_, value) = lines.find(|(name, _)| name.trim_ascii_end() == key)?;
        Some(value.trim())
    };
    let number = |key: &str| match value(key).map(str::parse::<u64>) {
        Some(Ok(number)) => Ok(number),
        _ => Err(format!("{key} is missing, or no number")),
    };
    let extra = value("xen_extra").unwrap_or_default();
    let caps = value("virt_caps").map(|caps| caps.split_whitespace().map(String::from));
    Ok(XenInfo {
        xen_version: format!("{}.{}{extra}", number("xen_major")?, number("xen_minor")?),
        free_memory_mib: match value("free_memory") {
            Some(_) => Some(number("free_memory")?),
            None => None,
        },
        total_memory_mib: number("total_memory").ok(),
        virt_caps: caps.map(Iterator::collect),
        command_line: value("xen_commandline").map(String::from),
        highest_cpu: value("max_cpu_id").and_then(|id| id.parse().ok()),
    })
}
