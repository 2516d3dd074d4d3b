//! Whether a running domU can go on with the CPU of another host.
//!
//! Since Xen 4.14 a domU keeps the CPUID of the host on which it booted, so it is the domU that is
//! compared with the target, and not its present host. Xen itself compares only the highest leaves
//! (`x86_cpu_policies_are_compatible`), and drops missing features without a word: the guest then
//! crashes when it uses one.
//!
//! Three tables name the bits that are compared. A target that lacks one of `INSTRUCTIONS` or
//! `SPECULATION_CONTROLS` cannot run the domU ([`Cpuid::mismatch`]). One that lacks `MITIGATIONS`
//! runs it less safely ([`Cpuid::missing_mitigations`]).

use crate::core::report::message::Message;
use crate::core::report::names::{DomuName, HostName};
use crate::msg;
use serde::{Deserialize, Serialize};

/// The results of the instruction CPUID: those that a domU sees, or the most that a host can offer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cpuid(Vec<Leaf>);

/// The answer of CPUID for one leaf and subleaf.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leaf {
    pub leaf: u32,
    pub subleaf: u32,
    /// eax, ebx, ecx, edx.
    pub registers: [u32; 4],
}

/// The most that a host can give each kind of domU. `None`: it does not run that kind.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostCpuid {
    pub pv: Option<Cpuid>,
    /// Also for PVH.
    pub hvm: Option<Cpuid>,
}

/// Why a domU cannot run on a host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CpuMismatch {
    Vendor {
        domu: String,
        host: String,
    },
    Features(Vec<&'static str>),
    /// Controls of speculative execution.
    SpeculationControls(Vec<&'static str>),
    /// The domU's CPUID goes up to a higher leaf than the host's. Xen then refuses the domU, though
    /// all features that are known here exist.
    HighestLeaf,
}

const EAX: usize = 0;
const EBX: usize = 1;
const ECX: usize = 2;
const EDX: usize = 3;

/// The number of the first extended leaf.
const EXTENDED: u32 = 0x8000_0000;

/// The leaves whose eax tells how far CPUID goes: leaf 0 has the highest basic leaf, leaf 7 its own
/// highest subleaf, and the first extended leaf the highest extended one.
const HIGHEST_LEAF_QUERIES: [u32; 3] = [0, 7, EXTENDED];

/// The index of the MSR `IA32_ARCH_CAPABILITIES`. No CPUID leaf has this number, so the MSR is
/// stored as that leaf: the low half in eax, the high half in edx.
pub(crate) const ARCH_CAPS: u32 = 0x10a;

/// Some bits of one register, with their names.
struct Features {
    leaf: u32,
    subleaf: u32,
    register: usize,
    bits: &'static [(u32, &'static str)],
}

/// What a guest executes or turns on once it has seen the bit. Hints such as `erms` are not here:
/// without them it is only slower.
#[rustfmt::skip]
const INSTRUCTIONS: &[Features] = &[
    Features { leaf: 1, subleaf: 0, register: ECX, bits: &[
        (0, "sse3"), (1, "pclmulqdq"), (9, "ssse3"), (12, "fma"), (13, "cx16"), (17, "pcid"),
        (19, "sse4_1"), (20, "sse4_2"), (22, "movbe"), (23, "popcnt"), (25, "aes"), (26, "xsave"),
        (28, "avx"), (29, "f16c"), (30, "rdrand"),
    ] },
    Features { leaf: 7, subleaf: 0, register: EBX, bits: &[
        (0, "fsgsbase"), (3, "bmi1"), (5, "avx2"), (7, "smep"), (8, "bmi2"), (10, "invpcid"),
        (11, "rtm"), (14, "mpx"), (16, "avx512f"), (17, "avx512dq"), (18, "rdseed"), (19, "adx"),
        (20, "smap"), (21, "avx512-ifma"), (23, "clflushopt"), (24, "clwb"), (28, "avx512cd"),
        (29, "sha"), (30, "avx512bw"), (31, "avx512vl"),
    ] },
    Features { leaf: 7, subleaf: 0, register: ECX, bits: &[
        (1, "avx512-vbmi"), (2, "umip"), (3, "pku"), (6, "avx512-vbmi2"), (8, "gfni"), (9, "vaes"),
        (10, "vpclmulqdq"), (11, "avx512-vnni"), (12, "avx512-bitalg"), (14, "avx512-vpopcntdq"),
        (22, "rdpid"), (27, "movdiri"), (28, "movdir64b"), (31, "pks"),
    ] },
    Features { leaf: 7, subleaf: 0, register: EDX, bits: &[
        (8, "avx512-vp2intersect"), (14, "serialize"), (23, "avx512-fp16"),
    ] },
    Features { leaf: 7, subleaf: 1, register: EAX, bits: &[
        (0, "sha512"), (1, "sm3"), (2, "sm4"), (4, "avx-vnni"), (5, "avx512-bf16"),
        (7, "cmpccxadd"), (19, "wrmsrns"), (23, "avx-ifma"),
    ] },
    Features { leaf: 0xd, subleaf: 1, register: EAX, bits: &[
        (0, "xsaveopt"), (1, "xsavec"), (2, "xgetbv1"), (3, "xsaves"),
    ] },
    Features { leaf: EXTENDED + 1, subleaf: 0, register: ECX, bits: &[
        (0, "lahf_lm"), (5, "abm"), (6, "sse4a"), (11, "xop"), (16, "fma4"), (21, "tbm"),
    ] },
    Features { leaf: EXTENDED + 1, subleaf: 0, register: EDX, bits: &[
        (20, "nx"), (26, "page1gb"), (27, "rdtscp"), (29, "lm"), (30, "3dnowext"), (31, "3dnow"),
    ] },
    Features { leaf: EXTENDED + 8, subleaf: 0, register: EBX, bits: &[(0, "clzero")] },
];

/// Defences against speculative execution that a guest turns on in a register. They mostly depend
/// on the microcode. Without one, Xen refuses the saved register during the pause
/// (`hvm_load_cpu_msrs`), or the guest's next write to it faults (`guest_wrmsr`).
#[rustfmt::skip]
const SPECULATION_CONTROLS: &[Features] = &[
    Features { leaf: 7, subleaf: 0, register: EDX, bits: &[
        (26, "ibrsb"), (28, "l1d-flush"), (31, "ssbd"),
    ] },
    Features { leaf: 7, subleaf: 2, register: EDX, bits: &[
        (0, "intel-psfd"), (1, "ipred-ctrl"), (2, "rrsba-ctrl"), (4, "bhi-ctrl"),
    ] },
    Features { leaf: EXTENDED + 8, subleaf: 0, register: EBX, bits: &[
        (12, "ibpb"), (14, "ibrs"), (24, "amd-ssbd"), (25, "virt-ssbd"), (28, "psfd"),
    ] },
    Features { leaf: EXTENDED + 0x21, subleaf: 0, register: EAX, bits: &[
        (8, "auto-ibrs"), (27, "sbpb"),
    ] },
];

/// Defences and immunities without which a guest runs on, but is less safe than it believes.
#[rustfmt::skip]
const MITIGATIONS: &[Features] = &[
    Features { leaf: 7, subleaf: 0, register: EDX, bits: &[(10, "md-clear"), (27, "stibp")] },
    Features { leaf: EXTENDED + 8, subleaf: 0, register: EBX, bits: &[(15, "amd-stibp")] },
    Features { leaf: ARCH_CAPS, subleaf: 0, register: EAX, bits: &[
        (0, "rdcl-no"), (1, "eibrs"), (4, "ssb-no"), (5, "mds-no"), (8, "taa-no"),
        (13, "sbdr-ssdp-no"), (14, "fbsdp-no"), (15, "psdp-no"), (17, "fb-clear"), (20, "bhi-no"),
        (24, "pbrsb-no"), (26, "gds-no"), (27, "rfds-no"), (28, "rfds-clear"),
    ] },
    Features { leaf: ARCH_CAPS, subleaf: 0, register: EDX, bits: &[(30, "its-no")] },
];

impl Cpuid {
    /// Keeps the leaves that are compared. `None` if leaf 0 is missing, which every CPU has.
    pub fn new(mut leaves: Vec<Leaf>) -> Option<Cpuid> {
        leaves.retain(is_compared);
        let cpuid = Cpuid(leaves);
        cpuid.leaf(0, 0)?;
        Some(cpuid)
    }

    /// Why a domU with this CPUID cannot run on `host`.
    pub(crate) fn mismatch(&self, host: &Cpuid) -> Option<CpuMismatch> {
        if self.vendor() != host.vendor() {
            return Some(CpuMismatch::Vendor {
                domu: self.vendor(),
                host: host.vendor(),
            });
        }
        let missing = self.missing_features(host, INSTRUCTIONS);
        if !missing.is_empty() {
            return Some(CpuMismatch::Features(missing));
        }
        let missing = self.missing_features(host, SPECULATION_CONTROLS);
        if !missing.is_empty() {
            return Some(CpuMismatch::SpeculationControls(missing));
        }
        for leaf in HIGHEST_LEAF_QUERIES {
            if self.registers(leaf, 0)[EAX] > host.registers(leaf, 0)[EAX] {
                return Some(CpuMismatch::HighestLeaf);
            }
        }
        None
    }

    /// The defences that a domU with this CPUID counts on, and that `host` lacks.
    pub(crate) fn missing_mitigations(&self, host: &Cpuid) -> Vec<&'static str> {
        self.missing_features(host, MITIGATIONS)
    }

    /// The names of the bits in `table` that this CPUID has and `host` lacks.
    fn missing_features(&self, host: &Cpuid, table: &[Features]) -> Vec<&'static str> {
        let mut names = Vec::new();
        for features in table {
            let domu_bits = self.registers(features.leaf, features.subleaf)[features.register];
            let host_bits = host.registers(features.leaf, features.subleaf)[features.register];
            for (bit, name) in features.bits {
                if (domu_bits & !host_bits) & (1 << bit) != 0 {
                    names.push(*name);
                }
            }
        }
        names
    }

    /// The vendor, such as `GenuineIntel`.
    fn vendor(&self) -> String {
        let registers = self.registers(0, 0);
        [EBX, EDX, ECX]
            .into_iter()
            .flat_map(|register| registers[register].to_le_bytes())
            .filter(u8::is_ascii_graphic)
            .map(char::from)
            .collect()
    }

    /// The registers of a leaf. They are zero if it is missing, because Xen leaves out a leaf that
    /// is all zeros.
    fn registers(&self, leaf: u32, subleaf: u32) -> [u32; 4] {
        self.leaf(leaf, subleaf)
            .map_or([0; 4], |found| found.registers)
    }

    fn leaf(&self, leaf: u32, subleaf: u32) -> Option<&Leaf> {
        self.0
            .iter()
            .find(|entry| entry.leaf == leaf && entry.subleaf == subleaf)
    }
}

fn is_compared(leaf: &Leaf) -> bool {
    HIGHEST_LEAF_QUERIES.contains(&leaf.leaf)
        || INSTRUCTIONS
            .iter()
            .chain(SPECULATION_CONTROLS)
            .chain(MITIGATIONS)
            .any(|features| features.leaf == leaf.leaf && features.subleaf == leaf.subleaf)
}

/// How many missing CPU features a message names.
const MAX_FEATURES: usize = 6;

impl CpuMismatch {
    pub(crate) fn describe(&self, domu: &DomuName, to: &HostName) -> Message {
        match self {
            CpuMismatch::Vendor { domu: old, host } => {
                msg!("{} booted on a CPU of {}, {} has {}", domu, old, to, host)
            }
            CpuMismatch::Features(names) | CpuMismatch::SpeculationControls(names) => msg!(
                "the CPU of {} lacks what {} booted with: {}",
                to,
                domu,
                abridged_list(names)
            ),
            CpuMismatch::HighestLeaf => msg!(
                "the CPU of {} is older than the one that {} booted on",
                to,
                domu
            ),
        }
    }
}

pub(crate) fn abridged_list(names: &[&str]) -> String {
    if names.len() > MAX_FEATURES {
        format!("{}, ...", names[..MAX_FEATURES].join(", "))
    } else {
        names.join(", ")
    }
}

impl HostCpuid {
    /// The CPUID for a kind of domU: `pv`, `pvh` or `hvm`.
    pub(crate) fn for_kind(&self, kind: &str) -> Option<&Cpuid> {
        match kind {
            "pv" => self.pv.as_ref(),
            "pvh" | "hvm" => self.hvm.as_ref(),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTEL: [u32; 3] = [0x756e_6547, 0x6c65_746e, 0x4965_6e69];
    const AMD: [u32; 3] = [0x6874_7541, 0x444d_4163, 0x6974_6e65];

    fn cpu(vendor: [u32; 3], highest: u32, leaf_7: [u32; 4]) -> Cpuid {
        let leaf = |leaf, registers| Leaf {
            leaf,
            subleaf: 0,
            registers,
        };
        let first = leaf(0, [highest, vendor[0], vendor[1], vendor[2]]);
        Cpuid::new(vec![first, leaf(7, leaf_7)]).unwrap()
    }

    #[test]
    fn a_domu_may_go_to_a_cpu_with_more_and_not_to_one_with_less() {
        let old = cpu(INTEL, 0xd, [0; 4]);
        let new = cpu(INTEL, 0xd, [0, 1 << 5 | 1 << 29, 1 << 9, 0]);
        assert_eq!(old.mismatch(&new), None);
        assert_eq!(
            new.mismatch(&old),
            Some(CpuMismatch::Features(vec!["avx2", "sha", "vaes"]))
        );
    }

    #[test]
    fn another_vendor_and_a_lower_highest_leaf_do_not_match() {
        let intel = cpu(INTEL, 0xd, [0; 4]);
        assert_eq!(
            intel.mismatch(&cpu(AMD, 0xd, [0; 4])),
            Some(CpuMismatch::Vendor {
                domu: "GenuineIntel".into(),
                host: "AuthenticAMD".into()
            })
        );
        let lower = cpu(INTEL, 0xb, [0; 4]);
        assert_eq!(intel.mismatch(&lower), Some(CpuMismatch::HighestLeaf));
        let more_subleaves = cpu(INTEL, 0xd, [2, 0, 0, 0]);
        assert_eq!(
            more_subleaves.mismatch(&intel),
            Some(CpuMismatch::HighestLeaf)
        );
    }

    #[test]
    fn a_control_is_missing_only_if_the_host_has_told_of_its_leaf() {
        let plain = cpu(INTEL, 0xd, [2, 0, 0, 0]);
        let bhi_ctrl = Leaf {
            leaf: 7,
            subleaf: 2,
            registers: [0, 0, 0, 1 << 4],
        };
        let domu = Cpuid::new([&plain.0[..2], &[bhi_ctrl]].concat()).unwrap();
        assert_eq!(
            domu.mismatch(&plain),
            Some(CpuMismatch::SpeculationControls(vec!["bhi-ctrl"]))
        );
    }

    #[test]
    fn hints_and_mitigations_are_no_mismatch() {
        let plain = cpu(INTEL, 0xd, [0; 4]);
        let erms_and_md_clear = cpu(INTEL, 0xd, [0, 1 << 9, 0, 1 << 10]);
        assert_eq!(erms_and_md_clear.mismatch(&plain), None);
        assert_eq!(erms_and_md_clear.missing_mitigations(&plain), ["md-clear"]);
    }
}
